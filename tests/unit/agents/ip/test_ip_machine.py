"""Tests for the failover IP state machine, with a simulated kernel, neighbours and cluster layer in virtual time."""

from __future__ import annotations

import pytest

from standfast.agents.ip.failover_ips import FailoverIps
from standfast.agents.ip.ip_effects import (
    AddressesRevoked,
    ArpOrNdpFrameReceived,
    LeaveAddressesUp,
    MajorityChanged,
    MayHoldAddressesUntil,
    Neighbour,
    NetworkChanged,
    NetworkState,
    ReadNetworkState,
    RestartAddressAnnouncements,
    Route,
    RunIpOperation,
    UnmanagedResourcesChanged,
)
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.exit_reasons import ReasonCode
from standfast.base.operations import NativeOperationDone, NativeResourceStateChanged
from tests.unit.agents.ip.ip_rig import CHECKED, FOREIGN, MS, PEER, PEERS, SEED, VIP, VIP6, FailoverIpRig, S, reborn

# ---- normal operation -----------------------------------------------------------------------------------------------


def test_start_probes_eight_times_then_adds_and_announces_the_address() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.operate("start")
    rig.run(500 * MS)
    assert rig.log == [
        *(f"{at}: ask" for at in (10, 20, 30, 40, 50, 60, 70, 80)),
        "90: put 172.16.0.100/32 on eth0",
        "90: announce",
        "90: done 0",
        "140: announce",
        "240: announce",
        "490: announce",
    ]


def test_gratuitous_arp_is_sent_at_growing_intervals_and_then_every_fifteen_seconds() -> None:
    rig = FailoverIpRig().started()
    first = rig.announced[0]
    rig.run(45 * S)
    assert [(at - first) // MS for at in rig.announced] == [0, 50, 150, 400, 1100, 2500, 5000, 11000, 11200, 11400, 26400, 41400]


def test_monitor_sends_the_configured_number_of_gratuitous_arps() -> None:
    rig = FailoverIpRig().started()
    rig.run(13 * S)
    before = len(rig.announced)
    run = rig.operate("monitor")
    rig.run(2 * S)
    assert rig.done[run].rc == 0
    assert len(rig.announced) - before == 5


def test_gratuitous_arp_series_restarts_after_a_partition_heals() -> None:
    rig = FailoverIpRig().started()
    rig.run(30 * S)
    before, begin = len(rig.announced), rig.now
    rig.give(RestartAddressAnnouncements())
    rig.run(3 * S)
    assert [(at - begin) // MS for at in rig.announced[before:]] == [0, 50, 150, 400, 1100, 2500]


def test_start_after_a_handover_adds_the_address_without_probing() -> None:
    rig = FailoverIpRig()
    rig.run(1010 * MS)
    rig.operate("start", handover=True)
    rig.run(5 * MS)
    assert rig.log == ["1010: put 172.16.0.100/32 on eth0", "1010: announce", "1010: done 0", "1010: ask"]


def test_start_of_a_held_address_succeeds_without_changes() -> None:
    rig = FailoverIpRig().started()
    run = rig.operate("start")
    assert rig.done[run].rc == 0
    assert rig.log == [f"{rig.now / MS:g}: done 0"]


def test_address_stays_up_until_a_stop_removes_it_from_every_interface() -> None:
    rig = FailoverIpRig().started()
    rig.run(20 * S)
    assert rig.is_up
    rig.up[("eth0", VIP, 24)] = None
    rig.up[("eth1", VIP, 32)] = None
    rig.log.clear()
    assert rig.connections
    run = rig.operate("stop")
    assert not rig.connections, "their clients are told"
    assert run not in rig.done, "answered before the proof"
    rig.run(5 * MS)
    assert rig.done[run] == NativeOperationDone(run, 0, "")
    assert not rig.is_up
    assert not rig.remembered
    assert sum("drop" in line for line in rig.log) == 3


def test_stop_removes_an_ip_that_was_added_outside_the_cluster() -> None:
    rig = FailoverIpRig()
    rig.up[("eth0", VIP, 24)] = None
    rig.run(10 * MS)
    run = rig.operate("stop")
    rig.run(5 * MS)
    assert rig.done[run].rc == 0
    assert not rig.is_up


def test_stop_of_an_absent_ip_succeeds_without_resetting_connections() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    run = rig.operate("stop")
    rig.run(5 * MS)
    assert rig.done[run] == NativeOperationDone(run, 0, f"{VIP} was not on this node")
    assert rig.connections


@pytest.mark.parametrize("removal", ["stop", "revocation", "suspension"])
def test_stop_resets_no_connections_once_the_address_is_being_removed(removal: str) -> None:
    """The stop arrives before the kernel has reported the removal, so the last known network state still has the address."""
    rig = FailoverIpRig().started()
    if removal == "stop":
        rig.operate("stop")
    elif removal == "revocation":
        rig.give(AddressesRevoked("out of quorum"))
    else:
        rig.give(MajorityChanged(is_alone=True))
        rig.set_link(carrier=False)
    assert not rig.is_up
    rig.connections.add(VIP)

    run = rig.operate("stop")
    rig.run(5 * MS)

    assert rig.done[run] == NativeOperationDone(run, 0, "")
    assert rig.connections == {VIP}


def test_stop_fails_if_another_program_keeps_adding_the_address() -> None:
    rig = FailoverIpRig().started()
    rig.stubborn = True
    run = rig.operate("stop")
    rig.run(2 * S)
    assert rig.done[run].rc == 1
    assert "172.16.0.100/32 on eth0" in rig.done[run].reason


def test_stop_removes_the_address_even_if_its_netmask_parameter_is_invalid() -> None:
    rig = FailoverIpRig().started()
    run = rig.operate("stop", (("ip", VIP), ("cidr_netmask", "nonsense")))
    rig.run(5 * MS)
    assert rig.done[run].rc == 0
    assert not rig.is_up


def test_monitor_and_probe_report_running_only_between_start_and_stop() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    assert rig.done[rig.operate("monitor", probe=True)].rc == 7
    rig.started()
    assert rig.done[rig.operate("monitor", probe=True)].rc == 0
    assert rig.done[rig.operate("monitor")].rc == 0
    rig.operate("stop")
    rig.run(5 * MS)
    assert rig.done[rig.operate("monitor")].rc == 7


def test_ipv6_address_without_cidr_netmask_gets_the_prefix_length_of_its_network() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    run = rig.operate("start", (("ip", "FD00:0::100"),))
    rig.run(100 * MS)
    assert rig.done[run].rc == 0
    assert ("eth0", VIP6, 64) in rig.up


@pytest.mark.parametrize("is_handover", [True, False])
def test_start_replaces_the_same_ipv6_address_if_it_is_up_with_another_prefix_length(is_handover: bool) -> None:
    rig = FailoverIpRig()
    rig.up[("eth0", VIP6, 128)] = None
    rig.run(10 * MS)
    run = rig.operate("start", (("ip", VIP6), ("cidr_netmask", "64")), handover=is_handover)
    rig.run(3 * S)
    assert rig.done[run].rc == 0, rig.done[run]
    assert list(rig.up) == [("eth0", VIP6, 64)]


def test_changed_prefix_length_of_a_held_ipv6_address_is_restored() -> None:
    rig = FailoverIpRig().started((("ip", VIP6), ("cidr_netmask", "64")))
    rig.up = {("eth0", VIP6, 128): None}
    rig.give(NetworkChanged(NetworkState()))
    rig.run(3 * S)
    assert list(rig.up) == [("eth0", VIP6, 64)]
    assert not rig.changed


def test_ipv6_address_renewal_leaves_the_prefix_route_alone_if_another_address_needs_it() -> None:
    """A SLAAC address may appear after the failover IP. A renewal must not make their shared route expire with the lease."""
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.operate("start", (("ip", "fd01::100"), ("cidr_netmask", "64"), ("nic", "eth0")))
    rig.run(3 * S)
    assert not rig.puts[-1].noprefixroute, "it is the only one: it brings the route"
    rig.up[("eth0", "fd01::ff:fe00:1", 64)] = None
    rig.tell_network()
    rig.run(3 * S)
    assert rig.puts[-1].noprefixroute
    del rig.up[("eth0", "fd01::ff:fe00:1", 64)]
    rig.tell_network()
    rig.run(3 * S)
    assert not rig.puts[-1].noprefixroute


def test_preferred_lifetime_runs_out_although_the_address_is_renewed() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.operate("start", (("ip", "fd01::100"), ("cidr_netmask", "64"), ("nic", "eth0"), ("preferred_lft", "8")))
    rig.run(20 * S)
    preferred_s = [put.preferred_s for put in rig.puts]
    assert preferred_s == sorted(preferred_s, reverse=True)
    assert (preferred_s[0], preferred_s[-1]) == (rig.puts[0].valid_s, 0)
    rig.give(UnmanagedResourcesChanged(("vip",)))
    rig.run(S)
    assert (rig.puts[-1].valid_s, rig.puts[-1].preferred_s) == (None, 0)


@pytest.mark.parametrize(("metric", "adds_route"), [(256, True), (400, False)])
@pytest.mark.parametrize("lease", [(), (("lease", "0"),)])
def test_ipv6_address_adds_no_route_beside_one_with_the_metric_of_the_host(metric: int, adds_route: bool, lease: tuple) -> None:
    rig = FailoverIpRig()
    rig.routes = (*rig.routes, Route("fd01::/64", "eth0", metric))
    rig.tell_network()
    rig.run(10 * MS)
    rig.operate("start", (("ip", "fd01::100"), *lease))
    rig.run(3 * S)
    rig.give(UnmanagedResourcesChanged(("vip",)))
    rig.run(S)
    assert rig.puts[-1].valid_s is None
    assert {put.noprefixroute for put in rig.puts} == {not adds_route}


def test_address_operation_is_answered_only_after_the_network_state_has_been_read() -> None:
    ips = FailoverIps()
    assert ips.step(0, RunIpOperation(1, "vip", "monitor", SEED, 20_000, probe=True)) == (ReadNetworkState(),)
    assert NativeOperationDone(1, 7, f"{VIP} is not on this node") in ips.step(1, NetworkChanged(NetworkState()))


# ---- another host has the address -----------------------------------------------------------------------------------


def test_start_waits_until_the_old_holder_stops_answering() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.stranger_until = 2 * S
    run = rig.operate("start")
    rig.run(4 * S)
    assert rig.done[run].rc == 0
    puts = [line for line in rig.log if "put" in line]
    assert len(puts) == 1
    assert 2000 < float(puts[0].split(":")[0]) < 2250, "eight unanswered probes after the last answer"


def test_address_probe_timer_that_fires_early_is_set_again() -> None:
    ips = FailoverIps()
    ips.step(0, NetworkChanged(FailoverIpRig().state()))
    ips.step(0, MayHoldAddressesUntil(10 * S))
    assert SetTimer(10 * MS) in ips.step(0, RunIpOperation(1, "vip", "start", SEED, 20_000))
    assert ips.step(10 * MS - 1, TimerFired()) == (SetTimer(10 * MS),)


def test_start_reports_a_foreign_host_before_its_timeout_even_if_the_lease_is_long() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.stranger_until = 1000 * S
    run = rig.operate("start", (*SEED, ("lease", "10")))
    rig.run(19_500 * MS)
    assert "in use by 02:00:00:00:00:ff" in rig.done[run].reason
    assert not rig.is_up


def test_start_fails_without_announcing_if_a_foreign_host_has_the_address() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.stranger_until = 1000 * S
    run = rig.operate("start")
    rig.run(10 * S)
    assert rig.done[run].rc == 1
    assert "in use by 02:00:00:00:00:ff" in rig.done[run].reason
    assert 8500 < float(rig.log[-1].split(":")[0]) < 8700
    assert not rig.announced
    assert not any("put" in line for line in rig.log)


def test_start_succeeds_if_arp_replies_for_the_ip_come_only_from_a_switch() -> None:
    """With EVPN ARP suppression the switch replies for a dead host, but a probe sent to the host itself gets no answer."""
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.switch_until = 1000 * S
    run = rig.operate("start")
    rig.run(300 * MS)
    assert rig.done[run].rc == 0
    assert rig.is_up


@pytest.mark.parametrize(("says", "rc"), [(PEER, 0), (FOREIGN, 1)])
def test_start_waits_for_the_peers_ip_to_expire_if_arp_replies_may_come_from_a_switch(says: bytes, rc: int) -> None:
    """OVN before 24.09 answers every ARP request itself.

    A peer that sends no echo reply for longer than any lease is dead. A host outside the cluster may just be blocking ICMP.
    """
    rig = FailoverIpRig()
    rig.known = (Neighbour(PEERS[0], PEER, 0),)
    rig.run(10 * MS)
    rig.switch_until, rig.switch_says, rig.switch_answers_all = 1000 * S, says, True
    run = rig.operate("start")
    rig.run(6_400 * MS)
    assert run not in rig.done
    assert not rig.is_up
    rig.run(3 * S)
    assert rig.done[run].rc == rc


def test_routine_announcement_of_a_firewalled_peer_does_not_restart_the_wait_for_its_echo() -> None:
    rig = FailoverIpRig()
    rig.known = (Neighbour(PEERS[0], PEER, 0),)
    rig.run(10 * MS)
    rig.switch_until, rig.switch_says, rig.switch_answers_all = 1000 * S, PEER, True
    run = rig.operate("start")
    rig.run(6_400 * MS)
    for _ in range(8):
        rig.give(ArpOrNdpFrameReceived("eth0", VIP, PEER, "announcement"))
        rig.run(50 * MS)
    assert rig.done[run].rc == 0


def test_missing_echo_proves_nothing_on_an_interface_from_which_no_ping_can_be_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.unit.agents.ip.ip_rig.STATICS", ())
    rig = FailoverIpRig()
    rig.known = (Neighbour(PEERS[0], PEER, 0),)
    rig.run(10 * MS)
    rig.switch_until, rig.switch_says, rig.switch_answers_all = 1000 * S, PEER, True
    run = rig.operate("start")
    rig.run(9 * S)
    assert "still answers for it" in rig.done[run].reason
    assert not rig.puts


def test_proxy_arp_gateway_does_not_count_as_a_holder() -> None:
    """A real holder is still detected next to a gateway that does proxy ARP."""
    gateway = bytes.fromhex("0200000000fe")
    for stranger_s, rc in ((0, 0), (1000, 1)):
        rig = FailoverIpRig()
        rig.gateway, rig.switch_says, rig.switch_answers_all, rig.switch_until = gateway, gateway, True, 1000 * S
        rig.run(10 * MS)
        rig.stranger_until = stranger_s * S
        run = rig.operate("start")
        rig.run(9 * S)
        assert rig.done[run].rc == rc


def test_start_is_blocked_if_another_node_announces_the_ip_after_not_answering_probes() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.switch_until = 1000 * S
    run = rig.operate("start")
    rig.run(180 * MS)
    rig.give(ArpOrNdpFrameReceived("eth0", VIP, PEER, "announcement"))
    rig.run(60 * MS)
    assert run not in rig.done, "it was silent when it was asked, and has the address now"


def test_failover_ip_is_re_added_if_it_has_become_the_primary_address_of_the_interface() -> None:
    """`netplan apply` and `networkctl reconfigure` briefly remove the host's own address, so the failover IP becomes primary."""
    rig = FailoverIpRig().started((("ip", VIP), ("cidr_netmask", "24")))
    rig.is_reconfigured = True
    rig.give(NetworkChanged(NetworkState()))
    rig.run(100 * MS)
    assert [line.partition(": ")[2] for line in rig.log[:2]] == [f"drop {VIP}/24 on eth0", f"put {VIP}/24 on eth0"]
    assert rig.is_up


def test_two_hosts_claiming_the_address_cause_no_storm_of_arp_requests() -> None:
    """If each reply triggered a probe of the other host, requests would be sent as fast as the network allows."""
    rig = FailoverIpRig().started()
    rig.stranger_until, rig.switch_until, rig.switch_answers_all = 1000 * S, 1000 * S, True
    rig.give(ArpOrNdpFrameReceived("eth0", VIP, FOREIGN, "reply"))
    rig.run(S)
    assert sum("ask" in line for line in rig.log) < 10


def test_start_fails_on_time_even_if_another_host_keeps_announcing_the_address() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    run = rig.operate("start")
    for step in range(1000):
        rig.at(step * 10 * MS, ArpOrNdpFrameReceived("eth0", VIP, FOREIGN, "announcement"))
    rig.run(9 * S)
    assert rig.done[run].rc == 1


def test_node_with_the_lower_mac_gets_the_address_if_two_nodes_probe_for_it_at_once() -> None:
    lower = bytes(6)[:5] + b"\x01"
    for mac, taken in ((lower, False), (FOREIGN, True)):
        rig = FailoverIpRig()
        rig.run(10 * MS)
        rig.operate("start")
        rig.at(15 * MS, ArpOrNdpFrameReceived("eth0", VIP, mac, "probe"))
        rig.run(85 * MS)
        assert rig.is_up is taken


@pytest.mark.parametrize("asked", range(1, 9))
def test_address_probing_starts_over_if_the_process_is_paused_in_the_middle(asked: int) -> None:
    """The pause is shorter than the membership lease. Meanwhile another node probes, gets no reply and takes the address."""
    rig = FailoverIpRig()
    rig.confirmation(20 * S)
    rig.run(10 * MS)
    rig.operate("start")
    rig.run((10 * asked - 5) * MS)
    rig.stranger_until = 60 * S
    rig.now += 900 * MS  # the timer fires before any pending frame is read
    rig.run(300 * MS)
    assert not rig.is_up


def test_start_eventually_adds_the_ip_even_if_every_timer_fires_late() -> None:
    rig = FailoverIpRig()
    rig.confirmation(60 * S)
    rig.run(10 * MS)
    rig.operate("start")
    for _ in range(16):
        rig.now += 300 * MS
        rig.run(0)
    assert rig.is_up


def test_start_is_blocked_by_a_host_that_answers_only_one_arp_probe_in_eight() -> None:
    """Seven of every eight probes or replies are lost, but the remaining reply still shows that the address is in use."""
    rig = FailoverIpRig()
    rig.run(10 * MS)
    run = rig.operate("start")
    for after_ms in (70, *[110] * 40):
        rig.run(after_ms * MS)
        rig.give(ArpOrNdpFrameReceived("eth0", VIP, FOREIGN, "reply"))
    assert not rig.is_up
    rig.run(210 * MS)
    assert rig.done[run].rc == 0, "and seven more in a row have no answer: it has gone"


def test_monitor_reports_a_conflicting_mac_only_while_that_host_claims_the_ip() -> None:
    rig = FailoverIpRig()
    rig.stranger_until = 200 * S
    rig.run(2 * S)
    rig.operate("start", handover=True)
    said = []
    for _ in range(30):
        rig.run(10 * S)
        run = rig.operate("monitor")
        said.append(rig.done[run].reason)
    assert set(said[:20]) == {"also claimed by 02:00:00:00:00:ff"}
    assert (said[-1], rig.is_up) == ("", True)


def test_holder_defends_its_ip_once_and_reports_a_conflict_if_a_host_keeps_claiming_it() -> None:
    rig = FailoverIpRig().started()
    rig.run(12 * S)
    before = len(rig.announced)
    for _ in range(20):
        rig.give(ArpOrNdpFrameReceived("eth0", VIP, FOREIGN, "announcement"))
        rig.run(100 * MS)
    assert len(rig.announced) - before == 1
    assert rig.told == ["ip.claimed", "ip.conflict"]
    assert rig.is_up, "never dropped for a frame"
    run = rig.operate("monitor")
    assert "02:00:00:00:00:ff" in rig.done[run].reason
    rig.give(ArpOrNdpFrameReceived("eth0", VIP, FOREIGN, "probe"))
    assert rig.told == ["ip.claimed", "ip.conflict"], "asking is no claim"


# ---- losing the address ---------------------------------------------------------------------------------------------


def test_address_is_removed_when_the_confirmed_membership_expires() -> None:
    rig = FailoverIpRig().started()
    rig.confirming = False
    rig.run(3 * S)
    assert not rig.is_up
    assert [c.rc for c in rig.changed] == [190]
    assert "has not confirmed" in rig.changed[0].reason
    assert float(rig.log[-2].split(":")[0]) == rig.until / MS


@pytest.mark.parametrize("pause_ms", [5_100, 8_000, 60_000])
def test_address_that_another_host_took_during_a_freeze_is_not_added_again(pause_ms: int) -> None:
    rig = FailoverIpRig().started()
    rig.stranger_until = 10**12
    rig.frozen = True
    rig.run(pause_ms * MS)
    assert not rig.is_up, "the kernel drops it without us"
    rig.frozen = False
    rig.log.clear()
    rig.run(20 * S)
    assert not any("put" in line or "announce" in line for line in rig.log)
    assert "this node was paused for" in rig.changed[0].reason


@pytest.mark.parametrize("pause_ms", [2_100, 9_000])
def test_address_that_nobody_took_during_a_freeze_returns_without_a_failure(pause_ms: int) -> None:
    rig = FailoverIpRig().started()
    rig.frozen = True
    rig.run(pause_ms * MS)
    rig.frozen = False
    monitor = rig.operate("monitor")
    rig.run(200 * MS)
    assert rig.is_up
    assert {rig.done[monitor].rc, *(change.rc for change in rig.changed)} == {0}


def test_address_that_stays_down_after_a_freeze_is_reported_with_the_code_that_spares_a_fail_count() -> None:
    rig = FailoverIpRig().started()
    rig.stranger_until, rig.frozen = 10**12, True
    rig.run(9 * S)
    rig.frozen = False
    rig.run(S)
    rig.give(MajorityChanged(is_alone=False))
    rig.run(30 * S)
    assert (rig.changed[-1].rc, rig.changed[-1].reason_codes) == (7, (ReasonCode.LEASE_ENDED,))


def test_ip_that_expired_during_a_process_freeze_is_not_simply_renewed() -> None:
    """This is the worst order of events: the membership is renewed before the expiry of the address is noticed."""
    rig = FailoverIpRig().started()
    rig.now += 10 * S
    rig.up.clear()
    rig.confirmation(rig.now + 2 * S)
    rig.run(79 * MS)
    assert not rig.is_up
    assert sum(line.endswith("ask") for line in rig.log) == 8


def test_address_stays_up_if_the_process_freezes_for_less_than_a_second() -> None:
    rig = FailoverIpRig().started()
    rig.now += 800 * MS
    rig.run(5 * S)
    assert rig.is_up
    assert not rig.changed


def test_address_with_unlimited_lifetime_is_still_removed_when_the_membership_expires() -> None:
    rig = FailoverIpRig().started((*SEED, ("lease", "0")))
    assert list(rig.up.values()) == [None]
    rig.run(10 * S)
    assert rig.is_up
    rig.confirming = False
    rig.run(2 * S)
    assert not rig.is_up


def test_address_is_removed_at_once_when_quorum_is_lost() -> None:
    rig = FailoverIpRig().started()
    rig.confirming = False
    rig.give(AddressesRevoked("quorum was lost"))
    assert not rig.is_up
    assert rig.changed == [NativeResourceStateChanged("vip", 7, "quorum was lost")]


def test_unmanaged_address_stays_up_after_its_node_leaves_the_cluster() -> None:
    rig = FailoverIpRig().started()
    rig.confirming = False
    rig.give(LeaveAddressesUp(("other", "vip")))
    rig.give(AddressesRevoked("this node leaves the cluster"))
    rig.run(60 * S)
    assert list(rig.up.values()) == [None]
    assert not rig.changed
    assert not rig.remembered
    rig.confirming = True
    rig.run(1 * S)
    rig.operate("monitor")
    rig.run(1 * S)
    assert rig.is_up
    assert None not in rig.up.values()


def test_ip_of_a_managed_resource_is_removed_when_the_node_leaves_the_cluster() -> None:
    rig = FailoverIpRig().started()
    rig.give(LeaveAddressesUp(("other",)))
    rig.give(AddressesRevoked("this node leaves the cluster"))
    assert not rig.is_up


def test_deleted_address_is_restored_at_once() -> None:
    rig = FailoverIpRig().started()
    rig.run(15 * S)
    rig.log.clear()
    rig.delete()
    at = f"{rig.now / MS:g}"
    assert rig.log == [f"{at}: put 172.16.0.100/32 on eth0", f"{at}: announce"]
    assert rig.told == ["ip.deleted"]
    assert rig.is_up


def test_ip_is_restored_without_a_failure_even_if_netplan_deletes_it_every_second() -> None:
    rig = FailoverIpRig().started()
    for _ in range(20):
        for _ in range(4):
            rig.run(25 * MS)
            rig.delete()
        rig.run(900 * MS)
    assert rig.is_up
    assert not rig.changed
    assert rig.told == ["ip.deleted"] * 5


def test_failover_ip_is_given_up_if_another_program_keeps_deleting_it() -> None:
    rig = FailoverIpRig().started()
    for _ in range(51):
        rig.run(30 * MS)
        rig.delete()
    rig.run(100 * MS)
    assert not rig.is_up
    assert rig.changed[0].rc == 7
    assert "something keeps deleting 172.16.0.100 from eth0: 51 times in 10 s" in rig.changed[0].reason


@pytest.mark.parametrize(
    ("more", "reason"),
    [
        ({"carrier": False}, "interface eth0 has no carrier: its cable or switch port is down"),
        ({"is_up": False}, "interface eth0 is down (ip link set eth0 up)"),
        ({"index": 0}, "interface eth0 is gone"),
    ],
)
def test_link_check_removes_the_address_and_reports_a_failure(more: dict[str, bool | int], reason: str) -> None:
    rig = FailoverIpRig().started(CHECKED)
    rig.set_link(**more)
    assert rig.changed == [NativeResourceStateChanged("vip", 7, reason, (ReasonCode.CUT_OFF,))]
    assert not rig.is_up


def test_ip_stays_up_on_carrier_loss_if_check_link_status_is_false() -> None:
    rig = FailoverIpRig().started((*SEED, ("check_link_status", "false")))
    rig.set_link(carrier=False)
    rig.run(5 * S)
    assert rig.is_up


# ---- failing starts -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("parameters", "rc", "words"),
    [
        ((), 6, "parameter ip is missing"),
        (
            (("ip", "10.9.9.9"),),
            5,
            "no interface for 10.9.9.9: no connected network contains it: there are 172.16",
        ),
        ((("ip", VIP), ("nic", "eth7")), 5, "there is no interface eth7: there are eth0"),
        ((("ip", VIP), ("mac", "01:00:00:00:00:01")), 6, "parameter mac"),
    ],
)
def test_start_with_invalid_parameters_fails_with_a_matching_ocf_code_and_exit_reason(
    parameters: tuple[tuple[str, str], ...], rc: int, words: str
) -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    run = rig.operate("start", parameters)
    assert rig.done[run].rc == rc
    assert words in rig.done[run].reason


def test_start_with_a_link_check_fails_on_an_interface_without_carrier() -> None:
    rig = FailoverIpRig()
    rig.run(10 * MS)
    rig.set_link(carrier=False)
    run = rig.operate("start", CHECKED)
    assert rig.done[run].rc == 5
    assert "no carrier" in rig.done[run].reason


def test_start_waits_for_a_confirmed_membership_before_probing() -> None:
    rig = FailoverIpRig(confirming=False)
    rig.run(10 * MS)
    run = rig.operate("start")
    rig.run(1 * S)
    assert rig.log == []
    rig.confirming, rig.next_confirmation = True, rig.now
    rig.run(100 * MS)
    assert rig.done[run].rc == 0


def test_start_fails_if_the_membership_is_never_confirmed() -> None:
    rig = FailoverIpRig(confirming=False)
    rig.run(10 * MS)
    run = rig.operate("start")
    rig.run(9 * S)
    assert run not in rig.done, "a starved node may be confirmed in a moment, and a failed start bans it"
    rig.run(2 * S)
    assert rig.done[run].rc == 1
    assert "does not confirm this node's membership" in rig.done[run].reason


def test_start_fails_if_the_kernel_refuses_the_address() -> None:
    rig = FailoverIpRig()
    rig.deaf = True
    rig.run(10 * MS)
    run = rig.operate("start")
    rig.run(1 * S)
    assert rig.done[run] == NativeOperationDone(run, 4, "Operation not permitted")


def test_second_resource_with_the_same_address_fails_to_start() -> None:
    rig = FailoverIpRig().started()
    rig.give(RunIpOperation(99, "other", "start", SEED, 20_000, namesakes=("vip",)))
    assert rig.done[99].rc == 6
    assert "vip" in rig.done[99].reason


def test_stop_leaves_the_ip_up_if_another_resource_with_the_same_ip_holds_it() -> None:
    rig = FailoverIpRig().started()
    for run, action in enumerate(("monitor", "stop", "monitor"), 90):
        rig.give(RunIpOperation(run, "other", action, SEED, 20_000, namesakes=("vip",)))
        rig.run(1 * S)
    assert rig.is_up
    assert [rig.done[run].rc for run in (90, 91, 92)] == [0, 0, 0]
    assert rig.done[91].reason, "no handover"
    assert rig.ips.held() == ("vip",)


@pytest.mark.parametrize("action", ["start", "monitor", "stop"])
def test_address_of_a_deleted_resource_is_taken_over_by_a_new_resource_with_the_same_ip(action: str) -> None:
    rig = FailoverIpRig().started()
    rig.log.clear()
    rig.give(RunIpOperation(99, "new", action, SEED, 20_000))
    rig.run(1 * S)
    assert rig.done[99].rc == 0
    assert rig.ips.held() == (() if action == "stop" else ("new",))
    assert list(rig.remembered) == ([] if action == "stop" else ["new"])
    assert rig.is_up == (action != "stop")


def test_ip_kept_up_for_a_renamed_resource_is_removed_if_that_resource_never_starts() -> None:
    rig = FailoverIpRig().started()
    rig.give(RunIpOperation(99, "vip", "stop", SEED, 20_000, namesakes=("new",), heir="new"))
    rig.run(5 * S)
    assert rig.done[99].rc == 0
    assert rig.ips.held() == ("new",)
    rig.run(6 * S)
    assert not rig.is_up


# ---- after a restart of the manager ---------------------------------------------------------------------------------


def test_restarted_daemon_takes_charge_of_its_failover_ip_without_an_outage() -> None:
    rig = FailoverIpRig().started()
    rig.confirming = False
    rig = reborn(rig)
    rig.run(800 * MS)
    rig.confirming, rig.next_confirmation = True, rig.now
    rig.run(10 * S)
    assert rig.is_up
    assert not any("put" in line or "ends" in line for line in rig.log), rig.log
    assert rig.done[rig.operate("monitor", probe=True)].rc == 0
    run = rig.operate("start")
    assert rig.done[run].rc == 0
    rig.run(200 * S)
    assert rig.is_up


def test_restarted_daemon_does_not_add_back_an_ip_whose_lifetime_has_just_expired() -> None:
    """The kernel has removed the expired address, and the membership confirmation arrives before the netlink notification."""
    rig = FailoverIpRig().started()
    rig.confirming = False
    rig = reborn(rig)
    rig.now += 900 * MS
    rig.up.clear()
    rig.confirmation(rig.now + 1500 * MS)
    rig.run(1 * S)
    assert not rig.is_up
    assert not any("put" in line for line in rig.log)


def test_adopted_address_is_removed_without_a_confirmed_membership() -> None:
    rig = FailoverIpRig().started()
    rig.confirming = False
    rig = reborn(rig)
    rig.run(5 * S)
    assert not rig.is_up
    assert not rig.remembered


def test_ip_adopted_after_a_daemon_restart_is_removed_if_no_operation_claims_it() -> None:
    rig = FailoverIpRig().started()
    rig = reborn(rig)
    rig.run(130 * S)
    assert not rig.is_up
    assert "did not ask for it" in rig.changed[0].reason


def test_start_after_a_daemon_restart_does_not_interrupt_an_address_that_is_still_up() -> None:
    rig = FailoverIpRig().started()
    rig.confirming = False
    rig = reborn(rig)
    run = rig.operate("start")
    rig.run(500 * MS)
    rig.confirming, rig.next_confirmation = True, rig.now
    rig.run(500 * MS)
    assert rig.done[run].rc == 0
    assert not any("drop" in line or "ends" in line for line in rig.log)


def test_monitor_adopts_an_address_left_by_the_shell_agent_and_gives_it_a_limited_lifetime() -> None:
    rig = FailoverIpRig()
    rig.up[("eth0", VIP, 24)] = None
    rig.run(10 * MS)
    assert rig.done[rig.operate("monitor", probe=True)].rc == 0
    assert rig.up[("eth0", VIP, 24)] is None, "a probe changes nothing"
    assert rig.done[rig.operate("monitor")].rc == 0
    rig.run(1 * S)
    assert rig.up[("eth0", VIP, 24)] is not None, "leased from now on"
