"""The lease of a failover IP: a short lifetime in the kernel, renewed only while this node's membership is confirmed."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from operator import attrgetter

from standfast.agents.ip.ip_effects import PutAddress, RenewAddresses
from standfast.agents.ip.ipaddr2_parameters import LEASE_S_DEFAULT
from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import lease_expiry_reason
from standfast.base.ids import US_PER_MS, US_PER_S

KERNEL_EARLY_EXPIRY_MARGIN_US = 50 * US_PER_MS
"""How much earlier than its nominal end a failover IP's lifetime is treated as over.

The kernel may end a lifetime up to 20 ms early (ADDRCONF_TIMER_FUZZ_MINUS in include/net/addrconf.h).
"""

EXPIRY_LATENESS_IMPLYING_STALL_US = 300 * US_PER_MS
"""If the expiry of a failover IP's lease is noticed more than this late, the process or the host must have been paused."""


@dataclass(slots=True)
class Lease:
    """The lifetime of a failover IP in the kernel: `lease_s` seconds, starting at `renewed_us`.

    If `lease_s` is 0, the kernel never removes the address. Otherwise the kernel removes it up to 1.25 s after the lifetime
    has ended. The address counts as lost as soon as the lifetime ends, because another node may have probed for it and taken
    it by then.

    `put` is the effect that began the lease, as long as repeating it is all that a renewal takes. Otherwise it is None.
    A renewal is due once in each `period_us`. `offset_us` shifts these periods, so that many addresses take turns.
    """

    lease_s: int
    renewed_us: int
    put: PutAddress | None = None
    period_us: int = 0
    offset_us: int = 0

    def is_due(self, now_us: int) -> bool:
        """Return True if a new period has begun since the last renewal."""
        return not self.period_us or (now_us + self.offset_us) % self.period_us < now_us - self.renewed_us

    def valid_until_us(self, member_until_us: int) -> int:
        """Return the time until which this node may keep the failover IP.

        That is the end of the IP's lifetime in the kernel, or the end of this node's confirmed cluster membership
        (`member_until_us`), whichever comes first.
        """
        if not self.lease_s:
            return member_until_us
        return min(member_until_us, self.renewed_us + self.lease_s * US_PER_S - KERNEL_EARLY_EXPIRY_MARGIN_US)

    def is_past_half_lifetime(self, now_us: int) -> bool:
        """Return True if more than half of the address's lifetime has passed since the last renewal.

        A renewal is then late, because a healthy node always renews sooner.
        """
        return 0 < self.lease_s * US_PER_S < 2 * (now_us - self.renewed_us)

    def expiry_reason(self, now_us: int, member_until_us: int) -> str:
        """Return a sentence that says why this node may no longer keep the address, or "" if it still may."""
        late_us = now_us - self.valid_until_us(member_until_us)
        if late_us < 0:
            return ""
        since_s = (now_us - self.renewed_us) / US_PER_S
        return lease_expiry_reason(since_s, was_paused=late_us > EXPIRY_LATENESS_IMPLYING_STALL_US)


def renewal_period_us(lease_s: int) -> int:
    """Return how often an address with the parameter `lease_s` is renewed. 0 means at every confirmation of the membership.

    A longer lease is renewed less often, because Linux visits all IPv6 addresses of an interface to renew one of them. More
    than half of the lease always remains, and more than remains of the default lease.
    """
    return max(0, lease_s - LEASE_S_DEFAULT) * US_PER_S // 2


def renew_together(leases: Iterable[Lease], now_us: int, member_until_us: int) -> tuple[list[RenewAddresses], int]:
    """Renew the due leases that have a `put`. Return one effect for each lifetime, and the number of late renewals.

    This is the only work for each address that an idle keeper repeats, so it builds nothing for a single address.
    """
    batches: dict[int, list[Lease]] = defaultdict(list)
    for lease in leases:
        if lease.put is not None and (not lease.period_us or lease.is_due(now_us)):
            batches[lease.lease_s].append(lease)
    renewals, late_count = [], 0
    for batch in batches.values():
        oldest = min(batch, key=attrgetter("renewed_us"))
        before_us = oldest.valid_until_us(member_until_us)
        assert now_us < before_us, f"{oldest.put}: renewal after the lease has expired"
        if oldest.is_past_half_lifetime(now_us):
            late_count += sum(lease.is_past_half_lifetime(now_us) for lease in batch)
        renewals.append(RenewAddresses(tuple(filter(None, map(attrgetter("put"), batch))), before_us))
        for lease in batch:
            lease.renewed_us = now_us
    return renewals, late_count
