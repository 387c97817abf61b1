"""Executes transition graphs: decides which actions may start, and tracks the operations that are still running when a newer
plan replaces their graph.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import field
from enum import Enum, auto

from standfast.base.cib_values import INFINITY
from standfast.base.dataclass import dataclass
from standfast.base.holds import Hold
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.controller.coordinator.batch_and_migration_limits import TransitionLimits
from standfast.controller.manager_messages import OperationEnded
from standfast.executor.lrm_rsc_op import TransitionKey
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
    _after_failure: set[int] = field(default_factory=set)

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

    def is_action_in_progress(self, key: TransitionKey) -> bool:
        """Return True if `key` identifies an action of this transition that is in progress."""
        return key.uuid == self.uuid and key.transition == self.number and key.action in self._in_flight

    def find_start_waiting_only_for(self, stop: Action) -> Action | None:
        """Return the action that starts the resource again after `stop`, if `stop` is all that it still waits for.

        Pseudo actions may lie between the two. Return None if there is no such start action.
        """
        if self.state is not TransitionState.RUNNING:
            return None
        ended = {stop.id}
        unblocking = [stop.id]
        for action_id in unblocking:  # The loop also visits the actions that it appends to `unblocking`.
            for follower in (self._by_id[each] for each in self._followers.get(action_id, ())):
                if follower.id in ended or not self._waiting[follower.id] <= ended:
                    continue
                if follower.kind is ActionKind.RSC_OP and (follower.resource, follower.operation) == (stop.resource, "start"):
                    return follower
                if follower.kind is ActionKind.PSEUDO and not follower.downed:
                    ended.add(follower.id)
                    unblocking.append(follower.id)
        return None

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

    def abort(self, reason: str, priority: int = INFINITY) -> None:
        """Cancel the unstarted actions whose priority is below `priority`. The transition ends when the others have finished."""
        if self.state is TransitionState.RUNNING:
            self.state = TransitionState.ENDING
            self.abort_reason = reason
        if priority > self._abort_priority:
            self._abort_priority = priority
            self._ready = [action_id for action_id in self._ready if not self._is_cancelled(action_id)]
            self._throttled = [action_id for action_id in self._throttled if not self._is_cancelled(action_id)]
        self._held.clear()

    @property
    def unstarted_operations(self) -> frozenset[tuple[str, str, str]]:
        """Return (resource, operation, node) for the actions that have not started, without pseudo actions and notifications."""
        return resource_operations_of(action for action in self.graph.actions if action.id not in self._started)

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
        if action.kind is ActionKind.PSEUDO or (action.operation == "notify" and action.priority >= INFINITY):
            return False
        return action_id in self._after_failure or action.priority < self._abort_priority or self._abort_priority >= INFINITY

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

_CIB_CHANGING_OPERATIONS = ("delete", "lrm_delete", "cancel", "clear_failcount")


Notifications = tuple[tuple[Action, TransitionKey], ...]


@dataclass(slots=True, eq=False)
class _AbandonedTransition:
    run: RunningTransition
    deadline_us: dict[int, int]
    is_awaited: bool = True

    def track_started_actions(self, now_us: int, actions: tuple[Action, ...]) -> Notifications:
        self.deadline_us.update((action.id, result_deadline_us(now_us, self.run, action)) for action in actions)
        return tuple((action, self.run.key(action)) for action in actions)


class AbandonedTransitions:
    """Tracks abandoned transitions whose operations are still running, and handles the results of those operations.

    Pacemaker replans only after the last operation has ended (daemons/controld/controld_te_utils.c, te_graph_trigger), so no
    other service is recovered while a database takes minutes to start. Standfast abandons an aborted transition after
    REPLAN_DELAY_AFTER_ABORT_US without progress, and starts the independent part of the next plan
    (overlapping_transitions.py). After a view change, plans do not wait for these operations, because each executor keeps a
    resource's operations in order.

    Invariants (`check`): each tracked transition is aborted and has an operation with a deadline, so none is kept forever.
    Every awaited operation has a deadline.
    """

    def __init__(self) -> None:
        self._all: list[_AbandonedTransition] = []

    def track_abandoned_transition(self, run: RunningTransition, deadline_us: Mapping[int, int]) -> None:
        """Keep track of the operations that are still running from `run`, a transition that a newer plan replaces.

        Each operation is awaited until its deadline.
        """
        self._all.append(_AbandonedTransition(run, dict(deadline_us)))

    def on_view_changed(self, run: RunningTransition | None, deadline_us: Mapping[int, int]) -> None:
        """Handle a membership change: abandon the current transition `run`, and stop waiting for all earlier transitions.

        A node that is cut off never reports its results, so a new plan could otherwise wait forever. A clone's "post"
        notifications are still sent for results that arrive in time.
        """
        if run is not None:
            self.track_abandoned_transition(run, deadline_us)
        for earlier in self._all:
            earlier.run.abort("the membership has changed")
            earlier.is_awaited = False
        self._drop_ended_transitions()

    def forget(self) -> None:
        self._all.clear()

    @property
    def awaited_operations(self) -> tuple[Action, ...]:
        """Return the operations that earlier, aborted transitions started and whose results are still awaited.

        The next plan must not interfere with these operations.
        """
        actions: list[Action] = []
        for earlier in self._all:
            if earlier.is_awaited:
                actions += earlier.run.actions_in_flight
        return tuple(actions)

    @property
    def deadlines_us(self) -> list[int]:
        """Return the deadlines of all running operations of abandoned transitions."""
        deadlines_us: list[int] = []
        for earlier in self._all:
            deadlines_us += earlier.deadline_us.values()
        return deadlines_us

    def transition_of(self, key: TransitionKey | None) -> RunningTransition | None:
        """Return the abandoned transition that has a running action with `key`, or None."""
        if key is None:
            return None
        return next((earlier.run for earlier in self._all if earlier.run.is_action_in_progress(key)), None)

    def on_operation_ended(self, now_us: int, key: TransitionKey | None, ended: OperationEnded) -> Notifications:
        """Handle the result of an operation whose transition was abandoned for a newer plan.

        Return the clone "post" notifications that can now be sent.
        """
        if key is None:
            return ()
        earlier = next((each for each in self._all if each.run.is_action_in_progress(key)), None)
        if earlier is None:
            return ()
        run = earlier.run
        if (ended.status != 0 or ended.rc != key.target_rc) and not run.ignores_failure(key.action):
            run.on_unexpected_result(key.action, "")
        earlier.deadline_us.pop(key.action, None)
        follows = earlier.track_started_actions(now_us, run.on_action_succeeded(key.action))
        self._drop_ended_transitions()
        return follows

    def on_node_progress(self, now_us: int, node: str) -> None:
        """Restart the deadlines of the operations sent to `node`, because the node is still working through its queue."""
        for earlier in self._all:
            renew_deadlines(now_us, earlier.run, earlier.deadline_us, node)

    def fail_overdue_operations(self, now_us: int) -> tuple[tuple[Action, ...], Notifications]:
        """Mark the operations of aborted transitions as failed if their deadlines have passed.

        Return those operations, and the clone "post" notifications that are now due.
        """
        lost: list[Action] = []
        follows: Notifications = ()
        for earlier in self._all:
            late = {action_id for action_id, at_us in earlier.deadline_us.items() if now_us >= at_us}
            for action_id in late:
                del earlier.deadline_us[action_id]
            if earlier.is_awaited:
                for action in [action for action in earlier.run.actions_in_flight if action.id in late]:
                    lost.append(action)
                    earlier.run.on_action_failed(action.id, "")
                follows += earlier.track_started_actions(now_us, earlier.run.start_ready_actions())
        self._drop_ended_transitions()
        return tuple(lost), follows

    def _drop_ended_transitions(self) -> None:
        self._all = [earlier for earlier in self._all if earlier.deadline_us]

    def check(self) -> None:
        for earlier in self._all:
            earlier.run.check()
            assert earlier.run.state is TransitionState.ENDING, f"an earlier transition is {earlier.run.state}"
            assert earlier.deadline_us, "an earlier transition would be kept for ever"
            is_timed = all(action.id in earlier.deadline_us for action in earlier.run.actions_in_flight)
            assert is_timed or not earlier.is_awaited, "an operation would be awaited for ever"


def result_deadline_us(now_us: int, run: RunningTransition, action: Action) -> int:
    """Return the deadline for the result of an action that is sent at `now_us`."""
    return now_us + (action.timeout_ms + run.graph.cluster_delay_ms) * US_PER_MS


def renew_deadlines(now_us: int, run: RunningTransition, deadline_us: dict[int, int], node: str) -> None:
    """Restart the deadlines of the running actions on `node`, because that node has just reported a result.

    The actions may have been queued behind the one that finished, so part of their time was spent waiting. A hanging action is
    still noticed, because the node enforces each action's timeout itself.
    """
    for action in run.actions_in_flight:
        if action.node == node and action.id in deadline_us:
            deadline_us[action.id] = result_deadline_us(now_us, run, action)


def can_overlap_next_transition(actions: tuple[Action, ...], deadline_us: Mapping[int, int]) -> bool:
    """Return True if a new transition may begin while `actions` of the old one are still running.

    Each action must be a resource agent operation with an entry in `deadline_us`. Fencing actions have none.
    """
    return all(
        action.kind is ActionKind.RSC_OP and action.operation not in _CIB_CHANGING_OPERATIONS and action.id in deadline_us
        for action in actions
    )
