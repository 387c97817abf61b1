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
from standfast.executor.agent_environment import Settings
from standfast.processes.manager import ManagerStartupSettings
from standfast.runtime.manager.background_job import BackgroundJob, JobResult
from standfast.runtime.manager.proof_process import BackgroundJobSchedule
from standfast.runtime.manager.record_history import RECORDER_API_CONNECTION_ID
from standfast.runtime.readiness.readiness_settings import ReadinessSettings

FIRST_TESTS_DELAY_S = 50.0
"""The delay between the manager's start and the first readiness tests.

The background analysis that predicts the effect of failures uses the test results. This delay lets the tests finish before
that analysis first runs.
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
_TEST_REQUESTS_XPATH = f"status/node_state/transient_attributes/instance_attributes/nvpair[@name='{READINESS_REQUEST_ATTRIBUTE}']"


def readiness_settings(node: ManagerStartupSettings, run_dir: Path, state_dir: Path) -> ReadinessSettings:
    agents = node.agents or Settings(node.name)
    action_limit = node.own_action_limit or node.parallel_max
    return ReadinessSettings(agents, str(run_dir), str(state_dir), DEFAULT_AUTHKEY_PATH, action_limit, node.own_action_limit > 0)


class ReadinessTestJob:
    """Schedules the readiness tests, which check whether this node could run each resource.

    The callback `cib` returns the current CIB, or None while the node is not in sync.

    Normally, the tests have a CPU time budget, and run only after the cluster has been quiet for a while. A user can request a
    run by setting a node attribute to a new value. A requested run ignores the budget and the quiet period, and waits only for
    a running transition to end.
    """

    def __init__(
        self,
        settings: ReadinessSettings,
        cib: Callable[[], etree._Element | None],
        publish: Callable[[SetNodeAttribute], None],
        log: Callable[[Report], None],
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

    def on_step(self, effects: Iterable[NodeEffect]) -> None:
        """Update the schedule of the readiness tests from the cluster events that the manager has just emitted.

        Cancel running tests if the cluster has become busy.
        """
        for effect in effects:
            if isinstance(effect, ReplyToClient) and effect.connection == RECORDER_API_CONNECTION_ID:
                event = effect.message.get("event", {})
                if event.get("kind") != "cib" and self._schedule.on_cluster_event(time.monotonic(), event):
                    self._job.cancel()
                self._set_test_timer(time.monotonic() + TEST_REQUEST_LOOKUP_DELAY_S)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._job.cancel()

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
        if root is None or self._schedule.next_run_at_s is None:
            # No timer is needed: this method is called again when the CIB is in sync or the transition has ended.
            return
        if root.get("epoch") != self._epoch:
            self._epoch = root.get("epoch")
            self._schedule.on_cluster_changed(now_s)
        requests = frozenset(pair.get("value", "") for pair in root.iterfind(_TEST_REQUESTS_XPATH))
        is_requested = not requests <= self._answered
        due_s = self._schedule.next_run_at_s
        if self._job.is_running:
            if is_requested:
                self._job.raise_priority()
        elif is_requested or due_s <= now_s:
            self._answering = requests
            self._schedule.on_job_started(now_s)
            self._job.start(msgspec.json.encode(msgspec.structs.replace(self._settings, is_awaited=is_requested)))
        else:
            self._set_test_timer(due_s)

    def _on_tests_finished(self, result: JobResult) -> None:
        self._schedule.on_job_ended(time.monotonic(), result.used_s)
        if not result.is_cancelled:
            self._answered = self._answering
            text = result.line.decode(errors="replace")
            if result.exit_code:
                why = text[-300:] or f"exit code {result.exit_code}"
                self._log(warning("readiness.failed", "the readiness tests could not run", why, "crm cluster readiness"))
            self._publish(
                SetNodeAttribute(READINESS_ATTRIBUTE, "" if result.exit_code else text)
            )  # If the tests could not run, clear the attribute, so that outdated results are not trusted.
        self._set_test_timer(time.monotonic() + TEST_REQUEST_LOOKUP_DELAY_S)
