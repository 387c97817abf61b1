"""The settings of quorum, and what is sent and kept of votes.

Settings that contradict each other are resolved as in corosync (exec/votequorum.c, votequorum_readconfig).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Literal

from standfast.base.byte_reader import Malformed, Reader, Writer
from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.report import Refused, Report, error, warning

TieBreaker = Literal["lowest", "highest"] | tuple[NodeId, ...]
"""auto_tie_breaker_node: which half of an even split may go on; a list is in order of preference."""

VOTES_MAX = 0xFFFF
"""Limit of any count of votes here. (Votequorum itself keeps its result in 8 bits.)"""


@dataclass(frozen=True, slots=True)
class QuorumSettings:
    """`quorum { }` of corosync.conf, each field under its name there. `expected_votes` 0: the sum of the nodes' votes;
    `wait_for_all` None: not in the file, so it follows `two_node`."""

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
    """Votes of a quorum device; 0: there is none. With other than two nodes it is not asked."""


@dataclass(frozen=True, slots=True)
class Rules:
    """What is in force. `tie_breaker` None: no auto_tie_breaker."""

    expected_votes: int
    two_node: bool
    wait_for_all: bool
    last_man_standing: bool
    last_man_standing_window_ms: int
    tie_breaker: TieBreaker | None
    allow_downscale: bool
    tracks_expected_votes: bool
    device_votes: int = 0


def votes_of_device(settings: QuorumSettings, nodes: int) -> int:
    """The votes of the device in a cluster of so many nodes: two cannot decide by themselves, more can."""
    return settings.device_votes if nodes == 2 else 0


def resolve(settings: QuorumSettings, votes_by_node: Mapping[NodeId, int]) -> tuple[Rules, tuple[Report, ...]]:
    """What is in force, and reports about it. Raises Refused where corosync would not start."""
    device_votes = votes_of_device(settings, len(votes_by_node))
    configured = settings.expected_votes or sum(votes_by_node.values()) + device_votes
    if not 0 < configured <= VOTES_MAX:
        what = f"{configured} expected votes are not 1 .. {VOTES_MAX}"
        raise Refused(error("quorum.no-votes", what, remedy="set nodelist or quorum.expected_votes in corosync.conf"))

    rules = Rules(
        expected_votes=configured,
        two_node=settings.two_node,
        wait_for_all=settings.two_node if settings.wait_for_all is None else settings.wait_for_all,
        last_man_standing=settings.last_man_standing,
        last_man_standing_window_ms=settings.last_man_standing_window_ms,
        tie_breaker=settings.auto_tie_breaker_node if settings.auto_tie_breaker else None,
        allow_downscale=settings.allow_downscale,
        tracks_expected_votes=settings.expected_votes_tracking or settings.allow_downscale,
        device_votes=device_votes,
    )
    return _without_contradictions(rules, votes_by_node)


def _without_contradictions(rules: Rules, votes_by_node: Mapping[NodeId, int]) -> tuple[Rules, tuple[Report, ...]]:
    reports: list[Report] = []
    if rules.device_votes:  # it decides instead: votequorum drops two_node, and refuses the other two
        others = {"auto_tie_breaker": rules.tie_breaker is not None, "last_man_standing": rules.last_man_standing}
        if names := " and ".join(name for name, is_set in others.items() if is_set):
            remedy = f"remove {names} from quorum {{ }} in corosync.conf"
            reports.append(warning("quorum.beside-device", f"{names} switched off", "a quorum device decides instead", remedy))
        rules = replace(rules, two_node=False, tie_breaker=None, last_man_standing=False)

    if rules.two_node and rules.tie_breaker is not None:
        why = "auto_tie_breaker decides an even split, and the two are mutually exclusive"
        remedy = "remove one of the two from quorum { } in corosync.conf"
        reports.append(warning("quorum.two-node-off", "two_node is switched off", why, remedy))
        rules = replace(rules, two_node=False)  # wait_for_all was derived from it before, and stays, as in corosync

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


_QUORATE = 1
_LEAVING = 2
_WAITING = 4
_FLAGS = _QUORATE | _LEAVING | _WAITING
"""The bits that corosync's nodeinfo message has for the same things (NODE_FLAGS_*)."""

QUORUM_FILE = "quorum"
_REMEMBERED_VERSION = 1


@dataclass(frozen=True, slots=True)
class PeerVotes:
    """A node's own report: its votes, the expected votes it uses, whether it was quorate up to now, whether it still
    waits for all nodes, and whether it leaves in an orderly way (read only with allow_downscale)."""

    votes: int
    expected_votes: int
    is_quorate: bool = False
    is_waiting: bool = False
    is_leaving: bool = False


def write_peer_votes(told: PeerVotes) -> bytes:
    """Nine bytes."""
    flags = told.is_quorate * _QUORATE | told.is_leaving * _LEAVING | told.is_waiting * _WAITING
    return Writer().u32(told.votes).u32(told.expected_votes).u8(flags).done()


def read_peer_votes(reader: Reader) -> PeerVotes:
    """Read what `write_peer_votes` wrote, from the middle of a longer message. Raises Malformed."""
    votes = reader.u32("votes", VOTES_MAX)
    expected_votes = reader.u32("expected_votes", VOTES_MAX)
    flags = reader.u8("flags")
    if flags & ~_FLAGS:
        raise Malformed("flags", f"{flags} has unknown bits")
    return PeerVotes(votes, expected_votes, bool(flags & _QUORATE), bool(flags & _WAITING), bool(flags & _LEAVING))


@dataclass(frozen=True, slots=True)
class Remembered:
    """What is kept across a restart: the highest expected votes ever seen.

    It can only raise the votes needed, and only where expected_votes_tracking (or allow_downscale, which implies it) is on.
    A lowered value is not kept: it was right for the cluster of that moment, and a node that restarts has missed what came
    after. The status of wait_for_all is not kept for the same reason: a start always waits.
    """

    highest_expected_votes: int


def write_remembered(remembered: Remembered) -> bytes:
    return Writer().u8(_REMEMBERED_VERSION).u32(remembered.highest_expected_votes).done()


def read_remembered(data: bytes) -> Remembered:
    """Read what `write_remembered` wrote. Raises Malformed."""
    reader = Reader(data)
    version = reader.u8("version")
    if version != _REMEMBERED_VERSION:
        raise Malformed("version", f"{version} is unknown")
    remembered = Remembered(reader.u32("highest_expected_votes", VOTES_MAX))
    reader.end()
    return remembered


def read_quorum(data: bytes | None) -> Remembered | None:
    """What an earlier incarnation stored; None where there is none. Raises Refused where it is damaged."""
    if data is None:
        return None
    try:
        return read_remembered(data)
    except Malformed as bad:
        what = f"the file {QUORUM_FILE} in the engine's state directory is damaged"
        remedy = "remove it if the votes in corosync.conf are correct"
        raise Refused(error("engine.quorum-unreadable", what, str(bad), remedy)) from None
