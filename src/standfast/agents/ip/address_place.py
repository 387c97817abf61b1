"""Chooses the interface and prefix of a failover IP as IPaddr2's findif.sh does, and queries the kernel's network state.

If no interface of this host fits the address, the operation fails with OCF_ERR_INSTALLED, so that another node is tried.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Interface, ip_network

from standfast.agents.ip.ip_effects import (
    DeletedAddress,
    DropAddress,
    Interface,
    InterfaceAddress,
    NetworkChanged,
    NetworkState,
    PutAddress,
)
from standfast.agents.ip.ipaddr2_parameters import LABEL_CHARS_MAX, LEASE_S_MAX, Parameters
from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_NOT_CONFIGURED, EXIT_NOT_INSTALLED
from standfast.base.exit_reasons import ExitReason, interface_down_reason, interface_gone_reason, no_carrier_reason
from standfast.base.report import Refused, error

NAMES_IN_ERROR_MESSAGE_MAX = 8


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
    interfaces = {i.name: i for i in network.interfaces}
    if parameters.nic and parameters.nic not in interfaces:
        primary_name = next((link.name for link in network.interfaces if parameters.nic in link.altnames), None)
        if primary_name is not None:
            return choose_address_placement(replace(parameters, nic=primary_name), network)
        raise _no_placement_error(
            f"there is no interface {parameters.nic}", f"there are {_format_names(tuple(sorted(interfaces)))}", "correct nic="
        )

    name, prefix = parameters.nic, parameters.prefix
    if name is None or prefix is None:
        best = _best_route(parameters, network)
        if best is None:
            on = f" on {parameters.nic}" if parameters.nic else ""
            raise _no_placement_error(
                f"no interface for {parameters.ip}: no connected network{on} contains it",
                f"there are {_describe_networks(parameters, network)}",
                "give the interface an address in that network, or set nic= and cidr_netmask=",
            )
        name, prefix = name or best[0], prefix if prefix is not None else best[1]

    label = f"{name}:{parameters.label}" if parameters.label else None
    if label and len(label) > LABEL_CHARS_MAX:
        remedy = f"at most {LABEL_CHARS_MAX} characters, with the interface's name"
        raise Refused(error("ip.label", f"label `{label}` is too long", "", remedy), exit_code=EXIT_NOT_CONFIGURED)

    return AddressPlacement(name, str(parameters.ip), prefix, _broadcast_address(parameters, prefix), label)


def interface_unusable_reason(placement: AddressPlacement, parameters: Parameters, network: NetworkState) -> ExitReason | None:
    """Return why the interface cannot serve the address now, or None if it can."""
    interface = find_interface(placement.interface, network)
    if interface is None:
        return interface_gone_reason(placement.interface)
    if not interface.is_up:
        return interface_down_reason(placement.interface)
    if parameters.check_link and not interface.carrier:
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
    own = (a for a in network.addresses if a.ip != placement.ip and is_unleased_host_address(a) and a.prefix == placement.prefix)
    homes = {a.interface for a in own if parameters.ip in ip_network(f"{a.ip}/{a.prefix}", strict=False)}
    if homes and placement.interface not in homes:
        return False
    networks = (ip_network(route.network) for route in network.routes if route.interface == placement.interface)
    return any(connected.prefixlen < parameters.ip.max_prefixlen and parameters.ip in connected for connected in networks)


def find_interface(name: str, network: NetworkState) -> Interface | None:
    return next((i for i in network.interfaces if i.name == name), None)


def is_ethernet(interface: Interface | None) -> bool:
    """Return True if the interface has a MAC address, and so can send ARP. Loopback and tunnel interfaces have none."""
    return interface is not None and len(interface.mac) == 6 and any(interface.mac)


def placement_of(address: InterfaceAddress) -> AddressPlacement:
    """Return the placement of an address that is already up."""
    return AddressPlacement(address.interface, address.ip, address.prefix, None, address.label or None)


def interface_addresses_with_ip(ip: str, network: NetworkState) -> tuple[InterfaceAddress, ...]:
    """Return every assignment of `ip` to an interface of this host, whatever its prefix length and label."""
    return tuple(seen for seen in network.addresses if seen.ip == ip)


def address_on_chosen_interface(placement: AddressPlacement, network: NetworkState) -> InterfaceAddress | None:
    """Return the kernel's entry for the failover IP with the interface and prefix of `placement`, or None if there is none."""
    return next(
        (
            c
            for c in interface_addresses_with_ip(placement.ip, network)
            if (c.interface, c.prefix) == (placement.interface, placement.prefix)
        ),
        None,
    )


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
    connected = IPv4Interface(f"{placement.ip}/{placement.prefix}").network
    for seen in network.addresses:
        is_behind = (seen.interface, seen.prefix) == (placement.interface, placement.prefix) and "secondary" in seen.flags
        if is_behind and is_unleased_host_address(seen) and IPv4Interface(f"{seen.ip}/{seen.prefix}").network == connected:
            return True
    return False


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


def effects_to_add_address(
    placement: AddressPlacement, parameters: Parameters, network: NetworkState, lifetime_s: int, before_us: int
) -> Iterator[DropAddress | PutAddress]:
    """Yield the effects that add or renew the address. A `lifetime_s` of 0 makes it permanent."""
    valid_s = lifetime_s or None
    preferred_s = valid_s
    if parameters.is_v6 and parameters.preferred_s is not None:
        preferred_s = parameters.preferred_s if valid_s is None else min(parameters.preferred_s, valid_s)
    # Remove the address first if the interface has it with another prefix length.
    # Adding an IPv6 address that the interface already has would only renew it, and keep the old prefix.
    if parameters.is_v6:
        yield from (
            effect_to_remove_address(copy)
            for copy in same_address_placed_elsewhere(placement, network)
            if copy.interface == placement.interface
        )
    yield PutAddress(
        interface=placement.interface,
        ip=placement.ip,
        prefix=placement.prefix,
        valid_s=valid_s,
        preferred_s=preferred_s,
        broadcast=placement.broadcast,
        label=placement.label,
        noprefixroute=parameters.noprefixroute or renewal_would_shorten_shared_route(parameters, placement, network),
        # Skip the kernel's duplicate address detection, which takes a second: this node has already probed for duplicates.
        nodad=parameters.is_v6,
        before_us=before_us,
    )


def _best_route(parameters: Parameters, network: NetworkState) -> tuple[str, int] | None:
    longest = parameters.prefix if parameters.prefix is not None else parameters.ip.max_prefixlen
    found = []
    for route in network.routes:
        connected = ip_network(route.network)
        fits = connected.version == parameters.ip.version and 0 < connected.prefixlen <= longest and parameters.ip in connected
        if fits and parameters.nic in (None, route.interface):
            found.append((-connected.prefixlen, route.metric, route.interface))
    if not found:
        return None
    minus_prefix, _, interface = min(found)
    return interface, -minus_prefix


def renewal_would_shorten_shared_route(parameters: Parameters, placement: AddressPlacement, network: NetworkState) -> bool:
    """Return True if renewing this IPv6 failover IP would make a route expire that other addresses on the interface need.

    Addresses in one subnet share one on-link route. When an address is renewed, the kernel gives its short lifetime to that
    route too (modify_prefix_route in net/ipv6/addrconf.c).

    The check is repeated at every renewal, because a SLAAC address may appear later than the failover IP.
    """
    if not parameters.is_v6 or not parameters.lease_s:
        return False
    ours = ip_network(f"{placement.ip}/{placement.prefix}", strict=False)
    others = (
        a
        for a in network.addresses
        if (a.interface, a.prefix) == (placement.interface, placement.prefix) and a.ip != placement.ip
    )
    return any(ip_network(f"{other.ip}/{other.prefix}", strict=False) == ours for other in others)


def _broadcast_address(parameters: Parameters, prefix: int) -> str | None:
    if parameters.is_v6:
        return None
    network = IPv4Interface(f"{parameters.ip}/{prefix}").network
    if parameters.broadcast == "-":
        return str(network.network_address)
    if parameters.broadcast == "+" or (not parameters.broadcast and prefix < 31):
        return str(network.broadcast_address)
    return parameters.broadcast or None


def _no_placement_error(problem: str, why: str, remedy: str) -> Refused:
    return Refused(error("ip.no-place", problem, why, remedy), exit_code=EXIT_NOT_INSTALLED)


def _format_names(names: tuple[str, ...]) -> str:
    shown = ", ".join(names[:NAMES_IN_ERROR_MESSAGE_MAX])
    return (shown + (", ..." if len(names) > NAMES_IN_ERROR_MESSAGE_MAX else "")) or "none"


def _describe_networks(parameters: Parameters, network: NetworkState) -> str:
    same = (r for r in network.routes if ip_network(r.network).version == parameters.ip.version)
    return _format_names(tuple(sorted({f"{r.network} on {r.interface}" for r in same})))
