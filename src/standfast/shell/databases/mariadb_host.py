"""Prepares a host for MariaDB, and copies the primary's data with mariadb-dump, which every installation has."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import tempfile
import time
import zlib
from collections.abc import Generator, Iterator, Mapping
from pathlib import Path

from standfast.base.database_records import MYSQL_PARAMETER_DEFAULTS
from standfast.base.report import Refused, error
from standfast.host.mariadb_client import MariadbClient, QueryFailed, format_gtids, parse_gtids, sql_string
from standfast.shell.databases.server_host import COMMAND_TIMEOUT_S, CopyProgress, program_failed, run
from standfast.shell.hosts.node_services import has_systemd

SETTINGS_FILE = Path("/etc/mysql/mariadb.conf.d/90-replication.cnf")
SETTINGS = """\
# Written by `crm database`. The cluster starts and stops this server, and controls its semi-synchronous replication.
[mysqld]
bind-address = *
server-id = {server_id}
log_bin = mysql-bin
log_slave_updates
skip-name-resolve
"""
PAM_FILE = Path("/etc/pam.d/runuser-l")
"""The agent starts the server with `runuser -l`. As a login session, it would be killed at a reboot before it is demoted."""
POLL_INTERVAL_S = 0.2
EMPTY_SERVER_BYTES = 128 * 2**20
"""What a server without tables takes on disk, mostly for its redo log."""

_PATH_OPTIONS = ("log-bin", "relay-log", "innodb-data-home-dir", "innodb-log-group-home-dir", "innodb-undo-directory")
_TABLES_QUERY = """
SELECT IFNULL(SUM(data_length + index_length), 0) AS size, @@gtid_binlog_state AS history,
  IFNULL(SUM(engine <> 'InnoDB' AND table_schema NOT IN ('mysql', 'sys')), 0) AS without_snapshot
FROM information_schema.tables WHERE table_schema NOT IN ('information_schema', 'performance_schema')
"""
_TABLES_QUERY_TIMEOUT_S = 120.0


class MariadbHost:
    """The ServerHost for a resource that the script `mariadb` has configured."""

    def __init__(self, parameters: Mapping[str, str], node: str) -> None:
        self._parameters = MYSQL_PARAMETER_DEFAULTS | dict(parameters)
        self._node = node
        self.data = Path(self._parameters["datadir"]).resolve()
        self.user = self._parameters["user"]
        self._defaults_file = f"--defaults-file={self._parameters['config']}"

    def missing_settings(self) -> dict[Path, str]:
        files = {}
        if not {"log-bin", "log-slave-updates"} <= self._server_options().keys():
            if SETTINGS_FILE.exists():
                raise Refused(error("database.settings", f"{SETTINGS_FILE} lacks log_bin or log_slave_updates", "", "add both"))
            files[SETTINGS_FILE] = SETTINGS.format(server_id=zlib.crc32(self._node.encode()) or 1)
        rules = PAM_FILE.read_text() if PAM_FILE.exists() else ""
        if (without_session := re.sub(r"(?m)^(?=[^#\n]*pam_systemd)", "#", rules)) != rules:
            files[PAM_FILE] = without_session
        return files

    def release_server(self) -> None:
        if has_systemd():
            run(["systemctl", "disable", "--now", "mariadb"])
        with contextlib.suppress(FileNotFoundError, ValueError):
            if Path("/proc", str(int(Path(self._parameters["pid"]).read_text()))).exists():
                what = "a MariaDB server that the cluster does not know is running here"
                raise Refused(error("database.running", what, "", "mariadb-admin shutdown"))

    def create_replication_user(self) -> None:
        user = f"{sql_string(self._parameters['replication_user'])}@'%'"
        statements = f"""
            CREATE OR REPLACE USER {user} IDENTIFIED BY {sql_string(self._parameters["replication_passwd"])};
            GRANT ALL ON *.* TO {user} WITH GRANT OPTION;
        """
        with self._private_server(self.data) as client:
            run(client, statements)

    def copy_warnings(self, primary_address: str) -> list[str]:
        for name, path in self._server_options().items():
            if name in _PATH_OPTIONS and path.startswith("/"):
                why = "a copy would overwrite the old files there"
                raise Refused(
                    error("database.layout", f"{name} is an absolute path", why, "make it relative to the data directory")
                )
        if count := int(self._tables(primary_address)["without_snapshot"]):
            return [f"All writes on the primary wait during the copy, because not all tables use InnoDB ({count} do not)."]
        return []

    def copy(self, primary_address: str, folder: Path) -> Generator[CopyProgress]:
        tables = self._tables(primary_address)
        total_bytes = int(tables["size"]) + EMPTY_SERVER_BYTES
        yield CopyProgress(0, total_bytes)
        run(["mariadb-install-db", self._defaults_file, f"--datadir={folder}", f"--user={self.user}", "--skip-test-db"])
        for flag in self.data.glob("debian-*.flag"):  # Debian's package reads the data's version from this name.
            shutil.copy(flag, folder)

        primary = MariadbClient(self._parameters, primary_address)
        dump = ["mariadb-dump", *primary.options, "--all-databases", "--routines", "--events", "--master-data", "--gtid"]
        dump += ["--max-allowed-packet=1G", "--lock-all-tables" if int(tables["without_snapshot"]) else "--single-transaction"]
        with self._private_server(folder, "--innodb-flush-log-at-trx-commit=0", "--max-allowed-packet=1G") as client:
            load = [*client, "--max-allowed-packet=1G", "--init-command=SET sql_log_bin = 0"]
            for _ in _piped(dump, primary.environment, load):
                yield CopyProgress(
                    sum(_size(Path(top, name)) for top, _, names in os.walk(folder) for name in names), total_bytes
                )
            history = _history_until(run(client, "SELECT @@gtid_slave_pos").strip(), self._tables(primary_address)["history"])
            run(client, f"RESET SLAVE ALL; RESET MASTER; SET GLOBAL gtid_binlog_state = {sql_string(history)}")

    def forget_old_data(self) -> None:
        pass

    def _server_options(self) -> dict[str, str]:
        words = run([self._parameters["binary"], self._defaults_file, "--print-defaults"]).split()
        pairs = (word.removeprefix("--").partition("=") for word in words if word.startswith("--"))
        return {name.replace("_", "-"): value for name, _, value in pairs}

    def _tables(self, primary_address: str) -> dict[str, str]:
        try:
            return MariadbClient(self._parameters, primary_address).query(_TABLES_QUERY, _TABLES_QUERY_TIMEOUT_S)
        except QueryFailed as fault:
            what, remedy = f"the primary at {primary_address} cannot be queried", "check its name and the firewall"
            raise Refused(error("database.unreachable", what, str(fault), remedy)) from fault

    @contextlib.contextmanager
    def _private_server(self, data: Path, *options: str) -> Iterator[list[str]]:
        """Run a server on `data` that no other host can reach. Yield the command of a client that logs in as root."""
        with tempfile.TemporaryDirectory(prefix="standfast-mariadb-") as folder:
            shutil.chown(folder, self.user)
            log, socket = Path(folder, "log"), Path(folder, "socket")
            command = [self._parameters["binary"], self._defaults_file, f"--user={self.user}", f"--datadir={data}", *options]
            command += [f"--socket={socket}", f"--pid-file={folder}/pid", f"--log-error={log}.err", "--skip-networking"]
            command += ["--skip-slave-start", "--event-scheduler=OFF", "--rpl-semi-sync-master-enabled=OFF"]
            with subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
            ) as server:
                try:
                    until_s = time.monotonic() + COMMAND_TIMEOUT_S
                    while not socket.exists() and server.poll() is None and time.monotonic() < until_s:
                        time.sleep(POLL_INTERVAL_S)
                    if socket.exists():
                        yield ["mariadb", "--protocol=socket", f"--socket={socket}", "--user=root", "--skip-column-names"]
                finally:
                    has_started = socket.exists()
                    server.terminate()
            if server.returncode or not has_started:
                errors = log.with_suffix(".err").read_text(errors="replace") if log.with_suffix(".err").exists() else ""
                raise program_failed("mariadbd", "\n".join(line for line in errors.splitlines() if "[ERROR]" in line))


def _piped(source: list[str], source_environment: Mapping[str, str], sink: list[str]) -> Iterator[None]:
    """Run `source | sink`, and yield every second until both have ended. Raise Refused if one of them fails."""
    with tempfile.TemporaryFile("w+", errors="replace") as errors, contextlib.ExitStack() as running:
        writer = running.enter_context(subprocess.Popen(source, env=source_environment, stdout=subprocess.PIPE, stderr=errors))
        running.callback(writer.kill)
        reader = running.enter_context(subprocess.Popen(sink, stdin=writer.stdout, stdout=subprocess.DEVNULL, stderr=errors))
        running.callback(reader.kill)
        assert writer.stdout is not None
        writer.stdout.close()
        while reader.returncode is None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                reader.wait(1)
            yield
        if reader.returncode or writer.wait():
            errors.seek(0)
            raise program_failed("the copy", "\n".join(line for line in errors if "error" in line.lower()))


def _history_until(position: str, primary_history: str) -> str:
    """Return the gtid_binlog_state that the primary had at `position`, as far as its present state still shows that."""
    reached = parse_gtids(position)
    last = {domain: sequence for domain, _, sequence in reached}
    earlier = [gtid for gtid in parse_gtids(primary_history) if gtid[2] < last.get(gtid[0], 0)]
    return format_gtids([*earlier, *reached])


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return 0
