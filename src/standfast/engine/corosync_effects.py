"""What the real Corosync tells this node's manager, and what is asked of it: events and effects of the engine in
corosync_engine.py.

The order of events is that of CPG's dispatch, which is the same for all members; QuorumReported comes separately.

The times of the engine on Corosync, by those of Corosync itself. Pure functions and a record.
"""

from __future__ import annotations

from enum import IntEnum

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.report import Tell
from standfast.engine.engine_effects import Persist, Requested, ToClient


class Reason(IntEnum):
    """Why a process is in a list of CPG's (corosync/cpg.h)."""

    UNKNOWN = 0
    JOIN = 1
    LEAVE = 2
    NODE_DOWN = 3
    NODE_UP = 4
    PROCESS_DOWN = 5


Process = tuple[NodeId, int]
"""One member of the process group: (node, process id)."""

RingId = tuple[int, int]
"""Totem's ring: (representative, sequence)."""


@dataclass(frozen=True, slots=True)
class MembersChanged:
    """CPG's configuration change: who is in the group now, and who left it why."""

    members: tuple[Process, ...]
    left: tuple[tuple[Process, Reason], ...] = ()


@dataclass(frozen=True, slots=True)
class RingChanged:
    """Totem's configuration change, as CPG passes it on: the nodes of the ring, whether a manager runs there or not."""

    ring: RingId
    nodes: tuple[NodeId, ...]


@dataclass(frozen=True, slots=True)
class MessageReceived:
    """A message of the group, in total order, our own too."""

    process: Process
    data: bytes


@dataclass(frozen=True, slots=True)
class QuorumReported:
    """Votequorum's result for a ring. `has_provider` False: corosync.conf names no quorum provider, nobody counts votes."""

    ring: RingId
    quorate: bool
    votes: int
    votes_needed: int
    expected_votes: int
    flags: tuple[str, ...] = ()
    has_provider: bool = True

    @property
    def is_counted(self) -> bool:
        """False: quorum is lost, and the numbers follow."""
        return self.expected_votes > 0 or not self.has_provider


@dataclass(frozen=True, slots=True)
class Disconnected:
    """The daemon is gone, or the connection to it: everything that was known of the group is invalid."""


@dataclass(frozen=True, slots=True)
class RingSeen:
    """The daemon of this host has answered LookAtRing, asked at `asked_us`: how many rings it has been in, and how many tokens it
    has had. None: it has not answered."""

    asked_us: int
    counts: tuple[int, int] | None


CorosyncInput = MembersChanged | RingChanged | MessageReceived | QuorumReported | RingSeen | TimerFired | Requested | Disconnected


@dataclass(frozen=True, slots=True)
class Multicast:
    """Multicast a frame to the group, in order with the others of this node."""

    data: bytes


@dataclass(frozen=True, slots=True)
class LookAtRing:
    """Ask the daemon of this host about its ring; the answer is RingSeen."""


@dataclass(frozen=True, slots=True)
class LeaveGroup:
    """Leave the group in an orderly way and disconnect."""


@dataclass(frozen=True, slots=True)
class RejoinGroup:
    """The others go on without this process: disconnect, and join again after REJOIN_MS."""


REJOIN_MS = 500
"""By then every message about this process's earlier membership is delivered: the group itself cannot tell the two apart (same
node, same process id)."""

CorosyncEffect = Multicast | LookAtRing | ToClient | Tell | SetTimer | Persist | LeaveGroup | RejoinGroup


# ---- corosync times --------------------------------------------------------------------------------------------------


LEASE_MS_MAX = 10_000


@dataclass(frozen=True, slots=True)
class CorosyncTimes:
    """In milliseconds. `lease_ms` of a pulse; `grace_ms`: how long a manager may be gone from a living host, and `silence_ms`:
    how long it may send nothing, before it is announced absent; `state_ms`: how long a State is waited for; `gather_ms`:
    how long Corosync takes at the most from a host's last sign of life to a ring without it."""

    lease_ms: int = 1500
    grace_ms: int = 1500
    silence_ms: int = 3000
    state_ms: int = 3000
    gather_ms: int = 10_000

    @property
    def beat_us(self) -> int:
        """Pause between two Heartbeats: at least four within a lease, since a confirmation is up to two pauses old."""
        return min(400 * US_PER_MS, self.lease_ms * US_PER_MS // 6)


def lease_ms_of(consensus_ms: int, given_ms: int | None, default_ms: int) -> int:
    """The lease on this Corosync: as in the file, else nine tenths of its consensus timeout (for the reason in
    corosync_engine.py), not less than our own default, and not more than ten seconds."""
    if given_ms is not None:
        return given_ms
    return min(max(default_ms, consensus_ms * 9 // 10), LEASE_MS_MAX)
