"""A member's slow disk, hung manager or pause costs neither that member nor the others a service."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.engine.engine_contract import ViewInstalled
from standfast.engine.engine_effects import ToClient
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings

pytestmark = pytest.mark.slow


def assert_first_node_serves_alone(cluster: Cluster, for_ms: int) -> None:
    for _ in range(for_ms // 20):
        cluster.play(20)
        assert cluster.running() == [1]
        assert cluster.world.invariants.counts.holders == ([1] if cluster.world.settings.has("vip") else [])


@pytest.mark.parametrize("fault", ["stalls 4000", "read-only"])
def test_standby_restart_costs_the_holder_nothing_whatever_its_disk_does(fault: str) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3, resources="vip+svc", fencing=True))
    cluster.play("stop 3", 2_000, f"disk 1 {fault}", "start 3")

    assert_first_node_serves_alone(cluster, 12_000)

    assert cluster.world.hosts[NodeId(1)].engine.members() == (1, 2, 3)


@pytest.mark.parametrize("fault", ["stalls 4000", "read-only"])
def test_view_numbers_grow_across_a_power_cut_that_loses_their_reservation(fault: str) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=2, two_node=True))
    numbers = []

    def note(_now_us: int, node: NodeId, effect: object) -> None:
        if node == 1 and isinstance(effect, ToClient) and isinstance(effect.event, ViewInstalled):
            numbers.append(effect.event.view.id.seq)

    cluster.world.listeners.append(note)
    cluster.play(f"disk 1 {fault}", "restart-engine 2 100", 1_000, "power 1", "power 2", 1_000, "start 1", 2_000)

    assert len(numbers) == 2
    assert numbers[0] < numbers[1]


def test_holder_whose_journal_stalls_for_a_minute_is_not_fenced_and_confirms_nothing_unsaved() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=2, two_node=True, resources="vip+svc", fencing=True))
    answers: dict[str, dict] = {}
    cluster.world.people.heard = answers.__setitem__
    cluster.play("disk 1 stalls 60000", "mark 2", 100, "restart-manager 2 500", 1_000, "mark 1")

    assert_first_node_serves_alone(cluster, 62_000)
    assert [report["nodes"] for report in answers["mark-2"]["reports"]] == [["n1"]]

    cluster.play("disk 1 none", 5_000, "mark 2", 1_000)
    assert answers["mark-3"]["ok"]
    assert not answers["mark-3"].get("reports")


@pytest.mark.parametrize("bystander", [2, 3])
def test_hung_manager_of_a_bystander_delays_a_takeover_by_seconds(bystander: int) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))

    cluster.play(f"pause {bystander} manager", 1_000, "power 1", 6_000)

    assert cluster.world.invariants.counts.holders in ([2], [3])


@pytest.mark.parametrize("spinning_ms", [0, 4_000])
def test_spinning_manager_of_a_bystander_delays_a_takeover_by_less_than_ten_seconds(spinning_ms: int) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3, resources="vip+svc"))

    cluster.play("spin 3", spinning_ms, "power 1", 9_000)

    assert cluster.running() in ([2], [3])


def test_manager_that_computes_for_five_seconds_during_a_takeover_is_not_killed() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))
    life = cluster.world.machines[NodeId(3)].life

    cluster.play("spin 3", "power 1", 5_500, "resume 3", 1_000)

    assert cluster.world.machines[NodeId(3)].life == life
    assert cluster.world.invariants.counts.holders in ([2], [3])


def test_hung_manager_of_the_only_survivor_delays_its_takeover_by_seconds() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=2, two_node=True, resources="vip+svc"))

    cluster.play("pause 2 manager", 1_000, "power 1", 9_000)

    assert cluster.running() == [2]


@pytest.mark.parametrize("phase_ms", [0, 200, 400, 600, 800])
def test_holder_keeps_qnetd_through_a_blip_of_five_seconds_that_its_peer_ends_later(phase_ms: int) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=2, qnetd=True, resources="vip+svc"))
    cluster.play(phase_ms, "port 1 blocks", "port 2 blocks", 4_990, "port 1 forwards")

    assert_first_node_serves_alone(cluster, 5_000)


def test_hung_manager_that_holds_up_nobody_is_left_alone() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3))

    cluster.play("pause 2 manager", 10_000)

    assert cluster.world.machines[NodeId(2)].is_paused


@pytest.mark.parametrize("apart_ms", [0, 1_500])
def test_pause_of_all_hosts_stops_no_service_even_if_the_holder_resumes_first(apart_ms: int) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3, resources="svc"))
    cluster.play("freeze 1", "freeze 2", "freeze 3", 9_000, "thaw 1")

    assert_first_node_serves_alone(cluster, apart_ms)
    cluster.play("thaw 2", "thaw 3")
    assert_first_node_serves_alone(cluster, 8_000)


def test_paused_holder_stops_at_once_when_it_hears_that_the_others_went_on() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3, resources="svc"))
    cluster.play("freeze 1", 9_000, "cut 1 -> 2", "cut 1 -> 3")

    cluster.play("thaw 1", 1_000)

    assert cluster.running() == [2]


def test_death_of_the_standby_costs_a_patient_holder_nothing_while_qnetd_3_0_0_decides() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=2, qnetd=True, resources="vip+svc"))
    cluster.play("qnetd old", 3_000, "power 2")

    assert_first_node_serves_alone(cluster, 15_000)


def test_standby_that_is_stopped_and_started_behind_a_blocked_port_waits_for_its_peer() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=2, two_node=True, resources="vip+svc"))
    cluster.play("stop 2", 500, "port 2 blocks", 1_000, "start 2")

    assert_first_node_serves_alone(cluster, 28_000)


@pytest.mark.parametrize("holder", [2, 3])
def test_holder_that_reports_late_after_a_restart_keeps_its_routed_address(holder: int) -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3, parts="routing-provider"))
    cluster.play(f"move 1 {holder}", 2_000, "clear 1", 500, f"disk {holder} stalls 4000", f"restart-manager {holder} 500")

    for _ in range(8_000 // 20):
        cluster.play(20)
        assert cluster.world.invariants.counts.holders == [holder]
