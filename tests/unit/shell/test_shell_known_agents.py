"""What a well-known agent needs is written into the configuration, where the owner sees it and can overrule it."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.executor.agent_metadata import AgentMetadata
from tests.unit.shell.applying_shell import UNCHANGED, Cluster
from tests.unit.shell.shell_rig import INSTALLED, Shell

pytestmark = pytest.mark.not_repeated("restricted", "apply refuses a user who cannot see the whole configuration")

PAIR = "property stonith-enabled=false lone-boot=serve\n"
BROKER = "primitive broker systemd:rabbitmq-server op monitor interval=10s {}\nclone brokers broker meta interleave=true\n"


@pytest.fixture(autouse=True)
def _broker_is_installed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(INSTALLED, ("systemd", "", "rabbitmq-server"), AgentMetadata("rabbitmq-server"))


def stated(shell: Shell, name: str) -> list[tuple[str, str]]:
    pairs = shell.manager.tree().iterfind(f"configuration/resources//nvpair[@name='{name}']")
    return [(pair.getparent().getparent().get("id"), pair.get("value")) for pair in pairs]


def test_commit_writes_that_a_data_store_waits_and_says_so() -> None:
    shell = Shell()
    is_good, _, errors = shell.file(PAIR + BROKER.format(""), "configure")
    assert is_good, errors
    assert "broker gets lone-boot=wait" in errors
    assert stated(shell, "lone-boot") == [("broker", "wait")]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param(PAIR + BROKER.format("meta lone-boot=serve"), [("broker", "serve")], id="the owner knows better"),
        pytest.param(PAIR + "rsc_defaults lone-boot=serve\n" + BROKER.format(""), [], id="a default"),
        pytest.param("property stonith-enabled=false\n" + BROKER.format(""), [], id="no host serves alone"),
    ],
)
def test_nothing_is_added_where_it_is_stated_or_cannot_matter(text: str, expected: list[tuple[str, str]]) -> None:
    shell = Shell()
    assert shell.file(text, "configure")[0]
    assert stated(shell, "lone-boot") == expected


def test_text_from_before_the_attribute_neither_removes_it_nor_differs(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "cluster.crm")
    assert "lone-boot=wait" in cluster.apply(PAIR + BROKER.format(""))[1]
    assert cluster.apply(PAIR + BROKER.format("")) == (True, UNCHANGED, "")
    assert cluster.run("configure", "load", "replace", str(cluster.path))[0]
    assert stated(cluster, "lone-boot") == [("broker", "wait")]


def test_user_at_a_terminal_hears_once_that_an_unknown_clone_starts_alone() -> None:
    shell = Shell(None, ("y",))
    shell.file(PAIR + "primitive shop Dummy op monitor interval=10s", "configure")
    assert "crm resource meta shop set lone-boot wait" in shell.run("configure", "clone", "shops", "shop")[2]
    assert "lone-boot" not in shell.run("configure", "property", "batch-limit=5")[2]
