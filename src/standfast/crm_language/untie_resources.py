"""Frees resources that are about to be deleted from those that stay, so that stopping the former stops nothing else."""

from __future__ import annotations

import copy
from collections.abc import Callable, Collection, Sequence
from itertools import takewhile

from lxml import etree

from standfast.crm_language.configuration import (
    RESOURCE_REFERENCE_ATTRIBUTES,
    Configuration,
    assign_unique_ids,
    referenced_resource_ids,
    remove_from_parent,
    used_ids,
)

_RESOURCE_TAGS = ("primitive", "group", "clone", "master", "bundle")


def stoppable_before_deletion(present: Configuration, is_deleted: Callable[[str], bool]) -> list[str]:
    """Return the deleted primitives that can be stopped without stopping a later member of their group that stays."""
    found: list[str] = []
    for resource in present.configuration.iterfind("resources/*"):
        last_first = reversed([each.get("id", "") for each in resource.iter("primitive")])
        found += reversed(list(takewhile(is_deleted, last_first)))
    return found


def untie_from_remaining_resources(configuration: Configuration, stopping: Collection[str]) -> None:
    """Change `configuration` so that stopping the primitives in `stopping` stops no other resource.

    Remove or split the constraints between stopping and remaining resources. Also split each group that has members of both
    kinds, because a resource that depends on a group stops when any member stops.
    """
    ids_in_use = used_ids(configuration.root)
    for resource in configuration.configuration.findall("resources/*"):
        if _stopping_states(resource, stopping) == {True, False}:
            _split_off_members(resource, stopping, ids_in_use)

    resources = configuration.section("resources").iter(*_RESOURCE_TAGS)
    stopping_entirely = {each.get("id") for each in resources if _stopping_states(each, stopping) == {True}}
    for name, members in _members_by_tag_or_template(configuration).items():
        if not stopping_entirely.isdisjoint(members):
            _name_members_in_ties(configuration, name, members, ids_in_use)

    for constraint in configuration.constraints():
        names = set(referenced_resource_ids(constraint.element))
        leaving = names & stopping_entirely
        if not leaving or leaving == names:
            continue
        if constraint.element.find("resource_set") is None:
            remove_from_parent(constraint.element)
        else:
            _split_off_references(constraint.element, leaving, ids_in_use)


def _stopping_states(resource: etree._Element, stopping: Collection[str]) -> set[bool]:
    return {each.get("id") in stopping for each in resource.iter("primitive")}


def _members_by_tag_or_template(configuration: Configuration) -> dict[str, list[str]]:
    """Return the resources that each tag and each template stands for in a constraint."""
    found: dict[str, list[str]] = {}
    for primitive in configuration.configuration.iterfind("resources//primitive[@template]"):
        found.setdefault(primitive.get("template", ""), []).append(primitive.get("id", ""))
    resources = frozenset(configuration.resource_names())
    for reference in configuration.configuration.iterfind("tags/tag/obj_ref"):
        if (member := reference.get("id", "")) in resources:
            found.setdefault(str(reference.xpath("string(../@id)")), []).append(member)
    return found


def _name_members_in_ties(configuration: Configuration, name: str, members: Sequence[str], ids_in_use: set[str]) -> None:
    """Replace a tag or template with its members in all orders and colocations, which keep their meaning.

    A resource set lists the members in its place. A constraint between two resources is repeated for each member.
    """
    for reference in configuration.configuration.xpath(f"{_TIES_XPATH}/resource_set/resource_ref[@id=$name]", name=name):
        for member in members:
            reference.addprevious(etree.Element("resource_ref", {"id": member}))
        remove_from_parent(reference)
    for end in RESOURCE_REFERENCE_ATTRIBUTES:
        for constraint in configuration.configuration.xpath(f"{_TIES_XPATH}[@{end}=$name]", name=name):
            for member in members:
                twin = etree.Element(str(constraint.tag), {key: value for key, value in constraint.items() if key != "id"})
                twin.set(end, member)
                constraint.addprevious(twin)
                assign_unique_ids(twin, ids_in_use)
            remove_from_parent(constraint)


_TIES_XPATH = "constraints/*[self::rsc_order or self::rsc_colocation]"


def _split_off_references(constraint: etree._Element, names: Collection[str], ids_in_use: set[str]) -> None:
    """Move the resources in `names` from the constraint's resource sets into a copy of the constraint.

    The moved resources stay constrained among themselves, and so do the remaining ones.
    """
    twin = copy.deepcopy(constraint)
    for original, copied in zip(constraint.findall("*/resource_ref"), twin.findall("*/resource_ref"), strict=True):
        remove_from_parent(original if original.get("id") in names else copied)
    for each in (*constraint.findall("resource_set[@id]"), *twin.findall("resource_set[@id]")):
        if not len(each):
            remove_from_parent(each)
    for element in twin.xpath("descendant-or-self::*[not(self::resource_ref)]"):
        element.attrib.pop("id", None)
    constraint.addnext(twin)
    assign_unique_ids(twin, ids_in_use)


def _split_off_members(resource: etree._Element, names: Collection[str], ids_in_use: set[str]) -> None:
    """Move the named members of a group, or of a cloned one, into a twin of it. There they keep their order and settings."""
    twin = copy.deepcopy(resource)
    for original, copied in zip(resource.findall(".//primitive"), twin.findall(".//primitive"), strict=True):
        remove_from_parent(original if original.get("id") in names else copied)
    for element in twin.xpath("descendant-or-self::*[not(ancestor-or-self::primitive)]"):
        element.attrib.pop("id", None)
    resource.addnext(twin)
    assign_unique_ids(twin, ids_in_use)
