"""The causes of rule 4: a node gives a service up only if another node could do better, or may already have taken over.

Faults that leave no node better off are no cause. A bad disk is one of them, and so are a dark link that every peer shares
and a pause of all hosts. Each cause is the row of limits.md that has the function's name, and has its fence in fences/.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from tests.checker.configuration import Role
from tests.checker.deadlines import MANAGER_RESTART_S, MARGIN_S, REPAIR_S, storms
from tests.checker.facts import JOIN_S, MONITOR_S, NOT_RUNNING, PROMOTED, REJOIN_S, SUCCESS, Facts, bans, remembered
from tests.checker.service_data import overrules_policy
from tests.checker.times import ALWAYS, INSTANT_S, NEVER, Times, between, instants, union
from tests.checker.trace import Entry, Fault, Seen, times_of

CauseToStop = Callable[[Facts, Role, str], Times]
CauseToFence = Callable[[Facts, str], Times]
CAUSES_TO_STOP: dict[str, CauseToStop] = {}
CAUSES_TO_FENCE: dict[str, CauseToFence] = {}

FENCING_S = 2.5
"""A fence agent may still be called this long after its target has returned, plus the configured delay."""
THIRD_VOTE_HOLD_S = 10
"""A node keeps qnetd's vote this long after it has lost the server: quorum.device.timeout of corosync-qdevice(8)."""


def cause_to_stop(cause: CauseToStop) -> CauseToStop:
    CAUSES_TO_STOP[cause.__name__.replace("_", " ")] = cause
    return cause


def cause_to_fence(cause: CauseToFence) -> CauseToFence:
    CAUSES_TO_FENCE[cause.__name__.replace("_", " ")] = cause
    return cause


@remembered
def causes_to_stop(facts: Facts, role: Role, node: str) -> dict[str, Times]:
    """Return when each cause justified a stop of the role on the node. None does for a service that is unmanaged.

    An address is a lease, which may end in maintenance too.
    """
    owners = () if facts.is_address(role) else ("cluster", node, role.resource)
    unmanaged = union(facts.surely(f"maintenance {owner}", node) for owner in owners)
    return {name: cause(facts, role, node) - unmanaged for name, cause in CAUSES_TO_STOP.items()}


@remembered
def causes_to_fence(facts: Facts, node: str) -> dict[str, Times]:
    """Return when each cause justified a fencing of the node."""
    late_s = FENCING_S + facts.configuration.fencing_delay_s + facts.configuration.lag_s
    causes = {name: cause(facts, node).extended(late_s) for name, cause in CAUSES_TO_FENCE.items()}
    # A watchdog that is no longer fed runs out later than a fence agent would have acted.
    return {name: times | (times.extended(REJOIN_S) & facts.resets(node)) for name, times in causes.items()}


# ---- causes to stop ----


def _until_acted_on(facts: Facts, role: Role, node: str, cause: Times, unnoticed_s: float = 0) -> Times:
    """Return the cause, and the time after it in which the cluster may still stop a copy for it, once.

    A copy that started later is not meant, unless its start was already under way.
    """
    if not cause:
        return NEVER
    work = facts.work_for(role)
    unable = work | facts.maybe_unmanaged(facts.related(role), node) | ~facts.in_quorum(node) | failing_fencings(facts)
    meant = facts.copy_during(role, node, cause.extended(unnoticed_s + MARGIN_S + facts.configuration.lag_s, work))
    ended = instants(facts.ready(role, node).ends) - cause.after(2 * INSTANT_S)
    spent = between(ended.ends, cause.begins) - cause
    return (cause.extended(unnoticed_s).extended(REJOIN_S, unable) & meant) - spent


def _moves_with(facts: Facts, role: Role) -> frozenset[Role]:
    """Return the roles whose trouble can stop this one. An instance of a clone stays when what depends on it leaves."""
    return facts.related(role) if facts.configuration.roles[role] else facts.needs(role)


def _addresses(facts: Facts, role: Role) -> list[Role]:
    return list(filter(facts.is_address, _moves_with(facts, role)))


def _copies(facts: Facts, role: Role, node: str) -> list[tuple[Role, str]]:
    """Return the copies whose failure can stop the role on the node. A replica on another node is none of them."""
    elsewhere = facts.related(role) if facts.configuration.roles[role] else facts.prerequisites(role)
    remote = [(each, host) for each in elsewhere if facts.configuration.roles[each] for host in facts.nodes if host != node]
    return [(each, node) for each in _moves_with(facts, role)] + remote


@cause_to_stop
def lost_node(facts: Facts, role: Role, node: str) -> Times:
    has_address = any(map(facts.is_address, facts.related(role)))
    away = lost(facts.members, node, 0 if has_address else facts.configuration.service_silence_s)
    if facts.configuration.serves_alone:
        # Such a node needs no peer, so a split in which it was well matters only if the other side has taken over.
        exclusive = [each for each in facts.related(role) if facts.configuration.roles[each]]
        taken_over = union(facts.active(each, peer) for each in exclusive for peer in facts.workers if peer != node)
        trouble = facts.members.unwell(node) | facts.unreachable(node) | facts.times(Fault.PACKET_LOSS)
        away = away.touching(taken_over | trouble.extended(facts.configuration.timeout_s))
    away -= facts.members.settled_overlap(node)
    if any(overrules_policy(facts, each) for each in _moves_with(facts, role)):
        away |= lost(facts.by_majority.members, node, 0 if has_address else facts.configuration.service_silence_s)
    return _until_acted_on(facts, role, node, away)


@cause_to_stop
def ban_or_shutdown(facts: Facts, role: Role, node: str) -> Times:
    """A resource that is merely told to stop takes nothing with it that it needs."""
    placed = facts.maybe_excluded(_moves_with(facts, role), node)
    return _until_acted_on(facts, role, node, placed | facts.maybe_disabled(facts.needs(role), node))


@cause_to_stop
def requested_move(facts: Facts, role: Role, node: str) -> Times:
    """The target may still count as a member while packets are lost, and until a timeout after it has fallen silent."""
    engines, found = facts.engines, []
    peers = [peer for peer in facts.workers if peer != node]
    heard = {peer: engines.together(node, peer) | (facts.times(Fault.PACKET_LOSS) - engines.unwell(peer)) for peer in peers}
    members = {peer: heard[peer].extended(facts.configuration.timeout_s) | facts.in_quorum(peer) for peer in peers}
    for each in _moves_with(facts, role):
        targets = union(members[peer] & facts.maybe(f"move {each} from {peer}", node, "off") for peer in peers)
        found.append(facts.maybe(f"move {each} from {node}", node) & targets)
    return _until_acted_on(facts, role, node, union(found))


@cause_to_stop
def dark_link(facts: Facts, role: Role, node: str) -> Times:
    """An address without a link serves nobody, so its removal stops nothing."""
    return facts.dark(role, node)


@cause_to_stop
def peer_reaches_the_clients(facts: Facts, role: Role, node: str) -> Times:
    return _until_acted_on(facts, role, node, union(outdone(facts, each, node) for each in _addresses(facts, role)))


@cause_to_stop
def preferred_peer(facts: Facts, role: Role, node: str) -> Times:
    return _until_acted_on(facts, role, node, union(outranked(facts, each, node) for each in _addresses(facts, role)))


@cause_to_stop
def crash(facts: Facts, role: Role, node: str) -> Times:
    """Without a failure policy, a resource that has crashed restarts in its place, and what it needs keeps running."""
    has_policy = facts.configuration.has_failure_policy
    copies = [(each, host) for each, host in _copies(facts, role, node) if has_policy or each in facts.needs(role)]
    crashes = union(facts.times(Fault.CRASH, node=host, subject=each.resource) & _had(facts, each, host) for each, host in copies)
    return _until_acted_on(facts, role, node, crashes, MONITOR_S)


@cause_to_stop
def failed_call(facts: Facts, role: Role, node: str) -> Times:
    """An agent that is only slow is no cause. A call must have failed, lied or timed out."""
    found = []
    for each, host in _copies(facts, role, node):
        calls = facts.calls[each.resource, host]
        failed = times_of([call for call in calls if call.exit_code not in (SUCCESS, PROMOTED, NOT_RUNNING)])
        answers = instants(failed.touching(facts.times(Fault.BAD_AGENT, node=host, subject=each.resource)).ends)
        lies = facts.found_stopped(each.resource, host) & facts.times(Fault.LYING_AGENT, node=host, subject=each.resource)
        found.append(answers | lies if host == node else (answers | lies).touching(_had(facts, each, host).extended(INSTANT_S)))
    return _until_acted_on(facts, role, node, union(found))


@cause_to_stop
def companion_cannot_start(facts: Facts, role: Role, node: str) -> Times:
    """A failed start bans a resource from the node. While it runs nowhere, what it is tied to leaves for a peer that is fit."""
    found = []
    for each in (each for each in _moves_with(facts, role) if each != role and facts.configuration.roles[each]):
        banned = {host: _banned_by_failed_start(facts, each, host) for host in facts.nodes}
        fit = union(
            facts.engines.together(node, peer) - banned[peer] - facts.surely(f"standby {peer}", node)
            for peer in facts.workers
            if peer != node and banned[node]
        )
        found.append((banned[node] & fit) - union(facts.ready(each, host) for host in facts.workers))
    return _until_acted_on(facts, role, node, union(found))


def _banned_by_failed_start(facts: Facts, role: Role, node: str) -> Times:
    failures = facts.failures(role.resource, node, "start")
    return between(failures.begins, facts.cleanups.ends + facts.reboots(node).begins)


@cause_to_stop
def overloaded_monitor(facts: Facts, role: Role, node: str) -> Times:
    timeouts = union(
        _monitors_timed_out(facts, each, host) & _had(facts, each, host) for each, host in _copies(facts, role, node)
    )
    return _until_acted_on(facts, role, node, timeouts)


@cause_to_stop
def second_copy(facts: Facts, role: Role, node: str) -> Times:
    """A monitor finds an address that somebody has added by hand, even if no other node has it."""
    by_hand = union(facts.times(Fault.ADDED_BY_HAND, subject=each.resource) for each in _addresses(facts, role))
    doubled = union(facts.doubled(each) & _had(facts, each, host) for each, host in _copies(facts, role, node))
    return _until_acted_on(facts, role, node, doubled | by_hand.extended(MONITOR_S))


@remembered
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
    # A host that has been gone for long does not make a blip count.
    departed = facts.times(Fault.POWER_OFF) | facts.times(Fault.SHUTDOWN).extended(1)
    news = union(facts.reboots(each).first(facts.configuration.timeout_s + REPAIR_S) for each in facts.nodes)
    gone = departed & outside.touching(news | facts.times(Fault.SHUTDOWN).extended(1))
    # A node that has no clients when it gives its peers up cannot know that it lost the clients later than the peers.
    split = facts.outlasting(facts.alone(node), at_least_s)
    unheard = split & facts.unreachable(node).touching(instants(split.begins))
    return (facts.outlasting(outside, at_least_s) | gone | unheard) - facts.before_boot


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
        banned = union(facts.surely(setting, node) for setting in bans(address, peer))
        found.append((better & facts.engines.together(node, peer)) - unfit(peer).after(MONITOR_S) - banned)
    return union(found)


def _monitors_timed_out(facts: Facts, role: Role, node: str) -> Times:
    """Return when an overload had kept a monitor from answering within its timeout. That counts as a hanging service.

    The overload may be over by the time of the timeout.
    """
    timeout_s = facts.configuration.monitor_timeouts_s.get(role.resource, inf)
    monitors = times_of([call for call in facts.calls[role.resource, node] if call.action == "monitor"])
    return monitors.touching(facts.times(Fault.OVERLOAD, node=node)).after(timeout_s - INSTANT_S)


def _had(facts: Facts, role: Role, node: str) -> Times:
    return facts.active(role, node).extended(INSTANT_S)


# ---- causes to fence ----


@cause_to_fence
def silent_node(facts: Facts, node: str) -> Times:
    """Return when nodes with quorum had missed this one for longer than the tolerated silence.

    They keep their quorum through a one-way blip between them, in which one of them still hears the other. Their count stands
    still while they are stalled themselves.
    """

    def is_ridden_out(fault: Entry) -> bool:
        # The engines count votes and silence, so a peer's manager or keeper may restart meanwhile.
        is_harmless = fault.subject in ("manager", "keeper") or _is_one_way_blip(facts, fault)
        is_harmless |= _spares_heartbeats(facts, fault, node)
        return is_harmless and node not in (fault.node, fault.subject)

    def is_stall_of_a_peer(fault: Entry) -> bool:
        return fault.kind in (Fault.HUNG, Fault.FROZEN) and fault.node != node

    engines = facts.members.without(is_ridden_out)
    missed, missed_despite_stalls = _missed(engines, node), _missed(engines.without(is_stall_of_a_peer), node)
    counted = missed_despite_stalls.bridged(1).after(facts.configuration.silence_s, missed_despite_stalls - missed)
    # Heavy loss does not prove that the peers were apart, so they may have missed a node that had a fault of its own.
    missed |= _missed(engines.without(lambda fault: fault.kind is Fault.PACKET_LOSS), node)
    silent = facts.outlasting(missed) | counted | (facts.outlasting(facts.members.unwell(node)) & missed)
    return silent and silent - _has_the_only_quorum(facts, node)


def _has_the_only_quorum(facts: Facts, node: str) -> Times:
    """Return when the node's peer could not have had quorum: the node kept the witness, or the peer waited since its boot."""
    if facts.configuration.ignores_quorum or len(facts.workers) != 2 or node not in facts.workers:
        return NEVER
    if facts.configuration.witness:
        return facts.in_quorum(node)
    (peer,) = set(facts.workers) - {node}
    waits, trouble = facts.waits_since_boot(peer), facts.unwell(node) | facts.reboots(node)
    departures = instants(facts.times(Fault.DEAD, node=peer, subject="engine").begins) & waits
    departures &= facts.engines.together(node, peer).extended(INSTANT_S) - trouble
    return between(departures.begins, waits.ends + trouble.begins)


def _missed(facts: Facts, node: str) -> Times:
    sides = (members for members in facts.partitions if node not in members)
    return union(_may_fence(facts, members) - facts.together(node, *members) for members in sides)


@cause_to_fence
def self_fencing(facts: Facts, node: str) -> Times:
    """A node that may have been given up must reset itself, even if no other node has quorum."""
    resets = facts.resets(node)
    return resets and resets & lost(facts, node).extended(REJOIN_S)


@cause_to_fence
def power_cut(facts: Facts, node: str) -> Times:
    """A host without power has nothing left that a fencing could take."""
    return facts.times(Fault.POWER_OFF, node=node)


@cause_to_fence
def failed_stop(facts: Facts, node: str) -> Times:
    failures = union(facts.failures(role.resource, node, "stop") for role in facts.configuration.roles)
    return between(failures.begins, facts.times(Fault.POWER_OFF, node=node).begins + facts.cleanups.ends)


@cause_to_fence
def abandoned_in_maintenance(facts: Facts, node: str) -> Times:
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


@cause_to_fence
def stopped_without_a_manager(facts: Facts, node: str) -> Times:
    """Return when the node had been stopped while no manager was there to stop its resources, or to report that.

    Its peers have no silence to wait out, because its engine has said that it leaves. Pacemaker fences such a node too.
    """
    gone = facts.times(Fault.DEAD, node=node, subject="manager")
    return between(facts.times(Seen.STOP_WITHOUT_MANAGER, node=node).begins, gone.ends) & gone


@cause_to_fence
def missed_by_forced_quorum(facts: Facts, node: str) -> Times:
    """Return when the node was away from a partition to which an administrator had given quorum during that absence."""
    found = []
    for command in facts.trace.entries(Seen.EXPECTED_VOTES):
        apart = ~facts.engines.together(node, command.node)
        sides = [members for members in facts.partitions if command.node in members and node not in members]
        quorate = union(facts.engines.together(*members) for members in sides if 2 * len(members) > int(command.subject))
        found.append(between((times_of([command]) & apart).begins, apart.ends) & quorate & facts.outlasting(apart))
    return union(found)


def departure(facts: Facts, node: str) -> Times:
    """Return when the node was away after its manager had left the cluster on purpose."""
    away = facts.times(Fault.DEAD, node=node, subject="manager")
    return away.touching(instants(facts.times(Fault.SHUTDOWN, node=node).ends).extended(INSTANT_S))


def seen_departure(facts: Facts, node: str, peer: str) -> Times:
    """Return when the manager of `peer` knew what the node had left running, because it had been there when that node left."""
    shutdowns = facts.times(Fault.SHUTDOWN, node=node)
    unseen = (
        ~facts.together(peer) | facts.cut(node, peer) | facts.times(Seen.KILLED_IN_SHUTDOWN, Seen.STOP_WITHOUT_MANAGER, node=node)
    )
    seen = shutdowns.touching(instants(shutdowns.begins) & facts.together(node, peer).after(JOIN_S)) - shutdowns.touching(unseen)
    return between(seen.ends, facts.times(Fault.DEAD, node=peer, subject="manager").begins) & departure(facts, node)


def left_running(facts: Facts, roles: frozenset[Role], node: str) -> Times:
    """Return when a peer had left the cluster while it had one of these roles, and no fencing or probe could make it safe."""
    configuration, found = facts.configuration, []
    unprobed = configuration.routed_addresses | configuration.announced_addresses
    held = [role for role in roles if configuration.roles[role] and (role.resource in unprobed or not facts.is_address(role))]
    for peer in (each for each in facts.workers if each != node and not configuration.has_fencing):
        left = instants(departure(facts, peer).begins) & union(facts.active(role, peer) for role in held)
        found.append(between(left.begins, facts.together(node, peer).begins))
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


def _spares_heartbeats(facts: Facts, fault: Entry, node: str) -> bool:
    """Return True for a lost carrier during which its host still heard `node`. The heartbeats then use another link."""
    if fault.kind is not Fault.NO_CARRIER or fault.node == node:
        return False
    return bool((times_of([fault]) - facts.cut(fault.node, node)).after(facts.configuration.lag_s))


def _is_one_way_blip(facts: Facts, fault: Entry) -> bool:
    if fault.kind is not Fault.CUT:
        return False
    silence = facts.cut(fault.node, fault.subject).bridged(1).touching(times_of([fault]))
    return not facts.outlasting(silence) and not silence & facts.times(Fault.CUT, node=fault.subject, subject=fault.node)


def may_act(facts: Facts, node: str) -> Times:
    """Return when the node may have been among nodes with quorum."""
    return union(_may_fence(facts, members) for members in facts.partitions if node in members)


def _may_fence(facts: Facts, members: tuple[str, ...]) -> Times:
    """Return when these nodes may have had quorum."""
    return facts.may_have_quorum(*members) | _quorum_of_a_minority(facts, members)


@remembered
def _quorum_of_a_minority(facts: Facts, members: tuple[str, ...]) -> Times:
    """Return when half of the nodes, rounded down, may have kept the quorum of a larger view (votequorum(5)).

    With a tie-breaker they must have its node, and must have lost fewer nodes at once than a majority. With last_man_standing
    or allow_downscale they must be a majority of that view.
    """
    configuration, half = facts.configuration, len(facts.nodes) // 2
    if not configuration.has_minority_quorum or len(members) != half:
        return NEVER
    views = []
    for view in (each for each in facts.partitions if set(each) > set(members)):
        if configuration.tie_breaker:
            keeps_quorum = view[0 if configuration.tie_breaker == "lowest" else -1] in members and len(view) <= 2 * half
        else:
            keeps_quorum = 2 * half > len(view)
        if keeps_quorum:
            views.append(_was_view(facts, view))
    ends = facts.together(*facts.nodes).after(JOIN_S).begins
    return (union(views) | between(union(views).ends, ends)) & facts.together(*members)


def _was_view(facts: Facts, members: tuple[str, ...]) -> Times:
    """Return when these nodes were together, and every other node had left them or may have been declared down."""
    times = facts.together(*members)
    for outsider in set(facts.nodes) - set(members):
        absent = ~facts.together(outsider, *members)
        times &= facts.outlasting(absent) | absent.touching(facts.times(Fault.SHUTDOWN, node=outsider).extended(INSTANT_S))
    return times


@remembered
def failing_fencings(facts: Facts) -> Times:
    """Return when the fence device failed while a node was due for fencing, and had not been fenced yet."""
    faults = facts.times(Fault.BAD_FENCE_DEVICE)
    found = []
    for node in facts.nodes if faults and facts.configuration.has_fencing else ():
        due = union(causes_to_fence(facts, node).values())
        pending = due - between(facts.fencings(node).ends, due.begins + facts.times(Fault.POWER_OFF, node=node).ends)
        found.append(pending | facts.times(Seen.FENCING, node=node))
    return faults & union(found)
