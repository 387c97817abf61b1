"""The address keeper's process on a simulated host: stands for runtime/keeper/address_keeper_process.py, around the production
`AddressKeeper`.

Owns: the process (its start and end, its queue while it does not run, its timer), its connections to engine and manager,
performing its effects, what it keeps in /run. Does not own: any decision.
"""

from __future__ import annotations

from collections import deque
from typing import Protocol

from standfast.address_keeper import AddressKeeper, KeeperEffect, KeeperInput
from standfast.agents.ip import ip_effects as ip
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import NodeId
from standfast.base.operations import NativeChanged, NativeDone
from standfast.base.report import Report, Tell
from standfast.controller import node_effects as fx
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.sim.cluster.network_segment import NetworkSegment
from standfast.sim.cluster.simulated_kernel import SimulatedKernel
from standfast.sim.simulated_engine import EngineHost, Surroundings

LINE_US = 40
"""From one process of a host to the other."""

QUEUE_MAX = 100_000
CHECK_EVERY = 4


@dataclass(frozen=True, slots=True)
class NetworkChange:
    """Netlink has a change: the process reads it when it is free."""


NETWORK_CHANGE = NetworkChange()


class KeepersWorld(Surroundings, Protocol):
    """The world, as a keeper sees it."""

    @property
    def segment(self) -> NetworkSegment:
        """The network of the failover IP."""

    def peers_of(self, node: NodeId) -> tuple[str, ...]:
        """The addresses of the other nodes, as corosync.conf has them."""

    def traced(self, node: NodeId, event: object, effects: tuple[object, ...]) -> None:
        """A process did something."""


class KeepersHost(Protocol):
    """The host, as its keeper sees it."""

    id: NodeId
    host: EngineHost
    kernel: SimulatedKernel
    thawed_us: int

    @property
    def world(self) -> KeepersWorld:
        """Where it is."""

    @property
    def is_frozen(self) -> bool:
        """Whether the whole machine is paused."""

    def is_interrupted(self) -> bool:
        """Whether the host has been stopped in the middle of a step."""

    def keeper_started(self) -> None:
        """The manager connects."""

    def soon(self, event: fx.NodeInput) -> None:
        """Something on its way to the manager."""

    def tell(self, report: Report) -> None:
        """A line of the log."""

    def put_address(self, effect: ip.PutAddress) -> str:
        """Put it up, or renew it; why that was denied, or ""."""


class SimulatedKeeper:
    """See the module. Invariant: `keeper` is None exactly while no such process runs."""

    def __init__(self, machine: KeepersHost) -> None:
        self._machine = machine
        self.keeper: AddressKeeper | None = None
        self.life = 0
        self.is_paused = False
        self.began_us = 0
        self.slept_us = -(10**12)
        self.held: dict[str, tuple[tuple[str, str], ...]] = {}
        self._membership = ConfirmedMembership()
        self._queue: deque[KeeperInput | NetworkChange] = deque()
        self._rest: deque[KeeperEffect] = deque()
        self._timer_us: int | None = None
        self._timer = self._steps = 0

    @property
    def _now_us(self) -> int:
        return self._machine.host.local_us(self._machine.world.now_us)

    # ---- the process ------------------------------------------------------------------------------------------------

    def start(self) -> None:
        """It begins, with what /run holds, and the others connect."""
        machine = self._machine
        if self.keeper is not None or not machine.host.is_powered:
            return
        self.life += 1
        self.began_us = machine.world.now_us
        self.is_paused = machine.is_frozen
        self.keeper = AddressKeeper(machine.world.peers_of(machine.id), tuple(self.held.items()))
        self._perform(self.keeper.start(self._now_us))
        self.soon(NETWORK_CHANGE)
        if machine.host.is_up:
            self.soon(self._membership)
        machine.keeper_started()

    def end(self) -> None:
        """It ends at once; the kernel's addresses stay."""
        self.keeper = None
        self.is_paused = False
        self._queue.clear()
        self._rest.clear()
        self._timer_us = None
        self._machine.kernel.watched.clear()

    def pause(self) -> None:
        """SIGSTOP."""
        self.is_paused = self.keeper is not None

    def resume(self) -> None:
        """SIGCONT: first the interrupted work, then what has waited."""
        if not self.is_paused or self._machine.is_frozen:
            return
        self.is_paused = False
        self.slept_us = self._machine.world.now_us
        self._perform(())
        while self._queue and not self.is_paused and self.keeper is not None:
            self._step(self._queue.popleft())

    def has_run(self, for_us: int) -> bool:
        """Whether the process has run all that time."""
        since_us = max(self.began_us, self.slept_us, self._machine.thawed_us)
        return self.keeper is not None and not self.is_paused and self._machine.world.now_us - since_us >= for_us

    def rearm(self) -> None:
        """The machine was paused with its clock: no timer fired meanwhile."""
        self._queue = deque(event for event in self._queue if not isinstance(event, TimerFired))
        if self._timer_us is not None:
            self._arm(self._timer_us)

    # ---- events in --------------------------------------------------------------------------------------------------

    def membership_told(self, membership: ConfirmedMembership) -> None:
        """The engine writes a record: the last one is kept for a keeper that comes later."""
        self._membership = membership
        self.soon(membership)

    def engine_started(self) -> None:
        """Another engine than before accepts connections."""
        keeper, machine = self.keeper, self._machine
        if keeper is not None and not self.is_paused:
            machine.world.at(LINE_US, lambda: machine.world.give(machine.id, keeper.membership))

    def soon(self, event: KeeperInput | NetworkChange) -> None:
        """Something on its way from another process, or from the kernel."""
        life = self.life
        self._machine.world.at(LINE_US, lambda: self.feed(event) if self.life == life else None)

    def feed(self, event: KeeperInput | NetworkChange) -> None:
        """Something happens to the process; it waits while that does not run."""
        if self.keeper is None:
            return
        if self.is_paused:
            if len(self._queue) < QUEUE_MAX:
                self._queue.append(event)
            return
        self._step(event)

    def _step(self, event: KeeperInput | NetworkChange) -> None:
        keeper, machine = self.keeper, self._machine
        assert keeper is not None
        happened = ip.NetworkChanged(machine.kernel.state()) if isinstance(event, NetworkChange) else event
        now_us = self._now_us
        effects = keeper.step(now_us, happened)
        machine.world.traced(machine.id, happened, effects)
        self._perform(effects)
        self._steps += 1
        if self.keeper is keeper and self._steps % CHECK_EVERY == 0 and not self.is_paused:
            keeper.check(now_us)

    # ---- effects out ------------------------------------------------------------------------------------------------

    def _perform(self, effects: tuple[KeeperEffect, ...]) -> None:
        self._rest.extend(effects)
        while self._rest and not self.is_paused:
            if not self._machine.is_interrupted():
                self._perform_one(self._rest.popleft())

    def _perform_one(self, effect: KeeperEffect) -> None:
        match effect:
            case NativeDone() | NativeChanged():
                self._machine.soon(effect)
            case SetTimer(at_us):
                self._arm(at_us)
            case Tell(report):
                self._machine.tell(report)
            case ip.Remember(resource, None):
                self.held.pop(resource, None)
            case ip.Remember(resource, parameters) if parameters is not None:
                self.held[resource] = parameters
            case _:
                self._touch(effect)

    def _touch(self, effect: KeeperEffect) -> None:
        machine = self._machine
        kernel, segment = machine.kernel, machine.world.segment
        match effect:
            case ip.PutAddress():
                if reason := machine.put_address(effect):
                    self.soon(ip.Denied(effect, reason))
            case ip.DropAddress(_, address, _):
                kernel.drop(address)
                self.soon(NETWORK_CHANGE)
            case ip.Look():
                self.soon(NETWORK_CHANGE)
            case ip.Ask(_, address, to):
                segment.ask(machine.id, address, to)
            case ip.Survey():
                segment.survey(machine.id, effect)
            case ip.Announce(_, address, _):
                segment.announce(machine.id, address)
            case ip.Watch(_, address, True):
                kernel.watched[address] = None
            case ip.Watch(_, address, False):
                kernel.watched.pop(address, None)

    def _arm(self, at_us: int) -> None:
        self._timer += 1
        timer, self._timer_us = self._timer, at_us
        world = self._machine.world
        world.at(max(0, self._machine.host.world_us(at_us) - world.now_us), lambda: self._rang(timer))

    def _rang(self, timer: int) -> None:
        if self._timer == timer and self._timer_us is not None and not self._machine.is_frozen:
            self._timer_us = None
            self.feed(TimerFired())
