"""When old-data=wait may keep a role from a node (docs/third-vote.md). Rule 3 is then out of force for that node."""

from __future__ import annotations

from tests.checker.causes import may_act
from tests.checker.configuration import Role
from tests.checker.deadlines import MARGIN_S
from tests.checker.facts import JOIN_S, MONITOR_S, Facts, remembered
from tests.checker.service_data import RECORDING_S, after_refused_write, has_arbiter, is_guarded, overrules_policy, until_recorded
from tests.checker.times import ALWAYS, INSTANT_S, NEVER, Times, between, instants, union
from tests.checker.trace import Fault, Seen


@remembered
def awaits_data(facts: Facts, roles: frozenset[Role], node: str) -> Times:
    """Return when the node may refuse these related roles, because it has missed data or cannot know."""
    if any(overrules_policy(facts, role) for role in roles):
        strict = facts.by_majority
        return ~strict.in_quorum(node) | awaits_data(strict, roles, node)
    guarded = [role for role in roles if is_guarded(facts, role)]
    if not guarded:
        return NEVER
    waiting = union(_behind(facts, role, node) for role in guarded) | _cannot_know(facts, node)
    waiting |= union(_awaits_silent_peer(facts, role, node) for role in guarded if role.is_primary and not has_arbiter(facts))
    if facts.configuration.witness:  # A witness only remembers who was current for everything.
        everything = (role for role in facts.configuration.roles if is_guarded(facts, role))
        waiting |= union(_behind(facts, role, node) for role in everything) & _may_have_missed_a_record(facts, node)
    return waiting


def _awaits_silent_peer(facts: Facts, role: Role, node: str) -> Times:
    """Return when a host of a pair could not rule out that its peer had been the primary without it.

    It can if it has been the primary alone, or has seen its peer shut down. With fencing, it can unless it has booted since.
    """
    configuration, found = facts.configuration, []
    for peer in (each for each in facts.workers if each != node):
        met, well = facts.together(node, peer).after(JOIN_S), ~facts.unwell(node)
        if configuration.has_fencing:
            restarts = facts.times(Fault.DEAD, node=node, subject="engine")
            is_blind = configuration.ignores_quorum or not configuration.waits_for_all
            unsure = between(restarts.begins, met.begins) if is_blind else NEVER
        else:
            shutdowns = facts.times(Fault.SHUTDOWN, node=peer)
            troubled = facts.cut(node, peer) | ~well | facts.times(Seen.KILLED_IN_SHUTDOWN, node=peer) | facts.active(role, peer)
            farewells = instants(shutdowns.touching(instants(shutdowns.begins) & met).ends) - troubled
            unsure = ~met - between(farewells.begins, well.ends + facts.unwell(peer).ends)
        serving = facts.ready(role, node)
        alone = (serving & well) - facts.engines.together(node, peer)
        recorded = alone.after(configuration.timeout_s + RECORDING_S)
        knows = between(recorded.begins, facts.engines.together(node, peer).begins) - _forgets(facts, node)
        found.append(unsure - knows - serving)
    return union(found)


def _may_have_missed_a_record(facts: Facts, node: str) -> Times:
    """Return when the node had been without quorum, and had not met all its peers since."""
    met = facts.together(*facts.workers).after(JOIN_S)
    return between((~facts.in_quorum(node) - met).begins, met.begins)


def _dropped(facts: Facts, node: str, peer: str) -> Times:
    """Return when `peer` may have counted the node as gone: after the tolerated silence, or at once after a shutdown."""
    absent = facts.unwell(node) | ~facts.engines.together(node, peer)
    return facts.outlasting(absent) | absent.touching(facts.times(Fault.SHUTDOWN, node=node).extended(INSTANT_S))


@remembered
def _may_record(facts: Facts, node: str) -> Times:
    """Return when the node may have had quorum and a manager. A lost holder that serves on makes no peer wait."""
    quorate = may_act(facts.engines, node) | facts.times(Fault.PACKET_LOSS, Fault.FORCED_QUORUM)
    if facts.configuration.ignores_quorum:
        quorate = ALWAYS
    return quorate - facts.engines.unwell(node) - facts.times(Fault.HUNG, Fault.DEAD, node=node, subject="manager")


@remembered
def _behind(facts: Facts, role: Role, node: str) -> Times:
    """Return the times from each moment at which a peer had the role without this node, until the node had caught up."""
    peers = [peer for peer in facts.workers if peer != node]
    has_copy = facts.ready(Role(role.resource), node) if role.is_primary else ALWAYS
    missed = union(
        facts.active(role, peer) & _may_record(facts, peer) & (_dropped(facts, node, peer) | ~has_copy) for peer in peers
    )
    if role.is_primary:
        missed |= facts.times(Fault.LOST_DISK, node=node)
        following = union(facts.together(node, peer) & facts.ready(role, peer) for peer in peers) & has_copy
        caught_up = following.after(MONITOR_S + MARGIN_S, facts.at_work())
    else:
        caught_up = union(facts.together(node, peer) for peer in peers).after(JOIN_S)
    return between((missed - caught_up).begins, (caught_up | facts.starts(role, node)).begins) | missed


@remembered
def _cannot_know(facts: Facts, node: str) -> Times:
    """Return when the node had been without quorum, and no third vote could tell it whether its peer had served meanwhile."""
    configuration, unsure = facts.configuration, _may_have_missed_a_record(facts, node)
    if configuration.witness:
        return unsure & (_forgets(facts, node) | _forgets(facts, configuration.witness))
    if not configuration.has_third_vote:
        return NEVER
    serving = union(facts.ready(role, node) for role in configuration.roles if is_guarded(facts, role))
    contact = union(facts.engines.together(node, peer) for peer in facts.workers if peer != node)
    served_alone = (serving & facts.in_quorum(node)) - contact
    knows = between(served_alone.after(RECORDING_S).begins, contact.begins)
    return unsure - (knows - _forgets(facts, node))


def _forgets(facts: Facts, host: str) -> Times:
    """Return when the host may have had no record, or an outdated one."""
    return until_recorded(facts, facts.times(Fault.LOST_DISK, node=host)) | after_refused_write(facts, host)
