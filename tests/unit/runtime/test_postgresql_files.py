"""The settings files that PostgreSQL's driver shares with the agent ocf:heartbeat:pgsql, which takes over after a downgrade."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from standfast.base.database_records import KEPT_WAL_INCLUDE
from standfast.runtime.databases.postgresql_files import MODE_FILE, NOBODY, RECOVERY_FILE, PostgresqlFiles


def files_in(folder: Path) -> PostgresqlFiles:
    (folder / "postgresql.conf").touch()
    return PostgresqlFiles({"pgdata": str(folder), "tmpdir": str(folder), "pgctl": "pg_ctl", "node_list": "n1 N2"})


def awaited_as_the_agent_reads_it(folder: Path) -> str:
    return subprocess.check_output(["cut", "-d", "'", "-f", "2", folder / MODE_FILE], text=True).rstrip("\n")


@pytest.mark.parametrize("more", [{}, {"synchronous_commit": "on"}])
@pytest.mark.parametrize("awaited", ["", '"n2"'])
def test_agent_reads_the_replica_that_the_driver_awaits(tmp_path: Path, awaited: str, more: dict[str, str]) -> None:
    files = files_in(tmp_path)
    files.write_settings(MODE_FILE, {"synchronous_standby_names": awaited} | more)
    assert awaited_as_the_agent_reads_it(tmp_path) == awaited
    assert files.has_setting(MODE_FILE, "synchronous_commit") == bool(more)


def test_agent_that_promotes_a_replica_can_add_and_drop_the_other_node(tmp_path: Path) -> None:
    files_in(tmp_path).write_settings(MODE_FILE, {"synchronous_standby_names": NOBODY})
    assert awaited_as_the_agent_reads_it(tmp_path) == ""
    assert '"n2"' in (tmp_path / MODE_FILE).read_text()


def test_server_that_the_agent_has_started_keeps_its_source_and_gets_the_limit_of_its_log(tmp_path: Path) -> None:
    source = b"primary_conninfo = 'host=n1'\n"
    (tmp_path / RECOVERY_FILE).write_bytes(source)
    for _ in range(2):
        files_in(tmp_path).write_settings(MODE_FILE, {"synchronous_standby_names": ""})
    assert (tmp_path / RECOVERY_FILE).read_bytes() == KEPT_WAL_INCLUDE + source


def test_copy_keeps_its_history_through_each_step_of_a_promotion(tmp_path: Path) -> None:
    files, log = files_in(tmp_path), tmp_path / "pg_wal"
    log.mkdir()
    (log / "00000002.history").write_text("1\t0/3000000\tno recovery target specified\n")
    (log / "000000020000000000000005").touch()
    before = files.copy_at("7", files.newest_timeline(), 0x5009420)
    (log / "000000030000000000000005").touch()
    assert files.copy_at("7", files.newest_timeline(), 0x5009420) == before
    (log / "00000003.history").write_text("1\t0/3000000\tno reason\n2\t0/5009420\tno reason\n")
    assert files.newest_timeline() == 3
    assert files.copy_at("7", 3, 0x5009420) == before
