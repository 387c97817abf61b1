"""A script never lets a first start choose whose data survives, and a new Redis or Galera is protected."""

from __future__ import annotations

import shlex
import struct
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.diagnosis.readiness_report import DataQuery, StoredData
from standfast.host.stored_data import look_at_data
from standfast.shell.editing import new_databases
from standfast.shell.hosts.secret_checks import unprotected_databases
from standfast.web.crm_commands import built_in_scripts, script_definitions
from tests.unit.shell.applying_shell import UNCHANGED
from tests.unit.shell.test_shell_apply_scripts import ADDRESS, WORDS_BY_SCRIPT, _agents_and_units, initialised  # noqa: F401

EMPTY = StoredData()
SCRIPTS = ("postgresql", "mariadb", "redis", "galera")
KEY = 'replication-key="lrm://"'


def hosts_have(monkeypatch: pytest.MonkeyPatch, *answers: StoredData) -> None:
    found = {f"test-node-{number}": answer for number, answer in enumerate(answers, 1)}
    monkeypatch.setattr(new_databases, "_stored_data_by_node", lambda *_: found)


def run_through(entrance: str, folder: Path, line: str) -> tuple[bool, str, str]:
    """Return whether the line was accepted, the errors, and the configuration."""
    cluster = initialised(folder)
    cluster.session.options.is_forced = entrance == "forced"
    is_good, _, errors = (
        cluster.run("script", "run", *shlex.split(line)) if entrance == "run" else cluster.apply(f"{ADDRESS}script {line}\n")
    )
    return is_good, errors, cluster.shown()


@pytest.mark.parametrize("script", SCRIPTS)
@pytest.mark.parametrize("entrance", ["run", "apply", "forced"])
def test_script_is_refused_if_only_one_host_has_data(tmp_path, monkeypatch, script, entrance):
    hosts_have(monkeypatch, EMPTY, StoredData(has_data=True))
    is_good, errors, shown = run_through(entrance, tmp_path, f"{script} {WORDS_BY_SCRIPT[script]}")
    assert not is_good
    assert f"on test-node-2, run: crm database init {script} id=x" in errors
    assert "x-clone" not in shown


@pytest.mark.parametrize(
    ("answers", "complaint"),
    [
        ((StoredData(True, "a"), StoredData(True, "a")), ""),
        ((StoredData(False, "a"), StoredData(False, "b")), ""),
        ((StoredData(True, "a"), StoredData(True, "b")), "the host whose data shall stay"),
        ((StoredData(True, "a", own_writes="1"), StoredData(True, "a")), ""),
        ((StoredData(True, "a", own_writes="1"), StoredData(True, "a", own_writes="1")), ""),
        ((StoredData(True, "a", own_writes="1"), StoredData(True, "a", own_writes="2")), "the host whose data shall stay"),
        ((StoredData(True, "a"), StoredData(False, "a")), "on test-node-1, run"),
        ((StoredData(True), StoredData(True)), "the host whose data shall stay"),
        ((EMPTY,), "on test-node-2 is unknown"),
        ((EMPTY, StoredData(obstacle="a package is missing")), "test-node-2 cannot run x: a package is missing"),
    ],
)
def test_script_passes_only_if_all_hosts_are_known_to_be_empty_or_copies(tmp_path, monkeypatch, answers, complaint):
    hosts_have(monkeypatch, *answers)
    is_good, errors, _ = run_through("run", tmp_path, f"galera {WORDS_BY_SCRIPT['galera']}")
    assert (is_good, complaint in errors) == (not complaint, True)


@pytest.mark.parametrize("entrance", ["run", "apply"])
@pytest.mark.parametrize(("option", "is_protected"), [("", True), ("replication=unprotected", False)])
def test_new_redis_gets_secrets_unless_its_owner_declines(tmp_path, monkeypatch, entrance, option, is_protected):
    created = []
    monkeypatch.setattr(new_databases, "create_secrets", lambda _session, database: created.append(database.id))
    is_good, errors, shown = run_through(entrance, tmp_path, f"redis id=x {option}")
    assert is_good, errors
    assert (KEY in shown, created) == (is_protected, ["x"] * is_protected)


@pytest.mark.parametrize("is_protected", [True, False])
def test_file_neither_adds_nor_removes_the_protection_of_an_existing_database(tmp_path, monkeypatch, is_protected):
    cluster = initialised(tmp_path)
    assert cluster.apply(f"{ADDRESS}script redis id=x\n")[0]
    if not is_protected:
        assert cluster.run("resource", "meta", "x", "delete", "replication-key")[0]
    hosts_have(monkeypatch, StoredData(True), StoredData(True))
    assert cluster.apply(f"{ADDRESS}script redis id=x\n")[:2] == (True, UNCHANGED)
    assert cluster.apply(f"{ADDRESS}script redis id=renamed\n")[0]
    assert (KEY in cluster.shown()) is is_protected
    remedies = [each.remedy for each in unprotected_databases(cluster.session.cluster.configuration())]
    assert remedies == ([] if is_protected else ["on test-node-1, run: crm database secure renamed"])


def test_doctor_says_that_an_earlier_release_has_rounded_the_copy_of_a_mariadb(tmp_path):
    cluster = initialised(tmp_path)
    assert cluster.apply(f"{ADDRESS}script mariadb {WORDS_BY_SCRIPT['mariadb']} user=standfast_replication\n")[0]
    rounded, unprotected = unprotected_databases(cluster.session.cluster.configuration())
    assert "FLOAT" in rounded.why
    assert "crm database rebuild x" in rounded.remedy
    assert "crm database secure x" in unprotected.remedy


@pytest.mark.parametrize(("answer", "complaint"), [(EMPTY, "only root can create"), (StoredData(True), "could replace the data")])
def test_form_of_the_web_page_adds_neither_an_open_redis_nor_one_over_data(tmp_path, monkeypatch, answer, complaint):
    hosts_have(monkeypatch, EMPTY, answer)
    with pytest.raises(Refused, match=complaint):
        script_definitions(initialised(tmp_path).manager.connect(1), built_in_scripts()["redis"], {"id": "x"})


def with_files(folder: Path, *names: str, content: bytes = b"") -> Path:
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
    return folder


@pytest.mark.parametrize(("file", "has_data"), [("base/5/1259", False), ("base/5/16384", True), ("base/16390/1259", True)])
def test_postgresql_has_data_once_anything_was_created(tmp_path, file, has_data):
    with_files(tmp_path, "global/pg_control", "base/5/PG_VERSION", file, content=b"12345678 and more")
    found = look_at_data(DataQuery("pgsql", str(tmp_path)))
    assert (found.has_data, found.origin) == (has_data, b"12345678".hex())


def test_postgresql_hosts_from_one_image_differ_once_both_have_run_as_primaries(tmp_path):
    def own_writes(host: str, state: int, checkpoint: int, *files: str) -> str:
        control = struct.pack("=8s8xI12xQ", b"12345678", state, checkpoint)
        return look_at_data(
            DataQuery("pgsql", str(with_files(tmp_path / host, "global/pg_control", *files, content=control)))
        ).own_writes

    assert own_writes("one", 1, 100) == own_writes("cold copy", 1, 100) != own_writes("two", 1, 200)
    assert own_writes("stopped replica", 2, 200) == own_writes("base backup", 6, 90, "backup_label") == ""


def innodb_table(rows: int) -> bytes:
    """Return a tablespace whose root page has this many records."""
    return bytes(3 * 16384) + struct.pack(">4xI16xH16xH10xH", 3, 17855, 0x8002 + rows, rows)


def test_mariadb_hosts_count_as_copies_only_while_their_tables_surely_have_no_rows(tmp_path):
    def look(host: str, *files: str, rows: int = 0) -> StoredData:
        data = with_files(tmp_path / host, "mysql/db.frm", "sys/x.frm", *files, content=innodb_table(rows))
        return look_at_data(DataQuery("mysql", str(data)))

    table = "shop/t.frm", "shop/t.ibd"
    assert not look("fresh", "test/db.opt").has_data
    one = look("one", *table)
    assert (one.has_data, bool(one.origin)) == (True, True)
    assert one == look("two", *table) != look("three", "shop/u.frm", "shop/u.ibd")
    unknown = look("rows", *table, rows=1), look("crashed", *table, "ibtmp1"), look("aria", "shop/t.frm", "shop/t.MAD")
    assert set(unknown) == {StoredData(has_data=True)}


@pytest.mark.parametrize(
    ("uuid", "is_origin"), [("6a1f102a-13a3-11e7-b710-b2876418a643", True), ("00000000-0000-0000-0000-000000000000", False)]
)
def test_galera_servers_are_copies_if_they_have_been_in_one_cluster(tmp_path, uuid, is_origin):
    with_files(tmp_path, "grastate.dat", content=f"# GALERA saved state\nuuid:    {uuid}\nseqno:   -1\n".encode())
    assert look_at_data(DataQuery("galera", str(tmp_path))).origin == (uuid if is_origin else "")
