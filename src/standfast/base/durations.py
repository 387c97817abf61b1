"""Durations: parsed as the CIB writes them (`20s`, `2min`), worded for people, and counted in a histogram."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate
from typing import Any

DIGITS_MAX = 20
_SPAN = re.compile(r"\s*(\d+)[\d.]*\s*(.*)", re.DOTALL | re.ASCII)
_UNITS = (("ms", 1, 1), ("us", 1, 1000), ("s", 1000, 1), ("m", 60_000, 1), ("h", 3_600_000, 1))
"""(beginning, factor, divisor) to milliseconds, in the order in which they are tried."""


def parse_ms(text: str | None) -> int | None:
    """`20`, `20s`, `500ms`, `2min` or `1h` in milliseconds; None for anything else.

    As in Pacemaker 2.1.5 (crm_get_msec): a bare number is seconds, decimal places are ignored, and only the beginning of the unit
    counts, in any letter case. So `10seconds` is 10 s, and `1h30m` is one hour.
    """
    match = _SPAN.match(text or "")
    if match is None:
        return None
    digits, unit = match[1][:DIGITS_MAX], match[2].lower()
    if not unit:
        return int(digits) * 1000
    return next((int(digits) * factor // divisor for start, factor, divisor in _UNITS if unit.startswith(start)), None)


def duration(ms: float) -> str:
    """A duration for people: 43 ms, 0.43 s, 12 s, 3 min 20 s, 2 h 5 min."""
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


class DurationCounts:
    """A histogram in Prometheus' sense. Invariant: there is one count for each bound, and one for what took longer."""

    __slots__ = ("_bounds_s", "_counts", "_sum_s")

    def __init__(self, bounds_s: Sequence[float]) -> None:
        """`bounds_s` grow."""
        self._bounds_s = tuple(bounds_s)
        self._counts = [0] * (len(self._bounds_s) + 1)
        self._sum_s = 0.0

    def add(self, took_s: float) -> None:
        """It has happened once more."""
        self._counts[bisect_left(self._bounds_s, took_s)] += 1
        self._sum_s += took_s

    def as_json(self) -> dict[str, Any]:
        """`buckets`: [bound, how often it took no longer], for each bound; `count` and `seconds` of all."""
        buckets = [[bound_s, count] for bound_s, count in zip(self._bounds_s, accumulate(self._counts), strict=False)]
        return {"buckets": buckets, "count": sum(self._counts), "seconds": round(self._sum_s, 6)}
