"""Executes a transition graph: decides which actions may start, and which ones an abort cancels."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import field
from enum import Enum, auto

from standfast.base.cib_values import INFINITY
from standfast.base.dataclass import dataclass
from standfast.base.holds import Hold
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.controller.coordinator.batch_and_migration_limits import TransitionLimits
from standfast.executor.lrm_rsc_op import TransitionKey
from standfast.scheduler.adjacent_addresses import STEP_END_OPERATION
from standfast.scheduler.plan_result import Action, ActionKind, Graph


class TransitionState(Enum):
    """The state of a transition. ENDING means aborted with actions still in progress. COMPLETE and ABORTED are final."""

    RUNNING = auto()
    ENDING = auto()
    COMPLETE = auto()
    ABORTED = auto()


FINAL_TRANSITION_STATES = (TransitionState.COMPLETE, TransitionState.ABORTED)

HoldRule = Callable[[Action], Hold | None]
"""Returns why an action must not start now, or None if it may (action_holds.py)."""


def never_hold(_action: Action) -> None:
    return None


def resource_operations_of(actions: Iterable[Action]) -> frozenset[tuple[str, str, str]]:
    """Return (resource, operation, node) for each action, leaving out pseudo actions and notifications."""
    found = set()
    for action in actions:
        if action.kind is not ActionKind.PSEUDO and action.operation != "notify":
            found.add((action.resource, f"{action.operation} {action.interval_ms}", action.node))
    return frozenset(found)


def target_rc(action: Action) -> int:
    """Return the exit code that the graph expects from the action. The default is 0."""
    text = dict(action.attributes).get("CRM_meta_op_target_rc", "0")
    if not text.isdigit():
        return 0
    return int(text)


@dataclass(slots=True)
class RunningTransition:
    """Executes one transition graph in dependency order.

    An abort has a priority, and cancels the unstarted actions whose priority is lower. A clone's "post" notifications have the
    priority INFINITY, so they are still sent. That matters for database agents: they write an attribute while they promote,
    which aborts the transition every time. Pacemaker aborts the same way (pcmk__execute_graph, process_graph_event). However,
    Pacemaker also starts a resource of priority INFINITY after the preceding stop has failed. In Standfast, only notifications
    can follow a failure.

    An abort may spare the start of a moving failover IP whose stop has begun. The keepers may already have handed it over
    (agents/ip/direct_handover.py), and a next plan that chose another node would take it from its clients a second time.

    Invariants (`check`):
    - An action starts at most once, and only after all its inputs have succeeded. For a post notification, they
      need only have ended.
    - An action that an abort has cancelled is never ready.
    - The transition is over exactly when no action is in progress or held, and none can start.
    - An action that waits only for capacity is in `_ready` or `_throttled`.
    - A held action has not started, and uses no capacity.
    """

    graph: Graph
    number: int
    uuid: str
    limits: TransitionLimits = field(default_factory=TransitionLimits)
    find_hold: HoldRule = never_hold
    state: TransitionState = TransitionState.RUNNING
    abort_reason: str = ""
    is_paused: bool = False
    """While True, no action is started. The transition is paused to compare its remaining actions with a newer plan."""
    _abort_priority: int = 0
    _by_id: dict[int, Action] = field(default_factory=dict)
    _waiting: dict[int, set[int]] = field(default_factory=dict)
    _followers: dict[int, list[int]] = field(default_factory=dict)
    _in_flight: dict[int, Action] = field(default_factory=dict)
    _started: set[int] = field(default_factory=set)
    _ready: list[int] = field(default_factory=list)
    _throttled: list[int] = field(default_factory=list)
    _held: dict[int, Hold] = field(default_factory=dict)
    _starts_after: dict[int, dict[str, Action]] = field(default_factory=dict)
    """A cache for `find_start_waiting_only_for`, by the id of a stop or of the end of its step."""
    _after_failure: set[int] = field(default_factory=set)
    _spared_starts: frozenset[int] = frozenset()

    def __post_init__(self) -> None:
        self.graph.check()
        for action in self.graph.actions:
            self._by_id[action.id] = action
            self._waiting[action.id] = set(action.inputs)
            if not action.inputs:
                self._ready.append(action.id)
            for needed in sorted(set(action.inputs)):
                self._followers.setdefault(needed, []).append(action.id)

    def start_ready_actions(self) -> tuple[Action, ...]:
        """Start and return all actions that are ready, within the limits and not held, in the order in which they became ready.

        Pseudo actions complete immediately and are not returned. The exception is the fencing of a guest node, which must be
        recorded in the CIB.
        """
        out: list[Action] = []
        if self.is_paused:
            return ()
        if self.limits.was_capacity_freed_since_last_call():
            self._ready = self._throttled + self._ready
            self._throttled = []
        while self._ready and not self.limits.is_batch_full:
            ready = self._ready
            self._ready = []
            for at, action_id in enumerate(ready):
                action = self._by_id[action_id]
                if self.limits.is_batch_full:
                    self._throttled += ready[at:]
                    break
                if not self.limits.may_start(action):
                    self._throttled.append(action_id)
                    continue
                is_instant = action.kind is ActionKind.PSEUDO and not action.downed
                if not is_instant and (hold := self.find_hold(action)):
                    if self.state is TransitionState.RUNNING:  # After an abort, the next plan decides about the action.
                        self._held[action_id] = hold
                    continue
                self._started.add(action_id)
                self._in_flight[action_id] = action
                self.limits.acquire_capacity(action)
                if is_instant:
                    self._mark_action_succeeded(action_id)
                else:
                    out.append(action)

        self._finish_if_nothing_can_run()
        return tuple(out)

    def review_holds(self) -> bool:
        """Ask again why each held action must wait, and make it ready if it need not. Return True if any answer has changed."""
        before = self._held
        self._held = {action_id: hold for action_id in before if (hold := self.find_hold(self._by_id[action_id]))}
        self._ready += [action_id for action_id in before if action_id not in self._held]
        return self._held != before

    @property
    def held_actions(self) -> Iterator[tuple[Action, Hold]]:
        return ((self._by_id[action_id], hold) for action_id, hold in self._held.items())

    @property
    def has_only_held_actions(self) -> bool:
        """Return True if nothing is in progress, and nothing can start before a hold ends."""
        return bool(self._held) and not (self._in_flight or self._ready)

    def key(self, action: Action) -> TransitionKey:
        return TransitionKey(action.id, self.number, target_rc(action), self.uuid)

    def action_in_flight(self, action_id: int) -> Action | None:
        return self._in_flight.get(action_id)

    def is_action_in_progress(self, key: TransitionKey) -> bool:
        """Return True if `key` identifies an action of this transition that is in progress."""
        return key.uuid == self.uuid and key.transition == self.number and key.action in self._in_flight

    def find_start_waiting_only_for(self, stop: Action) -> Action | None:
        """Return the action that starts the resource again after `stop`, if `stop` is all that it still waits for.

        Pseudo actions may lie between the two. The stops of adjacent addresses count as one, once all of them have begun.
        Return None if there is no such start action.
        """
        if self.state is not TransitionState.RUNNING:
            return None
        return self._starts_waiting_only_for(stop).get(stop.resource)

    def _starts_waiting_only_for(self, stop: Action) -> dict[str, Action]:
        followers = (self._by_id[each] for each in self._followers.get(stop.id, ()))
        last = next((each for each in followers if each.operation == STEP_END_OPERATION), stop)
        if last.id not in self._starts_after:
            has_begun = self._started.issuperset(last.inputs)
            self._starts_after[last.id] = self._starts_unblocked_by(last) if has_begun else {}
        return self._starts_after[last.id]

    def _starts_of_moving_addresses(self) -> frozenset[int]:
        stops = [each for each in self._in_flight.values() if each.operation == "stop" and each.uses_builtin_ipaddr2]
        starts: dict[str, Action] = {}
        for stop in stops:
            if stop.resource not in starts:  # Adjacent addresses share their answer.
                starts |= self._starts_waiting_only_for(stop)
        begun = (each for each in self.graph.actions if each.operation == "stop" and each.id in self._started)
        old_nodes = {stop.resource: stop.node for stop in begun if stop.uses_builtin_ipaddr2}
        return frozenset(start.id for name, start in starts.items() if name in old_nodes and start.node != old_nodes[name])

    def _starts_unblocked_by(self, action: Action) -> dict[str, Action]:
        starts = {}
        ended = {action.id}
        unblocking = [action.id]
        for action_id in unblocking:  # The loop also visits the actions that it appends to `unblocking`.
            for follower in (self._by_id[each] for each in self._followers.get(action_id, ())):
                if follower.id in ended or not self._waiting[follower.id] <= ended:
                    continue
                if follower.kind is ActionKind.RSC_OP and follower.operation == "start":
                    starts[follower.resource] = follower
                elif follower.kind is ActionKind.PSEUDO and not follower.downed:
                    ended.add(follower.id)
                    unblocking.append(follower.id)
        return starts

    def ignores_failure(self, action_id: int) -> bool:
        """Return True if a failure of this action does not abort the transition.

        That holds for actions with on-fail=ignore, and for clone notifications. A notification fails when the service that the
        agent manages has died, so repeating it would not help.
        """
        action = self._by_id[action_id]
        return action.operation == "notify" or dict(action.attributes).get("CRM_meta_on_fail") == "ignore"

    def on_action_succeeded(self, action_id: int) -> tuple[Action, ...]:
        """Mark the action as successful, and return the actions that can start as a result."""
        self._mark_action_succeeded(action_id)
        return self.start_ready_actions()

    def on_unexpected_result(self, action_id: int, reason: str) -> None:
        """Abort the transition because the action returned an unexpected result. Actions of higher priority may still run."""
        self._fail_action(action_id, reason, min(self._by_id[action_id].priority + 1, INFINITY))

    def on_action_failed(self, action_id: int, reason: str) -> None:
        """Abort the transition because the action was not executed, or its result is unknown."""
        self._fail_action(action_id, reason, INFINITY)

    def abort(self, reason: str, priority: int = INFINITY, *, spares_moving_addresses: bool = False) -> None:
        """Cancel the unstarted actions whose priority is below `priority`. The transition ends when the others have finished."""
        self.is_paused = False
        if not spares_moving_addresses:
            self._spared_starts = frozenset()
        elif self.state is TransitionState.RUNNING:
            self._spared_starts = self._starts_of_moving_addresses()
        if self.state is TransitionState.RUNNING:
            self.state = TransitionState.ENDING
            self.abort_reason = reason
        self._abort_priority = max(self._abort_priority, priority)
        self._ready = [action_id for action_id in self._ready if not self._is_cancelled(action_id)]
        self._throttled = [action_id for action_id in self._throttled if not self._is_cancelled(action_id)]
        self._held.clear()

    @property
    def unstarted_operations(self) -> frozenset[tuple[str, str, str]]:
        """Return (resource, operation, node) for the actions that have not started, without pseudo actions and notifications."""
        return resource_operations_of(action for action in self.graph.actions if action.id not in self._started)

    def unfinished_actions(self) -> Iterator[Action]:
        """Yield the actions that are in progress, and then those that have not started."""
        yield from self._in_flight.values()
        yield from (action for action in self.graph.actions if action.id not in self._started)

    @property
    def has_only_notifies_in_flight(self) -> bool:
        """Return True if the transition is running and every action in progress is a notification."""
        if self.has_only_held_actions:
            return False
        return self.state is TransitionState.RUNNING and all(action.operation == "notify" for action in self._in_flight.values())

    @property
    def replan_delay_after_abort_us(self) -> int:
        """Return how long the next plan waits for this transition's operations after an abort, if none of them finishes."""
        if any(action.agent[0] != "stonith" for action in self._in_flight.values()):
            return REPLAN_DELAY_AFTER_ABORT_US
        return REPLAN_DELAY_FOR_FENCE_DEVICE_OPS_US if self._may_leave_resource_down else REPLAN_DELAY_AFTER_ABORT_US

    @property
    def _may_leave_resource_down(self) -> bool:
        """Return True if this transition has stopped or demoted a resource, or has yet to start or promote one."""
        started = {self._by_id[action_id].operation for action_id in self._started}
        unstarted = {action.operation for action in self.graph.actions if action.id not in self._started}
        return bool(started & {"stop", "demote"} or unstarted & {"start", "promote"})

    @property
    def is_over(self) -> bool:
        return self.state in FINAL_TRANSITION_STATES

    @property
    def actions_in_flight(self) -> tuple[Action, ...]:
        """Return the actions that are in progress, in the order in which they started."""
        return tuple(self._in_flight.values())

    def check(self) -> None:
        assert set(self._in_flight) <= self._started, "an action is in flight that was never started"
        ready = [*self._ready, *self._throttled, *self._held]
        assert len(set(ready) - self._started) == len(ready), "an action is ready twice, or was started already"
        assert not any(self._is_cancelled(action_id) for action_id in ready), "an action is ready, and the abort stops it"
        for action_id in sorted(self._started):
            assert not self._waiting[action_id], f"action {action_id} was started before its inputs had ended"
        if self.is_over:
            assert not self._in_flight, "over, and something is still in flight"

    def _mark_action_succeeded(self, action_id: int) -> None:
        action = self._in_flight.pop(action_id, None)
        if action is None:
            return
        self.limits.release(action)
        for follower in self._followers.get(action_id, ()):
            self._satisfy_dependency(follower, action_id)

    def _fail_action(self, action_id: int, reason: str, priority: int) -> None:
        """Mark the action as failed and abort the transition.

        The actions that depend on the failed one do not run, except those needed to send a clone's "post" notifications.
        """
        action = self._in_flight.pop(action_id, None)
        if action is not None:
            self.limits.release(action)
            for follower in self._followers.get(action_id, ()):
                if self._by_id[follower].priority >= INFINITY:
                    self._after_failure.add(follower)
                    self._satisfy_dependency(follower, action_id)
        self.abort(reason, priority)

    def _satisfy_dependency(self, follower: int, action_id: int) -> None:
        if action_id in self._after_failure:
            self._after_failure.add(follower)
        self._waiting[follower].discard(action_id)
        if not self._waiting[follower] and not self._is_cancelled(follower):
            self._ready.append(follower)

    def _is_cancelled(self, action_id: int) -> bool:
        """Return True if an abort has cancelled the action.

        Pseudo actions are never cancelled, because they cost nothing and may lead to post notifications.
        """
        action = self._by_id[action_id]
        if action.kind is ActionKind.PSEUDO or action.is_post_notification:
            return False
        if action_id in self._after_failure:
            return True
        if action_id in self._spared_starts:
            return False
        return action.priority < self._abort_priority or self._abort_priority >= INFINITY

    def _finish_if_nothing_can_run(self) -> None:
        if self.is_over or self._in_flight or self._held:
            return
        if self.state is TransitionState.ENDING:
            self.state = TransitionState.ABORTED
        elif len(self._started) == len(self.graph.actions):
            self.state = TransitionState.COMPLETE
        elif not (self._ready or self._throttled):
            self.state = TransitionState.ABORTED
            self.abort_reason = "the rest of the plan is waiting for an action that failed"


REPLAN_DELAY_AFTER_ABORT_US = US_PER_S
"""How long the next plan waits for the operations of an aborted transition, if none of them finishes meanwhile.

Most operations finish sooner, and the next plan can then run in full. After this time, only the part of the next plan that
does not depend on those operations is started.
"""
REPLAN_DELAY_FOR_FENCE_DEVICE_OPS_US = 100 * US_PER_MS
"""A shorter REPLAN_DELAY_AFTER_ABORT_US, which keeps slow fence devices from prolonging the outage of a service.

It applies if a resource may be down until the next plan, and only fence device operations are still running. A
node's shutdown is the usual case, because its fence devices move along with its services. A device's start and first monitor
each contact its hardware or cloud, which often takes seconds.
"""
