"""The coordinator's state machine: request a plan after each change, execute it, and replan after unexpected results."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum, auto
from types import MappingProxyType

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.holds import Hold
from standfast.base.ids import US_PER_S
from standfast.base.report import LogReport, Report, notice, warning
from standfast.controller.coordinator.batch_and_migration_limits import TransitionLimits
from standfast.controller.coordinator.overlapping_transitions import (
    FENCING_OPERATION,
    PromotedInstance,
    independent_actions_graph,
    instances_demoted_and_repromoted,
)
from standfast.controller.coordinator.running_transition import (
    AbandonedTransitions,
    HoldRule,
    RunningTransition,
    TransitionState,
    can_overlap_next_transition,
    never_hold,
    renew_deadlines,
    resource_operations_of,
    result_deadline_us,
)
from standfast.controller.manager_messages import OperationEnded
from standfast.executor.lrm_rsc_op import TransitionKey, parse_transition_key
from standfast.scheduler.plan_result import Action, Graph, Plan

PLANS_PER_BURST_MAX = 20
PLAN_BURST_WINDOW_US = 2 * US_PER_S
OPERATIONS_PER_LOG_LINE_MAX = 5
"""The maximum number of operations that are listed in one log line."""
DEFAULT_RECHECK_INTERVAL_US = 15 * 60 * US_PER_S
"""Replan after this long even if nothing has changed. This is the default of cluster-recheck-interval."""
FENCING_RETRY_INTERVAL_US = 60 * US_PER_S
"""The retry interval after fencing has failed `stonith-max-attempts` times.

Retries continue because a device can recover without any notification, and services are waiting for the fencing.
"""


class CoordinatorState(Enum):
    """The states of the coordinator.

    - IDLE: this node is not the coordinator.
    - SETTLED: there is nothing to do.
    - PLANNING: a plan has been requested from the scheduler.
    - RUNNING: a transition is being executed.
    - HOLDING: the next plan request is delayed by the rate limit.
    """

    IDLE = auto()
    SETTLED = auto()
    PLANNING = auto()
    RUNNING = auto()
    HOLDING = auto()


@dataclass(frozen=True, slots=True)
class RequestPlan:
    """Ask the scheduler to plan for the current CIB. The reply carries the same `number`."""

    number: int


@dataclass(frozen=True, slots=True)
class ExecuteAction:
    """A request to execute one action of the running transition.

    An agent operation is complete when an OperationEnded with this `key` arrives. Any other action is complete when
    `Coordinator.on_action_done` is called.
    """

    action: Action
    key: TransitionKey
    handover: bool


@dataclass(frozen=True, slots=True)
class TransitionProgress:
    """Report a transition's state ("running", "complete" or "aborted") to event subscribers."""

    number: int
    state: str
    actions: int
    reason: str = ""


@dataclass(frozen=True, slots=True)
class PlanAgain:
    """A message that asks the coordinator for a new plan, because something outside the CIB has changed."""

    reason: str


@dataclass(frozen=True, slots=True)
class FencingFailed:
    """Tells the coordinator that a fencing action has failed, and when to try again.

    If `again` is true, the coordinator replans at once. If `later` is true, it replans within a minute. Otherwise it waits for
    the next change in the cluster.
    """

    action_id: int
    reason: str
    again: bool
    later: bool = False


CoordinatorFeedback = PlanAgain | FencingFailed
"""Messages to the coordinator from fencing_actions.py."""

Effect = RequestPlan | ExecuteAction | LogReport | TransitionProgress | SetTimer


class Coordinator:
    """Asks the scheduler for plans and executes them as transitions, like Pacemaker's DC.

    It also limits the rate of plans, and fails actions that time out. Each method that handles an input returns the resulting
    effects in order.

    Invariants (`check`): at most one plan request is open. A transition exists exactly in the state RUNNING.
    Only the coordinator node starts actions, and never for a resource instance that has an operation in progress
    from an earlier transition.
    """

    def __init__(self, uuid: str, find_hold: HoldRule = never_hold) -> None:
        """Create an idle coordinator. `uuid` identifies this manager process, and is part of each transition key."""
        self.uuid = uuid
        self._find_hold = find_hold
        self.state = CoordinatorState.IDLE
        self.plan: Plan | None = None
        self._run: RunningTransition | None = None
        self._earlier = AbandonedTransitions()
        self._last_progress_us = 0
        """When an action of the running transition last started or ended."""
        self._request_number = 0
        self._number = -1
        self._replan_reason = ""
        self._request_times_us: list[int] = []
        self._deadline_us: dict[int, int] = {}
        self._recheck_at_us: int | None = None
        self._stopped: set[str] = set()
        self._was_aborted_by_status = False
        """True if a change in the CIB's status section aborted a transition, and only `notify` operations have ended since.

        The next such change then pauses the transition instead, so that agents' notifications cannot abort every transition.
        """
        self._outdated_by = ""
        """Describes a cluster change that came too late for the plan that was requested when the transition was paused.

        It is "" if there was no such change.
        """
        self._to_compare: tuple[str, frozenset[tuple[str, str, str]]] = "", frozenset()
        """Why the running transition was paused, and the operations that it had not started by then.

        The transition resumes if a new plan consists of exactly these operations.
        """
        self._primaries: frozenset[PromotedInstance] = frozenset()
        """Promoted instances that failed while another instance of the same clone was starting.

        They are promoted again without waiting for that start to finish.
        """

    # ---- Inputs ----

    def on_became_coordinator(self, now_us: int) -> tuple[Effect, ...]:
        """Take the coordinator role for the current membership, and request the first plan."""
        self._drop_transition()
        self.state = CoordinatorState.SETTLED
        return self._request_plan(now_us, "a new view")

    def on_cib_resync_started(self) -> tuple[Effect, ...]:
        """Drop the running transition, because the members have begun to resynchronize their copies of the CIB.

        Operations in progress continue, and the clone notifications that follow them are still sent.
        """
        self._earlier.on_view_changed(self._run, self._deadline_us)
        return self._become_idle()

    def on_coordinator_role_lost(self) -> tuple[Effect, ...]:
        self._earlier.forget()
        return self._become_idle()

    def _become_idle(self) -> tuple[Effect, ...]:
        self._drop_transition()
        self.state = CoordinatorState.IDLE
        self._replan_reason = ""
        self._recheck_at_us = None
        return ()

    def on_cluster_changed(self, now_us: int, reason: str, *, is_status: bool = False) -> tuple[Effect, ...]:
        """Handle a change that invalidates the current plan: abort the running transition, if any, and replan.

        `is_status` is True if only the CIB's status section changed.
        """
        match self.state:
            case CoordinatorState.IDLE:
                return ()
            case CoordinatorState.SETTLED:
                return self._request_plan(now_us, reason)
            case CoordinatorState.RUNNING:
                assert self._run is not None
                if is_status and self._run.has_only_notifies_in_flight:
                    if self._was_aborted_by_status:
                        return self._pause_and_replan(reason)
                    self._was_aborted_by_status = True
                self._replan_reason = self._replan_reason or reason
                self._run.is_paused = False
                self._run.abort(reason)
                return self._continue_transition(now_us)
            case CoordinatorState.PLANNING | CoordinatorState.HOLDING:
                self._replan_reason = self._replan_reason or reason
                return ()

    def on_plan_made(
        self,
        now_us: int,
        now_s: int,
        request_number: int,
        plan: Plan | None,
        fault: Report | None,
        at_a_time: Mapping[str, int] = MappingProxyType({}),
        unordered: frozenset[str] = frozenset(),
        *,
        recheck_us: int = DEFAULT_RECHECK_INTERVAL_US,
    ) -> tuple[Effect, ...]:
        """Handle the scheduler's reply, and start a transition if the plan is still current.

        `now_s` is the wall clock, used for the plan's recheck time. `at_a_time` maps node names to their action limits.
        `unordered` are the resources that no order constraint links to an unfinished promotion, notification or device start
        (overlapping_transitions.py). `recheck_us` is cluster-recheck-interval, where 0 means never.
        """
        if request_number != self._request_number:
            return ()
        if self._run is not None and self._run.is_paused:
            return self._resume_if_plan_unchanged(now_us, plan, unordered)
        if self.state is not CoordinatorState.PLANNING:
            return ()
        if self._replan_reason:
            self.state = CoordinatorState.SETTLED
            return self._request_plan(now_us, self._replan_reason)
        if plan is None:
            self.state = CoordinatorState.SETTLED
            self._recheck_at_us = now_us + 60 * US_PER_S
            return (
                LogReport(fault or warning("controller.no-plan", "the scheduler gave no plan")),
                SetTimer(self._recheck_at_us),
            )

        self.plan = plan
        self._recheck_at_us = None
        if recheck_us:
            self._schedule_replan_no_later_than(now_us + max(US_PER_S, recheck_us))
        if plan.recheck_s is not None:
            self._schedule_replan_no_later_than(now_us + max(1, plan.recheck_s - now_s) * US_PER_S)
        under_way = self._earlier.awaited_operations
        starting = {action.resource for action in under_way if action.operation == "start"}
        primaries: frozenset[PromotedInstance] = frozenset()
        if starting:
            primaries = self._primaries | instances_demoted_and_repromoted(plan.graph)
        self._primaries = frozenset(primary for primary in primaries if primary[0] in starting)
        graph = self._runnable_part_of_plan(plan, unordered)
        if not graph.actions:
            self.state = CoordinatorState.SETTLED
            return self._set_next_timer(now_us)

        self._number += 1
        self._stopped.clear()
        limits = TransitionLimits(graph.batch_limit, graph.migration_limit, at_a_time)
        self._run = RunningTransition(graph, self._number, self.uuid, limits, self._find_hold)
        self.state = CoordinatorState.RUNNING
        # If the scheduler has planned only the first part of the work, request another plan after this transition.
        # That is unnecessary while operations of an earlier transition are running, because their end triggers a plan.
        if plan.is_first_part and not under_way:
            self._replan_reason = "that was the first part"
        # A new monitor may find that a suspended address is back, so that its dependents can start.
        # Ask for the next plan here, because a successful monitor triggers none.
        elif any(action.operation == "monitor" and action.resource in plan.blocking_addresses for action in graph.actions):
            self._replan_reason = "a suspended failover IP may be back"
        first = TransitionProgress(self._number, "running", len(graph.actions))
        return (first, *self._continue_transition(now_us))

    def on_operation_ended(self, now_us: int, ended: OperationEnded) -> tuple[Effect, ...]:
        """Handle an operation result. A result that is unexpected, or not part of the running transition, triggers a new plan."""
        if self.state is CoordinatorState.IDLE:
            return ()
        key = _parse_transition_key_or_none(ended.transition_key)
        if self._run is None or key is None or not self._run.is_action_in_progress(key):
            reason = f"{ended.resource} {ended.action} on its node ended outside the plan (rc {ended.rc})"
            told = tuple(
                ExecuteAction(action, its_key, handover=False)
                for action, its_key in self._earlier.on_operation_ended(now_us, key, ended)
            )
            return (*told, *self.on_cluster_changed(now_us, reason))

        self._record_action_end(now_us, key.action)
        self._was_aborted_by_status = self._was_aborted_by_status and ended.action == "notify"
        is_good = ended.status == 0 and ended.rc == key.target_rc
        if is_good or self._run.ignores_failure(key.action):
            # Remember a clean stop, so that the next node can start a failover IP without probing for a duplicate address.
            # A stop that gives an exit reason is not clean: it found the address missing, so another host may be using it.
            if is_good and ended.action == "stop" and not ended.reason:
                self._stopped.add(ended.resource)
            return self._start_actions(now_us, self._run.on_action_succeeded(key.action))

        reason = f"{ended.resource} {ended.action} ended with rc {ended.rc} instead of {key.target_rc}"
        self._replan_reason = self._replan_reason or reason
        self._run.on_unexpected_result(key.action, reason)
        return self._continue_transition(now_us)

    def ignores_failure(self, ended: OperationEnded) -> bool:
        """Return True if the transition continues even though this operation failed."""
        key = _parse_transition_key_or_none(ended.transition_key)
        if key is None:
            return False
        run = self._run
        if run is None or not run.is_action_in_progress(key):
            run = self._earlier.transition_of(key)
        return run is not None and run.ignores_failure(key.action)

    def on_action_done(self, now_us: int, action_id: int) -> tuple[Effect, ...]:
        """Complete an action that has no operation result, such as a CIB change, and start the actions that it unblocks."""
        if self._run is None:
            return ()
        self._deadline_us.pop(action_id, None)
        self._last_progress_us = now_us
        return self._start_actions(now_us, self._run.on_action_succeeded(action_id))

    def on_action_failed(self, now_us: int, action_id: int, reason: str) -> tuple[Effect, ...]:
        """Abort the transition because one of its actions could not be executed.

        No new plan is requested, because a new plan would contain the same action again.
        """
        if self._run is None:
            return ()
        self._deadline_us.pop(action_id, None)
        self._run.on_action_failed(action_id, reason)
        return (LogReport(warning("controller.action-failed", reason)), *self._continue_transition(now_us))

    def review_holds(self, now_us: int) -> tuple[Effect, ...]:
        """Start the held actions whose wait is over."""
        if self._run is None or not self._run.review_holds():
            return ()
        return self._continue_transition(now_us)

    def on_action_feedback_or_replan(self, now_us: int, feedback: CoordinatorFeedback) -> tuple[Effect, ...]:
        """Handle feedback about a fencing action, or a request to replan."""
        match feedback:
            case PlanAgain(reason):
                return self.on_cluster_changed(now_us, reason)
            case FencingFailed(action_id, reason, again, later):
                if self._run is not None and again:
                    self._replan_reason = self._replan_reason or reason
                if later and self.state is not CoordinatorState.IDLE:
                    self._schedule_replan_no_later_than(now_us + FENCING_RETRY_INTERVAL_US)
                return self.on_action_failed(now_us, action_id, reason)

    def replan_after_transition(self, reason: str) -> None:
        """Request a new plan after the running transition ends, without aborting that transition."""
        if self._run is not None:
            self._replan_reason = self._replan_reason or reason

    @property
    def held_actions(self) -> Iterable[tuple[Action, Hold]]:
        return () if self._run is None else self._run.held_actions

    @property
    def _is_waiting_for_events(self) -> bool:
        """Return True if there is nothing to do, or only held actions."""
        return self.state is CoordinatorState.SETTLED or (self._run is not None and self._run.has_only_held_actions)

    def find_start_waiting_only_for(self, stop: Action) -> Action | None:
        """Return the running transition's start action whose only unfinished prerequisite is the action `stop`, or None."""
        return None if self._run is None else self._run.find_start_waiting_only_for(stop)

    def is_action_in_progress(self, key: TransitionKey) -> bool:
        """Return True if `key` identifies an action of the running transition that is in progress."""
        return self._run is not None and self._run.is_action_in_progress(key)

    def on_timer(self, now_us: int) -> tuple[Effect, ...]:
        """Fail overdue actions, and request a delayed or periodic plan if one is due. Calling too early is harmless."""
        out: list[Effect] = []
        if self.state is CoordinatorState.HOLDING and now_us >= self._request_times_us[-1] + PLAN_BURST_WINDOW_US:
            self.state = CoordinatorState.SETTLED
            out += self._request_plan(now_us, self._replan_reason or "the pause after many plans is over")

        if self._run is not None:
            self._run.review_holds()
            for action_id in [i for i, at_us in self._deadline_us.items() if now_us >= at_us]:
                del self._deadline_us[action_id]
                reason = f"action {action_id} of transition {self._number} was not answered in time"
                self._replan_reason = self._replan_reason or reason
                self._run.on_action_failed(action_id, reason)
                out.append(LogReport(warning("controller.action-lost", reason, "its node did not answer within the timeout")))
            out += self._continue_transition(now_us)

        lost, follows = self._earlier.fail_overdue_operations(now_us)
        out += (ExecuteAction(action, key, handover=False) for action, key in follows)
        for action in lost:
            reason = f"{action.resource} {action.operation} on {action.node}, of an earlier transition, was not answered in time"
            out.append(LogReport(warning("controller.action-lost", reason, "its node did not answer within the timeout")))
            out += self.on_cluster_changed(now_us, reason)

        if self._is_waiting_for_events and self._recheck_at_us is not None and now_us >= self._recheck_at_us:
            out += self.on_cluster_changed(now_us, "periodic recheck")
        if not out:
            out += self._set_next_timer(now_us)
        return tuple(out)

    @property
    def is_cluster_idle(self) -> bool:
        """Return True if no plan is being computed or executed, and no earlier operation is in progress."""
        if self._earlier.awaited_operations or not all(hold.is_indefinite for _, hold in self.held_actions):
            return False
        return self.state is CoordinatorState.IDLE or self._is_waiting_for_events

    @property
    def operations_of_earlier_transitions(self) -> tuple[Action, ...]:
        """Return the operations of earlier transitions that are still in progress. The next plan must not interfere with them."""
        return self._earlier.awaited_operations

    @property
    def actions_in_flight(self) -> tuple[Action, ...]:
        if self._run is None:
            return ()
        return self._run.actions_in_flight

    def check(self) -> None:
        assert (self._run is not None) == (self.state is CoordinatorState.RUNNING), self.state
        if self._run is not None:
            self._run.check()
            assert not self._run.is_over, "a finished graph was kept"
            busy = {(action.resource, action.node) for action in self._earlier.awaited_operations}
            own = {(action.resource, action.node) for action in self.actions_in_flight if action.resource}
            assert not busy & own, "two operations of an instance are under way"
        assert set(self._deadline_us) <= {a.id for a in self.actions_in_flight}, "a deadline for an action that is not in flight"
        self._earlier.check()

    # ---- Running the transition ----

    def _runnable_part_of_plan(self, plan: Plan, unordered: frozenset[str]) -> Graph:
        """Return the part of `plan` that can run alongside the operations in progress from earlier transitions."""
        under_way = self._earlier.awaited_operations
        if not under_way:
            return plan.graph
        return independent_actions_graph(plan.graph, under_way, self._primaries, unordered)

    def _pause_and_replan(self, reason: str) -> tuple[Effect, ...]:
        """Pause the running transition, and request a new plan to see whether the transition is still valid.

        Some agents write a new promotion score on every notification and monitor. Pacemaker aborts the transition on
        each such write. No transition then ever completes, and two instances can stay promoted forever. Pausing instead
        of aborting avoids that.
        """
        assert self._run is not None
        if self._run.is_paused:
            self._outdated_by = reason
            return ()
        self._run.is_paused = True
        self._request_number += 1
        self._to_compare = (reason, self._run.unstarted_operations)
        self._outdated_by = ""
        return (RequestPlan(self._request_number),)

    def _resume_if_plan_unchanged(self, now_us: int, plan: Plan | None, unordered: frozenset[str]) -> tuple[Effect, ...]:
        """Resume the paused transition if the new `plan` has the same remaining steps. Otherwise abort it."""
        assert self._run is not None
        reason, left = self._to_compare
        self._run.is_paused = False
        if plan is None or resource_operations_of(self._runnable_part_of_plan(plan, unordered).actions) != left:
            return self.on_cluster_changed(now_us, reason)
        again = self._outdated_by
        self._outdated_by = ""
        out = self._continue_transition(now_us)
        if again:
            out += self.on_cluster_changed(now_us, again, is_status=True)
        return out

    def _schedule_replan_no_later_than(self, at_us: int) -> None:
        """Make sure that a new plan is requested no later than `at_us`."""
        if self._recheck_at_us is None or at_us < self._recheck_at_us:
            self._recheck_at_us = at_us

    def _request_plan(self, now_us: int, reason: str) -> tuple[Effect, ...]:
        self._request_times_us = [at_us for at_us in self._request_times_us if now_us - at_us < PLAN_BURST_WINDOW_US]
        if len(self._request_times_us) >= PLANS_PER_BURST_MAX:
            self.state = CoordinatorState.HOLDING
            self._replan_reason = reason
            pause = f"{PLANS_PER_BURST_MAX} plans within {PLAN_BURST_WINDOW_US // US_PER_S} s, the last because: {reason}"
            return (
                LogReport(warning("controller.many-plans", "the scheduler runs too often; the next run is delayed", pause)),
                SetTimer(now_us + PLAN_BURST_WINDOW_US),
            )
        self._request_times_us.append(now_us)
        self._replan_reason = ""
        self._request_number += 1
        self.state = CoordinatorState.PLANNING
        return (RequestPlan(self._request_number),)

    def _start_actions(self, now_us: int, actions: tuple[Action, ...]) -> tuple[Effect, ...]:
        assert self._run is not None
        out: list[Effect] = []
        for action in actions:
            self._last_progress_us = now_us
            # Fencing needs no deadline here, because it has its own timeouts (fencing/fencing_requests.py).
            if action.operation != FENCING_OPERATION:
                self._deadline_us[action.id] = result_deadline_us(now_us, self._run, action)
            out.append(
                ExecuteAction(action, self._run.key(action), action.operation == "start" and action.resource in self._stopped)
            )
        return (*out, *self._finish_transition_if_over(now_us))

    def _record_action_end(self, now_us: int, action_id: int) -> None:
        assert self._run is not None
        self._last_progress_us = now_us
        self._deadline_us.pop(action_id, None)
        node = next(action.node for action in self._run.actions_in_flight if action.id == action_id)
        renew_deadlines(now_us, self._run, self._deadline_us, node)
        self._earlier.on_node_progress(now_us, node)

    def _continue_transition(self, now_us: int) -> tuple[Effect, ...]:
        if self._run is None:
            return ()
        return self._start_actions(now_us, self._run.start_ready_actions())

    def _finish_transition_if_over(self, now_us: int) -> tuple[Effect, ...]:
        run = self._run
        if run is None:
            return self._set_next_timer(now_us)

        goes_on = ""
        if not run.is_over:
            if not self._can_abandon_transition or now_us < self._last_progress_us + run.replan_delay_after_abort_us:
                return self._set_next_timer(now_us)
            self._earlier.track_abandoned_transition(run, self._deadline_us)
            goes_on = ", ".join(
                f"{action.resource} {action.operation} on {action.node}"
                for action in run.actions_in_flight[:OPERATIONS_PER_LOG_LINE_MAX]
            )

        self._drop_transition()
        self.state = CoordinatorState.SETTLED
        state = "complete" if run.state is TransitionState.COMPLETE else "aborted"
        if run.state is TransitionState.COMPLETE and any(action.operation == FENCING_OPERATION for action in run.graph.actions):
            # Request a new plan after fencing, because fencing erases the fenced node's status and so allows more actions.
            # For example, the resources of a node in maintenance mode are recovered only after its status is erased.
            # Also, a plan that covered only the first part of the work omitted the actions that wait for the fencing.
            self._replan_reason = self._replan_reason or "actions that waited only for fencing may begin"
        out: tuple[Effect, ...] = (TransitionProgress(run.number, state, len(run.graph.actions), run.abort_reason),)
        if run.abort_reason:
            text = f"transition {run.number} was aborted"
            if goes_on:
                text += f"; still in progress: {goes_on}"
            out = (*out, LogReport(notice("controller.transition-aborted", text, run.abort_reason)))

        if self._replan_reason:
            return (*out, *self._request_plan(now_us, self._replan_reason))
        return (*out, *self._set_next_timer(now_us))

    @property
    def _can_abandon_transition(self) -> bool:
        """Return True if the next plan may be requested without waiting for the aborted transition's last operations to end."""
        run = self._run
        if run is None or run.state is not TransitionState.ENDING or not self._replan_reason:
            return False
        return can_overlap_next_transition(run.actions_in_flight, self._deadline_us)

    def _set_next_timer(self, now_us: int) -> tuple[Effect, ...]:
        times = [*self._deadline_us.values(), *self._earlier.deadlines_us]
        times += [hold.recheck_us for _, hold in self.held_actions if hold.recheck_us is not None]
        if self._run is not None and self._can_abandon_transition:
            times.append(self._last_progress_us + self._run.replan_delay_after_abort_us)
        if self._is_waiting_for_events and self._recheck_at_us is not None:
            times.append(self._recheck_at_us)
        if self.state is CoordinatorState.HOLDING:
            times.append(self._request_times_us[-1] + PLAN_BURST_WINDOW_US)
        if not times:
            return ()
        return (SetTimer(max(now_us, min(times))),)

    def _drop_transition(self) -> None:
        self._run = None
        self._deadline_us.clear()


def _parse_transition_key_or_none(text: str) -> TransitionKey | None:
    """Parse a transition key. Return None if it is malformed, for example because a tool made it up."""
    try:
        return parse_transition_key(text)
    except Malformed:
        return None
