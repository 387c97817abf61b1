"""Decides when this node runs its readiness tests (runtime/readiness/), and publishes their report as a node attribute."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from lxml import etree

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.base.cluster_events import ClusterEvent, OperationFinished, ViewChanged
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.node_attributes import READINESS_ATTRIBUTE, READINESS_REQUEST_ATTRIBUTE
from standfast.base.report import LogReport, warning
from standfast.controller.node_effects import Now
from standfast.controller.observers.job_schedule import JobSchedule
from standfast.controller.observers.observer_effects import (
    CancelJob,
    Job,
    JobEnded,
    ManagerStarted,
    ObserverEffect,
    ObserverEvent,
    RaiseJobPriority,
    RequestFenceLogins,
    RunReadinessTests,
)
from standfast.diagnosis.reachability import unreachable_services
from standfast.diagnosis.readiness_report import RequestedStep, attribute_of_online_nodes, decode_request
from standfast.diagnosis.served_services import LapseKind, configured_services
from standfast.executor.executor_effects import PostponeFenceMonitors

FIRST_TESTS_DELAY_US = 50 * US_PER_S
"""The delay from the manager's start to the first readiness tests.

A host that has just started has more urgent work, and may still be mounting file systems and configuring interfaces.
"""
TEST_INTERVAL_US_MAX = 480 * US_PER_S
"""With this interval, a change on the host is noticed within ten minutes, including the time to test and evaluate it."""
RETEST_INTERVAL_US = 20 * US_PER_S
"""The interval while this node's report says that clients cannot reach a service, so that a repair shows soon."""
REVIEW_DELAY_US = 300 * US_PER_MS
"""The delay between an event and the check whether tests are due or requested. A burst of events causes only one check."""
LOGIN_INTERVAL_US = 3600 * US_PER_S
"""How often the coordinator requests log-ins to the fence devices that opt in."""
REPORT_AGE_US_MAX = 1800 * US_PER_S
"""If no run has finished for this long, the report is withdrawn, because an old test has not passed."""
RUN_OVERDUE_AFTER_US = 60 * US_PER_S
"""If a run takes longer than this, and than its requests allow, something hangs. The last report is withdrawn until it ends."""
REMEMBERED_OPERATIONS_MAX = 8192
_OPERATIONS_THAT_LOAD_FILES = ("start", "migrate_from", "promote", "demote")
"""The operations after which a service runs with its present files. Many agents rewrite a file to change the role."""
_WITHDRAW_REPORT = SetNodeAttribute(READINESS_ATTRIBUTE, "")


class ReadinessSchedule:
    """Schedules the readiness tests, which check whether the node `local` could run each resource.

    The callback `cib` returns the current CIB, or None while the node is not in sync.

    Normally, the tests have a CPU time budget, and run only after the cluster has been quiet for a while. A user can request a
    run by setting a node attribute to a new value. A requested run ignores the budget and the quiet period, and waits only for
    a running transition to end. client/readiness_requests.py explains how requests keep out of the way of fence devices'
    monitors. The callback `is_using_fence_device` says whether such a monitor is running.

    Invariant: at most one run is under way, and it is cancelled as soon as the cluster is busy.
    """

    def __init__(self, local: str, cib: Callable[[], etree._Element | None], is_using_fence_device: Callable[[], bool]) -> None:
        self._local = local
        self._cib = cib
        self._is_using_fence_device = is_using_fence_device
        self._schedule = JobSchedule(TEST_INTERVAL_US_MAX)
        self._epoch: str | None = None
        self._answered: frozenset[str] = frozenset()
        self._answering: frozenset[str] = frozenset()
        self._turns: frozenset[str] = frozenset()
        self._inherited_turns: frozenset[str] | None = None
        self._started_s: dict[str, float] = {}
        self._stopped_s: dict[str, float] = {}
        self._review_at_us: int | None = None
        self._report_expires_us: int | None = None
        self._overdue_at_us: int | None = None
        self._logins_due_us = 0
        self._is_logging_in = False
        self._report = ""
        self._is_report_judged = True
        self._is_alone = False
        self._has_tested_alone = False

    @property
    def due_us(self) -> int | None:
        times_us = (self._review_at_us, self._report_expires_us, self._overdue_at_us)
        return min((at_us for at_us in times_us if at_us is not None), default=None)

    def step(self, now: Now, event: ObserverEvent) -> Iterator[ObserverEffect]:
        if isinstance(event, ManagerStarted):
            self._schedule.begin(now.us + FIRST_TESTS_DELAY_US)
        elif isinstance(event, TimerFired):
            yield from self._on_timer(now.us)
        elif isinstance(event, JobEnded) and event.job in (Job.READINESS, Job.FENCE_LOGINS):
            yield from self._on_job_ended(now.us, event)
        elif isinstance(event, ClusterEvent):
            if isinstance(event, OperationFinished):
                self._note_operation(now, event)
            elif isinstance(event, ViewChanged):
                yield from self._on_view(event)
            if self._schedule.on_event(now.us, event) and self._schedule.is_running:
                yield CancelJob(Job.READINESS)
            self._review_by(now.us + REVIEW_DELAY_US)

    def _on_view(self, view: ViewChanged) -> Iterator[ObserverEffect]:
        """Withdraw a report from the time when this node was cut off. It would tell of the fault that has just ended."""
        self._is_alone = len(view.members) == 1
        if self._has_tested_alone and not self._is_alone:
            self._has_tested_alone = False
            yield _WITHDRAW_REPORT

    def _note_operation(self, now: Now, event: OperationFinished) -> None:
        if event.node != self._local or event.rc or event.operation not in ("stop", *_OPERATIONS_THAT_LOAD_FILES):
            return
        times_s = self._stopped_s if event.operation == "stop" else self._started_s
        times_s[event.resource.partition(":")[0]] = now.wall_us / US_PER_S
        if len(times_s) > REMEMBERED_OPERATIONS_MAX:
            del times_s[next(iter(times_s))]

    def _review_by(self, at_us: int) -> None:
        if self._review_at_us is None or at_us < self._review_at_us:
            self._review_at_us = at_us

    def _on_timer(self, now_us: int) -> Iterator[ObserverEffect]:
        if self._overdue_at_us is not None and self._overdue_at_us <= now_us:
            self._overdue_at_us = None
            yield _WITHDRAW_REPORT
        if self._report_expires_us is not None and self._report_expires_us <= now_us:
            self._report_expires_us = None
            yield CancelJob(Job.READINESS)
            yield _WITHDRAW_REPORT
        if self._review_at_us is not None and self._review_at_us <= now_us:
            self._review_at_us = None
            # Without a CIB, no timer is needed, because an event follows when the CIB is in sync again.
            if (root := self._cib()) is not None:
                yield from self._start_tests_if_due(now_us, root)

    def _start_tests_if_due(self, now_us: int, root: etree._Element) -> Iterator[ObserverEffect]:
        """Start the tests if they are due or requested. Otherwise plan the next review."""
        requests = {text: decode_request(text) for text in attribute_of_online_nodes(root, READINESS_REQUEST_ATTRIBUTE).values()}
        turns = frozenset(text for text, request in requests.items() if request.step is not RequestedStep.READ)
        if turns != self._turns:
            self._turns = turns
            yield PostponeFenceMonitors(1000 * max((requests[text].limit_s for text in turns), default=0))
        if self._inherited_turns is None:
            self._inherited_turns = turns  # The command that left these may be long dead, so they must not run any agent.
        own = frozenset(text for text, request in requests.items() if request.node in ("", self._local)) - self._inherited_turns

        if root.get("epoch") != self._epoch:
            self._epoch = root.get("epoch")
            self._schedule.on_cluster_changed(now_us)
        if not self._is_report_judged and attribute_of_online_nodes(root, READINESS_ATTRIBUTE).get(self._local) == self._report:
            self._is_report_judged = True
            lapses = unreachable_services(root, configured_services(root).values())
            # The standbys test the delivery, and the holder tests its sockets.
            if any((each["node"] == self._local) != (each["kind"] == LapseKind.UNDELIVERED) for each in lapses):
                self._schedule.run_by(now_us + RETEST_INTERVAL_US)
        due_us = self._schedule.next_run_at_us
        if due_us is None:
            return  # The end of the transition causes the next review.
        is_requested = not own <= self._answered
        if self._schedule.is_running:
            if is_requested:
                yield RaiseJobPriority(Job.READINESS)
        elif turns and self._is_using_fence_device():
            self._review_by(now_us + REVIEW_DELAY_US)
        elif is_requested or due_us <= now_us:
            yield self._start_tests(now_us, own)
        else:
            yield from self._request_logins_if_due(now_us, root)
            self._review_by(due_us)

    def _start_tests(self, now_us: int, requests: frozenset[str]) -> RunReadinessTests:
        self._answering = requests
        self._has_tested_alone = self._is_alone
        self._schedule.on_job_started(now_us)
        new_requests = tuple(map(decode_request, sorted(requests - self._answered)))
        if self._report_expires_us is None:
            self._report_expires_us = now_us + REPORT_AGE_US_MAX
        self._overdue_at_us = now_us + max([RUN_OVERDUE_AFTER_US, *(request.limit_s * US_PER_S for request in new_requests)])
        return RunReadinessTests(new_requests, tuple(sorted(requests)), dict(self._started_s), dict(self._stopped_s))

    def _request_logins_if_due(self, now_us: int, root: etree._Element) -> Iterator[ObserverEffect]:
        if now_us < self._logins_due_us or self._is_logging_in or not self._schedule.is_current:
            return
        is_coordinator = root.xpath("status/node_state[@id=/cib/@dc-uuid][@uname=$name]", name=self._local)
        if is_coordinator and root.find("configuration//nvpair[@name='readiness-validate']") is not None:
            self._logins_due_us = now_us + LOGIN_INTERVAL_US
            self._is_logging_in = True
            yield RequestFenceLogins()

    def _on_job_ended(self, now_us: int, result: JobEnded) -> Iterator[ObserverEffect]:
        if result.exit_code and not result.is_cancelled:
            what = "the readiness tests could not run"
            yield LogReport(warning("readiness.failed", what, result.failure, "crm cluster readiness"))
        if result.job is Job.FENCE_LOGINS:
            self._is_logging_in = False
            return
        self._overdue_at_us = None
        self._schedule.on_job_ended(now_us, result.used_s)
        self._review_by(now_us + REVIEW_DELAY_US)
        if not result.is_cancelled:
            self._answered = self._answering
            self._report_expires_us = now_us + REPORT_AGE_US_MAX
            # If the tests could not run, outdated results must not be trusted.
            self._report = "" if result.exit_code else result.line.decode(errors="replace")
            self._is_report_judged = False
            yield SetNodeAttribute(READINESS_ATTRIBUTE, self._report)
