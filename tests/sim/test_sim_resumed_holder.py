"""A holder of a routed address that was paused takes nothing back from its successor, even if it cannot hear it."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings

pytestmark = pytest.mark.slow

ROUTED_PAIR = ClusterSettings(nodes=2, two_node=True, clients=0, parts="routing-provider")


def route_since(cluster: Cluster, since_s: float) -> list[str]:
    """Return the nodes to which the provider has routed the address since that time, in order."""
    return [entry.node for entry in cluster.world.recorder.trace.entries(Seen.ROUTE) if entry.end_s > since_s]


@pytest.mark.parametrize(("pause", "resume"), [("freeze 1", "thaw 1"), ("pause 1", "resume 1"), ("pause 1 engine", "resume 1")])
def test_resumed_holder_leaves_the_route_with_an_unheard_successor(pause: str, resume: str) -> None:
    cluster = Cluster(1, QUIET, ROUTED_PAIR)

    cluster.play(pause, "filter 1 2", 12_000, resume, 25_000)

    assert route_since(cluster, 5) == ["n1", "n2"]


def test_resumed_holder_takes_the_route_from_a_successor_that_is_off() -> None:
    cluster = Cluster(1, QUIET, ROUTED_PAIR)

    cluster.play("freeze 1", 12_000, "power 2", 1_000, "thaw 1", 8_000)

    assert route_since(cluster, 5) == ["n1", "n2", "n1"]
