"""Tests the simulator's own liveness checks."""

from __future__ import annotations

from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.run_plan import read


def test_check_of_service_placement_names_a_node_without_an_engine_instead_of_crashing() -> None:
    """A node whose stop outlasts the faults restarts while this check is being polled."""
    run = ClusterRun(read("> cluster seed=1 nodes=3 resources=vip+db\n> core 1 2 3\n> safety 1000ms"))
    assert run._misplaced_service() == "L1: n1 is in no view"
