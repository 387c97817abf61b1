"""A fake systemd, for testing commands that start and stop services."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from standfast.shell.hosts import node_services


@pytest.fixture
def systemctl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Put a fake systemctl that always succeeds on PATH. Return the file in which it logs each call as one line."""
    folder = tmp_path / "programs"
    folder.mkdir()
    asked, program = folder / "asked", folder / "systemctl"
    asked.touch()
    program.write_text(f'#!/bin/sh\necho "$*" >> "{asked}"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
    monkeypatch.setattr(node_services, "has_systemd", lambda: True)
    return asked
