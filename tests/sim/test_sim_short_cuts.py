"""A cut between two hosts heals within a second of the takeover: who keeps the address, and the service behind it?"""

from __future__ import annotations

import pytest
from tests.repeats import repeats
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
from tests.sim.world.simulated_people import SERVICE

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId

STEP_US = 5 * US_PER_MS


class Pair:
    """Two hosts with an address and a service on the first or the second, which has the higher MAC."""

    def __init__(self, holder: int) -> None:
        self.world = world = CheckedCluster(1, ClusterSettings(nodes=2, two_node=True, resources="vip+svc", lan="shared"))
        self.do = FaultCommands(world).do
        for node in world.hosts:
            world.boot(node)
        world.at(US_PER_S, world.people.configure)
        world.run(4 * US_PER_S)
        self.do(f"move {holder} {holder}")
        world.run(2 * US_PER_S)
        self.do(f"clear {holder}")
        world.run(US_PER_S)
        assert self.serving() == ([holder], [holder])

    def serving(self) -> tuple[list[NodeId], list[NodeId]]:
        """Who has the address, and who runs the service."""
        machines = self.world.machines
        return self.world.invariants.counts.holders, [node for node in machines if machines[node].agents.running.get(SERVICE)]

    def run_until_both_serve(self) -> None:
        begun_us = self.world.now_us
        while self.serving() != ([1, 2], [1, 2]):
            self.world.run(STEP_US)
            assert self.world.now_us < begun_us + 2 * US_PER_S, self.serving()


@pytest.mark.parametrize("after_ms", repeats([300, 950, 600, 450, 1_000, 1_050, 3_000], quick=2))
@pytest.mark.parametrize("holder", [1, 2])
@pytest.mark.parametrize("silenced", [1, 2])
def test_the_host_that_clients_reached_keeps_what_it_has(silenced: int, holder: int, after_ms: int) -> None:
    """Clients have had 0.3 s to find the one that took over; before that the lower MAC may keep it."""
    pair = Pair(holder)
    pair.do(f"isolate {silenced}")
    pair.run_until_both_serve()
    pair.world.run(after_ms * US_PER_MS)
    pair.do(f"rejoin {silenced}")
    pair.world.run(3 * US_PER_S)
    assert pair.serving() == ([3 - silenced], [3 - silenced])
