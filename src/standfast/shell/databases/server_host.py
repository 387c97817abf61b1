"""What `crm database` does on the local host, for any kind of server."""

from __future__ import annotations

import subprocess
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from standfast.base.report import Refused, error

REPLICATION_USER = "standfast_replication"
"""The database user that `crm database init` creates. Its password is replaced, so the name must be nobody else's."""
COMMAND_TIMEOUT_S = 900.0
"""The limit for any command except a copy. A start or a stop of a large server can take minutes."""
QUOTED_LINES_MAX = 3


class CopyProgress(NamedTuple):
    """How far a copy has come. `total_bytes` is an estimate."""

    copied_bytes: int
    total_bytes: int


class ServerHost(Protocol):
    """The local host of one database. The methods raise Refused or OSError if they fail."""

    data: Path
    user: str

    def missing_settings(self) -> dict[Path, str]:
        """Return the new text of each file that must change before the cluster can run the server."""

    def release_server(self) -> None:
        """Stop a server that runs outside the cluster, and keep it from starting at boot."""

    def create_replication_user(self) -> None:
        """Create the user in the local data, and leave the server stopped."""

    def copy_warnings(self, primary_address: str) -> list[str]:
        """Return what a copy would do to the primary's clients. Raise Refused if no copy is possible."""

    def copy(self, primary_address: str, folder: Path) -> Generator[CopyProgress]:
        """Copy the primary's data into the empty `folder`. Closing the generator ends the copy."""

    def forget_old_data(self) -> None:
        """Remove what the agent has noted outside `data` about the data that was there."""


def run(command: Sequence[str | Path], stdin: str = "", **options: Any) -> str:
    """Run a program, and return its output. Raise Refused if it fails."""
    name = Path(command[0]).name
    try:
        done = subprocess.run(
            command, input=stdin, capture_output=True, text=True, cwd="/", timeout=COMMAND_TIMEOUT_S, check=False, **options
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
