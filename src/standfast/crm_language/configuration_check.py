"""Semantic checks of a configuration before a commit, beyond grammar and schema. No I/O: agent metadata is passed in.

An ERROR marks something that will not work, such as a missing agent or required parameter. A WARNING marks something that is
probably unintended. The shell asks before it commits despite errors. The wording is close to crmsh's, which users know. Only
`set_advised_timeouts` modifies the configuration.
"""

from __future__ import annotations

import contextlib
import copy
import ipaddress
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import cache

from lxml import etree
from lxml.etree import _Element as Element

from standfast.agents.check import health_checks
from standfast.agents.ip import ipaddr2_parameters
from standfast.agents.notify import parameters as notify_parameters
from standfast.base.agent_names import (
    ADDRESS_AGENTS,
    HEALTH_CHECK_AGENT,
    NOTIFY_AGENT,
    REMOTE_CONNECTION_AGENT,
    SBD_AGENT,
    SBD_DISKS_PARAMETER,
    effective_fence_agent,
    is_cluster_glue_plugin,
)
from standfast.base.cib_values import is_true
from standfast.base.declared_files import FILES_AGENT, read_declarations
from standfast.base.durations import interval_ms, parse_duration_ms
from standfast.base.fencing_configuration import FenceDevice, FencingConfiguration
from standfast.base.posix_regex import compile_posix_regex
from standfast.base.primitive_settings import agent_of, fencing_devices, uses_builtin_ipaddr2
from standfast.base.primitive_settings import parameters_of as device_parameters_of
from standfast.base.quoting import quoted
from standfast.base.renamed_options import NEW_OPTION_NAME_BY_OLD
from standfast.base.report import Refused, Report, error, warning
from standfast.base.routed_by import API_TOKEN_PARAMETER, ROUTED_BY_PARAMETER
from standfast.base.runnable_definitions import problem_of_primitive
from standfast.base.secret_uses import obstacle_to_secret
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.base.unknown_names import did_you_mean, nearest_word
from standfast.cib.element_lookup import nvpair_value
from standfast.crm_language import grammar_tables
from standfast.crm_language.configuration import (
    ConfigObject,
    Configuration,
    assign_unique_ids,
    get_or_create_operations_element,
    parent_resource,
    referenced_resource_ids,
    used_ids,
)
from standfast.crm_language.health_check_slips import health_check_slips
from standfast.crm_language.option_names import check_meta_attributes, check_operations, check_property_or_defaults_set
from standfast.crm_language.remote_fencing_check import remote_nodes_without_device_warnings
from standfast.executor.agent_metadata import AgentMetadata, Parameter
from standfast.fencing.fencing_delay import random_fencing_delay_ms
from standfast.fencing.fencing_devices import can_fence
from standfast.fencing.fencing_topology import fencing_alternatives, fencing_levels_for_target
from standfast.scheduler.cluster_options import DEFAULT_OPERATION_TIMEOUT_MS, option_value
from standfast.scheduler.unpack.unpack_fence_devices import parse_fencing_levels

Metadata = AgentMetadata
AgentMetadataLookup = Callable[[str, str, str], AgentMetadata | None]
"""A function that takes an agent's class, provider and type, and returns its metadata, or None if it is not installed."""
HostAddressLookup = Callable[[str], Mapping[str, str]]
"""A function that returns the hosts' permanent addresses, each mapped to its host's name. No resource may manage them."""

FENCE_AGENT_HINT_BY_GLUE_PLUGIN = {
    "external/sbd": "crm ra info stonith:fence_sbd (package fence-agents), which runs in its place",
    "external/ipmi": "crm ra info stonith:fence_ipmilan",
    "external/vcenter": "crm ra info stonith:fence_vmware_rest",
    "external/libvirt": "crm ra info stonith:fence_virsh",
    "external/ec2": "crm ra info stonith:fence_aws",
    "ipmilan": "crm ra info stonith:fence_ipmilan",
    "apcmastersnmp": "crm ra info stonith:fence_apc_snmp",
    "apcsmart": "crm ra info stonith:fence_apc",
    "bladehpi": "crm ra info stonith:fence_bladecenter",
    "drac3": "crm ra info stonith:fence_drac",
    "wti_nps": "crm ra info stonith:fence_wti",
}
"""Maps the old fencing plugins of cluster-glue, which tutorials still use, to a hint at the fence agent to use instead."""
_CLUSTER_SUPPLIED_FENCE_PARAMETERS = ("port", "plug", "nodename", "action")
"""Fence agent parameters that the cluster supplies, so that users need not set them."""
_FENCE_PARAMETERS_READ_BY_CLUSTER = ("priority", "provides", "stonith-timeout")
"""The fencing device parameters that are meant for the cluster and not for the agent, besides the pcmk_ ones."""
_IMPLICIT_FENCE_DEVICE_ACTIONS = ("start", "stop", "monitor")
"""The operations that every fencing device has, although fence agents do not advertise them."""
_PROMOTABLE_ROLES = ("Promoted", "Unpromoted", "Master", "Slave")
TYPO_SIMILARITY_MIN = 0.8
"""A word with at least this similarity (0 to 1) to a known word is treated as a typo."""
_OPERATIONS_OPTIONAL_IN_METADATA = ("notify", "reload", "reload-agent", "migrate_to", "migrate_from", "meta-data", "validate-all")
ALWAYS, PROMOTABLE = ("start", "stop"), ("promote", "demote")
"""The operations that `set_advised_timeouts` adds to a resource if they are missing.

ALWAYS lists those for every resource, and PROMOTABLE the additional ones for a promotable resource.
"""
SINGLE_HOST_FILESYSTEMS = frozenset(("btrfs", "exfat", "ext2", "ext3", "ext4", "f2fs", "jfs", "reiserfs", "vfat", "xfs"))
"""File systems that are destroyed if two hosts mount them."""
_XPATH_STRING_LITERAL_PATTERN = re.compile(r"'[^']*'|\"[^\"]*\"")
_UNQUOTED_XPATH_VALUE_PATTERN = re.compile(r"(@[\w-]+)=([A-Za-z_][\w.-]*)(?=[\] ])")


class CheckContext:
    """Data shared by the checks of all objects. The configuration must not change while it is in use."""

    def __init__(self, configuration: Configuration, host_addresses: HostAddressLookup, is_watched: Callable[[], bool]) -> None:
        self.configuration = configuration
        self.is_watched = is_watched
        self.objects = configuration.objects()
        self.nodes = frozenset(name.lower() for name in (*configuration.node_names(), *self._remote_nodes()))
        self.tags = frozenset(item.ident for item in self.objects if item.keyword == "tag")
        self.default_timeout_ms = default_timeout_ms(self.objects)
        self.host_addresses = cache(host_addresses)

    def _remote_nodes(self) -> Iterator[str]:
        """Yield the names of the remote and guest nodes that resources define."""
        for item in self.objects:
            if item.keyword == "primitive" and agent_of(item.element) == REMOTE_CONNECTION_AGENT:
                yield item.ident
            for pair in item.element.iterfind("meta_attributes/nvpair[@name='remote-node']"):
                yield pair.get("value") or ""


def default_timeout_ms(objects: Iterable[ConfigObject]) -> int:
    """Return the timeout of operations that set none: the value in op_defaults, or the built-in default."""
    for item in objects:
        for pair in item.element.iterchildren("nvpair") if item.keyword == "op_defaults" else ():
            found = parse_duration_ms(pair.get("value")) if pair.get("name") == "timeout" else None
            if found:
                return found
    return DEFAULT_OPERATION_TIMEOUT_MS


def check(
    configuration: Configuration,
    agents: AgentMetadataLookup,
    only: Collection[str] | None = None,
    *,
    is_two_node: Callable[[], bool] = lambda: False,
    host_addresses: HostAddressLookup = lambda _nic: {},
    is_watched: Callable[[], bool] = lambda: True,
    is_ipv6_router: Callable[[], bool] = lambda: False,
) -> tuple[Report, ...]:
    """Check a configuration, and return all errors and warnings in the object order of `crm configure show`.

    `only` restricts the check to the objects with these ids. The other arguments are callbacks, called only when needed:

    * `agents` returns an agent's metadata.
    * `is_two_node` reports quorum.two_node from corosync.conf.
    * `host_addresses` maps the hosts' permanent addresses to their names. It takes a failover IP's `nic`, which decides the VRF.
    * `is_watched` reports whether sbd runs on this host.
    * `is_ipv6_router` reports whether this host forwards IPv6.
    """
    had_index = configuration.has_index
    if not had_index:
        configuration.build_index()
    facts = CheckContext(configuration, host_addresses, is_watched)
    chosen = [item for item in facts.objects if only is None or item.ident in only]
    found = [report for item in chosen for report in _check_object(facts, item, agents)]
    found.extend(_check_unique_parameters(facts, agents, only))
    found.extend(_check_ipv6_lifetimes_on_router(chosen, is_ipv6_router))
    if any(item.keyword in ("primitive", "property") for item in chosen):
        found.extend(_check_fencing(facts))
        found.extend(_check_renamed_options(configuration.root))
        race = fence_race_warning(configuration.root)
        if race is not None and is_two_node():
            found.append(race)

    if not had_index:
        configuration.drop_index()
    return tuple(found)


def check_new_definition(
    configuration: Configuration,
    agents: AgentMetadataLookup,
    ident: str,
    *,
    host_addresses: HostAddressLookup,
    is_ipv6_router: Callable[[], bool],
) -> tuple[Report, ...]:
    """Return the errors and warnings that concern only the newly defined object `ident`.

    Problems that the user's next statements may solve, such as a missing fencing device, are not reported.
    `check` finds those later.
    """
    facts = CheckContext(configuration, host_addresses, is_watched=lambda: True)
    chosen = [item for item in facts.objects if item.ident == ident]
    found = [report for item in chosen for report in _check_object(facts, item, agents)]
    found.extend(_check_ipv6_lifetimes_on_router(chosen, is_ipv6_router))
    if list(_disks_needing_fencing(facts)) == [ident]:
        found.extend(report for report in _check_fencing(facts) if report.code == "crm.unfenced-disk")
    return tuple(found)


def merge_primitive_with_template(configuration: Configuration, element: etree._Element) -> etree._Element | None:
    """Return the primitive merged with its template, or None if the template does not exist."""
    name = element.get("template")
    if not name:
        return element
    template = configuration.find(name)
    if template is None or template.keyword != "rsc_template":
        return None
    merged = copy.deepcopy(template.element)
    merged.tag = "primitive"
    merged.set("id", element.get("id") or "")
    for child in element.iterchildren(etree.Element):
        merged.append(copy.deepcopy(child))
    return merged


def parameters_of(element: etree._Element) -> dict[str, str]:
    """Return the parameters of a template-merged primitive. The primitive's own values override the template's."""
    pairs = element.iterfind("instance_attributes/nvpair")
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs if pair.get("name")}


def _check_object(context: CheckContext, item: ConfigObject, agents: AgentMetadataLookup) -> Iterator[Report]:
    if item.keyword in ("primitive", "rsc_template") and agent_of(item.element) == FILES_AGENT:
        yield from _check_declared_files(context, item)
    elif item.keyword in ("primitive", "rsc_template"):
        yield from _check_primitive(context, item, agents)
    elif item.keyword in grammar_tables.CONTAINER_KEYWORDS:
        yield from check_meta_attributes(item)
    elif item.keyword in grammar_tables.CONSTRAINT_KEYWORDS:
        yield from _check_constraint(context, item)
    elif item.keyword == "fencing_topology":
        yield from _check_fencing_topology(context, item)
    elif item.keyword in grammar_tables.PROPERTY_SET_KEYWORDS:
        yield from check_property_or_defaults_set(item)
    elif item.keyword == "role":
        yield from _check_acl_xpath_quotes(item)


def _check_declared_files(context: CheckContext, item: ConfigObject) -> Iterator[Report]:
    # The object is judged last, so that an overlap is reported for it, wherever it stands in the configuration.
    declared = read_declarations(context.configuration.configuration, last=item.ident).get(item.ident)
    if declared is None:
        yield error("files.no-resource", f"{item.ident}: files are declared, and not run", "", "crm script show files")
    elif isinstance(declared, Refused):
        yield from (report._replace(what=f"{item.ident}: {report.what}") for report in declared.reports)
    else:
        known = context.configuration.node_names()
        for name in dict.fromkeys(each for each in (declared.source, *declared.nodes) if each and each not in known):
            yield warning("files.node", f"{item.ident}: there is no node {name}", "", did_you_mean(name, known, ""))


def _check_acl_xpath_quotes(item: ConfigObject) -> Iterator[Report]:
    """Warn about an ACL rule whose XPath has lost its quotes. As in crmsh, the parser removes quotes inside a word."""
    for permission in item.element.iterchildren("acl_permission"):
        xpath = permission.get("xpath", "")
        unquoted = _UNQUOTED_XPATH_VALUE_PATTERN.search(_XPATH_STRING_LITERAL_PATTERN.sub("''", xpath))
        if unquoted is None:
            continue
        what = f"role {item.ident}: {unquoted[0]} matches nothing in the rule for {xpath}"
        why = "without quotes, XPath reads the value as the name of a child element"
        remedy = f"quote the whole path, as in xpath:\"//*[{unquoted[1]}='{unquoted[2]}']\""
        yield warning("crm.acl-xpath-unquoted", what, why, remedy)


def _check_secrets(item: ConfigObject, given: Mapping[str, str]) -> Iterator[Report]:
    secrets = (parameter for parameter, value in given.items() if value == SECRET_FILE_PLACEHOLDER)
    yield from filter(None, (obstacle_to_secret(item.element, secret) for secret in secrets))
    has_plain_token = given.get(API_TOKEN_PARAMETER, "") not in ("", SECRET_FILE_PLACEHOLDER)
    if has_plain_token and given.get(ROUTED_BY_PARAMETER) and uses_builtin_ipaddr2(item.element):
        what = f"{item.ident}: {API_TOKEN_PARAMETER} works only as a secret"
        remedy = f"leave it out, then run: cibsecret set {quoted(item.ident)} {quoted(API_TOKEN_PARAMETER)}"
        yield error("crm.plain-token", what, "everyone who reads the configuration would see it", remedy)


def _check_primitive(context: CheckContext, item: ConfigObject, agents: AgentMetadataLookup) -> Iterator[Report]:
    element = merge_primitive_with_template(context.configuration, item.element)
    if element is None:
        yield error("crm.no-template", f"{item.ident}: there is no template {item.element.get('template')}")
        return

    yield from check_meta_attributes(item)
    yield from check_operations(item, element)
    kind, provider, agent_type = (element.get(name) or "" for name in ("class", "provider", "type"))
    if agent_type in ADDRESS_AGENTS:
        yield from _check_ip_is_not_a_host_address(context, item, element)
    if problem := problem_of_primitive(item.element):
        yield error("crm.unrunnable", f"{item.ident} cannot be run", problem, "correct its definition")
        return
    metadata = agents(kind, provider, agent_type)
    name = ":".join(part for part in (kind, provider, agent_type) if part)
    if metadata is None:
        # With `nodes=`, a script asks those nodes about its unit, and this host need not be among them.
        if kind != "systemd" or context.configuration.find(f"{item.ident}-on-its-nodes") is None:
            yield _missing_agent_report(item, kind, name)
        return

    if kind == "stonith" and effective_fence_agent(agent_type) == SBD_AGENT and not context.is_watched():
        what = f"{item.ident} cannot fence this host: no sbd runs here"
        why = "sbd reads the disk and resets its host; without it, the host keeps running while the others assume it is off"
        yield warning("crm.fence-sbd", what, why, "crm cluster init sbd -s DEVICE; crm sbd status shows it")

    yield from _check_secrets(item, parameters_of(element))
    if metadata.is_overdue:
        why = f"{name} is installed, but did not print its meta-data in time"
        yield warning("crm.slow-agent", f"{item.ident}: its parameters were not checked", why, "check again later: crm verify")
    else:
        yield from _check_parameters_and_timeouts(context, item, element, metadata)


def _check_parameters_and_timeouts(
    context: CheckContext, item: ConfigObject, element: etree._Element, metadata: AgentMetadata
) -> Iterator[Report]:
    """Check a primitive against its agent. `element` is the primitive merged with its template."""
    kind, provider, agent_type = (element.get(name) or "" for name in ("class", "provider", "type"))
    name = ":".join(part for part in (kind, provider, agent_type) if part)
    given = parameters_of(element)
    references = element.find("instance_attributes[@id-ref]") is not None or element.find(".//nvpair[@id-ref]") is not None
    if given.get("ip") and not references and uses_builtin_ipaddr2(item.element):
        try:
            ipaddr2_parameters.parse(tuple(given.items()))
        except Refused as refused:  # Report the parameter errors now, because the agent would refuse to start with them.
            yield from (report._replace(what=f"{item.ident}: {report.what}") for report in refused.reports)
        yield from _check_timeouts(context, item, element, metadata)
        return

    if not references:
        try:
            if given.get("check") and (kind, provider, agent_type) == HEALTH_CHECK_AGENT:
                health_checks.parse(item.ident, tuple(given.items()))
                yield from health_check_slips(item.ident, element, given, context.default_timeout_ms)
            elif given.get("resource") and (kind, provider, agent_type) == NOTIFY_AGENT:
                notify_parameters.parse(item.ident, tuple(given.items()))
        except Refused as refused:
            yield from (report._replace(what=f"{item.ident}: {report.what}") for report in refused.reports)

    if not references and item.keyword == "primitive":
        for parameter in _missing_parameters(kind, agent_type, given, metadata):
            what = f'{item.ident}: required parameter "{parameter.name}" is not defined'
            yield error("crm.no-parameter", what, parameter.shortdesc, f"crm ra info {quoted(name)}")

    yield from _check_parameter_names(item, kind, given, metadata)
    yield from _check_timeouts(context, item, element, metadata)


def _missing_agent_report(item: ConfigObject, agent_class: str, name: str) -> Report:
    plugin = name.partition(":")[2]
    if agent_class == "stonith" and is_cluster_glue_plugin(plugin):
        successor = FENCE_AGENT_HINT_BY_GLUE_PLUGIN.get(plugin, "crm ra list stonith")
        why = "it is not installed here, so this device cannot fence from this node"
        return warning(
            "crm.glue-plugin", f"{item.ident}: {plugin} is a plugin of cluster-glue", why, f"install it, or see {successor}"
        )
    remedy = f"install it on all nodes, or see crm ra list {quoted(agent_class)}"
    return error("crm.no-agent", f"{item.ident}: no such resource agent {name}", "it returns no meta-data on this host", remedy)


def _check_ip_is_not_a_host_address(context: CheckContext, item: ConfigObject, element: etree._Element) -> Iterator[Report]:
    """Yield an error if the resource manages a host's own IP address, because stopping the resource would cut that host off."""
    given = parameters_of(element)
    address = (given.get("ip") or given.get("ipv6addr") or "").partition("/")[0].strip()
    with contextlib.suppress(ValueError):
        address = str(ipaddress.ip_address(address))
    host = context.host_addresses(given.get("nic", "").partition(":")[0]).get(address) if address else ""
    if host:
        what = f"{item.ident}: {address} is the address of the host {host} itself"
        why = f"when {item.ident} stops or moves, {host} is off the network"
        yield error("crm.host-address", what, why, "choose an address that no host has")


def _check_ipv6_lifetimes_on_router(objects: Iterable[ConfigObject], is_ipv6_router: Callable[[], bool]) -> Iterator[Report]:
    """Warn about each IPv6 failover IP that has the default lifetime, if this host is an IPv6 router.

    A failover IP is added with a short lifetime that is renewed regularly. dnsmasq would copy that short lifetime into its
    router advertisements for the whole prefix.
    Setting the resource's `lease` parameter, which is the lifetime, silences the warning.
    """
    for item in objects:
        if item.keyword != "primitive" or not uses_builtin_ipaddr2(item.element):
            continue
        given = parameters_of(item.element)
        address = ipaddr2_parameters.parse_ip_only(tuple(given.items()))
        if address is None or address.version != 6 or address.is_link_local or "lease" in given or not is_ipv6_router():
            continue
        what = f"{item.ident}: its lease can break router advertisements"
        lease_s = ipaddr2_parameters.LEASE_S_DEFAULT
        why = f"this host routes IPv6, and dnsmasq would advertise the address's prefix as valid for only {lease_s} s"
        remedy = f"if this host advertises the prefix, set lease=0; otherwise set lease={lease_s} to silence this warning"
        yield warning("crm.lease-advertised", what, why, remedy)


def _missing_parameters(
    agent_class: str, agent_type: str, parameters: Mapping[str, str], metadata: AgentMetadata
) -> list[Parameter]:
    """Return the agent's required parameters that are not set, either by the user under any alias or by the cluster."""
    present = {name for name, value in parameters.items() if value}
    if agent_class == "stonith":
        present |= {*_CLUSTER_SUPPLIED_FENCE_PARAMETERS, parameters.get("pcmk_host_argument", "")}
        if agent_type == SBD_AGENT:
            present.add(SBD_DISKS_PARAMETER)
        # With port_as_ip, the agent uses the `plug` parameter as the address, so `ip` is not required.
        if is_true(parameters.get("port_as_ip", "")):
            present.add("ip")
    return metadata.missing_parameters(present)


def _check_parameter_names(
    item: ConfigObject, agent_class: str, parameters: dict[str, str], metadata: AgentMetadata
) -> Iterator[Report]:
    known = [parameter.name for parameter in metadata.parameters]
    free = agent_class == "stonith" or agent_class in ("systemd", "lsb", "service")
    for name in parameters:
        alternative = name.replace("-", "_")
        if name in known or name.startswith(("pcmk_", "trace_", "crm_feature_set")) or (free and not known):
            continue
        if agent_class == "stonith" and name in _FENCE_PARAMETERS_READ_BY_CLUSTER:
            continue
        remedy = did_you_mean(alternative, known, f"it knows: {', '.join(known)}" if len(known) <= 12 else "")
        yield error("crm.unknown-parameter", f'{item.ident}: parameter "{name}" is not known to the agent', "", remedy)


def _check_timeouts(
    context: CheckContext, item: ConfigObject, element: etree._Element, metadata: AgentMetadata
) -> Iterator[Report]:
    default = context.default_timeout_ms
    advised = {action.name: parse_duration_ms(action.timeout) for action in reversed(metadata.actions)}
    configured = {op.get("name") or "": op for op in element.iterfind("operations/op")}
    for name, op in configured.items():
        action = "monitor" if name == "status" else name
        is_implied = action in _OPERATIONS_OPTIONAL_IN_METADATA or (
            element.get("class") == "stonith" and action in _IMPLICIT_FENCE_DEVICE_ACTIONS
        )
        if metadata.actions and action not in advised and not is_implied:
            what = f"{item.ident}: action {name} is not in the agent's meta-data"
            meant = nearest_word(name, advised, likeness=TYPO_SIMILARITY_MIN)
            # An action name that looks like a typo is reported as an error.
            # The agent would reject the misspelt action, and the cluster would then restart the resource.
            if meant:
                yield error("crm.no-action", what, "", f"did you mean {meant}?")
            else:
                yield warning("crm.no-action", what, "", did_you_mean(name, advised))
            continue
        timeout, wanted = parse_duration_ms(op.get("timeout")), advised.get(action)
        if timeout is not None and wanted is not None and timeout < wanted:
            advice = f"is smaller than the advised {wanted / 1000:g}s"
            yield warning("crm.short-timeout", f"{item.ident}: specified timeout {op.get('timeout')} for {name} {advice}")

    is_promoted = any(op.get("role") in _PROMOTABLE_ROLES for op in element.iterfind("operations/op"))
    for name in ("start", "stop", "monitor", *(("promote", "demote") if is_promoted else ())):
        wanted = advised.get(name)
        has_own = name in configured and configured[name].get("timeout") is not None
        if wanted is not None and not has_own and default < wanted and (name != "monitor" or name in configured):
            what = f"{item.ident}: default timeout {default / 1000:g}s for {name} is smaller than the advised {wanted / 1000:g}s"
            yield warning("crm.short-timeout", what, "", f"op {name} timeout={wanted / 1000:g}s")


def _check_constraint(context: CheckContext, item: ConfigObject) -> Iterator[Report]:
    named = [item.element.get("node")]
    named += [found.get("value") for found in item.element.iterfind("rule/expression[@attribute='#uname']")]
    for name in named:
        if name and name.lower() not in context.nodes:
            yield warning("crm.no-node", f"{item.ident}: referenced node {name} does not exist", "", "crm node show")

    if item.element.get("rsc-pattern") is not None:
        try:
            compile_posix_regex((item.element.get("rsc-pattern") or "").removeprefix("!"))
        except re.error as fault:
            what = f"{item.ident}: {item.element.get('rsc-pattern')!r} may not be a valid regular expression"
            yield warning("crm.bad-pattern", what, str(fault))

    for name in referenced_resource_ids(item.element):
        resource = context.configuration.find_resource(name)
        if resource is None and name not in context.tags:
            yield error(
                "crm.no-resource",
                f"{item.ident}: resource {name} does not exist",
                "",
                _suggest_similar_resource_name(context, name),
            )
        holder = parent_resource(resource) if resource is not None else None
        if holder is None:
            continue
        if holder.tag != "group":
            what = f"{item.ident}: resource {name} is inside {holder.get('id')}; constraints should name {holder.get('id')}"
            yield warning("crm.ambiguous", what)
        elif item.keyword == "colocation":
            what = f"{item.ident}: resource {name} is grouped, constraints should apply to the group {holder.get('id')}"
            yield warning("crm.grouped", what)


def _suggest_similar_resource_name(context: CheckContext, name: str) -> str:
    return did_you_mean(name, context.configuration.resource_names())


def _check_fencing_topology(context: CheckContext, item: ConfigObject) -> Iterator[Report]:
    for level in item.element.iterchildren("fencing-level"):
        target = level.get("target")
        if target and target.lower() not in context.nodes:
            yield warning("crm.no-node", f"{item.ident}: target {target} is not a node")
        for device in (level.get("devices") or "").split(","):
            found = context.configuration.find(device)
            element = merge_primitive_with_template(context.configuration, found.element) if found is not None else None
            if element is None:
                yield warning(
                    "crm.no-resource",
                    f"{item.ident}: resource {device} does not exist",
                    "",
                    _suggest_similar_resource_name(context, device),
                )
            elif element.get("class") != "stonith":
                yield warning("crm.no-device", f"{item.ident}: {device} is not a stonith resource")


def _check_unique_parameters(
    context: CheckContext, agents: AgentMetadataLookup, only_ids: Collection[str] | None
) -> Iterator[Report]:
    """Yield an error if resources share the value of a parameter that the agent marks as unique, such as an address."""
    users: dict[tuple[str, str, str, str, str], list[str]] = {}
    for item in context.objects:
        element = merge_primitive_with_template(context.configuration, item.element) if item.keyword == "primitive" else None
        if element is None:
            continue
        kind, provider, agent_type = (element.get(name) or "" for name in ("class", "provider", "type"))
        metadata = agents(kind, provider, agent_type)
        unique = {parameter.name for parameter in metadata.parameters if parameter.unique} if metadata else frozenset()
        for name, value in parameters_of(element).items():
            if name in unique and value:
                users.setdefault((kind, provider, agent_type, name, value), []).append(item.ident)
    for (_, _, _, name, value), resources in users.items():
        if len(resources) > 1 and (only_ids is None or set(resources) & set(only_ids)):
            what = f'Resources {",".join(sorted(resources))} violate uniqueness for parameter "{name}": "{value}"'
            yield error("crm.not-unique", what, "", "each resource needs a value of its own")


def _check_renamed_options(root: Element) -> Iterator[Report]:
    """Warn about an option that is set to different values under its old and its new name."""
    section = root.find(".//crm_config")
    if section is None:
        return
    for old, new in NEW_OPTION_NAME_BY_OLD.items():
        old_value, new_value = nvpair_value(section, old), nvpair_value(section, new)
        if old_value is not None and new_value is not None and old_value != new_value:
            what = f"{old}={old_value} has no effect"
            why = f"{new}={new_value} is the same option under its new name, and takes precedence"
            yield warning("crm.two-names", what, why, "set either name again with crm configure property, which updates both")


def _disks_needing_fencing(context: CheckContext) -> dict[str, str]:
    """Return, by resource id, the shared disks that two hosts must never use at once."""
    disks: dict[str, str] = {}
    for item in context.objects:
        element = merge_primitive_with_template(context.configuration, item.element) if item.keyword == "primitive" else None
        if element is not None and (disk := disk_needing_fencing(element.get("type") or "", parameters_of(element))):
            disks[item.ident] = disk
    return disks


def _check_fencing(context: CheckContext) -> Iterator[Report]:
    """Warn about three fencing mistakes.

    With fencing enabled (the default) but no device, no resource ever starts. With fencing disabled, partitioned hosts both
    mount a shared disk. A watchdog covers no remote node.
    """
    options: dict[str, str] = {}
    disks = _disks_needing_fencing(context)
    has_device = has_resource = False
    for item in context.objects:
        if item.keyword == "property":
            options |= {pair.get("name") or "": pair.get("value") or "" for pair in item.element.iterchildren("nvpair")}
        elif item.keyword == "primitive":
            element = merge_primitive_with_template(context.configuration, item.element)
            is_device = element is not None and element.get("class") == "stonith"
            has_device, has_resource = has_device or is_device, has_resource or not is_device

    has_watchdog = any(options.get(f"{name}-watchdog-timeout", "0") != "0" for name in ("stonith", "fencing"))
    has_device |= has_watchdog
    is_on = option_value(context.configuration.root, "fencing-enabled") == "true"
    if has_watchdog and is_on:
        yield from remote_nodes_without_device_warnings(context.configuration.root)
    if disks and not is_on:
        yield warning(
            "crm.unfenced-disk",
            f"{', '.join(disks)}: two hosts that lose contact both mount the disk, which destroys the data",
            f"fencing is off (stonith-enabled=false), and both reach {', '.join(disks.values())}",
            "crm cluster init sbd -s DISK, with a second disk of 1 MiB, or another device: docs/fencing.md",
        )
    if has_resource and not has_device and is_on:
        safe = "" if disks else ", or property stonith-enabled=false if losing that certainty is acceptable"
        yield warning(
            "crm.no-fencing",
            "no resource will start: fencing is on (stonith-enabled) and there is no fencing device",
            "without one the cluster cannot be sure that a silent node has released its resources",
            f"configure a stonith: resource{safe}",
        )


def is_single_host_filesystem(parameters: Mapping[str, str]) -> bool:
    """Return True if the parameters describe a writable file system that only one host may mount at a time."""
    is_read_only = "ro" in parameters.get("options", "").split(",")
    return parameters.get("fstype", "") in SINGLE_HOST_FILESYSTEMS and not is_read_only


def disk_needing_fencing(agent: str, parameters: Mapping[str, str]) -> str:
    """Return the device of a Filesystem resource if two hosts could mount it at once without fencing, otherwise "".

    Return "" for a DRBD device too, because DRBD itself allows only one writer.
    """
    device = parameters.get("device", "")
    return (
        device if agent == "Filesystem" and is_single_host_filesystem(parameters) and not device.startswith("/dev/drbd") else ""
    )


def fence_race_warning(root: Element) -> Report | None:
    """Return a warning if the nodes of a two-node cluster may fence each other at once, because no fencing delay is set.

    With Corosync's `two_node` option, both nodes keep quorum after a network split, so each fences the other.
    After rebooting, each node waits for the other (`wait_for_all`), so no resource runs until the network is repaired.
    Pacemaker and its tools do not warn about this.
    """
    configuration = root if root.tag == "configuration" else root.find("configuration")
    if configuration is None:
        return None

    is_enabled = option_value(configuration, "fencing-enabled") == "true"
    has_head_start = interval_ms(option_value(configuration, "priority-fencing-delay")) > 0
    members = (node for node in configuration.iterfind("nodes/node") if node.get("type", "member") in ("member", "normal"))
    nodes = [node.get("uname") or "" for node in members]
    if not is_enabled or len(nodes) != 2 or has_head_start:
        return None

    found = fencing_devices(configuration)
    devices = tuple(
        FenceDevice(device.get("id") or "", agent_of(device)[2], tuple(device_parameters_of(device).items()), ())
        for device in found
    )
    fencing = FencingConfiguration(devices, parse_fencing_levels(configuration.iterfind("fencing-topology/fencing-level")))
    first_devices = [_devices_that_fence_first(fencing, node) for node in nodes]
    waits = [_fencing_delay_ms(chains, node) for chains, node in zip(first_devices, nodes, strict=True)]
    if any(wait is None for wait in waits) or waits[0] != waits[1]:
        return None

    what = "if the two nodes lose contact, each may fence the other, and then both are down"
    if fencing_levels_for_target(fencing, nodes[0]):
        first = first_devices[0][0][0].id
        why = "quorum.two_node lets both keep running, and the first fencing level gives neither a head start"
        where = f"pcmk_delay_base={nodes[0]}:5s on {first}"
    else:
        why = "quorum.two_node lets both keep running, and no fencing device gives one of them a head start"
        where = f"pcmk_delay_base=5s on the device that fences {nodes[0]}"
    remedy = f"{where} (then {nodes[0]} wins), pcmk_delay_max=5s on all devices, or property priority-fencing-delay=5s"
    return warning("crm.fence-race", what, why, remedy)


def _devices_that_fence_first(fencing: FencingConfiguration, target: str) -> list[tuple[FenceDevice, ...]]:
    """Return the devices of the first level that can turn off a running `target`. Without levels, return each device alone.

    Agents such as fence_kdump succeed only if the host has crashed, so their levels cannot decide a race.
    """
    if fencing_levels_for_target(fencing, target):
        chains = [tuple(device for device, _ in chain) for chain in fencing_alternatives(fencing, target, "off")]
        chains_wanted = 1
    else:
        chains = [(device,) for device in fencing.devices if can_fence(device, target) is not False]
        chains_wanted = len(chains)
    return [chain for chain in chains if not any("dump" in device.agent for device in chain)][:chains_wanted]


def _fencing_delay_ms(chains: list[tuple[FenceDevice, ...]], target: str) -> int | None:
    """Return the minimum delay before one of the chains has fenced `target`, or None if it is random or there is no chain."""
    least, other = (
        [sum(random_fencing_delay_ms(device.parameters, target, chance) for device in chain) for chain in chains]
        for chance in (0, 1)
    )
    return min(least) if chains and least == other else None


def set_advised_timeouts(element: etree._Element, metadata: AgentMetadata, *, is_promotable: bool = False) -> bool:
    """Set each operation's timeout to the value that the agent advises. Return True if any timeout was set.

    Missing start and stop operations are added, and promote and demote for a promotable resource. Monitors are not added.
    """
    advice = [action for action in metadata.actions if action.timeout]
    changes = False
    configured = list(element.iterfind("operations/op"))
    for op in configured:
        of_name = [action for action in advice if action.name == op.get("name")]
        same_role = [action for action in of_name if action.role and action.role == op.get("role")]
        for action in (same_role or of_name)[:1]:
            op.set("timeout", action.timeout)
            changes = True

    wanted = (*ALWAYS, *(PROMOTABLE if is_promotable else ()))
    missing = [name for name in wanted if name not in {op.get("name") for op in configured}]
    for action in advice:
        if action.name in missing:
            missing.remove(action.name)
            etree.SubElement(
                get_or_create_operations_element(element), "op", {"name": action.name, "timeout": action.timeout, "interval": "0"}
            )
            changes = True

    if changes:
        assign_unique_ids(element, used_ids(element.getroottree().getroot()) - used_ids(element), None)
    return changes
