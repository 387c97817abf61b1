"""Reads the status of this host's processes from /proc/PID/stat (proc_pid_stat(5))."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple


class ProcessStatus(NamedTuple):
    """The status of a process, or of one of its threads.

    `state` is a letter, such as R for running, D for waiting for a disk, or T for stopped. `ticks` is the processor time that the
    process has used, and `children_ticks` that of its children that have ended. `start_ticks` is when it started, counted from
    the boot.
    """

    pid: int
    name: str
    state: str
    parent_pid: int
    group: int
    session: int
    ticks: int
    children_ticks: int
    start_ticks: int

    @property
    def has_ended(self) -> bool:
        """Return True for a process that only waits for its parent to collect its exit code."""
        return self.state in ("Z", "X")


def read_process(pid: int) -> ProcessStatus:
    """Return the status of a process. Raise OSError if it is gone."""
    return _read(f"/proc/{pid}/stat")


def read_threads(pid: int) -> list[ProcessStatus]:
    """Return the status of each thread of a process. Raise OSError if one of them is gone."""
    return [_read(f"/proc/{pid}/task/{thread}/stat") for thread in os.listdir(f"/proc/{pid}/task")]


def living_processes() -> Iterator[ProcessStatus]:
    """Yield the status of each process that has not ended."""
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError):  # The process has exited since /proc was listed.
            if not (process := read_process(int(pid))).has_ended:
                yield process


def kernel_boot_id() -> str:
    """Return the random id that the kernel has drawn at this boot, or "" if it is hidden (random(4))."""
    with contextlib.suppress(OSError):
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    return ""


def _read(path: str) -> ProcessStatus:
    # The name is in parentheses, and may contain any byte.
    before, _, after = Path(path).read_bytes().decode(errors="replace").rpartition(") ")
    pid, _, name = before.partition(" (")
    state, parent_pid, group, session, *others = after.split()
    user, system, children_user, children_system = map(int, others[7:11])
    times = user + system, children_user + children_system, int(others[15])
    return ProcessStatus(int(pid), name, state, int(parent_pid), int(group), int(session), *times)
