"""Delivers alerts: runs the configured alert agents as an unprivileged user. controller/observers/alerts.py decides which."""

from __future__ import annotations

import asyncio
import contextlib
import os
import pwd
import signal
import stat
import subprocess
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait

from standfast.base.report import Report, warning
from standfast.base.secret_values import masked_text, secret_values_in
from standfast.compat.alert_calls import Environment
from standfast.controller.observers.observer_effects import AlertAgentsChecked, AlertCallEnded, CallAlertAgent, CheckAlertAgents
from standfast.executor.executor_effects import AGENT_OUTPUT_BYTES_MAX
from standfast.runtime.local_host import inherit_main_thread_priority

ALERT_AGENT_RUN_AS_USERS = ("hacluster", "nobody")
"""The users that alert agents run as, in order of preference. Agents expect Pacemaker's user hacluster, and never run as root."""
CONCURRENT_ALERTS_MAX = 10
QUEUED_ALERTS_MAX = 200
LOGGED_AGENT_OUTPUT_CHARS_MAX = 300
ALERT_DRAIN_TIMEOUT_S = 5.0
"""How long a stopping manager waits for its queued alerts to be sent.

The wait matters because the last alerts report that this node's resources have stopped.
"""


class AlertAgentRunner:
    """Runs alert agents in a thread pool. Call its methods on the manager's event loop.

    A slow agent delays only other alerts, and only if all threads are busy. The queue is bounded, and a dropped alert counts
    as a failed call.
    """

    def __init__(
        self,
        environment: Mapping[str, str],
        on_answer: Callable[[AlertCallEnded | AlertAgentsChecked], None],
        on_report: Callable[[Report], None],
    ) -> None:
        """Every agent gets the variables in `environment`, such as PATH, and the variables that describe the event."""
        self._environment = dict(environment)
        self._on_answer = on_answer
        self._tell = on_report
        self._threads: ThreadPoolExecutor | None = None
        self._under_way: list[Future[None]] = []
        self._is_full = False

    def perform(self, effect: CallAlertAgent | CheckAlertAgents) -> None:
        loop = asyncio.get_running_loop()
        self._under_way = [call for call in self._under_way if not call.done()]
        if len(self._under_way) >= QUEUED_ALERTS_MAX:
            if isinstance(effect, CallAlertAgent):
                why = f"{QUEUED_ALERTS_MAX} calls were already queued"
                if not self._is_full:  # One line is enough for a flood of events.
                    self._tell(warning("alert.full", f"alert {effect.agent.id} missed an event", why))
                self._is_full = True
                loop.call_soon(self._on_answer, AlertCallEnded(effect, why))
            return
        self._is_full = self._is_full and bool(self._under_way)
        if self._threads is None:
            self._threads = ThreadPoolExecutor(CONCURRENT_ALERTS_MAX, "alert", initializer=inherit_main_thread_priority)
        self._under_way.append(self._threads.submit(self._run_in_thread, loop, effect, time.time_ns() // 1000))

    def close(self) -> None:
        """Wait briefly for the queued alerts, and log how many are dropped. Agents that still run are left to finish."""
        if self._threads is None:
            return
        wait([call for call in self._under_way if not call.running()], ALERT_DRAIN_TIMEOUT_S)
        self._threads.shutdown(wait=False, cancel_futures=True)
        if dropped := sum(call.cancelled() for call in self._under_way):
            self._tell(warning("alert.dropped", f"{dropped} alerts were not sent", "the manager stopped before their turn"))

    def _run_in_thread(self, loop: asyncio.AbstractEventLoop, effect: CallAlertAgent | CheckAlertAgents, at_us: int) -> None:
        answer: AlertCallEnded | AlertAgentsChecked
        if isinstance(effect, CheckAlertAgents):
            faults = {path: why_agent_cannot_run(path, self._environment["PATH"]) for path in effect.paths}
            answer = AlertAgentsChecked({path: fault for path, fault in faults.items() if fault})
        else:
            agent = effect.agent
            environment = {**self._environment, **agent.environment(effect.event, at_us, effect.sequence)}
            fault = why_agent_cannot_run(agent.path, environment["PATH"])
            answer = AlertCallEnded(effect, fault or run_alert_agent(agent.path, environment, agent.timeout_ms / 1000))
        with contextlib.suppress(RuntimeError):  # The loop is closed if the agent has outlived the manager's stop.
            loop.call_soon_threadsafe(self._on_answer, answer)


def why_agent_cannot_run(path: str, search_path: str) -> str:
    """Return why no user can run the program at `path`, or "". Only a call shows whether the agents' user may run it."""
    if "/" not in path:
        candidates = (os.path.join(folder, path) for folder in search_path.split(os.pathsep))
        is_found = any(os.path.isfile(candidate) and os.access(candidate, os.X_OK) for candidate in candidates)
        return "" if is_found else f"it is not in {search_path}"
    try:
        mode = os.stat(os.path.join("/", path)).st_mode
    except OSError as fault:
        return fault.strerror or str(fault)
    if not stat.S_ISREG(mode):
        return "it is not a regular file"
    return "" if mode & (stat.S_IXUSR | stat.S_IXGRP | stat.S_IXOTH) else "it is not executable"


def run_alert_agent(path: str, environment: Environment, timeout_s: float) -> str:
    """Run one alert agent and wait for it. Return "" on success, or the reason for the failure."""
    try:
        process = subprocess.Popen(
            [*_drop_privileges_command_prefix(), path],
            env=environment,
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    except OSError as fault:
        return fault.strerror or str(fault)
    except ValueError:
        return "an attribute's name cannot be an environment variable"

    try:
        output, _ = process.communicate(timeout=timeout_s)
    except subprocess.TimeoutExpired:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.communicate()
        return f"killed after {timeout_s:g} s"

    said = masked_text(output[-AGENT_OUTPUT_BYTES_MAX:].decode(errors="replace"), secret_values_in(environment.items()))
    text = " ".join(said.split())[-LOGGED_AGENT_OUTPUT_CHARS_MAX:]
    return f"exit code {process.returncode}: {text}".removesuffix(": ") if process.returncode else ""


def _drop_privileges_command_prefix() -> list[str]:
    if os.geteuid():
        return []
    for name in ALERT_AGENT_RUN_AS_USERS:
        with contextlib.suppress(KeyError):
            user = pwd.getpwnam(name)
            return ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--init-groups", "--"]
    raise OSError(f"there is no user {' or '.join(ALERT_AGENT_RUN_AS_USERS)}, and an alert agent is not run as root")
