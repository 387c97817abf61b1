"""The changes of phase that several phases share. Each function emits the effects of its change, and returns the new phase."""

from __future__ import annotations

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_inputs import RawParameters
from standfast.agents.ip.address_lease import NEVER_US, Lease
from standfast.agents.ip.address_place import AddressPlacement, effect_to_remove_address
from standfast.agents.ip.admission import lease_overhang_us
from standfast.agents.ip.announcement_schedule import ANNOUNCEMENT_PERIOD_US
from standfast.agents.ip.ip_effects import (
    DropAddress,
    EnablePromoteSecondaries,
    PersistHeldAddress,
    ReadNetworkState,
    SetAddressLabel,
    SetArpAndNdpListening,
)
from standfast.agents.ip.ipaddr2_parameters import Parameters
from standfast.agents.ip.phases.phase_types import (
    Adding,
    Answering,
    Assigned,
    Assignment,
    HolderSearch,
    Leased,
    Phase,
    Probing,
    Removing,
    Stopped,
    Suspended,
    Validating,
)
from standfast.agents.ip.phases.step import Step
from standfast.base import exit_reasons
from standfast.base.exit_reasons import NO_EXIT_REASON, ExitReason
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.operations import Rc
from standfast.base.report import error

ADDRESS_ADD_RECHECK_DELAY_US = 250 * US_PER_MS
"""If netlink has not reported an added address after this long, the kernel's network state is read again. The report normally
arrives within a millisecond.
"""

ADDRESS_REMOVAL_RETRY_INTERVAL_US = 100 * US_PER_MS

UNREPORTED_LAPSE_US_MAX = US_PER_S
"""How long an address whose lease has run out may take to come back unreported. That allows for a heartbeat and the probes."""

PEER_ALIVE_AFTER_GRATUITOUS_ARP_US = 2 * ANNOUNCEMENT_PERIOD_US + US_PER_S
"""How long another node counts as alive after its gratuitous ARP for the failover IP, even if it answers no ping.

The time covers two periods of these announcements, because one may be lost.
"""


def pending_run(phase: Phase) -> int | None:
    """Return the id of the operation that has not been answered yet, if there is one."""
    return phase.run if isinstance(phase, Answering) else None


# ---- Bringing the address up ----


def assign(step: Step, raw_parameters: RawParameters, parameters: Parameters, place: AddressPlacement) -> Assignment:
    """Choose `place` for the address, and listen there for other hosts' frames about it."""
    step.emit(SetArpAndNdpListening(place.interface, place.ip, on=True))
    return Assignment(raw_parameters, parameters, place)


def add(
    step: Step, assignment: Assignment, run: int | None, *, is_handover: bool = False, suspension: ExitReason = NO_EXIT_REASON
) -> Adding:
    """Bring the address up. Call this only after `may_add` has granted it."""
    place, parameters = assignment.place, assignment.parameters
    # The address is on file before it is added, so that a keeper that restarts after a crash finds every added address.
    step.emit(PersistHeldAddress(step.resource, assignment.raw_parameters))
    if not parameters.is_v6 and place.prefix < 32:
        step.emit(EnablePromoteSecondaries(place.interface))
    if parameters.address_label is not None:
        step.emit(SetAddressLabel(place.ip, parameters.address_label, on=True))
    lease = put_with_lease(step, assignment, step.context.member_until_us)
    step.emit(*map(effect_to_remove_address, places.same_address_placed_elsewhere(place, step.network)))
    return Adding(assignment, run, lease, step.now_us + ADDRESS_ADD_RECHECK_DELAY_US, is_handover, suspension)


def put_with_lease(step: Step, assignment: Assignment, before_us: int) -> Lease:
    """Add or renew the address before `before_us`."""
    assert step.context.is_member, f"{step.resource}: renewal without a confirmed membership"
    assert step.now_us < before_us, f"{step.resource}: renewal after the lease has expired"
    parameters, terms = assignment.parameters, step.context.terms
    put = places.effect_to_add_address(assignment.place, parameters, step.network, terms.lifetime_s(parameters), before_us)
    # Adding an IPv6 address that the interface has with another prefix length would only renew it, and keep that length.
    misplaced = places.same_address_placed_elsewhere(assignment.place, step.network) if parameters.is_v6 else ()
    step.emit(*(effect_to_remove_address(copy) for copy in misplaced if copy.interface == put.interface))
    overhang_us = lease_overhang_us(step.context, step.resource, assignment.place, parameters)
    if parameters.is_v6 and parameters.preferred_s is not None and assignment.preferred_until_us == NEVER_US:
        # An address that an earlier keeper or maintenance has left may have used up its time.
        is_deprecated = any("deprecated" in each.flags for each in places.interface_addresses_with_ip(put.ip, step.network))
        assignment.preferred_until_us = step.now_us + (0 if is_deprecated else parameters.preferred_s * US_PER_S)
    lease = Lease(put, step.now_us, terms.period_us(parameters), overhang_us, preferred_until_us=assignment.preferred_until_us)
    step.emit(lease.renew(step.now_us, step.context.member_until_us))
    return lease


# ---- Taking the address down for the time being ----


def let_go(step: Step, phase: Assigned, fault: ExitReason) -> Phase:
    """Take the address off an interface that cannot serve it, and suspend it.

    Report a failure instead if the user has asked for one, except during a possible split.
    """
    if phase.assignment.parameters.fails_without_link and not step.isolation.is_split_possible:
        return give_up(step, phase, fault, Rc.NOT_INSTALLED)
    return suspend(step, phase, fault)


def suspend(step: Step, phase: Assigned, reason: ExitReason) -> Suspended:
    suspended = _take_down(step, phase, reason, "it returns with the network: check cable, switch port, VLAN and firewall")
    report_suspension(step, suspended, pending_run(phase))
    return suspended


def suspend_after_lapse(step: Step, phase: Leased, reason: ExitReason) -> Suspended:
    """Remove an address whose lease has run out. If it is back in a moment, the cluster has nothing to act on.

    An address with `routed_by` is reported at once. Otherwise the manager would take its route back from the new holder.
    """
    suspended = _take_down(step, phase, reason, "it returns by itself, unless another node has taken it over")
    if (run := pending_run(phase)) is None and phase.assignment.parameters.routed_by is None:
        suspended.report_us = step.now_us + UNREPORTED_LAPSE_US_MAX
    else:
        report_suspension(step, suspended, run)
    return suspended


def suspend_after_deletion(step: Step, phase: Leased, reason: ExitReason) -> Suspended:
    """Probe for an address that another program has deleted. If it is back in a moment, the cluster has nothing to act on."""
    return Suspended(phase.assignment, reason, HolderSearch(step.now_us), report_us=step.now_us + UNREPORTED_LAPSE_US_MAX)


def _take_down(step: Step, phase: Assigned, reason: ExitReason, remedy: str) -> Suspended:
    ip = phase.assignment.place.ip
    if not isinstance(phase, Probing):
        step.emit(*removals_of(step, phase, (ip,)))
    step.emit(ReadNetworkState())
    step.log(error("ip.suspended", exit_reasons.describe_suspended_address(ip), reason.text, remedy, step.resource), reason)
    return Suspended(phase.assignment, reason, HolderSearch(step.now_us))


def report_suspension(step: Step, phase: Suspended, run: int | None = None) -> None:
    """Tell the cluster that the address is suspended, as the answer to the operation `run` if there is one."""
    phase.report_us = None
    reason = exit_reasons.address_suspended_reason(phase.assignment.place.ip, phase.reason)
    if run is None:
        step.report_state(Rc.DEGRADED, reason)
    else:
        step.answer(run, Rc.DEGRADED, reason)


def yield_to_peer(step: Step, phase: Assigned, mac: bytes, reason: ExitReason) -> Suspended:
    """Remove the address so that the node `mac` can have it. This node adds it again if it later becomes free."""
    suspended = suspend(step, phase, reason)
    suspended.search.has_yielded = True
    note_announcer(step, suspended.assignment, mac)
    return suspended


def note_announcer(step: Step, assignment: Assignment, mac: bytes) -> None:
    assignment.announcer = mac
    assignment.announcer_alive_until_us = step.now_us + PEER_ALIVE_AFTER_GRATUITOUS_ARP_US


# ---- Taking the address down for good ----


def end_operation(step: Step, phase: Validating | Probing, reason: ExitReason, rc: int = Rc.UNKNOWN_ERROR) -> Stopped:
    """Answer an operation that has not added the address."""
    stop_listening(step, phase.assignment)
    step.answer(phase.run, rc, reason)
    return Stopped(reason)


def give_up(step: Step, phase: Assigned, reason: ExitReason, rc: int = Rc.UNKNOWN_ERROR) -> Stopped | Removing:
    """Remove the address. A pending operation fails with `rc`. Otherwise the address is reported as not running."""
    if isinstance(phase, Validating | Probing):
        return end_operation(step, phase, reason, rc)
    ips = remove_everywhere(step, phase)
    if (run := pending_run(phase)) is not None:
        step.answer(run, rc, reason)
    else:
        step.report_state(Rc.NOT_RUNNING, reason)
    step.log(error("ip.lost", "this node lost the failover IP", reason.text, where=step.resource), reason)
    return await_removal(step, ips, None, reason)


def forget(step: Step, assignment: Assignment) -> Stopped:
    """Stop looking after the address, without changing it in the kernel."""
    stop_listening(step, assignment)
    step.emit(PersistHeldAddress(step.resource, None))
    return Stopped()


def remove_everywhere(step: Step, phase: Phase, other_ip: str = "") -> tuple[str, ...]:
    """Remove the address, and `other_ip` if it is given, from every interface. Return the removed addresses."""
    ips = ips_of(phase, other_ip)
    step.emit(*removals_of(step, phase, ips))
    if isinstance(phase, Assigned):
        assignment = phase.assignment
        if assignment.parameters.address_label is not None:
            step.emit(SetAddressLabel(assignment.place.ip, assignment.parameters.address_label, on=False))
        stop_listening(step, assignment)
    return ips


def ips_of(phase: Phase, other_ip: str = "") -> tuple[str, ...]:
    """Return the addresses that the phase looks after, and `other_ip` if it is given."""
    ips = {other_ip}
    if isinstance(phase, Assigned):
        ips.add(phase.assignment.place.ip)
    elif isinstance(phase, Removing):
        ips.update(phase.ips)
    return tuple(sorted(ips - {""}))


def removals_of(step: Step, phase: Phase, ips: tuple[str, ...]) -> list[DropAddress]:
    """Return the effects that remove all copies of `ips`, including a copy that the kernel has not reported yet."""
    removals = [effect_to_remove_address(copy) for ip in ips for copy in places.interface_addresses_with_ip(ip, step.network)]
    if isinstance(phase, Leased) and (own := effect_to_remove_address(phase.assignment.place)) not in removals:
        removals.append(own)
    return removals


def await_removal(
    step: Step, ips: tuple[str, ...], run: int | None, reason: ExitReason = NO_EXIT_REASON, remark: str = ""
) -> Removing:
    step.emit(ReadNetworkState())
    return Removing(ips, run, step.now_us + ADDRESS_REMOVAL_RETRY_INTERVAL_US, reason, remark)


def stop_listening(step: Step, assignment: Assignment) -> None:
    step.emit(SetArpAndNdpListening(assignment.place.interface, assignment.place.ip, on=False))
