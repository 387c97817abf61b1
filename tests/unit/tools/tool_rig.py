"""Runs Pacemaker's commands inside the test's process."""

from __future__ import annotations

import time

import pytest

from standfast.tools.complete import import_command_module


def run(words: list[str], capsys: pytest.CaptureFixture[str]) -> str:
    """Run one command, and return its output in transcript format: `!` marks stderr, and `=` a non-zero exit code."""
    module = import_command_module(words[0])
    code = module.main(words[1:])
    said = capsys.readouterr()
    text = said.out + "".join(f"! {line}\n" for line in said.err.splitlines())
    return text + (f"= {code}\n" if code else "")


@pytest.fixture(autouse=True)
def utc(monkeypatch: pytest.MonkeyPatch) -> None:
    """Set the time zone to UTC, which the transcripts' dates use."""
    monkeypatch.setenv("TZ", "UTC")
    time.tzset()
