"""Decides which nodes have all that a resource has served. Everything here is a pure function.

Invariant: a node is listed as current for a resource only if no other node has served that resource without it since it last
caught up. Four rules keep it:

1. A node is dropped from the list before another node serves without it, or as soon as the cluster notices its loss.
2. It returns to the list only beside a node that is on the list. A replica must also follow a running primary.
3. Only a partition that surely has the newest record may act on it, or write the next one. Any other partition has a `Doubt`,
   and starts nothing that a missing node may have served.
4. If nothing stops a primary behind a split, it may have dropped this partition's nodes unheard. Such a partition promotes a
   node only if no current node is silent (`silent_nodes`). A primary that is running continues, and drops the others.

Rule 4 gives a pair without a third vote or fencing at most one primary, whatever records were lost in the split. A side may
promote only the last current node of its own record. The list passes from one node to the other only by way of both, and
the old primary is demoted after that record, in the same total order. So its own record never lists it alone any longer.

What a primary serves between the loss of its replica and the view without that replica is not covered. If both die within that
time, they count as having died together.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import Enum, auto
from typing import NamedTuple

from msgspec.structs import replace

from standfast.base.data_record import Copies, DataRecord, Stamp, WitnessNote
from standfast.base.ids import NodeId
from standfast.cib.data_copies import Doubt
from standfast.scheduler.old_data import ResourceWithData

REMOTE_NODES = NodeId(0)
"""Stands for all remote nodes among the states of a resource. The record does not cover them, so they count as current."""

_AGENTS_THAT_SYNC_WITHOUT_PRIMARY = ("drbd",)
"""Two secondaries of DRBD synchronize too, and DRBD itself refuses to promote a disk that has not finished."""


class CopyState(Enum):
    """What one node does with its copy of a resource's data."""

    SERVING = auto()  # The node is the primary or runs the service, or is just being told to.
    FOLLOWING = auto()  # The node has a running replica, whose agent has nothing against it.
    UNDECIDED = auto()  # It is too early to say, so the node stays what it was.
    LEFT_OUT = auto()  # The node is missing, or its replica is stopped, has failed or has long ceased to follow.


States = Mapping[NodeId, CopyState]


class Partition(NamedTuple):
    """What a quorate partition knows about itself.

    - `nodes` are all configured nodes, `members` those in the view, and `managers` the members that have compared records.
    - `newcomers` are the managers that came without any record, as a host does that was installed anew.
    - `has_own_quorum` is True if the managers need no other host's vote. One of them then has the newest record.
    - `has_kept_quorum` is True if this manager has had quorum without a break since it last knew the newest record.
    - `is_exclusive` is True if no other partition can act at the same time.
    - `has_arbiter` is True if a third vote or a tie-breaker leaves quorum to at most one side of a split.
    - `exclusive_view_seq` is the last view in which this manager compared records in an exclusive partition, or 0.
    - `note` is what the witness remembers, if there is one in the view.
    """

    view_seq: int
    nodes: frozenset[NodeId]
    members: frozenset[NodeId]
    managers: frozenset[NodeId]
    newcomers: frozenset[NodeId] = frozenset()
    has_own_quorum: bool = True
    has_kept_quorum: bool = False
    is_exclusive: bool = True
    has_arbiter: bool = True
    exclusive_view_seq: int = 0
    note: WitnessNote | None = None


class MissingNodes(NamedTuple):
    """The configured nodes whose managers do not answer.

    - `stopped` were seen to stop a resource and to shut down.
    - `unseen` have not been met since the boot, and no quorum rule has made this node wait for them.
    """

    all: frozenset[NodeId]
    stopped: frozenset[NodeId]
    unseen: frozenset[NodeId]


class Knowledge(NamedTuple):
    """Who is current, by resource id, as far as a partition can know. Under a doubt, `current` lists the awaited nodes."""

    copies: Mapping[str, Copies]
    doubt: Doubt = Doubt.NONE


def knowledge_of(record: DataRecord, partition: Partition, resources: Iterable[ResourceWithData]) -> Knowledge:
    """Return what follows from the newest record that the partition has, before any look at what is running."""
    resources = tuple(resources)
    copies = recorded_copies(record, resources)
    missing = partition.nodes - partition.managers
    note = partition.note

    if note is not None and note.stamp > record.stamp:
        complete = frozenset(note.complete)
        if not missing or all(each.nodes & complete & partition.managers for each in resources):
            return Knowledge({each.id: Copies(each.id, _sorted(each.nodes & complete)) for each in resources})
        return _awaiting(missing, complete, Doubt.MISSED, copies, resources)

    informed = frozenset(record.members)
    if missing & informed and note is None and not (partition.has_own_quorum or partition.has_kept_quorum):
        return _awaiting(missing, informed, Doubt.UNKNOWN, copies, resources)
    return Knowledge(copies)


def recorded_copies(record: DataRecord, resources: Sequence[ResourceWithData]) -> dict[str, Copies]:
    """Return the record's entry of each resource that has one, by the resource's present id.

    A resource without an entry takes over that of a resource which is gone, if only that entry has its identity. So a rename
    keeps the entry, whichever tool makes it, and even if the record comes from a node that has missed the rename.
    """
    ids = {each.id for each in resources}
    by_id = {each.resource: each for each in record.copies}
    left_by_identity = defaultdict(list)
    for entry in (each for each in record.copies if each.identity and each.resource not in ids):
        left_by_identity[entry.identity].append(entry)

    found = {}
    for resource in resources:
        entries = [by_id[resource.id]] if resource.id in by_id else left_by_identity[resource.identity]
        if len(entries) == 1:
            found[resource.id] = replace(entries[0], resource=resource.id, identity="", stamp=Stamp())
    return found


def _awaiting(
    missing: frozenset[NodeId],
    likely: frozenset[NodeId],
    doubt: Doubt,
    copies: Mapping[str, Copies],
    resources: Iterable[ResourceWithData],
) -> Knowledge:
    """Make each resource wait that a missing node may have served. It waits for the `likely` ones, if there are any."""
    absent = {each.id: each.nodes & missing for each in resources}
    waiting = {name: Copies(name, _sorted(nodes & likely or nodes)) for name, nodes in absent.items() if nodes}
    return Knowledge({**copies, **waiting}, doubt if waiting else Doubt.NONE)


def is_failover_manual(resource: ResourceWithData, partition: Partition) -> bool:
    """Return True if only an operator may replace a primary of `resource` whose host has fallen silent."""
    return resource.has_primary and not (partition.has_arbiter or resource.is_fenced_first or resource.accepts_split_brain)


def silent_nodes(
    resource: ResourceWithData, copies: Copies | None, partition: Partition, missing: MissingNodes
) -> tuple[NodeId, ...]:
    """Return the nodes that may have been the primary unheard. Call this only if the partition has no primary itself.

    With fencing, a lost primary acknowledges nothing alone unless it fences this node first. An unseen one may have done that.
    """
    if not resource.has_primary or partition.has_arbiter or resource.accepts_split_brain:
        return ()
    current = resource.nodes if copies is None else frozenset(copies.current)
    return _sorted(current & (missing.unseen if resource.is_fenced_first else missing.all) - missing.stopped)


def next_copies(resource: ResourceWithData, copies: Copies | None, states: States, partition: Partition) -> Copies | None:
    """Return who is current after a look at the `states` of the copies. None stands for all nodes."""
    known = copies or Copies(resource.id, _sorted(resource.nodes))
    current = partition.nodes.intersection(known.current)
    if not resource.has_primary:
        current = _current_for_service(resource, current, states, partition)
        return None if current >= resource.nodes else Copies(resource.id, _sorted(current))

    serving = _nodes_in(states, CopyState.SERVING)
    if copies is None and not serving:
        return None
    current -= partition.newcomers - serving
    # If two partitions can both act, the merge chooses between two primaries. An operator may also have promoted one by hand.
    if not current or not partition.is_exclusive or not resource.is_managed:
        current |= serving
    primaries = serving & (current | {REMOTE_NODES})
    following = _nodes_in(states, CopyState.FOLLOWING)
    if primaries:
        current = current - _nodes_in(states, CopyState.LEFT_OUT) | following
    elif resource.agent in _AGENTS_THAT_SYNC_WITHOUT_PRIMARY and current & following:
        current |= following
    given_up = partition.nodes.intersection(known.given_up) - current
    primary = known.primary if known.primary in primaries else min(primaries, default=known.primary)
    return Copies(resource.id, _sorted(current - {REMOTE_NODES}), primary, _sorted(given_up))


def _current_for_service(
    resource: ResourceWithData, current: frozenset[NodeId], states: States, partition: Partition
) -> frozenset[NodeId]:
    """Return who is current for a service that runs once. Its hosts are assumed to replicate whenever they are members."""
    here = resource.nodes & partition.members
    if current and not current & here and not current <= partition.members:
        return current
    return here if _nodes_in(states, CopyState.SERVING) else current | here


def with_old_data_accepted(
    resource: ResourceWithData,
    copies: Copies | None,
    states: States,
    node: NodeId,
    silent: tuple[NodeId, ...] = (),
    *,
    is_source: bool = False,
) -> Copies | None:
    """Return the entry that has `node` as the only current node, or None if the resource waits for no data that `node` lacks.

    With `is_source`, the node's data has been replaced, so it does not matter that the node was current.
    """
    current = _sorted(resource.nodes) if copies is None else copies.current
    if (node in current and not (silent or is_source)) or node not in resource.nodes:
        return None
    if _nodes_in(states, CopyState.SERVING) & {*current, REMOTE_NODES}:
        return None
    return Copies(resource.id, (node,), given_up=_sorted(set(current) - {node}) if resource.has_primary else ())


def next_record(
    record: DataRecord,
    copies: Mapping[str, Copies],
    partition: Partition,
    resources: Sequence[ResourceWithData],
    *,
    served: Collection[str] = (),
    accepted: Collection[str] = (),
) -> DataRecord:
    """Return the record that says `copies`. Return `record` itself if it says so already.

    `served` names the resources that the partition serves, and `accepted` those for which an operator has just accepted old data.
    """
    behind = {node for each in resources if each.id in copies for node in each.nodes.difference(copies[each.id].current)}
    members = _sorted(partition.managers) if partition.is_exclusive else ()
    identities = {each.id: each.identity for each in resources}
    complete = _sorted(partition.nodes - behind)
    entries = tuple(replace(copies[name], identity=identities.get(name, "")) for name in sorted(copies))
    unstamped = tuple(replace(each, stamp=Stamp()) for each in record.copies)
    last = max(record.stamp, partition.note.stamp) if partition.note else record.stamp
    confirmed = {*accepted, *_entries_to_confirm(record, partition, served)}
    # If the other side of a split may be writing too, a mere change of members is not recorded. That record could win the
    # merge against one in which the other side has listed this side's copy as out of date.
    known_members = record.members if partition.is_exclusive else ()
    if (members, complete, entries) == (known_members, record.complete, unstamped) and last == record.stamp and not confirmed:
        return record

    primaries = {name: each.primary for name, each in recorded_copies(record, resources).items()}
    is_takeover = any(each.primary != primaries.get(name, each.primary) for name, each in copies.items())
    era = max(last.era, _next_era(record, partition, is_takeover=is_takeover))
    stamp = Stamp(last.overrides + bool(accepted), era, last.changes + 1)
    # All entries get the new stamp if no other partition can act, or if the record was rebuilt from a witness's note. Otherwise
    # only the changed and confirmed ones get it, so that the other side of the split wins the merge for what it serves.
    speaks_for_all = partition.is_exclusive or last != record.stamp
    kept = {} if speaks_for_all else {each.resource: each for each in record.copies if each.resource not in confirmed}
    return DataRecord(stamp, members, complete, tuple(_stamped(each, kept.get(each.resource), stamp) for each in entries))


def _entries_to_confirm(record: DataRecord, partition: Partition, served: Collection[str]) -> set[str]:
    """Return the resources that one side of a split serves, and whose entries are still from before the split.

    Until a split is noticed, the coordinator writes records that reach only its own side. One of them may list a replica as
    current again. The side that goes on serving must outrank it, although it has nothing new to say.
    """
    if partition.is_exclusive:
        return set()
    before_split = _era_before_split(record, partition)
    return {each.resource for each in record.copies if each.resource in served and each.stamp.era <= before_split}


def _next_era(record: DataRecord, partition: Partition, *, is_takeover: bool) -> int:
    """Return the `Stamp.era` that the next record of `partition` needs at least.

    In a split, going on with the same primaries outranks every record from before the split, and a takeover outranks going on.
    """
    if partition.is_exclusive:
        return partition.view_seq
    going_on = _era_before_split(record, partition) + 1
    return max(partition.view_seq, going_on) + 1 if is_takeover else going_on


def _era_before_split(record: DataRecord, partition: Partition) -> int:
    """Return the highest era that a record from before the split can have, even one that this side has never seen."""
    # A restarted manager has forgotten `exclusive_view_seq`, so the era of its stored record stands in for that. This holds only
    # for a record from before the split, which is one that lists members: a side of a split leaves that list empty.
    return max(partition.exclusive_view_seq, record.stamp.era if record.members else 0)


def _stamped(entry: Copies, before: Copies | None, stamp: Stamp) -> Copies:
    """Return `entry` with `stamp`, or with the stamp of `before` if that says the same about the nodes."""
    if before is not None and replace(entry, identity=before.identity, stamp=before.stamp) == before:
        return replace(entry, stamp=before.stamp)
    return replace(entry, stamp=stamp)


def _nodes_in(states: States, wanted: CopyState) -> frozenset[NodeId]:
    return frozenset(node for node, state in states.items() if state is wanted)


def _sorted(nodes: Iterable[NodeId]) -> tuple[NodeId, ...]:
    return tuple(sorted(nodes))
