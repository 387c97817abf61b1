"""Runs this node's readiness tests (runtime/readiness/) after changes, periodically and on request, and publishes the report.

The tests are cancelled as soon as the cluster has work to do, so they never compete with a failover.
"""

from __future__ import annotations

import asyncio
import signal
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

import msgspec
from lxml import etree

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.base.node_attributes import READINESS_ATTRIBUTE, READINESS_REQUEST_ATTRIBUTE
from standfast.base.report import Report, warning
from standfast.config.cluster_config import DEFAULT_AUTHKEY_PATH
from standfast.controller.node_effects import NodeEffect, ReplyToClient
from standfast.diagnosis.readiness_report import RequestedStep, attribute_of_online_nodes, decode_request
from standfast.executor.agent_environment import Settings
from standfast.executor.executor_effects import PostponeFenceMonitors
from standfast.processes.manager import ManagerStartupSettings
from standfast.runtime.api_server import Json
from standfast.runtime.manager.background_job import BackgroundJob, JobResult
from standfast.runtime.manager.proof_process import BackgroundJobSchedule
from standfast.runtime.manager.record_history import RECORDER_API_CONNECTION_ID
from standfast.runtime.readiness.readiness_settings import ReadinessSettings

FIRST_TESTS_DELAY_S = 50.0
"""The delay between the manager's start and the first readiness tests.

A host that has just started has more urgent work, and may still be mounting file systems and configuring interfaces.
"""
TEST_INTERVAL_S_MAX = 480.0
"""The longest time between two runs of the readiness tests.

It is chosen so that a change on the host is noticed within ten minutes, including the time to test and evaluate it.
"""
TEST_REQUEST_LOOKUP_DELAY_S = 0.3
"""The delay between a CIB change and the check whether a user has requested readiness tests.

With this delay, a burst of changes causes only one check.
"""
COMMAND = (sys.executable, "-m", "standfast.runtime.readiness.run_tests")
LOGIN_COMMAND = (sys.executable, "-m", "standfast.runtime.readiness.request_logins")
LOGIN_INTERVAL_S = 3600.0
"""How often the coordinator requests log-ins to the fence devices that opt in."""
REPORT_AGE_S_MAX = 1800.0
"""If no run has finished for this long, the report is withdrawn, because an old test has not passed."""
RUN_OVERDUE_AFTER_S = 60.0
"""If a run takes longer than this, and than its requests allow, something hangs. The last report is withdrawn until it ends."""
REMEMBERED_OPERATIONS_MAX = 8192
_OPERATIONS_THAT_LOAD_FILES = ("start", "migrate_from", "promote", "demote")
"""The operations after which a service runs with its present files. Many agents rewrite a file to change the role."""


def readiness_settings(node: ManagerStartupSettings, run_dir: Path, state_dir: Path) -> ReadinessSettings:
    agents = node.agents or Settings(node.name)
    action_limit = node.own_action_limit or node.parallel_max
    return ReadinessSettings(agents, str(run_dir), str(state_dir), DEFAULT_AUTHKEY_PATH, action_limit, node.own_action_limit > 0)


class ReadinessTestJob:
    """Schedules the readiness tests, which check whether this node could run each resource.

    The callback `cib` returns the current CIB, or None while the node is not in sync.

    Normally, the tests have a CPU time budget, and run only after the cluster has been quiet for a while. A user can request a
    run by setting a node attribute to a new value. A requested run ignores the budget and the quiet period, and waits only for
    a running transition to end. client/readiness_requests.py explains how requests keep out of the way of fence devices'
    monitors. The callback `is_using_fence_device` says whether such a monitor is running.
    """

    def __init__(
        self,
        settings: ReadinessSettings,
        cib: Callable[[], etree._Element | None],
        publish: Callable[[SetNodeAttribute | PostponeFenceMonitors], None],
        log: Callable[[Report], None],
        is_using_fence_device: Callable[[], bool],
        command: Sequence[str] = COMMAND,
    ) -> None:
        self._settings = settings
        self._cib = cib
        self._publish = publish
        self._log = log
        self._schedule = BackgroundJobSchedule(time.monotonic(), FIRST_TESTS_DELAY_S, TEST_INTERVAL_S_MAX)
        self._job = BackgroundJob(command, self._on_tests_finished, signal.SIGTERM)
        self._timer: asyncio.TimerHandle | None = None
        self._epoch: str | None = None
        self._answered: frozenset[str] = frozenset()
        self._answering: frozenset[str] = frozenset()
        self._is_using_fence_device = is_using_fence_device
        self._turns: frozenset[str] = frozenset()
        self._inherited_turns: frozenset[str] | None = None
        self._started_s: dict[str, float] = {}
        self._stopped_s: dict[str, float] = {}
        self._expiry: asyncio.TimerHandle | None = None
        self._overdue: asyncio.TimerHandle | None = None
        self._logins = BackgroundJob(LOGIN_COMMAND, self._log_failure, signal.SIGTERM)
        self._logins_due_s = 0.0

    def on_step(self, effects: Iterable[NodeEffect]) -> None:
        """Update the schedule of the readiness tests from the cluster events that the manager has just emitted.

        Cancel running tests if the cluster has become busy.
        """
        for effect in effects:
            if isinstance(effect, ReplyToClient) and effect.connection == RECORDER_API_CONNECTION_ID:
                event = effect.message.get("event", {})
                self._note_local_operation(event)
                if event.get("kind") != "cib" and self._schedule.on_cluster_event(time.monotonic(), event):
                    self._job.cancel()
                self._set_test_timer(time.monotonic() + TEST_REQUEST_LOOKUP_DELAY_S)

    def stop(self) -> None:
        for timer in filter(None, (self._timer, self._expiry, self._overdue)):
            timer.cancel()
        self._job.close()
        self._logins.close()

    def _note_local_operation(self, event: Json) -> None:
        if event.get("kind") != "action" or event["state"] == "started" or event["node"] != self._settings.agents.node:
            return
        if event["rc"] or event["operation"] not in ("stop", *_OPERATIONS_THAT_LOAD_FILES):
            return
        times_s = self._stopped_s if event["operation"] == "stop" else self._started_s
        times_s[event["resource"].partition(":")[0]] = time.time()
        if len(times_s) > REMEMBERED_OPERATIONS_MAX:
            del times_s[next(iter(times_s))]

    def _set_test_timer(self, when_s: float) -> None:
        if self._timer is not None:
            if self._timer.when() <= when_s:
                return
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_at(when_s, self._start_tests_if_due)

    def _start_tests_if_due(self) -> None:
        """Start the tests if they are due or requested. Otherwise set the timer."""
        self._timer = None
        now_s = time.monotonic()
        root = self._cib()
        requests = frozenset() if root is None else self._follow_requests(root)
        if root is None or self._schedule.next_run_at_s is None:
            # No timer is needed: this method is called again when the CIB is in sync or the transition has ended.
            return
        if root.get("epoch") != self._epoch:
            self._epoch = root.get("epoch")
            self._schedule.on_cluster_changed(now_s)
        is_requested = not requests <= self._answered
        due_s = self._schedule.next_run_at_s
        if self._job.is_running:
            if is_requested:
                self._job.raise_priority()
        elif self._turns and self._is_using_fence_device():
            self._set_test_timer(now_s + TEST_REQUEST_LOOKUP_DELAY_S)
        elif is_requested or due_s <= now_s:
            self._start_tests(now_s, requests)
        else:
            self._request_logins_if_due(now_s, root)
            self._set_test_timer(due_s)

    def _follow_requests(self, root: etree._Element) -> frozenset[str]:
        """Postpone the monitors of fence devices while nodes take turns on them. Return the requests to this node."""
        requests = {text: decode_request(text) for text in attribute_of_online_nodes(root, READINESS_REQUEST_ATTRIBUTE).values()}
        turns = frozenset(text for text, request in requests.items() if request.step is not RequestedStep.READ)
        if turns != self._turns:
            self._turns = turns
            self._publish(PostponeFenceMonitors(1000 * max((requests[text].limit_s for text in turns), default=0)))
        if self._inherited_turns is None:
            self._inherited_turns = turns  # The command that left these may be long dead, so they must not run any agent.
        own = frozenset(text for text, request in requests.items() if request.node in ("", self._settings.agents.node))
        return own - self._inherited_turns

    def _start_tests(self, now_s: float, requests: frozenset[str]) -> None:
        self._answering = requests
        self._schedule.on_job_started(now_s)
        settings = msgspec.structs.replace(
            self._settings,
            requests=tuple(map(decode_request, requests - self._answered)),
            answered=tuple(sorted(requests)),
            started_s=self._started_s,
            stopped_s=self._stopped_s,
        )
        if self._expiry is None:
            self._expiry = asyncio.get_running_loop().call_later(REPORT_AGE_S_MAX, self._withdraw_report)
        limit_s = max([RUN_OVERDUE_AFTER_S, *(request.limit_s for request in settings.requests)])
        self._overdue = asyncio.get_running_loop().call_later(limit_s, self._publish, SetNodeAttribute(READINESS_ATTRIBUTE, ""))
        self._job.start(msgspec.json.encode(settings))

    def _request_logins_if_due(self, now_s: float, root: etree._Element) -> None:
        if now_s < self._logins_due_s or self._logins.is_running or not self._schedule.is_current:
            return
        is_coordinator = root.xpath("status/node_state[@id=/cib/@dc-uuid][@uname=$name]", name=self._settings.agents.node)
        if is_coordinator and root.find("configuration//nvpair[@name='readiness-validate']") is not None:
            self._logins_due_s = now_s + LOGIN_INTERVAL_S
            self._logins.start(self._settings.run_dir.encode())

    def _on_tests_finished(self, result: JobResult) -> None:
        if self._overdue is not None:
            self._overdue.cancel()
        self._schedule.on_job_ended(time.monotonic(), result.used_s)
        self._log_failure(result)
        if not result.is_cancelled:
            self._answered = self._answering
            # If the tests could not run, clear the attribute, so that outdated results are not trusted.
            self._publish(SetNodeAttribute(READINESS_ATTRIBUTE, "" if result.exit_code else result.line.decode(errors="replace")))
            if self._expiry is not None:
                self._expiry.cancel()
            self._expiry = asyncio.get_running_loop().call_later(REPORT_AGE_S_MAX, self._withdraw_report)
        self._set_test_timer(time.monotonic() + TEST_REQUEST_LOOKUP_DELAY_S)

    def _withdraw_report(self) -> None:
        self._expiry = None
        self._job.cancel()
        self._publish(SetNodeAttribute(READINESS_ATTRIBUTE, ""))

    def _log_failure(self, result: JobResult) -> None:
        if result.exit_code and not result.is_cancelled:
            why = result.line.decode(errors="replace")[-300:] or f"exit code {result.exit_code}"
            self._log(warning("readiness.failed", "the readiness tests could not run", why, "crm cluster readiness"))
