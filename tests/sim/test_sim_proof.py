"""Tests the failure predictions of `crm what-if`, and checks them against the simulated cluster's behaviour."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from standfast.config.cluster_config import ClusterConfig
from standfast.config.parse_corosync_conf import parse_config
from standfast.diagnosis.explain.explain_resource import SchedulerInput
from standfast.diagnosis.failure_proof import (
    HOST,
    NETWORK,
    MembershipSimulationInput,
    Partition,
    PartitionsAfterFault,
    SingleFaultAnalysis,
    faults_worsened_by_change,
    membership_simulation_input,
    simulate_single_faults,
)
from standfast.sim.cluster.cluster_world import WALL_CLOCK_START_S
from standfast.sim.rehearsal_faults import Fault, FaultSimulation
from standfast.sim.rehearsal_world import simulate_partitions
from standfast.sim.rehearsed_cluster import build_rehearsed_cluster
from standfast.startup.quorum_section import quorum_settings
from standfast.tools.rehearse import _parse_crm_text
from tests.sim.readiness_rig import NAMES, UNFENCED, cluster, with_reports

IP = "primitive ip IPaddr2 params ip=10.0.0.100 cidr_netmask=24 op monitor interval=10s\n"
WEB = "primitive web ocf:heartbeat:Dummy op monitor interval=10s\n"
DB = """\
primitive db ocf:pacemaker:Stateful op monitor interval=9s role=Promoted op monitor interval=10s role=Unpromoted
clone dbs db meta promotable=true
"""
DEVICE = "device {\nmodel: net\nnet {\nhost: 10.0.0.150\n}\n}"


def conf(nodes: int = 2, quorum: str = "", links: int = 1) -> ClusterConfig:
    text = "totem {\nversion: 2\ncluster_name: shop\n}\nnodelist {\n"
    for number, name in enumerate(NAMES[:nodes], 1):
        rings = "".join(f"ring{link}_addr: 10.{link}.0.{number}\n" for link in range(links))
        text += f"node {{\nname: {name}\nnodeid: {number}\n{rings}}}\n"
    return parse_config(
        f"{text}}}\nquorum {{\nprovider: corosync_votequorum\n{quorum}\n}}\n".encode(), "corosync.conf", lambda *_: None
    )


def splits(config: ClusterConfig, question: SchedulerInput, **changes: Any) -> tuple[PartitionsAfterFault, ...]:
    return tuple(
        simulate_partitions(config, quorum_settings(config.quorum), replace(membership_simulation_input(question, {}), **changes))
    )


def proved(
    question: SchedulerInput, found: tuple[PartitionsAfterFault, ...] = (), *fencings: dict[str, Any]
) -> SingleFaultAnalysis:
    """Return the predictions for a cluster in which every resource has run and passes its readiness tests on every node."""
    return simulate_single_faults(with_reports(question), found, fencings, lambda: True)


def harms(proof: SingleFaultAnalysis) -> list[str]:
    return [loss.fault_and_effect_text() for loss in proof.harmful_faults()]


@pytest.fixture(scope="module")
def pair() -> tuple[PartitionsAfterFault, ...]:
    return splits(conf(quorum="two_node: 1"), cluster(UNFENCED))


@pytest.mark.slow
def test_failure_prediction_reports_the_simulated_outage_of_a_failover_ip(pair: tuple[PartitionsAfterFault, ...]) -> None:
    assert proved(cluster(IP + UNFENCED), pair).sentence() == "Any one node can fail: worst outage 0.41 s, or 5.3 s if it freezes"
    patient = splits(conf(quorum="two_node: 1"), cluster(UNFENCED), bound_ms=900)
    assert proved(cluster(IP + UNFENCED), patient).sentence().startswith("Any one node can fail: worst outage 0.9")


def test_failure_prediction_omits_the_outage_duration_if_node_loss_was_not_simulated() -> None:
    assert proved(cluster(IP + UNFENCED)).sentence() == "Any one node can fail"
    assert proved(cluster(UNFENCED)).sentence() == ""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("nodes", "quorum", "text"),
    [
        (2, "two_node: 1", IP + WEB + "primitive app ocf:heartbeat:Dummy\ngroup all ip web app\n"),
        pytest.param(2, "", IP + WEB, marks=pytest.mark.thorough),
        pytest.param(2, DEVICE, IP + DB, marks=pytest.mark.thorough),
        pytest.param(2, "auto_tie_breaker: 1", IP + WEB, marks=pytest.mark.thorough),
        pytest.param(3, "", IP + WEB + DB + "order o Mandatory: dbs:promote web:start\n", marks=pytest.mark.thorough),
    ],
)
def test_predicted_outage_matches_a_full_simulation_of_each_power_loss(nodes: int, quorum: str, text: str) -> None:
    """Predict from the state of a simulated cluster whose agents take 0.7 s. Then simulate each power loss and compare."""
    config = conf(nodes, quorum)
    whole = build_rehearsed_cluster(config, _parse_crm_text((text + UNFENCED).encode(), "text"), quorum_settings(config.quorum))
    cib = FaultSimulation(whole, 700)._world.cib_of_largest_partition()
    assert cib is not None
    question = SchedulerInput(cib.root, WALL_CLOCK_START_S + 60)
    losses = [loss for loss in proved(question, splits(config, question)).losses if loss.kind == HOST]
    assert [loss.subject for loss in losses] == list(NAMES[:nodes])
    for loss in losses:
        outcome = FaultSimulation(whole, 700).inject_and_measure(Fault("power", (loss.subject,), ""))
        assert outcome is not None
        assert set(loss.resources) == {result.service for result in outcome.results if result.away_us is None}
        if not loss.effect:
            # The simulator counts a service as up until its stop has finished.
            # The prediction counts the outage from the stop request, as the history does.
            stops_ms = {each.service: 700 for each in outcome.results if each.away_us and loss.subject not in each.before}
            away_ms = max((each.away_us or 0) / 1000 + stops_ms.get(each.service, 0) for each in outcome.results)
            assert loss.cost_ms is not None
            assert loss.cost_ms < away_ms + 150
            assert loss.unmeasured or loss.cost_ms > away_ms - 150


@pytest.mark.slow
def test_failure_prediction_warns_that_a_replica_with_a_negative_score_cannot_take_over(
    pair: tuple[PartitionsAfterFault, ...],
) -> None:
    proof = proved(cluster(DB + UNFENCED, alpha={"master-db": "10"}, beta={"master-db": "-INFINITY"}), pair)
    assert proof.sentence() == (
        "If alpha fails, db stays down: the agent of dbs does not trust the data on beta"
        " (its promotion score there is negative) (crm what-if all)"
    )


def test_failure_prediction_warns_of_data_loss_when_the_replica_lags() -> None:
    proof = proved(cluster(DB + UNFENCED, alpha={"master-db": "10"}, beta={"master-db": "5", "db-follows": "0"}))
    assert proof.harmful_faults(HOST)[0].sentence() == "If alpha fails, db loses data: its replica on beta is not in sync"


def test_failure_prediction_warns_that_an_uncleared_failure_prevents_failover() -> None:
    failed = {"fail-count-web#start_0": "INFINITY", "last-failure-web#start_0": str(WALL_CLOCK_START_S)}
    assert harms(proved(cluster(WEB + UNFENCED, beta=failed))) == ["if alpha fails, web stays down"]


@pytest.mark.parametrize(
    ("text", "harm"),
    [
        (WEB, []),
        ("primitive web ocf:heartbeat:Dummy\n", ["if web fails, it stays down"]),
        (WEB.replace("10s", "10s on-fail=block"), ["if web fails, it stays down"]),
        (WEB + "clone webs web meta globally-unique=true\n", []),
        (WEB + "location never web -inf: beta\n", ["if alpha fails, web stays down"]),
        (WEB.replace(" op ", " meta target-role=Stopped op ") + "location never web -inf: beta\n", []),
    ],
)
def test_failure_prediction_names_what_would_go_wrong_in_each_risky_configuration(text: str, harm: list[str]) -> None:
    assert harms(proved(cluster(text + UNFENCED))) == harm


def test_failure_prediction_warns_that_a_single_online_host_has_no_failover() -> None:
    said = "If alpha fails, ip stays down: no other host is online (crm what-if all)"
    assert proved(cluster(IP + UNFENCED, nodes=1)).sentence() == said


@pytest.mark.slow
def test_failure_prediction_adds_fencing_time_to_the_outage_and_warns_if_no_device_can_fence(
    pair: tuple[PartitionsAfterFault, ...],
) -> None:
    text = IP + 'primitive power stonith:fence_apc params pcmk_host_list="alpha beta" op monitor interval=60s\n'
    text += "location here ip 100: alpha\n"
    said = proved(cluster(text), pair).lines()[0]
    assert said == "alpha can fail: outage at least 3.4 s, or 5.3 s if it freezes (not measured yet: fencing of alpha)"
    done = {"target": "alpha", "phase": "success", "action": "reboot", "delegate": "beta", "began_s": 100, "completed_s": 107}
    assert proved(cluster(text), pair, done).sentence() == "Any one node can fail: worst outage 10.4 s"
    for broken in (text + "location far power -inf: beta\n", text.replace("alpha beta", "beta")):
        assert proved(cluster(broken), pair).harmful_faults(HOST)[0].why.endswith("may use can fence alpha")


@pytest.mark.thorough
def test_failure_prediction_warns_of_split_brain_unless_a_second_link_works(pair: tuple[PartitionsAfterFault, ...]) -> None:
    question = cluster(IP + WEB + UNFENCED)
    assert harms(proved(question, pair)) == ["if link 0 between the hosts fails, web runs twice"]
    config = conf(quorum="two_node: 1", links=2)
    assert harms(proved(question, splits(config, question))) == []
    one_left = splits(config, question, pulled=(("beta", 0),))
    assert harms(proved(question, one_left)) == ["if link 1 between the hosts fails, web runs twice"]


@pytest.mark.thorough
def test_failure_prediction_computes_quorum_from_the_members_and_the_quorum_device() -> None:
    two_of_three = splits(conf(3), cluster(UNFENCED, 3), members=("alpha", "beta"))
    assert [split.sides for split in two_of_three[:2]] == [(Partition((name,), is_quorate=False),) for name in ("beta", "alpha")]
    question = cluster(IP + UNFENCED)
    without_vote = proved(question, splits(conf(quorum=DEVICE), question, has_third_vote=False))
    assert [(loss.kind, "quorum" in loss.why) for loss in without_vote.harmful_faults()] == [
        (HOST, True),
        (HOST, True),
        (NETWORK, True),
    ]


def test_failure_prediction_takes_link_states_and_timeout_from_the_engine_status() -> None:
    peers = [{"node": node, "links": [["a", True], ["b", node == 1]], "bound_ms": 610} for node in (1, 2)]
    state = membership_simulation_input(cluster(UNFENCED), {"local": 1, "peers": peers, "device": {"state": "Connect failed"}})
    nodes = (("1", "alpha"), ("2", "beta"))
    assert state == MembershipSimulationInput(
        nodes, ("alpha", "beta"), "stop", (("beta", 1),), has_third_vote=False, bound_ms=600
    )


def test_failure_prediction_flags_a_config_change_only_if_it_worsens_a_fault_outcome() -> None:
    pinned = WEB + UNFENCED + "location never web -inf: beta\n"
    assert faults_worsened_by_change(cluster(pinned), cluster(pinned + IP).root, (), lambda: True) == ((), 0)
    worse, _ = faults_worsened_by_change(
        cluster(pinned), cluster(pinned + IP + "colocation with inf: ip web\n").root, (), lambda: True
    )
    assert [loss.resources for loss in worse] == [("web", "ip")]


def test_failure_prediction_that_runs_out_of_time_lists_the_faults_it_skipped() -> None:
    turns = iter([True])
    proof = simulate_single_faults(cluster(IP + UNFENCED), (), (), lambda: next(turns, False))
    assert proof.sentence() == "The cluster is too large to rehearse the loss of every host"
    assert proof.lines()[-1] == "Not rehearsed for lack of time: beta, ip"


@pytest.mark.slow
def test_predicted_outage_includes_the_patience_of_a_cluster_with_a_service() -> None:
    question = cluster(f"{IP}{WEB}group shop ip web\n{UNFENCED}")
    said = proved(question, splits(conf(quorum="two_node: 1"), question)).sentence()
    assert said.startswith("Any one node can fail: worst outage 5.4 s, or 8.2 s if it freezes")


@pytest.mark.slow
def test_promotion_has_the_takeover_wait_even_if_quorum_is_ignored() -> None:
    def cost_ms(policy: str) -> int | None:
        scores = {"alpha": {"master-db": "10"}, "beta": {"master-db": "5"}}
        question = cluster(f"{DB}{UNFENCED}property no-quorum-policy={policy}\n", **scores)
        return proved(question, splits(conf(quorum=DEVICE), question)).losses[0].cost_ms

    assert cost_ms("ignore") == cost_ms("stop") > 0


def test_reason_for_a_lost_primary_does_not_repeat_that_its_host_is_offline() -> None:
    question = cluster(f"{IP}{DB}{UNFENCED}colocation with-db inf: ip dbs:Promoted\n", alpha={"master-db": "10"})
    assert proved(question).losses[0].why == "ip has to be with the primary of dbs, which has none (with-db)"
