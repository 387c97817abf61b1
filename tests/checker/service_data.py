"""Which host has the newest data of a service. Hosts are assumed to replicate it whenever their engines hear each other."""

from __future__ import annotations

from math import inf

from tests.checker.configuration import Role
from tests.checker.deadlines import MARGIN_S, failover_s
from tests.checker.facts import REJOIN_S, Facts, remembered
from tests.checker.times import Times, between, union
from tests.checker.trace import Fault, Seen

RECORDING_S = 5
"""A host that has run alone for this long has surely saved that fact."""


def has_data(facts: Facts, role: Role) -> bool:
    """Return True for a service that runs once, or a primary."""
    return facts.configuration.roles[role] and not facts.is_address(role)


@remembered
def outdated(facts: Facts, role: Role, node: str) -> Times:
    """Return when another host had served the role without this node, which has met no peer since.

    What a lost holder serves before a takeover is due does not count, because every takeover loses that.
    """
    peers = [peer for peer in facts.workers if peer != node]
    contact = union(facts.engines.together(node, peer) for peer in peers)
    served = union(facts.ready(role, peer) - facts.unwell(peer) - facts.unreachable(peer) for peer in peers)
    missed = (served - contact).after(failover_s(facts, frozenset({role})) + MARGIN_S, facts.at_work())
    return between(missed.begins, contact.begins)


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
