"""The phase Probing: a start gathers the proof that no other host has the address, until `may_add` accepts it."""

from __future__ import annotations

from msgspec.structs import replace

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_inputs import LostHostsReturned, StartOperation
from standfast.agents.ip.admission import Admission, Release, Silence, may_add, routed_lease_end_us
from standfast.agents.ip.conflict_detection import mac_text
from standfast.agents.ip.duplicate_holders import HolderPrecedence
from standfast.agents.ip.ip_effects import NodeJoined, ReachabilitySurveyDone, SetInterfaceUp
from standfast.agents.ip.phases import assigned, holder_search, transitions
from standfast.agents.ip.phases.phase_types import Assigned, HolderSearch, Phase, Probing, Stopped
from standfast.agents.ip.phases.step import Step
from standfast.base import exit_reasons
from standfast.base.exit_reasons import ExitReason
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.operations import Rc
from standfast.base.quoting import quoted
from standfast.base.report import notice

MEMBERSHIP_WAIT_US_MAX = 10 * US_PER_S
"""How long a start operation waits for confirmation that this node is a cluster member.

The wait is long for two reasons. The confirmation comes late on an overloaded host, and a failed start bans the failover IP
from this node.
"""

HANDOVER_CONFIRMED_US_MIN = US_PER_S
"""A start in a planned move skips its ARP probes only if this node's membership has been confirmed for this long without a gap.

During a gap, the other nodes may have started the address elsewhere. A process that was stalled or restarted may read the start
from before the gap just after the confirmation that ends it, because the two arrive on different sockets.
"""

START_TIMEOUT_MARGIN_US = US_PER_S
"""The part of a start operation's timeout that is reserved for sending the ARP probes and reporting the result."""

FIRST_CARRIER_WAIT_US = 10 * US_PER_S
"""How long a start waits for the carrier of an interface that it has set up. Copper ports negotiate for several seconds."""


def begin(step: Step, before: Phase, start: StartOperation) -> Phase:
    """Begin the start of an address that was in the phase `before`."""
    operation, place = start.operation, start.place
    assignment = transitions.assign(step, operation.parameters, start.parameters, place)
    assignment.precedence = assigned.precedence_of_new_holder(step)
    if isinstance(before, Assigned):
        assignment.announcer = before.assignment.announcer
        assignment.announcer_alive_until_us = before.assignment.announcer_alive_until_us
    # Only an unlimited lifetime spares the search for other holders, because a limited one may end at any moment.
    is_permanent = any(copy.valid_s is None for copy in places.interface_addresses_with_ip(place.ip, step.network))
    wait_us = max(START_TIMEOUT_MARGIN_US, operation.timeout_ms * US_PER_MS - START_TIMEOUT_MARGIN_US)
    phase = Probing(
        assignment,
        operation.run,
        _begin_search(step, start),
        wake_us=step.now_us + min(MEMBERSHIP_WAIT_US_MAX, wait_us),
        deadline_us=step.now_us + wait_us,
        is_handover=operation.handover and step.context.confirmed_for_us >= HANDOVER_CONFIRMED_US_MIN,
        was_configured=isinstance(before, Stopped) and is_permanent,
    )
    if start.sets_interface_up:
        step.emit(SetInterfaceUp(place.interface, place.ip))
        step.log(notice("ip.interface-up", f"setting {place.interface} up for {place.ip}", where=step.resource))
        phase.carrier_awaited_until_us = min(step.now_us + FIRST_CARRIER_WAIT_US, phase.deadline_us)
    return advance(step, phase)


def _begin_search(step: Step, start: StartOperation) -> HolderSearch:
    """Return the search for another holder, which continues any probes that were sent in advance.

    It ignores a foreign host that already claimed the address from the last holder. Refusing the start would only add an outage.
    """
    lease_us = step.context.terms.lease_s(start.parameters) * US_PER_S
    probes = start.early_probes and replace(start.early_probes, lease_us=lease_us)
    search = HolderSearch(step.now_us, probes, start.operation.is_no_host_lost)
    claimant = start.operation.known_claimant
    if claimant and not step.isolation.is_peer_mac(claimant):
        search.probes, search.ignored = None, (claimant,)
    return search


def advance(step: Step, phase: Probing, _event: object = None) -> Phase:
    assignment = phase.assignment
    ip, interface = assignment.place.ip, assignment.place.interface
    if step.now_us < phase.carrier_awaited_until_us:
        if places.interface_unusable_reason(assignment.place, assignment.parameters, step.network):
            phase.is_handover = False  # The confirmed stop would be stale after the wait.
            return _pause(phase, phase.carrier_awaited_until_us)
        phase.carrier_awaited_until_us = 0
    admission = may_add(step.context, step.resource, assignment.place, assignment.parameters, _proof(step, phase))
    match admission:
        case Admission.INTERFACE_UNUSABLE:
            return _wait_for_carrier(step, phase)
        case Admission.CUT_OFF:
            return transitions.suspend(step, phase, step.isolation.cut_off_reason(interface))
        case Admission.NOT_A_MEMBER:
            return _wait_for_membership(step, phase)
        case Admission.OLD_LEASE_MAY_RUN:
            return _wait_for_old_lease(step, phase)
        case Admission.LINK_SETTLING:
            return transitions.suspend(step, phase, exit_reasons.link_settling_reason(interface))
        case Admission.HOLDER_IS_HEARD:
            holder = f"{mac_text(assignment.announcer)} on {interface}, which does not hear this node"
            return transitions.yield_to_peer(step, phase, assignment.announcer, exit_reasons.address_in_use_reason(ip, holder))
        case _ if admission is Admission.IN_USE or _may_holder_have_rejoined(phase):
            return _fail_because_address_in_use(step, phase)
        case Admission.GRANTED:
            return transitions.add(step, assignment, phase.run, is_handover=phase.is_handover)
        case _:
            holder_search.gather_proof(step, phase, admission)
            return _end_before_timeout(step, phase) if step.now_us >= phase.deadline_us else phase


def _proof(step: Step, phase: Probing) -> Release | Silence:
    if phase.is_handover:
        return Release.HANDED_OVER
    if phase.was_configured and places.interface_addresses_with_ip(phase.assignment.place.ip, step.network):
        return Release.ALREADY_UP
    return holder_search.silence(step, phase)


def _pause(phase: Probing, until_us: int) -> Probing:
    phase.search.probes = None
    phase.wake_us = until_us
    return phase


def _wait_for_carrier(step: Step, phase: Probing) -> Phase:
    """End the start on an unusable interface, unless its carrier may still return before the start times out."""
    place = phase.assignment.place
    if step.context.links.is_carrier_awaited(place.interface) and step.now_us < phase.deadline_us:
        phase.is_handover = False
        return _pause(phase, phase.deadline_us)
    fault = places.interface_unusable_reason(place, phase.assignment.parameters, step.network)
    assert fault is not None
    return transitions.let_go(step, phase, fault)


def _wait_for_membership(step: Step, phase: Probing) -> Probing | Stopped:
    # What the search has found so far would be stale once this node is confirmed as a member.
    phase.search = HolderSearch(phase.search.since_us, ignored=phase.search.ignored)
    if step.now_us < phase.wake_us:
        return phase
    reason = "the cluster layer does not confirm this node's membership, so it may not hold addresses"
    return transitions.end_operation(step, phase, ExitReason(reason))


def _wait_for_old_lease(step: Step, phase: Probing) -> Phase:
    """Let the start wait until the old holder's lease has ended. If the start would time out, suspend the address instead."""
    end_us = routed_lease_end_us(step.context, phase.assignment.parameters, phase.search.since_us)
    if end_us < phase.deadline_us:
        return _pause(phase, end_us)
    reason = ExitReason("no probe can reach its last holder, whose lease must end first")
    return transitions.yield_to_peer(step, phase, b"", reason)


def _end_before_timeout(step: Step, phase: Probing) -> Phase:
    """End a start that is still waiting for the old holder's lease, because the lease is longer than the start's timeout.

    A start that times out bans the address from this node until an administrator cleans up. The failures that are reported
    here are cleared automatically (controller/node/keeper_requests.py).
    """
    assert phase.search.probes is not None
    interface = phase.assignment.place.interface
    if phase.search.probes.first_answer_us is not None:
        return _fail_because_address_in_use(step, phase)
    if step.isolation.may_switch_port_have_blocked(interface, step.now_us):
        return transitions.end_operation(step, phase, exit_reasons.link_settling_reason(interface), Rc.NOT_INSTALLED)
    if step.isolation.frames_missed_us(interface) >= phase.search.since_us:
        reason = ExitReason(f"this node drops frames on {interface}, so its probes prove nothing")
        return transitions.end_operation(step, phase, reason, Rc.NOT_INSTALLED)
    return phase


def _fail_because_address_in_use(step: Step, phase: Probing) -> Stopped:
    probes, place = phase.search.probes, phase.assignment.place
    assert probes is not None
    assert probes.first_answer_us is not None
    answered_s = (step.now_us - probes.first_answer_us) / US_PER_S
    mac = mac_text(probes.claimant)
    holder = (
        f"{mac}: another host on {place.interface} still answers for it after {answered_s:.1f} s. It is started as soon as "
        f"that host releases it (find it: ip neigh | grep {quoted(mac)}, or that MAC in the switch's table)"
    )
    return transitions.end_operation(step, phase, exit_reasons.address_in_use_reason(place.ip, holder))


def on_node_joined(_step: Step, phase: Probing, _event: NodeJoined) -> Probing:
    phase.predates_merge = phase.assignment.precedence is not HolderPrecedence.MAJORITY
    return phase


def on_lost_hosts_returned(step: Step, phase: Probing, _event: LostHostsReturned) -> Phase:
    phase.search.is_no_host_lost = True
    return advance(step, phase)


def _may_holder_have_rejoined(phase: Probing) -> bool:
    """Return True if the host that answers for the address may be a node that joined after this start was requested.

    The start is then out of date, and the cluster must decide again. If it kept probing, it would take the address during
    any short gap, such as a deletion that the holder is about to undo.
    """
    return phase.predates_merge and phase.search.probes is not None and phase.search.probes.has_echoed


def on_survey(step: Step, phase: Probing, survey: ReachabilitySurveyDone) -> Assigned:
    holder_search.restart_after_isolation(step, phase, survey)
    return assigned.on_survey(step, phase, survey)
