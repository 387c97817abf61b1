"""Tests of what `crm configure` has learnt from crmsh 4.5 and later, such as completed statements and obscure_pattern."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.report import Refused, error
from standfast.executor.agent_metadata import Action, AgentMetadata
from standfast.shell import agent_lookup, preferences, stopped_node
from tests.unit.shell import shell_rig

DATABASE = AgentMetadata(
    "Database",
    actions=(
        Action("start", "20"),
        Action("monitor", "20s", "10s", "Master"),
        Action("monitor", "25s", "11s", "Slave"),
        Action("monitor", "90s", "11s", depth="10"),
        Action("promote", "10s"),
        Action("demote", "10s"),
        Action("notify", "5s"),
    ),
)
STATEMENTS = "property stonith-enabled=false\nprimitive db ocf:site:Database{}\nclone dbs db{}\n"


@pytest.fixture(autouse=True)
def crm_conf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(preferences, "SYSTEM_PREFERENCES_PATH", str(tmp_path / "crm.conf"))
    monkeypatch.setitem(shell_rig.INSTALLED, ("ocf", "site", "Database"), DATABASE)
    yield tmp_path / "crm.conf"
    agent_lookup.cached_metadata.cache_clear()


def typed(text: str) -> tuple[str, str]:
    """Type the statements. Return the resulting configuration on one line, and the warnings."""
    shell = shell_rig.Shell()
    is_good, _, warnings = shell.file(f"{text}commit\n", "configure")
    assert is_good, warnings
    return " ".join(shell.run("configure", "show")[1].replace("\\", "").split()), warnings


def test_statements_stay_as_typed_by_default_but_cause_warnings() -> None:
    shown, warnings = typed(STATEMENTS.format("", ""))
    assert "primitive db ocf:site:Database clone dbs db property" in shown
    assert "crm configure monitor db 10s:20s" in warnings
    assert "dbs will never be promoted" in warnings


@pytest.mark.parametrize(
    ("options", "operation", "meta"),
    [
        ("", " op monitor interval=5s", " meta promotable=false interleave=false"),
        ("has_ra_advised_op = no\ncomplete_clones = no", "", ""),
    ],
)
def test_explicit_choice_causes_no_warning(crm_conf: Path, options: str, operation: str, meta: str) -> None:
    crm_conf.write_text(f"[core]\n{options}\n")
    assert typed(STATEMENTS.format(operation, meta))[1] == ""


def test_has_ra_advised_op_completes_primitives_and_clones(crm_conf: Path) -> None:
    crm_conf.write_text("[core]\nhas_ra_advised_op = yes\n")
    shown, warnings = typed(STATEMENTS.format("", ""))
    assert warnings == ""
    assert shown.count("op monitor") == 2
    assert "op start timeout=20s interval=0s op monitor timeout=20s interval=10s role=Promoted" in shown
    assert "notify" not in shown
    assert "clone dbs db meta promotable=true interleave=true" in shown


@pytest.mark.parametrize("command", [("load", "update"), ("apply",)])
def test_file_that_is_loaded_or_applied_is_never_completed(crm_conf: Path, command: tuple[str, ...]) -> None:
    crm_conf.write_text("[core]\nhas_ra_advised_op = yes\n")
    file = crm_conf.with_name("cluster.crm")
    file.write_text(STATEMENTS.format("", ""))
    shell = shell_rig.Shell()
    assert shell.run("configure", *command, str(file))[0]
    assert "primitive db ocf:site:Database\nclone dbs db\n" in shell.run("configure", "show")[1]


def test_completion_keeps_what_was_typed(crm_conf: Path) -> None:
    crm_conf.write_text("[core]\nhas_ra_advised_op = yes\n")
    shown, _ = typed(STATEMENTS.format(" op monitor role=Unpromoted interval=3s op start timeout=1min", " meta promotable=false"))
    assert "op monitor role=Unpromoted interval=3s timeout=25s op start timeout=1min" in shown
    assert shown.count("op monitor") == 1
    assert "meta promotable=false interleave=true" in shown


def test_complete_clones_alone_adds_no_operations(crm_conf: Path) -> None:
    crm_conf.write_text("[core]\nhas_ra_advised_op = no\ncomplete_clones = yes\n")
    assert "Database clone dbs db meta promotable=true interleave=true" in typed(STATEMENTS.format("", ""))[0]


@pytest.mark.parametrize(("meta", "is_warned"), [("", True), (" meta interleave=false", False)])
def test_clone_without_interleave_causes_a_warning_even_if_its_constraints_come_later(meta: str, is_warned: bool) -> None:
    _, warnings = typed(f"property stonith-enabled=false\nprimitive b Dummy\nclone bs b{meta}\n")
    assert ("crm resource meta bs set interleave true" in warnings) == is_warned


@pytest.mark.parametrize("pattern", ["fake|st*", "fake st*", "| fake | st* |"])
def test_obscure_pattern_hides_values_besides_the_secrets(crm_conf: Path, pattern: str) -> None:
    crm_conf.write_text(f"[core]\nobscure_pattern = {pattern}\n")
    shown, _ = typed("property stonith-enabled=false\nprimitive a Dummy params fake=hush state=hush meta password=hush\n")
    assert "fake=" in shown
    assert "hush" not in shown


def test_schema_is_changed_only_to_a_known_version() -> None:
    shell = shell_rig.Shell()
    assert "schema soon is not supported" in shell.run("configure", "schema", "soon")[2]
    assert shell.run("configure", "schema", "pacemaker-3.8")[0]
    assert shell.run("configure", "schema")[1] == "pacemaker-3.8\n"


def test_two_monitors_with_one_interval_are_committed_with_a_warning() -> None:
    monitors = " op monitor role=Promoted interval=3s op monitor role=Unpromoted interval=3s"
    shown, warnings = typed(STATEMENTS.format(monitors, " meta promotable=true"))
    assert shown.count("interval=3s") == 2
    assert "WARNING: db: two monitors every 3s" in warnings


@pytest.mark.parametrize(
    ("settings", "is_good"),
    [
        ("op start timeout=1s", True),
        ("\ngroup deprecated db meta ordered=false", True),
        ("meta requires=fencing", False),
        ("\nprimitive web Dummy\norder both Serialize: db web symmetrical=true", False),
    ],
)
def test_verify_fails_on_an_ignored_setting_but_not_on_advice(settings: str, is_good: bool) -> None:
    shell = shell_rig.Shell()
    assert shell.file(f"property stonith-enabled=false\nprimitive db ocf:site:Database {settings}\ncommit\n", "configure")[0]
    result, _, warnings = shell.run("configure", "verify")
    assert (result, "WARNING" in warnings, "ERROR" in warnings) == (is_good, True, False)


def stopped_shell(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, has_terminal: bool) -> shell_rig.Shell:
    """Return a shell on a stopped node whose copy of the CIB has the resource `db`."""
    shell = shell_rig.Shell()
    assert shell.file("property stonith-enabled=false\nprimitive db ocf:site:Database\ncommit\n", "configure")[0]
    (tmp_path / "cib.xml").write_bytes(etree.tostring(shell.manager.tree()))
    monkeypatch.setattr(stopped_node, "CIB_COPY_PATH", str(tmp_path / "cib.xml"))
    shell = shell_rig.Shell(answers=("n",) * has_terminal)
    for verb in ("cib.query", "status"):
        shell.manager.refusals[verb] = Refused(error("client.not-running", "nothing answers"), exit_code=102)
    return shell


@pytest.mark.parametrize(
    ("has_terminal", "option", "is_shown"), [(True, "", True), (False, "", False), (False, "yes", True), (True, "no", False)]
)
def test_stopped_node_shows_its_copy_to_a_person_and_to_scripts_that_ask_for_it(
    crm_conf: Path, monkeypatch: pytest.MonkeyPatch, has_terminal: bool, option: str, is_shown: bool
) -> None:
    crm_conf.write_text(f"[core]\nread_stopped_node = {option}\n")
    shell = stopped_shell(crm_conf.parent, monkeypatch, has_terminal=has_terminal)
    is_good, shown, said = shell.run("configure", "show")
    assert (is_good, "primitive db" in shown, shell.session.exit_code == 102) == (is_shown, is_shown, not is_shown)
    assert ("so this is its copy" if is_shown else "core.read_stopped_node=yes") in said


def test_copy_of_a_stopped_node_is_never_edited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shell = stopped_shell(tmp_path, monkeypatch, has_terminal=True)
    before = (tmp_path / "cib.xml").read_bytes()
    assert shell.type("configure", "show", "get-property stonith-enabled", "verify")[0]
    assert "nothing answers" in shell.type("delete db", "commit")[2]
    assert (tmp_path / "cib.xml").read_bytes() == before
