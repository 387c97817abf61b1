"""The statements that inspect a MariaDB server and change its role. mariadb_roles.py decides when.

See "Semisynchronous Replication" and "Global Transaction ID" in MariaDB's manual.
"""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from standfast.base.cib_values import is_true
from standfast.host.mariadb_client import QUERY_TIMEOUT_S, MariadbClient, QueryFailed, contains_history, sql_string, tls_files

POLL_INTERVAL_S = 0.05
ACK_TIMEOUT_S = 1.0
"""Commits count as stuck if no replica has confirmed any of them for this long."""
_NEVER_MS = 2**32 - 1
"""The longest semi-synchronous timeout, 49 days. After its timeout, a server would acknowledge alone, unknown to the cluster."""

_DURABLE_SETTINGS = "SET GLOBAL sync_binlog = 1, innodb_flush_log_at_trx_commit = 1, gtid_strict_mode = ON;"
"""The first two keep each acknowledged commit, and its entry in the binary log, through a power cut.

Strict mode stops a replica at a transaction that conflicts with its own history. It also lets a former primary fetch its own
transactions again, after its crash recovery has rolled them back (MDEV-28609).
"""
_STATUS = "(SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'rpl_semi_sync_{}')"
_STATE_QUERY = f"""
SELECT @@read_only AS read_only, @@server_id AS server_id, @@gtid_binlog_state AS history, @@gtid_current_pos AS position,
  @@rpl_semi_sync_slave_enabled AS confirms, @@rpl_semi_sync_master_timeout AS ack_timeout_ms,
  {_STATUS.format("master_status")} AS waits, {_STATUS.format("master_clients")} AS confirming,
  {_STATUS.format("master_wait_sessions")} AS waiting, {_STATUS.format("master_yes_tx")} AS confirmed;
SHOW SLAVE STATUS;
"""


class ServerState(NamedTuple):
    """What a server says about itself.

    - `history` is its gtid_binlog_state. `position` is the GTID that it has applied, and `received` the one in its relay log.
    - `source_id` is the server_id of the primary that it replicates from at the moment, or "".
    - `is_synchronous` is True if it acknowledges no commit before one of its `confirming_replicas` has received that commit.
    """

    is_writable: bool
    server_id: str
    history: str = ""
    position: str = ""
    received: str = ""
    source_id: str = ""
    uses_gtid: bool = True
    lag_s: int = 0
    confirms_commits: bool = False
    is_synchronous: bool = False
    confirming_replicas: int = 0
    waiting_commits: int = 0
    confirmed_commits: int = 0

    def follows(self, primary: ServerState) -> bool:
        """Return True if this server replicates from `primary`, and has no transaction of its own. Read `primary` last."""
        return not self.is_writable and self.source_id == primary.server_id and contains_history(primary.history, self.history)


class MariadbServer:
    """The server on `host`, or the local server if `host` is empty. Every method raises QueryFailed if the server fails it."""

    def __init__(self, parameters: Mapping[str, str], host: str = "", timeout_s: float = QUERY_TIMEOUT_S) -> None:
        self._parameters = parameters
        self._query = MariadbClient(parameters, host, timeout_s).query

    def state(self) -> ServerState:
        said = self._query(_STATE_QUERY)
        is_replicating = said.get("Slave_IO_Running") == said.get("Slave_SQL_Running") == "Yes"
        uses_gtid = said.get("Using_Gtid") != "No"
        lag = said.get("Seconds_Behind_Master", "")
        return ServerState(
            is_writable=said["read_only"] in ("0", "OFF"),
            server_id=said["server_id"],
            history=said["history"],
            position=said["position"],
            received=said.get("Gtid_IO_Pos", "") if uses_gtid else said["position"],
            source_id=said["Master_Server_Id"] if is_replicating else "",
            uses_gtid=uses_gtid,
            lag_s=int(lag) if lag.isdecimal() else 0,
            confirms_commits=said["confirms"] == "1",
            is_synchronous=said["waits"] == "ON" and int(said["ack_timeout_ms"]) == _NEVER_MS,
            confirming_replicas=int(said["confirming"]),
            waiting_commits=int(said["waiting"]),
            confirmed_commits=int(said["confirmed"]),
        )

    # ---- as a replica ---------------------------------------------------------------------------------------------------

    def follow(self, host: str) -> None:
        """Replicate from `host`, beginning after the last transaction that this server has applied. This drops the relay log."""
        given = self._parameters
        tls = "".join(f", MASTER_SSL_{kind.upper()} = {sql_string(path)}" for kind, path in tls_files(given).items())
        if is_true(given.get("replication_require_ssl", "")):
            tls += ", MASTER_SSL_VERIFY_SERVER_CERT = 1" if tls else ", MASTER_SSL_CA = ''"
        # When a replica stops, it first tries to reach its primary, by default for 5 s. That would delay each failover.
        self._query(f"""
            STOP SLAVE; RESET SLAVE ALL; {_DURABLE_SETTINGS}
            SET GLOBAL rpl_semi_sync_master_enabled = OFF, rpl_semi_sync_slave_enabled = ON,
              rpl_semi_sync_slave_kill_conn_timeout = 1;
            SET GLOBAL gtid_slave_pos = @@gtid_current_pos;
            CHANGE MASTER TO MASTER_HOST = {sql_string(host)}, MASTER_PORT = {int(given["replication_port"])},
              MASTER_USER = {sql_string(given["replication_user"])}, MASTER_PASSWORD = {sql_string(given["replication_passwd"])},
              MASTER_USE_GTID = slave_pos, MASTER_CONNECT_RETRY = 1 {tls and ", MASTER_SSL = 1" + tls};
            START SLAVE;
        """)

    def set_confirming(self, *, confirms: bool) -> None:
        """Set whether this replica confirms its primary's commits. The setting takes effect with a new connection."""
        self._query(f"STOP SLAVE IO_THREAD; SET GLOBAL rpl_semi_sync_slave_enabled = {int(confirms)}; START SLAVE IO_THREAD")

    def apply_relay_log(self, timeout_s: float) -> None:
        """Stop receiving, and wait until everything that was received is applied. Then forget the primary."""
        if not self._query("SHOW SLAVE STATUS"):
            return
        said = self._query("STOP SLAVE IO_THREAD; SHOW SLAVE STATUS", timeout_s)
        while not self._has_applied_relay_log(said):
            if said["Slave_SQL_Running"] != "Yes":
                reason = said["Last_SQL_Error"] or "its replication was stopped"
                raise QueryFailed(f"it has not applied all that it has received: {reason}")
            time.sleep(POLL_INTERVAL_S)
            said = self._query("SHOW SLAVE STATUS")
        self._query("STOP SLAVE; RESET SLAVE ALL", timeout_s)

    def _has_applied_relay_log(self, status: Mapping[str, str]) -> bool:
        if status["Using_Gtid"] != "No":
            return self._query(f"SELECT MASTER_GTID_WAIT({sql_string(status['Gtid_IO_Pos'])}, 1) AS late")["late"] == "0"
        # An earlier release has connected this replica. Its relay log may end within a transaction, which is never applied.
        applied = (status["Relay_Master_Log_File"], status["Exec_Master_Log_Pos"])
        is_idle = "read all relay log" in status["Slave_SQL_Running_State"]
        return is_idle or applied == (status["Master_Log_File"], status["Read_Master_Log_Pos"])

    # ---- as the primary -------------------------------------------------------------------------------------------------

    def binlog_position(self) -> tuple[str, str]:
        said = self._query("SHOW MASTER STATUS")
        if "File" not in said:
            raise QueryFailed("it has no binary log: set log_bin")
        return said["File"], said["Position"]

    def accept_writes(self) -> None:
        self._query(f"{_DURABLE_SETTINGS} SET GLOBAL rpl_semi_sync_master_enabled = OFF; SET GLOBAL read_only = OFF")

    def wait_for_replica(self) -> None:
        """Acknowledge no more commits before a replica has received them. Until then, no other client sees them either."""
        self._query(f"""
            {_DURABLE_SETTINGS}
            SET GLOBAL rpl_semi_sync_master_timeout = {_NEVER_MS}, rpl_semi_sync_master_wait_no_slave = ON,
              rpl_semi_sync_master_wait_point = AFTER_SYNC;
            SET GLOBAL rpl_semi_sync_master_enabled = ON;
        """)

    def acknowledge_alone(self) -> None:
        """Stop waiting for a replica. This also acknowledges the commits that are waiting."""
        self._query(f"SET GLOBAL rpl_semi_sync_master_enabled = OFF; {_DURABLE_SETTINGS}")

    def limit_wait_for_replica(self) -> None:
        """Let this server give up on a lost replica by itself, as it must if nothing but the agent watches it."""
        self._query("SET GLOBAL rpl_semi_sync_master_timeout = DEFAULT, rpl_semi_sync_master_wait_no_slave = OFF")

    def are_commits_stuck(self) -> bool:
        """Return True if commits wait for a replica, and none is confirmed within ACK_TIMEOUT_S."""
        first = latest = self.state()
        until_s = time.monotonic() + ACK_TIMEOUT_S
        while latest.waiting_commits and latest.confirmed_commits == first.confirmed_commits:
            if time.monotonic() >= until_s:
                return True
            time.sleep(4 * POLL_INTERVAL_S)
            latest = self.state()
        return False

    def refuse_writes(self) -> bool:
        """Disconnect the clients, and make the server read-only. Return False if a write is still unfinished after a second.

        A session that waits for a replica is spared, because it would react by committing.
        """
        clients = """
            SELECT GROUP_CONCAT(id) AS ids FROM information_schema.processlist
            WHERE id <> CONNECTION_ID() AND user NOT IN ('system user', 'event_scheduler')
              AND command NOT LIKE 'Binlog Dump%' AND IFNULL(state, '') NOT LIKE '%semi-sync%'
        """
        sessions = [int(word) for word in self._query(clients)["ids"].split(",") if word.isdecimal()]
        # A session may have ended meanwhile (error 1094). Error 1205 is the timeout of the lock.
        said = self._query(f"""DELIMITER //
            BEGIN NOT ATOMIC
              DECLARE CONTINUE HANDLER FOR 1094, 1205 BEGIN END;
              {" ".join(f"KILL {session};" for session in sessions)}
              SET SESSION lock_wait_timeout = 1; SET GLOBAL read_only = ON; SELECT @@read_only AS read_only;
            END//
        """)
        return said["read_only"] not in ("0", "OFF")

    # ---- the local process ----------------------------------------------------------------------------------------------

    def is_running(self) -> bool:
        return self._pid() is not None

    def kill(self) -> None:
        """Kill the local server, and wait until it is gone."""
        if (pid := self._pid()) is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        while self.is_running():
            time.sleep(POLL_INTERVAL_S)

    def _pid(self) -> int | None:
        try:
            pid = int(Path(self._parameters["pid"]).read_text())
            return pid if b"mariadbd" in Path(f"/proc/{pid}/cmdline").read_bytes() else None
        except (OSError, ValueError):
            return None
