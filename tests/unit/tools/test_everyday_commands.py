"""Tests what a new user types first: `--help` and `standfast status`."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.shell.main import main as crm
from standfast.tools import standfast


@pytest.mark.parametrize("main", [crm, standfast.main])
def test_help_begins_with_creating_a_cluster(main, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--help"]) == 0
    listed = [line for line in capsys.readouterr().out.splitlines() if line.startswith("  ")]
    assert listed[0].startswith("  crm cluster init")


def test_standfast_status_shows_the_cluster(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setenv("CIB_file", str(Path(__file__).parents[3] / "docs/examples/web.xml"))
    assert standfast.main(["status"]) == 0
    assert "Current DC: node1" in capsys.readouterr().out
