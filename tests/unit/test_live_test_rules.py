"""Keeps fixed sleeps out of the live tests, and tests the helper that replaces them."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from tests.live.rigs import durations
from tests.live.rigs.durations import holds_for

LIVE = Path(__file__).parents[1] / "live"


def lines_that_sleep(source: str) -> list[int]:
    """Return the lines that use time.sleep. A program that a test runs on a host is a string, so it may sleep."""
    if not re.search(r"\bsleep\b", source):
        return []
    return [
        node.lineno
        for node in ast.walk(ast.parse(source))
        if (isinstance(node, ast.Attribute) and node.attr == "sleep" and ast.unparse(node.value) != "asyncio")
        or (isinstance(node, ast.alias) and node.name == "sleep")
    ]


@pytest.mark.parametrize(
    ("source", "lines"),
    [("time.sleep(1)", [1]), ("from time import sleep", [1]), ("PROGRAM = 'time.sleep(1)'", [])],
)
def test_sleep_is_found_in_code_but_not_in_a_string(source: str, lines: list[int]) -> None:
    assert lines_that_sleep(source) == lines


def test_no_live_test_sleeps() -> None:
    files = sorted(LIVE.rglob("test_*.py"))
    found = [f"{file.name}:{line}" for file in files for line in lines_that_sleep(file.read_text())]

    assert files
    assert not found, f"use wait_until for a fact, or holds_for if the length is the subject: {found}"


class Clock:
    """Stands in for the module `time`."""

    def __init__(self) -> None:
        self.now_s = 0.0

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, duration_s: float) -> None:
        self.now_s += duration_s


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    monkeypatch.setattr(durations, "time", made := Clock())
    return made


@pytest.mark.parametrize("duration_s", [0, 0.04, 0.9, 7])
def test_holds_for_takes_exactly_its_duration(clock: Clock, duration_s: float) -> None:
    holds_for("the host is frozen", duration_s)

    assert clock.now_s == pytest.approx(duration_s)


@pytest.mark.parametrize(("from_s", "until_s"), [(0, 0.1), (1, 1.3), (2.99, 9)], ids=["beginning", "middle", "end"])
def test_holds_for_fails_if_the_fact_is_false_for_a_while(clock: Clock, from_s: float, until_s: float) -> None:
    with pytest.raises(AssertionError, match="of 3 s: the address stays"):
        holds_for("the address stays", 3, lambda: not from_s <= clock.now_s < until_s)
