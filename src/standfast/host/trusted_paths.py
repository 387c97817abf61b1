"""Lets root work in folders that another user controls, who could replace any part of a path with a link at any moment."""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

from standfast.base.declared_files import Declaration
from standfast.host.file_tree import Tree

LINKS_MAX = 40
"""The kernel's limit for one path."""


def without_links(path: Path) -> Path:
    """Return where `path` leads, which need not exist. Raise OSError if one user's link leads to what another owns.

    Root's links lead anywhere. The result is only safe for calls that follow no link, such as those of `Tree`.
    """
    real, rest, links = Path("/"), list(path.absolute().parts[1:]), list[tuple[Path, int]]()
    while rest:
        step = Path(os.path.normpath(real / rest.pop(0)))
        if (link := _read_link(step)) is None:
            real = step
            continue
        if len(links) == LINKS_MAX:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(path))
        links.append((step, link[1]))
        real, rest = Path("/"), [*(real / link[0]).parts[1:], *rest]
    owner = next(each for each in (real, *real.parents) if os.path.lexists(each)).lstat().st_uid
    for step, maker in links:
        if maker not in (0, os.geteuid(), owner):
            raise PermissionError(errno.EACCES, f"it is one user's link to another's {real}", str(step))
    return real


@contextlib.contextmanager
def pinned_folder(path: Path) -> Iterator[Path]:
    """Yield a path that leads to this very folder during the block, also for a child process. Raise OSError."""
    tree = Tree(Declaration(str(without_links(path))))
    with tree.folder(tree.top) as handle:
        yield Path("/proc", os.readlink("/proc/self"), "fd", str(handle))


def _read_link(path: Path) -> tuple[str, int] | None:
    """Return the target and the owner of one and the same link, or None if `path` is none. Follow no link on the way."""
    tree = Tree(Declaration(str(path)))
    with contextlib.suppress(FileNotFoundError), tree.folder(b"") as folder:
        handle = os.open(path.name or ".", os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=folder)
        try:
            status = os.fstat(handle)
            return (os.readlink("", dir_fd=handle), status.st_uid) if stat.S_ISLNK(status.st_mode) else None
        finally:
            os.close(handle)
    return None
