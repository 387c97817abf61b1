"""The protocols of the engine's two local sockets. base/message_frames.py defines the framing.

One socket serves the address keeper, the process that holds the failover IPs. It receives the whole membership state
in one record. Only the latest record matters, so losing one is harmless. The other socket carries the manager's
requests and events (engine_contract.py).
"""

from __future__ import annotations

from msgspec import Struct

from standfast.base import message_frames
from standfast.base.lost_memberships import LostMemberships
from standfast.base.message_frames import MessageFrameCodec
from standfast.engine.engine_contract import (
    PAYLOAD_BYTES_MAX,
    Alive,
    AttachManager,
    Broadcast,
    BroadcastDelivered,
    ClientAbsent,
    ClientEvent,
    ClientRequest,
    CongestionChanged,
    EngineReportLogged,
    LeaveCluster,
    MembershipConfirmed,
    MessagesBecameStable,
    NodesDeclaredLost,
    QuorumChanged,
    StepDownTerms,
    ViewInstalled,
)
from standfast.engine.serving_state import ServingState


class ConfirmedMembership(Struct, frozen=True):
    """The membership state that the engine publishes to the address keeper, the process that holds the failover IPs.

    - `until_us` is when this node's membership lease expires (CLOCK_MONOTONIC).
    - `is_quorate` and `member_count` describe the current view.
    - `is_split_possible` is True if the view lacks a majority of the votes, so that another partition may be acting too.
      It is also True while a node that needs no quorum confirms itself ahead of its lone view.
    - `is_manager_absent` is True if the peers are being told that this node's manager is gone, so that they take over.
    - `peers` holds the other nodes' addresses if the nodelist has changed since the engine started, and is None otherwise.
    - `is_withdrawn` revokes all earlier confirmations of the membership immediately.
    - `is_left_behind` revokes them regardless of no-quorum-policy. It is set if the other nodes formed a new view while this
      node was stalled.
    - `grace_us`, `patience_us`, `timeout_us` and `lost_memberships` are copied from the latest MembershipConfirmed event.
    - `services_until_us` is copied from there too. The keeper only passes it on to a restarted manager.
    - `may_lose_peer` is True while a silent peer may be about to be declared down, so that the keeper can prepare a takeover.
      It needs two_node, a witness or no-quorum-policy=ignore. `has_suspects` is set too if the keeper may already probe.
    - `suspicion_us` is the shortest time from suspecting a silent peer to declaring it down, or 0 if unknown.
    - `hears_deaf_peer` is True while a split is possible, and this node hears a node that does not hear it.
    - `ignores_quorum` is True if this node keeps its resources without quorum. The keeper only passes it on to a new engine.
    - `links_digest` identifies the key, addresses and ports by which the engine reaches its peers. It too is for a new engine.
    - `has_left` tells a new engine that its predecessor left the cluster on purpose, and did not crash.
    - `has_witness` is True if the nodelist has a witness. A lone manager's starts then wait for a round trip to it.
    - `wants_serving_state` is set in the first message of a connection. The keeper sends no ServingState before that.
    """

    until_us: int = 0
    is_quorate: bool = False
    is_split_possible: bool = False
    member_count: int = 0
    is_manager_absent: bool = False
    peers: tuple[str, ...] | None = None
    is_withdrawn: bool = False
    is_left_behind: bool = False
    grace_us: int = 0
    has_suspects: bool = False
    suspicion_us: int = 0
    patience_us: int = 0
    hears_deaf_peer: bool = False
    may_lose_peer: bool = False
    ignores_quorum: bool = False
    links_digest: bytes = b""
    has_left: bool = False
    has_witness: bool = False
    lost_memberships: LostMemberships | None = None
    wants_serving_state: bool = False
    timeout_us: int = 0
    services_until_us: int = 0


MEMBERSHIP_CODEC = MessageFrameCodec((ConfirmedMembership, ServingState), 64 * 1024)
"""The message framing of membership.sock. The engine sends each client its ConfirmedMembership, and then every update.

The keeper sends its ServingState in the same way. The engine keeps the latest one, so it never waits for the keeper.
"""


FRAME_BYTES_MAX = PAYLOAD_BYTES_MAX + 64 * 1024

_EVENT_CODEC = message_frames.MessageFrameCodec(
    (
        ViewInstalled,
        QuorumChanged,
        BroadcastDelivered,
        MessagesBecameStable,
        ClientAbsent,
        MembershipConfirmed,
        CongestionChanged,
        EngineReportLogged,
        NodesDeclaredLost,
        StepDownTerms,
    ),
    FRAME_BYTES_MAX,
)
_REQUEST_CODEC = message_frames.MessageFrameCodec((AttachManager, Broadcast, Alive, LeaveCluster), FRAME_BYTES_MAX)


def encode_event(event: ClientEvent) -> bytes:
    """Encode an engine event as a complete frame, including its length prefix."""
    return _EVENT_CODEC.encode(event)


def encode_request(request: ClientRequest) -> bytes:
    """Encode a manager request as a complete frame, including its length prefix."""
    return _REQUEST_CODEC.encode(request)


def decode_event(body: bytes) -> ClientEvent:
    """Decode the body of a frame from the engine. Raise Malformed if it is invalid."""
    event: ClientEvent = _EVENT_CODEC.decode(body)
    return event


def decode_request(body: bytes) -> ClientRequest:
    """Decode the body of a frame from the manager. Raise Malformed if it is invalid."""
    request: ClientRequest = _REQUEST_CODEC.decode(body)
    return request


class FrameBuffer(message_frames.FrameBuffer):
    """Splits the byte stream between engine and manager into frames of at most FRAME_BYTES_MAX bytes."""

    def __init__(self) -> None:
        super().__init__(FRAME_BYTES_MAX)
