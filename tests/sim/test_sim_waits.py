"""Tests that no node is declared down before the token timeout, and that a silent host stops its service before takeover."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL, NEWEST_PROTOCOL_LEVEL
from standfast.engine.embedded.engine_settings import EngineTimeouts
from standfast.engine.embedded.step_down import StepDownTimer
from standfast.engine.engine_contract import Alive, MembershipConfirmed, NodesDeclaredLost, ViewId, ViewInstalled
from standfast.engine.engine_effects import Requested
from standfast.engine.packet_format import Heartbeat
from standfast.engine.quorum_settings import QuorumSettings
from standfast.sim.engine_world import EngineWorld
from tests.repeats import repeats
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
from tests.sim.world.engine_invariants import InvariantViolated
from tests.sim.world.simulated_people import SERVICE

TOKEN_MS = 5_000
FAST = ClusterSettings(has_silence_floor=True).times
LONG_TOKEN = EngineTimeouts(token_ms=TOKEN_MS, promised_ms=TOKEN_MS)
A, B, C = NodeId(1), NodeId(2), NodeId(3)


class Engines(EngineWorld):
    """Engines that record the events for their managers. The nodes in `old` support only the lowest protocol level."""

    def __init__(
        self, nodes: int, times: EngineTimeouts, old: tuple[NodeId, ...] = (), quorum: QuorumSettings | None = None
    ) -> None:
        super().__init__(1, nodes, times=times, quorum=quorum)
        self.quorate: dict[NodeId, bool] = {}
        self.old = old
        self.members: dict[NodeId, tuple[NodeId, ...]] = {}
        self.views = 0
        self.confirmed: dict[NodeId, MembershipConfirmed] = {}
        self.fenceable: dict[NodeId, tuple[NodeId, ...]] = {}
        for node in self.hosts:
            self.start(node)
            self.attach(node)
        self.run(2 * US_PER_S)

    def newest_level(self, node: NodeId) -> int:
        return LOWEST_PROTOCOL_LEVEL if node in self.old else NEWEST_PROTOCOL_LEVEL

    def deliver_to_manager(self, host, event) -> None:
        if isinstance(event, ViewInstalled):
            self.members[host.id] = event.view.members
            self.quorate[host.id] = event.quorum.quorate
            self.views += 1
        if isinstance(event, NodesDeclaredLost):
            self.fenceable[host.id] = event.nodes
        if isinstance(event, MembershipConfirmed):
            self.confirmed[host.id] = event
            self.at(100, lambda: self.give(host.id, Requested(Alive(False))))

    def is_confirmed(self, node: NodeId) -> bool:
        return self.hosts[node].to_simulation_time_us(self.confirmed[node].until_us) > self.now_us

    def isolate(self, node: NodeId) -> None:
        for other in self.hosts.keys() - {node}:
            self.network.cut(node, other, 0)
            self.network.cut(other, node, 0)


@pytest.mark.parametrize("nodes", [2, 3])
def test_network_outage_just_under_the_token_timeout_causes_no_membership_change(nodes: int) -> None:
    world = Engines(nodes, LONG_TOKEN)
    views = world.views
    world.isolate(B)
    for step in range(70):
        world.run(100 * US_PER_MS)
        if step == 47:
            world.network.heal()
        assert all(map(world.is_confirmed, world.hosts)), step
    assert world.views == views


def test_silent_node_is_declared_down_at_the_token_timeout_and_fenced_only_after_a_further_delay() -> None:
    world = Engines(3, LONG_TOKEN)
    world.isolate(B)
    world.run((TOKEN_MS + 100) * US_PER_MS)
    assert (world.members[A], world.members[B], world.fenceable[A]) == ((A, C), (B,), ())
    world.run(1_500 * US_PER_MS)
    assert world.fenceable[A] == (B,)


def test_fencing_waits_for_the_token_timeout_even_with_fast_failure_detection() -> None:
    world = Engines(3, EngineTimeouts(token_ms=TOKEN_MS, promised_ms=375))
    world.isolate(B)
    world.run(500 * US_PER_MS)
    assert world.members[A] == (A, C)
    world.run((TOKEN_MS - 500) * US_PER_MS)
    assert world.fenceable[A] == ()
    world.run(1_000 * US_PER_MS)
    assert world.fenceable[A] == (B,)


@pytest.mark.parametrize("has_promised", [False, True])
def test_heartbeat_from_a_peer_that_accepted_a_newer_view_does_not_extend_the_lease(has_promised: bool) -> None:
    world = Engines(3, EngineTimeouts())
    engine = world.hosts[C].engine
    sender = world.hosts[B].engine._me
    view = engine._membership.view
    world.isolate(C)
    world.run(300 * US_PER_MS)
    before_us = world.confirmed[C].until_us
    now_us = world.hosts[C].to_host_time_us(world.now_us)
    promised = ViewId(view.seq + 1, A) if has_promised else view
    engine._on_heartbeat(now_us, sender, Heartbeat(False, now_us, engine._stall._sent_us, 0, view, promised, 0))
    world.run(40 * US_PER_MS)
    assert (world.confirmed[C].until_us > before_us) == (not has_promised)


@pytest.mark.parametrize(
    ("nodes", "wait_for_all", "sides", "quorate"), [(4, None, ({1}, {1, 4}), {2, 3}), (3, True, ({3}, {2, 3}), {1})]
)
def test_auto_tie_breaker_leaves_one_quorate_side_after_two_successive_partitions(nodes, wait_for_all, sides, quorate) -> None:
    world = Engines(nodes, EngineTimeouts(), quorum=QuorumSettings(auto_tie_breaker=True, wait_for_all=wait_for_all))
    for side in sides:
        world.network.heal()
        for one in side:
            for other in world.hosts.keys() - side:
                world.network.cut(one, other, 0)
                world.network.cut(other, one, 0)
        world.run(4 * US_PER_S)
    assert {node for node in world.hosts if world.quorate[node]} == quorate


def test_active_node_keeps_its_address_while_the_standby_is_silent_for_just_under_the_token_timeout() -> None:
    world = CheckedCluster(1, ClusterSettings(nodes=2, two_node=True, lan="apart"))
    world.times = LONG_TOKEN
    for node in world.hosts:
        world.boot(node)
    world.at(US_PER_S, world.people.configure)
    world.run(5 * US_PER_S)
    (holder,) = world.invariants.counts.holders
    FaultCommands(world).do(f"isolate {3 - holder}")
    for _ in range(47):
        world.run(100 * US_PER_MS)
        assert world.machines[holder].kernel.held


class Services:
    """Three nodes that run one service without an address and without fencing."""

    def __init__(self, seed: int, times: EngineTimeouts) -> None:
        self.world = world = CheckedCluster(seed, ClusterSettings(nodes=3, resources="svc", has_silence_floor=True))
        world.times = times
        self.do = FaultCommands(world).do
        for node in world.hosts:
            world.boot(node)
        world.at(US_PER_S, world.people.configure)
        world.run(5 * US_PER_S)
        (self.holder,) = self.running()
        self.others = sorted(world.hosts.keys() - {self.holder})

    def running(self) -> list[NodeId]:
        return [node for node, machine in self.world.machines.items() if machine.agents.running.get(SERVICE)]

    def run(self, length_ms: int) -> None:
        for _ in range(length_ms // 5):
            self.world.run(5 * US_PER_MS)
            assert len(self.running()) <= 1

    def flap_one_way(self, pattern_ms: tuple[int, ...]) -> None:
        for step, length_ms in enumerate(pattern_ms):
            for other in self.others:
                self.do("mend" if step % 2 else f"cut {self.holder} -> {other}")
            self.run(length_ms)


LOSSY_THEN_CUT_MS = (250, 130) * 3 + (600, 200, 4000)
"""The gaps make the link lossy. The peers are still testing it when the last cut begins, so the host awaits its readmission."""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "pattern_ms"), repeats([(1, LOSSY_THEN_CUT_MS), (2, (600, 300) * 6), (3, (450, 150) * 8), (4, (900, 400, 3000))], 1)
)
def test_service_never_runs_twice_while_its_host_can_send_only_intermittently(seed: int, pattern_ms: tuple[int, ...]) -> None:
    cluster = Services(seed, FAST)
    cluster.flap_one_way(pattern_ms)
    cluster.do("mend")
    cluster.run(3_000)
    assert len(cluster.running()) == 1


@pytest.mark.slow
def test_invariant_checker_detects_an_isolated_host_that_never_stops_its_service(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(StepDownTimer, StepDownTimer.on_view_installed.__name__, lambda *_: None)
    with pytest.raises(InvariantViolated, match="R1: svc runs twice"):
        Services(1, FAST).flap_one_way(LOSSY_THEN_CUT_MS)


@pytest.mark.slow
def test_service_fails_over_if_its_host_is_isolated_after_a_long_one_way_outage() -> None:
    cluster = Services(1, LONG_TOKEN)
    cluster.flap_one_way((TOKEN_MS - 300,))
    cluster.do(f"isolate {cluster.holder}")
    cluster.run(2_500)
    assert cluster.running() not in ([], [cluster.holder])


@pytest.mark.slow
@pytest.mark.parametrize(("first", "gap_ms"), repeats([(0, 4_700), (1, 4_700), (0, 2_500), (1, 2_500)], 2))
def test_service_fails_over_if_its_host_is_cut_off_from_one_peer_and_then_from_all(first: int, gap_ms: int) -> None:
    cluster = Services(1, LONG_TOKEN)
    cluster.do(f"cut {cluster.holder} -> {cluster.others[first]}")
    cluster.do(f"cut {cluster.others[first]} -> {cluster.holder}")
    cluster.run(gap_ms)
    cluster.do(f"isolate {cluster.holder}")
    cluster.run(12_000)
    assert cluster.running() not in ([], [cluster.holder])
