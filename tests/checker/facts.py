"""What follows from a trace: where each resource ran, which nodes could hear each other, and what each had been told."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from functools import cached_property, wraps
from itertools import combinations, pairwise
from math import inf

from tests.checker.configuration import Role
from tests.checker.times import INSTANT_S, NEVER, Times, between, instants, union
from tests.checker.trace import Entry, Fault, Seen, Trace, times_of

SUCCESS, NOT_RUNNING, PROMOTED = 0, 7, 8  # OCF exit codes
STARTS = {False: ("start", "migrate_from"), True: ("promote",)}
STOPS = {False: ("stop", "migrate_to"), True: ("demote", "stop")}
"""The actions that begin and end a role, by whether it is the primary role."""

REJOIN_S = 12
"""Nodes that hear each other again are one cluster after this time, even if their link was flapping."""

DELIVERY_S = 0.5
"""A confirmed command governs every connected node after this time."""

JOIN_S = 1
"""A node that was given up has its vote again this long after its engine has started."""

MONITOR_S = 10
"""The longest monitor interval that the rigs configure. A crash can go unnoticed for this long."""

IDLE_MANAGER_S = 1.5
"""The engine asks an idle manager this seldom, so its count of a hang may begin that much earlier."""

CALL_S_MAX = 60
"""The longest timeout of an agent in the rigs. A call that never ends must not suspend the deadlines for ever."""


def remembered(method):
    """Cache the results of a method of `Facts` for as long as its object lives."""

    @wraps(method)
    def look_up(facts, *arguments):
        key = method, arguments
        if key not in facts.results:
            facts.results[key] = method(facts, *arguments)
        return facts.results[key]

    return look_up


class Facts:
    """Answers questions about a trace that no longer changes. Most answers are the times at which something was true."""

    before_boot = Times([(-inf, 1)])
    """The first second of a trace, in which a rig starts the daemons. Their absence is no fault yet."""

    def __init__(self, trace: Trace) -> None:
        self.trace, self.times, self.configuration = trace, trace.times, trace.configuration
        self.nodes = trace.configuration.nodes
        self.workers = tuple(node for node in self.nodes if node != self.configuration.witness)
        """The nodes that can run resources."""
        self.results: dict[object, object] = {}
        self.calls: dict[tuple[str, str], list[Entry]] = defaultdict(list)
        for call in trace.entries(Seen.CALL):
            self.calls[call.subject, call.node].append(call)

    # ---- resources ----

    def is_address(self, role: Role) -> bool:
        return role.resource in self.configuration.addresses

    @remembered
    def active(self, role: Role, node: str) -> Times:
        """Return the times from the beginning of a start to the end of a successful stop."""
        if self.is_address(role):
            return self.times(Seen.ADDRESS, node=node, subject=role.resource)
        ends = self._ends(role, node, STOPS[role.is_primary], SUCCESS) + self._ends(role, node, ("monitor",), NOT_RUNNING)
        return between(self.starts(role, node).begins + self._seen_running(role, node), ends + self._deaths(role, node))

    @remembered
    def ready(self, role: Role, node: str) -> Times:
        """Return the times from the end of a successful start to the beginning of a stop."""
        if self.is_address(role):
            return self.active(role, node)
        stops = [call.begin_s for call in self.calls[role.resource, node] if call.action in STOPS[role.is_primary]]
        # A stop that was queued behind a call begins at the very moment at which that call ends, and must still end the period.
        return between(set(self._seen_running(role, node)) - set(stops), stops + self._deaths(role, node))

    def _seen_running(self, role: Role, node: str) -> list[float]:
        """Return the ends of the successful starts, and of the monitors that found the role."""
        moments_s = self._ends(role, node, STARTS[role.is_primary], SUCCESS)
        for exit_code in (PROMOTED,) if role.is_primary else (PROMOTED, SUCCESS):
            moments_s += self._ends(role, node, ("monitor",), exit_code)
        # A fault can strike at the very moment at which a call ends. The copy is then gone, whatever the call has said.
        return sorted(set(moments_s) - set(self._deaths(role, node)))

    def starts(self, role: Role, node: str) -> Times:
        if self.is_address(role):
            return instants(self.active(role, node).begins) - self.times(Fault.ADDED_BY_HAND, node=node)
        return instants(call.begin_s for call in self.calls[role.resource, node] if call.action in STARTS[role.is_primary])

    @remembered
    def stops(self, role: Role, node: str) -> Times:
        """Return the moments at which the cluster began to take a working copy away."""
        return instants(self.ready(role, node).ends) - instants(self._deaths(role, node))

    @remembered
    def doubled(self, role: Role) -> Times:
        pairs = combinations(self.nodes, 2) if self.configuration.roles[role] else ()
        return union(self.active(role, one) & self.active(role, other) for one, other in pairs)

    def failures(self, resource: str, node: str, *actions: str) -> Times:
        calls = [call for call in self.calls[resource, node] if call.action in actions]
        return instants(call.end_s for call in calls if call.exit_code not in (None, SUCCESS))

    def found_stopped(self, resource: str, node: str) -> Times:
        return instants(call.end_s for call in self.calls[resource, node] if call.exit_code == NOT_RUNNING)

    @remembered
    def related(self, role: Role) -> frozenset[Role]:
        """Return the roles that groups and constraints tie to this one, including itself."""
        ties = [{order.first, order.then} for order in self.configuration.orders]
        ties += map(set, self.configuration.colocations)
        ties += [set(map(Role, names)) & self.configuration.roles.keys() for names in self.configuration.members.values()]
        found = {role}
        while more := [tie for tie in ties if tie & found and tie - found]:
            found.update(*more)
        return frozenset(found)

    @remembered
    def needs(self, role: Role) -> frozenset[Role]:
        """Return the roles without which this one cannot run, including itself and the other role of its resource."""
        configuration = self.configuration
        ties = [(order.then, order.first) for order in configuration.orders] + list(configuration.colocations)
        ties += [(Role(then), Role(first)) for names in configuration.members.values() for first, then in pairwise(names)]
        found = {role}
        while more := {needed for each, needed in ties if each in found and needed in configuration.roles} - found:
            found |= more
        return frozenset(found | {each for each in configuration.roles if each.resource == role.resource})

    def prerequisites(self, role: Role) -> frozenset[Role]:
        """Return `needs`, except that a replica can do without a primary."""
        return self.needs(role) if self.configuration.roles[role] else self.needs(role) - {Role(role.resource, True)}

    def copy_during(self, role: Role, node: str, times: Times) -> Times:
        """Return the whole life of each copy that the node had at one of these times, including the moment of its end."""
        return self.active(role, node).extended(INSTANT_S).touching(times)

    @remembered
    def at_work(self, node: str | None = None) -> Times:
        """Return when an agent was running on the node, or on any node. No deadline counts that time."""
        return _time_taken([call for call in self._awaited_calls if node in (None, call.node)])

    @remembered
    def work_for(self, role: Role, node: str | None = None) -> Times:
        """Return the part of `at_work` that the role has to wait for. That leaves out the agents of unrelated resources."""
        if self.configuration.has_action_limit or role not in self.configuration.roles:
            return self.at_work(node)
        unrelated = {each.resource for each in self.configuration.roles.keys() - self.related(role)}
        return _time_taken([call for call in self._awaited_calls if node in (None, call.node) and call.subject not in unrelated])

    @cached_property
    def _awaited_calls(self) -> list[Entry]:
        """All calls except routine monitors. Nothing waits for those, and a few slow ones would suspend every deadline."""
        routine = {id(call) for calls in self.calls.values() for call in _routine_monitors(calls)}
        return [call for call in self.trace.entries(Seen.CALL, Seen.FENCING) if id(call) not in routine]

    def monitor_interval_s(self, resource: str) -> float:
        """Return for how long a crash of the resource can go unnoticed."""
        return min(self.configuration.monitor_intervals_s.get(resource, MONITOR_S), MONITOR_S)

    def _ends(self, role: Role, node: str, actions: tuple[str, ...], exit_code: int) -> list[float]:
        lies = self.times(Fault.LYING_AGENT, node=node, subject=role.resource) if "monitor" in actions else ()
        calls = self.calls[role.resource, node]
        return [call.end_s for call in calls if call.action in actions and call.exit_code == exit_code and call.end_s not in lies]

    def _deaths(self, role: Role, node: str) -> list[float]:
        return self.times(Fault.POWER_OFF, node=node).begins + self.times(Fault.CRASH, node=node, subject=role.resource).begins

    # ---- nodes ----

    @remembered
    def unwell(self, node: str) -> Times:
        faults = Fault.POWER_OFF, Fault.FROZEN, Fault.HUNG, Fault.DEAD, Seen.NO_DISK_ACCESS
        return self.times(*faults, node=node)

    def unreachable(self, node: str) -> Times:
        """Return when the network kept a client from the node."""
        return self.times(Fault.NO_CARRIER, node=node) | self.times(Fault.LAN_CUT, node=node, subject="client")

    def dark(self, role: Role, node: str) -> Times:
        """Return when the node had no carrier on the interface of this address. A service has no interface."""
        if not self.is_address(role):
            return NEVER
        is_second = role.resource in self.configuration.second_addresses
        return self.times(Fault.NO_SECOND_CARRIER if is_second else Fault.NO_CARRIER, node=node)

    def sick(self, address: Role, node: str) -> Times:
        """Return when a health check that the address follows was made to fail on the node."""
        asks_for_carrier = any(check.endswith("-carrier") for check in self.configuration.checks)
        kinds = (Fault.SICK, Fault.NO_CARRIER) if asks_for_carrier else (Fault.SICK,)
        return self.times(*kinds, node=node) if address.resource in self.configuration.checked_addresses else NEVER

    def reboots(self, node: str) -> Times:
        return self.times(Fault.POWER_OFF, Fault.SHUTDOWN, node=node)

    def crashes(self, node: str, daemon: str) -> Times:
        """Return when the daemon was dead, unless it had gone down with its host or had been stopped."""
        dead = self.times(Fault.DEAD, node=node, subject=daemon)
        return dead - dead.touching(self.before_boot | self.reboots(node).extended(INSTANT_S))

    def resets(self, node: str) -> Times:
        """Return the moments just before the node's watchdog reset it. Otherwise the power cut would be the reset's cause."""
        return instants(at_s - 2 * INSTANT_S for at_s in self.times(Seen.WATCHDOG_RESET, node=node).begins)

    def fencings(self, node: str) -> Times:
        """Return the moments at which a fence agent reported its success against the node."""
        calls = self.trace.entries(Seen.FENCING, node=node)
        return instants(call.end_s for call in calls if call.exit_code in (None, SUCCESS) and call.end_s < inf)

    @cached_property
    def engines(self) -> Facts:
        """What follows about the engines alone, which count votes and silence whatever the other daemons do."""
        return self.without(lambda fault: fault.subject in ("manager", "keeper"))

    @cached_property
    def by_majority(self) -> Facts:
        """What follows about the nodes if only real votes give quorum, whatever no-quorum-policy says."""
        configuration = replace(self.configuration, serves_alone=False, ignores_quorum=False)
        return Facts(Trace(configuration, self.trace.entries(*Fault, *Seen)))

    @cached_property
    def members(self) -> Facts:
        """What follows if a manager's hang counts as a silence only from when that silence would end the membership."""
        hangs = self.trace.entries(Fault.HUNG, subject="manager")
        hangs = [hang for hang in hangs if not times_of([hang]) & self.engines.unwell(hang.node)]
        if not hangs:
            return self
        tolerated_s = max(0, self.configuration.hung_manager_s - IDLE_MANAGER_S - self.configuration.silence_s)
        overdue = [replace(hang, begin_s=hang.begin_s + tolerated_s) for hang in hangs if hang.end_s - hang.begin_s > tolerated_s]
        others = [each for each in self.trace.entries(*Fault, Seen.NO_DISK_ACCESS, Seen.ADDRESS) if each not in hangs]
        return Facts(Trace(self.configuration, others + overdue))

    @remembered
    def alone(self, node: str) -> Times:
        """Return when the node was together with no other."""
        return ~union(self.together(node, peer) for peer in self.nodes if peer != node)

    @remembered
    def cut(self, one: str, other: str, kind: Fault = Fault.CUT) -> Times:
        cuts = self.times(kind, node=one, subject=other) | self.times(kind, node=other, subject=one)
        return cuts | self.times(Fault.PACKET_LOSS)

    @remembered
    def together(self, *nodes: str) -> Times:
        """Return when all of these nodes were well and could hear each other."""
        return ~union([*map(self.unwell, nodes), *(self.cut(*pair) for pair in combinations(nodes, 2))])

    @remembered
    def may_have_quorum(self, *nodes: str) -> Times:
        """Return when these nodes were together, and had enough votes."""
        if 2 * len(nodes) > len(self.nodes):
            return self.together(*nodes)
        if self.configuration.serves_alone or self.configuration.has_third_vote:
            return self.together(*nodes) - self.times(Fault.NO_CARRIER, Fault.NO_THIRD_VOTE, node=nodes[0])
        return NEVER

    @cached_property
    def partitions(self) -> dict[tuple[str, ...], Times]:
        """For each set of nodes, when it had quorum and no other node could have taken the place of a member."""
        return {members: times and times - self._overlapping(members) for members, times in self._unchallenged.items()}

    def _overlapping(self, members: tuple[str, ...]) -> Times:
        """Return when another majority shared only some of these nodes. From five nodes on, it may share a single one."""
        rivals = (each for each in combinations(self.nodes, len(members)) if len(set(each) - set(members)) > 1)
        return union(self.may_have_quorum(*each) for each in rivals)

    def settled_overlap(self, node: str) -> Times:
        """Return when two overlapping majorities gave the node no reason to stop: it was in both, or they had chosen a side."""
        own = {members: times for members, times in self._unchallenged.items() if node in members and times}
        shared = union(own[one] & own[other] for one, other in combinations(own, 2) if len(set(one) & set(other)) == 1)
        contested = union(own.values()) - self.in_quorum(node)
        return contested & (shared | contested.after(self.configuration.timeout_s + JOIN_S))

    @cached_property
    def _unchallenged(self) -> dict[tuple[str, ...], Times]:
        """For each set of nodes, when it had quorum and no single outsider could have taken the place of a member."""
        found = {}
        for members in (each for size in range(len(self.nodes)) for each in combinations(self.nodes, size + 1)):
            times = self.may_have_quorum(*members)
            for outsider in set(self.nodes) - set(members) if times else ():
                for others in combinations(members, len(members) - 1):
                    times -= self._rival(outsider, others, members)
            found[members] = times
        return found

    def _rival(self, outsider: str, others: tuple[str, ...], members: tuple[str, ...]) -> Times:
        """Return when `outsider` and `others` could have had the quorum instead of `members`."""
        if not others:
            return self.may_have_quorum(outsider) - self.waits_since_boot(outsider)
        if others == (self.configuration.witness,):
            return self.together(outsider, *others) - self._keeps_witness(members[0], outsider)
        return self.together(outsider, *others)

    def waits_since_boot(self, node: str) -> Times:
        """Return when the node had gone down beside its peers, and had not met them since. It then has no quorum by itself."""
        if not self.configuration.waits_for_all:
            return NEVER
        met = self.together(*self.nodes)
        left = instants(self.reboots(node).begins) & met.after(REJOIN_S).extended(INSTANT_S)
        given_up = between(left.begins, met.begins) - met
        return given_up - self.times(Fault.FORCED_QUORUM)

    def _keeps_witness(self, node: str, peer: str) -> Times:
        """Return when the witness heard both nodes of a split, and had to stay with this one, which alone held addresses."""
        witness, addresses = self.configuration.witness, list(map(Role, self.configuration.addresses))
        contest = (self.together(node, witness) & self.together(peer, witness)) - self.together(node, peer)
        holds = union(self.active(each, node) for each in addresses) - union(self.active(each, peer) for each in addresses)
        settled = (holds - self.unreachable(node)).after(JOIN_S) & self.together(node, witness).after(REJOIN_S)
        return between((instants(contest.begins) & settled).begins, contest.ends + self.unreachable(node).begins)

    @remembered
    def in_quorum(self, node: str) -> Times:
        return union(times for members, times in self.partitions.items() if node in members)

    @remembered
    def awaits_vote(self, node: str) -> Times:
        """Return when the node's quorum depended on a vote that it could not have yet, such as that of a starting peer."""
        voting = [
            self.may_have_quorum(*members) - union(self._joining(peer) for peer in members if peer != node)
            for members in self.partitions
            if node in members
        ]
        return (self.in_quorum(node) - union(voting)) | self._third_vote_lost_unasked(node)

    def _third_vote_lost_unasked(self, node: str) -> Times:
        """Return when a lone node still reached the third vote, but lost it or got a rival before it could ask for it."""
        reached = self.partitions[node,]
        # Any contact starts the timeout again, so earlier silences do not bring the request forward.
        unasked = reached - reached.touching(self.alone(node).after(self.configuration.silence_s, self.all_frozen))
        return unasked.extended(INSTANT_S).touching(self.alone(node) - reached) & unasked

    @remembered
    def _joining(self, node: str) -> Times:
        given_up = self.outlasting(self.times(Fault.DEAD, node=node, subject="engine") - self.before_boot)
        return instants(given_up.ends).extended(JOIN_S)

    def outlasting(self, silence: Times, at_least_s: float = 0) -> Times:
        """Return the part of each silence that exceeds the tolerated one. A second of contact does not end a silence.

        Nobody can miss a node or take over from it while all hosts are paused, so that time does not count.
        """
        return silence.bridged(1).after(max(self.configuration.silence_s, at_least_s), self.all_frozen)

    @cached_property
    def all_frozen(self) -> Times:
        return ~union(~self.times(Fault.FROZEN, node=node) for node in self.nodes)

    def without(self, is_ignored: Callable[[Entry], bool]) -> Facts:
        """Return what follows about the nodes from the other faults alone."""
        faults = self.trace.entries(*Fault, Seen.NO_DISK_ACCESS)
        return Facts(Trace(self.configuration, [fault for fault in faults if not is_ignored(fault)]))

    # ---- commands ----

    def in_contact(self, sender: str, node: str) -> Times:
        """Return when changes that were made on `sender` must have reached `node` without a merge."""
        contact = self.together(node, sender) & self.in_quorum(node)
        contact -= self.times(Fault.BAD_DISK, node=node) | self.times(Fault.BAD_DISK, node=sender)
        return contact - (~contact - self.before_boot).extended(REJOIN_S)

    def arrival_s(self, command: Entry, node: str) -> float:
        """Return the time by which `node` must know of a command that was typed on any node."""
        if node == command.node:
            return command.end_s
        contact = self.in_contact(command.node, node) & Times([(command.end_s, inf)])
        return min(contact.after(DELIVERY_S).begins, default=inf)

    @remembered
    def maybe(self, setting: str, node: str, action: str = "on") -> Times:
        """Return when the setting may have been on for this node: from each command until a later one surely undid it."""
        commands = [each for each in self.trace.entries(Seen.COMMAND, subject=setting) if self._may_have_acted(each)]
        undoing = [each for each in commands if each.action != action and each.exit_code == SUCCESS]
        periods = []
        if action == "off":
            commands += self._fresh_configurations
            periods.append((-inf, min((self.arrival_s(each, node) for each in undoing), default=inf)))
        for command in (each for each in commands if each.action == action):
            later = [each for each in undoing if self._follows(each, command)]
            periods.append((command.begin_s, min((self.arrival_s(each, node) for each in later), default=inf)))
        return Times(periods)

    @cached_property
    def _fresh_configurations(self) -> list[Entry]:
        """Return the commands that created a resource again after every disk was lost. In a new CIB, all settings are off."""
        creations = [each for each in self.trace.entries(Seen.COMMAND) if each.subject.startswith("create ")]
        creations = [each for each in creations if each.exit_code == SUCCESS]
        losses = [self.times(Fault.LOST_DISK, node=node).begins for node in self.workers]
        return [
            replace(again, action="off")
            for first, again in combinations(creations, 2)
            if first.subject == again.subject
            and all(any(first.begin_s < at_s < again.begin_s for at_s in each) for each in losses)
        ]

    def _follows(self, later: Entry, command: Entry) -> bool:
        """Return True if `later` surely took effect after `command`. A node applies its own commands in their order."""
        if later.node == command.node:
            return command.begin_s < later.begin_s
        agreements = self.times(Seen.AGREED, node=command.node) & self.times(Seen.AGREED, node=later.node)
        if any(command.end_s <= at_s <= later.begin_s for at_s in agreements.begins):
            return True
        return self.arrival_s(command, later.node) <= later.begin_s

    def may_merge_undo(self, command: Entry, role: Role) -> bool:
        """Return True for a ban or standby without quorum that hits the other side, or if that side has banned the role too."""
        if not _is_exclusion(command) or command.begin_s in self.in_quorum(command.node):
            return False
        apart = {node: (~self.in_contact(command.node, node)).touching(times_of([command])) for node in self.nodes}
        apart[command.node] = NEVER
        target = command.subject.split()[-1]
        others = {ban for each in self.related(role) for node in self.nodes if node != target for ban in bans(each, node)}
        rivals = [each for each in self.trace.entries(Seen.COMMAND) if _is_exclusion(each) and each.subject in others]
        return bool(apart[target]) or any(each.begin_s in apart[each.node] for each in rivals)

    def _may_have_acted(self, command: Entry) -> bool:
        """Return False only if no manager was there to hear the command. One that failed in another way may still take effect."""
        no_manager = self.times(Fault.DEAD, node=command.node, subject="manager")
        return command.exit_code == SUCCESS or bool(times_of([command]) - no_manager)

    def surely(self, setting: str, node: str) -> Times:
        return (~self.maybe(setting, node, "off")).after(DELIVERY_S + self.configuration.lag_s)

    @remembered
    def maybe_unmanaged(self, roles: frozenset[Role], node: str) -> Times:
        """Return when maintenance may have kept `node` from acting. That of a member without these roles does not count."""
        found = [self.maybe(f"maintenance {owner}", node) for owner in ("cluster", node, *(role.resource for role in roles))]
        for peer in self.nodes:
            maintained = self.maybe(f"maintenance {peer}", node)
            had_role = union(self.active(role, peer) for role in roles).extended(REJOIN_S)
            found.append(between((maintained & had_role).begins, maintained.ends))
            found.append(maintained & (~self.in_quorum(peer)).extended(REJOIN_S))
        return union(found)

    def maybe_banned(self, roles: frozenset[Role], node: str) -> Times:
        return self.maybe_excluded(roles, node) | self.maybe_disabled(roles, node)

    @remembered
    def maybe_excluded(self, roles: frozenset[Role], node: str) -> Times:
        """Return when a ban, a standby, a failed check or a shutdown may have kept one of the roles off this node."""
        settings = [f"standby {node}", *(f"ban {role} {node}" for role in roles)]
        failing = [self.sick(role, node) for role in roles if self.configuration.checked_addresses.get(role.resource)]
        banned = union(self.maybe(setting, node) for setting in settings) | union(failing).extended(MONITOR_S)
        return banned | self.times(Fault.SHUTDOWN, node=node)

    @remembered
    def maybe_disabled(self, roles: frozenset[Role], node: str) -> Times:
        """Return when the node may have known that one of the roles was told to stop."""
        return union(self.maybe(f"target-role {role.resource}", node) for role in roles)

    @cached_property
    def cleanups(self) -> Times:
        return times_of([command for command in self.trace.entries(Seen.COMMAND) if command.action == "cleanup"])


def _time_taken(calls: list[Entry]) -> Times:
    return Times((call.begin_s, min(call.end_s, call.begin_s + CALL_S_MAX)) for call in calls)


def _routine_monitors(calls: list[Entry]) -> list[Entry]:
    """Return those successful monitors of one copy that lie between two others."""
    is_healthy = [call.action == "monitor" and call.exit_code in (SUCCESS, PROMOTED) for call in calls]
    return [calls[index] for index in range(1, len(calls) - 1) if all(is_healthy[index - 1 : index + 2])]


def _is_exclusion(command: Entry) -> bool:
    return command.action == "on" and command.subject.startswith(("standby ", "ban "))


def bans(role: Role, node: str) -> list[str]:
    """Return the settings that keep a role off a node."""
    return [f"standby {node}", f"target-role {role.resource}", f"ban {role} {node}"]
