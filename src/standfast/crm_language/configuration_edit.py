"""Atomic edits of a Configuration: define, load, delete and rename.

Each of these works on a copy, and returns the new Configuration with notices. An error raises Refused and leaves the original
unchanged. `running` lists the resources that may not be deleted or renamed.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import NoReturn

from lxml import etree

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.quoting import quoted
from standfast.base.renamed_options import names_of_option
from standfast.base.report import Refused, Report, Severity, error
from standfast.base.secret_values import SECRET_MASK, masked_value, secret_spans
from standfast.base.unknown_names import did_you_mean
from standfast.crm_language import configuration_text, grammar_tables
from standfast.crm_language.agent_records import keep_current_records, rename_reader_attribute, rename_records
from standfast.crm_language.configuration import (
    ConfigObject,
    Configuration,
    WorkingCopy,
    assign_operation_id,
    assign_unique_ids,
    get_or_create_operations_element,
    member_resources,
    outermost_container,
    parent_resource,
    referenced_resource_ids,
    remove_from_parent,
    replace_id_references,
    used_ids,
)
from standfast.crm_language.configuration_text import expand_fencing_levels, is_same_configuration
from standfast.crm_language.format_objects import name_that_decides_masking
from standfast.crm_language.lexer import ID
from standfast.crm_language.option_names import modernise_properties
from standfast.crm_language.remove_objects import redirect_constraints_to_container, remove
from standfast.crm_language.statement_parser import Definition


class LoadMethod(StrEnum):
    """Says how `load` applies a text of crm statements to the existing configuration. No method deletes a node.

    UPDATE adds new objects and redefines those with the same id. PUSH does the same, and also deletes the objects that the
    text lacks. REPLACE first erases everything except the nodes. EDIT replaces only the objects that the user selected.
    """

    UPDATE = "update"
    REPLACE = "replace"
    PUSH = "push"
    EDIT = "edit"


_CONSTRAINT_TARGET_KEYWORDS = (*grammar_tables.RESOURCE_KEYWORDS, "tag")
"""The kinds of object that a constraint can refer to."""

ConfigurationAndReports = tuple[Configuration, tuple[Report, ...]]


def apply_definition_in_place(draft: WorkingCopy, definition: Definition) -> tuple[Report, ...]:
    """Apply one statement to the working copy itself. If Refused is raised, the working copy is unchanged.

    Most statements create a new object. The statements `node`, `property` and `monitor` can add to an existing one.
    """
    _restore_masked_secrets(draft.document, (definition,))
    renamed, notices = modernise_properties(definition, drops=False)
    parts = _split_nested_resources(renamed)
    for part in parts:
        if part.keyword in (*grammar_tables.PROPERTY_SET_KEYWORDS, "node", "monitor"):
            continue
        item = draft.document.find(part.ident)
        if item is not None:
            remedy = f"crm configure edit {quoted(part.ident)}, or delete it first"
            _raise_definition_error(part.where, f"{part.ident} is already in use by a {item.keyword}", remedy=remedy)
        _refuse_unknown_resources(draft, part)

    draft.notices = list(notices)
    for part in sorted(parts, key=_load_order_key):
        _create_or_update_object(draft, part, keeps=True)
    return tuple(draft.notices)


def load(
    configuration: Configuration,
    definitions: Sequence[Definition],
    method: LoadMethod,
    selected_objects: Sequence[ConfigObject] = (),
    running: Collection[str] = (),
) -> ConfigurationAndReports:
    """Apply the parsed statements of a file or editor session, and return the new configuration with notices for the user.

    `method` says what happens to the existing objects. With LoadMethod.EDIT, the statements may add new objects, but may
    redefine only those in `selected_objects`.
    """
    _restore_masked_secrets(configuration, definitions)
    draft = WorkingCopy(configuration.copy(), running)
    pairs = [modernise_properties(definition, drops=True) for definition in definitions]
    draft.notices += [report for _, reports in pairs for report in reports]
    definitions = _split_nested_resources([part for parts, _ in pairs for part in parts])
    _refuse_duplicates(definitions)

    named = {(item.keyword == "node", _id_of_defined_object(draft.document, item)) for item in definitions}
    old = _objects_replaced_by_load(draft.document, method, selected_objects)
    if method is LoadMethod.EDIT:
        _refuse_edit_outside_selection(draft.document, definitions, old)

    # A node missing from the text is kept, because it is still a cluster member.
    gone = [item for item in old if item.keyword != "node" and (False, item.ident) not in named]
    resources = (item for item in gone if item.keyword in grammar_tables.RESOURCE_KEYWORDS)
    _refuse_if_resources_run(draft, [name for item in resources for name in resources_stopped_by_deleting(item)])
    if method is LoadMethod.REPLACE:
        gone = old

    # Remove old constraints, groups and clones first, so that their members are free to join new groups and clones.
    first = (*grammar_tables.CONSTRAINT_KEYWORDS, *grammar_tables.CONTAINER_KEYWORDS)
    remove(draft, [item for item in gone if item.keyword in first], quietly=True)
    if method is LoadMethod.REPLACE:
        remove(draft, gone, quietly=True)

    _detach_moved_members(draft.document, definitions)
    for definition in sorted(definitions, key=_load_order_key):
        _create_or_update_object(draft, definition, keeps=method in (LoadMethod.UPDATE, LoadMethod.PUSH))

    if method is not LoadMethod.REPLACE:
        remove(draft, [item for item in gone if item.keyword not in first])
    _check_references(draft.document, {definition.ident: definition.where for definition in definitions})
    if method is LoadMethod.REPLACE:
        keep_current_records(configuration.root, draft.document.root)
    return draft.finish(), tuple(draft.notices)


def _detach_moved_members(document: Configuration, definitions: Sequence[Definition]) -> None:
    """Take out of its old group or clone each resource that `definitions` assign to a different one.

    A resource cannot be in two at once. Without this step, the result would depend on the order of the statements.
    """
    containers = [item for item in definitions if item.keyword in grammar_tables.CONTAINER_KEYWORDS]
    takers = {member.get("id"): item.ident for item in containers for member in item.element.iter("member")}
    for item in containers:
        previous = document.find(item.ident)
        if previous is None or previous.keyword != item.keyword:
            continue
        for child in member_resources(previous.element):
            if takers.get(child.get("id"), item.ident) != item.ident:
                outermost_container(previous.element).addprevious(child)


def _split_nested_resources(definitions: Sequence[Definition]) -> list[Definition]:
    """Return the definitions, with each resource that is nested in a group or clone turned into a definition of its own.

    Only raw XML has such nested resources. If one of them also has a separate definition already, the nested copy is dropped.
    """
    found: list[Definition] = []
    known = {definition.ident for definition in definitions if definition.keyword in grammar_tables.RESOURCE_KEYWORDS}
    waiting = list(reversed(definitions))
    while waiting:
        definition = waiting.pop()
        inside = list(definition.element.iterchildren(*grammar_tables.CONTAINER_MEMBER_TAGS))
        if inside and definition.keyword in grammar_tables.CONTAINER_KEYWORDS:
            definition = replace(definition, element=copy.deepcopy(definition.element))
            for child in list(definition.element.iterchildren(*grammar_tables.CONTAINER_MEMBER_TAGS)):
                ident = child.get("id") or ""
                child.addprevious(etree.Element("member", {"id": ident}))
                remove_from_parent(child)
                if ident not in known:
                    known.add(ident)
                    keyword = grammar_tables.KEYWORD_OF_TAG[str(child.tag)]
                    waiting.append(Definition(keyword, ident, child, definition.where))
        found.append(definition)

    return found


def delete(
    configuration: Configuration, names: Sequence[str], running: Collection[str] = (), is_forced: bool = False
) -> ConfigurationAndReports:
    """Delete objects by id, or nodes by name, along with their dependents. With `is_forced`, ignore missing objects."""
    draft = WorkingCopy(configuration.copy(), running)
    users: dict[str, list[ConfigObject]] = {}
    for user in draft.document.objects():
        if user.element.get("template"):
            users.setdefault(user.element.get("template") or "", []).append(user)

    to_delete: list[ConfigObject] = []
    for name in names:
        item = draft.document.find_object_or_node(name)
        if item is None:
            if not is_forced:
                raise configuration_text.unknown_object_error(draft.document, name)
            continue
        if item.keyword in grammar_tables.RESOURCE_KEYWORDS:
            _refuse_if_resources_run(
                draft, [*resources_stopped_by_deleting(item), *(user.ident for user in users.get(item.ident, ()))]
            )
        for user in users.get(item.ident, ()) if item.keyword == "rsc_template" else ():
            draft.add_notice(f"hanging {user.keyword}:{user.ident} deleted")
            to_delete.append(user)
        to_delete.append(item)

    remove(draft, to_delete)
    return draft.finish(), tuple(draft.notices)


def resources_stopped_by_deleting(item: ConfigObject) -> list[str]:
    """Return the resources that would stop if `item` were deleted or renamed.

    If `item` is a group, its members are not included, because they keep running without the group.
    """
    if item.keyword == "group":
        return []
    return [item.ident, *(child.get("id") or "" for child in item.element.iterdescendants(*grammar_tables.CONTAINER_MEMBER_TAGS))]


def rename(configuration: Configuration, old: str, new: str, running: Collection[str] = ()) -> ConfigurationAndReports:
    """Rename an object that is not running, and update all references to it. The ids of its children are unchanged."""
    draft = WorkingCopy(configuration.copy(), running)
    item = draft.document.find(old)
    if item is None:
        raise configuration_text.unknown_object_error(draft.document, old)
    if item.keyword in (*grammar_tables.PROPERTY_SET_KEYWORDS, "fencing_topology"):
        raise Refused(error("crm.no-rename", f"{old} cannot be renamed"))
    if not ID.fullmatch(new) or new in draft.used:
        raise Refused(error("crm.bad-id", f"{new!r} is already in use or cannot be an id"))
    _refuse_if_resources_run(draft, resources_stopped_by_deleting(item), "rename")
    rename_records(draft.document.root, {old: new})
    rename_reader_attribute(item.element, old, new)
    item.element.set("id", new)
    for found in draft.document.configuration.iter(etree.Element):
        replace_id_references(found, old, new)
    return draft.finish(), ()


def drop_missing_group_members(configuration: Configuration, definition: Definition) -> tuple[Definition, tuple[Report, ...]]:
    """Return a group's definition without the members that do not exist in `configuration`, and a warning for each.

    If none of the members exists, return the definition unchanged, so that it is rejected later.
    """
    members = definition.element.findall("member") if definition.keyword == "group" else []
    missing = [member for member in members if configuration.find_resource(member.get("id") or "") is None]
    if not missing or len(missing) == len(members):
        return definition, ()
    element = copy.deepcopy(definition.element)
    for member in element.findall("member"):
        if member.get("id") in {found.get("id") for found in missing}:
            remove_from_parent(member)
    notices = [
        Report(
            "crm.no-member", Severity.WARNING, f"{definition.ident} is created without {member.get('id')}, which does not exist"
        )
        for member in missing
    ]
    return replace(definition, element=element), tuple(notices)


# ---- the steps -----------------------------------------------------------------------------------------------------------


def _create_or_update_object(draft: WorkingCopy, definition: Definition, *, keeps: bool) -> None:
    """Create or update the object that one statement defines. All validation happens before the document is modified.

    If `keeps` is set, a node or property set keeps the old attributes that the statement does not mention.
    """
    if definition.keyword == "monitor":
        _add_monitor_operation(draft, definition)
        return

    previous = _existing_object(draft.document, definition)
    element = _build_element(draft, definition, previous, keeps=keeps)
    members = _find_resources_for_placeholders(draft, element, definition)

    old = previous.element if previous is not None else None
    if old is not None:
        draft.used -= used_ids(old)
    new_children = _replace_member_placeholders(members)
    assign_unique_ids(element, draft.used, old)
    for comment in reversed(definition.comments):
        element.insert(0, etree.Comment(comment.replace("--", "- -")))

    if previous is not None:
        for child in _replace_object(previous, element):
            draft.used |= used_ids(child)
            draft.document.add_to_index(child)
    else:
        section = grammar_tables.SECTION_OF_KEYWORD[definition.keyword]
        (draft.document.section(section) if section else draft.document.configuration).append(element)
        for child in new_children:
            redirect_constraints_to_container(draft, child.get("id") or "", definition.ident)

    draft.document.add_to_index(element)
    if definition.keyword in grammar_tables.CONSTRAINT_KEYWORDS:
        draft.index_constraint(ConfigObject(definition.keyword, definition.ident, element))


def _build_element(draft: WorkingCopy, definition: Definition, previous: ConfigObject | None, *, keeps: bool) -> etree._Element:
    """Return the XML element for a parsed statement. Raise Refused if the statement is invalid.

    `previous` is the object's old version. If `keeps` is set, a node or property set keeps those old attributes that the
    statement does not mention.
    """
    element = copy.deepcopy(definition.element)
    if definition.keyword == "fencing_topology":
        element = expand_fencing_levels(element, sorted(draft.document.node_names()))
    if definition.keyword == "node" and previous is not None:
        _refuse_duplicate_node_name(draft.document, definition, previous)
        if element.get("id") not in (None, previous.ident):
            # Ignore a node id in the text: it may come from another cluster, and only the running cluster assigns node ids.
            draft.add_notice(f"node {previous.name} keeps its id {previous.ident}")
            element.set("id", previous.ident)

    if previous is not None and previous.keyword != definition.keyword:
        _raise_definition_error(definition.where, f"{definition.ident} is already in use by a {previous.keyword}")
    if previous is not None and keeps and definition.keyword in (*grammar_tables.PROPERTY_SET_KEYWORDS, "node"):
        _refuse_rule_on_set_with_other_options(definition, previous)
        element = merge_attributes(previous.element, element)
        if definition.keyword == "property":
            _sync_old_and_new_option_names(draft, element, definition.element)

    _resolve_id_refs(draft, element, definition.where)
    return element


def _sync_old_and_new_option_names(draft: WorkingCopy, merged: etree._Element, new_set: etree._Element) -> None:
    """Keep the two names of a renamed cluster option at the same value.

    `new_set` holds the properties that the user sets, and `merged` is the resulting property set. An option's new name takes
    precedence over its old name, so setting only the old name could have no effect. The name that the user did not set is
    therefore updated in `merged` too.
    """
    values = {pair.get("name") or "": pair.get("value") for pair in new_set.iterchildren("nvpair")}
    for pair in merged.iterchildren("nvpair"):
        name = pair.get("name") or ""
        for other in names_of_option(name):
            value = values.get(other)
            if name not in values and value is not None and value != pair.get("value"):
                pair.set("value", value)
                draft.add_notice(f"{name} is another name of {other}, and was set too")


def _replace_member_placeholders(members: list[tuple[etree._Element, etree._Element]]) -> list[etree._Element]:
    """Replace the `<member>` placeholders of a parsed group or clone with the real resources.

    Return the resources that were not in a group or clone before.
    """
    new_children = [found for _, found in members if parent_resource(found) is None]
    for member, found in members:
        place = member.getparent()
        assert place is not None
        # Copy a resource that is already in a group or clone: lxml would move the original out of its parent.
        # `_replace_object` later needs the complete old parent, to find the members that were dropped.
        place.replace(member, found if found in new_children else copy.deepcopy(found))
    return new_children


def _existing_object(configuration: Configuration, definition: Definition) -> ConfigObject | None:
    if definition.keyword == "node":
        return configuration.find_node(definition.element.get("id") or "") or configuration.find_node(
            definition.element.get("uname") or ""
        )
    return configuration.find(definition.ident)


def merge_attributes(old: etree._Element, new: etree._Element) -> etree._Element:
    """Return a copy of the property set or node `old`, updated with the attributes and nvpairs of `new`."""
    merged = copy.deepcopy(old)
    merged.attrib.update({name: value for name, value in new.items() if name != "id"})

    for child in new.iterchildren(etree.Element):
        siblings = merged.iterchildren(str(child.tag))
        same = [found for found in siblings if child.tag != "nvpair" or found.get("name") == child.get("name")]
        if same and child.tag == "nvpair":
            same[0].attrib.pop("value", None)
            same[0].attrib.update(child.items())
        elif same and child.tag in ("instance_attributes", "utilization"):
            merged.replace(same[0], merge_attributes(same[0], child))
        elif not any(is_same_configuration(found, child, with_ids=False) for found in same):
            merged.append(copy.deepcopy(child))

    return merged


def _find_resources_for_placeholders(
    draft: WorkingCopy, element: etree._Element, definition: Definition
) -> list[tuple[etree._Element, etree._Element]]:
    """Return (placeholder, resource) for each member of a group or clone. The parser leaves a `<member>` placeholder for each.

    Raise Refused if a named resource is missing, belongs to another group or clone, or is of the wrong kind.
    """
    pairs = []
    for member in element.iter("member"):
        name = member.get("id") or ""
        found = draft.document.find_resource(name)
        if found is None:
            remedy = did_you_mean(name, _resource_and_tag_ids(draft.document), "define the resource first")
            what = f"{definition.ident} names a resource {name} that does not exist"
            raise Refused(error("crm.no-resource", what, "", remedy, definition.where))
        holder = parent_resource(found)
        if holder is not None and holder.get("id") != definition.ident:
            _raise_definition_error(definition.where, f"{name} is already in use at {holder.get('id')}")
        if found.tag not in grammar_tables.CONTAINER_MEMBER_TAGS or (
            definition.keyword in ("group", "bundle") and found.tag != "primitive"
        ):
            kind = grammar_tables.KEYWORD_OF_TAG[str(found.tag)]
            _raise_definition_error(definition.where, f"a {definition.keyword} cannot hold {name}, which is a {kind}")
        pairs.append((member, found))
    return pairs


def _replace_object(previous: ConfigObject, element: etree._Element) -> list[etree._Element]:
    """Replace the object `previous` with `element`. Return its former members that now become top-level resources."""
    old = previous.element
    kept = {child.get("id") for child in member_resources(element)}
    holder = old.getparent()
    assert holder is not None
    is_container = previous.keyword in grammar_tables.CONTAINER_KEYWORDS
    released = [child for child in member_resources(old) if is_container and child.get("id") not in kept]
    for child in released:
        outermost_container(old).addprevious(child)
    element.tail = None
    holder.replace(old, element)
    return released


def _add_monitor_operation(draft: WorkingCopy, definition: Definition) -> None:
    element = draft.document.find_resource(definition.ident)
    if element is None or element.tag not in ("primitive", "template"):
        _raise_definition_error(definition.where, f"there is no primitive {definition.ident}")
    op = copy.deepcopy(definition.element)
    del op.attrib["rsc"]
    for found in element.iterfind("operations/op"):
        if all(found.get(name) == op.get(name) for name in ("name", "interval", "role")):
            _raise_definition_error(
                definition.where, f"{definition.ident} already has a monitor with interval {op.get('interval')}"
            )
    get_or_create_operations_element(element).append(op)
    assign_operation_id(op, definition.ident, draft.used)
    assign_unique_ids(element, draft.used, None)


def _resolve_id_refs(draft: WorkingCopy, element: etree._Element, where: str) -> None:
    """Make each `id-ref` in `element` point to an attribute set, as the CIB requires.

    The crm syntax lets `$id-ref` name a whole object, such as a resource. Such a reference is changed to the id of that
    object's first set of the same kind. Raise Refused if the id does not exist.
    """
    for found in element.iter(etree.Element):
        reference = found.get("id-ref")
        if reference is None:
            continue
        item = draft.document.find_object_or_node(reference)
        if item is not None and item.element is not element:
            inside = [child.get("id") for child in item.element.iter(str(found.tag)) if child.get("id")]
            if inside and item.element.tag != found.tag:
                found.set("id-ref", inside[0] or "")
                continue
        if reference not in draft.used and reference not in used_ids(element):
            _raise_definition_error(where, f"nothing has the id {reference} that $id-ref or @ names")


# ---- refusals ------------------------------------------------------------------------------------------------------------


def _check_references(configuration: Configuration, source_position_by_id: dict[str, str]) -> None:
    """Raise Refused if a loaded constraint or primitive refers to a resource or template that does not exist."""
    known = {item.ident for item in configuration.objects() if item.keyword in grammar_tables.RESOURCE_KEYWORDS}
    tags = {item.ident for item in configuration.objects() if item.keyword == "tag"}
    reports = []
    for item in configuration.objects():
        missing = []
        if item.keyword in grammar_tables.CONSTRAINT_KEYWORDS:
            missing = [name for name in referenced_resource_ids(item.element) if name not in known and name not in tags]
        elif item.keyword == "primitive" and item.element.get("template") and item.element.get("template") not in known:
            missing = [item.element.get("template") or ""]
        if missing and item.ident in source_position_by_id:
            what = f"{item.keyword} {item.ident} names {', '.join(missing)}, which does not exist"
            remedy = did_you_mean(missing[0], sorted(known), "define the resource in the same text or before")
            reports.append(error("crm.no-resource", what, "", remedy, source_position_by_id[item.ident]))
    if reports:
        raise Refused(*reports)


def _refuse_unknown_resources(draft: WorkingCopy, definition: Definition) -> None:
    """Raise Refused if `definition` refers to a resource or template that does not exist in the configuration `draft`."""
    names = referenced_resource_ids(definition.element) if definition.keyword in grammar_tables.CONSTRAINT_KEYWORDS else []
    if definition.keyword == "primitive" and definition.element.get("template"):
        names = [definition.element.get("template") or ""]
    found = {name: draft.document.find(name) for name in names}
    missing = [name for name, item in found.items() if item is None or item.keyword not in _CONSTRAINT_TARGET_KEYWORDS]
    if missing:
        what = f"{definition.keyword} {definition.ident} names {', '.join(missing)}, which does not exist"
        remedy = did_you_mean(missing[0], _resource_and_tag_ids(draft.document), "define the resource first")
        raise Refused(error("crm.no-resource", what, "", remedy, definition.where))


def _resource_and_tag_ids(document: Configuration) -> list[str]:
    return [item.ident for item in document.objects() if item.keyword in _CONSTRAINT_TARGET_KEYWORDS]


def _raise_definition_error(where: str, message: str, why: str = "", remedy: str = "") -> NoReturn:
    raise Refused(error("crm.meaning", message, why, remedy, where))


def _refuse_rule_on_set_with_other_options(definition: Definition, previous: ConfigObject) -> None:
    """Raise Refused if `definition` adds a rule to an option set (`previous`) that also holds other options.

    A rule applies to its whole set, so it would restrict options that the user did not mention.
    """
    named = {pair.get("name") for pair in definition.element.iterchildren("nvpair")}
    others = [pair.get("name") or "" for pair in previous.element.iterchildren("nvpair") if pair.get("name") not in named]
    if definition.element.find("rule") is not None and previous.element.find("rule") is None and others:
        what = f"a rule applies to the whole set {definition.ident}, so it would also restrict {', '.join(others[:4])}"
        remedy = f"give it a set of its own: {definition.keyword} $id=NAME rule ... OPTION=VALUE"
        _raise_definition_error(definition.where, what, "", remedy)


def _refuse_duplicate_node_name(configuration: Configuration, definition: Definition, previous: ConfigObject) -> None:
    """Refuse a node name that another node already has, because a CIB with duplicate node names is unusable."""
    name = definition.element.get("uname")
    other = next(
        (node for node in configuration.nodes() if node.element.get("uname") == name and node.ident != previous.ident), None
    )
    if name is not None and other is not None:
        what, why = f"node {previous.ident} cannot be called {name}", f"node {other.ident} already has that name"
        _raise_definition_error(definition.where, what, why, "write the line without the id, or give the node a name of its own")


def _refuse_if_resources_run(draft: WorkingCopy, names: Sequence[str], verb: str = "delete") -> None:
    for name in names:
        if name in draft.running:
            remedy = f"crm resource stop {quoted(name)}" + (", or --force" if verb == "delete" else "")
            found = draft.document.find(name)
            if verb == "rename" and found is not None and found.element.get("type") == FAILOVER_IP[2]:
                remedy = "an address stays up when it is renamed in maintenance: crm maintenance on, and off afterwards"
            raise Refused(error("crm.running", f"resource {name} is running, can't {verb} it", "", remedy))


def _refuse_duplicates(definitions: Sequence[Definition]) -> None:
    seen: dict[tuple[bool, str], Definition] = {}
    for definition in definitions:
        if definition.keyword == "monitor" or definition.keyword in grammar_tables.PROPERTY_SET_KEYWORDS:
            continue
        key = (definition.keyword == "node", definition.ident)
        if key in seen:
            _raise_definition_error(
                definition.where, f"{definition.ident} is defined twice", f"the first time at {seen[key].where}"
            )
        seen[key] = definition


def _refuse_edit_outside_selection(
    configuration: Configuration, definitions: Sequence[Definition], selected_objects: Sequence[ConfigObject]
) -> None:
    """Refuse an edited text that redefines an existing object which was not selected for editing."""
    picked = {(item.keyword == "node", item.ident) for item in selected_objects}
    for definition in definitions:
        if definition.keyword == "monitor":
            continue
        found = _existing_object(configuration, definition)
        if found is not None and (found.keyword == "node", found.ident) not in picked:
            _raise_definition_error(definition.where, f"{definition.ident} already exists but was not selected for editing")


def _objects_replaced_by_load(
    configuration: Configuration, method: LoadMethod, selected_objects: Sequence[ConfigObject]
) -> list[ConfigObject]:
    if method is LoadMethod.EDIT:
        names = {(item.keyword, item.ident) for item in selected_objects}
        return [item for item in configuration.objects() if (item.keyword, item.ident) in names]
    if method is LoadMethod.UPDATE:
        return []
    return [item for item in configuration.objects() if item.keyword not in ("node", "xml")]


def _id_of_defined_object(configuration: Configuration, definition: Definition) -> str:
    found = _existing_object(configuration, definition) if definition.keyword == "node" else None
    return found.ident if found is not None else definition.ident


def _load_order_key(definition: Definition) -> int:
    if definition.keyword == "monitor":
        return 7  # Apply `monitor` statements after all resource definitions, because they add to an existing resource.
    return grammar_tables.SHOW_ORDER_BY_KEYWORD[definition.keyword]


def _restore_masked_secrets(configuration: Configuration, definitions: Iterable[Definition]) -> None:
    """Replace the masked secrets (asterisks) in `definitions` with the real values from `configuration`.

    `configure show` masks passwords, so loading its output would otherwise overwrite them with asterisks.
    Raise Refused if the real value is missing or ambiguous, because a wrong fencing password would go unnoticed until the
    device is needed.
    """
    settings = ((each, pair) for each in definitions for pair in each.element.iter("nvpair", "recipient"))
    for definition, pair in settings:
        name = name_that_decides_masking(pair)
        shown = pair.get("value") or ""
        if shown != SECRET_MASK and not (SECRET_MASK in shown and secret_spans(name, shown)):
            continue
        owner = next((above.get("id") for above in pair.iterancestors("primitive", "group", "clone", "master")), definition.ident)
        found = configuration.find(owner or "")
        stored = [] if found is None else _settings_matching_masked_value(found.element, name, shown)
        # An alert can have several recipients that look the same once their secrets are masked.
        # Tell such recipients apart by their order.
        if definition.keyword == "alert":
            alike = _settings_matching_masked_value(definition.element, name, shown)
            stored = [stored[alike.index(pair)]] if len(stored) == len(alike) else stored
        values = {inner.get("value") or "" for inner in stored}
        if len(values) != 1:
            what = f"{owner}: the value of {name} is hidden in this text ({SECRET_MASK})"
            why = "the configuration has several" if values else "the configuration has no stored value for it"
            raise Refused(error("crm.hidden-value", what, why, f"write the value of {name} into the text", definition.where))
        pair.set("value", values.pop())


def _settings_matching_masked_value(element: etree._Element, name: str, shown: str) -> list[etree._Element]:
    """Return the stored settings that a masked value may stand for.

    These are the nvpairs and alert recipients in `element` that are called `name`, and are displayed as `shown`.
    """
    named = (inner for inner in element.iter("nvpair", "recipient") if name_that_decides_masking(inner) == name)
    return [inner for inner in named if shown in (SECRET_MASK, masked_value(name, inner.get("value") or ""))]
