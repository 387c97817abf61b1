"""Reads a server's settings files on one host, and installs them on another.

They are written as the files of `script files` are (host/file_tree.py), because the server's user may control their folders.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import stat
import time
from collections.abc import Iterable
from functools import partial
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.base.declared_files import Declaration
from standfast.files.replica_effects import Replacement
from standfast.files.versions import Entry, Kind
from standfast.host.file_tree import Tree, account_names
from standfast.host.mariadb_client import OWN_FILE_NAME
from standfast.host.other_user import acting_as
from standfast.host.trusted_paths import without_links
from standfast.shell.databases.undo import Undo

PUBLIC_FILE_MODE = 0o644


class SettingsFile(Struct, frozen=True):
    """A file, or a folder if `data` is None. A host keeps its own version of a file that `may_differ`, such as a certificate."""

    path: str
    data: bytes | None
    mode: int
    owner: str
    group: str
    may_differ: bool = False

    def is_needed(self) -> bool:
        """Return True if this host lacks the file, or has another version that must be replaced."""
        path = Path(self.path)
        return not path.exists() or (self.data is not None and not self.may_differ and path.read_bytes() != self.data)


class Settings(Struct, frozen=True):
    """All settings of a server. `patterns` are the wildcards by which the server includes files, so strays would count."""

    files: tuple[SettingsFile, ...] = ()
    patterns: tuple[str, ...] = ()

    def strays(self) -> list[Path]:
        """Return the files that the server would read on this host, but not on the host that these settings come from."""
        known = {file.path for file in self.files}
        found = (path for pattern in map(Path, self.patterns) for path in pattern.parent.glob(pattern.name))
        return sorted(path for path in found if str(path) not in known and not path.name.endswith(OWN_FILE_NAME))

    def digests(self) -> dict[str, str]:
        """Return a checksum of each file that must be the same on all hosts."""
        return {
            each.path: hashlib.sha256(each.data).hexdigest()
            for each in self.files
            if each.data is not None and not each.may_differ
        }

    def differences(self) -> list[str]:
        """Return what `install` would do on this host, one line for each file."""
        needed = [file.path for file in self.files if file.data is not None and file.is_needed()]
        return [f"{'replace' if os.path.exists(path) else 'create'} {path}" for path in needed] + [
            f"set {path} aside" for path in self.strays()
        ]

    def install(self, old_suffix: str, undo: Undo) -> None:
        """Make this host's settings the same. Each old file is kept, with `old_suffix` after its name."""
        for path in self.strays():
            _keep_old_file(path, old_suffix, undo)
            _change(without_links(path.parent) / path.name, None, undo)
        for file in sorted(filter(SettingsFile.is_needed, self.files), key=lambda each: each.path):
            place, old = without_links(Path(file.path)), _keep_old_file(Path(file.path), old_suffix, undo)
            # A file that has got a password on the other host must not stay readable for everybody here.
            keeps_access = old is not None and not old.mode & ~file.mode & stat.S_IROTH
            new = replace(old, data=file.data) if old is not None and keeps_access else file
            _change(place, new, Undo() if file.data is None else undo)


def read_files(user: str, paths: Iterable[Path], own_versions: Iterable[Path] = ()) -> tuple[SettingsFile, ...]:
    """Return the files and folders at `paths` that `user` can read, with their parents. Those at `own_versions` may differ."""
    may_differ = dict.fromkeys(own_versions, True) | dict.fromkeys(paths, False)
    found = list[SettingsFile]()
    with acting_as(user):
        for path in sorted({*may_differ, *(parent for each in may_differ for parent in each.parents)}):
            with contextlib.suppress(OSError):
                found += filter(None, [_read_as_server(path, may_differ=may_differ.get(path, False))])
    return tuple(found)


def _read_as_server(path: Path, *, may_differ: bool) -> SettingsFile | None:
    """The owner, the mode and the contents must be those of one file, whatever is renamed meanwhile."""
    handle = os.open(path, os.O_PATH | os.O_CLOEXEC)
    try:
        status = os.fstat(handle)
        if not (stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode)):
            return None
        data = Path(f"/proc/self/fd/{handle}").read_bytes() if stat.S_ISREG(status.st_mode) else None
    finally:
        os.close(handle)
    return SettingsFile(str(path), data, stat.S_IMODE(status.st_mode), *account_names(status), may_differ)


def contents_of(path: Path) -> bytes:
    """Return what a file holds that is about to be replaced, or b"" if it does not exist."""
    found = _read(without_links(path))[1]
    return b"" if found is None else found.data or b""


def replace_file(path: Path, data: bytes, undo: Undo) -> None:
    """Give a file new contents. An existing file keeps its owner and mode. A new one is public, and its folder's owner's."""
    place = without_links(path)
    old = _read(place)[1] or SettingsFile(str(path), data, PUBLIC_FILE_MODE, *account_names(place.parent.stat()))
    _change(place, replace(old, data=data), undo)


def remember_file(path: Path, undo: Undo) -> None:
    """Let `undo` restore the file as it is now, or delete it if it does not exist yet."""
    place = without_links(path)
    undo.add(partial(_change, place, _read(place)[1], Undo()))


def _keep_old_file(path: Path, suffix: str, undo: Undo) -> SettingsFile | None:
    """Copy the file at `path`, if there is one, and return it. Only its owner can read the copy."""
    if (old := _read(without_links(path))[1]) is not None:
        _change(without_links(path.parent) / (path.name + suffix), replace(old, mode=old.mode & stat.S_IRWXU), undo)
    return old


def _read(place: Path) -> tuple[Entry | None, SettingsFile | None]:
    """Return what is at `place`, and also its contents if it is a file."""
    tree, pieces = Tree(Declaration(str(place))), list[bytes]()

    def collect(_digest: bytes, content: bytes | Iterable[bytes]) -> None:
        pieces.extend([content] if isinstance(content, bytes) else content)

    entry = tree.read([tree.top], lambda _: None, collect).get(tree.top)
    if entry is None or entry.kind is not Kind.FILE:
        return entry, None
    return entry, SettingsFile(str(place), b"".join(pieces), entry.mode, entry.owner, entry.group)


def _change(place: Path, new: SettingsFile | None, undo: Undo) -> None:
    """Put `new` at `place`, or delete what is there. No link is followed."""
    tree, (before, old), after = Tree(Declaration(str(place))), _read(place), None
    data = b"" if new is None else new.data or b""
    if new is not None and new.data is None:
        after = Entry(Kind.FOLDER, new.mode, new.owner, new.group)
    elif new is not None:
        after = Entry(Kind.FILE, new.mode, new.owner, new.group, hashlib.sha256(data).digest(), len(data), time.time_ns())
    change = {tree.top: Replacement(before, after)}
    undo.add(partial(tree.undo, change, lambda _: [b"" if old is None else old.data or b""]))
    tree.install(change, lambda _: [data])
