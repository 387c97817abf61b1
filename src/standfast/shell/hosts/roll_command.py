"""`crm cluster roll` begins a roll, shows its progress, resumes it or cancels it.

The command only writes the record and watches it. The hosts do the work (roll_worker.py), so the command may end at any time.
"""

from __future__ import annotations

import os
import time
from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

from standfast.base.cluster_status import ObservedClusterState
from standfast.base.durations import parse_ms
from standfast.base.exit_codes import EXIT_TIMEOUT
from standfast.base.quoting import quoted
from standfast.base.releases import ROLL_LEVEL
from standfast.base.report import Refused, error
from standfast.base.roll_record import (
    ROLL_HOOK_PATH,
    STEP_TIMEOUT_S_DEFAULT,
    Roll,
    RollKind,
    RollStep,
    describe_failure,
    describe_step,
    read_roll,
    was_cancelled,
)
from standfast.base.unknown_names import no_such_node
from standfast.client.local_files import selected_cib_file
from standfast.diagnosis import host_roll
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.failover_drill import host_by_service
from standfast.diagnosis.findings.roll import AFTER_FAILURE_ADVICE
from standfast.diagnosis.host_roll import Obstacle, RollChange
from standfast.shell.command_table import parse_command_options, split_flags, usage_error
from standfast.shell.hosts import takeover_gate
from standfast.shell.hosts.roll_worker import LocalHost, store_change
from standfast.shell.hosts.startup_wait import wait_until_joined

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

FOLLOW_INTERVAL_S = 0.5
IDLE_TIMEOUT_S = 30.0
"""How long the command waits for a busy cluster before it refuses to begin."""
STEP_TIMEOUT_S_RANGE = range(60, 86_401)
_VERBS = ("status", "resume", "cancel", "drain", "return")
_STEPS_IN_STANDBY = (RollStep.HOOK, RollStep.HOOK_ENDED, RollStep.REBOOT, RollStep.DRAINED, RollStep.PROBE)


def roll(session: CommandContext, arguments: Sequence[str], usage: str) -> bool:
    if selected_cib_file():
        raise Refused(error("roll.no-cluster", "a roll needs a running cluster, not a file or a draft"))
    words, is_agreed = split_flags(arguments, "--yes", "-y")
    first_option = next((place for place, word in enumerate(words) if word.startswith("-")), len(words))
    names, given = (
        words[:first_option],
        parse_command_options(usage, words[first_option:], ("--timeout",), ("--reboot", "--plan")),
    )
    timeout_s = (parse_ms(given.get("--timeout", f"{STEP_TIMEOUT_S_DEFAULT}s")) or 0) // 1000
    if timeout_s not in STEP_TIMEOUT_S_RANGE:
        raise usage_error(usage, "--timeout takes a time from 1m to 24h")
    verb = names[0] if names and names[0] in _VERBS else ""
    if verb and (len(names) > 1 or given.keys() - ({"--timeout"} if verb == "drain" else set())):
        raise usage_error(usage)
    match verb:
        case "status":
            return _show_status(session)
        case "resume":
            return _resume(session)
        case "cancel":
            return _cancel(session)
        case "drain":
            return _drain_this_host(session, timeout_s)
        case "return":
            return _return_this_host(session)
    kind = RollKind.REBOOT if "--reboot" in given else RollKind.HOOK
    planned = _plan(session, kind, names, timeout_s)
    if "--plan" in given:
        return True
    is_agreed = is_agreed or session.options.is_forced
    if not (is_agreed or session.output.require_confirmation("Begin the roll", "roll", "add --yes")):
        return False
    return _begin(session, planned)


def _plan(session: CommandContext, kind: RollKind, names: Sequence[str], timeout_s: int) -> Roll:
    """Print the plan of a roll over the named hosts, or over all, and return its record. Raise Refused if it may not begin."""
    if running := read_roll(session.cluster.cib()):
        raise Refused(error("roll.running", "another roll has not ended", describe_step(running), "crm cluster roll status"))
    session.cluster.wait(IDLE_TIMEOUT_S)
    takeover_gate.run_readiness_tests(session)
    session.cluster.wait(IDLE_TIMEOUT_S)
    condition = takeover_gate.read_condition(session)
    nodes = _nodes_in_order(session, condition.situation, names)
    session.output.write("\n".join(_describe_plan(condition.situation, kind, nodes)))

    obstacles = [*condition.obstacles, *(each for node in nodes for each in takeover_gate.handover_obstacles(session, node))]
    if obstacles and not session.options.is_forced:
        raise _refusal(obstacles, "crm doctor; to roll in spite of this, write crm --force")
    if session.cluster.status()["local_node"] in nodes and (faults := LocalHost().faults(kind)):
        raise _refusal([Obstacle("", fault) for fault in faults], "")
    for obstacle in obstacles:
        session.output.warn(obstacle.text)
    tolerated = tuple(dict.fromkeys(each.key for each in obstacles))
    return Roll(os.urandom(3).hex(), kind, nodes, 0, timeout_s=timeout_s, tolerated=tolerated)


def _refusal(obstacles: Sequence[Obstacle], remedy: str) -> Refused:
    return Refused(
        error("roll.refused", "the roll cannot begin", "; ".join(dict.fromkeys(each.text for each in obstacles)), remedy)
    )


def _nodes_in_order(session: CommandContext, situation: ObservedClusterState, names: Sequence[str]) -> tuple[str, ...]:
    """Return the hosts to roll, those with the fewest services first. Raise Refused if one cannot take a turn.

    A host with a database's primary comes last, because a hook may upgrade the server, and a replica must not be the older one.
    """
    members = {node.name: node for node in situation.nodes if node.kind == "member"}
    levels = {each["node"]: int(each["level"]) for each in session.cluster.call("releases")["nodes"]}
    for name in names or members:
        if name not in members:
            raise no_such_node("shell.no-node", name, list(members))
        if not members[name].online or members[name].maintenance:
            raise _refusal([Obstacle("", f"{name} is {'in maintenance' if members[name].online else 'offline'}")], "crm doctor")
        if levels.get(name, 0) < ROLL_LEVEL:
            raise _refusal([Obstacle("", f"the release on {name} knows no roll")], "upgrade Standfast there first")
    hosts = host_by_service(situation)
    services, primaries = Counter(hosts.values()), Counter(hosts[top.id] for top in situation.resources if top.kind == "clone")
    return tuple(sorted(dict.fromkeys(names or members), key=lambda node: (primaries[node], services[node])))


def _describe_plan(situation: ObservedClusterState, kind: RollKind, nodes: Sequence[str]) -> list[str]:
    work = {
        RollKind.HOOK: f"It then runs its {ROLL_HOOK_PATH}, if it has one.",
        RollKind.REBOOT: f"It then runs its {ROLL_HOOK_PATH}, if it has one, and reboots.",
        RollKind.MANUAL: "It stays there until crm cluster roll return.",
    }
    hosts = host_by_service(situation)
    lines = ["One host at a time goes into standby. " + work[kind]]
    for number, node in enumerate(nodes, 1):
        moving = [service for service, host in hosts.items() if host == node]
        lines.append(f"  {number}. {node}: " + (f"hands over {english_list(moving)}" if moving else "nothing has to move"))
    return [*lines, *(["The next host begins only when the last could take over again."] if len(nodes) > 1 else [])]


def _begin(session: CommandContext, planned: Roll) -> bool:
    begun = planned._replace(since_s=int(session.now_s()))
    _store(session, None, RollChange(begun))
    if begun.kind is not RollKind.MANUAL:
        session.output.progress("The roll goes on if this command ends. crm cluster roll resume shows it again, on any node.")
    return _follow(session, begun)


def _store(session: CommandContext, before: Roll | None, change: RollChange) -> None:
    if not store_change(session, before, change):
        raise Refused(error("roll.changed", "the roll has changed meanwhile", "nothing was done", "crm cluster roll status"))


def _follow(session: CommandContext, last: Roll) -> bool:
    """Print each step until the roll has ended or waits for a person. Raise Refused if it has failed or was cancelled."""
    session.output.progress(describe_step(last))
    while last.step is not RollStep.DRAINED:
        if failure := describe_failure(last, session.now_s()):
            what = f"the roll has stopped at {last.node}"
            code = 1 if last.failure else EXIT_TIMEOUT
            raise Refused(error("roll.stopped", what, failure, AFTER_FAILURE_ADVICE.sentence()), exit_code=code)
        time.sleep(FOLLOW_INTERVAL_S)
        try:
            root = session.cluster.cib()
        except Refused:
            continue  # The hook may be upgrading this host's manager. The step's timeout ends this wait.
        if was_cancelled(root, last):
            raise Refused(error("roll.cancelled", "the roll was cancelled", "", "crm status"))
        if (present := read_roll(root)) is None or present.id != last.id:
            session.output.write(f"{last.nodes[-1]} could take over again. The roll is finished.")
            return True
        if (present.node, present.step) != (last.node, last.step) and not present.failure:
            session.output.progress(describe_step(present))
        last = present
    return True


def _require_roll(session: CommandContext) -> Roll:
    present = read_roll(session.cluster.cib())
    if present is None:
        raise Refused(error("roll.none", "no roll is in progress"))
    return present


def _show_status(session: CommandContext) -> bool:
    """Print the state of the roll. Return False if it has stopped."""
    present = read_roll(session.cluster.cib())
    failure = describe_failure(present, session.now_s()) if present else ""
    if session.options.wants_json:
        session.write_json(present and present._replace(failure=failure)._asdict())
    elif present is None:
        session.output.write("No roll is in progress.")
    else:
        session.output.write(f"The roll has stopped: {failure}" if failure else f"The roll is running: {describe_step(present)}")
        session.output.write(f"Not done yet: {english_list(present.nodes)}")
        if failure:
            session.output.write(f"To go on: {AFTER_FAILURE_ADVICE.sentence()}")
    return not failure


def _resume(session: CommandContext) -> bool:
    present = read_roll(session.cluster.cib())
    if present is None:
        return _show_status(session)
    if describe_failure(present, session.now_s()) and present.step is not RollStep.HOOK:
        if present.step is RollStep.HOOK_ENDED and present.kind is not RollKind.MANUAL:
            session.output.info(f"{ROLL_HOOK_PATH} does not run again on {present.node}")
        change = host_roll.resumed(present, session.now_s())
        _store(session, present, change)
        present = change.roll or present
    return _follow(session, present)


def _cancel(session: CommandContext) -> bool:
    present = _require_roll(session)
    _store(session, present, host_roll.cancelled(present))
    session.output.write("The roll is cancelled.")
    if present.step in _STEPS_IN_STANDBY and not present.keeps_standby:
        session.output.write(f"{present.node} stays in standby. Once it is fit to serve: crm node online {quoted(present.node)}")
    return True


def _own_manual_roll(session: CommandContext) -> Roll | None:
    present = read_roll(session.cluster.cib())
    is_own = present is not None and (present.kind, present.node) == (RollKind.MANUAL, session.cluster.status()["local_node"])
    return present if is_own else None


def _drain_this_host(session: CommandContext, timeout_s: int) -> bool:
    """Hand this host's services over, and leave it in standby. A playbook that is run again may find that done."""
    present = _own_manual_roll(session)
    if present is None:
        return _begin(session, _plan(session, RollKind.MANUAL, [session.cluster.status()["local_node"]], timeout_s))
    if present.step in (RollStep.CHECK, RollStep.DRAIN, RollStep.DRAINED):
        return _resume(session)
    raise Refused(error("roll.running", "this host has not finished its return", "", "crm cluster roll return"))


def _return_this_host(session: CommandContext) -> bool:
    """End this host's standby, and wait until it could take over. A playbook may run this right after the boot."""
    wait_until_joined(session, STEP_TIMEOUT_S_DEFAULT)
    present = _own_manual_roll(session)
    if present is None:
        session.output.write("This host is not drained.")
        return True
    if present.step in (RollStep.CHECK, RollStep.DRAIN):
        raise Refused(error("roll.running", "this host is not drained yet", "", "crm cluster roll status"))
    if present.step is RollStep.DRAINED:
        _store(session, present, host_roll.returned(present, session.now_s()))
    return _resume(session)
