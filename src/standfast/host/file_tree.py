"""Reads and writes the entries below one declared path, without ever following a link."""

from __future__ import annotations

import contextlib
import errno
import fnmatch
import grp
import hashlib
import itertools
import os
import pwd
import re
import shutil
import stat
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from standfast.base.declared_files import ENTRIES_MAX, TOO_LARGE_CAUSE, TREE_BYTES_MAX, Declaration
from standfast.files.messages import PIECE_BYTES
from standfast.files.replica_effects import Replacement
from standfast.files.versions import Entry, Kind, Name, is_folder, is_same, parent_of, printable
from standfast.host import system_calls
from standfast.host.atomic_file import write_all

FILES_SYNCED_SINGLY_MAX = 64
"""More files than this are synced with their whole file system, which is faster but also waits for other programs' data."""
FOLDER_DEPTH_MAX = 100
PACKAGE_DATABASES = ("/var/lib/dpkg/status", "/var/lib/rpm/rpmdb.sqlite", "/var/lib/rpm/Packages", "/var/lib/rpm/Packages.db")
"""dpkg and rpm write one of these after a package's files."""

_STAGED_PREFIX = b".standfast-"
_NEVER_COPIED = (".standfast-*", ".*.sw[a-px]", ".#*", "#*#", ".certbot.lock")
"""Our staged files, the temporary files of vim, nano and Emacs, and certbot's lock."""
_DATABASE_FILES = frozenset((b"PG_VERSION", b"ibdata1", b"aria_log_control", b"dump.rdb", b"appendonlydir", b"WiredTiger"))
_SQLITE_MAGIC = b"SQLite format 3\0"
_KIND_BY_FORMAT = {stat.S_IFREG: Kind.FILE, stat.S_IFDIR: Kind.FOLDER, stat.S_IFLNK: Kind.LINK}
_FOLDER_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_NO_MEMBERS = frozenset((b"", b".", b".."))
_VANISHED = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)

Contents = Callable[[bytes], Iterable[bytes]]
"""A function that returns the pieces of the content with a given digest."""
OnFile = Callable[[bytes, bytes | Iterable[bytes]], None]
"""A function that gets the digest of a file, and its content: whole if that is one piece, and otherwise read again in pieces.

Those differ from the digest if the file changes meanwhile.
"""


class TreeFault(OSError):
    """The files cannot be read or written. The text is a sentence for the user."""


class Staged(NamedTuple):
    """What `Tree.stage` has left to do. `adjusted` are the folders that only get another mode or owner."""

    renamed: list[Name]
    removed: set[Name]
    adjusted: dict[Name, tuple[int, tuple[int, int]]]
    signatures: dict[Name, tuple[int, ...]]
    removes_first: bool


class Tree:
    """The entries of one declared path on this host. Every failure is an OSError."""

    def __init__(self, declaration: Declaration) -> None:
        self.path = declaration.path
        self.parent, self.top = os.path.split(os.fsencode(declaration.path))
        patterns = "|".join(fnmatch.translate(each) for each in (*_NEVER_COPIED, *declaration.exclude))
        self._matches_exclusion = re.compile(os.fsencode(patterns)).match

    def full_path(self, name: Name) -> str:
        return printable(os.path.join(self.parent, name))

    def is_ours(self, name: Name) -> bool:
        """Return True if `name` lies within the declared path, and neither it nor one of its folders is excluded."""
        top, *parts = name.split(b"/")
        if top != self.top or b"\0" in name or len(parts) > FOLDER_DEPTH_MAX or not _NO_MEMBERS.isdisjoint(parts):
            return False
        below = b""
        for part in parts:
            below = below + b"/" + part if below else part
            if self._matches_exclusion(part) or self._matches_exclusion(below):
                return False
        return True

    def _is_member_ours(self, folder: Name, member: bytes) -> bool:
        """Do the work of `is_ours` for a member that was listed in one of our folders."""
        return not (self._matches_exclusion(member) or self._matches_exclusion((folder + b"/" + member).partition(b"/")[2]))

    def mount_point(self) -> str:
        path = os.path.realpath(self.path)
        while not os.path.ismount(path):
            path = os.path.dirname(path)
        return path

    @contextlib.contextmanager
    def folder(self, name: Name) -> Iterator[int]:
        """Yield a descriptor of the folder `name`, or for b"" of the folder that holds the declared path."""
        handle = os.open(b"/", _FOLDER_FLAGS)
        try:
            for part in filter(None, (self.parent + b"/" + name).split(b"/")):
                handle, outer = os.open(part, _FOLDER_FLAGS, dir_fd=handle), handle
                os.close(outer)
            yield handle
        finally:
            os.close(handle)

    def _in_folders(self, names: Iterable[Name], *, must_exist: bool = True) -> Iterator[tuple[int, bytes, Name]]:
        """Yield the folder's descriptor, the last component and the name. Neighbouring names share one descriptor."""
        for parent, members in itertools.groupby(names, parent_of):
            with contextlib.ExitStack() as opened:
                try:
                    handle = opened.enter_context(self.folder(parent))
                except OSError as fault:
                    if must_exist or fault.errno not in _VANISHED:
                        raise TreeFault(f"{self.full_path(parent).rstrip('/')}: {fault.strerror}") from None
                    continue
                yield from ((handle, name.rpartition(b"/")[2], name) for name in members)

    # ---- reading ---------------------------------------------------------------------------------------------------

    def walk(self, roots: Iterable[Name], on_folder: Callable[[Name, int], None]) -> list[Name]:
        """Return the names at and below `roots`, each folder before its members. Refuse what cannot be copied.

        `on_folder` gets each folder and its descriptor before that is listed, so that a watch misses nothing.
        """
        if (real := os.path.realpath(self.path)) != self.path:
            raise TreeFault(f"{self.path} leads through a link to {real}; declare that path instead")
        names: list[Name] = []
        size = 0
        for handle, last, root in self._in_folders(_sorted(roots), must_exist=False):
            for name, status in self._walk_from(handle, last, root, on_folder):
                names.append(name)
                size += status.st_size if stat.S_ISREG(status.st_mode) else 0
                if len(names) > ENTRIES_MAX or size > TREE_BYTES_MAX:
                    raise TreeFault(TOO_LARGE_CAUSE)
        return names

    def _walk_from(
        self, parent: int, last: bytes, name: Name, on_folder: Callable[[Name, int], None]
    ) -> Iterator[tuple[Name, os.stat_result]]:
        status = _status(parent, last)
        if status is None or stat.S_IFMT(status.st_mode) not in _KIND_BY_FORMAT:
            return
        if last in _DATABASE_FILES:
            raise self._database_fault(name)
        yield name, status
        if not stat.S_ISDIR(status.st_mode):
            return
        if name.count(b"/") >= FOLDER_DEPTH_MAX:
            raise TreeFault(f"it has more than {FOLDER_DEPTH_MAX} levels of folders")
        if name != self.top and status.st_dev != os.fstat(parent).st_dev:
            raise TreeFault(f"{self.full_path(name)} is another file system; leave it out with exclude=")
        with contextlib.suppress(FileNotFoundError, NotADirectoryError), contextlib.ExitStack() as opened:
            handle = os.open(last, _FOLDER_FLAGS, dir_fd=parent)
            opened.callback(os.close, handle)
            on_folder(name, handle)
            for member in map(os.fsencode, os.listdir(handle)):
                if self._is_member_ours(name, member):
                    yield from self._walk_from(handle, member, name + b"/" + member, on_folder)

    def has_change_before_packages(self, names: Iterable[Name]) -> bool:
        """Return True if this host's package manager has run since one of the entries was written or deleted."""
        packages_ns = max((os.stat(each).st_mtime_ns for each in PACKAGE_DATABASES if os.path.exists(each)), default=0)
        members = self._in_folders(_sorted(names), must_exist=False)
        return any((_status(parent, last) or os.fstat(parent)).st_ctime_ns <= packages_ns for parent, last, _ in members)

    def _database_fault(self, name: Name) -> TreeFault:
        return TreeFault(
            f"{self.full_path(name)} is a database's data; use its replication or DRBD, or leave it out with exclude="
        )

    def read(
        self, names: Iterable[Name], expected: Callable[[Name], Entry | None], on_file: OnFile | None = None
    ) -> dict[Name, Entry]:
        """Return those of the entries that exist. If an owner has several names, the one in the `expected` entry is used."""
        found, accounts = {}, _Accounts()
        for handle, last, name in self._in_folders(_sorted(names), must_exist=False):
            try:
                if entry := self._read_entry(handle, last, name, accounts, expected(name), on_file):
                    found[name] = entry
            except OSError as fault:
                if fault.errno not in _VANISHED:
                    raise TreeFault(f"{self.full_path(name)}: {fault.strerror}" if fault.errno else str(fault)) from None
        return found

    def _read_entry(
        self, parent: int, last: bytes, name: Name, accounts: _Accounts, expected: Entry | None, on_file: OnFile | None
    ) -> Entry | None:
        status = os.stat(last, dir_fd=parent, follow_symlinks=False)
        kind, content, size = _KIND_BY_FORMAT.get(stat.S_IFMT(status.st_mode)), b"", 0
        if kind is None:
            return None
        if kind is Kind.LINK:
            content = os.readlink(last, dir_fd=parent)
        elif kind is Kind.FILE:
            digest, piece = hashlib.sha256(), b""
            handle = os.open(last, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, dir_fd=parent)
            try:
                status = os.fstat(handle)  # The owner and the mode must be those of the file that is read.
                for piece in _pieces(handle, status.st_size):
                    if not size and piece.startswith(_SQLITE_MAGIC):
                        raise self._database_fault(name)
                    digest.update(piece)
                    size += len(piece)
                content = digest.digest()
                if on_file is not None and size:
                    on_file(content, piece if size == len(piece) else _pieces(handle, size))
            finally:
                os.close(handle)
        return Entry(kind, stat.S_IMODE(status.st_mode), *accounts.names(status, expected), content, size, status.st_mtime_ns)

    # ---- writing ---------------------------------------------------------------------------------------------------

    def install(self, replacements: Mapping[Name, Replacement], contents: Contents, *, is_durable: bool = True) -> None:
        """Make the replacements by `stage`, `swap` and `sync`. After any failure, call `undo`."""
        self.swap(self.stage(replacements, contents, is_durable=is_durable))
        if is_durable:
            self.sync(replacements)

    def stage(self, replacements: Mapping[Name, Replacement], contents: Contents, *, is_durable: bool = True) -> Staged:
        """Write the new entries under hidden names. A new folder is written with all that it holds, and needs one rename.

        Raise TreeFault if an entry is not the one that was to be replaced.
        """
        new = {name: each.after for name, each in replacements.items() if each.after}
        accounts = _Accounts()
        ids = {name: accounts.ids(entry) for name, entry in new.items()}
        signatures = self._signatures(replacements)
        found = self.read(signatures, lambda name: replacements[name].before)
        self._refuse_edited(name for name, each in replacements.items() if not is_same(found.get(name), each.before))

        places: dict[Name, Name] = {}
        renamed, adjusted = [], {}
        for name in _sorted(new):
            parent, separator, last = name.rpartition(b"/")
            if parent in places:
                places[name] = places[parent] + separator + last
            elif is_folder(new[name]) and is_folder(found.get(name)):
                adjusted[name] = new[name].mode, ids[name]
            else:
                places[name] = parent + separator + _staged_name(name)
                renamed.append(name)
        syncs_singly = is_durable and len(replacements) <= FILES_SYNCED_SINGLY_MAX
        for name, (handle, last, _) in zip(places, self._in_folders(places.values()), strict=True):
            _write_entry(handle, last, new[name], ids[name], contents, is_synced=syncs_singly)
        if is_durable and not syncs_singly:
            self._sync_file_system()

        # What is new comes first and a link last, so that no entry refers to one that is not there yet.
        renamed.sort(key=lambda name: (new[name].kind is Kind.LINK, name in found))
        retyped = {name for name in new if name in found and is_folder(found[name]) != is_folder(new[name])}
        removed = retyped | (found.keys() - new.keys())
        return Staged(renamed, removed, adjusted, signatures, removes_first=bool(retyped))

    def swap(self, staged: Staged) -> None:
        """Put the staged entries in place. Only during this call do readers find old entries beside new ones."""
        touched = {*staged.renamed, *staged.removed}
        latest = self._signatures(touched)
        self._refuse_edited(name for name in touched if latest.get(name) != staged.signatures.get(name))
        if staged.removes_first:
            self._remove(staged.removed)
        for parent, last, name in self._in_folders(staged.adjusted):
            _adjust_folder(parent, last, *staged.adjusted[name])
        for parent, last, name in self._in_folders(staged.renamed):
            os.rename(_staged_name(name), last, src_dir_fd=parent, dst_dir_fd=parent)
        if not staged.removes_first:
            self._remove(staged.removed)

    def sync(self, names: Collection[Name]) -> None:
        """Make a `swap` of these names durable."""
        if len(names) > FILES_SYNCED_SINGLY_MAX:
            self._sync_file_system()
            return
        for parent, _, _ in self._in_folders({parent_of(name): name for name in names}.values(), must_exist=False):
            os.fsync(parent)

    def undo(self, replacements: Mapping[Name, Replacement], contents: Contents) -> None:
        """Take back as much of an `install` as has happened. An entry that somebody has edited since then stays."""
        for parent, _, name in self._in_folders(_sorted(replacements), must_exist=False):
            with contextlib.suppress(FileNotFoundError):
                try:
                    os.unlink(_staged_name(name), dir_fd=parent)
                except IsADirectoryError:
                    shutil.rmtree(os.fsdecode(_staged_name(name)), dir_fd=parent)
        found = self.read(replacements, lambda name: replacements[name].after)
        back = {}
        for name, (before, after) in replacements.items():
            now = found.get(name)
            is_half_done = (now is None or is_folder(now)) and is_folder(before) != is_folder(after)
            if not is_same(now, before) and (is_same(now, after) or is_half_done):
                back[name] = Replacement(now, before)
        self.install(back, contents)

    def _signatures(self, names: Iterable[Name]) -> dict[Name, tuple[int, ...]]:
        """Return values that change when an entry does. Writing into a folder does not count."""
        statuses = ((name, _status(parent, last)) for parent, last, name in self._in_folders(_sorted(names), must_exist=False))
        return {
            name: (each.st_ino,) if stat.S_ISDIR(each.st_mode) else (each.st_ino, each.st_size, each.st_ctime_ns)
            for name, each in statuses
            if each is not None
        }

    def _refuse_edited(self, names: Iterable[Name]) -> None:
        for name in names:
            raise TreeFault(f"{self.full_path(name)} was edited meanwhile")

    def _remove(self, names: Iterable[Name]) -> None:
        for parent, last, _ in self._in_folders(reversed(_sorted(names))):
            try:
                os.unlink(last, dir_fd=parent)
            except IsADirectoryError:
                try:
                    os.rmdir(last, dir_fd=parent)
                except OSError as fault:
                    if fault.errno != errno.ENOTEMPTY:  # A folder stays if it holds files that are excluded or new.
                        raise

    def _sync_file_system(self) -> None:
        with self.folder(self.top if os.path.isdir(self.path) else b"") as handle:
            system_calls.call_libc("syncfs", handle)


class _Accounts:
    """Translates between the names and the numbers of users and groups, and asks the system only once for each."""

    def __init__(self) -> None:
        self._ids: dict[tuple[str, str], tuple[int, int]] = {}
        self._names: dict[tuple[int, int], tuple[str, str]] = {}

    def ids(self, entry: Entry) -> tuple[int, int]:
        names = entry.owner, entry.group
        if names not in self._ids:
            self._ids[names] = _id_of(entry.owner, pwd.getpwnam, "user"), _id_of(entry.group, grp.getgrnam, "group")
        return self._ids[names]

    def names(self, status: os.stat_result, expected: Entry | None) -> tuple[str, str]:
        ids = status.st_uid, status.st_gid
        if ids not in self._names:
            self._names[ids] = account_names(status)
        if expected is not None and (expected.owner, expected.group) != self._names[ids]:
            with contextlib.suppress(TreeFault):
                if self.ids(expected) == ids:
                    return expected.owner, expected.group
        return self._names[ids]


def account_names(status: os.stat_result) -> tuple[str, str]:
    """Return the names of a file's owner and group. An id without a name is written as a number."""
    owner, group = str(status.st_uid), str(status.st_gid)
    with contextlib.suppress(KeyError):
        owner = pwd.getpwuid(status.st_uid).pw_name
    with contextlib.suppress(KeyError):
        group = grp.getgrgid(status.st_gid).gr_name
    return owner, group


def _id_of(name: str, look_up: Callable[[str], pwd.struct_passwd | grp.struct_group], kind: str) -> int:
    try:
        return int(name) if name.isdecimal() else int(look_up(name)[2])
    except (KeyError, ValueError):
        raise TreeFault(f"this host has no {kind} {name}") from None


def _sorted(names: Iterable[Name]) -> list[Name]:
    """Sort names so that the members of a folder are together, and come after it."""
    return sorted(names, key=lambda name: name.rpartition(b"/"))


def _status(parent: int, last: bytes) -> os.stat_result | None:
    try:
        return os.stat(last, dir_fd=parent, follow_symlinks=False)
    except FileNotFoundError:
        return None


def _pieces(handle: int, size: int) -> Iterator[bytes]:
    size = min(size, TREE_BYTES_MAX)
    return (os.pread(handle, min(PIECE_BYTES, size - offset), offset) for offset in range(0, size, PIECE_BYTES))


def _staged_name(name: Name) -> bytes:
    return _STAGED_PREFIX + hashlib.sha256(name).hexdigest()[:24].encode()


def _adjust_folder(parent: int, last: bytes, mode: int, ids: tuple[int, int]) -> None:
    handle = os.open(last, _FOLDER_FLAGS, dir_fd=parent)
    try:
        os.fchown(handle, *ids)
        os.fchmod(handle, mode)
    finally:
        os.close(handle)


def _write_entry(parent: int, staged: bytes, entry: Entry, ids: tuple[int, int], contents: Contents, *, is_synced: bool) -> None:
    if entry.kind is Kind.FOLDER:
        os.mkdir(staged, 0o700, dir_fd=parent)
        _adjust_folder(parent, staged, entry.mode, ids)
        return
    if entry.kind is Kind.LINK:
        os.symlink(entry.content, staged, dir_fd=parent)
        os.chown(staged, *ids, dir_fd=parent, follow_symlinks=False)
        return
    handle = os.open(staged, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600, dir_fd=parent)
    try:
        for piece in contents(entry.content):
            write_all(handle, piece)
        os.fchown(handle, *ids)
        os.fchmod(handle, entry.mode)  # A change of the owner would clear the setuid bit.
        os.utime(handle, ns=(entry.mtime_ns, entry.mtime_ns))
        if is_synced:
            os.fsync(handle)
    finally:
        os.close(handle)
