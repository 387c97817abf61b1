"""Validates a configuration or a change against this host, so that errors are reported before anything is committed."""

from __future__ import annotations

import contextlib
import ipaddress
import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path

from standfast.base.report import Refused, Report, Severity
from standfast.base.text_input import decode_leniently
from standfast.compat.sbd_times import watchdog_fencing_errors
from standfast.crm_language.configuration import Configuration, remove_references_to_hidden_objects
from standfast.crm_language.configuration_check import check, check_new_definition
from standfast.crm_language.dlm_check import dlm_faults, dlm_primitives
from standfast.crm_language.rule_attributes import misspelt_attribute_warnings
from standfast.host.sbd_host import is_watcher_running
from standfast.shell.agent_lookup import cached_metadata
from standfast.shell.command_context import CommandContext
from standfast.shell.hosts.changed_address_checks import changed_address_problems
from standfast.shell.hosts.declared_file_checks import unfit_files
from standfast.shell.hosts.own_networks import primary_ipv4_addresses_beside
from standfast.shell.levels.corosync import has_tie_breaking_quorum_device, is_on_corosync, is_two_node, read_cluster_config

HOSTS = "/etc/hosts"
HOSTS_FILE_BYTES_MAX = 1 << 20


def faults(configuration: Configuration, only_ids: Collection[str] | None = None) -> tuple[Report, ...]:
    """Return the errors and warnings for the objects whose ids are in `only_ids`, or for all objects if it is None."""
    addresses = partial(host_addresses, configuration.node_names())
    found = check(
        configuration,
        cached_metadata,
        only_ids,
        is_two_node=is_two_node,
        host_addresses=addresses,
        is_watched=is_watcher_running,
        is_ipv6_router=is_ipv6_router,
    )
    if only_ids is None:
        found = (*found, *misspelt_attribute_warnings(configuration))
    options = [item.ident for item in configuration.objects() if item.keyword == "property"]
    dlm = [primitive.get("id") for primitive in dlm_primitives(configuration.root)]
    if only_ids is None or {*options, *dlm} & set(only_ids):
        found = (*found, *dlm_faults(configuration.root, is_on_corosync))
    if only_ids is not None and not set(options) & set(only_ids):
        return found
    return (*found, *watchdog_fencing_errors(configuration.root, has_third_vote=has_tie_breaking_quorum_device()))


def verifiable_part(session: CommandContext, configuration: Configuration) -> Configuration:
    """Return the configuration without its references to objects that access rules hide from the user.

    Such a reference only looks dangling. The cluster has validated it on the whole CIB.
    """
    if not session.cluster.is_cib_partial:
        return configuration
    root = configuration.copy().root
    remove_references_to_hidden_objects(root)
    return Configuration(root, configuration.version)


def problems_of_new_object(configuration: Configuration, ident: str) -> tuple[Report, ...]:
    """Return the errors and warnings that concern only the object `ident`, which the user has just typed."""
    addresses = partial(host_addresses, configuration.node_names())
    return check_new_definition(configuration, cached_metadata, ident, host_addresses=addresses, is_ipv6_router=is_ipv6_router)


def problems_after_change(
    session: CommandContext, before: Configuration, after: Configuration, only_ids: Collection[str], *, is_declared: bool = False
) -> tuple[Report, ...]:
    """Return the errors and warnings of the configuration `after`, for the objects whose ids are in `only_ids`.

    An error that `before` already had is reported as a warning, so that an old mistake does not block the change.
    `is_declared` is True if the change comes from a declaration, and not from a command of crmsh.
    """
    found = faults(after, only_ids)
    if any(report.severity is Severity.ERROR for report in found):
        known = frozenset(faults(before, only_ids))
        found = tuple(report._replace(severity=Severity.WARNING) if report in known else report for report in found)
    return (*found, *unfit_files(before, after), *_probable_slips(session, before, after, is_declared=is_declared))


def _probable_slips(
    session: CommandContext, before: Configuration, after: Configuration, *, is_declared: bool
) -> Iterator[Report]:
    """Yield the typos in addresses and in rules that the change brings."""
    yield from changed_address_problems(session, before, after, is_declared=is_declared)
    if misspelt := list(misspelt_attribute_warnings(after)):
        known = frozenset(misspelt_attribute_warnings(before))
        yield from (report for report in misspelt if report not in known)


def refuse_new_configuration_errors(session: CommandContext, before: Configuration, after: Configuration, ident: str) -> None:
    """Report the problems that a change to one object introduces. Raise Refused for new errors, unless the change is forced.

    A parameter that the agent does not know is harmless, so it only causes a warning.
    """
    known = frozenset(faults(before, (ident,)))
    new = [
        report._replace(severity=Severity.WARNING) if report.code == "crm.unknown-parameter" else report
        for report in faults(after, (ident,))
        if report not in known
    ]
    new += _probable_slips(session, before, after, is_declared=False)
    errors = [report for report in new if report.severity is Severity.ERROR]
    if errors and not session.options.is_forced:
        raise Refused(*errors)
    session.output.print_reports(new)


def is_ipv6_router() -> bool:
    try:
        return Path("/proc/sys/net/ipv6/conf/all/forwarding").read_text().strip() != "0"
    except OSError:
        return False


def host_addresses(node_names: Iterable[str], nic: str = "") -> dict[str, str]:
    """Return the cluster hosts' own IP addresses, each mapped to its host name.

    No resource may manage such an address, because stopping the resource would take the host off the network.
    Only the first address of each local interface is included, because an interface's further addresses may be failover IPs.
    The interfaces in another VRF than that of `nic` are left out.
    """
    here = os.uname().nodename.partition(".")[0]
    found = dict.fromkeys((str(each.ip) for each in primary_ipv4_addresses_beside(nic)), here)
    found |= dict(_hosts_file_addresses({name.lower(): name for name in node_names}))
    return found | dict(_corosync_conf_addresses(found))


def _hosts_file_addresses(nodes: dict[str, str]) -> Iterator[tuple[str, str]]:
    try:
        with open(HOSTS, "rb") as file:
            text = decode_leniently(file.read(HOSTS_FILE_BYTES_MAX))
    except OSError:
        return
    for line in text.splitlines():
        address, *names = line.partition("#")[0].split() or [""]
        for name in names:
            node = nodes.get(name.lower()) or nodes.get(name.partition(".")[0].lower())
            with contextlib.suppress(ValueError):
                if node:
                    yield str(ipaddress.ip_address(address)), node


def _corosync_conf_addresses(names_by_address: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    try:
        config = read_cluster_config()
    except (OSError, Refused):
        return
    for node in config.nodelist:
        for address in (address for _, address in node.addresses if not address.startswith("0.")):
            yield address, node.name or names_by_address.get(address) or f"with the node id {node.id}"
