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


@dataclass(frozen=True, slots=True)
class ThirdVoteAnswer:
    """The quorum device's vote: this node may act from `from_us` to `until_us` (0: not at all). `is_first`: nobody else can
    have had the vote since the common view, so this node keeps what it runs before `from_us`, too. `is_lost`: the device has
    decided against it, and is not merely silent."""

    until_us: int
    from_us: int
    reason: str
    is_first: bool = False
    is_lost: bool = False
