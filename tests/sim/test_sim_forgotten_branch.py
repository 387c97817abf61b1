"""A MariaDB primary may forget an old branch while it runs: `crm database rebuild` sets its `gtid_slave_pos`."""

from __future__ import annotations

import pytest

from standfast.base.database_copy import Copy
from tests.sim.databases.database_cluster import DatabaseCluster

pytestmark = pytest.mark.slow


def test_lone_primary_that_forgets_the_branch_of_the_floor_serves_on_and_again_after_a_restart() -> None:
    cluster = DatabaseCluster("mysql")
    lost, primary = cluster.primary, cluster.replica
    cluster.play(f"power {lost}")
    cluster.wait_until(lambda: cluster.primary == primary and cluster.takes_writes, 5000)
    cluster.play(1000)
    server = cluster.servers[primary]
    whole_copy = server._copy
    forgotten = dict(whole_copy(server.disk.log).earlier)

    def copy_without_past(log: list) -> Copy:
        copy = whole_copy(log)
        return Copy(copy.origin, copy.tips, tuple(each for each in copy.earlier if each[0] not in forgotten))

    server._copy = copy_without_past
    cluster.play(3000)
    assert cluster.primary == primary
    assert cluster.takes_writes

    cluster.play(f"server {primary} kill", 500)
    cluster.wait_until(lambda: cluster.primary == primary and cluster.takes_writes, 10_000)
