"""A restarted manager waits for the agents that its predecessor left running, and ends those that overrun their timeout."""

from __future__ import annotations

import pytest

from tests.sim.service_rig import QUIET, Cluster


def cluster_whose_manager_died_during_a_stop(behaviour: str) -> Cluster:
    """Return a cluster in which the service should run again, while the old manager's stop is still in progress."""
    cluster = Cluster(1, QUIET)
    (host,) = cluster.running()
    cluster.play(f"agent {host} {behaviour}", f"role {host} svc Stopped", 500, f"agent {host}")
    cluster.play(f"kill-manager {host}", f"start {host}", 500, f"role {host} svc Started", 500)
    assert cluster.running() == [host]
    return cluster


@pytest.mark.slow
def test_service_starts_again_as_soon_as_the_inherited_stop_has_ended() -> None:
    """A probe during the stop would find the service running, and only the next monitor would notice that it is gone."""
    cluster = cluster_whose_manager_died_during_a_stop("slow_ms=3000")
    cluster.play(2000)
    assert cluster.running()
    assert cluster.world.invariants.counts.starts == 2


@pytest.mark.slow
def test_inherited_stop_that_hangs_is_ended_at_its_timeout() -> None:
    cluster = cluster_whose_manager_died_during_a_stop("hangs=stop")
    (host,) = cluster.running()
    cluster.play(25_000)
    assert "stop" not in [process.action for process in cluster.world.machines[host].agents.processes.values()]
    assert cluster.running() == [host]
