"""Tests that the demo's final summary fits the terminal, and the demo on simulated hosts."""

from __future__ import annotations

from types import SimpleNamespace
from typing import cast

import pytest
from rich.console import Console

from standfast.lab.demo_steps import Demonstration, DemoStep, Listener, OpenStackDemonstration
from standfast.lab.simulated_demo import SimulatedDemonstration
from standfast.tools.demo import summary_that_fits_terminal

ONE, TWO = "test-node-1", "test-node-2"
DETAILS = (
    "both online after 0.5 s",
    "served 0.3 s after the command was typed",
    "that host dropped the address in 24 ms; the gap is mostly detection time",
    "its kernel kept answering for 1.2 s, then dropped the address",
    "test-node-1 has 172.16.0.100; 0 answers in 3 s, the switch has dropped 1497 packets: the address is dead",
)


def played(kind: type[Demonstration]) -> Demonstration:
    """Return a fake finished demo with the real step titles of `kind`. Every second step has a detail text, and some of these
    texts are long.
    """
    titles = [title for title, _ in kind._demo_steps(cast("Demonstration", _AnyMethod()))]
    steps = []
    for at, title in enumerate(titles):
        detail = DETAILS[at // 2] if at % 2 == 0 else ""
        steps.append(DemoStep(title, [(ONE, f"crm configure load update /root/{at}.crm")], 0.464, TWO, detail, is_done=True))
    return cast("Demonstration", SimpleNamespace(steps=steps, saw_two_holders=False, states={ONE: "up", TWO: "up"}))


class _AnyMethod:
    def __getattr__(self, name: str) -> object:
        return None


@pytest.mark.parametrize("kind", [Demonstration, OpenStackDemonstration])
@pytest.mark.parametrize(("columns", "rows"), [(80, 24), (100, 30), (200, 60)])
def test_demo_summary_fits_the_terminal(kind: type[Demonstration], columns: int, rows: int) -> None:
    demonstration = played(kind)
    console = Console(width=columns, height=rows, force_terminal=True, color_system=None)
    with console.capture() as shown:
        console.print(summary_that_fits_terminal(demonstration, console))
    lines = shown.get().splitlines()
    assert len(lines) < rows, "the prompt needs a line, too"
    assert lines[0].split() == ["What", "the", "client", "saw", "longest", "gap", "served", "by"]
    assert max(map(len, lines)) <= 80
    if kind is Demonstration:
        assert all(step.title in shown.get() and step.detail in shown.get() for step in demonstration.steps[:8]), "nothing wraps"
    assert lines[-1].startswith("Both hosts answered the client at the same time: never")
    text = " ".join(shown.get().split())
    assert text.count("464 ms") == len(demonstration.steps)
    assert DETAILS[0] in text or kind is OpenStackDemonstration, "what came of each step is told in 24 rows"
    assert ("load update" in text) == (rows == 60 or (rows == 30 and kind is Demonstration))


def test_demo_summary_shows_a_failure_reason_even_on_a_small_terminal() -> None:
    demonstration = played(OpenStackDemonstration)
    demonstration.steps[-1].is_ok, demonstration.steps[-1].detail = False, "the client got no answers within 60 s"
    console = Console(width=80, height=24, force_terminal=True, color_system=None)
    with console.capture() as shown:
        console.print(summary_that_fits_terminal(demonstration, console))
    assert "got no answers within 60 s" in shown.get()


@pytest.mark.slow
def test_simulated_demo_plays_the_same_story_as_the_live_one() -> None:
    live = _AnyMethod()
    live._is_bare = True
    demonstration = SimulatedDemonstration(Listener(), 0.0)

    assert demonstration.play()

    assert [step.title for step in demonstration.steps] == [title for title, _ in Demonstration._demo_steps(live)]
    assert [step.holder for step in demonstration.steps] == [ONE, ONE, TWO, TWO, ONE, TWO, TWO, TWO, TWO]
    interrupted = [step.title.split()[0] for step in demonstration.steps if step.outage_s]
    assert interrupted == ["Pull", "Move", "Freeze", "Delete"]
