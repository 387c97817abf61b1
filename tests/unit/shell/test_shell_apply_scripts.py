"""Tests the `script` lines of a file for `crm configure apply`."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from lxml import etree

from standfast.crm_language.amended_primitives import amended
from standfast.crm_language.statement_parser import parse_text
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.readiness_report import UnitState
from standfast.executor.agent_metadata import AgentMetadata, Parameter
from standfast.shell import agent_lookup
from standfast.shell.editing import run_script, service_steps
from standfast.shell.health_checks import rabbitmq_agent_findings
from standfast.shell.hosts.create_cluster import FAILOVER_IP_CRM_TEMPLATE, INITIAL_CRM_CONFIGURATION
from tests.unit.shell import shell_rig
from tests.unit.shell.applying_shell import UNCHANGED, Cluster

pytestmark = pytest.mark.usefixtures("without_data_gate")

ROOT = Path(__file__).parents[3]
ADDRESS = "script virtual-ip id=ha-vip ip=172.16.0.100/24\n"
DISK = "device=/dev/sdb directory=/srv fstype=xfs"
NODES = "nodes='test-node-1 test-node-2'"
WORDS_BY_SCRIPT = {
    "apache": "id=x",
    "database": f"id=x ip=172.16.0.7/24 {DISK}",
    "files": "path=/srv/no-such-site check='nginx -t' reload=nginx",
    "filesystem": f"id=x {DISK}",
    "followed-ip": "id=x check='killall -0 haproxy' strict=yes",
    "galera": f"id=x {NODES}",
    "haproxy": "id=x runs=everywhere",
    "mariadb": "id=x password='a b'",
    "nfsserver": f"id=x clientspec=10.0.0.0/8 {DISK}",
    "nginx": "id=x",
    "postgresql": f"id=x {NODES}",
    "redis": "id=x ip=172.16.0.100",
    "service": "unit=shop nodes=test-node-1",
    "virtual-ip": "id=x ip=172.16.0.7 nic=eth0",
}
PARAMETERS_BY_AGENT = {
    "apache": "configfile statusurl",
    "Filesystem": "device directory fstype options",
    "galera": "wsrep_cluster_address binary config datadir user pid socket log",
    "mysql": "binary config datadir user pid socket log test_table max_slave_lag reader_attribute replication_user"
    " replication_passwd",
    "nfsserver": "nfs_shared_infodir",
    "exportfs": "clientspec directory options fsid",
    "pgsql": "pgctl psql pgdata config socketdir tmpdir logfile rep_mode node_list master_ip restart_on_promote"
    " primary_conninfo_opt",
    "rabbitmq-cluster": "set_policy",
    "redis": "",
}


@pytest.fixture(autouse=True)
def _agents_and_units(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    for agent, names in PARAMETERS_BY_AGENT.items():
        metadata = AgentMetadata(agent, parameters=tuple(map(Parameter, names.split())))
        monkeypatch.setitem(shell_rig.INSTALLED, ("ocf", "heartbeat", agent), metadata)
    for unit in ("shop", "nginx", "ngnix", "haproxy", "mariadb"):
        monkeypatch.setitem(shell_rig.INSTALLED, ("systemd", "", unit), AgentMetadata(unit))

    def states(_session: object, unit: str, nodes: list[str]) -> dict[str, UnitState]:
        return dict.fromkeys(nodes, UnitState("not-found" if unit == "ngnix" else "loaded"))

    monkeypatch.setattr(service_steps, "unit_state_by_node", states)
    monkeypatch.setattr(service_steps, "EARLY_CRASH_WAIT_S", 0)
    agent_lookup.cached_metadata.cache_clear()
    yield
    agent_lookup.cached_metadata.cache_clear()


def initialised(folder: Path) -> Cluster:
    made = Cluster(folder / "cluster.crm")
    assert made.apply(INITIAL_CRM_CONFIGURATION + FAILOVER_IP_CRM_TEMPLATE.format(parameters="ip=172.16.0.100 cidr_netmask=24"))[
        0
    ]
    return made


CONFIGURING_SCRIPTS = sorted({path.stem for path in Path(run_script.BUILTIN_SCRIPTS_DIR).glob("*.yml")} - {"health"})


@pytest.mark.parametrize("script", CONFIGURING_SCRIPTS)
@pytest.mark.parametrize("options", [(), ("--source=ansible", "--vip=172.16.0.100/24")])
def test_line_makes_what_script_run_makes_and_removing_it_removes_that(
    tmp_path: Path, script: str, options: tuple[str, ...]
) -> None:
    typed, declared = initialised(tmp_path), initialised(tmp_path)
    rest, before = "primitive other Dummy\n" + ("" if options else ADDRESS), declared.shown()
    text = f"{rest}script {script} {WORDS_BY_SCRIPT[script]}\n"
    assert typed.run("configure", "primitive", "other", "Dummy")[0]
    without_line = typed.shown()
    is_good, _, errors = typed.run("script", "run", script, *shlex.split(WORDS_BY_SCRIPT[script]))
    assert is_good, errors
    assert typed.apply(text, *options)[:2] == (True, UNCHANGED)

    assert not declared.apply(text, "--check", *options)[0]
    assert (declared.session.custom_exit_code, declared.shown()) == (2, before)
    assert declared.apply(text, *options)[0]
    assert sorted(declared.shown().split()) == sorted(typed.shown().split())
    assert declared.apply(text, *options) == (True, UNCHANGED, "")
    assert declared.apply(rest, *options)[0]
    assert sorted(declared.shown().split()) == sorted(without_line.split())


def test_script_rabbitmq_is_refused_and_its_resources_stay_until_the_line_is_replaced(tmp_path: Path) -> None:
    cluster = initialised(tmp_path)

    def findings() -> list[Finding]:
        return list(rabbitmq_agent_findings(etree.fromstring(cluster.run("configure", "show", "xml")[1].encode())))

    assert cluster.apply(f"{ADDRESS}primitive mq rabbitmq-cluster\nclone mq-clone mq\n")[0]
    before = cluster.shown()
    for is_good, _, errors in (
        cluster.run("script", "run", "rabbitmq", "id=other"),
        cluster.apply(f"{ADDRESS}script rabbitmq id=mq\n"),
    ):
        assert not is_good
        assert "then crm configure delete ID-clone ID" in errors
    assert cluster.shown() == before
    (finding,) = findings()
    assert "crm --wait resource stop mq-clone, then crm configure delete mq-clone mq," in finding.advice.first
    assert cluster.apply(f"{ADDRESS}script followed-ip id=mq-ip check=http://127.0.0.1:15672/ timeout=5s\n")[0]
    assert findings() == []


@pytest.mark.parametrize("address", ["ip=192.0.2.77", ""], ids=["new address", "adopted address"])
def test_own_script_prints_its_warning(tmp_path: Path, address: str) -> None:
    typed, declared = initialised(tmp_path), initialised(tmp_path)
    text = Path(run_script.BUILTIN_SCRIPTS_DIR, "redis.yml").read_text()
    (tmp_path / "cache.yml").write_text(f"{text}warning:\n  what: this is only a cache\n  remedy: keep the data elsewhere\n")
    typed.session.options.script_folders = declared.session.options.script_folders = str(tmp_path)
    words = ["cache", "id=mq", *address.split()]
    for is_good, _, errors in (
        typed.run("script", "verify", *words),
        typed.run("script", "run", *words),
        declared.apply(f"{ADDRESS}script {' '.join(words)}\n"),
    ):
        assert is_good
        assert "this is only a cache" in errors
        assert "keep the data elsewhere" in errors


def short_file_of(page: str) -> str:
    return "".join(re.findall(r"(?m)^script .*\n", (ROOT / page).read_text()))


def test_file_of_the_guide_changes_nothing_in_the_cluster_that_the_guide_has_built(tmp_path: Path) -> None:
    cluster, text = initialised(tmp_path), short_file_of("docs/getting-started.md")
    for words in re.findall(r"(?m)^    crm (script run .*)", (ROOT / "docs/getting-started.md").read_text()):
        assert cluster.run(*shlex.split(words))[0]
    assert 0 < len(text.splitlines()) <= 5
    for written in (text, "".join(reversed(text.splitlines(keepends=True))), "\ufeff" + text.replace("\n", " \r\n")):
        assert cluster.apply(written) == (True, UNCHANGED, "")
        assert cluster.commits() == []


def test_line_without_an_address_keeps_the_one_above_it_when_another_is_added(tmp_path: Path) -> None:
    cluster, second = initialised(tmp_path), "script virtual-ip id=second ip=172.16.0.7\n"
    assert cluster.apply(f"{ADDRESS}script service unit=shop\n{second}script service unit=nginx ip=172.16.0.7\n")[0]
    assert {"group g-shop ha-vip shop", "group g-nginx second nginx"} <= set(cluster.shown().splitlines())
    assert "ip=172.16.0.100 or ip=172.16.0.7" in cluster.apply(f"{ADDRESS}{second}script service unit=shop\n")[2]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("script", "names no script"),
        ("script servce unit=nginx", "did you mean service?"),
        ("script serv unit=nginx", "there is no script serv"),
        ("scirpt service unit=nginx", "unknown keyword"),
        ("script service", "unit is missing"),
        ("script service nginx", "not a parameter with a value"),
        ("script service unit=", "not a parameter with a value"),
        ("script service unit = nginx", "not a parameter with a value"),
        ("script service unit=nginx unit=shop", "given twice"),
        ("script service unit=nginx run=everywhere", "did you mean runs?"),
        ("script service unit=nginx runs=every", "one of once, everywhere"),
        ("script service unit=nginx interval=0", "a time such as 5s"),
        ("script service unit=nginx timeout=soon", "a time such as 5s"),
        ("primitive ha-vip Dummy", "gives it another agent"),
        ("primitive ha-vip IPaddr2 params ip=172.16.0.7", "gives it another ip"),
        ("script service unit=ngnix", "there is no unit ngnix"),
        ("script followed-ip id=web check=killall -0 nginx", "not a parameter with a value"),
        ("script virtual-ip id=ha-vip ip=172.16.0.7", "defined twice"),
        ("script virtual-ip id=x ip=172.16.0.7/24 cidr_netmask=16", "contradicts"),
        ("script virtual-ip id=x ip=172.16.0.7/", "cidr_netmask"),
        ("script service unit=nginx op monitor interval=5s", "primitive ID AGENT op ..."),
    ],
)
def test_faulty_line_changes_nothing_and_is_named(tmp_path: Path, line: str, message: str) -> None:
    cluster = initialised(tmp_path)
    is_good, _, errors = cluster.apply(f"{ADDRESS}{line}\n")
    assert (is_good, cluster.commits()) == (False, [])
    assert message in errors
    assert "cluster.crm:2:" in errors


@pytest.mark.parametrize(
    "text",
    [
        "script service unit=nginx  # the owner's site",
        "script service unit=nginx #site",
        "crm script run service unit=nginx",
        "test-node-1# crm script run service unit=nginx",
        "root@web1:~# /usr/sbin/crm script run service unit=nginx",
        "[root@web1 ~]# crm script run service unit=nginx",
        "$ sudo crm script run service unit=nginx\n# crm script run service unit=haproxy",
        "  sudo crm -w script run service \\\n unit=nginx  # pasted",
        "script service unit=nginx\ncrm configure property lone-boot=serve  # it's a pair",
    ],
)
def test_pasted_commands_and_trailing_comments_mean_the_plain_line(tmp_path: Path, text: str) -> None:
    cluster = initialised(tmp_path)
    assert cluster.apply(f"{ADDRESS}script service unit=nginx\n")[0]
    assert cluster.apply(f"{ADDRESS}{text}\n")[:2] == (True, UNCHANGED)


def test_hash_in_a_rule_or_in_quotes_is_no_comment(tmp_path: Path) -> None:
    cluster = initialised(tmp_path)
    rule = "location home ha-vip \\\n rule 50: \\\n #uname eq test-node-1 # where the backup is"
    assert cluster.apply(f"{ADDRESS}{rule}\nscript followed-ip id=web check='test a # b' # why\n")[0]
    assert "#uname eq test-node-1" in cluster.shown()
    assert 'check="test a # b"' in cluster.shown()


@pytest.mark.parametrize("script", ["service unit=nginx", "nginx id=x", "haproxy id=x runs=everywhere"])
def test_line_sets_the_interval_and_the_timeouts(tmp_path: Path, script: str) -> None:
    cluster = initialised(tmp_path)
    assert cluster.apply(f"{ADDRESS}script {script} interval=7s timeout=3min\n")[0]
    assert "op monitor interval=7s timeout=3min" in cluster.shown()
    assert "op start timeout=3min" in cluster.shown()


@pytest.mark.parametrize("is_above", [False, True])
def test_primitive_beside_a_line_changes_only_what_it_states(tmp_path: Path, is_above: bool) -> None:
    cluster = initialised(tmp_path)
    lines = [
        ADDRESS,
        "script service unit=nginx\n",
        "primitive nginx systemd:nginx op monitor interval=9s meta failure-timeout=1h\n",
        "primitive ha-vip IPaddr2 op monitor interval=3s\n",
    ]
    text = "".join(reversed(lines) if is_above else lines)
    assert cluster.apply(text)[0]
    shown = cluster.shown()
    assert re.findall(r"op monitor .*s", shown) == ["op monitor interval=3s timeout=20s", "op monitor interval=9s timeout=100s"]
    assert "meta migration-threshold=3 failure-timeout=1h" in shown
    assert "group g-nginx ha-vip nginx" in shown
    assert cluster.apply(text)[:2] == (True, UNCHANGED)


@pytest.mark.parametrize(
    ("stated", "monitors"),
    [
        ("timeout=90s", ["interval=10s timeout=90s", "role=Promoted interval=5s timeout=60s"]),
        ("role=Master interval=2s", ["interval=10s timeout=60s", "role=Master interval=2s timeout=60s"]),
        ("role=Unpromoted timeout=90s", ["interval=10s timeout=90s role=Unpromoted", "role=Promoted interval=5s timeout=60s"]),
    ],
)
def test_amended_monitor_keeps_its_interval_and_is_found_by_any_name_of_its_role(stated: str, monitors: list[str]) -> None:
    own = "op monitor interval=10s timeout=60s op monitor role=Promoted interval=5s timeout=60s"
    made, amendment = parse_text(
        f"primitive db Dummy {own}\nprimitive db Dummy op monitor {stated}", "", lambda _type: ["heartbeat"]
    )
    found = [dict(op.items()) for op in amended(made, amendment).element.iter("op")]
    assert found == [{"name": "monitor", **dict(word.split("=") for word in each.split())} for each in monitors]


@pytest.mark.parametrize(
    ("command", "effect", "undo"),
    [
        ("resource stop nginx", "nginx is stopped", "resource start nginx"),
        ("resource ban ha-vip test-node-2", "ha-vip is banned from test-node-2", "resource clear ha-vip"),
        ("resource unmanage nginx", "nginx is unmanaged", "resource manage nginx"),
        ("resource maintenance nginx on", "nginx is in maintenance", "resource maintenance nginx off"),
        ("node standby test-node-2", "test-node-2 is in standby", "node online test-node-2"),
        ("node maintenance test-node-2", "test-node-2 is in maintenance", "node ready test-node-2"),
        ("maintenance on", "the cluster is in maintenance", "maintenance off"),
    ],
)
def test_apply_names_a_command_in_force_until_it_is_undone(tmp_path: Path, command: str, effect: str, undo: str) -> None:
    cluster, text = initialised(tmp_path), f"{ADDRESS}script service unit=nginx\n"
    assert cluster.apply(text)[0]
    assert cluster.run(*command.split())[0]
    named = f"INFO: by hand, and still in force: {effect} (to undo it: crm {undo})\n"
    assert cluster.apply(text, "--check") == (True, UNCHANGED, named)
    assert cluster.run(*undo.split())[0]
    assert cluster.apply(text) == (True, UNCHANGED, "")


@pytest.mark.parametrize(
    "check", ["127.0.0.1/", "localhost:8080/health", "127.0.0.1", "[::1]/", "www.example.org/ok", "www.example.org"]
)
def test_url_without_a_scheme_is_applied_with_a_warning(tmp_path: Path, check: str) -> None:
    is_good, _, errors = initialised(tmp_path).apply(f"{ADDRESS}script followed-ip id=web check={check}\n")
    assert is_good
    assert f"write check=http://{check}" in errors


@pytest.mark.parametrize(
    ("check", "meant"), [(":8080", "127.0.0.1:8080"), ("80", "127.0.0.1:80"), ("db:mysql", "db:PORT"), ("db:99999", "db:PORT")]
)
def test_faulty_host_and_port_is_applied_with_a_warning(tmp_path: Path, check: str, meant: str) -> None:
    is_good, _, errors = initialised(tmp_path).apply(f"{ADDRESS}script followed-ip id=web check={check}\n")
    assert is_good
    assert f"write check={meant}" in errors


@pytest.mark.parametrize("check", ["127.0.0.1:80", "[::1]:80", "/usr/bin/true", "./probe", "bin/probe", "http://127.0.0.1/"])
def test_valid_check_has_no_warning(tmp_path: Path, check: str) -> None:
    assert "WARNING" not in initialised(tmp_path).apply(f"{ADDRESS}script followed-ip id=web check={check}\n")[2]


def test_long_timeout_of_a_check_raises_those_of_its_operations(tmp_path: Path) -> None:
    cluster = initialised(tmp_path)
    is_good, _, errors = cluster.apply(f"{ADDRESS}script followed-ip id=web check=/bin/true timeout=30s\n")
    assert (is_good, "WARNING" in errors) == (True, False)
    assert "op monitor interval=2s timeout=35s" in cluster.shown()
    assert "op start timeout=35s" in cluster.shown()


def test_own_check_with_a_longer_timeout_than_its_monitor_is_applied_with_a_warning(tmp_path: Path) -> None:
    text = f"{ADDRESS}primitive ok ocf:standfast:check params check=/bin/true timeout=30s op monitor interval=2s timeout=20s\n"
    is_good, _, errors = initialised(tmp_path).apply(text)
    assert is_good
    assert "op monitor timeout=35s" in errors


def test_ban_of_an_address_can_be_cleared_after_a_script_has_put_it_into_a_group(tmp_path: Path) -> None:
    cluster = initialised(tmp_path)
    for line in ("resource ban ha-vip test-node-2", "script run nginx id=x", "resource clear ha-vip"):
        assert cluster.run(*line.split())[0]
    assert "cli-ban" not in cluster.shown()
