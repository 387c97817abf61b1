"""Tests that the scheduler iterates over a hash table of nodes in the same order as Pacemaker.

The expected orders were recorded from GLib 2.74 with Pacemaker's hash function (pcmk__str_hash).
"""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.scheduler.placement.glib_hash_order import keys_in_glib_hash_order

NODES = [f"node{number}" for number in range(1, 17)]
GIVEN = (
    (["1", "2", "3"], "1 3 2"),
    (["Beta-id", "node2-id"], "node2-id Beta-id"),
    (["alpha", "Beta", "node1", "node2", "node3", "node10"], "Beta node2 node10 node1 node3 alpha"),
    (["knoten-ä", "knoten-ö", "knoten-ü"], "knoten-ü knoten-ä knoten-ö"),
    # With this many keys, GLib resizes the table once.
    ([str(number) for number in range(98, 112)], "108 101 107 100 106 99 105 98 104 110 103 109 102 111"),
    (NODES, " ".join(f"node{n}" for n in (10, 13, 3, 16, 6, 9, 11, 1, 14, 4, 7, 12, 2, 15, 5, 8))),
)


@pytest.mark.parametrize(("keys", "order"), GIVEN)
def test_hash_table_order_matches_the_order_recorded_from_glib(keys: list[str], order: str) -> None:
    assert keys_in_glib_hash_order(keys) == order.split()


@given(st.lists(st.text(min_size=1), unique=True, max_size=300))
def test_hash_table_order_contains_every_key_exactly_once(keys: list[str]) -> None:
    assert sorted(keys_in_glib_hash_order(keys)) == sorted(keys)


def test_glib_hash_order_of_7000_keys_contains_every_key() -> None:
    keys = [str(number) for number in range(7000)]
    assert sorted(keys_in_glib_hash_order(keys)) == sorted(keys)
