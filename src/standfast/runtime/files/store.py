"""What a node remembers of one declared path: its versions, their contents, and the entries that were replaced.

All of it is one SQLite file that only root can read. `PRAGMA user_version` is the number of the format. A later format needs a
migration in `Store.__init__`, and a test with tests/unit/files/format-1.sql.
"""

from __future__ import annotations

import hashlib
import itertools
import os
import sqlite3
import time
from collections import Counter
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
"""The limits for replaced entries. The oldest batches go first. A whole tree fits, so one change can always be taken back."""
KEPT_PER_NAME_MAX = 100
"""A batch goes once each of its names is in this many newer ones, so that a busy file pushes out no other file's history."""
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
    msgspec.msgpack.Decoder(Entry | None),
    msgspec.msgpack.Decoder(Replacement),
)


class Kept(NamedTuple):
    """An entry that was replaced, or a rival in a conflict. It is None if the change has added the name.

    A `batch` holds every name of one change, so that bringing it back undoes all of that change.
    """

    batch: int
    at_s: int
    reason: str
    name: Name
    entry: Entry | None


def store_file(state_dir: Path, declared_path: str) -> Path:
    return state_dir / "files" / f"{hashlib.sha256(declared_path.encode()).hexdigest()[:16]}.sqlite"


class Store:
    """The database of one declared path. Methods raise sqlite3.Error or OSError.

    Invariants:

    - A digest is in `contents` only if `pieces` has all of its content, verified.
    - A batch of `kept` is there whole, or not at all.
    """

    def __init__(self, file: Path) -> None:
        self._file = file
        file.touch(0o600)
        # The thread that previews a change reads contents too.
        self._db = sqlite3.connect(file, check_same_thread=False)
        try:
            for setting in (
                "page_size=32768",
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
        (has_versions,) = self._db.execute("SELECT EXISTS (SELECT * FROM versions)").fetchone()
        for name, version in save.versions.items() if has_versions else ():
            row = self._db.execute("SELECT version FROM versions WHERE name = ?", (name,)).fetchone()
            if not is_same(old := _VERSION.decode(row[0]).entry if row else None, version.entry):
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
            self._keep({name: each.before for name, each in replacements.items()}, reason)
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

    def _keep(self, entries: Mapping[Name, Entry | None], reason: str) -> None:
        if not any(entry and entry.kind is not Kind.FOLDER for entry in entries.values()):
            # Nothing is lost if names are only added. A folder is kept without them, which may be a whole first copy.
            entries = {name: entry for name, entry in entries.items() if entry}
        if self._is_kept_already(entries):
            return
        (batch,) = self._db.execute("SELECT coalesce(max(batch), 0) + 1 FROM kept").fetchone()
        at_s = int(time.time())
        rows = ((batch, at_s, reason, name, _ENCODE(entry)) for name, entry in entries.items())
        self._db.executemany("INSERT INTO kept VALUES (?, ?, ?, ?, ?)", rows)
        self._bytes_since_tidy += sum(4096 + (entry.size if entry else 0) for entry in entries.values())

    def _is_kept_already(self, entries: Mapping[Name, Entry | None]) -> bool:
        """Return True if one batch is the newest of all these names, and has these entries. A retry then adds no batch."""
        newest, batches = "SELECT batch, entry FROM kept WHERE name = ? ORDER BY rowid DESC LIMIT 1", set()
        for name, entry in entries.items():
            row = self._db.execute(newest, (name,)).fetchone()
            if row is None and entry is None:
                continue
            if row is None or not is_same(_ENTRY.decode(row[1]), entry):
                return False
            batches.add(row[0])
        return len(batches) <= 1

    def kept(self) -> list[Kept]:
        """Return the kept entries, oldest first."""
        rows = self._db.execute("SELECT batch, at_s, reason, name, entry FROM kept ORDER BY rowid")
        return [Kept(batch, at_s, reason, name, _ENTRY.decode(entry)) for batch, at_s, reason, name, entry in rows]

    @property
    def needs_tidying(self) -> bool:
        return self._bytes_since_tidy >= TIDY_AFTER_BYTES

    def tidy(self, in_use: Iterable[Entry | None]) -> None:
        """Drop the oldest batches beyond the limits, and all content that neither the rest nor `in_use` refers to."""
        needed = {entry.content for entry in in_use if entry}
        size, count, dropped, newer = 0, 0, [], Counter[Name]()
        for number, members in itertools.groupby(reversed(self.kept()), lambda each: each.batch):
            batch = {each.name: each.entry for each in members}
            sizes = {entry.content: entry.size for entry in batch.values() if entry and entry.content not in needed}
            is_outnumbered = all(newer[name] >= KEPT_PER_NAME_MAX for name in batch)
            if not is_outnumbered:
                size, count = size + sum(sizes.values()), count + len(batch)
                newer.update(batch.keys())
            if is_outnumbered or count > KEPT_ENTRIES_MAX or size > KEPT_BYTES_MAX:
                dropped.append((number,))
            else:
                needed.update(sizes)
        unused = [
            row for row in self._db.execute("SELECT digest FROM contents UNION SELECT digest FROM pieces") if row[0] not in needed
        ]
        self._digests.difference_update(digest for (digest,) in unused)
        with self._db:
            self._db.executemany("DELETE FROM kept WHERE batch = ?", dropped)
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

    def add(self, digest: bytes, content: bytes | Iterable[bytes]) -> None:
        """Store a content. The caller vouches for the digest of a single piece, while several pieces are verified."""
        if digest in self._digests:
            return
        if isinstance(content, bytes):
            self.add_piece(digest, 0, content)
            self.mark_complete(digest)
            return
        writer = ContentWriter(self, digest)
        for piece in content:
            writer.add(piece)

    def add_piece(self, digest: bytes, number: int, data: bytes) -> None:
        self._bytes_since_tidy += len(data)
        self._room_bytes -= len(data)
        if self._room_bytes < 0:
            disk = os.statvfs(self._file)
            if disk.f_bavail * disk.f_frsize < FREE_BYTES_MIN:
                raise TreeFault(f"the disk of {self._file.parent} is nearly full")
            self._db.commit()  # An open transaction takes its room twice.
            self._room_bytes = FREE_BYTES_MIN // 4
        self._db.execute("INSERT OR REPLACE INTO pieces VALUES (?, ?, ?)", (digest, number, data))
        if len(data) == PIECE_BYTES:  # A reader goes on after a full piece, and must not find what a failed attempt has left.
            self._db.execute("DELETE FROM pieces WHERE digest = ? AND number > ?", (digest, number))

    def mark_complete(self, digest: bytes) -> None:
        self._db.execute("INSERT OR IGNORE INTO contents VALUES (?)", (digest,))
        self._digests.add(digest)


class ContentWriter:
    """Stores one content, and makes it available as soon as its pieces match the digest. The next transaction syncs it."""

    def __init__(self, store: Store, digest: bytes) -> None:
        self.digest = digest
        self._store, self._count, self._hashed = store, 0, hashlib.sha256()

    def add(self, piece: bytes) -> None:
        self._store.add_piece(self.digest, self._count, piece)
        self._count += 1
        self._hashed.update(piece)
        if self._hashed.digest() == self.digest:
            self._store.mark_complete(self.digest)
