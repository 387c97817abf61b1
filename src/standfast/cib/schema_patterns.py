"""The RELAX NG patterns with which the attributes and children of CIB elements are validated.

A pattern describes the content that an element may have. Validation matches one attribute or child at a time. Each match
yields a new pattern for the remaining content, called the derivative (J. Clark, "An algorithm for RELAX NG validation", 2002).
Only the part of RELAX NG that schema_table.py needs is implemented.

`PatternFactory` interns equal patterns, and each pattern caches its derivatives. Validation therefore costs only a few lookups
per attribute and child.

Attribute types have the names used in schema_table.py. As in XML Schema, white space around a value is ignored. As in libxml2,
numbers have at most DIGITS_MAX digits.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum
from functools import cache
from typing import Final, NamedTuple

DIGITS_MAX: Final = 24
_BLANKS: Final = " \t\r\n"


class Datatype:
    """The type of an attribute value.

    If `words` is set, a value must be one of them. Otherwise it must match `pattern` and not be in `excluded`. Surrounding
    white space is ignored. `meaning` completes the error message "must be ...".
    """

    __slots__ = ("excluded", "meaning", "pattern", "words")

    def __init__(
        self, pattern: str, meaning: str, words: frozenset[str] = frozenset(), excluded: frozenset[str] = frozenset()
    ) -> None:
        self.pattern = re.compile(pattern, re.DOTALL)
        self.meaning = meaning
        self.words = words
        self.excluded = excluded

    def accepts(self, value: str) -> bool:
        """Return True if `value` is valid for this type."""
        if value in self.words:
            return True
        bare = value.strip(_BLANKS)
        if self.words:
            return bare in self.words
        return self.pattern.fullmatch(bare) is not None and (not self.excluded or " ".join(bare.split()) not in self.excluded)


def _regex_datatype(pattern: str, meaning: str) -> Datatype:
    return Datatype(pattern, meaning)


def _text_datatype_excluding(meaning: str, words: str, *phrases: str) -> Datatype:
    return Datatype(".*", meaning, excluded=frozenset((*words.split(), *phrases)))


_DIGITS_PATTERN = rf"[0-9]{{1,{DIGITS_MAX}}}"
_NON_NEGATIVE_INTEGER_PATTERN = rf"\+?{_DIGITS_PATTERN}|-0{{1,{DIGITS_MAX}}}"
_XML_NAME_PATTERN = r"[^\W\d][\w.\-\u00b7]*"

DATATYPES: Final[dict[str, Datatype]] = {
    "id": _regex_datatype(_XML_NAME_PATTERN, "an id: letters, digits, `_`, `-` and `.`, a letter or `_` first"),
    "idref": _regex_datatype(
        _XML_NAME_PATTERN, "the id of another element: letters, digits, `_`, `-` and `.`, a letter or `_` first"
    ),
    "boolean": _regex_datatype("true|false|1|0", "true or false"),
    "integer": _regex_datatype(rf"[+-]?{_DIGITS_PATTERN}", "a whole number"),
    "count": _regex_datatype(_NON_NEGATIVE_INTEGER_PATTERN, "a whole number, 0 or more"),
    "positive": _regex_datatype(r"\+?0*[1-9][0-9]*", "a whole number, 1 or more"),
    "level": _regex_datatype(r"\+?0*[1-9]", "a number from 1 to 9"),
    "score": _regex_datatype(rf"[+-]?{_DIGITS_PATTERN}|[+-]?INFINITY", "a score: a whole number, INFINITY or -INFINITY"),
    "ports": _regex_datatype(r"[0-9\-]+", "a port or a range of ports, such as 3000-3010"),
    "devices": _regex_datatype(r"[a-zA-Z0-9_.\-]+(,[a-zA-Z0-9_.\-]+)*", "ids of fencing devices, separated by commas"),
    "stack": _text_datatype_excluding(
        "a cluster layer that still exists", "heartbeat openais cman", "classic openais", "classic openais (with plugin)"
    ),
    "option": _text_datatype_excluding(
        "an option that still exists",
        "cluster-infrastructure cluster_recheck_interval dc_deadtime default-action-timeout default_action_timeout"
        " default-migration-threshold default_migration_threshold default-resource-failure-stickiness"
        " default_resource_failure_stickiness default-resource-stickiness default_resource_stickiness election_timeout"
        " expected-quorum-votes is-managed-default is_managed_default no_quorum_policy notification-agent"
        " notification-recipient remove_after_stop shutdown_escalation startup_fencing stonith_action stonith_enabled"
        " stop_orphan_actions stop_orphan_resources symmetric_cluster transition_idle_timeout",
    ),
    "option4": _text_datatype_excluding(
        "an option that still exists",
        "crmd-finalization-timeout crmd-integration-timeout crmd-transition-delay remove-after-stop stonith-action",
    ),
    "stonith_action": _text_datatype_excluding("an action that still exists (use off)", "poweroff"),
    "meta": _text_datatype_excluding(
        "a meta-attribute that still exists", "isolation isolation-host isolation-instance isolation-wrapper"
    ),
    "meta4": _text_datatype_excluding("a meta-attribute that still exists", "restart-type"),
    "op_meta": _text_datatype_excluding("a meta-attribute of operations that still exists", "requires"),
    "op_meta4": _text_datatype_excluding("a meta-attribute of operations that still exists", "can_fail role_after_failure"),
    "param": _text_datatype_excluding(
        "a parameter that still exists",
        "pcmk_arg_map pcmk_list_cmd pcmk_monitor_cmd pcmk_off_cmd pcmk_on_cmd pcmk_reboot_cmd pcmk_status_cmd",
    ),
    "op_param": _text_datatype_excluding(
        "a parameter (properties of the operation are attributes of <op>)",
        "interval-origin start-delay enabled on-fail record-pending role timeout requires",
    ),
}  # fmt: skip


@cache
def enumeration_datatype(words: tuple[str, ...]) -> Datatype:
    """Return the type of an attribute whose value must be one of `words`."""
    return Datatype("", f"one of {' '.join(words)}" if len(words) > 1 else words[0], words=frozenset(words))


class PatternKind(Enum):
    """The kinds of RELAX NG pattern."""

    NONE = "none"  # matches nothing (RELAX NG's notAllowed)
    EMPTY = "empty"  # matches empty content
    ATTRIBUTE = "attribute"
    CHILD = "child"
    EITHER = "either"
    SEQUENCE = "sequence"
    BOTH = "both"  # all parts in any order (RELAX NG's interleave)
    MANY = "many"  # one or more repetitions


class Child(NamedTuple):
    """An allowed child element: its tag, and the name of the schema definition for its content."""

    tag: str
    definition: str


class Pattern:
    """A RELAX NG pattern: a description of the attributes and children that an element may have.

    During validation, a pattern describes only the content that has not been matched yet. One `PatternFactory` creates all
    patterns, and reuses equal ones. Patterns are immutable except for their caches.
    """

    __slots__ = (
        "_attributes",
        "_children",
        "after_attribute",
        "after_child",
        "child",
        "closed",
        "is_complete",
        "kind",
        "name",
        "parts",
        "serial",
        "type",
    )

    def __init__(
        self,
        serial: int,
        kind: PatternKind,
        parts: tuple[Pattern, ...],
        name: str,
        datatype: Datatype | None,
        child: Child | None,
    ) -> None:
        self.serial = serial
        self.kind = kind
        self.parts = parts
        self.name = name
        self.type = datatype
        self.child = child
        self.is_complete = _matches_empty_content(kind, parts)
        self.after_attribute: dict[tuple[str, tuple[bool, ...]], Pattern] = {}
        self.after_child: dict[str, tuple[Pattern, str]] = {}
        self.closed: Pattern | None = None
        # The results of attributes() and children() are cached, because validation calls them for each attribute and each error.
        self._attributes: dict[str, list[Datatype | None]] | None = None
        self._children: dict[str, str] | None = None

    def walk(self) -> Iterator[Pattern]:
        """Yield this pattern and all its subpatterns, including repeats."""
        yield self
        for part in self.parts:
            yield from part.walk()

    def attributes(self) -> Mapping[str, Sequence[Datatype | None]]:
        """Return each attribute that the pattern allows, with its possible types. None stands for any text."""
        if self._attributes is None:
            self._attributes = self._collect_attributes()
        return self._attributes

    def children(self) -> Mapping[str, str]:
        """Return the child elements that the pattern allows. Each tag maps to the name under which the schema defines it."""
        if self._children is None:
            self._children = {p.child.tag: p.child.definition for p in self.walk() if p.child is not None}
        return self._children

    def _collect_attributes(self) -> dict[str, list[Datatype | None]]:
        found: dict[str, list[Datatype | None]] = {}
        for pattern in self.walk():
            if pattern.kind is PatternKind.ATTRIBUTE:
                types = found.setdefault(pattern.name, [])
                if pattern.type not in types:
                    types.append(pattern.type)
        return found


def _matches_empty_content(kind: PatternKind, parts: tuple[Pattern, ...]) -> bool:
    if kind in {PatternKind.SEQUENCE, PatternKind.BOTH, PatternKind.MANY}:
        return all(part.is_complete for part in parts)
    return kind is PatternKind.EMPTY or (kind is PatternKind.EITHER and any(part.is_complete for part in parts))


class PatternFactory:
    """Creates RELAX NG patterns, and matches attributes and child elements against them.

    Equal patterns share one object. A match returns the pattern for the element's remaining content (the derivative).
    """

    def __init__(self) -> None:
        self._interned: dict[object, Pattern] = {}
        self.none = self._intern_pattern(PatternKind.NONE)
        self.empty = self._intern_pattern(PatternKind.EMPTY)

    def _intern_pattern(
        self,
        kind: PatternKind,
        parts: tuple[Pattern, ...] = (),
        name: str = "",
        datatype: Datatype | None = None,
        child: Child | None = None,
    ) -> Pattern:
        key = (kind, tuple(part.serial for part in parts), name, datatype, child)
        found = self._interned.get(key)
        if found is None:
            found = self._interned[key] = Pattern(len(self._interned), kind, parts, name, datatype, child)
        return found

    # ---- constructors -----------------------------------------------------------------------------------------------

    def attribute(self, name: str, datatype: Datatype | None) -> Pattern:
        """Return a pattern that matches one attribute. If `datatype` is None, any value is allowed."""
        return self._intern_pattern(PatternKind.ATTRIBUTE, name=name, datatype=datatype)

    def element(self, child: Child) -> Pattern:
        """Return a pattern that matches one child element."""
        return self._intern_pattern(PatternKind.CHILD, child=child)

    def choice(self, parts: Iterable[Pattern]) -> Pattern:
        """Return a pattern that matches any one of `parts`."""
        flat: dict[int, Pattern] = {}
        for part in parts:
            for inner in part.parts if part.kind is PatternKind.EITHER else (part,):
                if inner.kind is not PatternKind.NONE:
                    flat[inner.serial] = inner
        if any(part.is_complete for part in flat.values() if part.kind is not PatternKind.EMPTY):
            flat.pop(self.empty.serial, None)
        chosen = tuple(flat[serial] for serial in sorted(flat))
        if len(chosen) == 1:
            return chosen[0]
        return self._intern_pattern(PatternKind.EITHER, chosen) if chosen else self.none

    def sequence(self, parts: Iterable[Pattern]) -> Pattern:
        """Return a pattern that matches all `parts` in order."""
        return self._combine(PatternKind.SEQUENCE, list(parts))

    def interleaved(self, parts: Iterable[Pattern]) -> Pattern:
        """Return a pattern that matches all `parts`, interleaved in any order."""
        return self._combine(PatternKind.BOTH, list(parts))

    def one_or_more(self, part: Pattern) -> Pattern:
        """Return a pattern that matches `part` one or more times."""
        return (
            part
            if part.kind in {PatternKind.NONE, PatternKind.EMPTY, PatternKind.MANY}
            else self._intern_pattern(PatternKind.MANY, (part,))
        )

    def optional(self, part: Pattern) -> Pattern:
        """Return a pattern that matches `part` or empty content."""
        return part if part.is_complete else self.choice((part, self.empty))

    def _combine(self, kind: PatternKind, parts: list[Pattern]) -> Pattern:
        flat: list[Pattern] = []
        for part in parts:
            flat.extend(part.parts if part.kind is kind else (part,))
        if any(part.kind is PatternKind.NONE for part in flat):
            return self.none
        flat = [part for part in flat if part.kind is not PatternKind.EMPTY]
        if kind is PatternKind.BOTH:
            flat.sort(key=lambda part: part.serial)
        if len(flat) == 1:
            return flat[0]
        return self._intern_pattern(kind, tuple(flat)) if flat else self.empty

    # ---- derivatives ------------------------------------------------------------------------------------------------

    def match_attribute(self, pattern: Pattern, name: str, value: str) -> Pattern:
        """Match one XML attribute against a schema pattern, and return the pattern for the element's remaining content.

        If the attribute is not allowed, return `self.none`, the pattern that matches nothing.
        """
        types = pattern.attributes().get(name, ())
        fits = tuple(datatype is None or datatype.accepts(value) for datatype in types)
        after = pattern.after_attribute.get((name, fits))
        if after is None:
            fitting = [datatype for datatype, holds in zip(types, fits, strict=True) if holds]
            after = pattern.after_attribute[name, fits] = self._pattern_left_after_attribute(pattern, name, fitting)
        return after

    def _pattern_left_after_attribute(self, pattern: Pattern, name: str, types: list[Datatype | None]) -> Pattern:
        kind = pattern.kind
        parts = pattern.parts
        if kind is PatternKind.ATTRIBUTE:
            return self.empty if pattern.name == name and pattern.type in types else self.none
        if kind is PatternKind.EITHER:
            return self.choice(self._pattern_left_after_attribute(part, name, types) for part in parts)
        if kind is PatternKind.MANY:
            return self.sequence((self._pattern_left_after_attribute(parts[0], name, types), self.optional(pattern)))
        if kind in {PatternKind.SEQUENCE, PatternKind.BOTH}:
            return self.choice(
                self._combine(kind, [*parts[:at], self._pattern_left_after_attribute(part, name, types), *parts[at + 1 :]])
                for at, part in enumerate(parts)
            )
        return self.none

    def match_end_of_attributes(self, pattern: Pattern) -> Pattern:
        """Return the pattern that an element's children must match, once all its attributes have been matched.

        If a required attribute is missing, return `self.none`, the pattern that matches nothing.
        """
        if pattern.closed is None:
            kind = pattern.kind
            parts = pattern.parts
            if kind is PatternKind.ATTRIBUTE:
                pattern.closed = self.none
            elif kind is PatternKind.EITHER:
                pattern.closed = self.choice(self.match_end_of_attributes(part) for part in parts)
            elif kind is PatternKind.MANY:
                pattern.closed = self.one_or_more(self.match_end_of_attributes(parts[0]))
            elif kind in {PatternKind.SEQUENCE, PatternKind.BOTH}:
                pattern.closed = self._combine(kind, [self.match_end_of_attributes(part) for part in parts])
            else:
                pattern.closed = pattern
        return pattern.closed

    def match_child(self, pattern: Pattern, tag: str) -> tuple[Pattern, str]:
        """Match a child element with this `tag` against a schema pattern.

        Return the pattern for the remaining children, and the name of the schema definition for this child's own content. If
        the child is not allowed, the pattern is `self.none`, which matches nothing.
        """
        found = pattern.after_child.get(tag)
        if found is None:
            definition = pattern.children().get(tag, "")
            found = pattern.after_child[tag] = (self._pattern_left_after_child(pattern, tag), definition)
        return found

    def _pattern_left_after_child(self, pattern: Pattern, tag: str) -> Pattern:
        kind = pattern.kind
        parts = pattern.parts
        if kind is PatternKind.CHILD:
            return self.empty if pattern.child is not None and pattern.child.tag == tag else self.none
        if kind is PatternKind.EITHER:
            return self.choice(self._pattern_left_after_child(part, tag) for part in parts)
        if kind is PatternKind.MANY:
            return self.sequence((self._pattern_left_after_child(parts[0], tag), self.optional(pattern)))
        if kind is PatternKind.BOTH:
            return self.choice(
                self.interleaved((*parts[:at], self._pattern_left_after_child(part, tag), *parts[at + 1 :]))
                for at, part in enumerate(parts)
            )
        if kind is PatternKind.SEQUENCE:
            ways: list[Pattern] = []
            for at, part in enumerate(parts):
                ways.append(self.sequence((self._pattern_left_after_child(part, tag), *parts[at + 1 :])))
                if not part.is_complete:
                    break
            return self.choice(ways)

        return self.none
