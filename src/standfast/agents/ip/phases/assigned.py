"""The handlers that several phases of an assigned address share: time limits, revocations and news about the cluster."""

from __future__ import annotations

from standfast.agents.ip.address_inputs import CheckLeaseExpiry, StartedElsewhere
from standfast.agents.ip.admission import must_let_go
from standfast.agents.ip.duplicate_holders import HolderPrecedence
from standfast.agents.ip.ip_effects import (
    AddressesRevoked,
    KernelRequestRefused,
    MajorityChanged,
    ManagerConnected,
    PutAddress,
    ReachabilitySurveyDone,
    SendAddressProbe,
    SetArpAndNdpListening,
    SetInterfaceUp,
)
from standfast.agents.ip.phases import transitions
from standfast.agents.ip.phases.phase_types import Adopting, Assigned, Assignment, Leased, Phase, Serving, Unmanaged
from standfast.agents.ip.phases.step import Step
from standfast.base.exit_reasons import ExitReason
from standfast.base.ids import US_PER_S
from standfast.base.operations import Rc
from standfast.base.report import notice

ORPHANED_ADDRESS_TIMEOUT_US = 120 * US_PER_S
"""How long a failover IP stays up after a restart of the cluster manager, if the new manager never starts or monitors it."""

GRATUITOUS_ARPS_UNTIL_REACHABLE = 5
"""After this many gratuitous ARP announcements, which take 1.1 s, the clients' packets are expected to arrive at this node."""


def on_check_expiry(step: Step, phase: Assigned, check: CheckLeaseExpiry) -> Phase:
    after = _end_expired_lease(step, phase, check.overslept_us)
    if not isinstance(after, Assigned):
        return after
    assignment = after.assignment
    if assignment.orphan_us is not None and step.now_us >= assignment.orphan_us:
        return transitions.give_up(step, after, ExitReason("it was still up and was kept, but the cluster did not ask for it"))
    if assignment.start_awaited_until_us is not None and step.now_us >= assignment.start_awaited_until_us:
        return _undo_takeover(step, after)
    return after


def on_started_elsewhere(step: Step, phase: Assigned, _event: StartedElsewhere) -> Phase:
    return phase if phase.assignment.start_awaited_until_us is None else _undo_takeover(step, phase)


def _undo_takeover(step: Step, phase: Assigned) -> Phase:
    what = f"{phase.assignment.place.ip} was added for a move that the cluster did not carry out, and is removed"
    step.log(notice("ip.takeover-undone", what, where=step.resource))
    return transitions.await_removal(step, transitions.remove_everywhere(step, phase), None)


def _end_expired_lease(step: Step, phase: Assigned, overslept_us: int) -> Phase:
    member_until_us = step.context.member_until_us
    if isinstance(phase, Leased) and (reason := phase.lease.expiry_reason(step.now_us, member_until_us, overslept_us)):
        return transitions.suspend_after_lapse(step, phase, reason)
    if isinstance(phase, Adopting) and step.now_us >= phase.deadline_us:
        what = "the cluster layer did not confirm this node's membership before the adopted lease ran out"
        return transitions.give_up(step, phase, ExitReason(what))
    return phase


def on_addresses_revoked(step: Step, phase: Assigned, revoked: AddressesRevoked) -> Phase:
    if isinstance(phase, Unmanaged) and revoked.spares_unmanaged:
        return phase
    return transitions.give_up(step, phase, ExitReason(revoked.reason, paused_ms=revoked.paused_ms))


def on_manager_connected(step: Step, phase: Assigned, event: ManagerConnected) -> Assigned:
    phase.assignment.orphan_us = step.now_us + ORPHANED_ADDRESS_TIMEOUT_US if event.is_new else None
    return phase


def on_kernel_refusal(step: Step, phase: Assigned, refusal: KernelRequestRefused) -> Phase:
    """Fail the operation if the kernel refused to set the interface up, to add the address or to send a probe.

    A missing reply to a probe that was never sent does not show that the address is free.
    """
    if not isinstance(refusal.effect, PutAddress | SendAddressProbe | SetArpAndNdpListening | SetInterfaceUp):
        return phase
    rc = Rc.INSUFFICIENT_PRIV if refusal.is_permission else Rc.UNKNOWN_ERROR
    return transitions.give_up(step, phase, ExitReason(refusal.reason), rc)


def on_survey(step: Step, phase: Assigned, survey: ReachabilitySurveyDone) -> Assigned:
    """Suspend the address if the survey shows that this node is cut off from its network."""
    interface = phase.assignment.place.interface
    if survey.interface != interface or step.context.links.is_silence_tolerated(step.now_us, interface):
        return phase
    if step.is_routed_by_provider(phase.assignment):
        return phase
    if step.is_link_dark(phase.assignment):
        return phase  # No host can answer on a dark link, so `must_let_go` decides instead.
    announcements = phase.defence.announcements if isinstance(phase, Serving | Adopting) else None
    is_announced = announcements is not None and announcements.sent >= GRATUITOUS_ARPS_UNTIL_REACHABLE
    if step.isolation.is_cut_off(interface, is_announced=is_announced):
        return transitions.suspend(step, phase, step.isolation.cut_off_reason(interface))
    return phase


def on_majority_changed(_step: Step, phase: Assigned, split: MajorityChanged) -> Assigned:
    if split.is_alone:
        phase.assignment.precedence = HolderPrecedence.INCUMBENT
    return phase


def precedence_of_new_holder(step: Step) -> HolderPrecedence:
    return HolderPrecedence.NEWCOMER if step.isolation.is_split_possible else HolderPrecedence.MAJORITY


def interface_fault(step: Step, assignment: Assignment) -> ExitReason | None:
    """Return the interface fault that forces this node to remove the address, or None if the address may stay."""
    return must_let_go(step.context, step.resource, assignment.place, assignment.parameters)
