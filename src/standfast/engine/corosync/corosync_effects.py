"""The events, effects, timeouts and message formats for running Standfast on top of a real Corosync (corosync_engine.py).

The nodes communicate through a Corosync process group (CPG). Events arrive in CPG's dispatch order, which is the same on all
members. Only QuorumReported arrives outside that order.

A frame is one CPG message: a type byte and a body. Corosync's totem encryption has already authenticated the sender. Members
may run adjacent Standfast releases, so a frame that cannot be decoded is counted and ignored.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import Any

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.ids import NODES_MAX, US_PER_MS, NodeId
from standfast.engine.engine_contract import ViewId
from standfast.engine.packet_format import EntryKind


class CpgChangeReason(IntEnum):
    """The reason why a process joined or left a CPG group (corosync/cpg.h)."""

    UNKNOWN = 0
    JOIN = 1
    LEAVE = 2
    NODE_DOWN = 3
    NODE_UP = 4
    PROCESS_DOWN = 5


CpgMember = tuple[NodeId, int]
"""One member of the process group: (node, process id)."""

RingId = tuple[int, int]
"""The id of a Totem ring: (representative, sequence)."""


@dataclass(frozen=True, slots=True)
class CpgMembersChanged:
    """Event: the CPG group changed. Lists the current processes, and those that left with their reasons."""

    members: tuple[CpgMember, ...]
    left: tuple[tuple[CpgMember, CpgChangeReason], ...] = ()


@dataclass(frozen=True, slots=True)
class RingChanged:
    """Event: Corosync's membership (the Totem ring) changed. `nodes` also lists hosts that run Corosync but not Standfast."""

    ring: RingId
    nodes: tuple[NodeId, ...]


@dataclass(frozen=True, slots=True)
class MessageReceived:
    """Event: CPG delivered a message in total order. A process also receives its own messages."""

    process: CpgMember
    data: bytes


@dataclass(frozen=True, slots=True)
class QuorumReported:
    """Event: votequorum's result for a ring. `has_provider` is False if corosync.conf names no quorum provider."""

    ring: RingId
    quorate: bool
    votes: int
    votes_needed: int
    expected_votes: int
    flags: tuple[str, ...] = ()
    has_provider: bool = True

    @property
    def has_vote_counts(self) -> bool:
        """Return True if the vote counts in this report are filled in.

        A loss of quorum is reported at once, before the counts are known. A second report then supplies them.
        """
        return self.expected_votes > 0 or not self.has_provider


@dataclass(frozen=True, slots=True)
class RingStatsReported:
    """Event: the local Corosync's answer to the `QueryRingStats` sent at `asked_us`.

    `counts` is (rings formed, tokens received), or None if Corosync did not answer.
    """

    asked_us: int
    counts: tuple[int, int] | None


CorosyncInput = CpgMembersChanged | RingChanged | MessageReceived | QuorumReported | RingStatsReported


@dataclass(frozen=True, slots=True)
class SendFrameToGroup:
    """Effect: multicast a frame to the CPG group. This node's frames are delivered in the order in which they were sent."""

    data: bytes


@dataclass(frozen=True, slots=True)
class QueryRingStats:
    """Effect: query the local Corosync's ring statistics. The answer is `RingStatsReported`."""


@dataclass(frozen=True, slots=True)
class LeaveGroup:
    """Effect: leave the CPG group gracefully and disconnect from Corosync."""


@dataclass(frozen=True, slots=True)
class RejoinGroup:
    """Effect: disconnect and rejoin after CPG_REJOIN_DELAY_MS, because the other members have excluded this process."""


CPG_REJOIN_DELAY_MS = 500
"""How long a process that was excluded from the CPG group waits before it joins again.

The process rejoins with the same node id and process id, so messages from before and after the rejoin would look alike. The
wait lets Corosync deliver all the old messages first.
"""

CorosyncEffect = SendFrameToGroup | QueryRingStats | LeaveGroup | RejoinGroup


LEASE_MS_MAX = 10_000
LEASE_MARGIN_OVER_TOKEN_MS = 2000
"""How far the membership lease may exceed Corosync's token timeout, even if that takes it above LEASE_MS_MAX.

The lease is how long a node may keep its failover IPs without hearing from the other members. It must outlast a pause as long
as the token timeout. A margin is needed, because the last renewal can be two heartbeats old when the pause begins. After the
pause, the next renewal also takes a round trip.
"""
DEFAULT_HOST_FREEZE_BEFORE_IP_LOSS_MS = 1000
"""How long a host can freeze before the kernel removes its failover IPs, given their default lifetime.

If Corosync's token timeout tolerates a longer freeze, the difference is added to that lifetime (`address_grace_ms`).
"""
RING_FORMATION_ALLOWANCE_MS = 2000
"""How long a busy host needs to form a new ring after its members have reached consensus."""


@dataclass(frozen=True, slots=True)
class CorosyncEngineTimeouts:
    """The timeouts of the Corosync engine, in milliseconds.

    - `lease_ms`: how long a node may act as a member after the other members last confirmed it.
    - `grace_ms`: how long a manager process may be gone from a running host before it is announced as absent.
    - `silence_ms`: how long a manager process may be silent before it is announced as absent.
    - `state_ms`: how long to wait for each process's state message (ViewAgreementState) after a membership change.
    - `gather_ms`: the longest time that Corosync needs to form a ring without a dead host.
    - `address_grace_ms`: the time that is added to the kernel's lifetime of failover IPs.
    """

    lease_ms: int = 1500
    grace_ms: int = 1500
    silence_ms: int = 3000
    state_ms: int = 3000
    gather_ms: int = 10_000
    address_grace_ms: int = 0

    @property
    def heartbeat_interval_us(self) -> int:
        """Return the time between two heartbeats: a sixth of the membership lease, but at most 400 ms.

        The lease counts from the last acknowledged heartbeat, which can already be two intervals old. At least four intervals
        must therefore fit into the lease.
        """
        return min(400 * US_PER_MS, self.lease_ms * US_PER_MS // 6)


def derive_corosync_engine_timeouts(
    token_ms: int, consensus_ms: int, given_lease_ms: int | None, default_lease_ms: int
) -> CorosyncEngineTimeouts:
    """Calculate Standfast's timeouts from Corosync's token and consensus timeouts.

    The aim is that a host can freeze for less than the token timeout without any service being interrupted.

    The lease (how long a node may act as a member without confirmation) is `given_lease_ms`, if the user has set it. Otherwise
    it is 90 % of `consensus_ms` (corosync_engine.py explains why), but at least `default_lease_ms`. That result is capped at
    LEASE_MS_MAX, unless a long `token_ms` requires more.
    """
    longest_ms = max(LEASE_MS_MAX, token_ms + LEASE_MARGIN_OVER_TOKEN_MS)
    lease_ms = given_lease_ms or min(max(default_lease_ms, consensus_ms * 9 // 10), longest_ms)
    return CorosyncEngineTimeouts(
        lease_ms=lease_ms,
        silence_ms=max(CorosyncEngineTimeouts().silence_ms, token_ms),
        gather_ms=token_ms + consensus_ms + RING_FORMATION_ALLOWANCE_MS,
        address_grace_ms=min(max(0, token_ms - DEFAULT_HOST_FREEZE_BEFORE_IP_LOSS_MS), lease_ms),
    )


FRAME_PAYLOAD_BYTES_MAX = 64 * 1024
"""The largest payload of one frame. It is far below CPG's limit of 1 MiB, because CPG takes a second to send a message that it
has to fragment.
"""

FRAME_BYTES_MAX = FRAME_PAYLOAD_BYTES_MAX + 64 * 1024
_DATA_FRAME_HEADER = struct.Struct("!BQIIBB")
_DATA_FRAME_TYPE = 0

ViewKey = tuple[int, int]
"""A view id (the id of an agreed list of members) as sent in frames: (seq, coordinator). (0, 0) means no view."""


class DataFrame(msgspec.Struct, frozen=True):
    """A frame that carries one segment of a message. `view` identifies the membership in which the sender sent it."""

    view: ViewId
    number: int
    kind: EntryKind
    is_last: bool
    data: bytes


class ViewAgreementState(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """The message that each process multicasts after the CPG group has changed, so that all can agree on the next view.

    A view is a numbered list of members.

    - `group` identifies the new CPG membership.
    - `history_digest` is a hash of the membership changes since the sender's view was installed.
    - `count` is the number of messages delivered in that view.
    - `away` lists the members whose host is up, but whose manager (Standfast's resource manager process) is gone.
    - `absent` lists the members whose manager has already been announced as missing.
    - `excluded` lists the processes that were dropped as unresponsive.
    """

    group: bytes
    highest: int
    view: ViewKey
    members: tuple[int, ...]
    count: int
    history_digest: bytes
    away: tuple[int, ...]
    absent: tuple[int, ...]
    excluded: tuple[tuple[int, int], ...]


class Heartbeat(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The periodic message by which members confirm that they hear each other.

    `sent_us` is the send time on the sender's clock. `echoes` holds, for each other node, the `sent_us` of the latest
    heartbeat that the sender received from it in this view. `count` is the number of messages delivered in the view.
    """

    view: ViewKey
    sent_us: int
    count: int
    echoes: tuple[tuple[int, int], ...]


class Ack(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Acknowledges that the sender has received the first `count` messages of the view."""

    view: ViewKey
    count: int


class ManagerMissing(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """A message that announces that the resource manager process on `node` has been gone or silent for too long."""

    view: ViewKey
    node: int


class ExcludeProcesses(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """A message that drops unresponsive processes from the group.

    After a membership change, every process must send its state (ViewAgreementState). This message lets the others continue
    without the processes that did not do so in time.
    """

    group: bytes
    processes: tuple[tuple[int, int], ...]


_CONTROL_FRAME = ViewAgreementState | Heartbeat | Ack | ManagerMissing | ExcludeProcesses
Frame = DataFrame | _CONTROL_FRAME
_CONTROL_FRAME_TYPE = 1
_DECODER: msgspec.msgpack.Decoder[Any] = msgspec.msgpack.Decoder(_CONTROL_FRAME)
_ENCODER = msgspec.msgpack.Encoder()


def encode(frame: Frame) -> bytes:
    if isinstance(frame, DataFrame):
        view = frame.view
        return (
            _DATA_FRAME_HEADER.pack(_DATA_FRAME_TYPE, view.seq, view.coordinator, frame.number, frame.kind, frame.is_last)
            + frame.data
        )
    return bytes([_CONTROL_FRAME_TYPE]) + _ENCODER.encode(frame)


def decode_cpg_frame(data: bytes) -> Frame:
    """Decode a frame. Raise Malformed if it is invalid."""
    if not data or len(data) > FRAME_BYTES_MAX:
        raise Malformed("frame.length", f"{len(data)} is outside 1..{FRAME_BYTES_MAX}")
    if data[0] == _DATA_FRAME_TYPE:
        return _decode_data_frame(data)
    if data[0] != _CONTROL_FRAME_TYPE:
        raise Malformed("frame.type", f"unknown type {data[0]}")
    try:
        frame: Frame = _DECODER.decode(data[1:])
    except DECODE_ERRORS as bad:
        raise Malformed("frame.body", str(bad)) from bad
    if (
        isinstance(frame, ViewAgreementState)
        and max(len(frame.members), len(frame.away), len(frame.absent), len(frame.excluded)) > NODES_MAX
    ):
        raise Malformed("frame.state", f"a list is longer than {NODES_MAX}")
    if isinstance(frame, Heartbeat) and len(frame.echoes) > NODES_MAX:
        raise Malformed("frame.beat", f"more than {NODES_MAX} echoes")
    return frame


def _decode_data_frame(data: bytes) -> DataFrame:
    if len(data) < _DATA_FRAME_HEADER.size:
        raise Malformed("frame.data", f"{len(data)} bytes, {_DATA_FRAME_HEADER.size} are the least")
    _, seq, coordinator, number, kind, is_last = _DATA_FRAME_HEADER.unpack_from(data)
    if kind != EntryKind.DATA or is_last > 1 or len(data) - _DATA_FRAME_HEADER.size > FRAME_PAYLOAD_BYTES_MAX:
        raise Malformed("frame.data", "no such kind, or too long")
    return DataFrame(ViewId(seq, NodeId(coordinator)), number, EntryKind.DATA, bool(is_last), data[_DATA_FRAME_HEADER.size :])


NO_VIEW: ViewKey = (0, 0)
