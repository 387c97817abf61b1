"""The executor's inputs and effects. Those that other components also use are in base/operations.py."""

from __future__ import annotations

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.exit_reasons import ReasonCode
from standfast.base.operations import (
    Agent,
    AgentClass,
    AgentExited,
    CancelNativeOperation,
    FilesAwaited,
    KillAgent,
    NativeOperationDone,
    NativeResourceStateChanged,
    OperationRequest,
    OpStatus,
    RunAgent,
    RunId,
    RunNativeOperation,
    SecretsAwaited,
)
from standfast.base.report import LogReport
from standfast.executor.agent_metadata import AgentMetadata

AGENT_OUTPUT_BYTES_MAX = 64 * 1024
"""At most this many bytes are kept from each of an agent's stdout and stderr. The rest is counted and discarded."""


@dataclass(frozen=True, slots=True)
class Result:
    """The result of a requested operation. Timestamps are wall-clock seconds, and durations are milliseconds.

    `reason` is the agent's `ocf-exit-reason:` line or Standfast's own message. It is a single line of at most 1024 characters.
    """

    request: OperationRequest
    call_id: int
    status: OpStatus
    rc: int
    reason: str
    last_run_s: int
    last_rc_change_s: int
    exec_ms: int
    queue_ms: int
    metadata: AgentMetadata | None = None
    """The agent's meta-data, if the executor has fetched it."""
    reason_codes: tuple[ReasonCode, ...] = ()
    """The conditions that `reason` reports about a built-in failover IP. The words of other agents decide nothing."""


@dataclass(frozen=True, slots=True)
class InheritedOperation:
    """An operation that a previous manager process started and that is still running.

    `pid` is the id of the agent's process and session. The result is not needed, but the resource's other operations must wait
    until the process exits. The process is terminated at `deadline_us`. Releases before 0.9.0 have not noted the `action`.
    """

    resource: str
    pid: int
    deadline_us: int
    action: str = ""


@dataclass(frozen=True, slots=True)
class CancelRecurring:
    """Cancel a recurring operation. The reply is a Result with status CANCELLED, even if no such operation exists."""

    resource: str
    action: str
    interval_ms: int
    transition_key: str

    def as_request(self) -> OperationRequest:
        """Return a placeholder request that names the operation to cancel.

        Every result must contain a request, even if the operation to cancel does not exist.
        """
        nobody = Agent(AgentClass.OCF, "", "")
        return OperationRequest(self.resource, nobody, self.action, self.interval_ms, 0, (), (), self.transition_key)


@dataclass(frozen=True, slots=True)
class AbortOperation:
    """Kill the agent that runs for `resource`, because it waits for something that will not come.

    A recurring operation reports nothing, and runs again after its interval. Any other operation fails with `reason`.
    With `is_promoted`, a probe fails in the promoted role, so that a demotion and the stops of its dependents precede its stop.
    """

    resource: str
    reason: str
    is_promoted: bool = False


@dataclass(frozen=True, slots=True)
class ResourcesLeftRunning:
    """The resources that the previous manager of this node may have left running."""

    resources: frozenset[str]


@dataclass(frozen=True, slots=True)
class SetActionLimits:
    """Set the cluster options `node-action-limit` (0 for no limit) and `load-threshold` (in percent)."""

    node_action_limit: int
    load_threshold: float


@dataclass(frozen=True, slots=True)
class PostponeFenceMonitors:
    """Repeat no monitor of a fence device for this long, because a readiness test needs the device's session. 0 ends the wait."""

    duration_ms: int


@dataclass(frozen=True, slots=True)
class FenceDeviceReleased:
    """A fencing job has ended on this node, so a start or monitor that waits for its device may run."""


@dataclass(frozen=True, slots=True)
class UnitEnded:
    """systemd has said that the unit of `resource` has ended, and nobody has started it again."""

    resource: str


ExecutorInput = (
    InheritedOperation
    | OperationRequest
    | CancelRecurring
    | AbortOperation
    | AgentExited
    | NativeOperationDone
    | NativeResourceStateChanged
    | UnitEnded
    | ResourcesLeftRunning
    | SetActionLimits
    | PostponeFenceMonitors
    | FenceDeviceReleased
    | FilesAwaited
    | SecretsAwaited
    | TimerFired
)


@dataclass(frozen=True, slots=True)
class WatchInheritedProcess:
    """Asks the runtime to report AgentExited when the agent process `pid` exits. A previous manager started that process."""

    run: RunId
    pid: int


@dataclass(frozen=True, slots=True)
class RunSystemdJob:
    """Asks the runtime to run a systemd job over D-Bus. `verb` is start, stop, restart or status.

    The runtime reports the result as AgentExited, with an OCF-like exit code. The executor enforces `timeout_ms`, which only
    tells the stop of a timer how long it may wait for the timer's job.
    """

    run: RunId
    unit: str
    verb: str
    resource: str
    timeout_ms: int = 0


@dataclass(frozen=True, slots=True)
class DelayedStartsDropped:
    """Reports resource starts that waited in the executor's queue and were dropped, because they may be outdated by now.

    The cluster must request them again if it still wants them.
    """

    requests: tuple[OperationRequest, ...]


ExecutorEffect = (
    RunAgent
    | WatchInheritedProcess
    | RunSystemdJob
    | KillAgent
    | RunNativeOperation
    | CancelNativeOperation
    | Result
    | DelayedStartsDropped
    | SetTimer
    | LogReport
)
