"""Tests that code outside the scheduler reads a resource's settings as the scheduler does, including templates and precedence."""

from __future__ import annotations

from random import Random

from hypothesis import given
from hypothesis import strategies as st
from lxml import etree

from standfast.base.configuration_reader import LocalTime
from standfast.base.node_attributes import failing_checks_by_node
from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.compat.sbd_times import sbd_fence_devices
from standfast.history.history_observer import ResourceFactsIndex, failover_ips_by_resource
from standfast.openstack.wanted_addresses import configured_addresses
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import walk_resources
from standfast.scheduler.plan import unpack
from standfast.scheduler.settings import Settings

DUMMY = 'class="ocf" provider="heartbeat" type="Dummy"'
VALUES = ("true", "No", "yes")


class Drawn:
    """A random CIB with a template, a group and a clone, which may each have attribute sets."""

    def __init__(self, seed: int) -> None:
        self.chance = Random(seed)
        self.count = 0
        template = f'<template id="t" {DUMMY}>{self.sets()}</template>'
        group = f'<group id="g">{self.sets("meta")}{self.primitive("in-group")}</group>'
        clone = f'<clone id="c">{self.sets("meta")}{self.primitive("cloned")}</clone>'
        resources = f"<resources>{template}{self.primitive('alone')}{group}{clone}</resources>"
        defaults = f"<rsc_defaults>{self.sets('meta')}</rsc_defaults>"
        nodes = '<nodes><node id="1" uname="n1"/></nodes>'
        inside = f"<crm_config/>{nodes}{resources}<constraints/>{defaults}"
        self.root = etree.fromstring(f'<cib have-quorum="1"><configuration>{inside}</configuration><status/></cib>')

    def primitive(self, name: str) -> str:
        kind = self.chance.choice((DUMMY, 'template="t"'))
        return f'<primitive id="{name}" {kind}>{self.sets()}</primitive>'

    def sets(self, *kinds: str) -> str:
        count = self.chance.choice((0, 0, 1, 2))
        return "".join(self.one(self.chance.choice(kinds or ("meta", "instance"))) for _ in range(count))

    def one(self, kind: str) -> str:
        score = self.chance.choice(("", 'score="5"', 'score="INFINITY"'))
        return f'<{kind}_attributes id="s{self.number()}" {score}>{self.pair(kind)}{self.pair(kind)}</{kind}_attributes>'

    def pair(self, kind: str) -> str:
        name = self.chance.choice(("is-managed", "maintenance") if kind == "meta" else ("ip", "nic"))
        return f'<nvpair id="p{self.number()}" name="{name}" value="{self.chance.choice(VALUES)}"/>'

    def number(self) -> int:
        self.count += 1
        return self.count


@given(st.integers(0, 2**32))
def test_primitive_settings_match_those_that_the_scheduler_computes(seed: int) -> None:
    root = Drawn(seed).root
    cluster = unpack(root, 0)
    found = [one for one in walk_resources(cluster.resources) if not one.children]
    primitives = {each.get("id"): each for each in root.iter("primitive")}

    assert set(Settings(root, LocalTime(0)).unmanaged_resources(1)) == {one.xml_id for one in found if not one.managed}
    for one in found:
        assert rsc_params(cluster, one, None) == parameters_of(primitives[one.xml_id])
        assert one.agent == agent_of(primitives[one.xml_id])


TEMPLATED = etree.fromstring(
    """<cib><configuration><resources>
    <template id="address" class="ocf" provider="heartbeat" type="IPaddr2">
      <instance_attributes id="a1">
        <nvpair id="a2" name="ip" value="172.16.0.1"/><nvpair id="a3" name="nic" value="eth1"/>
      </instance_attributes>
    </template>
    <template id="disk" class="stonith" type="fence_sbd">
      <instance_attributes id="d1"><nvpair id="d2" name="devices" value="/dev/a"/></instance_attributes>
    </template>
    <template id="checked" class="ocf" provider="standfast" type="check">
      <instance_attributes id="c1"><nvpair id="c2" name="name" value="web-ok"/></instance_attributes>
    </template>
    <primitive id="vip" template="address">
      <instance_attributes id="v1"><nvpair id="v2" name="ip" value="172.16.0.100"/></instance_attributes>
    </primitive>
    <primitive id="fencing" template="disk"/>
    <primitive id="check" template="checked"/>
    </resources><constraints>
      <rsc_location id="l" rsc="vip"><rule id="r"><expression id="e" attribute="web-ok"/></rule></rsc_location>
    </constraints></configuration>
    <status><node_state id="1" uname="n1"><transient_attributes><instance_attributes>
      <nvpair name="web-ok" value="0"/>
    </instance_attributes></transient_attributes></node_state></status></cib>"""
)


def test_parameters_inherited_from_a_template_are_seen_by_every_reader_of_the_cib() -> None:
    assert failover_ips_by_resource(TEMPLATED) == {"vip": "172.16.0.100"}
    assert ResourceFactsIndex(TEMPLATED).facts_of("vip").address == "172.16.0.100"
    assert [(item.address, item.nic) for item in configured_addresses(TEMPLATED, [])] == [("172.16.0.100", "eth1")]
    assert [device.disks for device in sbd_fence_devices(TEMPLATED)] == [("/dev/a",)]
    assert [*failing_checks_by_node(TEMPLATED, "vip")] == ["n1"]
