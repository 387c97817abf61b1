"""Faults that need a precise moment in the life of a database, which no drawn history is likely to hit."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

import pytest

from tests.live.data_faults import product, test_live_long_written_histories
from tests.live.data_faults.cluster import NAMES, START_S, Cluster
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import SetUp
from tests.live.data_faults.machines import Machine, Site
from tests.live.data_faults.player import SERVED_S, Log
from tests.live.data_faults.waits import Waits
from tests.live.rigs.durations import holds_for
from tests.packages.systems import BUILD

pytestmark = test_live_long_written_histories.pytestmark

ATTEMPTS_S = 10
"""Long enough for several attempts of the primary to bring its replica in sync."""
LONG_SILENCE_MS = 30_000
"""A cluster timeout that exceeds all of these waits."""


def test_postgresql_replica_that_streams_but_is_behind_is_not_recorded_as_synchronous() -> None:
    with pair_with_witness("postgresql", "replica-is-behind") as (cluster, primary, replica):

        def recorded() -> str:
            return primary.must(f"crm_attribute -l forever -N {replica.name} -n postgresql-data-status -G -q").strip()

        cluster.waits.until("the replica is in sync", START_S, lambda: recorded() == "STREAMING|SYNC")
        sender = primary.must("runuser -u postgres -- psql -Atc 'select pid from pg_stat_replication'").strip()
        primary.must(f"kill -STOP {sender}")  # A stopped receiver would soon be disconnected.
        cluster.waits.until("the replica is dropped", START_S, lambda: recorded() == "DISCONNECT")
        alone_s = time.monotonic()
        cluster.waits.until("the primary acknowledges alone", START_S, lambda: cluster.has_served(alone_s))

        holds_for("the replica is not trusted", ATTEMPTS_S, lambda: recorded() == "DISCONNECT")
        primary.must(f"kill -CONT {sender}")
        cluster.waits.until("the replica is in sync again", START_S, lambda: recorded() == "STREAMING|SYNC")
        primary.must("crm database switchover --yes")
        assert_nothing_is_lost(cluster)


def test_mariadb_replica_takes_over_although_a_lock_has_held_its_replay_up() -> None:
    with pair_with_witness("mariadb", "replay-is-locked") as (cluster, primary, replica):
        lock = "lock tables app.written read; do sleep(600)"
        replica.must(f"crm cluster wait-for-startup; mysql -e '{lock}' >/dev/null 2>&1 &")
        cluster.waits.until("the replica lags", START_S, lambda: "Waiting for table" in replica.must("mysqladmin processlist"))
        cluster.site.cut_power(primary)
        cluster.waits.until("the replica has taken over", START_S, lambda: cluster.primary() is replica)
        cluster.site.boot(primary)
        assert_nothing_is_lost(cluster)


@pytest.mark.parametrize("database", ["postgresql", "mariadb"])
def test_cut_off_primary_acknowledges_nothing_although_its_manager_restarts_while_it_drops_the_replica(database: str) -> None:
    with pair_with_witness(database, f"{database}-manager-crashes", LONG_SILENCE_MS) as (cluster, primary, replica):
        primary.must("crm cluster wait-for-startup")
        cluster.site.set_side(primary, is_far=True)
        cluster.waits.until("the primary asks to drop it", SERVED_S, lambda: "dropping" in primary.must("cibadmin -Qo status"))
        assert primary.kill("sf-manager")
        cluster.waits.until("the replica has taken over", START_S, lambda: cluster.primary() is replica)
        cluster.waits.until("the old primary has stopped", SERVED_S, lambda: cluster.clients[1].values(primary.address) is None)
        acknowledged = {write.value for write in cluster.writes()}
        assert acknowledged - (cluster.served() or set()) == set()


@contextlib.contextmanager
def pair_with_witness(database: str, name: str, silence_ms: int = 0) -> Iterator[tuple[Cluster, Machine, Machine]]:
    """Yield a cluster whose clients write, with the hosts of its primary and its replica. Keep the hosts' logs."""
    tested = product.prepare()
    logs = BUILD / "data-faults" / tested.name / name
    logs.mkdir(parents=True, exist_ok=True)
    with (
        Site(NAMES, tested.layers, Log(logs / "played.log")) as site,
        contextlib.closing(Cluster(site, Guide(tested.guide, database), database, SetUp.WITNESS, Waits())) as cluster,
    ):
        try:
            cluster.create(silence_ms)
            yield cluster, *cluster.servers
        finally:
            site.save_logs(logs)


def assert_nothing_is_lost(cluster: Cluster) -> None:
    acknowledged = {write.value for write in cluster.writes()}
    cluster.wait_until_whole()
    assert acknowledged - (cluster.served() or set()) == set()
