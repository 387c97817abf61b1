"""Runs a command at idle priority without blocking the cluster manager's event loop.

It is used to analyse what any single failure would do, and to test whether a standby could take over (observer_runner.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from standfast.host import system_calls
from standfast.runtime.local_host import inherit_main_thread_priority

OUTPUT_BYTES_MAX = 1024 * 1024
RAISE_JOB_PRIORITY_AFTER_S = 15.0
"""A job starts at idle priority, and is raised to normal priority after this time, so that it also finishes on a busy host."""
RAISE_AGAIN_AFTER_S = 0.5


class JobResult(NamedTuple):
    """The result of a background job: the last line of its output, its exit code and its CPU time.

    If `is_cancelled` is True, `line` must be ignored.
    """

    line: bytes
    exit_code: int
    used_s: float
    is_cancelled: bool = False


class BackgroundJob:
    """Runs a command as a child process, one run at a time. The command lowers its own priority.

    All methods except `_run` are called on the event loop.
    """

    def __init__(self, command: Sequence[str], on_exit: Callable[[JobResult], None], cancel_signal: int) -> None:
        self.is_running = False
        self._command = command
        self._on_exit = on_exit
        self._cancel_signal = cancel_signal
        self._is_cancelled = False
        self._is_closed = False
        self._pid: int | None = None
        self._patience: asyncio.TimerHandle | None = None

    def start(self, stdin: bytes) -> None:
        if self._is_closed:
            return
        loop = asyncio.get_running_loop()
        self.is_running = True
        self._is_cancelled = False
        self._patience = loop.call_later(RAISE_JOB_PRIORITY_AFTER_S, self.raise_priority)
        thread = ThreadPoolExecutor(1, "job", initializer=inherit_main_thread_priority)
        try:
            done = loop.run_in_executor(thread, self._run, stdin)
        except RuntimeError:
            self._finish(JobResult(b"no thread can be started", 1, 0.0))
            return
        done.add_done_callback(lambda ran: None if ran.cancelled() else self._finish(ran.result()))
        thread.shutdown(wait=False)

    def cancel(self) -> None:
        self._is_cancelled = True
        if (pid := self._pid) is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, self._cancel_signal)

    def close(self) -> None:
        """Cancel the current run, and ignore all later starts. Python would wait for such a run before it exits."""
        self._is_closed = True
        self.raise_priority()  # Even a killed process needs the CPU to exit, and at idle priority that can take seconds.
        self.cancel()

    def raise_priority(self) -> None:
        """Give the running job the priority of an ordinary process. That is repeated, because a new job has yet to lower it."""
        if self._patience is not None:
            self._patience.cancel()
        if self.is_running and not self._is_closed:
            self._patience = asyncio.get_running_loop().call_later(RAISE_AGAIN_AFTER_S, self.raise_priority)
        if (pid := self._pid) is None:
            return
        with contextlib.suppress(OSError):
            for thread in os.listdir(f"/proc/{pid}/task"):
                os.sched_setscheduler(int(thread), os.SCHED_OTHER, os.sched_param(0))
        with contextlib.suppress(OSError), open(f"/proc/{pid}/autogroup", "w", encoding="ascii") as setting:
            setting.write("0")

    def _finish(self, result: JobResult) -> None:
        self.is_running = False
        if self._patience is not None:
            self._patience.cancel()
        self._on_exit(result._replace(is_cancelled=self._is_cancelled))

    def _run(self, stdin: bytes) -> JobResult:
        """Run the command and wait for it. This runs in a thread."""
        try:
            with os.fdopen(system_calls.memfd_create("job"), "w+b") as given:
                given.write(stdin)
                given.seek(0)
                process = subprocess.Popen(
                    self._command, stdin=given, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True
                )
        except OSError as fault:
            return JobResult(str(fault).encode(), 1, 0.0)
        self._pid = process.pid
        if self._is_cancelled:
            self.cancel()
        assert process.stdout is not None
        with process.stdout:
            output = process.stdout.read(OUTPUT_BYTES_MAX)
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)  # Do not reap the child yet: `cancel` may still use its pid.
        self._pid = None
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        return JobResult(output.strip().rpartition(b"\n")[2], process.returncode, usage.ru_utime + usage.ru_stime)
