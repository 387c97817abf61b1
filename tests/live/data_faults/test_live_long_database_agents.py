"""Faults that need a precise moment in an operation of a database's agent, which no drawn history is likely to hit."""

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

MONITORS_S = 25
"""Long enough for PostgreSQL's agent to monitor its primary several times, even on a busy machine."""
MARIADB_MONITORS_S = 12
"""Long enough for a write of MariaDB's helper to time out, and for its next monitor."""
LONG_SILENCE_MS = 30_000
"""A cluster timeout that exceeds all of these waits."""


def test_postgresql_replica_that_streams_but_is_behind_is_not_recorded_as_synchronous() -> None:
    with pair_with_witness("postgresql", "replica-is-behind") as (cluster, primary, replica):

        def sql(statement: str) -> str:
            return primary.must(f'runuser -u postgres -- psql -Atc "{statement}"').strip()

        def recorded() -> str:
            return primary.must(f"crm_attribute -l forever -N {replica.name} -n postgresql-data-status -G -q").strip()

        sql("alter system set wal_sender_timeout = '5min'")
        cluster.waits.until("the replica is in sync", START_S, lambda: recorded() == "STREAMING|SYNC")
        # This is the state of a replica that has just connected, and then stalls.
        primary.must("crm --wait maintenance on")
        receiver = replica.must("runuser -u postgres -- psql -Atc 'select pid from pg_stat_wal_receiver'").strip()
        replica.must(f"kill -STOP {receiver}")
        primary.must(f"crm_attribute -l forever -N {replica.name} -n postgresql-data-status -v 'STREAMING|ASYNC'")
        primary.must("""echo "synchronous_standby_names = ''" > /var/lib/postgresql/tmp/rep_mode.conf""")
        sql("select pg_reload_conf()")
        alone_s = time.monotonic()
        cluster.waits.until("the primary acknowledges alone", START_S, lambda: cluster.has_served(alone_s))
        primary.must("crm --wait maintenance off")

        holds_for("the replica is not trusted", MONITORS_S, lambda: recorded() == "STREAMING|ASYNC")
        replica.must(f"kill -CONT {receiver}")
        cluster.waits.until("the replica is in sync again", START_S, lambda: recorded() == "STREAMING|SYNC")
        primary.must("crm database switchover --yes")
        assert_nothing_is_lost(cluster)


def test_mariadb_serves_again_after_the_replica_has_died_during_its_promotion() -> None:
    with pair_with_witness("mariadb", "promotion-fails") as (cluster, primary, replica):
        # The replica receives rows, but cannot apply them. Its promotion therefore lasts until the power cut.
        lock = "lock tables app.written read; do sleep(600)"
        replica.must(f"crm cluster wait-for-startup; mysql -e '{lock}' >/dev/null 2>&1 &")
        cluster.waits.until("the replica lags", START_S, lambda: "Waiting for table" in replica.must("mysqladmin processlist"))
        cluster.site.cut_power(primary)
        cluster.waits.until("the promotion has begun", START_S, lambda: "Promoting" in replica.must("crm_mon -1"))
        cluster.site.cut_power(replica)
        cluster.site.boot(replica)
        cluster.site.boot(primary)
        assert_nothing_is_lost(cluster)


@pytest.mark.parametrize(("database", "before_crash_s"), [("postgresql", 1), ("mariadb", MARIADB_MONITORS_S)])
def test_cut_off_primary_acknowledges_nothing_although_its_cib_shows_the_replica_as_outdated(
    database: str, before_crash_s: int
) -> None:
    with pair_with_witness(database, f"{database}-manager-crashes", LONG_SILENCE_MS) as (cluster, primary, replica):
        primary.must("crm cluster wait-for-startup")
        cluster.site.set_side(primary, is_far=True)
        cluster.waits.until("the agent has written", SERVED_S, lambda: 'value="DISCONNECT"' in primary.must("cibadmin -Qo nodes"))
        holds_for("the write is unconfirmed", before_crash_s)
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
