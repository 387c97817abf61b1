"""`crm resource constraints`, `trace` and `untrace`: list a resource's constraints, and switch tracing of its agent on or off."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from lxml import etree

from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass
from standfast.base.durations import parse_ms
from standfast.base.posix_regex import compile_posix_regex
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.crm_language.configuration import Configuration, outermost_container, referenced_resource_ids
from standfast.crm_language.configuration_check import ALWAYS, PROMOTABLE
from standfast.crm_language.format_objects import FormatContext, format_rule, format_statement
from standfast.shell.editing.configuration_attributes import (
    INSTANCE_ATTRIBUTES_TAG,
    META_ATTRIBUTES_TAG,
    get_attribute,
    remove_attribute,
    require_resource,
    set_attribute,
    unused_xml_id,
)

TRACE_FOLDER = "/var/lib/heartbeat/trace_ra"
"""The directory in which ocf-shellfuncs writes agent traces unless `trace_dir` is set."""

TRACE_PARAMETER, FOLDER = "trace_ra", "trace_dir"


def constraint_lines(configuration: Configuration, name: str) -> Iterator[str]:
    """Yield a resource's constraints in the format of `crm_resource -a` (2.1.5), newest first.

    Rules are printed as written, because only the scheduler knows which nodes they match. Order and ticket constraints, which
    crm_resource omits, follow as crm statements.
    """
    found = configuration.constraints()[::-1]
    locations = [line for item in found if item.keyword == "location" for line in _location_constraint_lines(item.element, name)]
    if locations:
        yield "Locations:"
        yield from locations
    pairs = [pair for item in found if item.keyword == "colocation" for pair in _colocation_pairs(item.element)]
    for title, mine, other in (("Resources colocated with {}:", 1, 0), ("Resources {} is colocated with:", 0, 1)):
        lines = [f"  * {pair[other]} (score={pair[2]}, id={pair[3]})" for pair in pairs if pair[mine] == name]
        if lines:
            yield title.format(name)
            yield from lines
    others = [item for item in configuration.constraints() if item.keyword in ("order", "rsc_ticket")]
    for item in others:
        if name in referenced_resource_ids(item.element):
            yield format_statement(item.keyword, item.element)


def _location_constraint_lines(element: etree._Element, name: str) -> Iterator[str]:
    pattern = element.get("rsc-pattern")
    if name not in referenced_resource_ids(element) and not (pattern and _matches_rsc_pattern(pattern, name)):
        return
    if element.get("node") is not None:
        yield f"  * Node {element.get('node')} (score={element.get('score')}, id={element.get('id')}, rsc={name})"
    for found in element.iterchildren("rule"):
        points = found.get("score") or found.get("score-attribute")
        text = (
            format_rule(found, FormatContext()).partition(": ")[2]
            if found.get("score") != "INFINITY"
            else format_rule(found, FormatContext())
        )
        yield f"  * Rule {text} (score={points}, id={found.get('id')}, rsc={name})"


def _matches_rsc_pattern(pattern: str, name: str) -> bool:
    """Return True if the `rsc-pattern` matches the name. A leading `!` negates it, and an invalid pattern never matches."""
    try:
        matches = compile_posix_regex(pattern.removeprefix("!")).search(name) is not None
    except re.error:
        return False
    return matches is not pattern.startswith("!")


def _colocation_pairs(element: etree._Element) -> Iterator[tuple[str, str, str, str]]:
    """Yield (resource, with-resource, score, id) for each pair in a colocation constraint.

    In a sequential set, each member is paired with the previous one. Between consecutive sets, all members are paired.
    """
    score, ident = element.get("score") or "", element.get("id") or ""
    if element.get("rsc"):
        yield element.get("rsc") or "", element.get("with-rsc") or "", score, ident
        return
    earlier: list[str] = []
    for found in element.iterchildren("resource_set"):
        members = [reference.get("id") or "" for reference in found.iterchildren("resource_ref")]
        if (found.get("sequential") or "true") == "true":
            yield from ((one, other, score, found.get("id") or "") for other, one in pairwise(members))
        yield from ((one, other, score, ident) for one in earlier for other in members)
        earlier = members


@dataclass(frozen=True, slots=True)
class TracedOperations:
    """Selects the operations of a resource to trace. An empty `operation` or `interval` matches all."""

    resource: str
    operation: str = ""
    interval: str = ""
    folder: str = ""


def parse_trace_arguments(words: Sequence[str]) -> TracedOperations | None:
    """Parse the arguments `RSC [OPERATION] [INTERVAL] [DIR]` as crmsh does. Return None if they are invalid."""
    if not words:
        return None
    operation = interval = folder = ""
    for word in words[1:]:
        if word.startswith("/") and not folder:
            folder = word
        elif word[:1].isdigit() and parse_ms(word) is not None and not interval:
            interval = word
        elif word[:1].isalpha() and not operation:
            operation = word
        else:
            return None
    if operation == "probe":
        operation, interval = "monitor", interval or "0"
    return TracedOperations(words[0], operation, interval, folder) if operation or not interval else None


def enable_tracing(configuration: Configuration, selection: TracedOperations) -> None:
    """Enable tracing for the selected operations, adding any that are not configured.

    Raise Refused for a missing recurring monitor, because adding one would make the cluster run it.
    """
    element = _require_traceable_resource(configuration, selection.resource)
    found = list(_matching_operations(element, selection))
    known = len(found)
    names = [selection.operation] if selection.operation else [*ALWAYS, *(PROMOTABLE if is_promotable(element) else ())]
    for name in names:
        is_probe = name == "monitor" and selection.interval and parse_ms(selection.interval) == 0
        if any(op.get("name") == name for op in found):
            continue
        if name == "monitor" and not is_probe:
            what = f"{selection.resource} has no monitor" + (f" every {selection.interval}" if selection.interval else "")
            raise Refused(error("shell.no-operation", what, "", f"crm configure show {quoted(selection.resource)}"))
        found.append(_add_operation_element(configuration, element, name))

    if not selection.operation:  # As in crmsh, tracing a whole resource puts the added <op> elements first.
        element.find("operations")[:] = [*found[known:], *found[:known]]  # type: ignore[index]
    for op in found:
        set_attribute(configuration, op, INSTANCE_ATTRIBUTES_TAG, TRACE_PARAMETER, "1")
        if selection.folder:
            set_attribute(configuration, op, INSTANCE_ATTRIBUTES_TAG, FOLDER, selection.folder)


def disable_tracing(configuration: Configuration, selection: TracedOperations) -> bool:
    """Disable tracing, and remove operations that were added only for it. Return False if nothing was traced."""
    found = [
        op
        for op in _matching_operations(_require_traceable_resource(configuration, selection.resource), selection)
        if get_attribute(op, INSTANCE_ATTRIBUTES_TAG, TRACE_PARAMETER) is not None
    ]
    for op in found:
        remove_attribute(op, INSTANCE_ATTRIBUTES_TAG, TRACE_PARAMETER)
        remove_attribute(op, INSTANCE_ATTRIBUTES_TAG, FOLDER)
        holder = op.getparent()
        if not len(op) and set(op.attrib) <= {"id", "name", "interval"} and parse_ms(op.get("interval") or "0") == 0:
            assert holder is not None
            holder.remove(op)
            outer = holder.getparent()
            if outer is not None and not len(holder) and not set(holder.attrib) - {"id"}:
                outer.remove(holder)
    return bool(found)


def _require_traceable_resource(configuration: Configuration, name: str) -> etree._Element:
    element = require_resource(configuration, name)
    if element.tag != "primitive" or element.get("class") != "ocf":
        why = "a group or clone has no agent" if element.tag != "primitive" else "only OCF agents support tracing"
        raise Refused(error("shell.no-trace", f"{name} cannot be traced", why))
    return element


def _matching_operations(element: etree._Element, selection: TracedOperations) -> Iterator[etree._Element]:
    for op in element.iterfind("operations/op"):
        if selection.operation not in ("", op.get("name")):
            continue
        if not selection.interval or parse_ms(op.get("interval") or "0") == parse_ms(selection.interval):
            yield op


def _add_operation_element(configuration: Configuration, element: etree._Element, name: str) -> etree._Element:
    holder = element.find("operations")
    if holder is None:
        holder = etree.SubElement(element, "operations")
    return etree.SubElement(
        holder, "op", {"id": unused_xml_id(configuration, f"{element.get('id')}-{name}-0"), "name": name, "interval": "0"}
    )


def is_promotable(element: etree._Element) -> bool:
    """Return True if the resource is a promotable clone or is inside one."""
    top = outermost_container(element)
    return top.tag == "master" or is_true(get_attribute(top, META_ATTRIBUTES_TAG, "promotable") or "")
