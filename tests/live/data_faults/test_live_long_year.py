"""A year in the life of a database pair, with clients that write throughout, and only the manual's commands."""

from __future__ import annotations

import contextlib
import os
import re
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from tests.live.data_faults import product, test_live_long_written_histories
from tests.live.data_faults.cluster import NAMES, START_S, Cluster, on_each
from tests.live.data_faults.guide import Guide, Typed
from tests.live.data_faults.histories import SetUp
from tests.live.data_faults.machines import Machine, Site
from tests.live.data_faults.player import Log
from tests.live.data_faults.waits import Waits
from tests.live.rigs.databases import ADDRESS
from tests.packages import systems

pytestmark = test_live_long_written_histories.pytestmark

NEXT_RELEASE = """
printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
apt-get install -y pgbackrest
printf '[global]\\nrepo1-path=/srv/backup\\n[main]\\npg1-path=/var/lib/postgresql/15/main\\n' > /etc/pgbackrest.conf
echo 'deb http://deb.debian.org/debian trixie main' > /etc/apt/sources.list.d/trixie.list; apt-get update
apt-get install -y -o Dpkg::Options::=--force-confold postgresql-17
apt-get purge -y postgresql-17
apt-get install -y --download-only postgresql-17 mariadb-server mariadb-backup
rm /usr/sbin/policy-rc.d; systemctl disable postgresql
"""
"""The packages of Debian 13's servers, which a host installs itself. The libraries that they need are installed already."""
_INSTALL = "DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-download"


class Year:
    """The events that are the same for both servers. A subclass has the shell lines of its administrator."""

    unusual_settings = log_in = raise_connections = show_connections = show_version = ""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._given_up_s: list[tuple[float, float]] = []

    def events(self) -> list:
        faults = [self.lose_the_primary, self.lose_the_primary, self.reinstall_the_replica]
        return [self.let_the_application_in, self.change_a_setting, self.back_up, *faults, self.restore, self.upgrade]

    def let_the_application_in(self) -> None:
        primary, replica = self.roles()
        replica.must(self.log_in.format(re.findall(r"shown only now: (\w+)", primary.must("cat /root/init.out"))[0]))

    def change_a_setting(self) -> None:
        primary, replica = self.roles()
        replica.must(self.raise_connections)
        assert "crm database reload" in primary.type("crm doctor").output
        assert "crm database restart" in replica.must("crm database reload --yes")
        self._until_metric("pending_restart", "1.0")
        replica.must("crm database restart --yes")
        assert [host.must(self.show_connections).split()[-1] for host in self.roles()] == ["222", "222"]
        self._until_metric("pending_restart", "0.0")

    def lose_the_primary(self) -> None:
        """It rejoins without any command."""
        lost = self.roles()[0]
        self.cluster.site.flush_disks()
        self.cluster.site.cut_power(lost)
        self.await_writes()
        self.cluster.site.boot(lost)

    def reinstall_the_replica(self) -> None:
        primary, replica = self.roles()
        self.cluster.site.reinstall(replica)
        self.cluster.waits.until("the host is declared down", START_S, lambda: "OFFLINE" in primary.must("crm_mon -1"))
        self.await_writes()
        self.cluster.replace(replica)
        replica.must("crm database rebuild --yes")

    def back_up(self) -> None:
        raise NotImplementedError

    def restore(self) -> None:
        raise NotImplementedError

    def upgrade(self) -> None:
        raise NotImplementedError

    def roles(self) -> tuple[Machine, Machine]:
        primary = self.cluster.primary()
        return primary, next(host for host in self.cluster.servers if host is not primary)

    def await_writes(self) -> None:
        since_s = time.monotonic()
        self.cluster.waits.until("a write is acknowledged", START_S, lambda: self.cluster.has_served(since_s))

    def stop_and_give_up(self, host: Machine, since_s: float) -> int:
        """Stop the database. Return a value that was written since `since_s`, and may now be lost like all of those."""
        self.await_writes()
        last = max(self.cluster.writes(), key=lambda write: write.sent_s).value
        host.must("crm database stop --yes")
        self._given_up_s.append((since_s, time.monotonic()))
        return last

    def assert_nothing_else_is_lost(self) -> set[int]:
        """Return the values that the primary has."""
        self.await_writes()
        kept = {w.value for w in self.cluster.writes() if not any(a < w.acknowledged_s < b for a, b in self._given_up_s)}
        served = self.cluster.served() or set()
        assert kept - served == set()
        return served

    def assert_is_whole(self) -> None:
        self.cluster.wait_until_whole()
        primary = self.roles()[0]
        self.cluster.waits.until("a failover is safe", START_S, lambda: "lose no" in primary.type("crm database status").output)
        assert "Failed" not in primary.must("crm_mon -1")
        self.assert_nothing_else_is_lost()

    def versions(self, *hosts: Machine) -> list[str]:
        return [host.must(self.show_version).split(".")[0] for host in hosts]

    def _until_metric(self, name: str, value: str) -> None:
        def values() -> list[str]:
            return re.findall(rf"(?m)^standfast_database_{name}\S+ (\S+)", host.type(scrape, is_logged=False).output)

        host, scrape = self.roles()[0], "standfast-exporter --once"
        self.cluster.waits.until(f"{name} is {value} on both", START_S, lambda: values() == [value, value], interval_s=4)


class PostgresqlYear(Year):
    _PSQL, _CONF = "runuser -u postgres -- psql -Atc", "/etc/postgresql/15/main/postgresql.conf"
    _PGBACKREST = "runuser -u postgres -- pgbackrest --stanza=main"
    unusual_settings = f"""cat >> {_CONF} <<END
synchronous_commit = local
max_connections = 150
archive_mode = on
archive_command = 'pgbackrest --stanza=main archive-push %p'
END"""
    log_in = f"PGPASSWORD={{}} psql -h {ADDRESS} -U my_shop my_shop -c 'create table orders (n int)'"
    raise_connections, show_connections = f"echo 'max_connections = 222' >> {_CONF}", f"{_PSQL} 'show max_connections'"
    show_version = f"{_PSQL} 'show server_version'"

    def events(self) -> list:
        return [self.raise_a_limit_on_one_host_and_take_it_back, *super().events()]

    def raise_a_limit_on_one_host_and_take_it_back(self) -> None:
        small, large = self.roles()
        before = small.must(self.show_connections)
        large.must(f"echo 'max_connections = 333' >> {self._CONF}; crm --wait node standby; crm --wait node online")
        for _ in range(2):
            self.assert_is_whole()
            large.must("crm database switchover --yes")
        assert small.must(self.show_connections) == "333\n"
        small.must("crm database reload --yes && crm database restart --yes")
        assert [host.must(self.show_connections) for host in self.roles()] == [before, before]

    def back_up(self) -> None:
        """Afterwards the primary ceases to archive, so only its successor can close the gap that the restore must cross."""
        primary = self.roles()[0]
        primary.must(f"{self._PGBACKREST} stanza-create && {self._PGBACKREST} backup --start-fast")
        primary.must(f"{self._PGBACKREST} stop; for _ in 1 2; do sleep 0.3; {self._PSQL} 'select pg_switch_wal()'; done")

    def restore(self) -> None:
        primary = self.roles()[0]
        primary.must(f"{self._PGBACKREST} start")
        target_s, target = time.monotonic(), primary.must("date '+%F %T.%6N%z'").strip()
        self.await_writes()
        primary.must(f"{self._PGBACKREST} check")
        later = self.stop_and_give_up(primary, target_s)
        primary.must(f"{self._PGBACKREST} restore --delta --type=time --target='{target}'")
        primary.must("crm database source --yes")
        assert later not in self.assert_nothing_else_is_lost()

    def upgrade(self) -> None:
        primary, replica = self.roles()
        stopped_s = time.monotonic()
        primary.must("crm database stop --yes")
        on_each((primary, replica), lambda host: host.must(f"{_INSTALL} postgresql-17"))
        primary.must("pg_upgradecluster 15 main")
        primary.must("crm database source version=17 --yes")
        self.assert_is_whole()
        self.lose_the_primary()
        self.assert_is_whole()
        assert self.versions(primary, replica) == ["17", "17"]

        self.stop_and_give_up(replica, stopped_s)
        replica.must("crm database source version=15 --yes")
        assert self.versions(primary, replica) == ["15", "15"]


class MariadbYear(Year):
    _UPGRADE = f"{_INSTALL} mariadb-server mariadb-backup"
    _BACKUP = "mariadb-backup --target-dir=/srv/backup/full"
    unusual_settings = "printf '[mysqld]\\nlog_bin = own-name\\nbinlog_format = STATEMENT\\n' > /etc/mysql/conf.d/own.cnf"
    log_in = f"mariadb -h {ADDRESS} -u my_shop -p{{}} my_shop -e 'create table orders (n int)'"
    raise_connections = "echo 'max_connections = 222' >> /etc/mysql/conf.d/own.cnf"
    show_connections, show_version = "mariadb -Ne 'select @@max_connections'", "mariadb -Ne 'select version()'"

    def back_up(self) -> None:
        self._backed_up_s = time.monotonic()
        self.roles()[0].must(f"{self._BACKUP} --backup && {self._BACKUP} --prepare")

    def restore(self) -> None:
        primary = self.roles()[0]
        later = self.stop_and_give_up(primary, self._backed_up_s)
        primary.must(f"mv /var/lib/mysql /var/lib/mysql.lost; {self._BACKUP} --copy-back; chown -R mysql: /var/lib/mysql")
        primary.must("crm database source --yes")
        assert later not in self.assert_nothing_else_is_lost()

    def upgrade(self) -> None:
        primary, replica = self.roles()
        stopped_s = time.monotonic()
        primary.must("crm database stop --yes")
        primary.must(self._UPGRADE)
        assert "install that version here" in primary.type("crm database source --yes").output
        self.assert_nothing_else_is_lost()

        self.stop_and_give_up(replica, stopped_s)
        replica.type("crm database source --yes")
        self.assert_nothing_else_is_lost()
        assert self.versions(replica) == ["10"]

        self.reinstall_the_replica()  # That takes its package back.
        self.assert_is_whole()
        primary, replica = self.roles()
        primary.must("crm database stop --yes")
        primary.must(self._UPGRADE)
        primary.type("crm database source --yes")
        self.assert_nothing_else_is_lost()
        replica.must(self._UPGRADE)
        replica.must("crm database rebuild --yes")
        self.assert_is_whole()
        self.lose_the_primary()
        self.assert_is_whole()
        assert self.versions(primary, replica) == ["11", "11"]


YEARS = {"postgresql": PostgresqlYear, "mariadb": MariadbYear}


@pytest.mark.parametrize("database", YEARS)
def test_pair_lives_through_a_year_and_loses_only_what_a_restore_gives_up(database: str) -> None:
    with new_pair(database) as year:
        for event in year.events():
            event()
            year.assert_is_whole()


class ShortestWay(Guide):
    """Sets a pair up with the manual's one command for a new server, on servers that have unusual settings."""

    def set_up(self, addresses: Mapping[str, str], **_: bool) -> list[Typed]:
        init = f"crm database init {self.resource} ip={ADDRESS} app=my_shop clients=172.16.0.0/24 --copy --yes"
        hosts = tuple(addresses)
        return [Typed(hosts, YEARS[self.resource].unusual_settings), Typed(hosts[:1], f"{init} > /root/init.out")]


class SiteWithBackups(Site):
    """All hosts have the same folder `backups` at /srv/backup, as they would over NFS."""

    backups: Path

    def _mount_root(self, machine: Machine) -> None:
        super()._mount_root(machine)
        systems.run_quietly("mount", "--mkdir", "--bind", self.backups, machine.root / "srv/backup")


@contextlib.contextmanager
def new_pair(database: str) -> Iterator[Year]:
    tested = product.prepare()
    source, *below = tested.layers
    layers = (source, product._layer(below, NEXT_RELEASE, {}), *below)
    logs = systems.BUILD / "data-faults" / tested.name / f"year-of-{database}"
    logs.mkdir(parents=True, exist_ok=True)
    site = SiteWithBackups(NAMES, layers, Log(logs / "played.log"), drops_page_cache=True)
    with tempfile.TemporaryDirectory() as backups:
        os.chmod(backups, 0o777)
        site.backups = Path(backups)
        guide = ShortestWay(tested.guide, database)
        with site, contextlib.closing(Cluster(site, guide, database, SetUp.WITNESS, Waits())) as pair:
            try:
                pair.create()
                yield YEARS[database](pair)
            finally:
                site.save_logs(logs)
