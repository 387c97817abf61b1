"""Tests of private and dampened node attributes, through the Python tool and through the manager's own answer to the tool."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from standfast.controller.cib_queries import transient_attribute
from tests.support.cluster import SimulatedCluster
from tests.support.services import Services, crm_cluster, service

Update = Callable[[SimulatedCluster, str], object]


def call(cluster: SimulatedCluster, line: str) -> str:
    return str(cluster.ask(cluster.first.name, "tool.call", words=["attrd_updater", *line.split()])["out"])


@pytest.fixture(params=["tool", "manager"])
def update(request: pytest.FixtureRequest) -> Update:
    return call if request.param == "manager" else lambda cluster, line: cluster.shell.tool(f"attrd_updater {line}")


def connected() -> SimulatedCluster:
    cluster = crm_cluster(service("web", on="n2"), "location connected web rule -inf: not_defined pingd or pingd lte 0")
    for node in ("n2", "n3"):
        call(cluster, f"-N {node} -n pingd -U 100")
    assert cluster.part(Services).nodes_of("web") == "n2"
    cluster.part(Services).history.clear()
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize("loss", ["-B 0", "-D"])
def test_value_that_returns_within_the_delay_never_takes_effect(update: Update, loss: str) -> None:
    cluster = connected()
    update(cluster, f"-N n2 -n pingd {loss} -d 5s")
    cluster.run(4)
    assert "100" not in call(cluster, "-N n2 -n pingd -Q")
    update(cluster, "-N n2 -n pingd -B 100 -d 5s")
    cluster.run(8)
    assert cluster.part(Services).calls("stop") == []
    assert transient_attribute(cluster.root, "n2", "#waiting-pingd") is None


@pytest.mark.slow
def test_values_of_all_nodes_take_effect_together_after_the_last_change(update: Update) -> None:
    cluster = connected()
    for node in ("n2", "n3", "n3"):  # Repeating a value does not restart the delay.
        assert cluster.part(Services).nodes_of("web") == "n2"
        update(cluster, f"-N {node} -n pingd -B 0 -d 5s")
        cluster.run(3)
    assert (cluster.part(Services).nodes_of("web"), cluster.part(Services).calls("start")) == ("", [])


@pytest.mark.slow
def test_attribute_keeps_its_delay_until_another_is_given(update: Update) -> None:
    cluster = connected()
    cluster.shell.tool("attrd_updater -N n2 -n pingd -Y -d 5s")
    update(cluster, "-N n2 -n pingd -U 0")
    assert transient_attribute(cluster.root, "n2", "pingd") == "100"
    update(cluster, "-N n2 -n pingd -B 7 -d 0")
    for _ in range(2):
        assert transient_attribute(cluster.root, "n2", "pingd") == "7"
        cluster.run(6)


@pytest.mark.slow
def test_waiting_value_outlives_the_coordinator() -> None:
    cluster = connected()
    call(cluster, "-N n2 -n pingd -D -d 10s")
    cluster.lose("n1")
    assert cluster.part(Services).nodes_of("web") == "n3"


@pytest.mark.slow
def test_private_attribute_is_seen_only_by_queries_and_survives_a_split(update: Update) -> None:
    cluster = crm_cluster(service("web"), "location never web rule -inf: defined note")
    update(cluster, "-N n3 -p -n note -U 1")
    update(cluster, "-N n3 -n note -U 2")
    cluster.install(1, 2)
    cluster.install(3)
    cluster.meet()
    cluster.shell.force("resource move web n3")
    assert cluster.part(Services).nodes_of("web") == "n3"
    assert "note" not in cluster.shell.force("status full")
    assert call(cluster, "-N n3 -n note -Q") == 'name="note" host="n3" value="2"\n'
    update(cluster, "-N n3 -n note -D")
    assert call(cluster, "-N n3 -n note -Q") == ""


@pytest.mark.parametrize(("line", "is_repeated"), [("-p -U 1", False), ("-d 60 -U 1", False), ("-U 1", True)])
def test_only_a_visible_change_repeats_a_notification(update: Update, line: str, is_repeated: bool) -> None:
    cluster = crm_cluster(service("db"), "clone dbs db meta promotable=true notify=true", nodes=1)
    cluster.part(Services).history.clear()
    cluster.part(Services).takes_s["db notify"] = 1
    call(cluster, "-n master-db -U 10")
    update(cluster, f"-n veto {line}")
    cluster.run(5)
    assert len(cluster.part(Services).calls("notify")) == 2 + is_repeated


@pytest.mark.slow
def test_delay_applies_on_every_node_and_outlives_the_node_that_set_it(update: Update) -> None:
    cluster = crm_cluster()
    update(cluster, "-N n3 -n link -B 1 -d 5s")
    cluster.shut_down("n2")
    cluster.power_on("n2")
    cluster.shut_down("n3")
    cluster.shut_down("n1")
    cluster.power_on("n1")
    update(cluster, "-N n1 -n link -U 2")
    assert transient_attribute(cluster.root, "n1", "link") is None
    cluster.run(6)
    assert transient_attribute(cluster.root, "n1", "link") == "2"
    update(cluster, "-N n2 -n link -B 3 -d 0")
    update(cluster, "-N n1 -n link -U 4")
    assert transient_attribute(cluster.root, "n1", "link") == "4"


@pytest.mark.slow
@pytest.mark.thorough
def test_delay_keeps_its_length_on_a_node_that_has_copied_it() -> None:
    cluster = connected()
    call(cluster, "-N n2 -n pingd -B 100 -d 3s")
    cluster.lose("n1")
    cluster.power_on("n1")
    call(cluster, "-N n1 -n pingd -U 7")
    cluster.run(2)
    assert transient_attribute(cluster.root, "n1", "pingd") is None
    cluster.run(2)
    assert transient_attribute(cluster.root, "n1", "pingd") == "7"
