"""The outage of a Corosync or an etcd below the manager.

What a manager is told when its Corosync or etcd goes away, or forgets this node: first nothing, then that it is alone.

    JOINED   what the cluster layer says is passed on
    WAITING  it is away, but the others keep this node's place for a while: a daemon that is started again costs nothing. Its
             first view is often one of itself alone, without quorum: that is held back, too, until the place is gone
    ALONE    the others take over about now: the manager gets a view of this node alone, and stops what runs

Owns: these states. Does not own: the connection, nor how long the others wait (runtime/other_engines/corosync_connection.py,
runtime/other_engines/etcd_connection.py).

What a node's manager is told while its Corosync or etcd is away: it is alone, in a partition without quorum.

The others take over what ran here as soon as their cluster layer has given this node up. So it must stop before, by the rules
that hold in every partition without quorum: the manager plans and carries that out as usual, in an order of one member.

Owns: that view and its order. Does not own: when it begins and ends, what is stopped (scheduler/).

When each node gave its last sign of life, and when it was lost, where Corosync or etcd is the cluster layer.

From this the record of what happened knows when an outage began. Owns: these instants, of this host's clock.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from enum import Enum, auto

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, NodeId
from standfast.engine.engine_contract import (
    Broadcast,
    ClientEvent,
    ClientRequest,
    Delivered,
    Leave,
    MembershipConfirmed,
    Quorum,
    QuorumChanged,
    Stable,
    View,
    ViewId,
    ViewInstalled,
)
from standfast.engine.engine_effects import Persist, Requested, ToClient
from standfast.engine.view_numbers import ViewNumbers

CONFIRM_US = 400 * US_PER_MS
"""The kernel's lease of an address is renewed so often while the place is kept."""

REACH_US = 1_500 * US_PER_MS
"""How far each of these confirmations reaches, at the most."""

AGAIN_US = 500 * US_PER_MS
"""Where the cluster layer is there again, its view is waited for in such steps: it numbers the next one, not we."""


@dataclass(frozen=True, slots=True)
class LayerSaid:
    """The cluster layer's event for the manager."""

    event: ClientEvent


@dataclass(frozen=True, slots=True)
class LayerLost:
    """The cluster layer is away, or has forgotten this node; the others keep its place until then (0: they have taken over), or
    longer where it is back in time: a Corosync that looks for members is heard by the others, and none of them leaves it out."""

    reason: str
    kept_until_us: int
    back_until_us: int = 0


@dataclass(frozen=True, slots=True)
class ToLayer:
    """Ask the cluster layer."""

    request: ClientRequest


@dataclass(frozen=True, slots=True)
class ViewLost:
    """Tell the manager that there is no view any more."""

    reason: str


OutageInput = LayerSaid | LayerLost | Requested | TimerFired
OutageEffect = ToClient | ToLayer | ViewLost | SetTimer | Persist


class Phase(Enum):
    """See the module."""

    JOINED = auto()
    WAITING = auto()
    ALONE = auto()


class LayerOutage:
    """See the module. Invariants (`check`): events are held back only while WAITING; there is a partition of this node alone
    exactly while ALONE."""

    def __init__(self, name: str, partition: Callable[[], LonePartition]) -> None:
        """`name` is what people call the cluster layer; `partition` makes one that knows the latest view number."""
        self._name, self._partition = name, partition
        self.phase = Phase.JOINED
        self._has_view = self._is_quorate = self._is_leaving = False
        self._reason = ""
        self._kept_until_us = self._back_until_us = 0
        self._held: list[ClientEvent] = []
        self._alone: LonePartition | None = None
        self._out: list[OutageEffect] = []

    def step(self, now_us: int, event: OutageInput, *, is_connected: bool) -> tuple[OutageEffect, ...]:
        """Take one event. `is_connected`: whether the cluster layer answers, with a view or not yet."""
        match event:
            case LayerSaid(said):
                self._said(now_us, said)
            case LayerLost():
                self._lost(now_us, event)
            case Requested(request):
                self._requested(request)
            case TimerFired() if self.phase is Phase.WAITING:
                self._wait(now_us, is_connected=is_connected)
            case TimerFired():
                pass
        out, self._out = tuple(self._out), []
        return out

    @property
    def is_alone(self) -> bool:
        """Whether the manager has a view of this node alone."""
        return self.phase is Phase.ALONE

    def check(self) -> None:
        """The invariants."""
        assert not self._held or self.phase is Phase.WAITING
        assert (self._alone is not None) == (self.phase is Phase.ALONE)
        if self._alone is not None:
            self._alone.check()

    # ---- what the cluster layer says ----------------------------------------------------------------------------------

    def _said(self, now_us: int, event: ClientEvent) -> None:
        if isinstance(event, ViewInstalled | QuorumChanged):
            self._has_view, self._is_quorate = True, event.quorum.quorate
        if self.phase is Phase.JOINED:
            self._out.append(ToClient(event))
            return
        if isinstance(event, ViewInstalled):
            self._held.clear()
        self._held.append(event)
        if self._is_quorate or now_us >= self._kept_until_us:
            self._join(f"{self._name} is back")

    def _join(self, reason: str) -> None:
        """From here on the cluster layer's word counts again."""
        self._out.append(ViewLost(reason))
        self._out.extend(ToClient(event) for event in self._held)
        self._held.clear()
        self.phase, self._alone = Phase.JOINED, None

    def _lost(self, now_us: int, lost: LayerLost) -> None:
        self._held.clear()
        if self.phase is not Phase.JOINED:
            return  # it came, and went again before it had a view for us
        self._reason = lost.reason
        if self._is_leaving or not self._has_view:
            self._out.append(ViewLost(lost.reason))
            return
        self.phase = Phase.WAITING
        self._kept_until_us = lost.kept_until_us if self._is_quorate else 0
        self._back_until_us = lost.back_until_us if self._is_quorate else 0
        self._is_quorate = False
        self._wait(now_us, is_connected=False)

    # ---- while it is away ---------------------------------------------------------------------------------------------

    def _wait(self, now_us: int, *, is_connected: bool) -> None:
        if is_connected and now_us < self._kept_until_us:
            self._kept_until_us = max(self._kept_until_us, self._back_until_us)
        if now_us < self._kept_until_us:
            self._out.append(ToClient(MembershipConfirmed(min(now_us + REACH_US, self._kept_until_us))))
            self._out.append(SetTimer(min(now_us + CONFIRM_US, self._kept_until_us)))
        elif self._held:
            self._join(self._reason)
        elif is_connected:
            self._out.append(SetTimer(now_us + AGAIN_US))
        else:
            self._out.append(ViewLost(self._reason))
            self.phase, self._alone = Phase.ALONE, self._partition()
            self._kept_until_us = self._back_until_us = 0
            why = f"{self._name} is away, and other nodes may take over: what runs here is stopped"
            self._out.extend(self._alone.begin(why))

    def _requested(self, request: ClientRequest) -> None:
        self._is_leaving = self._is_leaving or isinstance(request, Leave)
        if self.phase is Phase.JOINED or self._is_leaving:
            self._out.append(ToLayer(request))
        elif self._alone is not None:
            self._out.extend(self._alone.requested(request))


# ---- lone partition --------------------------------------------------------------------------------------------------


NO_CLUSTER_LAYER = "NoClusterLayer"
"""In Quorum.flags: nobody counts votes here, and others may act. So no-quorum-policy=ignore, which trusts that a lost node is
dead, starts nothing here, and keeps nothing."""


class LonePartition:
    """See the module. Invariant (`check`): no membership is ever confirmed, and the number of the view was never used."""

    def __init__(
        self,
        local: NodeId,
        votes: Mapping[NodeId, int],
        names: Mapping[NodeId, str],
        remembered: bytes | None,
        *,
        tells_along: bool,
    ) -> None:
        """`remembered` is what SEQ_FILE held; `tells_along`: the cluster layer's views name the members that came along. Raises
        Refused when the file is damaged."""
        self._local, self._votes, self._names = local, votes, names
        self._tells_along = tells_along
        self._out: list[Persist | ToClient] = []
        self._numbers = ViewNumbers(remembered, lambda name, data: self._out.append(Persist(name, data)))
        self._view: View | None = None
        self._count = 0

    def begin(self, reason: str) -> tuple[Persist | ToClient, ...]:
        """Install the view."""
        seq = self._numbers.seq + 1
        self._numbers.use(seq)
        along = (self._local,) if self._tells_along else None
        self._view = View(ViewId(seq, self._local), (self._local,), (self._local,), (), along)
        expected = sum(self._votes.values())
        quorum = Quorum(
            quorate=False,
            votes=self._votes.get(self._local, 1),
            votes_needed=expected // 2 + 1,
            expected_votes=expected,
            reason=reason,
            flags=(NO_CLUSTER_LAYER,),
        )
        self._client(ViewInstalled(self._view, quorum, tuple(self._names.items())))
        return self._take()

    def requested(self, request: ClientRequest) -> tuple[Persist | ToClient, ...]:
        """A message is delivered at once: there is nobody else."""
        if isinstance(request, Broadcast) and self._view is not None:
            self._count += 1
            self._client(Delivered(self._view.id, self._count, self._local, request.payload))
            self._client(Stable(self._view.id, self._count))
        return self._take()

    def check(self) -> None:
        """The invariant."""
        self._numbers.check()
        assert self._view is None or self._view.id.seq == self._numbers.seq

    def _client(self, event: ClientEvent) -> None:
        self._out.append(ToClient(event))

    def _take(self) -> tuple[Persist | ToClient, ...]:
        out, self._out = tuple(self._out), []
        return out


# ---- last signs ------------------------------------------------------------------------------------------------------


class LastSigns:
    """Invariant: whoever is lost was heard before."""

    __slots__ = ("_heard_us", "_lost_us")

    def __init__(self) -> None:
        self._heard_us: dict[NodeId, int] = {}
        self._lost_us: dict[NodeId, int] = {}

    def heard(self, node: NodeId, at_us: int) -> None:
        """It has said something."""
        self._heard_us[node] = at_us
        self._lost_us.pop(node, None)

    def lost(self, nodes: Iterable[NodeId], now_us: int) -> None:
        """There is a view without them."""
        for node in nodes:
            if node in self._heard_us:
                self._lost_us[node] = now_us

    def ages_ms(self, now_us: int) -> dict[NodeId, tuple[int, int]]:
        """Of each node that is lost: (how long ago it was heard, how long ago it was lost)."""
        return {
            node: ((now_us - self._heard_us[node]) // US_PER_MS, (now_us - lost_us) // US_PER_MS)
            for node, lost_us in self._lost_us.items()
        }
