"""Tests that stonith_admin and the fencing history use Pacemaker's wording and formats."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from lxml import etree

from standfast.base.report import Refused, error
from standfast.compat.status_sections import describe_fencing_record, fence_event_attributes, fencing_history_sections
from standfast.host import fence_agents, installed_agents
from standfast.tools.pacemaker import stonith_admin

FAILED = {
    "id": "a-1",
    "target": "n1",
    "action": "reboot",
    "client": "pacemaker-controld",
    "origin": "n2",
    "phase": "failed",
    "delegate": "",
    "began_s": 1_800_000_000,
    "completed_s": 1_800_000_010,
    "reason": "n2: the device says no",
}
DONE = {**FAILED, "id": "a-2", "phase": "success", "delegate": "n2", "completed_s": 1_800_000_020, "reason": ""}
PENDING = {**FAILED, "id": "a-3", "phase": "pending", "completed_s": 0, "reason": "", "action": "off"}


def test_fencing_records_are_described_in_pacemakers_wording() -> None:
    records = [PENDING, DONE, FAILED]
    assert describe_fencing_record(PENDING, records, is_full=True) == "turning off of n1 for pacemaker-controld@n2 pending"
    assert describe_fencing_record(DONE, records, is_full=False).startswith(
        "reboot of n1 by n2 for pacemaker-controld@n2 last successful at 20"
    )
    failed = describe_fencing_record(FAILED, records, is_full=False)
    assert failed.startswith("reboot of n1 for pacemaker-controld@n2 last failed (n2: the device says no) at 20")
    assert failed.endswith("(a later attempt from n2 succeeded)")


def test_crm_mon_fencing_sections_depend_on_the_history_level() -> None:
    older = {**FAILED, "id": "a-0", "completed_s": 1_799_999_000}
    records = [PENDING, DONE, FAILED, older]
    assert [(title, len(lines)) for title, lines in fencing_history_sections(records, 1)] == [
        ("Failed Fencing Actions", 1),
        ("Pending Fencing Actions", 1),
    ]
    assert [title for title, _ in fencing_history_sections(records, 2)][-1] == "Fencing History"
    assert {title: len(lines) for title, lines in fencing_history_sections(records, 3)}["Failed Fencing Actions"] == 2
    assert list(fencing_history_sections([], 3)) == []


def test_fencing_event_xml_has_pacemakers_attributes() -> None:
    event = fence_event_attributes(FAILED)
    assert list(event) == ["action", "target", "client", "origin", "status", "exit-reason", "completed"]
    assert "completed" not in fence_event_attributes(PENDING)


class Daemon:
    """A fake manager client that records requests and returns preset replies."""

    def __init__(self, **replies: Any) -> None:
        self.replies = replies
        self.asked: list[tuple[str, dict[str, Any]]] = []

    def __call__(self, _client: str, timeout_s: float = 0) -> Daemon:
        return self

    def call(self, verb: str, **arguments: Any) -> Any:
        self.asked.append((verb, arguments))
        reply = self.replies[verb.replace(".", "_")]
        if isinstance(reply, Exception):
            raise reply
        return reply


def run(monkeypatch: pytest.MonkeyPatch, daemon: Daemon, *argv: str) -> int:
    monkeypatch.setattr(stonith_admin, "ManagerClient", daemon)
    return stonith_admin.main(list(argv))


@pytest.mark.parametrize("words", ["-L", "-L -q", "--list n1", "--list n1 -q"])
@pytest.mark.parametrize(
    ("names", "printed_by_pacemaker"),
    [
        ([], "0 fence devices found\n"),
        (["fence-a"], "fence-a\n1 fence device found\n"),
        (["fence-a", "fence-b"], "fence-a\nfence-b\n2 fence devices found\n"),
    ],
)
def test_stonith_admin_lists_fence_devices_as_pacemaker_does(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], words: str, names: list[str], printed_by_pacemaker: str
) -> None:
    daemon = Daemon(fence_devices={"devices": [[name, "fence_x", ["n1"]] for name in names], "levels": []})
    assert run(monkeypatch, daemon, *words.split()) == 0
    assert capsys.readouterr().out == printed_by_pacemaker


def test_stonith_admin_lists_plugins_of_cluster_glue_before_fence_agents(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    (tmp_path / "fence_virsh").touch()
    monkeypatch.setattr(fence_agents, "FENCE_AGENT_DIR", str(tmp_path))
    monkeypatch.setattr(fence_agents, "OWN_FENCE_AGENTS", ())
    monkeypatch.setattr(installed_agents, "list_agents", lambda _class: ["ssh", "fence_virsh", "external/ipmi"])
    assert run(monkeypatch, Daemon(), "-I") == 0
    assert capsys.readouterr().out == "external/ipmi\nssh\nfence_virsh\n3 fence devices found\n"


def test_stonith_admin_lists_every_name_and_alias_of_a_devices_targets(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    listed = "vm1,alias1\nvm3 on\nvm4;off\n\n5,web.example.org,ON\nvm2,\n"
    monkeypatch.setattr(fence_agents, "run_agent_action", lambda *_: fence_agents.AgentOutput(0, listed, ""))
    daemon = Daemon(fence_devices={"devices": [["fence-a", "fence_x", []]], "levels": []})
    daemon.find_elements = lambda _xpath: []
    assert run(monkeypatch, daemon, "--list-targets", "fence-a") == 0
    assert capsys.readouterr().out == "vm1\nalias1\nvm3\nvm4\n5\nweb.example.org\nvm2\n7 fence targets found\n"


def test_stonith_admin_prints_the_history_and_the_last_fencing_time(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    daemon = Daemon(fence_history={"records": [DONE, FAILED]})
    assert run(monkeypatch, daemon, "--history", "*") == 0
    assert capsys.readouterr().out.endswith("1 event found\n")
    assert run(monkeypatch, daemon, "--history", "n1", "-v") == 0
    assert capsys.readouterr().out.endswith("2 events found\n")
    assert run(monkeypatch, daemon, "--last", "n1") == 0
    assert capsys.readouterr().out.startswith("Node n1 last fenced at: ")
    assert run(monkeypatch, Daemon(fence_history={"records": []}), "--last", "n1") == 0
    assert capsys.readouterr().out == "Node n1 has never been fenced\n"


@pytest.mark.parametrize(("option", "action"), [("-F", "off"), ("-B", "reboot"), ("-U", "on")])
def test_stonith_admin_sends_fencing_requests_and_reports_failure(
    monkeypatch: pytest.MonkeyPatch, option: str, action: str
) -> None:
    daemon = Daemon(fence={"delegate": "n2"})
    assert run(monkeypatch, daemon, option, "n1", "-t", "30") == 0
    verb, arguments = daemon.asked[0]
    assert (verb, arguments["node"], arguments["action"], arguments["timeout_s"]) == ("fence", "n1", action, 30)
    refusal = Refused(error("fencing.failed", "n1 was not fenced", "no"), exit_code=1)
    assert run(monkeypatch, Daemon(fence=refusal), option, "n1") == 1


@pytest.mark.parametrize("argv", [(), ("--metadata",), ("-B", "n1", "-t", "soon"), ("--nonsense",)])
def test_stonith_admin_exits_with_a_usage_error_for_invalid_arguments(
    monkeypatch: pytest.MonkeyPatch, argv: tuple[str, ...]
) -> None:
    assert run(monkeypatch, Daemon(), *argv) == 64


def test_stonith_admin_xml_output_has_the_same_structure_as_in_pacemaker(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    daemon = Daemon(fence_history={"records": [DONE]}, fence_devices={"devices": [["fence-a", "fence_x", []]], "levels": []})
    for words, inside in (
        (("--history", "*"), ("list", {"name": "fencing history", "count": "1"}, ["fence_event"])),
        (("-L",), ("list", {"name": "registered fence devices", "count": "1"}, ["item"])),
    ):
        assert run(monkeypatch, daemon, *words, "--output-as=xml") == 0
        root = etree.fromstring(capsys.readouterr().out)
        assert (root.tag, root[-1].get("code")) == ("pacemaker-result", "0")
        assert (root[0].tag, dict(root[0].attrib), [child.tag for child in root[0]]) == inside


@pytest.mark.parametrize(
    ("words", "code", "says"),
    [
        (("-o", "ip=10.0.0.1", "-o", "pcmk_host_list=n1"), 0, ["succeeded", "action=validate-all", "ip=10.0.0.1", "plug=node1"]),
        (("-o", "ip=10.0.0.1", "-o", "pcmk_host_argument=none"), 0, ["succeeded", "action=validate-all", "ip=10.0.0.1"]),
        (("-o", "plug=7"), 1, ["failed", "action=validate-all", "plug=7", "no address"]),
    ],
)
def test_stonith_admin_validate_runs_the_fence_agent_to_check_the_parameters(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    words: tuple[str, ...],
    code: int,
    says: list[str],
) -> None:
    agent = tmp_path / "fence_x"
    agent.write_text("""#!/bin/sh
read=$(cat)
case $read in *metadata*) echo '<parameter name="plug" unique="0">'; exit;; esac
echo "$read"
case $read in *ip=*) ;; *) echo "no address" >&2; exit 1;; esac
""")
    agent.chmod(0o755)
    monkeypatch.setattr(fence_agents, "FENCE_AGENT_DIR", str(tmp_path))
    assert run(monkeypatch, Daemon(), "--validate", "-a", "fence_x", *words) == code
    said = capsys.readouterr().out.removeprefix("Validation of fence_x ")
    assert [line for line in said.splitlines() if line] == says


@pytest.mark.parametrize(
    ("words", "action"),
    [("--query a", "status"), ("--list-targets a", "list"), ("--validate -a fence_x -o action=reboot", "validate-all")],
)
def test_stonith_admin_never_lets_a_configured_action_turn_a_query_into_a_fencing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, words: str, action: str
) -> None:
    (tmp_path / "fence_x").write_text(f"#!/bin/sh\ngrep ^action= > {tmp_path}/asked\n")
    (tmp_path / "fence_x").chmod(0o755)
    monkeypatch.setattr(fence_agents, "FENCE_AGENT_DIR", str(tmp_path))
    daemon = Daemon(fence_devices={"devices": [["a", "fence_x", []]], "levels": []})
    pairs = [("", {"name": "action", "value": "reboot"}), ("", {"name": "pcmk_monitor_action", "value": "status"})]
    daemon.find_elements = lambda xpath: pairs if xpath.endswith("nvpair") else []
    assert run(monkeypatch, daemon, *words.split()) == 0
    assert (tmp_path / "asked").read_text() == f"action={action}\n"


def test_stonith_admin_validate_names_a_missing_agent_in_its_xml(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(monkeypatch, Daemon(), "--validate", "-a", "fence_absent", "--output-as=xml") == 105
    assert "Agent fence_absent not found" in capsys.readouterr().out


def test_stonith_admin_refuses_to_register_devices(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(monkeypatch, Daemon(), "--register", "d", "-a", "fence_x") == 64
    assert "made in the configuration" in capsys.readouterr().err


def test_stonith_admin_metadata_exits_with_no_such_object_for_an_unknown_agent(monkeypatch: pytest.MonkeyPatch) -> None:
    assert run(monkeypatch, Daemon(), "-M", "-a", "../bin/sh") == 105


@pytest.mark.parametrize(
    ("reason", "exit_code"),
    [
        ("No fence device", 105),
        ("n2: /usr/sbin/fence_x: No such file or directory", 105),
        ("n2: no; n2: fence_scsi does that on n1 itself only", 105),
        ("n2: the device says no", 1),
    ],
)
def test_stonith_admin_exits_with_105_only_if_no_device_can_act(
    reason: str, exit_code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise Refused(error("fencing.failed", "n1 was not fenced", reason))

    monkeypatch.setattr(stonith_admin.ManagerClient, "call", refuse)
    assert stonith_admin.main(["-U", "n1"]) == exit_code
