"""Repeatedly isolates a service's host, and checks that the service never runs twice and the failover IP is not delayed."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.controller.coordinator.absences import Standing
from standfast.controller.coordinator.waits import WAITS, Wait, Work
from standfast.engine.engine_effects import PingAnswered
from standfast.sim.simulated_engine import EngineHost, NetworkConditions
from tests.repeats import repeats
from tests.sim.runs.exhaustive_search import CLUSTERS, READY_MS
from tests.sim.service_rig import LOSSY, QUIET, Cluster
from tests.sim.world.engine_invariants import InvariantViolated

FROZEN_WAIT_LONGER_MS = 750


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "conditions"), repeats([(1, QUIET), (9, LOSSY), (2, QUIET), (3, LOSSY)], quick=1))
def test_service_starts_elsewhere_only_after_the_isolated_host_has_stopped_it(seed: int, conditions: NetworkConditions) -> None:
    cluster = Cluster(seed, conditions)
    times_ms = cluster.cut_off_often()
    assert min(started - stopped for stopped, started in times_ms) > 100, times_ms
    assert sum(cluster.has_answered_ping) <= (conditions is LOSSY)
    for (_, started_ms), wait_ms, has_answered in zip(times_ms, cluster.waits_ms, cluster.has_answered_ping, strict=True):
        # After lost heartbeats, a host can answer a ping just before the cut. It is then waited for like a frozen one.
        longer_ms = FROZEN_WAIT_LONGER_MS * has_answered
        assert 1_300 < wait_ms - longer_ms < 1_700, cluster.waits_ms
        assert started_ms - longer_ms < 2_000, times_ms


@pytest.mark.slow
def test_firewalled_host_that_answers_pings_stops_its_service_before_the_takeover(monkeypatch: pytest.MonkeyPatch) -> None:
    """A firewall drops only cluster traffic. Both sides then use longer timeouts, and neither knows the other's."""
    cluster = Cluster(1, QUIET)
    world = cluster.world

    def use_interactive_priority(host: EngineHost, _target: EngineHost, answer: PingAnswered) -> None:
        world.at(US_PER_MS, lambda: world.give(host.id, answer))

    monkeypatch.setattr(world, "_simulate_ping", use_interactive_priority)
    times_ms = cluster.cut_off_often()
    assert min(stopped for stopped, _ in times_ms) > 1_400, times_ms
    assert min(started - stopped for stopped, started in times_ms) > 400, times_ms


@pytest.mark.slow
def test_newly_booted_coordinator_waits_for_the_isolated_host_to_stop_its_service() -> None:
    """The coordinator boots just as the service's host stops being able to send, and forms a quorum with the third node."""
    cluster = Cluster(1, QUIET)
    cluster.do("power 1")
    cluster.world.run(5 * US_PER_S)
    (host,) = cluster.running()
    for other in (1, 5 - host):
        cluster.do(f"cut {host} -> {other}")
    cluster.do("start 1")
    cluster.world.run(5 * US_PER_S)
    assert cluster.running() not in ([], [host])


@pytest.mark.slow
def test_invariant_checker_detects_a_service_started_before_the_isolated_host_stopped_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(WAITS, (Standing.STOPPING, Work.SERVICE), Wait(0))
    cluster = Cluster(1, QUIET)
    with pytest.raises(InvariantViolated, match="R1: svc runs twice"):
        cluster.cut_off_often()


@pytest.mark.slow
def test_failover_ip_moves_without_waiting_for_the_isolated_hosts_services() -> None:
    cluster = Cluster(1, QUIET)
    (holder,) = cluster.world.invariants.counts.holders
    cluster.do(f"isolate {holder}")
    cluster.world.run(600 * US_PER_MS)
    assert cluster.world.invariants.counts.holders not in ([], [holder])


def cluster_as_in_the_exhaustive_search(**settings: int) -> Cluster:
    cluster = Cluster(1, QUIET, replace(CLUSTERS[3], **settings), READY_MS)
    assert cluster.running() == [1]
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize("cuts", [("cut 1 2", "cut 1 3"), ("cut 1 -> 2", "cut 1 -> 3")], ids=["both ways", "one way"])
def test_start_waits_for_the_isolated_host_if_the_cib_of_a_rebooted_node_has_won(cuts: tuple[str, str]) -> None:
    """n2 returns before n1 and n3 have agreed on a CIB without it. The CIB of n2 has no status of n1."""
    cluster = cluster_as_in_the_exhaustive_search()
    cluster.play("power 2", 367, "start 2", 1, *cuts, 4000)
    assert cluster.running() in ([2], [3])


@pytest.mark.slow
@pytest.mark.parametrize("fencing", [False, True], ids=["without fencing", "with fencing"])
def test_start_waits_for_the_isolated_host_if_all_other_nodes_have_rebooted(fencing: bool) -> None:
    cluster = cluster_as_in_the_exhaustive_search(token_ms=10_000, has_silence_floor=False, fencing=fencing)
    cluster.play("cut 1 2", "cut 1 3", "power 2 3", 100, "start 2 3", 30_000 if fencing else 14_000)
    assert cluster.running() in ([2], [3])


@pytest.mark.slow
def test_start_waits_for_a_host_that_left_cleanly_and_has_since_returned_to_another_partition() -> None:
    """n1 sees n2 leave, and is isolated while n2 returns and gets the service."""
    cluster = cluster_as_in_the_exhaustive_search()
    cluster.play("stop 2", 2000, "isolate 1", 3000, "start 2", 5000)
    cluster.play("standby 2 3 on", 2000, "standby 2 3 off", 2000)
    cluster.play("rejoin 1", "cut 1 2", "cut 2 3", 4000)
    assert cluster.running() in ([1], [3])


@pytest.mark.parametrize("after_us", repeats(range(300, 1500, 150), 2))
def test_host_that_freezes_just_as_it_loses_quorum_stops_its_service_once_it_resumes(after_us: int) -> None:
    """The timer that sends the manager's next step may have fired already, and still wait for the processor."""
    cluster = Cluster(1, QUIET)
    (host,) = cluster.running()
    managers = cluster.world.machines[host].node.controller.managers
    cluster.do(f"isolate {host}")
    while managers.quorum.quorate:
        cluster.world.run(50)
    cluster.world.run(after_us)
    cluster.play(f"freeze {host}", 2000, f"thaw {host}", 1000)
    assert host not in cluster.running()
