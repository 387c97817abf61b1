"""The parts that a test or a seed adds to a simulated cluster by name: `ClusterSettings(parts="direct-cable+vote-on-lan")`.

    second-switch           every host has eth1 on another switch, which carries a second heartbeat link
    direct-cable            the same for a pair without a switch, so both ends go dark with either host or plug
    vote-on-lan             a node reaches the third vote through its cable to the clients
    management-network      every host has a further interface without heartbeats, through which it reaches the third vote
    single-address-card     every host's own address is a /32, as on many rented servers

The first two bring the command `second-cable N on|off`, and can have the address "rep" (day_resources.py).
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import permutations
from typing import TYPE_CHECKING

from standfast.base.ids import NodeId

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster

SECOND_LINK = 1


class Part:
    """A piece of a cluster's surroundings. `commands` maps its verbs to functions that take the command's other words."""

    carries_heartbeats = carries_third_vote = False

    def __init__(self, world: CheckedCluster) -> None:
        self._world = world
        self.commands: dict[str, Callable[[list[str]], None]] = {}

    def follow(self) -> None:
        """Catch up with the hosts' power and cables, which may have changed."""

    def repair(self) -> None:
        """End the faults that this part's commands have begun."""

    def reached_nodes(self) -> list[NodeId]:
        """Return the nodes that answer the clients which this part routes to the failover IP."""
        return []


class SecondSwitch(Part):
    carries_heartbeats = True

    def __init__(self, world: CheckedCluster) -> None:
        super().__init__(world)
        self._segment = world.add_segment(has_ring=True)
        assert self._segment.number == SECOND_LINK, "name this part first"
        self._unplugged: set[NodeId] = set()
        self.commands["second-cable"] = self._plug

    def follow(self) -> None:
        for node, machine in self._world.machines.items():
            has_carrier = machine.kernel.interfaces[SECOND_LINK].carrier
            if has_carrier and self._is_dark(node):
                machine.kernel.unplug_cable(SECOND_LINK)
            elif not has_carrier and not self._is_dark(node):
                machine.kernel.plug_in_cable(0, lambda: None, SECOND_LINK)

        # A command's cut has the value True. This part marks its own with False, so that it undoes no others.
        cuts = self._world.network.cuts
        for source, target in permutations(self._world.hosts, 2):
            wire = source, target, SECOND_LINK
            if self._is_dark(source) or self._is_dark(target):
                cuts.setdefault(wire, False)
            elif not cuts.get(wire):
                cuts.pop(wire, None)
        self._segment.cuts = {(source, target): True for source, target, link in cuts if link == SECOND_LINK}

    def repair(self) -> None:
        self._unplugged.clear()

    def _is_dark(self, node: NodeId) -> bool:
        return node in self._unplugged

    def _plug(self, words: list[str]) -> None:
        change = {"on": self._unplugged.discard, "off": self._unplugged.add}[words[1]]
        change(NodeId(int(words[0])))


class DirectCable(SecondSwitch):
    def _is_dark(self, node: NodeId) -> bool:
        one, other = self._world.hosts.values()
        return bool(self._unplugged) or not (one.is_powered and other.is_powered)


class VoteOnLan(Part):
    def __init__(self, world: CheckedCluster) -> None:
        super().__init__(world)
        self._unplugged: set[NodeId] = set()

    def follow(self) -> None:
        device, machines = self._world.device, self._world.machines
        assert device is not None, "this part needs qnetd"
        unplugged = {node for node, machine in machines.items() if not machine.kernel.interfaces[0].is_forwarded}
        device.cuts |= {node: node in unplugged for node in self._unplugged | unplugged}
        self._unplugged = unplugged


class ManagementNetwork(Part):
    carries_third_vote = True

    def __init__(self, world: CheckedCluster) -> None:
        super().__init__(world)
        world.add_segment(has_ring=False)


class SingleAddressCard(Part):
    def __init__(self, world: CheckedCluster) -> None:
        super().__init__(world)
        for machine in world.machines.values():
            machine.kernel.has_subnet = False


PARTS: dict[str, type[Part]] = {
    "second-switch": SecondSwitch,
    "direct-cable": DirectCable,
    "vote-on-lan": VoteOnLan,
    "management-network": ManagementNetwork,
    "single-address-card": SingleAddressCard,
}
