"""`crm database status` shows a database's servers, and says whether a failover would lose anything. Doctor asks here too."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from standfast.base.database_records import awaited_copy_constraint_id, rebuild_command
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, Severity, error
from standfast.cib.data_copies import read_data_copies
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.shell.databases.database_status import Database, DatabaseStatus, configured_databases, read_status, server_nodes
from standfast.shell.databases.host_preparation import has_server_host

if TYPE_CHECKING:
    from standfast.crm_language.configuration import Configuration
    from standfast.shell.command_context import CommandContext
    from standfast.shell.databases.peer_requests import Answer

EXAMINE_TIMEOUT_S = 8.0
"""A server that takes longer to answer is shown without its details."""


def show_status(session: CommandContext, database: Database) -> bool:
    """Print the status. Return True if the database has a primary, and a replica that could take over."""
    status = read_status(session, database)
    answers = _examine(session, database, status)
    rows = [("NODE", "ROLE", "LAG", "VERSION", "A RESTART WOULD APPLY")]
    for node in server_nodes(database, status):
        health = answers[node].health if node in answers else None
        lag = "" if health is None or node == status.primary else "no link" if health.lag_s is None else f"{health.lag_s} s"
        details = (health.version, ", ".join(health.awaits_restart)) if health else ("", "")
        rows.append((node, _role(database, status, node), lag, *details))
    shown = [column for column in range(len(rows[0])) if any(row[column] for row in rows[1:])]
    widths = {column: max(len(row[column]) for row in rows) for column in shown}
    problems = list(_problems(database, answers))
    session.output.write(f"{database.id}: {_outlook(session, database, status, answers)}")
    for row in rows:
        session.output.write(("  " + "  ".join(row[column].ljust(width) for column, width in widths.items())).rstrip())
    session.output.print_reports([each._replace(severity=Severity.WARNING) for each in problems])
    return bool(status.primary and status.ready_replicas)


def _examine(session: CommandContext, database: Database, status: DatabaseStatus) -> dict[str, Answer]:
    """Return what the running servers say about themselves. Only root can ask them."""
    if os.geteuid() == 0 and has_server_host(database):
        from standfast.shell.databases.peer_requests import Examine, ask_nodes

        with contextlib.suppress(Refused, OSError):
            return ask_nodes(session, database, sorted(status.running & status.online), Examine(), EXAMINE_TIMEOUT_S)
    return {}


def _role(database: Database, status: DatabaseStatus, node: str) -> str:
    if node not in status.online:
        return "offline"
    if node == status.primary:
        return "primary"
    if node in status.running:
        return "replica, in sync" if node in status.ready_replicas else "replica, not in sync"
    if any(ban.id == awaited_copy_constraint_id(database.id, node) for ban in status.situation.bans):
        return f"no copy yet; there, run: {rebuild_command(database.id)}"
    return "stopped"


def _outlook(session: CommandContext, database: Database, status: DatabaseStatus, answers: Mapping[str, Answer]) -> str:
    if not status.primary:
        return "there is no primary; crm doctor says why"
    if not status.ready_replicas:
        return "no failover is possible now, because no replica is in sync"
    if not status.is_managed:
        return "no failover happens now, because the database is blocked, unmanaged or in maintenance"
    if any(answer.health and answer.health.dangers for answer in answers.values()):
        loss = "could lose acknowledged writes, because of a setting"
    elif database.agent_type == "mysql" or database.parameters.get("rep_mode") == "sync":
        loss = "would lose no acknowledged write"
    else:
        loss = "would lose the last writes, because the primary does not wait for its replica"
    copies = read_data_copies(session.cluster.cib()).by_resource.get(database.id)
    by_hand = "; if the primary's host falls silent, it is by hand" if copies and copies.is_failover_manual else ""
    return f"a failover now {loss}{by_hand}"


def differing_files(answers: Mapping[str, Answer]) -> list[str]:
    """Return the settings files that are not the same on all nodes that have answered."""
    digests = [answer.digests for answer in answers.values() if answer.health]
    return sorted({path for each in digests for path in each if any(other.get(path) != each[path] for other in digests)})


def settings_differ(database: Database, answers: Mapping[str, Answer]) -> Report:
    what = f"the settings of {database.id} differ between {english_list(sorted(answers))}"
    why = f"after a failover, clients would meet another {english_list(differing_files(answers))}"
    return error(
        "database.settings-differ", what, why, f"on the host that is right, run: crm database reload {quoted(database.id)}"
    )


def _problems(database: Database, answers: Mapping[str, Answer]) -> Iterator[Report]:
    for node, answer in sorted(answers.items()):
        for danger in answer.health.dangers if answer.health else ():
            yield error(
                "database.setting", f"a failover of {database.id} could lose writes", danger.why, f"on {node}, {danger.action}"
            )
    if database.is_adopted and differing_files(answers):
        yield settings_differ(database, answers)


def problems_of_settings(session: CommandContext, configuration: Configuration) -> Iterator[Report]:
    """Yield the settings that would lose writes or differ between the hosts, for the databases that `init` has set up."""
    for database in configured_databases(configuration):
        if database.has_replication_key and has_server_host(database):
            yield from _problems(database, _examine(session, database, read_status(session, database)))
