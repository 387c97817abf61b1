"""Tests of attrd_updater's dampening: changes on several nodes within the delay take effect together."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

import pytest

from standfast.cli.manager_client import ManagerClient
from standfast.client.cib_file import CibFile
from standfast.tools.pacemaker.attrd_updater import main
from standfast.tools.pacemaker.attribute_dampening import attribute_values_by_node, dampening_delay_s

PINGD = ["-n", "pingd", "-B", "0", "-d", "5s", "-N"]


@pytest.fixture
def cib(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ManagerClient:
    """Return a manager client for a CIB file with two nodes. The first node has pingd=100."""
    path = tmp_path / "cib.xml"
    path.write_text((Path(__file__).parent / "two_nodes.xml").read_text())
    monkeypatch.setenv("CIB_file", str(path))
    return ManagerClient("test")


def meanwhile(monkeypatch: pytest.MonkeyPatch, happens: Callable[[float], None]) -> None:
    """Make the tool call `happens` instead of sleeping during the dampening delay."""
    monkeypatch.setattr(time, "sleep", happens)


def in_force(cib: ManagerClient) -> dict[str, str]:
    """Return the effective value of pingd on each node."""
    return {node: value for node, value, _ in attribute_values_by_node(cib, "pingd")}


def test_dampened_attribute_takes_effect_only_after_its_delay(cib: ManagerClient, monkeypatch: pytest.MonkeyPatch) -> None:
    waited: list[tuple[float, dict[str, str]]] = []
    meanwhile(monkeypatch, lambda seconds: waited.append((seconds, in_force(cib))))
    assert main([*PINGD, "node1"]) == 0
    assert waited == [(5.0, {"node1": "100"})]
    assert in_force(cib) == {"node1": "0"}
    assert "#waiting" not in cib.whole_cib()
    assert main([*PINGD, "node1"]) == 0
    assert len(waited) == 1  # an unchanged value causes no delay


@pytest.mark.parametrize("delay", ["0", "0s", "0ms", "0min", "PT0S"])
def test_attribute_with_a_delay_of_zero_takes_effect_at_once(
    cib: ManagerClient, monkeypatch: pytest.MonkeyPatch, delay: str
) -> None:
    meanwhile(monkeypatch, lambda seconds: pytest.fail(f"waited {seconds} s"))
    assert main(["-n", "pingd", "-B", "0", "-d", delay, "-N", "node1"]) == 0
    assert in_force(cib) == {"node1": "0"}


@pytest.mark.parametrize("delay", ["soon", "0days", "P", "Px", "PT-5S", "-5s"])
def test_attribute_with_an_invalid_delay_is_refused(cib: ManagerClient, delay: str) -> None:
    assert main(["-n", "pingd", "-B", "0", f"--delay={delay}", "-N", "node1"]) == 64
    assert in_force(cib) == {"node1": "100"}


def test_empty_node_name_is_refused_instead_of_meaning_the_local_node(cib: ManagerClient) -> None:
    assert main(["-n", "pingd", "-U", "5", "-N", ""]) == 105
    assert in_force(cib) == {"node1": "100"}


def test_dampened_values_of_all_nodes_take_effect_together_when_the_last_delay_ends(
    cib: ManagerClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen: list[dict[str, str]] = []

    def other_node(seconds: float) -> None:
        meanwhile(monkeypatch, lambda _: seen.append(in_force(cib)))
        later = main([*PINGD, "node2"])  # this update starts later but finishes first
        assert later == 0

    meanwhile(monkeypatch, other_node)
    assert main([*PINGD, "node1"]) == 0
    assert seen == [{"node1": "100"}]
    assert in_force(cib) == {"node1": "0", "node2": "0"}


def test_dampened_update_is_held_back_by_a_later_pending_update_from_another_node(
    cib: ManagerClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    def announced(seconds: float) -> None:
        xml = '<nvpair id="status-2-w" name="#waiting-pingd" value="0"/>'
        inner = (
            f'<transient_attributes id="2"><instance_attributes id="status-2">{xml}</instance_attributes></transient_attributes>'
        )
        operation = {"kind": "modify", "scope": "status", "xml": f'<node_state id="2">{inner}</node_state>', "allow_create": True}
        CibFile(cib.file).call("cib.apply", operations=[operation])

    meanwhile(monkeypatch, announced)
    assert main([*PINGD, "node1"]) == 0
    assert in_force(cib) == {"node1": "100"}


@pytest.mark.parametrize(
    ("timeout_ms", "delay", "wait_s"), [("60000", "5s", 5.0), ("10000", "30s", 2.5), ("", "30", 30.0), ("", "0", 0.0)]
)
def test_dampening_delay_is_capped_at_a_fraction_of_the_calling_agents_timeout(
    monkeypatch: pytest.MonkeyPatch, timeout_ms: str, delay: str, wait_s: float
) -> None:
    monkeypatch.setenv("OCF_RESKEY_CRM_meta_timeout", timeout_ms)
    assert dampening_delay_s(delay) == wait_s
