"""Limits a tenure to what the entries prove. The witnesses of its end (tenures.py) often tell only when they noticed a fault.

A node serves surely only while it is heard, its manager watches the service, and its link has answered. From the first doubt
about one of these, the time counts as a possible outage:

| doubt | begins | is dispelled by |
|---|---|---|
| the host is gone | when a peer first misses it | a later sign of life, before its next reboot |
| nothing watches the service | when the manager was last known to run | a next manager that finds all well |
| the link carries no traffic | with a loss of the carrier, or a reboot | an answer on the link |
"""

from __future__ import annotations

from standfast.base.assumptions import SWITCH_PORT_SETTLING_US
from standfast.base.exit_reasons import MANAGER_UNRESPONSIVE_REASON
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.history.history_entries import DARK, LOST, MOVED
from standfast.history.node_presence import CONSEQUENCE_US_MAX, NEVER, NodePresence, Nodes
from standfast.history.tenure_types import RANGE_US_MAX, RANGE_US_MIN, STARTS, Basis, End, Tenure

UNMANAGED_US_MAX = 60 * US_PER_S
"""The peers of a holder whose manager is away take its address over within this time."""

_Doubt = tuple[int, Basis]
"""Since when a holder may not have served, and how that is known."""
_NO_DOUBT = NEVER, Basis.LAPSE


def bounded_end(tenure: Tenure, end: End, nodes: Nodes, *, is_address: bool) -> End:
    """Return the witnesses' `end` of `tenure` as a range from the first doubt to the last moment of possible service."""
    holder = nodes[tenure.node]
    end = _with_doubtful_silence(tenure, end, holder)
    if is_address:
        end = _before_reboot(tenure, _with_lost_manager(tenure, end, holder), nodes)
    end = end._replace(latest_us=max(end.latest_us, tenure.relapsed_us))
    doubts = (_doubt_of_host, _doubt_of_manager, _doubt_of_link) if is_address else (_doubt_of_host,)
    found = (doubt(tenure, end, holder) for doubt in doubts if end.earliest_us != NEVER)
    if earlier := [(at_us, basis) for at_us, basis in found if RANGE_US_MIN < end.earliest_us - at_us < RANGE_US_MAX]:
        since_us, basis = min(earlier)
        end = end._replace(earliest_us=since_us, basis=basis)
    return end.not_before(tenure.began_us)


def link_proven_us(tenure: Tenure, holder: NodePresence) -> int:
    """Return when the holder of an address first had an answer on a link that was silent as the tenure began, or 0."""
    began_us, resource = tenure.began_us, tenure.start.facts.get("resource")
    own = (at_us for at_us, resources in holder.unanswered.items() if resource in resources or not resources)
    contact_us = NEVER
    if silent_us := max((at_us for at_us in own if at_us < began_us + RANGE_US_MIN), default=0):
        # The keeper of a standby reports an answer only after a damping, so that answer may be a little older.
        contact_us = holder.first_contact_us(silent_us - CONSEQUENCE_US_MAX, silent_us + RANGE_US_MAX, counts_merges=True)
    if not began_us < contact_us < NEVER and (reboot_us := holder.reboots.last_until(began_us)):
        # A reboot takes the carrier away too. If a link answers only a little later, its switch port has probably blocked.
        contact_us = holder.first_contact_us(began_us, reboot_us + SWITCH_PORT_SETTLING_US, counts_merges=False)
    return contact_us if began_us < contact_us < NEVER else 0


# ---- until when the holder may have served ----


def _with_doubtful_silence(tenure: Tenure, end: End, holder: NodePresence) -> End:
    """Return `end` as a range if the only nodes that missed the holder's heartbeats may have been cut off themselves."""
    if tenure.release or end.cause != LOST or end.earliest_us == NEVER:
        return end
    alive_us = holder.alive_at_most_until_us(end.earliest_us)
    return end._replace(latest_us=alive_us, basis=Basis.SPLIT) if alive_us > end.latest_us + RANGE_US_MIN else end


def _with_lost_manager(tenure: Tenure, end: End, holder: NodePresence) -> End:
    """Return `end`, moved back to when the peers declared the holder's manager lost, if that came first.

    The holder's keeper removes the address at that moment, but without a manager the holder cannot record it.
    """
    lost_us = _manager_lost_us(tenure, end, holder)
    is_earlier = lost_us + RANGE_US_MIN < end.earliest_us
    return End(lost_us, lost_us, tenure.node, LOST, MANAGER_UNRESPONSIVE_REASON, Basis.NO_MANAGER) if is_earlier else end


def _manager_lost_us(tenure: Tenure, end: End, holder: NodePresence) -> int:
    """Return when the peers gave up the holder's manager, if it was still away at `end`. Otherwise return NEVER."""
    lost_us = holder.manager_losses.first_after(max(tenure.began_us, holder.entries.last_until(end.earliest_us)))
    # The keeper does not give up an unmanaged address. If the address long outlasted the manager, it must have been one.
    return lost_us if end.earliest_us - UNMANAGED_US_MAX < lost_us < end.latest_us + RANGE_US_MIN else NEVER


def _before_reboot(tenure: Tenure, end: End, nodes: Nodes) -> End:
    """Return `end`, limited by the next reboot of the holder. No address outlasts that, whatever the witnesses say."""
    holder = nodes[tenure.node]
    reboot_us = holder.reboots.first_after(tenure.began_us)
    if "on" in tenure.start.facts or end.latest_us <= reboot_us:
        return end
    if end.earliest_us <= reboot_us:
        return end._replace(latest_us=reboot_us)
    alive_us = holder.entries.last_until(reboot_us - 1)
    first_boot_us = min(node.boots.first_after(alive_us) for node in nodes.values())
    return End(first_boot_us, reboot_us, tenure.node, LOST, "", Basis.BOOT)


# ---- until when it has surely served ----


def _doubt_of_host(tenure: Tenure, end: End, holder: NodePresence) -> _Doubt:
    """Return since when no node had heard of a holder that has recorded no end."""
    if tenure.release or end.cause != LOST:
        return _NO_DOUBT
    missed_us = holder.first_missed_us(max(tenure.began_us, tenure.found_us), end.earliest_us)
    if missed_us in holder.last_heartbeats:
        return holder.last_heartbeats[missed_us][0], Basis.UNSEEN_LOSS
    return missed_us, Basis.BOOT


def _doubt_of_manager(tenure: Tenure, end: End, holder: NodePresence) -> _Doubt:
    """Return since when no monitor may have run, if the manager was given up, or has found a fault after an absence."""
    if tenure.route_unknown_us or (tenure.release and end.cause == MOVED):
        return _NO_DOUBT
    if (lost_us := _manager_lost_us(tenure, end, holder)) != NEVER:
        held_us = min(holder.surely_held_until_us(end.earliest_us), holder.late_manager_losses.get(lost_us, NEVER))
        return min(held_us, holder.last_watched_us(lost_us)), Basis.UNWATCHED
    fault = tenure.release or next((each for each in tenure.successors if each.kind not in STARTS), None)
    if fault is None or end.basis is Basis.BOOT or holder.reboots.between(tenure.began_us, fault.at_us):
        return _NO_DOUBT
    if unwatched_ms := fault.figure("unwatched_ms"):
        return fault.at_us - round(unwatched_ms * US_PER_MS), Basis.UNWATCHED
    boot_us = holder.boots.last_until(fault.at_us)
    is_found_at_once = boot_us > max(tenure.began_us, fault.at_us - CONSEQUENCE_US_MAX)
    return (holder.last_watched_us(boot_us), Basis.UNWATCHED) if is_found_at_once else _NO_DOUBT


def _doubt_of_link(tenure: Tenure, end: End, holder: NodePresence) -> _Doubt:
    """Return the time of a loss of the carrier that the cluster was still riding out."""
    lost_us = holder.carrier_losses.last_until(end.earliest_us)
    is_of_tenure = lost_us > tenure.began_us or end.cause == DARK  # A route can arrive at a link that is dark already.
    return (lost_us, Basis.LAPSE) if is_of_tenure and end.earliest_us - lost_us < CONSEQUENCE_US_MAX else _NO_DOUBT
