"""Hosts that were prepared by hand have no record yet. One of them may have taken writes since the other has copied it."""

from __future__ import annotations

import pytest

from tests.sim.databases.database_cluster import DatabaseCluster
from tests.sim.databases.model_server import Entry

pytestmark = pytest.mark.slow
LATE_VALUE = -1


@pytest.mark.parametrize("kind", ["pgsql", "mysql"])
@pytest.mark.parametrize("place", [0, 1])
def test_first_primary_is_the_copy_that_is_ahead(kind: str, place: int) -> None:
    class PreparedByHand(DatabaseCluster):
        def _configure(self, *arguments: str) -> None:
            servers = list(self.servers.values())
            original, copy = servers[place], servers[1 - place]
            copy.disk = original.disk.copied()
            original.disk.log.append(Entry(original.disk.log[-1].branch, LATE_VALUE))
            super()._configure(*arguments)

    cluster = PreparedByHand(kind)

    assert all(LATE_VALUE in server.values() for server in cluster.servers.values())
