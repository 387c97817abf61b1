"""Sets of moments, with which the checker's rules are written."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from math import inf

INSTANT_S = 1e-7
"""The length that an event is given, so that it is a period too. No rig's clock resolves it."""


class Times:
    """A set of moments in seconds. Invariant: its periods are half-open, not empty, sorted, and do not touch."""

    def __init__(self, periods: Iterable[tuple[float, float]] = ()) -> None:
        self._periods: list[tuple[float, float]] = []
        for begin_s, end_s in sorted(periods):
            if self._periods and begin_s <= self._periods[-1][1]:
                self._periods[-1] = self._periods[-1][0], max(end_s, self._periods[-1][1])
            elif begin_s < end_s:
                self._periods.append((begin_s, end_s))

    def __iter__(self) -> Iterator[tuple[float, float]]:
        return iter(self._periods)

    def __len__(self) -> int:
        return len(self._periods)

    def __contains__(self, at_s: float) -> bool:
        return any(begin_s <= at_s < end_s for begin_s, end_s in self)

    @classmethod
    def _of_sorted(cls, periods: list[tuple[float, float]]) -> Times:
        """Return a set of periods that already keep the invariant."""
        times = cls()
        times._periods = periods
        return times

    def __invert__(self) -> Times:
        gaps = zip([-inf, *self.ends], [*self.begins, inf], strict=True)
        return Times._of_sorted([(begin_s, end_s) for begin_s, end_s in gaps if begin_s < end_s])

    def __or__(self, other: Times) -> Times:
        return Times(self._periods + other._periods) if self._periods and other._periods else self or other

    def __and__(self, other: Times) -> Times:
        ours, theirs, shared = self._periods, other._periods, []
        our_index = their_index = 0
        while our_index < len(ours) and their_index < len(theirs):
            (our_begin_s, our_end_s), (their_begin_s, their_end_s) = ours[our_index], theirs[their_index]
            if our_begin_s < their_end_s and their_begin_s < our_end_s:
                shared.append((max(our_begin_s, their_begin_s), min(our_end_s, their_end_s)))
            if our_end_s < their_end_s:
                our_index += 1
            else:
                their_index += 1
        return Times._of_sorted(shared)

    def __sub__(self, other: Times) -> Times:
        return self & ~other if self._periods and other._periods else self

    @property
    def begins(self) -> list[float]:
        return [begin_s for begin_s, _ in self]

    @property
    def ends(self) -> list[float]:
        return [end_s for _, end_s in self]

    @property
    def seconds(self) -> float:
        return sum(end_s - begin_s for begin_s, end_s in self)

    def after(self, seconds: float, not_counting: Iterable[tuple[float, float]] = ()) -> Times:
        """Return each period without its first `seconds`, on a clock that stands still during `not_counting`."""
        return Times((_later_s(begin_s, seconds, not_counting), end_s) for begin_s, end_s in self)

    def first(self, seconds: float) -> Times:
        """Return the first `seconds` of each period."""
        return self - self.after(seconds)

    def touching(self, other: Times) -> Times:
        """Return those whole periods that share a moment with `other`."""
        shared = (self & other).begins
        return Times((begin_s, end_s) for begin_s, end_s in self if any(begin_s <= at_s < end_s for at_s in shared))

    def bridged(self, seconds: float) -> Times:
        """Return the periods, with the gaps of up to `seconds` between them filled."""
        return self | Times((begin_s, end_s) for begin_s, end_s in ~self if end_s - begin_s <= seconds)

    def extended(self, seconds: float, not_counting: Iterable[tuple[float, float]] = ()) -> Times:
        """Return each period lengthened by `seconds`, on a clock that stands still during `not_counting`."""
        return Times((begin_s, _later_s(end_s, seconds, not_counting)) for begin_s, end_s in self)


def _later_s(at_s: float, seconds: float, not_counting: Iterable[tuple[float, float]]) -> float:
    """Return the last moment at which a clock that stands still during `not_counting` has run for `seconds` since `at_s`."""
    until_s = at_s + seconds
    for paused_s, resumed_s in not_counting:
        if paused_s <= until_s and resumed_s > at_s:
            until_s = resumed_s + (until_s - max(paused_s, at_s)) if until_s < inf and resumed_s < inf else inf
    return until_s


NEVER = Times()
ALWAYS = ~NEVER


def union(parts: Iterable[Times]) -> Times:
    return Times(period for part in parts for period in part)


def instants(moments_s: Iterable[float]) -> Times:
    return Times((at_s, at_s + INSTANT_S) for at_s in moments_s)


def between(begins_s: Iterable[float], ends_s: Iterable[float]) -> Times:
    """Return the periods from each of `begins_s` to the next of `ends_s`."""
    ends = [*sorted(ends_s), inf]
    return Times((at_s, ends[bisect_right(ends, at_s)]) for at_s in begins_s if at_s < inf)
