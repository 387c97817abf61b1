"""A lost carrier or a silent network costs a failover IP only once it has lasted as long as the cluster tolerates."""

from __future__ import annotations

import pytest

from standfast.agents.ip.ip_effects import MajorityChanged, PeersChanged
from standfast.base.operations import Rc
from tests.unit.agents.ip.ip_rig import CHECKED, CLIENT, MS, FailoverIpRig, S


def node(patience_us):
    rig = FailoverIpRig()
    rig.patience_us, rig.has_peers, rig.living = patience_us, True, {"172.16.0.200": CLIENT}
    rig.run(10 * MS)
    return rig


@pytest.mark.parametrize(
    ("patience_us", "is_alone", "blip_us"), [(5 * S, False, 4_900 * MS), (5 * S, True, 4_900 * MS), (0, False, 300 * MS)]
)
def test_short_loss_of_carrier_is_logged_and_fails_nothing(patience_us, is_alone, blip_us):
    rig = node(patience_us).started()
    rig.give(MajorityChanged(is_alone))
    rig.run(13 * S)
    rig.set_link(carrier=False)
    rig.run(blip_us)
    assert rig.done[rig.operate("monitor")].rc == Rc.OK
    rig.announced.clear()
    rig.set_link(carrier=True)
    rig.run(2 * S)
    assert (rig.is_up, rig.changed, rig.told) == (True, [], ["ip.blip", "ip.carrier-back", "ip.reachable-again"])
    assert rig.announced


def test_link_check_fails_when_the_carrier_has_been_gone_for_the_whole_patience():
    rig = node(5 * S).started(CHECKED)
    rig.set_link(carrier=False)
    rig.run(5 * S)
    assert (rig.is_up, [change.rc for change in rig.changed]) == (False, [Rc.NOT_RUNNING])


def test_fast_cluster_waits_for_the_carrier_only_until_the_other_members_are_lost():
    rig = node(0).started()
    rig.set_link(carrier=False)
    rig.give(MajorityChanged(is_alone=True))
    rig.run(MS)
    assert not rig.is_up


def test_fast_cluster_does_not_wait_for_the_carrier_if_heartbeats_have_another_link():
    rig = node(0).started(CHECKED)
    rig.give(PeersChanged(("172.16.0.20", "10.0.0.2")))
    rig.set_link(carrier=False)
    assert not rig.is_up


@pytest.mark.parametrize(("gone_s", "rc"), [(3, Rc.OK), (6, Rc.NOT_INSTALLED)])
def test_start_waits_for_a_carrier_that_has_just_been_lost(gone_s, rc):
    rig = node(5 * S)
    rig.set_link(carrier=False)
    start = rig.operate("start", CHECKED)
    rig.run(gone_s * S)
    assert rig.puts == []
    rig.set_link(carrier=True)
    rig.run(S)
    assert rig.done[start].rc == rc


def test_lone_survivor_suspends_its_address_only_after_a_silence_as_long_as_the_patience():
    rig = node(5 * S).started()
    rig.give(MajorityChanged(is_alone=True))
    rig.run(2 * S)
    rig.cut = True
    rig.run(5 * S)
    assert rig.is_up
    rig.run(S)
    assert not rig.is_up
