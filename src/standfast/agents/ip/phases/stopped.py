"""The phase Stopped: the ways in which an address comes up, or is found up, without the cluster's start operation."""

from __future__ import annotations

from dataclasses import replace

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_inputs import AddAddressAheadOfStart, MonitorOperation, Recover, WatchUnmanagedAddress
from standfast.agents.ip.admission import Admission, Release, Silence, may_add
from standfast.agents.ip.ip_effects import PersistHeldAddress
from standfast.agents.ip.phases import adopting, announcing, assigned, operations, probing, transitions
from standfast.agents.ip.phases.phase_types import Adding, Adopting, Phase, Stopped, Unmanaged
from standfast.agents.ip.phases.step import Step
from standfast.base.exit_reasons import ExitReason
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.operations import Rc
from standfast.base.report import Refused

EARLY_ADDED_IP_WAIT_FOR_START_US = US_PER_S
"""How long a failover IP that was added early, to speed up a takeover, may stay up without the cluster's start operation."""

WAIT_FOR_START_PER_FURTHER_IP_US = 20 * US_PER_MS
"""What each further failover IP adds to that wait. The starts of a group follow only after all of its stops."""


def on_prepared_start(step: Step, phase: Stopped, start: AddAddressAheadOfStart) -> Stopped | Adding:
    """Add the address before the cluster's start operation arrives, unless an ordinary start would have to wait."""
    context = step.context
    proof = Release.HANDED_OVER if start.early_probes is None else Silence(step.now_us, start.early_probes)
    if step.is_unmanaged or may_add(context, step.resource, start.place, start.parameters, proof) is not Admission.GRANTED:
        return phase
    is_handover = proof is Release.HANDED_OVER
    wait_us = EARLY_ADDED_IP_WAIT_FOR_START_US + max(0, context.address_count - 1) * WAIT_FOR_START_PER_FURTHER_IP_US
    if is_handover:  # A member that is silent or leaving delays every start, for at most a membership lease.
        wait_us += min(context.member_until_us - step.now_us, probing.MEMBERSHIP_WAIT_US_MAX)
    assignment = transitions.assign(step, start.raw_parameters, start.parameters, start.place)
    assignment.precedence = assigned.precedence_of_new_holder(step)
    assignment.start_awaited_until_us = step.now_us + wait_us
    assignment.added_ahead_us = step.now_us
    return transitions.add(step, assignment, None, is_handover=is_handover)


def on_monitor(step: Step, phase: Stopped, monitor: MonitorOperation) -> Phase:
    """Take charge of an address that is up anyway, left by the IPaddr2 shell agent or by a stop during maintenance."""
    operation, parameters = monitor.operation, monitor.parameters
    found = places.interface_addresses_with_ip(parameters.ip_text, step.network)
    if not found or operation.is_resource_probe or phase.reason.text:
        return operations.on_monitor(step, phase, monitor)
    place = places.placement_of(found[0])
    if step.is_unmanaged:
        unmanaged = Unmanaged(transitions.assign(step, operation.parameters, parameters, place))
        step.answer(operation.run, Rc.OK)
        return unmanaged
    if may_add(step.context, step.resource, place, parameters, Release.ALREADY_UP) is not Admission.GRANTED:
        return operations.on_monitor(step, phase, monitor)
    adding = transitions.add(step, transitions.assign(step, operation.parameters, parameters, place), None)
    step.answer(operation.run, Rc.OK, ExitReason("the address was already up; it is now leased and monitored"))
    return adding


def on_watch(step: Step, phase: Stopped, watch: WatchUnmanagedAddress) -> Stopped | Unmanaged:
    """Look after an unmanaged address if it is up. After a split, announce the address so that a second holder notices."""
    found = places.interface_addresses_with_ip(watch.parameters.ip_text, step.network)
    if not found:
        return phase
    unmanaged = Unmanaged(transitions.assign(step, watch.raw_parameters, watch.parameters, places.placement_of(found[0])))
    if step.context.is_split_recent:
        announcing.restart(step, unmanaged)
    return unmanaged


def on_recover(step: Step, phase: Stopped, recover: Recover) -> Stopped | Adopting:
    """Adopt an address that the previous keeper held, if the kernel still has it."""
    try:
        place = places.choose_address_placement(recover.parameters, step.network)
    except Refused:  # The address cannot still be up, because no interface of this host is in its subnet any more.
        return _report_expired(step, phase)
    copies = places.interface_addresses_with_ip(place.ip, step.network)
    copy = next((each for each in copies if each.interface == place.interface), None)
    if copy is None:
        return _report_expired(step, phase)
    if places.address_on_chosen_interface(place, step.network) is None:
        place = replace(place, prefix=copy.prefix)
    assignment = transitions.assign(step, recover.raw_parameters, recover.parameters, place)
    assignment.orphan_us = step.now_us + assigned.ORPHANED_ADDRESS_TIMEOUT_US
    wait_us = adopting.ADOPTION_MEMBERSHIP_WAIT_US if copy.valid_s is None else copy.valid_s * US_PER_S
    return adopting.on_membership(step, Adopting(assignment, step.now_us + wait_us))


def _report_expired(step: Step, phase: Stopped) -> Stopped:
    step.emit(PersistHeldAddress(step.resource, None))
    step.report_state(Rc.NOT_RUNNING, ExitReason("the kernel removed it before it could be renewed"))
    return phase
