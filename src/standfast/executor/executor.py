"""The executor runs resource operations, one at a time per resource, and reports their results.

* A resource's operations run in arrival order. Different resources run in parallel. One-shot operations (load_throttling.py)
  and recurring operations have separate concurrency limits, so that hanging monitors cannot delay a stop.
* An operation is answered with TIMEOUT at its deadline, even if its processes are still running. They get SIGTERM, and SIGKILL
  a second later. The resource's next operation starts only after AgentExited confirms that the whole process group is gone. An
  operation that is queued behind unkillable processes is answered with TIMEOUT after its own timeout.
* A recurring operation runs again `interval` after its last run ended, until it is cancelled. Its first result is reported,
  and then each result whose status or exit code has changed (as in Pacemaker's send_cmd_complete_notify). Requesting it again
  runs and reports it immediately. The end of a systemd unit brings its monitor forward (early_monitors.py).
* Every operation except a monitor or a notification cancels the resource's recurring operations, with SIGKILL if they are
  running. Otherwise a monitor could see a half-demoted service and report a failure. The plan restarts them afterwards
  (Pacemaker's do_lrm_rsc_op).
* A stop cancels queued starts, promotes and reloads, and abandons a native start that is still in progress.
* An operation that needs a secret stays in its queue while secrets are in transit (SecretsAwaited).
* A start stays in its queue while this node catches up with the declared files (FilesAwaited), except that of a fence device.
  While files are being swapped, so do the starts and reloads that may read them.
* A monitor that gets no answer is retried (monitor_retries.py).
* On a cluster node, a start that had to wait in the queue is not run, because the host may have been frozen meanwhile without
  its clock showing it. The start is returned (DelayedStartsDropped) and resubmitted once the cluster has confirmed it
  (controller/node/node_commands.py).
* Every one-shot request is answered exactly once, and every recurring one at least once.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import ClassVar

from standfast.base.effects import SetTimer, Timer, TimerFired
from standfast.base.ids import US_PER_MS
from standfast.base.operations import (
    STARTING_ACTIONS,
    AgentClass,
    AgentExited,
    CancelNativeOperation,
    FilesAwaited,
    KillAgent,
    NativeOperationDone,
    NativeResourceStateChanged,
    NoExitCodeReason,
    OperationRequest,
    OpStatus,
    Rc,
    RunAgent,
    RunNativeOperation,
    SecretsAwaited,
)
from standfast.base.report import LogReport, Refused, Report, error, notice, warning
from standfast.executor import agent_environment, agent_timeouts, exit_status
from standfast.executor.agent_metadata import printable_line
from standfast.executor.agent_timeouts import EXECUTOR_STALL_THRESHOLD_MS, next_kill_time_us, unkillable_process_report
from standfast.executor.early_monitors import EarlyMonitors
from standfast.executor.executor_effects import (
    AbortOperation,
    CancelRecurring,
    DelayedStartsDropped,
    ExecutorEffect,
    ExecutorInput,
    InheritedOperation,
    PostponeFenceMonitors,
    ResourcesLeftRunning,
    Result,
    RunSystemdJob,
    SetActionLimits,
    UnitEnded,
    WatchInheritedProcess,
)
from standfast.executor.exit_status import Outcome
from standfast.executor.load_throttling import NodeActionLimiter
from standfast.executor.lrm_rsc_op import READ_ONLY_ACTIONS
from standfast.executor.monitor_retries import MONITOR_ACTIONS, monitor_retry_time_us
from standfast.executor.operation_queues import (
    ExecutionMethod,
    JobExecution,
    OperationQueue,
    QueuedOperation,
    QueueWakeupSchedule,
    RunState,
    RunStateEvent,
    blocked_job_deadline_us,
    claim_in,
    last_rc_change_s,
    note_pre_demote_notification,
    should_report_result,
)
from standfast.executor.started_resources import (
    METADATA_ACTION,
    METADATA_TIMEOUT_MS,
    MetadataCache,
    StartedFenceDevices,
    StartParameterCache,
    StoppedResources,
)

QUEUED_OPERATIONS_PER_RESOURCE_MAX = 64
"""The maximum number of queued operations per resource, including recurring ones."""

RESOURCES_MAX = 8192
"""The maximum number of resources with queued or running operations."""

POSTPONED_MONITOR_RETRY_US = 1_000_000
"""How often a postponed monitor checks whether it may run."""

_ACTIONS_CANCELLED_BY_STOP = frozenset({"start", "promote", "monitor", "status", "reload", "reload-agent"})
"""Queued one-shot operations that a stop cancels. Others, such as demote, notify and migrations, stay in the queue."""


class Executor:
    """The state machine that queues and runs this node's resource operations.

    `step` takes one input and returns the effects in the order in which to perform them.

    `check` asserts these invariants:

    - A resource has at most one running operation, which is indexed by its id.
    - An operation of a built-in agent is forgotten once its result is reported.
    - A recurring operation is queued only once.
    - No queue is empty, and all limits are respected.
    """

    def __init__(
        self,
        settings: agent_environment.Settings,
        parallel_max: int,
        first_call_id: int = 1,
        own_action_limit: int = 0,
        *,
        metadata: MetadataCache | None = None,
        returns_waited_starts: bool = False,
        is_device_needed_for_fencing: Callable[[str], bool] = lambda _device: False,
        is_for_remote_node: bool = False,
        is_monitor_configured: Callable[[str], bool] = lambda _resource: False,
    ) -> None:
        """Create an executor with no operations.

        - `parallel_max` limits concurrent one-shot operations and, separately, recurring ones. It is twice the core count.
        - `own_action_limit`, unless 0, limits one-shot operations regardless of the cluster's options.
        - `first_call_id` must exceed every call-id in this node's CIB history, because the scheduler sorts by call-id.
        - With `metadata`, each result includes its agent's meta-data. The executor adds that of the agents that it runs itself.
        - With `returns_waited_starts`, a start that had to wait in the queue runs only if the cluster requests it again.
        - While `is_device_needed_for_fencing` returns True for a fence device, its start and its monitors wait.
        - With `is_for_remote_node`, native operations are agents on that host, and obey the limits if node-action-limit is set.
        - `is_monitor_configured` says whether a resource that has no monitor now will get one.
        """
        assert parallel_max > 0, parallel_max
        self._settings = settings
        self._parallel_max = parallel_max
        self._is_for_remote_node = is_for_remote_node
        self._limit = NodeActionLimiter(own_action_limit or parallel_max, max(1, parallel_max // 2), own_action_limit > 0)
        self._next_call_id = first_call_id
        self._next_run = 1
        self._next_order = 1
        self._queues: dict[str, OperationQueue] = {}
        self._runs: dict[int, JobExecution] = {}
        self._agenda = QueueWakeupSchedule()
        self._devices = StartedFenceDevices()
        self._agents = metadata or MetadataCache(0)
        self._started = StartParameterCache(RESOURCES_MAX)
        self._stopped = StoppedResources(RESOURCES_MAX)
        self._early_monitors = EarlyMonitors()
        self._is_monitor_configured = is_monitor_configured
        self._secrets = SecretsAwaited()
        self._files = FilesAwaited()
        self._armed_us: int | None = None
        self._stalled_us = -1
        """When an input last found the timer long overdue. Results may then be waiting behind other inputs."""
        self._now_us = 0
        self._wall_s = 0
        self._fence_monitors_from_us = 0
        self._is_device_needed_for_fencing = is_device_needed_for_fencing
        self._out: list[ExecutorEffect] = []
        self._returns_waited_starts = returns_waited_starts
        self._event: ExecutorInput | None = None
        self._waited: list[OperationRequest] = []

    def step(self, now_us: int, wall_s: int, event: ExecutorInput) -> tuple[ExecutorEffect, ...]:
        """Process one input and return the effects. `now_us` is monotonic, and `wall_s` is the time of day for records.

        Faults of agents, users or the environment never raise an exception.
        """
        self._now_us = max(now_us, self._now_us)
        if self._armed_us is not None and self._now_us - self._armed_us > EXECUTOR_STALL_THRESHOLD_MS * US_PER_MS:
            self._stalled_us = self._now_us
        self._wall_s = wall_s
        self._out = []
        self._event = event
        self._waited = []
        due = self._agenda.take_due_resources(self._now_us)
        touched = self._resource_of_event(event)
        self._dispatch(event, due)
        for resource in (*due, touched):
            self._reschedule_resource(resource)
        while self._start_due_jobs():
            # A job that completes without running an agent frees its resource for the next job, so start jobs repeatedly.
            # Each iteration removes a job from a queue, so the loop ends.
            pass
        self._set_timer()
        if self._waited:
            return (*self._out, DelayedStartsDropped(tuple(self._waited)))
        return tuple(self._out)

    @property
    def is_idle(self) -> bool:
        """Return True if no operation is running and only recurring operations are queued."""
        return not self._runs and all(job.request.interval_ms for queue in self._queues.values() for job in queue.waiting)

    def is_using_fence_device(self) -> bool:
        return any(run.job is not None and run.job.request.agent.standard is AgentClass.STONITH for run in self._runs.values())

    def is_starting_service(self) -> bool:
        return any(run.job is not None and run.job.request.may_read_declared_files for run in self._runs.values())

    def is_running_operation_of(self, resource: str) -> bool:
        queue = self._queues.get(resource)
        return queue is not None and queue.active is not None

    @property
    def throttled_resource_count(self) -> int:
        """Return the number of resources whose next operation is delayed only by the concurrency limit."""
        return len(self._agenda.ready)

    # ---- inputs -----------------------------------------------------------------------------------------------------

    def _resource_of_event(self, event: ExecutorInput) -> str:
        """Return the resource whose operation queue the event may change, or "" if the event concerns no single resource."""
        match event:
            case OperationRequest() | InheritedOperation() | CancelRecurring() | AbortOperation():
                return event.resource
            case NativeResourceStateChanged() | UnitEnded():
                return event.resource
            case AgentExited() | NativeOperationDone():
                run = self._runs.get(event.run.number if isinstance(event, AgentExited) else event.run)
                if run is not None:
                    return run.queue.resource
                return ""
            case _:
                return ""

    def _reschedule_resource(self, resource: str) -> None:
        self._agenda.reschedule_resource(self._now_us, resource, self._queues.get(resource))

    def _dispatch(self, event: ExecutorInput, due_resources: list[str]) -> None:
        """Handle the event. FenceDeviceReleased needs nothing, because every step ends by starting what may run."""
        match event:
            case OperationRequest():
                self._enqueue(event)
            case InheritedOperation():
                self._adopt_inherited_operation(event)
            case CancelRecurring():
                self._on_cancel_recurring(event)
            case AbortOperation():
                self._on_abort(event)
            case AgentExited():
                self._limit.update_load(self._now_us, event.load)
                self._on_agent_exited(event)
            case SetActionLimits(node_action_limit, load_threshold):
                self._limit.node_action_limit = node_action_limit
                self._limit.load_threshold = load_threshold
            case ResourcesLeftRunning(resources):
                self._stopped.inherit(resources)
            case SecretsAwaited() | FilesAwaited():
                self._on_wait_changed(event)
            case PostponeFenceMonitors(duration_ms):
                self._fence_monitors_from_us = self._now_us + duration_ms * US_PER_MS
            case NativeOperationDone():
                self._on_native_operation_done(event)
            case NativeResourceStateChanged():
                self._on_native_resource_changed(event)
            case UnitEnded(resource) if resource in self._queues:
                self._early_monitors.make_due(self._now_us, self._queues[resource])
            case TimerFired():
                self._on_timer(due_resources)

    def _on_wait_changed(self, event: SecretsAwaited | FilesAwaited) -> None:
        if isinstance(event, SecretsAwaited):
            self._secrets = event
        else:
            self._files = event

    def _enqueue(self, request: OperationRequest) -> None:
        request = self._started.with_agent_used_at_start(request)
        job = QueuedOperation(
            request,
            self._allocate_call_id(),
            self._next_queue_sequence_number(),
            self._now_us + request.start_delay_ms * US_PER_MS,
        )
        queue = self._queues.get(request.resource)
        if queue is None:
            if len(self._queues) >= RESOURCES_MAX:
                self._refuse_job_over_limit(job, f"more than {RESOURCES_MAX} resources have operations in progress")
                return
            queue = OperationQueue(request.resource)
            self._queues[request.resource] = queue
        if request.interval_ms:
            if earlier := next((each for each in queue.jobs() if each.will_answer(request)), None):
                self._report_cancelled(earlier)
                queue.hand_over(earlier, job)
                return
            self._cancel_recurring_job(queue, request.action, request.interval_ms)
        elif request.action not in READ_ONLY_ACTIONS:
            self._cancel_superseded_jobs(queue, _ACTIONS_CANCELLED_BY_STOP if request.action == "stop" else frozenset())
        if len(queue.waiting) >= QUEUED_OPERATIONS_PER_RESOURCE_MAX:
            self._refuse_job_over_limit(
                job, f"{QUEUED_OPERATIONS_PER_RESOURCE_MAX} operations of {request.resource} are already queued"
            )
            return
        queue.waiting.append(job)

    def _adopt_inherited_operation(self, event: InheritedOperation) -> None:
        queue = self._queues.setdefault(event.resource, OperationQueue(event.resource))
        if queue.active is not None or len(self._queues) > RESOURCES_MAX:
            # Do not track this agent process, which the previous manager process left running.
            # Either too many resources have operations, or this resource already has a running one.
            # A manager never runs two operations on one resource, so another program must have started one of them.
            return
        times = (event.deadline_us, self._now_us, self._wall_s)
        run = JobExecution(
            self._next_run, queue, None, ExecutionMethod.AGENT, *times, 0, event.resource, RunState.LEFT, self._now_us
        )
        self._next_run += 1
        self._runs[run.run] = run
        queue.active = run
        self._out.append(WatchInheritedProcess(run.id, event.pid))

    def _on_cancel_recurring(self, event: CancelRecurring) -> None:
        queue = self._queues.get(event.resource)
        found = None
        if queue is not None and event.interval_ms:
            found = self._cancel_recurring_job(queue, event.action, event.interval_ms)
            self._drop_queue_if_empty(queue)
        if found is None:
            found = QueuedOperation(event.as_request(), self._allocate_call_id(), 0, self._now_us)
        else:
            found = replace(found, request=replace(found.request, transition_key=event.transition_key))
        self._report_result(found, Outcome(OpStatus.CANCELLED, Rc.OK), self._wall_s)

    def _on_abort(self, event: AbortOperation) -> None:
        queue = self._queues.get(event.resource)
        run = None if queue is None else queue.active
        if run is not None and run.state is RunState.LEFT:  # The previous manager has started this agent.
            self._abort_running_operation(run, force=True)
        if run is None or run.job is None or run.kind is not ExecutionMethod.AGENT:
            return
        self._abort_running_operation(run, force=True)
        job = run.job
        if not job.request.interval_ms:
            outcome = Outcome(OpStatus.ERROR, Rc.UNKNOWN_ERROR, event.reason)
            if event.is_promoted and job.request.action == "monitor":
                outcome = Outcome(OpStatus.DONE, Rc.FAILED_PROMOTED, event.reason)
            self._report_run_outcome(run, outcome)
            return
        run.job = None
        run.answered_us = self._now_us
        job.due_us = self._now_us + job.request.interval_ms * US_PER_MS
        job.order = self._next_queue_sequence_number()
        run.queue.waiting.append(job)

    def _on_agent_exited(self, event: AgentExited) -> None:
        run = self._runs.get(event.run.number)
        if run is None:
            return  # Ignore the result, because its operation is unknown or the executor no longer waits for it.
        if run.state is RunState.RUNNING and run.lacks_init_script(event):
            self._fall_back_to_systemd_unit(run)
            return
        run.exited = event
        self._advance_run_state(run, RunStateEvent.EXITED)

    def _on_native_operation_done(self, event: NativeOperationDone) -> None:
        run = self._runs.get(event.run)
        if run is None or run.job is None:
            return  # The executor no longer waits for this operation, for example because a stop has superseded it.
        self._release_finished_run(run)
        was_launched = event.status is not OpStatus.NOT_INSTALLED  # The daemon of a remote node reports a missing agent so.
        outcome = Outcome(event.status, event.rc, printable_line(event.reason), event.reason_codes, was_launched)
        self._report_run_outcome(run, outcome)

    def _on_native_resource_changed(self, event: NativeResourceStateChanged) -> None:
        queue = self._queues.get(event.resource)
        jobs = queue.jobs() if queue else ()
        recurring = [job for job in jobs if job.request.interval_ms]
        monitors = [job for job in recurring if job.request.action == "monitor"]
        reason = printable_line(event.reason)
        if not monitors and event.rc == Rc.OK:
            return  # A cleanup has removed the monitor. The probe that follows finds the resource running.
        if not monitors:
            what = f"{event.resource} has changed state ({exit_status.describe_exit_code(event.rc)})"
            if self._is_monitor_configured(event.resource):  # It has just started, or is in maintenance.
                self._log(notice("executor.unwatched", f"{what}, which its next monitor will report", reason))
            else:
                remedy = "add an operation: op monitor interval=10s"
                self._log(warning("executor.unwatched", f"{what}, but has no monitor operation", reason, remedy, event.resource))
            return
        job = min(monitors, key=lambda job: (job.request.interval_ms, job.order))
        self._report_result_if_changed(job, Outcome(OpStatus.DONE, event.rc, reason, event.reason_codes), self._wall_s)

    def _on_timer(self, due: list[str]) -> None:
        self._armed_us = None
        for queue in [self._queues[resource] for resource in due]:
            run = queue.active
            if run is not None and run.deadline_us <= self._now_us:
                if self._stalled_us >= run.began_us and not run.has_grace:
                    # The executor itself was stalled, so the agent's result may already be waiting to be read.
                    # Extend the operation's deadline once before declaring a timeout.
                    run.has_grace = True
                    run.deadline_us = self._now_us + EXECUTOR_STALL_THRESHOLD_MS * US_PER_MS
                else:
                    self._advance_run_state(run, RunStateEvent.DEADLINE)
            self._time_out_blocked_jobs(queue)

    # ---- runs -------------------------------------------------------------------------------------------------------

    def _advance_run_state(self, run: JobExecution, event: RunStateEvent) -> None:
        self.TRANSITIONS[run.state, event](self, run)

    def _on_run_exited(self, run: JobExecution) -> None:
        job = run.pending_job
        exited = run.exited
        assert exited is not None, run
        outcome = run.outcome
        if outcome is None:
            standard = AgentClass.SYSTEMD if run.kind is ExecutionMethod.UNIT else job.request.agent.standard
            outcome = exit_status.degrade_if_disk_is_full(
                job.request, exit_status.outcome_of_exit(standard, job.request.action, exited), exited.stderr
            )
            if exited.fault is not NoExitCodeReason.NO_INTERPRETER:
                outcome = agent_environment.with_install_hint(job.request, outcome)
            if self._agents.needs_fetch(job.request, outcome):
                self._fetch_metadata(run, job, outcome)
                return
        else:
            self._agents.on_metadata(job.request.agent, exited)
            run.began_us += self._now_us - run.asked_us
        self._release_finished_run(run)
        self._report_run_outcome(run, outcome)

    def _fetch_metadata(self, run: JobExecution, job: QueuedOperation, outcome: Outcome) -> None:
        """Run the agent's meta-data action before `outcome` is reported, because the CIB's record of the operation needs it."""
        run.outcome = outcome
        run.asked_us = self._now_us
        run.deadline_us = self._now_us + METADATA_TIMEOUT_MS * US_PER_MS
        self._assign_new_run_id(run)
        argv = (agent_environment.agent_path(job.request.agent, self._settings), METADATA_ACTION)
        environment = agent_environment.ocf_environment(job.request, self._settings)
        self._out.append(RunAgent(run.id, argv, environment, b"", run.queue.resource, run.deadline_us, prints_metadata=True))

    def _on_run_timeout(self, run: JobExecution) -> None:
        job = run.pending_job
        if run.kind is ExecutionMethod.UNIT and job.request.action in MONITOR_ACTIONS and not run.has_queried_systemd:
            # The monitor of a systemd unit has timed out, either because the unit is slow or because systemd hangs.
            # To find out which, send KillAgent: our D-Bus client then reports the cause at once.
            run.has_queried_systemd = True
            run.deadline_us = self._now_us + EXECUTOR_STALL_THRESHOLD_MS * US_PER_MS
            self._out.append(KillAgent(run.id, force=False))
            return
        # If the operation itself has finished and only the following meta-data query timed out, keep its outcome.
        outcome = run.outcome
        if outcome is None:
            outcome = agent_timeouts.outcome_of_timeout(job.request)
            run.spares_children = agent_timeouts.spares_children(job.request)
            self._log(warning("executor.timeout", f"{run.key} did not finish in time", outcome.reason, where=run.queue.resource))
        self._abort_running_operation(run, force=False)
        self._report_run_outcome(run, outcome)

    def _on_run_cancelled(self, run: JobExecution) -> None:
        job = run.pending_job
        self._abort_running_operation(run, force=True)
        run.job = None
        run.answered_us = self._now_us
        self._report_cancelled(job)

    def _abort_run_with_sigterm(self, run: JobExecution) -> None:
        self._abort_running_operation(run, force=False)

    def _abort_run_with_sigkill(self, run: JobExecution) -> None:
        self._abort_running_operation(run, force=True)

    def _repeat_sigkill(self, run: JobExecution) -> None:
        if not run.is_reported_unkillable:
            run.is_reported_unkillable = True
            self._log(unkillable_process_report(run.key, run.queue.resource))
        self._abort_running_operation(run, force=True)

    def _on_processes_gone(self, run: JobExecution) -> None:
        self._release_finished_run(run)
        self._drop_queue_if_empty(run.queue)

    def _ignore_cancellation(self, _run: JobExecution) -> None:
        """Do nothing, because the operation to be cancelled has no result left to report."""

    def _abort_running_operation(self, run: JobExecution, *, force: bool) -> None:
        """Terminate a running operation, with SIGKILL if `force` is set and with SIGTERM if not.

        A built-in agent's operation ends immediately, but a process counts as alive until AgentExited arrives.
        """
        if run.kind is ExecutionMethod.NATIVE:
            self._out.append(CancelNativeOperation(run.run))
            self._release_finished_run(run)
            return
        self._out.append(KillAgent(run.id, force, run.spares_children))
        run.state = RunState.KILLED if force else RunState.TERMINATING
        run.deadline_us = next_kill_time_us(self._now_us, is_killed=force)

    def _release_finished_run(self, run: JobExecution) -> None:
        del self._runs[run.run]
        run.queue.active = None

    TRANSITIONS: ClassVar[dict[tuple[RunState, RunStateEvent], Callable[[Executor, JobExecution], None]]] = {
        (RunState.RUNNING, RunStateEvent.EXITED): _on_run_exited,
        (RunState.RUNNING, RunStateEvent.DEADLINE): _on_run_timeout,
        (RunState.RUNNING, RunStateEvent.WITHDRAWN): _on_run_cancelled,
        (RunState.LEFT, RunStateEvent.EXITED): _on_processes_gone,
        (RunState.LEFT, RunStateEvent.DEADLINE): _abort_run_with_sigterm,
        (RunState.LEFT, RunStateEvent.WITHDRAWN): _ignore_cancellation,
        (RunState.TERMINATING, RunStateEvent.EXITED): _on_processes_gone,
        (RunState.TERMINATING, RunStateEvent.DEADLINE): _abort_run_with_sigkill,
        (RunState.TERMINATING, RunStateEvent.WITHDRAWN): _ignore_cancellation,
        (RunState.KILLED, RunStateEvent.EXITED): _on_processes_gone,
        (RunState.KILLED, RunStateEvent.DEADLINE): _repeat_sigkill,
        (RunState.KILLED, RunStateEvent.WITHDRAWN): _ignore_cancellation,
    }
    """The state machine of a running operation: the handler for each combination of state and event."""

    # ---- starting ---------------------------------------------------------------------------------------------------

    def _start_due_jobs(self) -> bool:
        """Start the next due operation of each idle resource, within the concurrency limits.

        Stops go first, then the oldest operations.

        Return True if the caller should call again, because an operation left its queue without running and the next may
        start. `_start_job` lists the cases in which that happens.
        """
        if not self._agenda.ready:
            return False
        ready = []
        for queue in self._agenda.ready.values():
            due = (job for job in queue.waiting if job.due_us <= self._now_us)
            job = min(due, key=lambda job: job.sort_key)
            if not self._must_wait(job.request):
                ready.append((queue, job))

        ready.sort(key=lambda pair: (pair[1].request.action != "stop", pair[1].sort_key))
        room = {True: self._parallel_max, False: self._limit.current_limit(self._now_us)}
        limits_native = self._is_for_remote_node and self._limit.node_action_limit > 0
        # A thousand failover IPs must not count each other.
        needs_room = limits_native or not all(job.request.native for _, job in ready)
        for run in self._runs.values() if needs_room else ():
            if run.job is not None and (limits_native or run.kind is not ExecutionMethod.NATIVE):
                room[run.job.request.interval_ms > 0] -= 1

        refused = False
        for queue, job in ready:
            recurring = job.request.interval_ms > 0
            is_exempt = job.request.native and not limits_native
            if self._is_postponed(job):
                job.due_us = self._now_us + POSTPONED_MONITOR_RETRY_US
                self._reschedule_resource(queue.resource)
                refused = True
            elif is_exempt or room[recurring] > 0:
                is_started = self._start_job(queue, job)
                self._reschedule_resource(queue.resource)
                if not is_started:
                    refused = True
                elif not is_exempt:
                    room[recurring] -= 1

        return refused

    def _must_wait(self, request: OperationRequest) -> bool:
        return self._files.delays(request) or self._secrets.delays(request.parameters) or self._must_wait_for_fencing(request)

    def _must_wait_for_fencing(self, request: OperationRequest) -> bool:
        """Return True if the operation would log in to a fence device whose sessions are all needed for fencing."""
        logs_in = request.action == "start" or request.interval_ms > 0
        return logs_in and request.agent.standard is AgentClass.STONITH and self._is_device_needed_for_fencing(request.resource)

    def _is_postponed(self, job: QueuedOperation) -> bool:
        """Return True for a repeated monitor of a fence device during a readiness test. A transition waits for the first one."""
        is_fence_device = job.request.agent.standard is AgentClass.STONITH
        return is_fence_device and job.last_reported is not None and self._now_us < self._fence_monitors_from_us

    def _start_job(self, queue: OperationQueue, job: QueuedOperation) -> bool:
        """Start a queued operation. Return False if it was removed from the queue without being run.

        An operation is not run in two cases:

        - Its result is known without running an agent.
        - It is a `start` that had to wait, and may be outdated. The cluster must request the `start` again.
        """
        queue.waiting.remove(job)
        has_waited = job.request is not self._event
        if self._returns_waited_starts and has_waited and job.request.action in STARTING_ACTIONS and not job.request.native:
            self._waited.append(replace(job.request, start_delay_ms=0))
            self._drop_queue_if_empty(queue)
            return False

        request = self._agents.with_supported_reload_action(self._started.with_start_parameters(job.request))
        job.request = request
        kind = ExecutionMethod.NATIVE
        effect = None
        refusal = None
        if not request.native:
            try:
                effect = agent_environment.build_agent_invocation(request, self._settings)
                kind = (
                    ExecutionMethod.UNIT if isinstance(effect, agent_environment.SystemdUnitInvocation) else ExecutionMethod.AGENT
                )
            except Refused as refused:
                refusal = exit_status.outcome_of_refused_operation(refused.reports[0])

        deadline_us = self._now_us + (request.timeout_ms + self._settings.patience_ms) * US_PER_MS
        queue_ms = (self._now_us - job.due_us) // US_PER_MS
        run = JobExecution(self._next_run, queue, job, kind, deadline_us, self._now_us, self._wall_s, queue_ms, request.key)
        if outcome := self._devices.outcome_without_running_agent(request) or refusal:
            self._report_run_outcome(run, outcome)
            return False

        self._next_run += 1
        self._runs[run.run] = run
        queue.active = run
        if effect is None:
            self._out.append(RunNativeOperation(run.run, request))
        elif isinstance(effect, agent_environment.SystemdUnitInvocation):
            self._out.append(RunSystemdJob(run.id, effect.name, effect.verb, request.resource, request.timeout_ms))
        else:
            self._out.append(RunAgent(run.id, effect.argv, effect.environment, effect.stdin, request.resource, run.deadline_us))

        return True

    def _assign_new_run_id(self, run: JobExecution) -> None:
        """Give a running operation a new id before it starts another process, so that each process has its own id."""
        del self._runs[run.run]
        run.run = self._next_run
        self._next_run += 1
        self._runs[run.run] = run

    def _fall_back_to_systemd_unit(self, run: JobExecution) -> None:
        try:
            unit = agent_environment.systemd_unit_invocation(run.pending_job.request)
        except Refused as refused:
            self._release_finished_run(run)
            self._report_run_outcome(run, exit_status.outcome_of_refused_operation(refused.reports[0]))
            return
        self._assign_new_run_id(run)
        run.kind = ExecutionMethod.UNIT
        request = run.pending_job.request
        self._out.append(RunSystemdJob(run.id, unit.name, unit.verb, request.resource, request.timeout_ms))

    # ---- leaving the queue ------------------------------------------------------------------------------------------

    def _cancel_recurring_job(self, queue: OperationQueue, action: str, interval_ms: int) -> QueuedOperation | None:
        """Cancel a queued or running recurring operation. Return its job, or None if there is no such operation."""
        for job in queue.jobs():
            if (job.request.action, job.request.interval_ms) == (action, interval_ms):
                if job in queue.waiting:
                    queue.waiting.remove(job)
                    self._report_cancelled(job)
                elif queue.active is not None:
                    self._advance_run_state(queue.active, RunStateEvent.WITHDRAWN)
                return job
        return None

    def _cancel_superseded_jobs(self, queue: OperationQueue, obsolete_actions: frozenset[str]) -> None:
        """Cancel the operations in `queue` that an upcoming start, stop or other state change of the resource makes obsolete.

        All recurring operations are cancelled, and so are the queued operations whose action is in `obsolete_actions`.
        """
        dropped = [job for job in queue.waiting if job.request.interval_ms or job.request.action in obsolete_actions]
        queue.waiting = [job for job in queue.waiting if job not in dropped]
        for job in dropped:
            self._report_cancelled(job)
        run = queue.active
        if run is not None and run.job is not None:
            is_waiting_start = (
                run.kind is ExecutionMethod.NATIVE and run.job.request.action == "start" and "start" in obsolete_actions
            )
            if run.job.request.interval_ms or is_waiting_start:
                self._advance_run_state(run, RunStateEvent.WITHDRAWN)

    def _time_out_blocked_jobs(self, queue: OperationQueue) -> None:
        """Time out the queued operations that have waited too long for an earlier operation's unkillable processes to exit."""
        run = queue.active
        if run is None or run.job is not None or run.state is RunState.LEFT:
            return
        late = [job for job in queue.waiting if blocked_job_deadline_us(run, job) <= self._now_us]
        for job in late:
            queue.waiting.remove(job)
            reason = f"the processes of {run.key} could not be killed"
            waited = JobExecution(0, queue, job, run.kind, 0, self._now_us, self._wall_s, job.request.timeout_ms, job.request.key)
            self._report_run_outcome(waited, Outcome(OpStatus.TIMEOUT, Rc.UNKNOWN_ERROR, reason))

    def _drop_queue_if_empty(self, queue: OperationQueue) -> None:
        if queue.active is None and not queue.waiting:
            self._queues.pop(queue.resource, None)

    # ---- answers ----------------------------------------------------------------------------------------------------

    def _report_run_outcome(self, run: JobExecution, outcome: Outcome) -> None:
        """Report the outcome of an operation, unless it will be retried. Queue a recurring or retried operation again."""
        job = run.pending_job
        request = job.request
        outcome = self._stopped.amended(request, outcome)
        is_first = job.unanswered_us is None
        again_us = monitor_retry_time_us(self._now_us, run, job, outcome)
        if again_us is not None and is_first:
            self._log(notice("executor.unanswered", f"{run.key} got no answer and is being retried", outcome.reason))
        self._devices.on_result(request, outcome.rc)
        self._agents.on_result(request)
        if outcome.status is OpStatus.DONE:
            self._started.on_result(request, outcome.rc)
        run.job = None
        run.answered_us = self._now_us
        exec_ms = (self._now_us - run.began_us) // US_PER_MS
        if again_us is not None or request.interval_ms:
            if again_us is None:
                self._report_result_if_changed(job, outcome, run.began_s, exec_ms, run.queue_ms)
            # A recurring operation's interval counts from the end of its last run.
            job.due_us = again_us or self._now_us + request.interval_ms * US_PER_MS
            job.order = self._next_queue_sequence_number()
            run.queue.waiting.append(job)
        else:
            note_pre_demote_notification(run.queue, request)
            self._report_result(job, outcome, run.began_s, exec_ms, run.queue_ms)
            self._drop_queue_if_empty(run.queue)

    def _report_result_if_changed(
        self, job: QueuedOperation, outcome: Outcome, began_s: int, exec_ms: int = 0, queue_ms: int = 0
    ) -> None:
        if should_report_result(job, outcome):
            self._report_result(job, outcome, began_s, exec_ms, queue_ms)

    def _report_cancelled(self, job: QueuedOperation) -> None:
        """Report that an operation was cancelled, unless it is a recurring one that has already reported a result."""
        if job.last_reported is None:
            self._report_result(job, Outcome(OpStatus.CANCELLED, Rc.OK), self._wall_s)

    def _refuse_job_over_limit(self, job: QueuedOperation, reason: str) -> None:
        what = f"{job.request.key} is refused"
        self._log(error("executor.full", what, reason, "wait for the operations in progress", job.request.resource))
        self._report_result(job, Outcome(OpStatus.ERROR, Rc.UNKNOWN_ERROR, reason), self._wall_s)

    def _report_result(self, job: QueuedOperation, outcome: Outcome, began_s: int, exec_ms: int = 0, queue_ms: int = 0) -> None:
        changed_s = last_rc_change_s(job, began_s, self._wall_s)
        job.last_reported = (outcome.status, outcome.rc)
        job.last_reported_claim = claim_in(outcome)
        job.changed_s = changed_s
        how = (outcome.status, outcome.rc, outcome.reason)
        times = (began_s, changed_s, exec_ms, queue_ms)
        metadata = self._agents.metadata_for(job.request)
        self._out.append(Result(job.request, job.call_id, *how, *times, metadata, outcome.reason_codes))

    def _log(self, report: Report) -> None:
        self._out.append(LogReport(report))

    # ---- numbers and time -------------------------------------------------------------------------------------------

    def _allocate_call_id(self) -> int:
        self._next_call_id += 1
        return self._next_call_id - 1

    def _next_queue_sequence_number(self) -> int:
        self._next_order += 1
        return self._next_order - 1

    def _set_timer(self) -> None:
        """Set the timer to the earliest deadline or due time, or to the current time if that has passed."""
        nearest = self._agenda.next_wakeup_us
        if nearest is not None and nearest != self._armed_us:
            self._armed_us = nearest
            self._out.append(SetTimer(max(nearest, self._now_us), Timer.EXECUTOR))

    def check(self) -> None:
        """Assert the invariants, in time linear in the number of open operations."""
        active = [queue.active for queue in self._queues.values() if queue.active is not None]
        assert len(active) == len(self._runs), "a run without its resource"
        for run in active:
            assert self._runs.get(run.run) is run, f"run {run.run} is not found by its number"
            assert (run.job is not None) == (run.state is RunState.RUNNING), f"run {run.run} owes an answer, or does not"
            assert run.kind is not ExecutionMethod.NATIVE or run.job is not None, f"native run {run.run} lives after its answer"
        for name, queue in self._queues.items():
            assert name == queue.resource, f"{name} has the queue of {queue.resource}"
            queue.check(QUEUED_OPERATIONS_PER_RESOURCE_MAX + 1)
        repeated = sum(
            1 for r in active if r.job is not None and r.kind is not ExecutionMethod.NATIVE and r.job.request.interval_ms > 0
        )
        assert repeated <= self._parallel_max, f"{repeated} repeated operations run at once"
        assert len(self._queues) <= RESOURCES_MAX, "too many resources"
        self._agenda.check(self._now_us, self._queues)
