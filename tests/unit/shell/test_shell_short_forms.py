"""Tests that abbreviated commands keep the meaning they had in every release, even after new commands are added."""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import standfast.shell.levels
from standfast.base.report import Refused
from standfast.shell.command_table import Level

ACCEPTED = [
    line.split() for line in (Path(__file__).parent / "short_forms.txt").read_text().splitlines() if not line.startswith("#")
]
MEAN_MORE = {("0.1.0", "node", "status"), ("0.2.0", "configure", "u"), ("0.2.0", "history", "transition")}
"""The abbreviations that are allowed to have a different meaning now, as (release, level, abbreviation).

Each has either become the full name of a crmsh command, or meant another command in the previous release.
"""


def levels(above: type[Level] = Level) -> Iterator[type[Level]]:
    for level in above.__subclasses__():
        yield level
        yield from levels(level)


def test_abbreviations_of_earlier_releases_keep_their_meaning() -> None:
    for module in pkgutil.iter_modules(standfast.shell.levels.__path__):
        importlib.import_module(f"standfast.shell.levels.{module.name}")
    session: Any = None
    known = {level.name: level(session) for level in levels()}

    differ = []
    for release, level, shortest, name, command in ACCEPTED:
        own = known[level.strip("-")]
        for length in range(len(shortest), len(name)):
            form = name[:length]
            try:
                found, notice = own.find(form)
                means = notice.what.split('"')[3] if notice is not None else found.name
            except Refused as refused:
                means = str(refused)
            if means.replace("_", "-") != command.replace("_", "-") and (release, level, form) not in MEAN_MORE:
                differ.append((release, level, form, command, means))
    assert not differ, "\n".join(map(str, differ))
