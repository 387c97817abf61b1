"""Tests of the starts that wait for OpenStack, and of the desired state that the gate derives from the cluster."""

from copy import deepcopy
from types import SimpleNamespace

import pytest
from lxml import etree

from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Operation, OpKind, Origin
from standfast.cib.cib_document import Cib
from standfast.clouds.cloud_contract import AddressStart, SetClusterProperty
from standfast.controller.status_records import set_cluster_properties
from standfast.openstack.openstack_effects import AddressesInUseElsewhere, ReportBlockedPorts
from standfast.openstack.start_gate import (
    CLUSTER_ID_WRITE_RETRY_INTERVAL_US,
    INDEFINITE_WAIT_US,
    DesiredCloudStateTracker,
    OpenStackGate,
)

ORIGIN = Origin("root", "test", "n1", 0)
STATE = Operation(OpKind.MODIFY, "status", xml='<node_state id="1" uname="n1"/>', allow_create=True)
NODE = Operation(OpKind.MODIFY, "nodes", xml='<node id="1" uname="n1"/>', allow_create=True)
CIB = """<cib admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config>
<cluster_property_set id="cib-bootstrap-options">
<nvpair id="c" name="openstack-cloud" value="lab"/><nvpair id="m" name="openstack-mode" value="exclusive"/>
</cluster_property_set></crm_config><nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes><resources/><constraints/>
</configuration>
<status><node_state id="1" uname="n1" expected="member"/><node_state id="2" uname="n2" expected="{}"/></status></cib>"""


def hold(gate, root, node: str, ip: str = "192.0.2.100", *, now_us: int = 0, log=lambda _report: None):
    return gate.find_hold(now_us, root, AddressStart("it", ip, node), log)


def cluster(cib: Cib, *, is_coordinator: bool = False) -> SimpleNamespace:
    return SimpleNamespace(cib=cib, has_sole_quorum=is_coordinator, is_acting_coordinator=is_coordinator)


def test_address_used_elsewhere_in_the_cloud_is_not_started_until_it_is_free() -> None:
    gate, reports = OpenStackGate("n1", "1"), []
    text = CIB.format("member").replace("exclusive", "pairs")
    root = etree.fromstring(text)

    assert not hold(gate, root, "n1"), "in mode pairs a start waits for nothing"
    gate.on_cloud_report(AddressesInUseElsewhere((("192.0.2.100", "port p belongs to project neighbours"),)))
    assert hold(gate, root, "n1", log=reports.append)
    assert "port p belongs to project neighbours" in reports[0].what
    assert not hold(gate, etree.fromstring(text.replace('"lab"', '""')), "n1"), "without a cloud nothing is known of it"

    gate.on_cloud_report(AddressesInUseElsewhere())
    assert not hold(gate, root, "n1")


def test_newer_start_of_an_ip_replaces_the_older_one_that_waits_for_openstack() -> None:
    wait = OpenStackGate("n1", "1")
    root = etree.fromstring(CIB.format("member"))

    assert hold(wait, root, "n1")
    assert hold(wait, root, "n2")

    assert wait.starts_awaiting_openstack == (("192.0.2.100", "n2"),)


def test_start_waits_afresh_if_another_node_has_coordinated_since_its_last_wait() -> None:
    gate, cib = OpenStackGate("n1", "1"), Cib.parse_trusted(CIB.format("member").encode())
    assert hold(gate, cib.root, "n1")
    gate.review(0, cluster(cib, is_coordinator=True))
    assert gate.starts_awaiting_openstack

    gate.review(1, cluster(cib, is_coordinator=False))
    assert not gate.starts_awaiting_openstack
    assert not hold(gate, cib.root, "n1", now_us=INDEFINITE_WAIT_US).is_indefinite


def test_cluster_id_is_written_again_if_the_first_write_was_lost() -> None:
    updates = DesiredCloudStateTracker("n1", "0123456789")
    facts = cluster(Cib.parse_trusted(CIB.format("member").encode()), is_coordinator=True)

    effects = [effect for now_us in (0, 1, CLUSTER_ID_WRITE_RETRY_INTERVAL_US) for effect in updates.refresh(now_us, facts)]

    assert [each for each in effects if isinstance(each, SetClusterProperty)] == 2 * [
        SetClusterProperty("openstack-id", "01234567")
    ]


def test_starts_of_two_addresses_on_different_nodes_can_both_wait_for_openstack() -> None:
    gate = OpenStackGate("n1", "1")
    root = etree.fromstring(CIB.format("member"))

    hold(gate, root, "n1")
    hold(gate, root, "n2", "192.0.2.101")

    assert gate.starts_awaiting_openstack == (("192.0.2.100", "n1"), ("192.0.2.101", "n2"))


def test_ip_start_waits_for_openstack_again_when_the_same_node_is_lost_a_second_time() -> None:
    gate = OpenStackGate("n1", "1")
    all_online = etree.fromstring(CIB.format("member").replace("exclusive", "fenced"))
    for state in all_online.iter("node_state"):
        state.attrib.update({"in_ccm": "true", "crmd": "online"})
    n2_lost = deepcopy(all_online)
    n2_lost.find("status/node_state[@uname='n2']").set("in_ccm", "false")
    gate.on_cloud_report(ReportBlockedPorts((("n2", "192.0.2.100"),)))
    gate.drop_outdated_state(n2_lost)
    assert not hold(gate, n2_lost, "n1")

    gate.drop_outdated_state(all_online)

    assert hold(gate, n2_lost, "n1")


def test_ip_start_that_waits_for_openstack_is_logged_once_even_if_it_is_replanned() -> None:
    reports = []
    gate = OpenStackGate("n1", "1")
    root = etree.fromstring(CIB.format("member"))

    for _ in range(2):
        hold(gate, root, "n1", log=reports.append)

    assert [report.code for report in reports] == ["openstack.held"]


@pytest.mark.parametrize(("count", "ip"), [(1, "192.0.2.300"), (1001, "192.0.2.100")])
def test_ip_starts_that_wait_for_openstack_stay_held_but_stop_keeping_the_cluster_busy(count: int, ip: str) -> None:
    reports = []
    gate = OpenStackGate("n1", "1")
    root = etree.fromstring(CIB.format("member"))
    for _ in range(count):
        assert hold(gate, root, "n1", ip, log=reports.append)
    assert len(reports) == 1

    assert hold(gate, root, "n1", ip, now_us=INDEFINITE_WAIT_US).is_indefinite


def test_obsolete_ip_starts_that_wait_for_openstack_do_not_accumulate() -> None:
    gate = OpenStackGate("n1", "1")
    kept = """<resources><primitive id="kept" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="a">
    <nvpair id="ip" name="ip" value="192.0.2.0"/></instance_attributes></primitive></resources>"""
    root = etree.fromstring(CIB.format("member").replace("<resources/>", kept))
    for number in range(50):
        assert hold(gate, root, "n1", f"192.0.2.{number}")
        gate.drop_outdated_state(root)

    assert gate.starts_awaiting_openstack == (("192.0.2.0", "n1"), ("192.0.2.49", "n1"))


def cloud(name: str) -> Operation:
    return set_cluster_properties([("openstack-cloud", name), ("openstack-cluster-id", "abc")])


def clouds() -> DesiredCloudStateTracker:
    return DesiredCloudStateTracker("n1", "1-1")


def test_cached_openstack_refresh_returns_the_same_updates_as_an_uncached_one() -> None:
    seldom, cib = clouds(), Cib.empty()
    told = []
    for operation in (NODE, STATE, cloud("lab"), STATE, NODE, cloud(""), STATE, cloud("other"), cloud("")):
        apply(cib, Change((operation,), ORIGIN))
        always = clouds()
        always._last = seldom._last  # Give the uncached instance the same history of sent updates.
        given = seldom.refresh(0, cluster(cib))
        assert given == always.refresh(0, cluster(cib))
        told.append(None if not given else given[0].desired and given[0].desired.cloud)
    assert told == [None, None, "lab", None, None, None, None, "other", None]
    assert seldom._last is None


def test_openstack_settings_cache_detects_a_replaced_cib_with_an_equal_change_counter() -> None:
    looks, without, with_one = clouds(), Cib.empty(), Cib.empty()
    apply(without, Change((NODE,), ORIGIN))
    apply(with_one, Change((cloud("lab"),), ORIGIN))
    assert without.configurations == with_one.configurations
    assert not looks.refresh(0, cluster(without))
    assert looks.refresh(0, cluster(with_one))
