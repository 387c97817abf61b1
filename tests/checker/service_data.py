"""Which host has the newest data of a service. Hosts are assumed to replicate it whenever their engines hear each other."""

from __future__ import annotations

from math import inf

from tests.checker.configuration import Role
from tests.checker.deadlines import MARGIN_S, failover_s
from tests.checker.facts import JOIN_S, REJOIN_S, Facts, remembered
from tests.checker.times import NEVER, Times, between, union
from tests.checker.trace import Fault, Seen

RECORDING_S = 5
"""A host that has run alone for this long has surely saved that fact."""


def has_data(facts: Facts, role: Role) -> bool:
    """Return True for a service that runs once, or a primary."""
    return facts.configuration.roles[role] and not facts.is_address(role)


def is_guarded(facts: Facts, role: Role) -> bool:
    """Return True if the cluster records who is current for the role. A plain pair leaves its services to wait_for_all."""
    configuration = facts.configuration
    return configuration.serves_after_lone_boot and has_data(facts, role) and (role.is_primary or not configuration.serves_alone)


def has_arbiter(facts: Facts) -> bool:
    """Return True if the votes decide a split, so that at most one side has quorum."""
    configuration = facts.configuration
    has_tie_breaker = configuration.has_minority_quorum and bool(configuration.tie_breaker)
    return len(facts.nodes) > 2 or configuration.has_third_vote or has_tie_breaker


def is_guarded_primary(facts: Facts, role: Role) -> bool:
    """Return True for a primary that no split may double, and that no node may take with old data, whatever the policy."""
    return role.is_primary and role in facts.configuration.roles and is_guarded(facts, role)


def overrules_policy(facts: Facts, role: Role) -> bool:
    """Return True for either role of a database that stops without a majority, although no-quorum-policy lets services run."""
    return facts.configuration.ignores_quorum and has_arbiter(facts) and is_guarded_primary(facts, Role(role.resource, True))


def outdated(facts: Facts, role: Role, node: str, not_counting: Times = NEVER) -> Times:
    """Return when another host had served the role without this node, which has met no peer since.

    What a lost holder serves before a takeover is due does not count, because every takeover loses that.
    """
    contact = union(facts.engines.together(node, peer) for peer in facts.workers if peer != node)
    return between(_missed(facts, role, node, contact | not_counting).begins, contact.begins)


def left_out(facts: Facts, role: Role, node: str, not_counting: Times = NEVER) -> Times:
    """Return when a guarded primary had served while the node's replica was stopped, and that has not followed since."""
    if not (role.is_primary and is_guarded(facts, role)):
        return NEVER
    replica, peers = Role(role.resource), [peer for peer in facts.workers if peer != node]
    stopped = between(facts.stops(replica, node).begins, facts.active(replica, node).begins)
    following = union(facts.active(role, peer) & facts.engines.together(node, peer) for peer in peers)
    following &= facts.active(replica, node)
    return between(_missed(facts, role, node, ~stopped | not_counting).begins, following.begins)


def _missed(facts: Facts, role: Role, node: str, not_counting: Times) -> Times:
    peers = (peer for peer in facts.workers if peer != node)
    served = union(facts.ready(role, peer) - facts.unwell(peer) - facts.unreachable(peer) for peer in peers)
    return (served - not_counting).after(failover_s(facts, frozenset({role})) + MARGIN_S, facts.at_work())


def until_recorded(facts: Facts, faults: Times) -> Times:
    """Return the time from each of these faults until all hosts have met without it, and have saved who is current."""
    return faults | between(faults.begins, (facts.together(*facts.nodes) - faults).after(RECORDING_S + JOIN_S).begins)


def after_refused_write(facts: Facts, host: str) -> Times:
    """Return when the host's daemons had restarted after a fault of its disk, so that they may have read an outdated record."""
    unsaved = until_recorded(facts, facts.times(Fault.BAD_DISK, node=host))
    return between((unsaved & facts.times(Fault.DEAD, node=host)).begins, unsaved.ends)


@remembered
def last_to_run(facts: Facts, node: str) -> Times:
    """Return when this host of a pair had surely been the last to run the services, because its peer has been off since."""
    (peer,) = (each for each in facts.workers if each != node)
    peer_off = facts.times(Fault.DEAD, node=peer, subject="engine")
    running = union(facts.ready(role, node) for role in facts.configuration.roles if has_data(facts, role))
    trouble = facts.unreachable(node) | facts.times(Fault.BAD_DISK, Fault.LOST_DISK, Fault.CRASH, node=node)
    ran_alone = ((peer_off.after(REJOIN_S) & running) - trouble - facts.unwell(node)).after(RECORDING_S)
    ends = peer_off.ends + trouble.begins + facts.times(Seen.COMMAND).begins
    if not facts.configuration.has_fencing:
        return between(ran_alone.begins, ends)
    # A host that has fenced its peer may do so again at its next boot, but not surely at the one after that.
    downs_s = facts.times(Fault.DEAD, node=node, subject="engine").begins
    since_fencing = between(facts.fencings(peer).ends, peer_off.ends)
    found = []
    for begin_s, end_s in since_fencing:
        second_down_s = [*(at_s for at_s in downs_s if at_s > begin_s), inf, inf][1]
        found.append(between(ran_alone.begins, ends) & Times([(begin_s, min(end_s, second_down_s))]))
    return union(found)
