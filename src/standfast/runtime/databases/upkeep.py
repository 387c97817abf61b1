"""Looks after a running server beside its driver: limits its logs, completes its archive, and notes its health.

None of this decides a role, and any of it may be slow. So it has a thread and a session of its own, and never delays a command.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Mapping
from pathlib import Path

from msgspec.structs import replace

from standfast.agents.database.contract import DriveServer, Observed, Process
from standfast.base.database_records import MYSQL_PARAMETER_DEFAULTS, PGSQL_PARAMETER_DEFAULTS
from standfast.base.report import Refused
from standfast.host.database_health import Health, mariadb_health, postgresql_health
from standfast.host.database_sessions import mariadb_session, postgresql_session
from standfast.runtime.databases.kept_logs import limit_binary_logs, limit_wal
from standfast.runtime.databases.postgresql_archive import complete_archive, working_archive

FIRST_ROUND_S = 2.0
"""The delay after a start or a promotion, which has more urgent work."""
ROUND_INTERVAL_S = 20.0
NAMES_MAX = 16
"""How many settings a report names of each kind."""


class Upkeep:
    """Invariant: at most one round is under way, and its findings count only for the run of the server that it began in."""

    def __init__(self) -> None:
        self._thread: threading.Thread | None = None
        self._due_s = 0.0
        self._seen = ("", False)
        self._found = ("", Health(""))

    def attend(self, request: DriveServer, observed: Observed) -> Observed:
        """Begin a round if one is due, and return `observed` with the findings of the last."""
        if observed.process is Process.UP:
            now_s, seen = time.monotonic(), (observed.run, observed.is_primary)
            if seen != self._seen:
                self._seen, self._due_s = seen, now_s + FIRST_ROUND_S
            if now_s >= self._due_s and not (self._thread and self._thread.is_alive()):
                self._due_s = now_s + ROUND_INTERVAL_S
                self._thread = threading.Thread(target=self._do_round, args=(request, observed.run), daemon=True)
                self._thread.start()
        run, health = self._found
        if run != observed.run:
            return observed
        unsafe = tuple(dict.fromkeys(each.name for each in health.dangers))
        return replace(observed, awaits_restart=health.awaits_restart[:NAMES_MAX], unsafe_settings=unsafe[:NAMES_MAX])

    def _do_round(self, request: DriveServer, run: str) -> None:
        """The driver reports a server that does not answer, and the next round tries again."""
        given = {name: value for name, value in request.parameters if value}
        with contextlib.suppress(Refused, OSError):
            if request.agent_type == "pgsql":
                self._look_after_postgresql(PGSQL_PARAMETER_DEFAULTS | given, run)
            else:
                self._look_after_mariadb(MYSQL_PARAMETER_DEFAULTS | given, run)

    def _look_after_postgresql(self, parameters: Mapping[str, str], run: str) -> None:
        data, folder = Path(parameters["pgdata"]), Path(parameters["tmpdir"])
        with postgresql_session(parameters) as ask:
            ask("SET log_statement = none")
            self._found = run, postgresql_health(ask, parameters)
            limit_wal(ask, data, folder)
            archive = working_archive(ask, data)
        if archive is not None and not complete_archive(archive, folder, time.monotonic() + ROUND_INTERVAL_S):
            self._due_s = 0.0

    def _look_after_mariadb(self, parameters: Mapping[str, str], run: str) -> None:
        with mariadb_session(parameters) as ask:
            self._found = run, mariadb_health(ask, parameters)
            limit_binary_logs(ask)
