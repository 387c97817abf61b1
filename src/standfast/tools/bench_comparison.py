"""Compares Standfast with keepalived at equal failure detection timeouts: outages as ratios, and false failovers under load."""

from __future__ import annotations

import math
import statistics
from collections.abc import Mapping, Sequence

from standfast.base.dataclass import dataclass
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.side_by_side import FalseFailovers
from standfast.lab.tuned_stacks import EQUAL_SILENCE_PAIRS

MeasuredOutages = dict[tuple[str, str], list[float | None]]
"""The measured outages, by (name of the benchmarked setup, kind of measurement). None means that the service never recovered."""

OUTAGE_RATIO_GOALS = {"cut": 1.0, "move": 0.5}
"""The benchmark's goals: the highest acceptable ratio of Standfast's median outage to keepalived's, by kind of measurement."""


@dataclass(frozen=True, slots=True)
class OutageRatio:
    """Standfast's median outage divided by keepalived's. `ratio` is None if either of them never recovered."""

    measure: str
    tolerated_silence: str
    ratio: float | None
    goal: float

    @property
    def is_goal_met(self) -> bool:
        return self.ratio is not None and self.ratio <= self.goal


def median(values: Sequence[float | None]) -> float | None:
    """Return the median of measured outages. In the input and the result, None stands for an outage that never ended."""
    number = statistics.median(math.inf if value is None else value for value in values)
    return None if number == math.inf else number


def outage_ratios(values: MeasuredOutages) -> list[OutageRatio]:
    """Return Standfast's median outage relative to keepalived's, for each two measured setups with equal detection timeouts."""
    ratios = []
    for measure, goal in OUTAGE_RATIO_GOALS.items():
        for pair in EQUAL_SILENCE_PAIRS:
            ours, theirs = values.get((pair.ours, measure)), values.get((pair.theirs, measure))
            if ours and theirs:
                ours_s, theirs_s = median(ours), median(theirs)
                ratios.append(OutageRatio(measure, pair.title, ours_s / theirs_s if ours_s and theirs_s else None, goal))
    return ratios


def false_failover_limits(results: Mapping[str, FalseFailovers]) -> dict[str, int]:
    """Return how many false failovers the benchmark tolerates for each Standfast setup, by the setup's name.

    With default timeouts, Standfast may have none. With the same timeout as keepalived, it may have as many as keepalived had.
    """
    limits = {pair.ours: results[pair.theirs].count for pair in EQUAL_SILENCE_PAIRS if pair.theirs in results}
    limits[Standfast.name] = 0
    return {name: limit for name, limit in limits.items() if name in results}
