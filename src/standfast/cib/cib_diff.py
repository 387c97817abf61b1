"""Create and apply patchsets in Pacemaker's format (`<diff format="2">`).

A patchset has a source version, a target version, the target's digest, and a list of changes by path: `create` (the
parent's path, a position and the element), `modify` (the new attributes), `move` (to a position) and `delete`. Children are
paired by tag and id. A path consists of tags, with `[@id='...']` for elements that have an id (lib/common/patchset.c and
xml.c in Pacemaker 3).

Each new patchset is verified by applying it. If the result differs, the fallback is a patchset that replaces all
children of the root. This happens if paths are ambiguous (siblings with the same tag and no id, or an id that contains a
quote), or if the format's move rules cannot reproduce a reordering.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.report import Refused
from standfast.cib.cib_document import (
    VERSION_COUNTERS,
    CibTransaction,
    Version,
    compact_xml,
    is_valid_version_counter,
    pacemaker_digest,
    version_of,
)
from standfast.cib.element_lookup import tag_name
from standfast.cib.refusal import CibExitCode, refused

_PATH_STEP = re.compile(r"/([A-Za-z_][\w.-]*)(?:\[@id='([^'/]*)'\])?")
PATH_STEPS_MAX = 64


class AttributeOrderHandling(Enum):
    """How a patchset treats an element whose XML attributes have been reordered.

    IGNORED records no change. KEPT records a `modify` change. LISTED also names each moved attribute in that change.
    """

    IGNORED = "ignored"
    KEPT = "kept"
    LISTED = "listed"


# ---- creating patchsets ---------------------------------------------------------------------------------------------


def make_patchset_between_elements(before: Element, after: Element, *, with_digest: bool) -> Element | None:
    """Return the `<diff>` between any two elements with the same tag, or None if they are equal."""
    if compact_xml(before) == compact_xml(after):
        return None
    # For a whole CIB, first try a patchset that ignores the order of XML attributes, as Pacemaker does.
    # If applying that patchset does not give exactly the new CIB, try one that also records the attribute order.
    ways = (AttributeOrderHandling.IGNORED, AttributeOrderHandling.KEPT) if with_digest else (AttributeOrderHandling.LISTED,)
    for order in ways:
        patchset = _empty_patchset(before, after, with_digest=with_digest)
        patchset.extend(
            [*_changes_for_deleted_elements(before, after), *_changes_for_new_and_kept_elements(before, after, order)]
        )
        if _patchset_reproduces_target(before, after, patchset):
            return patchset
    patchset = _empty_patchset(before, after, with_digest=with_digest)
    patchset.extend(_changes_replacing_all_children(before, after))
    return patchset


def _empty_patchset(before: Element, after: Element, *, with_digest: bool) -> Element:
    patchset = etree.Element("diff", {"format": "2"})
    if with_digest:
        patchset.set("digest", pacemaker_digest(after))
    version = etree.SubElement(patchset, "version")
    for tag, root in (("source", before), ("target", after)):
        etree.SubElement(version, tag, {name: root.get(name, "0") for name in VERSION_COUNTERS})
    return patchset


def _changes_for_deleted_elements(old: Element, new: Element) -> Iterator[Element]:
    """Yield a `delete` change for each descendant of `old` that is missing from `new`, in the old document's order."""
    lasting = {match: child for child, match in _map_new_children_to_old(old, new).items()}
    for child in old:
        if child in lasting:
            yield from _changes_for_deleted_elements(child, lasting[child])
        else:
            yield _new_change_element("delete", _path_of_element(child))


def _changes_for_new_and_kept_elements(old: Element, new: Element, order: AttributeOrderHandling) -> Iterator[Element]:
    """Yield the `create`, `modify` and `move` changes from `old` to `new`, in the new document's order."""
    if old.items() != new.items() and (order is not AttributeOrderHandling.IGNORED or dict(old.items()) != dict(new.items())):
        yield _build_modify_change_element(old, new, order)
    pairs = _map_new_children_to_old(old, new)
    moved = _moved_children(list(old), list(new), pairs)
    for position, child in enumerate(new):
        match = pairs.get(child)
        if match is None:
            change = _new_change_element("create", _path_of_element(new), position)
            change.append(copy.deepcopy(child))
            yield change
            continue
        yield from _changes_for_new_and_kept_elements(match, child, order)
        if child in moved:
            yield _new_change_element("move", _path_of_element(child), position)


def _map_new_children_to_old(old: Element, new: Element) -> dict[Element, Element]:
    """Map each child of `new` to the child of `old` with the same tag and id."""
    waiting: dict[tuple[object, str | None], list[Element]] = {}
    for child in new:
        waiting.setdefault((child.tag, child.get("id")), []).append(child)
    pairs: dict[Element, Element] = {}
    for child in old:
        candidates = waiting.get((child.tag, child.get("id")))
        if candidates:
            pairs[candidates.pop(0)] = child
    return pairs


def _moved_children(old: list[Element], new: list[Element], pairs: dict[Element, Element]) -> dict[Element, None]:
    """Return the children in `new` that need a `move` change in the patchset, because their position has changed.

    `pairs` maps each child in `new` to its counterpart in `old`. The algorithm is Pacemaker's mark_child_moved. A child that
    has moved is skipped in one of the two lists, so that its move does not make the later children count as moved.
    """
    order = [pairs[child] for child in new if child in pairs]
    kept = dict.fromkeys(order)
    if order == [child for child in old if child in kept]:
        return {}

    moved: dict[Element, None] = {}
    old_skipped = {child: child not in kept for child in old}
    new_position = 0
    for child in new:
        match = pairs.get(child)
        if match is None:
            continue
        old_position = sum(1 for sibling in old[: old.index(match)] if not old_skipped[sibling])
        if old_position == new_position:
            new_position += 1
            continue
        moved[child] = None
        if old_position > new_position:
            old_skipped[match] = True
            new_position += 1

    return moved


def _build_modify_change_element(
    old: Element, new: Element, order: AttributeOrderHandling = AttributeOrderHandling.KEPT
) -> Element:
    change = _new_change_element("modify", _path_of_element(new))
    changes = etree.SubElement(change, "change-list")
    moved = _reordered_attribute_names(old.items(), new.items()) if order is AttributeOrderHandling.LISTED else frozenset()
    for name, value in new.items():
        if old.get(name) != value or name in moved:
            etree.SubElement(changes, "change-attr", {"name": name, "operation": "set", "value": value})
    for name in old.keys():  # noqa: SIM118 -- an Element iterates over its children
        if new.get(name) is None:
            etree.SubElement(changes, "change-attr", {"name": name, "operation": "unset"})
    result = etree.SubElement(change, "change-result")
    etree.SubElement(result, tag_name(new), dict(new.items()))
    return change


def _reordered_attribute_names(old: list[tuple[str, str]], new: list[tuple[str, str]]) -> frozenset[str]:
    """Return the attributes whose value is unchanged but whose position differs (Pacemaker's mark_attr_moved)."""
    new_values = dict(new)
    old_skipped: set[str] = set()
    new_skipped: set[str] = set()
    for at, (name, value) in enumerate(old):
        if new_values.get(name) != value:
            continue
        new_at = list(new_values).index(name)
        old_position = sum(1 for other, _ in old[:at] if other not in old_skipped)
        new_position = sum(1 for other, _ in new[:new_at] if other not in new_skipped)
        if old_position > new_position:
            old_skipped.add(name)
        elif old_position < new_position:
            new_skipped.add(name)
    return frozenset(old_skipped | new_skipped)


def _new_change_element(operation: str, path: str, position: int | None = None) -> Element:
    change = etree.Element("change", {"operation": operation, "path": path})
    if position is not None:
        change.set("position", str(position))
    return change


def _path_of_element(element: Element) -> str:
    steps = []
    for step in [element, *element.iterancestors()]:
        own = step.get("id")
        steps.append(f"/{tag_name(step)}" if own is None else f"/{tag_name(step)}[@id='{own}']")
    return "".join(reversed(steps))


def _changes_replacing_all_children(before: Element, after: Element) -> list[Element]:
    """Return changes that update the root's attributes, and delete and recreate all of its children."""
    changes: list[Element] = [_new_change_element("delete", _path_of_element(child)) for child in before]
    if before.items() != after.items():
        changes.append(_build_modify_change_element(before, after))
    for position, child in enumerate(after):
        change = _new_change_element("create", f"/{tag_name(before)}", position)
        change.append(copy.deepcopy(child))
        changes.append(change)
    return changes


def _patchset_reproduces_target(before: Element, after: Element, patchset: Element) -> bool:
    trial = copy.deepcopy(before)
    try:
        _apply_changes(trial, CibTransaction(trial), patchset)
    except Refused:
        return False
    return compact_xml(trial) == compact_xml(after)


# ---- applying -------------------------------------------------------------------------------------------------------


class _DeferredCreateOrMove(NamedTuple):
    """A `create` or `move` change of a patchset, which must wait until all deletions and modifications have been applied.

    The waiting changes are then applied in order of position.
    """

    position: int
    target: Element
    child: Element | None


def apply_patchset(root: Element, edit: CibTransaction, patchset: Element) -> None:
    """Apply a parsed `<diff>` to the document. If this raises Refused, the caller must roll `edit` back.

    The exit code is 65 if the patchset is invalid or does not fit, 103 if it starts from another version, and 104 if the
    result does not match its digest.
    """
    _check_patchset_format(patchset)
    _check_patchset_fits_cib_version(root, patchset)
    _apply_changes(root, edit, patchset)
    digest = patchset.get("digest")
    if digest is not None and digest.lower() != pacemaker_digest(root):
        raise refused(
            "digest-mismatch", CibExitCode.DIGEST, "the patched document is not the one that the patchset was made for",
            f"its digest is {pacemaker_digest(root)}, not {digest[:64]}", "recreate the patchset from the current document",
        )  # fmt: skip


def patch_element(root: Element, patchset: Element, *, check: bool) -> None:
    """Apply a `<diff>` to any element in place. On failure, roll back and raise Refused.

    Versions and digest are verified only if `check` is true.
    """
    edit = CibTransaction(root)
    try:
        if check:
            _check_version_increases(patchset)
            apply_patchset(root, edit, patchset)
        else:
            _check_patchset_format(patchset)
            _apply_changes(root, edit, patchset)
    except Refused:
        edit.rollback()
        raise


def _check_version_increases(patchset: Element) -> None:
    """Raise Refused if the patchset is stale, that is, if it raises none of admin_epoch, epoch and num_updates."""
    source = patchset.find("version/source")
    target = patchset.find("version/target")
    if source is None or target is None:
        return
    before = _parse_version_attributes(source)
    after = _parse_version_attributes(target)
    if not any(getattr(after, name) > getattr(before, name) for name in VERSION_COUNTERS):
        raise refused(
            "old-version", CibExitCode.OLD, "the patchset does not raise the version", "", "raise epoch, or apply it without -c"
        )


def _check_patchset_format(patchset: Element) -> None:
    if patchset.tag != "diff" or patchset.get("format") != "2":
        raise _bad_patchset_error("not a patchset of format 2", 'it must be <diff format="2">')


def _apply_changes(root: Element, edit: CibTransaction, patchset: Element) -> None:
    """Apply the changes in a patchset in Pacemaker's order: deletions and modifications first, then creations and moves."""
    late: list[_DeferredCreateOrMove] = []
    for change in patchset:
        if change.tag == "version":
            continue
        if change.tag != "change":
            raise _bad_patchset_error(f"<{tag_name(change)}> in a patchset")
        _apply_patchset_change(root, edit, change, late)
    for item in sorted(late, key=lambda item: item.position):
        if item.child is not None:
            edit.insert(item.target, item.position, copy.deepcopy(item.child))
            continue
        parent = item.target.getparent()
        assert parent is not None
        edit.remove(item.target)
        edit.insert(parent, item.position, item.target)


def target_version(patchset: Element) -> Version | None:
    """Return the patchset's target version, or None if it has none."""
    target = patchset.find("version/target")
    return None if target is None else _parse_version_attributes(target)


def _apply_patchset_change(
    root: Element, edit: CibTransaction, change: Element, deferred_changes: list[_DeferredCreateOrMove]
) -> None:
    operation = change.get("operation")
    path = change.get("path", "")
    target = _find_element_by_path(root, path)
    if operation == "delete":
        if target is root:
            raise _bad_patchset_error("a patchset cannot delete the whole document")
        if target is not None:
            edit.remove(target)
        return
    if target is None:
        raise _bad_patchset_error(f"nothing at {path[:200]} to {operation}", "recreate the patchset from the current document")

    if operation == "modify":
        result = change.find("change-result")
        if result is None or len(result) != 1 or result[0].tag != target.tag:
            raise _bad_patchset_error(f"a modify of {path[:200]} without its result")
        edit.replace_all_attributes(target, result[0].items())
    elif operation == "create":
        if len(change) != 1:
            raise _bad_patchset_error(f"a create at {path[:200]} of {len(change)} elements", "one is allowed")
        deferred_changes.append(_DeferredCreateOrMove(_parse_change_position(change), target, change[0]))
    elif operation == "move" and target is not root:
        deferred_changes.append(_DeferredCreateOrMove(_parse_change_position(change), target, None))
        parent = target.getparent()
        assert parent is not None
        edit.remove(target)  # Put the element at the end of its parent for now. It gets its final position later.
        edit.append(parent, target)
    else:
        raise _bad_patchset_error(f"unknown operation {operation!r}")


def _find_element_by_path(root: Element, path: str) -> Element | None:
    """Return the first element at a path such as `/cib/configuration/nodes/node[@id='1']`, or None."""
    at = 0
    place = None
    for _ in range(PATH_STEPS_MAX):
        step = _PATH_STEP.match(path, at)
        if step is None:
            raise _bad_patchset_error(f"path {path[:200]!r} not understood at column {at + 1}")
        tag, own = step.groups()
        level = [root] if place is None else place.iterchildren(tag)
        place = next((e for e in level if e.tag == tag and (own is None or e.get("id") == own)), None)
        at = step.end()
        if place is None or at == len(path):
            return place
    raise _bad_patchset_error(f"a path of more than {PATH_STEPS_MAX} steps")


def _check_patchset_fits_cib_version(root: Element, patchset: Element) -> None:
    """Raise Refused unless the patchset starts from the current version and its target version is not older.

    An equal target version is accepted, because crm_diff produces one for a hand-edited file. The version is then incremented
    when the change is applied.
    """
    current = version_of(root)
    source = patchset.find("version/source")
    if source is not None and _parse_version_attributes(source) != current:
        raise refused(
            "old", CibExitCode.OLD, f"the patchset starts from {_parse_version_attributes(source)}, the CIB is at {current}", "",
            "recreate the patchset from the current document",
        )  # fmt: skip
    target = target_version(patchset)
    if target is not None and target < current:
        raise refused("old", CibExitCode.OLD, f"the patchset leads to {target}, the CIB is at {current} already")


def _parse_version_attributes(element: Element) -> Version:
    numbers = [element.get(name, "") for name in VERSION_COUNTERS]
    if not all(is_valid_version_counter(number) for number in numbers):
        raise _bad_patchset_error(f"<{tag_name(element)}> without three version numbers")
    return Version(*(int(number) for number in numbers))


def _parse_change_position(change: Element) -> int:
    text = change.get("position", "0")
    if not is_valid_version_counter(text):
        raise _bad_patchset_error(f"position {text[:40]!r} is not a number")
    return int(text)


def _bad_patchset_error(message: str, remedy: str = "") -> Refused:
    return refused("bad-patchset", CibExitCode.DATA, message, "", remedy)
