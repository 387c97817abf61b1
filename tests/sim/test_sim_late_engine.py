"""A host of a pair whose engine was away for long, and then hears no peer, serves like one that has booted alone."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen
from tests.sim.runs.written_day import play_day, trace_without_findings

LATE_ENGINE = "at 5s cast vip; at 5s restart-engine B 12000; at 15s power A; safety 26s"


@pytest.mark.slow
def test_host_whose_engine_returns_alone_takes_a_free_address_as_after_a_lone_boot() -> None:
    trace = trace_without_findings(f"nodes=2 two_node=yes resources=vip setup=init; {LATE_ENGINE}")
    assert [entry.end_s > 26 for entry in trace.entries(Seen.ADDRESS)] == [False, True]


@pytest.mark.slow
def test_host_whose_engine_returns_alone_starts_neither_a_service_nor_its_address() -> None:
    trace = trace_without_findings(f"nodes=2 two_node=yes resources=vip+app setup=init; {LATE_ENGINE}")
    assert len(trace.entries(Seen.ADDRESS)) == 1


@pytest.mark.slow
def test_host_whose_engine_returns_unheard_leaves_the_address_to_its_holder() -> None:
    day = "at 5s cast vip; at 5s restart-engine B 12000; at 15s filter A B; safety 26s"
    trace = play_day(f"nodes=2 two_node=yes resources=vip setup=init; {day}").world.recorder.trace
    assert [entry.end_s > 26 for entry in trace.entries(Seen.ADDRESS)] == [True]
