"""Tests of a simulated two-node cluster that uses a lock in Neutron as its third vote."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.engine.engine_contract import MembershipConfirmed, Quorum, QuorumChanged, View, ViewInstalled
from standfast.engine.engine_effects import EngineEffect, ToClient
from standfast.engine.quorum_settings import QuorumSettings
from standfast.openstack.neutron_api import LOCK_DEVICE_OWNER
from tests.sim.world.checked_engines import CheckedEngines
from tests.sim.world.engine_invariants import EngineInvariants
from tests.sim.world.neutron_vote import NeutronVote

A, B = NodeId(1), NodeId(2)


class LockVouches(EngineInvariants):
    """The usual invariants, except that the lock holder needs no member of the old view to vouch for it.

    The tests in this file cover that case themselves.
    """

    def _parted(self, node: NodeId, view: View, quorum: Quorum | None) -> int | None:
        return None


class WithDevice(CheckedEngines):
    """A simulated cluster whose engines have a quorum device."""

    def make_checks(self) -> EngineInvariants:
        return LockVouches(self)


class Pair:
    """Two simulated engines with a fake Neutron. Tracks the view size, quorum and lease end that each manager would see."""

    def __init__(self) -> None:
        self.world = WithDevice(7, 2, quorum=QuorumSettings(two_node=True, device_votes=1, device_keeps_note=True))
        self.neutron = self.world.device = NeutronVote(self.world, 7)
        self.neutron.delay_us = 20 * US_PER_MS
        self.quorate: dict[NodeId, list[tuple[int, bool]]] = {A: [], B: []}
        self.members: dict[NodeId, int] = {A: 0, B: 0}
        self.confirmation_us = dict.fromkeys((A, B), 0)
        self.reason = ""
        self.world.listeners.append(self.heard)
        for node in (A, B):
            self.world.start(node)
        self.world.run(2 * US_PER_S)

    def heard(self, _now_us: int, node: NodeId, effect: EngineEffect) -> None:
        now_us = self.world.now_us
        match effect:
            case ToClient(ViewInstalled(view, quorum)):
                self.members[node] = len(view.members)
                self.quorate[node].append((now_us, quorum.quorate))
                self.reason = quorum.reason
            case ToClient(QuorumChanged(quorum)):
                self.quorate[node].append((now_us, quorum.quorate))
                self.reason = quorum.reason
            case ToClient(MembershipConfirmed(until_us)) if self.quorate[node][-1][1]:  # A lease counts only with quorum.
                self.confirmation_us[node] = self.world.hosts[node].to_simulation_time_us(until_us)
            case _:
                pass

    @property
    def locks(self) -> list[str]:
        return [own for own, port in self.neutron.cloud.ports.items() if port["device_owner"] == LOCK_DEVICE_OWNER]

    def cut(self) -> None:
        self.world.network.cut(1, 2, 0)
        self.world.network.cut(2, 1, 0)

    def holds(self, node: NodeId) -> bool:
        """Return True if the node's manager may run resources, which needs quorum and an unexpired lease."""
        return self.quorate[node][-1][1] and self.confirmation_us[node] > self.world.now_us


@pytest.mark.slow
def test_connected_pair_keeps_quorum_while_neutron_is_unreachable() -> None:
    pair = Pair()
    pair.neutron.cuts = dict.fromkeys((A, B), True)
    pair.world.run(60 * US_PER_S)
    assert pair.holds(A)
    assert pair.holds(B)


def test_after_a_partition_one_node_keeps_quorum_without_a_gap_and_the_other_loses_it() -> None:
    pair = Pair()
    pair.cut()
    cut_us = pair.world.now_us
    held: dict[NodeId, list[bool]] = {A: [], B: []}
    for _ in range(500):
        pair.world.run(10 * US_PER_MS)
        for node in (A, B):
            held[node].append(pair.holds(node))
    winner = A if held[A][-1] else B
    loser = B if winner == A else A
    assert all(held[winner]), "who wins keeps what it has, without a gap"
    assert [seen for at_us, seen in pair.quorate[winner] if at_us > cut_us] == [True]
    lost_us, quorate = pair.quorate[loser][-1]
    assert not quorate
    assert lost_us - cut_us < 1_000 * US_PER_MS
    assert not any(held[loser][100:])


def test_neutron_lock_holder_gets_quorum_only_after_the_lease_of_its_peer_expires() -> None:
    pair = Pair()
    pair.neutron.cuts[A] = True
    pair.cut()
    until_us = 0
    while not (pair.members[B] == 1 and pair.quorate[B][-1][1]):
        pair.world.run(5 * US_PER_MS)
        until_us = max(until_us, pair.confirmation_us[A])
        assert pair.world.now_us < 20 * US_PER_S
    assert until_us <= pair.world.now_us
    pair.world.run(100 * US_PER_MS)
    assert not pair.holds(A)
    assert not pair.quorate[A][-1][1]


def test_partitioned_nodes_both_lose_quorum_if_neutron_does_not_answer() -> None:
    pair = Pair()
    pair.neutron.stop()
    pair.cut()
    pair.world.run(3 * US_PER_S)
    for node in (A, B):
        assert not pair.quorate[node][-1][1]
        assert pair.confirmation_us[node] <= pair.world.now_us
    assert "Neutron does not answer" in pair.reason
    pair.neutron.cuts[A] = True
    pair.neutron.start()
    pair.world.run(10 * US_PER_S)
    assert pair.holds(B), "an answer that comes late still counts"


@pytest.mark.parametrize("away_s", [5, 40])
def test_lone_node_keeps_quorum_during_a_neutron_outage_only_until_its_lock_expires(away_s: int) -> None:
    pair = Pair()
    pair.world.kill(B, power=True)
    pair.world.run(5 * US_PER_S)
    assert pair.holds(A)
    pair.neutron.cuts[A] = True
    pair.world.run(away_s * US_PER_S)
    assert pair.holds(A) == (away_s < 15)
    pair.neutron.cuts[A] = False
    pair.world.run(10 * US_PER_S)
    assert pair.holds(A)


def test_neutron_lock_is_released_after_a_partition_heals() -> None:
    pair = Pair()
    pair.cut()
    pair.world.run(10 * US_PER_S)
    assert len(pair.locks) == 1
    pair.world.network.heal()
    pair.world.run(3 * US_PER_S)
    assert pair.members == {A: 2, B: 2}
    assert pair.holds(A)
    assert pair.holds(B)
    assert not pair.locks


def test_survivor_gets_quorum_through_the_neutron_lock_about_two_seconds_after_a_crash() -> None:
    pair = Pair()
    died_us = pair.world.now_us
    pair.world.kill(B, power=True)
    pair.world.run(5 * US_PER_S)
    at_us, quorate = pair.quorate[A][-1]
    assert quorate
    assert at_us - died_us < 2_200 * US_PER_MS


def test_takeover_needs_three_calls_to_neutron() -> None:
    pair = Pair()
    pair.neutron.cloud.log.clear()
    pair.world.kill(B, power=True)
    while not pair.locks:
        pair.world.run(10 * US_PER_MS)
    pair.world.run(180 * US_PER_MS)
    pair.neutron.stop()
    assert [call.split()[0] for call in pair.neutron.cloud.log] == ["POST", "DELETE", "PUT"]
    pair.world.run(2 * US_PER_S)
    assert pair.holds(A)


def test_lock_that_is_deleted_by_hand_does_not_let_the_other_node_win_too() -> None:
    pair = Pair()
    pair.neutron.cuts[B] = True
    pair.cut()
    pair.world.run(4 * US_PER_S)
    assert pair.holds(A)
    pair.neutron.delete_ports(LOCK_DEVICE_OWNER)
    pair.neutron.cuts = {A: True, B: False}
    for _ in range(250):
        pair.world.run(100 * US_PER_MS)
        assert not (pair.holds(A) and pair.holds(B))
    assert pair.holds(B)
