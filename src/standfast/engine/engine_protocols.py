"""What the engine tells the address keeper and the manager, and its bytes (framing: base/message_frames.py).

The keeper gets all that it has to know of the cluster in one record. Only the last one counts, so a lost one does no harm. The
manager gets the events of engine_contract.py, and sends its requests, on a connection of its own.
"""

from __future__ import annotations

from msgspec import Struct

from standfast.base import message_frames
from standfast.base.message_frames import MessageFrames
from standfast.engine.engine_contract import (
    PAYLOAD_BYTES_MAX,
    Alive,
    Attach,
    Broadcast,
    ClientAbsent,
    ClientEvent,
    ClientRequest,
    Congested,
    Delivered,
    Leave,
    LostNodes,
    MembershipConfirmed,
    QuorumChanged,
    Reported,
    Stable,
    ViewInstalled,
)


class ConfirmedMembership(Struct, frozen=True):
    """`until_us`: this node's membership is confirmed until then (CLOCK_MONOTONIC). `is_quorate`: its view may act.
    `is_split_possible`: another partition may be acting too, because the view holds no majority of the votes. `member_count`: of
    the view. `is_manager_absent`: the other nodes are being told that this node's manager is gone, and take over what it ran.
    `peers`: the addresses of the other nodes, where the nodelist has changed since the engine's start; None: as configured.
    `is_withdrawn`: what was confirmed before is over at once. `is_left_behind`: so it is, whatever no-quorum-policy says, because
    the others went on while this node stood still."""

    until_us: int = 0
    is_quorate: bool = False
    is_split_possible: bool = False
    member_count: int = 0
    is_manager_absent: bool = False
    peers: tuple[str, ...] | None = None
    is_withdrawn: bool = False
    is_left_behind: bool = False


MEMBERSHIP_FRAMES = MessageFrames((ConfirmedMembership,), 64 * 1024)
"""What the engine's process writes to whoever connects to membership.sock: the current record, then each new one."""


FRAME_BYTES_MAX = PAYLOAD_BYTES_MAX + 64 * 1024

_EVENTS = message_frames.MessageFrames(
    (ViewInstalled, QuorumChanged, Delivered, Stable, ClientAbsent, MembershipConfirmed, Congested, Reported, LostNodes),
    FRAME_BYTES_MAX,
)
_REQUESTS = message_frames.MessageFrames((Attach, Broadcast, Alive, Leave), FRAME_BYTES_MAX)


def encode_event(event: ClientEvent) -> bytes:
    """A whole frame, length included."""
    return _EVENTS.encode(event)


def encode_request(request: ClientRequest) -> bytes:
    """A whole frame, length included."""
    return _REQUESTS.encode(request)


def decode_event(body: bytes) -> ClientEvent:
    """The body of a frame from the engine; raises Malformed."""
    event: ClientEvent = _EVENTS.decode(body)
    return event


def decode_request(body: bytes) -> ClientRequest:
    """The body of a frame from the manager; raises Malformed."""
    request: ClientRequest = _REQUESTS.decode(body)
    return request


class FrameBuffer(message_frames.FrameBuffer):
    """For frames of this connection."""

    def __init__(self) -> None:
        super().__init__(FRAME_BYTES_MAX)
