"""Tests of `crm cluster init`, `join` and `add`: detecting an existing cluster, parsing options, and passing tokens."""

from __future__ import annotations

import ipaddress
import os
import signal
import sys
import time
from pathlib import Path

import pytest

from standfast.base.report import Refused, error
from standfast.config.parse_corosync_conf import parse_config
from standfast.shell import crmsh_options
from standfast.shell.command_context import CommandContext
from standfast.shell.crmsh_options import InitArguments
from standfast.shell.hosts import cluster_members, cluster_ports, create_cluster, failover_ip_checks, node_services, own_networks
from standfast.shell.hosts.create_cluster import InitialFailoverIp, health_check_from_options
from standfast.shell.hosts.other_nodes import NodeResult
from standfast.shell.levels import corosync as level_corosync
from standfast.shell.running_cluster import RunningCluster
from standfast.shell.shell_output import Output
from tests.unit.shell.shell_rig import Shell

DEBIAN = """totem {
\tversion: 2
\tcluster_name: debian
}
quorum {
\tprovider: corosync_votequorum
}
nodelist {
\tnode {
\t\tname: node1
\t\tnodeid: 1
\t\tring0_addr: 127.0.0.1
\t}
}
"""


def nobody(_timeout_s: float) -> None:
    raise Refused(error("client.not-running", "nothing answers"), exit_code=102)


@pytest.fixture
def session(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> CommandContext:
    """Return the command context of a host without a cluster. Its configuration, key and state are in a temporary directory."""
    for module in (level_corosync, cluster_members, create_cluster):
        monkeypatch.setattr(module, "CONFIG_FILE", str(tmp_path / "corosync.conf"))
    monkeypatch.setattr(cluster_members, "DEFAULT_AUTHKEY_PATH", str(tmp_path / "authkey"))
    monkeypatch.setattr(cluster_members.secret_files, "FOLDER", tmp_path / "secrets")
    monkeypatch.setattr(cluster_members, "LOG_FILE", str(tmp_path / "log" / "corosync.log"))
    for module in (cluster_members, cluster_ports):
        monkeypatch.setattr(module, "STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setattr(cluster_ports.firewalld, "is_firewalld_running", lambda: False)
    monkeypatch.setattr(failover_ip_checks, "_mac_that_answers_for", lambda _vip: "")
    monkeypatch.setattr(node_services, "has_systemd", lambda: False)
    return CommandContext(Output(is_interactive=False, environment={}), RunningCluster(nobody))  # type: ignore[arg-type]


def test_missing_or_debian_default_corosync_conf_does_not_count_as_an_existing_cluster(
    session: CommandContext, tmp_path: Path
) -> None:
    cluster_members.refuse_if_already_in_a_cluster()
    (tmp_path / "corosync.conf").write_text(DEBIAN)
    cluster_members.refuse_if_already_in_a_cluster()


def test_refusal_to_create_a_second_cluster_lists_the_existing_files(session: CommandContext, tmp_path: Path) -> None:
    (tmp_path / "corosync.conf").write_text(DEBIAN.replace("127.0.0.1", "192.0.2.7"))
    with pytest.raises(Refused, match=r"corosync\.conf describes debian with 192\.0\.2\.7 \(crm cluster status"):
        cluster_members.refuse_if_already_in_a_cluster()
    (tmp_path / "corosync.conf").write_text("{")
    (tmp_path / "authkey").write_bytes(b"k")
    with pytest.raises(Refused, match=r"there is a key, .*authkey; there is a file .*corosync\.conf, which is unreadable"):
        cluster_members.refuse_if_already_in_a_cluster()


def test_cluster_init_refuses_without_confirmation_or_with_an_unusable_vip(
    session: CommandContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(own_networks, "own_networks", lambda: (ipaddress.ip_interface("192.0.2.7/24"),))
    with pytest.raises(Refused, match=r"crm cluster init --yes"):
        create_cluster.create(session, InitialFailoverIp(), (), "c", is_agreed=False)
    with pytest.raises(Refused, match=r"no address in the network of 198\.51\.100\.1: it has 192\.0\.2\.7"):
        create_cluster.create(session, InitialFailoverIp("198.51.100.1/24"), (), "c", is_agreed=True)
    monkeypatch.setattr(create_cluster, "all_own_networks", own_networks.own_networks)
    with pytest.raises(Refused, match=r"192\.0\.2\.7 is this host's own address"):
        create_cluster.create(session, InitialFailoverIp("192.0.2.7/24"), (), "c", is_agreed=True)
    with pytest.raises(Refused, match="is not an address"):
        create_cluster.create(session, InitialFailoverIp("198.51.100/24"), (), "c", is_agreed=True)


@pytest.mark.parametrize(
    ("vip", "said"),
    [
        ("192.0.2.0/24", "the network address of 192.0.2.0/24"),
        ("192.0.2.255", "the broadcast address of 192.0.2.0/24"),
        ("192.0.2.255/32", "the broadcast address of 192.0.2.0/24"),
        ("192.0.2.127/25", "the broadcast address of 192.0.2.0/25"),
        ("192.0.2.8/24", "192.0.2.8's own address"),
    ],
)
def test_cluster_init_refuses_a_reserved_address_or_that_of_a_host_to_add(
    session: CommandContext, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, vip: str, said: str
) -> None:
    monkeypatch.setattr(own_networks, "own_networks", lambda: (ipaddress.ip_interface("192.0.2.7/24"),))
    monkeypatch.setattr(create_cluster, "resolve_host_name", lambda name, _version: name)
    with pytest.raises(Refused, match=said):
        create_cluster.create(session, InitialFailoverIp(vip), (), "c", is_agreed=True, nodes=["root@192.0.2.8"])
    assert list(tmp_path.iterdir()) == []


@pytest.mark.usefixtures("session")
def test_failover_ip_with_another_prefix_than_the_interface_is_questioned() -> None:
    def doubts(vip: str) -> list[str]:
        networks = [ipaddress.ip_interface("192.0.2.7/24")]
        return [each.remedy for each in failover_ip_checks.doubts_about_failover_ip(ipaddress.ip_interface(vip), networks)]

    assert doubts("192.0.2.9/16") == ["--vip 192.0.2.9/24"]
    assert doubts("192.0.2.9/24") == []
    assert doubts("198.51.100.9/32") == [], "a routed address has no network to compare with"


def test_cluster_init_that_fails_leaves_the_host_as_it_was(
    session: CommandContext, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (tmp_path / "corosync.conf").write_text(DEBIAN)
    monkeypatch.setattr(own_networks, "own_networks", lambda: (ipaddress.ip_interface("192.0.2.7/24"),))
    monkeypatch.setattr(cluster_members, "_start_daemons", lambda: nobody(0))
    with pytest.raises(Refused, match="nothing answers"):
        create_cluster.create(session, InitialFailoverIp(), (), "c", is_agreed=True)
    assert (tmp_path / "corosync.conf").read_text() == DEBIAN
    cluster_members.refuse_if_already_in_a_cluster()


@pytest.mark.parametrize("text", [DEBIAN, None])
def test_cluster_init_that_fails_keeps_a_linked_corosync_conf(
    session: CommandContext, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, text: str | None
) -> None:
    link, target = tmp_path / "corosync.conf", tmp_path / "elsewhere.conf"
    link.symlink_to(target.name)
    if text:
        target.write_text(text)
    monkeypatch.setattr(own_networks, "own_networks", lambda: (ipaddress.ip_interface("192.0.2.7/24"),))
    monkeypatch.setattr(cluster_members, "_start_daemons", lambda: nobody(0))
    with pytest.raises(Refused, match="nothing answers"):
        create_cluster.create(session, InitialFailoverIp(), (), "c", is_agreed=True)
    assert link.readlink() == Path(target.name)
    assert (target.read_text() if target.exists() else None) == text


def test_generated_corosync_conf_of_a_new_cluster_is_valid() -> None:
    links = [ipaddress.ip_interface(text) for text in ("192.0.2.7/24", "198.51.100.7/24")]
    config = parse_config(create_cluster.initial_corosync_conf("c", "a", links).encode(), "corosync.conf")
    assert config.notices == ()
    assert (config.expected_votes, config.quorum.two_node, config.nodelist[0].name) == (1, False, "a")
    assert config.nodelist[0].addresses == ((0, "192.0.2.7"), (1, "198.51.100.7"))


def test_cluster_init_creates_one_link_per_given_interface(session: CommandContext, monkeypatch: pytest.MonkeyPatch) -> None:
    own = tuple(map(ipaddress.ip_interface, ("192.0.2.7/24", "198.51.100.7/24", "192.0.2.8/24")))
    made: list[str] = []
    monkeypatch.setattr(own_networks, "own_networks", lambda: own)
    monkeypatch.setattr(cluster_members, "write_config_and_start", lambda _session, text, _key: made.append(text))
    monkeypatch.setattr(create_cluster, "_commit_initial_configuration", lambda *_: None)
    assert create_cluster.create(session, InitialFailoverIp(), ("198.51.100.7", "192.0.2.7"), "c", is_agreed=True)
    assert "ring0_addr: 198.51.100.7\n    ring1_addr: 192.0.2.7\n" in made[0]
    with pytest.raises(Refused, match=r"192\.0\.2\.7 and 192\.0\.2\.8 are not separate links: they are in one network"):
        create_cluster.create(session, InitialFailoverIp(), ("192.0.2.7", "192.0.2.8"), "c", is_agreed=True)


def test_state_of_a_previous_cluster_is_moved_to_a_backup_directory(session: CommandContext, tmp_path: Path) -> None:
    state = tmp_path / "state"
    state.mkdir()
    (state / "journal").write_bytes(b"old")
    cluster_members._back_up_old_state(session)
    assert list(state.iterdir()) == []
    [kept] = tmp_path.glob("state.before-*")
    assert (kept / "journal").read_bytes() == b"old"


NONE = crmsh_options.SbdArguments()


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("-y -n berlin -A 192.0.2.9", InitArguments("berlin", "192.0.2.9", (), (), NONE, {}, is_agreed=True)),
        ("-yqu -nberlin", InitArguments("berlin", "", (), (), NONE, {}, is_agreed=True)),
        ("-q -u --name=berlin --yes", InitArguments("berlin", "", (), (), NONE, {}, is_agreed=True)),
        ("-i lo --admin-ip=192.0.2.9", InitArguments("c", "192.0.2.9", ("lo",), (), NONE, {}, is_agreed=False)),
        ("-i eth0 --interf eth1", InitArguments("c", "", ("eth0", "eth1"), (), NONE, {}, is_agreed=False)),
        ("--address 192.0.2.1 -N b -N c", InitArguments("c", "", ("192.0.2.1",), ("b", "c"), NONE, {}, is_agreed=False)),
        (
            "--vip 192.0.2.9/24 --follow patroni --strict --fall=2",
            InitArguments(
                "c", "192.0.2.9/24", (), (), NONE, {"--follow": "patroni", "--fall": "2", "--strict": "yes"}, is_agreed=False
            ),
        ),
    ],
)
def test_cluster_init_parses_the_command_line_options_of_crmsh(typed: str, meant: InitArguments) -> None:
    assert crmsh_options.parse_init_arguments(typed.split(), "c") == meant


@pytest.mark.parametrize(
    ("typed", "remedy"),
    [
        ("qdevice --qnetd-hostname q", "corosync.conf"),
        ("--qnetd-hostname=q --qdevice-algo ffsplit -y", "docs/third-vote.md"),
        ("-o /dev/b -C", "crm script list"),
        ("admin -A 192.0.2.9 -y", "crm configure primitive admin-ip"),
        ("csync2 -y", "crm cluster init does them all"),
        ("node1 node2", "crm cluster init -N HOST"),
        ("--nosuch", "unknown option --nosuch"),
    ],
)
def test_unsupported_cluster_init_option_is_refused_with_a_hint_at_what_to_use(typed: str, remedy: str) -> None:
    with pytest.raises(Refused, match=remedy):
        crmsh_options.parse_init_arguments(typed.split(), "c")


def test_init_parses_sbd_disk_and_watchdog_options() -> None:
    typed = ["sbd", "-s", "/dev/a", "--sbd-device=/dev/b;/dev/c", "-w", "/dev/watchdog1", "-y"]
    wanted = crmsh_options.parse_init_arguments(typed, "c")
    assert wanted.is_agreed
    assert wanted.sbd == crmsh_options.SbdArguments(("/dev/a", "/dev/b", "/dev/c"), "/dev/watchdog1", is_alone=True)


def test_cluster_join_and_remove_parse_the_command_line_options_of_crmsh() -> None:
    typed = ["-y", "-c", "root@node1", "-i", "eth0", "-i", "eth1", "-w", "/dev/watchdog"]
    assert crmsh_options.parse_join_arguments(typed, "") == ("", "root@node1", False, "/dev/watchdog", True, ("eth0", "eth1"))
    assert crmsh_options.parse_join_arguments(["--replace", "token"], "") == ("token", "", True, "", False, ())
    assert crmsh_options.parse_remove_arguments(["node2", "-yF"]) == (("node2",), True, True)
    assert crmsh_options.parse_remove_arguments(["n2", "n3", "-c", "n4"]) == (("n2", "n3", "n4"), False, False)
    with pytest.raises(Refused, match="crm cluster join -c node1 does them all"):
        crmsh_options.parse_join_arguments(["csync2", "-c", "node1"], "")


def test_cluster_add_passes_each_host_its_token_on_standard_input(
    session: CommandContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    made, asked = iter(["one", "two"]), []

    class Engine:
        def __enter__(self) -> Engine:
            return self

        def __exit__(self, *_: object) -> None: ...

        def call(self, verb: str, **arguments: int) -> dict[str, str]:
            assert (verb, arguments["count"]) == ("engine.invite", 1)
            return {"token": next(made)}

    def run(*call: object, typed: bytes) -> list[NodeResult]:
        asked.append((*call, typed))
        return [NodeResult("b", 0, b"", "")] if typed == b"one\n" else [NodeResult("c", 1, b"", "ERROR: it belongs to a cluster")]

    monkeypatch.setattr(cluster_members, "require_host_in_a_cluster", lambda: None)
    monkeypatch.setattr(cluster_members, "Connection", lambda _name: Engine())
    monkeypatch.setattr(cluster_members, "run_command_on_nodes", run)
    assert not cluster_members.add_hosts(session, ("b", cluster_members.host_name(), "c", "b"))
    assert asked == [(("b",), "", "crm cluster join", b"one\n"), (("c",), "", "crm cluster join", b"two\n")]


def test_cluster_join_fetches_a_token_from_a_member_over_ssh(session: CommandContext, monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[tuple[object, ...]] = []

    def run(*call: object) -> list[NodeResult]:
        asked.append(call)
        return [NodeResult("node1", 0, b'Welcome to node1\n{"token": "no such token"}', "")]

    monkeypatch.setattr(cluster_members, "run_command_on_nodes", run)
    with pytest.raises(Refused, match="token"):
        cluster_members.join_cluster(session, "", "node1", is_replacing=False)
    assert asked == [(("node1",), "", "crm -o json cluster invite")]
    monkeypatch.setattr(cluster_members, "run_command_on_nodes", lambda *_: [NodeResult("node1", 0, b"Log in as debian", "")])
    with pytest.raises(Refused, match="node1 returned no token"):
        cluster_members.join_cluster(session, "", "node1", is_replacing=False)
    monkeypatch.setattr(cluster_members, "run_command_on_nodes", lambda *_: [NodeResult("node1", 255, b"", "no route to host")])
    with pytest.raises(Refused, match=r"no route to host \(run crm cluster invite on node1"):
        cluster_members.join_cluster(session, "", "node1", is_replacing=False)


def test_join_refuses_an_invalid_or_unreadable_token_file(session: CommandContext, tmp_path: Path) -> None:
    (tmp_path / "token").write_text("sfnonsense\n")
    with pytest.raises(Refused, match="that is not a token"):
        cluster_members.join_cluster(session, str(tmp_path / "token"), is_replacing=False)
    with pytest.raises(Refused, match="cannot be read"):
        cluster_members.join_cluster(session, str(tmp_path / "none"), is_replacing=False)


def test_systemd_units_are_enabled_and_started_engine_first_then_manager(
    session: CommandContext, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, systemctl: Path
) -> None:
    """A manager left by a previous cluster must be stopped before its files are moved away."""
    monkeypatch.setattr(node_services, "has_systemd", lambda: True)
    monkeypatch.setattr(cluster_members, "_wait_until_member", lambda _: None)
    cluster_members.write_config_and_start(session, "totem {\n}\n", b"k" * 256)
    engine, manager = "standfast-engine.service", "standfast.service"
    steps = [f"stop {manager}", f"stop {engine}"]
    steps += [f"enable {engine}", f"start {engine}", f"enable {manager}", f"start {manager}"]
    assert systemctl.read_text().splitlines() == steps
    assert (tmp_path / "authkey").stat().st_mode & 0o777 == 0o400
    assert (tmp_path / "corosync.conf").read_text() == "totem {\n}\n"


def test_daemon_started_in_the_background_is_found_by_its_pid_file_and_not_started_twice(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "standfast"
    program.write_text("#!/bin/sh\nsleep 60\n")
    program.chmod(0o755)
    (tmp_path / "sbin").mkdir()
    (tmp_path / "sbin" / "crm").symlink_to("../crm")  # packages install crm as a symlink
    monkeypatch.setattr(node_services, "RUN_DIR", str(tmp_path / "run"))
    monkeypatch.setattr("sys.argv", [str(tmp_path / "sbin" / "crm")])
    with pytest.raises(Refused, match="no node runs in the background here"):
        node_services.stop_background_node()
    monkeypatch.setattr(node_services, "NODE_START_TIMEOUT_S", 0.3)
    node_services.start_background_node()
    pid = int((tmp_path / "run" / "node.pid").read_text())
    node_services.start_background_node()
    assert int((tmp_path / "run" / "node.pid").read_text()) == pid
    os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)
    with pytest.raises(Refused):
        node_services.stop_background_node()


def test_daemon_exit_reason_is_the_logged_error_rather_than_the_last_log_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_services, "RUN_DIR", str(tmp_path))
    lines = (
        "notice  [TOTEM ] totem.interface.bindnetaddr has no effect",
        "error   [MAIN  ] the key file /etc/corosync/authkey is accessible to other users (chmod 0400 /etc/corosync/authkey)",
        "error   [LOG   ] cannot write to the syslog /dev/log: No such file or directory; the daemon keeps running",
        "notice  [MAIN  ] stopping: resources leave this node first, then the node leaves the cluster",
    )
    (tmp_path / "node.log").write_text("".join(f"Dec 23 08:22:09 {line}\n" for line in lines))
    said = "the key file /etc/corosync/authkey is accessible to other users (chmod 0400 /etc/corosync/authkey)"
    assert node_services.background_node_exit_reason() == said


def test_background_start_reports_why_the_node_exited_immediately(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "standfast"
    program.write_text("#!/bin/sh\necho the key is missing\nexit 78\n")
    program.chmod(0o755)
    monkeypatch.setattr(node_services, "RUN_DIR", str(tmp_path / "run"))
    monkeypatch.setattr("sys.argv", [str(tmp_path / "crm")])
    with pytest.raises(Refused, match="the node has exited again: the key is missing"):
        node_services.start_background_node()


def test_health_check_options_produce_the_matching_configuration() -> None:
    found = health_check_from_options({"--check": "killall -0 haproxy", "--interval": "5s", "--fall": "2", "--strict": "yes"})
    assert found is not None
    assert found.configuration("ha-vip", "ok").splitlines() == [
        'primitive ok ocf:standfast:check params check="killall -0 haproxy" fall=2 op monitor interval=5s timeout=20s',
        "clone ok-everywhere ok",
        "location ha-vip-where-ok ha-vip rule -inf: ok eq 0",
        "order ha-vip-after-ok Optional: ok-everywhere:start ha-vip:start symmetrical=false",
    ]
    patroni = health_check_from_options({"--follow": "patroni"})
    assert patroni is not None
    assert "elsewhere=503 op monitor interval=500ms" in patroni.configuration("ha-vip", "ok"), "a replica is no failure"
    assert health_check_from_options({}) is None


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ({"--check": "x", "--follow": "patroni"}, "are mutually exclusive"),
        ({"--follow": "galera"}, "nothing is known of 'galera'"),
        ({"--fall": "2"}, "--fall configures a check, but no check was given"),
        ({"--check": "x", "--rise": "0"}, "rise=0 is not a valid count"),
        ({"--check": "x", "--interval": "often"}, "'often' is not a valid check interval"),
        ({"--check": "x", "--timeout": "soon"}, "'soon' is not a time"),
    ],
)
def test_invalid_health_check_options_are_refused(given: dict[str, str], said: str) -> None:
    with pytest.raises(Refused, match=said):
        health_check_from_options(given)


SLOWLY_STOPPING_NODE = """\
import os, pathlib, signal, sys, time
from standfast.runtime.supervisor import Child, Supervisor

folder = pathlib.Path(sys.argv[0]).parent

def manager():
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    (folder / "running").touch()
    signal.sigwait({signal.SIGTERM})
    (folder / "running").rename(folder / "stopping")
    while not (folder / "may-exit").exists():
        time.sleep(0.01)
    return 0

Supervisor([Child("keeper", signal.pause), Child("manager", manager)], print).run()
"""


@pytest.mark.slow
def test_background_start_waits_for_a_stopping_node_and_then_starts_a_new_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def wait_for_file(name: str) -> None:
        deadline_s = time.monotonic() + 60
        while not (tmp_path / name).exists():
            assert time.monotonic() < deadline_s, name
            time.sleep(0.01)

    program, pid_file = tmp_path / "standfast", tmp_path / "node.pid"
    program.write_text(f"#!/usr/bin/env -S '{sys.executable}'\n{SLOWLY_STOPPING_NODE}")
    program.chmod(0o755)
    monkeypatch.setattr(node_services, "RUN_DIR", str(tmp_path))
    monkeypatch.setattr(node_services, "is_engine_running", lambda: True)
    monkeypatch.setattr("sys.argv", [str(tmp_path / "crm")])
    node_services.start_background_node()
    old_pid = int(pid_file.read_text())
    try:
        wait_for_file("running")
        os.kill(old_pid, signal.SIGTERM)
        wait_for_file("stopping")
        with monkeypatch.context() as patched:
            patched.setattr(node_services, "NODE_STOP_TIMEOUT_S", 0.1)
            with pytest.raises(Refused, match="the node is still stopping"):
                node_services.start_background_node()
            patched.setattr(node_services, "has_systemd", lambda: False)
            is_good, _, err = Shell().run("cluster", "start")
            assert not is_good
            assert "the node is still stopping" in err

        (tmp_path / "may-exit").touch()
        node_services.start_background_node()
        assert int(pid_file.read_text()) != old_pid
        wait_for_file("running")
    finally:
        (tmp_path / "may-exit").touch()
        for pid in {old_pid, int(pid_file.read_text())}:
            os.kill(pid, signal.SIGTERM)
            os.waitpid(pid, 0)


def test_cluster_start_waits_for_a_stopping_manager_unit_before_it_starts_the_engine(systemctl: Path) -> None:
    """The stopping manager is about to stop the engine, whose unit systemd would skip because it is still active."""
    program = systemctl.with_name("systemctl")
    program.write_text(program.read_text() + '[ "$*" != "is-active standfast.service" ] || { echo deactivating; exit 3; }\n')
    Shell().run("cluster", "start")
    jobs = [line for line in systemctl.read_text().splitlines() if not line.startswith("is-")]
    assert jobs == ["stop standfast.service", "start standfast-engine.service", "start standfast.service"]
