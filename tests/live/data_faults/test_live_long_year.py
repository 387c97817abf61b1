"""A year in the life of a database pair, with clients that write throughout, and only the manual's commands."""

from __future__ import annotations

import time
from typing import NamedTuple

import pytest

from tests.live.data_faults import test_live_long_written_histories
from tests.live.data_faults.cluster import START_S, Cluster
from tests.live.data_faults.owner import Owner
from tests.live.data_faults.servers import SERVERS
from tests.live.data_faults.test_live_long_database_agents import assert_nothing_is_lost, pair_with_witness

pytestmark = test_live_long_written_histories.pytestmark


class Habits(NamedTuple):
    """The shell lines of an administrator. The first runs on both hosts, long before the cluster comes."""

    unusual_settings: str
    raise_connections: str
    show_connections: str
    back_up: str
    restore: str


_PG_ETC, _PG_DATA = "$(echo /etc/postgresql/*/main)", "$(echo /var/lib/postgresql/*/main)"
HABITS = {
    "postgresql": Habits(
        f"printf 'synchronous_commit = local\\nmax_connections = 150\\n' >> {_PG_ETC}/postgresql.conf",
        f"echo 'max_connections = 222' >> {_PG_ETC}/postgresql.conf",
        "runuser -u postgres -- psql -Atc 'show max_connections'",
        "runuser -u postgres -- pg_basebackup -c fast -D /var/lib/postgresql/backup",
        f"data={_PG_DATA}; mv $data $data.lost; mv /var/lib/postgresql/backup $data",
    ),
    "mariadb": Habits(
        "printf '[mysqld]\\nlog_bin = own-name\\nbinlog_format = STATEMENT\\n' > /etc/mysql/conf.d/own.cnf",
        "echo 'max_connections = 222' >> /etc/mysql/conf.d/own.cnf",
        "mariadb -Ne 'select @@max_connections'",
        "mariadb-backup --backup --target-dir=/root/backup && mariadb-backup --prepare --target-dir=/root/backup",
        "mv /var/lib/mysql /var/lib/mysql.lost; mariadb-backup --copy-back --target-dir=/root/backup;"
        " chown -R mysql: /var/lib/mysql",
    ),
}


@pytest.mark.parametrize("database", HABITS)
def test_pair_lives_through_a_year_and_loses_only_what_a_restore_gives_up(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    habits, server = HABITS[database], SERVERS[database]
    monkeypatch.setattr(server, "before_set_up", f"{server.before_set_up}\n{habits.unusual_settings}")
    with pair_with_witness(database, "year") as (cluster, first, second):
        second.must(habits.raise_connections)
        assert "crm database reload" in first.type("crm doctor").output
        second.must("crm database reload --yes && crm database restart --yes")
        assert [host.must(habits.show_connections).split()[-1] for host in (first, second)] == ["222", "222"]
        assert_nothing_is_lost(cluster)

        lose_the_primary(cluster)
        assert_nothing_is_lost(cluster)

        source, in_backup = cluster.primary(), {write.value for write in cluster.writes()}
        source.must(habits.back_up)
        backed_up_s = time.monotonic()
        cluster.waits.until("there are writes to give up", START_S, lambda: cluster.has_served(backed_up_s))
        given_up = max(cluster.writes(), key=lambda write: write.sent_s).value
        source.must("crm database stop --yes")
        stopped_s = time.monotonic()
        source.must(habits.restore)
        source.must("crm database source --yes")
        cluster.wait_until_whole()
        assert "would lose no acknowledged write" in source.must("crm database status")

        lose_the_primary(cluster)
        since_restore = {write.value for write in cluster.writes() if write.acknowledged_s > stopped_s}
        served = cluster.served() or set()
        assert (in_backup | since_restore) - served == set()
        assert given_up not in served


def lose_the_primary(cluster: Cluster) -> None:
    """Cut the primary's power until its replica serves. After its return, the owner does what doctor says."""
    lost = cluster.primary()
    cluster.site.cut_power(lost)
    lost_s = time.monotonic()
    cluster.waits.until("the replica has taken over", START_S, lambda: cluster.has_served(lost_s))
    cluster.site.boot(lost)
    assert Owner(cluster, print).make_whole() == ""
