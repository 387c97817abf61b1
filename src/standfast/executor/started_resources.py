"""The executor's caches: started resources and their parameters, stopped resources, started fence devices, and meta-data."""

from __future__ import annotations

from dataclasses import replace

from standfast.base.agent_names import FAILOVER_IP, FENCE_WATCHDOG, NOTIFY_AGENT
from standfast.base.byte_reader import Malformed
from standfast.base.operations import Agent, AgentClass, AgentExited, OperationRequest, OpStatus, Rc
from standfast.executor.agent_metadata import Action, AgentMetadata, parse
from standfast.executor.exit_status import Outcome, is_running_exit_code

_ACTIONS_WHOSE_PARAMETERS_ARE_CACHED = frozenset({"start", "monitor", "status", "reload", "reload-agent"})


class StartParameterCache:
    """Remembers the agent and the parameters that each resource was started with, so that its stop can use the same ones.

    The configuration may change while the resource runs. A stop with the new parameters could then unmount the wrong mount
    point, a new agent would not know the old service, and a deleted resource would have no parameters at all. Pacemaker keeps
    the same cache (construct_op and update_history_cache in controld_execd.c).

    A restarted manager learns the parameters from monitors. Invariant: at most `limit` resources are stored, and none
    of them is stopped.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._known: dict[str, OperationRequest] = {}

    def with_agent_used_at_start(self, request: OperationRequest) -> OperationRequest:
        """Return `request`, changed to use the agent that started the resource if it is a stop or a demotion.

        Every operation of a failover IP keeps the implementation of IPaddr2 that started it. The meta-attribute `native` selects
        either the built-in agent or the shell agent, and may change while the IP is up. If the shell agent then removed an IP
        that the built-in agent holds, the built-in agent would add it again.
        """
        known = self._known.get(request.resource)
        if known is None or request.action == "start":
            return request
        if request.agent != known.agent and request.action in ("demote", "stop"):
            return replace(request, agent=known.agent, native=known.native, parameters=known.parameters)
        return replace(request, native=known.native) if request.agent.parts == known.agent.parts == FAILOVER_IP else request

    def with_start_parameters(self, request: OperationRequest) -> OperationRequest:
        """Return the request to run. For a stop, its parameters are replaced by those that the resource was started with."""
        known = self._known.get(request.resource) if request.action == "stop" else None
        if known is None:
            return request
        return replace(request, parameters=known.parameters)

    def on_result(self, request: OperationRequest, rc: int) -> None:
        """Remember the parameters of a resource that is now running, or forget them after a successful stop."""
        if request.action == "stop" and rc == Rc.OK:
            self._known.pop(request.resource, None)
        elif (
            request.action in _ACTIONS_WHOSE_PARAMETERS_ARE_CACHED and is_running_exit_code(rc) and len(self._known) < self._limit
        ):
            # A recurring monitor may have newer parameters than the start had, so it must not overwrite the stored ones.
            if request.interval_ms:
                self._known.setdefault(request.resource, request)
            else:
                self._known[request.resource] = request


class StoppedResources:
    """Tracks the resources that cannot be running on this node, so that an unusable agent does not get the node fenced.

    An agent is unusable if it is missing, is not executable or is refused. Its probe or start then fails, and a stop follows
    that would fail too. That stop succeeds if the resource was last seen stopped, and no agent has been launched for it since.
    A resource that this node has never seen running counts as stopped if its probe cannot be launched, as Pacemaker assumes for
    a missing agent. That does not hold for a resource that the previous manager left running.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._stopped: set[str] = set()
        self._maybe_running: set[str] = set()
        self._inherited: set[str] = set()
        """The resources that the previous manager left running, until their first operation."""

    def inherit(self, resources: frozenset[str]) -> None:
        for resource in resources:
            self._add(self._maybe_running, resource)
            self._add(self._inherited, resource)

    def amended(self, request: OperationRequest, outcome: Outcome) -> Outcome:
        """Note what `outcome` shows about the resource. Return it, or a success for a stop that has nothing to stop."""
        resource = request.resource
        is_inherited = resource in self._inherited
        self._inherited.discard(resource)
        if not outcome.was_launched:
            if request.is_probe and is_inherited and outcome.status is OpStatus.NOT_INSTALLED:
                # The scheduler would take "not installed" for "stopped". After a cleanup, that is the administrator's word.
                return replace(outcome, status=OpStatus.ERROR, rc=Rc.UNKNOWN_ERROR)
            if request.is_probe and resource not in self._maybe_running:
                self._add(self._stopped, resource)
            is_needless = request.action == "stop" and resource in self._stopped
            return Outcome(OpStatus.DONE, Rc.OK) if is_needless else outcome
        stopped_rc = Rc.OK if request.action == "stop" else Rc.NOT_RUNNING if request.is_probe else None
        if (outcome.status, outcome.rc) == (OpStatus.DONE, stopped_rc):
            self._maybe_running.discard(resource)
            self._add(self._stopped, resource)
        elif request.action != "notify" and (request.action, outcome.rc) != ("monitor", Rc.NOT_RUNNING):
            self._stopped.discard(resource)
            self._add(self._maybe_running, resource)
        return outcome

    def _add(self, resources: set[str], resource: str) -> None:
        if len(resources) < self._limit:
            resources.add(resource)


class StartedFenceDevices:
    """Tracks the fencing devices that are started on this node.

    A device has no process of its own, and counts as started once its fence agent has responded. Probes and stops of a device
    are answered from this record without running the agent, as in Pacemaker's execd_stonith_*.
    """

    def __init__(self) -> None:
        self._started: set[str] = set()

    def on_result(self, request: OperationRequest, rc: int) -> None:
        if request.agent.standard is AgentClass.STONITH and request.action == "start" and rc == Rc.OK:
            self._started.add(request.resource)

    def outcome_without_running_agent(self, request: OperationRequest) -> Outcome | None:
        """Return the outcome of a fencing device's operation if that is known without running the fence agent, or else None."""
        if request.agent.standard is not AgentClass.STONITH:
            return None
        if request.action == "stop":
            self._started.discard(request.resource)
            return Outcome(OpStatus.DONE, Rc.OK)
        if request.action == "monitor" and not request.interval_ms:
            return Outcome(OpStatus.DONE, Rc.OK if request.resource in self._started else Rc.NOT_RUNNING)
        # A watchdog has no device to contact, so its start and monitor need no fence agent.
        if request.agent.type == FENCE_WATCHDOG and request.action in ("start", "monitor"):
            return Outcome(OpStatus.DONE, Rc.OK)
        if request.action not in ("start", "monitor"):
            return Outcome(OpStatus.ERROR, Rc.UNIMPLEMENT_FEATURE, f"fencing devices do not support {request.action}")
        return None


METADATA_ACTION = "meta-data"
METADATA_TIMEOUT_MS = 5_000
"""The timeout for an agent's meta-data action."""

_RELOAD_ACTIONS = frozenset({"reload", "reload-agent"})
_ACTIONS_NEEDING_METADATA = _RELOAD_ACTIONS | {"start", "monitor", "promote", "demote", "migrate_from"}
_NOTIFY_METADATA = AgentMetadata("notify", ocf_version="1.1", actions=(Action("reload-agent"),))
"""Says that ocf:standfast:notify reloads every parameter. A built-in agent is no program that could be asked."""


class MetadataCache:
    """Caches the meta-data of at most `limit` agents.

    An agent's meta-data says which parameters can be changed without a restart, and which action reloads them.

    Pacemaker fetches the meta-data before an operation (crm_op_needs_metadata), which delays that operation. Standfast fetches
    it afterwards, once an operation has shown that the agent's service runs on this node. A failed fetch is repeated after the
    next such operation. A stop marks the meta-data as stale, because an agent is usually upgraded between a stop and a start.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._known: dict[Agent, AgentMetadata] = {}
        self._stale: set[Agent] = set()

    def needs_fetch(self, request: OperationRequest, outcome: Outcome) -> bool:
        """Return True if this operation found its resource running, and the OCF agent's meta-data is not cached yet.

        The caller must then fetch the meta-data before it reports the operation's `outcome`.
        """
        if request.agent.standard is not AgentClass.OCF or request.action not in _ACTIONS_NEEDING_METADATA:
            return False
        runs = outcome.status is OpStatus.DONE and is_running_exit_code(outcome.rc)
        return runs and self.lacks(request.agent)

    def lacks(self, agent: Agent) -> bool:
        """Return True if the agent's meta-data is stale, or is not cached and there is room for it."""
        return agent in self._stale or (agent not in self._known and len(self._known) < self._limit)

    def on_result(self, request: OperationRequest) -> None:
        if request.action == "stop" and request.agent in self._known:
            self._stale.add(request.agent)

    def on_metadata(self, agent: Agent, event: AgentExited) -> None:
        self._stale.discard(agent)
        try:
            self._known[agent] = parse(event.stdout)
        except Malformed:
            return  # Do not report invalid meta-data, because a broken agent also fails its operations, which are reported.

    def metadata_for(self, request: OperationRequest) -> AgentMetadata | None:
        return _NOTIFY_METADATA if request.agent.parts == NOTIFY_AGENT else self._known.get(request.agent)

    def with_supported_reload_action(self, request: OperationRequest) -> OperationRequest:
        """Return `request`, with a reload action renamed to the one that the agent supports.

        The scheduler always asks for reload-agent, but agents older than OCF 1.1 call that action reload.
        """
        known = self._known.get(request.agent) if request.action in _RELOAD_ACTIONS else None
        if known is not None and known.reload_action:
            return replace(request, action=known.reload_action)
        return request
