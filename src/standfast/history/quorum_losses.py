"""Tells the stops that a loss of quorum has forced from the planned ones. A node records both in the same way."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable

from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.history.history_entries import Entry

FORCED_STOP_DELAY_US_MAX = 10 * US_PER_S
"""A stop counts as forced only this soon after quorum was lost. A later one may be planned, as with no-quorum-policy=ignore."""
ROUNDING_US = 10 * US_PER_MS
"""A stop's time is computed from a rounded duration, so it can seem to precede the loss of quorum by this much."""


class QuorumLosses:
    """When each node has gained quorum, and when it has lost it. A manager that starts without quorum has lost none."""

    def __init__(self, entries: Iterable[Entry]) -> None:
        self._changes: dict[str, list[tuple[int, bool]]] = {}
        quorate: set[str] = set()
        for entry in entries:
            if entry.kind == "begun":
                quorate.discard(entry.node)
            elif entry.kind == "view" and bool(entry.facts.get("quorate")) != (entry.node in quorate):
                quorate ^= {entry.node}
                self._changes.setdefault(entry.node, []).append((entry.at_us, entry.node not in quorate))

    def has_forced_stop(self, node: str, stopped_us: int) -> bool:
        """Return True if `node` had just lost quorum at this time, and had not regained it."""
        changes = self._changes.get(node, [])
        place = bisect_right(changes, stopped_us + ROUNDING_US, key=lambda change: change[0])
        at_us, is_loss = changes[place - 1] if place else (0, False)
        return is_loss and stopped_us - at_us < FORCED_STOP_DELAY_US_MAX
