"""Tests which of two hosts keeps the address and its service if a partition heals within a second of the takeover."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from tests.repeats import repeats
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
from tests.sim.world.simulated_people import SERVICE

STEP_US = 5 * US_PER_MS


class Pair:
    """Two hosts, with an address and a service on `holder`. The second host has the higher MAC."""

    def __init__(self, holder: int, lan: str = "shared") -> None:
        self.world = world = CheckedCluster(
            1, ClusterSettings(nodes=2, two_node=True, resources="vip+svc", lan=lan, has_silence_floor=True)
        )
        self.do = FaultCommands(world).do
        for node in world.hosts:
            world.boot(node)
        world.at(US_PER_S, world.people.configure)
        world.run(4 * US_PER_S)
        self.do(f"move {holder} {holder}")
        world.run(2 * US_PER_S)
        self.do(f"clear {holder}")
        world.run(US_PER_S)
        assert self.serving() == ([holder], [holder])

    def serving(self) -> tuple[list[NodeId], list[NodeId]]:
        """Return the nodes that hold the address, and the nodes that run the service."""
        machines = self.world.machines
        return self.world.invariants.counts.holders, [node for node in machines if machines[node].agents.running.get(SERVICE)]

    def run_until_served_by(self, node: int) -> None:
        begun_us = self.world.now_us
        while not all(node in nodes for nodes in self.serving()):
            self.world.run(STEP_US)
            assert self.world.now_us < begun_us + 2 * US_PER_S, self.serving()


@pytest.mark.slow
@pytest.mark.parametrize("after_ms", repeats([300, 950, 600, 450, 1_000, 1_050, 3_000], quick=2))
@pytest.mark.parametrize("holder", [1, 2])
@pytest.mark.parametrize("silenced", [1, 2])
def test_host_that_stayed_reachable_in_a_short_partition_holds_the_address_afterwards(
    silenced: int, holder: int, after_ms: int
) -> None:
    """Clients get at least 0.3 s to find the new holder. If the partition heals sooner, the lower MAC may win."""
    pair = Pair(holder)
    pair.do(f"isolate {silenced}")
    pair.run_until_served_by(3 - silenced)
    pair.world.run(after_ms * US_PER_MS)
    pair.do(f"rejoin {silenced}")
    pair.world.run(3 * US_PER_S)
    assert pair.serving() == ([3 - silenced], [3 - silenced])


@pytest.mark.slow
@pytest.mark.parametrize("lan", ["shared", "apart"])
@pytest.mark.parametrize("holder", [1, 2])
def test_only_one_host_holds_the_address_after_a_merge_during_a_slow_start(holder: int, lan: str) -> None:
    """Each host has a client. The views merge before the address keepers hear each other, while a start is still running."""
    pair = Pair(holder, lan)
    pair.do(f"agent {3 - holder} slow_ms=3500")
    for cut in ("cut 1 2", "lan-cut 1 2", "cut 1 101", "cut 2 100"):
        pair.do(cut)
    pair.world.run(2 * US_PER_S)
    assert pair.serving()[0] == [1, 2]
    pair.do("mend")
    pair.world.run(US_PER_S)
    for _ in range(16):
        assert pair.serving()[0] == [holder], "the one whose service runs"
        pair.world.run(US_PER_S // 2)
    pair.world.run(8 * US_PER_S)
    assert pair.serving() == ([holder], [holder])


@pytest.mark.slow
def test_former_holder_does_not_retake_the_address_when_the_new_holder_stalls_briefly() -> None:
    pair = Pair(1, "apart")
    for cut in ("cut 1 2", "lan-cut 1 2"):
        pair.do(cut)
    pair.world.run(2 * US_PER_S)
    pair.do("lan-mend 1 2")
    pair.world.run(3 * US_PER_S)
    assert pair.serving()[0] == [1]
    takeovers = pair.world.invariants.counts.takeovers
    for _ in range(4):
        pair.do("stall 1 700")
        pair.world.run(2 * US_PER_S)
    assert pair.world.invariants.counts.takeovers == takeovers

    pair.do("power 1")
    pair.world.run(3 * US_PER_S)
    assert pair.serving()[0] == [2]


@pytest.mark.slow
@pytest.mark.parametrize("is_managed", [True, False])
def test_standby_removes_a_manually_added_failover_ip_except_in_maintenance_mode(*, is_managed: bool) -> None:
    pair = Pair(2)
    if not is_managed:
        pair.world.people.attribute(NodeId(1), NodeId(1), "maintenance", "true")
        pair.world.run(US_PER_S)
    pair.do("add-address 1")
    pair.world.run(100 * US_PER_MS)
    assert pair.serving()[0] == ([2] if is_managed else [1, 2])
    pair.world.run(6 * US_PER_S)
    assert pair.serving() == ([2] if is_managed else [1, 2], [2])


@pytest.mark.slow
def test_service_failure_during_isolation_does_not_ban_the_service_from_that_host() -> None:
    """Like IPsrcaddr, the service would fail on a host that is cut off, because the address is gone there."""
    pair = Pair(2)
    pair.do("isolate 2")
    pair.world.run(3 * US_PER_S)
    pair.do("agent 2 fails=2")  # Fail the monitor and the following start.
    pair.do("crash 2")
    pair.world.run(7 * US_PER_S)
    assert pair.serving() == ([1], [1])
    pair.do("agent 2")
    pair.do("rejoin 2")
    pair.world.run(6 * US_PER_S)
    assert pair.serving() == ([1], [1])
    pair.do("power 1")
    pair.world.run(5 * US_PER_S)
    assert pair.serving() == ([2], [2])
