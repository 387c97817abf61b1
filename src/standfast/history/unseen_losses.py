"""Estimates how long a node was silent if the engine cannot say.

That is so if the node has rebooted within the timeout, or if it was lost while the local engine was down.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from standfast.base.cluster_events import ViewChanged
from standfast.base.ids import US_PER_MS
from standfast.history.history_entries import NodeLossTimestamps


class UnseenLosses:
    """Compares each view with the one before it, which may be that of an earlier engine.

    Invariant: a node is in `_heard_since_us` only while it is not a member.
    """

    def __init__(self) -> None:
        self._members: tuple[str, ...] = ()
        self._members_heard_since_us: int | None = None
        """While no engine has a view, a time since which the old engine had heard each of its members."""
        self._heard_since_us: dict[str, int] = {}

    def on_engine_lost(self, now_us: int, timeout_us: int) -> None:
        """Note the end of an engine that has tolerated a silence of `timeout_us`."""
        if self._members_heard_since_us is None:
            self._members_heard_since_us = max(1, now_us - timeout_us)

    def longest_silences_ms(self, now_us: int, joined: Iterable[str], timeout_us: int) -> dict[str, int]:
        """Return the longest possible silence of each node that joins a view although it was a member of the previous one.

        Either that node or the local engine has restarted between the two views. Call this before `on_view`.
        """
        since_us = self._members_heard_since_us
        silent_us = timeout_us if since_us is None else now_us - since_us
        return {node: silent_us // US_PER_MS for node in joined if node in self._members}

    def on_view(self, view: ViewChanged, names_by_id: Mapping[str, str]) -> ViewChanged:
        """Return an engine's `view`, with the members that only the old engine had added to `left`."""
        members, left, before = (
            tuple(names_by_id.get(node, node) for node in nodes) for nodes in (view.members, view.left, self._members)
        )
        since_us, self._members_heard_since_us, self._members = self._members_heard_since_us, None, members
        self._heard_since_us = {node: at_us for node, at_us in self._heard_since_us.items() if node not in members}
        if since_us is None:
            return view
        missing = [node for node in before if node not in members]
        self._heard_since_us |= dict.fromkeys(missing, since_us)
        return replace(view, left=(*view.left, *(node for node in missing if node not in left)))

    def with_earliest_times(self, times: Mapping[str, NodeLossTimestamps]) -> dict[str, NodeLossTimestamps]:
        """Return the new engine's `times`, with the earliest possible last heartbeat of each node that it has never heard."""
        earliest = {node: NodeLossTimestamps(at_us, is_earliest=True) for node, at_us in self._heard_since_us.items()}
        return {**times, **earliest} | {node: each for node, each in times.items() if each.heard_us}
