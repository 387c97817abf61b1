"""Tests that unfencing a node with active resources leaves no action blocked or in a cycle."""

from __future__ import annotations

import itertools

import pytest
from lxml import etree

from standfast.scheduler.plan import schedule

NOW_S = 1_782_000_000


def resource(name: str, place: str) -> str:
    """Return the history XML of a Dummy resource whose probe found it running (`place` is "0") or stopped ("7")."""
    keys = f'operation="monitor" operation_key="{name}_monitor_0" transition-key="1:1:7:x" transition-magic="0:{place};1:1:7:x"'
    entry = f'<lrm_rsc_op id="{name}_last_0" {keys} call-id="3" rc-code="{place}" op-status="0" interval="0"/>'
    return f'<lrm_resource id="{name}" class="ocf" provider="heartbeat" type="Dummy">{entry}</lrm_resource>' if place else ""


def cluster(places: tuple[str, ...]) -> etree._Element:
    """Return a CIB with one node that needs unfencing, a device that provides unfencing, and a group.

    `places` holds the state of each group member: running ("0"), stopped ("7") or unknown ("").
    """
    names = [f"r{at}" for at in range(len(places))]
    members = "".join(f'<primitive id="{name}" class="ocf" provider="heartbeat" type="Dummy"/>' for name in names)
    history = "".join(map(resource, names, places))
    return etree.fromstring(
        f"""<cib crm_feature_set="3.16.2" validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1"
        dc-uuid="1"><configuration><crm_config/><nodes><node id="1" uname="n1"/></nodes><resources>
        <primitive id="fabric" class="stonith" type="fence_scsi"><meta_attributes id="m">
        <nvpair id="p" name="provides" value="unfencing"/></meta_attributes></primitive>
        <group id="g">{members}</group></resources><constraints/></configuration><status>
        <node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member">
        <lrm id="1"><lrm_resources>{history}</lrm_resources></lrm></node_state></status></cib>"""
    )


@pytest.mark.parametrize("places", list(itertools.product(("0", "7", ""), repeat=3)))
def test_group_members_stop_before_unfencing_and_start_after_it(places: tuple[str, ...]) -> None:
    """Active members stop before the node is unfenced, and all members start afterwards."""
    plan = schedule(cluster(places), NOW_S)
    assert [report.what for report in plan.notices if report.code in ("scheduler.blocked", "scheduler.circle")] == []
    plan.graph.check()
    unfencing = next(action for action in plan.graph.actions if action.operation == "stonith")
    needs = {action.id: set(action.inputs) for action in plan.graph.actions}
    for _ in needs:
        needs = {name: found.union(*(needs[one] for one in found)) for name, found in needs.items()}
    for action in plan.graph.actions:
        if action.operation == "stop" and action.resource != "g":
            assert action.id in needs[unfencing.id]
        if action.operation == "start" and action.resource != "g":
            assert unfencing.id in needs[action.id]
    assert {a.resource for a in plan.graph.actions if a.operation == "start"} >= {"r0", "r1", "r2"}
