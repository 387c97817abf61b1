"""Tests of how evidence decides the failover verdict: a failover is known to fail, known to work, or unproven."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace

import pytest
from lxml import etree

from standfast.api.status_json import cluster_state_to_json
from standfast.base.node_attributes import READINESS_ATTRIBUTE
from standfast.diagnosis import failure_proof
from standfast.diagnosis.explain.explain_resource import SchedulerInput
from standfast.diagnosis.failure_proof import (
    HOST,
    NETWORK,
    SERVICE,
    Partition,
    PartitionsAfterFault,
    SingleFaultAnalysis,
    simulate_single_faults,
)
from standfast.diagnosis.findings.checks import find_problems
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.readiness_report import PortResult, Problem, ProblemCode
from standfast.scheduler.injected_events import inject_node_shutdown, inject_operation
from standfast.scheduler.status_and_transition_summary import observed_cluster_state
from standfast.tools.exporter import failure_forecast_metrics
from tests.sim.readiness_rig import UNFENCED, cluster, with_attribute, with_reports

WEB = "primitive web ocf:heartbeat:Dummy op monitor interval=10s\nlocation home /.*/ 100: alpha\n"
IP = "primitive ip IPaddr2 params ip=10.0.0.100 cidr_netmask=24\n"
BROKEN = {"web": {"problems": (Problem("readiness.agent", "it is not installed on beta", "install it"),)}}
PAIR = tuple(
    PartitionsAfterFault(HOST, lost, (Partition((rest,), True),), 400, 400, 400)
    for lost, rest in (("alpha", "beta"), ("beta", "alpha"))
)


def proved(question: SchedulerInput, splits: tuple[PartitionsAfterFault, ...] = ()) -> SingleFaultAnalysis:
    return simulate_single_faults(question, splits, (), lambda: True)


def after(question: SchedulerInput, *operations: str) -> SchedulerInput:
    root = deepcopy(question.root)
    for operation in operations:
        inject_operation(root, question.unpack(), operation, question.now_s)
    return replace(question, root=root)


def test_failover_is_reported_as_untested_while_the_standby_has_not_said_what_ran_there() -> None:
    assert proved(cluster(WEB + UNFENCED)).sentence() == "Unproven: beta has not tested web yet (crm cluster readiness)"


@pytest.mark.parametrize("report", ["", "damaged", "eJw="])
def test_failover_is_reported_as_untested_if_a_node_has_no_readable_readiness_report(report: str) -> None:
    question = with_attribute(cluster(WEB + UNFENCED + "location away web 200: beta\n"), "alpha", READINESS_ATTRIBUTE, report)
    history = next(question.root.iterfind("status/node_state[@uname='alpha']//lrm_rsc_op"))
    history.attrib.update({"operation": "stop", "rc-code": "0", "transition-key": "1:1:0:x"})
    assert proved(question).sentence() == "Unproven: alpha has not tested web yet (crm cluster readiness)"


def test_readiness_test_results_are_ignored_after_the_resources_parameters_change() -> None:
    question = with_reports(cluster(WEB.replace(" op ", " params fake=1 op ") + UNFENCED), beta=BROKEN)
    assert proved(question).harmful_faults()
    next(question.root.iterfind(".//nvpair[@name='fake']")).set("value", "2")
    assert proved(question).sentence().startswith("Unproven: ")


def test_service_missing_on_the_standby_is_reported_in_status_and_metrics() -> None:
    question = with_reports(cluster(WEB + UNFENCED), beta=BROKEN)
    status = {"quorate": True, "proof": {**proved(question).summary(), "is_current": True}}
    assert status["proof"]["text"] == "If alpha fails, web stays down: it is not installed on beta (crm what-if all)"
    (finding,) = find_problems(Facts({**status, "situation": cluster_state_to_json(observed_cluster_state(question.unpack()))}))
    assert finding.sentence() == "web would not work on beta: it is not installed on beta"
    (sample,) = next(
        family for family in failure_forecast_metrics(status) if family.name == "standfast_readiness_problem"
    ).samples
    assert sample.labels == {"resource": "web", "node": "beta", "test": "readiness.agent"}


def test_readiness_problems_on_a_node_banned_for_the_resource_are_ignored() -> None:
    question = with_reports(cluster(WEB + UNFENCED + "location never web -inf: gamma\n", 3), gamma=BROKEN)
    assert (proved(question).sentence(), proved(question).findings) == ("Any one node can fail", ())


def test_failure_analysis_makes_no_prediction_while_a_service_is_down() -> None:
    banned = "primitive mail Dummy\nlocation no mail rule -inf: defined #uname\n"
    proof = proved(with_reports(cluster(WEB + banned + UNFENCED)), PAIR)
    assert (proof.lines(), proof.summary()["costs_ms"]) == (["No verdict while mail is down (crm doctor)"], {})
    failed = after(with_reports(cluster(WEB + UNFENCED)), "web_monitor_10000@alpha=1")
    assert proved(failed).sentence() == "No verdict while web is down (crm doctor)"


def test_report_of_a_failed_start_gives_the_failed_node_and_the_cleanup_command() -> None:
    question = cluster(WEB.replace("alpha", "beta") + UNFENCED + "property no-quorum-policy=ignore\n")
    inject_node_shutdown(question.root, "alpha")
    question = after(question, "web_start_0@beta=6", "web_stop_0@beta=0")
    situation = observed_cluster_state(question.unpack())
    status = {"quorate": True, "now_s": question.now_s, "situation": cluster_state_to_json(situation)}
    finding = find_problems(Facts(status, None, lambda: question.root))[0]
    state, cause, fix = finding.as_paragraph().splitlines()
    assert state == "web is not running"
    assert cause.startswith("  cause: the start of web failed on beta")
    assert fix.endswith("crm resource cleanup web")
    assert "failed on alpha" not in finding.sentence()


def test_fence_device_whose_start_has_failed_cannot_fence() -> None:
    text = WEB + 'primitive power stonith:fence_ipmilan params pcmk_host_list="alpha beta"\n'
    question = after(with_reports(cluster(text)), "power_start_0@beta=1")
    assert proved(question).sentence().startswith("If alpha fails, web stays down: ")


@pytest.mark.parametrize(
    ("agent", "attribute", "value"), [("pgsql", "db-data-status", "DISCONNECT"), ("drbd", "master-db", "1000")]
)
def test_data_loss_is_predicted_if_an_agents_attribute_shows_replica_lag(agent: str, attribute: str, value: str) -> None:
    text = f"primitive db ocf:site:{agent}\nclone dbs db meta promotable=true\n{UNFENCED}"
    healthy = with_reports(cluster(text, alpha={"master-db": "20000"}, beta={"master-db": "10000"}))
    assert proved(healthy).sentence() == "Any one node can fail"
    assert proved(with_attribute(healthy, "beta", attribute, value)).sentence().startswith("If alpha fails, db loses data")


@pytest.mark.parametrize(("limit", "cost_ms"), [(4, 6400), (12, 2400)])
def test_predicted_outage_duration_depends_on_node_action_limit(limit: int, cost_ms: int) -> None:
    text = "".join(f"primitive s{n} Dummy\n" for n in range(12)) + "location home /.*/ 100: alpha\n"
    question = cluster(f"{text}property stonith-enabled=false node-action-limit={limit}\n")
    for start in question.root.iterfind(".//lrm_rsc_op[@operation='start']"):
        start.set("exec-time", "2000")
    assert proved(question, PAIR).losses[0].cost_ms == cost_ms


@pytest.mark.parametrize(("link", "twice"), [("10.1.0.1", ()), ("10.0.0.1", ("web",))])
def test_link_failure_is_predicted_to_duplicate_a_service_only_if_its_ip_uses_that_link(link: str, twice: tuple) -> None:
    apart = PartitionsAfterFault(NETWORK, "0", (Partition(("alpha",), True), Partition(("beta",), True)), addresses=(link,))
    proof = proved(cluster(IP + WEB + "group shop ip web\n" + UNFENCED), (*PAIR, apart))
    assert next(loss for loss in proof.losses if loss.kind == NETWORK).resources == twice


@pytest.mark.parametrize("meta", ["", "meta migration-threshold=1"])
@pytest.mark.slow
def test_failure_analysis_of_twenty_services_needs_at_most_five_simulations(meta: str, monkeypatch: pytest.MonkeyPatch) -> None:
    text = "".join(f"primitive s{n} Dummy {meta} op monitor interval=10s\n" for n in range(20))
    question = cluster(text + UNFENCED + "location tied s7 -inf: beta\n")
    runs = []
    carry_out = failure_proof.simulate_until_settled
    monkeypatch.setattr(failure_proof, "simulate_until_settled", lambda *given: runs.append(1) or carry_out(*given))
    assert [loss.subject for loss in proved(question).harmful_faults(SERVICE)] == (["s7"] if meta else [])
    assert len(runs) <= 5


CLONE = "primitive web Dummy op monitor interval=10s\nclone webs web\nlocation home ip 100: alpha\n"
OPEN_PORT = {"web": {"ports": (PortResult(80, is_taken=True),)}}
CLOSED_PORT = {"web": {"ports": (PortResult(80, is_taken=True, is_closed=True),)}}


@pytest.mark.parametrize("constraint", ["", "colocation together inf: ip webs\n"])
def test_outage_is_predicted_if_the_standbys_firewall_closes_the_service_port(constraint: str) -> None:
    question = cluster(IP + CLONE + constraint + UNFENCED)
    assert proved(with_reports(question, alpha=OPEN_PORT, beta=OPEN_PORT)).sentence() == "Any one node can fail"
    said = proved(with_reports(question, alpha=OPEN_PORT, beta=CLOSED_PORT)).sentence()
    assert said.startswith("If alpha fails, web stays down: the firewall of beta closes port 80")


def test_agent_reported_missing_on_the_standby_is_ignored_if_the_clone_runs_there() -> None:
    question = with_reports(cluster(IP + CLONE + UNFENCED), beta=BROKEN)
    assert proved(question).sentence() == "Any one node can fail"


@pytest.mark.parametrize(
    ("check", "cause"),
    [
        ("ocf:standfast:check params check=true name=ok", "its check watch fails on beta"),
        ("ocf:pacemaker:ping params host_list=gateway name=ok", "beta reaches none of the hosts that watch pings"),
    ],
)
def test_outage_is_predicted_if_the_health_check_fails_on_the_standby(check: str, cause: str) -> None:
    text = f"{IP}primitive watch {check}\nclone watches watch\nlocation follow ip rule 1000: ok gt 0\n{UNFENCED}"
    assert proved(with_reports(cluster(text, alpha={"ok": "1"}, beta={"ok": "1"}))).sentence() == "Any one node can fail"
    said = proved(with_reports(cluster(text, alpha={"ok": "1"}, beta={"ok": "0"}))).sentence()
    assert said.startswith(f"If alpha fails, ip stays down: {cause}")


@pytest.mark.parametrize("rule", ["100000: watch eq 1", "-inf: watch eq 0"])
def test_failover_ip_is_predicted_to_follow_a_new_patroni_leader_unless_patroni_is_paused(rule: str) -> None:
    check = "primitive watch ocf:standfast:check params check=http://127.0.0.1:8008/primary elsewhere=503\nclone watches watch\n"
    question = cluster(f"{IP}{check}location follow ip rule {rule}\n{UNFENCED}", alpha={"watch": "1"}, beta={"watch": "0"})
    assert proved(with_reports(question), PAIR).sentence() == "Any one node can fail: worst outage at least 0.40 s"
    paused = {"watch": {"problems": (Problem(ProblemCode.LOSS_ENDS_SERVICE, "Patroni is paused", "resume it"),)}}
    proof = proved(with_reports(question, alpha=paused))
    assert proof.sentence().startswith("If alpha fails, ip stays down: Patroni is paused")
    assert [each.state for each in proof.findings] == ["the database behind watch would not survive the loss of alpha"]


def test_failover_is_reported_as_untested_if_a_database_has_not_reported_its_replication_state() -> None:
    question = with_reports(cluster(f"primitive queue rabbitmq-cluster\nclone queues queue\n{UNFENCED}"))
    assert proved(question).sentence() == "Any one node can fail"
    said = proved(with_attribute(question, "beta", READINESS_ATTRIBUTE, "")).sentence()
    assert said == "Unproven: beta has not tested queue yet (crm cluster readiness)"


@pytest.mark.parametrize(
    ("field", "cause"),
    [("has_default_route", "beta has no default route"), ("forwards", "alpha forwards packets, but beta does not")],
)
def test_takeover_is_reported_as_uncertain_if_the_standby_lacks_a_routing_setting(field: str, cause: str) -> None:
    def verdict(holder: bool | None, standby: bool | None) -> str:
        question = cluster(f"{IP}location home ip 100: alpha\n{UNFENCED}")
        return proved(with_reports(question, alpha={"ip": {field: holder}}, beta={"ip": {field: standby}})).sentence()

    assert verdict(True, False) == f"Unproven: {cause} (crm doctor)"
    assert {verdict(False, True), verdict(False, False), verdict(True, None)} == {"Any one node can fail"}


@pytest.mark.parametrize(("group", "is_doubt"), [("", False), ("group shop disk web\n", True)])
def test_differing_user_id_is_reported_only_if_the_service_has_a_shared_file_system(group: str, is_doubt: bool) -> None:
    question = cluster(f"primitive disk Filesystem op monitor interval=20s\n{WEB}{group}{UNFENCED}")
    question = with_reports(question, alpha={"web": {"user_ids": {"shop": 110}}}, beta={"web": {"user_ids": {"shop": 111}}})
    doubt = "Unproven: the user shop has the id 110 on alpha, but 111 on beta (crm doctor)"
    assert proved(question).sentence() == (doubt if is_doubt else "Any one node can fail")


def test_failure_analysis_predicts_no_fencing_while_no_resource_is_managed() -> None:
    text = f'{WEB}primitive power stonith:fence_ipmilan params pcmk_host_list="alpha beta"\n'
    question = with_reports(cluster(text))
    attributes = etree.SubElement(next(question.root.iter("node")), "instance_attributes", id="alpha-attributes")
    etree.SubElement(attributes, "nvpair", id="alpha-maintenance", name="maintenance", value="on")
    assert proved(question).losses[0].why == "no resource is managed, so the cluster does not fence alpha"


def device(name: str, agent: str, more: str = "") -> str:
    return f'primitive {name} stonith:{agent} params pcmk_host_list="alpha beta" {more} op monitor interval=60s\n'


def test_fence_device_that_loses_power_with_its_host_is_named_unless_there_is_another() -> None:
    board = WEB + device("board", "fence_ipmilan")
    proof = proved(with_reports(cluster(board)))
    assert proof.sentence() == "Unproven: the fence device board loses power together with alpha (crm doctor)"
    assert [(each.node, each.is_certain) for each in proof.host_findings] == [("alpha", False), ("beta", False)]
    for text in (
        board + device("switch", "fence_apc"),
        WEB + device("board", "fence_ipmilan", "meta readiness-ignore=host-loss"),
    ):
        proof = proved(with_reports(cluster(text)))
        assert (proof.sentence(), proof.host_findings) == ("Any one node can fail", ())


def test_harmful_loss_of_a_host_is_a_finding_unless_it_is_accepted() -> None:
    pinned = WEB + UNFENCED + "location never web -inf: beta\n"
    assert [each.state for each in proved(cluster(pinned)).host_findings] == ["if alpha fails, web stays down"]
    assert proved(cluster(pinned + "rsc_defaults readiness-ignore=host-loss\n")).host_findings == ()


def test_edit_of_the_holders_clone_instance_leaves_the_other_instance_unproven() -> None:
    question = with_reports(cluster(IP + CLONE + UNFENCED), alpha={"web": {"edited": "/etc/web"}})
    said = proved(question).sentence()
    assert said.startswith("Unproven: /etc/web has changed on alpha since web last started there (crm_resource --restart -r ")
    assert " -N alpha)" in said, "a restart of all instances would end the service if the edit is broken"


@pytest.mark.parametrize(("agent", "verdict"), [("iface-vlan", "Any one node"), ("Dummy", "Unproven"), ("symlink", "If alpha")])
def test_missing_interface_is_certain_only_if_no_earlier_resource_could_provide_it(agent: str, verdict: str) -> None:
    question = cluster(f"primitive first {agent}\n{IP}group shop first ip\n{UNFENCED}")
    missing = {"ip": {"problems": (Problem(ProblemCode.INTERFACE, "it is missing", "create it"),)}}
    assert proved(with_reports(question, beta=missing)).sentence().startswith(verdict)


def test_fence_device_that_lacks_a_target_is_one_finding() -> None:
    unknown = Problem("readiness.fence-device", "the device does not list alpha", "correct its map", "alpha")
    proof = proved(with_reports(cluster(WEB + device("switch", "fence_apc")), beta={"switch": {"problems": (unknown,)}}))
    assert proof.sentence().startswith("If alpha fails, web stays down: alpha cannot be fenced")
    assert [each.detail for each in (*proof.findings, *proof.host_findings)] == [unknown.text]


def test_host_that_no_device_can_fence_gets_advice_about_the_host_map() -> None:
    question = cluster(WEB + 'primitive switch stonith:fence_apc params pcmk_host_map="alpha.example.org:1"\n')
    assert "pcmk_host_map" in proved(with_reports(question)).host_findings[0].advice.first


def test_edit_that_is_known_to_be_broken_gets_no_advice_to_drill() -> None:
    broken = {"web": {"edited": "/etc/web", "is_newly_invalid": True}}
    said = proved(with_reports(cluster(WEB + UNFENCED), alpha=broken)).sentence()
    assert said.startswith("Unproven: /etc/web has changed on alpha since web last started there (crm doctor)")
