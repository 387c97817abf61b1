"""Tests of attrd_updater on a CIB file."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.cli.manager_client import ManagerClient
from standfast.tools.pacemaker.attrd_updater import _attribute_values_by_node, main


@pytest.fixture
def cib(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ManagerClient:
    """Return a manager client for a CIB file with two nodes. The first node has pingd=100."""
    path = tmp_path / "cib.xml"
    path.write_text((Path(__file__).parent / "two_nodes.xml").read_text())
    monkeypatch.setenv("CIB_file", str(path))
    return ManagerClient("test")


def in_force(cib: ManagerClient) -> dict[str, str]:
    """Return the effective value of pingd on each node."""
    return dict(_attribute_values_by_node(cib, "pingd"))


@pytest.mark.parametrize("delay", ["0", "0s", "0ms", "0min", "PT0S", "5s"])
def test_attribute_in_a_cib_file_takes_effect_at_once(cib: ManagerClient, delay: str) -> None:
    assert main(["-n", "pingd", "-B", "0", "-d", delay, "-N", "node1"]) == 0
    assert in_force(cib) == {"node1": "0"}


@pytest.mark.parametrize("delay", ["soon", "0days", "P", "Px", "PT-5S", "-5s"])
def test_attribute_with_an_invalid_delay_is_refused(cib: ManagerClient, delay: str) -> None:
    assert main(["-n", "pingd", "-B", "0", f"--delay={delay}", "-N", "node1"]) == 64
    assert in_force(cib) == {"node1": "100"}


def test_empty_node_name_is_refused_instead_of_meaning_the_local_node(cib: ManagerClient) -> None:
    assert main(["-n", "pingd", "-U", "5", "-N", ""]) == 105
    assert in_force(cib) == {"node1": "100"}


@pytest.mark.usefixtures("cib")
def test_name_without_a_command_is_a_query(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["-n", "pingd", "-N", "node1"]) == 0
    assert capsys.readouterr().out == 'name="pingd" host="node1" value="100"\n'


def test_doubled_delay_option_of_sysinfo_is_understood(cib: ManagerClient) -> None:
    assert main(["-d", "-d", "0", "-S", "status", "-n", "pingd", "-B", "5", "-N", "node1"]) == 0
    assert in_force(cib) == {"node1": "5"}
