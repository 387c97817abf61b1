"""Formats the one-line summary of a simulated run.

Owns: the summaries. Does not own: the command line (__main__.py), the runs (engine_run.py for engines,
play_run.py for whole nodes).
"""

from __future__ import annotations

from standfast.base.ids import US_PER_S
from tests.sim.runs import engine_run, play_run


def engine_sentence(outcome: engine_run.Outcome) -> str:
    """Summarise a run of engines in one line."""
    p = outcome.plan
    state = outcome.failure or "held"
    faults = f"{outcome.faults} faults ({' '.join(p.kinds) or 'none'})"
    return (
        f"seed {p.seed}: {state} [{p.nodes} nodes, {p.links} links, loss {p.conditions.loss / 10} %, jitter"
        f" {p.conditions.jitter_us / 1000} ms, {faults}, {outcome.delivered} deliveries, {outcome.views} views,"
        f" {outcome.simulated_us / US_PER_S:.0f} s, trace {outcome.trace[:12]}]"
    )


def cluster_sentence(outcome: play_run.Outcome) -> str:
    """Summarise a run of whole nodes in one line."""
    p, trace = outcome.plan, outcome.trace and f", trace {outcome.trace[:12]}"
    return (
        f"seed {p.seed}: {outcome.failure or 'held'} [{p.settings.nodes} nodes, {outcome.faults} faults,"
        f" {outcome.takeovers} takeovers, {outcome.simulated_us / US_PER_S:.0f} s{trace}]"
    )
