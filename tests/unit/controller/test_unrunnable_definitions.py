"""A definition that cannot be run fences nobody, and a resource is stopped by the agent that started it."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.base.operations import AgentExited, NoExitCodeReason, RunAgent
from tests.support.cluster import SimulatedCluster
from tests.support.fencing import Fencing
from tests.support.hosts import Host
from tests.support.part import Part, Proceed
from tests.support.services import FENCING, Services, crm_cluster, service

pytestmark = pytest.mark.slow

OCF = 'class="ocf" provider="site" type="Service"'
LARGE = "x" * 70_000


def primitive(agent: str = OCF, inner: str = "", name: str = "app") -> str:
    return f'<primitive id="{name}" {agent}>{inner}</primitive>'


def pairs(tag: str, name: str, value: str = "1") -> str:
    return f'<{tag} id="set"><nvpair id="pair" name="{name}" value="{value}"/></{tag}>'


UNRUNNABLE = {
    "class": (primitive('class="heartbeat" type="app"'), "its class is 'heartbeat'"),
    "script": (primitive('class="lsb" type="../app"'), "the agent name '../app' is not allowed"),
    "unit": (primitive('class="systemd" type="my app"'), "the unit name 'my app' is not allowed"),
    "provider": (primitive('class="ocf" provider="a/b" type="Service"'), "the provider name 'a/b' is not allowed"),
    "parameter": (primitive(inner=pairs("instance_attributes", "a=b")), "the parameter name 'a=b' is not allowed"),
    "meta": (primitive(inner=pairs("meta_attributes", "note", LARGE)), "note is longer than the limit"),
    "stop": (
        primitive(
            inner=f'<operations><op id="o" name="stop" interval="0">{pairs("instance_attributes", "a=b")}</op></operations>'
        ),
        "the parameter name 'a=b' is not allowed",
    ),
}


class UnusableAgent(Part):
    """Makes the agent of the resource `app` fail to launch on the hosts in `faults`."""

    def __init__(self) -> None:
        self.faults: dict[str, NoExitCodeReason] = {}

    def touch(self, proceed: Proceed, host: Host, effect: Any) -> None:
        if isinstance(effect, RunAgent) and effect.resource == "app" and host.name in self.faults:
            self.cluster.step_later(0, host.id, AgentExited(effect.run, None, b"", b"", "cannot launch", self.faults[host.name]))
        else:
            proceed(host, effect)


def fenced_hosts(cluster: SimulatedCluster) -> list[str]:
    cluster.run(5)
    return [call.split()[2] for call in cluster.part(Fencing).asked if " reboot " in call]


def replace_app(cluster: SimulatedCluster, xml: str) -> None:
    assert cluster.configure("n1", "resources", xml, "replace")["ok"]
    cluster.run(2)


@pytest.mark.parametrize("standard", ["lsb", "service"])
def test_init_script_with_a_full_path_is_run(standard: str) -> None:
    cluster = crm_cluster(FENCING)
    cluster.agents["ctl", "status"] = 3
    assert cluster.configure("n1", "resources", primitive(f'class="{standard}" type="/srv/my app/ctl"'), "create")["ok"]
    assert fenced_hosts(cluster) == []
    assert [call for call in cluster.ran if "status" not in call] == [f"{cluster.where()['app']} ctl start"]


@pytest.mark.parametrize(
    "kind", [pytest.param(kind, marks=() if kind == "stop" else pytest.mark.thorough) for kind in UNRUNNABLE]
)
def test_new_unrunnable_definition_gets_no_operation_and_says_why(kind: str) -> None:
    xml, reason = UNRUNNABLE[kind]
    cluster = crm_cluster(FENCING, service("db", on="n2"))
    assert cluster.configure("n1", "resources", xml, "create")["ok"]
    assert fenced_hosts(cluster) == []
    assert cluster.where() == {"switch": "n1", "db": "n2", "app": "Stopped"}
    assert cluster.root.xpath("//lrm_resource[@id='app']") == []
    assert reason in " ".join(cluster.shell.crm("n1", "resource", "why", "app")[2].split())
    assert reason in " ".join(cluster.shell.crm("n1", "verify")[2].split())
    replace_app(cluster, primitive())
    assert len(cluster.part(Services).calls("probe", "app")) == 3
    assert cluster.part(Services).nodes_of("app") == cluster.where()["app"]


@pytest.mark.parametrize("kind", ["class", "parameter"])
def test_running_resource_is_blocked_while_its_definition_is_unrunnable(kind: str) -> None:
    xml, reason = UNRUNNABLE[kind]
    members = (service("disk"), "primitive app ocf:site:Service", service("front"))
    cluster = crm_cluster(FENCING, *members, "group site disk app front", "location home site 100: n2")
    services = cluster.part(Services)
    replace_app(cluster, xml)
    assert services.calls("stop") == []
    assert reason in " ".join(cluster.shell.crm("n1", "resource", "why", "app")[2].split())
    cluster.shell.force("node standby n2")
    assert fenced_hosts(cluster) == []
    assert [services.nodes_of(name) for name in ("disk", "app")] == ["n2", "n2"]
    replace_app(cluster, primitive())
    assert {services.nodes_of(name) for name in ("disk", "app", "front")} in ({"n1"}, {"n3"})


@pytest.mark.thorough
def test_what_depends_on_an_unrunnable_definition_does_not_start() -> None:
    cluster = crm_cluster(FENCING)
    group = f'<group id="site">{primitive(name="disk")}{UNRUNNABLE["class"][0]}{primitive(name="front")}</group>'
    assert cluster.configure("n1", "resources", f'<clone id="all">{group}</clone>', "create")["ok"]
    assert fenced_hosts(cluster) == []
    assert cluster.part(Services).nodes_of("front") == ""


@pytest.mark.thorough
def test_blocked_unrunnable_definition_does_not_hold_up_a_shutdown() -> None:
    cluster = crm_cluster(FENCING, service("app", on="n2"))
    replace_app(cluster, UNRUNNABLE["script"][0])
    cluster.shut_down("n2")
    assert fenced_hosts(cluster) == []
    assert cluster.part(Services).nodes_of("app") == "n2"


@pytest.mark.thorough
def test_deleted_unrunnable_definition_is_stopped_as_it_was_started() -> None:
    cluster = crm_cluster(FENCING, "primitive app ocf:site:Service params port=1")
    replace_app(cluster, UNRUNNABLE["class"][0])
    assert cluster.configure("n1", "resources", '<primitive id="app"/>', "delete")["ok"]
    assert fenced_hosts(cluster) == []
    assert [call.environment["OCF_RESKEY_port"] for call in cluster.part(Services).calls("stop")] == ["1"]


@pytest.mark.parametrize(
    "agent", ['class="ocf" provider="pacemaker" type="Dummy"', 'class="ocf" provider="heartbeat" type="IPaddr2"']
)
def test_resource_whose_agent_is_exchanged_is_stopped_by_the_old_agent(agent: str) -> None:
    cluster = crm_cluster(FENCING, service("app", on="n2"))
    replace_app(cluster, primitive(agent, pairs("instance_attributes", "ip", "172.16.0.100")))
    assert fenced_hosts(cluster) == []
    assert cluster.part(Services).nodes_of("app") == ""
    assert cluster.where()["app"] == "n2"


@pytest.mark.parametrize("agent", ["heartbeat:IPaddr2", "standfast:check", "standfast:notify", "pacemaker:remote"])
@pytest.mark.thorough
def test_built_in_agent_with_wrong_parameters_fences_no_member(agent: str) -> None:
    cluster = crm_cluster(FENCING)
    provider, name = agent.split(":")
    xml = primitive(f'class="ocf" provider="{provider}" type="{name}"', pairs("instance_attributes", "ip", "nonsense"))
    assert cluster.configure("n1", "resources", xml, "create")["ok"]
    assert fenced_hosts(cluster) == []


@pytest.mark.thorough
def test_agent_that_is_not_executable_fences_nobody() -> None:
    agent = UnusableAgent()
    agent.faults = dict.fromkeys(("n1", "n2"), NoExitCodeReason.DENIED)
    cluster = crm_cluster(FENCING, service("app", on="n1"), parts=[agent])
    assert fenced_hosts(cluster) == []
    assert cluster.part(Services).nodes_of("app") == "n3"


@pytest.mark.parametrize("fault", [NoExitCodeReason.MISSING, NoExitCodeReason.DENIED])
def test_agent_that_became_unusable_fences_only_the_node_where_its_service_runs(fault: NoExitCodeReason) -> None:
    cluster = crm_cluster(FENCING, service("app", on="n1"), "location next app 50: n2", nodes=4, parts=[UnusableAgent()])
    cluster.part(UnusableAgent).faults = {"n1": fault, "n2": fault}
    assert cluster.shell.crm("n3", "node", "standby", "n1")[0]
    assert fenced_hosts(cluster) == ["n1"]
    cluster.meet()
    assert fenced_hosts(cluster) == ["n1"]
    assert cluster.part(Services).nodes_of("app") in ("n3", "n4")


@pytest.mark.parametrize("fault", [NoExitCodeReason.DENIED, pytest.param(NoExitCodeReason.MISSING, marks=pytest.mark.thorough)])
def test_service_whose_agent_became_unusable_does_not_start_twice_after_its_manager_restarts(fault: NoExitCodeReason) -> None:
    cluster = crm_cluster(service("app", on="n2"), parts=[UnusableAgent()])
    cluster.part(UnusableAgent).faults = {"n2": fault, "n3": fault}
    for node in ("n2", "n3", "n2"):
        cluster.restart_manager(node)
        cluster.run(3)
        assert cluster.part(Services).nodes_of("app") == "n2"
    cluster.shell.define(FENCING)
    assert fenced_hosts(cluster) == ["n2"]
    cluster.meet()
    assert cluster.part(Services).nodes_of("app") == "n1"
