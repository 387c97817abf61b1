"""Tests that the keeper and the controller follow the same settings as the scheduler, however they are written."""

from __future__ import annotations

import pytest

from tests.support.cluster import SimulatedCluster
from tests.support.services import ADDRESS, FENCING, Services, crm_cluster, service

NOW = "rule date gt 2020-01-01"


def is_leased(cluster: SimulatedCluster) -> bool:
    (held,) = cluster.host("n1").addresses.values()
    return held.ends_us is not None


@pytest.mark.parametrize(
    ("lines", "is_managed"),
    [
        (f"property window: {NOW} maintenance-mode=true", False),
        ("property window: rule date lt 2020-01-01 maintenance-mode=true", True),
        (f"rsc_defaults window: {NOW} is-managed=false", False),
        (f"{service('app', 'meta $id=off is-managed=false')}\ngroup all vip meta $id-ref=off", False),
        (f"group all vip meta 2: {NOW} is-managed=true meta 1: is-managed=false", True),
        ("group all vip meta is-managed=default", True),
    ],
)
def test_address_has_a_lease_exactly_if_the_scheduler_manages_it(lines: str, is_managed: bool) -> None:
    cluster = crm_cluster(ADDRESS)
    cluster.shell.define(lines)
    assert is_leased(cluster) == is_managed


@pytest.mark.slow
def test_lease_is_off_only_well_inside_a_maintenance_window() -> None:
    cluster = crm_cluster(ADDRESS)
    cluster.shell.define(
        f"property window: rule date gt {cluster.date_in(10)} and date lt {cluster.date_in(30)} maintenance-mode=true"
    )
    seen = []
    for seconds in (10, 7, 8):
        cluster.run(seconds)
        seen.append(is_leased(cluster))
    assert seen == [True, False, True]


def test_address_stays_without_quorum_if_a_rule_sets_the_policy() -> None:
    cluster = crm_cluster(ADDRESS, f"property window: {NOW} no-quorum-policy=ignore")
    cluster.lose("n2", "n3")
    assert cluster.holders() == ["n1"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("leaves", "release"),
    [
        (SimulatedCluster.lose, "node ready n1"),
        (SimulatedCluster.lose, "node clearstate n1"),
        (SimulatedCluster.shut_down, "node clearstate n1"),
    ],
)
def test_service_of_an_absent_node_in_maintenance_starts_elsewhere_only_when_released(leaves, release: str) -> None:
    cluster = crm_cluster(service("db", on="n1"))
    cluster.shell.force("node maintenance n1")
    leaves(cluster, "n1")
    assert len(cluster.part(Services).calls("start")) == 1
    assert "crm node ready n1" in cluster.shell.force("resource why db")
    cluster.shell.force(release)
    assert [call.node for call in cluster.part(Services).calls("start")] == ["n1", "n2"]


@pytest.mark.slow
def test_end_of_maintenance_does_not_release_a_service_that_a_stopped_node_has_left_running() -> None:
    cluster = crm_cluster(service("db", on="n1"))
    cluster.shell.force("node maintenance n1")
    cluster.shut_down("n1")
    cluster.shell.force("node ready n1")
    assert len(cluster.part(Services).calls("start")) == 1
    assert "crm node clearstate n1" in cluster.shell.force("resource why db")


@pytest.mark.slow
def test_service_of_a_node_in_maintenance_starts_elsewhere_after_fencing() -> None:
    cluster = crm_cluster(FENCING, service("db", on="n1"), "location away switch 100: n2")
    cluster.shell.force("node maintenance n1")
    cluster.lose("n1")
    assert cluster.part(Services).nodes_of("db") in ("n2", "n3")


@pytest.mark.slow
@pytest.mark.parametrize("before", ["node ready n1", "node maintenance n1"])
def test_maintenance_of_a_node_that_was_taken_over_leaves_its_former_service_managed(before: str) -> None:
    cluster = crm_cluster(service("db", on="n1"))
    cluster.shell.force(before)
    cluster.lose("n1")
    cluster.shell.force("node ready n1")
    cluster.shell.force("node maintenance n1")
    cluster.shell.force("node standby n2")
    assert cluster.part(Services).nodes_of("db") == "n3"


@pytest.mark.parametrize(
    ("count", "value", "limit"),
    [(1, "a" * 65537, "64 KiB"), (1, "ä" * 32769, "64 KiB"), (17, "a" * 65000, "1 MiB"), (1025, "a", "1,024")],
    ids=["long", "long in UTF-8", "large together", "many"],
)
def test_parameters_that_no_agent_could_get_are_refused_and_the_service_keeps_running(count: int, value: str, limit: str) -> None:
    cluster = crm_cluster(service("db"), nodes=1)
    pairs = "".join(f'<nvpair id="p{number}" name="p{number}" value="{value}"/>' for number in range(count))
    xml = f'<primitive id="db"><instance_attributes id="all">{pairs}</instance_attributes></primitive>'
    assert limit in cluster.configure("n1", "resources", xml)["reports"][0]["why"]
    assert cluster.part(Services).calls("stop") == []


@pytest.mark.slow
def test_parameter_of_the_largest_size_reaches_the_agent() -> None:
    cluster = crm_cluster(service("db"), nodes=1)
    cluster.shell.force(f"resource param db set text {'a' * 65536}")
    assert len(cluster.part(Services).calls("start")[-1].environment["OCF_RESKEY_text"]) == 65536
    assert "64 KiB" in cluster.shell.force(f"resource param db set text {'a' * 65537}", succeeds=False)
