"""Gives each built-in database on this node a machine, and routes the manager's events to it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from msgspec.structs import replace

from standfast.agents.database import contract
from standfast.agents.database.contract import (
    Cancelled,
    Command,
    DriverAnswered,
    DriveServer,
    Failed,
    Operation,
    Publication,
    ReleaseDriver,
    Surroundings,
    Tick,
)
from standfast.base.database_reports import State
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, Timer, TimerFired
from standfast.base.ids import US_PER_MS
from standfast.base.operations import (
    CancelNativeOperation,
    NativeOperationDone,
    NativeResourceStateChanged,
    OperationRequest,
    Rc,
    RunNativeOperation,
)
from standfast.base.report import LogReport, notice, warning

if TYPE_CHECKING:
    from standfast.agents.database.machine import DatabaseMachine, Event

DatabaseInput = RunNativeOperation | CancelNativeOperation | DriverAnswered | TimerFired
DatabaseEffect = (
    DriveServer | ReleaseDriver | Publication | NativeOperationDone | NativeResourceStateChanged | SetTimer | LogReport
)

_LOGGED_STATES = {
    State.ALONE: "acknowledges writes without a replica",
    State.GUARDED: "has a replica that is in sync",
    State.DIVERGED: "has another history than the primary",
    State.REWINDING: "is being rewound to the history of the primary",
    State.DEPOSED: "accepts writes, but is not the recorded primary",
}


@dataclass(slots=True)
class _Database:
    """A machine, and the operation from which its driver takes the parameters."""

    machine: DatabaseMachine
    request: OperationRequest
    around: Surroundings | None = None
    published: Publication | None = None
    has_driver: bool = False


class Databases:
    """The machines of this node. `surroundings` and `is_built_in` ask the controller about a resource."""

    def __init__(self, node: str, surroundings: Callable[[str], Surroundings | None], is_built_in: Callable[[str], bool]) -> None:
        self._node, self._surroundings, self._is_built_in = node, surroundings, is_built_in
        self._databases: dict[str, _Database] = {}
        self._runs: set[int] = set()
        self._armed_us: int | None = None

    def handles(self, request: OperationRequest) -> bool:
        """Return True if a machine runs this operation. It keeps a server that it runs, even if the resource is deleted."""
        database = self._databases.get(request.resource)
        if database is not None and not database.machine.is_idle:
            return True
        return request.agent.type in contract.TRAITS_BY_AGENT and self._is_built_in(request.resource)

    def is_run_in_progress(self, run: int) -> bool:
        return run in self._runs

    def step(self, now_us: int, event: DatabaseInput) -> list[DatabaseEffect]:
        effects: list[DatabaseEffect] = []
        match event:
            case RunNativeOperation(run, request):
                effects += self._on_request(now_us, run, request)
            case DriverAnswered(resource, observed) if resource in self._databases:
                effects += self._step_machine(now_us, self._databases[resource], observed)
            case CancelNativeOperation(run):
                self._runs.discard(run)
                effects += (each for one in self._databases.values() for each in self._step_machine(now_us, one, Cancelled(run)))
            case TimerFired():
                self._armed_us = None
                effects += (each for one in self._databases.values() for each in self._step_machine(now_us, one, Tick()))
        return [*effects, *self._timer()]

    def review(self, now_us: int) -> list[DatabaseEffect]:
        """Show the machines what has changed in the cluster. Call this after each step of the controller."""
        effects: list[DatabaseEffect] = []
        for name, database in list(self._databases.items()):
            around = self._surroundings(name)
            if around is not None and around is not database.around and around != database.around:
                database.around = around
                effects += self._step_machine(now_us, database, around)
            elif around is None and not database.machine.is_working and not self._is_built_in(name):
                del self._databases[name]  # The resource was deleted, and its server is stopped or is no longer ours.
                effects += (ReleaseDriver(name), Publication(name))
        return [*effects, *self._timer()]

    def check(self) -> None:
        for database in self._databases.values():
            database.machine.check()

    def _on_request(self, now_us: int, run: int, request: OperationRequest) -> Iterator[DatabaseEffect]:
        action = _action_of(request, self._node)
        if not action:
            yield NativeOperationDone(run, Rc.OK)
            return
        database = self._databases.get(request.resource)
        if database is None:
            database = _Database(_new_database_machine(self._node, request.agent.type), request)
            self._databases[request.resource] = database
        if database.machine.is_idle and request.parameters:
            is_synchronous = dict(request.parameters).get("rep_mode") != "async"
            database.request, database.machine.traits = request, replace(database.machine.traits, is_synchronous=is_synchronous)
        self._runs.add(run)
        yield from self._step_machine(now_us, database, Operation(run, action, now_us, request.timeout_ms * US_PER_MS))

    def _step_machine(self, now_us: int, database: _Database, event: Event) -> Iterator[DatabaseEffect]:
        machine, request = database.machine, database.request
        effects = machine.step(now_us, event)
        # The score goes out before the result of an operation, so that the next plan sees both.
        report = machine.report if machine.is_started else None
        publication = Publication(request.resource, report, machine.score, machine.follows)
        if publication != database.published:
            yield from _log_lines(database.published, publication)
            database.published = publication
            yield publication
        for effect in effects:
            match effect:
                case Command():
                    database.has_driver = True
                    yield DriveServer(request.resource, self._node, request.agent.type, request.parameters, effect)
                case Failed(rc, reason):
                    yield NativeResourceStateChanged(request.resource, rc, reason)
                case NativeOperationDone(run):
                    self._runs.discard(run)
                    yield effect
        if database.has_driver and machine.is_idle:
            database.has_driver = False
            yield ReleaseDriver(request.resource)

    def _timer(self) -> Iterator[SetTimer]:
        due_us = min((each.machine.due_us for each in self._databases.values() if each.machine.due_us is not None), default=None)
        if due_us is not None and due_us != self._armed_us:
            self._armed_us = due_us
            yield SetTimer(due_us, Timer.DATABASES)


def _new_database_machine(node: str, agent_type: str) -> DatabaseMachine:
    from standfast.agents.database.machine import DatabaseMachine  # A host without a database never loads it.

    return DatabaseMachine(node, contract.TRAITS_BY_AGENT[agent_type])


def _action_of(request: OperationRequest, node: str) -> str:
    """Return the machine's name for an operation, or "" if there is nothing to do."""
    if request.action == "notify":
        meta = dict(request.meta)
        is_next = meta.get("notify_type") == "pre" and meta.get("notify_operation") == "demote"
        return "pre-demote" if is_next and node in meta.get("notify_demote_uname", "").split() else ""
    if request.is_probe:
        return "probe"
    return request.action if request.action in ("start", "stop", "promote", "demote", "monitor") else ""


def _log_lines(before: Publication | None, after: Publication) -> Iterator[LogReport]:
    old, new = None if before is None else before.report, after.report
    if new is None:
        return
    if new.state in _LOGGED_STATES and (old is None or old.state is not new.state):
        yield LogReport(notice("database.state", f"the server of {after.resource} {_LOGGED_STATES[new.state]}"))
    if (new.trouble or new.detail) and (old is None or (old.trouble, old.detail) != (new.trouble, new.detail)):
        yield LogReport(warning("database.trouble", f"the server of {after.resource} is in trouble", new.detail or new.trouble))
