"""The engine crashes on the host that runs a service. Its manager lives on, and must stop the service before a takeover."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.repeats import long_repeats
from tests.sim.service_rig import QUIET, SETTINGS, Cluster
from tests.sim.world.checked_cluster import ClusterSettings

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("is_one_way", [False, True])
@pytest.mark.parametrize(
    ("token_ms", "crash_ms", "restart_ms"),
    long_repeats(
        [(0, 0, 950), (0, 200, 950), (0, 300, 950), (0, 360, 950), (0, 360, 5_000), (3_000, 2_900, 1_400), (3_000, 2_900, 9_000)],
        kept=3,
    ),
)
def test_crash_on_a_cut_off_host_does_not_postpone_the_stop(
    token_ms: int, crash_ms: int, restart_ms: int, is_one_way: bool
) -> None:
    cluster = Cluster(1, QUIET, replace(SETTINGS, token_ms=token_ms, has_silence_floor=not token_ms))
    (host,) = cluster.running()
    for peer in cluster.world.hosts.keys() - {host}:
        cluster.play(f"cut {host} -> {peer}" if is_one_way else f"cut {host} {peer}")
    cluster.play(crash_ms)

    cluster.play(f"restart-engine {host} {restart_ms}")
    for _ in range(800):
        cluster.play(5)
        assert len(cluster.running()) <= 1

    assert cluster.running() not in ([], [host])


@pytest.mark.parametrize("earlier_cut_ms", [0, 2_000])
def test_crash_on_a_connected_host_stops_nothing(earlier_cut_ms: int) -> None:
    cluster = Cluster(1, QUIET, replace(SETTINGS, token_ms=3_000, has_silence_floor=False))
    (host,) = cluster.running()
    cluster.play(f"isolate {host}", earlier_cut_ms, f"rejoin {host}", 1_500)

    cluster.play(f"restart-engine {host} 2000")
    for _ in range(1_000):
        cluster.play(5)
        assert cluster.running() == [host]


@pytest.mark.parametrize("token_ms", [36, 100, 375, 0, 3_000])
def test_wait_for_a_new_engine_ends_before_the_takeover_with_any_token(token_ms: int) -> None:
    cluster = Cluster(1, QUIET, replace(SETTINGS, token_ms=token_ms, has_silence_floor=not token_ms))
    (host,) = cluster.running()

    cluster.play(f"isolate {host}", f"restart-engine {host} 60000")
    for _ in range(1_000):
        cluster.play(5)
        assert len(cluster.running()) <= 1

    assert cluster.running() not in ([], [host])


def survivor_beside_qnetd() -> Cluster:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=2, qnetd=True, resources="vip+svc"))
    cluster.play("cut 1 2", 9_000)
    return cluster


@pytest.mark.parametrize("restart_ms", [400, 4_500])
def test_survivor_keeps_the_vote_of_qnetd_through_a_crash(restart_ms: int) -> None:
    cluster = survivor_beside_qnetd()

    cluster.play(f"restart-engine 1 {restart_ms}")
    for _ in range(600):
        cluster.play(20)
        assert (cluster.running(), cluster.world.invariants.counts.holders) == ([1], [1])


@pytest.mark.parametrize(("crash_ms", "restart_ms"), [(0, 400), (7_500, 400), (8_500, 30_000)])
def test_inherited_vote_ends_before_a_peer_that_has_won_qnetd_starts(crash_ms: int, restart_ms: int) -> None:
    cluster = survivor_beside_qnetd()
    cluster.play("qnetd cut 1", crash_ms, f"restart-engine 1 {restart_ms}")

    for _ in range(1_000):
        cluster.play(20)
        assert len(cluster.running()) <= 1
        assert len(cluster.world.invariants.counts.holders) <= 1

    assert cluster.running() == [2]
