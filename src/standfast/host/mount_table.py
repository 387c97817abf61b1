"""Reads this host's mounts from the kernel."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import NamedTuple

MOUNTS_FILE = Path("/proc/self/mounts")


class Mount(NamedTuple):
    """One line of the mount table."""

    path: Path
    file_system_type: str
    is_writable: bool


def read_mounts() -> list[Mount]:
    """Return all mounts. Of two with the same path, the later one hides the earlier."""
    rows = (line.split(b" ") for line in MOUNTS_FILE.read_bytes().split(b"\n") if line)
    return [Mount(_unescaped(path), os.fsdecode(kind), b"rw" in options.split(b",")) for _, path, kind, options, *_ in rows]


def _unescaped(path: bytes) -> Path:
    """The kernel writes blanks and backslashes as octal numbers (getmntent(3))."""
    return Path(os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda code: bytes([int(code[1], 8)]), path)))
