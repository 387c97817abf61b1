"""The protocol by which a node leaves the cluster gracefully."""

from __future__ import annotations

from collections.abc import Sequence

from standfast.base.ids import US_PER_MS, NodeId

LEAVE_FLUSH_TIMEOUT_US = 300 * US_PER_MS
LEAVE_ACK_TIMEOUT_US = 200 * US_PER_MS
LEAVE_RESEND_INTERVAL_US = 20 * US_PER_MS


class GracefulLeave:
    """The state machine by which a node leaves the cluster gracefully.

    The node first waits until its messages have reached the others. It then sends a Leaving record until all peers acknowledge
    it, and exits. A peer that receives the record drops the node from the membership immediately.

    Invariant: a deadline is set if and only if the leave is in progress.
    """

    def __init__(self) -> None:
        self.is_done = False
        self._flush_us: int | None = None
        self._goodbye_us: int | None = None
        self._repeat_us: int | None = None
        self._answered: dict[NodeId, bool] = {}

    @property
    def has_begun(self) -> bool:
        return self._flush_us is not None

    @property
    def has_announced_leave(self) -> bool:
        """Return True once the leave has been announced. From then on this node takes no part in the cluster."""
        return self._goodbye_us is not None

    @property
    def next_deadline_us(self) -> int | None:
        """Return the time at which `run_timers` must be called next, or None."""
        if self.is_done:
            return None
        if self._goodbye_us is None:
            return self._flush_us
        return self._repeat_us

    def begin(self, now_us: int) -> None:
        """Start the graceful leave. Calling this again has no effect."""
        if self._flush_us is None:
            self._flush_us = now_us + LEAVE_FLUSH_TIMEOUT_US

    def on_ack(self, node: NodeId) -> None:
        """Record that `node` has acknowledged this node's Leaving record."""
        self._answered[node] = True

    def run_timers(self, now_us: int, hears: Sequence[NodeId], *, is_flushed: bool) -> list[NodeId]:
        """Advance the graceful leave, and return the peers to which the leave must be announced now.

        `hears` lists the reachable peers. `is_flushed` is True once no message would be lost with this node.
        """
        if self._flush_us is None or self.is_done:
            return []
        if self._goodbye_us is None:
            if not is_flushed and now_us < self._flush_us:
                return []
            self._goodbye_us = now_us + LEAVE_ACK_TIMEOUT_US
            self._repeat_us = now_us
        waiting = [node for node in hears if node not in self._answered]
        if not waiting or now_us >= self._goodbye_us:
            self.is_done = True
            return []
        assert self._repeat_us is not None
        if now_us < self._repeat_us:
            return []
        self._repeat_us = now_us + LEAVE_RESEND_INTERVAL_US
        return waiting
