"""Starts daemons and restarts them when they die.

`standfast node` supervises all daemons of a node, and `standfast engine --supervised` supervises only one. The supervisor
imports everything before it forks, so a restart takes only milliseconds. A killed manager is back well before the node's
failover IPs expire. The supervisor has no event loop and no threads, and decides only when to restart. Invariant: each child
has at most one live process.

systemd restarts a unit by killing its main process, which is the supervisor. The daemon can outlive the supervisor
(`outlives_s`), and keeps working until the next daemon has loaded and stops it (`stop_previous_daemon`).

The manager's systemd unit has no supervisor, so no manager runs while the next one loads. The old manager therefore leaves a
marker file, which makes the engine wait longer than after a crash (engine/embedded/manager_liveness.py). The marker file works
even if the engine is restarted meanwhile.
"""

from __future__ import annotations

import contextlib
import ctypes
import gc
import os
import select
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from standfast.base.dataclass import dataclass
from standfast.base.report import Report, error, notice
from standfast.host import system_calls
from standfast.host.local_processes import STOPPING_NODE_PROCESS_NAME
from standfast.host.process_status import read_process

EXIT_NO_RESTART = 78
"""The exit code with which a child asks not to be restarted, for example because its configuration is invalid.

The supervisor then exits with the same code.
"""
CHILD_UPTIME_TO_RESET_BACKOFF_S = 30.0
IP_KEEPER_UPTIME_TO_RESET_BACKOFF_S = 1.0
"""An address keeper process that dies after running at least this long is restarted without any delay.

The failover IPs have short lifetimes in the kernel, which the keeper renews. A delayed restart would let them expire.
"""
RESTART_DELAYS_S = (0.0, 0.0, 0.5, 1.0, 2.0, 5.0, 10.0)
FORK_RETRY_DELAY_S = 0.5
STOP_GRACE_PERIOD_S = 90.0
MANAGER_STOP_TIMEOUT_S = 1800.0
"""How long a stopping manager may take to stop its resources. It equals TimeoutStopSec in the manager's unit.

A manager that is killed earlier leaves services running, which other nodes then start a second time.
"""
OLD_DAEMON_EXIT_TIMEOUT_S = 5.0
_OBJECTS_PER_COLLECTION_WHILE_IMPORTING = 2000
_NEVER = 1 << 30
_PR_SET_PDEATHSIG, _PR_SET_NAME = 1, 15
RESTART_MARKER_FILE = "manager-restarts"
"""The file in the run directory that tells the engine that the manager is being restarted and has not crashed.

The old manager creates the file on systemd's restart signal. The next manager deletes it when it is ready.
"""
_WATCHED_SIGNALS = {signal.SIGCHLD, signal.SIGTERM, signal.SIGINT, signal.SIGHUP}


@dataclass(slots=True)
class Child:
    """One supervised process.

    `run` is the child's main function and returns its exit code. `prepare` runs once in the supervisor and imports what the
    child needs. `outlives_s` is how long the child keeps running after the supervisor dies; with 0, it gets SIGTERM at once.
    The child is not restarted after an exit code in `final_exit_codes`. If it repeatedly dies within `steady_s` of its start, the
    delay before each restart grows.
    """

    name: str
    run: Callable[[], int]
    prepare: Callable[[], None] = lambda: None
    outlives_s: int = 0
    final_exit_codes: tuple[int, ...] = (0, EXIT_NO_RESTART)
    steady_s: float = CHILD_UPTIME_TO_RESET_BACKOFF_S
    pid: int = 0
    started_s: float = 0.0
    quick_deaths: int = 0
    start_at_s: float = 0.0
    ended: bool = False


def die_with_parent(signal_number: int) -> None:
    """Make the kernel send this process the signal `signal_number` when its parent dies (PR_SET_PDEATHSIG in prctl(2))."""
    ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_PDEATHSIG, signal_number, 0, 0, 0)


def set_process_name(name: str) -> None:
    """Set this process's name in ps and top to `sf-NAME`, at most 15 characters (PR_SET_NAME in prctl(2))."""
    ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_NAME, f"sf-{name}".encode(), 0, 0, 0)


@contextlib.contextmanager
def importing_before_fork() -> Iterator[None]:
    """Import modules in this block, so that they take little memory and share as much of it as possible with later children."""
    # Collect only young garbage, such as the class that each dataclass with slots replaces. The next import reuses its memory.
    # Searching the older objects too would take a fifth of the imports' time.
    thresholds = gc.get_threshold()
    gc.set_threshold(_OBJECTS_PER_COLLECTION_WHILE_IMPORTING, _NEVER, _NEVER)
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)
    _prepare_memory_for_fork()


def _prepare_memory_for_fork() -> None:
    # Keep the garbage collector away from existing objects, because it writes to them and so un-shares their memory pages.
    gc.freeze()
    # Clear Python's type cache before the fork, so that more memory stays shared with the child.
    # If Python evicted an entry after the fork, the changed reference count would make the kernel copy a memory page.
    if sys.version_info < (3, 12):
        # The function is documented despite its underscore, and has no public equivalent.
        sys._clear_type_cache()  # noqa: SLF001


def stop_previous_daemon(name: str, pid_file: Path, signal_number: signal.Signals) -> bool:
    """Stop a daemon that has outlived its supervisor, so that this process can replace it. Return True if there was one.

    Send `signal_number` to the process in `pid_file`, wait for it to exit, and write this process's pid to the file. A daemon
    that still has a supervisor is left alone. This process will then find its port in use.
    """
    was_there = False
    with contextlib.suppress(OSError, ValueError):  # Do nothing if there is no pid file, or if the process has already exited.
        process = system_calls.pidfd_open(pid := int(pid_file.read_text()))
        try:
            status = read_process(pid)
            # Check that the process really is the old daemon, because its pid may have been reused.
            # In a restarted container, the pid often belongs to this very process.
            was_there = status.name == f"sf-{name}" and pid != os.getpid()
            if was_there and status.parent_pid != 1:
                return False
            for each in (signal_number, signal.SIGKILL) if was_there else ():
                system_calls.pidfd_send_signal(process, each)
                if select.select([process], [], [], OLD_DAEMON_EXIT_TIMEOUT_S)[0]:
                    break
        finally:
            os.close(process)

    # If /run is full, the pid file is not written.
    # The next daemon then cannot stop this one, and waits until this one exits by itself.
    with contextlib.suppress(OSError):
        pid_file.write_text(str(os.getpid()))
    return was_there


def install_restart_handler(run_dir: Path) -> None:
    """Install a SIGUSR1 handler that leaves the restart marker file and then terminates the process.

    systemd restarts the manager's unit with this signal. The handler works even if the event loop hangs.
    """
    announcement = run_dir / RESTART_MARKER_FILE
    with contextlib.suppress(OSError):
        announcement.unlink()

    def end(number: int, _frame: object) -> None:
        # If /run is full, the marker file cannot be created, and the restart is treated as a crash.
        with contextlib.suppress(OSError):
            announcement.touch()
        signal.signal(number, signal.SIG_DFL)
        os.kill(os.getpid(), number)

    signal.signal(signal.SIGUSR1, end)


def has_restart_marker(run_dir: Path) -> bool:
    return (run_dir / RESTART_MARKER_FILE).exists()


class Supervisor:
    """Keeps its children running until it gets a stop signal or a child exits with a final exit code."""

    def __init__(
        self,
        children: Sequence[Child],
        on_report: Callable[[Report], None],
        reopen_logs: Callable[[], None] = lambda: None,
        *,
        grace_s: float = STOP_GRACE_PERIOD_S,
    ) -> None:
        """Set up the supervisor. `grace_s` is how long children other than the manager get to exit before they are killed."""
        self._children = list(children)
        self._tell = on_report
        self._reopen_logs = reopen_logs
        self._grace_s = grace_s
        self._stopping_until_s = 0.0

    def run(self) -> int:
        """Supervise the children until all have exited, and return the exit code."""
        signal.pthread_sigmask(signal.SIG_BLOCK, _WATCHED_SIGNALS)
        code = 0
        while True:
            now_s = time.monotonic()
            for child in self._children:
                if not child.pid and not child.ended and not self._stopping_until_s and now_s >= child.start_at_s:
                    self._start_child(child)
            got = signal.sigtimedwait(_WATCHED_SIGNALS, self._wait_timeout_s())
            if got is not None and got.si_signo in (signal.SIGTERM, signal.SIGINT):
                self._begin_shutdown()
            elif got is not None and got.si_signo == signal.SIGHUP:
                self._reopen_logs()
                self._signal_all(signal.SIGHUP)
            code = self._reap_exited_children() or code
            if self._stopping_until_s and time.monotonic() > self._stopping_until_s:
                self._signal_all(signal.SIGKILL)
            is_over = self._stopping_until_s or all(child.ended for child in self._children)
            if is_over and not any(child.pid for child in self._children):
                return code

    def _start_child(self, child: Child) -> None:
        if not child.started_s:
            with importing_before_fork():
                child.prepare()
        sys.stdout.flush()
        sys.stderr.flush()
        supervisor = os.getpid()
        try:
            pid = os.fork()
        except OSError as fault:  # EAGAIN: the process limit is reached, which is usually temporary.
            if not child.start_at_s:
                what = f"the {child.name} can't be started: {fault.strerror}"
                self._tell(
                    error("supervisor.fork", what, "", "find out what is running so many processes: ps -eL, systemctl status")
                )
            child.start_at_s = time.monotonic() + FORK_RETRY_DELAY_S
            return
        if pid == 0:
            os._exit(_run_child(child, supervisor))
        child.pid, child.started_s = pid, time.monotonic()

    def _reap_exited_children(self) -> int:
        """Collect every child that has exited. The first process of a container also inherits all orphans."""
        code = 0
        by_pid = {child.pid: child for child in self._children}
        with contextlib.suppress(ChildProcessError):
            while (exited := os.waitpid(-1, os.WNOHANG))[0]:
                pid, status = exited
                if pid in by_pid:
                    code = self._on_child_exit(by_pid[pid], os.waitstatus_to_exitcode(status)) or code
        return code

    def _on_child_exit(self, child: Child, exit_code: int) -> int:
        now_s = time.monotonic()
        child.pid = 0
        if self._stopping_until_s:
            if child.name == "manager":
                self._stopping_until_s = now_s + self._grace_s
            return 0
        if exit_code in child.final_exit_codes:
            child.ended = True
            self._begin_shutdown()  # This child will not be restarted, so stop the others cleanly too.
            return exit_code

        steady = now_s - child.started_s > child.steady_s
        child.quick_deaths = 0 if steady else min(child.quick_deaths + 1, len(RESTART_DELAYS_S) - 1)
        pause_s = RESTART_DELAYS_S[child.quick_deaths]
        child.start_at_s = now_s + pause_s
        how = f"of signal {signal.Signals(-exit_code).name}" if exit_code < 0 else f"with exit code {exit_code}"
        when = f"in {pause_s:g} s" if pause_s else "at once"
        self._tell(error("supervisor.restart", f"the {child.name} died {how}", "", f"it is started again {when}"))
        return 0

    def _begin_shutdown(self) -> None:
        if not self._stopping_until_s:
            if len(self._children) > 1:
                set_process_name(STOPPING_NODE_PROCESS_NAME)  # `crm cluster start` must not take this node for a running one.
                what = "stopping: resources leave this node first, then the node leaves the cluster"
                self._tell(notice("supervisor.stopping", what))
            has_manager = any(child.pid for child in self._children if child.name == "manager")
            self._stopping_until_s = time.monotonic() + (MANAGER_STOP_TIMEOUT_S if has_manager else self._grace_s)
        # Stop the manager first, because it moves its resources away and then asks the engine to leave.
        # If no manager runs, signal the engine directly.
        living = [child for child in self._children if child.pid]
        first = next((child for child in living if child.name == "manager"), living[0] if living else None)
        if first is not None:
            os.kill(first.pid, signal.SIGTERM)

    def _signal_all(self, signal_number: int) -> None:
        for child in self._children:
            if child.pid:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(child.pid, signal_number)

    def _wait_timeout_s(self) -> float:
        if self._stopping_until_s:
            # Once the manager has exited, stop the remaining children.
            if all(not c.pid for c in self._children if c.name == "manager"):
                self._signal_all(signal.SIGTERM)
            return 0.2
        due = [c.start_at_s - time.monotonic() for c in self._children if not c.pid and not c.ended]
        return max(0.0, min(due)) if due else 60.0


def _run_child(child: Child, supervisor_pid: int) -> int:
    """Set up the forked process, run the child's main function, and return its exit code."""
    try:
        # Give the child its own process group, so that Ctrl-C reaches only the supervisor, which stops the daemons in order.
        os.setpgid(0, 0)
        for number in (signal.SIGTERM, signal.SIGINT):  # The first process of a container has handlers for them.
            signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _WATCHED_SIGNALS)
        sign = signal.SIGTERM
        if child.outlives_s:
            sign = signal.SIGUSR2
            # When the supervisor dies, schedule a SIGALRM, which terminates the child even if it hangs.
            signal.signal(sign, lambda *_: signal.alarm(child.outlives_s))
        die_with_parent(sign)
        if os.getppid() != supervisor_pid:  # The supervisor died before die_with_parent took effect.
            os.kill(os.getpid(), sign)
        set_process_name(child.name)
        return child.run()
    except BaseException:  # The forked child must never let an exception unwind into the supervisor's code.
        traceback.print_exc()
        return 1
