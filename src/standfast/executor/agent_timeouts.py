"""Decides what happens when an agent exceeds its timeout.

An agent that exceeds its operation's `timeout` has failed. Its process group gets SIGTERM first. After a grace period
(SIGTERM_GRACE_MS) it gets SIGKILL, which is repeated at intervals (SIGKILL_REPEAT_INTERVAL_MS). The resource's next
operation waits until the group is gone, because a running agent could undo that operation's work. The scheduler decides how
to recover from a failure.
"""

from __future__ import annotations

from standfast.base import exit_reasons
from standfast.base.agent_names import REMOTE_CONNECTION_AGENT
from standfast.base.ids import US_PER_MS
from standfast.base.operations import OperationRequest, OpStatus, Rc
from standfast.base.report import Report, error
from standfast.executor.exit_status import Outcome


def outcome_of_timeout(request: OperationRequest) -> Outcome:
    """Return the outcome of an operation that timed out."""
    timeout = format_interval(request.timeout_ms)
    if request.agent.parts == REMOTE_CONNECTION_AGENT:
        reason = exit_reasons.remote_timeout_reason(timeout)
    else:
        reason = f"Resource agent did not complete within {timeout}"
    return Outcome(OpStatus.TIMEOUT, Rc.UNKNOWN_ERROR, reason)


def spares_children(request: OperationRequest) -> bool:
    """Return True if the processes that the agent has started must outlive its timeout.

    With on-fail=block, the cluster leaves a failed resource as it is, such as a database that is still recovering or writing its
    last checkpoint. Pacemaker does the same (SVC_ACTION_LEAVE_GROUP).
    """
    return dict(request.meta).get("on_fail", "").lower() == "block"


def format_interval(ms: int) -> str:
    """Format a duration as Pacemaker does: 20000 -> "20s", 90000 -> "1m30s", 1500 -> "1.5s", 250 -> "250ms"."""
    if ms < 1000:
        return f"{ms}ms"
    parts = []
    seconds, rest_ms = divmod(ms, 1000)
    for size, letter in ((86_400, "d"), (3_600, "h"), (60, "m")):
        if seconds >= size:
            parts.append(f"{seconds // size}{letter}")
            seconds %= size
    if rest_ms:
        parts.append(f"{seconds}.{rest_ms:03}".rstrip("0") + "s")
    elif seconds:
        parts.append(f"{seconds}s")
    return "".join(parts)


SIGTERM_GRACE_MS = 1_000
"""How long a process group has to exit after SIGTERM before it gets SIGKILL."""

SIGKILL_REPEAT_INTERVAL_MS = 10_000
"""The interval for repeating SIGKILL, which a process in uninterruptible sleep survives."""

EXECUTOR_STALL_THRESHOLD_MS = 1_000
"""How late the executor's timer may fire before the executor counts as having stalled.

An operation that was running during such a stall gets this much extra time, once.
"""


def next_kill_time_us(now_us: int, *, is_killed: bool) -> int:
    """Return the time of the next SIGKILL for a process group that has just been signalled, in case it does not exit.

    `is_killed` is True if that signal was SIGKILL, and False if it was SIGTERM.
    """
    return now_us + (SIGKILL_REPEAT_INTERVAL_MS if is_killed else SIGTERM_GRACE_MS) * US_PER_MS


def unkillable_process_report(operation: str, resource: str) -> Report:
    """Return the error report for an operation whose processes survive SIGKILL."""
    return error(
        "executor.stuck",
        f"the processes of {operation} cannot be killed",
        "they survived SIGKILL, usually because they are waiting for a disk or a file system that does not answer",
        f"nothing else can be done with {resource} on this node until they are gone",
        resource,
    )
