"""Tests of cases that crmsh once got wrong. tests/upstream_fixes/crmsh_commands.txt names its commits."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.config.corosync_conf_edit import with_node_added
from standfast.config.parse_corosync_conf import parse_config
from standfast.host import local_processes
from standfast.lab import lab_network
from standfast.shell.completion import Completer
from standfast.shell.hosts import all_nodes, node_services
from standfast.shell.hosts.other_nodes import NodeResult
from standfast.shell.levels import cluster as level_cluster
from standfast.shell.levels import corosync as level_corosync
from tests.unit.shell.configured_shell import configured
from tests.unit.shell.shell_rig import Shell

NODES = "".join(f"node {{\nname: test-node-{n}\nnodeid: {n}\nring0_addr: 192.0.2.{n}\n}}\n" for n in (1, 2))
CONF = f"totem {{\nversion: 2\ncluster_name: web\n}}\nnodelist {{\n{NODES}}}\nquorum {{\nprovider: corosync_votequorum\n}}\n"


@pytest.fixture
def conf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (path := tmp_path / "corosync.conf").write_text(CONF)
    monkeypatch.setattr(level_corosync, "CONFIG_FILE", str(path))
    return path


@pytest.fixture
def systemctl(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record what the shell asks of systemd's units, and do none of it."""
    verbs: list[str] = []
    monkeypatch.setattr(node_services, "has_systemd", lambda: True)
    monkeypatch.setattr(node_services, "hung_manager_pid", lambda: 0)
    monkeypatch.setattr(level_cluster.ClusterLevel, "_control_systemd_units", lambda _, verb, _units: not verbs.append(verb))
    return verbs


@pytest.mark.parametrize("more", [(), ("monitor",), ("monitor", "10s")])
def test_fail_count_that_does_not_exist_can_be_set_to_0(more: tuple[str, ...]) -> None:
    shell = configured()
    assert shell.run("resource", "failcount", "ha-vip", "set", "test-node-1", "0", *more) == (True, "", "")
    assert shell.run("resource", "failcount", "ha-vip", "show", "test-node-1")[1].endswith("value=0\n")


def test_fail_count_of_an_unknown_resource_only_warns() -> None:
    good, out, err = configured().run("resource", "failcount", "ha-vpi", "set", "test-node-1", "0")
    assert (good, out) == (True, "")
    assert err.startswith("WARNING: ")
    assert "did you mean ha-vip?" in err


@pytest.mark.parametrize("line", ["move ha-vip test-node-2 PT5M", "ban ha-vip test-node-2 PT5M force"])
def test_lifetime_after_a_node_limits_the_constraint(line: str) -> None:
    shell = configured()
    assert shell.run("resource", *line.split())[0]
    (rule,) = shell.manager.tree().iterfind(".//rsc_location/rule")
    assert [(each.tag, each.get("value")) for each in rule] == [("expression", "test-node-2"), ("date_expression", None)]


def test_newer_meta_attributes_are_known() -> None:
    meta = ("critical=false", "allow-unhealthy-nodes=true", "container-attribute-target=host")
    shell = configured()
    assert shell.run("configure", "primitive", "job", "ocf:heartbeat:Dummy", "meta", *meta)[0]
    assert not any(name.partition("=")[0] in shell.run("configure", "verify")[2] for name in meta)


@pytest.mark.parametrize("option", ["--name", "--interface", "--vip"])
def test_cluster_init_refuses_a_blank_value(option: str, conf: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from standfast.shell.hosts import cluster_members

    conf.unlink()
    monkeypatch.setattr(cluster_members, "refuse_if_already_in_a_cluster", lambda: None)
    monkeypatch.setattr(cluster_members, "write_config_and_start", lambda *_, **__: pytest.fail("the cluster was created"))
    good, _, err = Shell().run("cluster", "init", option, " ")
    assert (good, "' '" in err) == (False, True)


def test_cluster_rename_is_refused_with_a_quorum_device(conf: Path) -> None:
    device = "device {\nmodel: net\nvotes: 1\nnet {\nhost: 192.0.2.9\ntls: off\n}\n}\n"
    conf.write_text(CONF.removesuffix("}\n") + device + "}\n")
    good, _, err = Shell(is_forced=True).run("cluster", "rename", "berlin")
    assert (good, "the quorum device knows the cluster by its name" in err) == (False, True)


@pytest.mark.usefixtures("conf")
def test_cluster_start_takes_all_nodes_from_corosync_conf(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[str] = []

    def run(nodes: tuple[str, ...], _local: str, _command: str) -> list[NodeResult]:
        asked.extend(nodes)
        return [NodeResult(node, 0, b"", "") for node in nodes]

    monkeypatch.setattr(all_nodes, "run_command_on_nodes", run)
    assert Shell().run("cluster", "start", "--all")[0]
    assert sorted(asked) == ["test-node-1", "test-node-2"]


@pytest.mark.usefixtures("conf")
def test_cluster_restart_does_not_enable_the_start_at_boot(systemctl: list[str]) -> None:
    assert Shell().run("cluster", "restart")[0]
    assert systemctl == ["stop", "start"]


@pytest.mark.usefixtures("conf")
@pytest.mark.parametrize(
    ("line", "is_refused"),
    [("maintenance on", True), ("node maintenance test-node-1", True), ("node maintenance test-node-2", False)],
)
def test_cluster_stop_needs_consent_while_maintenance_keeps_dlm_running(
    line: str, is_refused: bool, systemctl: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(local_processes, "pids_by_process_name", lambda name: [7] if name == "dlm_controld" else [])
    shell = configured()
    dlm = '<primitive id="dlm" class="ocf" provider="pacemaker" type="controld"/>'
    shell.session.cluster.apply([{"kind": "create", "scope": "resources", "xml": dlm}])
    assert shell.run(*line.split())[0]
    good, _, err = shell.run("cluster", "stop")
    assert (not good, not systemctl, "DLM would have test-node-1 fenced" in err) == (is_refused,) * 3


def test_history_log_without_corosync_conf_names_the_journal(conf: Path) -> None:
    conf.unlink()
    good, _, err = Shell().run("history", "log")
    assert (good, "journalctl" in err) == (False, True)


@pytest.mark.skipif(not lab_network.is_possible(), reason="network namespaces need root")
def test_further_address_of_an_interface_can_carry_the_cluster() -> None:
    set_up = "ip link add eth0 type veth; ip link set eth0 up; ip address add 192.0.2.7/24 dev eth0"
    further = "ip address add 198.51.100.7/25 dev eth0; ip address add 203.0.113.7/26 dev eth0 label eth0:1"
    further += "; ip address add 192.0.2.8/24 dev eth0; ip address add 203.0.113.200/32 dev eth0"
    code = """
from ipaddress import ip_interface
from standfast.shell.hosts.own_networks import choose_cluster_address as choose, interface_ipv4_address as address_of
from standfast.shell.hosts.own_networks import one_address_per_network
print(choose(None, "198.51.100.7"), choose(ip_interface("198.51.100.9"), ""), choose(None, address_of("eth0:1")))
print(choose(None, ""), *one_address_per_network())
"""
    command = ["unshare", "--net", "sh", "-ec", f'{set_up}; {further}; exec "$@"', "-", sys.executable, "-c", code]
    said = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    first, second, alias = "192.0.2.7/24", "198.51.100.7/25", "203.0.113.7/26"
    assert said.split() == [second, second, alias, first, first, second, alias]


@pytest.mark.parametrize("verb", ["standby", "online"])
def test_node_command_without_a_cluster_says_so(verb: str, tmp_path: Path) -> None:
    command = [Path(sys.executable).with_name("crm"), "node", verb]
    done = subprocess.run(command, env={"STANDFAST_RUN_DIR": str(tmp_path)}, capture_output=True, text=True, check=False)
    assert done.stderr.startswith(f"ERROR: node.{verb}: the cluster is not running on this node")


def test_node_with_an_address_in_use_is_not_added() -> None:
    with pytest.raises(Refused, match=r"already has a node with the address 192\.0\.2\.2"):
        with_node_added(CONF, parse_config(CONF), "third", "192.0.2.2", ())


@pytest.mark.parametrize("verb", ["start", "stop", "refresh"])
def test_completion_offers_resources_first(verb: str) -> None:
    assert Completer(configured().session).complete(f"resource {verb} ") == ["ha-vip"]
