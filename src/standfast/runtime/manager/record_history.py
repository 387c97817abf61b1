"""Stores this node's history entries, shares them with the other members, and reads them for clients.

controller/observers/recorder.py decides what is recorded. The disk is used only in a thread, so it never delays the manager.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.report import Refused, Report, warning
from standfast.client.daemon_connection import Connection
from standfast.controller.controller import Controller
from standfast.controller.node_effects import (
    HistoryQuery,
)
from standfast.controller.observers.observer_effects import LossTimesRead, StoreEntry
from standfast.engine.engine_contract import Broadcast, BroadcastDelivered, ClientEvent, ViewInstalled
from standfast.history import entry_exchange
from standfast.history.history_entries import (
    Entry,
    EntryRow,
    NodeLossTimestamps,
    entry_from_row,
    entry_to_row,
)
from standfast.runtime.dedicated_thread import DedicatedThread
from standfast.runtime.manager.history_store import HistoryStore, is_corruption_error

FLUSH_DELAY_S = 0.5
"""How long entries are collected for one write, which also keeps the write out of the takeover that they describe."""
ENTRY_EXCHANGE_INTERVAL_S = 1.0
QUEUED_ENTRIES_MAX = 10_000


class HistoryRecorder:
    """Keeps this node's history database. Its methods run on the manager's event loop, except those marked otherwise."""

    def __init__(
        self,
        controller: Controller,
        folders: tuple[Path, Path],
        broadcast: Callable[[Broadcast], None],
        on_report: Callable[[Report], None],
    ) -> None:
        """Set up the recorder. `folders` is (state folder, socket folder), and `broadcast` sends a message to all members."""
        self._controller = controller
        self._local = controller.identity.name
        self._state_dir, self._run_dir = folders
        self._broadcast = broadcast
        self._tell = on_report
        self._exchange: entry_exchange.HistoryReplicator | None = None
        self._store: Any = None
        self._thread = DedicatedThread("history")
        # A separate thread asks the cluster layer, because the log must not wait for a disk that hangs.
        self._engine_thread = DedicatedThread("loss-times")
        self._waiting: list[StoreEntry] = []
        self._last_number = 0
        self._is_failing = False
        self._is_stopping = False
        self._view = 0
        self._timers: dict[str, asyncio.TimerHandle] = {}

    def start(self) -> None:
        """Open the history database in the background."""
        self._thread.call(self._open_store).add_done_callback(self._on_store_opened)

    def on_engine_event(self, event: ClientEvent) -> None:
        match event:
            case BroadcastDelivered(payload=payload) if payload.startswith(entry_exchange.HISTORY_MESSAGE_PREFIX):
                self._on_peer_message(payload)
            case ViewInstalled(view=view):
                self._view = view.id.seq
                if self._exchange is not None:
                    self._exchange.on_view(_now_us(), view.members)
                    self._set_timer("exchange", ENTRY_EXCHANGE_INTERVAL_S, self._sync_entries_with_peers)

    def read_loss_times(self, names: Mapping[str, str], on_read: Callable[[LossTimesRead], None]) -> None:
        """Ask the cluster layer in a thread when it last heard each node, and pass the result to `on_read`.

        If the query fails, pass an empty result, because the history and the log wait for the callback.
        """
        try:
            reading = self._engine_thread.call(self._query_node_last_seen_times, names)
        except RuntimeError:  # No thread can be started.
            asyncio.get_running_loop().call_soon(on_read, LossTimesRead({}))
            return
        reading.add_done_callback(
            lambda done: on_read(LossTimesRead({} if done.cancelled() or done.exception() else done.result()))
        )

    async def stop(self) -> None:
        """Write the queued entries, and close the history store."""
        self._is_stopping = True
        for timer in self._timers.values():
            timer.cancel()
        self._flush_queued_entries()
        if self._store is not None:
            await self._thread.call(self._store.close)
        self._thread.close(wait=True)
        self._engine_thread.close(wait=False)

    # ---- entries -------------------------------------------------------------------------------------------------

    def store(self, entry: StoreEntry) -> None:
        if len(self._waiting) < QUEUED_ENTRIES_MAX:
            self._waiting.append(entry)
        self._set_timer("flush", FLUSH_DELAY_S, self._flush_queued_entries)

    def _flush_queued_entries(self) -> None:
        self._timers.pop("flush", None)
        # Entries stay queued until the history database is open.
        if self._waiting and self._store is not None:
            waiting, self._waiting = self._waiting, []
            self._thread.call(self._store_entries, self._store, waiting).add_done_callback(self._on_entries_stored)

    def _did_write_succeed(self, future: asyncio.Future[None]) -> bool:
        """Return True if the write to the history store succeeded. Log the first failure."""
        if future.cancelled() or (fault := future.exception()) is None:
            return not future.cancelled()
        if not self._reopen_if_corrupt(fault) and not self._is_failing:
            what = f"the history in {self._state_dir} cannot be written: events are being lost"
            self._tell(warning("history.not-written", what, str(fault), "free space or repair the disk"))
            self._is_failing = True
        return False

    def _reopen_if_corrupt(self, fault: BaseException) -> bool:
        """If `fault` shows that the history database is corrupt, replace the database with an empty one and return True."""
        if is_corruption_error(fault) and self._store is not None and not self._is_stopping:
            self._thread.call(self._store.close)
            self._store = None
            self._exchange = None
            self._thread.call(self._open_store).add_done_callback(self._on_store_opened)
        return is_corruption_error(fault)

    def _on_store_read_done(self, future: asyncio.Future[Any]) -> None:
        if not future.cancelled() and (fault := future.exception()) is not None:
            self._reopen_if_corrupt(fault)

    def _on_entries_stored(self, future: asyncio.Future[None]) -> None:
        if self._did_write_succeed(future) and self._exchange is not None:
            self._exchange.on_entry_written(self._local, self._last_number)
            self._set_timer("exchange", ENTRY_EXCHANGE_INTERVAL_S, self._sync_entries_with_peers)

    def _set_timer(self, name: str, after_s: float, function: Callable[[], None]) -> None:
        if name not in self._timers:
            self._timers[name] = asyncio.get_running_loop().call_later(after_s, function)

    # ---- in the threads ------------------------------------------------------------------------------------------

    def _open_store(self) -> tuple[Any, dict[str, int], int]:
        store = HistoryStore(self._state_dir)
        return store, store.last_entry_number_by_node(), store.mark_own_entries_possibly_lost(self._local)

    def _store_entries(self, store: Any, entries: list[StoreEntry]) -> None:
        rows = []
        for entry in entries:
            self._last_number = max(self._last_number + 1, entry.at_us)
            rows.append(entry_to_row(Entry(self._local, self._last_number, entry.at_us, entry.kind, entry.facts)))
        store.add(rows, time.time_ns() // 1000)

    def _query_node_last_seen_times(self, names: Mapping[str, str]) -> dict[str, NodeLossTimestamps]:
        """Ask the cluster layer when each node was last seen. Return an empty dict if it does not answer within a second."""
        now_us = _now_us()
        try:
            with Connection("engine", run_dir=str(self._run_dir), timeout_s=1.0) as engine:
                peers = engine.call("engine.status")["status"]["peers"]
            return {names.get(str(peer["node"]), str(peer["name"])): _peer_last_seen_times(peer, now_us) for peer in peers}
        except (Refused, OSError, KeyError, TypeError, ValueError):
            return {}

    # ---- exchange with other members -----------------------------------------------------------------------------

    def _on_store_opened(self, future: asyncio.Future[tuple[Any, dict[str, int], int]]) -> None:
        if future.cancelled():
            return
        if (fault := future.exception()) is not None:
            what = f"no event history is kept in {self._state_dir}"
            remedy = "free space, or check the directory's permissions, and restart"
            self._tell(warning("history.not-kept", what, str(fault), remedy))
            self._waiting.clear()
            return
        self._store, highest, gap_number = future.result()
        if self._store.damage:
            what = f"{self._store.path} was damaged, and is now history.damaged"
            self._tell(warning("history.damaged", what, self._store.damage, "the entries come back from the other nodes"))
        self._last_number = max(self._last_number, highest.get(self._local, 0))
        self._exchange = entry_exchange.HistoryReplicator(self._controller.identity.id, highest)
        self._exchange.begin_own_entry_recovery(self._local, gap_number)
        self._set_timer("flush", FLUSH_DELAY_S, self._flush_queued_entries)
        managers = self._controller.managers
        if managers.view is not None:
            self._exchange.on_view(_now_us(), managers.view.members)
            self._set_timer("exchange", ENTRY_EXCHANGE_INTERVAL_S, self._sync_entries_with_peers)

    def _sync_entries_with_peers(self) -> None:
        self._timers.pop("exchange", None)
        if self._exchange is None or self._controller.managers.view is None:
            return
        had_gap = self._exchange.is_missing_own_entries
        said = self._exchange.step(_now_us())
        if had_gap and not self._exchange.is_missing_own_entries:
            self._thread.call(self._store.mark_own_entries_recovered).add_done_callback(self._did_write_succeed)
        if isinstance(said, entry_exchange.HighestEntryNumbers):
            self._broadcast_message(said)
        elif said is not None:
            node, after = said
            reading = self._thread.call(self._read_entry_batch, node, after)
            reading.add_done_callback(self._on_store_read_done)
            reading.add_done_callback(
                lambda done: None if done.cancelled() or done.exception() else self._broadcast_message(done.result())
            )
        if not self._exchange.is_in_sync:
            self._set_timer("exchange", ENTRY_EXCHANGE_INTERVAL_S, self._sync_entries_with_peers)

    def _read_entry_batch(self, node: str, after_number: int) -> entry_exchange.EntryBatch:
        rows = self._store.node_rows_after_number(node, after_number, entry_exchange.BATCH_ROWS_MAX)
        return entry_exchange.build_entry_batch(self._controller.identity.id, node, after_number, rows)

    def _broadcast_message(self, message: entry_exchange.Message) -> None:
        if self._controller.managers.view is not None:
            self._broadcast(Broadcast(entry_exchange.encode(message, self._view)))

    def _on_peer_message(self, payload: bytes) -> None:
        if self._exchange is None:
            return
        try:
            message = entry_exchange.decode(payload)
            rows: tuple[EntryRow, ...] = self._exchange.on_message(message) if message is not None else ()
            for row in rows:
                entry_from_row(row)
        except Malformed:
            return
        if rows:
            adding = self._thread.call(self._store.add, rows, time.time_ns() // 1000)
            adding.add_done_callback(self._did_write_succeed)
        self._set_timer("exchange", ENTRY_EXCHANGE_INTERVAL_S, self._sync_entries_with_peers)

    # ---- tools ---------------------------------------------------------------------------------------------------

    def read(self, query: HistoryQuery, answer: Callable[[Mapping[str, object] | Refused], None]) -> None:
        """Pass the fields of the reply to `answer`, or the reason why the history cannot be read."""
        if self._store is None:
            answer(Refused(warning("history.not-kept", "this node keeps no history", "", "its log says why")))
            return
        self._flush_queued_entries()
        reading = self._thread.call(self._store.rows_between, query.since_us, query.until_us, query.limit)
        reading.add_done_callback(self._on_store_read_done)
        missing = self._nodes_with_missing_entries()
        reading.add_done_callback(lambda done: answer(_history_query_reply(done, missing)))

    def _nodes_with_missing_entries(self) -> dict[str, list[str]]:
        """Return the names of the nodes whose latest history entries this node may lack.

        Those are the members whose entries have not arrived yet, and the configured nodes that are not members.
        """
        managers = self._controller.managers
        members = managers.view.members if managers.view is not None else (managers.local,)
        lacking = self._exchange.members_with_newer_entries(_now_us()) if self._exchange is not None else ()
        away = [node for node in managers.configured_names if node not in members]
        return {"on_their_way": [managers.name(node) for node in lacking], "out_of_reach": [managers.name(node) for node in away]}


def _history_query_reply(
    future: asyncio.Future[list[EntryRow]], nodes_with_missing_entries: Mapping[str, list[str]]
) -> dict[str, object] | Refused:
    if future.cancelled() or (fault := future.exception()) is not None:
        why = "" if future.cancelled() else str(fault)
        return Refused(warning("history.unreadable", "the history cannot be read", why, "check the disk"))
    entries = [
        {"node": node, "number": number, "at_us": at_us, "kind": kind, "facts": msgspec.Raw(facts.encode())}
        for node, number, at_us, kind, facts in future.result()
    ]
    return {"entries": entries, **nodes_with_missing_entries}


def _peer_last_seen_times(peer: Mapping[str, Any], now_us: int) -> NodeLossTimestamps:
    heard_ms, lost_ms = int(peer.get("silent_ms") or 0), int(peer.get("lost_ms") or 0)
    is_host_up, is_reachable = bool(peer.get("has_answered_ping")), bool(peer.get("reachable"))
    return NodeLossTimestamps.from_ages(now_us, heard_ms, lost_ms, is_host_up=is_host_up, is_reachable=is_reachable)


def _now_us() -> int:
    return time.monotonic_ns() // 1000
