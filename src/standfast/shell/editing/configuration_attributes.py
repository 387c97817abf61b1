"""Gets, sets and deletes attributes in a Configuration, including the meta attributes for `start`, `stop` and `manage`.

The functions do no I/O, and modify the copy that the caller passes. They differ from crm_resource in three ways:

- If several attributes have the same name, all are updated.
- A new attribute is added to the first set that has no rule.
- An existing id is never reused.

The XML editing is in crm_language/resource_attributes.py.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from lxml import etree

from standfast.base.cib_values import is_true
from standfast.base.configuration_reader import LocalTime
from standfast.base.nvpair_sets import merge_attribute_sets, possible_values
from standfast.base.quoting import quoted
from standfast.base.renamed_options import names_of_option
from standfast.base.report import Refused, error
from standfast.base.unknown_names import no_such_node, no_such_resource
from standfast.compat.xml_text import location_of_option_set
from standfast.crm_language.configuration import Configuration, outermost_container, parent_resource, used_ids
from standfast.crm_language.resource_attributes import AttributeSelector, delete_nvpair, matching_nvpairs, set_or_add_nvpair
from standfast.crm_language.statement_parser import Definition

META_ATTRIBUTES_TAG = "meta_attributes"
INSTANCE_ATTRIBUTES_TAG = "instance_attributes"
UTILIZATION_TAG = "utilization"

META_VALUES_THAT_STOP_OR_UNMANAGE = {"maintenance": "true", "is-managed": "false", "target-role": "Stopped"}
"""The meta attributes and values with which an administrator stops a resource or takes it out of the cluster's control."""

_IS_ID_USED_XPATH = etree.XPath("boolean(//*[@id=$ident])")


def require_resource(configuration: Configuration, name: str) -> etree._Element:
    """Return the element of the named resource. Raise Refused (exit code 105) if it does not exist."""
    found = configuration.find_resource(name)
    if found is None:
        raise no_such_resource("shell.no-resource", name, configuration.resource_names())
    return found


def require_node_name(configuration: Configuration, name_or_id: str) -> str:
    """Return the configured name of the node with this id or name (in any case). Raise Refused (exit code 105) if unknown."""
    for known in configuration.node_names():
        if known.lower() == name_or_id.lower():
            return known
    found = configuration.find_node(name_or_id)
    if found is None:
        raise no_such_node("shell.no-node", name_or_id, configuration.node_names())
    return found.name


def get_attribute(element: etree._Element, set_tag: str, name: str) -> str | None:
    """Return an attribute's value, or None. If several sets define the attribute, the one with precedence wins."""
    return possible_values(element.iterchildren(set_tag)).get(name)


def set_attribute(
    configuration: Configuration, element: etree._Element, set_tag: str, name: str, value: str, *, new_set_id: str = ""
) -> etree._Element:
    """Update the attribute in every set of the element that has it. If none has it, add it to the first set without a rule.

    `new_set_id` names the set if one must be created. A node needs that, because an id cannot begin with its number.
    """
    set_id = _id_of_set_without_rule(configuration, element, set_tag, new_set_id or f"{element.get('id')}-{set_tag}")
    found = matching_nvpairs(element, AttributeSelector(set_tag, name))
    return set_or_add_nvpair(
        element, found, AttributeSelector(set_tag, name, set_id), value, partial(unused_xml_id, configuration)
    ).element


def set_cluster_property(configuration: Configuration, name: str, value: str) -> None:
    """Set the cluster option `name` to `value` in every property set that has the option, under its old or its new name.

    If no set without a rule has the option, add it to the set with the highest precedence, unless that has a rule.
    """
    section, place = configuration.section("crm_config"), location_of_option_set("crm_config")
    found = [pair for each in names_of_option(name) for pair in matching_nvpairs(section, AttributeSelector(place.set_tag, each))]
    set_id = place.set_id
    if section.find(f"{place.set_tag}[@id='{set_id}']/rule") is not None:
        set_id = _id_of_set_without_rule(configuration, section, place.set_tag, set_id)
    set_or_add_nvpair(
        section, found, AttributeSelector(place.set_tag, name, set_id), value, partial(unused_xml_id, configuration)
    )


def definitions_that_let_options_apply(configuration: Configuration, typed: Definition) -> list[Definition]:
    """Return the statements without which an option of `typed` would have no effect, although `configuration` includes it.

    `typed` is a `property`, `rsc_defaults` or `op_defaults` statement that has neither an id nor a rule. Its options went into
    the usual set, which may have a rule, or be overridden by another set.
    """
    tag = str(typed.element.tag)
    section = next(item.element.getparent() for item in configuration.objects() if item.keyword == typed.keyword)
    assert section is not None
    plain = _sets_without_rule(section, tag)
    in_effect = merge_attribute_sets(plain)
    elements: dict[str, etree._Element] = {}
    for pair in typed.element.iterchildren("nvpair"):
        name, value = pair.get("name") or "", pair.get("value")
        if value is None or value.lower() == "#default" or in_effect.get(name) == value:
            continue
        set_ids = [each.get("id") or "" for each in plain if merge_attribute_sets([each]).get(name, value) != value]
        for set_id in set_ids or [_id_of_set_without_rule(configuration, section, tag, typed.ident)]:
            etree.SubElement(elements.setdefault(set_id, etree.Element(tag, id=set_id)), "nvpair", name=name, value=value)
    return [replace(typed, ident=set_id, element=element) for set_id, element in elements.items()]


def _sets_without_rule(owner: etree._Element, set_tag: str) -> list[etree._Element]:
    return [found for found in owner.iterchildren(set_tag) if found.find("rule") is None and found.get("id-ref") is None]


def _id_of_set_without_rule(configuration: Configuration, owner: etree._Element, set_tag: str, new_id: str) -> str:
    """Return the id of the owner's first set without a rule. If it has none, return an unused id that is like `new_id`."""
    return next((found.get("id") for found in _sets_without_rule(owner, set_tag)), None) or unused_xml_id(configuration, new_id)


def remove_attribute(element: etree._Element, set_tag: str, name: str) -> etree._Element | None:
    """Delete the attribute from every set of the element. Return the last deleted nvpair, or None."""
    found = matching_nvpairs(element, AttributeSelector(set_tag, name))
    for pair in found:
        delete_nvpair(element, pair)
    return found[-1] if found else None


def set_meta_recursively(
    configuration: Configuration, name: str, attribute: str, value: str, *, is_forced: bool = False
) -> list[str]:
    """Set a meta attribute on a resource, and remove the values inside it that would override it. Return notes for the user.

    `crm resource start` sets target-role this way. If `name` is a group member, the attribute is set on that member. If `name`
    is a tag, it is set for all of the tag's resources. Otherwise it is set on the outermost group or clone, and removed from
    the cloned resource.

    An inner value that deliberately stops or unmanages a resource is removed only if `is_forced` is set.
    """
    item = configuration.find(name)
    if item is not None and item.keyword == "tag":
        return [
            note
            for reference in item.element.iterchildren("obj_ref")
            for note in set_meta_recursively(configuration, reference.get("id") or "", attribute, value, is_forced=is_forced)
        ]
    element = require_resource(configuration, name)
    parent = element.getparent()
    if not (element.tag == "primitive" and parent is not None and parent.tag == "group"):
        element = outermost_container(element)
    for cloned in element.iterchildren("primitive", "group") if element.tag in ("clone", "master") else ():
        remove_attribute(cloned, META_ATTRIBUTES_TAG, attribute)

    notes = []
    for inner in element.iterdescendants("primitive", "group"):
        own = get_attribute(inner, META_ATTRIBUTES_TAG, attribute)
        if own is None or own == value:
            continue
        if _does_attribute_stop_or_unmanage(inner, attribute) and not is_forced:
            notes.append(
                f"{inner.get('id')} keeps its own {attribute}={own}: {_command_to_reset_meta_attribute(inner, attribute)}"
            )
        else:
            remove_attribute(inner, META_ATTRIBUTES_TAG, attribute)
            notes.append(f"removed {attribute}={own} of {inner.get('id')}, which conflicted")
    notes += _maintenance_override_notes(element, attribute, value, is_forced=is_forced)
    set_attribute(configuration, element, META_ATTRIBUTES_TAG, attribute, value)
    return notes


def _maintenance_override_notes(element: etree._Element, attribute: str, value: str, *, is_forced: bool) -> list[str]:
    """Return a note for each `maintenance` or `is-managed` setting that would override setting `attribute` to `value`.

    These two attributes can also override each other. In that case `is_forced` removes the overriding setting.
    Settings in `rsc_defaults` are never removed.
    """
    if attribute == "target-role":
        return _notes_on_unmanaged_state(element)
    other = {"maintenance": "is-managed", "is-managed": "maintenance"}.get(attribute)
    if other is None or (attribute == "maintenance" and is_true(value)):
        return []
    # A member's own value does not free it from its group's: the member's actions wait for those of the group.
    notes = [
        _note_on_remaining_attribute(parent, attribute)
        for parent in element.iterancestors("group", "clone", "master")
        if is_true(value) is (attribute == "is-managed") and _does_attribute_stop_or_unmanage(parent, attribute)
    ]
    for found in (element, *element.iterdescendants("primitive", "group"), *_meta_attribute_ancestors(element)):
        if _does_attribute_stop_or_unmanage(found, other):
            shown = f"{other}={get_attribute(found, META_ATTRIBUTES_TAG, other)}"
            if is_forced and found.tag != "rsc_defaults":
                remove_attribute(found, META_ATTRIBUTES_TAG, other)
                notes.append(f"removed {shown} of {found.get('id')}, which conflicted")
            else:
                notes.append(_note_on_remaining_attribute(found, other))
    return notes


def _note_on_remaining_attribute(element: etree._Element, attribute: str) -> str:
    shown = f"{attribute}={get_attribute(element, META_ATTRIBUTES_TAG, attribute)}"
    return (
        f"{element.get('id') or 'rsc_defaults'} has {shown}, which stays: {_command_to_reset_meta_attribute(element, attribute)}"
    )


def _notes_on_unmanaged_state(element: etree._Element) -> list[str]:
    """Return a note for each `is-managed` or `maintenance` setting that prevents the resource from starting or stopping."""
    reasons = [
        (found, name) for found in (element, *_meta_attribute_ancestors(element)) for name in ("is-managed", "maintenance")
    ]
    return [
        f"{found.get('id') or 'rsc_defaults'} has {name}={get_attribute(found, META_ATTRIBUTES_TAG, name)}:"
        f" the cluster neither starts nor stops {element.get('id')} before {_command_to_reset_meta_attribute(found, name)}"
        for found, name in reasons
        if _does_attribute_stop_or_unmanage(found, name)
    ]


def _command_to_reset_meta_attribute(element: etree._Element, attribute: str) -> str:
    """Return the crm command that resets the attribute, so that the cluster runs or manages the resource again."""
    if element.tag == "rsc_defaults":
        flag = "false" if attribute == "maintenance" else "true"
        return f"crm configure rsc_defaults {quoted(attribute)}={flag}"
    verb = {"target-role": "start {}", "is-managed": "manage {}", "maintenance": "maintenance {} off"}[attribute]
    return "crm resource " + verb.format(element.get("id"))


def _does_attribute_stop_or_unmanage(element: etree._Element, attribute: str) -> bool:
    """Return True if this attribute of the element makes the resource stopped, unmanaged or in maintenance."""
    value = get_attribute(element, META_ATTRIBUTES_TAG, attribute)
    if value is None or attribute not in META_VALUES_THAT_STOP_OR_UNMANAGE:
        return False
    alone = META_VALUES_THAT_STOP_OR_UNMANAGE[attribute]
    return value == alone if attribute == "target-role" else is_true(value) is is_true(alone)


def _meta_attribute_ancestors(element: etree._Element) -> Iterator[etree._Element]:
    """Yield the elements from which a resource inherits meta attributes: the resources that enclose it, then `rsc_defaults`."""
    while (parent := parent_resource(element)) is not None:
        yield parent
        element = parent
    yield from element.getroottree().getroot().iterfind(".//rsc_defaults")


def note_if_cluster_option_overrides(configuration: Configuration, attribute: str, value: str) -> str:
    """Return a note if a cluster option such as `maintenance-mode` prevents the change from taking effect, otherwise ""."""
    section = configuration.configuration.find("crm_config")
    options = {} if section is None else merge_attribute_sets(section, LocalTime(int(time.time()), time.localtime().tm_gmtoff))
    if is_true(options.get("maintenance-mode", "")):
        return "maintenance-mode is on: nothing is started, stopped or monitored until `crm maintenance off`"
    if attribute == "target-role" and value != "Stopped" and is_true(options.get("stop-all-resources", "")):
        return "stop-all-resources is on: nothing starts until `crm configure property stop-all-resources=false`"
    return ""


def unused_xml_id(configuration: Configuration, preferred_id: str) -> str:
    """Return an unused XML id: `preferred_id` if it is free, otherwise `preferred_id` with a number appended."""
    if not _IS_ID_USED_XPATH(configuration.root, ident=preferred_id):
        return preferred_id
    used = used_ids(configuration.root)
    number = next(n for n in range(len(used) + 1) if f"{preferred_id}-{n}" not in used)
    return f"{preferred_id}-{number}"


def missing_attribute_error(remedy: str, name: str, owner: str) -> Refused:
    """Return the error for an attribute that does not exist, worded as crm_resource words it."""
    return Refused(
        error("shell.no-attribute", f"Attribute '{name}' not found for '{owner}'", "", remedy),
        exit_code=105,
    )
