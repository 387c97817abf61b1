"""Finds this host's full file systems. A service seldom says that a full disk is why it has failed."""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path

MOUNTS_FILE = Path("/proc/self/mounts")
FREE_BYTES_MIN = 16 << 20
"""The size of one segment of PostgreSQL's write-ahead log. A small file system only needs FREE_SHARE_MIN of its size."""
FREE_SHARE_MIN = 0.1
NAMED_DISKS_MAX = 4
_LOCAL_TYPES = frozenset({"ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "tmpfs", "overlay"})
"""Other file systems are not asked, because statvfs(2) hangs while a network file system has no server."""


def full_mount_points() -> tuple[str, ...]:
    """Return where the writable local file systems are mounted that lack space or inodes, each with its first mount point."""
    found: dict[int, str] = {}
    with contextlib.suppress(OSError):
        rows = (line.split(b" ") for line in MOUNTS_FILE.read_bytes().splitlines())
        topmost = {_unescaped(path): (kind.decode(), options.split(b",")) for _, path, kind, options, *_ in rows}
        for path, (kind, options) in topmost.items():
            with contextlib.suppress(OSError):
                if kind in _LOCAL_TYPES and b"rw" in options and _is_full(sizes := os.statvfs(path)):
                    found.setdefault(sizes.f_fsid or -len(found), path)
    return tuple(found.values())[:NAMED_DISKS_MAX]


def _unescaped(path: bytes) -> str:
    """The kernel writes blanks and backslashes as octal numbers (getmntent(3))."""
    return re.sub(rb"\\([0-7]{3})", lambda code: bytes([int(code[1], 8)]), path).decode(errors="replace")


def _is_full(sizes: os.statvfs_result) -> bool:
    needed_bytes = min(FREE_BYTES_MIN, FREE_SHARE_MIN * sizes.f_blocks * sizes.f_frsize)
    return sizes.f_bavail * sizes.f_frsize < needed_bytes or (sizes.f_files > 0 and not sizes.f_favail)
