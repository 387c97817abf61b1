"""What a primitive of the configuration is, with what it takes from its template: its agent, parameters and meta attributes.

For all who read a resource without planning for it. Whether a rule holds is only the scheduler's to judge.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from standfast.base.cib_values import parse_score

if TYPE_CHECKING:
    from lxml.etree import _Element as Element


CONTAINERS = ("group", "clone", "master", "bundle")


def agent_of(primitive: Element) -> tuple[str, str, str]:
    """Its class, provider and type."""
    source = _parts(primitive)[0]
    return source.get("class") or "", source.get("provider") or "", source.get("type") or ""


def parameters_of(primitive: Element) -> dict[str, str]:
    """Its instance attributes. Those that depend on a rule count where nothing else is said."""
    return whatever_holds(_sets(primitive, "instance_attributes"))


def meta_of(primitive: Element) -> dict[str, str]:
    """Its meta attributes, else those of what it is in, and of rsc_defaults, without those that depend on a rule."""
    defaults = [found for above in primitive.iterancestors("configuration") for found in above.iterfind("rsc_defaults/*")]
    containers = [list(above.iterchildren("meta_attributes")) for above in primitive.iterancestors(*CONTAINERS)]
    found: dict[str, str] = {}
    for sets in (defaults, *reversed(containers), _sets(primitive, "meta_attributes")):
        found |= values_of(without_rules(sets))
    return found


def fencing_devices(root: Element) -> list[Element]:
    """The primitives of a `cib` or its `configuration` that fence nodes."""
    return [primitive for primitive in root.iterfind(".//resources//primitive") if agent_of(primitive)[0] == "stonith"]


def values_of(sets: Iterable[Element], first_id: str = "") -> dict[str, str]:
    """The name-value pairs of several sets, as the scheduler counts them (`nvpairs` in scheduler/rules.py): those of the set with
    the highest score, of equal ones of the last. The set `first_id` comes before all."""
    ordered = list(sets)
    if len(ordered) > 1:
        ordered.reverse()
        ordered.sort(key=lambda block: (block.get("id") != first_id, -(parse_score(block.get("score")) or 0)))

    found: dict[str, str] = {}
    for block in ordered:
        for pair in block.iterchildren("nvpair"):
            name, value = pair.get("name"), pair.get("value")
            if name is None or value is None:
                continue
            if value.lower() == "#default":
                found.pop(name, None)
            else:
                found.setdefault(name, value)
    return found


def whatever_holds(sets: Sequence[Element]) -> dict[str, str]:
    """The same, where those that depend on a rule count, too, if nothing else is said."""
    return values_of(block for block in sets if _has_rule(block)) | values_of(without_rules(sets))


def without_rules(sets: Iterable[Element]) -> list[Element]:
    """The sets that count at any time and on any node."""
    return [block for block in sets if not _has_rule(block)]


def _has_rule(block: Element) -> bool:
    return next(block.iterchildren("rule"), None) is not None


def _sets(primitive: Element, kind: str) -> list[Element]:
    return [block for part in _parts(primitive) for block in part.iterchildren(kind)]


def _parts(primitive: Element) -> tuple[Element, ...]:
    """Its template, where it has one, and itself."""
    name = primitive.get("template")
    templates = (each for section in primitive.iterancestors("resources") for each in section.iterchildren("template"))
    template = next((each for each in templates if each.get("id") == name), None) if name else None
    return (primitive,) if template is None else (template, primitive)


SECRET = re.compile(r"passw|secret|token|credential", re.IGNORECASE)
"""Names of values that no log, record or list shows: OBSCURED takes their place."""
OBSCURED = "******"
