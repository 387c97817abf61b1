"""Tests of the protocol between engine and manager: messages round-trip, and invalid input raises only Malformed."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.byte_reader import Malformed
from standfast.base.ids import NodeId
from standfast.base.report import warning
from standfast.engine import engine_protocols
from standfast.engine.engine_contract import (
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
    Quorum,
    QuorumChanged,
    View,
    ViewId,
    ViewInstalled,
)

ONE, TWO = NodeId(2886729738), NodeId(2886729748)
QUORUM = Quorum(True, 2, 2, 2, "2 of 2 votes", ("Quorate",))
VIEW_ID = ViewId(7, ONE)
EVENTS: list[ClientEvent] = [
    ViewInstalled(View(VIEW_ID, (ONE, TWO), (TWO,), (), (ONE,)), QUORUM),
    ViewInstalled(View(VIEW_ID, (ONE,), (), (TWO,), None), QUORUM),
    QuorumChanged(QUORUM),
    BroadcastDelivered(VIEW_ID, 1, TWO, b"\x00\xffpayload"),
    MessagesBecameStable(VIEW_ID, 1),
    ClientAbsent(VIEW_ID, 2, TWO),
    MembershipConfirmed(1_500_000),
    CongestionChanged(True),
    EngineReportLogged(warning("engine.stalled", "this node stood still", "for 3 s")),
]
REQUESTS: list[ClientRequest] = [
    AttachManager(),
    AttachManager(accepts_fewer_confirmations=True),
    Broadcast(b"x" * 5000),
    Alive(),
    LeaveCluster(),
]


def bodies(frame: bytes) -> list[bytes]:
    return engine_protocols.FrameBuffer().feed(frame)


@pytest.mark.parametrize("event", EVENTS, ids=lambda e: type(e).__name__)
def test_engine_events_survive_an_encoding_round_trip(event: ClientEvent) -> None:
    assert [engine_protocols.decode_event(body) for body in bodies(engine_protocols.encode_event(event))] == [event]


@pytest.mark.parametrize("request_", REQUESTS, ids=lambda r: type(r).__name__)
def test_manager_requests_survive_an_encoding_round_trip(request_: ClientRequest) -> None:
    assert [engine_protocols.decode_request(body) for body in bodies(engine_protocols.encode_request(request_))] == [request_]


@given(st.lists(st.integers(1, 50), min_size=1, max_size=40))
def test_stream_split_at_any_point_yields_the_same_frames(cuts: list[int]) -> None:
    stream = b"".join(engine_protocols.encode_event(event) for event in EVENTS)
    buffer, out, at = engine_protocols.FrameBuffer(), [], 0
    for cut in [*cuts, len(stream)]:
        out += buffer.feed(stream[at : at + cut])
        at += cut
    out += buffer.feed(stream[at:])
    assert [engine_protocols.decode_event(body) for body in out] == EVENTS


@given(st.binary(max_size=200))
def test_random_frame_bodies_raise_nothing_other_than_malformed(data: bytes) -> None:
    for decode in (engine_protocols.decode_event, engine_protocols.decode_request):
        try:
            decode(data)
        except Malformed:
            continue


def test_oversized_frame_is_rejected_from_its_length_header_alone() -> None:
    with pytest.raises(Malformed):
        engine_protocols.FrameBuffer().feed((engine_protocols.FRAME_BYTES_MAX + 1).to_bytes(4, "big"))
