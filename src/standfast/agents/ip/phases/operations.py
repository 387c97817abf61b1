"""The cluster's operations that may arrive in any phase: start, stop, cancel and validate-all, and the plain monitor."""

from __future__ import annotations

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_inputs import MonitorOperation, StartOperation, Stop, ValidateAllOperation
from standfast.agents.ip.ip_effects import ResetTcpConnections, SendHandoverSignal
from standfast.agents.ip.phases import held, probing, transitions, validating
from standfast.agents.ip.phases.phase_types import (
    Adding,
    Adopting,
    Answering,
    Assigned,
    Held,
    Leased,
    Phase,
    Probing,
    Removing,
    Serving,
    Stopped,
    Suspended,
    Unmanaged,
    Validating,
)
from standfast.agents.ip.phases.step import Step
from standfast.base.exit_reasons import NO_EXIT_REASON, ExitReason
from standfast.base.ids import US_PER_MS
from standfast.base.operations import CancelNativeOperation, Rc


def on_start(step: Step, phase: Phase, start: StartOperation) -> Phase:
    _supersede_operation(step, phase, "superseded by another start")
    if isinstance(phase, Assigned) and _adopt_start(step, phase, start):
        return phase
    if isinstance(phase, Leased | Unmanaged):
        # The start places the address on another interface or prefix, so remove the old copy first.
        transitions.remove_everywhere(step, phase)
    return probing.begin(step, phase, start)


def _adopt_start(step: Step, phase: Assigned, start: StartOperation) -> bool:
    """Return True if `start` need not add the address, because it is already up or being added in the requested place.

    If the address is up, answer the start now. If it is being added, the start is answered when the kernel reports it.
    """
    assignment = phase.assignment
    was_prepared = assignment.start_awaited_until_us is not None
    assignment.orphan_us = assignment.start_awaited_until_us = None
    if assignment.place != start.place:
        return False
    if isinstance(phase, Adding) and was_prepared and assignment.parameters == start.parameters:
        phase.run = start.operation.run
        return True
    if not isinstance(phase, Serving) or not places.address_on_chosen_interface(start.place, step.network):
        return False
    assignment.raw_parameters = start.operation.parameters
    assignment.parameters = start.parameters
    if isinstance(phase, Held):
        held.renew_if_outdated(step, phase)
    ahead_ms = (step.now_us - assignment.added_ahead_us) // US_PER_MS if was_prepared else 0
    step.answer(start.operation.run, Rc.OK, ahead_ms=ahead_ms)
    return True


def on_stop(step: Step, phase: Phase, stop: Stop) -> Removing:
    """Remove the address from every interface in its VRF. The stop completes when the kernel reports the address gone.

    If this node did not have the address, the stop's exit reason says so. Another host may then still hold the address.
    """
    _supersede_operation(step, phase, "the resource was stopped")
    ips = transitions.ips_of(phase, stop.ip)
    was_up = isinstance(phase, Leased) or any(places.interface_addresses_with_ip(ip, step.network) for ip in ips)
    # A TCP reset needs the address. `was_up` stays True after a removal, until netlink has reported that removal.
    if was_up and not isinstance(phase, Removing | Suspended) and not stop.operation.is_restart:
        removals = transitions.removals_of(step, phase, ips)
        step.emit(*dict.fromkeys(ResetTcpConnections(each.ip, step.network.vrf_of(each.interface)) for each in removals))
    transitions.remove_everywhere(step, phase, stop.ip)
    if stop.released_signal and isinstance(phase, Held):
        place = phase.assignment.place
        step.emit(SendHandoverSignal(place.interface, place.ip, stop.released_signal))
    remark = "" if was_up else f"{stop.ip or 'the address'} was not on this node"
    return transitions.await_removal(step, ips, stop.operation.run, remark=remark)


def _supersede_operation(step: Step, phase: Phase, reason: str) -> None:
    if (run := transitions.pending_run(phase)) is not None:
        step.answer(run, Rc.UNKNOWN_ERROR, ExitReason(reason))


def on_cancel(step: Step, phase: Answering, cancel: CancelNativeOperation) -> Phase:
    if phase.run != cancel.run:
        return phase
    if isinstance(phase, Validating | Probing):
        transitions.stop_listening(step, phase.assignment)
        return Stopped(ExitReason(cancel.reason))
    phase.run = None
    if isinstance(phase, Removing):
        return phase
    return transitions.give_up(step, phase, ExitReason(cancel.reason))


def on_validate(step: Step, phase: Phase, validate: ValidateAllOperation) -> Phase:
    run, place = validate.operation.run, validate.place
    if fault := places.interface_unusable_reason(place, validate.parameters, step.network):
        step.answer(run, Rc.NOT_INSTALLED, fault)
    elif isinstance(phase, Stopped) and places.is_ethernet(step.link(place)):
        return validating.begin(step, validate)
    else:
        step.answer(run, Rc.OK, ExitReason(f"{place.ip}/{place.prefix} on {place.interface}"))
    return phase


def on_monitor(step: Step, phase: Phase, monitor: MonitorOperation) -> Phase:
    """Answer a monitor operation in a phase that has no monitor handler of its own."""
    if isinstance(phase, Assigned):
        phase.assignment.orphan_us = None
    run, ip = monitor.operation.run, monitor.parameters.ip_text
    does_copy_count = monitor.operation.is_resource_probe or isinstance(phase, Adopting | Unmanaged)
    if does_copy_count and places.interface_addresses_with_ip(ip, step.network):
        step.answer(run, Rc.OK)
        return phase
    if isinstance(phase, Adding) and phase.suspension.text and not monitor.operation.is_resource_probe:
        step.answer(run, Rc.OK)  # The address counts as started, and the kernel is about to report it.
        return phase
    reason = phase.reason if isinstance(phase, Stopped | Removing) else NO_EXIT_REASON
    step.answer(run, Rc.NOT_RUNNING, reason if reason.text else ExitReason(f"{ip} is not on this node"))
    return phase
