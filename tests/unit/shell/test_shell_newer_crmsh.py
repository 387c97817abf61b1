"""Tests of what `crm configure` has learnt from crmsh 4.5 and later: completed statements, obscure_pattern and `schema`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.executor.agent_metadata import Action, AgentMetadata
from standfast.shell import agent_lookup, preferences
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
