"""Events, effects and stored keys of the etcd engine (etcd_engine.py).

PREFIX/nodes/ID   NodeRecord, bound to the node's lease: deleted when the lease expires or is revoked
PREFIX/view       ViewRecord, replaced by compare-and-swap
PREFIX/said/ID    MessageBatch, overwritten for each batch: the order of revisions is the order of messages
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum, auto
from typing import TypeVar

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.ids import NODES_MAX, NodeId


@dataclass(frozen=True, slots=True)
class KeyChange:
    """The value of a key at `revision`. `value` is None if the key was deleted."""

    key: str
    value: bytes | None
    revision: int


@dataclass(frozen=True, slots=True)
class SessionOpened:
    """Event: this node has obtained a lease and written its key.

    `entries` holds all keys under the prefix at `revision`. Later changes arrive as KeysChanged. The lease was requested at
    `granted_us` and lasts `ttl_s`.
    """

    granted_us: int
    ttl_s: int
    revision: int
    entries: tuple[KeyChange, ...]


@dataclass(frozen=True, slots=True)
class KeysChanged:
    """Event: the etcd watch has delivered changes of keys, in revision order and without gaps.

    In some etcd versions, a former etcd leader can wrongly revoke valid leases, which deletes the keys of nodes that are
    alive. `may_revoke` is True if that may be happening now.
    """

    entries: tuple[KeyChange, ...]
    may_revoke: bool = False


@dataclass(frozen=True, slots=True)
class LeaseRenewed:
    """Event: etcd granted the lease renewal that was sent at `sent_us`.

    `view_revision` is the revision of the key that holds the cluster membership. It is read linearisably after the renewal.
    """

    sent_us: int
    view_revision: int


@dataclass(frozen=True, slots=True)
class MessageBatchWriteAnswered:
    """Event: etcd has answered the last PutMessageBatch.

    `taken` is False if the batch was not written because the cluster membership had changed. An unanswered write is retried.
    """

    taken: bool


@dataclass(frozen=True, slots=True)
class WriteRefused:
    """Event: etcd currently rejects writes. The last PutMessageBatch is retried until etcd accepts it."""

    why: str
    remedy: str


EtcdInput = SessionOpened | KeysChanged | LeaseRenewed | MessageBatchWriteAnswered | WriteRefused


@dataclass(frozen=True, slots=True)
class RenewLease:
    """Effect: renew this node's etcd lease, and read the revision of the key that holds the cluster membership.

    Success produces LeaseRenewed. Failure produces no event.
    """


@dataclass(frozen=True, slots=True)
class ProposeView:
    """Effect: write a new cluster membership (view) to etcd with a compare-and-swap.

    The write succeeds only if the membership key is still at `view_revision`, and each node's key at its revision in `nodes`.
    Revision 0 means that the key is absent. All nodes learn of a successful write through their etcd watch.
    """

    value: bytes
    view_revision: int
    nodes: tuple[tuple[NodeId, int], ...]


@dataclass(frozen=True, slots=True)
class PutMessageBatch:
    """Effect: write a batch of messages to etcd, unless the cluster membership has changed since `view_revision`.

    The result arrives as MessageBatchWriteAnswered.
    """

    value: bytes
    view_revision: int


@dataclass(frozen=True, slots=True)
class RestoreNodeKey:
    """Effect: recreate this node's key in etcd with a new lease, after the key was deleted while the node was running.

    The write happens only if the key is absent and the view is still at `view_revision`. Success shows in the etcd watch.
    Failure produces no event.
    """

    view_revision: int


@dataclass(frozen=True, slots=True)
class RevokeLease:
    """Effect: revoke the lease, so that the other nodes notice the departure at once, and then stop."""


@dataclass(frozen=True, slots=True)
class ReopenSession:
    """Effect: close this etcd session and open a new one."""

    reason: str


EtcdEffect = RenewLease | ProposeView | PutMessageBatch | RestoreNodeKey | RevokeLease | ReopenSession


VALUE_BYTES_MAX = (1 << 20) + 4096
"""The largest value stored in etcd. It is below etcd's request limit (1.5 MiB by default)."""

BATCH_BYTES_MAX = 1 << 20
BATCH_MESSAGES_MAX = 1024

T = TypeVar("T")


class NodeRecord(msgspec.Struct, frozen=True, array_like=True):
    """The value of the etcd key by which a node announces that it is alive.

    `boot` identifies the current run of the node's manager process. `address` is the host's address. `listed` holds the (id,
    address) pairs of the node's nodelist. `seq` is the highest membership number that the node has used, including memberships
    of that node alone.
    """

    boot: int
    address: str = ""
    listed: tuple[tuple[int, str], ...] = ()
    seq: int = 0


class ViewRecord(msgspec.Struct, frozen=True, array_like=True):
    """A membership view as stored in etcd: its number, the node that wrote it, and its sorted (node id, boot id) members."""

    seq: int
    writer: int
    members: tuple[tuple[int, int], ...]


class MessageBatch(msgspec.Struct, frozen=True, array_like=True):
    """A batch of messages that one node sent during the cluster membership numbered `seq`.

    `number` counts that node's batches from 1 in each membership, so that receivers can drop duplicates.
    """

    seq: int
    number: int
    payloads: tuple[bytes, ...]


def belongs_to_another_cluster(node: NodeId, own_record: NodeRecord, other: NodeId, other_record: NodeRecord) -> bool:
    """Return True if the node `other` belongs to a different cluster that has the same name by accident.

    That is assumed if neither node's nodelist contains the other node. While a node joins or changes its address, one of the
    two lists still matches.
    """
    if not (own_record.listed and other_record.listed):
        return False
    return (
        dict(own_record.listed).get(other) != other_record.address and dict(other_record.listed).get(node) != own_record.address
    )


def encode(value: NodeRecord | ViewRecord | MessageBatch) -> bytes:
    return msgspec.msgpack.encode(value)


def decode(record_type: type[T], data: bytes) -> T:
    """Decode a stored value of type `record_type`. Raise Malformed if it is invalid."""
    if len(data) > VALUE_BYTES_MAX:
        raise Malformed("etcd.value", f"{len(data)} bytes, at most {VALUE_BYTES_MAX} are allowed")
    try:
        value = msgspec.msgpack.decode(data, type=record_type)
    except DECODE_ERRORS as bad:
        raise Malformed("etcd.value", str(bad)) from bad
    if isinstance(value, ViewRecord) and len(value.members) > NODES_MAX:
        raise Malformed("etcd.view", f"{len(value.members)} members, at most {NODES_MAX} are allowed")
    return value


def node_key(prefix: str, node: NodeId) -> str:
    return f"{prefix}/nodes/{node}"


def view_key(prefix: str) -> str:
    return f"{prefix}/view"


def message_key(prefix: str, node: NodeId) -> str:
    return f"{prefix}/said/{node}"


def parse_key(prefix: str, key: str) -> tuple[str, NodeId]:
    """Parse an etcd key of this cluster into its kind and node id.

    The result is ("nodes", node) for a NodeRecord, ("said", node) for a MessageBatch, or ("view", 0) for the ViewRecord. Any
    other key gives ("", 0).
    """
    rest = key.removeprefix(f"{prefix}/") if key.startswith(f"{prefix}/") else ""
    if rest == "view":
        return "view", NodeId(0)
    kind, _, number = rest.partition("/")
    if kind in {"nodes", "said"} and number.isascii() and number.isdecimal() and 0 < len(number) < 11:
        return kind, NodeId(int(number))
    return "", NodeId(0)


CONSECUTIVE_WATCH_STALLS_MAX = 3
"""How many checks in a row may find the etcd watch behind and not advancing, before the watch counts as dead.

`WatchProgress` doubles its limit each time it declares a watch dead, until a watch has caught up.
"""


class WatchCheckResult(Enum):
    """The result of comparing etcd's key list with the changes that the watch has delivered."""

    READING = auto()  # The watch is up to date or catching up.
    SILENT = auto()  # The watch has stopped delivering changes.
    OTHER_HISTORY = auto()  # etcd has lost changes that this node has already read.


@dataclass(frozen=True, slots=True)
class WatchPosition:
    """A snapshot of what the etcd watch has delivered so far: the revision and the keys.

    To detect a dead watch, the snapshot is compared with a fresh listing of etcd's keys. The snapshot must be taken first,
    because the watch may deliver newer changes while the listing is under way.
    """

    revision: int
    keys: Mapping[str, int]


class WatchProgress:
    """Tracks how far this node has read etcd's history, and detects a dead watch or an etcd restored from a backup.

    A watch may die silently if a firewall drops the idle connection. A restored etcd has lost revisions, and reuses their
    numbers for other changes. To detect both, each lease renewal also lists the cluster's keys, and the list is compared with
    what the watch has delivered.

    Invariant: `revision` only grows, and no known key is newer than it.
    """

    def __init__(self, revision: int, entries: Iterable[KeyChange]) -> None:
        self.revision = revision
        self._keys = {entry.key: entry.revision for entry in entries}
        self._stalls = 0
        self._behind_at = -1
        self._stalls_allowed = CONSECUTIVE_WATCH_STALLS_MAX

    def on_changes(self, entries: Iterable[KeyChange]) -> None:
        """Record changes delivered by the watch."""
        for entry in entries:
            self.revision = max(self.revision, entry.revision)
            if entry.value is None:
                self._keys.pop(entry.key, None)
            else:
                self._keys[entry.key] = entry.revision

    def snapshot_position(self) -> WatchPosition:
        """Return what the etcd watch has delivered so far. Call this before fetching the list for `compare_with_key_list`."""
        return WatchPosition(self.revision, dict(self._keys))

    def compare_with_key_list(self, position: WatchPosition, revision: int, keys: Mapping[str, int]) -> WatchCheckResult:
        """Detect a dead watch or a restored etcd, by comparing etcd's keys with what the watch had delivered (`position`).

        `keys` is etcd's key list at `revision`. It maps each key to the revision of its last change.
        """
        if revision < position.revision or any(
            at <= position.revision and position.keys.get(key) != at for key, at in keys.items()
        ):
            return WatchCheckResult.OTHER_HISTORY
        if keys == position.keys:
            self._stalls, self._stalls_allowed = 0, CONSECUTIVE_WATCH_STALLS_MAX
            return WatchCheckResult.READING
        self._stalls = self._stalls + 1 if self.revision == self._behind_at else 1
        self._behind_at = self.revision
        if self._stalls <= self._stalls_allowed:
            return WatchCheckResult.READING
        self._stalls, self._stalls_allowed = 0, 2 * self._stalls_allowed
        return WatchCheckResult.SILENT

    def advance_if_nothing_missed(self, revision: int, keys: Mapping[str, int]) -> bool:
        """Count etcd's history as read up to `revision`, if the watch has missed no change. Return True in that case.

        `keys` is etcd's key list at `revision`. No change was missed if it equals the keys that the watch has delivered.
        """
        if keys != self._keys:
            return False
        self.revision = max(self.revision, revision)
        return True

    def check(self) -> None:
        assert all(at <= self.revision for at in self._keys.values())
