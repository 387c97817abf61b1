"""Runs engines under seeded random faults, checking the invariants after every event and convergence at the end."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.sim.simulated_engine import NetworkConditions
from tests.repeats import repeats
from tests.sim.runs.engine_run import choose_plan, run
from tests.sim.runs.run_report import engine_sentence
from tests.sim.world.checked_engines import CheckedEngines
from tests.sim.world.engine_invariants import InvariantViolated

FOUND_BEFORE = (34, 42, 116, 129, 3039, 3170)
"""Seeds that have found bugs.

A leaving node was counted as a voter. Membership was confirmed on a stale leave message. A message was delivered after the end
of its view. An event went to a manager that had exited. A view was newer only by its coordinator's id. A member had promised a
newer view while its coordinator was busy, and was not asked again.
"""


@pytest.mark.slow
@pytest.mark.timeout(600)  # A seed takes up to 20 s of CPU time, and longer on a busy machine.
@pytest.mark.parametrize("seed", repeats([*FOUND_BEFORE, *range(1, 27)], quick=6))
def test_engine_invariants_hold_under_random_faults(seed: int) -> None:
    outcome = run(seed)
    assert not outcome.failure, engine_sentence(outcome)


@pytest.mark.slow
def test_engine_simulation_trace_does_not_depend_on_the_hash_seed() -> None:
    program = "from tests.sim.runs.engine_run import run; print(run(9).trace)"
    traces = []
    for hash_seed in ("0", "1", "4711"):
        done = subprocess.run(
            [sys.executable, "-c", program],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        )
        traces.append(done.stdout)
    assert len(set(traces)) == 1
    assert traces[0].strip() != run(8).trace


def test_random_simulation_scenarios_stay_within_the_node_count_and_packet_loss_limits() -> None:
    for seed in range(200):
        plan = choose_plan(seed)
        assert 2 <= plan.nodes <= 5
        assert plan.conditions.loss <= 300


@pytest.mark.thorough
def test_five_percent_packet_loss_with_jitter_causes_no_view_change() -> None:
    """Simulate ten minutes each for 2 and 3 nodes. The figure in the docs comes from longer runs of this scenario."""
    for nodes in (2, 3):
        world = CheckedEngines(99, nodes, conditions=NetworkConditions(delay_us=500, jitter_us=50_000, loss=50))
        for node in world.hosts:
            world.start(node)
        world.run(5 * US_PER_S)
        views = world.checks.views
        world.run(600 * US_PER_S)
        assert world.checks.views == views, nodes


@pytest.mark.slow
@pytest.mark.parametrize("k", range(0, 60, 3))
def test_cluster_recovers_if_the_coordinator_loses_power_at_any_step_of_a_view_change(k: int) -> None:
    """The coordinator loses power after its k-th effect, during a merge and with messages in flight."""
    world = CheckedEngines(k, 3)
    for node in world.hosts:
        world.start(node)
    world.run(US_PER_S)
    world.power_fails_after[NodeId(1)] = k
    world.kill(NodeId(3))
    for n in range(5):
        world.broadcast(NodeId(2), b"2/1/%d" % n)
    world.run(40 * US_PER_MS)
    world.start(NodeId(3))
    world.run(2 * US_PER_S)
    world.power_fails_after.clear()
    for node, host in world.hosts.items():
        if not host.is_up:
            world.start(node)
    world.run(2 * US_PER_S)
    assert world.checks.unsettled(world.hosts) == ""


def test_invariant_checker_detects_a_message_delivered_out_of_order() -> None:
    """Verify that the checker can fail at all, by showing it a message out of order."""
    world = CheckedEngines(1, 2)
    for node in world.hosts:
        world.start(node)
    world.run(US_PER_S)
    life = world.checks.lives[NodeId(1)]
    life.seq = 5
    with pytest.raises(InvariantViolated):
        world.broadcast(NodeId(1), b"1/1/1")
