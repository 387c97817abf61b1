"""Reads a server's settings files on one host, and installs them on another.

A server's user may control the folders, and could put links there. So root works there with that user's rights.
"""

from __future__ import annotations

import contextlib
import grp
import hashlib
import os
import pwd
import shutil
import stat
from collections.abc import Iterable
from pathlib import Path

from msgspec import Struct

from standfast.base.report import Refused, error
from standfast.host.atomic_file import write_file
from standfast.host.other_user import acting_as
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
        return sorted(path for path in found if str(path) not in known and path.name != OWN_FILE_NAME)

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
            remember_file(path, undo)
            path.unlink()
        for file in sorted(self.files, key=lambda each: each.path):
            path = Path(file.path)
            if not file.is_needed():
                continue
            _refuse_planted_link(path)
            if file.data is None:
                with _acting_in(path.parent):
                    path.mkdir()
                    _set_access(path, file)
                continue
            if exists := path.exists():
                _keep_old_file(path, old_suffix, undo)
            # A file that has got a password on the other host must not stay readable for everybody here.
            if exists and not path.stat().st_mode & ~file.mode & stat.S_IROTH:
                replace_file(path, file.data, undo)
            else:
                remember_file(path, undo)
                with _acting_in(path.parent):
                    write_file(path, file.data, follows_link=exists)
                    _set_access(path, file)


OWN_FILE_NAME = "zz-standfast.cnf"
"""The file in which each host has its own server-id for MariaDB. The server reads the files of a folder in sorted order."""


def read_files(user: str, paths: Iterable[Path], own_versions: Iterable[Path] = ()) -> tuple[SettingsFile, ...]:
    """Return the files and folders at `paths` that `user` can read, with their parents. Those at `own_versions` may differ."""
    may_differ = dict.fromkeys(own_versions, True) | dict.fromkeys(paths, False)
    found = []
    with acting_as(user):
        for path in sorted({*may_differ, *(parent for each in may_differ for parent in each.parents)}):
            with contextlib.suppress(OSError, KeyError):
                status = path.stat()
                if stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode):
                    data = path.read_bytes() if path.is_file() else None
                    owner, group = pwd.getpwuid(status.st_uid).pw_name, grp.getgrgid(status.st_gid).gr_name
                    found.append(
                        SettingsFile(str(path), data, stat.S_IMODE(status.st_mode), owner, group, may_differ.get(path, False))
                    )
    return tuple(found)


def replace_file(path: Path, data: bytes, undo: Undo) -> None:
    """Give a file new contents. An existing file keeps its owner and mode, and everybody may read a new one."""
    remember_file(path, undo)
    with _acting_in(path.parent):
        write_file(path, data, None if path.exists() else PUBLIC_FILE_MODE, follows_link=True)


def remember_file(path: Path, undo: Undo) -> None:
    """Let `undo` restore the file as it is now, or delete it if it does not exist yet."""
    _refuse_planted_link(path)
    with _acting_in(path.parent):
        old = (path.read_bytes(), stat.S_IMODE(path.stat().st_mode)) if path.exists() else None

    def restore() -> None:
        with _acting_in(path.parent):
            if old is None:
                path.unlink(missing_ok=True)
            else:
                write_file(path, old[0], None if path.exists() else old[1], follows_link=True)

    undo.add(restore)


def _keep_old_file(path: Path, suffix: str, undo: Undo) -> None:
    _refuse_planted_link(path)
    kept = path.with_name(path.name + suffix)
    remember_file(kept, undo)
    with _acting_in(path.parent):
        write_file(kept, path.read_bytes())


def _refuse_planted_link(path: Path) -> None:
    """Root works in its own folders with its own rights. But a group may write to one, as to /var/log/postgresql."""
    for each in (*reversed(path.parents), path):
        if each.is_symlink() and each.lstat().st_uid not in (0, os.geteuid()) and each.parent.stat().st_mode & 0o022:
            raise Refused(error("database.link", f"{each} is a link that root has not made", "", "remove it, or give it to root"))
        if each.exists() and each.stat().st_uid != 0:
            return


def _acting_in(folder: Path) -> contextlib.AbstractContextManager[None]:
    """Act as the first owner other than root on the way to `folder`."""
    owners = (each.owner() for each in (*reversed(folder.parents), folder))
    return acting_as(next((owner for owner in owners if owner != "root"), "root"))


def _set_access(path: Path, file: SettingsFile) -> None:
    with contextlib.suppress(PermissionError, LookupError):  # Only root can give a file away, and a group may be missing here.
        shutil.chown(path, file.owner)
        shutil.chown(path, group=file.group)
    path.chmod(file.mode)
