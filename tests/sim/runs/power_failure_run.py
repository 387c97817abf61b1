"""Measures how long the survivors take to install a new view after one of many nodes loses power.

Only engines run, on a network without faults.

Owns: the runs and their measurements. Does not own: the simulated world, the engine's behaviour.
"""

from __future__ import annotations

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.engine.engine_contract import ViewInstalled
from standfast.engine.engine_effects import EngineEffect, SendDatagram, ToClient
from tests.sim.world.checked_engines import CheckedEngines

SETTLE_US, WATCH_US = US_PER_S, 2 * US_PER_S
AHEAD_US = 125 * US_PER_MS


@dataclass(frozen=True, slots=True)
class PowerFailure:
    """The measurements of one power failure.

    `last_us` is the time until the last survivor installed its final view. `views` is the largest number of views that one
    survivor installed. `datagrams` and `sent_bytes` are averages per survivor, including heartbeats.
    """

    last_us: int
    views: int
    datagrams: int
    sent_bytes: int


def power_failure(seed: int, nodes: int) -> PowerFailure:
    """Simulate one power failure. Raise AssertionError if the survivors do not agree on a view."""
    world = CheckedEngines(seed, nodes, is_checked=False)
    for node in world.hosts:
        world.start(node)
    # The seed varies the point in the heartbeat interval at which the power fails.
    world.run(SETTLE_US + seed * 17 * US_PER_MS % AHEAD_US)
    victim = NodeId(1 + seed * 7 % nodes)
    world.kill(victim, power=True)
    start_us = world.now_us
    views: dict[NodeId, list[int]] = {node: [] for node in world.hosts if node != victim}
    sent = [0, 0]

    def listen(at_us: int, node: NodeId, effect: EngineEffect) -> None:
        if isinstance(effect, ToClient) and isinstance(effect.event, ViewInstalled):
            views[node].append(at_us - start_us)
        elif isinstance(effect, SendDatagram):
            sent[0] += 1
            sent[1] += len(effect.data)

    world.listeners.append(listen)
    world.run(WATCH_US)
    fault = world.checks.unsettled([node for node in world.hosts if node != victim])
    assert not fault, fault
    survivors = nodes - 1
    last_us = max(max(each, default=WATCH_US) for each in views.values())
    return PowerFailure(last_us, max(map(len, views.values())), sent[0] // survivors, sent[1] // survivors)
