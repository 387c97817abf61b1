"""Quorum settings, and the encoding of the vote state that nodes exchange and store.

Contradictory settings are resolved as in Corosync (exec/votequorum.c, votequorum_readconfig).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Literal

from standfast.base.byte_reader import Malformed, Reader, Writer
from standfast.base.data_record import WitnessNote, read_witness_note, write_witness_note
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.report import Refused, Report, error, warning

TieBreaker = Literal["lowest", "highest"] | tuple[NodeId, ...]
"""The value of auto_tie_breaker_node: the node whose half keeps quorum when the cluster splits evenly.

Several node ids are listed in order of preference.
"""

VOTES_MAX = 0xFFFF
"""The most votes that a node may have or that a cluster may expect. Corosync's votequorum keeps its result in only 8 bits."""


@dataclass(frozen=True, slots=True)
class QuorumSettings:
    """The `quorum { }` section of corosync.conf, with the same field names.

    An `expected_votes` of 0 means the sum of the nodes' votes. `wait_for_all` is None if the file does not set it,
    and then follows `two_node`.
    """

    expected_votes: int = 0
    two_node: bool = False
    wait_for_all: bool | None = None
    last_man_standing: bool = False
    last_man_standing_window_ms: int = 10_000
    auto_tie_breaker: bool = False
    auto_tie_breaker_node: TieBreaker = "lowest"
    allow_downscale: bool = False
    expected_votes_tracking: bool = False
    device_votes: int = 0
    """The votes of the quorum device, or 0 if there is none. The device is used only in two-node clusters."""
    device_keeps_note: bool = False


@dataclass(frozen=True, slots=True)
class EffectiveQuorumRules:
    """The quorum rules in effect, after defaults are applied and contradictory settings are resolved.

    `tie_breaker` is None if auto_tie_breaker is off.
    """

    expected_votes: int
    two_node: bool
    wait_for_all: bool
    last_man_standing: bool
    last_man_standing_window_ms: int
    tie_breaker: TieBreaker | None
    allow_downscale: bool
    tracks_expected_votes: bool
    device_votes: int = 0
    device_keeps_note: bool = False


def quorum_device_votes(settings: QuorumSettings, node_count: int) -> int:
    """Return the quorum device's votes in a cluster of `node_count` nodes. Only two-node clusters use the device."""
    if node_count == 2:
        return settings.device_votes
    return 0


def resolve_quorum_rules(
    settings: QuorumSettings, votes_by_node: Mapping[NodeId, int]
) -> tuple[EffectiveQuorumRules, tuple[Report, ...]]:
    """Return the effective quorum rules and warnings about ignored settings. Raise Refused if Corosync would refuse to start."""
    device_votes = quorum_device_votes(settings, len(votes_by_node))
    configured = settings.expected_votes or sum(votes_by_node.values()) + device_votes
    if not 0 < configured <= VOTES_MAX:
        what = f"{configured} expected votes are not 1 .. {VOTES_MAX}"
        raise Refused(error("quorum.no-votes", what, remedy="set nodelist or quorum.expected_votes in corosync.conf"))

    rules = EffectiveQuorumRules(
        expected_votes=configured,
        two_node=settings.two_node,
        wait_for_all=settings.two_node if settings.wait_for_all is None else settings.wait_for_all,
        last_man_standing=settings.last_man_standing,
        last_man_standing_window_ms=settings.last_man_standing_window_ms,
        tie_breaker=settings.auto_tie_breaker_node if settings.auto_tie_breaker else None,
        allow_downscale=settings.allow_downscale,
        tracks_expected_votes=settings.expected_votes_tracking or settings.allow_downscale,
        device_votes=device_votes,
        device_keeps_note=bool(device_votes) and settings.device_keeps_note,
    )
    return _resolve_contradictory_rules(rules, votes_by_node)


def _resolve_contradictory_rules(
    rules: EffectiveQuorumRules, votes_by_node: Mapping[NodeId, int]
) -> tuple[EffectiveQuorumRules, tuple[Report, ...]]:
    reports: list[Report] = []
    # With a quorum device, votequorum ignores two_node and does not allow auto_tie_breaker or last_man_standing.
    if rules.device_votes:
        others = {"auto_tie_breaker": rules.tie_breaker is not None, "last_man_standing": rules.last_man_standing}
        if names := " and ".join(name for name, is_set in others.items() if is_set):
            remedy = f"remove {names} from quorum {{ }} in corosync.conf"
            reports.append(warning("quorum.beside-device", f"{names} switched off", "a quorum device decides instead", remedy))
        rules = replace(rules, two_node=False, tie_breaker=None, last_man_standing=False)

    if rules.two_node and rules.tie_breaker is not None:
        why = "auto_tie_breaker decides an even split, and the two are mutually exclusive"
        remedy = "remove one of the two from quorum { } in corosync.conf"
        reports.append(warning("quorum.two-node-off", "two_node is switched off", why, remedy))
        rules = replace(rules, two_node=False)  # As in Corosync, wait_for_all stays on, even if only two_node enabled it.

    if rules.two_node and len(votes_by_node) > 2:
        why = f"the nodelist has {len(votes_by_node)} nodes, and each part of a split would be quorate"
        reports.append(warning("quorum.two-node-off", "two_node is switched off", why, "remove two_node from corosync.conf"))
        rules = replace(rules, two_node=False)

    node_votes = sum(votes_by_node.values())
    if rules.tie_breaker is not None and not rules.wait_for_all and node_votes % 2:
        if rules.last_man_standing:
            what = "auto_tie_breaker and last_man_standing cannot be combined with an odd number of votes"
            raise Refused(error("quorum.tie-breaker-last-man", what, remedy="remove last_man_standing and set wait_for_all: 1"))
        why = f"the nodes have {node_votes} votes, an odd number, and wait_for_all is not set"
        remedy = "set wait_for_all: 1 in quorum { } of corosync.conf"
        reports.append(warning("quorum.tie-breaker-off", "auto_tie_breaker is switched off", why, remedy))
        rules = replace(rules, tie_breaker=None)

    if rules.last_man_standing and max(votes_by_node.values(), default=1) > 1:
        why = "it counts nodes, and a node has more than one vote"
        remedy = "set quorum_votes: 1 for all nodes, or remove last_man_standing"
        reports.append(warning("quorum.last-man-off", "last_man_standing is switched off", why, remedy))
        rules = replace(rules, last_man_standing=False)
    return rules, tuple(reports)


_FLAG_QUORATE = 1
_FLAG_LEAVING = 2
_FLAG_WAIT_FOR_ALL = 4
_FLAG_HAS_NOTE = 64
_FLAG_HAS_HANDOVER = 128
_VALID_FLAGS_MASK = _FLAG_QUORATE | _FLAG_LEAVING | _FLAG_WAIT_FOR_ALL | _FLAG_HAS_NOTE | _FLAG_HAS_HANDOVER
"""All flag bits that a node's vote announcement may have. The first three equal NODE_FLAGS_* in Corosync."""

QUORUM_STATE_FILE = "quorum"
_QUORUM_FILE_FORMAT_VERSION = 1


LOST_NODE_STOP_WAIT_US_MAX = 2 * 3600 * US_PER_S
"""The longest time that a peer may ask this node to wait for a lost node's services to stop.

The wait grows with `token` in corosync.conf, and is about an hour for the largest permitted value.
"""


@dataclass(frozen=True, slots=True)
class ViewAndLostNodeHistory:
    """What a member knows about earlier views and lost nodes, which it tells the other members during a view change.

    - `quorate_seq` is the number of the last view in which the member had quorum, or 0.
    - `objection_seq` is the number of an earlier view whose other nodes may still have quorum, or 0. By naming that view, the
      member objects to the new view having quorum too (quorum/quorum_history.py).
    - `stopping_us` is how much longer a lost node may still be running its services, based on when the member last heard that
      node (embedded/lost_nodes.py).
    """

    quorate_seq: int = 0
    objection_seq: int = 0
    stopping_us: int = 0


@dataclass(frozen=True, slots=True)
class AnnouncedQuorumState:
    """The quorum state that a node announces to its peers during a view change.

    `is_quorate` is its state before the change. `is_waiting` is True while wait_for_all is unsatisfied. `is_leaving` marks a
    graceful leave, and matters only with allow_downscale. `note` is set only by a witness, from DATA_RECORD_LEVEL on.
    """

    votes: int
    expected_votes: int
    is_quorate: bool = False
    is_waiting: bool = False
    is_leaving: bool = False
    handover: ViewAndLostNodeHistory | None = None
    note: WitnessNote | None = None


def write_peer_votes(announcement: AnnouncedQuorumState) -> bytes:
    """Encode a node's votes and quorum flags in nine bytes.

    If the announcement includes what the node knows about earlier views and lost nodes, append that record. A witness's note
    comes last.
    """
    flags = (
        announcement.is_quorate * _FLAG_QUORATE
        | announcement.is_leaving * _FLAG_LEAVING
        | announcement.is_waiting * _FLAG_WAIT_FOR_ALL
        | (announcement.handover is not None) * _FLAG_HAS_HANDOVER
        | (announcement.note is not None) * _FLAG_HAS_NOTE
    )
    writer = Writer().u32(announcement.votes).u32(announcement.expected_votes).u8(flags)
    if (handover := announcement.handover) is not None:
        writer.u64(handover.quorate_seq).u64(handover.objection_seq).u64(handover.stopping_us)
    if announcement.note is not None:
        write_witness_note(writer, announcement.note)
    return writer.done()


def read_peer_votes(reader: Reader) -> AnnouncedQuorumState:
    """Decode the output of `write_peer_votes` from within a longer message. Raise Malformed if it is invalid."""
    votes = reader.u32("votes", VOTES_MAX)
    expected_votes = reader.u32("expected_votes", VOTES_MAX)
    flags = reader.u8("flags")
    if flags & ~_VALID_FLAGS_MASK:
        raise Malformed("flags", f"{flags} has unknown bits")
    handover = None
    if flags & _FLAG_HAS_HANDOVER:
        handover = ViewAndLostNodeHistory(reader.u64("quorate_seq"), reader.u64("objection_seq"), reader.u64("stopping_us"))
        if handover.stopping_us > LOST_NODE_STOP_WAIT_US_MAX:
            raise Malformed("stopping_us", f"{handover.stopping_us} is more than {LOST_NODE_STOP_WAIT_US_MAX}")
    return AnnouncedQuorumState(
        votes,
        expected_votes,
        bool(flags & _FLAG_QUORATE),
        bool(flags & _FLAG_WAIT_FOR_ALL),
        bool(flags & _FLAG_LEAVING),
        handover,
        read_witness_note(reader) if flags & _FLAG_HAS_NOTE else None,
    )


@dataclass(frozen=True, slots=True)
class StoredQuorum:
    """The quorum state that is saved across restarts, which is only the highest number of expected votes ever seen.

    The number is used only with expected_votes_tracking (which allow_downscale implies), and can only raise the votes needed.

    Nothing that makes quorum easier is saved, because a restarted node may have missed later changes. A lowered number of
    expected votes is therefore forgotten, and a node with wait_for_all waits again after every start.
    """

    highest_expected_votes: int


def encode_stored_quorum(stored: StoredQuorum) -> bytes:
    return Writer().u8(_QUORUM_FILE_FORMAT_VERSION).u32(stored.highest_expected_votes).done()


def decode_stored_quorum(data: bytes) -> StoredQuorum:
    """Decode the output of `encode_stored_quorum`. Raise Malformed if it is invalid."""
    reader = Reader(data)
    version = reader.u8("version")
    if version != _QUORUM_FILE_FORMAT_VERSION:
        raise Malformed("version", f"{version} is unknown")
    remembered = StoredQuorum(reader.u32("highest_expected_votes", VOTES_MAX))
    reader.end()
    return remembered


def load_stored_quorum_file(data: bytes | None) -> StoredQuorum | None:
    """Return the quorum state stored by a previous run, or None if there is no file. Raise Refused if the file is damaged."""
    if data is None:
        return None
    try:
        return decode_stored_quorum(data)
    except Malformed as bad:
        what = f"the file {QUORUM_STATE_FILE} in the engine's state directory is damaged"
        remedy = "remove it if the votes in corosync.conf are correct"
        raise Refused(error("engine.quorum-unreadable", what, str(bad), remedy)) from None
