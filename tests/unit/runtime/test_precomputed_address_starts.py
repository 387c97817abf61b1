"""The scheduler process names the failover IPs that would start at once after the loss of a node."""

from __future__ import annotations

import time

import pytest

from standfast.cib.change_format import Change, Operation, OpKind, Origin, encode_change
from standfast.runtime.manager import scheduler_process
from standfast.runtime.manager.scheduler_process import PlanPrecomputer
from standfast.scheduler.incremental_planner import IncrementalPlanner

VIP = """<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
<instance_attributes id="vip-p"><nvpair id="vip-ip" name="ip" value="192.0.2.9"/></instance_attributes></primitive>"""
SERVICE = '<primitive id="svc" class="ocf" provider="pacemaker" type="Dummy"/>'
LOST = '<node_state id="2" uname="n2" in_ccm="false" crmd="offline" join="down" expected="member"/>'
LOSS = encode_change(Change((Operation(OpKind.MODIFY, "status", xml=LOST),), Origin("root", "test", "n1", 0)))


def node_state(number, rc):
    histories = "".join(
        f'<lrm_resource id="{name}" class="ocf" provider="{provider}" type="{kind}"><lrm_rsc_op id="{name}_last_0" '
        f'operation="monitor" operation_key="{name}_monitor_0" call-id="1" rc-code="{rc}" op-status="0" interval="0" '
        f'transition-key="1:1:{rc}:a" transition-magic="0:{rc};1:1:{rc}:a"/></lrm_resource>'
        for name, provider, kind in (("vip", "heartbeat", "IPaddr2"), ("svc", "pacemaker", "Dummy"))
    )
    return (
        f'<node_state id="{number}" uname="n{number}" in_ccm="true" crmd="online" join="member" expected="member">'
        f'<lrm id="{number}"><lrm_resources>{histories}</lrm_resources></lrm></node_state>'
    )


@pytest.fixture
def precomputed(monkeypatch):
    """Return a function that precomputes the loss of n2, which runs all resources."""
    monkeypatch.setattr(scheduler_process, "NICE", 0)  # At the lowest priority, the child waits for minutes on a busy machine.

    def precompute(resources, constraints=""):
        planner = IncrementalPlanner()
        planner.load_cib(
            f"""<cib have-quorum="1" dc-uuid="1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="1">
            <configuration><crm_config><cluster_property_set id="o"><nvpair id="f" name="stonith-enabled" value="false"/>
            </cluster_property_set></crm_config><nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>
            <resources>{resources}</resources><constraints>{constraints}</constraints></configuration>
            <status>{node_state(1, 7)}{node_state(2, 0)}</status></cib>""".encode()
        )
        plans = PlanPrecomputer(planner, lambda _: 0)
        plans.queue_plans_for_anticipated_changes((LOSS,))
        finish_plan(plans)
        return plans

    return precompute


def finish_plan(plans):
    """Poll until a child has been forked and has answered. The test's timeout limits the wait."""
    for is_running in (True, False):
        while bool(plans.pipe_fds) != is_running:
            plans.advance_precomputation()
            time.sleep(0.001)


def starts(plans):
    return [(start.resource, start.node) for start in plans.ip_start_actions_for_change(LOSS, int(time.time()))]


@pytest.mark.parametrize(("members", "expected"), [(VIP + SERVICE, [("vip", "n1")]), (SERVICE + VIP, [])], ids=["first", "last"])
def test_failover_ip_in_a_group_is_started_from_a_precomputed_plan_only_if_it_is_the_first_member(precomputed, members, expected):
    assert starts(precomputed(f'<group id="g">{members}</group>')) == expected


def test_precomputed_starts_are_forgotten_when_the_cib_changes(precomputed):
    plans = precomputed(VIP + SERVICE)
    assert starts(plans) == [("vip", "n1")]
    plans.drop_queued_changes()
    assert starts(plans) == []


def test_precomputed_plan_is_ignored_and_recomputed_once_a_date_rule_takes_effect(precomputed, monkeypatch):
    monkeypatch.setattr(time, "time", lambda: 1_893_456_000 - 60)  # A minute before the year 2030 begins.
    rule = '<rule id="r" score="5"><date_expression id="d" operation="gt" start="2030-01-01 00:00:00Z"/></rule>'
    plans = precomputed(VIP + SERVICE, f'<rsc_location id="l" rsc="vip">{rule}</rsc_location>')
    assert starts(plans) == [("vip", "n1")]
    monkeypatch.setattr(time, "time", lambda: 1_893_456_000 + 60)
    assert starts(plans) == []
    finish_plan(plans)
    assert starts(plans) == [("vip", "n1")]
