"""Counts view changes under a permanent partial fault: some pairs of nodes are cut off, cut one way, or lose many datagrams.

This module chooses a seed's fault. simulated_engine.py implements the links.

A cluster that was stable before the fault must become stable again. Totem does not (Corosync's issues #750, #760, #659). A run
reports the most view changes that any node saw within a minute, and the time from the fault to the last change.
"""

from __future__ import annotations

from enum import StrEnum
from itertools import combinations

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_S, NodeId
from standfast.engine.engine_contract import ViewInstalled
from standfast.engine.engine_effects import EngineEffect, ToClient
from standfast.sim.seeded_random import SeededRandom
from tests.sim.world.checked_engines import CheckedEngines

MINUTE_US = 60 * US_PER_S
CALM_BEFORE_US = 15 * US_PER_S
LOSSES = (50, 200, 400, 600, 700, 800, 900, 950)
"""The possible loss rates of a lossy link, in datagrams per 1,000."""


class Kind(StrEnum):
    """The kind of partial fault. With CUTS, each link works fully or not at all. With LOSS, some links also drop at random."""

    CUTS = "cuts"
    LOSS = "loss"


@dataclass(frozen=True, slots=True)
class TooManyViews:
    """The statistics of a cluster's view changes under one permanent fault."""

    fault: str
    worst_in_a_minute: int
    last_us: int


class PartialCutRun:
    """Runs one seed: starts a cluster, lets it settle, applies one permanent fault, and counts the view changes."""

    def __init__(self, seed: int, nodes: int, kind: Kind, *, is_checked: bool = True) -> None:
        self.world = CheckedEngines(seed, nodes, is_checked=is_checked)
        self._chance = SeededRandom(seed, f"partial/{kind}")
        self._kind = kind
        self._since_us = 0
        self._views: dict[NodeId, list[int]] = {node: [] for node in self.world.hosts}
        self._fault: list[str] = []

    def run(self, for_us: int) -> TooManyViews:
        """Start the cluster, apply the fault, and return the statistics of the following `for_us`."""
        w = self.world
        for node in w.hosts:
            w.start(node)
        w.run(CALM_BEFORE_US)
        self._since_us = w.now_us
        w.listeners.append(self._listen)
        for a, b in combinations(sorted(w.hosts), 2):
            self._break(a, b)
        w.run(for_us)
        worst = max(_densest(times) for times in self._views.values())
        last_us = max((max(times) for times in self._views.values() if times), default=0)
        return TooManyViews(" ".join(self._fault) or "none", worst, last_us)

    def _listen(self, now_us: int, node: NodeId, effect: EngineEffect) -> None:
        if isinstance(effect, ToClient) and isinstance(effect.event, ViewInstalled):
            self._views[node].append(now_us - self._since_us)

    def _break(self, a: NodeId, b: NodeId) -> None:
        drawn = self._chance.below(100)
        network = self.world.network
        if drawn < 44:
            ways = ((a, b), (b, a)) if drawn < 20 else ((a, b),) if drawn < 32 else ((b, a),)
            for source, target in ways:
                network.cut(source, target, 0)
                self._fault.append(f"{source}>{target}:cut")
        elif drawn < 64 and self._kind is Kind.LOSS:
            loss = self._chance.choice(LOSSES)
            for source, target in ((a, b), (b, a)) if self._chance.happens(500) else ((a, b),):
                network.lossy[source, target, 0] = loss
                self._fault.append(f"{source}>{target}:{loss}")


def _densest(times_us: list[int]) -> int:
    """Return the largest number of the sorted `times_us` that fall within one minute."""
    return max((sum(1 for other in times_us[i:] if other - at < MINUTE_US) for i, at in enumerate(times_us)), default=0)
