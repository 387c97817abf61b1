"""`crm database status` shows a database's servers, and says whether a failover would lose anything. Doctor asks here too."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, Severity, error, warning
from standfast.diagnosis.database_overview import Server
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.shell.databases.database_status import Database, DatabaseStatus, configured_databases, read_status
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
    overview = status.overview._replace(servers=tuple(_with_answer(each, answers) for each in status.overview.servers))
    rows = [row if number else tuple(map(str.upper, row)) for number, row in enumerate(overview.table())]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    session.output.write(f"{database.id}: {overview.sentence()}")
    for row in rows:
        session.output.write(("  " + "  ".join(map(str.ljust, row, widths))).rstrip())
    session.output.print_reports([each._replace(severity=Severity.WARNING) for each in _problems(database, answers)])
    is_asked = _can_examine(database) and database.has_replication_key
    if is_asked and (silent := sorted((status.running & status.online) - answers.keys())):
        what, why = f"{english_list(silent)} has not answered in time", "the settings there were not compared"
        session.output.say(warning("database.no-answer", what, why, "run this again"))
    return bool(status.primary and status.ready_replicas)


def _can_examine(database: Database) -> bool:
    return os.geteuid() == 0 and has_server_host(database)


def _examine(session: CommandContext, database: Database, status: DatabaseStatus) -> dict[str, Answer]:
    """Return what the running servers say about themselves. Only root can ask them."""
    if _can_examine(database):
        from standfast.shell.databases.peer_requests import Examine, ask_nodes

        with contextlib.suppress(Refused, OSError):
            return ask_nodes(session, database, sorted(status.running & status.online), Examine(), EXAMINE_TIMEOUT_S)
    return {}


def _with_answer(server: Server, answers: Mapping[str, Answer]) -> Server:
    """An answer is more exact than the server's last report, which can be some seconds old."""
    if server.node not in answers or (health := answers[server.node].health) is None:
        return server
    unsafe = [each.name for each in health.dangers]
    server = server._replace(has_reported=True, lag_s=health.lag_s, version=health.version)
    return server._replace(awaits_restart=health.awaits_restart, unsafe_settings=unsafe)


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
