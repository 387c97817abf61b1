"""Tells a failover IP from the copy of it that a host keeps on `lo`.

With direct routing, each server behind a load balancer has the balancer's address on `lo`, and answers no ARP for it. In a small
site, the cluster's nodes are such servers too. The copy belongs to the host: IPaddr2 and keepalived neither count nor remove it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from standfast.agents.ip.address_place import LOOPBACK_ROUTE, find_address_placement, is_unleased_host_address
from standfast.agents.ip.ip_effects import InterfaceAddress, NetworkState
from standfast.agents.ip.ipaddr2_parameters import Parameters

LOOPBACK = LOOPBACK_ROUTE[0]


def without_loopback_copies(network: NetworkState, configured: Mapping[str, tuple[str, Parameters]]) -> NetworkState:
    """Return the network without the host's own copies of failover IPs. `configured` has each IP's resource and parameters."""
    candidates = (address for address in network.addresses if address.interface == LOOPBACK and address.ip in configured)
    copies = [address for address in candidates if _is_hosts_copy(address, configured[address.ip][1], network)]
    if not copies:
        return network
    return replace(network, addresses=tuple(address for address in network.addresses if address not in copies))


def has_loopback_copy(parameters: Parameters, network: NetworkState) -> bool:
    return any(_is_hosts_copy(address, parameters, network) for address in network.addresses_by_ip.get(parameters.ip_text, ()))


def _is_hosts_copy(address: InterfaceAddress, parameters: Parameters, network: NetworkState) -> bool:
    if (address.interface, address.prefix) != (LOOPBACK, parameters.ip.max_prefixlen) or not is_unleased_host_address(address):
        return False
    place = find_address_placement(parameters, network)
    return place is None or place.interface != LOOPBACK
