"""Edits that simulate an administrator's commands on a copy of the CIB."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

from lxml import etree

from standfast.base.node_attributes import resource_of_failure_attribute
from standfast.base.renamed_options import names_of_option
from standfast.cib.data_copies import DATA_COPIES_TAG
from standfast.diagnosis.explain.explanation import CibEditFunction
from standfast.scheduler.injected_events import get_or_create_child, get_or_create_ticket_state, inject_node_shutdown
from standfast.scheduler.unpack.fail_count_and_failure_timeout import strip_instance_number


def combine_edits(*edits: CibEditFunction) -> CibEditFunction:
    """Return an edit that applies the given edits in order."""

    def apply(root: etree._Element) -> None:
        for edit in edits:
            edit(root)

    return apply


def delete_element(element_id: str) -> CibEditFunction:
    """Return an edit that deletes the element with this id. Deleting a location rule deletes its whole constraint."""
    return _deletion("//rsc_location[rule/@id=$id] | //*[@id=$id]", id=element_id)


def ban(resource: str, node: str) -> CibEditFunction:
    def edit(root: etree._Element) -> None:
        for constraints in root.iterfind("configuration/constraints"):
            etree.SubElement(
                constraints, "rsc_location", id=f"cli-ban-{resource}-on-{node}", rsc=resource, node=node, score="-INFINITY"
            )

    return edit


def is_move_or_ban(constraint: etree._Element, resource: str) -> bool:
    """Return True if `crm resource move` or `ban` created this constraint for the resource (crm_language/move_constraints.py)."""
    name = constraint.get("id") or ""
    return name == f"cli-prefer-{resource}" or (constraint.get("rsc") == resource and name.startswith(f"cli-ban-{resource}-on-"))


def clear_moves(resource: str) -> CibEditFunction:
    """Return an edit like `crm resource clear`, which deletes the moves and bans of the resource and of its clone or bundle."""

    def apply(root: etree._Element) -> None:
        names = {resource, *root.xpath("(//clone | //master | //bundle)[.//@id=$id]/@id", id=resource)}
        for constraint in root.findall("configuration/constraints/rsc_location"):
            if any(is_move_or_ban(constraint, name) for name in names):
                _remove(constraint)

    return apply


def clean_up_resource(resource: str, node: str = "", running: Collection[str] = ()) -> CibEditFunction:
    """Return an edit like `crm resource cleanup`, which deletes the resource's failures and history on one node or on all.

    On the nodes in `running`, only the failures are deleted, because the next probe would find the resource running again.
    """
    name = strip_instance_number(resource)

    def apply(root: etree._Element) -> None:
        for state in root.iter("node_state"):
            if node in ("", state.get("uname")):
                for history in [h for h in state.iter("lrm_resource") if strip_instance_number(h.get("id") or "") == name]:
                    failures = [entry for entry in history if (entry.get("id") or "").endswith("_last_failure_0")]
                    for element in failures if state.get("uname") in running else [history]:
                        _remove(element)
                for pair in [p for p in state.iter("nvpair") if resource_of_failure_attribute(p.get("name", "")) == name]:
                    _remove(pair)

    return apply


def set_option(name: str, value: str) -> CibEditFunction:
    """Return an edit like `crm configure property NAME=VALUE`."""

    def apply(root: etree._Element) -> None:
        pairs = [pair for pair in root.iterfind("configuration/crm_config//nvpair") if pair.get("name") in names_of_option(name)]
        for pair in pairs:
            pair.set("value", value)
        if not pairs:
            options = get_or_create_child(get_or_create_child(root, "configuration"), "crm_config")
            _add_pair(options, "cluster_property_set", name, value)

    return apply


def set_meta_attribute(resource: str, key: str, value: str, *, keeps_members: bool = False) -> CibEditFunction:
    """Return an edit that sets a meta attribute on the resource and removes it from its children.

    With `keeps_members`, the members of a group keep their own values.
    """

    def apply(root: etree._Element) -> None:
        for element in root.xpath("configuration/resources//*[@id=$id]", id=resource):
            for pair in [p for p in element.iterfind(".//meta_attributes/nvpair") if p.get("name") == key]:
                owner = next(pair.iterancestors("primitive"), element)
                is_of_member = owner is not element and next(owner.iterancestors("group"), None) is not None
                if not (keeps_members and is_of_member):
                    _remove(pair)
            _add_pair(element, "meta_attributes", key, value)

    return apply


def set_node_attribute(node: str, key: str, value: str) -> CibEditFunction:
    """Return an edit that sets a permanent node attribute, as `crm node standby` does.

    The edit also removes a transient attribute of the same name.
    """

    def apply(root: etree._Element) -> None:
        delete_node_attributes(node, [key])(root)
        for element in root.xpath("configuration/nodes/node[@uname=$node]", node=node):
            _add_pair(element, "instance_attributes", key, value)

    return apply


def delete_node_attributes(node: str, names: Iterable[str]) -> CibEditFunction:
    """Return an edit that deletes these attributes of a node, whether they are permanent or transient."""
    path = "(configuration/nodes/node | status/node_state)[@uname=$node]//instance_attributes/nvpair[@name=$name]"
    return combine_edits(*(_deletion(path, node=node, name=name) for name in names))


def confirm_node_down(node_name: str) -> CibEditFunction:
    """Return an edit like `crm node clearstate`, which marks a lost node as safely down."""
    return lambda root: inject_node_shutdown(root, node_name)


def make_all_data_current(root: etree._Element) -> None:
    """Edit the CIB as if every replica had caught up, so that old-data=wait bans no node."""
    _deletion(f"status/{DATA_COPIES_TAG}")(root)


def grant_ticket(name: str) -> CibEditFunction:
    """Return an edit that grants and activates a ticket, like `crm_ticket --grant` and `--activate`."""
    return lambda root: get_or_create_ticket_state(root, name).attrib.update({"granted": "true", "standby": "false"})


def _add_pair(owner: etree._Element, set_tag: str, name: str, value: str) -> None:
    block = get_or_create_child(owner, set_tag, f"{owner.tag!s}-{owner.get('id', '')}-{set_tag}")
    etree.SubElement(block, "nvpair", id=f"{block.get('id')}-{name}", name=name, value=value)


def _deletion(xpath: str, **variables: Any) -> CibEditFunction:
    def apply(root: etree._Element) -> None:
        for element in root.xpath(xpath, **variables):
            _remove(element)

    return apply


def _remove(element: etree._Element) -> None:
    parent = element.getparent()
    if parent is not None:
        parent.remove(element)
