"""A discrete-event simulation that runs the production engines on a virtual clock. Each seed gives one reproducible run.

The event heap holds (time, sequence number, callback). Sequence numbers are unique, so callbacks are never compared.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from heapq import heappop, heappush

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S, Entropy, NodeId
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.report import LogReport, Report
from standfast.engine.embedded.embedded_engine import Engine
from standfast.engine.embedded.engine_settings import EngineConfig, EngineTimeouts
from standfast.engine.embedded.links.encryption import AuthKey, KeyRing
from standfast.engine.engine_contract import AttachManager, ClientEvent, LeaveCluster
from standfast.engine.engine_effects import (
    CheckLinks,
    ClientGone,
    DatagramReceived,
    EngineEffect,
    EngineInput,
    HaltEngine,
    LinkCheckResult,
    NodeConfig,
    PersistStateFile,
    PingAnswered,
    PortUnreachable,
    ReadBackStateFile,
    ReleaseThirdVote,
    Requested,
    RequestThirdVote,
    SendDatagram,
    SendPing,
    StateFileReadBack,
    ToClient,
    ToKeeper,
)
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.engine.quorum_settings import QuorumSettings
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_device import SimulatedQuorumDevice
from standfast.sim.simulated_engine import EngineHost, NetworkConditions, SimulatedNetwork

ENGINE_UDP_PORT = 5405
EVENTS_PER_MS_MAX = 20_000
"""More events than this in one simulated millisecond indicate a livelock, such as a timer in the past or a message loop."""

EVENTS_PER_MS_PER_NODE_PAIR_MAX = 16
"""Scales the livelock limit (events per simulated millisecond) for large clusters: this many per pair of nodes.

A normal startup takes nine datagrams per pair, as measured with 64 nodes.
"""

PAUSED_ENGINE_QUEUED_EVENTS_MAX = 4096
"""The maximum number of events that are queued for a paused engine, like a socket's receive buffer.

The manager's requests are exempt, because its stream socket loses nothing (unix(7)).
"""

CLOCK_OFFSET_US_MAX = 100_000 * US_PER_S


class EngineWorld:
    """A simulated cluster of engines on a virtual network.

    Invariants: time never goes backwards, each engine sees only its host's clock, and a crashed engine's remaining
    effects are never performed.
    """

    def __init__(
        self,
        seed: int,
        nodes: int = 3,
        links: int = 1,
        *,
        conditions: NetworkConditions | None = None,
        quorum: QuorumSettings | None = None,
        times: EngineTimeouts | None = None,
    ) -> None:
        self.seed = seed
        self.now_us = 0
        self.times = times or EngineTimeouts()
        self._quorum = quorum or QuorumSettings()
        self.links = links
        self._heap: list[tuple[int, int, Callable[[], None]]] = []
        self._number = 0
        self.entropy: Entropy = SeededRandom(seed, "entropy").bytes
        clocks = SeededRandom(seed, "clocks")
        chances = SeededRandom(seed, "network"), SeededRandom(seed, "probes")
        self.network = SimulatedNetwork(*chances, conditions or NetworkConditions())
        self._key = KeyRing(AuthKey(SeededRandom(seed, "key").bytes(128)))
        self.hosts = {NodeId(n): EngineHost(NodeId(n), clocks.below(CLOCK_OFFSET_US_MAX)) for n in range(1, nodes + 1)}
        self._sources = {(node, link): self.address(node, link) for node in self.hosts for link in range(links)}
        self._targets = {(link, address): self.hosts[node] for (node, link), address in self._sources.items()}
        self.events = 0
        self.steps = 0
        self.device: SimulatedQuorumDevice | None = None

    # ---- the heap -------------------------------------------------------------------------------------------------

    def at(self, delay_us: int, what: Callable[[], None]) -> None:
        self._number += 1
        heappush(self._heap, (self.now_us + delay_us, self._number, what))

    def run(self, for_us: int) -> None:
        until_us, heap = self.now_us + for_us, self._heap
        at_once = max(EVENTS_PER_MS_MAX, EVENTS_PER_MS_PER_NODE_PAIR_MAX * len(self.hosts) ** 2)
        checked_us, limit = self.now_us, self.events + at_once
        while heap and heap[0][0] <= until_us:
            self.now_us, _, what = heappop(heap)
            what()
            self.events += 1
            if self.events >= limit:
                assert self.now_us > checked_us + US_PER_MS, "L4: the world does not come to rest"
                checked_us, limit = self.now_us, self.events + at_once
        self.now_us = until_us

    # ---- hosts ----------------------------------------------------------------------------------------------------

    def name_of(self, node: NodeId) -> str:
        return f"node{node}"

    def address(self, node: NodeId, link: int) -> tuple[str, int]:
        """Return the (IP address, port) on which a node's engine listens on a link."""
        return f"10.{link}.{node >> 8}.{node & 255}", ENGINE_UDP_PORT

    def config(self, local: NodeId) -> EngineConfig:
        nodes = tuple(
            NodeConfig(node, self.name_of(node), tuple(self.address(node, link) for link in range(self.links)))
            for node in self.hosts
        )
        newest = self.newest_level(local)
        return EngineConfig("sim", local, nodes, self._key, quorum=self._quorum, times=self.times, newest_level=newest)

    def newest_level(self, _node: NodeId) -> int:
        """Return the newest version of the cluster protocol that the node's software supports (see base/releases.py)."""
        return NEWEST_PROTOCOL_LEVEL

    def start(self, node: NodeId) -> None:
        """Start a node's engine with the state stored on its disk."""
        host = self.hosts[node]
        assert not host.is_up
        host.life += 1
        host.timer += 1
        host.is_powered = True
        host.is_paused = host.is_attached = host.is_hung = host.congested = False
        host.queue.clear()
        host.engine = Engine(self.config(node), self.entropy, dict(host.disk), wall_us=self.wall_clock_us(host))
        if self.device is not None:
            self.device.on_engine_started(host)
        self._perform_effects(host, host.engine.start(host.to_host_time_us(self.now_us)), None)
        self.engine_started(host)

    def wall_clock_us(self, _host: EngineHost) -> int:
        """Return the host's Unix time. This world's disks lose no write, so view numbers need no clock, and begin at 1."""
        return 0

    def engine_started(self, host: EngineHost) -> None:
        """Handle the start of an engine process. Subclasses override this hook."""

    def engine_ended(self, host: EngineHost) -> None:
        """React to the end of a host's engine process, which disconnects that host's manager. Subclasses override this hook."""

    def attach(self, node: NodeId) -> None:
        """Connect a node's manager to its engine. If the engine is paused, retry until it resumes."""
        host = self.hosts[node]
        if host.is_paused:
            self.at(50 * US_PER_MS, lambda: self.attach(node))
        elif host.is_up and not host.is_attached:
            host.is_attached = True
            self.give(node, Requested(AttachManager()))

    def detach(self, node: NodeId, *, is_restart: bool = False) -> None:
        """Notify the engine that its manager has disconnected. `is_restart` marks a planned restart."""
        host = self.hosts[node]
        if host.is_up and host.is_attached:
            host.is_attached = False
            self.give(node, ClientGone(is_restart))

    def kill(self, node: NodeId, *, power: bool = False) -> None:
        """Kill a node's engine, or with `power` switch off the whole host.

        A host that is still on answers datagrams with ICMP "port unreachable". A host that is off answers nothing.
        """
        host = self.hosts[node]
        host.engine = None
        host.is_attached = False
        host.is_powered = not power
        host.timer += 1
        if self.device is not None:
            self.device.on_engine_ended(host)
        self.engine_ended(host)

    def pause(self, node: NodeId) -> None:
        """Pause a node's engine process. Incoming datagrams are queued until it resumes."""
        host = self.hosts[node]
        if not host.is_paused:
            host.is_paused = True
            host.paused_us = self.now_us

    def resume(self, node: NodeId) -> None:
        """Resume a paused engine, and deliver the events that were queued during the pause."""
        host = self.hosts[node]
        if not host.is_paused:
            return
        host.is_paused = False
        host.resumed_us = self.now_us
        queue, host.queue = host.queue, []
        for event in queue:
            self._deliver_now(host, host.life, event)

    def leave(self, node: NodeId) -> None:
        self.give(node, Requested(LeaveCluster()))

    # ---- events to the engines ----

    def give(self, node: NodeId, event: EngineInput) -> None:
        """Deliver an event to a node's engine immediately."""
        host = self.hosts[node]
        self._deliver_now(host, host.life, event)

    def _deliver_now(self, host: EngineHost, incarnation: int, event: EngineInput) -> None:
        if host.engine is None or host.life != incarnation:
            return
        if host.is_paused:
            if len(host.queue) < PAUSED_ENGINE_QUEUED_EVENTS_MAX or isinstance(event, Requested | ClientGone):
                host.queue.append(event)
            return
        self.steps += 1
        local_us = host.to_host_time_us(self.now_us)
        assert local_us >= host.stepped_us, "a monotonic clock does not go back"
        host.stepped_us = local_us
        effects = host.engine.step(local_us, event)
        self._perform_effects(host, effects, event)

    def _fire_timer(self, host: EngineHost, timer: int) -> None:
        if host.timer == timer:
            self._deliver_now(host, host.life, TimerFired())

    def arm_engine_timer(self, host: EngineHost) -> None:
        """Schedule the engine's timer for `host.timer_us` on the host's clock, cancelling any earlier setting."""
        host.timer += 1
        self.at(max(0, host.to_simulation_time_us(host.timer_us) - self.now_us), partial(self._fire_timer, host, host.timer))

    # ---- effects of the engines ----

    def _perform_effects(self, host: EngineHost, effects: tuple[EngineEffect, ...], _event: EngineInput | None) -> None:
        for effect in effects:
            self._perform_one(host, effect)
            if host.engine is None:
                return

    def _perform_one(self, host: EngineHost, effect: EngineEffect) -> None:
        match effect:
            case SendDatagram():
                self._send_datagram(host, self._targets[effect.link, effect.address], effect)
            case SendPing(link, address, asked_us):
                self._simulate_ping(host, self._targets[link, address], PingAnswered(link, address, asked_us))
            case CheckLinks():
                life = host.life
                self.at(0, lambda: self._deliver_now(host, life, LinkCheckResult(self.cut_off(host))))
            case SetTimer():
                host.timer_us = effect.at_us
                self.arm_engine_timer(host)
            case ToClient(client_event):
                if host.is_attached:  # Events for a disconnected manager are dropped.
                    self.deliver_to_manager(host, client_event)
            case ToKeeper(membership):
                self.deliver_to_keeper(host, membership)
            case PersistStateFile(name, data):
                self.write_to_disk(host, name, data)
            case ReadBackStateFile(name):
                life = host.life
                self.at(US_PER_MS, lambda: self._deliver_now(host, life, StateFileReadBack(name, host.disk.get(name, b""))))
            case RequestThirdVote() | ReleaseThirdVote() if self.device is not None:
                self.device.on_vote_request(host, effect)
            case HaltEngine(report, None):
                self.on_engine_halted(host, report)
            case LogReport(report):
                self.on_engine_report(host, report)

    def deliver_to_manager(self, host: EngineHost, event: ClientEvent) -> None:
        """Deliver an engine event to the host's manager. Subclasses override this hook."""

    def deliver_to_keeper(self, host: EngineHost, membership: ConfirmedMembership) -> None:
        """Deliver a new membership to the host's keeper, the process that manages failover IPs. Subclasses override this hook."""

    def on_engine_halted(self, host: EngineHost, _report: Report) -> None:
        """End the process of an engine that has left the cluster or hit a fatal error."""
        self.kill(host.id)

    def on_engine_report(self, host: EngineHost, report: Report) -> None:
        """Receive a log message from an engine. Subclasses override this hook."""

    def write_to_disk(self, host: EngineHost, name: str, data: bytes) -> None:
        host.disk[name] = data

    def _send_datagram(self, host: EngineHost, target: EngineHost, sent: SendDatagram) -> None:
        link, data = sent.link, sent.data
        for delay_us in self.network.delivery_delays_us(host.id, target.id, link, len(data), is_probe=sent.is_probe):
            self.at(delay_us, partial(self.deliver_datagram, host, target, link, self._sources[host.id, link], data))

    def _simulate_ping(self, host: EngineHost, target: EngineHost, answer: PingAnswered) -> None:
        """Simulate an ICMP echo to `target`. Its kernel replies even if its processes are paused or dead."""
        life = host.life

        def asked() -> None:
            if self.is_kernel_running(target):
                for back_us in self.network.delivery_delays_us(target.id, host.id, answer.link):
                    self.at(back_us, lambda: self._deliver_now(host, life, answer))

        for there_us in self.network.delivery_delays_us(host.id, target.id, answer.link):
            self.at(there_us, asked)

    def cut_off(self, _host: EngineHost) -> str:
        """Return why the host knows that it has no network, such as a lost carrier, or "" if it sees no such fault.

        This base class always returns "", because its simulated network faults cause no carrier loss.
        """
        return ""

    def is_kernel_running(self, host: EngineHost) -> bool:
        """Return True if the host's kernel is running and answers pings."""
        return host.is_powered

    def deliver_datagram(
        self, source: EngineHost, target: EngineHost, link: int, source_address: tuple[str, int], data: bytes
    ) -> None:
        if target.is_up:
            self._deliver_now(target, target.life, DatagramReceived(link, source_address, data))
        elif target.is_powered and (target.id, source.id, link) not in self.network.cuts:
            refused = PortUnreachable(link, self.address(target.id, link))
            self.at(self.network.conditions.delay_us, lambda: self._deliver_now(source, source.life, refused))
