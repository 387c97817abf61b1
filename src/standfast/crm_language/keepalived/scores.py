"""Turns VRRP's election into location scores.

In VRRP the MASTER stays until a host that is not in FAULT, and that may preempt, has a strictly higher effective priority. Here a
host's score is 1000 times its effective priority, a FAULT is a ban, and a stickiness below 1000 settles a tie for the holder.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import Enum, auto
from itertools import product
from typing import NamedTuple

from standfast.agents.notify.parameters import OWNER_PRIORITY, Track, limit_priority

SCORE_PER_PRIORITY = 1000
CLAIM_SCORE = (OWNER_PRIORITY + 1) * SCORE_PER_PRIORITY
"""The score of each host that may preempt, if some may not. It outweighs every difference of priorities."""
TIE_STICKINESS = 500
NOPREEMPT_STICKINESS = 500_000
"""Outweighs every difference of priorities. It is finite, so that `crm resource move` still works."""
LIMITED_WEIGHTS_MAX = 6
"""The most weighted checks on one host for which the import reproduces keepalived's clamping of the priority to 1..254.

Each combination of check results that leaves this range needs its own rule, so the number of rules grows exponentially.
"""
SUMMED_WEIGHTS_MAX = 480
"""The largest sum of weights that may stand in separate rules. With a priority and a claim, more could reach INFINITY."""


class Candidate(NamedTuple):
    """One host's part in the election."""

    priority: int
    tracks: tuple[Track, ...]
    is_nopreempt: bool
    preempt_delay_ms: int

    @property
    def weights(self) -> list[Track]:
        return [track for track in self.tracks if track.weight]

    @property
    def lowest_sum(self) -> int:
        return sum(track.weight for track in self.tracks if track.weight < 0)

    @property
    def highest_sum(self) -> int:
        return sum(track.weight for track in self.tracks if track.weight > 0)

    @property
    def can_leave_range(self) -> bool:
        sums = (self.lowest_sum, self.highest_sum)
        return any(limit_priority(self.priority, total) != self.priority + total for total in sums)

    def can_outrank(self, other: Candidate) -> bool:
        return limit_priority(self.priority, self.highest_sum) > limit_priority(other.priority, other.lowest_sum)


class Preemption(Enum):
    """When a host with a higher priority takes the service from a living holder."""

    ALWAYS = auto()
    NEVER = auto()
    BY_CLAIM = auto()  # It depends on the host or on time, so ocf:standfast:notify says when.


def find_preemption(candidates: Mapping[str, Candidate]) -> Preemption:
    """Return the simplest way to express the hosts' settings. Those of a host that can never outrank another do not matter."""
    challengers = [
        candidate
        for host, candidate in candidates.items()
        if len(candidates) == 1 or any(candidate.can_outrank(other) for name, other in candidates.items() if name != host)
    ]
    if not any(each.is_nopreempt or each.preempt_delay_ms for each in challengers):
        return Preemption.ALWAYS
    return Preemption.NEVER if all(each.is_nopreempt for each in challengers) else Preemption.BY_CLAIM


class Rule(NamedTuple):
    """A location rule: `score` applies on a host where each (attribute, value) in `results` holds."""

    score: str
    results: tuple[tuple[str, str], ...]


def rules_for_checks(candidate: Candidate) -> Iterator[Rule]:
    """Yield the rules that add a host's weights to the score of its priority, and that ban the host during a FAULT."""
    weights = candidate.weights
    is_summed = max(candidate.highest_sum, -candidate.lowest_sum) <= SUMMED_WEIGHTS_MAX or len(weights) > LIMITED_WEIGHTS_MAX
    for track in candidate.tracks:
        if is_summed or not track.weight:
            yield Rule(str(track.weight * SCORE_PER_PRIORITY) if track.weight else "-inf", ((track.attribute, track.value),))
    if not candidate.can_leave_range or len(weights) > LIMITED_WEIGHTS_MAX:
        return
    # keepalived keeps the sum between 1 and 254. That makes ties, and a negative score would even be a ban.
    for values in product("01", repeat=len(weights)):
        total = sum(track.weight for track, value in zip(weights, values, strict=True) if value == track.value)
        if correction := limit_priority(candidate.priority, total) - candidate.priority - (total if is_summed else 0):
            results = tuple((track.attribute, value) for track, value in zip(weights, values, strict=True))
            yield Rule(str(correction * SCORE_PER_PRIORITY), results)
