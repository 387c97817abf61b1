"""Chooses the interface and prefix of a failover IP as IPaddr2's findif.sh does, and queries the kernel's network state.

If no interface of this host fits the address, the operation fails with OCF_ERR_INSTALLED, so that another node is tried.
That code also lets the ban be lifted once the network is there. controller/node/address_start_codes.py says what the CIB records.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from ipaddress import ip_network
from itertools import chain

from standfast.agents.ip.ip_effects import (
    NO_VRF,
    DeletedAddress,
    DropAddress,
    Interface,
    InterfaceAddress,
    NetworkChanged,
    NetworkState,
    PutAddress,
)
from standfast.agents.ip.ipaddr2_parameters import LABEL_CHARS_MAX, LEASE_S_MAX, Parameters
from standfast.agents.ip.subnets import ipv4_text, subnet_of
from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_NOT_CONFIGURED, EXIT_NOT_INSTALLED
from standfast.base.exit_reasons import (
    ExitReason,
    interface_down_reason,
    interface_gone_reason,
    no_carrier_reason,
)
from standfast.base.report import Refused, error

NAMES_IN_ERROR_MESSAGE_MAX = 8
IPV6_PREFIX_ROUTE_METRIC = 256
"""The metric of the route that the kernel adds with an IPv6 address (IP6_RT_PRIO_ADDRCONF)."""
LOOPBACK_ROUTE = ("lo", 8)
"""The interface and prefix length for 127.0.0.0/8, which has no route in the main table."""


class NoPlacement(Refused):
    """Raised if no interface of this host fits the address."""

    def __init__(self, problem: str, why: str, remedy: str) -> None:
        super().__init__(error("ip.no-place", problem, why, remedy), exit_code=EXIT_NOT_INSTALLED)


class NetworkMissing(NoPlacement):
    """Raised if no connected network of this host contains the address."""


@dataclass(frozen=True, slots=True)
class AddressPlacement:
    """Where an address goes on this host. `interface` is the interface's primary name, never an alternative name."""

    interface: str
    ip: str
    prefix: int
    broadcast: str | None
    label: str | None


def choose_address_placement(parameters: Parameters, network: NetworkState) -> AddressPlacement:
    """Choose the interface and prefix length for a failover IP.

    The connected route with the longest matching prefix decides. Ties go to the lowest metric, and then to the interface name.

    Raise Refused with exit code 5 if no interface fits the address, and with 6 if the label is too long.
    """
    interfaces = network.interfaces_by_name
    if parameters.nic and parameters.nic not in interfaces:
        if (link := named_interface(parameters.nic, network)) is not None:
            return choose_address_placement(replace(parameters, nic=link.name), network)
        raise NoPlacement(
            f"there is no interface {parameters.nic}", f"there are {_format_names(tuple(sorted(interfaces)))}", "correct nic="
        )

    name, prefix = parameters.nic, parameters.prefix
    if name is None or prefix is None:
        best = _best_route(parameters, network)
        if best is None:
            raise NetworkMissing(
                f"no interface for {parameters.ip}: no connected network{f' on {name}' if name else ''} contains it",
                f"there are {_describe_networks(parameters, network)}",
                "give the interface an address in that network, or set nic= and cidr_netmask="
                + ("" if parameters.route_protocol is None else ", or correct proto="),
            )
        name, prefix = name or best[0], prefix if prefix is not None else best[1]

    label = f"{name}:{parameters.label}" if parameters.label else None
    if label and len(label) > LABEL_CHARS_MAX:
        remedy = f"at most {LABEL_CHARS_MAX} characters, with the interface's name"
        raise Refused(error("ip.label", f"label `{label}` is too long", "", remedy), exit_code=EXIT_NOT_CONFIGURED)

    broadcast = _broadcast_address(parameters, prefix, _host_prefix(parameters, name, prefix, network))
    return AddressPlacement(name, parameters.ip_text, prefix, broadcast, label)


def find_address_placement(parameters: Parameters, network: NetworkState) -> AddressPlacement | None:
    """Return what `choose_address_placement` would choose, or None if it would refuse."""
    try:
        return choose_address_placement(parameters, network)
    except Refused:
        return None


def is_link_dark(placement: AddressPlacement, parameters: Parameters, network: NetworkState) -> bool:
    """Return True if the interface is up, and lacks only its carrier."""
    interface = find_interface(placement.interface, network)
    return interface is not None and interface.is_up and parameters.check_link and not interface.carrier


def interface_unusable_reason(placement: AddressPlacement, parameters: Parameters, network: NetworkState) -> ExitReason | None:
    """Return why the interface cannot serve the address now, or None if it can."""
    interface = find_interface(placement.interface, network)
    if interface is None:
        return interface_gone_reason(placement.interface)
    if not interface.is_up:
        return interface_down_reason(placement.interface)
    if is_link_dark(placement, parameters, network):
        return no_carrier_reason(placement.interface)
    return None


def has_route_to_network(placement: AddressPlacement, parameters: Parameters, network: NetworkState) -> bool:
    """Return True if the host still has a working route from the failover IP to its network.

    There are two ways to lose that route. A /32 address relies on the route of the host's own address, which a DHCP client may
    remove. Or the host's own address moves to another interface, such as a new bridge. The failover IP's route on the old
    interface then leads nowhere, and hides the working route.

    If the parameter `nic` is set, replies may take any route, so nothing is checked.
    """
    if parameters.nic is not None:
        return True
    own = _host_addresses_in_subnet(placement, network)
    first = next(own, None)
    if first is not None and all(address.interface != placement.interface for address in chain([first], own)):
        return False
    routes = network.routes_to(placement.ip)
    return any(prefix < parameters.ip.max_prefixlen and route.interface == placement.interface for prefix, route in routes)


def _host_addresses_in_subnet(placement: AddressPlacement, network: NetworkState) -> Iterator[InterfaceAddress]:
    """Yield the host's own addresses, on any interface in the failover IP's VRF, that have the same subnet as it."""
    vrf = network.vrf_of(placement.interface)
    for address in network.unleased_by_subnet.get(subnet_of(placement.ip, placement.prefix), ()):
        if address.ip != placement.ip and is_unleased_host_address(address) and network.vrf_of(address.interface) == vrf:
            yield address


def is_needed_to_reach_peers(ip: str, peers: Sequence[str], network: NetworkState) -> bool:
    """Return True if `ip` is this host's only address of its own whose subnet contains one of the other nodes."""
    for copy in filter(is_unleased_host_address, network.addresses_by_ip.get(ip, ())):
        for peer in peers:
            is_near = subnet_of(peer, copy.prefix) == subnet_of(ip, copy.prefix)
            if is_near and all(address.ip == ip for address in _host_addresses_near(peer, network)):
                return True
    return False


def _host_addresses_near(ip: str, network: NetworkState) -> Iterator[InterfaceAddress]:
    """Yield the host's own addresses whose subnet contains `ip`, whatever their prefix length."""
    for subnet, addresses in network.unleased_by_subnet.items():
        if subnet_of(ip, addresses[0].prefix) == subnet:
            yield from filter(is_unleased_host_address, addresses)


def can_probes_reach_peers(placement: AddressPlacement, peers: Sequence[str], network: NetworkState) -> bool:
    """Return False if the failover IP is routed to its holder, so that another node's copy would not answer a probe.

    That is so on an interface without ARP. It is also assumed for a /32 or /128 outside the connected networks, if some node
    is not on a connected network either.
    """
    link = find_interface(placement.interface, network)
    if not is_ethernet(link):
        return False
    bits, _, _ = subnet_of(placement.ip, placement.prefix)
    if placement.prefix < bits or network.routes_to(placement.ip):
        return True
    return all(network.routes_to(peer) for peer in peers)


def is_uplink_to_provider(interface: str, network: NetworkState) -> bool:
    """Return True if the interface is a network card on which the host has an IPv4 /32 of its own, and no IPv4 subnet.

    Hetzner and Google wire their servers so. A host with a routing daemon shares a subnet with its router, or has none there.
    """
    link = find_interface(interface, network)
    if not is_ethernet(link):
        return False
    addresses = filter(is_unleased_host_address, chain.from_iterable(network.unleased_by_subnet.values()))
    return {each.prefix for each in addresses if each.interface == interface and ":" not in each.ip} == {32}


def can_send_ping(interface: str, network: NetworkState) -> bool:
    """Return True if the host has an IPv4 address of its own on the interface, to which an echo could return."""
    addresses = chain.from_iterable(network.unleased_by_subnet.values())
    return any(each.interface == interface and ":" not in each.ip and is_unleased_host_address(each) for each in addresses)


def find_interface(name: str, network: NetworkState) -> Interface | None:
    return network.interfaces_by_name.get(name)


def named_interface(nic: str, network: NetworkState) -> Interface | None:
    """Return the interface that has `nic` as its name, or as an alternative name."""
    return find_interface(nic, network) or next((link for link in network.interfaces if nic in link.altnames), None)


def is_ethernet(interface: Interface | None) -> bool:
    """Return True if the interface finds its neighbours by ARP and neighbour discovery, as an Ethernet card does.

    Loopback and tunnel interfaces have no MAC for that. A dummy interface, or a card with `arp off`, answers no request.
    """
    return interface is not None and interface.has_arp and len(interface.mac) == 6 and any(interface.mac)


def placement_of(address: InterfaceAddress) -> AddressPlacement:
    """Return the placement of an address that is already up."""
    return AddressPlacement(address.interface, address.ip, address.prefix, None, address.label or None)


def interface_addresses_with_ip(ip: str, network: NetworkState) -> tuple[InterfaceAddress, ...]:
    """Return every assignment of `ip` to an interface of this host, whatever its prefix length and label."""
    return tuple(network.addresses_by_ip.get(ip, ()))


def address_on_chosen_interface(placement: AddressPlacement, network: NetworkState) -> InterfaceAddress | None:
    """Return the kernel's entry for the failover IP with the interface and prefix of `placement`, or None if there is none."""
    for copy in network.addresses_by_ip.get(placement.ip, ()):
        if (copy.interface, copy.prefix) == (placement.interface, placement.prefix):
            return copy
    return None


def was_address_deleted(placement: AddressPlacement, change: NetworkChanged) -> bool:
    """Return True if the failover IP is missing, or if it was deleted and a renewal has already added it again."""
    if DeletedAddress(placement.interface, placement.ip, placement.prefix) in change.deleted_addresses:
        return True
    return address_on_chosen_interface(placement, change.state) is None


def is_host_address_secondary(placement: AddressPlacement, network: NetworkState) -> bool:
    """Return True if the host's own IPv4 address is secondary to the failover IP.

    The kernel uses a subnet's primary address as the source of outgoing connections. The failover IP becomes primary when a
    network manager removes the host's address and adds it again.
    """
    ours = address_on_chosen_interface(placement, network)
    if ours is None or ":" in placement.ip or "secondary" in ours.flags:
        return False
    own = _host_addresses_in_subnet(placement, network)
    return any(address.interface == placement.interface and "secondary" in address.flags for address in own)


def is_unleased_host_address(address: InterfaceAddress) -> bool:
    """Return True if the address is one of the host's own, rather than a failover IP with a short lifetime (a lease)."""
    return "leased" not in address.flags and (address.valid_s is None or address.valid_s > LEASE_S_MAX)


def same_address_placed_elsewhere(placement: AddressPlacement, network: NetworkState) -> tuple[InterfaceAddress, ...]:
    """Return the kernel's entries for the failover IP that have another interface or prefix length than `placement`."""
    return tuple(
        c
        for c in interface_addresses_with_ip(placement.ip, network)
        if (c.interface, c.prefix) != (placement.interface, placement.prefix)
    )


def effect_to_remove_address(address: AddressPlacement | InterfaceAddress) -> DropAddress:
    return DropAddress(address.interface, address.ip, address.prefix)


def effect_to_add_address(
    placement: AddressPlacement, parameters: Parameters, network: NetworkState, lifetime_s: int, before_us: int
) -> PutAddress:
    """Return the effect that adds or renews the address. A `lifetime_s` of 0 makes it permanent."""
    valid_s = lifetime_s or None
    preferred_s = valid_s
    if parameters.is_v6 and parameters.preferred_s is not None:
        preferred_s = parameters.preferred_s if valid_s is None else min(parameters.preferred_s, valid_s)
    would_harm_route = parameters.is_v6 and (
        _has_route_with_own_metric(placement, network)
        or (lifetime_s > 0 and _would_renewal_shorten_shared_route(placement, network))
    )
    return PutAddress(
        interface=placement.interface,
        ip=placement.ip,
        prefix=placement.prefix,
        valid_s=valid_s,
        preferred_s=preferred_s,
        broadcast=placement.broadcast,
        label=placement.label,
        noprefixroute=parameters.noprefixroute or would_harm_route,
        # Skip the kernel's duplicate address detection, which takes a second: this node has already probed for duplicates.
        nodad=parameters.is_v6,
        before_us=before_us,
    )


def _best_route(parameters: Parameters, network: NetworkState) -> tuple[str, int] | None:
    longest = parameters.prefix if parameters.prefix is not None else parameters.ip.max_prefixlen
    found = []
    for prefix, route in network.routes_to(parameters.ip_text):
        is_wanted = parameters.nic in (None, route.interface) and parameters.route_protocol in (None, route.protocol)
        if 0 < prefix <= longest and is_wanted:
            found.append((-prefix, route.metric, route.interface))
    # An interface that is set down has no routes, but keeps its IPv4 addresses.
    for address in () if found else _addresses_on_down_interfaces(parameters.ip_text, network):
        is_wanted = parameters.nic == address.interface if parameters.nic else network.vrf_of(address.interface) == NO_VRF
        if 0 < address.prefix <= longest and is_wanted:
            found.append((-address.prefix, 0, address.interface))
    if not found:
        is_on_loopback = parameters.ip.is_loopback and not parameters.is_v6 and parameters.nic in (None, LOOPBACK_ROUTE[0])
        return LOOPBACK_ROUTE if is_on_loopback else None
    minus_prefix, _, interface = min(found)
    return interface, -minus_prefix


def _addresses_on_down_interfaces(ip: str, network: NetworkState) -> Iterator[InterfaceAddress]:
    """Yield the host's own addresses whose subnet contains `ip`, on the interfaces that are set down."""
    for address in chain.from_iterable(network.unleased_by_subnet.values()):
        link = find_interface(address.interface, network)
        is_candidate = link is not None and not link.is_up and (":" in ip) == (":" in address.ip)
        if is_candidate and subnet_of(ip, address.prefix) == subnet_of(address.ip, address.prefix):
            yield address


def _has_route_with_own_metric(placement: AddressPlacement, network: NetworkState) -> bool:
    """Return True if the interface's route to this IPv6 subnet has a metric that the host has chosen.

    The failover IP would add a second route with the kernel's metric, which could draw the host's traffic to this interface.
    """
    return any(
        (prefix, route.interface) == (placement.prefix, placement.interface) and route.metric != IPV6_PREFIX_ROUTE_METRIC
        for prefix, route in network.routes_to(placement.ip)
    )


def _would_renewal_shorten_shared_route(placement: AddressPlacement, network: NetworkState) -> bool:
    """Return True if renewing this IPv6 failover IP would make a route expire that other addresses on the interface need.

    Addresses in one subnet share one on-link route. When an address is renewed, the kernel gives its short lifetime to that
    route too (modify_prefix_route in net/ipv6/addrconf.c).

    The check is repeated when the network changes, because a SLAAC address may appear later than the failover IP.
    """
    others = network.unleased_by_subnet.get(subnet_of(placement.ip, placement.prefix), ())
    return any(other.interface == placement.interface and other.ip != placement.ip for other in others)


def _host_prefix(parameters: Parameters, interface: str, prefix: int, network: NetworkState) -> int:
    """Return the longest prefix, up to `prefix`, of an address of the host on the interface whose subnet contains the IP."""
    for length in () if parameters.is_v6 or prefix >= 31 else range(prefix, 0, -1):
        near = network.unleased_by_subnet.get(subnet_of(parameters.ip_text, length), ())
        if any(address.interface == interface and address.ip != parameters.ip_text for address in near):
            return length
    return prefix


def _broadcast_address(parameters: Parameters, prefix: int, network_prefix: int) -> str | None:
    """Return the broadcast address. As in findif.sh, the default is that of the host's own network, which may be wider."""
    if parameters.is_v6:
        return None
    host_mask = (1 << (32 - (prefix if parameters.broadcast else min(prefix, network_prefix)))) - 1
    if parameters.broadcast == "-":
        return ipv4_text(int(parameters.ip) & ~host_mask)
    if parameters.broadcast == "+" or (not parameters.broadcast and prefix < 31):
        return ipv4_text(int(parameters.ip) | host_mask)
    return parameters.broadcast or None


def _format_names(names: tuple[str, ...]) -> str:
    shown = ", ".join(names[:NAMES_IN_ERROR_MESSAGE_MAX])
    return (shown + (", ..." if len(names) > NAMES_IN_ERROR_MESSAGE_MAX else "")) or "none"


def _describe_networks(parameters: Parameters, network: NetworkState) -> str:
    same = (r for r in network.routes if ip_network(r.network).version == parameters.ip.version)
    return _format_names(tuple(sorted({f"{r.network} on {r.interface}" for r in same})))
