"""Read the failure prediction for real databases with broken replication, then cut a host's power and compare the result.

Every cluster starts healthy, and must raise no alarm at that point. A URL in a test's docstring is a public report of the fault.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from standfast.lab.lab_network import Host, is_possible, wait_until
from tests.live.rigs import patroni_pair
from tests.live.rigs.database_cluster import DatabaseCluster
from tests.live.rigs.databases import ADDRESS, DATABASES
from tests.live.rigs.durations import holds_for
from tests.live.rigs.verdict_cluster import doctor_causes, forecast, wait_for_first_proof

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

GALERA_WATCHED_S = 25
"""How long to watch Galera after a power cut. Its servers notice a loss within about six seconds."""
PATRONI_WATCHED_S = 50
"""How long to watch Patroni after a power cut. Its leader key expires after 30 s, and a replica reacts within 10 s more."""
REJECT_OUTGOING = (
    "nft add table inet f; nft add chain inet f o '{{ type filter hook output priority 0; }}'; "
    "nft add rule inet f o oifname eth0 tcp dport {} reject with tcp reset"
)


def harms(host: Host) -> dict[str, str]:
    """Return the effect and its cause for each host whose loss would do harm."""
    losses = forecast(host)["losses"]
    return {loss["subject"]: f"{loss['effect']}: {loss['why']}" for loss in losses if loss["kind"] == "host" and loss["effect"]}


@contextmanager
def healthy(name: str) -> Iterator[DatabaseCluster]:
    database = DATABASES[name]
    if why := database.missing():
        pytest.skip(why)
    with DatabaseCluster(database) as cluster:
        cluster.settle()
        causes = doctor_causes(cluster.host())
        if name == "rabbitmq":
            assert causes.pop(name) == "the agent rabbitmq-cluster deletes a server's data before each start\n"
        assert (harms(cluster.host()), causes) == ({}, {})
        yield cluster


def fail_over(cluster: DatabaseCluster, lost: str) -> None:
    cluster.lab.cut_power(lost)
    wait_until("another host has the address", lambda: set(cluster.lab.holders(ADDRESS)) - {lost}, 120, 0.5)
    since_s = time.monotonic()
    wait_until("the client writes", lambda: cluster.writer.has_written(since_s), 120, 0.5)


@pytest.mark.parametrize("name", ["postgresql", "mariadb"])
def test_healthy_database_gets_no_warning_and_loses_no_row_in_a_failover(name: str) -> None:
    with healthy(name) as cluster:
        fail_over(cluster, cluster.primary())
        assert cluster.writer.lost() == []


def test_disconnected_redis_replica_is_not_promoted_as_predicted() -> None:
    with healthy("redis") as cluster:
        primary = cluster.primary()
        (replica,) = set(cluster.lab.hosts) - {primary}
        cluster.host(replica).type(REJECT_OUTGOING.format(6379))
        cluster.host(primary).type("redis-cli client kill type replica")
        wait_until("the replica is out", lambda: harms(cluster.host()).get(primary, "").startswith("stays down"), 15, 1)
        cluster.lab.cut_power(primary)
        holds_for("the replica waits", 20, lambda: replica not in cluster.lab.holders(ADDRESS))


def test_losing_a_galera_server_with_half_the_quorum_weight_stops_the_others_as_predicted() -> None:
    """The first fault is a donor that stays desynced: https://github.com/mariadb-corporation/galera/issues/133"""
    with healthy("galera") as cluster:
        primary = cluster.primary()
        others = sorted(set(cluster.lab.hosts) - {primary})
        cluster.host(others[0]).type("mysql -e 'set global wsrep_desync=ON'")
        assert harms(cluster.host()) == {}
        assert f"its server on {others[0]} is Donor/Desynced" in doctor_causes(cluster.host())["galera"]
        cluster.host(others[0]).type("mysql -e 'set global wsrep_desync=OFF'")

        cluster.host(primary).type("mysql -e \"set global wsrep_provider_options='pc.weight=2'\"")
        assert harms(cluster.host()) == {primary: f"stays down: the other Galera servers have no quorum without {primary}"}
        cluster.lab.cut_power(primary)
        since_s = time.monotonic()
        holds_for("nothing is written", GALERA_WATCHED_S, lambda: not cluster.writer.has_written(since_s))


@pytest.mark.timed  # Beside other databases on two cores, the agent's monitor takes longer than its timeout.
def test_rabbitmq_queue_whose_mirrors_are_not_synchronised_loses_messages() -> None:
    """https://github.com/rabbitmq/rabbitmq-server/issues/1373"""
    with healthy("rabbitmq") as cluster:
        primary = cluster.primary()
        cluster.host().type("""rabbitmqctl clear_policy ha-all; rabbitmqctl set_policy ha-all ^ '{"ha-mode":"all"}'""")
        assert harms(cluster.host()) == {primary: f"loses data: 1 durable queue has no synchronised copy outside {primary}"}
        fail_over(cluster, primary)
        assert cluster.writer.lost() != []


@pytest.mark.skipif(bool(patroni_pair.missing()), reason=patroni_pair.missing())
def test_patroni_replica_that_may_not_be_promoted_leaves_no_leader() -> None:
    """The tag nofailover: https://github.com/patroni/patroni/issues/2222"""
    with patroni_pair.PatroniPair() as pair:
        replica, leader = pair.settle()
        pair.switch_over(replica, leader)
        pair.until_led_by(leader, time.monotonic())
        pair.settle()
        wait_for_first_proof(leader)
        assert forecast(leader)["text"].startswith("Any one node can fail: worst outage at least ")
        assert doctor_causes(leader) == {}

        control = f"patronictl -c {patroni_pair.CONF}"
        leader.type(f"{control} pause --wait")
        assert harms(leader) == {leader.name: "stays down: Patroni is paused, so it promotes no replica"}
        leader.type(f"{control} resume --wait")

        replica.type(REJECT_OUTGOING.format(5432))
        pair.sql(leader, "select pg_terminate_backend(pid) from pg_stat_replication")
        said = harms(leader)[leader.name]
        assert f"Patroni's replica {replica.name} " in said, "it does not follow, or it lags too much by now"
        replica.type("nft delete table inet f")
        pair.settle()

        replica.type(f"echo 'tags: {{nofailover: true}}' >> {patroni_pair.CONF}; curl -s -XPOST http://127.0.0.1:8008/reload")
        wait_until(
            "the leader knows the tag", lambda: "nofailover" in leader.type("curl -s http://127.0.0.1:8008/cluster"), 60, 1
        )
        assert harms(leader) == {leader.name: f"stays down: Patroni's replica {replica.name} has the tag nofailover"}
        pair.lab.cut_power(leader.name)
        holds_for("the leader is off", PATRONI_WATCHED_S)
        assert pair.role(replica) == "replica"
