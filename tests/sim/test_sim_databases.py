"""The database machine in whole simulated clusters. Every test also fails if an acknowledged write is lost at any moment."""

from __future__ import annotations

import pytest

from standfast.base.database_reports import State, Trouble
from standfast.base.ids import NodeId
from standfast.cib.data_copies import DECLARED_SOURCE_ATTRIBUTE
from standfast.compat.xml_text import build_attribute_update_xml, transient_attribute_location
from tests.sim.databases.database_cluster import DATABASE, DatabaseCluster
from tests.sim.databases.days import LINK_PATIENCE_MS, play_day
from tests.sim.databases.planted import BUGS, planted

pytestmark = pytest.mark.slow
both = pytest.mark.parametrize("kind", ["pgsql", "mysql"])


def served_by(cluster: DatabaseCluster, node: int, timeout_ms: int) -> None:
    cluster.play(150)
    cluster.wait_until(lambda: cluster.takes_writes and cluster.primary == node, timeout_ms)


def assert_no_writes_for(cluster: DatabaseCluster, duration_ms: int) -> None:
    cluster.play(200)
    before = len(cluster.acknowledged)
    cluster.play(duration_ms)
    assert len(cluster.acknowledged) == before


def assert_has_never_failed(cluster: DatabaseCluster, node: NodeId) -> None:
    attributes = cluster.world.machines[node].node.controller.cib.root.xpath(f"status/*[@uname='n{node}']//nvpair/@name")
    assert attributes
    assert not [name for name in attributes if name.startswith("fail-count")]


@both
def test_lost_primary_is_replaced_and_rejoins_by_itself(kind: str) -> None:
    cluster = DatabaseCluster(kind)
    old, new = cluster.primary, cluster.replica
    cluster.play(f"server {old} cut", 200, f"power {old}")
    served_by(cluster, new, 3000)
    cluster.play(f"server {old} mend", f"start {old}")
    cluster.wait_until(lambda: cluster.is_whole, 10_000)


@both
def test_lost_primary_rejoins_by_itself_even_if_it_boots_while_its_successor_is_away(kind: str) -> None:
    cluster = DatabaseCluster(kind)
    old, new = cluster.primary, cluster.replica
    cluster.play(f"server {old} cut", 200, f"power {old}")
    served_by(cluster, new, 3000)
    cluster.play(f"power {new}", f"server {old} mend", f"start {old}")
    assert_no_writes_for(cluster, 6000)
    cluster.play(f"start {new}")
    cluster.wait_until(lambda: cluster.is_whole, 10_000)


@both
def test_lost_primary_serves_once_its_old_data_is_accepted_while_its_successor_is_away(kind: str) -> None:
    cluster = DatabaseCluster(kind)
    old, new = cluster.primary, cluster.replica
    cluster.play(f"power {old}")
    served_by(cluster, new, 3000)
    cluster.play(f"power {new}", f"start {old}", 6000, f"accept-old-data {old}")
    served_by(cluster, old, 3000)


def test_rewind_is_tried_again_once_the_new_primary_has_a_free_connection() -> None:
    cluster = DatabaseCluster("pgsql")
    old, new = cluster.primary, cluster.replica
    cluster.play(f"server {old} cut", 200, f"power {old}")
    served_by(cluster, new, 3000)
    cluster.play(f"server {new} refuse-logins", f"server {old} mend", f"start {old}", 8000)
    assert cluster.reports()[f"n{old}"].state is State.DIVERGED
    cluster.play(f"server {new} mend")
    cluster.wait_until(lambda: cluster.is_whole, 12_000)


@both
@pytest.mark.parametrize(("fault", "within_ms"), [("kill", 2000), ("freeze", 11_000), ("full", 7000)])
def test_primary_that_cannot_commit_hands_over(kind: str, fault: str, within_ms: int) -> None:
    cluster = DatabaseCluster(kind)
    new = cluster.replica
    cluster.play(f"server {cluster.primary} {fault}")
    served_by(cluster, new, within_ms)


@both
def test_former_primary_stays_down_while_its_disk_is_full_and_rejoins_as_soon_as_there_is_room(kind: str) -> None:
    cluster = DatabaseCluster(kind)
    old, new = cluster.primary, cluster.replica
    cluster.play(f"server {old} full")
    served_by(cluster, new, 7000)
    cluster.play(3000)
    assert (cluster.servers[old].run, cluster.reports()[f"n{old}"].trouble) == ("", Trouble.DISK)
    cluster.play(f"server {old} room")
    cluster.wait_until(lambda: cluster.is_whole, 4000)
    assert not cluster.reports()[f"n{old}"].trouble
    assert_has_never_failed(cluster, old)


def test_switchover_does_not_revive_a_failure_from_which_the_primary_has_recovered() -> None:
    cluster = DatabaseCluster("pgsql")
    old, new = cluster.primary, cluster.replica
    cluster.play(f"server {old} kill", 2000, f"prefer 1 {old} INFINITY")
    served_by(cluster, old, 3000)
    cluster.play(1000, f"prefer 1 {new} INFINITY")
    served_by(cluster, new, 3000)
    cluster.wait_until(lambda: cluster.is_whole, 3000)
    run = cluster.servers[old].run
    cluster.play(2500, f"prefer 1 {new} 100", 1000)  # Any change has the cluster plan again.
    assert cluster.servers[old].run == run


@pytest.mark.parametrize("delay_ms", [0, 300, 5000])
def test_replica_takes_over_although_its_primary_has_got_higher_limits(delay_ms: int) -> None:
    cluster = DatabaseCluster("pgsql")
    small, large = cluster.primary, cluster.replica
    cluster.play(f"server {large} raise-limit", f"server {large} kill", 5000, f"prefer 1 {large} INFINITY")
    cluster.wait_until(lambda: cluster.servers[small].run and cluster.servers[small].is_outgrown, 5000)
    cluster.play(delay_ms, f"power {large}")
    served_by(cluster, small, 4000)
    assert_has_never_failed(cluster, small)


def test_former_primary_has_not_failed_while_its_driver_is_starting_it() -> None:
    cluster = DatabaseCluster("pgsql")
    old, new = cluster.primary, cluster.replica
    cluster.play(f"server {old} slow-launch", f"prefer 1 {new} INFINITY", 8000)
    assert (cluster.primary, cluster.is_whole) == (new, True)
    assert_has_never_failed(cluster, old)


def test_primary_with_a_full_disk_stays_if_its_replica_is_no_better() -> None:
    cluster = DatabaseCluster("pgsql")
    primary = cluster.primary
    run = cluster.servers[primary].run
    cluster.play(f"server {cluster.replica} full", 1000, f"server {primary} full", 12_000)
    assert (cluster.primary, cluster.servers[primary].run) == (primary, run)
    assert cluster.reports()[f"n{primary}"].trouble is Trouble.DISK


@both
def test_writes_go_on_if_the_replica_dies_during_maintenance(kind: str) -> None:
    cluster = DatabaseCluster(kind)
    primary = cluster.primary
    cluster.play("maintenance 1 cluster true", 500, f"power {cluster.replica}")
    served_by(cluster, primary, 3000)


@both
def test_machine_starts_no_server_during_maintenance(kind: str) -> None:
    cluster = DatabaseCluster(kind)
    primary = cluster.primary
    cluster.play("maintenance 1 cluster true", 500, f"server {primary} kill", 5000)
    assert (cluster.primary, cluster.servers[primary].run) == (None, "")


@both
def test_former_primary_carries_on_if_the_target_of_a_switchover_dies_after_its_promotion(kind: str) -> None:
    cluster = DatabaseCluster(kind)
    old, new = cluster.primary, cluster.replica
    cluster.play(f"prefer {old} {new} INFINITY")
    cluster.wait_until(lambda: cluster.primary == new, 3000)
    cluster.play(f"power {new}")
    served_by(cluster, old, 4000)


@both
def test_replica_from_before_a_restore_is_never_promoted(kind: str) -> None:
    cluster = DatabaseCluster(kind)
    primary, replica = cluster.primary, cluster.replica
    cluster.play(f"server {primary} back-up", 2000, "maintenance 1 cluster true", 500, f"server {primary} restore", 5000)
    cluster.play("maintenance 1 cluster false", 1000)
    assert cluster.reports()[f"n{replica}"].state is State.DIVERGED
    cluster.play(f"server {replica} kill", 5000, f"power {primary}")
    assert_no_writes_for(cluster, 4000)


@both
def test_cut_off_primary_waits_and_says_so_until_its_peer_is_fenced(kind: str) -> None:
    cluster = DatabaseCluster(kind, "fenced pair")
    primary, replica = cluster.primary, cluster.replica
    cluster.play("fence-device down", f"isolate {replica}")
    assert_no_writes_for(cluster, 5000)
    assert cluster.reports(primary)[f"n{primary}"].are_writes_waiting


@both
def test_outdated_replica_serves_only_after_its_data_is_accepted_and_the_old_primary_is_not_rewound(kind: str) -> None:
    cluster = DatabaseCluster(kind)
    old, new = cluster.primary, cluster.replica
    cluster.play(f"server {new} cut", 4000, f"power {old}")
    newer = set(cluster.acknowledged)
    assert_no_writes_for(cluster, 3000)
    cluster.play(f"accept-old-data {new}")
    served_by(cluster, new, 3000)
    cluster.play(f"server {new} mend", f"start {old}", 6000)
    assert cluster.reports()[f"n{old}"].state is State.DIVERGED
    assert newer <= cluster.servers[old].values()


@both
@pytest.mark.parametrize("is_on_primary", [True, False])
def test_restored_copy_that_is_declared_the_source_serves_and_the_other_is_kept(kind: str, is_on_primary: bool) -> None:
    cluster = DatabaseCluster(kind)
    source, other = (cluster.primary, cluster.replica) if is_on_primary else (cluster.replica, cluster.primary)
    cluster.play(f"server {source} back-up", 1000)
    newer = set(cluster.acknowledged)
    set_target_role(cluster, source, "Stopped")
    cluster.play(f"server {source} swap")
    cluster.acknowledged &= cluster.servers[source].values()
    place = transient_attribute_location(f"n{source}", str(source))
    modify(cluster, source, "status", build_attribute_update_xml(place, DECLARED_SOURCE_ATTRIBUTE, DATABASE))
    set_target_role(cluster, source, "Promoted")
    served_by(cluster, source, 5000)
    assert not cluster.reports()[f"n{other}"].can_take_over
    assert newer <= cluster.servers[other].values()


def set_target_role(cluster: DatabaseCluster, node: NodeId, role: str) -> None:
    meta = f'<meta_attributes id="role"><nvpair id="role-value" name="target-role" value="{role}"/></meta_attributes>'
    modify(cluster, node, "resources", f'<clone id="{DATABASE}-clone">{meta}</clone>')


def modify(cluster: DatabaseCluster, node: NodeId, scope: str, xml: str) -> None:
    cluster.world.people.apply(node, [{"kind": "modify", "scope": scope, "xml": xml, "allow_create": True}], lambda _: None)
    cluster.play(3000)


@both
def test_upgrade_restarts_no_server_and_ends_with_a_failover_that_works(kind: str) -> None:
    cluster = DatabaseCluster(kind, old_level=7)
    primary, replica = cluster.primary, cluster.replica
    runs = [server.run for server in cluster.servers.values()]
    cluster.play("upgrade 1", 3000, "upgrade 2", 3000, "upgrade 3", 5000)
    cluster.wait_until(lambda: cluster.is_whole, 10_000)
    assert (cluster.primary, [server.run for server in cluster.servers.values()]) == (primary, runs)
    assert cluster.world.machines[primary].node.controller.databases.surroundings("shop").record.is_exact
    cluster.play(f"power {primary}")
    served_by(cluster, replica, 3000)


def test_upgrade_does_not_forget_that_a_mariadb_replica_has_lost_its_relay_log() -> None:
    cluster = DatabaseCluster("mysql", "third node", old_level=7)
    primary, replica = cluster.primary, cluster.replica
    cluster.play(f"server {replica} lag", 1000, f"power {primary}", f"server {replica} kill", 4000, f"upgrade {replica}")
    assert_no_writes_for(cluster, 5000)


def test_mariadb_replica_that_restarts_in_the_middle_of_an_upgrade_becomes_fit_again() -> None:
    cluster = DatabaseCluster("mysql", old_level=7)
    primary, replica = cluster.primary, cluster.replica
    cluster.play(f"disk {primary} slow", 400, "upgrade 3", 4000, f"upgrade {primary}", 60, f"server {replica} kill", 4000)
    cluster.wait_until(lambda: cluster.is_whole, 5000)


def test_asynchronous_replica_takes_over_and_no_commit_waits_for_it() -> None:
    cluster = DatabaseCluster("pgsql", mode="async")
    primary, replica = cluster.primary, cluster.replica
    assert not cluster.servers[primary].awaited
    cluster.play(f"standby 1 {primary} on")
    served_by(cluster, replica, 3000)


@both
def test_pair_that_is_in_sync_changes_nothing_in_the_cib(kind: str) -> None:
    cluster = DatabaseCluster(kind)
    cluster.play(3000)
    cib = cluster.world.machines[cluster.primary].node.controller.cib
    version = cib.version
    cluster.play(6000)
    assert cib.version == version


def test_primary_that_is_cut_off_as_it_drops_its_replica_acknowledges_nothing_alone() -> None:
    cluster = DatabaseCluster("pgsql")
    primary, replica = cluster.primary, cluster.replica
    cluster.play(f"server {replica} cut", LINK_PATIENCE_MS, f"isolate {primary}", 1000, f"server {replica} mend")
    served_by(cluster, replica, 5000)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(1, 21))
def test_drawn_day_loses_no_write_and_ends_well(seed: int) -> None:
    play_day(seed)


@pytest.mark.parametrize("name", BUGS)
def test_planted_bug_still_fits_the_source(name: str) -> None:
    with planted(name):
        pass
