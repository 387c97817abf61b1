"""The cases in which a broken rule is a known limit. Each is the row of docs/limits.md that has the function's name.

An excuse returns the times that it covers for one claim. It depends only on the trace, and ends a stated time after its fault.
"""

from __future__ import annotations

from collections.abc import Callable

from tests.checker.facts import REJOIN_S, Facts
from tests.checker.rules import MONITOR_S, RECOVERY_S, Claim, Harm, lost
from tests.checker.times import NEVER, Times, between, union
from tests.checker.trace import Fault, Seen

Excuse = Callable[[Facts, Claim], Times]
EXCUSES: dict[Harm, dict[str, Excuse]] = {harm: {} for harm in Harm}
DOUBLED = Harm.TWO_COPIES, Harm.TWO_HOLDERS
OUT_OF_ORDER = Harm.EARLY_START, Harm.EARLY_STOP
ANNOUNCED_S = 16.5
"""A holder announces its address every 15 s, and a second one that hears it has yielded 1.5 s later."""


def excuses(*harms: Harm) -> Callable[[Excuse], Excuse]:
    def register(excuse: Excuse) -> Excuse:
        for harm in harms:
            EXCUSES[harm][excuse.__name__.replace("_", " ")] = excuse
        return excuse

    return register


def _on_nodes(facts: Facts, claim: Claim, *kinds: Fault | Seen, subject: str | None = None) -> Times:
    return union(facts.times(*kinds, node=node, subject=subject) for node in claim.nodes)


def _of_related(facts: Facts, claim: Claim, *kinds: Fault) -> Times:
    return union(facts.times(*kinds, subject=role.resource) for role in facts.related(claim.role))


def _away(facts: Facts, claim: Claim) -> Times:
    """Return when a node of the claim was outside the quorum, or apart from the claim's other node."""
    return (union(~facts.in_quorum(node) for node in claim.nodes) | ~facts.together(*claim.nodes)) - facts.before_boot


def _until_rejoined(facts: Facts, claim: Claim, fault: Times) -> Times:
    return fault.extended(REJOIN_S + facts.configuration.timeout_s, facts.at_work() | _away(facts, claim)) if fault else NEVER


def _until_recovered(facts: Facts, fault: Times, extra_s: float = 0) -> Times:
    return fault.extended(extra_s + RECOVERY_S + 2 * facts.configuration.timeout_s, facts.at_work())


def _unfenced(facts: Facts, claim: Claim, fault: Times) -> Times:
    """Return `fault` if no fencing protects the claim. Fencing from a disk protects no address."""
    if not facts.configuration.has_fencing:
        return fault
    return fault.touching(_on_nodes(facts, claim, Seen.NO_DISK_ACCESS)) if claim.harm is Harm.TWO_HOLDERS else NEVER


def _no_arp(facts: Facts, claim: Claim) -> Times:
    return facts.cut(*claim.nodes, Fault.LAN_CUT) | _on_nodes(facts, claim, Fault.NO_CARRIER, Fault.FROZEN)


def _split(facts: Facts, claim: Claim) -> Times:
    """Return when each of two nodes could take the other for dead. A holder that answers ARP is never taken for dead."""
    silence = facts.outlasting(_away(facts, claim))
    if claim.harm is Harm.TWO_HOLDERS:
        silence = _no_arp(facts, claim).touching(silence.extended(REJOIN_S))
    return _unfenced(facts, claim, silence)


@excuses(*DOUBLED)
def split_brain(facts: Facts, claim: Claim) -> Times:
    split = _split(facts, claim)
    if facts.configuration.stops_without_quorum:
        split &= facts.times(Fault.FORCED_QUORUM)
    if claim.harm is Harm.TWO_HOLDERS:
        heard = facts.cut(*claim.nodes, Fault.ONE_WAY) - facts.times(Fault.PACKET_LOSS, Fault.NO_CARRIER, Fault.FROZEN)
        return split.extended(ANNOUNCED_S, _no_arp(facts, claim)) - (claim.seen & heard).after(ANNOUNCED_S)
    return _until_rejoined(facts, claim, split)


@excuses(*DOUBLED)
def frozen_host(facts: Facts, claim: Claim) -> Times:
    frozen = _unfenced(facts, claim, _on_nodes(facts, claim, Fault.FROZEN) & facts.outlasting(_away(facts, claim)))
    if facts.is_address(claim.role):
        return frozen.extended(2.65 + facts.configuration.timeout_s)
    resumed = {node: facts.times(Fault.FROZEN, node=node).touching(frozen).extended(REJOIN_S) for node in claim.nodes}
    stale_starts = union(facts.starts(claim.role, node) & times for node, times in resumed.items())
    return frozen.extended(2.65 + facts.configuration.timeout_s, facts.at_work()) - claim.seen.touching(stale_starts)


@excuses(Harm.TWO_HOLDERS)
def minority_holder(facts: Facts, claim: Claim) -> Times:
    lease_s = 0.05 if facts.configuration.has_third_vote else 0.35 + facts.configuration.timeout_s
    kernel_s = 1.8 + facts.configuration.timeout_s
    no_keeper = _on_nodes(facts, claim, Fault.HUNG, Fault.DEAD, subject="keeper").extended(kernel_s)
    overlap = claim.seen.first(lease_s) | claim.seen.touching(no_keeper).first(kernel_s)
    return overlap.touching(_split(facts, claim).extended(1))


@excuses(Harm.TWO_COPIES)
def slow_stop(facts: Facts, claim: Claim) -> Times:
    found = []
    for node in claim.nodes:
        work = facts.at_work(node).bridged(0.2 + facts.configuration.lag_s)
        found.append(work.touching(work.after(0.5)).touching(facts.outlasting(~facts.in_quorum(node)).extended(1)))
    return _unfenced(facts, claim, union(found).extended(1, facts.at_work()))


@excuses(Harm.TWO_COPIES)
def no_manager(facts: Facts, claim: Claim) -> Times:
    stalled = _on_nodes(facts, claim, Fault.HUNG, Fault.DEAD, subject="manager") | _on_nodes(facts, claim, Fault.BAD_DISK)
    stalled -= _on_nodes(facts, claim, Fault.POWER_OFF)
    return _until_rejoined(facts, claim, stalled & _split(facts, claim))


@excuses(*DOUBLED, Harm.OUTAGE)
def split_in_maintenance(facts: Facts, claim: Claim) -> Times:
    roles = facts.related(claim.role)
    missed = union(facts.maybe_unmanaged(roles, node) - facts.in_quorum(node) for node in claim.nodes)
    unmanaged = union(facts.maybe_unmanaged(roles, node) for node in claim.nodes)
    absent = missed if claim.harm is Harm.OUTAGE else _split(facts, claim)
    return _until_rejoined(facts, claim, _unfenced(facts, claim, between((unmanaged & absent).begins, unmanaged.ends)))


@excuses(*DOUBLED, *OUT_OF_ORDER, Harm.NEEDLESS_STOP, Harm.NEEDLESS_FENCING)
def lying_fence_device(facts: Facts, claim: Claim) -> Times:
    return _until_rejoined(facts, claim, _on_nodes(facts, claim, Fault.FALSE_FENCING))


@excuses(Harm.TWO_COPIES, *OUT_OF_ORDER)
def lying_agent(facts: Facts, claim: Claim) -> Times:
    lies = _of_related(facts, claim, Fault.LYING_AGENT)
    return _until_recovered(facts, between(lies.begins, (facts.cleanups - lies).ends))


@excuses(Harm.TWO_HOLDERS, *OUT_OF_ORDER, Harm.OUTAGE)
def address_added_by_hand(facts: Facts, claim: Claim) -> Times:
    return _until_rejoined(facts, claim, _of_related(facts, claim, Fault.ADDED_BY_HAND, Fault.FOREIGN_HOLDER))


@excuses(Harm.TWO_COPIES, *OUT_OF_ORDER, Harm.OUTAGE)
def failed_operation(facts: Facts, claim: Claim) -> Times:
    cleanups = (facts.cleanups - facts.times(Fault.BAD_AGENT)).ends

    def failed(node: str, action: str) -> Times:
        return between(union(facts.failures(role.resource, node, action) for role in facts.related(claim.role)).begins, cleanups)

    blocked = _unfenced(facts, claim, union(failed(node, "stop") for node in claim.nodes))
    if claim.harm is not Harm.OUTAGE:
        return _until_recovered(facts, between((blocked & _away(facts, claim)).begins, blocked.ends))
    roles = facts.related(claim.role)
    usable = union(facts.in_quorum(node) - failed(node, "start") - facts.maybe_banned(roles, node) for node in claim.nodes)
    return _until_recovered(facts, blocked | (union(failed(node, "start") for node in claim.nodes) - usable))


@excuses(Harm.EARLY_START)
def unnoticed_crash(facts: Facts, claim: Claim) -> Times:
    return _of_related(facts, claim, Fault.CRASH).extended(MONITOR_S)


@excuses(*OUT_OF_ORDER, Harm.FORBIDDEN_START)
def address_goes_first(facts: Facts, claim: Claim) -> Times:
    needed = [order.first for order in facts.configuration.orders if order.then == claim.role]
    if not any(map(facts.is_address, needed if claim.harm is Harm.EARLY_START else [claim.role])):
        return NEVER
    taken = lost(facts, *claim.nodes) | _on_nodes(facts, claim, Fault.CRASH) | facts.doubled(claim.role)
    return _until_rejoined(facts, claim, taken)


@excuses(Harm.REPEATED)
def lost_result(facts: Facts, claim: Claim) -> Times:
    absent = facts.outlasting(_away(facts, claim)) | (_on_nodes(facts, claim, Fault.DEAD) - facts.before_boot)
    return _until_rejoined(facts, claim, absent)


@excuses(Harm.OUTAGE)
def filtered_clients(facts: Facts, claim: Claim) -> Times:
    cuts = [facts.unreachable(node) & facts.in_quorum(node) for node in facts.nodes]
    return _until_recovered(facts, union(cuts)) if any(map(facts.is_address, facts.related(claim.role))) else NEVER


@excuses(Harm.OUTAGE)
def returning_carrier(facts: Facts, claim: Claim) -> Times:
    unplugged = [facts.times(Fault.NO_CARRIER, node=node) for node in facts.nodes]
    return _until_recovered(facts, union(each.extended(35) - each for each in unplugged) - facts.together(*facts.nodes))


@excuses(Harm.OUTAGE)
def slow_member(facts: Facts, claim: Claim) -> Times:
    hung = union(facts.times(Fault.HUNG, node=node, subject="manager").first(30) for node in facts.nodes)
    return _until_recovered(facts, hung | facts.times(Fault.OVERLOAD, Fault.BAD_DISK))


@excuses(Harm.OUTAGE)
def unseen_node(facts: Facts, claim: Claim) -> Times:
    dead = [facts.times(Fault.DEAD, node=node) - facts.before_boot for node in facts.nodes]
    waiting = union(each.extended(20) - each for each in dead) - facts.together(*facts.nodes)
    return _until_recovered(facts, waiting) if facts.configuration.has_fencing else NEVER


@excuses(Harm.OUTAGE)
def failing_device_or_cloud(facts: Facts, claim: Claim) -> Times:
    return facts.times(Fault.BAD_FENCE_DEVICE, Fault.BAD_CLOUD).extended(60, facts.at_work())


@excuses(Harm.LOST_CHANGE)
def lost_disk(facts: Facts, claim: Claim) -> Times:
    return between((_on_nodes(facts, claim, Fault.LOST_DISK) & claim.applies).begins, ())
