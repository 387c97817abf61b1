"""The events and effects of a `Replica`, and the offer that replicas send each other."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import NamedTuple

from msgspec import Struct

from standfast.base.declared_files import Mode
from standfast.files.versions import Change, Entry, Name, Version


class Offer(Struct, frozen=True):
    """What a node has. With `is_whole`, `versions` are all of its versions, and otherwise those that have changed.

    `lineage` identifies the first copy from which the versions descend. It is 0 before the first copy, and `versions` then only
    list what is on the disk. A node that `is_sending` nothing offers no versions. `declined` are the changes that the node does
    not take, and `harmful` those after which its reload has failed.
    """

    lineage: int
    versions: dict[Name, Version]
    is_whole: bool
    is_sending: bool
    is_receiving: bool
    declined: frozenset[Change] = frozenset()
    harmful: frozenset[Change] = frozenset()


class Stage(Enum):
    """The step at which a task has failed."""

    FILES = auto()
    CHECK = auto()
    RELOAD = auto()


# ---- Events ----


class Configured(NamedTuple):
    """`peers` are the other members. `has_other_nodes` is False only if the cluster has no other node, not even an absent one.

    The edits that are made while the node `is_taken_out` of service are a patch.
    """

    mode: Mode
    peers: frozenset[str]
    source: str = ""
    has_other_nodes: bool = True
    is_taken_out: bool = False


class Scanned(NamedTuple):
    """At and below the names `roots`, the disk has exactly the entries `found`. `mount` is where their file system is mounted."""

    roots: tuple[Name, ...]
    found: Mapping[Name, Entry]
    mount: str = "/"


class ScanFailed(NamedTuple):
    """The files cannot be read. Nothing is sent or installed until the next Scanned."""

    cause: str


class PackagesChanged(NamedTuple):
    """Packages were installed before the present edits could be sent, so those are a patch."""


class OfferReceived(NamedTuple):
    """A peer has sent an offer. The first one on a connection is whole."""

    peer: str
    offer: Offer


class PeerLost(NamedTuple):
    """The connection to a peer has ended."""

    peer: str


class Proceed(NamedTuple):
    """The edits have ended and are scanned, so the next task may begin. With `skips_turn`, it waits for no other receiver."""

    skips_turn: bool = False


class TaskDone(NamedTuple):
    """The answer to Verify or Install. After a failed Install, the disk is as it was before."""

    failed_at: Stage | None = None
    cause: str = ""


class Order(Enum):
    """What a person or a timer asks for."""

    SEND = auto()  # Make this host's files those of all hosts.
    DISCARD = auto()  # Undo the edits that have not left this host.
    RETRY = auto()  # Repeat what has failed, unless that was a reload, which clients may notice.


Event = Configured | Scanned | ScanFailed | PackagesChanged | OfferReceived | PeerLost | Proceed | TaskDone | Order


# ---- Effects ----


class Verify(NamedTuple):
    """Run the check on the files as they are, and then the reload if `reloads`. Scan again, and answer with TaskDone."""

    reloads: bool


class Replacement(NamedTuple):
    """The entry that is on the disk, and the one that takes its place."""

    before: Entry | None
    after: Entry | None


class Install(NamedTuple):
    """Keep the entries that are replaced, check the new ones, put them in place, reload, and answer with TaskDone.

    Content that this host lacks comes from `peer`. An Install that no Save has followed must be undone after a crash.
    """

    replacements: Mapping[Name, Replacement]
    peer: str = ""


class Save(NamedTuple):
    """Store `versions` durably, and keep the entries that they replace. Drop the `forgotten` versions."""

    lineage: int
    mount: str
    versions: Mapping[Name, Version]
    forgotten: tuple[Name, ...] = ()


class KeepRivals(NamedTuple):
    """Fetch and keep the entries that `peer` has in a conflict, so that both versions are on both hosts."""

    peer: str
    entries: Mapping[Name, Entry]


class Announce(NamedTuple):
    """Send `offer` to the peers that listen."""

    offer: Offer


Effect = Verify | Install | Save | KeepRivals | Announce
