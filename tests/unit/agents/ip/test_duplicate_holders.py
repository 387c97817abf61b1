"""Tests for when the holder of a failover IP looks for a second holder, yields to it, and takes the address back."""

import pytest

from standfast.agents.ip.announcement_schedule import ANNOUNCEMENT_PERIOD_US
from standfast.agents.ip.duplicate_holders import (
    PERSISTENT_PEER_PROBING_US_MIN,
    RELEASE_DELAY_IF_NOT_ISOLATED_US,
    SAME_ADDRESS_CONFLICT_WINDOW_US,
)
from standfast.agents.ip.ip_effects import ArpOrNdpFrameReceived, MajorityChanged, Neighbour
from tests.unit.agents.ip.ip_rig import CLIENT, PEERS, VIP, FailoverIpRig, S

LOWER_MAC = bytes.fromhex("010000000002")
PEER_ANNOUNCEMENT = ArpOrNdpFrameReceived("eth0", VIP, LOWER_MAC, "announcement")


def holder_in_a_split():
    """Return a holder that a client still reaches. Its peer has the lower MAC, and therefore takes precedence."""
    rig = FailoverIpRig()
    rig.known = (Neighbour(PEERS[0], LOWER_MAC, 0), Neighbour("172.16.0.200", CLIENT, 30))
    rig.living = {"172.16.0.200": CLIENT}
    rig.started()
    rig.give(MajorityChanged(is_alone=True))
    rig.run(S)
    return rig


def test_ip_holder_that_never_lost_its_network_sends_no_arp_probe_when_its_peer_returns():
    rig = holder_in_a_split()
    rig.log.clear()

    rig.give(MajorityChanged(is_alone=False))

    assert rig.log == []


def test_peer_announcements_far_apart_do_not_make_the_holder_give_up_its_ip():
    rig = holder_in_a_split()
    rig.give(PEER_ANNOUNCEMENT)
    rig.run(SAME_ADDRESS_CONFLICT_WINDOW_US)

    rig.give(PEER_ANNOUNCEMENT)
    assert rig.is_up

    rig.run(RELEASE_DELAY_IF_NOT_ISOLATED_US)
    rig.give(PEER_ANNOUNCEMENT)
    assert not rig.is_up


@pytest.mark.parametrize("is_announcing", [True, False])
def test_node_takes_back_an_ip_only_after_the_peer_stops_announcing_it(is_announcing):
    rig = holder_in_a_split()
    rig.give(PEER_ANNOUNCEMENT)
    rig.run(RELEASE_DELAY_IF_NOT_ISOLATED_US)
    rig.give(PEER_ANNOUNCEMENT)
    rig.switch_until, rig.switch_says, rig.switch_answers_all = 1_000 * S, LOWER_MAC, True  # ARP replies come, but no echo.
    rig.puts.clear()

    for _ in range(3):
        rig.run(ANNOUNCEMENT_PERIOD_US)
        if is_announcing:
            rig.give(PEER_ANNOUNCEMENT)

    assert bool(rig.puts) is not is_announcing


@pytest.mark.parametrize(("kind", "yields"), [("announcement", True), ("request", False)])
def test_holder_gives_up_its_ip_if_a_peer_announces_it_after_a_long_series_of_probes(kind, yields):
    rig = holder_in_a_split()
    for _ in range(6):
        rig.give(ArpOrNdpFrameReceived("eth0", VIP, LOWER_MAC, "probe"))
        rig.run(PERSISTENT_PEER_PROBING_US_MIN // 4)

    rig.give(ArpOrNdpFrameReceived("eth0", VIP, LOWER_MAC, kind))

    assert rig.is_up is not yields


@pytest.mark.parametrize("is_answered", [True, False])
def test_holder_with_a_majority_yields_only_to_a_node_that_answers_its_probe(is_answered):
    """In IPv6, an answer and an announcement are the same kind of frame."""
    advertisement = ArpOrNdpFrameReceived("eth0", VIP, LOWER_MAC, "advertisement")
    rig = holder_in_a_split()
    rig.give(MajorityChanged(is_alone=False))
    rig.give(advertisement)
    rig.run(3 * S // 2)

    rig.give(advertisement)
    if is_answered:
        rig.give(advertisement)
    rig.run(S)

    assert rig.is_up is not is_answered
