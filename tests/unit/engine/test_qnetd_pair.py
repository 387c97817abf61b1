"""Tests of two engines that share a corosync-qnetd: which one keeps quorum after a partition or a server failure."""

from __future__ import annotations

import pytest

from standfast.base.assumptions import SERVICE_STOP_ALLOWANCE_US
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.config.corosync_timers import CorosyncTimers
from standfast.engine.embedded.engine_settings import EngineTimeouts
from standfast.engine.engine_contract import MembershipConfirmed, QuorumChanged, ViewInstalled
from standfast.engine.engine_effects import EngineEffect, ToClient
from standfast.engine.quorum.votequorum import VoteQuorum
from standfast.engine.quorum_settings import QuorumSettings
from standfast.sim.simulated_device import SimulatedQnetd, SimulatedQuorumDevice
from tests.sim.world.checked_engines import CheckedEngines

A, B = NodeId(1), NodeId(2)
STEP_US = 10 * US_PER_MS


class Pair:
    """Two simulated engines with a qnetd server. Tracks the view size, quorum and lease end that each manager would see.

    The node `serving` tells the server that it holds the failover IP. The node `outdated` runs the oldest compatible release.
    """

    def __init__(
        self,
        seed: int = 7,
        serving: NodeId | None = None,
        *,
        is_old: bool = False,
        token_ms: int = 0,
        times: EngineTimeouts | None = None,
        outdated: NodeId | None = None,
    ) -> None:
        times = EngineTimeouts(token_ms=token_ms, promised_ms=token_ms) if token_ms else times
        self.world = CheckedEngines(seed, 2, quorum=QuorumSettings(device_votes=1), times=times)
        self.world.upgrades = {} if outdated is None else {outdated: 2}
        self.device = self.world.device = SimulatedQuorumDevice(self.world, lambda node: node == serving)
        self.device.server = SimulatedQnetd(is_old=is_old)
        self.quorate = dict.fromkeys((A, B), False)
        self.members = dict.fromkeys((A, B), 0)
        self.confirmation_us = dict.fromkeys((A, B), 0)
        self.reason = dict.fromkeys((A, B), "")
        self.services_wait_until_us = dict.fromkeys((A, B), 0)
        self.world.listeners.append(self.heard)
        for node in (A, B):
            self.world.start(node)
        self.world.run(3 * US_PER_S)
        assert self.holds(A)
        assert self.holds(B)

    def heard(self, _: int, node: NodeId, effect: EngineEffect) -> None:
        match effect:
            case ToClient(ViewInstalled(view, quorum, stopping_until_us=until_us)):
                self.services_wait_until_us[node] = self.world.hosts[node].to_simulation_time_us(until_us)
                self.members[node] = len(view.members)
                self.quorate[node], self.reason[node] = quorum.quorate, quorum.reason
            case ToClient(QuorumChanged(quorum)):
                self.quorate[node], self.reason[node] = quorum.quorate, quorum.reason
            case ToClient(MembershipConfirmed(until_us)):
                self.confirmation_us[node] = self.world.hosts[node].to_simulation_time_us(until_us)

    def holds(self, node: NodeId) -> bool:
        """Return True if the node may keep its resources running, which needs quorum and an unexpired lease."""
        return self.quorate[node] and self.confirmation_us[node] > self.world.now_us

    def begins(self, node: NodeId) -> bool:
        """Return True if the node may take over the resources of its peer."""
        return self.holds(node) and self.members[node] == 1

    def part(self) -> None:
        self.world.network.cut(1, 2, 0)
        self.world.network.cut(2, 1, 0)

    def watch(self, for_us: int) -> list[tuple[bool, bool, bool, bool]]:
        """Run for `for_us`, and assert that neither node may take over while the other may still run its resources.

        Return a sample for every 10 ms: the results of `holds` for A and B, then those of `begins` for A and B.
        """
        seen = []
        for _ in range(for_us // STEP_US):
            self.world.run(STEP_US)
            seen.append((self.holds(A), self.holds(B), self.begins(A), self.begins(B)))
            assert not (self.begins(A) and self.holds(B)), f"at {self.world.now_us}"
            assert not (self.begins(B) and self.holds(A)), f"at {self.world.now_us}"
        return seen


def first(seen: list[bool]) -> int:
    """Return the time of the first true sample, in milliseconds."""
    return seen.index(True) * STEP_US // US_PER_MS


@pytest.mark.parametrize("serving", [None, A, B])
def test_serving_node_keeps_quorum_without_a_gap_after_a_partition(serving: NodeId | None) -> None:
    pair = Pair(serving=serving)
    pair.part()
    seen = pair.watch(6 * US_PER_S)
    keeps, loses = (1, 0) if serving == B else (0, 1)
    assert all(each[keeps] for each in seen)
    assert not any(each[loses] for each in seen[60:]), "the loser is told at once"
    assert 1_700 < first([each[keeps + 2] for each in seen]) < 2_300


@pytest.mark.slow
def test_survivor_takes_over_about_two_seconds_after_its_peer_loses_power() -> None:
    for seed in range(20):
        pair = Pair(seed)
        pair.world.run(seed * 51 * US_PER_MS)
        pair.world.kill(A, power=True)
        seen = pair.watch(4 * US_PER_S)
        assert all(each[1] for each in seen), "what it runs itself goes on, however late the server notices"
        assert first([each[3] for each in seen]) < 2_300


@pytest.mark.parametrize("token_ms", [0, 3_000])
def test_survivor_keeps_its_resources_if_its_peer_dies_soon_after_qnetd_has_restarted(token_ms: int) -> None:
    pair = Pair(token_ms=token_ms)
    pair.device.stop()
    pair.watch(200 * US_PER_MS)
    pair.device.start()
    pair.watch(US_PER_S)
    pair.world.kill(A, power=True)
    seen = pair.watch(9 * US_PER_S)
    assert all(each[1] for each in seen)
    assert pair.begins(B)


@pytest.mark.parametrize("phase_s", range(0, 10, 2))
def test_survivor_keeps_its_resources_while_qnetd_3_0_0_is_slow_to_notice_the_peers_death(phase_s: int) -> None:
    """Version 3.0.0 checks every ten seconds, and drops the clients that were silent since the previous check."""
    pair = Pair(is_old=True)
    pair.world.run(phase_s * US_PER_S)
    pair.world.kill(A, power=True)
    seen = pair.watch(23 * US_PER_S)
    assert all(each[1] for each in seen)
    assert 9_000 < first([each[3] for each in seen]) < 21_500


def test_with_an_old_qnetd_an_isolated_node_stops_before_its_peer_takes_over() -> None:
    pair = Pair(serving=A, is_old=True)
    pair.part()
    pair.device.cuts[A] = True
    seen = pair.watch(23 * US_PER_S)
    assert not any(each[0] for each in seen[200:])
    assert all(each[1] for each in seen)
    assert pair.begins(B)


def test_survivor_eventually_loses_quorum_if_qnetd_never_notices_the_peers_death() -> None:
    pair = Pair(is_old=True)
    pair.device.server.timed_out_connections = lambda _now_us: []  # type: ignore[union-attr, method-assign]
    pair.world.kill(A, power=True)
    seen = pair.watch(30 * US_PER_S)
    assert all(each[1] for each in seen[:2_000])
    assert not any(each[1] for each in seen[2_500:])


def test_fully_isolated_node_stops_before_its_peer_takes_over() -> None:
    pair = Pair()
    pair.part()
    pair.device.cuts[A] = True
    seen = pair.watch(20 * US_PER_S)
    assert pair.begins(B)
    assert not any(each[0] for each in seen[200:])


def test_vote_holder_cut_off_from_qnetd_stops_before_its_peer_takes_over() -> None:
    pair = Pair()
    pair.part()
    pair.watch(4 * US_PER_S)
    assert pair.begins(A)
    pair.device.cuts[A] = True
    seen = pair.watch(16 * US_PER_S)
    held_s = sum(each[0] for each in seen) / 100
    assert 8.5 < held_s < 10, "it bears an absence of ten seconds"
    assert pair.begins(B)


def test_nodes_that_reach_qnetd_in_turns_are_never_both_quorate() -> None:
    """B gets the vote and waits for that of A to expire. Meanwhile A reconnects and extends its vote."""
    pair = Pair()
    pair.part()
    pair.watch(4 * US_PER_S)
    assert pair.begins(A)
    pair.device.cuts = {A: True}
    pair.watch(4 * US_PER_S)
    pair.device.cuts = {B: True}
    assert all(each[0] for each in pair.watch(15 * US_PER_S))


@pytest.mark.slow
def test_pair_keeps_quorum_during_a_qnetd_outage_until_it_is_partitioned() -> None:
    pair = Pair()
    pair.device.stop()
    assert all(each[0] and each[1] for each in pair.watch(30 * US_PER_S))
    pair.part()
    seen = pair.watch(5 * US_PER_S)
    assert not any(each[0] or each[1] for each in seen[250:])
    assert "qnetd does not answer" in pair.reason[A]
    pair.device.start()
    pair.watch(20 * US_PER_S)
    assert pair.begins(A), "an answer that comes late still counts"


@pytest.mark.parametrize("away_s", [1, 8, 12])
def test_sole_surviving_node_keeps_quorum_only_if_a_qnetd_outage_is_under_ten_seconds(away_s: int) -> None:
    pair = Pair()
    pair.world.kill(B, power=True)
    pair.watch(5 * US_PER_S)
    assert pair.begins(A)
    pair.device.stop()
    seen = pair.watch(away_s * US_PER_S)
    assert all(each[0] for each in seen) == (away_s < 10)
    pair.device.start()
    seen = pair.watch(15 * US_PER_S)
    assert pair.begins(A)
    assert all(each[0] for each in seen) == (away_s < 10)


@pytest.mark.slow
def test_restarted_qnetd_leaves_the_vote_with_the_active_node() -> None:
    pair = Pair(serving=B)
    pair.part()
    pair.watch(5 * US_PER_S)
    assert pair.begins(B)
    for _ in range(5):
        pair.device.stop()
        pair.watch(300 * US_PER_MS)
        pair.device.start()
        assert all(each[1] for each in pair.watch(15 * US_PER_S))


def test_serving_node_keeps_quorum_after_a_partition_despite_a_slow_qnetd() -> None:
    pair = Pair(serving=A)
    pair.device.delay_us = 200 * US_PER_MS
    pair.world.run(5 * US_PER_S)
    pair.part()
    assert all(each[0] for each in pair.watch(15 * US_PER_S))


@pytest.mark.parametrize("phase_ms", [0, 250, 500, 750])
def test_survivor_keeps_serving_despite_high_latency_to_qnetd(phase_ms: int) -> None:
    """The server's vote arrives after the old view's lease has expired, so contact with the server must suffice until then."""
    pair = Pair(serving=A)
    pair.device.delay_us = 200 * US_PER_MS
    pair.world.run(5 * US_PER_S + phase_ms * US_PER_MS)
    pair.world.kill(B, power=True)
    assert all(each[0] for each in pair.watch(5 * US_PER_S))


def test_partition_during_a_qnetd_outage_ends_quorum_but_not_the_membership_lease() -> None:
    pair = Pair()
    pair.device.stop()
    pair.part()
    pair.watch(5 * US_PER_S)
    for node in (A, B):
        assert not pair.quorate[node]
        assert pair.confirmation_us[node] > pair.world.now_us, "no-quorum-policy=ignore relies on it"


def test_node_that_starts_alone_waits_out_any_qnetd_vote_that_its_peer_may_hold() -> None:
    pair = Pair()
    for node in (A, B):
        pair.world.kill(node, power=True)
        pair.quorate[node] = False
    pair.world.run(3 * US_PER_S)
    pair.world.start(B)
    assert 10_000 < first([each[3] for each in pair.watch(13 * US_PER_S)]) < 12_500


def test_pair_no_longer_needs_the_qnetd_vote_after_a_partition_heals() -> None:
    pair = Pair()
    pair.part()
    pair.watch(5 * US_PER_S)
    pair.world.network.heal()
    pair.world.run(3 * US_PER_S)
    assert pair.members == {A: 2, B: 2}
    assert pair.holds(A)
    assert pair.holds(B)
    assert "2 of 3 votes" in pair.reason[A]


def test_device_vote_counts_once_the_nodelist_shrinks_to_two_nodes() -> None:
    votes = {A: 1, B: 1, NodeId(3): 1}
    quorum = VoteQuorum(QuorumSettings(device_votes=1), A, votes)
    quorum.on_view(0, (A, B), {})
    assert quorum.current_quorum.votes_needed == 2
    assert not quorum.has_quorum_device
    del votes[NodeId(3)]
    assert quorum.apply_nodelist(QuorumSettings(device_votes=1), votes).expected_votes == 3
    assert quorum.has_quorum_device


@pytest.mark.slow
@pytest.mark.parametrize("token_ms", [3_000, 10_000])
def test_survivor_starts_services_before_corosync_would_have_noticed_the_loss(token_ms: int) -> None:
    pair = Pair(token_ms=token_ms)
    pair.world.kill(A, power=True)
    corosync_us = CorosyncTimers(token_ms).detection_ms(2) * US_PER_MS
    seen = pair.watch(corosync_us)
    assert all(each[1] for each in seen)
    assert pair.begins(B)
    assert pair.services_wait_until_us[B] < pair.world.now_us


@pytest.mark.slow
@pytest.mark.parametrize("outdated", [None, A, B])
def test_survivor_waits_for_as_long_as_the_release_of_an_isolated_peer_keeps_its_services(outdated: NodeId | None) -> None:
    pair = Pair(token_ms=5_000, outdated=outdated)
    pair.part()
    pair.device.cuts[A] = True
    while pair.quorate[A]:
        pair.watch(STEP_US)
    stopped_us = pair.world.now_us + SERVICE_STOP_ALLOWANCE_US
    pair.watch(8 * US_PER_S)
    assert pair.begins(B)
    assert pair.services_wait_until_us[B] >= stopped_us


@pytest.mark.slow
@pytest.mark.parametrize("is_server_restarted", [False, True])
def test_holder_waits_for_a_lease_that_lasts_much_longer_than_the_decision(is_server_restarted: bool) -> None:
    """With `token: 30000` and `silence_floor_ms: 375`, a peer is declared down long before its lease ends."""
    pair = Pair(serving=B, times=EngineTimeouts(token_ms=30_000, promised_ms=375))
    pair.part()
    pair.device.cuts[A] = True
    if is_server_restarted:
        pair.device.stop()
        pair.device.start()
    seen = pair.watch(34 * US_PER_S)
    assert first([each[3] for each in seen]) >= 30_000
    assert is_server_restarted or all(each[1] for each in seen)
