"""Starts two nodes with a test's own resources, of which `vip` prefers the first node."""

from __future__ import annotations

from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import VIP, wait_until

ADDRESS = f"primitive vip IPaddr2 params ip={VIP} cidr_netmask=24 op monitor interval=10s\n"


def start(lab, crm, address=VIP):
    """Start both nodes with `crm`, and return the stack, the holder of the address and the standby."""
    stack, (holder, standby) = Standfast(lab), lab.hosts.values()
    stack.prepare()
    settings = "property stonith-enabled=false no-quorum-policy=ignore\nrsc_defaults resource-stickiness=1000\n"
    holder.write(engine_clusters.CRM_PATH, f"{settings}{crm}location first vip 10: {holder.name}\n".encode())
    stack.boot()
    stack.configure()
    wait_until("the first host has the address", lambda: holder.holds(address), 30)
    return stack, holder, standby


def status(host):
    return host.type("crm status", check=False)
