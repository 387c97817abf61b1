"""Totally ordered broadcast within a view, from the client's request until the message is delivered and stable everywhere.

    sending member               coordinator              other member
    SubmitSegment          --->  assigns a number
    OrderedSegment         <---  delivers, sends    --->  OrderedSegment: delivers
    Ack                    --->                     <---  Ack
    StableSequenceNotice   <---  all have it        --->  StableSequenceNotice   (only with more than two members)

With two members, receiving an entry already proves that both have it. A message takes one round trip and never waits for a
timer. Timers run only while something is in flight, to retransmit lost packets.

Virtual synchrony works as follows. `freeze_delivery` stops delivery at entry `held`. The proposer takes the highest `held`
among the members from this view as the cut. `fetch_missing_entries` brings each member up to the cut, and no member delivers
beyond it. All members that move to the next view together have therefore delivered the same messages.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Sequence

from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.report import warning
from standfast.engine.engine_contract import (
    PAYLOAD_BYTES_MAX,
    BroadcastDelivered,
    ClientAbsent,
    CongestionChanged,
    MessagesBecameStable,
    ViewId,
)
from standfast.engine.engine_effects import StepOutput
from standfast.engine.outbox import SEGMENTS_IN_FLIGHT_MAX, MessageSegment, SegmentingOutbox
from standfast.engine.packet_format import (
    MISSING_RANGES_PER_ACK_MAX,
    NO_VIEW,
    Ack,
    EntryKind,
    FetchSegments,
    OrderedSegment,
    StableSequenceNotice,
    SubmitSegment,
    write_record,
)

ENTRIES_PER_ACK = 16
"""A member sends an acknowledgement at least once per this many received segments, even in the middle of a long message."""

RESEND_BATCH_ENTRIES_MAX = 24
"""The most message segments that are retransmitted to one member in one batch."""

RETRANSMIT_TIMEOUT_US_MIN = 20 * US_PER_MS
RETRANSMIT_TIMEOUT_US_MAX = 500 * US_PER_MS
RETRIES_BEFORE_BACKOFF = 3
"""The number of consecutive retransmissions that use the base timeout. After them, the timeout doubles each time.

Random packet loss is far more common here than congestion, so backing off at once would only delay a takeover. TCP does the
same for low-traffic connections ("thin streams").
"""
SAME_ENTRY_RESEND_INTERVAL_US_MIN = 5 * US_PER_MS
PROGRESS_RECORD_RESEND_WINDOW_US = 2_000 * US_PER_MS

OUT_OF_ORDER_DISTANCE_MAX = 1024
"""A message segment is dropped if its sequence number is more than this far ahead of the last delivered one.

A correct coordinator never gets that far ahead.
"""
UNACKED_ENTRIES_MAX = 512
"""The most message segments that the coordinator may have numbered and sent without all members acknowledging them."""


class TotalOrderBroadcast:
    """One node's side of the protocol that delivers broadcast messages to all members in the same order.

    Messages are split into segments. The view's coordinator gives each segment a sequence number, which makes it an "entry".

    Invariants:

    - During a view change, only `fetch_missing_entries` delivers entries, and only up to the agreed last one of the old view.
    - The timer is set only while something is unacknowledged.
    - Only the coordinator has a sequencer.
    """

    def __init__(self, local: NodeId, segment_bytes: int) -> None:
        self._local = local
        self.absent: dict[NodeId, None] = {}  # The members whose cluster manager process was reported absent (an ordered set).
        self.outbox = SegmentingOutbox(segment_bytes)
        self._log = _OrderedEntryLog(NO_VIEW)
        self._members: tuple[NodeId, ...] = ()
        self._quorate_pair: Collection[NodeId] = ()
        self._sequencer: _Sequencer | None = None
        self._frozen = True
        self.is_suspended = False
        """While True, this node's own messages stay in the outbox."""
        self._cut: int | None = None
        self._holder = local
        self.next_us: int | None = None
        """The time at which `run_timers` must be called next, or None."""
        self._wait_us = RETRANSMIT_TIMEOUT_US_MIN
        self._base_us = RETRANSMIT_TIMEOUT_US_MIN
        self._retries = 0
        self._since_ack = 0
        self._remind_until_us = 0
        self._is_congested = False
        self._commands: list[tuple[NodeId, bytes]] = []
        self.on_data_delivered: Callable[[bytes], None] | None = None
        """Gets the messages of the managers on a witness, which has no manager itself."""

    @property
    def held(self) -> int:
        """Return the sequence number of the last message segment that this node has delivered in the current view."""
        return self._log.held

    @property
    def is_flushed(self) -> bool:
        """Return True if no message would be lost with this node.

        The coordinator delivers a message before any other member has it, so it also needs their acknowledgements.
        """
        return self.outbox.is_empty and (self._sequencer is None or self._log.stable == self._log.held)

    @property
    def is_recovery_complete(self) -> bool:
        """Return True if this node has delivered all the messages of the old view during a view change.

        The members agree on which message is the old view's last, so that all of them deliver the same messages.
        """
        return self._cut is not None and self._log.held >= self._cut

    def take_operator_commands(self) -> list[tuple[NodeId, bytes]]:
        """Return the operator commands delivered since the last call, in order, as (sender, encoded command)."""
        orders = self._commands
        self._commands = []
        return orders

    # ---- views ----------------------------------------------------------------------------------------------------

    def freeze_delivery(self) -> int:
        """Stop delivery for a view change, and return the number of the last delivered entry."""
        self._frozen = True
        self._cut = None
        self.next_us = None
        self._log.truncate()
        return self._log.held

    def fetch_missing_entries(self, now_us: int, output: StepOutput, last_seq: int, source_node: NodeId) -> bool:
        """Request the message segments that this node lacks, up to sequence number `last_seq`, from the node `source_node`.

        Return True if none are missing.
        """
        assert self._frozen
        self._cut = last_seq
        self._holder = source_node
        if self.is_recovery_complete:
            return True
        self._request_missing_entries(now_us, output)
        return False

    def _request_missing_entries(self, now_us: int, output: StepOutput) -> None:
        assert self._cut is not None
        last = min(self._cut, self._log.held + RESEND_BATCH_ENTRIES_MAX)
        output.send(self._holder, FetchSegments(self._log.view, self._log.held + 1, last))
        self.next_us = now_us + self._base_us

    def install(
        self, now_us: int, output: StepOutput, view: ViewId, members: Sequence[NodeId], quorate_pair: Collection[NodeId] = ()
    ) -> None:
        """Begin ordering in a new view.

        `quorate_pair` names the two members that have managers, if they have quorum without the view's witness. Their managers
        need only each other's receipt: any later quorate view contains one of them. So a slow witness delays no operation.
        """
        self._quorate_pair = quorate_pair if view.coordinator in quorate_pair else ()
        self._log = _OrderedEntryLog(view)
        self.absent = {}
        self._members = tuple(members)
        is_coordinator = view.coordinator == self._local
        if is_coordinator:
            self._sequencer = _Sequencer(view, members, self._local)
        else:
            self._sequencer = None
        self._frozen = False
        self._cut = None
        self._reset_retry_timer()
        self._since_ack = 0
        self._remind_until_us = 0
        self.outbox.requeue_segments_in_flight()
        if not is_coordinator:
            self._send_ack(output)  # The first Ack tells the coordinator that this member has installed the view.
        self.send_queued_segments(now_us, output)

    # ---- sending --------------------------------------------------------------------------------------------------

    def broadcast(self, now_us: int, output: StepOutput, kind: EntryKind, payload: bytes) -> None:
        """Queue a message and send as much as the window allows. Raise QueueFull if the outbox is full."""
        self.outbox.add(kind, payload)
        self.send_queued_segments(now_us, output)

    def send_queued_segments(self, now_us: int, output: StepOutput) -> None:
        while not (self._frozen or self.is_suspended) and (segments := self.outbox.next_segments()):
            for segment in segments:
                if self._sequencer is None:
                    output.send(self._log.view.coordinator, self._build_submit_record(segment))
                else:
                    self._sequencer.enqueue(self._local, self._build_submit_record(segment))
            if self._sequencer is not None:
                self._sequence_waiting_segments(now_us, output)
        self._arm_retry_timer(now_us)
        if self.outbox.is_congested(was_congested=self._is_congested) != self._is_congested:
            self._is_congested = not self._is_congested
            output.notify_client(CongestionChanged(self._is_congested))

    def _build_submit_record(self, segment: MessageSegment) -> SubmitSegment:
        return SubmitSegment(self._log.view, segment.number, segment.kind, segment.is_last, segment.data)

    def _sequence_waiting_segments(self, now_us: int, output: StepOutput) -> None:
        """As coordinator, assign sequence numbers to the waiting segments, send them to all members and deliver them locally."""
        assert self._sequencer is not None
        while entries := self._sequencer.assign_sequence_numbers(self._log.stable):
            for entry in entries:
                written = write_record(entry)
                for member in self._sequencer.acked:
                    output.send_encoded(member, written)
                self._add_and_deliver(output, entry)
            if not self._sequencer.acked:
                # This node is the only member, so the segments are stable (received by all members) without any Ack.
                self._mark_stable(output, self._log.held)
        self._arm_retry_timer(now_us)

    # ---- receiving ------------------------------------------------------------------------------------------------

    def on_submit(self, now_us: int, output: StepOutput, sender: NodeId, submit: SubmitSegment) -> None:
        """As coordinator, queue and order a segment that a member has submitted."""
        if self._sequencer is None or self._frozen or submit.view != self._log.view or sender not in self._sequencer.acked:
            return
        self._sequencer.enqueue(sender, submit)
        self._sequence_waiting_segments(now_us, output)

    def on_entry(self, now_us: int, output: StepOutput, entry: OrderedSegment) -> None:
        """Handle a numbered message segment, and deliver any messages that it completes.

        Segments come from the coordinator or, during a view change, from any member.
        """
        log = self._log
        if entry.view != log.view or entry.sender not in self._members:
            return
        if self._frozen:
            self._on_entry_during_view_change(now_us, output, entry)
            return
        if self._sequencer is not None:
            return
        before = log.held
        completed = self._add_and_deliver(output, entry)
        if len(self._members) == 2:
            self._mark_stable(output, log.held)
        elif self._local in self._quorate_pair:
            self._report_stable(output, log.held)
        self._since_ack += 1
        if completed or log.held == before or self._since_ack >= ENTRIES_PER_ACK:
            # Send an Ack if a message is now complete, if a segment is missing, or if a duplicate shows that an Ack was lost.
            self._send_ack(output)
        self.send_queued_segments(now_us, output)

    def _on_entry_during_view_change(self, now_us: int, output: StepOutput, entry: OrderedSegment) -> None:
        if self._cut is None or entry.seq > self._cut:
            return
        before = self._log.held
        self._add_and_deliver(output, entry)
        if self.is_recovery_complete:
            self.next_us = None
        # Request further missing segments only after a whole batch has arrived, not after each one.
        elif self._log.held > before and self._log.held % RESEND_BATCH_ENTRIES_MAX == 0:
            self._request_missing_entries(now_us, output)

    def _add_and_deliver(self, output: StepOutput, entry: OrderedSegment) -> bool:
        """Add a numbered message segment to the log, and deliver the messages that it completes.

        Return True if at least one message was delivered.
        """
        completed = False
        for each in self._log.add(entry) or ():
            if each.sender == self._local:
                if not self.outbox.mark_delivered(each.number):
                    what = f"node {self._log.view.coordinator} has ordered what this node did not send"
                    output.log(warning("engine.not-sent", what))
                if not self._frozen:
                    self._reset_retry_timer()
            if (payload := self._log.assemble_message(each)) is not None:
                completed = True
                self._deliver_message(output, each, payload)
        return completed

    def _deliver_message(self, output: StepOutput, last_entry: OrderedSegment, payload: bytes) -> None:
        view = self._log.view
        seq = self._log.seq
        if last_entry.kind is EntryKind.DATA:
            self.absent.pop(last_entry.sender, None)
            if self.on_data_delivered is not None:
                self.on_data_delivered(payload)
            output.notify_client(BroadcastDelivered(view, seq, last_entry.sender, payload))
        elif last_entry.kind is EntryKind.ABSENT:
            self.absent[last_entry.sender] = None
            output.notify_client(ClientAbsent(view, seq, last_entry.sender))
        else:
            self._commands.append((last_entry.sender, payload))

    def _send_ack(self, output: StepOutput) -> None:
        self._since_ack = 0
        output.send(self._log.view.coordinator, Ack(self._log.view, self._log.held, self._log.missing_ranges()))

    def on_ack(self, now_us: int, output: StepOutput, member: NodeId, ack: Ack) -> None:
        """As coordinator, handle a member's acknowledgement.

        Retransmit the segments that the member lacks. Mark the segments that all members now have as stable.
        """
        sequencer = self._sequencer
        if sequencer is None or self._frozen or ack.view != self._log.view or member not in sequencer.acked:
            return

        for first, last in ack.holes:
            self._resend_entries(now_us, output, member, first, min(last, first + RESEND_BATCH_ENTRIES_MAX - 1))
        if not sequencer.record_ack(member, ack.held):
            return

        self._reset_retry_timer()
        if member in self._quorate_pair:
            self._report_stable(output, ack.held)
        stable = sequencer.highest_seq_acked_by_all
        if stable > self._log.stable:
            sequencer.forget_resend_times(stable)
            self._mark_stable(output, stable)
            if len(self._members) > 2:
                self._remind_until_us = now_us + PROGRESS_RECORD_RESEND_WINDOW_US
                progress = write_record(StableSequenceNotice(self._log.view, stable))
                for each in sequencer.acked:
                    output.send_encoded(each, progress)

        self._sequence_waiting_segments(now_us, output)
        self.send_queued_segments(now_us, output)

    def on_progress(self, output: StepOutput, progress: StableSequenceNotice) -> None:
        """Handle the coordinator's notice of how many message segments all members have received."""
        if self._frozen or self._sequencer is not None or progress.view != self._log.view:
            return
        self._mark_stable(output, progress.stable)

    def on_fetch(self, output: StepOutput, node: NodeId, fetch: FetchSegments) -> None:
        """Send `node` one batch of the message segments that it has asked for during a view change."""
        if fetch.view != self._log.view:
            return
        for seq in range(fetch.first, min(fetch.last, fetch.first + RESEND_BATCH_ENTRIES_MAX - 1, self._log.held) + 1):
            entry = self._log.entries.get(seq)
            if entry is not None:
                output.send(node, entry)

    def _mark_stable(self, output: StepOutput, stable_seq: int) -> None:
        self._log.discard_entries(stable_seq)
        self._report_stable(output, stable_seq)

    def _report_stable(self, output: StepOutput, stable_seq: int) -> None:
        if self._log.mark_messages_stable(stable_seq):
            output.notify_client(MessagesBecameStable(self._log.view, self._log.seq_stable))

    def _resend_entries(self, now_us: int, output: StepOutput, member: NodeId, first_seq: int, last_seq: int) -> None:
        assert self._sequencer is not None
        for seq in range(first_seq, last_seq + 1):
            entry = self._log.entries.get(seq)
            if entry is not None and self._sequencer.may_resend(now_us, seq, SAME_ENTRY_RESEND_INTERVAL_US_MIN):
                output.send(member, entry)

    # ---- time -----------------------------------------------------------------------------------------------------

    def set_rtt(self, rtt_us: int) -> None:
        """Set the base retransmission timeout to four times `rtt_us`, the slowest round trip to a peer, within fixed limits."""
        self._base_us = min(max(4 * rtt_us, RETRANSMIT_TIMEOUT_US_MIN), RETRANSMIT_TIMEOUT_US_MAX)

    def progress_record_for_heartbeat(self, now_us: int) -> StableSequenceNotice | None:
        """Return the progress record that the coordinator attaches to a heartbeat, or None if none is needed.

        The record says up to which sequence number all members have received the message segments. Members do not acknowledge
        it, so the coordinator repeats it for PROGRESS_RECORD_RESEND_WINDOW_US in case it is lost.
        """
        if self._sequencer is None or self._frozen or now_us >= self._remind_until_us:
            return None
        return StableSequenceNotice(self._log.view, self._log.stable)

    def run_timers(self, now_us: int, output: StepOutput) -> None:
        """Retransmit unacknowledged entries, segments or fetch requests if the retransmission timer has expired.

        Entries and segments go over all links, because the best link may have just failed. It takes half a second to notice
        that, and the coordinator would meanwhile act on its own node's report of a dark link without seeing its peer's.
        """
        if self.next_us is None or now_us < self.next_us:
            return
        self.next_us = None
        if self._frozen:
            if self._cut is not None and not self.is_recovery_complete:
                self._request_missing_entries(now_us, output)
            return
        self._retries += 1
        if self._retries >= RETRIES_BEFORE_BACKOFF:
            self._wait_us = min(2 * self._wait_us, RETRANSMIT_TIMEOUT_US_MAX)
        if self._sequencer is not None:
            for member, held in self._sequencer.acked.items():
                for seq in range(held + 1, min(held + RESEND_BATCH_ENTRIES_MAX, self._sequencer.last) + 1):
                    output.send_on_all_links(member, self._log.entries[seq])
        else:
            for segment in list(self.outbox.in_flight)[:RESEND_BATCH_ENTRIES_MAX]:
                output.send_on_all_links(self._log.view.coordinator, self._build_submit_record(segment))
        self._arm_retry_timer(now_us)

    def _reset_retry_timer(self) -> None:
        self._retries = 0
        self._wait_us = self._base_us
        self.next_us = None

    def _arm_retry_timer(self, now_us: int) -> None:
        if self.next_us is not None:
            return
        if self._sequencer is not None:
            is_outstanding = self._sequencer.last > self._sequencer.highest_seq_acked_by_all
        else:
            is_outstanding = bool(self.outbox.in_flight)
        if is_outstanding:
            self.next_us = now_us + self._wait_us

    def check(self) -> None:
        self.outbox.check()
        self._log.check()
        if self._sequencer is not None:
            assert self._log.view.coordinator == self._local
            if not self._frozen:
                self._sequencer.check()
                assert self._log.held == self._sequencer.last
                assert (self.next_us is None) == (self._sequencer.last == self._sequencer.highest_seq_acked_by_all)
        elif not self._frozen:
            assert (self.next_us is None) == (not self.outbox.in_flight)


class _OrderedEntryLog:
    """Puts the numbered message segments (entries) that a member receives in one view in order, and reassembles the messages.

    `held` is the highest sequence number up to which this member has every entry. `stable` is the highest one up to which all
    members have every entry.

    Invariants: every entry up to `held` has been delivered exactly once. `entries` contains `stable + 1` to `held`, and never
    `held + 1`.
    """

    def __init__(self, view: ViewId) -> None:
        self.view = view
        self.held = 0
        self.highest = 0
        self.stable = 0
        self.seq_stable = 0
        self.entries: dict[int, OrderedSegment] = {}
        self._parts: dict[NodeId, bytearray] = {}
        self.seq = 0  # The count of complete messages in this view, not including operator commands.
        self._marks: deque[tuple[int, int]] = deque()

    def add(self, entry: OrderedSegment) -> list[OrderedSegment] | None:
        """Add a numbered message segment, and return the segments that are now in order and can be delivered.

        Return None for a duplicate, or for a segment that is too far ahead.
        """
        if entry.seq <= self.held or entry.seq in self.entries or entry.seq > self.held + OUT_OF_ORDER_DISTANCE_MAX:
            return None
        self.entries[entry.seq] = entry
        self.highest = max(self.highest, entry.seq)
        placed: list[OrderedSegment] = []
        while (following := self.entries.get(self.held + 1)) is not None:
            self.held += 1
            placed.append(following)
        return placed

    def assemble_message(self, entry: OrderedSegment) -> bytes | None:
        """Append an in-order entry to its sender's message. Return the message if it is complete, and None otherwise."""
        parts = self._parts.setdefault(entry.sender, bytearray())
        if len(parts) <= PAYLOAD_BYTES_MAX:
            parts += entry.data
        if not entry.is_last:
            return None
        payload = bytes(parts)
        parts.clear()
        if len(payload) > PAYLOAD_BYTES_MAX:
            return None  # Drop the oversized message. Only a faulty member sends one, and all members drop it at the same point.
        if entry.kind is not EntryKind.COMMAND:
            self.seq += 1
            self._marks.append((entry.seq, self.seq))
        return payload

    def discard_entries(self, stable_seq: int) -> None:
        """Discard the log entries up to number `stable_seq`, because all members have received them."""
        stable_seq = min(stable_seq, self.held)
        for seq in range(self.stable + 1, stable_seq + 1):
            del self.entries[seq]
        self.stable = max(self.stable, stable_seq)

    def mark_messages_stable(self, stable_seq: int) -> bool:
        """Count the messages that end by entry number `stable_seq` as stable. Return True if there is a new one."""
        before = self.seq_stable
        while self._marks and self._marks[0][0] <= stable_seq:
            self.seq_stable = self._marks.popleft()[1]
        return self.seq_stable > before

    def truncate(self) -> None:
        """Discard the entries that arrived out of order and are still waiting for a missing earlier entry.

        Otherwise filling that gap during a view change could deliver more entries than the members agreed on.
        """
        self.entries = {seq: entry for seq, entry in self.entries.items() if seq <= self.held}
        self.highest = self.held

    def missing_ranges(self) -> tuple[tuple[int, int], ...]:
        """Return up to MISSING_RANGES_PER_ACK_MAX (first, last) ranges of missing entries below the highest one received."""
        if self.highest <= self.held:
            return ()
        out: list[tuple[int, int]] = []
        first = self.held + 1
        for seq in sorted(self.entries):
            if seq <= self.held:
                continue
            if seq > first:
                out.append((first, seq - 1))
                if len(out) == MISSING_RANGES_PER_ACK_MAX:
                    break
            first = seq + 1
        return tuple(out)

    def check(self) -> None:
        assert self.stable <= self.held
        assert self.held + 1 not in self.entries
        assert len(self.entries) <= 2 * OUT_OF_ORDER_DISTANCE_MAX
        assert all(seq in self.entries for seq in (self.stable + 1, self.held) if self.stable < seq <= self.held)


class _Sequencer:
    """The coordinator's state for numbering message segments, tracking acknowledgements and limiting retransmissions.

    Invariants:

    - At most UNACKED_ENTRIES_MAX numbered segments are unacknowledged.
    - Each sender's segments are numbered in the order in which it submitted them, and none twice.
    - At most SEGMENTS_IN_FLIGHT_MAX segments of a sender are waiting for a number.
    """

    def __init__(self, view: ViewId, members: Sequence[NodeId], local: NodeId) -> None:
        self._view = view
        self.last = 0
        self.acked: dict[NodeId, int] = {node: 0 for node in members if node != local}
        self.resent_us: dict[int, int] = {}
        self._placed: dict[NodeId, int] = dict.fromkeys(members, 0)
        self._waiting: dict[NodeId, dict[int, SubmitSegment]] = {node: {} for node in members}

    def enqueue(self, sender: NodeId, submit: SubmitSegment) -> None:
        """Queue a message segment from `sender` until it gets its sequence number.

        Drop a duplicate. Also drop a segment that is more than SEGMENTS_IN_FLIGHT_MAX ahead, which the sender will retransmit.
        """
        placed = self._placed[sender]
        if placed < submit.number <= placed + SEGMENTS_IN_FLIGHT_MAX:
            self._waiting[sender][submit.number] = submit

    def assign_sequence_numbers(self, stable_seq: int) -> list[OrderedSegment]:
        """Assign sequence numbers to waiting segments, round-robin over the senders, until the window is full."""
        out: list[OrderedSegment] = []
        progress = True
        while progress:
            progress = False
            for sender, parked in self._waiting.items():
                if self.last - stable_seq >= UNACKED_ENTRIES_MAX:
                    return out
                number = self._placed[sender] + 1
                submit = parked.pop(number, None)
                if submit is not None:
                    self._placed[sender] = number
                    self.last += 1
                    out.append(OrderedSegment(self._view, self.last, sender, number, submit.kind, submit.is_last, submit.data))
                    progress = True
        return out

    def record_ack(self, member: NodeId, last_seq: int) -> bool:
        """Record that `member` has all entries up to `last_seq`. Return True if this advances its acknowledgement."""
        if not self.acked[member] < last_seq <= self.last:
            return False
        self.acked[member] = last_seq
        return True

    def may_resend(self, now_us: int, seq: int, pause_us: int) -> bool:
        """Return True if entry `seq` may be retransmitted now, and if so, record the time.

        Two retransmissions of the same entry must be at least `pause_us` apart.
        """
        if now_us - self.resent_us.get(seq, -pause_us) < pause_us:
            return False
        self.resent_us[seq] = now_us
        return True

    def forget_resend_times(self, stable_seq: int) -> None:
        """Forget when the segments up to sequence number `stable_seq` were last retransmitted, because all members have them."""
        if self.resent_us:
            self.resent_us = {seq: at_us for seq, at_us in self.resent_us.items() if seq > stable_seq}

    @property
    def highest_seq_acked_by_all(self) -> int:
        """Return the highest entry number that all other members have acknowledged."""
        return min(self.acked.values(), default=self.last)

    def check(self) -> None:
        assert all(0 <= held <= self.last for held in self.acked.values())
        assert self.last - self.highest_seq_acked_by_all <= UNACKED_ENTRIES_MAX
        assert all(len(parked) <= SEGMENTS_IN_FLIGHT_MAX for parked in self._waiting.values())
