"""Tests that a plain pair obeys each kind of third vote that it gets, and that no other cluster's policy changes."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.ids import NodeId
from standfast.engine.engine_contract import Quorum
from standfast.scheduler.cluster_options import option_value
from tests.support.cluster import SimulatedCluster, simulated_cluster


def policy_of(cluster: SimulatedCluster) -> str:
    cluster.run(1)
    return option_value(cluster.root, "no-quorum-policy")


def cluster_with(policy: str, nodes: int = 2, *, is_fenced: bool = False) -> SimulatedCluster:
    return simulated_cluster(nodes, crm=f"property no-quorum-policy={policy} stonith-enabled={str(is_fenced).lower()}")


def add_third_node(cluster: SimulatedCluster) -> None:
    cluster.hosts[NodeId(3)] = cluster.boot(NodeId(3))
    cluster.begin(cluster.hosts[NodeId(3)])
    cluster.install(1, 2, 3)


def set_votes(cluster: SimulatedCluster, expected_votes: int, *flags: str) -> None:
    def quorum(members: tuple[NodeId, ...]) -> Quorum:
        return replace(SimulatedCluster.quorum(cluster, members), expected_votes=expected_votes, flags=flags)

    cluster.quorum = quorum  # type: ignore[method-assign]
    cluster.install(1, 2)


@pytest.mark.parametrize("policy", ["ignore", "freeze"])
@pytest.mark.parametrize("add_vote", [add_third_node, lambda cluster: set_votes(cluster, 3, "Qdevice")], ids=["node", "qnetd"])
def test_third_vote_ends_the_policy_once(policy: str, add_vote) -> None:
    cluster = cluster_with(policy)
    assert policy_of(cluster) == policy
    add_vote(cluster)
    assert (policy_of(cluster), cluster.told("no-quorum-policy is now stop")) == ("stop", 1)
    cluster.shell.define(f"property no-quorum-policy={policy}")
    cluster.meet()
    assert policy_of(cluster) == policy


def test_pair_with_fencing_keeps_freeze_for_its_cluster_file_system() -> None:
    cluster = cluster_with("freeze", is_fenced=True)
    add_third_node(cluster)
    assert policy_of(cluster) == "freeze"


def test_quorum_device_that_returns_with_corosync_is_no_new_vote() -> None:
    cluster = cluster_with("stop")
    set_votes(cluster, 3, "Qdevice")
    cluster.shell.define("property no-quorum-policy=ignore")
    set_votes(cluster, 2, "NoClusterLayer")
    set_votes(cluster, 3, "Qdevice")
    assert policy_of(cluster) == "ignore"


def test_three_nodes_whose_votes_were_lowered_for_a_while_keep_their_policy() -> None:
    cluster = cluster_with("ignore", 3)
    set_votes(cluster, 2)
    del cluster.quorum
    cluster.install(1, 2, 3)
    assert policy_of(cluster) == "ignore"
