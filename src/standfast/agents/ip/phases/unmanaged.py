"""The phase Unmanaged: in maintenance, the address is up without a lease, and only a second holder can take it down."""

from __future__ import annotations

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_inputs import UnwatchDeletedAddress
from standfast.agents.ip.address_lease import with_remaining_preference
from standfast.agents.ip.duplicate_holders import DUPLICATE_SEARCH_INTERVAL_US
from standfast.agents.ip.ip_effects import ArpOrNdpFrameReceived, LeaveAddressesUp, NetworkChanged, PersistHeldAddress
from standfast.agents.ip.phases import adopting, announcing, conflicts, transitions
from standfast.agents.ip.phases.phase_types import Adopting, Held, Phase, Serving, Stopped, Unmanaged
from standfast.agents.ip.phases.step import Step
from standfast.base.effects import TimerFired
from standfast.base.exit_reasons import ExitReason
from standfast.base.operations import Rc
from standfast.base.report import notice


def make_permanent(step: Step, phase: Held) -> Held | Unmanaged:
    """Give the address an unlimited lifetime. The cluster will not start it on another node, so it must not expire here."""
    assignment = phase.assignment
    if assignment.start_awaited_until_us is not None:
        return phase  # The cluster does not know that this address is up, and would never stop it.
    before_us = phase.lease.valid_until_us(step.context.member_until_us)
    put = places.effect_to_add_address(assignment.place, assignment.parameters, step.network, 0, before_us)
    put = with_remaining_preference(put, step.now_us, assignment.preferred_until_us)
    # A restarted keeper would adopt an address that is on file, and give it a limited lifetime again.
    step.emit(put, PersistHeldAddress(step.resource, None))
    assignment.orphan_us = None
    # The announcements and any open conflict continue, because a split may have left the address on another node too.
    return Unmanaged(assignment, phase.defence)


def adopt_if_managed_again(step: Step, phase: Unmanaged, _event: object) -> Unmanaged | Adopting:
    if step.is_unmanaged:
        return phase
    step.emit(PersistHeldAddress(step.resource, phase.assignment.raw_parameters))
    deadline_us = step.now_us + adopting.ADOPTION_MEMBERSHIP_WAIT_US
    return adopting.on_membership(step, Adopting(phase.assignment, deadline_us, phase.defence))


def on_unwatch(step: Step, phase: Unmanaged, _event: UnwatchDeletedAddress) -> Stopped:
    return transitions.forget(step, phase.assignment)


def on_timer(step: Step, phase: Unmanaged, _event: TimerFired) -> Unmanaged:
    if not step.context.is_split_recent:
        return Unmanaged(phase.assignment)
    announcing.announce_if_due(step, phase)
    conflicts.recheck_dispute_if_due(step, phase)
    # The cluster stops neither copy of an unmanaged address, so only an announcement can end a duplicate.
    defence = phase.defence
    if defence.announcements is not None and not step.isolation.is_split_possible:
        defence.announcements = defence.announcements.with_another_announcement_within(DUPLICATE_SEARCH_INTERVAL_US)
    return phase


def on_frame(step: Step, phase: Unmanaged, frame: ArpOrNdpFrameReceived) -> Phase:
    """Resolve a conflict that a split may have caused. Any other conflict in maintenance is left to the administrator."""
    return conflicts.on_frame(step, phase, frame) if step.context.is_split_recent else phase


def on_network_change(step: Step, phase: Unmanaged, _event: NetworkChanged) -> Unmanaged | Stopped:
    ip = phase.assignment.place.ip
    if places.interface_addresses_with_ip(ip, step.network):
        return phase
    step.report_state(Rc.NOT_RUNNING, ExitReason(f"{ip} was deleted while it was not managed"))
    return transitions.forget(step, phase.assignment)


def on_leave_addresses_up(step: Step, phase: Serving, leave: LeaveAddressesUp) -> Phase:
    place = phase.assignment.place
    if step.resource not in leave.resources or phase.assignment.start_awaited_until_us is not None:
        return phase
    if isinstance(phase, Held):
        make_permanent(step, phase)
    what = f"{place.ip} stays on {place.interface} after this node has left the cluster: it is not managed"
    remedy = "it is managed again once the cluster runs here and maintenance ends"
    step.log(notice("ip.left-up", what, "", remedy, step.resource))
    return transitions.forget(step, phase.assignment)
