"""Gives a copy new folders beside the old data, and exchanges the two once the copy is complete. No data is deleted.

The server's user may control the folders, so root works in each through `pinned_folder`.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import pwd
import shutil
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path

from standfast.base.report import Refused, error
from standfast.host.atomic_file import sync_folder
from standfast.host.mount_table import read_mounts
from standfast.host.trusted_paths import pinned_folder, without_links
from standfast.shell.databases.programs import run

COPY_SUFFIX = ".incomplete-copy"
LOST_AND_FOUND = "lost+found"
RESERVE_BYTES = 256 * 2**20
"""The room that must stay free on a server's disk, for its log."""
CARRIED_BYTES_MAX = 256 * 2**20
"""Old data of up to this size may be carried to another disk. That covers the empty server of a package."""
COUNTING_S_MAX = 5.0
"""A server can have millions of files. The size of those that were counted by then serves as a lower bound."""


class NewFolders:
    """The folders into which a copy goes, for the data directory and for each of the `other_places` that the data has.

    The data directory itself is renamed. That is impossible for a mount point, and other places may be shared with another
    server. In those, the entries are moved instead, and the folders for the copy and for the old data lie inside, with names
    that begin with `ignored_prefix`.
    """

    def __init__(self, data: Path, other_places: Iterable[Path], ignored_prefix: str, old_suffix: str) -> None:
        self.places = (data, *other_places)
        self._prefix, self._old_suffix = ignored_prefix, old_suffix
        self._renamed = None if _is_mount_point(data) else data

    def new(self, place: Path) -> Path:
        return self._beside(place, COPY_SUFFIX) if place == self._renamed else self._beside(place, COPY_SUFFIX) / "data"

    def old(self, place: Path) -> Path:
        outer = self._beside(place, self._old_suffix)
        # pg_rewind skips such a name only below the top level. It would otherwise copy the old data to the other host.
        return outer if place == self._renamed else outer / f"{self._prefix.lstrip('.')}-data"

    def _beside(self, place: Path, suffix: str) -> Path:
        return place.with_name(place.name + suffix) if place == self._renamed else place / (self._prefix + suffix)

    def require_room(self, sizes_bytes: Mapping[Path, int]) -> None:
        """Raise Refused unless each disk has room for the sizes of its places. This needs no new folder yet."""
        needed_bytes = Counter[int]()
        for place in self.places:
            outer = self._beside(place, COPY_SUFFIX)
            folder = next(filter(Path.exists, outer.parents))
            disk = folder.stat().st_dev
            needed_bytes[disk] += sizes_bytes.get(place, 0) - bytes_in([outer])  # What a killed copy has left is deleted first.
            _require_free_bytes(folder, needed_bytes[disk], shutil.disk_usage(folder).free)

    def require_room_for_rest(self, rest_bytes: int) -> None:
        """Raise Refused if the rest of a running copy does not fit, or if one of its disks is nearly full."""
        disks = {os.stat(new).st_dev: (new.parent, shutil.disk_usage(new).free) for new in map(self.new, self.places)}
        _require_free_bytes(self.places[0], rest_bytes, sum(free_bytes for _, free_bytes in disks.values()))
        for folder, free_bytes in disks.values():
            _require_free_bytes(folder, 0, free_bytes)

    @contextlib.contextmanager
    def made(self, user: str) -> Iterator[None]:
        """Create the new folders for `user`, and delete what is left of them after the block. One copy runs at a time."""
        self.refuse_foreign_places(user)
        with contextlib.ExitStack() as cleanup:
            for place in self.places:
                outer = self._beside(place, COPY_SUFFIX)
                for folder in reversed(outer.parents):
                    if not folder.exists():
                        _make_folder(folder, user, 0o700 if folder == place else 0o755)
                parent = cleanup.enter_context(pinned_folder(outer.parent))
                if place == self.places[0]:
                    cleanup.enter_context(_locked(parent))
                shutil.rmtree(parent / outer.name, ignore_errors=True)
                cleanup.callback(shutil.rmtree, parent / outer.name, ignore_errors=True)
                for folder in dict.fromkeys((outer, self.new(place))):
                    _make_folder(folder, user)
            yield

    def refuse_foreign_places(self, user: str) -> None:
        """The paths come from another host, so they may name anything here."""
        for place in filter(Path.is_dir, map(without_links, self.places)):
            if place.stat().st_uid != pwd.getpwnam(user).pw_uid and any(map(self._is_data, place.iterdir())):
                remedy = f"empty it, or give it to {user} if its files are the server's"
                raise Refused(error("database.foreign", f"{place} is not empty, and does not belong to {user}", "", remedy))
        data = self.places[0]
        if inner := next((each for each in _mount_points() if data in each.parents), None):
            why = "it would leave with the old data, and hide the new files after the next boot"
            remedy = "mount it outside the data directory, and put a symbolic link in its place"
            raise Refused(error("database.mount", f"{inner} is a mount point", why, remedy))

    def _is_data(self, entry: Path) -> bool:
        return not entry.name.startswith((self._prefix + ".", LOST_AND_FOUND))

    def exchange(self, user: str) -> None:
        """Put the copy in its places, and set the old data aside."""
        for place in self.places:
            if place != self._renamed:
                self._exchange_entries(place, user)
                continue
            with pinned_folder(place.parent) as parent:
                if place.exists():
                    _move([parent / place.name], parent / self.old(place).name, "--no-target-directory")
                (parent / self.new(place).name).rename(parent / place.name)
                sync_folder(parent)

    def with_old_data(self) -> list[Path]:
        """Return the folders into which `exchange` has moved old data."""
        return [old for old in map(self.old, self.places) if old.exists()]

    def move_old_data_out(self) -> list[Path]:
        """Move old data from inside a place to beside it, if that is cheap. Return the folders that then hold old data."""
        found: list[Path] = []
        for place in (each for each in self.places if self.old(each).exists()):
            old, beside = self.old(place), place.with_name(place.name + self._old_suffix)
            if old != beside:
                with contextlib.suppress(OSError, Refused):  # The data then stays where it is.
                    _carry_out(old, beside)
            found += filter(Path.exists, dict.fromkeys((old, beside)))
        return found

    def _exchange_entries(self, place: Path, user: str) -> None:
        with pinned_folder(place) as folder, pinned_folder(self.new(place)) as copy:
            new = list(filter(self._is_data, copy.iterdir()))
            # A tablespace has one folder for each major version. Only the one that the copy brings belongs to this server.
            is_shared = place != self.places[0] and all(entry.name.startswith("PG_") for entry in new)
            entries = [folder / entry.name for entry in new] if is_shared else folder.iterdir()
            if old := [each for each in entries if os.path.lexists(each) and self._is_data(each)]:
                for each in (self.old(place).parent, self.old(place)):
                    _make_folder(each, user)
                with pinned_folder(self.old(place)) as aside:
                    _move(old, aside, "--")
                    sync_folder(aside)
            for entry in new:
                entry.rename(folder / entry.name)
            _give_to(folder, user, 0o700)
            sync_folder(folder)
        give_away_lost_and_found(place, user)


def has_foreign_lost_and_found(place: Path, user: str) -> bool:
    """A mount point has that folder, which only root can read. The servers' tools fail at a folder that they cannot read."""
    folder = place / LOST_AND_FOUND
    return folder.is_dir() and folder.lstat().st_uid != pwd.getpwnam(user).pw_uid


def give_away_lost_and_found(place: Path, user: str) -> None:
    if has_foreign_lost_and_found(place, user):
        with pinned_folder(place / LOST_AND_FOUND) as folder:
            _give_to(folder, user, 0o700)


def bytes_in(paths: Iterable[Path], copied: Callable[[list[str]], Iterable[str]] = list) -> int:
    """Return a lower bound for the size of these files and folders. `copied` chooses among the names of a folder's files."""
    total_bytes, until_s = 0, time.monotonic() + COUNTING_S_MAX
    for path in paths:
        for folder, _, names in os.walk(path) if path.is_dir() else [(str(path.parent), [], [path.name])]:
            for name in copied(names):
                if time.monotonic() > until_s:
                    return total_bytes
                with contextlib.suppress(OSError):  # The server has deleted the file meanwhile.
                    status = os.lstat(os.path.join(folder, name))
                    total_bytes += min(status.st_size, status.st_blocks * 512)  # A file may have holes, or be compressed.
    return total_bytes


def megabytes(size_bytes: int) -> str:
    return f"{size_bytes / 10**6:,.0f} MB"


def _require_free_bytes(folder: Path, needed_bytes: int, free_bytes: int) -> None:
    if needed_bytes + RESERVE_BYTES > free_bytes:
        why = f"it needs {megabytes(needed_bytes + RESERVE_BYTES)} more, and {megabytes(free_bytes)} are free"
        remedy = "free some room, and run this again. The old data is untouched"
        raise Refused(error("database.no-room", f"the copy does not fit on the disk of {folder}", why, remedy))


def _carry_out(old: Path, beside: Path) -> None:
    """Move the folder `old` to `beside`, and remove its parent. Do nothing if that needs a large copy, or one into memory."""
    with pinned_folder(old.parent) as inside, pinned_folder(beside.parent) as outside:
        source, target = inside / old.name, outside / beside.name
        if os.path.lexists(target):
            return
        try:
            source.rename(target)
        except OSError:
            limit_bytes = min(CARRIED_BYTES_MAX, shutil.disk_usage(outside).free - RESERVE_BYTES)
            if _is_in_memory(outside) or bytes_in([source]) > limit_bytes:
                return
            with contextlib.ExitStack() as failure:
                failure.callback(shutil.rmtree, target, ignore_errors=True)
                run(["cp", "--archive", "--no-target-directory", source, target])
                run(["sync", "--file-system", outside])
                failure.pop_all()
            shutil.rmtree(source)
    with pinned_folder(old.parent.parent) as place:
        (place / old.parent.name).rmdir()


def _is_in_memory(folder: Path) -> bool:
    return run(["stat", "--file-system", "--format=%T", f"{folder}/."]).strip() == "tmpfs"


def _move(sources: list[Path], target: Path, option: str) -> None:
    """Unlike rename(2), mv also moves a folder on a container's overlay file system. Ctrl-C does not reach it."""
    run(["mv", option, *sources, target], timeout_s=None, start_new_session=True)


def _is_mount_point(path: Path) -> bool:
    """os.path.ismount misses a bind mount from the same file system."""
    return path in _mount_points()


def _mount_points() -> list[Path]:
    return [mount.path for mount in read_mounts()]


def _make_folder(folder: Path, user: str, mode: int = 0o700) -> None:
    with pinned_folder(folder.parent) as parent:
        (parent / folder.name).mkdir(mode=mode)
    with pinned_folder(folder) as made:
        _give_to(made, user, mode)


def _give_to(folder: Path, user: str, mode: int) -> None:
    owner = pwd.getpwnam(user)
    os.chown(folder, owner.pw_uid, owner.pw_gid)
    folder.chmod(mode)


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    handle = os.open(folder, os.O_RDONLY)
    try:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Refused(error("database.busy", "another rebuild is running on this host")) from None
        yield
    finally:
        os.close(handle)
