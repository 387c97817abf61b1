"""Members send each other missing entries: new ones within seconds, those of a network partition after it.

Owns: who sends what when. Does not own: the entries (the caller reads and writes them), the transport.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.ids import US_PER_S, NodeId
from standfast.history.history_entries import Row

PART_ROWS_MAX = 100
PART_BYTES_MAX = 64 * 1024
CALM_US = 3 * US_PER_S
"""No exchange for this time after a new view, when members have more urgent messages."""
PAUSE_US = US_PER_S
PATIENCE_US = 15 * US_PER_S
"""A part that did not come back by then was lost with its view, or refused."""

# A message between managers (controller/manager_messages.py) whose one field of interest only this module knows: managers pass
# over fields that they do not know, and one without a change, an order or an event does nothing. `record` first marks it.


class _Envelope(msgspec.Struct, frozen=True):
    record: bytes
    sender: int
    number: int
    view: int


class Holdings(msgspec.Struct, frozen=True, tag="holdings"):
    """Up to which number the sender has each node's entries. `asks`: it has just joined, and needs the others' holdings."""

    sender: NodeId
    highest: dict[str, int]
    asks: bool = False


class Part(msgspec.Struct, frozen=True, tag="part"):
    """Entries of one node in order. Whoever has them up to `after` (or beyond) has them up to the last of these now."""

    sender: NodeId
    node: str
    after: int
    rows: tuple[Row, ...]


Message = Holdings | Part

_ENCODE = msgspec.msgpack.Encoder().encode
_ENVELOPE = msgspec.msgpack.Decoder(_Envelope)
_MESSAGE: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)
MANAGER_MESSAGE = b"E"
MARK = MANAGER_MESSAGE + b"\x84\xa6record"


def encode(message: Message, view: int) -> bytes:
    """The payload of a broadcast."""
    return MANAGER_MESSAGE + _ENCODE(_Envelope(_ENCODE(message), message.sender, 0, view))


def decode(payload: bytes) -> Message | None:
    """The message in a payload, None for any other payload. Raises Malformed."""
    if not payload.startswith(MARK):
        return None
    try:
        return _MESSAGE.decode(_ENVELOPE.decode(payload[1:]).record)
    except msgspec.DecodeError as bad:
        raise Malformed("record", str(bad)) from bad


class EntryExchange:
    """Each member broadcasts up to which number it has the entries of each node (`Holdings`). Of the members that have the most,
    the first by id sends them (`Part`), a part at a time, until all have the same. Messages are in total order, so all members
    have the same data and no two send the same entries.

    Invariants: at most one part is under way from here; holdings are known only of members of the view.
    """

    def __init__(self, local: NodeId, highest: Mapping[str, int]) -> None:
        """`highest` is what this node's store has."""
        self.local = local
        self.highest = dict(highest)
        self._others: dict[NodeId, dict[str, int]] = {}
        self._members: tuple[NodeId, ...] = ()
        self._is_new = True
        self._is_asked = False
        self._due_us = self._since_us = 0
        self._under_way_us: int | None = None

    def check(self) -> None:
        assert set(self._others) <= set(self._members) - {self.local}, "holdings of a node that is not there"

    def view_installed(self, now_us: int, members: tuple[NodeId, ...]) -> None:
        """Start again after a new view: parts under way may be lost."""
        self._members, self._others, self._is_new, self._is_asked = members, {}, True, False
        self._since_us, self._due_us, self._under_way_us = now_us, now_us + CALM_US, None

    @property
    def is_settled(self) -> bool:
        """Whether there is nothing to send until something happens."""
        if len(self._members) < 2:
            return True
        return not (self._is_new or self._is_asked) and all(known == self.highest for known in self._others.values())

    def lacking(self, now_us: int) -> tuple[NodeId, ...]:
        """Members that have entries which are not here yet, or may have: whoever has not said so soon after a view keeps none."""
        is_early = now_us - self._since_us < PATIENCE_US
        return tuple(
            member
            for member in self._members
            if member != self.local
            and (
                any(number > self.highest.get(node, 0) for node, number in self._others[member].items())
                if member in self._others
                else is_early
            )
        )

    def written(self, node: str, number: int) -> None:
        self.highest[node] = max(number, self.highest.get(node, 0))

    def step(self, now_us: int) -> Holdings | tuple[str, int] | None:
        """What to send now, called about once a second: this node's holdings, or the entries of a node after a number (to be read
        and sent as a Part)."""
        if now_us < self._due_us or len(self._members) < 2:
            return None
        self._due_us = now_us + PAUSE_US
        if self._is_new or self._is_asked:
            asks, self._is_new, self._is_asked = self._is_new, False, False
            return Holdings(self.local, dict(self.highest), asks)
        if self._under_way_us is not None and now_us - self._under_way_us < PATIENCE_US:
            return None
        for node, number in sorted(self.highest.items()):
            least = min((known.get(node, 0) for known in self._others.values()), default=number)
            if least < number and self._sends(node, number):
                self._under_way_us = now_us
                return node, least
        return None

    def heard(self, message: Message) -> tuple[Row, ...]:
        """Take a message from a member, or from this node; returns entries to be stored (some may be there already)."""
        if message.sender == self.local:
            self._under_way_us = None
        if isinstance(message, Holdings):
            if message.sender != self.local and message.sender in self._members:
                self._others[message.sender] = dict(message.highest)
                self._is_asked |= message.asks and not self._is_new
            return ()
        if not message.rows:
            return ()

        last = message.rows[-1][1]
        for known in self._others.values():
            if message.after <= known.get(message.node, 0) < last:
                known[message.node] = last

        mine = self.highest.get(message.node, 0)
        if not message.after <= mine < last:
            return ()

        self.highest[message.node] = last
        return tuple(row for row in message.rows if row[0] == message.node and row[1] > mine)

    def _sends(self, node: str, number: int) -> bool:
        """Whether this node is the first of those that have the most."""
        if any(known.get(node, 0) > number for known in self._others.values()):
            return False
        return all(known.get(node, 0) < number or self.local < other for other, known in self._others.items())


def part_of(sender: NodeId, node: str, after: int, rows: tuple[Row, ...]) -> Part:
    """As many of the rows as go into one message."""
    size, count = 0, 0
    for row in rows[:PART_ROWS_MAX]:
        size += len(row[4]) * 3 + len(row[0]) + 64  # a character may take three bytes
        if count and size > PART_BYTES_MAX:
            break
        count += 1
    return Part(sender, node, after, rows[:count])
