"""The monitor of a fence device keeps out of the way while a readiness test uses the device's only session."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.effects import Timer, TimerFired
from standfast.base.operations import Agent, AgentClass, AgentExited, RunAgent
from standfast.executor.executor_effects import PostponeFenceMonitors
from tests.unit.executor.executor_lab import Lab, request, run_id


@pytest.mark.parametrize(("is_withdrawn", "resumes_ms"), [(True, 21_000), (False, 60_000)])
def test_repeated_monitor_waits_until_the_test_ends_or_its_time_is_up(is_withdrawn: bool, resumes_ms: int) -> None:
    lab = Lab()
    start = replace(request("power", "start"), agent=Agent(AgentClass.STONITH, "", "fence_toy"))
    lab.step(PostponeFenceMonitors(60_000), 0)
    for number, operation in enumerate((start, replace(start, action="monitor", interval_ms=10_000)), 1):
        assert any(isinstance(each, RunAgent) for each in lab.step(operation)), "a transition waits for it"
        lab.step(AgentExited(run_id(number), 0, b"", b""))
    assert not any(isinstance(each, RunAgent) for each in lab.step(TimerFired(Timer.EXECUTOR), 20_000))
    if is_withdrawn:
        lab.step(PostponeFenceMonitors(0))
    assert any(isinstance(each, RunAgent) for each in lab.step(TimerFired(Timer.EXECUTOR), resumes_ms))
