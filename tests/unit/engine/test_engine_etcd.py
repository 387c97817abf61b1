"""Tests of the etcd engine against a simulated etcd, with expiring leases, lost replies and lagging watches."""

from __future__ import annotations

from collections import deque
from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.byte_reader import Malformed
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import NodeId
from standfast.base.report import LogReport, Refused
from standfast.engine.engine_contract import (
    ETCD_GUARANTEES,
    Broadcast,
    BroadcastDelivered,
    CongestionChanged,
    LeaveCluster,
    MessagesBecameStable,
    ViewInstalled,
)
from standfast.engine.engine_effects import PersistStateFile, Requested, ToClient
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
    SessionClosed,
    SessionOpened,
    WriteRefused,
)
from standfast.engine.etcd.etcd_engine import EtcdEngine
from standfast.engine.view_numbers import VIEW_NUMBER_FILE
from standfast.lab.engine_clusters import Life
from tests.engine_contract_check import History

A, B, C = NodeId(1), NodeId(2), NodeId(3)
MS, TTL_S = 1000, 5
PREFIX = "/standfast/test"


class Host:
    """A simulated node: its manager, and the requests, replies and watch events in transit between that manager and etcd."""

    def __init__(self, world: World, node: NodeId) -> None:
        self.world, self.node = world, node
        self.disk: dict[str, bytes] = {}
        self.store: EtcdEngine | None = None
        self.life: Life | None = None
        self.boot = self.sent = 0
        self.lease_us = 0
        self.timer_us: int | None = None
        self.watch: deque[KeyChange] = deque()
        self.asks: deque[Any] = deque()
        self.answers: deque[EtcdInput] = deque()
        self.is_cut = self.is_frozen = self.has_session = False

    @property
    def told(self) -> Life:
        assert self.life is not None
        return self.life

    def start(self) -> None:
        self.world.boots += 1
        self.boot = self.world.boots
        self.store = EtcdEngine(self.node, self.boot, PREFIX, dict.fromkeys(self.world.hosts, 1), self.disk.get(VIEW_NUMBER_FILE))
        self.life = self.world.history.begin(self.node)

    def open(self) -> None:
        """Open a session: take a lease, write the node's key, read all keys, and start watching for changes."""
        self.has_session = True
        self.lease_us = self.world.now_us + TTL_S * 1_000_000
        self.world.write(etcd_effects.node_key(PREFIX, self.node), etcd_effects.encode(etcd_effects.NodeRecord(self.boot)))
        self.watch.clear()
        self.asks.clear()
        self.answers.clear()
        entries = tuple(KeyChange(k, v, r) for k, (v, r) in sorted(self.world.keys.items()))
        self.step(SessionOpened(self.world.now_us, TTL_S, self.world.revision, entries))

    def kill(self) -> None:
        if self.life is not None:
            self.life.is_over = True
        self.store = self.life = self.timer_us = None
        self.has_session = self.is_frozen = False
        for queue in (self.watch, self.asks, self.answers):
            queue.clear()

    def step(self, event: EtcdInput | Requested | TimerFired) -> None:
        assert self.store is not None
        effects = self.store.step(self.world.now_us, event)
        self.store.check()
        for effect in effects:
            match effect:
                case ToClient(said):
                    self.world.now_us += 1
                    self.told.events.append((self.world.now_us, said))
                case SetTimer(at_us):
                    self.timer_us = at_us
                case PersistStateFile(name, data):
                    self.disk[name] = data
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
                    self.told.is_over = True
                    self.life = self.world.history.begin(self.node)
                    self.has_session, self.timer_us = False, None
                    self.world.boots += 1
                    self.boot = self.world.boots
                    self.store = EtcdEngine(
                        self.node, self.boot, PREFIX, dict.fromkeys(self.world.hosts, 1), self.disk.get(VIEW_NUMBER_FILE)
                    )
                    return
                case LogReport():
                    pass

    def say(self) -> bytes:
        self.sent += 1
        payload = f"{self.node}.{self.boot}.{self.sent}".encode()
        self.told.sent.append(payload)
        self.step(Requested(Broadcast(payload)))
        return payload


class World:
    """A simulated etcd with a single revision history, leases, and for each node a watch that lags by a random amount."""

    def __init__(self, nodes: tuple[NodeId, ...] = (A, B, C), seed: int = 1) -> None:
        self.chance = Random(seed)
        self.now_us = 1_000_000
        self.revision = self.boots = 0
        self.keys: dict[str, tuple[bytes, int]] = {}
        self.history = History(ETCD_GUARANTEES, 0)
        self.hosts = {node: Host(self, node) for node in nodes}

    def write(self, key: str, value: bytes | None) -> None:
        self.revision += 1
        if value is None:
            self.keys.pop(key, None)
        else:
            self.keys[key] = (value, self.revision)
        for host in self.hosts.values():
            if host.has_session:
                host.watch.append(KeyChange(key, value, self.revision))

    def expire(self, host: Host) -> None:
        """End the host's lease, and delete its node key if that key still belongs to the current incarnation."""
        key = etcd_effects.node_key(PREFIX, host.node)
        if key in self.keys and etcd_effects.decode(etcd_effects.NodeRecord, self.keys[key][0]).boot == host.boot:
            self.write(key, None)
        host.lease_us = 0

    def _revision_of(self, key: str) -> int:
        return self.keys.get(key, (b"", 0))[1]

    def serve(self, host: Host) -> None:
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
                    host.answers.append(SessionClosed())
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

    def moves(self) -> list[tuple[str, Host]]:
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

    def move(self) -> bool:
        moves = self.moves()
        if not moves:
            return False
        kind, host = self.chance.choice(moves)
        self.now_us += 10
        if kind == "open":
            host.open()
        elif kind == "ask":
            self.serve(host)
        elif kind == "watch":
            count = self.chance.randrange(1, len(host.watch) + 1)
            host.step(KeysChanged(tuple(host.watch.popleft() for _ in range(count))))
        else:
            event = host.answers.popleft()
            host.step(event)
            if isinstance(event, SessionClosed):
                self.lose(host)
        return True

    def lose(self, host: Host) -> None:
        host.told.is_over = True
        host.life = self.history.begin(host.node)
        host.has_session, host.timer_us = False, None

    def run(self, span_us: int) -> None:
        end_us = self.now_us + span_us
        while True:
            while self.move():
                pass
            due = [h for h in self.hosts.values() if h.timer_us is not None and h.store is not None and not h.is_frozen]
            leases = [h.lease_us for h in self.hosts.values() if h.lease_us]
            next_us = min([*(h.timer_us or 0 for h in due), *leases, end_us])
            if next_us >= end_us:
                self.now_us = max(self.now_us, end_us)
                return
            self.now_us = max(self.now_us, next_us)
            for host in self.hosts.values():
                if host.lease_us and self.now_us >= host.lease_us:
                    self.expire(host)
                if host in due and host.timer_us is not None and host.timer_us <= self.now_us:
                    host.timer_us = None
                    host.step(TimerFired())

    def views(self) -> dict[NodeId, tuple[NodeId, ...]]:
        return {n: h.life.view.members for n, h in self.hosts.items() if h.life is not None and h.life.view is not None}


def cluster(seed: int = 1) -> World:
    world = World(seed=seed)
    for host in world.hosts.values():
        host.start()
    world.run(2000 * MS)
    assert world.views() == dict.fromkeys((A, B, C), (A, B, C))
    return world


def told(host: Host, kind: type) -> list[Any]:
    return [event for _, event in host.told.events if isinstance(event, kind)]


def test_three_nodes_form_one_membership_and_receive_messages_in_the_same_order() -> None:
    world = cluster()
    payloads = [host.say() for host in world.hosts.values() for _ in range(5)]
    world.run(200 * MS)
    orders = [host.told.delivered() for host in world.hosts.values()]
    assert orders[0] == orders[1] == orders[2]
    assert sorted(orders[0]) == sorted(payloads)
    assert all(told(host, MessagesBecameStable)[-1].seq == 15 for host in world.hosts.values())
    world.history.check()


def test_lone_surviving_node_is_quorate_while_etcd_is_available() -> None:
    world = cluster()
    world.hosts[B].kill()
    world.hosts[C].kill()
    world.run(8000 * MS)
    assert world.views() == {A: (A,)}
    quorum = told(world.hosts[A], ViewInstalled)[-1].quorum
    assert (quorum.quorate, quorum.is_sole, quorum.votes) == (True, True, 1)
    world.history.check()


def test_node_cut_off_from_etcd_leaves_the_cluster_before_its_etcd_lease_expires() -> None:
    world = cluster()
    world.run(2000 * MS)
    host = world.hosts[A]
    host.is_cut = True
    before_us, life, until_us = world.now_us, host.told, host.told.confirmed_until_us
    assert until_us > before_us
    world.run(TTL_S * 1000 * MS)
    assert life.is_over
    assert life.confirmed_until_us == until_us <= host.lease_us or not host.lease_us
    assert not host.has_session
    host.is_cut = False
    world.run(4000 * MS)
    assert world.views() == dict.fromkeys((A, B, C), (A, B, C))
    world.history.check()


def test_graceful_leave_removes_the_node_from_the_view_immediately() -> None:
    world = cluster()
    world.hosts[C].step(Requested(LeaveCluster()))
    world.run(100 * MS)
    assert world.views() == {A: (A, B), B: (A, B)}


def test_restarted_node_is_reported_as_both_left_and_joined_in_one_membership_change() -> None:
    world = cluster()
    world.hosts[B].kill()
    world.hosts[B].start()
    world.run(1000 * MS)
    view = told(world.hosts[A], ViewInstalled)[-1].view
    assert (view.members, view.joined, view.left, view.transitional) == ((A, B, C), (B,), (B,), None)
    world.history.check()


def test_etcd_write_whose_reply_was_lost_is_delivered_exactly_once() -> None:
    world = cluster()
    host = world.hosts[A]
    payload = host.say()
    batch = next(ask for ask, _ in host.asks if isinstance(ask, PutMessageBatch))
    for _ in range(3):
        world.write(etcd_effects.message_key(PREFIX, A), batch.value)
    world.run(100 * MS)
    assert world.hosts[B].told.delivered() == [payload]


def test_message_in_flight_during_a_view_change_is_delivered_once_in_the_new_view() -> None:
    world = cluster()
    world.hosts[A].is_cut = True  # This delays the write of A.
    payload = world.hosts[A].say()
    world.hosts[C].step(Requested(LeaveCluster()))
    world.run(500 * MS)
    world.hosts[A].is_cut = False
    world.run(500 * MS)
    assert world.hosts[B].told.delivered() == [payload]
    assert told(world.hosts[B], BroadcastDelivered)[0].view == world.hosts[B].told.views()[-1][1].id
    world.history.check()


def test_cluster_recovers_from_garbage_keys_and_a_damaged_view_in_etcd() -> None:
    world = cluster()
    world.write(f"{PREFIX}/nodes/99", b"\xffnonsense")
    world.write(f"{PREFIX}/elsewhere", b"x")
    world.write(f"{PREFIX}/view", b"\xc1")
    world.run(3000 * MS)
    assert world.views() == dict.fromkeys((A, B, C), (A, B, C))
    assert all(host.told.confirmed_until_us > world.now_us for host in world.hosts.values())


def test_view_numbers_grow_even_after_etcd_was_emptied() -> None:
    world = cluster()
    before = told(world.hosts[A], ViewInstalled)[-1].view.id.seq
    for host in world.hosts.values():
        host.kill()
        host.lease_us = 0
    world.keys.clear()
    for host in world.hosts.values():
        host.start()
    world.run(2000 * MS)
    assert told(world.hosts[A], ViewInstalled)[-1].view.id.seq > before
    with pytest.raises(Refused, match="view-seq"):
        EtcdEngine(A, 1, PREFIX, {A: 1}, b"17 00000000\n")


def test_broadcast_overload_signals_congestion_and_then_refuses_messages() -> None:
    world = cluster()
    store = world.hosts[A].store
    assert store is not None
    said = [e for _ in range(5000) for e in store.step(world.now_us, Requested(Broadcast(b"x" * 100)))]
    assert ToClient(CongestionChanged(congested=True)) in said
    assert any(isinstance(e, LogReport) and e.report.code == "engine.congested" for e in said)
    assert len([e for e in said if isinstance(e, PutMessageBatch)]) == 1
    refused = store.step(world.now_us, WriteRefused("etcd is full", "free space"))
    assert ToClient(CongestionChanged(True, "etcd is full", "free space")) in refused, "whoever waits is told why"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(60))
def test_etcd_engine_keeps_its_membership_and_ordering_guarantees_under_random_faults(seed: int) -> None:
    world = World(seed=seed)
    chance = Random(f"{seed}/faults")
    for host in world.hosts.values():
        host.start()
    for _ in range(40):
        for _ in range(chance.randrange(30)):
            world.move()
        host = world.hosts[chance.choice((A, B, C))]
        fault = chance.randrange(8)
        if fault == 0 and host.store is not None:
            host.kill()
        elif fault == 1 and host.store is not None and not host.is_frozen and host.has_session:
            host.step(Requested(LeaveCluster()))
        elif fault == 2:
            host.is_cut = not host.is_cut
        elif fault == 3 and host.store is not None:
            host.is_frozen = not host.is_frozen
        elif fault == 4 and host.store is None:
            host.start()
        elif fault == 5:
            world.run(chance.randrange(6000) * MS)
        elif host.store is not None and not host.is_frozen and host.has_session:
            host.say()
    for host in world.hosts.values():
        host.is_frozen = host.is_cut = False
        if host.store is None:
            host.start()
    world.run(12_000 * MS)
    assert world.views() == dict.fromkeys((A, B, C), (A, B, C))
    final = [host.say() for host in world.hosts.values()]
    world.run(200 * MS)
    for host in world.hosts.values():
        assert set(final) <= set(host.told.delivered())
        assert host.told.confirmed_until_us > world.now_us
    world.history.check()


@given(st.binary(max_size=100))
def test_arbitrary_etcd_value_decodes_or_raises_malformed(data: bytes) -> None:
    for kind in (etcd_effects.NodeRecord, etcd_effects.ViewRecord, etcd_effects.MessageBatch):
        try:
            value: Any = etcd_effects.decode(kind, data)
        except Malformed:
            continue
        assert etcd_effects.decode(kind, etcd_effects.encode(value)) == value


@given(st.text(max_size=40))
def test_any_etcd_key_is_parsed_as_a_cluster_key_or_as_unrelated_without_raising(key: str) -> None:
    for text in (key, f"{PREFIX}/{key}", f"{PREFIX}/nodes/{key}"):
        assert etcd_effects.parse_key(PREFIX, text)[0] in {"", "view", "nodes", "said"}
    assert etcd_effects.parse_key(PREFIX, etcd_effects.message_key(PREFIX, B)) == ("said", B)
