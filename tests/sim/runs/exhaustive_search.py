"""`./run sim --exhaustive`: play every sequence of a few faults, timed around each timeout of the real code.

The search is a tree. Each vertex is a schedule, which is played until the cluster is quiet, with all invariants checked. That
play also records the instants at which a timeout had an effect. Each child adds one more fault just before, at, or just after
one of those instants, or when the cluster is quiet. No timeout is configured here, so the search follows changes of the code.

A child is a forked copy of its parent's world, so the common prefix of schedules is simulated once.

Three kinds of schedules are left out. A move that changes nothing, such as freezing a host that is off, is never made. The first
move never hits the second of two standbys alone, because the standbys differ only in their ids until then. A last move is not
made if it would repeat the run of another schedule (equivalent_moves.py).
"""

from __future__ import annotations

import os
import pickle
import traceback
from collections.abc import Callable, Iterator
from dataclasses import field, replace
from functools import cache, partial
from itertools import zip_longest
from typing import TypeVar

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.engine.engine_contract import MembershipConfirmed, QuorumChanged, ViewInstalled
from standfast.engine.engine_effects import EngineEffect, ToClient
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.sim.runs.equivalent_moves import LastMoveFilter, PathLookups, paths_changed_by, record_path_lookups
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.runs.play_run import BUGS, describe
from tests.sim.runs.run_plan import read
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
from tests.sim.world.engine_invariants import InvariantViolated
from tests.sim.world.simulated_people import SERVICE

CLUSTERS = {
    2: ClusterSettings(nodes=2, two_node=True, fencing=True, resources="svc+vip", clients=1, has_silence_floor=True),
    3: ClusterSettings(nodes=3, resources="svc+vip", clients=1, has_silence_floor=True),
}
"""The configurations that guarantee at most one running copy of a service, by number of nodes.

The service and the address are independent, so that the address's ARP probe does not protect the service.
"""

READY_MS = 3_000
"""The first fault occurs at this time, when the cluster is configured and the service runs."""

BEFORE_MS, AT_MS, AFTER_MS = -1, 0, 40
"""The offsets from a timeout at which a fault is injected.

At 0 ms the messages that the timeout caused are still in flight. After 40 ms the resulting plan is being executed.
"""

SAME_INSTANT_MS = 60
"""Effects that follow a timeout within this time are counted as its consequences, not as timeouts of their own."""

STEP_MS = 50
QUIET_LEASES = 2
"""The cluster is quiet when no timeout has had an effect for this many leases."""

PLAY_MS_MAX = 20_000
"""A cluster may never become quiet, for example if two nodes fence each other in turn. Its play ends after this long."""

SERVED_MS_MAX = 90_000
"""A cluster without faults must serve within this time. The bound allows for a hold-down, and for fencing a starting node."""

FAILURES_MAX = 20

Result = TypeVar("Result")


@dataclass(frozen=True, slots=True)
class Move:
    """One fault or repair, as commands of fault_commands.py. `undo` holds the commands that repair a fault."""

    node: NodeId
    commands: tuple[str, ...]
    undo: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Scope:
    """Limits the search to schedules of up to `faults` moves, where a repair counts as a move.

    With `only_service_host`, all moves hit the service's first host. With `only_flapping`, each move after the first undoes or
    repeats the first one.
    """

    faults: int = 3
    offsets_ms: tuple[int, ...] = (BEFORE_MS, AT_MS, AFTER_MS)
    only_service_host: bool = False
    only_flapping: bool = False
    plays_equivalent_moves: bool = False
    """Also play the last moves that only repeat the run of another schedule."""
    is_counting: bool = False
    """Play only the schedules that have continuations, and just count the others."""


SHORT = Scope(offsets_ms=(BEFORE_MS,), only_service_host=True, only_flapping=True)

Schedule = tuple[tuple[int, Move], ...]
"""Moves with their times in milliseconds."""


@dataclass(slots=True)
class Findings:
    """How many schedules were explored and how many failed. `failures` holds up to FAILURES_MAX of them as scenarios."""

    schedules: int = 0
    failed: int = 0
    failures: list[str] = field(default_factory=list)

    def add(self, other: Findings) -> None:
        self.schedules += other.schedules
        self.failed += other.failed
        self.failures += other.failures[: FAILURES_MAX - len(self.failures)]


@dataclass(frozen=True, slots=True)
class PlayedSchedule:
    """The result of one run: its failure or "", when it ended, the times for a further move, and its lookups of cuts."""

    failure: str
    end_ms: int
    times_ms: list[int] = field(default_factory=list)
    lookups: PathLookups = field(default_factory=dict)


def faults_of(node: NodeId, nodes: int) -> list[Move]:
    """Return the faults that can hit a node: a cut, each one-way cut, a cut from one peer only, a stall and a power failure."""
    peers = [peer for peer in range(1, nodes + 1) if peer != node]
    mend = tuple(f"mend {node} {peer}" for peer in peers)
    faults = [
        Move(node, tuple(f"cut {node} {peer}" for peer in peers), mend),
        Move(node, tuple(f"cut {node} -> {peer}" for peer in peers), mend),
        Move(node, tuple(f"cut {peer} -> {node}" for peer in peers), mend),
        Move(node, (f"freeze {node}",), (f"thaw {node}",)),
        Move(node, (f"power {node}",), (f"start {node}",)),
    ]
    if nodes == 2:
        return faults if node == 1 else faults[3:]  # The second node's cuts are the same as the first node's.
    neighbour = node % nodes + 1
    return [*faults, Move(node, (f"cut {node} {neighbour}",), (f"mend {node} {neighbour}",))]


class Search:
    """Explores the schedules of one cluster. The world only moves forward in time, and a fork preserves its present state."""

    def __init__(self, nodes: int, scope: Scope) -> None:
        self._scope = scope
        self._world = world = CheckedCluster(1, CLUSTERS[nodes])
        self._commands = FaultCommands(world)
        self._instants_us: list[int] = []
        for node in world.hosts:
            world.boot(node)
        world.at(US_PER_S, world.people.configure)
        world.run(READY_MS * US_PER_MS)
        (self._holder,) = self._service_hosts()
        self._last_leases_and_services = self._leases_and_services()
        world.listeners.append(self._on_engine_effect)
        world.heard.append(self._on_log_line)
        for node, machine in world.machines.items():
            machine.agents.changed = self._record_lease_or_service_change
            self._watch_lease_end(node)

    def first_schedules(self) -> list[Schedule]:
        """Return the schedules of one move."""
        return [((READY_MS, move),) for move in self._next_moves(())]

    def play(self, schedule: Schedule) -> tuple[Findings, list[Schedule]]:
        """Return the findings of `schedule` alone, and the schedules that add one move to it."""
        return _in_fork(partial(self._from_the_start, schedule, self._list_continuations))

    def explore(self, schedule: Schedule) -> Findings:
        """Return the findings of all schedules that begin with `schedule`."""
        return _in_fork(partial(self._from_the_start, schedule, self._explore))

    def _from_the_start(self, schedule: Schedule, work: Callable[[Schedule], Result]) -> Result:
        """Advance the world to just before the last move of `schedule`, and return the result of `work`."""
        for at_ms, move in schedule[:-1]:
            self._run_until(at_ms)
            self._make(move)
        self._run_until(schedule[-1][0])
        return work(schedule)

    def _list_continuations(self, schedule: Schedule) -> tuple[Findings, list[Schedule]]:
        findings, played = self._judge(schedule)
        return findings, list(self._continuations(schedule, played))

    def _explore(self, schedule: Schedule) -> Findings:
        findings, played = self._judge(schedule)
        for longer in self._continuations(schedule, played):
            if self._scope.is_counting and len(longer) == self._scope.faults:
                findings.schedules += 1
            else:
                findings.add(_in_fork(partial(self._explore, longer)))
        return findings

    def _judge(self, schedule: Schedule) -> tuple[Findings, PlayedSchedule]:
        """Play `schedule`, and return its findings and the result of its run.

        A schedule that can be extended is played in a fork, so that this process keeps the world as it was before the last move.
        """
        is_longest = len(schedule) == self._scope.faults
        played = self._play(schedule) if is_longest else _in_fork(partial(self._play, schedule))
        if played.failure:
            return Findings(1, 1, [_scenario(self._world.settings, schedule, played.end_ms, played.failure)]), played
        return Findings(1), played

    def _continuations(self, schedule: Schedule, played: PlayedSchedule) -> Iterator[Schedule]:
        """Yield each schedule with one more move. At each yield, the world has advanced to just before that move."""
        if len(schedule) == self._scope.faults or played.failure:
            return
        self._make(schedule[-1][1])
        is_filtered = len(schedule) + 1 == self._scope.faults and not self._scope.plays_equivalent_moves
        for at_ms, next_ms in zip_longest(played.times_ms, played.times_ms[1:]):
            self._run_until(at_ms)
            last_moves = LastMoveFilter(self._world, played.lookups, None if next_ms is None else next_ms * US_PER_MS)
            for move in self._next_moves(schedule):
                if not is_filtered or last_moves.accepts(move.commands):
                    yield (*schedule, (at_ms, move))

    def _next_moves(self, schedule: Schedule) -> list[Move]:
        scope, nodes = self._scope, self._world.hosts
        moves = [fault for node in nodes for fault in faults_of(node, len(nodes))]
        moves += dict.fromkeys(Move(fault.node, fault.undo) for fault in _active_faults(schedule))
        if scope.only_flapping and schedule:
            first = schedule[0][1]
            moves = [move for move in moves if move.commands in (first.commands, first.undo)]
        if scope.only_service_host:
            moves = [move for move in moves if move.node == self._holder]
        if not schedule and len(nodes) == 3:
            assert self._holder == 1, "the moves of node 3 mirror those of node 2, and the cut from 1 to 2"
            moves = [move for move in moves if move.node != 3]
        return [move for move in moves if any(map(self._has_effect, move.commands))]

    def _has_effect(self, command: str) -> bool:
        verb, *words = command.split()
        world = self._world
        if verb in ("cut", "mend"):
            return bool(paths_changed_by(world, command))
        machine = world.machines[NodeId(int(words[0]))]
        is_on, is_frozen = machine.host.is_powered, machine.is_frozen
        return {"freeze": is_on and not is_frozen, "thaw": is_frozen, "power": is_on, "start": machine.node is None}[verb]

    def _run_until(self, at_ms: int) -> None:
        self._world.run(at_ms * US_PER_MS - self._world.now_us)

    def _make(self, move: Move) -> None:
        for command in move.commands:
            self._commands.do(command)

    def _play(self, schedule: Schedule) -> PlayedSchedule:
        """Make the last move of `schedule`, and run until the cluster is quiet."""
        begun_ms, move = schedule[-1]
        lookups = record_path_lookups(self._world) if len(schedule) < self._scope.faults else {}
        try:
            self._make(move)
            self._last_leases_and_services = self._leases_and_services()
            self._instants_us.clear()  # The move's immediate effects are not timeouts.
            self._run_until_quiet()
            quiet_ms = self._now_ms
            times_ms = {instant_ms + offset_ms for instant_ms in self._instants_ms() for offset_ms in self._scope.offsets_ms}
            if self._is_repaired():
                self._require_service()
        except BUGS as broken:
            return PlayedSchedule(describe(broken), self._now_ms + 1)
        later_ms = sorted(at_ms for at_ms in {*times_ms, quiet_ms} if begun_ms < at_ms <= quiet_ms)
        return PlayedSchedule("", self._now_ms, later_ms, lookups)

    @property
    def _now_ms(self) -> int:
        return self._world.now_us // US_PER_MS

    def _run_until_quiet(self) -> None:
        world = self._world
        begun_us = world.now_us
        while world.now_us < begun_us + PLAY_MS_MAX * US_PER_MS:
            if world.now_us >= max(self._instants_us, default=begun_us) + QUIET_LEASES * world.times.lease_us:
                return
            world.run(STEP_MS * US_PER_MS)

    def _is_repaired(self) -> bool:
        machines = self._world.machines.values()
        return not self._world.network.cuts and all(each.host.is_powered and not each.is_frozen for each in machines)

    def _record_lease_or_service_change(self) -> None:
        now = self._leases_and_services()
        if now != self._last_leases_and_services:
            self._last_leases_and_services = now
            self._instants_us.append(self._world.now_us)

    def _watch_lease_end(self, node: NodeId) -> None:
        world = self._world
        world.at(max(0, world.checks.lives[node].confirmed_until_us - world.now_us), self._record_lease_or_service_change)

    def _leases_and_services(self) -> tuple[list[NodeId], list[NodeId]]:
        world = self._world
        leased = [node for node, life in world.checks.lives.items() if life.confirmed_until_us > world.now_us]
        return leased, self._service_hosts()

    def _instants_ms(self) -> Iterator[int]:
        """Yield the first whole millisecond at or after each timeout."""
        last_ms = -SAME_INSTANT_MS
        for instant_us in self._instants_us:
            instant_ms = -(-instant_us // US_PER_MS)
            if instant_ms >= last_ms + SAME_INSTANT_MS:
                last_ms = instant_ms
                yield instant_ms

    def _on_engine_effect(self, now_us: int, node: NodeId, effect: EngineEffect) -> None:
        if type(effect) is not ToClient:
            return
        if isinstance(effect.event, ViewInstalled | QuorumChanged):
            self._instants_us.append(now_us)
        elif isinstance(effect.event, MembershipConfirmed):
            self._watch_lease_end(node)
        self._record_lease_or_service_change()

    def _on_log_line(self, now_us: int, _node: NodeId, text: str) -> None:
        if text.startswith("address: "):
            self._instants_us.append(now_us)

    def _service_hosts(self) -> list[NodeId]:
        return [node for node, machine in self._world.machines.items() if SERVICE in machine.agents.running]

    def _require_service(self) -> None:
        """Raise InvariantViolated unless the service and the address soon run on one host each."""
        world = self._world
        for _ in range(SERVED_MS_MAX // STEP_MS):
            holders = [node for node, machine in world.machines.items() if ADDRESS in machine.kernel.held]
            if len(holders) == len(self._service_hosts()) == 1:
                return
            world.run(STEP_MS * US_PER_MS)
        raise InvariantViolated(f"L2: all is repaired, but the address is on {holders} and {SERVICE} on {self._service_hosts()}")


@cache
def search_of(nodes: int, scope: Scope) -> Search:
    """Return this process's search of a cluster. All work happens in forks, so one search serves every schedule."""
    return Search(nodes, scope)


def play(nodes: int, scope: Scope, schedule: Schedule) -> tuple[Findings, list[Schedule]]:
    return search_of(nodes, scope).play(schedule)


def explore(nodes: int, scope: Scope, schedule: Schedule) -> Findings:
    return search_of(nodes, scope).explore(schedule)


def schedule_text(schedule: Schedule) -> str:
    return "; ".join(f"{at_ms} ms: {', '.join(move.commands)}" for at_ms, move in schedule)


def _active_faults(schedule: Schedule) -> list[Move]:
    """Return the faults of `schedule` that have not been repaired."""
    active: list[Move] = []
    for _, move in schedule:
        active = [fault for fault in active if fault.undo != move.commands]
        if move.undo:
            active.append(move)
    return active


def _scenario(settings: ClusterSettings, schedule: Schedule, end_ms: int, failure: str) -> str:
    """Return a failed schedule in the format of tests/sim/scenarios."""
    lines = [replace(read(""), settings=settings).text().splitlines()[0]]
    now_ms = 0
    for at_ms, move in schedule:
        lines.append(f"> run {at_ms - now_ms}ms")
        lines += [f"> {command}" for command in move.commands]
        now_ms = at_ms
    return "\n".join([f"# {failure}", *lines, f"> run {end_ms - now_ms}ms"]) + "\n"


def _in_fork(work: Callable[[], Result]) -> Result:
    """Return the result of `work`, computed in a copy of this process. The state of this process does not change."""
    reading, writing = os.pipe()
    child = os.fork()
    if not child:
        exit_code = 1
        try:
            with open(writing, "wb") as pipe:
                pickle.dump(work(), pipe)
            exit_code = 0
        finally:
            if exit_code:
                traceback.print_exc()
            os._exit(exit_code)
    os.close(writing)
    with open(reading, "rb") as pipe:
        data = pipe.read()
    _, status = os.waitpid(child, 0)
    if status:
        raise ChildProcessError(f"a branch of the search ended with wait status {status}")
    return pickle.loads(data)
