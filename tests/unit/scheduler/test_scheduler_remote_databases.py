"""Tests that a database that Standfast runs itself stays off remote nodes, where nothing would guard its writes."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.scheduler.plan import schedule

CIB = """<cib have-quorum="1" dc-uuid="1"><configuration><crm_config><cluster_property_set id="o">
<nvpair id="o-1" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="member"/></nodes><resources>
<primitive id="far" class="ocf" provider="pacemaker" type="remote"/>
<clone id="db-clone"><meta_attributes id="c"><nvpair id="c-1" name="promotable" value="true"/></meta_attributes>
<primitive id="db" class="ocf" provider="heartbeat" type="mysql">
<meta_attributes id="m"><nvpair id="m-1" name="replication" value="{}"/></meta_attributes></primitive></clone>
</resources><constraints/></configuration>
<status><node_state id="1" uname="member" in_ccm="true" crmd="online" join="member" expected="member">
<lrm id="1"><lrm_resources><lrm_resource id="far" class="ocf" provider="pacemaker" type="remote">
<lrm_rsc_op id="far_last_0" operation="start" call-id="1" rc-code="0" op-status="0" interval="0"
transition-key="1:1:0:00000000-0000-0000-0000-000000000000"
op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/></lrm_resource></lrm_resources></lrm></node_state>
<node_state id="far" uname="far" remote_node="true" in_ccm="true"/></status></cib>"""


@pytest.mark.parametrize(("replication", "nodes"), [("built-in", {"member"}), ("agent", {"member", "far"})])
def test_only_a_database_with_its_own_agent_starts_on_a_remote_node(replication: str, nodes: set[str]) -> None:
    plan = schedule(etree.fromstring(CIB.format(replication)), 1_800_000_000).graph

    starts = (each for each in plan.actions if each.operation == "start" and each.resource.partition(":")[0] == "db")
    assert {each.node for each in starts} == nodes
