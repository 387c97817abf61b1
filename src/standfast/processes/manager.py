"""Connects the parts of the manager's decision logic in `ManagerEventRouter`, which does no I/O.

    ManagerEventRouter.step(now, event) -> effects, in the order in which they must be performed

The daemon and the simulator both use this class. It only routes: each effect of one part either becomes an event for another
part, or is returned to the runtime.

Once the runtime has performed the effects of a step, it gives that step's `observations` to `observers`. So the history, the
log and the alerts never delay a failover, and their errors cannot stop the manager.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from enum import Enum, auto
from types import UnionType
from typing import Any, cast

from standfast.agents.check.asked_checks import AskedChecks
from standfast.agents.check.health_checks import CheckFailureDue, CheckInput, HealthChecks, SetNodeAttribute
from standfast.agents.database.contract import DriverAnswered, Publication
from standfast.agents.database.databases import Databases
from standfast.agents.ip.ip_effects import ClusterLinkState, KeeperRequest, RestartAddressAnnouncements, ServicesMayRunUntil
from standfast.agents.local_resources import LocalResources
from standfast.agents.notify.notify_agent import LocalResourceChanged, NotifyAgent
from standfast.base.agent_names import FAILOVER_IP, HEALTH_CHECK_AGENT, NOTIFY_AGENT, REMOTE_CONNECTION_AGENT
from standfast.base.cluster_events import OperationStarted
from standfast.base.dataclass import dataclass
from standfast.base.effects import ControllerTimer, Timer, TimerFired
from standfast.base.health_ties import CheckedService, checked_services
from standfast.base.ids import NodeId
from standfast.base.operations import (
    AgentExited,
    CancelNativeOperation,
    NativeOperationDone,
    NativeResourceStateChanged,
    OperationRequest,
    OpStatus,
    RunAgent,
    RunNativeOperation,
    RunOwner,
    SecretsAwaited,
    StartMayBeRetried,
)
from standfast.base.primitive_settings import has_monitor_operation
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.report import LogReport
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.clouds.cloud_contract import GateChanged, SetPermanentAttributes
from standfast.clouds.provider_routes import ProviderRoutes
from standfast.clouds.route_reconciler import ProviderReplied
from standfast.controller import cib_queries
from standfast.controller.controller import Controller
from standfast.controller.node.keeper_requests import KeeperRequestTracker
from standfast.controller.node_effects import (
    AnswerFromHost,
    EngineEvent,
    EngineLost,
    ExitManager,
    HistoryQuery,
    KeeperConnected,
    NodeEffect,
    NodeInput,
    Now,
    ToEngine,
    ToKeeper,
)
from standfast.controller.observers.observer_effects import HELD_UP_US_MIN, ManagerWasHeldUp, Observation
from standfast.controller.observers.observers import Observers
from standfast.controller.present_managers import LocalNodeIdentity
from standfast.engine.engine_contract import (
    Broadcast,
    BroadcastDelivered,
    DetachManager,
    LeaveCluster,
    StepDownTerms,
    ViewInstalled,
)
from standfast.engine.engine_effects import ToClient
from standfast.engine.engine_outage import EngineOutageHandler
from standfast.executor import executor_effects as ex
from standfast.executor.agent_environment import Settings, base_environment
from standfast.executor.executor import RESOURCES_MAX, Executor
from standfast.executor.started_resources import MetadataCache
from standfast.fencing import device_actions as fencing
from standfast.fencing import fencing_effects as fence
from standfast.openstack import openstack_effects as cloud
from standfast.openstack import openstack_node as openstack
from standfast.openstack.start_gate import OpenStackGate
from standfast.remote import remote_effects as remote
from standfast.remote.remote_nodes import RemoteConnectionResources
from standfast.sharing import connection_exchange, secret_exchange
from standfast.sharing.shared_connections import SharedConnections
from standfast.sharing.shared_secrets import SharedSecrets
from standfast.sharing.sharing_effects import (
    ConnectionsScanned,
    ListSecrets,
    SecretsAccessed,
)

INTERNAL_EVENTS_PER_INPUT_MAX = 10_000
"""The maximum number of internal events that one input may cause. Exceeding it means an endless loop, which is a bug."""


class Part(Enum):
    """A state machine inside the manager."""

    CONTROLLER = auto()
    EXECUTOR = auto()
    FENCING = auto()
    HEALTH_CHECKS = auto()
    DATABASES = auto()
    NOTIFY = auto()
    REMOTE = auto()
    CLOUD = auto()
    ROUTES = auto()
    SECRETS = auto()
    CONNECTIONS = auto()


_PART_BY_TIMER = {
    Timer.EXECUTOR: Part.EXECUTOR,
    Timer.FENCING: Part.FENCING,
    Timer.DATABASES: Part.DATABASES,
    Timer.NOTIFY: Part.NOTIFY,
    Timer.REMOTE: Part.REMOTE,
    Timer.CLOUD: Part.CLOUD,
    Timer.ROUTES: Part.ROUTES,
    Timer.SECRETS: Part.SECRETS,
    Timer.CONNECTION_SCAN: Part.CONNECTIONS,
    Timer.CONNECTION_UPDATE: Part.CONNECTIONS,
}
_PART_BY_RUN_OWNER = {
    RunOwner.EXECUTOR: Part.EXECUTOR,
    RunOwner.FENCING: Part.FENCING,
    RunOwner.HEALTH_CHECKS: Part.HEALTH_CHECKS,
    RunOwner.NOTIFY: Part.NOTIFY,
    RunOwner.REMOTE: Part.REMOTE,
}
_PART_BY_NATIVE_AGENT = {HEALTH_CHECK_AGENT: Part.HEALTH_CHECKS, NOTIFY_AGENT: Part.NOTIFY, REMOTE_CONNECTION_AGENT: Part.REMOTE}
"""The built-in agents that run inside the manager. The failover IP runs in the address keeper."""
_INPUT_TYPES_BY_PART: dict[Part, type | UnionType] = {
    Part.EXECUTOR: ex.ExecutorInput,
    Part.FENCING: fence.RunnerInput,
    Part.HEALTH_CHECKS: CheckInput,
    Part.DATABASES: DriverAnswered,
    Part.REMOTE: remote.RemoteInput,
    Part.CLOUD: openstack.CloudInput,
    Part.ROUTES: ProviderReplied,
    Part.SECRETS: SecretsAccessed | ListSecrets,
    Part.CONNECTIONS: ConnectionsScanned,
}

_INTERNAL_EFFECTS = (
    ex.Result
    | ex.DelayedStartsDropped
    | ex.ExecutorInput
    | openstack.CloudInput
    | SetPermanentAttributes
    | GateChanged
    | fence.RunnerInput
    | fence.RequestFencingApproval
    | SetNodeAttribute
    | CheckFailureDue
    | Publication
    | remote.RemoteInput
    | remote.RemoteNodeEvent
    | remote.RemoteWatcherEvent
    | StartMayBeRetried
    | ListSecrets
)
"""The effect types that are routed to another part of the manager instead of to the runtime."""

_OBSERVED_INPUTS = AgentExited | NativeOperationDone
_OBSERVED_EFFECTS = LogReport | RunAgent | ToKeeper | ExitManager
_Output = NodeEffect | Observation
_ADDRESS_KEEPER_EFFECTS = RunNativeOperation | KeeperRequest


@dataclass(frozen=True, slots=True)
class ManagerStartupSettings:
    """The settings with which a manager starts.

    - `boot` is the unique id of this manager incarnation.
    - `random_bytes` returns unpredictable bytes, for keys.
    - `agents` is the environment of resource agents, or None for the default.
    - `left_operations` are operations that the previous manager process started and that are still running.
    - `is_node_started` is True if the previous manager process left its services running.
    - `finished_claims` are the routed addresses whose route the previous manager process has seen arrive.
    - `standby_at_start` is the value for the standby attribute: "on", "off", or "" to leave it unchanged.
    - `own_action_limit` is PCMK_node_action_limit, or 0 if that is not set.
    - `engine_grace_ms` is how long the embedded engine may be gone before this node stops its resources. It is 0 for Corosync
      and etcd, whose connections handle outages themselves.
    - `configured_nodes` holds the id and name of each node in corosync.conf.
    - `has_encrypted_links` is False for Corosync and etcd, which may send or store messages in clear text.
    """

    id: NodeId
    name: str
    boot: str
    cluster_name: str
    parallel_max: int
    random_bytes: Callable[[int], bytes]
    admin_gid: int | None = None
    agents: Settings | None = None
    left_operations: tuple[ex.InheritedOperation, ...] = ()
    standby_at_start: str = ""
    own_action_limit: int = 0
    is_node_started: bool = False
    engine_grace_ms: int = 1000
    configured_nodes: tuple[tuple[NodeId, str], ...] = ()
    has_encrypted_links: bool = True
    finished_claims: frozenset[str] = frozenset()
    newest_level: int = NEWEST_PROTOCOL_LEVEL
    """The highest protocol level that this node supports. Simulations lower it to imitate an older release."""
    has_database_drivers: bool = True
    """False in a simulation that imitates the agents of all resources, and no database server."""


class ManagerEventRouter:
    """Routes events between the manager's parts, which `Part` lists."""

    def __init__(self, settings: ManagerStartupSettings, replica: ReplicatedCib) -> None:
        """Create the manager's parts. `replica` holds the CIB that was recovered from disk."""
        self.settings = settings
        identity = LocalNodeIdentity(
            settings.id,
            settings.name,
            settings.boot,
            settings.cluster_name,
            settings.admin_gid,
            settings.standby_at_start,
            settings.own_action_limit or settings.parallel_max,
            settings.newest_level,
            settings.is_node_started,
            has_embedded_engine=settings.engine_grace_ms > 0,
        )
        self._openstack_gate = OpenStackGate(settings.name, settings.boot)
        self._routes = ProviderRoutes(settings.name, settings.finished_claims)
        self.controller = Controller(identity, replica, self._openstack_gate)
        agents = settings.agents or Settings(settings.name)
        self.executor = Executor(
            agents,
            settings.parallel_max,
            own_action_limit=settings.own_action_limit,
            metadata=MetadataCache(RESOURCES_MAX),
            returns_waited_starts=True,
            is_device_needed_for_fencing=self._is_device_needed_for_fencing,
            is_monitor_configured=self._is_monitor_configured,
        )
        self.fencing = fencing.FencingJobRunner(
            settings.name,
            base_environment(agents),
            settings.boot,
            agents.fence_dir,
            agents.own_fence_agents,
            asks=True,
            is_monitor_running=self.executor.is_running_operation_of,
        )
        self._keeper = KeeperRequestTracker(self.controller)
        self._outage = EngineOutageHandler(settings.id, settings.engine_grace_ms, settings.configured_nodes)
        self._secrets = SharedSecrets(
            settings.id, self.controller.managers.name, settings.random_bytes, is_encrypted=settings.has_encrypted_links
        )
        self.connections = SharedConnections(settings.id)
        self._resources = LocalResources()
        self._checks = HealthChecks(base_environment(agents), self._resources.holds_address)
        self._asked_checks = AskedChecks(self._resources, self._checked_services, self._peer_attributes)
        self._services_by_epoch: dict[tuple[int, int], dict[str, CheckedService]] = {}
        link = self.controller.databases
        self.databases = Databases(settings.name, link.surroundings, link.is_built_in)
        self._notify = NotifyAgent(base_environment(agents), self._resources, self._peer_attributes)
        self.remote = RemoteConnectionResources(
            agents, self.controller.was_fenced, self.controller.is_banned_by_failed_start, self.controller.is_unmanaged_here
        )
        self.openstack = openstack.OpenStackNodeMachine(int(hashlib.sha256(settings.boot.encode()).hexdigest()[:16], 16))
        self.observers = Observers(self.controller, self.executor.is_using_fence_device)
        self._stepped_us: int | None = None
        self.observations: tuple[Observation, ...] = ()
        """What has happened in the last step, for `observers`."""

    def start(self, now: Now) -> tuple[NodeEffect, ...]:
        """Return the startup effects, which resume watching the agents that the previous manager process left running."""
        timers = self._outage.on_manager_restarted(now.us) if self.settings.is_node_started else ()
        left = self.settings.left_operations
        starts = tuple(OperationStarted(self.settings.name, each.resource, "start") for each in left if each.action == "start")
        return self._keep_observations(starts, self._process_internal_events(now, (*left, *timers)))

    def step(self, now: Now, event: NodeInput) -> tuple[NodeEffect, ...]:
        """Handle one event and all internal events that it causes. Return the effects for the runtime."""
        inputs: tuple[Observation, ...] = (event,) if isinstance(event, _OBSERVED_INPUTS) else ()
        if self._stepped_us is not None and now.us - self._stepped_us >= HELD_UP_US_MIN:
            inputs = (ManagerWasHeldUp(self._stepped_us), *inputs)
        self._stepped_us = now.us
        return self._keep_observations(inputs, self._handle(now, event))

    def _keep_observations(self, inputs: tuple[Observation, ...], outputs: Iterable[_Output]) -> tuple[NodeEffect, ...]:
        """Set `observations` from the inputs and outputs of a step, and return the outputs that are effects for the runtime."""
        observations = list(inputs)
        effects: list[NodeEffect] = []
        for output in outputs:
            if isinstance(output, _OBSERVED_EFFECTS):
                observations.append(output)
                effects.append(output)
            elif isinstance(output, AnswerFromHost) and not isinstance(output.query, HistoryQuery):
                effects.append(output)
            elif isinstance(output, Observation):  # A query of the history must wait for the entries that are being made.
                observations.append(output)
            else:
                effects.append(output)
        self.observations = tuple(observations)
        return tuple(effects)

    def _handle(self, now: Now, event: NodeInput) -> tuple[_Output, ...]:
        match event:
            case NativeOperationDone() | NativeResourceStateChanged():
                tickles = self.connections.step(now.us, event)
                calls = self._routes.step(now.us, event)
                return self._process_internal_events(now, (*calls, *tickles, *self._keeper.step(now.us, event)))
            case KeeperConnected() | TimerFired(Timer.ADDRESS_RECHECK):
                return self._process_internal_events(now, self._keeper.step(now.us, event))
            case ex.UnitEnded(resource) if self.controller.is_unmanaged_here(resource.partition(":")[0]):
                return ()  # An administrator is at work on it.
            case ClusterLinkState():
                return self._process_internal_events(now, self._keeper.step(now.us, event), event)
            case ServicesMayRunUntil(until_us):
                return self._outage.on_inherited_deadline(until_us)
            case EngineLost() if self._outage.has_single_node_view:
                return self._outage.on_engine_lost(now.us)
            case EngineLost():
                return self._process_internal_events(now, self._outage.on_engine_lost(now.us), event)
            case EngineEvent():
                return self._on_engine_event(now, event)
            case TimerFired(Timer.ENGINE_GRACE):
                return self._process_internal_events(now, self._outage.on_timer(now.us))
            case _:
                return self._process_internal_events(now, (), event)

    def _on_engine_event(self, now: Now, event: EngineEvent) -> tuple[_Output, ...]:
        """Pass an event of the cluster engine to the controller, and return the resulting effects.

        During a long outage of the engine, the controller is given a made-up membership that contains only this node. When
        the engine reports a real membership again, the controller is first told that the made-up one has ended.
        """
        effects: tuple[_Output, ...] = ()
        if self._outage.has_single_node_view and isinstance(event.event, ViewInstalled):
            effects = self._process_internal_events(now, (), EngineLost("the engine is back"))
        effects += self._outage.on_engine_event(now.us, event.event)
        if isinstance(event.event, StepDownTerms):
            self._routes.set_acknowledged(is_on_time=not event.event.due_us)
            return (*effects, *self._process_internal_events(now, self._routes.review(now.us, self.controller)))
        effects += self._process_internal_events(now, (), event)
        return (*effects, *self._process_internal_events(now, self._keeper.step(now.us, event)))

    def check(self) -> None:
        """Assert the parts' invariants."""
        self.controller.check()
        self.executor.check()
        self.fencing.check()
        self._checks.check()
        self.databases.check()
        self._notify.check()
        self._secrets.check()
        self.connections.lists.check()
        self._outage.check()
        self.remote.check()
        self.openstack.check()
        self._routes.check()
        self.observers.check()

    def _peer_attributes(self, name: str) -> dict[str, str]:
        """Return the value of a transient attribute on each of the other members that has it, by node id."""
        root = self.controller.cib.root
        peers = (node for node in self.controller.managers.members if node != self.settings.id)
        return {str(node): value for node in peers if (value := cib_queries.transient_attribute(root, node, name))}

    def _checked_services(self) -> dict[str, CheckedService]:
        """Return the services that the health checks ask about. The configuration is read only when it has changed."""
        cib = self.controller.cib
        epoch = cib.version.admin_epoch, cib.version.epoch
        if epoch not in self._services_by_epoch:
            self._services_by_epoch = {epoch: checked_services(cib.root, self.settings.name)}
        return self._services_by_epoch[epoch]

    def _is_monitor_configured(self, resource: str) -> bool:
        found = self.controller.cib.root.iterfind("configuration/resources//primitive")
        return any(has_monitor_operation(each) for each in found if each.get("id") == resource.partition(":")[0])

    def _is_device_needed_for_fencing(self, device: str) -> bool:
        return self.fencing.needs_all_sessions_of(device)

    def _process_internal_events(self, now: Now, effects: Iterable[object], *events: object) -> tuple[_Output, ...]:
        """Deliver `events` and `effects` to the manager's parts, and then the effects that those produce, until none is left.

        Return the I/O effects and the cluster events.
        """
        waiting: deque[object] = deque(events)
        out: list[_Output] = []
        for _ in range(INTERNAL_EVENTS_PER_INPUT_MAX):
            for effect in effects:
                self._route_effect(effect, waiting, out)
            if not waiting:
                return tuple(out)
            event = waiting.popleft()
            effects = [effect for part in self._parts_for_event(event) for effect in self._step_part(part, now, event)]
        raise AssertionError(f"more than {INTERNAL_EVENTS_PER_INPUT_MAX} events out of one")

    def _step_part(self, part: Part, now: Now, event: Any) -> Iterable[object]:
        match part:
            case Part.EXECUTOR:
                return self.executor.step(now.us, now.wall_s, self._with_database_as_native(event))
            case Part.DATABASES:
                return self.databases.step(now.us, event)
            case Part.FENCING:
                return self.fencing.step(now.us, event)
            case Part.HEALTH_CHECKS:
                return self._asked_checks.step(now.us, event, self._checks.step(event))
            case Part.NOTIFY if isinstance(event, ex.Result):
                if event.status is OpStatus.DONE:
                    self._resources.on_operation_done(event.request, event.rc)
                return self._notify.step(now.us, LocalResourceChanged(event.request.resource))
            case Part.NOTIFY:
                return self._notify.step(now.us, event)
            case Part.REMOTE:
                return self.remote.step(now.us, now.wall_s, event)
            case Part.CLOUD:
                return self._step_openstack(now, event)
            case Part.ROUTES:
                return self._routes.step(now.us, _unwrapped(event), is_engine_away=self._outage.has_single_node_view)
            case Part.SECRETS:
                return self._secrets.step(now.us, _unwrapped(event))
            case Part.CONNECTIONS:
                return self.connections.step(now.us, _unwrapped(event))
            case Part.CONTROLLER:
                effects = self.controller.step(now, event)
                # The wait for a secret that moves must begin before this step's operations reach the executor.
                secrets = self._secrets.review(now.us, self.controller.cib if self.controller.is_cib_synced else None)
                return *secrets, *effects, *self._routes.review(now.us, self.controller), *self.databases.review(now.us)

    def _with_database_as_native(self, event: Any) -> Any:
        """Each node decides this for itself, because the coordinator may have an earlier release."""
        is_ours = isinstance(event, OperationRequest) and self.settings.has_database_drivers and self.databases.handles(event)
        return replace(event, native=True) if is_ours else event

    def _step_openstack(self, now: Now, event: openstack.CloudInput) -> Iterator[object]:
        """Step OpenStack's part, and translate its effects for the parts that know no cloud by name."""
        for effect in self.openstack.step(now.us, event):
            match effect:
                case openstack.PublishCloudIdentity():
                    yield effect.as_node_attributes()
                case cloud.ReportBlockedPorts() | cloud.ReportAddressOwners() | cloud.AddressesInUseElsewhere():
                    self._openstack_gate.on_cloud_report(effect)
                    yield GateChanged()
                case cloud.AddressMoved(_, node):
                    if node == self.settings.name:  # Until now, the cloud has dropped this node's gratuitous ARPs.
                        yield RestartAddressAnnouncements()
                case _:
                    yield effect

    def _parts_for_event(self, event: object) -> tuple[Part, ...]:
        """Return the parts that get `event`, in order. Most events go to only one."""
        match event:
            case EngineEvent(ViewInstalled()):
                return Part.SECRETS, Part.CONNECTIONS, Part.CONTROLLER
            case EngineEvent(BroadcastDelivered(payload=payload)) if payload.startswith(secret_exchange.SECRET_MESSAGE_PREFIX):
                return Part.SECRETS, Part.CONTROLLER
            case EngineEvent(BroadcastDelivered(payload=payload)) if payload.startswith(connection_exchange.MESSAGE_PREFIX):
                return Part.CONNECTIONS, Part.CONTROLLER
            case EngineEvent():
                return (Part.CONTROLLER,)
            case ex.Result() | SetNodeAttribute():
                return Part.CONTROLLER, Part.NOTIFY
            case ToKeeper():
                return Part.CONNECTIONS, Part.ROUTES
            case SecretsAwaited():
                return Part.EXECUTOR, Part.FENCING
            case ex.SetActionLimits():
                return Part.EXECUTOR, Part.REMOTE
            case AgentExited(run) if run.owner is RunOwner.EXECUTOR and self.fencing.is_busy:
                return Part.EXECUTOR, Part.FENCING  # A fencing may be waiting for this agent's session on its device.
        return (self._part_for_event(event),)

    def _part_for_event(self, event: object) -> Part:
        """Return the part that handles `event`. The controller gets every event that no other part has asked for."""
        match event:
            case TimerFired(name):
                return Part.CONTROLLER if isinstance(name, ControllerTimer) else _PART_BY_TIMER[name]
            case AgentExited(run):
                return _PART_BY_RUN_OWNER[run.owner]
            case RunNativeOperation(_, request):
                return _PART_BY_NATIVE_AGENT.get(request.agent.parts, Part.DATABASES)
            case CancelNativeOperation(number) if self.databases.is_run_in_progress(number):
                return Part.DATABASES
            case CancelNativeOperation(number):
                return Part.HEALTH_CHECKS if self._checks.is_run_in_progress(number) else Part.REMOTE
        return next((part for part, inputs in _INPUT_TYPES_BY_PART.items() if isinstance(event, inputs)), Part.CONTROLLER)

    def _route_effect(self, effect: object, events: deque[object], out: list[_Output]) -> None:
        match effect:
            case ToEngine(request) if self._outage.has_single_node_view and not isinstance(request, LeaveCluster):
                events.extend(EngineEvent(answer.event) for answer in self._outage.on_request(request))
            case Broadcast():
                self._route_effect(ToEngine(effect), events, out)
            case ToKeeper():
                out.append(effect)
                events.append(effect)
            case DetachManager():
                out.append(ToEngine(effect))
            case fence.FencingJobFinished():
                events.extend((ex.FenceDeviceReleased(), effect))
            case ToClient(event):
                events.append(EngineEvent(event))
            case RunNativeOperation(_, operation) if operation.agent.parts != FAILOVER_IP:
                events.append(effect)
            case CancelNativeOperation(run) if self.databases.is_run_in_progress(run):
                events.append(effect)
            case CancelNativeOperation(run) if self._checks.is_run_in_progress(run) or self.remote.is_operation_pending(run):
                events.append(effect)
            case _ if isinstance(effect, _ADDRESS_KEEPER_EFFECTS):
                for message in self._keeper.messages_for_keeper(effect):
                    self._route_effect(message, events, out)
            case _ if isinstance(effect, _INTERNAL_EFFECTS):
                events.append(effect)
            case _:
                # The cast is safe, because every effect that no part of the manager handles is an output.
                out.append(cast(_Output, effect))


def _unwrapped(event: object) -> Any:
    """Return the message from the engine or to the keeper that `event` carries, or `event` itself if it carries none."""
    if isinstance(event, EngineEvent):
        return event.event
    return event.request if isinstance(event, ToKeeper) else event
