"""Runs a script that lacks its `#!` line, as execvp(3) does. Home-made init scripts often lack it, and Pacemaker runs them."""

from __future__ import annotations

import os
from collections.abc import Sequence

_HEAD_BYTES = 128


def with_default_shell(argv: Sequence[str]) -> list[str]:
    """Return the command line, preceded by /bin/sh if its program is an executable text file that names no interpreter.

    An empty file is left to fail, because the shell's exit code 0 would mean that the service is running.
    """
    try:
        with open(argv[0], "rb", buffering=0, opener=lambda path, flags: os.open(path, flags | os.O_NONBLOCK)) as program:
            head = program.read(_HEAD_BYTES)
    except OSError:
        return list(argv)
    is_bare_script = bool(head) and not head.startswith(b"#!") and b"\0" not in head
    return ["/bin/sh", *argv] if is_bare_script and os.access(argv[0], os.X_OK) else list(argv)
