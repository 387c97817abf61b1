"""Test a network with DHCP and nodes without port security, against a real Neutron and OVN."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import pytest

from standfast.openstack import neutron_api
from standfast.openstack.openstack_effects import Nic
from standfast.openstack.wanted_addresses import AddressAllowMode, DesiredAddress, DesiredNode
from tests.openstack.os_lab import NODES, VIP, OpenStackLab, go
from tests.openstack_lab.ovn import Central

pytestmark = [pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]


def reconcile(cloud: OpenStackLab, holder: str, mode: AddressAllowMode) -> None:
    nodes = tuple(DesiredNode(name, "", (Nic("eth0", port.mac, port.id),)) for name, port in cloud.ports().items())
    desired = cloud.desired(DesiredAddress(VIP, "ha-vip", holder=holder), mode=mode)
    outcome = go(cloud.owner, replace(desired, nodes=nodes))
    assert (outcome.outage, outcome.troubles) == (None, [])


def test_exclusive_mode_on_a_dhcp_subnet_moves_the_allowed_address_pair_and_adds_no_fixed_ip(own_network: OpenStackLab) -> None:
    for holder in NODES:
        reconcile(own_network, holder, AddressAllowMode.EXCLUSIVE)
        ports = own_network.ports()
        assert [name for name, port in ports.items() if port.has_address_pair_for(VIP)] == [holder]
        assert [len(port.fixed_ips) for port in ports.values()] == [1, 1]


def test_vip_port_has_no_port_security_if_the_nodes_ports_have_none(own_network: OpenStackLab) -> None:
    for port in own_network.ports().values():
        own_network.owner.call(neutron_api.update_port_request(port, port_security_enabled=False, security_groups=[]))
    reconcile(own_network, NODES[0], AddressAllowMode.PAIRS)
    own = own_network.vip()
    assert own is not None
    assert own.has_port_security is False
    if folder := os.environ["OPENSTACK_OVN"]:
        assert "unknown" in Central(Path(folder)).north("lsp-get-addresses", own.id), "OVN answers no ARP for such a port"
