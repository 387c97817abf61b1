"""What is done for a real server between its driver's commands: the limit for its logs, its archive, and its health."""

from __future__ import annotations

import shutil
import time
from pathlib import Path

import pg8000.dbapi  # noqa: F401  # As a driver's process does, load it as root. The server's user may not be able to read it.
import pytest

from standfast.agents.database.contract import Command, DriveServer, Observed, Process, Verb
from standfast.base.database_records import KEPT_WAL_INCLUDE, OWN_BINARY_LOG
from standfast.host.database_sessions import mariadb_administrator, postgresql_session
from standfast.host.other_user import acting_as, process_options
from standfast.lab.lab_network import wait_until
from standfast.runtime.databases import kept_logs, upkeep
from standfast.runtime.databases.postgresql_archive import complete_archive, working_archive
from standfast.shell.databases.postgresql_server import Instance
from standfast.shell.databases.programs import run
from tests.live.databases import local_servers
from tests.live.databases.local_servers import parameters_of

pytestmark = [pytest.mark.slow, pytest.mark.long]

MB = 1 << 20


def set_free_bytes(monkeypatch: pytest.MonkeyPatch, free: int) -> None:
    usage = shutil.disk_usage("/")._replace(free=free)
    monkeypatch.setattr(kept_logs.shutil, "disk_usage", lambda _: usage)


def append(path: Path, text: str) -> None:
    with path.open("a") as file:
        file.write(f"{text}\n")


def test_postgresql_keeps_a_tenth_of_the_room_and_reports_what_awaits_a_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    with local_servers.postgresql() as instance:
        given, folder = parameters_of(instance), instance.data.with_name("tmp")
        with acting_as("postgres"):
            folder.mkdir()
            (folder / "recovery.conf").write_bytes(KEPT_WAL_INCLUDE)
        append(instance.config, f"include '{folder}/recovery.conf'")

        def kept_mb_with(free_mb: int) -> int:
            set_free_bytes(monkeypatch, free_mb * MB)
            with acting_as("postgres"), postgresql_session(given) as ask:
                kept_logs.limit_wal(ask, instance.data, folder)
            return int(instance.setting("wal_keep_size"))

        assert [kept_mb_with(free) for free in (10**6, 20_000, 19_000, 1)] == [8192, 2001, 2001, 256]
        instance.config.write_text(f"wal_keep_size = 20GB\n{instance.config.read_text()}max_connections = 33\nfsync = off\n")
        assert kept_mb_with(1) == 20 * 1024

        monkeypatch.setattr(upkeep, "FIRST_ROUND_S", 0.1)
        request, keeper = DriveServer("db", "n1", "pgsql", tuple(given.items()), Command(Verb.LOOK)), upkeep.Upkeep()
        wait_until("a round has ended", lambda: keeper.attend(request, Observed(Process.UP, "first")).awaits_restart, 30)
        seen = keeper.attend(request, Observed(Process.UP, "first"))
        assert (seen.awaits_restart, seen.unsafe_settings) == (("max_connections",), ("fsync",))
        assert keeper.attend(request, Observed(Process.BUSY, "second")).awaits_restart == ()


def test_promoted_replica_archives_what_its_primary_has_not() -> None:
    with local_servers.postgresql() as primary:
        folder = primary.data.parent
        archive, replica = folder / "archive", Instance(primary.programs, folder / "replica/postgresql.conf", folder / "replica")
        with acting_as("postgres"):
            archive.mkdir()
        command = f"test ! -f {folder}/broken && test ! -f {archive}/%f && cp %p {archive}/%f"
        append(primary.config, f"archive_mode = on\narchive_command = '{command}'\nwal_keep_size = 256")
        primary.stop()
        primary.start(primary.launch())
        copy = [primary.programs / "pg_basebackup", "-Rcfast", "-Nh", folder, "-p5499", "-D", replica.data]
        run(copy, **process_options("postgres"))
        append(replica.config, "port = 5498")
        replica.start(replica.launch())
        try:
            (folder / "broken").touch()
            with postgresql_session(parameters_of(primary)) as ask:
                switch = "SELECT pg_logical_emit_message(true, '', ''), pg_walfile_name(pg_switch_wal()) AS name"
                unarchived = {ask(switch)[0]["name"] for _ in range(3)}
                ask("SELECT pg_logical_emit_message(true, '', '')")
            primary.control("stop", "--mode=fast")
            (folder / "broken").unlink()
            with postgresql_session(parameters_of(replica) | {"pgport": "5498"}) as ask:
                assert working_archive(ask, replica.data) is None
                ask("SELECT pg_promote()")
                wait_until("the server archives", lambda: working_archive(ask, replica.data), 30)
                found = working_archive(ask, replica.data)
            assert unarchived.isdisjoint(each.name for each in archive.iterdir())
            assert not complete_archive(found, folder, time.monotonic())
            assert complete_archive(found, folder, time.monotonic() + 60)
            assert len(unarchived.intersection(each.name for each in archive.iterdir())) == 3
            assert complete_archive(found, folder, time.monotonic()), "nothing is offered twice"
        finally:
            replica.stop()


@pytest.mark.parametrize(("name", "left"), [(OWN_BINARY_LOG, 3), ("for-the-backup", 6)])
def test_mariadb_purges_only_its_own_logs_beyond_the_limit(monkeypatch: pytest.MonkeyPatch, name: str, left: int) -> None:
    monkeypatch.setattr(kept_logs, "KEPT_BYTES_MIN", 0)
    with (
        local_servers.mariadb(name) as instance,
        mariadb_administrator({"socket": str(instance.config.with_name("socket")), "user": "mysql"}) as ask,
    ):
        for statement in ("CREATE DATABASE shop", "CREATE TABLE shop.t (a LONGTEXT)", "SET binlog_format = ROW", "RESET MASTER"):
            ask(statement)
        for _ in range(5):
            ask("INSERT INTO shop.t VALUES (REPEAT('x', %s))", MB)
            ask("FLUSH BINARY LOGS")
        kept_logs.limit_binary_logs(ask)
        assert len(ask("SHOW BINARY LOGS")) == 6
        set_free_bytes(monkeypatch, 10 * MB)
        # The server spares a log until InnoDB has flushed its commits.
        wait_until("logs are purged", lambda: kept_logs.limit_binary_logs(ask) or len(ask("SHOW BINARY LOGS")) == left, 30)
