"""Reproduces network problems from the field: lost routes, closed firewalls, and commands on both sides of a partition."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_S, NodeId
from standfast.cib import merge_conflicts
from tests.repeats import long_repeats, repeats
from tests.sim.runs.fault_commands import ADDED_ROUTE, FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings

FIRST = NodeId(1)


def served(nodes: int = 2, lan: str = "shared") -> CheckedCluster:
    """Return a running cluster whose first host holds the address."""
    world = CheckedCluster(1, ClusterSettings(nodes=nodes, two_node=nodes == 2, lan=lan))
    for node in world.hosts:
        world.boot(node)
    world.at(US_PER_S, world.people.configure)
    play(world, 4, "move 1 1", 2, "clear 1", 1)
    assert world.invariants.counts.holders == [FIRST]
    return world


def play(world: CheckedCluster, *steps: str | int) -> None:
    """Run the steps in order. A string is a fault command, and a number is the seconds to wait."""
    for step in steps:
        if isinstance(step, str):
            FaultCommands(world).do(step)
        else:
            world.run(step * US_PER_S)


@pytest.mark.slow
def test_restoring_a_deleted_address_also_restores_its_routes() -> None:
    world = served()
    play(world, "source-routes 1")
    kernel = world.machines[FIRST].kernel
    before = dict(kernel.routes)
    assert ADDED_ROUTE in before.values()
    play(world, "delete-address 1")
    assert not kernel.routes
    play(world, 1)
    assert kernel.routes == before


@pytest.mark.slow
@pytest.mark.parametrize("effects_before_pause", repeats(list(range(10)), quick=2))
def test_host_that_stalls_while_restoring_the_address_gets_its_original_routes_back(effects_before_pause: int) -> None:
    world = served()
    play(world, "source-routes 1", f"pause-after 1 {effects_before_pause} 8000", "delete-address 1", 15)
    kernel = world.machines[FIRST].kernel
    assert world.invariants.counts.holders == [2]
    assert kernel.routes == kernel.routes_after_boot()


LOSSES = {
    "cable": ("carrier 1 off", 8, "carrier 1 on"),
    "isolated": ("isolate 1", 8, "rejoin 1"),
    "lease-ends-while-stopped": ("pause 1", 8, "resume 1"),
    "lease-ends-without-processes": ("kill 1", 8, "start 1"),
}


@pytest.mark.slow
@pytest.mark.parametrize("loss", repeats(list(LOSSES), quick=2))
def test_host_gets_its_original_routes_back_after_losing_the_failover_ip(loss: str) -> None:
    world = served()
    play(world, "source-routes 1", *LOSSES[loss], 12)
    kernel = world.machines[FIRST].kernel
    assert world.invariants.counts.holders == [2]
    assert kernel.routes == kernel.routes_after_boot()
    play(world, "power 2", 3)
    assert world.machines[FIRST].kernel.held


DELETIONS_AROUND_A_RESTART = {
    "no-processes": ("kill 1", "delete-address 1", 1, "start 1"),
    "no-keeper": ("kill-keeper 1", "delete-address 1"),
    "new-keeper": ("kill-keeper 1", 3, "delete-address 1"),
    "no-manager-yet": ("kill 1", "start 1", "pause 1 manager", 1, "delete-address 1", 1, "resume 1"),
}


@pytest.mark.slow
@pytest.mark.parametrize("deletion", repeats(list(DELETIONS_AROUND_A_RESTART), quick=1))
def test_restarted_keeper_restores_the_routes_of_an_address_that_was_deleted_in_maintenance(deletion: str) -> None:
    world = served()
    play(world, "source-routes 1", "maintenance 1 cluster true", 1, *DELETIONS_AROUND_A_RESTART[deletion], 12)
    kernel = world.machines[FIRST].kernel
    assert kernel.routes == kernel.routes_after_boot()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("nodes", "typed"),
    [(2, ("1 2", "2 1")), (3, ("1 2", "1 3", "2 1")), (3, ("1 2", "1 3"))],
    ids=["pair", "minority-too", "minority-alone"],
)
def test_address_has_one_holder_after_merging_partitions_that_put_each_other_in_standby(
    nodes: int, typed: tuple[str, ...]
) -> None:
    world = served(nodes, lan="apart")
    cuts = [f"cut 1 {other}" for other in range(2, nodes + 1)]
    play(world, *cuts, 5, *(f"standby {who} on" for who in typed), 5, "mend", 15)
    assert len(world.invariants.counts.holders) == 1
    assert nodes == 2 or world.invariants.counts.holders != [1], "the majority keeps the address"
    node = world.machines[FIRST].node
    assert node is not None
    assert merge_conflicts.read_conflict_records(node.controller.cib.root), "the standby that gave way is told"


@pytest.mark.slow
@pytest.mark.parametrize("holder", [1, 2], ids=["lower-mac", "higher-mac"])
@pytest.mark.parametrize("closed", long_repeats(["holder", "both"], kept=1))
def test_address_moves_only_once_when_a_firewall_drops_all_incoming_packets(holder: int, closed: str) -> None:
    """The holder's kernel still answers ARP, and its address keeper still receives the other node's ARP packets."""
    world, standby = served(lan="apart"), 3 - holder
    play(world, f"move 1 {holder}", 2, "clear 1", 1)
    counts = world.invariants.counts
    before = counts.takeovers
    world.segment.firewalled = {NodeId(holder)} if closed == "holder" else set(world.hosts)
    play(world, f"cut {standby} -> {holder}" if closed == "holder" else "cut 1 2", 9)
    assert counts.holders == [standby]
    play(world, 40)
    assert (counts.holders, counts.takeovers) == ([standby], before + 1)
    play(world, f"power {standby}", 4)
    assert counts.holders == [holder]
