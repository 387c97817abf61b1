"""Finds out whether a database server could write to its disks, without waiting for them."""

from __future__ import annotations

import errno
import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path

INTERVAL_S = 2.0
TIMEOUT_S = 30.0
"""A disk that takes this long for one small write is not just busy."""
FIRST_WAIT_S = 0.1
"""How long a new driver waits for the first test, so that it starts no server on a full disk."""

_DISK_FAULTS = (errno.ENOSPC, errno.EDQUOT, errno.EROFS, errno.EIO)
_PROBE_BYTES = 64 * 1024


class DiskProbe:
    """Writes a nameless file on each file system that has one of the server's `folders`, as the server's user.

    A test commit would show less: the log has room in advance, so it succeeds long after the tables cannot grow any more.
    """

    def __init__(self, folders: Callable[[], Iterable[Path]]) -> None:
        self._folders = folders
        self._thread: threading.Thread | None = None
        self._began_s = 0.0
        self._tested = Path()
        self._fault = ""

    def fault(self) -> str:
        """Return the result of the last test, and begin the next if it is due. Only the first call waits for the disk."""
        spent_s = time.monotonic() - self._began_s
        if self._thread is not None and self._thread.is_alive():
            return f"the disk of {self._tested} does not answer" if spent_s >= TIMEOUT_S else self._fault
        if spent_s >= INTERVAL_S:
            wait_s = FIRST_WAIT_S if self._thread is None else 0
            self._began_s, self._thread = time.monotonic(), threading.Thread(target=self._test, daemon=True)
            self._thread.start()
            self._thread.join(wait_s)
        return self._fault

    def _test(self) -> None:
        written_devices: set[int] = set()
        for folder in self._folders():
            self._tested = folder
            try:
                if (device := folder.stat().st_dev) not in written_devices:
                    _write_nameless_file(folder)
                    written_devices.add(device)
            except OSError as fault:
                if fault.errno in _DISK_FAULTS:
                    self._fault = f"{folder.resolve()}: {fault.strerror}"
                    return
        self._fault = ""


def _write_nameless_file(folder: Path) -> None:
    with tempfile.TemporaryFile(dir=folder) as file:
        file.write(os.urandom(_PROBE_BYTES))  # A file system may store zeros in no room at all.
        file.flush()
        os.fdatasync(file.fileno())
