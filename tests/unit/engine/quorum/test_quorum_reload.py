"""What a reload of corosync.conf does to the quorum options. Corosync once got each of these cases wrong."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.engine.quorum_settings import QuorumSettings
from tests.unit.engine.quorum.quorum_lab import Cluster


def nodes(count: int) -> dict[NodeId, int]:
    return {NodeId(number): 1 for number in range(1, count + 1)}


def reload(cluster: Cluster, count: int, settings: QuorumSettings) -> None:
    cluster.votes, cluster.settings = nodes(count), settings
    for quorum in cluster.nodes.values():
        quorum.apply_nodelist(settings, cluster.votes)
        quorum.check()


@pytest.mark.parametrize("count", [3, 4])
def test_reload_does_not_make_a_quorate_partition_wait_for_all_again(count: int) -> None:
    settings = QuorumSettings(wait_for_all=True)
    cluster = Cluster(nodes(3), settings)
    if count == 3:
        cluster.down(3)
    reload(cluster, count, settings)
    assert cluster.quorate_partitions() == [0]


@pytest.mark.parametrize(
    ("before", "count", "after", "flags"),
    [
        (QuorumSettings(), 2, QuorumSettings(two_node=True), ("2Node", "Quorate", "WaitForAll")),
        (QuorumSettings(), 2, QuorumSettings(two_node=True, wait_for_all=False), ("2Node", "Quorate")),
        (QuorumSettings(auto_tie_breaker=True), 2, QuorumSettings(auto_tie_breaker=True), ("Quorate", "AutoTieBreaker")),
        (QuorumSettings(wait_for_all=True, last_man_standing=True), 3, QuorumSettings(), ("Quorate",)),
    ],
)
def test_reload_gives_the_options_that_a_restart_would(
    before: QuorumSettings, count: int, after: QuorumSettings, flags: tuple[str, ...]
) -> None:
    cluster = Cluster(nodes(3), before)
    cluster.down(3)
    reload(cluster, count, after)
    assert cluster.at(1).flags == flags


def test_wait_for_all_ends_beside_a_quorum_device_once_both_nodes_have_met() -> None:
    cluster = Cluster(nodes(2), QuorumSettings(wait_for_all=True, device_votes=1), starts=False)
    cluster.up(1)
    assert not cluster.nodes[NodeId(1)].set_device_vote(votes=True, reason="").quorate
    cluster.nodes[NodeId(1)].set_device_vote(votes=False, reason="")
    cluster.up(2)
    cluster.down(2)
    assert cluster.nodes[NodeId(1)].set_device_vote(votes=True, reason="").quorate
