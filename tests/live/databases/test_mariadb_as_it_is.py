"""What `crm database` learns from a real MariaDB server, and whether its copy is exact while clients write."""

from __future__ import annotations

import itertools
import multiprocessing
import shutil
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.host.database_sessions import Session, mariadb_administrator, mariadb_session
from standfast.host.mariadb_client import parse_gtids
from standfast.host.other_user import acting_as
from standfast.shell.databases import mariadb_copy, mariadb_server
from standfast.shell.databases.mariadb_host import MariadbHost
from standfast.shell.databases.mariadb_server import Instance, MariadbServer, find_instance
from standfast.shell.databases.undo import Undo
from tests.live.databases import local_servers
from tests.live.databases.local_servers import LOGIN

pytestmark = [pytest.mark.slow, pytest.mark.long]

SHOP = (
    "CREATE DATABASE shop",
    "CREATE DATABASE nothing_yet",
    """CREATE TABLE shop.every_type (id INT PRIMARY KEY, a FLOAT, b DOUBLE, c DECIMAL(40, 9), d TEXT, e BLOB, f DATETIME(6),
       g TIME, h YEAR, i JSON, j ENUM('x'), k SET('x'), l BIT(3), m POINT, n UUID, o INET6, p INT AS (id + 1) STORED,
       q TIMESTAMP) WITH SYSTEM VERSIONING""",
    """INSERT INTO shop.every_type SELECT seq, 1234567, 1 / 3, 1e30, 'Zoë', x'00ff', '0000-00-00', '-1:00', 1999, '{}', 'x',
       'x', 5, POINT(1, 2), UUID(), '::1', NULL, NOW() FROM shop.seq_1_to_500""",
    "UPDATE shop.every_type SET a = 16777215 WHERE id < 9",
    "CREATE TABLE shop.old_engine ENGINE = MyISAM AS SELECT seq FROM shop.seq_1_to_99",
    "CREATE SEQUENCE shop.numbers START WITH 4711",
    "CREATE EVENT shop.nightly ON SCHEDULE EVERY 1 DAY DO DELETE FROM shop.old_engine",
    "GRANT SELECT ON shop.* TO clerk@elsewhere IDENTIFIED BY 'x'",
    "CREATE TABLE shop.written (n INT PRIMARY KEY, filler TEXT)",
)
CHECKSUMS = (
    "CHECKSUM TABLE shop.every_type, shop.old_engine, shop.numbers, mysql.event, mysql.global_priv, mysql.db EXTENDED",
    "SELECT CAST(a AS DOUBLE), row_start FROM shop.every_type FOR SYSTEM_TIME ALL WHERE id = 1 ORDER BY 2",
    "SHOW DATABASES",
)


@pytest.fixture(scope="module")
def instance() -> Iterator[Instance]:
    with local_servers.mariadb() as running:
        with as_root(running) as ask:
            for statement in SHOP:
                ask(statement)
        yield running


@pytest.fixture(scope="module")
def parameters(instance: Instance) -> dict[str, str]:
    """Return the parameters that `crm database init` would give the resource. The replication user exists."""
    server = server_of(instance)
    found = dict(server.survey(LOGIN).parameters) | {"replication_passwd": LOGIN.password, "binary": str(instance.program)}
    server.create_login(LOGIN, Undo())
    return found


def as_root(instance: Instance):
    return mariadb_administrator({"socket": str(instance.config.with_name("socket")), "user": "mysql"})


def server_of(instance: Instance) -> MariadbServer:
    return MariadbServer(find_instance({"data": str(instance.config.with_name("data"))}, []), "test-node-1", [])


def test_survey_reports_the_servers_own_paths_and_tables_although_root_has_a_password(instance: Instance) -> None:
    with as_root(instance) as ask:
        ask("CREATE TABLE shop.carts (n INT) ENGINE = MEMORY")
        ask("SET GLOBAL binlog_format = STATEMENT")
        ask("ALTER USER root@localhost IDENTIFIED BY 'forgotten'")
        try:
            survey = server_of(instance).survey(LOGIN)
        finally:
            ask("ALTER USER root@localhost IDENTIFIED VIA unix_socket")
            ask("SET GLOBAL binlog_format = MIXED")
            ask("DROP TABLE shop.carts")
    assert survey.parameters["datadir"] == str(instance.config.with_name("data"))
    assert {"binlog_format", "skip_networking", "ssl_cert"} < {each.name for each in survey.corrections}
    assert survey.volatile_tables == ("shop.carts",)
    assert "shop.old_engine" in survey.notes[0]


@pytest.mark.parametrize(("name", "value", "usual"), [("replicate_ignore_db", "'shop'", "''"), ("read_only", "ON", "OFF")])
def test_setting_that_others_may_rely_on_is_refused_by_name(instance: Instance, name: str, value: str, usual: str) -> None:
    with as_root(instance) as ask:
        ask(f"SET GLOBAL {name} = {value}")
        try:
            with pytest.raises(Refused, match=f"{name} is set"):
                server_of(instance).survey(LOGIN)
        finally:
            ask(f"SET GLOBAL {name} = {usual}")


@pytest.mark.parametrize(("line", "reason"), [("datadir = /tmp", "datadir has changed"), ("innodb_typo = 1", "innodb_typo")])
def test_server_that_might_not_come_back_from_its_restart_is_refused(instance: Instance, line: str, reason: str) -> None:
    before = instance.config.read_text()
    instance.config.write_text(f"{before}{line}\n")
    try:
        with pytest.raises(Refused, match=reason):
            server_of(instance).survey(LOGIN)
    finally:
        instance.config.write_text(before)


def test_server_is_described_before_it_has_a_replication_user(instance: Instance, parameters: dict[str, str]) -> None:
    host = MariadbHost(parameters | {"replication_user": "nobody"}, "test-node-1", is_adopted=False)
    assert host.describe().version == host.installed_version()
    assert host.data_bytes()[""] > host.data.joinpath("ibdata1").stat().st_size


def test_data_directory_of_another_running_server_is_not_taken(instance: Instance, parameters: dict[str, str]) -> None:
    other = parameters | {"config": "/etc/other.cnf", "replication_port": "3399"}
    assert parameters["datadir"] in MariadbHost(other, "test-node-2").rival()


def test_servers_that_share_their_settings_file_are_not_mistaken_for_each_other(
    instance: Instance, monkeypatch: pytest.MonkeyPatch
) -> None:
    own = instance.process()
    sibling = own._replace(pid=0, arguments=(*own.arguments, "--defaults-group-suffix=.second"))
    monkeypatch.setattr(mariadb_server, "running_servers", lambda: iter([sibling, own]))
    with pytest.raises(Refused, match="runs with --defaults-group-suffix"):
        instance.stop()


def test_replication_user_reads_no_table_and_replicates_only_with_a_certificate(
    instance: Instance, parameters: dict[str, str]
) -> None:
    with mariadb_session(parameters) as ask, pytest.raises(Refused, match="denied"):
        ask("SELECT * FROM shop.every_type")
    with as_root(instance) as ask:
        hosts = ask("SELECT host AS host, ssl_type AS needs FROM mysql.user WHERE user = %s ORDER BY 1", LOGIN.user)
        (grant,) = ask("SHOW GRANTS FOR %s@'127.0.0.1'", LOGIN.user)[0].values()
    assert [tuple(row.values()) for row in hosts] == [("127.0.0.1", "X509"), ("localhost", "")]
    assert grant.startswith("GRANT REPLICATION SLAVE, SLAVE MONITOR ON")
    binary_log = b"".join(path.read_bytes() for path in Path(parameters["datadir"]).glob("mysql-bin.0*"))
    assert LOGIN.password.encode() not in binary_log


@pytest.mark.parametrize("uses_backup_tool", [False, True], ids=["files", "mariadb-backup"])
def test_copy_of_a_server_that_is_written_to_is_exact_at_its_position(
    instance: Instance, parameters: dict[str, str], uses_backup_tool: bool
) -> None:
    if uses_backup_tool and not mariadb_copy.has_backup_tool():
        pytest.skip("mariadb-backup is not installed")
    folder, key, done = instance.config.with_name(f"copy-{uses_backup_tool}"), bytes(32), threading.Event()
    folder.mkdir()
    shutil.chown(folder, "mysql")
    lost_and_found = Path(parameters["datadir"], "lost+found")

    def write(ask: Session) -> None:
        for number in itertools.takewhile(lambda _: not done.wait(0.002), itertools.count()):
            ask("INSERT INTO shop.written VALUES (%s, REPEAT('x', 2000))", number)

    def send() -> None:
        with acting_as("mysql"):
            mariadb_copy.send_copy(parameters, mariadb_copy.SealedStream(sending, key), uses_backup_tool=uses_backup_tool)

    sending, receiving = socket.socketpair()
    with as_root(instance) as ask, sending, receiving, ThreadPoolExecutor() as pool:
        ask("TRUNCATE shop.written")
        expected = [ask(query) for query in CHECKSUMS]
        ((_, _, first_sequence),) = parse_gtids(ask("SELECT @@gtid_binlog_pos AS position")[0]["position"])
        lost_and_found.mkdir(mode=0o700)
        writer = pool.submit(write, ask)
        sender = multiprocessing.get_context("fork").Process(target=send)
        sender.start()
        try:
            stream = mariadb_copy.SealedStream(receiving, key)
            end = result_of(mariadb_copy.receive_copy(stream, stream.receive(), folder, "mysql"))
        finally:
            done.set()
            sender.kill()
            lost_and_found.rmdir()
        writer.result()

    host = MariadbHost(parameters, "test-node-2")
    host.record_position(folder, "mysql-bin", end)
    with host._private_server(folder) as replica:
        (position,) = replica("SELECT @@gtid_slave_pos AS applied, @@gtid_binlog_state AS history, @@socket AS socket")
        with mariadb_administrator({"socket": position["socket"], "user": "mysql"}) as ask:
            assert [ask(query) for query in CHECKSUMS] == expected
            rows = ask("SELECT COUNT(*) AS n FROM shop.written")[0]["n"]
    assert rows > 0
    assert position["applied"] == position["history"] == f"0-1-{first_sequence + rows}"


def result_of(generator):
    try:
        while True:
            next(generator)
    except StopIteration as end:
        return end.value
