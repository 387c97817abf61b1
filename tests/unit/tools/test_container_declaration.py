"""Tests how a container's variables become a cluster, and when a restart changes that cluster."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

import pytest
import yaml

from standfast.base.report import Refused
from standfast.crm_language.declaration_record import (
    EARLIER_DECLARATIONS_MAX,
    erase_declaration_record,
    read_declaration_record,
    record_declaration,
)
from standfast.crm_language.unfinished_apply import begin_stop
from standfast.executor.agent_metadata import AgentMetadata
from standfast.scheduler.cluster_options import option_value
from standfast.shell.hosts.declaration_checks import declaration_findings
from standfast.shell.levels.corosync import parse_conf_without_dns
from standfast.tools.container import reconcile
from standfast.tools.container.declaration import Declaration, parse_declaration
from standfast.tools.container.variables import unknown_variable_errors
from tests.unit.shell.shell_rig import INSTALLED, Shell

EXAMPLES = Path(__file__).parents[3] / "packaging/container"
ONE, TWO = "test-node-1", "test-node-2"


def declared(text: str = "", **variables: str) -> Declaration:
    values = {"NODES": "172.16.0.10,172.16.0.20", "VIP": "172.16.0.100/24"} | variables
    return parse_declaration({f"STANDFAST_{name}": value for name, value in values.items()}, text, "cluster.crm")


def test_order_of_the_nodes_and_empty_variables_make_no_difference() -> None:
    one, other = declared(), declared(NODES="172.16.0.20, 172.16.0.10", CHECK="", STRICT="false")
    assert (one.digest, one.corosync_conf()) == (other.digest, other.corosync_conf())
    assert parse_conf_without_dns(one.corosync_conf()).quorum.two_node


def test_node_keeps_its_id_when_another_is_removed() -> None:
    three, two = (parse_conf_without_dns(declared(NODES=nodes).corosync_conf()) for nodes in ("a,b,10.0.0.3", "b,10.0.0.3"))
    assert {node.id for node in two.nodelist} < {node.id for node in three.nodelist}
    assert not three.quorum.two_node


def test_nodes_may_have_names_and_several_links() -> None:
    text = declared(NODES="a=10.0.0.1+10.1.0.1+fd00::1,b=10.0.0.2+10.1.0.2+fd00::2", NAME="web").corosync_conf()
    config = parse_conf_without_dns(text)
    assert config.totem.cluster_name == "web"
    assert (config.nodelist[1].name, dict(config.nodelist[1].addresses)) == ("b", {0: "10.0.0.2", 1: "10.1.0.2", 2: "fd00::2"})


def test_witness_has_the_highest_id_and_makes_quorum_a_real_majority() -> None:
    config = parse_conf_without_dns(declared(NODES="200.0.0.1+10.1.0.1,200.0.0.2+10.1.0.2", WITNESS="10.0.0.3").corosync_conf())
    assert [node.is_witness for node in sorted(config.nodelist, key=lambda node: node.id)] == [False, False, True]
    assert not config.quorum.two_node


def test_mounted_secret_belongs_to_the_declaration() -> None:
    text, file = "primitive db Dummy params fake=lrm://", "/run/secrets/db.fake"
    old, new = (parse_declaration({"STANDFAST_NODES": "a"}, text, "text", {file: value}.get) for value in ("hunter1", "hunter2"))
    assert new.secrets == {("db", "fake"): "hunter2"}
    assert old.digest != new.digest
    assert "hunter" not in repr(new)


def test_driver_is_declared_like_any_option_and_gets_its_token_from_a_file() -> None:
    variables = {"STANDFAST_NODES": "10.0.0.1,10.0.0.2", "STANDFAST_VIP": "203.0.113.7", "STANDFAST_ROUTED_BY": "hetzner"}
    declaration = parse_declaration(variables, read_secret={"/run/secrets/ha-vip.api_token": "token"}.get)
    assert declaration.secrets == {("ha-vip", "api_token"): "token"}
    assert declaration.definitions[-1].element.find("*/nvpair[@name='routed_by']").get("value") == "hetzner"
    with pytest.raises(Refused, match="ha-vip needs its api_token"):
        parse_declaration(variables)


def test_check_variables_are_the_options_of_init() -> None:
    definitions = {each.ident: each.element for each in declared(CHECK="-x y", FALL="3", STRICT="yes").definitions}
    assert {pair.get("name"): pair.get("value") for pair in definitions["ha-vip-check"].iter("nvpair")} == {
        "check": "-x y",
        "fall": "3",
    }
    assert "ha-vip-after-ha-vip-check" in definitions


def test_statement_of_the_text_replaces_the_generated_one() -> None:
    (address,) = (
        each for each in declared("primitive ha-vip IPaddr2 params ip=172.16.0.9").definitions if each.ident == "ha-vip"
    )
    assert address.where.startswith("cluster.crm")


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"NODES": ""}, "STANDFAST_NODES is not set"),
        ({"NODES": "10.0.0.1/24,10.0.0.2/24"}, "is not the address of a node"),
        ({"NODES": "10.0.0.1,10.0.0.1"}, "already has a node with the address"),
        ({"NODES": "10.0.0.1,10.0.0.256"}, "10.0.0.256"),
        ({"NODES": "10.0.0.1;10.0.0.2"}, "is not the address of a node"),
        ({"NODES": "['10.0.0.1', '10.0.0.2']"}, "is not the address of a node"),
        ({"NODES": "10.0.0.1,10.0.0.2 # the pair"}, "is not the address of a node"),
        ({"NODES": "10.0.0.1+10.1.0.1,10.0.0.2"}, "different numbers of links"),
        ({"WITNESS": "true"}, "is not the address of a node"),
        ({"WITNESS": "172.16.0.20"}, "already has a node with the address"),
        ({"VIP": "172.16.0.20/24"}, "own address"),
        ({"VIP": "172.16.0.100"}, "no prefix length"),
        ({"VIP": "${VIP}"}, "STANDFAST_VIP=172.16.0.100/24"),
        ({"CHECK": "true", "VIP": ""}, "a check without an address"),
        ({"CHECK": "off"}, "would fail on every node"),
        ({"CHECK": "http://127.0.0.1/ # nginx"}, "one word"),
        ({"CHECK": '"http://127.0.0.1/'}, "not closed"),
        ({"CHECK": "htp://127.0.0.1/"}, "is not a URL"),
        ({"FALL": "three", "CHECK": "true"}, "three"),
        ({"STRICT": "maybe"}, "true or false"),
        ({"FORCE": "please"}, "true or false"),
        ({"SBD_DEVICE": "/dev/sdb"}, "cannot be used in a container"),
        ({"NAME": "a b"}, "cannot be called"),
    ],
)
def test_faulty_variable_is_refused(variables: dict[str, str], message: str) -> None:
    with pytest.raises(Refused) as refusal:
        declared(**variables).corosync_conf()
    line = refusal.value.reports[0].as_one_line()
    assert message in line
    assert f"STANDFAST_{next(iter(variables))}" in line
    assert "corosync.conf" not in line


@pytest.mark.parametrize("form", ['"{}"', "'{}'", "{} ", " {}", "{}\n", "{}\r", '"{}"\r\n', "\ufeff{}", "\u201c{}\u201d"])
def test_quotes_spaces_and_line_ends_do_not_change_what_a_variable_means(form: str) -> None:
    plain = {"NODES": "10.0.0.1,10.0.0.2", "WITNESS": "10.0.0.3", "VIP": "10.0.0.9/24", "CHECK": "pidof x", "STRICT": "true"}
    one, other = declared(**plain), declared(**{name: form.format(value) for name, value in plain.items()})
    assert (one.digest, one.corosync_conf()) == (other.digest, other.corosync_conf())


def test_witness_that_is_turned_off_is_no_host() -> None:
    assert declared(WITNESS="false").digest == declared().digest


@pytest.mark.parametrize(
    "name", ["STANDFAST_CHEK", "STANDFST_CHECK", "standfast_check", "STANDFAST-CHECK", "\ufeffSTANDFAST_CHECK", "STANDFASTCHECK"]
)
def test_mistyped_variable_is_an_error_but_those_of_kubernetes_are_not(name: str) -> None:
    others = ("STANDFAST_PORT_80_TCP", "STANDFAST_WEB_SERVICE_HOST", "STANDFAST_METADATA_URL", "HOME", "STANDARD_OUTPUT", "_")
    (report,) = unknown_variable_errors(dict.fromkeys((name, *others), "x"))
    assert "STANDFAST_CHECK" in report.remedy


def test_examples_for_compose_and_kubernetes_are_valid_declarations() -> None:
    compose = yaml.safe_load((EXAMPLES / "compose.yml").read_text())["services"]["standfast"]["environment"]
    pod = yaml.safe_load((EXAMPLES / "static-pod.yml").read_text())["spec"]["containers"][0]["env"]
    for variables in (compose, {each["name"]: each["value"] for each in pod}):
        assert list(unknown_variable_errors(variables)) == []
        assert parse_declaration(variables).corosync_conf()


class Cluster(Shell):
    """A pair in which version N of the declaration has the one resource vN."""

    status: Mapping[str, object] = {"local_state": "active", "quorate": True}

    def start(self, node: str, version: int | str, **variables: str) -> str:
        """Start a node with this version of the declaration, or with this text. Return the resources of the cluster."""
        variables = {"ALLOW_DELETIONS": "true"} | variables
        declaration = declared(f"primitive v{version} Dummy" if isinstance(version, int) else version, **variables)
        reconcile.reconcile(self.session, declaration, self.session.cluster.status() | {"local_node": node} | self.status)
        return " ".join(re.findall(r"primitive (v\d+|manual)", self.run("configure", "show")[1]))

    def option(self, name: str) -> str:
        return option_value(self.session.cluster.configuration().root, name)

    def lagging(self) -> list[str]:
        return [finding.node for finding in declaration_findings(self.session.cluster.configuration(), ONE, "/nonexistent")]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    monkeypatch.setattr(reconcile, "read_corosync_conf", declared().corosync_conf)
    monkeypatch.setitem(INSTALLED, ("stonith", "", "fence_declared"), AgentMetadata("fence_declared"))
    made = Cluster(None, ())
    assert (made.start(ONE, 1), made.start(TWO, 1), made.lagging()) == ("v1", "v1", [])
    return made


def test_changed_declaration_takes_effect_and_an_old_one_does_not_undo_it(cluster: Cluster) -> None:
    assert (cluster.start(ONE, 2), cluster.start(TWO, 1), cluster.lagging()) == ("v2", "v2", [TWO])
    assert (cluster.start(ONE, 3), cluster.start(TWO, 2), cluster.lagging()) == ("v3", "v3", [TWO])
    assert (cluster.start(TWO, 3), cluster.lagging()) == ("v3", [])


@pytest.mark.parametrize("reads_before", range(1, 4))
def test_old_declaration_undoes_nothing_if_the_hosts_meet_while_it_is_applied(
    cluster: Cluster, reads_before: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert cluster.start(ONE, 2) == "v2"
    read = cluster.session.cluster.configuration
    lone_cib = read()
    erase_declaration_record(lone_cib)
    early_reads = [lone_cib.copy() for _ in range(reads_before)]
    monkeypatch.setattr(cluster.session.cluster, "configuration", lambda: early_reads.pop() if early_reads else read())
    for each in early_reads:
        each.version = "0.1.0"
    with pytest.raises((reconcile.NotNow, Refused)):
        cluster.start(TWO, 1)
    assert cluster.start(TWO, 1) == "v2"


def test_node_that_the_cib_does_not_list_yet_waits(cluster: Cluster) -> None:
    with pytest.raises(reconcile.NotNow):
        cluster.start("newcomer", 1)


def test_changed_declaration_waits_for_quorum(cluster: Cluster) -> None:
    cluster.status = {**cluster.status, "quorate": False}
    with pytest.raises(reconcile.NotNow):
        cluster.start(ONE, 2)


def test_going_back_from_the_declaration_in_force_is_a_rollback(cluster: Cluster) -> None:
    assert (cluster.start(ONE, 2), cluster.start(TWO, 2)) == ("v2", "v2")
    assert (cluster.start(TWO, 1), cluster.start(ONE, 2), cluster.lagging()) == ("v1", "v1", [ONE])


def test_change_by_hand_outlasts_restarts_and_the_other_host_catching_up(cluster: Cluster) -> None:
    cluster.start(ONE, 2)
    assert cluster.run("configure", "primitive", "manual", "Dummy")[0]
    assert {cluster.start(node, version) for node, version in ((ONE, 2), (TWO, 1), (TWO, 2))} == {"manual v2"}


def test_exported_text_does_not_bring_its_old_record_back(cluster: Cluster) -> None:
    exported = cluster.run("configure", "show")[1].replace("v1", "v3")
    assert (cluster.start(ONE, 2), cluster.start(TWO, 2), cluster.start(ONE, exported)) == ("v2", "v2", "v3")
    assert cluster.start(TWO, 2) == "v3"


@pytest.mark.slow
def test_record_is_bounded_and_still_recognises_a_node_that_has_never_changed(cluster: Cluster) -> None:
    for version in range(2, EARLIER_DECLARATIONS_MAX + 4):
        newest = cluster.start(ONE, version)
    assert len(read_declaration_record(cluster.session.cluster.configuration()).earlier) == EARLIER_DECLARATIONS_MAX
    assert cluster.start(TWO, 1) == newest


FENCE_DEVICE = "primitive fence stonith:fence_declared\n"


def turn_fencing_on(cluster: Cluster, option: str = "stonith-enabled") -> None:
    cluster.start(ONE, FENCE_DEVICE)
    assert cluster.run("configure", "property", f"{option}=true")[0]


@pytest.mark.parametrize("option", ["stonith-enabled", "fencing-enabled"])
def test_changed_declaration_keeps_fencing_that_was_turned_on_by_hand(cluster: Cluster, option: str) -> None:
    turn_fencing_on(cluster, option)
    assert cluster.start(ONE, f"{FENCE_DEVICE}primitive v2 Dummy") == "v2"
    assert cluster.option("fencing-enabled") == "true"


@pytest.mark.parametrize("option", ["stonith-enabled", "fencing-enabled"])
def test_declaration_without_the_fence_device_is_refused_unless_it_turns_fencing_off(cluster: Cluster, option: str) -> None:
    turn_fencing_on(cluster)
    with pytest.raises(Refused, match="nothing was changed"):
        cluster.start(ONE, 2)
    cluster.start(ONE, f"property {option}=false")
    assert cluster.option("fencing-enabled") == "false"


def test_changed_declaration_does_not_let_a_waiting_pair_serve_alone(cluster: Cluster) -> None:
    assert (cluster.start(ONE, 2), cluster.option("lone-boot")) == ("v2", "serve")
    assert cluster.run("configure", "property", "lone-boot=wait")[0]
    assert (cluster.start(ONE, 3), cluster.option("lone-boot")) == ("v3", "wait")


def test_text_turns_fencing_on_from_a_property_set_of_its_own(cluster: Cluster) -> None:
    cluster.start(ONE, f"{FENCE_DEVICE}property mine: stonith-enabled=true")
    assert cluster.option("fencing-enabled") == "true"


def test_fencing_stays_on_if_the_hosts_meet_while_a_declaration_is_applied(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    read = cluster.session.cluster.configuration
    early_reads = [read().copy()]
    turn_fencing_on(cluster)
    monkeypatch.setattr(cluster.session.cluster, "configuration", lambda: early_reads.pop() if early_reads else read())
    with pytest.raises(Refused, match="nothing was changed"):
        cluster.start(TWO, 2)
    assert cluster.option("fencing-enabled") == "true"


@pytest.mark.parametrize(
    ("text", "variables", "message"),
    [
        ("# Ansible managed\n", {}, "only comments"),
        ("primitive v2 Dummy", {"VIPS": "172.16.0.100/24"}, "STANDFAST_VIPS is not known"),
        ("primitive v1 Dummy", {"VIP": ""}, "STANDFAST_VIP is empty"),
        ("property batch-limit=3", {"VIP": ""}, "every running resource"),
    ],
)
def test_standby_with_a_slip_changes_nothing_and_doctor_does_not_spread_it(
    cluster: Cluster, text: str, variables: dict[str, str], message: str
) -> None:
    before = cluster.run("configure", "show")[1]
    with pytest.raises(Refused) as refusal:
        cluster.start(TWO, text, **variables)
    assert message in refusal.value.reports[0].as_one_line()
    assert (cluster.run("configure", "show")[1], cluster.lagging()) == (before, [])


def test_declaration_deletes_nothing_unless_the_user_allows_it(cluster: Cluster) -> None:
    with pytest.raises(Refused) as refusal:
        cluster.start(TWO, 2, ALLOW_DELETIONS="")
    assert "STANDFAST_ALLOW_DELETIONS=true" in refusal.value.reports[0].remedy
    assert cluster.start(TWO, "primitive v1 Dummy\nprimitive v2 Dummy", ALLOW_DELETIONS="") == "v1 v2"


def test_deleting_everything_needs_force_even_before_anything_runs(cluster: Cluster) -> None:
    assert all(cluster.run("node", "standby", node)[0] for node in (ONE, TWO))
    with pytest.raises(Refused) as refusal:
        cluster.start(TWO, "", VIP="")
    assert "STANDFAST_FORCE=true" in refusal.value.reports[0].remedy
    assert cluster.start(TWO, "", VIP="", FORCE="true") == ""


def test_quoted_variable_of_an_older_image_is_no_new_declaration(cluster: Cluster) -> None:
    digest_in_release_0_7_0 = "ac366ebf82f8"
    cluster.session.change(lambda present: record_declaration(present, ONE, digest_in_release_0_7_0, is_applied=True))
    assert cluster.start(ONE, 2, CHECK='"true"') == "v1"
    assert cluster.start(ONE, 2, CHECK="true") == "v2"


def test_container_that_goes_back_after_an_unfinished_change_starts_what_that_had_stopped(cluster: Cluster) -> None:
    cluster.session.change(lambda present: begin_stop(present, ["v1"], ONE))
    cluster.start(TWO, 1)
    assert "v1" not in cluster.session.cluster.running_resource_ids()
    cluster.start(ONE, 1)
    assert "v1" in cluster.session.cluster.running_resource_ids()


def test_script_line_uses_the_address_of_the_variables_or_replaces_it(cluster: Cluster) -> None:
    cluster.start(ONE, "script followed-ip id=web check=http://127.0.0.1/")
    assert "location web-where-web-check ha-vip" in cluster.run("configure", "show")[1]
    cluster.start(ONE, "script virtual-ip id=ha-vip ip=172.16.0.7/24")
    shown = cluster.run("configure", "show")[1]
    assert "ip=172.16.0.7 " in shown
    assert "web-check" not in shown


def test_member_with_an_unknown_variable_applies_nothing_and_doctor_says_why(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    status = cluster.session.cluster.status() | {"local_node": TWO} | cluster.status
    monkeypatch.setattr(cluster.session.cluster, "status", lambda: status)
    monkeypatch.setattr(reconcile, "RUN_DIR", str(tmp_path))
    before = cluster.run("configure", "show")[1]
    assert not reconcile.reconcile_until_established(cluster.session, declared("primitive v2 Dummy", CHEK="true"))
    (finding,) = declaration_findings(cluster.session.cluster.configuration(), TWO, str(tmp_path))
    assert "STANDFAST_CHEK is not known" in finding.cause
    assert cluster.run("configure", "show")[1] == before
