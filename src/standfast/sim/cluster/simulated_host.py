"""A simulated host: stands for runtime/manager/manager_process.py and the supervisor, around the production `Node`.

Owns: the manager's process (its start and end, its queue while it does not run, its timers), performing a Node's effects, /run.
Does not own: the engine's process (sim/engine_world.py), any decision.

Durable before visible, as in the runtime: after a `Store`, what the node sends waits until the journal is on the disk.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from standfast.address_keeper import ManagerLost
from standfast.agents.check.health_checks import Answered, AskService
from standfast.agents.ip import ip_effects as ip
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.ids import US_PER_MS, US_PER_S, Entropy, NodeId
from standfast.base.operations import AgentExited, EndAgent, RunAgent
from standfast.base.report import Refused, Report, Tell, error
from standfast.cib.journal import Recovered, recover
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import node_effects as fx
from standfast.engine.engine_contract import ClientEvent, ClientRequest, Leave
from standfast.engine.engine_effects import Requested
from standfast.executor import executor_effects as ex
from standfast.node import Node, NodeSettings
from standfast.openstack.openstack_effects import Call
from standfast.openstack.openstack_node import Identify
from standfast.sim.cluster.simulated_keeper import LINE_US, NETWORK_CHANGE, KeepersWorld, SimulatedKeeper
from standfast.sim.cluster.simulated_kernel import ADDRESS, DiskFault, SimulatedDisk, SimulatedKernel
from standfast.sim.cluster.simulated_processes import ProcessorShare, SimulatedAgents, SimulatedScheduler, cost_us
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import EngineHost

RETRY_US = 50 * US_PER_MS
DISK_RETRY_US = 5 * US_PER_S
START_US = US_PER_S
"""A host told to start while it stops, starts so long after its end."""

QUEUE_MAX = 100_000
CHECK_EVERY = 4
PARALLEL_MAX = 4
NO_RESTART = (0, EXIT_CONFIG)

Json = dict[str, Any]


@dataclass(slots=True)
class Timer:
    """A timer of one part, by the host's clock."""

    number: int
    at_us: int


class Cloud(Protocol):
    """What a host asks of a cloud."""

    def perform(self, machine: SimulatedHost, effect: Call | Identify) -> None:
        """A node's request."""

    def put(self, machine: SimulatedHost) -> None:
        """It puts the failover IP up."""


class Witness(Protocol):
    """Who checks what a host does."""

    def began(self, machine: SimulatedHost) -> None:
        """Its manager starts."""

    def ended(self, machine: SimulatedHost) -> None:
        """Its manager has ended."""

    def refused(self, machine: SimulatedHost) -> None:
        """Its manager does not start with what is on the disk."""

    def heard(self, machine: SimulatedHost, event: ClientEvent) -> None:
        """Its manager reads what the engine says."""

    def stepped(self, machine: SimulatedHost) -> None:
        """Its manager has done a step."""

    def stopped(self, machine: SimulatedHost, exit_code: int) -> None:
        """Its manager is about to end by itself."""

    def armed(self, machine: SimulatedHost, timer: SetTimer, now_us: int) -> None:
        """Its manager wants to be woken."""

    def promises(self, machine: SimulatedHost, answer: Json) -> bool:
        """Whether this answer will last."""

    def put(self, machine: SimulatedHost, address: str) -> None:
        """It puts an address up, or renews it."""

    def let_go(self, machine: SimulatedHost, address: str, why: str) -> None:
        """It has lost an address."""


class HostsWorld(KeepersWorld, Protocol):
    """The world, as a host sees it."""

    wall_us: int
    entropy: Entropy

    @property
    def neutron(self) -> Cloud | None:
        """The cloud that it is a server of."""

    @property
    def invariants(self) -> Witness:
        """Who checks it."""

    def name_of(self, node: NodeId) -> str:
        """A node's name."""

    def newest_level(self, node: NodeId) -> int:
        """What the release of a node knows."""

    def attach(self, node: NodeId) -> None:
        """A manager connects to its engine."""

    def detach(self, node: NodeId, *, is_restart: bool = False) -> None:
        """The manager's process ends, or is restarted as planned."""

    def boot(self, node: NodeId) -> None:
        """The host starts."""

    def supervise(self, machine: SimulatedHost, exit_code: int) -> None:
        """The manager's process has ended."""

    def told(self, machine: SimulatedHost, report: Report) -> None:
        """A line of the log."""

    def schedule(self, scheduler: SimulatedScheduler, news: fx.ForScheduler, answer: Callable[[fx.PlanMade], None]) -> None:
        """A request to a node's scheduler."""


class SimulatedHost:
    """See the module. Invariant: `node` is None exactly while no manager's process runs."""

    def __init__(self, world: HostsWorld, host: EngineHost, seed: int) -> None:
        self.world, self.host, self.id = world, host, host.id
        self.name = world.name_of(host.id)
        self.kernel = SimulatedKernel(host, SeededRandom(seed, f"kernel {host.id}"), lambda: world.now_us, world.at)
        self.kernel.changed = self._kernel_changed
        self.kernel.expired = lambda address: world.invariants.let_go(self, address, "nobody has renewed it")
        self.disk = SimulatedDisk(SeededRandom(seed, f"journal {host.id}"))
        self.agents = SimulatedAgents(SeededRandom(seed, f"agents {host.id}"), world.at)
        self.agents.exited = self._agent_exited

        self.node: Node | None = None
        self.life = 0
        self.scheduler = SimulatedScheduler()
        self.is_paused = self.is_wanted = False
        self.is_stopping = self.starts_again = False
        self.wall_us = 0

        self.keeper = SimulatedKeeper(self)
        self.reports: list[str] = []
        self.refusal = ""
        self.interruption: tuple[int, Callable[[], None]] | None = None

        self.thawed_us = -(10**12)
        self.frozen_us = 0
        self.slept_us = -(10**12)
        self.unread = 0
        self.began_us = 0
        self.processor = ProcessorShare()
        self.agents.processor = self.processor

        self._queue: deque[fx.NodeInput] = deque()
        self._is_waiting = False
        self._rest: deque[fx.NodeEffect] = deque()
        self._timers: dict[str, Timer] = {}
        self._number = 0
        self._storing = 0

        self._held: deque[tuple[fx.ToEngine | fx.Answer, bool]] = deque()
        self.is_promise = False  # whether the present answer will last: see ClusterInvariants.promises
        self._askers: dict[int, Callable[[Json], None]] = {}
        self._steps = 0

    @property
    def now(self) -> fx.Now:
        """The time of its clocks."""
        world_us = self.world.now_us
        return fx.Now(self.host.local_us(world_us), (self.world.wall_us + world_us + self.wall_us) // US_PER_S)

    @property
    def is_behind(self) -> bool:
        """Whether there are messages of its engine that it has not read yet."""
        return self.unread > 0

    @property
    def is_storing(self) -> bool:
        """Whether its journal lacks something that the manager has: nobody is told of it yet."""
        return self._storing > 0

    @property
    def unanswered(self) -> int:
        """How many commands typed here have not ended yet."""
        return len(self._askers)

    @property
    def is_frozen(self) -> bool:
        """Whether the whole machine is paused."""
        return self.kernel.is_frozen

    # ---- the process ------------------------------------------------------------------------------------------------

    def start(self) -> None:
        """The manager's process begins, with what its disk and /run hold."""
        if self.node is not None or not self.host.is_powered:
            return
        self.life += 1
        self.began_us = self.processor.free_us = self.world.now_us
        self.scheduler = SimulatedScheduler()
        try:
            recovered = self._read_journal()
        except Refused as refusal:
            self.refusal = str(refusal)
            self.world.invariants.refused(self)
            self.world.supervise(self, EXIT_CONFIG)
            return

        self.refusal = ""
        session = int.from_bytes(self.world.entropy(8), "big")
        settings = NodeSettings(
            self.id,
            self.name,
            f"{self.id}-{self.life}-{session:x}",
            "sim",
            PARALLEL_MAX,
            newest_level=self.world.newest_level(self.id),
        )
        self.node = Node(settings, ReplicatedCib(self.id, session, recovered, settings.newest_level))
        self.is_paused = self.is_frozen
        self.world.invariants.began(self)
        self.keeper_started()
        self._connect(self.life)

    def _read_journal(self) -> Recovered | None:
        if self.disk.disk_fault is DiskFault.EIO:
            raise Refused(error("runtime.unreadable", "cannot read the journal", "Input/output error", "check the disk"))
        recovered = recover(self.disk.durable) if self.disk.durable else None
        assert recovered is not None or not self.disk.durable, "S12: a journal with bytes in it passed for none"
        return recovered

    def end(self, *, is_restart: bool = False) -> None:
        """The process ends at once; its agents and the kernel's addresses stay. `is_restart`: as planned."""
        if self.node is None:
            return
        self.node = None
        self.is_paused = self.is_stopping = False
        if self.starts_again:
            self.starts_again = False
            self.world.at(START_US, lambda: self.world.boot(self.id))

        for forgotten in (self._queue, self._rest, self._timers, self._held):
            forgotten.clear()
        self._storing = self.unread = 0
        self._is_waiting = False
        self.interruption = None
        self.disk.end_of_process()
        self.keeper.soon(ManagerLost())
        askers, self._askers = self._askers, {}
        self.world.invariants.ended(self)
        self.world.detach(self.id, is_restart=is_restart)
        for asker in askers.values():
            asker({"ok": False, "closed": True})

    def _connect(self, life: int) -> None:
        if self.node is None or self.life != life or self.host.is_attached:
            return
        if self.host.is_up and not self.is_paused:
            self.world.attach(self.id)
        else:
            self.world.at(RETRY_US, lambda: self._connect(life))

    def keeper_started(self) -> None:
        """There is an address keeper to connect to, or a manager that connects."""
        if self.node is not None and self.keeper.keeper is not None:
            self.soon(fx.KeeperConnected())

    def engine_ended(self) -> None:
        """The connection to the engine broke."""
        if self.node is not None:
            life = self.life
            self.soon(fx.EngineLost("the engine closed it"))
            self.world.at(RETRY_US, lambda: self._connect(life))

    def pause(self) -> None:
        """SIGSTOP."""
        self.is_paused = self.node is not None

    def resume(self) -> None:
        """SIGCONT: first the interrupted work, then what has waited."""
        if not self.is_paused or self.is_frozen:
            return
        self.is_paused = False
        self.slept_us = self.world.now_us
        self._hand_on()
        self._go_on()

    def share_processor(self, per_mille: int) -> None:
        """From now on its manager and agents get so much of a processor."""
        self.processor.per_mille = per_mille

    def has_run(self, for_us: int) -> bool:
        """Whether the manager's process has run all that time, however slowly."""
        since_us = max(self.began_us, self.slept_us, self.thawed_us)
        return self.node is not None and not self.is_paused and self.world.now_us - since_us >= for_us

    def rearm(self) -> None:
        """The machine was paused with its clock: no timer fired meanwhile."""
        self._queue = deque(event for event in self._queue if not isinstance(event, TimerFired))
        for room, timer in list(self._timers.items()):
            self._arm(room, timer.at_us)
        self.keeper.rearm()

    def _go_on(self) -> None:
        self._perform_rest()
        while self._queue and self.node is not None and not self.is_paused:
            if waiting_us := self.processor.waiting_us(self.world.now_us):
                self._go_on_later(waiting_us)
                return
            self._step(self._queue.popleft())

    def _go_on_later(self, waiting_us: int) -> None:
        if self._is_waiting:
            return
        self._is_waiting, life = True, self.life

        def free() -> None:
            if self.life == life:
                self._is_waiting = False
                self._go_on()

        self.world.at(waiting_us, free)

    # ---- events in --------------------------------------------------------------------------------------------------

    def feed(self, event: fx.NodeInput) -> None:
        """Something happens to the process; it waits while that does not run, or is busy."""
        if self.node is None:
            return
        if self.is_paused or self._queue or self.processor.waiting_us(self.world.now_us):
            if len(self._queue) < QUEUE_MAX:
                self._queue.append(event)
            if not self.is_paused:
                self._go_on()
            return
        self._step(event)

    def soon(self, event: fx.NodeInput) -> None:
        """Something on its way from another process."""
        life = self.life
        self.world.at(LINE_US, lambda: self.feed(event) if self.life == life else None)

    def _step(self, event: fx.NodeInput) -> None:
        assert self.node is not None
        if isinstance(event, fx.EngineSaid):
            self.unread -= 1
            self.world.invariants.heard(self, event.event)
        node, now = self.node, self.now
        effects = node.step(now, event)
        for effect in effects:
            if isinstance(effect, SetTimer):
                self.world.invariants.armed(self, effect, now.us)
        self.world.traced(self.id, event, effects)
        self.processor.work(self.world.now_us, cost_us(event, effects))
        self._perform(effects)
        self._steps += 1
        if self.node is node and self._steps % CHECK_EVERY == 0 and not self.is_paused:
            node.check()
        self.world.invariants.stepped(self)

    def engine_said(self, event: ClientEvent) -> None:
        """A frame from the engine."""
        self.unread += 1
        self.soon(fx.EngineSaid(event))

    def ask(self, asker: Callable[[Json], None], verb: str, arguments: Json) -> None:
        """A command is typed on this host."""
        if self.node is None:
            asker({"ok": False, "closed": True})
            return
        self._number += 1
        connection = self._number
        self._askers[connection] = asker
        self.soon(fx.Asked(connection, 0, 0, {"id": connection, "verb": verb, **arguments}))

    def _kernel_changed(self) -> None:
        self.keeper.soon(NETWORK_CHANGE)
        self.world.segment.changed()

    def _agent_exited(self, life: int, event: AgentExited) -> None:
        if life == self.life:
            self.feed(event)

    # ---- effects out ------------------------------------------------------------------------------------------------

    def _perform(self, effects: tuple[fx.NodeEffect, ...]) -> None:
        self._rest.extend(effects)
        self._perform_rest()

    def _perform_rest(self) -> None:
        while self._rest and not self.is_paused:
            if not self.is_interrupted():
                self._perform_one(self._rest.popleft())

    def tell(self, report: Report) -> None:
        """A line of the log."""
        self.world.told(self, report)

    def put_address(self, effect: ip.PutAddress) -> str:
        """Put it up, or renew it; why that was denied, or ""."""
        if self.world.neutron is not None and effect.ip == ADDRESS and ADDRESS not in self.kernel.held:
            self.world.neutron.put(self)
        denied = self.kernel.put(effect)
        self.world.invariants.put(self, effect.ip)
        return denied

    def is_interrupted(self) -> bool:
        """Whether something happens to the host right before the next effect of its manager or its address keeper."""
        if self.interruption is None:
            return False
        left, interrupt = self.interruption
        self.interruption = (left - 1, interrupt) if left else None
        if not left:
            interrupt()
        return not left

    def _perform_one(self, effect: fx.NodeEffect) -> None:
        match effect:
            case fx.ToEngine() | fx.Answer():
                is_promise = isinstance(effect, fx.Answer) and self.world.invariants.promises(self, effect.message)
                if self._storing and not (isinstance(effect, fx.Answer) and effect.at_once):
                    self._held.append((effect, is_promise))
                else:
                    self._speak(effect, is_promise=is_promise)
            case fx.Store(data, rewrite):
                self._store(data, rewrite=rewrite)
            case SetTimer(at_us, room):
                self._arm(room, at_us)
            case fx.Document() | fx.Follow() | fx.PreparePlans() | fx.AskPlan():
                life = self.life
                self.world.schedule(self.scheduler, effect, lambda made: self.feed(made) if self.life == life else None)
            case Tell(report):
                self.world.told(self, report)
            case fx.Keep():
                pass
            case fx.ToKeeper(request):
                self.keeper.soon(request)
            case AskService(run):  # whatever is asked is well here
                self.feed(Answered(run, is_good=True))
            case RunAgent():
                self.agents.run(self.life, effect, self.world.now_us)
            case Call() | Identify() | ex.RunUnit() | ex.WatchProcess():
                assert not isinstance(effect, ex.RunUnit | ex.WatchProcess), f"no units, no agents of old here: {effect}"
                self._cloud.perform(self, effect)
            case EndAgent():
                self.agents.end(self.life, effect)
            case fx.Stop(exit_code, _):
                self.world.invariants.stopped(self, exit_code)
                self.end()
                self.world.supervise(self, exit_code)

    @property
    def _cloud(self) -> Cloud:
        assert self.world.neutron is not None, "no cloud is configured here"
        return self.world.neutron

    def _speak(self, effect: fx.ToEngine | fx.Answer, *, is_promise: bool) -> None:
        if isinstance(effect, fx.Answer):
            message = effect.message
            asker = self._askers.get(effect.connection)
            if asker is not None:
                if message.get("end", True):
                    del self._askers[effect.connection]
                self.is_promise = is_promise
                asker(message)
            return
        host, life, request = self.host, self.host.life, effect.request
        if host.is_attached:
            self.world.at(LINE_US, lambda: self._request(life, request))

    def _request(self, life: int, request: ClientRequest) -> None:
        host = self.host
        if host.is_up and host.life == life and (host.is_attached or isinstance(request, Leave)):
            self.world.give(self.id, Requested(request))

    def _arm(self, room: str, at_us: int) -> None:
        self._number += 1
        timer = self._timers[room] = Timer(self._number, at_us)
        self._ring(room, timer)

    def _ring(self, room: str, timer: Timer) -> None:
        self.world.at(max(0, self.host.world_us(timer.at_us) - self.world.now_us), lambda: self._rang(room, timer))

    def _rang(self, room: str, timer: Timer) -> None:
        if self._timers.get(room) is timer and not self.is_frozen:
            del self._timers[room]
            self.feed(TimerFired(room))

    # ---- disk -------------------------------------------------------------------------------------------------------

    def _store(self, data: bytes, *, rewrite: bool) -> None:
        if self.disk.has_failed:
            return
        self._storing += 1
        life = self.life
        waiting_us = self.disk.latency_us() + LINE_US * len(self.disk.pending_writes)
        self.disk.begin(data, rewrite=rewrite)
        self.world.at(waiting_us, lambda: self._stored(life))

    def _stored(self, life: int) -> None:
        if self.life != life or self.node is None or not self.disk.pending_writes:
            return
        if self.is_frozen or (self.is_paused and self.disk.disk_fault not in (DiskFault.NONE, DiskFault.SLOW)):
            self.world.at(RETRY_US, lambda: self._stored(life))
            return
        fault = self.disk.land()
        if fault:
            held = tuple(effect for effect, _ in self._held)
            self._held.clear()
            self._storing = 0
            self.disk.pending_writes.clear()
            self._queue.appendleft(fx.DiskFailed(fault, held))  # before all that waits: nothing more is said as if it were stored
            self._go_on()
            self.world.at(DISK_RETRY_US, lambda: self._try_disk(life))
            return
        self._storing = max(0, self._storing - 1)
        if self.is_paused:
            return  # the event loop delivers it when it runs again; see resume
        self._hand_on()

    def _try_disk(self, life: int) -> None:
        if self.life != life or self.node is None:
            return
        if self.is_frozen or not self.disk.reopen():
            self.world.at(DISK_RETRY_US, lambda: self._try_disk(life))
        else:
            self.feed(fx.DiskWorks())

    def _hand_on(self) -> None:
        while self._held and not self._storing:
            effect, is_promise = self._held.popleft()
            self._speak(effect, is_promise=is_promise)
