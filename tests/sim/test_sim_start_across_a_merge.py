"""Tests the start of a failover IP that a node has begun alone, and that still waits for the holder when the nodes reconnect."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings


def cluster_with_waiting_start(nodes: int) -> Cluster:
    """Return a cluster in which n2 gets no heartbeats, and probes for the address that n1 still answers for."""
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=nodes, policy="ignore", lan="apart"))
    cluster.play(*(f"cut 2 {peer}" for peer in cluster.world.hosts if peer != 2), 2000)
    root = cluster.world.machines[NodeId(2)].node.controller.cib.root
    assert root.find("status/node_state[@id='2']//lrm_rsc_op[@operation='start'][@op-status='-1']") is not None
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [2, 3])
def test_rejoined_node_does_not_take_an_address_that_its_stalled_holder_is_about_to_restore(nodes: int) -> None:
    cluster = cluster_with_waiting_start(nodes)
    cluster.play("pause 1 manager", "mend", 1500)

    cluster.play("pause 1 keeper", "delete-address 1", 500, "resume 1", 3000)

    counts = cluster.world.invariants.counts
    assert (counts.holders, counts.overlaps) == ([1], 0)


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("steps", [("mend",), ("pause 2 manager", "mend", 1500, "resume 2")], ids=["quick", "slow"])
def test_abandoned_start_leaves_no_failure_behind(nodes: int, steps: tuple[str | int, ...]) -> None:
    cluster = cluster_with_waiting_start(nodes)

    cluster.play(*steps, 2000)

    root = cluster.world.machines[NodeId(1)].node.controller.cib.root
    assert not root.xpath("//nvpair[starts-with(@name, 'fail-count-')] | //lrm_rsc_op[@rc-code='1']")
    assert cluster.world.invariants.counts.takeovers == 1
