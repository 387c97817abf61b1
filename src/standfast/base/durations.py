"""Parses CIB durations (`20s`, `2min`), formats durations for people, and counts them in histograms."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate
from typing import Any

from standfast.base.cib_values import UINT_MAX

DURATION_DIGITS_MAX = 20
_DURATION_PATTERN = re.compile(r"\s*(\d+)[\d.]*\s*(.*)", re.DOTALL | re.ASCII)
_MS_CONVERSION_BY_UNIT_PREFIX = (("ms", 1, 1), ("us", 1, 1000), ("s", 1000, 1), ("m", 60_000, 1), ("h", 3_600_000, 1))
"""The prefix of each unit, with the factor and divisor that convert it to milliseconds. The first match wins."""


def parse_ms(text: str | None) -> int | None:
    """Parse a duration such as `20`, `20s`, `500ms`, `2min` or `1h` into milliseconds. Return None if it is invalid.

    This follows crm_get_msec in Pacemaker 2.1.5. A bare number means seconds, and decimal places are ignored. Only the start
    of the unit counts, in any letter case, so `10seconds` is 10 s and `1h30m` is one hour.
    """
    match = _DURATION_PATTERN.match(text or "")
    if match is None:
        return None
    digits, unit = match[1][:DURATION_DIGITS_MAX], match[2].lower()
    if not unit:
        return int(digits) * 1000
    return next(
        (int(digits) * factor // divisor for start, factor, divisor in _MS_CONVERSION_BY_UNIT_PREFIX if unit.startswith(start)),
        None,
    )


def interval_ms(text: str | None) -> int:
    """Convert a time with units, or an ISO 8601 duration, to milliseconds. Return 0 if it is missing or invalid."""
    if text is None:
        return 0
    if text.startswith("P"):
        from standfast.base.iso8601_dates import Duration, parse_duration

        return max(0, min(UINT_MAX, (parse_duration(text) or Duration()).approximate_s * 1000))
    value = parse_ms(text)
    return 0 if value is None or value < 0 else min(value, UINT_MAX)


def parse_duration_ms(text: str | None) -> int | None:
    """Parse a time with units or an ISO 8601 duration (`20`, `2min`, `PT1H`). Return None if it is missing or invalid."""
    return interval_ms(text) if text and text.startswith("P") else parse_ms(text)


def format_duration(ms: float) -> str:
    """Format a duration for people: 43 ms, 0.43 s, 12 s, 3 min 20 s, 2 h 5 min."""
    if ms < 100:
        return f"{ms:.0f} ms"
    if ms < 10_000:
        return f"{ms / 1000:.2f} s"
    seconds = round(ms / 1000)
    if seconds < 60:
        return f"{seconds} s"
    if seconds < 3600:
        return f"{seconds // 60} min {seconds % 60} s"
    return f"{seconds // 3600} h {seconds % 3600 // 60} min"


class DurationHistogram:
    """A Prometheus-style histogram of durations. It has one bucket for each upper bound and one for longer durations."""

    __slots__ = ("_bounds_s", "_counts", "_sum_s")

    def __init__(self, bounds_s: Sequence[float]) -> None:
        """Create an empty histogram. `bounds_s` must be in ascending order."""
        self._bounds_s = tuple(bounds_s)
        self._counts = [0] * (len(self._bounds_s) + 1)
        self._sum_s = 0.0

    def add(self, took_s: float) -> None:
        """Record one observed duration."""
        self._counts[bisect_left(self._bounds_s, took_s)] += 1
        self._sum_s += took_s

    def as_json(self) -> dict[str, Any]:
        """Return the cumulative count for each bound (`buckets`), the total `count` and the total `seconds`."""
        buckets = [[bound_s, count] for bound_s, count in zip(self._bounds_s, accumulate(self._counts), strict=False)]
        return {"buckets": buckets, "count": sum(self._counts), "seconds": round(self._sum_s, 6)}
