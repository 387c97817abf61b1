"""Tests that a lost node gets its time to return, even if the node that would fence it has not seen it disappear."""

from __future__ import annotations

import pytest

from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings

WITH_FENCING = ClusterSettings(nodes=3, resources="svc", fencing=True, has_silence_floor=True)


def restart_and_stall_beside_a_frozen_node() -> Cluster:
    """Return a cluster in which n1 has started and then stalled, without ever having heard the frozen n3."""
    cluster = Cluster(1, QUIET, WITH_FENCING)
    cluster.play("stop 1", 5_000, "freeze 3", 200, "start 1", 500, "stall 1 200", 1_500)
    return cluster


@pytest.mark.slow
def test_stall_after_a_start_does_not_shorten_the_wait_before_fencing() -> None:
    cluster = restart_and_stall_beside_a_frozen_node()
    cluster.play("thaw 3", 5_000)
    assert not cluster.world.switch.fenced


@pytest.mark.slow
def test_node_that_stays_frozen_is_fenced_by_a_node_that_never_heard_it() -> None:
    cluster = restart_and_stall_beside_a_frozen_node()
    cluster.play(5_000)
    assert cluster.world.switch.fenced == {3: 1}


@pytest.mark.slow
def test_peer_that_restarts_while_the_third_vote_is_awaited_is_not_fenced() -> None:
    """The engine withholds its events until the vote, so the manager learns of the peer's leave only after its return."""
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=2, resources="svc", fencing=True, qnetd=True, has_silence_floor=True))
    cluster.play("stop 1", 5_000, "start 1", 1_500, "qnetd cut 1", "stop 2", 500, "start 2", 8_000)
    assert not cluster.world.switch.fenced
    assert len(cluster.running()) == 1


@pytest.mark.slow
def test_node_that_restarts_before_it_has_rejoined_keeps_its_time_to_return() -> None:
    """From seed 63. Its engine says that it leaves, but no member's manager can have seen it stop."""
    cluster = Cluster(1, QUIET, WITH_FENCING)
    cluster.play("cut 1 2", "cut 1 3", "cut 2 3", 8_000, "mend 1 2", 500, "mend 1 3", 500, "stop 3", 1_000)
    cluster.play("mend 2 3", "start 3", 8_000)
    assert not cluster.world.switch.fenced
    assert len(cluster.running()) == 1
