"""A bug in one observer costs the others nothing, and the background jobs take turns."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from standfast.controller.observers import observer_effects as fx
from standfast.controller.observers.alerts import Alerts
from standfast.controller.observers.observer_effects import DrillReported, ManagerStarted
from standfast.diagnosis.readiness_report import decode_request
from standfast.runtime.manager import observer_runner
from standfast.runtime.manager.background_job import JobResult
from standfast.runtime.manager.observer_runner import ObserverRunner
from tests.support.cluster import simulated_cluster


def test_observers_before_and_after_a_failing_one_keep_their_effects(tmp_path):
    node, history, inputs, reports = simulated_cluster(nodes=1).host("n1").node, mock.Mock(), [], []

    async def play():
        runner = ObserverRunner(
            node, (tmp_path, tmp_path), history, ["true"], to_manager=inputs.append, perform=print, on_report=reports.append
        )
        with mock.patch.object(Alerts, "step", side_effect=KeyError("bug")):
            runner.feed(ManagerStarted(), DrillReported("drill", {}))
        await asyncio.sleep(0)

    asyncio.run(play())
    assert [report.code for report in reports] == ["history.bug", "history.bug"]
    assert [type(each).__name__ for each in inputs] == ["FailureProofUpdated"]
    assert "drill" in [call.args[0].kind for call in history.store.call_args_list]


@pytest.mark.parametrize(
    ("requests", "then", "starts_at_once"),
    [
        ((), "verdict ends", False),
        ((), "time passes", False),
        ((), fx.CancelJob(fx.Job.READINESS), False),
        ((), fx.RaiseJobPriority(fx.Job.READINESS), False),
        ((decode_request("asked"),), "verdict ends", True),
    ],
)
def test_only_routine_readiness_tests_wait_for_a_running_verdict(tmp_path, monkeypatch, requests, then, starts_at_once):
    node, started = simulated_cluster(nodes=1).host("n1").node, asyncio.Event()
    monkeypatch.setattr(observer_runner, "TESTS_WAIT_FOR_VERDICT_S_MAX", 0.01 if then == "time passes" else 3600)

    async def play():
        runner = ObserverRunner(node, (tmp_path, tmp_path), mock.Mock(), [], to_manager=print, perform=print, on_report=print)
        tests = runner._jobs[fx.Job.READINESS] = mock.Mock(**{"start.side_effect": lambda _stdin: started.set()})
        runner._jobs[fx.Job.VERDICT].is_running = True
        runner._perform(fx.RunReadinessTests(requests, (), {}, {}))
        assert started.is_set() == starts_at_once
        if then == "verdict ends":
            runner._on_job_ended(fx.Job.VERDICT, JobResult(b"", 0, 0, is_cancelled=True))
        elif then != "time passes":
            runner._perform(then)
        await asyncio.wait_for(started.wait(), 60)
        assert tests.start.call_count == 1

    asyncio.run(play())
