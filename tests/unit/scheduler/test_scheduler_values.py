"""Tests the scheduler's parsers for intervals, booleans, dates, versions and node names."""

from __future__ import annotations

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from standfast.base.cib_values import parse_int
from standfast.base.durations import interval_ms, parse_ms
from standfast.base.iso8601_dates import add_calendar_duration, date_spec_fields, parse_date
from standfast.base.rules import compare, compare_versions
from standfast.scheduler.cluster_options import ms_to_s, node_name_sort_key, parse_bool


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("10s", 10_000),
        ("10", 10_000),
        ("2min", 120_000),
        ("1h", 3_600_000),
        ("150ms", 150),
        ("2000us", 2),
        ("PT1M30S", 90_000),
        ("P1D", 86_400_000),
        ("P10S", 10_000),
        ("-5s", 0),
        ("soon", 0),
        ("", 0),
        (None, 0),
    ],
)
def test_interval_text_is_converted_to_milliseconds(text: str | None, expected: int) -> None:
    assert interval_ms(text) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("1970-01-01", 0),
        ("2005-020", 1_106_179_200),
        ("20050120T00:00:00Z", 1_106_179_200),
        ("2005-W03-4", 1_106_179_200),
        ("2005-01-20 01:00:00 +01:00", 1_106_179_200),
        ("2005-01-20T24:00", 1_106_265_600),
        ("20050120T0000Z and more", 1_106_179_200),
        ("2005-01-20, in winter", 1_106_179_200),
        ("2005-20", 1_106_179_200),
        ("epoch", 0),
        ("2005020", None),
        ("2005-366", None),
        ("2005-W03", None),
        ("2005W034", None),
        ("12:00", None),
        ("2005-13-01", None),
        ("2005-01-20 25:00", None),
        ("never", None),
        (None, None),
    ],
)
def test_iso8601_date_is_parsed_to_epoch_seconds_or_none(text: str | None, expected: int | None) -> None:
    assert parse_date(text) == expected


def test_time_without_a_zone_is_parsed_as_local_but_a_date_without_a_time_as_utc() -> None:
    hour = 3600
    assert parse_date("2005-01-20 01:00:00", hour) == 1_106_179_200
    assert parse_date("2005-01-20 01:00:00Z", hour) == 1_106_179_200 + hour
    assert parse_date("2005-01-20", hour) == 1_106_179_200
    assert date_spec_fields(1_106_179_200 - 1, hour)["hours"] == 0


def test_adding_a_month_to_31_january_gives_the_last_day_of_february() -> None:
    start = parse_date("2024-01-31")
    assert start is not None
    assert add_calendar_duration(start, 0, 1, 0) == parse_date("2024-02-29")
    assert add_calendar_duration(start, 1, 11, 60) == (parse_date("2025-12-31") or 0) + 60


def test_date_spec_fields_use_iso_weeks_at_the_turn_of_the_year() -> None:
    fields = date_spec_fields(parse_date("2005-01-01") or 0)
    assert (fields["weekyears"], fields["weeks"], fields["weekdays"], fields["yeardays"]) == (2004, 53, 6, 1)


def test_node_names_sort_numerically_and_ignore_case() -> None:
    assert sorted(["node10", "node2", "Node1", "a"], key=node_name_sort_key) == ["a", "Node1", "node2", "node10"]


def test_milliseconds_round_to_the_nearest_second_but_never_to_zero() -> None:
    assert [ms_to_s(ms) for ms in (0, 1, 499, 1499, 1500)] == [0, 1, 1, 1, 2]


@given(st.text())
@example("\x1f0")  # str.isspace() treats this separator as a space, but float() does not
def test_value_parsers_never_raise_on_arbitrary_text(text: str) -> None:
    parse_bool(text)
    parse_int(text)
    parse_ms(text)
    interval_ms(text)
    parse_date(text)
    node_name_sort_key(text)
    for kind in ("string", "integer", "number", "version"):
        compare(text, "1.5", kind)


def test_versions_compare_numerically_with_missing_parts_as_zero() -> None:
    assert compare_versions("3.10", "3.9.1") == 1
    assert compare_versions("1.0", "1") == 0
