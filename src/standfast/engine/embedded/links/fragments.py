"""Splits messages that exceed one datagram into fragments, and reassembles them.

At 1 % packet loss, a message of 800 fragments would almost never arrive complete in one attempt. A message is
therefore identified by a hash of its bytes. When total_order.py retransmits the message, the new fragments fill the
gaps left by the first attempt.

A fragment is sent encrypted, after the field that marks the content as a fragment. Its layout is: message hash u64, fragment
count u16, fragment index u16, message length u32, data.
"""

from __future__ import annotations

import hashlib
import struct

from standfast.base.byte_reader import Malformed

MESSAGE_BYTES_MAX = (1 << 20) + (64 << 10)
"""The largest message that links carry: 1 MiB of client payload plus 64 KiB for the headers of higher layers."""

FRAGMENTS_PER_MESSAGE_MAX = 8192
INCOMPLETE_MESSAGES_MAX = 64
REASSEMBLY_BUFFER_BYTES_MAX = 4 << 20
REASSEMBLY_TIMEOUT_US = 10_000_000
"""An incomplete message is discarded if no fragment of it arrives for this long."""

_FRAGMENT_HEADER = struct.Struct("!QHHI")
FRAGMENT_HEADER_BYTES = _FRAGMENT_HEADER.size


def split_into_fragments(data: bytes, max_bytes: int) -> tuple[bytes, ...]:
    """Split `data` into fragments of at most `max_bytes` bytes each, including the fragment header.

    The fragments have equal sizes, so that a retransmission with a slightly different `max_bytes` splits at the same offsets and
    can fill the gaps.
    """
    assert len(data) <= MESSAGE_BYTES_MAX
    total = len(data)
    count = -(-total // (max_bytes - FRAGMENT_HEADER_BYTES))
    assert 0 < count <= FRAGMENTS_PER_MESSAGE_MAX, (total, max_bytes)
    name = int.from_bytes(hashlib.blake2b(data, digest_size=8).digest(), "big")
    cuts = [index * total // count for index in range(count + 1)]
    return tuple(_FRAGMENT_HEADER.pack(name, count, index, total) + data[cuts[index] : cuts[index + 1]] for index in range(count))


class _IncompleteMessage:
    """The fragments received so far of one incomplete message."""

    __slots__ = ("held_bytes", "missing", "parts", "total", "touched_us")

    def __init__(self, count: int, total: int) -> None:
        self.parts: list[bytes | None] = [None] * count
        self.missing = count
        self.total = total
        self.held_bytes = 0
        self.touched_us = 0


class Reassembler:
    """Reassembles messages from the fragments of one peer.

    Invariant: at most INCOMPLETE_MESSAGES_MAX incomplete messages and REASSEMBLY_BUFFER_BYTES_MAX bytes are buffered.
    `partials` is ordered by last update, and the least recently updated message is evicted first.
    """

    __slots__ = ("dropped", "held_bytes", "partials")

    def __init__(self) -> None:
        self.partials: dict[tuple[int, int, int], _IncompleteMessage] = {}
        self.held_bytes = 0
        self.dropped = 0

    def add(self, now_us: int, fragment: bytes) -> bytes | None:
        """Add one fragment. Return the message if this fragment completes it, and None otherwise.

        Raise Malformed, without changing any state, if the fragment is invalid. Also raise Malformed, and discard the
        fragments, if the reassembled message does not match its hash.
        """
        name, count, index, total, body = _read_fragment(fragment)
        key = (name, count, total)
        partial = self.partials.get(key)
        if partial is None:
            partial = _IncompleteMessage(count, total)
        elif partial.parts[index] is not None:
            return None

        if partial.held_bytes + len(body) > total:
            raise Malformed("fragment", f"more than the {total} bytes it announced")
        self.partials.pop(key, None)
        partial.parts[index] = body
        partial.missing -= 1
        partial.held_bytes += len(body)
        partial.touched_us = now_us
        self.held_bytes += len(body)
        if not partial.missing:
            self.held_bytes -= partial.held_bytes
            return _join_fragments(partial, name)

        self.partials[key] = partial
        self._evict_incomplete_messages(now_us)
        return None

    def clear(self) -> None:
        """Discard all incomplete messages, because the peer has restarted."""
        self.dropped += len(self.partials)
        self.partials.clear()
        self.held_bytes = 0

    def _evict_incomplete_messages(self, now_us: int) -> None:
        for key in list(self.partials):
            oldest = self.partials[key]
            aged = now_us - oldest.touched_us > REASSEMBLY_TIMEOUT_US
            if not aged and len(self.partials) <= INCOMPLETE_MESSAGES_MAX and self.held_bytes <= REASSEMBLY_BUFFER_BYTES_MAX:
                return
            del self.partials[key]
            self.held_bytes -= oldest.held_bytes
            self.dropped += 1

    def check(self) -> None:
        assert len(self.partials) <= INCOMPLETE_MESSAGES_MAX
        assert 0 <= self.held_bytes <= REASSEMBLY_BUFFER_BYTES_MAX
        assert self.held_bytes == sum(p.held_bytes for p in self.partials.values())


def _read_fragment(fragment: bytes) -> tuple[int, int, int, int, bytes]:
    if len(fragment) <= FRAGMENT_HEADER_BYTES:
        raise Malformed("fragment", f"{len(fragment)} bytes are too short")
    name, count, index, total = _FRAGMENT_HEADER.unpack_from(fragment)
    if not 0 < count <= FRAGMENTS_PER_MESSAGE_MAX:
        raise Malformed("fragment.count", f"{count} is not 1 .. {FRAGMENTS_PER_MESSAGE_MAX}")
    if index >= count:
        raise Malformed("fragment.index", f"{index} of {count}")
    if not count <= total <= MESSAGE_BYTES_MAX:
        raise Malformed("fragment.total", f"{total} is not {count} .. {MESSAGE_BYTES_MAX}")
    return name, count, index, total, fragment[FRAGMENT_HEADER_BYTES:]


def _join_fragments(partial: _IncompleteMessage, message_hash: int) -> bytes:
    data = b"".join(part for part in partial.parts if part is not None)
    # The hash check ensures that mismatched or bogus fragments cannot form a message that was never sent.
    if len(data) != partial.total or hashlib.blake2b(data, digest_size=8).digest() != message_hash.to_bytes(8, "big"):
        raise Malformed("fragment", "the parts do not make the message that was announced")
    return data
