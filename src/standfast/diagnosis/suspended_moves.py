"""Tells the user which moves are yielding to health at the moment (scheduler/placement/yielding_moves.py)."""

from __future__ import annotations

from standfast.base.health_ties import HEALTHY_HOST_SCORE
from standfast.base.report import Report, Severity
from standfast.crm_language.move_constraints import PREFER
from standfast.diagnosis.explain.explain_resource import SchedulerInput, run_scheduler
from standfast.scheduler.placement.yielding_moves import MOVE_YIELDS_CODE

_MAY_HAVE_SUSPENDED_MOVE = "configuration/constraints[rsc_location[starts-with(@id, $pin)] and .//@score=$score]"


def suspended_moves(scheduler_input: SchedulerInput) -> list[Report]:
    """Return a warning for each suspended move. The scheduler is run only for a cluster that could have one."""
    if not scheduler_input.root.xpath(_MAY_HAVE_SUSPENDED_MOVE, pin=PREFER, score=str(HEALTHY_HOST_SCORE)):
        return []
    notices = run_scheduler(scheduler_input).plan.notices
    return [each._replace(severity=Severity.WARNING, where="") for each in notices if each.code == MOVE_YIELDS_CODE]
