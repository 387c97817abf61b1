"""Test which of two hosts holds the failover IP in a partition, or when Debian's corosync-qnetd on a third host fails."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator

import pytest

from standfast.lab import lab_network
from standfast.lab.engine_clusters import CONF_PATH
from standfast.lab.lab_network import wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs.durations import holds_for
from tests.live.rigs.qnetd_stack import WithQnetd

pytestmark = [pytest.mark.live, pytest.mark.timeout(400)]
JUST_CONNECTED_S = 3.5
"""Three heartbeats or more. A node takes over at once only if its peer has acknowledged a heartbeat since qnetd acknowledged
their view (engine/quorum/qnetd_client.py)."""
GAP_S = 0.2
"""An upper bound of the gap between two replies from an address that has not moved."""


class Parted:
    """A two-node cluster with a qnetd server, and the steps that the tests share."""

    def __init__(self, rig: Rig) -> None:
        assert isinstance(rig.stack, WithQnetd)
        self.rig, self.stack, self.lab = rig, rig.stack, rig.lab
        assert rig.cold() is not None
        next(iter(self.lab.hosts.values())).type("crm configure property no-quorum-policy=stop")
        self.settle()

    def settle(self) -> str:
        for host in self.lab.hosts.values():
            wait_until("the server is connected", lambda host=host: "Connected" in host.type("corosync-qdevice-tool -s"), 20, 0.2)
        return self.rig.settle()

    def fault_s(self) -> float:
        """Return the current time, to mark the start of a fault."""
        return time.monotonic()

    def one_has_it(self, since_s: float) -> str:
        holders = self.rig.watch.holders()
        assert len(holders) == 1, holders
        assert self.rig.watch.two_holders_s(since_s) == 0
        return holders[0]

    def meet(self) -> None:
        """Heal all network faults and wait until all nodes are online."""
        for name in self.lab.hosts:
            self.lab.hear(name)
        self.lab.part(healed=True)
        wait_until("all nodes online", self.stack.is_settled, 30, 0.2)


@pytest.fixture(scope="module")
def parted() -> Iterator[Parted]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    if WithQnetd.missing():
        pytest.skip(f"missing: {WithQnetd.missing()}")
    with Rig(WithQnetd) as rig:
        yield Parted(rig)


@pytest.mark.timed
@pytest.mark.thorough
def test_holder_keeps_the_address_in_a_partition_with_qnetd(parted: Parted) -> None:
    rig = parted.rig
    for name, host in parted.lab.hosts.items():
        holder = parted.settle()
        if holder != name:
            rig.stack.move(holder, name)
            wait_until("it has moved", lambda name=name: rig.watch.holders() == [name], 10)
            rig.stack.unmove()
        start_s = parted.fault_s()
        parted.lab.part()
        holds_for("the holder keeps the address", 5, lambda name=name: rig.watch.holders() == [name])
        assert parted.one_has_it(start_s) == name
        assert (rig.probe.outage_s(start_s) or 0) < GAP_S
        assert "partition with quorum" in host.type("crm_mon -1")
        other = next(one for one in parted.lab.hosts.values() if one is not host)
        assert "partition WITHOUT quorum" in other.type("crm_mon -1")
        parted.meet()
        holds_for("the holder keeps the address", 2, lambda name=name: rig.watch.holders() == [name])
        assert parted.one_has_it(start_s) == name


@pytest.mark.timed
@pytest.mark.thorough
def test_qnetd_lets_the_standby_take_over_when_the_address_holder_goes_silent(parted: Parted) -> None:
    took_s = []
    for _ in range(3):
        holder = parted.settle()
        holds_for("both nodes are connected to qnetd", JUST_CONNECTED_S)
        start_s = parted.fault_s()
        parted.lab.silence(holder)
        wait_until("the other serves", lambda holder=holder: holder not in rig_holders(parted), 10)
        holds_for("the old holder is silent", 2)
        assert parted.one_has_it(start_s) != holder
        took_s.append(parted.rig.probe.outage_s(start_s) or 0)
        parted.meet()
    print("\ntaken over after", ", ".join(f"{each:.2f} s" for each in took_s))
    assert max(took_s) < 4


def rig_holders(parted: Parted) -> list[str]:
    return list(parted.rig.watch.holders())


@pytest.mark.timed
@pytest.mark.thorough
def test_survivor_keeps_serving_while_qnetd_restarts_or_pauses(parted: Parted) -> None:
    holder = parted.settle()

    def has_it() -> bool:
        return parted.rig.watch.holders() == [holder]

    parted.lab.silence(next(name for name in parted.lab.hosts if name != holder))
    holds_for("the survivor keeps the address", 4, has_it)
    start_s = parted.fault_s()
    parted.stack.stop_server()
    holds_for("the survivor keeps the address without qnetd", 1, has_it)
    parted.stack.start_server()
    holds_for("the survivor keeps the address with the new qnetd", 3, has_it)
    parted.stack.signal_server(signal.SIGSTOP)
    holds_for("the survivor keeps the address while qnetd is paused", 5, has_it)
    parted.stack.signal_server(signal.SIGCONT)
    holds_for("the survivor keeps the address after the pause", 3, has_it)
    assert parted.one_has_it(start_s) == holder
    assert (parted.rig.probe.outage_s(start_s) or 0) < GAP_S
    parted.meet()


@pytest.mark.timed
@pytest.mark.thorough
def test_slow_qnetd_still_gives_its_vote_to_the_node_that_holds_the_address(parted: Parted) -> None:
    holder = parted.settle()
    start_s = parted.fault_s()
    parted.lab.part()
    while time.monotonic() < start_s + 6:  # Let qnetd run for only a tenth of the time.
        for sign, for_s in ((signal.SIGSTOP, 0.36), (signal.SIGCONT, 0.04)):
            parted.stack.signal_server(sign)
            holds_for("qnetd is paused or runs", for_s)
    assert parted.one_has_it(start_s) == holder
    assert (parted.rig.probe.outage_s(start_s) or 0) < GAP_S
    parted.meet()


@pytest.mark.timed
@pytest.mark.thorough
def test_holder_that_is_back_from_a_blip_before_its_peer_restarts_nothing(parted: Parted) -> None:
    holder = parted.settle()
    host = parted.lab.hosts[holder]
    host.type("crm configure primitive db ocf:heartbeat:Dummy params state=/run/db meta target-role=Stopped")
    host.type(f"crm configure location db-here db inf: {holder}; crm --wait resource start db; echo first > /run/db")
    holds_for("both nodes are connected to qnetd", JUST_CONNECTED_S)
    for name in parted.lab.hosts:
        parted.lab.silence(name)
    holds_for("both nodes are silent", 4.2)
    parted.lab.hear(holder)
    holds_for("only the holder is back", 6)
    state, holders = host.type("cat /run/db || true"), parted.rig.watch.holders()
    parted.meet()
    host.type("crm --wait resource stop db; crm configure delete db")
    assert (state.strip(), holders) == ("first", [holder])


@pytest.mark.thorough
def test_while_qnetd_is_down_the_address_stays_up_until_the_hosts_are_partitioned(parted: Parted) -> None:
    holder = parted.settle()
    start_s = parted.fault_s()
    parted.stack.stop_server()
    holds_for("the holder keeps the address", 3, lambda: parted.rig.watch.holders() == [holder])
    assert parted.one_has_it(start_s) == holder
    assert "Connect failed" in parted.lab.hosts[holder].type("corosync-qdevice-tool -s")
    parted.lab.part()
    wait_until("both let go", lambda: not parted.rig.watch.holders(), 6)
    parted.stack.start_server()
    wait_until("the server is back: one takes it", parted.rig.watch.holders, 30)
    holds_for("the nodes are partitioned", 2)
    parted.one_has_it(start_s)
    parted.meet()
    holds_for("the nodes are one cluster", 2)
    parted.one_has_it(start_s)


@pytest.mark.thorough
def test_qnetd_is_removed_and_added_by_a_reload_and_then_decides_a_partition(parted: Parted) -> None:
    hosts = list(parted.lab.hosts.values())
    with_device = hosts[0].read(CONF_PATH)
    head, _, rest = with_device.partition("device {")
    without_device = f"{head}two_node: 1{rest.split('}', 2)[2]}"

    def reload(text: str, votes: int) -> None:
        for host in hosts:
            host.write(CONF_PATH, text.encode())
        hosts[0].type("corosync-cfgtool -R")
        for host in hosts:
            wait_until(
                f"{votes} votes", lambda host=host: f"Total votes:      {votes}" in host.type("corosync-quorumtool"), 20, 0.2
            )

    parted.settle()
    start_s = parted.fault_s()
    reload(without_device, 2)
    server = next(iter(parted.lab.others.values()))
    wait_until("the nodes have disconnected", lambda: not server.type("ss -Htn state established sport = 5403"), 20, 0.2)
    hosts[0].type("crm configure property no-quorum-policy=ignore")
    reload(with_device, 3)
    wait_until("the policy obeys the vote", lambda: hosts[1].type("crm_attribute -Gqn no-quorum-policy") == "stop\n", 20, 0.2)
    holder = parted.settle()
    holds_for("both nodes are connected to qnetd", JUST_CONNECTED_S)
    parted.lab.part()
    other = next(host for host in hosts if host.name != holder)
    wait_until("the standby has no quorum", lambda: "partition WITHOUT quorum" in other.type("crm_mon -1"), 30, 0.2)
    wait_until("the holder has quorum", lambda: "partition with quorum" in parted.lab.hosts[holder].type("crm_mon -1"), 30, 0.2)
    assert parted.one_has_it(start_s) == holder
    parted.meet()
