"""Tests of the failure detector: peer state transitions, adaptive timeouts and returning peers."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.ids import NodeId
from standfast.base.report import Report
from standfast.engine.embedded.engine_settings import EngineTimeouts
from standfast.engine.embedded.failure_detector import FailureDetector, Peer, PeerEvent, PeerState
from standfast.engine.embedded.lossy_link import ANSWERS_NEEDED, LOSSY_LINK_GAPS_MIN
from standfast.engine.packet_format import NO_VIEW, Heartbeat

MS = 1_000
P = NodeId(2)


def detector(told: list[Report] | None = None, **times: int) -> FailureDetector:
    d = FailureDetector(NodeId(1), [P], EngineTimeouts(**times), {P: "p"}, ([] if told is None else told).append)
    d.start(0)
    d.run_timers(0)
    return d


def alive_until(d: FailureDetector, until_ms: int, every_ms: int = 100) -> int:
    now_ms = 0
    while now_ms <= until_ms:
        d.run_timers(now_ms * MS)
        d.on_packet(now_ms * MS, P, 7)
        now_ms += every_ms
    return (now_ms - every_ms) * MS


def lost_after(d: FailureDetector, since_us: int) -> int:
    """Fire the detector's timers until the peer is declared down, and return the milliseconds since `since_us`."""
    for _ in range(1000):
        now_us = d.next_deadline_us
        d.run_timers(now_us)
        if not d.hears:
            return (now_us - since_us) // MS
    raise AssertionError("never lost")


def test_silent_peer_is_polled_and_declared_down_at_the_minimum_timeout() -> None:
    d = detector()
    last_us = alive_until(d, 2_000)
    polls: list[int] = []
    while d.hears:
        now_us = d.next_deadline_us
        polls += [(now_us - last_us) // MS for node, wants in d.run_timers(now_us) if wants and d.hears]
    assert polls == [187, 212, 237, 262, 287, 312, 337, 362]
    assert (now_us - last_us) // MS == 375


@pytest.mark.parametrize(("state", "state_on_return"), [(PeerState.SUSPECT, PeerState.ALIVE), (PeerState.ALIVE, PeerState.HELD)])
def test_step_down_tests_the_link_only_of_a_peer_that_was_heard_and_did_not_hear(
    state: PeerState, state_on_return: PeerState
) -> None:
    d = detector()
    now_us = alive_until(d, 20_000)  # The peer has acknowledged none of this node's heartbeats.
    while d.peers[P].state is not state:
        now_us = d.next_deadline_us
        d.run_timers(now_us)
    d.declare_suspects_down(now_us)
    assert not d.hears
    d.on_packet(now_us + 60_000 * MS, P, 7)  # After a brief loss, a pair tests its link in any case.
    assert d.peers[P].state is state_on_return


def answering(d: FailureDetector, since_us: int, until_us: int) -> int:
    """Simulate a silent peer whose kernel answers pings until `until_us`.

    Return the milliseconds from `since_us` until the peer is declared down.
    """
    for _ in range(1000):
        now_us = d.next_deadline_us
        for node, wants in d.run_timers(now_us):
            if wants and d.peers[node].should_ping(now_us) and now_us < until_us:
                d.peers[node].on_ping_reply(now_us)
        d.check()
        if not d.hears:
            return (now_us - since_us) // MS
    raise AssertionError("never lost")


def test_silent_peer_that_answers_pings_is_tolerated_for_1500_ms() -> None:
    d = detector()
    last_us = alive_until(d, 2_000)
    assert answering(d, last_us, last_us + 60_000 * MS) == 1_500


def test_peer_timeout_is_counted_from_the_last_ping_reply() -> None:
    d = detector()
    last_us = alive_until(d, 2_000)
    assert 700 <= answering(d, last_us, last_us + 400 * MS) <= 400 + 375


def test_unsolicited_ping_reply_does_not_extend_the_timeout() -> None:
    d = detector()
    last_us = alive_until(d, 2_000)
    d.peers[P].on_ping_reply(last_us + 5_000 * MS)
    assert lost_after(d, last_us) == 375


def test_short_token_timeout_shortens_the_wait_for_a_frozen_peer_that_answers_pings() -> None:
    d = detector(token_ms=400)
    last_us = alive_until(d, 2_000)
    assert answering(d, last_us, last_us + 60_000 * MS) == 600
    assert EngineTimeouts(token_ms=3000).frozen_us_max == 3_000 * MS, "never shorter than the token"
    assert EngineTimeouts(lease_ms=1300).frozen_us_max // MS == 1_050, "the lease has to bear it"


def test_any_packet_makes_a_suspect_peer_alive_again() -> None:
    d = detector()
    last_us = alive_until(d, 1_000)
    d.run_timers(last_us + 190 * MS)
    assert d.peers[P].state is PeerState.SUSPECT
    d.on_packet(last_us + 200 * MS, P, 7)
    assert d.peers[P].state is PeerState.ALIVE


def test_timeout_grows_with_packet_gaps_and_decays_slowly() -> None:
    d = detector()
    last_us = alive_until(d, 1_000)
    assert d.peers[P].timeout_us == 375 * MS
    d.on_packet(last_us + 280 * MS, P, 7)
    beat_us = EngineTimeouts().heartbeat_us
    assert d.peers[P].timeout_us == beat_us + 2 * (280 * MS - beat_us)
    bounds_us, now_us = [], last_us + 280 * MS
    for _ in range(60):
        now_us = stays(d, now_us + 100 * MS, 60_000)
        bounds_us.append(d.peers[P].timeout_us)
    assert bounds_us == sorted(bounds_us, reverse=True)
    assert bounds_us[9] > 375 * MS
    assert bounds_us[-1] == 375 * MS


def test_peer_timeout_stays_raised_for_an_hour_after_a_stall() -> None:
    d = detector()
    now_us = alive_until(d, 1_000)
    d.on_packet(now_us + 425 * MS, P, 7)
    now_us = stays(d, now_us + 525 * MS, 3_600_000)
    assert lost_after(d, now_us) >= 425


def test_stall_of_any_one_node_raises_the_timeouts_of_all_peers() -> None:
    other = NodeId(3)
    told: list[Report] = []
    d = FailureDetector(NodeId(1), [P, other], EngineTimeouts(), {P: "p", other: "q"}, told.append)
    d.start(0)
    d.on_packet(0, P, 7)
    d.compensate_for_local_stall(500 * MS, 400 * MS)
    assert {p.timeout_us for p in d.peers.values()} == {EngineTimeouts().heartbeat_us + 800 * MS}
    d = FailureDetector(NodeId(1), [P, other], EngineTimeouts(), {P: "p", other: "q"}, told.append)
    d.start(0)
    last_us = alive_until(d, 1_000)
    assert lost_after(d, last_us) == 375
    d.on_packet(last_us + 500 * MS, P, 7)
    answer(d, last_us + 500 * MS, echo_us=last_us + 100 * MS)
    answer(d, last_us + 600 * MS, echo_us=last_us + 510 * MS)
    assert d.peers[other].timeout_us == EngineTimeouts().heartbeat_us + 2 * (500 * MS - EngineTimeouts().heartbeat_us)


def test_peer_timeout_is_not_raised_by_a_stall_longer_than_the_maximum_timeout() -> None:
    d = detector(token_ms=10_000)
    now_us = alive_until(d, 20_000)
    assert lost_after(d, now_us) == 375
    back_us = heard_until_counted(d, now_us + 1_600 * MS)
    assert lost_after(d, back_us) == 375
    back_us = heard_until_counted(d, back_us + 1_400 * MS)
    assert lost_after(d, back_us) == 1_500, "a survivor's own confirmation outlasts that, whatever token is"


def answer(d: FailureDetector, now_us: int, echo_us: int, held_us: int = 0, queued_us: int = 0) -> None:
    """Deliver a heartbeat from a peer whose clock is an hour ahead."""
    d.on_heartbeat(now_us, P, Heartbeat(False, now_us - queued_us + 3_600_000 * MS, echo_us, held_us, NO_VIEW, NO_VIEW, 0))


@pytest.mark.parametrize("is_stall", [True, False])
def test_log_reports_how_long_a_lost_peer_was_silent_and_whether_it_stalled(*, is_stall: bool) -> None:
    told: list[Report] = []
    d = detector(told)
    last_us = alive_until(d, 1_000)
    assert lost_after(d, last_us) == 375
    assert [report.as_one_line() for report in told] == ["p is lost: silent for 375 ms (limit: 375 ms)"]
    back_us = last_us + 412 * MS
    d.on_packet(back_us, P, 7)
    held_us = 0 if is_stall else 380 * MS  # A stalled peer read our packet late. A cut-off peer got it before the cut.
    answer(d, back_us, last_us + 30 * MS, held_us)
    answer(d, back_us + 1, last_us + 200 * MS, max(0, held_us - 170 * MS))
    assert len(told) == 1, "more may be learnt of what was sent meanwhile"
    answer(d, back_us + 100 * MS, back_us + 50 * MS)
    answer(d, back_us + 200 * MS, back_us + 150 * MS)
    stood = "it was not running for at least 382 ms: is its host overcommitted?"
    cause = stood if is_stall else "none of its packets arrived"
    assert [report.what + ": " + report.why for report in told[1:]] == [f"p was silent for 412 ms (limit: 375 ms): {cause}"]


@pytest.mark.parametrize(
    ("silent_ms", "waited_ms", "is_unplugged", "codes"),
    [
        (14_000, 1_394, False, ["engine.silence-ended"]),
        (4_000, 2_900, False, ["engine.silence-ended"]),
        (2_000, 1_900, True, []),
        (2_000, 1_810, False, ["engine.peer-stalled"]),
        (60_000, 20_000, False, ["engine.peer-stalled"]),
    ],
)
def test_heartbeat_delayed_in_the_arp_queue_is_not_reported_as_a_stall(
    silent_ms: int, waited_ms: int, codes: list[str], *, is_unplugged: bool
) -> None:
    """The kernel sends its queued packets as soon as the cable is plugged in again."""
    told: list[Report] = []
    d = detector(told)
    last_us = alive_until(d, 1_000)
    lost_after(d, last_us)
    if is_unplugged:
        d.peers[P].clear_timed_out_state()
        d.run_timers(last_us + 1_000 * MS)
    back_us = last_us + silent_ms * MS
    d.on_packet(back_us, P, 7)
    answer(d, back_us, back_us - waited_ms * MS)
    answer(d, back_us + 100 * MS, back_us + 50 * MS)
    assert [report.code for report in told[1:]] == codes


def test_reply_queued_while_the_peer_had_no_carrier_is_not_reported_as_a_stall() -> None:
    told: list[Report] = []
    d = detector(told)
    last_us = alive_until(d, 1_000)
    lost_after(d, last_us)
    back_us = last_us + 1_470 * MS
    d.on_packet(back_us, P, 7)
    answer(d, back_us, last_us, held_us=125 * MS, queued_us=1_345 * MS)
    answer(d, back_us + 100 * MS, back_us + 100 * MS)
    assert [report.code for report in told[1:]] == ["engine.silence-ended"]


def test_token_timeout_shorter_than_the_minimum_peer_timeout_takes_precedence() -> None:
    d = detector(token_ms=120)
    last_us = alive_until(d, 1_000, every_ms=40)
    assert lost_after(d, last_us) == 120


@given(st.lists(st.integers(1, 5_000_000), max_size=50), st.integers(50, 5_000))
def test_adaptive_timeout_stays_within_its_limits_for_any_packet_gaps(gaps_us: list[int], token_ms: int) -> None:
    times = EngineTimeouts(token_ms=token_ms)
    p = Peer(P, times)
    p.on_event(0, PeerEvent.HEARD)
    now_us = 0
    for gap_us in gaps_us:
        now_us += gap_us
        p.record_rtt(gap_us % 1_000_000)
        p.on_event(now_us, PeerEvent.HEARD)
        p.check()


@pytest.mark.parametrize("state", list(PeerState))
@pytest.mark.parametrize("sign", list(PeerEvent))
def test_peer_keeps_its_invariants_for_every_state_and_event(state: PeerState, sign: PeerEvent) -> None:
    p = Peer(P, EngineTimeouts())
    p.state = state
    if state is PeerState.HELD:
        p.returned_us = 0
    p.on_event(1_000, sign)
    p.check()
    moves = {PeerEvent.LATE: {PeerState.ALIVE}, PeerEvent.SILENT: {PeerState.HELD, PeerState.SUSPECT}}
    if sign in moves and state not in moves[sign]:
        assert p.state is state


def test_peer_with_a_closed_udp_port_is_polled_and_counts_as_alive_once_it_replies() -> None:
    d = detector()
    last_us = alive_until(d, 1_000)
    d.on_port_closed(last_us + 10 * MS, P)
    assert (P, True) in d.run_timers(last_us + 10 * MS)
    d.on_packet(last_us + 11 * MS, P, 7)
    assert d.peers[P].state is PeerState.ALIVE
    assert lost_after(d, last_us + 11 * MS) == 375, "its own silence counts, whatever was refused before"


def test_peer_whose_udp_port_is_closed_gets_one_second_to_restart_its_engine() -> None:
    d = detector()
    last_us = alive_until(d, 1_000)
    d.on_port_closed(last_us + 100 * MS, P)
    assert lost_after(d, last_us) == 1_000
    assert heard_until_counted(d, last_us + 2_000 * MS, boot=8) == last_us + 2_000 * MS


def test_wait_for_a_restarting_peer_is_capped_by_the_token_timeout_and_the_lease() -> None:
    assert EngineTimeouts(token_ms=400).restart_us_max == 400 * MS, "never longer than the user's token"
    assert EngineTimeouts(token_ms=10_000).restart_us_max == 1_000 * MS
    assert EngineTimeouts(lease_ms=1_300).restart_us_max // MS == 790, (
        "the next engine confirms the address before its last confirmation ends"
    )


def test_quickly_restarted_peer_stays_reachable_without_a_gap() -> None:
    d = detector()
    last_us = alive_until(d, 1_000)
    d.on_port_closed(last_us + 10 * MS, P)
    version = d.version
    while d.next_deadline_us < last_us + 700 * MS:
        d.run_timers(d.next_deadline_us)
        assert [life.boot for life in d.hears] == [7]
    d.on_packet(last_us + 700 * MS, P, 8)
    assert [life.boot for life in d.hears] == [8]
    assert d.version == version + 1


def test_packet_with_a_new_boot_id_marks_the_peer_as_restarted_at_once() -> None:
    d = detector()
    last_us = alive_until(d, 1_000)
    version = d.version
    d.on_packet(last_us + 1, P, 8)
    assert [life.boot for life in d.hears] == [8]
    assert d.version == version + 1


def test_late_packets_from_a_peer_that_has_left_are_ignored() -> None:
    d = detector()
    last_us = alive_until(d, 1_000)
    d.on_peer_left(last_us + 1, P)
    d.on_packet(last_us + 2, P, 7)
    assert not d.hears
    d.on_packet(last_us + 3, P, 8)
    assert d.hears


def test_local_stall_does_not_count_as_peer_silence() -> None:
    d = detector()
    last_us = alive_until(d, 1_000)
    d.repoll_peers(last_us + 60_000 * MS)
    assert (P, True) in d.run_timers(last_us + 60_000 * MS)
    assert d.hears
    assert lost_after(d, last_us + 60_000 * MS) == 375


def heard_until_counted(d: FailureDetector, since_us: int, boot: int = 7) -> int:
    """Answer a poll every 25 ms until the detector accepts the peer as reachable, and return that time."""
    now_us = since_us
    d.on_packet(now_us, P, boot)
    while not d.hears:
        now_us += 25 * MS
        d.run_timers(now_us)
        d.on_packet(now_us, P, boot)
        answer(d, now_us, now_us)
    return now_us


def stays(d: FailureDetector, since_us: int, for_ms: int) -> int:
    """Deliver a packet every 100 ms for `for_ms`, and return the time of the last one."""
    for n in range(0, for_ms, 100):
        d.run_timers(since_us + n * MS)
        d.on_packet(since_us + n * MS, P, 7)
    return since_us + (for_ms - 100) * MS


def test_peer_of_a_pair_rejoins_after_a_brief_loss_only_when_its_link_has_passed_the_test() -> None:
    d = detector()
    now_us = alive_until(d, 20_000)
    now_us += (lost_after(d, now_us) + 100) * MS
    assert heard_until_counted(d, now_us) == now_us + (ANSWERS_NEEDED + 1) * 25 * MS


@pytest.mark.parametrize(("peers", "absence_ms"), [([P, NodeId(3)], 100), ([P], 2_000)])
def test_flapping_peer_rejoins_with_its_first_packet(peers: list[NodeId], absence_ms: int) -> None:
    d = FailureDetector(NodeId(1), peers, EngineTimeouts(), {}, [].append)
    d.start(0)
    now_us = alive_until(d, 20_000)
    for _ in range(9):
        now_us += (lost_after(d, now_us) + absence_ms) * MS
        assert heard_until_counted(d, now_us) == now_us
        now_us = stays(d, now_us, 3_000)
        d.check()


def lost_over_lossy_link(d: FailureDetector) -> int:
    """Let three gaps in the peer's heartbeats precede its loss, and return a time 2 s later."""
    now_us = alive_until(d, 20_000)
    for _ in range(LOSSY_LINK_GAPS_MIN):
        now_us += 250 * MS
        d.run_timers(now_us)
        d.on_packet(now_us, P, 7)
    return now_us + (lost_after(d, now_us) + 2_000) * MS


def test_peer_that_was_lost_over_a_lossy_link_rejoins_only_after_it_has_answered_enough_polls() -> None:
    d = detector()
    now_us = stays(d, lost_over_lossy_link(d), 15_000)
    left_ms = [d.peers[P].link_test_left_us // MS]
    for _ in range(ANSWERS_NEEDED):
        assert not d.hears
        now_us += 25 * MS
        d.on_packet(now_us, P, 7)
        d.on_heartbeat(now_us, P, Heartbeat(False, now_us, now_us - MS, 0, NO_VIEW, NO_VIEW, 0))
        d.check()
        left_ms.append(d.peers[P].link_test_left_us // MS)
    d.on_packet(now_us + MS, P, 7)
    assert d.hears
    assert left_ms == [0, *range(325, -1, -25)], "the status promises no return before the first answer"


def test_peer_that_only_stalls_and_answers_its_polls_late_has_no_lossy_link() -> None:
    d = detector()
    now_us = alive_until(d, 20_000)
    for _ in range(2 * LOSSY_LINK_GAPS_MIN):
        polled_us = now_us + 200 * MS
        assert d.run_timers(polled_us) == [(P, True)]
        now_us += 300 * MS
        d.on_packet(now_us, P, 7)
        d.on_heartbeat(now_us, P, Heartbeat(False, now_us, polled_us, 0, NO_VIEW, NO_VIEW, 0))
        assert not d.peers[P].link.is_lossy(now_us)

    d.on_packet(now_us + (lost_after(d, now_us) + 2_000) * MS, P, 7)
    assert d.hears


def test_peer_that_has_restarted_needs_no_test_of_its_link() -> None:
    d = detector()
    d.on_packet(lost_over_lossy_link(d), P, 8)
    assert d.hears


def test_peer_that_returns_soon_after_being_declared_down_gets_a_longer_timeout() -> None:
    d = detector()
    now_us = alive_until(d, 20_000)
    assert lost_after(d, now_us) == 375
    back_us = heard_until_counted(d, now_us + 600 * MS)
    assert lost_after(d, back_us) == 1_000, "the next one like it is borne"


@pytest.mark.parametrize("floor_ms", [375, 1_000, 3_000])
def test_silent_peer_is_polled_at_most_24_times_before_it_is_declared_down(floor_ms: int) -> None:
    d = detector(floor_ms=floor_ms, token_ms=4_000, lease_ms=7_000)
    now_us, polls = alive_until(d, 20_000), 0
    while d.hears:
        now_us = max(now_us, d.next_deadline_us)
        polls += sum(is_poll for _, is_poll in d.run_timers(now_us))
    assert 7 <= polls <= 24


@pytest.mark.parametrize(("echo_age_ms", "stays_reachable"), [(100, True), (1_100, False)])
def test_stepping_down_drops_a_heard_peer_only_if_it_does_not_hear_this_node(echo_age_ms: int, stays_reachable: bool) -> None:
    """A node that resumes from a pause steps down too. Its peers hear it well, so nothing should delay its return."""
    d = detector()
    now_us = alive_until(d, 2_000)
    d.on_heartbeat(now_us, P, Heartbeat(False, 1, now_us - echo_age_ms * MS, echo_age_ms * MS, NO_VIEW, NO_VIEW, 0))
    d.declare_suspects_down(now_us)
    d.check()
    assert bool(d.hears) is stays_reachable


def test_dead_peer_is_not_taken_for_a_deaf_one_after_a_stall_of_this_node() -> None:
    """A takeover from a deaf peer first listens for that peer's announcements, which takes 0.6 s."""
    d = detector()
    last_us = alive_until(d, 1_000)
    answer(d, last_us, echo_us=last_us - 125 * MS)
    d.compensate_for_local_stall(last_us + 300 * MS, 200 * MS)
    d.repoll_peers(last_us + 300 * MS)
    assert not d.hears_deaf_peer(last_us + lost_after(d, last_us) * MS)


def test_peer_whose_heartbeats_acknowledge_nothing_new_is_deaf() -> None:
    d = detector()
    last_us = alive_until(d, 1_000)
    answer(d, last_us, echo_us=last_us - 375 * MS)
    assert d.hears_deaf_peer(last_us)
