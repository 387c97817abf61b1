"""Assumptions about clocks and network switches. If they are violated, two hosts may run a service at once, or none may."""

from __future__ import annotations

from standfast.base.ids import US_PER_MS, US_PER_S

CLOCK_DRIFT_MARGIN_DIVISOR = 100
"""The assumed limit of clock drift: the clock rates of two hosts differ by at most one part in this many (1%).

The absolute times of different hosts are never compared.
"""

SWITCH_PORT_SETTLING_US = 35 * US_PER_S
"""How long a switch port may drop all traffic after the link comes up.

Spanning tree listens and learns for 15 s each (802.1D, Forward Delay). The rest allows for link detection at both ends.
"""

SERVICE_STOP_ALLOWANCE_US = 500 * US_PER_MS
"""The time that an isolated node is given to stop its services after it has left the cluster membership.

It covers running the scheduler and stopping a service that stops quickly.
"""

BLIP_US_MIN = 500 * US_PER_MS
"""The shortest gap in a peer's packets that counts as a blip. Shorter gaps are normal on a busy host or a lossy link."""

BLIP_US_MAX = 5 * US_PER_S
"""The longest silence, pause or loss of carrier that is assumed to pass by itself. That is about Pacemaker's limit."""


def with_drift_margin_us(duration_us: int) -> int:
    """Add the worst clock drift to a duration, so that it has also elapsed on every other host: 100 s becomes 101 s."""
    return duration_us + duration_us // CLOCK_DRIFT_MARGIN_DIVISOR
