"""Prepares a host for PostgreSQL, and copies the primary's data with pg_basebackup."""

from __future__ import annotations

import os
import pwd
import re
import subprocess
from collections import deque
from collections.abc import Generator, Mapping
from pathlib import Path
from typing import Any

from standfast.base.database_records import PGSQL_LOCK_FILE, PGSQL_PARAMETER_DEFAULTS
from standfast.base.report import Refused, error
from standfast.host.postgresql_login import split_password
from standfast.shell.databases.server_host import QUOTED_LINES_MAX, CopyProgress, program_failed, run
from standfast.shell.hosts.node_services import has_systemd

DEBIAN_CONFIG_FOLDER = Path("/etc/postgresql")
SETTINGS = """\
# Written by `crm database`. The cluster starts and stops this server.
listen_addresses = '*'
wal_keep_size = 256
restart_after_crash = off
wal_sender_timeout = 5s    # Writes wait this long for a lost replica.
"""
_CREATE_USER_STATEMENTS = r"""
SET password_encryption = 'scram-sha-256';
SELECT format('CREATE ROLE %I', :'name') WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'name') \gexec
ALTER ROLE :"name" LOGIN REPLICATION PASSWORD :'password';
"""
_PROGRESS_PATTERN = re.compile(r"\s*(\d+)/(\d+) kB")


def installed_version() -> str:
    """Return the newest version that has Debian's default database cluster on this host, or "" if there is none."""
    versions = [path.parent.name for path in DEBIAN_CONFIG_FOLDER.glob("*/main") if path.parent.name.isdecimal()]
    return max(versions, key=int, default="")


class PostgresqlHost:
    """The ServerHost for a resource of the pgsql agent."""

    def __init__(self, parameters: Mapping[str, str]) -> None:
        self._parameters = PGSQL_PARAMETER_DEFAULTS | dict(parameters)
        self.data = Path(self._parameters["pgdata"]).resolve()
        self.user = self._parameters["pgdba"]
        self._config = Path(self._parameters.get("config") or self.data / "postgresql.conf")
        self._options, self._login = split_password(self._parameters.get("primary_conninfo_opt", ""))
        if not Path(self._parameters["pgctl"]).exists():
            what = f"{self._parameters['pgctl']} is not installed here"
            raise Refused(error("database.missing", what, "", "install the same version of PostgreSQL on all hosts"))

    def missing_settings(self) -> dict[Path, str]:
        """Without a password in the resource, an administrator has set up replication by hand, and nothing is changed."""
        if not self._login or not self._is_debian_cluster:
            return {}
        settings, access = self._config.with_name("conf.d") / "replication.conf", self._config.with_name("pg_hba.conf")
        files = {} if settings.exists() else {settings: SETTINGS}
        rule = f"host replication {self._parameters['repuser']} all scram-sha-256\n"
        if rule not in (rules := access.read_text()):
            files[access] = f"{rules.rstrip()}\n{rule}"
        return files

    def release_server(self) -> None:
        if self._is_debian_cluster:
            # Unlike disabling postgresql.service, this spares the host's other database clusters. See pg_createcluster(1).
            self._config.with_name("start.conf").write_text("manual\n")
            if has_systemd():
                run(["systemctl", "daemon-reload"])
                run(["systemctl", "stop", f"postgresql@{'-'.join(self._config.parent.parts[-2:])}"])
        if self._is_running():
            run([self._parameters["pgctl"], "-D", self.data, "-m", "fast", "-w", "stop"], **self._as_database_user())

    def create_replication_user(self) -> None:
        if not self._is_debian_cluster:
            what = f"{self._config} is not that of a database cluster from Debian's packages"
            raise Refused(error("database.layout", what, "", "prepare the hosts by hand, and use: crm script run postgresql"))
        variables = f"\\set name '{self._parameters['repuser']}'\n\\set password '{self._login['PGPASSWORD']}'\n"
        control = ["pg_ctlcluster", "--skip-systemctl-redirect", *self._config.parent.parts[-2:]]
        run([*control, "start"])
        try:
            psql = [self._parameters["psql"], "-Xq", "-v", "ON_ERROR_STOP=1", "-p", self._parameters["pgport"]]
            run(psql, variables + _CREATE_USER_STATEMENTS, **self._as_database_user())
        finally:
            run([*control, "stop"])

    def copy_warnings(self, _primary_address: str) -> list[str]:
        return []

    def copy(self, _primary_address: str, folder: Path) -> Generator[CopyProgress]:
        """The copy comes from `master_ip`, because the replica's login is known to work only for that address."""
        given = self._parameters
        source = f"connect_timeout=10 {self._options} host={given['master_ip']} port={given['pgport']} user={given['repuser']}"
        command = [str(Path(given["pgctl"]).with_name("pg_basebackup")), "-d", source, f"-D{folder}", "-wP", "-Xstream", "-cfast"]
        messages: deque[str] = deque(maxlen=QUOTED_LINES_MAX)
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, cwd="/", **self._as_database_user()) as backup:
            try:
                for line in backup.stderr or ():
                    if found := _PROGRESS_PATTERN.match(line):
                        yield CopyProgress(1024 * int(found[1]), 1024 * int(found[2]))
                    else:
                        messages.append(line)
                if backup.wait():
                    raise program_failed("pg_basebackup", "".join(messages))
            finally:
                backup.terminate()

    def forget_old_data(self) -> None:
        Path(self._parameters["tmpdir"], PGSQL_LOCK_FILE).unlink(missing_ok=True)

    @property
    def _is_debian_cluster(self) -> bool:
        return self._config.parent.parent.parent == DEBIAN_CONFIG_FOLDER and self._config.exists()

    def _is_running(self) -> bool:
        command = [self._parameters["pgctl"], "-D", str(self.data), "status"]
        return subprocess.run(command, capture_output=True, cwd="/", check=False, **self._as_database_user()).returncode == 0

    def _as_database_user(self) -> dict[str, Any]:
        user = pwd.getpwnam(self.user)
        environment = {"LC_ALL": "C", "PATH": os.defpath, "HOME": user.pw_dir, **self._login}
        return {
            "user": user.pw_uid,
            "group": user.pw_gid,
            "extra_groups": os.getgrouplist(self.user, user.pw_gid),
            "env": environment,
        }
