"""Reads and writes an SBD disk with direct I/O, which bypasses the page cache so that each node sees the others' writes.

A read hangs for as long as the storage does, and cannot be interrupted. A caller that must not block has to use a separate
thread or process. Device errors raise OSError, and invalid contents raise Malformed.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import mmap
import os
import stat
import struct
import time
from collections.abc import Callable, Iterator

from standfast.sbd.disk_format import (
    DISK_SECTOR_COUNT,
    Header,
    Mailbox,
    Message,
    encode_header_sector,
    encode_mailbox_sector,
    encode_slot_sector,
    is_same_node_name,
    mailbox_sector_number,
    parse_header,
    parse_mailbox,
    parse_slot_owner,
    slot_sector_number,
)

_BLKSSZGET = 0x1268
"""The ioctl that returns a block device's logical sector size (linux/fs.h)."""
_FILE_SECTOR_BYTES = 512


class SbdDisk:
    """An open SBD disk, usable as a context manager. Tests can use a plain file as the disk."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._handle = _open_for_direct_io(path)
        try:
            self.sector_bytes = _logical_sector_size(self._handle)
            self._sector = mmap.mmap(-1, self.sector_bytes)  # O_DIRECT requires an aligned buffer.
        except OSError:
            os.close(self._handle)
            raise

    def __enter__(self) -> SbdDisk:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        os.close(self._handle)
        self._sector.close()

    def read(self, sector: int) -> bytes:
        if os.preadv(self._handle, [self._sector], sector * self.sector_bytes) != self.sector_bytes:
            raise OSError(errno.EIO, "the disk ends before this sector")
        return self._sector[:]

    def _read_from_start(self, sectors: int) -> bytes:
        """Read the disk's first `sectors` sectors with a single call, because each read can be slow."""
        with mmap.mmap(-1, sectors * self.sector_bytes) as data:
            if os.preadv(self._handle, [data], 0) != len(data):
                raise OSError(errno.EIO, "the disk ends before its last slot")
            return data[:]

    def write(self, sector: int, data: bytes) -> None:
        """Write one sector synchronously."""
        self._sector[:] = data
        if os.pwritev(self._handle, [self._sector], sector * self.sector_bytes) != self.sector_bytes:
            raise OSError(errno.EIO, "the disk wrote only part of a sector")

    def header(self) -> Header:
        """Read the disk's header, which holds its timeouts."""
        return parse_header(self.read(0))

    def create(self, header: Header) -> None:
        """Initialise the device as an empty SBD disk, which destroys its contents."""
        with mmap.mmap(-1, (DISK_SECTOR_COUNT - 1) * self.sector_bytes) as empty:
            if os.pwritev(self._handle, [empty], self.sector_bytes) != len(empty):
                raise OSError(errno.ENOSPC, f"the disk is smaller than {DISK_SECTOR_COUNT} sectors")
        self.write(0, encode_header_sector(header))

    def slots(self) -> Iterator[tuple[int, str]]:
        """Yield (slot number, node name) for each allocated slot."""
        count = self.header().slots
        data = self._read_from_start(1 + 2 * count)
        for slot in range(count):
            at = slot_sector_number(slot) * self.sector_bytes
            if name := parse_slot_owner(data[at : at + self.sector_bytes]):
                yield slot, name

    def slot_of(self, node: str) -> int | None:
        return next((slot for slot, name in self.slots() if is_same_node_name(name, node)), None)

    def allocate(self, node: str, on_progress: Callable[[str], None] = lambda _: None) -> int:
        """Return the node's slot on the disk, and allocate one first if it has none.

        Two nodes can claim the same free slot at once. After claiming a slot, a node therefore waits and reads the slot again.
        If its claim was overwritten, it tries the next slot. Raise OSError (ENOSPC) if no slot is free.
        """
        while (mine := self.slot_of(node)) is None:
            header = self.header()
            taken = {slot for slot, _ in self.slots()}
            free = next((slot for slot in range(header.slots) if slot not in taken), None)
            if free is None:
                raise OSError(errno.ENOSPC, "No more free slots.")
            on_progress(f"slot {free} is unused - trying to own")
            self.write(slot_sector_number(free), encode_slot_sector(node, self.sector_bytes))
            time.sleep(header.allocate_s)
        return mine

    def read_mailbox(self, slot: int) -> Mailbox:
        return parse_mailbox(self.read(mailbox_sector_number(slot)))

    def clear(self, slot: int) -> None:
        """Clear the mailbox of this slot. The write is not verified, because a new message may arrive right after it."""
        self.write(mailbox_sector_number(slot), bytes(self.sector_bytes))

    def write_mailbox(self, slot: int, mailbox: Mailbox) -> None:
        """Write a message to a slot's mailbox. Raise OSError if reading it back returns something else."""
        self.write(mailbox_sector_number(slot), encode_mailbox_sector(mailbox, self.sector_bytes))
        found = self.read_mailbox(slot)
        is_taken = mailbox.message == Message.TEST and found.message == Message.CLEAR
        if found != mailbox and not is_taken:
            raise OSError(errno.EIO, f"{mailbox.word} was written, and {found.word} read back")


def is_disk_in_use(path: str) -> bool:
    """Return True if a file system, swap, RAID, LVM or multipath uses the disk or one of its partitions (O_EXCL in open(2))."""
    try:
        os.close(os.open(path, os.O_RDONLY | os.O_EXCL | os.O_CLOEXEC))
    except OSError as fault:
        return fault.errno == errno.EBUSY
    return False


def _open_for_direct_io(path: str) -> int:
    flags = os.O_RDWR | os.O_SYNC | os.O_CLOEXEC
    try:
        return os.open(path, flags | os.O_DIRECT)
    except OSError as fault:
        if fault.errno != errno.EINVAL:
            raise
    handle = os.open(path, flags)  # Open the file without O_DIRECT, which file systems such as tmpfs reject with EINVAL.
    if stat.S_ISREG(os.fstat(handle).st_mode):
        return handle
    os.close(handle)
    raise OSError(errno.ENOTBLK, "this is not a disk")


def _logical_sector_size(fd: int) -> int:
    if stat.S_ISREG(os.fstat(fd).st_mode):
        return _FILE_SECTOR_BYTES
    found = bytearray(4)
    with contextlib.suppress(OSError):
        fcntl.ioctl(fd, _BLKSSZGET, found)
    size: int = struct.unpack("i", found)[0]
    if not size:
        raise OSError(errno.ENOTBLK, "this is not a disk")
    return size
