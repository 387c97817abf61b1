"""The cluster engine on a real Corosync: one manager's side of a CPG group. It implements engine_contract.py and does no I/O.

Corosync provides node membership, message order and quorum. This engine adds views of managers, message positions
within a view, stability, membership confirmations and absence announcements.
runtime/other_engines/corosync_connection.py calls the libraries.

*Views.* CPG reports processes that join and leave, but provides no view number that survives a restart. So after each change
every process multicasts its state (ViewAgreementState). When all states are delivered, all members reach the same result at
the same message (corosync_members.py). Nothing is delivered during this round. Each message carries the view in which it was
sent. If that is not the current view, all members drop the message and its sender resends it.

A manager that exits while its host stays in the ring is *away*. The view continues, and the manager is announced absent, in
total order, unless it returns within the grace period. A silent manager is announced absent too. A manager that does not send
its state in time is excluded, and rejoins when it runs again.

*Confirmations.* Each member multicasts a Heartbeat every `heartbeat_interval_us`, which echoes the latest Heartbeat received
from each other member in this view. Let s be the latest send time that enough members have echoed. Membership is confirmed
until s + lease, as in membership_lease.py and for the same reason: a member stops echoing a view's Heartbeats before it
moves to another view. This relies only on CPG's order, not on Corosync's timing.

Members whose manager is away cannot confirm. If too few members remain, the remaining ones suffice, and a single member is
confirmed by its own Heartbeat. That Heartbeat returns only with the token, so Corosync cannot have formed a ring without this
node before then, or within its consensus timeout afterwards. A lease no longer than that timeout therefore expires before any
view without this node.

Interruption: the process may exit after any method. View numbers must not be reused, so they are persisted
before they are published.
"""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import blake2b

from standfast.base.byte_reader import Malformed
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport, warning
from standfast.engine.corosync.corosync_effects import (
    FRAME_PAYLOAD_BYTES_MAX,
    NO_VIEW,
    Ack,
    CorosyncEffect,
    CorosyncEngineTimeouts,
    CorosyncInput,
    CpgChangeReason,
    CpgMember,
    CpgMembersChanged,
    DataFrame,
    ExcludeProcesses,
    Frame,
    Heartbeat,
    LeaveGroup,
    ManagerMissing,
    MessageReceived,
    QueryRingStats,
    QuorumReported,
    RejoinGroup,
    RingChanged,
    RingId,
    RingStatsReported,
    SendFrameToGroup,
    ViewAgreementState,
    ViewKey,
    decode_cpg_frame,
    encode,
)
from standfast.engine.corosync.corosync_members import (
    LeaseExtensionDuringRingChange,
    MembershipRound,
    MembershipRoundResult,
    NoQuorumWarningTimer,
    QuorumReportTracker,
    ViewMembers,
    quorum_from_report,
)
from standfast.engine.engine_contract import (
    LEASE_EXTENSION_US_MIN,
    PAYLOAD_BYTES_MAX,
    Alive,
    BroadcastDelivered,
    ClientAbsent,
    MembershipConfirmed,
    MembershipWithdrawn,
    MessagesBecameStable,
    Quorum,
    QuorumChanged,
    View,
    ViewId,
    ViewInstalled,
)
from standfast.engine.engine_effects import Requested
from standfast.engine.layer_outage import ExternalEngine, SharedEffect
from standfast.engine.outbox import SegmentingOutbox

PROCESS_STALL_THRESHOLD_US = 250 * US_PER_MS
PARTITION_TAKEOVER_DELAY_US = 400 * US_PER_MS
"""How long the quorate side of a partition waits before it takes over, so that the other side can stop its resources.

Without this delay the other side would have no head start, because Corosync reports the partition to both sides at once.
"""
PEER_SHUTDOWN_GRACE_US = US_PER_S
"""How long to wait for another node to stop its resources after that node's Corosync was shut down.

Corosync leaves the cluster before the manager on its host notices the shutdown, so the resources may still be running.
"""


class CorosyncEngine(ExternalEngine[CorosyncInput, CorosyncEffect]):
    """The state machine that provides membership, ordered messages and quorum on top of a real Corosync.

    Invariants: `_members` lists exactly the members of the current membership view. While the members are agreeing on a new
    view, no message is delivered and no membership is confirmed. This node has at most one Ack and one Heartbeat in flight.
    View numbers only grow.
    """

    _outbox: SegmentingOutbox

    def __init__(
        self,
        me: CpgMember,
        votes: Mapping[NodeId, int],
        times: CorosyncEngineTimeouts,
        stored_file: bytes | None = None,
        names: Mapping[NodeId, str] | None = None,
    ) -> None:
        super().__init__(me[0], votes, names, stored_file, LeaveGroup())
        self._me = me
        self._times = times
        self._reset_group_state()

    def _reset_group_state(self) -> None:
        """Reset all group state, as before joining."""
        self._processes: tuple[CpgMember, ...] = ()
        self._ring: RingId = (0, 0)
        self._ring_nodes: tuple[NodeId, ...] = ()
        self._reports = QuorumReportTracker()
        self._round: MembershipRound | None = None
        self._round_until_us = 0
        self._state_sent_for = b""
        self._partition_delay_until_us = 0
        self._stopping_until_us = 0
        self.view = None
        self._history_digest = b""
        self._members = ViewMembers(self._local, (), self._votes)
        self.quorum: Quorum | None = None
        self.lack = NoQuorumWarningTimer(self._votes, self._names)
        self._count = 0
        self._stable = 0
        self._parts: dict[NodeId, list[bytes]] = {}
        self._acked_count = 0
        self._is_ack_in_flight = False
        self._is_heartbeat_in_flight = False
        self._is_ring_query_pending = False
        self._gathering = LeaseExtensionDuringRingChange(self._times.lease_ms * US_PER_MS, self._times.gather_ms * US_PER_MS)
        self._beat_at_us = 0
        self.confirmed_until_us = 0
        self._is_delay_logged = False
        self._outbox = SegmentingOutbox(FRAME_PAYLOAD_BYTES_MAX)

    def step(self, now_us: int, event: CorosyncInput | Requested | TimerFired) -> tuple[CorosyncEffect | SharedEffect, ...]:
        if self._timer_us is not None and now_us - self._timer_us > PROCESS_STALL_THRESHOLD_US:
            # The timer is late because this process was not running. The peers must not be timed out for that delay.
            late_us = now_us - self._timer_us
            self._round_until_us += late_us
            self._members.on_local_stall(now_us, late_us)
            self._timer_us = None
        if isinstance(event, Requested) and isinstance(event.request, Alive):
            self.lack.set_no_quorum_policy(now_us, ignores_quorum=event.request.ignores_quorum)
        return super().step(now_us, event)

    def _on_event(self, now_us: int, event: CorosyncInput) -> None:
        match event:
            case MessageReceived(process, data):
                self._on_frame(now_us, process, data)
            case CpgMembersChanged():
                self._on_members_changed(now_us, event)
            case RingChanged(ring, nodes):
                self._ring = ring
                self._ring_nodes = nodes
                self._reports.on_ring_changed(ring)
                self._gathering.reset()
                if any(node not in nodes for node in self._members.members_without_manager):
                    self._stopping_until_us = now_us + PEER_SHUTDOWN_GRACE_US
                self._members.mark_lost_if_host_left_ring(nodes)
                self._begin_membership_round(now_us)
            case QuorumReported():
                self._on_quorum_report(now_us, event)
            case RingStatsReported():
                self._on_ring_stats(now_us, event)

    def check(self) -> None:
        super().check()
        self._members.check()
        self._reports.check()
        if self._round is not None:
            self._round.check()
        if self.view is not None:
            assert self._local in self.view.members
            assert self.view.members == self._members.members
            assert self._stable <= self._count
            assert self.view.id.seq <= self._reserved.seq

    # ---- time -----------------------------------------------------------------------------------------------------

    def _deadlines(self) -> list[int]:
        waits = [self._round_until_us] if self._round is not None else []
        if self._round is not None and self._partition_delay_until_us:
            waits.append(self._partition_delay_until_us)
        if self.view is not None and self._round is None:
            waits.append(self._beat_at_us)
            waits.extend(self._members.manager_absence_deadlines())
            if self.lack.log_at_us is not None:
                waits.append(self.lack.log_at_us)
        return waits

    def _run_timers(self, now_us: int) -> None:
        if self._round is not None:
            if self._partition_delay_until_us and now_us >= self._partition_delay_until_us:
                self._partition_delay_until_us = 0
                self._multicast_state_when_ready(now_us)
            if now_us >= self._round_until_us:
                self._round_until_us = now_us + self._times.state_ms * US_PER_MS
                self._on_membership_round_timeout()
            return
        if self.view is None or self._is_leaving:
            return
        if now_us >= self._beat_at_us:
            self._beat_at_us = now_us + self._times.heartbeat_interval_us
            if self._is_heartbeat_in_flight:
                self._members.on_ring_stall(now_us, self._times.heartbeat_interval_us)
            if not self._is_heartbeat_in_flight:
                self._is_heartbeat_in_flight = True
                echoes = tuple((int(node), sent_us) for node, sent_us in self._members.peer_heartbeat_times_to_echo())
                self._multicast(Heartbeat(self._wire_view_id, now_us, self._count, echoes))
            # Corosync has not yet delivered this node's last heartbeat back to it.
            # Ask Corosync whether the Totem ring is stalled.
            elif not self._is_ring_query_pending:
                self._is_ring_query_pending = True
                self._out.append(QueryRingStats())
        if (lack := self.lack.take_due_warning(now_us)) is not None:
            self._out.append(LogReport(lack))
        for node in self._members.take_members_to_declare_absent(now_us, self._times.silence_ms * US_PER_MS):
            self._multicast(ManagerMissing(self._wire_view_id, node))

    def _on_membership_round_timeout(self) -> None:
        assert self._round is not None
        silent = [process for process in self._round.awaited_processes if process != self._me]
        if not self._reports.is_complete:
            if not self._is_delay_logged:
                self._is_delay_logged = True
                what = "there is no view yet after a change of the group"
                why = "votequorum has not reported on this ring yet"
                remedy = "check corosync-quorumtool -s, journalctl -u corosync"
                self._out.append(LogReport(warning("corosync.no-view", what, why, remedy)))
        elif silent and self._state_sent_for == self._round.group:
            self._multicast(ExcludeProcesses(self._round.group, tuple((int(node), pid) for node, pid in silent)))

    # ---- the group changes ------------------------------------------------------------------------------------------

    def _on_members_changed(self, now_us: int, event: CpgMembersChanged) -> None:
        self._processes = tuple(sorted(event.members))
        if self._me not in self._processes:
            if not self._is_leaving:
                self._out.append(RejoinGroup())
            return
        here = {process[0] for process in self._processes}
        for (node, _), reason in event.left:
            if node not in here and self.view is not None and node in self.view.members:
                if reason == CpgChangeReason.PROCESS_DOWN and node in self._ring_nodes:
                    self._members.mark_manager_exited(node, now_us + self._times.grace_ms * US_PER_MS, len(here))
                else:
                    self._members.mark_lost(node)
                    if reason == CpgChangeReason.NODE_DOWN:
                        self._partition_delay_until_us = now_us + PARTITION_TAKEOVER_DELAY_US
                    # A node that was heard this recently cannot have timed out, so its Corosync must have been shut down.
                    # Its manager may still be running, and needs time to stop its resources.
                    if reason == CpgChangeReason.NODE_DOWN and self.last_heard.was_heard_since(
                        node, now_us - PEER_SHUTDOWN_GRACE_US
                    ):
                        self._stopping_until_us = now_us + PEER_SHUTDOWN_GRACE_US
        self._begin_membership_round(now_us)

    def _begin_membership_round(self, now_us: int) -> None:
        if self._me not in self._processes:
            return
        text = repr((self._ring, self._ring_nodes, self._processes)).encode()
        group = blake2b(text, digest_size=16).digest()
        if self.view is not None:
            self._history_digest = blake2b(self._history_digest + group, digest_size=16).digest()
        self._round = MembershipRound(group, self._processes)
        self._round_until_us = now_us + self._times.state_ms * US_PER_MS
        self._state_sent_for = b""
        self._is_delay_logged = False
        self._multicast_state_when_ready(now_us)

    def _multicast_state_when_ready(self, now_us: int) -> None:
        """Multicast the state message with which this manager takes part in agreeing on the next membership view.

        Nothing is sent until votequorum has reported on the current Totem ring. Every member of the next view therefore knows
        whether it has quorum.
        """
        if self._round is None or not self._reports.is_complete or self._state_sent_for == self._round.group:
            return
        if self._reports.effective_report.quorate and now_us < self._partition_delay_until_us:
            return
        self._state_sent_for = self._round.group
        # A view number must never be reused, not even after a crash (view_numbers.py).
        # The next view's number may be derived from the state message below, so reserve that number now.
        self._reserved.reserve_ahead()
        excluded = tuple((int(node), pid) for node, pid in self._members.excluded if (node, pid) in self._processes)
        self._multicast(
            ViewAgreementState(
                group=self._round.group,
                highest=self._reserved.seq,
                view=self._wire_view_id,
                members=tuple(map(int, self.view.members)) if self.view else (),
                count=self._count,
                history_digest=self._history_digest,
                away=tuple(map(int, self._members.members_without_manager)),
                absent=tuple(map(int, self._members.absent)),
                excluded=excluded,
            )
        )

    def _end_membership_round_if_done(self, now_us: int) -> None:
        assert self._round is not None
        if self._me in self._round.excluded_processes:
            barred = warning("corosync.barred", "the others continued without this manager", "it did not answer in time")
            self._out.append(LogReport(barred))
            self._reset_group_state()
            self._out.append(RejoinGroup())
            return
        if not self._round.has_all_state_messages:
            return
        excluded, result = self._round.excluded_processes, self._round.result(self._ring_nodes)
        self._round = None
        if result.continues is None:
            self._install_new_view(now_us, result)
        else:
            self._resume_existing_view(now_us, result)
        self._members.excluded = excluded
        self._beat_at_us = now_us
        self._send_queued_messages()

    # ---- views ------------------------------------------------------------------------------------------------------

    def _install_new_view(self, now_us: int, result: MembershipRoundResult) -> None:
        """Start a new membership view with the members that the nodes have agreed on in `result`."""
        members = result.members
        along = result.transitional_members(self._local)
        before = self.view.members if self.view is not None else ()
        joined = tuple(node for node in members if node not in along) if before else members
        left = tuple(node for node in before if node not in along)
        seq = result.highest + 1
        self.last_heard.record_lost((node for node in left if node not in members), now_us)
        self._begin_view(now_us, View(ViewId(seq, result.coordinator), members, joined, left, along), result)
        self._count = 0

    def _resume_existing_view(self, now_us: int, result: MembershipRoundResult) -> None:
        """Resume the existing view after the members have agreed to keep it, and readmit the managers that have restarted."""
        assert result.continues is not None
        seq, coordinator = result.continues
        self._history_digest = b""
        if self.view is None:
            members = result.members
            self._begin_view(now_us, View(ViewId(seq, NodeId(coordinator)), members, members, (), (self._local,)), result)
            for node in result.absent:
                if node != self._local:
                    self._notify_client(ClientAbsent(self._view_id, 0, node))
        else:
            self._update_quorum(now_us, self._reports.effective_report)
            self._members.mark_managers_returned({process[0] for process in result.processes}, now_us)
        self._count = result.count
        self._parts.clear()
        # Every member discards the messages that arrive during a membership change, so resend the undelivered ones.
        self._outbox.requeue_segments_in_flight()
        for node in (
            self._members.members_with_manager
        ):  # These members have just agreed on the membership, so all have reached the same point in the message order.
            # A restarted manager will never receive the earlier messages, so count them as acknowledged by that manager.
            self._members.on_ack(node, self._count)
        self._report_stable_messages()

    def _begin_view(self, now_us: int, view: View, result: MembershipRoundResult) -> None:
        self._reserved.ensure_reserved(view.id.seq)
        self.view = view
        self._history_digest = b""
        self._members = ViewMembers(self._local, view.members, self._votes)
        for node in result.away:
            self._members.mark_manager_exited(node, now_us + self._times.grace_ms * US_PER_MS, len(result.processes))
        for node in result.absent:
            if node in result.away:
                self._members.mark_manager_absent(node, 0)
        self._members.start_silence_timers(now_us)
        self._stable = 0
        self._acked_count = 0
        self._is_ack_in_flight = False
        self.confirmed_until_us = 0
        self._parts.clear()
        self._outbox.requeue_segments_in_flight()
        self.quorum = quorum_from_report(self._reports.effective_report)
        self.lack.on_quorum(now_us, self._reports.effective_report, view.members)
        self._notify_client(ViewInstalled(view, self.quorum, tuple(self._names.items()), self._stopping_until_us))

    @property
    def _wire_view_id(self) -> ViewKey:
        if self.view is None:
            return NO_VIEW
        return (self.view.id.seq, int(self.view.id.coordinator))

    @property
    def _view_id(self) -> ViewId:
        assert self.view is not None
        return self.view.id

    # ---- quorum -----------------------------------------------------------------------------------------------------

    def _on_quorum_report(self, now_us: int, report: QuorumReported) -> None:
        counts = self._reports.on_report(report)
        if self._round is not None:
            self._multicast_state_when_ready(now_us)
        # A loss of quorum is reported immediately.
        # A gain of quorum during a view change is reported later, together with the new view.
        if counts and (not report.quorate or self._round is None):
            self._update_quorum(now_us, report)

    def _update_quorum(self, now_us: int, report: QuorumReported) -> None:
        quorum = quorum_from_report(report)
        if self.view is not None and quorum != self.quorum:
            self.lack.on_quorum(now_us, report, self.view.members)
            if self.quorum is not None and self.quorum.quorate and not quorum.quorate:
                self.confirmed_until_us = 0
                self._notify_client(MembershipWithdrawn())
            self.quorum = quorum
            self._notify_client(QuorumChanged(quorum))

    # ---- messages ---------------------------------------------------------------------------------------------------

    def _on_frame(self, now_us: int, process: CpgMember, data: bytes) -> None:
        if process not in self._processes:
            return
        try:
            frame = decode_cpg_frame(data)
        except Malformed as bad:
            self._report_malformed_message("corosync.malformed", f"messages that do not parse, now from node {process[0]}", bad)
            return
        self.last_heard.record_heard(process[0], now_us)
        if process == self._me:
            self._is_heartbeat_in_flight = self._is_heartbeat_in_flight and not isinstance(frame, Heartbeat)
            self._gathering.reset()
            self._is_ack_in_flight = self._is_ack_in_flight and not isinstance(frame, Ack)
        if process in self._members.excluded:
            return
        match frame:
            case ViewAgreementState() if self._round is not None and frame.group == self._round.group:
                self._round.on_state(process, frame)
                self._end_membership_round_if_done(now_us)
            case ExcludeProcesses() if self._round is not None and frame.group == self._round.group:
                self._round.exclude_processes(
                    [process for process in self._round.awaited_processes if process in frame.processes]
                )
                self._end_membership_round_if_done(now_us)
            case _ if self._round is not None or self.view is None:
                # Messages and heartbeats are ignored while this node has no view, and during a view change.
                return
            case DataFrame(view) if view == self._view_id:
                self._on_data(process[0], frame)
            case Heartbeat(view) if view == self._wire_view_id:
                self._on_heartbeat(now_us, process[0], frame)
            case Ack(view, count) if view == self._wire_view_id:
                self._members.on_ack(process[0], min(count, self._count))
                self._report_stable_messages()
            case ManagerMissing(view, node) if view == self._wire_view_id:
                self._on_manager_missing(NodeId(node))

    def _on_data(self, sender: NodeId, data: DataFrame) -> None:
        if sender == self._local:
            is_next = self._outbox.mark_delivered(data.number)
            assert is_next, "CPG keeps the order of one sender"
        parts = self._parts.setdefault(sender, [])
        parts.append(data.data)
        if len(parts) > 1 + PAYLOAD_BYTES_MAX // FRAME_PAYLOAD_BYTES_MAX:
            parts.clear()
            return
        if data.is_last:
            payload = b"".join(self._parts.pop(sender))
            self._count += 1
            self._notify_client(BroadcastDelivered(self._view_id, self._count, sender, payload))
            self._acknowledge_delivered()
        if sender == self._local:
            self._send_queued_messages()

    def _acknowledge_delivered(self) -> None:
        """Record a delivered message, and tell the other members how many messages this node has received.

        No new Ack is sent while the previous one is in flight.
        """
        self._members.record_local_received_count(self._count)
        self._report_stable_messages()

    def _report_stable_messages(self) -> None:
        stable = self._members.message_count_acked_by_all()
        if stable is not None and stable > self._stable:
            self._stable = stable
            self._notify_client(MessagesBecameStable(self._view_id, stable))
        if (
            self._acked_count < self._count
            and not self._is_ack_in_flight
            and len(self._members.members) > 1
            and self._round is None
        ):
            self._acked_count = self._count
            self._is_ack_in_flight = True
            self._multicast(Ack(self._wire_view_id, self._count))

    def _on_manager_missing(self, node: NodeId) -> None:
        if self._members.mark_manager_absent(node, self._count + 1):
            self._count += 1
            self._notify_client(ClientAbsent(self._view_id, self._count, node))
            self._acknowledge_delivered()

    # ---- the confirmation --------------------------------------------------------------------------------------------------

    def _on_heartbeat(self, now_us: int, sender: NodeId, heartbeat: Heartbeat) -> None:
        echo_us = next((sent_us for node, sent_us in heartbeat.echoes if node == self._local), 0)
        if sender == self._local:
            echo_us = heartbeat.sent_us
        self._members.on_heartbeat(now_us, sender, heartbeat.sent_us, min(echo_us, now_us), min(heartbeat.count, self._count))
        self._report_stable_messages()
        needed = self.quorum.votes_needed if self.quorum is not None else 0
        self._confirm_membership(now_us, self._members.latest_echoed_heartbeat_us(needed) + self._times.lease_ms * US_PER_MS)

    def _on_ring_stats(self, now_us: int, stats: RingStatsReported) -> None:
        self._is_ring_query_pending = False
        if self.view is not None and self._round is None and not self._is_leaving:
            self._confirm_membership(
                now_us,
                self._gathering.membership_confirmed_until_us(now_us, stats.asked_us, stats.counts, self.confirmed_until_us),
            )

    def _confirm_membership(self, now_us: int, until_us: int) -> None:
        if until_us > now_us and until_us - self.confirmed_until_us >= LEASE_EXTENSION_US_MIN:
            self.confirmed_until_us = until_us
            self._notify_client(MembershipConfirmed(until_us, self._times.address_grace_ms * US_PER_MS))

    # ---- the client -------------------------------------------------------------------------------------------------

    def _broadcast(self, payload: bytes) -> None:
        super()._broadcast(payload)
        self._send_queued_messages()

    def _send_queued_messages(self) -> None:
        if self.view is not None and self._round is None:
            for segment in self._outbox.next_segments():
                self._multicast(DataFrame(self._view_id, segment.number, segment.kind, segment.is_last, segment.data))
        self._report_congestion()

    def _multicast(self, frame: Frame) -> None:
        self._out.append(SendFrameToGroup(encode(frame)))
