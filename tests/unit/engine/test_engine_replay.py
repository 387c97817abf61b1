"""Tests of replay attacks: datagrams are resent at any age, after restarts and key rotations, and from other addresses.

Two simulated engines talk, and every datagram that arrives is recorded. The attacker then sends each one to its receiver
again. This must not change the receiver's view, quorum or sessions.

The only permitted reply is a challenge to a greeting that the receiver has not seen since it started. Such a greeting cannot
be told from a new one. Every rejection is counted. The log names the source once a minute for each kind of rejection.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

import pytest

from standfast.base.effects import SetTimer
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport
from standfast.engine.embedded.embedded_engine import Engine
from standfast.engine.embedded.links.encryption import AuthKey, KeyRing, LinkDatagramKind
from standfast.engine.embedded.links.rejected_datagrams import RejectReason
from standfast.engine.engine_effects import DatagramReceived, EngineEffect, SendDatagram
from standfast.sim.simulated_engine import EngineHost
from tests.repeats import repeats
from tests.sim.world.checked_engines import CheckedEngines

A, B = NodeId(1), NodeId(2)
OLD_AGE_US = 11 * US_PER_S
"""An age at which a datagram can no longer be merely delayed, so that its rejection is logged."""


@dataclass(frozen=True)
class Recorded:
    """A recorded datagram, with its receiver, link and source address."""

    receiver: NodeId
    link: int
    source: tuple[str, int]
    data: bytes


class Tapped(CheckedEngines):
    """A simulated pair of engines with an eavesdropper, who records every datagram that arrives."""

    def __init__(self) -> None:
        self.tape: list[Recorded] = []
        super().__init__(3, 2, links=2)
        for node in self.hosts:
            self.start(node)
        self.run(US_PER_S)
        for number in range(30):
            self.broadcast(A, b"1/1/%d" % number)
            self.broadcast(B, b"2/1/%d" % number)
            self.run(20 * US_PER_MS)
        self.broadcast(B, b"2/1/1001/" + bytes(20_000))
        self.run(US_PER_S)

    def deliver_datagram(
        self, source: EngineHost, target: EngineHost, link: int, source_address: tuple[str, int], data: bytes
    ) -> None:
        self.tape.append(Recorded(target.id, link, source_address, data))
        super().deliver_datagram(source, target, link, source_address, data)

    def engine(self, node: NodeId) -> Engine:
        engine = self.hosts[node].engine
        assert engine is not None
        return engine

    def restart(self, *nodes: NodeId) -> None:
        for node in nodes:
            self.kill(node, power=True)
        self.run(3 * US_PER_S)
        for node in nodes:
            self.start(node)
        self.run(3 * US_PER_S)

    def rotate(self, *nodes: NodeId, keys: KeyRing) -> None:
        for node in nodes:
            self.engine(node)._links.rotate_keys(keys)
            self.run(200 * US_PER_MS)

    def inject(self, recorded: Recorded, source: tuple[str, int] | None = None) -> tuple[EngineEffect, ...]:
        """Replay one recorded datagram, and return the effects that it causes, except timers."""
        host = self.hosts[recorded.receiver]
        now_us = host.to_host_time_us(self.now_us)
        assert now_us < host.timer_us, "something is due: the world has to run first"
        event = DatagramReceived(recorded.link, source or recorded.source, recorded.data)
        effects = self.engine(recorded.receiver).step(now_us, event)
        return tuple(effect for effect in effects if not isinstance(effect, SetTimer))


def state(world: CheckedEngines) -> dict[NodeId, object]:
    """Return the state that a replay must not change: views, quorum, peer liveness, sessions and ordered messages."""
    found: dict[NodeId, object] = {}
    for node, host in world.hosts.items():
        engine = host.engine
        assert engine is not None
        status = engine.status(0)
        peer = B if node == A else A
        found[node] = (
            status.view,
            status.quorum,
            status.peers,
            engine._links.session(peer),
            engine._links.health(peer),
            engine._detector.peers[peer].heard_us,
            engine._ordering.held,
            engine._table.digest,
        )
    return found


def counted(world: CheckedEngines) -> Counter[str]:
    total: Counter[str] = Counter()
    for host in world.hosts.values():
        assert host.engine is not None
        total.update(dict(host.engine.status(0).counters))
    return total


def replayed(world: Tapped, tape: list[Recorded], source: tuple[str, int] | None = None) -> tuple[Counter[str], list[str], int]:
    """Replay the whole tape at one instant, and assert that it causes nothing except log entries and challenges.

    Return the increase of each counter, the logged codes, and the number of challenges.
    """
    before, counts = state(world), counted(world)
    codes: list[str] = []
    challenges = 0
    world.run(1)
    for recorded in tape:
        for effect in world.inject(recorded, source):
            if isinstance(effect, LogReport):
                codes.append(effect.report.code)
                assert recorded.source[0] in effect.report.what or source is not None
            else:
                assert isinstance(effect, SendDatagram), effect
                assert recorded.data[3] == LinkDatagramKind.HELLO, "only a greeting may be answered"
                assert effect.data[3] == LinkDatagramKind.CHALLENGE, "and by a challenge only"
                challenges += 1
    for host in world.hosts.values():
        assert host.engine is not None
        host.engine.check()
    assert state(world) == before
    return counted(world) - counts, codes, challenges


def is_settled(world: Tapped) -> bool:
    world.run(3 * US_PER_S)
    return world.checks.unsettled((A, B)) == ""


@pytest.mark.parametrize("age_us", repeats([0, US_PER_S, OLD_AGE_US, 600 * US_PER_S], quick=2))
def test_datagrams_replayed_in_the_same_session_are_rejected_at_any_age(age_us: int) -> None:
    world = Tapped()
    tape = list(world.tape)
    assert {recorded.data[3] for recorded in tape} == set(LinkDatagramKind)
    world.run(age_us)
    counts, codes, challenges = replayed(world, tape)
    assert challenges == 0
    assert counts == {RejectReason.REPLAYED: len(tape)}
    assert codes == ["links.replayed"] * 4, "two nodes, two addresses of the other; once each"
    assert is_settled(world)


@pytest.mark.parametrize("restarted", [(A,), (B,), (A, B)], ids=["one", "the other", "both"])
def test_datagrams_replayed_after_a_restart_are_rejected(restarted: tuple[NodeId, ...]) -> None:
    world = Tapped()
    tape = list(world.tape)
    world.restart(*restarted)
    world.run(OLD_AGE_US)
    for _ in range(2):
        counts, codes, challenges = replayed(world, tape)
        # A restarted node cannot recognize an old greeting, so it replies with a challenge.
        # The attacker cannot answer that challenge.
        greetings = [r for r in tape if r.data[3] == LinkDatagramKind.HELLO and r.receiver in restarted]
        assert challenges <= len(greetings)
        assert counts.total() == len(tape) - challenges
        assert set(counts) <= {RejectReason.OUTLIVED, RejectReason.REPLAYED}
        assert set(codes) <= {"links.outlived", "links.replayed"}
    assert is_settled(world)


def test_datagrams_replayed_to_a_lone_restarted_node_create_no_session() -> None:
    """This is the worst case, because the node has no current session and is waiting for its peer."""
    world = Tapped()
    tape = [recorded for recorded in world.tape if recorded.receiver == A]
    world.kill(B, power=True)
    world.kill(A, power=True)
    world.run(3 * US_PER_S)
    world.start(A)
    world.run(OLD_AGE_US)
    engine = world.engine(A)
    for turn in range(3):
        before = (engine.status(0).view, engine.status(0).peers)
        for recorded in tape:
            effects = world.inject(recorded)
            assert all(isinstance(effect, LogReport | SendDatagram) for effect in effects)
            assert recorded.data[3] == LinkDatagramKind.HELLO or not [e for e in effects if isinstance(e, SendDatagram)]
        assert (engine.status(0).view, engine.status(0).peers) == before
        assert engine._links.session(B) is None
        assert dict(engine.status(0).counters)[RejectReason.STALE if turn == 0 else RejectReason.OUTLIVED] > 0
        world.run(OLD_AGE_US)
    world.start(B)
    assert is_settled(world)


@pytest.mark.thorough
def test_datagrams_replayed_during_and_after_a_key_rotation_are_rejected() -> None:
    world = Tapped()
    old, new = world._key.send, AuthKey(bytes(range(128)))
    tapes = [list(world.tape)]
    for keys in (KeyRing(old, new), KeyRing(new, old), KeyRing(new)):
        world.rotate(A, B, keys=keys)
        for tape in tapes:
            counts, _, challenges = replayed(world, tape)
            assert challenges == 0
            assert counts.total() == len(tape)
            assert set(counts) <= {RejectReason.REPLAYED, RejectReason.STALE, RejectReason.OUTLIVED, RejectReason.OTHER_KEY}
        world.tape.clear()
        world.run(2 * US_PER_S)
        tapes.append(list(world.tape))
    world.run(600 * US_PER_S)
    # Bring the old key back, as an administrator might after a mistake.
    # Datagrams that were recorded under that key must still be rejected.
    for keys in (KeyRing(new, old), KeyRing(old, new)):
        world.rotate(A, B, keys=keys)
        for tape in tapes:
            counts, _, challenges = replayed(world, tape)
            assert challenges == 0
            assert counts.total() == len(tape)
    assert world.checks.unsettled((A, B)) == ""
    assert world.engine(A)._membership.view.seq == 1, "no view change in all that time"


def test_datagrams_replayed_from_another_address_are_rejected() -> None:
    world = Tapped()
    counts, codes, challenges = replayed(world, list(world.tape), source=("192.0.2.7", 5405))
    assert challenges == 0
    assert counts == {RejectReason.UNKNOWN_SOURCE: len(world.tape)}
    assert codes == ["links.unknown-source"] * 2
    assert is_settled(world)


@pytest.mark.slow
def test_delayed_datagram_is_accepted_once_and_only_within_the_replay_window() -> None:
    """A datagram that has never arrived before is merely late, so it is accepted while it is within the window."""
    world = Tapped()
    host = world.hosts[B]
    links = world.engine(A)._links
    held = links.send(world.hosts[A].to_host_time_us(world.now_us), B, bytes(9))
    recorded = [Recorded(B, datagram.link, world.address(A, datagram.link), datagram.data) for datagram in held]
    counts, _, _ = replayed_once(world, recorded)
    assert counts["malformed-packets"] == len(recorded), "it was opened"
    counts, _, _ = replayed_once(world, recorded)
    assert counts == {RejectReason.REPLAYED: len(recorded)}
    late = links.send(world.hosts[A].to_host_time_us(world.now_us), B, bytes(9))
    world.run(120 * US_PER_S)
    counts, _, _ = replayed_once(world, [Recorded(B, d.link, world.address(A, d.link), d.data) for d in late])
    assert counts == {RejectReason.REPLAYED: len(late)}
    assert host.engine is not None


def replayed_once(world: Tapped, tape: list[Recorded]) -> tuple[Counter[str], list[str], int]:
    counts = counted(world)
    world.run(1)
    for recorded in tape:
        world.inject(recorded)
    return counted(world) - counts, [], 0
