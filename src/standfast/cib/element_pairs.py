"""Matches the children of two versions of a CIB element, to find what was created, deleted or reordered."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from lxml.etree import _Element as Element

_RESOURCE_TAGS = frozenset(("primitive", "group", "clone", "master", "bundle"))


def paired_children(old: Element, new: Element) -> tuple[list[tuple[Element | None, Element]], list[Element]]:
    """Match the children of two versions of an element by tag and id, and return (pairs, deleted children).

    Each pair is (old child, new child), in the new order. The old child is None if the new one was created.
    """
    waiting: dict[tuple[object, str | None], deque[Element]] = {}
    for child in old:
        waiting.setdefault((child.tag, child.get("id")), deque()).append(child)
    pairs: list[tuple[Element | None, Element]] = []
    for child in new:
        same = waiting.get((child.tag, child.get("id")))
        pairs.append((same.popleft() if same else None, child))
    return pairs, [child for same in waiting.values() for child in same]


def is_reordered(parent: Element, children: Sequence[Element]) -> bool:
    """Return True if `children` are not in the order that they have in `parent`.

    Order matters only among resources, and among other elements with the same tag. Other differences in order are ignored.
    """
    positions = {child: position for position, child in enumerate(parent)}
    latest: dict[object, int] = {}
    for child in children:
        kind = "resource" if child.tag in _RESOURCE_TAGS else child.tag
        if positions[child] < latest.get(kind, -1):
            return True
        latest[kind] = positions[child]
    return False
