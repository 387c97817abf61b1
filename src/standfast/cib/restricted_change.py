"""Converts a CIB change that an ACL-restricted user requests into the change that the cluster applies.

If the user's operations ran on the real CIB, an XPath in them could test a hidden value. It could also select other elements
after the permission check than before. The conversion avoids both problems:

1. The operations are applied to a filtered copy of the CIB, in which hidden elements have only their id.
2. The resulting differences are copied into the complete CIB. An object that the user has replaced keeps its hidden parts.
3. The ACLs are checked on that result, and new operations are derived from it.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator

from lxml import etree
from lxml.etree import _Element as Element

from standfast.cib import access_control_lists
from standfast.cib.access_control_lists import Caller, is_section_or_attribute_set, permission_error
from standfast.cib.apply_change import apply
from standfast.cib.change_format import XPATH_CHARS_MAX, Change, Operation, OpKind
from standfast.cib.cib_document import LAST_CHANGE_ATTRIBUTES, VERSION_COUNTERS, Cib, Version, compact_xml
from standfast.cib.element_lookup import tag_name
from standfast.cib.element_pairs import is_reordered, paired_children

OPERATIONS_PER_ELEMENT_MAX = 200
"""The maximum number of separate CIB operations used to update one configuration element.

If more would be needed, the element is replaced as a whole.
"""

_NO_OP_OPERATION = Operation(OpKind.MODIFY, xpath="/cib", xml="<cib/>")


def permitted_operations(cib: Cib, change: Change, caller: Caller) -> tuple[Operation, ...]:
    """Return the CIB operations that carry out the caller's `change`. Raise Refused if the ACLs forbid the change.

    The operations are derived from the current content of `cib`.
    """
    access = access_control_lists.access_levels_of_caller(cib.root, caller)
    view = _AclFilteredCib(cib.root, access, caller)
    wanted, outcome_version, changes_configuration = view.apply_to_filtered_copy(change)

    after = copy.deepcopy(cib.root)
    view.apply_edits_to_unfiltered_element(cib.root, wanted, after)
    access_control_lists.check_write_access(cib, Cib(after), caller)
    operations = tuple(_operations_from_whole_cib_diff(cib.root, after))

    before = cib.version
    automatic = before.next_after_config_change() if changes_configuration else before
    if (outcome_version.admin_epoch, outcome_version.epoch) > (automatic.admin_epoch, automatic.epoch):
        if access[cib.root] == "write":
            return (_operation_to_set_version(outcome_version, changes_configuration=changes_configuration), *operations)
        # Tools raise the epoch of every CIB that they edit, even if the ACLs forbid the user to write the epoch.
        # Tolerate a raised epoch that comes with a real change, because the cluster computes the new epoch itself.
        if not operations or outcome_version.admin_epoch != before.admin_epoch:
            raise permission_error(caller, "change the version of", cib.root)
    return operations or (_NO_OP_OPERATION,)


def _operation_to_set_version(version: Version, *, changes_configuration: bool) -> Operation:
    epoch = max(version.epoch - 1, 0) if changes_configuration else version.epoch
    return Operation(OpKind.MODIFY, xpath="/cib", xml=f'<cib admin_epoch="{version.admin_epoch}" epoch="{epoch}"/>')


class _AclFilteredCib:
    """The part of the CIB that the ACLs let one user read.

    An element is *unreadable* if the ACLs deny reading it, and *hidden* if they also deny reading all of its descendants. A
    method parameter named `original` is always an element of the unchanged, unfiltered CIB.
    """

    def __init__(self, root: Element, access: dict[Element, str], caller: Caller) -> None:
        self._root = root
        self._caller = caller
        self._unreadable = {element for element, kind in access.items() if kind == "deny"}
        self._hidden = set(self._unreadable)
        for element in access.keys() - self._unreadable:
            self._hidden.difference_update(element.iterancestors())
        self._sections = {root, *root, *root.iterfind("configuration/*")}

    def apply_to_filtered_copy(self, change: Change) -> tuple[Element, Version, bool]:
        """Apply the change to a copy of the CIB that contains only what the user may read.

        Return the copy's root element, its new version, and whether the change wrote to the configuration.
        """
        kinds = {operation.kind for operation in change.operations}
        root = copy.deepcopy(self._root)
        placeholders: list[Element] = []
        for real, element in list(zip(self._root.iter(), root.iter(), strict=True))[1:]:
            if real in self._unreadable:
                access_control_lists.remove_attributes_except_id(element)
            if real in self._hidden and real not in self._sections:
                placeholders.append(element)
        # The positions in a patchset refer to the CIB as the user saw it, without the elements that ACLs hide.
        # Remove the placeholders of the hidden elements, so that the positions match.
        if kinds == {OpKind.PATCH}:
            for element in placeholders:
                _detach(element)
            placeholders = []

        outcome = apply(Cib(root), change, is_accepted=True)
        for element in placeholders:
            was_targeted = element.getparent() is None
            was_deleted_with_ancestor = kinds == {OpKind.DELETE} and root not in element.iterancestors()
            if was_targeted or was_deleted_with_ancestor:
                raise permission_error(self._caller, "delete", element)
        changes_configuration = any(section not in ("cib", "status") for section in outcome.sections)
        return root, outcome.after, changes_configuration

    def apply_edits_to_unfiltered_element(self, original: Element, edited: Element, result: Element) -> None:
        """Apply the edits that an ACL-restricted user made to their filtered view of an element to the complete element.

        `original` is the complete, unchanged element. `edited` is the user's edited view of it. `result` is a copy of `original`,
        and receives the edits.
        """
        self._copy_attributes(original, edited, result)
        copies = dict(zip(original, result, strict=True))
        pairs, missing = paired_children(original, edited)
        for gone in missing:
            self._remove_visible_parts(gone, copies[gone])
        for child, wanted_child in pairs:
            if child is not None:
                self.apply_edits_to_unfiltered_element(child, wanted_child, copies[child])

        seen = [child for child, _ in pairs if child is not None and child not in self._hidden]
        if is_reordered(original, seen):
            _reorder_children(result, [copies[child] for child in seen])
        following: Element | None = None
        for child, wanted_child in reversed(pairs):
            if child is not None:
                following = copies[child]
                continue
            created = copy.deepcopy(wanted_child)
            if following is None:
                result.append(created)
            else:
                following.addprevious(created)
            following = created

    def _copy_attributes(self, original: Element, edited: Element, result: Element) -> None:
        given = dict(edited.items())
        if original is self._root:
            for name in (*VERSION_COUNTERS, *LAST_CHANGE_ATTRIBUTES):
                given.pop(name, None)
            given |= {name: value for name, value in original.items() if name in (*VERSION_COUNTERS, *LAST_CHANGE_ATTRIBUTES)}
        if original in self._unreadable:
            # Refuse any write to an element that the user may not read, even a write of the current value.
            # If writing the current value were allowed, the user could test whether a guessed password is right.
            if given.keys() - {"id"} and len(edited) == 0:
                raise permission_error(self._caller, "modify", original)
            given = dict(original.items()) | given
        for name in set(result.keys()) - given.keys():
            del result.attrib[name]
        for name, value in given.items():
            result.set(name, value)

    def _remove_visible_parts(self, original: Element, result: Element) -> None:
        """Delete an element on behalf of a user, but keep the parts of it that the ACLs hide from that user.

        `result` is the element to delete, and is a copy of `original`. A hidden element is kept whole. A section or attribute
        set with hidden descendants is kept, and loses only its visible parts.
        """
        if original in self._hidden:
            return
        if is_section_or_attribute_set(original) and not self._hidden.isdisjoint(original.iter()):
            for child, result_child in list(zip(original, result, strict=True)):
                self._remove_visible_parts(child, result_child)
            return
        _detach(result)


def _detach(element: Element) -> None:
    parent = element.getparent()
    if parent is not None:
        parent.remove(element)


def _reorder_children(parent: Element, children: list[Element]) -> None:
    """Rearrange `children` within `parent` into the order of the list, reusing the positions that they occupy now."""
    moved = set(children)
    upcoming = iter(children)
    parent[:] = [next(upcoming) if child in moved else child for child in parent]


# ---- operations that turn one document into another -----------------------------------------------------------------------


def _operations_from_whole_cib_diff(old: Element, new: Element) -> Iterator[Operation]:
    if set(old.keys()) - set(new.keys()):  # Only replacing the whole document can remove an attribute of the root element.
        document = Cib(new).xml_without_status().decode()
        yield Operation(OpKind.REPLACE, xml=document, force=True)
        yield from _operations_from_element_diff(Cib(old).status, Cib(new).status, "/cib/status")
        return
    yield from _operations_from_attribute_diff(old, new, "/cib")
    for section in ("configuration", "status"):
        (old_section,) = old.findall(section)
        (new_section,) = new.findall(section)
        yield from _operations_from_element_diff(old_section, new_section, f"/cib/{section}")


def _operations_from_element_diff(old: Element, new: Element, path: str) -> list[Operation]:
    """Return the CIB operations that turn `old`, the element at the XPath `path`, into `new`.

    The operations write as little as possible, so that they do not overwrite status changes made in the meantime.
    """
    if compact_xml(old) == compact_xml(new):
        return []
    replacement = [Operation(OpKind.REPLACE, xpath=path, xml=compact_xml(new).decode())]
    if not _can_update_in_place(old, new, path):
        return replacement

    pairs, deleted = paired_children(old, new)
    operations = _operations_from_attribute_diff(old, new, path)
    operations += [Operation(OpKind.DELETE, xpath=path + _xpath_step(child)) for child in deleted]
    for child, new_child in pairs:
        if child is None:
            operations.append(Operation(OpKind.CREATE, xpath=path, xml=compact_xml(new_child).decode()))
        else:
            operations += _operations_from_element_diff(child, new_child, path + _xpath_step(child))
    if len(operations) > OPERATIONS_PER_ELEMENT_MAX and path.startswith("/cib/configuration"):
        return replacement
    return operations


def _can_update_in_place(old: Element, new: Element, path: str) -> bool:
    """Return True if `old` can be turned into `new` by small edits, without replacing the whole element.

    The possible edits are to set attributes, and to edit, delete and append children.
    """
    if set(old.keys()) - set(new.keys()):
        return False
    # A MODIFY operation would read a value such as `epoch++` as an increment, so it cannot set this value.
    if any(value.startswith(f"{name}+") for name, value in new.items()):
        return False
    if not (_children_have_unique_xpaths(old, path) and _children_have_unique_xpaths(new, path)):
        return False
    old_steps = [_xpath_step(child) for child in old]
    new_steps = [_xpath_step(child) for child in new]
    remaining = set(new_steps)
    kept = [step for step in old_steps if step in remaining]
    return new_steps[: len(kept)] == kept


def _children_have_unique_xpaths(parent: Element, path: str) -> bool:
    """Return True if each child of `parent` can be selected by an XPath step that matches none of its siblings."""
    steps = {_xpath_step(child) for child in parent}
    tags_with_id = {child.tag for child in parent if child.get("id") is not None}
    return (
        len(steps) == len(parent)
        and all(len(path + step) <= XPATH_CHARS_MAX for step in steps)
        and all(child.tag not in tags_with_id for child in parent if child.get("id") is None)
        and all(child.get("id") != "" and "'" not in child.get("id", "") and tag_name(child).isascii() for child in parent)
    )


def _xpath_step(element: Element) -> str:
    own = element.get("id")
    return f"/{tag_name(element)}" if own is None else f"/{tag_name(element)}[@id='{own}']"


def _operations_from_attribute_diff(old: Element, new: Element, path: str) -> list[Operation]:
    changed = {name: value for name, value in new.items() if old.get(name) != value}
    if not changed:
        return []
    return [Operation(OpKind.MODIFY, xpath=path, xml=compact_xml(etree.Element(new.tag, changed)).decode())]
