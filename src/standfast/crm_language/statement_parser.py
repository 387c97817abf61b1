"""Parses a statement of `crm configure` into a Definition, which holds an XML element that is not yet part of a CIB. No I/O.

The parsers for nodes, resources and constraints are in parse_objects.py. The others are here. Each starts after the keyword:

    prop  ::= (property|rsc_defaults|op_defaults) [$id=ID | ID: | $id-ref=ID] {RULE} {K=V}
    fence ::= fencing_topology (DEV[,DEV]... | {(NODE: | attr:A=V | pattern:RE) DEV[,DEV]...})
    tag   ::= tag ID[:] OBJ...
    acl   ::= role ID {(read|write|deny) SPEC...} | acl_target U ROLE... | acl_group G ROLE... | user U {role:R | RIGHT SPEC...}
    alert ::= alert ID PATH {attributes|meta ATTRS | select {...} | to ["{"] RECIPIENT {attributes|meta ATTRS} ["}"]}
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.base.unknown_names import did_you_mean
from standfast.crm_language import grammar_tables, parse_objects
from standfast.crm_language.lexer import ID, Statement, TokenCursor, split_into_statements
from standfast.crm_language.parse_attributes import (
    ID_OR_ID_REF_PATTERN,
    new_element,
    read_attribute_sets,
    read_description,
    read_name_value_pairs,
    read_rules,
)
from standfast.crm_language.parse_objects import OcfProviderLookup, assume_heartbeat_provider

ID_WITH_COLON_PATTERN = re.compile(r"([\w.-]+):", re.ASCII)
TAG_ID_PATTERN = re.compile(r"([A-Za-z_][^\s:]*):?")
TARGET = re.compile(r"([^:]+):")
FENCE_TARGET_ATTRIBUTE_PATTERN = re.compile(r"attr:([\w-]+)=([\w.-]+)", re.IGNORECASE)
FENCE_TARGET_REGEX_PATTERN = re.compile(r"pattern:(.+)", re.IGNORECASE)
FENCE_DEVICE_LIST_PATTERN = re.compile(r"[^\s,:=]+(?:,[^\s,:=]+)*")
ROLE_REFERENCE_PATTERN = re.compile(r"role:([\w#$][^\s=:'\"\\]*)", re.IGNORECASE)
ACL_NAME_PATTERN = re.compile(r"[\w#$][^\s=:'\"\\]*")
ACL_SPECIFIER_PATTERN = re.compile(r"([^:]+)(?::(.+))?", re.DOTALL)

ALERT_SET_TAG_BY_KEYWORD = {"attributes": "instance_attributes", "meta": "meta_attributes"}
ALERT_ATTRIBUTE_TERMINATORS = frozenset(("attributes", "meta", "to", "select", "}", "rule"))


def _read_property_set(cursor: TokenCursor, keyword: str) -> etree._Element:
    """Parse a `property`, `rsc_defaults` or `op_defaults` statement, using the default id if none is given."""
    element = etree.Element(grammar_tables.TAG_OF_KEYWORD[keyword])
    if cursor.accept(ID_WITH_COLON_PATTERN):
        element.set("id", cursor.group(1))
    elif cursor.accept(ID_OR_ID_REF_PATTERN):
        if not ID.fullmatch(cursor.group(2)):
            cursor.refuse_previous_word(f"{cursor.group(2)!r} cannot be an id")
        element.set(cursor.group(1).lower(), cursor.group(2))

    if element.get("id-ref") is None:
        ident = element.get("id") or grammar_tables.DEFAULT_ID_BY_KEYWORD[keyword]
        if not ID.fullmatch(ident):
            cursor.refuse_previous_word(f"{ident!r} cannot be an id")
        element.set("id", ident)

    # Rules and name=value pairs may come in any order, for example in an edited set, so keep reading both.
    while cursor.has_more:
        found = [*read_rules(cursor), *read_name_value_pairs(cursor, ("rule",), needs_values=True)]
        if not found:
            break
        element.extend(found)

    cursor.expect_end()
    return element


def _read_fencing_topology(cursor: TokenCursor) -> etree._Element:
    """Parse a `fencing_topology` statement.

    A fencing level that names no target node applies to all nodes. It gets no target here, and is copied for each node later.
    """
    element = etree.Element("fencing-topology")
    target: dict[str, str] = {}
    levels: dict[tuple[str, ...], int] = {}
    while cursor.has_more:
        if cursor.accept(FENCE_TARGET_ATTRIBUTE_PATTERN):
            target = {"target-attribute": cursor.group(1), "target-value": cursor.group(2)}
        elif cursor.accept(FENCE_TARGET_REGEX_PATTERN):
            target = {"target-pattern": cursor.group(1)}
        elif cursor.accept(TARGET):
            target = {"target": cursor.group(1)}
        else:
            devices = cursor.expect(FENCE_DEVICE_LIST_PATTERN, "fencing devices, joined by commas").group()
            key = tuple(target.values())
            levels[key] = levels.get(key, 0) + 1
            etree.SubElement(element, "fencing-level", dict(target, index=str(levels[key]), devices=devices))

    if target and tuple(target.values()) not in levels:
        cursor.refuse("the last target has no devices")
    return element


def _read_tag(cursor: TokenCursor) -> etree._Element:
    element = new_element("tag", id=cursor.expect(TAG_ID_PATTERN, "the name of a tag").group(1))
    while cursor.has_more:
        element.append(new_element("obj_ref", id=cursor.expect_resource()))
    if not len(element):
        cursor.refuse("a tag needs at least one object")
    return element


def _read_acl(cursor: TokenCursor, keyword: str) -> etree._Element:
    """Parse a `role`, `user`, `acl_target` or `acl_group` statement."""
    element = new_element(grammar_tables.TAG_OF_KEYWORD[keyword], id=cursor.expect(ACL_NAME_PATTERN, "a name").group())
    if keyword == "role":
        read_description(cursor, element)
        while cursor.has_more:
            element.extend(_read_permissions(cursor))
    elif keyword == "user":
        while cursor.has_more:
            if cursor.accept(ROLE_REFERENCE_PATTERN):
                element.append(new_element("role_ref", id=cursor.group(1)))
            else:
                element.append(_read_legacy_acl_rule(cursor))
    else:
        while cursor.has_more:
            element.append(new_element("role", id=cursor.expect(ACL_NAME_PATTERN, "the name of a role").group()))
    return element


def _read_permissions(cursor: TokenCursor) -> list[etree._Element]:
    """Parse one `read`, `write` or `deny` clause of an ACL role.

    Return one `<acl_permission>` for each xpath, reference and object type that the clause names.
    """
    right = cursor.accept_word(*grammar_tables.ACL_RIGHTS)
    if right is None:
        cursor.refuse(f"{' / '.join(grammar_tables.ACL_RIGHTS)} expected")
    ident = cursor.group(1) if cursor.accept(ID_WITH_COLON_PATTERN) else ""
    text = cursor.description()
    specs: dict[str, str] = {}
    while (cursor.peek() or "").partition(":")[0] in (
        *grammar_tables.ACL_XML_ATTRIBUTE_BY_KEYWORD,
        *grammar_tables.ACL_SHORTCUTS,
    ):
        match = cursor.expect(ACL_SPECIFIER_PATTERN, "TYPE:SPEC")
        name, value = match.group(1), match.group(2) or ""
        if name in grammar_tables.ACL_SHORTCUTS:
            specs["xpath"] = _expand_acl_shortcut(cursor, name, value)
        elif not value:
            cursor.refuse_previous_word(f"{name} needs a value", remedy=f"{name}:...")
        else:
            specs[grammar_tables.ACL_XML_ATTRIBUTE_BY_KEYWORD[name]] = value

    found = []
    for name in ("xpath", "reference", "object-type"):
        if name in specs:
            permission = new_element("acl_permission", kind=right, id=ident, description=text)
            permission.set(name, specs[name])
            if name == "object-type" and "attribute" in specs:
                permission.set("attribute", specs["attribute"])
            found.append(permission)

    if not found or ("attribute" in specs and "object-type" not in specs):
        cursor.refuse(f"{right} needs xpath:, ref:, type: (which attr: may narrow) or a shortcut such as cib or meta:RSC")
    return found


def _read_legacy_acl_rule(cursor: TokenCursor) -> etree._Element:
    """Parse an access right in a `user` statement, which is the ACL syntax from before Pacemaker 1.1.12."""
    right = cursor.accept_word(*grammar_tables.ACL_RIGHTS)
    if right is None:
        cursor.refuse(f"role:ROLE or {' / '.join(grammar_tables.ACL_RIGHTS)} expected")
    element = etree.Element(right)
    while (cursor.peek() or "").partition(":")[0] in (*grammar_tables.LEGACY_ACL_RULE_KEYWORDS, *grammar_tables.ACL_SHORTCUTS):
        name, _, value = cursor.take("a specification").partition(":")
        if name in grammar_tables.ACL_SHORTCUTS:
            name, value = "xpath", _expand_acl_shortcut(cursor, name, value)
        element.set(name, value)
    if not element.attrib:
        cursor.refuse(f"{right} needs xpath:, ref:, tag: or a shortcut")
    return element


def _expand_acl_shortcut(cursor: TokenCursor, name: str, value: str) -> str:
    """Expand an ACL shortcut to its XPath. The colon-separated parts of `value` replace the `@@` placeholders in order."""
    values = value.split(":") if value else []
    xpath = ""
    for number, part in enumerate(grammar_tables.ACL_SHORTCUTS[name]):
        if "@@" in part:
            if not values and number > 0:
                break
            if not values:
                cursor.refuse_previous_word(f"{name} needs a name", remedy=f"{name}:NAME")
            part = part.replace("@@", values.pop(0))  # noqa: PLW2901  # Fill in one `@@` per iteration.
        xpath += part
    if values:
        cursor.refuse_previous_word(f"{name} takes fewer names than {value!r} has")
    return xpath


def _read_alert(cursor: TokenCursor) -> etree._Element:
    element = new_element("alert", id=cursor.expect_id("an id"))
    element.set("path", cursor.take("the path of a program"))
    read_description(cursor, element)
    count = 0
    while cursor.has_more:
        if cursor.peek_is(*ALERT_SET_TAG_BY_KEYWORD):
            read_attribute_sets(cursor, element, ALERT_SET_TAG_BY_KEYWORD, terminators=ALERT_ATTRIBUTE_TERMINATORS)
        elif cursor.accept_word("select"):
            element.append(_read_alert_select(cursor))
        elif cursor.accept_word("to"):
            count += 1
            element.append(_read_recipient(cursor, f"{element.get('id')}-recipient-{count}"))
        else:
            cursor.expect_end(("attributes", "meta", "select", "to"))
    return element


def _read_alert_select(cursor: TokenCursor) -> etree._Element:
    element = etree.Element("select")
    while cursor.peek_is(*grammar_tables.ALERT_EVENT_KINDS):
        following = cursor.tokens[cursor.index + 1].text if cursor.remaining_word_count > 1 else ""
        if cursor.peek_is("attributes") and following != "{":
            break  # Only `attributes {` belongs to an alert's `select` list. A bare `attributes` starts the alert's parameters.
        name = cursor.take("a selection").lower()
        selection = etree.SubElement(element, f"select_{name}")
        if name == "attributes":
            cursor.take("{")
            while not cursor.accept_word("}"):
                selection.append(new_element("attribute", name=cursor.take("the name of an attribute, or }")))
    if not len(element):
        cursor.refuse(f"select needs one of: {', '.join(grammar_tables.ALERT_EVENT_KINDS)}")
    return element


def _read_recipient(cursor: TokenCursor, ident: str) -> etree._Element:
    is_braced = cursor.accept_word("{") is not None
    element = new_element("recipient", id=ident)
    element.set("value", cursor.take("a recipient"))
    read_description(cursor, element)
    read_attribute_sets(cursor, element, ALERT_SET_TAG_BY_KEYWORD, terminators=ALERT_ATTRIBUTE_TERMINATORS)
    if is_braced and not cursor.accept_word("}"):
        cursor.refuse("} expected")
    return element


def _read_xml_statement(cursor: TokenCursor) -> etree._Element:
    """Parse the element of an `xml <...>` statement."""
    statement = cursor.statement
    text = statement.raw[len(statement.tokens[0].text) :].strip()
    if not text:
        cursor.refuse("an element expected after xml")
    # The text is untrusted, so disable DTDs, entities and network access.
    parser = etree.XMLParser(resolve_entities=False, no_network=True, remove_blank_text=True, huge_tree=False)
    try:
        element = etree.fromstring(text.encode(), parser)
    except etree.XMLSyntaxError as fault:
        cursor.refuse("the XML cannot be read", str(fault.msg), at=0)
    if element.getroottree().docinfo.doctype:
        cursor.refuse("a document type is not allowed in the configuration", at=0)
    return element


@dataclass(frozen=True, slots=True)
class Definition:
    """One parsed `crm configure` statement, as an XML element that is not yet part of a CIB.

    `element` still lacks the ids that are generated later. A group or clone refers to its members as `<member id=.../>`.
    `where` is the statement's position in the source text, and `comments` are the comment lines above it.
    """

    keyword: str
    ident: str
    element: etree._Element
    where: str
    comments: tuple[str, ...] = ()


_READERS: dict[str, Callable[[TokenCursor], etree._Element]] = {
    "node": parse_objects.read_node,
    "group": parse_objects.read_group,
    "clone": lambda cursor: parse_objects.read_clone(cursor, "clone"),
    "ms": lambda cursor: parse_objects.read_clone(cursor, "master"),
    "bundle": parse_objects.read_bundle,
    "monitor": parse_objects.read_monitor,
    "location": parse_objects.read_location,
    "colocation": parse_objects.read_colocation,
    "order": parse_objects.read_order,
    "rsc_ticket": parse_objects.read_ticket,
    **{keyword: partial(_read_property_set, keyword=keyword) for keyword in grammar_tables.PROPERTY_SET_KEYWORDS},
    "fencing_topology": _read_fencing_topology,
    "tag": _read_tag,
    **{keyword: partial(_read_acl, keyword=keyword) for keyword in ("role", "user", "acl_target", "acl_group")},
    "alert": _read_alert,
    "xml": _read_xml_statement,
}

KEYWORDS = frozenset((*_READERS, "primitive", "rsc_template", *grammar_tables.KEYWORD_ALIASES))
"""Every word that may start a statement."""


def canonical_keyword(word: str) -> str:
    """Return the canonical keyword for `word`, accepting capitals, dashes and aliases. Return "" if it is no keyword."""
    written = word.lower().replace("-", "_")
    return grammar_tables.KEYWORD_ALIASES.get(written, written) if written in KEYWORDS else ""


def parse(statement: Statement, providers: OcfProviderLookup = assume_heartbeat_provider) -> Definition:
    """Parse one statement. Raise Refused (`crm.syntax`) with line and column if it is invalid."""
    cursor = TokenCursor(statement)
    written = cursor.take("a keyword").lower()
    keyword = canonical_keyword(written)
    if keyword not in grammar_tables.PROPERTY_SET_KEYWORDS:
        cursor.strip_prefix("id=")  # `primitive id=vip ...` is an old way to say `primitive vip ...`
    if keyword in ("primitive", "rsc_template"):
        element = parse_objects.read_primitive(cursor, grammar_tables.TAG_OF_KEYWORD[keyword], providers)
    elif keyword:
        element = _READERS[keyword](cursor)
    elif written == "script":
        cursor.refuse("a script line works only in a declared file", remedy="crm configure apply FILE", at=0)
    else:
        cursor.refuse("unknown keyword", remedy=did_you_mean(written, sorted(KEYWORDS), "crm configure help"), at=0)
    if keyword == "xml":
        return _definition_from_raw_xml(cursor, element)
    return Definition(keyword, _definition_id(keyword, element), element, statement.where, statement.comments)


def parse_text(
    text: str, source: str = "input", providers: OcfProviderLookup = assume_heartbeat_provider
) -> tuple[Definition, ...]:
    """Parse all statements of a text in order. Raise Refused at the first error."""
    return tuple(parse(statement, providers) for statement in split_into_statements(text, source))


def _definition_id(keyword: str, element: etree._Element) -> str:
    if keyword == "monitor":
        return element.get("rsc", "")
    if keyword == "fencing_topology":
        return grammar_tables.DEFAULT_ID_BY_KEYWORD[keyword]
    if keyword == "node":
        return element.get("id") or element.get("uname") or ""
    return element.get("id") or element.get("id-ref") or ""


def _definition_from_raw_xml(cursor: TokenCursor, element: etree._Element) -> Definition:
    tag = str(element.tag)
    keyword = grammar_tables.KEYWORD_OF_TAG.get(tag, "")
    if tag in ("rsc_defaults", "op_defaults"):
        if len(element) != 1:
            cursor.refuse(f"{tag} needs exactly one meta_attributes inside", at=0)
        keyword, element = tag, element[0]
    if not keyword:
        cursor.refuse(f"the element {tag} is not an object of the configuration", at=0)
    ident = _definition_id(keyword, element)
    # Nodes, the fencing topology and ACL objects may have ids that are not valid XML ids.
    is_free = keyword in ("node", "fencing_topology", "user", "role", "acl_target", "acl_group")
    if not ident or not (is_free or ID.fullmatch(ident)):
        cursor.refuse(f"the element {tag} has no valid id", at=0)
    return Definition(keyword, ident, element, cursor.statement.where, cursor.statement.comments)
