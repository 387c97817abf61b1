"""The executor's own inputs and outputs. Those that it shares with other parts are in base/operations.py."""

from __future__ import annotations

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.operations import (
    Agent,
    AgentClass,
    AgentExited,
    EndAgent,
    EndNative,
    NativeChanged,
    NativeDone,
    OpStatus,
    Request,
    RunAgent,
    RunNative,
)
from standfast.base.report import Tell
from standfast.executor.agent_metadata import AgentMetadata

OUTPUT_BYTES_MAX = 64 * 1024
"""What is kept of an agent's stdout and of its stderr, each; the rest is counted and thrown away, never buffered."""


@dataclass(frozen=True, slots=True)
class Result:
    """How a request ended. Times of day are wall clock seconds; durations are milliseconds. `reason` is the agent's
    `ocf-exit-reason:` line or our own text; it is always decoded text, one line, at most 1 KiB."""

    request: Request
    call_id: int
    status: OpStatus
    rc: int
    reason: str
    last_run_s: int
    last_rc_change_s: int
    exec_ms: int
    queue_ms: int
    metadata: AgentMetadata | None = None
    """What the agent says of itself, where it was asked."""


@dataclass(frozen=True, slots=True)
class LeftOperation:
    """An operation of `resource` that an earlier manager began is still under way, as process (and session) `pid`. Nobody waits
    for its answer, but nothing else may be done with the resource before it has ended; it may take until `deadline_us`."""

    resource: str
    pid: int
    deadline_us: int


@dataclass(frozen=True, slots=True)
class CancelRecurring:
    """Stop repeating `RSC_ACTION_INTERVALMS`; answered by a Result with status CANCELLED (also when there was none)."""

    resource: str
    action: str
    interval_ms: int
    transition_key: str

    def as_request(self) -> Request:
        """What the Result is about if there was no such operation."""
        nobody = Agent(AgentClass.OCF, "", "")
        return Request(self.resource, nobody, self.action, self.interval_ms, 0, (), (), self.transition_key)


@dataclass(frozen=True, slots=True)
class LimitActions:
    """The cluster's options `node-action-limit` (0: none) and `load-threshold` (percent)."""

    node_action_limit: int
    load_threshold: float


ExecutorInput = LeftOperation | Request | CancelRecurring | AgentExited | NativeDone | NativeChanged | LimitActions | TimerFired


@dataclass(frozen=True, slots=True)
class WatchProcess:
    """Report by AgentExited when the process `pid`, which an earlier manager started, has ended."""

    run: int
    pid: int


@dataclass(frozen=True, slots=True)
class RunUnit:
    """A systemd job over D-Bus: `verb` is start | stop | restart | status; answered by AgentExited with an OCF/LSB-like rc."""

    run: int
    unit: str
    verb: str


@dataclass(frozen=True, slots=True)
class StartsWaited:
    """These could begin now, and have waited: they are to be ordered again, if they are wanted still (executor.py)."""

    requests: tuple[Request, ...]


ExecutorEffect = RunAgent | WatchProcess | RunUnit | EndAgent | RunNative | EndNative | Result | StartsWaited | SetTimer | Tell
