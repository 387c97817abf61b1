"""Reads fence_agents.txt, which lists what each fence agent declares in its meta-data."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

TABLE = Path(__file__).with_name("fence_agents.txt")


class Said(NamedTuple):
    """What one fence agent declares.

    `actions` holds those of on, off, reboot, status and list that it supports, with their flags (`on+automatic`). `names`
    holds its parameters that can name the target.
    """

    actions: frozenset[str]
    names: frozenset[str]

    def metadata(self) -> bytes:
        """Return this declaration as the meta-data XML that an agent prints."""
        words = [action.split("+") for action in sorted(self.actions)]
        actions = "".join(f'<action name="{name}"{"".join(f""" {more}="1" """ for more in rest)}/>' for name, *rest in words)
        parameters = "".join(f'<parameter name="{name}"/>' for name in sorted(self.names))
        return f"<resource-agent><parameters>{parameters}</parameters><actions>{actions}</actions></resource-agent>".encode()


def agents() -> dict[str, Said]:
    """Return the declaration of every agent in the table, by name."""
    found = {}
    for line in TABLE.read_text().splitlines():
        if not line.startswith("#"):
            actions, names, who = line.split(" | ")
            said = Said(frozenset(actions.split()), frozenset(names.split()) - {"-"})
            found.update(dict.fromkeys(who.split(), said))
    return found
