"""What the engines on Corosync and on etcd share: their frame, and what the manager is told when that layer goes away.

While its Corosync or etcd is away, or has forgotten this node, the manager is first told nothing, and then that it is alone:

    JOINED   what the cluster layer says is passed on
    WAITING  it is away, but the others keep this node's place for a while: a daemon that is started again costs nothing. Its
             first view is often one of itself alone, without quorum: that is held back, too, until the place is gone
    ALONE    the others take over about now: the manager gets a view of this node alone, and stops what runs

The others take over this node's services as soon as their cluster layer has given it up. So the services must stop before that,
by the rules of every partition without quorum: the manager plans the stop and carries it out as usual, in an order of one member.
How long the others wait is known to the connections (runtime/other_engines/).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from enum import Enum, auto
from typing import Generic, TypeVar

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.report import Tell, warning
from standfast.engine.engine_contract import (
    Broadcast,
    ClientEvent,
    ClientRequest,
    Congested,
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
from standfast.engine.outbox import MessageQueue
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


class OutagePhase(Enum):
    """How much of what the cluster layer says reaches the manager."""

    JOINED = auto()
    WAITING = auto()
    ALONE = auto()


class LayerOutage:
    """Invariants: events are held back only while WAITING, and there is a partition of this node alone exactly while ALONE."""

    def __init__(self, name: str, partition: Callable[[], LonePartition]) -> None:
        """`name` is what people call the cluster layer; `partition` makes one that knows the latest view number."""
        self._name, self._partition = name, partition
        self.phase = OutagePhase.JOINED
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
            case TimerFired() if self.phase is OutagePhase.WAITING:
                self._wait(now_us, is_connected=is_connected)
        out, self._out = tuple(self._out), []
        return out

    @property
    def is_alone(self) -> bool:
        """Whether the manager has a view of this node alone."""
        return self.phase is OutagePhase.ALONE

    def check(self) -> None:
        assert not self._held or self.phase is OutagePhase.WAITING
        assert (self._alone is not None) == (self.phase is OutagePhase.ALONE)
        if self._alone is not None:
            self._alone.check()

    def _said(self, now_us: int, event: ClientEvent) -> None:
        if isinstance(event, ViewInstalled | QuorumChanged):
            self._has_view, self._is_quorate = True, event.quorum.quorate
        if self.phase is OutagePhase.JOINED:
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
        self.phase, self._alone = OutagePhase.JOINED, None

    def _lost(self, now_us: int, lost: LayerLost) -> None:
        self._held.clear()
        if self.phase is not OutagePhase.JOINED:
            return  # it came, and went again before it had a view for us
        self._reason = lost.reason
        if self._is_leaving or not self._has_view:
            self._out.append(ViewLost(lost.reason))
            return
        self.phase = OutagePhase.WAITING
        self._kept_until_us = lost.kept_until_us if self._is_quorate else 0
        self._back_until_us = lost.back_until_us if self._is_quorate else 0
        self._is_quorate = False
        self._wait(now_us, is_connected=False)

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
            self.phase, self._alone = OutagePhase.ALONE, self._partition()
            self._kept_until_us = self._back_until_us = 0
            why = f"{self._name} is unavailable, and other nodes may take over: stopping the resources here"
            self._out.extend(self._alone.begin(why))

    def _requested(self, request: ClientRequest) -> None:
        self._is_leaving = self._is_leaving or isinstance(request, Leave)
        if self.phase is OutagePhase.JOINED or self._is_leaving:
            self._out.append(ToLayer(request))
        elif self._alone is not None:
            self._out.extend(self._alone.requested(request))


NO_CLUSTER_LAYER = "NoClusterLayer"
"""In Quorum.flags: nobody counts votes here, and others may act. So no-quorum-policy=ignore, which trusts that a lost node is
dead, starts nothing here, and keeps nothing."""


class LonePartition:
    """A view of this node alone, without quorum. Invariant: no membership is ever confirmed, and the view's number is new."""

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
        self._persisted: list[Persist] = []
        self._numbers = ViewNumbers(remembered, lambda name, data: self._persisted.append(Persist(name, data)))
        self._view: View | None = None
        self._count = 0

    def begin(self, reason: str) -> tuple[Persist | ToClient, ...]:
        """Install the view. To be called once."""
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
        return (*self._persisted, ToClient(ViewInstalled(self._view, quorum, tuple(self._names.items()))))

    def requested(self, request: ClientRequest) -> tuple[ToClient, ...]:
        """A message is delivered at once: there is nobody else."""
        if not isinstance(request, Broadcast) or self._view is None:
            return ()
        self._count += 1
        view = self._view.id
        return ToClient(Delivered(view, self._count, self._local, request.payload)), ToClient(Stable(view, self._count))

    def check(self) -> None:
        self._numbers.check()
        assert self._view is None or self._view.id.seq == self._numbers.seq


class LastSigns:
    """When each node was last heard and when it was lost, by this host's clock: the history dates an outage by it. Invariant:
    a node that is lost was heard before."""

    def __init__(self) -> None:
        self._heard_us: dict[NodeId, int] = {}
        self._lost_us: dict[NodeId, int] = {}

    def heard(self, node: NodeId, at_us: int) -> None:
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


Input = TypeVar("Input")
Effect = TypeVar("Effect")
SharedEffect = ToClient | Tell | SetTimer | Persist


class OtherEngine(ABC, Generic[Input, Effect]):
    """The frame of an engine on another cluster layer: the manager's requests, the timer, flow control and view numbers.

    Such an engine runs in its manager's process and ends with it, so it needs neither Attach nor Alive to know that it is there.
    """

    view: View | None
    _outbox: MessageQueue

    def __init__(
        self,
        local: NodeId,
        votes: Mapping[NodeId, int],
        names: Mapping[NodeId, str] | None,
        remembered: bytes | None,
        leave: Effect,
    ) -> None:
        """`remembered` is what SEQ_FILE held: raises Refused when that is damaged. `leave` is how this layer is left."""
        self._local, self._votes, self._names, self._leave = local, dict(votes), names or {}, leave
        self._out: list[Effect | SharedEffect] = []
        self._reserved = ViewNumbers(remembered, lambda name, data: self._out.append(Persist(name, data)))
        self._congestion = Congested(congested=False)
        self._is_leaving = False
        self._malformed = 0
        self._timer_us: int | None = None
        self.signs = LastSigns()

    def step(self, now_us: int, event: Input | Requested | TimerFired) -> tuple[Effect | SharedEffect, ...]:
        """Take one event. `now_us` never goes back."""
        if isinstance(event, TimerFired):
            self._timer_us = None
        elif not isinstance(event, Requested):
            self._take(now_us, event)
        elif isinstance(event.request, Broadcast):
            self._broadcast(event.request.payload)
        elif isinstance(event.request, Leave):
            self._is_leaving = True
            self._out.append(self._leave)
        self._due(now_us)

        next_us = min(self._deadlines(), default=None)
        if next_us is not None and next_us != self._timer_us:
            self._timer_us = next_us
            self._out.append(SetTimer(next_us))
        out, self._out = tuple(self._out), []
        return out

    @abstractmethod
    def _take(self, now_us: int, event: Input) -> None:
        """Take an event of the cluster layer."""

    @abstractmethod
    def _due(self, now_us: int) -> None:
        """Do what is due, after every event."""

    @abstractmethod
    def _deadlines(self) -> list[int]:
        """When `_due` has something to do."""

    def _broadcast(self, payload: bytes) -> None:
        if refusal := self._outbox.offer(payload):
            self._out.append(Tell(refusal))

    def _client(self, event: ClientEvent) -> None:
        self._out.append(ToClient(event))

    def _tell_congestion(self, why: str = "", remedy: str = "") -> None:
        """`why` and `remedy`: the cluster layer takes nothing at all for now."""
        is_full = self._outbox.is_congested(was_congested=self._congestion.congested)
        congestion = Congested(is_full or bool(why or remedy), why, remedy)
        if congestion != self._congestion:
            self._congestion = congestion
            self._client(congestion)

    def _count_malformed(self, code: str, what: str, bad: Malformed) -> None:
        self._malformed += 1
        if self._malformed.bit_count() == 1:  # the 1st, 2nd, 4th, 8th, ...: a flood must not fill the log
            self._out.append(Tell(warning(code, f"{self._malformed} {what}", str(bad), "is another release running there?")))

    def check(self) -> None:
        self._reserved.check()
        self._outbox.check()
