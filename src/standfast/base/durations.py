"""How long something took: as text, and as a histogram."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate
from typing import Any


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
