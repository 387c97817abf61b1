"""When old-data=wait may keep a role from a node, and when that guard cannot work (docs/third-vote.md)."""

from __future__ import annotations

from tests.checker.configuration import Role
from tests.checker.deadlines import MARGIN_S
from tests.checker.facts import JOIN_S, MONITOR_S, Facts, remembered
from tests.checker.service_data import RECORDING_S, has_data
from tests.checker.times import ALWAYS, NEVER, Times, between, union
from tests.checker.trace import Fault


def is_guarded(facts: Facts, role: Role) -> bool:
    """Return True if the cluster records who is current for the role. A plain pair leaves its services to wait_for_all."""
    configuration = facts.configuration
    return configuration.serves_after_lone_boot and has_data(facts, role) and (role.is_primary or not configuration.serves_alone)


@remembered
def awaits_data(facts: Facts, roles: frozenset[Role], node: str) -> Times:
    """Return when the node may refuse these related roles, because it has missed data or cannot know."""
    guarded = [role for role in roles if is_guarded(facts, role)]
    if not guarded:
        return NEVER
    waiting = union(_behind(facts, role, node) for role in guarded) | _cannot_know(facts, node)
    if facts.configuration.witness:  # A witness only remembers who was current for everything.
        everything = (role for role in facts.configuration.roles if is_guarded(facts, role))
        waiting |= union(_behind(facts, role, node) for role in everything) - _all_met(facts)
    if any(role.is_primary for role in guarded):  # The data of a host that has lost its disk is awaited for ever.
        waiting |= between(union(facts.times(Fault.LOST_DISK, node=each) for each in facts.workers).begins, ())
    return waiting


def _all_met(facts: Facts) -> Times:
    return facts.together(*facts.workers).after(JOIN_S)


@remembered
def _behind(facts: Facts, role: Role, node: str) -> Times:
    """Return the times from each moment at which a peer had the role without this node, until the node had caught up."""
    peers = [peer for peer in facts.workers if peer != node]
    has_copy = facts.ready(Role(role.resource), node) if role.is_primary else ALWAYS
    missed = union(facts.active(role, peer) & (facts.outlasting(~facts.together(node, peer)) | ~has_copy) for peer in peers)
    if role.is_primary:
        following = union(facts.together(node, peer) & facts.ready(role, peer) for peer in peers) & has_copy
        caught_up = following.after(MONITOR_S + MARGIN_S, facts.at_work())
    else:
        caught_up = union(facts.together(node, peer) for peer in peers).after(JOIN_S)
    return between((missed - caught_up).begins, (caught_up | facts.starts(role, node)).begins) | missed


@remembered
def _cannot_know(facts: Facts, node: str) -> Times:
    """Return when the node had been without quorum, and no third vote could tell it whether its peer had served meanwhile."""
    met = _all_met(facts)
    unsure = between((~facts.in_quorum(node) - met).begins, met.begins)
    if not facts.configuration.has_third_vote:
        return unsure & forgets(facts) if facts.configuration.witness else NEVER
    serving = union(facts.ready(role, node) for role in facts.configuration.roles if is_guarded(facts, role))
    served_alone = (serving & facts.in_quorum(node)) - union(
        facts.engines.together(node, each) for each in facts.workers if each != node
    )
    knows = between(served_alone.after(RECORDING_S).begins, facts.engines.together(*facts.workers).begins)
    return unsure - (knows - forgets(facts))


@remembered
def forgets(facts: Facts) -> Times:
    """Return when a disk may hold an outdated record: from its fault until all hosts have met again with working disks."""
    faults = facts.times(Fault.BAD_DISK, Fault.LOST_DISK)
    return between(faults.begins, (facts.together(*facts.nodes) - faults).after(RECORDING_S + JOIN_S).begins)
