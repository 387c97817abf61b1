"""Gives Pacemaker's unit its control group back, on the way back from Standfast.

The daemons that Pacemaker's agents have started stay in that group after a migration. pacemaker.service then becomes another name
of standfast.service, which inherits the group, and keeps it for as long as one of those daemons runs. systemd 257 starts no unit
whose group belongs to another, so Pacemaker could not start until the next boot.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
from pathlib import Path

from standfast.shell.hosts.node_services import run_systemctl

PACEMAKERS_GROUP = "/system.slice/pacemaker.service"
MOVES_MAX = 5
"""A daemon may fork while it is being moved, and then leaves its child behind for another move."""
BUS_TIMEOUT_S = 30.0
_START_UNIT = (
    "busctl call org.freedesktop.systemd1 /org/freedesktop/systemd1 org.freedesktop.systemd1.Manager "
    "StartTransientUnit ssa(sv)a(sa(sv))"
)
"""No option of systemctl or systemd-run moves a process that already runs. See org.freedesktop.systemd1(5)."""


def free_pacemakers_control_group() -> None:
    """Move the resources' daemons to a scope of their own, if Standfast's stopped unit has Pacemaker's control group.

    They keep running. If this fails, the start of Pacemaker fails with systemd's own words, and can be repeated.
    """
    for move in range(MOVES_MAX):
        if f"ControlGroup={PACEMAKERS_GROUP}" not in run_systemctl("show", "standfast.service", is_quiet=True)[1].splitlines():
            return
        if pids := _pids_in_pacemakers_group():
            _start_scope(f"pacemaker-resources-{os.getpid()}-{move}.scope", pids)


def _pids_in_pacemakers_group() -> list[str]:
    pids = []
    for file in Path("/proc").glob("[0-9]*/cgroup"):
        with contextlib.suppress(OSError):  # The process has ended.
            if any(line.endswith(f":{PACEMAKERS_GROUP}") for line in file.read_text().splitlines()):
                pids.append(file.parent.name)
    return pids


def _start_scope(name: str, pids: list[str]) -> None:
    """Start a scope that treats its processes as pacemaker.service does: it neither limits nor kills them."""
    properties = (
        ("PIDs", "au", str(len(pids)), *pids),
        ("Description", "s", "Resources that Pacemaker started before the migration"),
        ("KillMode", "s", "process"),
        ("TasksMax", "t", str(2**64 - 1)),
    )
    words = [word for each in properties for word in each]
    command = [*_START_UNIT.split(), name, "fail", str(len(properties)), *words, "0"]
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        subprocess.run(command, capture_output=True, timeout=BUS_TIMEOUT_S, check=False)
