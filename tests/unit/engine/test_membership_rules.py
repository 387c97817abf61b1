"""Tests of individual rules of the membership protocol and the lease, each against the smallest component that implements it."""

import pytest

from standfast.base.assumptions import with_drift_margin_us
from standfast.base.effects import QuorumDeviceAnswer
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.report import LogReport, Refused
from standfast.engine.embedded.embedded_engine import Engine
from standfast.engine.embedded.engine_settings import EngineTimeouts
from standfast.engine.embedded.failure_detector import Peer, PeerEvent
from standfast.engine.embedded.lost_nodes import LostNodeTracker
from standfast.engine.embedded.membership import (
    MEMBERSHIP_SETTLE_DELAY_US,
    RETRANSMIT_INTERVAL_US,
    VIEW_PROPOSAL_TIMEOUT_US,
    Membership,
)
from standfast.engine.embedded.membership_lease import StallRecovery
from standfast.engine.embedded.operator_requests import KILL_REASON_NODE_REMOVED
from standfast.engine.embedded.reachability import ReachabilityTable
from standfast.engine.engine_contract import MembershipConfirmed, ViewId
from standfast.engine.engine_effects import HaltEngine, OperatorCommand, StepOutput, ToClient
from standfast.engine.packet_format import (
    NO_VIEW,
    AcceptView,
    Heartbeat,
    Incarnation,
    InstallView,
    Leaving,
    MemberPreviousView,
    RecoverMissedMessages,
    RecoveryCompleted,
    RefuseView,
    ViewProposal,
    write_record,
)
from standfast.engine.quorum.third_vote import QuorumDeviceVoteRequester
from standfast.engine.quorum.votequorum import VoteQuorum
from standfast.engine.quorum_settings import AnnouncedQuorumState, QuorumSettings
from tests.sim.world.checked_engines import CheckedEngines

A, B, C, D = (NodeId(number) for number in (1, 2, 3, 4))
FIRST, SECOND = Incarnation(A, 11), Incarnation(B, 22)
VOTES = {A: 1, B: 1}
ONE_VOTE = AnnouncedQuorumState(1, 2)
NOW_US = 100 * US_PER_S


class RestOfEngine:
    """A stub for message ordering and protocol level negotiation. No message is ever broadcast, and the level never changes."""

    in_use = newest = NEWEST_PROTOCOL_LEVEL

    def freeze_delivery(self, now_us):
        return 0

    def held(self):
        return 0

    def fetch_missing_entries(self, now_us, output, cut, holder):
        return cut == 0

    def votes_to_announce(self, now_us, view, members):
        return ONE_VOTE

    def install(self, *_):
        pass

    def level_for_view(self, *_, **__):
        return NEWEST_PROTOCOL_LEVEL

    def may_form_view_alone(self, now_us):
        return True


def started(me: Incarnation, peer: Incarnation, *, is_heard: bool = True) -> tuple[Membership, StepOutput]:
    """Return the membership of `me`, which hears `peer`. If `is_heard`, the peer has gossiped that it hears `me` too."""
    output = StepOutput()
    membership = Membership(me, ReachabilityTable(me, VOTES), (A, B), RestOfEngine(), RestOfEngine(), 0)
    membership.start(NOW_US, output, 0)
    membership.on_reachable_changed(NOW_US, output, (peer,))
    output.drain()
    if is_heard:
        peer_table = ReachabilityTable(peer, VOTES)
        peer_table.set_reachable_peers((me,))
        membership.on_gossip(NOW_US, output, peer, peer_table.to_gossip_record())
    return membership, output


def test_membership_proposal_that_omits_its_own_coordinator_is_ignored() -> None:
    member, output = started(SECOND, FIRST)

    member.on_propose(NOW_US, output, FIRST, ViewProposal(ViewId(5, A), (SECOND,)))

    assert member.promised == NO_VIEW


@pytest.mark.parametrize(("level", "is_installed"), [(NEWEST_PROTOCOL_LEVEL, True), (NEWEST_PROTOCOL_LEVEL + 1, False)])
def test_membership_is_installed_only_if_this_release_supports_its_protocol_level(level: int, is_installed: bool) -> None:
    member, output = started(SECOND, FIRST)
    view = ViewId(5, A)
    member.on_propose(NOW_US, output, FIRST, ViewProposal(view, (FIRST, SECOND)))
    origins = tuple(MemberPreviousView(node, NO_VIEW, 0, ONE_VOTE) for node in (FIRST, SECOND))

    member.handlers_by_record_type(output)[InstallView](NOW_US, FIRST, InstallView(view, origins, level))

    assert (member.view == view) is is_installed


def test_membership_proposal_includes_the_reachability_table_if_a_members_copy_differs() -> None:
    coordinator, output = started(FIRST, SECOND)

    assert coordinator.table.encoded in output.drain()[1][B]


def test_refusal_that_names_no_newer_view_does_not_abort_a_proposal() -> None:
    coordinator, output = started(FIRST, SECOND)
    view = coordinator.promised

    coordinator.on_refuse(NOW_US, RefuseView(view, NO_VIEW))
    coordinator.on_accept(NOW_US, output, SECOND, AcceptView(view, NO_VIEW, 0, ONE_VOTE))

    assert coordinator.view == view


def test_coordinator_stops_retransmitting_once_every_member_has_installed_the_membership() -> None:
    coordinator, output = started(FIRST, SECOND)
    coordinator.on_accept(NOW_US, output, SECOND, AcceptView(coordinator.promised, NO_VIEW, 0, ONE_VOTE))

    coordinator.record_peer_installed_view(B)
    coordinator.run_timers(NOW_US + RETRANSMIT_INTERVAL_US, output)

    assert coordinator.next_deadline_us is None


def test_newly_started_node_forms_its_own_membership_without_waiting_for_a_peer_to_admit_it() -> None:
    node, output = started(FIRST, SECOND, is_heard=False)
    peers_view = ViewId(5, B)

    node.on_heartbeat(NOW_US, output, SECOND, Heartbeat(False, NOW_US, NOW_US - 1, 0, peers_view, peers_view, 0))
    node.run_timers(NOW_US + MEMBERSHIP_SETTLE_DELAY_US, output)

    assert node.members == (FIRST,)


def test_view_number_is_not_saved_again_while_enough_numbers_are_reserved() -> None:
    node, output = started(FIRST, SECOND, is_heard=False)

    node.reserve_view_numbers_ahead(output)

    assert output.is_empty


def test_two_nodes_that_form_a_cluster_normally_log_no_stall() -> None:
    world = CheckedEngines(1, 2)
    codes = []
    world.listeners.append(lambda _now_us, _node, effect: isinstance(effect, LogReport) and codes.append(effect.report.code))
    world.start(A)
    world.start(B)

    world.run(2 * US_PER_S)

    assert "engine.view" in codes
    assert "engine.stalled" not in codes


def test_leaving_node_sends_no_heartbeat_that_would_readmit_it(monkeypatch: pytest.MonkeyPatch) -> None:
    world = CheckedEngines(1, 2)
    world.start(A)
    world.start(B)
    world.run(2 * US_PER_S)
    world.pause(B)
    sent = []
    monkeypatch.setattr(StepOutput, "send_on_all_links", lambda _output, _node, record: sent.append(type(record)))

    world.leave(A)
    world.run(US_PER_S)

    assert set(sent[sent.index(Leaving) :]) == {Leaving}


def test_resumed_node_keeps_waiting_for_replies_if_only_one_of_two_peers_is_lost() -> None:
    stall = StallRecovery(EngineTimeouts())
    stall.begin_waiting_for_peers(NOW_US, US_PER_S, [B, C])
    until_us = stall.until_us

    stall.on_peers_lost(NOW_US, [B])

    assert stall.until_us == until_us


def test_losing_a_peer_does_not_start_stall_recovery_on_a_node_that_never_paused() -> None:
    stall = StallRecovery(EngineTimeouts())

    assert not stall.on_peers_lost(NOW_US, [B])
    assert not stall.is_waiting_for_peers


def test_lost_node_gets_time_to_stop_its_services_even_if_it_once_left_cleanly() -> None:
    peers = {B: Peer(B, EngineTimeouts())}
    peers[B].on_event(NOW_US, PeerEvent.HEARD)
    watch = LostNodeTracker(EngineTimeouts())
    watch.on_peer_left(B)
    watch.update_missing_nodes(NOW_US, [B], [A])
    assert watch.missing_nodes_stop_deadline_us(peers, [A]) == 0

    watch.update_missing_nodes(NOW_US, [B], [A, B])
    watch.update_missing_nodes(NOW_US, [B], [A])

    assert watch.missing_nodes_stop_deadline_us(peers, [A]) > NOW_US


def test_lost_carrier_marks_the_host_as_isolated_only_while_a_peer_is_missing() -> None:
    watch = LostNodeTracker(EngineTimeouts())
    watch.update_missing_nodes(NOW_US, [B], [A])
    watch.on_link_check(NOW_US, {}, StepOutput(), "no carrier", answered_us=0)
    assert watch.cut_off == "no carrier"

    watch.update_missing_nodes(NOW_US, [B], [A, B])
    assert watch.cut_off == ""
    watch.on_link_check(NOW_US, {}, StepOutput(), "no carrier", answered_us=0)
    assert watch.cut_off == ""


def test_new_view_waits_at_most_one_lease_for_the_quorum_device_vote() -> None:
    quorum = VoteQuorum(QuorumSettings(two_node=True, device_votes=1), A, VOTES)
    vote = QuorumDeviceVoteRequester(quorum, StepOutput(), US_PER_S)
    for number, members in enumerate([(A, B), (A,)], 1):
        vote.prepare_for_new_view(NOW_US, ViewId(number, A), members)
        quorum.on_view(NOW_US, members, {})
        vote.resolve_quorum_of_new_view(NOW_US)

    vote.on_answer(NOW_US, QuorumDeviceAnswer(NOW_US + 10 * US_PER_S, NOW_US + 20 * US_PER_S, "won"))
    vote.on_timer(NOW_US + with_drift_margin_us(US_PER_S))

    assert not vote.is_withholding_view


def test_node_without_quorum_is_advised_to_lower_the_expected_votes() -> None:
    quorum = VoteQuorum(QuorumSettings(), A, {A: 1, B: 1, C: 1})
    quorum.on_view(NOW_US, (A,), {})

    assert "corosync-quorumtool -e 1" in quorum.no_quorum_report.remedy


def test_operator_may_lower_expected_votes_on_a_quorate_cluster_that_uses_allow_downscale() -> None:
    quorum = VoteQuorum(QuorumSettings(allow_downscale=True, auto_tie_breaker=True), A, {A: 1, B: 1, C: 1, D: 1})
    quorum.on_view(NOW_US, (A, B, C, D), {})
    assert quorum.on_view(NOW_US, (A, B), {}).quorate

    assert quorum.validate_command("expected_votes", A, 2) is None


def test_lost_quorum_advice_uses_the_plural_when_several_nodes_are_absent() -> None:
    quorum = VoteQuorum(QuorumSettings(), A, {A: 1, B: 1, C: 1})
    quorum.on_view(NOW_US, (A,), {})

    assert "sure that they are off" in quorum.no_quorum_report.remedy


def test_wait_for_all_is_not_ended_by_a_peer_that_has_no_quorum_itself() -> None:
    quorum = VoteQuorum(QuorumSettings(wait_for_all=True), A, {A: 1, B: 1, C: 1})

    assert not quorum.on_view(NOW_US, (A, B), {B: AnnouncedQuorumState(1, 3, is_quorate=False, is_waiting=False)}).quorate


def test_last_man_standing_does_not_plan_to_lower_the_quorum_of_a_two_node_cluster() -> None:
    quorum = VoteQuorum(QuorumSettings(two_node=True, last_man_standing=True), A, VOTES)
    quorum.on_view(NOW_US, (A, B), {})

    assert "about to lower" not in quorum.on_view(NOW_US, (A,), {}).reason


def test_view_that_leaves_this_node_out_is_not_installed() -> None:
    member, output = started(SECOND, FIRST)
    view = ViewId(5, A)
    member.on_propose(NOW_US, output, FIRST, ViewProposal(view, (FIRST, SECOND)))

    member.handlers_by_record_type(output)[InstallView](
        NOW_US, FIRST, InstallView(view, (MemberPreviousView(FIRST, NO_VIEW, 0, ONE_VOTE),))
    )

    assert member.view == NO_VIEW


def test_unanswered_proposal_is_replaced_by_one_with_a_higher_id() -> None:
    coordinator, output = started(FIRST, SECOND)
    first = coordinator.promised

    coordinator.run_timers(NOW_US + VIEW_PROPOSAL_TIMEOUT_US, output)

    assert coordinator.promised > first


def test_node_whose_outgoing_packets_are_lost_does_not_consider_itself_excluded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = CheckedEngines(1, 2)
    world.start(A)
    world.start(B)
    world.run(5 * US_PER_S)
    left_behind = []
    monkeypatch.setattr(StepOutput, "mark_excluded_from_view", lambda _output: left_behind.append(True))
    world.network.cut(A, B, 0)
    world.run(15 * US_PER_S)
    events = []
    world.listeners.append(
        lambda _now_us, node, effect: node == A and isinstance(effect, ToClient) and events.append(effect.event)
    )

    world.run(2 * US_PER_S)

    assert left_behind == []
    assert any(isinstance(event, MembershipConfirmed) for event in events)


def test_host_restored_from_a_vm_snapshot_can_be_stopped_while_it_waits_to_rejoin() -> None:
    engine = Engine(CheckedEngines(1, 2).config(A), bytes, {})
    engine.start(NOW_US)
    assert engine._stall.detect_snapshot_restore(NOW_US, Heartbeat(False, NOW_US, NOW_US + US_PER_S, 0, NO_VIEW, NO_VIEW, 0))

    assert [effect for effect in engine.step(NOW_US + 1, OperatorCommand("leave", A, 0)) if isinstance(effect, HaltEngine)]


def test_member_that_missed_no_messages_answers_a_recover_request_with_ready() -> None:
    member, output = started(SECOND, FIRST)
    view = ViewId(5, A)
    member.on_propose(NOW_US, output, FIRST, ViewProposal(view, (FIRST, SECOND)))
    output.drain()

    member.on_recover(NOW_US, output, FIRST, RecoverMissedMessages(view, NO_VIEW, 0, A))

    assert output.drain()[1] == {A: [write_record(RecoveryCompleted(view))]}


def test_new_coordinator_that_missed_a_message_forms_a_view_on_its_first_try() -> None:
    world = CheckedEngines(1, 3)
    for node in (A, B, C):
        world.start(node)
    world.run(2 * US_PER_S)
    old_view = world.hosts[B].engine._membership.view
    world.network.cut(A, B, 0)
    world.broadcast(A, b"1/1/1/")  # Only C receives this entry.
    world.run(US_PER_S // 100)

    world.kill(A)
    world.run(3 * US_PER_S)

    assert world.hosts[B].engine._membership.view == ViewId(old_view.seq + 1, B)


def test_node_takes_a_new_view_id_before_merging_with_a_peer_that_has_the_same_id() -> None:
    node, output = started(FIRST, SECOND, is_heard=False)
    now_us = NOW_US + MEMBERSHIP_SETTLE_DELAY_US
    node.run_timers(now_us, output)
    reused = node.view
    peer_table = ReachabilityTable(SECOND, VOTES)
    peer_table.set_reachable_peers((FIRST,))

    node.on_heartbeat(now_us, output, SECOND, Heartbeat(False, now_us, 0, 0, reused, reused, 0))
    node.on_gossip(now_us, output, SECOND, peer_table.to_gossip_record())
    node.run_timers(now_us + MEMBERSHIP_SETTLE_DELAY_US, output)

    assert node.view > reused
    assert node.members == (FIRST,)


@pytest.mark.parametrize(("value", "code"), [(0, "engine.left"), (KILL_REASON_NODE_REMOVED, "engine.removed")])
def test_halt_report_of_a_killed_node_says_whether_it_was_removed_from_the_cluster(value: int, code: str) -> None:
    world = CheckedEngines(1, 2)
    world.start(A)
    world.start(B)
    world.run(2 * US_PER_S)
    halts = []
    world.listeners.append(
        lambda _now_us, node, effect: isinstance(effect, HaltEngine) and halts.append((node, effect.report.code))
    )

    world.give(A, OperatorCommand("kill", B, value))
    world.run(US_PER_S)

    assert halts == [(B, code)]


def test_order_to_kill_a_node_that_is_no_member_is_refused() -> None:
    world = CheckedEngines(1, 2)
    world.start(A)
    world.run(2 * US_PER_S)
    with pytest.raises(Refused, match="node 2 is not a member"):
        world.give(A, OperatorCommand("kill", B, 0))


def test_late_duplicate_of_the_proposal_for_the_current_membership_is_ignored() -> None:
    member, output = started(SECOND, FIRST)
    proposal = ViewProposal(ViewId(5, A), (FIRST, SECOND))
    member.on_propose(NOW_US, output, FIRST, proposal)
    origins = tuple(MemberPreviousView(node, NO_VIEW, 0, ONE_VOTE) for node in (FIRST, SECOND))
    member.handlers_by_record_type(output)[InstallView](NOW_US, FIRST, InstallView(proposal.id, origins))
    output.drain()

    member.on_propose(NOW_US, output, FIRST, proposal)

    assert output.is_empty


def test_suspended_node_proposes_no_view_until_it_resumes() -> None:
    node, output = started(FIRST, SECOND, is_heard=False)
    now_us = NOW_US + MEMBERSHIP_SETTLE_DELAY_US

    node.is_suspended = True
    node.run_timers(now_us, output)
    assert node.promised == NO_VIEW

    node.is_suspended = False
    node.propose_view_if_needed(now_us, output)
    assert node.members == (FIRST,)


@pytest.mark.parametrize(("after_us", "is_repeated"), [(RETRANSMIT_INTERVAL_US - 1, False), (RETRANSMIT_INTERVAL_US, True)])
def test_unanswered_proposal_is_repeated_only_after_the_retransmit_interval(after_us: int, is_repeated: bool) -> None:
    coordinator, output = started(FIRST, SECOND)
    output.drain()

    coordinator.run_timers(NOW_US + after_us, output)

    assert (write_record(ViewProposal(coordinator.promised, (FIRST, SECOND))) in output.drain()[1].get(B, ())) is is_repeated
