"""The five rules of docs/reliability.md, each as claims about every resource and node."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum
from itertools import combinations, pairwise, product
from typing import NamedTuple

from tests.checker.configuration import Role
from tests.checker.facts import REJOIN_S, SUCCESS, Facts, bans, remembered
from tests.checker.times import ALWAYS, Times, between, instants, union
from tests.checker.trace import Fault, Seen, Trace

RECOVERY_S = 12
"""A service is back this long after the last fault or command, plus two timeouts and the time that agents take."""

MONITOR_S = 10
"""The longest monitor interval that the rigs configure. A crash can go unnoticed for this long."""

FENCING_S = 2.5
"""A fence agent may still be called this long after its target has returned, plus the configured delay."""


class Harm(Enum):
    """The ways to break a rule, each with the rule's number."""

    TWO_COPIES = 1, "runs twice"
    TWO_HOLDERS = 1, "has two holders"
    EARLY_START = 2, "starts before what it needs"
    EARLY_STOP = 2, "stops before what needs it"
    REPEATED = 2, "gets an operation twice"
    CONCURRENT = 2, "gets two operations at once"
    OUTAGE = 3, "is not back in time"
    NEEDLESS_STOP = 4, "is stopped without cause"
    NEEDLESS_FENCING = 4, "is fenced without cause"
    FORBIDDEN_START = 4, "is started although unmanaged, blocked or banned"
    LOST_CHANGE = 5, "was confirmed and is lost"

    def __init__(self, rule: int, words: str) -> None:
        self.rule, self.words = rule, words


class Claim(NamedTuple):
    """`harm` must not happen to `role` on `nodes` while the claim `applies`. The trace shows it at the times `seen`."""

    harm: Harm
    role: Role
    nodes: tuple[str, ...]
    seen: Times
    applies: Times = ALWAYS


def one_copy(facts: Facts) -> Iterator[Claim]:
    """Rule 1: one copy, one primary and one holder, from the beginning of a start to the end of a stop."""
    exclusive = [role for role, is_exclusive in facts.configuration.roles.items() if is_exclusive]
    for role, pair in product(exclusive, combinations(facts.nodes, 2)):
        harm = Harm.TWO_HOLDERS if facts.is_address(role) else Harm.TWO_COPIES
        yield Claim(harm, role, pair, facts.active(role, pair[0]) & facts.active(role, pair[1]))


def orders_hold(facts: Facts) -> Iterator[Claim]:
    """Rule 2: mandatory orders hold, and no operation runs twice for one decision."""
    for (first, then, is_local), node in product(facts.configuration.orders, facts.nodes):
        places = (node,) if is_local else facts.nodes
        missing = ~union(facts.ready(first, place) for place in places)
        needed = union(facts.active(then, place) & facts.together(*{node, place}) for place in places)
        yield Claim(Harm.EARLY_START, then, (node,), facts.starts(then, node) & missing)
        yield Claim(Harm.EARLY_STOP, first, (node,), facts.stops(first, node) & missing & needed)

    for (resource, node), calls in list(facts.calls.items()):
        concurrent = [later.begin_s for call, later in pairwise(calls) if later.begin_s < call.end_s]
        yield Claim(Harm.CONCURRENT, Role(resource), (node,), instants(concurrent))

        news = facts.times(Fault.POWER_OFF, node=node) | facts.times(Fault.CRASH, Fault.BAD_AGENT, node=node, subject=resource)
        # If a migration is abandoned, its target gets a stop although no call has begun there.
        elsewhere = [call for call in facts.trace.entries(Seen.CALL, subject=resource) if call.node != node]
        migrations = instants(call.begin_s for call in elsewhere if call.action == "migrate_to")
        repeats = []
        for call, later in pairwise(call for call in calls if call.action not in ("monitor", "notify")):
            causes = news | migrations if later.action == "stop" else news
            if call.action == later.action and call.exit_code == SUCCESS and not causes & Times([(call.begin_s, later.begin_s)]):
                repeats.append(later.begin_s)
        yield Claim(Harm.REPEATED, Role(resource), (node,), instants(repeats))


def service_returns(facts: Facts) -> Iterator[Claim]:
    """Rule 3: a service is back within a stated time, if a partition with quorum has a node that may run it."""
    news = facts.trace.entries(*Fault, Seen.COMMAND)
    changes = instants(at_s for entry in news for at_s in (entry.begin_s, entry.end_s))
    changes |= facts.times(Fault.CRASH).extended(MONITOR_S)
    recovery_s = RECOVERY_S + 2 * facts.configuration.timeout_s + facts.configuration.fencing_delay_s
    for claim in wanted_services(facts):
        recovering = (changes | ~claim.applies).extended(recovery_s, facts.at_work())
        postponed = Times((begin_s, end_s - recovery_s) for begin_s, end_s in recovering)
        yield claim._replace(seen=claim.seen - recovering, applies=claim.applies - postponed)


def wanted_services(facts: Facts) -> Iterator[Claim]:
    """Yield the claims of rule 3 without any time to recover."""
    for role, is_exclusive in facts.configuration.roles.items():
        for nodes in [facts.nodes] if is_exclusive else [(node,) for node in facts.nodes]:
            served = union(facts.ready(role, node) - facts.times(Fault.FROZEN, node=node) for node in nodes)
            served -= facts.times(Seen.UNANSWERED, subject=role.resource)
            yield Claim(Harm.OUTAGE, role, nodes, ~served, union(_may_run(facts, facts.related(role), node) for node in nodes))


@remembered
def _may_run(facts: Facts, roles: frozenset[Role], node: str) -> Times:
    quorate = facts.in_quorum(node)
    if facts.configuration.waits_for_all:
        starts = facts.times(Fault.DEAD, node=node, subject="engine")
        quorate &= between(facts.together(*facts.nodes).after(2).begins, starts.begins)
    configured = between([command.end_s for command in facts.trace.entries(Seen.COMMAND) if command.exit_code == SUCCESS], ())
    return (quorate & configured) - facts.maybe_banned(roles, node) - facts.maybe_unmanaged(roles, node)


def nothing_without_cause(facts: Facts) -> Iterator[Claim]:
    """Rule 4: nothing healthy is stopped, moved or fenced without a cause, and nothing forbidden is started."""
    for role, node in product(facts.configuration.roles, facts.nodes):
        causes = _causes_to_stop(facts, facts.related(role), node)
        yield Claim(Harm.NEEDLESS_STOP, role, (node,), facts.stops(role, node), ~causes)

        settings = bans(role, node) + [f"maintenance {owner}" for owner in ("cluster", node, role.resource)]
        forbidden = union(facts.surely(setting, node) for setting in settings)
        # A failed start bans a node and a failed stop blocks it, until a cleanup or until the node has left.
        forgotten = facts.cleanups.extended(1) | (~facts.in_quorum(node)).extended(REJOIN_S)
        forbidden |= between((facts.failures(role.resource, node, "start", "stop") - forgotten).begins, forgotten.begins)
        yield Claim(Harm.FORBIDDEN_START, role, (node,), facts.starts(role, node) & forbidden)

    for node in facts.nodes if facts.configuration.has_fencing else ():
        causes = _causes_to_fence(facts, node)
        resets = facts.times(Seen.WATCHDOG_RESET, node=node) - (causes | lost(facts, node)).extended(REJOIN_S)
        fencings = instants(facts.times(Seen.FENCING, node=node).begins)
        yield Claim(Harm.NEEDLESS_FENCING, Role("a host"), (node,), fencings | resets, ~causes)


def lost(facts: Facts, node: str, at_least_s: float = 0) -> Times:
    """Return when the node had been without quorum for longer than the tolerated silence, or because others were gone."""
    outside = ~facts.in_quorum(node) | facts.unreachable(node) | facts.awaits_vote(node)
    gone = (facts.times(Fault.POWER_OFF) | facts.times(Fault.SHUTDOWN).extended(1)) & outside
    return (facts.outlasting(outside, at_least_s) | gone) - facts.before_boot


@remembered
def _causes_to_stop(facts: Facts, roles: frozenset[Role], node: str) -> Times:
    silence_s = 0 if any(map(facts.is_address, roles)) else facts.configuration.service_silence_s
    causes = [lost(facts, node, silence_s), facts.maybe_banned(roles, node)]
    for role in roles:
        faults = Fault.CRASH, Fault.BAD_AGENT, Fault.FOREIGN_HOLDER, Fault.ADDED_BY_HAND
        causes += [facts.times(*faults, subject=role.resource).extended(MONITOR_S), facts.doubled(role)]
        causes += [facts.maybe(f"move {role} from {node}", node)]
    unable = facts.at_work() | facts.maybe_unmanaged(roles, node) | ~facts.in_quorum(node) | facts.times(Fault.BAD_FENCE_DEVICE)
    return union(causes).extended(REJOIN_S, unable)


def _causes_to_fence(facts: Facts, node: str) -> Times:
    """Return when fencing the node was justified. Its silence counts only while the others have quorum without it."""
    others = [members for members in facts.partitions if node not in members]
    # The engines count votes and silence, so a peer's manager or keeper may restart meanwhile.
    faults = facts.trace.entries(*Fault, Seen.NO_DISK_ACCESS)
    faults = [fault for fault in faults if fault.node == node or fault.subject not in ("manager", "keeper")]
    engines = Facts(Trace(facts.configuration, faults))
    missed = union(engines.may_have_quorum(*members) - engines.together(node, *members) for members in others)
    power_cuts = facts.times(Fault.POWER_OFF, node=node)
    failed_stops = union(facts.failures(role.resource, node, "stop") for role in facts.configuration.roles)
    causes = facts.outlasting(missed) | facts.outlasting(facts.unwell(node)) | power_cuts
    causes |= between(failed_stops.begins, power_cuts.begins)
    return causes.extended(FENCING_S + facts.configuration.fencing_delay_s + facts.configuration.lag_s)


def changes_survive(facts: Facts) -> Iterator[Claim]:
    """Rule 5: a confirmed change is in every later reading of the configuration, or is reported as a conflict.

    A loss counts at the moment of the confirmation, since that was the promise which did not hold.
    """
    readings = facts.trace.entries(Seen.READ)
    for change in facts.trace.entries(Seen.CONFIRMED):
        lacking = [each for each in readings if change.subject not in each.subject.split()]
        missed = instants(change.end_s for each in lacking if facts.arrival_s(change, each.node) <= each.begin_s)
        yield Claim(Harm.LOST_CHANGE, Role(change.subject), (change.node,), missed)


RULES = (one_copy, orders_hold, service_returns, nothing_without_cause, changes_survive)
