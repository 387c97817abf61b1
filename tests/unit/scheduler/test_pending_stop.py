"""A pending stop replaces the record of the demotion before it. The instance must not look promoted again."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.scheduler.duplicates_after_split_brain import plan_to_stop_duplicates

AGENT = 'class="ocf" provider="pacemaker" type="Stateful"'


def entry(name: str, task: str, call: int, rc: int, status: int = 0) -> str:
    key = f"1:{abs(call)}:{7 if task == 'monitor' else 0}:dc"
    return (
        f'<lrm_rsc_op id="db_{name}_0" operation_key="db_{task}_0" operation="{task}" transition-key="{key}" '
        f'transition-magic="{status}:{rc};{key}" call-id="{call}" rc-code="{rc}" op-status="{status}" interval="0" '
        f'last-rc-change="{100 if call < 0 else call}" crm-debug-origin="standfast"/>'
    )


def node_state(number: int, history: str) -> str:
    return (
        f'<node_state id="{number}" uname="n{number}" in_ccm="true" crmd="online" join="member" expected="member">'
        f'<lrm id="{number}"><lrm_resources><lrm_resource id="db" {AGENT}>{history}</lrm_resource></lrm_resources></lrm>'
        "</node_state>"
    )


@pytest.mark.parametrize(("pending", "is_duplicate"), [("stop", False), ("demote", True)])
def test_instance_that_a_probe_found_promoted_is_no_primary_while_it_stops(pending: str, is_duplicate: bool) -> None:
    former = entry("last_failure", "monitor", 1, 8) + entry("last", pending, -1, 193, status=-1)
    cib = etree.fromstring(
        '<cib have-quorum="1" dc-uuid="1"><configuration><crm_config/><nodes><node id="1" uname="n1"/><node id="2" uname="n2"/>'
        '</nodes><resources><clone id="c"><meta_attributes id="m"><nvpair id="p" name="promotable" value="true"/>'
        f'</meta_attributes><primitive id="db" {AGENT}/></clone></resources><constraints/></configuration>'
        f"<status>{node_state(1, former)}{node_state(2, entry('last', 'promote', 5, 0))}</status></cib>"
    )
    assert (plan_to_stop_duplicates(cib, 200, 0, {}) is not None) == is_duplicate
