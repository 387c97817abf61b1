"""Follows systemd's signals about one running unit, to learn of its end before the next monitor does."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Sequence

CRASH_GRACE_S = 1.0
"""How long a unit that has ended by itself may stay down. `systemctl restart` passes through the same states in milliseconds."""
STOP_GRACE_S = 10.0
"""How long a unit may stay down if systemd was asked to stop it, so that an administrator or a package can start it again."""

_ENDED_STATES = ("failed", "inactive")


class UnitWatch:
    """Calls `on_ended` if the unit has ended and has stayed down. A unit that is starting, stopping or reloading is not down.

    `triggers` are the sockets, paths and timers that may restart the unit despite `Restart=no`. For such a unit, `has_crashed`
    remembers a failure until the next monitor.
    """

    def __init__(self, unit: str, unit_id: str, resource: str, triggers: Sequence[str], on_ended: Callable[[], None]) -> None:
        """`unit` is the name in the configuration, which may be an alias. `unit_id` is the name in systemd's signals."""
        self.unit, self.unit_id, self.resource, self.triggers = unit, unit_id, resource, triggers
        self.has_crashed = False
        self._on_ended = on_ended
        self._loop = asyncio.get_running_loop()
        self._job_done_s = -math.inf
        self._ended_s = math.inf
        self._timer: asyncio.TimerHandle | None = None

    def on_active_state(self, state: str) -> None:
        if state not in _ENDED_STATES:
            self.cancel()
        elif self._timer is None:
            self._ended_s = self._loop.time()
            self._timer = self._loop.call_later(CRASH_GRACE_S, self._on_crash_grace_over)

    def on_job_done(self) -> None:
        self._job_done_s = self._loop.time()

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None

    def describe_clean_end(self) -> str:
        """Return why a unit that has not failed is inactive, or "" if no signal has told of its end."""
        if self._timer is None:
            return ""
        if self._was_stopped:
            return f"{self.unit} was stopped outside the cluster, by systemctl or with a unit that it requires"
        return f"{self.unit} has ended without an error, as after SIGTERM, or if it forks and lacks Type=forking"

    @property
    def _was_stopped(self) -> bool:
        # The signal about the stop job may come just before or just after the one about the state.
        return self._job_done_s > self._ended_s - CRASH_GRACE_S

    def _on_crash_grace_over(self) -> None:
        if self._was_stopped:
            self._timer = self._loop.call_at(self._ended_s + STOP_GRACE_S, self._on_ended)
        else:
            self._on_ended()
