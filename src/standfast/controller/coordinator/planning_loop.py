"""The coordinator's state machine: request a plan after each change, execute it, and replan after unexpected results."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum, auto
from types import MappingProxyType

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.holds import Hold
from standfast.base.ids import US_PER_S
from standfast.base.report import LogReport, Report, Severity, warning
from standfast.controller.coordinator.action_requests import awaits_agent_result
from standfast.controller.coordinator.awaited_results import graph_with_awaited_results, primitive_id
from standfast.controller.coordinator.batch_and_migration_limits import TransitionLimits
from standfast.controller.coordinator.beside_pending import holds_beside
from standfast.controller.coordinator.result_deadlines import ResultDeadlines
from standfast.controller.coordinator.running_transition import (
    HoldRule,
    RunningTransition,
    TransitionState,
    never_hold,
    resource_operations_of,
)
from standfast.controller.manager_messages import OperationEnded, PendingOperation
from standfast.executor.lrm_rsc_op import TransitionKey, parse_transition_key
from standfast.scheduler.adjacent_addresses import graph_with_address_steps
from standfast.scheduler.plan_result import FENCING_OPERATION, Action, ActionKind, Plan

PLANS_PER_BURST_MAX = 20
PLAN_BURST_WINDOW_US = 2 * US_PER_S
OPERATIONS_PER_LOG_LINE_MAX = 5
"""The maximum number of operations that are listed in one log line."""
DEFAULT_RECHECK_INTERVAL_US = 15 * 60 * US_PER_S
"""Replan after this long even if nothing has changed. This is the default of cluster-recheck-interval."""

PROMOTION_RETRY_DELAYS_S = (0, 5, 15, 60)
"""The pauses before a failed promotion is tried again; the last repeats. They grow, because each try restarts the instance."""

FENCING_RETRY_INTERVAL_US = 60 * US_PER_S
"""The retry interval after fencing has failed `stonith-max-attempts` times.

Retries continue because a device can recover without any notification, and services are waiting for the fencing.
"""

ROLE_CHANGES = ("start", "stop", "promote", "demote")


class CoordinatorState(Enum):
    """The states of the coordinator.

    - IDLE: this node is not the coordinator.
    - SETTLED: there is nothing to do.
    - PLANNING: a plan has been requested from the scheduler.
    - RUNNING: a transition is being executed.
    - DELAYING: the next plan request is delayed by the rate limit or by transition-delay.
    """

    IDLE = auto()
    SETTLED = auto()
    PLANNING = auto()
    RUNNING = auto()
    DELAYING = auto()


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
class OperationLost:
    """Report that the operation with this transition key is no longer pending, because its result is overdue."""

    key: str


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

Effect = RequestPlan | OperationLost | ExecuteAction | LogReport | TransitionProgress | SetTimer


class Coordinator:
    """Asks the scheduler for plans and executes them as transitions, like Pacemaker's DC.

    It also limits the rate of plans, and fails actions that time out. Each method that handles an input returns the resulting
    effects in order.

    Invariants (`check`): at most one plan request is open. A transition exists exactly in the state RUNNING.
    Apart from "post" notifications, only the coordinator node starts actions, and it never repeats an
    operation in progress from an earlier transition. Every operation that is awaited has a deadline.
    """

    def __init__(self, uuid: str, find_hold: HoldRule = never_hold, transition_delay_us: Callable[[], int] = lambda: 0) -> None:
        """Create an idle coordinator. `uuid` identifies this manager process, and is part of each transition key."""
        self.uuid = uuid
        self._find_hold = find_hold
        self.state = CoordinatorState.IDLE
        self.plan: Plan | None = None
        self._run: RunningTransition | None = None
        self._transition_delay_us = transition_delay_us
        self._abandoned: list[RunningTransition] = []
        """Aborted transitions with operations in progress. They are kept to send the "post" notifications of those."""
        self._pending: tuple[PendingOperation, ...] = ()
        """The operations that were in progress when the plan arrived. The end of each one leads to a new plan."""
        self._has_blocked_changes = False
        self._last_progress_us = 0
        """When an action of the running transition last started or ended."""
        self._request_number = 0
        self._number = -1
        self._replan_reason = ""
        self._unpromoted_primitive = ""
        """The primitive whose failed promotion is to be tried again, or "". A promotion or an empty plan clears it."""
        self._failed_promotions = 0
        self._request_times_us: list[int] = []
        self._request_at_us = 0
        self._deadlines = ResultDeadlines()
        self._recheck_at_us: int | None = None
        self._stopped: set[str] = set()
        self._requested_monitors: set[tuple[str, int]] = set()
        """The resource and the interval of each recurring operation that the latest transition has requested."""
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

    # ---- Inputs ----

    def on_became_coordinator(self, now_us: int) -> tuple[Effect, ...]:
        """Take the coordinator role for the current membership, and request the first plan."""
        self.on_coordinator_role_lost()
        self.state = CoordinatorState.SETTLED
        return self._request_plan(now_us, "a new view")

    def on_coordinator_role_lost(self) -> None:
        """Abandon the running transition, because another node coordinates or the members must choose one again.

        Operations in progress continue, and this node still sends the clone notifications that follow them.
        """
        if self._run is not None:
            self._run.abort("the membership has changed")
            self._abandon(self._run)
        self._run = None
        self.state = CoordinatorState.IDLE
        self._pending = ()
        self._replan_reason = ""
        self._recheck_at_us = None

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
                self._run.abort(reason, spares_moving_addresses=is_status)
                return self._continue_transition(now_us)
            case CoordinatorState.PLANNING | CoordinatorState.DELAYING:
                self._replan_reason = self._replan_reason or reason
                # As in Pacemaker, each change restarts the transition-delay.
                self._request_at_us = max(self._request_at_us, now_us + self._transition_delay_us())
                return ()

    def on_plan_made(
        self,
        now_us: int,
        now_s: int,
        request_number: int,
        plan: Plan | None,
        fault: Report | None,
        at_a_time: Mapping[str, int] = MappingProxyType({}),
        pending: tuple[PendingOperation, ...] = (),
        *,
        recheck_us: int = DEFAULT_RECHECK_INTERVAL_US,
    ) -> tuple[Effect, ...]:
        """Handle the scheduler's reply, and start a transition if the plan is still current.

        `now_s` is the wall clock, used for the plan's recheck time. `at_a_time` maps node names to their action limits.
        `pending` are the operations in progress. `recheck_us` is cluster-recheck-interval, where 0 means never.
        """
        if request_number != self._request_number:
            return ()
        if self._run is not None and self._run.is_paused:
            return self._resume_if_plan_unchanged(now_us, plan)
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
        self._pending = pending
        for operation in pending:
            self._deadlines.watch(now_us, operation, plan.graph.cluster_delay_ms)
        if not plan.graph.actions:
            self._forget_failed_promotions()
            self.state = CoordinatorState.SETTLED
            return self._set_next_timer(now_us)
        return self._begin_transition(now_us, plan, at_a_time)

    def _begin_transition(self, now_us: int, plan: Plan, at_a_time: Mapping[str, int]) -> tuple[Effect, ...]:
        self._number += 1
        self._stopped.clear()
        self._requested_monitors.clear()
        self._has_blocked_changes = any(change.blocked for change in plan.changes)
        graph = graph_with_awaited_results(graph_with_address_steps(plan), plan.ties)
        holds = holds_beside(plan, self._pending)
        batch_limit = max(1, graph.batch_limit - len(self._pending)) if graph.batch_limit > 0 else 0
        limits = TransitionLimits(batch_limit, graph.migration_limit, at_a_time)
        self._run = RunningTransition(
            graph, self._number, self.uuid, limits, lambda action: holds.get(action.id) or self._find_hold(action)
        )
        self.state = CoordinatorState.RUNNING
        return (TransitionProgress(self._number, "running", len(graph.actions)), *self._continue_transition(now_us))

    def on_operation_ended(self, now_us: int, ended: OperationEnded) -> tuple[Effect, ...]:
        """Handle an operation result. A result that is unexpected, or not part of the running transition, triggers a new plan."""
        self._deadlines.on_result(now_us, ended.transition_key)
        if ended.action == "promote":
            self._count_promotion(ended)
        reason = f"{ended.resource} {ended.action} on its node ended outside the plan (rc {ended.rc})"
        found = self._find_action_in_progress(ended.transition_key)
        is_awaited = found is not None and found[0] is self._run
        if not is_awaited and self._is_replaced_monitor(ended):
            self._forget_ended_transitions()
            return ()
        if found is None:
            return self.on_cluster_changed(now_us, reason)

        run, key = found
        is_good = ended.status == 0 and ended.rc == key.target_rc
        is_failure = not is_good and not run.ignores_failure(key.action)
        if is_failure:
            reason = f"{ended.resource} {ended.action} ended with rc {ended.rc} instead of {key.target_rc}"
            run.on_unexpected_result(key.action, reason)
        if not is_awaited:
            notifications = self._notify_for_abandoned(now_us, run, run.on_action_succeeded(key.action))
            return (*notifications, *self.on_cluster_changed(now_us, reason))

        self._was_aborted_by_status = self._was_aborted_by_status and ended.action == "notify"
        if is_failure:
            self._last_progress_us = now_us
            self.replan_after_transition(reason)
            return self._continue_transition(now_us)
        # Remember a clean stop, so that the next node can start a failover IP without probing for a duplicate address.
        # A stop that gives an exit reason is not clean: it found the address missing, so another host may be using it.
        if is_good and ended.action == "stop" and not ended.reason:
            self._stopped.add(ended.resource)
        return self.on_action_done(now_us, key.action)

    def _count_promotion(self, ended: OperationEnded) -> None:
        primitive = primitive_id(ended.resource)
        if ended.status != 0 or ended.rc != 0:
            self._unpromoted_primitive = primitive
            self._failed_promotions += 1
        elif primitive == self._unpromoted_primitive:
            self._forget_failed_promotions()

    def _forget_failed_promotions(self) -> None:
        self._unpromoted_primitive, self._failed_promotions = "", 0

    def _schedule_promotion_retry(self, now_us: int) -> None:
        """Plan again while a failed promotion has left a clone without a primary. The first retry follows at once.

        The plan that recovers the instance only restarts it. Pacemaker then waits for a new score, or for its periodic recheck.
        """
        if self._unpromoted_primitive:
            delay_us = PROMOTION_RETRY_DELAYS_S[min(self._failed_promotions, len(PROMOTION_RETRY_DELAYS_S)) - 1] * US_PER_S
            self._schedule_replan_no_later_than(now_us + delay_us)

    def _is_replaced_monitor(self, ended: OperationEnded) -> bool:
        """Return True if `ended` cancels an earlier request for a recurring operation that the latest plan has repeated.

        That is no news. Another plan would repeat the request once more, and so on for ever.
        """
        return ended.action == "cancel" and (ended.resource, ended.interval_ms) in self._requested_monitors

    def ignores_failure(self, ended: OperationEnded) -> bool:
        """Return True if the transition continues even though this operation failed."""
        found = self._find_action_in_progress(ended.transition_key)
        return found is not None and found[0].ignores_failure(found[1].action)

    def on_action_done(self, now_us: int, action_id: int) -> tuple[Effect, ...]:
        """Complete an action of the running transition, and start the actions that it unblocks."""
        if self._run is None or (action := self._run.action_in_flight(action_id)) is None:
            return ()
        self._deadlines.on_result(now_us, str(self._run.key(action)))
        self._last_progress_us = now_us
        self.replan_after_transition(self._reason_to_plan_after(action))
        return self._start_actions(now_us, self._run.on_action_succeeded(action_id))

    def _reason_to_plan_after(self, action: Action) -> str:
        """Return why the success of `action` may allow actions that the plan lacks, or "" if it does not."""
        assert self.plan is not None
        if self.plan.is_first_part:
            return "that was the first part"
        if action.operation == FENCING_OPERATION:  # Fencing erases the node's status, such as its resources in maintenance.
            return "actions that waited only for fencing may begin"
        if action.operation == "monitor" and action.resource in self.plan.blocking_addresses:
            return "a suspended failover IP may be back"
        # For example, a stop that is ordered after a demotion is blocked while no instance is promoted.
        if action.operation in ROLE_CHANGES and self._has_blocked_changes:
            return "actions that were blocked may be possible now"
        return ""

    def on_action_failed(self, now_us: int, action_id: int, reason: str) -> tuple[Effect, ...]:
        """Abort the transition because one of its actions could not be executed.

        No new plan is requested, because a new plan would contain the same action again.
        """
        if self._run is None:
            return ()
        self._run.on_action_failed(action_id, reason)
        return (LogReport(warning("controller.action-failed", reason)), *self._continue_transition(now_us))

    def on_action_dropped(self, now_us: int, action_id: int) -> tuple[Effect, ...]:
        """Abort the transition and replan, because a change of the configuration has overtaken the action's command."""
        if self._run is None or (action := self._run.action_in_flight(action_id)) is None:
            return ()
        reason = "the configuration changed"
        self._deadlines.on_result(now_us, str(self._run.key(action)))
        self._run.on_action_failed(action_id, reason)
        return self.on_cluster_changed(now_us, reason)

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

    def unfinished_actions(self) -> Iterator[Action]:
        """Yield the running transition's operations of resources that are in progress or yet to start."""
        if self._run is not None:
            yield from (action for action in self._run.unfinished_actions() if action.kind is ActionKind.RSC_OP)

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
        if self.state is CoordinatorState.DELAYING and now_us >= self._request_at_us:
            out += self._request_plan_now(now_us)
        for operation in self._deadlines.take_overdue(now_us):
            out += self._on_result_overdue(now_us, operation)
        self._forget_ended_transitions()
        if self._run is not None:
            self._run.review_holds()
            out += self._continue_transition(now_us)
        if self._is_waiting_for_events and self._recheck_at_us is not None and now_us >= self._recheck_at_us:
            out += self.on_cluster_changed(now_us, "periodic recheck")
        return (*out, *self._set_next_timer(now_us))

    def _on_result_overdue(self, now_us: int, operation: PendingOperation) -> tuple[Effect, ...]:
        run, key = self._find_action_in_progress(operation.key) or (None, None)
        is_in_running_transition = run is not None and run is self._run
        if not is_in_running_transition and all(operation.key != pending.key for pending in self._pending):
            return ()  # No plan waits for the operation any more, for example because its node has left.
        reason = f"{operation.description} was not answered in time"
        out: list[Effect] = [OperationLost(operation.key)]
        if run is not None and key is not None:
            run.on_action_failed(key.action, reason)
            if not is_in_running_transition:
                out += self._notify_for_abandoned(now_us, run, run.start_ready_actions())
        out.append(LogReport(warning("controller.action-lost", reason, "its node did not answer within the timeout")))
        return (*out, *self.on_cluster_changed(now_us, reason))

    @property
    def is_cluster_idle(self) -> bool:
        """Return True if no plan is being computed or executed, and no earlier operation is in progress."""
        if self._pending or not all(hold.is_indefinite for _, hold in self.held_actions):
            return False
        return self.state is CoordinatorState.IDLE or self._is_waiting_for_events

    def check(self) -> None:
        assert (self._run is not None) == (self.state is CoordinatorState.RUNNING), self.state
        if self._run is not None:
            self._run.check()
            assert not self._run.is_over, "a finished graph was kept"
            busy = {(operation.resource, operation.action, operation.node) for operation in self._pending}
            for action in filter(awaits_agent_result, self._run.actions_in_flight):
                assert str(self._run.key(action)) in self._deadlines, "an operation would be awaited for ever"
                is_repeated = (action.resource, action.operation, action.node) in busy
                assert action.is_post_notification or not is_repeated, "an operation in progress was repeated"
        for run in self._abandoned:
            run.check()
            assert run.state is TransitionState.ENDING, f"an abandoned transition is {run.state}"

    # ---- Abandoned transitions ----

    def _abandon(self, run: RunningTransition) -> None:
        run.abort(run.abort_reason, priority=0)  # The next plan also decides about the starts that the abort has spared.
        self._abandoned.append(run)
        self._forget_ended_transitions()

    def _forget_ended_transitions(self) -> None:
        self._abandoned = [
            run for run in self._abandoned if any(str(run.key(action)) in self._deadlines for action in run.actions_in_flight)
        ]

    def _notify_for_abandoned(self, now_us: int, run: RunningTransition, ready: tuple[Action, ...]) -> list[ExecuteAction]:
        notifications = [self._execute(now_us, run, action) for action in ready if action.is_post_notification]
        self._forget_ended_transitions()
        return notifications

    def _find_action_in_progress(self, key_text: str) -> tuple[RunningTransition, TransitionKey] | None:
        """Return the running or abandoned transition that awaits the action with this key, and the parsed key."""
        try:
            key = parse_transition_key(key_text)
        except Malformed:  # A tool may have made the key up.
            return None
        return next(((run, key) for run in (self._run, *self._abandoned) if run and run.is_action_in_progress(key)), None)

    # ---- Running the transition ----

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

    def _resume_if_plan_unchanged(self, now_us: int, plan: Plan | None) -> tuple[Effect, ...]:
        """Resume the paused transition if the new `plan` has the same remaining steps. Otherwise abort it."""
        assert self._run is not None
        reason, left = self._to_compare
        self._run.is_paused = False
        if plan is None or resource_operations_of(plan.graph.actions) != left:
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
        """Request a plan, or set the timer for the request if transition-delay or the rate limit delays it."""
        delay_us = self._transition_delay_us()
        out: tuple[Effect, ...] = ()
        self._request_times_us = [at_us for at_us in self._request_times_us if now_us - at_us < PLAN_BURST_WINDOW_US]
        if len(self._request_times_us) >= PLANS_PER_BURST_MAX:
            delay_us = max(delay_us, PLAN_BURST_WINDOW_US)
            pause = f"{PLANS_PER_BURST_MAX} plans within {PLAN_BURST_WINDOW_US // US_PER_S} s, the last because: {reason}"
            out = (LogReport(warning("controller.many-plans", "the scheduler runs too often; the next run is delayed", pause)),)
        if not delay_us:
            return self._request_plan_now(now_us)
        self.state = CoordinatorState.DELAYING
        self._request_at_us = now_us + delay_us
        return (*out, *self._set_next_timer(now_us))

    def _request_plan_now(self, now_us: int) -> tuple[Effect, ...]:
        self._request_times_us.append(now_us)
        self._replan_reason = ""
        self._request_number += 1
        self.state = CoordinatorState.PLANNING
        return (RequestPlan(self._request_number),)

    def _start_actions(self, now_us: int, actions: tuple[Action, ...]) -> tuple[Effect, ...]:
        assert self._run is not None
        if actions:
            self._last_progress_us = now_us
        elif self._replan_reason and self._run.has_only_held_actions:
            return self.on_cluster_changed(now_us, self._replan_reason)
        return (*[self._execute(now_us, self._run, action) for action in actions], *self._finish_transition_if_over(now_us))

    def _execute(self, now_us: int, run: RunningTransition, action: Action) -> ExecuteAction:
        key = run.key(action)
        if action.interval_ms and action.operation != "cancel":
            self._requested_monitors.add((action.resource, action.interval_ms))
        # Fencing needs no deadline here, because it has its own timeouts (fencing/fencing_requests.py).
        if action.operation != FENCING_OPERATION:
            operation = PendingOperation(str(key), action.resource, action.operation, action.node, action.timeout_ms)
            self._deadlines.watch(now_us, operation, run.graph.cluster_delay_ms)
        return ExecuteAction(action, key, handover=action.operation == "start" and action.resource in self._stopped)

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
            self._abandon(run)
            goes_on = ", ".join(
                f"{action.resource} {action.operation} on {action.node}"
                for action in run.actions_in_flight[:OPERATIONS_PER_LOG_LINE_MAX]
            )

        self._run = None
        self.state = CoordinatorState.SETTLED
        state = "complete" if run.state is TransitionState.COMPLETE else "aborted"
        out: tuple[Effect, ...] = (TransitionProgress(run.number, state, len(run.graph.actions), run.abort_reason),)
        if run.abort_reason:
            text = f"transition {run.number} was aborted"
            if goes_on:
                text += f"; still in progress: {goes_on}"
            # An abort is routine, and a failure has a line of its own.
            out = (*out, LogReport(Report("controller.transition-aborted", Severity.DEBUG, text, run.abort_reason)))

        if self._replan_reason:
            return (*out, *self._request_plan(now_us, self._replan_reason))
        self._schedule_promotion_retry(now_us)
        return (*out, *self._set_next_timer(now_us))

    @property
    def _can_abandon_transition(self) -> bool:
        """Return True if the next plan may be requested without waiting for the aborted transition's last operations to end."""
        run = self._run
        if run is None or run.state is not TransitionState.ENDING or not self._replan_reason:
            return False
        # Like an operation, a cancellation is answered by its node's manager, which may hang or have died.
        return all(awaits_agent_result(action) or action.operation == "cancel" for action in run.actions_in_flight)

    def _set_next_timer(self, now_us: int) -> tuple[Effect, ...]:
        times = [self._deadlines.next_check_us, *(hold.recheck_us for _, hold in self.held_actions)]
        if self._run is not None and self._can_abandon_transition:
            times.append(self._last_progress_us + self._run.replan_delay_after_abort_us)
        if self._is_waiting_for_events:
            times.append(self._recheck_at_us)
        if self.state is CoordinatorState.DELAYING:
            times.append(self._request_at_us)
        next_us = min((at_us for at_us in times if at_us is not None), default=None)
        return () if next_us is None else (SetTimer(max(now_us, next_us)),)
