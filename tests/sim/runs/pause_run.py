"""Counts how often a pause of up to a second is mistaken for a node failure, on a network with loss and jitter.

This module chooses the network conditions and the pauses. simulated_engine.py implements the links.
"""

from __future__ import annotations

import json
from dataclasses import asdict

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.engine.engine_contract import ViewInstalled
from standfast.engine.engine_effects import EngineEffect, ToClient
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import NetworkConditions
from tests.sim.world.checked_engines import CheckedEngines

PAUSE_MS_MAX = 1_000
SETTLE_US = 10 * US_PER_S
APART_US = 5 * US_PER_S
"""Views that lack a member count as one loss if they are installed within this time of the first one."""


@dataclass(frozen=True, slots=True)
class Counted:
    """The counts of one run. `losses` is the number of pauses that were mistaken for a node failure."""

    simulated_us: int
    pauses: int
    losses: int


class BadCounts(Exception):
    """The tally file is invalid, so the count cannot be continued. The message says why."""


@dataclass(slots=True)
class Counts:
    """The totals of several runs of one simulated hour each.

    Every hour has its own seed, so no run is counted twice. `seconds` is CPU time. `lost` lists the seeds of the hours in
    which a pause was mistaken for a node failure.
    """

    next_seed: int
    hours: int = 0
    pauses: int = 0
    losses: int = 0
    seconds: float = 0.0
    lost: tuple[int, ...] = ()

    def count(self, counted: Counted, seconds: float) -> None:
        """Add the counts of one simulated hour, and advance to the next seed."""
        self.hours += 1
        self.pauses += counted.pauses
        self.losses += counted.losses
        self.seconds = round(self.seconds + seconds, 1)
        if counted.losses:
            self.lost += (self.next_seed,)
        self.next_seed += 1

    def text(self) -> str:
        """Return the totals as JSON, for the tally file."""
        return json.dumps(asdict(self)) + "\n"

    def sentence(self) -> str:
        """Return a one-line summary of the totals."""
        rate = self.hours / max(self.seconds, 0.1) * 3600
        where = f" (hours with seed {', '.join(map(str, self.lost))})" if self.lost else ""
        return f"{self.hours} h: {self.pauses} pauses, {self.losses} taken for a death{where}, {rate:.0f} x real time"


def read_counts(text: str) -> Counts:
    """Parse the output of `Counts.text`. Raise BadCounts if it is invalid."""
    try:
        kept = json.loads(text)
        counts = Counts(**{**kept, "lost": tuple(kept["lost"]), "seconds": float(kept["seconds"])})
    except (ValueError, TypeError, KeyError, RecursionError) as bad:
        raise BadCounts(f"not a tally of pauses: {bad}") from None
    numbers = (counts.next_seed, counts.hours, counts.pauses, counts.losses, *counts.lost)
    if any(type(number) is not int or number < 0 for number in numbers) or not 0 <= counts.seconds < float("inf"):
        raise BadCounts("not a tally of pauses: a count is not a number")
    return counts


class PauseRun:
    """A cluster on a network with 5 % loss and 50 ms jitter. About every `every_s`, one engine is paused for 1 ms to 1 s."""

    def __init__(self, seed: int, nodes: int, every_s: int, *, is_checked: bool = False) -> None:
        conditions = NetworkConditions(delay_us=500, jitter_us=50 * US_PER_MS, loss=50)
        self.world = CheckedEngines(seed, nodes, conditions=conditions, is_checked=is_checked)
        self._chance = SeededRandom(seed, "pauses")
        self._every_us = every_s * US_PER_S
        self._pauses = self._losses = 0
        self._lost_us = -APART_US
        for node in self.world.hosts:
            self.world.start(node)
        self.world.run(SETTLE_US)
        self.world.listeners.append(self._listen)
        self._next()

    def run(self, for_us: int) -> Counted:
        """Simulate `for_us` more, and return the counts since the cluster settled."""
        self.world.run(for_us)
        return Counted(self.world.now_us - SETTLE_US, self._pauses, self._losses)

    def _next(self) -> None:
        self.world.at(self._chance.between(self._every_us // 2, self._every_us * 3 // 2), self._pause)

    def _pause(self) -> None:
        node = NodeId(1 + self._chance.below(len(self.world.hosts)))
        self._pauses += 1
        self.world.pause(node)
        self.world.at(self._chance.between(1, PAUSE_MS_MAX) * US_PER_MS, lambda: self._resume(node))

    def _resume(self, node: NodeId) -> None:
        self.world.resume(node)
        self._next()

    def _listen(self, now_us: int, _: NodeId, effect: EngineEffect) -> None:
        if not isinstance(effect, ToClient) or not isinstance(effect.event, ViewInstalled):
            return
        if len(effect.event.view.members) < len(self.world.hosts) and now_us - self._lost_us >= APART_US:
            self._losses += 1
            self._lost_us = now_us
