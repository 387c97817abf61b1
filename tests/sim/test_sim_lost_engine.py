"""A manager whose engine is gone stops its services before another node starts them, whatever happens to the manager next."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.ids import US_PER_S, NodeId
from standfast.controller import node_effects as fx
from tests.sim.service_rig import QUIET, SETTINGS, STEP_US, Cluster


def watch(cluster: Cluster, seconds: float) -> list[list[NodeId]]:
    """Run the cluster, and return each distinct list of the nodes that run the service."""
    seen = [cluster.running()]
    for _ in range(int(seconds * US_PER_S) // STEP_US):
        cluster.world.run(STEP_US)
        if cluster.running() != seen[-1]:
            seen.append(cluster.running())
    return seen


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["stop", "ignore"])
def test_node_whose_engine_died_stops_its_service_before_another_node_starts_it(policy: str) -> None:
    cluster = Cluster(1, QUIET, replace(SETTINGS, policy=policy))
    (holder,) = cluster.running()
    cluster.world.kill(holder)
    seen = watch(cluster, 4)
    assert holder not in seen[-1]
    assert [len(nodes) for nodes in seen] == [1, 0, 1]

    cluster.world.start(holder)
    assert watch(cluster, 4) == seen[-1:]
    assert cluster.world.machines[holder].node.controller.managers.quorum.quorate


@pytest.mark.slow
@pytest.mark.parametrize("after_s", [0, 0.5])
def test_manager_terminated_after_its_engine_died_stops_its_service_before_exiting(after_s: float) -> None:
    cluster = Cluster(1, QUIET)
    (holder,) = cluster.running()
    machine = cluster.world.machines[holder]
    cluster.world.kill(holder)
    watch(cluster, after_s)
    machine.handle_or_queue_event(fx.TerminationRequested())
    assert [len(nodes) for nodes in watch(cluster, 4)] == [1, 0, 1]
    assert not machine.is_running


@pytest.mark.slow
def test_engine_that_is_back_within_the_grace_period_disturbs_no_service() -> None:
    cluster = Cluster(1, QUIET)
    (holder,) = cluster.running()
    cluster.world.kill(holder)
    watch(cluster, 0.7)
    cluster.world.start(holder)
    assert watch(cluster, 4) == [[holder]]
