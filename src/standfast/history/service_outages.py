"""Joins the times in which an address was down with those in which its holder did not serve, into the outages that clients had.

failover_list.py finds the first kind. The second kind, a lapse, lasts from an `unserved` entry to a `served` entry. A lapse
before or after a takeover becomes a part of that takeover's outage. Any other lapse is an outage of its own.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import field, replace
from typing import Any, NamedTuple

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
    PARTED,
    Entry,
    exit_reason_of_release,
    removed_object_ids,
    shows_resource_stopped,
)
from standfast.history.node_times import START_AFTER_BOOT_US_MAX, NodeTimes

LAPSE_BASIS = "from the last sign of health on {source} until {target} served"
_SAME_FAULTS = ((CHECKED, CHECKED), (DARK, LOST))
"""The causes of a lapse and of the takeover after it that tell of one fault. The takeover's words are kept.

They say how the check has failed. A node on a dark link may or may not report that link before it is lost.
"""
_ORDERLY_STOPS = (MOVED, NO_QUORUM)
RANGE_US_MIN = US_PER_S
"""A lost node that has served for less than this after its last heartbeat does not turn the outage into a range."""
CARRIER_DAMPING_US_MAX = 10 * US_PER_S
"""An outage that is noticed within this time after a loss of the carrier may have begun with that loss."""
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
        """Return the onset of the outage that this one and `later` make together.

        Its cause is the first fault. A loss of quorum is blamed only if no other fault is known, because it is often a symptom.
        """
        blamed = later if self.cause == MOVED or (self.cause == NO_QUORUM and later.cause != MOVED) else self
        earliest_us, latest_us = min(self.earliest_us, later.earliest_us), min(self.latest_us, later.latest_us)
        return Onset(earliest_us, latest_us, self.node, blamed.cause, blamed.reason)

    def moved_to(self, at_us: int) -> Onset:
        return self._replace(earliest_us=at_us, latest_us=at_us)

    def not_before(self, at_us: int) -> Onset:
        return self._replace(earliest_us=max(at_us, self.earliest_us), latest_us=max(at_us, self.latest_us))


@dataclass(slots=True)
class _Service:
    """What the entries so far say about the service behind one address. In a split, several nodes can have the address.

    - `servers` are the nodes that serve, and `last_server` has begun to serve last, at `served_us`.
    - `lapses` has the onset for each node that has the address and does not serve.
    - `outage` is the onset of the time that no returned entry accounts for yet, if a lapse is a part of that time.
    - `release` is when the last server gave the address up. A takeover usually has a better measurement of its own.
    - `takeover` is the last returned takeover, if the service may not have been served since.
    - `is_first_start` is True if the outage began when a node got the address.
    - `shared_until_us` is when one of several servers last gave the address up.
    - `interrupted_us` is when a holder was last found to have lost the address without a stop, or 0. No first start follows.
    """

    address: str = ""
    servers: set[str] = field(default_factory=set)
    last_server: str = ""
    served_us: int = 0
    lapses: dict[str, Onset] = field(default_factory=dict)
    outage: Onset | None = None
    release: Onset | None = None
    takeover: Entry | None = None
    is_first_start: bool = False
    shared_until_us: int = 0
    interrupted_us: int = 0

    def begin_serving(self, node: str, at_us: int) -> None:
        self.servers.add(node)
        self.lapses.pop(node, None)
        self.last_server, self.served_us = node, at_us
        self.outage = self.release = None

    def keep_only(self, node: str) -> None:
        """Forget that any other node has the address."""
        self.servers &= {node}
        self.lapses = {each: onset for each, onset in self.lapses.items() if each == node}


class OutageJoiner:
    """Reads entries in the order of their times, and returns each as it should be shown.

    Invariants: a service has an `outage` only while it has no server. The outages in the returned entries of one address do not
    overlap, except that a takeover (`superseded`) is returned a second time when its new holder serves, with the whole outage.
    """

    def __init__(self) -> None:
        self.superseded: Entry | None = None
        self._services: dict[str, _Service] = {}
        self._nodes = NodeTimes()

    @property
    def open_lapses(self) -> dict[str, Onset]:
        """Return the onset of each service that is not served after the last entry, although its address was up."""
        return {name: each.outage for name, each in self._services.items() if each.outage is not None}

    def add(self, entry: Entry) -> list[Entry]:
        self.superseded = None
        self._nodes.add(entry)
        if entry.kind == "begun":
            return [*self._cut_lapses_short(entry), entry]
        if entry.kind == "configuration":
            for name in removed_object_ids(entry.facts.get("changes")):
                self._services.pop(name, None)
        resource = str(entry.facts.get("resource"))
        if entry.kind == "taken" or entry.facts.get("address"):
            self._services.setdefault(resource, _Service())
        service = self._services.get(resource)
        if service is None:
            return [entry]
        service.address = str(entry.facts.get("address", service.address))
        if entry.kind == "unserved":
            service.servers -= self._nodes.settled_peers(entry.node, entry.at_us)
            if not entry.facts.get("from_start"):
                dark_us = self._carrier_loss_before(service, entry.node, entry.at_us - int(entry.uncertain_ms * US_PER_MS))
                entry = replace(entry, facts={**entry.facts, "uncertain_ms": _ms(entry.at_us - dark_us)}) if dark_us else entry
            return _on_lapse(service, entry)
        if entry.facts.get("is_of_stranded_clients"):
            # Only a node that served had clients to strand. Any outage since then has an entry of its own.
            is_undisturbed = service.servers == {entry.node} and service.served_us <= service.shared_until_us
            return [entry] if is_undisturbed else []
        if entry.kind == "served":
            return self._on_served(service, entry)
        if entry.kind == "taken":
            self._forget_members_that_served(service, entry)
            own = _onset_of(entry)
            if (
                own
                and own.earliest_us < entry.at_us
                and (dark_us := self._carrier_loss_before(service, own.node, own.earliest_us))
            ):
                entry = _with_outage(entry, own._replace(earliest_us=dark_us))
            return [_on_takeover(service, self._with_loss_as_its_node_saw_it(service, self._with_unseen_loss(service, entry)))]
        if shows_resource_stopped(entry):
            _on_release(service, entry)
        return [entry]

    def _forget_members_that_served(self, service: _Service, start: Entry) -> None:
        """An address starts only if no member has it. A member whose manager was dead has not recorded its loss."""
        members = {*self._nodes[start.node].members} - {start.node}
        if service.address and start.facts.get("cause") == "started" and service.servers & members:
            service.servers -= members
            service.interrupted_us = start.at_us

    def _carrier_loss_before(self, service: _Service, node: str, onset_us: int) -> int:
        """Return when the holder `node` lost a carrier, if the cluster was still riding that out at `onset_us`, or else 0."""
        dark_us = self._nodes[node].dark_us
        is_recent = RANGE_US_MIN < onset_us - dark_us < CARRIER_DAMPING_US_MAX
        return dark_us if service.address and service.served_us < dark_us and is_recent else 0

    def _with_unseen_loss(self, service: _Service, start: Entry) -> Entry:
        """Return the start of an address with its known outage, if its holder has died while no other node ran."""
        if "from" in start.facts or start.repeats > 1 or not service.address or not service.last_server:
            return start
        missed_us = self._nodes.missed_since_us(service.last_server, start, after_us=service.served_us)
        if missed_us is None or service.release is not None:
            return start
        entry = _with_outage(start, Onset(*missed_us, service.last_server, LOST, ""))
        basis = f"from the first start of a node that found {service.last_server} gone; no node ran when it was lost"
        return replace(entry, facts={**entry.facts, "basis": basis, "is_lower_bound": True})

    def _with_loss_as_its_node_saw_it(self, service: _Service, takeover: Entry) -> Entry:
        """Return `takeover` with its outage corrected by what the lost node recorded after its last heartbeat.

        A node that was only cut off from its peers may have served until it gave the resource up, or was fenced.
        """
        own = _onset_of(takeover)
        if own is None:
            return takeover
        lost = self._nodes[own.node]
        # A node that was cut off blames its own failed start, although the holder was only out of its reach.
        is_failure_in_split = own.cause == FAILED and bool(lost.members) and takeover.node not in lost.members
        if own.cause != LOST and not is_failure_in_split:
            return takeover
        if own.latest_us + RANGE_US_MIN < service.served_us and own.node in service.servers:
            # The node has begun to serve after its last heartbeat, so nobody has seen the end.
            latest_us = lost.fenced_us if lost.fenced_us > service.served_us else takeover.at_us
            return _with_outage(takeover, own._replace(earliest_us=service.served_us, latest_us=latest_us))
        if own.earliest_us < service.served_us:
            return takeover
        end = service.outage if service.outage is not None and service.outage.node == own.node else service.release
        if end is None and own.node in service.servers and lost.parted_us > own.latest_us:
            end = own.moved_to(lost.fenced_us if lost.fenced_us > own.latest_us else takeover.at_us)
        if end is not None and own.earliest_us <= lost.begun_us < end.earliest_us and own.node == takeover.node:
            return takeover  # That lapse belongs to the new start.
        if end is None or end.node != own.node or end.earliest_us - own.latest_us < RANGE_US_MIN:
            return takeover
        if own.latest_us < lost.quorate_us < lost.view_us <= end.latest_us:
            # The node had a third vote until its last view. It needed as long to notice that silence as to notice the first.
            own = own.not_before(lost.view_us - max(0, lost.parted_us - own.earliest_us))
        elif end.cause == DARK and end.earliest_us - own.latest_us < CARRIER_DAMPING_US_MAX:
            return takeover  # The link was dark from the beginning.
        return _with_outage(takeover, own._replace(latest_us=end.latest_us))

    def _on_served(self, service: _Service, entry: Entry) -> list[Entry]:
        outage, takeover = service.outage, service.takeover
        stands_alone = service.servers == {entry.node} or entry.repeats > 1
        service.begin_serving(entry.node, entry.at_us)
        service.takeover = None
        if stands_alone:  # The entry has its own figure. Its lapse was over before it was announced, or is folded away.
            return [entry]
        if outage is None:
            return []
        if takeover is not None and takeover.node == entry.node and (before := _onset_of(takeover)) is not None:
            self.superseded = takeover
            return [_with_outage(replace(takeover, at_us=entry.at_us), before.joined_with(outage))]
        return [] if service.is_first_start and outage.cause == MOVED else [_with_outage(entry, outage)]

    def _cut_lapses_short(self, begun: Entry) -> Iterator[Entry]:
        """End the lapses on a node whose manager has restarted. The new manager records them again if they go on."""
        for name, service in self._services.items():
            if service.lapses.pop(begun.node, None) is None or service.outage is None:
                continue
            facts = {"resource": name, "address": service.address, "is_cut_short": True}
            yield _with_outage(replace(begun, kind="served", facts=facts), service.outage)
            service.release, service.interrupted_us = service.outage.moved_to(begun.at_us), begun.at_us
            service.served_us, service.outage, service.takeover = begun.at_us, None, None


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
    is_from_start = bool(entry.facts.get("from_start"))
    cause, reason = str(entry.facts.get("cause")), str(entry.facts.get("reason", ""))
    onset = Onset(entry.at_us - int(entry.uncertain_ms * US_PER_MS), entry.at_us, entry.node, cause, reason)
    if service.takeover is not None and service.takeover.node == entry.node and entry.node not in service.lapses:
        is_at_once = is_from_start and entry.at_us - service.takeover.at_us < LAPSE_AFTER_START_US_MAX
        service.takeover = service.takeover if is_at_once else None
    service.servers.discard(entry.node)
    service.lapses[entry.node] = service.lapses.get(entry.node, onset).joined_with(onset)
    if service.servers and not is_from_start:
        return []
    if not service.servers:
        if service.outage is None:
            goes_on = service.interrupted_us > 0 and entry.at_us - service.interrupted_us < START_AFTER_BOOT_US_MAX
            service.is_first_start = is_from_start and service.release is None and not goes_on
            service.outage = service.release if is_from_start else None
        onset = onset.not_before(service.served_us)
        service.outage = (service.outage or onset).joined_with(onset)
    return [] if cause in _ORDERLY_STOPS else [entry]


def _on_release(service: _Service, entry: Entry) -> None:
    service.lapses.pop(entry.node, None)
    if service.takeover is not None and service.takeover.node == entry.node:
        service.takeover = None
    if service.servers == {entry.node}:
        service.release = _onset_of_release(entry)
        if lapse := next(iter(service.lapses.values()), None):  # Another node has the address too, but does not serve.
            service.outage, service.is_first_start = lapse.moved_to(entry.at_us), False
    elif entry.node in service.servers:
        service.shared_until_us = entry.at_us
    service.servers.discard(entry.node)


def _on_takeover(service: _Service, entry: Entry) -> Entry:
    own, lapse = _onset_of(entry), service.lapses.get(entry.node)
    if entry.facts.get("cause") in (PARTED, HEALED) and not entry.total_unserved_ms:
        own = None  # The other side has kept the address. Its own entries say whether it has served.
    elif own is not None:
        service.keep_only(entry.node)
    if entry.repeats > 1:
        service.keep_only(entry.node)
    elif lapse is None or own is not None:
        entry = _with_whole_outage(service, entry, own)
    service.takeover = entry if entry.repeats == 1 and (lapse is None or own is not None) else None
    if lapse is None:
        service.begin_serving(entry.node, entry.at_us)
    elif service.takeover is not None or (entry.repeats > 1):
        service.outage, service.release = lapse.moved_to(entry.at_us), None
    return entry


def _with_whole_outage(service: _Service, takeover: Entry, own: Onset | None) -> Entry:
    """Return `takeover` with the lapses that belong to its outage `own`, and without the time in which some node served."""
    lapse = service.outage or service.lapses.get(takeover.node)
    if own is None:
        return takeover if service.outage is None else _with_outage(takeover, service.outage)
    if own.earliest_us < service.served_us:
        return _with_outage(takeover, (service.outage or service.release or own).not_before(service.served_us))
    if lapse is None:
        return takeover
    if (lapse.cause, own.cause) in _SAME_FAULTS:
        lapse = lapse._replace(cause=own.cause, reason=own.reason)
    if lapse.node == takeover.node and takeover.node in service.lapses:
        # That the new holder waits for its route does not show that a lost one has ceased to serve.
        return _with_outage(takeover, own.joined_with(lapse.not_before(own.latest_us) if own.cause == LOST else lapse))
    return _with_outage(takeover, lapse.joined_with(own))


def _onset_of_release(entry: Entry) -> Onset:
    reason = exit_reason_of_release(entry)
    cause = MOVED if entry.kind == "released" else DARK if ReasonCode.CUT_OFF in reason.codes else FAILED
    return Onset(entry.at_us - int(pause_s_in(reason) * US_PER_S), entry.at_us, entry.node, cause, reason.text)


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
    if onset.reason and onset.cause not in _ORDERLY_STOPS:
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
