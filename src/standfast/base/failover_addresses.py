"""Lists the addresses that a configuration moves between hosts, and compares them with a host's own addresses and networks."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface, ip_address
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.primitive_settings import ParameterReader, agent_of
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error, warning

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

_ADDRESS_PARAMETER_BY_AGENT = {"IPaddr2": "ip", "IPaddr": "ip", "IPv6addr": "ipv6addr"}

LONGER_PREFIX_CODE = "cluster.vip-prefix"
SHORTER_PREFIX_CODE = "cluster.vip-prefix-short"
"""A failover IP with a shorter prefix than its interface gives its holder a route that hides other networks."""


class FailoverAddress(NamedTuple):
    """The address of one resource. `prefix` is None if the resource does not give its prefix length as a number."""

    resource: str
    ip: IPv4Address | IPv6Address
    prefix: int | None


def failover_addresses(root: Element) -> Iterator[FailoverAddress]:
    """Yield the valid addresses of the IP resources below `root`."""
    reader = ParameterReader()
    for primitive in root.iter("primitive"):
        if name := _ADDRESS_PARAMETER_BY_AGENT.get(agent_of(primitive)[2]):
            parameters = reader.parameters_of(primitive)
            prefix = parameters.get("cidr_netmask", "")
            with contextlib.suppress(ValueError):
                ip = ip_address(parameters.get(name, "").partition("/")[0].strip())
                yield FailoverAddress(primitive.get("id", ""), ip, int(prefix) if prefix.isdecimal() else None)


def refuse_host_with_failover_address(configured: Iterable[FailoverAddress], host: str, own_addresses: Iterable[str]) -> None:
    """Raise Refused if one of a new host's own addresses is a failover IP, because the cluster would take it from the host."""
    own = {address.partition("/")[0] for address in own_addresses}
    for resource, ip, _ in configured:
        if str(ip) in own:
            what = f"{ip} is both the failover IP {resource} and an address of {host} itself"
            why = f"when {resource} stops or moves, {host} would lose that address"
            remedy = f"on a member, run crm resource param {quoted(resource)} set ip FREE_ADDRESS; then join again"
            raise Refused(error("join.host-address", what, why, remedy))


def reserved_use(ip: IPv4Address | IPv6Address, networks: Iterable[IPv4Interface | IPv6Interface]) -> str:
    """Return a phrase such as "the broadcast address of 10.0.0.0/24" if one of `networks` reserves `ip`, and otherwise ""."""
    for network in (each.network for each in networks):
        if network.num_addresses <= 2:  # A /31 or /127 has no reserved addresses (RFC 3021, RFC 6164).
            continue
        if ip == network.network_address:
            return f"the network address of {network}"
        if ip.version == 4 and ip == network.broadcast_address:
            return f"the broadcast address of {network}"
    return ""


def refuse_host_that_reserves_failover_address(
    configured: Iterable[FailoverAddress], host: str, networks: Sequence[IPv4Interface | IPv6Interface]
) -> None:
    """Raise Refused if a failover IP is a network or broadcast address on a new host, whose prefix is then probably wrong."""
    for resource, ip, _ in configured:
        if use := reserved_use(ip, networks):
            remedy = f"correct the prefix on {host}, or on a member: crm resource param {quoted(resource)} set ip FREE_ADDRESS"
            raise Refused(error("join.host-address", f"on {host}, the failover IP {ip} is {use}", "", remedy))


def nearest_network(
    ip: IPv4Address | IPv6Address, networks: Iterable[IPv4Interface | IPv6Interface]
) -> IPv4Interface | IPv6Interface | None:
    """Return the host's address in the smallest of its `networks` that contains `ip`, or None if none does."""
    return max((each for each in networks if ip in each.network), key=lambda each: each.network.prefixlen, default=None)


def prefix_warning(ip: IPv4Address | IPv6Address, prefix: int, near: IPv4Interface | IPv6Interface, remedy: str) -> Report | None:
    """Return a warning if the failover IP's `prefix` differs from that of `near`, the host's own address in that network."""
    what = f"{ip}/{prefix} has another prefix than this host's {near}"
    if prefix < near.network.prefixlen:
        return warning(SHORTER_PREFIX_CODE, what, "its holder would look for other networks' hosts on the local link", remedy)
    return warning(LONGER_PREFIX_CODE, what, "", remedy) if prefix > near.network.prefixlen else None


def worst_prefix_warning(
    configured: Iterable[FailoverAddress], networks: Sequence[IPv4Interface | IPv6Interface]
) -> Report | None:
    """Return the most serious warning about a configured failover IP whose prefix differs from that of the host's interface."""
    found = []
    for resource, ip, prefix in configured:
        near = nearest_network(ip, networks)
        if near is not None and prefix is not None:
            command = f"crm resource param {quoted(resource)} set cidr_netmask {quoted(near.network.prefixlen)}"
            found.append(prefix_warning(ip, prefix, near, f"correct the interface, or on a member: {command}"))
    return max(filter(None, found), key=lambda report: report.code == SHORTER_PREFIX_CODE, default=None)
