"""`crm database stop` and `crm database source` enclose a restore or a major upgrade, which changes the data on one host.

The server is adopted as by `crm database init`. The resource leaves the configuration for a moment, so the cluster forgets all
that it knew about the old copies. None of them can be promoted before it has been rebuilt from the new source.
"""

from __future__ import annotations

import copy
import os
import time
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from standfast.base.database_records import awaited_copy_constraint_id, rebuild_command
from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.primitive_settings import meta_attributes_of
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.compat.status_text_resources import all_primitives
from standfast.crm_language import configuration_edit
from standfast.crm_language.configuration import Configuration
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.shell.databases import credentials
from standfast.shell.databases.database_status import (
    Database,
    DatabaseStatus,
    read_status,
    remove_constraint,
    require_database,
    server_nodes,
    set_running,
    wait_for_status,
)
from standfast.shell.databases.first_primary import SELECTORS, Adoption, local_server, new_login
from standfast.shell.databases.host_preparation import has_server_host, next_user, present_login, require_root
from standfast.shell.databases.peer_requests import Rebuild, RebuildResult, require_answers
from standfast.shell.databases.postgresql_server import forget_role
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S
from standfast.shell.databases.undo import all_or_nothing
from standfast.shell.editing.configuration_attributes import META_ATTRIBUTES_TAG, require_resource, set_attribute

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

REBUILD_POLL_INTERVAL_S = 2.0


def stop_database(session: CommandContext, database: Database, *, is_agreed: bool) -> bool:
    """Stop all servers, and leave this host's fit to be started by hand: its commits would otherwise wait for a replica."""
    require_root()
    primary = read_status(session, database).primary
    if not is_agreed and not session.output.require_confirmation(f"Stop {database.id} on all hosts", "database", "add --yes"):
        return False
    session.change(partial(set_running, database=database, is_running=False))
    if wait_for_status(session, database, lambda now: not now.running, COMMAND_TIMEOUT_S).running:
        raise Refused(error("database.running", f"{database.id} has not stopped", "", "crm doctor"))
    session.cluster.wait(COMMAND_TIMEOUT_S)
    if database.agent_type == "pgsql":
        forget_role(database.parameters)
    session.output.write(f"{database.id} is stopped." + f" {primary} has the newest data." * bool(primary))
    session.output.write(f"If you change no data, start it with: crm resource start {quoted(database.clone_id)}")
    return True


def declare_source(session: CommandContext, database: Database, given: Mapping[str, str], *, is_agreed: bool) -> bool:
    """Make the local server that `given` chooses the primary, and rebuild the other hosts from it."""
    require_root()
    status = read_status(session, database)
    local, nodes = status.local_node, server_nodes(database, status)
    if unknown := sorted(given.keys() - set(SELECTORS)):
        raise Refused(error("database.usage", f"{unknown[0]} is none of {', '.join(SELECTORS)}"), exit_code=EXIT_USAGE)
    if not has_server_host(database) or local not in nodes:
        raise Refused(error("database.kind", f"{database.id} is no PostgreSQL or MariaDB with a server on this host"))
    before, others = session.cluster.configuration(), [node for node in nodes if node != local]
    role = meta_attributes_of(require_resource(before, database.id)).get("target-role", "")
    if status.running or role.lower() != "stopped":
        remedy = f"before you restore or upgrade, run: crm database stop {quoted(database.id)}"
        raise Refused(error("database.running", f"{database.id} has not been stopped", "", remedy))
    server = local_server(database, given or present_server(database), before, local)
    session.output.progress(
        f"The data on {local} becomes that of {database.id}. {english_list(others)} will set its own aside, and copy this.\n"
        f"Writes that {local} lacks are given up."
    )
    if not is_agreed and not session.output.require_confirmation("Continue", "database", "add --yes"):
        return False

    # A pair without a key gets a new user, so that the old one still works if this fails.
    kept = present_login(database) if database.has_replication_key else {"user": next_user(database)}
    login = new_login(database, kept, [local, *others])._replace(may_exist=True)
    adoption = Adoption(session, database, server, login, [local, *others])
    with all_or_nothing(session.output.say) as undo:
        undo.add(server.stop)
        server.start_as_source()
        survey = adoption.survey(undo)
        session.output.progress("\n".join([f"{survey.title}:", *adoption.plan(survey)]))
        if not database.has_replication_key:
            credentials.create_credentials(session, database.id, server.secret_parameter, server.secret(login))
        adoption.prepare(survey, undo)
        adoption.record_as_last_primary(undo)
        before = session.cluster.configuration()  # The recovery may have taken hours, in which others have made changes.
        after = before.copy()
        remove_constraint(after, awaited_copy_constraint_id(database.id, local))
        set_running(after, database, is_running=True)
        adoption.configure(after, survey)
        undo.add(partial(_replace_resources, session, before))
        _replace_resources(session, _without_database(before, database, read_status(session, database)))
        _replace_resources(session, after)
        adoption.await_takeover()
        undo.keep_changes()
    session.cluster.wait(COMMAND_TIMEOUT_S)
    session.output.write(f"{local} is the primary of {database.id}.")
    return _rebuild_others(session, require_database(session.cluster.configuration(), database.id), others)


def present_server(database: Database) -> dict[str, str]:
    """Return the parameters that choose the server which the resource has run until now, wherever its files are."""
    given = database.parameters
    paths = {"data": given.get("pgdata") or given.get("datadir"), "config": given.get("config")}
    paths["bin"] = os.path.dirname(given.get("pgctl", ""))
    return {name: path for name, path in paths.items() if path}


def _without_database(configuration: Configuration, database: Database, status: DatabaseStatus) -> Configuration:
    """The database's constraints leave with it, so the resources that wait for it must be kept stopped in another way."""
    rest = configuration_edit.delete(configuration, [database.clone_id, database.id])[0]
    running = {each.id.partition(":")[0] for each in all_primitives(status.situation.resources) if each.nodes}
    for primitive in list(rest.section("resources").iter("primitive")):
        if primitive.get("id") not in running and primitive.get("class") != "stonith":
            set_attribute(rest, primitive, META_ATTRIBUTES_TAG, "target-role", "Stopped")
    return rest


def _replace_resources(session: CommandContext, wanted: Configuration) -> None:
    """Make the changes that lead from the live resources and constraints to those of `wanted`, and wait for the cluster."""

    def replace(configuration: Configuration) -> None:
        for name in ("resources", "constraints", "tags"):
            if wanted.root.find(f"configuration/{name}") is not None:
                configuration.section(name)[:] = map(copy.deepcopy, wanted.section(name))

    session.change(replace)
    session.cluster.wait(COMMAND_TIMEOUT_S)


def _rebuild_others(session: CommandContext, database: Database, nodes: Sequence[str]) -> bool:
    for node in sorted(read_status(session, database).online.intersection(nodes)):
        session.output.progress(f"Copying the data to {node}")
        require_answers(session, database, [node], Rebuild())
        while not (lines := require_answers(session, database, [node], RebuildResult())[node].lines):
            time.sleep(REBUILD_POLL_INTERVAL_S)
        session.output.write("\n".join(f"{node}: {line}" for line in lines))
    if failed := sorted(set(nodes) - read_status(session, database).running):
        remedy = f"later, there: {rebuild_command(database.id)}"
        raise Refused(error("database.no-replica", f"{english_list(failed)} has no copy of {database.id} yet", "", remedy))
    return True
