"""A merge stops the second copies at once, and logs them once, however often the plan is made again."""

from __future__ import annotations

import pytest

from tests.support.services import Services, crm_cluster, service


@pytest.mark.slow
def test_each_merge_logs_its_duplicates_once_although_attributes_change_during_the_stop() -> None:
    cluster = crm_cluster("property no-quorum-policy=ignore", service("fs"), service("db"), "group site fs db", nodes=2)
    services = cluster.part(Services)
    services.takes_s["db stop"] = 5
    for merges in (1, 2):
        cluster.install(1)
        cluster.install(2)
        cluster.run(20)
        assert services.nodes_of("db") == "n1 n2"
        cluster.install(1, 2)
        for score in range(3):
            cluster.run(1)
            cluster.shell.force(f"node attribute n1 set score {merges}{score}")
        cluster.run(20)
        assert len(services.nodes_of("fs").split()) == 1
        assert cluster.told("which were apart") == merges


@pytest.mark.slow
def test_unrelated_duplicates_of_one_node_stop_side_by_side() -> None:
    """From seed 30300319. One after the other, the last of them would run twice until all the others have stopped."""
    names = ("mail", "dns", "web")
    on_n1 = (f"location {name}-on-n1 {name} 100: n1" for name in names)
    cluster = crm_cluster("property no-quorum-policy=ignore", *map(service, names), *on_n1, nodes=2)
    services = cluster.part(Services)
    services.takes_s.update({f"{name} stop": 5 for name in names})
    cluster.install(1)
    cluster.install(2)
    cluster.run(20)
    assert {services.nodes_of(name) for name in names} == {"n1 n2"}
    cluster.install(1, 2)
    cluster.run(7)
    assert [len(services.nodes_of(name).split()) for name in names] == [1, 1, 1]
