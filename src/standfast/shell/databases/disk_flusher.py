"""Brings a copy onto its disks while it still arrives.

The kernel would let gigabytes gather before it begins to write, and an fsync(2) for each file costs a flush of the disk for each.
"""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Sequence
from pathlib import Path

from standfast.shell.databases.programs import program_failed

STEP_BYTES = 64 * 2**20
"""A flush begins when this much has arrived since the last one began, unless that one is still running."""


class DiskFlusher:
    """Flushes the file systems of `folders`. The methods raise Refused if a disk has failed a write."""

    def __init__(self, folders: Sequence[Path]) -> None:
        self._folders = folders
        self._flush: subprocess.Popen[str] | None = None
        self._begun_at_bytes = 0

    def on_progress(self, copied_bytes: int) -> None:
        is_busy = self._flush is not None and self._flush.poll() is None
        if not is_busy and copied_bytes - self._begun_at_bytes >= STEP_BYTES:
            self._begun_at_bytes = copied_bytes
            self._begin()

    def finish(self) -> None:
        """Wait until all that has been written is on the disks."""
        self._begin()
        self._wait()

    def close(self) -> None:
        if self._flush is not None:
            with contextlib.suppress(OSError), self._flush:
                self._flush.kill()

    def _begin(self) -> None:
        self._wait()
        command = ["sync", "--file-system", "--", *map(str, self._folders)]
        self._flush = subprocess.Popen(command, stderr=subprocess.PIPE, errors="replace")

    def _wait(self) -> None:
        """The kernel reports a failed write only once, so the result of every flush counts."""
        if self._flush is not None:
            said = self._flush.communicate()[1]
            has_failed, self._flush = self._flush.returncode, None
            if has_failed:
                raise program_failed("sync", said)
