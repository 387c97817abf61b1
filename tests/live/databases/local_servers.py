"""Real PostgreSQL and MariaDB servers in a temporary folder. They listen on a Unix socket only."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.host.other_user import process_options
from standfast.shell.databases import mariadb_server, postgresql_server
from standfast.shell.databases.server_host import Login
from tests.live.rigs.databases import MariaDB, PostgreSQL

LOGIN = Login("db", "standfast_replication", "0123456789abcdef", ("127.0.0.1",), ("test-node-1", "127.0.0.1"), 2, True)


@contextlib.contextmanager
def folder_of(user: str, why_missing: str) -> Iterator[Path]:
    if why_missing or os.geteuid() != 0:
        pytest.skip(why_missing or "only root can run a server as its own user")
    with tempfile.TemporaryDirectory(prefix="standfast-test-") as name:
        shutil.chown(name, user)
        os.chmod(name, 0o755)
        yield Path(name)


@contextlib.contextmanager
def postgresql() -> Iterator[postgresql_server.Instance]:
    """Yield a running server whose socket is beside its data directory."""
    with folder_of("postgres", PostgreSQL.missing()) as folder:
        programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
        instance = postgresql_server.Instance(programs, folder / "data/postgresql.conf", folder / "data")
        initdb = [programs / "initdb", "--no-sync", "--auth=trust", "-D", instance.data]
        subprocess.run(initdb, check=True, capture_output=True, cwd="/", **process_options("postgres"))
        with instance.config.open("a") as config:
            config.write(f"listen_addresses = ''\nunix_socket_directories = '{folder}'\nport = 5499\nshared_buffers = 8MB\n")
        instance.start(instance.launch())
        try:
            yield instance
        finally:
            instance.stop()


def parameters_of(instance: postgresql_server.Instance) -> dict[str, str]:
    folder = str(instance.data.parent)
    paths = {"pgctl": instance.programs / "pg_ctl", "pgdata": instance.data, "socketdir": folder, "tmpdir": f"{folder}/tmp"}
    return {name: str(path) for name, path in paths.items()} | {
        "pgdba": "postgres",
        "pgport": "5499",
        "rep_mode": "sync",
        "master_ip": folder,
    }


@contextlib.contextmanager
def mariadb(log_name: str = "mysql-bin") -> Iterator[mariadb_server.Instance]:
    """Yield a running server with a binary log, whose socket and settings are beside its data directory."""
    with folder_of("mysql", MariaDB.missing()) as folder:
        instance = mariadb_server.Instance(Path("/usr/sbin/mariadbd"), folder / "my.cnf")
        instance.config.write_text(
            f"[mysqld]\ndatadir = {folder}/data\nsocket = {folder}/socket\npid-file = {folder}/pid\nskip-networking\n"
            f"log_bin = {log_name}\nlog_slave_updates\ninnodb_log_file_size = 8M\ninnodb_buffer_pool_size = 16M\n"
        )
        install = ["mariadb-install-db", f"--defaults-file={instance.config}", "--user=mysql", "--skip-test-db"]
        subprocess.run(install, check=True, capture_output=True)
        instance.start("")
        try:
            yield instance
        finally:
            instance.stop()
