"""Writes the manager's journal in a thread, and holds back the messages that must not overtake a write."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Callable, Sequence
from itertools import islice
from pathlib import Path

from standfast.base.durations import DurationHistogram
from standfast.base.ids import US_PER_S
from standfast.base.quoting import quoted
from standfast.base.report import Report, warning
from standfast.controller import node_effects as fx
from standfast.runtime.dedicated_thread import DedicatedThread
from standfast.runtime.journal_file import JournalFile

FAILED_DISK_RETRY_INTERVAL_S = 5.0
"""How often to retry a disk that has failed a write."""
WRITE_LATENCY_BUCKETS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0)


OutgoingEffect = fx.ToEngine | fx.ReplyToClient


class JournalWriter:
    """Writes the journal (the manager's on-disk copy of the CIB) in a thread, so that a slow disk never delays monitoring.

    Changes that arrive during a write are batched into the next one, so a change waits for at most two fsyncs.

    A failed disk blocks nothing. The messages that were waiting for it are passed to the manager in a DiskFailed event.
    Further writes are dropped until the disk works again. A full disk causes a warning in the log.

    A stalled disk blocks nothing either. The waiting messages are passed on in a DiskStalled event, but the writes continue.
    A rewrite then replaces the writes that are queued, so the queue never holds more than one journal file does.

    Invariant: `_waiting` is empty while no write runs. During a write, it starts with the `_covered` entries that this write
    covers. It holds no message while the disk is stalled.
    """

    def __init__(
        self,
        journal: JournalFile,
        on_disk_state: Callable[[fx.JournalEvent], None],
        on_report: Callable[[Report], None],
    ) -> None:
        self._journal = journal
        self._changed = on_disk_state
        self._is_lost = False
        self._retry: asyncio.TimerHandle | None = None
        self._tell = on_report
        self._was_disk_full = False
        self._disk = DedicatedThread("journal")
        self._waiting: deque[fx.WriteJournalData | tuple[OutgoingEffect, Callable[[], object]]] = deque()
        self._covered = 0
        self._is_busy = False
        self._is_stalled = False
        self._write_ended = asyncio.Event()
        self.durations = DurationHistogram(WRITE_LATENCY_BUCKETS_S)
        """A histogram of the durations of journal writes, including fsync."""

    def start(self) -> None:
        """Report a disk failure if the journal was already unwritable at startup."""
        if self._journal.fault:
            self._on_disk_failed(self._journal.fault)

    def store(self, effect: fx.WriteJournalData) -> None:
        """Queue a journal write, and start it if no other write is running. Drop it if the disk has failed."""
        if self._is_lost:
            return
        if effect.rewrite and self._is_stalled:
            self._waiting = deque(islice(self._waiting, self._covered))
        self._waiting.append(effect)
        if not self._is_busy:
            self._write()

    def run_after_writes_synced(self, effect: OutgoingEffect, send: Callable[[], object]) -> None:
        """Call `send` to send the outgoing message `effect` as soon as all earlier awaited journal writes are on disk."""
        must_wait = any(not isinstance(entry, fx.WriteJournalData) or entry.is_awaited for entry in self._waiting)
        if must_wait and not self._is_stalled:
            self._waiting.append((effect, send))
        else:
            send()

    async def wait_for_queued_writes(self, timeout_s: float) -> None:
        """Return when the queued writes are on disk and the messages behind them are sent, or when the disk has failed.

        Return after `timeout_s` at the latest.
        """
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self._is_busy:
                    await self._write_ended.wait()
                    self._write_ended.clear()

    def close(self) -> None:
        """Wait for the running write, and close the journal file. Drop the writes and messages that are still queued."""
        self._waiting.clear()
        if self._retry is not None:
            self._retry.cancel()
        self._disk.close(wait=True)
        self._journal.close()

    def _write(self) -> None:
        self._is_busy = True
        stores = [entry for entry in self._waiting if isinstance(entry, fx.WriteJournalData)]
        done = self._disk.call(_write_batch, self._journal, stores)
        self._covered = len(self._waiting)
        stall = asyncio.get_running_loop().call_later(fx.DISK_STALL_US / US_PER_S, self._on_write_overdue)
        done.add_done_callback(lambda _: stall.cancel())
        done.add_done_callback(self._on_write_done)

    def _on_write_overdue(self) -> None:
        if self._is_stalled:
            return
        self._is_stalled = True
        self._covered = sum(isinstance(entry, fx.WriteJournalData) for entry in islice(self._waiting, self._covered))
        held = self._held_messages
        self._waiting = deque(entry for entry in self._waiting if isinstance(entry, fx.WriteJournalData))
        self._changed(fx.DiskStalled(held))

    @property
    def _held_messages(self) -> tuple[OutgoingEffect, ...]:
        return tuple(entry[0] for entry in self._waiting if not isinstance(entry, fx.WriteJournalData))

    def _on_write_done(self, write_future: asyncio.Future[float]) -> None:
        self._write_ended.set()
        if write_future.cancelled():
            return
        if fault := write_future.exception():
            self._on_disk_failed(str(fault))
            return

        self.durations.add(write_future.result())
        if self._journal.is_disk_full and not self._was_disk_full:
            self._tell(_disk_full_report(self._journal.path))
        self._was_disk_full = self._journal.is_disk_full
        while self._waiting:
            entry = self._waiting[0]
            if isinstance(entry, fx.WriteJournalData) and self._covered <= 0:
                self._write()
                return
            self._waiting.popleft()
            self._covered -= 1
            if not isinstance(entry, fx.WriteJournalData):
                entry[1]()
        self._is_busy = False
        if self._is_stalled:
            self._is_stalled = False
            self._changed(fx.DiskCaughtUp())

    def _on_disk_failed(self, reason: str) -> None:
        held = self._held_messages
        self._waiting.clear()
        self._is_busy, self._is_stalled, self._is_lost = False, False, True
        self._retry = asyncio.get_running_loop().call_later(FAILED_DISK_RETRY_INTERVAL_S, self._try_reopening_journal)
        self._changed(fx.DiskFailed(reason, held))

    def _try_reopening_journal(self) -> None:
        self._disk.call(self._journal.reopen).add_done_callback(self._on_reopen_done)

    def _on_reopen_done(self, reopened: asyncio.Future[None]) -> None:
        if reopened.cancelled():
            return
        if reopened.exception():
            self._retry = asyncio.get_running_loop().call_later(FAILED_DISK_RETRY_INTERVAL_S, self._try_reopening_journal)
            return
        self._is_lost = False
        self._changed(fx.DiskRecovered())


def _disk_full_report(path: Path) -> Report:
    what = f"the disk under {path.parent} is full"
    why = "once the reserved space is used up, this node cannot save configuration changes"
    return warning("manager.disk-full", what, why, f"free space: df {quoted(path.parent)}")


def _write_batch(journal: JournalFile, stores: Sequence[fx.WriteJournalData]) -> float:
    """Write a batch of changes to the journal with a single fsync, and return how many seconds that took.

    If one of `stores` rewrites the whole journal, those before it are skipped.
    """
    begun_s = time.monotonic()
    last = max((at for at, store in enumerate(stores) if store.rewrite), default=0)
    data = b"".join(store.data for store in stores[last:])
    if stores[last].rewrite:
        journal.rewrite(data)
    else:
        journal.append(data)
    return time.monotonic() - begun_s
