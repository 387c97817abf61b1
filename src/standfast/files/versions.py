"""What a file is at one moment, and how two versions of it are ordered.

The structs here are stored on disk and sent to other nodes. A field may only be added at the end, with a default.
"""

from __future__ import annotations

import hashlib
from enum import IntEnum

from msgspec import Struct

Name = bytes
"""The path of an entry, from the last component of the declared path on, as in b"nginx/conf.d/a.conf". It need not be UTF-8."""

REMEMBERED_CHANGES_MAX = 16
"""A version remembers this many of the changes and contents that led to it."""


class Kind(IntEnum):
    """The types of entry that are copied. Sockets, pipes and devices are not."""

    FILE = 1
    FOLDER = 2
    LINK = 3


class Entry(Struct, frozen=True, array_like=True, gc=False):
    """A file, folder or symbolic link.

    `content` is the SHA-256 of a file, or the target of a link. `owner` and `group` are names, because numbers differ between
    hosts. `mtime_ns` travels with a file, so that a web server's ETag is the same everywhere. It never decides anything.
    """

    kind: Kind
    mode: int
    owner: str
    group: str
    content: bytes = b""
    size: int = 0
    mtime_ns: int = 0


class Change(Struct, frozen=True, array_like=True, gc=False):
    """Identifies the edits that were checked and sent together.

    `author` is drawn at random for each run of the process, and whenever it loses a peer. A host that is restored from a backup
    or a snapshot thus never repeats a number. A change that `is_patch` may be part of a package upgrade, so it fits only the
    hosts that have made it too.
    """

    author: int
    number: int
    is_patch: bool = False


class Version(Struct, frozen=True, array_like=True, gc=False):
    """An entry, or with None its deletion, and what the node that made it had seen.

    `seen` is a version vector: the number of each author's last change of this entry. `changes` are the most recent of those
    changes, and `earlier` the fingerprints of the entries that they replaced.
    """

    entry: Entry | None
    seen: dict[int, int]
    changes: tuple[Change, ...] = ()
    earlier: tuple[bytes, ...] = ()


NO_VERSION = Version(None, {})
"""The version of a name that has never existed. Every other version follows it."""


def is_same(one: Entry | None, other: Entry | None) -> bool:
    """Return True if the entries differ at most in their time."""
    return _identity(one) == _identity(other)


def fingerprint(entry: Entry | None) -> bytes:
    return hashlib.sha256(repr(_identity(entry)).encode()).digest()[:8]


def _identity(entry: Entry | None) -> tuple[object, ...]:
    return () if entry is None else (int(entry.kind), entry.mode, entry.owner, entry.group, entry.content)


def is_folder(entry: Entry | None) -> bool:
    return entry is not None and entry.kind is Kind.FOLDER


def parent_of(name: Name) -> Name:
    """Return the name of the folder that holds the entry, or b"" for the declared path itself."""
    return name.rpartition(b"/")[0]


def printable(name: bytes) -> str:
    """Return a name for a message. Whoever may create a file chooses its name, and XML cannot hold control characters."""
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in name.decode(errors="backslashreplace"))


def has_seen(version: Version, other: Version) -> bool:
    """Return True if `version` was made in knowledge of `other`, or is `other`."""
    return all(version.seen.get(author, 0) >= number for author, number in other.seen.items())


def unseen_changes(version: Version, other: Version) -> set[Change]:
    """Return the changes that led to `other`, and that `version` knows nothing of."""
    return {change for change in other.changes if version.seen.get(change.author, 0) < change.number}


def joined(version: Version, other: Version) -> Version:
    """Return a version with the entry of `version` that has seen both."""
    seen = {author: max(version.seen.get(author, 0), other.seen.get(author, 0)) for author in version.seen | other.seen}
    changes = tuple(dict.fromkeys((*version.changes, *other.changes)))
    earlier = tuple(dict.fromkeys((*version.earlier, *other.earlier)))
    return Version(version.entry, seen, _remembered(changes), earlier[-REMEMBERED_CHANGES_MAX:])


def successor(version: Version, entry: Entry | None, change: Change) -> Version:
    """Return the version that `change` makes by replacing `version` with `entry`."""
    earlier = version.earlier if version.entry is None else (*version.earlier, fingerprint(version.entry))
    changes = (*version.changes, change)
    seen = version.seen | {change.author: change.number}
    return Version(entry, seen, _remembered(changes), earlier[-REMEMBERED_CHANGES_MAX:])


def released(version: Version) -> Version:
    """Return the version with none of its changes marked as a patch."""
    changes = tuple(dict.fromkeys(Change(each.author, each.number) for each in version.changes))
    return Version(version.entry, version.seen, changes, version.earlier)


def _remembered(changes: tuple[Change, ...]) -> tuple[Change, ...]:
    """Return the latest changes, and always the latest patch, so that further edits do not release it."""
    latest = changes[-REMEMBERED_CHANGES_MAX:]
    patch = next((each for each in reversed(changes) if each.is_patch), None)
    return latest if patch is None or patch in latest else (patch, *latest[1:])
