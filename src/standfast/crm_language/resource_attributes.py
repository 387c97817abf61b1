"""Finds, sets and deletes resource attributes, on the same resources that Pacemaker's crm_resource 2.1.5 would choose. No I/O.

`matching_nvpairs`, `set_or_add_nvpair` and `delete_nvpair` serve both the shell and crm_resource.
`set_resource_attribute` and `delete_resource_attribute` also follow crm_resource's rules for choosing the resource:

- A parameter is set on the named resource.
- Any other attribute of a cloned resource is set on the clone, unless the cloned resource already has that attribute.
- Such an attribute of a group is set on the group, and on those members that already have it.
- With --force, only the named resource changes.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.exit_codes import EXIT_MULTIPLE_MATCHES
from standfast.base.report import Refused, error
from standfast.compat.xml_text import new_nvpair_id as new_id
from standfast.crm_language.configuration import member_resources, outermost_container

MessagePrinter = Callable[[str], None]
"""A callback that prints an informational line for the user."""
_CLONE_TAGS = ("clone", "master")


class AttributeSelector(NamedTuple):
    """Selects a resource attribute by `name`.

    `kind` is the XML tag of the attribute's set, such as `meta_attributes`. An empty `set_id` or `pair_id` matches any id.
    """

    kind: str
    name: str
    set_id: str = ""
    pair_id: str = ""
    is_forced: bool = False


class ChangedNvpair(NamedTuple):
    """A name/value pair of the CIB that was set or deleted.

    `set_id` is the id of the enclosing attribute set if the message about the change should show it, and "" otherwise.
    """

    owner: Element
    element: Element
    set_id: str = ""

    def line(self, verb: str) -> str:
        """Return the line that Pacemaker's crm_resource prints for this change."""
        where = f" set={self.set_id}" if self.set_id else ""
        value = f" value={self.element.get('value')}" if verb == "Set" else ""
        return (
            f"{verb} '{self.owner.get('id')}' option: id={self.element.get('id')}{where} name={self.element.get('name')}{value}"
        )


def matching_nvpairs(owner: Element, selector: AttributeSelector) -> list[Element]:
    return [
        pair
        for holder in owner.iterchildren(selector.kind)
        if selector.set_id in {"", holder.get("id")}
        for pair in holder.iter("nvpair")
        if pair.get("name") == selector.name and selector.pair_id in {"", pair.get("id")}
    ]


def set_or_add_nvpair(
    owner: Element, matches: list[Element], selector: AttributeSelector, value: str, make_unique_id: Callable[[str], str] = str
) -> ChangedNvpair:
    """Set an attribute of the resource `owner` to `value`.

    `matches` are the existing nvpairs of that attribute, which are all updated. If there are none, a new nvpair is added to
    the attribute set that `selector` names, which is created if needed. `make_unique_id` turns the proposed id of the new
    nvpair into a unique one.

    A meta attribute or cluster option that exists only under rules is added too, unless the selector chooses it by an id. It
    would otherwise apply only while those rules pass.
    """
    for pair in matches:
        pair.set("value", value)
    is_chosen = bool(selector.pair_id) or any(pair.xpath("string(../@id)") == selector.set_id for pair in matches)
    is_option = selector.kind in ("meta_attributes", "cluster_property_set")
    if matches and (is_chosen or not is_option or not all(map(_is_under_rule, matches))):
        return ChangedNvpair(owner, matches[0])
    set_id = selector.set_id or _id_of_set_without_rule(owner, selector.kind)
    holder = next((each for each in owner.iterchildren(selector.kind) if each.get("id") == set_id), None)
    if holder is None:
        holder, members = etree.Element(selector.kind, {"id": set_id}), member_resources(owner)
        owner.insert(owner.index(members[0]) if members else len(owner), holder)
    ident = make_unique_id(selector.pair_id or new_id(set_id, selector.name))
    return ChangedNvpair(owner, etree.SubElement(holder, "nvpair", {"id": ident, "name": selector.name, "value": value}), set_id)


def _is_under_rule(pair: Element) -> bool:
    return bool(pair.xpath("../rule"))


def _count_distinct(matches: list[Element]) -> int:
    """Count the nvpairs, except those under a rule that only repeat what a set without a rule says."""
    plain_values = {pair.get("value") for pair in matches if not _is_under_rule(pair)}
    return sum(not _is_under_rule(pair) or pair.get("value") not in plain_values for pair in matches)


def _id_of_set_without_rule(owner: Element, kind: str) -> str:
    """Return the usual id of the owner's attribute set, or a numbered one if a rule restricts that set."""
    with_rule = {holder.get("id") for holder in owner.iterchildren(kind) if holder.find("rule") is not None}
    usual = f"{owner.get('id')}-{kind}"
    return next(each for each in (usual, *(f"{usual}-{n}" for n in range(len(with_rule)))) if each not in with_rule)


def delete_nvpair(owner: Element, pair: Element) -> None:
    """Delete an attribute, and its set if that becomes empty."""
    holder = pair.getparent()
    assert holder is not None
    holder.remove(pair)
    if not len(holder):
        owner.remove(holder)


def set_resource_attribute(
    resource: Element, selector: AttributeSelector, value: str, print_message: MessagePrinter
) -> list[ChangedNvpair]:
    """Set the attribute that `selector` names to `value`, on the same resources that Pacemaker's crm_resource would choose.

    Raise Refused (exit code 109) if several existing attributes match.
    """
    _print_ambiguous_attributes(resource, selector, print_message)
    if selector.kind == "instance_attributes" and not selector.is_forced:
        _refuse_if_meta_attribute_exists(outermost_container(resource), selector.name)
    owners = _resources_to_modify(resource, selector, "update", print_message)
    if selector.set_id or selector.pair_id:
        owners = owners[-1:]
    changed = []
    for owner in owners:
        matches = _find_at_most_one_nvpair(owner, selector, print_message)
        written = set_or_add_nvpair(owner, matches, selector, value)
        changed += [written, *(ChangedNvpair(owner, copy) for copy in matches if copy is not written.element)]
    return changed


def delete_resource_attribute(
    resource: Element, selector: AttributeSelector, print_message: MessagePrinter
) -> list[ChangedNvpair]:
    """Delete the attribute that `selector` names, from the same resources that Pacemaker's crm_resource would choose.

    Raise Refused (exit code 109) if several attributes match.
    """
    _print_ambiguous_attributes(resource, selector, print_message)
    owners = (
        _resources_to_modify(resource, selector, "delete", print_message) if selector.kind == "meta_attributes" else [resource]
    )
    found = [
        ChangedNvpair(owner, pair, selector.set_id)
        for owner in owners
        for pair in _find_at_most_one_nvpair(owner, selector, print_message)
    ]
    for owner, pair, _ in found:
        delete_nvpair(owner, pair)
    return found


def _find_at_most_one_nvpair(owner: Element, selector: AttributeSelector, print_message: MessagePrinter) -> list[Element]:
    found = matching_nvpairs(owner, selector)
    if _count_distinct(found) > 1:
        _print_matching_attributes(found, selector.name, print_message)
        what, remedy = "Multiple items match request", "crm_resource chooses one by its id: -i ID, or -s SET"
        raise Refused(error("resource.several", what, "", remedy), exit_code=EXIT_MULTIPLE_MATCHES)
    return found


def _resources_to_modify(
    resource: Element, selector: AttributeSelector, verb: str, print_message: MessagePrinter
) -> list[Element]:
    """Return the resources whose attribute is changed: the named resource, its clone, or its members.

    This follows find_matching_attr_resources in Pacemaker's crm_resource_runtime.c.
    """
    if selector.is_forced or selector.kind == "instance_attributes":
        return [resource]
    name, parent = selector.name, resource.getparent()
    if parent is not None and parent.tag in _CLONE_TAGS:
        if _count_distinct(matching_nvpairs(resource, selector)) == 1:
            return [resource]
        print_message(f"Performing {verb} of '{name}' on '{parent.get('id')}', the parent of '{resource.get('id')}'")
        return [parent]
    members = [item for item in member_resources(resource) if _count_distinct(matching_nvpairs(item, selector)) == 1]
    if resource.tag not in _CLONE_TAGS:
        return [*members, resource]
    if not members or members[0].tag == "group":
        return [resource]
    where = f"child '{members[0].get('id')}', performing {verb} on that instead of '{resource.get('id')}'"
    print_message(f"A value for '{name}' already exists in {where}")
    return members


def _print_ambiguous_attributes(resource: Element, selector: AttributeSelector, print_message: MessagePrinter) -> None:
    """Warn the user if an attribute name occurs more than once in the resource's group or clone, by listing each occurrence.

    Print nothing if the user chose one attribute by id or gave --force.
    """
    found = [pair for pair in outermost_container(resource).iter("nvpair") if pair.get("name") == selector.name]
    if _count_distinct(found) > 1 and not selector.is_forced and not selector.pair_id:
        _print_matching_attributes(found, selector.name, print_message)


def _print_matching_attributes(matches: list[Element], name: str, print_message: MessagePrinter) -> None:
    print_message(f"Multiple attributes match name={name}")
    for pair in matches:
        print_message(f"  Value: {pair.get('value')} \t(id={pair.get('id')})")
    print_message("")


def _refuse_if_meta_attribute_exists(top_level_resource: Element, name: str) -> None:
    """Raise Refused if the resource has a meta attribute called `name`.

    A user who sets a parameter of that name probably meant to change the meta attribute.
    """
    found = matching_nvpairs(top_level_resource, AttributeSelector("meta_attributes", name))
    if found:
        what = f"There is already a meta attribute for '{top_level_resource.get('id')}' called '{name}' (id={found[0].get('id')})"
        remedy = "-m changes that one; --force sets a parameter anyway"
        raise Refused(error("resource.is-meta", what, "", remedy), exit_code=EXIT_MULTIPLE_MATCHES)
