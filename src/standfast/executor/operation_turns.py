"""When an operation gets its turn: within the node's limit, again after its interval, or again because nobody answered.

An unanswered monitor says nothing about its resource. During an upgrade systemd restarts, the bus restarts, or an agent's
interpreter is being replaced. Pacemaker records an unanswered probe as a failure, so a resource that is well on another node is
stopped on both and started again. Here the question is repeated, and nothing is reported meanwhile:

| question | counts as unanswered if | is asked again |
|---|---|---|
| any | its agent could not be run, or was killed by somebody else; nobody could be asked | for PATIENCE_MS |
| a probe | it timed out | for PATIENCE_MS |
| a repeated monitor of a unit | systemd does not answer | until it does: that is systemd's fault, not the unit's |

A repeated monitor that times out has found a service that hangs. So has systemd if a unit stays between two states. The daemon of
a remote host can't tell the monitors that a cluster repeats from probes, and reports the timeouts of both. What becomes of a
probe that stays unanswered is in controller/node_orders.py.
"""

from __future__ import annotations

from standfast.base.agent_names import ALSO_CLAIMED
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.operations import AgentClass, AgentExited, OpStatus, ProcessFault, Rc, Request
from standfast.executor.exit_status import Outcome
from standfast.executor.operation_queues import Job, OperationQueue, Run, RunKind

OWN_LIMIT = "PCMK_node_action_limit"
"""The environment variable with this node's own limit, which counts instead of the cluster's."""

JUDGE_US = 30 * US_PER_S
FORGET_US = 2 * JUDGE_US
"""An older load value is ignored: no operation has run since that could have reported a newer one."""

PARTS = ((2.0, 0), (1.6, 4), (1.2, 2))
"""(load as a multiple of the threshold, the part of the limit that is left above it); 0 for a single operation."""

ONE_PROCESSOR = 0.6
"""What counts as a whole processor where there is only one."""


def limit_of(text: str) -> int:
    """What `node-action-limit` or PCMK_node_action_limit says; 0, for no limit of its own, where that is no whole number."""
    number = text.strip()
    return int(number) if number.isascii() and number.isdigit() and len(number) < 7 else 0


@dataclass(slots=True)
class ActionLimit:
    """How many operations this node runs at a time: `node-action-limit`, and fewer while it is busy (`load-threshold`).

    The arithmetic is Pacemaker's (controld_throttle.c): see PARTS. The load is judged only every 30 s, or the limit would
    oscillate with the operations that it lets in. `usual` is twice the processors, or this node's own PCMK_node_action_limit;
    `node_action_limit` is the cluster's, 0 for none. Invariant: at least one operation may run.
    """

    usual: int
    processors: int
    is_own: bool = False
    node_action_limit: int = 0
    load_threshold: float = 80.0
    _part: int = 1
    _judged_us: int | None = None

    def heard_load(self, now_us: int, load: float) -> None:
        """The load of the last minute, as reported at an operation's end."""
        if self._judged_us is None:
            self._judged_us = now_us
        if now_us - self._judged_us < JUDGE_US:
            return
        self._judged_us = now_us
        whole = self.load_threshold / 100 * (self.processors if self.processors > 1 else ONE_PROCESSOR)
        self._part = next((part for times, part in PARTS if whole > 0 and load > times * whole), 1)

    def at(self, now_us: int) -> int:
        """How many may run now."""
        most = self.node_action_limit if self.node_action_limit > 0 and not self.is_own else self.usual
        if self._part == 1 or self._judged_us is None or now_us - self._judged_us > FORGET_US:
            return most
        return max(1, most // self._part) if self._part else 1


ABOUT_TO_DEMOTE = {("notify_type", "pre"), ("notify_operation", "demote")}


def is_news(job: Job, outcome: Outcome) -> bool:
    """The first result is reported, and then each one that differs from the last report; but for one that comes between the
    word of a demotion and the demotion itself. If that does not follow, the next one is reported. That another host claims a
    failover IP, or no longer does, is news although the monitor succeeds."""
    is_demoted_early = job.is_to_be_demoted and (outcome.status, outcome.rc) == (OpStatus.DONE, Rc.OK)
    job.is_to_be_demoted = False
    is_claim_new = job.told_reason.startswith(ALSO_CLAIMED) != outcome.reason.startswith(ALSO_CLAIMED)
    return (job.told != (outcome.status, outcome.rc) or is_claim_new) and not is_demoted_early


def expect_demotion(queue: OperationQueue, request: Request) -> None:
    """MariaDB's agent lets its server take no more writes as soon as it is told that a demotion comes, and a monitor that finds
    that is no failure."""
    if request.action == "notify" and set(request.meta) >= ABOUT_TO_DEMOTE:
        for job in queue.jobs():
            job.is_to_be_demoted = job.told == (OpStatus.DONE, Rc.RUNNING_PROMOTED)


def time_of_change_s(job: Job, began_s: int, now_s: int) -> int:
    """For a single operation when it ran (pcmk__create_history_xml), for a repeated one when the change was seen."""
    changed_s = now_s if job.request.interval_ms else began_s
    if job.told is None or job.changed_s is None:
        return changed_s
    # Results of one call are told apart by their second alone (pe__is_newer_op): a failure in the second of the success
    # before it would count as the older of the two, and never be recovered.
    return max(changed_s, job.changed_s + 1)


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
    is_endless = run.kind is RunKind.UNIT and job.request.interval_ms > 0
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
        return exited.fault in (ProcessFault.OTHER, ProcessFault.UNANSWERED) or (
            exited.fault is ProcessFault.MISSING and is_repeated
        )
    return exited.rc < 0 or exited.rc in _COULD_NOT_RUN
