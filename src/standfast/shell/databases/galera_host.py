"""What `crm database` does with the Galera server of this host."""

from __future__ import annotations

import os
import shutil
import time
from pathlib import Path

from standfast.base.database_records import MYSQL_PARAMETER_DEFAULTS
from standfast.base.report import Refused, error
from standfast.crm_language.declaration_plan import abridged_list
from standfast.host.atomic_file import sync_folder
from standfast.host.galera_server import SETTINGS_FILE
from standfast.host.login_sessions import PAM_FILE
from standfast.host.mariadb_client import sql_string
from standfast.host.stored_data import mariadb_tables
from standfast.shell.databases.programs import run
from standfast.shell.editing.new_databases import ScriptedDatabase

_UNREPLICATED_SUFFIXES = (".MYD", ".MAD", ".CSV", ".ARZ")
"""The data files of MyISAM, Aria, CSV and Archive. Galera replicates only InnoDB."""
_DONORS_PRIVILEGES = "RELOAD, PROCESS, LOCK TABLES, BINLOG MONITOR"


class GaleraHost:
    """The SelfCopyingHost for Galera."""

    units = ("mariadb",)

    def __init__(self, database: ScriptedDatabase) -> None:
        self._parameters = MYSQL_PARAMETER_DEFAULTS | dict(database.parameters)
        self._data = Path(database.place).resolve()

    def check_source(self) -> None:
        if not (self._data / "mysql").is_dir():
            raise Refused(error("database.no-data", f"{self._data} has no MariaDB data", "", "name the directory with data="))
        if self.is_running():
            self._check_running_server()
        folders = {table.parent for table in mariadb_tables(self._data)}
        files = sorted(file for folder in folders for file in folder.iterdir() if file.suffix in _UNREPLICATED_SUFFIXES)
        if names := [f"{file.parent.name}.{file.stem}" for file in files]:
            what, why = f"Galera would not replicate {abridged_list(names)}", "a failover would lose the rows written to them"
            raise Refused(error("database.engine", what, why, "for each: ALTER TABLE name ENGINE=InnoDB"))

    def _check_running_server(self) -> None:
        try:
            data, *members = self._query("SELECT @@datadir; SHOW STATUS LIKE 'wsrep_cluster_size'").splitlines()
        except Refused as refused:
            what = "the agent could not log in to the server as root"
            remedy = "let root@localhost in through unix_socket, or put its password into /root/.my.cnf"
            raise Refused(error("database.login", what, refused.reports[0].why, remedy)) from None
        if Path(data).resolve() != self._data:
            what = f"the running server has its data in {data}, not in {self._data}"
            raise Refused(error("database.settings", what, "", f"add data={data}"))
        if any(int(row.split()[-1]) > 1 for row in members):
            what, why = "the server here belongs to a running Galera cluster", "its other members would go on without it"
            raise Refused(error("database.is-replica", what, why, "stop the other members first"))

    def check_restart(self) -> None:
        """Do nothing, because MariaDB has its data on disk."""

    def describe_settings(self) -> list[str]:
        return [
            f"write {SETTINGS_FILE}: all addresses, Galera, and TLS for replication",
            f"turn pam_systemd off in {PAM_FILE}, so that a reboot does not kill the server",
        ]

    def is_running(self) -> bool:
        try:
            return Path("/proc", str(int(Path(self._parameters["pid"]).read_text()))).exists()
        except (FileNotFoundError, ValueError):
            return False

    def before_stop(self) -> None:
        """Do nothing, because MariaDB has its data on disk."""

    def after_stop(self) -> None:
        """Do nothing, because the agent finds the data's position by itself."""

    def set_data_aside(self) -> Path | None:
        """Replace the data with that of a fresh installation. The directory itself stays, because it may be a mount point."""
        aside = self._data.with_name(f"{self._data.name}.old-{time.strftime('%Y%m%d-%H%M%S')}")
        self._data.mkdir(exist_ok=True)
        entries = sorted(each for each in self._data.iterdir() if each.name != "lost+found")
        if entries:
            aside.mkdir(mode=0o700)
            # Without its position, a directory that is half moved never counts as a copy.
            entries.sort(key=lambda each: each.name != "grastate.dat")
            run(["mv", "-t", aside, *entries])
            os.sync()  # Between two file systems, the files were copied.
        user = self._parameters["user"]
        shutil.chown(self._data, user)
        install = ["mariadb-install-db", f"--defaults-file={self._parameters['config']}", f"--datadir={self._data}"]
        run([*install, f"--user={user}", "--skip-test-db", "--wsrep-on=OFF"])
        for flag in aside.glob("debian-*.flag"):  # Debian's package reads the data's version from this name.
            shutil.copy(flag, self._data)
        sync_folder(self._data.parent)
        return aside if entries else None

    def prepare_source(self) -> None:
        """Let the server's Unix user make a backup, as it may in a fresh installation. It then needs no password for a copy."""
        if self._parameters["user"] not in self._query("SELECT user FROM mysql.user WHERE host = 'localhost'").splitlines():
            name = sql_string(self._parameters["user"])
            self._query(f"GRANT {_DONORS_PRIVILEGES} ON *.* TO {name}@localhost IDENTIFIED VIA unix_socket")

    def hints(self) -> list[str]:
        return []

    def _query(self, statements: str) -> str:
        return run(["mariadb", "--user=root", f"--socket={self._parameters['socket']}", "--skip-column-names"], statements)
