"""The tutorial, typed again: each command of docs/tutorial.md on hosts made of namespaces, and what it prints compared.

A block that opens with `text file=PATH` is written to both hosts; in a block `console`, `HOST# COMMAND` is typed and the lines
below are what it has to print. What differs from run to run (dates, view numbers) is masked. Commands that only look are typed
until they print it, because a cluster takes its moment. `<!-- lab: cut HOST -->` and `heal` are what hands do in the text.

    python -m tests.live.commands.test_live_tutorial --accept      types it all and writes what was printed into the tutorial
"""

from __future__ import annotations

import difflib
import re
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from standfast.lab.engine_clusters import NAMES
from standfast.lab.lab_network import Lab, is_possible, wait_until
from tests.live.commands.tutorial_steps import TUTORIAL, Command, Deed, Lines, Step, read

pytestmark = [pytest.mark.live, pytest.mark.skipif(not is_possible(), reason="network namespaces need root")]

PATIENCE_S = 20.0
STEADY_S = 2.0
LOOKING = ("crm status", "crm resource status", "crm configure show", "corosync-", "ip ")
MASKS = (
    (re.compile(r"\b[A-Z][a-z]{2} [A-Z][a-z]{2} [ \d]\d \d\d:\d\d:\d\d \d{4}\b"), "DATE"),
    (re.compile(r"\b\d{4}-\d\d-\d\d \d\d:\d\d:\d\dZ?"), "DATE"),
    (re.compile(r"\bat [A-Z][a-z]{2} +\d+ .*"), "DATE"),
    (re.compile(r"(Ring ID: +\S+?\.)[0-9a-f]+"), r"\1SEQ"),
    (re.compile(r"(join_count \(u32\) = )\d+"), r"\1N"),
    # The cluster's own last change is the entry of a new node, and its author depends on which node came up first.
    (re.compile(r"(by hacluster via crmd on test-node-)\d"), r"\1N"),
    # The verdict appears after a minute.
    (re.compile(r"^  \* (Any one node can fail|Unproven: |If \S+ fails, |No verdict |The verdict is).*\n?", re.M), ""),
    (re.compile(r"eth0@if\d+ *"), "eth0 "),
    (re.compile(r"\s+$", re.M), ""),
)


@dataclass
class Typist:
    """Runs the tutorial's steps in a lab."""

    lab: Lab
    log: Path
    differences: list[str] = field(default_factory=list)

    def do(self, step: Step) -> str:
        """Run one step and return its output."""
        match step:
            case Lines(path, text):
                for host in self.lab.hosts.values():
                    host.write(path, text.encode())
            case Deed("cut", host):
                for each in self.lab.hosts.values():  # Each host needs to know a client, to tell later which host is isolated.
                    self.lab.client.run(["bash", "-c", f"echo >/dev/udp/{each.address}/9"])
                self.lab.cut(host)
            case Deed(_, host):
                self.lab.heal(host)
            case Command() if step.line == "standfast node":
                self.lab.hosts[step.host].start(["standfast", "node"], self.log)
            case Command() if copied := re.fullmatch(r"scp (\S+) ([^:]+):(\S+)", step.line):
                content = self.lab.hosts[step.host].read_bytes(copied[1])
                self.lab.hosts[copied[2]].write(copied[3], content, 0o400)
            case Command():
                return self._type(step)
        return ""

    def _type(self, step: Command) -> str:
        return self.lab.hosts[step.host].type(step.line, check=False).rstrip("\n")

    def compare(self, step: Command) -> None:
        """Run the command and record any difference. Repeat a read-only command until it matches or PATIENCE_S has passed."""
        printed = ""

        def matches() -> bool:
            nonlocal printed
            printed = self.do(step)
            return masked(printed) == masked(step.expected)

        try:
            wait_until("the output matches", matches, PATIENCE_S if is_look(step.line) else 0, 0.2)
        except TimeoutError:
            diff = difflib.unified_diff(masked(step.expected), masked(printed), "tutorial", "printed", lineterm="")
            self.differences.append(f"{step.host}# {step.line}  (docs/tutorial.md:{step.first})\n" + "\n".join(diff))

    def settled(self, step: Command) -> str:
        """Return the command's output. Repeat a read-only command until its output is stable for STEADY_S."""
        printed, since_s = self.do(step), time.monotonic()

        def is_steady() -> bool:
            nonlocal printed, since_s
            earlier, printed = printed, self.do(step)
            if masked(earlier) != masked(printed):
                since_s = time.monotonic()
            return time.monotonic() - since_s >= STEADY_S

        if is_look(step.line):
            wait_until(f"the output of {step.line} is steady", is_steady, PATIENCE_S, 0.2)
        return printed


def is_look(line: str) -> bool:
    """Return True if the command is read-only, so that repeating it is harmless."""
    return line.startswith(LOOKING)


def masked(text: str) -> list[str]:
    """Return the lines of `text`, with the parts that vary between runs masked."""
    for pattern, mask in MASKS:
        text = pattern.sub(mask, text)
    return text.splitlines()


def test_tutorial_parser_recognises_every_kind_of_step() -> None:
    text = "\n".join(
        [
            "```text file=/etc/x",
            "a",
            "```",
            "<!-- lab: cut test-node-1 -->",
            "```console",
            "test-node-2# crm status",
            "b",
            "c",
            "```",
        ]
    )
    assert read(text) == [
        Lines("/etc/x", "a\n"),
        Deed("cut", "test-node-1"),
        Command("test-node-2", "crm status", 6, 8, "b\nc"),
    ]


@pytest.mark.timed  # A host that load has stalled says so in its status.
@pytest.mark.thorough
@pytest.mark.timeout(600)
def test_tutorial_commands_print_what_the_tutorial_shows() -> None:
    with Lab(list(NAMES)) as lab:
        typist = Typist(lab, lab.folder / "nodes.out")
        for step in read(TUTORIAL.read_text()):
            if isinstance(step, Command):
                typist.compare(step)
            else:
                typist.do(step)
        assert not typist.differences, "\n\n".join(typist.differences)


def accept() -> None:
    """Run the whole tutorial and write the actual output into it."""
    text = TUTORIAL.read_text()
    printed: list[tuple[Command, str]] = []
    with Lab(list(NAMES)) as lab:
        typist = Typist(lab, lab.folder / "log")
        for step in read(text):
            if isinstance(step, Command):
                printed.append((step, typist.settled(step)))
            else:
                typist.do(step)
    lines = text.splitlines()
    for step, output in reversed(printed):
        lines[step.first : step.last] = [line.rstrip() for line in output.splitlines()]
    TUTORIAL.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    assert sys.argv[1:] == ["--accept"], __doc__
    accept()
