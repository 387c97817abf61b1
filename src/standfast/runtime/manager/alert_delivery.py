"""Delivers alerts: runs the configured alert agents as an unprivileged user. compat/alert_calls.py decides which to call."""

from __future__ import annotations

import contextlib
import os
import pwd
import signal
import subprocess
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import TYPE_CHECKING, Any

from standfast.base.report import Report, warning
from standfast.base.secret_values import ALERT_RECIPIENT_SETTING_NAME, masked_text, masked_value, secret_values_in
from standfast.compat.alert_calls import (
    AlertAgent,
    AlertEvent,
    Environment,
    agents,
    alert_events,
    attribute_change_events,
    transient_node_attributes,
)
from standfast.executor.executor_effects import AGENT_OUTPUT_BYTES_MAX
from standfast.runtime.local_host import inherit_main_thread_priority

if TYPE_CHECKING:
    from lxml import etree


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
    """Runs alert agents (compat/alert_calls.py) in a thread pool.

    All methods except `_run_agent_in_thread` run on the manager's event loop. A slow agent delays only other alerts, and only
    if all threads are busy. The queue is bounded, and dropped alerts are logged.
    """

    def __init__(self, local: str, environment: Mapping[str, str], on_report: Callable[[Report], None]) -> None:
        """Prepare to run alert agents on the node named `local`.

        Every agent gets the variables in `environment`, such as PATH, and the variables that describe the event.
        """
        self._local = local
        self._environment = dict(environment)
        self._tell = on_report
        self._threads: ThreadPoolExecutor | None = None
        self._under_way: list[Future[None]] = []
        self._sequence = 0
        self._attributes: dict[tuple[str, str], str] | None = None

    def on_event(self, event: Mapping[str, Any], root: etree._Element, *, is_first: bool) -> None:
        """Call the alert agents that subscribe to this event. `root` is the current CIB.

        `is_first` is True only on the first node in the member list. Only that node sends alerts about changed node
        attributes, so that each change causes one alert.
        """
        if root.find("configuration/alerts/alert") is None:
            self._attributes = None
            return
        found = list(alert_events(event, root, self._local))
        chosen = agents(root) if found or event.get("kind") == "cib" else ()
        if event.get("kind") == "cib" and any("attribute" in agent.kinds for agent in chosen):
            before, self._attributes = self._attributes, transient_node_attributes(root)
            if before is not None and is_first:
                found += attribute_change_events(before, self._attributes, root)
        for item in found:
            self._sequence += 1
            for agent in chosen:
                if agent.selects_event(item):
                    self._queue_agent_call(agent, item)

    def close(self) -> None:
        """Wait briefly for the queued alerts, and log how many are dropped. Agents that still run are left to finish."""
        if self._threads is None:
            return
        wait([call for call in self._under_way if not call.running()], ALERT_DRAIN_TIMEOUT_S)
        self._threads.shutdown(wait=False, cancel_futures=True)
        if dropped := sum(call.cancelled() for call in self._under_way):
            self._tell(warning("alert.dropped", f"{dropped} alerts were not sent", "the manager stopped before their turn"))

    def _queue_agent_call(self, agent: AlertAgent, event: AlertEvent) -> None:
        self._under_way = [call for call in self._under_way if not call.done()]
        if len(self._under_way) >= QUEUED_ALERTS_MAX:
            self._tell(
                warning("alert.full", f"alert {agent.id} missed an event", f"{QUEUED_ALERTS_MAX} calls are already queued")
            )
            return
        if self._threads is None:
            self._threads = ThreadPoolExecutor(CONCURRENT_ALERTS_MAX, "alert", initializer=inherit_main_thread_priority)
        environment = {**self._environment, **agent.environment(event, time.time_ns() // 1000, self._sequence)}
        self._under_way.append(self._threads.submit(self._run_agent_in_thread, agent, environment))

    def _run_agent_in_thread(self, agent: AlertAgent, environment: Environment) -> None:
        fault = run_alert_agent(agent.path, environment, agent.timeout_ms / 1000)
        if fault:
            what = f"alert {agent.id} failed" + (
                f" for {masked_value(ALERT_RECIPIENT_SETTING_NAME, agent.recipient)}" if agent.recipient else ""
            )
            self._tell(warning("alert.failed", what, fault, f"try it by hand: {agent.path}"))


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
