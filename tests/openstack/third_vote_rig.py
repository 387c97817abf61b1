"""The configuration of the third vote on OpenStack, and the cleanup of its locks."""

from __future__ import annotations

from standfast.openstack import neutron_api
from tests.openstack.os_lab import OpenStackLab

LOCK_IP = "172.16.0.9"
DEVICE = """\
quorum {{
  provider: corosync_votequorum
  two_node: 1
  device {{
    model: openstack
    openstack {{
      cloud: lab-owner
      network: {network}
      address: {address}
      hold: 14000
    }}
  }}
}}
"""


def locks(cloud: OpenStackLab, network: str) -> list[neutron_api.Port]:
    return list(neutron_api.parse_ports(cloud.owner.call(neutron_api.find_port_request(network, LOCK_IP))))


def drop_locks(cloud: OpenStackLab, network: str) -> None:
    for port in locks(cloud, network):
        cloud.owner.call(neutron_api.delete_port_by_id_request(port.id))
