"""Takes back the drop of a replica if its primary was gone already, although the cluster did not know that yet.

A replica that stops beside a running primary is dropped from the current nodes at once. The primary may have died just before.
The replica has then missed nothing, and without it no node could take over.

Invariant: a drop is remembered only while the primary's node has given no sign of life since. Such a primary has had no change
confirmed, so it has acknowledged nothing alone if it is synchronous. Otherwise it has served for less than a timeout, which
every failover loses. The memory is the coordinator's own, so a new coordinator takes nothing back.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from standfast.base.ids import NodeId


class _Drop(NamedTuple):
    """`after_seq` is the last message that was delivered before the drop, or None once the primary has left the view."""

    resource: str
    replica: NodeId
    primary: NodeId
    after_seq: int | None


class UnheardDrops:
    """The drops of stopped replicas that their primaries may never have learnt of. There is at most one for each copy."""

    def __init__(self) -> None:
        self._drops: list[_Drop] = []
        self._delivered_seq = 0

    def on_dropped(self, resource: str, replica: NodeId, primary: NodeId) -> None:
        self._drops = [each for each in self._drops if (each.resource, each.replica) != (resource, replica)]
        self._drops.append(_Drop(resource, replica, primary, self._delivered_seq))

    def on_message_delivered(self, sender: NodeId, seq: int) -> None:
        self._delivered_seq = seq
        self._drops = [each for each in self._drops if each.primary != sender]

    def on_messages_stable(self, seq: int) -> None:
        """Forget the drops after which every member, and so the primary's node, has received a message."""
        self._drops = [each for each in self._drops if each.after_seq is None or seq <= each.after_seq]

    def on_view_installed(self, members: Collection[NodeId]) -> None:
        """Keep only the drops whose primary has just been lost. After any further view, that primary may have served."""
        self._delivered_seq = 0
        unheard = (each for each in self._drops if each.after_seq is not None and each.primary not in members)
        self._drops = [each._replace(after_seq=None) for each in unheard if each.replica in members]

    def take_back(self, resource: str, primary: NodeId) -> set[NodeId]:
        """Return and forget the replicas that were dropped in favour of `primary`. Call this once that surely has stopped."""
        own = [each for each in self._drops if (each.resource, each.primary, each.after_seq) == (resource, primary, None)]
        self._drops = [each for each in self._drops if each not in own]
        return {each.replica for each in own}
