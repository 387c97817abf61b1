"""A simulated world of engines with invariant checks, stub managers, and faults that only tests inject.

The trace hash covers every event and every effect. Two runs of one seed have the same hash under any PYTHONHASHSEED.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL, NEWEST_PROTOCOL_LEVEL
from standfast.base.report import LogReport, Refused
from standfast.engine.embedded.cluster_reload import COROSYNC_CONF_VERSION_FILE, encode_conf_version_file
from standfast.engine.embedded.embedded_engine import Engine
from standfast.engine.engine_contract import Alive, AttachManager, Broadcast, ClientEvent, CongestionChanged, MembershipConfirmed
from standfast.engine.engine_effects import (
    ClientGone,
    DatagramReceived,
    EngineEffect,
    EngineInput,
    HaltEngine,
    OperatorCommand,
    Requested,
    SendDatagram,
    ToClient,
)
from standfast.engine.packet_format import FileTransfer
from standfast.sim.engine_world import EngineWorld
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import EngineHost
from tests.sim.world.engine_invariants import EngineInvariants


class CheckedEngines(EngineWorld):
    def __init__(
        self, seed: int, nodes: int = 3, links: int = 1, *, is_checked: bool = True, is_traced: bool = False, **more: Any
    ) -> None:
        """Create the world. `is_checked` asserts the engines' internal invariants; `is_traced` hashes all events and effects."""
        super().__init__(seed, nodes, links, **more)
        self.trace = hashlib.sha256()
        self.checks = self.make_checks()
        self._is_checked = is_checked
        self.is_traced = is_traced
        self.ignores_quorum = False
        """Whether the stub managers report that no-quorum-policy ignores quorum."""
        self.listeners: list[Callable[[int, NodeId, EngineEffect], None]] = []
        self.power_fails_after: dict[NodeId, int] = {}
        self.upgrades: dict[NodeId, int] = {}
        """For each node, the number of the engine start from which it runs the current release instead of the oldest."""
        self.twins: dict[NodeId, EngineHost] = {}
        """Clones of hosts that run at the same time as their originals, with the same disk, id, key and address."""
        self._neighbours = SeededRandom(seed, "neighbours")

    def make_checks(self) -> EngineInvariants:
        """Return the invariant checker for this world."""
        return EngineInvariants(self)

    def newest_level(self, node: NodeId) -> int:
        """Return the highest protocol level that the node's installed release supports."""
        return LOWEST_PROTOCOL_LEVEL if self.hosts[node].life < self.upgrades.get(node, 0) else NEWEST_PROTOCOL_LEVEL

    def mix_releases(self) -> None:
        """Start most nodes with the oldest compatible release, and upgrade each at one of its next starts."""
        chance = SeededRandom(self.seed, "upgrades")
        self.upgrades = {node: chance.choice((0, 2, 2, 3, 4)) for node in self.hosts}

    def start(self, node: NodeId) -> None:
        self.checks.started(self.hosts[node])
        super().start(node)

    def kill(self, node: NodeId, *, power: bool = False) -> None:
        self.checks.ended(self.hosts[node])
        super().kill(node, power=power)

    def resume(self, node: NodeId) -> None:
        if self.hosts[node].is_paused:
            self.checks.resuming(self.hosts[node])
        super().resume(node)

    def give(self, node: NodeId, event: EngineInput) -> None:
        match event:
            case Requested(AttachManager()):
                self.checks.attaching(self.hosts[node])
            case ClientGone():
                self.checks.detached(self.hosts[node])
        super().give(node, event)

    def engine_started(self, host: EngineHost) -> None:
        """Attach the stub manager shortly after the engine has started."""
        life = host.life
        self.at(10 * US_PER_MS, lambda: self.attach(host.id) if host.life == life else None)

    def deliver_to_manager(self, host: EngineHost, event: ClientEvent) -> None:
        """Deliver an event to the stub manager, which only reports that it is alive and records congestion."""
        if isinstance(event, MembershipConfirmed) and not host.is_hung:
            life = host.life
            self.at(100, lambda: self._deliver_now(host, life, Requested(Alive(self.ignores_quorum))))
        elif isinstance(event, CongestionChanged):
            host.congested = event.congested

    def adjust(self, node: NodeId, order: OperatorCommand) -> None:
        """Send an operator's command to the engine, and ignore a refusal."""
        with suppress(Refused):
            self.give(node, order)

    def broadcast(self, node: NodeId, payload: bytes) -> None:
        """Broadcast `payload` from the manager of `node`, if that manager can send now."""
        host = self.hosts[node]
        if host.is_up and host.is_attached and not host.is_paused and not host.congested:
            self.checks.sent(host, payload)
            self.give(node, Requested(Broadcast(payload)))

    def caught_up(self, host: EngineHost, newer: FileTransfer) -> None:
        """Restart the engine with a newer corosync.conf that it had missed."""
        self.kill(host.id)
        self.store_file(host.id, newer.text)
        host.disk[COROSYNC_CONF_VERSION_FILE] = encode_conf_version_file(newer.version, newer.text)
        life = host.life
        self.at(20 * US_PER_MS, lambda: None if host.is_up or host.life != life else self.start(host.id))

    def store_file(self, node: NodeId, text: str) -> None:
        """Replace the node's corosync.conf. This is a hook for subclasses, and does nothing here."""

    def start_twin(self, node: NodeId) -> None:
        """Clone the node's virtual machine and start the clone next to the original. The clone needs no manager."""
        original = self.hosts[node]
        twin = EngineHost(node, original.clock_us, original.ppm, life=original.life, disk=dict(original.disk))
        self.twins[node] = twin
        twin.engine = Engine(self.config(node), self.entropy, dict(twin.disk))
        self._perform_effects(twin, twin.engine.start(twin.to_host_time_us(self.now_us)), None)

    def end_twin(self, node: NodeId) -> None:
        """Power off the clone of the node."""
        twin = self.twins.pop(node)
        twin.engine, twin.timer = None, twin.timer + 1

    def _machine(self, target: EngineHost) -> EngineHost:
        """Choose at random whether the host or its clone gets a datagram, since a sender may have learned either one last."""
        twin = self.twins.get(target.id)
        return target if twin is None or self._neighbours.happens(500) else twin

    def _send_datagram(self, host: EngineHost, target: EngineHost, sent: SendDatagram) -> None:
        super()._send_datagram(host, self._machine(target) if self.twins else target, sent)

    def deliver_datagram(
        self, source: EngineHost, target: EngineHost, link: int, source_address: tuple[str, int], data: bytes
    ) -> None:
        may_break = self.network.conditions.corruption and target.is_up and not target.is_paused
        if may_break and (broken := self.network.maybe_corrupt(data)) is not data:
            self._corrupt(target, link, source_address, broken)
        else:
            super().deliver_datagram(source, target, link, source_address, data)

    def _perform_effects(self, host: EngineHost, effects: tuple[EngineEffect, ...], event: EngineInput | None) -> None:
        if self.is_traced:
            self._hash(host, event, effects)
        self.checks.record_leaving_peers(host)
        for effect in effects:
            if self.power_fails_after and self._fails_now(host):
                self.kill(host.id, power=True)
                return
            if type(effect) is ToClient and host.is_attached:
                self.checks.told(host, effect.event)
            if type(effect) is HaltEngine and host is self.twins.get(host.id):
                self.end_twin(host.id)
            elif type(effect) is HaltEngine and effect.newer_file is not None:
                self.caught_up(host, effect.newer_file)
            else:
                self._perform_one(host, effect)
            for listener in self.listeners:
                listener(self.now_us, host.id, effect)
            if host.engine is None:
                return
        if self._is_checked:
            self.checks.stepped(host, effects)

    def _fails_now(self, host: EngineHost) -> bool:
        """Count one effect, and return True if the host's power fails now.

        With `power_fails_after[node] = k`, power fails after k more effects. A crash can thus fall between any two effects.
        """
        left = self.power_fails_after.get(host.id)
        if left is None:
            return False
        self.power_fails_after[host.id] = left - 1
        if left:
            return False
        del self.power_fails_after[host.id]
        return True

    def _corrupt(self, target: EngineHost, link: int, source_address: tuple[str, int], data: bytes) -> None:
        """Deliver a corrupt datagram, and check S10: the engine neither answers it nor passes it to a client.

        If the engine's timer was due anyway, the same step may have other effects.
        """
        assert target.engine is not None
        self.steps += 1
        is_due = target.to_host_time_us(self.now_us) >= target.timer_us
        effects = target.engine.step(target.to_host_time_us(self.now_us), DatagramReceived(link, source_address, data))
        moved = [effect for effect in effects if not isinstance(effect, SetTimer | LogReport)]
        assert is_due or not moved, f"S10: a datagram that does not open made node {target.id} do {moved}"
        self._perform_effects(target, effects, DatagramReceived(link, source_address, data))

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
