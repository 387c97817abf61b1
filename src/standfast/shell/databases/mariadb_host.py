"""Describes a MariaDB server that the cluster runs, and turns a copy of the primary's files into a replica's data."""

from __future__ import annotations

import contextlib
import os
import pwd
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Generator, Iterator, Mapping, Sequence
from pathlib import Path

from standfast.base.database_records import MYSQL_PARAMETER_DEFAULTS
from standfast.base.report import Refused, error
from standfast.host import replication_tls
from standfast.host.database_health import Health, mariadb_health
from standfast.host.database_sessions import Session, mariadb_administrator, mariadb_session
from standfast.host.database_settings import mariadb_settings
from standfast.host.mariadb_client import OWN_FILE_NAME, settings_files
from standfast.host.other_user import acting_as
from standfast.host.source_address import source_address_for
from standfast.shell.databases import mariadb_copy, mariadb_server, server_process
from standfast.shell.databases.data_folders import NewFolders, bytes_in
from standfast.shell.databases.host_names import addresses_of
from standfast.shell.databases.mariadb_server import Instance, errors_in, server_id_of, version_of
from standfast.shell.databases.peer_requests import Peer, SendCopy
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S, program_failed, run
from standfast.shell.databases.server_description import Description
from standfast.shell.databases.server_host import CopyProgress
from standfast.shell.databases.settings_files import Settings, read_files
from standfast.shell.databases.undo import Undo, uninterrupted

_FILES_THAT_MAY_DIFFER = ("ssl_ca", "ssl_cert", "ssl_key", "ssl_crl")
_FILES_THAT_MUST_MATCH = ("init_file", "ft_stopword_file", "file_key_management_filename", "file_key_management_filekey")
_FILES_THAT_ARE_WRITTEN = ("log_bin_basename", "relay_log_basename", "general_log_file", "slow_query_log_file", "log_error")


class MariadbHost:
    """The ServerHost for a resource that the script `mariadb` has configured, on the host `node`."""

    receives_on_port = True
    ignored_prefix = mariadb_copy.IGNORED_PREFIX

    def __init__(self, parameters: Mapping[str, str], node: str, *, is_adopted: bool = True) -> None:
        self._parameters = MYSQL_PARAMETER_DEFAULTS | dict(parameters)
        self._log_in = mariadb_session if is_adopted else mariadb_administrator
        self._node = node
        self.data = Path(self._parameters["datadir"]).resolve()
        self.user, self.port = self._parameters["user"], int(self._parameters["replication_port"])
        self.instance = Instance(Path(self._parameters["binary"]), Path(self._parameters["config"]), self.user)

    # ---- for other nodes ------------------------------------------------------------------------------------------------

    def describe(self) -> Description:
        with self._log_in(self._parameters) as ask:
            now = mariadb_settings(ask)
            plugins = ask(
                "SELECT plugin_name AS name, plugin_library AS file FROM information_schema.plugins WHERE plugin_library > ''"
            )
            accounts = ask("SELECT host AS host FROM mysql.global_priv WHERE user = %s", self._parameters["replication_user"])
        hosts, own_file = tuple(row["host"] for row in accounts), self.instance.own_file()
        return Description(
            ".".join(map(str, version_of(now["version"]))),
            settings=self._settings(now),
            needed_files={os.path.join(now["plugin_dir"], row["file"]): f"the plugin {row['name']}" for row in plugins},
            admitted=hosts if self._parameters.get("replication_require_ssl") == "true" and "%" not in hosts else None,
            log=now["log_bin_basename"],
            server_id=int(now["server_id"]),
            has_backup_tool=mariadb_copy.has_backup_tool(),
            own_settings=own_file.read_text() if own_file.exists() else "",
        )

    def data_bytes(self) -> dict[str, int]:
        entries = (each for each in self.data.iterdir() if not each.name.startswith(self.ignored_prefix))
        return {"": bytes_in(each for each in entries if each.is_dir() or each.name.startswith(("ibdata", "undo")))}

    def settings(self) -> Settings:
        with mariadb_session(self._parameters) as ask:
            return self._settings(mariadb_settings(ask))

    def _settings(self, now: Mapping[str, str]) -> Settings:
        """Return the files that the server reads, and the folders that it writes to."""
        files, folders = settings_files(self.instance.config)
        paths = [path for path in files if not path.name.endswith(OWN_FILE_NAME)]
        paths += [self.data / now[name].removeprefix("FILE:") for name in _FILES_THAT_MUST_MATCH if now.get(name)]
        paths += [(self.data / now[name]).parent for name in _FILES_THAT_ARE_WRITTEN if now[name]]
        paths += map(Path, filter(None, (now["secure_file_priv"], *now["tmpdir"].split(":"))))
        certificates = [self.data / now[name] for name in _FILES_THAT_MAY_DIFFER if now[name]]
        own_versions = [path for path in certificates if not path.is_relative_to(replication_tls.FOLDER)]
        return Settings(read_files(self.user, [*paths, *folders], own_versions), tuple(str(each / "*.cnf") for each in folders))

    def health(self) -> Health:
        with mariadb_session(self._parameters) as ask:
            return mariadb_health(ask, self._parameters)

    def admit(self, addresses: Sequence[str], hosts: int) -> None:
        """The accounts are replicated, so only the primary creates them."""
        with mariadb_administrator(self._parameters) as ask:
            if mariadb_settings(ask)["read_only"] == "OFF":
                mariadb_server.admit(ask, self._parameters, addresses, hosts)

    def send_copy_in_background(self, request: SendCopy) -> None:
        """Connect to the receiver, and leave the rest to a process that has the rights of the server's user."""
        try:
            link = socket.create_connection((request.address, self.port), mariadb_copy.CONNECT_TIMEOUT_S)
        except OSError as fault:
            what = f"port {self.port} of {request.address} cannot be reached"
            raise Refused(error("database.unreachable", what, fault.strerror or str(fault), "check the firewall")) from fault
        if os.fork():
            link.close()
            return
        try:
            signal.alarm(0)
            os.setsid()
            for handle in range(3):
                os.dup2(os.open(os.devnull, os.O_RDWR), handle)
            link.settimeout(mariadb_copy.LOCKED_S_MAX)  # A receiver that hangs must not keep the writes waiting.
            with acting_as(self.user):
                stream = mariadb_copy.SealedStream(link, request.key)
                mariadb_copy.send_copy(self._parameters, stream, uses_backup_tool=request.uses_backup_tool)
        finally:
            os._exit(0)

    # ---- the settings ---------------------------------------------------------------------------------------------------

    def installed_version(self) -> str:
        return ".".join(map(str, version_of(run([self.instance.program, "--no-defaults", "--version"]))))

    def check_settings(self) -> None:
        self.instance.check_settings()

    def reload_settings(self) -> None:
        """MariaDB reads its files only when it starts."""

    def write_own_settings(self, primary: Description, undo: Undo) -> None:
        """The primary's other files have come along, and may have its server-id."""
        own_id = server_id_of(self._node)
        lines = [line for line in primary.own_settings.splitlines() if not line.startswith(("#", "["))]
        self.instance.write_own_settings([*lines, f"server-id = {own_id + (own_id == primary.server_id)}"], undo)

    # ---- a new copy -----------------------------------------------------------------------------------------------------

    def rival(self) -> str:
        own = self.instance.process()
        others = (each for each in mariadb_server.running_servers() if each != own and each.may_be_chosen(self.user, {}))
        return next(
            (
                f"the MariaDB server with the data in {each.data}"
                for each in others
                if each.data == self.data or mariadb_server.port_of(each) == str(self.port)
            ),
            "",
        )

    def release_server(self, undo: Undo) -> None:
        self.instance.keep_from_starting_at_boot(undo)
        if (process := self.instance.process()) is not None:
            unit = process.unit()
            undo.add(lambda: self.instance.start(unit, process.arguments))
            with uninterrupted():
                self.instance.stop()

    def copy_warnings(self, primary: Description) -> list[str]:
        if primary.has_backup_tool and mariadb_copy.has_backup_tool():
            return []
        limit = f"for up to {mariadb_copy.LOCKED_S_MAX + mariadb_copy.LOCK_WAIT_S:g} s"
        return [f"Writes on the primary wait at the end of the copy, {limit}. With mariadb-backup on both hosts, they hardly do."]

    def copy(self, primary: Peer, description: Description, folders: NewFolders) -> Generator[CopyProgress]:
        folder, key = folders.new(self.data), os.urandom(32)
        if not (address := next(filter(None, map(source_address_for, addresses_of([primary.address]))), "")):
            raise Refused(
                error("database.unreachable", f"{primary.address} cannot be reached", "", "check its name in /etc/hosts")
            )
        with contextlib.ExitStack() as cleanup:
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            with socket.create_server((address, self.port), family=family) as listener:
                primary.ask(SendCopy(address, key, description.has_backup_tool and mariadb_copy.has_backup_tool()))
                stream, first = mariadb_copy.accept_sender(listener, key, cleanup)
            end = yield from mariadb_copy.receive_copy(stream, first, folder, self.user)
        self.record_position(folder, Path(description.log).name, end)

    def record_position(self, folder: Path, log_name: str, end: mariadb_copy.End) -> None:
        """Let a server recover the copy in `folder`, and tell it where in the primary's history that stands."""
        with self._private_server(folder, f"--log-bin={log_name}", f"--log-bin-index={log_name}.index") as ask:
            ask("RESET MASTER")
            ask("SET GLOBAL gtid_binlog_state = %s", end.history)
            ask("SET GLOBAL gtid_slave_pos = %s", end.position)

    def finish_copy(self, description: Description, old_data: Path) -> None:
        """If the binary log is kept outside the data directory, the old one joins the old data, and the new one replaces it."""
        base = Path(description.log)
        if base.parent.resolve() == self.data:
            return
        with acting_as(self.user):
            for old in base.parent.glob(f"{base.name}.*"):
                shutil.move(old, old_data if old_data.exists() else old.with_name(f"old-{old.name}"))
            moved = [Path(shutil.move(new, base.parent)) for new in sorted(self.data.glob(f"{base.name}.*"))]
            base.with_name(f"{base.name}.index").write_text("".join(f"{path}\n" for path in moved if path.suffix[1:].isdecimal()))

    @contextlib.contextmanager
    def _private_server(self, data: Path, *options: str) -> Iterator[Session]:
        """Run a server on `data` that no other host can reach, and that writes nothing by itself."""
        with tempfile.TemporaryDirectory(prefix="standfast-mariadb-") as folder:
            os.chown(folder, pwd.getpwnam(self.user).pw_uid, -1)
            log, path = Path(folder, "log.err"), str(Path(folder, "socket"))
            command = [
                str(self.instance.program),
                f"--defaults-file={self.instance.config}",
                f"--user={self.user}",
                *mariadb_copy.options_for_data_in(data),
            ]
            command += [f"--socket={path}", f"--pid-file={folder}/pid", f"--log-error={log}", "--skip-networking", *options]
            command += [
                "--skip-slave-start",
                "--event-scheduler=OFF",
                "--rpl-semi-sync-master-enabled=OFF",
                "--init-file=/dev/null",
            ]
            quiet = subprocess.DEVNULL
            with subprocess.Popen(command, stdin=quiet, stdout=quiet, stderr=quiet) as server:
                try:
                    server_process.wait_until(
                        "the copy has not been recovered", lambda: server.poll() is not None or os.path.exists(path)
                    )
                    if has_started := server.returncode is None:
                        with mariadb_session(self._parameters | {"socket": path}) as ask:
                            yield ask
                finally:
                    server.terminate()
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        server.wait(COMMAND_TIMEOUT_S)
                    server.kill()
            if server.returncode or not has_started:
                raise program_failed("mariadbd", errors_in(log.read_text(errors="replace") if log.exists() else ""))
