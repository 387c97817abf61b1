"""The document and the time with which rules and id-refs in the configuration are resolved.

All code reads settings with the same functions (nvpair_sets.py and rules.py), which take a `Reader`. The scheduler's reader is
its model of the cluster, which also records errors and what a plan depends on. Everything else uses `ConfigurationReader`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

from standfast.base.report import Report, error

if TYPE_CHECKING:
    from collections.abc import Mapping

    from lxml.etree import _Element as Element


class WallTime(Protocol):
    """A Unix time, and the offset of the time zone that applies to dates without a zone."""

    @property
    def wall_s(self) -> int: ...

    @property
    def utc_offset_s(self) -> int: ...


class LocalTime(NamedTuple):
    """A `WallTime` for code that handles no timed event."""

    wall_s: int
    utc_offset_s: int = 0


class RuleContext(NamedTuple):
    """The node attributes, resource settings and operation against which a rule is evaluated.

    A field is None or empty if it does not apply to the rule.
    """

    node_attrs: Mapping[str, str] | None = None
    params: Mapping[str, str] | None = None
    meta: Mapping[str, str] | None = None
    agent: tuple[str, str, str] = ("", "", "")
    op_name: str = ""
    op_interval_ms: int = 0
    submatches: tuple[str, ...] = ()


class Reader(Protocol):
    """Supplies the elements and the time to which settings refer, and learns what the result depends on."""

    utc_offset_s: int
    health_scores: dict[str, int]

    @property
    def now_s(self) -> int | None: ...

    def find_element_by_id(self, element_id: str, /) -> Element | None: ...

    def add_report(self, report: Report, /) -> None: ...

    def record_attribute_read(self, name: str, /) -> None: ...

    def request_recheck(self, when_s: int, /) -> None: ...

    def expire_plan_after_one_second(self) -> None: ...


class ConfigurationReader:
    """Reads the document that contains `element` at the time `now`.

    Without a time, no date expression passes. That suits checks of a configuration as such. Code that acts on a running cluster
    must pass the time, or it would contradict the scheduler.
    """

    def __init__(self, element: Element, now: WallTime | None = None) -> None:
        self._element = element
        self.now_s = None if now is None else now.wall_s
        self.utc_offset_s = 0 if now is None else now.utc_offset_s
        self.health_scores: dict[str, int] = {}

    def find_element_by_id(self, element_id: str) -> Element | None:
        found: list[Element] = self._element.xpath("/descendant::*[@id=$id][1]", id=element_id)
        return found[0] if found else None

    def add_report(self, _report: Report) -> None:
        """Do nothing, because the scheduler reports the mistakes in a configuration."""

    def record_attribute_read(self, _name: str) -> None:
        """Do nothing, because no result is cached."""

    def request_recheck(self, _when_s: int) -> None:
        """Do nothing, because no result is cached."""

    def expire_plan_after_one_second(self) -> None:
        """Do nothing, because no result is cached."""


def resolve_id_ref(reader: Reader, element: Element) -> Element | None:
    """Return the element that `element`'s id-ref points to, or `element` itself without one. Report an invalid reference."""
    reference = element.get("id-ref")
    if reference is None:
        return element
    target = reader.find_element_by_id(reference)
    if target is None or target.tag != element.tag:
        tag = str(element.tag)
        what = f"Ignoring invalid {tag} configuration: id-ref '{reference}' does not reference a valid object"
        reader.add_report(error("scheduler.reference", what, where=reference))
        return None
    return target
