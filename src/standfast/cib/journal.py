"""The journal, which keeps the configuration across crashes and power cuts.

Each record holds the whole compressed configuration (a few kilobytes), not the change that led to it. Recovery therefore needs
only one good record. There is no replay, no dependence on how an older release applied an operation, and damage in the middle
of the file is harmless. Changes are rare, and the write costs no more than its fsync. The status is not recorded, because
resources are probed after a restart anyway.

A record consists of a magic number, the payload length and a serial (big endian), a checksum, and the payload. The checksum is
the first 16 bytes of the SHA-256 of all other fields. It is much stronger than a CRC over megabytes, and takes microseconds.

Pacemaker keeps the CIB and its checksum in two files and renames one after the other, so they may not match after a power cut
(cib_file.c). The journal avoids that by keeping both in one record.

Most values of the CIB's num_updates counter are never recorded, yet the CIB version must not decrease after a restart. The
values are therefore reserved in blocks. A record is written before the first value of a block is used, and after a restart,
counting resumes with the next block. Raising the epoch at each restart would be simpler, but the node that restarts most often
would then seem to have the newest configuration.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Iterable

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.data_record import DataRecord
from standfast.base.dataclass import dataclass
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.ids import NodeId
from standfast.base.report import Report, error, warning
from standfast.cib.change_format import compress_if_large, decompress_if_needed
from standfast.cib.cib_document import VERSION_COUNTER_MAX, XML_BYTES_MAX, Cib, Version
from standfast.cib.cib_effects import (
    EMPTY_STATE,
    KEPT_MERGE_BASES_BYTES_MAX,
    AppendToJournal,
    ConfigurationAncestry,
    ConfigurationStateId,
    Rewrite,
    includes_state,
    may_share_ancestor,
)
from standfast.cib.refusal import CibExitCode, refused

ConfigurationEpochs = tuple[int, int]
"""The configuration part of a CIB version, as (admin_epoch, epoch)."""


class SharedConfiguration(msgspec.Struct, frozen=True, array_like=True):
    """The last configuration that this node and the peer `node` had in common. A later merge uses it as the common ancestor.

    - `node`: the peer's id. An entry with id 0 applies to all peers that have no entry of their own.
    - `numbers`: the configuration's (admin_epoch, epoch).
    - `state`: identifies the configuration in the CIB's list of earlier configurations.
    - `configuration`: the XML. It is empty if it equals the current configuration in the same journal record.
    """

    node: int
    numbers: ConfigurationEpochs
    state: ConfigurationStateId
    configuration: bytes = b""


class OverwrittenDocument(msgspec.Struct, frozen=True, array_like=True):
    """This node's former CIB (`xml`), saved when the CIB of the node `owner` replaced it without a merge.

    `common` is the common ancestor of the two CIBs. Comparing it with `xml` shows the lost changes that must be reapplied.
    """

    owner: int
    common: bytes
    xml: bytes


ANY_OTHER_PEER_NODE_ID = NodeId(0)
KEPT_OVERWRITTEN_CIBS_MAX = 8
"""The maximum number of overwritten CIBs that a node keeps.

When a peer's CIB overwrites the local one, the node keeps its old CIB in order to reapply the lost changes.
"""


class LastSharedConfigurations:
    """Remembers the last configuration that this node shared with each peer, as the base for a later merge.

    Two diverged CIBs normally find their common ancestor in their lists of earlier states. Journals written before 0.3.0 have
    no such list. Without a known common ancestor, one CIB wins as a whole. The losing node then reapplies the changes that it
    made since the shared configuration (controller/rejoin/overwritten_changes.py).

    The node may restart before it has done so. The shared configurations are therefore stored in the journal too, and are
    passed back in as `saved`. For a record written before 0.3.0, `saved` is None. The configuration in such a record is
    assumed to be shared with all peers, and all later changes are assumed to be this node's own.

    A losing CIB stays in `overwritten` until its changes have been reapplied. It is stored in the same journal record as the
    winning CIB, so a crash cannot lose it.

    Invariant (`check`): no configuration is kept for a connected peer, because that peer has the current one.
    """

    def __init__(
        self,
        saved: Iterable[SharedConfiguration] | None,
        numbers: ConfigurationEpochs,
        state: ConfigurationStateId,
        configuration: bytes,
        overwritten: tuple[OverwrittenDocument, ...] = (),
    ) -> None:
        self.overwritten = overwritten[-KEPT_OVERWRITTEN_CIBS_MAX:]
        present = SharedConfiguration(int(ANY_OTHER_PEER_NODE_ID), numbers, state, configuration)
        self._shared: dict[NodeId, SharedConfiguration] = {}
        if saved is None:
            saved = (present,)
        for each in saved:
            text = each.configuration or present.configuration
            self._shared[NodeId(each.node)] = SharedConfiguration(each.node, each.numbers, each.state, text)
        self._not_met_since_upgrade = dict.fromkeys(self._shared)
        self._connected: dict[NodeId, None] = {}
        self._present = present

    def may_share_ancestor(
        self, node: NodeId, peer_states: tuple[ConfigurationStateId, ...], local_states: tuple[ConfigurationStateId, ...]
    ) -> bool:
        """Return True if the CIB of the peer `node` and this node's CIB may have a common ancestor.

        `peer_states` lists the peer's earlier configurations, and `local_states` lists this node's. An entry in both lists
        proves a common ancestor. But the peer may have lost its list in an upgrade. So it is also enough that this node has
        met the peer before, unless the peer has since started from an empty configuration.
        """
        return may_share_ancestor(peer_states, local_states) or (node in self._shared and EMPTY_STATE not in peer_states)

    def on_synced_with_peers(self, peers: Iterable[NodeId], *, is_everybody: bool) -> None:
        """Record that the nodes in `peers` have the same configuration as this node."""
        self._connected = dict.fromkeys(peers)
        met = list(self._connected)
        if is_everybody:
            met.append(ANY_OTHER_PEER_NODE_ID)
        for node in met:
            self._shared.pop(node, None)
            self._not_met_since_upgrade.pop(node, None)

    def on_peers_left(
        self, departed_peers: Iterable[NodeId], numbers: ConfigurationEpochs, state: ConfigurationStateId, configuration: bytes
    ) -> None:
        """Remember the configuration that this node shared with `departed_peers`, as the base for a later merge."""
        for node in departed_peers:
            self._connected.pop(node, None)
            self._shared[node] = SharedConfiguration(int(node), numbers, state, configuration)

    def remember_overwritten_cib(self, document: OverwrittenDocument) -> None:
        self.overwritten = (*self.overwritten, document)[-KEPT_OVERWRITTEN_CIBS_MAX:]

    def merge_base(self, node: NodeId, peer_states: tuple[ConfigurationStateId, ...], past: ConfigurationAncestry) -> bytes:
        """Return the XML of the common ancestor for a three-way merge with the configuration of the peer `node`.

        The ancestor is the last configuration that both nodes had. `peer_states` lists the peer's earlier configurations, and
        `past` holds this node's.
        """
        noted = self._shared.get(node)
        if noted is None or not includes_state(peer_states, noted.state):
            known = past.newest_shared_ancestor(peer_states)
            if known is not None:
                return known
        # A peer without an entry of its own gets the default entry, or else the configuration that this node started with.
        # That configuration has not changed since this node last met the peer, so it is the one that they shared.
        return (noted or self._shared.get(ANY_OTHER_PEER_NODE_ID, self._present)).configuration

    def merge_data_to_save(self) -> tuple[tuple[SharedConfiguration, ...], tuple[OverwrittenDocument, ...]]:
        """Return what the next journal record must save for later merges: (shared configurations, overwritten local CIBs).

        Release 0.3.0 refuses larger records, so both together are limited to KEPT_MERGE_BASES_BYTES_MAX. Overwritten CIBs have
        priority, then the newest shared configurations.
        """
        left = KEPT_MERGE_BASES_BYTES_MAX
        overwritten = []
        for document in self.overwritten:
            if (size := len(document.common) + len(document.xml)) <= left:
                overwritten.append(document)
                left -= size
        rows = []
        away = [self._shared[node] for node in self._not_met_since_upgrade if node in self._shared]
        for each in sorted(away, key=lambda each: each.numbers, reverse=True):
            left -= len(each.configuration)
            if left < 0:
                break
            rows.append(each)
        return tuple(rows), tuple(overwritten)

    def check(self) -> None:
        assert not any(node in self._shared for node in self._connected)


RECORD_MAGIC = b"\x89SFJ"
CHECKSUM_BYTES = 16
PAYLOAD_BYTES_MAX = XML_BYTES_MAX + 2 * KEPT_MERGE_BASES_BYTES_MAX + 16384

HEAD = struct.Struct("!4sIQ")
"""The header of a journal record: magic number, payload length and serial."""


class JournalPayload(msgspec.Struct, frozen=True):
    """The data that one journal record saves on disk: the CIB, and what is needed to compare it with other nodes' CIBs.

    - `xml`: the CIB. Its status section holds only `Cib.lasting_status`, and is empty in records of 0.7.0 and earlier.
    - `lineage` and `agreed`: the values that rank this CIB against other nodes' CIBs (see cib_effects.Hello).
    - `past`: the configuration's earlier states. It is None in records written before 0.3.0. Releases up to 0.9.0 ignore
      its list of resent changes.
    - `shared`: the last configuration that this node had in common with each peer. It too is None in those records.
    - `overwritten`: former local CIBs whose changes must still be reapplied. Releases up to 0.3.0 ignore this field.
    - `data_record`: who has missed nothing. Releases up to 0.8.0 ignore this field, and drop it with their first record.
    """

    lineage: int
    xml: bytes
    agreed: tuple[int, int] | None = None
    past: ConfigurationAncestry | None = None
    shared: tuple[SharedConfiguration, ...] | None = None
    overwritten: tuple[OverwrittenDocument, ...] = ()
    data_record: DataRecord | None = None


def encode_record(serial: int, saved: JournalPayload) -> bytes:
    payload = compress_if_large(msgspec.msgpack.encode(saved))
    head = HEAD.pack(RECORD_MAGIC, len(payload), serial)
    return head + record_checksum(head, payload) + payload


def record_checksum(header: bytes, payload: bytes) -> bytes:
    """Return the checksum that is stored between a record's header and its payload."""
    return hashlib.sha256(header + payload).digest()[:CHECKSUM_BYTES]


COMPACTION_THRESHOLD_BYTES_MIN = 4 * 1024 * 1024
"""The size below which the journal file is never compacted.

Compaction starts a new file. It happens when the current file would exceed both this size and RECORDS_BEFORE_COMPACTION times
the size of the new record.
"""
RECORDS_BEFORE_COMPACTION = 8

NUM_UPDATES_RESERVED_PER_RECORD = 65536
"""How many future values of the CIB's num_updates counter one journal record reserves.

Status changes raise num_updates but are not saved, and the CIB version must not decrease after a restart.
Counting therefore resumes above the reserved values. After 32767 reservations, the counter has no room left, and
the epoch is incremented instead.
"""

JOURNAL_BYTES_MAX = RECORDS_BEFORE_COMPACTION * (HEAD.size + CHECKSUM_BYTES + PAYLOAD_BYTES_MAX)
"""The maximum size of a journal. A larger file is refused without being read."""


def num_updates_block_index(version: Version) -> int:
    return version.num_updates // NUM_UPDATES_RESERVED_PER_RECORD


def first_cib_version_after_restart(version: Version) -> Version:
    """Return the CIB version to start from after a restart, if the last journal record has the version `version`.

    The result lies above the block of num_updates values that the record reserved, so the version never decreases. If
    num_updates has no room for another such block, return the first version of the next epoch.
    """
    first = (num_updates_block_index(version) + 1) * NUM_UPDATES_RESERVED_PER_RECORD
    if first > VERSION_COUNTER_MAX:
        return version.next_after_config_change()
    return Version(version.admin_epoch, version.epoch, first)


class JournalWritePlanner:
    """Decides whether each record is appended to the journal or starts a new file.

    Invariants: the records' serial numbers increase. `_size_bytes` is the size of the journal file, or 0 if the next record
    must start a new file.
    """

    def __init__(self, recovered: RecoveredRecord | None) -> None:
        self._serial = 0
        self._size_bytes = 0
        if recovered is not None:
            self._serial = recovered.serial
            if not recovered.lost_bytes:  # For a damaged file the size stays 0, so the next record starts a new file.
                self._size_bytes = recovered.size_bytes

    def force_rewrite_on_next_record(self) -> None:
        """Make the next record start a new journal file. Call this when it is unknown what the current file contains."""
        self._size_bytes = 0

    def write(self, saved: JournalPayload) -> AppendToJournal | Rewrite:
        """Return the file operation (an append or a rewrite) that the caller must perform to store `saved` in the journal."""
        self._serial += 1
        record = encode_record(self._serial, saved)
        grown = self._size_bytes + len(record)
        if self._size_bytes and grown <= max(COMPACTION_THRESHOLD_BYTES_MIN, RECORDS_BEFORE_COMPACTION * len(record)):
            self._size_bytes = grown
            return AppendToJournal(record)
        self._size_bytes = len(record)
        return Rewrite(record)


@dataclass(frozen=True, slots=True)
class RecoveredRecord:
    """The content of the newest intact journal record.

    `lost_bytes` counts the unreadable bytes, usually from a write interrupted by a crash; `reports` describes the damage.
    `size_bytes` is the length of the file.
    """

    cib: Cib
    lineage: int
    serial: int
    size_bytes: int
    lost_bytes: int
    reports: tuple[Report, ...] = ()
    agreed: tuple[int, int] | None = None
    past: ConfigurationAncestry | None = None
    shared: tuple[SharedConfiguration, ...] | None = None
    overwritten: tuple[OverwrittenDocument, ...] = ()
    data_record: DataRecord | None = None


def recover_newest_record(data: bytes) -> RecoveredRecord | None:
    """Return the newest intact record of a journal, or None if the journal is empty.

    Raise Refused if no record is intact, or if the newest does not hold a CIB. A node that has lost its configuration must not
    be mistaken for a new node. A crash cannot truncate the first record, because a new file is created by an atomic rename.
    """
    if not data:
        return None
    best: tuple[int, bytes] | None = None
    at = 0
    good = 0
    tail = 0
    while (at := data.find(RECORD_MAGIC, at)) >= 0:
        record = _parse_record_at_offset(data, at)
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
        raise _unreadable_journal_error("none of its records is intact")

    return _decode_record(best[0], best[1], len(data), lost, tail)


def _decode_record(serial: int, payload: bytes, size: int, unreadable_bytes: int, tail_offset: int) -> RecoveredRecord:
    try:
        saved = msgspec.msgpack.decode(decompress_if_needed(payload, PAYLOAD_BYTES_MAX), type=JournalPayload)
        cib = Cib.parse_trusted(saved.xml)
    except (Malformed, *DECODE_ERRORS) as bad:
        raise _unreadable_journal_error(str(bad)) from None
    reports: list[Report] = []
    if unreadable_bytes > size - tail_offset:
        what = f"the CIB journal is damaged: {unreadable_bytes} of {size} bytes are unreadable"
        reports.append(error("cib.journal-damaged", what, "the newest record is intact", "check this disk"))
    elif unreadable_bytes:
        what = f"the last {unreadable_bytes} bytes of the CIB journal are an incomplete record"
        why = "a write was interrupted, which loses no acknowledged change, or this disk has corrupted the newest record"
        reports.append(warning("cib.journal-cut", what, why))
    kept = saved.agreed, saved.past, saved.shared, saved.overwritten, saved.data_record
    return RecoveredRecord(cib, saved.lineage, serial, size, unreadable_bytes, tuple(reports), *kept)


def _parse_record_at_offset(data: bytes, offset: int) -> tuple[int, bytes, int] | None:
    """Return (serial, payload, end offset) of the record at `offset`, or None if it is truncated or corrupt."""
    body = offset + HEAD.size + CHECKSUM_BYTES
    if body > len(data):
        return None
    _, length, serial = HEAD.unpack_from(data, offset)
    if length > PAYLOAD_BYTES_MAX or body + length > len(data):
        return None
    payload = data[body : body + length]
    head = data[offset : offset + HEAD.size]
    if data[offset + HEAD.size : body] != record_checksum(head, payload):
        return None
    return serial, payload, body + length


def _unreadable_journal_error(reason: str) -> Exception:
    return refused(
        "journal-unreadable", CibExitCode.CONFIG, "the CIB journal cannot be read", reason,
        "restore it from a backup, or move it aside to get the CIB from the other nodes",
    )  # fmt: skip
