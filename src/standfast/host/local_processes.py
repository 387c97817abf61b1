"""Finds this host's processes by name, and those that use Corosync."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from standfast.host.process_status import living_processes

_COROSYNC_LIBRARIES = (b"/libcpg.so", b"/libquorum.so", b"/libvotequorum.so", b"/libcmap.so", b"/libcfg.so", b"/libsam.so")
_PACEMAKER_LIBRARY = b"/libcrmcommon.so"

STOPPING_NODE_PROCESS_NAME = "node-stops"
"""`standfast node` takes this name, with the usual prefix `sf-`, as soon as it begins to stop its daemons."""


def is_node_process_stopping(pid: int) -> bool:
    """Return True if the process `pid` is a `standfast node` that has begun to stop and has not exited yet."""
    try:
        return Path(f"/proc/{pid}/comm").read_text(errors="replace") == f"sf-{STOPPING_NODE_PROCESS_NAME}\n"
    except OSError:
        return False


def pids_by_process_name(name: str) -> list[int]:
    return [pid for pid, command in _processes() if command == name]


def corosync_client_names() -> tuple[str, ...]:
    """Return the names of the running programs that use a Corosync library.

    Corosync's and Pacemaker's own processes are left out, because Standfast replaces them. So are Standfast's.
    """
    found = set()
    for pid, command in _processes():
        with contextlib.suppress(OSError):  # Skip a process that has exited in the meantime.
            mapped = Path(f"/proc/{pid}/maps").read_bytes()
            is_replaced = command.startswith(("corosync", "sf-")) or (_PACEMAKER_LIBRARY in mapped and command != "dlm_controld")
            if not is_replaced and any(library in mapped for library in _COROSYNC_LIBRARIES):
                found.add(command)
    return tuple(sorted(found))


def _processes() -> Iterator[tuple[int, str]]:
    """Yield the pid and name of each live process. Processes in containers belong to other nodes, and are left out."""
    own_namespace = os.readlink("/proc/self/ns/pid")
    for process in living_processes():
        with contextlib.suppress(OSError):  # Skip a process that has exited in the meantime.
            if not _is_in_other_namespace(process.pid, own_namespace):
                yield process.pid, process.name


def _is_in_other_namespace(pid: int, own_namespace: str) -> bool:
    try:
        return os.readlink(f"/proc/{pid}/ns/pid") != own_namespace
    except PermissionError:  # Without CAP_SYS_PTRACE, only the processes of this user can be inspected.
        return False
