"""A plan as the lines that crm_simulate prints, for comparisons with Pacemaker."""

from __future__ import annotations

from lxml import etree

from standfast.compat.simulation_text import _score_or_utilization_line, cib_warning_lines, simulation_lines
from standfast.scheduler.plan_result import Plan
from standfast.scheduler.simulate import Scenario, simulate


def simulate_and_format(cib: etree._Element, now_s: int) -> tuple[Plan, list[str]]:
    """Simulate the transition for `cib`, and return the plan and the lines that `crm_simulate -S` prints."""
    found = simulate(cib, Scenario(), now_s)
    assert found.plan is not None
    return found.plan, [*cib_warning_lines(cib), *simulation_lines(found)]


def score_lines(plan: Plan) -> list[str]:
    """Return the scores as `crm_simulate -sS -Q` prints them."""
    return [_score_or_utilization_line(score) for score in plan.scores]
