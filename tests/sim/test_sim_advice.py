"""Doctor's advice works when it is followed (advice/owner.py). `python -m tests.sim.advice 1-300` plays more days."""

from __future__ import annotations

from unittest import mock

import pytest

from tests.repeats import repeats
from tests.sim.advice.days import SCRIPTS, Day, draw_day
from tests.sim.advice.owner import BrokenRule
from tests.sim.advice.simulated_day import DoctoredCluster, SimulatedDay
from tests.sim.guides.choices import Case

pytestmark = pytest.mark.slow

ONCE, EVERYWHERE = (Case(script, check="plain") for script in SCRIPTS[:2])
MENDS = {
    "standfast.diagnosis.explain.remedies.Advisor._interrupted_by_recovery": Day(ONCE, "move", "check-fails"),
    "standfast.diagnosis.findings.outages.is_at_work": Day(EVERYWHERE, "none", "start"),
    "standfast.diagnosis.explain.remedies.Advisor._failure_where_data_is_current": Day(
        Case("redis"), "started-at-boot", "cannot-start"
    ),
    "standfast.diagnosis.explain.remedies.Advisor._recovery_of": Day(EVERYWHERE, "move", "cannot-start"),
    "standfast.diagnosis.explain.suggested_changes.make_all_data_current": Day(
        Case("redis", cluster="witness"), "move", "host-dies"
    ),
    "standfast.diagnosis.findings.nodes.is_being_fenced": Day(Case(SCRIPTS[0]), "fencing", "host-dies"),
}
"""The functions without which a day breaks a rule."""


def play(day: Day) -> None:
    SimulatedDay(day, DoctoredCluster(day.case)).play()


@pytest.mark.parametrize("day", repeats([[draw_day(seed)] for seed in range(1, 5)], quick=1), ids=lambda row: row[0].name)
def test_drawn_day_keeps_the_rules(day: list[Day]) -> None:
    play(day[0])


@pytest.mark.parametrize("mend", MENDS)
def test_day_that_once_misled_the_owner_keeps_the_rules(mend: str) -> None:
    play(MENDS[mend])


def test_start_where_an_unmanaged_service_has_failed_is_promised_only_as_an_attempt() -> None:
    play(Day(Case(SCRIPTS[1]), "unmanaged", "cannot-start"))


@pytest.mark.thorough
@pytest.mark.parametrize("mend", MENDS)
def test_owner_notices_a_missing_mend(mend: str) -> None:
    with mock.patch(mend, return_value=()), pytest.raises(BrokenRule):
        play(MENDS[mend])
