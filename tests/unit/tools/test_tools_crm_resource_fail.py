"""Tests of `crm_resource --fail` for the instances of a clone."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.tools.pacemaker import crm_resource


@pytest.mark.parametrize("node", ["db1", "db2"])
def test_name_of_a_cloned_primitive_selects_the_instance_on_the_node(
    node: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "cib.xml").write_text(Path(__file__).with_name("three_nodes.xml").read_text())
    monkeypatch.setenv("CIB_file", str(tmp_path / "cib.xml"))
    assert crm_resource.main(["--fail", "-r", "ping", "-N", node]) == 0
    assert f"skipping fail of ping on {node}" in capsys.readouterr().err
