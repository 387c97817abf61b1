"""Tests two network problems: a host with a small MTU, and a duplicate of a host that runs alongside it."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_S, NodeId
from standfast.sim.simulated_engine import NetworkConditions
from tests.sim.world.checked_engines import CheckedEngines

A, B, C = NodeId(1), NodeId(2), NodeId(3)
TUNNEL_BYTES = 1372
"""The largest UDP payload at an MTU of 1,400."""

LARGE = bytes(5000)


def running(nodes: int = 3, links: int = 1, **conditions: int) -> CheckedEngines:
    world = CheckedEngines(7, nodes, links, conditions=NetworkConditions(**conditions) if conditions else None)
    for node in world.hosts:
        world.start(node)
    world.run(3 * US_PER_S)
    assert world.checks.unsettled(world.hosts) == ""
    return world


def say(world: CheckedEngines, node: NodeId) -> None:
    host = world.hosts[node]
    host.counter += 1
    world.broadcast(node, b"%d/%d/%d/" % (node, host.life, host.counter) + LARGE)


@pytest.mark.parametrize("carries_bytes", [TUNNEL_BYTES, 1232, 600])
def test_third_node_with_a_smaller_mtu_does_not_prevent_failover(carries_bytes: int) -> None:
    world = running()
    world.network.limit_mtu(C, (A, B), 0, carries_bytes)
    say(world, B)
    world.run(2 * US_PER_S)
    assert world.checks.unsettled(world.hosts) == ""
    world.kill(A, power=True)
    say(world, B)
    world.run(3 * US_PER_S)
    assert world.checks.unsettled((B, C)) == ""


@pytest.mark.slow
def test_cluster_recovers_after_a_cloned_vm_of_one_node_is_shut_down() -> None:
    world = running(2)
    world.start_twin(B)
    world.run(20 * US_PER_S)
    world.end_twin(B)
    world.run(70 * US_PER_S)
    assert world.checks.unsettled(world.hosts) == ""
