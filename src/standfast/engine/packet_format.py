"""The wire protocol between the nodes of the embedded engine, which is Standfast's replacement for Corosync.

This module defines the record types, their encoding, and the protocol version that each type needs.

A packet is the payload that links/ has decrypted and accepted. It starts with `u8 version, u64 boot id of the sender`,
followed by records of the form `u8 kind, u32 length, body`. A packet that does not parse is dropped entirely. Its sender has
the cluster's key and must therefore be faulty, so the packet is counted and the sender logged. The records are handled in
failure_detector.py, membership.py and total_order.py.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from enum import IntEnum
from functools import lru_cache
from itertools import pairwise
from typing import NamedTuple

from msgspec import Struct, structs

from standfast.base.byte_reader import Malformed, Reader, Writer
from standfast.base.ids import NODES_MAX, NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL
from standfast.engine.engine_contract import ViewId
from standfast.engine.quorum_settings import AnnouncedQuorumState, read_peer_votes, write_peer_votes
from standfast.engine.serving_state import SERVING_RANK_MAX

NO_VIEW = ViewId(0, NodeId(0))
"""The view id that a node reports before it has joined its first view (agreed list of members)."""

FULL_PATIENCE_S = 7
"""The value of `Heartbeat.patience_s` in a cluster with services or fencing. It is a marker, and not a number of seconds."""


class Incarnation(NamedTuple):
    """One run of a node's engine, identified by the node id and the random boot id that the engine chose at startup."""

    node: NodeId
    boot: int


class EntryKind(IntEnum):
    """What a totally ordered message contains: data from a manager, the notice that a manager is gone, or an operator command."""

    DATA = 0
    ABSENT = 1
    COMMAND = 2


class Heartbeat(Struct, frozen=True):
    """The periodic message by which two engines show each other that they are alive.

    - `sent_us` is the send time on the sender's clock.
    - `echo_us` is the `sent_us` of the latest heartbeat received from the recipient, and `held_us` is how long ago it arrived.
    - `view` is the sender's current view, and `promised` the latest view that it has agreed to join.
    - `digest` is the checksum of the sender's table of which node hears which.
    - `wants_answer` marks a poll, which must be answered immediately.
    - `patience_s` is the longest patience that the sender may have (embedded/patience.py), from 0 to FULL_PATIENCE_S.
    """

    wants_answer: bool
    sent_us: int
    echo_us: int
    held_us: int
    view: ViewId
    promised: ViewId
    digest: int
    patience_s: int = 0


class ReachabilityRow(Struct, frozen=True):
    """One node's row in the table of which node hears which: the peers that it hears, its view, and that view's members.

    A row with a higher `version` replaces an older one. `rank` is that of serving_state.py. It is 0 for a witness, and in a
    cluster without a witness.
    """

    incarnation: Incarnation
    version: int
    hears: tuple[Incarnation, ...]
    view: ViewId = NO_VIEW
    members: tuple[Incarnation, ...] = ()
    rank: int = 0


class Gossip(Struct, frozen=True):
    """A record that tells a peer everything that the sender knows about which node can hear which other nodes."""

    rows: tuple[ReachabilityRow, ...]


class ViewProposal(Struct, frozen=True):
    """The coordinator's proposal of a new view (list of members) with the id `id`. It begins a membership change.

    Each member is asked to stop delivering messages, and to reply with the last sequence number that it has delivered.
    """

    id: ViewId
    members: tuple[Incarnation, ...]


class AcceptView(Struct, frozen=True):
    """A member's reply that it agrees to join the proposed view (list of members) `id`, and has stopped delivering messages.

    `old` is the member's current view, and `held` is the last sequence number that it has delivered in that view. `votes` is
    the member's quorum state.
    """

    id: ViewId
    old: ViewId
    held: int
    votes: AnnouncedQuorumState
    level_in_use: int = LOWEST_PROTOCOL_LEVEL
    """The highest protocol version that the sender has ever used (engine/embedded/cluster_level.py)."""


class RefuseView(Struct, frozen=True):
    """A member's reply that it will not join the proposed view (list of members) `id`.

    There are two possible reasons. The member may have agreed to a view with a higher id, which `promised` names. Or it may
    not hear one of the proposed members. In that case it also sends a Gossip record, which says who hears whom.
    """

    id: ViewId
    promised: ViewId


class RecoverMissedMessages(Struct, frozen=True):
    """The coordinator's instruction to a member to catch up before a new view begins.

    The member must fetch the messages of its view `old`, up to sequence number `cut`, from the node `holder`.
    """

    id: ViewId
    old: ViewId
    cut: int
    holder: NodeId


class RecoveryCompleted(Struct, frozen=True):
    """A member's report during a membership change that it has fetched all the messages that it had missed."""

    id: ViewId


class MemberPreviousView(Struct, frozen=True):
    """One member's entry in an InstallView record, which begins a new view (list of members).

    `old` is the view that the member was in before, and `cut` is the sequence number of the last message in that view.
    """

    incarnation: Incarnation
    old: ViewId
    cut: int
    votes: AnnouncedQuorumState


class InstallView(Struct, frozen=True):
    """The coordinator's instruction to switch to the new view (list of members) `id`, and to use protocol version `level`."""

    id: ViewId
    origins: tuple[MemberPreviousView, ...]
    level: int = LOWEST_PROTOCOL_LEVEL


class FetchSegments(Struct, frozen=True):
    """A request to retransmit the message segments of `view` with the sequence numbers `first` to `last`, inclusive."""

    view: ViewId
    first: int
    last: int


class SubmitSegment(Struct, frozen=True):
    """A message segment that a member sends to the coordinator for ordering. Each sender's `number` starts at 1 in each view."""

    view: ViewId
    number: int
    kind: EntryKind
    is_last: bool
    data: bytes


class OrderedSegment(Struct, frozen=True):
    """A message segment with its position `seq` in the total order. `seq` starts at 1 in each view and spans all senders."""

    view: ViewId
    seq: int
    sender: NodeId
    number: int
    kind: EntryKind
    is_last: bool
    data: bytes


class Ack(Struct, frozen=True):
    """A member's acknowledgement of all message segments up to sequence number `held`.

    `holes` lists the (first, last) ranges of later numbers that the member is missing.
    """

    view: ViewId
    held: int
    holes: tuple[tuple[int, int], ...]


class StableSequenceNotice(Struct, frozen=True):
    """The coordinator's announcement that all members have received every message segment up to sequence number `stable`."""

    view: ViewId
    stable: int


class Leaving(Struct, frozen=True):
    """The announcement of a graceful leave, or, if `is_answer` is True, the acknowledgement of such an announcement."""

    is_answer: bool


class FileChange(Struct, frozen=True, order=True):
    """The id of one change to corosync.conf: the view (membership) in which it was applied, and a counter within that view."""

    view: ViewId
    number: int


class FileVersion(Struct, frozen=True, order=True):
    """The version of a corosync.conf, by which nodes decide whose file is newer (engine/embedded/cluster_reload.py).

    `agreed` identifies the last change of the file that was made with quorum. `apart` identifies the last change made without
    quorum since then.
    """

    agreed: FileChange
    apart: FileChange


class FileVersionNotice(Struct, frozen=True):
    """A record that announces the version of the sender's corosync.conf and whether the sender is quorate.

    `asks` requests the recipient's version, and `wants_file` requests the text of the recipient's file.
    """

    version: FileVersion
    is_quorate: bool
    asks: bool
    wants_file: bool


class FileTransfer(Struct, frozen=True):
    """A record that carries the sender's corosync.conf to a node whose copy is outdated."""

    version: FileVersion
    is_quorate: bool
    text: str


class FileRequest(Struct, frozen=True):
    """A request for the recipient's corosync.conf as stored on disk, so that a tool can compare the files of all nodes."""

    number: int


class FileReply(Struct, frozen=True):
    """The reply to FileRequest `number`: the text of corosync.conf, or the reason (`fault`) why it cannot be read."""

    number: int
    text: str
    fault: str


Record = (
    Heartbeat
    | Gossip
    | ViewProposal
    | AcceptView
    | RefuseView
    | RecoverMissedMessages
    | RecoveryCompleted
    | InstallView
    | FetchSegments
    | SubmitSegment
    | OrderedSegment
    | Ack
    | StableSequenceNotice
    | Leaving
    | FileVersionNotice
    | FileTransfer
    | FileRequest
    | FileReply
)


VERSION = 1
HEAD = struct.Struct("!BQ")
RECORD_HEADER = struct.Struct("!BI")
REACHABILITY_ROWS_MAX = 2 * NODES_MAX
MISSING_RANGES_PER_ACK_MAX = 8
COROSYNC_CONF_BYTES_MAX = 1 << 20
"""The largest corosync.conf that a record may carry. The same limit applies when the file is read at startup."""

FILE_READ_ERROR_BYTES_MAX = 1000

VIEW_NUMBER_MAX = 1 << 60
"""The highest view number accepted from a peer, so that a faulty sender cannot cause an overflow.

A correct cluster never reaches it: that would take one view per microsecond for 36,000 years.
"""

# ---- frequent records, encoded with precompiled structs -------------------------------------------------------------

_HEARTBEAT_STRUCT = struct.Struct("!BQQIQIQII")
_WANTS_ANSWER_BIT, _PATIENT_BIT = 1, 2
_PATIENCE_BITS = (0, *(_PATIENT_BIT | seconds << 2 for seconds in range(1, FULL_PATIENCE_S)), _PATIENT_BIT)
"""The bits of a heartbeat's first byte for each `patience_s`. _PATIENT_BIT without seconds means full patience."""
_SUBMIT_STRUCT = struct.Struct("!QIQBB")
_ENTRY_STRUCT = struct.Struct("!QIQIQBB")
_ACK_STRUCT = struct.Struct("!QIQB")
_SEQ_RANGE_STRUCT = struct.Struct("!QQ")
_VIEW_ID_STRUCT = struct.Struct("!QI")
_INCARNATION_STRUCT = struct.Struct("!IQ")
_GOSSIP_ROW_STRUCT = struct.Struct("!HIH")

LINK_OVERHEAD_BYTES = 64
"""The bytes that encryption and its header add to a packet, rounded up.

Message segments are sized so that a full one still fits into one datagram.
"""

ENTRY_OVERHEAD_BYTES = HEAD.size + RECORD_HEADER.size + _ENTRY_STRUCT.size
"""The header bytes of a packet that carries a single message segment."""


def _write_heartbeat(heartbeat: Heartbeat) -> bytes:
    held_us = min(heartbeat.held_us, 0xFFFF_FFFF)
    v = heartbeat.view
    p = heartbeat.promised
    return _HEARTBEAT_STRUCT.pack(
        heartbeat.wants_answer * _WANTS_ANSWER_BIT | _PATIENCE_BITS[heartbeat.patience_s],
        heartbeat.sent_us,
        heartbeat.echo_us,
        held_us,
        v.seq,
        v.coordinator,
        p.seq,
        p.coordinator,
        heartbeat.digest,
    )


def _read_heartbeat(body: bytes) -> Heartbeat:
    if len(body) != _HEARTBEAT_STRUCT.size:
        raise Malformed("beat", f"{len(body)} bytes instead of {_HEARTBEAT_STRUCT.size}")
    flags, sent_us, echo_us, held_us, vs, vc, ps, pc, digest = _HEARTBEAT_STRUCT.unpack(body)
    view = _validated_view_id(vs, vc)
    promised = view if ps == vs and pc == vc else _validated_view_id(ps, pc)
    if flags & ~_WANTS_ANSWER_BIT not in _PATIENCE_BITS:
        raise Malformed("beat.flags", f"{flags} is unknown")
    patience_s = _PATIENCE_BITS.index(flags & ~_WANTS_ANSWER_BIT)
    return Heartbeat(bool(flags & _WANTS_ANSWER_BIT), sent_us, echo_us, held_us, view, promised, digest, patience_s)


def _write_submit(record: SubmitSegment) -> bytes:
    return _SUBMIT_STRUCT.pack(record.view.seq, record.view.coordinator, record.number, record.kind, record.is_last) + record.data


def _read_submit(reader: Reader) -> SubmitSegment:
    seq, coordinator, number, kind, is_last = _SUBMIT_STRUCT.unpack(reader.take("submit", _SUBMIT_STRUCT.size))
    return SubmitSegment(
        _validated_view_id(seq, coordinator), number, _parse_entry_kind(kind), _parse_flag("submit.last", is_last), reader.rest()
    )


def _write_entry(record: OrderedSegment) -> bytes:
    return (
        _ENTRY_STRUCT.pack(
            record.view.seq, record.view.coordinator, record.seq, record.sender, record.number, record.kind, record.is_last
        )
        + record.data
    )


def _read_entry(reader: Reader) -> OrderedSegment:
    vs, vc, seq, sender, number, kind, is_last = _ENTRY_STRUCT.unpack(reader.take("entry", _ENTRY_STRUCT.size))
    return OrderedSegment(
        _validated_view_id(vs, vc),
        seq,
        NodeId(sender),
        number,
        _parse_entry_kind(kind),
        _parse_flag("entry.last", is_last),
        reader.rest(),
    )


def _write_ack(record: Ack) -> bytes:
    body = _ACK_STRUCT.pack(record.view.seq, record.view.coordinator, record.held, len(record.holes))
    return body + b"".join(_SEQ_RANGE_STRUCT.pack(first, last) for first, last in record.holes)


def _read_ack(reader: Reader) -> Ack:
    seq, coordinator, held, count = _ACK_STRUCT.unpack(reader.take("ack", _ACK_STRUCT.size))
    if count > MISSING_RANGES_PER_ACK_MAX:
        raise Malformed("ack.holes", f"{count} is over the limit of {MISSING_RANGES_PER_ACK_MAX}")
    holes = tuple(_SEQ_RANGE_STRUCT.unpack(reader.take("ack.hole", _SEQ_RANGE_STRUCT.size)) for _ in range(count))
    return Ack(_validated_view_id(seq, coordinator), held, holes)


def _parse_flag(field: str, value: int) -> bool:
    if value > 1:
        raise Malformed(field, f"{value} is not a flag")
    return bool(value)


def _read_flag(reader: Reader, field: str) -> bool:
    return _parse_flag(field, reader.u8(field))


def _parse_entry_kind(value: int) -> EntryKind:
    try:
        return EntryKind(value)
    except ValueError:
        raise Malformed("entry.kind", f"{value} is unknown") from None


# ---- infrequent records ---------------------------------------------------------------------------------------------


def _write_view_id(writer: Writer, view: ViewId) -> Writer:
    return writer.raw(_VIEW_ID_STRUCT.pack(view.seq, view.coordinator))


def _read_view_id(reader: Reader) -> ViewId:
    seq, coordinator = _VIEW_ID_STRUCT.unpack(reader.take("view", _VIEW_ID_STRUCT.size))
    return _validated_view_id(seq, coordinator)


@lru_cache(maxsize=16)  # nearly all packets refer to the same one or two views
def _validated_view_id(seq: int, coordinator: int) -> ViewId:
    if seq > VIEW_NUMBER_MAX:
        raise Malformed("view.seq", f"{seq} is over the limit of {VIEW_NUMBER_MAX}")
    return ViewId(seq, NodeId(coordinator))


def _write_incarnation(writer: Writer, incarnation: Incarnation) -> Writer:
    return writer.raw(_INCARNATION_STRUCT.pack(incarnation.node, incarnation.boot))


def _read_incarnation(reader: Reader) -> Incarnation:
    node, boot = _INCARNATION_STRUCT.unpack(reader.take("life", _INCARNATION_STRUCT.size))
    return Incarnation(NodeId(node), boot)


def _write_gossip(record: Gossip) -> bytes:
    """Encode the table of which node hears which. The table of 64 nodes fits into 2 KB.

    Each incarnation (node id and boot id) and each view is written once. Sets of nodes are then written as bitmaps.
    """
    views = sorted({(row.view, row.members) for row in record.rows})
    named = {row.incarnation for row in record.rows}.union(
        *(row.hears for row in record.rows), *(members for _, members in views)
    )
    lives = sorted(named)
    index = {life: i for i, life in enumerate(lives)}
    # `bit(life)` returns the node's bit in a bitmap.
    # It is a dict's bound method, because map() over that is faster than a Python loop.
    bit = {life: 1 << i for i, life in enumerate(lives)}.__getitem__
    width = (len(lives) + 7) // 8
    w = Writer().u16(len(lives))
    for life in lives:
        _write_incarnation(w, life)
    w.u16(len(views))
    for view, members in views:
        _write_view_id(w, view).raw(sum(map(bit, members)).to_bytes(width, "big"))
    places = {each: i for i, each in enumerate(views)}
    w.u16(len(record.rows))
    for row in record.rows:
        bits = sum(map(bit, row.hears))
        w.raw(_GOSSIP_ROW_STRUCT.pack(index[row.incarnation], row.version, places[row.view, row.members]))
        w.raw(bits.to_bytes(width, "big"))
    # Releases that know no witness reject these bytes. In a cluster with such a release, all ranks are 0.
    if any(ranks := bytes(row.rank for row in record.rows)):
        w.raw(ranks)

    return w.done()


def _read_gossip(reader: Reader) -> Gossip:
    """Decode the table of which node hears which. Speed matters, because a view change brings several tables from each peer."""
    packed_lives = reader.take("life", reader.u16("gossip.lives", REACHABILITY_ROWS_MAX) * _INCARNATION_STRUCT.size)
    lives = list(map(Incarnation._make, _INCARNATION_STRUCT.iter_unpack(packed_lives)))
    _require_ascending("gossip.lives", lives)
    width = (len(lives) + 7) // 8
    views = [
        (_read_view_id(reader), _read_incarnation_bitmap(lives, width, reader))
        for _ in range(reader.u16("gossip.views", len(lives)))
    ]
    rows = []
    for _ in range(reader.u16("gossip.rows", len(lives))):
        at, version, view = _GOSSIP_ROW_STRUCT.unpack(reader.take("gossip.row", _GOSSIP_ROW_STRUCT.size))
        if at >= len(lives) or view >= len(views):
            raise Malformed("gossip.row", "names an incarnation or a view that is not in the table")
        rows.append(ReachabilityRow(lives[at], version, _read_incarnation_bitmap(lives, width, reader), *views[view]))
    _require_ascending("gossip.rows", [row.incarnation for row in rows])
    if reader.bytes_left:
        rows = [structs.replace(row, rank=reader.u8("gossip.rank", SERVING_RANK_MAX)) for row in rows]
    return Gossip(tuple(rows))


def _read_incarnation_bitmap(incarnations: Sequence[Incarnation], width: int, reader: Reader) -> tuple[Incarnation, ...]:
    """Read a bitmap of `width` bytes and return the incarnations whose bits are set."""
    bits = int.from_bytes(reader.take("gossip.bits", width), "big")
    if bits >> len(incarnations):
        raise Malformed("gossip.bits", "names a life that is not in the table")
    return tuple([life for i, life in enumerate(incarnations) if bits >> i & 1])


def _require_ascending(field: str, items: Sequence[Incarnation] | Sequence[NodeId]) -> None:
    """Raise Malformed unless `items` is strictly ascending. Callers rely on sorted items without duplicates."""
    if any(a >= b for a, b in pairwise(items)):  # type: ignore[operator]
        raise Malformed(field, "not in ascending order")


def _write_propose(record: ViewProposal) -> bytes:
    w = _write_view_id(Writer(), record.id).u16(len(record.members))
    for life in record.members:
        _write_incarnation(w, life)
    return w.done()


def _read_propose(reader: Reader) -> ViewProposal:
    view = _read_view_id(reader)
    members = tuple(_read_incarnation(reader) for _ in range(reader.u16("propose.members", NODES_MAX)))
    _validate_members("propose.members", view, [life.node for life in members])
    return ViewProposal(view, members)


def _write_accept(record: AcceptView) -> bytes:
    return (
        _write_view_id(_write_view_id(Writer(), record.id), record.old)
        .u64(record.held)
        .raw(write_peer_votes(record.votes))
        .u8(record.level_in_use)
        .done()
    )


def _write_install(record: InstallView) -> bytes:
    w = _write_view_id(Writer(), record.id).u16(len(record.origins))
    for origin in record.origins:
        _write_view_id(_write_incarnation(w, origin.incarnation), origin.old).u64(origin.cut).raw(write_peer_votes(origin.votes))
    return w.u8(record.level).done()


def _read_install(reader: Reader) -> InstallView:
    view = _read_view_id(reader)
    count = reader.u16("install.origins", NODES_MAX)
    origins = [
        MemberPreviousView(_read_incarnation(reader), _read_view_id(reader), reader.u64("install.cut"), read_peer_votes(reader))
        for _ in range(count)
    ]
    _validate_members("install.origins", view, [origin.incarnation.node for origin in origins])
    return InstallView(view, tuple(origins), reader.u8("level"))


def _validate_members(field: str, view: ViewId, nodes: list[NodeId]) -> None:
    _require_ascending(field, nodes)
    if not nodes or nodes[0] != view.coordinator:
        raise Malformed(field, "the coordinator is not the lowest member")


def _write_file_version(record: FileVersionNotice | FileTransfer) -> Writer:
    w = Writer()
    for change in (record.version.agreed, record.version.apart):
        _write_view_id(w, change.view).u32(change.number)
    return w.u8(record.is_quorate)


def _read_file_version(reader: Reader) -> tuple[FileVersion, bool]:
    agreed, apart = (FileChange(_read_view_id(reader), reader.u32("file.change")) for _ in range(2))
    return FileVersion(agreed, apart), _read_flag(reader, "file.quorate")


_HEARTBEAT_KIND = 1
_WRITERS: dict[type, tuple[int, Callable[..., bytes]]] = {
    Heartbeat: (_HEARTBEAT_KIND, _write_heartbeat),
    Gossip: (2, _write_gossip),
    ViewProposal: (3, _write_propose),
    AcceptView: (4, _write_accept),
    RefuseView: (5, lambda m: _write_view_id(_write_view_id(Writer(), m.id), m.promised).done()),
    RecoverMissedMessages: (6, lambda m: _write_view_id(_write_view_id(Writer(), m.id), m.old).u64(m.cut).u32(m.holder).done()),
    RecoveryCompleted: (7, lambda m: _write_view_id(Writer(), m.id).done()),
    InstallView: (8, _write_install),
    FetchSegments: (9, lambda m: _write_view_id(Writer(), m.view).u64(m.first).u64(m.last).done()),
    SubmitSegment: (10, _write_submit),
    OrderedSegment: (11, _write_entry),
    Ack: (12, _write_ack),
    StableSequenceNotice: (13, lambda m: _write_view_id(Writer(), m.view).u64(m.stable).done()),
    Leaving: (14, lambda m: Writer().u8(m.is_answer).done()),
    FileVersionNotice: (15, lambda m: _write_file_version(m).u8(m.asks).u8(m.wants_file).done()),
    FileTransfer: (16, lambda m: _write_file_version(m).text(m.text).done()),
    FileRequest: (17, lambda m: Writer().u64(m.number).done()),
    FileReply: (18, lambda m: Writer().u64(m.number).text(m.text).text(m.fault).done()),
}
_READERS: dict[int, Callable[[Reader], Record]] = {
    2: _read_gossip,
    3: _read_propose,
    4: lambda r: AcceptView(_read_view_id(r), _read_view_id(r), r.u64("accept.held"), read_peer_votes(r), r.u8("level")),
    5: lambda r: RefuseView(_read_view_id(r), _read_view_id(r)),
    6: lambda r: RecoverMissedMessages(_read_view_id(r), _read_view_id(r), r.u64("recover.cut"), NodeId(r.u32("recover.holder"))),
    7: lambda r: RecoveryCompleted(_read_view_id(r)),
    8: _read_install,
    9: lambda r: FetchSegments(_read_view_id(r), r.u64("fetch.first"), r.u64("fetch.last")),
    10: _read_submit,
    11: _read_entry,
    12: _read_ack,
    13: lambda r: StableSequenceNotice(_read_view_id(r), r.u64("progress.stable")),
    14: lambda r: Leaving(_read_flag(r, "leaving.answer")),
    15: lambda r: FileVersionNotice(*_read_file_version(r), _read_flag(r, "file.asks"), _read_flag(r, "file.wanted")),
    16: lambda r: FileTransfer(*_read_file_version(r), r.text("file.text", COROSYNC_CONF_BYTES_MAX)),
    17: lambda r: FileRequest(r.u64("file.number")),
    18: lambda r: FileReply(
        r.u64("file.number"), r.text("file.text", COROSYNC_CONF_BYTES_MAX), r.text("file.fault", FILE_READ_ERROR_BYTES_MAX)
    ),
}

SINCE_LEVEL: dict[type, int] = {}
"""The lowest protocol version that the cluster must use before a record of each type may be sent.

Only record types that older releases cannot decode need an entry. base/releases.py defines the versions.
"""


def write_record(record: Record) -> bytes:
    """Encode one record, including its kind and length."""
    kind, write = _WRITERS[type(record)]
    body = write(record)
    return RECORD_HEADER.pack(kind, len(body)) + body


def write_packet(boot: int, records: list[bytes]) -> bytes:
    return HEAD.pack(VERSION, boot) + b"".join(records)


def read_packet(data: bytes) -> tuple[int, list[Record]]:
    """Decode a packet into the sender's boot id and its records. Invalid input raises Malformed and never another exception."""
    if len(data) < HEAD.size:
        raise Malformed("packet", "shorter than its head")
    version, boot = HEAD.unpack_from(data)
    if version != VERSION:
        raise Malformed("packet.version", f"{version} is unknown")

    records: list[Record] = []
    at = HEAD.size
    end = len(data)
    while at < end:
        if end - at < RECORD_HEADER.size:
            raise Malformed("record", "shorter than its head")
        kind, length = RECORD_HEADER.unpack_from(data, at)
        at += RECORD_HEADER.size
        # Decode a heartbeat on a fast path, because most packets consist of a single heartbeat.
        if kind == _HEARTBEAT_KIND and length <= end - at:
            records.append(_read_heartbeat(data[at : at + length]))
            at += length
            continue
        read = _READERS.get(kind)
        if read is None or length > end - at:
            raise Malformed("record", f"kind {kind} of {length} bytes, {end - at} left")
        reader = Reader(data[at : at + length])
        records.append(read(reader))
        reader.end()
        at += length

    return boot, records
