"""Describes, validates and modernises the options of the cluster, of resources and of operations.

The tables come from the metadata of Pacemaker 2.1.5's daemons and from schema 3.9. They serve the checks at commit,
`get-property`, tab completion and `help property`.

A value that the scheduler would ignore is an ERROR, because the cluster would silently use another one. An unknown name may be
the user's own, so it is only a WARNING with a suggestion.

Many configurations and guides still use option names from older Pacemaker releases. These are converted if their meaning is
clear, and otherwise reported with their successor.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from lxml import etree

from standfast.base.cib_values import parse_score
from standfast.base.durations import parse_ms
from standfast.base.report import Refused, Report, Severity, error, warning
from standfast.base.unknown_names import nearest_word
from standfast.crm_language import grammar_tables
from standfast.crm_language.configuration import ConfigObject
from standfast.crm_language.statement_parser import Definition
from standfast.scheduler.cluster_options import interval_ms, parse_bool, parse_int


class Option(NamedTuple):
    """An option's description, default and type.

    `kind` is bool, choice, time, wait (a time, or -1 for automatic), integer, score, percentage or text.
    """

    summary: str
    default: str = ""
    kind: str = "text"
    choices: tuple[str, ...] = ()


def _boolean_option(summary: str, default: str) -> Option:
    return Option(summary, default, "bool", ("true", "false"))


def _duration_option(summary: str, default: str) -> Option:
    return Option(summary, default, "time")


def _integer_option(summary: str, default: str) -> Option:
    return Option(summary, default, "integer")


def _score_option(summary: str, default: str) -> Option:
    return Option(summary, default, "score")


def _choice_option(summary: str, default: str, choices: str) -> Option:
    return Option(summary, default, "choice", tuple(choices.split()))


PROPERTIES: Mapping[str, Option] = {
    "stonith-enabled": _boolean_option("fence nodes that are lost, before their resources start elsewhere", "true"),
    "no-quorum-policy": _choice_option("what a partition without quorum does", "stop", "stop freeze ignore demote suicide fence"),
    "maintenance-mode": _boolean_option("leave all resources alone: no start, no stop, no monitor", "false"),
    "symmetric-cluster": _boolean_option("resources may run on any node unless a constraint says otherwise", "true"),
    "stop-all-resources": _boolean_option("stop everything", "false"),
    "cluster-name": Option("a name for the cluster"),
    "cluster-recheck-interval": _duration_option("how often rules with dates and failure timeouts are rechecked", "15min"),
    "start-failure-is-fatal": _boolean_option("a failed start keeps a resource off the node until it is cleaned up", "true"),
    "placement-strategy": _choice_option(
        "how utilization affects the placement of resources", "default", "default utilization minimal balanced"
    ),
    "stonith-action": _choice_option("what fencing does to a node", "reboot", "reboot off poweroff"),
    "stonith-timeout": _duration_option("how long a fencing action may take", "60s"),
    "stonith-max-attempts": _integer_option("failed fencing attempts before immediate retries stop", "10"),
    "stonith-watchdog-timeout": Option(
        "after this time a silent node with a watchdog is assumed to be off; -1: automatic", "0", "wait"
    ),
    "priority-fencing-delay": _duration_option("delay that lets the node with the more important resources win", "0"),
    "concurrent-fencing": _boolean_option("fence several nodes at once", "true"),
    "startup-fencing": _boolean_option("fence nodes that were never seen", "true"),
    "fence-reaction": _choice_option(
        "what a node does if it learns of its own fencing; panic acts as stop", "stop", "stop panic"
    ),
    "fence-remote-without-quorum": _boolean_option("fence remote nodes without quorum too", "false"),
    "have-watchdog": _boolean_option("a watchdog is in use (set by the cluster)", "false"),
    "enable-startup-probes": _boolean_option("look for running resources when a node starts", "true"),
    "enable-acl": _boolean_option("enforce access rules (ACLs)", "false"),
    "shutdown-lock": _boolean_option("resources of a node that was shut down wait for it", "false"),
    "shutdown-lock-limit": _duration_option("the longest time for which shutdown-lock applies", "0"),
    "node-pending-timeout": _duration_option("how long a node may take to join before it is fenced", "0"),
    "node-health-strategy": _choice_option(
        "what node health attributes do", "none", "none migrate-on-red only-green progressive custom"
    ),
    "node-health-base": _score_option("score that a node starts with", "0"),
    "node-health-green": _score_option("score of the value green", "0"),
    "node-health-yellow": _score_option("score of the value yellow", "0"),
    "node-health-red": _score_option("score of the value red", "-INFINITY"),
    "batch-limit": _integer_option("actions in progress at once, 0 for as many as the load allows", "0"),
    "migration-limit": _integer_option("live migrations at once on a node, -1 for no limit", "-1"),
    "node-action-limit": _integer_option("actions at once on a node, 0 for twice its processors", "0"),
    "load-threshold": Option("CPU load above which fewer actions are started", "80%", "percentage"),
    "cluster-delay": _duration_option("maximum delay of a message between nodes", "60s"),
    "cluster-ipc-limit": _integer_option("accepted, but has no effect in Standfast", "500"),
    "dc-deadtime": _duration_option("accepted, but has no effect in Standfast", "20s"),
    "election-timeout": _duration_option("accepted, but has no effect in Standfast", "2min"),
    "join-integration-timeout": _duration_option("accepted, but has no effect in Standfast", "3min"),
    "join-finalization-timeout": _duration_option("accepted, but has no effect in Standfast", "30min"),
    "shutdown-escalation": _duration_option("accepted, but has no effect in Standfast", "20min"),
    "transition-delay": _duration_option("accepted, but has no effect in Standfast", "0s"),
    "stop-orphan-resources": _boolean_option("stop resources that were deleted from the configuration", "true"),
    "stop-orphan-actions": _boolean_option("cancel monitors that were deleted from the configuration", "true"),
    "remove-after-stop": _boolean_option("accepted, but has no effect in Standfast", "false"),
    "pe-error-series-max": _integer_option("decisions with errors that are kept, -1 for all", "-1"),
    "pe-warn-series-max": _integer_option("decisions with warnings that are kept", "5000"),
    "pe-input-series-max": _integer_option("other decisions that are kept", "4000"),
    "dc-version": Option("the software of the coordinator (set by the cluster)"),
    "cluster-infrastructure": Option("the cluster layer (set by the cluster)"),
    "last-lrm-refresh": Option("when histories were last cleared (set by the cluster)"),
    "openstack-cloud": Option("the name of the cloud in clouds.yaml that the nodes run in"),
    "openstack-mode": _choice_option("how a failover IP is allowed in Neutron", "pairs", "pairs exclusive fenced"),
    "openstack-allow": Option("further addresses that stay allowed on the nodes' ports"),
    "openstack-dvr": _choice_option("whether the routers are distributed", "auto", "auto true false"),
    "openstack-id": Option("the id that marks this cluster's ports (set by the cluster)"),
    "fencing-enabled": _boolean_option("Pacemaker 3's name of stonith-enabled", "true"),
    "fencing-action": _choice_option("Pacemaker 3's name of stonith-action", "reboot", "reboot off"),
    "fencing-timeout": _duration_option("Pacemaker 3's name of stonith-timeout", "60s"),
    "fencing-max-attempts": _integer_option("Pacemaker 3's name of stonith-max-attempts", "10"),
    "fencing-watchdog-timeout": Option("Pacemaker 3's name of stonith-watchdog-timeout", "0", "wait"),
    "fencing-reaction": _choice_option("Pacemaker 3's name of fence-reaction", "stop", "stop panic"),
    "stop-removed-resources": _boolean_option("Pacemaker 3's name of stop-orphan-resources", "true"),
    "cancel-removed-actions": _boolean_option("Pacemaker 3's name of stop-orphan-actions", "true"),
}

RESOURCE_META: Mapping[str, Option] = {
    "target-role": _choice_option(
        "the state in which the cluster keeps the resource", "Started", "Started Stopped Promoted Unpromoted Master Slave"
    ),
    "is-managed": _boolean_option("the cluster may start and stop it", "true"),
    "maintenance": _boolean_option("leave it alone, monitors included", "false"),
    "resource-stickiness": _score_option("how strongly it prefers to stay where it is", "0"),
    "migration-threshold": _score_option("after this many failures on a node, the resource moves away", "INFINITY"),
    "failure-timeout": _duration_option("after this time a failure is forgotten; 0 for never", "0"),
    "priority": _score_option("resources with a lower priority stop first if not all can run", "0"),
    "critical": _boolean_option("its failure may move the resources that it is colocated with", "true"),
    "requires": _choice_option("the condition under which the resource may start", "", "nothing quorum fencing unfencing"),
    "multiple-active": _choice_option(
        "what to do if it is active on several nodes", "stop_start", "block stop_only stop_start stop_unexpected"
    ),
    "allow-migrate": _boolean_option("move it while it runs, if the agent can", "false"),
    "allow-unhealthy-nodes": _boolean_option("may run on unhealthy nodes", "false"),
    "readiness": _boolean_option("test on every node whether it could run there", "true"),
    "readiness-files": Option("more files that must be the same on every node", ""),
    "readiness-ignore": Option("files that differ between the nodes on purpose", ""),
    "readiness-command": Option("a program in /etc/standfast/readiness.d that must succeed on every node", ""),
    "restart-type": _choice_option(
        "whether it restarts together with a resource that it is ordered after", "ignore", "ignore restart"
    ),
    "clone-max": _integer_option("instances in the cluster", ""),
    "clone-min": _integer_option("instances that must run before others may start", "0"),
    "clone-node-max": _integer_option("instances on one node", "1"),
    "globally-unique": _boolean_option("instances differ from each other", "false"),
    "interleave": _boolean_option("clones that depend on it wait for the instance on their node only", "false"),
    "notify": _boolean_option("notify instances of each other's actions", "false"),
    "ordered": _boolean_option("start one instance after another", "false"),
    "promotable": _boolean_option("instances can be promoted", "false"),
    "promoted-max": _integer_option("promoted instances in the cluster", "1"),
    "promoted-node-max": _integer_option("promoted instances on one node", "1"),
    "master-max": _integer_option("old name of promoted-max", "1"),
    "master-node-max": _integer_option("old name of promoted-node-max", "1"),
    "native": _boolean_option("Standfast's own IPaddr2; false runs the shell agent of that name", "true"),
    "description": Option("free text for people", ""),
    "provides": Option("unfencing: this fence device also restores a node's access", ""),
    "container": Option("the resource that it runs in; a failure restarts that resource too", ""),
    "container-attribute-target": Option("host: agents in a bundle set node attributes on the bundle's host", ""),
    "remote-node": Option("the name of the guest node that runs in this resource", ""),
    "remote-addr": Option("address of a guest node, if it is not the node's name", ""),
    "remote-port": _integer_option("port of a guest node", "3121"),
    "remote-connect-timeout": _duration_option("how long connecting to a guest node may take", "60s"),
    "remote-allow-migrate": _boolean_option("a guest node may move while it runs", "true"),
}

OPERATION_ATTRIBUTES: Mapping[str, Option] = {
    "interval": _duration_option("how often the operation is repeated; 0 for never", "0"),
    "timeout": _duration_option("how long it may take", "20s"),
    "start-delay": _duration_option("how long to wait before the first time", "0"),
    "interval-origin": Option("a date and time from which the intervals are counted", ""),
    "on-fail": _choice_option("what to do if it fails", "", "ignore block stop restart standby fence restart-container demote"),
    "role": _choice_option("only while the resource has this role", "", "Started Stopped Promoted Unpromoted Master Slave"),
    "enabled": _boolean_option("false disables the operation without deleting it", "true"),
    "record-pending": _boolean_option("show it while it is in progress", "true"),
}


def invalid_value_hint(option: Option, value: str) -> str:
    """Return a description of the valid values if the scheduler would reject `value`, otherwise ""."""
    match option.kind:
        case "bool":
            return "" if parse_bool(value) is not None else "true or false"
        case "choice":
            lowered = [choice.lower() for choice in option.choices]
            if value.lower() in lowered:
                return ""
            near = nearest_word(value.lower(), lowered)
            return option.choices[lowered.index(near)] if near else " or ".join(option.choices)
        case "time" | "wait":
            if option.kind == "wait" and value.strip().startswith("-"):
                return ""
            return "" if value.startswith("P") or parse_ms(value) is not None else "a time such as 30s or 5min"
        case "integer":
            return "" if parse_int(value) is not None else "a whole number"
        case "score":
            is_infinite = value.lower().lstrip("+-") in ("inf", "infinity")
            return "" if parse_score(value) is not None else "INFINITY" if is_infinite else "a whole number or INFINITY"
        case "percentage":
            return "" if value.strip().removesuffix("%").isdecimal() else "a percentage such as 80%"

    return ""


def closest_option_name(name: str, known: Mapping[str, Option]) -> str:
    """Return the known option name closest to a misspelt `name`, or ""."""
    plain = name.replace("_", "-").lower()
    return plain if plain in known else nearest_word(plain, known, likeness=0.8)


# ---- option check ----------------------------------------------------------------------------------------------------


_MULTI_UNIT_DURATION_PATTERN = re.compile(r"\s*([0-9]+\s*[a-z]+)\s*[0-9]+\s*[a-z]+\s*", re.IGNORECASE)
_FRACTIONAL_NUMBER_PATTERN = re.compile(r"\s*[0-9]+\.[0-9]*[1-9]")

_OPTIONS_BY_KEYWORD = {"property": PROPERTIES, "rsc_defaults": RESOURCE_META, "op_defaults": OPERATION_ATTRIBUTES}


def check_property_or_defaults_set(item: ConfigObject) -> Iterator[Report]:
    """Check the options in a `property`, `rsc_defaults` or `op_defaults` set.

    A name that resembles no known option is allowed, because agents store their own data in these sets.
    """
    yield from _check_option_names_and_values(item.keyword, item.element, _OPTIONS_BY_KEYWORD[item.keyword])


def check_meta_attributes(item: ConfigObject) -> Iterator[Report]:
    """Check the names and values of a resource's meta attributes."""
    known = grammar_tables.RSC_META_ATTRIBUTES | grammar_tables.CLONE_META_ATTRIBUTES | {"container"}
    for holder in item.element.iterchildren("meta_attributes"):
        yield from _check_option_names_and_values(item.ident, holder, RESOURCE_META, known)


def check_operations(item: ConfigObject, element: etree._Element) -> Iterator[Report]:
    """Check the attributes and intervals of a primitive's operations.

    `element` is the primitive's XML. If the primitive uses a resource template, the caller must have merged that in.
    """
    seen: set[int] = set()
    for op in element.iterfind("operations/op"):
        name = op.get("name") or ""
        for attribute, option in OPERATION_ATTRIBUTES.items():
            yield from _check_option_value(f"{item.ident}: {attribute} of {name}", op.get(attribute), option)
        for pair in op.iterfind("instance_attributes/nvpair"):
            meant = closest_option_name(pair.get("name") or "", OPERATION_ATTRIBUTES)
            if meant:
                what = f"{item.ident}: {pair.get('name')} of {name} is not an attribute of an operation"
                yield warning("crm.unknown-attribute", what, "", f"did you mean {meant}?")
        interval = interval_ms(op.get("interval"))
        if name != "monitor":
            continue
        if interval == 0:
            yield warning("crm.no-interval", f"{item.ident}: a monitor with interval 0 never runs", "", "op monitor interval=10s")
        elif interval in seen:
            why = "an operation is known by name and interval, so only one of them would run"
            yield error("crm.same-interval", f"{item.ident}: two monitors every {op.get('interval')}", why, "10s and 11s")
        seen.add(interval)


def _check_option_names_and_values(
    owner: str, element: etree._Element, table: Mapping[str, Option], known: frozenset[str] | None = None
) -> Iterator[Report]:
    for pair in element.iterchildren("nvpair"):
        name = pair.get("name")
        if not name or pair.get("id-ref") is not None:
            continue
        if name in table:
            yield from _check_option_value(f"{owner}: {name}", pair.get("value"), table[name])
            continue
        meant = closest_option_name(name, table)
        if meant or (known is not None and name not in known):
            kind = "option" if known is None else "meta attribute"
            remedy = f"did you mean {meant}?" if meant else ""
            yield warning("crm.unknown-option", f"{owner}: {kind} {name} is not known to the cluster", "", remedy)


def _check_option_value(option_label: str, value: str | None, option: Option) -> Iterator[Report]:
    if value is None:
        return
    wanted = invalid_value_hint(option, value)
    if wanted:
        why = f"the cluster would take {option.default} instead" if option.default else "the cluster would ignore it"
        yield error("crm.bad-value", f"{option_label} cannot be {value!r}", why, f"use {wanted}")
    elif option.kind == "time" and (several := _MULTI_UNIT_DURATION_PATTERN.fullmatch(value)):
        counted = (parse_ms(value) or 0) / 1000
        why = f"only {several.group(1)} of it counts, {counted:g} s"
        yield warning("crm.several-units", f"{option_label} is {value!r}", why, "write it with one unit, such as 90min")
    elif option.kind == "time" and _FRACTIONAL_NUMBER_PATTERN.match(value):
        why = f"decimal places are ignored, so it is {(parse_ms(value) or 0) / 1000:g} s"
        yield warning("crm.decimal-places", f"{option_label} is {value!r}", why, "write it in a smaller unit, such as 90min")


# ---- old options -----------------------------------------------------------------------------------------------------


PROPERTIES_MOVED_TO_DEFAULTS = {
    "default-action-timeout": ("op_defaults", "timeout"),
    "default-resource-stickiness": ("rsc_defaults", "resource-stickiness"),
    "default-migration-threshold": ("rsc_defaults", "migration-threshold"),
    "is-managed-default": ("rsc_defaults", "is-managed"),
}
"""Former cluster properties that became resource or operation defaults."""

RENAMED_PROPERTIES = {
    "transition-idle-timeout": "cluster-delay",
    "crmd-integration-timeout": "join-integration-timeout",
    "crmd-finalization-timeout": "join-finalization-timeout",
    "crmd-transition-delay": "transition-delay",
}

OBSOLETE_PROPERTIES = {
    "expected-quorum-votes": "quorum.expected_votes in corosync.conf",
    "default-resource-failure-stickiness": "rsc_defaults migration-threshold",
    "notification-agent": "alert",
    "notification-recipient": "alert",
}
"""Obsolete cluster properties, and what to use instead."""


def modernise_properties(definition: Definition, *, drops: bool) -> tuple[tuple[Definition, ...], tuple[Report, ...]]:
    """Replace the outdated cluster property names in `definition`. Return the resulting definitions, and notices for the user.

    Raise Refused for an outdated property that has no direct successor. If `drops` is set, omit such a property
    with a warning instead.
    """
    if definition.keyword != "property":
        return (definition,), ()
    names = {(pair.get("name") or "").replace("_", "-") for pair in definition.element.iterchildren("nvpair")}
    old = names & {*PROPERTIES_MOVED_TO_DEFAULTS, *RENAMED_PROPERTIES, *OBSOLETE_PROPERTIES}
    if not old and not any("_" in (pair.get("name") or "") for pair in definition.element.iterchildren("nvpair")):
        return (definition,), ()

    element = copy.deepcopy(definition.element)
    moved: dict[str, etree._Element] = {}
    reports: list[Report] = []
    for pair in list(element.iterchildren("nvpair")):
        written = pair.get("name") or ""
        name = written.replace("_", "-")
        if name in PROPERTIES_MOVED_TO_DEFAULTS:
            keyword, successor = PROPERTIES_MOVED_TO_DEFAULTS[name]
            if keyword not in moved:
                moved[keyword] = etree.Element(
                    grammar_tables.TAG_OF_KEYWORD[keyword], {"id": grammar_tables.DEFAULT_ID_BY_KEYWORD[keyword]}
                )
            pair.set("name", successor)
            pair.attrib.pop("id", None)
            moved[keyword].append(pair)
            reports.append(_renamed_property_notice(definition, f"{written} is {keyword} {successor} now, and was set there"))
        elif name in OBSOLETE_PROPERTIES:
            what = f"{written} is no longer a property"
            if not drops:
                raise Refused(error("crm.old-option", what, "", f"use {OBSOLETE_PROPERTIES[name]}", definition.where))
            element.remove(pair)
            reports.append(
                warning("crm.old-option", f"{what}, and was left out", "", f"use {OBSOLETE_PROPERTIES[name]}", definition.where)
            )
        elif name in RENAMED_PROPERTIES or (written != name and name in PROPERTIES):
            pair.set("name", RENAMED_PROPERTIES.get(name, name))
            reports.append(
                _renamed_property_notice(definition, f"{written} is called {pair.get('name')} now, and was set under that name")
            )

    own = Definition(definition.keyword, definition.ident, element, definition.where, definition.comments)
    others = tuple(Definition(keyword, found.get("id") or "", found, definition.where) for keyword, found in moved.items())
    return ((own, *others) if len(element) or not others else others), tuple(reports)


def _renamed_property_notice(definition: Definition, message: str) -> Report:
    return Report("crm.old-option", Severity.NOTICE, message, where=definition.where)
