"""The effects and events that all parts without IO share. (`Tell`, a line for the log, is in report.py: tools import it too.)"""

from __future__ import annotations

from standfast.base.dataclass import dataclass


@dataclass(frozen=True, slots=True)
class SetTimer:
    """Arm the timer `name` for `at_us`, replacing its earlier time. The only timer of a process needs no name."""

    at_us: int
    name: str = ""


@dataclass(frozen=True, slots=True)
class TimerFired:
    """The timer `name` has fired. Too early is harmless; too late is how the engine notices that it was paused."""

    name: str = ""
