"""Configurations just below the documented limits, on three nodes. No message may exceed what an engine accepts."""

from __future__ import annotations

import random

import pytest

from standfast.base.ids import NodeId
from standfast.base.input_limits import ENVIRONMENT_BYTES_MAX, PARAMETER_VALUE_BYTES_MAX, PARAMETERS_MAX
from standfast.base.runnable_definitions import OWN_VARIABLES_BYTES_MAX, OWN_VARIABLES_MAX
from standfast.cib.change_format import OPERATIONS_PER_CHANGE_MAX
from standfast.engine.engine_contract import PAYLOAD_BYTES_MAX
from tests.support.cluster import SimulatedCluster
from tests.support.fencing import Fencing
from tests.support.part import Part, Proceed
from tests.support.services import FENCING, Services, crm_cluster, service

OCF = 'class="ocf" provider="site" type="Service"'
LARGEST_OF_SIXTEEN = (ENVIRONMENT_BYTES_MAX - OWN_VARIABLES_BYTES_MAX) // 16 - 50


class MessageLimit(Part):
    def broadcast(self, proceed: Proceed, sender: NodeId, payload: bytes) -> None:
        assert len(payload) <= PAYLOAD_BYTES_MAX
        proceed(sender, payload)


def primitive(name: str, count: int, chars: int, agent: str = OCF, more: str = "") -> str:
    value = random.Random(1).randbytes(chars // 2).hex()
    pairs = "".join(f'<nvpair id="p{n}-{name[:9]}" name="p{n}" value="{value}"/>' for n in range(count))
    return (
        f'<primitive id="{name}" {agent}><instance_attributes id="of-{name[:9]}">{pairs}{more}</instance_attributes></primitive>'
    )


def loaded(*primitives: str) -> SimulatedCluster:
    cluster = crm_cluster(service("db", on="n1"), parts=[MessageLimit()])
    cluster.meeting_s = 3
    assert cluster.configure_all("n1", *(("resources", xml, "create") for xml in primitives))["ok"]
    cluster.run(2)
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize(
    ("names", "count", "chars"),
    [
        ([f"r{n}" for n in range(8)], 1, PARAMETER_VALUE_BYTES_MAX),
        pytest.param(["r"], 16, LARGEST_OF_SIXTEEN, marks=pytest.mark.thorough),
        pytest.param(["r"], PARAMETERS_MAX - OWN_VARIABLES_MAX - 10, 2, marks=pytest.mark.thorough),
        pytest.param(["r" * 255], 1, 2, marks=pytest.mark.thorough),
    ],
    ids=["one-parameter", "all-parameters", "parameter-count", "name"],
)
def test_resources_at_a_limit_run_and_fail_over(names: list[str], count: int, chars: int) -> None:
    cluster = loaded(*(primitive(name, count, chars) for name in names))
    cluster.shell.define(FENCING)
    lost = cluster.part(Services).nodes_of(names[0])
    cluster.lose(lost)
    cluster.power_on(lost)
    assert all(len(cluster.part(Services).nodes_of(name).split()) == 1 for name in names)
    assert [call.split()[2] for call in cluster.part(Fencing).asked if " reboot " in call] == [lost]


@pytest.mark.slow
@pytest.mark.thorough
def test_fence_device_with_the_largest_parameters_fences_two_nodes_across_a_view_change() -> None:
    hosts = '<nvpair id="hosts" name="pcmk_host_check" value="none"/><nvpair id="limit" name="pcmk_action_limit" value="-1"/>'
    cluster = loaded(primitive("switch", 16, LARGEST_OF_SIXTEEN - 20, 'class="stonith" type="fence_test"', hosts))
    cluster.shell.define("property stonith-enabled=true no-quorum-policy=ignore")
    cluster.part(Fencing).works_us = 5_000_000
    cluster.lose("n2", "n3")
    cluster.meet()
    cluster.run(5)
    assert sorted(cluster.fencings("n1")) == [(name, "reboot", "success", "n1") for name in ("n2", "n3")]


@pytest.mark.slow
@pytest.mark.thorough
def test_node_with_more_attributes_than_fit_into_a_message_rejoins_without_the_largest() -> None:
    cluster = loaded(primitive("r", 1, 2))
    for number in range(3):
        value = random.Random(number).randbytes(450_000).hex()
        assert cluster.ask("n3", "attribute.update", name=f"large{number}", value=value)["ok"]
    assert cluster.ask("n3", "attribute.update", name="small", value="1")["ok"]
    cluster.install(1, 2)
    cluster.install(3)
    cluster.run(1)
    cluster.meet()
    assert (cluster.told("too large"), cluster.node("n3", "n1")["online"]) == (0, True)
    assert cluster.root.xpath("status//nvpair[@name='small']/@value") == ["1"]


@pytest.mark.slow
@pytest.mark.thorough
def test_change_with_the_most_operations_is_applied_on_every_node() -> None:
    cluster = loaded(primitive("r", 1, 2))
    tag = '<tag id="t{0}"><obj_ref id="db"/></tag>'
    assert cluster.configure("n1", "configuration", f"<tags>{tag.format('')}</tags>", "create")["ok"]
    changes = [("tags", tag.format(number), "create") for number in range(OPERATIONS_PER_CHANGE_MAX)]
    assert cluster.configure_all("n2", *changes)["ok"]
    assert len({str(host.node.controller.cib.version) for host in cluster.hosts.values()}) == 1
    assert cluster.part(Services).nodes_of("db") == "n1"
