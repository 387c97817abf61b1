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
