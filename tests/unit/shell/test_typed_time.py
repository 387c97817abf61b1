"""Tests the parsing of times that users type, or copy from a log or from crmsh's manual."""

from __future__ import annotations

from datetime import datetime

import pytest

from standfast.base.report import Refused
from standfast.shell.past_decisions import parse_time

NOW = datetime(2026, 12, 21, 12, 0).astimezone()  # a Monday
NOW_S = int(NOW.timestamp())


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("03:12", "2026-12-21T03:12"),
        ("3:12:07", "2026-12-21T03:12:07"),
        ("14:00", "2026-12-20T14:00"),
        ("2:30am", "2026-12-21T02:30"),
        ("12am", "2026-12-21T00:00"),
        ("2pm", "2026-12-20T14:00"),
        ("2 PM", "2026-12-20T14:00"),
        ("2026-12-14", "2026-12-14T00:00"),
        ("2026-1-4 3:05:00", "2026-01-04T03:05"),
        ("2026/12/14 00:10", "2026-12-14T00:10"),
        ("2007/9/5 12:30", "2007-09-05T12:30"),
        ("09-sep-07 2:00", "2007-09-09T02:00"),
        ("Dec  7 03:12:07", "2026-12-07T03:12:07"),
        ("Dec 24 18:00", "2025-12-24T18:00"),
        ("Mon Dec 21 03:12:07 2026", "2026-12-21T03:12:07"),
        ("21 December 2026 3:12", "2026-12-21T03:12"),
        ("today", "2026-12-21T00:00"),
        ("yesterday", "2026-12-20T00:00"),
        ("yesterday 14:30", "2026-12-20T14:30"),
        ("sunday", "2026-12-20T00:00"),
        ("monday 8:00", "2026-12-14T08:00"),
        ("3 days", "2026-12-18T12:00"),
        ("2 hours ago", "2026-12-21T10:00"),
        ("12H", "2026-12-21T00:00"),
        ("-90min", "2026-12-21T10:30"),
        ("now", "2026-12-21T12:00"),
        (str(NOW_S - 60), "2026-12-21T11:59"),
    ],
)
def test_parse_time_accepts_common_time_formats(typed: str, meant: str) -> None:
    assert parse_time(typed, NOW_S) == int(datetime.fromisoformat(meant).timestamp())


def test_parse_time_honours_an_iso_8601_offset() -> None:
    assert parse_time("2026-11-22T03:12:00Z", NOW_S) == 1_795_317_120
    assert parse_time("2026-11-22 05:12+02:00", NOW_S) == 1_795_317_120


@pytest.mark.parametrize("typed", ["25:00", "whenever", "", "3:7:9:1", "13pm", "Feb 30", "dec", "21 12", "3:12 3:13", "-"])
def test_parse_time_refuses_invalid_text_with_exit_code_64(typed: str) -> None:
    with pytest.raises(Refused, match="is not a time") as refused:
        parse_time(typed, NOW_S)
    assert refused.value.exit_code == 64
