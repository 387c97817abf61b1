"""Decides when this node's starts wait for the declared files, and what the manager and the file worker tell each other."""

from __future__ import annotations

from typing import NamedTuple

from standfast.base.dataclass import dataclass
from standfast.base.declared_files import Declaration, Mode, Problem
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.report import Report

CATCH_UP_US_MAX = 30 * US_PER_S
"""After this time a service starts with the files that are there. The coordinator waits twice as long for its result."""
SWAP_WAIT_US_MAX = 10 * US_PER_S
"""How long a swap waits for a start, which reads its files at the beginning, and how long a start waits for a swap."""


class WorkerSettings(NamedTuple):
    """The manager's message to the worker. `peers` are the other members. The worker's news repeat `number`."""

    number: int
    node: NodeId
    name: str
    peers: dict[NodeId, str]
    has_other_nodes: bool
    mode: Mode
    declarations: tuple[Declaration, ...]
    is_taken_out: bool = False
    """True in standby, in this node's own maintenance, and during its turn in a roll."""


@dataclass(frozen=True, slots=True)
class SwapAllowed:
    """The manager's answer to `WorkerNews.swap`. No service starts until the worker's news no longer name that swap."""

    swap: int


class WorkerNews(NamedTuple):
    """The worker's message to the manager. It has installed all that it can get under the settings number `caught_up`.

    `swap` is 0, or the number of a request to put several files in place, one after the other.
    """

    caught_up: int
    problems: dict[str, tuple[Problem, ...]]
    reports: tuple[Report, ...] = ()
    swap: int = 0


class FileGate:
    """Holds starts back while this node may lack changes that a member has.

    Invariants (`check`):

    - The gate is closed only for the sake of a present peer, or for a new worker's first look at the disk.
    - It is never closed for longer than CATCH_UP_US_MAX at a time, however often peers come and go.
    """

    def __init__(self) -> None:
        self._awaits_disk = True
        """A new worker may have to undo an installation that a power cut or a crash has interrupted."""
        self._settings: WorkerSettings | None = None
        self._awaited: set[NodeId] = set()
        self._awaited_number = 0
        self.opens_at_us: int | None = None
        """None while the gate is open."""

    def check(self, now_us: int) -> None:
        if self.opens_at_us is not None:
            assert self._settings is not None
            assert self._awaited <= self._settings.peers.keys()
            assert self._awaited or self._awaits_disk
            assert self.opens_at_us <= now_us + CATCH_UP_US_MAX

    def on_settings(self, now_us: int, settings: WorkerSettings) -> None:
        before, self._settings = self._settings, settings
        if not settings.declarations or settings.mode is Mode.FROZEN:
            self.open()
            return
        is_resumed = before is None or before.mode is Mode.FROZEN or before.declarations != settings.declarations
        arrived = settings.peers.keys() - (() if before is None or is_resumed else before.peers)
        self._awaited = (self._awaited | arrived) & settings.peers.keys()
        if arrived or before is None:
            self._awaited_number = settings.number
        if not self._awaited and not self._awaits_disk:
            self.open()
        elif self.opens_at_us is None:
            self.opens_at_us = now_us + CATCH_UP_US_MAX

    def on_caught_up(self, number: int) -> None:
        if self._settings is not None and number >= self._awaited_number:
            self.open()

    def on_worker_lost(self, now_us: int, *, was_swapping: bool) -> None:
        """Wait for the next worker only if this one may have left half a change."""
        if was_swapping and self._settings is not None:
            self._awaits_disk = True
            self.opens_at_us = self.opens_at_us or now_us + CATCH_UP_US_MAX
        else:
            self.open()

    def open(self) -> None:
        """Stop waiting for the disk and the peers. Call this when `opens_at_us` has come."""
        self._awaits_disk, self._awaited, self.opens_at_us = False, set(), None


class SwapGate:
    """Keeps the starts of services apart from the moments in which the disk has half a change.

    A swap that waits holds nothing back, so it never delays a failover for the sake of another start.

    Invariants:

    - A swap is allowed only while no service starts, or after it has waited for SWAP_WAIT_US_MAX.
    - The gate is closed from then until the swap has ended, and for at most SWAP_WAIT_US_MAX.
    """

    def __init__(self) -> None:
        self._swap = 0
        self.is_closed = False
        self.deadline_us: int | None = None
        """When `review` is due at the latest. None while no swap waits or holds starts back."""

    def on_news(self, now_us: int, swap: int) -> None:
        if swap != self._swap:
            self._swap, self.is_closed, self.deadline_us = swap, False, now_us + SWAP_WAIT_US_MAX if swap else None

    def review(self, now_us: int, *, is_starting: bool) -> SwapAllowed | None:
        """Return the answer for the worker, if it is due. The caller holds starts back before it sends that."""
        if self.deadline_us is None or (now_us < self.deadline_us and (self.is_closed or is_starting)):
            return None
        self.is_closed = not self.is_closed
        self.deadline_us = now_us + SWAP_WAIT_US_MAX if self.is_closed else None
        return SwapAllowed(self._swap) if self.is_closed else None
