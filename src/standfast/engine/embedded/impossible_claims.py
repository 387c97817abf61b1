"""Drops packets that are properly authenticated, but whose content no correctly working member could have sent.

A packet consists of records, and one impossible record causes the whole packet to be dropped and counted. Its sender is logged
at most once a minute for each kind of error. Records that are merely late, duplicated or from another view pass this check,
and other modules ignore them. A peer that sends only impossible records appears silent and times out as usual.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from standfast.base.ids import NODES_MAX, US_PER_S, NodeId
from standfast.base.report import Report, node_name_or_id, warning
from standfast.engine.embedded.membership import Membership
from standfast.engine.embedded.total_order import OUT_OF_ORDER_DISTANCE_MAX
from standfast.engine.engine_contract import ViewId
from standfast.engine.packet_format import (
    AcceptView,
    Ack,
    EntryKind,
    Gossip,
    Heartbeat,
    Incarnation,
    InstallView,
    OrderedSegment,
    Record,
    RecoverMissedMessages,
    RefuseView,
    StableSequenceNotice,
    SubmitSegment,
    ViewProposal,
)

RECORDS_PER_PACKET_MAX = 4096
"""The most protocol records allowed in one packet. About this many of the smallest records fit into the largest datagram."""

CONTROL_RECORDS_PER_PACKET_MAX = 64
"""The most control records (those unrelated to message ordering) allowed in one packet. A correct peer sends only a few."""

SEGMENT_BYTES_MAX = 65_507
"""The largest valid piece (segment) of a broadcast message. A piece must fit into one UDP datagram, whatever the MTU."""

ALWAYS_PLAUSIBLE_VIEW_NUMBER_MAX = 1 << 40
VIEW_NUMBER_JUMP_MAX = 1 << 16
"""How far a peer's membership view number may exceed the highest one that this node knows.

Without a limit, a faulty peer could use up all view numbers in one step.

A new node knows no view number yet, but must be able to join any real cluster. A lower known number is therefore treated as if
it were ALWAYS_PLAUSIBLE_VIEW_NUMBER_MAX. To reach that number, a cluster would need one view per second for 35,000 years.
"""

INVALID_PACKET_LOG_INTERVAL_US = 60 * US_PER_S
TRACKED_ERROR_KINDS_MAX = 16 * NODES_MAX


class InvalidPacketFilter:
    """Counts impossible and malformed packets, and logs them with a rate limit for each peer and kind of error."""

    def __init__(self, log: Callable[[Report], None], names: Mapping[NodeId, str] | None = None) -> None:
        """Create the filter. The callback `log` logs a report, and `names` supplies the node names for the reports."""
        self._log = log
        self.names = names or {}
        self.impossible = 0
        self.malformed = 0
        self._reported_us: dict[tuple[NodeId, str], int] = {}
        self._unreported: dict[tuple[NodeId, str], int] = {}

    def on_malformed_packet(self, now_us: int, sender: NodeId, why: str) -> None:
        """Count and log an authenticated packet that could not be parsed."""
        self.malformed += 1
        what = f"packets of {node_name_or_id(sender, self.names)} do not parse and are dropped"
        remedy = "check that all nodes run the same release"
        self._log_rate_limited(now_us, sender, warning("engine.malformed", what, why, remedy))

    def has_impossible_record(
        self, now_us: int, sender: Incarnation, records: Sequence[Record], membership: Membership, last_seq: int
    ) -> bool:
        """Return True, and log the sender, if a packet's `records` contain one that no correct member could have sent.

        `membership` is this node's membership state. `last_seq` is the last sequence number that this node has
        delivered in its view.
        """
        why = _describe_impossible_record(sender, records, membership, last_seq)
        if not why:
            return False
        self.impossible += 1
        name = node_name_or_id(sender.node, self.names)
        what = f"{name} sends impossible claims; those packets are dropped"
        remedy = f"stop {name} and investigate: faulty memory, another program with our key, or an intruder"
        self._log_rate_limited(now_us, sender.node, warning("engine.lie", what, why, remedy))
        return True

    def _log_rate_limited(self, now_us: int, sender: NodeId, report: Report) -> None:
        key = (sender, report.code)
        said_us = self._reported_us.get(key)
        if said_us is not None and now_us - said_us < INVALID_PACKET_LOG_INTERVAL_US:
            self._unreported[key] = self._unreported.get(key, 0) + 1
            return
        self._reported_us[key] = now_us
        unsaid = self._unreported.pop(key, 0)
        if unsaid:
            report = report._replace(why=f"{report.why}; {unsaid} more since the last report")
        self._log(report)

    def check(self) -> None:
        assert len(self._reported_us) <= TRACKED_ERROR_KINDS_MAX
        assert len(self._unreported) <= len(self._reported_us)


def _describe_impossible_record(sender: Incarnation, records: Sequence[Record], membership: Membership, last_seq: int) -> str:
    """Describe the first of `records` that no correct member could have sent, or return "" if all are plausible.

    `membership` is this node's membership state. `last_seq` is the last sequence number that this node has delivered in its view.
    """
    if len(records) > RECORDS_PER_PACKET_MAX:
        return f"{len(records)} records in one packet"
    if len(records) > CONTROL_RECORDS_PER_PACKET_MAX:
        control = sum(
            1 for record in records if not isinstance(record, OrderedSegment | SubmitSegment | Ack | StableSequenceNotice)
        )
        if control > CONTROL_RECORDS_PER_PACKET_MAX:
            return f"{control} requests in one packet"
    is_witness = sender.node in membership.witnesses
    for record in records:
        if wrong := _why_record_is_invalid(sender, record, membership, last_seq):
            return wrong
        if is_witness and (wrong := _why_no_witness_sends(record)):
            return wrong
    return ""


def _why_no_witness_sends(record: Record) -> str:
    """Describe `record` if it would let a witness send messages to the managers, in its own name or in a node's.

    A witness has the highest id, so it coordinates no view that has another member. No node fetches entries from it.
    """
    match record:
        case OrderedSegment():
            return "an entry that a witness has ordered"
        case SubmitSegment(kind=EntryKind.DATA):
            return "a message from a witness to the managers"
    return ""


def _why_record_is_invalid(sender: Incarnation, record: Record, membership: Membership, last_seq: int) -> str:
    match record:
        case Heartbeat(view=view, promised=promised):
            return _view_number_error(max(view.seq, promised.seq), membership)
        case OrderedSegment(view=view, data=data):
            if len(data) > SEGMENT_BYTES_MAX:
                return f"a segment of {len(data)} bytes"
            # Outside a view change, only the coordinator may send ordered messages.
            if view == membership.view and not membership.is_view_changing and view.coordinator != sender.node:
                return f"an entry of view {view.seq}.{view.coordinator}, which only node {view.coordinator} orders"
        case SubmitSegment(data=data):
            if len(data) > SEGMENT_BYTES_MAX:
                return f"a segment of {len(data)} bytes"
            return ""
        case StableSequenceNotice(view=view):
            return _wrong_coordinator_error("progress", view, sender)
        case ViewProposal(id=view):
            return _wrong_coordinator_error("a proposal", view, sender) or _view_number_error(view.seq, membership)
        case InstallView(id=view, origins=origins):
            # A node outside the local nodelist cannot talk to this node, and a valid view has only members that can.
            strangers = [origin.incarnation.node for origin in origins if origin.incarnation.node not in membership.configured]
            stranger = f"a view with node {strangers[0]}, which the nodelist does not have" if strangers else ""
            return _wrong_coordinator_error("a view", view, sender) or _view_number_error(view.seq, membership) or stranger
        case RecoverMissedMessages(id=view, old=old, cut=cut):
            return _wrong_coordinator_error("a cut", view, sender) or _sequence_number_error(old, cut, membership, last_seq)
        case AcceptView(id=view, old=old, held=theirs):
            return _view_number_error(view.seq, membership) or _sequence_number_error(old, theirs, membership, last_seq)
        case RefuseView(promised=promised):
            return _view_number_error(promised.seq, membership)
        case Gossip(rows=rows):
            twice = (row.incarnation.node for row in rows if len({life.node for life in row.hears}) != len(row.hears))
            return next((f"that node {node} hears two instances of one node" for node in twice), "")
    return ""


def _view_number_error(seq: int, membership: Membership) -> str:
    limit = max(membership.seq, ALWAYS_PLAUSIBLE_VIEW_NUMBER_MAX) + VIEW_NUMBER_JUMP_MAX
    if seq > limit:
        return f"view number {seq}, and {membership.seq} is the highest known"
    return ""


def _wrong_coordinator_error(record_kind: str, view: ViewId, sender: Incarnation) -> str:
    if view.coordinator != sender.node:
        return f"{record_kind} of view {view.seq}.{view.coordinator}, in its own name"
    return ""


def _sequence_number_error(old_view: ViewId, claimed_seq: int, membership: Membership, local_seq: int) -> str:
    """Return an error text if a peer claims a message sequence number that it cannot have reached, and "" otherwise.

    The peer claims `claimed_seq` in the view `old_view`, and this node has reached `local_seq`. Flow control keeps a
    correct member of the same view at most OUT_OF_ORDER_DISTANCE_MAX messages ahead.
    """
    if old_view == membership.view and claimed_seq > local_seq + OUT_OF_ORDER_DISTANCE_MAX:
        return f"entry {claimed_seq} of view {old_view.seq}.{old_view.coordinator}, which has about {local_seq}"
    return ""
