"""Hands out the sequence numbers of membership views, so that none is used twice, even after a restart.

A new engine begins above two bounds of the numbers that its host has used. Each covers a failure of the other:

- The disk. Numbers are reserved there a block at a time. No view waits for that write, so a crash can lose it.
- The wall clock, read as a counter that runs faster than views can follow each other. Every number stems from the start of
  some engine, so the counter has passed it as long as the hosts' clocks agree.

Reserving ahead cannot replace the clock. A restarted peer begins above its own reservation, so the next view can jump past this
node's reservation, and would have to wait for the disk.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable

from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.report import Refused, error

VIEW_NUMBER_FILE = "view-seq"
VIEW_NUMBER_FILE_BYTES_MAX = 4096
VIEW_NUMBERS_PER_RESERVATION = 64
RESERVED_NUMBERS_LOW_WATER_MARK = 16

CLOCK_COUNTER_EPOCH_US = 1_767_225_600 * US_PER_S
"""The Unix time from which the wall clock counts view numbers. It is the start of 2026, which keeps the numbers short."""

CLOCK_COUNTER_TICK_US = 10 * US_PER_MS
"""The view number that is derived from the wall clock grows by one in this time.

At this rate, it advances by VIEW_NUMBERS_PER_RESERVATION faster than a host can reboot.
"""

CLOCK_COUNTER_MAX = 1 << 39
"""Keeps the numbers of a host whose clock is centuries ahead within what its peers accept (embedded/impossible_claims.py)."""


class ViewNumberAllocator:
    """Ensures that no membership view number is used twice, by reserving numbers on disk.

    `seq` is the highest number that may have been used. `limit` is the highest reserved number, and `seq` never exceeds it.
    The `persist` callback is asked to write each new `limit` to disk.
    """

    def __init__(self, stored_file: bytes | None, persist: Callable[[str, bytes], None]) -> None:
        """Restore the reserved numbers from `stored_file`, the content of VIEW_NUMBER_FILE.

        Raise Refused if it is damaged, rather than risk reusing a number.
        """
        self._persist = persist
        self.limit = decode_view_number_file(stored_file)
        self.seq = self.limit

    def ensure_reserved(self, seq: int) -> None:
        """Record that view number `seq` is about to be used, and reserve a new block on disk if necessary."""
        self.seq = max(self.seq, seq)
        if self.seq > self.limit:
            self._reserve_next_block()

    def reserve_ahead(self) -> None:
        """Reserve a new block of view numbers if few are left, so that the write is over before they are used."""
        if self.limit - self.seq < RESERVED_NUMBERS_LOW_WATER_MARK:
            self._reserve_next_block()

    def _reserve_next_block(self) -> None:
        self.limit = self.seq + VIEW_NUMBERS_PER_RESERVATION
        self._persist(VIEW_NUMBER_FILE, encode_view_number_file(self.limit))

    def check(self) -> None:
        assert self.seq <= self.limit


def highest_used_view_number(stored_file: bytes | None, wall_us: int) -> int:
    """Return an upper bound of the view numbers that this host has used. Raise Refused if `stored_file` is damaged.

    `stored_file` is the content of VIEW_NUMBER_FILE, and `wall_us` is the Unix time.
    """
    counted = (wall_us - CLOCK_COUNTER_EPOCH_US) // CLOCK_COUNTER_TICK_US
    return max(decode_view_number_file(stored_file), min(counted, CLOCK_COUNTER_MAX))


def encode_view_number_file(seq: int, level: int = 0) -> bytes:
    """Return the content of the view number file: the number `seq` and its checksum.

    The cluster's protocol `level` follows, if it is given. A release that lacks that level then refuses to start.
    """
    text = f"{seq}"
    mark = f" level {level}" if level else ""
    return f"{text} {zlib.crc32(text.encode()):08x}{mark}\n".encode()


def decode_view_number_file(data: bytes | None) -> int:
    """Return the view number stored in `data`, or 0 if there is no file. Raise Refused if the file is damaged."""
    if data is None:
        return 0
    text, _, level = data.decode("ascii", "replace").strip().partition(" level ")
    number = text.partition(" ")[0]
    is_whole = number.isdigit() and len(number) < 20 and (level.isdigit() or not level)
    if is_whole and encode_view_number_file(int(number)) == f"{text}\n".encode():
        return int(number)
    what = f"the file {VIEW_NUMBER_FILE} in the engine's state directory is damaged"
    why = "it keeps view numbers from being used twice, so this node does not start without it"
    remedy = "stop the cluster on all nodes, remove the file on this one, start them again"
    raise Refused(error("engine.view-seq-unreadable", what, why, remedy))
