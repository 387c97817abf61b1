"""An idle node's CPU time is mostly the cost of waking up, so the number of its wakeups must not creep up."""

from __future__ import annotations

from collections import Counter

import pytest

from standfast.controller.node_effects import EngineEvent
from standfast.engine.embedded.embedded_engine import Engine
from standfast.engine.engine_contract import MembershipConfirmed
from standfast.processes.keeper import AddressKeeper
from standfast.processes.manager import ManagerEventRouter
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings

pytestmark = pytest.mark.slow

WATCHED_S = 20
STEPS_PER_S = {Engine: 15.8, AddressKeeper: 2.9, ManagerEventRouter: 1.3}
"""How often each daemon of a pair with one address handles an event, on average. Lower a figure when you have improved it.

The manager's figure leaves out the engine's confirmations, of which a real manager gets only every fourth.
"""


def test_daemons_of_an_idle_pair_wake_up_at_most_a_tenth_more_often_than_recorded(monkeypatch: pytest.MonkeyPatch) -> None:
    pair = Cluster(1, QUIET, ClusterSettings(nodes=2, two_node=True, resources="vip", clients=0), ready_ms=20_000)
    steps: Counter[type] = Counter()

    def count_steps(daemon: type) -> None:
        step = daemon.step

        def counted_step(self, now, event):
            steps[daemon] += not (isinstance(event, EngineEvent) and isinstance(event.event, MembershipConfirmed))
            return step(self, now, event)

        monkeypatch.setattr(daemon, "step", counted_step)

    for daemon in STEPS_PER_S:
        count_steps(daemon)
    pair.play(WATCHED_S * 1000)

    for daemon, recorded in STEPS_PER_S.items():
        assert 0 < steps[daemon] / WATCHED_S / 2 <= 1.1 * recorded, {each.__name__: count for each, count in steps.items()}
