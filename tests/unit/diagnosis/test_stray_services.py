"""Tests the hint of `crm doctor` about a service that runs away from the only failover IP."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

import pytest

from standfast.shell.main import main as crm
from standfast.tools.pacemaker import crm_simulate
from tests.unit.shell.shell_rig import EMPTY, SESSION

APART = "primitive web Dummy\nlocation here ha-vip 500: test-node-1\nlocation there web 100: test-node-2\n"


@pytest.fixture
def cib(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    file = tmp_path / "cib.xml"
    file.write_bytes(EMPTY.replace(b"<cib ", b'<cib have-quorum="1" dc-uuid="2886729738" '))
    monkeypatch.setenv("CIB_file", str(file))
    return file


def configure(cib: Path, text: str) -> None:
    cib.with_suffix(".crm").write_text(SESSION + text)
    assert crm(["-F", "configure", "load", "update", str(cib.with_suffix(".crm"))]) == 0


def diagnose(cib: Path, capsys: pytest.CaptureFixture[str]) -> dict:
    """Let the cluster settle, and return the result of `crm doctor`."""
    assert crm_simulate.main(["-x", str(cib), "-S", "-O", str(cib)]) == 0
    capsys.readouterr()
    crm(["-o", "json", "doctor"])
    return json.loads(capsys.readouterr().out)


@pytest.mark.slow
def test_hint_leaves_the_exit_code_alone_and_its_command_ends_it(cib: Path, capsys: pytest.CaptureFixture[str]) -> None:
    configure(cib, APART)
    before = diagnose(cib, capsys)
    (hint,) = before["hints"]
    crm(["doctor"])
    assert hint["command"] in capsys.readouterr().out

    assert crm(shlex.split(hint["command"])[1:]) == 0

    after = diagnose(cib, capsys)
    assert (after["hints"], after["exit_code"]) == ([], before["exit_code"])


@pytest.mark.parametrize(
    ("text", "hinted"),
    [
        ("primitive db Dummy\ngroup shop web db", ["shop"]),
        ("order later Mandatory: ha-vip web", ["web"]),
        ("colocation apart -inf: web ha-vip", []),
        ("tag sites web\ncolocation weak 1: sites ha-vip", []),
        ("primitive db Dummy\ngroup shop ha-vip db\ncolocation weak 1: web db", []),
        ("clone webs web", []),
        ("primitive second IPaddr2 params ip=172.16.0.101", []),
        ("primitive fence stonith:fence_dummy\nlocation far fence inf: test-node-2", ["web"]),
    ],
)
def test_only_an_untied_service_gets_a_hint(cib: Path, capsys: pytest.CaptureFixture[str], text: str, hinted: list[str]) -> None:
    configure(cib, APART + text)
    assert [hint["resource"] for hint in diagnose(cib, capsys)["hints"]] == hinted


PRIMARY_APART = """primitive db ocf:pacemaker:Stateful
clone dbs db meta promotable=true
location here ha-vip 500: test-node-1
location there dbs rule $role=Promoted 100: #uname eq test-node-2
"""


def untied_primaries(cib: Path, capsys: pytest.CaptureFixture[str]) -> list[dict]:
    problems = diagnose(cib, capsys)["problems"]
    return [each for each in problems if each["findings"][0]["code"] == "address.away-from-primary"]


@pytest.mark.parametrize("score", ["inf:", "0:"])
def test_untied_address_on_a_replica_is_a_problem_that_either_colocation_ends(
    cib: Path, capsys: pytest.CaptureFixture[str], score: str
) -> None:
    configure(cib, PRIMARY_APART)
    (problem,) = untied_primaries(cib, capsys)
    assert problem["commands"] == ["crm configure colocation ha-vip-with-dbs inf: ha-vip dbs:Promoted"]
    assert crm(shlex.split(problem["commands"][0].replace("inf:", score))[1:]) == 0
    assert untied_primaries(cib, capsys) == []


@pytest.mark.parametrize(
    "tie",
    [
        "colocation reads inf: ha-vip dbs:Unpromoted",
        "primitive web Dummy\ngroup shop ha-vip web",
        "primitive disk Dummy\ncolocation mounted inf: disk dbs:Promoted",
    ],
)
def test_address_on_a_replica_is_no_problem_if_either_has_a_tie(cib: Path, capsys: pytest.CaptureFixture[str], tie: str) -> None:
    configure(cib, PRIMARY_APART + tie)
    assert untied_primaries(cib, capsys) == []


@pytest.mark.parametrize(
    ("agent", "tie", "is_reported"),
    [("Dummy", "", True), ("Dummy", "colocation weak 0: ha-vip webs", False), ("ocf:pacemaker:ClusterMon", "", False)],
)
def test_untied_address_is_reported_where_the_instance_of_a_clone_has_failed_for_good(
    cib: Path, capsys: pytest.CaptureFixture[str], agent: str, tie: str, is_reported: bool
) -> None:
    configure(cib, f"primitive web {agent}\nclone webs web\nlocation here ha-vip 500: test-node-1\n{tie}")
    assert crm_simulate.main(["-x", str(cib), "-S", "-O", str(cib), "--op-fail", "web_start_0@test-node-1=1"]) == 0
    commands = [command for problem in diagnose(cib, capsys)["problems"][:1] for command in problem["commands"]]
    assert (commands == ["crm configure colocation ha-vip-with-webs inf: ha-vip webs"]) is is_reported
