"""Tests of nodes leaving: repeating an interrupted `crm cluster remove`, and `crm cluster stop` with lost SBD disks."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.base.api_message import ApiMessage
from standfast.base.report import Refused, error
from standfast.config.corosync_conf_edit import without_node
from standfast.host import sbd_command
from standfast.host.sbd_host import CLUSTERLABS_WATCHER, STANDFAST_WATCHER
from standfast.runtime.manager.pe_input_files import SchedulerInputArchive
from standfast.shell.hosts import all_nodes, node_services, pacemaker_files, remove_nodes, sbd_setup
from standfast.shell.hosts.other_nodes import NodeResult
from standfast.shell.levels import cluster as level_cluster
from standfast.shell.levels import corosync as level_corosync
from tests.unit.shell.shell_rig import EMPTY, FakeManager, Shell

NODES = "".join(f"node {{\nring0_addr: 192.0.2.{n}\nnodeid: {2886729728 + 10 * n}\n}}\n" for n in (1, 2))


class Ssh:
    """Stands in for ssh: records the commands, and answers `cat` with `their_conf`. Without that, no host is reachable."""

    def __init__(self) -> None:
        self.their_conf = ""
        self.commands: list[str] = []

    def run(self, nodes: tuple[str, ...], _local: str, command: str) -> list[NodeResult]:
        if not command.startswith("cat"):
            self.commands.append(f"{nodes[0]}: {command}")
        return [NodeResult(nodes[0], 0 if self.their_conf else 255, self.their_conf.encode(), "")]


@pytest.fixture(autouse=True)
def ssh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Ssh:
    fake = Ssh()
    monkeypatch.setattr(remove_nodes, "run_command_on_nodes", fake.run)
    monkeypatch.setattr(pacemaker_files, "REMOTE_KEY", tmp_path / "remote-key")
    monkeypatch.setattr(pacemaker_files, "CIB_FOLDER", tmp_path / "cib")
    monkeypatch.setattr(pacemaker_files, "PACEMAKER_INPUT_FOLDER", tmp_path / "pengine")
    return fake


@pytest.fixture
def conf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Write a corosync.conf whose nodelist has no node names, so that the names are only in the CIB."""
    path = tmp_path / "corosync.conf"
    path.write_text(f"totem {{\nversion: 2\ncluster_name: test\n}}\nnodelist {{\n{NODES}}}\n")
    monkeypatch.setattr(level_corosync, "CONFIG_FILE", str(path))
    monkeypatch.setattr("standfast.client.daemon_connection.RUN_DIR", str(tmp_path))
    return path


def test_interrupted_node_removal_is_completed_when_run_again(conf: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remove_nodes, "_is_member", lambda _node: False)
    monkeypatch.setattr(remove_nodes, "replace_corosync_conf_on_members", lambda _session, text: conf.write_text(text))
    shell = Shell()
    shell.manager.refusals["node.forget"] = Refused(error("client.lost", "the manager has ended"))
    assert not shell.run("cluster", "remove", "test-node-2")[0]
    assert "192.0.2.2" not in conf.read_text()

    shell.manager.refusals.clear()
    shell.manager.requests.clear()
    assert "the nodelist has no node typo" in shell.run("cluster", "remove", "test-node-2", "typo")[2]
    assert shell.run("cluster", "remove", "test-node-2")[:2] == (True, "test-node-2 is no longer a node of this cluster.\n")
    assert [request["node"] for request in shell.manager.requests if request["verb"] == "node.forget"] == ["test-node-2"]


def test_listed_node_that_never_joined_is_removed(conf: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remove_nodes, "_is_member", lambda _node: False)
    monkeypatch.setattr(remove_nodes, "replace_corosync_conf_on_members", lambda _session, text: conf.write_text(text))
    conf.write_text(conf.read_text().replace(NODES, NODES + "node {\nring0_addr: 192.0.2.3\nnodeid: 3\nname: new\n}\n"))
    shell = Shell()
    shell.manager.refusals["node.forget"] = Refused(error("api.no-such-node", 'Node "new" is not a cluster node'))
    assert shell.run("cluster", "remove", "new")[:2] == (True, "new is no longer a node of this cluster.\n")
    assert "192.0.2.3" not in conf.read_text()


@pytest.mark.parametrize(
    ("edit", "is_reset"), [(("", ""), True), (("name: test", "name: other"), False), (("192.0.2.2", "192.0.2.9"), False)]
)
def test_removed_host_is_reset_over_ssh_only_if_it_still_is_that_node(
    conf: Path, ssh: Ssh, monkeypatch: pytest.MonkeyPatch, edit: tuple[str, str], is_reset: bool
) -> None:
    monkeypatch.setattr(remove_nodes, "_is_member", lambda _node: False)
    monkeypatch.setattr(remove_nodes, "replace_corosync_conf_on_members", lambda _session, text: conf.write_text(text))
    ssh.their_conf = conf.read_text().replace(*edit)
    good, _, err = Shell().run("cluster", "remove", "test-node-2")
    assert good
    assert ssh.commands == ["test-node-2: crm --force cluster remove test-node-2"] * is_reset
    assert ("Run there: crm --force cluster remove test-node-2" in err) != is_reset


@pytest.mark.parametrize("typed", ["cluster remove test-node-1", "node delete test-node-1"])
def test_running_node_removes_itself_through_another_node_only_by_force(
    conf: Path, ssh: Ssh, monkeypatch: pytest.MonkeyPatch, typed: str
) -> None:
    monkeypatch.setattr(remove_nodes.cluster_members, "host_name", lambda: "test-node-1")
    monkeypatch.setattr(remove_nodes.cluster_members, "reset_host", lambda _session: conf.unlink())
    monkeypatch.setattr(remove_nodes, "is_engine_running", lambda: True)
    ssh.their_conf = conf.read_text()
    shell = Shell()
    shell.run(*typed.split())
    assert ssh.commands == []
    shell = Shell()
    shell.session.options.is_forced = True
    assert shell.run(*typed.split())[0]
    assert (ssh.commands, conf.exists()) == (["test-node-2: crm cluster remove test-node-1 --yes"], False)


def test_remote_key_and_copies_of_the_cib_are_set_aside_and_only_the_key_returns(tmp_path: Path) -> None:
    (tmp_path / "cib").mkdir()
    for name in ("remote-key", "cib/cib.xml", "cib/cib-3.raw", "cib/shadow.draft"):
        (tmp_path / name).write_text(name)
    pacemaker_files.set_pacemaker_files_aside(Shell().session.output)
    assert not (tmp_path / "remote-key").exists()
    assert sorted(path.name for path in tmp_path.glob("cib.before-*/*")) == ["cib-3.raw", "cib.xml"]

    pacemaker_files.restore_remote_key()
    assert (tmp_path / "remote-key").read_text() == "remote-key"
    assert [path.name for path in (tmp_path / "cib").iterdir()] == ["shadow.draft"]


def test_links_to_saved_inputs_go_with_the_node_and_never_touch_the_files_of_pacemaker(tmp_path: Path) -> None:
    links = tmp_path / "pengine"
    links.mkdir()
    (links / "pe-input-0.bz2").write_text("Pacemaker's")
    archive = SchedulerInputArchive(tmp_path / "saved", links)
    _, second = (archive.save_input(b"<cib/>", now_s, ()) for now_s in (1, 2))
    assert (links / "pe-input-1.bz2").resolve(strict=True) == second

    pacemaker_files.set_pacemaker_files_aside(Shell().session.output)
    assert [path.read_text() for path in links.iterdir()] == ["Pacemaker's"]


def shell_with_db_on_node_2() -> Shell:
    shell = Shell()
    assert shell.run("configure", "primitive", "db", "Dummy")[0]
    shell.manager.places["db"] = "test-node-2"
    return shell


@pytest.mark.parametrize("is_member", [True, False])
@pytest.mark.parametrize("command", ["resource unmanage db", "maintenance on"])
def test_node_with_an_unmanaged_resource_is_not_removed(
    conf: Path, monkeypatch: pytest.MonkeyPatch, command: str, is_member: bool
) -> None:
    monkeypatch.setattr(remove_nodes, "_is_member", lambda _node: is_member)
    shell = shell_with_db_on_node_2()
    assert shell.run(*command.split())[0]
    version = shell.manager.cib.version
    good, _, err = shell.run("cluster", "remove", "test-node-2", "--yes")
    assert "db would keep running there" in err
    assert (good, shell.manager.cib.version, "192.0.2.2" in conf.read_text()) == (False, version, True)


def test_resource_that_stays_without_having_failed_ends_a_removal() -> None:
    shell = shell_with_db_on_node_2()
    assert shell.run("resource", "unmanage", "db")[0]
    with pytest.raises(Refused, match="db did not stop there"):
        remove_nodes._move_resources_away(shell.session, "test-node-2")
    assert not shell.manager.standby("test-node-2")


def engine_with(members: int, listed: int, device: str = "") -> ApiMessage:
    peers = [{"node": n, "name": f"n{n}", "votes": 1, "member": n <= members} for n in range(1, listed + 1)]
    return {"peers": peers, "device": {"state": device} if device else None, "quorum": {"votes_needed": listed // 2 + 1}}


@pytest.mark.parametrize(
    ("engine", "cause"),
    [
        (engine_with(2, 2), None),
        (engine_with(2, 2, "Connected"), None),
        (engine_with(2, 2, "Connect failed"), "the third vote is not connected, so this node would lose quorum"),
        (engine_with(3, 3), None),
        (engine_with(2, 3), "n3 is offline"),
        (engine_with(3, 4), "n4 is offline"),
        (engine_with(4, 5), None),
    ],
)
def test_running_node_is_not_removed_if_the_rest_could_not_finish(engine: ApiMessage, cause: str | None) -> None:
    nodes = "".join(f"node {{\nring0_addr: 192.0.2.{peer['node']}\nnodeid: {peer['node']}\n}}\n" for peer in engine["peers"])
    text = f"totem {{\nversion: 2\n}}\nnodelist {{\n{nodes}}}\nquorum {{\nprovider: corosync_votequorum\n}}\n"
    config = level_corosync.parse_conf_without_dns(text)
    after = level_corosync.parse_conf_without_dns(without_node(text, config, "2"))
    obstacle = remove_nodes._obstacle_to_removal(engine, config.nodelist[1], after)
    assert (obstacle and obstacle[0]) == cause


@pytest.mark.parametrize("words", ["show", "update 0 test-node-2=192.0.2.9", "add test-node-1=10.0.0.1 test-node-2=10.0.0.2"])
def test_corosync_link_commands_work_when_a_remote_node_has_a_non_numeric_id(conf: Path, words: str) -> None:
    shell = Shell(FakeManager(EMPTY.replace(b"</nodes>", b'<node id="far" uname="far" type="remote"/></nodes>')))
    good, _, err = shell.run("corosync", "link", *words.split())
    assert good, err
    assert "Node 2886729748: test-node-2\t" in shell.run("corosync", "link", "show")[1]


class Hosts:
    """Fakes a cluster with SBD and the members n1 (this host) to nN, and records the requests to stop nodes."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.members, self.expected_votes = 2, 2
        self.device: ApiMessage | None = None
        self.watcher = STANDFAST_WATCHER
        self.settings = folder / "sbd"
        self.settings.write_text("SBD_DEVICE=/dev/lost\n")
        self.stopped: list[object] = []
        monkeypatch.setattr("standfast.host.sbd_host.SBD_SETTINGS_FILES", (str(self.settings),))
        monkeypatch.setattr(sbd_command, "read_header", self.read_header)
        monkeypatch.setattr(sbd_setup, "is_watcher_running", lambda: True)
        monkeypatch.setattr(sbd_setup, "running_watcher_name", lambda _pid_file: self.watcher)
        monkeypatch.setattr(sbd_setup, "engine_status", self.status)
        monkeypatch.setattr(node_services, "has_systemd", lambda: True)
        monkeypatch.setattr(level_cluster, "control_systemd_unit", lambda *call: self.stopped.append(call))
        monkeypatch.setattr(all_nodes, "run_cluster_command_on_nodes", self.carry_out)

    def carry_out(self, _session: object, *call: object) -> bool:
        self.stopped.append(call)
        return True

    def read_header(self, path: str) -> tuple[dict[str, int], str]:
        if "lost" in path:
            raise Refused(error("sbd.failed", f"sbd -d {path} dump failed", "it cannot be read"))
        return {"watchdog": 5, "msgwait": 10}, "uuid"

    def status(self) -> ApiMessage:
        peers = [{"node": n, "name": f"n{n}", "member": True, "votes": 1} for n in range(1, self.members + 1)]
        view, quorum = {"members": [peer["node"] for peer in peers]}, {"expected_votes": self.expected_votes}
        return {"local": 1, "peers": peers, "view": view, "quorum": quorum, "device": self.device}


@pytest.fixture
def hosts(conf: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Hosts:
    return Hosts(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("words", "reset"),
    [("stop", "n2"), ("restart", "n2"), ("stop n2", "n1"), ("restart --all", "n2"), ("disable --now n1", "n2")],
)
def test_cluster_stop_warns_if_sbd_would_reset_the_other_host(hosts: Hosts, words: str, reset: str) -> None:
    good, _, err = Shell(answers=("n",)).run("cluster", *words.split())
    assert (good, hosts.stopped) == (False, [])
    assert f"WARNING: {reset} will be reset: SBD cannot read /dev/lost" in err

    good, _, err = Shell().run("cluster", *words.split())
    assert (good, hosts.stopped, "crm --force" in err) == (False, [], True)
    assert Shell(is_forced=True).run("cluster", *words.split())[0]
    assert hosts.stopped


@pytest.mark.parametrize(
    ("disks", "members", "expected_votes", "vote", "is_reset"),
    [
        ("/dev/a", 2, 2, "", False),
        ("/dev/a;/dev/lost", 2, 2, "", False),
        ("/dev/a;/dev/b;/dev/lost", 2, 2, "", False),
        ("/dev/a;/dev/lost1;/dev/lost2", 2, 2, "", True),
        ("/dev/lost", 3, 3, "", False),
        ("/dev/lost", 2, 3, "", True),
        ("/dev/lost", 2, 3, "ACK", False),
        ("/dev/lost", 1, 2, "", False),
    ],
)
def test_cluster_stop_warns_of_an_sbd_reset_only_if_disks_and_quorum_would_both_be_lost(
    hosts: Hosts, disks: str, members: int, expected_votes: int, vote: str, is_reset: bool
) -> None:
    hosts.settings.write_text(f'SBD_DEVICE="{disks}"\n')
    hosts.members, hosts.expected_votes, hosts.device = members, expected_votes, {"vote": vote} if vote else None
    assert ("will be reset" in Shell().run("cluster", "stop")[2]) is is_reset
    assert "will be reset" not in Shell().run("cluster", "stop", "--all")[2]


@pytest.mark.parametrize(
    ("members", "vote", "words", "reset"),
    [(3, "", "stop", ""), (2, "", "stop", "n2"), (3, "", "stop n1 n3", "n2"), (2, "ACK", "stop", ""), (1, "", "stop", "")],
)
def test_cluster_stop_with_diskless_sbd_warns_only_if_the_other_hosts_lose_their_majority(
    hosts: Hosts, members: int, vote: str, words: str, reset: str
) -> None:
    hosts.settings.write_text("")
    hosts.members, hosts.expected_votes, hosts.device = members, 3, {"vote": vote} if vote else None
    good, _, err = Shell(answers=("n",)).run("cluster", *words.split())
    assert (good, bool(hosts.stopped)) == (not reset, not reset)
    if reset:
        assert f"WARNING: {reset} will be reset: SBD has no disk" in err
        assert "crm cluster stop --all" in err


@pytest.mark.parametrize(
    ("settings", "watcher", "engine"),
    [
        ("SBD_PACEMAKER=no\n", STANDFAST_WATCHER, "embedded"),
        ("", CLUSTERLABS_WATCHER, "embedded"),
        ("", STANDFAST_WATCHER, "corosync"),
    ],
)
def test_cluster_stop_does_not_warn_if_diskless_sbd_does_not_reset_on_quorum_loss(
    hosts: Hosts, conf: Path, settings: str, watcher: str, engine: str
) -> None:
    hosts.settings.write_text(settings)
    hosts.watcher, hosts.expected_votes = watcher, 3
    conf.write_text(f"{conf.read_text()}standfast {{\nengine: {engine}\n}}\n")
    good, _, err = Shell(answers=("n",)).run("cluster", "stop")
    assert (good, "will be reset" in err) == (True, False)


@pytest.mark.parametrize(("is_forced", "is_running"), [(True, False), (False, False), (True, True)])
def test_host_forgets_its_cluster_only_by_force_and_while_it_is_stopped(
    is_forced: bool, is_running: bool, conf: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(remove_nodes.cluster_members, "host_name", lambda: "test-node-1")
    monkeypatch.setattr(remove_nodes.cluster_members, "reset_host", lambda _session: conf.unlink())
    monkeypatch.setattr(remove_nodes, "is_engine_running", lambda: is_running)
    shell = Shell()
    shell.session.options.is_forced = is_forced
    is_removed = shell.run("cluster", "remove", "test-node-1", "--yes")[0]
    assert (is_removed, conf.exists()) == ((True, False) if is_forced and not is_running else (False, True))


def test_online_node_is_not_removed_without_a_terminal(conf: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remove_nodes, "_is_member", lambda _node: True)
    monkeypatch.setattr(remove_nodes, "_refuse_if_rest_cannot_finish", lambda _removal: None)
    shell = Shell()
    good, _, err = shell.run("cluster", "remove", "test-node-2")
    assert (good, "add --yes" in err) == (False, True)
    assert not [request for request in shell.manager.requests if request["verb"] == "cib.apply"]


def test_lost_node_that_may_still_run_a_service_is_not_removed_without_a_terminal(
    conf: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(remove_nodes, "_is_member", lambda _node: False)
    shell, before = Shell(), conf.read_text()
    assert shell.run("configure", "primitive", "shop", "Dummy")[0]
    assert shell.run("configure", "location", "there", "shop", "inf:", "test-node-2")[0]
    good, out, err = shell.run("cluster", "remove", "test-node-2")
    assert (good, "may still run shop" in out, "add --yes" in err, conf.read_text()) == (False, True, True, before)
