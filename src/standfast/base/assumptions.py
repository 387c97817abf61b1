"""What is taken for granted of clocks and switches. Where it does not hold, two hosts may act at once, or none."""

from __future__ import annotations

from standfast.base.ids import US_PER_S

CLOCK_RATE_PARTS = 100
"""Clocks of different hosts are never compared. They run equally fast, except for one part in this many."""

PORT_SETTLING_US = 35 * US_PER_S
"""How long a switch's port may pass nothing after its carrier came: listening and learning, 15 s each (802.1D, Forward Delay),
and what detecting the link takes at both ends."""


def over_everywhere_us(duration_us: int) -> int:
    """When so much has passed by this host's clock, `duration_us` are over by that of every other: 101 s for 100 s."""
    return duration_us + duration_us // CLOCK_RATE_PARTS
