"""Inject faults into databases and a message broker that run under Debian's resource agents, while a client writes."""

from __future__ import annotations

import re
import time
from pathlib import Path

import pytest

from standfast.lab import engine_clusters
from standfast.lab.lab_network import is_possible
from tests.live.rigs import earlier_release
from tests.live.rigs.database_cluster import DatabaseCluster
from tests.live.rigs.databases import ADDRESS, DATABASES
from tests.live.rigs.durations import holds_for

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]


@pytest.mark.parametrize("name", DATABASES)
def test_database_loses_no_acknowledged_rows_across_faults(name: str) -> None:
    """The only exceptions are the losses that docs/databases.md allows."""
    database = DATABASES[name]
    if why := database.missing():
        pytest.skip(why)
    with DatabaseCluster(database) as cluster:
        cluster.settle()
        gaps = {}
        for what in (cluster.switch_over, cluster.kill_server, cluster.cut):
            gaps[what.__name__] = round(what(), 1)
            print(gaps, flush=True)
        cluster.heal()
        lost = cluster.writer.lost()
        assert len(lost) <= database.may_lose, lost


@pytest.mark.parametrize("name", ["postgresql", "mariadb", "redis"])
def test_disconnected_replica_resumes_replication_by_itself(name: str) -> None:
    """However often the replica is disconnected, it is not promoted and the primary does not move."""
    database = DATABASES[name]
    if why := database.missing():
        pytest.skip(why)
    with DatabaseCluster(database) as cluster:
        cluster.settle()
        primary = cluster.primary()
        for for_s in (3, 25, 8):
            cluster.cut_replica(for_s)
            assert cluster.primary() == primary
        assert cluster.writer.lost() == []


@pytest.mark.parametrize("variant", sorted(DATABASES.keys() - {"rabbitmq"}))
def test_new_id_restarts_no_server_and_a_switchover_follows(variant: str) -> None:
    database = DATABASES[variant]
    name = database.name
    if why := database.missing():
        pytest.skip(why)
    with DatabaseCluster(database) as cluster:
        cluster.settle()
        primary, host, since_s = cluster.primary(), cluster.host(), time.monotonic()
        servers = cluster.server_pids()
        line = database.script.replace(f"id={name}", "id=shop")
        others = host.read(engine_clusters.CRM_PATH)
        host.write("/run/new.crm", f"{others}\nscript {line}\n".encode())
        said = host.type("crm --wait configure apply /run/new.crm")
        assert f"{name} is renamed to shop" in said
        holds_for("the primary stays", 12, lambda: cluster.lab.holders(ADDRESS) == [primary])
        cluster.settle()
        print(said, f"longest gap: {cluster.writer.longest_gap_s(since_s):.1f} s", flush=True)
        assert cluster.server_pids() == servers
        assert not re.findall(f'name="(?:fail-count-|master-{name}|{name}[-_]|rmq-.*-{name})[^"]*', host.type("cibadmin -Q"))

        host.type("crm configure save /run/saved.crm")
        cluster.switch_over()
        primary = cluster.primary()
        host.type("crm --wait configure load replace /run/saved.crm")
        holds_for("the saved file changes no role", 12, lambda: cluster.lab.holders(ADDRESS) == [primary])
        assert cluster.writer.lost() == []


@pytest.mark.parametrize("name", ["postgresql", "mariadb"])
def test_pair_of_release_0_8_0_can_switch_over_and_drill_after_both_hosts_are_upgraded(name: str, tmp_path: Path) -> None:
    """The servers run on meanwhile."""
    database = DATABASES[name]
    if why := database.missing():
        pytest.skip(why)
    with DatabaseCluster(database, release=earlier_release.install(earlier_release.EIGHTH, tmp_path)) as cluster:
        cluster.settle()
        cluster.host().type("crm --wait maintenance on")
        cluster.upgrade(*sorted(cluster.lab.hosts, key=cluster.primary().__eq__))
        cluster.host().type("crm cluster wait-for-startup; crm --wait maintenance off")
        cluster.settle()

        replica = min(cluster.lab.hosts, key=cluster.primary().__eq__)
        assert ("the servers of mariadb may differ" in cluster.host().type("crm doctor", check=False)) == (name == "mariadb")
        if name == "mariadb":
            cluster.host(replica).type("crm database rebuild --yes")
        assert len(cluster.host().type("crm database switchover --yes").splitlines()) <= 3
        assert cluster.primary() == replica
        cluster.host().type(f"crm drill {name}-clone --yes")
        assert cluster.host().type("crm doctor").startswith("OK")
        assert not cluster.host().type("cibadmin -Q | grep -E 'fail-count|switchover-|cli-' || true").strip()
        assert cluster.writer.lost() == []


def test_postgresql_recovers_on_both_hosts_after_a_resource_restart_or_a_manual_stop() -> None:
    """The manual stop bypasses the cluster. In both cases the agent's lock file could keep the former primary down."""
    database = DATABASES["postgresql"]
    if why := database.missing():
        pytest.skip(why)
    with DatabaseCluster(database) as cluster:
        cluster.settle()
        cluster.host().type("crm resource restart postgresql-clone")
        cluster.take_part()
        cluster.stop_by_hand("pg_ctlcluster $(ls /etc/postgresql | tail -1) main stop -m fast")
        assert cluster.writer.lost() == []


def test_killed_redis_primary_recovers_once_the_replica_start_has_timed_out() -> None:
    """The agent's start of a replica returns only after it has synchronized with the primary.

    If the primary dies meanwhile, the start runs until its timeout, and no promotion may overtake it.
    """
    database = DATABASES["redis"]
    if why := database.missing():
        pytest.skip(why)
    with DatabaseCluster(database) as cluster:
        cluster.settle()
        before = cluster.primary()
        assert cluster.kill_server_while_its_replica_starts() < 120 + 60, "the start's timeout, and then the recovery"
        assert cluster.primary() == before
        cluster.host().type("crm resource cleanup redis")
        cluster.settle()
        assert len(cluster.writer.lost()) <= database.may_lose


def test_mariadb_promotes_its_last_primary_after_both_hosts_were_off() -> None:
    """The replica's host goes down first, so it lacks the rows that were written afterwards."""
    database = DATABASES["mariadb"]
    if why := database.missing():
        pytest.skip(why)
    with DatabaseCluster(database) as cluster:
        cluster.settle()
        first, second = cluster.lab.hosts
        if cluster.primary() == first:  # A tie would promote the first host, so make the second one the primary.
            cluster.switch_over()
        cluster.power_off(first)
        cluster.power_off(second)
        cluster.power_on()
        assert cluster.primary() == second
        assert cluster.writer.lost() == []
