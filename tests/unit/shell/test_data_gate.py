"""Tests that no entrance adds a resource whose data the cluster could not protect, and that all others pass."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.report import Refused
from standfast.crm_language.configuration import Configuration
from standfast.diagnosis.readiness_report import UnitState
from standfast.executor.agent_metadata import AgentMetadata, Parameter
from standfast.host.fitting_fencing import fitting_fencing
from standfast.shell import agent_lookup
from standfast.shell.editing import data_gate, service_steps
from standfast.shell.hosts.create_cluster import INITIAL_CRM_CONFIGURATION
from standfast.tools.pacemaker import cibadmin, crm_shadow
from tests.unit.shell import shell_rig
from tests.unit.shell.applying_shell import Cluster

ADDRESS = "script virtual-ip id=ha-vip ip=172.16.0.100/24\n"
BASE = INITIAL_CRM_CONFIGURATION + ADDRESS
FENCING = "primitive switch stonith:fence_lab\nproperty stonith-enabled=true\n"
DISK = "device=/dev/sdb directory=/srv fstype=xfs"
SHARE = "device=filer:/db directory=/srv fstype=nfs"
UNITS = ("shop", "nginx", "mariadb", "postgresql@15-main", "patroni", "redis-server", "postgrest", "mongod")


@pytest.fixture(autouse=True)
def _host(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    filesystem = AgentMetadata("Filesystem", parameters=tuple(map(Parameter, ("device", "directory", "fstype", "options"))))
    installed = {("systemd", "", unit): AgentMetadata(unit) for unit in UNITS} | {
        ("ocf", "heartbeat", "Filesystem"): filesystem,
        ("ocf", "linbit", "drbd"): AgentMetadata("drbd"),
        ("ocf", "heartbeat", "mysql"): AgentMetadata("mysql", parameters=(Parameter("max_slave_lag"),)),
        ("stonith", "", "fence_lab"): AgentMetadata("fence_lab"),
    }
    for agent, metadata in installed.items():
        monkeypatch.setitem(shell_rig.INSTALLED, agent, metadata)

    def states(_session: object, unit: str, nodes: list[str]) -> dict[str, UnitState]:
        return dict.fromkeys(nodes, UnitState("loaded" if unit in UNITS else "not-found"))

    monkeypatch.setattr(service_steps, "unit_state_by_node", states)
    monkeypatch.setattr(service_steps, "EARLY_CRASH_WAIT_S", 0)
    monkeypatch.setattr(data_gate, "_voter_count", lambda: 2)
    monkeypatch.setattr(data_gate, "_replicates_itself", lambda _kind: False)
    agent_lookup.cached_metadata.cache_clear()
    yield
    agent_lookup.cached_metadata.cache_clear()


def pair(folder: Path, text: str = BASE) -> Cluster:
    made = Cluster(folder / "cluster.crm")
    assert made.apply(text)[0]
    return made


def refusal_of_script(folder: Path, line: str, base: str = BASE) -> str:
    """Return the error of a script's line, or "". It must be the same whether the line is typed, forced or in a file."""
    answers = []
    for entrance in ("typed", "forced", "file"):
        cluster = pair(folder, base)
        before = cluster.shown()
        cluster.session.options.is_forced = entrance == "forced"
        is_good, _, said = (
            cluster.apply(f"{base}script {line}\n") if entrance == "file" else cluster.run("script", "run", *shlex.split(line))
        )
        assert is_good == (cluster.shown() != before), said
        answers.append("" if is_good else next(each for each in said.splitlines() if "ERROR" in each).split(": ", 2)[2])
    assert len(set(answers)) == 1, answers
    return answers[0]


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("service unit=shop", "crm cluster invite --witness"),
        ("service unit=postgrest", "split-brain=run-twice"),
        ("service unit=postgresql@15-main split-brain=run-twice", "crm database init postgresql"),
        ("service unit=mariadb runs=everywhere", "crm database init mariadb"),
        ("service unit=mongod split-brain=run-twice", "runs=everywhere"),
        (f"filesystem id=d {DISK}", "crm cluster init sbd"),
        (f"database id=d {DISK}", "d-fs needs fencing"),
        (f"database id=d {SHARE}", "split-brain=corrupt-data"),
        (f"nginx id=d {DISK}", "d-fs needs fencing"),
    ],
)
def test_plain_pair_refuses_a_script_that_it_cannot_keep_safe(tmp_path: Path, line: str, advice: str) -> None:
    assert advice in refusal_of_script(tmp_path, line)


@pytest.mark.parametrize(
    "line",
    [
        "service unit=nginx",
        "service unit=shop runs=everywhere",
        "service unit=patroni runs=everywhere",
        "service unit=shop split-brain=run-twice",
        "service unit=mariadb nodes=test-node-1",
        "service unit=redis-server runs=everywhere old-data=start",
        f"filesystem id=d {SHARE}",
        f"filesystem id=d {DISK} options=ro",
        f"filesystem id=d {DISK} split-brain=corrupt-data",
        f"database id=d {DISK} split-brain=corrupt-data",
        f"database id=d {SHARE} split-brain=corrupt-data",
    ],
)
def test_plain_pair_accepts_a_harmless_script_or_the_word_of_its_owner(tmp_path: Path, line: str) -> None:
    assert not refusal_of_script(tmp_path, line)


def test_third_vote_protects_a_service_unless_it_is_ignored_but_never_a_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(data_gate, "_voter_count", lambda: 3)
    assert not refusal_of_script(tmp_path, "service unit=shop")
    assert "no-quorum-policy=stop" in refusal_of_script(
        tmp_path, "service unit=shop", f"{BASE}property no-quorum-policy=ignore\n"
    )
    assert "needs fencing" in refusal_of_script(tmp_path, f"filesystem id=d {DISK}")


def test_fencing_protects_a_service_and_a_disk_but_moves_no_data(tmp_path: Path) -> None:
    assert not refusal_of_script(tmp_path, "service unit=shop", BASE + FENCING)
    assert not refusal_of_script(tmp_path, f"database id=d {DISK}", BASE + FENCING)
    assert "stay behind" in refusal_of_script(tmp_path, "service unit=mariadb", BASE + FENCING)
    tied = f"script filesystem id=d {DISK}\nscript service unit=mariadb\ncolocation tie inf: g-mariadb d\n"
    assert pair(tmp_path).apply(BASE + FENCING + tied)[0]


def test_database_unit_of_one_node_is_judged_once_it_may_leave_that_node(tmp_path: Path) -> None:
    line = f"{BASE}{FENCING}script service unit=mariadb"
    cluster = pair(tmp_path, f"{line} nodes=test-node-1\n")
    assert "would stay behind" in cluster.apply(f"{line}\n")[2]
    assert "would stay behind" in cluster.apply(f"{line} nodes='test-node-1 test-node-2'\n")[2]


def test_galera_may_run_everywhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(data_gate, "_replicates_itself", lambda kind: kind == "mariadb")
    assert not refusal_of_script(tmp_path, "service unit=mariadb runs=everywhere")


def test_unknown_unit_is_reported_before_the_missing_third_vote(tmp_path: Path) -> None:
    assert "there is no unit ngnix" in pair(tmp_path).run("script", "run", "service", "unit=ngnix")[2]


def test_unit_that_only_the_listed_nodes_have_is_accepted_on_another_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delitem(shell_rig.INSTALLED, ("systemd", "", "shop"))
    assert not refusal_of_script(tmp_path, "service unit=shop nodes=test-node-2")


def test_service_that_runs_once_does_not_slip_in_before_the_second_node_has_joined(monkeypatch: pytest.MonkeyPatch) -> None:
    def configuration(resources: str) -> Configuration:
        option = '<cluster_property_set><nvpair name="stonith-enabled" value="false"/></cluster_property_set>'
        sections = f'<crm_config>{option}</crm_config><nodes><node id="1" uname="a"/></nodes><resources>{resources}</resources>'
        return Configuration(etree.fromstring(f"<cib><configuration>{sections}</configuration></cib>"))

    change = configuration(""), configuration('<primitive id="shop" class="systemd" type="shop"/>'), {"shop": ("service",)}
    with pytest.raises(Refused, match="cannot be kept to one host"):
        data_gate.refuse_data_risks(*change)
    monkeypatch.setattr(data_gate, "_voter_count", lambda: 1)
    with pytest.raises(Refused) as refused:
        data_gate.refuse_data_risks(*change)
    assert refused.value.reports[0].remedy.startswith("first add the second node")
    monkeypatch.setattr(data_gate, "_voter_count", lambda: 3)
    data_gate.refuse_data_risks(*change)


DRBD_XML = '<primitive id="d" class="ocf" provider="linbit" type="drbd">{}</primitive>'
ACCEPTED_XML = '<meta_attributes id="d-meta"><nvpair id="d-word" name="split-brain" value="lose-writes"/></meta_attributes>'


@pytest.mark.parametrize("way", ["create", "replace", "patch", "draft", "crm cib"])
@pytest.mark.parametrize("word", ["", ACCEPTED_XML])
def test_xml_tools_and_so_pcs_pass_the_gate_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], way: str, word: str
) -> None:
    cluster, primitive = pair(tmp_path), DRBD_XML.format(word)
    draft = etree.fromstring(cluster.session.cluster.call("cib.query")["xml"].encode())
    draft.find("configuration/resources").append(etree.fromstring(primitive))
    (tmp_path / "shadow.next").write_bytes(etree.tostring(draft))
    change = f'<change operation="create" path="/cib/configuration/resources" position="0">{primitive}</change>'
    monkeypatch.setattr("standfast.client.daemon_connection.RUN_DIR", str(tmp_path))
    monkeypatch.setenv("CIB_shadow_dir", str(tmp_path))
    commands = {
        "create": lambda: cibadmin.main(["--create", "--force", "-o", "resources", "-X", primitive]),
        "replace": lambda: cibadmin.main(["--replace", "-o", "configuration", "-x", str(tmp_path / "shadow.next")]),
        "patch": lambda: cibadmin.main(["--patch", "-X", f'<diff format="2">{change}</diff>']),
        "draft": lambda: crm_shadow.main(["--commit", "next", "--force"]),
        "crm cib": lambda: not cluster.run("cib", "commit", "next")[0],
    }
    with shell_rig.serve(cluster.manager, tmp_path):
        is_refused = bool(commands[way]())
    assert (is_refused, "ocf:linbit:drbd" in cluster.shown()) == (not word, bool(word))
    assert way == "crm cib" or ("d needs fencing" in capsys.readouterr().err) == is_refused


def test_hand_written_service_passes_and_then_counts_as_existing(tmp_path: Path) -> None:
    cluster = pair(tmp_path)
    assert cluster.run("configure", "primitive", "shop", "systemd:shop")[0]
    assert cluster.apply(f"{BASE}script service unit=shop id=renamed\n")[0]
    assert cluster.apply(f"{BASE}script service unit=shop id=renamed runs=everywhere\n")[0]
    assert not cluster.apply(f"{BASE}script service unit=shop id=renamed\n")[0]


@pytest.mark.parametrize(
    ("statement", "word"),
    [(f"primitive d Filesystem {DISK}", "corrupt-data"), ("primitive d ocf:linbit:drbd", "lose-writes")],
)
def test_hand_written_disk_needs_fencing_only_where_init_has_turned_it_off(tmp_path: Path, statement: str, word: str) -> None:
    cluster = pair(tmp_path)
    for is_good, _, said in (cluster.run("configure", *statement.split()), cluster.apply(BASE + statement)):
        assert (is_good, "d needs fencing" in said, f"split-brain={word}" in said) == (False, True, True)
    assert cluster.run("configure", *statement.split(), "meta", f"split-brain={word}")[0]
    assert pair(tmp_path, "property stonith-enabled=false\n").run("configure", *statement.split())[0]


@pytest.mark.parametrize(
    ("check", "meta", "advice"),
    [
        ("", "notify=true", "max_slave_lag=1"),
        ("max_slave_lag=1 op monitor interval=9s OCF_CHECK_LEVEL=10", "", "notify=true"),
        ("max_slave_lag=1 op monitor interval=9s OCF_CHECK_LEVEL=10", "notify=true", ""),
        ("", "old-data=start", ""),
    ],
)
def test_hand_written_database_clone_must_check_its_replicas(tmp_path: Path, check: str, meta: str, advice: str) -> None:
    text = f"primitive db mysql {check}\nclone both db meta promotable=true {meta}\n"
    is_good, _, said = pair(tmp_path).apply(BASE + text)
    assert (is_good, advice in said) == (not advice, True), said
    assert pair(tmp_path, "property stonith-enabled=false\n").apply(f"property stonith-enabled=false\n{text}")[0]


@pytest.mark.parametrize(
    ("runs", "ties"),
    [
        ("everywhere", ("100000: ha-vip nginx-everywhere", "100000: six nginx-everywhere")),
        ("once", ("g-nginx ha-vip six nginx",)),
    ],
)
def test_repeated_line_ties_a_second_address_to_the_same_service(tmp_path: Path, runs: str, ties: tuple[str, ...]) -> None:
    first = f"{BASE}script service unit=nginx runs={runs}\n"
    cluster, second = pair(tmp_path, first), "script virtual-ip id=six ip=fd00::100/64\nscript service unit=nginx ip=fd00::100"
    cluster.consent = ()
    assert cluster.apply(f"{first}{second} runs={runs}\n")[0]
    assert all(each in cluster.shown() for each in ties)
    assert "nginx is defined twice" in cluster.apply(f"{first}{second} runs={runs} interval=9s\n")[2]


@pytest.mark.parametrize(
    ("vendor", "has_board", "agent"),
    [("Amazon EC2", False, "fence_aws"), ("VMware, Inc.", False, "fence_vmware_rest"), ("Dell Inc.", True, "fence_ipmilan")],
)
def test_advised_fencing_suits_the_machine(tmp_path: Path, vendor: str, has_board: bool, agent: str) -> None:
    assert "fence_" not in fitting_fencing(tmp_path, tmp_path)
    (tmp_path / "sys_vendor").write_text(f"{vendor}\n")
    if has_board:
        (tmp_path / "ipmi0").touch()
    assert agent in fitting_fencing(tmp_path, tmp_path)


@pytest.mark.parametrize(
    ("rest", "is_accepted"),
    [
        ("attributes token=t to http://192.0.2.1/hook", False),
        ("to http://me:pw@192.0.2.1/hook", False),
        ("to http://192.0.2.1/hook", True),
        ("attributes token=t to https://192.0.2.1/hook", True),
        ("attributes token=t to http://[::1]:9093/hook", True),
        ("attributes token=t send_login_unencrypted=true to http://192.0.2.1/hook", True),
    ],
)
def test_new_webhook_sends_a_login_only_over_tls_or_to_this_host(tmp_path: Path, rest: str, is_accepted: bool) -> None:
    is_good, _, said = pair(tmp_path).apply(f"{BASE}alert hook /usr/sbin/standfast-alert-webhook {rest}\n")
    assert (is_good, "unencrypted" in said) == (is_accepted, not is_accepted), said
