"""Lists this host's IP addresses and networks, and chooses the address for cluster traffic."""

from __future__ import annotations

import array
import contextlib
import fcntl
import ipaddress
import json
import socket
import struct
import subprocess
from collections.abc import Iterator

from standfast.base.report import Refused, error
from standfast.host.network_tables import global_ipv6_addresses, interface_names, ipv4_routes, ipv6_routes

Interface = ipaddress.IPv4Interface | ipaddress.IPv6Interface
SIOCGIFCONF, SIOCGIFADDR, SIOCGIFNETMASK = 0x8912, 0x8915, 0x891B  # netdevice(7)
_IFREQ_BYTES = struct.calcsize("16sLLHBBB0L")  # A name and the largest member of the union, struct ifmap.
IPV4_ADDRESSES_MAX = 8192
IFA_F_TEMPORARY = 0x01  # linux/if_addr.h
IP_COMMAND_TIMEOUT_S = 5.0


def own_networks() -> tuple[Interface, ...]:
    """Return each interface's first IPv4 address and all global IPv6 addresses, except loopback and link-local ones."""
    found = (*primary_ipv4_addresses(), *_global_ipv6_addresses())
    return tuple(each for each in found if not each.is_loopback and not each.is_link_local)


def all_own_networks() -> tuple[Interface, ...]:
    """Return `own_networks`, and then the further IPv4 addresses of the interfaces. Those include any failover IPs."""
    further = (each for _, each in _ipv4_addresses() if not each.is_loopback and not each.is_link_local)
    return tuple(dict.fromkeys((*own_networks(), *further)))


def one_address_per_network() -> tuple[Interface, ...]:
    """Return `own_networks`, and the first IPv4 address in each further network. A /32 is taken for a failover IP."""
    found = list(own_networks())
    for further in all_own_networks():
        if further.network.num_addresses > 1 and all(further.ip not in each.network for each in found):
            found.append(further)
    return tuple(found)


def own_addresses() -> tuple[str, ...]:
    """Return all IPv4 and global IPv6 addresses that are up on this host, except loopback addresses."""
    found = (*_local_ipv4_addresses(), *(each.ip for each in _global_ipv6_addresses()))
    return tuple(dict.fromkeys(str(ip) for ip in found if not ip.is_loopback))


def interface_ipv4_address(interface: str) -> str:
    """Return the IPv4 address of an interface such as eth0. Raise Refused if it has none.

    If `interface` is already an IP address, return that address.
    """
    with contextlib.suppress(ValueError):
        return str(ipaddress.ip_address(interface))
    aliases = (each for label, each in _ipv4_addresses() if label == interface)
    found = next(primary_ipv4_addresses(interface), None) or next(aliases, None)
    if found is None:
        known = ", ".join(interface_names())
        raise Refused(error("cluster.address", f"no interface {interface!r} with an IPv4 address", "", f"there is {known}"))
    return str(found.ip)


def addresses_of_interface(interface: str) -> tuple[Interface, ...]:
    """Return the addresses of `all_own_networks` that are on an interface, which may also be named by such an address."""
    further = (each for label, each in _ipv4_addresses() if interface in (label, label.partition(":")[0]))
    found = (*primary_ipv4_addresses(interface), *further, *_global_ipv6_addresses(interface))
    return tuple(each for each in all_own_networks() if each in found or str(each.ip) == interface)


def primary_ipv4_addresses(only_interface: str = "") -> Iterator[Interface]:
    """Yield the first IPv4 address of each interface, including loopback. If `only_interface` is set, use just that interface."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as endpoint:
        for name in [name for name in interface_names() if only_interface in ("", name)]:
            request = struct.pack("256s", name.encode()[:15])
            with contextlib.suppress(OSError):  # skip interfaces without an IPv4 address
                address, mask = (fcntl.ioctl(endpoint, code, request)[20:24] for code in (SIOCGIFADDR, SIOCGIFNETMASK))
                yield ipaddress.ip_interface(f"{socket.inet_ntoa(address)}/{socket.inet_ntoa(mask)}")


def _ipv4_addresses() -> Iterator[tuple[str, Interface]]:
    """Yield each IPv4 address of this host with its label, which is the name of its interface or an alias such as eth0:1."""
    table = array.array("B", bytes(IPV4_ADDRESSES_MAX * _IFREQ_BYTES))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as endpoint:
        size, _ = struct.unpack("iP", fcntl.ioctl(endpoint, SIOCGIFCONF, struct.pack("iP", len(table), table.buffer_info()[0])))
        for (entry,) in struct.iter_unpack(f"{_IFREQ_BYTES}s", table[:size]):
            with contextlib.suppress(OSError):  # The address has just been removed.
                mask = fcntl.ioctl(endpoint, SIOCGIFNETMASK, entry)[20:24]  # Linux looks the entry up by label and address.
                label = entry[:16].partition(b"\0")[0].decode(errors="replace")
                yield label, ipaddress.ip_interface(f"{socket.inet_ntoa(entry[20:24])}/{socket.inet_ntoa(mask)}")


def primary_ipv4_addresses_beside(nic: str) -> Iterator[Interface]:
    """Yield the first IPv4 address of each interface in the same VRF as `nic`. An empty or unknown `nic` is in no VRF."""
    vrfs = _vrf_by_interface()
    for name in interface_names():
        if vrfs.get(name) == vrfs.get(nic):
            yield from primary_ipv4_addresses(name)


def _vrf_by_interface() -> dict[str, str]:
    """Return the VRF of each interface that has one. The result is empty if `ip` fails, as it does without a netlink socket."""
    command = ["ip", "-details", "-json", "link"]
    try:
        links = json.loads(subprocess.run(command, check=True, capture_output=True, timeout=IP_COMMAND_TIMEOUT_S).stdout)
    except (OSError, ValueError, subprocess.SubprocessError):
        return {}
    devices = {link["ifname"] for link in links if link.get("linkinfo", {}).get("info_kind") == "vrf"}
    ports = {link["ifname"]: link["master"] for link in links if link.get("master") in devices}
    return ports | {name: name for name in devices}


def _local_ipv4_addresses() -> Iterator[ipaddress.IPv4Address]:
    """Yield this host's IPv4 addresses from /proc/net/fib_trie, where each is followed by the line `/32 host LOCAL`."""
    with contextlib.suppress(OSError), open("/proc/net/fib_trie", encoding="ascii") as table:
        address = ""
        for line in table:
            mark, _, rest = line.strip().partition(" ")
            if mark == "|--":
                address = rest
            elif (mark, rest) == ("/32", "host LOCAL"):
                yield ipaddress.IPv4Address(address)


def _global_ipv6_addresses(only_interface: str = "", without_flags: int = 0) -> Iterator[Interface]:
    for interface, address, flags in global_ipv6_addresses():
        if only_interface in ("", interface) and not flags & without_flags:
            yield address


def ipv6_link_address(interface: str) -> str:
    """Return the IPv6 address for cluster traffic on `interface`, or on this host if that is "". An IP address stands for itself.

    Raise Refused unless there is exactly one. Temporary addresses do not count, because they change every day (RFC 8981).
    """
    with contextlib.suppress(ValueError):
        return str(ipaddress.ip_address(interface))
    found = [str(each.ip) for each in _global_ipv6_addresses(interface, IFA_F_TEMPORARY)]
    where = interface or "this host"
    if not found:
        raise Refused(error("cluster.address", f"{where} has no global IPv6 address", "", "ip -6 address show scope global"))
    if len(found) > 1:
        what, why = "which address do the other hosts reach?", f"{where} has {', '.join(found)}"
        raise Refused(error("cluster.address", what, why, "name one: crm cluster init --address ADDRESS"))
    return found[0]


def second_link_address(first: Interface) -> str:
    """Return this host's address in its one other network of that IP version. Raise Refused if there are none or several."""
    others = [str(each.ip) for each in own_networks() if each.version == first.version and each.network != first.network]
    if len(others) != 1:
        why = f"besides {first.ip}, this host has {', '.join(others) or 'no address in another network'}"
        raise Refused(error("cluster.address", "which network is for the second link?", why, "name both: -i IF -i IF"))
    return others[0]


def choose_cluster_address(vip: Interface | None, requested_address: str) -> Interface:
    """Choose this host's address for cluster traffic. Raise Refused if there is no clear choice.

    In order of preference: `requested_address`, the address in the failover IP's network, the host's only address, or the
    address on the default route.
    """
    mine, everything = own_networks(), all_own_networks()
    shown = ", ".join(str(each.ip) for each in everything) or "none"
    if requested_address:
        found = [each for each in everything if str(each.ip) == requested_address]
        if not found:
            raise Refused(error("cluster.address", f"this host does not have the address {requested_address}", f"it has {shown}"))
        return found[0]
    if vip is not None:
        found = [each for each in everything if vip.ip in each.network]
        if not found:
            what = f"this host has no address in the network of {vip.ip}"
            remedy = "--vip must be a free address in one of the host's networks; on a rented server, add --routed-by DRIVER"
            raise Refused(error("cluster.address", what, f"it has {shown}", remedy))
        return found[0]

    found = [each for each in mine if each.version == 4] or list(mine)
    found = found if len(found) == 1 else [each for each in found if any(gateway in each.network for gateway in _gateways())]
    if not found and (interface := default_route_interface(4)):  # A rented server's /32 does not contain its gateway.
        found = [each for each in primary_ipv4_addresses(interface) if each in mine]
    if len(found) != 1:
        remedy = "name one: crm cluster init --address ADDRESS"
        raise Refused(error("cluster.address", "which address do the other hosts reach?", f"this one has {shown}", remedy))

    return found[0]


def default_route_interface(ip_version: int) -> str:
    """Return the interface of the default route with the lowest metric, or "" if there is none."""
    routes = ipv4_routes() if ip_version == 4 else (route for route in ipv6_routes() if route.interface != "lo")
    return min(((route.metric, route.interface) for route in routes if route.is_default), default=(0, ""))[1]


def _gateways() -> Iterator[ipaddress.IPv4Address | ipaddress.IPv6Address]:
    """Return the default gateways for IPv4."""
    return (route.gateway for route in ipv4_routes() if route.gateway and not int(route.destination[0]))
