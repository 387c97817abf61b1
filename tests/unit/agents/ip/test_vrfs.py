"""A failover IP has nothing to do with the same address in another VRF. tests/machines/ shows it on a real kernel."""

from __future__ import annotations

import json
import struct
from dataclasses import replace
from pathlib import Path

import pytest

from standfast.agents.ip.address_place import find_address_placement
from standfast.agents.ip.ip_effects import (
    NO_VRF,
    Interface,
    InterfaceAddress,
    NetworkState,
    PutAddress,
    ResetTcpConnections,
    RunIpOperation,
    UnmanagedResourcesChanged,
)
from standfast.agents.ip.ipaddr2_parameters import parse
from standfast.base.operations import Rc
from standfast.runtime.keeper import netlink_messages as rtnl
from standfast.runtime.keeper.network_cache import KernelNetworkCache
from standfast.shell.hosts import own_networks
from tests.unit.agents.ip.ip_rig import MS, OWN, VIP, VIP6, FailoverIpRig, S

RED, BLUE = 20, 21
IN_RED = (("ip", VIP), ("nic", "eth0"), ("cidr_netmask", "24"))
HOSTS_COPY = {("other", VIP, 24): None}


def node(vrf: int = RED, other_vrf: int = NO_VRF, ip: str = VIP, prefix: int = 24) -> FailoverIpRig:
    """Return a node with eth0 in `vrf`, which has the address for good on an interface in `other_vrf`."""
    rig = FailoverIpRig()
    rig.link = replace(rig.link, vrf=vrf)
    rig.links = (replace(rig.link, name="other", index=9, vrf=other_vrf),)
    rig.up["other", ip, prefix] = None
    rig.run(10 * MS)
    return rig


def outcome(rig: FailoverIpRig, action: str, given: tuple[tuple[str, str], ...], *, probe: bool = False) -> int:
    run = rig.operate(action, given, probe=probe)
    rig.run(S)
    return rig.done[run].rc


@pytest.mark.parametrize(("ip", "prefix"), [(VIP, 24), (VIP6, 64)])
@pytest.mark.parametrize(("vrf", "other_vrf"), [(RED, NO_VRF), (RED, BLUE), (NO_VRF, RED)])
def test_no_operation_counts_or_removes_the_address_in_another_vrf(vrf: int, other_vrf: int, ip: str, prefix: int) -> None:
    rig, copy = node(vrf, other_vrf, ip, prefix), {("other", ip, prefix): None}
    given = (("ip", ip),) if vrf == NO_VRF else (("ip", ip), ("nic", "eth0"), ("cidr_netmask", str(prefix)))
    assert outcome(rig, "monitor", given, probe=True) == Rc.NOT_RUNNING
    assert outcome(rig, "monitor", given) == Rc.NOT_RUNNING
    assert outcome(rig, "remove-copy", given) == Rc.OK
    assert outcome(rig, "stop", given) == Rc.OK
    assert rig.up == copy

    assert outcome(rig, "start", given) == Rc.OK
    assert outcome(rig, "monitor", given) == Rc.OK
    assert rig.up.keys() == {*copy, ("eth0", ip, prefix)}
    assert outcome(rig, "stop", given) == Rc.OK
    assert (rig.up, rig.changed) == (copy, [])


def test_copy_in_the_same_vrf_is_still_found_and_removed() -> None:
    rig = node(RED, RED)
    assert outcome(rig, "monitor", IN_RED, probe=True) == Rc.OK
    assert (outcome(rig, "stop", IN_RED), rig.up) == (Rc.OK, {})


@pytest.mark.parametrize("mistake", [{"cidr_netmask": "99"}, {"nic": "missing"}])
def test_stop_after_a_failed_start_leaves_the_address_outside_the_vrf(mistake: dict[str, str]) -> None:
    rig, given = node(), tuple((dict(IN_RED) | mistake).items())
    assert outcome(rig, "start", given) != Rc.OK
    assert (outcome(rig, "stop", given), rig.up) == (Rc.OK, HOSTS_COPY)


def test_address_that_was_held_in_maintenance_is_removed_although_nic_now_names_another_vrf() -> None:
    rig = node()
    rig.links += (replace(rig.link, name="eth1", index=10, vrf=BLUE),)
    rig.tell_network()
    assert outcome(rig, "start", IN_RED) == Rc.OK
    rig.give(UnmanagedResourcesChanged(tuple(rig.ips.held())))
    rig.run(S)
    rig.tell_network()
    rig.run(MS)
    assert rig.up["eth0", VIP, 24] is None
    assert (outcome(rig, "stop", tuple((dict(IN_RED) | {"nic": "eth1"}).items())), rig.up) == (Rc.OK, HOSTS_COPY)


def test_stop_resets_only_the_connections_in_the_vrf() -> None:
    rig = node().started(IN_RED)
    rig.run(S)
    effects = rig.ips.step(rig.now, RunIpOperation(99, rig.ips.held()[0], "stop", IN_RED, 20_000))
    assert [each for each in effects if isinstance(each, ResetTcpConnections)] == [ResetTcpConnections(VIP, RED)]


def test_address_without_nic_is_not_placed_on_a_down_interface_in_a_vrf() -> None:
    down = Interface("eth1", 3, OWN, is_up=False, carrier=False, vrf=RED)
    network = NetworkState((down,), (InterfaceAddress("eth1", "172.16.0.10", 24, "", None),))
    assert find_address_placement(parse((("ip", VIP),)), network) is None


def link_message(index: int, name: str, *, kind: str = "", master_kind: str = "") -> bytes:
    kinds = rtnl.pack_attributes([(key, f"{text}\0".encode()) for key, text in ((1, kind), (4, master_kind)) if text])
    master = [(10, struct.pack("=I", RED))] if master_kind else []
    body = struct.pack("=BxHiII", 0, 1, index, 1, 0) + rtnl.pack_attributes([(3, f"{name}\0".encode()), *master, (18, kinds)])
    return struct.pack("=IHHII", 16 + len(body), rtnl.NEWLINK, 0, 0, 0) + body


@pytest.mark.parametrize(
    ("kinds", "vrf"),
    [({}, NO_VRF), ({"kind": "vrf"}, 7), ({"kind": "vlan", "master_kind": "vrf"}, RED), ({"master_kind": "bridge"}, NO_VRF)],
)
def test_link_message_tells_the_vrf(kinds: dict[str, str], vrf: int) -> None:
    assert rtnl.parse_link_message(link_message(7, "eth0", **kinds)).vrf == vrf


def test_hosts_copy_is_not_marked_as_leased_while_the_keeper_holds_the_address() -> None:
    cache = KernelNetworkCache()
    for index, name in ((1, "lo"), (7, "eth0")):
        put = PutAddress(name, VIP, 32, None, None, None, None, noprefixroute=False, nodad=False, before_us=0)
        cache.apply(rtnl.NEWLINK, link_message(index, name))
        cache.apply(rtnl.NEWADDR, rtnl.build_add_address_request(put, index, 1))
    assert [each.interface for each in cache.state({("eth0", VIP, 32)}).addresses if "leased" in each.flags] == ["eth0"]


def test_configuration_check_sees_only_the_host_addresses_in_the_vrf_of_nic(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    kinds = {"br0": "bridge", "eth0": "veth", "eth1.92": "vlan", "red": "vrf"}
    masters = {"eth0": "br0", "eth1.92": "red"}
    links = [{"ifname": name, "master": masters.get(name), "linkinfo": {"info_kind": kind}} for name, kind in kinds.items()]
    (tmp_path / "ip").write_text(f"#!/bin/sh\necho '{json.dumps(links)}'\n")
    (tmp_path / "ip").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(own_networks, "interface_names", lambda: list(kinds))
    monkeypatch.setattr(own_networks, "primary_ipv4_addresses", lambda name: [name])
    assert list(own_networks.primary_ipv4_addresses_beside("eth1.92")) == ["eth1.92", "red"]
    assert list(own_networks.primary_ipv4_addresses_beside("")) == ["br0", "eth0"]
