"""Shrinks a failing plan by removing faults, then nodes, then time, as long as the same invariant is violated.

The result is a plan whose text can be saved as a scenario.

Owns: the order and the number of attempts. Does not own: running a plan.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from standfast.base.ids import NodeId
from standfast.sim.simulated_engine import NetworkConditions
from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.run_plan import Fault, RunPlan

TRIES_MAX = 300


def kind_of(failure: str) -> str:
    """Return the violated rule or invariant (`R1`, `S5`, `L2`) or the exception type that a failure message names."""
    for word in failure.replace(":", " ").replace("(", " ").split():
        if len(word) in (2, 3) and word[0] in "RSL" and word[1:].isdigit():
            return word
    return failure.partition(":")[0]


def shrink(plan: RunPlan, failure: str, say: Callable[[str], None] = lambda _: None) -> tuple[RunPlan, str]:
    """Return a smaller plan that violates the same invariant, and its failure message."""
    search = _Search(plan, failure, say)
    search.faults()
    search.nodes()
    search.extras()
    search.time()
    search.faults()
    return search.plan, search.failure


class _Search:
    def __init__(self, plan: RunPlan, failure: str, say: Callable[[str], None]) -> None:
        self.plan, self.failure, self._say = plan, failure, say
        self._kind = kind_of(failure)
        self._tries = 0

    def _try(self, plan: RunPlan) -> bool:
        if self._tries >= TRIES_MAX:
            return False
        self._tries += 1
        outcome = ClusterRun(plan).play()
        if not outcome.failure or kind_of(outcome.failure) != self._kind:
            return False
        self.plan, self.failure = plan, outcome.failure
        self._say(f"{len(plan.faults)} faults, {plan.settings.nodes} nodes, {plan.safety_ms} ms: {outcome.failure}")
        return True

    def faults(self) -> None:
        """Remove faults in halves, then in quarters, and finally one by one (ddmin)."""
        size = max(1, len(self.plan.faults) // 2)
        while self.plan.faults:
            at = 0
            while at < len(self.plan.faults):
                left = self.plan.faults[:at] + self.plan.faults[at + size :]
                if not self._try(replace(self.plan, faults=left)):
                    at += size
            if size == 1:
                return
            size //= 2

    def nodes(self) -> None:
        """Remove the highest node and the faults that name it, for as long as the failure remains."""
        while self.plan.settings.nodes > 2:
            last = self.plan.settings.nodes
            named = [f for f in self.plan.faults if str(last) in f"{f.verb} {f.undo}".split()]
            left: tuple[Fault, ...] = tuple(f for f in self.plan.faults if f not in named)
            core = tuple(n for n in self.plan.core if n != NodeId(last))
            broken = tuple(verb for verb in self.plan.broken if str(last) not in verb.split())
            settings = replace(self.plan.settings, nodes=last - 1)
            if len(core) <= (last - 1) // 2 or not self._try(
                replace(self.plan, settings=settings, faults=left, core=core, broken=broken)
            ):
                return

    def extras(self) -> None:
        """Try simpler settings: a perfect network, one link, one client, one resource, clocks without drift."""
        if self.plan.conditions != NetworkConditions():
            self._try(replace(self.plan, conditions=NetworkConditions()))
        for name, value in (("ppm", 0), ("links", 1), ("clients", 1), ("resources", "vip"), ("wait_for_all", False)):
            if getattr(self.plan.settings, name) != value:
                self._try(replace(self.plan, settings=replace(self.plan.settings, **{name: value})))  # type: ignore[arg-type]

    def time(self) -> None:
        """Try to end the safety phase soon after the last fault."""
        last = max((max(f.at_ms, f.until_ms) for f in self.plan.faults), default=4_000) + 500
        for safety_ms in (last, last + 3_000):
            if safety_ms < self.plan.safety_ms and self._try(replace(self.plan, safety_ms=safety_ms)):
                return
