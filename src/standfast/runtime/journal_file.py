"""The daemons' state files, and the append-only journal file.

Full, failed and read-only disks are all handled alike. After a failed write, the journal's contents are not trusted,
because a failed fsync can mark pages as clean that never reached the disk ("Can Applications Recover from fsync
Failures?", USENIX ATC 2020). All later writes fail until `reopen` can create a file again. The journal is then
rewritten, starting with the whole CIB. Meanwhile the node keeps running without its journal, because all nodes may share
the failed storage (see controller/requests/pending_answers.py).

Logs can fill a disk. The journal therefore reserves space in advance.
"""

from __future__ import annotations

import ctypes
import errno
import os
from pathlib import Path

from standfast.base.report import Refused, error
from standfast.host.atomic_file import (
    DISK_FULL_ERRNOS,
    PRIVATE_FILE_MODE,
    SECTOR_BYTES,
    install_file,
    staged_file,
    sync,
    sync_folder,
    write_all,
)

JOURNAL_FILE_NAME = "journal"
PRIVATE_FOLDER_MODE = 0o700
JOURNAL_PREALLOCATED_BYTES = 4 << 20
"""The disk space reserved for future journal entries. It is enough for hundreds of changes to a typical configuration."""
FREE_AFTER_PREALLOCATION_BYTES_MIN = 256 << 10
"""The disk space that must stay free after space has been preallocated for the journal.

The membership engine needs that space for its own files.
"""
_UNWRITABLE_ERRNOS = (*DISK_FULL_ERRNOS, errno.EROFS, errno.EIO)
_FALLOC_FL_KEEP_SIZE = 1  # FALLOC_FL_KEEP_SIZE of fallocate(2). Python's posix_fallocate lacks this flag.
_fallocate = ctypes.CDLL(None, use_errno=True).fallocate  # Load libc once: each CDLL leaves cyclic garbage behind.


def make_folder(folder: Path, mode: int = PRIVATE_FOLDER_MODE) -> None:
    """Create the folder and its parents. Raise Refused, with a remedy, if that fails."""
    try:
        folder.mkdir(parents=True, exist_ok=True, mode=mode)
    except OSError as fault:
        why = fault.strerror or str(fault)
        raise Refused(
            error("runtime.no-folder", f"cannot create {folder}", why, "check its parent directory and permissions")
        ) from None


def read_file(path: Path, limit_bytes: int) -> bytes | None:
    """Return the file's contents, or None if it does not exist.

    Raise Refused if the file is unreadable or larger than `limit_bytes`.
    """
    try:
        with path.open("rb") as file:
            data = file.read(limit_bytes + 1)
    except FileNotFoundError:
        return None
    except OSError as fault:
        why = fault.strerror or str(fault)
        remedy = "check the file's owner and mode" if isinstance(fault, PermissionError) else "check the file and its disk: dmesg"
        raise Refused(error("runtime.unreadable", f"cannot read {path}", why, remedy)) from None
    if len(data) > limit_bytes:
        raise Refused(error("runtime.too-large", f"{path} is larger than {limit_bytes} bytes", "", "this is not our file"))
    return data


class JournalFile:
    """An append-only file whose writes are synced to disk.

    Invariant: after a write or fsync has failed, every later write raises OSError until `reopen` succeeds. The first write
    after that must be a `rewrite`. `is_disk_full` is True while the disk is full and the reserved space is being used up.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.is_disk_full = False
        self._failed: OSError | None = None
        self._handle = -1
        self._is_folder_synced = False
        """The first append makes a new journal's name durable. If that were done here, a slow disk would delay a restart."""
        try:
            self._handle = self._open()
            self._reserve_space()
        except OSError as fault:
            if fault.errno not in _UNWRITABLE_ERRNOS:
                raise
            self._failed = fault

    @property
    def fault(self) -> str:
        """Return why the journal cannot be written, or "" if it can."""
        return "" if self._failed is None else self._failed.strerror or str(self._failed)

    def reopen(self) -> None:
        """Resume writing after a failure. Raise OSError if the disk still cannot create a file or reserve space."""
        with staged_file(self.path, b"x"):
            handle = self._open()
        self.close()
        self._handle = handle
        self._reserve_space()
        if self.is_disk_full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self._failed = None

    def append(self, data: bytes) -> None:
        self._raise_if_failed()
        try:
            write_all(self._handle, data)
            sync(self._handle)
            if not self._is_folder_synced:
                sync_folder(self.path.parent)
                self._is_folder_synced = True
            _raise_if_deleted(self._handle)
        except OSError as fault:
            self._failed = fault
            raise
        self._reserve_space()

    def rewrite(self, data: bytes) -> None:
        """Replace the whole journal durably with `data`.

        If the disk has no room for a new file, append `data` instead. The result is the same, because recovery
        uses the last record.
        """
        self._raise_if_failed()
        try:
            try:
                with staged_file(self.path, data) as staged:
                    install_file(staged, self.path, is_durable=False)
            except OSError as fault:
                if fault.errno not in DISK_FULL_ERRNOS:
                    raise
                self.append(data)
                return
            sync_folder(self.path.parent)
            old, self._handle = self._handle, self._open()
            os.close(old)
        except OSError as fault:
            self._failed = fault
            raise
        self._reserve_space()

    def close(self) -> None:
        if self._handle >= 0:
            os.close(self._handle)
        self._handle = -1

    def _open(self) -> int:
        return os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW | os.O_CLOEXEC, PRIVATE_FILE_MODE)

    def _reserve_space(self) -> None:
        """Preallocate disk blocks for future journal entries, without changing the file's size.

        Some file systems, such as NFS, ignore the request.
        """
        file, disk = os.fstat(self._handle), os.fstatvfs(self._handle)
        missing_bytes = file.st_size + JOURNAL_PREALLOCATED_BYTES - file.st_blocks * SECTOR_BYTES
        if (
            missing_bytes > 0
            and disk.f_blocks
            and missing_bytes + FREE_AFTER_PREALLOCATION_BYTES_MIN > disk.f_bfree * disk.f_frsize
        ):
            self.is_disk_full = True
            return
        end, room = ctypes.c_long(file.st_size), ctypes.c_long(JOURNAL_PREALLOCATED_BYTES)
        refused = _fallocate(self._handle, _FALLOC_FL_KEEP_SIZE, end, room)
        self.is_disk_full = bool(refused) and ctypes.get_errno() in DISK_FULL_ERRNOS

    def _raise_if_failed(self) -> None:
        if self._failed is not None:
            raise OSError(self._failed.errno, f"not trusted any more since: {self._failed.strerror}")


def _raise_if_deleted(fd: int) -> None:
    """Raise OSError if the open file has been deleted, because nobody could ever read what is written to it."""
    if os.fstat(fd).st_nlink == 0:
        raise OSError(errno.ENOENT, "the journal was deleted")
