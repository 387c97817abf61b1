"""Each part may be away for just under its time in docs/development/protocol.md. If it stays away, the service returns in time.

The times are written out here, so that a change in the engine's derivation cannot pass unnoticed.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

import pytest

from standfast.base.ids import US_PER_MS, NodeId
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings

pytestmark = pytest.mark.slow

HOLDER = NodeId(1)
STEP_MS = 20
MARGIN_MS = 300
"""Two heartbeats may have passed when a part goes away, and a new process needs a round trip to be a member again."""
PAIR = ClusterSettings(nodes=2, two_node=True, resources="vip+svc", clients=1)


class Kind(NamedTuple):
    """A kind of cluster. `takeover_ms` is what docs/guarantees.md adds to the timeout for the loss of a host."""

    settings: ClusterSettings
    timeout_ms: int
    engine_ms: int
    takeover_ms: int = 1200


KINDS = {
    "pair": Kind(PAIR, 5375, 4070),
    "three": Kind(replace(PAIR, nodes=3, two_node=False), 5375, 5375),
    "qnetd": Kind(replace(PAIR, two_node=False, qnetd=True), 5375, 5375, 1200 + 2250),
    "witness": Kind(replace(PAIR, two_node=False, witness=True), 5375, 5375, 1200 + 2250),
    "token": Kind(replace(PAIR, token_ms=8000), 8000, 6670),
    "fencing": Kind(replace(PAIR, nodes=3, two_node=False, fencing=True), 5375, 5375, 3000),
    "address": Kind(replace(PAIR, resources="vip"), 375, 1000),
    "address-of-three": Kind(replace(PAIR, nodes=3, two_node=False, resources="vip"), 375, 1000),
    "address-with-token": Kind(replace(PAIR, resources="vip", token_ms=3000), 3000, 1720),
}
MANAGER_MS_MIN = 5000


def crash_manager(cluster: Cluster, for_ms: int) -> None:
    machine = cluster.world.machines[HOLDER]
    machine.end()
    cluster.world.at(for_ms * US_PER_MS, machine.start)


def for_a_time(begin: str, end: str) -> Callable[[Cluster, int], None]:
    def take_away(cluster: Cluster, for_ms: int) -> None:
        cluster.do(begin)
        cluster.world.at(for_ms * US_PER_MS, lambda: cluster.do(end))

    return take_away


PARTS: dict[str, Callable[[Cluster, int], None]] = {
    "node": for_a_time("isolate 1", "rejoin 1"),
    "link": for_a_time("carrier 1 off", "carrier 1 on 0"),
    "clients-link": for_a_time("carrier 1 off", "carrier 1 on 0"),
    "engine": lambda cluster, for_ms: cluster.do(f"restart-engine 1 {for_ms}"),
    "manager": crash_manager,
}


def assert_undisturbed(cluster: Cluster, for_ms: int) -> None:
    running = [HOLDER] if cluster.world.settings.has("svc") else []
    for _ in range(for_ms // STEP_MS):
        cluster.play(STEP_MS)
        assert (cluster.running(), cluster.world.invariants.counts.holders) == (running, [HOLDER])


@pytest.mark.parametrize("part", PARTS)
@pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)
def test_part_may_be_away_for_its_time_and_is_replaced_after_it(kind: Kind, part: str) -> None:
    settings = replace(kind.settings, lan="apart") if part == "clients-link" else kind.settings
    cluster = Cluster(1, QUIET, settings, ready_ms=3000)
    allowed_ms = {"engine": kind.engine_ms, "manager": max(kind.timeout_ms, MANAGER_MS_MIN)}.get(part, kind.timeout_ms)
    away_ms = allowed_ms - (STEP_MS if part == "clients-link" else MARGIN_MS)
    PARTS[part](cluster, away_ms)
    assert_undisturbed(cluster, away_ms + 4000)

    counts = cluster.world.invariants.counts
    takeovers = counts.takeovers
    PARTS[part](cluster, 600_000)
    daemon_ms = 2500 if part in ("engine", "manager") else 0
    cluster.play(max(allowed_ms, kind.timeout_ms) + kind.takeover_ms + daemon_ms + 750)
    gone = set() if settings.fencing and part == "manager" else {HOLDER}  # The fenced host boots, and may serve again itself.
    assert counts.takeovers > takeovers
    assert set(counts.holders) - gone
    assert set(cluster.running()) - gone or not settings.has("svc")


@pytest.mark.parametrize(("kind", "fault"), [("qnetd", "qnetd away"), ("witness", "power 3")])
def test_third_vote_may_be_away_for_longer_than_any_timeout(kind: str, fault: str) -> None:
    cluster = Cluster(1, QUIET, KINDS[kind].settings, ready_ms=3000)
    cluster.do(fault)
    assert_undisturbed(cluster, 15_000)


@pytest.mark.parametrize("blip_ms", [600, 2000])
def test_engine_of_a_pair_that_crashes_in_a_blip_has_the_rest_of_its_time(blip_ms: int) -> None:
    cluster = Cluster(1, QUIET, PAIR, ready_ms=3000)
    cluster.play("cut 1 2", blip_ms, "restart-engine 1 1500")
    assert_undisturbed(cluster, 1800)
    cluster.do("mend")
    assert_undisturbed(cluster, 3000)


@pytest.mark.parametrize("blip_ms", [400, 900, 1900, 3400])
def test_engine_of_a_pair_that_dies_in_a_blip_stops_the_service_before_the_peer_starts_it(blip_ms: int) -> None:
    cluster = Cluster(1, QUIET, PAIR, ready_ms=3000)
    cluster.play("cut 1 2", blip_ms, "restart-engine 1 600000", 5375 - MARGIN_MS - blip_ms)
    assert cluster.running() == []


@pytest.mark.parametrize("ready_ms", [3000, 3400, 3800])
@pytest.mark.parametrize(("holder_ms", "others_ms"), [(4300, 5300), (5300, 6300)])
def test_holder_may_resume_a_second_before_the_other_hosts(holder_ms: int, others_ms: int, ready_ms: int) -> None:
    cluster = Cluster(1, QUIET, KINDS["three"].settings, ready_ms=ready_ms)
    cluster.play("freeze 1", "freeze 2", "freeze 3", holder_ms, "thaw 1")
    assert_undisturbed(cluster, others_ms - holder_ms)
    cluster.play("thaw 2", "thaw 3")
    assert_undisturbed(cluster, 3000)
