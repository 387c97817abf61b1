"""Decides whether a resource's monitor runs ahead of its interval, because systemd has said that its unit has ended."""

from __future__ import annotations

from standfast.base.ids import US_PER_S
from standfast.base.operations import OpStatus, Rc
from standfast.executor.operation_queues import OperationQueue

EARLY_MONITORS_MAX = 2
WINDOW_US = 60 * US_PER_S
"""Within this time, a resource gets at most EARLY_MONITORS_MAX early monitors.

A unit that dies after each start is then restarted at the pace of its monitor. Otherwise it would reach systemd's limit of five
starts in 10 s, and that failed start would ban it from the node. Two failures are enough for the status to warn of it.
"""


class EarlyMonitors:
    """Remembers the early monitors of the last WINDOW_US."""

    def __init__(self) -> None:
        self._recent: list[tuple[int, str]] = []

    def make_due(self, now_us: int, queue: OperationQueue) -> None:
        """Make the most frequent monitor due that has last found the resource running, if there is one and the limit allows.

        A resource has no such monitor in maintenance, or while the cluster starts or stops it.
        """
        self._recent = [(at_us, resource) for at_us, resource in self._recent if now_us - at_us < WINDOW_US]
        monitors = [job for job in queue.waiting if job.request.interval_ms and job.last_reported == (OpStatus.DONE, Rc.OK)]
        if monitors and sum(resource == queue.resource for _, resource in self._recent) < EARLY_MONITORS_MAX:
            job = min(monitors, key=lambda job: job.request.interval_ms)
            job.due_us = min(job.due_us, now_us)
            self._recent.append((now_us, queue.resource))
