"""Merges sets of name-value pairs by their scores, rules and id-refs (Pacemaker Explained, "Using Rules")."""

from __future__ import annotations

from typing import TYPE_CHECKING

from standfast.base.cib_values import INVALID_SCORE_MESSAGE, parse_score
from standfast.base.configuration_reader import ConfigurationReader, Reader, RuleContext, WallTime, resolve_id_ref
from standfast.base.report import warning

if TYPE_CHECKING:
    from collections.abc import Iterable

    from lxml.etree import _Element as Element

BOOTSTRAP_OPTIONS_SET_ID = "cib-bootstrap-options"
"""The id of the cluster option set that takes precedence regardless of scores (Pacemaker's unpack_nvpair_blocks)."""


def collect_nvpairs(reader: Reader, owner: Element | None, set_name: str, subject: RuleContext, into: dict[str, str]) -> None:
    """Add the name-value pairs from `owner`'s attribute sets to `into`, highest score first, without overwriting entries."""
    if owner is not None:
        collect_from_sets(reader, owner.iterchildren(set_name), subject, into)


def collect_from_sets(reader: Reader, sets: Iterable[Element], subject: RuleContext, into: dict[str, str]) -> None:
    """Add the pairs of those `sets` whose rules pass to `into`, without overwriting entries."""
    for block in _in_order_of_precedence(reader, sets):
        rule = _rule_of(block)
        if rule is not None:
            from standfast.base.rules import rule_passes  # Imported late, so that tools start faster if there is no rule.

            if not rule_passes(reader, rule, subject):
                continue
        _add_pairs(reader, block, into)


def merge_attribute_sets(sets: Iterable[Element], now: WallTime | None = None) -> dict[str, str]:
    """Return the values that attribute sets have at the time `now`, regardless of any node or resource."""
    found: dict[str, str] = {}
    if blocks := list(sets):
        collect_from_sets(ConfigurationReader(blocks[0], now), blocks, RuleContext(), found)
    return found


def possible_values(sets: Iterable[Element]) -> dict[str, str]:
    """Return a value for every name that the sets define for any node or time. A value without a rule is preferred."""
    found: dict[str, str] = {}
    if blocks := list(sets):
        reader = ConfigurationReader(blocks[0])
        for block in sorted(_in_order_of_precedence(reader, blocks), key=lambda each: _rule_of(each) is not None):
            _add_pairs(reader, block, found)
    return found


def _rule_of(attribute_set: Element) -> Element | None:
    return next(attribute_set.iterchildren("rule"), None)


def _in_order_of_precedence(reader: Reader, sets: Iterable[Element]) -> list[Element]:
    found: list[tuple[bool, int, Element]] = []
    for block in sets:
        resolved = resolve_id_ref(reader, block)
        if resolved is not None:
            found.append((resolved.get("id") != BOOTSTRAP_OPTIONS_SET_ID, -_attribute_set_score(reader, resolved), resolved))
    if len(found) > 1:
        # Reverse the sets, so that the last of several sets with equal scores wins, as in Pacemaker.
        found.reverse()
        found.sort(key=lambda entry: entry[:2])
    return [entry[2] for entry in found]


def _add_pairs(reader: Reader, attribute_set: Element, into: dict[str, str]) -> None:
    for pair in attribute_set.iterchildren("nvpair"):
        target = resolve_id_ref(reader, pair)
        if target is None:
            continue
        name, value = target.get("name"), target.get("value")
        if name is None or value is None:
            continue
        if value.lower() == "#default":
            what = f"Support for setting meta-attributes (such as {name}) to the explicit value '#default' is deprecated"
            told = warning(
                "scheduler.deprecated", f"{what} and will be removed in a future release", where=target.get("id") or ""
            )
            reader.add_report(told)
            into.pop(name, None)
        else:
            into.setdefault(name, value)


def _attribute_set_score(reader: Reader, attribute_set: Element) -> int:
    text = attribute_set.get("score")
    if text is None:
        return 0
    score = parse_score(text, 0, reader.health_scores)
    if score is None:
        name = attribute_set.get("id") or ""
        what = f"Using 0 as {name} score because '{text}' is not a valid score: {INVALID_SCORE_MESSAGE}"
        reader.add_report(warning("scheduler.set-score", what, where=name))
    return score or 0
