"""Access control lists (ACLs) in the CIB: which elements a user may read, and whether a change is allowed.

With `enable-acl=true`, every user except root and hacluster can see and change only what the `acls` section grants. An
`acl_target` names a user, and an `acl_group` names a system group. Their roles hold permissions (read, write or deny) on
elements selected by XPath, id or tag (Pacemaker Explained, "Access Control Lists").

A permission applies to all descendants of the element, unless a nearer permission overrides it. On the same element, deny
wins. Access is denied by default.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass
from standfast.base.report import Refused
from standfast.cib.cib_document import SCHEMA_ATTRIBUTES, VERSION_COUNTERS, Cib
from standfast.cib.element_lookup import option_value_in_section
from standfast.cib.element_pairs import is_reordered, paired_children
from standfast.cib.refusal import CibExitCode, refused

PRIVILEGED_USERS = ("root", "hacluster")
_SECTION_AND_SET_TAGS = frozenset((
    "instance_attributes", "meta_attributes", "utilization", "operations", "cluster_property_set",
    "crm_config", "nodes", "resources", "constraints", "rsc_defaults", "op_defaults", "tags", "alerts", "fencing-topology",
    "configuration", "transient_attributes", "lrm", "lrm_resources", "tickets",
))  # fmt: skip

PermissionsByElement = dict[Element, set[str]]
"""Maps each element to the kinds of permission (read, write, deny) that select it."""


@dataclass(frozen=True, slots=True)
class Caller:
    """The system user who makes a request, and that user's groups."""

    user: str
    groups: tuple[str, ...] = ()


def is_restricted_by_acls(root: Element, caller: Caller) -> bool:
    """Return True if ACLs are enabled and the caller is not a privileged user."""
    if not caller.user or caller.user in PRIVILEGED_USERS:
        return False
    return is_true(option_value_in_section(root, "crm_config", "enable-acl") or "false")


def cib_visible_to_caller(cib: Cib, caller: Caller) -> Cib:
    """Return the part of the CIB that the caller may read. Raise Refused (exit code 4) if the caller may read nothing."""
    if not is_restricted_by_acls(cib.root, caller):
        return cib
    root = copy_of_readable_elements(cib.root, caller)
    if root is None:
        raise refused(
            "denied", CibExitCode.PRIVILEGES, "Permission denied", f"the cluster's access rules let {caller.user} read nothing"
        )
    return Cib(root)


def check_write_access(before: Cib, after: Cib, caller: Caller) -> None:
    """Raise Refused (exit code 4) unless the caller may write every element that differs between `before` and `after`.

    A deleted element must be writable before the change, a created one after it, and a modified one both before and after. To
    reorder children is to modify their parent.
    """
    if not is_restricted_by_acls(before.root, caller):
        return
    permissions = _permissions_of_caller(before.root, caller)
    if not permissions:
        raise permission_error(caller, "change", before.root)
    old_access = _effective_access_by_element(before.root, permissions)
    new_access = _effective_access_by_element(after.root, permissions)
    for old, new in _changed_elements(before.root, after.root):
        if old is not None and new is not None:
            if old_access[old] != "write" or new_access[new] != "write":
                raise permission_error(caller, "modify", old)
        elif old is not None:
            _check_subtree_write_access(old, old_access, caller, "delete")
        elif new is not None:
            _check_subtree_write_access(new, new_access, caller, "create")


def copy_of_readable_elements(root: Element, caller: Caller) -> Element | None:
    """Return a copy of the document with only the elements that the caller may read, or None if there are none.

    An unreadable element with a readable descendant is kept, but loses all attributes except its id.
    """
    twin = copy.deepcopy(root)
    return (
        twin
        if _remove_unreadable(twin, _direct_permissions_by_element(twin, _permissions_of_caller(root, caller)), may=False)
        else None
    )


def access_levels_of_caller(root: Element, caller: Caller) -> dict[Element, str]:
    """Return the caller's access to each element: write, read or deny."""
    return _effective_access_by_element(root, _permissions_of_caller(root, caller))


def _effective_access_by_element(root: Element, permissions: list[tuple[str, str]]) -> dict[Element, str]:
    marks = _direct_permissions_by_element(root, permissions)
    found: dict[Element, str] = {}
    for element in root.iter(etree.Element):
        parent = element.getparent()
        inherited = found[parent] if parent is not None else "deny"
        own = marks.get(element, set())
        found[element] = next((kind for kind in ("deny", "write", "read") if kind in own), inherited)
    return found


# ---- permissions --------------------------------------------------------------------------------------------------------


def _permissions_of_caller(root: Element, caller: Caller) -> list[tuple[str, str]]:
    """Return (kind, XPath) for each permission in the caller's roles, in document order."""
    section = root.find("configuration/acls")
    if section is None:
        return []
    roles = {role.get("id"): role for role in section.iterchildren("acl_role")}
    found: list[tuple[str, str]] = []
    for holder in section.iterchildren("acl_target", "acl_group"):
        name = holder.get("name") or holder.get("id")
        if holder.tag == "acl_target" and name != caller.user:
            continue
        if holder.tag == "acl_group" and name not in caller.groups:
            continue
        for child in holder:
            role: Element | None = holder
            if child.tag == "role":
                role = roles.get(child.get("id"))
            if role is not None:
                found += [_permission_kind_and_xpath(item) for item in role.iterchildren("acl_permission")]
    return found


def _permission_kind_and_xpath(permission: Element) -> tuple[str, str]:
    path = permission.get("xpath")
    if path is None:
        own = permission.get("reference")
        attribute = permission.get("attribute")
        tests = []
        if own is not None:
            tests.append(f"@id='{own}'")
        if attribute is not None:
            tests.append(f"@{attribute}")
        path = f"//{permission.get('object-type') or '*'}"
        if tests:
            path += f"[{' and '.join(tests)}]"
    return permission.get("kind", "deny"), path


def _direct_permissions_by_element(root: Element, permissions: list[tuple[str, str]]) -> PermissionsByElement:
    """Evaluate each permission's XPath, and return the permissions that select each element.

    An XPath that selects an attribute applies to its element, and one that selects the document applies to the root. An
    invalid XPath selects nothing, so it grants nothing.
    """
    marks: PermissionsByElement = {}
    for kind, path in permissions:
        try:
            found = root.getroottree().xpath(path)
        except etree.XPathError:
            continue
        if not isinstance(found, list):
            continue
        for item in found:
            element = item if isinstance(item, etree._Element) else getattr(item, "getparent", lambda: None)()  # noqa: SLF001
            marks.setdefault(root if element is None else element, set()).add(kind)
    return marks


# ---- reading ------------------------------------------------------------------------------------------------------------


def _remove_unreadable(element: Element, permissions_by_element: PermissionsByElement, *, may: bool) -> bool:
    """Remove the unreadable parts of `element`, and return True if anything is left. `may` is True if the parent is readable."""
    own = permissions_by_element.get(element)
    if own:
        may = "deny" not in own
    for child in list(element):
        if not _remove_unreadable(child, permissions_by_element, may=may):
            element.remove(child)
    if not may:
        remove_attributes_except_id(element)
    return may or len(element) > 0


def remove_attributes_except_id(element: Element) -> None:
    """Remove all of the element's attributes except its id.

    The root element keeps its version and schema, because tools need them to make a change.
    """
    kept = (*VERSION_COUNTERS, *SCHEMA_ATTRIBUTES) if element.getparent() is None else ("id",)
    for name in [name for name in element.attrib if name not in kept]:
        del element.attrib[name]


# ---- writing ------------------------------------------------------------------------------------------------------------


def _check_subtree_write_access(subtree_root: Element, access: dict[Element, str], caller: Caller, verb: str) -> None:
    """Raise Refused unless the caller may create or delete `subtree_root` and all of its descendants.

    A section or attribute set needs no permission of its own if it is created or deleted together with its children. Otherwise
    a user who may only write `target-role` could not set it on a resource without meta attributes.
    """
    for element in subtree_root.iter():
        only_holds_children = is_section_or_attribute_set(element) and len(element) > 0
        if not only_holds_children and access[element] != "write":
            raise permission_error(caller, verb, element)


def is_section_or_attribute_set(element: Element) -> bool:
    """Return True if the element is a section or attribute set that only holds children, with no attribute besides its id."""
    return element.tag in _SECTION_AND_SET_TAGS and set(element.keys()) <= {"id"}


def _changed_elements(old: Element, new: Element) -> Iterator[tuple[Element | None, Element | None]]:
    """Yield (old, new) for each modified element, (None, new) for a created subtree, and (old, None) for a deleted one."""
    pairs, deleted = paired_children(old, new)
    kept = [child for child, _ in pairs if child is not None]
    if dict(old.items()) != dict(new.items()) or is_reordered(old, kept):
        yield old, new
    for child, new_child in pairs:
        if child is None:
            yield None, new_child
        else:
            yield from _changed_elements(child, new_child)
    for child in deleted:
        yield child, None


def permission_error(caller: Caller, verb: str, element: Element) -> Refused:
    """Return the "Permission denied" error for an element. `verb` is the denied action, such as "create" or "delete"."""
    own = element.get("id")
    what = f"<{element.tag!s}>" if own is None else f"<{element.tag!s} id={own!r}>"
    why = f"the cluster's access rules do not let {caller.user} {verb} {what}"
    remedy = "ask an administrator: crm configure show type:role type:acl_target"
    return refused("denied", CibExitCode.PRIVILEGES, "Permission denied", why, remedy)
