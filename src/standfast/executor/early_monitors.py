"""Decides whether a resource's monitor runs ahead of its interval, because systemd has said that its unit has ended."""

from __future__ import annotations

from standfast.base.ids import US_PER_S
from standfast.base.operations import OpStatus, Rc
from standfast.executor.operation_queues import OperationQueue

EARLY_MONITORS_MAX = 2
WINDOW_US = 60 * US_PER_S
"""Within this time, at most EARLY_MONITORS_MAX monitors of a resource run without delay."""
CRASH_LOOP_DELAY_US = 10 * US_PER_S
"""The delay of each further monitor.

Otherwise a unit that dies after each start would reach systemd's limit of five starts in 10 s. That failed start would ban it.
"""


class EarlyMonitors:
    """Remembers the early monitors of the last WINDOW_US."""

    def __init__(self) -> None:
        self._recent: list[tuple[int, str]] = []

    def make_due(self, now_us: int, queue: OperationQueue) -> None:
        """Make the most frequent monitor due that has last found the resource running, if there is one.

        A resource has no such monitor in maintenance, or while the cluster starts or stops it.
        """
        self._recent = [(at_us, resource) for at_us, resource in self._recent if now_us - at_us < WINDOW_US]
        monitors = [job for job in queue.waiting if job.request.interval_ms and job.last_reported == (OpStatus.DONE, Rc.OK)]
        if not monitors:
            return
        job = min(monitors, key=lambda job: job.request.interval_ms)
        if sum(resource == queue.resource for _, resource in self._recent) >= EARLY_MONITORS_MAX:
            job.due_us = min(job.due_us, now_us + CRASH_LOOP_DELAY_US)
        else:
            job.due_us = min(job.due_us, now_us)
            self._recent.append((now_us, queue.resource))
