"""Tests the result table of `./run bench openstack`: medians, goals and formatting."""

from __future__ import annotations

from benchmarks.openstack import Row, rows, shown


def test_benchmark_goal_is_missed_if_the_median_exceeds_it() -> None:
    row = Row("cold", "cold", "s", 1.0, [0.5, 0.9, 4.0])
    assert not row.is_missed
    assert shown(row) == ("0.90 s", "0.50 s .. 4.00 s", "1.00 s: reached")
    row.values.append(5.0)
    assert row.is_missed


def test_benchmark_row_without_values_does_not_miss_its_goal() -> None:
    assert shown(Row("x", "x", "", 0)) == ("-", "-", "")
    assert not Row("x", "x", "", 0).is_missed


def test_openstack_benchmark_goals_have_the_expected_values() -> None:
    goals = {key: row.goal for key, row in rows().items() if row.goal is not None}
    assert goals == {"cold_ratio": 1 / 3, "cold_calls": 10, "warm_calls": 1, "erased": 30.0, "writes_pairs": 0}
