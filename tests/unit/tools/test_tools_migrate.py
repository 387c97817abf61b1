"""Tests the findings of `standfast migrate --check`, and the migration steps on fake cluster stacks."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.report import Refused, Severity
from standfast.config.parse_corosync_conf import parse_config
from standfast.config.service_defaults import SbdSettings
from standfast.diagnosis import migration_state as state
from standfast.diagnosis.migration_check import (
    MigrationCheckInput,
    check_downgrade,
    check_migration_to_pacemaker,
    check_migration_to_standfast,
)
from standfast.engine.view_numbers import encode_view_number_file
from standfast.tools.migrate import command, downgrade, move, stacks
from standfast.tools.migrate.stacks import ClusterStack

NOW_S = 1_787_480_000
NODES = "".join(f"node {{\nname: node{n}\nnodeid: {n}\nring0_addr: 192.0.2.{n}\n}}\n" for n in (1, 2))
PROBE = """<lrm id="{0}"><lrm_resources><lrm_resource id="web" class="ocf" provider="heartbeat" type="Dummy">
<lrm_rsc_op id="web_last_0" operation_key="web_monitor_0" operation="monitor" call-id="2" rc-code="{1}" op-status="0" interval="0"
 transition-key="1:1:7:u" transition-magic="0:{1};1:1:7:u" op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/>
</lrm_resource></lrm_resources></lrm>"""
PINGD = """<transient_attributes id="1"><instance_attributes id="status-1"><nvpair id="pingd" name="pingd" value="1"/>
<nvpair id="shutdown" name="shutdown" value="0"/></instance_attributes></transient_attributes>"""
NEEDS_PINGD = """<rsc_location id="gw" rsc="web"><rule id="gw-rule" score="-INFINITY">
<expression id="gw-test" attribute="pingd" operation="not_defined"/></rule></rsc_location>"""


def running_cib(resources: str = "", constraints: str = NEEDS_PINGD, second: str = "online") -> etree._Element:
    """Return a cluster in which web runs on node1, which alone has the attribute pingd."""
    member = 'join="member" expected="member" in_ccm="true"'
    return etree.fromstring(f"""<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="5" num_updates="0"
admin_epoch="0" have-quorum="1" dc-uuid="1"><configuration><crm_config><cluster_property_set id="cib-bootstrap-options">
<nvpair id="fencing" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="node1"/><node id="2" uname="node2"/></nodes>
<resources><primitive id="web" class="ocf" provider="heartbeat" type="Dummy"/>{resources}</resources>
<constraints>{constraints}</constraints></configuration><status>
<node_state id="1" uname="node1" crmd="online" {member}>{PROBE.format(1, 0)}{PINGD}</node_state>
<node_state id="2" uname="node2" crmd="{second}" {member}>{PROBE.format(2, 7)}</node_state></status></cib>""")


def facts(cib: etree._Element, totem: str = "token: 10000", more: str = "") -> MigrationCheckInput:
    conf = f"totem {{\nversion: 2\ncrypto_hash: sha256\n{totem}\n}}\nnodelist {{\n{NODES}}}\n{more}"
    return MigrationCheckInput(cib, parse_config(conf.encode(), "corosync.conf"), NOW_S, lambda *agent: agent[2] == "Dummy")


def codes(found: MigrationCheckInput, severity: Severity) -> list[str]:
    return [report.code for report in check_migration_to_standfast(found) if report.severity is severity]


def primitive(agent: str, **parameters: str) -> str:
    standard, *provider, agent_type = agent.split(":")
    pairs = "".join(f'<nvpair id="x-{name}" name="{name}" value="{value}"/>' for name, value in parameters.items())
    provided = f'provider="{provider[0]}"' if provider else ""
    return f"""<primitive id="x" class="{standard}" {provided} type="{agent_type}">
<instance_attributes id="x-parameters">{pairs}</instance_attributes></primitive>"""


def test_migration_check_gives_no_warnings_for_a_healthy_fully_configured_cluster() -> None:
    findings = check_migration_to_standfast(facts(running_cib()))
    assert {report.severity for report in findings} == {Severity.NOTICE}
    assert "after 15.375 s, not 22 s; a silence that Corosync rides out is still ridden out" in command.format_findings(findings)


@pytest.mark.parametrize(("engine", "errors"), [("embedded", ["migrate.link-local"]), ("corosync", [])])
def test_link_local_node_addresses_block_only_a_move_to_the_embedded_engine(engine: str, errors: list[str]) -> None:
    nodes = "".join(f"node {{\nnodeid: {number}\nname: n{number}\nring0_addr: FE80::{number}\n}}\n" for number in (1, 2))
    conf = f"totem {{\nversion: 2\n}}\nnodelist {{\n{nodes}}}\nstandfast {{\nengine: {engine}\n}}\n"
    assert codes(replace(facts(running_cib()), config=parse_config(conf)), Severity.ERROR) == errors


def test_migration_warns_of_faster_failure_detection_only_if_the_cluster_will_be_fast() -> None:
    assert codes(facts(running_cib(), totem=""), Severity.WARNING) == []
    assert codes(facts(running_cib(), totem="", more="standfast {\nsilence_floor_ms: 375\n}\n"), Severity.WARNING) == [
        "migrate.times"
    ]


@pytest.mark.parametrize(
    ("resource", "code"),
    [
        (primitive("ocf:pacemaker:controld"), "migrate.dlm"),
        (primitive("ocf:heartbeat:Filesystem", fstype="gfs2"), "migrate.dlm"),
        (primitive("stonith:external/ipmi"), "migrate.no-fence-agent"),
        (primitive("stonith:fence_absent"), "migrate.no-fence-agent"),
        (primitive("nagios:check_tcp"), "migrate.agent-class"),
        (primitive("systemd:my app"), "migrate.definition"),
        (primitive("ocf:heartbeat:IPaddr2", ip="192.0.2.9", lvs_support="true"), "migrate.address"),
    ],
)
def test_unsupported_resource_blocks_the_migration(resource: str, code: str) -> None:
    assert codes(facts(running_cib(resource)), Severity.ERROR) == [code]


def test_migration_accepts_unsupported_ipaddr2_parameters_if_native_is_set_to_false() -> None:
    meta = '<meta_attributes id="x-meta"><nvpair id="x-native" name="native" value="false"/></meta_attributes></primitive>'
    resource = primitive("ocf:heartbeat:IPaddr2", ip="192.0.2.9", lvs_support="true").replace("</primitive>", meta)
    assert codes(facts(running_cib(resource)), Severity.ERROR) == []


@pytest.mark.parametrize(
    ("agent", "has_debian_packages", "is_warned"),
    [
        ("ocf:pacemaker:Dummy", False, True),
        ("ocf:pacemaker:Dummy", True, False),
        ("ocf:heartbeat:Dummy", False, False),
        ("ocf:pacemaker:remote", False, False),
    ],
)
def test_migration_warns_if_an_agent_would_be_removed_with_pacemakers_package(
    agent: str, has_debian_packages: bool, is_warned: bool
) -> None:
    found = replace(facts(running_cib(primitive(agent))), has_debian_packages=has_debian_packages)
    assert ("migrate.pacemaker-agents" in codes(found, Severity.WARNING)) == is_warned


def test_other_corosync_client_blocks_the_migration_unless_corosync_is_kept() -> None:
    assert codes(replace(facts(running_cib()), corosync_users=("pmxcfs",)), Severity.ERROR) == ["migrate.corosync-users"]
    staying = facts(running_cib(), more="standfast {\nengine: corosync\n}\n")
    assert codes(replace(staying, corosync_users=("pmxcfs",)), Severity.ERROR) == []


def test_cluster_with_dlm_moves_in_either_direction_only_on_corosync_with_fencing_and_while_dlm_is_stopped() -> None:
    cib = running_cib(primitive("ocf:pacemaker:controld"))
    stopped = facts(cib, more="standfast {\nengine: corosync\n}\n")
    running = replace(stopped, corosync_users=("dlm_controld",))
    assert codes(stopped, Severity.ERROR) == ["migrate.dlm"], "fencing is off"

    cib.find(".//nvpair[@id='fencing']").set("value", "true")  # type: ignore[union-attr]
    assert "migrate.dlm" in codes(facts(cib), Severity.ERROR), "Corosync would go"
    for check in (check_migration_to_standfast, check_migration_to_pacemaker):
        assert [report.severity for report in check(stopped) if report.code == "migrate.dlm"] == [Severity.WARNING]
        assert Severity.ERROR in [report.severity for report in check(running) if report.code == "migrate.dlm"]


def test_migration_is_blocked_by_an_offline_node_by_diskless_sbd_or_by_a_pending_move() -> None:
    assert codes(facts(running_cib(second="offline")), Severity.ERROR) == ["migrate.offline"]
    assert codes(replace(facts(running_cib()), sbd=SbdSettings()), Severity.ERROR) == ["migrate.diskless-sbd"]
    banned = running_cib(constraints='<rsc_location id="ban" rsc="web" node="node1" score="-INFINITY"/>')
    assert "Move web (node1 -> node2)" in command.format_findings(check_migration_to_standfast(facts(banned)))
    assert codes(facts(banned), Severity.ERROR) == ["migrate.placement"]


def test_migration_check_names_the_remote_nodes_that_only_the_package_sbd_fences() -> None:
    def is_named(resources: str, sbd: SbdSettings | None) -> bool:
        return "migrate.remote-watchdog" in codes(replace(facts(running_cib(resources)), sbd=sbd), Severity.WARNING)

    remote = '<primitive id="far" class="ocf" provider="pacemaker" type="remote"/>'
    switch = '<primitive id="switch" class="stonith" type="fence_ipmilan"/>'
    assert is_named(remote, SbdSettings())
    assert not is_named(remote, None)
    assert not is_named(remote + switch, SbdSettings())


def test_health_check_resource_blocks_the_migration_back_to_pacemaker() -> None:
    findings = check_migration_to_pacemaker(facts(running_cib(primitive("ocf:standfast:check", check="true"))))
    assert [report.code for report in findings if report.severity is Severity.ERROR] == ["migrate.checks"]


def test_migration_loads_the_cib_from_the_node_with_the_newest_version() -> None:
    assert state.node_with_newest_saved_cib({"a": (0, 9), "b": (0, 10), "c": (0, 10)}) == "b"


@pytest.mark.parametrize(
    ("words", "code"), [(["--timeout", "soon"], 64), (["absent.deb"], 66), (["--back", "standfast.deb"], 64), (["--chek"], 64)]
)
def test_bad_arguments_are_refused_before_the_host_is_examined(words: list[str], code: int) -> None:
    assert command.main(words) == code


# ---- migration steps -----------------------------------------------------------------------------------------------------


class CibStack(ClusterStack):
    """A fake cluster stack on node1 that consists only of a CIB.

    In the `target` fixture, node2 has already published the version of its saved CIB.
    """

    def __init__(self, cib: etree._Element, *, is_up: bool) -> None:
        self.root, self.is_up = cib, is_up
        self.options_at_stop: tuple[str | None, ...] = ()

    def is_running(self) -> bool:
        return self.is_up

    def start(self) -> None:
        self.is_up = True

    def stop(self) -> None:
        if self.is_up:
            self.options_at_stop = (self.option(state.MAINTENANCE_MODE_OPTION), self.option(state.QUORUM_POLICY_OPTION))
        self.is_up = False

    def parts_started_at_boot(self) -> None:
        return None

    def state_files(self) -> list[Path]:
        return []

    def cib(self) -> etree._Element:
        return deepcopy(self.root)

    def node_name(self) -> str:
        return "node1"

    def option(self, name: str) -> str | None:
        return next(iter(self.root.xpath("//crm_config//nvpair[@name=$name]/@value", name=name)), None)

    def set_option(self, name: str, value: str) -> None:
        state._set_option(self.root, name, value)

    def delete_option(self, name: str) -> None:
        for pair in self.root.xpath("//nvpair[@name=$name]", name=name):
            pair.getparent().remove(pair)

    def set_attribute(self, name: str, value: str, node: str = "1") -> None:
        holder = self.root.find(f"status/node_state[@id='{node}']/transient_attributes/instance_attributes")
        etree.SubElement(holder, "nvpair", id=f"{node}-{name}", name=name, value=value)

    delete_attribute = delete_option

    def load(self, cib: etree._Element) -> None:
        self.root.replace(self.root.find("configuration"), cib.find("configuration"))


@pytest.fixture
def target(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> CibStack:
    for name in ("UNFINISHED_MIGRATION_CIB_PATH", "FINISHED_MIGRATION_CIB_PATH", "SAVED_CIB_STATUS_PATH", "STARTS_AT_BOOT_PATH"):
        monkeypatch.setattr(move, name, tmp_path / f"{name}.xml")
    monkeypatch.setattr(move, "stored_pacemaker_cib", lambda: None)
    monkeypatch.setattr(move, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(move, "NON_DISRUPTIVE_PLAN_TIMEOUT_S", 0)
    empty = running_cib(constraints="")
    etree.strip_elements(empty, "primitive", "transient_attributes")
    for node_state in empty.iterfind("status/node_state"):
        etree.SubElement(etree.SubElement(node_state, "transient_attributes"), "instance_attributes")
    stack = CibStack(empty, is_up=False)
    stack.set_attribute(state.SAVED_CIB_VERSION_ATTRIBUTE, "0.1", node="2")
    return stack


def test_migration_can_be_rerun_to_completion_after_package_installation_fails(target: CibStack) -> None:
    def fail() -> None:
        raise OSError("no space left")

    source = CibStack(running_cib(), is_up=True)
    with pytest.raises(OSError, match="no space"):
        move.NodeMigration(source, target, fail, 5).run()
    assert source.options_at_stop == ("true", "freeze")

    move.NodeMigration(source, target, lambda: None, 5).run()
    assert (target.option(state.MAINTENANCE_MODE_OPTION), target.option(state.QUORUM_POLICY_OPTION)) == ("false", "stop")
    assert state.transient_attributes_to_migrate(target.root, "node1") == {"pingd": "1"}
    assert b"standfast-migration" not in etree.tostring(target.root)
    move.NodeMigration(source, target, fail, 5).run()  # Repeating a finished migration installs nothing.


def test_migration_leaves_the_cluster_in_maintenance_mode_if_it_was_before(target: CibStack) -> None:
    source = CibStack(running_cib(), is_up=True)
    source.set_option(state.MAINTENANCE_MODE_OPTION, "true")
    move.NodeMigration(source, target, lambda: None, 5).run()
    assert (target.option(state.MAINTENANCE_MODE_OPTION), target.option(state.MIGRATION_MARKER_OPTION)) == ("true", None)


def test_migration_keeps_maintenance_mode_on_if_ending_it_would_stop_a_resource(target: CibStack) -> None:
    reboot = move.SAVED_CIB_STATUS_PATH.unlink  # A reboot loses pingd, and web cannot run on a node without pingd.
    with pytest.raises(Refused, match="would Stop web") as refused:
        move.NodeMigration(CibStack(running_cib(), is_up=True), target, reboot, 5).run()
    assert refused.value.exit_code == 107
    assert (target.option(state.MAINTENANCE_MODE_OPTION), target.option(state.QUORUM_POLICY_OPTION)) == ("true", "stop")


def test_migration_keeps_maintenance_mode_on_if_ending_it_would_start_what_the_check_did_not_announce(target: CibStack) -> None:
    target.root.find("status//lrm_rsc_op").set("rc-code", "7")
    with pytest.raises(Refused, match=r"would Start web \(node1\)"):
        move.NodeMigration(CibStack(running_cib(), is_up=True), target, lambda: None, 5).run()
    assert target.option(state.MAINTENANCE_MODE_OPTION) == "true"


def test_migration_ends_maintenance_mode_for_a_start_that_the_check_announced(target: CibStack) -> None:
    source = CibStack(running_cib(), is_up=True)
    for stack in (source, target):
        stack.root.find("status//lrm_rsc_op").set("rc-code", "7")
    move.NodeMigration(source, target, lambda: None, 5).run()
    assert target.option(state.MAINTENANCE_MODE_OPTION) == "false"


def test_check_says_whether_the_state_of_an_unprobed_resource_is_kept() -> None:
    found = facts(running_cib(constraints='<rsc_location id="l" rsc="web" node="node1" score="1" resource-discovery="never"/>'))
    assert "keep their state: web on node1" in command.format_findings(check_migration_to_standfast(found))
    assert "is lost: web on node1" in command.format_findings(check_migration_to_pacemaker(found))
    assert "migrate.history" not in codes(facts(running_cib()), Severity.NOTICE)


@pytest.mark.parametrize(
    ("before", "after"),
    [("", ""), ("corosync", "standfast-engine"), ("corosync pacemaker", "standfast-engine standfast")],
)
def test_new_units_start_at_boot_only_if_the_old_ones_did(before: str, after: str, monkeypatch: pytest.MonkeyPatch) -> None:
    enabled = set(before.split())

    def systemctl(verb: str, unit: str, **_: bool) -> tuple[int, str]:
        name = unit.removesuffix(".service")
        if verb != "is-enabled":
            {"enable": enabled.add, "disable": enabled.discard}[verb](name)
        return 0, "enabled" if name in enabled else "disabled"

    monkeypatch.setattr(stacks.node_services, "has_systemd", lambda: True)
    monkeypatch.setattr(stacks.node_services, "run_systemctl", systemctl)
    config = facts(running_cib()).config
    old, new = stacks.Pacemaker(config), stacks.Standfast(config)
    new.set_start_at_boot(old.parts_started_at_boot())
    assert enabled == {*before.split(), *after.split()}
    enabled |= {"corosync", "pacemaker"}  # Debian enables them when they are installed again.
    old.set_start_at_boot(new.parts_started_at_boot())
    assert enabled == {*before.split(), *after.split()}


@pytest.mark.parametrize(
    ("engine", "removed", "finding"),
    [
        ("embedded", "pacemaker corosync", "apt-get removes pacemaker, corosync"),
        ("corosync", "pacemaker corosync", "apt-get would also remove corosync"),
        ("embedded", "pacemaker booth:amd64", "apt-get would also remove booth"),
    ],
)
def test_migration_lets_apt_remove_only_what_it_replaces(engine, removed, finding, tmp_path, monkeypatch) -> None:
    (tmp_path / "apt-get").write_text(f'#!/bin/sh\n[ $1 = --simulate ] && printf "Remv %s [1.0]\\n" {removed}\n')
    (tmp_path / "apt-get").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(command.apt_commands, "package_states", str)
    monkeypatch.setattr(command.apt_commands, "package_name", lambda file: file.removesuffix(".deb"))
    config = facts(running_cib(), more=f"standfast {{\nengine: {engine}\n}}\n").config
    packages = command.packages_to_install(stacks.Standfast(config), config, ["standfast.deb", "standfast-engine.deb"])
    assert ("standfast-engine.deb" in packages) == (engine == "embedded")
    (report,) = command.package_findings(stacks.Standfast(config), config, packages)
    assert (report.what, report.severity is Severity.ERROR) == (finding, "also" in finding)


@pytest.mark.parametrize(("crmd", "is_online"), [("online", True), ("1780000000", True), ("offline", False), ("0", False)])
def test_pending_operation_is_seen_whether_crmd_holds_a_word_or_a_time(crmd: str, is_online: bool) -> None:
    """Pacemaker 2.1.7 and later write the time at which the controller came online."""
    cib = etree.fromstring(
        f"""<cib><status><node_state uname="n1" crmd="{crmd}"><lrm><lrm_resources><lrm_resource id="db">
        <lrm_rsc_op operation_key="db_stop_0" op-status="-1" interval="0"/>
        </lrm_resource></lrm_resources></lrm></node_state></status></cib>"""
    )
    assert state.pending_operations(cib) == (["db_stop_0 on n1"] if is_online else [])


def downgrade_blockers(found: MigrationCheckInput, *, is_running: bool) -> list[str]:
    return [report.remedy for report in check_downgrade(found, is_running=is_running) if report.severity is Severity.ERROR]


@pytest.mark.parametrize("found", [facts(running_cib(second="offline")), replace(facts(running_cib()), sbd=SbdSettings())])
def test_offline_node_or_diskless_sbd_blocks_only_the_downgrade_of_a_running_node(found: MigrationCheckInput) -> None:
    assert len(downgrade_blockers(found, is_running=True)) == 1
    assert downgrade_blockers(found, is_running=False) == []


def test_downgrade_forgets_the_level_and_the_lone_run_but_keeps_the_view_number(tmp_path: Path) -> None:
    stored = {"view-seq": encode_view_number_file(4711, level=6), "level": b"6\n", "ran-alone": b"1\n", "quorum": b"votes"}
    stored["witness-note"] = b"note"
    for name, data in stored.items():
        (tmp_path / name).write_bytes(data)
    downgrade.reset_engine_state(tmp_path)
    downgrade.reset_engine_state(tmp_path / "missing")
    left = {path.name: path.read_bytes() for path in tmp_path.iterdir()}
    assert left == {"view-seq": encode_view_number_file(4711), "quorum": b"votes"}


@pytest.mark.parametrize("words", [[], ["--check"]])
def test_downgrade_is_blocked_if_apt_would_remove_another_package(words, tmp_path, monkeypatch, capsys) -> None:
    (tmp_path / "apt-get").write_text('#!/bin/sh\n[ "$1 $3" = "--simulate --allow-downgrades" ] && echo "Remv pcs [1.0]"\n')
    (tmp_path / "apt-get").chmod(0o755)
    (tmp_path / "standfast.deb").touch()
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(command.apt_commands, "package_states", str)
    monkeypatch.setattr(command, "read_config", lambda: facts(running_cib()).config)
    monkeypatch.setattr(command, "gather_check_input", lambda cib, *_: facts(cib))
    monkeypatch.setattr(command, "take_migration_lock", lambda: pytest.fail("the downgrade has begun"))
    monkeypatch.setattr(downgrade.os, "geteuid", lambda: 0)
    monkeypatch.setattr(downgrade, "_stored_cib", running_cib)
    monkeypatch.setattr(downgrade, "UNFINISHED_MIGRATION_CIB_PATH", tmp_path / "cib.xml")
    monkeypatch.setattr(stacks.Standfast, "is_running", lambda _stack: False)
    assert downgrade.main([*words, str(tmp_path / "standfast.deb")]) == 78
    assert "apt-get would also remove pcs" in capsys.readouterr().out


def test_downgrade_without_an_older_release_is_a_usage_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert downgrade.main([]) == 64
    assert "no older release is named" in capsys.readouterr().err
