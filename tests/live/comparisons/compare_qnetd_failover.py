"""Measures the failover of a pair with corosync-qnetd, under Standfast and under Debian's Pacemaker in turns.

    .venv/bin/python -m tests.live.comparisons.compare_qnetd_failover [--rounds N] [--device-timeout MS] [--token MS]

This is not a test: it prints for how long clients got no answer after the active host was cut off. The address starts after
a service, and there is no fencing. It needs root, and Debian's corosync, corosync-qdevice, corosync-qnetd, pacemaker and crmsh.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import time

from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Pacemaker, Standfast
from standfast.lab.lab_network import VIP, Host, wait_until
from standfast.lab.outage_measurements import Rig

SERVER = "qnetd"
COROSYNC_CONF = """\
totem {{
  version: 2
  cluster_name: test-cluster
  crypto_cipher: aes256
  crypto_hash: sha256
{token}}}
nodelist {{
{nodes}}}
quorum {{
  provider: corosync_votequorum
  device {{
    model: net
    votes: 1
    timeout: {timeout_ms}
    net {{
      host: {server}
      tls: off
      algorithm: ffsplit
    }}
  }}
}}
"""
CRM = f"""\
primitive service ocf:heartbeat:Dummy op monitor interval=10s
primitive ha-vip IPaddr2 params ip={VIP} cidr_netmask=24 op monitor interval=10s
group web service ha-vip
property stonith-enabled=false
rsc_defaults resource-stickiness=1000
"""


class StandfastWithQnetd(Standfast):
    others = (SERVER,)
    settle_s = 4.0


class PacemakerWithQnetd(Pacemaker):
    others = (SERVER,)
    settle_s = 4.0

    def boot_host(self, host: Host) -> None:
        daemons = "mkdir -p /run/corosync-qdevice; corosync; sleep 0.5; corosync-qdevice -f & exec pacemakerd"
        host.start(["sh", "-c", daemons], self.log(host))


def boot(rig: Rig, device_timeout_ms: int, token_ms: int | None) -> None:
    server = rig.lab.others[SERVER]
    server.type("mkdir -p /run/corosync-qnetd")
    server.start(["corosync-qnetd", "-f", "-s", "off"], rig.stack.log(server))
    nodes = "".join(
        f"  node {{\n    name: {host.name}\n    nodeid: {number}\n    ring0_addr: {host.address}\n  }}\n"
        for number, host in enumerate(rig.lab.hosts.values(), 1)
    )
    token = f"  token: {token_ms}\n" if token_ms else ""
    text = COROSYNC_CONF.format(nodes=nodes, token=token, timeout_ms=device_timeout_ms, server=server.address)
    for host in rig.lab.hosts.values():
        host.write(engine_clusters.CONF_PATH, text.encode())
        host.write(engine_clusters.CRM_PATH, CRM.encode())
    rig.stack.boot()


def wait_for_server(rig: Rig) -> None:
    for host in rig.lab.hosts.values():
        wait_until(
            "qnetd is connected", lambda host=host: "Connected" in host.type("corosync-qdevice-tool -s", check=False), 30, 0.5
        )


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--rounds", type=int, default=4)
    parser.add_argument("--device-timeout", type=int, default=500)
    parser.add_argument("--token", type=int)
    options = parser.parse_args()
    with contextlib.ExitStack() as closing:
        rigs = [closing.enter_context(Rig(kind)) for kind in (StandfastWithQnetd, PacemakerWithQnetd)]
        for rig in rigs:
            boot(rig, options.device_timeout, options.token)
        for rig in rigs:
            rig.stack.configure()
        for _ in range(options.rounds):
            for rig in rigs:
                wait_for_server(rig)
                outage_s = rig.cut()["cut"]
                result = "no failover" if outage_s is None else f"{outage_s:.2f} s"
                print(f"{time.strftime('%T')} {rig.stack.title}: {result}, at load {os.getloadavg()[0]:.1f}", flush=True)


if __name__ == "__main__":
    main()
