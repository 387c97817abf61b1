"""Finds the outages in the history of all members. An outage is a gap in the union of a resource's tenures (tenures.py).

The gap between the sure tenures gives its longest length, and the gap between the possible ones its shortest. Tenures that
overlap show a split brain, or a clone. A promotable clone has a second set of tenures for its promoted role.

The result depends only on the entries, so it is the same on every member and after a restart.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter

from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.history.history_entries import (
    DARK,
    FAILED,
    HEALED,
    LINK_UP_REPORT_CODE,
    LOST,
    MOVED,
    NO_QUORUM,
    PARTED,
    SIMULTANEOUS_EVENTS_GAP_US_MAX,
    UNROUTED,
    Entry,
    removed_object_ids,
    rounded_ms,
    shows_resource_stopped,
)
from standfast.history.node_presence import CONSEQUENCE_US_MAX, NEVER, Nodes, presence_of_nodes
from standfast.history.tenure_types import RANGE_US_MIN, STARTS, Basis, End, Tenure, claim_of
from standfast.history.tenures import TenureReader, end_in

STRANDED_CLIENTS_US_MAX = 15 * US_PER_S
"""A holder announces its address this often (agents/ip/announcement_schedule.py), which draws all clients to it."""
RESULTS_AFTER_VIEW_US_MAX = 100 * US_PER_MS
"""An operation that ends during a view change is recorded at most this long after the new view."""
STOP_AFTER_REMOVAL_US_MAX = 60 * US_PER_S
"""The cluster begins to stop a deleted resource within this time."""

_KINDS_BY_ROLE = {
    "promoted": ("promoted", "demoted", "released", "failed"),
    "started": ("taken", "found", "served", "unserved", "released", "failed", "report"),
}
"""The kinds of entries that tell of each role. A resource that has a primary counts as down without one."""
_FACTS_OF_OUTAGE = ("from", "cause", "reason", "unserved_ms", "uncertain_ms", "basis", "phases")
_BLAME_RANKS = {MOVED: 2, NO_QUORUM: 1}
"""An outage is blamed on its first fault. A loss of quorum ranks below other faults, because it is often their symptom."""


class OutageRecord:
    """The history as it is shown. In `entries`, each entry that ends an outage has the facts of that whole outage.

    Invariant: `entries` are in the order of time.
    """

    def __init__(self, entries: Sequence[Entry]) -> None:
        nodes = presence_of_nodes(entries)
        shown = {id(each): _with_cause_of_stop(each, nodes) for each in entries if _is_news(each)}
        self._roles = {
            (name, role): _RoleRecord([each for each in own if each.kind in kinds], nodes, shown, removed_us)
            for name, own, removed_us in _entries_by_resource(entries)
            for role, kinds in _KINDS_BY_ROLE.items()
        }
        self.entries = tuple(sorted(shown.values(), key=attrgetter("at_us")))

    def current_outage(self, resource: str) -> tuple[int, str]:
        """Return since when the resource has not been served and why. Return (0, "") if it may be served, or was stopped."""
        gap = self._last_gap(resource)
        return (0, "") if gap is None or gap.latest_us == NEVER or gap.cause == MOVED else (gap.earliest_us, gap.cause)

    def down_since_us(self, resource: str) -> int:
        """Return when a resource that the caller knows to be down was last surely served, or 0 if that is unknown."""
        return gap.earliest_us if (gap := self._last_gap(resource)) else 0

    def holders(self) -> dict[str, list[str]]:
        """Return the nodes that run each resource after the last entry."""
        return {
            name: [tenure.node for tenure in record.tenures if tenure.end.earliest_us == NEVER]
            for (name, role), record in self._roles.items()
            if role == "started"
        }

    def _last_gap(self, resource: str) -> End | None:
        records = (self._roles.get((resource, role)) for role in _KINDS_BY_ROLE)
        return next((record.last_gap for record in records if record and record.tenures), None)


def _is_news(entry: Entry) -> bool:
    """Return False for what only dates an outage, for a planned lapse, and for the end of any lapse.

    That end is shown if it ends an outage.
    """
    is_evidence = entry.kind in ("found", "unanswered", "served") or entry.facts.get("code") == LINK_UP_REPORT_CODE
    return not is_evidence and (entry.kind, entry.facts.get("cause")) != ("unserved", MOVED)


def _with_cause_of_stop(entry: Entry, nodes: Nodes) -> Entry:
    is_forced = entry.kind in ("released", "demoted") and nodes[entry.node].is_stop_forced(entry.at_us)
    return replace(entry, facts={**entry.facts, "cause": NO_QUORUM}) if is_forced else entry


def _entries_by_resource(entries: Sequence[Entry]) -> Iterator[tuple[str, list[Entry], int]]:
    """Yield each resource's id, its entries, and when an earlier resource with that id was deleted (0 if none was)."""
    own: dict[str, tuple[list[Entry], int]] = {}
    for entry in entries:
        if isinstance(name := entry.facts.get("resource"), str):
            own.setdefault(name, ([], 0))[0].append(entry)
        for name in own.keys() & removed_object_ids(entry):
            yield name, *own[name]
            own[name] = [], entry.at_us
    yield from ((name, *found) for name, found in own.items())


class _RoleRecord:
    """Finds the gaps and overlaps in the `tenures` of one role of one resource, and writes them into the entries in `shown`.

    `shown` has each entry under the identity of the stored one that it stands for.
    `last_gap` is the gap after the last tenure, if that has ended.
    """

    def __init__(self, entries: list[Entry], nodes: Nodes, shown: dict[int, Entry], removed_us: int) -> None:
        self._entries, self._nodes, self._shown, self._removed_us = entries, nodes, shown, removed_us
        self._address = next((str(each.facts["address"]) for each in entries if each.facts.get("address")), "")
        self._is_clone = False
        reader = TenureReader(entries, nodes, is_address=bool(self._address))
        self.tenures, self._retries = reader.tenures, reader.retries
        latest: list[Tenure] = []  # Only the tenures that end last can bound a gap, or overlap a later one.
        self._previous: dict[str, Tenure] = {}
        for tenure in self.tenures:
            if start := self._start_of(tenure, latest):
                shown[id(tenure.start)] = start
            self._previous[tenure.node] = tenure
            latest = [tenure, *(each for each in latest if each.end.latest_us > tenure.began_us)]
        self.last_gap = self._gap([each.end for each in latest], None, NEVER)

    def _start_of(self, tenure: Tenure, earlier: Sequence[Tenure]) -> Entry | None:
        """Return the first entry of `tenure` as it is shown: with the gap that it ends, or the split brain that it begins."""
        start, claim = tenure.start, claim_of(tenure.start)
        rival = next((each for each in earlier if each.overlaps(tenure)), None)
        self._is_clone |= rival is not None and claim is None and start.kind == "taken" and not self._address
        if start.repeats > 1:
            return start  # The entries before a folded one are gone, so its own figure is all that is known.
        is_recreated = self._removed_us and all(each.began_us < self._removed_us for each in earlier)
        if claim and is_recreated and claim.earliest_us < self._removed_us + STOP_AFTER_REMOVAL_US_MAX:
            return _with_facts(start, {"cause": "started"})  # Releases before 0.9.0 counted from the stop of a deleted resource.
        if rival:
            self._shown |= {id(each): each for each in self._end_of_split_brain(tenure, rival)}
        if rival and start.kind == "taken" and (claim or self._address):
            return self._beside_rival(tenure, rival)
        # A holder that has recorded a lapse and not its end has not served since, whatever later fault its claim counts from.
        own = self._previous.get(tenure.node)
        is_in_lapse = claim and claim.node == tenure.node and own and own.is_lapsed
        gap = self._gap([each.end for each in earlier], None if is_in_lapse else claim, tenure.began_us)
        is_one_of_several = rival or (claim is None and (self._is_clone or "runs_elsewhere" in start.facts))
        if gap is None or is_one_of_several or "as_replica" in start.facts:
            return None if start.kind == "served" else start
        return self._after_gap(tenure, gap, claim)

    def _gap(self, ends: Sequence[End], claim: End | None, until_us: int) -> End | None:
        """Return when and why the union of the tenures with these `ends` ends, or None if it surely lasts until `until_us`."""
        last = max(ends, key=attrgetter("earliest_us"), default=None)
        is_newer = last and claim and claim.node != last.node and claim.earliest_us > last.latest_us + RANGE_US_MIN
        if last and is_newer and not self._retries.between(last.earliest_us, until_us):
            last = claim  # The history lacks the tenure that the claim tells of.
        if last is None or last.earliest_us >= until_us:
            return None
        if last.cause == MOVED and self._nodes[last.node].is_stop_forced(last.latest_us):
            last = last._replace(cause=NO_QUORUM)
        first, after = (bisect_left(self._entries, us, key=attrgetter("at_us")) for us in (last.earliest_us, until_us + 1))
        faults = (each for each in self._entries[first:after] if each.kind in ("unserved", "failed"))
        causes = (last, *(end_in(each, is_address=bool(self._address)) for each in faults))
        blamed = min(causes, key=lambda end: (_BLAME_RANKS.get(end.cause, 0), not end.reason and end.cause != LOST))
        return last._replace(
            latest_us=min(until_us, max(end.latest_us for end in (last, *ends))),
            cause=blamed.cause,
            reason="" if blamed.cause in _BLAME_RANKS else blamed.reason,
        )

    def _after_gap(self, tenure: Tenure, gap: End, claim: End | None) -> Entry:
        start, merged_us = tenure.start, self._nodes[tenure.node].merges.last_until(tenure.start.at_us)
        is_at_merge = merged_us and abs(merged_us - gap.latest_us) < SIMULTANEOUS_EVENTS_GAP_US_MAX
        has_other_cause = self._retries.between(gap.earliest_us, start.at_us) or self._nodes[gap.node].is_shutting_down(
            gap.latest_us
        )
        if is_at_merge and gap.basis is Basis.RELEASE and gap.cause in (MOVED, FAILED) and not has_other_cause:
            gap = gap._replace(cause=HEALED, reason="")
        # A silent member holds back all results until it is lost. A lapse that ends with that loss may have ended long before.
        since_us = max(tenure.began_us - RESULTS_AFTER_VIEW_US_MAX, gap.latest_us if start.kind == "served" else start.at_us)
        was_held_back = any(
            peer.losses.between(view_us, view_us)
            for view_us in self._nodes[tenure.node].view_changes.between(since_us + 1, tenure.began_us)
            for peer in self._nodes.values()
        )
        # An address draws the clients away from the old holder as soon as it is up, even if that holder serves on.
        gap = gap._replace(
            earliest_us=min(gap.earliest_us, start.at_us), latest_us=tenure.began_us if was_held_back else gap.latest_us
        )
        if tenure.may_have_begun_earlier:
            gap = gap._replace(latest_us=tenure.began_us, basis=gap.basis if gap.basis is Basis.BOOT else Basis.SILENT_LINK)
        if self._is_clone and gap.cause == MOVED:
            gap = gap._replace(node=start.node)  # A clone does not move. All its instances were stopped.
        if claim and (gap.earliest_us, gap.latest_us, tenure.began_us) == (claim.earliest_us, claim.latest_us, start.at_us):
            reason = {"reason": gap.reason} if gap.reason and gap.cause != claim.cause else {}
            return replace(start, facts={**start.facts, "from": gap.node, "cause": gap.cause, **reason})
        return _with_outage(replace(start, at_us=tenure.began_us), gap)

    def _beside_rival(self, tenure: Tenure, rival: Tenure) -> Entry:
        """Return the start of a second copy during a split."""
        start, holder = tenure.start, self._nodes[rival.node]
        # A holder that lost a carrier as the split began, or during it, may have been cut off from its clients ever since.
        dark_us, parted_us = holder.carrier_losses.last_until(start.at_us), holder.partings.last_until(start.at_us)
        is_dark = dark_us > max(rival.began_us, (parted_us or start.at_us) - CONSEQUENCE_US_MAX)
        # A new holder draws the clients to itself even before its service has started.
        if self._address and (is_dark or tenure.began_us - start.at_us > RANGE_US_MIN):
            doubt = End(dark_us if is_dark else start.at_us, tenure.began_us, rival.node, LOST)
            return _with_outage(replace(start, at_us=tenure.began_us), doubt)
        return _with_outage(start, End(start.at_us, start.at_us, rival.node, PARTED, "", Basis.KEPT))

    def _end_of_split_brain(self, newer: Tenure, older: Tenure) -> Iterator[Entry]:
        """Yield what it means that one of two holders ceases to serve: a move, and a possible outage of its clients."""
        first, survivor = sorted((newer, older), key=lambda each: each.end.latest_us)
        release = first.release
        if release is None or survivor.end.earliest_us <= release.at_us:
            return
        at_us, node, facts = release.at_us, release.node, {"resource": release.facts["resource"], "address": self._address}
        is_takeover = newer.start.kind == "taken" and (newer.start.has_outage or self._address)
        is_shutdown = release.kind == "released" and self._nodes[node].is_shutting_down(at_us)
        if first is newer and is_takeover and not (first.is_lapsed or is_shutdown):
            move = End(at_us, at_us, node, HEALED, "", Basis.SHARED)
            yield _with_outage(Entry(survivor.node, release.number, at_us, "taken", facts), move)
        if not self._address or not self._may_have_had_clients(first, newer):
            return
        since_us, until_us = first.end.earliest_us, self._stranded_until_us(release, survivor)
        if until_us - since_us >= RANGE_US_MIN:
            why = f"{first.end.reason} on {node}, which had it too" if first.is_lapsed else f"{node} gave it up during the split"
            doubt = End(since_us, until_us, node, PARTED, why, Basis.STRANDED)
            yield _with_outage(Entry(survivor.node, -release.number, until_us, "served", facts), doubt)

    def _may_have_had_clients(self, first: Tenure, newer: Tenure) -> bool:
        """Return True if clients may still have been using `first`, the one of two holders that stopped serving first."""
        release = first.release
        assert release is not None
        lost_us = self._nodes[first.node].carrier_losses.last_until(release.at_us)
        if release.at_us - lost_us > CONSEQUENCE_US_MAX and release.is_about_lost_carrier:
            lost_us = release.at_us  # A fast cluster lets go at once, and records no loss of the carrier before that.
        has_gone_dark_since = lost_us > newer.began_us + RANGE_US_MIN
        if first.is_lapsed:
            # Clients follow the newer holder even if it does not serve, unless its announcements do not reach them.
            return has_gone_dark_since if first.end.cause == DARK else first is newer and first.end.cause != UNROUTED
        # Any other reason to let go says that the link was dead all along, or that the other holder has been heard.
        return release.kind == "released" or "paused_ms" in release.facts or has_gone_dark_since

    def _stranded_until_us(self, release: Entry, survivor: Tenure) -> int:
        """Return by when the clients of one of two holders are served again. The entry `release` ended its service.

        If it has given the address up, they need the next announcement of `survivor`, which comes at once when the split ends.
        """
        quitter, node = self._nodes[release.node], self._nodes[survivor.node]
        until_us = quitter.entries.last_until(quitter.boots.first_after(release.at_us) - 1)
        later = [each for each in self._entries if each.node == release.node and release.at_us <= each.at_us <= until_us]
        if stop := next(filter(shows_resource_stopped, later), None):
            announced_us = min(stop.at_us + STRANDED_CLIENTS_US_MAX, quitter.sightings.first_after(stop.at_us))
            is_unnoticed = stop.node not in node.view_at(stop.at_us).members
            until_us = announced_us if is_unnoticed and node.has_outlived(announced_us - 1) else stop.at_us
        starts_us = (each.at_us for each in later if each.kind in STARTS and each.at_us > release.at_us)
        return min(until_us, survivor.end.earliest_us, *starts_us)


def _with_outage(start: Entry, gap: End) -> Entry:
    """Return `start` as the end of the outage that began with `gap`."""
    unserved_ms, phases = rounded_ms(start.at_us - gap.earliest_us), start.facts.get("phases")
    # The phases time only the takeover. One more phase makes them add up again.
    rest_ms = round(unserved_ms - start.figure("unserved_ms"), 1)
    optional = {
        "basis": gap.basis.format(node=gap.node, successor=start.node),
        "reason": gap.reason,
        "uncertain_ms": rounded_ms(gap.latest_us - gap.earliest_us),
        "is_lower_bound": gap.basis is Basis.BOOT,
        "phases": isinstance(phases, list) and rest_ms >= 0 and [*phases, ["service", rest_ms]],
    }
    facts = {"from": gap.node, "cause": gap.cause, "unserved_ms": unserved_ms}
    return _with_facts(start, facts | {name: value for name, value in optional.items() if value})


def _with_facts(start: Entry, outage: dict[str, object]) -> Entry:
    """Return `start` with these facts in place of all that it says about an outage."""
    return replace(start, facts={name: value for name, value in start.facts.items() if name not in _FACTS_OF_OUTAGE} | outage)
