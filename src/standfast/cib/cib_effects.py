"""Events, effects and messages of the replicated CIB (replicated_cib.py), and the ancestry that the messages carry.

`Append` and `Rewrite` come before the `Applied` and `Synced` that depend on them, and must reach the disk before anything is
reported.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import TypeVar

import msgspec
from msgspec import Struct

from standfast.base.byte_reader import Malformed
from standfast.base.ids import NODES_MAX, NodeId
from standfast.base.report import Report, Tell
from standfast.cib.apply_change import Outcome
from standfast.cib.change_format import pack, unpack
from standfast.cib.cib_document import COUNTER_MAX, XML_BYTES_MAX, Version

# ---- events ---------------------------------------------------------------------------------------------------------


class ViewInstalled(Struct, frozen=True):
    """A new view, or the first one after the engine was found (again). `seq` is the view's sequence, which grows; `enough` the
    number of members that no other quorate part of the cluster can do without (0: all of this view)."""

    seq: int
    members: tuple[NodeId, ...]
    quorate: bool
    enough: int = 0


class ViewLost(Struct, frozen=True):
    """The engine is gone: nothing is delivered until the next ViewInstalled, and something may be missed."""


class QuorumChanged(Struct, frozen=True):
    """Quorum changed inside the view."""

    quorate: bool
    enough: int = 0


class MemberAbsent(Struct, frozen=True):
    """In total order: the manager of a member is gone (the engine's ClientAbsent)."""

    node: NodeId


class MessageDelivered(Struct, frozen=True):
    """In total order: a message of a machine, its own too."""

    sender: NodeId
    message: Message


class ChangeDelivered(Struct, frozen=True):
    """In total order: an encoded Change, or empty bytes for something else of the controller's that has to keep its place among
    the changes. `number` grows with each of that sender (gaps are fine) during one session."""

    sender: NodeId
    number: int
    data: bytes


class WriteDown(Struct, frozen=True):
    """Have the journal hold what was agreed, in the lineage that it was agreed in. `anew`: nothing that was written down
    counts."""

    anew: bool = False


class JournalHolds(Struct, frozen=True):
    """A member reports that its journal holds the configuration up to this admin_epoch and epoch."""

    node: NodeId
    numbers: tuple[int, int]


class Reapplied(Struct, frozen=True):
    """The oldest of this node's overwritten documents is dealt with: its changes are in the configuration, or cannot be."""


_OfMembers = ViewInstalled | ViewLost | QuorumChanged | MemberAbsent | MessageDelivered | ChangeDelivered | JournalHolds
ReplicaInput = _OfMembers | WriteDown | Reapplied

# ---- effects --------------------------------------------------------------------------------------------------------


class Broadcast(Struct, frozen=True):
    """Send the message to every member, in total order, within this view (one that arrives in another view does no harm)."""

    message: Message


class Append(Struct, frozen=True):
    """Append to the journal and fsync."""

    data: bytes


class Rewrite(Struct, frozen=True):
    """Replace the journal: write aside, fsync, rename, fsync the folder."""

    data: bytes


class KeepDropped(Struct, frozen=True):
    """Keep the text of a document that lost a merge in a file of its own, for people. `is_behind`: it is only older, as far
    as is known. It is kept even then, because the journal of an earlier release does not show what was changed alone with quorum
    (`two_node`)."""

    xml: bytes
    version: Version
    reason: str
    is_behind: bool = False


class Unsynced(Struct, frozen=True):
    """The members are agreeing on a document: nothing is applied until Synced, and the present one may lose."""


class Synced(Struct, frozen=True):
    """All members of the view have this document. `replaced`: it is another than this node had, so this node's own state
    (node_state, operation history, transient attributes) has to be written again. `gave_way`: what was applied here of late may
    not be in it; where others' changes were merged into this node's document, it is."""

    version: Version
    replaced: bool
    gave_way: bool


class Applied(Struct, frozen=True):
    """A change was processed in its turn, on every node alike.

    `outcome` is None when it had no effect: refused (`reports`, `exit_code`), or a copy of one taken before (`duplicate`). Exit
    code 75 says that a new round of agreement, or a full queue, discarded it before its turn, and that it may be sent again.
    `sent_s` is the sender's wall clock when it sent a change that was made.
    """

    sender: NodeId
    number: int
    outcome: Outcome | None
    reports: tuple[Report, ...] = ()
    exit_code: int = 0
    duplicate: bool = False
    sent_s: int = 0


MachineEffect = Broadcast | Append | Rewrite | KeepDropped | Unsynced | Synced | Applied | Tell


# ---- ancestry --------------------------------------------------------------------------------------------------------


STATES_MAX = 256
FORKS_MAX = 4
FORK_BYTES_MAX = 2 * 1024 * 1024
"""Of the kept texts together: they stand in each record of the journal while a node is away."""

Numbers = tuple[int, int, int]
Item = TypeVar("Item")


class State(Struct, frozen=True, array_like=True):
    """A configuration by its name: the agreement, and admin_epoch, epoch and num_updates."""

    agreement: int
    version: Numbers


class Fork(Struct, frozen=True, array_like=True):
    """A state with its text, a compact `configuration`."""

    state: State
    configuration: bytes


NOTHING = State(0, (0, 0, 0))
"""The configuration of a node that has never had one: every other comes from it."""


class Past(Struct, frozen=True):
    """What a configuration descends from, so that two can be compared after a split brain. Both lists begin with the oldest.

    A state is named by the agreement in which it was made, and by its version then. Within one agreement all members make the
    same changes in the same order, so a node that has a state has all earlier ones of that agreement. One state for each
    agreement is therefore enough. The text of a state is kept if its successor was made in another agreement: only there can
    others have diverged.

    Invariants (`check`): the newest state is the present one; each agreement is listed once; both lists are bounded. When they
    are full, a common ancestor looks older than it is and a merge reports more conflicts, but nothing is lost.
    """

    states: tuple[State, ...] = (NOTHING,)
    forks: tuple[Fork, ...] = ()

    @property
    def present(self) -> State:
        return self.states[-1]

    def changed(self, state: State, before: bytes) -> Past:
        """After a change to this state; `before` is the text that was changed."""
        forks = self.forks
        if self.present.agreement != state.agreement:
            forks = _thinned((*forks, Fork(self.present, before)))
        return Past(_with(self.states, [state]), forks)

    def named(self, state: State) -> Past:
        """Of the same, whose present state has this name."""
        return Past(_with(self.states, [state]), self.forks)

    def joined(self, other: Past) -> Past:
        """Of a document that has everything of both; it is still to be given a state."""
        forks = sorted(dict.fromkeys((*self.forks, *other.forks)), key=lambda fork: (fork.state.version, fork.state.agreement))
        return Past(_with(self.states, other.states), _thinned(tuple(forks)))

    def also_known_as(self, pasts: Iterable[tuple[State, ...]], present: State) -> Past:
        """Of the same, which other nodes have with these states. An older release writes none down, so its host names the
        configuration anew after an upgrade. Without one `present` for all, none would know it for their common ancestor."""
        others = [state for states in pasts if states[-1:] != (self.present,) for state in states]
        return Past(_with(self.states, [*others, present]), self.forks)

    def known_to_all(self, presents: Iterable[State]) -> Past:
        """After an agreement of all nodes there are: nobody goes back behind the state that he came with, so no text is kept. The
        states are, for whoever comes back out of a backup."""
        return Past(_with(self.states, [*presents, self.present]))

    def known_to(self, states: tuple[State, ...]) -> bytes | None:
        """The newest kept text that a document with these states comes from, too. (That everything began with nothing says
        nothing.)"""
        known = [fork for fork in self.forks if fork.state != NOTHING and has(states, fork.state)]
        return known[-1].configuration if known else None

    def check(self) -> None:
        assert len(self.states) <= STATES_MAX
        assert len(self.forks) <= FORKS_MAX
        assert len({state.agreement for state in self.states}) == len(self.states)


def unknown(configuration: bytes) -> Past:
    """Of a document whose past nobody has written down (an older release's): known by its text alone."""
    return Past((State(int.from_bytes(hashlib.sha256(configuration).digest()[:8], "big"), (0, 0, 0)),))


def has(states: Iterable[State], state: State) -> bool:
    """Whether a document with these states has everything that was in this one."""
    return state == NOTHING or any(each.agreement == state.agreement and each.version >= state.version for each in states)


def may_be_related(one: Iterable[State], other: Iterable[State]) -> bool:
    """Whether two documents may have anything but their beginning in common. What an older release has made comes from nobody
    knows where; the others know whether they began with nothing."""
    agreements = [{state.agreement for state in states} for states in (one, other)]
    return bool(agreements[0] & agreements[1] - {NOTHING.agreement}) or not any(NOTHING.agreement in each for each in agreements)


def common_ancestor(one: Past, other: Past) -> bytes | None:
    """The newest text that both come from, None where none is known."""
    common = [fork for fork in (*one.forks, *other.forks) if has(one.states, fork.state) and has(other.states, fork.state)]
    return max(common, key=lambda fork: (fork.state.version, fork.configuration)).configuration if common else None


def _with(states: tuple[State, ...], newer: Iterable[State]) -> tuple[State, ...]:
    """The same with these, the highest version of each agreement; whatever is newest stands last."""
    found = {state.agreement: state for state in states}
    for state in newer:
        before = found.pop(state.agreement, state)
        found[state.agreement] = max(before, state, key=lambda each: each.version)
    return _without_middle(tuple(found.values()), STATES_MAX)


def _thinned(forks: tuple[Fork, ...]) -> tuple[Fork, ...]:
    """Not more than FORKS_MAX and FORK_BYTES_MAX: the oldest stays, which is common with whoever is away for longest."""
    kept = _without_middle(forks, FORKS_MAX)
    while kept and sum(len(fork.configuration) for fork in kept) > FORK_BYTES_MAX:
        kept = _without_middle(kept, len(kept) - 1)
    return kept


def _without_middle(row: tuple[Item, ...], most: int) -> tuple[Item, ...]:
    """The first, and the last ones."""
    return row if len(row) <= most else (*row[:most][:1], *row[len(row) - most + 1 :])


# ---- messages --------------------------------------------------------------------------------------------------------


PART_BYTES_MAX = 512 * 1024
SNAPSHOT_BYTES_MAX = XML_BYTES_MAX + FORK_BYTES_MAX + 4096
PARTS_MAX = SNAPSHOT_BYTES_MAX // PART_BYTES_MAX + 2
MESSAGE_BYTES_MAX = PART_BYTES_MAX + 4096
DIGEST_CHARS = 64
UNSIGNED_MAX = 2**64 - 1


class Taken(Struct, frozen=True, array_like=True):
    """The last change that was taken from a node in one incarnation of its manager."""

    node: int
    session: int
    number: int


class Hello(Struct, frozen=True, tag="hello"):
    """In round `round` of view `view` the sender holds this document.

    `round` is (0, 0, 0) for the first of a view. A manager that comes into a running view names a new one by its own node,
    `session` and `serial`, and everybody sends Hello again. `session` names the incarnation of the sender, `serial`
    counts its Hellos. `lineage` is the sequence of the last quorate view that the document was agreed in, `agreed` the
    admin_epoch and epoch that enough managers had come to with it. `is_live`: its
    status section is current; False for one from the disk. `absent` are the members whose managers are not there, as far as
    the sender knows; `taken` the last change from each node. `past` are the states of the configuration that the document has
    everything of, the present one last (None from managers below level 3). `merge_rules`: the newest that the sender knows
    (merge_configurations.py).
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
    taken: tuple[Taken, ...] = ()
    agreed: tuple[int, int] | None = None
    past: tuple[State, ...] | None = None
    merge_rules: int = 1

    @property
    def numbers(self) -> Version:
        return Version(*self.version)


class Snapshot(Struct, frozen=True):
    """A document with the texts that others may have gone on from: what is sent where all managers are of level 3 or higher. Else
    it is the document alone."""

    xml: bytes
    forks: tuple[Fork, ...] = ()


class SnapshotPart(Struct, frozen=True, tag="part"):
    """Part `index` of `count` of the packed snapshot of the document with this digest, for all who have another one."""

    view: int
    digest: str
    index: int
    count: int
    data: bytes


Message = Hello | SnapshotPart

_ENCODE = msgspec.msgpack.Encoder().encode
_DECODER = msgspec.msgpack.Decoder(Hello | SnapshotPart)


def encode_message(message: Message) -> bytes:
    return _ENCODE(message)


def decode_message(data: bytes) -> Message:
    """The message in `data`. Raises Malformed on anything that a machine would not send."""
    if len(data) > MESSAGE_BYTES_MAX:
        raise Malformed("cib message", f"{len(data)} bytes are over the limit of {MESSAGE_BYTES_MAX}")
    try:
        message: Message = _DECODER.decode(data)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as bad:
        raise Malformed("cib message", str(bad)[:200]) from None

    _bounded("view", message.view, UNSIGNED_MAX)
    if len(message.digest) != DIGEST_CHARS:
        raise Malformed("digest", f"{len(message.digest)} characters")

    if isinstance(message, Hello):
        _bounded("session", message.session, UNSIGNED_MAX)
        _bounded("serial", message.serial, UNSIGNED_MAX)
        _bounded("lineage", message.lineage, UNSIGNED_MAX)
        for number in (*message.version, *(message.agreed or ())):
            _bounded("version", number, COUNTER_MAX)
        _bounded("taken", len(message.taken), NODES_MAX)
        if message.past is not None:
            _bounded("past", len(message.past) - 1, STATES_MAX - 1)
        _bounded("absent", len(message.absent), NODES_MAX)
    else:
        _bounded("count", message.count, PARTS_MAX)
        _bounded("index", message.index, message.count - 1)
        _bounded("part", len(message.data), PART_BYTES_MAX)

    return message


def encode_snapshot(snapshot: Snapshot, *, is_whole: bool) -> bytes:
    """Packed; without the forks if not `is_whole`."""
    return pack(_ENCODE(snapshot) if is_whole else snapshot.xml)


def decode_snapshot(data: bytes) -> Snapshot:
    """The reverse of either form. Raises Malformed."""
    plain = unpack(data, SNAPSHOT_BYTES_MAX)
    if plain[:1] == b"<":
        return Snapshot(plain)
    try:
        snapshot = msgspec.msgpack.decode(plain, type=Snapshot)
    except (msgspec.DecodeError, RecursionError) as bad:
        raise Malformed("snapshot", str(bad)[:200]) from None
    _bounded("forks", len(snapshot.forks), FORKS_MAX)
    return snapshot


def _bounded(field: str, value: int, maximum: int) -> None:
    if not 0 <= value <= maximum:
        raise Malformed(field, f"{value} is not in 0 .. {maximum}")
