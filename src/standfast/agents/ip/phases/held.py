"""The phase Held: the address is up. Its lease is renewed, and it is restored if another program deletes it."""

from __future__ import annotations

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_inputs import CarrierReturned, MonitorOperation
from standfast.agents.ip.admission import lease_overhang_us
from standfast.agents.ip.conflict_detection import PROBE_FRAME_KINDS, mac_text
from standfast.agents.ip.duplicate_holders import HolderPrecedence
from standfast.agents.ip.ip_effects import (
    ArpOrNdpFrameReceived,
    KernelRequestRefused,
    MayHoldAddressesUntil,
    NetworkChanged,
    PutAddress,
    ReachabilitySurveyDone,
    SendAddressProbe,
)
from standfast.agents.ip.phases import announcing, assigned, conflicts, suspended, transitions, unmanaged
from standfast.agents.ip.phases.phase_types import Held, Phase
from standfast.agents.ip.phases.step import Step
from standfast.base import exit_reasons
from standfast.base.effects import TimerFired
from standfast.base.exit_reasons import NO_EXIT_REASON, ExitReason
from standfast.base.ids import US_PER_S
from standfast.base.operations import Rc
from standfast.base.report import warning

DELETED_ADDRESS_RESTORES_MAX = 50
"""How many times an address that another program deletes is added again within ADDRESS_RESTORE_COUNT_WINDOW_US. One `netplan
apply` deletes the address four times.
"""

LOGGED_ADDRESS_RESTORES_MAX = 5
ADDRESS_RESTORE_COUNT_WINDOW_US = 10 * US_PER_S

MISSING_ROUTE_GRACE_US = US_PER_S
"""How long a missing route to the address's network is tolerated. A network manager removes that route for a moment when it
applies its configuration.
"""

CLAIMANT_SEARCH_INTERVAL_US_MIN = 5 * US_PER_S
"""A monitor asks at most this often whether a foreign host has the address. Such a host shows itself only if it is asked."""


def on_monitor(step: Step, phase: Held, monitor: MonitorOperation) -> Held:
    assignment, defence = phase.assignment, phase.defence
    assignment.orphan_us = assignment.start_awaited_until_us = None
    if monitor.operation.is_resource_probe:
        step.answer(monitor.operation.run, Rc.OK)
        return phase
    if defence.announcements is not None and assignment.parameters.arp_count_refresh:
        defence.announcements = defence.announcements.with_refresh_announcements(assignment.parameters.arp_count_refresh)
    remark = NO_EXIT_REASON
    if claimant := assignment.claims.recent_claimant(step.now_us):
        # Probe the host that also claims the address, so that the status shows the conflict while that host replies.
        step.emit(SendAddressProbe(assignment.place.interface, assignment.place.ip, claimant))
        remark = exit_reasons.address_also_claimed_reason(mac_text(claimant), is_node=step.isolation.is_peer_mac(claimant))
    elif step.now_us - phase.searched_us >= CLAIMANT_SEARCH_INTERVAL_US_MIN and not step.isolation.is_split_possible:
        _search_for_claimant(step, phase)  # During a split, a peer would take this probe for a takeover.
    step.answer(monitor.operation.run, Rc.OK, remark)
    return phase


def _search_for_claimant(step: Step, phase: Held) -> None:
    place = phase.assignment.place
    phase.searched_us = step.now_us
    if step.is_routed_by_provider(phase.assignment):
        return
    if places.can_probes_reach_peers(place, step.isolation.peers, step.network) and not step.is_link_dark(phase.assignment):
        step.emit(SendAddressProbe(place.interface, place.ip))


def on_carrier_returned(step: Step, phase: Held, _event: CarrierReturned) -> Held:
    """Announce the address, and probe for another holder, because it may have been added without a probe on the dark link."""
    _search_for_claimant(step, phase)
    announcing.restart(step, phase, skips_first=step.was_isolated(phase.assignment.place))
    return phase


def on_timer(step: Step, phase: Held, _event: TimerFired) -> Held:
    announcing.announce_if_due(step, phase)
    conflicts.recheck_dispute_if_due(step, phase)
    return phase


def on_survey(step: Step, phase: Held, survey: ReachabilitySurveyDone) -> Phase:
    after = assigned.on_survey(step, phase, survey)
    return conflicts.on_survey(step, phase, survey) if after is phase else after


def on_frame(step: Step, phase: Held, frame: ArpOrNdpFrameReceived) -> Phase:
    if step.is_routed_by_provider(phase.assignment):
        return phase
    # A newcomer does not yield, because two nodes that both lack a network would otherwise take turns for ever.
    may_yield = step.isolation.is_split_possible and phase.assignment.precedence is not HolderPrecedence.NEWCOMER
    if may_yield and frame.kind in PROBE_FRAME_KINDS and step.context.is_group_cut_off(step.resource):
        reason = ExitReason("another address of its group has lost its network here, and another node is taking over")
        return transitions.yield_to_peer(step, phase, frame.mac, reason)
    return conflicts.on_frame(step, phase, frame)


# ---- The lease ----


def on_membership(step: Step, phase: Held, _event: MayHoldAddressesUntil) -> Phase:
    # The address becomes permanent only in place of a renewal. Without quorum, another node may already be taking it over.
    if step.is_unmanaged:
        return unmanaged.make_permanent(step, phase)
    if phase.unrouted_since_us is not None and step.now_us - phase.unrouted_since_us >= MISSING_ROUTE_GRACE_US:
        place = phase.assignment.place
        what = f"no connected network of {place.interface} contains {place.ip} any more"
        reason = ExitReason(f"{what}: did the host lose its own address there?")
        return transitions.let_go(step, phase, reason)
    renew_if_outdated(step, phase)
    return phase


def _renew(step: Step, phase: Held) -> None:
    before_us = phase.lease.valid_until_us(step.context.member_until_us)
    phase.lease = transitions.put_with_lease(step, phase.assignment, before_us)


def renew_if_outdated(step: Step, phase: Held) -> None:
    """Renew the address at once if it needs another lifetime or other flags. Routine renewals only repeat the last one."""
    assignment, put = phase.assignment, phase.lease.put
    phase.lease.period_us = step.context.terms.period_us(assignment.parameters)
    lifetime_s = step.context.terms.lifetime_s(assignment.parameters)
    wanted = places.effect_to_add_address(assignment.place, assignment.parameters, step.network, lifetime_s, put.before_us)
    overhang_us = lease_overhang_us(step.context, step.resource, assignment.place, assignment.parameters)
    if (put, phase.lease.overhang_us) != (wanted, overhang_us):
        _renew(step, phase)


def on_kernel_refusal(step: Step, phase: Held, refusal: KernelRequestRefused) -> Phase:
    if isinstance(refusal.effect, PutAddress):
        return transitions.give_up(step, phase, ExitReason(refusal.reason))
    return phase


# ---- Changes of the host's network ----


def on_network_change(step: Step, phase: Held, change: NetworkChanged) -> Phase:
    place = phase.assignment.place
    if fault := assigned.interface_fault(step, phase.assignment):
        return transitions.let_go(step, phase, fault)
    link = step.link(place)
    if link is not None and link.mac != phase.defence.announced_mac:
        announcing.restart(step, phase)  # A bond or a bridge has changed its MAC, and clients still use the old one.
    if places.has_route_to_network(place, phase.assignment.parameters, step.network):
        phase.unrouted_since_us = None
    elif phase.unrouted_since_us is None:
        phase.unrouted_since_us = step.now_us

    if places.was_address_deleted(place, change):
        return _restore_deleted_address(step, phase)
    if places.is_host_address_secondary(place, step.network) and _count_restore(step, phase) <= DELETED_ADDRESS_RESTORES_MAX:
        # Removing the failover IP and adding it again makes the host's own address primary again.
        step.emit(places.effect_to_remove_address(place))
        _renew(step, phase)
    else:
        renew_if_outdated(step, phase)
    return phase


def _restore_deleted_address(step: Step, phase: Held) -> Phase:
    """Add the address again after another program has deleted it. Probe first if another node may have it."""
    ip, interface = phase.assignment.place.ip, phase.assignment.place.interface
    count = _count_restore(step, phase)
    window_s = ADDRESS_RESTORE_COUNT_WINDOW_US // US_PER_S
    if count > DELETED_ADDRESS_RESTORES_MAX:
        reason = f"something keeps deleting {ip} from {interface}: {count} times in {window_s} s"
        return transitions.give_up(step, phase, ExitReason(reason))
    if count <= LOGGED_ADDRESS_RESTORES_MAX:
        what = f"{ip} was deleted from {interface} by another program; adding it again ({count} in {window_s} s)"
        remedy = "ip monitor address shows it happen; look for a network manager that does not know the address"
        step.log(warning("ip.deleted", what, "", remedy, step.resource))
    if _may_other_node_have_address(step, phase):
        deleted = ExitReason(f"another program deleted it from {interface}")
        return suspended.try_to_resume(step, transitions.suspend_after_deletion(step, phase, deleted))
    _renew(step, phase)
    announcing.restart(step, phase)
    return phase


def _may_other_node_have_address(step: Step, phase: Held) -> bool:
    """Return True if probes could find a copy that the cluster does not control, such as one that a stopped node has kept."""
    assignment, isolation = phase.assignment, step.isolation
    if step.is_routed_by_provider(assignment):
        return False
    if not places.can_probes_reach_peers(assignment.place, isolation.peers, step.network):
        return False
    is_node_missing = isolation.is_split_possible or step.context.lost_memberships is not None
    return is_node_missing or isolation.is_peer_mac(assignment.claims.recent_claimant(step.now_us))


def _count_restore(step: Step, phase: Held) -> int:
    """Record one restoration, and return how many there were within ADDRESS_RESTORE_COUNT_WINDOW_US."""
    assignment = phase.assignment
    recent_us = tuple(at_us for at_us in assignment.restores_us if step.now_us - at_us < ADDRESS_RESTORE_COUNT_WINDOW_US)
    if len(recent_us) < DELETED_ADDRESS_RESTORES_MAX:
        assignment.restores_us = (*recent_us, step.now_us)
    return len(recent_us) + 1
