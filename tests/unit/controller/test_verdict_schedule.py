"""When the verdict is computed, how much CPU time it may use, and how it reaches users."""

from __future__ import annotations

import json
import random
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.cluster_events import CibChanged, TransitionChanged, VerdictChanged, ViewChanged
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.node_attributes import READINESS_ATTRIBUTE, READINESS_REQUEST_ATTRIBUTE
from standfast.base.report import LogReport, notice
from standfast.client.cib_file import CibFile
from standfast.compat import alert_calls
from standfast.compat.status_text import failure_prediction_line
from standfast.controller.node_effects import FailureProofUpdated, Now
from standfast.controller.observers.job_schedule import QUIET_PERIOD_US, JobSchedule
from standfast.controller.observers.observer_effects import CancelJob, ComputeVerdict, Job, JobEnded, ManagerStarted
from standfast.controller.observers.verdict_schedule import FIRST_VERDICT_DELAY_US, VERDICT_INTERVAL_US_MAX, VerdictSchedule
from standfast.diagnosis.readiness_report import ReadinessReport, encode_report
from standfast.tools.exporter import failure_forecast_metrics
from standfast.web.cluster_html import sections
from standfast.web.cluster_view import ViewApiReplies, build_cluster_view
from tests.sim.readiness_rig import UNFENCED, cluster, with_attribute

RUNNING = TransitionChanged(1, "running", 3)
COMPLETE = TransitionChanged(1, "complete", 3)
CHANGE = CibChanged("0.1.1")
HARMFUL = {
    "text": "If alpha fails, db stays down",
    "harms": [["host", "alpha", "stays down", 1]],
    "costs_ms": {"beta": 400},
}


class Verdicts:
    """A verdict schedule in virtual time. `updates` collects the verdicts that it has published since its start."""

    def __init__(self, cib=lambda: None) -> None:
        self.schedule, self.now_us, self.updates = VerdictSchedule(cib), 0, []
        assert self.step(ManagerStarted())[0].proof["text"].startswith("The verdict is being checked")
        assert self.schedule.due_us == FIRST_VERDICT_DELAY_US
        self.updates.clear()

    def step(self, event, after_s=0):
        self.now_us += after_s * US_PER_S
        effects = list(self.schedule.step(Now(self.now_us, 0), event))
        self.updates += [each for each in effects if isinstance(each, FailureProofUpdated)]
        return effects

    def start(self) -> ComputeVerdict:
        self.now_us = self.schedule.due_us
        (job,) = self.step(TimerFired())
        return job

    def end(self, result) -> None:
        self.step(JobEnded(Job.VERDICT, json.dumps(result).encode(), 0, 1.0))


def proved(result=HARMFUL) -> Verdicts:
    verdicts = Verdicts()
    verdicts.start()
    verdicts.end(result)
    return verdicts


def test_verdict_is_computed_once_a_day_in_a_quiet_cluster() -> None:
    verdicts = proved()
    for event in (LogReport(notice("a.b", "c")), VerdictChanged("", 0, is_news=True), TransitionChanged(2, "complete", 0)):
        assert not verdicts.step(event, after_s=100)
    assert verdicts.schedule.due_us == FIRST_VERDICT_DELAY_US + VERDICT_INTERVAL_US_MAX


@pytest.mark.parametrize("end", [COMPLETE, ViewChanged(("a",))])
def test_verdict_is_not_computed_until_the_transition_ends(end) -> None:
    verdicts = proved()
    verdicts.step(RUNNING, after_s=100)
    assert verdicts.schedule.due_us is None
    verdicts.step(end, after_s=700)
    assert verdicts.schedule.due_us == verdicts.now_us + QUIET_PERIOD_US


@pytest.mark.parametrize("change", [CHANGE, LogReport(notice("links.link-down", "link 0 is down"))])
def test_continual_changes_do_not_postpone_the_verdict(change) -> None:
    verdicts = proved()
    verdicts.step(change, after_s=100)
    due_us = verdicts.now_us + QUIET_PERIOD_US
    for _ in range(4):
        verdicts.step(change, after_s=1)
    assert verdicts.schedule.due_us == due_us


@pytest.mark.parametrize("cost_s_max", [1, 30, 120])
def test_job_uses_under_one_percent_cpu_during_a_day_of_changes(cost_s_max: int) -> None:
    chance, schedule, costs_s = random.Random(1), JobSchedule(VERDICT_INTERVAL_US_MAX), []
    schedule.begin(0)
    for now_us in range(0, 86_400 * US_PER_S, 10 * US_PER_S):
        schedule.on_cluster_changed(now_us)
        if schedule.next_run_at_us <= now_us:
            costs_s.append(chance.uniform(cost_s_max / 2, cost_s_max))
            schedule.on_job_started(now_us)
            schedule.on_job_ended(now_us, costs_s[-1])
    assert 0.004 < sum(costs_s) / 86_400 < 0.007
    assert len(costs_s) > 3


def test_unchanged_verdict_is_not_announced_again_after_a_cluster_change() -> None:
    verdicts = proved()
    verdicts.step(CHANGE)
    assert b"stays down" in verdicts.start().previous, "the next computation gets the last result"
    verdicts.end(HARMFUL)
    told = verdicts.updates
    assert [(each.proof["is_current"], each.is_news) for each in told] == [(True, True), (False, False), (True, False)]
    assert failure_prediction_line({"proof": told[0].proof}) == HARMFUL["text"]
    assert failure_prediction_line({"proof": told[1].proof}) == "The verdict is being checked (crm what-if all)"
    assert failure_prediction_line({}) == "", "the manager of an earlier release"


def test_verdict_that_any_node_may_fail_is_shown_as_outdated_after_a_cluster_change() -> None:
    good = {"text": "Any one node can fail; if link 0 fails, db runs twice", "harms": [["network", "0", "runs twice", 1]]}
    verdicts = proved(good)
    verdicts.step(CHANGE)
    current, outdated = verdicts.updates
    assert failure_prediction_line({"proof": current.proof}) == good["text"]
    assert outdated.proof["text"].startswith("The verdict is being checked")
    of_earlier_release = {**current.proof, "is_current": False}
    assert failure_prediction_line({"proof": of_earlier_release}) == outdated.proof["text"]


def test_finding_is_announced_only_once_if_the_cluster_changes_during_the_computation() -> None:
    finding = {"code": "readiness.file-differs", "resource": "db", "node": "beta"}
    doubt = {"text": "Unproven: /etc/db.conf differs between alpha and beta", "harms": [], "findings": [finding]}
    verdicts = Verdicts()
    verdicts.start()
    verdicts.step(CHANGE)
    verdicts.end(doubt)
    verdicts.start()
    verdicts.end(doubt)
    assert [each.proof["text"] for each in verdicts.updates if each.is_news] == [doubt["text"]]


def test_cluster_activity_cancels_a_running_computation_and_it_is_repeated() -> None:
    verdicts = Verdicts()
    verdicts.start()
    assert verdicts.step(RUNNING) == [CancelJob(Job.VERDICT)]
    assert not verdicts.step(JobEnded(Job.VERDICT, b"", -9, is_cancelled=True))
    verdicts.step(COMPLETE)
    assert isinstance(verdicts.start(), ComputeVerdict)


def test_crashed_computation_is_reported_with_its_error() -> None:
    verdicts = Verdicts()
    verdicts.start()
    verdicts.step(JobEnded(Job.VERDICT, b"MemoryError", 1))
    (told,) = verdicts.updates
    assert told.proof["text"] == "The next failure could not be rehearsed: MemoryError"
    assert failure_forecast_metrics({"proof": told.proof})[-1].samples[0].value == 0


def test_failure_prediction_reaches_the_exporter_and_alert_agents() -> None:
    families = {family.name: family.samples for family in failure_forecast_metrics({"proof": {**HARMFUL, "is_current": True}})}
    assert families["standfast_proof_harmed_services"][0][:2] == ({"kind": "host", "subject": "alpha", "effect": "stays down"}, 1)
    assert families["standfast_proof_host_loss_seconds"][0][:2] == ({"node": "beta"}, 0.4)

    alerts = '<alert id="all" path="/a"/><alert id="some" path="/b"><select><select_fencing/></select></alert>'
    root = etree.fromstring(f"<cib><configuration><alerts>{alerts}</alerts></configuration></cib>")
    published = VerdictChanged(HARMFUL["text"], 1, is_news=True)
    (event,) = alert_calls.alert_events(published, root, "beta")
    (agent,) = [agent for agent in alert_calls.agents(root) if agent.selects_event(event)]
    assert (agent.id, alert_calls.describe_alert(agent.environment(event, 0, 1))) == ("all", HARMFUL["text"])
    assert not list(alert_calls.alert_events(VerdictChanged(HARMFUL["text"], 1, is_news=False), root, "beta"))


def test_web_interface_shows_the_failure_prediction() -> None:
    example = Path(__file__).parents[3] / "docs/examples/web.xml"
    status = {**CibFile(str(example)).call("status"), "proof": {**HARMFUL, "is_current": True}}
    view = build_cluster_view(ViewApiReplies(status, etree.parse(example).getroot(), None, None), str)
    assert f'<p class="notice">{HARMFUL["text"]}</p>' in sections(view)["state"]


def test_verdict_outlasts_requested_readiness_tests_that_find_nothing_new() -> None:
    def with_report(report: ReadinessReport):
        return with_attribute(question, "alpha", READINESS_ATTRIBUTE, encode_report(report))

    question = cluster(UNFENCED)
    question = with_report(ReadinessReport({}))
    verdicts = Verdicts(lambda: question.root)
    verdicts.start()
    verdicts.end(HARMFUL)
    question = with_attribute(with_report(ReadinessReport({}, ("token",))), "alpha", READINESS_REQUEST_ATTRIBUTE, "token")
    assert not verdicts.step(CibChanged("0.1.2"))
    question = with_report(ReadinessReport({}, ("token",), action_limit=2))
    assert not verdicts.step(CibChanged("0.1.3"))[0].proof["is_current"]
