"""Each excuse of the checker, and each cause of rule 4, accepts a history just inside its limit and none just outside.

tests/checker/limits.md explains the files in tests/checker/fences/.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.checker.causes import CAUSES_TO_FENCE, CAUSES_TO_STOP
from tests.checker.excuses import EXCUSES
from tests.checker.rules import Harm
from tests.checker.verdict import findings
from tests.checker.written_history import written_trace

ROOT = Path(__file__).parents[2]
CHECKER = ROOT / "tests/checker"
END_S = 1000
SIDES = "node", "resource", "time", "cause"
CAUSES = {Harm.NEEDLESS_STOP: CAUSES_TO_STOP, Harm.NEEDLESS_FENCING: CAUSES_TO_FENCE}
EXCUSE_NAMES = {name for excuses in EXCUSES.values() for name in excuses}
NUMBER = r"(?<![\w.])\d+(?:\.\d+)?"


@dataclass
class Fence:
    """A history that `name` accepts although it shows `harm`, and the changes that put it outside, each with its side."""

    name: str
    harm: Harm
    given: str = ""
    inside: str = ""
    limit: str = ""
    outside: list[tuple[str, str]] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.name}, {self.harm.name}"

    def reported(self, change: str = "") -> list[str]:
        """Return the findings of the fence's harm. `change` has additions ("+ STEP") and replacements ("OLD -> NEW")."""
        text = f"{self.given} | {self.inside}"
        for part in filter(None, change.split(" & ")):
            if part.startswith("+ "):
                text += f"; {part[2:]}"
            else:
                old, new = (side.strip() for side in part.split("->"))
                assert old in text, f"{self} has no {old!r}"
                text = text.replace(old, new)
        return [str(each) for each in findings(written_trace(*text.split("|")), END_S) if each.claim.harm is self.harm]


def read_fences() -> list[Fence]:
    fences = []
    for path in sorted((CHECKER / "fences").glob("*.txt")):
        for line in filter(None, (line.partition("#")[0].rstrip() for line in path.read_text().splitlines())):
            key, _, text = (part.strip() for part in line.strip().partition(" "))
            if not line.startswith(" "):
                name, harm = line.split(": ")
                fences.append(Fence(name, Harm[harm]))
            elif key in SIDES:
                fences[-1].outside.append((key, text))
            else:
                setattr(fences[-1], key, "; ".join(filter(None, [getattr(fences[-1], key), text])))
    return fences


def rows(page: str) -> dict[str, list[str]]:
    """Return the last cells of a page's rows by name. A row without a name belongs to the name above it."""
    found: dict[str, list[str]] = {}
    for first, last in re.findall(r"^\|([^|]*)\|.*\| ([^|]+) \|$", page, re.M):
        if first.strip():
            names = first.strip().split(", ")
        for name in names:
            found.setdefault(name, []).append(last)
    del found["name"]
    return found


def specified(section: str) -> dict[str, list[str]]:
    return rows((CHECKER / "limits.md").read_text().split(f"\n## {section}\n")[1].split("\n## ")[0])


FENCES = read_fences()


@pytest.mark.parametrize("fence", FENCES, ids=str)
def test_history_inside_a_fence_is_accepted_by_nothing_else(fence: Fence, monkeypatch: pytest.MonkeyPatch) -> None:
    assert fence.reported() == []
    monkeypatch.delitem(EXCUSES[fence.harm] if fence.name in EXCUSE_NAMES else CAUSES[fence.harm], fence.name)
    assert fence.reported()


@pytest.mark.parametrize("fence", FENCES, ids=str)
def test_histories_outside_a_fence_are_reported(fence: Fence) -> None:
    assert [(side, change) for side, change in fence.outside if not fence.reported(change)] == []


@pytest.mark.parametrize("name", sorted({*EXCUSE_NAMES, *CAUSES_TO_STOP, *CAUSES_TO_FENCE}))
def test_each_excuse_and_cause_is_fenced_on_all_sides(name: str) -> None:
    fences = [fence for fence in FENCES if fence.name == name]
    sides = {side for fence in fences for side, _ in fence.outside}
    if fences and all(fence.harm in (Harm.NEEDLESS_FENCING, Harm.LOST_CHANGE) for fence in fences):
        sides.add("resource")  # These harms hit a host or a change, and no resource.
    assert sides == set(SIDES)


def test_each_excuse_has_a_fence_for_each_rule_that_it_can_switch_off() -> None:
    def rule_of(harm: Harm) -> int:
        return (Harm.OUTAGE if harm.rule == Harm.MISDIRECTED.rule else harm).rule  # Rule 6 is rule 3 as the clients see it.

    fenced = {(fence.name, rule_of(fence.harm)) for fence in FENCES if fence.outside}
    assert {(name, rule_of(harm)) for harm, excuses in EXCUSES.items() for name in excuses} - fenced == set()


@pytest.mark.parametrize("fence", FENCES, ids=str)
def test_fence_quotes_the_published_time_and_exceeds_it_by_a_second_at_most(fence: Fence) -> None:
    for change in (change for side, change in fence.outside if side == "time"):
        assert fence.limit in (specified("Excuses") | specified("Causes"))[fence.name]
        for old, new in (part.split(" -> ") for part in change.split(" & ")):
            assert re.sub(NUMBER, "", old) == re.sub(NUMBER, "", new)
            numbers = zip(re.findall(NUMBER, old), re.findall(NUMBER, new), strict=True)
            assert max(round(abs(float(before) - float(after)), 6) for before, after in numbers) <= 1


def test_excuses_and_causes_are_exactly_the_rows_of_their_specification() -> None:
    assert specified("Excuses").keys() == EXCUSE_NAMES
    assert specified("Causes").keys() == {*CAUSES_TO_STOP, *CAUSES_TO_FENCE}


def test_each_excuse_that_can_cost_a_service_or_data_is_in_the_manual() -> None:
    costly = Harm.TWO_COPIES, Harm.TWO_HOLDERS, Harm.OUTAGE, Harm.NEEDLESS_STOP, Harm.NEEDLESS_FENCING, Harm.LOST_CHANGE
    names = {name for harm in (*costly, Harm.OLD_DATA) for name in EXCUSES[harm]}
    assert names <= rows((ROOT / "docs/development/rare-limits.md").read_text()).keys()
