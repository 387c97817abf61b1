"""Tests of the durations and exit codes of `iso8601`."""

from __future__ import annotations

import pytest

from standfast.tools.pacemaker.iso8601 import main


@pytest.mark.parametrize(
    ("length", "told"),
    [
        ("P-1H", "-3600 seconds (1 hour)"),  # in Pacemaker, only minutes need the T
        ("PT1M", "60 seconds (1 minute)"),
        ("P1M", " 1 month "),
    ],
)
def test_iso8601_prints_a_parsed_duration(length: str, told: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["-D", length]) == 0
    assert capsys.readouterr().out == f"Duration: {told}\n"


def test_iso8601_compares_its_result_with_the_expected_date_in_utc() -> None:
    assert main(["-d", "2009-03-31 01:00:00 +01:00", "-D", "P-1M", "-E", "2009-02-28 00:00:00Z"]) == 0
    assert main(["-d", "2009-03-31 01:00:00 +01:00", "-D", "P-1M", "-E", "2009-02-28 01:00:00Z"]) == 1
