"""Tests that `crm resource` and `crm_resource` create the same move constraints, although their messages differ."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from lxml import etree

from standfast.crm_language.move_constraints import (
    MoveOrBanRequest,
    build_move_request,
    move_and_ban_constraints,
    nodes_to_move_away_from,
)
from standfast.tools.pacemaker import crm_resource

CIB = Path(__file__).with_name("three_nodes.xml")  # web runs on db1
TOOL = {"move": "--move", "ban": "--ban", "clear": "--clear", "force": "--force", "P1D": "--lifetime=P1D"}


def ids(placement: MoveOrBanRequest) -> list[str | None]:
    return [constraint.get("id") for constraint in placement.constraints()]


@pytest.mark.parametrize(
    ("node", "is_forced", "wanted"),
    [
        ("n2", False, ["cli-prefer-web"]),
        ("n2", True, ["cli-prefer-web", "cli-ban-web-on-n1"]),
        ("n1", True, ["cli-prefer-web"]),
        ("", False, ["cli-ban-web-on-n1"]),
    ],
)
def test_move_bans_the_current_node_only_if_forced_or_given_no_target_node(node: str, is_forced: bool, wanted: list[str]) -> None:
    assert ids(build_move_request("web", node, ["n1"], is_forced=is_forced)) == wanted


def test_moving_a_resource_that_runs_on_several_nodes_creates_no_ban() -> None:
    assert ids(build_move_request("web", "n3", ["n1", "n2"], is_forced=True)) == ["cli-prefer-web"]
    assert ids(build_move_request("web", "", ["n1", "n2"], is_forced=False)) == []


def test_promotable_clone_is_moved_away_from_the_node_where_it_is_promoted() -> None:
    assert nodes_to_move_away_from({"n1": False, "n2": True}) == ["n2"]
    assert nodes_to_move_away_from({"n1": False, "n2": False}) == ["n1", "n2"]
    assert nodes_to_move_away_from({"n1": False, "n2": False}, "Promoted") == []


def constraints(path: Path) -> list[tuple[str, str, str]]:
    found = move_and_ban_constraints(etree.parse(path).find("configuration/constraints"))
    return [(item.id, item.node, "ends" if item.end else "") for item in found if item.resource == "web"]


def run(path: Path, start: str, *words: str) -> int:
    call = [sys.executable, "-c", f"import sys; from standfast.{start} import main; sys.exit(main())", *words]
    environment = {**os.environ, "CIB_file": str(path)}
    return subprocess.run(call, env=environment, capture_output=True, timeout=60, check=False).returncode


@pytest.mark.slow
@pytest.mark.parametrize(
    ("calls", "wanted"),
    [
        ([("move", "db2", "force")], [("cli-prefer-web", "db2", ""), ("cli-ban-web-on-db1", "db1", "")]),
        # A permanent ban replaces a ban with a lifetime, and does not inherit its date rule.
        ([("ban", "db1", "P1D"), ("move", "db2", "force")], [("cli-prefer-web", "db2", ""), ("cli-ban-web-on-db1", "db1", "")]),
        ([("ban", "db2", ""), ("move", "db2", "P1D")], [("cli-prefer-web", "db2", "ends")]),
        ([("move", "db2", ""), ("ban", "db2", "P1D")], [("cli-prefer-web", "db2", ""), ("cli-ban-web-on-db2", "db2", "ends")]),
        ([("ban", "db2", ""), ("ban", "db3", ""), ("clear", "db2", "")], [("cli-ban-web-on-db3", "db3", "")]),
    ],
)
def test_crm_resource_and_the_shell_create_the_same_move_constraints(
    calls: list[tuple[str, str, str]], wanted: list[tuple[str, str, str]], tmp_path: Path
) -> None:
    for name in ("shell", "tool"):
        path = tmp_path / name
        path.write_bytes(CIB.read_bytes())
        for verb, node, more in calls:
            if name == "shell":
                code = run(path, "shell.main", "resource", verb, "web", node, *filter(None, [more]))
            else:
                code = run(
                    path, "tools.pacemaker.crm_resource", TOOL[verb], "-r", "web", "-N", node, *filter(None, [TOOL.get(more)])
                )
            assert code == 0
        assert sorted(constraints(path)) == sorted(wanted), name


def test_constraints_are_listed_and_cleared_in_pacemakers_order(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """crm_resource 2.1.5 lists constraints in reverse file order, and reports removed ones sorted by name."""
    path = tmp_path / "cib.xml"
    path.write_bytes(CIB.read_bytes())
    monkeypatch.setenv("CIB_file", str(path))
    for words in (["--move", "-N", "db2"], ["--ban", "-N", "db2"]):
        assert crm_resource.main([*words, "-r", "web"]) == 0
    capsys.readouterr()
    assert crm_resource.main(["--constraints", "-r", "web"]) == 0
    listed = [line for line in capsys.readouterr().out.splitlines() if "cli-" in line]
    assert listed == [
        "  * Node db2 (score=-INFINITY, id=cli-ban-web-on-db2, rsc=web)",
        "  * Node db2 (score=INFINITY, id=cli-prefer-web, rsc=web)",
    ]
    assert crm_resource.main(["--clear", "-r", "web"]) == 0
    assert capsys.readouterr().out == "Removing constraint: cli-ban-web-on-db2\nRemoving constraint: cli-prefer-web\n"


def test_move_to_the_current_node_is_refused_with_pacemakers_message(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CIB_file", str(CIB))
    assert crm_resource.main(["--move", "-r", "web", "-N", "db1"]) == 108
    assert "crm_resource: Error performing operation: Requested item already exists" in capsys.readouterr().err
