"""What `crm database` learns from a real PostgreSQL server, and whether its copy is exact."""

from __future__ import annotations

import contextlib
import re
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.host.database_sessions import postgresql_session
from standfast.host.database_settings import dangers
from standfast.host.other_user import acting_as, process_options
from standfast.lab.lab_network import wait_until
from standfast.runtime.databases.postgresql_files import PostgresqlFiles
from standfast.runtime.databases.postgresql_rewind import Rewind
from standfast.shell.databases import data_folders
from standfast.shell.databases.data_folders import NewFolders
from standfast.shell.databases.database_status import Database
from standfast.shell.databases.new_source import chosen_server
from standfast.shell.databases.postgresql_host import PostgresqlHost
from standfast.shell.databases.postgresql_server import Instance, PostgresqlServer, find_instance
from standfast.shell.databases.undo import Undo
from tests.live.databases import local_servers
from tests.live.databases.local_servers import LOGIN, parameters_of

pytestmark = [pytest.mark.slow, pytest.mark.long]

SHOP = """
CREATE EXTENSION hstore; CREATE TYPE mood AS ENUM ('low', 'high'); CREATE ROLE clerk;
CREATE TABLE every_type (id serial, a real, b float8, c numeric, d text, e bytea, f timestamptz, g interval, h jsonb, i xml,
  j uuid, k inet, l int[], m int4range, n point, o tsvector, p hstore, q mood, r bit(3), s money, t boolean) TABLESPACE far;
INSERT INTO every_type SELECT n, 1234567.1 * n, 1 / 3.0, 1e40, 'Zoë', '\\x00ff', now(), '1 month', '{"a": 1}', '<a/>',
  gen_random_uuid(), '192.0.2.1', '{1,2}', '[1,9)', '(1,2)', 'a b', 'a=>b', 'high', '101', 3, true FROM generate_series(1, 500) n;
SELECT setval('every_type_id_seq', 4711); GRANT SELECT ON every_type TO clerk; CHECKPOINT
"""
CHECKSUMS = """
SELECT (SELECT md5(string_agg(t::text, '' ORDER BY id)) FROM public.every_type t) AS rows,
  (SELECT last_value >= 4711 FROM public.every_type_id_seq) AS sequence,
  (SELECT array_agg(extname::text) FROM pg_extension) AS extensions,
  (SELECT relacl::text FROM pg_class WHERE relname = 'every_type') AS grants
"""


@pytest.fixture(scope="module")
def instance() -> Iterator[Instance]:
    with local_servers.postgresql() as running:
        yield running


def execute(instance: Instance, *statements: str) -> None:
    with postgresql_session(parameters_of(instance), "postgres") as ask:
        for statement in ("SET search_path = public", *statements):
            ask(statement)


def server_of(instance: Instance) -> PostgresqlServer:
    return PostgresqlServer(find_instance({"data": str(instance.data)}, []), {"rep_mode": "sync"}, [])


def test_survey_reports_the_servers_own_paths_its_unlogged_tables_and_what_would_lose_writes(instance: Instance) -> None:
    execute(instance, "CREATE UNLOGGED TABLE carts (n int)", "CREATE ROLE app", "ALTER ROLE app SET synchronous_commit = off")
    execute(instance, "ALTER SYSTEM SET synchronous_commit = local", "ALTER SYSTEM SET primary_conninfo = 'host=old'")
    try:
        survey = server_of(instance).survey(LOGIN)
        found = [each.action for each in dangers("pgsql", parameters_of(instance))]
    finally:
        execute(instance, "DROP TABLE carts", "DROP ROLE app", "ALTER SYSTEM RESET ALL")
    assert (survey.parameters["pgport"], survey.parameters["config"]) == ("5499", str(instance.config))
    assert (survey.volatile_tables, survey.needs_restart) == (("postgres.public.carts",), True)
    assert found == ["remove primary_conninfo", "set synchronous_commit = on", "remove synchronous_commit from ROLE app"]
    assert set(found) < {each.action for each in survey.corrections}


def test_server_whose_files_have_an_error_is_refused_before_any_restart(instance: Instance) -> None:
    rules = instance.data / "pg_hba.conf"
    before = rules.read_text()
    rules.write_text(f"host all all nonsense\n{before}")
    try:
        with pytest.raises(Refused, match=r"line 1 of \S+pg_hba.conf is wrong"):
            server_of(instance).survey(LOGIN)
    finally:
        rules.write_text(before)


@contextlib.contextmanager
def edited(path: Path, change: Callable[[str], str]) -> Iterator[None]:
    before = path.read_text()
    path.write_text(change(before))
    try:
        yield
    finally:
        path.write_text(before)


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("shared_buffers = 900GB", "shared_buffers has changed"),
        ("data_directory = '/tmp'", "data_directory has changed"),
        ("shared_preload_libraries = 'hstore, timescaledb'", "the library timescaledb is not installed"),
        ("session_preload_libraries = '$libdir/auto_explian'", "auto_explian is not installed"),
    ],
)
def test_server_that_might_not_come_back_from_its_restart_is_refused(instance: Instance, line: str, reason: str) -> None:
    with edited(instance.config, lambda text: f"{text}{line}\n"), pytest.raises(Refused, match=reason):
        server_of(instance).survey(LOGIN)


def test_pending_change_of_a_setting_that_is_corrected_anyway_is_no_obstacle(instance: Instance) -> None:
    with edited(instance.config, lambda text: f"{text}listen_addresses = '*'\n"):
        assert server_of(instance).survey(LOGIN).needs_restart


def test_line_whose_removal_needs_a_restart_is_no_error(instance: Instance) -> None:
    with edited(instance.config, lambda text: re.sub(r"(?m)^max_connections.*", "", text)):
        PostgresqlHost(parameters_of(instance)).check_settings()


def test_settings_include_files_with_odd_names_and_the_lists_of_pg_hba(instance: Instance) -> None:
    files = [instance.data / name for name in ("Zoë's own.conf", "admins")]
    for file in files:
        file.write_text("# Nothing yet.\n")
    with (
        edited(instance.config, lambda text: f"{text}include = 'Zoë''s own.conf'  # by hand\n"),
        edited(instance.data / "pg_hba.conf", lambda text: f"{text}host all app,@admins 192.0.2.0/24 md5\n"),
    ):
        assert set(map(str, files)) < PostgresqlHost(parameters_of(instance)).settings().digests().keys()


def test_server_that_was_started_by_hand_is_restarted_with_the_same_options(instance: Instance) -> None:
    instance.stop()
    instance.start(instance.launch()._replace(arguments=("-c", "work_mem=7MB")))
    server = server_of(instance)
    server.stop()
    server.start()
    assert "set work_mem = 7168" in [each.action for each in server.survey(LOGIN).corrections]


def test_stopped_server_outside_the_packages_folders_is_found_by_its_resources_parameters(instance: Instance) -> None:
    database, launch = Database("pg", "pg-clone", "pgsql", parameters_of(instance)), instance.launch()
    instance.stop()
    try:
        assert find_instance(chosen_server(database, {}), []) == instance
    finally:
        instance.start(launch)


def test_role_of_the_administrator_does_not_get_a_new_password(instance: Instance) -> None:
    with pytest.raises(Refused, match="the role postgres exists"):
        server_of(instance).survey(LOGIN._replace(user="postgres", may_exist=False))


def test_login_that_is_taken_back_leaves_no_role_and_restores_the_settings_of_others(instance: Instance) -> None:
    execute(instance, "CREATE ROLE app", "ALTER ROLE app IN DATABASE postgres SET synchronous_commit = off")
    undo = Undo()
    server_of(instance).create_login(LOGIN, undo)
    assert dangers("pgsql", parameters_of(instance)) == []
    assert undo.take_back() == []
    assert [each.scope for each in dangers("pgsql", parameters_of(instance))] == ["ROLE app IN DATABASE postgres"]
    execute(instance, "DROP ROLE app", f"CREATE ROLE {LOGIN.user}", f"DROP ROLE {LOGIN.user}")


def test_copy_that_is_given_up_leaves_no_connection_on_the_primary(instance: Instance) -> None:
    host = PostgresqlHost(parameters_of(instance))
    folders = NewFolders(host.data, [], host.ignored_prefix, ".old-1")
    with folders.made("postgres"), postgresql_session(parameters_of(instance)) as ask:
        with contextlib.closing(host.copy(None, host.describe(), folders)) as copy:
            next(copy)
        wait_until("the senders have ended", lambda: not ask("SELECT 1 FROM pg_stat_replication"), 20)


def test_copy_onto_a_mount_point_with_a_tablespace_is_exact_and_keeps_the_old_data(monkeypatch: pytest.MonkeyPatch) -> None:
    with local_servers.postgresql() as instance:
        given, far = parameters_of(instance), instance.data.with_name("far")
        with acting_as("postgres"):
            (far / "PG_9_of_another_server").mkdir(parents=True)
        execute(instance, f"CREATE TABLESPACE far LOCATION '{far}'", SHOP)
        with postgresql_session(given, "postgres") as ask:
            expected = ask(CHECKSUMS)
        host = PostgresqlHost(given)
        description = host.describe()
        assert "the extension hstore" in description.needed_files.values()
        sizes = host.data_bytes()
        execute(instance, "CREATE UNLOGGED TABLE carts TABLESPACE far AS SELECT generate_series(1, 100000)")
        assert 100_000 < sizes[str(far)] <= host.data_bytes()[str(far)] < sizes[str(far)] + 1_000_000 < sizes[""]
        assert not list(description.obstacles("test-node-1", host.installed_version()))

        # The copy replaces its own source, because a tablespace has the same path on both hosts.
        monkeypatch.setattr(data_folders, "_is_mount_point", lambda _: True)
        folders = NewFolders(host.data, map(Path, description.tablespaces.values()), host.ignored_prefix, ".old-1")
        with folders.made("postgres"):
            assert list(host.copy(None, description, folders))
            instance.stop()
            folders.exchange("postgres")
            old_data, old_tablespace = folders.with_old_data()
            host.finish_copy(description, old_data)
        instance.start(instance.launch())
        with postgresql_session(given, "postgres") as ask:
            assert ask(CHECKSUMS) == expected
        assert (old_data / "PG_VERSION").exists()
        assert len(list(old_tablespace.iterdir())) == 1
        assert (far / "PG_9_of_another_server").exists()

        execute(instance, "SELECT 1")
        again = NewFolders(host.data, [far], host.ignored_prefix, ".old-2")
        with again.made("postgres"):
            list(host.copy(None, description, again))
            assert not list(again.new(host.data).glob("*.old-*")), "a later copy must not carry the old data along"


def test_rewind_does_not_fetch_the_old_data_that_its_source_has_set_aside(monkeypatch: pytest.MonkeyPatch) -> None:
    """That data may be as large as the database. A copy of it would also bar the next rewind."""
    monkeypatch.setattr(data_folders, "_is_mount_point", lambda _: True)
    with local_servers.postgresql() as source:
        launch, target = source.launch(), source.data.with_name("target")
        execute(source, "ALTER SYSTEM SET wal_log_hints = on", "ALTER SYSTEM SET wal_keep_size = '64MB'")
        source.control("restart", "--log=/dev/null")
        source.stop()
        subprocess.run(["cp", "--archive", source.data, target], check=True)
        folders = NewFolders(source.data, [], PostgresqlHost.ignored_prefix, ".old-1")
        with folders.made("postgres"):
            subprocess.run(["cp", "--archive", "--no-target-directory", target, folders.new(source.data)], check=True)
            folders.exchange("postgres")
        (source.data / "standby.signal").touch()
        source.start(launch)
        execute(source, "SELECT pg_promote()", "CHECKPOINT")

        rewind = Rewind(PostgresqlFiles(parameters_of(source) | {"pgdata": str(target), "tmpdir": str(target.parent)}))
        write_on = [source.programs / "postgres", "--single", "-D", target, "postgres"]
        subprocess.run(write_on, input=b"CREATE TABLE lost ()", check=True, capture_output=True, **process_options("postgres"))
        with acting_as("postgres"):
            rewind.begin(f"host={target.parent} port=5499 user=postgres")
            wait_until("the rewind has ended", lambda: not rewind.is_running, 60)
        assert (rewind.failure, (target / "backup_label").exists()) == ("", True)
        assert list(target.glob("*.old-*/*")) == []
        assert not rewind.would_delete_old_data
