"""Turns single looks at a database server into what only a series of them can show."""

from __future__ import annotations

from standfast.agents.database.contract import SILENT_LOOK_US, Observed, Process
from standfast.base.database_copy import Copy
from standfast.base.database_reports import Trouble
from standfast.base.ids import US_PER_S

TROUBLE_US = 3 * US_PER_S
"""How long a trouble must last before it counts. A disk may be full for a moment."""
LAG_STEP_S = 10
"""The lag is rounded down to a multiple of this, so that a replica's report rarely changes."""


class VitalSigns:
    """The state of the local server over time.

    - `copy` is the last one that was seen in the server's present run. A busy server loses nothing. Nor does a primary
      that forgets the name of an old branch, as MariaDB does when `gtid_slave_pos` is set.
    - `trouble` outlasts a stop, because the next start would meet it again. A stop may also free some room for a while.
    - `silence_us` is for how long the server had been silent at the last look. A pause of this host does not add to it.
    - `received_us` is when the server was last seen receiving, or not running as a replica.
    """

    def __init__(self) -> None:
        self.copy: Copy | None = None
        self.trouble, self.detail = Trouble.NONE, ""
        self.lag_s = self.silence_us = 0
        self.received_us = 0
        self._run = ""
        self._confirmed = 0
        self._silent_since_us: int | None = None
        self._stuck_since_us: int | None = None
        self._troubled_since_us: int | None = None
        self._unapplied: tuple[Copy, int] | None = None
        """What the replica had received but not applied, and when that was."""

    def on_observed(self, now_us: int, seen: Observed) -> None:
        if seen.process is Process.UNKNOWN:
            return
        is_up = seen.process is Process.UP
        # A server that resumes or shuts down keeps its copy. Whoever restores a copy has to leave the server DOWN meanwhile.
        if seen.is_primary and seen.run == self._run and seen.copy is not None and self.copy is not None:
            self.copy = seen.copy.with_past_of(self.copy)
        elif seen.copy is not None or seen.process is Process.DOWN or (self._run and seen.run not in ("", self._run)):
            self.copy = seen.copy
        self._run = "" if seen.process is Process.DOWN else seen.run or self._run

        is_stuck = bool(seen.waiting_commits) and seen.confirmed == self._confirmed
        self._confirmed = seen.confirmed
        self._stuck_since_us = _since(self._stuck_since_us, now_us, holds=is_stuck)
        self._silent_since_us = _since(self._silent_since_us, now_us, holds=seen.process is Process.SILENT)
        self.silence_us = 0 if self._silent_since_us is None else SILENT_LOOK_US + now_us - self._silent_since_us
        if seen.is_receiving or seen.is_primary or not is_up:
            self.received_us = now_us
        if is_up or seen.trouble or (seen.process is Process.BUSY and self.trouble is Trouble.DISK):
            self._troubled_since_us = _since(self._troubled_since_us, now_us, holds=bool(seen.trouble))
            # A server does not begin to listen by itself, so that trouble counts at once.
            wait_us = 0 if seen.trouble is Trouble.UNREACHABLE else TROUBLE_US
            has_lasted = self._troubled_since_us is not None and now_us >= self._troubled_since_us + wait_us
            self.trouble, self.detail = (seen.trouble, seen.detail) if has_lasted else (Trouble.NONE, "")
        self._measure_lag(now_us, seen)

    def stuck_us(self, now_us: int) -> int:
        """Return for how long commits have waited without any confirmation."""
        return 0 if self._stuck_since_us is None else now_us - self._stuck_since_us

    def _measure_lag(self, now_us: int, seen: Observed) -> None:
        """Time how long the replica takes to apply a position. Unlike the servers' own figures, that needs no common clock."""
        if seen.copy is None or seen.received is None or seen.copy.contains(seen.received):
            self._unapplied, self.lag_s = None, 0
            return
        since_us = now_us if self._unapplied is None else self._unapplied[1]
        lag_s = (now_us - since_us) // US_PER_S // LAG_STEP_S * LAG_STEP_S
        if self._unapplied is None or seen.copy.contains(self._unapplied[0]):
            self._unapplied, self.lag_s = (seen.received, now_us), lag_s
        else:
            self.lag_s = max(self.lag_s, lag_s)


def _since(since_us: int | None, now_us: int, *, holds: bool) -> int | None:
    if not holds:
        return None
    return now_us if since_us is None else since_us
