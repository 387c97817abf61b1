"""The cases in which a broken rule is a known limit. Each is the row of limits.md that has the function's name.

An excuse returns the times that it covers for one claim. It depends only on the trace, and ends a stated time after its fault.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import permutations, product

from tests.checker.causes import lost
from tests.checker.deadlines import MARGIN_S, RECOVERY_S, TAKEOVER_S, recovering
from tests.checker.facts import DELIVERY_S, JOIN_S, MONITOR_S, REJOIN_S, STOPS, SUCCESS, Facts, bans, remembered
from tests.checker.rules import ROUTE_S, Claim, Harm
from tests.checker.service_data import outdated
from tests.checker.times import INSTANT_S, NEVER, Times, between, instants, union
from tests.checker.trace import Entry, Fault, Seen, times_of

Excuse = Callable[[Facts, Claim], Times]
EXCUSES: dict[Harm, dict[str, Excuse]] = {harm: {} for harm in Harm}
DOUBLED = Harm.TWO_COPIES, Harm.TWO_HOLDERS
OUT_OF_ORDER = Harm.EARLY_START, Harm.EARLY_STOP
MISPLACED = Harm.APART, Harm.BANNED
UNSERVED = Harm.OUTAGE, Harm.MISDIRECTED
LATE = *UNSERVED, *MISPLACED
"""The harms that consist in not acting in time. Whatever holds the cluster up on any node excuses them."""
WRONG_ROUTE = Harm.MISROUTED, Harm.CONTESTED_ROUTE, Harm.MISDIRECTED, Harm.DRAWN_AWAY
HARMLESS = Fault.POOR_NETWORK, Fault.NO_SECOND_CARRIER
"""Faults that keep no daemon from running, and no node from hearing another."""
QUICK_STOP_S = 0.5
"""docs/protocol.md assumes that a host stops all its services within this time."""
LEASE_S, EXPIRY_S = 1.5, 1.25
"""The shortest pause that can outlast an address's lease, and how late the kernel may remove the address."""
DEFAULT_LIFETIME_S = 5
WATCHDOG_S = 4
"""A watchdog with a timeout of 5 s is fed once a second, so a pause of this length can use it up."""
ANNOUNCED_S = 16.5
"""A holder announces its address every 15 s, and a second one that hears it has yielded 1.5 s later."""
HUNG_MANAGER_S, REPLACEMENT_INTERVAL_S = 30, 600
"""A manager is replaced after it has hung for 30 s, but only once in ten minutes."""
ROUTE_READ_S = 20
"""A holder asks its provider for the route this often."""
ROUTE_RETRY_S = 4
"""A holder repeats a failed call to its provider at least this often."""
DEVICE_RETRY_S = 60
"""A fencing, or a call to OpenStack, has succeeded this long after the device or the cloud works again."""
THIRD_VOTE_BLIP_S = 4.5
NOTICED_PAUSE_S, STEP_DOWN_S, MEMBERSHIP_LEASE_S = 0.15, 0.85, 1.6
"""How much longer than the tolerated silence these are: a pause that earns the peers more time, and two waits of a node."""
ENGINE_GRACE_S, STOP_RESERVE_S = 1, 1.1
"""An engine always has the first time to restart. A node that never steps down stops this long before the tolerated silence."""
PROBES_S = 1
"""An address is added at most this long after the probes that found no holder."""
ADMINISTRATOR_S = 600
"""If only a cleanup can end a case, the rig must type it this soon after the agent's wrong answer."""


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


@remembered
def _as_peers_see_it(facts: Facts) -> Facts:
    """Return the facts without the faults that a node must handle by itself, before its peers take over."""
    faults = facts.trace.entries(*Fault, Seen.NO_DISK_ACCESS)

    def is_handled(fault: Entry) -> bool:
        if (fault.kind, fault.subject) == (Fault.HUNG, "engine") and not facts.configuration.ignores_quorum:
            return not times_of([fault]) & times_of([each for each in faults if each is not fault and each.kind not in HARMLESS])
        return (fault.kind, fault.subject) == (Fault.HUNG, "manager")

    return facts.without(is_handled)


def _until_rejoined(facts: Facts, claim: Claim, fault: Times) -> Times:
    # An outage concerns all nodes, and must not wait for one that has nothing to do with the fault.
    away = NEVER if claim.harm in LATE else _away(facts, claim)
    return fault.extended(REJOIN_S + facts.configuration.timeout_s, facts.at_work() | away)


def _until_recovered(facts: Facts, fault: Times) -> Times:
    return fault.extended(RECOVERY_S + 2 * facts.configuration.timeout_s, facts.at_work())


def _until_cleanup(facts: Facts, answers: Times, fault: Fault) -> Times:
    return between(answers.begins, (facts.cleanups - facts.times(fault)).ends) & answers.extended(ADMINISTRATOR_S)


def _unfenced(facts: Facts, claim: Claim, fault: Times) -> Times:
    """Return `fault` if no fencing protects the claim. Fencing from a disk protects no address."""
    if not facts.configuration.has_fencing:
        return fault
    return fault.touching(_on_nodes(facts, claim, Seen.NO_DISK_ACCESS)) if claim.harm is Harm.TWO_HOLDERS else NEVER


def _no_arp(facts: Facts, claim: Claim) -> Times:
    return facts.cut(*claim.nodes, Fault.LAN_CUT) | _on_nodes(facts, claim, Fault.NO_CARRIER, Fault.FROZEN)


def _split(facts: Facts, claim: Claim) -> Times:
    """Return when each of two nodes could take the other for dead. A holder that answers ARP is never taken for dead."""
    silence = facts.outlasting(_away(_as_peers_see_it(facts), claim))
    if claim.harm is Harm.TWO_HOLDERS:
        silence = _no_arp(facts, claim).touching(silence.extended(REJOIN_S))
    return _unfenced(facts, claim, silence)


def _taken_from_heard_holder(facts: Facts, claim: Claim) -> Times:
    """Return the overlaps that began when a node added the address although the holder would have answered its probes."""
    configuration = facts.configuration
    if claim.role.resource in configuration.routed_addresses | configuration.announced_addresses:
        return NEVER
    no_network = facts.cut(*claim.nodes, Fault.LAN_CUT) | union(facts.dark(claim.role, node) for node in claim.nodes)
    found = []
    for node, holder in (claim.nodes, claim.nodes[::-1]):
        unheard = no_network | facts.times(Fault.FROZEN, node=holder)
        found.append(facts.starts(claim.role, node) - unheard.extended(PROBES_S))
    return claim.seen.touching(union(found)) if claim.role.resource not in configuration.second_addresses else NEVER


@excuses(*DOUBLED)
def split_brain(facts: Facts, claim: Claim) -> Times:
    split = _split(facts, claim)
    if not (facts.configuration.serves_alone or facts.configuration.ignores_quorum):
        split &= facts.times(Fault.FORCED_QUORUM)
    if claim.harm is Harm.TWO_HOLDERS:
        heard = facts.cut(*claim.nodes, Fault.ONE_WAY) - facts.times(Fault.PACKET_LOSS, Fault.NO_CARRIER, Fault.FROZEN)
        unnoticed = split.extended(ANNOUNCED_S, _no_arp(facts, claim)) - (claim.seen & heard).after(ANNOUNCED_S)
        return unnoticed - _taken_from_heard_holder(facts, claim)
    return _until_rejoined(facts, claim, split)


@excuses(Harm.TWO_HOLDERS)
def deaf_holder(facts: Facts, claim: Claim) -> Times:
    """Return when one node heard no peer, while the other heard it and had a majority, and until the next announcement."""
    found = []
    for deaf, peer in (claim.nodes, claim.nodes[::-1]) if facts.configuration.ignores_quorum else ():
        majorities = (members for members in facts.partitions if peer in members and 2 * len(members) > len(facts.nodes))
        has_majority = union(facts.together(*members) for members in majorities)
        found.append(facts.times(Fault.ONE_WAY, node=deaf, subject=peer) & facts.alone(deaf) & has_majority)
    return _unfenced(facts, claim, union(found).extended(ANNOUNCED_S))


@excuses(*DOUBLED)
def frozen_host(facts: Facts, claim: Claim) -> Times:
    frozen = _unfenced(facts, claim, _on_nodes(facts, claim, Fault.FROZEN) & facts.outlasting(_away(facts, claim)))
    if facts.is_address(claim.role):
        return frozen.extended(2.65 + facts.configuration.timeout_s) - _taken_from_heard_holder(facts, claim)
    resumed = {node: facts.times(Fault.FROZEN, node=node).touching(frozen).extended(REJOIN_S) for node in claim.nodes}
    stale_starts = union(facts.starts(claim.role, node) & times for node, times in resumed.items())
    return frozen.extended(2.65 + facts.configuration.timeout_s, facts.at_work()) - claim.seen.touching(stale_starts)


def _kernel_lease_s(facts: Facts) -> float:
    """Return how long an address stays up if no keeper removes it."""
    return max(1.8 + facts.configuration.timeout_s, DEFAULT_LIFETIME_S + EXPIRY_S)


@excuses(Harm.TWO_HOLDERS)
def minority_holder(facts: Facts, claim: Claim) -> Times:
    lease_s = 0.05 if facts.configuration.has_third_vote else 0.35 + facts.configuration.timeout_s
    kernel_s = _kernel_lease_s(facts)
    no_keeper = _on_nodes(facts, claim, Fault.HUNG, Fault.DEAD, subject="keeper").extended(kernel_s)
    overlap = claim.seen.first(lease_s) | claim.seen.touching(no_keeper).first(kernel_s)
    return overlap.touching(_split(facts, claim).extended(1)) - _taken_from_heard_holder(facts, claim)


@excuses(Harm.TWO_COPIES)
def slow_stop(facts: Facts, claim: Claim) -> Times:
    """Return the time after the first half second in which a lost node's agents worked, if a stop was part of that work.

    A stop waits for the call before it, and the trace may end in between. So the node's last call counts too.
    """
    found = []
    for node in claim.nodes:
        calls = facts.trace.entries(Seen.CALL, node=node)
        stops = times_of([call for call in calls if call.action in STOPS[True]] + calls[-1:])
        work = times_of(calls).bridged(0.2 + facts.configuration.lag_s).touching(stops)
        found.append(work.touching(facts.outlasting(~facts.in_quorum(node)).extended(1)).after(QUICK_STOP_S))
    return _unfenced(facts, claim, union(found).extended(1, facts.at_work()))


@excuses(Harm.TWO_COPIES)
def no_manager(facts: Facts, claim: Claim) -> Times:
    stalled = _on_nodes(facts, claim, Fault.HUNG, Fault.DEAD, subject="manager") | _on_nodes(facts, claim, Fault.BAD_DISK)
    no_engine = _on_nodes(facts, claim, Fault.HUNG, Fault.DEAD, subject="engine") | _on_nodes(facts, claim, Fault.FROZEN)
    stalled = (stalled | no_engine.touching(stalled)) - _on_nodes(facts, claim, Fault.POWER_OFF)
    return _until_recovered(facts, stalled & _split(facts, claim))


@excuses(Harm.TWO_COPIES)
def manager_hangs_again(facts: Facts, claim: Claim) -> Times:
    found = []
    for node in claim.nodes:
        overdue = facts.times(Fault.HUNG, node=node, subject="manager").after(HUNG_MANAGER_S - 1)
        found.append(overdue.touching(Times((end_s, end_s + REPLACEMENT_INTERVAL_S) for end_s in overdue.ends)))
    return _until_recovered(facts, _unfenced(facts, claim, union(found)))


@excuses(Harm.TWO_COPIES)
def fenced_from_the_disk(facts: Facts, claim: Claim) -> Times:
    return _on_nodes(facts, claim, Seen.NO_DISK_ACCESS)


@excuses(*DOUBLED, *UNSERVED)
def split_in_maintenance(facts: Facts, claim: Claim) -> Times:
    roles = facts.related(claim.role)
    missed = union(facts.maybe_unmanaged(roles, node) - facts.in_quorum(node) for node in claim.nodes)
    unmanaged = union(facts.maybe_unmanaged(roles, node) for node in claim.nodes)
    absent = missed if claim.harm in UNSERVED else _split(facts, claim)
    return _until_rejoined(facts, claim, _unfenced(facts, claim, between((unmanaged & absent).begins, unmanaged.ends)))


@excuses(*DOUBLED, *OUT_OF_ORDER, *MISPLACED, Harm.NEEDLESS_STOP, Harm.NEEDLESS_FENCING, Harm.OLD_DATA)
def lying_fence_device(facts: Facts, claim: Claim) -> Times:
    return _until_rejoined(facts, claim, _on_nodes(facts, claim, Fault.FALSE_FENCING))


@excuses(Harm.TWO_COPIES, *OUT_OF_ORDER, *MISPLACED)
def lying_agent(facts: Facts, claim: Claim) -> Times:
    hidden = []
    for role, node in product(facts.related(claim.role), claim.nodes):
        lies = facts.found_stopped(role.resource, node) & facts.times(Fault.LYING_AGENT, node=node, subject=role.resource)
        unknown = _until_recovered(facts, _until_cleanup(facts, lies, Fault.LYING_AGENT))
        hidden.append(facts.active(role, node).touching(lies) & unknown)
    return union(hidden)


@excuses(Harm.TWO_HOLDERS, *OUT_OF_ORDER, *LATE, Harm.DRAWN_AWAY)
def address_added_by_hand(facts: Facts, claim: Claim) -> Times:
    return _until_rejoined(facts, claim, _of_related(facts, claim, Fault.ADDED_BY_HAND, Fault.FOREIGN_HOLDER))


@excuses(Harm.TWO_COPIES, *OUT_OF_ORDER, *LATE)
def failed_operation(facts: Facts, claim: Claim) -> Times:
    roles = facts.related(claim.role)

    def failed(node: str, action: str) -> Times:
        return _until_cleanup(facts, union(facts.failures(role.resource, node, action) for role in roles), Fault.BAD_AGENT)

    places = facts.nodes if claim.harm in MISPLACED else claim.nodes
    blocked = _unfenced(facts, claim, union(failed(node, "stop") for node in places))
    if claim.harm in MISPLACED:
        return _until_recovered(facts, blocked)
    if claim.harm not in UNSERVED:
        return _until_recovered(facts, between((blocked & _away(facts, claim)).begins, blocked.ends))
    usable = union(facts.in_quorum(node) - failed(node, "start") - facts.maybe_banned(roles, node) for node in claim.nodes)
    return _until_recovered(facts, blocked | (union(failed(node, "start") for node in claim.nodes) - usable))


@excuses(Harm.EARLY_START)
def unnoticed_crash(facts: Facts, claim: Claim) -> Times:
    return _of_related(facts, claim, Fault.CRASH).extended(MONITOR_S)


@excuses(Harm.EARLY_START)
def crash_before_a_promotion(facts: Facts, claim: Claim) -> Times:
    """Return each demotion of the old primary during which the replica crashed, with the stop and the moment after it."""
    calls = [call for call in facts.trace.entries(Seen.CALL, subject=claim.role.resource) if call.action in STOPS[True]]
    crashes = _on_nodes(facts, claim, Fault.CRASH, subject=claim.role.resource)
    crashes &= times_of([call for call in calls if call.action == "demote"])
    return times_of(calls).extended(MARGIN_S).touching(crashes) if claim.role.is_primary else NEVER


@excuses(Harm.NEEDLESS_STOP, *LATE)
def crash_during_a_loss(facts: Facts, claim: Claim) -> Times:
    """Return when quorum needed the vote of an engine that had restarted while a node was missing, until all were back."""
    if not (facts.configuration.has_minority_quorum and facts.configuration.waits_for_all):
        return NEVER
    found = []
    for node in facts.nodes:
        crashes = facts.times(Fault.DEAD, node=node, subject="engine") - facts.before_boot
        others = [each for each in facts.nodes if each != node]
        unmet = crashes.extended(JOIN_S) - facts.engines.together(*others)
        voteless = between(unmet.begins, facts.engines.together(*facts.nodes).after(JOIN_S).begins)
        found.append(voteless - union(facts.may_have_quorum(*members) for members in facts.partitions if node not in members))
    return _until_recovered(facts, union(found))


@excuses(Harm.NEEDLESS_STOP)
def slow_restart_of_an_engine(facts: Facts, claim: Claim) -> Times:
    """Return when the node's engine was still away, and only the time to stop was left of its peers' timeout."""
    (node,) = claim.nodes
    dead, silence = facts.times(Fault.DEAD, node=node, subject="engine") - facts.before_boot, facts.engines.alone(node)
    blips = silence - silence.touching(facts.outlasting(silence) & instants(dead.begins))
    overdue = dead.after(ENGINE_GRACE_S) & (dead | blips).after(facts.configuration.silence_s - STOP_RESERVE_S)
    return overdue.extended(MARGIN_S, facts.at_work()) if facts.configuration.serves_alone else NEVER


@excuses(Harm.NEEDLESS_STOP)
def third_vote_after_a_blip(facts: Facts, claim: Claim) -> Times:
    """Return the time from the end of a long blip until the peer is back, and the time that the node's stops take."""
    if not facts.configuration.has_third_vote:
        return NEVER
    alone = facts.alone(*claim.nodes)
    blips = ((alone & _on_nodes(facts, claim, Fault.NO_THIRD_VOTE)) | facts.all_frozen).after(THIRD_VOTE_BLIP_S)
    return between((instants(blips.ends) & alone).begins, alone.ends).extended(MARGIN_S, facts.at_work())


@excuses(*UNSERVED)
def split_beside_a_witness(facts: Facts, claim: Claim) -> Times:
    """Return the second timeout of a split in which the witness heard both nodes, and the loser had one of the roles."""
    configuration = facts.configuration
    if not configuration.witness or configuration.has_fencing or all(map(facts.is_address, facts.related(claim.role))):
        return NEVER
    found = []
    for loser, winner in permutations(facts.workers, 2):
        heard = facts.together(loser, configuration.witness) & facts.together(winner, configuration.witness)
        split = (heard - facts.together(loser, winner)).touching(facts.active(claim.role, loser) - facts.in_quorum(loser))
        found.append(instants(split.begins).extended(2 * configuration.timeout_s + TAKEOVER_S + MARGIN_S, facts.at_work()))
    return union(found)


@remembered
def _in_doubt_after_pause(facts: Facts, node: str) -> Times:
    """Return when the node had resumed from a pause of all hosts, still heard no quorum, and could wait no longer."""
    tolerated_s = facts.configuration.silence_s
    pauses = facts.times(Fault.FROZEN, node=node).touching(facts.all_frozen)
    silence = facts.alone(node) | ~facts.in_quorum(node)
    found = []
    for longest_pause_s, wait_s in ((NOTICED_PAUSE_S, STEP_DOWN_S), (MEMBERSHIP_LEASE_S, MEMBERSHIP_LEASE_S)):
        short = pauses - pauses.touching(pauses.after(tolerated_s + longest_pause_s))
        found.append(silence.touching(short).after(tolerated_s + wait_s) - pauses)
    return union(found)


@remembered
def _given_up_in_pause(facts: Facts, node: str) -> Times:
    """Return when the node was still paused, while the timeout of a peer whose own pause had been short ran out."""
    tolerated_s, found = facts.configuration.silence_s, []
    for peer in facts.nodes:
        pauses = facts.times(Fault.FROZEN, node=peer).touching(facts.all_frozen)
        short = pauses - pauses.touching(pauses.after(tolerated_s + NOTICED_PAUSE_S))
        found.append(facts.times(Fault.FROZEN, node=node).touching(short).after(tolerated_s) - pauses)
    return union(found)


@excuses(Harm.NEEDLESS_STOP, Harm.NEEDLESS_FENCING)
def staggered_pause(facts: Facts, claim: Claim) -> Times:
    (node,) = claim.nodes
    doubt = _in_doubt_after_pause(facts, node) if claim.harm is Harm.NEEDLESS_STOP else NEVER
    return _until_rejoined(facts, claim, doubt | _given_up_in_pause(facts, node))


@excuses(Harm.NEEDLESS_STOP)
def restart_beside_a_silent_peer(facts: Facts, claim: Claim) -> Times:
    (node,) = claim.nodes
    dead = {daemon: facts.times(Fault.DEAD, node=node, subject=daemon) for daemon in ("engine", "keeper")}
    killed = (dead["engine"] & dead["keeper"]) - facts.before_boot
    unheard = instants(killed.ends).extended(JOIN_S) - facts.engines.together(*facts.nodes)
    waiting = between(unheard.begins, facts.engines.together(*facts.nodes).begins)
    return waiting.extended(MARGIN_S, facts.at_work()) if facts.configuration.waits_for_all else NEVER


@excuses(Harm.OLD_DATA)
def old_data(facts: Facts, claim: Claim) -> Times:
    configuration, (node,) = facts.configuration, claim.nodes
    behind = outdated(facts, claim.role, node)
    never_waits = configuration.serves_alone and not configuration.waits_for_all
    if configuration.has_third_vote or configuration.witness or configuration.ignores_quorum or never_waits:
        return behind
    met, reboots = facts.engines.together(*facts.nodes), facts.reboots(node)
    stayed_up = between(met.begins, reboots.begins)
    ran_alone = facts.outlasting(facts.engines.alone(node)) & facts.ready(claim.role, node).extended(INSTANT_S)
    went_down_serving = between((instants(reboots.begins) & ran_alone).begins, met.begins)
    in_split_pair = stayed_up | went_down_serving if configuration.serves_alone else NEVER
    return behind & (in_split_pair | facts.times(Fault.FORCED_QUORUM))


@excuses(*OUT_OF_ORDER, Harm.FORBIDDEN_START, Harm.NEEDLESS_STOP)
def address_goes_first(facts: Facts, claim: Claim) -> Times:
    needed = [order.first for order in facts.configuration.orders if order.then == claim.role]
    if not any(map(facts.is_address, needed if claim.harm is Harm.EARLY_START else [claim.role])):
        return NEVER
    # The kernel removes an address whose lease has ended in a pause, even if no other node could take over.
    expired = facts.all_frozen.after(max(LEASE_S, facts.configuration.silence_s))
    expired = _on_nodes(facts, claim, Fault.FROZEN).touching(expired).extended(EXPIRY_S)
    if claim.harm is Harm.NEEDLESS_STOP:
        return expired
    deleted = union(_on_nodes(facts, claim, Fault.CRASH, subject=address) for address in facts.configuration.addresses)
    taken = lost(facts, *claim.nodes) | expired | deleted | facts.doubled(claim.role)
    taken |= _in_doubt_after_pause(facts, *claim.nodes) | _given_up_in_pause(facts, *claim.nodes)
    return _until_rejoined(facts, claim, taken)


@excuses(Harm.FORBIDDEN_START, Harm.BANNED)
def ban_without_quorum(facts: Facts, claim: Claim) -> Times:
    found = []
    for setting in bans(claim.role, *claim.nodes):
        commands = facts.trace.entries(Seen.COMMAND, subject=setting)
        lifted = [each for each in commands if facts.may_merge_undo(each)]
        resolved = [each for each in commands if each not in lifted and each.exit_code == SUCCESS]
        for ban in lifted:
            arrivals_s = (facts.arrival_s(each, *claim.nodes) for each in resolved if each.begin_s > ban.begin_s)
            found.append(between([ban.begin_s], arrivals_s))
    return union(found)


@excuses(Harm.NEEDLESS_FENCING)
def pause_beyond_the_watchdog(facts: Facts, claim: Claim) -> Times:
    paused = _on_nodes(facts, claim, Fault.FROZEN).after(WATCHDOG_S - 3 * INSTANT_S)  # A reset is judged two instants early.
    return paused.extended(INSTANT_S) if facts.configuration.has_watchdogs else NEVER


@excuses(Harm.REPEATED)
def lost_result(facts: Facts, claim: Claim) -> Times:
    absent = facts.outlasting(_away(facts, claim)) | (_on_nodes(facts, claim, Fault.DEAD) - facts.before_boot)
    return _until_rejoined(facts, claim, absent)


@excuses(Harm.REPEATED)
def interrupted_migration(facts: Facts, claim: Claim) -> Times:
    resource, (source,) = claim.role.resource, claim.nodes
    migrations = times_of([call for call in facts.calls[resource, source] if call.action == "migrate_to"])
    probes = union(facts.found_stopped(resource, node) for node in facts.nodes if node != source)
    return migrations & _until_recovered(facts, probes & _until_recovered(facts, migrations))


@excuses(*UNSERVED)
def filtered_clients(facts: Facts, claim: Claim) -> Times:
    cuts = [facts.times(Fault.LAN_CUT, node=node, subject="client") & facts.in_quorum(node) for node in facts.nodes]
    return _until_recovered(facts, union(cuts)) if any(map(facts.is_address, facts.related(claim.role))) else NEVER


@excuses(*LATE)
def returning_carrier(facts: Facts, claim: Claim) -> Times:
    unplugged = [facts.times(Fault.NO_CARRIER, node=node) for node in facts.nodes]
    return _until_recovered(facts, union(each.extended(35) - each for each in unplugged) - facts.together(*facts.nodes))


@excuses(*LATE)
def slow_member(facts: Facts, claim: Claim) -> Times:
    hung = union(facts.times(Fault.HUNG, node=node, subject="manager").first(HUNG_MANAGER_S) for node in facts.nodes)
    # Nobody waits for a write that fails at once, or for the disk of a host that is no member.
    slow_disks = union(facts.times(Fault.BAD_DISK, node=node, subject="") & facts.in_quorum(node) for node in facts.workers)
    slow = _until_recovered(facts, hung | facts.times(Fault.OVERLOAD)) | slow_disks.extended(MARGIN_S, facts.at_work())
    # A slow member only prolongs a recovery that something else has made necessary.
    begun = recovering(facts, claim.role, claim.nodes, instants(claim.applies.begins))
    return between((begun & slow).begins, slow.ends)


@excuses(*LATE)
def unseen_node(facts: Facts, claim: Claim) -> Times:
    dead = [facts.times(Fault.DEAD, node=node) - facts.before_boot for node in facts.nodes]
    waiting = union(each.extended(20) - each for each in dead) - facts.together(*facts.nodes)
    has_service = not all(map(facts.is_address, facts.related(claim.role)))
    must_wait = facts.configuration.has_fencing or (facts.configuration.serves_alone and has_service)
    return _until_recovered(facts, waiting) if must_wait else NEVER


@excuses(Harm.TWO_HOLDERS)
def two_routed_holders(facts: Facts, claim: Claim) -> Times:
    if claim.role.resource not in facts.configuration.routed_addresses:
        return NEVER
    given_up = _unfenced(facts, claim, facts.outlasting(_away(facts, claim)))
    if facts.configuration.serves_alone:
        return _until_rejoined(facts, claim, given_up)
    no_keeper = _on_nodes(facts, claim, Fault.HUNG, subject="keeper").touching(given_up)
    return claim.seen.touching(no_keeper & _on_nodes(facts, claim, Fault.HUNG, subject="engine")).first(_kernel_lease_s(facts))


@excuses(Harm.MISROUTED, Harm.MISDIRECTED)
def route_on_a_dead_host(facts: Facts, claim: Claim) -> Times:
    """Return each time in which the node was alone, from the moment when its peer took the address beside it.

    A peer without power is an excuse only until the node has asked the provider again.
    """
    is_routed_pair = facts.configuration.serves_alone and claim.role.resource in facts.configuration.routed_addresses
    alone = facts.alone(claim.nodes[0]) if is_routed_pair else NEVER
    known_off = facts.times(Fault.POWER_OFF).after(ROUTE_READ_S + ROUTE_S)
    return _unfenced(facts, claim, between((alone & facts.doubled(claim.role)).begins, alone.ends)) - known_off


def _taken_back_once(facts: Facts, claim: Claim, absences: Callable[[str], Times]) -> Times:
    """Return the node's first move of the route after a peer, which went away beside it, has returned without hearing it."""
    (node,), found = claim.nodes, []
    moves = facts.times(Seen.ROUTE, node=node, subject=claim.role.resource)
    for peer in (each for each in facts.workers if each != node):
        met = facts.engines.together(node, peer)
        unmet = between(absences(peer).touching(met.extended(INSTANT_S)).ends, met.begins)
        for begin_s, end_s in unmet:
            found += (instants(moves.begins) & facts.doubled(claim.role) & Times([(begin_s, end_s)])).begins[:1]
    return instants(found)


@excuses(Harm.CONTESTED_ROUTE)
def unheard_boot(facts: Facts, claim: Claim) -> Times:
    return _taken_back_once(facts, claim, facts.reboots) if facts.configuration.serves_after_lone_boot else NEVER


@excuses(Harm.CONTESTED_ROUTE)
def resumed_holder(facts: Facts, claim: Claim) -> Times:
    def pauses(peer: str) -> Times:
        paused = facts.times(Fault.FROZEN, node=peer) | facts.times(Fault.HUNG, node=peer, subject="keeper")
        return paused.touching(facts.active(claim.role, peer)).touching(facts.outlasting(paused))

    return _taken_back_once(facts, claim, pauses)


@excuses(*LATE, *WRONG_ROUTE)
def failing_device_or_cloud(facts: Facts, claim: Claim) -> Times:
    """Return how long a fault holds things up. A provider's API delays only the route, and OpenStack the takeover itself."""
    found = []
    if claim.harm in LATE:
        blocking = (Fault.BAD_FENCE_DEVICE, Fault.BAD_CLOUD) if facts.configuration.has_cloud else (Fault.BAD_FENCE_DEVICE,)
        found.append(facts.times(*blocking).extended(DEVICE_RETRY_S, facts.at_work()))
    if claim.harm in WRONG_ROUTE:
        found.append(facts.times(Fault.BAD_CLOUD).extended(ROUTE_RETRY_S + ROUTE_S))
    return union(found)


@excuses(Harm.LOST_CHANGE)
def lost_disk(facts: Facts, claim: Claim) -> Times:
    """Return the time before each loss in which the node's changes reached no disk that is still there to be read."""
    readers = [node for node in facts.nodes if facts.times(Seen.READ, node=node) and not facts.times(Fault.LOST_DISK, node=node)]
    contact = union(facts.in_contact(*claim.nodes, reader) for reader in readers)
    unshared = []
    for lost_s in _on_nodes(facts, claim, Fault.LOST_DISK).ends:
        shared_s = max((contact & Times([(0, lost_s)])).after(DELIVERY_S).ends, default=0)
        unshared.append((shared_s - DELIVERY_S, lost_s))
    return Times(unshared)
