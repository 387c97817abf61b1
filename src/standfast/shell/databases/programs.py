"""Runs the programs of a database's packages, and of systemd."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from standfast.base.report import Refused, error

COMMAND_TIMEOUT_S = 900.0
"""The limit for any command except a copy. A start or a stop of a large server can take minutes."""
QUOTED_LINES_MAX = 3


def run(command: Sequence[str | Path], stdin: str = "", timeout_s: float | None = COMMAND_TIMEOUT_S, **options: Any) -> str:
    """Run a program, and return its output. Raise Refused if it fails."""
    name = Path(command[0]).name
    try:
        done = subprocess.run(
            command, input=stdin, capture_output=True, errors="replace", cwd="/", timeout=timeout_s, check=False, **options
        )
    except FileNotFoundError as fault:
        raise Refused(error("database.missing", f"{command[0]} is not installed here", "", "install the server")) from fault
    except subprocess.TimeoutExpired as fault:
        raise Refused(error("database.program", f"{name} has not ended in time")) from fault
    if done.returncode:
        raise program_failed(name, done.stderr or done.stdout)
    return str(done.stdout)


def program_failed(name: str, output: str) -> Refused:
    last_lines = [line.strip() for line in output.splitlines() if line.strip()][-QUOTED_LINES_MAX:]
    return Refused(error("database.program", f"{name} failed", " ".join(last_lines)))
