"""View numbers that were never used before, across restarts: a block of them is made durable before the first is shown."""

from __future__ import annotations

import zlib
from collections.abc import Callable

from standfast.base.report import Refused, error

SEQ_FILE = "view-seq"
SEQ_BYTES_MAX = 4096
SEQ_RESERVED = 64
SEQ_LOW = 16

MARKED_SINCE_LEVEL = 3
"""From this level on the file names it, so that no older release can read it. The first one knows nothing of levels: a host that
went back to it would see nobody, and of two that may go on alone both would run everything."""


class ViewNumbers:
    """Invariant: `seq`, the highest that was shown or may have been, is at most `limit`, and `limit` is on the disk (once the
    effects are performed in order)."""

    def __init__(self, remembered: bytes | None, persist: Callable[[str, bytes], None]) -> None:
        """`remembered` is what SEQ_FILE held. Raises Refused when it cannot be read: better no node than a repeated number."""
        self._persist = persist
        self.seq = self.limit = read_seq(remembered)

    def use(self, seq: int) -> None:
        """`seq` is about to be shown."""
        self.seq = max(self.seq, seq)
        if self.seq > self.limit:
            self._reserve()

    def quiet(self) -> None:
        """Nothing is urgent: reserve more before they are needed in a hurry."""
        if self.limit - self.seq < SEQ_LOW:
            self._reserve()

    def _reserve(self) -> None:
        self.limit = self.seq + SEQ_RESERVED
        self._persist(SEQ_FILE, write_seq(self.limit))

    def check(self) -> None:
        assert self.seq <= self.limit


def write_seq(seq: int, level: int = 1) -> bytes:
    """The file's content: the number and its checksum, and the `level` that the cluster speaks."""
    text = f"{seq}"
    mark = f" level {level}" if level >= MARKED_SINCE_LEVEL else ""
    return f"{text} {zlib.crc32(text.encode()):08x}{mark}\n".encode()


def read_seq(data: bytes | None) -> int:
    """The number in the file, 0 without one. Raises Refused when it is damaged."""
    if data is None:
        return 0
    text, _, level = data.decode("ascii", "replace").strip().partition(" level ")
    number = text.partition(" ")[0]
    is_whole = number.isdigit() and len(number) < 20 and (level.isdigit() or not level)
    if is_whole and write_seq(int(number)) == f"{text}\n".encode():
        return int(number)
    what = f"the file {SEQ_FILE} in the engine's state directory is damaged"
    why = "it keeps view numbers from being used twice, so this node does not start without it"
    remedy = "stop the cluster on all nodes, remove the file on this one, start them again"
    raise Refused(error("engine.view-seq-unreadable", what, why, remedy))
