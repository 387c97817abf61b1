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


@pytest.mark.parametrize("frozen_ms", [5000, 7000])
def test_node_whose_link_has_returned_stays_a_member_if_another_fell_silent_meanwhile(frozen_ms: int) -> None:
    """Alone in a view, node 4 would start a second copy."""
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=4, policy="ignore", resources="svc"))
    assert stays_put(cluster, "isolate 4", 1000, "freeze 3", 1000, "rejoin 4", frozen_ms - 1000, "thaw 3", 3000)
