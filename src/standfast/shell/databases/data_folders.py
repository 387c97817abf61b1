"""Gives a copy new folders beside the old data, and exchanges the two once the copy is complete. No data is deleted.

The server's user may control the folders, so root works in each through `pinned_folder`.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import pwd
import shutil
from collections.abc import Iterable, Iterator
from pathlib import Path

from standfast.base.report import Refused, error
from standfast.host.atomic_file import sync_folder
from standfast.host.trusted_paths import pinned_folder, without_links
from standfast.shell.databases.programs import run

COPY_SUFFIX = ".incomplete-copy"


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
        return self._beside(place, self._old_suffix) if place == self._renamed else self._beside(place, self._old_suffix) / "data"

    def _beside(self, place: Path, suffix: str) -> Path:
        return place.with_name(place.name + suffix) if place == self._renamed else place / (self._prefix + suffix)

    def free_bytes(self) -> int:
        return sum({os.stat(new).st_dev: shutil.disk_usage(new).free for new in map(self.new, self.places)}.values())

    @contextlib.contextmanager
    def made(self, user: str) -> Iterator[None]:
        """Create the new folders for `user`, and delete what is left of them after the block. One copy runs at a time."""
        self._refuse_foreign_places(user)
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

    def _refuse_foreign_places(self, user: str) -> None:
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
        return not entry.name.startswith((self._prefix + ".", "lost+found"))

    def exchange(self, user: str) -> list[Path]:
        """Put the copy in its places, and return the folders that now hold old data."""
        for place in self.places:
            if place != self._renamed:
                self._exchange_entries(place, user)
                continue
            with pinned_folder(place.parent) as parent:
                if place.exists():
                    _move([parent / place.name], parent / self.old(place).name, "--no-target-directory")
                (parent / self.new(place).name).rename(parent / place.name)
                sync_folder(parent)
        return [old for old in map(self.old, self.places) if old.exists()]

    def _exchange_entries(self, place: Path, user: str) -> None:
        with pinned_folder(place) as folder, pinned_folder(self.new(place)) as copy:
            new = list(copy.iterdir())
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


def _move(sources: list[Path], target: Path, option: str) -> None:
    """Unlike rename(2), mv also moves a folder on a container's overlay file system. Ctrl-C does not reach it."""
    run(["mv", option, *sources, target], timeout_s=None, start_new_session=True)


def _is_mount_point(path: Path) -> bool:
    """os.path.ismount misses a bind mount from the same file system."""
    return path in _mount_points()


def _mount_points() -> list[Path]:
    lines = Path("/proc/self/mountinfo").read_text(errors="replace").splitlines()
    return [Path(line.split()[4].replace(r"\040", " ")) for line in lines]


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
