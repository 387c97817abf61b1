"""Neutron as the third vote of a simulated pair. Each host runs the product's lock, against the fake cloud.

The fault commands for qnetd work on it too. In addition, writes may arrive long after their sender has given up.
"""

from __future__ import annotations

from functools import partial
from random import Random

from standfast.base.effects import QuorumDeviceAnswer, SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport
from standfast.engine.engine_effects import ReleaseThirdVote, RequestThirdVote
from standfast.openstack.openstack_effects import CallCloudApi, CloudApiReplied, HttpReply
from standfast.openstack.third_vote_lock import ArbiterInput, LockSettings, NeutronLockArbiter
from standfast.runtime.cloud_worker_connection import lock_event
from standfast.sim.simulated_engine import EngineHost, SimulationWorld
from tests.sim.world.simulated_neutron import FakeCloud

LOCK = LockSettings("lab", "net", "02:00:00:00:00:09")
WORK_US = 40 * US_PER_MS
LATE_US_MAX = 40 * US_PER_S


class NeutronVote:
    """`server` is None while Neutron is down. `delay_us` is the delay in each direction, and `cuts` says who can't reach it."""

    def __init__(self, world: SimulationWorld, seed: int) -> None:
        self._world, self._chance = world, Random(seed)
        self.cloud = FakeCloud()
        self.server: FakeCloud | None = self.cloud
        self.delay_us = 300
        self.cuts: dict[NodeId, bool] = {}
        self.has_late_writes = False
        self._arbiters: dict[NodeId, NeutronLockArbiter] = {}
        self._inbox: dict[NodeId, list[ArbiterInput]] = {}
        self._timers_us: dict[NodeId, int] = {}

    def stop(self) -> None:
        self.server = None

    def start(self, *, is_old: bool = False) -> None:
        self.server, self.has_late_writes = self.cloud, is_old

    def delete_ports(self, owner: str) -> None:
        """Delete the ports with this device_owner, as somebody does who tidies up."""
        self.cloud.ports = {own: port for own, port in self.cloud.ports.items() if port["device_owner"] != owner}

    def on_engine_started(self, host: EngineHost) -> None:
        self._arbiters[host.id] = NeutronLockArbiter(LOCK, f"n{host.id}", f"sim:{host.life}")
        self._inbox[host.id], self._timers_us[host.id] = [], 0

    def on_engine_ended(self, host: EngineHost) -> None:
        self._arbiters.pop(host.id, None)

    def on_vote_request(self, host: EngineHost, effect: RequestThirdVote | ReleaseThirdVote) -> None:
        self._deliver(host, self._arbiters[host.id], lock_event(effect))

    def _deliver(self, host: EngineHost, arbiter: NeutronLockArbiter, event: ArbiterInput) -> None:
        if self._arbiters.get(host.id) is arbiter:
            self._inbox[host.id].append(event)
            self._world.at(0, partial(self._step, host, arbiter))

    def _step(self, host: EngineHost, arbiter: NeutronLockArbiter) -> None:
        if self._arbiters.get(host.id) is not arbiter:
            return
        if host.is_paused:
            self._world.at(10 * US_PER_MS, partial(self._step, host, arbiter))
            return
        for effect in arbiter.step(host.to_host_time_us(self._world.now_us), self._inbox[host.id].pop(0)):
            match effect:
                case CallCloudApi():
                    is_late = self.has_late_writes and effect.request.is_write and self._chance.random() < 0.3
                    late_us = self._chance.randrange(LATE_US_MAX) if is_late else 0
                    if not self.cuts.get(host.id):
                        self._world.at(self.delay_us + late_us, partial(self._serve, host, arbiter, effect))
                case SetTimer(at_us) if at_us != self._timers_us[host.id]:
                    self._timers_us[host.id] = at_us
                    delay_us = max(0, host.to_simulation_time_us(at_us) - self._world.now_us)
                    self._world.at(delay_us, partial(self._on_timer, host, arbiter, at_us))
                case QuorumDeviceAnswer():
                    self._world.give(host.id, effect)
                case LogReport(report):
                    self._world.on_engine_report(host, report)
        arbiter.check()

    def _on_timer(self, host: EngineHost, arbiter: NeutronLockArbiter, at_us: int) -> None:
        if self._arbiters.get(host.id) is arbiter and self._timers_us[host.id] == at_us:
            self._timers_us[host.id] = 0
            self._deliver(host, arbiter, TimerFired())

    def _serve(self, host: EngineHost, arbiter: NeutronLockArbiter, call: CallCloudApi) -> None:
        reply = HttpReply(503) if self.server is None else self.server.call(call.request)
        if not self.cuts.get(host.id):
            event = CloudApiReplied(call.owner, call.number, reply)
            self._world.at(WORK_US + self.delay_us, partial(self._deliver, host, arbiter, event))
