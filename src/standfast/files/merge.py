"""Decides which of a peer's versions a node takes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from standfast.files.versions import (
    NO_VERSION,
    Change,
    Name,
    Version,
    has_seen,
    is_folder,
    is_same,
    joined,
    parent_of,
    unseen_changes,
)


class Merge(NamedTuple):
    """What becomes of a peer's versions. Each name is in at most one field, and in none if the peer has nothing new.

    - `agreed` are new versions with the entry that this node has already.
    - `newer` are to be installed.
    - `conflicts` were changed on both nodes, or would leave a file without its folder.
    - `patched` descend from a patch that this node has not made.
    - `tied` are newer too, but were changed together with a conflict or a patch. Alone they would be half a change.
    """

    agreed: dict[Name, Version]
    newer: dict[Name, Version]
    conflicts: set[Name]
    patched: set[Name]
    tied: set[Name]

    @property
    def held(self) -> set[Name]:
        return self.conflicts | self.patched | self.tied


def plan_merge(own: Mapping[Name, Version], theirs: Mapping[Name, Version], names: Iterable[Name]) -> Merge:
    """Compare the versions of `names`. If `own` is a whole tree, it is still one after taking `agreed` and `newer`."""
    merge = Merge({}, {}, set(), set(), set())
    for name in names:
        mine, other = own.get(name, NO_VERSION), theirs[name]
        if mine == other:
            continue
        is_known, is_newer = has_seen(mine, other), has_seen(other, mine)
        if is_same(mine.entry, other.entry):
            if not is_known:
                merge.agreed[name] = joined(mine, other)
        elif any(change.is_patch for change in unseen_changes(mine, other)):
            merge.patched.add(name)
        elif is_newer and not is_known:
            merge.newer[name] = other
        elif is_known == is_newer:
            merge.conflicts.add(name)

    while True:  # Each round takes names out of `newer`, so the loop ends.
        blocked = changes_in(own, theirs, merge.held)
        tied = {name for name in merge.newer if blocked & changes_in(own, theirs, (name,))} if blocked else set()
        misfits = set() if tied else _misfits(own, merge.newer)
        if not tied and not misfits:
            return merge
        merge.tied.update(tied)
        (merge.tied if merge.patched else merge.conflicts).update(misfits)  # The missing folder may be part of the patch.
        for name in tied | misfits:
            del merge.newer[name]


def changes_in(own: Mapping[Name, Version], theirs: Mapping[Name, Version], names: Iterable[Name]) -> frozenset[Change]:
    """Return the changes that a node with the versions `own` would take with the peer's versions of `names`."""
    return frozenset(change for name in names for change in unseen_changes(own.get(name, NO_VERSION), theirs[name]))


def _misfits(own: Mapping[Name, Version], newer: Mapping[Name, Version]) -> set[Name]:
    """Return the `newer` names whose folder is missing here, and the folders that would go although they hold something."""

    def merged(name: Name) -> Version:
        return newer.get(name) or own.get(name, NO_VERSION)

    found = {name for name, each in newer.items() if each.entry and b"/" in name and not is_folder(merged(parent_of(name)).entry)}
    going = {name for name, each in newer.items() if is_folder(own.get(name, NO_VERSION).entry) and not is_folder(each.entry)}
    if going:
        found |= going & {parent_of(name) for name in own if merged(name).entry}
    return found
