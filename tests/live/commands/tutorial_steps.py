"""Reads the steps of docs/tutorial.md: files to write, commands to type, and cables to pull."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

TUTORIAL = Path(__file__).resolve().parents[3] / "docs" / "tutorial.md"
PROMPT = re.compile(r"(test-node-\d)# (.*)")


@dataclass
class Command:
    """A command `line` that prints `expected` on `host`. The output is in the tutorial's lines `first` to `last`."""

    host: str
    line: str
    first: int
    last: int
    expected: str = ""


@dataclass
class Lines:
    """A file to write on all hosts."""

    path: str
    text: str


@dataclass
class Deed:
    """A manual action on a host's network cable. `verb` is cut or heal."""

    verb: str
    host: str


Step = Command | Lines | Deed


def read(text: str) -> list[Step]:
    """Return the steps of the tutorial, in order."""
    steps: list[Step] = []
    lines = text.splitlines()
    at = 0
    while at < len(lines):
        line = lines[at]
        if deed := re.fullmatch(r"<!-- lab: (cut|heal) (\S+) -->", line):
            steps.append(Deed(deed[1], deed[2]))
        elif line.startswith("```") and line != "```":
            end = lines.index("```", at + 1)
            steps += _block(line, lines, at + 1, end)
            at = end
        at += 1
    return steps


def _block(fence: str, lines: list[str], first: int, end: int) -> list[Step]:
    if file := re.fullmatch(r"```text file=(\S+)", fence):
        return [Lines(file[1], "\n".join(lines[first:end]) + "\n")]
    assert fence == "```console", f"a block of a kind that this test does not know: {fence}"
    commands: list[Command] = []
    for at in range(first, end):
        if prompt := PROMPT.fullmatch(lines[at]):
            commands.append(Command(prompt[1], prompt[2], at + 1, at + 1))
        else:
            commands[-1].last = at + 1
    for command in commands:
        command.expected = "\n".join(lines[command.first : command.last])
    return list(commands)
