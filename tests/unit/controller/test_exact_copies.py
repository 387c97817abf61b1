"""Which requests of a database's machines the coordinator grants, and what a merge leaves of the right to rewind."""

from __future__ import annotations

import msgspec
import pytest

from standfast.base.data_record import Copies, DataRecord, Stamp, WriterFacts
from standfast.base.database_reports import Request
from standfast.controller.coordinator.exact_copies import with_request_granted

A, B, C = 1, 2, 3
GUARDED = Copies("db", (A, B), A, writer=WriterFacts(A, 5))


def granted(node: int, request: Request, known: Copies = GUARDED, *, is_exclusive: bool = True) -> Copies | None:
    return with_request_granted(known, node, request, {"a": A, "b": B, "c": C}, Stamp(0, 1, 5), is_exclusive=is_exclusive)


def record_of(entry: Copies, era: int, members: tuple[int, ...]) -> DataRecord:
    stamp = Stamp(0, era, 6)
    return DataRecord(stamp, members, entry.current, (msgspec.structs.replace(entry, stamp=stamp),))


def test_any_change_voids_the_requests_for_the_record_before_it() -> None:
    alone = granted(A, Request(5))
    assert alone.current == (A,)
    assert granted(A, Request(5, "b"), alone) is None
    assert granted(B, Request(alone.writer.serial), alone) is None


def test_successor_vouches_for_no_new_replica_and_writes_nothing_unasked_in_a_split() -> None:
    assert granted(B, Request(5, "c")) is None
    assert granted(B, Request(5), is_exclusive=False) is None
    assert granted(B, Request(5, "a")).current == (A, B)


@pytest.mark.parametrize(("members", "may_rewind"), [((A, B), True), ((A,), False), ((), False)])
def test_former_primary_is_not_rewound_if_it_has_dropped_its_successor_in_a_view_without_it(
    members: tuple[int, ...], *, may_rewind: bool
) -> None:
    unheard, successors = record_of(granted(A, Request(5)), 1, members), record_of(granted(B, Request(5)), 2, (B,))
    for merged in (unheard.merged_with(successors), successors.merged_with(unheard)):
        assert (merged.copies[0].current, bool(merged.copies[0].writer.superseded)) == ((B,), may_rewind)


def test_entry_of_level_7_has_no_writer_and_level_7_ignores_one() -> None:
    class CopiesOfLevel7(msgspec.Struct, array_like=True):
        resource: str
        current: tuple[int, ...]
        primary: int
        given_up: tuple[int, ...]
        identity: str
        stamp: Stamp

    stored = msgspec.msgpack.encode(msgspec.msgpack.decode(msgspec.msgpack.encode(GUARDED), type=CopiesOfLevel7))
    assert msgspec.msgpack.decode(stored, type=Copies) == Copies("db", (A, B), A)
