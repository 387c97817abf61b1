"""Every command of the manual's procedures is typed by a test that ends with a night: a reboot of all hosts, and a power cut.

If this fails after you added a procedure, give it a step in tests/packages/try_procedures.py or try_recoveries.py.
"""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cache

import pytest

from tests.unit.documented_commands import ROOT, commands_on_page, is_typed_in, strings_in

PAGES = (
    *("operations", "third-vote", "engines", "from-pacemaker", "from-keepalived"),
    *("files: Renew certificates with certbot", "files: Keep passwords out of the configuration"),
)
"""The pages that have procedures. A heading after a colon selects one section."""
MODULE_FAMILIES = (("try_procedures", "try_recoveries"), ("try_migration", "try_rpm"), ("try_keepalived",), ("try_pcs",))
"""The modules of tests/packages that play nights. Those of one family share their steps."""

SECTIONS_WITHOUT_PROCEDURE = ("Your scripts", "Differences from crmsh", "Environment and options")
NOT_STEPS = {
    *("crm resource why", "crm resource ban", "crm cluster stop --all", "crm cluster restart --all"),
    *("#!/bin/sh -e", "apt-get update", "apt-get -y -o Dpkg::Options::=--force-confold --with-new-pkgs upgrade"),
    "4cb6bf web port: 80 is in force, 8080 was set on node2",
}
"""What the pages only mention, or show as output."""
TYPED_OTHERWISE = {"apt-get install ./standfast_*.deb ./standfast-engine_*.deb", "crm cluster join --replace"}
"""`SystemdHost.install` and `Site.join` put these together."""
WITHOUT_NIGHT = {
    "standfast node": "it is for hosts without systemd, where nothing of ours starts at boot",
    "crm configure conflicts keep 4cb6bf": "it changes nothing that runs; `take` has the night",
}
_CONFIGURATION_LINE = re.compile(r"\w+( \{|: .*)|\}")


class Family:
    """The functions and constants of some modules, by name."""

    def __init__(self, sources: Iterable[str]) -> None:
        self._trees = [ast.parse(source) for source in sources]
        self._definitions: dict[str, list[ast.AST]] = defaultdict(list)
        for tree in self._trees:
            for function in (node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)):
                self._definitions[function.name].append(function)
            for constant in (node for node in tree.body if isinstance(node, ast.Assign)):
                self._definitions[ast.unparse(constant.targets[0])].append(constant)

    def lines_typed_before_a_night(self) -> list[str]:
        names = self._names_used_by(self._steps_before_a_night())
        return [line for name in names for node in self._definitions[name] for line in strings_in(node)]

    def _steps_before_a_night(self) -> Iterator[str]:
        """Yield the steps of each tuple, such as `(steps.move, steps.night)`, up to the last one that plays a night."""
        for sequence in (node for tree in self._trees for node in ast.walk(tree) if isinstance(node, ast.Tuple)):
            steps = [ast.unparse(each).rpartition(".")[2] for each in sequence.elts]
            while steps and "night" not in self._names_used_by(steps[-1:]):
                steps.pop()
            yield from steps

    def _names_used_by(self, names: Iterable[str]) -> set[str]:
        found, pending = set(), list(names)
        while pending:
            if (name := pending.pop()) not in found:
                found.add(name)
                nodes = [node for definition in self._definitions[name] for node in ast.walk(definition)]
                pending += (node.attr for node in nodes if isinstance(node, ast.Attribute))
                pending += (node.id for node in nodes if isinstance(node, ast.Name) and node.id.isupper())
        return found


@cache
def typed_lines() -> list[str]:
    families = (
        [(ROOT / f"tests/packages/{name}.py").read_text() for name in (*names, "procedure_site")] for names in MODULE_FAMILIES
    )
    return [line for sources in families for line in Family(sources).lines_typed_before_a_night()]


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES)
def test_every_command_of_a_procedure_is_followed_by_a_night(page: str) -> None:
    name, _, heading = page.partition(": ")
    sections = [text for text in re.split(r"(?m)^## ", (ROOT / f"docs/{name}.md").read_text()) if text.startswith(heading)]
    commands = commands_on_page("".join(text for text in sections if not text.startswith(SECTIONS_WITHOUT_PROCEDURE)))
    untyped = {command.text for command in commands if not is_typed_in(command, typed_lines())}

    assert commands
    assert {
        text for text in untyped.difference(NOT_STEPS, TYPED_OTHERWISE, WITHOUT_NIGHT) if not _CONFIGURATION_LINE.fullmatch(text)
    } == set()


def test_step_after_the_last_night_does_not_count() -> None:
    source = """
MOVE = "crm early"
def early(self): self.type(MOVE)
def own(self): self.type("crm own"); self._end()
def late(self): self.type("crm late")
def unused(self): self.type("crm unused"); self._end()
def _end(self): self.site.night()
STEPS = (steps.early, steps.own, steps.late)
"""
    typed = Family([source]).lines_typed_before_a_night()

    assert {line for line in typed if line.startswith("crm")} == {"crm early", "crm own"}
