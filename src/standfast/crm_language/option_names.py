"""Checks and modernises the options of the cluster, of resources and of operations, which base/option_table.py lists.

A value that the scheduler would ignore is an ERROR, because the cluster would silently use another one. An unknown name may be
the user's own, so it is only a WARNING with a suggestion.

Many configurations and guides still use option names from older Pacemaker releases. These are converted if their meaning is
clear, and otherwise reported with their successor.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Iterator, Mapping

from lxml import etree

from standfast.base.durations import interval_ms, parse_ms
from standfast.base.option_table import OPERATION_ATTRIBUTES, PROPERTIES, RESOURCE_META, Option
from standfast.base.report import Refused, Report, Severity, error, warning
from standfast.base.unknown_names import nearest_word
from standfast.crm_language import grammar_tables
from standfast.crm_language.configuration import ConfigObject
from standfast.crm_language.statement_parser import Definition

_VALID_VALUES_BY_KIND = {
    "bool": "true or false",
    "time": "a time such as 30s or 5min",
    "wait": "a time such as 30s or 5min",
    "integer": "a whole number",
    "count": "a whole number above 0",
    "score": "a whole number or INFINITY",
    "percentage": "a percentage such as 80%",
}


def invalid_value_hint(option: Option, value: str) -> str:
    """Return a description of the valid values if the scheduler would reject `value`, otherwise ""."""
    if option.canonical(value) is not None:
        return ""
    if option.kind == "choice":
        near = nearest_word(value.lower(), [choice.lower() for choice in option.choices])
        return option.canonical(near) or " or ".join(option.choices)
    if option.kind == "score" and value.lower().lstrip("+-") in ("inf", "infinity"):
        return "INFINITY"
    return _VALID_VALUES_BY_KIND[option.kind]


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
        if interval and name in ("start", "stop", "promote", "demote"):
            what = f"{item.ident}: {name} cannot recur, but has the interval {op.get('interval')}"
            yield warning("crm.no-interval", what, "", f"op {name} interval=0")
        if name != "monitor":
            continue
        if interval == 0:
            yield warning("crm.no-interval", f"{item.ident}: a monitor with interval 0 never runs", "", "op monitor interval=10s")
        elif interval in seen:
            why = "an operation is known by name and interval, so neither of them runs"
            yield warning("crm.same-interval", f"{item.ident}: two monitors every {op.get('interval')}", why, "10s and 11s")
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
