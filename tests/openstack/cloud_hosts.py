"""Makes a host of the lab look like an OpenStack server."""

from __future__ import annotations

import contextlib
import os
from dataclasses import replace
from pathlib import Path

import pytest

from standfast.lab.lab_network import Host, Lab
from standfast.lab.port_relay import Relay
from standfast.openstack import neutron_api
from standfast.openstack.neutron_api import Port
from standfast.openstack.openstack_effects import HttpRequest, Service
from tests.openstack.os_lab import OpenStackLab
from tests.openstack_lab.ovn import Hypervisor

NEEDS_OVN = pytest.mark.skipif(not os.environ.get("OPENSTACK_OVN"), reason="needs OVN: ./run test --openstack --ovn")


def prepare(host: Host, mac: str, relay: Relay, clouds: str = "") -> None:
    """Give the host the MAC address of its Neutron port, credentials, and a relay to the APIs.

    `clouds` is the text of a clouds.yaml to use instead of the lab's.
    """
    host.type(f"ip link set eth0 address {mac}")
    text = clouds.encode() or Path(os.environ["OS_CLIENT_CONFIG_FILE"]).read_bytes()
    host.write("/etc/openstack/clouds.yaml", text, 0o600)
    relay.open(host)


def new_port(cloud: OpenStackLab, network: str, ends: contextlib.ExitStack, *ips: str) -> Port:
    """Create a port with the addresses `ips`, which is deleted when `ends` closes."""
    fields = {"network_id": network, "fixed_ips": [{"ip_address": ip} for ip in ips]}
    port = neutron_api.parse_port_from_write_response(
        cloud.owner.call(HttpRequest(Service.NETWORK, "POST", neutron_api.PORTS_PATH, body={"port": fields}))
    )
    ends.callback(cloud.owner.call, neutron_api.delete_port_request(replace(port, revision=None)))
    return port


def plug_into_ovn(lab: Lab, ports: dict[str, Port], ends: contextlib.ExitStack) -> None:
    """Each host and the client get a hypervisor of their own."""
    for number, guest in enumerate((*lab.hosts.values(), lab.client), 1):
        hypervisor = Hypervisor(lab, guest)
        ends.callback(hypervisor.close)
        hypervisor.start(Path(os.environ["OPENSTACK_OVN"]), f"192.0.2.{number}", ports[guest.name].id)
