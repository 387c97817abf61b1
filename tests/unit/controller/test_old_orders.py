"""A host must not execute the commands in its queue that a freeze or a change of the configuration has made stale."""

from __future__ import annotations

import pytest

from standfast.base.effects import ControllerTimer, TimerFired
from standfast.cib import element_lookup
from standfast.controller.manager_messages import RunFencing
from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.configuration import DUMMY, VIP, options
from tests.support.fencing import Fencing, device
from tests.support.freezing import Freezing
from tests.support.remote_host import RemoteHost
from tests.support.slow_agents import SlowAgents, database, service, with_slow_agents

PREFERS = '<rsc_location id="{0}-on-{1}" rsc="{0}" node="{1}" score="{2}"/>'


def role(name: str, value: str) -> str:
    pair = f'<nvpair id="{name}-role" name="target-role" value="{value}"/>'
    return f'<meta_attributes id="{name}-m">{pair}</meta_attributes>'


def primitive(name: str, value: str, agent: str = 'provider="heartbeat" type="Dummy"', content: str = "") -> str:
    return f'<primitive id="{name}" class="ocf" {agent}>{content}{role(name, value)}</primitive>'


def tell(rig: SimulatedCluster, name: str, value: str) -> None:
    """Set a resource's target-role as an administrator would, without waiting for the result."""
    xml = f'<primitive id="{name}">{role(name, value)}</primitive>'
    rig.ask("n1", "cib.apply", wait=False, operations=[{"kind": "modify", "scope": "resources", "xml": xml}])


@pytest.mark.slow
def test_resumed_manager_does_not_start_a_service_that_has_moved_to_another_host() -> None:
    """The host's cluster layer kept running, so the view does not change."""
    rig = simulated_cluster(nodes=3, parts=[Freezing()])
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="false"), "modify"),
        ("resources", primitive("db", "Stopped"), "create"),
        ("constraints", PREFERS.format("db", "n2", 100), "create"),
    )
    rig.run(2)
    tell(rig, "db", "Started")
    rig.part(Freezing).frozen = "n2"
    rig.run(30)
    rig.part(Freezing).manager_hangs("n2")
    rig.run(100)
    assert rig.running == {("n1", "db")}
    rig.configure("n1", "constraints", PREFERS.format("db", "n1", 200), "create")

    rig.ran.clear()
    rig.part(Freezing).go_on()
    rig.run(5)
    assert rig.running == {("n1", "db")}
    assert not [done for done in rig.ran if done.endswith((" start", " stop"))]


SERVICES = [f"s{number}" for number in range(10)]
"""More services than a host starts in parallel, so that some starts are queued."""


def start_many_on_n2() -> SimulatedCluster:
    rig = simulated_cluster(nodes=3, parts=[Freezing()])
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="false"), "modify"),
        *(("resources", primitive(name, "Stopped"), "create") for name in SERVICES),
        *(("constraints", PREFERS.format(name, "n2", 100), "create") for name in SERVICES),
    )
    rig.run(2)
    changes = [(f'<primitive id="{name}">{role(name, "Started")}</primitive>') for name in SERVICES]
    given = [{"kind": "modify", "scope": "resources", "xml": xml} for xml in changes]
    rig.ask("n1", "cib.apply", wait=False, operations=given)
    rig.run(0.004)
    assert 0 < len(rig.running) < len(SERVICES)
    return rig


@pytest.mark.slow
def test_resumed_frozen_host_does_not_run_its_stale_queued_starts() -> None:
    rig = start_many_on_n2()
    begun = set(rig.running)
    rig.part(Freezing).frozen = "n2"
    rig.run(0.1)
    rig.install(1, 3)
    rig.run(3)
    rig.part(Freezing).go_on()
    rig.run(0.1)
    assert {(node, name) for node, name in rig.running if node == "n2"} == begun
    rig.install(1, 2, 3, wait=False)
    for _ in range(100):
        rig.run(0.001)
        assert {name for node, name in rig.running if node == "n2"} - {name for _, name in begun} <= {
            name for name in SERVICES if not rig.running & {("n1", name), ("n3", name)}
        }
    rig.run(3)
    assert sorted(name for _, name in rig.running) == SERVICES


@pytest.mark.slow
@pytest.mark.parametrize("after_ms", [1, 4, 9])
def test_queued_starts_still_run_when_an_unrelated_host_dies(after_ms: int) -> None:
    rig = start_many_on_n2()
    rig.run(after_ms / 1000)
    rig.host("n3").is_up = False
    rig.install(1, 2)
    rig.run(3)
    assert rig.running == {("n2", name) for name in SERVICES}
    assert not [done for done in rig.ran if done.endswith(" stop")]


def with_queued_starts() -> tuple[SimulatedCluster, set[str]]:
    """Return a cluster in which slow starts fill all slots of n2, and the services whose starts are queued behind them."""
    rig = with_slow_agents("".join(f"{service(name)}location {name}-on-n2 {name} 100: n2\n" for name in SERVICES))
    agents = rig.part(SlowAgents)
    rig.configure("n1", "crm_config", options(stop_all_resources="true"))
    rig.run(2)
    agents.take_calls()
    agents.slow = {f"n2 {name} start" for name in SERVICES}
    rig.configure("n1", "crm_config", options(stop_all_resources="false"))
    rig.run(2)
    queued = set(SERVICES) - {call.split()[1] for call in agents.take_calls()}
    assert 0 < len(queued) < len(SERVICES)
    return rig, queued


@pytest.mark.parametrize(
    ("scope", "xml"),
    [
        ("crm_config", options(maintenance_mode="true")),
        ("crm_config", options(stop_all_resources="true")),
        ("constraints", '<rsc_location id="ban" rsc-pattern="s.*" node="n2" score="-INFINITY"/>'),
    ],
    ids=["maintenance", "stop", "ban"],
)
def test_queued_start_does_not_run_after_the_configuration_has_forbidden_it(scope: str, xml: str) -> None:
    rig, _ = with_queued_starts()
    rig.configure("n1", scope, xml)
    rig.part(SlowAgents).release()
    assert not [call for call in rig.part(SlowAgents).calls if call.startswith("n2") and call.endswith(" start")]


def test_queued_start_runs_once_after_an_unrelated_change() -> None:
    rig, queued = with_queued_starts()
    rig.configure("n1", "crm_config", options(cluster_recheck_interval="5min"))
    rig.part(SlowAgents).release()
    assert sorted(rig.part(SlowAgents).calls) == sorted(f"n2 {name} start" for name in queued)


@pytest.mark.parametrize(("option", "is_promoted"), [("maintenance_mode", False), ("enable_acl", True)])
def test_queued_promotion_yields_only_to_maintenance(option: str, is_promoted: bool) -> None:
    only_on_n2 = "".join(f"location not-{node} dbs role=Promoted -inf: {node}\n" for node in ("n1", "n3"))
    rig = with_slow_agents(database("target-role=Unpromoted") + only_on_n2 + "property node-action-limit=1")
    agents = rig.part(SlowAgents)
    agents.slow = {"n2 busy start"}
    rig.shell.define(service("busy") + "location here busy inf: n2")
    rig.run(2)
    rig.configure("n1", "resources", '<nvpair id="dbs-meta_attributes-target-role" name="target-role" value="Started"/>')
    rig.run(2)
    assert agents.take_calls() == ["n2 busy start"]
    rig.configure("n1", "crm_config", options(**{option: "true"}))
    agents.release()
    assert agents.calls == ["n2 db promote"] * is_promoted


def with_far(value: str) -> SimulatedCluster:
    """Return a cluster in which `web` prefers the remote node `far`. n2 runs the connection, whose target-role is `value`."""
    rig = simulated_cluster(nodes=3, parts=[Freezing(), RemoteHost()])
    server = '<instance_attributes id="far-i"><nvpair id="far-s" name="server" value="172.16.0.150"/></instance_attributes>'
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="false"), "modify"),
        ("resources", primitive("far", value, 'provider="pacemaker" type="remote"', server), "create"),
        ("resources", primitive("web", "Started"), "create"),
        ("constraints", PREFERS.format("far", "n2", 100), "create"),
        ("constraints", PREFERS.format("web", "far", "INFINITY"), "create"),
    )
    rig.run(2)
    return rig


@pytest.mark.slow
def test_resumed_frozen_host_does_not_steal_a_remote_nodes_connection() -> None:
    rig = with_far("Stopped")
    tell(rig, "far", "Started")
    rig.part(Freezing).frozen = "n2"
    rig.run(0.1)
    rig.install(1, 3)
    rig.run(3)
    assert rig.where() == {"far": "n1", "web": "far"}
    rig.part(Freezing).go_on()
    rig.run(1)
    assert not [line for line in rig.host("n1").told if "is lost" in line]


@pytest.mark.slow
def test_resumed_frozen_host_does_not_run_a_stale_stop_on_a_remote_node() -> None:
    rig = with_far("Started")
    assert rig.where() == {"far": "n2", "web": "far"}
    rig.part(Freezing).frozen = "n2"
    tell(rig, "web", "Stopped")
    rig.run(0.1)
    rig.install(1, 3)
    tell(rig, "web", "Started")
    rig.run(3)
    assert rig.part(RemoteHost).far.running == {"web"}
    rig.part(RemoteHost).far.ran.clear()
    rig.part(Freezing).go_on()
    rig.install(1, 2, 3)
    rig.run(3)
    assert rig.part(RemoteHost).far.ran == []


def with_service_on_n3() -> SimulatedCluster:
    rig = simulated_cluster(nodes=4, parts=[Freezing(), Fencing()])
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="true", no_quorum_policy="ignore"), "modify"),
        ("resources", device(pcmk_host_list="n1 n3"), "create"),
        ("resources", DUMMY, "create"),
        ("constraints", PREFERS.format("dummy", "n3", 100), "create"),
        ("constraints", PREFERS.format("fence", "n2", 100), "create"),
    )
    rig.run(2)
    assert rig.where() == {"fence": "n2", "dummy": "n3"}
    rig.part(Fencing).asked.clear()
    return rig


@pytest.mark.slow
def test_resumed_frozen_host_does_not_fence_a_node_that_has_rejoined() -> None:
    rig = with_service_on_n3()
    rig.part(Freezing).freezes_at = RunFencing
    rig.install(1, 2, 4)
    assert rig.part(Freezing).frozen == "n2"
    rig.install(1, 4)
    rig.run(2)
    assert "n1 reboot n3" in rig.part(Fencing).asked
    rig.start_again("n3")
    rig.install(1, 3, 4)
    rig.run(2)

    rig.part(Fencing).asked.clear()
    rig.part(Freezing).go_on()
    rig.run(1)
    assert not [asked for asked in rig.part(Fencing).asked if "reboot" in asked]
    assert rig.host("n3").is_up


@pytest.mark.slow
@pytest.mark.parametrize("after_ms", [0.8, 1.0, 1.2, 1.4, 1.6])
def test_fencing_job_dropped_by_a_membership_change_is_assigned_again(after_ms: float) -> None:
    rig = with_service_on_n3()
    rig.install(1, 2, 4, wait=False)
    rig.run(after_ms / 1000)
    rig.install(1, 2, 4)
    rig.run(3)
    assert [asked for asked in rig.part(Fencing).asked if "reboot" in asked] == ["n2 reboot n3"]
    assert rig.fencings("n1") == [("n3", "reboot", "success", "n2")]


@pytest.mark.slow
def test_stale_remote_operation_result_from_a_resumed_host_is_ignored() -> None:
    """The result was in transit when its host froze, and another host has moved the service since."""
    rig = with_far("Started")
    tell(rig, "web", "Stopped")
    rig.run(1)
    rig.part(RemoteHost).far.takes_us = 150_000
    tell(rig, "web", "Started")
    rig.run(0.1)
    rig.part(Freezing).frozen = "n2"
    rig.run(0.1)
    rig.install(1, 3)
    rig.run(2)
    rig.configure("n1", "constraints", PREFERS.format("web", "n3", "INFINITY"))
    rig.ask("n1", "cib.apply", operations=[{"kind": "delete", "xpath": "//rsc_location[@id='web-on-far']"}])
    rig.run(2)
    assert rig.running == {("n3", "web")}

    rig.ran.clear()
    rig.part(Freezing).go_on()
    rig.install(1, 2, 3)
    rig.run(5)
    assert rig.running == {("n3", "web")}
    assert rig.ran == []


@pytest.mark.slow
def test_resumed_frozen_host_does_not_run_a_stale_stop_of_a_remote_connection() -> None:
    rig = with_far("Started")
    tell(rig, "web", "Stopped")
    rig.run(1)
    rig.part(Freezing).frozen = "n2"
    tell(rig, "far", "Stopped")
    rig.run(0.1)
    rig.install(1, 3)
    tell(rig, "far", "Started")
    rig.run(3)
    assert rig.where() == {"far": "n1", "web": "Stopped"}
    rig.configure("n1", "status", '<node_state id="far"><transient_attributes id="far"/></node_state>')
    rig.part(Freezing).go_on()
    rig.install(1, 2, 3)
    rig.run(3)
    state = element_lookup.node_state(rig.host("n1").node.controller.cib.root, "far")
    assert state is not None
    assert state.get("in_ccm") == "true"
    assert state.find("transient_attributes") is not None


@pytest.mark.slow
def test_resumed_frozen_host_does_not_run_a_stale_failover_ip_handover() -> None:
    """A handover skips the probe for duplicate addresses, so a stale one would be especially dangerous."""
    rig = simulated_cluster(nodes=3, parts=[Freezing()])
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="false"), "modify"),
        ("resources", VIP, "create"),
        ("constraints", PREFERS.format("vip", "n1", 100), "create"),
    )
    rig.run(2)
    assert rig.holders() == ["n1"]
    rig.part(Freezing).frozen = "n2"
    rig.configure("n1", "constraints", PREFERS.format("vip", "n2", 1000))
    assert rig.holders() == []
    rig.install(1, 3)
    rig.run(0.2)
    assert rig.holders() == ["n1"]

    rig.part(Freezing).go_on()
    rig.run(0.2)
    assert rig.holders() == ["n1"]


@pytest.mark.slow
def test_resumed_former_coordinator_starts_and_stops_no_resources() -> None:
    """The host resumes slowly, so it sends decisions based on old messages before it has read the newer ones."""
    rig = simulated_cluster(nodes=3, parts=[Freezing()])
    in_order = '<rsc_order id="o" first="a" then="b"/>'
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="false"), "modify"),
        *(("resources", primitive(name, "Stopped"), "create") for name in ("a", "b")),
        *(("constraints", PREFERS.format(name, "n3", 100), "create") for name in ("a", "b")),
        ("constraints", in_order, "create"),
    )
    rig.run(2)
    tell(rig, "a", "Started")
    tell(rig, "b", "Started")
    rig.run(0.003)
    assert rig.running == {("n3", "a")}
    rig.part(Freezing).frozen = "n1"
    rig.run(30)
    rig.part(Freezing).manager_hangs("n1")
    rig.run(5)
    rig.configure("n2", "constraints", PREFERS.format("b", "n2", 1000))
    rig.run(2)
    assert rig.running == {("n3", "a"), ("n2", "b")}

    rig.ran.clear()
    rig.part(Freezing).go_on(slowly=True)
    rig.run(3)
    assert rig.running == {("n3", "a"), ("n2", "b")}
    assert rig.ran == []


@pytest.mark.slow
def test_resumed_frozen_host_does_not_keep_retrying_a_stale_remote_connection() -> None:
    """The remote node was down when the connection was to start, and another host has connected to it since."""
    rig = with_far("Stopped")
    rig.part(RemoteHost).far.is_up = False
    tell(rig, "far", "Started")
    rig.run(5.2)
    rig.part(Freezing).frozen = "n2"
    rig.part(RemoteHost).far.is_up = True
    rig.install(1, 3)
    rig.run(3)
    assert rig.where() == {"far": "n1", "web": "far"}
    rig.part(Freezing).go_on()
    rig.run(0.5)
    rig.install(1, 2, 3)
    rig.run(3)
    assert not [line for line in rig.host("n1").told if "is lost" in line]


@pytest.mark.slow
@pytest.mark.parametrize("verb", ["fence.confirm", "fence"])
def test_delayed_manual_fencing_request_is_refused_after_the_node_has_rejoined(verb: str) -> None:
    """The host on which the administrator typed the command froze, and the lost node has rejoined since."""
    rig = with_service_on_n3()
    rig.part(Fencing).replies["reboot"] = (1, b"")
    rig.install(1, 2, 4)
    rig.run(3)
    rig.ask("n2", verb, wait=False, node="n3")
    request = rig.requests
    rig.step(rig.host("n2"), TimerFired(ControllerTimer.BROADCAST))
    rig.part(Freezing).frozen = "n2"
    rig.install(1, 4)
    rig.install(1, 3, 4)
    rig.run(3)
    assert rig.where()["dummy"] == "n3"

    rig.part(Fencing).replies["reboot"] = (0, b"")
    rig.part(Fencing).asked.clear()
    rig.part(Freezing).go_on()
    rig.install(1, 2, 3, 4)
    rig.run(5)
    assert rig.where()["dummy"] == "n3"
    assert not [asked for asked in rig.part(Fencing).asked if "reboot" in asked]
    (answer,) = rig.host("n2").answers[request]
    assert not answer["ok"]


@pytest.mark.slow
def test_manual_confirmation_that_a_node_is_down_is_ignored_if_it_rejoins_just_then() -> None:
    """The node rejoins at the moment when the administrator confirms that it is down."""
    rig = with_service_on_n3()
    rig.part(Fencing).replies["reboot"] = (1, b"")
    rig.install(1, 2, 4)
    rig.run(3)
    rig.ask("n2", "fence.confirm", wait=False, node="n3")
    rig.install(1, 2, 3, 4)
    rig.run(5)
    assert rig.where()["dummy"] == "n3"
    assert rig.node("n3", "n1")["online"]


@pytest.mark.slow
def test_start_failure_caused_by_a_host_freeze_does_not_ban_the_service() -> None:
    rig = simulated_cluster(nodes=3, parts=[Freezing()])
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="false"), "modify"),
        ("resources", primitive("db", "Stopped"), "create"),
        ("constraints", PREFERS.format("db", "n2", 100), "create"),
        ("constraints", PREFERS.format("db", "n3", "-INFINITY"), "create"),
    )
    rig.run(2)
    rig.hang.add(("Dummy", "start"))
    tell(rig, "db", "Started")
    rig.run(1)
    rig.hang.clear()
    rig.part(Freezing).frozen = "n2"
    rig.install(1, 3)
    rig.run(30)
    rig.part(Freezing).go_on()
    rig.install(1, 2, 3)
    rig.run(10)
    assert "fail-count" not in rig.ask("n1", "cib.query")["xml"]
    rig.host("n1").is_up = False
    rig.install(2, 3)
    rig.run(5)
    assert rig.where("n2") == {"db": "n2"}
