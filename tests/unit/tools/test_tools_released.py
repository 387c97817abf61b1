"""Tests that tools which work on files or query the engine keep the output and exit codes of the last release.

released_sessions.py has the commands. XML and JSON output may gain elements and attributes, but must not lose any. A command
that an earlier release refused as unknown may work now.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pytest

from tests.unit.tools import released_sessions
from tests.unit.tools.engine_status_sample import STATUS
from tests.unit.tools.tool_rig import run, utc

USAGE, NOT_THERE = 64, 127
BETTER: dict[str, dict[str, str]] = {"0.9.0": {}}
"""For each release, the commands whose result has changed on purpose since then, with the reason."""

__all__ = ["utc"]


@pytest.mark.slow
@pytest.mark.parametrize("heading", released_sessions.sessions())
def test_tool_output_and_exit_codes_match_earlier_releases(
    heading: str, engine: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    engine.reply("engine.status", status=STATUS)
    folder = tmp_path / "files"
    folder.mkdir()
    monkeypatch.chdir(folder)
    monkeypatch.setenv("CIB_file", "cib.xml")

    def call(words: list[str]) -> tuple[str, int]:
        said = run(words, capsys).splitlines(keepends=True)
        code = int(said.pop()[2:]) if said and said[-1].startswith("= ") else 0
        return "".join(line for line in said if not line.startswith("! ")), code

    today = released_sessions.play(folder, released_sessions.sessions()[heading], call)
    for release, better in BETTER.items():
        then = released_sessions.read(release)
        differs = [line for line, now in today.items() if not _goes_on(then[line], now)]
        for line in differs:
            (old, code), (new, new_code) = then[line], today[line]
            assert line in better, f"{release}: {line}\n{old}= {code}\nnow:\n{new}= {new_code}"
        assert differs == [line for line in better if line in today]


def _goes_on(then: tuple[str, int], now: tuple[str, int]) -> bool:
    """Return True if the current result `now` is compatible with the earlier result `then`. Each is (stdout, exit code)."""
    (old, code), (new, new_code) = then, now
    if code in {USAGE, NOT_THERE} and not old:
        return True
    if code != new_code:
        return False
    if old.startswith("<"):
        return _holds_xml(ET.fromstring(old), ET.fromstring(new))
    if old.startswith("{"):
        return bool(json.loads(old).items() <= json.loads(new).items())
    return old == new


def _holds_xml(old: ET.Element, new: ET.Element) -> bool:
    """Return True if `new` contains all attributes, text and descendants of `old`, with the elements in the same order."""
    if old.tag != new.tag or not old.attrib.items() <= new.attrib.items() or (old.text or "").strip() != (new.text or "").strip():
        return False
    there = iter(new)
    return all(any(_holds_xml(child, other) for other in there) for child in old)
