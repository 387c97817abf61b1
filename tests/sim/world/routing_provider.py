"""A provider that routes the failover IP to one server. Its calls are slow, fail, lock and overtake each other.

It is the part `routing-provider` (world_parts.py), and brings the command `provider works|down|slow|loses|reorders`.
"""

from __future__ import annotations

from enum import StrEnum
from functools import partial
from typing import TYPE_CHECKING

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.clouds.route_reconciler import CallProvider, ProviderReplied
from standfast.clouds.routed_addresses import NOWHERE, RouteReport
from standfast.sim.cluster.simulated_kernel import ADDRESS
from standfast.sim.seeded_random import SeededRandom
from tests.checker.trace import Entry, Fault, Seen
from tests.sim.world.simulated_people import VIP
from tests.sim.world.world_parts import Part

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster
    from tests.sim.world.checked_host import CheckedHost

READ_US, MOVE_US = 50 * US_PER_MS, 500 * US_PER_MS
LATE_MOVE_S_MAX = 8
SILENCE_S, TIMEOUT_S = 1.5, 2
"""A cluster with a routed address rides out the first silence, and gives a node up after the second."""


class Api(StrEnum):
    WORKS = "works"
    DOWN = "down"
    SLOW = "slow"
    LOSES = "loses"  # A move is reported as failed, and takes effect some seconds later.
    REORDERS = "reorders"  # There is no lock, so a slow move can end after a later one.


class RoutingProvider(Part):
    """`moves` lists each server to which the address has been routed, and `writes` counts the requests for that."""

    def __init__(self, world: CheckedCluster) -> None:
        super().__init__(world)
        self.commands["provider"] = self._set_api
        self.api = Api.WORKS
        self.routed_to: NodeId | None = None
        self.moves: list[NodeId] = []
        self.writes = 0
        self._chance = SeededRandom(world.seed, "provider")
        self._locked_until_us = 0
        self._open_entries: dict[Fault | Seen, Entry] = {}
        self._late_moves = 0
        for machine in world.machines.values():
            machine.kernel.has_loopback = world.settings.setup == "container"
        promises = world.recorder.trace.configuration
        promises.silence_s, promises.timeout_s = max(promises.silence_s, SILENCE_S), max(promises.timeout_s, TIMEOUT_S)

    @property
    def serving_node(self) -> NodeId | None:
        """The node that clients reach, if any."""
        machine = self._world.machines.get(self.routed_to)
        is_served = machine is not None and ADDRESS in machine.kernel.held and self._world.has_uplink(machine.id)
        return self.routed_to if is_served else None

    def reached_nodes(self) -> list[NodeId]:
        return [] if self.serving_node is None else [self.serving_node]

    def perform(self, machine: CheckedHost, call: CallProvider) -> None:
        world, answer = self._world, partial(self._answer, machine, machine.life)
        if self.api is Api.DOWN or not world.has_uplink(machine.id):
            world.at(READ_US, partial(answer, RouteReport(fault="unavailable")))
        elif not call.takes_route:  # The answer is already out of date when it arrives.
            is_nowhere = self.routed_to is None or (call.checks_power and not world.hosts[self.routed_to].is_powered)
            world.at(READ_US, partial(answer, RouteReport(str(machine.id), NOWHERE if is_nowhere else str(self.routed_to))))
        elif world.now_us < self._locked_until_us and self.api is not Api.REORDERS:
            world.at(READ_US, partial(answer, RouteReport(fault="locked")))
        else:
            self.writes += 1
            takes_us = MOVE_US if self.api is Api.WORKS else self._chance.between(1, LATE_MOVE_S_MAX) * US_PER_S
            self._locked_until_us = world.now_us + takes_us
            is_late = self.api is not Api.WORKS
            self._late_moves += is_late
            world.at(takes_us, partial(self._move, machine.id, is_late=is_late))
            if self.api is Api.LOSES:
                world.at(READ_US, partial(answer, RouteReport(fault="timeout")))
            else:
                world.at(takes_us + READ_US, partial(answer, RouteReport(str(machine.id), str(machine.id))))

    def repair(self) -> None:
        self._set_api([Api.WORKS])

    def _set_api(self, words: list[str]) -> None:
        self.api = Api(words[0])
        self._record_api()

    def _record_api(self) -> None:
        """Record whether the API is faulty. It is so until the last move that it has delayed is done."""
        is_faulty = self.api is not Api.WORKS or self._late_moves > 0
        if is_faulty != (Fault.BAD_CLOUD in self._open_entries):
            self._record(Fault.BAD_CLOUD, is_true=is_faulty)

    def _move(self, node: NodeId, *, is_late: bool = False) -> None:
        self._world.say(NodeId(0), f"the provider routes to n{node}")
        self.routed_to = node
        self.moves.append(node)
        self._record(Seen.ROUTE, f"n{node}", VIP)
        self._late_moves -= is_late
        self._record_api()
        self._world.recorder.observe()

    def _record(self, kind: Fault | Seen, node: str = "", subject: str = "", *, is_true: bool = True) -> None:
        """End the trace's last entry of this kind, and begin the next if `is_true`."""
        recorder = self._world.recorder
        if last := self._open_entries.pop(kind, None):
            last.end_s = recorder.now_s
        if is_true:
            self._open_entries[kind] = recorder.trace.begin(kind, recorder.now_s, node, subject)

    @staticmethod
    def _answer(machine: CheckedHost, life: int, report: RouteReport) -> None:
        if machine.life == life and machine.node is not None:  # The cloud worker ends with its manager.
            machine.handle_or_queue_event(ProviderReplied(report))
