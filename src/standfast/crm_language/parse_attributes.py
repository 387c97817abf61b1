"""Parses the parts that many crm statements share: attribute sets, rules, rule expressions and scores.

ATTRS ::= $id-ref=ID | [$id=ID] [SCORE:] {RULE} {K=V | K | $ID[:K]=V | @ID[:K]}
RULE  ::= rule [$id=ID|$id-ref=ID] [[$]role=R] [SCORE:] EXP {and EXP | or EXP}
EXP   ::= A [TYPE:]OP V | A OP param{P}|meta{P} | defined A | not_defined A | date ...
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from lxml import etree

from standfast.crm_language import grammar_tables
from standfast.crm_language.lexer import LENIENT_ID_PATTERN, TokenCursor

NAME_VALUE_PATTERN = re.compile(r"([^=@$][^=]*)=(.*)", re.DOTALL)
NVPAIR_WITH_ID_PATTERN = re.compile(r"\$([^:=]+)(?::([^=]+))?=(.*)", re.DOTALL)
NVPAIR_REFERENCE_PATTERN = re.compile(r"@([^:]+)(?::(.+))?")
NVPAIR_NAME_PATTERN = re.compile(r"[^:=]+")
ID_OR_ID_REF_PATTERN = re.compile(r"\$(id-ref|id)=(.*)", re.IGNORECASE)
SCORE_PREFIX_PATTERN = re.compile(r"([^:=]+):")
ROLE_OPTION_PATTERN = re.compile(r"\$?role=(.+)", re.IGNORECASE)
NUMERIC_SCORE_PATTERN = re.compile(r"([+-]?)(?:(inf|INF)(?:inity|INITY)?|([0-9]+))")
VALUE_SOURCE_PATTERN = re.compile(r"(param|meta)\{([^\s{}]+)\}")
COMPARISON_OPERATOR_PATTERN = re.compile(
    rf"(?:({'|'.join(grammar_tables.EXPRESSION_TYPES)}):)?({'|'.join(grammar_tables.BINARY_OPERATIONS)})", re.IGNORECASE
)


def new_element(tag: str, **attributes: str) -> etree._Element:
    """Create an element, omitting attributes with empty values. Underscores in attribute names become dashes."""
    return etree.Element(tag, {name.rstrip("_").replace("_", "-"): value for name, value in attributes.items() if value})


def read_description(cursor: TokenCursor, element: etree._Element) -> None:
    if text := cursor.description():
        element.set("description", text)


def read_name_value_pairs(
    cursor: TokenCursor, terminators: Collection[str] = grammar_tables.ATTRIBUTE_LIST_END_KEYWORDS, *, needs_values: bool = False
) -> list[etree._Element]:
    """Parse consecutive `name=value`, `name`, `$id[:name]=value` and `@id[:name]` words into nvpair elements.

    With `needs_values`, reject a bare name, because the cluster would treat it as unset.
    """
    pairs: list[etree._Element] = []
    while (word := cursor.peek()) is not None and word.lower() not in terminators:
        if cursor.accept(NVPAIR_REFERENCE_PATTERN):
            pairs.append(new_element("nvpair", id_ref=cursor.group(1), name=cursor.group(2)))
        elif cursor.accept(NVPAIR_WITH_ID_PATTERN):
            ident, name = cursor.group(1), cursor.group(2) or cursor.group(1)
            pairs.append(etree.Element("nvpair", {"id": ident, "name": name, "value": cursor.group(3)}))
        elif cursor.accept(NAME_VALUE_PATTERN):
            pairs.append(etree.Element("nvpair", {"name": cursor.group(1), "value": cursor.group(2)}))
        elif cursor.accept(NVPAIR_NAME_PATTERN):
            if word.startswith("#"):
                why = "# starts a comment only at the beginning of a line"
                cursor.refuse_previous_word(f"{word} is not an attribute: {why}", remedy="put the comment on a line of its own")
            if needs_values:
                following = cursor.peek() or ""
                value = following if re.fullmatch(r"[\w.+-]+", following) else "VALUE"
                remedy = f"write {word}={value}{', without blanks' if following == '=' else ''}"
                cursor.refuse_previous_word(f"{word} needs a value", remedy=remedy)
            pairs.append(new_element("nvpair", name=word))
        else:
            break

    return pairs


def read_attribute_set(
    cursor: TokenCursor, tag: str, terminators: Collection[str] = grammar_tables.ATTRIBUTE_LIST_END_KEYWORDS
) -> etree._Element:
    """Parse one attribute set into a `tag` element. An `$id-ref` is resolved against the CIB later."""
    element = etree.Element(tag)
    if cursor.accept(ID_OR_ID_REF_PATTERN):
        name, value = cursor.group(1).lower(), cursor.group(2)
        if not value:
            cursor.refuse_previous_word(f"${name} needs an id")
        element.set(name, value)
        if name == "id-ref":
            return element
    if cursor.accept(SCORE_PREFIX_PATTERN):
        kind, value = read_score(cursor, cursor.group(1))
        if kind != "score":
            cursor.refuse_previous_word(f"{value!r} is not a score", remedy="a number or inf")
        element.set("score", value)
    element.extend(read_rules(cursor))
    element.extend(read_name_value_pairs(cursor, terminators, needs_values=tag in ("meta_attributes", "utilization")))
    return element


def read_attribute_sets(
    cursor: TokenCursor,
    out: etree._Element,
    names: Mapping[str, str],
    implicit: str = "",
    terminators: Collection[str] = grammar_tables.ATTRIBUTE_LIST_END_KEYWORDS,
) -> None:
    """Parse attribute sets that each begin with a keyword such as `params` or `meta`, and append them to `out`.

    The first set may omit its keyword if `implicit` names a default one.
    """
    if implicit and (word := cursor.peek()) is not None and word.lower() not in names:
        element = read_attribute_set(cursor, names[implicit], terminators)
        if len(element) or element.attrib:
            out.append(element)
    while (name := cursor.accept_word(*names)) is not None:
        out.append(read_attribute_set(cursor, names[name], terminators))


def read_rules(cursor: TokenCursor) -> list[etree._Element]:
    """Parse zero or more rules."""
    rules = []
    while cursor.accept_word("rule"):
        rules.append(_read_rule(cursor))
    return rules


def _read_rule(cursor: TokenCursor) -> etree._Element:
    rule = etree.Element("rule")
    if cursor.accept(ID_OR_ID_REF_PATTERN):
        rule.set(cursor.group(1).lower(), cursor.group(2))
    if cursor.accept(ROLE_OPTION_PATTERN):
        expect_known_word(cursor, cursor.group(1), grammar_tables.ROLES, "a role")
        # Keep the user's spelling of the role: in a rule, the schema accepts upper and lower case alike.
        rule.set("role", cursor.group(1))
    if rule.get("id-ref"):
        return rule

    if cursor.accept(SCORE_PREFIX_PATTERN):
        rule.set(*read_score(cursor, cursor.group(1)))
    else:
        rule.set("score", "INFINITY")

    rule.append(_read_expression(cursor))
    operator = ""
    while (word := cursor.accept_word("and", "or")) is not None:
        if operator and word != operator:
            cursor.refuse_previous_word("and / or cannot be mixed in one rule", remedy="write two rules")
        operator = word
        rule.append(_read_expression(cursor))

    if operator == "or":
        rule.set("boolean-op", operator)
    return rule


def _read_expression(cursor: TokenCursor) -> etree._Element:
    if cursor.accept_word("date"):
        return _read_date(cursor)
    unary = cursor.accept_word(*grammar_tables.UNARY_OPERATIONS)
    attribute = cursor.expect(LENIENT_ID_PATTERN, "the name of an attribute").group()
    if unary:
        return new_element("expression", operation=unary, attribute=attribute)
    match = cursor.expect(COMPARISON_OPERATOR_PATTERN, f"a comparison ({', '.join(grammar_tables.BINARY_OPERATIONS)})")
    element = new_element("expression", operation=match.group(2).lower(), attribute=attribute, type=cursor.group(1).lower())
    value = cursor.take("a value to compare with")
    source = VALUE_SOURCE_PATTERN.fullmatch(value)
    element.set("value", source.group(2) if source else value)
    if source:
        element.set("value-source", source.group(1))
    return element


def _read_date(cursor: TokenCursor) -> etree._Element:
    word = cursor.accept_word(*grammar_tables.DATE_OPERATIONS)
    if word is None:
        cursor.refuse("date needs lt, gt, in or spec")
    operation = grammar_tables.DATE_OPERATIONS[word]
    element = new_element("date_expression", operation=operation)
    if operation in ("lt", "gt"):
        element.set("end" if operation == "lt" else "start", cursor.take("a date"))
        return element

    fields = _read_date_fields(cursor)
    if operation == "in_range":
        for name in ("start", "end"):
            if name in fields:
                element.set(name, fields.pop(name))
        if not element.get("start") and not element.get("end"):
            cursor.refuse("date in needs start= or end=")
        if fields:
            element.append(new_element("duration", **fields))
    elif not fields or "start" in fields or "end" in fields:
        cursor.refuse("date spec needs fields such as hours=9-17 or weekdays=1-5", at=cursor.index - 1 if fields else None)
    else:
        element.append(new_element("date_spec", **fields))

    return element


def _read_date_fields(cursor: TokenCursor) -> dict[str, str]:
    fields: dict[str, str] = {}
    while cursor.accept(NAME_VALUE_PATTERN):
        name, value = cursor.group(1).lower(), cursor.group(2)
        if name not in grammar_tables.DATE_FIELDS and name not in ("start", "end"):
            # This `name=value` word is not part of the date expression, so put it back for the caller to parse.
            cursor.index -= 1
            break
        if not value:
            cursor.refuse_previous_word(f"{name} needs a value")
        fields[name] = value
    return fields


def read_score(cursor: TokenCursor, text: str) -> tuple[str, str]:
    """Return `("score", N)` for a number or (-)inf. Otherwise return `("score-attribute", NAME)` for a node attribute."""
    word = grammar_tables.SCORE_BY_WORD.get(text.lower())
    if word:
        return "score", word
    number = NUMERIC_SCORE_PATTERN.fullmatch(text)
    if number:
        return "score", number.group(1) + ("INFINITY" if number.group(2) else number.group(3))
    if not LENIENT_ID_PATTERN.fullmatch(text):
        cursor.refuse_previous_word(f"{text!r} is neither a score nor the name of a node attribute")
    return "score-attribute", text


def expect_known_word(cursor: TokenCursor, word: str, known: Collection[str], expected: str) -> str:
    """Return the entry of `known` that equals `word` ignoring case, or raise a syntax error."""
    found = [wanted for wanted in known if wanted.lower() == word.lower()]
    if not found:
        cursor.refuse(f"{word!r} is not {expected}", remedy=f"one of: {', '.join(known)}", at=max(cursor.index - 1, 0))
    return found[0]
