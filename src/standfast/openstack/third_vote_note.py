"""Keeps a witness's note (base/data_record.py) in Neutron, in the description of the *note port*. third_vote_lock.py drives it.

Neutron has no compare-and-swap, a read may come from a lagging replica, and a write may arrive at any later time. But it has
at most one port with a MAC in a network, never reuses a port's id, and answers a DELETE with 204 only if the port existed. So
the port's *existence* carries the meaning, and its description may be any value that was ever written to it:

1. A node that has got the lock *seizes* the port before its vote counts: it deletes the port, or creates it if there is none.
2. A node writes to a port only if it has been *entitled* since it learned of that port: its peer has acknowledged a later
   heartbeat in their common view, or Neutron has confirmed a later renewal of its lock.
3. What a lone node writes stays true whatever that node serves afterwards. The note of its own record never calls the peer
   complete, and the note that it has seized is put back for its own use only.

By 1 and 2, nobody but its writer has had the vote since a value was true, for as long as that port exists. Late writes go to a
deleted id. A late POST makes a blank port. So a node may believe what it has read from a port that it then deletes with 204. In
every other case the note is lost, and the node knows as little as beside qnetd.

While both nodes are members, nothing waits for the port. Each engine remembers the records that pass through it, and goes by
the newer note (engine/embedded/witness_memory.py).
"""

from __future__ import annotations

import hashlib
import re
from enum import Enum, auto
from typing import NamedTuple

from standfast.base.byte_reader import Malformed, Reader, Writer
from standfast.base.data_record import WitnessNote, read_witness_note, write_witness_note
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.openstack import neutron_api
from standfast.openstack.neutron_api import Port, ResponseVerdict, classify_response
from standfast.openstack.openstack_effects import HttpReply, HttpRequest

NOTE_POLL_INTERVAL_US = 15 * US_PER_S
"""How often the port is read while nothing changes. That shows a deleted port or an expired credential before a failover."""
NOTE_CALL_TIMEOUT_MS = 10_000
"""Longer than a call of the lock may take, because the note is lost with the reply to its DELETE."""
RETRY_DELAY_US_MIN = 100 * US_PER_MS
RETRY_DELAY_US_MAX = 3 * US_PER_S
CALLS_WITHOUT_PAUSE_MAX = 5

_HEADING = "standfast note 1"
_DESCRIPTION_PATTERN = re.compile(_HEADING + r" ((?:[0-9a-f]{2})+)(?: for ([0-9a-f]{16}))?")


def note_port_mac(lock_address: str) -> str:
    """Return the locally administered MAC of the note port that belongs to the lock with this address."""
    return (b"\x02" + hashlib.sha256(lock_address.encode()).digest()[:5]).hex(":")


def describe_note(note: WitnessNote, *, only_for: str = "") -> str:
    """Return the port's description for `note`. With `only_for`, every other node takes the note for lost."""
    text = f"{_HEADING} {write_witness_note(Writer(), note).done().hex()}"
    return f"{text} for {_name_digest(only_for)}" if only_for else text


def read_note(description: str, node: str) -> WitnessNote | None:
    """Return the note in a port's description, or None if `node` can't use it: it is blank, damaged, or of a later format."""
    match = _DESCRIPTION_PATTERN.fullmatch(description)
    if match is None or match[2] not in (None, _name_digest(node)):
        return None
    reader = Reader(bytes.fromhex(match[1]))
    try:
        note = read_witness_note(reader)
        reader.end()
    except Malformed:
        return None
    return note


def _name_digest(node: str) -> str:
    """A description holds 255 characters, and a node's name may be as long."""
    return hashlib.sha256(node.encode()).hexdigest()[:16]


class Seizure(NamedTuple):
    """What a node has found when it seized the note port at `at_us`.

    `is_first` means that it has deleted a port from its last common view. The peer has then had no vote since that view.
    """

    at_us: int
    note: WitnessNote | None = None
    is_first: bool = False


class _Goal(Enum):
    NONE = auto()  # This node is alone without the lock, and leaves the port alone.
    SEIZE = auto()
    KEEP = auto()  # The port shall exist, and hold the wanted note.


class _Known(NamedTuple):
    """The port as this node has last seen it. `since_us` is when it learned of the id."""

    id: str
    description: str
    since_us: int


class NotePort:
    """One node's side of the note port. The caller sends what `next_request` returns, and reports each outcome.

    Invariants: at most one call is outstanding. `seizure` is set only from a seizure until the lock or the lone run ends.
    """

    def __init__(self, network: str, lock_address: str, node: str) -> None:
        self._network, self._mac, self._node = network, note_port_mac(lock_address), node
        self.seizure: Seizure | None = None
        self.fault = ""
        """Why the last call has failed, or an empty string."""
        self.losses = 0
        """How often the port has vanished although this node was entitled to it."""
        self._goal = _Goal.NONE
        self._known: _Known | None = None
        self._is_absent = False
        self._is_together = False
        self._common_id = ""
        self._entitled_us = 0
        self._wanted = ""
        self._open: tuple[HttpRequest, int] | None = None
        self._poll_us = 0
        self._not_before_us = 0
        self._calls_in_a_row = 0
        self._pause_us = RETRY_DELAY_US_MIN

    # ---- what the lock says ----

    def on_peer_present(self, now_us: int) -> None:
        self._begin(_Goal.KEEP, now_us)
        self._is_together = True

    def on_alone_without_lock(self, now_us: int) -> None:
        self._begin(_Goal.NONE, now_us)

    def on_lock_created(self, now_us: int) -> None:
        self._begin(_Goal.SEIZE, now_us)
        if self._known is not None and self._known.id != self._common_id:
            self._known = None

    def on_entitled(self, sent_us: int) -> None:
        """Record that this node was in a common view, or had the lock, at some time after `sent_us`."""
        self._entitled_us = max(self._entitled_us, sent_us)
        if self._is_together and self._known is not None and self._is_entitled:
            self._common_id = self._known.id

    def keep(self, note: WitnessNote) -> None:
        """Write `note` when that is possible. It must come from a record of the present view."""
        self._wanted = describe_note(note)

    def _begin(self, goal: _Goal, now_us: int) -> None:
        if goal is not _Goal.SEIZE or self.seizure is not None:
            self._wanted = ""  # A record from before the first lock can only stem from a forced quorum, and is the newest.
        self._goal, self.seizure, self._open = goal, None, None
        self._is_together = self._is_absent = False
        self._entitled_us = self._calls_in_a_row = 0
        self._poll_us = self._not_before_us = now_us
        self._pause_us = RETRY_DELAY_US_MIN

    @property
    def is_ready(self) -> bool:
        """Return True if this node could seize the port with one call, and has nothing left to write."""
        return self._known is not None and self._known.id == self._common_id and not self._is_outdated

    @property
    def _is_entitled(self) -> bool:
        return self._known is not None and self._entitled_us > self._known.since_us

    @property
    def _is_outdated(self) -> bool:
        return self._known is not None and self._wanted not in ("", self._known.description)

    # ---- calls ----

    @property
    def next_us(self) -> int | None:
        """Return when `next_request` must be called next, or None."""
        if self._open is not None:
            return self._open[1] + NOTE_CALL_TIMEOUT_MS * US_PER_MS
        if self._goal is _Goal.NONE:
            return None
        if self.seizure is not None and self._entitled_us < self.seizure.at_us:
            return None  # The takeover waits for a renewal of the lock, and a call beside it would slow that down.
        has_work = self._goal is _Goal.SEIZE or self._known is None or (self._is_outdated and self._is_entitled)
        return self._not_before_us if has_work else max(self._not_before_us, self._poll_us)

    def next_request(self, now_us: int) -> HttpRequest | None:
        """Return the call that is due, if any. It replaces one that has timed out."""
        if self._open is not None and now_us >= (self.next_us or 0):
            self._on_failed(now_us, "no answer in time")
        if (due_us := self.next_us) is None or now_us < due_us:
            return None
        if self._is_absent:
            request = neutron_api.create_note_port_request(self._network, self._mac)
        elif self._known is not None and self._goal is _Goal.SEIZE:
            request = neutron_api.delete_port_by_id_request(self._known.id)
        elif self._known is not None and self._is_outdated and self._is_entitled:
            request = neutron_api.describe_port_request(self._known.id, self._wanted)
        else:
            request = neutron_api.find_port_request(self._network, self._mac)
        self._open, self._is_absent = (request, now_us), False
        return request

    def on_reply(self, now_us: int, reply: HttpReply) -> None:
        """Handle the reply to the last request. Ignore it if that request has been given up."""
        if self._open is None:
            return
        (request, _), self._open = self._open, None
        try:
            self._apply(now_us, request.method, classify_response(request, reply), reply)
        except Malformed as bad:
            self._on_failed(now_us, f"an invalid answer: {bad}")

    def _apply(self, now_us: int, method: str, verdict: ResponseVerdict, reply: HttpReply) -> None:
        match method, verdict:
            case "GET", ResponseVerdict.DONE:
                self._on_seen(now_us, next(iter(neutron_api.parse_ports(reply.body)), None))
            case (("POST" | "PUT"), ResponseVerdict.DONE):
                self._on_seen(now_us, neutron_api.parse_port_from_write_response(reply.body))
                if self._goal is _Goal.SEIZE:
                    self._on_seized(Seizure(now_us))
            case "DELETE", ResponseVerdict.DONE:
                assert self._known is not None
                deleted, self._known, self._is_absent = self._known, None, True
                self._on_seized(Seizure(now_us, read_note(deleted.description, self._node), deleted.id == self._common_id))
            case ("POST", ResponseVerdict.TAKEN) | (("PUT" | "DELETE"), ResponseVerdict.GONE):
                self.losses += method == "PUT"
                self._known = None
            case _:
                self._on_failed(now_us, neutron_api.error_text(reply))
                return
        self._calls_in_a_row += 1
        if self._known is not None and self._goal is _Goal.KEEP and not (self._is_outdated and method == "PUT"):
            self.fault, self._calls_in_a_row, self._pause_us = "", 0, RETRY_DELAY_US_MIN
        elif self._calls_in_a_row >= CALLS_WITHOUT_PAUSE_MAX:
            self._pause(now_us)

    def _on_seen(self, now_us: int, port: Port | None) -> None:
        before, self._poll_us = self._known, now_us + NOTE_POLL_INTERVAL_US
        if port is not None and port.owner != neutron_api.NOTE_DEVICE_OWNER:
            raise Malformed("port", f"{port.id} has the MAC {self._mac}, but belongs to something else")
        is_same = before is not None and port is not None and before.id == port.id
        self.losses += self._is_entitled and not is_same
        self._is_absent = port is None
        since_us = before.since_us if before is not None and is_same else now_us
        self._known = None if port is None else _Known(port.id, port.description, since_us)

    def _on_seized(self, seizure: Seizure) -> None:
        self._goal, self.seizure, self._common_id, self.fault = _Goal.KEEP, seizure, "", ""
        if seizure.note is not None and not self._wanted:
            self._wanted = describe_note(seizure.note, only_for=self._node)

    def _on_failed(self, now_us: int, why: str) -> None:
        self._open, self.fault = None, why
        self._pause(now_us)

    def _pause(self, now_us: int) -> None:
        self._not_before_us = now_us + self._pause_us
        self._pause_us = min(2 * self._pause_us, NOTE_POLL_INTERVAL_US if self._is_together else RETRY_DELAY_US_MAX)
