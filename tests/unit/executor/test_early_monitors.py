"""Tests what the executor does about a resource that ends between its monitors."""

from __future__ import annotations

import pytest

from standfast.base.effects import TimerFired
from standfast.base.operations import AgentExited, NativeResourceStateChanged, NoExitCodeReason, Rc, RunAgent
from standfast.base.report import LogReport
from standfast.executor.agent_environment import Settings
from standfast.executor.executor import Executor
from standfast.executor.executor_effects import Result, UnitEnded
from tests.unit.executor.executor_lab import Lab, request, run_id


def runs_early(lab: Lab, at_ms: int, event: UnitEnded | TimerFired | None = None) -> bool:
    runs = [each for each in lab.step(event or UnitEnded("d"), at_ms) if isinstance(each, RunAgent)]
    for each in runs:
        lab.step(AgentExited(each.run, 0, b"", b""))
    return bool(runs)


def monitored(rc: int) -> Lab:
    lab = Lab()
    lab.step(request(action="monitor", interval_ms=600_000))
    lab.step(AgentExited(run_id(1), rc, b"", b""))
    return lab


def test_monitor_runs_at_once_twice_a_minute_and_then_after_ten_seconds() -> None:
    lab = monitored(Rc.OK)
    assert [runs_early(lab, at_ms) for at_ms in (1_000, 3_000, 5_000)] == [True, True, False]
    assert [runs_early(lab, at_ms, TimerFired()) for at_ms in (14_900, 15_000)] == [False, True]
    assert runs_early(lab, 61_000)


def test_no_monitor_runs_early_for_a_resource_that_is_not_known_to_run() -> None:
    assert not runs_early(Lab(), 1_000)
    assert not runs_early(monitored(Rc.NOT_RUNNING), 1_000)


@pytest.mark.parametrize(("is_configured", "words"), [(True, "its next monitor"), (False, "has no monitor operation")])
def test_death_before_the_first_monitor_is_not_blamed_on_a_missing_monitor(is_configured: bool, words: str) -> None:
    lab = Lab()
    lab.executor = Executor(Settings("n1"), 4, is_monitor_configured=lambda _resource: is_configured)
    (logged,) = lab.step(NativeResourceStateChanged("d", Rc.NOT_RUNNING, ""))
    assert isinstance(logged, LogReport)
    assert words in logged.report.what


@pytest.mark.parametrize(("fault", "has_hint"), [(NoExitCodeReason.MISSING, True), (NoExitCodeReason.NO_INTERPRETER, False)])
def test_package_is_suggested_only_if_the_agent_itself_is_missing(fault: NoExitCodeReason, has_hint: bool) -> None:
    lab = Lab()
    lab.step(request())
    (result,) = (each for each in lab.step(AgentExited(run_id(1), None, b"", b"", "no", fault)) if isinstance(each, Result))
    assert (result.rc, "resource-agents" in result.reason) == (Rc.NOT_INSTALLED, has_hint)
