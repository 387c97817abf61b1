"""What the executor remembers of started resources and their agents."""

from __future__ import annotations

from dataclasses import replace

from standfast.base.agent_names import FENCE_WATCHDOG
from standfast.base.byte_reader import Malformed
from standfast.base.operations import Agent, AgentClass, AgentExited, OpStatus, Rc, Request
from standfast.executor.agent_metadata import AgentMetadata, parse
from standfast.executor.exit_status import Outcome, is_running

_TELLS = frozenset({"start", "monitor", "status", "reload", "reload-agent"})


class StartedParameters:
    """A resource is stopped with the parameters that it was started with, whatever the configuration says by then.

    A file system is not unmounted by the name of another mount point, and a deleted resource has no parameters at all. Pacemaker
    does the same (construct_op and update_history_cache in controld_execd.c). A new manager learns the parameters from monitors.
    Invariant: there are at most `limit` resources, and none that was stopped.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._known: dict[str, tuple[tuple[str, str], ...]] = {}

    def of(self, request: Request) -> Request:
        """The operation as it is to be run."""
        known = self._known.get(request.resource) if request.action == "stop" else None
        return request if known is None else replace(request, parameters=known)

    def answered(self, request: Request, rc: int) -> None:
        """An operation has ended by itself."""
        if request.action == "stop" and rc == Rc.OK:
            self._known.pop(request.resource, None)
        elif request.action in _TELLS and is_running(rc) and len(self._known) < self._limit:
            if request.interval_ms:  # its parameters may be newer than the resource's start
                self._known.setdefault(request.resource, request.parameters)
            else:
                self._known[request.resource] = request.parameters


class StartedDevices:
    """Fencing devices that were started here. A device counts as started once its agent has answered, so a probe and a stop need
    no agent (Pacemaker's execd_stonith_*)."""

    def __init__(self) -> None:
        self._started: set[str] = set()

    def answered(self, request: Request, rc: int) -> None:
        if request.agent.standard is AgentClass.STONITH and request.action == "start" and rc == Rc.OK:
            self._started.add(request.resource)

    def answer(self, request: Request) -> Outcome | None:
        """How an operation ends that needs no agent; None for all others."""
        if request.agent.standard is not AgentClass.STONITH:
            return None
        if request.action == "stop":
            self._started.discard(request.resource)
            return Outcome(OpStatus.DONE, Rc.OK)
        if request.action == "monitor" and not request.interval_ms:
            return Outcome(OpStatus.DONE, Rc.OK if request.resource in self._started else Rc.NOT_RUNNING)
        if request.agent.type == FENCE_WATCHDOG and request.action in ("start", "monitor"):  # there is nothing to be reached
            return Outcome(OpStatus.DONE, Rc.OK)
        if request.action not in ("start", "monitor"):
            return Outcome(OpStatus.ERROR, Rc.UNIMPLEMENT_FEATURE, f"fencing devices do not support {request.action}")
        return None


QUESTION = "meta-data"
QUESTION_MS = 5_000
"""How long the answer may take."""

_RELOADS = frozenset({"reload", "reload-agent"})
_NEEDED_FOR = _RELOADS | {"start", "monitor", "promote", "demote", "migrate_from"}


class KnownAgents:
    """The meta-data of at most `limit` agents: records need to know which parameters can be reloaded, and by which action.

    An agent is asked when its service first runs here, after the operation, so that nothing is delayed. (Pacemaker asks before
    it: crm_op_needs_metadata.) An agent that does not answer is asked again the next time.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._known: dict[Agent, AgentMetadata] = {}

    def is_wanted(self, request: Request, outcome: Outcome) -> bool:
        """Whether the agent has to be asked before this result is told."""
        if request.agent.standard is not AgentClass.OCF or request.action not in _NEEDED_FOR:
            return False
        runs = outcome.status is OpStatus.DONE and is_running(outcome.rc)
        return runs and request.agent not in self._known and len(self._known) < self._limit

    def answered(self, agent: Agent, event: AgentExited) -> None:
        try:
            self._known[agent] = parse(event.stdout)
        except Malformed:
            return  # its operations will tell what is wrong with it

    def of(self, request: Request) -> AgentMetadata | None:
        return self._known.get(request.agent)

    def as_supported(self, request: Request) -> Request:
        """A reload by the name that the agent knows: plans say reload-agent, agents before OCF 1.1 reload."""
        known = self._known.get(request.agent) if request.action in _RELOADS else None
        return replace(request, action=known.reload_action) if known is not None and known.reload_action else request
