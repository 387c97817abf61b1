"""A daemon fails in the seconds in which a node that has lost its peer waits for the vote of qnetd."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen, Trace
from tests.sim.runs.written_day import trace_without_findings

PAIR = "nodes=2 qnetd=yes resources=vip+app; at 4s cast app"
"""A peer that falls silent at 5 s is declared down at 10.3 s. qnetd drops it at about 11.2 s, and the vote begins at 12.1 s."""


def stops_of_app(trace: Trace) -> list[float]:
    return [call.begin_s for call in trace.entries(Seen.CALL) if (call.subject, call.action) == ("app", "stop")]


@pytest.mark.parametrize("loss", ["pause B engine", "cut A B"])
@pytest.mark.parametrize("fault", ["at 10400ms restart-manager A 300", "at 11400ms crash-manager A 300", "at 5s pause A manager"])
def test_manager_that_starts_before_the_vote_begins_stops_nothing(loss: str, fault: str) -> None:
    assert not stops_of_app(trace_without_findings(f"{PAIR}; at 5s {loss}; {fault}; safety 16s"))


def test_winner_has_the_whole_timeout_to_restart_its_engine_before_the_vote_begins() -> None:
    day = f"{PAIR}; at 5s pause B engine until 12500ms resume B; at 11700ms restart-engine A 5000; safety 20s"
    assert not stops_of_app(trace_without_findings(day))


@pytest.mark.parametrize(
    "fault",
    [
        "at 10500ms pause A engine",
        "at 11900ms restart-engine A 9000",
        "at 11900ms restart-engine A 300",
        "at 10400ms restart-manager A 300; at 11s pause A engine",
    ],
)
def test_node_that_gets_no_answer_stops_before_the_winner_starts(fault: str) -> None:
    trace = trace_without_findings(f"{PAIR}; at 5s cut A B; at 5s qnetd cut A; {fault}; safety 18s")
    (stop_s,) = stops_of_app(trace)
    assert stop_s < 12.5, "the winner leaves it no time to stop"
