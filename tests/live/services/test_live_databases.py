"""Run Redis with Debian's resource agent behind a failover IP.

Redis is tested here because it starts quickly. test_live_long_databases.py covers the other databases, and faults.
"""

from __future__ import annotations

import pytest

from standfast.lab.lab_network import is_possible
from tests.live.rigs.database_cluster import DatabaseCluster
from tests.live.rigs.databases import Redis

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(bool(Redis.missing()), reason=Redis.missing()),
]


@pytest.mark.long
def test_planned_switchover_of_a_new_redis_cluster_loses_no_writes() -> None:
    with DatabaseCluster(Redis()) as cluster:
        cluster.settle()
        before = cluster.primary()
        cluster.switch_over()
        assert cluster.primary() != before
        assert cluster.writer.lost() == []
        assert "fail-count" not in cluster.host(before).type("cibadmin -Q -o status"), "a planned switchover is no failure"
