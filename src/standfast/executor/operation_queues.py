"""The executor's open work: jobs, the queue of each resource, runs, and which of them needs attention next."""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from dataclasses import field
from enum import Enum, auto

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS
from standfast.base.operations import AgentClass, AgentExited, OpStatus, ProcessFault, Request
from standfast.executor.exit_status import Outcome


class RunState(Enum):
    """A run from its start to the end of its last process. Only RUNNING still owes an answer."""

    RUNNING = auto()
    LEFT = auto()  # begun by an earlier manager: nobody waits for its answer
    TERMINATING = auto()  # TERM was sent
    KILLED = auto()  # KILL was sent


class RunInput(Enum):
    """What can happen to a run."""

    EXITED = auto()
    DEADLINE = auto()
    WITHDRAWN = auto()  # nobody wants the answer any more


class RunKind(Enum):
    """What runs: a process, a systemd unit's job, or a native agent."""

    AGENT = auto()
    UNIT = auto()
    NATIVE = auto()


@dataclass(slots=True, eq=False)
class Job:
    """A request, waiting or running. A repeated one stays until it is cancelled; `told` is the result last reported,
    with `changed_s` (wall seconds) as its time."""

    request: Request
    call_id: int
    order: int
    due_us: int
    told: tuple[OpStatus, int] | None = None
    told_reason: str = ""
    changed_s: int | None = None
    unanswered_us: int | None = None
    """Since when the question has had no answer (operation_turns.py)."""
    is_to_be_demoted: bool = False
    """The agent was told that its resource will be demoted: the next result may say that it is."""

    @property
    def turn(self) -> tuple[int, int]:
        """Sorts jobs into the order in which they run."""
        return self.due_us, self.order


@dataclass(slots=True, eq=False)
class Run:
    """One execution. `job` is None once its answer was given: then only its processes are waited for."""

    run: int
    queue: OperationQueue
    job: Job | None
    kind: RunKind
    deadline_us: int
    began_us: int
    began_s: int
    queue_ms: int
    key: str
    state: RunState = RunState.RUNNING
    answered_us: int = 0
    is_told_stuck: bool = False
    has_grace: bool = False
    is_last_word: bool = False
    """Its time is over, and systemd's connection was asked what it knows."""
    exited: AgentExited | None = None
    outcome: Outcome | None = None
    """That of the operation, while the agent is asked for its meta-data (since `asked_us`)."""
    asked_us: int = 0

    @property
    def owed(self) -> Job:
        """The job of a run that still owes its answer."""
        assert self.job is not None, self
        return self.job

    def lacks_script(self, event: AgentExited) -> bool:
        """Whether this is class `service` and there is no init script of that name: then it is a systemd unit."""
        is_service = self.job is not None and self.job.request.agent.standard is AgentClass.SERVICE
        return is_service and self.kind is RunKind.AGENT and event.rc is None and event.fault is ProcessFault.MISSING


@dataclass(slots=True, eq=False)
class OperationQueue:
    """The open operations of one resource."""

    resource: str
    waiting: list[Job] = field(default_factory=list)
    active: Run | None = None

    def jobs(self) -> Iterator[Job]:
        """All of them, the running one first."""
        if self.active is not None and self.active.job is not None:
            yield self.active.job
        yield from self.waiting

    def is_ready(self, now_us: int) -> bool:
        return self.active is None and any(job.due_us <= now_us for job in self.waiting)

    def check(self, limit: int) -> None:
        """Assert that there is something, not too much, and nothing that repeats twice."""
        assert self.active is not None or self.waiting, f"{self.resource} has nothing in hand"
        assert len(self.waiting) <= limit, f"{self.resource} has too much in hand"
        keys = [(job.request.action, job.request.interval_ms) for job in self.jobs() if job.request.interval_ms]
        assert len(set(keys)) == len(keys), f"{self.resource} repeats an operation twice"


def waits_until_us(run: Run, job: Job) -> int:
    """How long a job waits behind processes that cannot be ended."""
    return max(job.due_us, run.answered_us) + job.request.timeout_ms * US_PER_MS


class Agenda:
    """The resources that have a job due, and when each of the others has. Of a thousand monitored resources, only the one that
    has something to do is looked at.

    Invariant (`check`), if each queue that an input changed was reviewed afterwards: `ready` holds exactly the queues that are
    free and have a job that is due. Every other queue with something to come has its next time in the heap.
    """

    def __init__(self) -> None:
        self.ready: dict[str, OperationQueue] = {}
        self._next_us: dict[str, int] = {}
        self._heap: list[tuple[int, str]] = []

    def review(self, now_us: int, resource: str, queue: OperationQueue | None) -> None:
        """The queue of this resource was changed; None: it has no open operations any more."""
        if queue is not None and queue.is_ready(now_us):
            self.ready[resource] = queue
        else:
            self.ready.pop(resource, None)
        nearest = min(_moments(now_us, queue), default=None) if queue is not None else None
        if nearest is None:
            self._next_us.pop(resource, None)
        elif self._next_us.get(resource) != nearest:
            self._next_us[resource] = nearest
            heapq.heappush(self._heap, (nearest, resource))

    def take_due(self, now_us: int) -> list[str]:
        """The resources whose time has come; each is to be reviewed."""
        due = []
        while (nearest := self.nearest_us) is not None and nearest <= now_us:
            _, resource = heapq.heappop(self._heap)
            del self._next_us[resource]
            due.append(resource)
        return due

    @property
    def nearest_us(self) -> int | None:
        """The next moment at which something has to be done without another input."""
        while self._heap and self._next_us.get(self._heap[0][1]) != self._heap[0][0]:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def check(self, now_us: int, queues: dict[str, OperationQueue]) -> None:
        """The cost is linear in the open operations."""
        for resource, queue in queues.items():
            assert queue.is_ready(now_us) == (resource in self.ready), f"{resource} is ready, or is not"
            nearest = min(_moments(now_us, queue), default=None)
            assert self._next_us.get(resource) == nearest, f"{resource} is looked at in time"
        assert set(self.ready) | set(self._next_us) <= set(queues), "a resource with nothing in hand"


def _moments(now_us: int, queue: OperationQueue) -> Iterator[int]:
    """When something has to be done for a queue without another input."""
    run = queue.active
    if run is None:
        # What is due already waits for a free slot, which comes with another run's end.
        yield from (job.due_us for job in queue.waiting if job.due_us > now_us)
        return
    yield run.deadline_us
    if run.job is None and run.state is not RunState.LEFT:
        yield from (waits_until_us(run, job) for job in queue.waiting)
