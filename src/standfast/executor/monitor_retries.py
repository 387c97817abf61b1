"""Decides when an unanswered probe or monitor is retried.

A monitor that gets no answer says nothing about its resource. That happens during upgrades, when systemd or D-Bus restarts or
an agent's interpreter is being replaced. Pacemaker records an unanswered probe as a failure, so it restarts a resource that is
healthy on another node. Standfast retries the monitor instead, and reports nothing meanwhile:

| monitor | counts as unanswered if | is retried |
|---|---|---|
| any | its agent could not be run or reached, or another process killed it | for MONITOR_RETRY_WINDOW_MS |
| a probe | it timed out | for MONITOR_RETRY_WINDOW_MS |
| recurring, of a unit | systemd does not answer | indefinitely, because the unit is not at fault |

A recurring monitor that times out has found a hanging service. The same holds if a systemd unit is stuck between two states.
The daemon on a remote host cannot distinguish probes from monitors that the cluster repeats, so it reports the timeouts of
both. controller/node/node_commands.py handles a probe that is never answered.
"""

from __future__ import annotations

from standfast.base.ids import US_PER_MS
from standfast.base.operations import AgentClass, AgentExited, NoExitCodeReason, OpStatus
from standfast.executor.exit_status import Outcome
from standfast.executor.operation_queues import ExecutionMethod, JobExecution, QueuedOperation

MONITOR_ACTIONS = frozenset({"monitor", "status"})

MONITOR_RETRY_INTERVAL_MS = 1_000
MONITOR_RETRY_WINDOW_MS = 40_000
"""How long a monitor that gives no conclusive result is retried.

This must be less than `cluster-delay`, which is how long the coordinator (DC) waits beyond an operation's timeout.
"""

_CANNOT_EXECUTE_EXIT_CODES = (126, 127)
"""The exit codes of a shell that cannot run a command (POSIX.1-2017, XCU 2.8.2), and of ld.so for an incompatible library."""


def monitor_retry_time_us(now_us: int, run: JobExecution, job: QueuedOperation, outcome: Outcome) -> int | None:
    """Return when to retry a monitor that gave no conclusive result, or None if `outcome` must be reported.

    Also update `job.unanswered_us`, the time since which the monitor has been inconclusive.
    """
    if not _is_monitor_inconclusive(run, job, outcome):
        job.unanswered_us = None
        return None
    if job.unanswered_us is None:
        job.unanswered_us = run.began_us
    again_us = now_us + MONITOR_RETRY_INTERVAL_MS * US_PER_MS
    is_endless = run.kind is ExecutionMethod.UNIT and job.request.interval_ms > 0
    if is_endless or again_us <= job.unanswered_us + MONITOR_RETRY_WINDOW_MS * US_PER_MS:
        return again_us
    return None


def _is_monitor_inconclusive(run: JobExecution, job: QueuedOperation, outcome: Outcome) -> bool:
    request = job.request
    if request.action not in MONITOR_ACTIONS or request.agent.standard is AgentClass.STONITH or run.outcome is not None:
        return False
    if run.exited is None:
        is_ordered_by_plan = ":" in request.transition_key
        return outcome.status is OpStatus.TIMEOUT and not request.interval_ms and is_ordered_by_plan
    return _could_not_run_agent(run.exited, is_repeated=request.interval_ms > 0)


def _could_not_run_agent(exited: AgentExited, *, is_repeated: bool) -> bool:
    """Return True if a monitor's agent could not be run or was killed, so that the result says nothing about the resource.

    `is_repeated` is True for a recurring monitor and False for a probe. A missing agent counts only for a recurring monitor,
    whose agent was there before. For a probe, "not installed" is a valid result.
    """
    if exited.rc is None:
        if exited.fault in (NoExitCodeReason.MISSING, NoExitCodeReason.NO_INTERPRETER):
            return is_repeated
        return exited.fault in (NoExitCodeReason.OTHER, NoExitCodeReason.UNANSWERED)
    return exited.rc < 0 or exited.rc in _CANNOT_EXECUTE_EXIT_CODES
