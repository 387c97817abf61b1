"""What the simulated Corosync and the simulated etcd share: a clock, a random order of events, and a record of each client."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from random import Random
from typing import Any, Generic, TypeVar

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import NodeId
from standfast.base.report import LogReport
from standfast.engine.engine_contract import Broadcast
from standfast.engine.engine_effects import PersistStateFile, Requested, ToClient
from standfast.lab.engine_clusters import Life
from tests.engine_contract_check import History

A, B, C = NodeId(1), NodeId(2), NodeId(3)
MS = 1000


class EngineHost:
    """A node whose manager runs an engine. A subclass feeds the engine, and performs the effects that are specific to it."""

    def __init__(self, world: EngineWorld[Any], node: NodeId) -> None:
        self.world, self.node = world, node
        self.disk: dict[str, bytes] = {}
        self.life: Life | None = None
        self.logged: list[str] = []
        self.timer_us: int | None = None
        self.is_frozen = False
        self.incarnation = self.sent = 0

    @property
    def told(self) -> Life:
        assert self.life is not None
        return self.life

    def step(self, event: Any) -> None:
        raise NotImplementedError

    def perform_common(self, effect: object) -> None:
        """Perform an effect that every engine has."""
        match effect:
            case ToClient(said):
                self.world.now_us += 1  # Give each event a distinct timestamp.
                self.told.events.append((self.world.now_us, said))
            case SetTimer(at_us):
                self.timer_us = at_us
            case PersistStateFile(name, data):
                self.disk[name] = data
            case LogReport(report):
                self.logged.append(report.code)

    def begin_new_life(self) -> None:
        """End the record of the client's connection, if there is one, and begin the next."""
        self.end_life()
        self.life = self.world.history.begin(self.node)

    def end_life(self) -> None:
        if self.life is not None:
            self.life.is_over = True
        self.life = None

    def fire_timer_if_due(self) -> None:
        if self.timer_us is not None and self.timer_us <= self.world.now_us:
            self.timer_us = None
            self.step(TimerFired())

    def say(self, text: str = "") -> bytes:
        """Broadcast a unique payload, and return it."""
        self.sent += 1
        payload = f"{self.node}.{self.incarnation}.{self.sent} {text}".encode()
        self.told.sent.append(payload)
        self.step(Requested(Broadcast(payload)))
        return payload


AnyHost = TypeVar("AnyHost", bound=EngineHost)


class EngineWorld(Generic[AnyHost]):
    """Hosts in virtual time. A subclass simulates the service between them."""

    def __init__(self, make_host: Callable[[Any, NodeId], AnyHost], nodes: Iterable[NodeId], history: History, seed: int) -> None:
        self.chance = Random(seed)
        self.now_us = 1_000_000
        self.history = history
        self.hosts = {node: make_host(self, node) for node in nodes}

    def moves(self) -> list[tuple[str, AnyHost]]:
        """Return the events that may happen next, each as (kind, host)."""
        raise NotImplementedError

    def make_move(self, kind: str, host: AnyHost) -> None:
        raise NotImplementedError

    def deadlines_us(self) -> list[int]:
        """Return the times at which `on_deadline` has something to do."""
        raise NotImplementedError

    def on_deadline(self) -> None:
        raise NotImplementedError

    def move(self) -> bool:
        """Process one randomly chosen pending event. Return False if none is pending."""
        moves = self.moves()
        if not moves:
            return False
        kind, host = self.chance.choice(moves)
        self.now_us += 10
        self.make_move(kind, host)
        return True

    def run(self, span_us: int) -> None:
        """Advance the time by `span_us`, and process all events and timers that become due."""
        end_us = self.now_us + span_us
        while True:
            while self.move():
                pass
            next_us = min([*self.deadlines_us(), end_us])
            self.now_us = max(self.now_us, next_us)
            if next_us == end_us:
                return
            self.on_deadline()

    def views(self) -> dict[NodeId, tuple[NodeId, ...]]:
        return {n: h.life.view.members for n, h in self.hosts.items() if h.life is not None and h.life.view is not None}


def told(host: EngineHost, kind: type) -> list[Any]:
    """Return the events of this kind that the host's client has received."""
    return [event for _, event in host.told.events if isinstance(event, kind)]
