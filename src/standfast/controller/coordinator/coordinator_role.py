"""Connects the planning loop (`Coordinator`) to the rest of the controller, while this node is the coordinator.

The planning loop is a state machine that only this module drives. Its inputs are new plans, operation results and fencing
results. Its outputs are plan requests, commands to nodes and CIB changes, which this module carries out.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from standfast.base.effects import ControllerTimer, SetTimer
from standfast.base.holds import Hold
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL, UNSUPPORTED_RELEASES
from standfast.base.report import LogReport, Refused, Report, error, warning
from standfast.cib.apply_change import ChangeOutcome
from standfast.cib.change_format import Operation
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries, manager_messages, status_records
from standfast.controller.coordinator import action_requests, planning_loop
from standfast.controller.coordinator.action_holds import ActionHolds
from standfast.controller.coordinator.coordinator_election import CoordinatorElection
from standfast.controller.coordinator.data_recorder import DataRecorder
from standfast.controller.coordinator.fencing_actions import FencingActions
from standfast.controller.coordinator.planning_loop import Coordinator, CoordinatorState
from standfast.controller.coordinator.prepared_takeover import PreparedTakeover
from standfast.controller.coordinator.scheduler_client import SchedulerProcessClient
from standfast.controller.coordinator.waits import Work
from standfast.controller.node import fail_counts, keeper_policy
from standfast.controller.node_effects import PlanMade, ToolPlanId
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.pending_operations import PendingOperations
from standfast.controller.present_managers import LocalNodeIdentity, ManagerSoftwareVersion, PresentManagers
from standfast.executor.load_throttling import parse_action_limit
from standfast.scheduler.plan_result import FENCING_OPERATION, Action, ActionKind, Plan

ACTIONS_PER_LOG_LINE_MAX = 5
"""The maximum number of actions that are listed in one log line."""


class CoordinatorRole:
    """Makes this node the coordinator (Pacemaker's DC) when it is elected, and then executes the actions that are planned.

    Invariant (`check`): the planning loop (`Coordinator`) is idle unless this node is the coordinator.
    """

    def __init__(
        self, identity: LocalNodeIdentity, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages
    ) -> None:
        self._cluster_name = identity.cluster_name
        self._managers = managers
        self._replica = replica
        self._out = out
        self.data = DataRecorder(managers, replica, out, self._unfinished_operations)
        self.election = CoordinatorElection(identity.cluster_name, managers, replica, out, self.data)
        self.pending = PendingOperations(managers)
        self._coordinator = Coordinator(identity.boot, self._find_hold, self._transition_delay_us)
        self.scheduler = SchedulerProcessClient(identity.name, identity.cluster_name, managers, replica, out)
        self.takeover = PreparedTakeover(managers, replica, out)
        self.fencing = FencingActions(identity.boot, managers, replica, out, self._coordinator.is_action_in_progress)
        self.holds = ActionHolds(managers, replica, out, self.fencing.pending_targets, self.data.current_nodes)
        self._settled_waiters: list[tuple[NodeId, int]] = []
        self._logged_cycles: tuple[str, ...] = ()
        self._logged_duplicates: tuple[Report, ...] = ()

    def _find_hold(self, action: Action) -> Hold | None:
        return self.holds.find_hold(action)

    def _unfinished_operations(self) -> Iterator[tuple[str, str]]:
        """Yield (resource, operation) for each operation that is in progress, or that the running transition has yet to start."""
        yield from ((action.resource, action.operation) for action in self._coordinator.unfinished_actions())
        yield from ((pending.resource, pending.action) for pending in self.pending.on_present_nodes)

    def _transition_delay_us(self) -> int:
        return self._managers.settings.duration_ms("transition-delay") * US_PER_MS

    # ---- Taking and losing the role ----

    def on_manager_present(self, sender: NodeId, present: manager_messages.ManagerPresent) -> None:
        """Register a manager that has announced itself, unless its release is too old.

        Corosync and etcd do not check versions, so the manager's version is checked here.
        """
        if present.level < LOWEST_PROTOCOL_LEVEL:
            old = UNSUPPORTED_RELEASES.get(present.level, "0.1.0")
            what = f"the manager on {present.name} is excluded: it runs release {old}"
            why = f"{old} cannot run beside this release"
            remedy = "stop the cluster there, install the release of the other nodes, and start it again"
            self._out.log(error("controller.old-release", what, why, remedy))
            return
        release = ManagerSoftwareVersion(present.level, present.release)
        self._managers.mark_present(sender, present.name, release, present.at_a_time, present.start)
        if sender in self._managers.present_node_ids:
            self._managers.merge.on_manager_present(present, is_late=self._managers.coordinator is not None)
        self.pending.on_manager_present(sender, present)
        if sender == self._managers.coordinator:
            self._managers.coordinator = None  # The coordinator's manager has restarted and lost its role.
        if self._managers.is_coordinator:
            # The current plan treats the sender as offline, so it may start services that run there.
            self.on_cluster_changed(f"the manager of {present.name} has joined")
        self.election.on_present_managers_changed()

    def on_new_coordinator(self, sender: NodeId) -> None:
        """Handle a NewCoordinator message, by which `sender` claims or confirms the coordinator role."""
        before = self._managers.coordinator
        self._managers.set_coordinator(sender)
        if self._managers.is_coordinator:
            self._feed_back_to_planning_loop(self.fencing.on_became_coordinator())
            if before != sender:
                self._perform_effects(self._coordinator.on_became_coordinator(self._out.now.us))
            else:
                self.on_cluster_changed("the membership has changed")
        else:  # Another node is the coordinator now, so give up the role in case this node had it.
            self.fencing.on_coordinator_role_lost()
            if self._coordinator.state is not CoordinatorState.IDLE:
                self.abandon_plan()
            self._managers.merge.on_other_node_became_coordinator(self._managers.settings)
        if before != self._managers.coordinator:
            self.fencing.resend_pending_to_new_coordinator()
            for token in self._out.answers.idle_waiter_request_ids:
                self._out.propose(event=manager_messages.AwaitSettled(token))

    def on_merge_finished(self, sender: NodeId, finished: manager_messages.MergeFinished) -> None:
        """Record that the coordinator has stopped all duplicates, unless its notice is older than the latest merge."""
        managers = self._managers
        # After a membership change, an old notice arrives before its sender can claim the coordinator role again.
        if sender != managers.coordinator or managers.is_coordinator:
            return
        if not managers.is_present_manager_missing_from(finished.present):
            managers.merge.on_cluster_idle()

    def abandon_plan(self) -> None:
        """Abandon the current plan, because this node has lost its role, or the members are resynchronizing the CIB."""
        self._out.drop_queued_commands()
        self._coordinator.on_coordinator_role_lost()

    # ---- Events for the coordinator ----

    def on_cluster_changed(self, reason: str, *, is_status: bool = False) -> None:
        self._perform_effects(self._coordinator.on_cluster_changed(self._out.now.us, reason, is_status=is_status))

    def complete_cib(self, outcome: ChangeOutcome) -> bool:
        """Add what the CIB lacks after a change. Return True if an addition was proposed, which the next plan must wait for."""
        if not self._managers.is_coordinator:
            return False
        additions: tuple[Operation, ...] = ()
        if outcome.has_configuration_changes:
            additions = self.election.additions_for_known_agents()
            # The next plan does not wait for these options. If a rule hides their property set, correcting them changes
            # nothing, and the wait would never end.
            options = status_records.update_builtin_cluster_options(self._replica.cib.root, self._managers, self._cluster_name)
            if additions or options:
                self._out.propose((*additions, *options))
        return self._restore_missing_members(outcome) or bool(additions)

    def _restore_missing_members(self, outcome: ChangeOutcome) -> bool:
        """Put cluster members back into the CIB if a change removed them from the node list or the status section.

        Return True if such a repair was proposed. A plan without nodes would neither stop nor start anything.
        """
        root = self._replica.cib.root
        if outcome.has_status_changes and (unseen := status_records.restore_member_states(root, self._managers)):
            what = "the new status lacks members of the cluster: they were added back"
            why = f"version {outcome.after}"
            self._out.log(warning("controller.states-repaired", what, why))
            self._out.propose(unseen)
            return True
        if not outcome.has_configuration_changes:
            return False
        lacking = status_records.repair_node_list(root, self._managers)
        if not lacking:
            return False
        what = "the new configuration lacks members of the cluster, or has them under other ids: they were added back"
        remedy = "to remove a node that is gone for good: crm node delete NODE"
        self._out.log(warning("controller.members-repaired", what, f"the change that led to version {outcome.after}", remedy))
        self._out.propose(lacking)
        return True

    def on_takeover_expected(self, suspicion_number: int) -> None:
        """Prepare to take over the failover IPs of a peer that has stopped responding but is not yet declared down.

        `suspicion_number` tells this silence of the peer from earlier ones. Prepare only if the cluster is idle, because
        resource operations in progress could delay the start of those IPs.
        """
        if self._coordinator.is_cluster_idle and not self.pending.on_present_nodes and not self._transition_delay_us():
            self.takeover.on_takeover_expected(suspicion_number)

    def on_plan_made(self, event: PlanMade) -> None:
        """Handle a plan that the scheduler process has computed.

        The plan goes to the planning loop for execution, unless a tool has asked for it.
        """
        if event.address_starts is not None and isinstance(event.number, int):
            self.takeover.on_planned_ip_starts(event.number, event.address_starts)
            return
        made = self.scheduler.on_reply(event)
        if made is None:
            return
        if isinstance(made.number, ToolPlanId):
            answers = self._out.answers.on_plan_made(made.number, made.situation or made.plan, made.fault)
            # Send status replies without waiting for pending disk writes, because users need them most when the disk is slow.
            self._out.answer(answers, at_once=made.only_situation)
            return

        now = self._out.now
        if made.plan is not None and made.plan.is_first_part:
            self._log_new_duplicates(made.plan)
        else:
            self._logged_duplicates = ()
            self.fencing.on_plan_made(made.plan)
            self._warn_about_ordering_cycles(made.plan)
            due = (
                *status_records.update_remote_maintenance_flags(made.plan),
                *status_records.update_member_maintenance_flags(self._replica.cib.root, self._managers.settings),
                *status_records.repair_remote_node_list(self._replica.cib.root),
            )
            if due:
                self._out.propose(due, expected=True)
            if ahead := status_records.correct_future_timestamps(self._replica.cib.root, now.wall_s):
                self._out.propose(ahead)

        limit = parse_action_limit(self._managers.settings.option("node-action-limit"))
        at_a_time = self._managers.action_limits
        if limit:
            at_a_time = dict.fromkeys(self._managers.names.values(), limit)
        pending = self.pending.on_present_nodes
        recheck_us = self._managers.settings.duration_ms("cluster-recheck-interval") * US_PER_MS
        self._perform_effects(
            self._coordinator.on_plan_made(
                now.us, now.wall_s, made.number, made.plan, made.fault, at_a_time, pending, recheck_us=recheck_us
            )
        )

    def _log_new_duplicates(self, plan: Plan) -> None:
        """Log the copies that the plan stops, unless the last plan had the same. An agent's every attribute causes a new plan."""
        for report in plan.notices:
            if report not in self._logged_duplicates:
                self._out.log(report)
        self._logged_duplicates = tuple(plan.notices)

    def _warn_about_ordering_cycles(self, plan: Plan | None) -> None:
        """Warn about actions that the plan omits because of an ordering cycle, unless the last plan had the same cycles."""
        before = self._logged_cycles
        if plan:
            self._logged_cycles = tuple(report.what for report in plan.notices if report.code == "scheduler.circle")
        if self._logged_cycles and self._logged_cycles != before:
            more = ""
            if len(self._logged_cycles) > ACTIONS_PER_LOG_LINE_MAX:
                more = f", and {len(self._logged_cycles) - ACTIONS_PER_LOG_LINE_MAX} more"
            what = "a part of the plan can't be carried out, because its actions wait for each other"
            remedy = "remove one of the order constraints between them, or stop and start these resources by hand"
            self._out.log(
                warning("controller.circle", what, "; ".join(self._logged_cycles[:ACTIONS_PER_LOG_LINE_MAX]) + more, remedy)
            )

    def on_operation_ended(self, note: manager_messages.OperationEnded, remote: str = "") -> None:
        """Handle an operation result. The coordinator updates the fail count and continues the transition.

        `remote` names the remote node if the operation ran on one.
        """
        self.pending.forget(note.transition_key)
        if self._managers.is_coordinator and fail_counts.counts_as_failure(note):
            name = remote or self._managers.name(note.node)
            root = self._replica.cib.root
            now_s = self._out.now.wall_s
            is_ignored = self._coordinator.ignores_failure(note)
            self._out.propose(
                fail_counts.fail_count_update_operations(
                    root, self._managers.settings, remote or note.node, name, note, now_s, is_ignored=is_ignored
                )
            )
        if note.action == "stop" and note.resource in cib_queries.remote_nodes(self._replica.cib.root):
            self._coordinator.replan_after_transition(
                f"the connection to {note.resource} was closed, and its resources may start elsewhere"
            )
        self._perform_effects(self._coordinator.on_operation_ended(self._out.now.us, note))

    def on_action_done(self, action_id: int) -> None:
        """Mark an action of the plan as complete, after the cluster has delivered the message that carries the action out."""
        self._perform_effects(self._coordinator.on_action_done(self._out.now.us, action_id))

    def on_commands_dropped(self, message: manager_messages.ManagerMessage) -> None:
        """Give up the actions in this node's `message`, which the cluster has dropped because the configuration changed."""
        for entry in message.all_attachments:
            if entry.action:
                self._perform_effects(self._coordinator.on_action_dropped(self._out.now.us, entry.action))

    def on_fencing_event(self, sender: NodeId, event: manager_messages.FencingEvent) -> None:
        was_coordinator = self._managers.is_coordinator
        feedback = self.fencing.on_event(sender, event)
        if was_coordinator and not self._managers.is_coordinator:
            self.abandon_plan()  # This node has been fenced, so it must not send the plan's remaining commands.
        self._feed_back_to_planning_loop(feedback)

    def on_nodes_declared_lost(self) -> None:
        self._feed_back_to_planning_loop(self.fencing.on_nodes_declared_lost())

    def review_holds(self) -> None:
        """Start the held actions whose wait is over, and publish the rest. The controller calls this after each event."""
        if self._managers.coordinator is None:
            self.holds.shown = ()
        elif self._managers.is_coordinator:
            if effects := self._coordinator.review_holds(self._out.now.us):
                self._perform_effects(effects)
            self.holds.publish(self._coordinator.held_actions)

    def on_timer(self, timer: ControllerTimer) -> None:
        """Handle the expiry of the timer named `timer`.

        Some timers have no case here. They only wake the controller, which checks the deadlines of deferred requests
        after every event.
        """
        match timer:
            case ControllerTimer.PLANNING:
                self._perform_effects(self._coordinator.on_timer(self._out.now.us))
            case ControllerTimer.FENCING_REQUESTS:
                self._feed_back_to_planning_loop(self.fencing.on_timer())
            case ControllerTimer.LATE_MEMBER if self._managers.is_coordinator and self._managers.unannounced_members:
                self._feed_back_to_planning_loop([planning_loop.PlanAgain("a member has not reported in time")])
            case ControllerTimer.PREPARE_PLANS if self._coordinator.is_cluster_idle:
                self.takeover.on_plans_precomputed(self.scheduler.precompute_failover_plans())
            case ControllerTimer.ELECTION:
                self.election.claim_role_if_due()

    # ---- Waiting for the cluster to become idle ----

    def register_idle_waiter(self, requester: NodeId, request_id: int) -> None:
        """Register a client on node `requester` that waits for the cluster to become idle."""
        self._settled_waiters.append((requester, request_id))
        self._notify_idle_waiters()

    def on_view_installed(self) -> None:
        """Handle a change of the cluster membership.

        Clients that wait for an idle cluster are forgotten here, because their nodes register them again after the change.
        """
        self._settled_waiters.clear()
        self.fencing.on_view_installed()

    def _notify_idle_waiters(self) -> None:
        managers = self._managers
        if not self._settled_waiters or not managers.is_coordinator or not self._coordinator.is_cluster_idle:
            return
        # A member that has yet to announce itself brings more work: its probes, and whatever moves there.
        if managers.members_still_awaited(self._out.now.us, self._replica.members_without_manager):
            self._out.add(SetTimer(managers.join_announcement_deadline_us, ControllerTimer.LATE_MEMBER))
            return
        for asker, token in self._settled_waiters:
            self._out.propose(event=manager_messages.ClusterSettled(asker, token))
        self._settled_waiters.clear()

    # ---- Performing the coordinator's decisions ----

    def _feed_back_to_planning_loop(self, feedback: Iterable[planning_loop.CoordinatorFeedback]) -> None:
        for one in feedback:
            self._perform_effects(self._coordinator.on_action_feedback_or_replan(self._out.now.us, one))

    def _perform_effects(self, effects: tuple[planning_loop.Effect, ...]) -> None:
        for effect in effects:
            match effect:
                case planning_loop.RequestPlan(number):
                    self.scheduler.request_plan(number, keep=True)
                case planning_loop.ExecuteAction():
                    self._execute_action(effect)
                case planning_loop.OperationLost(key):
                    self.pending.forget(key)
                case LogReport(report):
                    self._out.log(report)
                case planning_loop.TransitionProgress(number, state, count, reason):
                    due: tuple[status_records.StatusChange, ...] = ()
                    if state == "complete":
                        due = status_records.repair_remote_node_list(self._replica.cib.root)
                    event = manager_messages.TransitionProgress(number, state, count, reason)
                    self._out.propose(due, event=event, expected=bool(due))
                case SetTimer(at_us):
                    self._out.add(SetTimer(at_us, ControllerTimer.PLANNING))

        if self._coordinator.state is not CoordinatorState.IDLE and self._coordinator.is_cluster_idle:
            self._finish_merge()
        self._notify_idle_waiters()

    def _finish_merge(self) -> None:
        """Stop searching for duplicates, and notify the other nodes, which would search again if they became the coordinator."""
        managers = self._managers
        if not managers.merge.is_under_way:
            return
        managers.merge.on_cluster_idle()
        if len(managers.members) > 1 and not managers.unannounced_members:
            self._out.propose(event=manager_messages.MergeFinished(managers.present_node_ids))

    def _execute_action(self, start: planning_loop.ExecuteAction) -> None:
        action = start.action
        # The only pseudo-action that reaches this method is the fencing of a guest node.
        # The guest's VM or container is already stopped, so the fencing only needs to be recorded in the CIB.
        if action.kind is ActionKind.PSEUDO:
            records = status_records.mark_guests_fenced(action.downed)
            self._out.propose(records, expected=True, action=action.id)
            return
        if action.operation == FENCING_OPERATION:
            self._feed_back_to_planning_loop(self.fencing.execute_action(action, start.key))
            return
        # `handover` lets a failover IP start without ARP probes, because its stop on another node is confirmed.
        handover = start.handover and not self.holds.must_wait(Work.HANDOVER)
        try:
            router = self._managers.present_node_id_by_name(action.router_node)
            is_restart = keeper_policy.is_stop_part_of_ip_restart(action, self._coordinator.plan)
            prepared = action_requests.prepare_action(
                action,
                start.key,
                self._out.now.wall_s,
                handover=handover,
                is_restart=is_restart,
                router=router,
                successor=self._direct_handover_target_node(action),
            )
        except Refused as refusal:
            if self._coordinator.is_action_in_progress(start.key):
                self._perform_effects(self._coordinator.on_action_failed(self._out.now.us, action.id, str(refusal)))
            return
        if self._managers.is_coordinator:  # The next plan may arrive before the command is delivered.
            self.data.before_action(action)
            self.pending.on_command(prepared.order, is_delivered=False)
        done = action.id if prepared.completes_on_delivery else 0
        # Clearing a fail count may let the resource run on the node again, so that CIB change must trigger a new plan.
        opens_nodes = action.operation == "clear_failcount"
        self._out.propose(prepared.operations, order=prepared.order, expected=not opens_nodes, action=done)

    def _direct_handover_target_node(self, stop: Action) -> int:
        """Return the id of the node to which the action `stop` may hand its failover IP directly, or 0 if there is none.

        In a direct handover, the old and the new node agree between themselves on the moment of the move
        (agents/ip/direct_handover.py). The start on the new node must follow the stop at once, and must not probe for address
        conflicts. A cloud that may hold the start rules a direct handover out.
        """
        if stop.operation != "stop" or not stop.uses_builtin_ipaddr2 or self._managers.unannounced_members:
            return 0
        root = self._replica.cib.root
        if self.holds.must_wait(Work.HANDOVER) or self._managers.address_gate.may_hold_starts(root):
            return 0
        start = self._coordinator.find_start_waiting_only_for(stop)
        if start is None or start.node == stop.node or not start.uses_builtin_ipaddr2:
            return 0
        is_unchanged = action_requests.resource_parameters(start) == action_requests.resource_parameters(stop)
        return int(start.node_id) if is_unchanged and start.node_id.isdecimal() else 0

    def check(self) -> None:
        self._coordinator.check()
        self.fencing.check()
        self.takeover.check()
        is_idle = self._coordinator.state is CoordinatorState.IDLE
        assert is_idle or self._managers.is_coordinator, "a plan, and another node coordinates"
