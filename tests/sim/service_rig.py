"""A simulated cluster with a service, for tests that script their own faults."""

from __future__ import annotations

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.sim.simulated_engine import NetworkConditions
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
from tests.sim.world.simulated_people import SERVICE

QUIET, LOSSY = NetworkConditions(), NetworkConditions(delay_us=500, jitter_us=50_000, loss=50)
SETTINGS = ClusterSettings(nodes=3, resources="vip+svc", has_silence_floor=True)
"""A fast cluster, because a patient one would ride out the short faults that most tests script."""
STEP_US = 2 * US_PER_MS


class Cluster:
    """Three nodes that run an address and a service."""

    def __init__(
        self, seed: int, conditions: NetworkConditions, settings: ClusterSettings = SETTINGS, ready_ms: int = 5000
    ) -> None:
        self.world = world = CheckedCluster(seed, settings, conditions)
        self.do = FaultCommands(world).do
        self.waits_ms: list[int] = []
        self.has_answered_ping: list[bool] = []
        for node in world.hosts:
            world.boot(node)
        world.at(US_PER_S, world.people.configure)
        world.run(ready_ms * US_PER_MS)

    def running(self) -> list[NodeId]:
        return [node for node, machine in self.world.machines.items() if machine.agents.running.get(SERVICE)]

    def play(self, *steps: str | int) -> None:
        """Run each fault command in turn. A number lets that many milliseconds pass."""
        for step in steps:
            if isinstance(step, int):
                self.world.run(step * US_PER_MS)
            else:
                self.do(step)

    def cut_off(self, host: NodeId) -> tuple[int, int]:
        """Isolate `host`. Return the milliseconds until it has stopped the service, and until another host has started it."""
        begun_us, stopped_us, started_us = self.world.now_us, 0, 0
        self.do(f"isolate {host}")
        while not (stopped_us and started_us):
            self.world.run(STEP_US)
            running, after_us = self.running(), self.world.now_us - begun_us
            assert after_us < 10 * US_PER_S, f"it runs on {running}"
            stopped_us = stopped_us or (0 if host in running else after_us)
            started_us = started_us or (after_us if any(node != host for node in running) else 0)
        coordinator = self.world.machines[min(self.world.hosts.keys() - {host})]
        until_us = coordinator.host.to_simulation_time_us(coordinator.node.controller.managers.engine_report.stopping_until_us)
        self.waits_ms.append((until_us - begun_us) // US_PER_MS)
        engines = (each.engine for node, each in self.world.hosts.items() if node != host and each.engine is not None)
        self.has_answered_ping.append(any(engine._detector.peers[host].has_answered_ping for engine in engines))
        self.do(f"rejoin {host}")
        return stopped_us // US_PER_MS, started_us // US_PER_MS

    def cut_off_often(self) -> list[tuple[int, int]]:
        """Isolate the host that runs the service eight times, and return the result of `cut_off` for each time."""
        times_ms = []
        for number in range(8):
            (host,) = self.running()
            times_ms.append(self.cut_off(host))
            self.world.run((4_000 + 37 * number) * US_PER_MS)
        return times_ms
