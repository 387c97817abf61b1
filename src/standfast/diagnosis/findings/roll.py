"""Finds a roll that has stopped, and waits for a person."""

from __future__ import annotations

from collections.abc import Iterator

from standfast.base.roll_record import Roll, describe_failure
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding

ROLL_STOPPED_CODE = "roll.stopped"
AFTER_FAILURE_ADVICE = Advice("mend the cause, or give the roll up with crm cluster roll cancel", ("crm cluster roll resume",))


def stopped_roll(roll: Roll | None, now_s: float) -> Iterator[Finding]:
    if roll is not None and (failure := describe_failure(roll, now_s)):
        yield Finding(ROLL_STOPPED_CODE, f"the roll has stopped at {roll.node}", AFTER_FAILURE_ADVICE, detail=failure)
