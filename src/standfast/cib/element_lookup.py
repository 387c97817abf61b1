"""Finding elements in a CIB: by id, by name, or by an XPath that a user gives. `root` is a `cib` element, and is never changed.

XPath has limits here, so that one expression cannot stall every node of the cluster. Accepted: names, `*`, `/`, `//`, `.`, `..`,
`@name`, `|`, predicates with comparisons, `and`, `or`, numbers, texts, a few functions, and the axes that lead up or down
(`descendant::` counts as `//`). Refused: the other axes (`//*/following::*` on half a megabyte takes a second), `//` inside a
predicate or behind a bare `*`, more than DESCENTS_MAX times `//`, and anything longer than CHARS_MAX.
"""

from __future__ import annotations

import re
from functools import lru_cache

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.primitive_settings import values_of, without_rules
from standfast.cib.refusal import Exit, refused

_BY_ID = etree.XPath("/cib/configuration//*[@id=$id]", regexp=False)
FIRST_SET = "cib-bootstrap-options"
"""The set of cluster options that comes before all others, whatever their scores (Pacemaker's unpack_nvpair_blocks)."""


def name_of(element: Element) -> str:
    """An element's name. (lxml's types allow bytes and functions there; parse_xml lets neither in.)"""
    assert isinstance(element.tag, str)
    return element.tag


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


DESCENTS_MAX = 5
BRACKETS_MAX = 3
CHARS_MAX = 1024
FUNCTIONS = ("contains", "starts-with", "not", "last", "position", "name", "count", "string-length", "translate")
DOWNWARD = ("descendant", "descendant-or-self")
AXES = ("child", "self", "parent", "ancestor", "ancestor-or-self", "attribute", *DOWNWARD)
_TOKEN = re.compile(
    r"""\s*(?:(?P<text>"[^"]*"|'[^']*')|(?P<number>\d+)|(?P<name>[A-Za-z_][\w.-]*)|(?P<mark>::|//|/|\.\.|\.|@|\*|\[|\]|\(|\)|\||,|!=|<=|>=|=|<|>))"""
)

_STEP = re.compile(r"/([A-Za-z_][\w.-]*)(?:\[@id='([^']+)'\])?")
_PLAIN = re.compile(rf"(?:{_STEP.pattern})+")


def find_by_xpath(root: Element, expression: str, *, with_owners: bool = False) -> list[Element]:
    """The elements that match, in document order; `with_owners`, an attribute stands for its element. Raises Refused for an
    expression that is wrong, not allowed, or selects anything else (texts, numbers)."""
    try:
        found = _compiled(expression)(root)
    except etree.XPathError as bad:
        raise _refusal(expression, str(bad)) from None
    if not isinstance(found, list):
        raise _refusal(expression, "it yields a value, not elements")
    if with_owners:
        found = [item.getparent() if getattr(item, "is_attribute", False) else item for item in found]
    elements = [item for item in found if isinstance(item, etree._Element)]  # noqa: SLF001 -- lxml has no public name for it
    if len(elements) != len(found):
        raise _refusal(expression, "it selects something other than elements")
    return elements


def plain_steps(expression: str) -> list[tuple[str, str]] | None:
    """For a path from the root down whose steps have no more than an id (`/cib/status/node_state[@id='1']`): its steps as (name,
    id or ""). None for any other expression."""
    if len(expression) > CHARS_MAX or _PLAIN.fullmatch(expression) is None:
        return None
    return _STEP.findall(expression)


def refuse_newer(expression: str, level: int) -> None:
    """Refuse what releases of that level refuse: where one is a member, a change must come out the same there."""
    newer = ((2, "::", "axes"), (3, "translate", "translate()"))
    for since, mark, what in newer:
        if level < since and mark in expression:
            raise _refusal(expression, f"a member of the cluster runs a release that knows no {what}")


@lru_cache(maxsize=512)  # tools ask for the same few; a refusal is not kept
def _compiled(expression: str) -> etree.XPath:
    _check(expression)
    return etree.XPath(expression, regexp=False, smart_strings=True)


def _check(expression: str) -> None:
    if not expression or len(expression) > CHARS_MAX:
        raise _refusal(expression, f"1 to {CHARS_MAX} characters are allowed")
    tokens = _without_axes(expression, _tokens(expression))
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
                raise _refusal(expression, "`//` inside a predicate is not allowed")
        elif token == "*" and (following == "//" or depth):
            raise _refusal(expression, "`*` in a predicate, or followed by `//`, is not allowed")
        elif following == "(" and token[0].isalpha() and token not in (*FUNCTIONS, "and", "or"):
            raise _refusal(expression, f"the function {token}() is not allowed")
        if depth > BRACKETS_MAX or descents > DESCENTS_MAX:
            raise _refusal(expression, f"more than {DESCENTS_MAX} times `//` or {BRACKETS_MAX} nested predicates")


def _without_axes(expression: str, tokens: list[str]) -> list[str]:
    """The same path in short: what an axis costs is judged by the mark that does as much."""
    short: list[str] = []
    for token in tokens:
        if token != "::":
            short.append(token)
            continue
        axis = short.pop() if short else ""
        if axis not in AXES:
            raise _refusal(expression, f"the axis {axis}:: is not allowed")
        if axis in DOWNWARD:
            if short and short[-1] == "/":
                short.pop()
            short.append("//")
    return short


def _tokens(expression: str) -> list[str]:
    tokens: list[str] = []
    at, end = 0, len(expression.rstrip())
    while at < end:
        match = _TOKEN.match(expression, at)
        if match is None:
            raise _refusal(expression, f"not understood at column {at + 1}")
        tokens.append(match.group().strip())
        at = match.end()
    return tokens


def _refusal(expression: str, why: str) -> Exception:
    return refused("bad-xpath", Exit.DATA, f"the XPath {expression[:80]!r} is refused", why)
