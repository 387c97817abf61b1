"""When the start of a failover IP sets its interface up, and what a standby reports about an interface that it lacks."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.agents.ip.ip_effects import HostInterfacesChanged, MajorityChanged, RunIpOperation
from standfast.base.dark_links import DarkLink, LinkFault
from standfast.base.operations import Rc
from tests.unit.agents.ip.ip_rig import MS, VIP, FailoverIpRig, S

NAMED = (("ip", VIP), ("nic", "eth0"), ("cidr_netmask", "24"))


def booted_with_interface_down() -> FailoverIpRig:
    rig = FailoverIpRig()
    rig.link = replace(rig.link, is_up=False, carrier=False)
    rig.living = {"172.16.0.1": bytes.fromhex("0200000000c1")}
    rig.run(S)
    return rig


def was_set_up(rig: FailoverIpRig) -> bool:
    return any(line.endswith(": set eth0 up") for line in rig.log)


def test_start_sets_the_interface_up_and_probes_once_it_has_a_carrier() -> None:
    rig = booted_with_interface_down()
    validation = rig.operate("validate-all", NAMED)
    assert (rig.done[validation].rc, was_set_up(rig)) == (Rc.OK, False)

    run = rig.operate("start", NAMED, handover=True)
    rig.run(3 * S)
    assert (was_set_up(rig), rig.is_up, run in rig.done) == (True, False, False)
    rig.set_link(carrier=True)
    rig.run(S)
    assert (rig.done[run].rc, rig.is_up) == (Rc.OK, True)
    assert any(line.endswith("ask") for line in rig.log)


def test_start_ends_in_time_if_the_interface_never_gets_a_carrier() -> None:
    rig = booted_with_interface_down()
    run = rig.operate("start", (*NAMED, ("check_link_status", "true")))
    rig.run(19 * S)
    assert (rig.done[run].rc, rig.is_up) == (Rc.NOT_INSTALLED, False)


def test_start_leaves_down_an_interface_that_nic_does_not_name() -> None:
    rig = booted_with_interface_down()
    rig.operate("start", (("ip", VIP),))
    rig.run(S)
    assert not was_set_up(rig)


def test_address_with_host_interface_never_sets_it_up() -> None:
    rig = booted_with_interface_down()
    rig.give(HostInterfacesChanged(("vip",)))
    rig.operate("start", NAMED)
    rig.run(S)
    assert not was_set_up(rig)


@pytest.mark.parametrize("is_recovery", [True, False])
def test_interface_that_was_set_down_under_the_address_stays_down_in_a_recovery(is_recovery: bool) -> None:
    rig = FailoverIpRig().started(NAMED)
    rig.set_link(is_up=False, carrier=False)
    rig.run(5 * S)
    assert not was_set_up(rig)
    rig.give(RunIpOperation(next(rig.runs), "vip", "stop", NAMED, 20_000, is_restart=is_recovery))
    rig.run(S)
    rig.operate("start", NAMED)
    assert was_set_up(rig) is not is_recovery


@pytest.mark.parametrize("is_alone", [True, False])
def test_standby_that_was_taken_off_the_clusters_network_does_not_return_by_a_start(is_alone: bool) -> None:
    rig = FailoverIpRig()
    rig.run(S)
    rig.routes = ()
    rig.set_link(is_up=False, carrier=False)
    rig.give(MajorityChanged(is_alone))
    rig.operate("start", NAMED)
    assert was_set_up(rig) is not is_alone


@pytest.mark.parametrize(("change", "fault"), [({"index": 0}, LinkFault.GONE), ({"is_up": False}, LinkFault.DOWN)])
def test_standby_reports_an_absent_host_interface_with_its_first_probe(change: dict[str, int], fault: LinkFault) -> None:
    for resources, expected in ((("vip",), (DarkLink("eth0", fault, ("vip",)),)), ((), ())):
        rig = FailoverIpRig()
        rig.link = replace(rig.link, **change)
        rig.run(S)
        rig.give(HostInterfacesChanged(resources))
        rig.run(MS)
        rig.operate("monitor", NAMED, probe=True)
        assert rig.ips.reach.dark_links == expected
        rig.set_link(index=2, is_up=True)
        rig.run(40 * S)
        assert rig.ips.reach.dark_links == ()


def test_interface_with_arp_off_sends_neither_probes_nor_announcements() -> None:
    rig = FailoverIpRig()
    rig.link = replace(rig.link, has_arp=False)
    rig.run(S)
    rig.operate("start", NAMED)
    rig.run(60 * S)
    assert rig.is_up
    assert [line for line in rig.log if line.endswith(("ask", "announce"))] == []
