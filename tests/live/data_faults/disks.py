"""A host's disk, which forgets at a power cut all that was not flushed to it."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

from standfast.host import system_calls
from tests.packages.systems import run_quietly

DISK_BYTES = 4 * 2**30
"""The disk's size. Only the blocks in use take memory."""
_BLOCK_BYTES = 4096
_EXT4_IOC_SHUTDOWN, _EXT4_GOING_FLAGS_NOLOGFLUSH = 0x8004587D, 2
"""See "Ioctls" in the kernel's admin-guide/ext4. After this request, no data and no journal entry reaches the device."""


class Disk:
    """An ext4 file system in memory, mounted at `folder`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._image = _empty_image()
        run_quietly("mke2fs", "-q", "-t", "ext4", "-N", "65536", "-J", "size=16", "-E", "lazy_itable_init=1", self._path)
        folder.mkdir(parents=True)
        self._mount()

    @property
    def _path(self) -> str:
        return f"/proc/{os.getpid()}/fd/{self._image}"

    def flush(self) -> None:
        run_quietly("sync", "--file-system", self.folder)

    def fill(self) -> None:
        """Take every free block, those for root too. That costs no memory, because nothing is written."""
        with open(self.folder / "filler", "wb") as filler:
            size, step = 0, DISK_BYTES
            while step >= _BLOCK_BYTES:
                try:
                    os.posix_fallocate(filler.fileno(), size, step)
                    size += step
                except OSError as fault:
                    if fault.errno != errno.ENOSPC:
                        raise
                    step //= 2

    @contextlib.contextmanager
    def with_room(self) -> Iterator[None]:
        """Lend a disk that was filled its room back for a while."""
        is_full = (self.folder / "filler").exists()
        (self.folder / "filler").unlink(missing_ok=True)
        if is_full:
            self.flush()  # Only then can the blocks be used again.
        yield
        if is_full:
            self.fill()

    def free(self) -> None:
        (self.folder / "filler").unlink(missing_ok=True)  # A power cut may have taken it.
        self.flush()

    def lose_power(self) -> None:
        """Refuse all further writes, and discard those that are still in the page cache."""
        descriptor = os.open(self.folder, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, _EXT4_IOC_SHUTDOWN, struct.pack("I", _EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(descriptor)

    def recover(self) -> None:
        """Mount what has reached the disk before `lose_power`.

        The mount namespaces of other hosts keep the old file system alive, and the kernel may still write its cached metadata.
        So the new one gets a copy of the image.
        """
        run_quietly("umount", "--lazy", self.folder)
        old, self._image = self._image, _empty_image()
        _copy_data(old, self._image)
        os.close(old)
        self._mount()

    def close(self) -> None:
        run_quietly("umount", "--lazy", self.folder)
        os.close(self._image)

    def _mount(self) -> None:
        device = subprocess.check_output(["losetup", "--find", "--show", self._path], text=True).strip()
        try:
            run_quietly("mount", "-t", "ext4", "-o", "noinit_itable", device, self.folder)
        finally:
            run_quietly("losetup", "--detach", device)  # The kernel frees the device after its last unmount (losetup(8)).


def _empty_image() -> int:
    image = system_calls.memfd_create("disk")
    os.ftruncate(image, DISK_BYTES)
    return image


def _copy_data(source: int, target: int) -> None:
    """Copy a file, and keep its holes."""
    place = 0
    while True:
        try:
            place = os.lseek(source, place, os.SEEK_DATA)
        except OSError as fault:
            if fault.errno == errno.ENXIO:
                return
            raise
        os.lseek(target, place, os.SEEK_SET)
        place += os.sendfile(target, source, place, os.lseek(source, place, os.SEEK_HOLE) - place)
