"""Tests for finding the nodes on which a resource's health checks fail."""

from __future__ import annotations

from lxml import etree

from standfast.base import exit_reasons
from standfast.base.exit_reasons import ReasonCode
from standfast.base.node_attributes import failing_checks_by_node

CIB = """
<cib><configuration><resources>
  <group id="web"><primitive id="vip-1" type="IPaddr2"/><primitive id="vip-2" type="IPaddr2"/></group>
  <primitive id="inner" type="IPaddr2"/><primitive id="other" type="IPaddr2"/>
  <clone id="everywhere"><primitive id="haproxy" class="ocf" provider="standfast" type="check"><instance_attributes id="i">
    <nvpair id="i1" name="check" value="killall -0 haproxy"/><nvpair id="i2" name="name" value="proxy-ok"/>
  </instance_attributes></primitive></clone>
</resources><constraints>
  <rsc_location id="l" rsc="web"><rule id="r" score="100000">
    <expression id="e" attribute="proxy-ok" operation="eq" value="1"/></rule></rsc_location>
  <rsc_colocation id="c" rsc="inner" with-rsc="web" score="INFINITY"/>
</constraints></configuration><status>
  <node_state id="1" uname="node-1"><transient_attributes id="1"><instance_attributes id="s1">
    <nvpair id="s1a" name="proxy-ok" value="0"/></instance_attributes></transient_attributes>
    <lrm id="1"><lrm_resources><lrm_resource id="haproxy:0">
      <lrm_rsc_op id="haproxy_last_failure_0" exit-reason="the check `killall -0 haproxy` fails: exit code 1"/>
    </lrm_resource></lrm_resources></lrm></node_state>
  <node_state id="2" uname="node-2"><transient_attributes id="2"><instance_attributes id="s2">
    <nvpair id="s2a" name="proxy-ok" value="1"/></instance_attributes></transient_attributes></node_state>
</status></cib>
"""
SAID = {"node-1": "the check `killall -0 haproxy` fails on node-1: exit code 1"}


def test_resource_inherits_health_checks_from_its_group_and_colocations() -> None:
    root = etree.fromstring(CIB)
    assert failing_checks_by_node(root, "vip-2") == failing_checks_by_node(root, "inner") == SAID
    assert failing_checks_by_node(root, "other") == failing_checks_by_node(root, "it's gone") == {}


def test_failing_check_without_an_exit_reason_is_still_reported() -> None:
    root = etree.fromstring(CIB.replace("exit-reason=", "said="))
    assert failing_checks_by_node(root, "web") == {"node-1": "the check `killall -0 haproxy` does not succeed on node-1"}


def test_failed_health_check_is_described_with_its_command_node_and_exit_code() -> None:
    reason = exit_reasons.parse(exit_reasons.health_check_failure_reason("curl -f http://x/", "exit code 7"))
    assert reason.codes == (ReasonCode.CHECK_FAILED,)
    assert exit_reasons.describe_check_failure(reason, "b") == "the check `curl -f http://x/` fails on b: exit code 7"
    assert exit_reasons.parse("no such device").codes == exit_reasons.parse("").codes == ()
    assert len(exit_reasons.health_check_failure_reason("x" * 5000, "y" * 5000)) < 300
