"""Decides when a periodic background job may run, so that it never competes with a failover and costs little CPU time."""

from __future__ import annotations

from standfast.base.cluster_events import FencingChanged, OperationEvent, TransitionChanged, ViewChanged
from standfast.base.ids import US_PER_S

QUIET_PERIOD_US = 5 * US_PER_S
"""How long a job waits after the cluster was last busy, or after a change."""
CPU_FRACTION_MAX = 0.005
"""The fraction of one CPU that a job may use in the long run."""
SAVED_CPU_TIME_US_MAX = 30 * US_PER_S
"""How much CPU time a job can save up while it is idle, so that several runs can follow a burst of changes without delay."""
_TIME_TO_SAVE_UP_US = int(SAVED_CPU_TIME_US_MAX / CPU_FRACTION_MAX)


class JobSchedule:
    """The schedule of one job, which runs after each change of the cluster and at least once in `period_us`.

    Invariants:

    - No run is due before `begin`, during a transition, or within QUIET_PERIOD_US of other cluster activity.
    - On average, the runs use at most CPU_FRACTION_MAX of one CPU. They can exceed that budget only by
      SAVED_CPU_TIME_US_MAX plus the CPU time of one run.
    - Changes that cause no actions, such as attribute updates, never postpone a run.
    """

    def __init__(self, period_us: int) -> None:
        self.is_current = False
        """True if the cluster has not changed since the last run started."""
        self.is_running = False
        self._period_us = period_us
        self._is_in_transition = False
        self._wanted_us: int | None = None
        self._quiet_at_us = 0
        self._budget_ready_us = -_TIME_TO_SAVE_UP_US

    @property
    def next_run_at_us(self) -> int | None:
        if self._wanted_us is None or self._is_in_transition:
            return None
        return max(self._wanted_us, self._quiet_at_us, self._budget_ready_us)

    def begin(self, first_run_at_us: int) -> None:
        self._quiet_at_us = self._wanted_us = first_run_at_us

    def on_event(self, now_us: int, event: object) -> bool:
        """Postpone the next run and return True if `event` shows that the cluster is busy."""
        if isinstance(event, TransitionChanged):
            self._is_in_transition = event.is_running and event.actions > 0
            if not event.actions:
                return False
        elif isinstance(event, ViewChanged):
            self._is_in_transition = False  # The coordinator of the transition may be gone.
        elif not isinstance(event, OperationEvent | FencingChanged):
            return False
        self._quiet_at_us = max(self._quiet_at_us, now_us + QUIET_PERIOD_US)
        self.on_cluster_changed(now_us)
        return True

    def on_cluster_changed(self, now_us: int) -> None:
        if self.is_current:
            self.is_current = False
            self._wanted_us = now_us + QUIET_PERIOD_US

    def run_by(self, at_us: int) -> None:
        """Make a planned run due at `at_us`, if it was due later. The limits on how often the job runs may still delay it."""
        if self._wanted_us is not None:
            self._wanted_us = min(self._wanted_us, at_us)

    def on_job_started(self, now_us: int) -> None:
        self.is_current = self.is_running = True
        self._wanted_us = now_us + self._period_us
        self._quiet_at_us = now_us  # A requested run also ends the delay after the manager's start.

    def on_job_ended(self, now_us: int, used_s: float) -> None:
        """Charge `used_s` of CPU time to the budget, even if the run has produced no result."""
        self.is_running = False
        saved_from_us = max(self._budget_ready_us, now_us - _TIME_TO_SAVE_UP_US)
        self._budget_ready_us = saved_from_us + int(used_s * US_PER_S / CPU_FRACTION_MAX)
