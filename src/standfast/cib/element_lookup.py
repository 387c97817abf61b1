"""Small queries on a CIB, so that no other package needs an XPath. `root` is a `cib` element, and is never changed."""

from __future__ import annotations

import re

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.primitive_settings import values_of, without_rules

_BY_ID = etree.XPath("/cib/configuration//*[@id=$id]", regexp=False)
FIRST_SET = "cib-bootstrap-options"
"""The set of cluster options that comes before all others, whatever their scores (Pacemaker's unpack_nvpair_blocks)."""


def find_by_id(root: Element, own: str) -> Element | None:
    """The configuration's element with this id (nodes have ids of their own kind: see `node`)."""
    found = _BY_ID(root, id=own)
    assert isinstance(found, list)
    return next(
        (item for item in found if isinstance(item, type(root)) and item.tag not in {"node", "obj_ref", "resource_ref"}), None
    )


def nvpair_value(holder: Element, name: str) -> str | None:
    """The value of a name in the nvpair sets that are children of `holder`, without those that depend on a rule."""
    return values_of(without_rules(holder), FIRST_SET).get(name)


def attribute_value(root: Element, section: str, name: str) -> str | None:
    """The value of an option in a section of sets: crm_config, rsc_defaults or op_defaults."""
    holder = root.find(f"configuration/{section}")
    return None if holder is None else nvpair_value(holder, name)


def nodes(root: Element) -> dict[str, str]:
    """The configured nodes, id to uname, in the document's order."""
    return {node.get("id", ""): node.get("uname", "") for node in root.iterfind("configuration/nodes/node")}


def node_state(root: Element, node: str) -> Element | None:
    """A node's part of the status section, by its id or its uname."""
    states = list(root.iterfind("status/node_state"))
    matching = [state for state in states if state.get("id") == node] + [state for state in states if state.get("uname") == node]
    return matching[0] if matching else None


_CONTAINERS = ("group", "clone", "master", "bundle")
_INSTANCE = re.compile(r"(?P<of>.+):\d+")
_REPLICA = re.compile(r"(?P<of>.+?)-(?:(?:docker|podman|rkt)-\d+|ip-[0-9a-fA-F.:]+|\d+)")
"""The container, the address and the connection that a bundle makes for each replica."""


def parts(root: Element, name: str, *, whole: bool = False) -> tuple[str, ...]:
    """The ids of the primitives, and of the bundles around them, that `name` stands for in crm_resource(8) --cleanup.

    A group, clone, bundle or tag stands for all that is in it, an instance (`db:0`) for its primitive, an unknown name for
    itself. With `whole` (--force), a member also stands for all that it belongs to.
    """
    found = find_by_id(root, name)
    instance = _INSTANCE.fullmatch(name)
    if found is None and instance is not None:
        return parts(root, instance["of"], whole=whole)
    if found is None:
        return (name,)
    if found.tag == "tag":
        named = [part for item in found.iterchildren("obj_ref") for part in parts(root, item.get("id", ""), whole=whole)]
        return tuple(dict.fromkeys(named))
    while whole and (holder := found.getparent()) is not None and holder.tag in _CONTAINERS:
        found = holder
    return tuple(each.get("id", "") for each in found.iter("primitive", "bundle"))


def is_part(history: str, of: tuple[str, ...]) -> bool:
    """Whether the history of that name is one of these parts': of the primitive, of an instance, of a replica of a bundle."""
    matches = (pattern.fullmatch(history) for pattern in (_INSTANCE, _REPLICA))
    return history in of or any(match is not None and match["of"] in of for match in matches)
