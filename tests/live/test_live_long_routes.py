"""What the kernel and other programs do around a failover IP: routes that have it as their source, a copy on the standby."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import CLIENT_IP, VIP, Host, Lab, is_possible, wait_until

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(600)]

SOURCE = f"ocf:heartbeat:IPsrcaddr params ipaddress={VIP} cidr_netmask=24 op monitor interval=10s"
ROUTE = f"ocf:heartbeat:Route params destination=10.9.0.0/16 gateway={CLIENT_IP} source={VIP} device=eth0"


@pytest.fixture
def stack() -> Iterator[Standfast]:
    if not is_possible() or not Path("/usr/lib/ocf/resource.d/heartbeat/IPsrcaddr").exists():
        pytest.skip("needs root, for hosts made of namespaces, and the package resource-agents")
    with Lab(["test-node-1", "test-node-2"]) as lab:
        made = Standfast(lab)
        made.prepare()
        for host in lab.hosts.values():
            host.type(f"ip route add default via {CLIENT_IP}")
        made.boot()
        wait_until("both are online", made.is_settled, 90, 0.5)
        made.configure()
        wait_until("one holds it", lab.holders, 60, 0.2)
        yield made
        for host in lab.hosts.values():
            print(host.name, host.type("ip route"), made.log(host).read_text()[-4000:], sep="\n")


def pair(stack: Standfast) -> tuple[Host, Host]:
    """The holder, and the standby."""
    holder, standby = sorted(stack.lab.hosts.values(), key=lambda host: not host.holds())
    return holder, standby


def uses_it(host: Host, network: str) -> bool:
    return f"src {VIP}" in host.type(f"ip route show {network}")


def grouped(stack: Standfast, agent: str, network: str) -> tuple[Host, Host]:
    pair(stack)[0].type(f"crm configure <<END\nprimitive routes {agent}\ngroup g ha-vip routes\ncommit\nEND")
    wait_until("the route has it as its source", lambda: uses_it(pair(stack)[0], network), 60, 0.5)
    return pair(stack)


def has_own_routes(host: Host) -> bool:
    routes = host.type("ip route")
    return f"default via {CLIENT_IP}" in routes and "172.16.0.0/24" in routes and VIP not in routes


def test_with_ipsrcaddr_each_host_is_back_on_its_network_after_a_pulled_cable(stack: Standfast) -> None:
    holder, standby = grouped(stack, SOURCE, "default")
    for first, second in ((holder, standby), (standby, holder)):
        stack.lab.cut(first.name)
        wait_until("the other one takes over", lambda second=second: uses_it(second, "default"), 60, 0.5)
        time.sleep(5)
        assert has_own_routes(first)
        stack.lab.heal(first.name)
        wait_until("both are online", stack.is_settled, 60, 0.5)
        time.sleep(12)  # until the ban for the lost carrier has ended
        assert stack.lab.holders() == [second.name]


def test_the_next_keeper_restores_the_routes_that_went_with_a_lease(stack: Standfast) -> None:
    holder, _ = grouped(stack, SOURCE, "default")
    time.sleep(1)
    holder.signal_all(signal.SIGSTOP)  # first, or the keeper would see the others end, and tidy up
    holder.signal_all(signal.SIGKILL)
    wait_until("the lease ends", lambda: not holder.holds(), 10, 0.2)
    assert not holder.type("ip route")
    stack.boot_host(holder)
    wait_until("both are online", stack.is_settled, 90, 0.5)
    assert has_own_routes(holder)


def test_an_address_that_is_put_back_brings_its_routes_but_leaves_none_behind(stack: Standfast) -> None:
    holder, _ = grouped(stack, ROUTE, "10.9.0.0/16")
    for _ in range(2):
        holder.type(f"ip addr del {VIP}/32 dev eth0")
        wait_until("the route is back", lambda: uses_it(holder, "10.9.0.0/16"), 5)
    stack.lab.cut(holder.name)
    wait_until("it lets go", lambda: not holder.holds(), 10)
    time.sleep(1)
    assert "10.9.0.0" not in holder.type("ip route")


def test_the_standby_removes_a_copy_and_says_so(stack: Standfast) -> None:
    holder, standby = pair(stack)
    wait_until("the standby knows", lambda: f"Started {holder.name}" in standby.type("crm_mon -1"), 30, 0.5)
    standby.type(f"ip addr add {VIP}/24 dev eth0")
    wait_until("it is removed", lambda: stack.lab.holders() == [holder.name], 5)
    wait_until("it is named", lambda: "was added to eth0 by another program" in standby.type("crm history log"), 20, 0.5)
    assert standby.holds(standby.address)
