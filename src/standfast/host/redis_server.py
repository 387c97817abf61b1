"""The settings and the data files of this host's Redis server, and a client for it.

The cluster's own settings are a block at the end of redis.conf, where they override the owner's. They cannot be a file of their
own, because the agent reads the password from redis.conf itself. The block is the same on all hosts.
"""

from __future__ import annotations

import contextlib
import glob
import hmac
import os
import re
import shlex
import shutil
import stat
import subprocess
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from standfast.base.database_records import REDIS_PARAMETER_DEFAULTS
from standfast.base.secret_uses import REDIS_PASSWORD, REPLICATION_KEY
from standfast.host import secret_files
from standfast.host.atomic_file import sync, sync_folder, write_file
from standfast.host.replication_tls import install_tls_files

TLS_PORT_OFFSET = 10_000
"""Replication uses the clients' port plus this. Redis reserves that port for its cluster mode, which is off here."""
REPLICATION_USER = "standfast_replication"
COMMAND_TIMEOUT_S = 5.0
INCLUDE_DEPTH_MAX = 8
EMPTY_SNAPSHOT_BYTES_MAX = 1024
"""A snapshot without keys has only a header of about 100 bytes."""
PASSWORD_PATTERN = re.compile(r"[!#-&(-\[\]-~]+")
"""A password without blanks, quotes and backslashes. The agent does not undo the quoting of any other."""

_BLOCK_BEGIN = "# BEGIN Standfast. The cluster rewrites these lines before each start of the server."
_BLOCK_END = "# END Standfast"
_BLOCK_PATTERN = re.compile(r"(?ms)^# BEGIN Standfast\..*?^# END Standfast$\n?")
_REWRITTEN_LINE_PATTERN = re.compile(
    rf"(?m)^(?:user (?:{REPLICATION_USER} .*|default on .*\+@all)|tls-.*/standfast/replication/.*)$\n?"
)
"""Matches what CONFIG REWRITE leaves outside the block. A user may be defined only once, and overrides `requirepass`."""
_AGENTS_COMMANDS = ("info", "slaveof", "replicaof")

Setting = tuple[str, list[str]]


class RedisServer:
    """The server that the agent's `parameters` describe. The methods raise OSError if a file cannot be used."""

    def __init__(self, parameters: Mapping[str, str]) -> None:
        self._parameters = REDIS_PARAMETER_DEFAULTS | dict(parameters)
        self.config = Path(self._parameters["config"])
        self._text = self.config.read_text(errors="surrogateescape")
        self._settings = list(_read_settings(self._text))

    # ---- Settings ----

    def setting(self, name: str, default: str = "") -> str:
        """Return the value that the files give a setting. The last line wins."""
        return next((" ".join(words) for each, words in reversed(self._settings) if each == name), default)

    @property
    def tls_port(self) -> str:
        """The port of the encrypted replication, or "" if the cluster has not set that up here."""
        return self.setting("tls-port") if self.setting("masteruser") == REPLICATION_USER else ""

    def obstacle(self) -> str:
        """Return why the cluster cannot give this server its password and its TLS, or "" if it can."""
        own = list(_read_settings(self._owners_text()))
        if self.setting("cluster-enabled") == "yes":
            return f"{self.config} has cluster-enabled yes"
        if self.setting("aclfile") or any(name == "user" and words[:1] == ["default"] for name, words in own):
            return f"{self.config} has an aclfile or restricts the user default, so requirepass would not count"
        if self.setting("tls-port", "0") != "0" and not self.tls_port:
            return f"{self.config} has a tls-port of its own, and a server can have only one"
        if any(name == "rename-command" and words[0].lower() in _AGENTS_COMMANDS for name, words in own):
            return f"{self.config} renames a command that the agent needs: INFO, SLAVEOF or REPLICAOF"
        port = self.setting("port", "6379")
        if not (port.isdecimal() and 0 < int(port) < 2**16 - TLS_PORT_OFFSET):
            return f"{self.config} has the port {port}, and replication needs that number plus {TLS_PORT_OFFSET}"
        return ""

    def protect(self, database_id: str, node: str) -> None:
        """Give the stopped server its password, its TLS and a log of its writes. Raise SecretMissing or OSError."""
        password, key = (
            secret_files.read_secret(secret_files.FOLDER, database_id, each) for each in (REDIS_PASSWORD, REPLICATION_KEY)
        )
        if not PASSWORD_PATTERN.fullmatch(password):
            raise secret_files.SecretMissing(f"the password of {database_id} may have no blank, quote or backslash")
        tls = install_tls_files(database_id, self._parameters["user"], [node])
        own_settings = tls.key.with_name("host.conf")
        write_file(own_settings, f"replica-announce-ip {node}\n".encode(), 0o644)
        replication_password = hmac.new(key.encode(), b"redis replication", "sha256").hexdigest()
        block = (
            _BLOCK_BEGIN,
            "appendonly yes",
            "bind * -::*",
            f"requirepass {password}",
            "replicaof no one",
            f"user {REPLICATION_USER} on >{replication_password} +psync +replconf +ping",
            f"masteruser {REPLICATION_USER}",
            f"masterauth {replication_password}",
            f"tls-port {int(self.setting('port', '6379')) + TLS_PORT_OFFSET}",
            "tls-replication yes",
            "tls-auth-clients yes",
            f"tls-ca-cert-file {tls.authority}",
            f"tls-cert-file {tls.certificate}",
            f"tls-key-file {tls.key}",
            f"include {own_settings}",
            _BLOCK_END,
        )
        # With appendonly, Redis ignores its snapshot, and would start empty.
        if self.setting("appendonly") != "yes" or not self._logs():
            self.begin_log_from_snapshot()
        text = self._owners_text().rstrip("\n") + "\n\n" + "\n".join(block) + "\n"
        if text != self._text:
            self._hide_config_from_others()
            write_file(self.config, text.encode(errors="surrogateescape"), None, follows_link=True)
        self._text, self._settings = text, list(_read_settings(text))

    def _owners_text(self) -> str:
        return _REWRITTEN_LINE_PATTERN.sub("", _BLOCK_PATTERN.sub("", self._text))

    def _hide_config_from_others(self) -> None:
        mode = stat.S_IMODE(self.config.stat().st_mode)
        if mode & stat.S_IRWXO:
            shutil.chown(self.config, group=self._parameters["user"])
            self.config.chmod(mode & ~stat.S_IRWXO | stat.S_IRGRP)

    # ---- Data ----

    @property
    def folder(self) -> Path:
        return Path(self._parameters["rundir"], self.setting("dir", "."))  # The agent starts the server in `rundir`.

    @property
    def snapshot(self) -> Path:
        return self.folder / self.setting("dbfilename", "dump.rdb")

    def _logs(self) -> list[Path]:
        """Return the append-only file of Redis 6, and the folder that later releases have instead."""
        names = self.setting("appendfilename", "appendonly.aof"), self.setting("appenddirname", "appendonlydir")
        return [self.folder / name for name in names if (self.folder / name).exists()]

    def has_data(self) -> bool:
        """Return False only if the server surely has no key: in its memory if it runs, and otherwise in any of its files."""
        with contextlib.suppress(subprocess.SubprocessError):
            if (keys := self.ask("info", "keyspace")).startswith("# Keyspace"):
                return "keys=" in keys
        logs = (file for log in self._logs() for file in (log.iterdir() if log.is_dir() else [log]))
        return any(file.exists() and file.suffix != ".manifest" and not self._is_empty(file) for file in (self.snapshot, *logs))

    def _is_empty(self, file: Path) -> bool:
        size = file.stat().st_size
        if not 0 < size <= EMPTY_SNAPSHOT_BYTES_MAX:
            return not size
        command = [Path(self._parameters["bin"]).with_name("redis-check-rdb"), file]
        return b"[info] 0 keys read" in (done := self._run_as_server(command)).stdout and not done.returncode

    def _run_as_server(self, command: list[Path]) -> subprocess.CompletedProcess[bytes]:
        """Run a program that parses the server's files, without root's rights."""
        user = self._parameters["user"] if os.geteuid() == 0 else None
        return subprocess.run(command, capture_output=True, check=False, cwd="/", user=user, timeout=COMMAND_TIMEOUT_S)

    def begin_log_from_snapshot(self) -> None:
        """Make the stopped server's snapshot the beginning of its append-only file. An outdated file is set aside."""
        self._set_aside(self._logs())
        if not self.snapshot.exists() or not self.snapshot.stat().st_size:
            return
        log = self.folder / self.setting("appendfilename", "appendonly.aof")
        staged = log.with_name(f"{log.name}.new")
        staged.unlink(missing_ok=True)
        # The server's user owns the folder, so root must not follow a link there.
        with open(os.open(self.snapshot, os.O_RDONLY | os.O_NOFOLLOW), "rb") as source, staged.open("xb") as copy:
            found = os.fstat(source.fileno())
            os.fchown(copy.fileno(), found.st_uid, found.st_gid)
            os.fchmod(copy.fileno(), stat.S_IMODE(found.st_mode))
            shutil.copyfileobj(source, copy)
            copy.flush()
            sync(copy.fileno())
        staged.rename(log)
        sync_folder(self.folder)

    def set_data_aside(self) -> Path | None:
        """Move the stopped server's data into a new folder, and return that. Return None if there are no files."""
        return self._set_aside([*self._logs(), *filter(Path.exists, [self.snapshot])])

    def _set_aside(self, paths: list[Path]) -> Path | None:
        if not paths:
            return None
        import tempfile  # The helper imports this module for every monitor.

        aside = Path(tempfile.mkdtemp(prefix=time.strftime("old-%Y%m%d-%H%M%S-"), dir=self.folder))
        for path in paths:
            path.rename(aside / path.name)
        sync_folder(aside)
        sync_folder(self.folder)
        return aside

    # ---- The running server ----

    def ask(self, *command: str, host: str = "", timeout_s: float = COMMAND_TIMEOUT_S) -> str:
        """Return the answer of the local server, or of that on `host`. Raise SubprocessError if it cannot be reached."""
        password = self.setting("requirepass")
        environment = {**os.environ, **({"REDISCLI_AUTH": password} if password else {})}
        argv = [self._parameters["client_bin"], *(self._remote_address(host) if host else self._local_address()), *command]
        return subprocess.run(argv, env=environment, capture_output=True, text=True, check=True, timeout=timeout_s).stdout

    def _local_address(self) -> list[str]:
        socket = Path(self._parameters["rundir"], self._parameters["socket_name"])
        if "CRM_meta_on_node" in self._parameters or socket.exists():  # The agent gives the server this socket.
            return ["-s", str(socket)]
        address = (self.setting("bind") or "*").split()[0].lstrip("-")
        return ["-h", "localhost" if "*" in address else address, "-p", self.setting("port", "6379")]

    def _remote_address(self, host: str) -> list[str]:
        if not self.tls_port:
            return ["-h", host, "-p", self._parameters["port"]]
        files = {"--cacert": "tls-ca-cert-file", "--cert": "tls-cert-file", "--key": "tls-key-file"}
        return [
            "-h",
            host,
            "-p",
            self.tls_port,
            "--tls",
            *(word for flag, name in files.items() for word in (flag, self.setting(name))),
        ]


def _read_settings(text: str, depth: int = 0) -> Iterator[Setting]:
    """Yield the settings of a redis.conf in order, with those of the files that it includes."""
    for line in map(str.strip, text.splitlines()):
        if not line or line.startswith("#"):
            continue
        try:
            name, *words = shlex.split(line) if '"' in line or "'" in line else line.split()
        except ValueError:
            continue  # Redis refuses to start, and names the line.
        if name.lower() == "include" and words and depth < INCLUDE_DEPTH_MAX:
            for path in sorted(glob.glob(words[0])):
                yield from _read_settings(Path(path).read_text(errors="surrogateescape"), depth + 1)
        elif words:
            yield name.lower(), words
