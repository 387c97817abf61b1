"""Finds the MariaDB server that `crm database init` means, asks it about itself, and prepares it to be a primary."""

from __future__ import annotations

import contextlib
import grp
import hashlib
import os
import pwd
import re
import shutil
import signal
import subprocess
import tempfile
import zlib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.host.database_sessions import Session, mariadb_administrator, mariadb_session
from standfast.host.database_settings import Correction, mariadb_corrections, mariadb_settings
from standfast.host.login_sessions import PAM_FILE, rules_without_session
from standfast.host.mariadb_client import OWN_FILE_NAME, settings_files
from standfast.host.other_user import process_options
from standfast.host.replication_tls import install_tls_files, tls_files
from standfast.host.system_calls import spawn_in_new_session
from standfast.shell.databases import server_process
from standfast.shell.databases.application import Application
from standfast.shell.databases.mariadb_copy import options_for_data_in, refuse_files_elsewhere
from standfast.shell.databases.programs import program_failed, run
from standfast.shell.databases.server_host import (
    Login,
    Survey,
    name_is_taken,
    refusal,
    require_no_corrections,
    restart_would_change,
)
from standfast.shell.databases.server_process import ServerProcess
from standfast.shell.databases.settings_files import contents_of, replace_file
from standfast.shell.databases.undo import Undo

VERSION_MIN = (10, 6)
"""The first version with long-term support that has all the privileges below."""
DEFAULT_CONFIGS = (Path("/etc/mysql/my.cnf"), Path("/etc/my.cnf"))
LOCAL_PRIVILEGES = (
    "SUPER, RELOAD, SHUTDOWN, PROCESS, LOCK TABLES, EVENT, SET USER, CONNECTION ADMIN, READ_ONLY ADMIN, BINLOG ADMIN,"
    " BINLOG MONITOR, BINLOG REPLAY, SLAVE MONITOR, REPLICATION SLAVE ADMIN, REPLICATION MASTER ADMIN"
)
"""With these, the cluster changes the role of its own host's server, and copies its files. They open no table."""
REMOTE_PRIVILEGES = "REPLICATION SLAVE, SLAVE MONITOR"
_OWN_FILE_HEAD = "# Written by `crm database`, for this host only. The cluster starts and stops this server.\n[mysqld]\n"
_OPTIONS_OF_THE_AGENT = ("defaults-file", "pid-file", "socket", "datadir", "log-error", "user", "wsrep-start-position")
_OTHER_WAYS_TO_SETTINGS = ("defaults-group-suffix", "defaults-extra-file", "no-defaults")


class Instance(NamedTuple):
    """A server on this host, running or not. Servers differ in their main settings file, `config`."""

    program: Path
    config: Path
    user: str = "mysql"

    def process(self) -> ServerProcess | None:
        """Return the running server. Raise Refused if that is not clear, because the wrong one must never be stopped."""
        found = [each for each in running_servers() if each.user == self.user and _config_of(each) == self.config]
        options = {name for each in found for name in _parse_options(each.arguments)}.intersection(_OTHER_WAYS_TO_SETTINGS)
        if options or len(found) > 1:
            what = f"a MariaDB server runs with --{min(options)}" if options else f"several MariaDB servers read {self.config}"
            raise refusal(
                what, "the cluster tells servers apart by their settings file", "give each its own, with --defaults-file"
            )
        return found[0] if found else None

    def options(self) -> dict[str, str]:
        """Return the options that the settings files give the server. Raise Refused if the files cannot be read."""
        # The program may be that of any user's process, so it must not run as root.
        command = [str(self.program), f"--defaults-file={self.config}", "--print-defaults"]
        words = run(command, **process_options(self.user)).partition("\n")[2]
        return _parse_options(f"--{each.strip()}" for each in f" {words}".split(" --")[1:])

    def data_in_files(self) -> Path:
        return Path(self.options().get("datadir", "/var/lib/mysql")).resolve()

    def own_file(self) -> Path:
        """Return the file for the cluster's settings. It must be read last, and by no other server."""
        lines = [line.strip() for line in self.config.read_text(errors="replace").splitlines()]
        last = next((line for line in reversed(lines) if line and not line.startswith(("#", ";"))), "")
        if self.config in DEFAULT_CONFIGS and last.startswith("!includedir"):
            return Path(last.removeprefix("!includedir").strip(), OWN_FILE_NAME)
        return self.config.with_name(f"{self.config.stem}.{OWN_FILE_NAME}")

    def write_own_settings(self, lines: Sequence[str], undo: Undo) -> None:
        """Add lines to the cluster's file. A line replaces an earlier one for the same option."""
        path = self.own_file()
        earlier = contents_of(path).decode().removeprefix(_OWN_FILE_HEAD).splitlines()
        merged = {line.partition("=")[0].strip(): line for line in (*earlier, *lines)}
        replace_file(path, (_OWN_FILE_HEAD + "".join(f"{line}\n" for line in merged.values())).encode(), undo)
        if path not in settings_files(self.config)[0]:
            replace_file(self.config, contents_of(self.config).removesuffix(b"\n") + f"\n!include {path}\n".encode(), undo)

    def check_settings(self) -> None:
        """With --help, the server reads its options and ends. It gets an empty folder, because it would look at its data."""
        with tempfile.TemporaryDirectory(prefix="standfast-mariadb-") as folder:
            shutil.chown(folder, self.user)
            command = [
                str(self.program),
                f"--defaults-file={self.config}",
                "--help",
                "--verbose",
                *options_for_data_in(Path(folder)),
            ]
            done = subprocess.run(
                [*command, "--skip-log-error"], capture_output=True, errors="replace", check=False, **process_options(self.user)
            )
        if done.returncode:
            raise program_failed("the check of the settings", errors_in(done.stderr))

    def unit(self) -> str:
        """Return the unit that runs the server, or else the one that its package would use. There may be none."""
        if (process := self.process()) is not None and (unit := process.unit()):
            return unit
        return server_process.existing_unit("mariadb.service" if self.config in DEFAULT_CONFIGS else "")

    def keep_from_starting_at_boot(self, undo: Undo) -> None:
        server_process.disable_unit(self.unit(), undo)
        if (rules := rules_without_session()) is not None:
            replace_file(PAM_FILE, rules.encode(), undo)

    def start(self, unit: str, arguments: Sequence[str] = ()) -> None:
        if unit:
            server_process.control_unit("start", unit)
            return
        for name in ("socket", "pid-file"):
            if (path := self.options().get(name)) and not Path(path).parent.exists():
                run(["install", "-d", "-o", self.user, Path(path).parent])
        rest = [word for word in arguments if not word.startswith("--defaults-file")]
        command = [str(self.program), f"--defaults-file={self.config}", f"--user={self.user}", *rest]
        if any(each.stat().st_uid != 0 for each in (self.program, self.config, *self.program.parents, *self.config.parents)):
            # Whoever owns them would decide what root runs.
            command = ["setpriv", f"--reuid={self.user}", f"--regid={pwd.getpwnam(self.user).pw_gid}", "--init-groups", *command]
        pid = spawn_in_new_session(command)
        server_process.wait_until("MariaDB has not started", lambda: socket_of(pid) or os.waitpid(pid, os.WNOHANG)[0])
        if not socket_of(pid):
            raise Refused(error("database.start", "MariaDB has not started", "", "see its log"))

    def stop(self) -> None:
        if (process := self.process()) is None:
            return
        if unit := process.unit():
            server_process.control_unit("stop", unit)
        else:
            os.kill(process.pid, signal.SIGTERM)
            server_process.wait_until("MariaDB has not stopped", process.has_ended)


def errors_in(log: str) -> str:
    return (
        "\n".join(line.partition("[ERROR] ")[2] for line in log.splitlines() if "[ERROR]" in line and "Aborting" not in line)
        or log
    )


def running_servers() -> Iterator[ServerProcess]:
    return server_process.running_servers(("mariadbd", "mysqld"))


def _parse_options(words: Iterator[str] | Sequence[str]) -> dict[str, str]:
    pairs = (word.removeprefix("--").partition("=") for word in words if word.startswith("--"))
    return {name.replace("_", "-"): value for name, _, value in pairs}


def _config_of(process: ServerProcess) -> Path:
    return Path(_parse_options(process.arguments).get("defaults-file") or _default_config())


def _default_config() -> Path:
    return next((path for path in DEFAULT_CONFIGS if path.exists()), DEFAULT_CONFIGS[0])


def socket_of(pid: int) -> str:
    """Return the path of the Unix socket on which a process listens, or ""."""
    return next(iter(server_process.listening_sockets(pid)), "")


def find_instance(given: Mapping[str, str], taken: Sequence[Path]) -> Instance:
    """Return the one server that the parameters `given` describe. Those with data in `taken` belong to the cluster."""
    usual = Instance(Path("/usr/sbin/mariadbd"), Path(given.get("config") or _default_config()))
    running = (each for each in running_servers() if each.may_be_chosen(usual.user, given))
    found = {Instance(each.program, _config_of(each), each.user): each.data for each in running}
    if usual.program.exists() and usual.config.exists() and all(each.config != usual.config for each in found):
        stopped = {usual: usual.data_in_files()}
    else:
        stopped = {}

    def matching(candidates: Mapping[Instance, Path]) -> list[Instance]:
        return [
            each
            for each, data in candidates.items()
            if data not in taken
            and data == Path(given.get("data", data)).resolve()
            and each.config == Path(given.get("config", each.config))
            and ("port" not in given or given["port"] == _port(each))
        ]

    chosen = matching(found) or matching(stopped)
    if not chosen:
        remedy = "start the server, check port=, or name it with data="
        raise Refused(error("database.no-server", "no such MariaDB server is on this host, outside the cluster", "", remedy))
    if len(chosen) > 1:
        remedy = f"name one: {' or '.join(f'data={found[each]}' for each in chosen)}"
        raise Refused(error("database.which", "this host has several MariaDB servers", "", remedy), exit_code=EXIT_USAGE)
    return chosen[0]


def port_of(process: ServerProcess) -> str:
    instance = Instance(process.program, _config_of(process), process.user)
    return _parse_options(process.arguments).get("port") or _port_in_files(instance)


def _port_in_files(instance: Instance) -> str:
    return instance.options().get("port", "3306")


def _port(instance: Instance) -> str:
    return port_of(process) if (process := instance.process()) else _port_in_files(instance)


class MariadbServer:
    """The LocalServer for MariaDB on the host `node`. `in_use` are the parameters of the cluster's other resources."""

    secret_parameter = "replication_passwd"

    def __init__(
        self, instance: Instance, node: str, in_use: Sequence[Mapping[str, str]], *, is_in_cluster: bool = False
    ) -> None:
        self._instance, self._node, self._in_use = instance, node, in_use
        process = instance.process()
        self.data = process.data if process else instance.data_in_files()
        # A restart must find the server as it was, although its process is gone then.
        self._unit, self._arguments = (
            (process.unit(), process.arguments) if process and not is_in_cluster else (instance.unit(), ())
        )
        self._parameters: dict[str, str] = {}

    def is_running(self) -> bool:
        return self._instance.process() is not None

    def start(self) -> None:
        self._instance.start(self._unit, self._arguments)

    def await_unit(self) -> None:
        """The start has waited for the unit."""

    def stop(self) -> None:
        self._instance.stop()

    def start_as_source(self) -> None:
        if not self.is_running():
            self.start()
        with self._session() as ask:
            ask("STOP SLAVE")
            ask("RESET SLAVE ALL")
            now = mariadb_settings(ask)
        marks = Path(now["datadir"]).glob("*_upgrade_info")
        if version_of(now["version"]) not in [version_of(contents_of(mark).decode(errors="replace")) for mark in marks]:
            self._upgrade_system_tables(now["socket"])

    def _upgrade_system_tables(self, socket: str) -> None:
        """Debian's unit does this too, but in the background, where the handover would cut it short."""
        command = ["mariadb-upgrade", f"--socket={socket}"]
        try:
            run(command, timeout_s=None)
        except Refused:  # Root may have a password that is stored nowhere.
            run([*command, f"--user={self._instance.user}"], timeout_s=None, **process_options(self._instance.user))

    def secret(self, login: Login) -> str:
        return login.password

    def _session(self) -> contextlib.AbstractContextManager[Session]:
        process = self._instance.process()
        return mariadb_administrator({"socket": socket_of(process.pid) if process else "", "user": self._instance.user})

    # ---- before anything changes ----------------------------------------------------------------------------------------

    def survey(self, login: Login) -> Survey:
        with self._session() as ask:
            now = mariadb_settings(ask)
            self._refuse_unfit_server(ask, now, login)
            corrections = list(mariadb_corrections(ask, now))
            engines = ask("""
                SELECT CONCAT(table_schema, '.', table_name) AS name, engine AS engine FROM information_schema.tables
                WHERE engine <> 'InnoDB' AND table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
                ORDER BY 1""")
        if filters := [each for each in corrections if each.value is None]:
            why = f"{filters[0].why}. Another replica may rely on the filter, so it is not removed for you"
            raise refusal(f"{filters[0].name} is set", why, "remove it from the server's settings, and restart the server")
        corrections += self._certificate(now, login)
        self._parameters = self._agent_parameters(now, login)
        if corrections:
            self._refuse_risky_restart(now)
        port, data = self._parameters["replication_port"], self._parameters["datadir"]
        fragile = [row["name"] for row in engines if row["engine"] in ("MyISAM", "Aria", "CSV", "ARCHIVE")]
        return Survey(
            f"MariaDB {now['version'].partition('-')[0]} on port {port}, with the data in {data}",
            self._parameters,
            tuple(corrections),
            bool(corrections),
            "MEMORY",
            tuple(row["name"] for row in engines if row["engine"] == "MEMORY"),
            (f"Only InnoDB recovers from a crash. These tables do not use it: {', '.join(fragile[:10])}",) if fragile else (),
        )

    def _refuse_unfit_server(self, ask: Session, now: Mapping[str, str], login: Login) -> None:
        if "MariaDB" not in now["version"] or version_of(now["version"]) < VERSION_MIN:
            raise refusal(f"version {now['version']} is not supported", "", "use MariaDB 10.6 or later")
        if now.get("wsrep_on") == "ON":
            raise refusal("this server belongs to a Galera cluster", "", "crm database init galera")
        if now["read_only"] != "OFF":
            raise refusal("read_only is set", "the cluster would let clients write", "remove it, or run this on the primary")
        if any(
            "Yes" in (row["Slave_IO_Running"], row["Slave_SQL_Running"]) or row["Connection_name"]
            for row in ask("SHOW ALL SLAVES STATUS")
        ):
            raise refusal(
                "this server is a replica", "the cluster would end its replication", "run STOP SLAVE and RESET SLAVE ALL"
            )
        refuse_files_elsewhere(now)
        data = Path(now["datadir"]).resolve()
        if link := next(
            (
                path
                for pattern in ("*/*.isl", "*/*.MYD", "*/*.MAD", "*/")
                for path in data.glob(pattern)
                if path.suffix == ".isl" or path.is_symlink()
            ),
            None,
        ):
            raise refusal(
                f"{link} points to a DATA DIRECTORY elsewhere", "a copy would lack it", "move it into the data directory"
            )
        if not login.may_exist and ask("SELECT 1 FROM mysql.user WHERE user = %s", login.user):
            raise refusal(f"the user {login.user} exists", "a new password would lock it out", "leave user= out")

    def _refuse_risky_restart(self, now: Mapping[str, str]) -> None:
        """The files may have changed since the server's start. No way back could then bring the present server back."""
        self._instance.check_settings()
        wanted, data = self._instance.options() | _parse_options(self._arguments), Path(now["datadir"]).resolve()
        if Path(wanted.get("datadir", data)).resolve() != data:
            raise restart_would_change("datadir")
        if now["port"] not in ("0", wanted.get("port", now["port"])):
            raise restart_would_change("port")

    def _certificate(self, now: Mapping[str, str], login: Login) -> Iterator[Correction]:
        """A server has only one certificate, and keeps that which its clients trust."""
        files = tls_files(login.database_id)
        if not self._has_own_certificate(now, login) and (now["have_ssl"] != "YES" or now["ssl_cert"] != str(files.certificate)):
            for name, path in (("ssl_ca", files.authority), ("ssl_cert", files.certificate), ("ssl_key", files.key)):
                yield Correction(name, str(path), "replication is not encrypted")
            if now["have_ssl"] != "YES" and {"skip-ssl", "disable-ssl", "ssl"} & self._instance.options().keys():
                yield Correction("ssl", "ON", "replication is not encrypted")

    @staticmethod
    def _has_own_certificate(now: Mapping[str, str], login: Login) -> bool:
        return now["have_ssl"] == "YES" and now["ssl_cert"] not in ("", str(tls_files(login.database_id).certificate))

    def _agent_parameters(self, now: Mapping[str, str], login: Login) -> dict[str, str]:
        data, user = Path(now["datadir"]).resolve(), self._instance.user
        log = "/var/log/mysql/error.log"
        is_further = any(other.get("log") == log for other in self._in_use)
        parameters = {
            "config": str(self._instance.config),
            "datadir": str(data),
            "user": user,
            "pid": str(data / now["pid_file"]),
            "socket": str(data / now["socket"]),
            "log": str(data / now["log_error"])
            if now["log_error"]
            else log.replace("error", login.database_id)
            if is_further
            else log,
            "replication_user": login.user,
            "replication_port": now["port"] if now["port"] != "0" else _port(self._instance),
            "replication_require_ssl": "true",
        }
        if not self._has_own_certificate(now, login):
            files = zip(("ca", "cert", "key"), tls_files(login.database_id), strict=True)
            parameters |= {f"replication_master_ssl_{kind}": str(path) for kind, path in files}
        if (group := grp.getgrgid(pwd.getpwnam(user).pw_gid).gr_name) != "mysql":
            parameters["group"] = group
        if not self._instance.program.samefile("/usr/sbin/mariadbd" if os.path.exists("/usr/sbin/mariadbd") else "/"):
            parameters["binary"] = str(self._instance.program)
        return parameters

    # ---- the changes ----------------------------------------------------------------------------------------------------

    def correct_settings(self, survey: Survey, login: Login, undo: Undo) -> None:
        """The options of the server's command line are written too, because the cluster does not use its unit."""
        install_tls_files(login.database_id, self._instance.user, login.own_names)
        given = {name: value for name, value in _parse_options(self._arguments).items() if name not in _OPTIONS_OF_THE_AGENT}
        lines = [f"{name} = {value}" if value else name for name, value in given.items()]
        lines += [f"{each.name} = {each.value}" for each in survey.corrections]
        if "server-id" not in self._instance.options() | given and survey.needs_restart:
            lines.append(f"server-id = {server_id_of(self._node)}")
        self._instance.write_own_settings(lines, undo)

    def create_login(self, login: Login, undo: Undo) -> None:
        with self._session() as ask:
            if not ask("SELECT 1 FROM mysql.user WHERE user = %s", login.user):
                undo.add(lambda: self.drop_login(login.user))
            _drop_accounts(ask, login.user)
            create_account(ask, login.user, "localhost", login.password, LOCAL_PRIVILEGES)
            ask("GRANT SELECT (host, user) ON mysql.global_priv TO %s@localhost", login.user)
            admit(ask, self._parameters | {"replication_passwd": login.password}, login.addresses, login.hosts)

    def drop_login(self, user: str) -> None:
        with self._session() as ask:
            _drop_accounts(ask, user)

    def check_application(self, application: Application) -> None:
        _host_pattern(application)
        taken = "SELECT 1 FROM mysql.user WHERE user = %s UNION SELECT 1 FROM information_schema.schemata WHERE schema_name = %s"
        with self._session() as ask:
            if ask(taken, application.name, application.name):
                raise name_is_taken(application)

    def create_application(self, application: Application, undo: Undo) -> None:
        name, host = application.name, _host_pattern(application)

        def drop() -> None:
            with self._session() as ask:
                _drop_accounts(ask, name)
                ask(f"DROP DATABASE `{name}`")

        with self._session() as ask:
            ask(f"CREATE DATABASE `{name}`")
            undo.add(drop)
            create_account(ask, name, host, application.password, "USAGE")
            pattern = name.replace("_", r"\_")  # In a grant, a plain underscore stands for any character.
            ask(f"GRANT ALL ON `{pattern}`.* TO %s@%s", name, host)

    def check_result(self, login: Login) -> None:
        with mariadb_session(self._parameters | {"replication_passwd": login.password}) as ask:
            now = mariadb_settings(ask)
            require_no_corrections([*mariadb_corrections(ask, now), *self._certificate(now, login)])
        if changed := [name for name, value in self._agent_parameters(now, login).items() if self._parameters.get(name) != value]:
            raise refusal(
                f"the restart has changed the server's {changed[0]}", "its files had another", "restart it, and run this again"
            )

    def hand_over(self, undo: Undo) -> None:
        self._instance.keep_from_starting_at_boot(undo)
        server_process.leave_to_cluster(self._unit, "SIGTERM", undo)
        undo.add(lambda: None if self.is_running() else self.start())


def _host_pattern(application: Application) -> str:
    clients = application.clients
    if clients.num_addresses == 1 or not clients.prefixlen:
        return str(clients.network_address) if clients.prefixlen else "%"
    if clients.version == 6:
        raise refusal("MariaDB cannot admit an IPv6 network", "", "give one address in clients=, or create the user yourself")
    return clients.with_netmask


def server_id_of(node: str) -> int:
    return zlib.crc32(node.encode()) or 1


def version_of(text: str) -> tuple[int, ...]:
    """Return the first two numbers of the version in `text`, which name a release series."""
    found = re.search(r"(\d+)\.(\d+)\.\d", text)
    return (int(found[1]), int(found[2])) if found else ()


def admit(ask: Session, parameters: Mapping[str, str], addresses: Sequence[str], hosts: int) -> None:
    """Create the replication user's accounts for `addresses`. With several replicas, the primary chooses which one confirms."""
    privileges = REMOTE_PRIVILEGES + (", REPLICATION SLAVE ADMIN" if hosts > 2 else "")
    needs = "REQUIRE X509" if parameters.get("replication_master_ssl_cert") else "REQUIRE SSL"
    for address in addresses:
        create_account(ask, parameters["replication_user"], address, parameters["replication_passwd"], privileges, needs)


def _drop_accounts(ask: Session, user: str) -> None:
    for row in ask("SELECT host AS host FROM mysql.user WHERE user = %s", user):
        ask("DROP USER %s@%s", user, row["host"])


def create_account(ask: Session, user: str, host: str, password: str, privileges: str, needs: str = "") -> None:
    """The server gets only the password's hash, because the statement goes into its logs. A plugin may have to be overruled."""
    digest = "*" + hashlib.sha1(hashlib.sha1(password.encode()).digest()).hexdigest().upper()  # noqa: S324 - MariaDB's format
    was_strict = ask("SELECT @@strict_password_validation AS value")[0]["value"]
    ask("SET GLOBAL strict_password_validation = OFF")
    try:
        ask(f"CREATE OR REPLACE USER %s@%s IDENTIFIED BY PASSWORD %s {needs} PASSWORD EXPIRE NEVER", user, host, digest)
    finally:
        ask("SET GLOBAL strict_password_validation = %s", was_strict)
    ask(f"GRANT {privileges} ON *.* TO %s@%s", user, host)
