"""Access rules (ACLs) in the CIB: what a user may read, and whether a change is allowed.

With `enable-acl=true` everybody but root and hacluster sees and changes only what the `acls` section grants: an `acl_target`
names a user, an `acl_group` a group of the system, their roles hold permissions (read, write or deny) on the elements that an
XPath, an id or an element's name selects (Pacemaker Explained, "Access Control Lists"). A permission holds for all that is
inside, until a nearer one overrides it; on the same element a denial wins; what nothing grants is denied.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass
from standfast.base.report import Refused
from standfast.cib.cib_document import COUNTERS, WRITTEN_ATTRIBUTES, Cib
from standfast.cib.element_lookup import attribute_value
from standfast.cib.refusal import Exit, refused

PRIVILEGED = ("root", "hacluster")
NEUTRAL = frozenset((*COUNTERS, *WRITTEN_ATTRIBUTES, "crm_feature_set", "have-quorum", "dc-uuid"))
"""Attributes of the root that the cluster writes itself with each change."""

Marks = dict[Element, set[str]]
"""Element -> the permissions that select it."""


@dataclass(frozen=True, slots=True)
class Caller:
    """A user of the system and the groups that he is in."""

    user: str
    groups: tuple[str, ...] = ()


def is_restricted(root: Element, caller: Caller) -> bool:
    """Whether the rules apply to this caller at all."""
    if not caller.user or caller.user in PRIVILEGED:
        return False
    return is_true(attribute_value(root, "crm_config", "enable-acl") or "false")


def visible(cib: Cib, caller: Caller) -> Cib:
    """The document as the caller may see it. Raises Refused (4) when that is nothing."""
    if not is_restricted(cib.root, caller):
        return cib
    root = readable(cib.root, caller)
    if root is None:
        raise refused(
            "denied", Exit.PRIVILEGES, "Permission denied", f"the cluster's access rules let {caller.user} read nothing"
        )
    return Cib(root)


def check_change_of(before: Cib, after: Cib, caller: Caller) -> None:
    """Raises Refused (4) when the caller may not turn one document into the other."""
    if not is_restricted(before.root, caller):
        return
    permissions = _permissions(before.root, caller)
    if not permissions:
        raise _denied(caller, "change", before.root)
    old_marks, new_marks = _marks(before.root, permissions), _marks(after.root, permissions)
    for verb, element in _changes(before.root, after.root):
        is_new = verb == "create"
        if not (is_new and _is_frame(element)) and not _may_write(element, new_marks if is_new else old_marks):
            raise _denied(caller, verb, element)


def readable(root: Element, caller: Caller) -> Element | None:
    """A copy of the document with what the caller may read; None for nothing. An element that is not readable, with something
    inside that is, keeps its id alone."""
    twin = copy.deepcopy(root)
    return twin if _trim(twin, _marks(twin, _permissions(root, caller)), may=False) else None


def access_of(root: Element, caller: Caller) -> dict[Element, str]:
    """For each element what the caller may do there: write, read or deny."""
    marks = _marks(root, _permissions(root, caller))
    found: dict[Element, str] = {}
    for element in root.iter(etree.Element):
        parent = element.getparent()
        inherited = found[parent] if parent is not None else "deny"
        own = marks.get(element, set())
        found[element] = next((kind for kind in ("deny", "write", "read") if kind in own), inherited)
    return found


# ---- permissions --------------------------------------------------------------------------------------------------------


def _permissions(root: Element, caller: Caller) -> list[tuple[str, str]]:
    """(kind, XPath) of all that the caller's roles hold, in order."""
    section = root.find("configuration/acls")
    if section is None:
        return []
    roles = {role.get("id"): role for role in section.iterchildren("acl_role")}
    found: list[tuple[str, str]] = []
    for holder in section.iterchildren("acl_target", "acl_group"):
        name = holder.get("name") or holder.get("id")
        if name != caller.user if holder.tag == "acl_target" else name not in caller.groups:
            continue
        for child in holder:
            role = roles.get(child.get("id")) if child.tag == "role" else holder
            found += [_permission(item) for item in role.iterchildren("acl_permission")] if role is not None else []
    return found


def _permission(item: Element) -> tuple[str, str]:
    path = item.get("xpath")
    if path is None:
        own, attribute = item.get("reference"), item.get("attribute")
        tests = [f"@id='{own}'"] if own is not None else []
        tests += [f"@{attribute}"] if attribute is not None else []
        path = f"//{item.get('object-type') or '*'}" + (f"[{' and '.join(tests)}]" if tests else "")
    return item.get("kind", "deny"), path


def _marks(root: Element, permissions: list[tuple[str, str]]) -> Marks:
    """A path that leads to an attribute means its element, one that leads to the document its outermost element. One that is no
    XPath selects nothing: then nothing is granted by it."""
    marks: Marks = {}
    for kind, path in permissions:
        try:
            found = root.getroottree().xpath(path)
        except etree.XPathError:
            continue
        for item in found if isinstance(found, list) else ():
            element = item if isinstance(item, etree._Element) else getattr(item, "getparent", lambda: None)()  # noqa: SLF001
            marks.setdefault(root if element is None else element, set()).add(kind)
    return marks


# ---- reading ------------------------------------------------------------------------------------------------------------


def _trim(element: Element, marks: Marks, *, may: bool) -> bool:
    """Take away what may not be read; whether anything is left. `may` is what holds for the parent."""
    own = marks.get(element)
    if own:
        may = "deny" not in own
    left = [child for child in element if _trim(child, marks, may=may)]
    for child in element:
        if child not in left:
            element.remove(child)
    if not may:
        for name in [name for name in element.attrib if name != "id"]:
            del element.attrib[name]
    return may or bool(left)


# ---- writing ------------------------------------------------------------------------------------------------------------


def _may_write(element: Element, marks: Marks) -> bool:
    for place in (element, *element.iterancestors()):
        own = marks.get(place, set())
        if "deny" in own:
            return False
        if "write" in own:
            return True
    return False


def _is_frame(element: Element) -> bool:
    """An element that only holds others: it may be made by anybody, but not among the rules themselves."""
    return set(element.attrib) <= {"id"} and all(place.tag != "acls" for place in element.iterancestors())


def _changes(old: Element, new: Element) -> Iterator[tuple[str, Element]]:
    """(create | delete | modify, element) for each difference, by name and id."""
    ignored = NEUTRAL if new.getparent() is None else frozenset[str]()
    if {k: v for k, v in old.items() if k not in ignored} != {k: v for k, v in new.items() if k not in ignored}:
        yield "modify", old
    waiting: dict[tuple[object, str | None], list[Element]] = {}
    for child in old:
        waiting.setdefault((child.tag, child.get("id")), []).append(child)
    for child in new:
        same = waiting.get((child.tag, child.get("id")))
        if same:
            yield from _changes(same.pop(0), child)
        else:
            yield from (("create", element) for element in child.iter())
    for gone in waiting.values():
        yield from (("delete", element) for element in gone)


def _denied(caller: Caller, verb: str, element: Element) -> Refused:
    own = element.get("id")
    what = f"<{element.tag!s}>" if own is None else f"<{element.tag!s} id={own!r}>"
    why = f"the cluster's access rules do not let {caller.user} {verb} {what}"
    remedy = "ask an administrator: crm configure show type:role type:acl_target"
    return refused("denied", Exit.PRIVILEGES, "Permission denied", why, remedy)
