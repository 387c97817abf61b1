"""The failover IP recovers by itself when networking is restarted, first on one host and later on the other."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Host, Lab, wait_until

pytestmark = pytest.mark.live

ADDRESS = "172.16.1.100"


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Start two nodes. The failover IP is on another network than the heartbeats, so the cluster never splits."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["test-node-1", "test-node-2"], links=2) as made:
        stack = Standfast(made)
        stack.prepare()
        stack.boot()
        stack.configure()
        stack.wait_until_ready()
        yield made


def restart_networking(host: Host) -> None:
    """Take the interface down and remove its address, then restore both after three seconds."""
    back = f"ip link set eth1 up; ip addr add {host.further[0]}/24 dev eth1"
    host.type(f"ip link set eth1 down; ip addr flush dev eth1; sleep 3; {back}")


@pytest.mark.thorough
def test_address_stays_served_when_networking_restarts_on_each_node(lab: Lab) -> None:
    hosts = list(lab.hosts.values())
    hosts[0].type(f"crm configure primitive web-ip IPaddr2 params ip={ADDRESS} op monitor interval=10s")
    hosts[0].type("crm_resource --wait --timeout 20")
    (name,) = lab.holders(ADDRESS)
    first = lab.hosts[name]
    (second,) = (host for host in hosts if host is not first)
    for holder, other in ((first, second), (second, first)):
        restart_networking(holder)
        wait_until("the other one holds it", partial(other.holds, ADDRESS), 10)
        wait_until("it may return", lambda: "#dark-links" not in hosts[0].type("cibadmin --query"), 20, 0.2)


@pytest.mark.long
@pytest.mark.thorough
def test_address_that_starts_on_a_dark_link_ends_up_on_the_node_whose_carrier_returns(lab: Lab) -> None:
    first = next(iter(lab.hosts.values()))
    lab.switch.run(["sh", "-c", "; ".join(f"ip link set p1-{name} down" for name in lab.hosts)])
    first.type(f"crm configure primitive web-ip IPaddr2 params ip={ADDRESS} op monitor interval=10s")
    wait_until("doctor names the link", lambda: "no client reaches web-ip" in first.type("crm doctor", check=False), 20, 0.5)
    (holder,) = lab.holders(ADDRESS)
    (standby,) = (host for name, host in lab.hosts.items() if name != holder)
    lab.switch.run(["sh", "-c", f"ip link set p1-{standby.name} up"])
    # No host answers on that network, so the standby cannot tell sooner that its switch port forwards.
    wait_until("it holds the address, without a cleanup", partial(standby.holds, ADDRESS), 45)
    assert "fail-count" not in first.type("cibadmin --query")
