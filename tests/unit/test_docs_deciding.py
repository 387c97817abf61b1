"""Tests that the example commands in docs/troubleshooting.md print the output shown there."""

from __future__ import annotations

import contextlib
import io
import re
import shlex
from pathlib import Path

import pytest

from standfast.shell.main import main as crm

ROOT = Path(__file__).resolve().parents[2]
PAGE = (
    (ROOT / "docs" / "troubleshooting.md")
    .read_text()
    .partition("\n## Why a resource runs where it does\n")[2]
    .partition("\n## ")[0]
)
BLOCKS = re.findall(r"```console\n\$ (.*?)\n(.*?)```", PAGE, re.S)


def test_scheduler_documentation_has_examples() -> None:
    assert len(BLOCKS) >= 2


@pytest.mark.parametrize(("line", "printed"), BLOCKS, ids=[line for line, _ in BLOCKS])
def test_documented_scheduler_examples_match_the_real_output(line: str, printed: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    monkeypatch.setenv("TZ", "UTC")
    words = shlex.split(line)
    if "=" in words[0]:
        monkeypatch.setenv(*words.pop(0).split("=", 1))
    out = io.StringIO()
    with contextlib.redirect_stdout(out):
        assert crm(words[1:]) == 0
    assert out.getvalue() == printed
