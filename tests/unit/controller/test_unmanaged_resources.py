"""Tests of which resources a node leaves running when it leaves the cluster."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.base.configuration_reader import LocalTime
from standfast.scheduler.plan import cluster_status_from_cib
from standfast.scheduler.settings import Settings
from tests.support.cluster import served

META = "<meta_attributes id='{0}-m'><nvpair id='{0}-p' name='{1}' value='{2}'/></meta_attributes>"
CIB = """<cib><configuration>
<crm_config><cluster_property_set id="o">
  <nvpair id="o1" name="maintenance-mode" value="{mode}"/>
</cluster_property_set></crm_config>
<nodes><node id="1" uname="n1"><instance_attributes id="a">
  <nvpair id="a1" name="maintenance" value="{node}"/>
</instance_attributes></node></nodes>
<resources>
  <primitive id="alone" class="systemd" type="nginx">{alone}</primitive>
  <group id="g">{group}<primitive id="inner" class="systemd" type="nginx">{inner}</primitive></group>
</resources>
<rsc_defaults>{defaults}</rsc_defaults></configuration></cib>"""


def said(**texts: str) -> tuple[str, ...]:
    empty = dict.fromkeys(("alone", "group", "inner", "defaults"), "")
    return Settings(
        etree.fromstring(CIB.format(**{"mode": "false", "node": "false", **empty, **texts})), LocalTime(0)
    ).unmanaged_resources(1)


@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        ({}, ()),
        ({"mode": "true"}, ("alone", "inner")),
        ({"node": "on"}, ("alone", "inner")),
        ({"alone": META.format("x", "is-managed", "false")}, ("alone",)),
        ({"group": META.format("x", "maintenance", "true")}, ("inner",)),
        ({"group": META.format("x", "is-managed", "false"), "inner": META.format("y", "is-managed", "true")}, ()),
        ({"defaults": META.format("x", "is-managed", "no")}, ("alone", "inner")),
    ],
)
def test_maintenance_and_is_managed_settings_determine_which_resources_are_unmanaged(
    texts: dict[str, str], expected: tuple[str, ...]
) -> None:
    assert said(**texts) == expected


@pytest.mark.parametrize("values", [(), ("true",), ("false",), ("true", "false"), ("false", "true")])
def test_controller_and_scheduler_agree_on_whether_a_node_is_in_maintenance(values: tuple[str, ...]) -> None:
    pairs = [f'<nvpair id="{n}-m" name="maintenance" value="{value}"/>' for n, value in enumerate(values)]
    sets = "".join(f'<instance_attributes id="{n}">{pair}</instance_attributes>' for n, pair in enumerate(pairs))
    root = etree.fromstring(
        f"""<cib have-quorum="1"><configuration><crm_config/><nodes><node id="1" uname="n1">{sets}</node></nodes>
        <resources><primitive id="web" class="ocf" provider="heartbeat" type="Dummy"/></resources><constraints/></configuration>
        <status><node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member"/></status></cib>"""
    )
    assert bool(Settings(root, LocalTime(0)).unmanaged_resources(1)) == cluster_status_from_cib(root, 0).nodes[0].maintenance


@pytest.mark.parametrize(("lifetime", "holder"), [("forever", "n1"), ("reboot", "n2")])
def test_ip_stays_on_a_shut_down_node_only_if_node_maintenance_was_set_permanently(lifetime: str, holder: str) -> None:
    rig = served()
    words = ["crm_attribute", "-N", "n1", "-l", lifetime, "-n", "maintenance", "-v", "true"]
    assert rig.ask("n1", "tool.call", words=words)["exit_code"] == 0
    rig.run(1)
    rig.ask("n1", "node.shutdown", wait=False)
    rig.run(5)
    rig.install(2)
    rig.run(10)
    assert rig.holders() == [holder]
