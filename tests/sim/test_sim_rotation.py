"""Tests authkey rotation in a running cluster: in any node order, left half finished, and with nodes that crash."""

from __future__ import annotations

import itertools

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport
from standfast.engine.embedded.links.encryption import AuthKey, KeyRing
from standfast.engine.engine_contract import ViewInstalled
from standfast.engine.engine_effects import EngineEffect, KeysReloaded, ToClient
from standfast.sim.simulated_engine import NetworkConditions
from tests.repeats import repeats
from tests.sim.world.checked_engines import CheckedEngines

NODES = (NodeId(1), NodeId(2), NodeId(3))
OLD, NEW = AuthKey(b"o" * 127 + b"1"), AuthKey(b"n" * 127 + b"1")
MOVING = KeyRing(OLD, NEW, is_moving=True)


class Rotating(CheckedEngines):
    """Engines with key files. A restarted node uses the keys that it was last given."""

    def __init__(self, seed: int, conditions: NetworkConditions | None = None) -> None:
        self.files = dict.fromkeys(NODES, KeyRing(OLD))
        super().__init__(seed, 3, conditions=conditions)
        self.views: list[EngineEffect] = []
        self.listeners.append(
            lambda _, __, e: self.views.append(e) if isinstance(e, ToClient) and isinstance(e.event, ViewInstalled) else None
        )
        self.logged: list[str] = []
        self.listeners.append(lambda _, __, e: self.logged.append(e.report.code) if isinstance(e, LogReport) else None)
        for node in NODES:
            self.start(node)
        self.run(US_PER_S)
        self.views.clear()

    def config(self, local: NodeId):  # type: ignore[no-untyped-def]
        from dataclasses import replace

        return replace(super().config(local), keys=self.files[local])

    def rekey(self, node: NodeId, ring: KeyRing) -> None:
        self.files[node] = ring
        self.give(node, KeysReloaded(ring))

    def lacking(self, node: NodeId) -> tuple[str, ...]:
        engine = self.hosts[node].engine
        assert engine is not None
        return engine.peers_without_new_key


ORDERS = [(orders,) for orders in itertools.product(itertools.permutations(NODES), repeat=2)]


@pytest.mark.slow
@pytest.mark.parametrize("orders", repeats(ORDERS, quick=6))
def test_key_rotation_in_any_node_order_causes_no_view_change(orders: tuple[tuple[NodeId, ...], tuple[NodeId, ...]]) -> None:
    world = Rotating(4, NetworkConditions(delay_us=500, jitter_us=20_000, loss=20))
    for node in orders[0]:
        world.rekey(node, MOVING)
        world.run(1_300 * US_PER_MS)
    world.run(3 * US_PER_S)
    for node in orders[1]:
        assert world.lacking(node) == ()
        world.rekey(node, KeyRing(NEW))
        world.run(700 * US_PER_MS)
    world.run(2 * US_PER_S)
    assert world.views == []
    assert world.checks.unsettled(world.hosts) == ""


@pytest.mark.slow
def test_node_lacking_the_new_key_during_a_rotation_is_reported_but_stays_a_member() -> None:
    world = Rotating(5)
    world.rekey(NodeId(1), MOVING)
    world.rekey(NodeId(3), MOVING)
    world.run(120 * US_PER_S)
    assert world.views == []
    assert world.lacking(NodeId(1)) == world.lacking(NodeId(3)) == ("node2",)
    assert "links.other-key" not in world.logged, "node 2 is asked with a key that it lacks, and that is no fault"


@pytest.mark.thorough
@pytest.mark.parametrize("dies", NODES)
@pytest.mark.parametrize("stage", range(7))
def test_node_restarting_at_any_stage_of_key_rotation_rejoins(stage: int, dies: NodeId) -> None:
    world = Rotating(6)
    steps = [(node, ring) for ring in (MOVING, KeyRing(NEW)) for node in NODES]
    for number, (node, ring) in enumerate((*steps, (NodeId(1), KeyRing(NEW)))):
        if number == stage:
            world.kill(dies, power=True)
            world.run(US_PER_S)
            world.start(dies)
            world.run(4 * US_PER_S)
            assert world.checks.unsettled(world.hosts) == ""
        if ring is not MOVING:
            assert world.lacking(node) == ()
        world.rekey(node, ring)
        world.run(2 * US_PER_S)
    assert world.checks.unsettled(world.hosts) == ""
