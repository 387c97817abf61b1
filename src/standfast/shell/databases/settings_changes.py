"""`crm database reload` gives all hosts this host's settings, and `crm database restart` applies those that need a restart."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from standfast.base.quoting import quoted
from standfast.base.report import Refused, error, warning
from standfast.crm_language.configuration import Configuration
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.shell.databases.database_status import Database, read_status, require_primary, server_nodes, wait_for_status
from standfast.shell.databases.host_preparation import server_host
from standfast.shell.databases.peer_requests import Examine, RestartInPlace, TakeSettings, require_answers
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S
from standfast.shell.databases.status_report import differing_files, settings_differ
from standfast.shell.databases.switchover import FOLLOW_TIMEOUT_S, checked_target, passing_constraint, switch_over
from standfast.shell.databases.undo import all_or_nothing
from standfast.shell.editing import configuration_attributes as attributes

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext


def reload_settings(session: CommandContext, database: Database, *, is_agreed: bool) -> bool:
    """Check this host's settings, install them on the other hosts, and let all servers read them."""
    status = read_status(session, database)
    local, host = status.local_node, server_host(database, status.local_node)
    if local not in status.running:
        raise Refused(error("database.stopped", f"{database.id} does not run here", "only a running server names its files"))
    host.check_settings()
    source, others = host.describe(), [node for node in server_nodes(database, status) if node != local]
    reachable = [node for node in others if node in status.running]
    trials = require_answers(session, database, reachable, TakeSettings(source, is_trial=True))
    if plan := [f"  {line} on {node}" for node, answer in trials.items() for line in answer.lines]:
        session.output.progress("\n".join([f"To give all servers of {database.id} the settings of {local}:", *plan]))
        if not is_agreed and not session.output.require_confirmation("Continue", "database", "add --yes"):
            return False
    require_answers(session, database, reachable, TakeSettings(source))
    host.reload_settings()
    session.output.write(f"The settings of {local} are on {english_list(sorted([local, *reachable]))}.")
    if absent := [node for node in others if node not in reachable]:
        remedy = "run this again once a server runs there. A rebuild brings the settings too"
        session.output.say(warning("database.absent", f"{english_list(absent)} keeps the old settings", "", remedy))
    health = host.health()
    for danger in health.dangers:
        session.output.say(
            warning("database.setting", f"a failover of {database.id} could lose writes", danger.why, danger.action)
        )
    if health.awaits_restart:
        session.output.write(f"To apply {english_list(health.awaits_restart)}, run: crm database restart {quoted(database.id)}")
    return True


def restart_servers(session: CommandContext, database: Database, *, is_agreed: bool) -> bool:
    """Restart one server after the other. Each must be in sync again before the next, so the first trouble ends the command."""
    server_host(database, read_status(session, database).local_node)
    target = checked_target(session, database, "")
    status = read_status(session, database)
    primary = require_primary(database, status)
    replicas = sorted(status.running - {primary})
    answers = require_answers(session, database, [primary, *replicas], Examine(is_before_restart=True))
    if database.is_adopted and differing_files(answers):
        raise Refused(settings_differ(database, answers))
    health = answers[primary].health
    lowered = health.lowered if health else ()
    if lowered:
        steps = [f"restart {primary} as the primary, because no replica runs with a lower {english_list(lowered)}"]
        steps.append(f"restart {english_list(replicas)}")
    else:
        steps = [f"restart {english_list(replicas)}", f"move the primary to {target}", f"restart {primary}"]
    session.output.progress("\n  ".join([f"To restart {database.id}, which disconnects its clients once:", *steps]))
    if not is_agreed and not session.output.require_confirmation("Continue", "database", "add --yes"):
        return False

    if lowered:
        _restart_primary_in_place(session, database, primary, replicas)
    for node in replicas:
        _restart_replica(session, database, node)
    if not lowered:
        switch_over(session, database, "", is_agreed=True)
        if database.agent_type != "pgsql":  # PostgreSQL restarts in order to become a replica.
            _restart_replica(session, database, primary)
    session.output.write(f"All servers of {database.id} have restarted.")
    return True


def _restart_replica(session: CommandContext, database: Database, node: str) -> None:
    session.output.progress(f"Restarting {node}")
    if require_primary(database, read_status(session, database)) == node:
        raise Refused(error("database.new-primary", f"{node} has become the primary meanwhile", "", "run this again"))
    with passing_constraint(session, database, node, is_ban=True):
        if node in wait_for_status(session, database, lambda now: node not in now.running, COMMAND_TIMEOUT_S).running:
            raise Refused(error("database.running", f"{database.id} has not stopped on {node}", "", "crm doctor"))
    _await_replica(session, database, node)


def _await_replica(session: CommandContext, database: Database, node: str) -> None:
    """With more than two servers, only one replica is in sync."""
    status = wait_for_status(
        session,
        database,
        lambda now: (node in now.running and bool(now.ready_replicas)) or node not in now.online,
        COMMAND_TIMEOUT_S,
    )
    if node not in status.running or not status.ready_replicas:
        raise Refused(error("database.behind", f"the replica on {node} is not in sync", "the restart ends here", "crm doctor"))


def _restart_primary_in_place(session: CommandContext, database: Database, primary: str, replicas: Sequence[str]) -> None:
    """Restart the primary, and wait until the replicas have read its new limits from its WAL."""

    def set_maintenance(configuration: Configuration, *, is_on: bool) -> None:
        clone = attributes.require_resource(configuration, database.clone_id)
        if is_on:
            attributes.set_attribute(configuration, clone, attributes.META_ATTRIBUTES_TAG, "maintenance", "true")
        else:
            attributes.remove_attribute(clone, attributes.META_ATTRIBUTES_TAG, "maintenance")

    def do_replicas_follow(_status: object) -> bool:
        answers = require_answers(session, database, replicas, Examine())
        return all(answer.health is not None and answer.health.lag_s == 0 for answer in answers.values())

    session.output.progress(f"Restarting {primary}")
    with all_or_nothing(session.output.say) as undo:
        undo.add(lambda: session.change(lambda configuration: set_maintenance(configuration, is_on=False)))
        session.change(lambda configuration: set_maintenance(configuration, is_on=True))
        session.cluster.wait(COMMAND_TIMEOUT_S)
        require_answers(session, database, [primary], RestartInPlace(), COMMAND_TIMEOUT_S)
        if not do_replicas_follow(wait_for_status(session, database, do_replicas_follow, FOLLOW_TIMEOUT_S)):
            raise Refused(error("database.behind", "a replica does not follow the restarted primary", "", "crm doctor"))
