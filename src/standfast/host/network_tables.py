"""Reads this host's routes and IPv6 addresses from /proc/net (proc_net(5)). A table that the kernel lacks counts as empty."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from ipaddress import IPV6LENGTH, IPv4Address, IPv4Network, IPv6Address, IPv6Interface, IPv6Network
from itertools import chain, islice
from typing import NamedTuple

from standfast.base.host_networks import HostNetworks

TABLES_FOLDER = "/proc/net"
READ_ROUTES_MAX = 8192
"""The manager calls `read_host_networks`, and has no time for the full table of a router."""
LISTED_NETWORKS_MAX = 1024
"""The most interfaces and networks that `read_host_networks` returns, because they are sent to other nodes."""


class Route(NamedTuple):
    """A route. `gateway` is None for a connected network."""

    interface: str
    destination: IPv4Network | IPv6Network
    gateway: IPv4Address | IPv6Address | None
    metric: int

    @property
    def is_default(self) -> bool:
        return self.destination.prefixlen == 0


class GlobalIpv6Address(NamedTuple):
    """An address of this host. `flags` are the IFA_F_ values of linux/if_addr.h."""

    interface: str
    address: IPv6Interface
    flags: int


def ipv4_routes() -> Iterator[Route]:
    """Yield the routes of the main table, default routes first. A router has a million, so they are read only on demand."""
    for interface, destination, gateway, _, _, _, metric, mask, *_ in islice(_rows("route"), 1, None):
        network = IPv4Network((_ipv4_number(destination), int(mask, 16).bit_count()))
        yield Route(interface, network, IPv4Address(_ipv4_number(gateway)) if int(gateway, 16) else None, int(metric))


def ipv6_routes() -> Iterator[Route]:
    """Yield the routes of all tables. Those that reject packets are on the interface `lo`."""
    for destination, length, _, _, gateway, metric, _, _, _, *interface in _rows("ipv6_route"):
        network = IPv6Network((int(destination, 16), int(length, 16)))
        yield Route("".join(interface), network, IPv6Address(int(gateway, 16)) if int(gateway, 16) else None, int(metric, 16))


def global_ipv6_addresses() -> Iterator[GlobalIpv6Address]:
    for address, _, length, scope, flags, interface in _rows("if_inet6"):
        if scope == "00":
            yield GlobalIpv6Address(interface, IPv6Interface((int(address, 16), int(length, 16))), int(flags, 16))


def interface_names() -> list[str]:
    """Return the names of this host's interfaces. if_nameindex(3) needs a netlink socket, which the web server may not open."""
    return [row[0].partition(":")[0] for row in islice(_rows("dev"), 2, None)]


def read_host_networks() -> HostNetworks | None:
    """Return this host's interfaces and connected networks, or None if it has too many of them, or too many routes."""
    routes = list(islice(chain(ipv4_routes(), ipv6_routes()), READ_ROUTES_MAX))
    direct = (each.destination for each in routes if not each.is_default and not each.gateway)
    # The IPv6 table also has a route to each of the host's own addresses, of which a thousand may be failover IPs.
    networks = dict.fromkeys(str(each) for each in direct if each.prefixlen != IPV6LENGTH)
    found = HostNetworks(tuple(interface_names()), tuple(networks))
    return found if len(routes) < READ_ROUTES_MAX and max(map(len, found)) <= LISTED_NETWORKS_MAX else None


def _ipv4_number(text: str) -> int:
    """Return the address that the kernel has printed as a hexadecimal number in the host's byte order."""
    return int.from_bytes(int(text, 16).to_bytes(4, sys.byteorder))


def _rows(table: str) -> Iterator[list[str]]:
    with contextlib.suppress(OSError), open(f"{TABLES_FOLDER}/{table}", encoding="utf-8", errors="replace") as lines:
        yield from map(str.split, lines)
