"""Defines the inputs (events), outputs (effects) and network messages of the replicated CIB's state machine.

The state machine is in replicated_cib.py. This module also defines the history of configuration states (the ancestry)
that the messages carry.

A journal write must reach the disk before its result is reported. The effects that write (`AppendToJournal`, `Rewrite`)
therefore come before the effects that report (`CibChangeProcessed`, `Synced`).
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import TypeVar

import msgspec
from msgspec import Struct, structs

from standfast.base.byte_reader import Malformed
from standfast.base.data_record import DataRecord
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.ids import NODES_MAX, NodeId
from standfast.base.report import LogReport, Report
from standfast.cib.apply_change import ChangeOutcome
from standfast.cib.change_format import compress_if_large, decompress_if_needed
from standfast.cib.cib_document import VERSION_COUNTER_MAX, XML_BYTES_MAX, Version

# ---- events ---------------------------------------------------------------------------------------------------------


class ViewInstalled(Struct, frozen=True):
    """Tells this node's CIB replica about a new cluster membership, or about the current one after a reconnect to the engine.

    `seq` is the membership's increasing sequence number. `enough` is a number of members: any that many of them share at least
    one node with every other quorate partition. The value 0 stands for all of `members`.
    """

    seq: int
    members: tuple[NodeId, ...]
    quorate: bool
    enough: int = 0


class ViewLost(Struct, frozen=True):
    """Tells the replica that the connection to the membership engine was lost.

    Messages may be missed until the next membership is installed (ViewInstalled).
    """


class QuorumChanged(Struct, frozen=True):
    """Event: quorum changed without a change of membership."""

    quorate: bool
    enough: int = 0


class MemberAbsent(Struct, frozen=True):
    """Tells the replica that the manager on a member node has disconnected from the membership engine.

    All members receive this event at the same position among the CIB changes.
    """

    node: NodeId


class MessageDelivered(Struct, frozen=True):
    """Tells the replica that a message from a replica has been delivered in total order. A replica also gets its own messages."""

    sender: NodeId
    message: Message


class ChangeDelivered(Struct, frozen=True):
    """Tells this node's CIB replica that an encoded CIB change has been delivered, in the same order as on all other members.

    `number` is the sender's sequence number for the message. It increases from the sender's start, and may have gaps. `data`
    is empty if the message is not a CIB change but a controller message that must be ordered among the changes.
    """

    sender: NodeId
    number: int
    data: bytes


class WriteJournal(Struct, frozen=True):
    """Asks this node's CIB replica to save the configuration that the members have agreed on in the journal on disk.

    The journal record also names the last quorate membership that synchronized the CIB. With `anew`, the replica starts
    a new journal file.
    """

    anew: bool = False


class OverwrittenCibHandled(Struct, frozen=True):
    """Tells this node's CIB replica that the manager is done with the oldest saved copy of an overwritten CIB.

    When another node's CIB overwrites the local one, the replica saves the old CIB so that the manager can apply the lost
    changes again. The manager has now done so, or has found that it cannot, and the copy can be discarded.
    """


class DataRecordDelivered(Struct, frozen=True):
    """Gives this node's CIB replica a record of who has missed nothing. The replica keeps the newest one in the journal."""

    record: DataRecord


class DoubtChanged(Struct, frozen=True):
    """Tells the replica whether a missing node may have served without this partition, although the partition has quorum.

    While that may be so, the replica's lineage does not rise, so that the CIB of the missing node keeps its rank.
    """

    is_in_doubt: bool


_ClusterLayerInput = ViewInstalled | ViewLost | QuorumChanged | MemberAbsent | MessageDelivered | ChangeDelivered
ReplicaInput = _ClusterLayerInput | WriteJournal | OverwrittenCibHandled | DataRecordDelivered | DoubtChanged

# ---- effects --------------------------------------------------------------------------------------------------------


class Broadcast(Struct, frozen=True):
    """A request to the runtime to send `message` to every member in total order.

    It is harmless if the message arrives only after a membership change.
    """

    message: Message


class AppendToJournal(Struct, frozen=True):
    """A request to the runtime to append a record to the journal file and fsync it.

    Later messages wait for the write if `is_awaited` is True.
    """

    data: bytes
    is_awaited: bool = True


class Rewrite(Struct, frozen=True):
    """A request to the runtime to replace the journal file atomically with `data`.

    The runtime writes a temporary file, fsyncs it, renames it and fsyncs the directory.
    """

    data: bytes
    is_awaited: bool = True


class BackUpDroppedCib(Struct, frozen=True):
    """A request to the runtime to back up the local CIB to a file, because another node's CIB replaces it.

    An administrator can recover lost changes from that file.

    `is_behind` is True if the local CIB seems merely outdated. The backup is made even then, because the CIB may hold changes
    that this node made alone (`two_node`). A journal written by an earlier release does not reveal such changes.
    """

    xml: bytes
    version: Version
    reason: str
    is_behind: bool = False


class Unsynced(Struct, frozen=True):
    """Tells the manager that the members have started to synchronize their CIBs.

    No change is applied until the Synced effect follows, and the local CIB may be replaced by another member's.
    """


class Synced(Struct, frozen=True):
    """Tells the manager that all members now hold the same CIB, whose version is `version`.

    `replaced` is True if the local CIB was replaced. This node must then rewrite its own status: its node_state, operation
    history and transient attributes.

    `gave_way` is True if the new CIB may lack changes that were recently applied on this node. It is False if the new CIB is
    the local one with other nodes' changes merged in.
    """

    version: Version
    replaced: bool
    gave_way: bool


class CibChangeProcessed(Struct, frozen=True):
    """Tells the manager the result of a delivered CIB change. The result is the same on every node.

    `outcome` is None if the change was refused (see `reports` and `exit_code`) or is a `duplicate`. Exit code 75 means that a
    new CIB synchronization or a full queue discarded the change, and that it may be sent again. `sent_s` is the sender's wall
    clock time, set only for a change that was applied.
    """

    sender: NodeId
    number: int
    outcome: ChangeOutcome | None
    reports: tuple[Report, ...] = ()
    exit_code: int = 0
    duplicate: bool = False
    sent_s: int = 0


ReplicaEffect = Broadcast | AppendToJournal | Rewrite | BackUpDroppedCib | Unsynced | Synced | CibChangeProcessed | LogReport


# ---- ancestry --------------------------------------------------------------------------------------------------------


KEPT_CONFIGURATION_STATES_MAX = 256
KEPT_RESENT_CHANGES_MAX = 16
KEPT_MERGE_BASES_MAX = 4
KEPT_MERGE_BASES_BYTES_MAX = 2 * 1024 * 1024
"""The maximum total size of the earlier configurations that are kept as common ancestors for a merge after a split brain.

The limit is low because, while a node is absent, every journal record repeats those configurations.
"""

VersionTuple = tuple[int, int, int]
Item = TypeVar("Item")


class ConfigurationStateId(Struct, frozen=True, array_like=True):
    """Identifies one state in the history of the cluster configuration.

    `version` is the CIB version. `agreement` is the id of the last occasion before that state on which the members
    synchronized their CIBs.
    """

    agreement: int
    version: VersionTuple


class MergeBase(Struct, frozen=True, array_like=True):
    """An earlier configuration from which other nodes may have diverged, kept as the base for a later merge.

    It consists of the state's identifier and the `configuration` element as compact XML.
    """

    state: ConfigurationStateId
    configuration: bytes


class ResentChange(Struct, frozen=True, array_like=True):
    """A change that was sent before a synchronization of the members' CIBs, but applied here only after it.

    A node that left may have applied the same change in the old membership, whose synchronization had the id `agreement`.
    `digest` identifies the configuration that the change produced.
    """

    agreement: int
    digest: bytes

    @classmethod
    def producing(cls, agreement: int, configuration: bytes) -> ResentChange:
        return cls(agreement, hashlib.sha256(configuration).digest()[:16])


EMPTY_STATE = ConfigurationStateId(0, (0, 0, 0))
"""The state of a node that has never been configured. Every other state descends from it."""


class ConfigurationAncestry(Struct, frozen=True):
    """The states that a configuration has gone through, used to find the common ancestor of two CIBs after a split brain.

    `states` lists those states, and `forks` holds the XML of some of them. Both lists are oldest first.

    A state is identified by its CIB version and by the id of the CIB synchronization that preceded it (`agreement`). Between
    two synchronizations, all members apply the same changes in the same order. It is therefore enough to list the newest state
    for each synchronization id.

    The XML of a state is kept if the next state has another id, because other nodes can have diverged only at such a point.

    A change that is under way when the members split may be applied on both sides, under different ids. `resent` lists the
    newest such changes, so that a merge does not take the other side's copy for a change of its own.

    Invariants (`check`): the last state is the current one, each id is listed once, and all lists are bounded. When the lists
    are full, a common ancestor looks older than it is. A merge then reports more conflicts, but loses nothing.
    """

    states: tuple[ConfigurationStateId, ...] = (EMPTY_STATE,)
    forks: tuple[MergeBase, ...] = ()
    resent: tuple[ResentChange, ...] = ()

    @property
    def current_state(self) -> ConfigurationStateId:
        return self.states[-1]

    def extended_with_change(self, state: ConfigurationStateId, previous_xml: bytes) -> ConfigurationAncestry:
        """Return this history of configuration states extended by `state`, the result of a change.

        `previous_xml` is the configuration XML before that change.
        """
        forks = self.forks
        if self.current_state.agreement != state.agreement:
            forks = _trim_kept_merge_bases((*forks, MergeBase(self.current_state, previous_xml)))
        return structs.replace(self, states=_history_with_newer_states(self.states, [state]), forks=forks)

    def with_current_state(self, state: ConfigurationStateId) -> ConfigurationAncestry:
        """Return a copy of this history of configuration states in which `state` is the current state."""
        return structs.replace(self, states=_history_with_newer_states(self.states, [state]))

    def with_resent_change(self, change: ResentChange) -> ConfigurationAncestry:
        return structs.replace(self, resent=(*self.resent, change)[-KEPT_RESENT_CHANGES_MAX:])

    def has_repeated(self, base: MergeBase) -> bool:
        """Return True if this configuration was once equal to `base`, because it got the same change a second time.

        `base` is a state of another node's CIB. That node applied the change before the split, and this one after it.
        """
        return bool(self.resent) and ResentChange.producing(base.state.agreement, base.configuration) in self.resent

    def union(self, other: ConfigurationAncestry) -> ConfigurationAncestry:
        """Return the union of two CIBs' histories of earlier states, for a merge of those CIBs.

        The caller must still add the state that results from the merge.
        """
        forks = sorted(dict.fromkeys((*self.forks, *other.forks)), key=lambda fork: (fork.state.version, fork.state.agreement))
        resent = tuple(dict.fromkeys((*self.resent, *other.resent)))[-KEPT_RESENT_CHANGES_MAX:]
        states = _history_with_newer_states(self.states, other.states)
        return ConfigurationAncestry(states, _trim_kept_merge_bases(tuple(forks)), resent)

    def with_states_known_to_peers(
        self, peer_histories: Iterable[tuple[ConfigurationStateId, ...]], current_state: ConfigurationStateId
    ) -> ConfigurationAncestry:
        """Return this history of configuration states, extended with the states in `peer_histories` and with `current_state`.

        `peer_histories` comes from other nodes that have the same configuration, but may know it under another state id. That
        happens after an upgrade from a release before 0.3.0, when each host generates its own id. All hosts must adopt the
        same `current_state`, or they would not recognize the configuration later as their common ancestor.
        """
        others: list[ConfigurationStateId] = []
        for states in peer_histories:
            if states[-1:] != (self.current_state,):
                others += states
        return structs.replace(self, states=_history_with_newer_states(self.states, [*others, current_state]))

    def without_saved_configurations(self, current_states: Iterable[ConfigurationStateId]) -> ConfigurationAncestry:
        """Return a copy of this history of configuration states without the saved XML of earlier configurations.

        That XML is needed only to merge with a node that has diverged. No node can have diverged once all configured nodes
        have synchronized their CIBs. The ids of the earlier states are kept, in case a node is restored from a backup.
        """
        return ConfigurationAncestry(_history_with_newer_states(self.states, [*current_states, self.current_state]))

    def newest_shared_ancestor(self, states: tuple[ConfigurationStateId, ...]) -> bytes | None:
        """Return the XML of the newest saved configuration that is also an ancestor of another CIB, or None.

        `states` lists the configuration states that the other CIB has gone through. The initial empty configuration does not
        count, because every CIB descends from it.
        """
        for fork in reversed(self.forks):
            if fork.state != EMPTY_STATE and includes_state(states, fork.state):
                return fork.configuration
        return None

    def check(self) -> None:
        assert len(self.states) <= KEPT_CONFIGURATION_STATES_MAX
        assert len(self.forks) <= KEPT_MERGE_BASES_MAX
        assert len(self.resent) <= KEPT_RESENT_CHANGES_MAX
        assert len({state.agreement for state in self.states}) == len(self.states)


def initial_history_for_legacy_config(configuration: bytes) -> ConfigurationAncestry:
    """Create a history of states for a configuration that has none, because a release before 0.3.0 stored it.

    The new history has a single state, whose id is a hash of the configuration's XML.
    """
    return ConfigurationAncestry(
        (ConfigurationStateId(int.from_bytes(hashlib.sha256(configuration).digest()[:8], "big"), (0, 0, 0)),)
    )


def includes_state(states: Iterable[ConfigurationStateId], state: ConfigurationStateId) -> bool:
    """Return True if a CIB that has gone through the configuration states `states` includes all changes up to `state`."""
    return state == EMPTY_STATE or any(each.agreement == state.agreement and each.version >= state.version for each in states)


def may_share_ancestor(first_states: Iterable[ConfigurationStateId], second_states: Iterable[ConfigurationStateId]) -> bool:
    """Return True if two CIBs may descend from a common configuration other than the initial empty one.

    The arguments list the states that each CIB has gone through. A common ancestor is possible if both CIBs took part in the
    same synchronization. It is also possible if both were first stored by a release before 0.3.0, which recorded no states.
    """
    ours = {state.agreement for state in first_states}
    theirs = {state.agreement for state in second_states}
    if (ours & theirs) - {EMPTY_STATE.agreement}:
        return True
    return EMPTY_STATE.agreement not in ours | theirs


def common_ancestor(
    first_history: ConfigurationAncestry, second_history: ConfigurationAncestry, current: Iterable[MergeBase] = ()
) -> bytes | None:
    """Return the XML of the newest known common ancestor of two configurations, or None.

    `current` holds the present state of each configuration. Such a state is itself the ancestor if the change that led to
    it was resent on the other side.
    """
    histories = (first_history, second_history)
    candidates = [*first_history.forks, *second_history.forks]
    candidates += (base for base in current if any(history.has_repeated(base) for history in histories))
    common = [
        base
        for base in candidates
        if all(includes_state(history.states, base.state) or history.has_repeated(base) for history in histories)
    ]
    if not common:
        return None
    return max(common, key=lambda fork: (fork.state.version, fork.configuration)).configuration


def _history_with_newer_states(
    states: tuple[ConfigurationStateId, ...], newer: Iterable[ConfigurationStateId]
) -> tuple[ConfigurationStateId, ...]:
    """Return the history of configuration states `states`, with the `newer` states appended.

    The history keeps one state for each synchronization of the members' CIBs: the state with the highest version.
    """
    found = {state.agreement: state for state in states}
    for state in newer:
        before = found.pop(state.agreement, state)
        found[state.agreement] = max(before, state, key=lambda each: each.version)
    return _keep_first_and_last_items(tuple(found.values()), KEPT_CONFIGURATION_STATES_MAX)


def _trim_kept_merge_bases(forks: tuple[MergeBase, ...]) -> tuple[MergeBase, ...]:
    """Drop saved ancestor configurations until they fit into KEPT_MERGE_BASES_MAX and KEPT_MERGE_BASES_BYTES_MAX.

    The oldest configuration is never dropped. It is the base for a merge with the node that has been absent the longest.
    """
    kept = _keep_first_and_last_items(forks, KEPT_MERGE_BASES_MAX)
    while kept and sum(len(fork.configuration) for fork in kept) > KEPT_MERGE_BASES_BYTES_MAX:
        kept = _keep_first_and_last_items(kept, len(kept) - 1)
    return kept


def _keep_first_and_last_items(items: tuple[Item, ...], max_items: int) -> tuple[Item, ...]:
    """Shorten `items` to at most `max_items` by dropping the items that follow the first one."""
    if len(items) <= max_items:
        return items
    return (*items[:max_items][:1], *items[len(items) - max_items + 1 :])


# ---- messages --------------------------------------------------------------------------------------------------------


SNAPSHOT_PART_BYTES_MAX = 512 * 1024
SNAPSHOT_BYTES_MAX = XML_BYTES_MAX + KEPT_MERGE_BASES_BYTES_MAX + 4096
SNAPSHOT_PARTS_MAX = SNAPSHOT_BYTES_MAX // SNAPSHOT_PART_BYTES_MAX + 2
MESSAGE_BYTES_MAX = SNAPSHOT_PART_BYTES_MAX + 4096
DIGEST_CHARS = 64
UINT64_MAX = 2**64 - 1


class LastProcessedChange(Struct, frozen=True, array_like=True):
    """Records the last CIB change from `node` that has been processed, so that a change delivered twice can be detected.

    `number` is the change's sequence number. `session` identifies the run of the manager daemon that sent it.
    """

    node: int
    session: int
    number: int


class Hello(Struct, frozen=True, tag="hello"):
    """The message in which a node describes its CIB to the other members when they start to synchronize their CIBs.

    - `view`: the sequence number of the current cluster membership.
    - `round`: the id of this synchronization. It is (0, 0, 0) for the first one after a membership change. A manager that
      starts later begins a new synchronization, whose id is its (node, session, serial). Every member then sends Hello again.
    - `session`: identifies the current run of the sender's manager daemon.
    - `serial`: counts the sender's Hello messages.
    - `lineage`: the sequence number of the last quorate membership that synchronized this CIB.
    - `agreed`: the last admin_epoch and epoch that enough managers had reached.
    - `is_live`: True if the status section is current, False for a CIB loaded from disk.
    - `absent`: the members whose managers the sender knows to be down.
    - `taken`: the last CIB change that the sender has processed from each node.
    - `past`: the states that the configuration has gone through, current state last. It is None from an unsupported release.
    - `merge_rules`: the newest version of the merge rules that the sender knows (merge_configurations.py).
    - `data_record`: the newest record of who has missed nothing that the sender has, if any.
    """

    view: int
    round: tuple[int, int, int]
    session: int
    serial: int
    lineage: int
    version: tuple[int, int, int]
    digest: str
    is_live: bool
    absent: tuple[int, ...] = ()
    taken: tuple[LastProcessedChange, ...] = ()
    agreed: tuple[int, int] | None = None
    past: tuple[ConfigurationStateId, ...] | None = None
    merge_rules: int = 1
    data_record: DataRecord | None = None

    @property
    def cib_version(self) -> Version:
        return Version(*self.version)


class Snapshot(Struct, frozen=True):
    """A message that carries a node's whole CIB to the other nodes, with the earlier configurations that a merge may need."""

    xml: bytes
    forks: tuple[MergeBase, ...] = ()
    resent: tuple[ResentChange, ...] = ()


class SnapshotPart(Struct, frozen=True, tag="part"):
    """One chunk of a compressed CIB that is sent to the other nodes: number `index` of `count` chunks.

    `digest` identifies the CIB that is being sent.
    """

    view: int
    digest: str
    index: int
    count: int
    data: bytes


Message = Hello | SnapshotPart

_ENCODE_MSGPACK = msgspec.msgpack.Encoder().encode
_MESSAGE_DECODER = msgspec.msgpack.Decoder(Hello | SnapshotPart)


def encode_message(message: Message) -> bytes:
    return _ENCODE_MSGPACK(message)


def decode_message(data: bytes) -> Message:
    """Decode a replica's message. Raise Malformed if it is invalid or exceeds a limit."""
    if len(data) > MESSAGE_BYTES_MAX:
        raise Malformed("cib message", f"{len(data)} bytes are over the limit of {MESSAGE_BYTES_MAX}")
    try:
        message: Message = _MESSAGE_DECODER.decode(data)
    except DECODE_ERRORS as bad:
        raise Malformed("cib message", str(bad)[:200]) from None

    _check_range("view", message.view, UINT64_MAX)
    if len(message.digest) != DIGEST_CHARS:
        raise Malformed("digest", f"{len(message.digest)} characters")

    if isinstance(message, Hello):
        _check_range("session", message.session, UINT64_MAX)
        _check_range("serial", message.serial, UINT64_MAX)
        _check_range("lineage", message.lineage, UINT64_MAX)
        for number in (*message.version, *(message.agreed or ())):
            _check_range("version", number, VERSION_COUNTER_MAX)
        _check_range("taken", len(message.taken), NODES_MAX)
        if message.past is not None:
            _check_range("past", len(message.past) - 1, KEPT_CONFIGURATION_STATES_MAX - 1)
        _check_range("absent", len(message.absent), NODES_MAX)
    else:
        _check_range("count", message.count, SNAPSHOT_PARTS_MAX)
        _check_range("index", message.index, message.count - 1)
        _check_range("part", len(message.data), SNAPSHOT_PART_BYTES_MAX)

    return message


def encode_snapshot(snapshot: Snapshot, *, is_whole: bool) -> bytes:
    """Encode and compress a CIB for sending to other nodes.

    With `is_whole`, the earlier configurations that a merge may need are included.
    """
    return compress_if_large(_ENCODE_MSGPACK(snapshot) if is_whole else snapshot.xml)


def decode_snapshot(data: bytes) -> Snapshot:
    """Decode a CIB that another node sent, with any earlier configurations attached. Raise Malformed if it is invalid."""
    plain = decompress_if_needed(data, SNAPSHOT_BYTES_MAX)
    if plain[:1] == b"<":
        return Snapshot(plain)
    try:
        snapshot = msgspec.msgpack.decode(plain, type=Snapshot)
    except DECODE_ERRORS as bad:
        raise Malformed("snapshot", str(bad)[:200]) from None
    _check_range("forks", len(snapshot.forks), KEPT_MERGE_BASES_MAX)
    _check_range("resent", len(snapshot.resent), KEPT_RESENT_CHANGES_MAX)
    return snapshot


def _check_range(field: str, value: int, maximum: int) -> None:
    if not 0 <= value <= maximum:
        raise Malformed(field, f"{value} is not in 0 .. {maximum}")
