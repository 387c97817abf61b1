"""Tests of the rules that delay a start because of a lost host or of OpenStack. The rest of the controller is faked."""

from copy import deepcopy
from types import SimpleNamespace

import pytest
from lxml import etree

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.ids import US_PER_S
from standfast.cib.cib_document import Cib
from standfast.controller.coordinator.lost_host_start_delay import StartDelayAfterHostLoss
from standfast.controller.coordinator.openstack_start_gate import (
    CLUSTER_ID_WRITE_RETRY_INTERVAL_US,
    INDEFINITE_WAIT_US,
    CloudStartGate,
    DesiredCloudStateTracker,
)
from standfast.engine.engine_contract import ViewInstalled
from standfast.openstack.openstack_effects import ReportBlockedPorts
from standfast.scheduler.plan_result import ActionKind
from standfast.scheduler.settings import Settings

QUORUM = SimpleNamespace(quorate=True, flags=(), is_sole=False, votes=2, expected_votes=3)
CIB = """<cib admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config>
<cluster_property_set id="cib-bootstrap-options">
<nvpair id="c" name="openstack-cloud" value="lab"/><nvpair id="m" name="openstack-mode" value="exclusive"/>
</cluster_property_set></crm_config><nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes><resources/><constraints/>
</configuration>
<status><node_state id="1" uname="n1" expected="member"/><node_state id="2" uname="n2" expected="{}"/></status></cib>"""


def output() -> SimpleNamespace:
    return SimpleNamespace(now=SimpleNamespace(us=0), add=lambda _effect: None, log=lambda _report: None)


def start(number: int, node: str, agent: tuple[str, str, str], ip: str = "192.0.2.100") -> SimpleNamespace:
    fields = {"id": number, "kind": ActionKind.RSC_OP, "operation": "start", "resource": "it", "node": node, "agent": agent}
    return SimpleNamespace(**fields, uses_builtin_ipaddr2=agent == FAILOVER_IP, attributes=(("ip", ip),))


@pytest.mark.parametrize(("expected", "waits"), [("member", True), ("down", False)])
def test_service_start_waits_for_a_missing_node_only_if_that_node_may_still_be_up(expected: str, waits: bool) -> None:
    managers = SimpleNamespace(
        settings=Settings.defaults(),
        quorum=QUORUM,
        view=SimpleNamespace(settings=Settings.defaults(), members=(1,)),
        is_node_state_current=lambda _node: True,
    )
    wait = StartDelayAfterHostLoss(managers, output())
    wait.on_membership_event(ViewInstalled(managers.view, managers.quorum, stopping_until_us=US_PER_S))

    hold = wait.find_hold(etree.fromstring(CIB.format(expected)), start(1, "n1", ("ocf", "heartbeat", "Dummy")))
    assert (hold is not None) is waits


def test_newer_start_of_an_ip_replaces_the_older_one_that_waits_for_openstack() -> None:
    wait = CloudStartGate(output())
    root = etree.fromstring(CIB.format("member"))

    assert wait.find_hold(root, start(1, "n1", FAILOVER_IP))
    assert wait.find_hold(root, start(2, "n2", FAILOVER_IP))

    assert wait.starts_awaiting_openstack == (("192.0.2.100", "n2"),)


def test_cluster_id_is_written_again_if_the_first_write_was_lost() -> None:
    managers = SimpleNamespace(settings=Settings.defaults(), quorum=QUORUM, coordinator=1, is_coordinator=True)
    updates = DesiredCloudStateTracker(SimpleNamespace(name="n1", boot="0123456789"), managers)
    cib = Cib.parse_trusted(CIB.format("member").encode())
    writes = []

    for now_us in (0, 1, CLUSTER_ID_WRITE_RETRY_INTERVAL_US):
        updates.refresh(now_us, cib, writes.append)

    assert len(writes) == 2


def test_starts_of_two_addresses_on_different_nodes_can_both_wait_for_openstack() -> None:
    gate = CloudStartGate(output())
    root = etree.fromstring(CIB.format("member"))

    gate.find_hold(root, start(1, "n1", FAILOVER_IP))
    gate.find_hold(root, start(2, "n2", FAILOVER_IP, "192.0.2.101"))

    assert gate.starts_awaiting_openstack == (("192.0.2.100", "n1"), ("192.0.2.101", "n2"))


def test_ip_start_waits_for_openstack_again_when_the_same_node_is_lost_a_second_time() -> None:
    gate = CloudStartGate(output())
    all_online = etree.fromstring(CIB.format("member").replace("exclusive", "fenced"))
    for state in all_online.iter("node_state"):
        state.attrib.update({"in_ccm": "true", "crmd": "online"})
    n2_lost = deepcopy(all_online)
    n2_lost.find("status/node_state[@uname='n2']").set("in_ccm", "false")
    gate.on_cloud_report(ReportBlockedPorts((("n2", "192.0.2.100"),)))
    gate.drop_outdated_state(n2_lost)
    assert not gate.find_hold(n2_lost, start(1, "n1", FAILOVER_IP))

    gate.drop_outdated_state(all_online)

    assert gate.find_hold(n2_lost, start(2, "n1", FAILOVER_IP))


def test_ip_start_that_waits_for_openstack_is_logged_once_even_if_it_is_replanned() -> None:
    out, reports = output(), []
    out.log = reports.append
    gate = CloudStartGate(out)
    root = etree.fromstring(CIB.format("member"))

    for number in (1, 2):
        gate.find_hold(root, start(number, "n1", FAILOVER_IP))

    assert [report.code for report in reports] == ["openstack.held"]


@pytest.mark.parametrize(("count", "ip"), [(1, "192.0.2.300"), (1001, "192.0.2.100")])
def test_ip_starts_that_wait_for_openstack_stay_held_but_stop_keeping_the_cluster_busy(count: int, ip: str) -> None:
    out, reports = output(), []
    out.log = reports.append
    gate = CloudStartGate(out)
    root = etree.fromstring(CIB.format("member"))
    for number in range(count):
        assert gate.find_hold(root, start(number, "n1", FAILOVER_IP, ip))
    assert len(reports) == 1

    out.now.us = INDEFINITE_WAIT_US

    assert gate.find_hold(root, start(0, "n1", FAILOVER_IP, ip)).is_indefinite


def test_obsolete_ip_starts_that_wait_for_openstack_do_not_accumulate() -> None:
    out = output()
    gate = CloudStartGate(out)
    kept = """<resources><primitive id="kept" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="a">
    <nvpair id="ip" name="ip" value="192.0.2.0"/></instance_attributes></primitive></resources>"""
    root = etree.fromstring(CIB.format("member").replace("<resources/>", kept))
    for number in range(50):
        assert gate.find_hold(root, start(number, "n1", FAILOVER_IP, f"192.0.2.{number}"))
        gate.drop_outdated_state(root)

    assert gate.starts_awaiting_openstack == (("192.0.2.0", "n1"), ("192.0.2.49", "n1"))
