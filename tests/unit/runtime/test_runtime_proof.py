"""Tests when the background failure analysis runs, how much CPU time it may use, and how its verdict reaches users."""

from __future__ import annotations

import asyncio
import json
import random
from pathlib import Path

import pytest
from lxml import etree

from standfast.client.cib_file import CibFile
from standfast.compat import alert_calls
from standfast.compat.status_text import failure_prediction_line
from standfast.controller.node_effects import FailureProofUpdated, ReplyToClient
from standfast.host.process_priority import can_leave_idle_priority
from standfast.runtime.manager import background_job, proof_process
from standfast.runtime.manager.proof_process import (
    DAY_S,
    FIRST_SIMULATION_DELAY_S,
    JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S,
    BackgroundJobSchedule,
    FailureSimulationJob,
)
from standfast.runtime.manager.record_history import RECORDER_API_CONNECTION_ID
from standfast.tools.exporter import failure_forecast_metrics
from standfast.web.cluster_html import sections
from standfast.web.cluster_view import ViewApiReplies, build_cluster_view

RUNNING = {"kind": "transition", "state": "running", "actions": 3}
COMPLETE = {**RUNNING, "state": "complete"}
CHANGE = {"kind": "cib"}
HARMFUL = {
    "text": "If alpha fails, db stays down",
    "harms": [["host", "alpha", "stays down", 1]],
    "costs_ms": {"beta": 400},
}


def proved_at(now_s: float) -> BackgroundJobSchedule:
    schedule = BackgroundJobSchedule(0)
    assert schedule.next_run_at_s == FIRST_SIMULATION_DELAY_S
    schedule.on_job_started(now_s)
    schedule.on_job_ended(now_s, 1.0)
    return schedule


def test_failure_analysis_runs_once_a_day_in_a_quiet_cluster() -> None:
    schedule = proved_at(100)
    for event in ({"kind": "report"}, {"kind": "proof"}, {**COMPLETE, "actions": 0}):
        assert not schedule.on_cluster_event(200, event)
    assert (schedule.next_run_at_s, schedule.is_current) == (100 + DAY_S, True)


@pytest.mark.parametrize("end", [COMPLETE, {"kind": "view"}])
def test_failure_analysis_is_not_scheduled_until_the_transition_ends(end: dict[str, object]) -> None:
    schedule = proved_at(100)
    assert schedule.on_cluster_event(200, RUNNING)
    assert (schedule.next_run_at_s, schedule.is_current) == (None, False)
    schedule.on_cluster_event(900, end)
    assert schedule.next_run_at_s == 900 + JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S


def test_continual_attribute_changes_do_not_postpone_the_failure_analysis() -> None:
    schedule = proved_at(100)
    for now_s in range(200, 204):
        assert not schedule.on_cluster_event(now_s, CHANGE)
    assert schedule.next_run_at_s == 200 + JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S


@pytest.mark.parametrize("cost_s_max", [1, 30, 120])
def test_failure_analyses_use_under_one_percent_cpu_during_a_day_of_changes(cost_s_max: int) -> None:
    chance, schedule, used_s, proofs = random.Random(1), BackgroundJobSchedule(0), 0.0, 0
    for now_s in range(0, int(DAY_S), 10):
        schedule.on_cluster_event(now_s, CHANGE)
        if (schedule.next_run_at_s or 0) <= now_s:
            cost_s = chance.uniform(cost_s_max / 2, cost_s_max)
            schedule.on_job_started(now_s)
            schedule.on_job_ended(now_s, cost_s)
            used_s, proofs = used_s + cost_s, proofs + 1
    assert 0.004 < used_s / DAY_S < 0.007
    assert proofs > 3


def run(script: str, monkeypatch: pytest.MonkeyPatch, count: int, busy_at: Path | None = None) -> list[FailureProofUpdated]:
    """Run `script` as the failure analysis, and return the first `count` updates that the job publishes.

    The CIB changes after each current verdict. If `busy_at` is given, a transition runs as soon as that file exists.
    """
    monkeypatch.setattr(proof_process, "FIRST_SIMULATION_DELAY_S", 0.0)
    monkeypatch.setattr(proof_process, "JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S", 0.0)

    async def scenario() -> list[FailureProofUpdated]:
        told: asyncio.Queue[FailureProofUpdated] = asyncio.Queue()
        process = FailureSimulationJob(("sh", "-c", script), told.put_nowait, lambda _report: None)

        def publish(*events: dict[str, object]) -> None:
            process.on_step([ReplyToClient(RECORDER_API_CONNECTION_ID, {"event": event}) for event in events])

        publish({"kind": "hello"})
        assert (await told.get()).proof["text"].startswith("The verdict is being checked")
        if busy_at is not None:
            while not busy_at.exists():  # noqa: ASYNC110, ASYNC240 - another process makes it
                await asyncio.sleep(0.01)
            publish(RUNNING, COMPLETE)
        found = []
        for _ in range(count):
            found.append(await asyncio.wait_for(told.get(), 60))
            if found[-1].proof["is_current"]:
                publish(dict(CHANGE))
        process.stop()
        return found

    return asyncio.run(scenario())


def test_unchanged_failure_prediction_is_not_announced_again_after_a_cluster_change(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    told = run(f"cat >> {tmp_path}/given; echo '{json.dumps(HARMFUL)}'", monkeypatch, 3)
    assert [(each.proof["is_current"], each.is_news) for each in told] == [(True, True), (False, False), (True, False)]
    assert "stays down" in (tmp_path / "given").read_text(), "the next analysis gets the last result"
    assert failure_prediction_line({"proof": told[0].proof}) == HARMFUL["text"]
    assert failure_prediction_line({"proof": told[1].proof}) == "The verdict is being checked (crm what-if all)"
    assert failure_prediction_line({}) == "", "the manager of an earlier release"


def test_prediction_that_any_node_may_fail_is_shown_as_outdated_after_a_cluster_change(monkeypatch: pytest.MonkeyPatch) -> None:
    good = {"text": "Any one node can fail; if link 0 fails, db runs twice", "harms": [["network", "0", "runs twice", 1]]}
    current, outdated = run(f"echo '{json.dumps(good)}'", monkeypatch, 2)
    assert failure_prediction_line({"proof": current.proof}) == good["text"]
    assert outdated.proof["text"].startswith("The verdict is being checked")
    assert failure_prediction_line({"proof": {**current.proof, "is_current": False}}) == outdated.proof["text"], (
        "an earlier release's manager"
    )


def test_finding_is_announced_only_once_if_the_cluster_changes_during_the_analysis(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    finding = {"code": "readiness.file-differs", "resource": "db", "node": "beta"}
    doubt = {"text": "Unproven: /etc/db.conf differs between alpha and beta", "harms": [], "findings": [finding]}
    begun, changed = tmp_path / "begun", tmp_path / "changed"
    script = f": > {begun}; until [ -e {changed} ]; do sleep 0.01; done; echo '{json.dumps(doubt)}'"
    monkeypatch.setattr(proof_process, "FIRST_SIMULATION_DELAY_S", 0.0)
    monkeypatch.setattr(proof_process, "JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S", 0.0)

    async def scenario() -> list[FailureProofUpdated]:
        told: asyncio.Queue[FailureProofUpdated] = asyncio.Queue()
        process = FailureSimulationJob(("sh", "-c", script), told.put_nowait, lambda _report: None)
        process.on_step([ReplyToClient(RECORDER_API_CONNECTION_ID, {"event": {"kind": "hello"}})])
        while not begun.exists():  # noqa: ASYNC110 - another process makes it
            await asyncio.sleep(0.01)
        process.on_step([ReplyToClient(RECORDER_API_CONNECTION_ID, {"event": dict(CHANGE)})])
        changed.touch()
        found = [await asyncio.wait_for(told.get(), 60) for _ in range(3)]
        process.stop()
        return found

    assert [each.proof["text"] for each in asyncio.run(scenario()) if each.is_news] == [doubt["text"]]


@pytest.mark.skipif(not can_leave_idle_priority(), reason="idle priority cannot be left here")
def test_failure_analysis_starved_at_idle_cpu_priority_is_raised_to_normal_priority(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background_job, "RAISE_JOB_PRIORITY_AFTER_S", 0.5)
    script = f"chrt -i -p 0 $$; while chrt -p $$ | grep -q IDLE; do sleep 0.05; done; echo '{json.dumps(HARMFUL)}'"
    assert run(script, monkeypatch, 1)[0].proof["text"] == HARMFUL["text"]


def test_cluster_activity_cancels_a_running_failure_analysis(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    begun = tmp_path / "begun"
    script = f"[ -e {begun} ] || {{ : > {begun}; exec sleep 600; }}; echo '{json.dumps(HARMFUL)}'"
    assert run(script, monkeypatch, 1, begun)[0].proof["text"] == HARMFUL["text"]


def test_crashed_failure_analysis_is_reported_with_its_error(monkeypatch: pytest.MonkeyPatch) -> None:
    (told,) = run("echo Traceback; echo MemoryError >&2; exit 1", monkeypatch, 1)
    assert told.proof["text"] == "The next failure could not be rehearsed: MemoryError"
    assert failure_forecast_metrics({"proof": told.proof})[-1].samples[0].value == 0


def test_failure_prediction_reaches_the_exporter_and_alert_agents() -> None:
    families = {family.name: family.samples for family in failure_forecast_metrics({"proof": {**HARMFUL, "is_current": True}})}
    assert families["standfast_proof_harmed_services"][0][:2] == ({"kind": "host", "subject": "alpha", "effect": "stays down"}, 1)
    assert families["standfast_proof_host_loss_seconds"][0][:2] == ({"node": "beta"}, 0.4)

    alerts = '<alert id="all" path="/a"/><alert id="some" path="/b"><select><select_fencing/></select></alert>'
    root = etree.fromstring(f"<cib><configuration><alerts>{alerts}</alerts></configuration></cib>")
    published = {"kind": "proof", "text": HARMFUL["text"], "harms": 1, "is_news": True}
    (event,) = alert_calls.alert_events(published, root, "beta")
    (agent,) = [agent for agent in alert_calls.agents(root) if agent.selects_event(event)]
    assert (agent.id, alert_calls.describe_alert(agent.environment(event, 0, 1))) == ("all", HARMFUL["text"])
    assert not list(alert_calls.alert_events({**published, "is_news": False}, root, "beta"))


def test_web_interface_shows_the_failure_prediction() -> None:
    example = Path(__file__).parents[3] / "docs/examples/web.xml"
    status = {**CibFile(str(example)).call("status"), "proof": {**HARMFUL, "is_current": True}}
    view = build_cluster_view(ViewApiReplies(status, etree.parse(example).getroot(), None, None), str)
    assert f'<p class="notice">{HARMFUL["text"]}</p>' in sections(view)["state"]


def test_cluster_event_after_stop_starts_no_failure_analysis(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(proof_process, "FIRST_SIMULATION_DELAY_S", 0.0)
    monkeypatch.setattr(proof_process, "JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S", 0.0)

    async def scenario() -> None:
        process = FailureSimulationJob(("touch", str(tmp_path / "begun")), lambda _result: None, lambda _report: None)
        process.stop()
        process.on_step([ReplyToClient(RECORDER_API_CONNECTION_ID, {"event": {"kind": "hello"}})])
        await asyncio.sleep(0.5)

    asyncio.run(scenario())
    assert not (tmp_path / "begun").exists()
