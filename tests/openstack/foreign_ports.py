"""Ports that belong to somebody other than the cluster."""

from __future__ import annotations

from standfast.openstack import neutron_api
from standfast.openstack.neutron_api import Port
from standfast.openstack.openstack_effects import HttpRequest, Service
from standfast.openstack.wanted_addresses import DesiredAddress
from tests.openstack.os_lab import VIP, Session

HA = DesiredAddress(VIP, "ha-vip")


def make_port(session: Session, address: str, **fields: object) -> Port:
    """Create a port with the fixed IP `address`. Neutron would otherwise pick one at random, which may be the failover IP."""
    fields["fixed_ips"] = [{"ip_address": address}]
    return neutron_api.parse_port_from_write_response(
        session.call(HttpRequest(Service.NETWORK, "POST", "/v2.0/ports", body={"port": fields}))
    )
