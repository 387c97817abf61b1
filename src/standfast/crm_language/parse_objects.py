"""The parsers for nodes, resources and constraints in `crm configure`. Each begins after the keyword.

    node   ::= node [$id=ID | ID:] UNAME[:TYPE] [description=S] {[attributes|utilization] ATTRS}
    prim   ::= primitive ID (RA | @TEMPLATE) [description=S] {[params|meta|utilization] ATTRS | operations IDSPEC | OP}
    OP     ::= op NAME {SCHEMA_ATTR=V} {OTHER=V} {op_params ATTRS | op_meta ATTRS}
    group  ::= group ID MEMBER... [description=S] {params|meta ATTRS}
    clone  ::= clone ID CHILD [description=S] {params|meta ATTRS}
    bundle ::= bundle ID {docker|podman|rkt K=V... | network K=V... {port-mapping K=V...}
               | storage {storage-mapping K=V...} | meta ATTRS | primitive ID}
    loc  ::= location ID (RSC | /REGEX/ | "{" RSET "}") {role=R | resource-discovery=W} (SCORE: NODE | RULE...)
    col  ::= colocation ID SCORE: (RSC[:ROLE] WITH[:ROLE] | RSET...) [node-attribute=A]
    ord  ::= order ID [KIND: | SCORE:] (RSC[:ACTION] RSC[:ACTION] | RSET...) [symmetrical=BOOL]
    tick ::= rsc_ticket ID TICKET: RSC[:ROLE]... [loss-policy=P]
    RSET ::= a b:Q ... | "(" a b ")" | "[" a b "]"; inside sequential=B require-all=B; a change of role or action starts a new set

Members are left as `<member id=.../>`, which configuration_edit.py replaces by the resources. Round brackets mean
sequential=false, square ones require-all=false too. `_rsc_set_` marks a set that would read as a pair.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import field

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.crm_language import grammar_tables
from standfast.crm_language.configuration import get_or_create_operations_element
from standfast.crm_language.lexer import LENIENT_ID_PATTERN, Token, TokenCursor, raise_syntax_error
from standfast.crm_language.parse_attributes import (
    ID_OR_ID_REF_PATTERN,
    NAME_VALUE_PATTERN,
    SCORE_PREFIX_PATTERN,
    expect_known_word,
    new_element,
    read_attribute_set,
    read_attribute_sets,
    read_description,
    read_name_value_pairs,
    read_rules,
    read_score,
)

NODE_NAME_AND_TYPE_PATTERN = re.compile(r"([^:=]+)(?::(normal|member|ping|remote))?", re.IGNORECASE)
NODE_ID_PATTERN = re.compile(r"\$id=(.+)|([\w.-]+):", re.IGNORECASE)
TEMPLATE_REFERENCE_PATTERN = re.compile(r"@(.+)")
AGENT = re.compile(r"[A-Za-z0-9_:./-]+(?:@[^\s=]+)?")

PRIMITIVE_SET_TAG_BY_KEYWORD = {"params": "instance_attributes", "meta": "meta_attributes", "utilization": "utilization"}
GROUP_CLONE_SET_TAG_BY_KEYWORD = {"params": "instance_attributes", "meta": "meta_attributes"}
NODE_SET_TAG_BY_KEYWORD = {"attributes": "instance_attributes", "utilization": "utilization"}
OP_SET_TAG_BY_KEYWORD = {"op_params": "instance_attributes", "op_meta": "meta_attributes"}

OcfProviderLookup = Callable[[str], tuple[str, ...]]
"""The type of a function that returns the OCF providers which have a given agent, such as `IPaddr2`, on this host."""


def assume_heartbeat_provider(agent_type: str) -> tuple[str, ...]:
    """Return `heartbeat` as the provider of every agent. This is the fallback if agents cannot be looked up."""
    assert agent_type
    return ("heartbeat",)


def read_node(cursor: TokenCursor) -> etree._Element:
    element = etree.Element("node")
    if cursor.accept(NODE_ID_PATTERN):
        element.set("id", cursor.group(1) or cursor.group(2))
    match = cursor.expect(NODE_NAME_AND_TYPE_PATTERN, "the name of a node")
    element.set("uname", match.group(1))
    if match.group(2):
        element.set("type", match.group(2).lower())
    read_description(cursor, element)
    read_attribute_sets(cursor, element, NODE_SET_TAG_BY_KEYWORD, "attributes")
    for pair in element.iter("nvpair"):
        if pair.get("value") is None and pair.get("id-ref") is None:
            cursor.refuse(f"{pair.get('name')} needs a value", remedy=f"write {pair.get('name')}=VALUE")
    cursor.expect_end(NODE_SET_TAG_BY_KEYWORD)
    return element


def read_primitive(cursor: TokenCursor, tag: str, providers: OcfProviderLookup) -> etree._Element:
    """Parse a `primitive` or `rsc_template` statement."""
    element = new_element(tag, id=cursor.expect_id("an id"))
    if tag == "primitive" and cursor.accept(TEMPLATE_REFERENCE_PATTERN):
        element.set("template", cursor.group(1))
    else:
        _read_agent(cursor, element, providers)

    read_description(cursor, element)
    is_first = True
    while cursor.has_more:
        at = cursor.index
        if cursor.peek_is("operations"):
            cursor.take("operations")
            match = cursor.expect(ID_OR_ID_REF_PATTERN, "$id=ID or $id-ref=ID")
            get_or_create_operations_element(element).set(match.group(1).lower(), match.group(2))
        elif cursor.peek_is("op"):
            get_or_create_operations_element(element).append(_read_op(cursor))
        elif is_first or cursor.peek_is(*PRIMITIVE_SET_TAG_BY_KEYWORD):
            read_attribute_sets(cursor, element, PRIMITIVE_SET_TAG_BY_KEYWORD, "params" if is_first else "")
        is_first = False
        if cursor.index == at:
            break

    cursor.expect_end((*PRIMITIVE_SET_TAG_BY_KEYWORD, "op", "operations"))
    return element


def read_group(cursor: TokenCursor) -> etree._Element:
    """Parse a `group` statement. Its members must precede its attributes."""
    element = new_element("group", id=cursor.expect_id("an id"))
    members: list[str] = []
    while (word := cursor.peek()) is not None and "=" not in word and word.lower() not in GROUP_CLONE_SET_TAG_BY_KEYWORD:
        name = cursor.expect_resource()
        if name in members:
            cursor.refuse_previous_word(f"{name} is listed more than once")
        members.append(name)
    if not members:
        cursor.refuse("a group needs at least one member")
    read_description(cursor, element)
    read_attribute_sets(cursor, element, GROUP_CLONE_SET_TAG_BY_KEYWORD, "params")
    cursor.expect_end(GROUP_CLONE_SET_TAG_BY_KEYWORD)
    element.extend(new_element("member", id=name) for name in members)
    return element


def read_clone(cursor: TokenCursor, tag: str) -> etree._Element:
    """Parse a `clone` or `ms` statement."""
    element = new_element(tag, id=cursor.expect_id("an id"))
    child = cursor.expect_resource()
    read_description(cursor, element)
    read_attribute_sets(cursor, element, GROUP_CLONE_SET_TAG_BY_KEYWORD, "params")
    cursor.expect_end(GROUP_CLONE_SET_TAG_BY_KEYWORD)
    element.append(new_element("member", id=child))
    return element


def read_bundle(cursor: TokenCursor) -> etree._Element:
    element = new_element("bundle", id=cursor.expect_id("an id"))
    read_description(cursor, element)
    parts = (*grammar_tables.CONTAINER_ENGINES, "network", "storage", "meta", "primitive")
    while (part := cursor.accept_word(*parts)) is not None:
        if part == "primitive":
            element.append(new_element("member", id=cursor.expect_resource()))
        elif part == "meta":
            element.append(read_attribute_set(cursor, "meta_attributes", (*parts, "rule")))
        else:
            element.append(_read_bundle_clause(cursor, part, parts))
    cursor.expect_end(parts)
    return element


def read_monitor(cursor: TokenCursor) -> etree._Element:
    """Parse `monitor RSC[:ROLE] INTERVAL[:TIMEOUT]` into an `<op rsc=...>`, which configuration_edit.py adds to the resource."""
    resource, _, role = cursor.expect_resource().partition(":")
    element = new_element("op", name="monitor", rsc=resource)
    if role:
        element.set("role", expect_known_word(cursor, role, grammar_tables.ROLES, "a role"))
    interval, _, timeout = cursor.take("an interval").partition(":")
    element.set("interval", interval)
    if timeout:
        element.set("timeout", timeout)
    cursor.expect_end()
    return element


def split_agent_spec(name: str, providers: OcfProviderLookup) -> tuple[str, str, str]:
    """Split an agent name `[CLASS:[PROVIDER:]]TYPE` into (class, provider, type), or three empty strings if it is malformed.

    If an OCF agent's provider is omitted, choose one that has the agent, preferring heartbeat and then pacemaker. If no
    provider has the agent, choose heartbeat.
    """
    parts = name.split(":")
    if len(parts) > 3 or not all(parts):
        return "", "", ""
    if len(parts) == 3:
        return parts[0], parts[1], parts[2]
    kind = parts[0] if len(parts) == 2 else "ocf"
    if kind != "ocf":
        return kind, "", parts[-1]
    known = providers(parts[-1])
    for provider in ("heartbeat", "pacemaker"):
        if provider in known:
            return kind, provider, parts[-1]
    return kind, known[0] if known else "heartbeat", parts[-1]


def _read_agent(cursor: TokenCursor, element: etree._Element, providers: OcfProviderLookup) -> None:
    name = cursor.expect(AGENT, "an agent ([CLASS:[PROVIDER:]]TYPE)").group()
    kind, provider, agent_type = split_agent_spec(name, providers)
    if not agent_type:
        cursor.refuse_previous_word(f"{name!r} is not [CLASS:[PROVIDER:]]TYPE", remedy="for example ocf:heartbeat:IPaddr2")
    element.attrib.update({name: part for name, part in (("class", kind), ("provider", provider), ("type", agent_type)) if part})


def _read_op(cursor: TokenCursor) -> etree._Element:
    """Parse one `op` clause. The interval defaults to 0. Unknown attributes become parameters of the operation."""
    cursor.take("op")
    element = new_element("op", name=cursor.expect(LENIENT_ID_PATTERN, "the name of an operation").group())
    parameters = etree.Element("instance_attributes")
    for pair in read_name_value_pairs(cursor):
        name = pair.get("name") or ""
        if pair.get("value") is None and name[:1].isdigit():
            cursor.refuse(f"{name} needs a value", remedy=f"interval={name} or timeout={name}")
        if name in grammar_tables.OP_ATTRIBUTES and pair.get("id-ref") is None:
            element.set(name, pair.get("value", ""))
        else:
            parameters.append(pair)
    if element.get("interval") is None:
        element.set("interval", "0")
    if len(parameters):
        element.append(parameters)
    read_attribute_sets(cursor, element, OP_SET_TAG_BY_KEYWORD, "op_params" if cursor.peek_is("rule") else "")
    return element


def _read_bundle_clause(cursor: TokenCursor, tag: str, parts: tuple[str, ...]) -> etree._Element:
    """Parse a bundle's docker, podman, rkt, network or storage clause, with its attributes and mappings."""
    element = etree.Element(tag)
    target = element
    mappings: Mapping[str, str] = {"network": "port-mapping", "storage": "storage-mapping"}
    while (word := cursor.peek()) is not None and word.lower() not in parts:
        if tag in mappings and cursor.accept_word(mappings[tag]):
            target = etree.SubElement(element, mappings[tag])
            continue
        match = cursor.expect(NAME_VALUE_PATTERN, f"name=value for {tag}")
        if not re.fullmatch(r"[A-Za-z_][\w.-]*", match.group(1), re.ASCII):
            cursor.refuse_previous_word(f"{match.group(1)!r} cannot be the name of an attribute")
        target.set(match.group(1), match.group(2))
    return element


# ---- constraints -----------------------------------------------------------------------------------------------------


RESOURCE_REGEX_PATTERN = re.compile(r"/(.+)/", re.DOTALL)
LOCATION_OPTION_PATTERN = re.compile(r"\$?(role|resource-discovery)=(.+)", re.IGNORECASE)
SYMMETRICAL_OPTION_PATTERN = re.compile(r"symmetrical=(true|false|yes|no|on|off)", re.IGNORECASE)
NODE_ATTRIBUTE_OPTION_PATTERN = re.compile(r"node-attribute=(.+)", re.IGNORECASE)
LOSS_POLICY_OPTION_PATTERN = re.compile(rf"loss-policy=({'|'.join(grammar_tables.TICKET_LOSS_POLICIES)})", re.IGNORECASE)
RESOURCE_SET_OPTION_PATTERN = re.compile(r"(sequential|require-all)=(.*)", re.IGNORECASE)

BOOLEAN_BY_WORD = {"true": True, "yes": True, "on": True, "1": True, "false": False, "no": False, "off": False, "0": False}
CLOSING_BRACKETS = {"(": ")", "[": "]"}


def read_location(cursor: TokenCursor) -> etree._Element:
    element = new_element("rsc_location", id=cursor.expect_id("an id"))
    if cursor.accept(RESOURCE_REGEX_PATTERN):
        element.set("rsc-pattern", cursor.group(1))
    elif cursor.accept_word("{"):
        members = []
        while cursor.has_more and cursor.peek() != "}":
            members.append(cursor.tokens[cursor.index])
            cursor.index += 1
        if not cursor.accept_word("}"):
            cursor.refuse("the brace { is never closed")
        element.extend(_read_resource_sets(cursor, members, "role"))
    else:
        element.set("rsc", cursor.expect_resource())

    _read_location_attributes(cursor, element)
    if cursor.accept(SCORE_PREFIX_PATTERN):
        element.set(*read_score(cursor, cursor.group(1)))
        element.set("node", cursor.expect(LENIENT_ID_PATTERN, "the name of a node").group())
        _read_location_attributes(cursor, element)
    else:
        rules = read_rules(cursor)
        if not rules:
            cursor.refuse("SCORE: NODE or rule expected", remedy=f"for example: location {element.get('id')} RSC 100: NODE")
        element.extend(rules)

    cursor.expect_end(("rule", "role", "resource-discovery"))
    return element


def read_colocation(cursor: TokenCursor) -> etree._Element:
    element = new_element("rsc_colocation", id=cursor.expect_id("an id"))
    cursor.expect(SCORE_PREFIX_PATTERN, "SCORE:")
    kind, value = read_score(cursor, cursor.group(1))
    # A colocation's score must be a number, because CIB schema 3.0 removed scores taken from a node attribute.
    if kind != "score":
        cursor.refuse_previous_word(f"{value!r} is not a score", remedy="a number, inf or -inf")
    element.set("score", value)
    if tail := _take_trailing_option(cursor, NODE_ATTRIBUTE_OPTION_PATTERN):
        element.set("node-attribute", tail)
    _read_constraint_resources(cursor, element, "role", ("rsc", "with-rsc"))
    return element


def read_order(cursor: TokenCursor) -> etree._Element:
    """Parse an `order` statement. A legacy numeric score means Optional if it is 0, otherwise Mandatory."""
    element = new_element("rsc_order", id=cursor.expect_id("an id"))
    if cursor.accept(SCORE_PREFIX_PATTERN):
        word = cursor.group(1)
        kinds = {kind.lower(): kind for kind in grammar_tables.ORDER_KINDS}
        if word.lower() in kinds:
            element.set("kind", kinds[word.lower()])
        elif re.fullmatch(r"[+-]?(inf|INF)(inity|INITY)?|[+-]?[0-9]+", word):
            element.set("kind", "Optional" if word == "0" else "Mandatory")
        else:
            cursor.refuse_previous_word(
                f"{word!r} is not a kind of order", remedy=f"one of: {', '.join(grammar_tables.ORDER_KINDS)}"
            )
    if tail := _take_trailing_option(cursor, SYMMETRICAL_OPTION_PATTERN):
        element.set("symmetrical", "true" if BOOLEAN_BY_WORD[tail.lower()] else "false")
    _read_constraint_resources(cursor, element, "action", ("first", "then"))
    return element


def read_ticket(cursor: TokenCursor) -> etree._Element:
    element = new_element("rsc_ticket", id=cursor.expect_id("an id"))
    element.set("ticket", cursor.expect(SCORE_PREFIX_PATTERN, "TICKET:").group(1))
    if tail := _take_trailing_option(cursor, LOSS_POLICY_OPTION_PATTERN):
        element.set("loss-policy", tail.lower())
    _read_constraint_resources(cursor, element, "role", ("rsc",))
    return element


def _read_location_attributes(cursor: TokenCursor, element: etree._Element) -> None:
    while cursor.accept(LOCATION_OPTION_PATTERN):
        name, value = cursor.group(1).lower(), cursor.group(2)
        known = grammar_tables.ROLES if name == "role" else grammar_tables.RESOURCE_DISCOVERY_MODES
        element.set(name, expect_known_word(cursor, value, known, f"a value of {name}"))


def _take_trailing_option(cursor: TokenCursor, pattern: re.Pattern[str]) -> str:
    """If the statement's last word matches `pattern`, remove it and return its value. Otherwise return ""."""
    match = pattern.fullmatch(cursor.tokens[-1].text) if cursor.has_more else None
    if match is None:
        return ""
    cursor.tokens.pop()
    return match.group(1)


def _read_constraint_resources(
    cursor: TokenCursor, element: etree._Element, qualifier: str, attribute_names: tuple[str, ...]
) -> None:
    """Parse the resources that a constraint refers to, and store them in the constraint's XML `element`.

    `attribute_names` are the attributes of the constraint's simple form, such as `first` and `then`. That form is used if the
    statement has exactly one resource per attribute, and no bracket. Otherwise the resources become resource sets.
    """
    if cursor.remaining_word_count == 0:
        cursor.refuse("resources expected")
    if cursor.remaining_word_count == len(attribute_names) and not any(
        token.text[0:1] in "([" for token in cursor.tokens[cursor.index :]
    ):
        for name in attribute_names:
            _read_constraint_resource(cursor, element, qualifier, name)
    else:
        element.extend(_read_resource_sets(cursor, cursor.take_rest(), qualifier))


def _read_constraint_resource(cursor: TokenCursor, element: etree._Element, qualifier: str, name: str) -> None:
    resource, colon, word = cursor.take("a resource").partition(":")
    if not resource or "=" in resource:
        cursor.refuse_previous_word(f"{resource!r} is not a resource")
    element.set(name, resource)
    if word.isdigit():
        element.set(f"{name}-instance", word)
    elif colon:
        known = grammar_tables.ROLES if qualifier == "role" else grammar_tables.CONSTRAINT_ACTIONS
        element.set(f"{name}-{qualifier}", expect_known_word(cursor, word, known, f"a valid {qualifier}"))


def _read_resource_sets(cursor: TokenCursor, tokens: list[Token], qualifier: str) -> list[etree._Element]:
    """Parse tokens into `<resource_set>` elements.

    `qualifier` is "role" or "action", and says what the suffix in `RESOURCE:SUFFIX` means.
    """
    reader = _ResourceSetReader(cursor, qualifier)
    for token in _split_brackets_from_names(tokens):
        reader.read(token)
    reader.close()
    if not reader.sets:
        cursor.refuse("a resource set needs members")
    return reader.sets


def _split_brackets_from_names(tokens: list[Token]) -> list[Token]:
    """Split brackets that are attached to a name into separate tokens."""
    split: list[Token] = []
    for token in tokens:
        text, column = token.text, token.column
        while len(text) > 1 and text[0] in "([":
            split.append(Token(text[0], token.line, column))
            text, column = text[1:], column + 1
        closing: list[Token] = []
        while len(text) > 1 and text[-1] in ")]":
            closing.insert(0, Token(text[-1], token.line, column + len(text) - 1))
            text = text[:-1]
        split.append(Token(text, token.line, column))
        split.extend(closing)
    return split


@dataclass(slots=True)
class _ResourceSetReader:
    """Builds the `<resource_set>` elements of a constraint from its tokens.

    A new set begins at each bracket, and wherever the suffix of `RESOURCE:ROLE` or `RESOURCE:ACTION` changes.
    """

    cursor: TokenCursor
    qualifier: str
    sets: list[etree._Element] = field(default_factory=list)
    members: list[str] = field(default_factory=list)
    word: str = ""
    opened: Token | None = None
    flags: dict[str, bool] = field(default_factory=dict)

    def read(self, token: Token) -> None:
        flag = RESOURCE_SET_OPTION_PATTERN.fullmatch(token.text)
        if token.text == "_rsc_set_":
            return
        if token.text in CLOSING_BRACKETS:
            self._on_opening_bracket(token)
        elif token.text in CLOSING_BRACKETS.values():
            self._on_closing_bracket(token)
        elif flag:
            if flag.group(2).lower() not in BOOLEAN_BY_WORD:
                self.refuse(token, f"{flag.group(2)!r} is neither true nor false")
            self.flags[flag.group(1).lower()] = BOOLEAN_BY_WORD[flag.group(2).lower()]
        elif "=" in token.text:
            self.refuse(token, f"{token.text!r} is not an attribute of a set", "sequential= or require-all=")
        else:
            self._add_member(token)

    def close(self) -> None:
        """Finish the last set at the end of the statement, and reject an unclosed bracket."""
        if self.opened is not None:
            self.refuse(self.opened, f"the bracket {self.opened.text} is never closed")
        self._finish_current_set()

    def refuse(self, token: Token, message: str, remedy: str = "") -> None:
        raise_syntax_error(self.cursor.statement.source, token.line, token.column, message, "", remedy)

    def _on_opening_bracket(self, token: Token) -> None:
        if self.opened is not None:
            self.refuse(token, "resource sets cannot be nested")
        self._finish_current_set()
        self.opened = token
        self.flags = {"sequential": False}
        if token.text == "[":
            self.flags["require-all"] = False

    def _on_closing_bracket(self, token: Token) -> None:
        if self.opened is None:
            self.refuse(token, f"there is no bracket for {token.text} to close")
        elif token.text != CLOSING_BRACKETS[self.opened.text]:
            self.refuse(token, f"{token.text} does not close {self.opened.text}")
        elif not self.members:
            self.refuse(token, "the resource set is empty")
        self._finish_current_set()
        self.opened, self.flags = None, {}

    def _add_member(self, token: Token) -> None:
        name, colon, word = token.text.partition(":")
        if not name:
            self.refuse(token, f"{token.text!r} is not a resource")
        if colon:
            known = grammar_tables.ROLES if self.qualifier == "role" else grammar_tables.CONSTRAINT_ACTIONS
            found = [candidate for candidate in known if candidate.lower() == word.lower()]
            if not found:
                self.refuse(token, f"{word!r} is not a valid {self.qualifier}", f"one of: {', '.join(known)}")
            word = found[0]
        if word != self.word:
            self._finish_current_set()
            self.word = word
        self.members.append(name)

    def _finish_current_set(self) -> None:
        """Add the members collected so far as one set."""
        if not self.members:
            return
        element = etree.Element("resource_set")
        for name in ("require-all", "sequential"):
            if self.flags.get(name) is False:
                element.set(name, "false")
        if self.word:
            element.set(self.qualifier, self.word)
        element.extend(new_element("resource_ref", id=name) for name in self.members)
        self.sets.append(element)
        self.members, self.word = [], ""
