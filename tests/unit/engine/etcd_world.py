"""Hosts that run the etcd engine, on a simulated etcd whose every step a test controls."""

from __future__ import annotations

from collections import deque
from typing import Any

from standfast.base.effects import TimerFired
from standfast.base.ids import NodeId
from standfast.engine.engine_effects import Requested
from standfast.engine.etcd import etcd_effects
from standfast.engine.etcd.etcd_effects import (
    EtcdInput,
    KeyChange,
    KeysChanged,
    LeaseRenewed,
    MessageBatchWriteAnswered,
    ProposeView,
    PutMessageBatch,
    RenewLease,
    ReopenSession,
    RevokeLease,
    SessionOpened,
)
from standfast.engine.etcd.etcd_engine import EtcdEngine
from standfast.engine.view_numbers import VIEW_NUMBER_FILE
from tests.engine_contract_check import ETCD_GUARANTEES, History
from tests.unit.engine.engine_world import MS, A, B, C, EngineHost, EngineWorld

TTL_S = 5
PREFIX = "/standfast/test"


class EtcdHost(EngineHost):
    """A simulated node: its manager, and the requests, replies and watch events in transit between that manager and etcd."""

    world: EtcdWorld

    def __init__(self, world: EtcdWorld, node: NodeId) -> None:
        super().__init__(world, node)
        self.store: EtcdEngine | None = None
        self.lease_us = 0
        self.watch: deque[KeyChange] = deque()
        self.asks: deque[Any] = deque()
        self.answers: deque[EtcdInput | ReopenSession] = deque()
        self.is_cut = self.has_session = False

    def start(self) -> None:
        self.world.boots += 1
        self.incarnation = self.world.boots
        votes = dict.fromkeys(self.world.hosts, 1)
        self.store = EtcdEngine(self.node, self.incarnation, PREFIX, votes, self.disk.get(VIEW_NUMBER_FILE))
        self.begin_new_life()

    def open(self) -> None:
        """Open a session: take a lease, write the node's key, read all keys, and start watching for changes."""
        self.has_session = True
        self.lease_us = self.world.now_us + TTL_S * 1_000_000
        self.world.write(etcd_effects.node_key(PREFIX, self.node), etcd_effects.encode(etcd_effects.NodeRecord(self.incarnation)))
        self.watch.clear()
        self.asks.clear()
        self.answers.clear()
        entries = tuple(KeyChange(k, v, r) for k, (v, r) in sorted(self.world.keys.items()))
        self.step(SessionOpened(self.world.now_us, TTL_S, self.world.revision, entries))

    def reopen(self) -> None:
        """End the session. As in the manager, the next one has a new engine and a new boot id."""
        self.has_session, self.timer_us = False, None
        self.start()

    def kill(self) -> None:
        self.end_life()
        self.store = self.timer_us = None
        self.has_session = self.is_frozen = False
        for queue in (self.watch, self.asks, self.answers):
            queue.clear()

    def step(self, event: EtcdInput | Requested | TimerFired) -> None:
        assert self.store is not None
        effects = self.store.step(self.world.now_us, event)
        self.store.check()
        for effect in effects:
            match effect:
                case RenewLease() | ProposeView() | PutMessageBatch():
                    self.asks.append((effect, self.world.now_us))
                case RevokeLease():
                    for life in self.world.history.lives:  # Revoking the lease also ends the node's earlier incarnations.
                        if life.node == self.node:
                            life.left_us = life.left_us or self.world.now_us
                    self.world.expire(self)
                    self.kill()
                    return
                case ReopenSession():
                    self.reopen()
                    return
                case _:
                    self.perform_common(effect)


class EtcdWorld(EngineWorld[EtcdHost]):
    """A simulated etcd with a single revision history, leases, and for each node a watch that lags by a random amount."""

    def __init__(self, nodes: tuple[NodeId, ...] = (A, B, C), seed: int = 1) -> None:
        super().__init__(EtcdHost, nodes, History(ETCD_GUARANTEES, 0), seed)
        self.revision = self.boots = 0
        self.keys: dict[str, tuple[bytes, int]] = {}

    def write(self, key: str, value: bytes | None) -> None:
        self.revision += 1
        if value is None:
            self.keys.pop(key, None)
        else:
            self.keys[key] = (value, self.revision)
        for host in self.hosts.values():
            if host.has_session:
                host.watch.append(KeyChange(key, value, self.revision))

    def expire(self, host: EtcdHost) -> None:
        """End the host's lease, and delete its node key if that key still belongs to the current incarnation."""
        key = etcd_effects.node_key(PREFIX, host.node)
        if key in self.keys and etcd_effects.decode(etcd_effects.NodeRecord, self.keys[key][0]).boot == host.incarnation:
            self.write(key, None)
        host.lease_us = 0

    def _revision_of(self, key: str) -> int:
        return self.keys.get(key, (b"", 0))[1]

    def serve(self, host: EtcdHost) -> None:
        """Process the host's next request and queue the reply.

        Sometimes lose the reply to a write, so that the client retries.
        """
        ask, sent_us = host.asks.popleft()
        view_key = etcd_effects.view_key(PREFIX)
        match ask:
            case RenewLease():
                if host.lease_us:
                    host.lease_us = self.now_us + TTL_S * 1_000_000
                    host.answers.append(LeaseRenewed(sent_us, self._revision_of(view_key)))
                else:
                    host.answers.append(ReopenSession("etcd no longer knows the lease"))
            case ProposeView(value, view_revision, nodes):
                same = all(self._revision_of(etcd_effects.node_key(PREFIX, node)) == revision for node, revision in nodes)
                if same and self._revision_of(view_key) == view_revision:
                    self.write(view_key, value)
            case PutMessageBatch(value, view_revision):
                taken = self._revision_of(view_key) == view_revision
                if taken:
                    self.write(etcd_effects.message_key(PREFIX, host.node), value)
                if self.chance.randrange(8) == 0:
                    host.asks.appendleft((ask, sent_us))  # The reply was lost, so the client retries.
                else:
                    host.answers.append(MessageBatchWriteAnswered(taken))

    def moves(self) -> list[tuple[str, EtcdHost]]:
        found = []
        for host in self.hosts.values():
            if host.store is None or host.is_frozen:
                continue
            if not host.has_session:
                found += [] if host.is_cut else [("open", host)]
                continue
            if not host.is_cut:
                found += [(kind, host) for kind, queue in (("ask", host.asks), ("watch", host.watch)) if queue]
            found += [("answer", host)] if host.answers else []
        return found

    def make_move(self, kind: str, host: EtcdHost) -> None:
        if kind == "open":
            host.open()
        elif kind == "ask":
            self.serve(host)
        elif kind == "watch":
            count = self.chance.randrange(1, len(host.watch) + 1)
            host.step(KeysChanged(tuple(host.watch.popleft() for _ in range(count))))
        elif isinstance(answer := host.answers.popleft(), ReopenSession):
            host.reopen()
        else:
            host.step(answer)

    def _running_hosts(self) -> list[EtcdHost]:
        return [host for host in self.hosts.values() if host.store is not None and not host.is_frozen]

    def deadlines_us(self) -> list[int]:
        timers_us = [host.timer_us for host in self._running_hosts() if host.timer_us is not None]
        return [*timers_us, *(host.lease_us for host in self.hosts.values() if host.lease_us)]

    def on_deadline(self) -> None:
        running = self._running_hosts()
        for host in self.hosts.values():
            if host.lease_us and self.now_us >= host.lease_us:
                self.expire(host)
            if host in running:
                host.fire_timer_if_due()


def cluster(seed: int = 1) -> EtcdWorld:
    world = EtcdWorld(seed=seed)
    for host in world.hosts.values():
        host.start()
    world.run(2000 * MS)
    assert world.views() == dict.fromkeys((A, B, C), (A, B, C))
    return world
