"""Drives a PostgreSQL server of version 13 or later. See "High Availability, Load Balancing, and Replication" in its manual."""

from __future__ import annotations

import contextlib
import re
import shlex
import signal
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import pg8000.exceptions
import pg8000.native
from msgspec.structs import replace

from standfast.agents.database.contract import Command, Observed, Process, Verb
from standfast.base.database_records import PGSQL_PARAMETER_DEFAULTS
from standfast.base.database_reports import Trouble
from standfast.base.exit_reasons import NEEDS_COPY_REASON
from standfast.host.postgresql_login import split_password
from standfast.runtime.databases.disk_probe import DiskProbe
from standfast.runtime.databases.driver import QUERY_TIMEOUT_S, CommandFailed, Driver, is_unreachable, wait_until
from standfast.runtime.databases.postgresql_files import (
    CONTROL_TIMEOUT_S,
    MODE_FILE,
    NOBODY,
    RECOVERY_FILE,
    RECOVERY_TARGETS,
    STANDBY_SIGNAL,
    PostgresqlFiles,
    literal,
)
from standfast.runtime.databases.postgresql_rewind import Rewind, has_left_newest_timeline
from standfast.runtime.databases.server_process import ServerProcess

STEP_TIMEOUT_S = 1.0
"""How long one command waits for the server to react. The machine repeats it or keeps looking."""
CHECKPOINT_TIMEOUT_S = 5.0

_PROBE = "standfast-probe"
_RECOVERY_PARAMETERS = ("restore_command", "archive_cleanup_command", "recovery_end_command")
_AWAITS_LOG = ("RecoveryRetrieveRetryInterval", "RecoveryWalStream")
"""The wait events of a recovery that has replayed all the log that it has."""
_HELD_BACK = ("RecoveryPause", "RecoveryApplyDelay")

_ROLE = "SELECT pg_is_in_recovery(), current_setting('listen_addresses'), current_setting('synchronous_standby_names')"
_IS_COMMIT_WEAK = """(SELECT setting NOT IN ('on', 'remote_apply') AND source IN ('configuration file', 'command line')
  FROM pg_settings WHERE name = 'synchronous_commit')"""
_PRIMARY = """
SELECT pg_current_wal_flush_lsn() - '0/0', left(pg_walfile_name(pg_current_wal_flush_lsn()), 8),
  current_setting('synchronous_commit'), (SELECT count(*) FROM pg_stat_get_activity(NULL) WHERE wait_event = 'SyncRep'),
  count(*), coalesce(max(flush_lsn - '0/0'), 0)
FROM pg_stat_get_wal_senders() WHERE sync_state = 'sync'"""
_REPLICA = """
SELECT pg_last_wal_replay_lsn() - '0/0', coalesce(pg_last_wal_receive_lsn() - '0/0', 0),
  (SELECT status FROM pg_stat_get_wal_receiver()), current_setting('standfast.source', true),
  (SELECT wait_event FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup')"""
_END_READERS = """
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"""


class PostgresqlDriver(Driver):
    """The driver for a resource with the parameters of the agent ocf:heartbeat:pgsql."""

    defaults = PGSQL_PARAMETER_DEFAULTS | {"logfile": "/dev/null", "socketdir": "/var/run/postgresql"}

    def __init__(self, node: str, parameters: Mapping[str, str], note: int) -> None:
        super().__init__(node, parameters)
        given = self._parameters
        self._files = files = PostgresqlFiles(given)
        self.user, log = given["pgdba"], Path(given["logfile"])
        self.folders = {Path(given["socketdir"]): 0o2775, files.folder: 0o700, log.parent: 0o750}
        self._socket = f"{given['socketdir']}/.s.PGSQL.{given['pgport']}"
        self._server = ServerProcess(
            "PostgreSQL", ("postgres", "postmaster"), files.data, files.data / "postmaster.pid", log, note
        )
        self._disk = DiskProbe(lambda: _written_folders(files.data))
        self._rewind = Rewind(files)
        self._connection: Any = None
        self._system = ""
        self._replayed_run = ""
        """The run in which the server was seen to have replayed all its own log."""
        self._has_launched = False
        """True from a launch until the server is next seen DOWN."""
        self._overrides: dict[str, object] = {}
        """The settings that the last launch has replaced, because a replica could not start with this host's own."""
        self._followed: tuple[str, str] = ("", "")
        """The address that the server was last told to follow, and the host that was chosen for it."""

    # ---- Connections ----

    def _connect(self, name: str = "standfast", timeout_s: float = QUERY_TIMEOUT_S) -> Any:
        """A session in template1 would keep everybody from creating a database, so that is only the second choice."""
        options = {"unix_sock": self._socket, "application_name": name, "timeout": timeout_s, "ssl_context": False}
        options["password"] = self._parameters.get("monitor_password")
        try:
            connection = pg8000.native.Connection(self.user, database="postgres", **options)
        except pg8000.exceptions.DatabaseError as refusal:
            if refusal.args[0].get("C") != "3D000":  # invalid_catalog_name
                raise
            connection = pg8000.native.Connection(self.user, database="template1", **options)
        connection.run("SET search_path = pg_catalog; SET statement_timeout = 0; SET log_statement = none")
        return connection

    def _query(self, sql: str, **values: object) -> list[list[Any]]:
        try:
            if self._connection is None:
                self._connection = self._connect()
                self._system = str(self._connection.run("SELECT system_identifier FROM pg_control_system()")[0][0])
                if not self._connection.run("SELECT pg_is_in_recovery()")[0][0]:
                    self._create_slots()
            return self._connection.run(sql, **values) or []
        except (pg8000.exceptions.Error, OSError) as fault:
            self._disconnect()
            said = fault.args[0] if fault.args else fault
            raise CommandFailed(str(said.get("M", "") if isinstance(said, dict) else fault)) from fault

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            with contextlib.suppress(pg8000.exceptions.Error, OSError):
                connection.close()

    def _run_aside(self, sql: str, timeout_s: float) -> threading.Thread:
        """Run a statement that may wait for long in a session of its own. Only its effect counts."""

        def run() -> None:
            with contextlib.suppress(pg8000.exceptions.Error, OSError), self._connect(_PROBE, timeout_s) as connection:
                connection.run(sql)

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def _answers_new_connection(self) -> bool:
        """Send nothing. The server forks, closes the connection and logs no line, however many sessions it has."""
        with socket.socket(socket.AF_UNIX) as probe:
            probe.settimeout(QUERY_TIMEOUT_S)
            try:
                probe.connect(self._socket)
                probe.shutdown(socket.SHUT_WR)
                probe.recv(1)
            except OSError as fault:
                return not isinstance(fault, TimeoutError | BlockingIOError)
        return True

    # ---- Looking ----

    def _look_at_stopped_server(self) -> Observed:
        if self._rewind.is_running:
            return Observed(Process.BUSY)
        if self._relaunch_with_overrides():
            return Observed(Process.BUSY, self._server.run())
        failure = self._rewind.failure or self._server.failure_of_start()
        return Observed(Process.DOWN, copy=self._files.resumable_copy(), failure=failure)

    def _look_at_running_server(self, run: str) -> Observed:
        status = (self._files.data / "postmaster.pid").read_bytes().splitlines()[7:8]
        if not status or status[0].strip() in (b"starting", b"stopping"):
            self._disconnect()  # A smart shutdown would wait for this session.
            return Observed(Process.BUSY, run)
        is_replica, listens, names = self._query(_ROLE)[0]
        self._server.on_started()
        seen = self._look_at_replica(run) if is_replica else self._look_at_primary(run, names)
        if is_unreachable(listens, self._parameters.get("master_ip", "")):
            return replace(seen, trouble=Trouble.UNREACHABLE, detail=f"listen_addresses is '{listens}'")
        return seen

    def _look_at_primary(self, run: str, names: str) -> Observed:
        flushed, timeline, commit_mode, waiting, confirming, confirmed = self._query(_PRIMARY)[0]
        is_weak = commit_mode not in ("on", "remote_apply") and self._query(f"SELECT {_IS_COMMIT_WEAK}")[0][0]
        return Observed(
            Process.UP,
            run,
            is_primary=True,
            copy=self._files.copy_at(self._system, int(timeline, 16), int(flushed)),
            awaited=NOBODY if names and is_weak else names.strip('"').lower(),
            confirming=confirming,
            confirmed=int(confirmed),
            waiting_commits=waiting,
        )

    def _look_at_replica(self, run: str) -> Observed:
        replayed, received, link, source, wait_event = self._query(_REPLICA)[0]
        if link or wait_event in (*_AWAITS_LOG, *_HELD_BACK):
            self._replayed_run = run
        if self._replayed_run != run:
            return Observed(Process.UP, run)
        if not link and wait_event in _AWAITS_LOG:
            received = replayed  # The rest is the beginning of a record whose end never came.
        timeline = self._files.newest_timeline()
        applied, stored = (self._files.copy_at(self._system, timeline, int(at)) for at in (replayed, max(replayed, received)))
        return Observed(
            Process.UP,
            run,
            copy=applied,
            received=stored,
            source=source or "",
            is_receiving=link == "streaming",
            confirms=True,
            is_outgrown=wait_event == "RecoveryPause" and bool(self._lacking_limits(self._present_setting)),
        )

    def _lacking_limits(self, setting: Callable[[str], str]) -> dict[str, int]:
        """Return the primary's limits that exceed this server's. `setting` gives one of the latter, or "" if it is unknown."""
        limits = self._files.limits_of_primary()
        return {name: needed for name, needed in limits.items() if needed > int(setting(name) or needed)}

    def _present_setting(self, name: str) -> str:
        return str(self._query("SELECT current_setting(:name)", name=name)[0][0])

    def _setting_at_launch(self, name: str) -> str:
        program, *options = self._command_line()
        command = [program, "-C", name, *options]
        try:
            return subprocess.check_output(command, stderr=subprocess.DEVNULL, text=True, timeout=CONTROL_TIMEOUT_S)
        except (OSError, subprocess.SubprocessError):
            return ""

    # ---- Commands ----

    def _carry_out(self, command: Command) -> None:
        match command.verb:
            case Verb.START:
                self._start_as_replica(command.address)
            case Verb.FOLLOW:
                self._set_source(command.address)
                self._files.write_settings(MODE_FILE, self._mode_of_replica())
                self._query("SELECT pg_reload_conf()")
                self._drop_slots()
            case Verb.PROMOTE:
                self._promote(command.node.lower())
            case Verb.AWAIT:
                self._await(command.node.lower())
            case Verb.ACKNOWLEDGE_ALONE:
                self._set_awaited("")
            case Verb.CHECKPOINT:
                self._run_aside("CHECKPOINT", CHECKPOINT_TIMEOUT_S).join(CHECKPOINT_TIMEOUT_S)
            case Verb.DEMOTE | Verb.STOP:
                # A fast shutdown ends the sessions that wait for a replica, and tells none of them of a success.
                self._disconnect()
                self._server.signal(signal.SIGINT)
            case Verb.KILL:
                self._server.kill()
            case Verb.REWIND if not self._server.run():
                self._rewind.begin(f"{self._login(command.address)} dbname=postgres connect_timeout=10")

    def _start_as_replica(self, address: str) -> None:
        if self._server.run() or self._rewind.is_running:
            return
        if self._rewind.has_spoiled_copy:
            raise CommandFailed(f"{NEEDS_COPY_REASON}: a rewind has not finished")
        if not (self._files.data / "PG_VERSION").exists():
            raise CommandFailed(f"{NEEDS_COPY_REASON}: {self._files.data} holds no database")
        self._set_source(address)
        self._files.write_settings(MODE_FILE, self._mode_of_replica())
        (self._files.data / STANDBY_SIGNAL).touch(0o600)
        self._launch({})

    def _launch(self, overrides: dict[str, object]) -> None:
        files = self._files
        self._rewind.failure, self._overrides = "", overrides
        if found := re.search(r"(?m)^\s*stats_temp_directory\s*=\s*'([^']+)'", files.config.read_text(errors="replace")):
            (files.data / found[1]).mkdir(0o700, exist_ok=True)  # Up to version 14, Debian keeps this folder under /run.
        self._server.launch(self._command_line())
        self._has_launched = True

    def _relaunch_with_overrides(self) -> bool:
        """Repeat a start that has just failed, if other settings will cure that. Each repetition needs new ones, so this ends.

        A replica refuses to start with lower limits than its primary's. To compare them before each launch would prolong every
        switchover, because that takes a process for each.

        A diverged copy refuses to start once it knows of the newer timeline, from the primary or from an archive. It must run
        all the same, because only then can the primary judge it, and allow its rewind.
        """
        has_just_failed, self._has_launched = self._has_launched and self._server.failure_of_start(), False
        if not has_just_failed:
            return False
        with contextlib.suppress(OSError):
            overrides = {**self._overrides, **self._lacking_limits(self._setting_at_launch)}
            if has_left_newest_timeline(self._files):
                overrides["recovery_target_timeline"] = "current"
            if overrides != self._overrides:
                self._launch(overrides)
        return self._has_launched

    def _command_line(self) -> list[str]:
        files, given = self._files, self._parameters
        options = ["-D", str(files.data), "-c", f"config_file={files.config}", "-c", "hot_standby=on", "-p", given["pgport"]]
        if host := given.get("pghost"):
            options += ["-h", host]
        overrides = (f"--{name}={value}" for name, value in self._overrides.items())
        return [str(files.programs / "postgres"), *options, *shlex.split(given.get("start_opt", "")), *overrides]

    def _login(self, host: str) -> str:
        given = self._parameters
        options, environment = split_password(given.get("primary_conninfo_opt", ""))
        words = {"host": host, "port": given["pgport"], "user": given["repuser"], "application_name": self._node.lower()}
        words["options"] = "-c wal_sender_timeout=5s"  # For this link only: a backup's client may stall for longer.
        if environment:
            words["passfile"] = str(self._files.write_password(environment["PGPASSWORD"]))
        return " ".join([*(f"{key}={literal(value)}" for key, value in words.items()), options])

    def _set_source(self, address: str) -> None:
        """Follow the node's own address, which needs no wait for the failover IP. If that is tried again, take the latter."""
        given = self._parameters
        failover_ip = given.get("master_ip", address)
        # A replica that connects to its own host streams from itself.
        host = failover_ip if self._followed == (address, address) and not _is_local(failover_ip) else address
        self._followed = address, host
        settings = {name: given[name] for name in _RECOVERY_PARAMETERS if name in given}
        # A target that a restore has left behind would end the replay, while the replica goes on confirming.
        settings |= dict.fromkeys(RECOVERY_TARGETS, "")
        settings |= {"recovery_target_timeline": "latest", "wal_retrieve_retry_interval": "500ms", "standfast.source": address}
        if address:
            settings["primary_conninfo"] = self._login(host)
            settings["primary_slot_name"] = self._slot_of(self._node)
        self._files.write_settings(RECOVERY_FILE, settings)

    def _promote(self, replica: str) -> None:
        if not self._server.run():
            if self._files.resumable_copy() is None:
                raise CommandFailed("the server needs a recovery, and cannot resume")
            self._files.write_settings(RECOVERY_FILE, {})
            self._files.write_settings(MODE_FILE, self._mode(replica))
            self._launch({})
        elif self._query(_ROLE)[0][0]:
            # A replica that tries to connect notices a promotion only after its pause between two attempts.
            self._set_source("")
            self._set_awaited(replica)
            self._create_slots()
            self._query("SELECT pg_promote(wait => false)")
            if not wait_until(lambda: not self._query(_ROLE)[0][0], STEP_TIMEOUT_S):
                self._query(_END_READERS)  # The replay waits up to max_standby_streaming_delay for a query in its way.

    def _await(self, replica: str) -> None:
        """Make the commits wait for `replica`, and prove that they do.

        A session waits only once the checkpointer has read the setting, and that process may be busy with the disk for seconds.
        No view shows whether it has. So the server first awaits nobody, until a commit is seen waiting.

        The replica may confirm that commit before its word counts. Only its next reply then releases the commit, and an idle
        replica sends none for seconds. So one more record follows, which itself waits for nobody.
        """
        self._set_awaited(NOBODY)
        commit = "SET synchronous_commit = {}; SELECT pg_logical_emit_message(true, 'standfast', '')"
        is_waiting = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' LIMIT 1"
        probes: list[threading.Thread] = []

        def is_commit_waiting() -> bool:
            if not (probes and probes[-1].is_alive()):
                probes.append(self._run_aside(commit.format("on"), 2 * QUERY_TIMEOUT_S))
            return bool(self._query(is_waiting))

        if not wait_until(is_commit_waiting, STEP_TIMEOUT_S):
            raise CommandFailed("commits do not wait for a replica yet")
        self._set_awaited(replica)
        self._run_aside(commit.format("local"), QUERY_TIMEOUT_S)

    def _mode(self, replica: str) -> dict[str, str]:
        settings = {"synchronous_standby_names": replica if replica in ("", NOBODY) else f'"{replica}"'}
        return settings | ({"synchronous_commit": "on"} if self._files.has_setting(MODE_FILE, "synchronous_commit") else {})

    def _mode_of_replica(self) -> dict[str, str]:
        """A synchronous replica that somebody else promotes acknowledges nothing."""
        return self._mode("" if self._parameters.get("rep_mode") == "async" else NOBODY)

    def _set_awaited(self, replica: str) -> None:
        settings = self._mode(replica)
        if replica and self._query(f"SELECT {_IS_COMMIT_WEAK}")[0][0]:
            settings["synchronous_commit"] = "on"
        self._files.write_settings(MODE_FILE, settings)
        self._query("SELECT pg_reload_conf()")
        if not wait_until(lambda: self._query(_ROLE)[0][2] == settings["synchronous_standby_names"], STEP_TIMEOUT_S):
            raise CommandFailed(f"synchronous_standby_names has not changed: look for it, or an error, in {self._files.config}")

    # ---- Replication slots ----

    def _slot_of(self, node: str) -> str:
        prefix = self._parameters.get("replication_slot_name")
        return f"{prefix}_{re.sub('[.-]', '_', node.lower())}" if prefix else ""

    @property
    def _slots_of_others(self) -> list[str]:
        others = (node for node in self._parameters.get("node_list", "").split() if node.lower() != self._node.lower())
        return [slot for node in others if (slot := self._slot_of(node))]

    def _create_slots(self) -> None:
        for slot in self._slots_of_others:
            is_missing = "NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = :slot)"
            self._query(f"SELECT pg_create_physical_replication_slot(:slot, true) WHERE {is_missing}", slot=slot)

    def _drop_slots(self) -> None:
        """The slots from this server's time as the primary would keep its log for ever."""
        for slot in self._slots_of_others:
            sql = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = :slot AND NOT active"
            self._query(sql, slot=slot)


def _written_folders(data: Path) -> Iterator[Path]:
    """Yield the data directory, and its links to what may lie on other disks: the log and the tablespaces."""
    yield from (data, data / "pg_wal")
    with contextlib.suppress(OSError):  # A rebuild may just be moving the data directory.
        yield from (data / "pg_tblspc").iterdir()


def _is_local(address: str) -> bool:
    """Return True if this host has `address`. A datagram socket learns its route without sending anything."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect((address, 1))
            return bool(probe.getsockname()[0] == address) or address.startswith("127.")
    except OSError:
        return False
