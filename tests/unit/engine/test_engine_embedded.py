"""Tests of complete embedded engines on a simulated network: their timing guarantees, and the input that they refuse."""

from __future__ import annotations

import itertools

import pytest

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport, Refused, Severity
from standfast.engine.embedded.embedded_engine import Engine
from standfast.engine.embedded.engine_settings import EngineTimeouts
from standfast.engine.engine_contract import (
    PAYLOAD_BYTES_MAX,
    Alive,
    AttachManager,
    Broadcast,
    BroadcastDelivered,
    CongestionChanged,
    MembershipConfirmed,
    MessagesBecameStable,
    ViewInstalled,
)
from standfast.engine.engine_effects import (
    DatagramReceived,
    HaltEngine,
    OperatorCommand,
    PersistStateFile,
    Requested,
    SendDatagram,
    ToClient,
    ToKeeper,
)
from standfast.engine.quorum_settings import QUORUM_STATE_FILE, QuorumSettings, decode_stored_quorum
from standfast.engine.view_numbers import VIEW_NUMBER_FILE
from standfast.sim.simulated_engine import NetworkConditions
from tests.repeats import repeats
from tests.sim.world.checked_engines import CheckedEngines
from tests.unit.engine.settled_engines import A, B, C, Ears, settled


@pytest.mark.parametrize("sender", [A, B])
def test_sender_knows_after_one_round_trip_that_all_members_have_its_message(sender: NodeId) -> None:
    world, ears = settled(conditions=NetworkConditions(delay_us=1_000, jitter_us=0))
    sent_us = world.now_us
    world.broadcast(sender, b"1/1/1")
    world.run(5 * US_PER_MS)
    delivered = {node: at - sent_us for at, node, _ in ears.events(BroadcastDelivered)}
    assert max(delivered.values()) <= 2_000
    stable = {node: at - sent_us for at, node, _ in ears.events(MessagesBecameStable)}
    assert max(stable.values()) <= 3_000
    assert stable[sender] <= 2_000, "whoever waits for it has it after one round trip"


@pytest.mark.parametrize("nodes", repeats([2, 3, 5, 16], quick=2))
def test_dead_node_is_dropped_from_the_view_within_425_ms(nodes: int) -> None:
    world, ears = settled(nodes)
    for dead in (NodeId(nodes), A):
        since_us = world.now_us
        world.kill(dead, power=True)
        world.run(400 * US_PER_MS)
        views = ears.events(ViewInstalled)
        assert views, dead
        assert max(at for at, _, _ in views) - since_us <= 425 * US_PER_MS
        ears.heard.clear()
        world.start(dead)
        world.run(US_PER_S)
        ears.heard.clear()


def test_healthy_members_stay_together_if_one_detects_a_death_late() -> None:
    """One member has seen long gaps from the dead node before, so its timeout for that node is a whole second."""
    world, ears = settled(3)
    engine = world.hosts[A].engine
    assert engine is not None
    late = engine._detector.peers[B]
    late.peak_us = 800 * US_PER_MS
    world.run(200 * US_PER_MS)
    assert late.timeout_us == US_PER_S

    world.kill(B, power=True)
    world.run(600 * US_PER_MS)
    views = [event.view for _, _, event in ears.events(ViewInstalled) if isinstance(event, ViewInstalled)]
    assert {view.members for view in views} == {(A, C)}


@pytest.mark.slow
@pytest.mark.parametrize("paused", [A, B])
@pytest.mark.parametrize("nodes", [2, 3])
def test_one_second_pause_neither_changes_the_view_nor_expires_a_lease(nodes: int, paused: NodeId) -> None:
    world, ears = settled(nodes)
    for _ in range(8):
        world.pause(paused)
        world.run(US_PER_S)
        world.resume(paused)
        world.run(3 * US_PER_S + 77 * US_PER_MS)
    assert ears.events(ViewInstalled) == []
    for node in world.hosts:
        reaches_us = 0
        for at_us, _, confirmed_by in [each for each in ears.events(MembershipConfirmed) if each[1] == node]:
            assert isinstance(confirmed_by, MembershipConfirmed)
            assert not reaches_us or world.hosts[node].to_host_time_us(at_us) <= reaches_us, "the confirmation had lapsed"
            reaches_us = confirmed_by.until_us


@pytest.mark.slow
@pytest.mark.parametrize(("age_s", "clock"), [(1, "set back"), (20, "set back"), (2, "kept"), (20, "kept")])
@pytest.mark.parametrize("restored", [A, B])
def test_host_restored_from_a_snapshot_stays_silent_while_its_peer_takes_over(restored: NodeId, age_s: int, clock: str) -> None:
    """The snapshot is the same host in a second simulation with the same seed, stopped at that point."""
    (world, ears), snapshot = settled(2), settled(2)[0].hosts[restored]
    taken_us, host = world.now_us, world.hosts[restored]
    world.run(age_s * US_PER_S)
    host.clock_us -= world.now_us - taken_us if clock == "set back" else 0
    host.engine, host.stepped_us, host.timer_us = snapshot.engine, snapshot.stepped_us, snapshot.timer_us
    world.arm_engine_timer(host)
    restored_us = world.now_us
    ears.heard.clear()
    world.run(31 * US_PER_S)

    its = [(at_us - restored_us, effect) for at_us, node, effect in ears.heard if node == restored]
    let_go_us = next(at_us for at_us, effect in its if isinstance(effect, ToKeeper) and effect.membership.is_left_behind)
    assert let_go_us <= world.times.suspect_us
    assert not [effect for at_us, effect in its if at_us > let_go_us and isinstance(effect, SendDatagram | ToKeeper | ToClient)]
    ((halted_us, halt),) = [(at_us, effect) for at_us, effect in its if isinstance(effect, HaltEngine)]
    assert halted_us - let_go_us == 30 * US_PER_S
    assert halt.report.severity is Severity.ERROR, "only then is the engine started again"
    ((_, other, told),) = ears.events(ViewInstalled)
    assert isinstance(told, ViewInstalled)
    assert told.view.members == (other,) != (restored,)
    said = [effect.report.as_one_line() for _, node, effect in ears.heard if node == other and isinstance(effect, LogReport)]
    assert not [line for line in said if "firewall" in line]
    assert [line for line in said if "restored from a snapshot" in line]


def test_paused_node_is_dropped_from_the_view_only_when_its_lease_is_about_to_expire() -> None:
    for seed in range(1, 9):
        world = CheckedEngines(seed, 2)
        ears = Ears(world)
        for node in world.hosts:
            world.start(node)
        world.run(US_PER_S + seed * 31 * US_PER_MS)
        paused_us = world.now_us
        ends_us = max(
            confirmed_by.until_us
            for _, n, confirmed_by in ears.events(MembershipConfirmed)
            if n == B and isinstance(confirmed_by, MembershipConfirmed)
        )
        world.pause(B)
        world.run(3 * US_PER_S)
        (gone_us,) = [at for at, node, view in ears.events(ViewInstalled) if at > paused_us]
        assert 1_300 * US_PER_MS <= gone_us - paused_us <= 1_550 * US_PER_MS
        assert ends_us - world.hosts[B].to_host_time_us(gone_us) <= 250 * US_PER_MS + world.times.heartbeat_us
        survivor = [
            (at, confirmed_by)
            for at, n, confirmed_by in ears.events(MembershipConfirmed)
            if n == A and at >= paused_us and isinstance(confirmed_by, MembershipConfirmed)
        ]
        for (_, before), (at_us, _) in itertools.pairwise(survivor):
            assert world.hosts[A].to_host_time_us(at_us) <= before.until_us, "the survivor's own confirmation lapsed meanwhile"


def test_lone_node_forms_a_view_after_375_ms_and_a_second_node_joins_quickly() -> None:
    world = CheckedEngines(5, 2)
    ears = Ears(world)
    world.start(A)
    world.run(800 * US_PER_MS)
    (alone_us, _, _) = ears.events(ViewInstalled)[0]
    assert 365 * US_PER_MS <= alone_us <= 395 * US_PER_MS
    world.start(B)
    world.run(500 * US_PER_MS)
    assert world.checks.unsettled((A, B)) == ""


def test_partitions_merge_within_300_ms() -> None:
    world, _ = settled(3)
    world.network.cut(1, 2, 0)
    world.network.cut(2, 1, 0)
    world.network.cut(1, 3, 0)
    world.network.cut(3, 1, 0)
    world.run(20 * US_PER_S)
    world.network.heal()
    world.run(300 * US_PER_MS)
    assert world.checks.unsettled((A, B, C)) == ""


def test_crashed_engine_that_does_not_restart_is_dropped_after_a_second() -> None:
    world, ears = settled()
    since_us = world.now_us
    world.kill(B)
    world.run(1_100 * US_PER_MS)
    lost_us = ears.events(ViewInstalled)[0][0] - since_us
    assert 875 * US_PER_MS <= lost_us <= 1_000 * US_PER_MS, "a second after its last heartbeat"


@pytest.mark.parametrize("crashed", [A, B, C])
@pytest.mark.parametrize("count", [2, 3, 4])
def test_engine_that_restarts_soon_after_a_crash_is_never_dropped_from_the_view(crashed: NodeId, count: int) -> None:
    world, ears = settled(count)
    if crashed not in world.hosts:
        return
    if count == 4:
        world.kill(NodeId(4), power=True)  # The restart must not wait for a node that is long dead.
        world.run(5 * US_PER_S)
        ears.heard.clear()
    before = {node: life.view for node, life in world.checks.lives.items()}
    others = tuple(node for node in world.hosts if node in (A, B, C))
    world.kill(crashed)
    world.run(700 * US_PER_MS)
    assert not ears.events(ViewInstalled)
    world.start(crashed)
    world.run(100 * US_PER_MS)
    views = {event.view.id: event.view for _, _, event in ears.events(ViewInstalled) if isinstance(event, ViewInstalled)}
    assert [view.members for view in views.values()] == [others]
    (view,) = views.values()
    last = before[A]
    assert last is not None
    assert view.came_from == (last.id,)


@pytest.mark.slow
def test_largest_message_is_delivered_intact_over_a_lossy_network() -> None:
    world, ears = settled(3, conditions=NetworkConditions(loss=50, jitter_us=5_000))
    payload = b"2/1/1/" + bytes(PAYLOAD_BYTES_MAX - 6)
    world.broadcast(B, payload)
    world.run(20 * US_PER_S)
    got = [event for _, _, event in ears.events(BroadcastDelivered)]
    assert len(got) == 3
    assert all(isinstance(event, BroadcastDelivered) and event.payload == payload for event in got)


def test_oversized_message_is_refused_and_logged() -> None:
    world, ears = settled()
    world.give(A, Requested(Broadcast(bytes(PAYLOAD_BYTES_MAX + 1))))
    assert [e.report.code for _, _, e in ears.heard if isinstance(e, LogReport)] == ["engine.too-large"]


@pytest.mark.slow
def test_flow_control_signals_congestion_and_clears_it_when_the_queue_drains() -> None:
    world, ears = settled(conditions=NetworkConditions(delay_us=5_000))
    for n in range(3_000):
        world.give(B, Requested(Broadcast(b"2/1/%d" % n)))
    assert ears.events(CongestionChanged)[-1][2] == CongestionChanged(True)
    world.run(20 * US_PER_S)
    assert ears.events(CongestionChanged)[-1][2] == CongestionChanged(False)
    assert len(ears.events(BroadcastDelivered)) == 6_000


def test_membership_lease_is_renewed_regularly_only_while_peers_hear_this_node() -> None:
    world, ears = settled()
    world.run(10 * US_PER_S)
    confirmations = [at for at, node, _ in ears.events(MembershipConfirmed) if node == A]
    assert 24 <= len(confirmations) <= 30
    world.network.cut(1, 2, 0)  # A still receives, but its packets are lost.
    cut_us = world.now_us
    ears.heard.clear()
    world.run(250 * US_PER_MS)
    for _, node, confirmed_by in ears.events(MembershipConfirmed):
        assert isinstance(confirmed_by, MembershipConfirmed)
        if node == A:
            assert confirmed_by.until_us - world.hosts[A].clock_us <= cut_us + world.times.lease_us


@pytest.mark.parametrize(("is_tracking", "expected"), [(True, [3]), (False, [])])
def test_configured_votes_are_stored_only_with_expected_votes_tracking(is_tracking: bool, expected: list[int]) -> None:
    world = CheckedEngines(5, 3, quorum=QuorumSettings(expected_votes_tracking=is_tracking))
    ears = Ears(world)
    world.start(A)
    world.run(US_PER_S)
    files = [effect for _, _, effect in ears.heard if isinstance(effect, PersistStateFile) and effect.name == QUORUM_STATE_FILE]
    assert [decode_stored_quorum(file.data).highest_expected_votes for file in files] == expected


def test_view_numbers_are_reserved_before_any_datagram_is_sent() -> None:
    world = CheckedEngines(5, 1)
    engine = Engine(world.config(A), bytes, {})
    effects = engine.start(0)
    assert isinstance(effects[0], PersistStateFile)
    assert effects[0].name == VIEW_NUMBER_FILE
    first_send = next((i for i, e in enumerate(effects) if isinstance(e, SendDatagram)), len(effects))
    assert first_send > 0


@pytest.mark.parametrize("data", [b"", b"65\n", b"65 00000000\n", b"-1 9e7647a9\n", b"\xff" * 40, b"9" * 5000])
def test_engine_refuses_to_start_with_a_corrupt_view_number_file_and_suggests_a_fix(data: bytes) -> None:
    world = CheckedEngines(5, 1)
    with pytest.raises(Refused, match="view-seq") as refusal:
        Engine(world.config(A), bytes, {VIEW_NUMBER_FILE: data})
    assert refusal.value.reports[0].remedy


def test_engine_refuses_to_start_with_a_corrupt_quorum_file() -> None:
    with pytest.raises(Refused, match="quorum"):
        Engine(CheckedEngines(5, 1).config(A), bytes, {"quorum": b"?"})


def test_random_datagrams_change_nothing_and_are_not_answered() -> None:
    world, ears = settled()
    engine = world.hosts[A].engine
    assert engine is not None
    before = engine.status(0)
    for n in range(500):
        junk = bytes((n * k * 37 + k) & 255 for k in range(n % 90))
        world.give(A, DatagramReceived(0, world.address(B, 0), junk))
        world.give(A, DatagramReceived(0, ("192.0.2.1", 9), junk))
    assert not [e for _, _, e in ears.heard if isinstance(e, SendDatagram)]
    after = engine.status(0)
    assert (after.view, after.quorum, after.peers) == (before.view, before.quorum, before.peers)


def test_invalid_operator_commands_are_refused() -> None:
    world, _ = settled()
    for order in (
        OperatorCommand("dance", A, 0),
        OperatorCommand("expected_votes", A, 1),
        OperatorCommand("votes", NodeId(9), 1),
        OperatorCommand("kill", C, 0),
    ):
        with pytest.raises(Refused):
            world.give(A, order)


def test_every_member_shows_the_votes_that_an_operator_gave_a_node() -> None:
    world, _ = settled()
    world.give(A, OperatorCommand("votes", A, 2))
    world.run(US_PER_S)
    for host in world.hosts.values():
        assert host.engine is not None
        status = host.engine.status(0)
        assert ([peer.votes for peer in status.peers], status.quorum.votes) == ([2, 1], 3)


def test_engine_logs_a_stall_if_its_timer_fires_five_seconds_late() -> None:
    world = CheckedEngines(5, 1)
    engine = Engine(world.config(A), bytes, {})
    effects = engine.start(0)
    for _ in range(8):
        at_us = next(e.at_us for e in reversed(effects) if isinstance(e, SetTimer))
        effects = engine.step(at_us, TimerFired())
    timers = [e.at_us for e in effects if isinstance(e, SetTimer)]
    effects = engine.step(timers[0] + 5 * US_PER_S, TimerFired())
    assert not [e for e in effects if isinstance(e, ToClient)], "no confirmation right after waking"
    said: list[str] = []
    while not said:
        at_us = next(e.at_us for e in reversed(effects) if isinstance(e, SetTimer))
        effects = engine.step(at_us, TimerFired())
        said = [e.report.what for e in effects if isinstance(e, LogReport) and e.report.code == "engine.stalled"]
    assert said == ["this node was not running for 5000 ms"]


def test_lone_node_that_leaves_halts_immediately_and_only_once() -> None:
    world, ears = settled(1)
    world.leave(A)
    world.run(US_PER_MS)
    assert len([e for _, _, e in ears.heard if isinstance(e, HaltEngine)]) == 1


def test_status_lists_every_configured_node_with_its_links() -> None:
    world, _ = settled(3, links=2)
    world.kill(C, power=True)
    world.run(2 * US_PER_S)
    engine = world.hosts[A].engine
    assert engine is not None
    status = engine.status(world.now_us + world.hosts[A].clock_us)
    assert [(p.node, p.name, p.member, p.reachable) for p in status.peers] == [
        (A, "node1", True, True),
        (B, "node2", True, True),
        (C, "node3", False, False),
    ]
    assert status.peers[1].links == (("10.0.0.2", True), ("10.1.0.2", True))
    assert status.peers[2].links == (("10.0.0.3", False), ("10.1.0.3", False))
    assert ("runtime.members.2.status", "str", "joined") in status.cmap


def test_log_and_quorum_reason_use_node_names_instead_of_ids() -> None:
    world, ears = settled()
    world.kill(B, power=True)
    world.run(US_PER_S)
    (view,) = [event for _, _, event in ears.events(ViewInstalled) if isinstance(event, ViewInstalled)]
    assert view.quorum.reason == "1 of 2 votes, 2 needed: quorate only with node2"
    assert dict(view.names) == {A: "node1", B: "node2"}
    told = [effect.report.what for _, _, effect in ears.heard if isinstance(effect, LogReport)]
    assert f"view {view.view.id.seq} of node1" in told


def test_idle_node_of_a_pair_takes_at_most_30_steps_a_second() -> None:
    """Each node should wake up only to send and receive heartbeats."""
    world, _ = settled()
    before = world.steps
    world.run(10 * US_PER_S)
    assert (world.steps - before) / 10 / 2 <= 30


def test_lone_node_short_of_cpu_keeps_confirming_its_membership() -> None:
    """The node is repeatedly paused for 200 ms. It has no peer to ask, so its lease must not expire."""
    world = CheckedEngines(5, 1)
    engine = Engine(world.config(A), bytes, {})
    timer_us, confirmations = 0, []
    effects = (*engine.start(0), *engine.step(0, Requested(AttachManager())))
    for turn in range(80):
        timer_us = next((e.at_us for e in reversed(effects) if isinstance(e, SetTimer)), timer_us)
        now_us = timer_us + (200 * US_PER_MS if turn > 20 else 0)
        effects = engine.step(now_us, TimerFired())
        if any(isinstance(e, ToClient) and isinstance(e.event, MembershipConfirmed) for e in effects):
            confirmations.append(now_us)
            effects = (*effects, *engine.step(now_us, Requested(Alive())))
    gaps = [later - earlier for earlier, later in itertools.pairwise(confirmations)]
    assert len(confirmations) > 20
    assert max(gaps) < 1500 * US_PER_MS, "the lease of a confirmation"


def pair_with_idle_manager(*, accepts_fewer_confirmations):
    class Pair(CheckedEngines):
        def give(self, node, event):
            if isinstance(event, Requested) and isinstance(event.request, AttachManager):
                event = Requested(AttachManager(accepts_fewer_confirmations=accepts_fewer_confirmations))
            super().give(node, event)

    world = Pair(5, 2)
    for node in world.hosts:
        world.start(node)
    world.run(3 * US_PER_S)
    return world, Ears(world)


def memberships_for_keeper(ears):
    return [(at_us, effect.membership) for at_us, node, effect in ears.heard if node == A and isinstance(effect, ToKeeper)]


def confirmed_to_manager_us(ears):
    return [at_us for at_us, node, _ in ears.events(MembershipConfirmed) if node == A]


def test_idle_manager_gets_fewer_membership_confirmations_than_the_address_keeper():
    world, ears = pair_with_idle_manager(accepts_fewer_confirmations=True)
    world.run(6 * US_PER_S)
    assert (len(confirmed_to_manager_us(ears)), len(memberships_for_keeper(ears))) == (4, 16)


@pytest.mark.parametrize("after_ms", [0, 400, 800, 1200])
def test_cluster_message_briefly_restores_the_full_confirmation_rate_for_an_idle_manager(after_ms):
    world, _ = pair_with_idle_manager(accepts_fewer_confirmations=True)
    world.run(after_ms * US_PER_MS)
    world.broadcast(B, b"2/1/1")
    world.run(5 * US_PER_MS)
    ears = Ears(world)
    world.run(2 * US_PER_S)
    assert confirmed_to_manager_us(ears)[:3] == [at_us for at_us, _ in memberships_for_keeper(ears)][:3]


@pytest.mark.slow
@pytest.mark.parametrize("after_ms", [0, 400, 800, 1200])
def test_sending_fewer_membership_confirmations_does_not_delay_detecting_a_hung_manager(after_ms):
    detected_after_us = {}
    for accepts_fewer in (False, True):
        world, ears = pair_with_idle_manager(accepts_fewer_confirmations=accepts_fewer)
        world.run(after_ms * US_PER_MS)
        world.hosts[A].is_hung, hung_us = True, world.now_us
        world.run(32 * US_PER_S)
        detected_after_us[accepts_fewer] = (
            next(at for at, each in memberships_for_keeper(ears) if each.is_manager_absent) - hung_us
        )
    assert 28.6 * US_PER_S <= detected_after_us[True] <= detected_after_us[False] + US_PER_MS


@pytest.mark.parametrize(("round_trip_ms", "window_ms"), [(1, 18), (4, 18), (6, 0), (20, 0)])
def test_address_probe_window_for_a_suspect_peer_shrinks_only_on_a_fast_network(round_trip_ms, window_ms):
    """With `token: 36`, a peer is suspect for 18 ms. A reply over a slow network would arrive after the takeover."""
    world, ears = settled(
        conditions=NetworkConditions(delay_us=round_trip_ms * US_PER_MS // 2, jitter_us=0),
        quorum=QuorumSettings(two_node=True),
        times=EngineTimeouts(token_ms=36, promised_ms=36, has_early_takeover=True),
    )
    world.kill(B, power=True)
    world.run(100 * US_PER_MS)
    assert {each.suspicion_us for _, each in memberships_for_keeper(ears) if each.has_suspects} == {window_ms * US_PER_MS}
