"""Lists the failovers and outages of an OutageRecord, and computes downtimes and metrics from them.

The history, the drill, the web page and the exporter all take their figures from `outages`. history_text.py formats them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_S
from standfast.history.history_entries import CHECKED, DARK, FAILED, HEALED, LOST, MOVED, NO_QUORUM, UNROUTED, Entry
from standfast.history.outage_record import OutageRecord
from standfast.history.tenure_types import STARTS

BEFORE_US, AFTER_US = 10 * US_PER_S, 10 * US_PER_S
"""A failover's timeline includes the events this long before the outage and this long after its end."""

METRIC_PERIODS_DAYS = (1, 30)
FAILOVER_METRIC_RETENTION_US = 600 * US_PER_S
"""How long a failover stays in the metrics after it happened, even if the same resource fails over again.

Otherwise Prometheus would miss the first of two failovers between two scrapes.
"""

MetricSample = tuple[str, str, dict[str, str], float]
"""One metric sample: name without prefix, help text, labels and value."""


_CHANGE_KIND_BY_ENTRY_KIND = {"view": "members", "taken": "services", "released": "services", "configuration": "configuration"}


@dataclass(frozen=True, slots=True)
class Failover:
    """A service stopped on `source` and started on `target`. `number` counts backwards, with 1 for the most recent failover."""

    number: int
    entry: Entry
    resource: str
    address: str
    cause: str
    source: str
    target: str
    unserved_ms: float

    @property
    def began_us(self) -> int:
        """Return when the outage began, according to the clock of the node that took over."""
        return self.entry.at_us - int(self.unserved_ms * 1000)

    @property
    def id(self) -> str:
        """Return an identifier that, unlike `number`, does not change when more failovers happen."""
        return f"{self.entry.node}:{self.entry.number}"

    @property
    def is_restart(self) -> bool:
        return self.source == self.target

    def as_json(self) -> dict[str, Any]:
        facts = {name: value for name, value in self.entry.facts.items() if name not in ("from", "resource")}
        who = {"number": self.number, "id": self.id, "at_us": self.entry.at_us}
        return {**who, "resource": self.resource, "from": self.source, "to": self.target, **facts}


def outages(entries: Iterable[Entry] | OutageRecord) -> tuple[Failover, ...]:
    """Return all outages that have ended, oldest first and without numbers.

    This includes outages that no single node recorded, and that show only when the entries of several nodes are combined.
    """
    return tuple(
        _failover_from_entry(entry) for entry in _record_of(entries).entries if entry.kind in STARTS and entry.has_outage
    )


def failovers(entries: Iterable[Entry] | OutageRecord) -> tuple[Failover, ...]:
    """Return the numbered outages, oldest first. A restart in place that somebody asked for is not among them."""
    found = [each for each in outages(entries) if not (each.is_restart and each.cause == MOVED)]
    return tuple(replace(each, number=len(found) - place) for place, each in enumerate(found))


def _failover_from_entry(entry: Entry) -> Failover:
    address, cause = (str(entry.facts.get(name, "")) for name in ("address", "cause"))
    return Failover(
        0, entry, entry.facts["resource"], address, cause, entry.facts["from"], entry.node, float(entry.figure("unserved_ms"))
    )


def _record_of(history: Iterable[Entry] | OutageRecord) -> OutageRecord:
    return history if isinstance(history, OutageRecord) else OutageRecord(tuple(history))


def count_incidents(all_failovers: Iterable[Failover]) -> int:
    """Return the number of distinct incidents that caused these failovers.

    Services that leave the same node at the same time count as one incident. Moves at the end of a network partition belong to
    the incident that began the partition.
    """
    count = 0
    began_us: dict[tuple[str, bool], int] = {}
    for failover in sorted(all_failovers, key=lambda each: each.began_us):
        key = (failover.source, failover.cause == MOVED)
        if key not in began_us or failover.began_us - began_us[key] >= AFTER_US:
            began_us[key] = failover.began_us
            count += failover.cause != HEALED or not count
    return count


def find_by_number_or_id(all_failovers: Sequence[Failover], number_or_id: str) -> Failover | None:
    """Return the failover with this number (1 is the most recent) or with this id from `-o json`, or None."""
    return next((each for each in reversed(all_failovers) if number_or_id in (str(each.number), each.id)), None)


def entries_around_failover(entries: Iterable[Entry], failover: Failover) -> tuple[Entry, ...]:
    """Return the entries of all members from shortly before the failover until shortly after it."""
    return tuple(entry for entry in entries if failover.began_us - BEFORE_US <= entry.at_us <= failover.entry.at_us + AFTER_US)


@dataclass(frozen=True, slots=True)
class Downtime:
    """The downtime of a failover IP during a period: planned, unplanned and by cause.

    `down_us` is the start of the current outage, or 0 if the failover IP is up.
    """

    resource: str
    address: str
    span_s: float
    planned_s: float
    unplanned_s: float
    causes: tuple[tuple[str, int, float], ...]
    down_us: int = 0

    @property
    def availability_percent(self) -> float:
        """Return the availability in percent. Planned moves count as downtime."""
        return 100 * (1 - min(self.span_s, self.planned_s + self.unplanned_s) / self.span_s) if self.span_s > 0 else 100.0

    def as_json(self) -> dict[str, Any]:
        causes = [{"cause": cause, "count": count, "seconds": round(seconds, 3)} for cause, count, seconds in self.causes]
        return {
            "resource": self.resource,
            "address": self.address,
            "span_s": round(self.span_s),
            "planned_s": round(self.planned_s, 3),
            "unplanned_s": round(self.unplanned_s, 3),
            "served_percent": round(self.availability_percent, 5),
            "causes": causes,
            **({"down_since_us": self.down_us} if self.down_us else {}),
        }


def downtime_of_addresses(history: Sequence[Entry] | OutageRecord, since_us: int, until_us: int) -> tuple[Downtime, ...]:
    """Return the downtime of each failover IP in the history, between `since_us` and `until_us`.

    If the history begins after `since_us`, the period starts at its first entry.
    """
    record = _record_of(history)
    span_s = (until_us - max(since_us, record.entries[0].at_us if record.entries else until_us)) / US_PER_S
    found = [failover for failover in outages(record) if since_us <= failover.entry.at_us < until_us]
    names = {
        str(e.facts["resource"]): str(e.facts["address"])
        for e in record.entries
        if "resource" in e.facts and e.facts.get("address")
    }
    result = []
    for resource, address in sorted(names.items()):
        causes: dict[str, list[float]] = {}
        for failover in found:
            if failover.resource == resource and failover.unserved_ms:
                count = failover.entry.repeats
                causes.setdefault(failover.cause, []).extend([failover.entry.total_unserved_ms / 1000 / count] * count)
        down_us, cause = record.current_outage(resource)
        if 0 < down_us < until_us:
            causes.setdefault(cause, []).append((until_us - max(since_us, down_us)) / US_PER_S)
        planned_s, all_s = sum(causes.get(MOVED, [])), sum(sum(seconds) for seconds in causes.values())
        listed = tuple((cause, len(seconds), sum(seconds)) for cause, seconds in sorted(causes.items()))
        result.append(Downtime(resource, address, span_s, planned_s, all_s - planned_s, listed, down_us))

    return tuple(result)


def history_metrics(history: Sequence[Entry] | OutageRecord, now_us: int) -> Iterator[MetricSample]:
    """Yield the Prometheus gauges that are computed from the history, grouped by name.

    They give the time since the membership, services or configuration last changed, each resource's last failover, and each
    failover IP's downtime.
    """
    record = _record_of(history)
    kinds = (
        ("configuration" if each.facts.get("code") == "config.changed" else each.kind, each.at_us) for each in record.entries
    )
    changed_us = {_CHANGE_KIND_BY_ENTRY_KIND[kind]: at_us for kind, at_us in kinds if kind in _CHANGE_KIND_BY_ENTRY_KIND}
    for change, at_us in changed_us.items():
        yield "last_change_seconds", "Seconds since the last change", {"of": change}, max(0, now_us - at_us) / US_PER_S
    found = failovers(record)
    last = {failover.resource: failover for failover in found}
    shown = [one for one in found if one is last[one.resource] or one.entry.at_us > now_us - FAILOVER_METRIC_RETENTION_US]
    latest = {(one.resource, one.cause, one.source, one.target): one for one in shown}
    for failover in latest.values():
        labels = {"resource": failover.resource, "cause": failover.cause, "from": failover.source, "to": failover.target}
        help_text = "When the resource was taken up again, as Unix time: the last time, and each within the last ten minutes"
        yield "last_failover_timestamp_seconds", help_text, labels, failover.entry.at_us / US_PER_S

    for failover in last.values():
        for phase, ms in (("all", failover.unserved_ms), *failover.entry.facts.get("phases", ())):
            labels = {"resource": failover.resource, "cause": failover.cause, "phase": str(phase)}
            yield "last_failover_seconds", "How long the phases of the last failover took", labels, float(ms) / 1000

    for days in METRIC_PERIODS_DAYS:
        for item in downtime_of_addresses(record, now_us - days * 86_400 * US_PER_S, now_us):
            causes = {cause: seconds for cause, _, seconds in item.causes}
            for cause in (LOST, FAILED, CHECKED, MOVED, HEALED, DARK, UNROUTED, NO_QUORUM):
                labels = {"resource": item.resource, "address": item.address, "cause": cause, "days": str(days)}
                help_text = "Seconds within the last days in which the service behind the address was not served"
                yield "address_unserved_seconds", help_text, labels, causes.get(cause, 0.0)
