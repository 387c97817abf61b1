"""Fixtures for the shell's tests: their repetition in other circumstances, and a fake systemd."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from standfast.shell.hosts import node_services
from tests.unit.shell.circumstances import CIRCUMSTANCES
from tests.unit.shell.shell_rig import FakeManager


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "not_repeated(circumstance, reason): the test does not apply in that circumstance")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Run each test of a module that uses the fake manager once more with a secret, and once more as a restricted user."""
    if vars(metafunc.module).keys() & {"Shell", "FakeManager", "configured"}:
        left_out = {"plain", *(mark.args[0] for mark in metafunc.definition.iter_markers("not_repeated"))}
        repeats = [pytest.param(kind, marks=pytest.mark.thorough) for kind in CIRCUMSTANCES if kind not in left_out]
        metafunc.parametrize("_circumstance", ["plain", *repeats], indirect=True)


@pytest.fixture(autouse=True)
def _circumstance(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FakeManager, "circumstance", CIRCUMSTANCES[getattr(request, "param", "plain")])


@pytest.fixture(autouse=True)
def _no_wait_for_files(monkeypatch: pytest.MonkeyPatch) -> None:
    """The fake manager has no file worker, so it never reports a first copy."""
    monkeypatch.setattr("standfast.shell.hosts.declared_file_checks.FIRST_COPY_WAIT_S", 0)


@pytest.fixture
def without_data_gate(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a plain pair take any script, for the tests of what the scripts make. test_data_gate.py tests the refusals."""
    monkeypatch.setattr("standfast.shell.editing.data_gate.data_risks", lambda *_: ())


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
