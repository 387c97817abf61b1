"""Tracks cluster membership when Standfast runs on top of Corosync.

The classes here agree on the next view (the list of members), count message acknowledgements and match quorum reports to
rings. corosync_engine.py drives them. Its module docstring explains why membership confirmations are safe.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import Report, node_name_or_id, warning
from standfast.engine.corosync.corosync_effects import NO_VIEW, CpgMember, QuorumReported, RingId, ViewAgreementState, ViewKey
from standfast.engine.engine_contract import Quorum
from standfast.engine.quorum.votequorum import downgrade_if_quorum_ignored

MANAGER_ABSENT_NOTICE_STAGGER_US = 200 * US_PER_MS
"""How long each member waits, after the previous member's turn, before it announces that a node's manager process is gone.

One announcement is enough, so the members take turns in the order of their node ids. A member stays silent if another has
already made the announcement.
"""


@dataclass(frozen=True, slots=True)
class MembershipRoundResult:
    """The membership (view) on which the nodes' manager processes have agreed in one `MembershipRound`.

    - `continues`: the existing view if it is kept, or None if a new view is needed.
    - `members`: the sorted members of the resulting view.
    - `away`: the members that have no running manager.
    - `absent`: the members whose manager was announced as absent, so that nobody waits for them.
    - `count`: the number of messages already delivered in the resulting view.
    - `highest`: the highest view number that any node knows.
    - `coordinator`: the node that knows `highest`. It has reserved the next number, so both together identify a new view.
    - `processes`: the manager processes that took part in the round.
    - `histories`: each node's previous view, and a digest of the messages that the node delivered.
    """

    continues: ViewKey | None
    members: tuple[NodeId, ...]
    away: tuple[NodeId, ...]
    absent: tuple[NodeId, ...]
    count: int
    highest: int
    coordinator: NodeId
    processes: tuple[CpgMember, ...]
    histories: tuple[tuple[NodeId, ViewKey, bytes], ...]

    def transitional_members(self, node: NodeId) -> tuple[NodeId, ...]:
        """Return the sorted nodes that come from the same previous view as `node`, and delivered the same messages in it.

        If `node` was in no view before, return only `node`.
        """
        mine = next((way[1:] for way in self.histories if way[0] == node), (NO_VIEW, b""))
        return tuple(n for n, *way in self.histories if n == node or (tuple(way) == mine and mine[0] != NO_VIEW))


class MembershipRound:
    """One round in which the managers agree on a view: each sends a state message, and all compute the same result from them.

    Corosync's CPG service delivers membership changes and messages in the same order to all members. The round therefore ends
    at the same message everywhere.

    The existing view continues, and is passed to the returning managers, if all of these hold:

    - None of its processes is lost.
    - Every new process belongs to a member whose manager had exited while its host stayed up.
    - All other processes have the same `history_digest`, so by virtual synchrony they have delivered the same messages.

    Otherwise all nodes that sent a state message form a new view.

    Invariant: only the latest state message of each process in the group is stored.
    """

    def __init__(self, group: bytes, processes: tuple[CpgMember, ...]) -> None:
        """Start a round that waits for one state message from each of the manager `processes`, which must be sorted.

        `group` is a hash that identifies this set of processes.
        """
        self.group = group
        self._processes = processes
        self._states: dict[CpgMember, ViewAgreementState] = {}
        self._excluded: dict[CpgMember, None] = {}

    def on_state(self, process: CpgMember, state: ViewAgreementState) -> None:
        if process in self._processes:
            self._states[process] = state
            self.exclude_processes((NodeId(node), pid) for node, pid in state.excluded)

    def exclude_processes(self, processes: Iterable[CpgMember]) -> None:
        """Stop waiting for a state message from these manager processes, and agree on the next view without them."""
        for process in processes:
            if process in self._processes:
                self._excluded[process] = None

    @property
    def excluded_processes(self) -> tuple[CpgMember, ...]:
        """Return the sorted manager processes that this round no longer waits for and leaves out of its result."""
        return tuple(process for process in self._processes if process in self._excluded)

    @property
    def awaited_processes(self) -> tuple[CpgMember, ...]:
        """Return the sorted processes that have not yet sent their state message in this round and are not excluded."""
        return tuple(p for p in self._processes if p not in self._excluded and p not in self._states)

    @property
    def has_all_state_messages(self) -> bool:
        """Return True if the round has a state message from every manager process that it still waits for."""
        return not self.awaited_processes and any(p not in self._excluded for p in self._processes)

    def result(self, ring: Iterable[NodeId]) -> MembershipRoundResult:
        """Compute the next view from the collected state messages. `ring` lists the nodes of the Totem ring."""
        states = {process: state for process, state in sorted(self._states.items()) if process not in self._excluded}
        nodes = {process[0]: state for process, state in states.items()}
        common = self._member_state_if_view_can_be_kept(nodes, dict.fromkeys(ring))
        ways = tuple((node, state.view, state.history_digest) for node, state in nodes.items())
        highest, lowest = max((state.highest, -node) for node, state in nodes.items())
        coordinator = NodeId(-lowest)
        if common is None:
            return MembershipRoundResult(None, tuple(nodes), (), (), 0, highest, coordinator, tuple(states), ways)
        away = tuple(NodeId(node) for node in common.away if node not in nodes)
        absent = tuple(NodeId(node) for node in common.absent)
        members = tuple(NodeId(node) for node in common.members)
        return MembershipRoundResult(common.view, members, away, absent, common.count, highest, coordinator, tuple(states), ways)

    @staticmethod
    def _member_state_if_view_can_be_kept(
        state_by_node: dict[NodeId, ViewAgreementState], ring: dict[NodeId, None]
    ) -> ViewAgreementState | None:
        """Return a current member's state message if the existing view can be kept, or None if a new view is needed.

        This is decided whenever a process joins or leaves the CPG group.
        """
        inside = [state for state in state_by_node.values() if state.view != NO_VIEW]
        if not inside or any(
            (s.view, s.history_digest, s.count) != (inside[0].view, inside[0].history_digest, inside[0].count) for s in inside
        ):
            return None
        one = inside[0]
        if any(node not in one.members for node in state_by_node):
            return None  # A node outside the view has joined.
        outside = [node for node in one.members if node not in state_by_node]
        if any(node not in one.away or NodeId(node) not in ring for node in outside):
            return None  # A member has been lost.
        if any(state.view == NO_VIEW and node not in one.away for node, state in state_by_node.items()):
            return None  # A member's manager restarted before anyone noticed its exit.
        return one

    def check(self) -> None:
        assert all(process in self._processes for process in (*self._states, *self._excluded))


class ViewMembers:
    """Tracks, for each member of a view, which messages it has acknowledged and whether its manager process is alive.

    A member is "away" if its manager has exited while its host stayed up.

    Invariants: only members of the view are tracked. A member that is away is not listed in `members_with_manager`.
    """

    def __init__(self, local: NodeId, members: Sequence[NodeId], votes: Mapping[NodeId, int]) -> None:
        """Start tracking the `members` of a view. Their node ids must be sorted."""
        self._local = local
        self.members = tuple(members)
        self._votes = {node: votes.get(node, 1) for node in members}
        self._rank = self.members.index(local) if local in self.members else 0
        self._acked: dict[NodeId, int] = dict.fromkeys(members, 0)
        self._heard_us: dict[NodeId, int] = {}
        self._sent_us: dict[NodeId, int] = {}
        self._acknowledged_us: dict[NodeId, int] = {}
        self._asked_us: dict[NodeId, int] = {}
        self._away: dict[NodeId, int] = {}
        self._gone: dict[NodeId, None] = {}
        self.absent: dict[NodeId, int] = {}
        self.excluded: tuple[CpgMember, ...] = ()

    def start_silence_timers(self, now_us: int) -> None:
        """At the beginning of the view, start measuring for how long each member with a running manager has been silent."""
        self._heard_us = dict.fromkeys(self.members_with_manager, now_us)

    def on_local_stall(self, now_us: int, late_us: int) -> None:
        """Extend all timeouts after this process was stalled for `late_us`, so that no peer is blamed for the pause."""
        self._heard_us = dict.fromkeys(self._heard_us, now_us)
        self._away = {node: until_us + late_us for node, until_us in self._away.items()}

    def on_ring_stall(self, now_us: int, stalled_us: int) -> None:
        """Extend every peer's silence timeout by `stalled_us`, because Corosync's ring delivered nothing for that long."""
        self._heard_us = {node: min(now_us, heard_us + stalled_us) for node, heard_us in self._heard_us.items()}

    def mark_manager_exited(self, node: NodeId, until_us: int, process_count: int) -> None:
        """Record that the manager process of `node` has exited while its host stayed up.

        If that manager is not back by `until_us`, the other members announce it as absent and stop waiting for it.
        The members take turns to announce that, MANAGER_ABSENT_NOTICE_STAGGER_US apart, so this node may wait up
        to `process_count` turns longer.

        Do nothing if the host has left the ring since this view began, because its next manager will not belong to this view.
        """
        if node in self._acked and node not in self._gone:
            self._away[node] = until_us + min(self._rank, process_count) * MANAGER_ABSENT_NOTICE_STAGGER_US
            for book in (self._heard_us, self._sent_us, self._acknowledged_us):
                book.pop(node, None)

    def mark_lost(self, node: NodeId) -> None:
        """Record that a member has left for good, which forces a new view."""
        self._away.pop(node, None)
        self._gone[node] = None

    def mark_lost_if_host_left_ring(self, ring: Iterable[NodeId]) -> None:
        """Mark each member whose manager has exited as lost if its host is no longer in the Totem `ring`."""
        nodes = dict.fromkeys(ring)
        for node in [node for node in self._away if node not in nodes]:
            self.mark_lost(node)

    def mark_managers_returned(self, nodes: Iterable[NodeId], now_us: int) -> None:
        """Record that these nodes have a running manager again in this view."""
        for node in sorted(nodes):
            self._away.pop(node, None)
            self.absent.pop(node, None)
            if node in self._acked:
                self._heard_us[node] = now_us

    def mark_manager_absent(self, node: NodeId, count: int) -> bool:
        """Record that a member has announced the manager process of `node` as absent, so that nobody waits for it any more.

        `count` is the sequence number of that announcement. Return False if `node` was absent already or is not a member.
        """
        if node not in self._acked or node in self.absent:
            return False
        self.absent[node] = count
        return True

    @property
    def members_without_manager(self) -> tuple[NodeId, ...]:
        """Return the sorted members whose manager process has exited while their host stayed up."""
        return tuple(sorted(self._away))

    @property
    def members_with_manager(self) -> tuple[NodeId, ...]:
        """Return the sorted members whose manager process is running and is in the CPG group."""
        return tuple(node for node in self.members if node not in self._away and node not in self._gone)

    def manager_absence_deadlines(self) -> Iterator[int]:
        """Return, for each member whose manager has exited, the time at which that manager must be announced absent."""
        return (until_us for node, until_us in self._away.items() if node not in self.absent)

    def take_members_to_declare_absent(self, now_us: int, silence_us: int) -> list[NodeId]:
        """Return the members whose manager process this node must now announce as absent.

        A manager is overdue if it exited and has not come back in time, or if it has been silent for `silence_us`. The same
        member is returned again only after another `silence_us`.
        """
        found = [node for node, until_us in self._away.items() if node not in self.absent and now_us >= until_us]
        for node in found:
            self._away[node] = now_us + silence_us
        for node, heard_us in self._heard_us.items():
            quiet_us = now_us - max(heard_us, self._asked_us.get(node, 0))
            if node not in (*self.absent, self._local) and quiet_us >= silence_us + self._rank * MANAGER_ABSENT_NOTICE_STAGGER_US:
                self._asked_us[node] = now_us
                found.append(node)
        return sorted(found)

    def record_local_received_count(self, count: int) -> None:
        """Record that the local node has received the first `count` messages."""
        self._acked[self._local] = max(self._acked[self._local], count)

    def on_ack(self, node: NodeId, count: int) -> None:
        """Record that `node` has acknowledged the first `count` messages.

        If those messages include the announcement that the manager of `node` is absent, that manager evidently works again. It
        then counts as present. All members reach the same conclusion, because they receive messages in the same order.
        """
        if node not in self._acked:
            return
        self._acked[node] = max(self._acked[node], count)
        if node in self.absent and node not in self._away and count >= self.absent[node]:
            del self.absent[node]

    def message_count_acked_by_all(self) -> int | None:
        """Return how many messages every member has acknowledged, ignoring absent members. Return None if all are absent."""
        return min((count for node, count in self._acked.items() if node not in self.absent), default=None)

    def on_heartbeat(self, now_us: int, node: NodeId, sent_us: int, echo_us: int, count: int) -> None:
        """Record a heartbeat that `node` sent at `sent_us` on its own clock.

        `echo_us` is the send time of the latest heartbeat that `node` has received from this node, or 0. `count` is the number
        of messages that `node` has received.
        """
        if node not in self._acked or node in self._away:
            return
        self._heard_us[node] = now_us
        self._sent_us[node] = sent_us
        self._acknowledged_us[node] = max(self._acknowledged_us.get(node, 0), echo_us)
        self.on_ack(node, count)

    def peer_heartbeat_times_to_echo(self) -> list[tuple[NodeId, int]]:
        """Return (node, send time of its latest heartbeat) for each peer, to be echoed in our next heartbeat."""
        return [(node, sent_us) for node, sent_us in sorted(self._sent_us.items()) if node != self._local]

    def latest_echoed_heartbeat_us(self, votes_needed: int) -> int:
        """Return the send time of this node's latest heartbeat that enough members have acknowledged.

        This node's membership lease counts from that time (see corosync_engine.py). "Enough" means:

        - In a view of two, both members.
        - In a larger view, members that hold a majority of the view's votes, and at least `votes_needed` votes.
        - If too few members have a working manager for that, all members that do have one.

        In every case, Corosync must also have delivered the heartbeat back to this node.
        """
        if self._local in self.absent:
            # The other members have declared this node's manager process absent, and no longer wait for it.
            # Return 0, so that this node does not renew its membership lease.
            return 0
        able = [node for node in self.members_with_manager if node not in self.absent]
        own_us = self._acknowledged_us.get(self._local, 0)
        others = sorted(((self._acknowledged_us.get(node, 0), node) for node in able if node != self._local), reverse=True)
        if len(self.members) == 2:
            return min([own_us, *(at_us for at_us, _ in others)])

        total = sum(self._votes.values())
        enough = min(max(total // 2 + 1, votes_needed), sum(self._votes[node] for node in able))
        gathered, since_us = self._votes[self._local], own_us
        for at_us, node in others:
            if gathered >= enough:
                break
            gathered += self._votes[node]
            since_us = min(since_us, at_us)

        return since_us

    def check(self) -> None:
        for book in (self._heard_us, self._sent_us, self._acknowledged_us, self._away, self.absent):
            assert all(node in self._acked for node in book)
        assert not any(node in self._away for node in (*self.members_with_manager, *self._gone))


NO_QUORUM_TEXT = "Corosync lacks quorum"
NO_QUORUM_PROVIDER_TEXT = (
    "corosync.conf names no quorum provider, so votes are not counted: add provider: corosync_votequorum to quorum { }"
)
NO_QUORUM_LOG_DELAY_US = 3 * US_PER_S
"""Log missing quorum only after this long. Nodes that start one after another briefly lack quorum, which is harmless."""


def quorum_from_report(report: QuorumReported) -> Quorum:
    quorum = Quorum(report.quorate, report.votes, report.votes_needed, report.expected_votes, "", report.flags)
    if not report.has_provider:
        return replace(quorum, quorate=False, reason=NO_QUORUM_PROVIDER_TEXT)
    reason = "Corosync has quorum" if report.quorate else NO_QUORUM_TEXT
    if report.has_vote_counts:
        reason += f": {_votes_text(report)}"
    return replace(quorum, reason=reason)


def _votes_text(report: QuorumReported) -> str:
    return f"{report.votes} of {report.expected_votes} votes are here, {report.votes_needed} are needed"


def _why_no_quorum(report: QuorumReported) -> str:
    if not report.has_provider:
        return NO_QUORUM_PROVIDER_TEXT
    if report.has_vote_counts:
        return _votes_text(report)
    return NO_QUORUM_TEXT


class QuorumReportTracker:
    """Matches the quorum reports of Corosync's votequorum service to the current Totem ring.

    A report may arrive before or after the ring change that it describes. For example, a stalled manager may still be
    processing a ring in which it was alone when it reads that the next ring has quorum. That report must not be applied yet.

    Invariant: the effective report is for the current ring, or it reports a loss of quorum, which applies to any ring.
    """

    def __init__(self) -> None:
        self._ring: RingId = (0, 0)
        self._latest: QuorumReported | None = None
        self._effective: QuorumReported | None = None

    def on_ring_changed(self, ring: RingId) -> None:
        self._ring = ring
        self._effective = self._latest if self.is_complete else None

    def on_report(self, report: QuorumReported) -> bool:
        """Store a quorum report from Corosync's votequorum service, and return True if the report applies at once.

        A report that grants quorum to another Totem ring than the current one applies only once this node has seen that ring.
        """
        if report.has_vote_counts:
            self._latest = report
        if report.quorate and report.ring != self._ring:
            return False
        self._effective = report
        return True

    @property
    def is_complete(self) -> bool:
        """Return True if Corosync has reported the vote counts for the current Totem ring."""
        return self._latest is not None and self._latest.ring == self._ring

    @property
    def effective_report(self) -> QuorumReported:
        """Return the votequorum report that currently applies.

        Call this only after a report with vote counts has arrived for the current Totem ring (see `is_complete`).
        """
        assert self._effective is not None
        return self._effective

    def check(self) -> None:
        assert self._effective is None or not self._effective.quorate or self._effective.ring == self._ring


class NoQuorumWarningTimer:
    """Decides when to log the warning that this node has no quorum.

    The warning is logged once quorum has been missing for NO_QUORUM_LOG_DELAY_US, and again when no-quorum-policy changes.

    Invariant: `report` holds the warning while the current view lacks quorum, and is None otherwise.
    """

    def __init__(self, nodes: Iterable[NodeId], names: Mapping[NodeId, str]) -> None:
        """Create the warning for a cluster with the node ids `nodes`. `names` holds the nodes' display names."""
        self._nodes, self._names = sorted(nodes), names
        self.report: Report | None = None
        self.log_at_us: int | None = None
        self._ignores_quorum = False

    def set_no_quorum_policy(self, now_us: int, *, ignores_quorum: bool) -> None:
        if ignores_quorum != self._ignores_quorum and self.report is not None and self.log_at_us is None:
            self.log_at_us = now_us
        self._ignores_quorum = ignores_quorum

    def on_quorum(self, now_us: int, reported: QuorumReported, members: Sequence[NodeId]) -> None:
        """Prepare the no-quorum warning if Corosync reports that quorum is missing, and cancel the warning otherwise."""
        if quorum_from_report(reported).quorate:
            self.report = self.log_at_us = None
            return
        if self.report is None:
            self.log_at_us = now_us + NO_QUORUM_LOG_DELAY_US
        absent = " and ".join(node_name_or_id(node, self._names) for node in self._nodes if node not in members)
        remedy = "corosync-cfgtool -s shows whether the links are up"
        if absent:
            remedy += f"; if they are, start {absent}: crm cluster start there"
        self.report = warning("quorum.none", "this node has no quorum", _why_no_quorum(reported), remedy)

    def take_due_warning(self, now_us: int) -> Report | None:
        if self.report is None or self.log_at_us is None or now_us < self.log_at_us:
            return None
        self.log_at_us = None
        return downgrade_if_quorum_ignored(self.report, ignores_quorum=self._ignores_quorum)


BUSY_RING_LEASE_EXTENSION_US_MAX = 1_000 * US_PER_MS
"""How long this node's membership lease is extended while its messages stay undelivered although the Totem token circulates.

The lease may be extended only while Corosync forms a new ring. A short delay may mean that it does. After a longer delay, the
ring is merely busy.
"""


class LeaseExtensionDuringRingChange:
    """Keeps this node's membership lease, and so its failover IPs, from expiring while Corosync forms a new ring.

    When a host dies, the ring stalls on all members until Corosync has noticed the loss (`token`) and agreed on a new ring
    (`consensus`). That takes longer than a lease. Members cannot confirm each other meanwhile, so a healthy node would drop
    its addresses whenever another host dies.

    Extending the lease is safe, because the ring stalls on all members at once, and all measure the same timeouts from the
    last token. So while the local Corosync answers and has formed no new ring, no other host has a ring without this one, or
    has only just formed it. In that case the local Corosync forms its own ring too, and reports its quorum at once.

    A frozen host does not ask, and a frozen Corosync does not answer. If that lasts until the last confirmation expires, the
    argument fails, and only other members can confirm this node again.

    `limit_us` is the longest time for which a ring stalls before a new one forms. Invariant: only a confirmation that has not
    expired is extended.
    """

    def __init__(self, lease_us: int, limit_us: int) -> None:
        self._lease_us, self._limit_us = lease_us, limit_us
        self._seen: tuple[int, int] | None = None
        self._began_us = 0

    def reset(self) -> None:
        """Forget the last ring statistics. Call this when the ring delivers messages again, or when a new ring has formed."""
        self._seen = None

    def membership_confirmed_until_us(
        self, now_us: int, asked_us: int, ring_stats: tuple[int, int] | None, confirmed_us: int
    ) -> int:
        """Return the time until which this node may stay a member while Corosync forms a new ring, or 0 for no extension.

        `ring_stats` holds Corosync's counts of rings formed and tokens received, or None if Corosync did not answer.
        `asked_us` is when these counts were requested. `confirmed_us` is when this node's membership lease currently ends.
        """
        if ring_stats is None or now_us >= confirmed_us:
            return 0
        before, self._seen = self._seen, ring_stats
        if before is None:
            before, self._began_us = ring_stats, asked_us
        waited_us = asked_us - self._began_us
        is_same = ring_stats == before or (ring_stats[0] == before[0] and waited_us <= BUSY_RING_LEASE_EXTENSION_US_MAX)
        return asked_us + self._lease_us if is_same and waited_us <= self._limit_us else 0
