"""What the executor remembers of started resources and their agents.

With which parameters each resource was started: it is stopped with the same, whatever the configuration says by then.

A file system that was mounted at one place is not unmounted by the name of another, and of a resource that was deleted the
configuration has no parameters at all. Pacemaker's controller remembers them too (construct_op and update_history_cache in
daemons/controld/controld_execd.c). A manager that has just started knows what the resource runs with from its monitors.

Fencing devices that were started here: Pacemaker's executor answers some of their operations itself (execd_stonith_*).

A device is started where its agent answered, and stopping it only takes that back: a probe and a stop need no agent.

What agents say of themselves, as far as operations and their records depend on it: whether a parameter can change without a
restart, and how such a reload is called.

An agent is asked once, when its service first runs here: after the operation, which waits for nothing. (Pacemaker asks before it,
crm_op_needs_metadata.) One that gives no answer is asked again the next time.
"""

from __future__ import annotations

from dataclasses import replace

from standfast.base.agent_names import FENCE_WATCHDOG
from standfast.base.byte_reader import Malformed
from standfast.base.operations import Agent, AgentClass, AgentExited, OpStatus, Rc, Request
from standfast.executor.agent_metadata import AgentMetadata, parse
from standfast.executor.exit_status import Outcome, is_running

_TELLS = frozenset({"start", "monitor", "status", "reload", "reload-agent"})
_RUNS = frozenset({Rc.OK, Rc.RUNNING_PROMOTED, Rc.DEGRADED, Rc.DEGRADED_PROMOTED})


class StartedParameters:
    """Invariant: there are at most `limit` resources, and none that was stopped."""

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
        elif request.action in _TELLS and rc in _RUNS and len(self._known) < self._limit:
            if request.interval_ms:  # its parameters may be newer than the resource's start
                self._known.setdefault(request.resource, request.parameters)
            else:
                self._known[request.resource] = request.parameters


# ---- started devices -------------------------------------------------------------------------------------------------


class StartedDevices:
    """See the module."""

    def __init__(self) -> None:
        self._started: set[str] = set()

    def answered(self, request: Request, rc: int) -> None:
        """The agent of a resource has answered."""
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
            return Outcome(OpStatus.ERROR, Rc.UNIMPLEMENT_FEATURE, f"fencing devices know no {request.action}")
        return None


# ---- known agents ----------------------------------------------------------------------------------------------------


QUESTION = "meta-data"
QUESTION_MS = 5_000
"""How long the answer may take."""

_RELOADS = frozenset({"reload", "reload-agent"})
_NEEDED_FOR = _RELOADS | {"start", "monitor", "promote", "demote", "migrate_from"}


class KnownAgents:
    """Invariant: there are at most `limit`."""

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
        """What it printed."""
        try:
            self._known[agent] = parse(event.stdout)
        except Malformed:
            return  # its operations will tell what is wrong with it

    def of(self, request: Request) -> AgentMetadata | None:
        """The agent's meta-data, None where it gave none."""
        return self._known.get(request.agent)

    def as_supported(self, request: Request) -> Request:
        """A reload by the name that the agent knows: plans say reload-agent, agents before OCF 1.1 reload."""
        known = self._known.get(request.agent) if request.action in _RELOADS else None
        return replace(request, action=known.reload_action) if known is not None and known.reload_action else request
