"""Tests the advice for a service that counts as running, but that clients cannot reach, and for what a resource lacks."""

from __future__ import annotations

import pytest

from standfast.base.cluster_status import ObservedClusterState, ResourceStatus
from standfast.base.operations import Agent, AgentClass
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.explain.remedies import Advisor
from standfast.diagnosis.findings.reachability_advice import analyse_unreachable
from standfast.executor.agent_environment import package_hint
from standfast.runtime.readiness.socket_faults import dead_backend_server
from tests.sim.readiness_rig import UNFENCED, cluster

HEADER = "# pxname,svname,status,type,check_desc,last_chk\nweb,FRONTEND,OPEN,0,,\nstats,BACKEND,UP,1,,\n"


def commands_for(lapse, situation: ObservedClusterState) -> list[str]:
    return [*analyse_unreachable(lapse, situation, lambda _state, command, _node: Advice(commands=(command,))).advice.commands]


def web(agent: str = "systemd:nginx", **state: bool) -> ResourceStatus:
    return ResourceStatus("web", "primitive", agent, "Started", nodes=("n1",), **state)


@pytest.mark.parametrize("kind", ["not-listening", "not-accepting"])
@pytest.mark.parametrize(
    ("top", "commands"),
    [
        (ResourceStatus("site", "group", children=(web(),)), ["crm resource restart web"]),
        (ResourceStatus("webs", "clone", children=(web(),)), ["crm_resource --restart -r webs -N n1"]),
        (web(managed=False, maintenance=True), ["systemctl restart nginx"]),
        (
            web("ocf:heartbeat:nginx", managed=False),
            [f"crm_resource --force --force-{verb} -r web" for verb in ("stop", "start")],
        ),
        (web("ocf:standfast:check"), []),
    ],
)
def test_restart_is_advised_by_the_command_that_works_in_the_present_state(
    kind: str, top: ResourceStatus, commands: list[str]
) -> None:
    lapse = {"resource": "vip", "node": "n1", "kind": kind, "subject": "web", "text": ""}
    assert commands_for(lapse, ObservedClusterState(resources=(top,))) == commands


@pytest.mark.parametrize("subject", ["web", "vip"])
def test_advice_for_a_server_that_takes_no_clients_begins_with_its_load(subject: str) -> None:
    lapse = {"resource": "vip", "node": "n1", "kind": "not-accepting", "subject": subject, "text": ""}
    situation = ObservedClusterState(resources=(web(), ResourceStatus("vip", "primitive")))
    assert analyse_unreachable(lapse, situation, lambda *_: Advice()).advice.first.startswith("look at the load on n1")


@pytest.mark.parametrize(
    ("state", "options", "command"),
    [
        ({"maintenance": True}, (("maintenance-mode", "true"),), "crm maintenance off"),
        ({"maintenance": True}, (), "crm resource maintenance dbs off"),
        ({}, (), "crm resource manage dbs"),
    ],
)
def test_unmanaged_primary_is_never_restarted_by_hand(state, options, command: str) -> None:
    primary = ResourceStatus("db", "primitive", "ocf:heartbeat:mysql", "Promoted", nodes=("n1",), managed=False, **state)
    situation = ObservedClusterState(resources=(ResourceStatus("dbs", "clone", children=(primary,)),), options=options)
    lapse = {"resource": "vip", "node": "n1", "kind": "not-listening", "subject": "db", "text": ""}
    assert commands_for(lapse, situation) == [command]


@pytest.mark.parametrize(
    ("statuses", "is_dead"),
    [(["DOWN", "DOWN 1/2"], True), (["MAINT", "DOWN"], True), (["DOWN", "UP"], False), (["no check"], False), ([], False)],
)
def test_proxy_has_no_backend_only_if_a_server_is_down_and_none_is_up(statuses: list[str], is_dead: bool) -> None:
    statistics = HEADER + "".join(f"app,one,{status},2,Layer4 timeout,\n" for status in statuses)
    assert dead_backend_server(statistics) == "app/one (Layer4 timeout)" * is_dead


def test_provider_of_a_missing_agent_does_not_decide_its_package() -> None:
    assert "resource-agents-paf" in package_hint(Agent(AgentClass.OCF, "heartbeat", "pgsqlms"))
    assert "perhaps from resource-agents" in package_hint(Agent(AgentClass.OCF, "heartbeat", "haproxy"))


@pytest.mark.parametrize(
    ("setter", "attribute", "repair"),
    [
        ("ocf:pacemaker:ping params host_list=10.0.0.1", "pingd", "let the nodes' pings reach 10.0.0.1"),
        ("ocf:pacemaker:ping params host_list=10.0.0.1", "ping", "no node has the attribute ping (watch sets pingd)"),
        ("ocf:pacemaker:ping params host_list=10.0.0.1 meta target-role=Stopped", "pingd", "get watch to run"),
        ("ethmonitor params interface=eth1", "ethmonitor-eth1", "repair the link of eth1"),
    ],
)
def test_ban_by_a_node_attribute_names_what_that_attribute_stands_for(setter: str, attribute: str, repair: str) -> None:
    text = f"primitive app Dummy\nprimitive watch {setter}\nclone watches watch\n"
    question = cluster(f"{UNFENCED}{text}location up app rule -inf: not_defined {attribute} or {attribute} lte 0\n")
    assert Advisor(question).advise_on_outage("app").advice.first.startswith(repair)
