"""Completes a typed statement as newer crmsh does, or warns where that would have given another cluster. No I/O.

Since 4.5, crmsh makes the clone of an agent that can promote promotable, and interleaves clones. It also gives a primitive the
operations that its agent advises: always up to 4.6.0, and with `has_ra_advised_op` since. Files for `load` are never completed.
"""

from __future__ import annotations

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import replace
from typing import NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.durations import parse_ms
from standfast.base.primitive_settings import agent_of
from standfast.base.quoting import quoted
from standfast.base.report import Report, warning
from standfast.crm_language.configuration import Configuration, get_or_create_operations_element
from standfast.crm_language.configuration_check import AgentMetadataLookup
from standfast.crm_language.statement_parser import Definition
from standfast.executor.agent_metadata import Action

ADVISED_OPERATIONS = ("monitor", "start", "stop", "promote", "demote")
_ROLE_BY_OLD_NAME = {"Master": "Promoted", "Slave": "Unpromoted"}
_WARNING_BY_CLONE_ATTRIBUTE = {
    "promotable": ("crm.not-promotable", "will never be promoted"),
    "interleave": ("crm.not-interleaved", "will wait for all instances of any clone that it depends on"),
}


class CompletionChoices(NamedTuple):
    """What the user wants to have completed. None means that the user has not chosen: nothing is completed, with a warning."""

    resource_operations: bool | None = None
    fence_operations: bool | None = None
    clones: bool | None = None


def complete_definition(
    configuration: Configuration, definition: Definition, agents: AgentMetadataLookup, choices: CompletionChoices
) -> tuple[Definition, tuple[Report, ...]]:
    """Return the definition with the settings that `choices` asks for, and warnings about those that were left open."""
    element = deepcopy(definition.element)
    reports: list[Report] = []
    if definition.keyword == "primitive" and element.get("template") is None:
        is_device = element.get("class") == "stonith"
        if choices.resource_operations and (choices.fence_operations or not is_device):
            _add_advised_operations(element, _advised_actions(element, agents))
        elif choices.resource_operations is None and not is_device:
            reports += _warn_of_missing_monitor(element, agents)
    elif definition.keyword == "clone" and (primitive := _cloned_primitive(configuration, element)) is not None:
        can_promote = {"promote", "demote"} <= {action.name for action in _advised_actions(primitive, agents)}
        advised = ("promotable", "interleave") if can_promote else ("interleave",)
        if choices.clones:
            _add_meta_attributes(element, advised)
        elif choices.clones is None:
            lacking = [name for name in advised if not _has_meta_attribute(configuration, element, name)]
            reports += [_lacking_attribute_warning(definition.ident, name) for name in lacking]
    return replace(definition, element=element), tuple(reports)


def _advised_actions(primitive: Element, agents: AgentMetadataLookup) -> list[Action]:
    metadata = agents(*agent_of(primitive))
    return [action for action in (metadata.actions if metadata else ()) if action.name in ADVISED_OPERATIONS]


def _add_advised_operations(primitive: Element, advice: list[Action]) -> None:
    """Give each operation the advised timeout and interval that it lacks, and add the operations that are missing."""
    typed = primitive.findall("operations/op")
    for op in typed:
        fitting = (action for action in advice if action.name == op.get("name") and _is_advice_for_role(action, op.get("role")))
        if (action := next(fitting, None)) is None:
            continue
        if action.timeout and op.get("timeout") is None:
            op.set("timeout", _with_unit(action.timeout))
        if action.interval and action.name == "monitor" and op.get("interval") is None:
            op.set("interval", _with_unit(action.interval))

    typed_names = {op.get("name") for op in typed}
    added = set()
    for action in advice:
        interval = action.interval or "0"
        # An operation's name and interval must be unique, but some agents advise several monitors with the same interval.
        if action.name in typed_names or (action.name, parse_ms(interval)) in added:
            continue
        added.add((action.name, parse_ms(interval)))
        values = {"timeout": _with_unit(action.timeout), "interval": _with_unit(interval), "role": _current_role(action.role)}
        op = etree.SubElement(get_or_create_operations_element(primitive), "op", name=action.name)
        op.attrib.update({name: value for name, value in values.items() if value})


def _is_advice_for_role(action: Action, role: str | None) -> bool:
    return not role or action.name != "monitor" or _current_role(action.role) == _current_role(role)


def _current_role(role: str) -> str:
    return _ROLE_BY_OLD_NAME.get(role, role)


def _with_unit(duration: str) -> str:
    return f"{duration}s" if duration.isdecimal() else duration


def _warn_of_missing_monitor(primitive: Element, agents: AgentMetadataLookup) -> Iterator[Report]:
    is_borrowed = primitive.find("operations[@id-ref]") is not None
    if is_borrowed or primitive.find("operations/op[@name='monitor']") is not None:
        return
    advised = (action for action in _advised_actions(primitive, agents) if action.name == "monitor" and action.interval)
    if (monitor := next(advised, None)) is not None:
        name = primitive.get("id")
        timing = ":".join(map(_with_unit, filter(None, (monitor.interval, monitor.timeout))))
        remedy = f"crm configure monitor {quoted(name)} {quoted(timing)}"
        remedy += ", or from now on: crm options set core.has_ra_advised_op yes"
        yield warning("crm.no-monitor", f"{name} has no monitor", "its failure would go unnoticed", remedy)


def _cloned_primitive(configuration: Configuration, clone: Element) -> Element | None:
    """Return the primitive that a clone names, or None if it names a group or a primitive with a template."""
    member = clone.find("member")
    found = None if member is None else configuration.find_resource(member.get("id") or "")
    return found if found is not None and found.tag == "primitive" and found.get("template") is None else None


def _has_meta_attribute(configuration: Configuration, clone: Element, name: str) -> bool:
    holders = (clone, *configuration.configuration.iterchildren("rsc_defaults"))
    return any(holder.find(f"meta_attributes/nvpair[@name='{name}']") is not None for holder in holders)


def _add_meta_attributes(clone: Element, names: tuple[str, ...]) -> None:
    for name in names:
        if clone.find(f"meta_attributes/nvpair[@name='{name}']") is not None:
            continue
        sets = clone.iterchildren("meta_attributes")
        holder = next((each for each in sets if each.find("rule") is None and each.get("id-ref") is None), None)
        if holder is None:
            holder = etree.SubElement(clone, "meta_attributes")
        etree.SubElement(holder, "nvpair", name=name, value="true")


def _lacking_attribute_warning(clone_id: str, name: str) -> Report:
    code, consequence = _WARNING_BY_CLONE_ATTRIBUTE[name]
    remedy = f"crm resource meta {quoted(clone_id)} set {quoted(name)} true"
    remedy += ", or from now on: crm options set core.complete_clones yes"
    return warning(code, f"{clone_id} {consequence}", f"crmsh 5 would add {name}=true", remedy)
