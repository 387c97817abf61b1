"""The I/O of the observers (controller/observers/): the history's file, alert agents and background jobs.

An error here loses an entry, an alert or a verdict, but never stops the manager.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

import msgspec

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.report import LogReport, Report, warning
from standfast.config.cluster_config import DEFAULT_AUTHKEY_PATH
from standfast.controller.node_effects import AnswerFromHost, NodeEffect, NodeInput, Now, ReplyToClient
from standfast.controller.observers import observer_effects as fx
from standfast.executor.agent_environment import Settings
from standfast.processes.manager import ManagerEventRouter, ManagerStartupSettings
from standfast.runtime.manager.alert_delivery import AlertAgentRunner
from standfast.runtime.manager.background_job import BackgroundJob, JobResult
from standfast.runtime.manager.record_history import HistoryRecorder
from standfast.runtime.readiness.readiness_settings import ReadinessSettings

READINESS_COMMAND = (sys.executable, "-m", "standfast.runtime.readiness.run_tests")
LOGIN_COMMAND = (sys.executable, "-m", "standfast.runtime.readiness.request_logins")
DATABASE_REQUEST_COMMAND = (sys.executable, "-m", "standfast.shell.databases.answer_request")
TESTS_WAIT_FOR_VERDICT_S_MAX = 10.0
"""How long routine readiness tests wait for a running verdict. Both follow each change, and together they need 50 MiB."""


def read_clocks() -> Now:
    wall_s, fraction_us = divmod(time.time_ns() // 1000, US_PER_S)
    return Now(time.monotonic_ns() // 1000, wall_s, time.localtime().tm_gmtoff, fraction_us)


class ObserverRunner:
    """Feeds events to the manager's observers, and performs their effects."""

    def __init__(
        self,
        node: ManagerEventRouter,
        folders: tuple[Path, Path],
        history: HistoryRecorder,
        proof_command: Sequence[str],
        *,
        to_manager: Callable[[NodeInput], None],
        perform: Callable[[tuple[NodeEffect, ...]], None],
        on_report: Callable[[Report], None],
    ) -> None:
        """Set up the observers' I/O. `folders` is (state folder, socket folder).

        `proof_command` reads the previous verdict on stdin and prints the new one. `to_manager` takes an event for the
        manager. `perform` carries out the effects that the observers share with the manager, such as replies and log lines.
        """
        self._node = node
        self._state_dir, self._run_dir = folders
        self._history = history
        self._to_manager = to_manager
        self._perform_for_manager = perform
        self._log = on_report
        commands = f"{Path(sys.argv[0]).resolve().parent}:/usr/sbin:/usr/bin:/sbin:/bin"
        environment = {"PATH": commands, "LC_ALL": "C.UTF-8", "STANDFAST_RUN_DIR": str(self._run_dir)}
        self._alerts = AlertAgentRunner(environment, self.feed, on_report)
        self._jobs = {
            job: BackgroundJob(command, partial(self._on_job_ended, job), cancel_signal)
            for job, command, cancel_signal in (
                (fx.Job.VERDICT, proof_command, signal.SIGKILL),
                (fx.Job.READINESS, READINESS_COMMAND, signal.SIGTERM),
                (fx.Job.FENCE_LOGINS, LOGIN_COMMAND, signal.SIGTERM),
                (fx.Job.DATABASE_REQUEST, DATABASE_REQUEST_COMMAND, signal.SIGTERM),
            )
        }
        self._timer: asyncio.TimerHandle | None = None
        self._waiting_tests: tuple[bytes, asyncio.TimerHandle] | None = None
        """The input of the readiness tests that wait for the verdict, and the timer that ends their wait."""
        self._is_stopped = False

    def feed(self, *events: fx.ObserverEvent) -> None:
        """Let the observers handle `events`. Errors are logged, never raised."""
        if self._is_stopped or not events:
            return
        now = read_clocks()
        for event in events:
            with self._logging_bugs():
                for effect in self._node.observers.step(now, event, self._logging_bugs):
                    with self._logging_bugs():
                        self._perform(effect)

    @contextlib.contextmanager
    def _logging_bugs(self) -> Iterator[None]:
        try:
            yield
        except Exception as bug:
            what = "an event is missing from the history, the log or the alerts"
            self._log(warning("history.bug", what, repr(bug), "report it, with the log"))

    def stop_jobs(self) -> None:
        for job in self._jobs.values():
            job.close()

    def close(self) -> None:
        """Hand the last entries to the history, and wait briefly for the last alerts."""
        self.feed(fx.ManagerEnding())
        self._is_stopped = True
        if self._timer is not None:
            self._timer.cancel()
        self._alerts.close()

    def _perform(self, effect: fx.ObserverEffect) -> None:
        match effect:
            case fx.StoreEntry():
                self._history.store(effect)
            case LogReport() | ReplyToClient() | AnswerFromHost():
                self._perform_for_manager((effect,))
            case SetTimer(at_us, name):
                if self._timer is not None:
                    self._timer.cancel()
                self._timer = asyncio.get_running_loop().call_at(at_us / US_PER_S, self.feed, TimerFired(name))
            case fx.ReadLossTimes(names):
                self._history.read_loss_times(names, self.feed)
            case fx.CallAlertAgent() | fx.CheckAlertAgents():
                self._alerts.perform(effect)
            case _ if isinstance(effect, fx.ManagerInput):
                asyncio.get_running_loop().call_soon(self._to_manager, effect)
            case _:
                self._perform_job_effect(effect)

    def _perform_job_effect(self, effect: fx.JobEffect) -> None:
        match effect:
            case fx.ComputeVerdict(previous):
                self._jobs[fx.Job.VERDICT].start(previous)
            case fx.RunReadinessTests():
                settings = _readiness_settings(self._node.settings, self._run_dir, self._state_dir)
                settings = msgspec.structs.replace(settings, **msgspec.structs.asdict(effect))
                timer = asyncio.get_running_loop().call_later(TESTS_WAIT_FOR_VERDICT_S_MAX, self._start_waiting_tests)
                self._waiting_tests = msgspec.json.encode(settings), timer
                if effect.requests or not self._jobs[fx.Job.VERDICT].is_running:
                    self._start_waiting_tests()
            case fx.RequestFenceLogins():
                self._jobs[fx.Job.FENCE_LOGINS].start(str(self._run_dir).encode())
            case fx.AnswerDatabaseRequest(request):
                self._jobs[fx.Job.DATABASE_REQUEST].start(f"{self._run_dir}\n{request}".encode())
            case fx.CancelJob(job):
                self._start_waiting_tests()  # Even a cancelled run must report its end.
                self._jobs[job].cancel()
            case fx.RaiseJobPriority(job):
                self._start_waiting_tests()
                self._jobs[job].raise_priority()

    def _start_waiting_tests(self) -> None:
        if self._waiting_tests is not None:
            (stdin, timer), self._waiting_tests = self._waiting_tests, None
            timer.cancel()
            self._jobs[fx.Job.READINESS].start(stdin)

    def _on_job_ended(self, job: fx.Job, result: JobResult) -> None:
        if job is fx.Job.VERDICT:
            self._start_waiting_tests()
        ended = fx.JobEnded(job, result.line, result.exit_code, result.used_s, result.is_cancelled)
        asyncio.get_running_loop().call_soon(self.feed, ended)


def _readiness_settings(node: ManagerStartupSettings, run_dir: Path, state_dir: Path) -> ReadinessSettings:
    agents = node.agents or Settings(node.name)
    action_limit = node.own_action_limit or node.parallel_max
    return ReadinessSettings(agents, str(run_dir), str(state_dir), DEFAULT_AUTHKEY_PATH, action_limit, node.own_action_limit > 0)
