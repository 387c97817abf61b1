"""The world: one heap, one clock, one run per seed. It drives the production engines, unchanged.

Owns: time, the order of everything, and performing effects. Does not own: behaviour of an engine, what is checked
(engine_invariants.py), which faults happen when (engine_run.py, engine_transcript.py).

Events of the heap are (time, number, what to do): the number is unique, so nothing else is ever compared. The trace hash takes
in every event and every effect; two runs of one seed have the same hash under any PYTHONHASHSEED.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from heapq import heappop, heappush

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S, Entropy, NodeId
from standfast.base.releases import LOWEST, NEWEST
from standfast.base.report import Refused, Report, Tell
from standfast.engine.cluster_reload import VERSION_FILE, write_version
from standfast.engine.embedded_engine import Engine
from standfast.engine.engine_contract import Alive, Attach, Broadcast, ClientEvent, Congested, Leave, MembershipConfirmed
from standfast.engine.engine_effects import (
    AskThirdVote,
    ClientGone,
    DatagramReceived,
    EngineEffect,
    EngineInput,
    Halt,
    LookAtLinks,
    NodeConfig,
    OperatorCommand,
    OwnLinks,
    Persist,
    PingAnswered,
    PortUnreachable,
    ReleaseThirdVote,
    Requested,
    SendDatagram,
    SendPing,
    ToClient,
    ToKeeper,
)
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.engine.engine_settings import EngineConfig, Times
from standfast.engine.links.encryption import AuthKey, KeyRing
from standfast.engine.packet_format import FileSent
from standfast.engine.quorum_settings import QuorumSettings
from standfast.sim.engine_invariants import EngineInvariants
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_device import SimulatedDevice
from standfast.sim.simulated_engine import EngineHost, NetworkConditions, SimulatedNetwork

PORT = 5405
EVENTS_AT_ONCE_MAX = 20_000
"""More events than that within a millisecond are a timer in the past, or endless messages."""

EVENTS_A_PAIR_MAX = 16
"""With many nodes: at a start all nodes greet each other and send their rows, nine datagrams a pair as counted with 64."""

QUEUE_MAX = 4096
"""Datagrams that a paused host's kernel keeps."""

CLOCK_US_MAX = 100_000 * US_PER_S


class EngineWorld:
    """One seed's world.

    Invariants: time never goes back; every engine gets its events with its own clock; a crashed engine's effects that were not
    performed never happen.
    """

    name_prefix = "node"
    """What the nodelist calls the nodes, with their number."""

    def __init__(
        self,
        seed: int,
        nodes: int = 3,
        links: int = 1,
        *,
        conditions: NetworkConditions | None = None,
        quorum: QuorumSettings | None = None,
        times: Times | None = None,
        is_checked: bool = True,
        is_traced: bool = False,
    ) -> None:
        """`is_checked`: the engines' invariants are asserted. `is_traced`: all events and effects are hashed."""
        self.seed = seed
        self.now_us = 0
        self.times = times or Times()
        self._quorum = quorum or QuorumSettings()
        self.links = links
        self._heap: list[tuple[int, int, Callable[[], None]]] = []
        self._number = 0
        self.entropy: Entropy = SeededRandom(seed, "entropy").bytes
        clocks = SeededRandom(seed, "clocks")
        chances = SeededRandom(seed, "network"), SeededRandom(seed, "probes")
        self.network = SimulatedNetwork(*chances, conditions or NetworkConditions())
        self._key = KeyRing(AuthKey(SeededRandom(seed, "key").bytes(128)))
        self.hosts = {NodeId(n): EngineHost(NodeId(n), clocks.below(CLOCK_US_MAX)) for n in range(1, nodes + 1)}
        self._sources = {(node, link): self.address(node, link) for node in self.hosts for link in range(links)}
        self._targets = {(link, address): self.hosts[node] for (node, link), address in self._sources.items()}
        self.trace = hashlib.sha256()
        self.events = 0
        self.steps = 0
        self.checks = self.make_checks()
        self._is_checked = is_checked
        self.is_traced = is_traced
        self.listeners: list[Callable[[int, NodeId, EngineEffect], None]] = []
        self.power_fails_after: dict[NodeId, int] = {}
        self.upgrades: dict[NodeId, int] = {}
        """With which start of its engine a node gets this release; before that it has the first one."""
        self.device: SimulatedDevice | None = None
        self.twins: dict[NodeId, EngineHost] = {}
        """Copies of hosts that run beside them: same disk, id, key and address."""
        self._neighbours = SeededRandom(seed, "neighbours")

    def make_checks(self) -> EngineInvariants:
        """What must hold in this world."""
        return EngineInvariants(self)

    # ---- the heap -------------------------------------------------------------------------------------------------

    def at(self, delay_us: int, what: Callable[[], None]) -> None:
        """Do something later."""
        self._number += 1
        heappush(self._heap, (self.now_us + delay_us, self._number, what))

    def run(self, for_us: int) -> None:
        """Let that much time pass."""
        until_us, heap = self.now_us + for_us, self._heap
        at_once = max(EVENTS_AT_ONCE_MAX, EVENTS_A_PAIR_MAX * len(self.hosts) ** 2)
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

    def address(self, node: NodeId, link: int) -> tuple[str, int]:
        """Where a node's engine listens on a link."""
        return f"10.{link}.{node >> 8}.{node & 255}", PORT

    def config(self, local: NodeId) -> EngineConfig:
        """The configuration of one node."""
        nodes = tuple(
            NodeConfig(node, f"{self.name_prefix}{node}", tuple(self.address(node, link) for link in range(self.links)))
            for node in self.hosts
        )
        newest = self.newest_level(local)
        return EngineConfig("sim", local, nodes, self._key, quorum=self._quorum, times=self.times, newest_level=newest)

    def newest_level(self, node: NodeId) -> int:
        """What the release of a node knows."""
        return LOWEST if self.hosts[node].life < self.upgrades.get(node, 0) else NEWEST

    def mix_releases(self) -> None:
        """Most nodes begin with the oldest release that can take part, and get this one with one of their next starts."""
        chance = SeededRandom(self.seed, "upgrades")
        self.upgrades = {node: chance.choice((0, 2, 2, 3, 4)) for node in self.hosts}

    def start(self, node: NodeId) -> None:
        """Start the engine's process from what is on its disk; its manager attaches soon after."""
        host = self.hosts[node]
        assert not host.is_up
        host.life += 1
        host.timer += 1
        host.is_powered = True
        host.is_paused = host.is_attached = host.is_hung = host.congested = False
        host.queue.clear()
        host.engine = Engine(self.config(node), self.entropy, dict(host.disk))
        if self.device is not None:
            self.device.started(host)
        self.checks.started(host)
        self._perform(host, host.engine.start(host.local_us(self.now_us)), None)
        self.engine_started(host)

    def engine_started(self, host: EngineHost) -> None:
        """An engine's process has begun: its manager attaches soon after."""
        life = host.life
        self.at(10 * US_PER_MS, lambda: self.attach(host.id) if host.life == life else None)

    def engine_ended(self, host: EngineHost) -> None:
        """An engine's process is gone: the manager's connection broke."""

    def attach(self, node: NodeId) -> None:
        """A manager connects; to a paused engine as soon as it runs again."""
        host = self.hosts[node]
        if host.is_paused:
            self.at(50 * US_PER_MS, lambda: self.attach(node))
        elif host.is_up and not host.is_attached:
            host.is_attached = True
            self.checks.attaching(host)
            self.give(node, Requested(Attach(wants_lost=True)))

    def detach(self, node: NodeId, *, is_restart: bool = False) -> None:
        """The manager's process ends; `is_restart`: as planned."""
        host = self.hosts[node]
        if host.is_up and host.is_attached:
            host.is_attached = False
            self.checks.detached(host)
            self.give(node, ClientGone(is_restart))

    def kill(self, node: NodeId, *, power: bool = False) -> None:
        """The engine's process ends at once; without power the whole host is silent, else its kernel refuses datagrams."""
        host = self.hosts[node]
        if host.is_up:
            self.checks.ended(host)
        host.engine = None
        host.is_attached = False
        host.is_powered = not power
        host.timer += 1
        if self.device is not None:
            self.device.ended(host)
        self.engine_ended(host)

    def pause(self, node: NodeId) -> None:
        """The process stops running; datagrams wait in its sockets."""
        host = self.hosts[node]
        if not host.is_paused:
            host.is_paused = True
            host.paused_us = self.now_us

    def resume(self, node: NodeId) -> None:
        """The process runs again and finds what has waited: sockets before the timer, as an event loop does."""
        host = self.hosts[node]
        if not host.is_paused:
            return
        host.is_paused = False
        host.resumed_us = self.now_us
        queue, host.queue = host.queue, []
        for event in queue:
            self._give_now(host, host.life, event)

    def leave(self, node: NodeId) -> None:
        """Orderly leave."""
        self.give(node, Requested(Leave()))

    def adjust(self, node: NodeId, order: OperatorCommand) -> None:
        """An operator's order; the engine may refuse it."""
        with suppress(Refused):
            self.give(node, order)

    def broadcast(self, node: NodeId, payload: bytes) -> None:
        """The manager of `node` broadcasts."""
        host = self.hosts[node]
        if host.is_up and host.is_attached and not host.is_paused and not host.congested:
            self.checks.sent(host, payload)
            self.give(node, Requested(Broadcast(payload)))

    # ---- twins ----------------------------------------------------------------------------------------------------

    def start_twin(self, node: NodeId) -> None:
        """A virtual machine is copied, and the copy is started beside its original. No manager: nobody asks it anything."""
        original = self.hosts[node]
        twin = EngineHost(node, original.clock_us, original.ppm, life=original.life, disk=dict(original.disk))
        self.twins[node] = twin
        twin.engine = Engine(self.config(node), self.entropy, dict(twin.disk))
        self._perform(twin, twin.engine.start(twin.local_us(self.now_us)), None)

    def end_twin(self, node: NodeId) -> None:
        """The copy is switched off."""
        twin = self.twins.pop(node)
        twin.engine, twin.timer = None, twin.timer + 1

    def _machine(self, target: EngineHost) -> EngineHost:
        """Which of the two machines with this address gets a datagram: whichever the sender has learnt of last."""
        twin = self.twins.get(target.id)
        return target if twin is None or self._neighbours.happens(500) else twin

    # ---- events in ------------------------------------------------------------------------------------------------

    def give(self, node: NodeId, event: EngineInput) -> None:
        """Hand an event to an engine now."""
        host = self.hosts[node]
        self._give_now(host, host.life, event)

    def _give_now(self, host: EngineHost, life: int, event: EngineInput) -> None:
        if host.engine is None or host.life != life:
            return
        if host.is_paused:
            if len(host.queue) < QUEUE_MAX:
                host.queue.append(event)
            return
        self.steps += 1
        local_us = host.local_us(self.now_us)
        assert local_us >= host.stepped_us, "a monotonic clock does not go back"
        host.stepped_us = local_us
        effects = host.engine.step(local_us, event)
        self._perform(host, effects, event)

    def _fire(self, host: EngineHost, timer: int) -> None:
        if host.timer == timer:
            self._give_now(host, host.life, TimerFired())

    def rearm(self, host: EngineHost) -> None:
        """Its clock was set back: the engine's timer fires later than it would have."""
        host.timer += 1
        timer = host.timer
        self.at(max(0, host.world_us(host.timer_us) - self.now_us), lambda: self._fire(host, timer))

    # ---- effects out ----------------------------------------------------------------------------------------------

    def _perform(self, host: EngineHost, effects: tuple[EngineEffect, ...], event: EngineInput | None) -> None:
        if self.is_traced:
            self._hash(host, event, effects)
        for effect in effects:
            if self.power_fails_after and self._fails_now(host):
                self.kill(host.id, power=True)
                return
            self._perform_one(host, effect)
            for listener in self.listeners:
                listener(self.now_us, host.id, effect)
            if host.engine is None:
                return
        if self._is_checked:
            self.checks.stepped(host, effects)

    def _fails_now(self, host: EngineHost) -> bool:
        """`power_fails_after[node] = k`: power fails after k more effects, so that a crash can fall between any two of them."""
        left = self.power_fails_after.get(host.id)
        if left is None:
            return False
        self.power_fails_after[host.id] = left - 1
        if left:
            return False
        del self.power_fails_after[host.id]
        return True

    def _perform_one(self, host: EngineHost, effect: EngineEffect) -> None:
        match effect:
            case SendDatagram():
                self._send(host, effect)
            case SendPing(link, address, asked_us):
                self._ask_kernel(host, self._target(link, address), PingAnswered(link, address, asked_us))
            case LookAtLinks():
                life = host.life
                self.at(0, lambda: self._give_now(host, life, OwnLinks(self.cut_off(host))))
            case SetTimer():
                host.timer += 1
                host.timer_us = effect.at_us
                self.at(max(0, host.world_us(effect.at_us) - self.now_us), partial(self._fire, host, host.timer))
            case ToClient(client_event):
                if host.is_attached:  # else its connection is closed: nobody reads this
                    self.checks.told(host, client_event)
                    self.to_client(host, client_event)
            case ToKeeper(membership):
                self.to_keeper(host, membership)
            case Persist(name, data):
                self.persist(host, name, data)
            case AskThirdVote() | ReleaseThirdVote() if self.device is not None:
                self.device.wants(host, effect)
            case Halt() if host is self.twins.get(host.id):
                self.end_twin(host.id)
            case Halt(report, None):
                self.halted(host, report)
            case Halt(_, FileSent() as newer_file):
                self.caught_up(host, newer_file)
            case Tell(report):
                self.engine_told(host, report)

    def to_client(self, host: EngineHost, event: ClientEvent) -> None:
        """A message to the manager: here a stub, which answers pulses only."""
        if isinstance(event, MembershipConfirmed) and not host.is_hung:
            life = host.life
            self.at(100, lambda: self._give_now(host, life, Requested(Alive())))
        elif isinstance(event, Congested):
            host.congested = event.congested

    def to_keeper(self, host: EngineHost, membership: ConfirmedMembership) -> None:
        """A message to the address keeper: there is none here."""

    def halted(self, host: EngineHost, _report: Report) -> None:
        """The engine has left, or cannot go on: its process ends."""
        self.kill(host.id)

    def caught_up(self, host: EngineHost, newer: FileSent) -> None:
        """The engine ends, and starts again with a corosync.conf that it had missed."""
        self.kill(host.id)
        self.store_file(host.id, newer.text)
        host.disk[VERSION_FILE] = write_version(newer.version)
        life = host.life
        self.at(20 * US_PER_MS, lambda: None if host.is_up or host.life != life else self.start(host.id))

    def store_file(self, node: NodeId, text: str) -> None:
        """This is the node's corosync.conf from now on."""

    def engine_told(self, host: EngineHost, report: Report) -> None:
        """A line of the engine's log."""

    def persist(self, host: EngineHost, name: str, data: bytes) -> None:
        """What the engine's process writes to its state folder, durably."""
        host.disk[name] = data

    def _send(self, host: EngineHost, sent: SendDatagram) -> None:
        link, data = sent.link, sent.data
        target = self._target(link, sent.address)
        if self.twins:
            target = self._machine(target)
        for delay_us in self.network.delays(host.id, target.id, link, len(data), is_probe=sent.is_probe):
            self.at(delay_us, partial(self.arrive, host, target, link, self._sources[host.id, link], data))

    def _ask_kernel(self, host: EngineHost, target: EngineHost, answer: PingAnswered) -> None:
        """An ICMP echo: there, and back if the kernel runs, whatever its processes do."""
        life = host.life

        def asked() -> None:
            if self.kernel_runs(target):
                for back_us in self.network.delays(target.id, host.id, answer.link):
                    self.at(back_us, lambda: self._give_now(host, life, answer))

        for there_us in self.network.delays(host.id, target.id, answer.link):
            self.at(there_us, asked)

    def cut_off(self, _host: EngineHost) -> str:
        """Why a host reaches nobody, by its own kernel: links fail in the middle here, where none sees it."""
        return ""

    def kernel_runs(self, host: EngineHost) -> bool:
        """Whether a host's kernel answers by itself."""
        return host.is_powered

    def _corrupt(self, target: EngineHost, link: int, source_address: tuple[str, int], data: bytes) -> None:
        """S10: what does not decrypt is not answered, and no process is told of it. (What was due anyway may go out with it.)"""
        assert target.engine is not None
        self.steps += 1
        is_due = target.local_us(self.now_us) >= target.timer_us
        effects = target.engine.step(target.local_us(self.now_us), DatagramReceived(link, source_address, data))
        moved = [effect for effect in effects if not isinstance(effect, SetTimer | Tell)]
        assert is_due or not moved, f"S10: a datagram that does not open made node {target.id} do {moved}"
        self._perform(target, effects, DatagramReceived(link, source_address, data))

    def _target(self, link: int, address: tuple[str, int]) -> EngineHost:
        return self._targets[link, address]  # other destinations do not exist

    def arrive(self, source: EngineHost, target: EngineHost, link: int, source_address: tuple[str, int], data: bytes) -> None:
        """A datagram reaches a host."""
        if target.is_up:
            if self.network.conditions.corruption and not target.is_paused:
                whole, data = data, self.network.corrupted(data)
                if data is not whole:
                    self._corrupt(target, link, source_address, data)
                    return
            self._give_now(target, target.life, DatagramReceived(link, source_address, data))
        elif target.is_powered and (target.id, source.id, link) not in self.network.cuts:
            refused = PortUnreachable(link, self.address(target.id, link))
            self.at(self.network.conditions.delay_us, lambda: self._give_now(source, source.life, refused))

    def _hash(self, host: EngineHost, event: EngineInput | None, effects: tuple[EngineEffect, ...]) -> None:
        parts = [b"%d %d " % (self.now_us, host.id)]
        for thing in (event, *effects):
            kind = type(thing)
            if kind is DatagramReceived or kind is SendDatagram:
                parts.append(thing.data)  # type: ignore[union-attr]
            elif kind is SetTimer:
                parts.append(b"SetTimer %d" % thing.at_us)  # type: ignore[union-attr]
            elif kind is TimerFired:
                parts.append(b"TimerFired")
            else:
                parts.append(repr(thing).encode())
        self.trace.update(b"".join(parts))
