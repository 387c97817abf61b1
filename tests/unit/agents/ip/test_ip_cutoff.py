"""Tests for a node that has lost its peers and probes its neighbours to learn whether it is isolated or the survivor."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from standfast.agents.ip.ip_effects import (
    SURVEYED_NEIGHBOURS_MAX,
    AddressesRevoked,
    ArpOrNdpFrameReceived,
    Interface,
    InterfaceAddress,
    KernelRequestRefused,
    MajorityChanged,
    Neighbour,
    NetworkState,
    PeersChanged,
    ReachabilitySurveyDone,
    RestartAddressAnnouncements,
    Route,
    SurveyReachability,
)
from standfast.agents.ip.isolation_check import IsolationCheck, ReachabilityResult
from standfast.base.operations import NativeOperationDone, NativeResourceStateChanged
from tests.unit.agents.ip.ip_rig import CLIENT, MS, OWN, PEER, PEERS, ROUTES, SEED, VIP, FailoverIpRig, S, reborn

PEER_SEEN = Neighbour(PEERS[0], PEER, 0)
CLIENT_SEEN = Neighbour("172.16.0.200", CLIENT, 30)


def holding(*, client: bool = True) -> FailoverIpRig:
    """Return a node that holds the address. Its neighbour table has the peer, and a client if `client` is set."""
    rig = FailoverIpRig()
    rig.known = (PEER_SEEN, CLIENT_SEEN) if client else (PEER_SEEN,)
    rig.living = {PEERS[0]: PEER} | ({"172.16.0.200": CLIENT} if client else {})
    return rig.started()


def cut_off() -> FailoverIpRig:
    """Return the holder 1.5 s after its switch failed and it lost its majority. It has suspended the address."""
    rig = holding()
    rig.cut = True
    rig.give(MajorityChanged(is_alone=True))
    rig.run(1500 * MS)
    assert not rig.is_up
    rig.log.clear()
    return rig


# ---- detecting isolation --------------------------------------------------------------------------------------------


def test_node_with_a_majority_sends_no_reachability_probes() -> None:
    rig = holding()
    rig.give(MajorityChanged(is_alone=False))
    rig.run(60 * S)
    assert rig.is_up
    assert not rig.surveys


def test_isolated_holder_suspends_the_address_after_one_second() -> None:
    rig = holding()
    rig.cut = True
    rig.give(MajorityChanged(is_alone=True))
    begun = rig.now
    rig.run(999 * MS)
    assert rig.is_up
    rig.run(2 * MS)
    assert not rig.is_up
    why = (
        "172.16.0.100 is suspended on this node: this node is cut off on eth0: "
        "neither 172.16.0.200 nor any other node answers there"
    )
    assert rig.log[-2:] == [f"{(begun + S) / MS:g}: drop 172.16.0.100/32 on eth0", f"{(begun + S) / MS:g}: changed 190 {why}"]
    assert rig.told == ["ip.suspended"]
    rig.run(60 * S)
    assert not rig.is_up
    assert rig.told == ["ip.suspended"], "said once"
    assert rig.done[rig.operate("monitor")].rc == 190
    assert rig.remembered


def test_survivor_keeps_the_address_if_a_client_answers() -> None:
    rig = holding()
    del rig.living[PEERS[0]]
    rig.give(MajorityChanged(is_alone=True))
    rig.run(60 * S)
    assert rig.is_up
    assert not rig.changed
    assert not rig.told


def test_survivor_that_knows_no_neighbouring_hosts_keeps_the_address() -> None:
    rig = holding(client=False)
    rig.living = {}
    rig.give(MajorityChanged(is_alone=True))
    rig.run(60 * S)
    assert rig.is_up
    assert not rig.changed


@pytest.mark.parametrize("is_told", [True, False])
def test_silence_of_a_newly_added_peer_does_not_suspend_the_address(is_told: bool) -> None:
    rig = holding(client=False)
    rig.give(PeersChanged(()))  # the node began as a one-node cluster
    if is_told:
        rig.give(PeersChanged(PEERS))
    rig.living = {}
    rig.give(MajorityChanged(is_alone=True))
    rig.run(60 * S)
    assert rig.is_up == is_told


def test_node_that_outlived_its_peer_suspends_its_ip_if_it_then_loses_the_network() -> None:
    rig = holding()
    del rig.living[PEERS[0]]
    rig.give(MajorityChanged(is_alone=True))
    rig.run(10 * S)
    rig.cut = True
    rig.run(3100 * MS)
    assert not rig.is_up


def test_ip_is_suspended_if_the_only_client_appears_during_a_split_and_then_goes_silent() -> None:
    """The neighbour table has only the peer at first. A client is heard during the split, and then no host answers."""
    rig = holding(client=False)
    rig.living = {"172.16.0.201": CLIENT}
    rig.give(MajorityChanged(is_alone=True))
    rig.run(3 * S)
    rig.cut = True
    rig.run(3100 * MS)
    assert not rig.is_up
    assert "neither 172.16.0.201 nor" in rig.changed[0].reason


@pytest.mark.parametrize(
    "known", [Neighbour("172.16.0.200", CLIENT, 601), Neighbour("172.16.0.120", PEER, 0), Neighbour(VIP, CLIENT, 0)]
)
def test_ip_is_not_suspended_if_the_only_silent_neighbours_are_not_recent_clients(known: Neighbour) -> None:
    """The cases are a client last seen long ago, another address of the dead peer, and the failover IP itself."""
    rig = holding()
    rig.known, rig.living = (PEER_SEEN, known), {}
    rig.give(MajorityChanged(is_alone=True))
    rig.run(10 * S)
    assert rig.is_up


def test_reachability_check_refused_by_the_kernel_is_retried_and_the_address_stays_up() -> None:
    rig = holding()
    rig.cut = True
    rig.give(MajorityChanged(is_alone=True))
    survey = rig.surveys.pop("eth0")
    rig.queue.clear()
    rig.give(KernelRequestRefused(survey, "Operation not permitted", is_permission=True))
    rig.run(900 * MS)
    assert rig.is_up
    assert not rig.surveys
    rig.run(200 * MS)
    assert rig.surveys, "asked again a second later"


# ---- restoring a suspended address ----------------------------------------------------------------------------------


def test_suspended_address_is_probed_and_restored_when_a_host_answers() -> None:
    rig = cut_off()
    rig.run(300 * MS)
    rig.cut = False
    healed = rig.now
    rig.run(700 * MS)
    assert [line.split(": ")[1] for line in rig.log[:11]] == ["ask"] * 8 + [
        "put 172.16.0.100/32 on eth0",
        "announce",
        "changed 0 ",
    ]
    assert float(rig.log[8].split(":")[0]) - healed / MS <= 400
    assert rig.told == ["ip.suspended", "ip.resumed"]
    assert rig.done[rig.operate("monitor")].rc == 0
    rig.run(30 * S)
    assert rig.is_up


def test_suspended_address_stays_down_while_the_peer_holds_it() -> None:
    rig = cut_off()
    rig.cut, rig.stranger_until = False, rig.now + 30 * S
    rig.run(30 * S)
    assert not any("put" in line for line in rig.log)
    rig.run(1200 * MS)
    assert rig.is_up, "the other one has let go, and the views still have not met"


@pytest.mark.parametrize("last_confirmation_ms", range(4_000, 9_000, 500))
def test_suspended_ip_is_restored_when_an_expired_membership_is_confirmed_again(last_confirmation_ms: int) -> None:
    """The peer answers for longer than any lease lasts, so probing pauses. Membership may expire during that pause."""
    rig = cut_off()
    rig.cut, rig.stranger_until = False, rig.now + 60 * S
    rig.run(last_confirmation_ms * MS)
    rig.confirming = False
    rig.run(30 * S)
    rig.confirming, rig.next_confirmation, rig.stranger_until = True, rig.now, 0
    rig.run(1200 * MS)
    assert rig.is_up


def test_suspended_address_stays_down_without_a_confirmed_membership() -> None:
    rig = cut_off()
    rig.confirming = False
    rig.run(2 * S)
    rig.cut = False
    rig.run(10 * S)
    assert not any("put" in line for line in rig.log)
    rig.confirming, rig.next_confirmation = True, rig.now
    rig.run(200 * MS)
    assert rig.is_up


def test_probe_operation_after_the_split_reports_a_suspended_address_as_stopped() -> None:
    rig = cut_off()
    rig.cut = False
    rig.give(MajorityChanged(is_alone=False))
    assert rig.done[rig.operate("monitor", probe=True)].rc == 7
    rig.run(30 * S)
    assert not rig.is_up
    assert not rig.remembered
    assert [c.rc for c in rig.changed] == [190]


def test_suspended_address_is_reported_stopped_five_seconds_after_the_split_ends() -> None:
    rig = cut_off()
    rig.give(MajorityChanged(is_alone=False))
    rig.run(4900 * MS)
    assert [c.rc for c in rig.changed] == [190]
    rig.run(200 * MS)
    assert [c.rc for c in rig.changed] == [190, 7]
    run = rig.operate("start")
    rig.cut = False
    rig.run(200 * MS)
    assert rig.done[run] == NativeOperationDone(run, 0, "")


def test_isolated_node_gives_up_its_ip_when_it_reaches_a_peer_that_also_holds_it() -> None:
    """An isolated standby that knows no host except its peer takes the address. Then the partition heals."""
    rig = holding(client=False)
    rig.cut, rig.stranger, rig.stranger_until = True, PEER, 60 * S
    rig.give(MajorityChanged(is_alone=True))
    rig.run(5 * S)
    assert rig.is_up
    rig.cut = False
    rig.run(290 * MS)
    assert not rig.is_up, "the peer holds it, and perhaps clients reached that one"
    assert "holds 172.16.0.100 too" in rig.changed[0].reason


def test_isolated_holder_gives_up_a_duplicate_address_at_once_if_there_are_clients() -> None:
    rig = holding(client=False)
    rig.cut, rig.stranger, rig.stranger_until = True, PEER, 60 * S
    rig.give(MajorityChanged(is_alone=True))
    rig.run(5 * S)
    rig.cut = False
    rig.living["172.16.0.200"] = CLIENT
    rig.known = (PEER_SEEN, CLIENT_SEEN)
    rig.run(190 * MS)
    assert not rig.is_up


def isolated_holder(mac: bytes) -> FailoverIpRig:
    """Return an isolated holder that knows no host except its peer. The network has just healed, with no probe answered yet."""
    rig = holding(client=False)
    rig.known = (Neighbour(PEERS[0], mac, 0),)
    rig.cut, rig.stranger = True, mac
    rig.give(MajorityChanged(is_alone=True))
    rig.run(5 * S)
    rig.cut = False
    return rig


def test_isolated_node_keeps_its_ip_after_the_split_if_no_other_node_has_it() -> None:
    rig = isolated_holder(PEER)
    rig.announced.clear()
    rig.give(MajorityChanged(is_alone=False))
    rig.give(RestartAddressAnnouncements())
    assert rig.announced == [], "first it is asked for"
    rig.run(10 * S)
    assert rig.is_up
    assert rig.announced
    assert rig.changed == []
    assert not any("drop" in line for line in rig.log)


def test_isolated_holder_gives_up_the_address_after_a_split_if_the_other_holder_has_a_lower_mac() -> None:
    rig = isolated_holder(bytes.fromhex("010000000002"))
    rig.stranger_until = rig.now + 60 * S
    rig.give(MajorityChanged(is_alone=False))
    rig.run(5 * MS)
    assert not rig.is_up
    assert "takes precedence" in rig.changed[0].reason
    assert rig.done[rig.operate("monitor", probe=True)].rc == 7


@pytest.mark.parametrize(("other_ms", "kept"), [(300, True), (60_000, False)])
def test_lower_mac_node_gives_up_a_duplicate_ip_that_the_peer_still_holds_after_a_split(other_ms: int, kept: bool) -> None:
    rig = isolated_holder(PEER)
    rig.stranger_until = rig.now + other_ms * MS
    rig.give(MajorityChanged(is_alone=False))
    rig.run(S)
    assert rig.is_up is kept


@pytest.mark.parametrize(("other_ms", "kept"), [(300, True), (60_000, False)])
def test_isolated_holder_draws_no_clients_while_it_waits_to_yield(other_ms: int, kept: bool) -> None:
    """The nodes share a view before this one has noticed that its network is back."""
    rig = isolated_holder(PEER)
    rig.stranger_until = rig.now + other_ms * MS
    rig.announced.clear()
    rig.give(MajorityChanged(is_alone=False))
    rig.give(RestartAddressAnnouncements())
    rig.run(500 * MS)
    assert rig.announced == []
    rig.run(150 * MS)
    assert bool(rig.announced) is rig.is_up is kept


def test_node_that_gave_up_a_duplicate_address_restores_it_when_the_other_holder_drops_it() -> None:
    rig = isolated_holder(PEER)
    rig.stranger_until = rig.now + 20 * S
    rig.give(MajorityChanged(is_alone=False))
    rig.run(20 * S)
    assert not rig.is_up
    assert rig.done[rig.operate("monitor")].rc == 190
    rig.run(3 * S)
    assert rig.is_up
    assert [c.rc for c in rig.changed] == [190, 0]


def test_holder_keeps_the_address_if_another_host_has_it_configured_statically() -> None:
    lower = bytes.fromhex("010000000002")
    rig = holding()
    rig.known = (Neighbour(PEERS[0], lower, 0), CLIENT_SEEN)
    rig.stranger, rig.stranger_until = lower, 60 * S
    rig.give(MajorityChanged(is_alone=True))
    rig.run(20 * S)
    assert not rig.changed
    assert "ip.claimed" in rig.told
    assert sum("ask" in line for line in rig.log) < 100, "a rival that stays is not asked without a pause"


def test_monitor_does_not_take_a_node_that_claims_the_address_for_a_foreign_host() -> None:
    rig = holding()
    rig.stranger, rig.stranger_until = PEER, 60 * S
    rig.give(MajorityChanged(is_alone=True))
    rig.run(20 * S)
    assert rig.done[rig.operate("monitor")].reason == "also claimed by 02:00:00:00:00:02, a node of this cluster"


def test_holder_that_keeps_the_address_answers_every_announcement_of_a_peer() -> None:
    """Clients follow the latest announcement, so the limit on defending against strangers must not apply to a peer."""
    rig = holding()
    rig.run(12 * S)
    rig.announced.clear()
    for count in (1, 2, 3):
        rig.give(ArpOrNdpFrameReceived("eth0", VIP, PEER, "announcement"))
        assert len(rig.announced) == count
        rig.run(100 * MS)
    assert rig.is_up


def test_address_is_announced_at_once_when_the_interface_mac_changes() -> None:
    rig = holding()
    rig.run(12 * S)
    rig.announced.clear()
    rig.link = replace(rig.link, mac=bytes.fromhex("00163e000001"))
    rig.tell_network()
    rig.run(200 * MS)
    assert len(rig.announced) == 3


def test_node_without_a_majority_keeps_its_ip_when_the_first_client_appears() -> None:
    rig = holding(client=False)
    rig.living = {}
    rig.give(MajorityChanged(is_alone=True))
    rig.run(5 * S)
    rig.living = {"172.16.0.201": CLIENT}
    rig.log.clear()
    rig.run(2 * S)
    assert rig.is_up
    assert not any("drop" in line for line in rig.log)


@pytest.mark.parametrize(("mac", "kept"), [(PEER, True), (bytes.fromhex("010000000002"), False)])
def test_node_with_the_lower_mac_keeps_a_duplicate_ip_if_clients_reached_both_nodes(mac: bytes, kept: bool) -> None:
    rig = holding()
    rig.known = (Neighbour(PEERS[0], mac, 0), CLIENT_SEEN)
    rig.stranger, rig.stranger_until, rig.is_keeper = mac, 60 * S, True
    rig.give(MajorityChanged(is_alone=True))
    rig.run(190 * MS)
    assert rig.is_up, "who held it unseen goes before"
    rig.run(100 * MS)
    assert rig.is_up is kept


@pytest.mark.parametrize("mac", [PEER, bytes.fromhex("010000000002")])
def test_holder_keeps_a_duplicated_address_if_the_peer_gives_it_up_first(mac: bytes) -> None:
    rig = holding()
    rig.known = (Neighbour(PEERS[0], mac, 0), CLIENT_SEEN)
    rig.stranger, rig.stranger_until = mac, rig.now + 90 * MS
    rig.give(MajorityChanged(is_alone=True))
    rig.run(10 * S)
    assert rig.is_up
    assert rig.changed == []


def test_holder_keeps_the_address_if_a_host_outside_the_cluster_announces_it() -> None:
    rig = holding()
    rig.give(MajorityChanged(is_alone=True))
    rig.run(100 * MS)
    rig.give(ArpOrNdpFrameReceived("eth0", VIP, bytes.fromhex("000000000001"), "announcement"))
    assert rig.is_up


# ---- link loss ------------------------------------------------------------------------------------------------------


def test_address_of_a_lone_survivor_returns_after_each_link_flap() -> None:
    rig = holding()
    del rig.living[PEERS[0]]
    rig.give(MajorityChanged(is_alone=True))
    rig.run(5 * S)
    for _ in range(3):
        rig.set_link(carrier=False)
        assert not rig.is_up
        rig.run(4 * S)
        rig.set_link(carrier=True)
        rig.run(700 * MS)
        assert rig.is_up
    assert [c.rc for c in rig.changed] == [190, 0] * 3


def test_suspended_address_stays_down_until_the_switch_port_forwards() -> None:
    """The switch port spends 30 s in its learning state. The link has carrier, but the peer cannot be heard."""
    rig = holding()
    rig.give(MajorityChanged(is_alone=True))
    rig.run(1 * S)
    rig.set_link(carrier=False)
    rig.cut = True
    rig.set_link(carrier=True)
    rig.run(30 * S)
    assert not rig.is_up
    rig.cut = False
    rig.run(700 * MS)
    assert rig.is_up


def test_ip_started_without_carrier_on_an_isolated_node_comes_up_when_the_link_returns() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.set_link(carrier=False)
    rig.give(MajorityChanged(is_alone=True))
    run = rig.operate("start")
    assert rig.done[run].rc == 190
    assert "no carrier" in rig.done[run].reason
    rig.set_link(carrier=True)
    rig.living = {"172.16.0.200": CLIENT}
    rig.run(2 * S)
    assert rig.is_up
    assert rig.changed == [NativeResourceStateChanged("vip", 0, "")]


# ---- a link that has just come back ---------------------------------------------------------------------------------


def plugged_in(*, slow_port: bool = True) -> FailoverIpRig:
    """Return a node that lost its carrier, its neighbour table and its majority, and whose carrier has just returned."""
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.set_link(carrier=False)
    rig.give(MajorityChanged(is_alone=True))
    rig.run(S)
    rig.cut = slow_port
    rig.living = {PEERS[0]: PEER}
    rig.set_link(carrier=True)
    return rig


@pytest.mark.slow
def test_address_is_suspended_if_started_on_a_new_link_where_no_host_answers_yet() -> None:
    """The peer holds the address, but its ARP replies cannot get through for another 400 ms."""
    rig = plugged_in()
    run = rig.operate("start")
    assert rig.done[run].rc == 190
    assert "the link of eth0 has just come up and no host answers on it yet" in rig.done[run].reason
    rig.run(400 * MS)
    rig.stranger_until, rig.cut = rig.now + 60 * S, False
    rig.run(30 * S)
    assert not any("put" in line for line in rig.log)
    rig.run(32 * S)
    assert rig.is_up, "the other half has let go"


def test_address_starts_once_a_host_answers_on_a_link_that_just_came_up() -> None:
    rig = plugged_in()
    rig.operate("start")
    rig.run(400 * MS)
    rig.cut = False
    rig.run(1500 * MS)
    assert rig.is_up


def test_ip_comes_up_35_seconds_after_its_link_does_if_no_host_ever_answers() -> None:
    rig = plugged_in()
    rig.living = {}
    rig.operate("start")
    rig.run(34 * S)
    assert not rig.is_up
    rig.run(2 * S)
    assert rig.is_up


@pytest.mark.parametrize("peer", [PEERS[0], "10.0.0.2"], ids=["heartbeats-here", "heartbeats-elsewhere"])
def test_link_that_just_came_up_is_probed_until_a_host_answers(peer: str) -> None:
    """Probing early shows that the link works, so a later takeover by this node is not delayed."""
    rig = FailoverIpRig()
    rig.give(PeersChanged((peer,)))
    rig.run(10 * MS)
    rig.set_link(carrier=False)
    rig.run(S)
    rig.cut, rig.living = True, {peer: PEER}
    rig.set_link(carrier=True)
    rig.run(3 * S)
    assert rig.surveys
    rig.cut = False
    rig.run(1100 * MS)
    assert not rig.surveys
    rig.run(10 * S)
    assert not rig.surveys
    rig.living = {}
    rig.give(MajorityChanged(is_alone=True))
    rig.operate("start")
    rig.run(200 * MS)
    assert rig.is_up


def test_reachability_probes_on_a_link_that_just_came_up_stop_if_no_host_ever_answers() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.set_link(carrier=False)
    rig.set_link(carrier=True)
    rig.run(37 * S)
    assert not rig.surveys


def test_no_reachability_probes_are_sent_on_a_link_with_only_a_link_local_address() -> None:
    isolation = IsolationCheck(PEERS)
    link, own = Interface("veth0", 7, OWN, is_up=True, carrier=True), InterfaceAddress("veth0", "fe80::1", 64, "", None)
    plugged = NetworkState((link,), (own,), ())
    pulled = NetworkState((replace(link, carrier=False),), (), ())
    isolation.on_network_changed(0, NetworkState(), pulled)
    isolation.on_network_changed(0, pulled, plugged)
    assert not isolation.start_due_surveys(0, (), plugged)


def test_reachability_probe_interrupted_by_a_carrier_loss_is_repeated() -> None:
    isolation = IsolationCheck(PEERS)
    link = Interface("eth0", 2, OWN, is_up=True, carrier=True)
    plugged, pulled = NetworkState((link,), (), ROUTES), NetworkState((replace(link, carrier=False),), (), ROUTES)
    isolation.on_network_changed(0, NetworkState(), plugged)
    isolation.on_split_possibility_changed(0, is_alone=True)
    asked = (SurveyReachability("eth0", PEERS, 1000),)
    assert isolation.start_due_surveys(0, ("eth0",), plugged) == asked
    assert not isolation.start_due_surveys(1, ("eth0",), plugged)
    isolation.on_network_changed(2, plugged, pulled)
    assert isolation.start_due_surveys(2, ("eth0",), pulled) == asked
    isolation.on_network_changed(3, pulled, plugged)
    assert isolation.start_due_surveys(3, ("eth0",), plugged) == asked
    assert isolation.is_link_settling("eth0")
    isolation.on_reachability_result(4, ReachabilitySurveyDone("eth0", (), PEERS), ())
    assert not isolation.is_link_settling("eth0")
    isolation.check()


def test_takeover_is_not_delayed_on_a_link_that_was_already_up() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.give(MajorityChanged(is_alone=True))
    rig.operate("start")
    rig.run(200 * MS)
    assert rig.is_up


@pytest.mark.parametrize("is_alone", [True, False])
def test_address_is_removed_if_its_connected_network_disappears(*, is_alone: bool) -> None:
    rig = holding()
    rig.give(MajorityChanged(is_alone=is_alone))
    rig.routes = ()
    rig.tell_network()
    rig.run(900 * MS)
    assert rig.is_up, "a network manager may be at work"
    rig.run(600 * MS)
    assert not rig.is_up
    assert "did the host lose its own address there?" in rig.changed[-1].reason
    rig.run(10 * S)
    assert not rig.is_up
    rig.routes = ROUTES
    rig.tell_network()
    rig.run(3 * S)
    assert rig.is_up


def test_address_stays_up_if_the_connected_route_disappears_briefly() -> None:
    rig = holding()
    for _ in range(3):
        for routes in ((), ROUTES):
            rig.routes = routes
            rig.tell_network()
            rig.run(800 * MS)
    assert rig.is_up
    assert not rig.changed


def test_address_with_an_explicit_nic_stays_up_without_a_connected_route() -> None:
    rig = FailoverIpRig()
    rig.routes = ()
    rig.operate("start", (*SEED, ("nic", "eth0")))
    rig.run(4 * S)
    rig.tell_network()
    rig.run(5 * S)
    assert rig.is_up


def test_start_on_an_isolated_node_reports_degraded_and_can_be_stopped() -> None:
    rig = cut_off()
    run = rig.operate("start")
    assert rig.done[run].rc == 190
    stop = rig.operate("stop")
    rig.run(5 * MS)
    assert rig.done[stop].rc == 0
    assert rig.done[stop].reason, "it had nothing to hand over"
    rig.run(10 * S)
    assert not rig.surveys, "nothing to ask for any more"


# ---- interrupted at every step --------------------------------------------------------------------------------------

INTERRUPTIONS: dict[str, Callable[[FailoverIpRig], object]] = {
    "healed": lambda rig: setattr(rig, "cut", False),
    "views met": lambda rig: rig.give(MajorityChanged(is_alone=False)),
    "stopped": lambda rig: rig.operate("stop"),
    "started": lambda rig: rig.operate("start"),
    "revoked": lambda rig: rig.give(AddressesRevoked("this node leaves the cluster")),
    "confirmation lost": lambda rig: setattr(rig, "confirming", False),
    "link lost": lambda rig: rig.set_link(carrier=False),
    "interface gone": lambda rig: rig.set_link(index=0),
    "frozen": lambda rig: setattr(rig, "frozen", True),
    "reborn": reborn,
}
AT_MS = [0, 1, 20, 500, 999, 1000, 1001, 1002, 1290, 1310, 1400, 3000]


@pytest.mark.parametrize("how", sorted(INTERRUPTIONS))
@pytest.mark.parametrize("after_ms", AT_MS)
def test_isolated_node_drops_its_ip_despite_other_events_unless_the_split_ends_in_time(how: str, after_ms: int) -> None:
    rig = holding()
    rig.cut = True
    rig.give(MajorityChanged(is_alone=True))
    rig.run(after_ms * MS)
    INTERRUPTIONS[how](rig)
    rig.confirming &= how != "revoked"
    if how == "reborn":
        rig.give(MajorityChanged(is_alone=True))
    rig.run(7 * S)
    if how == "frozen":
        assert not rig.is_up
        rig.frozen = False
        rig.run(3 * S)
    may_be_up = {"healed": True, "views met": after_ms < 1000}
    assert rig.is_up is may_be_up.get(how, False)


@pytest.mark.slow
@pytest.mark.parametrize("how", sorted(INTERRUPTIONS))
@pytest.mark.parametrize("after_ms", [0, 1, 150, 299, 300, 301, 320, 340, 361, 381, 382, 500, 1500])
def test_events_during_the_restore_of_a_suspended_ip_leave_it_up_only_if_that_is_safe(how: str, after_ms: int) -> None:
    rig = cut_off()
    rig.cut = False
    rig.run(after_ms * MS)
    was_up = rig.is_up
    INTERRUPTIONS[how](rig)
    rig.confirming &= how != "revoked"
    if how == "reborn":
        rig.give(MajorityChanged(is_alone=True))
    rig.run(10 * S)
    if how == "frozen":
        assert not rig.is_up
        rig.frozen = False
        rig.run(3 * S)
        return
    if how in ("healed", "started"):
        assert rig.is_up
    elif how in ("views met", "reborn"):
        assert rig.is_up is was_up
    else:
        assert not rig.is_up


# ---- limits ---------------------------------------------------------------------------------------------------------


def test_reachability_check_asks_only_the_most_recently_seen_neighbours() -> None:
    isolation = IsolationCheck(PEERS)
    isolation.on_split_possibility_changed(0, is_alone=True)
    network = NetworkState(routes=(Route("172.16.0.0/24", "eth0", 0),))
    assert isolation.start_due_surveys(0, ("eth0", "eth1"), network) == (
        SurveyReachability("eth0", PEERS, 1000),
        SurveyReachability("eth1", PEERS, 1000),
    )
    crowd = tuple(Neighbour(f"172.16.1.{n}", CLIENT, 500 - n) for n in range(200))
    isolation.on_reachability_result(S, ReachabilitySurveyDone("eth0", crowd, ()), (VIP,))
    isolation.check()
    assert isolation.result("eth0") is ReachabilityResult.CUT_OFF
    (again,) = isolation.start_due_surveys(S, ("eth0",), network)
    assert again == SurveyReachability("eth0", tuple(f"172.16.1.{n}" for n in range(199, 199 - SURVEYED_NEIGHBOURS_MAX, -1)), 300)
    assert isolation.cut_off_reason("eth0").text.endswith(
        "neither 172.16.1.199, 172.16.1.198, 172.16.1.197, 172.16.1.196, ... nor any other node answers there"
    )


def test_reachability_result_that_arrives_after_the_split_has_ended_is_ignored() -> None:
    isolation = IsolationCheck()
    isolation.on_split_possibility_changed(0, is_alone=True)
    isolation.start_due_surveys(0, ("eth0",), NetworkState())
    isolation.on_split_possibility_changed(0, is_alone=False)
    isolation.on_reachability_result(S, ReachabilitySurveyDone("eth0", (CLIENT_SEEN,), ()), ())
    isolation.check()
    assert isolation.result("eth0") is ReachabilityResult.UNKNOWN


def test_suspending_an_ip_does_not_delete_its_stored_parameters() -> None:
    rig = cut_off()
    assert rig.remembered == {"vip": SEED}


# ---- a survivor whose membership lease expires ----------------------------------------------------------------------


def test_isolated_node_restores_its_address_once_its_membership_lease_is_renewed_again() -> None:
    rig = holding()
    rig.give(MajorityChanged(is_alone=True))
    rig.confirming = False
    rig.run(3 * S)
    assert not rig.is_up, "nothing is held beyond the evidence"
    assert [e.rc for e in rig.changed] == [190], "degraded, not failed: there is no other node to go to"
    rig.confirming = True
    rig.run(3 * S)
    assert rig.is_up


def test_node_with_a_majority_suspends_its_ip_when_its_membership_lease_expires() -> None:
    rig = holding()
    rig.confirming = False
    rig.run(3 * S)
    assert not rig.is_up
    assert [e.rc for e in rig.changed] == [190]
