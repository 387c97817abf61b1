"""Decodes the entries about one resource into tenures: the periods in which one node served it.

A tenure begins with an entry of its node: a start, a promotion, or the end of a lapse. Up to three witnesses tell of its end:

| witness | says | but |
|---|---|---|
| the holder | when it stopped, failed or ceased to serve | a dead host records nothing, and its clock may be wrong |
| its successor | how long the outage was, by one clock: a *claim* | it takes a holder that is only cut off for dead |
| its peers | when it fell silent, lost its manager or was fenced | they do not know what it ran |

A claim counts unless the holder's own entries contradict it. Without a claim, the holder is believed. The peers come last.
tenure_bounds.py then makes a range of whatever no witness can vouch for.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import zip_longest
from operator import attrgetter

from standfast.base.exit_reasons import ReasonCode
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.history.history_entries import (
    CHECKED,
    DARK,
    FAILED,
    LOST,
    MOVED,
    PAUSE_REPORT_CODE,
    SIMULTANEOUS_EVENTS_GAP_US_MAX,
    UNROUTED,
    Entry,
    exit_reason_in,
    shows_resource_stopped,
)
from standfast.history.node_presence import CONSEQUENCE_US_MAX, NEVER, Nodes, Times
from standfast.history.tenure_bounds import UNMANAGED_US_MAX, bounded_end, link_proven_us
from standfast.history.tenure_types import RANGE_US_MAX, RANGE_US_MIN, STARTS, Basis, End, Tenure, claim_of

START_AFTER_BOOT_US_MAX = 600 * US_PER_S
"""A resource that starts later than this after a boot has another reason than that boot."""
REBOOT_LOOP_US_MAX = 60 * US_PER_S
"""Losses of one host within this time are taken for one outage, unless a start lies between them."""
LOSS_AFTER_PAUSE_US_MAX = 2 * US_PER_S
"""A holder that has lost its address because it was paused records that loss within this time after it resumes."""

_SAME_FAULTS = ((CHECKED, CHECKED), (DARK, LOST))
"""The causes of a lapse and of the takeover after it that tell of one fault. The takeover's words are kept.

They say how the check has failed. A node on a dark link may or may not report that link before it is lost.
"""


def end_in(entry: Entry, *, is_address: bool) -> End:
    """Return the end of service that a holder's entry tells of: a lapse, a stop, a demotion or a failure."""
    reason = str(entry.facts.get("reason", ""))
    if entry.kind == "unserved":
        earliest_us = entry.at_us - round(entry.uncertain_ms * US_PER_MS)
        return End(earliest_us, entry.at_us, entry.node, str(entry.facts.get("cause")), reason, Basis.LAPSE)
    if entry.kind in ("released", "demoted"):
        return End(entry.at_us, entry.at_us, entry.node, MOVED, "", Basis.RELEASE)
    exit_reason = exit_reason_in(entry.facts)
    cause = DARK if ReasonCode.CUT_OFF in exit_reason.codes else FAILED
    # The keeper waits for no monitor, and gives a reason.
    unnoticed_ms = entry.figure("paused_ms") + (exit_reason.late_ms if is_address and reason else entry.figure("interval_ms"))
    return End(entry.at_us - round(unnoticed_ms * US_PER_MS), entry.at_us, entry.node, cause, reason, Basis.RELEASE)


def _implied_start(entry: Entry, at_us: int, facts: Mapping[str, object]) -> Entry:
    """Return the start of a tenure that `entry` implies for its own node and resource."""
    subject = {name: entry.facts.get(name) for name in ("resource", "address")}
    return Entry(entry.node, -entry.number, at_us, "served", {**subject, **facts})


def _says_more(later: Entry, release: Entry) -> bool:
    """Return True if `later` tells of the same end as `release`, with the length of a pause or the reason that a report lacks."""
    has_reason = (release.kind, later.kind) == ("report", "failed") and "paused_ms" not in release.facts
    return later.at_us - release.at_us < RANGE_US_MIN and (has_reason or later.figure("paused_ms") > 0)


class TenureReader:
    """Decodes the entries about one role of one resource, given oldest first, into `tenures` in the order of their beginnings."""

    def __init__(self, entries: Sequence[Entry], nodes: Nodes, *, is_address: bool) -> None:
        self._nodes, self._is_address = nodes, is_address
        self.tenures: list[Tenure] = []
        self.retries = Times(each.at_us for each in entries if each.kind == "failed" and not shows_resource_stopped(each))
        """When a start or a stop has failed."""
        self._last: dict[str, Tenure] = {}
        self._lapses: dict[str, Entry] = {}
        """For each node that has the address and does not serve, the entry that said so first."""
        self._routed_us, self._routed_to = 0, ""
        """When the provider last confirmed the route to a new holder, and that node."""
        self._losses_by_pause = Times(each.at_us for each in entries if each.figure("paused_ms") and shows_resource_stopped(each))
        for entry in self._with_implied_starts(entries):
            if entry.kind in STARTS:
                self._on_start(entry)
            elif entry.kind == "found":
                self._on_found(entry)
            elif entry.facts.get("code") == PAUSE_REPORT_CODE:
                self._on_pause(entry)
            else:
                self._on_fault_or_stop(entry)
        self.tenures.sort(key=lambda tenure: tenure.began_us)
        for tenure in self.tenures:
            tenure.end = bounded_end(tenure, self._end_of(tenure), nodes, is_address=is_address)
        for tenure, following in zip_longest(self.tenures, self.tenures[1:]) if is_address else ():
            over_us = min(tenure.end.earliest_us, following.began_us if following else NEVER)
            proven_us = min(link_proven_us(tenure, nodes[tenure.node]), over_us)
            if proven_us > tenure.began_us + RANGE_US_MIN:
                tenure.began_us, tenure.may_have_begun_earlier = proven_us, True

    # ---- which entries belong to a tenure ----

    def _with_implied_starts(self, entries: Sequence[Entry]) -> Iterator[Entry]:
        """Yield `entries`, with the two kinds of starts that they only imply.

        The entries may begin within a tenure, if they are an excerpt or were pruned. And a lapse ends with its manager,
        because the next one records only a lapse that goes on.
        """
        first = next((each for each in entries if each.kind in (*STARTS, "unserved") and "from_start" not in each.facts), None)
        if first and (first.has_outage or first.kind == "unserved"):
            yield Entry(first.facts["from"] if first.has_outage else first.node, 0, 0, "served", {})
        cut_short = []
        for index, lapse in enumerate(entries):
            if lapse.kind == "unserved" and (boot_us := self._boot_that_ended(entries, index)):
                cut_short.append(_implied_start(lapse, boot_us, {"is_cut_short": True}))
        yield from sorted([*cut_short, *entries], key=attrgetter("at_us"))

    def _boot_that_ended(self, entries: Sequence[Entry], index: int) -> int:
        """Return the start time of a later manager under which the lapse at `index` ended without an entry, or 0 if none."""
        lapse, node = entries[index], self._nodes[entries[index].node]
        if (boot_us := node.boots.first_after(lapse.at_us)) == NEVER:
            return 0
        rest = (entries[each] for each in range(index + 1, len(entries)))
        own = (each for each in rest if each.node == lapse.node and (each.kind != "found" or each.at_us >= boot_us))
        if (found := next(own, None)) and found.kind == "found":
            # The probes of the service can take much longer than that of the address.
            verdict = next(own, None)
            goes_on = verdict and "from_start" in verdict.facts and verdict.at_us < node.boots.first_after(found.at_us)
            return 0 if goes_on else node.boots.last_until(found.at_us)
        # Releases before 0.10.0 did not record a found address.
        later = entries[index + 1] if index + 1 < len(entries) else None
        is_restarted = later is not None and (later.facts.get("cause") == "started" or "from_start" in later.facts)
        is_gone = any(times.between(lapse.at_us, boot_us) for times in (node.losses, node.manager_losses, node.reboots))
        return 0 if is_restarted or is_gone or boot_us >= (later.at_us if later else NEVER) else boot_us

    def _on_start(self, start: Entry) -> None:
        own, lapse = self._last.get(start.node), self._lapses.pop(start.node, None)
        if "has_route" in start.facts:
            self._routed_us, self._routed_to = start.at_us, start.node
        if own and start.kind == "served" and self._has_lost_route_unseen(own, start):
            own.successors.append(start)  # It begins no tenure, but may be the only entry that dates the outage.
            return
        # The wait for the service is a part of the outage before the start. A very first start has none, so a fault begins one.
        is_wait = lapse and start.kind == "served" and (len(self.tenures) > 1 or lapse.facts.get("cause") == MOVED)
        if is_wait and own and own.has_never_served and own.start.kind == "taken":
            own.began_us, own.release = start.at_us, None
            return
        for earlier in self._last.values():
            # A node that never got the route has taken no client from another node.
            is_bystander = "unrouted_ms" in start.facts and earlier.node != start.node
            if (earlier.release is None and not is_bystander) or earlier.claim_in(start):
                earlier.successors.append(start)
        self._last[start.node] = tenure = Tenure(start.node, start, start.at_us, End(NEVER, NEVER, start.node))
        self.tenures.append(tenure)
        if lapse and start.kind == "taken" and lapse.at_us >= self._nodes[start.node].boots.last_until(start.at_us):
            tenure.release = self._lapses[start.node] = lapse  # A routed address records its start only with its route.

    def _on_found(self, found: Entry) -> None:
        own = self._last.get(found.node)
        if own is None or own.release or self._nodes[found.node].reboots.between(own.began_us, found.at_us):
            return
        if not any("has_route" in each.facts for each in own.successors):  # Without its route, an address serves nobody.
            own.found_us = found.at_us

    def _on_pause(self, pause: Entry) -> None:
        """Interrupt the tenure of a paused holder. Its kernel may have answered, if only its processes were paused."""
        own, node, at_us = self._last.get(pause.node), pause.node, pause.at_us
        if own is None or own.release or node in self._lapses or self._nodes[node].reboots.between(own.began_us, at_us):
            return
        if not self._losses_by_pause.between(at_us, at_us + LOSS_AFTER_PAUSE_US_MAX):
            claim = {"from": node, "cause": FAILED, "reason": f"{node} was paused", "address": own.start.facts.get("address")}
            lengths = dict.fromkeys(("unserved_ms", "uncertain_ms"), pause.figure("paused_ms"))
            self._on_start(_implied_start(pause, at_us, claim | lengths))

    def _has_lost_route_unseen(self, own: Tenure, served: Entry) -> bool:
        """Return True if another node has taken the route since `own` began, and `served` does not say that it is back.

        A holder that cannot reach the provider still believes its last answer, and so records that it serves.
        """
        if served.facts.get("cause") in (UNROUTED, MOVED):
            return False
        return self._routed_us > max(own.began_us, self._nodes[own.node].boots.last_until(served.at_us))

    def _on_fault_or_stop(self, entry: Entry) -> None:
        own, boot_us = self._last.get(entry.node), self._nodes[entry.node].boots.last_until(entry.at_us)
        is_end = entry.kind in ("unserved", "demoted") or shows_resource_stopped(entry)
        if entry.kind == "unserved":
            self._lapses[entry.node] = entry
        elif is_end:
            self._lapses.pop(entry.node, None)
        if self._may_have_route_again(own, entry):
            self._on_start(_implied_start(entry, entry.at_us, {}))
            self._last[entry.node].route_unknown_us, self._lapses[entry.node] = entry.at_us, entry
            return
        if own and own.is_lapsed and "is_relapse" in entry.facts:
            own.relapsed_us = entry.at_us
        if own is None or (own.release and not _says_more(entry, own.release)) or self._was_replaced(own, entry.at_us):
            return
        if entry.kind == "unserved" and entry.at_us < own.found_us + CONSEQUENCE_US_MAX:
            own.found_us = 0  # The address was up, but this fault may be older than the manager that has noticed it.
        # The stop of an address has a reason only if it has found nothing to remove.
        has_found_none = self._is_address and entry.kind == "released" and "reason" in entry.facts
        is_first_word = ("from_start" in entry.facts or has_found_none) and boot_us > own.began_us
        has_rebooted = self._nodes[entry.node].reboots.between(own.began_us, entry.at_us)
        if is_first_word and entry.facts.get("cause") == UNROUTED and not (has_rebooted or own.successors):
            own.route_unknown_us = own.route_unknown_us or entry.at_us  # A route outlasts the manager that has set it.
        elif is_first_word or entry.facts.get("operation") == "start":
            self._last.pop(entry.node).successors.append(entry)  # The node tries to start it anew.
        elif is_end:
            own.release = entry

    def _may_have_route_again(self, own: Tenure | None, entry: Entry) -> bool:
        """Return True if the last routed holder could serve again, but cannot ask whether the route has stayed with it."""
        is_unconfirmed = entry.kind == "unserved" and entry.facts.get("cause") == UNROUTED and "from_start" in entry.facts
        has_ended_otherwise = own is not None and own.release is not None and own.release.facts.get("cause") != UNROUTED
        return is_unconfirmed and has_ended_otherwise and entry.node == self._routed_to

    def _was_replaced(self, tenure: Tenure, at_us: int) -> bool:
        """Return True if, well before `at_us`, the holder has booted and joined a successor that kept the address.

        A merge leaves one copy, so what the old holder records from then on is about another attempt to serve.
        """
        holder = self._nodes[tenure.node]
        merged_us = holder.merges.first_after(holder.boots.first_after(tenure.began_us))
        settled_us = merged_us + CONSEQUENCE_US_MAX
        if not self._is_address or at_us <= settled_us:
            return False
        members = holder.view_at(merged_us).members
        later = (each for each in self._last.values() if each.node in members and tenure.began_us < each.began_us < merged_us)
        return any(each.release is None or each.release.at_us > settled_us for each in later)

    # ---- which witness is believed ----

    def _end_of(self, tenure: Tenure) -> End:
        fenced_us = self._nodes[tenure.node].fencings.first_after(tenure.began_us)
        successor = next((each for each in tenure.successors if each.at_us > fenced_us or not self._outlasts(tenure, each)), None)
        over_us = min(fenced_us, successor.at_us if successor else NEVER)
        release = end_in(tenure.release, is_address=self._is_address) if tenure.release else None
        if tenure.route_unknown_us:
            routed_us = (each.at_us for each in tenure.successors if "has_route" in each.facts)
            until_us = min(over_us, release.latest_us if release else NEVER, *routed_us)
            return End(tenure.route_unknown_us, until_us, tenure.node, UNROUTED, "", Basis.UNKNOWN_ROUTE)
        if release and tenure.has_never_served:
            return release._replace(earliest_us=tenure.began_us, latest_us=tenure.began_us)
        if successor and (claim := tenure.claim_in(successor)):
            return self._corrected_claim(tenure, successor, claim, release, over_us)
        if release and release.latest_us <= over_us:
            return release
        end = self._fell_silent(tenure, successor, over_us)
        if end is None and successor and (self._is_address or over_us == fenced_us):
            end = self._missed_at_boot(tenure, successor)
        return end or End(over_us, over_us, tenure.node, LOST if over_us == fenced_us else MOVED)

    def _outlasts(self, tenure: Tenure, start: Entry) -> bool:
        """Return True if the holder has kept the resource beyond `start`, as an instance of a clone or behind a split."""
        holder, at_us, claim = self._nodes[tenure.node], start.started_us, claim_of(start)
        if start.node == tenure.node or at_us < tenure.found_us:
            return start.node != tenure.node
        near_us = at_us + SIMULTANEOUS_EVENTS_GAP_US_MAX
        if self._nodes[start.node].view_at(at_us).may_have(tenure.node) and not (claim and claim.cause == LOST):
            # A node that resumes after a pause decides alone, from a stale view. The members start a second copy only of a clone.
            is_only_copy = claim.node != start.node if claim else self._is_address
            return not is_only_copy and holder.boots.first_after(tenure.began_us) > at_us
        if holder.view_at(at_us).may_have(start.node) and holder.view_at(near_us).may_have(start.node):
            return False  # The holder has not noticed the split, so it was dead or paused.
        # A fault that a manager records at its start may be much older than that entry, so it proves nothing here.
        if tenure.release and not holder.boots.between(max(at_us, tenure.release.at_us - RANGE_US_MIN), tenure.release.at_us):
            # A stop just after a takeover belongs to it, unless the successor's claim shows that it knew nothing of this holder.
            return tenure.release.at_us > (at_us if tenure.is_lapsed or (claim and claim.node != tenure.node) else near_us)
        parted_us = max(tenure.began_us, holder.partings.last_until(near_us))
        is_alive = holder.has_outlived(at_us) or parted_us > at_us - SIMULTANEOUS_EVENTS_GAP_US_MAX
        return is_alive and holder.boots.first_after(parted_us) > at_us

    def _corrected_claim(self, tenure: Tenure, successor: Entry, claim: End, release: End | None, over_us: int) -> End:
        """Return `claim`, corrected if its node has missed later service behind a split, or an earlier fault."""
        was_alive = claim.cause == LOST and (
            (release is not None and release.latest_us <= over_us)
            or (tenure.release is not None and tenure.release.facts.get("paused_ms") == 0)
            or self._nodes[claim.node].has_outlived(claim.earliest_us, since_us=claim.latest_us + RANGE_US_MIN, until_us=over_us)
        )
        has_run_on = claim.cause in (LOST, FAILED) and self._has_run_on(tenure, claim.earliest_us, over_us)
        agreed_us = claim.latest_us + (CONSEQUENCE_US_MAX if release and release.cause == DARK else RANGE_US_MIN)
        # A route is lost to the successor, so that loss is no earlier fault, however long the holder took to notice it.
        if (was_alive or has_run_on) and (
            release is None or (release.latest_us if release.cause == UNROUTED else release.earliest_us) >= agreed_us
        ):
            return self._served_behind_split(tenure, claim, over_us)
        if release is None or tenure.release is None:
            return claim
        # An engine that resumes after a hang dates its peers' last heartbeats by that moment, when they were no members.
        sides = (successor.node, tenure.node), (tenure.node, successor.node)
        is_misdated = not all(self._nodes[node].view_at(claim.earliest_us).may_have(peer) for node, peer in sides)
        has_missed_failure = claim.cause == MOVED and release.cause != MOVED  # A merge makes a node forget the outages it saw.
        was_held_up = tenure.release.figure("paused_ms") or self.retries.between(release.latest_us, over_us)
        may_be_late = is_misdated or has_missed_failure or was_held_up
        # A successor learns of a failure only through the cluster, so never before the holder's keeper has reported it.
        has_keeper_spoken = claim.cause == FAILED and tenure.release.kind == "report"
        if not (
            tenure.is_lapsed or has_keeper_spoken or (may_be_late and release.earliest_us + RANGE_US_MIN < claim.earliest_us)
        ):
            return self._with_earlier_release(claim, release, successor.node)
        blamed = claim if release.cause == MOVED or (release.cause, claim.cause) in _SAME_FAULTS else release
        earliest_us, latest_us = min(release.earliest_us, claim.earliest_us), min(release.latest_us, claim.latest_us)
        return End(earliest_us, latest_us, claim.node, blamed.cause, blamed.reason, release.basis)

    def _with_earlier_release(self, claim: End, release: End, successor: str) -> End:
        """Return `claim` as a range from the holder's `release`, unless their clocks explain why that seems to be earlier.

        A successor that hangs or is paused learns of an end late. The last view that both have recorded compares their clocks.
        """
        old, new = self._nodes[release.node], self._nodes[successor]
        old_us, new_us = old.view_changes.last_until(release.latest_us), new.view_changes.last_until(claim.latest_us)
        members = old.view_at(old_us).members
        released_us = release.latest_us + max(0, new_us - old_us)
        # No member is tolerated to lag for long. A much older release belongs to a tenure whose successors have been pruned.
        is_late = RANGE_US_MIN < claim.earliest_us - released_us < UNMANAGED_US_MAX
        if is_late and successor in members and members == new.view_at(new_us).members:
            return claim._replace(earliest_us=released_us, basis=Basis.RELEASE)
        return claim

    def _has_run_on(self, tenure: Tenure, heard_us: int, over_us: int) -> bool:
        """Return True if the holder was only cut off from its peers after its last heartbeat at `heard_us`."""
        partings = self._nodes[tenure.node].partings.between(heard_us - RANGE_US_MIN, over_us + SIMULTANEOUS_EVENTS_GAP_US_MAX)
        return bool(partings) or heard_us + RANGE_US_MIN < tenure.began_us

    def _served_behind_split(self, tenure: Tenure, silence: End, over_us: int) -> End:
        """Return the end of a holder that has run on after `silence`. Nobody knows whether its clients were cut off too."""
        holder = self._nodes[tenure.node]
        gone_us = tenure.release.at_us if tenure.release else holder.boots.first_after(max(tenure.began_us, silence.earliest_us))
        end = silence._replace(latest_us=min(gone_us, over_us), reason="", basis=Basis.SPLIT)
        # A third vote may have kept it serving. It needed as long to notice the loss of that vote as the split took to notice.
        timeout_us = holder.losses.first_after(silence.earliest_us) - silence.earliest_us
        parted_us, voteless_us = holder.partings.last_until(gone_us), holder.view_at(gone_us).quorum_lost_us
        return end.not_before(voteless_us - timeout_us) if parted_us < voteless_us else end

    def _fell_silent(self, tenure: Tenure, successor: Entry | None, over_us: int) -> End | None:
        """Return the end according to the holder's peers: its first loss after which it was not back with the same manager."""
        holder, ends = self._nodes[tenure.node], []
        # An older loss shows that the tenure began behind a split. But a holder that boots alone again had no peer at all.
        is_alone = successor is None or successor.node == tenure.node
        first_us = tenure.began_us if is_alone else holder.losses.last_until(tenure.began_us)
        hosts = (holder, self._nodes[successor.node]) if successor else (holder,)
        last_boot_us = max(host.boots.last_until(over_us) for host in hosts)
        for lost_us in holder.losses.between(max(first_us, tenure.found_us), over_us + SIMULTANEOUS_EVENTS_GAP_US_MAX):
            heard_us, latest_us = holder.last_heartbeats[lost_us]
            back_us = holder.sightings.first_after(lost_us - 1)
            has_booted = holder.boots.between(max(tenure.began_us, heard_us - RANGE_US_MIN), back_us + CONSEQUENCE_US_MAX)
            if (back_us < over_us and not has_booted) or holder.is_shutting_down(lost_us - SIMULTANEOUS_EVENTS_GAP_US_MAX):
                continue  # A shutdown either stops the resources, or leaves them running on purpose.
            if heard_us < latest_us and last_boot_us - back_us > REBOOT_LOOP_US_MAX:
                continue  # The holder was back at once, as after an upgrade. It likelier died unseen, before a much later boot.
            if heard_us < latest_us and (holder.shutdowns.between(back_us, over_us) or holder.fencings.between(over_us, lost_us)):
                continue  # The holder has run on until a shutdown, or this is only its reboot by the fencing.
            basis = Basis.UNSEEN_LOSS if heard_us < latest_us else Basis.HEARTBEAT if heard_us < lost_us else Basis.VIEW
            end = End(heard_us, latest_us, tenure.node, LOST, "", basis)
            if self._has_run_on(tenure, heard_us, min(lost_us, over_us)):
                end = self._served_behind_split(tenure, end, over_us)
            # Only a start shows that the host has rebooted. If only its daemons have restarted, it may still serve.
            unsure_us = over_us if back_us < NEVER else end.latest_us
            if end.latest_us == heard_us or unsure_us - lost_us < RANGE_US_MAX:
                ends.append(end._replace(latest_us=NEVER) if unsure_us == NEVER else end)
        # A host that reboots again and again may have been down since its first loss, or have restarted only daemons then.
        recent = [
            end
            for end in ends
            if ends[-1].earliest_us - end.earliest_us < (RANGE_US_MAX if end.basis is Basis.HEARTBEAT else REBOOT_LOOP_US_MAX)
        ]
        first = min(recent, key=lambda end: end.basis is Basis.SPLIT, default=None)
        return first and first._replace(latest_us=max(first.latest_us, recent[-1].latest_us))

    def _missed_at_boot(self, tenure: Tenure, start: Entry) -> End | None:
        """Return the end of a holder that has died while no peer ran. It counts from the first boot after that.

        Several boots without contact give a range. At the earlier ones, the holder may have served behind a split.
        """
        boot_us = self._nodes[tenure.node].boots.last_until(start.at_us)
        # A node's engine joins shortly before its manager starts.
        back_us = boot_us - SIMULTANEOUS_EVENTS_GAP_US_MAX if boot_us >= tenure.began_us else start.at_us
        seen_us = max(tenure.began_us, self._nodes[tenure.node].sightings.last_until(back_us))
        members = {start.node, *self._nodes[start.node].view_at(start.at_us).members}
        boots = [own for node in members if (own := self._nodes[node].boots.between(seen_us + 1, start.at_us))]
        if all(start.at_us - own[-1] > START_AFTER_BOOT_US_MAX for own in boots):
            return None
        if len(boots) < len(members):
            # A member that has run all the time would have missed the host. So only its manager was away when the address ended.
            held_us = self._nodes[tenure.node].surely_held_until_us(max(seen_us, boot_us - UNMANAGED_US_MAX))
            end = End(held_us, boot_us, tenure.node, LOST, "", Basis.UNSEEN_LOSS)
            return end if start.kind == "taken" and boot_us > tenure.began_us else None
        # A node that has left again may have been the first to find the holder gone.
        recent_us = max(seen_us, start.at_us - START_AFTER_BOOT_US_MAX)
        firsts_us = (*(own[0] for own in boots), *(node.boots.first_after(recent_us) for node in self._nodes.values()))
        return End(min(firsts_us), min(own[-1] for own in boots), tenure.node, LOST, "", Basis.BOOT)
