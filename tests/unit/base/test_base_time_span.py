"""Tests that durations are parsed as in Pacemaker 2.1.5. The expected values come from its crm_simulate."""

from __future__ import annotations

import pytest

from standfast.base.durations import interval_ms, parse_duration_ms, parse_ms

READ = {
    "20": 20_000, "10S": 10_000, "10 s": 10_000, " 10": 10_000, "10sec": 10_000, "10seconds": 10_000, "1.5s": 1_000,
    "100msec": 100, "10Ms": 10, "10000us": 10, "2minutes": 120_000, "10mins": 600_000, "5m30": 300_000, "1m 30s": 60_000,
    "90min": 5_400_000, "1h": 3_600_000, "1H": 3_600_000, "1hour": 3_600_000, "1h30m": 3_600_000,
}  # fmt: skip
NONE = ("", "s", "1d", "1w", "1x", "-5s", "+5s", "soon")


@pytest.mark.parametrize("text", READ)
def test_duration_is_parsed_like_pacemaker_does(text: str) -> None:
    assert (parse_ms(text), interval_ms(text), parse_duration_ms(text)) == (READ[text],) * 3


@pytest.mark.parametrize("text", NONE)
def test_invalid_duration_yields_none_or_the_default(text: str) -> None:
    assert (parse_ms(text), interval_ms(text), parse_duration_ms(text)) == (None, 0, None)
