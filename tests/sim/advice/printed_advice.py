"""Reads the text of `crm doctor` as its reader does, without the JSON or any of the product's types."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

OK, WARNING, CRITICAL = range(3)
ATTEMPT = "the cluster tries again; if that succeeds, "
_NODE = r"(?:n|test-node-)\d"
_LABEL_PATTERN = re.compile(r"^   (Cause|Output|Fix|Type|Expect|Outage|Details): +", re.MULTILINE)


class Promise(NamedTuple):
    """`Expect` says that the resource will run on the node after a start or a move, or be promoted there."""

    resource: str
    node: str
    is_promoted: bool
    is_move: bool


class Problem(NamedTuple):
    """One numbered problem. `text` is all of it, on one line."""

    text: str
    fix: str
    commands: tuple[str, ...]
    expect: str
    outage: str

    @property
    def asks_to_wait(self) -> bool:
        return self.fix.startswith("wait") and not self.commands

    def wants_on(self, node: str) -> bool:
        """Return True if `Fix` asks to switch the host on."""
        is_named = f"{node} is up" in self.fix or self.fix.startswith(f"start {node}")
        return is_named or ("host is on" in self.fix and node in self.text)

    def wants_off(self, node: str) -> bool:
        return f"{node} is powered off" in self.fix

    def says(self, pattern: str, node: str) -> bool:
        """Return True if `pattern` is followed by the node, by a list with it, or by "every node"."""
        return re.search(rf"(?:{pattern}) (?:every (?:online )?node|(?:{_NODE}(?:, | and ))*{node}\b)", self.text) is not None

    def promises(self) -> Iterator[Promise]:
        for clause in self.expect.removeprefix(ATTEMPT).split("; "):
            subject = re.match(r"(.+?) (?:starts?|moves?|stops?|is|are) ", clause)
            for verb, nodes in re.findall(
                rf"(starts? on|moves? from {_NODE} to|promoted on) ({_NODE}(?:(?:, | and ){_NODE})*)", clause
            ):
                for name in re.split(", | and ", subject[1]) if subject else ():
                    yield from (
                        Promise(name, node, verb == "promoted on", verb.startswith("move")) for node in re.findall(_NODE, nodes)
                    )


def is_under_way(output: str) -> bool:
    return output.startswith("UNDER WAY: ") or "\nUnder way: " in output


def problems_in(output: str) -> list[Problem]:
    return [_problem(block) for block in output.split("\n\n") if re.match(r"\d+\. ", block)]


def _problem(block: str) -> Problem:
    _, *parts = (" ".join(part.split()) for part in _LABEL_PATTERN.split(block))
    labelled = list(zip(parts[::2], parts[1::2], strict=True))
    commands = tuple(text for label, text in labelled if label == "Type")
    texts = dict(labelled)
    return Problem(" ".join(block.split()), texts.get("Fix", ""), commands, texts.get("Expect", ""), texts.get("Outage", ""))
