"""Joins the times in which an address was down with those in which its holder did not serve, into the outages that clients had.

failover_list.py finds the first kind. The second kind, a lapse, lasts from an `unserved` entry to a `served` entry. A lapse
before or after a takeover becomes a part of that takeover's outage. Any other lapse is an outage of its own.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import field, replace
from typing import Any, NamedTuple

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.history.history_entries import (
    CHECKED,
    DARK,
    LOST,
    MOVED,
    PARTED,
    Entry,
    removed_object_ids,
    shows_resource_stopped,
)

LAPSE_BASIS = "from the last sign of health on {source} until {target} served"
_SAME_FAULTS = ((CHECKED, CHECKED), (DARK, LOST))
"""The causes of a lapse and of the takeover after it that tell of one fault. The takeover's words are kept.

They say how the check has failed. A node on a dark link may or may not report that link before it is lost.
"""
LAPSE_AFTER_START_US_MAX = 2 * US_PER_S
"""A lapse that begins with a takeover is recorded within this time. A restarted manager marks later ones in the same way."""


class Onset(NamedTuple):
    """An outage began on `node` between `earliest_us` and `latest_us`."""

    earliest_us: int
    latest_us: int
    node: str
    cause: str
    reason: str

    def joined_with(self, later: Onset) -> Onset:
        """Return the onset of the outage that this one and `later` make together. Its cause is the first unplanned one."""
        blamed = later if self.cause == MOVED else self
        earliest_us, latest_us = min(self.earliest_us, later.earliest_us), min(self.latest_us, later.latest_us)
        return Onset(earliest_us, latest_us, self.node, blamed.cause, blamed.reason)


@dataclass(slots=True)
class _Service:
    """What the entries so far say about the service behind one address.

    - `lapse` is the onset of the time that no returned entry accounts for yet, while the service is not served.
    - `takeover` is the last returned takeover, if the service may not have been served since.
    - `lapsing_holder` is the node that has the address and does not serve, or "" once it has given the address up.
    - `is_first_start` is True if the lapse began when its node got the address.
    - `counted_until_us` is the end of the last lapse that a restart of the manager has cut short.
    """

    address: str = ""
    holders: set[str] = field(default_factory=set)
    lapse: Onset | None = None
    takeover: Entry | None = None
    lapsing_holder: str = ""
    is_first_start: bool = False
    counted_until_us: int = 0


class OutageJoiner:
    """Reads entries in the order of their times, and returns each as it should be shown.

    Invariant: the outages in the returned entries of one address do not overlap, except that a takeover (`superseded`)
    is returned a second time when its new holder serves, with that time and the whole outage.
    """

    def __init__(self) -> None:
        self.superseded: Entry | None = None
        self._services: dict[str, _Service] = {}

    @property
    def open_lapses(self) -> dict[str, Onset]:
        """Return the onset of each service that is not served after the last entry, although its address was up."""
        return {name: each.lapse for name, each in self._services.items() if each.lapse is not None}

    def add(self, entry: Entry) -> list[Entry]:
        self.superseded = None
        if entry.kind == "begun":
            return [*self._cut_lapses_short(entry), entry]
        if entry.kind == "configuration":
            for name in removed_object_ids(entry.facts.get("changes")):
                self._services.pop(name, None)
        resource = str(entry.facts.get("resource"))
        if entry.facts.get("address"):
            self._services.setdefault(resource, _Service()).address = str(entry.facts["address"])
        service = self._services.get(resource)
        if service is None:
            return [entry]
        if entry.kind == "unserved":
            return _on_lapse(service, entry)
        if entry.kind == "served":
            return self._on_served(service, entry)
        if entry.kind == "taken":
            return [_on_takeover(service, entry)]
        if shows_resource_stopped(entry):
            service.holders.discard(entry.node)
            service.takeover = None if service.takeover and service.takeover.node == entry.node else service.takeover
            if service.lapsing_holder == entry.node:
                service.lapsing_holder = ""
        return [entry]

    def _on_served(self, service: _Service, entry: Entry) -> list[Entry]:
        lapse, takeover = service.lapse, service.takeover
        if entry.repeats > 1:  # The entry has its own sum, and the other entries of its lapses are gone.
            service.lapse = service.takeover = None
            return [entry]
        if lapse is None or service.lapsing_holder != entry.node:
            return []
        service.lapse = service.takeover = None
        if takeover is not None and (before := _onset_of(takeover)) is not None:
            self.superseded = takeover
            return [_with_outage(replace(takeover, at_us=entry.at_us), before.joined_with(lapse))]
        return [] if service.is_first_start and lapse.cause == MOVED else [_with_outage(entry, lapse)]

    def _cut_lapses_short(self, begun: Entry) -> Iterator[Entry]:
        """End the lapses on a node whose manager has restarted. The new manager records them again if they go on."""
        for name, service in self._services.items():
            if service.lapse is not None and service.lapsing_holder == begun.node:
                facts = {"resource": name, "address": service.address, "is_cut_short": True}
                yield _with_outage(replace(begun, kind="served", facts=facts), service.lapse)
                service.lapse = service.takeover = None
                service.counted_until_us = begun.at_us


def with_service_outages(entries: Iterable[Entry]) -> tuple[tuple[Entry, ...], dict[str, Onset]]:
    """Return `entries` with the outages that clients had, and the lapses that have not ended."""
    joiner = OutageJoiner()
    shown: dict[int, Entry] = {}
    for entry in entries:
        found = joiner.add(entry)
        shown.pop(id(joiner.superseded), None)
        shown.update((id(each), each) for each in found)
    return tuple(shown.values()), joiner.open_lapses


def _on_lapse(service: _Service, entry: Entry) -> list[Entry]:
    is_from_start = bool(entry.facts.get("from_start"))  # The entry of that start may come later, and tells of a split.
    if service.holders - {entry.node} and not is_from_start:
        return []  # Another node has the address too, as in a split, and may well be serving.
    cause, reason = str(entry.facts.get("cause")), str(entry.facts.get("reason", ""))
    onset = Onset(entry.at_us - int(entry.uncertain_ms * US_PER_MS), entry.at_us, entry.node, cause, reason)
    if service.lapse is None:
        service.is_first_start = is_from_start
    if service.takeover is not None and not _is_continued_by(service.takeover, entry, is_lapsing=service.lapse is not None):
        service.takeover = None
    service.lapse = onset if service.lapse is None else service.lapse.joined_with(onset)
    service.lapsing_holder = entry.node
    return [] if cause == MOVED else [entry]


def _is_continued_by(takeover: Entry, lapse: Entry, *, is_lapsing: bool) -> bool:
    """Return True if the node of `takeover` has not served between that entry and `lapse`."""
    is_at_once = bool(lapse.facts.get("from_start")) and lapse.at_us - takeover.at_us < LAPSE_AFTER_START_US_MAX
    return takeover.node == lapse.node and (is_lapsing or is_at_once)


def _on_takeover(service: _Service, entry: Entry) -> Entry:
    lapse, own = service.lapse, _onset_of(entry)
    if entry.facts.get("cause") != PARTED:
        service.holders.clear()
    service.holders.add(entry.node)
    goes_on = lapse is not None and service.lapsing_holder == entry.node
    if goes_on and entry.facts.get("cause") == PARTED:
        service.lapse = service.takeover = None  # The other side of the split serves.
        return entry
    if entry.repeats > 1 or (goes_on and own is None):
        service.takeover, service.lapse = None, lapse if goes_on else None
        return entry
    if lapse is not None and own is not None and (lapse.cause, own.cause) in _SAME_FAULTS:
        lapse = lapse._replace(cause=own.cause, reason=own.reason)
    if lapse is not None and own is not None and entry.facts["cause"] != PARTED:
        entry = _with_outage(entry, own.joined_with(lapse) if lapse.node == entry.node and goes_on else lapse.joined_with(own))
    elif lapse is not None and not goes_on:
        entry = _with_outage(entry, lapse)
    elif own is not None and own.earliest_us < service.counted_until_us:
        entry = _with_outage(entry, own._replace(earliest_us=service.counted_until_us, latest_us=service.counted_until_us))
    service.takeover = entry
    service.lapse = lapse._replace(earliest_us=entry.at_us, latest_us=entry.at_us, node=entry.node) if lapse and goes_on else None
    return entry


def _onset_of(takeover: Entry) -> Onset | None:
    """Return the onset of the outage that a takeover has ended, or None for a first start and for folded entries."""
    facts = takeover.facts
    if not isinstance(facts.get("unserved_ms"), int | float) or "from" not in facts or takeover.repeats > 1:
        return None
    earliest_us = takeover.at_us - int(facts["unserved_ms"] * US_PER_MS)
    latest_us = earliest_us + int(takeover.uncertain_ms * US_PER_MS)
    return Onset(earliest_us, latest_us, str(facts["from"]), str(facts.get("cause")), str(facts.get("reason", "")))


def _with_outage(entry: Entry, onset: Onset) -> Entry:
    """Return `entry` as the end of the outage that began with `onset`."""
    facts: dict[str, Any] = {name: value for name, value in entry.facts.items() if name not in ("reason", "uncertain_ms")}
    facts |= {"from": onset.node, "cause": onset.cause, "unserved_ms": _ms(entry.at_us - onset.earliest_us)}
    facts["basis"] = LAPSE_BASIS.format(source=onset.node, target=entry.node)
    if onset.reason and onset.cause != MOVED:
        facts["reason"] = onset.reason
    if onset.latest_us > onset.earliest_us:
        facts["uncertain_ms"] = _ms(onset.latest_us - onset.earliest_us)
    if isinstance(phases := facts.get("phases"), list):
        # The phases time only the address. One more phase makes them add up again.
        own = [phase for phase in phases if phase[0] != "service"]
        facts["phases"] = [*own, ["service", round(max(0.0, facts["unserved_ms"] - sum(ms for _, ms in own)), 1)]]
    return replace(entry, facts=facts)


def _ms(us: int) -> float:
    return round(max(0, us) / US_PER_MS, 1)
