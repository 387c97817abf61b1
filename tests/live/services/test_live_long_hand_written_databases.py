"""The agents pgsql and mysql themselves, as a hand-written resource runs them, with the guards that Standfast adds."""

from __future__ import annotations

import pytest

from standfast.lab.lab_network import is_possible, wait_until
from tests.live.rigs.database_cluster import BACK_S, DatabaseCluster
from tests.live.rigs.databases import MariaDB, PostgreSQL
from tests.live.rigs.durations import holds_for

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]


class AgentCluster(DatabaseCluster):
    """It has the script's configuration, but neither the database machine nor the wait of `old-data`."""

    def run_script(self) -> None:
        write = f"export CIB_file=/run/made.xml; cibadmin --empty > $CIB_file; crm -F script run {self.database.script}"
        # Unlike `show`, `save` does not mask the password.
        show = "crm configure save type:primitive type:clone type:location type:colocation type:order -"
        made = self.host().type(f"{{ {write}; }} >/dev/null 2>&1; {show}")
        text = made.replace("replication=built-in", "replication=agent").replace("old-data=wait", "old-data=start")
        self.host().type("crm -F configure load update -", stdin=text)
        self.host().type("crm -F configure rsc_defaults split-brain=lose-writes")


@pytest.mark.skipif(bool(PostgreSQL.missing()), reason=PostgreSQL.missing())
def test_pgsql_does_not_promote_a_replica_that_has_missed_writes() -> None:
    with AgentCluster(PostgreSQL()) as cluster:
        cluster.settle()
        primary = cluster.primary()
        replica = cluster.host(next(name for name in cluster.lab.hosts if name != primary))
        assert not replica.named("sf-database")

        def is_dropped() -> bool:
            return "DISCONNECT" in replica.type(f"crm_attribute -l forever -N {replica.name} -n postgresql-data-status -G -q")

        replica.type("ip rule add ipproto tcp dport 5432 blackhole")
        wait_until("the primary has dropped its replica", is_dropped, BACK_S, 0.5)
        written = len(cluster.writer.acknowledged)
        wait_until("the primary acknowledges alone", lambda: len(cluster.writer.acknowledged) > written + 5, BACK_S)
        cluster.lab.cut_power(primary)

        def is_replica() -> bool:
            return replica.type("cd /; runuser -u postgres -- psql -Atc 'select pg_is_in_recovery()'").strip() == "t"

        wait_until("the primary's host is lost", lambda: f"OFFLINE: [ {primary} ]" in replica.type("crm_mon -1"), BACK_S, 0.5)
        holds_for("the replica is not promoted", 15, is_replica)


@pytest.mark.parametrize("database", [PostgreSQL(), MariaDB()], ids=["pgsql", "mysql"])
def test_agent_loses_no_row_in_a_standby(database: PostgreSQL | MariaDB) -> None:
    if why := database.missing():
        pytest.skip(why)
    with AgentCluster(database) as cluster:
        cluster.settle()
        primary = cluster.primary()
        cluster.host().type(f"crm --wait node standby {primary}")
        written = len(cluster.writer.acknowledged)
        wait_until("the client writes again", lambda: len(cluster.writer.acknowledged) > written + 5, BACK_S)

        assert cluster.primary() != primary
        assert cluster.writer.lost() == []
