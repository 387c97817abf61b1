"""`crm database init` puts the local server under the cluster's control, as the primary of a new replicated database.

The other nodes are banned until `crm database rebuild` has copied the data to them. Otherwise the cluster could promote the
empty server that their package has installed.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping
from typing import TYPE_CHECKING

from standfast.base.database_records import awaited_copy_constraint_id, rebuild_command
from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, Severity, error
from standfast.crm_language.split_brain import split_brain_warning
from standfast.crm_language.statement_parser import parse_text
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.shell.agent_lookup import providers
from standfast.shell.databases.database_status import require_database, wait_for_status
from standfast.shell.databases.host_preparation import describe_settings, server_host, write_settings
from standfast.shell.databases.postgresql_host import installed_version
from standfast.shell.databases.server_host import COMMAND_TIMEOUT_S, REPLICATION_USER
from standfast.shell.editing import run_script
from standfast.shell.editing.configuration_attributes import require_node_name
from standfast.shell.levels.configure import ConfigureLevel
from standfast.shell.levels.corosync import has_third_vote, is_two_node

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

KINDS = ("postgresql", "mariadb")
"""The names of the scripts that `crm database init` can prepare a host for."""
_LOGIN_PATTERN = re.compile(r"[\w.+/@:,%-]+", re.ASCII)
"""The characters of a user or a password that both agents pass through a shell unharmed."""


def set_up_first_primary(session: CommandContext, kind: str, given: Mapping[str, str], *, is_agreed: bool) -> bool:
    """Prepare this host, run the script `kind` with the parameters `given`, and wait for the promotion."""
    local = session.cluster.status()["local_node"]
    values, others = _script_values(session, kind, given, local)
    steps = run_script.steps_for_cluster(session, run_script.ScriptFiles("").load(kind), values)
    bans = (
        f"location {awaited_copy_constraint_id(values['id'], node)} {values['id']}-clone resource-discovery=never -inf: {node}"
        for node in others
    )
    text = "\n".join([*(step.text for step in steps if step.kind == "cib"), *bans])

    level = ConfigureLevel(session)
    try:
        run_script.add_definitions_to_pending_edit(
            level, parse_text(text, kind, providers), is_forced=False, remedy="choose another id="
        )
        errors = [report for report in level.problems_in_pending_edit() if report.severity is Severity.ERROR]
        if errors and not session.options.is_forced:
            raise Refused(*errors)
        database = require_database(level.edit.now, values["id"])
        host = server_host(database, local)
        if not host.data.is_dir():
            raise Refused(error("database.no-data", f"{host.data} does not exist", "", "name the data directory with data="))
        settings = host.missing_settings()
        plan = [
            f"To make {local} the primary of {database.id}, with the data in {host.data}:",
            *describe_settings(settings),
            f"  create the database user {values['user']}",
            "  restart the server under the cluster's control, listening on all addresses; it no longer starts at boot",
        ]
        session.output.progress("\n".join(plan))
        if risk := split_brain_warning(level.edit.now.root, is_two_node=is_two_node(), has_third_vote=has_third_vote()):
            session.output.say(risk)
        if not is_agreed and not session.output.require_confirmation("Continue", "database", "add --yes"):
            return False
        host.release_server()
        write_settings(settings)
        host.create_replication_user()
        if not level.leave():
            return False
    finally:
        level.discard_pending_state()

    session.output.progress("Waiting for the promotion")
    if wait_for_status(session, database, lambda now: now.primary == local, COMMAND_TIMEOUT_S).primary != local:
        raise Refused(error("database.no-primary", f"{database.id} is configured, but has no primary", "", "crm doctor"))
    session.cluster.wait(COMMAND_TIMEOUT_S)
    session.output.write(f"{local} is the primary of {database.id}.")
    session.output.write(f"Next, on {english_list(others)}: {rebuild_command(database.id)}")
    return True


def _script_values(session: CommandContext, kind: str, given: Mapping[str, str], local: str) -> tuple[dict[str, str], list[str]]:
    """Return the script's parameters with their defaults for a new database, and the other nodes that get a server."""
    configuration = session.cluster.configuration()
    values = {"id": kind, "user": REPLICATION_USER, "password": secrets.token_hex(16), **given}
    if kind == "postgresql" and (version := installed_version()):
        values.setdefault("version", version)
    if configuration.find(values["id"]) is not None:
        remedy = f"to make this host a replica: {rebuild_command(values['id'])}"
        raise Refused(error("database.exists", f"{values['id']} is configured already", "", remedy))
    for name in ("user", "password"):
        if not _LOGIN_PATTERN.fullmatch(values[name]):
            what = f"the {name} may only have letters, digits and . + / @ : , % - _"
            raise Refused(error("database.login", what), exit_code=EXIT_USAGE)

    named = values.get("nodes", "").replace(",", " ").split() or configuration.node_names()
    nodes = list(dict.fromkeys(require_node_name(configuration, name) for name in named))
    if local not in nodes:
        raise Refused(error("database.nodes", f"{local} is not in nodes=", "", "run this on the host that has the data"))
    if len(nodes) < 2:
        raise Refused(error("database.nodes", "a replica needs a second node", "", "crm cluster invite"))
    return values | {"nodes": " ".join(nodes)}, [node for node in nodes if node != local]
