"""Removes objects from a configuration, along with the objects that depend on them.

The members of a deleted container become top-level resources, and stay stopped if it was. Deleting a cloned group also deletes
its clone. Constraints and tags drop their references to deleted objects, and are deleted if they become empty.

A constraint with resource sets relates pairs of resources: x starts before y, or x runs where y runs.
When resources are grouped or a group is dissolved, the constraint is rewritten to keep as many of those pairs as possible:

    order o Mandatory: vip db app        group srv vip db        order o Mandatory: srv app

The direction of a colocation is easy to get wrong (Pacemaker Explained, "Constraining Sets of Resources"). Within a sequential
set, a later resource runs where an earlier one runs. Between two sets, the earlier set runs where the later one runs.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import combinations

from lxml import etree

from standfast.base.cib_values import is_false, is_true
from standfast.base.nvpair_sets import possible_values
from standfast.crm_language import grammar_tables
from standfast.crm_language.configuration import (
    RESOURCE_REFERENCE_ATTRIBUTES,
    ConfigObject,
    WorkingCopy,
    assign_unique_ids,
    member_resources,
    parent_resource,
    referenced_resource_ids,
    remove_from_parent,
    used_ids,
)


def remove(draft: WorkingCopy, items: Iterable[ConfigObject], *, quietly: bool = False) -> None:
    """Remove objects from the configuration `draft`, along with the objects that depend on them.

    `quietly` is for when the whole configuration is being replaced. It suppresses the notices about constraints and tags, and
    a removed group or clone does not pass its constraints on to its members.
    """
    waiting = deque(items)
    gone: dict[str, None] = {}
    while waiting:
        item = waiting.popleft()
        if not draft.contains(item.element):
            continue  # This object was already removed along with another one.
        holder = parent_resource(item.element)
        if item.keyword in grammar_tables.CONTAINER_KEYWORDS and holder is not None:
            # When a cloned group is removed, remove its clone too.
            # The group's members cannot take the group's place, because a clone holds only one resource.
            waiting.extendleft((item, _object_from_element(holder)))
            draft.add_notice(f"{_keyword_and_id(holder)} deleted with {item.ident}")
            continue
        _remove_object(draft, item, quietly=quietly)
        if item.keyword not in ("node", *grammar_tables.PROPERTY_SET_KEYWORDS):
            gone[item.ident] = None
        if holder is not None and not member_resources(holder):
            draft.add_notice(f"empty {_keyword_and_id(holder)} deleted")
            waiting.appendleft(_object_from_element(holder))

    if gone:
        _drop_references(draft, gone, quietly=quietly)


def redirect_constraints_to_container(draft: WorkingCopy, member: str, container: str) -> None:
    """Make the constraints on the resource `member` apply to `container`, the group or clone that it was put into.

    A constraint that would then relate the container only to itself is deleted.
    """
    for item in draft.constraints_on(member):
        draft.rename_references(item, member, container)
        draft.add_notice(f"{item.keyword}:{item.ident} now applies to {container} instead of {member}")
        lost = _deduplicate_references(item.element, container)
        for one, other in sorted(lost):
            draft.warn(f"{item.keyword}:{item.ident} no longer says that {one} {_CONSTRAINT_RELATION_TEXT[item.keyword]} {other}")
        names = referenced_resource_ids(item.element)
        if len(set(names)) == 1 and item.keyword in _CONSTRAINT_RELATION_TEXT:
            _remove_object(draft, item, quietly=True)
        else:
            _convert_sets_to_simple_constraint(item.element)


_CONSTRAINT_RELATION_TEXT = {"order": "comes before", "colocation": "runs with"}


def _transfer_constraints_to_members(draft: WorkingCopy, container: str, members: Sequence[str]) -> None:
    """Give the constraints of a deleted group or clone to its members.

    Without this, an application that was ordered after a deleted database group could start before the database.
    """
    for item in draft.constraints_on(container):
        if len(members) == 1:
            draft.rename_references(item, container, members[0])
        else:
            _replace_group_with_members(item.element, container, members)
            assign_unique_ids(item.element, draft.used)
            draft.index_constraint(item)
        draft.add_notice(f"{item.keyword}:{item.ident} now applies to {', '.join(members)} instead of {container}")


def _transfer_state_to_members(draft: WorkingCopy, container: etree._Element, members: Sequence[etree._Element]) -> None:
    """Keep the members of a deleted group or clone stopped, or out of the cluster's hands, if the container was."""
    for name, value in possible_values(container.iterchildren("meta_attributes")).items():
        if name not in _HOLDS_MEMBERS_BACK or not _HOLDS_MEMBERS_BACK[name](value):
            continue
        for member in members:
            if (pair := member.find(f"meta_attributes/nvpair[@name='{name}']")) is None:
                sets = member.xpath("meta_attributes[not(rule or @id-ref)]") or [etree.SubElement(member, "meta_attributes")]
                pair = etree.SubElement(sets[0], "nvpair", name=name)
            pair.set("value", value)
            assign_unique_ids(member, draft.used)
        draft.add_notice(f"{name}={value} now applies to the members of {container.get('id')}")


_HOLDS_MEMBERS_BACK: Mapping[str, Callable[[str], bool]] = {
    "target-role": lambda value: value.lower() == "stopped",
    "is-managed": is_false,
    "maintenance": is_true,
}


def _object_from_element(element: etree._Element) -> ConfigObject:
    return ConfigObject(grammar_tables.KEYWORD_OF_TAG[str(element.tag)], element.get("id") or "", element)


def _keyword_and_id(element: etree._Element) -> str:
    return f"{grammar_tables.KEYWORD_OF_TAG[str(element.tag)]}:{element.get('id')}"


def _remove_object(draft: WorkingCopy, item: ConfigObject, *, quietly: bool) -> None:
    element = item.element
    if item.keyword in grammar_tables.CONTAINER_KEYWORDS:
        children = member_resources(element)
        for child in children:
            element.addprevious(child)
        if children and not quietly:
            _transfer_state_to_members(draft, element, children)
            _transfer_constraints_to_members(draft, item.ident, [child.get("id") or "" for child in children])
    section = element.getparent()
    remove_from_parent(element)
    draft.document.remove_from_index(item)
    draft.used -= used_ids(element)
    if section is not None and not len(section) and section.tag in ("rsc_defaults", "op_defaults", "tags", "acls", "alerts"):
        remove_from_parent(section)


def _drop_references(draft: WorkingCopy, deleted_ids: Collection[str], *, quietly: bool) -> None:
    """Remove all references to the objects in `deleted_ids` from constraints and tags."""
    tags = draft.document.configuration.find("tags")
    found = [ConfigObject("tag", tag.get("id") or "", tag) for tag in tags.iterchildren("tag")] if tags is not None else []
    for item in [*draft.document.constraints(), *found]:
        element = item.element
        named = [reference for reference in element.iter("resource_ref", "obj_ref") if reference.get("id") in deleted_ids]
        is_half = any(element.get(name) in deleted_ids for name in RESOURCE_REFERENCE_ATTRIBUTES)
        if not named and not is_half:
            continue
        for reference in named:
            holder = reference.getparent()
            remove_from_parent(reference)
            if holder is not None and holder.tag == "resource_set" and not len(holder):
                remove_from_parent(holder)
        is_empty = next(element.iter("resource_ref", "obj_ref"), None) is None and not referenced_resource_ids(element)
        if is_half or (is_empty and not element.get("rsc-pattern")):
            _remove_object(draft, item, quietly=True)
        else:
            _convert_sets_to_simple_constraint(element)
        if not quietly:
            label = f"{item.keyword}:{item.ident}"
            draft.add_notice(f"{label} updated" if draft.contains(element) else f"hanging {label} deleted")


# ---- resource sets ---------------------------------------------------------------------------------------------------


ResourcePairs = frozenset[tuple[str, str]]
"""The pairs of resources that a constraint relates.

In an order, the first of a pair starts before the second. In a colocation, the first runs where the second runs.
"""

_RESOURCE_ATTRIBUTES_BY_TAG = {"rsc_colocation": (("rsc", "rsc-role"), ("with-rsc", "with-rsc-role")),
         "rsc_order": (("first", "first-action"), ("then", "then-action")),
         "rsc_location": (("rsc", "role"),),
         "rsc_ticket": (("rsc", "rsc-role"),)}  # fmt: skip
"""For each kind of constraint, the XML attributes that name a resource, each paired with the one for its role or action."""
_ROLE_OR_ACTION_ATTRIBUTE_BY_TAG = {"rsc_order": "action"}


def constrained_resource_pairs(element: etree._Element) -> ResourcePairs:
    """Return the resource pairs implied by the sets of an order or colocation constraint."""
    if element.tag not in ("rsc_order", "rsc_colocation"):
        return frozenset()
    sets = [[reference.get("id") or "" for reference in found] for found in element.findall("resource_set")]
    inside = [pair for found, names in zip(element.findall("resource_set"), sets, strict=True)
              if found.get("sequential") != "false" for pair in combinations(names, 2)]  # fmt: skip
    if element.tag == "rsc_colocation":
        inside = [(later, earlier) for earlier, later in inside]
    between = [(one, other) for earlier, later in combinations(sets, 2) for one in earlier for other in later]
    return frozenset((one, other) for one, other in (*inside, *between) if one != other)


def _deduplicate_references(constraint: etree._Element, resource_id: str) -> ResourcePairs:
    """Make a constraint's resource sets mention the resource `resource_id` only once.

    The sets imply relations between pairs of resources, such as "x starts before y". The mention that preserves the most
    relations is kept. Return the pairs whose relation is lost.
    """
    places = [reference for reference in constraint.iterfind("resource_set/resource_ref") if reference.get("id") == resource_id]
    if len(places) < 2:
        return frozenset()
    wanted = constrained_resource_pairs(constraint)
    trials = [(_copy_constraint_keeping_one_reference(constraint, resource_id, place), place) for place in range(len(places))]
    best, _ = max(trials, key=lambda trial: (len(constrained_resource_pairs(trial[0]) & wanted), trial[1]))
    for found in constraint.findall("resource_set"):
        constraint.remove(found)
    constraint.extend(best.findall("resource_set"))
    return wanted - constrained_resource_pairs(constraint)


def _copy_constraint_keeping_one_reference(constraint: etree._Element, resource_id: str, index: int) -> etree._Element:
    """Return a copy of the constraint that mentions the resource `resource_id` only once. `index` selects the mention to keep."""
    copy = etree.fromstring(etree.tostring(constraint, with_tail=False))
    named = [reference for reference in copy.iterfind("resource_set/resource_ref") if reference.get("id") == resource_id]
    for reference in (*named[:index], *named[index + 1 :]):
        _remove_resource_reference(reference)
    return copy


def _remove_resource_reference(reference: etree._Element) -> None:
    """Remove a resource reference, and its parent set if that becomes empty."""
    holder = reference.getparent()
    assert holder is not None
    holder.remove(reference)
    constraint = holder.getparent()
    if not len(holder) and constraint is not None:
        constraint.remove(holder)


def _replace_group_with_members(element: etree._Element, name: str, members: Sequence[str]) -> None:
    """Make a constraint name the resources `members` in place of their group `name`.

    A constraint without resource sets is first converted to sets. The new sets have no ids yet.
    """
    if any(element.get(end) == name for end, _ in _RESOURCE_ATTRIBUTES_BY_TAG[str(element.tag)]):
        _convert_to_resource_sets(element)
    for reference in [found for found in element.iterfind("resource_set/resource_ref") if found.get("id") == name]:
        for member in members:
            reference.addprevious(etree.Element("resource_ref", {"id": member}))
        _remove_resource_reference(reference)


def _convert_to_resource_sets(constraint: etree._Element) -> None:
    """Convert a simple constraint (such as `first`/`then`) to the equivalent form with resource sets.

    Two resources with the same role or action go into one set, because crm's syntax cannot separate two such sets.
    """
    ends = [
        (constraint.attrib.pop(end), constraint.attrib.pop(quality, ""))
        for end, quality in _RESOURCE_ATTRIBUTES_BY_TAG[str(constraint.tag)]
    ]
    if len({quality for _, quality in ends}) > 1:
        groups = [([name], quality) for name, quality in ends]
    else:
        names = [name for name, _ in ends]
        groups = [(names[::-1] if constraint.tag == "rsc_colocation" else names, ends[0][1])]
    for names, quality in reversed(groups):
        found = etree.Element(
            "resource_set", {_ROLE_OR_ACTION_ATTRIBUTE_BY_TAG.get(str(constraint.tag), "role"): quality} if quality else {}
        )
        found.extend(etree.Element("resource_ref", {"id": name}) for name in names)
        constraint.insert(0, found)


def _convert_sets_to_simple_constraint(constraint: etree._Element) -> None:
    """Rewrite a constraint with resource sets as a simple one (such as `first`/`then`), if the meaning stays the same."""
    sets = constraint.findall("resource_set")
    named = [reference for found in sets for reference in found]
    is_parallel = any(len(found) > 1 and found.get("sequential") == "false" for found in sets)
    is_simple = constraint.tag in ("rsc_order", "rsc_colocation", "rsc_ticket") and len(named) == len(
        _RESOURCE_ATTRIBUTES_BY_TAG[str(constraint.tag)]
    )
    if not is_simple or is_parallel or any(found.get("score") for found in sets):
        return
    if len(sets) == 1 and constraint.tag == "rsc_colocation":
        named.reverse()
    for reference, (name, quality) in zip(named, _RESOURCE_ATTRIBUTES_BY_TAG[str(constraint.tag)], strict=True):
        holder = reference.getparent()
        assert holder is not None
        constraint.set(name, reference.get("id") or "")
        value = holder.get(_ROLE_OR_ACTION_ATTRIBUTE_BY_TAG.get(str(constraint.tag), "role"))
        if value:
            constraint.set(quality, value)
    for found in sets:
        constraint.remove(found)
