"""Learns from the kernel which entries of a declared path are being edited (inotify(7)), and when the edits have ended."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import select
import stat
import struct
import time
from collections.abc import Callable

from standfast.files.versions import Name, parent_of
from standfast.host.file_tree import Tree, TreeFault
from standfast.host.system_calls import call_libc

OPEN_FILE_QUIET_S = 10.0
"""A file that is still open for writing counts as complete after this long without a write."""

_MODIFY, _ATTRIB, _CLOSE_WRITE, _MOVED_FROM, _MOVED_TO, _CREATE, _DELETE = 0x2, 0x4, 0x8, 0x40, 0x80, 0x100, 0x200
_MOVE_SELF, _UNMOUNT, _OVERFLOW, _IGNORED, _EXCLUDE_UNLINKED, _IS_FOLDER = 0x800, 0x2000, 0x4000, 0x8000, 0x400_0000, 0x4000_0000
_MASK = _MODIFY | _ATTRIB | _CLOSE_WRITE | _MOVED_FROM | _MOVED_TO | _CREATE | _DELETE | _MOVE_SELF | _EXCLUDE_UNLINKED
_EVENT = struct.Struct("iIII")
_READ_BYTES = 256 << 10


class Watcher:
    """Collects the names that may have changed in `dirty`, and calls `on_edit` when there are new ones."""

    def __init__(self, tree: Tree, settle_s: float, on_edit: Callable[[], None]) -> None:
        self._tree, self._settle_s, self._on_edit = tree, settle_s, on_edit
        self.dirty: set[Name] = {tree.top}
        self.first_edit_s = self._last_edit_s = -OPEN_FILE_QUIET_S - settle_s
        self._open_files: set[Name] = set()
        self._folders: dict[int, Name] = {}
        self._resources = contextlib.ExitStack()
        self._inotify = call_libc("inotify_init1", os.O_NONBLOCK | os.O_CLOEXEC)
        self._resources.callback(os.close, self._inotify)
        # inotify does not report a mount that covers the path. The mount table signals each change (proc_pid_mounts(5)).
        self._mounts = self._resources.enter_context(select.epoll())
        self._mounts.register(self._resources.enter_context(open("/proc/self/mounts", "rb")), select.EPOLLPRI)  # noqa: SIM115
        self._identity = self._identity_of_top()
        loop = asyncio.get_running_loop()
        for handle, callback in ((self._inotify, self.read_events), (self._mounts.fileno(), self._on_mounts_changed)):
            loop.add_reader(handle, callback)
            self._resources.callback(loop.remove_reader, handle)

    def close(self) -> None:
        self._resources.close()

    @property
    def settled_at_s(self) -> float:
        """The monotonic time at which the edits count as ended, unless more follow."""
        return self._last_edit_s + max(self._settle_s, OPEN_FILE_QUIET_S if self._open_files else 0)

    def clear(self) -> None:
        self.dirty.clear()
        self._open_files.clear()

    def roots(self) -> tuple[Name, ...]:
        """Return the dirty names that lie in no dirty folder."""

        def is_covered(name: Name) -> bool:
            return bool(parent := parent_of(name)) and (parent in self.dirty or is_covered(parent))

        return tuple(name for name in self.dirty if not is_covered(name))

    def watch(self, name: Name, handle: int) -> None:
        """Watch the open folder `name`. The folder b"" shows when the declared path itself is replaced."""
        try:
            self._folders[call_libc("inotify_add_watch", self._inotify, f"/proc/self/fd/{handle}".encode(), _MASK)] = name
        except OSError as fault:
            if fault.errno == errno.ENOSPC:
                raise TreeFault("the kernel watches no more folders; raise fs.inotify.max_user_watches") from None
            raise

    def read_events(self) -> None:
        with contextlib.suppress(BlockingIOError):
            # The limit keeps a busy writer from starving the other tasks. The rest of its events wake the loop again.
            for _ in range(16):
                data, offset = os.read(self._inotify, _READ_BYTES), 0
                while offset < len(data):
                    watch, mask, _, length = _EVENT.unpack_from(data, offset)
                    offset += _EVENT.size + length
                    self._on_event(watch, mask, data[offset - length : offset].rstrip(b"\0"))

    def _on_event(self, watch: int, mask: int, member: bytes) -> None:
        folder = self._folders.pop(watch, None) if mask & _IGNORED else self._folders.get(watch)
        if mask & (_OVERFLOW | _UNMOUNT) or (folder == b"" and mask & (_MOVE_SELF | _IGNORED)):
            self._open_files.clear()
            self._mark(self._tree.top)
        if folder is None or not member or not self._tree.is_ours(name := folder + b"/" + member if folder else member):
            return
        if mask & (_MODIFY | _ATTRIB) and name not in self._open_files:
            self._on_changed_in_place(name, is_written=bool(mask & _MODIFY))
        elif mask & (_CLOSE_WRITE | _DELETE | _MOVED_FROM | _MOVED_TO):
            self._open_files.discard(name)
        if mask & _IS_FOLDER and mask & (_CREATE | _MOVED_TO):
            # Without a watch, a long copy into the new folder would look like a pause. The next scan reports a fault.
            with contextlib.suppress(OSError):
                self._tree.walk((name,), self.watch)
        self._mark(name)

    def _on_changed_in_place(self, name: Name, *, is_written: bool) -> None:
        with contextlib.suppress(OSError):  # The entry has gone since, and that event follows.
            status = os.lstat(os.path.join(self._tree.parent, name))
            if not stat.S_ISREG(status.st_mode):
                return  # tar sets the time of each folder and link. That counts as a write, but no close follows.
            if is_written:
                self._open_files.add(name)
            if status.st_nlink > 1:  # The file's other names get no event.
                self._mark(self._tree.top)

    def _mark(self, name: Name) -> None:
        self._last_edit_s = time.monotonic()
        if not self.dirty:
            self.first_edit_s = self._last_edit_s
        self.dirty.add(name)
        self._on_edit()

    def _on_mounts_changed(self) -> None:
        self._mounts.poll(0)
        if (identity := self._identity_of_top()) != self._identity:
            self._identity = identity
            self._mark(self._tree.top)

    def _identity_of_top(self) -> tuple[int, int] | None:
        try:
            status = os.stat(self._tree.path)
        except OSError:
            return None
        return status.st_dev, status.st_ino
