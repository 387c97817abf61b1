"""The schedule of gratuitous ARP and unsolicited neighbour advertisements for a held address."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from standfast.agents.ip.conflict_detection import PROBE_INTERVAL_US
from standfast.base.ids import US_PER_MS, US_PER_S

INITIAL_ANNOUNCEMENT_OFFSETS_US = tuple(ms * US_PER_MS for ms in (0, 50, 150, 400, 1_100, 2_500, 5_000, 11_000))
"""When the first gratuitous ARPs are sent, counted from the moment that the address is added.

The last one comes after 11 s, because OVN may ignore a new claim to an address for up to 10 s (its back-off).
"""

ANNOUNCEMENT_PERIOD_US = 15 * US_PER_S
"""The interval at which gratuitous ARP is repeated after the first burst.

The repeats correct the neighbours' ARP caches after a network partition that no node detected.
"""

ANNOUNCEMENT_GAP_US_MIN = 20 * US_PER_MS
"""The minimum gap between two announcements, so that a late timer does not send the whole burst at once."""


class AnnouncementSchedule(Struct, frozen=True):
    """The times at which gratuitous ARP is sent for a failover IP: often at first, then rarely while the address is held.

    The first announcements are frequent because a client that misses them must wait for its ARP timeout.

    `burst` is the number of these first announcements, which start at `begun_us`. `refresh_left` counts the extra
    announcements that the last monitor operation requested and that are still to be sent. `probed_us` is set while the
    next announcement waits for the answer to a probe.

    Invariant: `due_us` is at least ANNOUNCEMENT_GAP_US_MIN after the last announcement.
    """

    begun_us: int
    burst: int
    interval_us: int
    sent: int = 0
    last_us: int | None = None
    refresh_left: int = 0
    probed_us: int | None = None

    @classmethod
    def begin(cls, now_us: int, count: int, interval_ms: int) -> AnnouncementSchedule:
        """Return a new schedule whose first burst has at least `count` announcements (the parameter arp_count)."""
        return cls(now_us, max(count, len(INITIAL_ANNOUNCEMENT_OFFSETS_US)), interval_ms * US_PER_MS)

    @property
    def due_us(self) -> int:
        if self.probed_us is not None:
            return self.probed_us + PROBE_INTERVAL_US
        if self.last_us is None:
            return self.begun_us
        if self.sent < len(INITIAL_ANNOUNCEMENT_OFFSETS_US):
            due_us = self.begun_us + INITIAL_ANNOUNCEMENT_OFFSETS_US[self.sent]
        elif self.sent < self.burst:
            due_us = self.last_us + self.interval_us
        else:
            due_us = self.last_us + ANNOUNCEMENT_PERIOD_US
        if self.refresh_left:
            due_us = min(due_us, self.last_us + self.interval_us)
        return max(due_us, self.last_us + ANNOUNCEMENT_GAP_US_MIN)

    def with_announcement_sent(self, now_us: int) -> AnnouncementSchedule:
        return replace(self, sent=self.sent + 1, last_us=now_us, refresh_left=max(0, self.refresh_left - 1), probed_us=None)

    def with_probe_sent(self, now_us: int) -> AnnouncementSchedule:
        return replace(self, probed_us=now_us)

    def with_another_announcement_within(self, interval_us: int) -> AnnouncementSchedule:
        return replace(self, refresh_left=1, interval_us=interval_us)

    def with_refresh_announcements(self, count: int) -> AnnouncementSchedule:
        """Return the schedule with `count` extra announcements due soon (the parameter arp_count_refresh)."""
        return replace(self, refresh_left=max(self.refresh_left, count))
