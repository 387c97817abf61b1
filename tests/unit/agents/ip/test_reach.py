"""A dark link is a fact that the keeper reports. It fails no operation, and costs the address only during a split."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.agents.ip.ip_effects import (
    ArpOrNdpFrameReceived,
    ClusterLinkState,
    ColocatedAddressGroupsChanged,
    Interface,
    MajorityChanged,
    Route,
    RunIpOperation,
)
from standfast.base.exit_reasons import ReasonCode
from standfast.base.operations import Rc
from standfast.cib.cib_document import Cib
from standfast.controller.node.keeper_requests import KeeperRequestTracker
from tests.unit.agents.ip.ip_rig import CLIENT, FOREIGN, MS, OWN, PEER, ROUTES, SEED, VIP, FailoverIpRig, S

DARK = (("eth0", "no-carrier", ("vip",)),)
SILENT = (("eth0", "silent", ("vip",)),)
CABLE = Interface("eth1", 3, bytes.fromhex("020000000101"), is_up=True, carrier=False)


def node(patience_us=5 * S):
    rig = FailoverIpRig()
    rig.patience_us, rig.has_peers, rig.living = patience_us, True, {"172.16.0.200": CLIENT}
    rig.run(10 * MS)
    return rig


def standby(parameters=SEED):
    rig = node()
    rig.operate("monitor", parameters, probe=True)
    return rig


@pytest.mark.parametrize(("patience_us", "damping_us"), [(5 * S, 5 * S), (0, 375 * MS)])
def test_holder_reports_a_dark_link_late_and_its_return_at_the_first_answer(patience_us, damping_us):
    rig = node(patience_us).started()
    rig.set_link(carrier=False)
    rig.run(damping_us - MS)
    assert (rig.ips.reach.dark_links, rig.ips.reach.has_dark_link) == ((), True)
    rig.run(MS)
    assert rig.ips.reach.dark_links == DARK
    rig.run(60 * S)
    rig.announced.clear()
    rig.set_link(carrier=True)
    assert (rig.ips.reach.dark_links, rig.ips.reach.has_dark_link) == (DARK, True)  # No host has answered yet.
    rig.run(60 * MS)
    assert (rig.ips.reach.dark_links, rig.ips.reach.has_dark_link) == ((), False)
    assert (rig.is_up, rig.changed, bool(rig.announced)) == (True, [], True)
    assert not any("drop" in line for line in rig.log)


def test_standby_reports_a_dark_link_at_once_and_its_return_late():
    rig = standby()
    rig.set_link(carrier=False)
    assert rig.ips.reach.dark_links == DARK
    rig.set_link(carrier=True)
    rig.run(5 * S - MS)
    assert rig.ips.reach.dark_links == DARK
    rig.run(MS)
    assert rig.ips.reach.dark_links == ()


def test_standby_stays_dark_while_its_switch_port_blocks():
    rig = standby()
    rig.set_link(carrier=False)
    rig.cut = True
    rig.set_link(carrier=True)
    rig.run(30 * S)
    assert rig.ips.reach.dark_links == SILENT
    rig.cut = False
    rig.run(4 * S)  # The holder's port may forward a moment later.
    assert rig.ips.reach.dark_links == SILENT
    rig.run(2 * S)
    assert rig.ips.reach.dark_links == ()


def test_holder_counts_a_blocked_switch_port_from_the_loss_of_its_carrier():
    rig = node().started()
    rig.set_link(carrier=False)
    rig.cut = True
    rig.run(3 * S)
    rig.set_link(carrier=True)
    rig.run(2 * S - MS)
    assert rig.ips.reach.dark_links == ()
    rig.run(MS)
    assert rig.ips.reach.dark_links == SILENT
    rig.cut = False
    rig.run(400 * MS)
    assert (rig.ips.reach.dark_links, rig.is_up) == ((), True)


def test_ignored_carrier_is_never_reported():
    rig = standby((*SEED, ("check_link_status", "false")))
    rig.set_link(carrier=False)
    rig.run(10 * S)
    assert rig.ips.reach.dark_links == ()


def test_start_on_a_dark_link_succeeds_and_probes_when_the_carrier_returns():
    rig = standby()
    rig.set_link(carrier=False)
    rig.run(6 * S)
    start = rig.operate("start")
    rig.run(MS)
    assert (rig.done[start].rc, rig.is_up, rig.announced, rig.ips.reach.dark_links) == (Rc.OK, True, [], DARK)
    rig.stranger_until = rig.now + 10 * S
    rig.set_link(carrier=True)
    rig.run(50 * MS)
    assert "ip.claimed" in rig.told


@pytest.mark.parametrize(
    ("fault", "name", "repair"), [({"is_up": False}, "down", {"is_up": True}), ({"index": 0}, "gone", {"index": 2})]
)
def test_missing_interface_counts_only_where_the_address_has_met_the_fault(fault, name, repair):
    dark = (("eth0", name, ("vip",)),)
    holder, other = node().started(), standby()
    for rig in (holder, other):
        rig.set_link(**fault)
        rig.run(6 * S)
    assert (holder.ips.reach.dark_links, other.ips.reach.dark_links) == (dark, ())
    assert [change.rc for change in holder.changed] == [Rc.DEGRADED]
    holder.operate("stop")
    holder.run(60 * S)
    assert holder.ips.reach.dark_links == dark
    holder.set_link(**repair)
    holder.run(6 * S)
    assert holder.ips.reach.dark_links == ()


def test_address_returns_by_itself_when_its_interface_is_set_up_again():
    rig = node().started()
    rig.set_link(is_up=False)
    rig.run(2 * S)
    rig.set_link(is_up=True)
    rig.run(300 * MS)
    assert (rig.is_up, [change.rc for change in rig.changed], rig.ips.reach.dark_links) == (True, [Rc.DEGRADED, Rc.OK], ())


def test_interface_that_was_just_made_does_not_settle():
    rig = node()
    made = Interface("vrrp51", 9, OWN, is_up=False, carrier=False)
    rig.living = {}
    rig.give(MajorityChanged(is_alone=True))
    for link in (made, replace(made, is_up=True, carrier=True)):
        rig.links = (link,)
        rig.set_link()
    start = rig.operate("start", (*SEED, ("nic", "vrrp51")))
    rig.run(200 * MS)
    assert rig.done[start].rc == Rc.OK


def lone_holder_with_a_dark_cable(*, held_before_the_split):
    rig = node()
    rig.links, rig.routes = (CABLE,), (*ROUTES, Route("172.16.1.0/24", "eth1", 0))
    rig.set_link()
    rig.give(ColocatedAddressGroupsChanged((("rep", "vip"),)))
    rig.give(MajorityChanged(is_alone=not held_before_the_split))
    rig.started()
    rig.give(RunIpOperation(99, "rep", "start", (("ip", "172.16.1.100"),), 20_000))
    if held_before_the_split:
        rig.give(MajorityChanged(is_alone=True))
    rig.run(900 * MS)
    assert rig.ips.held() == ("rep", "vip")
    return rig


@pytest.mark.parametrize(("held_before_the_split", "held"), [(True, ()), (False, ("rep", "vip"))])
def test_group_with_a_dark_link_yields_to_a_successor_unless_it_is_the_successor(held_before_the_split, held):
    rig = lone_holder_with_a_dark_cable(held_before_the_split=held_before_the_split)
    rig.give(ArpOrNdpFrameReceived("eth0", VIP, PEER, "probe"))
    rig.run(MS)
    assert rig.ips.held() == held


def test_group_that_has_yielded_gives_the_successor_a_head_start_although_the_cluster_stops_the_yielded_address():
    rig = lone_holder_with_a_dark_cable(held_before_the_split=True)
    rig.give(ArpOrNdpFrameReceived("eth0", VIP, PEER, "probe"))
    rig.run(MS)
    rig.operate("stop")
    rig.run(S)
    assert rig.ips.held() == ()
    rig.run(2 * S)
    assert rig.ips.held() == ("rep",), "the group must be able to come back if the successor dies"


def test_lone_node_lets_go_of_a_group_whose_links_are_all_dark():
    rig = lone_holder_with_a_dark_cable(held_before_the_split=True)
    rig.set_link(carrier=False)
    rig.run(6 * S)
    assert rig.ips.held() == ()


def test_monitor_finds_a_silent_foreign_host_and_reports_it_at_once():
    rig = node().started()
    rig.stranger_until = 10**12
    rig.run(10 * S)
    rig.operate("monitor")
    rig.run(10 * MS)
    assert [(change.rc, change.reason_codes) for change in rig.changed] == [(Rc.OK, (ReasonCode.ALSO_CLAIMED,))]


@pytest.mark.parametrize(("claimant", "rc"), [(FOREIGN, Rc.OK), (CLIENT, Rc.UNKNOWN_ERROR)])
def test_only_the_foreign_host_that_the_last_holder_knew_does_not_block_a_start(claimant, rc):
    rig = node()
    rig.stranger_until = 10**12
    rig.give(RunIpOperation(1, "vip", "start", SEED, 20_000, known_claimant=claimant))
    rig.run(9 * S)
    assert rig.done[1].rc == rc


def test_routed_address_waits_for_no_lease_once_the_lost_host_is_back():
    rig = node()
    rig.set_link(has_arp=False)
    start = rig.operate("start")
    rig.run(200 * MS)
    assert start not in rig.done
    rig.give(RunIpOperation(0, "vip", "no-host-lost", SEED, 0))
    rig.run(100 * MS)
    assert rig.done[start].rc == Rc.OK


def test_return_of_a_link_is_recorded_even_if_a_merge_has_already_dropped_the_attribute():
    """From seed 27. The node's backup kept the dark link, and a restart of the engine brought it back and moved the address."""
    tracker = KeeperRequestTracker(SimpleNamespace(cib=Cib.empty(), identity=SimpleNamespace(id=1)))
    effects = tracker.step(0, ClusterLinkState(dark_links=()))
    assert list(effects) == [SetNodeAttribute("#dark-links", "")]
