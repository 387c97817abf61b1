"""`crm database` works as root among files that a server's user controls, and beside data that must stay as it is."""

from __future__ import annotations

import base64
import getpass
import os
import pwd
import shutil
import socket
import stat
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.runtime.databases.postgresql_files import PostgresqlFiles
from standfast.runtime.databases.postgresql_rewind import Rewind
from standfast.shell.databases import (
    answer_request,
    data_folders,
    disk_flusher,
    mariadb_copy,
    mariadb_server,
    peer_requests,
    postgresql_server,
    settings_files,
)
from standfast.shell.databases.data_folders import NewFolders
from standfast.shell.databases.database_status import Database
from standfast.shell.databases.mariadb_host import MariadbHost
from standfast.shell.databases.peer_requests import Examine, Rebuild, seal
from standfast.shell.databases.server_process import ServerProcess
from standfast.shell.databases.settings_files import Settings, SettingsFile
from standfast.shell.databases.undo import Undo
from standfast.shell.levels.corosync import parse_conf_without_dns
from tests.unit.config.witness_conf import PAIR

USER, OTHER_USER = getpass.getuser(), "daemon"
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")


@pytest.fixture
def folder() -> Iterator[Path]:
    """Unlike `tmp_path`, this one is open to other users."""
    with tempfile.TemporaryDirectory(prefix="standfast-test-") as name:
        os.chmod(name, 0o755)
        yield Path(name)


def program(folder: Path, text: str) -> Path:
    path = folder / "mariadbd"
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return path


def test_server_that_recovers_a_copy_or_checks_the_settings_is_kept_away_from_the_old_data(tmp_path: Path) -> None:
    binary = program(tmp_path, f"printf '%s\\n' \"$@\" > {tmp_path}/options; exit 1")
    host = MariadbHost({"binary": str(binary), "user": USER}, "test-node-1")
    for use in (host.check_settings, lambda: host.record_position(tmp_path / "copy", "bin", mariadb_copy.End())):
        with pytest.raises(Refused):
            use()
        options = dict(line.partition("=")[::2] for line in (tmp_path / "options").read_text().splitlines())
        for name in ("innodb_data_home_dir", "innodb_log_group_home_dir", "innodb_undo_directory", "aria_log_dir_path"):
            assert options[f"--{name}"] == options["--datadir"] != str(host.data)


@pytest.mark.parametrize(
    ("name", "value"), [("innodb_log_group_home_dir", "/srv/redo"), ("innodb_data_file_path", "/var/lib/mysql/ibdata1:12M")]
)
def test_primary_sends_no_copy_that_could_not_do_without_the_replicas_old_files(name: str, value: str) -> None:
    names = ("log_bin_index", "relay_log_index", "pid_file", "log_error", "general_log_file", "slow_query_log_file")
    now = dict.fromkeys((*names, "log_bin_basename", "relay_log_basename"), "") | {"datadir": "/var/lib/mysql/"}
    mariadb_copy.FileSender(now | {"innodb_data_home_dir": "/var/lib/mysql", "innodb_undo_directory": "./"}, print)
    with pytest.raises(Refused, match=name):
        mariadb_copy.FileSender(now | {name: value}, print)


@needs_root
def test_program_of_another_users_server_is_asked_with_that_users_rights(folder: Path) -> None:
    binary = program(folder, 'echo; echo "--port=$(id -un)"')
    assert mariadb_server.port_of(ServerProcess(1, binary, (), folder, OTHER_USER)) == OTHER_USER


@needs_root
def test_link_in_place_of_the_agents_folder_gives_nothing_away(folder: Path) -> None:
    home, other = folder / "home", folder / "other"
    for each in (home, other):
        each.mkdir()
    shutil.chown(home, OTHER_USER)
    (home / "tmp").symlink_to(other)
    (home / "postgresql.conf").touch()
    instance = postgresql_server.Instance(folder, home / "postgresql.conf", home, OTHER_USER)
    server = postgresql_server.PostgresqlServer(instance, {"rep_mode": "sync"}, [])
    server._parameters = {"tmpdir": str(home / "tmp"), "config": str(instance.config)}
    with pytest.raises(PermissionError):
        server._include_files_of_the_agent(Undo())
    assert other.owner() == "root"


@needs_root
def test_settings_are_not_written_through_a_link_in_a_folder_that_root_shares(folder: Path) -> None:
    shared, other = folder / "log", folder / "other"
    shared.mkdir()
    shared.chmod(0o1775)
    other.write_text("root's")
    (shared / "more.conf").symlink_to(other)
    subprocess.run(["chown", "--no-dereference", OTHER_USER, shared / "more.conf"], check=True)
    with pytest.raises(PermissionError, match="link to another"):
        Settings((SettingsFile(str(shared / "more.conf"), b"new", 0o644, OTHER_USER, OTHER_USER),)).install(".old", Undo())
    assert other.read_text() == "root's"


@needs_root
def test_link_that_appears_after_the_check_is_not_followed(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own, other = folder / "own", folder / "other"
    for each in (own, other):
        each.mkdir()
    resolve = settings_files.without_links

    def resolve_and_plant(path: Path) -> Path:
        found = resolve(path)
        own.rmdir()
        own.symlink_to(other)
        return found

    monkeypatch.setattr(settings_files, "without_links", resolve_and_plant)
    with pytest.raises(OSError, match="own"):
        settings_files.replace_file(own / "server.conf", b"new", Undo())
    assert list(other.iterdir()) == []


def test_settings_are_written_through_an_administrators_links_and_taken_back(tmp_path: Path) -> None:
    (tmp_path / "real").mkdir()
    (real := tmp_path / "real/server.conf").write_text("old")
    (tmp_path / "real/alternative").symlink_to("../real/server.conf")
    (link := tmp_path / "my.cnf").symlink_to(tmp_path / "real/alternative")
    undo = Undo()
    Settings((SettingsFile(str(link), b"new", 0o644, link.owner(), link.group()),)).install(".old", undo)
    assert (link.is_symlink(), real.read_text(), (tmp_path / "my.cnf.old").read_text()) == (True, "new", "old")
    assert undo.take_back() == []
    assert (real.read_text(), sorted(os.listdir(tmp_path))) == ("old", ["my.cnf", "real"])


@needs_root
def test_folder_that_becomes_a_link_during_the_copy_gives_nothing_away(folder: Path) -> None:
    place, other = folder / "space", folder / "other"
    other.mkdir()
    (other / "key").write_text("root's")
    folders = NewFolders(folder / "main", [place], "tmp", ".old")
    with folders.made(OTHER_USER):
        place.rename(folder / "gone")
        place.symlink_to(other)
        os.lchown(place, pwd.getpwnam(OTHER_USER).pw_uid, -1)
        (other / "tmp.incomplete-copy/data").mkdir(parents=True)
        with pytest.raises(PermissionError):
            folders.exchange(OTHER_USER)
    assert (other.owner(), (other / "key").exists()) == ("root", True)


def test_server_that_any_user_has_started_is_only_chosen_by_its_data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (config := tmp_path / "my.cnf").touch()
    private = ServerProcess(0, tmp_path / "mysqld", (f"--defaults-file={config}",), tmp_path, OTHER_USER)
    monkeypatch.setattr(mariadb_server, "running_servers", lambda: iter([private]))
    monkeypatch.setattr(mariadb_server, "DEFAULT_CONFIGS", (tmp_path / "none.cnf",))
    assert mariadb_server.Instance(Path("/usr/sbin/mariadbd"), config).process() is None
    with pytest.raises(Refused, match="no such MariaDB"):
        mariadb_server.find_instance({}, [])
    assert mariadb_server.find_instance({"data": str(tmp_path)}, []).user == OTHER_USER


def test_requests_are_sealed_with_the_configured_key_and_never_with_a_public_password(monkeypatch: pytest.MonkeyPatch) -> None:
    database = Database("db", "db-clone", "mysql", {"replication_passwd": "public"})

    def key_with(line: str) -> bytes:
        conf = parse_conf_without_dns(PAIR.replace("totem {", f"totem {{\n {line}", 1))
        monkeypatch.setattr(peer_requests, "read_cluster_config", lambda: conf)
        return peer_requests.sealing_key(database)

    assert key_with(f"key: {'ab12cd34' * 25}") != key_with(f"key: {'ef56ab78' * 25}")
    with pytest.raises(Refused, match="neither a cluster key nor a secret password"):
        key_with("keyfile: /nowhere")


def test_file_that_others_cannot_read_on_its_host_is_not_public_here(tmp_path: Path) -> None:
    path = tmp_path / "server.conf"
    path.write_text("")
    path.chmod(0o644)
    Settings((SettingsFile(str(path), b"password", 0o640, path.owner(), path.group()),)).install(".old", Undo())
    assert (path.read_text(), stat.S_IMODE(path.stat().st_mode)) == ("password", 0o640)


def test_data_directory_with_a_mount_point_inside_is_not_set_aside(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    data = tmp_path / "main"
    (data / "pg_wal").mkdir(parents=True)
    monkeypatch.setattr(data_folders, "_mount_points", lambda: [Path("/"), data / "pg_wal"], raising=False)
    with pytest.raises(Refused, match="pg_wal is a mount point"), NewFolders(data, [], "tmp", ".old").made(USER):
        pass
    assert list(tmp_path.iterdir()) == [data]


@needs_root
def test_folder_that_the_primary_names_is_not_taken_if_it_has_somebody_elses_files_here(tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    (disk / "lost+found").mkdir(parents=True)
    folders = NewFolders(tmp_path / "main", [disk], "tmp", ".old")
    with folders.made(OTHER_USER):
        pass
    (disk / "backups").mkdir()
    with pytest.raises(Refused, match="disk is not empty"), folders.made(OTHER_USER):
        folders.exchange(OTHER_USER)


@needs_root
def test_mount_point_keeps_its_lost_and_found_and_the_server_owns_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (data := tmp_path / "main").joinpath("lost+found/#12").mkdir(parents=True)
    monkeypatch.setattr(data_folders, "_is_mount_point", lambda _: True)
    folders = NewFolders(data, [], "tmp", ".old")
    with folders.made(OTHER_USER):
        for name in ("lost+found", "base"):
            (folders.new(data) / name).mkdir()
        folders.exchange(OTHER_USER)
    assert sorted(str(path.relative_to(data)) for path in data.rglob("*")) == ["base", "lost+found", "lost+found/#12"]
    assert (data / "lost+found").owner() == OTHER_USER


def test_room_is_counted_for_each_disk_and_includes_what_a_killed_copy_has_left(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data, space = tmp_path / "main", tmp_path / "space"
    usage = shutil.disk_usage(tmp_path)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage._replace(free=data_folders.RESERVE_BYTES + 1000))
    folders = NewFolders(data, [space], "tmp", ".old")
    folders.require_room({data: 600, space: 400})
    with pytest.raises(Refused, match="does not fit"):
        folders.require_room({data: 600, space: 600})
    folders.new(data).mkdir()
    (folders.new(data) / "part").write_bytes(bytes(200))
    folders.require_room({data: 600, space: 600})


@pytest.mark.parametrize(("name", "reason"), [("PG_15_1", "another version"), ("pgsql_tmp.old-1/pgsql_tmp-data", "the old data")])
def test_rewind_does_not_begin_if_a_tablespace_has_other_data(tmp_path: Path, name: str, reason: str) -> None:
    for each in ("data/pg_tblspc", "space/PG_17_2", f"space/{name}"):
        (tmp_path / each).mkdir(parents=True)
    (tmp_path / "data/pg_tblspc/16384").symlink_to(tmp_path / "space")
    paths = {"pgdata": "data", "tmpdir": "tmp", "pgctl": "pg_ctl"}
    rewind = Rewind(PostgresqlFiles({key: str(tmp_path / path) for key, path in paths.items()}))
    rewind._rewind("host=127.0.0.1")
    assert reason in rewind.failure


def test_sealed_stream_carries_frames_of_any_size_and_refuses_one_that_was_changed_or_repeated() -> None:
    frames = [mariadb_copy.Block("a/b", 7, memoryview(os.urandom(size))) for size in (0, 1, 30_000, 5)]
    sending, receiving = socket.socketpair()
    with sending, receiving:
        sender, receiver = (mariadb_copy.SealedStream(link, bytes(32)) for link in (sending, receiving))
        for frame in frames:
            sender.send(frame)
            assert receiver.receive() == frame
        sender.send(frames[-1])
        sealed = receiving.recv(1000)
        assert bytes(frames[-1].data) not in sealed
        for wrong in (sealed[:6] + bytes([sealed[6] ^ 1]) + sealed[7:], sealed, bytes(4)):
            sending.sendall(wrong)
            with pytest.raises(ConnectionError, match="changed on its way"):
                receiver.receive()


def test_flush_that_fails_during_the_copy_fails_the_copy_although_the_last_one_succeeds(tmp_path: Path) -> None:
    flusher = disk_flusher.DiskFlusher([folder := tmp_path / "copy"])
    flusher.on_progress(disk_flusher.STEP_BYTES)
    os.waitid(os.P_PID, flusher._flush.pid, os.WEXITED | os.WNOWAIT)
    folder.mkdir()
    with pytest.raises(Refused, match="sync failed"):
        flusher.finish()


def test_tablespace_may_be_a_link(tmp_path: Path) -> None:
    (tmp_path / "disk").mkdir()
    (place := tmp_path / "space").symlink_to("disk")
    folders = NewFolders(tmp_path / "main", [place], "tmp", ".old")
    with folders.made(USER):
        (folders.new(place) / "PG_15_1").mkdir()
        folders.exchange(USER)
    assert [each.name for each in (tmp_path / "disk").iterdir()] == ["PG_15_1"]


def test_request_that_changes_a_host_is_carried_out_only_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(answer_request, "STATE_DIR", str(tmp_path))
    first, second = (seal(bytes(32), "alpha", Rebuild()) for _ in range(2))
    for request, word in ((Rebuild(), first), (Rebuild(), second), (Examine(), first)):
        answer_request.refuse_repetition(request, word)
    assert base64.b64decode(f"!{first}") == base64.b64decode(first)
    for word in (first, f"!{first}"):
        with pytest.raises(Refused, match="carried out before"):
            answer_request.refuse_repetition(Rebuild(), word)
