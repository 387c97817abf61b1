"""Silences that the cluster rides out one by one move nothing if they overlap."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings

pytestmark = pytest.mark.slow


def stays_put(cluster: Cluster, *steps: str | int) -> bool:
    """Play the steps, and return True if the service ran on node 1, and only there, all the time."""
    for step in steps:
        for part in [step] if isinstance(step, str) else [10] * (step // 10):
            cluster.play(part)
            if cluster.running() != [NodeId(1)]:
                return False
    return True


@pytest.mark.parametrize("holder_pause_ms", [4300, 5300])
def test_pause_of_all_hosts_moves_nothing_if_the_holder_resumes_first(holder_pause_ms: int) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3, resources="vip+svc"))
    assert stays_put(cluster, "freeze all", holder_pause_ms, "thaw 1", 1000, "thaw 2", "thaw 3", 8000)


@pytest.mark.parametrize(
    ("nodes", "policy", "blipping", "frozen_ms"),
    [(3, "stop", 1, 4500), (3, "stop", 1, 7000), (4, "stop", 1, 7000), (4, "ignore", 2, 7000)],
)
def test_node_that_falls_silent_during_another_nodes_blip_costs_that_node_nothing(
    nodes: int, policy: str, blipping: int, frozen_ms: int
) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=nodes, policy=policy, resources="vip+svc"))
    blip = f"isolate {blipping}", 1500, "freeze 3", 500, f"rejoin {blipping}"
    assert stays_put(cluster, *blip, frozen_ms - 500, "thaw 3", 3000)
