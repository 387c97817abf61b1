"""What the database machine assumes of a server and its driver. The real servers and the simulator's model must both pass."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pymysql
import pytest

from standfast.agents.database.contract import Command, Observed, Process, Verb
from standfast.agents.database.guard import LINK_PATIENCE_US
from standfast.base.database_reports import Trouble
from standfast.base.exit_reasons import NEEDS_COPY_REASON
from standfast.base.ids import US_PER_S
from standfast.lab.lab_network import wait_until
from tests.live.databases.servers import POSTGRESQL_PROGRAMS, Server, make_template, model_pair, real_pair

Pair = tuple[Server, Server]
ALL = [(kind, maker) for kind in ("pgsql", "mysql") for maker in ("model", "real")]


def on(*wanted: str) -> pytest.MarkDecorator:
    chosen = [each for each in ALL if set(wanted) <= set(each)]
    pairs = [pytest.param(each, marks=[pytest.mark.slow] if "real" in each else [], id="-".join(each)) for each in chosen]
    return pytest.mark.parametrize("pair", pairs, indirect=True)


@pytest.fixture(scope="module")
def folder() -> Iterator[Path]:
    """The servers' users cannot enter pytest's own folders."""
    with tempfile.TemporaryDirectory(prefix="standfast-drivers-") as name:
        os.chmod(name, 0o755)
        yield Path(name)


@pytest.fixture
def pair(request: pytest.FixtureRequest, folder: Path) -> Iterator[Pair]:
    """n1 is a primary that awaits nobody, and n2 follows it."""
    kind, maker = request.param
    with contextlib.ExitStack() as stack:
        if maker == "model":
            one, other = model_pair(kind)
        else:
            if os.geteuid() or not (POSTGRESQL_PROGRAMS if kind == "pgsql" else shutil.which("mariadbd")):
                pytest.skip("needs root, PostgreSQL and MariaDB")
            if not (folder / kind).exists():
                make_template(kind, folder / kind)
            own = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=folder)))
            own.chmod(0o755)
            one, other = stack.enter_context(real_pair(kind, folder / kind, own))
        start(one)
        promote(one)
        start(other)
        follow(other, one)
        yield one, other


def until(server: Server, condition: Callable[[Observed], object], verb: Verb = Verb.LOOK, timeout_s: float = 60) -> Observed:
    looks: list[Observed] = []

    def holds() -> object:
        looks[:] = [server.do(Command(verb))]
        return condition(looks[0])

    try:
        wait_until("the server is as expected", holds, timeout_s)
    except TimeoutError:
        pytest.fail(f"last seen: {looks}")
    return looks[0]


def succeeds(server: Server, command: Command) -> Observed:
    seen = server.do(command)
    assert not seen.failure
    return seen


def start(server: Server, source: Server | None = None) -> Observed:
    succeeds(server, Command(Verb.START, address=source.address if source else "", may_discard=source is not None))
    seen = until(server, lambda seen: seen.copy is not None or seen.failure)
    assert (seen.process, seen.is_primary) == (Process.UP, False), seen
    return seen


def promote(server: Server, replica: str = "", paused_jobs: tuple[int, ...] = ()) -> Observed:
    until(server, lambda seen: seen.is_durable, Verb.DRAIN)
    succeeds(server, Command(Verb.PROMOTE, replica, paused_jobs=paused_jobs))
    return until(server, lambda seen: seen.is_primary)


def follow(replica: Server, primary: Server) -> None:
    succeeds(replica, Command(Verb.FOLLOW, primary.name, primary.address, confirms=True))
    assert until(replica, lambda seen: seen.is_receiving).source == primary.address


def stop(server: Server) -> None:
    until(server, lambda seen: not seen.is_primary, Verb.DEMOTE)
    until(server, lambda seen: seen.process is Process.DOWN, Verb.STOP)


def crash(server: Server) -> None:
    server.crash()
    until(server, lambda seen: seen.process is Process.DOWN)


def commit(server: Server, value: int) -> None:
    server.write(value)
    until(server, lambda _: value in server.acknowledged)


def guard(primary: Server, replica: Server) -> None:
    assert succeeds(primary, Command(Verb.AWAIT, replica.name)).awaits(replica.name)
    until(primary, lambda seen: seen.confirming == 1)


def leave_waiting(primary: Server, value: int) -> None:
    primary.write(value)
    until(primary, lambda seen: seen.waiting_commits)
    assert value not in primary.acknowledged


def catch_up(replica: Server, primary: Server) -> None:
    goal = primary.look().copy
    applied = until(replica, lambda seen: seen.copy is not None and seen.copy.contains(goal)).copy
    assert primary.look().copy.contains(applied)


@on()
def test_commit_waits_for_the_replica_until_the_primary_may_acknowledge_alone(pair: Pair) -> None:
    primary, replica = pair
    guard(primary, replica)
    commit(primary, 1)
    stop(replica)
    leave_waiting(primary, 2)
    assert not succeeds(primary, Command(Verb.ACKNOWLEDGE_ALONE)).awaited
    until(primary, lambda _: 2 in primary.acknowledged)


@pytest.mark.timed
@on("pgsql", "real")
def test_idle_primary_has_no_commit_waiting_for_long_once_it_awaits_its_replica(pair: Pair) -> None:
    """The machine would drop the replica for such a commit. Whether one is left is a race, so this takes several tries."""
    primary, replica = pair
    for _ in range(12):
        guard(primary, replica)
        until(primary, lambda seen: not seen.waiting_commits, timeout_s=LINK_PATIENCE_US / US_PER_S)
        succeeds(primary, Command(Verb.ACKNOWLEDGE_ALONE))


@on()
def test_promotion_applies_what_a_held_replica_has_confirmed_and_ends_its_confirmations(pair: Pair) -> None:
    primary, replica = pair
    guard(primary, replica)
    replica.hold_replay()
    commit(primary, 1)
    assert not until(replica, lambda seen: not seen.copy.contains(seen.received)).is_outgrown
    promote(replica)
    assert 1 in replica.values()
    leave_waiting(primary, 2)


@on()
def test_switchover_awaits_the_former_primary_from_the_first_write(pair: Pair) -> None:
    old, new = pair
    guard(old, new)
    commit(old, 1)
    seen = until(old, lambda seen: seen.process is not Process.BUSY and not seen.is_primary, Verb.DEMOTE)
    assert promote(new, old.name).awaits(old.name)
    leave_waiting(new, 2)
    if seen.process is Process.DOWN:
        start(old, new)
    follow(old, new)
    until(old, lambda _: 2 in new.acknowledged)
    catch_up(old, new)
    assert {1, 2} <= old.values()


@on()
def test_demotion_acknowledges_no_waiting_commit(pair: Pair) -> None:
    primary, replica = pair
    guard(primary, replica)
    stop(replica)
    leave_waiting(primary, 1)
    primary.do(Command(Verb.DEMOTE))
    until(primary, lambda seen: seen.process is Process.DOWN, Verb.KILL)
    until(primary, lambda _: not primary.open_writes)
    assert not primary.acknowledged


@on()
def test_promoted_restore_never_contains_its_old_replica(pair: Pair) -> None:
    primary, replica = pair
    stop(primary)
    primary.back_up()
    if primary.look().copy is None:
        start(primary)
    promote(primary)
    follow(replica, primary)
    commit(primary, 1)
    catch_up(replica, primary)
    old = replica.look().copy
    stop(replica)
    stop(primary)
    primary.restore()
    start(primary)
    promote(primary)
    for value in range(3, 9):
        commit(primary, value)
    assert not primary.look().copy.contains(old)


def lose_primary_with_a_waiting_commit(old: Server, new: Server) -> None:
    guard(old, new)
    commit(old, 1)
    promote(new)
    leave_waiting(old, 2)
    crash(old)
    commit(new, 3)


@on("mysql")
def test_lost_mariadb_primary_rolls_back_what_it_never_acknowledged(pair: Pair) -> None:
    old, new = pair
    lose_primary_with_a_waiting_commit(old, new)
    start(old, new)
    follow(old, new)
    catch_up(old, new)
    assert old.values() - {0} == {1, 3}


@on("pgsql")
def test_lost_postgresql_primary_has_diverged_and_follows_after_a_rewind(pair: Pair) -> None:
    old, new = pair
    lose_primary_with_a_waiting_commit(old, new)
    assert old.look().copy is None
    assert not new.look().copy.contains(start(old, new).copy)
    stop(old)
    new.do(Command(Verb.CHECKPOINT))
    old.do(Command(Verb.REWIND, new.name, new.address))
    assert not until(old, lambda seen: seen.process is Process.DOWN).failure
    start(old, new)
    catch_up(old, new)
    assert old.values() - {0} == {1, 3}
    if folder := getattr(old, "folder", None):
        assert list(folder.glob("tmp/rewound-*/0*"))


@on("pgsql")
def test_diverged_copy_starts_again_although_it_has_learnt_of_the_new_history(pair: Pair) -> None:
    old, new = pair
    promote(new)
    commit(old, 1)
    stop(old)
    start(old, new)
    if data := getattr(old, "data", None):
        wait_until("the history has arrived", lambda: list(data.glob("pg_wal/00000003.history")), 10)
    stop(old)
    assert not new.look().copy.contains(start(old, new).copy)


@on("pgsql")
def test_replica_whose_primary_has_higher_limits_is_outgrown_until_its_next_start(pair: Pair) -> None:
    primary, replica = pair
    stop(primary)
    primary.raise_limits()
    promote(primary)
    guard(primary, replica)
    commit(primary, 1)
    until(replica, lambda seen: seen.is_outgrown)
    crash(primary)
    stop(replica)
    assert not start(replica).is_outgrown
    promote(replica)
    assert 1 in replica.values()


@on("mysql")
def test_mariadb_replica_loses_unapplied_writes_in_a_restart_and_gets_another_run(pair: Pair) -> None:
    primary, replica = pair
    guard(primary, replica)
    replica.hold_replay()
    commit(primary, 1)
    before = until(replica, lambda seen: not seen.copy.contains(seen.received))
    crash(primary)
    crash(replica)
    after = start(replica)
    assert after.run != before.run
    assert not after.received.contains(before.received)


@on()
def test_frozen_server_is_silent_and_can_be_killed(pair: Pair) -> None:
    primary, _ = pair
    primary.freeze()
    until(primary, lambda seen: seen.process is Process.SILENT)
    until(primary, lambda seen: seen.process is Process.DOWN, Verb.KILL)


@on("pgsql", "real")
def test_cleanly_stopped_primary_resumes_with_its_unlogged_rows(pair: Pair) -> None:
    primary, replica = pair
    primary.sql("INSERT INTO u VALUES (1)")
    stop(primary)
    assert primary.look().copy.contains(replica.look().copy)
    promote(primary)
    assert primary.sql("SELECT n FROM u") == [[1]]


@on("pgsql", "real")
def test_settings_of_the_administrator_cannot_end_the_wait_unnoticed(pair: Pair) -> None:
    primary, replica = pair
    guard(primary, replica)
    for setting in ("synchronous_standby_names = ''", "synchronous_commit = local"):
        primary.sql(f"ALTER SYSTEM SET {setting}")
        primary.sql("SELECT pg_reload_conf()")
        until(primary, lambda seen: not seen.awaits(replica.name))
        guard(primary, replica)
    stop(replica)
    leave_waiting(primary, 1)


@on("mysql", "real")
def test_server_without_a_free_connection_is_still_up(pair: Pair) -> None:
    primary, _ = pair
    with contextlib.suppress(pymysql.OperationalError):
        while True:
            primary.connect()
    login = {"user": "repl", "password": primary.parameters["replication_passwd"], "unix_socket": primary.parameters["socket"]}
    with contextlib.ExitStack() as reserved:
        with contextlib.suppress(pymysql.OperationalError):
            reserved.enter_context(pymysql.connect(**login))
        until_s = time.monotonic() + 3
        assert until(primary, lambda seen: seen.process is not Process.UP or time.monotonic() > until_s).process is Process.UP


@on("mysql", "real")
def test_events_run_only_on_the_primary_and_a_disabled_one_stays_so(pair: Pair) -> None:
    old, new = pair
    old.sql("CREATE EVENT ticks ON SCHEDULE EVERY 1 SECOND DO INSERT INTO t VALUES (@@server_id % 1000000)")
    old.sql("CREATE EVENT purges ON SCHEDULE EVERY 1 SECOND DISABLE DO DELETE FROM t")
    paused = until(old, lambda seen: seen.paused_jobs and old.values()).paused_jobs
    until(old, lambda seen: not seen.is_primary, Verb.DEMOTE)
    catch_up(new, old)
    promote(new, paused_jobs=paused)
    until(new, lambda _: len(new.values()) == 2)
    assert (len(old.values()), new.look().paused_jobs) == (1, paused)


@on("mysql", "real")
def test_server_that_refuses_the_login_is_named_as_no_copy(pair: Pair) -> None:
    _, replica = pair
    stop(replica)
    replica.parameters["replication_user"] = "unknown"
    replica.do(Command(Verb.START))
    assert until(replica, lambda seen: seen.failure).failure.startswith(NEEDS_COPY_REASON)


@on("real")
def test_failed_start_quotes_the_server(pair: Pair) -> None:
    _, replica = pair
    stop(replica)
    with (replica.folder / "server.conf").open("a") as settings:
        settings.write("no_such_setting = 1\n")
    replica.do(Command(Verb.START))
    assert "no_such_setting" in until(replica, lambda seen: seen.process is Process.DOWN).failure


@on("mysql", "real")
def test_primary_that_is_started_by_hand_awaits_its_replica_until_the_cluster_has_let_go_of_it(pair: Pair) -> None:
    primary, replica = pair
    guard(primary, replica)
    stop(replica)
    crash(primary)
    primary.replace_driver(is_released=False)
    primary.start_by_hand()
    assert until(primary, lambda seen: seen.is_primary).awaits(replica.name)
    leave_waiting(primary, 1)

    crash(primary)
    primary.replace_driver(is_released=True)
    primary.start_by_hand()
    assert not until(primary, lambda seen: seen.is_primary).awaited
    commit(primary, 2)


@on("real")
def test_full_disk_outside_the_data_directory_is_a_trouble_until_there_is_room(pair: Pair) -> None:
    primary, _ = pair
    with primary.second_disk() as disk:
        if "pgdata" in primary.parameters:
            primary.sql(f"CREATE TABLESPACE elsewhere LOCATION '{disk}'")
        else:
            stop(primary)
            primary.parameters["additional_parameters"] = f"--log-bin={disk}/bin"
            assert start(primary).trouble is not Trouble.DISK
        with contextlib.suppress(OSError):
            (disk / "filler").write_bytes(bytes(shutil.disk_usage(disk).total))
        assert until(primary, lambda seen: seen.trouble is Trouble.DISK, timeout_s=10).detail.startswith(f"{disk}: No space")
        (disk / "filler").unlink()
        until(primary, lambda seen: seen.trouble is not Trouble.DISK)


@on("mysql", "real")
def test_mariadb_that_still_sleeps_after_a_full_disk_is_in_trouble_and_its_demotion_ends_it(pair: Pair) -> None:
    primary, _ = pair
    with primary.second_disk() as disk:
        stop(primary)
        primary.parameters["additional_parameters"] = f"--log-bin={disk}/bin"
        start(primary)
        promote(primary)
        with contextlib.suppress(OSError):
            (disk / "filler").write_bytes(bytes(shutil.disk_usage(disk).total))
        for value in range(1, 1000):  # The last page of the log has room for some.
            primary.write(value)
            primary.wait_for_writes(2)
            if primary.open_writes:
                break
        (disk / "filler").unlink()
        assert "tries again" in until(primary, lambda seen: "No space" not in seen.detail).detail
        assert primary.look().trouble is Trouble.DISK
        primary.do(Command(Verb.DEMOTE))
        until(primary, lambda seen: seen.process is Process.DOWN, timeout_s=10)
