"""Test how a failover IP copes with interference by the kernel, other programs and administrators.

The cases are routes that use the IP as their source, a copy of the IP on the standby, and a network manager. Further cases are
a host that cannot fork, a read-only disk, and standby mode set on both sides of a partition.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from standfast.lab.cluster_stacks import Standfast, online
from standfast.lab.lab_network import CLIENT_IP, VIP, Host, Lab, is_possible, wait_until
from tests.live.rigs.durations import holds_for
from tests.live.rigs.live_faults import DISK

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
    """Return the host that holds the address, and the standby."""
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


def test_host_with_ipsrcaddr_keeps_its_routes_and_rejoins_after_its_cable_was_pulled(stack: Standfast) -> None:
    holder, standby = grouped(stack, SOURCE, "default")
    for first, second in ((holder, standby), (standby, holder)):
        stack.lab.cut(first.name)
        wait_until("the other one takes over", lambda second=second: uses_it(second, "default"), 60, 0.5)
        wait_until(
            "the cut-off host has its own routes", lambda first=first: not first.holds() and has_own_routes(first), 60, 0.5
        )
        stack.lab.heal(first.name)
        stack.wait_until_ready()
        wait_until("the ban for the lost carrier has ended", lambda: "#dark-links" not in holder.type("cibadmin -Q"), 60, 0.5)
        stack.wait_until_ready()
        assert stack.lab.holders() == [second.name]


def test_routes_lost_when_the_address_lease_expired_are_restored_after_a_node_restart(stack: Standfast) -> None:
    holder, _ = grouped(stack, SOURCE, "default")
    stack.wait_until_ready()
    holder.kill_all()
    wait_until("the lease ends", lambda: not holder.holds(), 10, 0.2)
    assert not holder.type("ip route")
    stack.boot_host(holder)
    wait_until("both are online", stack.is_settled, 90, 0.5)
    assert has_own_routes(holder)


def test_routes_lost_with_an_address_in_maintenance_are_restored_after_a_node_restart(stack: Standfast) -> None:
    holder, _ = grouped(stack, SOURCE, "default")
    holder.type("crm configure property maintenance-mode=true")
    wait_until("the address is permanent", lambda: "valid_lft forever" in holder.type(f"ip addr show to {VIP}"), 10, 0.2)
    stack.wait_until_ready()
    holder.kill_all()
    holder.type(f"ip addr flush to {VIP}")
    assert not holder.type("ip route")
    stack.boot_host(holder)
    wait_until("both are online", stack.is_settled, 90, 0.5)
    assert has_own_routes(holder)


def test_routes_are_restored_together_with_a_failover_ip_that_was_deleted_by_hand(stack: Standfast) -> None:
    holder, _ = grouped(stack, ROUTE, "10.9.0.0/16")
    for _ in range(2):
        holder.type(f"ip addr del {VIP}/32 dev eth0")
        wait_until("the route is back", lambda: uses_it(holder, "10.9.0.0/16"), 5)
    stack.lab.cut(holder.name)
    wait_until("it lets go", lambda: not holder.holds(), 10)
    holds_for("the route could come back", 1)
    assert "10.9.0.0" not in holder.type("ip route")


def test_standby_removes_a_manually_added_failover_ip_and_logs_it(stack: Standfast) -> None:
    holder, standby = pair(stack)
    wait_until("the standby knows", lambda: f"Started {holder.name}" in standby.type("crm_mon -1"), 30, 0.5)
    standby.type(f"ip addr add {VIP}/24 dev eth0")
    wait_until("it is removed", lambda: stack.lab.holders() == [holder.name], 5)
    wait_until("it is named", lambda: "was added to eth0 by another program" in standby.type("crm history log"), 20, 0.5)
    assert standby.holds(standby.address)


def test_host_ip_stays_the_source_address_after_it_is_deleted_and_added_again(stack: Standfast) -> None:
    """`netplan apply` and `networkctl reconfigure` do this. Meanwhile the kernel makes the failover IP the primary address."""
    pair(stack)[0].type("crm -w resource param ha-vip set cidr_netmask 24")
    holder, _ = pair(stack)
    holder.type(f"ip addr del {holder.address}/24 dev eth0; ip addr add {holder.address}/24 dev eth0")
    wait_until("its own source", lambda: f"src {holder.address} " in holder.type(f"ip route get {CLIENT_IP}", check=False), 5)
    wait_until("it holds the address", lambda: stack.lab.holders() == [holder.name], 2)


@pytest.mark.parametrize("prefix", [24, 32])
def test_routes_are_as_before_after_a_dhcp_client_has_flushed_the_interface(stack: Standfast, prefix: int) -> None:
    """The host's own subnet route has a metric, so a restored copy of the failover IP's would outrank it."""
    pair(stack)[0].type(f"crm -w resource param ha-vip set cidr_netmask {prefix}")
    holder, _ = pair(stack)
    reconfigure = f"ip -4 addr flush eth0; sleep 0.2; ip addr add {holder.address}/24 dev eth0 metric 100"
    holder.type(reconfigure)
    wait_until("its own source", lambda: f"src {holder.address} " in holder.type(f"ip route get {CLIENT_IP}", check=False), 5)
    holds_for("the keeper adds no route", 2, lambda: VIP not in holder.type("ip route"))

    holder.type(f"ip route add 10.1.0.0/16 via {CLIENT_IP} src {VIP} metric 7 mtu 1400 realm 5")
    holder.type(f"ip route add 10.2.0.0/16 src {VIP} via inet6 fe80::1 dev eth0")
    holder.type(f"ip route add 10.3.0.0/16 src {VIP} table 9 nexthop via {CLIENT_IP} weight 2 nexthop via 172.16.0.201")
    holder.type(f"ip nexthop add id 4 via {CLIENT_IP} dev eth0; ip route add 10.4.0.0/16 nhid 4 src {VIP}")
    before = holder.type("ip -4 route show table all")
    holder.type(reconfigure)
    wait_until("the routes are as before", lambda: holder.type("ip -4 route show table all") == before, 5)
    holds_for("no route is added", 1, lambda: holder.type("ip -4 route show table all") == before)


@contextlib.contextmanager
def without_fork(host: Host) -> Iterator[None]:
    """Make every fork on `host` fail, by setting pids.max in a child of the tests' own cgroup."""
    own = re.search(r"^\d+:pids:(.*)", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    if own is None:
        pytest.skip("needs the pids controller of cgroups, version 1")
    group = Path(f"/sys/fs/cgroup/pids{own[1]}", f"standfast-{os.getpid()}")

    def move(pids: Iterable[object], to: Path) -> None:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                (to / "cgroup.procs").write_text(str(pid))

    group.mkdir()
    try:
        move(host.processes(), group)
        (group / "pids.max").write_text("1")
        yield
    finally:
        move((group / "cgroup.procs").read_text().split(), group.parent)
        group.rmdir()


def test_daemons_survive_six_seconds_of_failing_forks_and_the_service_runs_only_once(stack: Standfast) -> None:
    hosts = stack.lab.hosts.values()
    service = "primitive db ocf:heartbeat:Dummy params state=/run/db op monitor interval=2s"
    pair(stack)[0].type(f"crm -w configure <<END\n{service}\ngroup g ha-vip db\ncommit\nEND")
    holder, _ = pair(stack)

    def running() -> list[Host]:
        return [host for host in hosts if Path(f"/proc/{host.pid}/root/run/db").exists()]

    def daemons() -> list[list[int]]:
        return [holder.named(f"sf-{name}") for name in ("engine", "keeper", "manager")]

    wait_until("the service runs", lambda: running() == [holder], 30)
    before = daemons()
    with without_fork(holder):
        holds_for("the host cannot fork", 6)
    assert daemons() == before
    wait_until("one host has both", lambda: len(running()) == 1 and stack.lab.holders() == [running()[0].name], 60, 0.5)
    assert stack.is_settled()


def test_standby_booted_with_a_read_only_disk_joins_and_reports_it_until_the_repair(stack: Standfast) -> None:
    holder, standby = pair(stack)
    standby.kill_all()
    standby.type(f"mount --bind -o ro {DISK} {DISK}")
    stack.boot_host(standby)
    wait_until("both are online", stack.is_settled, 30, 0.5)
    named = f"{standby.name} cannot write the configuration to its disk"
    wait_until("it is named", lambda: named in holder.type("crm status", check=False), 20, 0.5)
    for command in ("crm status", "crm cluster health", "crm doctor"):
        assert named in standby.type(command, check=False)
    assert f"the disk under {DISK} is read-only" in standby.type("crm cluster start", check=False)
    assert "Traceback" not in stack.log(standby).read_text()
    assert stack.lab.holders() == [holder.name]

    standby.type(f"mount -o remount,bind,rw {DISK}")
    wait_until("it writes again", lambda: named not in holder.type("crm status", check=False), 30, 0.5)


def test_ip_has_one_holder_after_a_split_in_which_both_nodes_put_each_other_in_standby(stack: Standfast) -> None:
    holder, standby = pair(stack)
    stack.lab.part()
    for here, there in ((holder, standby), (standby, holder)):
        wait_until("it is alone", lambda here=here: online(here) == [here.name], 20, 0.2)
        here.type(f"crm node standby {there.name}")
    stack.lab.part(healed=True)
    wait_until("the conflict is told", lambda: "standby: off is in force" in holder.type("crm status"), 60, 1)
    holder.type("crm_resource --wait -T 30")
    wait_until("one holds it", lambda: len(stack.lab.holders()) == 1, 10)
