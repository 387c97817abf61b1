"""Redis and Galera keep the data of the host that was named, and replicate only with hosts that have the cluster's key."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from tests.live.data_faults import product, test_live_long_written_histories
from tests.live.data_faults.cluster import NAMES, Cluster, on_each
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import SetUp
from tests.live.data_faults.machines import Site
from tests.live.data_faults.player import Log
from tests.live.data_faults.test_live_long_database_agents import assert_nothing_is_lost
from tests.live.data_faults.waits import Waits
from tests.packages.systems import BUILD

pytestmark = test_live_long_written_histories.pytestmark

WRITE_OWN_NAME = {
    "redis": """
        install -d -o redis /run/redis; runuser -u redis -- redis-server /etc/redis/redis.conf
        until redis-cli set owner "$(hostname)"; do sleep 0.1; done; redis-cli shutdown save""",
    "galera": """
        systemctl start mariadb
        mariadb -e "create database old; create table old.owner (name text); insert into old.owner values ('$(hostname)')" """,
}
READ_NAME = {"redis": "REDISCLI_AUTH=secret redis-cli get owner", "galera": "mariadb -Ne 'select name from old.owner'"}
OLD_DATA = {"redis": "/var/lib/redis/old-*", "galera": "/var/lib/mysql.old-*/old"}
REPLICATION_PORT = {"redis": 16379, "galera": 4567}


@contextlib.contextmanager
def hosts_with_own_data(database: str, name: str, options: str = "") -> Iterator[Cluster]:
    """Yield a cluster that has not been created yet. `options` are added to the guide's commands."""
    tested = product.prepare()
    logs = BUILD / "data-faults" / tested.name / name
    logs.mkdir(parents=True, exist_ok=True)
    guide = Guide(tested.guide.replace(f"crm database init {database}", f"crm database init {database} {options}"), database)
    with (
        Site(NAMES, tested.layers, Log(logs / "played.log")) as site,
        contextlib.closing(Cluster(site, guide, database, SetUp.THREE_NODES, Waits())) as cluster,
    ):
        try:
            on_each(cluster.servers, lambda host: (host.wait_until_up(), host.must(WRITE_OWN_NAME[database])))
            yield cluster
        finally:
            site.save_logs(logs)


def assert_strangers_are_refused(cluster: Cluster, database: str) -> None:
    first, second, *_ = cluster.servers
    said = second.type(f"sleep 1 | timeout 5 openssl s_client -quiet -connect {first.name}:{REPLICATION_PORT[database]}").output
    assert "alert certificate required" in said


@pytest.mark.parametrize("database", ["redis", "galera"])
def test_all_hosts_get_the_data_of_the_first_and_keep_their_own_aside(database: str) -> None:
    with hosts_with_own_data(database, f"named-source-of-{database}") as cluster:
        cluster.create()
        for host in cluster.servers:
            assert host.must(READ_NAME[database]).strip() == NAMES[0]
        for host in cluster.servers[1:]:
            host.must(f"grep -rq {host.name} {OLD_DATA[database]}")
        assert_strangers_are_refused(cluster, database)

        keys = f"cat /etc/standfast/replication/{database}/host.key"
        before = cluster.servers[1].must(keys)
        cluster.servers[0].must("crm database secure --yes")
        assert cluster.servers[1].must(keys) != before
        assert_nothing_is_lost(cluster)


def test_redis_without_a_key_gets_one_by_the_command_that_doctor_names() -> None:
    with hosts_with_own_data("redis", "open-redis", "replication=unprotected") as cluster:
        on_each(cluster.servers, lambda host: host.must("echo 'bind *' >> /etc/redis/redis.conf"))
        cluster.create()
        first = cluster.servers[0]
        assert "secure" not in first.type("crm doctor").output
        first.must("crm resource meta redis delete replication-key")
        assert "crm database secure redis" in first.type("crm doctor").output

        first.must("crm database secure redis --yes")
        assert_nothing_is_lost(cluster)
        assert_strangers_are_refused(cluster, "redis")
        assert first.must("cibsecret get redis password").strip() == "secret"
        assert "secure" not in first.type("crm doctor").output
