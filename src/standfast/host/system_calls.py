"""System calls that a Python lacks if it was built for old kernels, as those of conda and uv are.

The kernel and the C library of the host have these calls anyway, so they are made through ctypes. Every Python takes the same
path, which keeps that path tested.
"""

from __future__ import annotations

import ctypes
import os
import subprocess
from collections.abc import Sequence

_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434
"""System call numbers. The C library has no functions for them before glibc 2.36."""
_FIRST_NUMBER_BY_MACHINE = {"alpha": 110, "mips": 4000, "mips64": 5000}
"""Calls that were added since Linux 5.1 have the same numbers everywhere, except for these offsets (syscall(2))."""
_MFD_CLOEXEC = 1

_LIBC = ctypes.CDLL(None, use_errno=True)


def pidfd_open(pid: int) -> int:
    """Return a descriptor that becomes readable when the process exits. Raise OSError on failure (pidfd_open(2))."""
    return _call_by_number(_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, signal_number: int) -> None:
    """Send a signal to the process of a descriptor. Raise OSError on failure (pidfd_send_signal(2))."""
    _call_by_number(_PIDFD_SEND_SIGNAL, pidfd, signal_number, 0, 0)


def memfd_create(name: str) -> int:
    """Return the descriptor of a new file in memory, which is closed on exec. Raise OSError on failure (memfd_create(2))."""
    return _checked(_LIBC.memfd_create(name.encode(), _MFD_CLOEXEC))


def call_libc(function: str, *arguments: int | bytes | None) -> int:
    """Call a function of the C library for which Python has no wrapper, such as mount(2). Raise OSError on failure."""
    return _checked(getattr(_LIBC, function)(*arguments))


def spawn_in_new_session(command: Sequence[str], output: int = subprocess.DEVNULL) -> int:
    """Start a daemon that outlives this process, and return its pid. Its stdout and stderr go to the descriptor `output`."""
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
    process.returncode = 0  # Otherwise Popen would warn that the daemon still runs, and take its exit status from the caller.
    return process.pid


def _call_by_number(number: int, *arguments: int) -> int:
    number += _FIRST_NUMBER_BY_MACHINE.get(os.uname().machine, 0)
    return _checked(_LIBC.syscall(ctypes.c_long(number), *map(ctypes.c_long, arguments)))


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
