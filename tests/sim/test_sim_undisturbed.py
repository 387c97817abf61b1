"""Tests that a healthy address holder is undisturbed by other hosts, and that the cluster takes over from a foreign host."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_S, NodeId
from standfast.sim.cluster.network_segment import SWITCH_KINDS
from tests.repeats import long_repeats, repeats
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.runs.undisturbed_holder import AWAY, CUTS, STOOD_MS, STOOD_STILL, UPGRADED_MS, UndisturbedHolder
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
from tests.sim.world.faulty_agents import DATABASE, AgentBehaviour
from tests.sim.world.simulated_people import SERVICE


def settled(nodes: int, seed: int = 1, clients: int = 1, lan: str = "shared", policy: str = "stop") -> UndisturbedHolder:
    """Start a cluster with an address and a service on the first node. A pair uses `two_node` only with policy "stop"."""
    two_node = nodes == 2 and policy == "stop"
    settings = ClusterSettings(
        nodes=nodes, two_node=two_node, resources="vip+svc", clients=clients, lan=lan, policy=policy, has_silence_floor=True
    )
    world = CheckedCluster(seed, settings)
    for node in world.hosts:
        world.boot(node)
    world.at(US_PER_S, world.people.configure)
    world.run(6 * US_PER_S)
    assert world.invariants.counts.holders
    return UndisturbedHolder(world, FaultCommands(world), tuple(map(NodeId, range(1, nodes + 1))))


@pytest.mark.slow
@pytest.mark.parametrize("away", AWAY, ids=lambda pair: pair[0].split()[0])
@pytest.mark.parametrize("nodes", long_repeats([2, 3], kept=1))
@pytest.mark.parametrize("clients", repeats([0, 1], quick=1))
def test_address_holder_is_undisturbed_when_another_host_leaves_and_returns(
    away: tuple[str, str], nodes: int, clients: int
) -> None:
    judge = settled(nodes, clients=clients)
    for away_ms in (700, 6_000):
        judge.host_returns(away, away_ms)


@pytest.mark.slow
@pytest.mark.parametrize("away", STOOD_STILL, ids=lambda pair: pair[1].format("").replace(" ", "-"))
@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("clients", long_repeats([0, 1], kept=1))
def test_paused_address_holder_yields_to_its_successor_when_it_resumes(away: tuple[str, str], nodes: int, clients: int) -> None:
    """Pause twice in a row, so that the paused host is once the coordinator with the lower address and once the other."""
    judge = settled(nodes, clients=clients)
    for away_ms in STOOD_MS:
        judge.holder_returns(away, away_ms)


@pytest.mark.slow
@pytest.mark.parametrize("lan", ["shared", "apart"])
def test_standby_whose_link_just_came_back_can_take_over_the_address(lan: str) -> None:
    judge = settled(2, lan=lan)
    judge.host_returns(("carrier {} off", "carrier {} on"), 2_500)
    judge.holder_returns(STOOD_STILL[1], STOOD_MS[0])


@pytest.mark.slow
@pytest.mark.parametrize("token_ms", [0, 3_000, 10_000])
def test_exclusive_address_leaves_a_paused_coordinator_whatever_the_token(token_ms: int) -> None:
    settings = ClusterSettings(nodes=2, qnetd=True, resources="vip+svc", cloud="exclusive", token_ms=token_ms)
    world = Cluster(1, QUIET, settings, ready_ms=20_000).world
    assert world.invariants.counts.holders == [1]

    UndisturbedHolder(world, FaultCommands(world), tuple(world.hosts)).holder_returns(STOOD_STILL[1], STOOD_MS[0])

    assert world.invariants.counts.holders == [2]


@pytest.mark.slow
def test_address_leaves_a_paused_holder_after_added_services_have_made_the_cluster_patient() -> None:
    """From seed 27080155."""
    world = Cluster(1, QUIET, ClusterSettings(nodes=4, resources="vip", clients=1)).world
    world.people.add_resources(NodeId(1), 2)
    world.run(6 * US_PER_S)
    (holder,) = world.invariants.counts.holders

    UndisturbedHolder(world, FaultCommands(world), tuple(world.hosts)).holder_returns(STOOD_STILL[0], STOOD_MS[0])

    assert holder not in world.invariants.counts.holders


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["freeze", "ignore"])
def test_host_without_quorum_takes_over_only_with_no_quorum_policy_ignore(policy: str) -> None:
    settled(2, policy=policy).holder_returns(STOOD_STILL[1], STOOD_MS[0])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("goes", "away_s", "returns"),
    [("restart-engine {} 8000", 7, ""), ("pause {} manager", 36, "resume {}"), ("kill {}", 8, "start {}")],
    ids=["engine", "manager", "all"],
)
def test_service_does_not_fail_back_when_the_daemons_of_its_former_host_return(goes: str, away_s: int, returns: str) -> None:
    """No failover IP decides which copy stays, and the old copy has run longer. Two rounds let each host coordinate once."""
    world = CheckedCluster(1, ClusterSettings(nodes=2, two_node=True, resources=SERVICE, has_silence_floor=True))
    for node in world.hosts:
        world.boot(node)
    world.at(US_PER_S, world.people.configure)
    world.run(6 * US_PER_S)

    def running() -> list[NodeId]:
        return [node for node, machine in world.machines.items() if machine.agents.running.get(SERVICE)]

    for _ in range(2):
        (away,) = running()
        if goes.endswith("manager"):  # A manager that hangs for the first time is replaced.
            FaultCommands(world).do(goes.format(away))
            world.run(away_s * US_PER_S)
            assert running() == [away]
        FaultCommands(world).do(goes.format(away))
        world.run(away_s * US_PER_S)
        (heir,) = (node for node in running() if node != away)
        stops = world.machines[heir].agents.stops.get(SERVICE, 0)
        if returns:
            FaultCommands(world).do(returns.format(away))
        world.run(10 * US_PER_S)
        assert running() == [heir]
        assert world.machines[heir].agents.stops.get(SERVICE, 0) == stops


@pytest.mark.slow
@pytest.mark.parametrize(("cut", "nodes"), repeats([(cut, nodes) for cut in CUTS for nodes in (2, 3)], quick=3))
def test_address_is_served_again_after_a_partition_heals(cut: str, nodes: int) -> None:
    settled(nodes).cut_heals(cut)


@pytest.mark.slow
@pytest.mark.parametrize("end", ["thaw {}", "thaw {} stood"])
def test_split_brain_ends_with_one_primary_even_if_promotion_scores_keep_changing(end: str) -> None:
    """Each agent call takes half a second and writes a different score."""
    world = CheckedCluster(1, ClusterSettings(nodes=2, two_node=True, resources=DATABASE, has_silence_floor=True))
    for node in world.hosts:
        world.boot(node)
    world.at(US_PER_S, world.people.configure)
    world.run(12 * US_PER_S)
    for machine in world.machines.values():
        machine.agents.behaviours[DATABASE] = AgentBehaviour(slow_ms=500)

    def primaries() -> list[NodeId]:
        return [node for node, machine in world.machines.items() if machine.agents.promoted.get(DATABASE)]

    (stood,) = primaries()
    commands = FaultCommands(world)
    commands.do(f"freeze {stood}")
    world.run(15 * US_PER_S)
    (heir,) = (node for node in primaries() if node != stood)
    commands.do(end.format(stood))
    world.run(10 * US_PER_S)
    assert primaries() == [heir]
    world.run(20 * US_PER_S)
    assert primaries() == [heir]
    assert world.machines[stood].agents.running.get(DATABASE), "it is a replica now"


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [2, 3])
def test_hosts_with_occasional_stalls_stay_in_the_membership(nodes: int) -> None:
    settled(nodes).hosts_stall()


@pytest.mark.slow
@pytest.mark.parametrize("nodes", repeats([2, 3], quick=1))
@pytest.mark.parametrize("node", [1, 2], ids=["holder", "idle"])
def test_upgrading_a_slow_host_does_not_disturb_the_address_holder(nodes: int, node: int) -> None:
    judge = settled(nodes)
    for loading_ms, deaf_ms in UPGRADED_MS:
        judge.host_is_upgraded(NodeId(node), loading_ms, deaf_ms)


@pytest.mark.slow
@pytest.mark.parametrize("switch", SWITCH_KINDS[1:])
@pytest.mark.parametrize("nodes", long_repeats([2, 3], kept=1))
def test_switch_that_answers_arp_for_a_dead_host_does_not_block_failover(switch: str, nodes: int) -> None:
    """If the switch imitates the dead host in everything except pings, failover waits until that host's leases expire."""
    judge = settled(nodes)
    judge.lose_holder(switch)


@pytest.mark.slow
@pytest.mark.parametrize("nodes", repeats([2, 3], quick=1))
def test_cluster_takes_the_address_after_a_foreign_host_releases_it(nodes: int) -> None:
    judge = settled(nodes)
    for _ in range(2):
        judge.stranger_leaves()
