"""Replaces the current process with a Standfast daemon, for containers that run `corosync -f` or `pacemakerd -f`."""

from __future__ import annotations

import os
import sys
from typing import NoReturn


def exec_standfast_daemon(*words: str) -> NoReturn:
    """Replace this process with `standfast WORDS`. The process id stays, so a container's stop signal reaches the daemon."""
    command = os.path.join(os.path.dirname(os.path.realpath(sys.argv[0])), "standfast")
    os.execv(sys.executable, [sys.executable, command, *words])  # noqa: S606 - this installation's own command
