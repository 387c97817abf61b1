"""Tests with a hostile member that has the key, and forges records, sends huge lists or floods its peers.

Resource usage must stay bounded, and the log must name the sender. The honest members must keep their view and their leases.

The liar is node 3 of three, or the coordinator, node 1. Its engine runs normally, while an attacker with its key and its
address sends extra packets in its name. These packets pass through real authentication, as they would on a network.
"""

from __future__ import annotations

import time
import tracemalloc
from collections.abc import Callable, Iterable
from itertools import pairwise

import pytest

from standfast.base.ids import NODES_MAX, US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport
from standfast.engine.embedded.impossible_claims import (
    ALWAYS_PLAUSIBLE_VIEW_NUMBER_MAX,
    CONTROL_RECORDS_PER_PACKET_MAX,
    RECORDS_PER_PACKET_MAX,
    VIEW_NUMBER_JUMP_MAX,
)
from standfast.engine.embedded.links.fragments import MESSAGE_BYTES_MAX
from standfast.engine.embedded.links.sessions import DATA_DATAGRAMS_PER_S_MAX
from standfast.engine.embedded.total_order import OUT_OF_ORDER_DISTANCE_MAX
from standfast.engine.engine_contract import BroadcastDelivered, MembershipConfirmed, ViewId, ViewInstalled
from standfast.engine.engine_effects import DatagramReceived, EngineEffect, SendDatagram, ToClient
from standfast.engine.packet_format import (
    NO_VIEW,
    REACHABILITY_ROWS_MAX,
    VIEW_NUMBER_MAX,
    AcceptView,
    EntryKind,
    FetchSegments,
    Gossip,
    Heartbeat,
    Incarnation,
    InstallView,
    MemberPreviousView,
    OrderedSegment,
    ReachabilityRow,
    Record,
    RecoverMissedMessages,
    RefuseView,
    StableSequenceNotice,
    SubmitSegment,
    ViewProposal,
    write_packet,
    write_record,
)
from standfast.engine.quorum_settings import AnnouncedQuorumState
from tests.sim.world.checked_engines import CheckedEngines

A, B, C = NodeId(1), NodeId(2), NodeId(3)


class Scene:
    """Three nodes in one view, of which one is the liar. All effects of the engines are recorded."""

    def __init__(self, liar: NodeId = C) -> None:
        self.world = CheckedEngines(11, 3)
        for node in self.world.hosts:
            self.world.start(node)
        self.world.run(2 * US_PER_S)
        self.liar = liar
        self.honest = [node for node in self.world.hosts if node != liar]
        self.effects: list[tuple[NodeId, EngineEffect]] = []
        self.world.listeners.append(lambda _, node, effect: self.effects.append((node, effect)))
        self.views = {node: self.view(node) for node in self.honest}
        assert self.world.checks.unsettled(tuple(self.world.hosts)) == ""

    def view(self, node: NodeId) -> object:
        engine = self.world.hosts[node].engine
        assert engine is not None
        return engine.status(0).view

    @property
    def id(self) -> ViewId:
        engine = self.world.hosts[self.liar].engine
        assert engine is not None
        return engine._membership.view

    def life(self, node: NodeId) -> Incarnation:
        engine = self.world.hosts[node].engine
        assert engine is not None
        return engine._me

    def packet(self, records: Iterable[Record]) -> bytes:
        return write_packet(self.life(self.liar).boot, [write_record(record) for record in records])

    def send(self, receiver: NodeId, packet: bytes) -> None:
        """Send a packet in the liar's name, authenticated by the liar's own links."""
        engine = self.world.hosts[self.liar].engine
        assert engine is not None
        now_us = self.world.hosts[self.liar].to_host_time_us(self.world.now_us)
        for datagram in engine._links.send(now_us, receiver, packet):
            source = self.world.address(self.liar, datagram.link)
            self.world.give(receiver, DatagramReceived(datagram.link, source, datagram.data))

    def say(self, *records: Record) -> None:
        """Send the records to all honest nodes in the liar's name."""
        for node in self.honest:
            self.send(node, self.packet(records))

    def codes(self, node: NodeId) -> list[str]:
        return [effect.report.code for at, effect in self.effects if at == node and isinstance(effect, LogReport)]

    def told(self, node: NodeId, kind: type[object]) -> list[object]:
        return [e.event for at, e in self.effects if at == node and isinstance(e, ToClient) and isinstance(e.event, kind)]

    def unharmed(self, for_us: int = 3 * US_PER_S) -> None:
        """Assert that the honest nodes keep their view, get their membership confirmed, and still deliver messages."""
        for node in self.honest:
            self.effects = [(at, effect) for at, effect in self.effects if at != node or isinstance(effect, LogReport)]
        self.world.run(for_us)
        for node in self.honest:
            assert not self.told(node, ViewInstalled), "a view change"
            assert self.view(node) == self.views[node]
            assert len(self.told(node, MembershipConfirmed)) >= 3
        for number, node in enumerate(self.honest):
            self.world.broadcast(node, b"%d/1/%d" % (node, number + 1))
        self.world.run(US_PER_S)
        for node in self.honest:
            assert len(self.told(node, BroadcastDelivered)) == len(self.honest)
        assert self.world.checks.unsettled(tuple(self.world.hosts)) == ""


def impossible(scene: Scene) -> dict[str, Record]:
    """Return records that an honest node 3 can never send in a view of nodes 1, 2 and 3. Each is a violation by itself."""
    view, a, b, c = scene.id, scene.life(A), scene.life(B), scene.life(C)
    high = ViewId(view.seq + 1, A)
    far = ViewId(VIEW_NUMBER_MAX, C)
    return {
        "an entry in the coordinator's name": OrderedSegment(view, 1, B, 1, EntryKind.DATA, True, b"2/1/1"),
        "an order of an operator in the coordinator's name": OrderedSegment(
            view, 1, B, 1, EntryKind.COMMAND, True, b"\3" + bytes(8)
        ),
        "what is stable, in the coordinator's name": StableSequenceNotice(view, 500),
        "a proposal in another's name": ViewProposal(high, (a, b, c)),
        "an installation in another's name": InstallView(high, (MemberPreviousView(a, view, 0, AnnouncedQuorumState(1, 3)),)),
        "a view with a stranger": InstallView(
            ViewId(view.seq + 1, C),
            (
                MemberPreviousView(c, view, 0, AnnouncedQuorumState(1, 3)),
                MemberPreviousView(Incarnation(NodeId(9), 1), NO_VIEW, 0, AnnouncedQuorumState(1, 3)),
            ),
        ),
        "a cut in another's name": RecoverMissedMessages(high, view, 5, C),
        "a view number that leaves no higher one": Heartbeat(False, 1, 0, 0, NO_VIEW, far, 0),
        "the same in a refusal": RefuseView(view, far),
        "the same in a proposal": ViewProposal(far, (c,)),
        "more than can have been ordered": AcceptView(high, view, OUT_OF_ORDER_DISTANCE_MAX + 100, AnnouncedQuorumState(1, 3)),
        "a node that hears two lives of another": Gossip((ReachabilityRow(c, 1 << 30, (Incarnation(A, 1), Incarnation(A, 2))),)),
        "a segment that fills memory": SubmitSegment(view, 1, EntryKind.DATA, False, bytes(1 << 20)),
    }


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(impossible(Scene())))
def test_record_that_violates_the_protocol_is_dropped_and_its_sender_logged_once(name: str) -> None:
    scene = Scene()
    for _ in range(20):
        scene.say(impossible(scene)[name])
    for node in scene.honest:
        assert scene.codes(node).count("engine.lie") == 1
        said = next(
            e.report for at, e in scene.effects if at == node and isinstance(e, LogReport) and e.report.code == "engine.lie"
        )
        assert "node3" in said.what
        assert said.remedy
        engine = scene.world.hosts[node].engine
        assert engine is not None
        assert dict(engine.status(0).counters)["lies"] == 20
    scene.unharmed()


@pytest.mark.slow
def test_sender_that_keeps_violating_the_protocol_is_logged_again_after_a_minute() -> None:
    scene = Scene()
    for wait_s, times in ((0, 1), (58, 1), (2, 2)):
        scene.world.run(wait_s * US_PER_S)
        for lie in impossible(scene).values():
            scene.say(lie)
        assert all(scene.codes(node).count("engine.lie") == times for node in scene.honest)


def test_member_cannot_forge_the_reachability_report_of_another_node() -> None:
    scene = Scene()
    for version in (1000, 1 << 31, 0xFFFF_FFFF):
        for other in (A, B):
            scene.say(
                Gossip(
                    (
                        ReachabilityRow(scene.life(other), version, ()),
                        ReachabilityRow(scene.life(C), 50, (scene.life(A), scene.life(B))),
                    )
                )
            )
        scene.world.run(300 * US_PER_MS)
    scene.unharmed()


@pytest.mark.thorough
def test_gossip_with_many_invented_boot_numbers_keeps_memory_and_packet_size_bounded() -> None:
    scene = Scene()
    me = scene.life(C)
    tracemalloc.start()
    before, _ = tracemalloc.get_traced_memory()
    for turn in range(60):
        # Each packet adds a chain of a hundred more invented incarnations.
        chain = [Incarnation(NodeId(1 + n % 2), 10_000 + turn * 100 + n) for n in range(101)]
        rows = {life: ReachabilityRow(life, turn + 1, (following,)) for life, following in pairwise(chain)}
        rows[me] = ReachabilityRow(me, 1000 + turn, (chain[0],))
        scene.say(Gossip(tuple(rows[life] for life in sorted(rows))))
        scene.world.run(10 * US_PER_MS)
    after, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert after - before < 8 << 20
    for node in scene.honest:
        engine = scene.world.hosts[node].engine
        assert engine is not None
        rows_known = engine._table.to_gossip_record().rows
        lives = {life for row in rows_known for life in (row.incarnation, *row.hears)}
        assert len(lives) <= REACHABILITY_ROWS_MAX
        engine.check()
    # The liar has claimed to hear no real node, so it is excluded.
    # The other nodes must stay together.
    scene.world.run(5 * US_PER_S)
    assert scene.world.checks.unsettled((A, B)) == ""


GIANTS: dict[str, Callable[[Scene], list[Record]]] = {
    "a thousand probes": lambda s: [Heartbeat(True, n, 0, 0, s.id, s.id, 0) for n in range(1000)],
    "ten thousand requests to send again": lambda s: [FetchSegments(s.id, 1, 1 << 60)] * 10_000,
    "ten thousand entries": lambda s: [OrderedSegment(ViewId(1, C), n, C, n, EntryKind.DATA, False, b"") for n in range(10_000)],
    "as many gossips as fit": lambda s: [Gossip(())] * (CONTROL_RECORDS_PER_PACKET_MAX + 1),
}


@pytest.mark.parametrize("name", sorted(GIANTS))
def test_packet_with_too_many_records_is_dropped_entirely(name: str) -> None:
    scene = Scene()
    packet = scene.packet(GIANTS[name](scene))
    assert len(packet) <= MESSAGE_BYTES_MAX
    begun_s = time.process_time()
    for node in scene.honest:
        scene.send(node, packet)
    assert time.process_time() - begun_s < 2
    for node in scene.honest:
        assert scene.codes(node) == ["engine.lie"]
        assert not [e for at, e in scene.effects if at == node and isinstance(e, SendDatagram) and len(e.data) > 1500]
    scene.unharmed()


def test_packet_limits_are_consistent_with_each_other() -> None:
    assert CONTROL_RECORDS_PER_PACKET_MAX < RECORDS_PER_PACKET_MAX
    assert NODES_MAX * 2 == REACHABILITY_ROWS_MAX
    assert VIEW_NUMBER_JUMP_MAX < ALWAYS_PLAUSIBLE_VIEW_NUMBER_MAX < VIEW_NUMBER_MAX


@pytest.mark.slow
def test_flood_of_authenticated_packets_is_rate_limited_logged_and_harmless() -> None:
    scene = Scene()
    packet = scene.packet([Heartbeat(False, 1, 0, 0, scene.id, scene.id, 0)])
    for _ in range(DATA_DATAGRAMS_PER_S_MAX + 2000):
        scene.send(B, packet)
    assert scene.codes(B).count("links.flood") == 1
    engine = scene.world.hosts[B].engine
    assert engine is not None
    assert dict(engine.status(0).counters)["flood"] >= 1900
    scene.world.run(2 * US_PER_S)  # The liar's real heartbeats are accepted again once the flood ends.
    scene.unharmed()


@pytest.mark.slow
def test_flood_of_fragments_uses_at_most_four_megabytes() -> None:
    scene = Scene()
    engine = scene.world.hosts[B].engine
    assert engine is not None
    liar = scene.world.hosts[C].engine
    assert liar is not None
    now_us = scene.world.hosts[C].to_host_time_us(scene.world.now_us)
    for number in range(40):
        cut = liar._links.send(now_us, B, number.to_bytes(4, "big") + bytes(300_000))
        for datagram in cut[:-1]:  # Omit the last fragment, so that the packet is never complete.
            scene.world.give(B, DatagramReceived(datagram.link, scene.world.address(C, 0), datagram.data))
    assert engine._links._peers[C].assembly.held_bytes <= 4 << 20
    assert dict(engine.status(0).counters)["incomplete"] > 0
    scene.unharmed()


def test_protocol_violation_by_the_coordinator_is_logged() -> None:
    scene = Scene(liar=A)
    scene.say(RecoverMissedMessages(ViewId(scene.id.seq + 1, A), scene.id, 1 << 40, A))
    assert all(scene.codes(node) == ["engine.lie"] for node in scene.honest)
    scene.unharmed()
