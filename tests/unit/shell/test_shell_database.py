"""`crm database`, and what `crm doctor` says about a database. The real scheduler places the servers, and no agent fails."""

from __future__ import annotations

import contextlib
import errno
import getpass
import os
import re
import shutil
import signal
from collections.abc import Callable, Generator, Mapping
from copy import deepcopy
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.api_message import ApiMessage
from standfast.base.cluster_status import ObservedClusterState
from standfast.base.configuration_reader import LocalTime
from standfast.base.database_reports import REPORT_PREFIX, ServerReport, State, encode_report
from standfast.base.report import Refused, error
from standfast.cib.cib_document import Cib
from standfast.cib.data_copies import DECLARED_SOURCE_ATTRIBUTE, DataCopies, NamedCopies
from standfast.cib.database_facts import database_facts
from standfast.diagnosis.explain import suggested_changes
from standfast.diagnosis.explain.explain_resource import SchedulerInput
from standfast.diagnosis.explain.what_if import simulate_until_settled
from standfast.diagnosis.findings.checks import find_problems
from standfast.diagnosis.findings.facts import Facts
from standfast.host.database_health import Health
from standfast.host.database_settings import Correction
from standfast.scheduler.old_data import guarded_resources
from standfast.scheduler.plan import cluster_status_from_cib, compute_plan
from standfast.scheduler.simulate import simulate_graph_execution
from standfast.shell.databases import (
    credentials,
    data_folders,
    first_primary,
    mariadb_copy,
    new_source,
    rebuild,
    replica_check,
    secure_sql,
    status_report,
    switchover,
)
from standfast.shell.databases.data_folders import NewFolders
from standfast.shell.databases.database_status import Database, read_status, require_database
from standfast.shell.databases.peer_requests import Answer, CheckHost, Peer
from standfast.shell.databases.server_description import Description
from standfast.shell.databases.server_host import CopyProgress, Login, Survey
from standfast.shell.databases.settings_files import Settings, read_files, replace_file
from standfast.shell.databases.undo import Undo
from standfast.shell.hosts.secret_checks import unprotected_databases
from standfast.shell.levels import corosync as level_corosync
from standfast.tools.exporter import database_metrics
from tests.unit.config.witness_conf import PAIR, conf_with_witness
from tests.unit.shell.shell_rig import NOW_S, FakeManager, Shell

ONE, TWO = "test-node-1", "test-node-2"
"""The commands are typed on ONE."""
SCRIPT = ("postgresql", "id=pg", f"nodes={ONE} {TWO}", "ip=192.0.2.10")
LOCKED = "My data may be inconsistent. You have to remove /var/lib/postgresql/tmp/PGSQL.lock file to force start."


class SchedulingManager(FakeManager):
    """After each change, the cluster settles at once. As the agent does, a primary rates its running replica as in sync."""

    def __init__(self) -> None:
        super().__init__()
        self.is_replicating = True

    def question(self) -> SchedulerInput:
        return SchedulerInput(deepcopy(self.cib.root), NOW_S)

    def situation(self) -> ObservedClusterState:
        return cluster_status_from_cib(self.question().root, NOW_S)

    def verb_status(self, request: ApiMessage) -> ApiMessage:
        return super().verb_status(request) | {"databases": database_facts(self.cib.root)}

    def verb_cib_apply(self, request: ApiMessage) -> ApiMessage:
        reply = super().verb_cib_apply(request)
        for pair in self.cib.root.xpath("//nvpair[@name=$name]", name=DECLARED_SOURCE_ATTRIBUTE):
            pair.getparent().remove(pair)
        self.settle()
        return reply

    def store(self, root: etree._Element) -> None:
        root.attrib.update({"have-quorum": "1", "dc-uuid": "2886729738"})
        self.cib = Cib.parse(etree.tostring(root), "test")

    def rate(self, node: str, score: str, status: str) -> None:
        root = deepcopy(self.cib.root)
        suggested_changes.set_node_attribute(node, "master-pg", score)(root)
        suggested_changes.set_node_attribute(node, "pg-data-status", status)(root)
        self.store(root)

    def settle(self) -> None:
        self.store(deepcopy(self.cib.root))
        self.store(simulate_until_settled(self.question(), self.question().root)[1])
        if self.is_replicating and "Promoted" in self.roles().values():
            for node, role in self.roles().items():
                self.rate(node, *(("1000", "LATEST") if role == "Promoted" else ("100", "STREAMING|SYNC")))

    def report(self, node: str, report: ServerReport) -> None:
        root = deepcopy(self.cib.root)
        values = etree.SubElement(root.find(f"status/node_state[@uname='{node}']"), "transient_attributes", id=f"{node}-t")
        pair = {"id": f"{node}-report", "name": f"{REPORT_PREFIX}pg", "value": encode_report(report)}
        etree.SubElement(etree.SubElement(values, "instance_attributes", id=f"{node}-i"), "nvpair", pair)
        self.store(root)

    def roles(self) -> dict[str, str]:
        return {node: each.role for top in self.situation().resources for each in top.children for node in each.nodes}

    def constraints(self) -> list[str]:
        return [each.get("id", "") for each in self.cib.root.iterfind("configuration/constraints/rsc_location")]

    def advice(self) -> str:
        status = self.verb_status({})
        return "\n".join(each.as_one_line() for each in find_problems(Facts(status, fetch_cib=lambda: self.question().root)))  # type: ignore[arg-type]


class Host:
    """A LocalServer and a ServerHost whose data is one file. `during_copy` runs after the copy's first step."""

    secret_parameter, port, receives_on_port, ignored_prefix = "primary_conninfo_opt", 5432, False, ".ignored"

    def __init__(self, folder: Path) -> None:
        self.data, self.user = folder / "data/main", getpass.getuser()
        self.data.mkdir(parents=True)
        (self.data / "rows").write_text("old")
        self.settings = folder / "server.conf"
        self.settings.write_text("own")
        self.total_bytes = 100
        self.during_copy: Callable[[], None] = lambda: None
        self.found = Survey("PostgreSQL", {"pgport": "5433"}, (), needs_restart=True)
        self.primary = Description("15")
        self.failing, self.failure = "", Refused(error("database.program", "the step failed"))
        self.steps: list[str] = []

    def _step(self, name: str) -> None:
        self.steps.append(name)
        if name == self.failing:
            self.failing = ""
            raise self.failure

    def answer(self) -> Answer:
        return Answer(self.primary)

    def describe(self) -> Description:
        return self.primary

    def data_bytes(self) -> Mapping[str, int]:
        return self.primary.data_bytes

    def check(self, request: CheckHost) -> Answer:
        """Answer as the other host would."""
        try:
            replica_check.refuse_unfit_host(self, request.primary, request.primary_node)
        except Refused as refused:
            return Answer(refusal=refused.reports[0][2:5])
        return Answer()

    def is_running(self) -> bool:
        return True

    def survey(self, _login: Login) -> Survey:
        return self.found

    def secret(self, login: Login) -> str:
        return login.password

    def correct_settings(self, _survey: Survey, _login: Login, undo: Undo) -> None:
        replace_file(self.settings, b"corrected", undo)
        self._step("settings")

    def await_unit(self) -> None:
        pass

    def stop(self) -> None:
        self._step("stop")

    def start(self) -> None:
        self._step(f"start with {self.settings.read_text()}")

    def create_login(self, _login: Login, _undo: Undo) -> None:
        self._step("login")

    def check_result(self, _login: Login) -> None:
        self._step("check")

    def hand_over(self, _undo: Undo) -> None:
        self._step("hand over")

    def installed_version(self) -> str:
        return "15"

    def rival(self) -> str:
        return ""

    def release_server(self, _undo: Undo) -> None:
        self._step("release")

    def write_own_settings(self, _primary: Description, _undo: Undo) -> None:
        self._step("own settings")

    def copy_warnings(self, _primary: Description) -> list[str]:
        return []

    def copy(self, primary: Peer, _description: Description, folders: NewFolders) -> Generator[CopyProgress]:
        yield CopyProgress(0, self.total_bytes)
        self.during_copy()
        (folders.new(self.data) / "rows").write_text(f"from {primary.address}")

    def finish_copy(self, _description: Description, _old_data: Path) -> None:
        self._step("finish")

    def folders(self) -> dict[str, str]:
        return {path.name.partition("-2")[0]: (path / "rows").read_text() for path in self.data.parent.iterdir()}


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Host:
    made = Host(tmp_path)
    monkeypatch.setattr(first_primary, "require_root", lambda: None)
    monkeypatch.setattr(first_primary, "local_server", lambda *_: made)
    monkeypatch.setattr(first_primary, "addresses_of", lambda _: ["192.0.2.2"])
    monkeypatch.setattr(credentials, "store_secrets", lambda *_: None)
    monkeypatch.setattr(replica_check, "host_with", lambda *_, **__: made)
    monkeypatch.setattr(replica_check, "ask_nodes", lambda _, __, nodes, request: dict.fromkeys(nodes, made.check(request)))
    monkeypatch.setattr(rebuild, "server_host", lambda *_: made)
    monkeypatch.setattr(Peer, "ask", lambda *_: made.answer())
    for module in (first_primary, rebuild):
        monkeypatch.setattr(module, "own_addresses", lambda *_: ("192.0.2.1",))
    return made


def empty_cluster() -> tuple[Shell, SchedulingManager]:
    manager = SchedulingManager()
    shell = Shell(manager, is_forced=True)
    assert shell.run("configure", "property", "stonith-enabled=false")[0]
    return shell, manager


def pair(primary: str = TWO, *more: str) -> tuple[Shell, SchedulingManager]:
    shell, manager = empty_cluster()
    manager.rate(primary, "1000", "LATEST")
    assert shell.run("script", "run", *SCRIPT, *more)[0]
    assert manager.advice() == ""
    return Shell(manager), manager


pytestmark = pytest.mark.slow


def test_init_keeps_the_other_node_banned_and_doctor_asks_for_its_copy(host: Host) -> None:
    shell, manager = empty_cluster()
    manager.rate(ONE, "1000", "")
    manager.rate(TWO, "2000", "")
    is_good, printed, said = shell.run("database", "init", *SCRIPT)
    assert is_good, said
    assert printed.endswith(f"Next, on {TWO}: crm database rebuild pg\n")
    assert (manager.roles(), host.steps) == (
        {ONE: "Promoted"},
        ["settings", "stop", "start with corrected", "login", "check", "hand over"],
    )
    shown = shell.run("configure", "show", "pg")[1]
    assert "pgport=5433" in shown
    assert 'primary_conninfo_opt="lrm://"' in shown
    assert manager.advice() == f"{TWO} has no copy of pg yet (log in to {TWO}, then: crm database rebuild pg)"
    assert "pg is configured already" in shell.run("database", "init", *SCRIPT)[2]


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (("ip=300.1.1.1",), "300.1.1.1"),
        (("ip=192.0.2.10", f"nodes={TWO}"), f"{ONE} is not in nodes="),
        (("ip=192.0.2.10", "password=it's"), "the password may only have"),
        (("ip=192.0.2.10", "app=shop"), "clients= needs one address or network"),
        (("ip=192.0.2.10", "app=shop", "clients=fe80::1%all trust"), "clients= needs one address or network"),
        (("ip=192.0.2.10", "app=a;b", "clients=192.0.2.0/24"), "app= needs a name"),
        (("ip=192.0.2.10", "app=shop", "user=shop", "clients=192.0.2.0/24"), "app= needs another name"),
        (("ip=192.0.2.10", "mdoe=async"), "has no parameter mdoe"),
    ],
)
def test_init_with_a_wrong_parameter_changes_nothing(host: Host, words: tuple[str, ...], reason: str) -> None:
    shell, manager = empty_cluster()
    is_good, _, said = shell.run("database", "init", "postgresql", *words)
    assert (is_good, host.steps, manager.primitives()) == (False, [], {})
    assert reason in said


@pytest.mark.parametrize(
    ("conf", "policy", "warning"),
    [
        pytest.param(PAIR, "stop", "there is no third vote", id="plain pair"),
        pytest.param(conf_with_witness(), "ignore", "no-quorum-policy is ignore", id="other services ignore the witness"),
        pytest.param(conf_with_witness(), "stop", "", id="as in the guide"),
    ],
)
def test_init_warns_if_both_sides_of_a_split_would_acknowledge_writes(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, conf: str, policy: str, warning: str
) -> None:
    (tmp_path / "corosync.conf").write_text(conf)
    monkeypatch.setattr(level_corosync, "CONFIG_FILE", str(tmp_path / "corosync.conf"))
    shell, manager = empty_cluster()
    assert shell.run("configure", "property", f"no-quorum-policy={policy}")[0]
    manager.rate(ONE, "1000", "")
    is_good, _, said = shell.run("database", "init", *SCRIPT)
    assert (is_good, warning in said, "split" in said) == (True, True, bool(warning)), said


@pytest.mark.not_repeated("restricted", "apply refuses a user who cannot see the whole configuration")
def test_apply_of_the_scripts_line_keeps_what_init_has_learned_from_the_server(host: Host, tmp_path: Path) -> None:
    host.found = host.found._replace(parameters={"pgport": "5433", "pgdata": "/srv", "repuser": "standfast_replication"})
    shell, manager = empty_cluster()
    manager.rate(ONE, "1000", "")
    assert shell.run("database", "init", *SCRIPT)[0]
    before = shell.run("configure", "show", "pg")[1]
    (tmp_path / "cluster.crm").write_text(f'script postgresql id=pg nodes="{ONE} {TWO}" ip=192.0.2.10\n')
    is_good, printed, said = shell.run("configure", "apply", str(tmp_path / "cluster.crm"), "--yes")
    assert is_good, said
    assert sorted(shell.run("configure", "show", "pg")[1].split()) == sorted(before.split())
    assert "pg keeps pgdata=/srv" in printed + said
    assert "pg-awaits-copy-on-test-node-2" in manager.constraints()


def test_init_of_mariadb_is_not_taken_for_a_hand_written_resource_without_a_lag_check(host: Host) -> None:
    host.secret_parameter, host.found = "replication_passwd", host.found._replace(parameters={})
    shell, manager = empty_cluster()
    manager.rate(ONE, "1000", "")
    is_good, _, said = shell.run("database", "init", "mariadb", *SCRIPT[1:], "--yes")
    assert is_good, said
    assert "eligible" not in said


def test_init_does_not_restart_a_server_that_needs_no_restart(host: Host) -> None:
    host.found = host.found._replace(needs_restart=False)
    shell, manager = empty_cluster()
    manager.rate(ONE, "1000", "")
    assert shell.run("database", "init", *SCRIPT)[0]
    assert "stop" not in host.steps


@pytest.mark.parametrize("is_interrupted", [False, True])
@pytest.mark.parametrize("step", ["settings", "stop", "start with corrected", "login", "check", "hand over"])
def test_init_that_fails_or_is_interrupted_leaves_the_server_running_as_it_was(
    host: Host, step: str, is_interrupted: bool
) -> None:
    host.failing, host.failure = step, KeyboardInterrupt() if is_interrupted else host.failure
    shell, manager = empty_cluster()
    with contextlib.suppress(KeyboardInterrupt):
        assert not shell.run("database", "init", *SCRIPT)[0]
    assert (host.settings.read_text(), manager.primitives()) == ("own", {})
    assert host.steps[-1] == ("settings" if step == "settings" else "start with own")


def test_signal_during_the_restart_takes_effect_only_when_the_server_runs(host: Host) -> None:
    stop, signals = host.stop, [signal.SIGTERM]
    host.stop = lambda: (stop(), signals and signal.raise_signal(signals.pop()))
    shell, manager = empty_cluster()
    with contextlib.suppress(KeyboardInterrupt):
        shell.run("database", "init", *SCRIPT)
    assert (host.steps, manager.primitives()) == (["settings", "stop", "start with corrected", "stop", "start with own"], {})


def test_init_that_the_cluster_does_not_take_over_is_taken_out_of_the_configuration(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(first_primary, "TAKEOVER_TIMEOUT_S", 0)
    shell, _ = empty_cluster()
    assert "has not taken over" in shell.run("database", "init", *SCRIPT)[2]
    assert "pg" not in shell.run("configure", "show")[1]
    assert host.steps[-1] == "start with own"


def test_unlogged_tables_are_listed_and_need_a_consent_of_their_own(host: Host) -> None:
    host.found = host.found._replace(volatile_kind="UNLOGGED", volatile_tables=("shop.public.carts",))
    shell, manager = empty_cluster()
    manager.rate(ONE, "1000", "")
    is_good, _, said = shell.run("database", "init", *SCRIPT, "--yes")
    assert (is_good, host.steps, manager.primitives()) == (False, [], {})
    assert "shop.public.carts" in said
    assert shell.run("database", "init", *SCRIPT, "volatile-tables=lose")[0]


UNFIT_PRIMARIES = [
    (Description("17"), "runs version 17, but this host has 15"),
    (Description("15", "s390"), "has the architecture s390"),
    (Description("15", needed_files={"/nonexistent/postgis.control": "the extension postgis"}), "postgis is not installed"),
    (Description("15", locales=("xx_XX.UTF-8",)), "the locale xx_XX.UTF-8 is not installed"),
    (Description("15", data_bytes={"": 2**60}), "does not fit"),
]


@pytest.mark.parametrize(("primary", "reason"), UNFIT_PRIMARIES)
def test_init_with_a_copy_changes_nothing_if_the_replica_could_not_follow(host: Host, primary: Description, reason: str) -> None:
    host.primary = primary
    shell, manager = empty_cluster()
    manager.rate(ONE, "1000", "")
    is_good, _, said = shell.run("database", "init", *SCRIPT, "--copy")
    assert (is_good, host.steps, manager.primitives(), reason in said) == (False, [], {}, True)
    is_good, _, said = shell.run("database", "init", *SCRIPT)
    assert (is_good, reason in said) == (True, True)


def test_init_with_a_copy_changes_nothing_while_the_other_host_is_offline(host: Host) -> None:
    shell, manager = empty_cluster()
    root = manager.question().root
    root.find(f"status/node_state[@uname='{TWO}']").attrib.update({"in_ccm": "false", "crmd": "offline", "join": "down"})
    manager.store(root)
    assert f"{TWO} is offline" in shell.run("database", "init", *SCRIPT, "--copy")[2]
    assert host.steps == []


@pytest.mark.parametrize("kind", ["postgresql", "redis"])
@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (("node", "standby", ONE), "is in standby"),
        (("node", "maintenance", ONE), "is in maintenance"),
        (("configure", "property", "maintenance-mode=yes"), "the cluster is in maintenance"),
        (("configure", "property", "stop-all-resources=true"), "stop-all-resources is set"),
    ],
)
def test_init_is_refused_if_the_cluster_would_run_no_server(host: Host, kind: str, words: tuple[str, ...], reason: str) -> None:
    shell, manager = empty_cluster()
    assert shell.run(*words)[0]
    assert reason in shell.run("database", "init", kind, *SCRIPT[1:])[2]
    assert (host.steps, manager.primitives()) == ([], {})


def test_init_does_not_stop_a_server_whose_disk_is_full(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.found = host.found._replace(parameters={"pgdata": str(host.data)})
    usage = shutil.disk_usage(host.data)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage._replace(free=10**6))
    assert "is too full" in empty_cluster()[0].run("database", "init", *SCRIPT)[2]
    assert host.steps == []


@pytest.mark.parametrize(("primary", "reason"), UNFIT_PRIMARIES)
def test_replica_that_could_not_follow_is_refused_before_anything_changes(host: Host, primary: Description, reason: str) -> None:
    host.primary = primary
    shell, _ = pair()
    assert reason in shell.run("database", "rebuild", "--yes")[2]
    assert (host.steps, host.folders()) == ([], {"main": "old"})


@pytest.mark.parametrize("fails", [False, True])
def test_rebuild_brings_the_primarys_settings_and_keeps_the_old_ones(host: Host, fails: bool) -> None:
    host.settings.write_text("the primary's")
    host.primary = Description(
        "15", settings=Settings(read_files(host.user, [host.settings]), (f"{host.settings.parent}/*.conf",))
    )
    host.settings.write_text("own")
    host.settings.with_name("stray.conf").write_text("stray")
    host.failing = "own settings" if fails else ""
    shell, manager = pair()
    assert shell.run("resource", "param", "pg", "set", "repuser", "standfast_replication")[0]
    assert shell.run("database", "rebuild", "--yes")[0] != fails
    files = {path.name.partition("-2")[0]: path.read_text() for path in host.settings.parent.glob("*.conf*")}
    brought = {"server.conf": "the primary's", "server.conf.old": "own", "stray.conf.old": "stray"}
    assert files == ({"server.conf": "own", "stray.conf": "stray"} if fails else brought)
    assert manager.constraints() == ["pg-on-its-nodes"]


def test_rebuild_sets_the_old_data_aside_and_leaves_no_constraint(host: Host) -> None:
    shell, manager = pair()
    is_good, printed, said = shell.run("database", "rebuild", "--yes")
    assert is_good, said
    assert printed.endswith(f"{ONE} is a replica of pg, and could take over.\n")
    assert host.folders() == {"main": f"from {TWO}", "main.old": "old"}
    assert manager.constraints() == ["pg-on-its-nodes"]


def test_doctor_doubts_copies_from_an_earlier_release_until_the_replica_is_rebuilt(host: Host) -> None:
    shell, manager = pair()
    assert shell.run("node", "attribute", TWO, "set", "pg-unverified", "1")[0]
    assert "the servers of pg may differ" in manager.advice()
    assert f"crm node attribute {TWO} delete pg-unverified. Otherwise log in to {ONE}, then: crm database" in manager.advice()
    assert shell.run("database", "rebuild", "--yes")[0]
    assert manager.advice() == ""


@pytest.mark.parametrize("script", [SCRIPT, ("mariadb", "id=pg", "password=x", SCRIPT[-1]), ("redis", "id=pg", SCRIPT[-1])])
def test_database_of_a_script_is_guarded_even_in_a_cluster_from_pacemaker(script: tuple[str, ...]) -> None:
    shell, manager = empty_cluster()
    is_good, _, said = shell.run("script", "run", *script)
    assert is_good
    assert "old-data" not in said
    assert [each.id for each in guarded_resources(manager.cib.root, LocalTime(NOW_S))] == ["pg"]


def _fail_copy() -> None:
    raise Refused(error("database.program", "pg_basebackup failed"))


@pytest.mark.parametrize(
    "case", ["is the primary", "no healthy primary", "may lack", "does not fit", "failed", "add --yes", "maintenance"]
)
def test_rebuild_that_is_refused_or_fails_leaves_the_data_and_the_cluster_alone(host: Host, case: str) -> None:
    shell, manager = pair(ONE if case == "is the primary" else TWO)
    if case == "no healthy primary":
        assert shell.run("resource", "demote", "pg-clone")[0]
    elif case == "may lack":
        manager.rate(TWO, "1000", "DISCONNECT")
    elif case == "does not fit":
        host.total_bytes = shutil.disk_usage(host.data).total
    elif case == "failed":
        host.during_copy = _fail_copy
    elif case == "maintenance":
        assert shell.run("configure", "property", "maintenance-mode=true")[0]
    is_good, _, said = shell.run("database", "rebuild", *([] if case == "add --yes" else ["--yes"]))
    assert (is_good, host.folders(), manager.constraints()) == (False, {"main": "old"}, ["pg-on-its-nodes"])
    assert case in said


def test_rebuild_keeps_the_data_of_a_host_that_is_promoted_during_the_copy(host: Host) -> None:
    shell, manager = pair()
    host.during_copy = lambda: Shell(manager).run("node", "standby", TWO) and None  # type: ignore[assignment,return-value]
    assert "is the primary" in shell.run("database", "rebuild", "--yes")[2]
    assert (host.folders(), manager.roles()) == ({"main": "old"}, {ONE: "Promoted"})


@pytest.mark.parametrize("words", [(), ("pg",), (ONE,), ("pg-clone", ONE)])
def test_switchover_prints_three_lines_and_leaves_no_constraint(words: tuple[str, ...]) -> None:
    shell, manager = pair()
    assert shell.run("database", "switchover", *words, "--yes") == (
        True,
        f"{ONE} is the primary.\n{TWO} follows it, and could take over.\n",
        f"Moving the primary of pg from {TWO} to {ONE}\n",
    )
    assert (manager.roles(), manager.constraints()) == ({ONE: "Promoted", TWO: "Unpromoted"}, ["pg-on-its-nodes"])


def test_switchover_whose_target_is_lost_ends_at_once_and_names_the_primary(monkeypatch: pytest.MonkeyPatch) -> None:
    shell, manager = pair()

    def lose_target() -> None:
        root = manager.question().root
        root.find(f"status/node_state[@uname='{ONE}']").attrib.update({"in_ccm": "false", "crmd": "offline", "join": "down"})
        manager.store(root)

    monkeypatch.setattr(manager, "settle", lose_target)
    is_good, _, said = shell.run("database", "switchover", "--yes")
    assert (is_good, manager.constraints()) == (False, ["pg-on-its-nodes"])
    assert f"{ONE} was lost during the switchover: {TWO} is the primary" in said


def test_switchover_to_a_replica_that_is_not_in_sync_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(switchover, "SYNC_WAIT_S", 0)
    shell, manager = pair()
    manager.rate(ONE, "-INFINITY", "DISCONNECT")
    assert "no replica of pg is in sync" in shell.run("database", "switchover", "--yes")[2]
    assert manager.roles()[TWO] == "Promoted"
    assert manager.advice().endswith(f"if this persists, log in to {ONE}, then: crm database rebuild pg)")


def test_replica_that_the_cluster_does_not_list_as_current_is_not_in_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(switchover, "SYNC_WAIT_S", 0)
    shell, manager = pair()
    root = manager.question().root
    root.find("status").append(etree.fromstring(DataCopies({"pg": NamedCopies((TWO,), TWO)}).xml()))
    manager.store(root)
    assert "no replica of pg is in sync" in shell.run("database", "switchover", "--yes")[2]


@pytest.mark.parametrize(("score", "reason"), [("inf", "keep it where it is"), ("5000", "would move it back at once")])
def test_switchover_against_a_constraint_is_refused(score: str, reason: str) -> None:
    shell, manager = pair()
    assert shell.run("configure", "location", "home", "pg-clone", "role=Promoted", f"{score}:", TWO)[0]
    assert reason in shell.run("database", "switchover", "--yes")[2]
    assert manager.roles()[TWO] == "Promoted"


def test_address_for_reading_follows_a_replica_that_keeps_up_and_otherwise_the_primary() -> None:
    shell, manager = pair(TWO, "read-ip=192.0.2.11")

    def holders() -> tuple[str, ...]:
        manager.settle()
        return next(each.nodes for each in manager.situation().resources if each.id == "pg-read-ip")

    assert holders() == (ONE,)
    assert shell.run("database", "switchover", "--yes")[0]
    assert holders() == (TWO,)
    manager.is_replicating = False
    manager.rate(TWO, "-INFINITY", "DISCONNECT")
    assert holders() == (ONE,)


def test_status_and_the_exporter_say_whether_a_replica_could_take_over(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(status_report, "_examine", lambda *_: {})
    shell, manager = pair()

    def roles() -> dict[str, str]:
        return {each.labels["node"]: each.labels["role"] for each in database_metrics(manager.verb_status({}))[1].samples}

    is_good, printed, _ = shell.run("database", "status")
    assert is_good
    assert printed.splitlines() == [
        "pg: a failover now would lose no acknowledged write",
        "  NODE         ROLE",
        f"  {ONE}  replica, in sync",
        f"  {TWO}  primary",
    ]
    assert roles() == {ONE: "in-sync", TWO: "primary"}
    manager.rate(ONE, "-INFINITY", "DISCONNECT")
    is_good, printed, _ = shell.run("database", "status")
    assert (is_good, "no failover is possible now" in printed, roles()[ONE]) == (False, True, "behind")


def test_exporter_has_the_lag_the_pending_restarts_and_the_outlook_that_status_shows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(status_report, "_examine", lambda *_: {})
    shell, manager = pair()
    manager.report(ONE, ServerReport(State.IN_SYNC, source=TWO, lag_s=20, awaits_restart=("max_connections", "port")))
    manager.report(TWO, ServerReport(State.GUARDED, unsafe_settings=("fsync",)))
    assert shell.run("database", "status")[1].splitlines() == [
        "pg: a failover now could lose acknowledged writes, because of a setting",
        "  NODE         ROLE              LAG   A RESTART WOULD APPLY",
        f"  {ONE}  replica, in sync  20 s  max_connections, port",
        f"  {TWO}  primary",
    ]
    families = database_metrics(manager.verb_status({}))
    assert {each.name: {tuple(one.labels.values())[1:]: one.value for one in each.samples} for each in families} == {
        "standfast_database_failover": {("unsafe-setting",): 1},
        "standfast_database_server": {(ONE, "in-sync"): 1, (TWO, "primary"): 1},
        "standfast_database_lag_seconds": {(ONE,): 20},
        "standfast_database_pending_restart": {(ONE,): 2, (TWO,): 0},
    }


def test_status_names_a_setting_that_loses_writes_and_files_that_differ(monkeypatch: pytest.MonkeyPatch) -> None:
    local = Correction("synchronous_commit", "on", "commits do not wait", loses_writes=True)
    answers = {
        ONE: Answer(health=Health("15.1", 47, ("max_connections",)), digests={"/pg_hba.conf": "a"}),
        TWO: Answer(health=Health("15.1", dangers=(local,)), digests={"/pg_hba.conf": "b"}),
    }
    monkeypatch.setattr(status_report, "_examine", lambda *_: answers)
    shell, _ = pair(TWO, "user=standfast_replication")
    _, printed, said = shell.run("database", "status")
    assert "could lose acknowledged writes" in printed
    assert "47 s  15.1     max_connections" in printed
    assert f"on {TWO}, set synchronous_commit = on" in said
    assert "another /pg_hba.conf" in said


def test_doctor_asks_to_secure_a_pair_that_an_earlier_init_has_made_and_no_other() -> None:
    def remedies(*more: str) -> list[str]:
        return [each.remedy for each in unprotected_databases(pair(TWO, *more)[0].session.cluster.configuration())]

    assert remedies("user=standfast_replication") == ["on the host of its primary, run: crm database secure pg"]
    assert remedies("user=repl") == []


@pytest.mark.parametrize("node", [ONE, TWO])
def test_old_failure_does_not_look_new_when_the_servers_stop(node: str) -> None:
    shell, manager = pair()
    root = manager.question().root
    (monitor,) = root.xpath(f"//node_state[@uname='{node}']//lrm_resource[@id='pg']/*[@interval!='0']")
    monitor.addprevious(failure := deepcopy(monitor))
    failure.attrib.update({"id": "pg_last_failure_0", "call-id": "0", "rc-code": "7", "transition-magic": ""})
    manager.store(root)
    database = require_database(shell.session.cluster.configuration(), "pg")
    before = read_status(shell.session, database).failures
    assert shell.run("resource", "stop", "pg-clone")[0]
    assert len(before) == 1
    assert read_status(shell.session, database).failures == before


def test_status_of_a_database_with_several_primaries_is_read() -> None:
    """`crm database init`, `rebuild` and `secure` follow the servers of Galera in this way."""
    shell, _ = pair()
    database = require_database(shell.session.cluster.configuration(), "pg")
    assert shell.run("resource", "meta", "pg-clone", "set", "promoted-max", "2")[0]
    assert read_status(shell.session, database).running == {ONE, TWO}


def test_source_is_refused_while_the_cluster_may_run_the_database(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(new_source, "require_root", lambda: None)
    shell, _ = pair()
    assert "crm database stop pg" in shell.run("database", "source", "--yes")[2]


def stopped_pair(host: Host, monkeypatch: pytest.MonkeyPatch) -> tuple[Shell, SchedulingManager]:
    for name, value in {"require_root": None, "local_server": host, "next_user": "standfast_replication"}.items():
        monkeypatch.setattr(new_source, name, lambda *_, value=value: value)
    monkeypatch.setattr(new_source, "rebuild_others", lambda *_: True)
    shell, manager = pair(ONE)
    assert shell.run("resource", "stop", "pg-clone")[0]
    return shell, manager


def test_source_keeps_what_others_have_configured_during_the_recovery(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    shell, manager = stopped_pair(host, monkeypatch)
    host.start_as_source = lambda: Shell(manager).run("resource", "ban", "pg-ip", TWO)
    is_good, _, said = shell.run("database", "source", "--yes")
    assert is_good, said
    assert f"cli-ban-pg-ip-on-{TWO}" in manager.constraints()


def test_source_starts_nothing_that_needs_the_database_before_it_has_a_primary(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    shell, manager = stopped_pair(host, monkeypatch)
    host.start_as_source, settle, seen = lambda: None, manager.settle, []

    def settle_and_look() -> None:
        settle()
        holders = next(each.nodes for each in manager.situation().resources if each.id == "pg-ip")
        seen.append((holders, manager.roles().get(ONE)))

    monkeypatch.setattr(manager, "settle", settle_and_look)
    assert shell.run("database", "source", "--yes")[0]
    assert {each for each in seen if each[0]} == {seen[-1]} == {((ONE,), "Promoted")}


def test_source_that_is_killed_at_any_moment_leaves_the_database_configured(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    shell, manager = stopped_pair(host, monkeypatch)
    host.start_as_source, settle, seen = lambda: None, manager.settle, []
    before = set(manager.primitives()), {each.get("id") for each in manager.cib.root.find("configuration/constraints")}

    def settle_and_look() -> None:
        settle()
        constraints = {each.get("id") for each in manager.cib.root.find("configuration/constraints")}
        seen.append((set(manager.primitives()), constraints - {f"pg-awaits-copy-on-{TWO}"}))

    monkeypatch.setattr(manager, "settle", settle_and_look)
    assert shell.run("database", "source", "--yes")[0]
    assert seen
    assert all(each == before for each in seen)


def test_secure_that_fails_gives_all_hosts_the_old_key_back(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    keys, certificates = ["old"], []
    host.describe, host.failing = Description, "login"
    for name, value in {"server_host": host, "local_server": host, "next_user": "other", "present_login": {}}.items():
        monkeypatch.setattr(secure_sql, name, lambda *_, value=value, **__: value)
    monkeypatch.setattr(secure_sql, "require_answers", lambda *_: certificates.append((TWO, keys[-1])) or {})
    monkeypatch.setattr(secure_sql, "install_certificate", lambda *_: certificates.append((ONE, keys[-1])))
    monkeypatch.setattr(secure_sql.secret_files, "read_secret", lambda *_: keys[-1])
    monkeypatch.setattr(credentials, "store_secrets", lambda _, __, values: keys.extend(values.values()))
    shell, _ = pair(ONE)
    assert shell.run("resource", "meta", "pg", "set", "replication-key", "lrm://")[0]
    assert "the step failed" in shell.run("database", "secure", "--yes")[2]
    assert (len(keys), certificates[-2:]) == (3, [(ONE, "old"), (TWO, "old")])


def test_postgresql_that_was_set_up_by_hand_is_rebuilt_in_a_cluster_without_a_key(host: Host) -> None:
    def refuse() -> Answer:
        raise Refused(error("database.no-key", "the nodes share no key"))

    host.answer = refuse
    assert pair()[0].run("database", "rebuild", "--yes")[0]
    assert host.folders() == {"main": f"from {TWO}", "main.old": "old"}


def test_signal_does_not_leave_the_old_user_with_the_new_password(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.found, host.describe = host.found._replace(parameters={"repuser": "standfast_replication"}), Description
    stand_ins = {"server_host": host, "local_server": host, "next_user": "standfast_replication", "require_answers": {}}
    for name, value in (stand_ins | {"present_login": {}}).items():
        monkeypatch.setattr(secure_sql, name, lambda *_, value=value, **__: value)
    monkeypatch.setattr(
        credentials, "store_secrets", lambda _, __, values: host.secret_parameter in values and signal.raise_signal(signal.SIGHUP)
    )
    shell, manager = pair(ONE)
    with pytest.raises(KeyboardInterrupt):
        shell.run("database", "secure", "--yes")
    assert "repuser=standfast_replication" in Shell(manager).run("configure", "show", "pg")[1]


def test_signal_does_not_leave_a_rebuild_with_neither_copy_in_place(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    move = data_folders._move
    monkeypatch.setattr(data_folders, "_move", lambda *given: (move(*given), signal.raise_signal(signal.SIGHUP)))
    with contextlib.suppress(KeyboardInterrupt):
        pair()[0].run("database", "rebuild", "--yes")
    assert (host.folders(), host.steps[-1]) == ({"main": f"from {TWO}", "main.old": "old"}, "finish")


@pytest.mark.parametrize("is_small", [True, False])
def test_rebuild_carries_old_data_off_a_mount_point_or_says_that_it_is_not_safe_there(
    host: Host, monkeypatch: pytest.MonkeyPatch, is_small: bool
) -> None:
    def rename(source: Path, target: Path) -> None:
        if target.name.startswith("main.old"):
            raise OSError(errno.EXDEV, "another disk")
        os.rename(source, target)

    monkeypatch.setattr(data_folders, "_is_mount_point", lambda _: True)
    monkeypatch.setattr(data_folders, "_is_in_memory", lambda _: False)
    monkeypatch.setattr(data_folders, "CARRIED_BYTES_MAX", 100 if is_small else 1)
    monkeypatch.setattr(Path, "rename", rename)
    printed = pair()[0].run("database", "rebuild", "--yes")[1]
    assert ("a rewind after a failover would delete it" in printed) != is_small
    assert Path(re.findall(r"The old data is in (\S+)\. ", printed)[0], "rows").read_text() == "old"
    assert len(list(host.data.iterdir())) == (1 if is_small else 2)


def test_upgraded_source_is_the_debian_cluster_of_the_same_name() -> None:
    database = Database("pg", "pg-clone", "pgsql", {"config": "/etc/postgresql/15/shop/postgresql.conf"})
    assert new_source.chosen_server(database, {"version": "17"})["config"] == "/etc/postgresql/17/shop/postgresql.conf"
    assert new_source.chosen_server(database, {"port": "5440"}) == {"port": "5440"}


def pair_with_a_locked_server() -> tuple[Shell, SchedulingManager]:
    shell, manager = pair()
    assert shell.run("node", "standby", ONE)[0]
    root = manager.question().root
    suggested_changes.set_node_attribute(ONE, "standby", "false")(root)
    graph = compute_plan(SchedulerInput(root, NOW_S).unpack()).graph
    root = simulate_graph_execution(root, graph, NOW_S, failing=[f"pg_start_0@{ONE}=1"]).cib
    for entry in root.iterfind(".//lrm_rsc_op[@rc-code='1']"):
        entry.set("exit-reason", LOCKED)
    manager.store(root)
    manager.settle()
    return shell, manager


def test_lost_primary_that_returns_without_its_successor_waits_until_its_old_data_is_accepted() -> None:
    shell, manager = pair_with_a_locked_server()
    assert shell.run("node", "standby", TWO)[0]
    root = manager.question().root
    root.find("status").append(etree.fromstring(DataCopies({"pg": NamedCopies((TWO,), TWO)}).xml()))
    manager.store(root)
    assert f"whatever was written without {ONE}: crm node accept-old-data {ONE}" in manager.advice()
    assert "cleanup" not in manager.advice()

    cleanups: list[ApiMessage] = []
    manager.verb_resource_cleanup = lambda request: cleanups.append(request) or {}  # type: ignore[method-assign]
    is_good, _, said = shell.run("node", "accept-old-data", ONE, "--yes")
    assert is_good, said
    assert [(each["resource"], each["node"]) for each in cleanups] == [("pg", ONE)]


def test_doctor_names_the_rebuild_for_a_lost_primary_that_the_agent_refuses_to_start() -> None:
    _, manager = pair_with_a_locked_server()
    assert f"copy the data again. Log in to {ONE}, which was the primary, then: crm database rebuild pg" in manager.advice()
    assert "cleanup" not in manager.advice()


@pytest.mark.parametrize("score", ["", "-INFINITY"])
def test_database_without_a_primary_is_starting_unless_its_data_is_known_to_be_old(score: str) -> None:
    shell, manager = empty_cluster()
    for node in (ONE, TWO) if score else ():
        manager.rate(node, score, "")
    assert shell.run("script", "run", *SCRIPT)[0]
    assert "pg is starting" in manager.advice()
    assert not any(words in manager.advice() for words in ("status-attr", "does not trust", "promoted elsewhere"))

    manager.rate(ONE, "-INFINITY", "DISCONNECT")
    manager.rate(TWO, "-INFINITY", "LATEST")
    assert shell.run("node", "standby", TWO)[0]
    assert f"pg on {ONE} may lack writes that {TWO} has acknowledged" in manager.advice()


def test_copy_of_mariadb_gets_the_history_that_the_primary_had_at_its_position() -> None:
    assert mariadb_copy.history_until("0-2-150", "0-1-100,0-2-170") == "0-1-100,0-2-150"
    assert mariadb_copy.history_until("0-1-100", "0-1-100,0-2-170") == "0-1-100"
    assert mariadb_copy.history_until("", "0-1-3") == ""
