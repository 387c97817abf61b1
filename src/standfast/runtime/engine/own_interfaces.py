"""Reads the state of this host's interfaces (netdevice(7)) for engine/host_isolation.py, without delaying a heartbeat."""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import struct
from collections.abc import Sequence
from itertools import islice

from standfast.engine.host_isolation import HostInterface
from standfast.host.network_tables import global_ipv6_addresses, ipv4_routes

_SIOCGIFFLAGS, _SIOCGIFADDR = 0x8913, 0x8915
_UP, _LOOPBACK, _RUNNING, _NO_ARP = 0x1, 0x8, 0x40, 0x80
_REQUEST, _FLAGS = struct.Struct("256s"), struct.Struct("=16xH")
_BRIDGE_PORTS_PATH = "/sys/class/net/{}/brif"
_SYSFS_DEVICE_PATH = "/sys/class/net/{}/device"
_IPV4_IN_REPLY = slice(20, 24)
DEFAULT_ROUTES_MAX = 32


def read_interfaces(link_ips: Sequence[str]) -> list[HostInterface]:
    """Return the interfaces that could lead to other hosts. `link_ips` has this host's address on each cluster link."""
    interfaces = []
    with_ipv6, with_default_route = _interfaces_with_global_ipv6(), _interfaces_with_default_route()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as endpoint:
        for _, name in socket.if_nameindex():
            flags = _interface_flags(endpoint, name)
            if flags & (_LOOPBACK | _NO_ARP) or _is_bridge_without_nic(name):
                continue
            ipv4 = _primary_ipv4(endpoint, name)
            fault = _fault(name, flags, has_address=ipv4 is not None or name in with_ipv6)
            interfaces.append(HostInterface(fault, link_ips.count(ipv4), name in with_default_route))
    return interfaces


def _fault(name: str, flags: int, *, has_address: bool) -> str:
    if not flags & _UP:
        return f"{name} is off"
    if not flags & _RUNNING:
        return f"{name} has no carrier"
    return "" if has_address else f"{name} has no address"


def _interface_flags(sock: socket.socket, name: str) -> int:
    with contextlib.suppress(OSError):  # Ignore the error that occurs if the interface has just disappeared.
        return int(_FLAGS.unpack_from(fcntl.ioctl(sock, _SIOCGIFFLAGS, _REQUEST.pack(name.encode())))[0])
    return 0


def _primary_ipv4(sock: socket.socket, name: str) -> str | None:
    with contextlib.suppress(OSError):
        return socket.inet_ntoa(fcntl.ioctl(sock, _SIOCGIFADDR, _REQUEST.pack(name.encode()))[_IPV4_IN_REPLY])
    return None


def _interfaces_with_default_route() -> frozenset[str]:
    """Return the names of the interfaces that have an IPv4 default route."""
    return frozenset(route.interface for route in islice(ipv4_routes(), DEFAULT_ROUTES_MAX) if not int(route.destination[0]))


def _interfaces_with_global_ipv6() -> frozenset[str]:
    return frozenset(each.interface for each in global_ipv6_addresses())


def _is_bridge_without_nic(name: str) -> bool:
    """Return True for a bridge without a network card, such as docker0 or virbr0.

    A carrier on such a bridge only shows that a container or virtual machine runs, and not that this host has a network.
    """
    try:
        ports = os.listdir(_BRIDGE_PORTS_PATH.format(name))
    except OSError:
        return False
    return not any(os.path.exists(_SYSFS_DEVICE_PATH.format(port)) for port in ports)
