"""The executor's per-resource queues, and the rules for when an operation runs, recurs or is reported."""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from dataclasses import field, replace
from enum import Enum, auto

from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import ReasonCode
from standfast.base.ids import US_PER_MS
from standfast.base.operations import AgentClass, AgentExited, NoExitCodeReason, OperationRequest, OpStatus, Rc, RunId, RunOwner
from standfast.base.runnable_definitions import is_full_path
from standfast.executor.exit_status import Outcome


class RunState(Enum):
    """The state of one execution of an operation, from its start until its last process exits.

    In every state but RUNNING, no result remains to be reported.
    """

    RUNNING = auto()
    LEFT = auto()  # A previous manager process left this operation running, and its result is not needed.
    TERMINATING = auto()  # SIGTERM was sent.
    KILLED = auto()  # SIGKILL was sent.


class RunStateEvent(Enum):
    """The events that change the state of a running operation."""

    EXITED = auto()
    DEADLINE = auto()
    WITHDRAWN = auto()  # The operation was cancelled.


class ExecutionMethod(Enum):
    """How an operation is executed: as an agent process, as a systemd job, or by an agent that is built into Standfast."""

    AGENT = auto()
    UNIT = auto()
    NATIVE = auto()


@dataclass(slots=True, eq=False)
class QueuedOperation:
    """A resource operation that is queued or running, also called a job. A recurring job exists until it is cancelled.

    `last_reported` is the job's last reported result, and `changed_s` is the wall-clock time of that result in seconds.
    """

    request: OperationRequest
    call_id: int
    order: int
    due_us: int
    last_reported: tuple[OpStatus, int] | None = None
    last_reported_claim: str = ""
    changed_s: int | None = None
    unanswered_us: int | None = None
    """Since when this monitor has been retried for lack of a conclusive result, or None if it is not being retried."""
    is_to_be_demoted: bool = False
    """True if the agent got a pre-demote notification, so that the next monitor may already find the resource demoted."""

    @property
    def sort_key(self) -> tuple[int, int]:
        """Return the sort key that orders jobs by due time, then by arrival."""
        return self.due_us, self.order

    def will_answer(self, request: OperationRequest) -> bool:
        """Return True if this job has no result yet, and `request` asks for the same operation.

        Each plan requests a recurring operation again until it has a result. If each request began it anew, a slow monitor
        would never end. Pacemaker's executor merges such requests too (merge_recurring_duplicate).
        """
        same = replace(request, transition_key=self.request.transition_key, meta=self.request.meta)
        return self.last_reported is None and same == self.request


@dataclass(slots=True, eq=False)
class JobExecution:
    """One execution of a queued operation (a job).

    After the result has been reported, `job` is None and this object only waits for the operation's processes to exit.
    """

    run: int
    queue: OperationQueue
    job: QueuedOperation | None
    kind: ExecutionMethod
    deadline_us: int
    began_us: int
    began_s: int
    queue_ms: int
    key: str
    state: RunState = RunState.RUNNING
    answered_us: int = 0
    is_reported_unkillable: bool = False
    has_grace: bool = False
    spares_children: bool = False
    has_queried_systemd: bool = False
    """True if this monitor of a systemd unit has timed out, and the executor is finding out whether systemd itself hangs."""
    exited: AgentExited | None = None
    outcome: Outcome | None = None
    """The result of the finished operation, while the executor fetches the agent's meta-data to report with it.

    `asked_us` is when that meta-data query began.
    """
    asked_us: int = 0

    @property
    def id(self) -> RunId:
        """The id of the current process or systemd job. Built-in agents use the plain number `run`, as keeper.sock does."""
        return RunId(RunOwner.EXECUTOR, self.run)

    @property
    def pending_job(self) -> QueuedOperation:
        """Return the operation that is being executed. Use this only before the operation's result has been reported."""
        assert self.job is not None, self
        return self.job

    def lacks_init_script(self, event: AgentExited) -> bool:
        """Return True if a resource of class `service` has no init script, and must therefore be run as a systemd unit."""
        agent = self.pending_job.request.agent
        may_be_unit = agent.standard is AgentClass.SERVICE and not is_full_path(agent.type)
        is_missing = event.rc is None and event.fault in (NoExitCodeReason.MISSING, NoExitCodeReason.NO_INTERPRETER)
        return may_be_unit and self.kind is ExecutionMethod.AGENT and is_missing


@dataclass(slots=True, eq=False)
class OperationQueue:
    """The running operation and the queued operations of one resource."""

    resource: str
    waiting: list[QueuedOperation] = field(default_factory=list)
    active: JobExecution | None = None

    def jobs(self) -> Iterator[QueuedOperation]:
        """Yield the running job, then the queued jobs."""
        if self.active is not None and self.active.job is not None:
            yield self.active.job
        yield from self.waiting

    def hand_over(self, earlier: QueuedOperation, job: QueuedOperation) -> None:
        """Replace the job `earlier` with `job`, which inherits its due time, and its process if it is running."""
        job.due_us = earlier.due_us
        job.unanswered_us = earlier.unanswered_us
        if self.active is not None and self.active.job is earlier:
            self.active.job = job
        else:
            self.waiting[self.waiting.index(earlier)] = job

    def is_ready(self, now_us: int) -> bool:
        return self.active is None and any(job.due_us <= now_us for job in self.waiting)

    def check(self, limit: int) -> None:
        """Assert that the queue is neither empty nor over the limit, and has no duplicate recurring operation."""
        assert self.active is not None or self.waiting, f"{self.resource} has nothing in hand"
        assert len(self.waiting) <= limit, f"{self.resource} has too much in hand"
        keys = [(job.request.action, job.request.interval_ms) for job in self.jobs() if job.request.interval_ms]
        assert len(set(keys)) == len(keys), f"{self.resource} repeats an operation twice"


def blocked_job_deadline_us(run: JobExecution, job: QueuedOperation) -> int:
    """Return the time at which the queued `job` times out if it cannot start.

    `job` is blocked by `run`, an earlier operation of the same resource whose processes have not exited yet.
    """
    return max(job.due_us, run.answered_us) + job.request.timeout_ms * US_PER_MS


class QueueWakeupSchedule:
    """Tracks which resources have an operation that can start now, and when each other resource next needs a timer.

    The executor therefore never has to scan all queues. Call `reschedule_resource` after each change to a queue.

    Invariant (`check`): `ready` holds exactly the idle queues with a due job. Every other queue with a future deadline or due
    time has that time in the heap.
    """

    def __init__(self) -> None:
        self.ready: dict[str, OperationQueue] = {}
        self._next_us: dict[str, int] = {}
        self._heap: list[tuple[int, str]] = []

    def reschedule_resource(self, now_us: int, resource: str, queue: OperationQueue | None) -> None:
        """Update the schedule after the resource's queue has changed. `queue` is None if the resource has no operations left."""
        if queue is not None and queue.is_ready(now_us):
            self.ready[resource] = queue
        else:
            self.ready.pop(resource, None)
        nearest = None if queue is None else _next_wakeup_us(now_us, queue)
        if nearest is None:
            self._next_us.pop(resource, None)
        elif self._next_us.get(resource) != nearest:
            self._next_us[resource] = nearest
            heapq.heappush(self._heap, (nearest, resource))

    def take_due_resources(self, now_us: int) -> list[str]:
        """Remove and return the resources whose scheduled time has come. The caller must call `reschedule_resource` for each."""
        due = []
        while (nearest := self.next_wakeup_us) is not None and nearest <= now_us:
            _, resource = heapq.heappop(self._heap)
            del self._next_us[resource]
            due.append(resource)
        return due

    @property
    def next_wakeup_us(self) -> int | None:
        """Return the earliest deadline or due time of any queue, or None."""
        while self._heap and self._next_us.get(self._heap[0][1]) != self._heap[0][0]:
            heapq.heappop(self._heap)
        if self._heap:
            return self._heap[0][0]
        return None

    def check(self, now_us: int, queues: dict[str, OperationQueue]) -> None:
        """Assert the invariant, in time linear in the number of open operations."""
        for resource, queue in queues.items():
            assert queue.is_ready(now_us) == (resource in self.ready), f"{resource} is ready, or is not"
            assert self._next_us.get(resource) == _next_wakeup_us(now_us, queue), f"{resource} is looked at in time"
        assert set(self.ready) | set(self._next_us) <= set(queues), "a resource with nothing in hand"


def _next_wakeup_us(now_us: int, queue: OperationQueue) -> int | None:
    """Return the first deadline or due time at which the queue needs a timer, or None if it needs none."""
    run = queue.active
    if run is None:
        # A job that is already due needs no timer: it waits only for another resource's operation to end and make room.
        times_us = [job.due_us for job in queue.waiting if job.due_us > now_us]
        return min(times_us) if times_us else None
    if run.job is None and run.state is not RunState.LEFT:
        return min([run.deadline_us, *(blocked_job_deadline_us(run, job) for job in queue.waiting)])
    return run.deadline_us


PRE_DEMOTE_NOTIFY_META = {("notify_type", "pre"), ("notify_operation", "demote")}


def claim_in(outcome: Outcome) -> str:
    """Return the reason that names another host which claims the failover IP too, or "" if `outcome` names none."""
    return outcome.reason if ReasonCode.ALSO_CLAIMED in outcome.reason_codes else ""


def should_report_result(job: QueuedOperation, outcome: Outcome) -> bool:
    """Return True if this result of a recurring operation is its first, or differs from the last one reported.

    There are two exceptions:
    - An agent may demote its service as soon as it gets a pre-demote notification. The first "unpromoted" result after such a
      notification is therefore not reported, but a second one is.
    - A successful monitor of a failover IP is reported again if another host has started or stopped claiming that IP, or if that
      host turns out to be a node of this cluster.
    """
    is_demoted_early = job.is_to_be_demoted and (outcome.status, outcome.rc) == (OpStatus.DONE, Rc.OK)
    job.is_to_be_demoted = False
    is_claim_new = claim_in(outcome) != job.last_reported_claim
    return (job.last_reported != (outcome.status, outcome.rc) or is_claim_new) and not is_demoted_early


def note_pre_demote_notification(queue: OperationQueue, request: OperationRequest) -> None:
    """If `request` is a pre-demote notification, tell the jobs in `queue` to expect the resource to be unpromoted.

    MariaDB's agent makes its server read-only as soon as it gets that notification. The next monitor must not report that
    early demotion as a failure.
    """
    if request.action == "notify" and set(request.meta) >= PRE_DEMOTE_NOTIFY_META:
        for job in queue.jobs():
            job.is_to_be_demoted = job.last_reported == (OpStatus.DONE, Rc.RUNNING_PROMOTED)


def last_rc_change_s(job: QueuedOperation, began_s: int, now_s: int) -> int:
    """Return the timestamp for the `last-rc-change` attribute of an operation's entry in the CIB.

    It is the start time of a one-shot operation (pcmk__create_history_xml), or the current time for a recurring one.
    """
    changed_s = now_s if job.request.interval_ms else began_s
    if job.last_reported is None or job.changed_s is None:
        return changed_s
    # Give each new result of a recurring monitor a later timestamp than the previous one.
    # Results with the same call-id are ordered only by this timestamp (Pacemaker's pe__is_newer_op).
    # Otherwise a failure in the same second as the last success would look older, and would trigger no recovery.
    return max(changed_s, job.changed_s + 1)
