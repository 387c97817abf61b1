"""Compares our scheduler's summary, scores and graph with Pacemaker's regression cases, ignoring white space.

The cases are GPL-2.0-or-later data of another project, so they are not in this repository. cases_folder.py says
where they are. differs.txt lists each case that still differs, and in which parts. A case that has become equal
must be removed from the list.

`PYTHONPATH=. python tests/suite/test_suite_cases.py` counts the equal cases. Given case names, it shows their differences.
With `--accept` it rewrites the list, unless a part that was equal now differs.

The cases come from Pacemaker 3. Our status output keeps the wording of 2.1.5, which scripts parse, so such differences in
wording are ignored.

A graph is compared twice. The part "graph" checks actions, attributes and inputs, and ignores their numbering. The part
"bytes" also checks numbering and order, after Pacemaker's own normalisation.
"""

from __future__ import annotations

import difflib
import sys
from copy import deepcopy
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from lxml import etree

from standfast.compat.simulation_text import cib_warning_lines, simulation_lines
from standfast.scheduler.graph_xml_and_dot import transition_graph_xml
from standfast.scheduler.plan import schedule
from tests.differential.known import WORDINGS, starts_with
from tests.repeats import examples, repeats
from tests.suite.cases_folder import MISSING, SUITE
from tests.suite.graph_compare import difference, exact
from tests.suite.scheduler_cases import NOW_S, index, needs_suite, simulated
from tests.suite.simulation_text import score_lines

DIFFERS = Path(__file__).with_name("differs.txt")


@dataclass(frozen=True)
class Case:
    """The result of one case. `parts` maps each compared part to its diff, which is empty if the part is equal."""

    name: str
    parts: dict[str, list[str]]

    def wrong(self) -> list[str]:
        return [part for part, lines in self.parts.items() if lines]

    def difference(self) -> str:
        return "\n".join(line for part in self.wrong() for line in (f"== {self.name}: {part}", *self.parts[part][:200]))


def bare(lines: list[str]) -> list[str]:
    """Collapse white space, remove the padding inside parentheses, and drop empty lines."""
    words = (" ".join(line.split()).replace("( ", "(").replace(" )", ")") for line in lines)
    return [line for line in words if line]


def as_compared(lines: list[str]) -> list[str]:
    """Normalise the wording of a summary that has changed since Pacemaker 2.1.5."""
    for wording in WORDINGS:
        if not wording.is_ours:
            runs = groupby(map(wording.rewrite, lines), partial(starts_with, wording.unordered))
            lines = [line for sort, run in runs for line in (sorted(run) if sort else run)]
    return lines


def diff(expected: list[str], ours: list[str]) -> list[str]:
    if ["".join(line.split()) for line in expected] == ["".join(line.split()) for line in ours]:
        return []
    return list(difflib.unified_diff(expected, ours, "Pacemaker", "ours", lineterm="", n=1))


def run(name: str, arguments: list[str]) -> Case:
    root, found = simulated(name, arguments)
    assert found.plan is not None
    assert found.cluster is not None
    found.plan.graph.check()
    ours = transition_graph_xml(found.plan.graph, found.cluster)
    theirs = etree.parse(SUITE / "exp" / f"{name}.exp").getroot()
    graph = difference(theirs, ours)
    summary, scores = ((SUITE / kind / f"{name}.{kind}").read_text().splitlines() for kind in ("summary", "scores"))
    return Case(
        name,
        {
            "summary": diff(
                *(as_compared(bare(lines)) for lines in (summary, [*cib_warning_lines(root), *simulation_lines(found)]))
            ),
            "scores": diff(sorted(bare(scores)), sorted(bare(score_lines(found.plan)))),
            "graph": graph,
            "bytes": [] if graph else diff(exact(theirs), exact(ours)),
        },
    )


def listed() -> dict[str, list[str]]:
    """Read differs.txt, and return the parts that are known to differ for each case name."""
    lines = (line.split() for line in DIFFERS.read_text().splitlines() if not line.startswith("#"))
    return {words[0]: words[1:] for words in lines if words}


@pytest.mark.slow
@needs_suite
@pytest.mark.parametrize("name", repeats(sorted(index()), quick=160))
def test_scheduler_output_matches_pacemakers_regression_case(name: str) -> None:
    case = run(name, index()[name])
    known = listed().get(name, [])
    assert not set(case.wrong()) - set(known), case.difference()
    assert case.wrong() == known, f"{name} has become equal in more parts: run this file with --accept"


@pytest.mark.slow
@settings(max_examples=examples(60), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.integers(0, 10_000), st.lists(st.tuples(st.integers(0, 3), st.integers(0, 99_999), st.integers(0, 99)), max_size=20))
def test_mutated_pacemaker_cases_give_a_valid_graph(which: int, steps: list[tuple[int, int, int]]) -> None:
    """Drop or duplicate elements, and drop or change attributes. The scheduler must still return a consistent graph."""
    if not SUITE.is_dir():
        pytest.skip(MISSING)
    names = sorted(path.stem for path in (SUITE / "xml").glob("*.xml"))
    root = etree.parse(SUITE / "xml" / f"{names[which % len(names)]}.xml").getroot()
    for kind, where, other in steps:
        elements = [e for e in root.iter() if isinstance(e.tag, str) and e.getparent() is not None] or [root]
        element = elements[where % len(elements)]
        parent = element.getparent()
        attributes = sorted(str(name) for name in element.attrib)
        if kind == 0 and parent is not None and len(elements) > 20:
            parent.remove(element)
        elif kind == 1 and parent is not None:
            parent.append(deepcopy(element))
        elif attributes and kind == 2:
            del element.attrib[attributes[other % len(attributes)]]
        elif attributes:
            values = sorted(elements[(where * 7 + other) % len(elements)].attrib.values())
            element.set(attributes[other % len(attributes)], str(values[other % len(values)]) if values else "")
    schedule(root, NOW_S).graph.check()


def main() -> None:
    wanted = [name for name in sys.argv[1:] if not name.startswith("-")]
    known = listed()
    found = {name: run(name, arguments) for name, arguments in index().items() if not wanted or name in wanted}
    for case in found.values():
        if wanted or set(case.wrong()) - set(known.get(case.name, [])):
            print(case.difference())
    parts = ("summary", "scores", "graph", "bytes")
    counts = {part: sum(1 for case in found.values() if part not in case.wrong()) for part in parts}
    # The byte comparison is skipped if the graphs differ, so count those cases as unequal.
    counts["bytes"] -= len(found) - counts["graph"]
    print(f"{len(found)} cases; equal: " + ", ".join(f"{part} {count}" for part, count in counts.items()))
    if "--accept" in sys.argv and not wanted:
        worse = [case.name for case in found.values() if set(case.wrong()) - set(known.get(case.name, []))]
        if worse:
            sys.exit(f"not accepted: {' '.join(worse)}")
        comments = [line for line in DIFFERS.read_text().splitlines() if line.startswith("#")]
        lines = [" ".join((name, *found[name].wrong())) for name in sorted(found) if found[name].wrong()]
        DIFFERS.write_text("".join(f"{line}\n" for line in (*comments, *lines)))


if __name__ == "__main__":
    main()
