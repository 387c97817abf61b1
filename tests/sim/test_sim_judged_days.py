"""Days on which the cluster keeps what the manual promises, and which the checker or the simulator once got wrong."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen
from tests.sim.runs.written_day import trace_without_findings

pytestmark = pytest.mark.slow

WITNESSED = "nodes=2 witness=yes setup=init resources=vip+db"


def test_loser_of_a_split_has_a_cause_to_stop_although_the_manager_of_the_winner_restarts() -> None:
    """From seeds 27040148 and 27040326."""
    trace = trace_without_findings(f"{WITNESSED}; at 4s cast vip; at 4s cut A B; at 6s restart-manager A 1400; safety 11s")
    assert [call.node for call in trace.entries(Seen.CALL, subject="db") if call.action == "stop"] == ["n2"]


def test_winner_of_a_split_promotes_after_two_timeouts() -> None:
    """From seed 27040120."""
    trace = trace_without_findings(f"{WITNESSED}; at 3s cast db; at 3s move A B; at 6s cut A B; safety 19s")
    _, second = (call for call in trace.entries(Seen.CALL, subject="db") if call.action == "promote")
    assert 6 + 2 * 5.3 < second.begin_s < 6 + 2 * 5.4 + 1.3


def test_rented_server_that_ran_last_serves_again_after_a_lone_boot() -> None:
    """From seed 27040284. Only its gateway shows the survivor that it is not the one that is cut off."""
    trace = trace_without_findings("""nodes=2 two_node=yes resources=vip+app clients=0 parts=routing-provider setup=init
        at 3s cast app; at 3s power A; at 14s power B until 15s start B; safety 38s""")
    assert [call.node for call in trace.entries(Seen.CALL, subject="app") if call.action == "start"] == ["n1", "n2", "n2"]
