"""Says which writes one copy of a database holds, in the same terms for every kind of server."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

BRANCHES_MAX = 256
"""How many branches a copy names in a message. A replica that is more promotions behind than that needs a new copy."""

Branches = Annotated[tuple[tuple[str, int], ...], Meta(max_length=BRANCHES_MAX)]
"""Names of branches, each with the position that a copy has reached on it."""


class Copy(Struct, frozen=True, array_like=True):
    """The history of one data directory.

    A history is a chain of branches, and a promotion begins a new branch. A branch is a timeline of PostgreSQL, or the GTIDs
    of one server id of MariaDB. Two copies that have reached the same position on the same branch hold the same writes.

    - `origin` is the same for all copies of one database.
    - `tips` is where the history ends. MariaDB has one tip for each replication domain.
    - `earlier` is where the copy has left each earlier branch.
    """

    origin: str
    tips: Branches = ()
    earlier: Branches = ()

    def contains(self, other: Copy) -> bool:
        """Return True if this copy holds every write of `other`."""
        reached = dict((*self.earlier, *self.tips))
        return self.origin == other.origin and all(reached.get(branch, -1) >= position for branch, position in other.tips)

    def with_past_of(self, before: Copy) -> Copy:
        """Return this copy with the branches that it had `before`, and no longer names."""
        named = dict((*self.earlier, *self.tips))
        forgotten = (each for each in (*before.earlier, *before.tips) if each[0] not in named)
        return Copy(self.origin, self.tips, (*forgotten, *self.earlier)[-BRANCHES_MAX:])

    def without_past(self) -> Copy:
        """Return only what another copy needs to tell whether it contains this one."""
        return Copy(self.origin, self.tips)
