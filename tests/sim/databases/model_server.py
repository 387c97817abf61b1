"""A model of a PostgreSQL or MariaDB server with its driver. tests/live/databases/ holds it to the real ones.

It is no kinder than they are. A replica compares only the labels of two histories, never their contents. MariaDB loses what it
has received but not applied when it restarts, and takes any replica's confirmation.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import count
from typing import NamedTuple

from standfast.agents.database.contract import ANY_REPLICA, Command, Observed, Process, Verb
from standfast.base.database_copy import Copy
from standfast.base.database_reports import Trouble

NOBODY = "standfast-nobody"
LOCK_WAIT_TICKS = 20
"""How long a demotion of MariaDB waits for the open commits. Its pending lock holds new writes back meanwhile."""
FULL_DISK_TICKS = 1200
"""MariaDB tries a write to a full disk again only after a minute."""


class Entry(NamedTuple):
    """One record of the log. A `value` of 0 is the server's own."""

    branch: str
    value: int


@dataclass
class Disk:
    """The data directory of a server."""

    origin: str
    log: list[Entry] = field(default_factory=lambda: [Entry("1@0", 0)])
    is_clean_primary: bool = True
    unacknowledged: int = 0
    """How many entries at the end were still waiting for a replica when the server last ran."""
    primarys_limit: int = 0
    """The max_connections of the last primary whose log has arrived."""
    readable: int = sys.maxsize
    """Where PostgreSQL has begun to append the records of another history. It never replays past that."""

    def copied(self) -> Disk:
        return Disk(self.origin, list(self.log), is_clean_primary=False, primarys_limit=self.primarys_limit)


class ModelServer:
    """`reach` returns the server at an address if the network lets this one connect to it."""

    def __init__(
        self,
        name: str,
        kind: str,
        reach: Callable[[str], ModelServer | None],
        on_acknowledged: Callable[[ModelServer, int], None],
    ) -> None:
        self.name, self.is_postgresql = name, kind == "pgsql"
        self._reach, self._on_acknowledged = reach, on_acknowledged
        self.disk = Disk("first")
        self._numbers = count(1)
        self.run = self.awaited = self.source = self.branch = ""
        self.is_primary = self.confirms = self.is_frozen = self.is_full = self.is_draining = self.is_replay_held = False
        self.start_ticks = self.busy_ticks = self._demoting_ticks = self.applied = self.confirmed = 0
        self.apply_per_tick = 1000
        self.is_crowded = False
        """True while the server serves its clients and its replicas, but has no connection left for the driver."""
        self.refuses_logins = False
        """True while only the driver's reserved connection is left, so that no rewind can read from this server."""
        self.will_listen_locally = self.listens_locally = False
        """The setting that shuts all other hosts out, and whether this run of the server has started with it."""
        self.limit_in_files = self.limit = 0
        """PostgreSQL's max_connections as it is set on this host, and as this run has it."""
        self.latency_ticks = self.replay_ticks = 0
        """How long a write takes to reach this replica, and how long the replica then takes to apply it."""
        self._in_flight: deque[int] = deque()
        """The length of the source's log at each of the last `latency_ticks` ticks."""
        self._unapplied: deque[int] = deque()
        """The length of what had been received at each of the last `replay_ticks` ticks."""
        self.relay: list[Entry] = []
        """What a MariaDB replica has received but not applied. PostgreSQL appends it to its log at once."""
        self.waiting: list[tuple[int, int]] = []
        self.replicas: dict[str, ModelServer] = {}
        self._upstream: ModelServer | None = None

    # ---- Clients, time and faults ----

    @property
    def is_up(self) -> bool:
        return bool(self.run) and not self.busy_ticks and not self.is_frozen

    @property
    def is_outgrown(self) -> bool:
        return self.is_postgresql and not self.is_primary and self.limit < self.disk.primarys_limit

    def write(self, value: int) -> None:
        if self.is_up and self.is_primary and not (self.is_full or self.listens_locally or self._demoting_ticks):
            self.disk.log.append(Entry(self.branch, value))
            self.waiting.append((len(self.disk.log), value))
            self._acknowledge(0 if self.awaited else len(self.disk.log))

    def values(self) -> set[int]:
        return {entry.value for entry in self.disk.log}

    def has_received(self, value: int) -> bool:
        return any(entry.value == value for entries in (self.relay, self.disk.log) for entry in reversed(entries))

    def tick(self) -> None:
        if not self.run or self.is_frozen:
            return
        if self.busy_ticks:
            self.busy_ticks -= 1
        elif not self.is_primary:
            self._receive()
            self._apply()
        elif self._demoting_ticks:
            self._demote(self._demoting_ticks - 1)

    def end(self, *, is_clean: bool = False) -> None:
        if self.run:
            self.disk.is_clean_primary = is_clean and self.is_primary
            self.disk.unacknowledged = 0 if is_clean else len(self.waiting)
            if self.disk.is_clean_primary and self.is_postgresql:
                self.disk.log.append(Entry(self.branch, 0))
                for replica in self._connected():  # A clean shutdown sends the rest of the log to every replica.
                    replica._receive(waits_for_all=True)
        self._disconnect()
        self.run, self.is_primary, self.is_frozen, self.is_replay_held = "", False, False, False
        self.relay, self.waiting, self.replicas = [], [], {}
        self._unapplied.clear()
        self._demoting_ticks = 0

    def start_by_hand(self) -> None:
        """Start a former primary as the packaged unit does. The driver's settings file makes it await a replica."""
        self._launch()
        self.is_primary, self.source = True, ""
        self.awaited = self.awaited if self.is_postgresql else ANY_REPLICA
        self.branch = self.disk.log[-1].branch

    # ---- Replication ----

    def _connected(self) -> list[ModelServer]:
        return [each for each in self.replicas.values() if each._upstream is self and self._reach(each.name) is each]

    def _confirming(self) -> list[ModelServer]:
        return [each for each in self._connected() if (each.name == self.awaited if self.is_postgresql else each.confirms)]

    def _acknowledge(self, position: int) -> None:
        while self.waiting and self.waiting[0][0] <= position:
            self._on_acknowledged(self, self.waiting.pop(0)[1])

    def _disconnect(self) -> None:
        self._upstream = None
        self._in_flight.clear()

    def _receive(self, *, waits_for_all: bool = False) -> None:
        source = self._reach(self.source) if self.source and not self.is_draining else None
        if source is not None and source.is_frozen:
            return
        own = len(self.disk.log) + len(self.relay)
        tip = (self.relay or self.disk.log)[-1]
        if source is None or not source.is_up or source.listens_locally or source.disk.origin != self.disk.origin or self.is_full:
            self._disconnect()
            return
        theirs = source.disk.log if source.is_primary else source.disk.log[: source.applied]
        if len(theirs) < own or theirs[own - 1].branch != tip.branch:
            self._disconnect()
            return
        if self.is_postgresql and theirs[own - 1] != tip:
            self.disk.readable = min(self.disk.readable, own)
        self._upstream, source.replicas[self.name] = source, self
        self.disk.primarys_limit = source.limit if source.is_primary else source.disk.primarys_limit
        self._in_flight.append(len(theirs))
        arrived = own
        while len(self._in_flight) > (0 if waits_for_all else self.latency_ticks):
            arrived = max(arrived, self._in_flight.popleft())
        (self.disk.log if self.is_postgresql else self.relay).extend(theirs[own:arrived])
        if source.awaited and self in source._confirming():
            source.confirmed = arrived
            source._acknowledge(arrived)

    def _apply(self) -> None:
        if self.is_replay_held or self.is_outgrown:
            return
        self._unapplied.append(len(self.disk.log) + len(self.relay))
        due = self.applied
        while len(self._unapplied) > self.replay_ticks:
            due = max(due, self._unapplied.popleft())
        due = min(due, self.applied + self.apply_per_tick)
        count = max(due - len(self.disk.log), 0)
        self.disk.log += self.relay[:count]
        del self.relay[:count]
        self.applied = min(len(self.disk.log), self.disk.readable, due)

    # ---- The driver ----

    def perform(self, command: Command) -> Observed:
        is_signal = command.verb is Verb.STOP or (command.verb is Verb.DEMOTE and (self.is_postgresql or not self.is_crowded))
        if command.verb is Verb.KILL or (command.verb is Verb.DEMOTE and self.is_full and not self.is_postgresql):
            self.end()
        elif not self.run:
            self._perform_while_down(command)
        elif not self.is_frozen and (not (self.busy_ticks or self.is_crowded) or is_signal):
            self._perform_while_up(command)
        return self._look()

    def _launch(self) -> None:
        self._drop_unreadable()
        self.run, self.busy_ticks, self.applied = f"{self.name}-{next(self._numbers)}", self.start_ticks, len(self.disk.log)
        if self.is_full and not self.is_postgresql:
            self.busy_ticks = FULL_DISK_TICKS
        self.disk.is_clean_primary, self.disk.unacknowledged, self.is_draining = False, 0, False
        self.listens_locally, self.is_crowded = self.will_listen_locally, False
        self.limit = self.limit_in_files

    def _drop_unreadable(self) -> None:
        del self.disk.log[self.disk.readable :]
        self.disk.readable = sys.maxsize

    def _perform_while_down(self, command: Command) -> None:
        disk = self.disk
        if command.verb is Verb.START:
            if command.may_discard and not self.is_postgresql and disk.unacknowledged:
                del disk.log[-disk.unacknowledged :]
            self._launch()
            self.limit = max(self.limit, disk.primarys_limit)
            self.source, self.awaited = (command.address, NOBODY) if self.is_postgresql else ("", "")
            self.confirms = self.is_postgresql or command.may_discard
        elif command.verb is Verb.PROMOTE and self.is_postgresql and disk.is_clean_primary:
            self._launch()
            self.is_primary, self.awaited, self.branch = True, command.node, disk.log[-1].branch
        elif command.verb is Verb.REWIND and (source := self._reach(command.address)) is not None and source.is_up:
            self.disk = disk if source.is_crowded or source.refuses_logins else source.disk.copied()

    def _perform_while_up(self, command: Command) -> None:
        match command.verb:
            case Verb.FOLLOW if not self.is_primary:
                self._follow(command)
            case Verb.DRAIN:
                self._disconnect()
                self.is_draining, self.is_replay_held = bool(self.relay), False
                self.source = self.source if self.relay else ""
            case Verb.PROMOTE if self.is_outgrown:
                self.end()
            case Verb.PROMOTE if not self.is_primary:
                self._promote(command.node)
            case Verb.BRANCH:
                self.branch = f"{self.name}-{next(self._numbers)}"
            case Verb.AWAIT:
                self.awaited = command.node if self.is_postgresql else ANY_REPLICA
            case Verb.ACKNOWLEDGE_ALONE:
                self.awaited = ""
                self._acknowledge(len(self.disk.log))
            case Verb.DEMOTE if not self.is_postgresql:
                self._demote(LOCK_WAIT_TICKS)
            case Verb.DEMOTE | Verb.STOP:
                if not self.is_postgresql:
                    self._acknowledge(len(self.disk.log))  # A shutdown ends the waits, and the sessions commit.
                self.end(is_clean=True)

    def _demote(self, ticks_left: int) -> None:
        self.is_primary &= bool(self.waiting)
        self.applied, self._demoting_ticks = len(self.disk.log), ticks_left if self.is_primary else 0

    def _follow(self, command: Command) -> None:
        self._disconnect()
        if not self.is_postgresql:
            self.awaited, self.confirms = "", command.confirms
            if self.relay and not command.may_discard:
                self.is_draining = self.source != command.address
                return
        self.source, self.relay, self.is_draining = command.address, [], False

    def _promote(self, replica: str) -> None:
        self._disconnect()
        self._drop_unreadable()
        log = self.disk.log
        self.is_primary, self.source, self.relay, self.is_replay_held = True, "", [], False
        if self.is_postgresql:
            self.awaited, self.branch = replica, f"{int(log[-1].branch.partition('@')[0]) + 1}@{len(log)}"
            log.append(Entry(self.branch, 0))
        else:
            self.awaited, self.branch = ANY_REPLICA if replica else "", f"{self.name}-{next(self._numbers)}"

    def _copy(self, log: list[Entry]) -> Copy:
        *earlier, tip = {entry.branch: place for place, entry in enumerate(log, 1)}.items()
        return Copy(self.disk.origin, (tip,), tuple(earlier))

    def _look(self) -> Observed:
        log = self.disk.log
        trouble = Trouble.DISK if self.is_full else Trouble.NONE
        if not self.run:
            can_resume = self.is_postgresql and self.disk.is_clean_primary
            return Observed(Process.DOWN, copy=self._copy(log) if can_resume else None, trouble=trouble)
        if not self.is_up or self.is_crowded:
            return Observed(Process.SILENT if self.is_frozen else Process.BUSY, self.run, trouble=trouble)
        trouble = Trouble.UNREACHABLE if self.listens_locally else trouble
        if self.is_primary:
            guard = {"confirming": len(self._confirming()), "confirmed": self.confirmed, "waiting_commits": len(self.waiting)}
            return Observed(Process.UP, self.run, True, self._copy(log), awaited=self.awaited, trouble=trouble, **guard)
        return Observed(
            Process.UP,
            self.run,
            copy=self._copy(log[: self.applied]),
            received=self._copy(log + self.relay),
            is_durable=self.is_postgresql or not self.source,
            source="" if self.is_draining else self.source,
            is_receiving=self._upstream is not None,
            confirms=self.confirms,
            is_outgrown=self.is_outgrown,
            trouble=trouble,
        )
