"""Corosync's votequorum algorithm (exec/votequorum.c): decides from views and votes whether a partition is quorate. No I/O.

    total = votes of the members
    E     = highest expected votes that a member uses
    Q     = max((E + 2) / 2, (total + 2) / 2), and never less than before, except in the cases listed below
            two_node with at most two members: 1
    expected votes grow to `total` if that is larger; they never shrink automatically
    quorate = total >= Q
              or exactly half of the expected votes, the tie-breaker is a member, and the other half cannot reach Q
              but not while wait_for_all waits for total == expected

Q may decrease when the node joins a quorate partition with a lower Q, when an operator sets expected_votes or votes, when the
last_man_standing window ends, or when a node leaves cleanly with allow_downscale.

Unlike in Corosync, a view is not quorate while the nodes that it leaves out may be quorate too (quorum_history.py).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from copy import deepcopy
from dataclasses import replace
from enum import Enum, auto

from standfast.base.data_record import WitnessNote
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error, node_name_or_id, notice, warning
from standfast.engine.engine_contract import Quorum
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.engine.quorum.quorum_history import (
    PossiblyQuorateView,
    QuorumHistory,
    has_member_without_history,
    is_quorum_vetoed_by_history,
)
from standfast.engine.quorum_settings import (
    VOTES_MAX,
    AnnouncedQuorumState,
    QuorumSettings,
    StoredQuorum,
    ViewAndLostNodeHistory,
    resolve_quorum_rules,
)


class _NodeState(Enum):
    MEMBER = auto()
    LEAVING = auto()
    DEAD = auto()


class _DecidingQuorumRule(Enum):
    """The rule that determined the current quorum state."""

    MAJORITY = auto()
    WAIT_FOR_ALL = auto()
    AUTO_TIE_BREAKER = auto()
    OBJECTION = auto()


class _NodeVotes:
    """The votes and state of a current or former member. `announcement` holds the votes that it last announced."""

    def __init__(self, votes: int, expected_votes: int) -> None:
        self.votes = votes
        self.expected_votes = expected_votes
        self.state = _NodeState.MEMBER
        self.announcement: AnnouncedQuorumState | None = None

    def snapshot(self) -> tuple[int, int, _NodeState, AnnouncedQuorumState | None]:
        return self.votes, self.expected_votes, self.state, self.announcement


class VoteQuorum:
    """The quorum state as one node sees it.

    Invariants: the node is not quorate while it waits for all nodes. `votes_needed` is more than half of the members' votes,
    except with two_node. The local node is a member.
    """

    def __init__(
        self,
        settings: QuorumSettings,
        local: NodeId,
        votes_by_node: Mapping[NodeId, int],
        stored: StoredQuorum | None = None,
        names: Mapping[NodeId, str] | None = None,
    ) -> None:
        """Create the quorum state. Raise Refused for settings with which Corosync would not start.

        `votes_by_node` has the votes of every configured node, including the local one. `names` maps node ids to names.
        """
        assert local in votes_by_node
        self._names = names or {}
        self._rules, self.reports = resolve_quorum_rules(settings, votes_by_node)

        self.local = local
        self._configured = {node: votes_by_node[node] for node in sorted(votes_by_node)}

        tracked = stored.highest_expected_votes if stored and self._rules.tracks_expected_votes else 0
        expected_votes = max(self._rules.expected_votes, tracked)
        self._highest_expected = expected_votes
        self._barrier = expected_votes

        self._local_node = _NodeVotes(self._configured[local], expected_votes)
        self._nodes: dict[NodeId, _NodeVotes] = {local: self._local_node}
        self._members: tuple[NodeId, ...] = ()
        self._previous: tuple[NodeId, ...] = ()

        self._needed = 0
        self._quorate = False
        self._waiting = self._rules.wait_for_all
        self._rule = _DecidingQuorumRule.MAJORITY

        # The lowest node id of the last view that had a majority. By default, the half with that node wins a 50:50 split.
        # The value is None before the first such view, so that a newly started node wins no tie (auto_tie_breaker).
        self._lowest: NodeId | None = None
        self._highest: NodeId | None = None
        self._last_man_standing = self._rules.last_man_standing

        self.next_us: int | None = None
        """When `on_timer` must be called next, or None."""
        self._has_device_vote = False
        self._device_reason = ""
        self._device_note: WitnessNote | None = None

        self._history = QuorumHistory()
        self._view_seq = 0
        self._is_objected = False
        self._may_win_tie = True

        self._recalculate()

    # ---- queries --------------------------------------------------------------------------------------------------

    @property
    def current_quorum(self) -> Quorum:
        """Return the current quorum. Before the first view, only the local node's votes count."""
        votes, _ = self._total_votes_and_member_count()
        reason = self._device_reason + self._explain_quorum(votes)
        expected, flags = self._local_node.expected_votes, self._quorumtool_flags()
        return Quorum(
            self._quorate, votes, self._needed, expected, reason, flags, keeps_note=self.device_keeps_note, note=self._device_note
        )

    def _explain_quorum(self, votes: int) -> str:
        """Return a sentence for the operator that explains why this partition is or is not quorate."""
        absent = [
            node_name_or_id(node, self._names) for node in self._configured if node not in self._members and node != self.local
        ]
        here = f"{votes} of {self._local_node.expected_votes} votes"
        needed = self._needed
        if self._rule is _DecidingQuorumRule.WAIT_FOR_ALL:
            missing = f"; not here: {', '.join(absent)}" if absent else ""
            return f"{here}: waiting for all nodes since the start or the loss of quorum (wait_for_all){missing}"
        counted = f"{here}, {needed} needed"
        if self._rule is _DecidingQuorumRule.OBJECTION:
            return f"{counted}: not quorate, because {', '.join(absent)} may have kept the quorum with fewer votes"
        if self._rule is _DecidingQuorumRule.AUTO_TIE_BREAKER:
            return f"{counted}: exactly half, and the tie-breaker's half is here (auto_tie_breaker)"
        if self._quorate:
            by = " (two_node: either of two nodes may run alone)" if self._rules.two_node and needed == 1 else ""
            soon = "; last_man_standing is about to lower the quorum" if self.next_us is not None and needed > 1 else ""
            return f"{counted}: quorate{by}{soon}"
        if not absent:
            return f"{counted}: not quorate, although every node of the nodelist is here"
        if len(absent) == 1:
            return f"{counted}: quorate only with {absent[0]}"
        return f"{counted}: quorate only with {needed - votes} more from {', '.join(absent)}"

    @property
    def no_quorum_report(self) -> Report | None:
        """Return a warning that explains the missing quorum, or None if the node is quorate or has no view yet."""
        if self._quorate or not self._members:
            return None
        absent = tuple(node_name_or_id(node, self._names) for node in self._configured if node not in self._members)
        return no_quorum_warning(
            self.current_quorum.reason,
            absent,
            self._total_votes_and_member_count()[0],
            waits_for_all=self._rule is _DecidingQuorumRule.WAIT_FOR_ALL,
        )

    def votes_to_announce(self) -> AnnouncedQuorumState:
        """Return the votes that this node announces to the other members when a view forms."""
        return AnnouncedQuorumState(self._local_node.votes, self._local_node.expected_votes, self._quorate, self._waiting)

    def on_view_promised(
        self, seq: int, members: tuple[NodeId, ...], restarted: Collection[NodeId] = ()
    ) -> ViewAndLostNodeHistory:
        """Record that this node has agreed to join a proposed membership view, and return this node's quorum history.

        The other members need that history to tell whether nodes outside the new view may still have quorum. `seq` is the
        number of the proposed view. `restarted` lists the members that have restarted since this node's current view began.
        """
        if self._quorate and self._view_seq:
            self._history.on_quorate(self._view_record_for_history(self._view_seq, self._members))
        rules = self._rules
        if rules.tie_breaker is None and not rules.last_man_standing and not rules.allow_downscale:
            # With plain majority rules, two partitions can never both have quorum, so earlier views need not be compared.
            return ViewAndLostNodeHistory(self._history.last_quorate_view_seq)
        votes = {**self._configured, **{node: entry.votes for node, entry in self._nodes.items()}}
        if sum(votes.get(node, 0) for node in members) >= self._fewest_votes_for_quorum():
            self._history.on_view_promised(self._view_record_for_history(seq, members))
        if rules.wait_for_all and len(members) < len(self._configured):
            # A restarted member has forgotten in which views it had quorum, so treat it as absent when comparing views.
            # Otherwise a restarted member could bypass wait_for_all by joining a node that has quorum.
            members = tuple(node for node in members if node not in restarted)
        return ViewAndLostNodeHistory(
            self._history.last_quorate_view_seq, self._history.latest_conflicting_view_seq(members, votes)
        )

    def _fewest_votes_for_quorum(self) -> int:
        """Return the fewest votes with which this node would consider a view quorate."""
        if self._rules.tie_breaker is None:
            return self._needed
        return min(self._needed, self._local_node.expected_votes // 2)

    def _view_record_for_history(self, seq: int, members: tuple[NodeId, ...]) -> PossiblyQuorateView:
        expected_votes: tuple[int, ...] = (self._local_node.expected_votes,)
        if self._last_man_standing:
            expected_votes += (len(members),)
        tie_breaker = None
        if self._rules.tie_breaker == "lowest":
            tie_breaker = min(members)
        elif self._rules.tie_breaker == "highest":
            tie_breaker = max(members)
        elif self._rules.tie_breaker is not None:
            tie_breaker = next((node for node in self._rules.tie_breaker if node in members), None)
        return PossiblyQuorateView(seq, members, expected_votes, tie_breaker)

    def persistent_state(self) -> StoredQuorum:
        """Return the state that the engine persists across restarts."""
        return StoredQuorum(self._highest_expected)

    def _quorumtool_flags(self) -> tuple[str, ...]:
        """Return the active flags, in the spelling and order of `corosync-quorumtool -s`."""
        named = (
            ("2Node", self._rules.two_node),
            ("Quorate", self._quorate),
            ("WaitForAll", self._rules.wait_for_all),
            ("LastManStanding", self._last_man_standing),
            ("AutoTieBreaker", self._rules.tie_breaker is not None),
            ("AllowDownscale", self._rules.allow_downscale),
            ("Qdevice", self._rules.device_votes > 0),
        )
        return tuple(name for name, is_set in named if is_set)

    @property
    def is_waiting_for_all(self) -> bool:
        """Return True if wait_for_all is still waiting for the other nodes."""
        return self._waiting

    @property
    def has_lowered_expected_votes(self) -> bool:
        """Return True if an operator has lowered the expected votes so far that quorum no longer depends on the absent nodes."""
        total, _ = self._total_votes_and_member_count()
        return self._barrier <= total < self._rules.expected_votes

    @property
    def has_member_with_shorter_nodelist(self) -> bool:
        """Return True if this node lacks quorum, beside a member whose nodelist has fewer votes than this node's."""
        return not self._quorate and any(
            votes < self._rules.expected_votes for votes in self._expected_by_members_without_quorum()
        )

    def _expected_by_members_without_quorum(self) -> list[int]:
        """Return the expected votes of each member, if none has brought quorum into this view. Otherwise all share one value."""
        announced = [entry.announcement for entry in self._member_nodes() if entry.announcement is not None]
        return [] if any(each.is_quorate for each in announced) else [each.expected_votes for each in announced]

    @property
    def nodes(self) -> tuple[NodeId, ...]:
        """Return the ids of the configured nodes."""
        return tuple(self._configured)

    @property
    def member_votes(self) -> dict[NodeId, int]:
        """Return each member's current votes, which an operator or a reload may have changed since the view began."""
        return {node: entry.votes for node, entry in self._nodes.items() if entry.state is _NodeState.MEMBER}

    @property
    def is_two_node(self) -> bool:
        """Return True if the option two_node is in effect, with which one of the two nodes has quorum on its own."""
        return self._rules.two_node

    @property
    def tracks_expected_votes(self) -> bool:
        """Return True if the highest number of expected votes, even a configured one, outlasts a restart (votequorum(5))."""
        return self._rules.tracks_expected_votes

    @property
    def has_quorum_device(self) -> bool:
        return self._rules.device_votes > 0

    @property
    def device_keeps_note(self) -> bool:
        return self._rules.device_keeps_note

    def set_device_vote(self, *, votes: bool, reason: str, note: WitnessNote | None = None) -> Quorum:
        """Record whether the quorum device votes for this partition, and return the new quorum. `reason` is shown to users."""
        self._device_reason = f"{reason}; " if reason else ""
        self._has_device_vote, self._device_note = votes, note if votes else None
        self._recalculate()
        return self.current_quorum

    def skip_wait_for_all_after_crash(self, now_us: int, former: ConfirmedMembership) -> Quorum | None:
        """Stop waiting for all nodes (wait_for_all) if the engine has crashed and restarted before its membership expired.

        `former` is the last membership that the crashed engine confirmed. If `former` had quorum and has not expired, the
        other nodes cannot have continued without this node. The wait is then unnecessary.

        Return the new quorum, or None if the wait was not skipped or no view is installed yet.
        """
        if not (self._waiting and former.is_quorate and former.until_us > now_us) or self._rules.device_votes:
            return None
        self._waiting = False
        self._recalculate()
        if self._members:
            return self.current_quorum
        return None

    # ---- views ----------------------------------------------------------------------------------------------------

    def on_view(
        self, now_us: int, members: tuple[NodeId, ...], peer_states: Mapping[NodeId, AnnouncedQuorumState], seq: int = 0
    ) -> Quorum:
        """Count the votes of a newly installed membership view, and return the quorum.

        `seq` is the view's number. `peer_states` holds the votes that each node has announced for this view. A member
        that has announced nothing counts with its configured votes. A node that announced `is_leaving` and is not in
        `members` has left cleanly.
        """
        assert self.local in members
        told = {self.local: self.votes_to_announce(), **peer_states}
        handovers = [told[node].handover for node in members if node in told]
        known = [handover for handover in handovers if handover is not None]
        self._is_objected = is_quorum_vetoed_by_history(known)
        self._may_win_tie = not has_member_without_history(known)
        # This view is denied quorum, because another partition may still have quorum with fewer expected votes.
        # Nodes copy the expected votes of any member that reports quorum, so clear those reports to prevent the copying.
        if self._is_objected:
            told = {node: replace(votes, is_quorate=False) for node, votes in told.items()}
        self._view_seq = seq
        if self._is_objected or not any(handover.quorate_seq for handover in known):
            # Before a view is installed, each member records it as possibly quorate, which can deny quorum to later views.
            # Delete that record if all members know that this view is denied quorum, or if no member has ever had quorum.
            # Otherwise keep the record, because a member with different expected votes may consider the view quorate.
            self._history.forget_promised_view(seq)
        left = [node for node in self._members if node not in members]
        for node in left:
            self._nodes[node].state = _NodeState.DEAD
        self._maybe_start_last_man_standing(now_us, members, someone_left=bool(left))
        self._previous = self._members
        self._members = tuple(sorted(members))
        for node in self._members:
            self._apply_announced_votes(
                node, told.get(node) or AnnouncedQuorumState(self._configured.get(node, 1), self._local_node.expected_votes)
            )
        for node in sorted(told):
            # With allow_downscale, a node that leaves cleanly lowers the expected votes.
            # Count the leaving nodes last, because the votes that the other members announced earlier would undo the lowering.
            if self._rules.allow_downscale and node not in members and told[node].is_leaving:
                self._apply_announced_votes(node, told[node])
        self._recalculate()
        return self.current_quorum

    def _maybe_start_last_man_standing(self, now_us: int, members: tuple[NodeId, ...], *, someone_left: bool) -> None:
        """Start the last_man_standing timer if needed. When it expires, the expected votes drop to the number of members.

        As in Corosync's votequorum_sync_init, the timer starts in two cases:

        - A node has left, and enough `members` remain for quorum.
        - auto_tie_breaker is set, the node with the lowest id is a member, and there are no more members than quorum needs.
        """
        if not self._last_man_standing:
            return
        holds = len(members) >= self._needed and someone_left
        ties = len(members) <= self._needed and self._rules.tie_breaker is not None and self._is_member(self._lowest)
        if holds or ties:
            self.next_us = now_us + self._rules.last_man_standing_window_ms * US_PER_MS

    def _apply_announced_votes(self, node: NodeId, announcement: AnnouncedQuorumState) -> None:
        """Update the vote counts from the votes and flags that `node` has announced.

        This corresponds to message_handler_req_exec_votequorum_nodeinfo in Corosync.
        """
        entry = self._nodes.get(node)
        before = None if entry is None else entry.snapshot()
        if entry is None:
            entry = self._nodes[node] = _NodeVotes(0, 0)
        entry.announcement = announcement
        entry.votes = announcement.votes
        leaves = announcement.is_leaving and self._rules.allow_downscale
        entry.state = _NodeState.LEAVING if leaves else _NodeState.MEMBER
        joins_quorate = announcement.is_quorate and not self._quorate
        if joins_quorate:
            self._local_node.expected_votes = announcement.expected_votes
        believed = announcement.is_quorate or self._rules.tracks_expected_votes
        entry.expected_votes = announcement.expected_votes if believed else self._local_node.expected_votes
        if self._last_man_standing and announcement.votes > 1:
            self._last_man_standing = False  # last_man_standing counts nodes, so it would be wrong with unequal votes.
            self.next_us = None

        if node == self.local or before != entry.snapshot():
            self._recalculate(may_decrease=leaves or joins_quorate, by_members=leaves)
        if self._rules.wait_for_all and announcement.is_quorate and not announcement.is_waiting:
            self._waiting = False

    # ---- time and operators ---------------------------------------------------------------------------------------

    def on_timer(self, now_us: int) -> Quorum | None:
        """Recalculate and return the quorum if the last_man_standing window has ended. Otherwise return None."""
        if self.next_us is None or now_us < self.next_us:
            return None
        self.next_us = None
        if self._quorate:
            self._recalculate(may_decrease=True, by_members=True)
        return self.current_quorum

    def validate_command(self, verb: str, node: NodeId, value: int) -> Report | None:
        """Return the error with which `apply_operator_command` would reject this command, or None if the command is valid.

        Call this before sending the command to the other members.
        """
        if verb == "cancel_wait_for_all":
            return None
        if verb == "expected_votes":
            return self._validate_expected_votes(value)
        if verb == "votes":
            return self._validate_votes(node, value)
        return error("quorum.unknown-order", f"{verb!r} is not an order that quorum knows")

    def apply_operator_command(self, verb: str, node: NodeId, value: int) -> Quorum:
        """Apply an operator's command: expected_votes, votes (of `node`) or cancel_wait_for_all.

        All members apply commands in the same total order. A command that `validate_command` rejects changes nothing.
        """
        if self.validate_command(verb, node, value) is not None:
            return self.current_quorum
        if verb == "expected_votes":
            self._is_objected = False
            for member in self._member_nodes():
                member.expected_votes = value
            self._barrier = value
            if self._rules.tracks_expected_votes:
                self._local_node.expected_votes = max(self._local_node.expected_votes, self._highest_expected)
            self._recalculate(may_decrease=True)
        elif verb == "votes":
            # As in Corosync, last_man_standing stays on until the next view, even if the node gets several votes.
            # The window may already have ended on another member, and the quorum history must allow for its lower quorum.
            self._nodes[node].votes = value
            self._recalculate(may_decrease=True)
        else:
            self._waiting = False
            self._recalculate()
        return self.current_quorum

    def _validate_expected_votes(self, value: int) -> Report | None:
        total, _ = self._total_votes_and_member_count()
        if not total <= value <= VOTES_MAX:
            return error("quorum.expected-votes", f"expected votes {value} are less than the {total} votes that are here")
        if self._quorate and self._votes_needed(value, may_decrease=True, is_downscale=False) > total:
            what = f"expected votes {value} would cost this partition its quorum: it has {total} votes"
            return error("quorum.expected-votes", what, remedy=f"set at most {max(total, 2 * total - 1)}")
        return None

    def _validate_votes(self, node: NodeId, value: int) -> Report | None:
        entry = self._nodes.get(node)
        if entry is None:
            return error("quorum.unknown-node", f"node {node} has not been seen by this node")
        if not 0 <= value <= VOTES_MAX:
            return error("quorum.votes", f"{value} votes are not 0 .. {VOTES_MAX}")
        saved = entry.votes
        entry.votes = value
        total, _ = self._total_votes_and_member_count()
        needed = self._votes_needed(0, may_decrease=True, is_downscale=False)
        entry.votes = saved
        if total // 2 <= needed <= total:
            return None
        return error("quorum.votes", f"with {value} votes for node {node} there would be {total} votes here, {needed} needed")

    def validate_nodelist(self, settings: QuorumSettings, votes_by_node: Mapping[NodeId, int]) -> Report | None:
        """Return an error if the new nodelist and settings are invalid or would cost this partition its quorum."""
        try:
            after = deepcopy(self).apply_nodelist(settings, votes_by_node)
        except Refused as refused:
            return refused.reports[0]
        if after.quorate or not self._quorate:
            return None
        if after.expected_votes in self._expected_by_members_without_quorum():
            return None  # A member has booted with this nodelist, and has no quorum until the others admit the new node.
        what = f"this partition would lose its quorum: it has {after.votes} votes, and {after.votes_needed} would be needed"
        is_pair = len(votes_by_node) == 2
        offline = [self._names.get(node) or str(node) for node in self._configured if not self._is_member(node)]
        remedy = f"start the offline nodes first, or remove them: crm cluster remove {' '.join(map(quoted, offline))}"
        if not offline:
            remedy = "add one node at a time, and start each before you add the next"
        if is_pair:
            remedy = "set quorum.two_node: 1"
        return error("quorum.list", what, remedy=remedy)

    def apply_nodelist(
        self, settings: QuorumSettings, votes_by_node: Mapping[NodeId, int], names: Mapping[NodeId, str] | None = None
    ) -> Quorum:
        """Apply a new nodelist and new quorum settings, and return the quorum.

        Every member calls this at the same position in the message order. The nodelist must contain all current members.

        The expected votes are reset to the configured value, unless an operator has lowered them to the votes that are
        present. A partition that has quorum keeps it without waiting for all nodes again (wait_for_all).
        """
        reduced = self._barrier if self.has_lowered_expected_votes else None
        self._rules, self.reports = resolve_quorum_rules(settings, votes_by_node)
        expected_votes = min(reduced or VOTES_MAX, self._rules.expected_votes)
        self._names = names or {}
        configured = {node: votes_by_node[node] for node in sorted(votes_by_node)}
        self._nodes = {node: entry for node, entry in self._nodes.items() if node in configured}
        for node, entry in self._nodes.items():
            entry.expected_votes = expected_votes
            if configured[node] != self._configured.get(node):
                entry.votes = configured[node]

        self._configured = configured
        self._barrier = self._highest_expected = expected_votes
        self._waiting = self._rules.wait_for_all and not self._quorate
        # The record of earlier quorate views can deny quorum to a new view, but its vote counts follow the old settings.
        # Clear that record if this partition has quorum.
        self._history = QuorumHistory() if self._quorate else self._history
        # Votes that an operator has raised at run time survive a reload, and last_man_standing is wrong with unequal votes.
        has_several_votes = any(member.votes > 1 for member in self._member_nodes())
        self._last_man_standing = self._rules.last_man_standing and not has_several_votes
        self.next_us = None
        self._recalculate(may_decrease=True)
        return self.current_quorum

    # ---- arithmetic -----------------------------------------------------------------------------------------------

    def _is_member(self, node: NodeId | None) -> bool:
        return node is not None and node in self._nodes and self._nodes[node].state is _NodeState.MEMBER

    def _member_nodes(self) -> list[_NodeVotes]:
        return [entry for entry in self._nodes.values() if entry.state is _NodeState.MEMBER]

    def _total_votes_and_member_count(self) -> tuple[int, int]:
        """Return the total votes, including the device's, and the number of members."""
        members = self._member_nodes()
        device_votes = self._rules.device_votes if self._has_device_vote else 0
        return sum(entry.votes for entry in members) + device_votes, len(members)

    def _recalculate(self, *, may_decrease: bool = False, by_members: bool = False) -> None:
        """Recompute the votes needed for quorum, and whether this partition has them (Corosync: recalculate_quorum).

        With `by_members`, the expected votes are set to the number of members.
        """
        total, count = self._total_votes_and_member_count()
        self._local_node.expected_votes = max(self._local_node.expected_votes, total)
        self._needed = self._votes_needed(count if by_members else 0, may_decrease=may_decrease)
        if by_members:
            # With allow_downscale, keep the expected votes at or above the configured value.
            # Corosync lets them fall further, and uses the configured value only to compute the votes needed for quorum.
            expected_votes = max(self._barrier, count) if self._rules.allow_downscale else count
            for member in self._member_nodes():
                member.expected_votes = expected_votes
        self._highest_expected = max(self._highest_expected, self._local_node.expected_votes)
        self._decide_quorate(total)

    def _votes_needed(self, expected_votes: int, *, may_decrease: bool, is_downscale: bool = True) -> int:
        """Return the votes needed for quorum (Corosync: calculate_quorum).

        If `expected_votes` is 0, use the highest value among the members.
        """
        if expected_votes and may_decrease and is_downscale and self._rules.allow_downscale:
            expected_votes = max(self._barrier, expected_votes)
        members = self._member_nodes()
        expected_votes = expected_votes or max(entry.expected_votes for entry in members)
        total = sum(entry.votes for entry in members)
        if self._rules.two_node and len(members) <= 2:
            return 1
        needed = max((expected_votes + 2) // 2, (total + 2) // 2)
        if may_decrease:
            return needed
        return max(self._needed, needed)

    def _decide_quorate(self, total: int) -> None:
        """Decide whether `total` votes make this partition quorate (Corosync: are_we_quorate)."""
        if self._rules.wait_for_all and self._waiting:
            is_whole = total == self._local_node.expected_votes
            # wait_for_all normally waits for all votes, but a quorum device is asked to vote only when a node is lost.
            # With a quorum device, wait for all nodes instead of all votes.
            if self._rules.device_votes:
                is_whole = all(self._is_member(node) for node in self._configured)
            if not is_whole:
                assert not self._quorate
                self._rule = _DecidingQuorumRule.WAIT_FOR_ALL
                return
            self._waiting = False

        self._rule = _DecidingQuorumRule.MAJORITY
        quorate = total >= self._needed
        if self._is_objected:
            if quorate or self._wins_tie(total):
                self._rule = _DecidingQuorumRule.OBJECTION
            quorate = False
        elif quorate:
            members = [node for node, entry in self._nodes.items() if entry.state is _NodeState.MEMBER]
            self._lowest = min(members)
            self._highest = max(members)
        elif self._may_win_tie and self._wins_tie(total):
            quorate = True
            self._rule = _DecidingQuorumRule.AUTO_TIE_BREAKER

        self._quorate = quorate
        if self._rules.wait_for_all and not self._rules.device_votes:
            # With wait_for_all, a node that loses quorum must again wait for all nodes before it can regain quorum.
            # A quorum device makes that wait unnecessary, because the device votes for only one node at a time.
            self._waiting = not quorate

    def _wins_tie(self, total: int) -> bool:
        """Return True if this partition wins a 50:50 split under auto_tie_breaker.

        The partition must contain the tie-breaker node, and the nodes that have left must be too few for quorum.
        """
        if self._rules.tie_breaker is None or total != self._local_node.expected_votes // 2:
            return False
        if len(self._previous) - len(self._members) >= self._needed:
            return False
        if self._rules.tie_breaker == "lowest":
            return self._is_member(self._lowest)
        if self._rules.tie_breaker == "highest":
            return self._is_member(self._highest)
        for node in self._rules.tie_breaker:
            if node in self._members:
                return True
            if node in self._previous:
                return False  # The tie-breaker node was a member until now, so it may be alive in the other half.
        return False

    def check(self) -> None:
        self._history.check()
        assert self._is_member(self.local)
        assert not (self._quorate and self._waiting)
        total, count = self._total_votes_and_member_count()
        assert self._needed * 2 > total or (self._rules.two_node and count <= 2)
        assert self._local_node.expected_votes <= self._highest_expected


def with_leaving_flag(announcement: AnnouncedQuorumState) -> AnnouncedQuorumState:
    """Return a copy of the announcement that marks the node as leaving cleanly."""
    return replace(announcement, is_leaving=True)


def no_quorum_warning(reason: str, absent: tuple[str, ...], votes: int, *, waits_for_all: bool) -> Report:
    """Build the warning that this node has no quorum. The warning names the command that forces quorum, and its risk."""
    missing = " and ".join(absent)
    start = f"start {missing}: crm cluster start there" if absent else "corosync-quorumtool -s counts the votes"
    what = "this node has no quorum"
    if not absent:
        return warning("quorum.none", what, reason, start)
    override = "corosync-quorumtool -W" if waits_for_all else f"corosync-quorumtool -e {votes}"
    off, running = ("it is", f"{missing} is") if len(absent) == 1 else ("they are", "one of them is")
    danger = f"if {running} still running, both sides would serve the same addresses and change the same data"
    remedy = f"{start}. Only if you are sure that {off} off, and will not come back soon: {override} here; {danger}"
    return warning("quorum.none", what, reason, remedy)


def downgrade_if_quorum_ignored(report: Report, *, ignores_quorum: bool) -> Report:
    """Downgrade the no-quorum warning to a notice if no-quorum-policy is ignore.

    In a two-node cluster with that policy, running without quorum is the normal state after a takeover.
    """
    if ignores_quorum and report.code == "quorum.none":
        return notice("quorum.ignored", "services keep running without quorum, because no-quorum-policy is ignore", report.why)
    return report
