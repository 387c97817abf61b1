"""Asks a running PostgreSQL or MariaDB server what a restart would change, and which settings would lose writes."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Mapping
from pathlib import Path

from msgspec import Struct

from standfast.host.database_sessions import Session
from standfast.host.database_settings import Correction, mariadb_corrections, mariadb_settings, postgresql_corrections
from standfast.host.mariadb_client import OWN_FILE_NAME, settings_files

NEW_PROGRAM = "the upgraded package"
"""Stands in `Health.awaits_restart` for a server whose program has been replaced."""

_LAG_QUERY = """
SELECT CASE WHEN pg_last_wal_receive_lsn() <= pg_last_wal_replay_lsn() THEN 0
  ELSE extract(epoch FROM now() - coalesce(pg_last_xact_replay_timestamp(), pg_postmaster_start_time()))::int END AS lag_s
FROM pg_stat_wal_receiver WHERE status = 'streaming'
"""


class Health(Struct, frozen=True):
    """The state of a running server.

    `lag_s` is how far a replica's tables are behind what it has received, or None if it follows no primary. `awaits_restart`
    names the changed settings and programs that the server does not use yet, and `lowered` those among them that a replica must
    not get before its primary. `dangers` are the corrections without which a failover loses writes.
    """

    version: str
    lag_s: int | None = None
    awaits_restart: tuple[str, ...] = ()
    lowered: tuple[str, ...] = ()
    dangers: tuple[Correction, ...] = ()


def postgresql_health(ask: Session, parameters: Mapping[str, str]) -> Health:
    """Return all of the Health except `lowered`, for the server with these parameters of the pgsql agent."""
    pending = [row["name"] for row in ask("SELECT name FROM pg_settings WHERE pending_restart ORDER BY 1")]
    corrections = postgresql_corrections(ask, is_synchronous=parameters.get("rep_mode") == "sync")
    return Health(
        ask("SHOW server_version")[0]["server_version"].split()[0],
        next((row["lag_s"] for row in ask(_LAG_QUERY)), None),
        (*pending, *_new_program(Path(parameters["pgdata"], "postmaster.pid"))),
        dangers=tuple(each for each in corrections if each.loses_writes),
    )


def mariadb_health(ask: Session, parameters: Mapping[str, str]) -> Health:
    """The server does not say which of its settings differ from its files, so this names the files that are newer than it."""
    now = mariadb_settings(ask)
    started_s = time.time() - int(ask("SHOW GLOBAL STATUS LIKE 'uptime'")[0]["Value"]) + 1  # The uptime is rounded.
    files = (path for path in settings_files(Path(parameters["config"]))[0] if not path.name.endswith(OWN_FILE_NAME))
    return Health(
        now["version"].partition("-")[0],
        next((row["Seconds_Behind_Master"] for row in ask("SHOW SLAVE STATUS")), None),
        (*(path.name for path in files if path.stat().st_mtime > started_s), *_new_program(Path(parameters["pid"]))),
        dangers=tuple(each for each in mariadb_corrections(ask, now) if each.loses_writes),
    )


def _new_program(pid_file: Path) -> list[str]:
    with contextlib.suppress(OSError, ValueError), pid_file.open("rb") as file:
        return [NEW_PROGRAM] * os.readlink(f"/proc/{int(file.readline())}/exe").endswith(" (deleted)")
    return []
