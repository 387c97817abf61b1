"""Events and effects of fencing, and every node's history of it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from enum import StrEnum

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.fencing_configuration import Pairs
from standfast.base.operations import (
    AgentExited,
    EndAgent,
    RunAgent,
)
from standfast.base.report import Tell


class Phase(StrEnum):
    """The state of a fencing, by the names of stonith_admin."""

    PENDING = "pending"
    FAILED = "failed"
    SUCCESS = "success"


@dataclass(frozen=True, slots=True)
class Job:
    """One device's part of a fencing, for one node to carry out. `delay_ms` is added to the device's own; -1 means no delay at
    all. `id` is new for each order. `start` as in Want."""

    id: str
    device: str
    agent: str
    parameters: Pairs
    target: str
    action: str
    timeout_ms: int
    delay_ms: int
    start: str = ""


@dataclass(frozen=True, slots=True)
class Ran:
    """How a job ended. `unfit` says that the device is not the target's, or has no such action; `recalled` that nothing was done;
    `unfences` that the agent gives access back when the target has joined, and not before."""

    job: str
    ok: bool
    reason: str = ""
    unfit: bool = False
    recalled: bool = False
    unfences: bool = False


@dataclass(frozen=True, slots=True)
class Record:
    """One fencing, for the history. `client`@`origin` asked for it, `delegate` carried it out; times are wall clock seconds;
    `start` as in Want."""

    id: str
    target: str
    action: str
    client: str
    origin: str
    phase: Phase
    delegate: str = ""
    began_s: int = 0
    completed_s: int = 0
    reason: str = ""
    start: str = ""


# ---- events ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Want:
    """Fence `target`: `action` is reboot | off | on. `start` names the start of its manager that took part last, "" where that is
    not known. `who` comes back in Ended; the same request again joins the one under way.
    One that `may_lapse` is about a node that is gone: if that takes part again, and nothing was done to it, it is cancelled."""

    target: str
    action: str
    who: str
    client: str
    origin: str
    delay_ms: int = 0
    timeout_ms: int = 0
    may_lapse: bool = False
    start: str = ""


@dataclass(frozen=True, slots=True)
class Heard:
    """A node reports the end of a job."""

    node: str
    ran: Ran


@dataclass(frozen=True, slots=True)
class Members:
    """Who can be asked from now on. What was ordered is ordered again, for an order may have been lost with the old view."""

    present: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Returning:
    """The nodes that do not take part, and may do so any moment: what was ordered against them is recalled."""

    nodes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Confirmed:
    """A person confirms that `target` is down."""

    target: str


@dataclass(frozen=True, slots=True)
class Run:
    """The coordinator's order to this node."""

    job: Job


@dataclass(frozen=True, slots=True)
class Recall:
    """The coordinator asks this node to cancel a job, if nothing has been done to the target yet; "" means all jobs."""

    job: str
    reason: str


@dataclass(frozen=True, slots=True)
class Go:
    """The answer to AboutToAct: the cluster wants it still."""

    job: str


@dataclass(frozen=True, slots=True)
class GiveUp:
    """The other answer: it may not."""

    job: str
    reason: str


RequestInput = Want | Heard | Members | Returning | Confirmed | TimerFired
RunnerInput = Run | Recall | Go | GiveUp | AgentExited | TimerFired

# ---- effects --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class AssignJob:
    """Have `node` carry out a job."""

    node: str
    job: Job


@dataclass(frozen=True, slots=True)
class CallBack:
    """Have `node` cancel a job, if it can; how the job ends is reported in any case."""

    node: str
    job: str
    reason: str


@dataclass(frozen=True, slots=True)
class Began:
    """A fencing is under way, for everybody to know."""

    id: str
    want: Want


@dataclass(frozen=True, slots=True)
class Ended:
    """It is over. `who` are all that asked; `is_final` says that trying again is pointless until something changes; `lapsed` that
    the target came back first, and nothing was done to it; `is_busy` that something else is being done to it, and has to end
    first."""

    id: str
    want: Want
    who: tuple[str, ...]
    ok: bool
    delegate: str
    reason: str
    is_final: bool = False
    lapsed: bool = False
    is_busy: bool = False


@dataclass(frozen=True, slots=True)
class AboutToAct:
    """The device is to act now. That may be long after the order: its host may have been frozen."""

    job: Job


@dataclass(frozen=True, slots=True)
class Finished:
    """A job is over; reported again when it is ordered again."""

    ran: Ran


RequestEffect = AssignJob | CallBack | Began | Ended | SetTimer | Tell
RunnerEffect = AboutToAct | RunAgent | EndAgent | Finished | SetTimer | Tell


RECORDS_MAX = 500
"""As many as Pacemaker keeps (MAX_STONITH_HISTORY)."""


class History:
    """What was fenced. Invariant (`check`): ids are unique, and there are at most RECORDS_MAX."""

    def __init__(self) -> None:
        self._records: dict[str, Record] = {}

    def note(self, record: Record) -> None:
        """A fencing began or ended. What has ended never begins again, and it began when it did."""
        old = self._records.get(record.id)
        if old is not None and old.phase is not Phase.PENDING and record.phase is Phase.PENDING:
            return
        self._records[record.id] = record if old is None else replace(record, began_s=min(old.began_s, record.began_s))
        while len(self._records) > RECORDS_MAX:
            del self._records[self._oldest()]

    def merge(self, records: Iterable[Record]) -> None:
        """What another node knows."""
        for record in records:
            self.note(record)

    def close(self, now_s: int, reason: str, *, but: frozenset[str] = frozenset()) -> None:
        """Whatever is pending will not be answered any more."""
        for record in list(self._records.values()):
            if record.phase is Phase.PENDING and record.id not in but:
                self._records[record.id] = replace(record, phase=Phase.FAILED, completed_s=now_s, reason=reason)

    def forget(self, target: str = "") -> None:
        """Drop what has ended: of one target, or all."""
        for record in list(self._records.values()):
            if target in ("", record.target) and record.phase is not Phase.PENDING:
                del self._records[record.id]

    def records(self, target: str = "") -> tuple[Record, ...]:
        """Those of a target, or all: pending ones first, then the newest."""
        found = [r for r in self._records.values() if target in ("", r.target)]
        return tuple(sorted(found, key=lambda r: (r.phase is not Phase.PENDING, -r.completed_s, -r.began_s)))

    def fenced_starts(self) -> tuple[str, ...]:
        """Of each node the start of its manager that was fenced last, where that is known."""
        last: dict[str, Record] = {}
        for record in self._records.values():
            if record.phase is Phase.SUCCESS and record.action != "on" and record.start:
                last[record.target] = max(record, last.get(record.target, record), key=lambda r: (r.completed_s, r.began_s))
        return tuple(record.start for record in last.values())

    def check(self) -> None:
        assert len(self._records) <= RECORDS_MAX
        assert all(key == record.id for key, record in self._records.items())

    def _oldest(self) -> str:
        ended = [r for r in self._records.values() if r.phase is not Phase.PENDING] or list(self._records.values())
        return min(ended, key=lambda r: (r.completed_s, r.began_s, r.id)).id
