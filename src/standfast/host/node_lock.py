"""A lock that allows only one `standfast node` or `standfast remote` per socket folder.

Two of them would keep stealing each other's connections. The lock also keeps cluster daemons from starting on a remote node,
just as Pacemaker's two packages exclude each other.

The lock belongs to one process (F_SETLK in fcntl(2)), so it is released when that process exits, even if its children live on.
The holder writes its role into the lock file.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.report import Refused, error

NODE, REMOTE = "node", "remote"
_LOCK_FILE = "node.lock"


@contextlib.contextmanager
def hold_node_lock(run_dir: Path, role: str = NODE) -> Iterator[None]:
    """Hold the lock file that allows only one cluster node or remote daemon per host.

    Raise Refused if another process holds the lock.
    """
    run_dir.mkdir(mode=0o755, parents=True, exist_ok=True)
    with (run_dir / _LOCK_FILE).open("a+") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as fault:
            if role == NODE:
                refuse_if_remote_daemon_runs(run_dir)
            elif (run_dir / _LOCK_FILE).read_text() == REMOTE:
                raise Refused(
                    error("remote.twice", "standfast remote is already running on this host", fault.strerror or "")
                ) from None
            remedy = "crm cluster status shows it; it may be waiting for an address (standfast config check)"
            raise Refused(error("node.twice", "a node is already running on this host", fault.strerror or "", remedy)) from None
        file.truncate(0)
        file.write(role)
        file.flush()
        yield


def is_node_running(run_dir: Path) -> bool:
    """Return True if `standfast node` or `standfast remote` is running on this host, that is, holds the lock file.

    The test also works while the node is still waiting for its IP address and answers no requests. It never takes the lock,
    because a node that starts at that moment would be refused. Raise Refused if the lock file cannot be read.
    """
    path = run_dir / _LOCK_FILE
    try:
        with path.open("rb") as file:
            return _is_locked_by_another_process(file.fileno())
    except FileNotFoundError:
        return False
    except OSError as fault:
        remedy = "run this as root" if isinstance(fault, PermissionError) else ""
        what = "cannot tell whether a node is running on this host"
        raise Refused(error("node.lock-file", what, f"{path}: {fault.strerror}", remedy)) from None


def last_role(run_dir: Path) -> str:
    """Return the role of the process that holds or last held the lock, or "" if that is unknown."""
    try:
        return (run_dir / _LOCK_FILE).read_text()
    except OSError:
        return ""


def _is_locked_by_another_process(descriptor: int) -> bool:
    try:
        os.lockf(descriptor, os.F_TEST, 0)
    except OSError as fault:
        if fault.errno not in (errno.EACCES, errno.EAGAIN):  # lockf(3) reports a held lock with either code.
            raise
        return True
    return False


def refuse_if_remote_daemon_runs(run_dir: Path) -> None:
    """Raise Refused if `standfast remote` is running on this host."""
    if is_node_running(run_dir) and (run_dir / _LOCK_FILE).read_text() == REMOTE:
        what, why = (
            "this host is a remote node of a cluster",
            "standfast remote runs here, and a host cannot be both a member and a remote node",
        )
        remedy = "to make it a member: systemctl disable --now standfast-remote, then start this again"
        raise Refused(error("node.is-remote", what, why, remedy), exit_code=EXIT_CONFIG)
