"""A Node: the manager's parts without IO, put together. The daemon and the simulator build the same object.

    Node.step(now, event) -> effects, in the order in which they are to be performed

Owns: the wiring between controller, executor, fencing, OpenStack and the address keeper, which is a process of its own
(address_keeper.py). Does not own: any decision, any IO.
Invariant (`check`): the parts' own.

The executor of a cluster node: it begins no start that has waited for its turn.

A host that takes over many services is told to start more than it starts at once. If it freezes meanwhile, others run them
when it goes on, and its clock can't tell that it stood still. So what has waited is given back (StartsWaited), and comes
again as soon as the cluster has confirmed it (controller/node_orders.py).

Owns: what counts as having waited. Does not own: the queue (executor.py).
"""

from __future__ import annotations

import hashlib
from collections import deque
from dataclasses import replace
from types import UnionType
from typing import Any, cast

from standfast.agents.check import health_checks
from standfast.agents.check.health_checks import HealthChecks
from standfast.agents.ip import ip_effects as ip
from standfast.agents.ip.address_place import AwaitedStarts
from standfast.agents.ip.ip_effects import KeeperRequests
from standfast.base.agent_names import CHECK, CONNECTION
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import NodeId
from standfast.base.releases import NEWEST
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller.cib_queries import AddressNames
from standfast.controller.controller import Controller
from standfast.controller.node_effects import (
    FromAgent,
    FromCloud,
    FromKeeper,
    FromRemote,
    FromService,
    KeeperConnected,
    MayStartAgain,
    NodeEffect,
    NodeInput,
    Now,
    ToKeeper,
)
from standfast.controller.tool_requests import Identity
from standfast.executor import executor_effects as ex
from standfast.executor.agent_environment import Settings, base_environment
from standfast.executor.executor import Executor
from standfast.executor.executor_effects import STARTS, ExecutorEffect, ExecutorInput, Perform, Request, StartsWaited
from standfast.executor.operation_queues import Job, OperationQueue
from standfast.fencing import device_actions as fencing
from standfast.fencing import fencing_effects as fence
from standfast.openstack import openstack_effects as cloud
from standfast.openstack import openstack_node as openstack
from standfast.remote import remote_effects as remote
from standfast.remote.remote_nodes import RemoteNodes

CHECKS_FROM = 1 << 40
"""Processes of checks have numbers from here on, apart from the executor's; those of fence agents are below zero."""

COMMAND_TIMED_OUT = 124  # timeout(1)

CASCADE_MAX = 10_000
"""Events that one event may cause inside a node; more is a loop, and a bug."""

INSIDE = (
    ex.Completed
    | ex.StartsWaited
    | ex.ExecutorInput
    | openstack.CloudInput
    | openstack.Announce
    | cloud.ClosedPorts
    | cloud.Owned
    | cloud.Taken
    | fence.RunnerInput
    | fence.Finished
    | fence.AboutToAct
    | health_checks.SetAttribute
    | remote.RemoteInput
    | remote.AboutNode
)
"""An event from one part to another."""


@dataclass(frozen=True, slots=True)
class NodeSettings:
    """A node's settings at its start. `boot` is new in each incarnation; `agents` is every agent's environment (None: the
    default); `left_operations` are of an earlier manager, and still under way; `is_node_started` where such a one has left the
    services running; `standby_at_start` is what the attribute standby is set to (on, off, "": left as it is);
    `own_action_limit` is PCMK_node_action_limit, 0 where it is not set."""

    id: NodeId
    name: str
    boot: str
    cluster_name: str
    parallel_max: int
    admin_gid: int | None = None
    agents: Settings | None = None
    left_operations: tuple[ex.LeftOperation, ...] = ()
    standby_at_start: str = ""
    own_action_limit: int = 0
    is_node_started: bool = False
    newest_level: int = NEWEST
    """Lower than this release's where an older one is simulated."""


class Node:
    """See the module."""

    def __init__(self, settings: NodeSettings, replica: ReplicatedCib) -> None:
        """`replica` holds the CIB as it was recovered from the disk."""
        self._settings = settings
        identity = Identity(
            settings.id,
            settings.name,
            settings.boot,
            settings.cluster_name,
            settings.admin_gid,
            settings.standby_at_start,
            settings.own_action_limit or settings.parallel_max,
            settings.newest_level,
            settings.is_node_started,
        )
        self.controller = Controller(identity, replica)
        agents = settings.agents or Settings(settings.name)
        self.executor = NodeExecutor(agents, settings.parallel_max, own_action_limit=settings.own_action_limit, asks_agents=True)
        self.fencing = fencing.Runner(
            settings.name, base_environment(agents), settings.boot, agents.fence_dir, agents.own_fence_agents, asks=True
        )
        self._keeper = KeeperRequests()
        self._names = AddressNames()
        self._starts = AwaitedStarts()
        self._checks = HealthChecks()
        self.remote = RemoteNodes()
        self.openstack = openstack.OpenStack(int(hashlib.sha256(settings.boot.encode()).hexdigest()[:16], 16))

    def start(self, now: Now) -> tuple[NodeEffect, ...]:
        """The first effects: watch the agents that an earlier manager left."""
        out: list[NodeEffect] = []
        for left in self._settings.left_operations:
            self._cascade(now, deque([left]), out)
        return tuple(out)

    def step(self, now: Now, event: NodeInput) -> tuple[NodeEffect, ...]:
        """Apply one event and everything that it causes inside the node."""
        out: list[NodeEffect] = []
        first: object = event
        events: deque[object]
        match event:
            case FromAgent(exited) if exited.run < 0:
                first = fence.AgentEnded(-exited.run, exited.rc, exited.stdout, exited.stderr, exited.failure)
            case FromAgent(exited) if exited.run >= CHECKS_FROM:
                first = _command_answered(exited)
            case FromAgent(exited):
                first = exited
            case FromService(answered) | FromCloud(answered) | FromRemote(answered):
                first = answered
            case FromKeeper(ip.Done() as done):
                answer = self._keeper_answered(now, done, out)
                if answer is None:
                    return ()
                first = answer
            case FromKeeper(ip.Changed(resource, rc, reason)):
                first = ex.NativeChanged(resource, rc, reason)
            case KeeperConnected():
                return tuple(ToKeeper(request) for request in self._keeper.connected())
            case TimerFired("remote"):
                events = deque(remote.GiveUp(name) for name in self.remote.awaited if not self.controller.is_banned(name))
                events.append(event)
                self._cascade(now, events, out)
                return tuple(out)
            case TimerFired("awaited-starts"):
                events = deque()
                out += self._ask_whether_it_could_start(now, events)
                self._cascade(now, events, out)
                return tuple(out)

        self._cascade(now, deque([first]), out)
        return tuple(out)

    def check(self) -> None:
        """Assert the parts' invariants."""
        self.controller.check()
        self.executor.check()
        self.fencing.check()
        self._checks.check()
        self.remote.check()
        self.openstack.check()

    def _keeper_answered(self, now: Now, done: ip.Done, out: list[NodeEffect]) -> ex.NativeDone | MayStartAgain | None:
        operation = self._keeper.answered(done)
        if operation is None:
            return None
        if operation.run < 0:
            obstacle = self._starts.answered(operation, done)
            return None if obstacle is None else MayStartAgain(operation.resource, obstacle.over)
        if operation.action == "start":
            self._starts.started(now.us, operation, done)
            out += self._wake_for_starts()
        return ex.NativeDone(done.run, done.rc, done.reason)

    def _ask_whether_it_could_start(self, now: Now, events: deque[object]) -> tuple[NodeEffect, ...]:
        for resource in self._starts.resources:
            if not self.controller.is_banned(resource):
                self._starts.forget(resource)
            elif self._starts.is_in_use(resource) and self.controller.runs_elsewhere(resource):
                events.append(MayStartAgain(resource, "the cluster has its address by now"))
        questions = tuple(ToKeeper(self._keeper.ask(question)) for question in self._starts.questions(now.us))
        return (*questions, *self._wake_for_starts())

    def _wake_for_starts(self) -> tuple[NodeEffect, ...]:
        at_us = self._starts.next_us
        return () if at_us is None else (SetTimer(at_us, "awaited-starts"),)

    def _cascade(self, now: Now, events: deque[object], out: list[NodeEffect]) -> None:
        for _ in range(CASCADE_MAX):
            if not events:
                return
            event: Any = events.popleft()
            effects: tuple[object, ...]
            if _is_for("executor", ex.ExecutorInput, event):
                effects = self.executor.step(now.us, now.wall_s, event)
            elif _is_for("fencing", fence.RunnerInput, event):
                effects = self.fencing.step(now.us, event)
            elif isinstance(event, health_checks.CheckInput):
                effects = self._checks.step(event)
            elif _is_for("remote", remote.RemoteInput, event):
                effects = self.remote.step(now.us, now.wall_s, event)
            elif _is_for("cloud", openstack.CloudInput, event):
                effects = self.openstack.step(now.us, event)
            else:
                effects = self.controller.step(now, event)  # whatever is left is the controller's
            self._route(effects, events, out)
        raise AssertionError(f"more than {CASCADE_MAX} events out of one")

    def _route_native(self, effect: ex.RunNative | ex.EndNative, events: deque[object], out: list[NodeEffect]) -> None:
        """A check and a connection are asked here, an address is the keeper's."""
        if isinstance(effect, ex.RunNative):
            if _agent(effect.request) == CHECK:
                events.append(_checked(effect))
            elif _agent(effect.request) == CONNECTION:
                is_fenced = self.controller.was_fenced(effect.request.resource)
                events.append(remote.Operate(effect.run, effect.request, is_fenced))
            else:
                operation = self._names.told(_operation(effect), self.controller.cib, self._settings.id)
                out.append(ToKeeper(self._keeper.ask(operation)))
        elif self._checks.owns(effect.run):
            events.append(health_checks.Forget(effect.run))
        elif self.remote.owns(effect.run):
            events.append(remote.Abandon(effect.run))
        else:
            out.append(ToKeeper(self._keeper.ask(ip.Forget(effect.run))))

    def _route(self, effects: tuple[object, ...], events: deque[object], out: list[NodeEffect]) -> None:
        """One part's output is another part's event, or an effect for the runtime. The rest is returned unchanged."""
        for effect in effects:
            match effect:
                case ex.RunNative() | ex.EndNative():
                    self._route_native(effect, events, out)
                case health_checks.Done(run, rc, reason):
                    events.append(ex.NativeDone(run, rc, reason))
                case health_checks.RunCommand():
                    out.append(_command(effect, self._settings))
                case fence.Launch() | fence.End():
                    out.append(_of_fencing(effect))
                case remote.HostIsBack(connection, reason):
                    events.append(MayStartAgain(connection, reason))
                case cloud.Moved(_, node):
                    if node == self._settings.name:
                        # announcements before the cloud let the address through were lost
                        out.append(ToKeeper(ip.AnnounceAgain()))
                case _ if isinstance(effect, ip.KeeperRequest):
                    out.append(ToKeeper(self._keeper.ask(effect)))
                case _ if isinstance(effect, INSIDE):
                    events.append(effect)
                case _:
                    out.append(cast(NodeEffect, effect))  # the parts' union types allow nothing else


def _is_for(part: str, inputs: UnionType, event: object) -> bool:
    """A timer has the name of its part; any other event is known by its type."""
    return event.name == part if isinstance(event, TimerFired) else isinstance(event, inputs)


def _checked(native: ex.RunNative) -> health_checks.Operate:
    request = native.request
    is_probe = request.action == "monitor" and request.interval_ms == 0
    return health_checks.Operate(native.run, request.resource, request.action, request.parameters, is_probe)


def _agent(request: ex.Request) -> tuple[str, str, str]:
    return request.agent.standard.value, request.agent.provider, request.agent.type


def _command(check: health_checks.RunCommand, settings: NodeSettings) -> ex.RunAgent:
    """A check's command as a process that ends in time: timeout(1) sees to it, also when this manager is gone."""
    seconds = f"{check.timeout_ms / 1000:g}"
    argv = ("/usr/bin/timeout", "--kill-after=1", seconds, "/bin/sh", "-c", check.command)
    return ex.RunAgent(CHECKS_FROM + check.run, argv, base_environment(settings.agents or Settings(settings.name)))


def _command_answered(exited: ex.AgentExited) -> health_checks.Answered:
    said = exited.failure or " ".join((exited.stderr or exited.stdout).decode(errors="replace").split())
    detail = "no answer in time" if exited.rc == COMMAND_TIMED_OUT else f"exit code {exited.rc}" + (f" ({said})" if said else "")
    return health_checks.Answered(exited.run - CHECKS_FROM, exited.rc == 0, detail)


def _operation(native: ex.RunNative) -> ip.Operate:
    """The executor's operation of a native agent, as a request to the address keeper."""
    request = native.request
    probe = request.action == "monitor" and request.interval_ms == 0
    return ip.Operate(
        native.run, request.resource, request.action, request.parameters, request.timeout_ms, request.handover, probe
    )


def _of_fencing(effect: fence.Launch | fence.End) -> NodeEffect:
    """Fence agents are processes as others are; their numbers are below zero, apart from the executor's."""
    match effect:
        case fence.Launch(run, argv, environment, stdin, device):
            return ex.RunAgent(-run, argv, environment, stdin, secrets_of=device)
        case fence.End(run, force):
            return ex.EndAgent(-run, force)


# ---- old starts ------------------------------------------------------------------------------------------------------


class NodeExecutor(Executor):
    """See the module."""

    _ordered: Request | None = None
    _waited: tuple[Request, ...] = ()

    def step(self, now_us: int, wall_s: int, event: ExecutorInput) -> tuple[ExecutorEffect, ...]:
        """As the executor's."""
        self._ordered = event.request if isinstance(event, Perform) else None
        effects = super().step(now_us, wall_s, event)
        waited, self._waited = self._waited, ()
        return (*effects, StartsWaited(waited)) if waited else effects

    def _start(self, queue: OperationQueue, job: Job) -> bool:
        request = job.request
        if request.action not in STARTS or request.native or request is self._ordered:
            return super()._start(queue, job)
        queue.waiting.remove(job)
        self._waited += (replace(request, start_delay_ms=0),)
        self._tidy(queue)
        return False
