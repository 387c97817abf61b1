"""How long a cluster may take to react. These are the times of docs/guarantees.md, and agents' time comes on top.

A fault in a calm cluster is held to the published failover time of its set-up. Only faults that overlap get the generous bound.
"""

from __future__ import annotations

from tests.checker.configuration import Role
from tests.checker.facts import IDLE_MANAGER_S, MONITOR_S, Facts, remembered
from tests.checker.times import ALWAYS, INSTANT_S, Times, between, instants, union
from tests.checker.trace import Entry, Fault, Seen, times_of

RECOVERY_S = 12
"""In a storm, a service is back this long after the last fault or command, plus two timeouts."""

MARGIN_S = 0.75
"""What any reaction may take for its messages and plans. A third of it is the interval at which a simulated client asks."""

FAST_TIMEOUT_S, FAST_FAILOVER_S = 1.5, 0.5
"""An address of a fast cluster fails over in the second time, until a silence has raised the timeout towards the first."""

TAKEOVER_S = 1.1
"""Without fencing, a service waits this much longer than the timeout for the old holder to stop (protocol.md)."""

FAST_FENCING_S = 3.5
THIRD_VOTE_S = 2.25
"""The winner of the third vote waits for one lease of the loser, and for half a second after its vote has begun."""

DAEMON_S = 2.5
"""A host whose daemon hangs or dies still answers pings and ARP, so the others wait this much longer, until its lease ends."""

ADDRESS_LEASE_S = 6
"""With a short timeout, the address's default lease of 5 s outlasts that wait. The kernel and the probes need the rest.

That applies only if the keeper is out too. Otherwise the keeper removes the address itself.
"""

FAST_ANNOUNCED_S, ANNOUNCED_S = 7, 12
"""No probe finds the holder of an address that BGP announces, so a takeover without fencing waits for the old lease."""

MANAGER_RESTART_S = 5
"""A node stays a member for at least this long without its manager (protocol.md)."""

REPAIR_S = 2
"""The nodes agree on the membership within this time after a repair."""

LINKS = Fault.NO_CARRIER, Fault.NO_SECOND_CARRIER
CUTS = Fault.CUT, Fault.LAN_CUT, Fault.ONE_WAY
STOPPING_NOTHING = Fault.BAD_FENCE_DEVICE, Fault.FORCED_QUORUM
"""Faults that may delay a recovery, but make none necessary."""
AFTERMATH = Fault.POWER_OFF, Fault.DEAD, Fault.NO_SECOND_CARRIER
"""The faults that a fencing or a shutdown brings with it."""


def recovering(facts: Facts, role: Role, nodes: tuple[str, ...], news: Times, wrong: Times, stops: Times) -> Times:
    """Return when the cluster could still be reacting to something that concerned the role, or its copies on `nodes`.

    Commands about the role, trouble on its host and further `news` start the clock. Other faults and repairs only postpone a
    deadline that is running, so a bystander's fault never excuses an outage by itself. A host with a replica is a bystander.

    The reaction is over once nothing is `wrong` and the trouble has ended, even if a storm goes on elsewhere. After that, only
    one of the justified `stops` can resume it.
    """
    related, is_exclusive = facts.related(role), facts.configuration.roles
    commands = times_of(_commands(facts, related))
    # Beside a slow disk, the cluster acts on a command long before it answers. The outage counts from that stop.
    reacting = _after_faults_and_commands(facts, related) | until_due(facts, news | (stops & commands), 0)
    roles = related
    if is_exclusive[role]:
        roles, nodes = frozenset(each for each in related if is_exclusive[each]), facts.nodes
    concerned = union(_in_trouble(facts, roles, node) for node in nodes) | commands | news
    reacting = between((reacting & concerned).begins, reacting.ends)
    fresh = (concerned.extended(REPAIR_S) | stops).extended(MARGIN_S + facts.configuration.lag_s, facts.work_for(role))
    over = ~wrong - fresh
    return reacting & between((reacting & (concerned | stops)).begins, over.begins)


@remembered
def _in_trouble(facts: Facts, roles: frozenset[Role], node: str) -> Times:
    """Return when the node had one of the roles, and also had a fault or lacked quorum."""
    faults = (fault for fault in _faults_for(facts, roles) if fault.node in (node, ""))
    trouble = times_of([fault for fault in faults if fault.kind not in (*CUTS, *LINKS, *STOPPING_NOTHING)])
    trouble |= union(facts.dark(role, node) for role in roles) | facts.unreachable(node)
    trouble |= ~facts.in_quorum(node) | facts.awaits_vote(node)
    return (trouble & union(facts.active(role, node) for role in roles).extended(INSTANT_S)).extended(INSTANT_S)


def _unrelated(facts: Facts, roles: frozenset[Role]) -> set[str]:
    """Return the resources that nothing ties to these roles, not even the wish of an address to follow a clone."""
    followed = facts.configuration.followed
    roles |= {followed[role.resource] for role in roles if role.resource in followed}
    return {role.resource for role in facts.configuration.roles} - {
        each.resource for role in roles for each in facts.related(role)
    }


def _faults_for(facts: Facts, roles: frozenset[Role]) -> list[Entry]:
    unrelated = _unrelated(facts, roles)
    return [fault for fault in _faults(facts) if fault.subject not in unrelated]


def _commands(facts: Facts, roles: frozenset[Role]) -> list[Entry]:
    """Return the commands that may concern these roles. The creation of any resource may be the first that lets them start."""
    unrelated = _unrelated(facts, roles)
    commands = facts.trace.entries(Seen.COMMAND)
    return [each for each in commands if each.subject.startswith("create ") or not unrelated & set(each.subject.split())]


@remembered
def _after_faults_and_commands(facts: Facts, roles: frozenset[Role]) -> Times:
    commands, faults = _commands(facts, roles), _faults_for(facts, roles)
    moments_s: dict[float, list[float]] = {0: [at_s for each in commands for at_s in (each.begin_s, each.end_s)]}
    # A slow disk holds a change back together with its answer, so the cluster may act on it just before that answer arrives.
    moments_s[0] += [max(each.begin_s, each.end_s - MARGIN_S) for each in commands]
    if _waits_for_old_lease(facts, roles):  # While a host is missing, every start of such an address is a takeover.
        moments_s[failover_s(facts, roles)] = [
            each.end_s for each in commands if each.end_s not in facts.together(*facts.workers)
        ]
    if facts.configuration.has_fencing:  # A lost node is fenced only when its maintenance ends, and then after the delay.
        ends = [each for each in commands if each.action == "off" and _is_maintenance_of_missing_node(facts, each)]
        moments_s.setdefault(facts.configuration.fencing_delay_s, []).extend(each.end_s for each in ends)
    for fault in (each for each in faults if each.kind is not Fault.CRASH):
        reaction_s = _reaction_s(facts, roles, fault)
        moments_s.setdefault(reaction_s, []).append(fault.begin_s)
        if fault.subject == "manager" and (given_up_s := _given_up_s(facts, fault)) is not None:
            moments_s.setdefault(IDLE_MANAGER_S + reaction_s, []).append(given_up_s)
        if _is_manager_overdue(facts, fault):
            moments_s.setdefault(0, []).append(fault.begin_s + MANAGER_RESTART_S)
        # If a link's return ends a silence too, the cut's own entry brings the time to rejoin.
        repair_s = _link_return_s(facts, roles, fault) if fault.kind in LINKS else REPAIR_S + reaction_s
        moments_s.setdefault(repair_s, []).append(fault.end_s)
    found = [until_due(facts, instants(moments), seconds) for seconds, moments in moments_s.items()]
    crashes = [(each.begin_s, each.end_s + facts.monitor_interval_s(each.subject)) for each in faults if each.kind is Fault.CRASH]
    return union(found) | until_due(facts, Times(crashes), 0)


def _is_maintenance_of_missing_node(facts: Facts, command: Entry) -> bool:
    missing = (node for node in facts.workers if command.end_s not in facts.engines.together(command.node, node))
    return any(command.subject in (f"maintenance {node}", "maintenance cluster") for node in missing)


def _given_up_s(facts: Facts, fault: Entry) -> float | None:
    """Return when a running engine may give up a manager that hangs or has announced a restart, or None if that is back first."""
    at_s = fault.begin_s + facts.configuration.hung_manager_s - IDLE_MANAGER_S
    return at_s if at_s < fault.end_s and at_s not in facts.engines.unwell(fault.node) else None


def _is_manager_overdue(facts: Facts, fault: Entry) -> bool:
    """Return True if a manager stays dead for so long that its running engine gives it up. Its addresses serve until then."""
    at_s = fault.begin_s + MANAGER_RESTART_S
    is_dead = (fault.kind, fault.subject) == (Fault.DEAD, "manager") and at_s < fault.end_s
    return is_dead and at_s not in facts.engines.unwell(fault.node)


def _link_return_s(facts: Facts, roles: frozenset[Role], fault: Entry) -> float:
    """Return how long a standby whose link is back waits for the holder's, because a switch lights its ports in turn."""
    holders = [node for node in facts.nodes if node != fault.node]
    relit = [role for role in roles if fault.end_s in facts.dark(role, fault.node).ends and fault.node in facts.workers]
    dark = union(facts.active(role, node) & facts.dark(role, node) for role in relit for node in holders)
    return facts.configuration.timeout_s if fault.end_s in dark else 0


def until_due(facts: Facts, news: Times, published_s: float) -> Times:
    """Return the time from each piece of news to its deadline, which is `published_s` away unless there is a storm."""
    # Any call may change the status, after which the next plan waits for transition-delay.
    waiting = facts.at_work().extended(facts.configuration.transition_delay_s)
    calm = news.extended(published_s + MARGIN_S + facts.configuration.lag_s, waiting)
    return calm | (news & storms(facts)).extended(_storm_recovery_s(facts), facts.at_work())


def failover_s(facts: Facts, roles: frozenset[Role]) -> float:
    """Return the published time after which the roles are started again when their host is lost."""
    configuration = facts.configuration
    if configuration.has_fencing:
        seconds = max(FAST_FENCING_S, configuration.timeout_s) + configuration.fencing_delay_s
    elif configuration.timeout_s <= FAST_TIMEOUT_S and all(map(facts.is_address, roles)):
        seconds = FAST_FAILOVER_S
    else:
        seconds = configuration.timeout_s + TAKEOVER_S
    if _waits_for_old_lease(facts, roles):
        seconds = FAST_ANNOUNCED_S if configuration.timeout_s <= FAST_TIMEOUT_S else ANNOUNCED_S
    return seconds + THIRD_VOTE_S * configuration.has_third_vote


def _waits_for_old_lease(facts: Facts, roles: frozenset[Role]) -> bool:
    configuration = facts.configuration
    return not configuration.has_fencing and any(role.resource in configuration.announced_addresses for role in roles)


def _reaction_s(facts: Facts, roles: frozenset[Role], fault: Entry) -> float:
    """Return the published time after which the roles are started again, if no other fault overlaps with this one."""
    if fault.kind is Fault.SICK:
        return MONITOR_S
    seconds = failover_s(facts, roles)
    if facts.configuration.timeout_s <= FAST_TIMEOUT_S and any(each.begin_s < fault.begin_s for each in _faults(facts)):
        seconds += FAST_TIMEOUT_S - FAST_FAILOVER_S
    is_of_daemon = fault.kind in (Fault.HUNG, Fault.DEAD) and fault.begin_s not in facts.times(Fault.POWER_OFF, node=fault.node)
    if not is_of_daemon:
        return seconds
    no_keeper = facts.times(Fault.HUNG, Fault.DEAD, node=fault.node, subject="keeper") & times_of([fault])
    is_left_to_kernel = bool(no_keeper) and any(map(facts.is_address, roles))
    return max(seconds + DAEMON_S, ADDRESS_LEASE_S * is_left_to_kernel)


def _storm_recovery_s(facts: Facts) -> float:
    return RECOVERY_S + 2 * facts.configuration.timeout_s + facts.configuration.fencing_delay_s


@remembered
def _faults(facts: Facts) -> list[Entry]:
    """Return the faults that a cluster needs time to react to. It has nothing to do about a bad disk."""
    faults = (fault for fault in facts.trace.entries(*Fault) if fault.kind is not Fault.BAD_DISK)
    return [fault for fault in faults if fault.end_s not in facts.before_boot]


@remembered
def storms(facts: Facts) -> Times:
    """Return the times from each fault that began before the cluster had recovered from another, until all was calm again.

    What begins in one moment is one fault, such as a switch that fails for all hosts. No time is published for a cloud.
    """
    if facts.configuration.has_cloud:
        return ALWAYS
    moment_s = INSTANT_S + facts.configuration.lag_s
    intended = facts.times(Seen.FENCING, Seen.WATCHDOG_RESET, Fault.SHUTDOWN).extended(MARGIN_S + moment_s)
    faults = _faults(facts)
    onsets = instants(fault.begin_s for fault in faults if fault.kind not in AFTERMATH or fault.begin_s not in intended)
    # A rig repairs one wire after another, and the states in between are no new faults.
    onsets -= instants(fault.end_s for fault in faults if fault.end_s > fault.begin_s)
    found = []
    for period in times_of(faults).extended(_storm_recovery_s(facts)):
        further = onsets & Times([period]).after(moment_s)
        found += [(at_s, period[1]) for at_s in further.begins[:1]]
    return Times(found) | facts.times(Fault.POOR_NETWORK)
