"""Three-way merge of two diverged configurations with their common ancestor.

A change made on only one side is kept. If both sides changed the same item differently, the first side wins, and the other
value is reported as a Conflict. Each of these is one item:

 * an nvpair, or all attributes of any other element (mixing them could produce a constraint that nobody wrote);
 * a constraint, a rule, a fencing level or an ACL role, with all its content;
 * the order of a group's members, if both sides changed it. Members added on either side are all kept.

    common ancestor       first side           second side           merged
    ip=.10  nic=eth0      ip=.11  nic=eth0     ip=.10  nic=eth1      ip=.11  nic=eth1
    ip=.10                ip=.11               ip=.12                ip=.11, and a Conflict that names .12
    group g a b           group g a b c        group g a b d         group g a b c d

If one side deleted an object that the other side changed or newly refers to, the object is kept. Deleting it again takes one
command, whereas removing a service causes an outage.

During a split, each side may have put the other side's hosts into standby, or banned a resource from them. Together these
would leave the resource no host at all, so the second side's setting is undone and reported as a Conflict. The same applies to
a minority's standby or ban for a host of the majority: that host looked dead, but was serving all along.

Resources are matched by id, wherever they are nested. During the merge all resources are at the top level, and groups and
clones hold `member` placeholders (`_flatten_resources`, `_unflatten_resources`). One side can therefore move a resource into a
group while the other changes its parameters.

Owns: the merge of two configurations. Does not own: which documents are merged, and which is first (document_choice.py).
"""

from __future__ import annotations

import copy
import re
from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.cib_values import is_true
from standfast.cib.element_lookup import tag_name
from standfast.cib.merge_conflicts import DELETED_VALUE_LABEL

MERGE_RULES_VERSION = 4
"""The version of the rules for merging CIB configurations that have diverged, which each member announces.

Each cluster member computes the merge on its own and must get the same result. Any code change that alters the result for the
same input therefore needs a new version, which may be used only if every member has announced it.
"""
MERGE_RULES_WITH_RESENT_CHANGES = 4

RESOURCE_TAGS = frozenset(("primitive", "group", "clone", "master", "bundle"))
REFERENCE_TAGS = frozenset(("obj_ref", "resource_ref"))
"""Tags of the elements whose `id` is a reference to another element."""

TAGS_MERGED_AS_ONE_UNIT = frozenset(("rule", "acl_role", "select"))
"""Tags of the elements that a merge takes whole from one side, instead of merging their children one by one.

Constraints and fencing levels are taken whole too.
"""
SECTIONS_WITH_OBJECTS_MERGED_WHOLE = ("constraints", "fencing-topology")

CRM_KEYWORD_BY_OPTION_SECTION = {"crm_config": "property", "rsc_defaults": "rsc_defaults", "op_defaults": "op_defaults"}
REFERENCE_ATTRIBUTES = ("rsc", "with-rsc", "first", "then", "template", "id-ref", "reference")
NESTED_RESOURCE_PLACEHOLDER_TAG = "member"
ObjectKey = tuple[str, str]
EquivalenceTest = Callable[[Element | None, Element | None], bool]
"""A function that returns True if two elements are equivalent. None stands for a missing element."""


class Conflict(NamedTuple):
    """An item that both sides of a merge changed differently, such as the parameter `ip` of the resource `web`.

    `kept` and `lost` are the winning and losing values, or "" if there is no short description. `is_of_first` is True if the
    losing value came from the first side.
    """

    thing: str
    kept: str = ""
    lost: str = ""
    is_of_first: bool = False


class MergeResult(NamedTuple):
    """The result of merging two configurations: the merged configuration, and the conflicts that the merge resolved."""

    configuration: Element
    conflicts: tuple[Conflict, ...]


def merge_configuration_sections(
    base: Element,
    first: Element,
    second: Element,
    reversed_conflicts: frozenset[str],
    majority_hosts: frozenset[str],
) -> MergeResult:
    """Merge the CIB `configuration` sections `first` and `second`, which both descend from `base`.

    In a conflict, `first` normally wins. `reversed_conflicts` names the conflicts that the normally losing side must win
    instead. `majority_hosts` names the nodes that had quorum while `second` was changed in a partition without quorum.

    The inputs are not modified. The result may violate the CIB schema (schema_validation.py).
    """
    merging = _ThreeWayMerge(reversed_conflicts)
    before = _flatten_resources(base)
    ours = _flatten_resources(first)
    theirs = _flatten_resources(second)
    merging.resolve_deletions(before, ours, theirs, is_by_first=False)
    merging.resolve_deletions(before, theirs, ours, is_by_first=True)
    merging.resolve_id_clashes(before, ours, theirs)
    result = merging.merge_element(before, ours, theirs, "")
    assert result is not None
    merging.repair_group_membership(before, ours, theirs, result)
    merging.undo_minority_bans_on_quorate_nodes(before, ours, result, majority_hosts)
    merging.undo_bans_that_leave_no_host(ours, theirs, result)
    return MergeResult(_unflatten_resources(result), tuple(merging.conflicts.values()))


def merge_shadow_cib_object(
    base: Element | None, first: Element | None, second: Element | None, is_same: EquivalenceTest
) -> Element | Conflict | None:
    """Merge one configuration object of a shadow CIB (a draft) into the cluster's CIB, when the draft is committed.

    `base` is the object as it was originally, `first` is the draft's copy, and `second` is the cluster's copy.
    Return the merged object, or None if it is deleted. Return a Conflict if the cluster's copy has changed and now
    differs from the draft's.

    `is_same` decides whether two copies differ. Differences that `is_same` ignores are merged attribute by attribute, and the
    draft wins even if it deletes something. Only the draft's XML comments are kept.
    """
    changed = _side_that_changed(base, first, second, is_same)
    if changed is _WhichSideChanged.BOTH_ALIKE:
        return second
    if changed is not _WhichSideChanged.FIRST:
        return Conflict(next(_crm_object_name(each) for each in (base, first, second) if each is not None))
    if first is None:
        return None
    base = copy.deepcopy(base)
    second = copy.deepcopy(second)
    for side in (base, second):
        if side is not None:
            etree.strip_tags(side, etree.Comment)
    return _ThreeWayMerge(frozenset(), is_first_final=True).merge_element(base, first, second, "")


class _WhichSideChanged(Enum):
    FIRST = auto()  # Only the first side changed the element, or neither side did.
    SECOND = auto()
    BOTH_ALIKE = auto()
    BOTH = auto()


def _side_that_changed(
    base: Element | None, first: Element | None, second: Element | None, is_same: EquivalenceTest
) -> _WhichSideChanged:
    """Return which side of a three-way merge changed the element."""
    if is_same(base, second):
        return _WhichSideChanged.FIRST
    if is_same(first, second):
        return _WhichSideChanged.BOTH_ALIKE
    if is_same(base, first):
        return _WhichSideChanged.SECOND
    return _WhichSideChanged.BOTH


class _ThreeWayMerge:
    def __init__(self, reversed_conflicts: frozenset[str], *, is_first_final: bool = False) -> None:
        self.conflicts: dict[str, Conflict] = {}
        self._reversed_conflicts = reversed_conflicts
        self._is_first_final = is_first_final

    def _record_conflict(self, item_name: str, kept_value: str = "", lost_value: str = "", *, is_of_first: bool = False) -> bool:
        """Record that the two sides of the merge changed the same item differently.

        Return True if the caller of `merge_configuration_sections` asked that the normally losing side win this conflict.
        """
        self.conflicts.setdefault(item_name, Conflict(item_name, kept_value, lost_value, is_of_first))
        return item_name in self._reversed_conflicts

    # ---- deleted on one side, changed on the other -------------------------------------------------------------------

    def resolve_deletions(self, base: Element, keeper: Element, deleter: Element, *, is_by_first: bool) -> None:
        """Resolve the merge conflicts in which one side deleted an object that the other side still needs.

        `deleter` is the configuration that deleted the object. `keeper` is the one that changed it or newly refers to it.

        Normally the object is restored in `deleter`. If the caller of `merge_configuration_sections` asked for the opposite
        outcome of that conflict, the object is deleted from `keeper` instead.
        """
        before = _objects_by_key(base)
        there = _objects_by_key(deleter)
        here = _objects_by_key(keeper)
        gone = [key for key in before if key not in there and key in here]
        if not gone:
            return
        needed: set[str] = set()
        for key, each in here.items():
            needed |= set(_referenced_ids(each)) - set(_referenced_ids(before.get(key)))
        # Special case: one side added a reference to a group, while the other side deleted all of that group's members.
        # Keep the deleted members, so that the group does not end up empty.
        for each in here.values():
            inside = [member.get("id", "") for member in each.iterchildren(NESTED_RESOURCE_PLACEHOLDER_TAG)]
            if each.get("id") in needed and all(("resources", name) in gone for name in inside):
                needed.update(inside)
        for key in gone:
            if not _are_elements_equivalent(here[key], before[key]) or key[1] in needed:
                if self._record_conflict(key[1], "", DELETED_VALUE_LABEL, is_of_first=is_by_first):
                    _delete_with_dependents(keeper, key[1])
                else:
                    self._restore_object(before, deleter, key)

    def _restore_object(self, before: dict[ObjectKey, Element], configuration: Element, key: ObjectKey) -> None:
        """Put the deleted configuration object `key` back into `configuration`, copying it from `before`.

        The object's group membership and the objects that it refers to are restored too.
        """
        there = _objects_by_key(configuration)
        if key in there:
            return
        section = configuration.find(key[0])
        if section is None:
            section = etree.SubElement(configuration, key[0])
        _insert_at_former_position(section, before[key])
        for holder in before.values():
            twin = there.get((key[0], holder.get("id", "")))
            member = next(
                (each for each in holder.iterchildren(NESTED_RESOURCE_PLACEHOLDER_TAG) if each.get("id") == key[1]), None
            )
            if (
                twin is not None
                and member is not None
                and all(each.get("id") != key[1] for each in twin.iterchildren(NESTED_RESOURCE_PLACEHOLDER_TAG))
            ):
                _insert_at_former_position(twin, member)
        for name in _referenced_ids(before[key]):
            for other in before:
                if other[1] == name:
                    self._restore_object(before, configuration, other)

    def resolve_id_clashes(self, base: Element, first: Element, second: Element) -> None:
        """Resolve conflicts in which both sides created objects of different kinds with the same id."""
        before = _objects_by_key(base)
        ours = _objects_by_key(first)
        theirs = _objects_by_key(second)
        kinds = {name: (section, ours[section, name].tag) for section, name in ours if (section, name) not in before}
        for (section, name), each in theirs.items():
            if (section, name) not in before and kinds.get(name, (section, each.tag)) != (section, each.tag):
                _delete_with_dependents(first if self._record_conflict(name) else second, name)

    # ---- changed on both sides --------------------------------------------------------------------------------------

    def merge_element(self, base: Element | None, first: Element | None, second: Element | None, owner: str) -> Element | None:
        """Return the three-way merge of one XML element, or None if the element is deleted.

        `owner` is the name of the enclosing object, such as a resource, for use in conflict messages.
        """
        changed = _side_that_changed(base, first, second, _are_elements_equivalent)
        if changed is not _WhichSideChanged.BOTH:
            return copy.deepcopy(second if changed is _WhichSideChanged.SECOND else first)
        if first is None or second is None:
            there, gone = (second, first) if first is None else (first, second)
            assert there is not None
            if self._is_first_final:
                if not len(there):
                    return copy.deepcopy(first)
                # One side deleted this whole element, such as a set of nvpairs, and the other side changed its entries.
                # Merge as if the deleting side had only emptied the element, so that newly added entries survive.
                empty = etree.Element(tag_name(there), dict(there.items()))
                sides = (empty, there) if first is None else (there, empty)
                rest = self.merge_element(base, *sides, owner)
                if rest is None or not len(rest):
                    return None
                return rest
            is_deleted = self._record_conflict(
                _conflict_item_name(there, owner), _displayable_value(there), DELETED_VALUE_LABEL, is_of_first=first is None
            )
            return copy.deepcopy(gone if is_deleted else there)
        if first.tag != second.tag or _is_merged_as_one_unit(first):
            thing = _conflict_item_name(first, owner)
            return copy.deepcopy(
                second if self._record_conflict(thing, _displayable_value(first), _displayable_value(second)) else first
            )

        result = etree.Element(tag_name(first), self._merge_attributes(base, first, second, owner))
        inner = owner or _crm_object_name(first)
        before = _children_by_merge_key(base)
        ours = _children_by_merge_key(first)
        theirs = _children_by_merge_key(second)
        merged = {key: self.merge_element(before.get(key), ours.get(key), theirs.get(key), inner) for key in {**ours, **theirs}}
        is_turned = False
        if first.find(NESTED_RESOURCE_PLACEHOLDER_TAG) is not None and _did_both_sides_reorder(
            list(before), list(ours), list(theirs)
        ):
            is_turned = self._record_conflict(f"{inner} order")
        sides_by_priority = (theirs, ours) if is_turned else (ours, theirs)
        for key in _merge_key_orders(list(before), *sides_by_priority):
            child = merged[key]
            if child is not None:
                result.append(child)

        return result

    def _merge_attributes(self, base: Element | None, first: Element, second: Element, owner: str) -> dict[str, str]:
        before, ours, theirs = ({} if each is None else _attributes_to_compare(each) for each in (base, first, second))
        if theirs in (ours, before):
            return dict(first.items())
        if ours == before:
            return dict(second.items())
        is_turned = self._record_conflict(
            _conflict_item_name(first, owner), _displayable_value(first), _displayable_value(second)
        )
        return dict((second if is_turned else first).items())

    # ---- members ----------------------------------------------------------------------------------------------------

    def repair_group_membership(self, base: Element, first: Element, second: Element, result: Element) -> None:
        """Repair group and clone membership in the merged configuration `result`.

        A resource that the two sides put into different groups stays in the first side's group. A group that has lost all its
        members is deleted.
        """
        places: dict[str, list[Element]] = {each.get("id", ""): [] for each in result.iterfind("resources/*")}
        for member in list(result.iter(NESTED_RESOURCE_PLACEHOLDER_TAG)):
            if (own := member.get("id", "")) in places:
                places[own].append(member)
            else:
                member.getparent().remove(member)  # type: ignore[union-attr]

        for name, members in places.items():
            if len(members) < 2:
                continue
            side = second if self._record_conflict(f"{name} group") else first
            wanted = _parent_resource_id(side, name) or _parent_resource_id(first, name) or _parent_resource_id(base, name)
            for member in members:
                parent = member.getparent()
                assert parent is not None
                if parent.get("id") != wanted:
                    parent.remove(member)

        for holder in [each for each in result.iterfind("resources/*") if each.tag in RESOURCE_TAGS - {"primitive", "bundle"}]:
            if holder.getparent() is not None and holder.find(NESTED_RESOURCE_PLACEHOLDER_TAG) is None:
                _delete_with_dependents(result, holder.get("id", ""))

    # ---- standby and bans --------------------------------------------------------------------------------------------

    def undo_minority_bans_on_quorate_nodes(
        self, base: Element, first: Element, result: Element, majority_hosts: frozenset[str]
    ) -> None:
        """Undo the standby settings and bans that a partition without quorum placed on nodes that had quorum.

        Those nodes, `majority_hosts`, looked dead from that partition but were serving all along. A standby or ban that `base`
        or `first` also has is kept.
        """
        known = {*_bans_and_standbys(base), *_bans_and_standbys(first)}
        for key, closing in _bans_and_standbys(result).items():
            if key[1] in majority_hosts and key not in known and not self._record_ban_conflict(key, closing):
                _undo_ban_or_standby(closing)

    def _record_ban_conflict(self, key: ObjectKey, ban_or_standby: Element) -> bool:
        """Record as a merge conflict that a standby setting or ban is about to be undone.

        Return True if the standby or ban must be kept after all, because the caller of `merge_configuration_sections` asked
        to reverse this conflict.
        """
        return self._record_conflict(
            _conflict_item_name(ban_or_standby, key[1] if ban_or_standby.tag == "nvpair" else ""), "off", "on"
        )

    def undo_bans_that_leave_no_host(self, first: Element, second: Element, result: Element) -> None:
        """Undo standby settings and bans that, once merged, would leave a resource with no node to run on.

        Normally the second side's settings are undone. Nothing is undone if either configuration alone already left the
        resource no node.
        """
        here = _bans_and_standbys(first)
        there = _bans_and_standbys(second)
        merged = _bans_and_standbys(result)
        nodes = {node.get("uname", "") for node in result.iterfind("nodes/node")}
        for resource in dict.fromkeys(resource for resource, _ in merged):
            mine, theirs, both = (
                {key: each for key, each in side.items() if key[0] in ("", resource)} for side in (here, there, merged)
            )
            if any({node for _, node in side} >= nodes for side in (mine, theirs)) or not {node for _, node in both} >= nodes:
                continue
            wishes = [key for key in theirs if key not in mine and key in both]
            # Record a conflict for every ban first. With a generator, the `any` below would stop early and skip some.
            turned = [self._record_ban_conflict(key, theirs[key]) for key in wishes]
            lifted = wishes
            if any(turned):
                lifted = [key for key in mine if key not in theirs and key in both]
            for key in lifted:
                _undo_ban_or_standby(merged[key])


def _bans_and_standbys(configuration: Element) -> dict[ObjectKey, Element]:
    """Return the bans and standby settings, keyed by (resource, node). For standby, the resource is ""."""
    found = {}
    for node in configuration.iterfind("nodes/node"):
        for pair in node.iterfind("instance_attributes/nvpair[@name='standby']"):
            if is_true(pair.get("value", "")):
                found["", node.get("uname", "")] = pair
    for ban in configuration.iterfind("constraints/rsc_location[@rsc][@node][@score='-INFINITY']"):
        found[ban.get("rsc", ""), ban.get("node", "")] = ban
    return found


def _undo_ban_or_standby(ban_or_standby: Element) -> None:
    parent = ban_or_standby.getparent()
    if ban_or_standby.tag == "nvpair":
        ban_or_standby.set("value", "off")
    elif parent is not None:  # A ban constraint that was already removed has no parent.
        parent.remove(ban_or_standby)


# ---- flattening resources ---------------------------------------------------------------------------------------------


def _flatten_resources(configuration: Element) -> Element:
    """Return a copy of the configuration in which the members of groups and clones are moved to the top level of `resources`.

    A merge can then match resources by id, wherever they were nested. Each moved resource leaves a `member` placeholder in its
    group or clone.
    """
    twin = copy.deepcopy(configuration)
    resources = twin.find("resources")
    if resources is None:
        return twin
    for holder in list(resources.iter(*RESOURCE_TAGS)):
        parent = holder.getparent()
        assert parent is not None
        if parent is not resources:
            parent.replace(holder, etree.Element(NESTED_RESOURCE_PLACEHOLDER_TAG, {"id": holder.get("id", "")}))
            resources.append(holder)
    return twin


def _unflatten_resources(configuration: Element) -> Element:
    """Move each resource back into its group or clone, replacing the `member` placeholder that marks its position.

    This modifies `configuration` in place, and reverses `_flatten_resources`.
    """
    things = {each.get("id", ""): each for each in configuration.iterfind("resources/*")}
    for member in list(configuration.iter(NESTED_RESOURCE_PLACEHOLDER_TAG)):
        parent = member.getparent()
        thing = things.get(member.get("id", ""))
        assert parent is not None
        if thing is None or thing in [parent, *parent.iterancestors()]:
            parent.remove(member)
        else:
            parent.replace(member, thing)
    return configuration


def _parent_resource_id(configuration: Element, name: str) -> str | None:
    """Return the id of the group or clone that contains the resource `name`, or None."""
    for member in configuration.iter(NESTED_RESOURCE_PLACEHOLDER_TAG):
        parent = member.getparent()
        if member.get("id") == name and parent is not None:
            return parent.get("id")
    return None


# ---- elements ---------------------------------------------------------------------------------------------------------


def _objects_by_key(configuration: Element) -> dict[ObjectKey, Element]:
    """Return the top-level objects of a configuration, keyed by (section, id)."""
    found: dict[ObjectKey, Element] = {}
    for section in configuration:
        for each in section:
            if each.get("id"):
                found[tag_name(section), each.get("id", "")] = each
    return found


def _children_by_merge_key(element: Element | None) -> dict[ObjectKey, Element]:
    """Return an element's children by a key that identifies the same child in both configurations being merged.

    The key is the child's id, or the name of an nvpair. A child without either is identified by its tag and position.
    """
    found: dict[ObjectKey, Element] = {}
    if element is None:
        return found
    for child in element:
        kind = str(child.tag)  # str() is needed because the crm shell may pass XML comments, whose tag is not a string.
        own = child.get("name" if kind == "nvpair" else "id") or child.get("id-ref") or ""
        is_thing = element.tag in ("resources", "constraints")
        key = ("" if is_thing else kind, own)
        count = 1
        while key in found:
            count += 1
            key = (kind, f"{own} {count}")
        found[key] = child
    return found


def _are_elements_equivalent(first: Element | None, second: Element | None) -> bool:
    """Return True if two elements are equivalent, ignoring attribute order and the ids of nvpairs."""
    if first is None or second is None:
        return first is second
    if first.tag != second.tag or len(first) != len(second) or _attributes_to_compare(first) != _attributes_to_compare(second):
        return False
    return all(map(_are_elements_equivalent, first, second))


def _attributes_to_compare(element: Element) -> dict[str, str]:
    own = {str(name): str(value) for name, value in element.items()}
    if element.tag == "nvpair" and "name" in own:
        own.pop("id", None)
    return own


def _is_merged_as_one_unit(element: Element) -> bool:
    parent = element.getparent()
    return element.tag in TAGS_MERGED_AS_ONE_UNIT or (parent is not None and parent.tag in SECTIONS_WITH_OBJECTS_MERGED_WHOLE)


def _referenced_ids(config_object: Element | None) -> list[str]:
    """Return the ids that a configuration object refers to."""
    names: list[str] = []
    if config_object is None:
        return names
    for each in config_object.iter():
        if each.tag in REFERENCE_TAGS or each.tag in (NESTED_RESOURCE_PLACEHOLDER_TAG, "role"):
            names.append(each.get("id", ""))
        names += [each.get(attribute, "") for attribute in REFERENCE_ATTRIBUTES]
        if each.tag == "fencing-level":
            names += each.get("devices", "").split(",")
    return [name for name in names if name]


def _delete_with_dependents(configuration: Element, name: str) -> None:
    """Delete the object `name` and all objects that depend on it. A group is deleted when it loses its last member."""
    going = [name]
    while going:
        name = going.pop()
        for each in [each for (_, own), each in _objects_by_key(configuration).items() if own == name]:
            each.getparent().remove(each)  # type: ignore[union-attr]
        for each in list(_objects_by_key(configuration).values()):
            if name not in _referenced_ids(each):
                continue
            for member in [
                part
                for part in each.iter(NESTED_RESOURCE_PLACEHOLDER_TAG, *REFERENCE_TAGS)
                if part.get("id") == name and _is_group_or_tag_entry(part)
            ]:
                member.getparent().remove(member)  # type: ignore[union-attr]
            if name in _referenced_ids(each) or not any(_is_group_or_tag_entry(part) for part in each):
                going.append(each.get("id", ""))


def _is_group_or_tag_entry(element: Element) -> bool:
    """Return True if `element` is an entry in the member list of a resource group or of a CIB `tag` element.

    Such an entry can be removed without making its parent invalid.
    """
    parent = element.getparent()
    return parent is not None and element.tag in (NESTED_RESOURCE_PLACEHOLDER_TAG, "obj_ref") and parent.tag in ("group", "tag")


def _insert_at_former_position(new_parent: Element, child: Element) -> None:
    """Insert a copy of `child` into `new_parent`, at the position that matches its place in its old parent.

    The copy goes after the closest preceding sibling that `new_parent` also has, or first if there is none.
    """
    there = _children_by_merge_key(new_parent)
    former = child.getparent()
    at = 0
    for key, each in _children_by_merge_key(former).items():
        if each is child:
            break
        if key in there:
            at = new_parent.index(there[key]) + 1
    new_parent.insert(at, copy.deepcopy(child))


def _crm_object_name(element: Element) -> str:
    """Return the name that `crm configure` uses for this object, for use in conflict messages."""
    parent = element.getparent()
    if parent is not None and parent.tag in CRM_KEYWORD_BY_OPTION_SECTION:
        return CRM_KEYWORD_BY_OPTION_SECTION[tag_name(parent)]
    return element.get("uname") or element.get("id") or ""


def _conflict_item_name(element: Element, owner: str) -> str:
    """Return the name of an item for messages, such as `web`, `web ip` or `property stonith-enabled`."""
    if element.tag == "nvpair":
        attribute = "name"
    elif element.get("uname"):
        attribute = "uname"
    else:
        attribute = "id"
    own = element.get(attribute, "") or tag_name(element)
    return own if own == owner else f"{owner} {own}".strip()


_SECRET_PARAMETER_PATTERN = re.compile(r"passw|secret|token|credential", re.IGNORECASE)
"""Matches the names of secret parameters. Their values are left out when a merge conflict is recorded.

Nodes with different releases must record a conflict identically, so this pattern must never change. That is why it is separate
from base/secret_values.py. Secrets that it misses are masked when the conflict is displayed.
"""


def _displayable_value(element: Element) -> str:
    """Return an nvpair's value for a conflict message. Return "" for secrets and for other elements."""
    if element.tag != "nvpair" or _SECRET_PARAMETER_PATTERN.search(element.get("name", "")):
        return ""
    return element.get("value", "")


# ---- order ------------------------------------------------------------------------------------------------------------


def _filter_both_to_common_keys(
    first_keys: list[ObjectKey], second_keys: list[ObjectKey]
) -> tuple[list[ObjectKey], list[ObjectKey]]:
    """Return both lists, each reduced to the keys that the other list also has."""
    first = dict.fromkeys(first_keys)
    second = dict.fromkeys(second_keys)
    return [key for key in first_keys if key in second], [key for key in second_keys if key in first]


def _is_reordered(before: list[ObjectKey], after: list[ObjectKey]) -> bool:
    was, is_ = _filter_both_to_common_keys(before, after)
    return was != is_


def _did_both_sides_reorder(before: list[ObjectKey], ours: list[ObjectKey], theirs: list[ObjectKey]) -> bool:
    here, there = _filter_both_to_common_keys(ours, theirs)
    return here != there and _is_reordered(before, ours) and _is_reordered(before, theirs)


def _merge_key_orders(before: list[ObjectKey], ours: Iterable[ObjectKey], theirs: Iterable[ObjectKey]) -> list[ObjectKey]:
    """Merge two edited versions, `ours` and `theirs`, of the ordered list of keys `before`. Return all their keys in order.

    The result has the order of `ours`, unless only `theirs` has reordered the keys. A key that only the other list has is
    inserted after its predecessor in that list. If both lists added keys at the same position, those of the list that decides
    the order come first.
    """
    lead = list(ours)
    other = list(theirs)
    if _is_reordered(before, other) and not _is_reordered(before, lead):
        lead, other = other, lead
    known = dict.fromkeys((*before, *other))
    there = dict.fromkeys(lead)
    behind: dict[ObjectKey | None, list[ObjectKey]] = {None: []}
    last: ObjectKey | None = None
    for key in other:
        if key in there:
            last = key
        else:
            behind.setdefault(last, []).append(key)

    out = []
    waiting = behind[None]
    for key in lead:
        if key in known:
            out += waiting
            waiting = []
        out.append(key)
        waiting = waiting + behind.get(key, [])

    return out + waiting
