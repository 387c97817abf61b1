"""Takes a stopped PostgreSQL copy back to where another's history has left it, with pg_rewind."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import threading
import time

from standfast.host.atomic_file import write_file
from standfast.runtime.databases.driver import CommandFailed
from standfast.runtime.databases.postgresql_files import PostgresqlFiles, parse_lsn

_UNFINISHED = "rewind-unfinished"
_FORK = re.compile(r"diverged at WAL location (\S+) on timeline (\d+)")


class Rewind:
    """Runs pg_rewind in the background.

    A rewind that has failed halfway leaves data that may start, and is wrong. So a file in `tmpdir` marks the copy until the
    rewind has succeeded. It names the inode of the control file, and thus does not bar a copy that has replaced that one.
    """

    def __init__(self, files: PostgresqlFiles) -> None:
        self._files = files
        self._thread: threading.Thread | None = None
        self.failure = ""

    @property
    def is_running(self) -> bool:
        return self._thread is not None and self._thread.is_alive()

    @property
    def has_spoiled_copy(self) -> bool:
        mark = self._files.folder / _UNFINISHED
        return mark.exists() and mark.read_text() == self._copy_id()

    @property
    def would_delete_old_data(self) -> bool:
        """Return True if a rebuild has set data aside inside this copy. An empty folder of that name came from a source."""
        return any(any(self._files.data.glob(f"{place}pgsql_tmp.old-*/*")) for place in ("", "pg_tblspc/*/", "pg_wal/"))

    def begin(self, source: str) -> None:
        if not self.is_running:
            self.failure, self._thread = "", threading.Thread(target=self._rewind, args=(source,), daemon=True)
            self._thread.start()

    def _copy_id(self) -> str:
        return str((self._files.data / "global/pg_control").stat().st_ino)

    def _rewind(self, source: str) -> None:
        if self.would_delete_old_data:
            self.failure = "a rewind would delete the old data that a rebuild has set aside"
            return
        # pg_rewind treats all of a tablespace's folder as its own, although each major version has only a subfolder there.
        if any(len(list(place.glob("PG_*"))) > 1 for place in self._files.data.glob("pg_tblspc/*")):
            self.failure = "a rewind would overwrite the files that another version of PostgreSQL has in a tablespace"
            return
        try:
            # A missing right, setting or log segment shows in the trial, which changes nothing.
            if fork := _FORK.search(self._run(source, "--dry-run")):
                self._keep_log(int(fork[2]), parse_lsn(fork[1]))
                write_file(self._files.folder / _UNFINISHED, self._copy_id().encode())
                self._run(source)
                (self._files.folder / _UNFINISHED).unlink()
        except (CommandFailed, OSError) as fault:
            self.failure = f"the rewind has failed: {fault}"

    def _run(self, source: str, *options: str) -> str:
        command = [str(self._files.programs / "pg_rewind"), "-D", str(self._files.data), f"--source-server={source}", *options]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", check=False)
        if done.returncode:
            raise CommandFailed(" ".join(line for line in done.stderr.splitlines() if "error" in line or "fatal" in line))
        return done.stdout + done.stderr

    def _keep_log(self, timeline: int, fork: int) -> None:
        """Save the log from the fork on. It has every change that the rewind discards, and pg_waldump reads it."""
        control = self._files.control_data()
        if not control:
            raise CommandFailed("pg_controldata cannot read this copy")
        size = int(control["Bytes per WAL segment"])
        end = max(parse_lsn(control["Minimum recovery ending location"]), parse_lsn(control["Latest checkpoint location"]))
        folder = self._files.folder / f"rewound-{time.strftime('%Y%m%d-%H%M%S')}"
        folder.mkdir(0o700, exist_ok=True)
        for name in self._files.segments():
            begin = (int(name[8:16], 16) << 32) + int(name[16:], 16) * size
            if int(name[:8], 16) >= timeline and fork - size < begin <= end:
                shutil.copyfile(self._files.data / "pg_wal" / name, folder / name)


def has_left_newest_timeline(files: PostgresqlFiles) -> bool:
    """Return True if the stopped copy has a timeline's history file, and has written past the point where that one forks off."""
    control = files.control_data()
    newest = max((int(path.stem, 16) for path in files.data.glob(f"pg_wal/{'[0-9A-F]' * 8}.history")), default=1)
    if not control or newest == 1:
        return False
    checkpoint = parse_lsn(control["Latest checkpoint location"]) + 1, int(control["Latest checkpoint's TimeLineID"])
    replayed = parse_lsn(control["Minimum recovery ending location"]), int(control["Min recovery ending loc's timeline"])
    position, timeline = max(checkpoint, replayed)
    return not files.copy_at("", newest, sys.maxsize).contains(files.copy_at("", timeline, position))
