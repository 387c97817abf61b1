"""Tests of maintenance, tracing, running agents directly, preferences, cluster services and editing corosync.conf."""

from __future__ import annotations

import io
import json
import os
from collections.abc import Sequence
from pathlib import Path

import pytest

from standfast.base.api_message import ApiMessage
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.executor.agent_metadata import Action, AgentMetadata
from standfast.shell import manual_agent_actions as agent_by_hand
from standfast.shell.hosts import all_nodes, other_nodes
from standfast.shell.hosts.other_nodes import NodeResult
from standfast.shell.levels import cluster as level_cluster
from standfast.shell.levels import corosync as level_corosync
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session
from tests.unit.shell.shell_rig import SESSION, Shell

CONF = """totem {
\tversion: 2
\tcluster_name: test
\t# who may speak
\ttransport: knet
}
nodelist {
\tnode {
\t\tring0_addr: 192.0.2.1
\t\tname: test-node-1
\t\tnodeid: 1
\t}
\tnode {
\t\tring0_addr: 192.0.2.2
\t\tname: test-node-2
\t\tnodeid: 2
\t}
}
quorum {
\tprovider: corosync_votequorum
}
"""


def configured() -> Shell:
    shell = Shell()
    assert shell.file(SESSION, "configure")[0]
    shell.session.has_ended = False
    return shell


def value(shell: Shell, path: str) -> str | None:
    found = shell.manager.find(path)
    return None if found is None else found.get("value")


# ---- maintenance ---------------------------------------------------------------------------------------------------------


def test_maintenance_can_be_switched_for_the_cluster_and_for_one_resource() -> None:
    shell = configured()
    everything = "crm_config//nvpair[@name='maintenance-mode']"
    one = "resources/primitive/meta_attributes/nvpair[@name='maintenance']"
    assert shell.run("maintenance", "on")[0]
    assert value(shell, everything) == "true"
    assert shell.run("maintenance", "on", "ha-vip")[0]
    good, _, err = shell.run("maintenance", "off")
    assert good
    assert value(shell, everything) == "false"
    assert "still in maintenance, by an attribute of their own: ha-vip" in err
    assert shell.run("maintenance", "off", "ha-vip")[0]
    assert value(shell, one) == "false"


def test_manual_agent_action_is_refused_unless_the_resource_is_in_maintenance() -> None:
    good, _, err = configured().run("maintenance", "action", "ha-vip", "stop")
    assert not good
    assert "ha-vip is not in maintenance" in err


# ---- tracing -------------------------------------------------------------------------------------------------------------


def test_untrace_restores_the_configuration_from_before_trace() -> None:
    shell = configured()
    before = shell.run("configure", "show")[1]
    assert shell.run("resource", "trace", "ha-vip")[0]
    traced = shell.run("configure", "show", "ha-vip")[1]
    assert traced.count("trace_ra=1") == 3, "monitor, start and stop"
    assert shell.run("resource", "untrace", "ha-vip")[0]
    assert shell.run("configure", "show")[1] == before
    good, _, err = shell.run("resource", "untrace", "ha-vip")
    assert good, "a script may say it twice"
    assert "ha-vip was not traced" in err


def test_untrace_removes_the_operation_that_trace_added() -> None:
    shell = configured()
    assert shell.run("configure", "primitive", "plain", "ocf:pacemaker:Dummy")[0]
    assert shell.run("resource", "trace", "plain", "start")[0]
    assert shell.run("resource", "untrace", "plain", "start")[0]
    assert shell.manager.find("resources/primitive[@id='plain']/operations") is None


def test_trace_of_one_operation_sets_its_trace_directory() -> None:
    shell = configured()
    assert shell.run("resource", "trace", "ha-vip", "monitor", "10s", "/var/tmp/steps")[0]
    assert shell.run("configure", "show", "ha-vip")[1].count("trace_dir=") == 1
    good, _, err = shell.run("resource", "trace", "ha-vip", "monitor", "11s")
    assert not good
    assert "ha-vip has no monitor every 11s" in err


# ---- agents --------------------------------------------------------------------------------------------------------------


def test_default_timeouts_command_applies_the_timeouts_that_the_agent_advises(monkeypatch: pytest.MonkeyPatch) -> None:
    advice = AgentMetadata("IPaddr2", actions=(Action("start", timeout="21s"), Action("monitor", timeout="22s"), Action("stop")))
    monkeypatch.setattr(agent_by_hand, "require_metadata", lambda *_: advice)
    shell = configured()
    assert shell.run("configure", "default-timeouts", "ha-vip")[0]
    assert value(shell, "resources//nvpair[@name='ip']") == "172.16.0.100"
    operations = {op.get("name"): op.get("timeout") for op in shell.manager.tree().iter("op")}
    assert operations == {"monitor": "22s", "start": "21s"}


def test_ra_validate_names_the_invalid_parameter() -> None:
    shell = Shell()
    assert shell.run("ra", "validate", "IPaddr2", "ip=192.0.2.7", "cidr_netmask=24")[0]
    good, _, err = shell.run("ra", "validate", "IPaddr2", "ip=192.0.2")
    assert not good
    assert "ip" in err
    assert "192.0.2" in err


# ---- preferences ---------------------------------------------------------------------------------------------------------


def test_options_command_saves_to_crm_conf_and_keeps_the_other_settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    file = tmp_path / "crm" / "crm.conf"
    file.parent.mkdir()
    file.write_text("[core]\neditor = nano\n[path]\nsharedir = /usr/share/crmsh\n")
    assert Shell().run("options", "show", "editor")[1] == "nano\n"
    assert Shell().run("options", "wait", "yes")[0]
    assert Shell().run("options", "show", "wait")[1] == "yes\n"
    assert "sharedir = /usr/share/crmsh" in file.read_text()
    good, _, err = Shell().run("options", "set", "wait", "maybe")
    assert not good
    assert "one of yes, no" in err
    assert Shell().run("options", "wait", "TRUE")[0]
    assert Shell().run("options", "show", "core")[1].splitlines()[2] == 'wait "TRUE"'
    assert Shell().run("options", "show", "all")[1] == Shell().run("options", "show")[1]
    assert "kept for crmsh" in Shell().run("options", "set", "core.debug", "yes")[2]
    assert "debug = yes" in file.read_text()
    assert not Shell().run("options", "set", "core.debgu", "yes")[0]
    assert Shell().run("options", "user")[0]
    assert Shell().run("options", "reset")[0]
    assert not file.exists()


# ---- services on other nodes ---------------------------------------------------------------------------------------------


def test_cluster_service_commands_run_only_on_the_named_nodes(
    conf: Path, monkeypatch: pytest.MonkeyPatch, systemctl: Path
) -> None:
    assert conf.exists()
    asked: list[tuple[tuple[str, ...], str]] = []

    def run_everywhere(nodes: tuple[str, ...], _local: str, command: str) -> list[NodeResult]:
        asked.append((nodes, command))
        return [NodeResult(node, int(node == "test-node-2" and "restart" in command), b"", "") for node in nodes]

    monkeypatch.setattr(all_nodes, "run_command_on_nodes", run_everywhere)
    assert Shell().run("cluster", "stop", "test-node-2")[0]
    assert Shell().run("cluster", "enable", "--now", "--all")[0]
    assert not Shell().run("cluster", "restart", "test-node-2", "test-node-1")[0]
    everywhere = ("test-node-1", "test-node-2")
    assert asked == [
        (("test-node-2",), "crm --force cluster stop"),
        (everywhere, "crm cluster enable --now"),
        (("test-node-2",), "crm --force cluster restart"),
    ], "a restart that failed is the last one"
    assert systemctl.read_text() == "", "this host was not named"


def test_witness_is_reached_only_if_it_is_named(conf: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    witness = "node {\nring0_addr: 192.0.2.3\nname: third\nnodeid: 3\nwitness: yes\n}\n"
    conf.write_text(CONF.replace("}\nquorum", f"{witness}}}\nquorum"))
    asked: list[tuple[str, ...]] = []
    monkeypatch.setattr(all_nodes, "run_command_on_nodes", lambda nodes, *_: asked.append(nodes) or [])
    assert "the witness third is left alone" in Shell().run("cluster", "stop", "--all")[2]
    assert Shell().run("cluster", "start", "third") == (True, "", "")
    assert asked == [("test-node-1", "test-node-2"), ("third",)]


def test_cluster_stop_and_restart_succeed_on_an_already_stopped_node(
    conf: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert conf.exists()
    started: list[str] = []
    for place in (
        "standfast.client.daemon_connection",
        "standfast.shell.hosts.node_services",
        "standfast.shell.levels.cluster",
    ):
        monkeypatch.setattr(f"{place}.RUN_DIR", str(tmp_path))
    monkeypatch.setattr("standfast.shell.hosts.node_services.has_systemd", lambda: False)
    monkeypatch.setitem(level_cluster._ACTIONS_WITHOUT_SYSTEMD, "start", lambda: started.append("start"))
    for _ in range(2):
        assert Shell().run("cluster", "stop") == (True, "", "INFO: The cluster stack already stopped on this node\n")
    assert Shell().run("cluster", "restart")[0]
    assert started == ["start"]


@pytest.mark.parametrize(
    ("own", "units"),
    [
        ("", ["standfast-engine", "standfast"]),
        ("engine: corosync", ["corosync", "standfast"]),
        ("engine: etcd\n etcd {\n  endpoints: http://192.0.2.9:2379\n }", ["standfast"]),
    ],
)
def test_cluster_restart_uses_the_systemd_units_of_the_configured_engine(
    conf: Path, systemctl: Path, own: str, units: list[str]
) -> None:
    conf.write_text(f"{CONF}standfast {{\n {own}\n}}\n")
    assert Shell().run("cluster", "restart")[0]
    steps = [f"stop {unit}.service" for unit in reversed(units)] + [f"start {unit}.service" for unit in units]
    assert systemctl.read_text().splitlines() == steps


@pytest.mark.parametrize(
    "words", [("stop", "nosuch"), ("stop", "--al"), ("stop", "--all", "test-node-1"), ("health", "test-node-2")]
)
def test_cluster_command_with_invalid_arguments_stops_nothing(conf: Path, systemctl: Path, words: tuple[str, ...]) -> None:
    assert conf.exists()
    good, _, err = Shell().run("cluster", *words)
    assert not good
    assert err.startswith("ERROR: cluster.")
    assert systemctl.read_text() == ""


# ---- corosync.conf -------------------------------------------------------------------------------------------------------


@pytest.fixture
def conf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "corosync.conf"
    path.write_text(CONF)
    monkeypatch.setattr(level_corosync, "CONFIG_FILE", str(path))
    return path


def corosync(*words: str) -> tuple[bool, str, str]:
    out, err = io.StringIO(), io.StringIO()
    session = Session(Output(out, err, is_interactive=False, environment={}))
    return session.run_command_line(("corosync", *words)), out.getvalue(), err.getvalue()


def test_corosync_get_and_set_preserve_the_rest_of_the_file(conf: Path) -> None:
    assert corosync("get", "nodelist.node.ring0_addr")[1] == "192.0.2.1\n192.0.2.2\n"
    assert corosync("set", "totem.token", "5000")[0]
    assert corosync("get", "totem.token")[1] == "5000\n"
    assert "# who may speak" in conf.read_text()
    assert corosync("set", "totem.token")[0]
    assert conf.read_text() == CONF


def test_corosync_set_refuses_an_invalid_value(conf: Path) -> None:
    good, _, err = corosync("set", "totem.token", "soon")
    assert not good
    assert "soon" in err
    assert conf.read_text() == CONF


def test_corosync_edit_with_an_invalid_result_changes_nothing(conf: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VISUAL", "sed -i s/knet/pigeon/")
    good, _, err = corosync("edit")
    assert not good
    assert "pigeon" in err
    assert conf.read_text() == CONF
    monkeypatch.setenv("VISUAL", "sed -i s/knet/udpu/")
    assert corosync("edit")[0]
    assert "transport: udpu" in conf.read_text()


def test_corosync_status_qnetd_queries_the_server_over_ssh(conf: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    def run(*call: object) -> list[NodeResult]:
        asked.append(call)
        return [NodeResult("192.0.2.9", 0, b"Cluster one\n", "")]

    monkeypatch.setattr(level_corosync, "run_command_on_nodes", run)
    assert "names no server for a third vote" in corosync("status", "qnetd")[2]
    device = "device {\n model: net\n net {\n host: 192.0.2.9\n }\n }\n"
    conf.write_text(CONF.replace("quorum {", f"quorum {{\n{device}"))
    assert corosync("status", "qnetd") == (True, "Cluster one\n", "")
    assert asked == [(("192.0.2.9",), "", "corosync-qnetd-tool -lv -c test")]


def test_corosync_links_can_be_added_shown_updated_and_removed(conf: Path) -> None:
    assert corosync("link", "add", "test-node-1=10.0.0.1", "test-node-2=10.0.0.2", "options", "mcastport=5500")[0]
    assert corosync("get", "nodelist.node.ring1_addr")[1] == "10.0.0.1\n10.0.0.2\n"
    shown = corosync("link", "show")[1]
    assert "Link 1:\n  Node addresses:\n    Node 1: test-node-1\t10.0.0.1\n    Node 2: test-node-2\t10.0.0.2\n" in shown
    assert "mcastport:\t5500" in shown
    assert corosync("link", "update", "1", "test-node-2=10.0.0.3", "options", "mcastport=", "knet_link_priority=9")[0]
    assert "    Node 2: test-node-2\t10.0.0.3\n\n  Options:\n    knet_link_priority:\t9\n" in corosync("link", "show")[1]
    assert corosync("link", "remove", "1")[0]
    assert "ring1_addr" not in conf.read_text()
    assert "linknumber" not in conf.read_text()


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("add test-node-1=10.0.0.1", "the address of test-node-2 on the new link is missing"),
        ("add test-node-1=10.0.0.1 test-node-2=10.0.0.1", "two nodes have the address 10.0.0.1"),
        ("update 3 test-node-1=10.0.0.1", "there is no link 3"),
        ("update 0 test-node-9=10.0.0.1", "the nodelist has no node test-node-9"),
        ("update 0 10.0.0.1", "'10.0.0.1' is not a pair"),
        ("update 0 options", "nothing was given"),
        ("remove 0", "link 0 is the only one"),
        ("remove", "usage: remove LINK"),
    ],
)
def test_invalid_link_change_leaves_corosync_conf_unchanged(conf: Path, words: str, said: str) -> None:
    good, _, err = corosync("link", *words.split())
    assert not good
    assert said in err
    assert conf.read_text() == CONF


@pytest.fixture
def commands(conf: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Fake the remote commands and file copies, and return the list that records them."""
    assert conf.exists()
    found: list[str] = []

    def run(nodes: Sequence[str], _local: str, command: str) -> list[NodeResult]:
        found.append(command)
        return [NodeResult(node, 0, b"", "") for node in nodes]

    def copy(nodes: Sequence[str], path: str) -> list[NodeResult]:
        found.append(f"copy {Path(path).name} to {' '.join(nodes)}")
        return [NodeResult(node, 0, b"", "") for node in nodes]

    monkeypatch.setattr(all_nodes, "run_command_on_nodes", run)
    monkeypatch.setattr(all_nodes, "copy_file_to_nodes", copy)
    return found


def test_cluster_rename_stops_and_restarts_all_nodes_after_confirmation(
    conf: Path, commands: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(all_nodes, "is_engine_running", lambda: True)
    shell = Shell(answers=("no", "yes"))
    good, out, _ = shell.run("cluster", "rename", "berlin")
    assert not good
    assert "stops on test-node-1, test-node-2" in out
    assert commands == ["true"]
    assert conf.read_text() == CONF
    assert shell.run("cluster", "rename", "berlin")[0]
    assert commands[1:] == ["true", "crm --force cluster stop", "copy corosync.conf to test-node-2", "crm cluster start"]
    assert "cluster_name: berlin\n" in conf.read_text()
    assert shell.run("configure", "get-property", "cluster-name")[1] == "berlin\n"
    assert "is already called berlin" in shell.run("cluster", "rename", "berlin")[2]
    assert "there is no terminal to confirm this" in Shell().run("cluster", "rename", "paris")[2]


def test_cluster_rename_is_refused_while_a_node_is_unreachable(
    conf: Path, commands: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(all_nodes, "run_command_on_nodes", lambda nodes, *_: [NodeResult(nodes[1], 255, b"", "no route to host")])
    good, _, err = Shell(is_forced=True).run("cluster", "rename", "berlin")
    assert not good
    assert "test-node-2 cannot be reached by ssh" in err
    assert commands == []
    assert conf.read_text() == CONF


# ---- releases ------------------------------------------------------------------------------------------------------------


def releases(*rows: tuple[str, int, str, int], level: int) -> ApiMessage:
    return {"level": level, "nodes": [dict(zip(("node", "id", "release", "level"), row, strict=True)) for row in rows]}


def upgrade(monkeypatch: pytest.MonkeyPatch, answer: ApiMessage, engine: ApiMessage, *options: str) -> tuple[bool, str]:
    monkeypatch.setattr(other_nodes, "is_engine_running", lambda: True)
    monkeypatch.setattr(all_nodes, "engine_status", lambda: engine)
    shell = Shell()
    shell.manager.verb_releases = lambda request: answer  # type: ignore[attr-defined]
    shell.session.options.wants_json = bool(options)
    good, out, _ = shell.run("cluster", "upgrade")
    return good, out


def test_cluster_upgrade_names_the_nodes_that_still_need_upgrading(monkeypatch: pytest.MonkeyPatch) -> None:
    answer = releases(("one", 1, "0.3.0", 3), ("two", 2, "0.2.0", 2), ("three", 3, "", 0), level=2)
    good, out = upgrade(monkeypatch, answer, {})
    assert good
    assert out.splitlines()[1:4] == [
        "one                      0.3.0      3",
        "two                      0.2.0      2",
        "three                    -          - (away)",
    ]
    assert "speaks level 2 until these have release" in out
    assert "two (0.2.0), three (away)" in out
    assert json.loads(upgrade(monkeypatch, answer, {}, "json")[1])["nodes"][2]["state"] == "away"


def test_cluster_upgrade_names_a_witness_that_still_needs_upgrading(monkeypatch: pytest.MonkeyPatch) -> None:
    answer = releases(("one", 1, "9.0.0", 99), ("two", 2, "9.0.0", 99), level=6)
    witness = {"node": 3, "name": "third", "member": True, "is_witness": True, "level": 6}
    assert "third (the witness)" in upgrade(monkeypatch, answer, {"peers": [witness]})[1]


@pytest.mark.parametrize(("other", "is_mixed"), [("0.5.0.dev0+g11111111", False), ("0.5.0.dev0+g22222222", True)])
def test_cluster_upgrade_detects_different_builds_at_the_same_protocol_level(
    monkeypatch: pytest.MonkeyPatch, other: str, is_mixed: bool
) -> None:
    answer = releases(
        ("one", 1, "0.5.0.dev0+g11111111", NEWEST_PROTOCOL_LEVEL),
        ("two", 2, other, NEWEST_PROTOCOL_LEVEL),
        level=NEWEST_PROTOCOL_LEVEL,
    )
    assert ("the nodes run different versions" in upgrade(monkeypatch, answer, {})[1]) is is_mixed


def test_cluster_upgrade_table_widens_for_long_names_and_releases(monkeypatch: pytest.MonkeyPatch) -> None:
    answer = releases(("one", 1, "0.3.0+git20261226.c1d859f5", 3), ("two.databases.example.test", 2, "0.2.0", 2), level=2)
    assert upgrade(monkeypatch, answer, {})[1].splitlines()[:3] == [
        "Node                       Release                    Level",
        "one                        0.3.0+git20261226.c1d859f5 3",
        "two.databases.example.test 0.2.0                      2",
    ]


def test_cluster_upgrade_reports_whether_all_nodes_support_the_protocol_level(monkeypatch: pytest.MonkeyPatch) -> None:
    peers = [{"node": 1, "member": True, "level": 2}, {"node": 2, "member": False, "level": 1}]
    answer = releases(("one", 1, "0.2.0", 2), ("two", 2, "", 0), level=2)
    good, out = upgrade(monkeypatch, answer, {"level": 2, "peers": peers})
    assert not good
    assert "two: refused, because the release there does not know level 2" in out
    answer = releases(
        ("one", 1, "later", NEWEST_PROTOCOL_LEVEL), ("two", 2, "later", NEWEST_PROTOCOL_LEVEL), level=NEWEST_PROTOCOL_LEVEL
    )
    last = upgrade(monkeypatch, answer, {})[1].splitlines()[-1]
    assert last == f"the cluster speaks level {NEWEST_PROTOCOL_LEVEL}, the newest that this release knows"


def test_corosync_set_changes_only_the_local_file_when_the_engine_is_corosync(
    conf: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(other_nodes, "is_engine_running", lambda: True)
    monkeypatch.setattr(other_nodes, "replace_corosync_conf_on_members", lambda *_: pytest.fail("it would not be carried out"))
    conf.write_text(CONF + "standfast {\n\tengine: corosync\n}\n")
    good, _, err = corosync("set", "totem.token", "5000")
    assert good
    assert "changed on this host only" in err
    assert "token: 5000" in conf.read_text()
    assert "leave --confirm out" in corosync("set", "totem.token", "6000", "--confirm", "60")[2]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root's shell checks the key")
def test_failed_cluster_start_reports_wrong_authkey_permissions(conf: Path, systemctl: Path, tmp_path: Path) -> None:
    key = tmp_path / "authkey"
    key.write_bytes(bytes(range(256)))
    key.chmod(0o644)
    conf.write_text(CONF.replace("transport: knet", f"keyfile: {key}"))
    systemctl.with_name("systemctl").write_text("#!/bin/sh\necho Job failed >&2; exit 1\n")
    good, _, err = Shell().run("cluster", "start")
    assert (good, f"chmod 0400 {key}" in err.splitlines()[0]) == (False, True), err
