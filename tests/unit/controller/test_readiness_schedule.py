"""When the manager runs the readiness tests, and what it publishes."""

from __future__ import annotations

from lxml import etree

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.base.cluster_events import CibChanged, OperationFinished, TransitionChanged, ViewChanged
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.node_attributes import READINESS_ATTRIBUTE, READINESS_REQUEST_ATTRIBUTE
from standfast.controller.node_effects import Now
from standfast.controller.observers.observer_effects import CancelJob, Job, JobEnded, ManagerStarted, RunReadinessTests
from standfast.controller.observers.readiness_schedule import ReadinessSchedule
from standfast.diagnosis.readiness_report import Listener, ReadinessReport, ResourceResult, encode_report
from standfast.executor.executor_effects import PostponeFenceMonitors
from tests.sim.readiness_rig import UNFENCED, cluster, with_attribute

CIB = f"""<cib epoch="1"><status><node_state crmd="online"><transient_attributes><instance_attributes>
<nvpair name="{READINESS_REQUEST_ATTRIBUTE}" value=""/>
</instance_attributes></transient_attributes></node_state></status></cib>"""
CHANGE = CibChanged("0.1.1")
WITHDRAWN = SetNodeAttribute(READINESS_ATTRIBUTE, "")
UNASKED_RUN = RunReadinessTests((), (), {}, {})


class Node:
    def __init__(self) -> None:
        self.root, self.now_us, self.is_monitoring = etree.fromstring(CIB), 0, False
        self.schedule = ReadinessSchedule("alpha", lambda: self.root, lambda: self.is_monitoring)
        self.after(ManagerStarted())

    def after(self, event=None, seconds=1):
        """Return the effects of `event` and of the timers within `seconds` after it."""
        end_us = self.now_us + seconds * US_PER_S
        effects = list(self.schedule.step(Now(self.now_us, 1000), event)) if event else []
        while self.schedule.due_us is not None and self.schedule.due_us <= end_us:
            self.now_us = self.schedule.due_us
            effects += self.schedule.step(Now(self.now_us, 1000), TimerFired())
        self.now_us = end_us
        return effects

    def request(self, value, seconds=1):
        next(self.root.iter("nvpair")).set("value", value)
        return self.after(CHANGE, seconds)

    def end(self, line=b"report", exit_code=0):
        return self.after(JobEnded(Job.READINESS, line, exit_code))


def running() -> Node:
    node = Node()
    assert node.after(CHANGE, 50) == [UNASKED_RUN]
    return node


def test_cib_event_reruns_the_readiness_tests_only_if_the_configuration_changed() -> None:
    node = running()
    assert node.end() == [SetNodeAttribute(READINESS_ATTRIBUTE, "report")]
    assert node.after(CHANGE, 20) == []
    node.root.set("epoch", "2")
    assert node.after(CHANGE, 20) == [UNASKED_RUN]


def test_report_from_the_time_of_an_isolation_is_withdrawn_when_the_node_rejoins() -> None:
    node = running()
    node.end()
    assert node.after(ViewChanged(("alpha",)), 20) == [UNASKED_RUN]
    node.end(b"no carrier")
    assert node.after(ViewChanged(("alpha", "beta")), 20) == [WITHDRAWN, UNASKED_RUN]


def test_request_is_answered_at_once_and_only_once() -> None:
    node = Node()
    (run,) = node.request("first")
    assert (len(run.requests), run.answered) == (1, ("first",))
    node.end()
    assert node.after(CHANGE, 20) == []


def test_failover_cancels_the_readiness_tests_and_they_run_again_afterwards() -> None:
    node = running()
    assert node.after(TransitionChanged(1, "running", 3)) == [CancelJob(Job.READINESS)]
    assert node.after(JobEnded(Job.READINESS, b"", -15, is_cancelled=True), 20) == []
    node.after(OperationFinished("alpha", "db:0", "start"))
    assert node.after(TransitionChanged(1, "complete", 3), 20) == [RunReadinessTests((), (), {"db": 1000.0}, {})]


def test_crash_of_the_readiness_tests_clears_their_earlier_results() -> None:
    logged, published = running().end(b"MemoryError", 1)
    assert (logged.report.code, logged.report.why, published) == ("readiness.failed", "MemoryError", WITHDRAWN)


def test_validation_postpones_fence_monitors_and_waits_for_the_running_one() -> None:
    node = running()
    node.end()
    node.is_monitoring = True
    assert node.request('{"token":"a","step":"validate","limit_s":60}', 10) == [PostponeFenceMonitors(60_000)]
    node.is_monitoring = False
    assert node.after()[0].requests[0].token == "a"
    node.end()
    assert node.request("") == [PostponeFenceMonitors(0)]


def test_request_from_before_the_managers_start_runs_no_agent() -> None:
    assert Node().request('{"token":"a","step":"validate"}', 50) == [PostponeFenceMonitors(0), UNASKED_RUN]


def test_report_is_withdrawn_while_a_run_is_overdue_and_returns_with_its_result() -> None:
    node = running()
    assert node.after(seconds=60) == [WITHDRAWN]
    assert node.end(b"late") == [SetNodeAttribute(READINESS_ATTRIBUTE, "late")]


def test_run_that_never_ends_is_cancelled() -> None:
    assert running().after(seconds=1800) == [WITHDRAWN, CancelJob(Job.READINESS), WITHDRAWN]


def test_holder_of_an_unreachable_service_is_soon_tested_again() -> None:
    node = running()
    text = f"{UNFENCED}primitive vip IPaddr2 params ip=10.0.0.9\nprimitive web systemd:web\ngroup site vip web\n"
    web = ResourceResult("", was_running=True, listeners=(Listener(80, "tcp", "::1"),))
    report = encode_report(ReadinessReport({"vip": ResourceResult("", was_running=True), "web": web}))
    node.end(report.encode())
    node.root = with_attribute(cluster(text), "alpha", READINESS_ATTRIBUTE, report).root
    node.root.set("epoch", "1")
    assert (node.after(CHANGE, 19), node.after(seconds=2)) == ([], [UNASKED_RUN])
