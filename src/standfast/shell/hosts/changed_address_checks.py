"""Gives each failover IP that a change adds or readdresses the checks of `crm cluster init` (failover_ip_checks.py).

An address that cannot work is an error. It is only a warning if a command of crmsh adds it, because crmsh accepts that, and
nothing that runs is lost. The online members are asked for their networks, so the result is the same on every host.
"""

from __future__ import annotations

import contextlib
import ipaddress
from collections.abc import Iterator, Mapping, Sequence

from standfast.base.cib_values import is_true
from standfast.base.failover_addresses import FailoverAddress, failover_addresses, nearest_network, prefix_warning
from standfast.base.host_networks import HostNetworks
from standfast.base.primitive_settings import parameters_of
from standfast.base.report import Refused, Report, Severity, error, warning
from standfast.base.routed_by import ROUTED_BY_PARAMETER
from standfast.client.local_files import selected_cib_file
from standfast.compat.sbd_times import options_by_pacemaker2_name
from standfast.crm_language.configuration import Configuration, referenced_resource_ids
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.host.network_tables import read_host_networks
from standfast.shell.command_context import CommandContext
from standfast.shell.hosts.failover_ip_checks import refuse_unusable_failover_ip, warning_if_in_use
from standfast.shell.hosts.own_networks import Interface, all_own_networks, own_networks
from standfast.shell.levels.corosync import read_cluster_config

NO_INTERFACE_CODE = "cluster.no-interface"
PARTLY_MISSING_CODE = "cluster.network-missing"
PROBED_ADDRESSES_MAX = 4
"""Asking the network whether an address is taken costs 0.2 s, so a larger change leaves that to the keeper."""


def refuse_unusable_new_addresses(session: CommandContext, before: Configuration, after: Configuration) -> None:
    """Raise Refused if the change brings a failover IP that cannot work."""
    reports = _address_problems(session, before, after, _addresses_of_this_node(), is_declared=True)
    if errors := [report for report in reports if report.severity is Severity.ERROR]:
        raise Refused(*errors)


def changed_address_problems(
    session: CommandContext, before: Configuration, after: Configuration, *, is_declared: bool
) -> Iterator[Report]:
    """Yield the errors and warnings about the addresses that the change brings. Ask the network whether they are free."""
    changed = _changed_addresses(before, after)
    if not changed:
        return
    own = _addresses_of_this_node()
    reports = list(_address_problems(session, before, after, own, is_declared=is_declared))
    yield from reports
    # In maintenance, the cluster adopts addresses that are up. A new container must not wait before it serves.
    is_taking_over = is_true(options_by_pacemaker2_name(after.root).get("maintenance-mode", "")) or not before.resource_names()
    if own is None or reports or not is_declared or is_taking_over or len(changed) > PROBED_ADDRESSES_MAX:
        return
    known = {each.ip for each in failover_addresses(before.configuration)}
    for address, parameters in changed:
        if address.ip not in known and ROUTED_BY_PARAMETER not in parameters and nearest_network(address.ip, own):
            yield from warning_if_in_use(ipaddress.ip_interface(address.ip))


def _address_problems(
    session: CommandContext, before: Configuration, after: Configuration, own: Sequence[Interface] | None, *, is_declared: bool
) -> Iterator[Report]:
    """Yield the problems of the addresses that the change brings. `own` is None unless this process has a node's network."""
    changed = _changed_addresses(before, after)
    hosts = _networks_of_members(session) if changed and not selected_cib_file() else {}
    if changed and not hosts and own is not None and (networks := read_host_networks()):
        hosts = {"this host": networks}
    earlier = {each.resource: each for each in failover_addresses(before.configuration)}
    dependent = _resources_that_may_find_a_network(after)
    for address, parameters in changed:
        old = earlier.get(address.resource)
        for report in _problems(address, parameters, own or (), hosts):
            is_certain = is_declared or old is not None
            if report.code == PARTLY_MISSING_CODE and address.resource in dependent:
                continue
            if report.code in ("cluster.address", NO_INTERFACE_CODE):
                # An absent node may have the network, or another resource may bring it up.
                is_reached = old is not None and any(each.reaches(old.ip) for each in hosts.values())
                is_certain = is_reached if old is not None else is_declared and address.resource not in dependent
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


def _problems(
    address: FailoverAddress, parameters: Mapping[str, str], own: Sequence[Interface], hosts: Mapping[str, HostNetworks]
) -> Iterator[Report]:
    ip, prefix = address.ip, address.prefix
    is_placed = bool(parameters.get("nic") or parameters.get(ROUTED_BY_PARAMETER))
    if is_true(parameters.get("unique_clone_address", "")) or (is_placed and ip.is_loopback) or (prefix or 0) > ip.max_prefixlen:
        return
    try:
        refuse_unusable_failover_ip(ipaddress.ip_interface(f"{ip}/{prefix or ip.max_prefixlen}"), {}, own)
    except Refused as refused:
        yield from refused.reports
        return
    near = nearest_network(ip, own)
    if missing := _missing_network(address, parameters, hosts):
        yield missing
    elif near is not None and prefix is not None and prefix != ip.max_prefixlen:
        yield from filter(None, [prefix_warning(ip, prefix, near, f"write {near.network.prefixlen} as its prefix length")])


def _missing_network(address: FailoverAddress, parameters: Mapping[str, str], hosts: Mapping[str, HostNetworks]) -> Report | None:
    """Return an error if all `hosts` lack the address's interface or network, and a warning if some do."""
    if nic := parameters.get("nic", "").partition(":")[0]:  # A label may follow the interface's name.
        lacking = {name: each.interfaces for name, each in hosts.items() if nic not in each.interfaces}
        code, thing = NO_INTERFACE_CODE, f"interface {nic}"
        remedy = "correct nic, or leave it out: the routing table then decides"
    elif parameters.get(ROUTED_BY_PARAMETER):
        return None
    else:
        lacking = {name: _routable(each, address) for name, each in hosts.items() if not each.reaches(address.ip)}
        code, thing = "cluster.address", f"address in the network of {address.ip}"
        remedy = "correct the address; on a rented server, add routed_by=DRIVER; for another network, add nic=INTERFACE"
    if not lacking:
        return None
    what = f"{english_list(list(lacking))} {'has' if len(lacking) == 1 else 'have'} no {thing}"
    if len(lacking) < len(hosts):
        return warning(PARTLY_MISSING_CODE, what, "the address cannot fail over to such a host", "set that up first")
    name, present = next(iter(lacking.items()))
    return error(code, what, f"{name} has {', '.join(present) or 'none'}", remedy)


def _routable(host: HostNetworks, address: FailoverAddress) -> tuple[str, ...]:
    """Return the host's networks that the user may have meant instead."""
    networks = (each for each in map(ipaddress.ip_network, host.connected) if each.version == address.ip.version)
    return tuple(str(each) for each in networks if not (each.is_link_local or each.is_multicast))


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


def _addresses_of_this_node() -> Sequence[Interface] | None:
    """Return this host's addresses, or None if the configuration is not that of a cluster in which this host is a node."""
    if selected_cib_file():
        return None
    try:
        listed = {address for node in read_cluster_config().nodelist for _, address in node.addresses}
    except (OSError, Refused):
        return None
    addresses = tuple(dict.fromkeys((*own_networks(), *(each for each in all_own_networks() if str(each.ip) in listed))))
    has_host_names = any(each.startswith("0.") for each in listed)  # They are not resolved, and get such placeholders.
    return addresses if has_host_names or not listed.isdisjoint(str(each.ip) for each in addresses) else None


def _networks_of_members(session: CommandContext) -> dict[str, HostNetworks]:
    """Return the networks of the online members that tell them. An earlier release tells none."""
    found = {}
    for name in session.cluster.cib().xpath("status/node_state[@crmd='online']/@uname"):
        with contextlib.suppress(Refused):
            if "connected" in (reply := session.cluster.call("node.networks", node=str(name))):
                found[str(name)] = HostNetworks(tuple(reply["interfaces"]), tuple(reply["connected"]))
    return found
