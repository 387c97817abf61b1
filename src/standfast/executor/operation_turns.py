"""When an operation gets its turn: repeated ones by their interval, all by the limit of the node.

How many operations this node runs at a time: `node-action-limit`, and fewer while its processors are busy (`load-threshold`).

Pacemaker's arithmetic (controld_throttle.c): the load of the last minute is compared with the threshold's share of all
processors. Above 1.2 times that the node runs half as many operations, above 1.6 times a quarter, above twice one at a time. It
is judged each 30 s; a limit that changed by the minute's load alone would oscillate with the operations that it lets in.

Operations with an interval, monitors above all: when the next one is due, and which results are reported.
"""

from __future__ import annotations

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.operations import OpStatus, Rc, Request
from standfast.executor.exit_status import Outcome
from standfast.executor.operation_queues import Job, OperationQueue

OWN_LIMIT = "PCMK_node_action_limit"
"""The environment variable with this node's own limit, which counts instead of the cluster's."""

JUDGE_US = 30 * US_PER_S
FORGET_US = 2 * JUDGE_US
"""An older load value is ignored: no operation has run since that could have reported a newer one."""

PARTS = ((2.0, 0), (1.6, 4), (1.2, 2))
"""(times the threshold, the part of the limit that is left above it); 0 for a single operation."""

ONE_PROCESSOR = 0.6
"""What counts as a whole processor where there is only one."""


def limit_of(text: str) -> int:
    """What `node-action-limit` or PCMK_node_action_limit says; 0, for no limit of its own, where that is no whole number."""
    number = text.strip()
    return int(number) if number.isascii() and number.isdigit() and len(number) < 7 else 0


@dataclass(slots=True)
class ActionLimit:
    """See the module. `usual` is twice the processors, or this node's own PCMK_node_action_limit; `node_action_limit` is the
    cluster's, 0 for none. Invariant: at least one operation may run."""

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


# ---- repeated operations ---------------------------------------------------------------------------------------------


ABOUT_TO_DEMOTE = {("notify_type", "pre"), ("notify_operation", "demote")}


def next_turn_us(job: Job, ended_us: int) -> int:
    """The interval counts from the end of the last run."""
    return ended_us + job.request.interval_ms * US_PER_MS


def is_news(job: Job, outcome: Outcome) -> bool:
    """The first result is reported, and then each one that differs from the last report; but for one that comes between the
    word of a demotion and the demotion itself. If that does not follow, the next one is reported."""
    is_demoted_early = job.is_to_be_demoted and (outcome.status, outcome.rc) == (OpStatus.DONE, Rc.OK)
    job.is_to_be_demoted = False
    return job.told != (outcome.status, outcome.rc) and not is_demoted_early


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
