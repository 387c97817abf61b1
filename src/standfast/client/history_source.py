"""Reads the event history from the manager or, if no manager is running, directly from its SQLite file."""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING, Any, NamedTuple

from standfast.base.byte_reader import Malformed
from standfast.base.exit_codes import EXIT_DISCONNECTED
from standfast.base.report import Refused, error
from standfast.client.local_files import STATE_DIR
from standfast.history.history_entries import (
    ENTRIES_MAX,
    FILE,
    SELECT_ENTRIES_SQL,
    STORE_FORMAT_VERSION,
    Entry,
    entry_from_json,
    entry_from_row,
)

if TYPE_CHECKING:
    from collections.abc import Callable

HISTORY_WAIT_S_MAX = 5.0
"""How long a command waits for the entries of other members. After a member has joined, they take about this long."""
HISTORY_POLL_INTERVAL_S = 0.5


class HistoryExcerpt(NamedTuple):
    """Entries of the cluster's event history, oldest first, with the nodes whose entries may be missing.

    `on_their_way` names the members whose entries are still being transferred. `out_of_reach` names the nodes that have left
    the cluster and have sent no entries since.
    """

    entries: tuple[Entry, ...]
    on_their_way: tuple[str, ...] = ()
    out_of_reach: tuple[str, ...] = ()


def read_history(call: Callable[..., dict[str, Any]], since_us: int = 0, limit: int = ENTRIES_MAX) -> tuple[Entry, ...]:
    return read_history_excerpt(call, since_us, limit).entries


def read_history_excerpt(call: Callable[..., dict[str, Any]], since_us: int = 0, limit: int = ENTRIES_MAX) -> HistoryExcerpt:
    """Fetch the newest `limit` entries of the cluster's event history since `since_us`. Raises Refused.

    `call` is the function that sends a request to the manager.
    """
    try:
        reply = call("history", since_us=since_us, limit=limit)
    except Refused as refused:
        path = os.path.join(STATE_DIR, FILE)
        if refused.exit_code != EXIT_DISCONNECTED or not os.path.exists(path):
            raise
        return HistoryExcerpt(_read_history_database(path, since_us, limit))
    entries = tuple(entry for data in reply["entries"] if (entry := _read_entry_or_none(entry_from_json, data)) is not None)
    return HistoryExcerpt(entries, tuple(reply.get("on_their_way", ())), tuple(reply.get("out_of_reach", ())))


def read_merged_history(call: Callable[..., dict[str, Any]], since_us: int = 0, limit: int = ENTRIES_MAX) -> HistoryExcerpt:
    """Fetch the history like `read_history_excerpt`, but wait briefly for entries that are on their way."""
    until_s = time.monotonic() + HISTORY_WAIT_S_MAX
    while (excerpt := read_history_excerpt(call, since_us, limit)).on_their_way and time.monotonic() < until_s:
        time.sleep(HISTORY_POLL_INTERVAL_S)
    return excerpt


def _read_history_database(path: str, since_us: int, limit: int) -> tuple[Entry, ...]:
    import sqlite3

    try:
        database = sqlite3.connect(path, timeout=2.0)
        try:
            version = database.execute("PRAGMA user_version").fetchone()[0]
            if version > STORE_FORMAT_VERSION:
                raise sqlite3.NotSupportedError(f"its format {version} is from a later release")
            rows = database.execute(SELECT_ENTRIES_SQL, (since_us, 2**62, limit)).fetchall()
        finally:
            database.close()
    except sqlite3.Error as fault:
        is_damaged = type(fault) is sqlite3.DatabaseError
        remedy = "crm cluster start replaces it with the other nodes' history" if is_damaged else "read it as root"
        raise Refused(error("history.unreadable", f"{path} cannot be read", str(fault), remedy)) from fault
    return tuple(entry for row in reversed(rows) if (entry := _read_entry_or_none(entry_from_row, row)) is not None)


def _read_entry_or_none(read: Callable[[Any], Entry], data: Any) -> Entry | None:
    try:
        return read(data).attributed_to_remote_node()
    except Malformed:  # Skip a malformed entry, so that the others are still shown.
        return None
