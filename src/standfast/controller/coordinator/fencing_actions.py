"""Connects the controller to the fencing package, which decides how a node is fenced.

Fencing is requested by a plan's `stonith` actions or by an administrator. Every node builds the fencing history from the
totally ordered messages. Only the coordinator assigns fencing jobs and writes results to the CIB. A fenced node is marked as
down and its status is erased. After an `on` action, the node is marked as unfenced.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

from lxml.etree import _Element as Element

from standfast.base.agent_names import FENCE_WATCHDOG, effective_fence_agent, translate_glue_plugin_parameters
from standfast.base.cib_values import parse_score
from standfast.base.cluster_events import FencingChanged
from standfast.base.dataclass import dataclass
from standfast.base.effects import ControllerTimer, SetTimer, TimerFired
from standfast.base.exit_codes import EXIT_TIMEOUT
from standfast.base.fencing_configuration import FenceDevice, FencingConfiguration
from standfast.base.ids import NodeId
from standfast.base.quoting import quoted
from standfast.base.report import LogReport, Refused, error, warning
from standfast.base.unknown_names import no_such_node
from standfast.cib.change_format import Operation
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries, status_records
from standfast.controller.coordinator.absences import NEVER_US, Absence, Standing, absences
from standfast.controller.coordinator.manual_fencing import ManualRequest, ManualRequests
from standfast.controller.coordinator.planning_loop import CoordinatorFeedback, FencingFailed, PlanAgain
from standfast.controller.manager_messages import (
    CancelFencing,
    ClearFencingHistory,
    FencingEnded,
    FencingHistoryShared,
    FencingRecorded,
    FencingRequested,
    ManagerPresent,
    RunFencing,
)
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.controller.requests.pending_answers import Requester
from standfast.executor.lrm_rsc_op import TransitionKey
from standfast.fencing import failure_reasons, fencing_effects, watchdog_fencing
from standfast.fencing.fencing_effects import FencingPhase
from standfast.fencing.fencing_requests import MANUAL_CONFIRMATION_DELEGATE, Requests, operation_id_of_job
from standfast.scheduler.plan_result import Action, Plan
from standfast.scheduler.settings import Settings

GRAPH, CLIENT = "graph", "client"
PLANNED_FENCING_CLIENT = "pacemaker-controld"
"""The client that the fencing history names if the scheduler asked for the fencing, as in Pacemaker."""
BROADCAST_HISTORY_RECORDS_MAX = 200
TRACKED_FAILED_FENCING_TARGETS_MAX = 1024


@dataclass(frozen=True, slots=True)
class _PlannedFencing:
    """A fencing action of the current transition whose result is still awaited, together with its transition key."""

    action: Action
    key: TransitionKey


class FencingActions:
    """Runs the fencing operations that the scheduler and administrators request, and keeps the fencing history.

    `boot` is the unique id of this run of the manager process. `is_under_way` takes an action's transition key, and returns
    True if the current transition still waits for that action.
    """

    def __init__(
        self,
        boot: str,
        managers: PresentManagers,
        replica: ReplicatedCib,
        out: OutgoingMessages,
        is_under_way: Callable[[TransitionKey], bool],
    ) -> None:
        self.history = fencing_effects.FencingHistory()
        self.was_fenced = False
        self._boot = boot
        self._replica = replica
        self._managers = managers
        self._out = out
        self._is_under_way = is_under_way
        self._requests = Requests(boot)
        self._planned: dict[str, _PlannedFencing] = {}
        self._failures: dict[str, int] = {}
        self._against_this_node: set[str] = set()
        self._open_requests: dict[int, FencingRequested] = {}
        self._manual = ManualRequests()
        self._has_planned_as_coordinator = False
        self._last_coordinator: NodeId | None = None
        self._is_blocked_by_other_fencing = False
        self._blocking_operation_id = ""
        self._feedback: list[CoordinatorFeedback] = []

    # ---- Plans and changes of coordinator ----

    def on_plan_made(self, plan: Plan | None) -> None:
        """Take the fencing configuration from a new scheduler result (`plan`), and begin the requests that waited for it.

        Also add to the fencing history the successful jobs that a previous coordinator node assigned but did not record.
        """
        if plan is not None:
            self._requests.configuration = effective_fencing_config(plan.fencing, self._replica.cib.root, self._managers.settings)
        if not self._managers.is_coordinator:
            return
        self._has_planned_as_coordinator = True
        for manual in self._manual.take_deferred():
            self._begin_manual_fencing(manual)
        for ordered in self._requests.ordered.succeeded_jobs():
            if ordered.fencing_operation_id not in self._requests.pending_request_ids and ordered.ran is not None:
                self._on_job_result_for_former_coordinator(ordered.node, ordered.ran)

    @property
    def local_fencing_jobs(self) -> tuple[fencing_effects.FencingJob, ...]:
        """Return the fencing jobs that are assigned to this node."""
        return tuple(ordered.job for ordered in self._requests.ordered.jobs_of_node(self._managers.name(self._managers.local)))

    @property
    def nodes_in_grace_period(self) -> tuple[str, ...]:
        """The missing nodes of corosync.conf that may still return without being fenced."""
        listed = {self._managers.name(node) for node in self._managers.engine_names}
        return tuple(node.name for node in self._absences() if self._out.now.us < node.fenceable_us and node.name in listed)

    def pending_targets(self) -> list[str]:
        """Return the names of the nodes whose fencing is under way."""
        return [each.target for each in self.history.records() if each.phase is FencingPhase.PENDING and each.action != "on"]

    def on_manager_present(self, present: ManagerPresent) -> None:
        """Merge what another node's manager announces about fencing: its fencing jobs, and which managers were fenced.

        If this node's own manager is listed as fenced, set `was_fenced`.
        """
        self._managers.mark_fenced(present.fenced)
        self._requests.ordered.on_node_reported_jobs(present.name, present.jobs)
        self.was_fenced |= self._boot in self._managers.fenced

    def on_job_assigned(self, command: RunFencing) -> None:
        self._requests.ordered.on_assigned(self._managers.name(command.target), command.job)

    def on_view_installed(self) -> None:
        """Cancel this node's fencing jobs against the nodes that have just joined, unless a device is already acting.

        Choosing a coordinator can take seconds, and a job's delay or retry pause may end before that. The coordinator assigns
        a job again if the fencing is still needed.
        """
        view = self._managers.view
        joined = [] if view is None else [self._managers.name(node) for node in view.joined]
        for job in self.local_fencing_jobs:
            if job.target in joined and job.action != "on":
                self._out.add(fencing_effects.CancelUnstartedFencingJob(job.id, f"{job.target} came back before it was fenced"))

    def on_became_coordinator(self) -> tuple[CoordinatorFeedback, ...]:
        """Take charge of fencing as the new coordinator.

        Continue this node's own fencing operations, and mark as failed those that the previous coordinator left unfinished.
        """
        self._drop_unstarted_jobs()
        self._mark_abandoned_fencing_failed()
        self._broadcast_history()
        if not self._has_planned_as_coordinator:
            self._adopt_manual_fencing_under_way()
        late_members = tuple(node.name for node in self._absences() if node.standing is Standing.LATE)
        self._step_fencing_requests(
            fencing_effects.FencingExecutorNodesChanged(self._names_of_nodes_with_manager(), late_members)
        )
        return self._drain_feedback_for_planning_loop()

    def _adopt_manual_fencing_under_way(self) -> None:
        """Continue the clients' requests for which a job has been assigned, without waiting until they are sent again.

        The first plan would otherwise come first, and reboot a lost node that an administrator has just turned off.
        """
        for manual in self._manual.open_requests():
            target = manual.request.target
            is_sender_present = manual.sender in self._managers.present_node_ids
            is_awaited = is_sender_present and self._managers.incarnations.get(manual.sender) == manual.sender_process_id
            if is_awaited and self._requests.ordered.latest_job_for_target(target, self._managers.manager_process_id_of(target)):
                self._manual.defer(manual)

    def resend_pending_to_new_coordinator(self) -> None:
        """Send a new coordinator node the unrecorded fencing results and the clients' unanswered fencing requests.

        The new coordinator may have just started, and then lacks the fencing history. Of the other nodes, the one with the
        lowest id therefore broadcasts that history.
        """
        others = [node for node in self._managers.present_node_ids if node != self._managers.coordinator]
        if others[:1] == [self._managers.local]:
            self._broadcast_history()
        for ordered in self._requests.ordered.jobs_of_node(self._managers.name(self._managers.local)):
            if ordered.ran is not None:
                # Resend the result of this finished fencing job, because no coordinator has recorded it yet.
                self._out.propose(event=FencingEnded(ordered.ran))
        for token in list(self._open_requests):
            if self._out.answers.is_fencing_result_awaited(token):
                self._out.propose(event=self._open_requests[token])
            else:
                del self._open_requests[token]

    def on_coordinator_role_lost(self) -> None:
        self._drop_unstarted_jobs()
        self._requests.drop_all_requests()
        self._planned.clear()
        self._manual.take_deferred()  # Their nodes send them to the new coordinator.
        self._has_planned_as_coordinator = False

    def _mark_abandoned_fencing_failed(self) -> None:
        """Mark pending fencing records from a previous coordinator as failed, unless a present node is still running the job."""
        nodes = self._requests.ordered.node_by_fencing_operation()
        present = self._names_of_nodes_with_manager()
        for record in self.history.records():
            is_open = record.id in self._requests.pending_request_ids or nodes.get(record.id, "") in present
            if record.phase is FencingPhase.PENDING and not is_open:
                why = "another node has become coordinator"
                self._broadcast_record(replace(record, phase=FencingPhase.FAILED, completed_s=self._out.now.wall_s, reason=why))

    def _drop_unstarted_jobs(self) -> None:
        """Cancel this node's fencing jobs that have not started yet, if the coordinator has changed.

        The target of such a job may have rejoined. The new coordinator would then neither need the job nor cancel it, and a
        healthy node would be fenced. Jobs that are still needed are assigned again.
        """
        last = self._last_coordinator
        self._last_coordinator = self._managers.coordinator
        if last not in (None, self._last_coordinator):
            self._out.add(fencing_effects.CancelUnstartedFencingJob("", "another node has become coordinator"))

    def _broadcast_history(self) -> None:
        records = self.history.records()[:BROADCAST_HISTORY_RECORDS_MAX]
        if records:
            self._out.propose(event=FencingHistoryShared(records))

    def execute_action(self, action: Action, key: TransitionKey) -> tuple[CoordinatorFeedback, ...]:
        """Start the fencing operation for a plan's `stonith` action. Its hold (waits.py) has ended."""
        meta = dict(action.attributes)
        delay = meta.get("CRM_meta_priority_fencing_delay", "0")
        who = f"{GRAPH}:{key}"
        self._planned[who] = _PlannedFencing(action, key)
        want = fencing_effects.FenceRequested(
            action.node,
            meta.get("CRM_meta_stonith_action", "reboot"),
            who,
            PLANNED_FENCING_CLIENT,
            self._managers.name(self._managers.local),
            delay_ms=int(delay) * 1000 if delay.isdecimal() else 0,
            may_lapse=meta.get("CRM_meta_stonith_action") != "on",
            start=self._managers.manager_process_id_of(action.node),
        )
        self._step_fencing_requests(want)
        return self._drain_feedback_for_planning_loop()

    def on_nodes_declared_lost(self) -> tuple[CoordinatorFeedback, ...]:
        """Cancel the unstarted fencings of nodes that the engine hears again."""
        if self._managers.is_coordinator:
            returning = tuple(node.name for node in self._absences() if node.fenceable_us == NEVER_US)
            self._step_fencing_requests(fencing_effects.NodesRejoining(returning))
        return self._drain_feedback_for_planning_loop()

    def on_timer(self) -> tuple[CoordinatorFeedback, ...]:
        if self._managers.is_coordinator:
            self._step_fencing_requests(TimerFired())
        return self._drain_feedback_for_planning_loop()

    def _drain_feedback_for_planning_loop(self) -> tuple[CoordinatorFeedback, ...]:
        out = tuple(self._feedback)
        self._feedback = []
        return out

    # ---- Local fence agents ----

    def lacks_quorum_for(self, job: fencing_effects.FencingJob) -> bool:
        """Return True if this node must not attempt `job` now, because the job needs quorum and this node has none.

        The scheduler fences a lost node only with quorum, but delays and retries can outlast that quorum. By then, the target
        may belong to the partition that runs the services. An administrator may fence without quorum.
        """
        root = self._replica.cib.root
        quorum = self._managers.quorum
        if quorum is not None and quorum.quorate:
            return False
        if job.action == "on" or self._managers.settings.starts_resources_without_quorum:
            return False
        lost_nodes = [name for node, name in cib_queries.configured_nodes(root) if node not in self._managers.members]
        manual_operations = [record.id for record in self.history.records() if record.client != PLANNED_FENCING_CLIENT]
        return job.target in lost_nodes and operation_id_of_job(job.id) not in manual_operations

    def on_local_job_finished(self, job_result: fencing_effects.FencingJobResult) -> None:
        """Broadcast the result of a fencing job that ran on this node.

        If a membership change loses the broadcast, `resend_pending_to_new_coordinator` repeats it.
        """
        self._requests.ordered.on_job_result(job_result)
        self._out.propose(event=FencingEnded(job_result))

    # ---- Totally ordered fencing events ----

    def on_event(self, sender: NodeId, event: object) -> tuple[CoordinatorFeedback, ...]:
        coordinates = self._managers.is_coordinator
        match event:
            case FencingEnded(ran):
                self._requests.ordered.on_job_result(ran)
                if coordinates:
                    self._on_job_result(self._managers.name(sender), ran)
            case FencingRequested(action="confirm"):
                if coordinates:
                    self._on_node_confirmed_down(sender, event)
            case FencingRequested():
                manual = ManualRequest(sender, self._managers.incarnations.get(sender, ""), event)
                self._manual.on_request(manual)
                if coordinates:
                    self._begin_manual_fencing(manual)
            case FencingRecorded(record, replies):
                self._on_fencing_recorded(record, replies)
            case FencingHistoryShared(records):
                self.history.merge(records)
                self._managers.mark_fenced(self.history.last_fenced_manager_ids())
                if coordinates:
                    self._mark_abandoned_fencing_failed()
            case ClearFencingHistory(target):
                self.history.delete_finished_records(target)

        return self._drain_feedback_for_planning_loop()

    def _on_job_result(self, node: str, job_result: fencing_effects.FencingJobResult) -> None:
        if operation_id_of_job(job_result.job) in self._requests.pending_request_ids:
            self._step_fencing_requests(fencing_effects.FencingJobResultReceived(node, job_result))
        else:
            self._on_job_result_for_former_coordinator(node, job_result)

    def _on_job_result_for_former_coordinator(self, node: str, job_result: fencing_effects.FencingJobResult) -> None:
        """Handle the result of a fencing job that a previous coordinator node assigned.

        A fencing operation may consist of several jobs. If this job failed or completed the operation, the outcome is added to
        the fencing history. Otherwise the scheduler's next run continues the fencing.
        """
        fencing = operation_id_of_job(job_result.job)
        for record in list(self.history.records()):
            if record.id != fencing or record.phase is not FencingPhase.PENDING:
                continue
            done = replace(record, completed_s=self._out.now.wall_s, reason=job_result.reason)
            if not job_result.ok:
                self._broadcast_record(replace(done, phase=FencingPhase.FAILED))
            elif self._has_target_restarted(record.target, record.start) or self._requests.is_fencing_completed_by_job(
                job_result.job, record.action
            ):
                event = FencingRecorded(replace(done, phase=FencingPhase.SUCCESS, delegate=node), ())
                if record.action == "on":
                    self._out.propose(event=event)
                else:
                    self._out.propose(self._cib_updates_for_fenced_node(record.target, record.start), event=event)

    def _on_fencing_recorded(self, record: fencing_effects.FencingRecord, replies: tuple[tuple[NodeId, int], ...]) -> None:
        self.history.add_or_update_record(record)
        self._manual.on_recorded(record, replies)
        if record.phase is not FencingPhase.PENDING:
            self._requests.ordered.forget(record.id)
        if record.id == self._blocking_operation_id and self._managers.is_coordinator:
            # A plan from before the result was recorded would fence the node again.
            self._feedback.append(PlanAgain("a fencing action that blocked another has finished"))
        self._managers.mark_fenced(self.history.last_fenced_manager_ids())
        if record.phase is FencingPhase.SUCCESS and record.action != "on":
            self._managers.on_node_fenced(record.target)
        self._out.publish(
            FencingChanged(record.target, record.action, record.phase.value, record.client, record.delegate, record.reason)
        )
        for token in [token for node, token in replies if node == self._managers.local]:
            self._open_requests.pop(token, None)
            self._out.answer(self._out.answers.on_fencing_result(token, _error_if_fencing_failed(record), record.delegate))

        if record.target != self._managers.name(self._managers.local) or record.action == "on":
            return
        is_this_start = record.id in self._against_this_node
        if record.start:
            is_this_start = record.start == self._boot
        if record.phase is FencingPhase.PENDING:
            self._against_this_node.add(record.id)
        elif record.phase is FencingPhase.SUCCESS and record.delegate != MANUAL_CONFIRMATION_DELEGATE and is_this_start:
            # This node was reported as fenced but is still running. The other nodes are taking over its resources.
            self.was_fenced = True
        else:
            self._against_this_node.discard(record.id)

    # ---- Requests from administrators ----

    def request_fencing(self, requester: Requester, request: FencingRequested) -> None:
        """Forward a client's fencing request to the coordinator. Raise Refused if the target node is unknown."""
        if cib_queries.node_id(self._replica.cib.root, request.target) is None:
            known = [name for _, name in cib_queries.configured_nodes(self._replica.cib.root)]
            raise no_such_node("cib.no-such-node", request.target, known)
        token = self._out.answers.register_fencing_waiter(requester)
        numbered = FencingRequested(token, request.target, request.action, request.client, request.delay_ms, request.timeout_ms)
        self._open_requests[token] = numbered
        self._out.propose(event=numbered)

    def _begin_manual_fencing(self, manual: ManualRequest) -> None:
        request = manual.request
        if not self._has_planned_as_coordinator:
            self._manual.defer(manual)
        elif (record := self._manual.result_of(manual)) is not None:
            self._out.propose(event=FencingRecorded(record, ((manual.sender, request.token),)))
        else:
            start = self._managers.manager_process_id_of(request.target)
            self._step_fencing_requests(replace(self._fence_request_of_client(manual.sender, request), start=start))

    def _fence_request_of_client(self, sender: NodeId, request: FencingRequested) -> fencing_effects.FenceRequested:
        who = f"{CLIENT}:{sender}:{request.token}"
        origin = self._managers.name(sender)
        return fencing_effects.FenceRequested(
            request.target, request.action, who, request.client, origin, request.delay_ms, request.timeout_ms
        )

    def _on_node_confirmed_down(self, sender: NodeId, request: FencingRequested) -> None:
        target = request.target
        now_s = self._out.now.wall_s
        as_fencing = replace(self._fence_request_of_client(sender, request), action="off")
        record = self._new_history_record(f"{self._boot}-{sender}-{request.token}-{now_s}", as_fencing)
        record = replace(record, phase=FencingPhase.SUCCESS, delegate=MANUAL_CONFIRMATION_DELEGATE, completed_s=now_s)
        if target in map(self._managers.name, self._managers.members):
            record = replace(record, phase=FencingPhase.FAILED, reason="it is in the cluster again: it is not down")
            self._out.propose(event=FencingRecorded(record, ((sender, request.token),)))
            return
        self._step_fencing_requests(fencing_effects.NodeConfirmedDown(request.target))
        self._failures.pop(request.target, None)
        down = self._cib_updates_for_fenced_node(request.target, self._managers.manager_process_id_of(request.target))
        self._out.propose(down, event=FencingRecorded(record, ((sender, request.token),)))

    # ---- Performing the fencing package's decisions ----

    def _step_fencing_requests(self, event: fencing_effects.RequestInput) -> None:
        for effect in self._requests.step(self._out.now.us, event):
            match effect:
                case fencing_effects.AssignFencingJob(node, job) if (
                    target := self._managers.present_node_id_by_name(node)
                ) is not None:
                    self._out.propose(order=RunFencing(target, job))
                case fencing_effects.CancelFencingJob(node, name, reason) if (
                    target := self._managers.present_node_id_by_name(node)
                ) is not None:
                    self._out.propose(order=CancelFencing(target, name, reason))
                case fencing_effects.FencingOperationBegan(name, want):
                    self._broadcast_record(self._new_history_record(name, want))
                case fencing_effects.FencingOperationEnded():
                    self._on_fencing_ended(effect)
                case SetTimer(at_us):
                    self._out.add(SetTimer(at_us, ControllerTimer.FENCING_REQUESTS))
                case LogReport(report):
                    self._out.log(report)

    def _new_history_record(self, operation_id: str, request: fencing_effects.FenceRequested) -> fencing_effects.FencingRecord:
        """Return a pending history record for a fencing operation that starts at the current time."""
        about = (request.target, request.action, request.client, request.origin)
        return fencing_effects.FencingRecord(
            operation_id, *about, FencingPhase.PENDING, began_s=self._out.now.wall_s, start=request.start
        )

    def _broadcast_record(self, record: fencing_effects.FencingRecord) -> None:
        self._out.propose(event=FencingRecorded(record, ()), expected=True)

    def _on_fencing_ended(self, ended: fencing_effects.FencingOperationEnded) -> None:
        if ended.is_busy:
            self._is_blocked_by_other_fencing = True
        elif self._is_blocked_by_other_fencing:
            self._is_blocked_by_other_fencing = False
            self._blocking_operation_id = ended.id

        want = ended.want
        record = self._new_history_record(ended.id, want)
        phase = FencingPhase.SUCCESS if ended.ok else FencingPhase.FAILED
        record = replace(record, phase=phase, delegate=ended.delegate, completed_s=record.began_s, reason=ended.reason)
        replies = tuple(_parse_client_id(who) for who in ended.who if who.startswith(CLIENT))
        planned = [each for who in ended.who if (each := self._planned.pop(who, None)) is not None]
        mine = next((each for each in planned if self._is_under_way(each.key)), None)
        if ended.ok:
            self._failures.pop(want.target, None)
            is_on = want.action == "on"
            # The node to be fenced may have restarted during the fencing, and then left the cluster again.
            # The fencing may then have come before the restart, so the node may still be running.
            is_lost_again = (
                self._has_target_restarted(want.target, want.start) and want.target not in self._names_of_nodes_with_manager()
            )
            if mine is not None and not is_on and is_lost_again:
                self._out.propose(event=FencingRecorded(record, replies), expected=True)
                reason = f"{want.target} had started again before it was fenced, and is lost again"
                self._feedback.append(FencingFailed(mine.key.action, reason, again=True))
                return
            operations = (
                self._cib_updates_for_unfenced_node(want.target, planned)
                if is_on
                else self._cib_updates_for_fenced_node(want.target, want.start, planned)
            )
            done = mine.key.action if mine is not None else 0
            self._out.propose(operations, event=FencingRecorded(record, replies), expected=mine is not None, action=done)
            return

        self._out.propose(event=FencingRecorded(record, replies), expected=True)
        if mine is not None:
            self._feedback.append(self._on_planned_fencing_failed(ended, mine))

    def _on_planned_fencing_failed(self, ended: fencing_effects.FencingOperationEnded, planned: _PlannedFencing) -> FencingFailed:
        target = ended.want.target
        reason = f"{ended.want.target} was not fenced: {ended.reason}"
        if ended.lapsed:
            return FencingFailed(planned.key.action, reason, again=True)
        count = self._failures.get(target, 0) + 1
        if len(self._failures) < TRACKED_FAILED_FENCING_TARGETS_MAX or target in self._failures:
            self._failures[target] = count
        most = parse_score(self._managers.settings.option("fencing-max-attempts")) or 1
        again = not ended.is_final and count < most
        if count == most and not ended.is_final:
            what = f"{target} was not fenced in {count} attempts; retrying once a minute"
            remedy = f"repair the device, or if you know that it is down: crm node clearstate {quoted(target)}"
            self._out.log(warning("fencing.gave-up", what, ended.reason, remedy))
        return FencingFailed(planned.key.action, reason, again=again, later=not again and not ended.is_final)

    # ---- Recording fencing results in the CIB ----

    def _cib_updates_for_fenced_node(
        self, target: str, incarnation_id: str, planned: Iterable[_PlannedFencing] = ()
    ) -> tuple[Operation, ...]:
        if self._has_target_restarted(target, incarnation_id):
            return ()  # The fenced node has already restarted and rejoined, so do not mark it as down in the CIB.
        ids = {cib_queries.node_id(self._replica.cib.root, target) or target: target}
        for each in planned:
            ids.update({name: name for name in each.action.downed if name not in ids})
        members = set(map(str, self._managers.members))
        operations: list[Operation] = []
        for key, name in ids.items():
            operations += status_records.mark_fenced(key, name, member=key in members)
        return tuple(operations)

    def _has_target_restarted(self, target: str, incarnation_id: str) -> bool:
        """Return True if the manager process on the node `target` has restarted since fencing of that node was requested.

        `incarnation_id` identifies the manager process that was last known on `target` at the time of the request.
        """
        return self._managers.manager_process_id_of(target) not in ("", incarnation_id)

    def _cib_updates_for_unfenced_node(self, target: str, planned: list[_PlannedFencing]) -> tuple[Operation, ...]:
        key = cib_queries.node_id(self._replica.cib.root, target) or target
        values = {"#node-unfenced": str(self._out.now.wall_s)}
        for each in planned:
            meta = dict(each.action.attributes)
            for name in ("digests-all", "digests-secure"):
                if (value := meta.get(f"CRM_meta_{name.replace('-', '_')}")) is not None:
                    values[f"#{name}"] = value
        return tuple(status_records.set_transient_attribute(key, target, name, value) for name, value in values.items())

    def _absences(self) -> tuple[Absence, ...]:
        return absences(self._managers, self._replica, self._out.now.us)

    def _names_of_nodes_with_manager(self) -> tuple[str, ...]:
        return tuple(self._managers.name(node) for node in self._managers.present_node_ids)

    def check(self) -> None:
        self._requests.check()
        self._manual.check()
        self.history.check()


def effective_fencing_config(planned: FencingConfiguration, root: Element, settings: Settings) -> FencingConfiguration:
    """Return the scheduler's fencing configuration, adjusted to the devices and agents that Standfast really runs.

    The built-in watchdog device is added if it applies. An agent such as `external/sbd` is replaced by its equivalent.
    """
    devices = tuple(_device_with_effective_agent(device) for device in planned.devices)
    own = watchdog_fencing.build_watchdog_fence_device(
        settings.option("fencing-watchdog-timeout"), cib_queries.node_watchdog_timeouts(root), devices
    )
    devices = tuple(device for device in devices if device.agent != FENCE_WATCHDOG)
    if own is not None:
        devices += (own,)
    return replace(planned, devices=devices)


def _device_with_effective_agent(device: FenceDevice) -> FenceDevice:
    """Return the device with the agent and parameters to actually run. `external/sbd` is replaced by an equivalent agent."""
    special = tuple((node, translate_glue_plugin_parameters(device.agent, pairs)) for node, pairs in device.special)
    common = translate_glue_plugin_parameters(device.agent, device.parameters)
    return replace(device, agent=effective_fence_agent(device.agent), parameters=common, special=special)


def _parse_client_id(client_id: str) -> tuple[NodeId, int]:
    _, node, token = client_id.split(":")
    return NodeId(int(node)), int(token)


def _error_if_fencing_failed(record: fencing_effects.FencingRecord) -> Refused | None:
    if record.phase is FencingPhase.SUCCESS:
        return None
    what = f"{record.target} was not fenced"
    return Refused(
        error("fencing.failed", what, record.reason, f"stonith_admin --list {quoted(record.target)} shows its devices"),
        exit_code=EXIT_TIMEOUT if failure_reasons.is_timeout(record.reason) else 1,
    )
