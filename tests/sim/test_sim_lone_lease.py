"""A node that needs no quorum keeps its address until it has given up a silent peer, even if a pause delays that."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen, Trace
from tests.sim.runs.written_day import trace_without_findings

PAIR = "nodes=2 two_node=yes resources=vip+app; at 6s cast app"

LOSSES = {
    "the peer dies during the pause": f"{PAIR}; at 6s freeze A until 9s thaw A; at 7s power B",
    "the peer dies before the pause": f"{PAIR}; at 6s power B; at 10s freeze A until 12s thaw A",
    "both engines are out": f"{PAIR}; at 6s pause A engine until 9s resume A; at 7s restart-engine B 9000",
    "quorum is ignored": """nodes=2 policy=ignore resources=vip+app
        at 6s cast app; at 6s freeze A until 9s thaw A; at 7s power B""",
}


def holdings(trace: Trace, node: str) -> list[tuple[float, float]]:
    return [(entry.begin_s, entry.end_s) for entry in trace.entries(Seen.ADDRESS, node=node)]


@pytest.mark.slow
@pytest.mark.parametrize("loss", LOSSES)
def test_short_pause_beside_a_lost_peer_costs_neither_address_nor_service(loss: str) -> None:
    trace = trace_without_findings(f"{LOSSES[loss]}; safety 19s")
    assert [end_s > 19 for _, end_s in holdings(trace, "n1")] == [True]
    assert not [call for call in trace.entries(Seen.CALL, node="n1") if call.action == "stop"]


@pytest.mark.slow
def test_holder_that_is_cut_off_lets_go_no_later_for_having_been_paused() -> None:
    trace = trace_without_findings(f"clients=1 {PAIR}; at 6s port A blocks; at 6s freeze A until 10s thaw A; safety 19s")
    ((_, end_s),) = holdings(trace, "n1")
    assert end_s < 6 + 6.75


@pytest.mark.slow
def test_holder_whose_pause_has_let_the_unheard_peer_take_over_does_not_extend_its_lease() -> None:
    trace = trace_without_findings(f"{PAIR}; at 6s filter A B; at 6s freeze A until 11800ms thaw A; safety 19s")
    assert max(end_s for _, end_s in holdings(trace, "n1")) < 6 + 6.75
    assert [end_s > 19 for _, end_s in holdings(trace, "n2")] == [True]


@pytest.mark.slow
def test_short_pause_in_which_the_unheard_peer_takes_over_leaves_two_holders_no_longer_than_the_old_lease() -> None:
    trace = trace_without_findings(f"clients=1 {PAIR}; at 6s filter A B; at 10s freeze A until 12s thaw A; safety 19s")
    assert len([end_s for node in ("n1", "n2") for _, end_s in holdings(trace, node) if end_s > 6 + 6.75]) == 1
