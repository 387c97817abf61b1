"""What a node is known to have left running starts nowhere else, until that node is back or is confirmed to be off."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen
from tests.sim.old_data_rig import FAILOVER_MS, A, B, DataPair
from tests.sim.runs.written_day import trace_without_findings

pytestmark = pytest.mark.slow


def pair_whose_holder_left_in_maintenance(setup: str, target: str) -> DataPair:
    pair = DataPair(setup)
    pair.play(f"maintenance {B} {target} true", 1000, f"stop {A}", 3000, f"maintenance {B} {target} false", FAILOVER_MS)
    return pair


@pytest.mark.parametrize(("setup", "target"), [("two_node", "cluster"), ("witness", "cluster"), ("witness", "n1")])
def test_service_and_primary_of_a_node_that_left_in_maintenance_wait_for_its_return(setup: str, target: str) -> None:
    pair = pair_whose_holder_left_in_maintenance(setup, target)
    pair.play(f"cleanup {B}", f"refresh {B}", 3000)
    assert pair.serving() == ([A], [A])
    pair.play(f"start {A}", FAILOVER_MS)
    assert pair.serving() == ([A], [A])
    pair.play(f"stop {A}", FAILOVER_MS)
    assert pair.serving() == ([B], [B])


def test_confirming_that_the_node_is_off_releases_what_it_left() -> None:
    pair = pair_whose_holder_left_in_maintenance("witness", "cluster")
    pair.play(f"power {A}", 1000)
    assert pair.serving() == ([], [])
    pair.world.machines[B].ask(lambda _answer: None, "fence.confirm", {"node": "n1"})
    pair.play(2000)
    assert pair.serving() == ([B], [B])


def test_service_whose_stop_failed_waits_although_its_node_was_made_to_leave() -> None:
    pair = DataPair("witness")
    pair.world.people.set_property(A, "shutdown-escalation", "30s", lambda _answer: None)
    pair.play(500, f"agent {A} hangs=stop", f"stop {A}", 6 * FAILOVER_MS)
    assert pair.world.machines[A].node is None
    assert pair.serving() == ([B], [A])


def test_routed_address_of_a_node_that_left_in_maintenance_gets_no_second_holder() -> None:
    trace = trace_without_findings("""nodes=3 resources=vip clients=0 parts=routing-provider setup=init
        at 8s maintenance 2 cluster true until 14s maintenance 2 cluster false; at 10s stop 1; safety 30s""")
    assert [node for node in ("n1", "n2", "n3") if 29 in trace.times(Seen.ADDRESS, node=node)] == ["n1"]
