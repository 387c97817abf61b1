"""The queue of this node's broadcast messages that have not been delivered yet, used with every membership engine.

A message leaves the queue only when it has been delivered on this node. After a membership change, all queued messages are
sent again. Messages delivered before the change have already been removed, so nodes that stay together never get a duplicate.
"""

from __future__ import annotations

from collections import deque

from standfast.base.bounded_queue import QueueFull
from standfast.base.dataclass import dataclass
from standfast.base.report import Report, error
from standfast.engine.engine_contract import PAYLOAD_BYTES_MAX
from standfast.engine.packet_format import EntryKind

QUEUED_MESSAGES_MAX = 4096
QUEUED_BYTES_MAX = 16 << 20
CONGESTION_HIGH_WATER_FRACTION = 0.5
CONGESTION_LOW_WATER_FRACTION = 0.25
"""The fraction of its limits to which a congested send queue must drain before the manager may broadcast again.

The manager is told to pause when the queue is half full, by message count or by size.
"""

SEGMENTS_IN_FLIGHT_MAX = 64
"""The send window: the most segments that may be submitted but not yet delivered."""


@dataclass(frozen=True, slots=True)
class MessageSegment:
    """A piece of a broadcast message that has been sent off to be put in total order.

    `number` restarts at 1 after each membership change.
    """

    number: int
    kind: EntryKind
    is_last: bool
    data: bytes


class MessageQueue:
    """A FIFO queue of outgoing messages, limited to QUEUED_MESSAGES_MAX messages and QUEUED_BYTES_MAX bytes."""

    def __init__(self) -> None:
        self._messages: deque[tuple[EntryKind, bytes]] = deque()
        self._bytes = 0

    def add(self, kind: EntryKind, payload: bytes) -> None:
        """Append a message. Raise QueueFull, leaving the queue unchanged, if the message does not fit."""
        if len(self._messages) >= QUEUED_MESSAGES_MAX or self._bytes + len(payload) > QUEUED_BYTES_MAX:
            raise QueueFull(self._backlog_description())
        self._messages.append((kind, payload))
        self._bytes += len(payload)

    def try_enqueue(self, payload: bytes) -> Report | None:
        """Queue a message from the manager and return None, or return an error report if it is too large or the queue is full."""
        if len(payload) > PAYLOAD_BYTES_MAX:
            return error("engine.too-large", f"a message of {len(payload)} bytes was refused", f"{PAYLOAD_BYTES_MAX} fit")
        try:
            self.add(EntryKind.DATA, payload)
        except QueueFull as full:
            return error("engine.congested", "a message was refused", str(full), "it can be sent again in a moment")
        return None

    @property
    def is_empty(self) -> bool:
        return not self._messages

    def is_congested(self, *, was_congested: bool) -> bool:
        fullness = max(len(self._messages) / QUEUED_MESSAGES_MAX, self._bytes / QUEUED_BYTES_MAX)
        return fullness >= CONGESTION_HIGH_WATER_FRACTION or (was_congested and fullness > CONGESTION_LOW_WATER_FRACTION)

    def _backlog_description(self) -> str:
        return f"{len(self._messages)} messages of {self._bytes} bytes are waiting to be ordered"

    def _remove_first(self) -> None:
        self._bytes -= len(self._messages.popleft()[1])

    def check(self) -> None:
        assert len(self._messages) <= QUEUED_MESSAGES_MAX
        assert self._bytes == sum(len(payload) for _, payload in self._messages) <= QUEUED_BYTES_MAX


class SegmentingOutbox(MessageQueue):
    """A message queue that splits messages into segments. Invariant: the segments in flight have consecutive numbers."""

    def __init__(self, segment_bytes: int) -> None:
        super().__init__()
        self._segment_bytes = segment_bytes
        self._cursor = 0  # index of the next message to split into segments
        self._offset = 0
        self._number = 0
        self.in_flight: deque[MessageSegment] = deque()

    def requeue_segments_in_flight(self) -> None:
        """Forget the segments in flight, so that all queued messages are sent again in the new view."""
        self._cursor = 0
        self._offset = 0
        self._number = 0
        self.in_flight.clear()

    def next_segments(self) -> list[MessageSegment]:
        """Return as many new segments as the send window allows, and mark them as in flight."""
        out: list[MessageSegment] = []
        while len(self.in_flight) < SEGMENTS_IN_FLIGHT_MAX and self._cursor < len(self._messages):
            kind, payload = self._messages[self._cursor]
            end = self._offset + self._segment_bytes
            is_last = end >= len(payload)
            self._number += 1
            segment = MessageSegment(self._number, kind, is_last, payload[self._offset : end])
            self.in_flight.append(segment)
            out.append(segment)
            if is_last:
                self._offset = 0
            else:
                self._offset = end
            self._cursor += is_last
        return out

    def mark_delivered(self, number: int) -> bool:
        """Record that this node's own message segment `number` has been delivered.

        Return False if that is not the oldest undelivered segment. Segments must be delivered in order, so the node that
        orders the messages is then faulty.
        """
        if not self.in_flight or self.in_flight[0].number != number:
            return False
        if self.in_flight.popleft().is_last:
            self._remove_first()
            self._cursor -= 1
        return True

    def check(self) -> None:
        super().check()
        assert len(self.in_flight) <= SEGMENTS_IN_FLIGHT_MAX
        numbers = [segment.number for segment in self.in_flight]
        assert numbers == list(range(self._number - len(numbers) + 1, self._number + 1))
