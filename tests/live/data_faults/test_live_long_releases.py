"""Upgrades and downgrades a database with the packages, as docs/operations.md says, while clients write."""

from __future__ import annotations

import contextlib
import itertools
import re
import shutil
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from tests.live.data_faults import product, test_live_long_written_histories
from tests.live.data_faults.cluster import START_S, Cluster, names_of, on_each
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import SetUp
from tests.live.data_faults.machines import Machine, Site
from tests.live.data_faults.player import DEFAULT_SILENCE_S, SERVED_AFTER_BOOT_S, SERVED_S, SHUTDOWN_S, Log
from tests.live.data_faults.waits import Waits
from tests.live.rigs.earlier_release import NINTH, NINTH_REVISED, ROLLING_UPGRADE_LEVELS
from tests.packages import systems

pytestmark = test_live_long_written_histories.pytestmark

PACKAGES = "./standfast_*.deb ./standfast-engine_*.deb"
PRIMARY, REPLICA, WITNESS = range(3)
LIST_USERS = {
    "postgresql": "runuser -u postgres -- psql -Atc 'select rolname from pg_roles'",
    "mariadb": "mariadb -Ne 'select user from mysql.user'",
}


@pytest.mark.parametrize(
    ("commit", "database", "first"),
    [
        pytest.param(NINTH, "mariadb", PRIMARY, id="0.9.0-mariadb-primary"),
        pytest.param(NINTH, "postgresql", REPLICA, id="0.9.0-postgresql-replica"),
        pytest.param(NINTH, "postgresql", WITNESS, id="0.9.0-postgresql-witness"),
        pytest.param(NINTH_REVISED, "postgresql", PRIMARY, id="4f480d04-postgresql-primary"),
        pytest.param(NINTH_REVISED, "mariadb", REPLICA, id="4f480d04-mariadb-replica"),
        pytest.param(NINTH_REVISED, "mariadb", WITNESS, id="4f480d04-mariadb-witness"),
    ],
)
def test_clients_are_served_through_an_upgrade_and_a_downgrade_whichever_host_goes_first(
    commit: str, database: str, first: int
) -> None:
    with cluster_of_release(commit, database, f"release-{commit}-{database}-{first}") as cluster:
        hosts = in_turn(cluster, first)
        with undisturbed(cluster):
            for host in hosts:
                upgrade(cluster, [host])
            wait_for_level(cluster, NEWEST_PROTOCOL_LEVEL)
        cluster.console().must(f"crm database switchover {database} --yes")
        assert_nothing_is_lost(cluster)

        hosts = in_turn(cluster, first)
        with undisturbed(cluster):
            downgrade(cluster, hosts)
            wait_for_all_votes(cluster)
            wait_for_level(cluster, ROLLING_UPGRADE_LEVELS[NINTH])
        for host in hosts:
            host.must("standfast version | grep -F 0.9.0")

        cluster.site.cut_power(in_turn(cluster, REPLICA)[0])
        wait_until_served(cluster)


@pytest.mark.parametrize(
    ("commit", "database", "first"),
    [
        pytest.param(NINTH, "postgresql", REPLICA, id="0.9.0-postgresql-replica"),
        pytest.param(NINTH_REVISED, "mariadb", REPLICA, id="4f480d04-mariadb-replica"),
    ],
)
def test_pair_whose_hosts_reboot_during_the_upgrade_serves_and_needs_no_new_copy(commit: str, database: str, first: int) -> None:
    with cluster_of_release(commit, database, f"reboots-{commit}-{database}-{first}", SetUp.PAIR) as cluster:
        early, late = in_turn(cluster, first)
        with undisturbed(cluster):
            upgrade(cluster, [early])
        for host in (late, early):
            reboot(cluster, host)
        upgrade(cluster, [late])
        wait_for_level(cluster, NEWEST_PROTOCOL_LEVEL)
        assert_nothing_is_lost(cluster)
        cluster.console().must(f"crm database switchover {database} --yes")
        assert_nothing_is_lost(cluster)


@pytest.mark.parametrize(
    ("commit", "database"), [(NINTH, "postgresql"), (NINTH_REVISED, "mariadb")], ids=["0.9.0-postgresql", "4f480d04-mariadb"]
)
def test_upgraded_pair_has_one_writer_in_a_split_is_secured_by_one_command_and_can_go_back(commit: str, database: str) -> None:
    with cluster_of_release(commit, database, f"secured-{commit}-{database}", SetUp.PAIR) as cluster:
        upgrade(cluster, cluster.nodes)
        wait_for_level(cluster, NEWEST_PROTOCOL_LEVEL)
        assert_nothing_is_lost(cluster)

        primary, replica = in_turn(cluster, PRIMARY)
        cluster.site.set_side(replica, is_far=True)
        said = f"the replica waits for {primary.name}"
        cluster.waits.until(said, SERVED_S, lambda: said in replica.type("crm status").output)
        wait_until_served(cluster)
        assert cluster.primary() is primary
        cluster.site.set_side(replica, is_far=False)
        assert_nothing_is_lost(cluster)
        wait_for_all_votes(cluster)

        assert f"crm database secure {database}" in primary.type("crm doctor").output
        primary.must(f"crm database secure {database} --yes")
        assert_nothing_is_lost(cluster)
        assert "secure" not in primary.type("crm doctor").output
        assert set(re.findall(r"standfast_replication\w*", primary.must(LIST_USERS[database]))) == {"standfast_replication2"}

        remove_new_features(cluster, database)
        older = systems.released_packages(NINTH, systems.OWN_RELEASE)
        on_each(cluster.nodes, lambda host: host.must(f"cd {upload(host, older)}; standfast downgrade {PACKAGES}"))
        wait_for_all_votes(cluster)
        assert_nothing_is_lost(cluster)
        cluster.console().must(f"crm database switchover {database} --yes")
        assert_nothing_is_lost(cluster)


@contextlib.contextmanager
def cluster_of_release(commit: str, database: str, name: str, set_up: SetUp = SetUp.WITNESS) -> Iterator[Cluster]:
    """Yield a pair that the release's own guide has set up. Keep the hosts' logs."""
    older = product.released(commit)
    logs = systems.BUILD / "data-faults" / name
    logs.mkdir(parents=True, exist_ok=True)
    with (
        Site(names_of(set_up), older.layers, Log(logs / "played.log")) as site,
        contextlib.closing(Cluster(site, Guide(older.guide, database), database, set_up, Waits())) as cluster,
    ):
        try:
            cluster.create()
            cluster.console().must("crm cluster wait-for-startup")
            yield cluster
        finally:
            site.save_logs(logs)


def in_turn(cluster: Cluster, first: int) -> list[Machine]:
    """Return the primary, the replica and the witness, rotated so that `first` leads."""
    primary = cluster.primary()
    hosts = sorted(cluster.site.machines, key=lambda host: host is not primary)
    return hosts[first:] + hosts[:first]


def upload(host: Machine, packages: Path) -> str:
    """Copy the packages to a new folder on the host, and return that folder."""
    (host.root / "srv" / packages.name).mkdir()
    for deb in packages.glob("*.deb"):
        shutil.copy(deb, host.root / "srv" / packages.name)
    return f"/srv/{packages.name}"


def upgrade(cluster: Cluster, hosts: Sequence[Machine]) -> None:
    """Upgrade these hosts at the same time."""
    on_each(hosts, lambda host: host.must(f"cd {upload(host, systems.DIST)}; apt-get install -y {PACKAGES}"))
    wait_for_all_votes(cluster)


def reboot(cluster: Cluster, host: Machine) -> None:
    host.type("systemctl --no-block poweroff")
    cluster.waits.until(f"{host.name} is off", SHUTDOWN_S, lambda: not host.is_on)
    cluster.site.boot(host)
    host.wait_until_up()
    wait_for_all_votes(cluster)
    wait_until_served(cluster, SERVED_AFTER_BOOT_S)


def remove_new_features(cluster: Cluster, database: str) -> None:
    """Take the steps that the downgrade names for a database that `crm database secure` has protected."""
    primary = in_turn(cluster, PRIMARY)[0]
    refusal = primary.type("standfast downgrade --check")
    assert refusal.exit_code
    said = " ".join(refusal.output.split())
    for grant, user in re.findall(r"run (GRANT ALL PRIVILEGES ON \*\.\*) for each account of (\w+)", said):
        accounts = f"select concat(quote(user), '@', quote(host)) from mysql.user where user = '{user}'"
        for account in primary.must(f'mariadb -Nre "{accounts}"').split():
            primary.must(f'mariadb -e "{grant} TO {account}"')
    for command in re.findall(rf"crm resource (?:meta|param) {database} delete [\w-]+", said):
        primary.must(command)
    primary.must("crm cluster wait-for-startup")
    assert_nothing_is_lost(cluster)


def downgrade(cluster: Cluster, hosts: Sequence[Machine]) -> None:
    """Downgrade the hosts in this order. A node's command ends only with the other node's, so they overlap."""
    older = systems.released_packages(NINTH, systems.OWN_RELEASE)
    with ThreadPoolExecutor() as pool:
        commands = []
        for host in hosts:
            commands.append(pool.submit(host.must, f"cd {upload(host, older)}; standfast downgrade {PACKAGES}"))

            def is_installed(host: Machine = host) -> bool:
                is_started = "standfast version | grep -F 0.9.0 && systemctl is-active standfast-engine"
                return commands[-1].done() or not host.type(is_started, is_logged=False).exit_code

            cluster.waits.until(f"{host.name} runs the older release", START_S, is_installed)
        for command in commands:
            command.result()


def wait_for_all_votes(cluster: Cluster) -> None:
    def has_all_votes(node: Machine) -> bool:
        return f"Total votes:      {len(cluster.site.machines)}" in node.type("corosync-quorumtool -s", is_logged=False).output

    cluster.waits.until("all hosts vote", START_S, lambda: all(map(has_all_votes, cluster.nodes)))
    cluster.console().must("crm cluster wait-for-startup")


def wait_until_served(cluster: Cluster, limit_s: float = SERVED_S) -> None:
    since_s = time.monotonic()
    cluster.waits.until("a write is acknowledged", limit_s, lambda: cluster.has_served(since_s))


def wait_for_level(cluster: Cluster, level: int) -> None:
    said = f"the cluster speaks level {level}, the newest"
    cluster.waits.until(said, SERVED_S, lambda: said in cluster.console().type("crm cluster upgrade").output)


@contextlib.contextmanager
def undisturbed(cluster: Cluster) -> Iterator[None]:
    """Assert that the block restarts no server, moves no primary, loses no write, and delays writes less than a failover."""
    primary, pids, since_s = cluster.primary(), server_pids(cluster), time.monotonic()
    yield
    assert_nothing_is_lost(cluster)
    assert cluster.primary() is primary
    assert server_pids(cluster) == pids
    times_s = sorted(write.acknowledged_s for write in cluster.writes() if write.acknowledged_s > since_s)
    gap_s = max(later_s - earlier_s for earlier_s, later_s in itertools.pairwise([since_s, *times_s]))
    print(f"{len(times_s)} writes, with a longest gap of {gap_s:.1f} s")
    assert gap_s < DEFAULT_SILENCE_S


def server_pids(cluster: Cluster) -> list[int]:
    return [int(host.must(f"pgrep --oldest --exact {cluster.server.process}")) for host in cluster.servers]


def assert_nothing_is_lost(cluster: Cluster) -> None:
    acknowledged = {write.value for write in cluster.writes()}
    cluster.wait_until_whole()
    assert acknowledged - (cluster.served() or set()) == set()
