"""The journal, in which the configuration survives a crash or a power cut.

Each record holds the whole configuration (packed, a few kilobytes), not the change that led to it. So recovery needs only one
good record: there is no replay, no dependence on an older program's idea of an operation, and damage in the middle of the file
costs nothing. Changes are rare, and writing it whole costs no more than the fsync. The status is not recorded, because it has to
be probed after a restart anyway.

A record is: magic, payload length, serial (big endian), SHA-256 of these and the payload cut to 16 bytes, payload. Unlike a CRC
over megabytes, that sum never lets a damaged record pass, and it costs microseconds. Sum and document are in one record because
Pacemaker's two files, renamed one after the other, may not match after a power cut (cib_file.c).

Versions never go back, although most num_updates are not recorded. They are used in blocks of BLOCK, and a record is written
before the first number of a block is used. After a start, counting resumes with the next block. (Raising the epoch instead would
be simpler, but then the node that starts most often would have the newest configuration.)
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Iterable

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.report import Report, error, warning
from standfast.cib.change_format import pack, unpack
from standfast.cib.cib_document import COUNTER_MAX, XML_BYTES_MAX, Cib, Version
from standfast.cib.cib_effects import FORK_BYTES_MAX, NOTHING, Append, Hello, Past, Rewrite, State, has, may_be_related
from standfast.cib.refusal import Exit, refused

Numbers = tuple[int, int]
"""admin_epoch and epoch."""


class Shared(msgspec.Struct, frozen=True, array_like=True):
    """This node and the owner of the journal had this configuration: that of the record itself where it is empty. Node 0 stands
    for all that are not named. `state`: its name; `numbers`: of the document that it was in."""

    node: int
    numbers: Numbers
    state: State
    configuration: bytes = b""


class OwnChange(msgspec.Struct, frozen=True):
    """A change that this node asked for in its message `number`: the `numbers` that it made, and the state and text before it."""

    number: int
    numbers: Numbers
    state: State
    before: bytes


class Overwritten(msgspec.Struct, frozen=True, array_like=True):
    """A document of this node that gave way as a whole to that of `owner`, and the configuration that both were changed from."""

    owner: int
    common: bytes
    xml: bytes


OTHERS = NodeId(0)
OWN_MAX = 8
"""So many of this node's last changes are remembered, and so many of its overwritten documents."""


class LastInCommon:
    """The last configuration that this node shared with each other one, while managers of level 2 keep them from merging.

    Beside such a manager one document survives whole, and a node that gives way repeats its own changes
    (controller/own_status.py). It may have restarted or been upgraded since, so the journal holds this too: `saved`, which is
    None if an earlier release wrote the record. Then the record counts as shared with everybody, and all later changes as this
    node's own.

    A change of this node counts as shared only once the other's journal is known to hold it. If it counted earlier and the other
    lacked it, the merge would take that for a deletion and drop the change without a report.

    A document that gave way stays in `overwritten` until its changes have been reapplied. The record that stores the winner holds
    it too, so no crash falls between the two.

    Invariant (`check`): no text is kept for a node that is here, because it has the present one.
    """

    def __init__(
        self,
        saved: Iterable[Shared] | None,
        numbers: Numbers,
        state: State,
        configuration: bytes,
        overwritten: tuple[Overwritten, ...] = (),
    ) -> None:
        self.overwritten = overwritten[-OWN_MAX:]
        present = Shared(int(OTHERS), numbers, state, configuration)
        self._shared: dict[NodeId, Shared] = {}
        for each in (present,) if saved is None else saved:
            text = each.configuration or present.configuration
            self._shared[NodeId(each.node)] = Shared(each.node, each.numbers, each.state, text)
        self._beside_older = dict.fromkeys(self._shared)
        self._here: dict[NodeId, None] = {}
        self._present = present
        self._own: tuple[OwnChange, ...] = ()
        self._held: dict[NodeId, Numbers] = {}
        self._at_parting: dict[NodeId, tuple[Shared, tuple[OwnChange, ...]]] = {}

    def numbers(self) -> dict[NodeId, Numbers]:
        """How far this node and each that is away had come when they lost each other."""
        return {node: each.numbers for node, each in self._shared.items()}

    def may_share_past(self, node: NodeId, theirs: tuple[State, ...], ours: tuple[State, ...]) -> bool:
        """Whether that node's document, with these states, may come from one of ours. It loses its states when it takes a
        document from an older release, so having met it is enough, unless it has begun with nothing since."""
        return may_be_related(theirs, ours) or (node in self._shared and NOTHING not in theirs)

    def agreed(self, others: Iterable[NodeId], *, is_beside_older: bool, is_everybody: bool) -> None:
        """From now on these nodes have the same configuration as this one."""
        self._here = dict.fromkeys(others)
        for node in (*self._here, *((OTHERS,) if is_everybody else ())):
            self._shared.pop(node, None)
            self._at_parting.pop(node, None)
            self._beside_older.pop(node, None)
        if is_beside_older:
            self._beside_older |= self._here

    def parted(self, others: Iterable[NodeId], numbers: Numbers, state: State, configuration: bytes) -> bool:
        """From here on these nodes may have another one. Returns whether the journal's record is wrong now: it says that they all
        have its configuration."""
        is_wrong = False
        for node in others:
            self._here.pop(node, None)
            last = Shared(int(node), numbers, state, configuration)
            unconfirmed = (own for own in self._own if own.numbers > self._held.get(node, (0, 0)))
            self._shared[node] = next((Shared(int(node), numbers, own.state, own.before) for own in unconfirmed), last)
            self._at_parting[node] = last, self._own
            is_wrong |= node in self._beside_older and self._shared[node] is not last
        return is_wrong

    def changed(self, change: OwnChange) -> None:
        self._own = (*self._own, change)[-OWN_MAX:]
        while sum(len(own.before) for own in self._own) > FORK_BYTES_MAX:
            self._own = self._own[1:]

    def gave_way(self, document: Overwritten) -> None:
        self.overwritten = (*self.overwritten, document)[-OWN_MAX:]

    def held(self, node: NodeId, numbers: Numbers) -> None:
        """That node's journal holds the configuration up to these numbers."""
        self._held[node] = max(numbers, self._held.get(node, numbers))

    def text(self, node: NodeId, hello: Hello, me: tuple[NodeId, int], past: Past) -> bytes:
        """What this node's configuration, with this past, and that node's were changed from. `me`: this node, and its session.

        The other one may lack what was changed in the moment in which they parted, while the cable was out and nobody knew. An
        earlier release tells by the last change that it took from this node, until it restarts; a later one by its states.
        Where neither tells, it is taken to have what its journal had confirmed."""
        noted, states = self._shared.get(node), hello.past or ()
        taken = [each.number for each in hello.taken if (each.node, each.session) == me and not states]
        if node in self._at_parting:
            last, changes = self._at_parting[node]
            if taken:
                return next((own.before for own in changes if own.number > taken[0]), last.configuration)
            if has(states, last.state):
                return last.configuration
        if noted is None or not has(states, noted.state):
            known = past.known_to(states)
            if known is not None:
                return known
        # Of a node that nothing was noted of: no change was written down since they met.
        return (noted or self._shared.get(OTHERS, self._present)).configuration

    def saved(self, numbers: Numbers, state: State) -> tuple[tuple[Shared, ...], tuple[Overwritten, ...]]:
        """What to store with this configuration. Release 0.3.0 refuses a larger record, so the texts share FORK_BYTES_MAX:
        overwritten documents first, then the newest shared ones."""
        left, overwritten = FORK_BYTES_MAX, []
        for document in self.overwritten:
            if (size := len(document.common) + len(document.xml)) <= left:
                overwritten.append(document)
                left -= size
        rows = [Shared(int(node), numbers, state) for node in self._beside_older if node in self._here]
        away = [self._shared[node] for node in self._beside_older if node in self._shared]
        for each in sorted(away, key=lambda each: each.numbers, reverse=True):
            left -= len(each.configuration)
            if left < 0:
                break
            rows.append(each)
        return tuple(rows), tuple(overwritten)

    def check(self) -> None:
        assert not any(node in self._shared for node in self._here)


MAGIC = b"\x89SFJ"
SUM_BYTES = 16
PAYLOAD_BYTES_MAX = XML_BYTES_MAX + 2 * FORK_BYTES_MAX + 16384

HEAD = struct.Struct("!4sIQ")
"""Magic, length of the payload, serial."""


class Saved(msgspec.Struct, frozen=True):
    """The payload: `xml` is a CIB with an empty status section, `lineage` and `agreed` as in cib_effects.Hello, `past` what the
    configuration comes from, `shared` as in Shared (None from releases before 0.3.0, which pass over both). Releases up to
    0.3.0 pass over `overwritten`."""

    lineage: int
    xml: bytes
    agreed: tuple[int, int] | None = None
    past: Past | None = None
    shared: tuple[Shared, ...] | None = None
    overwritten: tuple[Overwritten, ...] = ()


def encode_record(serial: int, saved: Saved) -> bytes:
    payload = pack(msgspec.msgpack.encode(saved))
    head = HEAD.pack(MAGIC, len(payload), serial)
    return head + checksum(head, payload) + payload


def checksum(head: bytes, payload: bytes) -> bytes:
    """What stands between a record's head and its payload."""
    return hashlib.sha256(head + payload).digest()[:SUM_BYTES]


COMPACT_BYTES = 4 * 1024 * 1024
"""A new file is begun when the present one would grow over this, and over COMPACT_RECORDS times the record to be written."""
COMPACT_RECORDS = 8

BLOCK = 65536
"""num_updates in one block; 32767 blocks fit under COUNTER_MAX, then the epoch carries."""

JOURNAL_BYTES_MAX = COMPACT_RECORDS * (HEAD.size + SUM_BYTES + PAYLOAD_BYTES_MAX)
"""No journal is larger: a file over this is refused before it is read."""


def block_of(version: Version) -> int:
    return version.num_updates // BLOCK


def after_block(version: Version) -> Version:
    """The first version of the next block, or the next epoch where there is none."""
    first = (block_of(version) + 1) * BLOCK
    if first > COUNTER_MAX:
        return version.after_configuration()
    return Version(version.admin_epoch, version.epoch, first)


class JournalPlan:
    """Decides between appending and a new file. Invariant: serials grow; the file's size is known, or 0 for one to be
    begun."""

    def __init__(self, recovered: Recovered | None) -> None:
        self._serial = recovered.serial if recovered else 0
        # A file with something unreadable in it is not continued.
        self._size_bytes = recovered.size_bytes if recovered and not recovered.lost_bytes else 0

    def begin_anew(self) -> None:
        """What the file holds is not known: the next record begins another."""
        self._size_bytes = 0

    def write(self, saved: Saved) -> Append | Rewrite:
        """The effect that makes it durable."""
        self._serial += 1
        record = encode_record(self._serial, saved)
        grown = self._size_bytes + len(record)
        if self._size_bytes and grown <= max(COMPACT_BYTES, COMPACT_RECORDS * len(record)):
            self._size_bytes = grown
            return Append(record)
        self._size_bytes = len(record)
        return Rewrite(record)


@dataclass(frozen=True, slots=True)
class Recovered:
    """What a journal held. `lost_bytes` could not be read (a write that a crash cut off; `reports` says more when it is worse);
    `size_bytes` is the length of the file, `serial` the newest record's."""

    cib: Cib
    lineage: int
    serial: int
    size_bytes: int
    lost_bytes: int
    reports: tuple[Report, ...] = ()
    agreed: tuple[int, int] | None = None
    past: Past | None = None
    shared: tuple[Shared, ...] | None = None
    overwritten: tuple[Overwritten, ...] = ()


def recover(data: bytes) -> Recovered | None:
    """The newest good record of a journal; None for an empty one. Raises Refused (fail closed) when there are bytes but no good
    record, or when the newest does not hold a CIB: a node that lost its configuration must not pass for a new one.

    A first record cut off by a crash cannot be: the file is begun by writing aside and renaming.
    """
    if not data:
        return None
    best: tuple[int, bytes] | None = None
    at, good, tail = 0, 0, 0
    while (at := data.find(MAGIC, at)) >= 0:
        record = _record_at(data, at)
        if record is None:
            at += 1
            continue
        serial, payload, end = record
        good += end - at
        at = tail = end
        if best is None or serial >= best[0]:
            best = (serial, payload)

    lost = len(data) - good
    if best is None:
        raise _unreadable("none of its records is intact")

    return _opened(best[0], best[1], len(data), lost, tail)


def _opened(serial: int, payload: bytes, size: int, lost: int, tail: int) -> Recovered:
    try:
        saved = msgspec.msgpack.decode(unpack(payload, PAYLOAD_BYTES_MAX), type=Saved)
        cib = Cib.adopt(saved.xml)
    except (Malformed, msgspec.DecodeError) as bad:
        raise _unreadable(str(bad)) from None
    reports: list[Report] = []
    if lost > size - tail:
        what = f"the CIB journal is damaged: {lost} of {size} bytes are unreadable"
        reports.append(error("cib.journal-damaged", what, "the newest record is intact", "check this disk"))
    elif lost:
        what = f"the last {lost} bytes of the CIB journal are an incomplete record"
        reports.append(warning("cib.journal-cut", what, "a write was interrupted; no acknowledged change is lost"))
    kept = saved.agreed, saved.past, saved.shared, saved.overwritten
    return Recovered(cib, saved.lineage, serial, size, lost, tuple(reports), *kept)


def _record_at(data: bytes, at: int) -> tuple[int, bytes, int] | None:
    """(serial, payload, end) of the record that begins at `at`, if it is whole."""
    body = at + HEAD.size + SUM_BYTES
    if body > len(data):
        return None
    _, length, serial = HEAD.unpack_from(data, at)
    if length > PAYLOAD_BYTES_MAX or body + length > len(data):
        return None
    payload = data[body : body + length]
    head = data[at : at + HEAD.size]
    if data[at + HEAD.size : body] != checksum(head, payload):
        return None
    return serial, payload, body + length


def _unreadable(why: str) -> Exception:
    return refused(
        "journal-unreadable", Exit.CONFIG, "the CIB journal cannot be read", why,
        "restore it from a backup, or move it aside to get the CIB from the other nodes",
    )  # fmt: skip
