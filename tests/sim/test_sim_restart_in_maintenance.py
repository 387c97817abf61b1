"""Tests a failover IP that stays up in maintenance while the processes of its holder are restarted."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.repeats import long_repeats
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings


def holders(cluster: Cluster) -> list[NodeId]:
    return cluster.world.invariants.counts.holders


def is_leased(cluster: Cluster, node: int) -> bool:
    return cluster.world.machines[NodeId(node)].kernel.held[ADDRESS].ends_us is not None


@pytest.mark.slow
@pytest.mark.parametrize(
    "steps",
    [
        ("stop 1", "start 1", "rejoin 1"),
        ("stop 2", "start 2", "rejoin 1"),
        ("stop 1", "rejoin 1", "start 1"),
        ("stop 2", "rejoin 1", "start 2"),
        ("stop 1", "stop 2", "rejoin 1", "start 1", "start 2"),
        ("kill-keeper 1", "rejoin 1"),
        ("kill-keeper 2", "rejoin 1"),
    ],
    ids=", ".join,
)
def test_one_of_two_holders_yields_in_maintenance_even_after_a_restart(steps: tuple[str, ...]) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))
    cluster.play("maintenance 1 cluster true", 1000, "isolate 1", 2000)
    cluster.play("maintenance 2 cluster false", 3000, "maintenance 2 cluster true", 1000)
    assert holders(cluster) == [1, 2]

    for step in steps:
        cluster.play(step, 2000)
    cluster.play(3000)

    (holder,) = holders(cluster)
    assert not is_leased(cluster, holder)


@pytest.mark.slow
def test_address_is_leased_again_only_when_node_maintenance_ends() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))
    cluster.play("maintenance 1 n1 true", 1000, "stop 1", 3000, "start 1", 3000)
    assert holders(cluster) == [1]
    assert cluster.world.invariants.counts.takeovers == 1
    assert not is_leased(cluster, 1)

    cluster.play("maintenance 1 n1 false", 2000, "isolate 1", 5000)

    assert holders(cluster) in ([2], [3])


@pytest.mark.slow
def test_address_that_a_stopped_node_in_maintenance_kept_through_a_cut_has_one_holder_after_its_start() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))
    cluster.play("maintenance 1 n1 true", 1000, "stop 1", 1000, "isolate 1", 3000, "rejoin 1", 8000)
    assert holders(cluster) == [1]

    cluster.play("start 1", 4000)

    assert holders(cluster) == [1]


@pytest.mark.slow
@pytest.mark.parametrize("fault", [("isolate 1", "rejoin 1"), ("carrier 1 off", "carrier 1 on 0")], ids=["cut", "carrier"])
def test_address_stays_on_a_node_in_maintenance_through_a_fault(fault: tuple[str, str]) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))

    cluster.play("maintenance 1 n1 true", 1000, fault[0], 4000, fault[1], 4000, "maintenance 1 n1 false", 2000)

    assert holders(cluster) == [1]


@pytest.mark.slow
def test_address_that_is_deleted_by_hand_on_a_node_in_maintenance_stays_deleted() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))

    cluster.play("maintenance 1 n1 true", 1000, "delete-address 1", 4000)

    assert holders(cluster) == []


@pytest.mark.slow
def test_address_that_a_node_kept_when_it_was_stopped_in_maintenance_starts_nowhere_else() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))

    cluster.play("maintenance 1 cluster true", 1000, "stop 1", 2000, "maintenance 2 cluster false", 20_000)

    assert holders(cluster) == [1]


@pytest.mark.slow
def test_address_that_was_added_by_hand_beside_a_stopped_holder_has_one_holder_after_its_start() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))
    cluster.play("maintenance 1 cluster true", 1000, "stop 1", 2000, "add-address 2", 500, "maintenance 2 cluster false", 8000)
    assert holders(cluster) == [1, 2]
    assert is_leased(cluster, 2)  # The address is managed by now.

    cluster.play("start 1", 1000)

    assert holders(cluster) == [2]


@pytest.mark.slow
def test_deleted_address_is_not_restored_beside_a_stopped_holder() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))
    cluster.play("maintenance 1 cluster true", 1000, "stop 1", 2000, "add-address 2", 500, "maintenance 2 cluster false", 8000)

    cluster.play("delete-address 2", 12_000)
    assert holders(cluster) == [1]

    cluster.play("start 1", 8000)
    assert len(holders(cluster)) == 1
    assert is_leased(cluster, *holders(cluster))


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "steps", "restored_ms"), [(3, (), 5), (3, ("stop 3", 2000), 150), (2, ("stop 2", 2000), 150)])
def test_deleted_address_is_probed_for_only_while_a_node_is_missing(nodes: int, steps: tuple[str, ...], restored_ms: int) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=nodes, two_node=nodes == 2))

    cluster.play(*steps, "delete-address 1", restored_ms)

    assert holders(cluster) == [1]


@pytest.mark.slow
@pytest.mark.parametrize("target", ["cluster", "vip", "n1"])
def test_address_stays_up_on_a_node_that_restarts_in_maintenance_without_quorum(target: str) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))
    cluster.play(f"maintenance 1 {target} true", 1000, "stop 1", 500, "power 2", "power 3", 500)

    cluster.play("start 1", 30_000)

    assert holders(cluster) == [1]
    assert cluster.world.invariants.counts.takeovers == 1
    assert not is_leased(cluster, 1)


def cluster_with_address_deleted_in_maintenance(*steps: str | int) -> Cluster:
    """Return a cluster in maintenance in which `steps` have happened, and then the failover IP's resource was deleted."""
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))
    cluster.play("maintenance 1 cluster true", 1000, *steps)
    root = cluster.world.machines[NodeId(1)].node.controller.cib.root
    deletions = [
        {"kind": "delete", "scope": element.getparent().tag, "xml": f'<{element.tag} id="{element.get("id")}"/>'}
        for element in (*root.iterfind("configuration/constraints/*"), *root.iterfind("configuration/resources/*"))
    ]
    cluster.world.people.apply(NodeId(1), deletions, lambda answer: None)
    cluster.play(2000)
    assert cluster.world.machines[NodeId(1)].node.controller.cib.root.find(".//primitive") is None
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize(
    "before",
    [(), ("stop 1", 2000, "start 1", 3000), ("kill-manager 1", 5000)],
    ids=["started here", "found by a probe", "new manager"],
)
@pytest.mark.parametrize("after", long_repeats(["stop 1", "isolate 1", "kill-keeper 1", "kill-manager 1"], kept=2))
def test_address_whose_resource_is_deleted_in_maintenance_stays_up(before: tuple[str | int, ...], after: str) -> None:
    cluster = cluster_with_address_deleted_in_maintenance(*before)

    cluster.play(after, 8000)

    assert holders(cluster) == [1]
    assert not is_leased(cluster, 1)


@pytest.mark.slow
def test_address_whose_resource_was_deleted_is_stopped_when_maintenance_ends() -> None:
    cluster = cluster_with_address_deleted_in_maintenance()

    cluster.play("maintenance 1 cluster false", 3000)

    assert holders(cluster) == []


@pytest.mark.slow
def test_address_whose_resource_was_deleted_and_refreshed_outlives_the_cluster() -> None:
    cluster = cluster_with_address_deleted_in_maintenance()
    cluster.world.people.refresh(NodeId(1))

    cluster.play(2000, "maintenance 1 cluster false", 3000, "stop 1", 5000)

    assert holders(cluster) == [1]


@pytest.mark.slow
def test_address_whose_resource_is_configured_again_is_leased_when_maintenance_ends() -> None:
    cluster = cluster_with_address_deleted_in_maintenance()
    cluster.world.people.is_configured = False
    cluster.world.people.configure()

    cluster.play(2000, "maintenance 1 cluster false", 3000)

    assert holders(cluster) == [1]
    assert cluster.world.invariants.counts.takeovers == 1
    assert is_leased(cluster, 1)
