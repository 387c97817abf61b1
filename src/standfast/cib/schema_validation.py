"""Validate a CIB against its schema (schema_table.py). Each error is reported with its line, element id and a remedy.

Ids must also be unique, and references must resolve. As in Pacemaker, <status> is not checked, and a CIB without
`validate-with` is tried against all schemas until one fits.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Final, NamedTuple

from lxml.etree import _Element as Element

from standfast.base.report import Refused, Report, error
from standfast.cib.refusal import CibExitCode
from standfast.cib.schema_patterns import Pattern, PatternKind
from standfast.cib.schema_table import GRAMMAR, VERSIONS, Grammar, read_grammar

FAULTS_MAX: Final = 20
PREFIX: Final = "pacemaker-"
NEWEST: Final = VERSIONS[-1]
NO_SCHEMA: Final = "none"
"""The value of `validate-with` that turns schema validation off."""


class Violation(NamedTuple):
    """One schema violation in a document. `code` becomes the report code `cib.<code>`."""

    element: Element
    code: str
    what: str
    remedy: str

    @property
    def line(self) -> int:
        """Return the element's line in the parsed text, or 0 if the element was created in memory."""
        return self.element.sourceline or 0


@cache
def grammar_for_version(version: str) -> Grammar:
    """Return the cached grammar for a schema version such as `3.9`."""
    return read_grammar(GRAMMAR, VERSIONS, version)


def version_from_schema_name(validate_with: str | None) -> str | None:
    """Return the version in a schema name (`3.9` for `pacemaker-3.9`), or None if the schema is unknown."""
    name = (validate_with or "").removeprefix(PREFIX)
    return name if validate_with == PREFIX + name and name in VERSIONS else None


def conforms_to_schema(root: Element, version: str) -> bool:
    """Return True if the `cib` element is valid for this schema version."""
    return not schema_violations(root, version, limit=1)


def schema_violations(root: Element, version: str, limit: int = FAULTS_MAX) -> list[Violation]:
    """Return at most `limit` schema violations of a `cib` element, in document order."""
    return _ValidationPass(grammar_for_version(version), limit).validate_document(root)


class _ValidationPass:
    """One validation pass over a document. It collects at most `limit` violations in `found`."""

    def __init__(self, schema: Grammar, limit: int) -> None:
        self._schema = schema
        self._limit = limit
        self._ids: dict[str, Element] = {}
        self._references: list[tuple[Element, str, str]] = []
        self.found: list[Violation] = []

    def validate_document(self, root: Element) -> list[Violation]:
        if root.tag != "cib":
            return [Violation(root, "not-a-cib", f"the outermost element is <{root.tag!s}>, not <cib>", "")]
        waiting = [(root, "cib")]
        while waiting and len(self.found) < self._limit:
            element, definition = waiting.pop()
            waiting.extend(reversed(self._validate_element(element, definition)))
        for element, name, target in self._references:
            if target not in self._ids:
                remedy = f"define {target} in the same change, or remove the reference first"
                self._add_violation(element, "dangling", f"{name}={target!r}: no such object", remedy)
        self.found.sort(key=lambda fault: fault.line)
        return self.found

    def _validate_element(self, element: Element, definition: str) -> list[tuple[Element, str]]:
        """Validate an element's attributes and the tags of its children.

        Return the children that must be validated next, each with the name of its definition in the schema.
        """
        items = element.items()
        layout = self._schema.attribute_validation_plan(definition, tuple(name for name, _ in items))
        values = [value for _, value in items]
        # Cache the result of the attribute validation, because many elements have the same attribute names.
        # For such elements, the result depends only on which of the values have the right type.
        fits = tuple([datatype.accepts(values[at]) for at, datatype in layout.checks])
        state = layout.outcomes.get(fits)
        if state is None:
            state = self._validate_attributes(element, definition, items)
            if state.kind is PatternKind.NONE:
                state = self._pattern_allowing_any_child_order(definition)
            else:
                layout.outcomes[fits] = state
        for at, is_reference in layout.naming:
            self._record_id(element, items[at][0], values[at].strip(), is_reference=is_reference)
        if not len(element) and state.is_complete:
            return []
        return self._validate_children(element, definition, state)

    def _validate_attributes(self, element: Element, definition: str, items: list[tuple[str, str]]) -> Pattern:
        """Validate an element's attributes, and return the schema pattern that its children must match.

        If the attributes are invalid, report the errors and return the pattern that matches nothing (`none`).
        """
        patterns = self._schema.patterns
        whole = state = self._schema.definition(definition)
        is_right = True
        for name, value in items:
            after = patterns.match_attribute(state, name, value)
            if after.kind is PatternKind.NONE:
                self._report_bad_attribute(element, whole, state, name, value)
                is_right = False
            else:
                state = after
        closed = patterns.match_end_of_attributes(state)
        if is_right and closed.kind is PatternKind.NONE:
            self._report_missing_attributes(element, state)
        return closed if is_right else patterns.none

    def _validate_children(self, element: Element, definition: str, state: Pattern) -> list[tuple[Element, str]]:
        patterns = self._schema.patterns
        children: list[tuple[Element, str]] = []
        for child in element:
            tag = str(child.tag)
            after, inner = patterns.match_child(state, tag)
            if after.kind is PatternKind.NONE:
                whole = self._schema.definition(definition)
                self._report_bad_child(element, whole, state, child)
                inner = whole.children().get(tag, "")
            else:
                state = after
            if inner and inner != "status":
                children.append((child, inner))
        if not state.is_complete:
            self._report_missing_children(element, state)
        return children

    def _record_id(self, element: Element, name: str, id_value: str, *, is_reference: bool) -> None:
        """Remember the id that `element` defines, and report a violation if another element already has that id.

        With `is_reference`, the element only refers to the id. Such references are checked at the end of the document.
        """
        if is_reference:
            self._references.append((element, name, id_value))
            return
        other = self._ids.setdefault(id_value, element)
        if other is not element:
            line = f" in line {other.sourceline}" if other.sourceline else ""
            what = f"id {id_value!r} is taken by <{other.tag!s}>{line}"
            self._add_violation(element, "id-taken", what, "ids are unique in a configuration: choose another")

    def _pattern_allowing_any_child_order(self, definition: str) -> Pattern:
        """Return a lenient pattern that allows the child elements of the schema definition in any order and number.

        It lets validation continue with an element's children after one of its attributes was invalid.
        """
        make = self._schema.patterns
        whole = self._schema.definition(definition)
        return make.optional(make.one_or_more(make.choice(part for part in whole.walk() if part.kind is PatternKind.CHILD)))

    # ---- error messages ---------------------------------------------------------------------------------------------

    def _report_bad_attribute(self, element: Element, full_pattern: Pattern, state: Pattern, name: str, value: str) -> None:
        known = full_pattern.attributes()
        possible = state.attributes().get(name)
        if name not in known:
            remedy = f"known here: {' '.join(sorted(known))}" if known else "it has no attributes"
            self._add_violation(element, "unknown-attribute", f"{name}={value[:40]!r}: no such attribute", remedy)
        elif possible is None:
            self._add_violation(
                element,
                "excess-attribute",
                f"{name}={value[:40]!r} conflicts with the other attributes",
                f"remove {name}, or them",
            )
        else:
            meanings = dict.fromkeys(datatype.meaning for datatype in possible if datatype is not None)
            code = "bad-id" if name == "id" else "bad-value"
            self._add_violation(element, code, f"{name}={value[:40]!r} is not allowed", f"must be {', or '.join(meanings)}")

    def _report_missing_attributes(self, element: Element, state: Pattern) -> None:
        ways: list[tuple[str, ...]] = []
        for way in sorted(_missing_attribute_alternatives(state, self._schema), key=len):
            if not any(set(shorter) <= set(way) for shorter in ways):
                ways.append(way)
        wanted = " or ".join(" and ".join(way) for way in ways[:3])
        self._add_violation(element, "incomplete", f"without {wanted}", f"add {wanted}")

    def _report_bad_child(self, element: Element, full_pattern: Pattern, state: Pattern, child: Element) -> None:
        tag = str(child.tag)
        allowed = full_pattern.children()
        if tag not in allowed:
            remedy = f"allowed in <{element.tag!s}>: {' '.join(sorted(allowed)) or 'nothing'}"
            self._add_violation(child, "unknown-element", f"is not allowed in <{element.tag!s}>", remedy)
        elif any(sibling.tag == tag for sibling in child.itersiblings(preceding=True)) and tag not in state.children():
            self._add_violation(child, "twice", f"a second <{tag}> in <{element.tag!s}>", "merge the two")
        else:
            here = " ".join(sorted(state.children())) or "nothing more"
            self._add_violation(child, "misplaced-element", f"out of order in <{element.tag!s}>", f"expected here: {here}")

    def _report_missing_children(self, element: Element, state: Pattern) -> None:
        wanted = " or ".join(f"<{tag}>" for tag in sorted(_required_children(state)))
        self._add_violation(element, "incomplete", f"without {wanted}", f"add {wanted}")

    def _add_violation(self, element: Element, code: str, message: str, remedy: str) -> None:
        if len(self.found) < self._limit:
            self.found.append(Violation(element, code, message, remedy))


def describe_element(element: Element) -> str:
    """Return a short description of an element for messages, such as `<rsc_location id=loc1>`."""
    own = element.get("id") or element.get("uname")
    return f"<{element.tag!s}>" if own is None else f"<{element.tag!s} id={own}>"


def _missing_attribute_alternatives(pattern: Pattern, schema: Grammar) -> list[tuple[str, ...]]:
    """Return a few alternative sets of attributes, each of which would supply what the schema pattern still requires."""
    kind = pattern.kind
    if schema.patterns.match_end_of_attributes(pattern).kind is not PatternKind.NONE:
        return [()]
    if kind is PatternKind.ATTRIBUTE:
        return [(pattern.name,)]
    if kind is PatternKind.EITHER:
        return [way for part in pattern.parts for way in _missing_attribute_alternatives(part, schema)]
    ways: list[tuple[str, ...]] = [()]
    for part in pattern.parts:
        more = _missing_attribute_alternatives(part, schema)[:4]
        ways = [(*way, *(name for name in other if name not in way)) for way in ways[:8] for other in more]
    return ways


def _required_children(pattern: Pattern) -> Mapping[str, str]:
    """Return the child elements that the schema pattern requires next, so that an error message can list them."""
    if pattern.is_complete:
        return {}
    if pattern.kind in {PatternKind.SEQUENCE, PatternKind.BOTH}:
        return next((found for part in pattern.parts if (found := _required_children(part))), {})
    return pattern.children()


CONFIGURATION_SECTION_TAGS = (
    "acls",
    "alerts",
    "constraints",
    "crm_config",
    "fencing-topology",
    "nodes",
    "op_defaults",
    "resources",
    "rsc_defaults",
    "tags",
)
"""The tags of the sections allowed in `configuration`."""


def validate_schema(root: Element, where: str = "cib") -> None:
    """Validate a `cib` element. Raise Refused (exit code 78) with one report per violation, at most FAULTS_MAX."""
    reports = schema_violation_reports(root, where)
    if reports:
        raise Refused(*reports, exit_code=int(CibExitCode.CONFIG))


def schema_violation_reports(root: Element, where: str = "cib") -> list[Report]:
    """Return a report for each schema violation in the CIB. A CIB without `validate-with` may match any schema version."""
    named = root.get("validate-with")
    if named == NO_SCHEMA:
        return []
    version = version_from_schema_name(named)
    if named is None:
        version = find_matching_schema_version(root) or VERSIONS[-2]
    if version is None:
        known = f"{PREFIX}{VERSIONS[0]} to {PREFIX}{VERSIONS[-1]}, or none"
        return [
            error(
                "cib.unknown-schema",
                "Cannot validate CIB with unknown validate-with (manually edit to use a known schema)",
                repr((named or "")[:40]),
                f"known: {known}",
                f"{where}:1",
            )
        ]
    return [violation_as_report(fault, where) for fault in schema_violations(root, version)]


def find_matching_schema_version(root: Element) -> str | None:
    """Return a schema version that the document conforms to, or None. Try 3.x, 4.x, 2.x and 1.x, each oldest first."""
    generations: dict[str, list[str]] = {}
    for version in VERSIONS:
        generations.setdefault(version.partition(".")[0], []).append(version)
    for generation in ("3", "4", "2", "1"):
        for version in generations[generation]:
            if conforms_to_schema(root, version):
                return version
    return None


def violation_as_report(violation: Violation, where: str) -> Report:
    """Convert a violation into a report such as `WHERE:LINE: <rsc_location id=loc1>: node=...: no such attribute`."""
    place = f"{where}:{violation.line}" if violation.line else where
    return error(f"cib.{violation.code}", f"{describe_element(violation.element)}: {violation.what}", "", violation.remedy, place)
