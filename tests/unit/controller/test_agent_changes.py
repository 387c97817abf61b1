"""An agent that repeats a refused change of the configuration holds up neither a demotion nor a stop."""

from __future__ import annotations

import pytest

from tests.support.cluster import SimulatedCluster
from tests.support.services import Services, crm_cluster

DATABASE = (
    "primitive db ocf:site:Service op monitor interval=3s role=Promoted op monitor interval=4s",
    "op_defaults timeout=120s",
    "clone db-clone db meta promotable=true notify=true",
)
WRITES = (
    "crm_attribute -l forever -N n2 -n db-data-status -v DISCONNECT",
    "crm_attribute -t crm_config -n db-position -v 42",
    "crm_resource --ban -r db-clone -N n2",
)
A_DAY_S = 86_400

pytestmark = pytest.mark.slow


def database(*lines: str, promotion_s: float = 0.005) -> SimulatedCluster:
    cluster = crm_cluster(*DATABASE, *lines)
    cluster.part(Services).takes_s["n1 db promote"] = promotion_s
    cluster.shell.tool("crm_attribute -N n1 -n master-db -l reboot -v 10")
    cluster.run(5)
    return cluster


def cut_off_first_node(cluster: SimulatedCluster) -> None:
    cluster.install(2, 3)
    cluster.install(1)
    cluster.run(0.1)


def as_agent(cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch, line: str, *, is_refused: bool) -> None:
    before = cluster.host("n1").node.controller.cib.version.epoch
    monkeypatch.setenv("OCF_RESOURCE_INSTANCE", "db")
    if is_refused:
        with pytest.raises(AssertionError, match=": 75: "):
            cluster.shell.tool(line)
    else:
        cluster.shell.tool(line)
    assert (cluster.host("n1").node.controller.cib.version.epoch == before) == is_refused


def hang_in_a_monitor(cluster: SimulatedCluster) -> None:
    cluster.part(Services).takes_s["n1 db monitor"] = A_DAY_S
    cluster.run(4)
    del cluster.part(Services).takes_s["n1 db monitor"]


@pytest.mark.parametrize("line", WRITES)
def test_primary_without_quorum_stops_at_once_although_its_monitor_repeats_a_change(monkeypatch, line: str) -> None:
    cluster = database()
    hang_in_a_monitor(cluster)
    cut_off_first_node(cluster)
    as_agent(cluster, monkeypatch, line, is_refused=True)
    cluster.run(0.5)
    assert "n1" not in cluster.part(Services).nodes_of("db")


def test_promotion_that_loses_quorum_fails_at_its_first_change_and_is_followed_by_a_stop(monkeypatch) -> None:
    cluster = database(promotion_s=A_DAY_S)
    cut_off_first_node(cluster)
    as_agent(cluster, monkeypatch, WRITES[0], is_refused=True)
    cluster.run(0.5)
    assert "n1" in [call.node for call in cluster.part(Services).calls("stop")]


def test_aborted_monitor_is_no_failure_and_runs_again(monkeypatch) -> None:
    cluster = database("property no-quorum-policy=freeze")
    hang_in_a_monitor(cluster)
    cut_off_first_node(cluster)
    as_agent(cluster, monkeypatch, WRITES[0], is_refused=True)
    services = cluster.part(Services)
    services.history.clear()
    cluster.run(7)
    assert [call.action for call in services.history if call.node == "n1"] == ["monitor", "monitor"]


@pytest.mark.parametrize("action", ["demote", "stop"])
def test_demotion_and_stop_may_change_the_configuration_without_quorum(monkeypatch, action: str) -> None:
    cluster = database()
    services = cluster.part(Services)
    services.takes_s[f"n1 db {action}"] = 2
    cut_off_first_node(cluster)
    cluster.run(0.5)
    as_agent(cluster, monkeypatch, WRITES[0], is_refused=False)
    cluster.run(3)
    assert "n1" not in services.nodes_of("db")


def test_agent_may_change_the_configuration_where_quorum_is_ignored(monkeypatch) -> None:
    cluster = database("property no-quorum-policy=ignore")
    cut_off_first_node(cluster)
    as_agent(cluster, monkeypatch, WRITES[0], is_refused=False)
