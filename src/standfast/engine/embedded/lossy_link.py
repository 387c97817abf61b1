"""Keeps a peer that was lost over a lossy link from rejoining until the link has recovered.

A link that drops most packets still delivers a few heartbeats in a row now and then. That is enough to rejoin, but not to stay a
member, so the membership would change every few seconds. Heartbeats are too rare to tell such a link from a good one quickly.
The failure detector therefore polls the returning peer, and counts its answers (ADR 0017).

A peer that is short of CPU time leaves gaps too, but loses no packet. When it runs again, it answers the first poll of the gap.
"""

from __future__ import annotations

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_S
from standfast.engine.packet_format import Heartbeat

LOSSY_LINK_GAPS_MIN = 3
LOSSY_LINK_GAP_DISTANCE_US_MAX = 2 * US_PER_S
"""A link is lossy after LOSSY_LINK_GAPS_MIN gaps in the peer's heartbeats, each of which begins within this time after the last.

The length of a gap does not count, or the worst links of a patient cluster would pass as good ones.
"""

POLLS_PER_ROUND = 40
ANSWERS_NEEDED = 14
"""How many of POLLS_PER_ROUND polls must be answered to show that a lossy link has recovered.

A link that drops 40 % in each direction reaches this on average, and keeps a membership up. One that drops 70 % reaches 4.
"""


@dataclass(slots=True, eq=False)
class LossyLinkDetector:
    """Recognizes that the link to one peer drops many packets, and tests whether it has recovered.

    Invariant (`check`): no counter exceeds its limit.
    """

    is_under_test: bool = False
    """True while the peer may not rejoin, because its link was lossy and it has not answered enough polls yet."""
    _gaps: int = 0
    _last_gap_us: int = 0
    _before_last_gap: tuple[int, int] = (0, 0)
    _first_poll_us: int | None = None
    _polls: int = 0
    _answers: int = 0
    _last_answered_us: int = 0

    @property
    def answers_missing(self) -> int:
        """Return how many more answers would end the test, or 0 if the peer has answered no poll of this round."""
        return ANSWERS_NEEDED - self._answers if self.is_under_test and self._answers else 0

    def on_heartbeat_overdue(self, now_us: int) -> None:
        """Record that a gap has begun, and that its first poll is sent now."""
        self._first_poll_us = now_us
        self._before_last_gap = self._gaps, self._last_gap_us

    def on_heartbeat_gap(self, now_us: int, began_us: int) -> None:
        """Record that the peer is heard again after its heartbeats were overdue. It was last heard at `began_us`."""
        if began_us - self._last_gap_us > LOSSY_LINK_GAP_DISTANCE_US_MAX:
            self._gaps = 0
        self._gaps = min(self._gaps + 1, LOSSY_LINK_GAPS_MIN)
        self._last_gap_us = now_us

    def is_lossy(self, now_us: int) -> bool:
        return self._gaps == LOSSY_LINK_GAPS_MIN and now_us - self._last_gap_us <= LOSSY_LINK_GAP_DISTANCE_US_MAX

    def begin_test(self) -> None:
        """Require the peer, which has just been declared down, to answer enough polls before it rejoins."""
        self.is_under_test = True
        self._begin_round()

    def on_poll_sent(self) -> None:
        if self._polls == POLLS_PER_ROUND:
            self._begin_round()
        self._polls += 1

    def on_heartbeat(self, heartbeat: Heartbeat) -> None:
        """Count `heartbeat` if it answers a poll. An answer is sent without delay, and arrives once on every link."""
        if heartbeat.held_us or heartbeat.echo_us == self._last_answered_us:
            return
        if heartbeat.echo_us == self._first_poll_us:
            self._gaps, self._last_gap_us = self._before_last_gap
        if not self.is_under_test:
            return
        self._last_answered_us = heartbeat.echo_us
        self._answers += 1
        if self._answers == ANSWERS_NEEDED:
            self.is_under_test = False

    def _begin_round(self) -> None:
        self._polls = 0
        self._answers = 0

    def check(self) -> None:
        assert self._gaps <= LOSSY_LINK_GAPS_MIN
        assert self._polls <= POLLS_PER_ROUND
        assert self._answers <= ANSWERS_NEEDED
