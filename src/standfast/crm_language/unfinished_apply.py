"""Stops the resources that `apply` is about to delete, in a way that can be undone after the command was killed.

The stop is a commit of its own, because deleted resources would stop all at once and without their stop timeouts. That commit
also records how to undo it. Every plan starts from the configuration with the stop undone, so no later command takes the
stop's `target-role` for an operator's wish.

A rename is committed in maintenance mode, which lasts until the nodes have found the services under their new ids. The
same record undoes that.

Invariant: `undo_stop` after `begin_stop` or `begin_rename` restores every statement of the configuration.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from lxml import etree

from standfast.crm_language.configuration import (
    Configuration,
    assign_unique_ids,
    outermost_container,
    referenced_resource_ids,
    remove_from_parent,
    used_ids,
)
from standfast.crm_language.declaration_record import UNFINISHED_APPLY_SET_ID, read_record_set, write_record_set
from standfast.crm_language.resource_attributes import AttributeSelector, delete_nvpair, matching_nvpairs
from standfast.crm_language.untie_resources import untie_from_remaining_resources

_TARGET_ROLE = AttributeSelector("meta_attributes", "target-role")
_STOPPED = "Stopped"
_OPTIONS_ID = "cib-bootstrap-options"
"""The property set that overrides all others."""
_UNSET = "unset"


class UnfinishedApply(NamedTuple):
    """An `apply` on `node` that has stopped `resources`, and has not deleted them yet, or that is renaming `former_ids`."""

    node: str
    resources: tuple[str, ...]
    former_ids: tuple[str, ...] = ()


class _Undo(NamedTuple):
    """What a stop has changed. An earlier value is "" if the stop has added the element."""

    role_by_pair_id: Mapping[str, str]
    constraint_xml_by_id: Mapping[str, str]
    group_by_member: Mapping[str, str]


def unfinished_apply(configuration: Configuration) -> UnfinishedApply | None:
    values = read_record_set(configuration, UNFINISHED_APPLY_SET_ID)
    stopped, renamed = (tuple(values.get(name, "").split()) for name in ("apply-stopped", "apply-renamed"))
    return UnfinishedApply(values.get("apply-node", ""), stopped, renamed) if values else None


def begin_rename(configuration: Configuration, former_ids: Sequence[str], node: str) -> None:
    """Switch maintenance mode on, so that the cluster does not stop the resources that `configuration` has under other ids."""
    assert unfinished_apply(configuration) is None
    values = {"apply-node": node, "apply-renamed": " ".join(former_ids)}
    pair = _maintenance_pair(configuration)
    if pair is None:
        section = configuration.section("crm_config")
        options = section.xpath("*[@id=$id]", id=_OPTIONS_ID) or [
            etree.SubElement(section, "cluster_property_set", id=_OPTIONS_ID)
        ]
        pair = etree.SubElement(options[0], "nvpair", name="maintenance-mode", value=_UNSET)
        assign_unique_ids(options[0], used_ids(configuration.root))
    values["apply-maintenance-was"] = pair.get("value", "")
    pair.set("value", "true")
    write_record_set(configuration, UNFINISHED_APPLY_SET_ID, values)


def _maintenance_pair(configuration: Configuration) -> etree._Element | None:
    return configuration.configuration.find(f"crm_config/*[@id='{_OPTIONS_ID}']/nvpair[@name='maintenance-mode']")


def _restore_maintenance_mode(configuration: Configuration, earlier: str) -> None:
    pair = _maintenance_pair(configuration)
    if pair is None or pair.get("value") != "true":
        return
    if earlier == _UNSET:
        remove_from_parent(pair)
    else:
        pair.set("value", earlier)


def begin_stop(configuration: Configuration, stopping: Sequence[str], node: str, staying: Iterable[tuple[str, str]] = ()) -> None:
    """Change `configuration` so that the primitives in `stopping` stop and nothing else does. `node` runs the command.

    `staying` pairs resources with their present nodes. Without stickiness, they would move to even out the nodes' load.
    """
    assert unfinished_apply(configuration) is None
    names = frozenset(stopping)
    constraints, groups = _constraint_xml_by_id(configuration), _group_by_member(configuration)
    untie_from_remaining_resources(configuration, names)
    for name, place in staying:
        etree.SubElement(
            configuration.section("constraints"), "rsc_location", id=f"apply-keeps-{name}", rsc=name, node=place, score="1"
        )
    untied, regrouped = _constraint_xml_by_id(configuration), _group_by_member(configuration)
    undo = _Undo(
        _set_target_roles(configuration, names),
        {ident: constraints.get(ident, "") for ident in constraints | untied if constraints.get(ident) != untied.get(ident)},
        {member: group for member, group in groups.items() if regrouped[member] != group},
    )
    values = {"apply-node": node, "apply-stopped": " ".join(stopping), "apply-undo": json.dumps(undo)}
    write_record_set(configuration, UNFINISHED_APPLY_SET_ID, values)


def undo_stop(configuration: Configuration) -> None:
    """Undo the stop of an unfinished `apply`, if there is one. Whatever an operator has changed since then stays."""
    values = read_record_set(configuration, UNFINISHED_APPLY_SET_ID)
    if not values:
        return
    write_record_set(configuration, UNFINISHED_APPLY_SET_ID, {})
    if "apply-maintenance-was" in values:
        _restore_maintenance_mode(configuration, values["apply-maintenance-was"])
        return
    try:
        undo = _Undo(*map(dict, json.loads(values.get("apply-undo", ""))))
        constraints = {ident: etree.fromstring(xml) if xml else None for ident, xml in undo.constraint_xml_by_id.items()}
    except (ValueError, TypeError, etree.XMLSyntaxError):
        return  # Somebody has edited the record. It must not block every later apply.
    _restore_target_roles(configuration, undo.role_by_pair_id)
    _rejoin_groups(configuration, undo.group_by_member)
    _restore_constraints(configuration, constraints)


def _constraint_xml_by_id(configuration: Configuration) -> dict[str, str]:
    return {item.ident: etree.tostring(item.element, encoding="unicode", with_tail=False) for item in configuration.constraints()}


def _group_by_member(configuration: Configuration) -> dict[str, str]:
    groups = configuration.configuration.iterfind("resources//group")
    return {member.get("id", ""): group.get("id", "") for group in groups for member in group.iterchildren("primitive")}


def _set_target_roles(configuration: Configuration, names: Collection[str]) -> dict[str, str]:
    """Set target-role=Stopped on the named primitives, and return the earlier value of each nvpair."""
    earlier, ids_in_use = {}, used_ids(configuration.root)
    for primitive in configuration.configuration.findall("resources//primitive"):
        if primitive.get("id") not in names:
            continue
        if not any(not pair.xpath("../rule") for pair in matching_nvpairs(primitive, _TARGET_ROLE)):
            plain = primitive.xpath("meta_attributes[not(rule or @id-ref)]") or [etree.SubElement(primitive, "meta_attributes")]
            etree.SubElement(plain[0], "nvpair", name=_TARGET_ROLE.name)
            assign_unique_ids(primitive, ids_in_use)
        for pair in matching_nvpairs(primitive, _TARGET_ROLE):
            earlier[pair.get("id", "")] = pair.get("value", "")
            pair.set("value", _STOPPED)
    return earlier


def _restore_target_roles(configuration: Configuration, role_by_pair_id: Mapping[str, str]) -> None:
    for primitive in configuration.configuration.findall("resources//primitive"):
        for pair in matching_nvpairs(primitive, _TARGET_ROLE):
            earlier = role_by_pair_id.get(pair.get("id", ""))
            if earlier is None or pair.get("value") != _STOPPED:
                continue
            if earlier:
                pair.set("value", earlier)
            else:
                delete_nvpair(primitive, pair)


def _rejoin_groups(configuration: Configuration, group_by_member: Mapping[str, str]) -> None:
    """Move members back to the ends of their groups, and delete the twins that held them."""
    resources = {each.get("id"): each for each in configuration.configuration.iter("primitive", "group")}
    for name, group_id in group_by_member.items():
        member, group = resources.get(name), resources.get(group_id)
        if member is None or group is None or member.getparent() is group:
            continue
        twin = outermost_container(member)
        group.append(member)
        if twin is not member and twin.find(".//primitive") is None:
            remove_from_parent(twin)


def _restore_constraints(configuration: Configuration, earlier_by_id: Mapping[str, etree._Element | None]) -> None:
    for item in configuration.constraints():
        if item.ident in earlier_by_id:
            remove_from_parent(item.element)
    existing = used_ids(configuration.root)
    for constraint in earlier_by_id.values():
        if constraint is not None and existing.issuperset(referenced_resource_ids(constraint)):
            configuration.section("constraints").append(constraint)
