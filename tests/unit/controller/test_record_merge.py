"""Which entries count when the data records of two partitions meet."""

from __future__ import annotations

import pytest

from standfast.base.data_record import Copies, DataRecord
from standfast.controller.coordinator.current_copies import Partition, next_record, recorded_copies
from standfast.scheduler.old_data import ResourceWithData

A, B = 1, 2
BOTH = frozenset({A, B})
DATABASES = tuple(ResourceWithData((name,), has_primary=True, nodes=BOTH) for name in ("orders", "stock"))
WHOLE = Partition(4, BOTH, BOTH, BOTH)


def alone(node: int, view_seq: int = 5, *, is_exclusive: bool = False) -> Partition:
    return Partition(view_seq, BOTH, frozenset({node}), frozenset({node}), is_exclusive=is_exclusive)


def changed(record: DataRecord, partition: Partition, *entries: Copies, **names: tuple[str, ...]) -> DataRecord:
    copies = recorded_copies(record, DATABASES) | {each.resource: each for each in entries}
    return next_record(record, copies, partition, DATABASES, **names)


def current_after_merge(one: DataRecord, other: DataRecord) -> dict[str, tuple[int, ...]]:
    merged = one.merged_with(other)
    assert merged == other.merged_with(one)
    assert merged.merged_with(one) is merged.merged_with(other) is merged
    assert set(merged.complete) <= BOTH.intersection(*(each.current for each in merged.copies))
    return {each.resource: each.current for each in merged.copies}


BEFORE = changed(DataRecord(), WHOLE, Copies("orders", (A, B), A), Copies("stock", (A, B), B))
B_SERVES_ALONE = changed(BEFORE, alone(B), Copies("stock", (B,), B))


def test_each_side_keeps_the_entry_of_the_database_that_it_served() -> None:
    on_a = changed(BEFORE, alone(A), Copies("orders", (A,), A))
    assert current_after_merge(on_a, B_SERVES_ALONE) == {"orders": (A,), "stock": (B,)}


def test_old_data_accepted_for_one_database_does_not_count_for_another() -> None:
    on_a = changed(BEFORE, alone(A), Copies("orders", (A,), given_up=(B,)), accepted=("orders",))
    assert current_after_merge(on_a, B_SERVES_ALONE) == {"orders": (A,), "stock": (B,)}


def test_accepted_old_data_wins_even_if_the_entry_said_so_before() -> None:
    on_a = changed(BEFORE, alone(A, view_seq=9), Copies("stock", (A,), A))
    on_b = changed(B_SERVES_ALONE, alone(B), accepted=("stock",))
    assert current_after_merge(on_a, on_b)["stock"] == (B,)


@pytest.mark.parametrize("view_seq", [5, 9])
def test_takeover_beats_the_primary_that_merely_went_on(view_seq: int) -> None:
    on_a = changed(BEFORE, alone(A, view_seq), Copies("stock", (A,), A))
    assert current_after_merge(on_a, B_SERVES_ALONE)["stock"] == (A,)


def test_record_that_reached_only_the_lost_node_loses_to_the_only_partition_that_could_act() -> None:
    a_is_behind = changed(BEFORE, WHOLE, Copies("stock", (B,), B))
    on_a = changed(a_is_behind, WHOLE, Copies("stock", (A, B), B))
    on_b = changed(a_is_behind, alone(B, is_exclusive=True))
    assert current_after_merge(on_a, on_b)["stock"] == (B,)


@pytest.mark.parametrize(("last_common_view", "remembered_view"), [(4, 4), (4, 0), (8, 8)])
def test_record_that_reached_only_the_replica_loses_to_the_side_that_serves_on(
    last_common_view: int, remembered_view: int
) -> None:
    a_is_behind = changed(BEFORE, WHOLE, Copies("stock", (B,), B))
    on_a = changed(a_is_behind, WHOLE._replace(view_seq=last_common_view), Copies("stock", (A, B), B))
    on_a = changed(on_a, alone(A, last_common_view + 1), Copies("orders", (A,), A), served=("orders",))
    side_of_b = alone(B, last_common_view + 1)._replace(exclusive_view_seq=remembered_view)
    on_b = changed(a_is_behind, side_of_b, served=("stock",))
    assert current_after_merge(on_a, on_b) == {"orders": (A,), "stock": (B,)}
    assert changed(on_b, side_of_b, served=("stock",)) is on_b


def test_takeover_beats_a_primary_that_went_on_through_many_views() -> None:
    on_a = changed(BEFORE, alone(A), Copies("stock", (A,), A), served=("stock",))
    on_b = BEFORE
    for view_seq, entry in enumerate((Copies("orders", (B,), A), Copies("stock", (B,), B)), start=20):
        on_b = changed(on_b, alone(B, view_seq)._replace(exclusive_view_seq=4), entry, served=("stock",))
    assert current_after_merge(on_a, on_b)["stock"] == (A,)


def test_entry_that_the_newer_record_has_dropped_does_not_return() -> None:
    assert current_after_merge(next_record(BEFORE, {}, WHOLE, ()), BEFORE) == {}
