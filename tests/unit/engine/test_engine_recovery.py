"""Tests of fetching missing entries at the end of a view, over a network that drops large datagrams."""

from __future__ import annotations

from standfast.base.ids import NodeId
from standfast.engine.embedded.total_order import TotalOrderBroadcast
from standfast.engine.engine_contract import ViewId
from standfast.engine.engine_effects import StepOutput
from standfast.engine.packet_format import EntryKind, OrderedSegment

A, B = NodeId(1), NodeId(2)
VIEW = ViewId(5, A)


def test_messages_received_after_a_sequence_gap_do_not_trigger_another_retransmit_request() -> None:
    """Each fetch request returns many entries. Fetching again for every one of them would flood the sender."""
    ordering, output = TotalOrderBroadcast(B, 1000), StepOutput()
    ordering.install(0, output, VIEW, (A, B))
    ordering.freeze_delivery()
    assert not ordering.fetch_missing_entries(0, output, 60, A)
    output.drain()
    for seq in range(2, 50):
        ordering.on_entry(1, output, OrderedSegment(VIEW, seq, A, seq, EntryKind.DATA, is_last=True, data=b"small"))
    assert output.is_empty
    assert ordering.next_us is not None, "it asks when its patience ends"
