"""Gives each failover IP that a change adds or readdresses the checks of `crm cluster init` (failover_ip_checks.py).

An address that cannot work is an error. It is only a warning if a command of crmsh adds it, because crmsh accepts that, and
nothing that runs is lost.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from standfast.base.cib_values import is_true
from standfast.base.failover_addresses import FailoverAddress, failover_addresses, nearest_network, prefix_warning
from standfast.base.primitive_settings import parameters_of
from standfast.base.report import Refused, Report, Severity, error
from standfast.base.routed_by import ROUTED_BY_PARAMETER
from standfast.client.local_files import selected_cib_file
from standfast.compat.sbd_times import options_by_pacemaker2_name
from standfast.crm_language.configuration import Configuration, referenced_resource_ids
from standfast.host.network_tables import ipv4_routes, ipv6_routes
from standfast.shell.hosts.failover_ip_checks import refuse_unusable_failover_ip, warning_if_in_use
from standfast.shell.hosts.own_networks import Interface, all_own_networks, interface_names, own_networks
from standfast.shell.levels.corosync import read_cluster_config

NO_INTERFACE_CODE = "cluster.no-interface"
PROBED_ADDRESSES_MAX = 4
"""Asking the network whether an address is taken costs 0.2 s, so a larger change leaves that to the keeper."""

Network = ipaddress.IPv4Network | ipaddress.IPv6Network


class HostNetworks(NamedTuple):
    """This host's addresses with their prefixes, all networks that it reaches without a gateway, and its interfaces."""

    addresses: Sequence[Interface]
    connected: Sequence[Network]
    interfaces: Sequence[str] = ()


def refuse_unusable_new_addresses(before: Configuration, after: Configuration) -> None:
    """Raise Refused if the change brings a failover IP that cannot work."""
    reports = address_problems(before, after, _networks_of_this_node(), is_declared=True)
    if errors := [report for report in reports if report.severity is Severity.ERROR]:
        raise Refused(*errors)


def changed_address_problems(before: Configuration, after: Configuration, *, is_declared: bool) -> Iterator[Report]:
    """Yield the errors and warnings about the addresses that the change brings. Ask the network whether they are free."""
    changed = _changed_addresses(before, after)
    if not changed:
        return
    host = _networks_of_this_node()
    reports = list(address_problems(before, after, host, is_declared=is_declared))
    yield from reports
    # In maintenance, the cluster adopts addresses that are up. A new container must not wait before it serves.
    is_taking_over = is_true(options_by_pacemaker2_name(after.root).get("maintenance-mode", "")) or not before.resource_names()
    if host is None or reports or not is_declared or is_taking_over or len(changed) > PROBED_ADDRESSES_MAX:
        return
    known = {each.ip for each in failover_addresses(before.configuration)}
    for address, parameters in changed:
        if address.ip not in known and ROUTED_BY_PARAMETER not in parameters and nearest_network(address.ip, host.addresses):
            yield from warning_if_in_use(ipaddress.ip_interface(address.ip))


def address_problems(
    before: Configuration, after: Configuration, host: HostNetworks | None, *, is_declared: bool
) -> Iterator[Report]:
    """Yield the problems of the addresses that the change brings. `host` is None if the cluster does not run on this host."""
    earlier = {each.resource: each for each in failover_addresses(before.configuration)}
    dependent = _resources_that_may_find_a_network(after)
    for address, parameters in _changed_addresses(before, after):
        old = earlier.get(address.resource)
        for report in _problems(address, parameters, host):
            is_certain = is_declared or old is not None
            if report.code in ("cluster.address", NO_INTERFACE_CODE) and host is not None:
                # Another node may have the network, or another resource may bring it up.
                is_certain = _is_connected(old, host) if old is not None else is_declared and address.resource not in dependent
            severity = report.severity if is_certain else Severity.WARNING
            yield report._replace(what=f"{address.resource}: {report.what}", severity=severity)


def _changed_addresses(before: Configuration, after: Configuration) -> list[tuple[FailoverAddress, Mapping[str, str]]]:
    """Return each address of `after` that `before` does not have on that interface under any id, with its parameters."""
    known = {(each.ip, each.prefix, parameters.get("nic")) for each, parameters in _addresses_in(before)}
    return [
        (each, parameters)
        for each, parameters in _addresses_in(after)
        if (each.ip, each.prefix, parameters.get("nic")) not in known
    ]


def _addresses_in(configuration: Configuration) -> Iterator[tuple[FailoverAddress, Mapping[str, str]]]:
    for primitive in configuration.configuration.iterfind("resources//primitive"):
        yield from ((address, parameters_of(primitive)) for address in failover_addresses(primitive))


def _problems(address: FailoverAddress, parameters: Mapping[str, str], host: HostNetworks | None) -> Iterator[Report]:
    ip, prefix = address.ip, address.prefix
    is_placed = bool(parameters.get("nic") or parameters.get(ROUTED_BY_PARAMETER))
    if is_true(parameters.get("unique_clone_address", "")) or (is_placed and ip.is_loopback) or (prefix or 0) > ip.max_prefixlen:
        return
    try:
        refuse_unusable_failover_ip(
            ipaddress.ip_interface(f"{ip}/{prefix or ip.max_prefixlen}"), {}, host.addresses if host else ()
        )
    except Refused as refused:
        yield from refused.reports
        return
    if host is None:
        return
    nic = parameters.get("nic", "").partition(":")[0]  # A label may follow the interface's name.
    if nic and host.interfaces and nic not in host.interfaces:
        why, remedy = f"it has {', '.join(host.interfaces)}", "correct nic, or leave it out: the routing table then decides"
        yield error(NO_INTERFACE_CODE, f"this host has no interface {nic}", why, remedy)
        return
    near = nearest_network(ip, host.addresses)
    if not is_placed and not _is_connected(address, host):
        why = f"it has {', '.join(map(str, host.addresses))}"
        remedy = "correct the address; on a rented server, add routed_by=DRIVER; for another network, add nic=INTERFACE"
        yield error("cluster.address", f"this host has no address in the network of {ip}", why, remedy)
    elif near is not None and prefix is not None and prefix != ip.max_prefixlen:
        yield from filter(None, [prefix_warning(ip, prefix, near, f"write {near.network.prefixlen} as its prefix length")])


def _is_connected(address: FailoverAddress, host: HostNetworks) -> bool:
    return any(address.ip in network for network in host.connected)


def _resources_that_may_find_a_network(configuration: Configuration) -> set[str]:
    """Return the primitives that are bound to certain nodes, or that start after another resource."""
    named: set[str] = set()
    for item in configuration.constraints():
        is_bound = item.element.get("node") or item.element.xpath(".//expression[starts-with(@attribute, '#')]")
        if is_bound or item.keyword == "order":
            named.update(name for name in referenced_resource_ids(item.element) if name != item.element.get("first"))
    return {
        each.get("id", "")
        for each in configuration.configuration.iterfind("resources//primitive")
        if not named.isdisjoint(owner.get("id") for owner in (each, *each.iterancestors()))
        or each.xpath("parent::group and preceding-sibling::primitive[1]")
    }


def _networks_of_this_node() -> HostNetworks | None:
    """Return this host's networks, or None if the configuration is not that of a cluster in which this host is a node."""
    if selected_cib_file():
        return None
    try:
        listed = {address for node in read_cluster_config().nodelist for _, address in node.addresses}
    except (OSError, Refused):
        return None
    addresses = tuple(dict.fromkeys((*own_networks(), *(each for each in all_own_networks() if str(each.ip) in listed))))
    has_host_names = any(each.startswith("0.") for each in listed)  # They are not resolved, and get such placeholders.
    if not has_host_names and listed.isdisjoint(str(each.ip) for each in addresses):
        return None
    return HostNetworks(addresses, [*(each.network for each in addresses), *_routes_without_gateway()], interface_names())


def _routes_without_gateway() -> Iterator[Network]:
    """Return the connected networks, which include those of an interface's further addresses."""
    return (route.destination for route in (*ipv4_routes(), *ipv6_routes()) if not route.is_default and not route.gateway)
