"""The carrier on the clients' network is back, but the switch port of a standby or of the holder does not forward yet."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen
from tests.sim.runs.written_day import trace_without_findings
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings

pytestmark = pytest.mark.slow


def cluster_with_replugged_standbys(blocked_ms: int, token_ms: int = 0) -> Cluster:
    """Return a cluster in which n1 holds the address. Heartbeats use a network of their own."""
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3, lan="apart", token_ms=token_ms, has_silence_floor=bool(token_ms)))
    cluster.play("carrier 2 off", "carrier 3 off", 100, f"carrier 2 on {blocked_ms}", f"carrier 3 on {blocked_ms}")
    assert cluster.world.invariants.counts.holders == [1]
    return cluster


@pytest.mark.parametrize("blocked_ms", [1_200, 1_600, 5_000])
def test_probes_that_a_blocked_port_drops_do_not_cause_a_second_holder(blocked_ms: int) -> None:
    cluster = cluster_with_replugged_standbys(blocked_ms)
    counts = cluster.world.invariants.counts

    cluster.play("cut 1 2", "cut 1 3", "pause 1")  # The holder's kernel keeps the address until its lease ends.
    for _ in range(900):
        cluster.play(10)
        assert len(counts.holders) <= 1

    assert counts.holders == [2]


@pytest.mark.parametrize(("blocked_ms", "takeover_ms"), [(0, 600), (30_000, 7_200)])
def test_takeover_waits_until_a_host_answers_or_the_old_lease_has_ended(blocked_ms: int, takeover_ms: int) -> None:
    cluster = cluster_with_replugged_standbys(blocked_ms)

    cluster.play("power 1", takeover_ms)

    assert cluster.world.invariants.counts.holders == [2]


def test_whole_round_of_probes_follows_once_the_port_forwards() -> None:
    cluster = cluster_with_replugged_standbys(1_200)
    counts = cluster.world.invariants.counts

    cluster.play("power 1", 1_200 + 80)
    assert 2 not in counts.holders

    cluster.play(150)
    assert counts.holders == [2]


@pytest.mark.parametrize("blocked_ms", [8_000, 30_000])
def test_wait_covers_the_lifetime_that_a_long_token_adds(blocked_ms: int) -> None:
    cluster = cluster_with_replugged_standbys(blocked_ms, token_ms=30_000)
    counts = cluster.world.invariants.counts

    cluster.play("cut 1 2", "cut 1 3", "pause 1", 30_000)
    assert counts.holders == [1]

    cluster.play(5_000)
    assert counts.holders in ([2], [3])


def test_wait_that_outlasts_the_start_timeout_does_not_ban_the_node() -> None:
    cluster = cluster_with_replugged_standbys(30_000, token_ms=30_000)

    cluster.play("carrier 3 off", "power 1", 36_000)

    assert cluster.world.invariants.counts.holders == [2]


@pytest.mark.parametrize(
    ("cluster", "moved_s"),
    [
        ("nodes=3 resources=vip+app parts=second-switch", 10),
        ("nodes=2 two_node=yes parts=direct-cable", 4.7),
        ("nodes=2 qnetd=yes resources=vip+app parts=management-network", 12),
    ],
)
def test_address_leaves_a_holder_whose_port_blocks_after_a_bounce(cluster: str, moved_s: float) -> None:
    trace = trace_without_findings(f"{cluster} clients=1; at 4s replug 1 30000; safety {int(moved_s) + 2}s")

    assert 3.9 in trace.times(Seen.ADDRESS, node="n1")
    assert moved_s in trace.times(Seen.ADDRESS, node="n2")


@pytest.mark.parametrize(
    "ports",
    [
        "at 4s replug 1 4500",
        "at 4s carrier 1 off until 8s carrier 1 on 8000; at 4s carrier 2 off until 5s carrier 2 on 7000",
    ],
    ids=["short block", "the switch reboots"],
)
def test_blocked_port_moves_nothing_unless_the_standby_is_better_off_for_a_timeout(ports: str) -> None:
    day = f"nodes=2 two_node=yes resources=vip+app clients=1 parts=direct-cable; {ports}; safety 19s"

    assert [entry.node for entry in trace_without_findings(day).entries(Seen.ADDRESS)] == ["n1"]


def test_host_that_was_fenced_behind_a_blocked_port_does_not_fence_back_after_its_boot() -> None:
    """From seed 27120102. With `wait_for_all: 0`, the host has quorum at once, and reaches the fence device."""
    trace = trace_without_findings("""nodes=2 two_node=yes boots_alone=yes resources=vip+vm fencing=yes parts=management-network
        at 3s replug 1 34900 until 37900ms carrier 1 on; safety 39s""")
    assert [fencing.node for fencing in trace.entries(Seen.FENCING)] == ["n1"]


@pytest.mark.slow
def test_host_whose_link_has_bounced_fences_nobody_although_no_address_is_on_that_link() -> None:
    """A container keeps a routed address on `lo`, which never goes dark."""
    cluster = "nodes=2 two_node=yes fencing=yes delay=base first_level=fails resources=vip+app clients=0"
    trace = trace_without_findings(f"{cluster} parts=routing-provider setup=container; at 20s replug 2 13000; safety 30s")
    assert {each.node for each in trace.entries(Seen.FENCING)} == {"n2"}
