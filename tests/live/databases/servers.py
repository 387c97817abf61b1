"""Two servers behind one interface: real ones on loopback with their real drivers, or the simulator's models."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import msgspec
import pg8000.native
import pymysql

from standfast.agents.database.contract import Command, DriveServer, Observed, Process, Verb
from standfast.base.database_records import REPLICA_LIMITS
from tests.sim.databases.model_server import ModelServer

POSTGRESQL_PROGRAMS = max(Path("/usr/lib/postgresql").glob("*/bin"), default=None)
PASSWORD = "pass:word"
ADDRESSES = {"n1": "127.0.0.2", "n2": "127.0.0.3"}
_MARIADB_PATHS = {"defaults-file": "config", "pid-file": "pid", "socket": "socket", "datadir": "datadir", "log-error": "log"}


class Server:
    """`acknowledged` has the values whose commit has succeeded. `write` does not wait for that."""

    name: str
    address: str
    acknowledged: set[int]
    open_writes = 0
    do: Callable[[Command], Observed]

    def look(self) -> Observed:
        return self.do(Command(Verb.LOOK))


class Model(Server):
    def __init__(self, name: str, kind: str, all_servers: dict[str, Model]) -> None:
        self.name = self.address = name
        self.acknowledged, self._all = set(), all_servers
        self._model = ModelServer(
            name, kind, lambda other: all_servers[other]._model, lambda _, value: self.acknowledged.add(value)
        )
        self.write, self.values, self.crash = self._model.write, self._model.values, self._model.end

    def do(self, command: Command) -> Observed:
        for each in self._all.values():
            each._model.tick()
        return self._model.perform(command)

    def freeze(self) -> None:
        self._model.is_frozen = True

    def hold_replay(self) -> None:
        self._model.is_replay_held = True

    def raise_limits(self) -> None:
        self._model.limit_in_files += 1

    def back_up(self) -> None:
        self._backup = self._model.disk.copied()

    def restore(self) -> None:
        self._model.disk = self._backup


class Real(Server):
    def __init__(self, name: str, kind: str, folder: Path, port: int) -> None:
        self.name, self.address, self.acknowledged = name, ADDRESSES[name], set()
        self._kind, self._port, self.folder, self.data = kind, port, folder, folder / "data"
        self._sessions: list = []
        self._writers: list[threading.Thread] = []
        if kind == "pgsql":
            self.parameters = {"pgctl": f"{POSTGRESQL_PROGRAMS}/pg_ctl", "pgdata": str(self.data), "pgport": str(port)}
            self.parameters |= {"socketdir": str(folder), "tmpdir": f"{folder}/tmp", "logfile": f"{folder}/log"}
            self.parameters |= {"config": f"{folder}/server.conf", "master_ip": self.address, "node_list": "n1 n2"}
            self.parameters |= {
                "primary_conninfo_opt": f"password={PASSWORD}",
                "repuser": "repl",
                "replication_slot_name": "slot",
            }
            settings = f"listen_addresses = '{self.address}'\nport = {port}\nunix_socket_directories = '{folder}'\n"
            settings += f"hba_file = '{self.data}/pg_hba.conf'\nwal_log_hints = on\nwal_keep_size = 64\nshared_buffers = 8MB\n"
        else:
            self.parameters = {"config": f"{folder}/server.conf", "datadir": str(self.data), "log": f"{folder}/log.err"}
            self.parameters |= {"pid": f"{folder}/pid", "socket": f"{folder}/socket", "replication_port": str(port)}
            self.parameters |= {"replication_user": "repl", "replication_passwd": PASSWORD}
            settings = f"[mysqld]\nbind-address = {self.address}\nport = {port}\nserver-id = {name[1:]}\nlog_bin = bin\n"
            settings += (
                "log_slave_updates\nskip-name-resolve\nevent_scheduler = ON\nmax_connections = 20\ninnodb_log_file_size = 4M\n"
            )
        folder.mkdir()
        (folder / "server.conf").write_text(settings)
        command = [sys.executable, "-m", "standfast.runtime.databases.driver_process", str(folder / "lock")]
        self._driver = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def do(self, command: Command) -> Observed:
        request = DriveServer("db", self.name, self._kind, tuple(self.parameters.items()), command)
        self._driver.stdin.write(msgspec.json.encode(request) + b"\n")
        self._driver.stdin.flush()
        return msgspec.json.decode(self._driver.stdout.readline(), type=Observed)

    def connect(self):
        self._sessions.append(session := self._connect())
        return session

    def _connect(self):
        if self._kind == "pgsql":
            return pg8000.native.Connection("postgres", host=self.address, port=self._port, ssl_context=False)
        return pymysql.connect(
            host=self.address, port=self._port, user="app", database="shop", autocommit=True, ssl_disabled=True
        )

    def sql(self, statement: str, connection: object = None) -> list:
        with contextlib.nullcontext(connection) if connection else contextlib.closing(self._connect()) as session:
            if self._kind == "pgsql":
                return session.run(statement)
            with session.cursor() as cursor:
                cursor.execute(statement)
                return list(cursor.fetchall())

    def write(self, value: int) -> None:
        def commit() -> None:
            with contextlib.suppress(pg8000.native.Error, pymysql.MySQLError, OSError):
                self.sql(f"INSERT INTO t VALUES ({value})")
                self.acknowledged.add(value)

        self._writers.append(threading.Thread(target=commit, daemon=True))
        self._writers[-1].start()

    @property
    def open_writes(self) -> int:
        return sum(each.is_alive() for each in self._writers)

    def wait_for_writes(self, timeout_s: float) -> None:
        self._writers[-1].join(timeout_s)

    def values(self) -> set[int]:
        return {row[0] for row in self.sql("SELECT n FROM t")}

    def _pid(self) -> int:
        return int(Path(self.parameters.get("pid") or self.data / "postmaster.pid").read_text().split()[0])

    def crash(self) -> None:
        os.kill(self._pid(), signal.SIGKILL)

    def freeze(self) -> None:
        os.kill(self._pid(), signal.SIGSTOP)

    def hold_replay(self) -> None:
        self.sql("SELECT pg_wal_replay_pause()" if self._kind == "pgsql" else "FLUSH TABLES WITH READ LOCK", self.connect())

    def raise_limits(self) -> None:
        with (self.folder / "server.conf").open("a") as settings:
            settings.writelines(f"{name} = 120\n" for name in REPLICA_LIMITS)

    @contextlib.contextmanager
    def second_disk(self) -> Iterator[Path]:
        """Mount a small file system that the server's user owns."""
        disk, owner = self.folder / "disk", self.data.stat()
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size=4m,mode=700,uid={owner.st_uid}", "tmpfs", disk], check=True)
        try:
            yield disk
        finally:
            subprocess.run(["umount", "--lazy", disk], check=True)

    def back_up(self) -> None:
        subprocess.run(["cp", "-a", self.data, self.folder / "backup"], check=True)

    def restore(self) -> None:
        shutil.rmtree(self.data)
        (self.folder / "backup").rename(self.data)

    def start_by_hand(self) -> None:
        options = (f"--{option}={self.parameters[name]}" for option, name in _MARIADB_PATHS.items())
        subprocess.run(["setsid", "--fork", "/usr/sbin/mariadbd", *options], user="mysql", cwd=self.data, check=True)

    def replace_driver(self, *, is_released: bool) -> None:
        self._driver.communicate(b"\n" * is_released)
        self._driver = subprocess.Popen(self._driver.args, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def close(self) -> None:
        while self.do(Command(Verb.KILL)).process is not Process.DOWN:
            pass
        self._driver.communicate()
        for session in self._sessions:
            with contextlib.suppress(pg8000.native.Error, pymysql.MySQLError, OSError):
                session.close()


def make_template(kind: str, data: Path) -> None:
    """Create a stopped database with the table `t`, and a replication user with the rights that `crm database init` gives."""
    user = "postgres" if kind == "pgsql" else "mysql"
    data.mkdir(0o700)
    shutil.chown(data, user, user)
    run = partial(subprocess.run, check=True, user=user, cwd="/", capture_output=True, text=True)
    if kind == "pgsql":
        run([POSTGRESQL_PROGRAMS / "initdb", "-N", "--wal-segsize=1", "-A", "trust", data])
        functions = "pg_ls_dir(text, bool, bool), pg_stat_file(text, bool), pg_read_binary_file(text)"
        sql = (
            f"CREATE TABLE t (n int)\nCREATE UNLOGGED TABLE u (n int)\nCREATE ROLE repl LOGIN REPLICATION PASSWORD '{PASSWORD}'\n"
        )
        sql += f"GRANT EXECUTE ON FUNCTION {functions}, pg_read_binary_file(text, bigint, bigint, bool) TO repl\n"
        run([POSTGRESQL_PROGRAMS / "postgres", "--single", "-D", data, "postgres"], input=sql)
        rules = ("local all all peer", "host all postgres samenet trust", "host all,replication repl samenet scram-sha-256")
        (data / "pg_hba.conf").write_text("\n".join(rules).replace("samenet", "127.0.0.0/8") + "\n")
        return
    common = ["--no-defaults", f"--datadir={data}", "--innodb-log-file-size=4M"]
    run(["mariadb-install-db", *common, "--skip-test-db"])
    rights = "SUPER, RELOAD, PROCESS, EVENT, SET USER, CONNECTION ADMIN, READ_ONLY ADMIN, BINLOG ADMIN, SLAVE MONITOR"
    sql = f"""FLUSH PRIVILEGES;
        CREATE DATABASE shop;
        CREATE TABLE shop.t (n int);
        GRANT {rights}, REPLICATION SLAVE ADMIN, REPLICATION MASTER ADMIN ON *.* TO repl@localhost IDENTIFIED BY '{PASSWORD}';
        GRANT REPLICATION SLAVE ON *.* TO repl@'%' IDENTIFIED BY '{PASSWORD}';
        CREATE USER app@'%';
        GRANT RELOAD ON *.* TO app@'%';
        GRANT ALL ON shop.* TO app@'%';
    """
    run(["/usr/sbin/mariadbd", *common, "--bootstrap"], input=sql)


@contextlib.contextmanager
def real_pair(kind: str, template: Path, folder: Path) -> Iterator[tuple[Real, Real]]:
    with socket.create_server((ADDRESSES["n1"], 0)) as free:
        port = free.getsockname()[1]
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(contextlib.closing(Real(name, kind, folder / name, port))) for name in ADDRESSES]
        for server in servers:
            subprocess.run(["cp", "-a", template, server.data], check=True)
            subprocess.run(["chown", "-R", "--reference", template, server.folder], check=True)
        yield servers[0], servers[1]


def model_pair(kind: str) -> tuple[Model, Model]:
    servers: dict[str, Model] = {}
    servers |= {name: Model(name, kind, servers) for name in ADDRESSES}
    return servers["n1"], servers["n2"]
