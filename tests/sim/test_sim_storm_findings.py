"""What storms of faults have found, each cut down to its cause."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_S
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.checker.trace import Fault, Seen, Trace
from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.run_plan import read
from tests.sim.runs.written_day import play_day, trace_without_findings
from tests.sim.world.simulated_people import CLONED

pytestmark = pytest.mark.slow


def starts_s(trace: Trace, resource: str) -> list[float]:
    return [call.begin_s for call in trace.entries(Seen.CALL, subject=resource) if call.action == "start"]


@pytest.mark.parametrize("cluster", ["policy=ignore", "two_node=yes boots_alone=yes"])
@pytest.mark.parametrize("end", ["stop", "power"])
def test_node_that_starts_during_a_blip_starts_no_second_copy(cluster: str, end: str) -> None:
    trace = trace_without_findings(f"""nodes=2 {cluster} resources=vip+vm
        at 3s cast vm; at 3s {end} B until 10s start B; at 10s port B blocks until 14900ms port B forwards; safety 18s""")
    assert len(starts_s(trace, "vm")) == 1


@pytest.mark.parametrize(("nodes", "wait_s", "address_wait_s"), [(2, 20, 5.375), (3, 0, 0)])
def test_only_nodes_without_a_majority_wait_for_a_node_that_stays_off(nodes: int, wait_s: int, address_wait_s: float) -> None:
    """A service waits for dc-deadtime. An address by itself waits for one timeout, in which its holder may only be pausing."""
    others = "; ".join(f"at 3s power {node} until 4s start {node}" for node in range(2, nodes + 1))
    trace = trace_without_findings(f"nodes={nodes} policy=ignore resources=vip+vm; at 3s power 1; {others}; safety 26s")
    assert 4 + wait_s < starts_s(trace, "vm")[-1] < 5 + wait_s
    assert 4 + address_wait_s < trace.entries(Seen.ADDRESS)[-1].begin_s < 6 + address_wait_s


def test_engine_that_crashes_while_a_bystander_is_silent_stops_nothing() -> None:
    trace_without_findings("""nodes=3 fencing=yes resources=vip+app
        at 4s cast app; at 5s port B blocks until 9s port B forwards; at 6s restart-engine A 400; safety 10s""")


@pytest.mark.parametrize(
    "quorum",
    [
        "wait_for_all=no",
        "wait_for_all=yes",
        pytest.param(
            "wait_for_all=yes quorum_option=last_man_standing",
            marks=pytest.mark.xfail(strict=True, raises=AssertionError, reason="known limit: crash during a loss"),
        ),
    ],
)
def test_engine_that_crashes_before_a_dead_bystander_is_given_up_stops_nothing(quorum: str) -> None:
    trace = trace_without_findings(f"""nodes=3 {quorum} resources=vip+app
        at 4s cast app; at 5s power B; at 6s restart-engine A 400; safety 14s""")
    assert [call.action for call in trace.entries(Seen.CALL, subject="app") if call.action != "monitor"] == ["start"]


@pytest.mark.parametrize("faults", ["1700; at 6200ms freeze B", "4000; at 8900ms freeze B"])
def test_engine_that_restarts_just_before_a_bystander_freezes_stops_nothing(faults: str) -> None:
    """From seed 27205010. The first view needs the silent node's timeout, which ends after the previous engine's lease."""
    trace = trace_without_findings(f"nodes=3 resources=vip+app; at 4s cast app; at 5s restart-engine A {faults}; safety 17s")
    assert len(trace.entries(Seen.ADDRESS)) == 1


def test_new_engine_that_is_cut_off_has_extended_the_lease_only_a_little() -> None:
    """The peers may leave a new engine out at any time, so a whole lease would mean two holders for a timeout longer."""
    trace = play_day("""nodes=3 resources=vip+app
        at 4s cast app; at 5s restart-engine A 4000; at 8900ms freeze B; at 12s isolate A; safety 20s""").world.recorder.trace
    (held,) = trace.entries(Seen.ADDRESS)
    assert 12 < held.end_s < 12 + 1.4


def test_cancellation_that_a_dead_manager_never_answers_holds_up_no_recovery() -> None:
    """The slow disk makes node 2 the coordinator. The maintenance makes it cancel the monitor on node 1."""
    trace = trace_without_findings("""nodes=2 two_node=yes
        at 2s disk 1 stalls 4988 until 12s disk 1 none; at 3s stop 2 until 5s start 2
        at 15s crash-manager 1 30000; at 17s maintenance 2 n1 true until 22s maintenance 2 n1 false; safety 25s""")
    assert trace.entries(Seen.ADDRESS)[-1].node == "n2"


MIGRATION_MEETS_A_JOIN = """nodes=3 fencing=yes resources=vip+vm
    at 2s stop 3 until 8s start 3; at 3s cast vm; at 3s standby A A on until 4s standby A A off
    at 5s cast vm; at 5s slow vm migrate_to 5000; at 6s standby A A on; safety 13s"""


def test_stop_on_the_target_of_an_abandoned_migration_repeats_no_earlier_stop() -> None:
    trace_without_findings(MIGRATION_MEETS_A_JOIN)


@pytest.mark.xfail(strict=True, raises=AssertionError, reason="known limit: better node during a migration")
def test_migration_ends_without_a_restart_although_an_idle_node_joins() -> None:
    assert len(starts_s(trace_without_findings(MIGRATION_MEETS_A_JOIN), "vm")) == 1


def test_reinstalled_host_may_set_aside_the_changes_that_it_took_before_it_met_the_cluster() -> None:
    lines = """cluster nodes=2 qnetd=yes; at 2s restart-engine 1 300
        at 3s reinstall 2; at 3s isolate 2 until 9s rejoin 2; at 3100ms start 2; at 4s mark 2
        at 5s power 2 until 5200ms start 2; at 7s mark 2; at 7s mark 1; core 1 2; safety 11s"""
    run = ClusterRun(read("\n".join(f"> {line.strip()}" for line in lines.replace(";", "\n").splitlines())))
    run.safety()
    run.world.invariants.all_is_there(run.plan.core, run.world.people)


@pytest.mark.xfail(strict=True, raises=AssertionError, reason="known limit: crash before a promotion")
def test_replica_that_crashes_during_a_slow_demotion_is_not_promoted() -> None:
    run = play_day("""nodes=2 two_node=yes resources=vip+db
        at 3s cast db; at 3s slow db demote 13000; at 4s standby B A on; at 5s crash-service B db; safety 19s""")
    trace = run.world.recorder.trace
    (crash,) = trace.entries(Fault.CRASH)
    calls = [call for call in trace.entries(Seen.CALL, node=crash.node, subject="db") if call.begin_s > crash.begin_s]
    assert [call.action for call in calls if call.action != "monitor"][:1] != ["promote"]


DEAF_HOLDER = "nodes=3 policy=freeze; at 3s cast vip; at 4s cut B -> A; at 4s cut C -> A; safety 25s"


def test_majority_serves_without_a_gap_beside_a_deaf_holder() -> None:
    assert len(trace_without_findings(DEAF_HOLDER).entries(Seen.ADDRESS)) == 2


@pytest.mark.xfail(strict=True, raises=AssertionError, reason="known limit: deaf holder")
def test_majority_does_not_share_the_address_with_a_deaf_holder_for_long() -> None:
    assert sum(held.end_s > 24 for held in play_day(DEAF_HOLDER).world.recorder.trace.entries(Seen.ADDRESS)) == 1


def test_node_that_starts_during_a_cut_shorter_than_the_token_starts_no_second_copy() -> None:
    trace_without_findings("""nodes=2 policy=ignore token_ms=10000 resources=vip+vm
        at 3s cast vm; at 4s power B until 4100ms start B; at 4s port B blocks until 12s port B forwards; safety 14s""")


def test_plain_clone_does_not_wait_for_a_node_that_stays_off() -> None:
    trace = trace_without_findings("""nodes=2 policy=ignore resources=vip+clone
        at 3s power 1; at 3s power 2 until 4s start 2; safety 7s""")
    assert 4 < starts_s(trace, CLONED)[-1] < 5


def stop_in_maintenance_until(end_ms: int) -> Trace:
    return trace_without_findings(f"""nodes=3 fencing=yes resources=vip+app; at 2s cast app; at 2s slow app stop 500; at 2s stop A
        at 2300ms maintenance B nA true until {end_ms}ms maintenance B nA false; safety 4s""")


def test_node_stops_its_services_if_maintenance_ends_just_before_its_permission_to_leave_arrives() -> None:
    (shutdown,) = stop_in_maintenance_until(3999).entries(Fault.SHUTDOWN)
    # After the permission, the node needs one more round of messages to record what it leaves running.
    trace = stop_in_maintenance_until(int(shutdown.end_s * 1000) - 4)
    assert not trace.entries(Seen.FENCING)
    assert len(starts_s(trace, "fs")) == 2
    assert trace.entries(Fault.SHUTDOWN)[0].end_s < 3


def test_node_that_left_its_services_running_is_fenced_when_its_maintenance_ends() -> None:
    assert len(stop_in_maintenance_until(3000).entries(Seen.FENCING)) == 1


def test_stranger_that_the_dead_holder_knew_does_not_block_the_takeover() -> None:
    trace = play_day("nodes=3 fencing=yes; at 2s cast vip; at 2s stranger on; at 13s power A; safety 21s").world.recorder.trace
    assert len(trace.entries(Seen.ADDRESS)) == 2


def test_stranger_that_was_known_when_a_bystander_left_blocks_a_later_start() -> None:
    run = play_day("""nodes=3; at 2s cast vip; at 2s stranger on; at 13s stop C
        at 15s role A vip Stopped until 16s role A vip Started; safety 18s""")
    assert len(run.world.recorder.trace.entries(Seen.ADDRESS)) == 1


def test_address_outlasts_a_switch_reboot_during_a_rolling_upgrade() -> None:
    reboot = "; ".join(f"at 4s carrier {node} off until 8s carrier {node} on" for node in (1, 2, 3))
    run = play_day(f"nodes=3 links=2 mixed=yes; {reboot}; safety 14s")
    assert [held.begin_s < 4 and held.end_s >= 14 for held in run.world.recorder.trace.entries(Seen.ADDRESS)] == [True]


def test_address_stops_on_request_although_a_service_in_maintenance_needs_it() -> None:
    trace = trace_without_findings(
        "nodes=3 addresses=0 resources=vip+svc; at 6s maintenance 1 svc true; at 7s role 1 vip Stopped; safety 8s"
    )
    assert trace.entries(Seen.ADDRESS)[0].end_s < 8


def test_unplugged_primary_does_not_win_against_the_one_that_has_served() -> None:
    trace = trace_without_findings("""nodes=2 two_node=yes resources=vip+db addresses=1 clients=1
        at 3s ban 1 db-clone 2 on until 6s ban 1 db-clone 2 off; at 10s carrier 1 off until 25s carrier 1 on; safety 28s""")
    assert [call.node for call in trace.entries(Seen.CALL, subject="db") if call.action == "demote" and call.begin_s > 10] == [
        "n1"
    ]


def test_only_replica_is_promoted_again_after_it_has_crashed_during_its_promotion() -> None:
    """From seed 27140190. The plan that recovers a failed promotion ends with an unpromoted instance, as under Pacemaker."""
    trace = trace_without_findings("""nodes=2 resources=vip+db+pair
        at 3s cast db; at 3s slow db promote 2000; at 3s standby A A on; at 4s crash-service B db; safety 9s""")
    assert [call.exit_code for call in trace.entries(Seen.CALL, subject="db") if call.action == "promote"] == [0, 7, 0]


def test_new_engine_that_hears_most_peers_but_not_its_keeper_does_not_go_on_alone() -> None:
    """Only the keeper, which is short of CPU time, could tell the engine that it continues after a crash."""
    trace = trace_without_findings("""nodes=4 policy=ignore resources=vip+vm; at 3s cast vm
        at 4s pause B keeper until 4600ms resume B; at 4s restart-engine B 100; at 4s cut B C until 4800ms mend B C; safety 7s""")
    assert len(starts_s(trace, "vm")) == 1


def test_peer_that_returns_just_in_time_and_dies_at_once_costs_no_address() -> None:
    """The holder's lease still dates from before the first power cut, and the peer dies before the next heartbeat."""
    trace = trace_without_findings("""nodes=2 two_node=yes resources=vip+app
        at 3s cast vip; at 4s power B until 9070ms start B; at 9190ms power B; safety 16s""")
    assert len(trace.entries(Seen.ADDRESS)) == 1


@pytest.mark.parametrize("quorum", ["policy=stop", "policy=ignore"])
@pytest.mark.parametrize("restarted", ["A", "C"])
def test_new_engine_that_a_majority_hears_waits_for_the_timeout_of_a_frozen_bystander(quorum: str, restarted: str) -> None:
    run = play_day(f"""nodes=3 {quorum} resources=vip+vm
        at 4s cast vm; at 5s restart-engine {restarted} 1700; at 6600ms freeze B; safety 14s""")
    calls = run.world.recorder.trace.entries(Seen.CALL, subject="vm")
    assert [call.action for call in calls if call.action != "monitor"] == ["start"]


@pytest.mark.parametrize("resources", ["vip", "vip+db"])
def test_host_that_boots_while_its_peers_engine_restarts_leaves_the_routed_address_alone(resources: str) -> None:
    trace = trace_without_findings(f"""nodes=2 two_node=yes resources={resources} clients=0 parts=routing-provider setup=init
        at 3s cast vip; at 3s power B until 6255ms start B; at 6187ms restart-engine A 700; safety 9s""")
    assert len(trace.entries(Seen.ADDRESS)) == 1


def test_call_of_a_dead_fence_device_is_no_shot_even_if_its_caller_is_fenced_meanwhile() -> None:
    trace = trace_without_findings("""nodes=2 two_node=yes fencing=yes delay=base first_level=fails resources=vip+db
        at 4s cut 1 2; at 11100ms power 2; safety 13s""")
    assert all(each.exit_code for each in trace.entries(Seen.FENCING, node="n1"))


@pytest.mark.parametrize("delay_ms", [0, 40, 80, 120])
def test_first_client_of_a_lone_holder_is_not_taken_for_a_silent_neighbour(delay_ms: int) -> None:
    """One of these clients appears after a survey's last requests. A real survey reports only the hosts that it has asked."""
    world = play_day(f"nodes=2 two_node=yes clients=0; at 3s cast vip; at 3s power B; safety {5000 + delay_ms}ms").world
    world.segment.start_clients(1, ADDRESS)
    (client,) = world.segment.clients.values()
    (client.cached,) = world.segment.answering_nodes(client.id, ADDRESS)
    world.run(US_PER_S)
    assert len(world.recorder.trace.entries(Seen.ADDRESS)) == 1


@pytest.mark.parametrize("hang_ms", [5_000, 9_290, 9_750])
def test_cut_off_host_stops_its_service_in_time_although_its_engine_hangs(hang_ms: int) -> None:
    """From seed 29500032. No ping reaches that host, so its peers do not wait for a hung engine."""
    trace = trace_without_findings(f"""nodes=3 resources=vip+vm
        at 3s cast vm; at 4s isolate A; at {hang_ms}ms pause A engine; safety 13s""")
    assert len(starts_s(trace, "vm")) == 2


@pytest.mark.parametrize(("resumes_s", "back_s"), [(20, 24), (70, 46)], ids=["resumes", "is given up"])
def test_ban_by_a_failed_start_is_lifted_although_the_coordinator_hung_at_that_moment(resumes_s: int, back_s: int) -> None:
    """The start fails at 11.6 s, for lack of a keeper. The coordinator writes its fail count late, or never."""
    run = play_day(f"""nodes=2 two_node=yes resources=vip; at 3s standby 1 1 on; at 7s wedge-keeper 2 until 14s resume 2
        at 11570ms pause 1 manager until {resumes_s}s resume 1; safety {back_s + 1}s""")
    held = run.world.recorder.trace.times(Seen.ADDRESS, node="n2")
    assert 13 not in held
    assert back_s in held
