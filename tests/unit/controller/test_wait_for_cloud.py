"""Tests of starts that wait for OpenStack for reasons that apply in every mode."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from lxml import etree

from standfast.base.agent_names import FAILOVER_IP
from standfast.controller.coordinator.openstack_start_gate import CloudStartGate
from standfast.openstack.openstack_effects import AddressesInUseElsewhere

VIP = "172.16.0.100"
CIB = """<cib><configuration><crm_config><cluster_property_set id="o"><nvpair id="o-c" name="openstack-cloud" value="{cloud}"/>
</cluster_property_set></crm_config><nodes/><resources/><constraints/></configuration><status/></cib>"""


def test_address_used_elsewhere_in_the_cloud_is_not_started_until_it_is_free() -> None:
    said: list[Any] = []
    out: Any = SimpleNamespace(now=SimpleNamespace(us=0), log=said.append, add=lambda _wake: None)
    wait = CloudStartGate(out)
    start: Any = SimpleNamespace(id=1, operation="start", agent=FAILOVER_IP, node="a", resource="vip", attributes=(("ip", VIP),))
    root = etree.fromstring(CIB.format(cloud="lab"))

    assert not wait.find_hold(root, start), "in mode pairs a start waits for nothing"
    wait.on_cloud_report(AddressesInUseElsewhere(((VIP, "port p belongs to project neighbours"),)))
    assert wait.find_hold(root, start)
    assert "port p belongs to project neighbours" in said[0].what
    assert not wait.find_hold(etree.fromstring(CIB.format(cloud="")), start), "without a cloud nothing is known of it"

    wait.on_cloud_report(AddressesInUseElsewhere())
    assert not wait.find_hold(root, start)
