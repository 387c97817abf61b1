"""Simulates the Ethernet segment that connects the nodes and their clients, with ARP, broken paths and packet loss.

A host that does not belong to the cluster (the "foreign host") can be added. A client sends an ARP request only if its cache
is empty or its peer has been silent for ten seconds, and it accepts gratuitous ARP. An address that moves without an
announcement is therefore unreachable for ten seconds.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field

from standfast.agents.ip import ip_effects as ip
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.sim.cluster.simulated_kernel import SimulatedKernel, mac_of, permanent_address_of
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import SimulationWorld

CLIENT_PING_INTERVAL_US = 250 * US_PER_MS
CLIENT_ARP_CACHE_STALE_US = 10 * US_PER_S
FIRST_CLIENT_SWITCH_PORT = 100
FOREIGN_HOST_SWITCH_PORT = 99
STALE_NEIGHBOUR_AGE_S = 60
FOREIGN_HOST_MAC = b"\xaa\x00\x00\x00\x00\x01"
GATEWAY_MAC = b"\xaa\x00\x00\x00\x00\x02"
GATEWAY_IP = "172.16.0.1"
SWITCH_KINDS = ("plain", "suppress", "stale", "proxy", "ovn")
"""The kinds of simulated switch. They differ in whether the network answers ARP requests on behalf of the hosts.

- "plain": only the hosts answer.
- "suppress" (EVPN): the switch answers broadcast requests with the last owner of the address that it saw.
- "stale": like "suppress", but the switch answers unicast requests too.
- "proxy": a gateway always answers.
- "ovn": a switch on each hypervisor answers for every port, even for one that is unreachable.
"""


@dataclass(slots=True)
class FailoverIpClient:
    """A simulated client of the failover IP.

    `cached` is the host in its ARP cache, and `silent_us` is the time at which that host stopped answering. `answers_echo` is
    false if a security group or router blocks pings to the client.
    """

    id: int
    cached: int | None = None
    silent_us: int | None = None
    answers_echo: bool = True

    @property
    def ip(self) -> str:
        return f"172.16.0.{200 + self.id - FIRST_CLIENT_SWITCH_PORT}"


@dataclass(slots=True)
class RunningNeighbourSurvey:
    """A connectivity check in progress: a host probes its neighbours on the subnet and collects their answers."""

    effect: ip.SurveyReachability
    asked_us: dict[str, int] = field(default_factory=dict)
    answered: list[str] = field(default_factory=list)
    mirrored: tuple[str, ...] = ()
    was_silent: bool = False
    seen: tuple[ip.Neighbour, ...] = ()
    """The neighbour table at the last round of requests. A host that has appeared since was not asked."""


class NetworkSegment:
    """A simulated Ethernet switch that connects the cluster nodes and their clients.

    A node's switch port is its node id. Port 99 is for a host outside the cluster, and the clients' ports start at 100. The
    switch passes network events, such as ARP replies, to a node by calling `tell`. It connects the interfaces eth`number`.
    """

    def __init__(
        self,
        world: SimulationWorld,
        chance: SeededRandom,
        kernels: dict[NodeId, SimulatedKernel],
        tell: Callable[[NodeId, ip.IpInput], None],
        number: int = 0,
    ) -> None:
        self.number, self.nic = number, f"eth{number}"
        self._world, self._at, self._chance, self._kernels, self._deliver = world, world.at, chance, kernels, tell
        self.clients: dict[int, FailoverIpClient] = {}
        self.cuts: dict[tuple[int, int], bool] = {}
        self._pinged = ""
        self.loss = 0
        self.stranger = ""
        self.switch = SWITCH_KINDS[0]
        self.firewalled: set[NodeId] = set()  # These nodes drop all incoming traffic except ARP.
        self._seen: dict[str, NodeId] = {}
        self.changed: Callable[[], None] = lambda: None
        self.announced: dict[tuple[str, int], int] = {}
        self.has_ring = False
        self.has_gateway = False  # If True, a router stands in for the clients, and every survey asks it.
        self._surveys: dict[NodeId, RunningNeighbourSurvey] = {}

    # ---- links ------------------------------------------------------------------------------------------------------

    def remove_host(self, node: NodeId) -> None:
        """Take a host off this segment, because it is on another network."""
        del self._kernels[node]

    def cut(self, source: int, target: int) -> None:
        """Block all frames from the port `source` to the port `target`."""
        self.cuts[source, target] = True
        self.changed()

    def restore_path(self, source: int, target: int) -> None:
        if self.cuts.pop((source, target), None):
            self.changed()

    def heal(self) -> None:
        """End all simulated network faults.

        The faults are broken paths, packet loss, an outside host that uses the failover IP, and a switch that answers ARP.
        """
        self.cuts.clear()
        self.loss, self.stranger, self.switch = 0, "", SWITCH_KINDS[0]
        self.changed()

    def _is_port_up(self, port: int) -> bool:
        kernel = self._kernels.get(NodeId(port))
        return kernel is None or kernel.is_reachable_on(self.number)

    def can_deliver(self, source: int, target: int) -> bool:
        """Return True if frames can currently travel from the port `source` to the port `target`."""
        return (source, target) not in self.cuts and self._is_port_up(source) and self._is_port_up(target)

    def _mac_of(self, port: int) -> bytes:
        return mac_of(port, self.number)

    def _is_frame_lost(self) -> bool:
        return self._chance.happens(self.loss)

    def _random_frame_delay_us(self) -> int:
        return 60 + self._chance.below(200)

    # ---- address ownership ----

    def answering_nodes(self, client: int, address: str) -> tuple[NodeId, ...]:
        """Return the nodes that currently hold `address` and can exchange traffic with `client`."""
        return tuple(
            node
            for node, kernel in self._kernels.items()
            if address in kernel.held
            and node not in self.firewalled
            and self.can_deliver(client, node)
            and self.can_deliver(node, client)
        )

    def can_reach_each_other(self, a: NodeId, b: NodeId) -> bool:
        """Return True if frames pass between two nodes in both directions."""
        return self.can_deliver(a, b) and self.can_deliver(b, a)

    def is_cut_between(self, a: NodeId, b: NodeId) -> bool:
        """Return True if `cut` has blocked the path between two nodes, or if the kernel of either node is down.

        An unplugged cable does not count.
        """
        wires = (a, b) in self.cuts or (b, a) in self.cuts
        return wires or not all(self._kernels[node].is_running for node in (a, b))

    # ---- frames sent by hosts ----

    def send_arp_probe(self, node: NodeId, address: str, target_mac: bytes = b"") -> None:
        """Send an ARP probe for `address` from `node`. The probe is broadcast, unless `target_mac` gives a destination MAC.

        Every host that has the address replies. Depending on the kind of switch, the switch or a gateway may reply too.
        """
        seen, is_on = self._seen.get(address), self._is_port_up(node)
        if self.switch == "proxy" and target_mac in (b"", GATEWAY_MAC) and is_on:
            self._deliver_later(node, ip.ArpOrNdpFrameReceived(self.nic, address, GATEWAY_MAC, "reply"))
            if target_mac:
                self._deliver_later(node, ip.ArpOrNdpFrameReceived(self.nic, address, target_mac, "proxy"))
        remembers = self.switch in ("stale", "ovn") or (self.switch == "suppress" and not target_mac)
        if remembers and is_on and seen is not None and seen != node:
            self._deliver_later(node, ip.ArpOrNdpFrameReceived(self.nic, address, self._mac_of(seen), "reply"))
            if not target_mac:
                return  # The switch has answered the ARP request itself, and does not forward it to the hosts.
        if target_mac:
            self._send_unicast_probe(node, address, target_mac)
            return
        for other, kernel in self._kernels.items():
            if other == node or not self.can_deliver(node, other) or self._is_frame_lost():
                continue
            if address in kernel.watched:
                self._deliver_later(other, ip.ArpOrNdpFrameReceived(self.nic, address, self._mac_of(node), "probe"))
            if address in kernel.held and self.can_deliver(other, node) and not self._is_frame_lost():
                self._deliver_later(node, ip.ArpOrNdpFrameReceived(self.nic, address, self._mac_of(other), "reply"))
        if address == self.stranger and self.can_deliver(node, FOREIGN_HOST_SWITCH_PORT):
            self._deliver_later(node, ip.ArpOrNdpFrameReceived(self.nic, address, FOREIGN_HOST_MAC, "reply"))

    def _send_unicast_probe(self, node: NodeId, address: str, target_mac: bytes) -> None:
        for other, kernel in self._kernels.items():
            if (
                self._mac_of(other) == target_mac
                and address in kernel.held
                and self.can_reach_each_other(node, other)
                and not self._is_frame_lost()
            ):
                if self.switch not in ("stale", "ovn"):
                    self._deliver_later(node, ip.ArpOrNdpFrameReceived(self.nic, address, target_mac, "reply"))
                if other not in self.firewalled:
                    self._deliver_later(node, ip.ArpOrNdpFrameReceived(self.nic, address, target_mac, "echo"))
                elif address in kernel.watched:
                    self._deliver_later(other, ip.ArpOrNdpFrameReceived(self.nic, address, self._mac_of(node), "probe"))
        if target_mac == FOREIGN_HOST_MAC and address == self.stranger and self.can_deliver(node, FOREIGN_HOST_SWITCH_PORT):
            self._deliver_later(node, ip.ArpOrNdpFrameReceived(self.nic, address, FOREIGN_HOST_MAC, "reply"))

    def announce(self, node: NodeId, address: str) -> None:
        """Send a gratuitous ARP for `address` from `node`."""
        self._seen[address] = node
        self.announced[address, node] = self._world.now_us
        for other, kernel in self._kernels.items():
            if other != node and address in kernel.watched and self.can_deliver(node, other) and not self._is_frame_lost():
                self._deliver_later(other, ip.ArpOrNdpFrameReceived(self.nic, address, self._mac_of(node), "announcement"))
        for client in self.clients.values():
            if self._pinged and client.cached is None:
                continue  # Gratuitous ARP updates an entry, but creates none.
            if self._pinged in ("", address) and self.can_deliver(node, client.id) and not self._is_frame_lost():
                client.cached, client.silent_us = int(node), None

    def broadcast_handover_signal(self, node: NodeId, signal: bytes) -> None:
        """Broadcast the Ethernet frame with which a node passes a failover IP directly to the IP's next holder.

        See agents/ip/direct_handover.py. The frame is not an IP packet, so it is dropped if the segment simulates a cloud
        network with port security.
        """
        for other in self._kernels:
            if other != node and self.switch != "ovn" and self.can_deliver(node, other) and not self._is_frame_lost():
                self._deliver_later(other, ip.HandoverSignalHeard(signal))

    def start_neighbour_survey(self, node: NodeId, effect: ip.SurveyReachability) -> None:
        """Start a connectivity check, in which `node` repeatedly probes its neighbours.

        When the check ends, `node` receives the result as an event.
        """
        one = self._surveys[node] = RunningNeighbourSurvey(effect)
        self._at(0, lambda: self._deliver(node, ip.SurveyBegun(self.nic, self.neighbours_of(node))))
        window_us = effect.window_ms * US_PER_MS
        for n in range(effect.request_round_count):
            delay_us = US_PER_MS if effect.is_strict else self._random_frame_delay_us()
            self._at(window_us * n // effect.request_round_count + delay_us, lambda: self._run_survey_round(node, one))
        self._at(window_us, lambda: self._finish_survey(node, one))

    def _run_survey_round(self, node: NodeId, survey: RunningNeighbourSurvey) -> None:
        if self._surveys.get(node) is not survey:
            return
        first = not survey.answered
        survey.seen = self.neighbours_of(node)
        known = [n.ip for n in survey.seen]
        ports = {address: self._port(address) for address in (*survey.effect.ips, *known, GATEWAY_IP)}
        asked = {address: port for address, port in ports.items() if port is not None and port != node}
        if self.switch == "ovn":
            survey.mirrored = tuple(address for address in asked if address.startswith("172.16."))
            deaf = [client.id for client in self.clients.values() if not client.answers_echo]
            asked = {address: port for address, port in asked.items() if survey.effect.is_strict and port not in deaf}
        for address, port in asked.items():
            if address in survey.answered:
                continue
            asked_us = survey.asked_us.setdefault(address, self._world.now_us)
            if self.can_deliver(node, port) and self.can_deliver(port, node) and not self._is_survey_reply_lost(survey):
                survey.was_silent |= self._world.now_us - asked_us >= ip.EXPECTED_ARP_REPLY_TIME_MS * US_PER_MS
                survey.answered.append(address)
        if first and (survey.answered or (survey.mirrored and not survey.effect.is_strict)):
            self._at(0 if survey.effect.ends_at_first_answer else 20 * US_PER_MS, lambda: self._finish_survey(node, survey))

    def _is_survey_reply_lost(self, survey: RunningNeighbourSurvey) -> bool:
        """Decide at random whether a neighbour's reply is lost during the connectivity check `survey`.

        If the check has `is_strict` set and the segment has no packet loss, return False without using the random generator.
        Using the generator here would change the simulation that each existing seed produces.
        """
        return bool(self.loss or not survey.effect.is_strict) and self._is_frame_lost()

    def _finish_survey(self, node: NodeId, survey: RunningNeighbourSurvey) -> None:
        if self._surveys.get(node) is survey:
            del self._surveys[node]
            answerers = (
                ip.Neighbour(address, self._mac_of(self._port(address) or 0), 0)
                for address in (*survey.answered, *survey.mirrored)
            )
            known = (*survey.seen, *answerers)
            self._deliver(
                node,
                ip.ReachabilitySurveyDone(
                    self.nic, known, tuple(survey.answered), survey.was_silent, survey.mirrored, survey.effect.is_strict
                ),
            )

    def neighbours_of(self, node: NodeId) -> tuple[ip.Neighbour, ...]:
        """Return the entries in the node's kernel neighbour table."""
        now_us = self._world.now_us
        contacts = self._kernels[node].interfaces[self.number].contacts
        clients = (
            ip.Neighbour(address, self._mac_of(self._port(address) or 0), (now_us - at_us) // US_PER_S)
            for address, at_us in contacts.items()
        )
        # If the cluster link runs over this segment, heartbeats keep the other nodes in the neighbour table.
        others = [n for n in self._kernels if n != node and self.has_ring]
        ages = ((n, 0 if self.can_reach_each_other(node, n) else STALE_NEIGHBOUR_AGE_S) for n in others)
        return (*clients, *(ip.Neighbour(permanent_address_of(n, self.number), self._mac_of(n), age_s) for n, age_s in ages))

    def _port(self, address: str) -> int | None:
        if address == GATEWAY_IP:
            return FIRST_CLIENT_SWITCH_PORT if self.has_gateway else None
        number = int(address.rpartition(".")[2])
        # An address in 10.0.0.0/8 is a node's cluster link address, whose last byte is the node id.
        # The node answers for that address on this segment too, because Linux answers ARP on any interface.
        if address.startswith("10."):
            return number if number in self._kernels else None
        if number >= FIRST_CLIENT_SWITCH_PORT * 2 and number - FIRST_CLIENT_SWITCH_PORT in self.clients:
            return number - FIRST_CLIENT_SWITCH_PORT
        node = NodeId(number - 10)
        return node if address.startswith("172.16.") and node in self._kernels else None

    def _deliver_later(self, node: NodeId, event: ip.IpInput) -> None:
        self._at(self._random_frame_delay_us(), lambda: self._deliver(node, event) if self._is_port_up(node) else None)

    # ---- clients ----------------------------------------------------------------------------------------------------

    def start_clients(self, count: int, address: str) -> None:
        """Create `count` clients that periodically ping `address`."""
        self._pinged = address
        for n in range(count):
            client = FailoverIpClient(FIRST_CLIENT_SWITCH_PORT + n)
            self.clients[client.id] = client
            self._at(self._chance.below(CLIENT_PING_INTERVAL_US), lambda client=client: self._ping(client, address))  # type: ignore[misc]

    def _broadcast_arp_request(self, client: FailoverIpClient, address: str) -> None:
        for node, kernel in self._kernels.items():
            if address in kernel.overheard and self.switch in ("plain", "proxy") and self.can_deliver(client.id, node):
                self._deliver(node, ip.ClientOverheard(self.nic, client.ip))

    def _ping(self, client: FailoverIpClient, address: str) -> None:
        now_us = self._world.now_us
        self._at(CLIENT_PING_INTERVAL_US, lambda: self._ping(client, address))
        if client.cached is None or (client.silent_us is not None and now_us - client.silent_us >= CLIENT_ARP_CACHE_STALE_US):
            self._broadcast_arp_request(client, address)
            there = self.answering_nodes(client.id, address)
            client.cached, client.silent_us = (self._chance.choice(there) if there else None), None

        for node, one in self._surveys.items():
            is_heard = node == client.cached and self.can_deliver(client.id, node)
            if is_heard and address in one.effect.served and address not in one.answered:
                one.answered.append(address)
        if client.cached in self.answering_nodes(client.id, address) and not self._is_frame_lost():
            client.silent_us = None
            self._kernels[NodeId(client.cached)].contacts[client.ip] = now_us
        elif client.silent_us is None:
            client.silent_us = now_us
