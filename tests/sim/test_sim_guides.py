"""Every choice that the guides offer works with every other (guides/choices.py), as the guides promise it (guides/story.py)."""

from __future__ import annotations

from itertools import product
from pathlib import Path
from unittest import mock

import pytest

from tests.repeats import repeats
from tests.sim.guides.choices import COMMANDS, FAULTS, Case, all_pairs, pairs_in, pairwise_cases
from tests.sim.guides.incidents import guide_incident
from tests.sim.guides.story import Story
from tests.sim.world.checked_cluster import ClusterSettings

pytestmark = pytest.mark.slow

MOVED_TO_A_SERVICE_THAT_DIES = Case("service unit=app runs=everywhere", command="move", fault="cannot-start")
CHECK_OF_A_SERVICE_THAT_RUNS_ONCE = Case("service unit=app runs=once", check="plain", fault="check-fails")
MENDS = {
    "standfast.scheduler.placement.stickiness_and_location_scores.yielding_pins": MOVED_TO_A_SERVICE_THAT_DIES,
    "standfast.processes.manager.checked_services": CHECK_OF_A_SERVICE_THAT_RUNS_ONCE,
}
"""The functions without which a case breaks a promise."""


def test_cases_cover_every_pair_of_choices() -> None:
    assert {pair for case in pairwise_cases() for pair in pairs_in(case)} == all_pairs()


def test_seeds_can_draw_every_command_and_fault_of_the_list() -> None:
    settings = ClusterSettings(setup="init", resources="vip+app+check")
    for command, fault in product(COMMANDS, FAULTS):
        incident = guide_incident(Case("", command=command, fault=fault), settings, 0)
        assert len(incident) > (2 if command == "none" else 3), "the cast, the command and the cleanup alone are no incident"


@pytest.mark.parametrize("case", repeats([[case] for case in pairwise_cases()], quick=2), ids=lambda row: row[0].name)
def test_combination_keeps_the_promises_of_the_guides(case: list[Case], tmp_path: Path) -> None:
    Story(case[0], tmp_path).play()


@pytest.mark.parametrize("mend", MENDS)
def test_case_that_once_cost_the_service_keeps_the_promises(mend: str, tmp_path: Path) -> None:
    Story(MENDS[mend], tmp_path).play()


@pytest.mark.thorough
@pytest.mark.parametrize("mend", MENDS)
def test_story_notices_a_missing_mend(mend: str, tmp_path: Path) -> None:
    with mock.patch(mend, return_value={}), pytest.raises(AssertionError, match="broken promise"):
        Story(MENDS[mend], tmp_path).play()
