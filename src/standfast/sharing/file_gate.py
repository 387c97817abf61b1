"""Decides how long this node's starts wait for the declared files, and what the manager and the file worker tell each other."""

from __future__ import annotations

from typing import NamedTuple

from standfast.base.declared_files import Declaration, Mode, Problem
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.report import Report

CATCH_UP_US_MAX = 30 * US_PER_S
"""After this time a service starts with the files that are there. The coordinator waits twice as long for its result."""


class WorkerSettings(NamedTuple):
    """The manager's message to the worker. `peers` are the other members. The worker's news repeat `number`."""

    number: int
    node: NodeId
    name: str
    peers: dict[NodeId, str]
    has_other_nodes: bool
    mode: Mode
    declarations: tuple[Declaration, ...]


class WorkerNews(NamedTuple):
    """The worker's message to the manager. It has installed all that it can get under the settings number `caught_up`."""

    caught_up: int
    problems: dict[str, tuple[Problem, ...]]
    reports: tuple[Report, ...] = ()


class FileGate:
    """Holds starts back while this node may lack changes that a member has.

    Invariants (`check`):

    - The gate is closed only for the sake of a present peer, or for the first look at the disk after a boot.
    - It is never closed for longer than CATCH_UP_US_MAX at a time, however often peers come and go.
    """

    def __init__(self, *, is_booting: bool) -> None:
        """After a boot, the worker may have to undo an installation that a power cut has interrupted."""
        self._awaits_disk = is_booting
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

    def open(self) -> None:
        """Stop waiting. The caller does so at `opens_at_us`, and if the worker dies."""
        self._awaits_disk, self._awaited, self.opens_at_us = False, set(), None
