"""The part `bgp` (world_parts.py): the failover IP is on `lo`, and clients reach it through a router's table."""

from __future__ import annotations

from typing import TYPE_CHECKING

from standfast.base.ids import NodeId
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.sim.world.world_parts import Part

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster


class BgpRouter(Part):
    """Every host that has the address announces it, and the router spreads the clients over all of them."""

    def __init__(self, world: CheckedCluster) -> None:
        super().__init__(world)
        for machine in world.machines.values():
            machine.kernel.has_loopback = True

    def reached_nodes(self) -> list[NodeId]:
        world = self._world
        return [node for node in world.members if ADDRESS in world.machines[node].kernel.held and world.has_uplink(node)]
