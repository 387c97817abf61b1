"""Tests of manager liveness, graceful leave, stall recovery and the membership lease, each in isolation."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.base.report import Report
from standfast.engine.embedded.engine_settings import EngineTimeouts
from standfast.engine.embedded.graceful_leave import GracefulLeave
from standfast.engine.embedded.manager_liveness import ManagerEvent, ManagerLiveness, ManagerPresence
from standfast.engine.embedded.membership_lease import HeartbeatAckTracker, StallRecovery
from standfast.engine.packet_format import NO_VIEW, Heartbeat

MS = 1_000
A, B, C = NodeId(1), NodeId(2), NodeId(3)


def test_engine_cancels_the_absence_timeout_when_its_manager_reconnects_in_time() -> None:
    c = ManagerLiveness(EngineTimeouts())
    c.on_event(0, ManagerEvent.ATTACHED)
    assert not c.on_event(100, ManagerEvent.LOST)
    assert c.deadline_us == 100 + 5_000 * MS
    c.on_event(200, ManagerEvent.ATTACHED)
    assert c.deadline_us is None


def test_manager_that_stays_disconnected_is_announced_absent_once() -> None:
    c = ManagerLiveness(EngineTimeouts())
    c.on_event(0, ManagerEvent.ATTACHED)
    c.on_event(0, ManagerEvent.LOST)
    assert c.on_event(5_000 * MS, ManagerEvent.EXPIRED)
    assert c.is_absent
    assert not c.on_event(5_100 * MS, ManagerEvent.EXPIRED)


def test_engine_waits_longer_for_a_deliberately_restarted_manager_than_for_a_crashed_one() -> None:
    c = ManagerLiveness(EngineTimeouts())
    c.on_event(0, ManagerEvent.ATTACHED)
    told: list[Report] = []
    c.on_disconnect(0, told.append, is_restart=True)
    assert "30 s" in told[0].why
    assert c.deadline_us == 30_000 * MS
    c.on_event(12_000 * MS, ManagerEvent.ATTACHED)
    c.on_disconnect(12_000 * MS, told.append, is_restart=False)
    assert len(told) == 1
    assert c.deadline_us == 17_000 * MS


def test_hung_manager_is_declared_absent_until_it_answers_again() -> None:
    c = ManagerLiveness(EngineTimeouts())
    c.on_event(0, ManagerEvent.ATTACHED)
    c.on_event(0, ManagerEvent.CONFIRMATION_SENT)
    c.on_event(500 * MS, ManagerEvent.CONFIRMATION_SENT)
    assert c.deadline_us == 30_000 * MS, "counted from the first confirmation that was not answered"
    assert c.on_event(30_000 * MS, ManagerEvent.EXPIRED)
    assert c.is_attached
    c.on_event(30_100 * MS, ManagerEvent.ANSWERED)
    assert not c.is_absent


def test_manager_that_holds_up_its_peers_is_replaced_early_and_its_successor_keeps_the_long_timeout() -> None:
    c = ManagerLiveness(EngineTimeouts())
    c.on_event(0, ManagerEvent.ATTACHED)
    c.on_event(0, ManagerEvent.ANSWERED)
    c.on_event(1_000 * MS, ManagerEvent.CONFIRMATION_SENT)
    assert c.next_deadline_us == 31_000 * MS

    c.on_view_with_peers(2_000 * MS)
    assert [c.take_due_early_kill(at_ms * MS) for at_ms in (3_999, 4_000, 4_999, 5_000)] == [False, True, False, True]

    c.on_disconnect(5_000 * MS, print, is_restart=False)
    assert c.next_deadline_us == 31_000 * MS


def test_manager_that_is_still_starting_is_not_replaced_early() -> None:
    c = ManagerLiveness(EngineTimeouts())
    c.on_event(0, ManagerEvent.ATTACHED)
    c.on_view_with_peers(0)
    c.on_event(0, ManagerEvent.CONFIRMATION_SENT)
    assert not c.take_due_early_kill(20_000 * MS)


@pytest.mark.parametrize("presence", list(ManagerPresence))
@pytest.mark.parametrize("sign", list(ManagerEvent))
def test_manager_liveness_keeps_its_invariants_for_every_state_and_event(presence: ManagerPresence, sign: ManagerEvent) -> None:
    c = ManagerLiveness(EngineTimeouts())
    c.presence = presence
    c.deadline_us = 1 if presence is ManagerPresence.AWAY else None
    c.on_event(10, sign)
    c.check()
    is_for_attached = sign not in (ManagerEvent.ATTACHED, ManagerEvent.EXPIRED)
    is_told = sign is ManagerEvent.EXPIRED and presence in (ManagerPresence.HUNG, ManagerPresence.ABSENT)
    if (
        is_told
        or sign is ManagerEvent.CONFIRMATION_SENT
        or (is_for_attached and presence not in (ManagerPresence.HERE, ManagerPresence.HUNG))
    ):
        assert c.presence is presence


def test_leave_announcement_is_repeated_until_all_peers_acknowledge_it() -> None:
    leaver = GracefulLeave()
    assert leaver.run_timers(0, [B, C], is_flushed=True) == []
    leaver.begin(0)
    assert leaver.run_timers(0, [B, C], is_flushed=True) == [B, C]
    leaver.on_ack(B)
    assert leaver.run_timers(20 * MS, [B, C], is_flushed=True) == [C]
    leaver.on_ack(C)
    leaver.run_timers(21 * MS, [B, C], is_flushed=True)
    assert leaver.is_done
    assert leaver.next_deadline_us is None


def test_graceful_leave_times_out_if_no_peer_acknowledges_it() -> None:
    leaver = GracefulLeave()
    leaver.begin(0)
    assert leaver.run_timers(100 * MS, [B], is_flushed=False) == [], "first deliver what is ours"
    assert leaver.run_timers(300 * MS, [B], is_flushed=False) == [B]
    leaver.run_timers(500 * MS, [B], is_flushed=False)
    assert leaver.is_done


def test_engine_resuming_after_a_pause_waits_until_every_peer_has_answered() -> None:
    stall = StallRecovery(EngineTimeouts())
    stall.begin_waiting_for_peers(0, 500 * MS, [A, B])
    assert not stall.on_poll_reply(A)
    assert not stall.on_poll_reply(A)
    assert stall.on_poll_reply(B)


def test_engine_resuming_after_a_pause_does_not_give_up_on_a_peer_before_the_timeout() -> None:
    stall = StallRecovery(EngineTimeouts())
    stall.begin_waiting_for_peers(0, 500 * MS, [B])
    assert not stall.on_peers_lost(5 * MS, [B]), "it may have waited in the socket all the time"
    assert not stall.is_wait_over(374 * MS)
    assert stall.is_wait_over(375 * MS)


def beat(echo_us: int, held_us: int = 0) -> Heartbeat:
    return Heartbeat(False, 0, echo_us, held_us, NO_VIEW, NO_VIEW, 0)


def test_vm_pause_with_stopped_clock_is_detected_from_a_peers_heartbeat() -> None:
    stall = StallRecovery(EngineTimeouts())
    assert stall.detect_vm_pause_us(200 * MS, beat(100 * MS, held_us=99 * MS)) == 0
    assert stall.detect_vm_pause_us(210 * MS, beat(100 * MS, held_us=9_110 * MS)) == 9_000 * MS
    assert stall.detect_vm_pause_us(220 * MS, beat(100 * MS, held_us=9_120 * MS)) == 0, "that is known"
    assert stall.detect_vm_pause_us(500 * MS, beat(300 * MS, held_us=200 * MS)) == 0, "sent after it"
    assert stall.detect_vm_pause_us(600 * MS, beat(400 * MS, held_us=2_200 * MS)) == 2_000 * MS, "a second one"
    assert stall.detect_vm_pause_us(610 * MS, beat(100 * MS, held_us=11_510 * MS)) == 0, "who has heard nothing since shows both"


def test_ack_of_a_heartbeat_sent_before_a_reboot_is_not_mistaken_for_a_vm_pause() -> None:
    stall = StallRecovery(EngineTimeouts())
    stall.on_heartbeat_sent(40_000 * MS)
    assert stall.detect_vm_pause_us(40_100 * MS, beat(280_000 * MS, held_us=60_000 * MS)) == 0, "that boot had lasted longer"
    assert stall.detect_vm_pause_us(40_100 * MS, beat(35_000 * MS, held_us=60_000 * MS)) == 0, "or not as long"
    assert stall.detect_vm_pause_us(40_100 * MS, beat(40_000 * MS, held_us=60_100 * MS)) == 60_000 * MS


def test_vm_pause_estimate_grows_with_each_heartbeat_that_was_queued_during_the_pause() -> None:
    stall = StallRecovery(EngineTimeouts())
    shown = [stall.detect_vm_pause_us(150 * MS, beat(100 * MS, held_us=(50 + more) * MS)) for more in (10, 135, 260, 385)]
    assert shown == [0, 135 * MS, 260 * MS, 385 * MS]


def test_clock_drift_is_not_mistaken_for_a_pause() -> None:
    """A peer that has received nothing for an hour still echoes the last heartbeat that it got."""
    hour_us = 3_600_000 * MS
    assert StallRecovery(EngineTimeouts()).detect_vm_pause_us(hour_us, beat(1, held_us=hour_us + hour_us // 2_000)) == 0


def test_two_node_lease_starts_at_the_latest_heartbeat_that_the_peer_acknowledged() -> None:
    evidence = HeartbeatAckTracker(A, (A, B))
    votes = {A: 1, B: 1}
    assert evidence.lease_start_us(900, votes, 2) == 0
    evidence.on_heartbeat(B, beat(700))
    evidence.on_heartbeat(B, beat(600))
    assert evidence.lease_start_us(900, votes, 1) == 700, "with two_node too, although one vote is enough for quorum"


@pytest.mark.parametrize(
    ("votes", "needed", "since_us"),
    [
        ((1, 1, 1), 2, 800),  # A and the peer with the latest ack
        ((1, 1, 1), 3, 600),  # quorum needs all nodes
        ((3, 1, 1), 3, 900),  # A alone is the majority
        ((1, 1, 1), 9, 600),  # no quorum, so all nodes must ack
    ],
)
def test_three_node_lease_needs_heartbeat_acks_from_peers_with_enough_votes(
    votes: tuple[int, int, int], needed: int, since_us: int
) -> None:
    evidence = HeartbeatAckTracker(A, (A, B, C))
    evidence.on_heartbeat(B, beat(600))
    evidence.on_heartbeat(C, beat(800))
    assert evidence.lease_start_us(900, dict(zip((A, B, C), votes, strict=True)), needed) == since_us


def test_engine_confirms_membership_every_second_even_if_the_lease_is_long() -> None:
    """The SBD watcher (sbd/watcher.py) resets its host if confirmations are less frequent."""
    evidence = HeartbeatAckTracker(A, (A, B), shown_us=60_000 * MS)
    assert evidence.is_lease_extension_worth_sending(1_000 * MS, 61_000 * MS, 60_000 * MS, is_last=False)
    assert not evidence.is_lease_extension_worth_sending(900 * MS, 60_900 * MS, 60_000 * MS, is_last=False)


def test_manager_that_connects_too_late_is_declared_absent_but_still_accepted() -> None:
    client = ManagerLiveness(EngineTimeouts())
    client.start_first_connection_timeout(0)
    client.check()
    assert client.deadline_us == EngineTimeouts().manager_start_ms * 1000
    assert client.on_event(client.deadline_us, ManagerEvent.EXPIRED)
    assert client.is_absent
    client.check()
    client.on_event(client.times.manager_start_ms * 1000 + 1, ManagerEvent.ATTACHED)
    assert client.presence is ManagerPresence.HERE
    client.check()
