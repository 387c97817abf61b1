"""The local node's life cycle: executing commands, reporting its own status, rejoining and leaving the cluster.

A node that was out of contact (isolated, frozen or starved of CPU) cannot know what the other nodes did meanwhile. It
therefore drops the commands that it has not started. Resources in an uncertain state are probed instead of recovered.
controller/rejoin/rejoining.py decides whether the node was out of contact, and which failures it forgets.

A node that is asked to stop only sets its `shutdown` attribute. The scheduler moves its resources away, and the coordinator
then commands it to leave.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto

from standfast import __version__
from standfast.agents.check.health_checks import CheckFailureDue, SetNodeAttribute
from standfast.agents.ip.ip_effects import AddressesRevoked, LeaveAddressesUp, RunIpOperation
from standfast.base.agent_names import REMOTE_CONNECTION_AGENT
from standfast.base.cluster_status import RESTARTED_MANAGER_ORIGIN
from standfast.base.effects import ControllerTimer, SetTimer
from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.node_attributes import FAILBACK_AFTER_ATTRIBUTE, format_failback_attribute
from standfast.base.operations import STARTING_ACTIONS, OperationRequest, OpStatus, Rc, StartMayBeRetried
from standfast.base.remote_watchdog import Verdict
from standfast.base.report import Report, error, notice, warning
from standfast.cib.apply_change import ChangeOutcome
from standfast.cib.change_format import Operation
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.clouds.cloud_contract import SetPermanentAttributes
from standfast.controller import cib_queries, node_effects, status_records
from standfast.controller.coordinator import action_requests
from standfast.controller.coordinator.awaited_results import primitive_id
from standfast.controller.coordinator.batch_and_migration_limits import OUTSTANDING_ACTIONS_PER_SLOT_MAX
from standfast.controller.coordinator.fencing_actions import FencingActions
from standfast.controller.manager_messages import (
    CancelFencing,
    CancelRecurringOperation,
    ExecuteOperation,
    ForgetResourceHistory,
    ManagerPresent,
    NodeCommand,
    OperationEnded,
    RelayRemoteNodeCommand,
    RunFencing,
    StopNode,
)
from standfast.controller.node import node_commands
from standfast.controller.node.left_running import DEPARTURE_MARKS_US_MAX, has_marked_departure, marks_for_departure
from standfast.controller.node.own_status import LocalOperationHistory, OwnAttributeBackup
from standfast.controller.node.remote_watchdogs import RemoteWatchdogs
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.pending_operations import PendingOperations
from standfast.controller.present_managers import LocalNodeIdentity, PresentManagers
from standfast.controller.rejoin.rejoining import Rejoining
from standfast.engine.engine_contract import LeaveCluster, View
from standfast.executor import lrm_rsc_op
from standfast.executor.executor_effects import CancelRecurring, DelayedStartsDropped, ResourcesLeftRunning, Result
from standfast.fencing.fencing_effects import (
    CancelUnstartedFencingJob,
    FencingApproved,
    FencingDenied,
    FencingJobFinished,
    FencingJobResult,
    RequestFencingApproval,
    RunFencingJob,
)
from standfast.fencing.fencing_requests import jobs_to_announce
from standfast.remote.remote_effects import (
    AnswerRemoteWatcher,
    RemoteHostStopping,
    RemoteNodeConnected,
    RemoteNodeDisconnected,
    RemoteOperationFinished,
    RemoteVerdictDue,
    RemoteWatcherAsked,
    RequestRemoteOperation,
)

BATCH_RESULTS_ABOVE_PENDING_PER_SLOT = OUTSTANDING_ACTIONS_PER_SLOT_MAX // 2
"""Decides when a node is busy enough to hold back its operation results and report several in one message.

The node batches results while its pending operations exceed this factor times the number that it may run in parallel. The
delay costs nothing, because the coordinator sends no new commands to a node with so many pending operations.
"""


class _Phase(Enum):
    RUNNING = auto()
    STOPPING_WITH_ENGINE = auto()
    ASKED_TO_STOP = auto()
    STOPPED = auto()


class LocalNode:
    """Executes the coordinator's commands on this node, reports this node's status, and shuts this node down cleanly.

    The node goes from running to stopping (while its resources move away) to stopped (`is_stopped`), and never back.

    Invariants:

    - A repeated stop request does not make the node leave while other nodes would start resources that still run here.
    - Unmanaged resources stay up unless this node was fenced.
    """

    def __init__(
        self,
        identity: LocalNodeIdentity,
        managers: PresentManagers,
        replica: ReplicatedCib,
        out: OutgoingMessages,
        fencing: FencingActions,
        pending: PendingOperations,
    ) -> None:
        self.identity = identity
        self.managers = managers
        self._replica = replica
        self._out = out
        self._fencing = fencing
        self._pending = pending
        self._operations = LocalOperationHistory()
        self.rejoining = Rejoining(identity.id, managers.merge)
        self.attributes = OwnAttributeBackup(identity.id, identity.name, self._operations)
        self.orders = node_commands.StaleCommandGuard(managers, out)
        self.remote = node_commands.RemoteNodeRelay(managers, replica, out)
        self._remote_watchdogs = RemoteWatchdogs(managers, replica, out, self.orders, fencing.history)

        self._stale_keys: frozenset[str] = frozenset()
        """The ids of the operations (their transition keys) and fencing jobs that were pending when this node lost contact.

        The other nodes may have acted since then, so such work must not start any more.
        """
        self._keys_of_old_configuration: frozenset[str] = frozenset()
        """The transition keys of the operations that were pending when the configuration last changed."""
        self._expected_handovers: set[str] = set()
        """The failover IPs that a planned move is bringing to this node. Each stays listed until any node is to start it."""

        self._phase = _Phase.RUNNING
        self._asked_to_stop_s = 0
        self._is_marking_departure = False

    @property
    def is_stopped(self) -> bool:
        return self._phase is _Phase.STOPPED

    @property
    def is_stopping(self) -> bool:
        return self._phase in (_Phase.STOPPING_WITH_ENGINE, _Phase.ASKED_TO_STOP)

    def check(self) -> None:
        self.rejoining.check()
        self.orders.check()

    # ---- Local events ----

    def on_local_event(self, event: object) -> None:
        match event:
            case Result():
                self._on_operation_result(event)
            case DelayedStartsDropped(requests):
                for request in requests:
                    if self._is_queued_start_still_valid(request):
                        self.orders.submit(request)
                    else:
                        self._erase_history_to_force_probe(request)
                self.orders.request_membership_confirmation()
            case RequestFencingApproval(job) if self.managers.view is None or job.id in self._stale_keys:
                self._out.add(FencingDenied(job.id, "this node was cut off after it received the order"))
            case RequestFencingApproval(job) if self._fencing.lacks_quorum_for(job):
                self._out.add(FencingDenied(job.id, "this node has lost quorum", may_reassign=False))
            case RequestFencingApproval(job):
                self.orders.submit(FencingApproved(job.id))
                self.orders.request_membership_confirmation()
            case RemoteOperationFinished(_, result):
                self._pending.on_own_operation_over(result.request.transition_key)
                self.remote.on_connection_event(event)
            case RemoteNodeConnected() | RemoteNodeDisconnected() | RemoteHostStopping():
                self.remote.on_connection_event(event)
            case RemoteWatcherAsked() | RemoteVerdictDue():
                self._remote_watchdogs.on_event(event)
            case SetPermanentAttributes() | SetNodeAttribute() | CheckFailureDue() | node_effects.WatchdogStatus():
                self._on_node_info(event)
            case StartMayBeRetried(resource, reason):
                self._forget_failed_start(resource, reason)
            case node_effects.TerminationRequested():
                self.terminate()
            case _:
                raise AssertionError(f"not the controller's: {event!r}")

    def _is_queued_start_still_valid(self, request: OperationRequest) -> bool:
        """Return False if the cluster may have moved on while the start waited in the executor's queue.

        Any change of the configuration may forbid a plain start, so the next plan decides. A promotion or migration yields only
        to maintenance, because its resource would be probed again while it runs. A migration that has begun must finish.
        """
        if self.managers.view is None or request.transition_key in self._stale_keys:
            return False
        if request.transition_key not in self._keys_of_old_configuration or request.action == "migrate_from":
            return True
        unmanaged = self.managers.settings.unmanaged_resources(self.identity.id)
        return request.action != "start" and primitive_id(request.resource) not in unmanaged

    def _on_operation_result(self, result: Result) -> None:
        own = self.identity
        request = result.request
        self._pending.on_own_operation_over(request.transition_key)
        self.rejoining.on_result(result, has_peers=len(self.managers.members) > 1)
        if request.transition_key in self._stale_keys and request.action in STARTING_ACTIONS and lrm_rsc_op.has_failed(result):
            # The start probably failed because this node was frozen, or because another node took over what it needs.
            # Neither is a reason to ban the resource from this node, so probe the resource instead of recording a failure.
            self._erase_history_to_force_probe(request)
            return
        if self.is_stopping and request.action == "stop" and lrm_rsc_op.has_failed(result):
            self._log_failed_stop_in_shutdown((request.resource,))
        result = node_commands.cancel_unanswered_probe_if_runs_elsewhere(self._replica.cib.root, own.id, result)
        entries = self._operations.record_result(result, own.name)
        abandoned_ids = self._operations.drop_abandoned_entries(result)
        report = node_commands.build_operation_report(own.id, own.name, result, entries, abandoned_ids)
        if report is not None:
            may_wait = (
                self._operations.pending_operation_count > BATCH_RESULTS_ABOVE_PENDING_PER_SLOT * own.at_a_time
                and node_commands.can_delay_reporting_result(result)
            )
            self._out.propose(report.operations, event=report.operation_ended, expected=True, may_wait=may_wait)

    def _on_node_info(
        self, event: SetPermanentAttributes | SetNodeAttribute | CheckFailureDue | node_effects.WatchdogStatus
    ) -> None:
        """Record a fact about this node. A check's failure first waits until the other members hear the node (`orders`)."""
        match event:
            case SetNodeAttribute(name, "0") if self._is_check_published_as_good(name):
                self.attributes.on_health_check_result(name, "0")
                self.orders.submit(CheckFailureDue(name))
                self.orders.request_membership_confirmation()
            case CheckFailureDue(name):
                self._record_node_info_in_cib(SetNodeAttribute(name, self.attributes.latest_verdict(name)))
            case _:
                self._record_node_info_in_cib(event)

    def _is_check_published_as_good(self, attribute: str) -> bool:
        replica = self._replica
        return replica.is_synced and cib_queries.transient_attribute(replica.cib.root, self.identity.id, attribute) == "1"

    def _record_node_info_in_cib(self, event: SetPermanentAttributes | SetNodeAttribute | node_effects.WatchdogStatus) -> None:
        """Record a fact about this node in the CIB: its identity in a cloud, a health check result, or its watchdog state."""
        if isinstance(event, SetNodeAttribute):
            self.attributes.on_health_check_result(event.name, event.value)
        if not self._replica.is_synced:
            return
        own = self.identity
        root = self._replica.cib.root
        due: tuple[Operation, ...] = ()
        if isinstance(event, node_effects.WatchdogStatus):
            self.managers.has_watchdog = event.is_there
            if self.managers.is_coordinator:
                due = status_records.update_builtin_cluster_options(root, self.managers, own.cluster_name)
            due += status_records.set_watchdog_timeout(root, own.name, event.resets_in_s)
        elif isinstance(event, SetPermanentAttributes):
            due = status_records.set_permanent_attributes(own.id, own.name, dict(event.values))
        elif (cib_queries.transient_attribute(root, own.id, event.name) or "") != event.value:
            if event.value:
                due = (self._build_own_attribute_update(event.name, event.value),)
            else:
                due = (status_records.delete_transient_attribute(own.id, event.name),)
        if due:
            self._out.propose(due)

    def _forget_failed_start(self, resource: str, reason: str) -> None:
        """Clear a resource's failed start on this node, as `crm resource cleanup` would, because the cause is gone."""
        local = self.identity.id
        if self._replica.is_synced and cib_queries.has_failed_start(self._replica.cib.root, local, resource):
            forgotten = (
                status_records.delete_resource_history(local, resource),
                *action_requests.fail_count_delete_operations(local, resource),
            )
            self._out.propose(forgotten, order=ForgetResourceHistory(((local, resource),)))
            self._out.log(notice("controller.may-start", f"{resource} may run on this node again: {reason}"))

    def broadcast_wall_clock_if_due(self) -> None:
        """Send this node's wall-clock time to the other nodes if the next report is due, so that they can detect clock skew.

        The time is attached to a CIB change that changes nothing, because older releases accept such a message too.
        """
        own = self.identity
        now = self._out.now
        clocks = self.managers.clocks
        if self._replica.is_synced and clocks.is_clock_broadcast_due(now, own.id):
            clocks.on_timestamp(now, own.id, now.wall_s, is_own=True)
            self._out.propose((status_records.set_node_state(own.id, own.name),), expected=True)

    def _build_own_attribute_update(self, key: str, value: str) -> Operation:
        return status_records.set_transient_attribute(self.identity.id, self.identity.name, key, value)

    # ---- Commands from the coordinator ----

    def on_command(self, sender: NodeId, order: NodeCommand) -> None:
        """Handle a command that was broadcast to all nodes, such as an operation or a fencing job.

        Only the node to which the command is addressed executes it.
        """
        local = self.identity.id
        if isinstance(order, RunFencing):
            self._fencing.on_job_assigned(order)
        command = order.order if isinstance(order, RelayRemoteNodeCommand) else order
        is_by_coordinator = isinstance(command, ExecuteOperation | CancelRecurringOperation | RunFencing)
        # Only the coordinator that began an operation knows its "post" notifications, even if it has lost its role since.
        is_owed = isinstance(command, ExecuteOperation) and ("notify_type", "post") in command.request.meta
        if is_by_coordinator and not is_owed and self.managers.coordinator not in (None, sender):
            self._reject_command(order)
            return
        self._pending.on_command(order, is_delivered=True)
        match order:
            case RelayRemoteNodeCommand(remote, inner):
                self.remote.on_command(remote, inner, self.orders)
            case ExecuteOperation(target, request):
                if target == local:
                    self._operations.record_pending(request, self.identity.name, self._out.now.wall_s)
                    if (request.agent.parts, request.action) == (REMOTE_CONNECTION_AGENT, "stop"):
                        self._remote_watchdogs.before_connection_stop(request.resource)
                    self.orders.submit(request)
                elif request.successor == local:
                    self._prepare_to_take_over_ip(request)
                self._end_expected_handover(target, request)
                self._out.publish_command(target, request)
            case CancelRecurringOperation(target, resource, action, interval_ms, key) if target == local:
                self._out.add(CancelRecurring(resource, action, interval_ms, key))
            case ForgetResourceHistory(histories):
                for resource in [name for node, name in histories if node == local]:
                    self._out.add(*self._operations.forget_resource_history(resource))
            case StopNode(target) if target == local:
                self._leave_cluster()
            case RunFencing(target, job) if target == local:
                self._out.add(RunFencingJob(job))
            case CancelFencing(target, name, reason) if target == local:
                self._out.add(CancelUnstartedFencingJob(name, reason))

    def _prepare_to_take_over_ip(self, stop: OperationRequest) -> None:
        """Prepare this node to take over a failover IP as soon as the current holder has stopped it.

        `stop` is the holder's stop operation. Preparing is safe even if that operation is outdated and never runs, because
        this node adds the address only after a signal from the holder.
        """
        self._out.add(RunIpOperation(0, stop.resource, "expect-handover", stop.parameters, 0, handover_key=stop.transition_key))
        self._expected_handovers.add(stop.resource)

    def _end_expected_handover(self, target: NodeId, request: OperationRequest) -> None:
        """Make the keeper give up an address that it has added for a move, if `request` starts that address elsewhere."""
        if request.action != "start" or request.resource not in self._expected_handovers:
            return
        self._expected_handovers.remove(request.resource)
        if target != self.identity.id:
            self._out.add(RunIpOperation(0, request.resource, "cancel-handover", request.parameters, 0))

    def _reject_command(self, command: NodeCommand) -> None:
        """Reject a command from a node that is no longer the coordinator.

        Such a command comes from a manager that hung and missed the change of coordinator. Its message has already recorded
        the operation as pending in the CIB, so that record is undone too.
        """
        local = self.identity.id
        match command:
            case ExecuteOperation(target, request) if target == local:
                self._out.propose(self._operations.changes_to_restore_history(local, self.identity.name, request.resource))
            case RelayRemoteNodeCommand(_, ExecuteOperation(target)) if target == local:
                self.remote.on_remote_state_report_lost()
            case RunFencing(target, job) if target == local:
                self._out.add(
                    FencingJobFinished(
                        FencingJobResult(job.id, ok=False, reason="another node has become coordinator", recalled=True)
                    )
                )

    def drop_unconfirmed_commands(self) -> None:
        """Drop the queued commands that still wait for this node's membership to be confirmed.

        Called when the membership has changed or the cluster has excluded this manager.
        """
        self.remote.needs_resend |= self._out.drop_remote_node_results()
        for void in self.orders.drop_waiting_commands():
            match void:
                case OperationRequest() as request:
                    self._pending.on_own_operation_over(request.transition_key)
                    self._out.add(*self._operations.withdraw(request))
                case RequestRemoteOperation(_, OperationRequest() as request):
                    self._pending.on_own_operation_over(request.transition_key)
                    self.remote.needs_resend = True
                case RemoteVerdictDue(node, number):
                    self._out.add(AnswerRemoteWatcher(node, number, Verdict.UNKNOWN))
                case FencingApproved(job):
                    self._out.add(FencingDenied(job, "the view changed before it began"))
                case CheckFailureDue():
                    pass  # This node's next announcement restores its verdicts.
                case _:
                    self.remote.needs_resend = True

    def _erase_history_to_force_probe(self, request: OperationRequest) -> None:
        """Erase the history of the request's resource, so that the cluster probes it to learn its real state."""
        self._out.add(*self._operations.withdraw(request))
        what = f"the {request.action} of {request.resource} is dropped, and will be planned again"
        self._out.log(notice("controller.dropped", what, "the configuration or the membership has changed since it was ordered"))
        key = request.transition_key
        self._pending.on_own_operation_over(key)
        if self._replica.is_synced:
            local = self.identity.id
            ended = OperationEnded(local, request.resource, request.action, 0, key, Rc.UNKNOWN_ERROR, OpStatus.CANCELLED, "")
            self._out.propose((status_records.delete_resource_history(local, request.resource),), event=ended)

    # ---- Losing contact and rejoining ----

    def on_view_installed(self, view: View, *, quorate: bool, coordinated: bool) -> None:
        """Give up the pending work if the new `view` shows that other nodes may have acted without this one.

        `coordinated` is True if this node was the coordinator before the membership changed.
        """
        self.rejoining.on_view_installed(view)
        self.on_quorum_changed(quorate=quorate)
        if self.rejoining.is_returning:
            self.on_excluded_from_cluster(coordinated=coordinated)
        elif self.rejoining.is_alone_after_freeze or not quorate:
            self._mark_pending_work_as_stale()

    def on_quorum_changed(self, *, quorate: bool) -> None:
        if quorate or self.managers.settings.starts_resources_without_quorum:
            self.rejoining.on_allowed_to_start_services()

    def on_manager_absent(self, node: NodeId) -> None:
        """Handle the exclusion of `node`'s manager from the cluster. If `node` is this node, its manager has stalled."""
        self.rejoining.on_manager_absent(node)
        if node == self.identity.id:
            self.drop_unconfirmed_commands()
            self.on_excluded_from_cluster()

    def on_excluded_from_cluster(self, *, coordinated: bool = False) -> None:
        """Record that the cluster excluded this node for a while, so the other nodes may have acted without it.

        Local clients that wait for a fencing result get a failure reply. They keep waiting if `coordinated` is True, which
        means that this node was the coordinator.
        """
        self._mark_pending_work_as_stale()
        if not coordinated:
            self._out.answer(self._out.answers.on_excluded_from_cluster())

    def _mark_pending_work_as_stale(self) -> None:
        """Mark all pending operations and fencing jobs as stale, so that those that have not started yet never start."""
        self._stale_keys = self._operations.pending_transition_keys | {job.id for job in self._fencing.local_fencing_jobs}

    def save_attributes_before_cib_sync(self) -> None:
        """Save this node's attributes before the members agree on a CIB, because another node's CIB may replace the local one."""
        self.attributes.save(self._replica.cib.root)
        self.remote.save_attributes_before_cib_sync()

    def announce_presence(self) -> None:
        """Tell the other nodes that this manager has joined, and add this node's state and operation history to the CIB.

        Call this after the members have agreed on a CIB.
        """
        own = self.identity
        cib = self._replica.cib
        now = self._out.now
        is_first = not self.rejoining.has_announced
        was_away = self.rejoining.is_returning
        arrival = self.rejoining.announce(now.us, have_peers_kept_running=self._replica.has_peer_with_cib_in_use)
        self._out.add(*self._operations.forget_failures(arrival.excused_resources))
        self.attributes.forget_fail_counts(arrival.excused_resources)
        if was_away:
            self._out.add(*self._operations.forget_suspended_addresses())
        rewrites_fail_counts = bool(arrival.excused_resources)
        is_new_start = is_first and not own.is_node_started
        if is_first and own.is_node_started:  # The announcement replaces the history that the previous manager recorded.
            self._out.add(ResourcesLeftRunning(node_commands.resources_that_may_run(cib.root, own.id)))

        records = self._cib_operations_for_own_status(
            is_new_start=is_new_start, forgets_failures=rewrites_fail_counts or is_first
        )
        if not is_first:
            records += self.attributes.operations_to_restore_attributes(cib.root, are_fail_counts_deleted=rewrites_fail_counts)
            records += self._operations_to_drop_stale_shutdown()
        if not is_new_start:
            self.attributes.on_join_announcement_sent(cib.root)
        if arrival.failback_delay_s:
            stable_after = format_failback_attribute(now.wall_s + arrival.failback_delay_s, cib.version.epoch)
            records += (self._build_own_attribute_update(FAILBACK_AFTER_ATTRIBUTE, stable_after),)
        standing = arrival.standing
        fenced = self._fencing.history.last_fenced_manager_ids()
        jobs = jobs_to_announce(self._fencing.local_fencing_jobs)
        present = ManagerPresent(
            own.name,
            own.level,
            __version__,
            own.at_a_time,
            own.boot,
            fenced,
            jobs,
            standing.rank,
            standing.was_cut_off,
            operations=self._pending.own,
        )
        self._out.propose(records, event=present, expected=True)
        # Request the shutdown again: the members may have agreed on a CIB that lacks this node's earlier request.
        if self.is_stopping:
            self._request_shutdown()

    def on_join_announcement_delivered(self) -> None:
        """Restore this node's attributes if the coordinator deleted them while this node was still joining.

        A node joins by broadcasting ManagerPresent. A coordinator that is chosen before that message arrives marks the node as
        absent, which deletes the node's transient attributes.
        """
        if due := self.attributes.on_join_announcement_applied(
            self._replica.cib.root, is_late=self.managers.coordinator is not None
        ):
            self._out.propose(due)

    def on_cib_changed(self, change: bytes, outcome: ChangeOutcome, *, is_mine: bool) -> None:
        """Note the operations that a CIB change has overtaken, and restore what it has removed of this node's status."""
        root = self._replica.cib.root
        if outcome.has_configuration_changes:
            self._keys_of_old_configuration = self._operations.pending_transition_keys
        if due := self.attributes.restore_promotion_scores(root, change, is_mine=is_mine):
            self._out.propose(due)
        if is_mine:
            self.attributes.on_local_cib_change_applied(root)
        if self._is_marking_departure and has_marked_departure(root, self.identity.id):
            self._out.add(SetTimer(self._out.now.us, ControllerTimer.SHUTDOWN_ESCALATION))
        is_lost = outcome.has_status_changes and self.attributes.has_change_marked_this_node_offline(root, change)
        # Restore this node's deleted status, unless the cluster deleted it because it considers this node absent.
        if is_lost and self.identity.id in self.managers.present_node_ids:
            self._out.propose(
                (
                    *self._cib_operations_for_own_status(),
                    *self.attributes.operations_to_restore_attributes(root),
                )
            )

    def _cib_operations_for_own_status(
        self, *, is_new_start: bool = False, forgets_failures: bool = False
    ) -> tuple[Operation, ...]:
        own = self.identity
        history = self._operations.history_xml()
        origin = RESTARTED_MANAGER_ORIGIN if own.is_node_started else ""
        return status_records.node_join_operations(
            own.id,
            own.name,
            history,
            is_new_start=is_new_start,
            forgets_failures=forgets_failures,
            standby=own.standby_at_start,
            origin=origin,
        )

    # ---- Shutdown ----

    def terminate(self) -> None:
        """Handle a request to stop this node.

        Its resources move away first, unless the node has not joined the cluster since its start. A node that has lost its
        cluster engine first waits until it is a member again, and then stops its resources (engine/engine_outage.py).

        A second request stops the node at once in two cases: if it is the only member, or if a resource has failed to stop.
        """
        again = self._phase is _Phase.ASKED_TO_STOP
        self._phase = _Phase.ASKED_TO_STOP
        self._begin_node_shutdown(again=again)

    def on_engine_stopping(self) -> None:
        """Begin this node's shutdown because the cluster engine is stopping. Do nothing if the shutdown has begun already.

        Unlike a second call of `terminate`, a second call of this method never forces the node to leave at once.
        """
        if not self.is_stopping:
            self._phase = _Phase.STOPPING_WITH_ENGINE
            self._begin_node_shutdown(again=False)

    @property
    def _will_get_view(self) -> bool:
        """Return True if this manager gets a view even if its engine stays away, so that it can stop the services.

        With Corosync or etcd, that holds only once it has joined (engine/layer_outage.py).
        """
        return self.rejoining.has_announced or (self.identity.is_node_started and self.identity.has_embedded_engine)

    def _begin_node_shutdown(self, *, again: bool) -> None:
        view = self.managers.view
        is_alone = view is not None and len(view.members) == 1  # Without a view, the engine may only be restarting.
        may_run_services = self._replica.is_synced or self.rejoining.has_announced or self.identity.is_node_started
        if (is_alone and again) or not may_run_services or (view is None and not self._will_get_view):
            self._leave_cluster()
            return
        failed = cib_queries.resources_with_failed_stop(self._replica.cib.root, self.identity.id)
        if again and failed:
            what = f"stopping although {', '.join(failed)} may still run here"
            remedy = "check for its processes before it starts elsewhere"
            self._out.log(warning("controller.stopped-regardless", what, "the stop failed", remedy))
            self._leave_cluster()
            return
        if again:
            what = "still stopping: resources must stop here before another node starts them"
            self._out.log(notice("controller.still-stopping", what, "", "crm status shows what it is waiting for"))
        else:
            self._out.log(notice("controller.stopping", "stopping: resources leave this node first"))
            if failed:
                self._log_failed_stop_in_shutdown(failed)
            self._asked_to_stop_s = self._out.now.wall_s
            if limit_ms := self.managers.settings.duration_ms("shutdown-escalation"):
                self._out.add(SetTimer(self._out.now.us + limit_ms * US_PER_MS, ControllerTimer.SHUTDOWN_ESCALATION))
        if self._replica.is_synced:
            self._request_shutdown()

    def _log_failed_stop_in_shutdown(self, resources: Sequence[str]) -> None:
        """Log why the shutdown may hang. It does not hang if the node is fenced, or if the stop's `on-fail` is `ignore`."""
        what = f"the shutdown may have to wait for {', '.join(resources)}"
        remedy = "stop it by hand, then run crm resource cleanup; otherwise shutdown-escalation or a fencing ends the wait"
        self._out.log(warning("controller.stop-blocked", what, "its stop failed", remedy))

    def on_shutdown_overdue(self) -> None:
        """Leave without the coordinator's command. The other nodes treat that as the loss of this node."""
        if self._is_marking_departure:
            self._leave_now()
        elif self.is_stopping:
            what = "stopping although resources may still run here"
            remedy = "check for their processes before they start elsewhere"
            self._out.log(warning("controller.stopped-regardless", what, "shutdown-escalation has passed", remedy))
            self._leave_cluster()

    def _request_shutdown(self) -> None:
        self._out.propose((self._build_own_attribute_update("shutdown", str(self._asked_to_stop_s)),))

    def _operations_to_drop_stale_shutdown(self) -> tuple[Operation, ...]:
        """Return the operations that delete a shutdown request which this node made before its last start.

        The other nodes still have that request if they have had no coordinator since this node left. A restarted manager
        keeps the request, because its predecessor may have made it.
        """
        if self.is_stopping or self.identity.is_node_started:
            return ()
        if cib_queries.transient_attribute(self._replica.cib.root, self.identity.id, "shutdown") is None:
            return ()
        return (status_records.delete_transient_attribute(self.identity.id, "shutdown"),)

    def _leave_cluster(self) -> None:
        """Leave the cluster, but first let the other nodes know what still runs here. A manager's exit drops unsent messages."""
        if self._is_marking_departure:
            return
        busy = (each.resource for each in self._pending.own if each.action != "monitor")
        marks = marks_for_departure(self._replica.cib.root, self.managers.settings, self.identity.id, busy)
        if marks and self._replica.is_synced and len(self.managers.members) > 1:
            self._is_marking_departure = True
            self._out.propose(marks)
            self._out.add(SetTimer(self._out.now.us + DEPARTURE_MARKS_US_MAX, ControllerTimer.SHUTDOWN_ESCALATION))
        else:
            self._leave_now()

    def _leave_now(self) -> None:
        """Release the failover IPs, leave the cluster and stop the manager."""
        self._release_addresses("this node leaves the cluster")
        self._out.flush()
        if self.managers.view is not None:
            self._out.add(node_effects.ToEngine(LeaveCluster()))
        self._exit(0, notice("controller.stopped", "stopped"))

    def on_engine_lost(self) -> None:
        """Exit at once on losing the cluster engine, if this node is shutting down and has not joined since its start."""
        if self.is_stopping and not self._will_get_view:
            self._release_addresses("this node has left the cluster")
            self._exit(0, notice("controller.stopped", "stopped; the engine exited first"))

    def stop_if_fenced(self) -> bool:
        """Stop the manager and return True if the cluster considers this node fenced.

        The node must stop because the other nodes are taking over its resources.
        """
        if self._fencing.was_fenced:
            self._out.add(AddressesRevoked("the cluster has fenced this node"), node_effects.ToEngine(LeaveCluster()))
            remedy = "reboot this host, because its services may still run; if the device should have turned it off, repair it"
            report = error("controller.fenced", "this node is still alive although its device reported it fenced", "", remedy)
            self._exit(EXIT_CONFIG, report)  # Neither the supervisor nor systemd restarts the manager after this exit code.
        return self._fencing.was_fenced

    def _release_addresses(self, reason: str) -> None:
        """Release the failover IPs. Unmanaged ones stay up, because no other node would start them."""
        if unmanaged := self.managers.settings.unmanaged_resources(self.identity.id):
            self._out.add(LeaveAddressesUp(unmanaged))
        self._out.add(AddressesRevoked(reason))

    def _exit(self, code: int, report: Report) -> None:
        self._out.log(report)
        resets_host = self._fencing.was_fenced and self.managers.settings.option("fence-reaction") == "panic"
        self._out.add(node_effects.ExitManager(code, report, resets_host))
        self._phase = _Phase.STOPPED
