"""Tests of fencing between nodes: planned fencing, failing and misreporting devices, and manual requests."""

from __future__ import annotations

from unittest import mock

import pytest

from standfast.base.ids import NodeId
from standfast.controller import node_effects as fx
from standfast.engine.engine_contract import NodesDeclaredLost
from tests.repeats import repeats
from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.configuration import DUMMY, options
from tests.support.fencing import Fencing, device, fenced
from tests.support.hosts import Host


def cut(rig: SimulatedCluster, *survivors: int) -> None:
    """Install a view without n1, which keeps running."""
    rig.install(*(survivors or (2,)))


def test_a_lost_node_is_fenced_before_its_service_starts_elsewhere() -> None:
    rig = fenced()
    cut(rig)
    rig.run(2)
    assert [a for a in rig.part(Fencing).asked if "monitor" not in a] == ["n2 metadata", "n2 reboot n1"]
    assert rig.where("n2")["dummy"] == "n2"
    assert "n2 Dummy start" in rig.ran
    lost = rig.node("n1", "n2")
    assert (lost["online"], lost["unclean"]) == (False, False)
    assert rig.fencings("n2") == [("n1", "reboot", "success", "n2")]
    state = rig.ask("n2", "cib.query", xpath="//node_state[@id='1']")["xml"]
    assert "lrm" not in state.replace("lrm_", "")
    assert 'expected="down"' in state
    assert not rig.host("n1").is_up


@pytest.mark.slow
def test_fencing_of_a_lost_node_waits_only_a_fifth_of_its_timeout_for_a_hung_start_of_the_device() -> None:
    """A fence agent may take up to 20 s to start on a busy host."""
    rig = simulated_cluster(parts=[Fencing()])
    rig.configure("n1", "crm_config", options(stonith_enabled="true", no_quorum_policy="ignore"))
    rig.configure("n1", "resources", DUMMY, "create")
    rig.configure("n1", "constraints", '<rsc_location id="l" rsc="dummy" node="n1" score="100"/>', "create")
    rig.run(1)
    both = device(pcmk_host_list="n1 n2"), '<rsc_location id="f" rsc="fence" node="n1" score="100"/>'
    steps = zip(("resources", "constraints"), both, strict=True)
    rig.ask("n1", "cib.apply", operations=[{"kind": "create", "scope": scope, "xml": xml} for scope, xml in steps])
    rig.run(1)
    assert set(rig.part(Fencing).asked) == {"n1 monitor"}
    rig.part(Fencing).replies["monitor"] = None
    for host in rig.hosts.values():
        rig.say(host, NodesDeclaredLost(()))
    cut(rig)
    assert "n2 monitor" in rig.part(Fencing).asked, "its start"
    rig.run(3)
    assert "n2 reboot n1" not in rig.part(Fencing).asked
    rig.say(rig.host("n2"), NodesDeclaredLost((NodeId(1),)))
    rig.run(11.9)
    assert "n2 reboot n1" not in rig.part(Fencing).asked, "the start may hold the device's only session"
    rig.run(0.2)
    assert "n2 reboot n1" in rig.part(Fencing).asked
    assert rig.where("n2")["dummy"] == "n2"


@pytest.mark.slow
def test_failing_fence_device_blocks_recovery_and_is_reported_after_max_attempts() -> None:
    rig = fenced(stonith_max_attempts="3")
    rig.part(Fencing).replies["reboot"] = (1, b"")
    cut(rig)
    rig.run(30)
    assert "n2 Dummy start" not in rig.ran
    lost = rig.node("n1", "n2")
    assert (lost["online"], lost["unclean"]) == (False, True)
    assert rig.part(Fencing).asked.count("n2 reboot n1") == 2 * 3, "two tries in each of three attempts"
    found = rig.status("n2")["fencing"]
    assert {r["phase"] for r in found} == {"failed"}
    assert "the device says no" in found[0]["reason"]
    assert any("crm node clearstate n1" in line for line in rig.host("n2").told)


@pytest.mark.slow
def test_fencing_is_retried_automatically_after_the_device_recovers() -> None:
    """A shared disk or a power switch can recover without any change in the cluster that would trigger a new plan."""
    rig = fenced(stonith_max_attempts="3")
    rig.part(Fencing).replies["reboot"] = (1, b"")
    cut(rig)
    rig.run(200)
    tries = rig.part(Fencing).asked.count("n2 reboot n1")
    assert 2 * 5 <= tries <= 2 * 7, "three attempts at once, then one a minute"
    assert "n2 Dummy start" not in rig.ran
    rig.part(Fencing).replies["reboot"] = (0, b"")
    rig.run(65)
    assert rig.where("n2")["dummy"] == "n2"
    assert len([line for line in rig.host("n2").told if "in 3 attempts" in line]) == 1


@pytest.mark.slow
def test_hanging_fence_agent_times_out_and_fencing_fails() -> None:
    rig = fenced(stonith_max_attempts="1")
    rig.part(Fencing).replies["reboot"] = None
    cut(rig)
    rig.run(100)
    assert "n2 Dummy start" not in rig.ran
    assert rig.fencings("n2")[0][2] == "failed"
    assert "did not complete within" in rig.status("n2")["fencing"][0]["reason"]


@pytest.mark.slow
def test_power_off_fails_if_the_device_still_reports_the_node_as_on() -> None:
    rig = fenced(2, device(pcmk_host_list="n1 n2"), stonith_action="off", stonith_max_attempts="1")
    rig.part(Fencing).replies |= {"off": (0, b""), "status": (0, b"")}
    rig.part(Fencing).kills = False
    cut(rig)
    rig.run(30)
    assert "n2 Dummy start" not in rig.ran
    assert "its status says that it is on" in rig.status("n2")["fencing"][0]["reason"]
    rig.part(Fencing).replies["status"] = (2, b"")
    rig.configure("n2", "crm_config", options(cluster_delay="61s"))
    rig.run(5)
    assert "n2 Dummy start" in rig.ran


def test_fencing_fails_when_no_device_lists_the_target() -> None:
    rig = fenced(2, device(pcmk_host_list="n7"))
    cut(rig)
    rig.run(5)
    assert rig.part(Fencing).asked == [] or all("reboot" not in a for a in rig.part(Fencing).asked)
    assert rig.status("n2")["fencing"][0]["reason"] == "No fence device"
    assert "n2 Dummy start" not in rig.ran


def test_device_without_a_host_list_is_asked_which_nodes_it_can_fence() -> None:
    rig = fenced(2, device("other"), device("right"))
    rig.part(Fencing).replies["list"] = (0, b"n1,\nn2,\n")
    cut(rig)
    rig.run(3)
    assert [a for a in rig.part(Fencing).asked if "monitor" not in a] == ["n2 metadata", "n2 list", "n2 reboot n1"]


def test_fence_device_that_lists_no_nodes_is_reported_as_possibly_unable_to_read_its_disk() -> None:
    """`fence_sbd` exits successfully with an empty list when it cannot read any of its disks."""
    rig = fenced(2, device("disk"), stonith_max_attempts="1")
    rig.part(Fencing).replies["list"] = (0, b"")
    cut(rig)
    rig.run(3)
    assert "its list is empty: it may not reach its disk" in rig.status("n2")["fencing"][0]["reason"]


LEVELS = (
    '<fencing-topology><fencing-level id="f1" index="1" target="n1" devices="a,b"/>'
    '<fencing-level id="f2" index="2" target="n1" devices="c"/></fencing-topology>'
)


@pytest.mark.slow
def test_reboot_with_two_power_supplies_turns_both_off_before_either_on() -> None:
    rig = fenced(2, device("a", pcmk_host_map="n1:1"), device("b", pcmk_host_map="n1:2"), device("c", pcmk_host_map="n1:3"))
    rig.configure("n1", "configuration", LEVELS, "create")
    rig.part(Fencing).kills = False
    rig.part(Fencing).asked.clear()
    cut(rig)
    rig.run(3)
    acts = [a for a in rig.part(Fencing).asked if a.split()[1] in ("on", "off", "reboot")]
    assert acts == ["n2 off 1", "n2 off 2", "n2 on 1", "n2 on 2"]
    rig.part(Fencing).asked.clear()


@pytest.mark.slow
def test_fencing_falls_back_to_the_next_level_when_the_first_fails() -> None:
    rig = fenced(2, device("a", pcmk_host_map="n1:1"), device("b", pcmk_host_map="n1:2"), device("c", pcmk_host_map="n1:3"))
    rig.configure("n1", "configuration", LEVELS, "create")
    rig.part(Fencing).replies["off"] = (1, b"")
    cut(rig)
    rig.run(6)
    assert rig.part(Fencing).asked[-1] in ("n2 reboot 3", "n2 monitor")
    assert "n2 reboot 3" in rig.part(Fencing).asked
    assert rig.where("n2")["dummy"] == "n2"


@pytest.mark.slow
def test_manual_confirmation_that_a_node_is_down_unblocks_recovery() -> None:
    rig = fenced(stonith_max_attempts="1")
    rig.part(Fencing).replies["reboot"] = (1, b"")
    assert not rig.ask("n2", "fence.confirm", node="n1")["ok"], "it is in the cluster"
    cut(rig)
    rig.run(10)
    assert "n2 Dummy start" not in rig.ran
    assert rig.ask("n2", "fence.confirm", node="n9")["exit_code"] == 105
    assert rig.ask("n2", "fence.confirm", node="n1")["ok"]
    rig.run(1)
    assert "n2 Dummy start" in rig.ran
    assert rig.fencings("n2")[0] == ("n1", "off", "success", "a human")


@pytest.mark.slow
def test_manual_fencing_of_a_member_appears_in_the_history_of_all_nodes() -> None:
    rig = fenced(3)
    answer = rig.ask("n2", "fence", node="n3", action="reboot")
    assert (answer["ok"], answer["delegate"]) == (True, "n1")
    rig.install(1, 2)
    rig.run(1)
    assert rig.fencings("n1") == rig.fencings("n2") == [("n3", "reboot", "success", "n1")]


@pytest.mark.slow
def test_manual_request_to_fence_the_coordinator_gets_a_success_reply() -> None:
    rig = fenced(3)
    rig.ask("n3", "fence", node="n1", action="reboot")
    rig.install(2, 3)
    rig.run(1)
    assert rig.host("n3").answers[rig.requests][0]["ok"]
    assert rig.fencings("n2") == rig.fencings("n3")
    assert ("n1", "reboot", "success", "n2") in rig.fencings("n3")
    assert rig.where("n2")["dummy"] in ("n2", "n3")
    assert rig.ask("n3", "fence.history", forget=True)["ok"]
    assert rig.fencings("n2") == []


def test_recovery_waits_for_the_fence_agents_result_even_if_the_target_has_left() -> None:
    """The target leaves the view before the fence agent has reported its result."""
    rig = fenced(3)
    rig.part(Fencing).replies["reboot"] = None
    rig.ask("n3", "fence", node="n1", wait=False)
    rig.run(0.5)
    rig.install(2, 3)
    rig.run(1)
    acts = [a for a in rig.part(Fencing).asked if "reboot" in a]
    assert acts in (["n2 reboot n1"], ["n2 reboot n1", "n2 reboot n1"], ["n3 reboot n1"])
    assert "n2 Dummy start" not in rig.ran


def test_node_stops_when_it_receives_the_report_of_its_own_fencing() -> None:
    rig = fenced(3)
    rig.part(Fencing).kills = False
    rig.ask("n3", "fence", node="n2")
    stopped = rig.host("n2").stopped
    assert stopped is not None
    assert stopped.exit_code == 78
    assert rig.host("n2").left


@pytest.mark.slow
def test_joining_node_receives_the_fencing_history() -> None:
    rig = fenced(3)
    rig.ask("n3", "fence", node="n1")
    rig.install(2, 3)
    rig.run(1)
    rig.start_again("n1")
    rig.install(1, 2, 3)
    rig.run(1)
    assert rig.fencings("n1") == rig.fencings("n2")
    assert rig.node("n1", "n1")["online"]


@pytest.mark.slow
def test_fencing_is_delayed_by_the_pcmk_delay_base_parameter_of_the_device() -> None:
    rig = fenced(2, device(pcmk_host_list="n1 n2", pcmk_delay_base="n1:5s"))
    cut(rig)
    rig.run(3)
    assert "n2 reboot n1" not in rig.part(Fencing).asked
    rig.run(4)
    assert "n2 reboot n1" in rig.part(Fencing).asked


def away_and_back(name: str, back_after_s: float, delay_base: str) -> SimulatedCluster:
    """Cut the named node off for `back_after_s` seconds, in a three-node cluster that delays fencing by `delay_base`."""
    rig = fenced(3, device(pcmk_host_list="n1 n2 n3", pcmk_delay_base=delay_base))
    rig.install(*(host.id for host in rig.hosts.values() if host.name != name))
    rig.run(back_after_s)
    if rig.host(name).is_up:
        rig.install(1, 2, 3)
    rig.run(20)
    return rig


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "reason"), [("n3", "n3 came back before it was fenced"), ("n1", "another node has become coordinator")]
)
def test_fencing_is_cancelled_when_the_node_rejoins_before_the_device_acts(name: str, reason: str) -> None:
    """The node with the lowest id becomes the coordinator when it rejoins, which cancels its predecessor's unstarted jobs."""
    rig = away_and_back(name, 2, "9s")
    assert [a for a in rig.part(Fencing).asked if "reboot" in a] == []
    assert rig.fencings("n1") == rig.fencings("n2") == [(name, "reboot", "failed", "")]
    assert rig.status("n2")["fencing"][0]["reason"] == reason
    assert rig.where()["dummy"] == "n1"
    assert [line for line in rig.ran if line.endswith("start")] == [], "nothing was recovered for a fencing that was not"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["n1", "n3"])
@pytest.mark.parametrize("moment_ms", repeats(range(0, 1200, 75), quick=1))
def test_node_rejoining_at_any_point_of_its_fencing_is_fenced_at_most_once(moment_ms: int, name: str) -> None:
    rig = away_and_back(name, moment_ms / 1000, "500ms")
    hit = [a for a in rig.part(Fencing).asked if f"reboot {name}" in a]
    assert len(hit) <= 1
    assert rig.host(name).is_up is not bool(hit)
    if hit:
        # The cluster layer notices that the fenced node is gone.
        rig.install(*(host.id for host in rig.hosts.values() if host.name != name))
        rig.run(3)
    assert [p for _, _, p, _ in rig.fencings("n2") if p == "pending"] == []
    assert (rig.where("n2")["dummy"] == "n1") is not (bool(hit) and name == "n1")
    assert not rig.node(name, "n2")["unclean"]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["n1", "n3"])
@pytest.mark.parametrize("agent_takes_us", [5_000, 800_000], ids=["between-attempts", "during-the-attempt"])
def test_failed_fence_action_is_not_retried_after_the_node_has_rejoined(name: str, agent_takes_us: int) -> None:
    """Found by simulation seed 9501433."""
    rig = fenced(3)
    rig.part(Fencing).replies["reboot"] = (1, b"")
    rig.part(Fencing).works_us = agent_takes_us
    rig.install(*(host.id for host in rig.hosts.values() if host.name != name))
    rig.run(0.5)
    rig.part(Fencing).replies["reboot"] = (0, b"")
    rig.install(1, 2, 3)
    rig.run(20)
    assert [line.partition(" ")[2] for line in rig.part(Fencing).asked if "reboot" in line] == [f"reboot {name}"]
    assert rig.fencings("n2") == [(name, "reboot", "failed", "")]
    assert rig.host(name).is_up


@pytest.mark.slow
def test_a_node_that_boots_and_is_lost_again_while_its_fencing_is_under_way_is_fenced_again() -> None:
    """A successful fencing counts only for the incarnation that it was requested for."""
    rig = fenced(3)
    rig.part(Fencing).replies["reboot"] = None
    rig.host("n3").is_up = False
    rig.install(1, 2)
    rig.run(2)
    first = rig.part(Fencing).last_run
    rig.start_again("n3")
    rig.install(1, 2, 3)
    rig.run(1)
    rig.host("n3").is_up = False
    rig.install(1, 2)
    rig.run(2)
    rig.part(Fencing).replies["reboot"] = (0, b"")
    helper, _, _ = next(asked for asked in rig.part(Fencing).asked if "reboot" in asked).partition(" ")
    rig.step(rig.host(helper), rig.part(Fencing).exited(first, 0, b""))
    rig.run(5)
    assert [asked.partition(" ")[2] for asked in rig.part(Fencing).asked if "reboot" in asked] == ["reboot n3"] * 2
    lost = rig.node("n3", "n1")
    assert (lost["online"], lost["unclean"]) == (False, False)


@pytest.mark.slow
def test_manual_fencing_proceeds_even_if_the_node_rejoins() -> None:
    rig = fenced(3, device(pcmk_host_list="n1 n2 n3", pcmk_delay_base="9s"))
    rig.install(1, 2)
    rig.run(1)
    rig.ask("n2", "fence", node="n3", wait=False)
    rig.run(1)
    rig.install(1, 2, 3)
    rig.run(20)
    assert [a for a in rig.part(Fencing).asked if "reboot n3" in a] in (["n1 reboot n3"], ["n2 reboot n3"])


@pytest.mark.slow
@pytest.mark.parametrize("moment_ms", repeats(range(0, 700, 20), quick=2))
def test_fencing_completes_if_the_coordinator_dies_at_any_point(moment_ms: int) -> None:
    """n1 is lost, and n2, which coordinates its fencing, is lost soon after. n3 fences both and starts n1's resources."""
    rig = fenced(3)
    rig.install(2, 3)
    rig.run(moment_ms / 1000)
    rig.host("n2").is_up = False
    rig.install(3)
    rig.run(8)
    assert rig.where("n3")["dummy"] == "n3"
    assert [(t, p) for t, _, p, _ in rig.fencings("n3") if p == "pending"] == []
    assert all(not rig.node(name, "n3")["unclean"] for name in ("n1", "n2"))


@pytest.mark.slow
@pytest.mark.parametrize("boots_after_s", [0.1, 2.0, 30.0])
@pytest.mark.parametrize("answers_after_s", repeats([0.0, 0.1, 1.0, 9.0], quick=2))
def test_a_coordinator_whose_stop_failed_is_fenced_once(boots_after_s: float, answers_after_s: float) -> None:
    """The next coordinator continues the fencing, even if the host has rebooted before the device answers."""
    rig = fenced(3)
    rig.agents["Dummy", "stop"] = 1
    rig.part(Fencing).replies["reboot"] = None
    rig.configure("n1", "constraints", '<rsc_location id="l" rsc="dummy" node="n2" score="INFINITY"/>')
    rig.run(4)
    rig.agents["Dummy", "stop"] = 0
    helper, _, _ = next(asked for asked in rig.part(Fencing).asked if "reboot" in asked).partition(" ")
    run = rig.part(Fencing).last_run

    rig.host("n1").is_up = False  # the device has reset n1 but has not reported it yet
    rig.install(2, 3)
    rig.run(min(boots_after_s, answers_after_s))
    if answers_after_s <= boots_after_s:
        rig.step(rig.host(helper), rig.part(Fencing).exited(run, 0, b""))
        rig.run(boots_after_s - answers_after_s)
    rig.start_again("n1")
    rig.install(1, 2, 3)
    rig.run(max(0.0, answers_after_s - boots_after_s))
    rig.step(rig.host(helper), rig.part(Fencing).exited(run, 0, b""))
    rig.run(30)

    assert [asked for asked in rig.part(Fencing).asked if "reboot" in asked] == [f"{helper} reboot n1"]
    assert rig.host("n1").stopped is None
    assert rig.node("n1", "n2")["online"]
    assert rig.where("n2")["dummy"] in ("n1", "n2", "n3")
    assert rig.fencings("n2") == [("n1", "reboot", "success", helper)]


@pytest.mark.slow
def test_node_that_restarts_during_its_fencing_stays_online_when_the_fencing_ends() -> None:
    """The node rejoins while the fence device is still working. Actions planned for the node wait for the fencing to end."""
    rig = fenced(3)
    rig.part(Fencing).replies["reboot"] = None
    rig.ask("n2", "fence", node="n3", wait=False)
    rig.run(1)
    run, helper = (
        rig.part(Fencing).last_run,
        next(asked for asked in rig.part(Fencing).asked if "reboot" in asked).partition(" ")[0],
    )
    rig.ask("n2", "fence", node="n3", action="on", wait=False)
    assert [line for line in rig.host("n1").told if "attempts" in line] == []
    rig.start_again("n3")
    rig.install(1, 2, 3)
    rig.step(rig.host(helper), rig.part(Fencing).exited(run, 0, b""))
    rig.run(3)
    assert rig.node("n3", "n1")["online"], "what it has written since its start stays"


def test_node_that_shuts_down_cleanly_is_not_fenced() -> None:
    rig = fenced()
    rig.ask("n1", "node.shutdown")
    rig.run(2)
    assert rig.host("n1").left
    rig.host("n1").is_up = False
    rig.install(2)
    rig.run(2)
    assert all("reboot" not in a for a in rig.part(Fencing).asked)
    assert rig.where("n2")["dummy"] == "n2"


@pytest.mark.slow
def test_nothing_starts_on_a_node_that_returns_while_its_fence_device_acts() -> None:
    rig = fenced(3)
    rig.part(Fencing).replies["reboot"] = None
    rig.install(1, 2)
    rig.run(2)
    reboot = rig.part(Fencing).last_run
    rig.install(1, 2, 3)
    rig.configure("n1", "constraints", '<rsc_location id="l3" rsc="dummy" node="n3" score="INFINITY"/>', "create")
    rig.run(3)
    assert [(each["node"], each["reason"]) for each in rig.status("n1")["held"]] == [("n3", "node-is-being-fenced")]

    helper, _, _ = next(asked for asked in rig.part(Fencing).asked if "reboot" in asked).partition(" ")
    rig.step(rig.host(helper), rig.part(Fencing).exited(reboot, 1, b""))
    rig.run(5)
    assert rig.where()["dummy"] == "n3"


@pytest.mark.parametrize(("properties", "deadtime_s"), [({}, 20), ({"dc_deadtime": "1min"}, 60)])
def test_never_seen_node_is_fenced_only_after_the_startup_grace_period(properties: dict[str, str], deadtime_s: int) -> None:
    rig = fenced(**properties)
    disks = {node: host.disk.durable for node, host in rig.hosts.items()}
    for node in list(rig.hosts):
        rig.hosts[node] = rig.boot(node, disks[node])
        rig.begin(rig.hosts[node])
    rig.host("n1").is_up = False
    rig.ran.clear()
    rig.part(Fencing).asked.clear()
    rig.install(2)
    rig.run(deadtime_s - 5)
    assert all("reboot" not in asked for asked in rig.part(Fencing).asked)
    rig.run(10)
    assert "n2 reboot n1" in rig.part(Fencing).asked
    assert rig.where("n2")["dummy"] == "n2"
    assert rig.ask("n2", "status")["fenced"] == ["n1"]

    rig.start_again("n1")
    rig.install(1, 2)
    rig.run(3)
    assert rig.ask("n2", "status")["fenced"] == []


def test_have_watchdog_property_reflects_only_the_watchdog_of_the_coordinator() -> None:
    """As in Pacemaker, the coordinator overwrites any `have-watchdog` value that an administrator or an imported file sets."""
    rig = simulated_cluster(parts=[Fencing()])
    rig.run(1)
    coordinator = next(host for host in rig.hosts.values() if host.node.controller.is_coordinator)
    other = next(host for host in rig.hosts.values() if host is not coordinator)

    def shown() -> str | None:
        (pair,) = other.node.controller.cib.root.iterfind(".//nvpair[@name='have-watchdog']")
        return pair.get("value")

    assert shown() == "false"
    for host, is_there, expected in ((other, True, "false"), (coordinator, True, "true"), (coordinator, False, "false")):
        rig.step(host, fx.WatchdogStatus(is_there))
        rig.run(1)
        assert shown() == expected
    rig.configure("n1", "crm_config", '<nvpair id="cib-bootstrap-options-have-watchdog" name="have-watchdog" value="true"/>')
    assert shown() == "false", "a loaded value is corrected with the change"


def test_imported_dc_version_property_is_corrected_at_once_and_not_rewritten_endlessly() -> None:
    """The imported options have their own XML ids. A duplicate under the default id would be rewritten endlessly."""
    rig = simulated_cluster(parts=[Fencing()])
    rig.run(1)
    coordinator = next(host for host in rig.hosts.values() if host.node.controller.is_coordinator)
    content = '<nvpair id="mine" name="dc-version" value="1.1.18-2b07d5c5a9"/><nvpair id="o" name="cluster-name" value="old"/>'
    rig.configure(
        "n1", "crm_config", f'<cluster_property_set id="cib-bootstrap-options">{content}</cluster_property_set>', "replace"
    )
    epoch = coordinator.node.controller.cib.version.epoch
    pairs = {
        pair.get("name"): pair.get("value") for pair in coordinator.node.controller.cib.root.iterfind(".//crm_config//nvpair")
    }
    assert (pairs["dc-version"], pairs["cluster-name"], pairs["have-watchdog"]) == ("2.1.5-standfast", "old", "false")
    rig.step(coordinator, fx.WatchdogStatus(is_there=False))
    rig.run(1)
    assert coordinator.node.controller.cib.version.epoch == epoch


@pytest.mark.slow
def test_unfenced_lost_node_blocks_recovery_even_if_removed_from_the_configuration() -> None:
    """The lost node may still be running its services."""
    rig = fenced(3)
    rig.part(Fencing).replies["reboot"] = (1, b"")
    cut(rig, 2, 3)
    rig.run(3)
    without = '<nodes><node id="2" uname="n2"/><node id="3" uname="n3"/></nodes>'
    assert rig.ask("n2", "cib.apply", operations=[{"kind": "replace", "scope": "nodes", "xml": without}])["ok"]
    rig.run(3)
    assert rig.running == {("n1", "dummy")}

    assert rig.ask("n2", "node.forget", node="n1")["ok"]
    rig.run(3)
    assert rig.where("n2")["dummy"] in ("n2", "n3")
    assert "n1" not in rig.ask("n2", "cib.query", xpath="/cib/configuration/nodes")["xml"]


@pytest.mark.slow
@pytest.mark.parametrize(("stalled_s", "is_fenced"), [(4, False), (12, True)])
def test_member_with_a_stalled_disk_is_fenced_after_a_long_stall_but_not_a_short_one(stalled_s: int, *, is_fenced: bool) -> None:
    """A member announces itself only after its journal has the agreed CIB. Found by simulation seed 923038."""
    rig = fenced(3)
    slow, touch = rig.host("n2"), rig.touch

    def stalls_when_agreed(host: Host, effect: object) -> None:
        view = slow.node.controller.managers.view
        if view is not None and view.id.seq == rig.seq and slow.node.controller.is_cib_synced and not slow.is_slow:
            slow.is_slow = True
            touch(slow, fx.WriteJournalData(b"", rewrite=False))
        touch(host, effect)

    with mock.patch.object(rig, "touch", stalls_when_agreed):
        rig.install(1, 2)
    rig.run(stalled_s)
    rig.disk_done("n2")
    rig.run(12)
    assert {line.split()[2] for line in rig.part(Fencing).asked if "reboot" in line} == ({"n2", "n3"} if is_fenced else {"n3"})


def lose_quorum_during_the_fencing_delay(policy: str) -> SimulatedCluster:
    """Return a cluster in which n1 was about to fence n3, and then lost n2 as well."""
    rig = fenced(3, device(pcmk_host_list="n1 n2 n3", pcmk_delay_base="9s"))
    rig.configure("n1", "crm_config", options(no_quorum_policy=policy))
    rig.install(1, 2)
    rig.run(1)
    for name in ("n2", "n3"):
        rig.host(name).is_up = False
    rig.install(1)
    rig.run(30)
    return rig


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["stop", "freeze", "demote"])
def test_node_that_has_lost_quorum_gives_up_a_delayed_fencing(policy: str) -> None:
    """n2 and n3 may have formed the quorate partition in the meantime."""
    rig = lose_quorum_during_the_fencing_delay(policy)
    assert [a for a in rig.part(Fencing).asked if "reboot" in a] == []
    assert rig.fencings("n1") == [("n3", "reboot", "failed", "")]
    assert "has lost quorum" in rig.status("n1")["fencing"][0]["reason"]
    assert "fence did not reboot n3: this node has lost quorum" in rig.host("n1").told
    assert rig.node("n3", "n1")["unclean"]


@pytest.mark.slow
def test_delayed_fencing_proceeds_without_quorum_if_the_policy_ignores_quorum() -> None:
    assert "n1 reboot n3" in lose_quorum_during_the_fencing_delay("ignore").part(Fencing).asked


@pytest.mark.slow
def test_administrator_can_fence_without_quorum() -> None:
    rig = lose_quorum_during_the_fencing_delay("stop")
    rig.ask("n1", "fence", node="n3", wait=False)
    rig.run(12)
    assert [a for a in rig.part(Fencing).asked if "reboot" in a] == ["n1 reboot n3"]


@pytest.mark.slow
def test_fencing_that_was_given_up_takes_place_when_quorum_returns() -> None:
    rig = lose_quorum_during_the_fencing_delay("stop")
    rig.hosts[NodeId(2)] = rig.boot(NodeId(2))
    rig.begin(rig.host("n2"))
    rig.install(1, 2)
    rig.run(12)
    assert [a.split()[-1] for a in rig.part(Fencing).asked if "reboot" in a] == ["n3"]
    assert not rig.node("n3", "n1")["unclean"]
