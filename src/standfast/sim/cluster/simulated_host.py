"""Simulates two processes of a host: the resource manager, and the keeper, which manages the failover IPs.

Their decisions are made by the production classes `ManagerEventRouter` and `AddressKeeper`. Only the I/O is simulated, which
in production is done by runtime/manager/manager_process.py and runtime/keeper/address_keeper_process.py.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Generic, Protocol, TypeVar

from standfast.agents.check.health_checks import CheckResult, CheckTcpService
from standfast.agents.database.contract import DriveServer
from standfast.agents.ip import ip_effects as ip
from standfast.agents.ip.keeper_stand_in import KeeperStandIn
from standfast.base.api_message import ApiMessage
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired, TimerName
from standfast.base.ids import US_PER_MS, US_PER_S, Entropy, NodeId
from standfast.base.operations import AgentExited, KillAgent, RunAgent
from standfast.base.report import LogReport, Refused, Report, error
from standfast.cib.journal import RecoveredRecord, recover_newest_record
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.clouds.cloud_contract import RecordClaim
from standfast.controller import node_effects as fx
from standfast.engine.engine_contract import Alive, ClientEvent, ClientRequest, CongestionChanged, LeaveCluster
from standfast.engine.engine_effects import Requested
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.engine.serving_state import ServingState
from standfast.executor import executor_effects as ex
from standfast.processes.keeper import AddressKeeper, KeeperEffect, KeeperInput, ManagerLost
from standfast.processes.manager import ManagerEventRouter, ManagerStartupSettings
from standfast.sharing.sharing_effects import (
    AccessSecrets,
    ConnectionsScanned,
    ScanConnections,
    SecretStore,
    TickleConnections,
)
from standfast.sim.cluster.network_segment import NetworkSegment
from standfast.sim.cluster.simulated_kernel import NIC, DiskFault, PendingWrite, SimulatedDisk, SimulatedKernel
from standfast.sim.cluster.simulated_processes import (
    AgentProcess,
    SimulatedAgents,
    SimulatedCpuBacklog,
    SimulatedScheduler,
    manager_cpu_cost_us,
)
from standfast.sim.cluster.simulated_secrets import SimulatedSecrets
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import EngineHost, SimulationWorld

IPC_LATENCY_US = 40
"""The latency of a message between two processes on the same host."""

ENGINE_RECONNECT_INTERVAL_US = 50 * US_PER_MS
KEEPER_RECONNECT_INTERVAL_US = 50 * US_PER_MS
FAILED_DISK_RETRY_INTERVAL_US = 5 * US_PER_S
UNIT_CRASH_NOTICED_US = US_PER_S
"""As CRASH_GRACE_S in runtime/agents/unit_watch.py."""
QUEUED_EVENTS_MAX = 100_000
PARALLEL_OPERATIONS_MAX = 4
DISTANT_PAST_TIMESTAMP_US = -(10**12)

Event = TypeVar("Event")
Effect = TypeVar("Effect")


class WorldSeenByHost(SimulationWorld, Protocol):
    """What a simulated host needs from the surrounding cluster simulation (implemented in cluster_world.py)."""

    seed: int
    wall_us: int
    entropy: Entropy
    segment: NetworkSegment
    further_segments: dict[str, NetworkSegment]

    def name_of(self, node: NodeId) -> str: ...
    def engine_grace_ms(self, node: NodeId, /) -> int: ...
    def configured_nodes(self, node: NodeId, /) -> tuple[tuple[NodeId, str], ...]: ...
    def newest_level(self, node: NodeId, /) -> int: ...
    def peer_addresses(self, node: NodeId) -> tuple[str, ...]: ...
    def attach(self, node: NodeId) -> None: ...
    def manager_ended(self, node: NodeId, *, is_restart: bool) -> None: ...
    def on_manager_exit(self, node: NodeId, exit_code: int) -> None: ...
    def random_planning_time_us(self) -> int: ...


class SimulatedProcess(ABC, Generic[Event, Effect]):
    """A simulated process that takes events from a queue, and performs the effects (I/O requests) that each one causes.

    Events stay queued while the process is paused or busy. A pause can begin between two effects of one event.

    `life` counts the starts of the process. Events addressed to it before its latest start are dropped.
    """

    def __init__(self, world: WorldSeenByHost, host: EngineHost, kernel: SimulatedKernel) -> None:
        self.world, self.host, self.id, self.kernel = world, host, host.id, kernel
        self.life = 0
        self.is_running = self.is_paused = self._is_waiting = False
        self.began_us, self.slept_us = 0, DISTANT_PAST_TIMESTAMP_US
        self.processor = SimulatedCpuBacklog()
        self.timers: dict[TimerName, SetTimer] = {}
        self._queue: deque[Event | TimerFired] = deque()
        self._effects: deque[Effect] = deque()

    @property
    def is_frozen(self) -> bool:
        """True if the whole virtual machine is paused."""
        return self.kernel.is_frozen

    def pause(self) -> None:
        """Pause the process, as SIGSTOP does."""
        self.is_paused = self.is_running

    def resume(self) -> None:
        """Resume the process, as SIGCONT does. It first finishes the event that the pause interrupted, then handles the queue."""
        if self.is_paused and not self.is_frozen:
            self.is_paused = False
            self.slept_us = self.world.now_us
            self._on_resumed()

    def reschedule_timers(self) -> None:
        """Set this process's timers again after its virtual machine was paused.

        No timer fires during the pause, and the machine's clock may have shifted. A timer that fired before the pause stays
        in the queue, as it does in a real event loop.
        """
        for timer in list(self.timers.values()):
            self._arm_timer(timer)

    def handle_or_queue_event(self, event: Event | TimerFired) -> None:
        if self.is_running:
            if len(self._queue) < QUEUED_EVENTS_MAX:
                self._queue.append(event)
            self._handle_queued_events()

    def deliver_soon(self, event: Event, after_us: int = IPC_LATENCY_US) -> None:
        """Deliver an event to this process after the inter-process latency."""
        self._schedule(after_us, lambda: self.handle_or_queue_event(event))

    def perform(self, effects: tuple[Effect, ...]) -> None:
        self._effects.extend(effects)
        while self._effects and not self.is_paused:
            self._perform_next_effect()

    def tell(self, report: Report) -> None:
        """Log a report. This does nothing unless a subclass overrides it."""

    @abstractmethod
    def _decide(self, event: Event | TimerFired) -> tuple[Effect, ...]: ...

    @abstractmethod
    def _perform_one(self, effect: Effect) -> None: ...

    def _on_process_started(self) -> None:
        self.is_running, self.is_paused = True, self.is_frozen
        self.began_us = self.processor.free_us = self.world.now_us

    def _on_process_ended(self) -> None:
        self.is_running = self.is_paused = self._is_waiting = False
        for forgotten in (self._queue, self._effects, self.timers):
            forgotten.clear()

    def _on_resumed(self) -> None:
        self.perform(())
        self._handle_queued_events()

    def _schedule(self, after_us: int, callback: Callable[[], None]) -> None:
        life = self.life
        self.world.at(after_us, lambda: callback() if self.life == life else None)

    def _step(self, event: Event | TimerFired) -> None:
        self.perform(self._decide(event))

    def _perform_next_effect(self) -> None:
        self._perform_one(self._effects.popleft())

    def _handle_queued_events(self) -> None:
        while self._queue and not self.is_paused:
            if waiting_us := self.processor.delay_until_cpu_is_free_us(self.world.now_us):
                if not self._is_waiting:
                    self._is_waiting = True
                    self._schedule(waiting_us, self._on_cpu_available)
                return
            self._step(self._queue.popleft())

    def _on_cpu_available(self) -> None:
        self._is_waiting = False
        self._handle_queued_events()

    def _arm_timer(self, request: SetTimer) -> None:
        # Store a fresh copy of the timer, so that `ring` can tell by identity whether the timer has been set again since.
        timer = self.timers[request.name] = SetTimer(request.at_us, request.name)

        def ring() -> None:
            if self.timers.get(timer.name) is timer and not self.is_frozen:
                del self.timers[timer.name]
                self.handle_or_queue_event(TimerFired(timer.name))

        self.world.at(max(0, self.host.to_simulation_time_us(timer.at_us) - self.world.now_us), ring)


@dataclass(frozen=True, slots=True)
class NetworkChange:
    """The event that the kernel's network state has changed, like a netlink notification.

    The event carries no data. The receiving process reads the current state when it handles the event.
    """


class SimulatedKeeper(SimulatedProcess[KeeperInput | NetworkChange, KeeperEffect]):
    """Simulates the keeper, which is the process that adds and removes a host's failover IPs.

    The attribute `held` replaces the real process's state files in /run. Invariant: `keeper` is not None exactly
    while the process runs.
    """

    def __init__(self, manager: SimulatedHost) -> None:
        super().__init__(manager.world, manager.host, manager.kernel)
        self._manager = manager
        self.keeper: AddressKeeper | None = None
        self.is_being_killed = False
        """True if the process has been killed, but still hangs in the kernel."""
        self.held: dict[str, tuple[tuple[str, str], ...]] = {}
        self._membership = ConfirmedMembership()
        self._reported: ServingState | None = None
        self._unreported: ConfirmedMembership | None = None
        """The last membership of a previous engine, until the keeper runs and can pass it on to the new one."""

    def start(self) -> None:
        if self.is_running or not self.host.is_powered:
            return
        self.life += 1
        self._on_process_started()
        self.keeper = AddressKeeper(self.world.peer_addresses(self.id), tuple(self.held.items()))
        self.perform(self.keeper.start(self.host.to_host_time_us(self.world.now_us)))
        self.deliver_soon(NetworkChange())
        if self.host.is_up:
            self.deliver_soon(self._membership)
        if self._manager.is_running:
            self._manager.deliver_soon(fx.KeeperConnected())

    def end(self) -> None:
        """Kill the keeper, the process that manages the failover IPs. Those IPs stay in the kernel."""
        self.keeper = self._unreported = None
        self.is_being_killed = False
        self._on_process_ended()
        self.kernel.watched.clear()
        self._manager.disconnect_from_keeper()

    def on_membership(self, membership: ConfirmedMembership) -> None:
        """Deliver a new cluster membership to the address keeper, and save it for delivery after a restart of the keeper."""
        self._membership = membership
        self.deliver_soon(membership)

    def engine_started(self) -> None:
        """Handle a restart of the cluster engine: the address keeper sends it the last membership that the keeper knows."""
        if self.keeper is not None:
            self._unreported = self._membership if self.is_paused else self.keeper.membership
        else:
            self._membership = ConfirmedMembership()  # No process is left that knows what the previous engine has confirmed.
        self._reported = None
        self._report_to_engine()

    def resume(self) -> None:
        super().resume()
        self._report_to_engine()

    def _step(self, event: KeeperInput | NetworkChange) -> None:
        super()._step(event)
        self._report_to_engine()

    def _report_to_engine(self) -> None:
        if self.keeper is None or self.is_paused or not self.host.is_up:
            return
        if (former := self._unreported) is not None:
            self._unreported = None
            self.world.at(IPC_LATENCY_US, lambda: self.world.give(self.id, former))
        state = self.keeper.serving_state(is_serving=bool(self.held))
        if state != self._reported:
            self._reported = state
            self.world.at(IPC_LATENCY_US, lambda: self.world.give(self.id, state))

    def _decide(self, event: KeeperInput | NetworkChange) -> tuple[KeeperEffect, ...]:
        assert self.keeper is not None
        happened = self.kernel.report() if isinstance(event, NetworkChange) else event
        return self.keeper.step(self.host.to_host_time_us(self.world.now_us), happened)

    def _perform_one(self, effect: KeeperEffect) -> None:
        match effect:
            case _ if isinstance(effect, ip.KeeperAnswer):
                self._manager.deliver_soon(effect)
            case SetTimer():
                self._arm_timer(effect)
            case LogReport(report):
                self._manager.tell(report)
            case ip.RenewAddresses():
                for put in effect.one_by_one():
                    self._perform_one(put)
            case ip.PersistHeldAddress(resource, None):
                self.held.pop(resource, None)
            case ip.PersistHeldAddress(resource, parameters) if parameters is not None:
                self.held[resource] = parameters
            case _:
                self._perform_network_effect(effect)

    def _perform_network_effect(self, effect: KeeperEffect) -> None:
        kernel = self.kernel
        match effect:
            case ip.PutAddress():
                if reason := kernel.add_or_renew_address(effect):
                    self.deliver_soon(ip.KernelRequestRefused(effect, reason))
            case ip.DropAddress(_, address, _):
                kernel.drop_address(address, is_by_keeper=True)
                self.deliver_soon(NetworkChange())
            case ip.RestoreRoute(route):
                kernel.add_route(route)
            case ip.ReadNetworkState():
                self.deliver_soon(NetworkChange())
            case ip.SendAddressProbe(interface, address, to):
                self._segment_of(interface).send_arp_probe(self.id, address, to)
            case ip.SurveyReachability():
                self._segment_of(effect.interface).start_neighbour_survey(self.id, effect)
            case ip.AnnounceAddress(interface, address, _):
                self._segment_of(interface).announce(self.id, address)
            case ip.SendHandoverSignal(interface, address, signal) if address not in kernel.held:
                self._segment_of(interface).broadcast_handover_signal(self.id, signal)
            case ip.ListenForClients(_, address):
                kernel.overheard.add(address)
            case ip.SetArpAndNdpListening(_, address, True):
                kernel.watched[address] = None
            case ip.SetArpAndNdpListening(_, address, False):
                kernel.watched.pop(address, None)

    def _segment_of(self, interface: str) -> NetworkSegment:
        return self.world.segment if interface == NIC else self.world.further_segments[interface]


class SimulatedHost(SimulatedProcess[fx.NodeInput, fx.NodeEffect]):
    """Simulates a host's resource manager process, and owns the host's simulated kernel, disk, agents and address keeper.

    `units` maps systemd unit names to resource ids. `tcp_connections` holds the clients' open connections by failover IP, and
    `tickled` the dead ones that this host is ending.

    Invariants: `node` is not None exactly while the process runs. As in production, messages that follow a journal write
    (`WriteJournalData`) are held back until that write is on disk or has stalled.
    """

    def __init__(self, world: WorldSeenByHost, host: EngineHost) -> None:
        super().__init__(world, host, SimulatedKernel(world, host, SeededRandom(world.seed, f"kernel {host.id}")))
        self.name = world.name_of(host.id)
        self.kernel.changed = self._on_kernel_network_changed
        self.disk = SimulatedDisk(SeededRandom(world.seed, f"journal {host.id}"))
        self.agents = SimulatedAgents(world.at, self._on_agent_exited)
        self.agents.crashed = self._on_service_crashed
        self.units: dict[str, str] = {}
        self._watched_units: dict[str, ex.UnitEnded] = {}
        """For each service whose last systemd job was a monitor, what the manager hears of its crash."""
        self.database_driver: Callable[[DriveServer], None] | None = None
        """Without a driver, a built-in database is imitated like the resource of any other agent."""
        self.secrets: SecretStore = SimulatedSecrets()
        self.tcp_connections: dict[str, frozenset[bytes]] = {}
        self.tickled: dict[str, frozenset[bytes]] = {}
        self.finished_claims: frozenset[str] = frozenset()
        self.is_node_started = False
        """The marker in /run that tells a manager that its predecessor did not stop the services."""
        self.keeper = SimulatedKeeper(self)
        self._connected_lives = (0, 0)
        """The `life` of the manager and of the keeper that last connected. Without a connection, requests are dropped."""
        self._stand_in = KeeperStandIn(0)
        self.scheduler = SimulatedScheduler()
        self.node: ManagerEventRouter | None = None
        self.refusal = ""
        self.is_wanted = self.is_stopping = self.starts_again = False
        self.is_engine_leaving = False
        self.wall_us = self.frozen_us = 0
        self.thawed_us = DISTANT_PAST_TIMESTAMP_US
        self._storing = self._connections = 0
        self._awaited_writes = 0
        """How many of the writes under way must end before a message leaves."""
        self._is_disk_stalled = False
        self._held: deque[fx.ToEngine | fx.ReplyToClient] = deque()
        self._reply_callbacks: dict[fx.ClientId, Callable[[ApiMessage], None]] = {}

    @property
    def now(self) -> fx.Now:
        world_us = self.world.now_us
        return fx.Now(self.host.to_host_time_us(world_us), (self.world.wall_us + world_us + self.wall_us) // US_PER_S)

    def start(self) -> None:
        """Start the manager with the CIB from its journal. If that is damaged or unreadable, the manager exits at once."""
        if self.is_running or self.is_engine_leaving or not self.host.is_powered:
            return
        self.life += 1
        was_node_started, self.is_node_started = self.is_node_started, True
        try:
            recovered = self._read_journal()
        except Refused as refusal:
            self.refusal = str(refusal)
            self.world.on_manager_exit(self.id, refusal.exit_code)
            return

        self.refusal = ""
        self.scheduler = self._new_scheduler()
        session, level = int.from_bytes(self.world.entropy(8), "big"), self.world.newest_level(self.id)
        settings = ManagerStartupSettings(
            self.id,
            self.name,
            f"{self.id}-{self.life}-{session:x}",
            "sim",
            PARALLEL_OPERATIONS_MAX,
            SeededRandom(self.world.seed, f"keys {session}").bytes,
            left_operations=self.agents.running_operations(),
            is_node_started=was_node_started,
            engine_grace_ms=self.world.engine_grace_ms(self.id),
            configured_nodes=self.world.configured_nodes(self.id),
            finished_claims=self.finished_claims,
            newest_level=level,
            has_database_drivers=self.database_driver is not None,
        )
        self.node = self._new_event_router(settings, ReplicatedCib(self.id, session, recovered))
        self._on_process_started()
        self._stand_in = KeeperStandIn(self.now.us)
        self.perform(self.node.start(self.now))
        if self.keeper.is_running and not self.keeper.is_being_killed:
            self.deliver_soon(fx.KeeperConnected())
        else:
            self._ask_stand_in()
        self._connect_to_engine()

    def end(self, *, is_restart: bool = False) -> None:
        """End the manager process immediately, leaving agents and addresses in place. `is_restart` marks a planned restart."""
        if not self.is_running:
            return
        self.node = None
        self._on_process_ended()
        self._held.clear()
        self._storing, self._awaited_writes, self._is_disk_stalled = 0, 0, False
        self.disk.resolve_writes_after_crash()
        self.keeper.deliver_soon(ManagerLost())
        askers, self._reply_callbacks = self._reply_callbacks, {}
        self.world.manager_ended(self.id, is_restart=is_restart)
        for asker in askers.values():
            asker({"ok": False, "closed": True})

    def engine_ended(self) -> None:
        self.is_engine_leaving = False
        if self.is_running:
            self.deliver_soon(fx.EngineLost("the engine closed it"))
            self._schedule(ENGINE_RECONNECT_INTERVAL_US, partial(self._connect_to_engine, is_reconnect=True))

    def disconnect_from_keeper(self) -> None:
        """Let the stand-in answer for the keeper until the next one has connected."""
        if self.is_running and self._is_keeper_connected:
            self._connected_lives = (0, 0)
            self._stand_in.on_disconnected(self.now.us)
            self._schedule(IPC_LATENCY_US, self._ask_stand_in)

    @property
    def _is_keeper_connected(self) -> bool:
        return self._connected_lives == (self.life, self.keeper.life)

    def _ask_stand_in(self) -> None:
        if not self.is_running or self._is_keeper_connected:
            return
        if not self.is_paused and self._stand_in.is_needed(self.now.us):
            for answer in self._stand_in.answer(self.kernel.held):
                self.handle_or_queue_event(answer)
        self._schedule(KEEPER_RECONNECT_INTERVAL_US, self._ask_stand_in)

    def on_engine_event(self, event: ClientEvent) -> None:
        self.deliver_soon(fx.EngineEvent(event))

    def ask(self, asker: Callable[[ApiMessage], None], verb: str, arguments: ApiMessage) -> None:
        """Send a local API request to this host's manager, and pass each reply to `asker`."""
        if not self.is_running:
            asker({"ok": False, "closed": True})
            return
        self._connections += 1
        self._reply_callbacks[self._connections] = asker
        self.deliver_soon(fx.ClientRequested(self._connections, 0, 0, {"id": self._connections, "verb": verb, **arguments}))

    def _new_scheduler(self) -> SimulatedScheduler:
        return SimulatedScheduler()

    def _new_event_router(self, settings: ManagerStartupSettings, cib: ReplicatedCib) -> ManagerEventRouter:
        return ManagerEventRouter(settings, cib)

    def _read_journal(self) -> RecoveredRecord | None:
        if self.disk.disk_fault is DiskFault.EIO:
            raise Refused(error("runtime.unreadable", "cannot read the journal", "Input/output error", "check the disk"))
        recovered = recover_newest_record(self.disk.durable) if self.disk.durable else None
        assert recovered is not None or not self.disk.durable, "S12: a journal with bytes in it passed for none"
        return recovered

    def _connect_to_engine(self, *, is_reconnect: bool = False) -> None:
        if not self.is_running or self.host.is_attached:
            return
        if self.host.is_up and not self.is_paused:
            if is_reconnect:
                self.on_engine_event(CongestionChanged(congested=False))
            self.world.attach(self.id)
        else:
            self._schedule(ENGINE_RECONNECT_INTERVAL_US, partial(self._connect_to_engine, is_reconnect=is_reconnect))

    def _on_resumed(self) -> None:
        self._send_held_messages()
        super()._on_resumed()

    def _on_kernel_network_changed(self) -> None:
        self.keeper.deliver_soon(NetworkChange())
        self.world.segment.changed()

    def _on_service_crashed(self, service: str) -> None:
        if self.node is not None and service in self._watched_units:
            self.deliver_soon(self._watched_units[service], UNIT_CRASH_NOTICED_US)

    def _on_agent_exited(self, incarnation: int, event: AgentExited) -> None:
        if incarnation == self.life:
            self.handle_or_queue_event(event)

    def _decide(self, event: fx.NodeInput) -> tuple[fx.NodeEffect, ...]:
        assert self.node is not None
        if isinstance(event, fx.KeeperConnected) and self.keeper.is_running and not self.keeper.is_being_killed:
            self._connected_lives = self.life, self.keeper.life
            self._stand_in.on_connected(self.now.us)
        elif isinstance(event, fx.KeeperConnected):
            self._schedule(KEEPER_RECONNECT_INTERVAL_US, self._ask_stand_in)
        self._stand_in.on_answer(event)
        effects = self.node.step(self.now, event)
        self.processor.add_cpu_work(self.world.now_us, manager_cpu_cost_us(event, effects))
        return effects

    def _perform_one(self, effect: fx.NodeEffect) -> None:
        match effect:
            case fx.ToEngine(Alive()):
                self._send_message(effect)
            case fx.ToEngine() | fx.ReplyToClient(at_once=False) if self._awaited_writes and not self._is_disk_stalled:
                self._held.append(effect)
            case fx.ToEngine() | fx.ReplyToClient():
                self._send_message(effect)
            case fx.WriteJournalData():
                self._queue_journal_write(effect)
            case SetTimer():
                self._arm_timer(effect)
            case fx.Document() | fx.Follow() | fx.PreparePlans() | fx.AskPlan():
                if made := self.scheduler.handle_request(effect, (self.world.wall_us + self.world.now_us) // US_PER_S):
                    self._on_plan_made(made)
            case LogReport(report):
                self.tell(report)
            case fx.ToKeeper(request):
                self._stand_in.on_request(request)
                if self._is_keeper_connected:
                    self.keeper.deliver_soon(request)
            case RunAgent() | ex.RunSystemdJob() | ex.WatchInheritedProcess() | KillAgent():
                self._perform_agent_effect(effect)
            case fx.ExitManager(exit_code, _):
                self.is_node_started = exit_code != 0
                self.end()
                self.world.on_manager_exit(self.id, exit_code)
            case _:
                self._perform_outbound_request(effect)

    def _perform_outbound_request(self, request: fx.NodeEffect) -> None:
        match request:
            case CheckTcpService(run):  # Service health checks always succeed in the simulation.
                self.handle_or_queue_event(CheckResult(run, is_good=True))
            case DriveServer() if self.database_driver is not None:
                self.database_driver(request)
            case RecordClaim(ip, is_finished):
                self.finished_claims = self.finished_claims | {ip} if is_finished else self.finished_claims - {ip}
            case AccessSecrets():
                self.deliver_soon(request.perform(self.secrets))
            case ScanConnections():
                self.deliver_soon(ConnectionsScanned(dict(self.tcp_connections)))
            case TickleConnections(address, dead):
                self.tickled[address.ip] = frozenset(dead)

    def _perform_agent_effect(self, effect: RunAgent | ex.RunSystemdJob | ex.WatchInheritedProcess | KillAgent) -> None:
        match effect:
            case RunAgent():
                self.agents.run(self.life, effect)
            case ex.RunSystemdJob():
                unit, action = effect.unit.removesuffix(".service"), "monitor" if effect.verb == "status" else effect.verb
                service = self.units.get(unit, unit)
                self._watched_units.pop(service, None)
                if action == "monitor":
                    self._watched_units[service] = ex.UnitEnded(effect.resource)
                self.agents.begin_agent_action(AgentProcess(effect.run, self.life, service, action))
            case ex.WatchInheritedProcess():
                self.agents.watch_inherited_process(self.life, effect)
            case KillAgent():
                self.agents.end(self.life, effect)

    def _on_plan_made(self, made: fx.PlanMade) -> None:
        self.deliver_soon(made, self.world.random_planning_time_us())

    def _send_message(self, effect: fx.ToEngine | fx.ReplyToClient) -> None:
        if isinstance(effect, fx.ToEngine):
            if self.host.is_attached:
                self.is_engine_leaving |= isinstance(effect.request, LeaveCluster)
                self.world.at(IPC_LATENCY_US, partial(self._send_request_to_engine, self.host.life, effect.request))
        elif (asker := self._reply_callbacks.get(effect.connection)) is not None:
            if effect.message.get("end", True):
                del self._reply_callbacks[effect.connection]
            asker(effect.message)

    def _send_request_to_engine(self, incarnation: int, request: ClientRequest) -> None:
        host = self.host
        if host.is_up and host.life == incarnation and (host.is_attached or isinstance(request, LeaveCluster)):
            self.world.give(self.id, Requested(request))

    def _queue_journal_write(self, write: fx.WriteJournalData) -> None:
        if not self.disk.has_failed:
            self._storing += 1
            if write.is_awaited:
                self._awaited_writes = self._storing
            latency_us = self.disk.latency_us()
            self._schedule(latency_us + IPC_LATENCY_US * len(self.disk.pending_writes), self._on_journal_write_done)
            self.disk.pending_writes.append(PendingWrite(write.data, write.rewrite))
            if latency_us > fx.DISK_STALL_US:
                self._schedule(fx.DISK_STALL_US, self._on_journal_write_overdue)

    def _on_journal_write_overdue(self) -> None:
        if not self.is_running or not self._storing or self._is_disk_stalled:
            return
        if self.is_paused:
            self._schedule(ENGINE_RECONNECT_INTERVAL_US, self._on_journal_write_overdue)
            return
        self._is_disk_stalled = True
        self._report_disk_first(fx.DiskStalled(tuple(self._held)))

    def _report_disk_first(self, event: fx.DiskFailed | fx.DiskStalled) -> None:
        """Report the disk's fault before all queued events, whose handlers could otherwise confirm the write as saved."""
        self._held.clear()
        self._queue.appendleft(event)
        self._handle_queued_events()

    def _on_journal_write_done(self) -> None:
        if not self.is_running or not self.disk.pending_writes:
            return
        if self.is_frozen or (self.is_paused and not self.disk.is_working):
            self._schedule(ENGINE_RECONNECT_INTERVAL_US, self._on_journal_write_done)
        elif fault := self.disk.complete_write():
            self._storing, self._awaited_writes, self._is_disk_stalled = 0, 0, False
            self.disk.pending_writes.clear()
            self._report_disk_first(fx.DiskFailed(fault, tuple(self._held)))
            self._schedule(FAILED_DISK_RETRY_INTERVAL_US, self._retry_failed_disk)
        else:
            self._storing = max(0, self._storing - 1)
            self._awaited_writes = max(0, self._awaited_writes - 1)
            if self._is_disk_stalled and not self._storing:
                self._is_disk_stalled = False
                self.handle_or_queue_event(fx.DiskCaughtUp())
            # Messages that waited for this disk write are sent now or, if the process is paused, when it resumes.
            if not self.is_paused:
                self._send_held_messages()

    def _retry_failed_disk(self) -> None:
        if self.is_running and (self.is_frozen or not self.disk.reopen()):
            self._schedule(FAILED_DISK_RETRY_INTERVAL_US, self._retry_failed_disk)
        else:
            self.handle_or_queue_event(fx.DiskRecovered())

    def _send_held_messages(self) -> None:
        while self._held and not self._awaited_writes:
            self._send_message(self._held.popleft())
