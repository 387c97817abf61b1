"""One more host on the clients' network, which is no node and does not use the failover IP.

neighbour talks     the nodes have it in their neighbour tables
neighbour asks      it sends one ARP request for the failover IP
neighbour off|on    it loses power, and is back
nodes-talk          the nodes have each other in their neighbour tables, with their addresses on the clients' network
pings dropped       a security group keeps all pings from the neighbour and the clients
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from itertools import permutations

from standfast.sim.cluster.network_segment import FIRST_CLIENT_SWITCH_PORT, FailoverIpClient
from standfast.sim.cluster.simulated_kernel import ADDRESS, permanent_address_of
from tests.sim.world.checked_cluster import CheckedCluster


class Neighbour:
    def __init__(self, world: CheckedCluster) -> None:
        self._world, self._segment = world, world.segment
        self._host = FailoverIpClient(FIRST_CLIENT_SWITCH_PORT + len(world.segment.clients))
        self._segment.clients[self._host.id] = self._host
        self._broadcast = self._segment._broadcast_arp_request
        self._segment._broadcast_arp_request = self._broadcast_to_surveys_too
        self.commands: dict[str, Callable[[], None]] = {
            "neighbour talks": self._talk,
            "neighbour asks": lambda: self._broadcast_to_surveys_too(self._host, ADDRESS),
            "neighbour off": lambda: self._change_paths(self._segment.cut),
            "neighbour on": lambda: self._change_paths(self._segment.restore_path),
            "nodes-talk": self._let_nodes_talk,
            "pings dropped": self._drop_pings,
        }

    def _broadcast_to_surveys_too(self, sender: FailoverIpClient, address: str) -> None:
        """Add the sender to each running survey, as runtime/keeper/neighbour_survey.py does.

        Otherwise only overhearing could find a new client, and would get too much credit.
        """
        self._broadcast(sender, address)
        for node, survey in self._segment._surveys.items() if self._segment.switch in ("plain", "proxy") else ():
            if self._segment.can_deliver(sender.id, node) and sender.ip not in survey.effect.ips:
                survey.effect = replace(survey.effect, ips=(*survey.effect.ips, sender.ip))

    def _talk(self) -> None:
        for node in self._world.members:
            self._world.machines[node].kernel.contacts[self._host.ip] = self._world.now_us

    def _let_nodes_talk(self) -> None:
        for node, peer in permutations(self._world.members, 2):
            self._world.machines[node].kernel.contacts[permanent_address_of(peer)] = self._world.now_us

    def _change_paths(self, change: Callable[[int, int], None]) -> None:
        for node in self._world.members:
            change(node, self._host.id)
            change(self._host.id, node)

    def _drop_pings(self) -> None:
        for host in self._segment.clients.values():
            host.answers_echo = False
