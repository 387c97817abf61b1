"""The causes of rule 4: a node gives a service up only if another node could do better, or may already have taken over.

Faults that leave no node better off are no cause. A bad disk is one of them, and so are a dark link that every peer shares
and a pause of all hosts.
"""

from __future__ import annotations

from math import inf

from tests.checker.configuration import Role
from tests.checker.deadlines import storms
from tests.checker.facts import MONITOR_S, REJOIN_S, Facts, remembered
from tests.checker.times import ALWAYS, INSTANT_S, NEVER, Times, between, instants, union
from tests.checker.trace import Entry, Fault, Seen, times_of

FENCING_S = 2.5
"""A fence agent may still be called this long after its target has returned, plus the configured delay."""
MANAGER_RESTART_S = 5
"""A node stays a member for at least this long without its manager (docs/protocol.md)."""
THIRD_VOTE_HOLD_S = 10
"""A node keeps qnetd's vote this long after it has lost the server: quorum.device.timeout of corosync-qdevice(8)."""


def lost(facts: Facts, node: str, at_least_s: float = 0) -> Times:
    """Return when, for all that the node could know, another one may have taken over.

    It had then been without quorum, or without both peers and clients, for longer than the tolerated silence or because
    others were gone.
    """
    outside = ~facts.in_quorum(node) | facts.awaits_vote(node) | (facts.unreachable(node) & facts.alone(node))
    outside |= union(_third_vote_outlasts_server(facts, peer, node) for peer in facts.workers if peer != node)
    # A peer keeps its membership while its manager restarts, so the node cannot get that peer's place meanwhile.
    restarts = union(_manager_restarts(facts, peer) for peer in facts.workers if peer != node)
    outside |= between((instants(restarts.begins) & outside.extended(INSTANT_S)).begins, restarts.ends)
    gone = (facts.times(Fault.POWER_OFF) | facts.times(Fault.SHUTDOWN).extended(1)) & outside
    return (facts.outlasting(outside, at_least_s) | gone) - facts.before_boot


def _third_vote_outlasts_server(facts: Facts, peer: str, node: str) -> Times:
    """Return when `peer` had lost qnetd during a split, but could still have had the vote that `node` needs."""
    split = facts.outlasting(~facts.engines.together(node, peer))
    may_have_vote = (facts.may_have_quorum(peer) & split).extended(INSTANT_S)
    server_losses = instants(facts.times(Fault.NO_THIRD_VOTE, node=peer).begins) & may_have_vote
    return between(server_losses.begins, split.ends) & server_losses.extended(THIRD_VOTE_HOLD_S)


def _manager_restarts(facts: Facts, node: str) -> Times:
    """Return when only the node's manager was dead, and its peers still had to wait for it."""
    dead = facts.times(Fault.DEAD, node=node, subject="manager").first(MANAGER_RESTART_S)
    return dead - facts.engines.unwell(node)


def outdone(facts: Facts, address: Role, node: str) -> Times:
    """Return when a peer had reached the clients of an address for longer than the tolerated silence, and the node had not."""

    def unserving(host: str) -> Times:
        is_second = address.resource in facts.configuration.second_addresses
        return facts.dark(address, host) if is_second else facts.unreachable(host)

    return facts.outlasting(unserving(node) & union(facts.in_quorum(peer) - unserving(peer) for peer in facts.workers))


@remembered
def outranked(facts: Facts, address: Role, node: str) -> Times:
    """Return when the configuration preferred a peer for the address: by a health check, a clone that it follows or priority."""
    configuration, name = facts.configuration, address.resource
    priorities = configuration.priorities.get(name, {})
    # A health check asks the host's own copy of the service.
    services = [configuration.followed[name]] if name in configuration.followed else []

    def unfit(host: str) -> Times:
        uplink_down = facts.unreachable(host) if name in configuration.announced_addresses else NEVER
        return facts.sick(address, host) | uplink_down | union(~facts.ready(service, host) for service in services)

    found = []
    for peer in (each for each in facts.workers if each != node):
        is_preferred = priorities.get(peer, 0) > priorities.get(node, 0) + configuration.stickiness.get(name, 0)
        better = ALWAYS if is_preferred else unfit(node).extended(MONITOR_S)
        found.append((better & facts.engines.together(node, peer)) - unfit(peer).after(MONITOR_S))
    return union(found)


@remembered
def causes_to_stop(facts: Facts, roles: frozenset[Role], node: str) -> Times:
    """Return when the cluster had a reason to stop any of these related roles on the node."""
    addresses = list(filter(facts.is_address, roles))
    causes = [lost(facts, node, 0 if addresses else facts.configuration.service_silence_s), facts.maybe_banned(roles, node)]
    causes += [outdone(facts, address, node) | outranked(facts, address, node) for address in addresses]
    for role in roles:
        # A replica that crashes on another node is no reason to stop anything here.
        sources = [node, *(each for each in facts.nodes if facts.configuration.roles[role])]
        failures = [facts.times(Fault.CRASH, node=each, subject=role.resource) & _had(facts, role, each) for each in sources]
        failures.append(facts.times(Fault.BAD_AGENT, Fault.ADDED_BY_HAND, subject=role.resource))
        failures += [_monitors_timed_out(facts, role, each) for each in sources]
        causes += [union(failures).extended(MONITOR_S), facts.doubled(role), facts.maybe(f"move {role} from {node}", node)]
    unable = facts.at_work() | facts.maybe_unmanaged(roles, node) | ~facts.in_quorum(node) | facts.times(Fault.BAD_FENCE_DEVICE)
    return union(causes).extended(REJOIN_S, unable)


def _monitors_timed_out(facts: Facts, role: Role, node: str) -> Times:
    """Return when an overload had kept a monitor from answering within its timeout. That counts as a hanging service.

    The overload may be over by the time of the timeout.
    """
    timeout_s = facts.configuration.monitor_timeouts_s.get(role.resource, inf)
    monitors = times_of([call for call in facts.calls[role.resource, node] if call.action == "monitor"])
    return monitors.touching(facts.times(Fault.OVERLOAD, node=node)).after(timeout_s - INSTANT_S)


def _had(facts: Facts, role: Role, node: str) -> Times:
    return facts.active(role, node).extended(INSTANT_S)


def _abandoned(facts: Facts, node: str) -> Times:
    """Return when a role was managed again that the node had left running, because it shut down in maintenance.

    No manager is left there, so only fencing can stop that role.
    """
    departures = instants(facts.times(Fault.SHUTDOWN, node=node).ends)
    gone = facts.times(Fault.DEAD, node=node, subject="manager")
    found = []
    for role in facts.configuration.roles:
        for owner in ("cluster", node, role.resource):
            setting = f"maintenance {owner}"
            left_running = (gone & facts.active(role, node)).touching(departures & facts.maybe(setting, node))
            found.append(left_running & facts.maybe(setting, node, "off"))
    return union(found)


def _left_without_manager(facts: Facts, node: str) -> Times:
    """Return when the node had been stopped while no manager was there to stop its resources, or to report that.

    Its peers have no silence to wait out, because its engine has said that it leaves. Pacemaker fences such a node too.
    """
    gone = facts.times(Fault.DEAD, node=node, subject="manager")
    return between(facts.times(Seen.STOP_WITHOUT_MANAGER, node=node).begins, gone.ends) & gone


def _missed_by_forced_quorum(facts: Facts, node: str) -> Times:
    """Return when the node was away from a partition to which an administrator had given quorum during that absence."""
    found = []
    for command in facts.trace.entries(Seen.EXPECTED_VOTES):
        apart = ~facts.engines.together(node, command.node)
        sides = [members for members in facts.partitions if command.node in members and node not in members]
        quorate = union(facts.engines.together(*members) for members in sides if 2 * len(members) > int(command.subject))
        found.append(between((times_of([command]) & apart).begins, apart.ends) & quorate & facts.outlasting(apart))
    return union(found)


def left_in_maintenance(facts: Facts, role: Role, node: str) -> Times:
    """Return when the node knew that the role still ran on a peer, which had shut down beside it while in maintenance."""
    found = []
    for peer in (each for each in facts.workers if each != node):
        maintained = facts.surely(f"maintenance {peer}", node)
        seen_leaving = facts.times(Fault.SHUTDOWN, node=peer).touching(maintained & facts.in_contact(peer, node))
        gone = facts.times(Fault.DEAD, node=peer, subject="manager").touching(seen_leaving.extended(INSTANT_S))
        found.append(gone & maintained & facts.active(role, peer))
    return union(found) - between(facts.times(Fault.LOST_DISK).begins, ())


def wins_fencing_race(facts: Facts, node: str) -> Times:
    """Return when a calm pair had split in both directions, and the fencing delay had to let this healthy node survive."""
    if node != facts.configuration.favoured_node or len(facts.nodes) != 2:
        return NEVER
    split = facts.times(Fault.CUT, node=facts.nodes[0]) & facts.times(Fault.CUT, node=facts.nodes[1])
    calm = facts.together(*facts.nodes).after(REJOIN_S).extended(INSTANT_S)
    trouble = facts.unwell(node) | facts.unreachable(node) | facts.reboots(node) | storms(facts)
    trouble |= facts.times(Fault.BAD_FENCE_DEVICE, Fault.BAD_DISK, Fault.OVERLOAD) | facts.maybe("maintenance cluster", node)
    return between(((instants(split.begins) & calm) - trouble).begins, split.ends + trouble.begins)


def _is_one_way_blip(facts: Facts, fault: Entry) -> bool:
    if fault.kind is not Fault.CUT:
        return False
    silence = facts.cut(fault.node, fault.subject).bridged(1).touching(times_of([fault]))
    return not facts.outlasting(silence) and not silence & facts.times(Fault.CUT, node=fault.subject, subject=fault.node)


def _may_fence(facts: Facts, members: tuple[str, ...]) -> Times:
    """Return when these nodes may have had quorum. A tie-breaker gives it to half of the votes, rounded down (votequorum(5))."""
    if facts.configuration.has_minority_quorum and len(members) == len(facts.nodes) // 2:
        return facts.together(*members)
    return facts.may_have_quorum(*members)


def causes_to_fence(facts: Facts, node: str) -> Times:
    """Return when fencing the node was justified. Its silence counts only while the others have quorum without it.

    They keep that quorum through a one-way blip between them, in which one of them still hears the other.
    """
    others = [members for members in facts.partitions if node not in members]

    def is_ridden_out(fault: Entry) -> bool:
        # The engines count votes and silence, so a peer's manager or keeper may restart meanwhile.
        is_harmless = fault.subject in ("manager", "keeper") or _is_one_way_blip(facts, fault)
        return is_harmless and node not in (fault.node, fault.subject)

    engines = facts.without(is_ridden_out)
    missed = union(_may_fence(engines, members) - engines.together(node, *members) for members in others)
    power_cuts = facts.times(Fault.POWER_OFF, node=node)
    failed_stops = union(facts.failures(role.resource, node, "stop") for role in facts.configuration.roles)
    causes = facts.outlasting(missed) | facts.outlasting(facts.unwell(node)) | power_cuts
    causes |= between(failed_stops.begins, power_cuts.begins) | _abandoned(facts, node)
    causes |= _left_without_manager(facts, node) | _missed_by_forced_quorum(facts, node)
    return causes.extended(FENCING_S + facts.configuration.fencing_delay_s + facts.configuration.lag_s)
