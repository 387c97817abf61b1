"""A question that nobody answered says nothing about its resource: it is asked again, and nothing is told.

During an upgrade systemd reloads or starts itself anew, the bus restarts, an agent's interpreter is being replaced. Pacemaker
records a probe without an answer as a failure of what may be active there. Where the resource is well on another node, it is then
stopped on both, and started again.

| question | counts as unanswered | is asked again |
|---|---|---|
| any | its agent could not be run, or was killed by somebody else; nobody could be asked | for PATIENCE_MS |
| a probe | it was not done in time | for PATIENCE_MS |
| a repeated monitor of a unit | systemd does not answer | until it does: that is systemd's fault, not the unit's |

An agent that asks its service again and again in vain, in a repeated monitor, has found a service that hangs. So has systemd when
it answers that a unit is still between two states.

A cluster repeats the monitors of a remote host itself. The daemon there can't tell them from probes, and reports both when their
time is over.

Owns: what counts as unanswered, and until when it is asked again. Does not own: time limits, the queue (executor.py), what
becomes of a probe that stays without an answer (controller/node_orders.py).
"""

from __future__ import annotations

from standfast.base.ids import US_PER_MS
from standfast.base.operations import AgentClass, AgentExited, Fault, OpStatus
from standfast.executor.exit_status import Outcome
from standfast.executor.operation_queues import Job, Kind, Run

QUESTIONS = frozenset({"monitor", "status"})

AGAIN_MS = 1_000
PATIENCE_MS = 40_000
"""Less than `cluster-delay`: for so long the coordinator waits for an answer beyond the operation's own timeout."""

_COULD_NOT_RUN = (126, 127)
"""What a shell returns for a command that it can't run (POSIX.1-2017, XCU 2.8.2), and ld.so where a library does not fit."""


def next_try_us(now_us: int, run: Run, job: Job, outcome: Outcome) -> int | None:
    """When to ask again; None where `outcome` is to be told. `job` remembers since when it has had no answer."""
    if not _is_unanswered(run, job, outcome):
        job.unanswered_us = None
        return None
    if job.unanswered_us is None:
        job.unanswered_us = run.began_us
    again_us = now_us + AGAIN_MS * US_PER_MS
    is_endless = run.kind is Kind.UNIT and job.request.interval_ms > 0
    return again_us if is_endless or again_us <= job.unanswered_us + PATIENCE_MS * US_PER_MS else None


def _is_unanswered(run: Run, job: Job, outcome: Outcome) -> bool:
    request = job.request
    if request.action not in QUESTIONS or request.agent.standard is AgentClass.STONITH or run.outcome is not None:
        return False
    if run.exited is None:
        is_ordered_by_plan = ":" in request.transition_key
        return outcome.status is OpStatus.TIMEOUT and not request.interval_ms and is_ordered_by_plan
    return _could_not_ask(run.exited, is_repeated=request.interval_ms > 0)


def _could_not_ask(exited: AgentExited, *, is_repeated: bool) -> bool:
    """A probe may find that the agent is not installed. A monitor has found it there before."""
    if exited.rc is None:
        return exited.fault in (Fault.OTHER, Fault.UNANSWERED) or (exited.fault is Fault.MISSING and is_repeated)
    return exited.rc < 0 or exited.rc in _COULD_NOT_RUN
