"""The manager as the engine's client: its silence, its messages, its orderly leave.

The engine's only client, the manager: whether it is attached and answers, and since when not.

One that has crashed has to be back soon, or other nodes start what it ran. One that is restarted (an upgrade, `systemctl
restart`) comes back as soon as its host has loaded it, which takes long on a slow host. It gets the time of one that is busy.

Owns: its grace and its silence. Does not own: the connection (runtime/), what is delivered to it (total_order.py).

What the manager says on its way into the total order: too large, or too much at a time, it is refused with the reason.

The orderly leave: deliver our messages, say goodbye until all have acknowledged it, end.

Owns: the two deadlines of leaving. Does not own: sending, and what the others do (they drop this incarnation at once).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum, auto

from standfast.base.bounded_queue import Full
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import Report, error, notice
from standfast.engine.engine_contract import PAYLOAD_BYTES_MAX
from standfast.engine.engine_effects import StepOutput
from standfast.engine.engine_settings import Times
from standfast.engine.packet_format import EntryKind
from standfast.engine.total_order import Ordering


class Presence(Enum):
    """NEVER: no manager since the engine started, and it is still waited for; HERE; AWAY: gone, within its grace; HUNG:
    attached, but the others were told; ABSENT: gone, and the others were told."""

    NEVER = auto()
    HERE = auto()
    AWAY = auto()
    HUNG = auto()
    ABSENT = auto()


class ManagerEvent(Enum):
    """What happens to the client."""

    ATTACHED = auto()
    ANSWERED = auto()
    CONFIRMATION_SENT = auto()
    LOST = auto()
    RESTARTED = auto()
    EXPIRED = auto()


class ManagerLiveness:
    """Invariant: a deadline is set exactly while the client is AWAY, or HERE with a pulse unanswered, or NEVER seen yet after
    `begin`."""

    __slots__ = ("deadline_us", "presence", "times")

    def __init__(self, times: Times) -> None:
        self.times = times
        self.presence = Presence.NEVER
        self.deadline_us: int | None = None

    @property
    def is_attached(self) -> bool:
        """Whether there is a connection."""
        return self.presence in (Presence.HERE, Presence.HUNG)

    @property
    def is_absent(self) -> bool:
        """Whether the others were told that it is not there."""
        return self.presence in (Presence.HUNG, Presence.ABSENT)

    def take(self, now_us: int, sign: ManagerEvent) -> bool:
        """One move; True when the others have to be told now that the client is absent."""
        was = self.is_absent
        move = MOVES.get((self.presence, sign))
        if move is not None:
            move(self, now_us)
        return self.is_absent and not was

    def gone(self, now_us: int, tell: Callable[[Report], None], *, is_restart: bool) -> None:
        """The connection has closed."""
        self.take(now_us, ManagerEvent.RESTARTED if is_restart else ManagerEvent.LOST)
        if is_restart and self.deadline_us is not None:
            wait_s = (self.deadline_us - now_us) // US_PER_S
            why = f"the others wait for it for up to {wait_s} s"
            tell(notice("engine.manager-restarts", "the manager is being restarted", why))

    def begin(self, now_us: int) -> None:
        """The engine starts: a manager that never comes is told to the others too, or they would wait for it for ever."""
        self.wait(now_us, self.times.manager_start_ms)

    def suspend(self, late_us: int) -> None:
        """The whole host did not run: that time does not count as silence."""
        if self.deadline_us is not None:
            self.deadline_us += late_us

    def wait(self, now_us: int, wait_ms: int) -> None:
        """Set the deadline."""
        self.deadline_us = now_us + wait_ms * US_PER_MS

    def check(self) -> None:
        """The invariant, for tests and the simulator."""
        if self.presence in (Presence.HUNG, Presence.ABSENT):
            assert self.deadline_us is None
        assert self.presence is not Presence.AWAY or self.deadline_us is not None


def _attached(c: ManagerLiveness, _: int) -> None:
    c.presence = Presence.HERE
    c.deadline_us = None


def _pulsed(c: ManagerLiveness, now_us: int) -> None:
    if c.deadline_us is None:
        c.wait(now_us, c.times.manager_silence_ms)


def _answered(c: ManagerLiveness, _: int) -> None:
    c.deadline_us = None


def _lost(c: ManagerLiveness, now_us: int) -> None:
    c.presence = Presence.AWAY
    c.wait(now_us, c.times.manager_restart_ms)


def _restarted(c: ManagerLiveness, now_us: int) -> None:
    c.presence = Presence.AWAY
    c.wait(now_us, c.times.manager_silence_ms)


def _absent(c: ManagerLiveness, _: int) -> None:
    c.presence = Presence.ABSENT
    c.deadline_us = None


def _hung(c: ManagerLiveness, _: int) -> None:
    c.presence = Presence.HUNG
    c.deadline_us = None


MOVES: dict[tuple[Presence, ManagerEvent], Callable[[ManagerLiveness, int], None]] = {
    (Presence.NEVER, ManagerEvent.ATTACHED): _attached,
    (Presence.NEVER, ManagerEvent.EXPIRED): _absent,
    (Presence.HERE, ManagerEvent.ATTACHED): _attached,
    (Presence.HERE, ManagerEvent.ANSWERED): _answered,
    (Presence.HERE, ManagerEvent.CONFIRMATION_SENT): _pulsed,
    (Presence.HERE, ManagerEvent.LOST): _lost,
    (Presence.HERE, ManagerEvent.RESTARTED): _restarted,
    (Presence.HERE, ManagerEvent.EXPIRED): _hung,
    (Presence.AWAY, ManagerEvent.ATTACHED): _attached,
    (Presence.AWAY, ManagerEvent.EXPIRED): _absent,
    (Presence.HUNG, ManagerEvent.ATTACHED): _attached,
    (Presence.HUNG, ManagerEvent.ANSWERED): _attached,
    (Presence.HUNG, ManagerEvent.LOST): _absent,
    (Presence.HUNG, ManagerEvent.RESTARTED): _absent,
    (Presence.ABSENT, ManagerEvent.ATTACHED): _attached,
}


# ---- client messages -------------------------------------------------------------------------------------------------


def broadcast(now_us: int, ordering: Ordering, output: StepOutput, payload: bytes) -> None:
    """Send a message of the manager to all members."""
    if len(payload) > PAYLOAD_BYTES_MAX:
        output.tell(error("engine.too-large", f"a message of {len(payload)} bytes was refused", f"{PAYLOAD_BYTES_MAX} fit"))
        return
    try:
        ordering.broadcast(now_us, output, EntryKind.DATA, payload)
    except Full as full:
        output.tell(error("engine.congested", "a message was refused", str(full), "it can be sent again in a moment"))


def tell_absence(now_us: int, ordering: Ordering, output: StepOutput) -> None:
    """Tell all members that this node's manager is gone."""
    try:
        ordering.broadcast(now_us, output, EntryKind.ABSENT, b"")
    except Full as full:
        output.tell(error("engine.congested", "the others do not learn that the manager is gone", str(full)))


# ---- graceful leave --------------------------------------------------------------------------------------------------


FLUSH_US = 300 * US_PER_MS
GOODBYE_US = 200 * US_PER_MS
REPEAT_US = 20 * US_PER_MS


class GracefulLeave:
    """Invariant: a deadline is set exactly while leaving has begun and is not done."""

    __slots__ = ("_answered", "_flush_us", "_goodbye_us", "_repeat_us", "is_done")

    def __init__(self) -> None:
        self.is_done = False
        self._flush_us: int | None = None
        self._goodbye_us: int | None = None
        self._repeat_us: int | None = None
        self._answered: dict[NodeId, bool] = {}

    @property
    def is_leaving(self) -> bool:
        """Whether goodbye was said: from then on this node takes part in nothing."""
        return self._goodbye_us is not None

    @property
    def next_us(self) -> int | None:
        """When `due` wants to be called, or None."""
        if self.is_done:
            return None
        return self._flush_us if self._goodbye_us is None else self._repeat_us

    def begin(self, now_us: int) -> None:
        """Leave; a second time changes nothing."""
        if self._flush_us is None:
            self._flush_us = now_us + FLUSH_US

    def answered(self, node: NodeId) -> None:
        """`node` has acknowledged the goodbye."""
        self._answered[node] = True

    def due(self, now_us: int, hears: Sequence[NodeId], *, is_flushed: bool) -> list[NodeId]:
        """Returns the peers to say goodbye to now."""
        if self._flush_us is None or self.is_done:
            return []
        if self._goodbye_us is None:
            if not is_flushed and now_us < self._flush_us:
                return []
            self._goodbye_us = now_us + GOODBYE_US
            self._repeat_us = now_us
        waiting = [node for node in hears if node not in self._answered]
        if not waiting or now_us >= self._goodbye_us:
            self.is_done = True
            return []
        assert self._repeat_us is not None
        if now_us < self._repeat_us:
            return []
        self._repeat_us = now_us + REPEAT_US
        return waiting
