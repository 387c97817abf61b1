"""Reads a declared text, whose `script` lines stand for the objects that `crm script run` makes of the same words.

    script virtual-ip id=ha-vip ip=172.16.0.100/24
    script service unit=nginx runs=everywhere

A line that names no address uses the only one above it. If there is none, it uses the only one in the rest of the text, and
failing that the only one that the cluster keeps. A `primitive` statement may amend what a line makes (amended_primitives.py).
A line that is repeated with another address ties that address to the same service.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from dataclasses import replace
from typing import NamedTuple

from lxml import etree

from standfast.base.input_limits import FAILOVER_IPS_MAX
from standfast.base.report import Refused, Report, Severity, error
from standfast.crm_language.amended_primitives import amended
from standfast.crm_language.cluster_script import Script
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.grammar_tables import PROPERTY_SET_KEYWORDS
from standfast.crm_language.lexer import Statement, split_into_statements
from standfast.crm_language.parse_objects import OcfProviderLookup
from standfast.crm_language.pasted_text import without_prefixes_and_comments
from standfast.crm_language.script_addresses import ADDRESS_SCRIPT, AddressBook, plan_script_with
from standfast.crm_language.statement_parser import Definition, parse, parse_text

SCRIPT_KEYWORD = "script"
_DECLARABLE_STEP_KINDS = ("cib", "check_unit", "wait_for")
"""A declaration has no use for `wait_for`, because `crm --wait` waits for the whole change."""
_ADDRESS_LINE_PATTERN = re.compile(r"^[ \t]*(primitive +\S+ +(ocf:heartbeat:)?IPaddr2|script +virtual-ip)\s", re.MULTILINE)
"""Matches the usual ways to write a failover IP, so that a text with far too many is refused before it is parsed."""
_USAGE = "script NAME PARAMETER=VALUE ...; crm script list shows the names"


class ScriptLine(NamedTuple):
    """A `script` line, with its position in the text."""

    name: str
    values: Mapping[str, str]
    where: str


class ExpandedLine(NamedTuple):
    """What a `script` line defines, the arguments of its `check_unit` steps, and its warnings.

    `scripts` are the names of its script, and of those that it includes.
    """

    where: str
    definitions: tuple[Definition, ...]
    unit_checks: tuple[str, ...]
    warnings: tuple[Report, ...]
    scripts: frozenset[str]


class ExpandedText(NamedTuple):
    """The definitions of a text in order, and those of the implied definitions that the text does not replace."""

    definitions: tuple[Definition, ...]
    implied: tuple[Definition, ...]
    script_lines: tuple[ExpandedLine, ...]


def parse_declared_text(text: str, source: str, providers: OcfProviderLookup) -> tuple[Definition | ScriptLine, ...]:
    """Parse all statements and `script` lines of a text. Raise Refused at the first error."""
    text = without_prefixes_and_comments(text)
    addresses = len(_ADDRESS_LINE_PATTERN.findall(text))
    if addresses > FAILOVER_IPS_MAX and "native" not in text:  # With native=false, the shell agent has no such limit.
        why = f"{source} has {addresses:,}, and the limit is {FAILOVER_IPS_MAX:,}"
        raise Refused(error("crm.too-large", "too many failover IPs", why, "route a subnet to one failover IP"))
    return tuple(
        _parse_script_line(each) if each.tokens[0].text.lower() == SCRIPT_KEYWORD else parse(each, providers)
        for each in split_into_statements(text, source)
    )


def _parse_script_line(statement: Statement) -> ScriptLine:
    words = statement.tokens[1:]
    if words and words[0].text == "run":  # The line was copied from `crm script run`.
        words = words[1:]
    if not words or "=" in words[0].text:
        raise Refused(error("crm.syntax", "the line names no script", "", _USAGE, statement.where))
    values: dict[str, str] = {}
    for word in words[1:]:
        name, _, value = word.text.partition("=")
        where = f"{statement.source}:{word.line}:{word.column}"
        if not name or not value.strip():
            remedy = 'write PARAMETER=VALUE, or PARAMETER="SEVERAL WORDS"'
            if name in ("op", "meta"):
                remedy = f"add a line of its own: primitive ID AGENT {name} ..."
            raise Refused(error("crm.syntax", f"{word.text[:60]!r} is not a parameter with a value", "", remedy, where))
        if name in values:
            raise Refused(error("crm.syntax", f"{name} is given twice", "", "", where))
        values[name] = value.strip()
    return ScriptLine(words[0].text, values, statement.where)


def expand_script_lines(
    statements: Sequence[Definition | ScriptLine],
    load_script: Callable[[str], Script],
    providers: OcfProviderLookup,
    implied: Sequence[Definition] = (),
    kept: Configuration | None = None,
) -> ExpandedText:
    """Replace each `script` line with its definitions. Raise Refused, with the line's position, if one has an error.

    `implied` are definitions that stand above the text unless it has their ids. `kept` holds the cluster's objects that stay
    whatever the text says.
    """

    def expand(line: ScriptLine, book: AddressBook) -> ExpandedLine:
        try:
            return _expand_line(line, load_script(line.name), book, providers)
        except Refused as refused:
            raise Refused(*(report._replace(where=line.where) for report in refused.reports)) from None

    # Addresses come first, because a line may use one that is defined further down.
    partly = [
        expand(each, AddressBook()) if isinstance(each, ScriptLine) and each.name == ADDRESS_SCRIPT else each
        for each in statements
    ]
    known = _joined_definitions([each for each in partly if not isinstance(each, ScriptLine)])
    stated = {each.ident for each in known if each.keyword not in (*PROPERTY_SET_KEYWORDS, "monitor", "node")}
    implied = tuple(each for each in implied if each.ident not in stated)
    if not any(isinstance(each, ScriptLine) for each in statements):
        return ExpandedText(known, implied, ())

    book = AddressBook.of(kept) if kept is not None else AddressBook()
    book.add((*implied, *known))
    book.mark_as_above(implied)
    expanded: list[Definition | ExpandedLine] = []
    for each in partly:
        if isinstance(each, ScriptLine):
            expanded.append(expand(each, book))
            book.add(_definitions_of(expanded[-1]))
        else:
            expanded.append(each)
        book.mark_as_above(_definitions_of(expanded[-1]))
    return ExpandedText(
        _joined_definitions(expanded), implied, tuple(each for each in expanded if isinstance(each, ExpandedLine))
    )


def _joined_definitions(statements: Sequence[Definition | ExpandedLine]) -> tuple[Definition, ...]:
    """Return the definitions in order. A primitive that a line makes takes up the first statement that has its id."""
    lines = (each for each in statements if isinstance(each, ExpandedLine))
    made = {each.ident for line in lines for each in line.definitions if each.keyword == "primitive"}
    amendments: dict[str, Definition] = {}
    for each in statements:
        if isinstance(each, Definition) and each.keyword == "primitive" and each.ident in made:
            amendments.setdefault(each.ident, each)

    definitions: list[Definition] = []
    place_by_id: dict[str, int] = {}
    for each in statements:
        if isinstance(each, Definition):
            definitions += () if amendments.get(each.ident) is each else (each,)
            continue
        for made_one in each.definitions:
            one = amended(made_one, amendments[made_one.ident]) if made_one.ident in amendments else made_one
            place = place_by_id.setdefault(one.ident, len(definitions))
            if place < len(definitions) and (both := _as_one(definitions[place], one)):
                definitions[place] = both
            else:
                definitions.append(one)
    return tuple(definitions)


def _as_one(earlier: Definition, later: Definition) -> Definition | None:
    """Return the one object that two lines have made under the same id, or None if they contradict each other.

    The groups of a repeated line differ only in their address. The later address starts after the earlier ones.
    """
    if etree.tostring(earlier.element) == etree.tostring(later.element):
        return earlier
    if not earlier.keyword == later.keyword == "group":
        return None
    known, wanted = ([member.get("id", "") for member in each.element.iter("member")] for each in (earlier, later))
    new = [name for name in wanted if name not in known]
    if len(new) != 1 or len(wanted) < 2:
        return None
    group = deepcopy(earlier.element)
    following = wanted[wanted.index(new[0]) + 1 :]
    group.insert(known.index(following[0]) if following else len(known), etree.Element("member", id=new[0]))
    return replace(earlier, element=group)


def _definitions_of(statement: Definition | ScriptLine | ExpandedLine) -> tuple[Definition, ...]:
    if isinstance(statement, ScriptLine):
        return ()
    return statement.definitions if isinstance(statement, ExpandedLine) else (statement,)


def _expand_line(line: ScriptLine, script: Script, book: AddressBook, providers: OcfProviderLookup) -> ExpandedLine:
    plan = plan_script_with(script, line.values, book)
    if other := next((step for step in plan.steps if step.kind not in _DECLARABLE_STEP_KINDS), None):
        why = f"its step `{other.kind}` is an action, and no part of the configuration"
        raise Refused(error("script.not-declarable", f"{script.name} cannot be used in a file", why, "use crm script run"))
    text = "\n".join(step.text for step in plan.steps if step.kind == "cib")
    return ExpandedLine(
        line.where,
        tuple(replace(each, where=line.where) for each in parse_text(text, script.name, providers)),
        tuple(step.text for step in plan.steps if step.kind == "check_unit"),
        tuple(report._replace(where=line.where) for report in plan.reports if report.severity is Severity.WARNING),
        script.names,
    )
