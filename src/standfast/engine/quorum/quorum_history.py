"""Prevents two partitions from both having quorum when the quorum rules do not require a majority.

auto_tie_breaker, last_man_standing and allow_downscale let a part of the last quorate view continue with half of the
configured votes or less. Counting votes then no longer excludes a second quorate partition, because a node can move from that
view to nodes that were excluded earlier:

    {1 2 3 4}  ->  {1} {2 3 4}  ->  {1 4} {2 3}      node 1 holds the old tie-breaker, and node 2 the new one

So each node remembers its last quorate view. It objects to a new view if the rest of the remembered view may be quorate by
itself. It also objects if the new view has neither a quorum of the remembered view nor a majority of all votes.

Only the latest knowledge counts: an objection is stale if another member has been in a later quorate view. A view that this
node has agreed to join but not installed counts as remembered too, because the other members may have installed it.

The history is not stored. A restarted node therefore takes part in no tie, and relies on wait_for_all for the other rules.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.engine.quorum_settings import ViewAndLostNodeHistory

PROMISED_VIEWS_MAX = 16
"""The most proposed membership views that a node remembers having agreed to join since it last had quorum.

Beyond this limit, the oldest are forgotten.
"""


@dataclass(frozen=True, slots=True)
class PossiblyQuorateView:
    """An earlier membership view that had quorum, or may have had it.

    `expected_votes` lists every value of expected_votes that the view's members may be using. There can be several, because
    last_man_standing lowers the value after a delay. `tie_breaker` is None without auto_tie_breaker.
    """

    seq: int
    members: tuple[NodeId, ...]
    expected_votes: tuple[int, ...]
    tie_breaker: NodeId | None

    def allows_quorum_for(self, members: Collection[NodeId], votes: Mapping[NodeId, int]) -> bool:
        """Return True if a new view of `members` can have quorum after this earlier view without a risk of split brain.

        The nodes of this earlier view that are not among `members` must be unable to have quorum by themselves. `votes` maps
        every configured node to its votes.
        """
        staying = [node for node in self.members if node in members]
        rest = [node for node in self.members if node not in members]
        if self._may_be_quorate(rest, votes):
            return False
        is_majority = 2 * sum(votes.get(node, 0) for node in members) > sum(votes.values())
        return is_majority or self._may_be_quorate(staying, votes)

    def _may_be_quorate(self, subset: Collection[NodeId], votes: Mapping[NodeId, int]) -> bool:
        """Return True if `subset` of this view may be quorate by itself."""
        part_votes = sum(votes.get(node, 0) for node in subset)
        for expected_votes in self.expected_votes:
            needed = expected_votes // 2 + 1
            wins_tie = (
                self.tie_breaker in subset and part_votes >= expected_votes // 2 and len(self.members) - len(subset) < needed
            )
            if part_votes >= needed or wins_tie:
                return True
        return False


class QuorumHistory:
    """One node's memory of the membership views that may have had quorum.

    It holds the node's last quorate view, and its promised views: the proposed views that it has agreed to join since.

    Invariants: the promised views are later than the quorate one, and there are at most PROMISED_VIEWS_MAX of them.
    """

    def __init__(self) -> None:
        self._quorate: PossiblyQuorateView | None = None
        self._promised: dict[int, PossiblyQuorateView] = {}

    @property
    def last_quorate_view_seq(self) -> int:
        """Return the number of the last quorate view, or 0 if this node has had no quorum since its start."""
        return 0 if self._quorate is None else self._quorate.seq

    def on_quorate(self, view: PossiblyQuorateView) -> None:
        self._quorate = view
        self._promised = {seq: promised for seq, promised in self._promised.items() if seq > view.seq}

    def on_view_promised(self, view: PossiblyQuorateView) -> None:
        self._promised[view.seq] = view
        if len(self._promised) > PROMISED_VIEWS_MAX:
            del self._promised[min(self._promised)]

    def forget_promised_view(self, seq: int) -> None:
        """Forget that this node agreed to join the proposed view number `seq`, and that this view may have had quorum.

        This is safe only if no other member can consider that view quorate while this node does not.
        """
        self._promised.pop(seq, None)

    def latest_conflicting_view_seq(self, members: Collection[NodeId], votes: Mapping[NodeId, int]) -> int:
        """Return the number of the latest remembered view that forbids quorum for a new view of `members`, or 0 if none does.

        A view forbids quorum if, for example, its nodes outside `members` may still have quorum by themselves. Giving the new
        view quorum too would cause a split brain.
        """
        views = [view for view in (self._quorate, *self._promised.values()) if view is not None]
        return max((view.seq for view in views if not view.allows_quorum_for(members, votes)), default=0)

    def check(self) -> None:
        assert len(self._promised) <= PROMISED_VIEWS_MAX
        assert all(seq > self.last_quorate_view_seq for seq in self._promised)


def is_quorum_vetoed_by_history(handovers: Collection[ViewAndLostNodeHistory]) -> bool:
    """Return True if the new view must not have quorum, because another partition may still have it.

    `handovers` holds what each member remembers of earlier views. A member objects by naming an earlier view whose other nodes
    may still have quorum. The objection is outdated, and ignored, if any member has had quorum in a later view.
    """
    objection_seq = max((handover.objection_seq for handover in handovers), default=0)
    return objection_seq > 0 and all(handover.quorate_seq <= objection_seq for handover in handovers)


def has_member_without_history(handovers: Iterable[ViewAndLostNodeHistory]) -> bool:
    """Return True if some member of the new view has had no quorum since it started.

    Such a member may have forgotten which node is the current tie-breaker. `handovers` holds what each member
    remembers of earlier views.
    """
    return any(handover.quorate_seq == 0 for handover in handovers)
