"""Find elements in a CIB by id, by name, or by a user's XPath. `root` is a `cib` element, and is never modified.

XPath is restricted, so that one expression cannot stall every node of the cluster.

Accepted are names, `*`, `/`, `//`, `.`, `..`, `@name`, `|`, predicates with comparisons, `and`, `or`, numbers, strings, a few
functions, and the axes that lead up or down (`descendant::` counts as `//`).

Refused are the other axes (`//*/following::*` takes a second on half a megabyte), `//` inside a predicate or after a bare `*`,
more than XPATH_DESCENDANT_STEPS_MAX uses of `//`, and expressions longer than XPATH_CHARS_MAX.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.configuration_reader import WallTime
from standfast.base.nvpair_sets import merge_attribute_sets
from standfast.cib.refusal import CibExitCode, refused

_ELEMENT_BY_ID_XPATH = etree.XPath("/cib/configuration//*[@id=$id]", regexp=False)
_SETS_WITH_NVPAIR_XPATH = etree.XPath("*[nvpair/@name=$name or @id-ref or nvpair/@id-ref]", regexp=False)


def tag_name(element: Element) -> str:
    """Return the element's tag, typed as a string.

    lxml's type hints also allow bytes and functions as tags, but `parse_xml` never produces those.
    """
    assert isinstance(element.tag, str)
    return element.tag


def find_by_id(root: Element, element_id: str) -> Element | None:
    """Return the element of the CIB's configuration section that has this id, or None.

    `node`, `obj_ref` and `resource_ref` elements never match.
    """
    found = _ELEMENT_BY_ID_XPATH(root, id=element_id)
    assert isinstance(found, list)
    for item in found:
        if isinstance(item, type(root)) and item.tag not in {"node", "obj_ref", "resource_ref"}:
            return item
    return None


def children_with_id(parents: Iterable[Element], path: str, element_id: str) -> list[Element]:
    """Return the elements at `path` under `parents` whose id is `element_id`.

    The id is compared in Python rather than in the path, because an id in the status section may contain quotes.
    """
    return [element for parent in parents for element in parent.iterfind(path) if element.get("id") == element_id]


def nvpair_value(parent: Element, name: str, now: WallTime | None = None) -> str | None:
    """Return the value of `name` in the nvpair sets under `parent` at the time `now`."""
    # Preselect the sets that may contain `name` by XPath, which is much faster than merging all sets.
    sets = _SETS_WITH_NVPAIR_XPATH(parent, name=name)
    assert isinstance(sets, list)
    return merge_attribute_sets(sets, now).get(name)


def option_value_in_section(root: Element, section: str, name: str, now: WallTime | None = None) -> str | None:
    """Return the value of an option in crm_config, rsc_defaults or op_defaults, or None if it is not set."""
    holder = root.find(f"configuration/{section}")
    return None if holder is None else nvpair_value(holder, name, now)


def nodes(root: Element) -> dict[str, str]:
    """Return a mapping from id to uname for the configured nodes, in document order."""
    return {node.get("id", ""): node.get("uname", "") for node in root.iterfind("configuration/nodes/node")}


def node_state(root: Element, node: str) -> Element | None:
    """Return the `node_state` element of the node with this id or uname, or None."""
    states = list(root.iterfind("status/node_state"))
    for attribute in ("id", "uname"):
        for state in states:
            if state.get(attribute) == node:
                return state
    return None


_COLLECTIVE_RESOURCE_TAGS = ("group", "clone", "master", "bundle")
_CLONE_INSTANCE_ID_PATTERN = re.compile(r"(?P<of>.+):\d+")
_BUNDLE_REPLICA_ID_PATTERN = re.compile(r"(?P<of>.+?)-(?:(?:docker|podman|rkt)-\d+|ip-[0-9a-fA-F.:]+|\d+)")
"""Matches the ids of the container, IP address and remote connection that a bundle creates for each replica."""


def resource_ids_affected_by_cleanup(root: Element, name: str, *, whole: bool = False) -> tuple[str, ...]:
    """Return the ids of the primitives and bundles that `crm_resource --cleanup` affects for `name`.

    A group, clone, bundle or tag expands to its contents. An instance (`db:0`) expands to its primitive, and an unknown name
    to itself. With `whole` (--force), a member expands to the whole resource that contains it.
    """
    named: list[str] = []
    seen: set[str] = set()  # The names visited so far are remembered, because tags may refer to each other in a cycle.
    waiting = [name]
    while waiting:
        current = waiting.pop()
        if current in seen:
            continue
        seen.add(current)
        found = find_by_id(root, current)
        instance = _CLONE_INSTANCE_ID_PATTERN.fullmatch(current)
        if found is None and instance is not None:
            waiting.append(instance["of"])
        elif found is None:
            named.append(current)
        elif found.tag == "tag":
            waiting += [item.get("id", "") for item in found.iterchildren("obj_ref", reversed=True)]
        else:
            named += _primitive_ids_of_resource(found, whole=whole)
    return tuple(dict.fromkeys(named))


def _primitive_ids_of_resource(resource: Element, *, whole: bool) -> list[str]:
    while whole and (holder := resource.getparent()) is not None and holder.tag in _COLLECTIVE_RESOURCE_TAGS:
        resource = holder
    return [each.get("id", "") for each in resource.iter("primitive", "bundle")]


def is_history_entry_of_any_resource(history_id: str, resource_ids: tuple[str, ...]) -> bool:
    """Return True if the `lrm_resource` entry with the id `history_id` belongs to one of the resources in `resource_ids`.

    The entries of their clone instances and bundle replicas count too.
    """
    matches = (pattern.fullmatch(history_id) for pattern in (_CLONE_INSTANCE_ID_PATTERN, _BUNDLE_REPLICA_ID_PATTERN))
    return history_id in resource_ids or any(match is not None and match["of"] in resource_ids for match in matches)


XPATH_DESCENDANT_STEPS_MAX = 5
XPATH_PREDICATE_DEPTH_MAX = 3
XPATH_CHARS_MAX = 1024
ALLOWED_XPATH_FUNCTIONS = ("contains", "starts-with", "not", "last", "position", "name", "count", "string-length", "translate")
DESCENDANT_AXES = ("descendant", "descendant-or-self")
ALLOWED_XPATH_AXES = ("child", "self", "parent", "ancestor", "ancestor-or-self", "attribute", *DESCENDANT_AXES)
_XPATH_TOKEN_PATTERN = re.compile(
    r"""\s*(?:(?P<text>"[^"]*"|'[^']*')|(?P<number>\d+)|(?P<name>[A-Za-z_][\w.-]*)|(?P<mark>::|//|/|\.\.|\.|@|\*|\[|\]|\(|\)|\||,|!=|<=|>=|=|<|>))"""
)

_XPATH_STEP_PATTERN = re.compile(r"/([A-Za-z_][\w.-]*)(?:\[@id='([^']+)'\])?")
_SIMPLE_XPATH_PATTERN = re.compile(rf"(?:{_XPATH_STEP_PATTERN.pattern})+")


def find_by_xpath(root: Element, expression: str, *, with_owners: bool = False) -> list[Element]:
    """Return the elements that match the XPath, in document order. With `with_owners`, a matched attribute yields its element.

    Raise Refused if the expression is invalid, is not allowed, or selects something other than elements.
    """
    try:
        found = _compile_xpath(expression)(root)
    except etree.XPathError as bad:
        raise _xpath_not_allowed_error(expression, str(bad)) from None
    if not isinstance(found, list):
        raise _xpath_not_allowed_error(expression, "it yields a value, not elements")
    if with_owners:
        found = [item.getparent() if getattr(item, "is_attribute", False) else item for item in found]
    elements = [item for item in found if isinstance(item, etree._Element)]  # noqa: SLF001 -- lxml has no public name for it
    if len(elements) != len(found):
        raise _xpath_not_allowed_error(expression, "it selects something other than elements")
    return elements


def simple_path_steps(expression: str) -> list[tuple[str, str]] | None:
    """Split a simple absolute path, such as `/cib/status/node_state[@id='1']`, into (tag, id) steps.

    The id is "" for a step without one. Return None for any other kind of expression.
    """
    if len(expression) > XPATH_CHARS_MAX or _SIMPLE_XPATH_PATTERN.fullmatch(expression) is None:
        return None
    return _XPATH_STEP_PATTERN.findall(expression)


@lru_cache(maxsize=512)  # Tools repeat the same few XPath expressions. An invalid one raises, and is not cached.
def _compile_xpath(expression: str) -> etree.XPath:
    _check_xpath(expression)
    return etree.XPath(expression, regexp=False, smart_strings=True)


def _check_xpath(expression: str) -> None:
    if not expression or len(expression) > XPATH_CHARS_MAX:
        raise _xpath_not_allowed_error(expression, f"1 to {XPATH_CHARS_MAX} characters are allowed")
    tokens = _abbreviate_axes(expression, _tokenize_xpath(expression))
    depth = descents = 0
    for index, token in enumerate(tokens):
        following = tokens[index + 1] if index + 1 < len(tokens) else ""
        if token == "[":
            depth += 1
        elif token == "]":
            depth -= 1
        elif token == "//":
            descents += 1
            if depth:
                raise _xpath_not_allowed_error(expression, "`//` inside a predicate is not allowed")
        elif token == "*" and (following == "//" or depth):
            raise _xpath_not_allowed_error(expression, "`*` in a predicate, or followed by `//`, is not allowed")
        elif following == "(" and token[0].isalpha() and token not in (*ALLOWED_XPATH_FUNCTIONS, "and", "or"):
            raise _xpath_not_allowed_error(expression, f"the function {token}() is not allowed")
        if depth > XPATH_PREDICATE_DEPTH_MAX or descents > XPATH_DESCENDANT_STEPS_MAX:
            raise _xpath_not_allowed_error(
                expression, f"more than {XPATH_DESCENDANT_STEPS_MAX} times `//` or {XPATH_PREDICATE_DEPTH_MAX} nested predicates"
            )


def _abbreviate_axes(expression: str, tokens: list[str]) -> list[str]:
    """Return the XPath's tokens without named axes: `descendant::` becomes `//`, and the other allowed axes are dropped.

    The check for expensive expressions then has to look only for `//`. Raise Refused for an axis that is not allowed.
    """
    short: list[str] = []
    for token in tokens:
        if token != "::":
            short.append(token)
            continue
        axis = short.pop() if short else ""
        if axis not in ALLOWED_XPATH_AXES:
            raise _xpath_not_allowed_error(expression, f"the axis {axis}:: is not allowed")
        if axis in DESCENDANT_AXES:
            if short and short[-1] == "/":
                short.pop()
            short.append("//")
    return short


def _tokenize_xpath(expression: str) -> list[str]:
    tokens: list[str] = []
    at = 0
    end = len(expression.rstrip())
    while at < end:
        match = _XPATH_TOKEN_PATTERN.match(expression, at)
        if match is None:
            raise _xpath_not_allowed_error(expression, f"not understood at column {at + 1}")
        tokens.append(match.group().strip())
        at = match.end()
    return tokens


def _xpath_not_allowed_error(expression: str, reason: str) -> Exception:
    return refused("bad-xpath", CibExitCode.DATA, f"the XPath {expression[:80]!r} is refused", reason)
