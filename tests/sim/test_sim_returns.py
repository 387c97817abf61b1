"""Tests membership, fencing and service moves for hosts that rejoin and soon fail again."""

from __future__ import annotations

from itertools import pairwise

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from tests.repeats import repeats
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings

BEGIN = {"cut": "isolate 1", "freeze": "pause 1", "carrier": "carrier 1 off"}
END = {"cut": "rejoin 1", "freeze": "resume 1", "carrier": "carrier 1 on"}


class Play:
    """A settled cluster whose first node fails repeatedly. That node holds the address and is preferred for it."""

    def __init__(self, nodes: int, *, fencing: bool, delay: str = "") -> None:
        settings = ClusterSettings(
            nodes=nodes, two_node=nodes == 2, fencing=fencing, delay=delay, resources="vip+svc", has_silence_floor=True
        )
        self.world = world = CheckedCluster(1, settings)
        self.do = FaultCommands(world).do
        self.log: list[str] = []
        self.served: list[list[NodeId]] = []
        world.heard.append(self._heard)
        for node in world.hosts:
            world.boot(node)
        world.at(US_PER_S, world.people.configure)
        world.run(4 * US_PER_S)
        self.do("move 1 1")
        world.run(2 * US_PER_S)
        assert world.invariants.counts.holders == [1]
        self.log.clear()

    def _heard(self, _now_us: int, _node: NodeId, text: str) -> None:
        self.log.append(text)
        if text.startswith("address: "):
            self.served.append(list(self.world.invariants.counts.holders))

    def lose(self, kind: str, off_ms: int) -> None:
        self.do(BEGIN[kind])
        self.world.run(off_ms * US_PER_MS)
        self.do(END[kind])

    def back_after_ms(self) -> int:
        """Run until all nodes are in one view, and return the milliseconds that this took."""
        begun_us = self.world.now_us
        while not self._is_whole():
            self.world.run(50 * US_PER_MS)
            assert self.world.now_us < begun_us + 30 * US_PER_S, "never"
        return (self.world.now_us - begun_us) // US_PER_MS

    def _is_whole(self) -> bool:
        lives = [self.world.checks.lives.get(node) for node in self.world.hosts]
        return all(life is not None and life.view is not None and len(life.view.members) == len(lives) for life in lives)


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "off_ms"), repeats([("freeze", 3_000), ("cut", 1_500), ("carrier", 1_500)], quick=1))
@pytest.mark.parametrize("delay", repeats(["base", ""], quick=1))
def test_host_is_not_fenced_for_repeated_brief_outages(kind: str, off_ms: int, delay: str) -> None:
    play = Play(2, fencing=True, delay=delay)
    took_ms = []
    for _ in range(5):
        play.lose(kind, off_ms)
        took_ms.append(play.back_after_ms())
        play.world.run(3 * US_PER_S)
    assert play.world.switch.fenced == {}
    assert max(took_ms) <= 3_000, took_ms
    assert play.world.invariants.counts.holders == [1], "nobody took what was never free"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "fencing"), repeats([("carrier", True), ("carrier", False), ("freeze", False), ("freeze", True)], quick=1)
)
def test_flapping_link_moves_a_service_at_most_once(kind: str, fencing: bool) -> None:
    play = Play(3, fencing=fencing)
    for _ in range(16):
        play.lose(kind, 2_000)
        play.world.run(3 * US_PER_S)
    held = [holders for holders in play.served if holders]
    moves = [b for a, b in pairwise(held) if a != b]
    assert len(moves) <= 1, held
    assert play.world.switch.fenced == {}
    minutes = 16 * 5 / 60
    lines = [line for line in play.log if not line.startswith(("!", "address"))]
    assert len(lines) / len(play.world.hosts) / minutes <= 60, "\n".join(lines)


@pytest.mark.slow
def test_service_fails_back_after_the_failback_delay_or_immediately_on_a_manual_move() -> None:
    play = Play(3, fencing=False)
    play.lose("carrier", 2_000)
    play.world.run(50 * US_PER_S)
    assert play.world.invariants.counts.holders != [1]
    play.world.run(15 * US_PER_S)
    assert play.world.invariants.counts.holders == [1]
    play.lose("carrier", 2_000)
    play.world.run(5 * US_PER_S)
    assert play.world.invariants.counts.holders != [1]
    play.do("clear 2")
    play.do("move 2 1")
    play.world.run(2 * US_PER_S)
    assert play.world.invariants.counts.holders == [1]


@pytest.mark.slow
def test_rejoined_host_takes_over_despite_its_failback_delay_if_no_other_host_is_left() -> None:
    play = Play(2, fencing=False)
    play.lose("carrier", 2_000)
    play.world.run(5 * US_PER_S)
    assert play.world.invariants.counts.holders == [2]
    play.do("power 2")
    play.world.run(3 * US_PER_S)
    assert play.world.invariants.counts.holders == [1]


@pytest.mark.slow
@pytest.mark.parametrize("lost", [1, 2])
def test_host_that_lost_carrier_is_fenced_by_the_healthy_host(lost: int) -> None:
    play = Play(2, fencing=True)
    play.do(f"carrier {lost} off")
    play.world.run(10 * US_PER_S)
    assert play.world.switch.fenced == {lost: 1}
    assert play.world.invariants.counts.holders == [3 - lost]


@pytest.mark.slow
def test_two_hosts_that_both_lose_carrier_rejoin_without_fencing() -> None:
    play = Play(2, fencing=True)
    play.do("carrier 1 off")
    play.do("carrier 2 off")
    play.world.run(60 * US_PER_S)
    play.do("carrier 1 on 15000")
    play.do("carrier 2 on 15000")
    play.world.run(16 * US_PER_S)
    assert play.back_after_ms() <= 1_000
    assert play.world.switch.fenced == {}
    play.world.run(2 * US_PER_S)
    assert play.world.invariants.counts.holders == [1]


@pytest.mark.slow
def test_client_gets_an_answer_even_if_its_host_is_isolated_and_frozen_mid_command() -> None:
    """The other nodes may already have applied the change. The returning host then resends it, which has no effect."""
    play = Play(3, fencing=False)
    play.do("network delay_us=5000 jitter_us=50 loss=0 duplication=0 corruption=0 lan_loss=0")
    for after_us in range(1_000, 22_000, 2_000):
        play.do("mark 2")
        play.world.run(after_us)
        play.do("isolate 2")
        play.do("freeze 2")
        play.world.run(2 * US_PER_S)
        play.do("rejoin 2")
        play.do("thaw 2")
        play.world.run(4 * US_PER_S)
        assert play.world.machines[NodeId(2)].unanswered == 0, f"it was lost {after_us} us after the command"


@pytest.mark.slow
def test_host_shuts_down_when_asked_to_stop_while_rejoining() -> None:
    """The membership changes at that moment, so some messages in flight are stale."""
    play = Play(3, fencing=False)
    play.do("network delay_us=20000 jitter_us=50 loss=0 duplication=0 corruption=0 lan_loss=0")
    for after_ms in range(20, 420, 40):
        play.do("isolate 1")
        play.world.run(1_500 * US_PER_MS)
        play.do("rejoin 1")
        play.world.run(after_ms * US_PER_MS)
        play.do("stop 1")
        play.world.run(5 * US_PER_S)
        assert play.world.machines[NodeId(1)].node is None, f"asked {after_ms} ms after its cable was in again"
        play.do("start 1")
        play.world.run(3 * US_PER_S)
