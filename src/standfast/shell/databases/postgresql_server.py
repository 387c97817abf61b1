"""Finds the PostgreSQL server that `crm database init` means, asks it about itself, and prepares it to be a primary."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import hmac
import os
import pwd
import re
import shlex
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from standfast.base.database_records import KEPT_WAL_INCLUDE, PGSQL_LOCK_FILE, PGSQL_PARAMETER_DEFAULTS
from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.host.database_sessions import Session, postgresql_session
from standfast.host.database_settings import (
    RECOVERY_TARGETS,
    Correction,
    postgresql_corrections,
    postgresql_settings,
)
from standfast.host.other_user import acting_as, process_options
from standfast.host.postgresql_login import split_password
from standfast.host.replication_tls import install_tls_files, tls_files
from standfast.host.trusted_paths import pinned_folder
from standfast.shell.databases import server_process
from standfast.shell.databases.application import Application
from standfast.shell.databases.data_folders import LOST_AND_FOUND, give_away_lost_and_found, has_foreign_lost_and_found
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S, run
from standfast.shell.databases.server_host import (
    Login,
    Survey,
    name_is_taken,
    refusal,
    require_no_corrections,
    restart_would_change,
)
from standfast.shell.databases.server_process import ServerProcess
from standfast.shell.databases.settings_files import contents_of, remember_file, replace_file
from standfast.shell.databases.undo import Undo

DEBIAN_CONFIG_FOLDER = Path("/etc/postgresql")
DEBIAN_LOG_FOLDER = Path("/var/log/postgresql")
DEBIAN_SOCKET_FOLDER = Path("/var/run/postgresql")
VERSION_MIN = 13
"""The first version with wal_keep_size, and with a client that can insist on channel binding."""
RECOVERY_TIMEOUT_S = 86_400.0
CONNECTION_OPTIONS = "keepalives_idle=60 keepalives_interval=5 keepalives_count=5 sslmode=require channel_binding=require"
"""With channel binding, each side proves that it knows the password, and that nobody sits between them.

So no certificate is verified. The server can keep the one that its clients trust, and its expiry stops no replica.
"""
_REWIND_FUNCTIONS = (
    *("pg_ls_dir(text, boolean, boolean)", "pg_stat_file(text, boolean)"),
    *("pg_read_binary_file(text)", "pg_read_binary_file(text, bigint, bigint, boolean)"),
)
"""pg_rewind needs these. They read only the data directory, which the replication user can copy anyway."""
_SCRAM_ITERATIONS = 4096


class Launch(NamedTuple):
    """A way to start a server: by `unit`, or else by pg_ctl with the server's `arguments` and its `log`."""

    unit: str
    arguments: tuple[str, ...]
    log: Path | None


class Instance(NamedTuple):
    """A server on this host, running or not. `programs` is the folder of pg_ctl."""

    programs: Path
    config: Path
    data: Path
    user: str = "postgres"

    @property
    def is_debian_cluster(self) -> bool:
        return self.config.parent.parent.parent == DEBIAN_CONFIG_FOLDER

    def process(self) -> ServerProcess | None:
        return next((each for each in postmasters() if each.data == self.data), None)

    def setting(self, name: str) -> str:
        """Return a setting as the server would read it from its files. Raise Refused if it rejects them."""
        command = [str(self.programs / "postgres"), "-C", name, "-D", str(self.data), f"--config-file={self.config}"]
        return run(command, **process_options(self.user)).strip()

    def unit(self) -> str:
        """Return the unit that runs the server, or else the one that its package would use. There may be none."""
        if (process := self.process()) is not None and (unit := process.unit()):
            return unit
        if self.is_debian_cluster:
            return server_process.existing_unit(f"postgresql@{'-'.join(self.config.parent.parts[-2:])}.service")
        found = re.fullmatch(r"/var/lib/pgsql/(?:(\d+)/)?data", str(self.data))
        return (
            server_process.existing_unit(f"postgresql-{found[1]}.service" if found[1] else "postgresql.service") if found else ""
        )

    def keep_from_starting_at_boot(self, undo: Undo) -> None:
        if self.is_debian_cluster and self.config.parent.is_dir():
            # Unlike disabling postgresql.service, this spares the host's other database clusters. See pg_createcluster(1).
            replace_file(self.config.with_name("start.conf"), b"manual\n", undo)
        server_process.disable_unit(self.unit(), undo)

    def launch(self) -> Launch:
        """Return how the running server was started, or else how its package would start it."""
        if (process := self.process()) is None:
            return Launch(self.unit(), (), None)
        return Launch(process.unit(), process.arguments, process.log())

    def start(self, launch: Launch) -> None:
        if unit := launch.unit:
            server_process.control_unit("start", unit)
        else:
            # The server has changed its directory since it was given a relative -D.
            options = [
                word
                for word, before in zip(launch.arguments, ("", *launch.arguments), strict=False)
                if "-D" not in (word, before)
            ]
            log = launch.log or (DEBIAN_LOG_FOLDER / "cluster.log" if self.is_debian_cluster else self.data / "startup.log")
            if self.is_debian_cluster and not DEBIAN_SOCKET_FOLDER.exists():
                run(["install", "-d", "-m2775", "-o", self.user, DEBIAN_SOCKET_FOLDER])
            self.control("start", "-l", str(log), "-o", shlex.join([f"--config-file={self.config}", *options]))
        self.require_running(unit)

    def require_running(self, unit: str) -> None:
        """Debian's unit reports success in any case."""
        if self.process() is None:
            remedy = f"journalctl -u {quoted(unit)}" if unit else "see its log"
            raise Refused(error("database.start", "PostgreSQL has not started", "", remedy))

    def stop(self) -> None:
        if (process := self.process()) is not None:
            if unit := process.unit():
                server_process.control_unit("stop", unit)
            else:
                self.control("stop", "--mode=fast")

    def control(self, *words: str) -> None:
        command = [str(self.programs / "pg_ctl"), "-D", str(self.data), "-w", f"-t{COMMAND_TIMEOUT_S:.0f}", *words]
        run(command, start_new_session=True, **process_options(self.user))


def postmasters() -> Iterator[ServerProcess]:
    for process in server_process.running_servers(("postgres", "postmaster")):
        if _pid_file(process.data)[:1] == [str(process.pid)]:
            yield process


def _pid_file(data: Path) -> list[str]:
    """Return the lines of postmaster.pid: the pid, the data directory, the start time, the port, the socket's folder, ...."""
    try:
        return (data / "postmaster.pid").read_text(errors="replace").splitlines()
    except OSError:
        return []


def port_of(process: ServerProcess) -> str:
    return "".join(_pid_file(process.data)[3:4])


def find_instance(given: Mapping[str, str], taken: Sequence[Path]) -> Instance:
    """Return the one server that the script's parameters `given` describe. Those with data in `taken` belong to the cluster."""

    def matches(each: Instance) -> bool:
        paths = {"data": each.data, "config": each.config, "bin": each.programs}
        if each.data in taken or any(name in given and Path(given[name]).resolve() != paths[name].resolve() for name in paths):
            return False
        if "version" in given and (each.data / "PG_VERSION").read_text().strip() != given["version"]:
            return False
        return "port" not in given or given["port"] == (port_of(now) if (now := each.process()) else each.setting("port"))

    found = list(filter(matches, _running_instances(given))) or list(filter(matches, _stopped_instances(given)))
    if len({each.programs for each in found}) == 1:
        found = [each for each in found if each.config.parent.name == "main"] or found
    if not found:
        remedy = "start the server, check port= and version=, or name it with data="
        raise Refused(error("database.no-server", "no such PostgreSQL server is on this host, outside the cluster", "", remedy))
    if len(found) > 1:
        remedy = f"name one: {' or '.join(f'data={each.data}' for each in found)}"
        raise Refused(error("database.which", "this host has several PostgreSQL servers", "", remedy), exit_code=EXIT_USAGE)
    return found[0]


def _running_instances(given: Mapping[str, str]) -> Iterator[Instance]:
    for process in (each for each in postmasters() if each.may_be_chosen("postgres", given)):
        options = (process.data / "postmaster.opts").read_text(errors="replace")
        named = re.findall(r'config[_-]file=([^"]+)', options) or [
            f"{each}/postgresql.conf" for each in re.findall(r'"-D" "(/[^"]+)"', options)
        ]
        yield Instance(process.program.parent, Path(*named[-1:] or (process.data, "postgresql.conf")), process.data, process.user)


def _stopped_instances(given: Mapping[str, str]) -> Iterator[Instance]:
    """Yield the servers of Debian's packages, of the RPMs, and the one that the user has named by its paths."""
    known = [
        (Path(f"/usr/lib/postgresql/{config.parts[-3]}/bin"), config)
        for config in DEBIAN_CONFIG_FOLDER.glob("*/*/postgresql.conf")
    ]
    known += [
        (Path(f"/usr/pgsql-{config.parts[-3]}/bin"), config) for config in Path("/var/lib/pgsql").glob("*/data/postgresql.conf")
    ]
    known.append((Path("/usr/bin"), Path("/var/lib/pgsql/data/postgresql.conf")))
    if "bin" in given and (named := given.get("config") or f"{given.get('data')}/postgresql.conf"):
        known.append((Path(given["bin"]), Path(named)))
    for programs, config in dict.fromkeys(known):
        if config.exists() and (programs / "postgres").exists():
            data = Path(Instance(programs, config, config.parent).setting("data_directory")).resolve()
            if (data / "PG_VERSION").exists():
                yield Instance(programs, config, data)


class PostgresqlServer:
    """The LocalServer for PostgreSQL. `in_use` are the parameters of the cluster's other resources, and `own` are its own."""

    secret_parameter = "primary_conninfo_opt"

    def __init__(
        self, instance: Instance, own: Mapping[str, str], in_use: Sequence[Mapping[str, str]], *, is_in_cluster: bool = False
    ) -> None:
        self.data, self._is_in_cluster = instance.data, is_in_cluster
        self._instance, self._own, self._in_use = instance, own, in_use
        self._launch = instance.launch()  # A restart must find the server as it was, although its process is gone then.
        self._is_synchronous = own["rep_mode"] == "sync"
        self._parameters: dict[str, str] = {}
        self._start_job: subprocess.Popen[bytes] | None = None

    def is_running(self) -> bool:
        return self._instance.process() is not None

    def start(self) -> None:
        """Debian's unit waits for another two seconds once the server answers. This does not wait for that."""
        if self._launch.unit.startswith("postgresql@"):
            job = self._start_job = server_process.begin_start(self._launch.unit)
            server_process.wait_until("PostgreSQL has not started", lambda: self._is_ready() or job.poll() is not None)
            self._instance.require_running(self._launch.unit)
        else:
            self._instance.start(self._launch)

    def _is_ready(self) -> bool:
        return "".join(_pid_file(self._instance.data)[7:8]).strip() == "ready" and self.is_running()

    def await_unit(self) -> None:
        if self._start_job is not None:
            self._start_job.wait()

    def stop(self) -> None:
        self.await_unit()
        self._instance.stop()

    def start_as_source(self) -> None:
        forget_role(self._own)
        self._reload_if_running()
        if not self.is_running():
            self.start()
        server_process.wait_until("the recovery has not ended", self._has_left_recovery, RECOVERY_TIMEOUT_S)

    def _has_left_recovery(self) -> bool:
        """By default, a server pauses at its recovery target. A standby would wait for more WAL for ever."""
        if not self.is_running():
            raise Refused(error("database.start", "PostgreSQL has ended during its recovery", "", "see its log"))
        if "".join(_pid_file(self._instance.data)[7:8]).strip() == "starting":
            return False
        with self._session() as ask:
            if not ask("SELECT pg_is_in_recovery() AS value")[0]["value"]:
                return True
            is_paused = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() END AS value"
            if (self._instance.data / "standby.signal").exists() or ask(is_paused)[0]["value"]:
                ask("SELECT pg_promote(wait => false) WHERE pg_is_in_recovery()")
        return False

    def secret(self, login: Login) -> str:
        return f"{CONNECTION_OPTIONS} password={login.password}"

    def _session(self, database: str = "template1") -> contextlib.AbstractContextManager[Session]:
        port, folder = (_pid_file(self._instance.data) + [""] * 5)[3:5]
        if not folder.startswith("/"):
            raise refusal("the server has no socket in a folder", "the cluster logs in there", "set unix_socket_directories")
        self._parameters |= {"pgdba": self._instance.user, "pgport": port, "socketdir": folder}
        return postgresql_session(self._parameters, database)

    # ---- before anything changes ----------------------------------------------------------------------------------------

    def survey(self, login: Login) -> Survey:
        with self._session() as ask:
            now = postgresql_settings(ask)
            self._refuse_unfit_server(ask, now, login)
            corrections = [*self._corrections(ask), *(() if self._is_in_cluster else self._settings_of_the_start(ask))]
            if now["ssl"] == "off":
                files = tls_files(login.database_id)
                values = {"ssl": "on", "ssl_cert_file": str(files.certificate), "ssl_key_file": str(files.key)}
                corrections += [Correction(name, value, "replication is not encrypted") for name, value in values.items()]
            at_start = {row["name"] for row in ask("SELECT name FROM pg_settings WHERE context = 'postmaster'")}
            needs_restart = any(each.name in at_start and each.value != now[each.name] for each in corrections)
            if needs_restart and not self._is_in_cluster:
                self._refuse_risky_restart(ask, corrections)
            if now["wal_log_hints"] == now["data_checksums"] == "off":
                corrections.append(Correction("wal_log_hints", "on", "a lost primary always needs a new copy"))
            slots = [row["slot_name"] for row in ask("SELECT slot_name FROM pg_replication_slots ORDER BY 1")]
            databases = [row["datname"] for row in ask("SELECT datname FROM pg_database WHERE datallowconn ORDER BY 1")]
        self._parameters |= self._paths(now, login.database_id) | {"repuser": login.user}
        notes = [
            f"The replication slot {slot} stays on this host. Its reader cannot continue after a failover." for slot in slots
        ]
        for place in self._places_with_foreign_lost_and_found():
            notes.append(f"{place / LOST_AND_FOUND} will belong to {self._instance.user}. Otherwise a copy or a rewind fails.")
        return Survey(
            f"PostgreSQL {now['server_version'].split()[0]} on port {now['port']}, with the data in {self._instance.data}",
            dict(self._parameters),
            tuple(corrections),
            needs_restart,
            "UNLOGGED",
            tuple(table for database in databases for table in self._unlogged_tables(database)),
            tuple(notes),
        )

    def _refuse_risky_restart(self, ask: Session, corrections: Sequence[Correction]) -> None:
        """The files may have changed since the server's start. No way back could then bring the present server back."""
        if Path(self._instance.setting("data_directory")).resolve() != self._instance.data:
            raise restart_would_change("data_directory")
        ask("SELECT count(*) FROM pg_file_settings")  # This makes the session compare the files with the present values.
        for row in ask("SELECT name FROM pg_settings WHERE pending_restart AND source <> 'override' ORDER BY 1"):
            if all(each.name != row["name"] for each in corrections):
                raise restart_would_change(row["name"])

    def _places_with_foreign_lost_and_found(self) -> list[Path]:
        data = self._instance.data
        places = (each.resolve() for each in (data, data / "pg_wal", *(data / "pg_tblspc").iterdir()))
        return [place for place in places if has_foreign_lost_and_found(place, self._instance.user)]

    def _corrections(self, ask: Session) -> Iterator[Correction]:
        return postgresql_corrections(ask, is_synchronous=self._is_synchronous)

    def _settings_of_the_start(self, ask: Session) -> Iterator[Correction]:
        """Yield the settings that the server has from its unit, which the cluster does not use."""
        for row in ask("""
            SELECT name, reset_val FROM pg_settings WHERE source IN ('command line', 'environment variable')
              AND name NOT IN ('config_file', 'data_directory', 'max_stack_depth') ORDER BY 1"""):
            yield Correction(row["name"], row["reset_val"], "it is lost when the cluster starts the server")

    def _refuse_unfit_server(self, ask: Session, now: Mapping[str, str], login: Login) -> None:
        if int(now["server_version_num"]) // 10_000 < VERSION_MIN:
            raise refusal(f"PostgreSQL {now['server_version']} is too old", "", f"upgrade it to version {VERSION_MIN} or later")
        if ask("SELECT pg_is_in_recovery() AS is_replica")[0]["is_replica"]:
            raise refusal(
                "this server is a replica, or still recovers", "", "run this on the primary, or promote this server first"
            )
        refuse_errors_in_files(ask)
        for name in RECOVERY_TARGETS:
            if now[name] and _files_of(ask, name) != [str(self._instance.data / "postgresql.auto.conf")]:
                raise refusal(f"{name} is set", "a replica would stop there", "remove it, and restart the server")
        if now["synchronous_standby_names"] and not self._is_in_cluster:
            why = "the cluster decides which replica a commit waits for, so yours would no longer be synchronous"
            raise refusal("synchronous_standby_names is set", why, "remove it")
        if not login.may_exist and ask("SELECT 1 FROM pg_roles WHERE rolname = %s", login.user):
            raise refusal(f"the role {login.user} exists", "a new password would lock it out", "leave user= out")
        for row in ask("SELECT spcname, pg_tablespace_location(oid) AS path FROM pg_tablespace"):
            if row["path"].startswith("/") and Path(row["path"]).resolve().is_relative_to(self._instance.data):
                raise refusal(
                    f"the tablespace {row['spcname']} is inside the data directory", "it cannot be copied", "move it out"
                )

    def _unlogged_tables(self, database: str) -> list[str]:
        with self._session(database) as ask:
            rows = ask("SELECT oid::regclass::text AS name FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r' ORDER BY 1")
        return [f"{database}.{row['name']}" for row in rows]

    def _paths(self, now: Mapping[str, str], database_id: str) -> dict[str, str]:
        """Return the agent's paths. The first server of a host has the script's folder and log, and a further one its own."""
        home, logs = Path(pwd.getpwnam(self._instance.user).pw_dir), DEBIAN_LOG_FOLDER
        logs = logs if logs.is_dir() else home
        usual = {"tmpdir": home / "tmp", "logfile": logs / "cluster.log"}
        further = {"tmpdir": home / f"tmp-{database_id}", "logfile": logs / f"cluster-{database_id}.log"}
        is_further = any(other.get("tmpdir") == str(usual["tmpdir"]) for other in self._in_use)
        programs = {"pgctl": self._instance.programs / "pg_ctl", "psql": self._instance.programs / "psql"}
        paths = programs | (further if is_further else usual) | {"pgdata": self._instance.data, "config": now["config_file"]}
        return {name: str(path) for name, path in paths.items()}

    # ---- the changes ----------------------------------------------------------------------------------------------------

    def correct_settings(self, survey: Survey, login: Login, undo: Undo) -> None:
        """ALTER SYSTEM checks each value, takes precedence over all other files, and is part of every copy."""
        undo.add(self._reload_if_running)
        install_tls_files(login.database_id, self._instance.user, login.own_names)
        remember_file(self._instance.data / "postgresql.auto.conf", undo)
        with self._session() as ask:
            for each in survey.corrections:
                if not each.scope:
                    action = (
                        f"RESET {each.name}" if each.value is None else f"SET {each.name} = {_literals(each.name, each.value)}"
                    )
                    ask(f"ALTER SYSTEM {action}")
            add_access_rules(Path(postgresql_settings(ask)["hba_file"]), login.user, login.addresses, undo)
        self._include_files_of_the_agent(undo)
        for place in self._places_with_foreign_lost_and_found():
            give_away_lost_and_found(place, self._instance.user)
        self._instance.setting("port")
        self._reload_if_running()

    def _include_files_of_the_agent(self, undo: Undo) -> None:
        """The agent adds these lines at its first probe, but creates the files only when it starts the server."""
        folder, config = Path(self._parameters["tmpdir"]), Path(self._parameters["config"])
        with pinned_folder(folder.parent) as parent:
            (parent / folder.name).mkdir(mode=0o700, exist_ok=True)
            os.lchown(parent / folder.name, pwd.getpwnam(self._instance.user).pw_uid, -1)
        files = {"recovery.conf": KEPT_WAL_INCLUDE}
        files |= {"rep_mode.conf": b"synchronous_standby_names = ''\n"} if self._is_synchronous else {}
        text = contents_of(config)
        for name, data in files.items():
            if not (folder / name).exists():
                replace_file(folder / name, data, undo)
            if (line := f"include '{folder / name}' # added by pgsql RA\n".encode()) not in text:
                text = text.removesuffix(b"\n") + b"\n" + line
        replace_file(config, text, undo)

    def _reload_if_running(self) -> None:
        if self.is_running():
            self._instance.control("reload")

    def create_login(self, login: Login, undo: Undo) -> None:
        role = _identifier(login.user)
        with self._session() as ask:
            self._reset_settings_of_roles(ask, undo)
            if not ask("SELECT 1 FROM pg_roles WHERE rolname = %s", login.user):
                undo.add(lambda: self.drop_login(login.user))
                ask(f"CREATE ROLE {role}")
            ask(f"ALTER ROLE {role} LOGIN REPLICATION PASSWORD '{_scram_verifier(login.password)}' VALID UNTIL 'infinity'")
        self._in_database_postgres(f"GRANT EXECUTE ON FUNCTION {', '.join(_REWIND_FUNCTIONS)} TO {role}")

    def _reset_settings_of_roles(self, ask: Session, undo: Undo) -> None:
        for each in self._corrections(ask):
            if each.scope:
                undo.add(partial(self._execute, f"ALTER {each.scope} SET {each.name} = {_literals(each.name, each.old_value)}"))
                ask(f"ALTER {each.scope} RESET {each.name}")

    def drop_login(self, user: str) -> None:
        self._in_database_postgres(f"REVOKE ALL ON FUNCTION {', '.join(_REWIND_FUNCTIONS)} FROM {_identifier(user)}")
        self._execute(f"DROP ROLE {_identifier(user)}")

    def check_application(self, application: Application) -> None:
        taken = "SELECT 1 FROM pg_roles WHERE rolname = %s UNION SELECT 1 FROM pg_database WHERE datname = %s"
        with self._session() as ask:
            if ask(taken, application.name, application.name):
                raise name_is_taken(application)

    def create_application(self, application: Application, undo: Undo) -> None:
        """The way back comes after each step here, so that it never drops what somebody else has created meanwhile."""
        name = _identifier(application.name)
        with self._session() as ask:
            ask(f"CREATE ROLE {name} LOGIN PASSWORD '{_scram_verifier(application.password)}'")
            undo.add(partial(self._execute, f"DROP ROLE {name}"))
            ask(f"CREATE DATABASE {name} OWNER {name}")
            undo.add(partial(self._execute, f"DROP DATABASE {name}"))
            rules = Path(postgresql_settings(ask)["hba_file"])
        replace_file(rules, f"host {name} {name} {application.clients} scram-sha-256\n".encode() + contents_of(rules), undo)
        self._reload_if_running()

    def _execute(self, sql: str, database: str = "template1") -> None:
        with self._session(database) as ask:
            ask(sql)

    def _in_database_postgres(self, sql: str) -> None:
        with self._session() as ask:
            exists = ask("SELECT 1 FROM pg_database WHERE datname = 'postgres' AND datallowconn")
        if exists:
            self._execute(sql, "postgres")

    def check_result(self, login: Login) -> None:
        port = self._parameters["pgport"]
        with self._session() as ask:
            require_no_corrections(list(self._corrections(ask)))
        if port != self._parameters["pgport"]:
            raise refusal("the restart has changed the server's port", "its files had another", "restart it, and run this again")
        address = next(name for name in login.own_names if name in login.addresses)
        options, password = split_password(self.secret(login))
        server = f"{options} host={address} port={port} user={login.user} replication=true connect_timeout=10"
        run([self._parameters["psql"], "-Xwqc", "IDENTIFY_SYSTEM", server], **process_options(self._instance.user, password))

    def hand_over(self, undo: Undo) -> None:
        undo.add(server_process.reload_systemd)  # Only then does systemd learn of the restored start.conf.
        self._instance.keep_from_starting_at_boot(undo)
        # The lock marks a former primary, as after a promotion by the agent.
        replace_file(Path(self._parameters["tmpdir"], PGSQL_LOCK_FILE), b"", undo)
        server_process.leave_to_cluster(self._launch.unit, "SIGINT", undo)
        undo.add(self._start_as_primary)

    def _start_as_primary(self) -> None:
        if not self.is_running():
            with acting_as(self._instance.user):
                (self._instance.data / "standby.signal").unlink(missing_ok=True)
            self.start()


def forget_role(parameters: Mapping[str, str]) -> None:
    """Empty the files that make a server follow a primary or wait for a replica. The cluster writes them again at a start."""
    for name, data in {"recovery.conf": KEPT_WAL_INCLUDE, "rep_mode.conf": b""}.items():
        if (path := Path(parameters.get("tmpdir") or PGSQL_PARAMETER_DEFAULTS["tmpdir"], name)).exists():
            replace_file(path, data, Undo())


def refuse_errors_in_files(ask: Session) -> None:
    """Raise Refused if the server's files have an error, which would keep it from starting. A pending restart is none."""
    rows = ask("""
        SELECT sourcefile AS file, sourceline AS line, error FROM pg_file_settings
        WHERE error <> 'setting could not be applied' AND error !~ 'cannot be changed without restarting'
        UNION ALL SELECT current_setting('hba_file'), line_number, error FROM pg_hba_file_rules WHERE error IS NOT NULL""")
    if rows:
        raise refusal(f"line {rows[0]['line']} of {rows[0]['file']} is wrong", rows[0]["error"], "correct it")
    _refuse_missing_libraries(ask)


def _refuse_missing_libraries(ask: Session) -> None:
    """The server accepts any name. It fails only at its next start, or at each login."""
    rows = ask("""
        SELECT DISTINCT ON (lower(f.name)) f.name, f.setting, c.setting AS folder, current_setting('dynamic_library_path') AS path
        FROM pg_file_settings f, pg_config c
        WHERE lower(f.name) IN ('shared_preload_libraries', 'session_preload_libraries') AND c.name = 'PKGLIBDIR'
        ORDER BY lower(f.name), seqno DESC""")
    for row in rows:
        for name in filter(None, (each.strip(' "') for each in row["setting"].split(","))):
            paths = [name] if "/" in name else [f"{folder}/{name}" for folder in row["path"].split(":")]
            if not any(os.path.isfile(path.replace("$libdir", row["folder"]) + end) for path in paths for end in ("", ".so")):
                raise refusal(f"the library {name} is not installed", f"{row['name']} names it", "install it, or correct that")


def _files_of(ask: Session, setting: str) -> list[str]:
    return [row["sourcefile"] for row in ask("SELECT sourcefile FROM pg_settings WHERE name = %s", setting)]


def admitted_addresses(rules: str, user: str) -> tuple[str, ...] | None:
    """Return the addresses that `add_access_rules` has admitted, or None if it has never handled this user."""
    return tuple(re.findall(rf'(?m)^hostssl replication,postgres "{re.escape(user)}" (\S+)/\d+ ', rules)) or None


def add_access_rules(path: Path, user: str, addresses: Sequence[str], undo: Undo) -> None:
    """Admit `user` from `addresses` only. The first matching line of pg_hba.conf counts, so these lines go to its top."""
    rules = contents_of(path).decode(errors="surrogateescape")
    lines = [f'hostssl replication,postgres "{user}" {each}/{128 if ":" in each else 32} scram-sha-256\n' for each in addresses]
    lines.append(f'host replication,all "{user}" all reject  # This line and those above it are from `crm database`.\n')
    replace_file(path, ("".join(line for line in lines if line not in rules) + rules).encode(errors="surrogateescape"), undo)


def _identifier(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _literals(name: str, value: str) -> str:
    """Return a setting's value in SQL. The server would take a list of folders or libraries in one literal for a single name."""
    is_list = name.endswith(("_directories", "_libraries"))
    parts = [part.strip() for part in value.split(",")] if is_list else [value]
    return ", ".join("E'" + part.replace("\\", "\\\\").replace("'", "''") + "'" for part in parts)


def _scram_verifier(password: str) -> str:
    """Return what the server stores for a password (RFC 5802). The password itself would appear in a log of statements."""
    salt = os.urandom(16)
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, _SCRAM_ITERATIONS)
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    parts = (base64.b64encode(each).decode() for each in (salt, stored_key, hmac.digest(salted, b"Server Key", "sha256")))
    return "SCRAM-SHA-256${}:{}${}:{}".format(_SCRAM_ITERATIONS, *parts)
