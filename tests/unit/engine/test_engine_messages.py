"""Tests of the packet format between engines: records round-trip, and invalid input raises only Malformed."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.byte_reader import Malformed
from standfast.base.ids import NodeId
from standfast.engine.engine_contract import ViewId
from standfast.engine.packet_format import (
    FULL_PATIENCE_S,
    AcceptView,
    Ack,
    EntryKind,
    FetchSegments,
    Gossip,
    Heartbeat,
    Incarnation,
    InstallView,
    Leaving,
    MemberPreviousView,
    OrderedSegment,
    ReachabilityRow,
    Record,
    RecoverMissedMessages,
    RecoveryCompleted,
    RefuseView,
    StableSequenceNotice,
    SubmitSegment,
    ViewProposal,
    read_packet,
    write_packet,
    write_record,
)
from standfast.engine.quorum_settings import AnnouncedQuorumState

V, W = ViewId(7, NodeId(1)), ViewId(9, NodeId(1))
A, B, C = Incarnation(NodeId(1), 11), Incarnation(NodeId(2), 22), Incarnation(NodeId(300), 2**64 - 1)

RECORDS: tuple[Record, ...] = (
    Heartbeat(True, 1, 2, 3, V, W, 0xFFFF_FFFF),
    *(Heartbeat(False, 1, 2, 3, V, W, 0, patience_s) for patience_s in (1, FULL_PATIENCE_S - 1, FULL_PATIENCE_S)),
    Gossip(
        (
            ReachabilityRow(A, 3, (B, C), ViewId(7, NodeId(1)), (A, C)),
            ReachabilityRow(B, 1, ()),
            ReachabilityRow(C, 9, (A,), ViewId(7, NodeId(1)), (A, C)),
        )
    ),
    Gossip((ReachabilityRow(A, 3, (B,)), ReachabilityRow(B, 1, (A,), rank=3))),
    Gossip(()),
    ViewProposal(V, (A, B)),
    AcceptView(W, V, 17, AnnouncedQuorumState(1, 2, is_quorate=True)),
    RefuseView(V, W),
    RecoverMissedMessages(W, V, 20, NodeId(2)),
    RecoveryCompleted(W),
    InstallView(
        W,
        (
            MemberPreviousView(A, V, 20, AnnouncedQuorumState(1, 2)),
            MemberPreviousView(B, ViewId(0, NodeId(0)), 0, AnnouncedQuorumState(3, 4, is_waiting=True)),
        ),
    ),
    FetchSegments(V, 3, 9),
    SubmitSegment(V, 5, EntryKind.DATA, False, b"half a mess"),
    OrderedSegment(V, 6, NodeId(2), 5, EntryKind.ABSENT, True, b""),
    Ack(V, 6, ((8, 9), (12, 12))),
    StableSequenceNotice(V, 4),
    Leaving(False),
)


def test_every_record_type_survives_an_encoding_round_trip() -> None:
    packet = write_packet(42, [write_record(record) for record in RECORDS])
    assert read_packet(packet) == (42, list(RECORDS))


@pytest.mark.parametrize("record", RECORDS, ids=lambda record: type(record).__name__)
def test_truncated_packet_is_malformed(record: Record) -> None:
    packet = write_packet(42, [write_record(record)])
    for end in range(len(packet)):
        if end == 9:
            assert read_packet(packet[:end]) == (42, [])
            continue
        with pytest.raises(Malformed):
            read_packet(packet[:end])


@given(st.binary(max_size=200))
def test_random_packet_bytes_raise_nothing_other_than_malformed(data: bytes) -> None:
    with suppress(Malformed):
        read_packet(data)


@given(st.sampled_from(RECORDS), st.integers(0, 400), st.integers(1, 255))
def test_packet_with_a_changed_byte_is_malformed_or_decodes_to_a_valid_record(record: Record, at: int, change: int) -> None:
    packet = bytearray(write_packet(42, [write_record(record)]))
    packet[at % len(packet)] ^= change
    with suppress(Malformed):
        _, records = read_packet(bytes(packet))
        for each in records:
            assert read_packet(write_packet(1, [write_record(each)]))[1] == [each]


def test_view_number_above_the_limit_is_malformed() -> None:
    with pytest.raises(Malformed, match=r"view\.seq"):
        read_packet(write_packet(1, [write_record(RecoveryCompleted(ViewId(1 << 63, NodeId(1))))]))


@pytest.mark.parametrize("from_end", [8, 2], ids=["incarnation", "view"])
def test_gossip_row_with_an_index_beyond_its_table_is_malformed(from_end: int) -> None:
    record = bytearray(write_record(Gossip((ReachabilityRow(Incarnation(NodeId(1), 7), 0, ()),))))
    record[-from_end] = 1
    with pytest.raises(Malformed, match=r"gossip\.row"):
        read_packet(write_packet(1, [bytes(record)]))
