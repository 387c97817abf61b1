"""Limits how many operations run at a time on this node (node-action-limit), and lowers the limit under load (load-threshold)."""

from __future__ import annotations

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_S

ACTION_LIMIT_VARIABLE = "PCMK_node_action_limit"
"""The environment variable that overrides the cluster's `node-action-limit` on this node."""

LOAD_EVALUATION_INTERVAL_US = 30 * US_PER_S
LOAD_SAMPLE_AGE_US_MAX = 2 * LOAD_EVALUATION_INTERVAL_US
"""A load value older than this is ignored. Load is only sampled when an operation ends, so it can become stale."""

ACTION_LIMIT_DIVISORS_BY_LOAD = ((2.0, 0), (1.6, 4), (1.2, 2))
"""How the limit on concurrent operations shrinks as the load rises, as pairs of (load factor, divisor).

For example, (1.6, 4) divides the limit by 4 while the load exceeds 1.6 times the threshold. Divisor 0 allows only one operation.
"""

SINGLE_CPU_LOAD_THRESHOLD_FACTOR = 0.6
"""On a host with one processor, `load-threshold` is multiplied by this instead of by the number of processors."""


def parse_action_limit(text: str) -> int:
    """Parse `node-action-limit` or PCMK_node_action_limit. Return 0, which means unset, if the text is not a whole number."""
    number = text.strip()
    if number.isascii() and number.isdigit() and len(number) < 7:
        return int(number)
    return 0


@dataclass(slots=True)
class NodeActionLimiter:
    """Limits concurrent operations on this node to `node-action-limit`, or to fewer while the load exceeds `load-threshold`.

    The arithmetic is Pacemaker's (controld_throttle.c, see ACTION_LIMIT_DIVISORS_BY_LOAD). At least one operation may always run.
    The load is evaluated only every 30 s, so that the limit does not oscillate with the operations that it admits.

    - `usual` is the default limit: twice the processor count, or this node's PCMK_node_action_limit.
    - `node_action_limit` is the cluster option, or 0 if unset.
    """

    usual: int
    processors: int
    is_own: bool = False
    node_action_limit: int = 0
    load_threshold: float = 80.0
    _divisor: int = 1
    _load_evaluated_us: int | None = None

    def update_load(self, now_us: int, load: float) -> None:
        """Update the throttle from the one-minute load average that was sampled when an operation ended."""
        if self._load_evaluated_us is None:
            self._load_evaluated_us = now_us
        if now_us - self._load_evaluated_us < LOAD_EVALUATION_INTERVAL_US:
            return
        self._load_evaluated_us = now_us
        whole = self.load_threshold / 100 * (self.processors if self.processors > 1 else SINGLE_CPU_LOAD_THRESHOLD_FACTOR)
        self._divisor = 1
        for times, part in ACTION_LIMIT_DIVISORS_BY_LOAD:
            if whole > 0 and load > times * whole:
                self._divisor = part
                break

    def current_limit(self, now_us: int) -> int:
        """Return how many operations may run concurrently at this time."""
        most = self.usual
        if self.node_action_limit > 0 and not self.is_own:
            most = self.node_action_limit
        if self._divisor == 1 or self._load_evaluated_us is None or now_us - self._load_evaluated_us > LOAD_SAMPLE_AGE_US_MAX:
            return most
        if self._divisor:
            return max(1, most // self._divisor)
        return 1
