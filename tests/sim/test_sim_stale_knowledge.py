"""Nothing is stopped, doubled or fenced on knowledge that is about to be corrected."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.checker.rules import nothing_without_cause, one_copy
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings
from tests.sim.world.engine_invariants import InvariantViolated

pytestmark = pytest.mark.slow


def cluster_of(**settings) -> Cluster:
    return Cluster(1, QUIET, ClusterSettings(clients=1, **settings), ready_ms=3000)


def holders(cluster: Cluster) -> list[NodeId]:
    return [node for node, machine in cluster.world.machines.items() if ADDRESS in machine.kernel.held]


def views_during(cluster: Cluster, node: int, *steps: str | int) -> list[str]:
    """Play the steps, and return the members of each view that the node's manager got."""
    lines: list[str] = []
    cluster.world.heard.append(lambda _, sender, text: lines.append(text) if sender == node else None)
    cluster.play(*steps)
    return [line.split(": ")[2] for line in lines if line.startswith("notice: view ")]


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param(("freeze 1", 1000, *("stall 3 350", 600) * 3, 4000), id="the third node has stalled"),
        pytest.param(("cut 1 2", 3000, "freeze 1", 6000), id="the link has failed first"),
    ],
)
def test_node_that_declares_a_dead_peer_down_first_stays_a_member(steps: tuple[str | int, ...]) -> None:
    assert views_during(cluster_of(resources="vip+svc"), 2, *steps) == ["n2, n3"]


def test_loser_of_a_partial_cut_leaves_as_soon_as_the_winners_move() -> None:
    cluster, installed_ms = cluster_of(), {}

    def note_view(now_us: int, node: NodeId, text: str) -> None:
        if text.startswith("notice: view "):
            installed_ms.setdefault(node, now_us / 1000)

    cluster.world.heard.append(note_view)
    assert views_during(cluster, 3, "cut 2 -> 3", 1200) == ["n3"]
    assert installed_ms[3] - installed_ms[1] < 5


def test_member_does_not_follow_an_outsider_while_its_coordinator_leaves() -> None:
    cluster = cluster_of(nodes=5)
    cluster.play("cut 1 2", "cut 1 4", "cut 1 5", 3000)
    assert views_during(cluster, 3, "cut 2 -> 3", 150, "power 2", 2000) == ["n3, n4, n5"]


def test_stalled_node_keeps_its_address_if_a_peer_has_merely_stepped_down() -> None:
    cluster = cluster_of(nodes=4, resources="vip+svc")
    cluster.play("isolate 3", 3000, "freeze 1", 3000, "rejoin 3", "thaw 1")
    for _ in range(100):
        cluster.play(10)
        assert holders(cluster) == [1]


def test_stalled_node_gives_its_address_up_at_once_if_the_majority_has_moved_on() -> None:
    cluster = cluster_of()
    cluster.play("freeze 1", 1000, "thaw 1 stood", 20)
    assert NodeId(1) not in holders(cluster)


def test_resumed_node_does_not_repeat_the_fencing_of_a_peer_that_is_back() -> None:
    cluster = cluster_of(nodes=2, two_node=True, fencing=True, resources="svc")
    cluster.play("fence-device mute", "power 2")
    while not cluster.world.switch.fenced:
        cluster.play(100)
    cluster.play(300, "freeze 1", "fence-device works", 8000, "thaw 1", 3000)
    assert sum(cluster.world.switch.fenced.values()) == 1


def test_outsider_that_is_not_heard_keeps_no_node_from_starting_the_address() -> None:
    """Node 1 suspects its peers between any two of their rare heartbeats. Its early probes would go before theirs."""
    cluster = cluster_of(policy="ignore", lan="apart", has_early_takeover=True)
    cluster.play("standby 1 1 on", 1000, "cut 1 -> 2", "cut 1 -> 3", 4000, "standby 2 2 on", "power 2", 3000)
    assert holders(cluster) == [3]


def test_host_that_boots_during_a_blip_of_the_holder_does_not_add_the_address() -> None:
    cluster = cluster_of(policy="ignore", resources="vip+svc")
    cluster.play("power 2", "power 3", 500, "freeze 1", "start 2", 3000)
    assert holders(cluster) == [1]
    cluster.play(3500)
    assert holders(cluster) == [1, 2]


def test_engine_that_restarts_beside_a_paused_keeper_inherits_the_quorum() -> None:
    cluster = cluster_of(nodes=2, two_node=True, resources="vip+svc")
    cluster.play("isolate 2", 500, "pause 1 keeper", "restart-engine 1 100", 200, "resume 1", 1500, "rejoin 2", 2000)
    cluster.world.recorder.require(nothing_without_cause, one_copy)


@pytest.mark.parametrize("is_written", [False, True])
def test_protocol_level_may_fall_only_if_its_write_was_lost(*, is_written: bool) -> None:
    cluster = cluster_of(nodes=2, two_node=True, old_level=LOWEST_PROTOCOL_LEVEL)
    cluster.play("upgrade 1", 2000, "disk 1 none" if is_written else "disk 1 eio", "upgrade 2", 2000, "power 1", "power 2")
    cluster.play("disk 1 none")
    cluster.world.hosts[NodeId(1)].disk["level"] = b"%d\n" % LOWEST_PROTOCOL_LEVEL
    if is_written:
        with pytest.raises(InvariantViolated, match=f"S14: level {LOWEST_PROTOCOL_LEVEL} after {LOWEST_PROTOCOL_LEVEL + 1}"):
            cluster.play("start 1", 1000)
    else:
        cluster.play("start 1", 1000)
