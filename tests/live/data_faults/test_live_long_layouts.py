"""Pairs from servers in other layouts than Debian's single one, and from commands that are interrupted.

The RPMs' layout is staged from Debian 13's programs. Their paths, settings and unit are those of the RPMs, but SELinux is absent.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import pytest

from tests.live.data_faults import product, test_live_long_written_histories
from tests.live.data_faults.cluster import NAMES, Cluster, on_each
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import SetUp
from tests.live.data_faults.machines import Machine, Site
from tests.live.data_faults.player import Log
from tests.live.data_faults.test_live_long_year import NEXT_RELEASE
from tests.live.data_faults.waits import Waits
from tests.packages.systems import BUILD

pytestmark = test_live_long_written_histories.pytestmark

WAIT_S = 120.0

_RPM_LAYOUT = """
printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
apt-get install -y postgresql-17
mkdir /usr/pgsql-17; mv /usr/lib/postgresql/17/* /usr/pgsql-17
rm -rf /usr/sbin/policy-rc.d /usr/lib/postgresql /etc/postgresql* /var/lib/postgresql /var/log/postgresql \\
  /usr/bin/pg_* /usr/bin/psql /lib/systemd/system/postgresql* /lib/systemd/system-generators/postgresql* /etc/init.d/postgresql
echo 'd /run/postgresql 0755 postgres postgres -' > /usr/lib/tmpfiles.d/postgresql-common.conf
install -d -m700 -o postgres -g postgres /var/lib/pgsql /var/lib/pgsql/17; usermod -d /var/lib/pgsql postgres
cat > /lib/systemd/system/postgresql-17.service <<'END'
[Service]
Type=notify
User=postgres
Group=postgres
Environment=PGDATA=/var/lib/pgsql/17/data/
ExecStart=/usr/pgsql-17/bin/postgres -D ${PGDATA}
ExecReload=/bin/kill -HUP $MAINPID
KillMode=mixed
KillSignal=SIGINT
TimeoutSec=0
Restart=on-failure
[Install]
WantedBy=multi-user.target
END
"""
_START_RPM_SERVER = """set -e
runuser -u postgres -- /usr/pgsql-17/bin/initdb -D /var/lib/pgsql/17/data --auth-local=peer --auth-host=scram-sha-256 \\
  -c logging_collector=on -c unix_socket_directories='/run/postgresql, /tmp' >/dev/null
systemctl enable --now postgresql-17"""
_MOUNT_DISKS = """set -e
for disk in data space; do
  mkdir -p /disks/$disk /srv/$disk; mkdir -m700 /disks/$disk/lost+found; chown postgres: /disks/$disk; chmod 700 /disks/$disk
  echo "/disks/$disk /srv/$disk none bind" >> /etc/fstab; mount /srv/$disk
done
pg_createcluster 15 second -p 5433 -d /var/lib/postgresql/moved >/dev/null; mv /var/lib/postgresql/moved/* /srv/data
pg_conftool 15 second set data_directory /srv/data
systemctl daemon-reload; systemctl enable postgresql; systemctl start postgresql@15-main postgresql@15-second"""
"""The second cluster's data directory is a mount point, and so is the folder for its tablespace."""
_START_TWO_MARIADBS = """set -e
cat > /etc/mysql/second.cnf <<END
[mysqld]
datadir = /var/lib/mysql-second
socket = /run/mysqld/second.sock
pid-file = /run/mysqld/second.pid
port = 3307
END
install -d -o mysql -g mysql /var/lib/mysql-second; mkdir /etc/systemd/system/mariadb@second.service.d
printf '[Service]\\nEnvironment=MYSQLD_MULTI_INSTANCE=--defaults-file=/etc/mysql/second.cnf\\nExecStartPost=\\n' \\
  > /etc/systemd/system/mariadb@second.service.d/own.conf
systemctl daemon-reload; systemctl enable --now mariadb mariadb@second"""
_CRM_THAT_IS_INTERRUPTED_LAST = """/usr/lib/standfast/bin/python3 -c '
import signal, sys, time
from standfast.shell.databases.first_primary import Adoption
from standfast.shell.main import main
await_takeover = Adoption.await_takeover
Adoption.await_takeover = lambda *given: (await_takeover(*given), time.sleep(3), signal.raise_signal(signal.SIGHUP))
sys.exit(main())'"""
"""Loses its terminal when the cluster already runs the server. No delay would be sure to hit that moment."""


class Server(NamedTuple):
    """One database of a pair. `client` is the beginning of a command that runs a statement on the host's own server."""

    kind: str
    id: str
    address: str
    port: int
    client: str
    config: str


def postgresql(name: str, address: str, port: int, config: str, psql: str = "psql") -> Server:
    return Server("postgresql", name, address, port, f"runuser -u postgres -- {psql} -p {port} -qAtc", config)


def mariadb(name: str, address: str, port: int, config: str, socket: str) -> Server:
    return Server("mariadb", name, address, port, f"mariadb -S /run/mysqld/{socket}.sock shop -Ne", config)


class Pair:
    """Two hosts with the same `servers`, and a witness. Each server gets rows that the others do not have."""

    def __init__(self, cluster: Cluster, servers: Sequence[Server]) -> None:
        self.site, self.hosts, self._waits, self._servers = cluster.site, cluster.servers, cluster.waits, servers
        self._rows: dict[Server, list[int]] = {server: [] for server in servers}
        self._values = itertools.count(1)

    def create_table(self, server: Server, options: str = "") -> None:
        self.hosts[0].must(f"{server.client} 'create table orders (n int) {options}'")
        self.insert(self.hosts[0], server)

    def adopt(self, server: Server, table_options: str = "") -> None:
        self.create_table(server, table_options)
        options = f"id={server.id} port={server.port} ip={server.address}"
        self.hosts[0].must(f"crm database init {server.kind} {options} --copy --yes")

    def live_through_changes(self) -> None:
        first, second = self.hosts
        self.assert_is_whole()
        *others, last = self._servers
        first.must(f"crm database switchover {last.id} --yes")
        assert [self._primary(each) for each in self._servers] == [*[first] * len(others), second]

        first.must(f"echo 'max_connections = 222' >> {last.config}")
        assert f"crm database restart {last.id}" in first.must(f"crm database reload {last.id} --yes")
        first.must(f"crm database restart {last.id} --yes")
        for host, server in itertools.product(self.hosts, self._servers):
            question = "show max_connections" if server.kind == "postgresql" else "select @@max_connections"
            assert (host.must(f"{server.client} '{question}'") == "222\n") == (server == last)
        self.assert_is_whole()

        self.lose(first)
        first.must(f"crm database rebuild {last.id} --yes")
        self.assert_is_whole()

    def lose(self, lost: Machine) -> None:
        """Cut the power of the host that has every primary. A PostgreSQL there has a row that only a rewind removes."""
        survivor = next(host for host in self.hosts if host is not lost)
        assert {self._primary(each) for each in self._servers} == {lost}
        self.site.flush_disks()
        self.site.set_side(lost, is_far=True)
        insert = "'set synchronous_commit = local; insert into orders values (-1)'"
        lost.must("\n".join(f"{each.client} {insert}" for each in self._servers if each.kind == "postgresql"))
        self.site.cut_power(lost)
        self.site.set_side(lost, is_far=False)
        self._waits.until("the survivor serves", WAIT_S, lambda: {self._primary(each) for each in self._servers} == {survivor})
        for server in self._servers:
            self.insert(survivor, server)
        self.site.boot(lost)
        lost.wait_until_up()
        self.assert_is_whole()

    def assert_is_whole(self) -> None:
        def is_safe() -> bool:
            said = self.hosts[1].type("crm database status")
            return not said.exit_code and said.output.count("would lose no acknowledged write") == len(self._servers)

        self._waits.until("each database could fail over", WAIT_S, is_safe, interval_s=3)
        self._waits.until("each address is with one host", WAIT_S, lambda: all(map(self._primary, self._servers)))
        for server in self._servers:
            self.insert(self._primary(server), server)
        expected = [self._rows[server] for _ in self.hosts for server in self._servers]
        self._waits.until("both hosts have the same rows", WAIT_S, lambda: self._stored() == expected)
        assert "Failed" not in self.hosts[0].must("crm_mon -1")
        self._waits.until("doctor is content", WAIT_S, lambda: not self.hosts[0].type("crm doctor").exit_code, interval_s=3)

    def _stored(self) -> list[list[int]]:
        query = "'select n from orders order by n'"
        return [list(map(int, host.must(f"{each.client} {query}").split())) for host in self.hosts for each in self._servers]

    def insert(self, host: Machine, server: Server) -> None:
        self._rows[server].append(value := next(self._values))
        host.must(f"{server.client} 'insert into orders values ({value})'")

    def _primary(self, server: Server) -> Machine | None:
        show = f"ip -o address show to {server.address}"
        holders = [host for host in self.hosts if host.is_on and host.type(show, is_logged=False).output]
        return holders[0] if len(holders) == 1 else None


@contextlib.contextmanager
def new_pair(name: str, start: str, servers: Sequence[Server], layer_scripts: Sequence[str] = ()) -> Iterator[Pair]:
    """Yield hosts that have formed a cluster, and have both run the commands `start`."""
    tested = product.prepare()
    source, *below = tested.layers
    for script in layer_scripts:
        below.insert(0, product._layer(below, script, {}))
    logs = BUILD / "data-faults" / tested.name / name
    logs.mkdir(parents=True, exist_ok=True)
    kind = servers[0].kind
    with (
        Site(NAMES, (source, *below), Log(logs / "played.log"), drops_page_cache=True) as site,
        contextlib.closing(Cluster(site, Guide(tested.guide, kind), kind, SetUp.WITNESS, Waits())) as cluster,
    ):
        try:
            on_each(site.machines, Machine.wait_until_up)
            cluster._form_cluster()
            on_each(cluster.servers, lambda host: host.must(start))
            yield Pair(cluster, servers)
        finally:
            site.save_logs(logs)


def test_two_postgresql_clusters_share_a_pair_and_one_has_a_mount_point_and_a_tablespace() -> None:
    main = postgresql("main", "172.16.0.110", 5432, "/etc/postgresql/15/main/postgresql.conf")
    second = postgresql("second", "172.16.0.111", 5433, "/etc/postgresql/15/second/postgresql.conf")
    with new_pair("two-postgresql-clusters", _MOUNT_DISKS, [main, second]) as pair:
        first, other = pair.hosts
        first.must(f"{second.client} \"create tablespace far location '/srv/space'\"; {main.client} 'create extension hstore'")
        extension = "/usr/share/postgresql/15/extension/hstore.control"
        other.must(f"mv {extension} /root")
        state = "cat /var/lib/postgresql/15/main/postmaster.pid /etc/postgresql/15/main/*.conf | md5sum; crm configure show"
        before = first.must(state)
        said = first.type(f"crm database init postgresql port=5432 ip={main.address} --copy --yes").output
        assert f"{other.name}: the extension hstore is not installed" in said
        assert first.must(state) == before
        other.must(f"mv /root/hstore.control {extension}")

        pair.adopt(main)
        pair.adopt(second, "tablespace far")
        pair.live_through_changes()
        assert len(first.must("ls -d /var/lib/postgresql/tmp*/rewound-*").split()) == 2
        assert "PG_VERSION" in other.must("ls /srv/data.old-*")


def test_two_mariadb_instances_share_a_pair() -> None:
    main = mariadb("main", "172.16.0.110", 3306, "/etc/mysql/mariadb.conf.d/50-server.cnf", "mysqld")
    second = mariadb("second", "172.16.0.111", 3307, "/etc/mysql/second.cnf", "second")
    with new_pair("two-mariadb-instances", _START_TWO_MARIADBS, [main, second]) as pair:
        pair.hosts[0].must("for each in mysqld second; do mariadb -S /run/mysqld/$each.sock -e 'create database shop'; done")
        pair.adopt(main)
        pair.adopt(second)
        pair.live_through_changes()


def test_postgresql_in_the_layout_of_its_own_rpms_makes_a_pair() -> None:
    server = postgresql("pg", "172.16.0.110", 5432, "/var/lib/pgsql/17/data/postgresql.conf", "/usr/pgsql-17/bin/psql")
    with new_pair("postgresql-from-rpms", _START_RPM_SERVER, [server], [NEXT_RELEASE, _RPM_LAYOUT]) as pair:
        pair.adopt(server)
        pair.live_through_changes()
        pair.hosts[0].must("ls -d /var/lib/pgsql/tmp/rewound-*")
        pair.lose(pair.hosts[1])
        assert [host.type("systemctl is-enabled postgresql-17").output for host in pair.hosts] == ["disabled\n"] * 2


@pytest.mark.parametrize("kind", ["postgresql", "mariadb"])
def test_init_and_rebuild_that_lose_their_terminal_at_any_moment_leave_the_servers_running(kind: str) -> None:
    if kind == "postgresql":
        server, unit = postgresql("db", "172.16.0.110", 5432, "/etc/postgresql"), "postgresql@15-main"
        start, files = f"systemctl enable postgresql; systemctl start {unit}", "/var/lib/postgresql/15/main/postgresql.auto.conf"
    else:
        server, unit = mariadb("db", "172.16.0.110", 3306, "/etc/mysql", "mysqld"), "mariadb"
        start, files = "systemctl enable --now mariadb; mariadb -e 'create database shop'", ""
    settings = f"grep -r '^[^#]' {server.config} {files} | sort | md5sum"  # The cluster may leave a file with only a comment.
    state = f"systemctl is-enabled {unit}; systemctl is-active {unit}; {settings}"
    with new_pair(f"interrupted-{kind}", start, [server]) as pair:
        first, second = pair.hosts
        pair.create_table(server)
        before = first.must(state)
        init = f"database init {kind} id=db ip={server.address} --yes"
        assert "Restarting the server" in first.type(f"{_CRM_THAT_IS_INTERRUPTED_LAST} {init}").output
        pair.insert(first, server)
        assert first.must(state) == before
        for delay_s in delays_s():
            first.type(f"timeout -s HUP {delay_s:.2f} crm {init}")
            if "db-clone" in first.must("crm configure show"):
                break
            assert first.must(state) == before
            pair.insert(first, server)

        before = second.must(state)
        for delay_s in delays_s():
            second.type(f"timeout -s HUP {delay_s:.2f} crm database rebuild --yes")
            if second.type("ls -d /var/lib/mysql.old-* /var/lib/postgresql/15/main.old-* 2>/dev/null").output:
                break
            assert second.must(state) == before
            pair.insert(first, server)
        second.must("crm database rebuild --yes")
        pair.assert_is_whole()


def delays_s() -> Iterator[float]:
    """Yield ever later moments. They grow by a share, so that a slow machine needs hardly more attempts."""
    return itertools.takewhile(lambda delay_s: delay_s < WAIT_S, (1.4**number for number in itertools.count()))
