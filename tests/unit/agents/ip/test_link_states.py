"""A lost carrier or a silent network costs a failover IP only once it has lasted as long as the cluster tolerates."""

from __future__ import annotations

import pytest

from standfast.agents.ip.ip_effects import MajorityChanged, PeersChanged
from standfast.agents.ip.link_states import FAST_TIMEOUT_US
from standfast.base.operations import Rc
from standfast.config.cluster_config import DEFAULT_FAILURE_TIMEOUT_FLOOR_MS
from tests.unit.agents.ip.ip_rig import CHECKED, CLIENT, MS, FailoverIpRig, S


def node(patience_us, timeout_us=0):
    rig = FailoverIpRig()
    rig.timeout_us = timeout_us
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


@pytest.mark.parametrize("timeout_us", [100 * MS, 375 * MS, 10 * S])
def test_failure_and_report_of_a_lost_carrier_wait_for_the_same_timeout_in_a_cluster_without_services(timeout_us):
    checked, plain = node(0, timeout_us).started(CHECKED), node(0, timeout_us).started()
    for rig in (checked, plain):
        rig.set_link(carrier=False)
        rig.run(timeout_us - MS)
    assert (checked.is_up, plain.ips.reach.dark_links) == (True, ())
    for rig in (checked, plain):
        rig.run(MS)
    assert (checked.is_up, len(plain.ips.reach.dark_links)) == (False, 1)


def test_keeper_assumes_the_default_timeout_if_the_cluster_layer_names_none():
    assert FAST_TIMEOUT_US == DEFAULT_FAILURE_TIMEOUT_FLOOR_MS * MS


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
