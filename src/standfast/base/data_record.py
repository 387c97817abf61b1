"""The record of which nodes have all the data that the cluster has served, and the note that a witness keeps of it.

The coordinator writes the record (controller/coordinator/current_copies.py) and sends it through the total order. Every manager
keeps the newest one in its journal. A witness keeps only a `WitnessNote`, which names no resource.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct
from msgspec.structs import replace

from standfast.base.byte_reader import Malformed, Reader, Writer
from standfast.base.database_copy import Copy
from standfast.base.ids import NODES_MAX, NodeId
from standfast.base.side_messages import PiggybackedMessageCodec

STAMP_NUMBER_MAX = 1 << 61
"""The highest number in a stamp that is accepted from another host. It leaves room to count on without an overflow."""

_StampNumber = Annotated[int, Meta(ge=0, le=2 * STAMP_NUMBER_MAX)]
_Nodes = Annotated[tuple[Annotated[NodeId, Meta(ge=0, le=0xFFFF_FFFF)], ...], Meta(max_length=NODES_MAX)]


class Stamp(Struct, frozen=True, order=True, array_like=True):
    """Orders the records. Of two records, or two entries for one resource, the one with the higher stamp counts.

    - `overrides` counts how often an operator has accepted old data. That decision beats whatever an absent node has recorded.
    - `era` is the number of the view that wrote the record. If both sides of a split can have quorum, a side that merely goes on
      writes the era after that of the last common view. A side that takes over writes a still higher one.
    - `changes` counts the records.
    """

    overrides: _StampNumber = 0
    era: _StampNumber = 0
    changes: _StampNumber = 0


class WriterFacts(Struct, frozen=True, array_like=True):
    """What makes the entry of a built-in database exact: its current nodes hold every acknowledged write.

    - `node` is the only node that may acknowledge writes. Its copy is on its disk in full.
    - `serial` grows with each change of the entry.
    - `run` is the run of its server that the replica has followed (base/database_reports.py).
    - `replica_run` is set if the other current node loses writes in a restart. It is current only during that run.
    - `floor` is a copy that every current node contains, unless it was restored or installed anew.
    - `superseded` lists the former writers whose successor had all that they had acknowledged, each with its last `serial`.
    - `paused_jobs` are the scheduled jobs that a successor must leave switched off.
    """

    node: NodeId
    serial: _StampNumber
    run: str = ""
    replica_run: str = ""
    floor: Copy | None = None
    superseded: Annotated[tuple[tuple[NodeId, int], ...], Meta(max_length=NODES_MAX)] = ()
    is_synchronous: bool = True
    paused_jobs: tuple[int, ...] = ()


class Copies(Struct, frozen=True, array_like=True):
    """Which nodes have all that the primitive `resource` has served.

    - `current` lists those nodes. Only they may become its primary or, if it runs once, start it.
    - `primary` is the node that was promoted last, or 0.
    - `given_up` lists the nodes whose newer data an operator has given up. A node leaves that list when it is current again.
    - `identity` finds the entry after the resource has got another id (base/service_identity.py).
    - `stamp` is that of the last record that changed or confirmed this entry.
    - `writer` exists from protocol level 8 on. An earlier release ignores it, and drops it with its next record.
    """

    resource: str
    current: _Nodes
    primary: NodeId = NodeId(0)
    given_up: _Nodes = ()
    identity: str = ""
    stamp: Stamp = Stamp()
    writer: WriterFacts | None = None


class WitnessNote(Struct, frozen=True):
    """What a witness keeps of a record: its stamp, and the nodes that were `complete`, which is current for every resource."""

    stamp: Stamp
    complete: _Nodes


class DataRecord(Struct, frozen=True):
    """The cluster's knowledge of who has missed nothing. All nodes are current for a resource that has no entry in `copies`.

    `members` are the nodes whose managers received this record. Any later record stems from a partition with one of them.
    """

    stamp: Stamp = Stamp()
    members: _Nodes = ()
    complete: _Nodes = ()
    copies: tuple[Copies, ...] = ()

    @property
    def note(self) -> WitnessNote:
        return WitnessNote(self.stamp, self.complete)

    def merged_with(self, other: DataRecord) -> DataRecord:
        """Return the newer of the two records, with the newer entry of each resource. A tie goes to this one.

        If both sides of a split can write records, each may have the primary of another database. Only that side knows that
        its replica has missed writes, so neither record may win as a whole.
        """
        newer, older = (other, self) if other.stamp > self.stamp else (self, other)
        in_older = {each.resource: each for each in older.copies}
        copies = tuple(_newer_entry(each, newer, in_older.get(each.resource, each), older) for each in newer.copies)
        if copies == newer.copies:
            return newer
        return replace(newer, complete=tuple(node for node in newer.complete if node in older.complete), copies=copies)


def _newer_entry(first: Copies, first_record: DataRecord, second: Copies, second_record: DataRecord) -> Copies:
    """Return the newer of two records' entries for one resource. A tie goes to the first.

    A superseded writer may have carried on without its successor, as after a forced quorum. It then has writes that must not be
    rewound. A record that was also meant for the successor proves no such thing, because it was never confirmed.
    """
    is_second_newer = second.stamp > first.stamp
    newer, older = (second, first) if is_second_newer else (first, second)
    members = (first_record if is_second_newer else second_record).members
    if newer.writer is None or (unheard := older.writer) is None or newer.writer.node in members:
        return newer
    proven = tuple((node, last) for node, last in newer.writer.superseded if node != unheard.node or unheard.serial <= last)
    return replace(newer, writer=replace(newer.writer, superseded=proven))


DATA_RECORD_CODEC: PiggybackedMessageCodec[DataRecord] = PiggybackedMessageCodec("data_record", DataRecord)


def write_witness_note(writer: Writer, note: WitnessNote) -> Writer:
    writer.u64(note.stamp.overrides).u64(note.stamp.era).u64(note.stamp.changes).u16(len(note.complete))
    for node in note.complete:
        writer.u32(node)
    return writer


def read_witness_note(reader: Reader) -> WitnessNote:
    """Decode the output of `write_witness_note` from within a longer message. Raise Malformed if it is invalid."""
    numbers = [reader.u64("note.stamp") for _ in Stamp.__struct_fields__]
    if max(numbers) > STAMP_NUMBER_MAX:
        raise Malformed("note.stamp", f"{max(numbers)} is over the limit of {STAMP_NUMBER_MAX}")
    complete = tuple(NodeId(reader.u32("note.node")) for _ in range(reader.u16("note.complete", NODES_MAX)))
    return WitnessNote(Stamp(*numbers), complete)
