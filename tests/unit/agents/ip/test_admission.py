"""When silence shows that an address is free: not after dropped frames, on a routed network, or under a one-way cut."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.agents.ip.ip_effects import ArpOrNdpFrameReceived, FramesMissed, MajorityChanged, OneWayCutChanged, PeerSuspected
from standfast.base.operations import Rc
from tests.unit.agents.ip.ip_rig import CLIENT, MS, PEER, SEED, STATICS, VIP, FailoverIpRig, S


def member():
    rig = FailoverIpRig()
    rig.living = {"172.16.0.200": CLIENT}
    rig.run(2 * S)
    return rig


def ms_until_up(rig, limit_ms=5_000):
    for waited_ms in range(0, limit_ms, 10):
        if rig.is_up:
            return waited_ms
        rig.run(10 * MS)
    return None


def test_address_is_added_only_after_a_whole_round_of_probes_without_a_dropped_frame():
    rig = member()
    rig.operate("start")
    for _ in range(20):
        rig.run(75 * MS)
        rig.give(FramesMissed("eth0"))
    assert 80 <= ms_until_up(rig) <= 90


def test_dropped_frame_voids_the_probes_that_were_sent_ahead_of_a_takeover():
    rig = member()
    rig.operate("monitor", probe=True)
    rig.give(PeerSuspected(is_suspect=True))
    rig.run(185 * MS)
    rig.give(FramesMissed("eth0"))
    rig.operate("start")
    assert ms_until_up(rig) >= 80


def test_start_on_a_node_that_keeps_dropping_frames_fails_before_its_timeout():
    rig = member()
    start = rig.operate("start")
    for _ in range(390):
        rig.run(50 * MS)
        rig.give(FramesMissed("eth0"))
    assert (rig.done[start].rc, rig.puts) == (Rc.NOT_INSTALLED, [])


@pytest.mark.parametrize(("kind", "expected_ms"), [("loopback", 6_500), ("dummy", 6_500), ("other subnet", 6_580), ("LAN", 80)])
def test_start_waits_for_the_old_lease_if_no_probe_can_reach_the_old_holder(kind, expected_ms):
    rig = FailoverIpRig()
    rig.link = replace(rig.link, mac=bytes(6) if kind == "loopback" else rig.link.mac, has_arp=kind != "dummy")
    rig.routes = () if kind == "other subnet" else rig.routes
    rig.run(2 * S)
    rig.operate("start", (*SEED, ("nic", "eth0")))
    assert ms_until_up(rig, 7_000) == expected_ms


@pytest.mark.parametrize(("own_prefix", "has_arp"), [(32, True), (31, True), (32, False)])
def test_fast_cluster_waits_for_the_old_lease_whatever_the_prefix_of_the_uplink(own_prefix, has_arp, monkeypatch):
    monkeypatch.setattr("tests.unit.agents.ip.ip_rig.STATICS", (replace(STATICS[0], prefix=own_prefix),))
    rig = FailoverIpRig()
    rig.link, rig.routes = replace(rig.link, has_arp=has_arp), ()
    rig.run(2 * S)
    rig.operate("start", (*SEED, ("nic", "eth0")))
    assert ms_until_up(rig, 10_000) == (6_580 if has_arp else 6_500)


def test_routed_address_whose_lease_outlasts_the_start_timeout_is_suspended_until_then():
    rig = FailoverIpRig()
    rig.link = replace(rig.link, mac=bytes(6))
    rig.run(2 * S)
    start = rig.operate("start", (*SEED, ("lease", "30")))
    assert rig.done[start].rc == Rc.DEGRADED
    assert ms_until_up(rig, 40_000) == 31_500


def standby_that_the_holder_does_not_hear(start_after_ms):
    rig = member()
    rig.give(MajorityChanged(is_alone=True))
    rig.give(OneWayCutChanged(is_cut=True))
    rig.run(start_after_ms * MS)
    rig.operate("start")
    return rig


@pytest.mark.parametrize(("start_after_ms", "announced_after_ms"), [(0, 400), (1_150, 1_350), (11_050, 14_950)])
def test_standby_leaves_the_address_to_a_holder_for_as_long_as_it_hears_it(start_after_ms, announced_after_ms):
    rig = standby_that_the_holder_does_not_hear(start_after_ms)
    rig.run(announced_after_ms * MS)
    for _ in range(3):
        rig.give(ArpOrNdpFrameReceived("eth0", VIP, PEER, "announcement"))
        rig.run(15 * S)
        rig.give(OneWayCutChanged(is_cut=False))  # The holder's heartbeats end when its ARP entry for this node expires.
    assert rig.puts == []
    assert 16_000 <= ms_until_up(rig, 20_000) <= 16_400


def test_standby_takes_over_from_a_holder_that_hears_nobody_and_therefore_announces_nothing():
    assert ms_until_up(standby_that_the_holder_does_not_hear(0)) == 600


@pytest.mark.parametrize("reaches_clients", [True, False])
def test_holder_announces_at_the_beginning_of_a_split_only_if_it_reaches_a_client(reaches_clients):
    rig = member().started()
    rig.run(13 * S)
    rig.announced.clear()
    rig.cut = not reaches_clients
    rig.give(MajorityChanged(is_alone=True))
    rig.run(600 * MS)
    assert len(rig.announced) == (4 if reaches_clients else 0)
