"""The record on disk: one SQLite file, bounded in entries and age. Every call blocks: it is for a thread of its own.

Write-ahead logging without a sync for each entry: a process that dies loses nothing, a power cut the last moments, which the
other members have. A file that cannot be read is put aside and begun again: the record must never keep a node from starting.
"""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Iterable, Iterator
from pathlib import Path

from standfast.history.history_entries import AGE_US_MAX, ENTRIES_MAX, FILE, FORMAT, SCHEMA, SELECT, Row

PRUNED_AFTER = 500
"""Entries written between two looks at the bounds."""
CACHE_KIB = 128
"""The kernel caches the file anyway. With SQLite's default, the manager would grow by 2 MiB as the record fills."""


class HistoryStore:
    """Rows of history/history_entries.py. Used from one thread."""

    def __init__(self, folder: Path, entries_max: int = ENTRIES_MAX) -> None:
        """Opens or makes the file. Raises OSError or sqlite3.Error when that cannot be."""
        self.path = folder / FILE
        self._entries_max = entries_max
        self._written = 0
        try:
            self._db = self._open()
        except (sqlite3.OperationalError, sqlite3.NotSupportedError):  # access, space or a later release: not the file's fault
            raise
        except sqlite3.DatabaseError:
            self.path.replace(self.path.with_suffix(".damaged"))
            for name in ("-wal", "-shm"):
                Path(f"{self.path}{name}").unlink(missing_ok=True)
            self._db = self._open()

    def _open(self) -> sqlite3.Connection:
        db = sqlite3.connect(self.path, timeout=2.0, isolation_level=None, check_same_thread=False)
        try:
            db.execute("PRAGMA journal_mode=WAL")
            db.execute("PRAGMA synchronous=NORMAL")
            db.execute(f"PRAGMA cache_size=-{CACHE_KIB}")
            version = db.execute("PRAGMA user_version").fetchone()[0]
            if version > FORMAT:
                raise sqlite3.NotSupportedError(f"its format {version} is from a later release")
            for statement in SCHEMA:
                db.execute(statement)
            db.execute(f"PRAGMA user_version={FORMAT}")
        except sqlite3.Error:
            db.close()
            raise
        self.path.chmod(0o640)
        return db

    def add(self, rows: Iterable[Row], now_us: int) -> None:
        """Store rows; those that are there already stay as they are."""
        listed = list(rows)
        with self._transaction():
            self._db.executemany("INSERT OR IGNORE INTO entry VALUES (?, ?, ?, ?, ?)", listed)
        self._written += len(listed)
        if self._written >= PRUNED_AFTER:
            self._written = 0
            self.prune(now_us)

    def prune(self, now_us: int) -> None:
        """Forget what is too old or too much; the last entry of each node stays, for its number."""
        old = "DELETE FROM entry WHERE at_us < ? AND number < (SELECT max(number) FROM entry AS e WHERE e.node = entry.node)"
        with self._transaction():
            self._db.execute(old, (now_us - AGE_US_MAX,))
            edge = self._db.execute(
                "SELECT at_us + 1 FROM entry ORDER BY at_us DESC LIMIT 1 OFFSET ?", (self._entries_max,)
            ).fetchone()
            if edge is not None:
                self._db.execute(old, edge)

    def highest(self) -> dict[str, int]:
        return dict(self._db.execute("SELECT node, max(number) FROM entry GROUP BY node"))

    def after(self, node: str, number: int, limit: int) -> tuple[Row, ...]:
        """Entries of a node after a number, in their order."""
        query = "SELECT node, number, at_us, kind, facts FROM entry WHERE node = ? AND number > ? ORDER BY number LIMIT ?"
        return tuple(self._db.execute(query, (node, number, limit)))

    def between(self, since_us: int, until_us: int, limit: int) -> list[Row]:
        """The last so many entries of a span, oldest first."""
        return list(self._db.execute(SELECT, (since_us, until_us, limit)))[::-1]

    def close(self) -> None:
        """Write everything into the file itself."""
        self._db.close()

    @contextlib.contextmanager
    def _transaction(self) -> Iterator[None]:
        self._db.execute("BEGIN IMMEDIATE")
        try:
            yield
        except BaseException:
            self._db.execute("ROLLBACK")
            raise
        self._db.execute("COMMIT")
