"""Starts, finds and signals the processes of one database server."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from standfast.base.agent_output import reason_with_server_output
from standfast.host.process_status import kernel_boot_id, read_process
from standfast.runtime.agents.server_start import NewLines

_PID_BYTES = 16


class ServerProcess:
    """The server that works in the folder `data`, and whose processes have one of the `names`.

    A server writes its `pid_file` late, MariaDB only after its recovery. So the pid of a launch is also noted in the open file
    `note`, where the driver of a restarted manager finds it.
    """

    def __init__(self, title: str, names: Collection[str], data: Path, pid_file: Path, log: Path, note: int) -> None:
        self._title, self._names, self._data, self._pid_file, self._log, self._note = title, names, data, pid_file, log, note
        self._boot = kernel_boot_id()[:8]
        self._child: subprocess.Popen[bytes] | None = None
        self._new_lines: NewLines | None = None

    def run(self) -> str:
        """Return a name for this run of the server that no other run has, or "" if the server is not running."""
        pid = self._pid()
        return f"{self._boot}-{pid}-{self._start_time(pid)}" if pid else ""

    def launch(self, command: Sequence[str]) -> None:
        self.kill()  # The children of a killed server would keep the next one from starting.
        self._pid_file.unlink(missing_ok=True)
        self._new_lines = NewLines(str(self._log))
        with open(self._log, "ab") as log:
            self._child = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self._data, start_new_session=True
            )
        os.pwrite(self._note, str(self._child.pid).encode().ljust(_PID_BYTES), 0)

    def on_started(self) -> None:
        self._new_lines = None

    def failure_of_start(self) -> str:
        """Return the last words of a server that was launched here and has never answered, or "" if there was none."""
        if self._new_lines is None:
            return ""
        return reason_with_server_output(f"{self._title} did not start", self._new_lines.read())

    def signal(self, number: int) -> None:
        self._new_lines = None
        if pid := self._pid():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def kill(self) -> None:
        self.signal(signal.SIGKILL)
        for entry in os.scandir("/proc"):
            if entry.name.isdecimal() and self._start_time(int(entry.name)) and self._works_in_data(int(entry.name)):
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.kill(int(entry.name), signal.SIGKILL)

    def _pid(self) -> int:
        if self._child is not None and self._child.poll() is None:
            return self._child.pid
        # After a power cut, the file may name a process that has got the same pid.
        return next((pid for pid in self._noted_pids() if self._start_time(pid) and self._works_in_data(pid) is not False), 0)

    def _noted_pids(self) -> Iterator[int]:
        with contextlib.suppress(OSError, ValueError), open(self._pid_file, "rb") as file:
            yield int(file.readline(_PID_BYTES))
        with contextlib.suppress(ValueError):
            yield int(os.pread(self._note, _PID_BYTES, 0))

    def _start_time(self, pid: int) -> str:
        """Return when the process has started, or "" if it has ended or is no such server."""
        try:
            process = read_process(pid)
            # The main thread is a zombie while the other threads are still ending.
            is_alive = process.state != "Z" or len(os.listdir(f"/proc/{pid}/task")) > 1
        except (OSError, ValueError):
            return ""
        return str(process.start_ticks) if is_alive and process.name in self._names else ""

    def _works_in_data(self, pid: int) -> bool | None:
        """Return None if the process does not show that. One that has changed its user or is ending does not."""
        try:
            return os.path.samefile(f"/proc/{pid}/cwd", self._data)
        except OSError:
            return None
