"""Chooses the ServerHost for a database, and applies the settings that it asks for."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from standfast.base.database_records import is_replicated_postgresql, is_scripted_mariadb
from standfast.base.report import Refused, error
from standfast.host.atomic_file import write_file
from standfast.host.secret_files import parameters_for_manual_run
from standfast.shell.databases.database_status import Database
from standfast.shell.databases.mariadb_host import MariadbHost
from standfast.shell.databases.postgresql_host import PostgresqlHost
from standfast.shell.databases.server_host import ServerHost

SETTINGS_FILE_MODE = 0o644


def server_host(database: Database, node: str) -> ServerHost:
    """Return the local host of `database`. Raise Refused for a kind of database whose files Standfast does not know."""
    if os.geteuid() != 0:
        raise Refused(error("database.not-root", "only root can change a server's files", "", "use sudo"))
    if is_replicated_postgresql(database.agent_type, database.parameters):
        return PostgresqlHost(parameters_for_manual_run(database.id, database.parameters, "start"))
    if is_scripted_mariadb(database.agent_type, database.id, database.parameters):
        return MariadbHost(parameters_for_manual_run(database.id, database.parameters, "start"), node)
    why = "this works for the agent pgsql, and for the script mariadb"
    raise Refused(error("database.kind", f"Standfast cannot copy the data of {database.id}", why))


def describe_settings(files: Mapping[Path, str]) -> list[str]:
    return [f"  {'change' if path.exists() else 'create'} {path}" for path in files]


def write_settings(files: Mapping[Path, str]) -> None:
    for path, text in files.items():
        write_file(path, text.encode(), None if path.exists() else SETTINGS_FILE_MODE, follows_link=True)


@contextlib.contextmanager
def reporting_file_errors() -> Iterator[None]:
    try:
        yield
    except OSError as fault:
        raise Refused(error("database.file", f"{fault.filename or 'a file'} cannot be used", fault.strerror or "")) from fault
