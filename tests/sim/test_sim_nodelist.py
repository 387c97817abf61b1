"""Tests adding, removing, replacing and readdressing nodes in a running cluster without disturbing the others."""

from __future__ import annotations

import itertools
from contextlib import suppress

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import Refused
from standfast.engine.engine_effects import (
    EngineEffect,
    OperatorCommand,
    PeerConfFilesRequested,
    ReloadEnded,
)
from standfast.engine.quorum_settings import QuorumSettings
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import NetworkConditions
from tests.repeats import repeats
from tests.sim.nodelist_rig import Listing, listed_in

NOISY = NetworkConditions(delay_us=300, jitter_us=4_000, loss=20)


@pytest.mark.slow
@pytest.mark.parametrize("conditions", repeats([NOISY, None], quick=1))
def test_growing_and_shrinking_the_nodelist_never_loses_quorum(conditions: NetworkConditions | None) -> None:
    world = Listing(1, 1, conditions=conditions)
    for at, listed in ((1, (1, 2)), (2, (1, 2, 3)), (3, (1, 2, 3, 4)), (1, (1, 2, 3, 4, 5))):
        world.load(*listed[:-1])
        world.change(at, *listed)
        world.run(US_PER_S)
        assert world.views == []
        assert all(ended.is_applied and ended.is_relisted for _, ended in world.ended)
        assert len(world.ended) == len(listed) - 1
        world.join(listed[-1])
        world.run(2 * US_PER_S)
        assert [world.members(node) for node in listed] == [listed] * len(listed)
        assert world.checks.unsettled(map(NodeId, listed)) == ""
        assert world.quorum(at).expected_votes == len(listed)
        assert ("2Node" in world.quorum(at).flags) == (len(listed) == 2)
        assert all(all(said) for node, said in world.quorate.items() if node != listed[-1])
        world.forget()
    for gone, listed in ((1, (2, 3, 4, 5)), (4, (2, 3, 5)), (2, (3, 5))):
        world.load(*listed)
        world.leave(NodeId(gone))
        world.run(US_PER_S)
        world.views.clear()
        world.change(listed[0], *listed)
        world.run(2 * US_PER_S)
        assert world.views == []
        assert [world.members(node) for node in listed] == [listed] * len(listed)
        assert world.quorum(3).expected_votes == len(listed)
        assert all(all(said) for node, said in world.quorate.items() if node in listed)
    assert "2Node" in world.quorum(5).flags
    world.kill(NodeId(5), power=True)
    world.run(2 * US_PER_S)
    assert world.quorum(3).quorate


def test_removed_node_restarting_with_its_old_file_cannot_rejoin() -> None:
    world = Listing(2, 1, 2, 3)
    world.leave(NodeId(3))
    world.run(US_PER_S)
    world.change(1, 1, 2)
    world.run(US_PER_S)
    world.forget()
    world.start(NodeId(3))
    world.run(5 * US_PER_S)
    assert world.members(1) == world.members(2) == (1, 2)
    assert not world.quorum(3).quorate
    assert set(world.views) == {NodeId(3)}


@pytest.mark.parametrize(
    ("listed", "why"),
    [
        ((1, 2, 3, 4, 5), "more than one node is added, removed or replaced"),
        ((1, 2), "node3 is running: stop it first"),
    ],
)
def test_nodelist_change_that_cannot_be_applied_live_is_rejected_with_the_reason(listed: tuple[int, ...], why: str) -> None:
    world = Listing(3, 1, 2, 3)
    with pytest.raises(Refused, match=why):
        world.change(1, *listed)
    world.run(US_PER_S)
    assert world.ended == []


def test_adding_a_node_is_rejected_while_one_of_two_nodes_is_down() -> None:
    world = Listing(4, 1, 2)
    world.kill(NodeId(2))
    world.run(US_PER_S)
    with pytest.raises(Refused, match="node2 might keep using the old list: start it, or remove it"):
        world.change(1, 1, 2, 3)
    world.change(1, 1)
    world.run(US_PER_S)
    assert world.quorum(1).expected_votes == 1


def test_adding_a_node_is_rejected_if_the_online_nodes_would_lose_quorum() -> None:
    world = Listing(4, 1, 2, 3)
    world.kill(NodeId(2))
    world.run(US_PER_S)
    with pytest.raises(Refused, match=r"would lose its quorum.*start the offline nodes first, or remove them"):
        world.change(1, 1, 2, 3, 4)
    world.change(1, 1, 3)
    world.run(US_PER_S)
    assert world.quorum(3).expected_votes == 2


@pytest.mark.parametrize("rebooted", [1, 2])
def test_node_that_boots_with_a_refused_nodelist_needs_a_reload_only_once_the_new_node_runs(rebooted: int) -> None:
    world = Listing(4, 1, 2, 3)
    world.kill(NodeId(3), power=True)
    world.run(US_PER_S)
    with pytest.raises(Refused, match="crm cluster remove node3"):
        world.change(1, 1, 2, 3, 4, is_by_hand=True)
    world.leave(NodeId(rebooted))
    world.run(US_PER_S)
    world.join(rebooted)
    world.run(2 * US_PER_S)
    assert (world.members(rebooted), world.quorum(rebooted).quorate, world.needing_a_reload()) == ((1, 2), False, [])

    world.join(4)
    world.run(2 * US_PER_S)
    assert world.needing_a_reload() == [rebooted]
    world.change(rebooted, 1, 2, 3, 4, is_by_hand=True)
    world.run(3 * US_PER_S)
    assert [(world.members(node), world.quorum(node).quorate) for node in (1, 2, 4)] == [((1, 2, 4), True)] * 3
    assert world.needing_a_reload() == []


@pytest.mark.parametrize(("count", "left"), [(3, (1,)), (5, (2, 4))])
def test_survivors_regain_quorum_when_the_lost_nodes_are_removed(count: int, left: tuple[int, ...]) -> None:
    world = Listing(4, *range(1, count + 1))
    lost = [node for node in range(1, count + 1) if node not in left]
    for node in lost:
        world.kill(NodeId(node), power=True)
    world.run(2 * US_PER_S)
    assert not world.quorum(left[0]).quorate
    listed = list(range(1, count + 1))
    listed.remove(lost[0])
    with pytest.raises(Refused, match=f"if all the others are lost, corosync-quorumtool -e {len(left)}"):
        world.change(left[0], *listed)
    world.give(NodeId(left[0]), OperatorCommand("expected_votes", NodeId(0), len(left)))
    world.run(US_PER_S)
    for node in lost[1:]:
        world.change(left[0], *listed)
        world.run(US_PER_S)
        assert all(world.quorum(each).quorate for each in left)
        listed.remove(node)
    world.change(left[0], *listed)
    world.run(US_PER_S)
    assert tuple(listed) == left
    assert [world.quorum(node).expected_votes for node in left] == [len(left)] * len(left)
    assert all(world.quorum(node).quorate for node in left)


@pytest.mark.slow
@pytest.mark.parametrize("away", [1, 4])
@pytest.mark.parametrize("conditions", [None, NOISY])
def test_node_that_missed_a_nodelist_change_gets_the_new_corosync_conf_and_rejoins(
    away: int, conditions: NetworkConditions | None
) -> None:
    world = Listing(11, 1, 2, 3, 4, conditions=conditions)
    world.kill(NodeId(away), power=True)
    world.run(2 * US_PER_S)
    world.change(2, 1, 2, 3, 4, 5)
    world.run(US_PER_S)
    world.join(5)
    world.run(US_PER_S)
    world.forget()
    world.start(NodeId(away))
    world.run(US_PER_S)
    assert world.caught == [away]
    assert [world.members(node) for node in (1, 2, 3, 4, 5)] == [(1, 2, 3, 4, 5)] * 5
    assert sorted(world.views) == [1, 2, 3, 4, 5], "one view for each: the old file is in none"
    assert all(all(said) for said in world.quorate.values())


@pytest.mark.slow
def test_nodes_with_an_outdated_corosync_conf_get_the_new_one_when_they_rejoin() -> None:
    world = Listing(12, 1, 2, 3, 4, 5)
    for node in (4, 5):
        world.kill(NodeId(node), power=True)
    world.run(2 * US_PER_S)
    world.comment = "another token"
    world.change(1, 1, 2, 3, 4, 5)
    world.run(US_PER_S)
    for one, other in itertools.product((1, 2, 3), (4, 5)):
        world.network.cut(NodeId(one), NodeId(other), 0)
        world.network.cut(NodeId(other), NodeId(one), 0)
    world.start(NodeId(4))
    world.start(NodeId(5))
    world.run(5 * US_PER_S)
    assert not world.quorum(4).quorate
    assert world.caught == []
    world.forget()
    world.network.heal()
    world.run(2 * US_PER_S)
    assert sorted(world.caught) == [4, 5]
    assert world.members(1) == world.members(5) == (1, 2, 3, 4, 5)
    assert all(all(world.quorate[NodeId(node)]) for node in (1, 2, 3))


def test_different_config_changes_in_two_partitions_converge_after_the_merge() -> None:
    world = Listing(13, 1, 2)
    world.network.cut(NodeId(1), NodeId(2), 0)
    world.network.cut(NodeId(2), NodeId(1), 0)
    world.run(2 * US_PER_S)
    for node in (1, 2):
        world.comment = f"typed on {node}"
        world.change(node, 1, 2)
        world.run(US_PER_S)
    world.network.heal()
    world.run(5 * US_PER_S)
    assert len(world.caught) == 1
    assert world.files[NodeId(1)] == world.files[NodeId(2)] != "1,2#"
    assert world.members(1) == world.members(2) == (1, 2)


def test_config_change_made_in_a_minority_partition_is_undone_when_the_partition_heals() -> None:
    world = Listing(16, 1, 2, 3)
    for node in (1, 2):
        world.network.cut(NodeId(node), NodeId(3), 0)
        world.network.cut(NodeId(3), NodeId(node), 0)
    world.run(2 * US_PER_S)
    world.comment = "typed alone"
    world.change(3, 1, 2, 3)
    world.run(US_PER_S)
    world.network.heal()
    world.run(5 * US_PER_S)
    assert world.caught == [3]
    assert world.files[NodeId(3)] == "1,2,3#"
    assert world.members(1) == (1, 2, 3)


def test_config_change_made_without_quorum_reaches_the_second_node_when_it_starts() -> None:
    """This happens with no-quorum-policy=ignore and without two_node."""
    world = Listing(19, 1, 2)
    world.rules = lambda _: QuorumSettings()  # type: ignore[method-assign, assignment]
    world.kill(NodeId(2))
    world.kill(NodeId(1))
    world.start(NodeId(1))
    world.run(2 * US_PER_S)
    assert not world.quorum(1).quorate
    world.comment = "another token"
    world.change(1, 1, 2)
    world.run(US_PER_S)
    world.start(NodeId(2))
    world.run(2 * US_PER_S)
    assert world.caught == [2]
    assert world.files[NodeId(2)] == "1,2#another token"
    assert world.members(1) == (1, 2)


def test_node_restarted_while_a_config_change_is_unconfirmed_gets_it_once_confirmed() -> None:
    world = Listing(14, 1, 2, 3)
    world.comment = "on trial"
    world.change(1, 1, 2, 3, confirm_s=20)
    world.run(US_PER_S)
    world.kill(NodeId(3))
    world.files[NodeId(3)] = "1,2,3#"  # Roll back as recover_interrupted_change does.
    world.run(2 * US_PER_S)
    world.start(NodeId(3))
    world.run(2 * US_PER_S)
    assert world.members(1) == (1, 2, 3)
    assert world.caught == []
    world.give(NodeId(2), OperatorCommand("confirm", NodeId(0), 0))
    world.run(2 * US_PER_S)
    assert world.caught == [3]
    assert world.files[NodeId(3)] == "1,2,3#on trial"
    assert world.members(1) == world.members(3) == (1, 2, 3)


def test_config_change_with_a_confirmation_timeout_is_rejected_while_a_node_is_offline() -> None:
    world = Listing(15, 1, 2, 3)
    world.kill(NodeId(3))
    world.run(2 * US_PER_S)
    with pytest.raises(Refused, match="it could not be confirmed, because that requires all nodes, and node3 is offline"):
        world.change(1, 1, 2, 3, confirm_s=10)


def test_adding_a_second_node_is_rejected_if_the_first_would_lose_quorum() -> None:
    world = Listing(5, 1)
    world.rules = lambda _: QuorumSettings()  # type: ignore[method-assign, assignment]
    with pytest.raises(Refused, match="would lose its quorum"):
        world.change(1, 1, 2)


def test_half_of_the_nodes_can_remove_a_stale_entry_by_following_the_refusal() -> None:
    world = Listing(4, 1, 2, 3, 4)
    for node in (3, 4):
        world.kill(NodeId(node), power=True)
    world.run(2 * US_PER_S)
    world.change(1, 1, 2, 3, is_by_hand=True)
    world.run(US_PER_S)
    assert not world.quorum(1).quorate
    assert world.ended[0][1].obstacle.endswith("if all the others are lost, corosync-quorumtool -e 2")
    world.give(NodeId(1), OperatorCommand("expected_votes", NodeId(0), 2))
    world.run(US_PER_S)
    world.change(1, 1, 2, 3, is_by_hand=True)
    world.run(US_PER_S)
    assert world.ended[-1][1].is_relisted
    assert world.quorum(1).quorate


def test_hand_edited_nodelist_is_applied_live_only_if_it_differs_by_one_node() -> None:
    world = Listing(6, 1, 2)
    world.change(1, 1, 2, 3, is_by_hand=True)
    world.run(US_PER_S)
    assert [(ended.is_applied, ended.is_relisted) for _, ended in world.ended] == [(True, True)] * 2
    world.forget()
    world.change(1, 1, 2, 4, 5, is_by_hand=True)
    world.run(US_PER_S)
    assert [(ended.is_applied, ended.is_relisted) for _, ended in world.ended] == [(True, False)] * 2
    assert world.ended[0][1].obstacle.startswith("more than one node is added, removed or replaced: ")
    assert world.quorum(1).expected_votes == 3


@pytest.mark.slow
@pytest.mark.parametrize("dies", repeats([1, 2, 3], quick=1))
def test_nodelist_change_is_atomic_when_a_node_crashes_at_any_moment(dies: int) -> None:
    seen = set()
    for moment in range(0, 9_000, 450):
        world = Listing(7, 1, 2, 3, conditions=NetworkConditions(delay_us=400, jitter_us=900))
        world.change(1, 1, 2, 3, 4)
        world.run(moment)
        world.kill(NodeId(dies), power=True)
        world.run(4 * US_PER_S)
        expected = {world.quorum(node).expected_votes for node in (1, 2, 3) if node != dies}
        assert len(expected) == 1, (moment, expected)
        seen |= expected
        assert all(world.quorum(node).quorate == (3 in expected) for node in (1, 2, 3) if node != dies)
    assert seen == {3, 4}


@pytest.mark.slow
def test_changing_the_address_of_a_node_causes_no_view_change() -> None:
    world = Listing(8, 1, 2, 3, conditions=NOISY)
    world.move(2, "10.9.0.2", leads_to=2)
    world.change(3, 1, 2, 3)
    world.load(1, 2, 3)
    world.run(20 * US_PER_S)
    assert world.views == []
    assert len(world.ended) == 3
    engine = world.hosts[NodeId(1)].engine
    assert engine is not None
    assert engine.status(world.now_us).peers[1].links == (("10.9.0.2", True),)


def test_packets_from_a_host_that_was_replaced_in_the_nodelist_are_rejected() -> None:
    world = Listing(18, 1, 2, 3)
    world.kill(NodeId(3), power=True)
    world.run(2 * US_PER_S)
    world.move(3, "10.9.0.3", leads_to=4)
    world.change(1, 1, 2, 3)
    world.run(US_PER_S)
    del world.moved[NodeId(3)]
    world._sources[NodeId(3), 0] = world.address(NodeId(3), 0)
    world.start(NodeId(3))
    world.run(2 * US_PER_S)
    assert world.members(1) == (1, 2)
    engine = world.hosts[NodeId(1)].engine
    assert engine is not None
    assert dict(engine.status(world.now_us).counters)["unknown-source"] > 0


@pytest.mark.slow
@pytest.mark.parametrize("is_wrong", [True, False])
def test_unconfirmed_address_change_is_rolled_back(is_wrong: bool) -> None:
    world = Listing(9, 1, 2, 3)
    world.move(2, "10.9.0.2", leads_to=5 if is_wrong else 2)
    world.change(1, 1, 2, 3, confirm_s=10)
    world.run(8 * US_PER_S)
    assert (world.members(1) == (1, 3)) == is_wrong
    with pytest.raises(Refused, match=r"is waiting for confirmation"):
        world.change(1, 1, 2, 3)
    if is_wrong:
        with pytest.raises(Refused, match="node2 cannot be reached since the change"):
            world.give(NodeId(1), OperatorCommand("confirm", NodeId(0), 0))
    else:
        world.give(NodeId(1), OperatorCommand("confirm", NodeId(0), 0))
    world.run(8 * US_PER_S)
    # If node 2 has become unreachable, it never learns that all nodes have agreed, so it keeps its old file.
    assert world.kept == [not is_wrong] * (2 if is_wrong else 3)
    assert world.members(1) == world.members(2) == (1, 2, 3)
    with pytest.raises(Refused, match="no change is waiting for confirmation"):
        world.give(NodeId(1), OperatorCommand("confirm", NodeId(0), 0))


def test_adding_a_node_with_a_confirmation_timeout_is_rejected() -> None:
    world = Listing(10, 1, 2)
    with pytest.raises(Refused, match="cannot add or remove a node"):
        world.change(1, 1, 2, 3, confirm_s=10)


def test_node_can_fetch_the_corosync_conf_of_each_peer() -> None:
    world = Listing(17, 1, 2, 3)
    world.files[NodeId(3)] = "1,2,3#edited by hand"
    world.give(NodeId(1), PeerConfFilesRequested(1, (NodeId(2), NodeId(3))))
    world.run(US_PER_S // 10)
    assert world.shown == {2: "1,2,3#", 3: "1,2,3#edited by hand"}


class Restless(Listing):
    """A cluster whose nodelist changes at random, while hosts crash, restart and are partitioned."""

    def __init__(self, seed: int) -> None:
        self.chance = SeededRandom(seed, "restless")
        jitter_us = self.chance.choice((100, 3_000, 20_000))
        self.newest: tuple[NodeId, ...] = tuple(map(NodeId, range(1, self.chance.choice((2, 4)) + 1)))
        self.newest_file = ""
        super().__init__(seed, *self.newest, conditions=NetworkConditions(300, jitter_us, self.chance.choice((0, 20, 100))))

    def _listen(self, now_us: int, node: NodeId, effect: EngineEffect) -> None:
        super()._listen(now_us, node, effect)
        if isinstance(effect, ReloadEnded) and effect.is_applied:
            self.newest, self.newest_file = listed_in(self.files[node]), self.files[node]

    def revive(self, node: NodeId) -> None:
        """Restart the node with its own file, if it is down and in the nodelist."""
        if not self.hosts[node].is_up and node in self.newest:
            if node not in listed_in(self.files[node]):
                self.files[node] = self.newest_file  # A new node gets the current file.
            self.start(node)

    def act(self) -> None:
        """Perform one random action: a configuration change, a fault or a repair."""
        living = [node for node in self.newest if self.hosts[node].is_up] or [self.newest[0]]
        node = self.chance.choice(tuple(living))
        match self.chance.below(9):
            case 0 | 1:
                new = self.chance.choice(tuple(self.hosts))
                if new not in self.newest and not self.hosts[new].is_up:
                    self._ask(node, (*self.newest, new))
                    self.run(200 * US_PER_MS)
                    if new in self.newest:
                        self.files[new] = self.newest_file
                        self.start(new)
            case 2 if len(self.newest) > 2:
                gone = self.chance.choice(self.newest)
                if gone != node:
                    self.leave(gone)
                    self.run(US_PER_S)
                    self._ask(node, tuple(each for each in self.newest if each != gone))
            case 3:
                self.kill(node, power=self.chance.happens(500))
            case 4:
                other = self.chance.choice(self.newest)
                self.network.cut(node, other, 0)
                self.network.cut(other, node, 0)
            case 5:
                self.network.cuts.clear()
            case 6 | 7:
                self.comment = f"typed at {self.now_us}"
                self._ask(node, self.newest)
            case _:
                for each in self.newest:
                    self.revive(each)

    def _ask(self, node: NodeId, listed: tuple[NodeId, ...]) -> None:
        with suppress(Refused):
            self.change(node, *listed)


@pytest.mark.slow
@pytest.mark.parametrize("seed", repeats(range(300), quick=4))
def test_nodes_converge_on_the_newest_nodelist_after_random_changes_and_faults(seed: int) -> None:
    """EngineInvariants is checked after every event. It forbids two quorate views at the same time, except with two_node."""
    world = Restless(seed)
    for _ in range(40):
        world.act()
        world.run(world.chance.between(1, 900) * US_PER_MS)
    world.network.heal()
    world.run(2 * US_PER_S)
    for node in world.hosts:
        if node not in world.newest and world.hosts[node].is_up:
            world.kill(node)
        world.revive(node)
    for _ in range(80):  # A node that has flapped too often rejoins only after it has been stable for a while.
        world.run(US_PER_S)
        if not world.checks.unsettled(world.newest):
            break
    assert world.checks.unsettled(world.newest) == ""
    assert world.quorum(world.newest[0]).quorate
    assert len({world.files[node] for node in world.newest}) == 1, "all have one file"
