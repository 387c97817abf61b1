"""What a node remembers of one declared path: its versions, their contents, and the entries that were replaced.

All of it is one SQLite file that only root can read. `PRAGMA user_version` is the number of the format. A later format needs a
migration in `Store.__init__`, and a test with tests/unit/files/format-1.sql.
"""

from __future__ import annotations

import hashlib
import os
import sqlite3
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

import msgspec

from standfast.base.declared_files import TREE_BYTES_MAX
from standfast.files.messages import PIECE_BYTES
from standfast.files.replica_effects import Replacement, Save
from standfast.files.versions import Entry, Kind, Name, Version, is_same
from standfast.host.file_tree import TreeFault

FORMAT = 1
KEPT_BYTES_MAX = TREE_BYTES_MAX
KEPT_ENTRIES_MAX = 50_000
"""The limits for replaced entries. The oldest go first. A whole tree fits, so one change can always be taken back."""
KEPT_PER_NAME_MAX = 100
"""A file that changes all the time must not push out the history of the others."""
FREE_BYTES_MIN = 64 << 20
"""No content is stored on a disk with less room, because the cluster's journal is on it too."""
TIDY_AFTER_BYTES = 16 << 20

_SCHEMA = """
BEGIN;
CREATE TABLE state (lineage INTEGER NOT NULL, mount BLOB NOT NULL);
INSERT INTO state VALUES (0, x'2f');
CREATE TABLE versions (name BLOB NOT NULL UNIQUE, version BLOB NOT NULL);
CREATE TABLE contents (digest BLOB PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE pieces (digest BLOB NOT NULL, number INTEGER NOT NULL, data BLOB NOT NULL, PRIMARY KEY (digest, number));
CREATE TABLE kept (batch INTEGER NOT NULL, at_s INTEGER NOT NULL, reason TEXT NOT NULL, name BLOB NOT NULL, entry BLOB NOT NULL);
CREATE INDEX kept_by_name ON kept (name);
CREATE INDEX kept_by_batch ON kept (batch);
CREATE TABLE installing (name BLOB NOT NULL, replacement BLOB NOT NULL);
PRAGMA user_version = 1;
COMMIT;
"""
_ENCODE = msgspec.msgpack.Encoder().encode
_VERSION, _ENTRY, _REPLACEMENT = (
    msgspec.msgpack.Decoder(Version),
    msgspec.msgpack.Decoder(Entry),
    msgspec.msgpack.Decoder(Replacement),
)


class Kept(NamedTuple):
    """An entry that was replaced, or a rival in a conflict. The entries of one `batch` were kept together."""

    batch: int
    at_s: int
    reason: str
    name: Name
    entry: Entry


def store_file(state_dir: Path, declared_path: str) -> Path:
    return state_dir / "files" / f"{hashlib.sha256(declared_path.encode()).hexdigest()[:16]}.sqlite"


class Store:
    """The database of one declared path. Methods raise sqlite3.Error or OSError.

    Invariant: a digest is in `contents` only if `pieces` has all of its content, verified.
    """

    def __init__(self, file: Path) -> None:
        self._file = file
        file.touch(0o600)
        # The thread that previews a change reads contents too.
        self._db = sqlite3.connect(file, check_same_thread=False)
        try:
            for setting in (
                "page_size=16384",
                "locking_mode=EXCLUSIVE",
                "journal_mode=WAL",
                "synchronous=FULL",
                "journal_size_limit=4194304",
            ):
                self._db.execute(f"PRAGMA {setting}")
            (found,) = self._db.execute("PRAGMA user_version").fetchone()
            if found == 0:
                self._db.executescript(_SCHEMA)
            elif found != FORMAT:
                raise TreeFault(f"{file} has format {found}, which a later release has written")
            self._digests = {digest for (digest,) in self._db.execute("SELECT digest FROM contents")}
        except (sqlite3.Error, OSError):
            self._db.close()
            raise
        self._bytes_since_tidy = TIDY_AFTER_BYTES
        self._room_bytes = 0

    def close(self) -> None:
        self._db.close()

    # ---- versions --------------------------------------------------------------------------------------------------

    def load(self) -> Save:
        lineage, mount = self._db.execute("SELECT lineage, mount FROM state").fetchone()
        rows = self._db.execute("SELECT name, version FROM versions ORDER BY rowid")
        return Save(lineage, os.fsdecode(mount), {name: _VERSION.decode(data) for name, data in rows})

    def save(self, save: Save) -> None:
        """Store the versions, keep the entries that they replace, and end the installation, all in one transaction."""
        replaced = {}
        for name, version in save.versions.items():
            row = self._db.execute("SELECT version FROM versions WHERE name = ?", (name,)).fetchone()
            if row and (old := _VERSION.decode(row[0]).entry) and not is_same(old, version.entry):
                replaced[name] = old
        with self._db:
            self._keep(replaced, "edited here")
            self._db.execute("UPDATE state SET lineage = ?, mount = ?", (save.lineage, os.fsencode(save.mount)))
            rows = ((name, _ENCODE(version)) for name, version in save.versions.items())
            self._db.executemany("INSERT OR REPLACE INTO versions VALUES (?, ?)", rows)
            self._db.executemany("DELETE FROM versions WHERE name = ?", ((name,) for name in save.forgotten))
            self._db.execute("DELETE FROM installing")

    # ---- installations ---------------------------------------------------------------------------------------------

    def begin_install(self, replacements: Mapping[Name, Replacement], reason: str) -> None:
        """Keep the entries that are about to be replaced, and record what a crash would leave half done."""
        with self._db:
            self._keep({name: each.before for name, each in replacements.items() if each.before}, reason)
            self._db.executemany("INSERT INTO installing VALUES (?, ?)", ((n, _ENCODE(r)) for n, r in replacements.items()))

    def unfinished_install(self) -> dict[Name, Replacement]:
        return {name: _REPLACEMENT.decode(data) for name, data in self._db.execute("SELECT name, replacement FROM installing")}

    def end_install(self) -> None:
        with self._db:
            self._db.execute("DELETE FROM installing")

    # ---- replaced entries ------------------------------------------------------------------------------------------

    def keep(self, entries: Mapping[Name, Entry], reason: str) -> None:
        with self._db:
            self._keep(entries, reason)

    def _keep(self, entries: Mapping[Name, Entry], reason: str) -> None:
        (batch,) = self._db.execute("SELECT coalesce(max(batch), 0) + 1 FROM kept").fetchone()
        newest_first = "FROM kept WHERE name = ? ORDER BY rowid DESC"
        for name, entry in entries.items():
            newest = self._db.execute(f"SELECT entry {newest_first} LIMIT 1", (name,)).fetchone()
            if newest and is_same(_ENTRY.decode(newest[0]), entry):
                continue
            self._db.execute("INSERT INTO kept VALUES (?, ?, ?, ?, ?)", (batch, int(time.time()), reason, name, _ENCODE(entry)))
            surplus = f"DELETE FROM kept WHERE rowid IN (SELECT rowid {newest_first} LIMIT -1 OFFSET ?)"  # noqa: S608
            self._db.execute(surplus, (name, KEPT_PER_NAME_MAX))
            self._bytes_since_tidy += entry.size + 4096

    def kept(self) -> list[Kept]:
        """Return the kept entries, oldest first."""
        rows = self._db.execute("SELECT batch, at_s, reason, name, entry FROM kept ORDER BY rowid")
        return [Kept(batch, at_s, reason, name, _ENTRY.decode(entry)) for batch, at_s, reason, name, entry in rows]

    @property
    def needs_tidying(self) -> bool:
        return self._bytes_since_tidy >= TIDY_AFTER_BYTES

    def tidy(self, in_use: Iterable[Entry | None]) -> None:
        """Drop the oldest kept entries beyond the limits, and all content that neither the rest nor `in_use` refers to."""
        needed = {entry.content for entry in in_use if entry}
        size, dropped = 0, []
        for count, (row, data) in enumerate(self._db.execute("SELECT rowid, entry FROM kept ORDER BY rowid DESC").fetchall()):
            entry = _ENTRY.decode(data)
            size += 0 if entry.content in needed else entry.size
            if count < KEPT_ENTRIES_MAX and size <= KEPT_BYTES_MAX:
                needed.add(entry.content)
            else:
                dropped.append((row,))
        unused = [
            row for row in self._db.execute("SELECT digest FROM contents UNION SELECT digest FROM pieces") if row[0] not in needed
        ]
        self._digests.difference_update(digest for (digest,) in unused)
        with self._db:
            self._db.executemany("DELETE FROM kept WHERE rowid = ?", dropped)
            self._db.executemany("DELETE FROM contents WHERE digest = ?", unused)
            self._db.executemany("DELETE FROM pieces WHERE digest = ?", unused)
        self._bytes_since_tidy = 0

    # ---- contents --------------------------------------------------------------------------------------------------

    def lacks(self, entry: Entry | None) -> bool:
        """Return True if the entry is a file whose content is not stored."""
        return entry is not None and entry.kind is Kind.FILE and entry.size > 0 and entry.content not in self._digests

    def pieces(self, digest: bytes) -> Iterator[bytes]:
        """Yield a content piece by piece. Raise TreeFault at the end if it is missing or damaged."""
        hashed = hashlib.sha256()
        for piece in self.unverified_pieces(digest):
            hashed.update(piece)
            yield piece
        if hashed.digest() != digest:
            raise TreeFault(f"a content is missing from {self._file}")

    def unverified_pieces(self, digest: bytes) -> Iterator[bytes]:
        """Yield what is stored of a content. No statement stays open, so the caller may pause between the pieces."""
        number = 0
        while row := self._db.execute("SELECT data FROM pieces WHERE digest = ? AND number = ?", (digest, number)).fetchone():
            yield row[0]
            if len(row[0]) < PIECE_BYTES:
                return
            number += 1

    def add(self, digest: bytes, pieces: Iterable[bytes]) -> None:
        if digest not in self._digests:
            writer = self.writer(digest)
            for piece in pieces:
                writer.add(piece)

    def writer(self, digest: bytes) -> ContentWriter:
        """Begin to store a content. It becomes durable with the next transaction."""
        self._db.execute("DELETE FROM pieces WHERE digest = ?", (digest,))
        return ContentWriter(self, digest)

    def add_piece(self, digest: bytes, number: int, data: bytes) -> None:
        self._bytes_since_tidy += len(data)
        self._room_bytes -= len(data)
        if self._room_bytes < 0:
            disk = os.statvfs(self._file)
            if disk.f_bavail * disk.f_frsize < FREE_BYTES_MIN:
                raise TreeFault(f"the disk of {self._file.parent} is nearly full")
            self._db.commit()  # An open transaction takes its room twice.
            self._room_bytes = FREE_BYTES_MIN // 4
        self._db.execute("INSERT INTO pieces VALUES (?, ?, ?)", (digest, number, data))

    def mark_complete(self, digest: bytes) -> None:
        self._db.execute("INSERT OR IGNORE INTO contents VALUES (?)", (digest,))
        self._digests.add(digest)


class ContentWriter:
    """Stores one content, and makes it available as soon as its pieces match the digest."""

    def __init__(self, store: Store, digest: bytes) -> None:
        self.digest = digest
        self._store, self._count, self._hashed = store, 0, hashlib.sha256()

    def add(self, piece: bytes) -> None:
        self._store.add_piece(self.digest, self._count, piece)
        self._count += 1
        self._hashed.update(piece)
        if self._hashed.digest() == self.digest:
            self._store.mark_complete(self.digest)
