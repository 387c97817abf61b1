"""Reads a log file together with the older files that logrotate has made of it."""

from __future__ import annotations

import bz2
import contextlib
import glob
import gzip
import lzma
import zlib
from collections import deque
from pathlib import Path

_OPENER_BY_SUFFIX = {".gz": gzip.open, ".bz2": bz2.open, ".xz": lzma.open}
_CHUNK_BYTES = 1 << 20


def read_log_with_archives(path: Path, since_s: int, bytes_max: int) -> list[str]:
    """Return the lines of a log, after those of its archives that were written to since the Unix time `since_s`.

    At most the last `bytes_max` are returned. A `since_s` of 0 leaves the archives out. Raise OSError if `path` is unreadable.
    """
    data = _read_end(path, bytes_max)
    for archive in _archives(path, since_s) if since_s else ():
        if len(data) < bytes_max:
            with contextlib.suppress(OSError, EOFError, zlib.error, lzma.LZMAError):  # logrotate may be compressing it.
                data = _read_end(archive, bytes_max - len(data)) + data
    return data.decode(errors="replace").splitlines()


def _archives(path: Path, since_s: int) -> list[Path]:
    """Return the archives such as NAME.1, NAME.2.gz or NAME-20270105.xz, newest first."""
    written_s = {}
    for archive in path.parent.glob(f"{glob.escape(path.name)}[.-][0-9]*"):
        with contextlib.suppress(OSError):
            written_s[archive] = archive.stat().st_mtime
    return sorted((archive for archive in written_s if written_s[archive] >= since_s), key=written_s.__getitem__, reverse=True)


def _read_end(path: Path, bytes_max: int) -> bytes:
    if path.suffix in _OPENER_BY_SUFFIX:
        with _OPENER_BY_SUFFIX[path.suffix](path) as packed:  # type: ignore[operator]
            chunks = deque(iter(lambda: packed.read(_CHUNK_BYTES), b""), maxlen=bytes_max // _CHUNK_BYTES + 2)
        return b"".join(chunks)[-bytes_max:]
    with path.open("rb") as file:
        file.seek(max(0, file.seek(0, 2) - bytes_max))
        return file.read(bytes_max)
