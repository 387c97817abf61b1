"""A node that is started while its engine is still leaving the cluster rejoins once the engine has exited."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from tests.sim.service_rig import QUIET, Cluster

NODE = NodeId(3)


def stop_manager_first(world):
    world.stop(NODE)
    while world.machines[NODE].is_running:
        world.run(10)


def stop_without_manager(world):
    world.machines[NODE].end()
    world.stop(NODE)


@pytest.mark.slow
@pytest.mark.parametrize("stop", [stop_manager_first, stop_without_manager])
def test_node_that_is_started_while_its_engine_leaves_rejoins(stop):
    world = Cluster(1, QUIET).world
    stop(world)
    assert world.hosts[NODE].is_up
    world.boot(NODE)
    world.run(2 * US_PER_S)
    assert world.machines[NODE].is_running
    assert world.machines[NODE].node.controller.managers.view.members == (1, 2, 3)


@pytest.mark.slow
def test_stop_cancels_a_start_that_waits_for_the_engine_to_leave():
    world = Cluster(1, QUIET).world
    stop_manager_first(world)
    world.boot(NODE)
    world.stop(NODE)
    world.run(1_500 * US_PER_MS)
    assert not world.hosts[NODE].is_up
    assert not world.machines[NODE].is_running
