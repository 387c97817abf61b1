"""Tests of remote nodes, their connection resources and their services, using a fake pacemaker-remoted."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.cib import element_lookup
from standfast.controller.node_effects import EngineLost
from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.configuration import options
from tests.support.freezing import Freezing
from tests.support.remote_host import FAR, WEB, WEB_ON_FAR, RemoteHost, with_far


def state(rig: SimulatedCluster, name: str = "n1") -> dict[str, str]:
    found = element_lookup.node_state(rig.host(name).node.controller.cib.root, "far")
    assert found is not None
    return {str(key): str(value) for key, value in found.attrib.items()}


def history(rig: SimulatedCluster, name: str = "n1") -> list[str]:
    root = rig.host(name).node.controller.cib.root
    return [entry.get("id", "") for entry in root.iterfind("status/node_state[@id='far']/lrm/lrm_resources/lrm_resource/*")]


@pytest.mark.slow
def test_a_service_runs_on_the_remote_node_and_is_monitored_there() -> None:
    rig = with_far()
    assert state(rig)["in_ccm"] == "true"
    rig.run(11)
    assert rig.part(RemoteHost).far.ran == ["web monitor", "web monitor"]
    assert "web_monitor_5000" in history(rig)
    assert rig.ran == ["n1 Dummy monitor", "n2 Dummy monitor"], "the members were probed, and do nothing more"


@pytest.mark.slow
def test_failed_service_on_a_remote_node_is_restarted_on_that_node() -> None:
    rig = with_far()
    rig.part(RemoteHost).far.running.clear()
    rig.run(6)
    assert rig.part(RemoteHost).far.ran[:4] == ["web monitor", "web stop", "web start", "web monitor"]
    root = rig.host("n2").node.controller.cib.root
    counted = root.find("status/node_state[@id='far']/transient_attributes//nvpair[@name='fail-count-web#monitor_5000']")
    assert counted is not None
    assert counted.get("value") == "1"


@pytest.mark.slow
@pytest.mark.parametrize("monitor", [True, False])
def test_remote_services_keep_running_when_another_member_takes_over_the_connection(monitor: bool) -> None:
    rig = with_far(monitor=monitor)
    rig.lose("n1")
    rig.run(3)
    assert rig.where("n2") == {"far": "n2", "web": "far"}
    assert not [done for done in rig.part(RemoteHost).far.ran if done in ("web start", "web stop")]
    rig.part(RemoteHost).far.ran.clear()
    rig.run(6)
    assert "web monitor" in rig.part(RemoteHost).far.ran, "it is monitored again"


@pytest.mark.slow
@pytest.mark.parametrize("monitor", [True, False])
def test_restarted_remote_daemon_is_reconnected_and_its_resources_are_probed(monitor: bool) -> None:
    rig = with_far(monitor=monitor)
    rig.part(RemoteHost).restart_daemon()
    rig.run(3)
    assert rig.where() == {"far": "n1", "web": "far"}
    assert rig.part(RemoteHost).far.ran[0] == "web monitor"
    assert not [done for done in rig.part(RemoteHost).far.ran if done in ("web start", "web stop")]


@pytest.mark.slow
def test_brief_loss_of_the_remote_connection_triggers_no_probe() -> None:
    rig = with_far()
    rig.part(RemoteHost).hang_up("the connection broke")
    rig.run(1)
    assert rig.where() == {"far": "n1", "web": "far"}
    assert rig.part(RemoteHost).far.ran == ["web monitor"], "the monitor that begins anew"


@pytest.mark.slow
def test_services_leave_a_lost_remote_host_without_fencing_and_return_when_it_is_back() -> None:
    rig = with_far(start_s=8)
    rig.part(RemoteHost).cut_far()
    rig.run(16)
    assert rig.where()["web"] in ("n1", "n2")
    assert rig.where()["far"] == "Stopped"
    rig.part(RemoteHost).far.running.clear()
    rig.part(RemoteHost).is_reachable = True
    rig.run(12)
    assert rig.where() == {"far": rig.where()["far"], "web": "far"}
    assert rig.where()["far"] in ("n1", "n2")


@pytest.mark.slow
@pytest.mark.parametrize("is_back", [True, False])
def test_guarded_service_of_a_lost_remote_host_waits_for_it_or_for_the_word_that_it_is_off(*, is_back: bool) -> None:
    rig = with_far(start_s=8)
    rig.shell.define("property lone-boot=serve")
    rig.part(RemoteHost).cut_far()
    rig.run(16)
    assert rig.where()["web"] == "Stopped"
    said = " ".join(rig.shell.crm("n1", "doctor")[2].split())
    assert "web may still run on far, whose connection was lost" in said
    assert "crm node clearstate far" in said
    if is_back:
        rig.part(RemoteHost).is_reachable = True
    else:
        rig.shell.force("node clearstate far")
    rig.run(12)
    assert rig.where()["web"] in (("far",) if is_back else ("n1", "n2"))


@pytest.mark.slow
def test_operation_interrupted_by_a_broken_remote_connection_is_not_counted_as_a_failure() -> None:
    rig = with_far()
    rig.part(RemoteHost).far.takes_us = 2_000_000
    rig.ask("n1", "resource.cleanup", resource="web", refresh=True, wait=False)
    rig.run(1)
    rig.part(RemoteHost).hang_up("the connection broke")
    rig.run(8)
    assert rig.where() == {"far": "n1", "web": "far"}
    attributes = rig.host("n1").node.controller.cib.root.iterfind("status/node_state[@id='far']//nvpair")
    assert not [pair.get("name") for pair in attributes if (pair.get("name") or "").startswith("fail-count")]


@pytest.mark.slow
@pytest.mark.parametrize("connects_anew", [False, True])
def test_remote_service_that_fails_while_the_engine_is_down_is_recovered_afterwards(connects_anew: bool) -> None:
    rig = with_far()
    if connects_anew:
        rig.part(RemoteHost).restart_daemon()
        while not rig.part(RemoteHost).far.clients:
            rig.run(0.0001)
    for host in rig.hosts.values():
        rig.step(host, EngineLost("it was started again"))
    rig.part(RemoteHost).far.running.clear()
    rig.run(6)
    assert "web start" not in rig.part(RemoteHost).far.ran
    rig.install(1, 2)
    rig.run(3)
    assert rig.where() == {"far": "n1", "web": "far"}
    assert rig.part(RemoteHost).far.running == {"web"}


@pytest.mark.slow
@pytest.mark.parametrize("next_round", ["a view", "a manager"])
def test_remote_failure_reported_while_nodes_synchronise_the_cib_is_still_recovered(
    next_round: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    rig = with_far()
    rig.part(RemoteHost).far.running.clear()

    def is_on_its_way() -> bool:
        return any(what[0] == "cast" and b"remote-landed" in what[3] for _, _, what in rig.heap if isinstance(what, tuple))

    while not is_on_its_way():
        rig.run(0.0001)
    monkeypatch.setattr(rig, "settle", lambda: None)
    rig.install(1, 2)
    while is_on_its_way():
        rig.now_us = rig.heap[0][0]
        rig.next()
    rig.now_us -= 1  # go back to before the members have synchronized the CIB
    if next_round == "a view":
        rig.install(1, 2)
    else:
        rig.restart_manager("n2")
    monkeypatch.undo()
    rig.run(6)
    assert rig.part(RemoteHost).far.running == {"web"}


@pytest.mark.slow
def test_remote_stop_queued_behind_a_hanging_monitor_gets_its_full_timeout() -> None:
    rig = with_far()
    rig.part(RemoteHost).far.takes_us = 15_000_000
    rig.run(6)
    role = '<meta_attributes id="web-r"><nvpair id="web-t" name="target-role" value="Stopped"/></meta_attributes>'
    rig.configure("n1", "resources", f'<primitive id="web">{role}</primitive>')
    rig.run(40)
    assert rig.part(RemoteHost).far.ran == ["web monitor", "web stop"]
    assert rig.where() == {"far": "n1", "web": "Stopped"}
    failures = rig.host("n1").node.controller.cib.root.xpath("//nvpair[starts-with(@name, 'fail-count')]")
    assert not failures


@pytest.mark.slow
@pytest.mark.parametrize("comes_back", [False, True])
@pytest.mark.parametrize("why", ["standby", "failure"])
def test_service_is_recovered_if_the_remote_connection_breaks_before_its_stop_ends(why: str, comes_back: bool) -> None:
    rig = with_far(start_s=8)
    rig.part(RemoteHost).far.takes_us = 1_000_000
    if why == "standby":
        pair = '<nvpair id="nodes-far-standby" name="standby" value="on"/>'
        rig.configure("n1", "nodes", f'<node id="far"><instance_attributes id="nodes-far">{pair}</instance_attributes></node>')
    else:
        rig.part(RemoteHost).far.running.clear()
        while "web stop" not in rig.part(RemoteHost).far.ran:
            rig.run(0.05)
    rig.part(RemoteHost).far.is_up = False
    rig.part(RemoteHost).hang_up("it has closed the connection")
    rig.run(2)
    rig.part(RemoteHost).far.running.clear()
    rig.part(RemoteHost).far.is_up = comes_back
    rig.run(25)
    assert rig.where()["far"] == ("n1" if comes_back else "Stopped")
    assert (rig.where()["web"] == "far") is (comes_back and why == "failure")
    assert rig.where()["web"] in ("n1", "n2", "far")
    version = rig.host("n1").node.controller.cib.version
    rig.run(5)
    assert rig.host("n1").node.controller.cib.version == version, "nothing is tried again and again"


@pytest.mark.slow
def test_remote_host_that_returns_during_an_engine_outage_is_reconnected_after_the_outage() -> None:
    rig = with_far(start_s=8)
    rig.part(RemoteHost).cut_far()
    rig.run(20)
    assert rig.where()["far"] == "Stopped"
    for host in rig.hosts.values():
        rig.step(host, EngineLost("it was started again"))
    rig.part(RemoteHost).is_reachable = True
    rig.run(16)
    rig.install(1, 2)
    rig.run(10)
    assert rig.where()["far"] in ("n1", "n2")


@pytest.mark.slow
def test_two_partitions_do_not_reconnect_to_a_remote_host_in_a_tight_loop() -> None:
    rig = with_far()
    rig.install(1)
    rig.install(2)
    rig.part(RemoteHost).far.ran.clear()
    rig.run(30)
    assert len(rig.part(RemoteHost).far.ran) < 30
    rig.install(1, 2)
    rig.run(10)
    assert rig.where()["web"] == "far"
    assert "web stop" not in rig.part(RemoteHost).far.ran


@pytest.mark.slow
def test_remote_host_that_rejects_the_key_is_not_retried_until_cleanup() -> None:
    rig = simulated_cluster(parts=[RemoteHost()])
    rig.configure("n1", "crm_config", options(stonith_enabled="false", no_quorum_policy="ignore"))
    rig.part(RemoteHost).takes_key = False
    rig.configure("n1", "resources", FAR.format(operations=""), "create")
    rig.run(10)
    version = rig.host("n1").node.controller.cib.version
    rig.run(60)
    assert rig.host("n1").node.controller.cib.version == version
    assert rig.where() == {"far": "Stopped"}
    rig.part(RemoteHost).takes_key = True
    rig.ask("n1", "resource.cleanup", resource="far")
    rig.run(2)
    assert rig.where()["far"] in ("n1", "n2")


def test_services_move_off_a_remote_host_that_shuts_down_cleanly() -> None:
    rig = with_far()
    rig.part(RemoteHost).far.stop_in_order()
    rig.run(0.1)
    assert "shutdown_ack" in rig.part(RemoteHost).far.ran
    rig.run(2)
    assert rig.part(RemoteHost).far.ran.count("web stop") == 1
    assert rig.where()["web"] in ("n1", "n2")


def test_remote_host_shutting_down_in_maintenance_mode_keeps_its_services_running() -> None:
    rig = with_far()
    rig.configure(
        "n1",
        "crm_config",
        '<cluster_property_set id="m"><nvpair id="m1" name="maintenance-mode" value="true"/></cluster_property_set>',
    )
    rig.run(1)
    rig.part(RemoteHost).far.stop_in_order()
    rig.run(1)
    assert "shutdown_nack" in rig.part(RemoteHost).far.ran
    assert "web stop" not in rig.part(RemoteHost).far.ran


@pytest.mark.slow
def test_remote_connection_migrates_without_restarting_the_remote_service() -> None:
    rig = with_far()
    rig.configure("n1", "constraints", '<rsc_location id="m" rsc="far" node="n2" score="INFINITY"/>', "create")
    rig.run(3)
    assert rig.where() == {"far": "n2", "web": "far"}
    assert set(rig.part(RemoteHost).far.ran) == {"web monitor"}
    assert state(rig)["in_ccm"] == "true"


def test_deleting_the_connection_resource_removes_the_remote_node() -> None:
    rig = with_far()
    gone = [
        {"kind": "delete", "xpath": "//rsc_location[@id='l']"},
        {"kind": "delete", "xpath": "//primitive[@id='far']"},
    ]
    assert rig.ask("n1", "cib.apply", operations=gone)["ok"]
    rig.run(3)
    root = rig.host("n1").node.controller.cib.root
    assert list(element_lookup.nodes(root).values()) == ["n1", "n2"]
    assert element_lookup.node_state(root, "far") is None
    assert rig.where()["web"] in ("n1", "n2")


def test_deleting_a_stopped_connection_resource_removes_the_remote_node() -> None:
    rig = with_far()
    role = '<nvpair id="far-t" name="target-role" value="Stopped"/>'
    stopped = f'<primitive id="far"><meta_attributes id="far-r">{role}</meta_attributes></primitive>'
    rig.configure("n1", "resources", stopped)
    rig.run(2)
    assert "far" in element_lookup.nodes(rig.host("n1").node.controller.cib.root)
    gone = [{"kind": "delete", "xpath": "//rsc_location[@id='l']"}, {"kind": "delete", "xpath": "//primitive[@id='far']"}]
    assert rig.ask("n1", "cib.apply", operations=gone)["ok"]
    rig.run(2)
    assert "far" not in element_lookup.nodes(rig.host("n1").node.controller.cib.root)


@pytest.mark.slow
def test_cleanup_clears_failures_on_a_remote_node() -> None:
    rig = with_far()
    rig.part(RemoteHost).far.running.clear()
    rig.run(6)
    assert rig.ask("n2", "resource.cleanup", resource="web")["cleaned"] == [["web", "far"]]
    rig.run(7)
    assert rig.where() == {"far": "n1", "web": "far"}
    assert rig.part(RemoteHost).far.ran[-1] == "web monitor"


GUEST = (
    '<primitive id="vm" class="ocf" provider="heartbeat" type="Dummy"><meta_attributes id="vm-m"><nvpair id="vm-r" '
    'name="remote-node" value="g1"/><nvpair id="vm-a" name="remote-addr" value="172.16.0.150"/></meta_attributes>'
    '<operations><op id="vm-o" name="monitor" interval="5s"/></operations></primitive>'
)


@pytest.mark.slow
def test_guest_node_and_its_service_recover_when_its_virtual_machine_restarts() -> None:
    rig = simulated_cluster(parts=[RemoteHost()])
    rig.configure("n1", "crm_config", options(stonith_enabled="false", no_quorum_policy="ignore"))
    rig.configure("n1", "resources", GUEST, "create")
    rig.configure("n1", "resources", WEB, "create")
    rig.configure("n1", "constraints", WEB_ON_FAR.replace("far", "g1"), "create")
    rig.run(3)
    assert rig.where()["web"] == "g1"

    rig.part(RemoteHost).far.ran.clear()
    rig.part(RemoteHost).far.running.clear()
    rig.part(RemoteHost).restart_daemon()  # the virtual machine has crashed
    rig.running.clear()
    rig.run(8)
    assert "n1 Dummy stop" in rig.ran, "its monitor fails, and it is started anew"
    assert rig.where()["web"] == "g1"
    assert "web start" in rig.part(RemoteHost).far.ran


def test_attribute_set_by_a_remote_agent_is_stored_for_the_remote_node() -> None:
    rig = with_far()
    update = {"t": "attrd", "task": "update", "attr_name": "master-web", "attr_value": "100"}
    rig.part(RemoteHost).far.types("attrd", etree.Element("create_attrd_op", update))
    rig.run(1)
    assert [(answer.tag, answer.get("status")) for answer in rig.part(RemoteHost).far.told] == [("ack", "0")]
    pair = rig.host("n2").node.controller.cib.root.find("status/node_state[@id='far']//nvpair[@name='master-web']")
    assert pair is not None
    assert pair.get("value") == "100"


def test_remote_tool_that_sends_an_unknown_attrd_request_is_logged_and_disconnected() -> None:
    rig = with_far()
    rig.part(RemoteHost).far.types("attrd", etree.Element("create_attrd_op", {"t": "attrd", "task": "levitate"}))
    rig.run(1)
    assert rig.part(RemoteHost).far.ran[-1] == "destroy"
    assert any("a command on far asks attrd for levitate" in line for line in rig.host("n1").told)


def test_connected_remote_node_is_added_back_after_its_node_entry_is_deleted() -> None:
    rig = with_far()
    assert rig.ask("n1", "cib.apply", operations=[{"kind": "delete", "xpath": "//nodes/node[@id='far']"}])["ok"]
    rig.run(2)
    assert "far" in element_lookup.nodes(rig.host("n2").node.controller.cib.root)
    assert rig.where() == {"far": "n1", "web": "far"}


@pytest.mark.slow
@pytest.mark.parametrize("is_dead", [True, False])
def test_deleted_remote_node_disappears_from_the_node_list_and_status(is_dead: bool) -> None:
    rig = with_far(start_s=8)
    if is_dead:
        rig.part(RemoteHost).cut_far()
        rig.run(20)
    deleted = (("constraints", '<rsc_location id="l"/>'), ("resources", '<primitive id="far"/>'))
    rig.ask("n1", "cib.apply", operations=[{"kind": "delete", "scope": scope, "xml": xml} for scope, xml in deleted])
    rig.run(5)
    root = rig.host("n2").node.controller.cib.root
    assert [node.get("id") for node in root.iterfind("configuration/nodes/node")] == ["1", "2"]
    assert element_lookup.node_state(root, "far") is None


@pytest.mark.slow
def test_lost_remote_host_is_not_reconnected_before_reconnect_interval() -> None:
    rig = with_far(start_s=8)
    interval = '<nvpair id="far-r" name="reconnect_interval" value="60s"/>'
    rig.configure(
        "n1", "resources", f'<primitive id="far"><instance_attributes id="far-i">{interval}</instance_attributes></primitive>'
    )
    rig.run(2)
    assert rig.where() == {"far": "n1", "web": "far"}
    rig.part(RemoteHost).hang_up("the connection broke")
    rig.run(50)
    assert rig.where()["far"] == "Stopped"
    assert rig.where()["web"] in ("n1", "n2")
    rig.run(20)
    assert rig.where() == {"far": rig.where()["far"], "web": "far"}


@pytest.mark.slow
def test_service_leaves_a_frozen_remote_host_and_returns_when_it_resumes() -> None:
    """The frozen host's kernel still accepts connections, which must not be mistaken for its return."""
    rig = with_far(start_s=8)
    rig.part(RemoteHost).is_reachable = False
    rig.run(31 + 30)
    told = [line for host in rig.hosts.values() for line in host.told]
    assert any("no answer from the remote host within 30s" in line for line in told)
    rig.run(2 * 7)
    elsewhere = rig.where()["web"]
    assert elsewhere in ("n1", "n2")
    rig.ran.clear()
    rig.run(120)
    assert rig.where()["web"] == elsewhere
    assert not [done for done in rig.ran if done.endswith((" stop", " start"))]
    assert not [line for host in rig.hosts.values() for line in host.told if "wait for each other" in line]
    rig.part(RemoteHost).is_reachable = True
    rig.run(15)
    assert rig.where()["web"] == "far"


TARGET_ROLE = '<meta_attributes id="web-m"><nvpair id="web-r" name="target-role" value="{}"/></meta_attributes>'


def with_stopped_web() -> SimulatedCluster:
    """Return a cluster in which n2 holds the remote connection, and `web` is stopped but prefers the remote node."""
    rig = simulated_cluster(nodes=3, parts=[Freezing(), RemoteHost()])
    web = f'<primitive id="web" class="ocf" provider="pacemaker" type="Dummy">{TARGET_ROLE.format("Stopped")}</primitive>'
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="false"), "modify"),
        ("resources", FAR.format(operations=""), "create"),
        ("resources", web, "create"),
        ("constraints", '<rsc_location id="c" rsc="far" node="n2" score="100"/>', "create"),
        ("constraints", '<rsc_location id="l" rsc="web" node="far" score="100"/>', "create"),
    )
    rig.run(2)
    assert rig.where() == {"far": "n2", "web": "Stopped"}
    return rig


def start_web(rig: SimulatedCluster) -> None:
    role = f'<primitive id="web">{TARGET_ROLE.format("Started")}</primitive>'
    rig.ask("n1", "cib.apply", wait=False, operations=[{"kind": "modify", "scope": "resources", "xml": role}])


@pytest.mark.slow
def test_resumed_frozen_host_does_not_run_a_stale_start_on_a_remote_node() -> None:
    rig = with_stopped_web()
    start_web(rig)
    rig.part(Freezing).frozen = "n2"
    rig.run(0.1)
    rig.install(1, 3)
    rig.configure("n1", "constraints", '<rsc_location id="l" rsc="web" node="n3" score="100"/>')
    rig.run(3)
    assert rig.where()["web"] == "n3"

    rig.part(Freezing).go_on()
    rig.run(0.1)
    assert rig.part(RemoteHost).far.running == set()
    rig.install(1, 2, 3)
    rig.run(5)
    assert rig.part(RemoteHost).far.running == set()
    assert rig.where()["web"] == "n3"


@pytest.mark.slow
@pytest.mark.parametrize("after_ms", [0.3, 0.4, 0.5, 0.7])
def test_remote_start_dropped_by_a_membership_change_is_sent_again(after_ms: float) -> None:
    rig = with_stopped_web()
    start_web(rig)
    rig.run(after_ms / 1000)
    rig.install(1, 2, 3)
    rig.run(3)
    assert rig.where() == {"far": "n2", "web": "far"}
    assert rig.part(RemoteHost).far.running == {"web"}
