"""Tests of the etcd engine against a simulated etcd, with expiring leases, lost replies and lagging watches."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.byte_reader import Malformed
from standfast.base.report import LogReport, Refused
from standfast.engine.engine_contract import (
    Broadcast,
    BroadcastDelivered,
    CongestionChanged,
    LeaveCluster,
    MessagesBecameStable,
    ViewInstalled,
)
from standfast.engine.engine_effects import Requested, ToClient
from standfast.engine.etcd import etcd_effects
from standfast.engine.etcd.etcd_effects import (
    PutMessageBatch,
    WriteRefused,
)
from standfast.engine.etcd.etcd_engine import EtcdEngine
from tests.unit.engine.engine_world import MS, A, B, C, told
from tests.unit.engine.etcd_world import PREFIX, TTL_S, EtcdWorld, cluster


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
    world = EtcdWorld(seed=seed)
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
