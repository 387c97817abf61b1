"""Drives a MariaDB server. See "Semisynchronous Replication" and "Global Transaction ID" in its manual.

Each promotion gives the server a new random `server_id`. A GTID names its server, so the GTIDs are then a history with
branches: a restored primary cannot give out a GTID that its old replica has for another transaction.
"""

from __future__ import annotations

import contextlib
import random
import shlex
import signal
import subprocess
import time
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pymysql
import pymysql.cursors
from msgspec.structs import replace

from standfast.agents.database.contract import ANY_REPLICA, Command, Observed, Process, Verb
from standfast.base.cib_values import is_true
from standfast.base.database_copy import BRANCHES_MAX, Copy
from standfast.base.database_records import MYSQL_PARAMETER_DEFAULTS
from standfast.base.database_reports import Trouble
from standfast.base.exit_reasons import NEEDS_COPY_REASON
from standfast.host.mariadb_client import format_gtids, parse_gtids, tls_files
from standfast.runtime.databases.disk_probe import DiskProbe
from standfast.runtime.databases.driver import QUERY_TIMEOUT_S, CommandFailed, Driver, is_unreachable, wait_until
from standfast.runtime.databases.mariadb_start_settings import NEVER_MS, StartSettings
from standfast.runtime.databases.server_process import ServerProcess

ORIGIN = "mariadb"
"""MariaDB has no identifier for its data. A server of another origin lacks the replication user, and refuses the driver."""
STEP_TIMEOUT_S = 1.0
EVENTS_INTERVAL_S = 5.0
PAUSED_EVENTS_MAX = 1024

_LOST_CONNECTION, _ACCESS_DENIED = 2013, (1045, 1698)
_NO_SUCH_SESSION, _LOCK_TIMEOUT = 1094, 1205

_DURABLE = "SET GLOBAL sync_binlog = 1, innodb_flush_log_at_trx_commit = 1, gtid_strict_mode = ON"
"""The first two keep each commit through a power cut. Strict mode stops a replica that has another history."""
_ROLL_BACK_OPTIONS = ("--loose-init-rpl-role=SLAVE", "--rpl-semi-sync-slave-enabled=ON")
"""These make crash recovery roll back the commits that were still waiting for a replica (MDEV-21117, MDEV-33465)."""
_SETTINGS = """
SELECT @@read_only AS read_only, @@gtid_binlog_state AS history, @@gtid_binlog_pos AS logged, @@gtid_slave_pos AS replicated,
  @@rpl_semi_sync_slave_enabled AS confirms, @@rpl_semi_sync_master_enabled AS may_wait,
  @@rpl_semi_sync_master_timeout AS timeout_ms, @@rpl_semi_sync_master_wait_no_slave AS waits_for_nobody,
  IF(@@skip_networking, '', IFNULL(NULLIF(@@bind_address, ''), '*')) AS listens, @@log_bin AND @@log_slave_updates AS logs"""
_AWAITS_ROOM = "SELECT 1 FROM information_schema.processlist WHERE state = 'Waiting for someone to free space' LIMIT 1"
"""A write that has met a full disk sleeps for a minute, even if the disk was full only for a moment."""
_FOLDERS = """
SELECT @@log_bin_basename AS binary_log, @@relay_log_basename AS relay_log, @@innodb_log_group_home_dir AS redo_logs,
  @@innodb_data_home_dir AS tables, @@innodb_undo_directory AS undo_logs"""
_CLIENTS = """
SELECT id FROM information_schema.processlist
WHERE id <> CONNECTION_ID() AND user NOT IN ('system user', 'event_scheduler') AND command NOT LIKE 'Binlog Dump%'
  AND IFNULL(state, '') NOT LIKE '%semi-sync%'"""
"""A session that waits for a replica is left out, because it would react to its end by committing."""
_EVENTS = "SELECT event_schema AS db, event_name AS name, definer AS definer, status AS status FROM information_schema.events"

Row = dict[str, Any]


class ServerRefused(CommandFailed):
    """`number` is MariaDB's code for the error."""

    def __init__(self, fault: Exception) -> None:
        super().__init__(str(fault.args[-1]) if fault.args else type(fault).__name__)
        self.number = fault.args[0] if fault.args else 0


class MariadbDriver(Driver):
    """The driver for a resource with the parameters of the agent ocf:heartbeat:mysql. It logs in as the replication user."""

    defaults = MYSQL_PARAMETER_DEFAULTS | {"binary": "/usr/sbin/mariadbd"}

    def __init__(self, node: str, parameters: Mapping[str, str], note: int) -> None:
        super().__init__(node, parameters)
        given = self._parameters
        data, pid_file, log = Path(given["datadir"]), Path(given["pid"]), Path(given["log"])
        self.user = given["user"]
        self.folders = {pid_file.parent: 0o755, Path(given["socket"]).parent: 0o755, log.parent: 0o750}
        self._server = ServerProcess("MariaDB", ("mariadbd", "mysqld"), data, pid_file, log, note)
        self._data = data
        self._other_folders: tuple[Path, ...] = ()
        """Where the server has last said that it keeps its logs and InnoDB's files. Each may be on a disk of its own."""
        self._disk = DiskProbe(lambda: (data, *self._other_folders))
        self._start_settings = StartSettings(Path(given["config"]))
        self._connection: Any = None
        self._paused_events: tuple[int, ...] = ()
        self._events_due_s = 0.0

    def release(self) -> None:
        self._start_settings.set_role(is_primary=False)

    # ---- Connections ----

    def _connect(self) -> Any:
        given = self._parameters
        return pymysql.connect(
            unix_socket=given["socket"],
            user=given["replication_user"],
            password=given["replication_passwd"].encode(),
            cursorclass=pymysql.cursors.DictCursor,
            autocommit=True,
            ssl_disabled=True,
            connect_timeout=QUERY_TIMEOUT_S,
            read_timeout=QUERY_TIMEOUT_S,
            write_timeout=QUERY_TIMEOUT_S,
        )

    def _query(self, sql: str, *values: object) -> list[Row]:
        try:
            if self._connection is None:
                self._connection = self._connect()
                self._query("SET SESSION sql_log_bin = 0, lock_wait_timeout = 1, sql_mode = '', max_statement_time = 0")
                self._other_folders = _folders_of(self._query(_FOLDERS)[0], self._data)
            with self._connection.cursor() as cursor:
                cursor.execute(sql, values or None)
                return list(cursor.fetchall())
        except pymysql.MySQLError as fault:
            # The connection is kept if it can be, because a full server would not give another.
            if self._connection is not None and not self._connection.open:
                self._disconnect()
            raise ServerRefused(fault) from fault

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            with contextlib.suppress(pymysql.MySQLError, OSError):
                connection.close()

    def _answers_new_connection(self) -> bool:
        """Log in, because the server logs a connection that does not, and may block its host."""
        try:
            self._connect().close()
        except pymysql.MySQLError as fault:
            # A server that recovers has its socket already, but writes its pid file only when it is done.
            is_starting = not Path(self._parameters["pid"]).exists()
            return is_starting or not isinstance(fault.__context__, TimeoutError | BlockingIOError)
        return True

    # ---- Looking ----

    def _look_at_stopped_server(self) -> Observed:
        return Observed(Process.DOWN, failure=self._server.failure_of_start())

    def _look_at_running_server(self, run: str) -> Observed:
        try:
            link = self._link()  # This comes first, so that what was received is never older than what is applied.
            settings = self._query(_SETTINGS)[0]
        except ServerRefused as refusal:
            if refusal.number not in _ACCESS_DENIED:
                raise
            return Observed(Process.BUSY, run, failure=f"{NEEDS_COPY_REASON}, or its password is wrong: {refusal}")
        self._server.on_started()
        if not settings["logs"]:
            return Observed(Process.BUSY, run, failure="MariaDB needs log_bin and log_slave_updates")
        is_primary = settings["read_only"] in (0, "OFF")
        self._start_settings.set_role(is_primary=is_primary)
        seen = self._look_at_primary(run, settings) if is_primary else self._look_at_replica(run, settings, link)
        if self._query(_AWAITS_ROOM):
            return replace(seen, trouble=Trouble.DISK, detail="a disk was full, and MariaDB tries again only once a minute")
        if is_unreachable(settings["listens"]) and not seen.trouble:
            return replace(seen, trouble=Trouble.UNREACHABLE, detail=f"it listens only on '{settings['listens']}'")
        return seen

    def _look_at_primary(self, run: str, settings: Row) -> Observed:
        rows = self._query("SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master_%'")
        status = {row["Variable_name"].removeprefix("Rpl_semi_sync_master_"): row["Value"] for row in rows}
        never_gives_up = status["status"] == "ON" and settings["timeout_ms"] == NEVER_MS and settings["waits_for_nobody"]
        if time.monotonic() >= self._events_due_s:
            paused = sorted(_event_id(event) for event in self._query(_EVENTS) if event["status"] != "ENABLED")
            self._paused_events, self._events_due_s = tuple(paused[:PAUSED_EVENTS_MAX]), time.monotonic() + EVENTS_INTERVAL_S
        return Observed(
            Process.UP,
            run,
            is_primary=True,
            copy=_copy_of(settings),
            awaited=ANY_REPLICA if never_gives_up else "for a while" if settings["may_wait"] else "",
            confirming=int(status["clients"]),
            confirmed=int(status["yes_tx"]),
            waiting_commits=int(status["wait_sessions"]),
            paused_jobs=self._paused_events,
        )

    def _look_at_replica(self, run: str, settings: Row, link: Row) -> Observed:
        self._events_due_s = 0.0
        applied, received = _copy_of(settings), _copy_of(settings, link.get("Gtid_IO_Pos", ""))
        receives, applies = link.get("Slave_IO_Running", "No"), link.get("Slave_SQL_Running") == "Yes"
        # Once both threads have stopped, the next start of either deletes the relay log.
        is_stalled = not applies and bool(link.get("Last_SQL_Errno") or (receives == "No" and not applied.contains(received)))
        return Observed(
            Process.UP,
            run,
            copy=applied,
            received=received,
            is_durable=not link,
            source=link["Master_Host"] if applies and receives != "No" and link["Using_Gtid"] != "No" else "",
            is_receiving=receives == "Yes",
            confirms=bool(settings["confirms"]),
            trouble=Trouble.STALLED if is_stalled else Trouble.NONE,
            detail=(link["Last_SQL_Error"][:200] or "its replication was stopped") if is_stalled else "",
        )

    def _link(self) -> Row:
        return next(iter(self._query("SHOW SLAVE STATUS")), {})

    def _has_applied(self, link: Row) -> bool:
        settings = self._query(_SETTINGS)[0]
        return _copy_of(settings).contains(_copy_of(settings, link.get("Gtid_IO_Pos", "")))

    # ---- Commands ----

    def _carry_out(self, command: Command) -> None:
        match command.verb:
            case Verb.START if not self._server.run():
                self._start(rolls_back=command.may_discard)
            case Verb.FOLLOW:
                self._follow(command)
            case Verb.DRAIN:
                self._drain()
            case Verb.PROMOTE:
                self._promote(command)
            case Verb.BRANCH:
                self._branch(ends_sessions=command.may_discard)
            case Verb.AWAIT:
                self._set_waiting(waits=True)
            case Verb.ACKNOWLEDGE_ALONE:
                self._set_waiting(waits=False)
            case Verb.DEMOTE:
                self._demote()
            case Verb.STOP:
                self._disconnect()
                self._server.signal(signal.SIGTERM)
            case Verb.KILL:
                self._server.kill()

    def _server_command(self) -> list[str]:
        given = self._parameters
        paths = {"defaults-file": "config", "pid-file": "pid", "socket": "socket", "datadir": "datadir", "log-error": "log"}
        options = (f"--{option}={given[name]}" for option, name in paths.items())
        return [given["binary"], *options, *shlex.split(given.get("additional_parameters", ""))]

    def _start(self, *, rolls_back: bool) -> None:
        safe = ("--read-only", "--skip-slave-start", "--rpl-semi-sync-master-enabled=OFF", "--event-scheduler=OFF")
        durable = ("--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1", "--gtid-strict-mode=ON")
        recovery = _ROLL_BACK_OPTIONS if rolls_back else ("--rpl-semi-sync-slave-enabled=OFF",)
        self._server.launch([*self._server_command(), *safe, *durable, *recovery])

    def _stop_receiving(self) -> Row:
        """Stop the thread that receives, but not the one that applies. Return the state of the link afterwards."""
        link = self._link()
        if link and link["Slave_IO_Running"] != "No":
            if link["Slave_SQL_Running"] != "Yes":
                self._query("START SLAVE SQL_THREAD")
            # A replica that stops first tries to reach its primary, by default for 5 s. That would delay each failover.
            self._query("SET GLOBAL rpl_semi_sync_slave_kill_conn_timeout = 1")
            self._query("STOP SLAVE IO_THREAD")
        return self._link()

    def _follow(self, command: Command) -> None:
        self._set_waiting(waits=False)  # It would otherwise wait for a replica of its own.
        self._set_event_scheduler(runs=False)
        link = self._stop_receiving()
        self._query("SET GLOBAL rpl_semi_sync_slave_enabled = %s", int(command.confirms))
        if link and not command.may_discard and not self._has_applied(link):
            if link["Slave_SQL_Running"] == "Yes" and link["Master_Host"] == command.address:
                self._query("START SLAVE IO_THREAD")
            return
        self._forget_source()
        if not command.address:
            return
        given, settings = self._parameters, self._query(_SETTINGS)[0]
        self._query("SET GLOBAL gtid_slave_pos = %s", format_gtids(_tips(settings["logged"], settings["replicated"])))
        options: dict[str, object] = {"HOST": command.address, "PORT": int(given["replication_port"]), "CONNECT_RETRY": 1}
        options["HEARTBEAT_PERIOD"] = 1  # An idle primary notices a dead connection only when it sends something.
        options |= {"USER": given["replication_user"], "PASSWORD": given["replication_passwd"], **self._tls_options()}
        assignments = ", ".join(f"MASTER_{name} = %s" for name in options)
        self._query(f"CHANGE MASTER TO {assignments}, MASTER_USE_GTID = slave_pos", *options.values())
        self._query("START SLAVE")

    def _tls_options(self) -> dict[str, object]:
        """The certificates of `crm database` name their hosts. Those of an administrator need not."""
        given = self._parameters
        options: dict[str, object] = {f"SSL_{kind.upper()}": path for kind, path in tls_files(given).items()}
        is_required = is_true(given.get("replication_require_ssl", ""))
        if options or is_required:
            options = {"SSL": 1, "SSL_CA": "", "SSL_VERIFY_SERVER_CERT": int(bool(options) and is_required), **options}
        return options

    def _forget_source(self) -> None:
        self._query("STOP SLAVE")
        self._query("RESET SLAVE ALL")

    def _drain(self) -> None:
        self._end_clients()  # A backup's read lock would hold the replay up, and later the writes.
        link = self._stop_receiving()
        if wait_until(lambda: self._has_applied(link), STEP_TIMEOUT_S):
            self._forget_source()

    def _branch(self, *, ends_sessions: bool) -> None:
        self._query("SET GLOBAL server_id = %s", random.SystemRandom().randrange(1 << 16, 1 << 32))
        if ends_sessions:
            self._end_clients()  # An open session keeps the old server_id.

    def _promote(self, command: Command) -> None:
        if self._query(_SETTINGS)[0]["read_only"] in (0, "OFF"):
            return
        self._branch(ends_sessions=True)
        self._start_settings.set_role(is_primary=True)
        self._set_waiting(waits=bool(command.node))
        for event in self._query(_EVENTS):
            if event["status"] == "SLAVESIDE_DISABLED" and _event_id(event) not in command.paused_jobs:
                definer = "@".join(map(_quoted, filter(None, event["definer"].rsplit("@", 1))))
                with contextlib.suppress(ServerRefused):  # An event whose time has passed cannot be enabled.
                    self._query(f"ALTER DEFINER = {definer} EVENT {_quoted(event['db'])}.{_quoted(event['name'])} ENABLE")
        runs_events = self._is_event_scheduler_configured()
        self._query("SET GLOBAL read_only = OFF")
        self._set_event_scheduler(runs=runs_events)

    def _is_event_scheduler_configured(self) -> bool:
        """Ask the server's program, because a start overrides the setting."""
        binary, config, *options = self._server_command()
        try:
            said = subprocess.run(
                [binary, config, "--print-defaults"], capture_output=True, text=True, check=True, timeout=5
            ).stdout
        except (OSError, subprocess.SubprocessError):
            return False
        pairs = (word.replace("_", "-").partition("=") for word in (*said.split(), *options))
        values = [value.upper() for name, _, value in pairs if name == "--event-scheduler"]
        return bool(values) and values[-1] in ("", "ON", "1")

    def _set_event_scheduler(self, *, runs: bool) -> None:
        """An event with a privileged definer writes despite `read_only`, so a replica runs no scheduler."""
        if self._query("SELECT @@event_scheduler AS state")[0]["state"] == ("OFF" if runs else "ON"):
            self._query("SET GLOBAL event_scheduler = %s", "ON" if runs else "OFF")

    def _set_waiting(self, *, waits: bool) -> None:
        """AFTER_SYNC also hides a commit from other clients until the replica has it."""
        if waits:
            self._query(_DURABLE)
            self._query(f"""
                SET GLOBAL rpl_semi_sync_master_timeout = {NEVER_MS}, rpl_semi_sync_master_wait_no_slave = ON,
                  rpl_semi_sync_master_wait_point = AFTER_SYNC""")
        self._query("SET GLOBAL rpl_semi_sync_master_enabled = %s", int(waits))
        self._query(_DURABLE)

    def _demote(self) -> None:
        try:
            if self._disk.fault() or self._query(_AWAITS_ROOM):
                # A commit that the log had no room for keeps its GTID, so the server could never follow.
                # Only a recovery drops that GTID.
                self._server.kill()
                return
            self._set_event_scheduler(runs=False)
            self._end_clients()
            self._query("SET GLOBAL read_only = ON")
        except ServerRefused as refusal:
            if refusal.number not in (_LOCK_TIMEOUT, _LOST_CONNECTION):
                self._server.kill()  # Nothing else would keep it from accepting writes.
                raise

    def _end_clients(self) -> None:
        for row in self._query(_CLIENTS):
            try:
                self._query("KILL %s", row["id"])
            except ServerRefused as refusal:
                if refusal.number != _NO_SUCH_SESSION:
                    raise


def _folders_of(paths: Row, data: Path) -> tuple[Path, ...]:
    """Return the folders that the result of _FOLDERS names. A relative path begins at the data directory."""
    logs = (Path(paths[name]).parent for name in ("binary_log", "relay_log") if paths[name])
    others = (paths[name] for name in ("redo_logs", "tables", "undo_logs") if paths[name])
    return tuple(data / each for each in (*logs, *others))


def _tips(*positions: str) -> list[tuple[int, int, int]]:
    """Return the latest GTID of each domain in any of the `positions`."""
    gtids = sorted((gtid for text in positions for gtid in parse_gtids(text)), key=lambda gtid: gtid[2])
    return sorted({gtid[0]: gtid for gtid in gtids}.values())


def _copy_of(settings: Row, received: str = "") -> Copy:
    def branches(gtids: list[tuple[int, int, int]]) -> tuple[tuple[str, int], ...]:
        return tuple((f"{domain}-{server}", sequence) for domain, server, sequence in gtids[-BRANCHES_MAX:])

    applied = _tips(settings["replicated"], settings["logged"])
    tips = _tips(format_gtids(applied), received)
    past = sorted(
        {*parse_gtids(settings["history"]), *parse_gtids(settings["replicated"]), *applied} - set(tips), key=lambda gtid: gtid[2]
    )
    return Copy(ORIGIN, branches(tips), branches(past))


def _event_id(event: Row) -> int:
    return zlib.crc32(f"{event['db']}.{event['name']}".encode())


def _quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"
