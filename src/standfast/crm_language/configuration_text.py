"""Selects configuration objects and renders them as text, for `show`, `edit` and `save`."""

from __future__ import annotations

import copy
import fnmatch
import re
from collections.abc import Iterable, Sequence

from lxml import etree

from standfast.base.report import Refused, error
from standfast.base.unknown_names import did_you_mean
from standfast.crm_language import grammar_tables
from standfast.crm_language.configuration import ConfigObject, Configuration, assign_unique_ids, referenced_resource_ids, used_ids
from standfast.crm_language.format_objects import (
    MASK_ALL_SECRETS_KEYWORD,
    FormatContext,
    format_statement,
    format_xml_statement,
    name_that_decides_masking,
    referenced_ids,
    value_masked_by_patterns,
)
from standfast.crm_language.lexer import split_into_statements
from standfast.crm_language.parse_objects import OcfProviderLookup, assume_heartbeat_provider
from standfast.crm_language.statement_parser import parse

DEFAULT_MASK_PATTERNS = ("passw*", MASK_ALL_SECRETS_KEYWORD)
"""The default glob patterns for the names whose values `show` masks. crmsh's default is `passw*` alone."""
MERGE_CONFLICTS_SET_ID = "merge-conflicts"
"""The id of the property set that lists the configuration changes that lost in a merge after a split brain.

Each such merge conflict is a `conflict-*` property. Users see the conflicts as messages, not as properties.
"""


def show(
    configuration: Configuration,
    objects: Iterable[ConfigObject] | None = None,
    masked_patterns: Sequence[str] = (),
    providers: OcfProviderLookup = assume_heartbeat_provider,
) -> str:
    """Return the statements for `objects` (default: all), without a trailing newline."""
    formatter = StatementFormatter(configuration, providers)
    chosen = configuration.objects() if objects is None else objects
    return "\n".join(formatter.statement(item, masked_patterns) for item in chosen)


class StatementFormatter:
    """Formats any number of objects with one scan of their configuration, which must not change meanwhile."""

    def __init__(self, configuration: Configuration, providers: OcfProviderLookup) -> None:
        self._configuration = configuration
        self._plain = FormatContext(referenced_ids(configuration.root), (), len(configuration.node_names()), providers)
        self._ids_in_use: set[str] = set()  # The set is filled on first use, because few objects need it.

    def statement(self, item: ConfigObject, masked_patterns: Sequence[str] = ()) -> str:
        masked = FormatContext(self._plain.referenced, tuple(masked_patterns), self._plain.nodes, self._plain.providers)
        return _format_as_crm_or_xml(self._configuration, item, self._plain, masked, self._ids_in_use)


def format_as_xml(
    configuration: Configuration, objects: Iterable[ConfigObject] | None = None, masked_patterns: Sequence[str] = ()
) -> str:
    """Return an indented `<cib>` that contains only the chosen objects and the mandatory sections."""
    root = etree.Element("cib", dict(configuration.root.items()))
    if objects is None:
        shown = copy.deepcopy(configuration.configuration)
        root.append(shown)
    else:
        shown = etree.SubElement(root, "configuration")
        _copy_objects_into_sections(configuration, shown, list(objects))
    _mask_values(shown, tuple(masked_patterns))
    clean = etree.fromstring(etree.tostring(root), etree.XMLParser(remove_blank_text=True))
    for container in clean.iter("group", "clone", "master"):
        # Move members to the end, as crmsh does.
        container.extend(list(container.iterchildren(*grammar_tables.CONTAINER_MEMBER_TAGS)))
    text = etree.tostring(clean, pretty_print=True, encoding="unicode")
    return f'<?xml version="1.0" ?>\n{text}'


def _mask_values(element: etree._Element, patterns: tuple[str, ...]) -> None:
    for found in element.iter("nvpair", "recipient") if patterns else ():
        if (value := found.get("value")) is not None:
            found.set("value", value_masked_by_patterns(name_that_decides_masking(found), value, patterns))


def _copy_objects_into_sections(configuration: Configuration, destination: etree._Element, objects: list[ConfigObject]) -> None:
    wanted = {id(item.element) for item in objects}
    for section in configuration.configuration.iterchildren(etree.Element):
        if id(section) in wanted:
            destination.append(copy.deepcopy(section))
            continue
        found = [child for child in section.iterchildren(etree.Element) if wanted & {id(inner) for inner in child.iter()}]
        if found or section.tag in grammar_tables.REQUIRED_SECTIONS:
            target = etree.SubElement(destination, section.tag)
            target.extend(copy.deepcopy(child) for child in found)


def _format_as_crm_or_xml(
    configuration: Configuration, item: ConfigObject, plain: FormatContext, masked: FormatContext, ids_in_use: set[str]
) -> str:
    if item.keyword != "xml":
        is_common = is_simple_enough_to_round_trip(item)
        if not is_common and not ids_in_use:
            ids_in_use |= used_ids(configuration.root)
        if is_common or round_trips_as_crm_text(configuration, item, plain, ids_in_use):
            return format_statement(item.keyword, item.element, masked)
    element = copy.deepcopy(item.element) if masked.obscured else item.element
    _mask_values(element, masked.obscured)
    return format_xml_statement(element, item.keyword)


_SIMPLE_NAME_PATTERN = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_SIMPLE_NODE_NAME_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*")
_SIMPLE_VALUE_PATTERN = re.compile(r"[ !#-\[\]-~]*")
_ATTRIBUTE_SET_TAGS = frozenset(("instance_attributes", "meta_attributes", "utilization"))
_SIMPLE_NVPAIR_ATTRIBUTES = frozenset(("id", "name", "value"))
_SIMPLE_SCORE_PATTERN = re.compile(r"0|-?[1-9][0-9]{0,5}|-?INFINITY")
_SIMPLE_CONSTRAINT_ATTRIBUTES = {
    "location": (["id", "node", "rsc", "score"], ("node", "rsc")),
    "colocation": (["id", "rsc", "score", "with-rsc"], ("rsc", "with-rsc")),
    "order": (["first", "id", "kind", "then"], ("first", "then")),
}
"""Describes the simplest form of each kind of constraint, whose crm statement is certain to parse back to the same XML.

Each value is (all XML attributes of that form, the attributes that name a resource or node).
"""
_RESERVED_WORDS = frozenset(("params", "meta", "attributes", "utilization", "operations", "op", "rule", "description"))
"""Words that the parser would read as keywords, not as names."""


def is_simple_enough_to_round_trip(item: ConfigObject) -> bool:
    """Return True if the object is so simple that its crm statement is certain to parse back to the same XML.

    `show` verifies the statements of other objects by parsing them again, which would be slow for thousands of objects.
    A simple object has no rules, references, templates, comments, duplicate names or unusual characters.
    """
    if item.keyword == "node":
        is_bare = sorted(item.element.keys()) == ["id", "uname"] and not len(item.element)
        return is_bare and all(map(_SIMPLE_NODE_NAME_PATTERN.fullmatch, item.element.values()))
    if not _is_simple_name(item.ident):
        return False
    if item.keyword in grammar_tables.PROPERTY_SET_KEYWORDS:
        return _is_simple_attribute_set(item.element)
    if item.keyword in _SIMPLE_CONSTRAINT_ATTRIBUTES:
        return _is_simple_constraint(item)
    if item.keyword in ("group", "clone"):
        return _is_simple_group_or_clone(item.element)
    return item.keyword == "primitive" and _is_simple_primitive(item)


def _is_simple_name(text: str | None) -> bool:
    return text is not None and _SIMPLE_NAME_PATTERN.fullmatch(text) is not None and text.lower() not in _RESERVED_WORDS


def _is_simple_constraint(item: ConfigObject) -> bool:
    element = item.element
    attributes, names = _SIMPLE_CONSTRAINT_ATTRIBUTES[item.keyword]
    return (
        not len(element)
        and sorted(element.keys()) == attributes
        and all(_is_simple_name(element.get(name)) for name in names)
        and _SIMPLE_SCORE_PATTERN.fullmatch(element.get("score", "0")) is not None
        and element.get("kind", "Mandatory") in ("Mandatory", "Optional", "Serialize")
    )


def _is_simple_group_or_clone(element: etree._Element) -> bool:
    members = [child for child in element if child.tag in grammar_tables.CONTAINER_MEMBER_TAGS]
    others = [child for child in element if child.tag not in grammar_tables.CONTAINER_MEMBER_TAGS]
    return (
        element.keys() == ["id"]
        and all(_is_simple_name(member.get("id")) for member in members)
        and (not others or (len(others) == 1 and others[0].tag == "meta_attributes" and _is_simple_attribute_set(others[0])))
    )


def _is_simple_attribute_set(element: etree._Element) -> bool:
    names = set()
    for pair in element:
        attributes = dict(pair.items())
        if pair.tag != "nvpair" or attributes.keys() != _SIMPLE_NVPAIR_ATTRIBUTES:
            return False
        name, value = attributes["name"], attributes["value"]
        if name in names or not _SIMPLE_NAME_PATTERN.fullmatch(name) or not _SIMPLE_VALUE_PATTERN.fullmatch(value):
            return False
        names.add(name)
    return bool(names) and element.keys() == ["id"]


def _is_simple_primitive(item: ConfigObject) -> bool:
    if "template" in item.element.attrib or "description" in item.element.attrib:
        return False
    seen = set()
    for child in item.element:
        if child.tag in seen:
            return False
        seen.add(child.tag)
        if child.tag == "operations":
            names = [(op.get("name"), op.get("interval")) for op in child]
            if child.attrib or len(set(names)) < len(names) or not all(_is_simple_operation(op) for op in child):
                return False
        elif child.tag not in _ATTRIBUTE_SET_TAGS or not _is_simple_attribute_set(child):
            return False
    return all(map(_SIMPLE_VALUE_PATTERN.fullmatch, item.element.values()))


def _is_simple_operation(op: etree._Element) -> bool:
    return (
        op.tag == "op"
        and not len(op)
        and op.get("interval") is not None
        and _SIMPLE_NAME_PATTERN.fullmatch(op.get("name") or "") is not None
        and all(
            name in grammar_tables.OP_ATTRIBUTES and _SIMPLE_VALUE_PATTERN.fullmatch(value) for name, value in op.attrib.items()
        )
    )


def round_trips_as_crm_text(
    configuration: Configuration, item: ConfigObject, context: FormatContext, ids_in_use: set[str]
) -> bool:
    """Return True if the object, once formatted as a crm statement, parses back to the same XML.

    That may not be so for XML that other tools wrote. `ids_in_use` holds all ids of the document.
    """
    text = format_statement(item.keyword, item.element, context)
    try:
        found = split_into_statements(text)
        if len(found) != 1:
            return False
        definition = parse(found[0], context.providers)
    except Refused:
        return False

    if definition.keyword != item.keyword:
        return False
    element = definition.element
    by_id = {child.get("id"): child for child in item.element.iterchildren(*grammar_tables.CONTAINER_MEMBER_TAGS)}
    for member in list(element.iter("member")):
        child = by_id.get(member.get("id"))
        parent = member.getparent()
        if child is None or parent is None:
            return False
        parent.replace(member, copy.deepcopy(child))

    if item.keyword == "fencing_topology":
        element = expand_fencing_levels(element, configuration.node_names())
    # The parsed element must get the same XML ids as the original, so mark the original's ids as free for a moment.
    # `ids_in_use` is changed in place and then restored, because copying it for each object would be too slow.
    own = used_ids(item.element)
    ids_in_use -= own
    taken = used_ids(element) & ids_in_use
    assign_unique_ids(element, ids_in_use, item.element)
    ids_in_use -= used_ids(element) - taken
    ids_in_use |= own
    return _to_comparable_tuples(element) == _to_comparable_tuples(item.element)


def expand_fencing_levels(element: etree._Element, nodes: Sequence[str]) -> etree._Element:
    """Return a fencing topology in which each level without a target is repeated for every node."""
    spread = etree.Element(element.tag)
    plain = [
        level for level in element if all(level.get(name) is None for name in ("target", "target-pattern", "target-attribute"))
    ]
    spread.extend(etree.Element("fencing-level", {"target": node, **dict(level.items())}) for node in nodes for level in plain)
    spread.extend(copy.deepcopy(level) for level in element if level not in plain)
    return spread


Shape = tuple[str, tuple[tuple[str, str], ...], tuple["Shape", ...]]
"""The comparable form of an element: (tag, attributes, children)."""


def _to_comparable_tuples(element: etree._Element, *, with_ids: bool = True) -> Shape:
    """Convert an element to nested tuples for comparison, ignoring comments, indentation and attribute order.

    The schema allows children in any order, but a parsed crm statement always has a group's members after its attributes.
    To ignore that difference, children are sorted by tag. Children with the same tag keep their order.
    """
    children = [_to_comparable_tuples(child, with_ids=with_ids) for child in element.iterchildren(etree.Element)]
    # Sort children by tag. Sort fencing levels completely, because their `index` attribute defines their order.
    children.sort(key=None if element.tag == "fencing-topology" else lambda shape: shape[0])
    defaults = (("boolean-op", "and"), ("sequential", "true"), ("require-all", "true"), ("type", "normal"))
    told = ((name, value) for name, value in element.items() if (name, value) not in defaults or element.tag == "primitive")
    return str(element.tag), tuple(sorted(pair for pair in told if with_ids or pair[0] != "id")), tuple(children)


def is_same_configuration(element: etree._Element, other: etree._Element, *, with_ids: bool = True) -> bool:
    """Return True if two elements express the same configuration. Ids are compared only if `with_ids` is set."""
    return _to_comparable_tuples(element, with_ids=with_ids) == _to_comparable_tuples(other, with_ids=with_ids)


def select(configuration: Configuration, filters: Sequence[str], changed: frozenset[str] = frozenset()) -> list[ConfigObject]:
    """Return the objects matched by the arguments of `show`: ids, globs, `changed`, type:T, tag:T and related:ID.

    `and` intersects two filters. As in crmsh, related: also accepts an agent, such as related:IPaddr2. Raise Refused
    (`crm.no-object`) for an unknown id.
    """
    everything = configuration.objects()
    if not filters:
        return everything

    chosen: list[ConfigObject] = []
    earlier: list[ConfigObject] | None = None
    for word in filters:
        if word == "or":
            continue
        if word == "and":
            earlier, chosen = chosen, []
            continue
        chosen = [
            *chosen,
            *(item for item in _objects_matching_filter(configuration, everything, word, changed) if item not in chosen),
        ]
        if earlier is not None:
            chosen, earlier = [item for item in chosen if item in earlier], None

    return [item for item in everything if item in (chosen if earlier is None else earlier)]


def _objects_matching_filter(
    configuration: Configuration, objects: list[ConfigObject], filter_text: str, changed: frozenset[str]
) -> list[ConfigObject]:
    kind, colon, name = filter_text.partition(":")
    if filter_text == "changed":
        return [item for item in objects if item.ident in changed]
    if colon and kind == "type":
        written = name.lower().replace("-", "_")
        keyword = grammar_tables.KEYWORD_ALIASES.get(written, written)
        if keyword not in grammar_tables.SHOW_ORDER_BY_KEYWORD:
            remedy = ", ".join(grammar_tables.SHOW_ORDER_BY_KEYWORD)
            raise Refused(error("crm.no-type", f"there is no type of object {name!r}", "", remedy))
        return [item for item in objects if item.keyword == keyword]
    if colon and kind == "tag":
        tag = configuration.find(name)
        named = [found.get("id") for found in tag.element.iterchildren("obj_ref")] if tag is not None else []
        return [item for item in objects if item.ident in named]
    if colon and kind == "related":
        return [item for item in objects if _matches_related_filter(item, name)]

    found = [
        item for item in objects if fnmatch.fnmatchcase(item.name, filter_text) or fnmatch.fnmatchcase(item.ident, filter_text)
    ]
    if not found and not any(char in filter_text for char in "*?["):
        raise unknown_object_error(configuration, filter_text)

    return found


def unknown_object_error(configuration: Configuration, name: str) -> Refused:
    """Return the error for an unknown object name, suggesting the closest existing name."""
    remedy = did_you_mean(name, [item.name for item in configuration.objects()], "crm configure show lists all objects")
    return Refused(error("crm.no-object", f"object {name} does not exist", "", remedy))


def _matches_related_filter(item: ConfigObject, name: str) -> bool:
    """Return True if the object is called `name`, refers to resource `name`, or uses the agent `name`."""
    element = item.element
    if item.keyword in grammar_tables.CONSTRAINT_KEYWORDS:
        named = referenced_resource_ids(element)
    elif item.keyword in ("tag", *grammar_tables.CONTAINER_KEYWORDS):
        named = [child.get("id", "") for child in element.iterchildren("obj_ref", *grammar_tables.CONTAINER_MEMBER_TAGS)]
    else:
        named = [element.attrib["template"]] if "template" in element.attrib else []
    *family, kind = name.split(":")
    own = [element.get("class"), element.get("provider")] if len(family) > 1 else [element.get("class")]
    is_of_agent = element.get("class") is not None and element.get("type") == kind and (not family or family == own)
    return fnmatch.fnmatchcase(item.name, name) or name in named or is_of_agent
