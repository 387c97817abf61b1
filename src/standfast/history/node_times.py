"""Follows when each node has started, met its peers, lost them and been fenced, for the timing of outages."""

from __future__ import annotations

from dataclasses import field
from math import inf

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_S
from standfast.history.history_entries import SIMULTANEOUS_EVENTS_GAP_US_MAX, Entry, host_stopped_by_fencing

START_AFTER_BOOT_US_MAX = 600 * US_PER_S
"""A resource that starts later than this after the last of the members has another reason than their boot."""


@dataclass(slots=True)
class NodeRecord:
    """What one node has recorded last. A time is 0 if there is no such entry.

    - `members` is its view since `view_us`. `parted_us` is when it last lost a peer, and `quorate_us` its last view with quorum.
    - `met_us` says when each peer was first in its view since its manager has started, at `begun_us`.
    - `dark_us` is when one of its links last lost its carrier.
    - `lone_boots_us` are its starts before `begun_us` after which it met no peer, since it last met one.
    """

    members: tuple[str, ...] = ()
    view_us: int = 0
    parted_us: int = 0
    quorate_us: int = 0
    fenced_us: int = 0
    begun_us: int = 0
    dark_us: int = 0
    met_us: dict[str, int] = field(default_factory=dict)
    lone_boots_us: list[int] = field(default_factory=list)

    def first_boot_us(self, after_us: int) -> int:
        """Return the first start after `after_us` among the latest one and the lone ones just before it."""
        return min((at_us for at_us in self.lone_boots_us if at_us > after_us), default=self.begun_us)


class NodeTimes:
    """Reads entries in the order of their times."""

    def __init__(self) -> None:
        self._records: dict[str, NodeRecord] = {}

    def __getitem__(self, node: str) -> NodeRecord:
        return self._records.setdefault(node, NodeRecord())

    def add(self, entry: Entry) -> None:
        if fenced := host_stopped_by_fencing(entry):
            self[fenced].fenced_us = entry.at_us
        elif entry.facts.get("code") == "ip.blip":
            self[entry.node].dark_us = entry.at_us
        elif entry.kind == "begun":
            record = self[entry.node]
            if len(record.met_us) > 1:
                record.lone_boots_us.clear()
            elif record.begun_us:
                record.lone_boots_us.append(record.begun_us)
            record.begun_us, record.members, record.met_us = entry.at_us, (), {}
        elif entry.kind == "view":
            record = self[entry.node]
            record.members, record.view_us = entry.node_names("members"), entry.at_us
            record.met_us = dict.fromkeys(record.members, entry.at_us) | record.met_us
            if entry.node_names("left"):
                record.parted_us = entry.at_us
            if entry.facts.get("quorate"):
                record.quorate_us = entry.at_us

    def settled_peers(self, node: str, at_us: int) -> set[str]:
        """Return the peers that have had `node` in their view for so long that they cannot hold the same address."""
        settled_us = at_us - SIMULTANEOUS_EVENTS_GAP_US_MAX
        return {peer for peer, record in self._records.items() if node in record.members and record.view_us <= settled_us} - {
            node
        }

    def missed_since_us(self, holder: str, start: Entry, *, after_us: int) -> tuple[int, int] | None:
        """Return when the first member at `start` booted and found that `holder` was away, or had booted too.

        The two times differ after several lone boots. At the earlier ones, the holder may have served behind a split.
        Return None if no member has booted so after `after_us`.
        """
        members = self[start.node].members
        booted = {name: self[name] for name in members if self[name].begun_us > after_us}
        if all(start.at_us - record.begun_us > START_AFTER_BOOT_US_MAX for record in booted.values()):
            return None
        if holder in members and holder not in booted:
            return None
        # A node's engine joins shortly before its manager starts.
        back_us = booted[holder].begun_us - SIMULTANEOUS_EVENTS_GAP_US_MAX if holder in booted else inf
        missing_holder = [record for record in booted.values() if record.met_us.get(holder, inf) >= back_us]
        if not missing_holder:
            return None
        earliest_us = min(record.first_boot_us(after_us) for record in missing_holder)
        return earliest_us, min(record.begun_us for record in missing_holder)
