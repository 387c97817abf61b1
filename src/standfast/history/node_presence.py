"""Decodes what the history says about each node itself: when it booted, whom it heard, and when its peers missed it.

tenures.py and tenure_bounds.py need these facts for a holder that could not record its own end.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import field
from typing import NamedTuple

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.history.history_entries import CONTACT_REPORT_CODES, SIMULTANEOUS_EVENTS_GAP_US_MAX, Entry, host_stopped_by_fencing

NEVER = 2**62
"""The time of an event that has not happened. No entry can have it."""
CONSEQUENCE_US_MAX = 10 * US_PER_S
"""One step follows from another within this time: a stop from a loss of quorum, or a manager's start from that of its engine."""
REBOOT_US_MIN = US_PER_S
"""No host loses its resources and joins again within this time."""
SILENCE_US_MAX = 300 * US_PER_S
"""The longest time after a node's last heartbeat in which its loss is looked for. Usual timeouts are much shorter."""
SAME_MOMENT_US_MAX = US_PER_S
"""The times that two nodes or daemons record for the same event differ by at most this much."""
ROUNDING_US = 10 * US_PER_MS
"""A time that is computed from a rounded duration can seem to precede its cause by this much."""
UNWATCHED_US_MAX = 30 * US_PER_S
"""A manager that is silent for this long is given up by its peers, or replaced (EngineTimeouts.manager_silence_ms)."""


class Times(list[int]):
    """The times of one kind of event, in ascending order."""

    def between(self, first_us: int, last_us: int) -> list[int]:
        """Return the times from `first_us` to `last_us`, both included."""
        return self[bisect_left(self, first_us) : bisect_right(self, last_us)]

    def first_after(self, after_us: int) -> int:
        """Return the first time that is later than `after_us`, or NEVER."""
        return self[bisect_right(self, after_us)] if self and self[-1] > after_us else NEVER

    def last_until(self, until_us: int) -> int:
        """Return the last time that is not later than `until_us`, or 0."""
        return self[bisect_right(self, until_us) - 1] if self and self[0] <= until_us else 0


class View(NamedTuple):
    """A view as one node has recorded it. Without quorum, `quorum_lost_us` is when its manager lost that, or else 0."""

    members: tuple[str, ...] = ()
    is_quorate: bool = False
    quorum_lost_us: int = 0

    def may_have(self, node: str) -> bool:
        """Return True if `node` is a member, or if the members are unknown."""
        return node in self.members or not self.members


@dataclass(slots=True)
class NodePresence:
    """The facts about one node.

    A boot is the start of a manager, whether or not its host has started too. `reboots` are those boots at which the kernel's
    boot id had changed, so that the host had restarted. Releases before 0.10.0 did not record that id.
    """

    entries: Times = field(default_factory=Times)
    boots: Times = field(default_factory=Times)
    reboots: Times = field(default_factory=Times)
    shutdowns: Times = field(default_factory=Times)
    carrier_losses: Times = field(default_factory=Times)
    cut_offs: Times = field(default_factory=Times)
    """The times at which the node lost a peer while its own network link was down."""
    contacts: Times = field(default_factory=Times)
    """The times at which a silent link of the node, or its provider, answered again."""
    link_faults: Times = field(default_factory=Times)
    """The times at which a member of the node's view heard a peer only on some of its links."""
    unanswered: dict[int, tuple[str, ...]] = field(default_factory=dict)
    """Maps each time at which the keeper gave up waiting for an answer on a link to the resources on that link.

    They are missing if they were too many for an entry.
    """
    partings: Times = field(default_factory=Times)
    merges: Times = field(default_factory=Times)
    views: dict[int, View] = field(default_factory=dict)
    """The node's views by their times, which `view_changes` lists. A manager starts with an empty one."""
    view_changes: Times = field(default_factory=Times)

    # The other nodes have recorded these.
    sightings: Times = field(default_factory=Times)
    absences: Times = field(default_factory=Times)
    """The times at which a peer lost this node, or started and found it missing."""
    fencings: Times = field(default_factory=Times)
    manager_losses: Times = field(default_factory=Times)
    late_manager_losses: dict[int, int] = field(default_factory=dict)
    """The earliest possible time of each of the `manager_losses` that a peer recorded late, because it was away itself."""
    losses: Times = field(default_factory=Times)
    last_heartbeats: dict[int, tuple[int, int]] = field(default_factory=dict)
    """For each of the `losses`, the earliest and the latest possible time of the node's last heartbeat."""
    doubtful_losses: set[int] = field(default_factory=set)
    """The `losses` that were recorded by a node which may itself have been cut off."""

    def view_at(self, at_us: int) -> View:
        return self.views.get(self.view_changes.last_until(at_us), View())

    def has_outlived(self, at_us: int, *, since_us: int = 0, until_us: int = NEVER) -> bool:
        """Return True if the manager that ran at `at_us` has recorded something later, between `since_us` and `until_us`."""
        return self.entries.first_after(max(at_us, since_us)) < min(self.boots.first_after(at_us), until_us)

    def surely_held_until_us(self, at_us: int) -> int:
        """Return the last time, up to `at_us`, at which this node certainly had its addresses, given that it had no manager.

        If the peers lost the node for a moment, its keeper may have removed the addresses, and no manager recorded that. The
        result is then the node's last heartbeat before that loss.
        """
        lost_us = self.losses.first_after(self.entries.last_until(at_us))
        return self.last_heartbeats[lost_us][0] if lost_us <= at_us else at_us

    def first_missed_us(self, alive_us: int, until_us: int) -> int:
        """Return the first of the `absences` after this node's last sign of life from `alive_us` to `until_us`, or NEVER.

        What a host does after a reboot says nothing about the time before. Nor does a manager that has only just started.
        """
        gap_us = SIMULTANEOUS_EVENTS_GAP_US_MAX  # A node's engine joins shortly before its manager starts.
        boot_us = min(self.reboots.first_after(alive_us), self.boots.first_after(max(alive_us, until_us - gap_us)))
        seen_us = self.sightings.last_until(min(until_us, boot_us - gap_us))
        alive_us = max(alive_us, seen_us, self.entries.last_until(min(until_us, boot_us - 1)))
        if self.shutdowns.between(alive_us, alive_us):
            return NEVER  # A shutdown either stops the resources, or leaves them running on purpose.
        return self.absences.first_after(alive_us)

    def last_watched_us(self, absent_us: int) -> int:
        """Return until when this node's monitors surely ran, given that its manager was given up or replaced at `absent_us`."""
        return max(self.entries.last_until(absent_us - 1), absent_us - UNWATCHED_US_MAX)

    def first_contact_us(self, since_us: int, until_us: int, *, counts_merges: bool) -> int:
        """Return the first time in this period at which a silent link of the node proved to work, or NEVER.

        A merge proves that only if no link is reported as down afterwards, because it may have used another link.
        """
        contacts = iter(self.contacts.between(since_us, until_us))
        merges = self.merges.between(since_us, until_us) if counts_merges else ()
        complete = (at_us for at_us in merges if not self.link_faults.between(at_us, at_us + CONSEQUENCE_US_MAX))
        return min(next(contacts, NEVER), next(complete, NEVER))

    def alive_at_most_until_us(self, heard_us: int) -> int:
        """Return until when this node may have run, if its last heartbeat came at `heard_us` and it has recorded no split.

        A silence proves nothing if only nodes without contact have heard it. A longer life would have shown this node the split.
        """
        later = self.losses.between(heard_us, heard_us + SILENCE_US_MAX)
        losses = [at_us for at_us in later if abs(self.last_heartbeats[at_us][0] - heard_us) < SAME_MOMENT_US_MAX]
        return losses[0] if losses and self.doubtful_losses.issuperset(losses) else heard_us

    def is_shutting_down(self, at_us: int) -> bool:
        return bool(self.shutdowns.between(at_us, at_us + CONSEQUENCE_US_MAX))

    def is_stop_forced(self, at_us: int) -> bool:
        """Return True if the node had just lost quorum. A later stop may be planned, as with no-quorum-policy=ignore."""
        lost_us = self.view_at(at_us + ROUNDING_US).quorum_lost_us
        return lost_us > 0 and at_us - lost_us < CONSEQUENCE_US_MAX and not self.is_shutting_down(at_us)


Nodes = defaultdict[str, NodePresence]


def presence_of_nodes(entries: Iterable[Entry]) -> Nodes:
    """Decode `entries`, oldest first."""
    nodes: Nodes = defaultdict(NodePresence)
    boot_ids: dict[str, object] = {}
    for entry in entries:
        node = nodes[entry.node]
        node.entries.append(entry.at_us)
        if entry.kind == "view":
            _add_view(nodes, entry)
        elif entry.kind == "begun":
            before, boot_ids[entry.node] = boot_ids.get(entry.node), entry.facts.get("boot_id")
            if before and boot_ids[entry.node] and before != boot_ids[entry.node]:
                node.reboots.append(entry.at_us)
            node.boots.append(entry.at_us)
            node.view_changes.append(entry.at_us)
        elif entry.kind == "ended":
            node.shutdowns.append(entry.at_us)
        elif entry.kind == "unanswered":
            node.unanswered[entry.at_us] = entry.names("resources")
        elif absent := entry.names("without_manager"):
            _add_manager_losses(node, [nodes[name] for name in absent], entry.at_us)
        elif fenced := host_stopped_by_fencing(entry):
            nodes[fenced].fencings.append(entry.at_us)
        elif entry.kind == "report":
            _add_report(nodes, entry)
    return nodes


def _add_report(nodes: Nodes, entry: Entry) -> None:
    node, at_us = nodes[entry.node], entry.at_us
    match entry.facts.get("code"):
        case "ip.blip":
            node.carrier_losses.append(at_us)
        case "engine.cut-off":
            node.cut_offs.append(at_us)
        case "links.link-down":
            for member in node.view_at(at_us).members:
                nodes[member].link_faults.append(at_us)
        case code if code in CONTACT_REPORT_CODES:
            node.contacts.append(at_us)


def _add_manager_losses(witness: NodePresence, absent: list[NodePresence], at_us: int) -> None:
    away_us = witness.manager_losses.last_until(at_us - SAME_MOMENT_US_MAX)
    has_just_returned = away_us > witness.entries.last_until(at_us - SAME_MOMENT_US_MAX)
    for node in absent:
        node.manager_losses.append(at_us)
        if has_just_returned:
            node.late_manager_losses[at_us] = max(away_us, node.entries.last_until(at_us))


def _add_view(nodes: Nodes, entry: Entry) -> None:
    node, at_us, members, left = nodes[entry.node], entry.at_us, entry.names("members"), entry.names("left")
    before, is_quorate = node.view_at(at_us), bool(entry.facts.get("quorate"))
    node.views[at_us] = View(members, is_quorate, 0 if is_quorate else at_us if before.is_quorate else before.quorum_lost_us)
    node.view_changes.append(at_us)
    if {*left, *before.members} - {*members}:
        node.partings.append(at_us)
    if entry.names("joined") and len(members) > 1:
        node.merges.append(at_us)
    for peer in {*members} - {entry.node}:
        nodes[peer].sightings.append(at_us)
    for peer in () if before.members else nodes.keys() - {*members, entry.node}:
        nodes[peer].absences.append(at_us)
    exact_ms = dict.fromkeys(left, 0) | entry.ms_by_node("silent_ms")
    for peer, longest_ms in (exact_ms | entry.ms_by_node("silent_ms_max")).items():
        if peer in members and not node.view_at(at_us - REBOOT_US_MIN).may_have(peer):
            continue  # The peer has only just joined, so this view tells nothing about when it was last heard before.
        nodes[peer].losses.append(at_us)
        nodes[peer].absences.append(at_us)
        if not is_quorate or at_us - node.cut_offs.last_until(at_us) < SAME_MOMENT_US_MAX:
            nodes[peer].doubtful_losses.add(at_us)
        nodes[peer].last_heartbeats[at_us] = at_us - longest_ms * US_PER_MS, at_us - exact_ms.get(peer, 0) * US_PER_MS
