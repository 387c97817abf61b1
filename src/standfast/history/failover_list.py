"""Derives failovers, outages and their metrics from the stored history entries of all members.

An outage lasts from when a resource last ran anywhere until it runs again. That of a failover IP also includes the times in which
its holder did not serve (service_outages.py). The history, the drill, the web page and the exporter all take that figure from
`outages`. A promotable clone counts as running only while an instance is promoted.

The results depend only on the history, so they are the same on every member and after a restart. history_observer.py records
each member's own measurements, and history_text.py formats the results.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import field, replace
from typing import Any

from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import ReasonCode, pause_s_in
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.history.history_entries import (
    CHECKED,
    DARK,
    FAILED,
    HEALED,
    LOST,
    MOVED,
    NO_QUORUM,
    OUTAGE_MEASUREMENT_TEXT_BY_CAUSE,
    PARTED,
    SIMULTANEOUS_EVENTS_GAP_US_MAX,
    UNROUTED,
    UNSEEN_LOSS_BASIS,
    Entry,
    exit_reason_of_release,
    host_stopped_by_fencing,
    removed_object_ids,
    shows_resource_stopped,
)
from standfast.history.node_times import START_AFTER_BOOT_US_MAX
from standfast.history.quorum_losses import QuorumLosses
from standfast.history.service_outages import RANGE_US_MIN, with_service_outages

BEFORE_US, AFTER_US = 10 * US_PER_S, 10 * US_PER_S
"""A failover's timeline includes the events this long before the outage and this long after its end."""

HEARTBEAT_GAP_US_MAX = US_PER_S
"""If a lost node started a resource this long after its last heartbeat, it was already out of contact then."""

UNSEEN_DEATH_RANGE_US_MAX = 3600 * US_PER_S
"""A holder that has run on behind a split for longer was probably serving. Its unseen death gets a lower bound, not a range."""

STRANDED_CLIENTS_US_MAX = 15 * US_PER_S
"""A holder announces its address this often (agents/ip/announcement_schedule.py), which draws all clients to it."""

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


def outages(entries: Iterable[Entry] | PlacementReconstructor) -> tuple[Failover, ...]:
    """Return all outages that have ended, oldest first and without numbers.

    This includes outages that no single node recorded, and that show only when the entries of several nodes are combined.
    """
    starts = (entry for entry in replay_placements(entries).entries if entry.kind in ("taken", "promoted", "served"))
    return tuple(_failover_from_entry(entry) for entry in starts if _has_measured_outage(entry.facts))


def failovers(entries: Iterable[Entry] | PlacementReconstructor) -> tuple[Failover, ...]:
    """Return the numbered outages, oldest first. A restart in place that somebody asked for is not among them."""
    found = [each for each in outages(entries) if not (each.is_restart and each.cause == MOVED)]
    return tuple(replace(each, number=len(found) - place) for place, each in enumerate(found))


def _has_measured_outage(facts: Mapping[str, Any]) -> bool:
    return isinstance(facts.get("unserved_ms"), int | float) and all(isinstance(facts.get(n), str) for n in ("from", "resource"))


def _failover_from_entry(entry: Entry) -> Failover:
    facts = entry.facts
    address, cause = str(facts.get("address", "")), str(facts.get("cause", ""))
    return Failover(0, entry, facts["resource"], address, cause, facts["from"], entry.node, float(facts["unserved_ms"]))


def count_incidents(all_failovers: Iterable[Failover]) -> int:
    """Return the number of distinct incidents that caused these failovers.

    Services that leave the same node at the same time count as one incident. Moves at the end of a network partition belong to
    the incident that began the partition.
    """
    count = 0
    began_us: dict[tuple[str, bool], int] = {}
    for failover in sorted(all_failovers, key=lambda each: each.began_us):
        key = (failover.source, failover.cause == MOVED)
        is_known = key in began_us and failover.began_us - began_us[key] < AFTER_US
        if not is_known and not (failover.cause == HEALED and count):
            count += 1
        if not is_known:
            began_us[key] = failover.began_us
    return count


def find_by_number_or_id(all_failovers: Sequence[Failover], number_or_id: str) -> Failover | None:
    """Return the failover with this number (1 is the most recent) or with this id from `-o json`, or None."""
    names = {str(failover.number): failover for failover in all_failovers}
    names |= {failover.id: failover for failover in all_failovers}
    return names.get(number_or_id)


def entries_around_failover(entries: Iterable[Entry], failover: Failover) -> tuple[Entry, ...]:
    """Return the entries of all members from shortly before the failover until shortly after it."""
    first_us, last_us = failover.began_us - BEFORE_US, failover.entry.at_us + AFTER_US
    return tuple(entry for entry in entries if first_us <= entry.at_us <= last_us)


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


def downtime_of_addresses(
    history: Sequence[Entry] | PlacementReconstructor, since_us: int, until_us: int
) -> tuple[Downtime, ...]:
    """Return the downtime of each failover IP in the history, between `since_us` and `until_us`.

    If the history begins after `since_us`, the period starts at its first entry.
    """
    where = replay_placements(history)
    entries = where.entries
    first_us = max(since_us, entries[0].at_us if entries else until_us)
    found = [failover for failover in outages(where) if since_us <= failover.entry.at_us < until_us]
    names = {
        str(e.facts["resource"]): str(e.facts["address"]) for e in entries if "resource" in e.facts and e.facts.get("address")
    }
    result = []
    for resource, address in sorted(names.items()):
        causes: dict[str, list[float]] = {}
        for failover in found:
            if failover.resource == resource and failover.unserved_ms:
                count = failover.entry.repeats
                causes.setdefault(failover.cause, []).extend([failover.entry.total_unserved_ms / 1000 / count] * count)
        down_us, cause = where.current_outage(resource)
        if 0 < down_us < until_us:
            causes.setdefault(cause, []).append((until_us - max(since_us, down_us)) / US_PER_S)
        planned_s = sum(causes.get(MOVED, []))
        all_s = sum(sum(seconds) for seconds in causes.values())
        listed = tuple((cause, len(seconds), sum(seconds)) for cause, seconds in sorted(causes.items()))
        span_s = (until_us - first_us) / US_PER_S
        result.append(Downtime(resource, address, span_s, planned_s, all_s - planned_s, listed, down_us))

    return tuple(result)


@dataclass(slots=True)
class ReplayedResourceState:
    """What the history entries read so far say about one resource.

    - `on` holds the nodes that reported the resource as running, each with the time of that entry.
    - `shown_on` is the node that the corrected history last shows as starting the resource or taking it over, at `shown_us`.
    - `ended` is the entry that began the current outage, if there is one.
    - `is_double` means that the resource runs on both sides of a partition.
    - `is_clone` means that the resource has several instances, so that stopping one is not an outage.
    - `fenced` is the node that was fenced while it ran the resource.
    - `has_failed_to_recover` means that a start or a stop has failed during the current outage.
    - `loss` is the view in which the resource's node was lost, until the resource next starts or stops, or is back with
      a node that has not restarted.
    """

    on: dict[str, int] = field(default_factory=dict)
    shown_on: str = ""
    shown_us: int = 0
    address: str = ""
    ended: Entry | None = None
    cause: str = ""
    is_double: bool = False
    is_clone: bool = False
    fenced: str = ""
    has_failed_to_recover: bool = False
    loss: Entry | None = None


def replay_placements(entries: Iterable[Entry] | PlacementReconstructor) -> PlacementReconstructor:
    """Replay the history `entries`, oldest first, to reconstruct where each resource ran.

    If `entries` is already the result of such a replay, return it unchanged.
    """
    return entries if isinstance(entries, PlacementReconstructor) else PlacementReconstructor(tuple(entries))


class PlacementReconstructor:
    """Reads all members' history entries in order, to reconstruct where each resource ran and when it was down.

    One member's entries alone can mislead. A member that loses contact with another records a takeover. But if only the
    network was cut, the other member kept serving, and there was no outage. When the partition heals, one of the two gives the
    resource up, and that counts as a move that nobody requested. A deleted resource has no outage.

    `entries` holds the corrected entries, plus entries for such moves. `resources` holds each resource's final state.
    """

    def __init__(self, entries: Sequence[Entry]) -> None:
        self._losses: dict[tuple[str, str], list[int]] = {}  # The times at which one node lost contact with another.
        self._ends: dict[tuple[str, str], list[Entry]] = {}  # The entries in which a node released a resource.
        self._dark_ends: dict[tuple[str, str], list[Entry]] = {}  # The entries in which an address has outlasted a dark link.
        self._lost_routes: dict[tuple[str, str], list[int]] = {}  # The times at which a serving holder lost its route.
        self._carrier_losses: dict[str, list[int]] = {}  # The times at which a link of a node lost its carrier.
        self._views: dict[str, list[Entry]] = {}
        self._quorum_losses = QuorumLosses(entries)
        self._stops: dict[str, list[int]] = {}  # The times at which a node's manager ended.
        self._starts: dict[str, list[int]] = {}  # The times at which a node's manager started.
        self._entries_by_node: dict[str, list[Entry]] = {}
        for entry in entries:
            self._entries_by_node.setdefault(entry.node, []).append(entry)
            if entry.kind == "begun":
                self._starts.setdefault(entry.node, []).append(entry.at_us)
            elif entry.kind == "ended":
                self._stops.setdefault(entry.node, []).append(entry.at_us)
            elif entry.kind == "unserved" and entry.facts.get("cause") == UNROUTED and not entry.facts.get("from_start"):
                self._lost_routes.setdefault((entry.node, str(entry.facts.get("resource"))), []).append(entry.at_us)
            elif entry.facts.get("code") == "ip.blip":
                self._carrier_losses.setdefault(entry.node, []).append(entry.at_us)
            elif entry.kind == "view":
                self._views.setdefault(entry.node, []).append(entry)
                for lost in entry.node_names("left"):
                    self._losses.setdefault((entry.node, lost), []).append(entry.at_us)
            elif entry.kind == "served" and entry.facts.get("cause") == DARK and _has_measured_outage(entry.facts):
                self._dark_ends.setdefault((entry.node, entry.facts["resource"]), []).append(entry)
            elif shows_resource_stopped(entry):
                self._ends.setdefault((entry.node, str(entry.facts.get("resource"))), []).append(entry)
        self._merged_us = -SIMULTANEOUS_EVENTS_GAP_US_MAX
        self._removed: dict[str, None] = {}  # Resources that were deleted from the configuration and have not started since.
        self._lost: dict[str, ReplayedResourceState] = {}  # Resources that have been down since their node was lost.
        self._rejoinings: dict[str, Entry] = {}  # For each node, the last view that it joined without having been lost.
        self._loss_views: dict[str, Entry] = {}  # For each node that is still lost, the view in which another node lost it.
        self._partings: dict[str, Entry] = {}  # Like `_loss_views`, but an entry outlasts the restart of its node.
        self.resources: dict[str, ReplayedResourceState] = {}
        self.primaries: dict[str, ReplayedResourceState] = {}  # The same for the promoted role of each clone.
        self._deferred: list[Entry] = []  # Derived entries whose time has not come yet, oldest first.
        self.entries, self._lapses = with_service_outages(self._replay(entries))

    def current_outage(self, resource: str) -> tuple[int, str]:
        """Return since when the resource has not been served and why, or (0, "") if it is served or was stopped on purpose."""
        state, lapse = self.resources.get(resource, ReplayedResourceState()), self._lapses.get(resource)
        is_down = state.ended is not None and state.cause != MOVED
        if lapse is not None and (is_down or lapse.cause != MOVED):
            return lapse.earliest_us, state.cause if lapse.cause == MOVED else lapse.cause
        return (state.ended.at_us, state.cause) if state.ended is not None and is_down else (0, "")

    def _replay(self, entries: Iterable[Entry]) -> Iterator[Entry]:
        for entry in entries:
            while self._deferred and self._deferred[0].at_us <= entry.at_us:
                yield self._deferred.pop(0)
            yield from self._replay_entry(entry)

    def _replay_entry(self, entry: Entry) -> Iterator[Entry]:
        entry = self._with_cause_of_stop(entry)
        resource = entry.facts.get("resource")
        served = self.resources.setdefault(resource, ReplayedResourceState()) if isinstance(resource, str) else None
        if served is not None and entry.kind == "taken":
            if resource in self._removed:
                del self._removed[resource]
                known = {name: value for name, value in entry.facts.items() if name in ("resource", "address")}
                entry = replace(entry, facts={**known, "cause": "started"})
            yield self._on_resource_started(entry, served)
            return

        yield self._follow_primary(entry, resource) if isinstance(resource, str) else entry
        if served is not None and (entry.kind == "failed" or shows_resource_stopped(entry)):
            self._defer_outage_of_stranded_clients(entry, served)
            yield from _on_resource_stopped_or_failed(entry, served, is_clean_stop=self._is_stop_for_node_shutdown(entry))
        elif entry.kind == "view":
            self._on_membership_change(entry)
        elif entry.kind == "configuration":
            for name in removed_object_ids(entry.facts.get("changes")):
                if name in self.resources:
                    self.resources[name], self._removed[name] = ReplayedResourceState(), None
                    self._lost.pop(name, None)
                    self.primaries.pop(name, None)
        elif fenced := host_stopped_by_fencing(entry):
            self._on_node_fenced(fenced, entry.at_us)
        elif entry.kind == "begun":
            for each in (*self.resources.values(), *self.primaries.values()):
                if len(each.on) > 1:
                    # This node has just restarted and the resource also runs elsewhere, so forget the copy on this node.
                    each.on.pop(entry.node, None)

    def _defer_outage_of_stranded_clients(self, end: Entry, state: ReplayedResourceState) -> None:
        """Note a possible outage if one of two holders gives an address up during a split, unknown to the other.

        Its clients find the other holder only with that node's next announcement, which comes at once when the split ends.
        """
        if not (state.is_double and state.address and len(state.on) == 2 and end.node in state.on):
            return
        (survivor,) = state.on.keys() - {end.node}
        if end.kind != "released" or end.node in self._members_at(survivor, end.at_us):
            return  # A holder that yields has just heard the other one announce.
        reunions_us = (
            view.at_us
            for view in self._views.get(survivor, ())
            if view.at_us > end.at_us and end.node in view.node_names("members")
        )
        announced_us = min([end.at_us + STRANDED_CLIENTS_US_MAX, *reunions_us])
        if announced_us - end.at_us < RANGE_US_MIN or not self._has_outlived(survivor, announced_us):
            return
        longest_ms = round((announced_us - end.at_us) / US_PER_MS, 1)
        facts = {
            "resource": end.facts["resource"],
            "address": state.address,
            "from": end.node,
            "cause": PARTED,
            "unserved_ms": longest_ms,
            "uncertain_ms": longest_ms,
            "basis": f"clients of {end.node} may have waited for the next announcement of {survivor}, which served too",
            "reason": f"{end.node} gave it up during the split",
            "is_of_stranded_clients": True,
        }
        # The end's own number may already stand for the move to the survivor.
        insort(self._deferred, Entry(survivor, -end.number, announced_us, "served", facts), key=lambda entry: entry.at_us)

    def _with_cause_of_stop(self, entry: Entry) -> Entry:
        """Return `entry` with the cause NO_QUORUM if it tells of an orderly stop right after its node had lost quorum."""
        is_stop = entry.kind in ("released", "demoted")
        if not (is_stop or entry.facts.get("cause") == MOVED) or entry.facts.get("from_start"):
            return entry
        node, stopped_us = entry.node, entry.at_us
        if _has_measured_outage(entry.facts):
            node, stopped_us = entry.facts["from"], entry.at_us - int(entry.facts["unserved_ms"] * US_PER_MS)
        if not self._quorum_losses.has_forced_stop(node, stopped_us) or self._has_shut_down(node, stopped_us):
            return entry
        return replace(entry, facts={**entry.facts, "cause": NO_QUORUM})

    def _follow_primary(self, entry: Entry, resource: str) -> Entry:
        """Note where a clone is promoted. Return `entry`, with the time without a primary if it is a promotion."""
        state = self.primaries.get(resource, ReplayedResourceState())
        if entry.kind == "promoted":
            outage = self._outage_in_merged_record(entry, state)
            others = {} if outage else state.on
            self.primaries[resource] = ReplayedResourceState({**others, entry.node: entry.at_us})
            # The demotion before a folded promotion may have been folded away, so its outage is unknown.
            return entry if entry.repeats > 1 else replace(entry, facts={**entry.facts, **outage})
        if entry.node in state.on and (entry.kind == "demoted" or shows_resource_stopped(entry)):
            del state.on[entry.node]
            state.loss = None
            if not state.on:
                state.ended, state.cause = entry, FAILED if entry.kind == "failed" else entry.facts.get("cause", MOVED)
        return entry

    def _on_node_fenced(self, node: str, at_us: int) -> None:
        """End the resources of a fenced node. Their outage counts from its loss, even if it kept running behind a cut."""
        for state in (*self.resources.values(), *self.primaries.values()):
            if node not in state.on:
                continue
            state.fenced = node
            del state.on[node]
            loss = self._loss_views.get(node, state.loss)  # A rebooted node can be back before its fencing has ended.
            if not state.on and state.ended is None and loss is not None and not self._is_obsolete(loss, node, at_us):
                state.ended, state.cause = loss, LOST

    def _is_obsolete(self, loss: Entry, node: str, at_us: int) -> bool:
        """Return True if `node` ran on after a `loss` of long ago, and the node that had lost it has booted since."""
        is_old = at_us - loss.at_us > UNSEEN_DEATH_RANGE_US_MAX
        ran_on = self._has_outlived(node, loss.at_us - SIMULTANEOUS_EVENTS_GAP_US_MAX)
        return is_old and ran_on and self._has_restarted(loss.node, loss.at_us, at_us)

    def _on_resource_started(self, entry: Entry, state: ReplayedResourceState) -> Entry:
        entry = self._with_whole_outage(entry, state)
        facts = entry.facts
        source = facts.get("from")
        state.is_clone |= facts.get("cause") == "started" and not facts.get("address") and not state.on.keys() <= {entry.node}
        is_loss = facts.get("cause") == LOST and source not in (entry.node, state.fenced)
        ended = state.ended
        had_stopped = ended is not None and ended.node == source and ended.at_us <= entry.started_us and not state.on
        lost = str(source) if is_loss and not had_stopped and self._kept_running(str(source), entry, state) else ""
        if facts.get("address") and facts.get("cause") == "started":
            # No member had the address. Its last holder may have lost power without a witness.
            for node in tuple(state.on):
                if node in self._members_at(entry.node, entry.at_us) or not self._has_outlived(node, entry.at_us):
                    del state.on[node]
        others = [node for node in state.on if node not in (entry.node, source) and facts.get("address")]
        if lost and self._fell_silent_with_its_carrier(lost, entry):
            state.is_double = True
            entry = replace(entry, facts={**facts, "uncertain_ms": facts["unserved_ms"]})
        elif other := lost or next(iter(others), ""):
            state.is_double = True
            more = {"from": other, "cause": PARTED, "unserved_ms": 0.0, "basis": f"{other} kept serving it"}
            entry = replace(entry, facts={name: facts[name] for name in facts if name not in ("phases", "uncertain_ms")} | more)
        else:
            if is_loss and source in state.on and _has_measured_outage(facts) and self._had_address_until(str(source), entry):
                entry = replace(entry, facts={**facts, "uncertain_ms": facts["unserved_ms"]})
            state.on.pop(str(source), None)
            state.is_double = False

        state.on[entry.node] = entry.at_us
        state.shown_on, state.ended, state.fenced = entry.node, None, ""
        state.shown_us = entry.at_us
        state.has_failed_to_recover = False
        state.loss = None
        state.address = str(facts.get("address", state.address))
        return entry

    def _with_whole_outage(self, start: Entry, state: ReplayedResourceState) -> Entry:
        """Return the entry of a start, with the outage according to all nodes if its own node has not seen all of it.

        A node's own measurement is preferred, because it needs only one clock. But a node that was absent or has restarted
        has no measurement, or takes a failed attempt at recovery for the beginning of the outage. And a node that was cut off
        does not know that another one has served in the meantime.
        """
        own_ms = start.facts["unserved_ms"] if _has_measured_outage(start.facts) else None
        is_outdated = own_ms is not None and _has_missed_a_holder(start, state)
        if is_outdated:
            own_ms = None
        if state.is_clone or start.repeats > 1 or (own_ms is not None and not state.has_failed_to_recover):
            return start
        whole = self._outage_in_merged_record(start, state)
        if not whole and is_outdated and state.shown_on in state.on:
            whole = self._outage_since_unheard_holder(start, state)
        if not whole or (own_ms is not None and own_ms >= whole["unserved_ms"]):
            return start
        return replace(
            start,
            facts={name: value for name, value in start.facts.items() if name not in ("phases", "reason", "uncertain_ms")}
            | whole,
        )

    def _outage_in_merged_record(self, start: Entry, state: ReplayedResourceState) -> dict[str, Any]:
        """Return the facts of the outage that `start` ends, or none if the resource may have kept running."""
        if state.loss is not None and len(state.on) == 1:
            (holder,) = state.on
            return _outage_since_node_loss(start, state.loss, holder)
        if state.ended is None and len(state.on) == 1 and not state.is_double:
            return self._outage_since_parting(start, state) or self._outage_since_quick_reboot(start, state)
        if state.ended is None or state.on:
            return {}
        if state.cause == LOST:
            return _outage_since_node_loss(start, state.ended, state.fenced) if state.fenced else {}
        is_near_merge = abs(state.ended.at_us - self._merged_us) < SIMULTANEOUS_EVENTS_GAP_US_MAX
        is_healing = is_near_merge and not (state.has_failed_to_recover or self._is_stop_for_node_shutdown(state.ended))
        outage = _outage_since_stop(start, state.ended, HEALED if is_healing else state.cause)
        if unnoticed_ms := _unnoticed_ms(state.ended, state):
            outage |= {"unserved_ms": round(outage["unserved_ms"] + unnoticed_ms, 1), "uncertain_ms": unnoticed_ms}
        return outage

    def _outage_since_parting(self, start: Entry, state: ReplayedResourceState) -> dict[str, Any]:
        """Return the range of an outage whose holder ran on behind a split and has died there, or nothing in other cases."""
        ((holder, since_us),) = state.on.items()
        parting = self._partings.get(holder) if start.facts.get("address") else None
        if parting is None or not max(since_us, start.at_us - UNSEEN_DEATH_RANGE_US_MAX) < parting.at_us:
            return {}
        is_member = holder in self._members_at(start.node, start.at_us)
        is_back = is_member and self._has_restarted(holder, parting.at_us, start.at_us)
        if not is_back and self._has_outlived(holder, start.at_us):
            return {}
        latest_us = max(at_us for at_us in self._starts[holder] if at_us < start.at_us) if is_back else start.at_us
        outage = _outage_since_node_loss(start, parting, holder)
        return outage | {"uncertain_ms": round(outage["unserved_ms"] - (start.at_us - latest_us) / US_PER_MS, 1)}

    def _outage_since_quick_reboot(self, start: Entry, state: ReplayedResourceState) -> dict[str, Any]:
        """Return the range of an outage whose holder was back before any peer had missed it, or nothing in other cases."""
        ((holder, since_us),) = state.on.items()
        view = self._rejoinings.get(holder)
        if view is None or view.at_us < max(since_us, start.at_us - START_AFTER_BOOT_US_MAX):
            return {}
        # This view shows a reboot only if the holder's manager started at about that time, and has not restarted since.
        earliest_us, latest_us = view.at_us - _silence_before_loss(view, holder)[0] * US_PER_MS, view.at_us + AFTER_US
        if not self._has_restarted(holder, earliest_us, latest_us) or self._has_restarted(holder, latest_us, start.at_us):
            return {}
        return _outage_since_node_loss(start, view, holder)

    def _outage_since_unheard_holder(self, start: Entry, state: ReplayedResourceState) -> dict[str, Any]:
        """Return the range of an outage whose holder has started the resource out of contact, and has recorded no end yet."""
        holder, earliest_us = state.shown_on, state.shown_us
        loss = self._loss_views.get(holder)
        if loss is not None and self._has_outlived(holder, start.at_us) and (silent_ms := _silence_before_loss(loss, holder)[0]):
            # The holder is alive, so it served until it lost the third vote. That was at most one timeout before this start.
            earliest_us = max(earliest_us, start.started_us - silent_ms * US_PER_MS)
        longest_ms = round(max(0, start.at_us - earliest_us) / US_PER_MS, 1)
        basis = f"from the last sign of health on {holder}, which was out of contact and may have served until now"
        return {"from": holder, "cause": LOST, "unserved_ms": longest_ms, "uncertain_ms": longest_ms, "basis": basis}

    def _is_stop_for_node_shutdown(self, entry: Entry) -> bool:
        """Return True if the history entry records that a node stopped a resource because the node was shutting down.

        Return False if the node stopped it for another reason, for example as a duplicate after a network partition ended.
        """
        return entry.kind == "released" and self._has_shut_down(entry.node, entry.at_us)

    def _has_shut_down(self, node: str, at_us: int) -> bool:
        """Return True if the manager of `node` has ended soon after this time."""
        stops_us = self._stops.get(node, ())
        return bisect_right(stops_us, at_us + AFTER_US) > bisect_left(stops_us, at_us)

    def _kept_running(self, source: str, takeover: Entry, state: ReplayedResourceState) -> bool:
        """Return True if the supposedly lost node `source` was only partitioned and kept running the resource."""
        at_us = takeover.started_us
        since_us = at_us - SIMULTANEOUS_EVENTS_GAP_US_MAX
        if source in state.on and self._has_outlived(source, takeover.at_us):
            since_us = max(since_us, state.on[source])  # An earlier end does not count if the source has started it again.
        if self._first_end_near(source, takeover, since_us) is not None:
            return False
        dark_ends = self._dark_ends.get((source, takeover.facts["resource"]), ())
        if any(0 <= end.at_us - at_us <= end.facts["unserved_ms"] * US_PER_MS for end in dark_ends):
            return False  # A routed address stays up without a carrier, but serves nobody.
        if _is_any_time_near(self._losses.get((source, takeover.node), ()), at_us):
            return True
        # A takeover can come long after the split, such as after a wait for a route. The source must have run all that time.
        if source not in state.on or not self._has_outlived(source, takeover.at_us):
            return False
        if self._has_restarted(source, state.on[source], takeover.at_us):
            # The address may have stayed up while the manager restarted. If so, the new manager has recorded losing the route.
            return _is_any_time_near(self._lost_routes.get((source, takeover.facts["resource"]), ()), takeover.at_us)
        members = self._members_at(source, at_us)
        return bool(members) and takeover.node not in members

    def _fell_silent_with_its_carrier(self, source: str, takeover: Entry) -> bool:
        """Return True if `source` lost a carrier at its last heartbeat. Its switch port may have blocked its clients since."""
        if not takeover.facts.get("address") or not _has_measured_outage(takeover.facts):
            return False
        heard_us = takeover.at_us - takeover.facts["unserved_ms"] * US_PER_MS
        return any(abs(at_us - heard_us) <= HEARTBEAT_GAP_US_MAX for at_us in self._carrier_losses.get(source, ()))

    def _members_at(self, node: str, at_us: int) -> tuple[str, ...]:
        """Return the members of the view that `node` had at this time, or none if it had recorded no view yet."""
        views = self._views.get(node, [])
        count = bisect_right(views, at_us, key=lambda view: view.at_us)
        return views[count - 1].node_names("members") if count else ()

    def _first_end_near(self, source: str, takeover: Entry, since_us: int) -> Entry | None:
        """Return the first release of the resource on `source` from `since_us` until shortly after the start of `takeover`."""
        ends = self._ends.get((source, str(takeover.facts["resource"])), [])
        place = bisect_left(ends, since_us, key=lambda entry: entry.at_us)
        is_near = place < len(ends) and ends[place].at_us <= takeover.started_us + SIMULTANEOUS_EVENTS_GAP_US_MAX
        return ends[place] if is_near else None

    def _had_address_until(self, source: str, takeover: Entry) -> bool:
        """Return True if the lost node `source` gave the address up only after `takeover`, and was neither paused nor dark."""
        end = self._first_end_near(source, takeover, takeover.at_us)
        if end is None or not takeover.facts.get("address") or not self._has_outlived(source, takeover.at_us):
            return False
        reason = exit_reason_of_release(end)
        return ReasonCode.CUT_OFF not in reason.codes and not pause_s_in(reason)

    def _has_restarted(self, node: str, after_us: int, before_us: int) -> bool:
        starts_us = self._starts.get(node, ())
        return bisect_left(starts_us, before_us) > bisect_right(starts_us, after_us)

    def _has_outlived(self, node: str, at_us: int) -> bool:
        """Return True if the manager that ran on `node` at this time has recorded something later."""
        own = self._entries_by_node.get(node, [])
        later = bisect_left(own, at_us, key=lambda entry: entry.at_us)
        return later < len(own) and own[later].kind != "begun"

    def _on_membership_change(self, view: Entry) -> None:
        left, members = view.node_names("left"), view.node_names("members")
        self._rejoinings |= {node: view for node in members if _silence_before_loss(view, node)[0]}
        for node in left:
            self._partings[node] = self._loss_views.setdefault(node, view)
        for node in members:
            loss = self._loss_views.pop(node, None) if node != view.node else None
            if loss is not None and not self._has_restarted(node, loss.at_us, view.at_us + AFTER_US):
                del self._partings[node]
        if view.node_names("joined") and len(members) > 1:
            self._merged_us = view.at_us
        elif not left:
            return
        # A node that has recorded the same loss from its side was only cut off. Its own entries say what it has stopped.
        cut_off = {node for node in left if _is_any_time_near(self._losses.get((node, view.node), ()), view.at_us)}
        gone = {*left} - {*members} - cut_off
        for primary in self.primaries.values():
            if primary.on and primary.on.keys() <= gone:
                primary.loss = primary.loss or view
        for resource, served in self.resources.items() if gone else ():
            if served.ended is None and served.on and served.on.keys() <= gone:
                served.ended, served.cause = view, LOST
                served.loss = served.loss or view  # A holder that has rebooted may be lost again before any start.
                self._lost[resource] = served
        for resource, served in tuple(self._lost.items()):
            if served.ended is None or served.cause != LOST:
                del self._lost[resource]
            elif not served.on.keys().isdisjoint(members):
                # The lost node is back. It has run the resource all along, unless it has restarted and a start follows.
                since_us = served.ended.at_us - SIMULTANEOUS_EVENTS_GAP_US_MAX
                if not any(self._has_restarted(node, since_us, view.at_us + AFTER_US) for node in served.on):
                    served.loss = None
                served.ended = None
                del self._lost[resource]


def _has_missed_a_holder(start: Entry, state: ReplayedResourceState) -> bool:
    """Return True if another node has run the resource within the outage that `start` has measured, unknown to its node."""
    began_us = start.at_us - start.facts["unserved_ms"] * US_PER_MS
    if state.shown_on == start.facts["from"] != start.node:
        return start.facts.get("cause") == LOST and began_us + HEARTBEAT_GAP_US_MAX < state.shown_us
    ran_until_us = state.ended.at_us if state.ended is not None and state.ended.node == state.shown_on else state.shown_us
    return state.shown_on not in ("", start.node) and began_us < ran_until_us


def _silence_before_loss(view: Entry, node: str) -> tuple[int, bool]:
    """Return for how many ms `node` had been silent when `view` removed it, and whether that figure is only an upper bound.

    The figure is 0 if none was recorded.
    """
    for fact in ("silent_ms", "silent_ms_max"):
        by_node = view.facts.get(fact)
        if isinstance(by_node, dict) and isinstance(silent_ms := by_node.get(node), int):
            return silent_ms, fact == "silent_ms_max"
    return 0, False


def _is_any_time_near(times_us: Sequence[int], at_us: int) -> bool:
    """Return True if any of the ascending `times_us` is within SIMULTANEOUS_EVENTS_GAP_US_MAX of `at_us`."""
    return bisect_right(times_us, at_us + SIMULTANEOUS_EVENTS_GAP_US_MAX) > bisect_left(
        times_us, at_us - SIMULTANEOUS_EVENTS_GAP_US_MAX
    )


def _on_resource_stopped_or_failed(entry: Entry, state: ReplayedResourceState, *, is_clean_stop: bool) -> Iterator[Entry]:
    if state.ended is not None and state.cause == MOVED and entry.kind == "failed":
        # The resource was stopped for a planned move but then failed to start, so the outage now counts as a failure.
        why = {"reason": entry.facts.get("reason", "")}
        state.ended, state.cause = replace(state.ended, facts={**state.ended.facts, **why}), FAILED
    if state.ended is not None and not shows_resource_stopped(entry):
        state.has_failed_to_recover = True
    if entry.node not in state.on or not shows_resource_stopped(entry):
        return
    state.loss = None
    del state.on[entry.node]
    if not state.on and state.ended is None:
        state.ended, state.cause = entry, entry.facts.get("cause", MOVED) if entry.kind == "released" else FAILED
    elif state.on and state.is_double and state.shown_on == entry.node and not is_clean_stop:
        state.shown_on, state.is_double = next(iter(state.on)), False
        basis = "both nodes had served it while they could not reach each other"
        what = {"resource": entry.facts["resource"], "address": state.address, "from": entry.node}
        yield Entry(
            state.shown_on, entry.number, entry.at_us, "taken", what | {"cause": HEALED, "unserved_ms": 0.0, "basis": basis}
        )


def _outage_since_node_loss(start: Entry, view: Entry, lost_node: str) -> dict[str, Any]:
    silent_ms, is_upper_bound = _silence_before_loss(view, lost_node)
    outage = {"from": lost_node, "cause": LOST, "unserved_ms": round(silent_ms + _gap_ms(view, start), 1)}
    if is_upper_bound:
        return outage | {"uncertain_ms": float(silent_ms), "basis": UNSEEN_LOSS_BASIS.format(node=lost_node)}
    if silent_ms:
        return outage | {"basis": OUTAGE_MEASUREMENT_TEXT_BY_CAUSE[LOST].format(node=lost_node)}
    return outage | {"basis": f"from the view without {lost_node} to the service here"}


def _outage_since_stop(start: Entry, stop: Entry, cause: str) -> dict[str, Any]:
    basis = f"from its end on {stop.node} to the service on {start.node}, by the clocks of both"
    reason = {"reason": stop.facts["reason"]} if cause == FAILED and stop.facts.get("reason") else {}
    return {"from": stop.node, "cause": cause, "unserved_ms": round(_gap_ms(stop, start), 1), "basis": basis, **reason}


def _unnoticed_ms(end: Entry, state: ReplayedResourceState) -> float:
    """Return how long a resource may have been down before a failed monitor. The keeper of an address waits for none."""
    interval_ms = end.facts.get("interval_ms")
    if end.kind != "failed" or state.address or not isinstance(interval_ms, int):
        return 0
    return round(min(interval_ms, max(0, end.at_us - state.shown_us) / US_PER_MS), 1)


def _gap_ms(earlier: Entry, later: Entry) -> float:
    return max(0, later.at_us - earlier.at_us) / US_PER_MS


def history_metrics(history: Sequence[Entry] | PlacementReconstructor, now_us: int) -> Iterator[MetricSample]:
    """Yield the Prometheus gauges that are computed from the history, grouped by name.

    They give the time since the membership, services or configuration last changed, each resource's last failover, and each
    failover IP's downtime.
    """
    where = replay_placements(history)
    changed_us: dict[str, int] = {}
    for entry in where.entries:
        if (
            change := "configuration"
            if entry.facts.get("code") == "config.changed"
            else _CHANGE_KIND_BY_ENTRY_KIND.get(entry.kind)
        ):
            changed_us[change] = entry.at_us
    for change, at_us in changed_us.items():
        yield "last_change_seconds", "Seconds since the last change", {"of": change}, max(0, now_us - at_us) / US_PER_S
    found = list(failovers(where))
    last: dict[str, Failover] = {failover.resource: failover for failover in found}
    shown = [one for one in found if one is last[one.resource] or one.entry.at_us > now_us - FAILOVER_METRIC_RETENTION_US]
    latest = {(one.resource, one.cause, one.source, one.target): one for one in shown}
    for failover in latest.values():
        labels = {"resource": failover.resource, "cause": failover.cause, "from": failover.source, "to": failover.target}
        help_text = "When the resource was taken up again, as Unix time: the last time, and each within the last ten minutes"
        yield "last_failover_timestamp_seconds", help_text, labels, failover.entry.at_us / US_PER_S

    for failover in last.values():
        phases = [("all", failover.unserved_ms), *failover.entry.facts.get("phases", ())]
        for phase, ms in phases:
            labels = {"resource": failover.resource, "cause": failover.cause, "phase": str(phase)}
            yield "last_failover_seconds", "How long the phases of the last failover took", labels, float(ms) / 1000

    for days in METRIC_PERIODS_DAYS:
        for item in downtime_of_addresses(where, now_us - days * 86_400 * US_PER_S, now_us):
            causes = {cause: seconds for cause, _, seconds in item.causes}
            for cause in (LOST, FAILED, CHECKED, MOVED, HEALED, DARK, UNROUTED, NO_QUORUM):
                labels = {"resource": item.resource, "address": item.address, "cause": cause, "days": str(days)}
                help_text = "Seconds within the last days in which the service behind the address was not served"
                yield "address_unserved_seconds", help_text, labels, causes.get(cause, 0.0)
