"""Describes a PostgreSQL server that the cluster runs, and copies the primary's data with pg_basebackup."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import subprocess
from collections import deque
from collections.abc import Generator, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from standfast.base.database_records import PGSQL_LOCK_FILE, PGSQL_PARAMETER_DEFAULTS, REPLICA_LIMITS
from standfast.base.report import Refused, error
from standfast.host import replication_tls
from standfast.host.database_health import Health, postgresql_health
from standfast.host.database_sessions import Session, postgresql_session
from standfast.host.database_settings import postgresql_settings
from standfast.host.other_user import acting_as, process_options
from standfast.host.postgresql_login import split_password
from standfast.shell.databases import server_process
from standfast.shell.databases.data_folders import NewFolders, bytes_in
from standfast.shell.databases.peer_requests import Peer
from standfast.shell.databases.postgresql_server import (
    Instance,
    add_access_rules,
    admitted_addresses,
    port_of,
    postmasters,
    refuse_errors_in_files,
)
from standfast.shell.databases.programs import QUOTED_LINES_MAX, program_failed, run
from standfast.shell.databases.server_description import Description
from standfast.shell.databases.server_host import CopyProgress
from standfast.shell.databases.settings_files import Settings, read_files
from standfast.shell.databases.undo import Undo, uninterrupted

_PROGRESS_PATTERN = re.compile(r"\s*(\d+)/(\d+) kB")
_INCLUDE_PATTERN = re.compile(r"""(?im)^\s*include(_dir|_if_exists)?\b\s*=?\s*('(?:[^'\n]|'')+'|"[^"\n]+"|[^'"\s#]+)""")
_LIST_FILE_PATTERN = re.compile(r"(?:^|[\s,])@([^\s,]+)")
"""In pg_hba.conf, @FILE stands for the users or databases that this file lists."""
MANIFEST_VERSION_MIN = 13
"""From this version on, pg_basebackup makes the primary compute checksums for a manifest, which no replica reads."""
_ARCHIVER_PATH = "/usr/local/bin:/usr/bin:/bin"
_TLS_FILES = ("ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file", "ssl_dh_params_file")


class PostgresqlHost:
    """The ServerHost for a resource of the pgsql agent."""

    receives_on_port = False
    ignored_prefix = "pgsql_tmp"

    def __init__(self, parameters: Mapping[str, str]) -> None:
        self._parameters = PGSQL_PARAMETER_DEFAULTS | dict(parameters)
        self.data = Path(self._parameters["pgdata"]).resolve()
        self.user, self.port = self._parameters["pgdba"], int(self._parameters["pgport"])
        config = Path(self._parameters.get("config") or self.data / "postgresql.conf")
        self.instance = Instance(Path(self._parameters["pgctl"]).parent, config, self.data, self.user)
        self._options, self._login = split_password(self._parameters.get("primary_conninfo_opt", ""))
        if not Path(self._parameters["pgctl"]).exists():
            what = f"{self._parameters['pgctl']} is not installed here"
            raise Refused(error("database.missing", what, "", "install the same version of PostgreSQL on all hosts"))

    # ---- for other nodes ------------------------------------------------------------------------------------------------

    def describe(self) -> Description:
        with postgresql_session(self._parameters) as ask:
            now = postgresql_settings(ask)
            folders = {row["name"]: Path(row["setting"]) for row in ask("SELECT name, setting FROM pg_config")}
            databases = ask("SELECT datname, datcollate, datctype, datallowconn FROM pg_database")
            tablespaces = ask("SELECT oid::text, pg_tablespace_location(oid) AS path FROM pg_tablespace")
        preloaded = ",".join(now[f"{kind}_preload_libraries"] for kind in ("shared", "session", "local"))
        needed = dict(_libraries(folders, (name.strip(' "') for name in preloaded.split(","))))
        if now["archive_mode"] != "off":
            programs = (
                shutil.which(word, path=_ARCHIVER_PATH)
                for word in re.findall(r"(?:^|[;&|])\s*([\w./-]+)", now["archive_command"])
            )
            needed |= dict.fromkeys(filter(None, programs), "a program of archive_command")
        locales = {now[f"lc_{kind}"] for kind in ("messages", "monetary", "numeric", "time")}
        for database in databases:
            locales |= {database["datcollate"], database["datctype"]}
            if database["datallowconn"]:
                with postgresql_session(self._parameters, database["datname"]) as ask:
                    needed |= _needed_by_database(ask, folders)
        wal = (self.data / "pg_wal").resolve()
        return Description(
            str(int(now["server_version_num"]) // 10_000),
            settings=self._settings(now),
            needed_files={path: user for path, user in needed.items() if os.path.exists(path)},
            locales=tuple(sorted(filter(None, locales))),
            admitted=admitted_addresses(Path(now["hba_file"]).read_text(errors="replace"), self._parameters["repuser"]),
            tablespaces={row["oid"]: row["path"] for row in tablespaces if row["path"].startswith("/")},
            log="" if wal.parent == self.data else str(wal),
        )

    def data_bytes(self) -> dict[str, int]:
        version = (self.data / "PG_VERSION").read_text().strip()
        sizes = {"": bytes_in([self.data / "base"], _without_unlogged_tables)}
        for link in filter(Path.is_symlink, (self.data / "pg_tblspc").iterdir()):
            sizes[os.readlink(link)] = bytes_in(link.glob(f"PG_{version}_*"), _without_unlogged_tables)
        return sizes

    def settings(self) -> Settings:
        with postgresql_session(self._parameters) as ask:
            return self._settings(postgresql_settings(ask))

    def _settings(self, now: Mapping[str, str]) -> Settings:
        """Return the files that the server reads, except those that the agent writes, and the folders that it writes to."""
        paths = [Path(now[f"{kind}_file"]) for kind in ("config", "hba", "ident")]
        patterns, folders = [], [Path(self._parameters["tmpdir"]), Path(self._parameters.get("logfile", "/")).parent]
        for path in paths:  # The list grows.
            for kind, name in _included_names(path.read_text(errors="surrogateescape") if path.is_file() else ""):
                target = Path(os.path.normpath(path.parent / name))
                if kind.lower() == "_dir":
                    folders.append(target)
                    patterns.append(str(target / "*.conf"))
                included = sorted(target.glob("*.conf")) if kind.lower() == "_dir" else [target]
                paths += [each for each in included if each not in paths and each.parent != folders[0]]
        folders += [self.data / now["log_directory"]] if now["logging_collector"] == "on" else []
        certificates = [self.data / now[name] for name in _TLS_FILES if now[name] and now["ssl"] == "on"]
        own_versions = [path for path in certificates if not path.is_relative_to(replication_tls.FOLDER)]
        files = read_files(self.user, [*paths, self.data / "postgresql.auto.conf", *folders], own_versions)
        return Settings(files, tuple(patterns))

    def health(self) -> Health:
        with postgresql_session(self._parameters) as ask:
            now, health = postgresql_settings(ask), postgresql_health(ask, self._parameters)
        limits = (name for name in health.awaits_restart if name in REPLICA_LIMITS)
        return replace(health, lowered=tuple(name for name in limits if int(self.instance.setting(name)) < int(now[name])))

    def admit(self, addresses: Sequence[str], _hosts: int) -> None:
        add_access_rules(Path(self.instance.setting("hba_file")), self._parameters["repuser"], addresses, Undo())
        self.reload_settings()

    # ---- the settings ---------------------------------------------------------------------------------------------------

    def installed_version(self) -> str:
        return "".join(re.findall(r"\d+", run([self._parameters["pgctl"], "--version"]))[:1])

    def check_settings(self) -> None:
        self.instance.setting("port")
        if self.instance.process() is not None:
            with postgresql_session(self._parameters) as ask:
                refuse_errors_in_files(ask)

    def reload_settings(self) -> None:
        if self.instance.process() is not None:
            self.instance.control("reload")

    def restart_in_place(self) -> None:
        """A server that has started as a replica may have a former primary's limits on its command line. They end here."""
        raised = tuple(f"--{name}=" for name in REPLICA_LIMITS)
        options = shlex.join(word for word in self.instance.launch().arguments if not word.startswith(raised))
        self.instance.control("restart", "--mode=fast", "-l", self._parameters.get("logfile", os.devnull), "-o", options)

    def write_own_settings(self, _primary: Description, undo: Undo) -> None:
        self.instance.keep_from_starting_at_boot(undo)

    # ---- a new copy -----------------------------------------------------------------------------------------------------

    def rival(self) -> str:
        others = (each for each in postmasters() if port_of(each) == str(self.port) and each.data != self._local_data())
        return next((f"the PostgreSQL server with the data in {each.data}" for each in others), "")

    def _local_data(self) -> Path:
        """Return the data directory that this host's own settings name. It differs if the primary's data was moved."""
        return next((each.data for each in postmasters() if f"config_file={self.instance.config}" in each.arguments), self.data)

    def release_server(self, undo: Undo) -> None:
        local = self.instance._replace(data=self._local_data())
        undo.add(server_process.reload_systemd)
        local.keep_from_starting_at_boot(undo)
        server_process.reload_systemd()
        if local.process() is not None:
            undo.add(partial(local.start, local.launch()))
            with uninterrupted():
                local.stop()

    def copy_warnings(self, _primary: Description) -> list[str]:
        return []

    def copy(self, _primary: Peer, description: Description, folders: NewFolders) -> Generator[CopyProgress]:
        """The copy comes from `master_ip`, because a hand-made login is known to work only for that address."""
        given = self._parameters
        source = f"connect_timeout=10 {self._options} host={given['master_ip']} port={self.port} user={given['repuser']}"
        source = f"options='-c wal_sender_timeout=60s' {source}"  # Release 0.9.0 has set 5 s for the whole server.
        command = [str(self.instance.programs / "pg_basebackup"), "-d", source, f"-D{folders.new(self.data)}", "-wP", "-cfast"]
        command += ["--no-sync", *["--no-manifest"] * (int(self.installed_version()) >= MANIFEST_VERSION_MIN)]
        for path in description.tablespaces.values():
            command.append("-T" + "=".join(str(each).replace("=", r"\=") for each in (path, folders.new(Path(path)))))
        if description.log:
            command.append(f"--waldir={folders.new(Path(description.log))}")
        messages: deque[str] = deque(maxlen=QUOTED_LINES_MAX)
        options = process_options(self.user, self._login)
        with subprocess.Popen(command, stderr=subprocess.PIPE, errors="replace", cwd="/", process_group=0, **options) as backup:
            try:
                for line in backup.stderr or ():
                    if found := _PROGRESS_PATTERN.match(line):
                        yield CopyProgress(1024 * int(found[1]), 1024 * int(found[2]))
                    else:
                        messages.append(line)
                if backup.wait():
                    raise program_failed("pg_basebackup", "".join(messages))
            finally:
                if backup.returncode is None:  # Its child that receives the WAL would otherwise outlive it.
                    os.killpg(backup.pid, signal.SIGKILL)

    def finish_copy(self, description: Description, _old_data: Path) -> None:
        links = {f"pg_tblspc/{oid}": path for oid, path in description.tablespaces.items()}
        with acting_as(self.user):
            for name, target in (links | ({"pg_wal": description.log} if description.log else {})).items():
                (self.data / name).unlink()
                (self.data / name).symlink_to(target)
        Path(self._parameters["tmpdir"], PGSQL_LOCK_FILE).unlink(missing_ok=True)


def _included_names(text: str) -> Iterator[tuple[str, str]]:
    """Yield the files and folders that a settings file names, each after the ending of its keyword, such as `_dir`."""
    for kind, word in _INCLUDE_PATTERN.findall(text):
        yield kind, word[1:-1].replace("''", "'") if word[0] in "'\"" else word
    rules = (line.partition("#")[0] for line in text.splitlines() if line.lstrip().startswith(("local", "host")))
    yield from (("", name) for rule in rules for name in _LIST_FILE_PATTERN.findall(rule))


def _without_unlogged_tables(names: list[str]) -> Iterator[str]:
    """Yield the files of a folder that a copy has. See "Database File Layout" in PostgreSQL's manual."""
    unlogged = {name.removesuffix("_init") for name in names if name.endswith("_init")}
    return (name for name in names if name[0].isdecimal() and name.partition(".")[0].partition("_")[0] not in unlogged)


def _needed_by_database(ask: Session, folders: Mapping[str, Path]) -> dict[str, str]:
    libraries = (row["probin"] for row in ask("SELECT DISTINCT probin FROM pg_proc WHERE probin IS NOT NULL"))
    needed = dict(_libraries(folders, libraries))
    for row in ask("SELECT extname FROM pg_extension"):
        needed[str(folders["SHAREDIR"] / "extension" / f"{row['extname']}.control")] = f"the extension {row['extname']}"
    return needed


def _libraries(folders: Mapping[str, Path], names: Iterator[str]) -> Iterator[tuple[str, str]]:
    for name in filter(None, names):
        path = folders["PKGLIBDIR"] / f"{name.removeprefix('$libdir/').removesuffix('.so')}.so"
        yield str(path), f"the library {path.stem}"
