"""`crm database stop` and `crm database source` enclose a restore or a major upgrade, which changes the data on one host.

The server is prepared as by `crm database init`. Its data then replaces the cluster's record, as after `accept-old-data`. No
other copy can be promoted before it has been rebuilt. The start comes last, so a killed command can simply be run again.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from standfast.base.database_records import awaited_copy_constraint_id
from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.primitive_settings import meta_attributes_of
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.cib.data_copies import DECLARED_SOURCE_ATTRIBUTE
from standfast.crm_language.configuration import Configuration
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.shell.databases import credentials
from standfast.shell.databases.database_status import (
    Database,
    read_status,
    remove_constraint,
    require_active_node,
    require_database,
    server_nodes,
    set_running,
    wait_for_status,
)
from standfast.shell.databases.first_primary import SELECTORS, Adoption, local_server, new_login
from standfast.shell.databases.host_preparation import has_server_host, next_user, present_login, require_root
from standfast.shell.databases.peer_requests import ANSWER_TIMEOUT_S
from standfast.shell.databases.postgresql_server import DEBIAN_CONFIG_FOLDER, forget_role
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S
from standfast.shell.databases.rebuild import rebuild_others
from standfast.shell.databases.server_process import wait_until
from standfast.shell.databases.undo import Undo, all_or_nothing
from standfast.shell.editing.configuration_attributes import require_resource
from standfast.shell.editing.node_attributes import NodeAttributes

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext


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
    require_active_node(session)
    server = local_server(database, chosen_server(database, given), before, local)
    session.output.progress(
        f"The data in {server.data} on {local} becomes that of {database.id}.\n"
        f"{english_list(others)} will set its own aside, and copy this. Writes that {local} lacks are given up."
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
        undo.keep_changes()
    server.stop()

    def configure(configuration: Configuration) -> None:
        remove_constraint(configuration, awaited_copy_constraint_id(database.id, local))
        adoption.configure(configuration, survey)

    session.change(configure)
    adoption.record_as_last_primary(Undo())
    _replace_record(session, database, local)
    session.cluster.call("resource.cleanup", resource=database.id)
    session.change(partial(set_running, database=database, is_running=True))
    adoption.await_takeover(COMMAND_TIMEOUT_S)
    session.cluster.wait(COMMAND_TIMEOUT_S)
    session.output.write(f"{local} is the primary of {database.id}.")
    return rebuild_others(session, require_database(session.cluster.configuration(), database.id), others)


def chosen_server(database: Database, given: Mapping[str, str]) -> Mapping[str, str]:
    """Return the parameters that choose the source: `given`, or else those of the server that the resource has run until now.

    An upgraded Debian cluster keeps its name. So a version alone does not choose among the other clusters of that version.
    """
    now = database.parameters
    config = Path(now.get("config", ""))
    if given.keys() == {"version"} and config.parent.parent.parent == DEBIAN_CONFIG_FOLDER:
        return {**given, "config": str(DEBIAN_CONFIG_FOLDER / given["version"] / config.parent.name / config.name)}
    if given:
        return given
    paths = {"data": now.get("pgdata") or now.get("datadir"), "config": now.get("config")}
    paths["bin"] = os.path.dirname(now.get("pgctl", ""))
    return {name: path for name, path in paths.items() if path}


def _replace_record(session: CommandContext, database: Database, node: str) -> None:
    """Let the coordinator record that only `node` has the data. It deletes the attribute when it has done so."""
    statuses = NodeAttributes(session.cluster, "status")
    session.cluster.wait(COMMAND_TIMEOUT_S)
    statuses.put([node], DECLARED_SOURCE_ATTRIBUTE, database.id)
    try:
        what = "the coordinator, which must have this release too, has not recorded the source"
        wait_until(what, lambda: statuses.get(node, DECLARED_SOURCE_ATTRIBUTE) is None, ANSWER_TIMEOUT_S)
    except BaseException:
        statuses.remove([node], DECLARED_SOURCE_ATTRIBUTE)
        raise
