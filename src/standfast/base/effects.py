"""The inputs (events) and outputs (effects) that several of Standfast's I/O-free state machines have in common.

The effect `LogReport` is in report.py instead, because the command-line tools import it too.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import TYPE_CHECKING

from standfast.base.dataclass import dataclass

if TYPE_CHECKING:
    from standfast.base.data_record import WitnessNote


class Timer(Enum):
    """The name of a timer. The manager has many, and processes/manager.py delivers each to the part that owns it."""

    ONLY = auto()  # The timer of a state machine that has no other.

    ADDRESS_RECHECK = auto()
    CLOUD = auto()
    CONNECTION_SCAN = auto()
    CONNECTION_UPDATE = auto()
    DATABASES = auto()
    ENGINE_GRACE = auto()
    EXECUTOR = auto()
    FENCING = auto()
    NOTIFY = auto()
    OBSERVERS = auto()
    REMOTE = auto()
    ROUTES = auto()
    SECRETS = auto()


class ControllerTimer(Enum):
    """The name of a timer that belongs to the manager's controller."""

    BROADCAST = auto()
    DAMPENING = auto()
    DATA_RECORD = auto()
    DEFERRED_REQUESTS = auto()
    ELECTION = auto()
    FENCING_REQUESTS = auto()
    LATE_MEMBER = auto()
    LONE_RUN = auto()
    PLANNING = auto()
    PREPARE_PLANS = auto()
    REPLY_DEADLINE = auto()
    SHUTDOWN_ESCALATION = auto()


TimerName = Timer | ControllerTimer


@dataclass(frozen=True, slots=True)
class SetTimer:
    """Set the timer `name` to fire at `at_us`, replacing any earlier setting. A process with only one timer may omit the name."""

    at_us: int
    name: TimerName = Timer.ONLY


@dataclass(frozen=True, slots=True)
class TimerFired:
    """Reports that the timer `name` has fired.

    A timer may fire early without harm. If it fires late, the receiver assumes that the process was paused.
    """

    name: TimerName = Timer.ONLY


@dataclass(frozen=True, slots=True)
class QuorumDeviceAnswer:
    """The answer of the quorum device, which breaks the tie between two nodes by voting for one of them.

    - From `from_us` to `until_us`, this node has the vote and may run resources. If `until_us` is 0, it has no vote.
    - `is_first` means that the other node has never had the vote since the two lost contact. This node may then keep its
      running resources even before `from_us`.
    - `is_lost` means that the device has voted against this node. It is False if the device has merely not answered.
    - `note` is what the device remembered of who has the newest data when this node got the vote, or None if it cannot know.
    """

    until_us: int
    from_us: int
    reason: str
    is_first: bool = False
    is_lost: bool = False
    note: WitnessNote | None = None
