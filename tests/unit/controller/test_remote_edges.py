"""Tests of remote nodes at the edges: odd definitions, maintenance, fencing, and the attributes of a node that leaves."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.controller.cib_queries import transient_attribute
from tests.support.cluster import SimulatedCluster
from tests.support.fencing import Fencing
from tests.support.remote_host import RemoteHost
from tests.support.services import Services, crm_cluster, service

pytestmark = pytest.mark.slow

FAR = "primitive far ocf:pacemaker:remote params server=172.16.0.150 op monitor interval=10s\nlocation far-home far 100: n2"
WEB = "primitive web ocf:pacemaker:Dummy op monitor interval=10s\nlocation web-home web 1000: far"
FENCING = 'primitive switch stonith:fence_test params pcmk_host_list="n1 n2 n3 far"\nproperty stonith-enabled=true'


def with_remote(*lines: str) -> tuple[SimulatedCluster, RemoteHost]:
    remote = RemoteHost()
    cluster = crm_cluster(FAR, WEB, FENCING, *lines, parts=[remote])
    cluster.meeting_s = 3
    assert cluster.where()["web"] == "far"
    return cluster, remote


def fencings(cluster: SimulatedCluster) -> list[str]:
    return [call for call in cluster.part(Fencing).asked if " reboot " in call or " on " in call]


@pytest.mark.thorough
def test_parameter_whose_name_is_no_xml_attribute_reaches_the_remote_host() -> None:
    cluster, remote = with_remote()
    pairs = "".join(f'<nvpair id="p{n}" name="{name}" value="v"/>' for n, name in enumerate(("2nd", "a:b", "xmlns", "a b")))
    assert cluster.configure(
        "n1", "resources", f'<primitive id="web"><instance_attributes id="p">{pairs}</instance_attributes></primitive>'
    )["ok"]
    cluster.run(1)
    assert [call for call in remote.far.ran if call in ("web start", "web stop")] == ["web start", "web stop", "web start"]


@pytest.mark.thorough
def test_unrunnable_definition_does_not_get_a_remote_node_fenced() -> None:
    cluster, remote = with_remote()
    assert cluster.configure("n1", "resources", '<primitive id="web" class="heartbeat" type="web"/>', "replace")["ok"]
    cluster.run(3)
    assert (fencings(cluster), remote.far.running) == ([], {"web"})


@pytest.mark.thorough
def test_remote_node_that_stops_cleanly_loses_its_attributes_is_not_fenced_and_can_return() -> None:
    cluster, remote = with_remote()
    cluster.shell.tool("attrd_updater -N far -n colour -U red")
    remote.far.stop_in_order()
    cluster.run(3)
    assert (transient_attribute(cluster.root, "far", "colour"), remote.far.running) == (None, set())
    remote.far.is_up = True
    remote.restart_daemon()
    cluster.run(12)
    assert (cluster.where()["web"], fencings(cluster)) == ("far", [])


@pytest.mark.thorough
def test_remote_host_stops_at_once_if_its_connection_is_unmanaged() -> None:
    cluster, remote = with_remote()
    cluster.shell.force("resource unmanage far")
    remote.far.stop_in_order()
    cluster.run(2)
    assert "shutdown_nack" in remote.far.ran
    assert fencings(cluster) == []


@pytest.mark.thorough
def test_maintenance_of_the_connection_cancels_its_monitor_without_holding_up_the_cluster() -> None:
    cluster, _ = with_remote(service("db", on="n1"))
    cluster.shell.force("resource maintenance far on")
    cluster.shell.force("resource stop db")
    assert cluster.part(Services).nodes_of("db") == ""
    assert cluster.root.xpath("//lrm_rsc_op[@id='far_monitor_10000']") == []


@pytest.mark.parametrize("line", ["resource stop far", "configure delete far"])
@pytest.mark.thorough
def test_remote_node_whose_connection_is_stopped_or_deleted_is_not_fenced(line: str) -> None:
    cluster, remote = with_remote()
    cluster.shell.force(line)
    cluster.run(3)
    assert (fencings(cluster), remote.far.running) == ([], set())


@pytest.mark.thorough
def test_remote_node_is_unfenced_once_although_the_coordinator_changes() -> None:
    disk = 'primitive disk stonith:fence_disk params pcmk_host_list="n1 n2 n3 far" meta provides=unfencing'
    cluster, _ = with_remote(disk)
    cluster.shut_down("n1")
    cluster.power_on("n1")
    cluster.shut_down("n3")
    assert [call.split()[2] for call in fencings(cluster)].count("far") == 1


@pytest.mark.thorough
def test_fail_counts_that_a_remote_tool_clears_without_naming_a_node_are_cleared_everywhere() -> None:
    cluster, remote = with_remote(service("db", on="n1"))
    cluster.ask("n1", "tool.call", words=["attrd_updater", "-N", "n1", "-n", "fail-count-db#monitor_10000", "-U", "1"])
    assert transient_attribute(cluster.root, "n1", "fail-count-db#monitor_10000") == "1"
    remote.far.types("attrd", etree.Element("create_attrd_op", t="attrd", task="clear-failure", attr_resource="db"))
    cluster.run(1)
    assert transient_attribute(cluster.root, "n1", "fail-count-db#monitor_10000") is None


@pytest.mark.thorough
def test_refresh_of_a_member_does_not_probe_the_remote_node() -> None:
    cluster, remote = with_remote()
    remote.far.ran.clear()
    cluster.shell.tool("crm_resource --refresh --node n3")
    cluster.run(1)
    assert remote.far.ran == []


@pytest.mark.thorough
def test_attribute_of_a_remote_node_survives_a_new_coordinator_that_was_down_when_it_joined() -> None:
    cluster, _ = with_remote()
    cluster.shut_down("n1")
    cluster.shell.tool("attrd_updater -N far -n colour -U red", "n2")
    cluster.power_on("n1")
    cluster.shut_down("n3")
    cluster.shell.tool("attrd_updater -N far -n size -U 2", "n1")
    assert [transient_attribute(cluster.root, "far", name) for name in ("colour", "size")] == ["red", "2"]


@pytest.mark.parametrize("how", ["fence", "fence.confirm"])
@pytest.mark.thorough
def test_remote_node_that_an_administrator_fences_loses_its_service_at_once(how: str) -> None:
    cluster, remote = with_remote()
    if how == "fence.confirm":
        remote.cut_far()
    cluster.ask("n1", how, node="far")
    cluster.run(8)
    assert cluster.where()["web"] in cluster.members
    assert [call.split()[2] for call in fencings(cluster)] == ["far"] * (how == "fence")


@pytest.mark.thorough
def test_refresh_of_the_whole_cluster_probes_the_remote_node_and_restarts_nothing() -> None:
    cluster, remote = with_remote()
    remote.far.ran.clear()
    cluster.shell.tool("crm_resource --refresh")
    cluster.run(3)
    assert "web monitor" in remote.far.ran
    assert ({"web start", "web stop"} & set(remote.far.ran), fencings(cluster), cluster.where()["web"]) == (set(), [], "far")


MAINTENANCES = [
    ("maintenance on", "maintenance off"),
    pytest.param("node maintenance far", "node ready far", marks=pytest.mark.thorough),
    pytest.param("resource maintenance far on", "resource maintenance far off", marks=pytest.mark.thorough),
    pytest.param("resource unmanage far", "resource manage far", marks=pytest.mark.thorough),
]


@pytest.mark.parametrize(("begin", "end"), MAINTENANCES)
def test_remote_daemon_that_restarts_during_maintenance_is_not_fenced(begin: str, end: str) -> None:
    cluster, remote = with_remote()
    cluster.shell.force(begin)
    remote.restart_daemon()
    cluster.run(11)
    cluster.shell.force(end)
    remote.far.ran.clear()
    cluster.run(11)
    assert (fencings(cluster), remote.far.running, set(remote.far.ran)) == ([], {"web"}, {"web monitor"})


@pytest.mark.thorough
def test_remote_node_keeps_its_service_and_attributes_if_the_host_of_its_connection_is_lost() -> None:
    cluster, remote = with_remote()
    cluster.shell.tool("attrd_updater -N far -n colour -U red")
    remote.far.ran.clear()
    cluster.lose("n2")
    cluster.run(5)
    assert [call.split()[2] for call in fencings(cluster)] == ["n2"]
    assert (transient_attribute(cluster.root, "far", "colour"), "web stop" in remote.far.ran) == ("red", False)


def test_remote_node_that_has_never_connected_takes_attributes_and_begins_in_standby() -> None:
    cluster = crm_cluster(FAR.replace("op monitor", "meta target-role=Stopped op monitor"), WEB, parts=[RemoteHost()])
    for line in ("attrd_updater -N far -n site -U 1", "crm_attribute -N far -l reboot -n rack -v 1", "crm_standby -N far -v on"):
        cluster.shell.tool(line)
    cluster.shell.force("node attribute far set room 7")
    assert [transient_attribute(cluster.root, "far", name) for name in ("site", "rack")] == ["1", "1"]
    cluster.shell.force("resource start far")
    cluster.run(10)
    assert cluster.where()["web"] in cluster.members
    cluster.shell.force("node online far")
    cluster.run(10)
    assert cluster.where()["web"] == "far"


def test_remote_node_that_is_in_maintenance_when_it_first_connects_gets_no_service() -> None:
    cluster = crm_cluster(FAR.replace("op monitor", "meta target-role=Stopped op monitor"), WEB, parts=[RemoteHost()])
    cluster.shell.tool("crm_attribute -N far -n maintenance -v on")
    cluster.shell.force("resource start far")
    cluster.run(10)
    assert cluster.where()["web"] in cluster.members
    cluster.shell.force("node ready far")
    cluster.run(10)
    assert cluster.where()["web"] == "far"


def starts_on_members(cluster: SimulatedCluster) -> list[str]:
    return [call for call in cluster.ran if call.endswith("Dummy start")]


def unfenced_in_maintenance(command: str) -> tuple[SimulatedCluster, RemoteHost]:
    remote = RemoteHost()
    cluster = crm_cluster(FAR, WEB, parts=[remote])
    cluster.shell.force(command)
    cluster.ran.clear()
    return cluster, remote


def test_without_fencing_service_of_a_remote_node_that_is_cut_off_in_maintenance_waits_for_the_end_of_that() -> None:
    cluster, remote = unfenced_in_maintenance("node maintenance far")
    remote.cut_far()
    cluster.run(70)
    assert starts_on_members(cluster) == []
    cluster.shell.force("node ready far")
    cluster.run(5)
    assert cluster.where()["web"] in cluster.members


def test_without_fencing_service_stays_on_a_remote_node_whose_unmanaged_connection_has_lost_its_host() -> None:
    cluster, remote = unfenced_in_maintenance("resource maintenance far on")
    cluster.lose("n2")
    cluster.run(10)
    advice = cluster.shell.force("doctor", succeeds=None)
    assert "Type:    crm resource maintenance far off" in advice
    assert "let the cluster manage far again; or, only if web has surely stopped there" in advice
    cluster.shell.force("resource maintenance far off")
    cluster.run(10)
    assert (starts_on_members(cluster), cluster.where()["web"], remote.far.running) == ([], "far", {"web"})


@pytest.mark.parametrize(("way_out", "is_on_far"), [("resource start far", True), ("node clearstate far", False)])
def test_without_fencing_service_that_a_stopped_connection_has_left_running_starts_nowhere_else(
    way_out: str, is_on_far: bool
) -> None:
    cluster, _ = unfenced_in_maintenance("node maintenance far")
    for command in ("resource stop far", "node ready far"):
        cluster.shell.force(command)
        cluster.run(5)
    assert starts_on_members(cluster) == []
    assert "web may still run on far" in cluster.shell.force("doctor", succeeds=None)
    cluster.shell.force(way_out)
    cluster.run(10)
    assert (cluster.where()["web"] == "far", len(starts_on_members(cluster))) == (is_on_far, int(not is_on_far))


def test_attributes_of_a_remote_node_that_has_never_connected_go_with_its_resource() -> None:
    cluster = crm_cluster("primitive far ocf:pacemaker:remote meta target-role=Stopped", parts=[RemoteHost()])
    cluster.shell.tool("attrd_updater -N far -n site -U 1")
    cluster.shell.force("configure delete far")
    cluster.run(5)
    assert cluster.root.xpath("//node_state[@id='far']") == []


def test_attribute_of_an_unknown_node_does_not_keep_a_remote_node_of_that_name_from_having_attributes() -> None:
    cluster = crm_cluster(parts=[RemoteHost()])
    cluster.ask("n1", "attribute.update", node="far", name="colour", value="blue")
    cluster.shell.define(FAR)
    cluster.shell.tool("attrd_updater -N far -n colour -U red")
    assert transient_attribute(cluster.root, "far", "colour") == "red"


@pytest.mark.parametrize(("begin", "end"), MAINTENANCES)
def test_remote_host_that_is_lost_during_maintenance_is_fenced_once_that_ends(begin: str, end: str) -> None:
    cluster, remote = with_remote()
    cluster.shell.force(begin)
    cluster.ran.clear()
    remote.cut_far()
    cluster.run(10)
    assert (fencings(cluster), [call for call in cluster.ran if call.endswith("Dummy start")]) == ([], [])
    cluster.shell.force(end)
    cluster.run(60)
    assert ([call.split()[2] for call in fencings(cluster)], cluster.where()["web"] in cluster.members) == (["far"], True)


@pytest.mark.thorough
def test_remote_host_may_reboot_while_its_connection_is_in_maintenance() -> None:
    cluster, remote = with_remote()
    cluster.shell.force("resource maintenance far on")
    remote.cut_far()
    cluster.run(90)
    remote.is_reachable = True
    remote.far.running.clear()
    remote.far.restart()
    cluster.run(11)
    cluster.shell.force("resource maintenance far off")
    cluster.run(5)
    assert (fencings(cluster), remote.far.running) == ([], {"web"})


@pytest.mark.thorough
def test_remote_node_is_fenced_once_after_2038() -> None:
    cluster, remote = with_remote()
    cluster.wall_s, cluster.wall_us = 2_210_000_000, 2_210_000_000 * 10**6
    remote.cut_far()
    cluster.run(15)
    assert ([call.split()[2] for call in fencings(cluster)], cluster.where()["web"] in cluster.members) == (["far"], True)


@pytest.mark.thorough
def test_start_of_a_connection_that_gets_no_answer_fails_with_the_reason_and_fences_nobody() -> None:
    remote = RemoteHost()
    remote.is_reachable = False
    cluster = crm_cluster(FAR.replace("op monitor", "op start interval=0 timeout=4s op monitor"), nodes=1, parts=[remote])
    cluster.run(5)
    (reason,) = cluster.root.xpath("//lrm_rsc_op[@id='far_last_failure_0']/@exit-reason")
    assert ("172.16.0.150" in reason, "no answer" in reason, fencings(cluster)) == (True, True, [])


@pytest.mark.thorough
def test_service_in_a_guest_recovers_when_the_guests_host_is_fenced() -> None:
    guest = "primitive vm ocf:pacemaker:Dummy meta remote-node=far op monitor interval=10s\nlocation vm-home vm 100: n2"
    remote = RemoteHost()
    cluster = crm_cluster(guest, WEB, FENCING, parts=[remote])
    cluster.run(3)
    assert cluster.where()["web"] == "far"
    remote.far.running.clear()
    remote.far.restart()
    cluster.lose("n2")
    cluster.run(5)
    assert ([call.split()[2] for call in fencings(cluster)], remote.far.running) == (["n2"], {"web"})


@pytest.mark.thorough
def test_remote_daemon_of_a_node_in_maintenance_stops_at_once_and_may_return() -> None:
    cluster, remote = with_remote()
    cluster.shell.force("node maintenance far")
    cluster.ran.clear()
    remote.far.stop_in_order()
    cluster.run(5)
    assert "shutdown_nack" in remote.far.ran
    remote.far.is_up = True
    remote.far.restart()
    cluster.run(5)
    cluster.shell.force("node ready far")
    assert (fencings(cluster), cluster.where()["web"], [call for call in cluster.ran if call.endswith("start")]) == (
        [],
        "far",
        [],
    )


@pytest.mark.thorough
def test_guest_whose_daemon_restarts_in_maintenance_mode_is_not_restarted_afterwards() -> None:
    remote = RemoteHost()
    cluster = crm_cluster("primitive vm ocf:pacemaker:Dummy meta remote-node=far", WEB, FENCING, parts=[remote])
    cluster.run(3)
    cluster.shell.force("maintenance on")
    remote.restart_daemon()
    cluster.run(3)
    cluster.shell.force("maintenance off")
    cluster.run(3)
    assert ([call for call in cluster.ran if call.endswith("stop")], cluster.where()["web"]) == ([], "far")


@pytest.mark.thorough
def test_remote_host_whose_start_state_is_standby_gets_no_service_until_it_is_set_online() -> None:
    remote = RemoteHost()
    cluster = crm_cluster(parts=[remote])
    remote.far.start_state = "standby"
    remote.far.restart()
    cluster.shell.define(FAR, WEB)
    cluster.run(1)
    assert ("web start" in remote.far.ran, cluster.where()["web"] in cluster.members) == (False, True)
    cluster.shell.force("node online far")
    remote.hang_up("it has closed the connection")
    cluster.run(3)
    assert cluster.where()["web"] == "far"


@pytest.mark.parametrize("line", ["resource move far n3", "node standby n2"])
@pytest.mark.thorough
def test_connection_that_moves_during_a_slow_start_fails_nothing(line: str) -> None:
    cluster, remote = with_remote()
    cluster.shell.force("resource stop web")
    remote.far.takes_us = 4_000_000
    cluster.shell.tool("crm_resource -r web --meta -d target-role")
    cluster.run(1)
    cluster.shell.force(line)
    cluster.run(15)
    assert (cluster.where()["far"] != "n2", remote.far.running, fencings(cluster)) == (True, {"web"}, [])
    assert cluster.root.xpath("//nvpair[starts-with(@name, 'fail-count')]") == []


@pytest.mark.thorough
def test_remote_node_is_fenced_once_if_the_host_of_its_connection_is_lost_with_it() -> None:
    cluster, remote = with_remote()
    remote.is_reachable = False
    cluster.lose("n2")
    cluster.run(50)
    assert (sorted(call.split()[2] for call in fencings(cluster)), cluster.where()["web"] in cluster.members) == (
        ["far", "n2"],
        True,
    )


@pytest.mark.thorough
def test_failed_stop_on_a_remote_node_fences_it_and_no_member() -> None:
    cluster, remote = with_remote()
    remote.far.takes_us = 10**9
    cluster.shell.tool("crm_resource -r web --ban --node far")
    cluster.run(85)
    assert ([call.split()[2] for call in fencings(cluster)], cluster.where()["web"] in cluster.members) == (["far"], True)


@pytest.mark.thorough
def test_remote_node_is_not_fenced_for_a_manager_that_restarts_in_maintenance_mode() -> None:
    cluster, remote = with_remote()
    cluster.shell.force("maintenance on")
    cluster.ran.clear()
    cluster.restart_manager("n2")
    cluster.run(5)
    cluster.shell.force("maintenance off")
    cluster.run(5)
    assert (fencings(cluster), remote.far.running, "web stop" in remote.far.ran) == ([], {"web"}, False)
    assert [call for call in cluster.ran if call.endswith("Dummy start")] == []


@pytest.mark.thorough
def test_remote_node_is_not_fenced_after_the_host_of_its_connection_rebooted_in_maintenance_mode() -> None:
    cluster, remote = with_remote()
    cluster.shell.force("maintenance on")
    cluster.ran.clear()
    cluster.shut_down("n2")
    cluster.power_on("n2")
    cluster.shell.force("maintenance off")
    cluster.run(5)
    assert (fencings(cluster), remote.far.running, "web stop" in remote.far.ran) == ([], {"web"}, False)
    assert [call for call in cluster.ran if call.endswith("Dummy start")] == []


@pytest.mark.parametrize("line", ["resource stop web", "resource refresh web", "configure primitive new ocf:pacemaker:Dummy"])
@pytest.mark.thorough
def test_recovery_does_not_wait_for_an_operation_on_a_remote_host_that_is_lost(line: str) -> None:
    cluster, remote = with_remote("op_defaults timeout=600s", "primitive db ocf:pacemaker:Dummy", "location db-home db 1000: far")
    remote.far.takes_us = 500_000_000
    cluster.shell.force(line, succeeds=None)
    remote.cut_far()
    cluster.run(15)
    assert ([call.split()[2] for call in fencings(cluster)], cluster.where()["db"] in cluster.members) == (["far"], True)


@pytest.mark.thorough
def test_recovery_does_not_wait_for_an_operation_in_a_guest_whose_host_is_fenced() -> None:
    guest = "primitive vm ocf:pacemaker:Dummy meta remote-node=far op monitor interval=10s\nlocation vm-home vm 100: n2"
    remote = RemoteHost()
    cluster = crm_cluster(guest, FENCING, "op_defaults timeout=600s", parts=[remote])
    cluster.shell.define(WEB.replace("web", "db"))
    remote.far.takes_us = 500_000_000
    cluster.shell.define(WEB)
    assert cluster.root.xpath("status/node_state[@id='far']//lrm_rsc_op[@op-status='-1']")
    remote.far.takes_us = 20_000
    remote.far.running.clear()
    remote.far.restart()
    cluster.lose("n2")
    assert ([call.split()[2] for call in fencings(cluster)], remote.far.running) == (["n2"], {"db"})


@pytest.mark.thorough
def test_connection_that_cannot_move_to_a_member_times_out_and_its_node_is_fenced_as_in_pacemaker() -> None:
    cluster, remote = with_remote()
    remote.blind.add("n3")
    cluster.shell.force("resource move far n3")
    cluster.run(70)
    assert ([call.split()[2] for call in fencings(cluster)], cluster.where()["web"] in cluster.members) == (["far"], True)


@pytest.mark.thorough
def test_changed_monitor_of_a_connection_replaces_the_old_one_and_notices_a_loss() -> None:
    cluster, remote = with_remote()
    cluster.shell.tool("""cibadmin --modify -X '<op id="far-monitor-10s" interval="7s"/>'""")
    cluster.run(12)
    (monitor,) = cluster.root.xpath("//lrm_resource[@id='far']/lrm_rsc_op[@interval!='0']")
    assert (monitor.get("interval"), cluster.now.wall_s - int(monitor.get("last-rc-change")) < 15) == ("7000", True)
    remote.cut_far()
    cluster.run(12)
    assert len(fencings(cluster)) == 1


@pytest.mark.thorough
def test_fenced_remote_node_returns_without_its_old_attributes_and_history() -> None:
    cluster, remote = with_remote()
    cluster.shell.tool("attrd_updater -N far -n colour -U red")
    remote.cut_far()
    cluster.run(12)
    remote.far.running.clear()
    remote.far.restart()
    remote.far.ran.clear()
    remote.is_reachable = True
    cluster.run(90)
    assert (transient_attribute(cluster.root, "far", "colour"), remote.far.running) == (None, {"web"})
    assert remote.far.ran.index("web monitor") < remote.far.ran.index("web start")


@pytest.mark.parametrize("delay_us", range(0, 1_200, 300))
@pytest.mark.parametrize("is_join", [False, True])
@pytest.mark.thorough
def test_deletion_of_a_remote_attribute_holds_at_any_moment_of_a_membership_change(delay_us: int, is_join: bool) -> None:
    cluster, _ = with_remote()
    cluster.shell.tool("attrd_updater -N far -n colour -U red")
    if is_join:
        cluster.shut_down("n3")
        cluster.view.pop(cluster.host("n3").id)
        cluster.start_again("n3")
    else:
        cluster.cut_power("n3")
    words = ["attrd_updater", "-N", "far", "-n", "colour", "-D"]
    cluster.at(delay_us, lambda: cluster.ask("n1", "tool.call", words=words, wait=False))
    cluster.run(0.000_1)
    cluster.meet()
    assert transient_attribute(cluster.root, "far", "colour") is None


@pytest.mark.thorough
def test_operations_on_a_remote_node_obey_the_action_limit() -> None:
    cluster, remote = with_remote("property node-action-limit=1")
    remote.far.takes_us = 5_000_000
    remote.far.ran.clear()
    cluster.shell.define(*(f"primitive s{number} ocf:pacemaker:Dummy" for number in range(6)))
    cluster.run(5)
    assert len([call for call in remote.far.ran if call.startswith("s")]) == 1
    remote.far.takes_us = 20_000
    cluster.run(10)
    assert not {"Stopped"} & set(cluster.where().values())
