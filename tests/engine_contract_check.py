"""Check recorded events against the cluster layer's contract. The checks apply to every engine, live or simulated.

Owns: the rules of engine/engine_contract.py, as assertions on histories. Does not own: producing the histories.

A history has one `Life` for each time that a client attaches to its engine. A life lasts from the client's first view until it
loses the connection. All nodes share one clock, because they run on one host or in one simulation.
"""

from __future__ import annotations

from dataclasses import field, replace
from itertools import combinations

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, NodeId
from standfast.engine.engine_contract import (
    BroadcastDelivered,
    ClientAbsent,
    MembershipConfirmed,
    MessagesBecameStable,
    QuorumChanged,
    View,
    ViewId,
    ViewInstalled,
)
from standfast.lab.engine_clusters import LEASE_MS, EngineCluster, Life

PLACES = 1 << 62
"""A sentinel that is greater than any sequence number or timestamp."""


@dataclass(frozen=True, slots=True)
class EngineGuarantees:
    """The rows of the table in engine/engine_contract.py that the checks depend on."""

    stays_member_until_confirmed: bool
    is_stable_in_memory: bool
    transitional: bool
    tells_absence: bool


COROSYNC_GUARANTEES = EngineGuarantees(
    stays_member_until_confirmed=False, is_stable_in_memory=True, transitional=True, tells_absence=True
)
ETCD_GUARANTEES = EngineGuarantees(
    stays_member_until_confirmed=True, is_stable_in_memory=False, transitional=False, tells_absence=False
)
GUARANTEES_BY_ENGINE = {"embedded": COROSYNC_GUARANTEES, "corosync": COROSYNC_GUARANTEES, "etcd": ETCD_GUARANTEES}


class History:
    """The events that all clients have seen so far, with one `Life` for each attachment."""

    def __init__(self, promises: EngineGuarantees, lease_us: int, *, client_holds: bool = True) -> None:
        """`client_holds` is False if a separate engine process receives the messages before the client reads them."""
        self.promises = promises
        self._client_holds = client_holds
        self.lease_us = lease_us
        self.lives: list[Life] = []

    def begin(self, node: NodeId) -> Life:
        """Start recording a client that has just attached on `node`."""
        life = Life(node)
        self.lives.append(life)
        return life

    def check(self) -> None:
        """Check every rule of the contract. Raise AssertionError for the first rule that is broken."""
        self._same_id_same_members()
        self._ids_grow()
        for life in self.lives:
            _in_its_view(life)
            _once_and_in_order(life, self.lives)
        for one, other in combinations(self.lives, 2):
            _same_order(one, other)
            _moved_together(one, other)
        self._stable()
        self._one_quorate()
        self._views_say_what_they_can()

    def _same_id_same_members(self) -> None:
        members: dict[ViewId, tuple[NodeId, ...]] = {}
        for life in self.lives:
            for _, view in life.views():
                assert life.node in view.members, f"node {life.node} is told of {view.id} without it"
                assert list(view.members) == sorted(view.members)
                assert members.setdefault(view.id, view.members) == view.members, f"{view.id} has two lists of members"

    def _ids_grow(self) -> None:
        seen: dict[NodeId, ViewId] = {}
        for life in self.lives:
            for nth, (_, view) in enumerate(life.views()):
                before = seen.get(life.node)
                # A client that reattaches may find its previous view still installed.
                # Within one attachment, every view must be new.
                assert before is None or view.id.seq > before.seq or (nth == 0 and view.id == before), (
                    life.node,
                    before,
                    view.id,
                )
                seen[life.node] = view.id

    def _stable(self) -> None:
        if not self.promises.is_stable_in_memory or not self._client_holds:
            return
        held: list[tuple[int, int, Life, ViewId, int, bool]] = []
        for life in self.lives:
            for at_us, event in life.events:
                match event:
                    case BroadcastDelivered(view, seq, _, _) | ClientAbsent(view, seq, _):
                        held.append((at_us, 0, life, view, seq, False))
                    case MessagesBecameStable(view, seq):
                        held.append((at_us, 1, life, view, seq, True))

        excused = {(e.view, e.node) for life in self.lives for _, e in life.events if isinstance(e, ClientAbsent)}
        reached: dict[tuple[int, ViewId], int] = {}
        for _, _, life, view, seq, is_stable in sorted(held, key=lambda row: row[:2]):
            if not is_stable:
                reached[id(life), view] = seq
                continue
            for other in self.lives:
                if other.is_over or (view, other.node) in excused or all(v.id != view for _, v in other.views()):
                    continue
                places = other.places(view)
                if places and min(places) <= seq:  # A client that attached later never received this message.
                    assert reached.get((id(other), view), 0) >= seq, f"stable {seq} is not held by {other.node}"

    def _one_quorate(self) -> None:
        """Check that an excluded node's membership confirmation overlaps another view's quorum by at most one lease.

        If the confirmation is a lease from a store, no overlap is allowed.

        A client that was stalled may read of views that have already ended, and be told that they have quorum. It cannot
        act in such a view. To confirm its membership or issue a command, it must receive its own message back in that
        view. Anything that it sends now is ordered after the view's end. So only views in which the client received
        something back are counted.
        """
        beyond_us = 0 if self.promises.stays_member_until_confirmed else self.lease_us
        reigns = [reign for life in self.lives for reign in _reigns(life) if reign.is_live]
        if self.promises.stays_member_until_confirmed:
            # A view may be read after it has ended. A client acts in it only after a confirmation.
            reigns = [replace(r, begun_us=r.confirmations[0][0]) for r in reigns if r.confirmations]
        for life in self.lives:
            for mine in _reigns(life):
                for at_us, until_us in mine.confirmations:
                    for other in reigns:
                        if life.node not in other.view.members and mine.begun_us <= other.begun_us and at_us < other.ended_us:
                            what = f"{life.node} holds on in {mine.view.id}, and {other.view.id} is quorate"
                            assert min(until_us, life.left_us or until_us) <= other.begun_us + beyond_us, what

    def _views_say_what_they_can(self) -> None:
        for life in self.lives:
            for nth, (_, view) in enumerate(life.views()):
                assert (view.transitional is not None) == self.promises.transitional
                if nth:
                    assert life.node not in view.joined
                assert all(node in view.members for node in view.joined)


class RecordedCluster(EngineCluster):
    """A live cluster that records the events of all its clients."""

    def __init__(self, engine: str, count: int = 3, links: int = 1) -> None:
        self.history = History(GUARANTEES_BY_ENGINE[engine], LEASE_MS * US_PER_MS, client_holds=engine != "embedded")
        super().__init__(engine, count, links, self.history.begin)

    def check(self) -> None:
        """Check all recorded events against the contract."""
        self.history.check()


@dataclass(slots=True)
class _Reign:
    """A period in which a client was told that its view is quorate.

    `confirmations` holds the period's membership confirmations as (received at, valid until). `is_live` is True if the client
    received a confirmation, or one of its own messages, in that view.
    """

    view: View
    begun_us: int
    ended_us: int = PLACES
    confirmations: list[tuple[int, int]] = field(default_factory=list)
    is_live: bool = False


def _reigns(life: Life) -> list[_Reign]:
    found: list[_Reign] = []
    view: View | None = None
    for at_us, event in life.events:
        match event:
            case ViewInstalled(_, quorum) | QuorumChanged(quorum):
                view = event.view if isinstance(event, ViewInstalled) else view
                if found:
                    found[-1].ended_us = min(found[-1].ended_us, at_us)
                if quorum.quorate and view is not None:
                    found.append(_Reign(view, at_us))
            case MembershipConfirmed(until_us) if found and found[-1].ended_us == PLACES:
                found[-1].confirmations.append((at_us, until_us))
    live = _live_views(life)
    return [replace(reign, is_live=reign.view.id in live) for reign in found]


def _live_views(life: Life) -> set[ViewId]:
    """Return the views in which the client received a membership confirmation or one of its own messages."""
    found: set[ViewId] = set()
    view: ViewId | None = None
    for _, event in life.events:
        match event:
            case ViewInstalled():
                view = event.view.id
            case MembershipConfirmed() if view is not None:
                found.add(view)
            case BroadcastDelivered(of, _, sender) if sender == life.node:
                found.add(of)
    return found


def _in_its_view(life: Life) -> None:
    """Check that each message is delivered in the current view, with a higher sequence number than the previous one."""
    view: ViewId | None = None
    last = 0
    for _, event in life.events:
        match event:
            case ViewInstalled():
                view, last = event.view.id, 0
            case BroadcastDelivered(of, seq, _, _) | ClientAbsent(of, seq, _):
                assert of == view, f"{event} outside of its view"
                if seq:  # 0 tells a newly attached client about clients that were already absent.
                    assert seq > last, f"place {seq} after {last}"
                    last = seq
            case MessagesBecameStable(of, seq):
                assert of == view, f"{event} outside of its view"


def _once_and_in_order(life: Life, lives: list[Life]) -> None:
    """Check that each delivered message was really sent, is delivered only once, and keeps its sender's order."""
    payloads = life.delivered()
    assert len(set(payloads)) == len(payloads), "delivered twice"
    place = {payload: (id(sender), nth) for sender in lives for nth, payload in enumerate(sender.sent)}
    last: dict[int, int] = {}
    for payload in payloads:
        assert payload in place, f"nobody sent {payload[:40]!r}"
        sender, nth = place[payload]
        assert nth > last.get(sender, -1), f"{payload[:40]!r} overtook another one of its sender"
        last[sender] = nth


def _same_order(one: Life, other: Life) -> None:
    mine = {view.id for _, view in one.views()}
    for view in [view.id for _, view in other.views() if view.id in mine]:
        here, there = one.places(view), other.places(view)
        for seq in [seq for seq in here if seq in there]:
            assert here[seq] == there[seq], f"{view} place {seq}: {one.node} has {here[seq]}, {other.node} {there[seq]}"


def _moved_together(one: Life, other: Life) -> None:
    """Check that two clients that moved together from one view to the next delivered the same messages in the old view."""
    after = {before.id: next_ for (_, before), (_, next_) in zip(other.views(), other.views()[1:], strict=False)}
    for (_, before), (_, next_) in zip(one.views(), one.views()[1:], strict=False):
        theirs = after.get(before.id)
        if theirs is None or theirs.id != next_.id:
            continue
        if next_.transitional is not None and theirs.transitional is not None:
            together = other.node in next_.transitional
            assert together == (one.node in theirs.transitional), "one says that they came together, the other does not"
            if not together:
                continue
        here, there = one.places(before.id), other.places(before.id)
        first = max(_begins(one, before.id, here), _begins(other, before.id, there))
        assert {s for s in here if s >= first} == {s for s in there if s >= first}, f"{before.id}: not the same messages"


def _begins(life: Life, view: ViewId, places: dict[int, tuple[object, ...]]) -> int:
    """Return the first sequence number of `view` that this client must have seen. It may have attached in mid-view."""
    return min(places, default=PLACES) if life.views()[0][1].id == view else 1
