"""Decides which of two cluster nodes yields when both hold the same address after a split.

When a split heals, the nodes hear each other's ARP frames before they share a view. Each node knows whether it was isolated
(no host answered it until a moment ago) and which of the two MACs is lower. These two facts set a delay. If the other node still
answers for the address after the delay, this node yields:

| this node was isolated | its MAC is | it yields |
|---|---|---|
| yes | higher | at once |
| yes | lower | after 0.1 s, or at once if there are clients that could be drawn to it |
| no | higher | after 0.2 s, if the other node has announced the address (a copy without a keeper serves nobody) |
| no | lower | never, and it answers each announcement of the other node |

The node that clients reached therefore keeps the address. If clients reached both nodes, the lower MAC keeps it. If clients
reached neither, both nodes may yield, and one of them then takes the address again.

If the other node does not hear this one, only this node can end the conflict, so the MACs do not matter. It yields if some host
answers the other node. Otherwise it defends the address, because the other node may receive nothing at all. The heartbeats
usually show such a one-way cut. If they do not, the other node's repeated announcements do (`UnansweringHolder`).

A node also yields at once to a peer that probed it for a long time and then announced the address. The peer found that this
node's firewall drops pings, so the firewall probably drops the clients' packets too (conflict_detection.py).

Once the nodes share a view, the cluster stops one copy (scheduler/duplicates_after_split_brain.py). It may be waiting for a slow
operation, so the nodes still yield by themselves, but later and in the order that the cluster would choose: first an isolated
node, then by `HolderPrecedence`, then the higher MAC. The longest delay is 1.4 s. A node that has yielded keeps probing, and
takes the address back if the cluster stops the other copy.

A node with a majority uses these delays against any node, because it cannot tell from a MAC who shares its view. The other node
may be deaf, so each of its announcements is answered, and this node yields only after that node has answered a probe. In IPv6,
an announcement looks like such an answer. But a deaf node sends at most one between the delay and the conflict's end.

The same rules apply to an unmanaged address, because maintenance can begin or end on one side of a split. The cluster stops
neither copy then. They apply only during a split and shortly after it, so that an administrator can move the address by hand.
"""

from __future__ import annotations

from enum import IntEnum

from standfast.agents.ip.announcement_schedule import ANNOUNCEMENT_PERIOD_US
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S

RELEASE_DELAY_IF_ISOLATED_US = 100 * US_PER_MS
RELEASE_DELAY_IF_NOT_ISOLATED_US = 200 * US_PER_MS
RELEASE_DELAY_IN_SAME_PARTITION_US = 400 * US_PER_MS

ISOLATED_HOLDER_YIELDS_US_MAX = RELEASE_DELAY_IN_SAME_PARTITION_US + 200 * US_PER_MS
"""By when a node that was isolated has yielded to another holder: its longest delay, and time for the answer to a last probe."""

SAME_ADDRESS_CONFLICT_WINDOW_US = 2 * US_PER_S
"""How long two hosts' claims to one failover IP count as the same conflict.

A later claim begins a new conflict, and the delay before this node gives up the address starts again.
"""

DUPLICATE_SEARCH_AFTER_SPLIT_US = 60 * US_PER_S
"""How long the holder of an unmanaged failover IP looks for a second holder after a split has ended.

The heartbeats may return long before the clients' network does. A spanning tree takes up to 50 s (IEEE 802.1D).
"""

DUPLICATE_SEARCH_INTERVAL_US = US_PER_S
"""The longest pause between two announcements of an unmanaged failover IP while its holder looks for a second holder."""

PERSISTENT_PEER_PROBING_US_MIN = US_PER_S
"""How long a peer must keep sending ARP probes for this node's failover IP, to show that it doubts this node's health.

A peer that gets no reply stops probing after a tenth of this time. It continues despite replies only if it doubts that the
holder can serve clients.
"""

PEER_PROBE_SERIES_GAP_US_MAX = 500 * US_PER_MS
"""If a peer's ARP probes for an address pause for longer than this, the next probe begins a new series."""

PROBE_BEFORE_ANNOUNCEMENT_US_MAX = 100 * US_PER_MS
"""A node that no host answers sends a probe 10 ms before each announcement. This limit allows for a late timer."""

UNANSWERING_HOLDER_US_MAX = 2 * ANNOUNCEMENT_PERIOD_US + US_PER_S
"""Two announcements that are further apart may belong to two conflicts. The limit allows for a lost one between them."""


class HolderPrecedence(IntEnum):
    """This node's rank in a conflict over a failover IP, based on how it got the address.

    If two nodes in the same partition both hold the address, the one with the lower value gives it up.
    """

    NEWCOMER = 0  # This node started the failover IP at a time when the cluster may have been split.
    INCUMBENT = 1  # This node already held the failover IP before the latest suspected cluster split began.
    MAJORITY = 2  # This node has been in the majority partition ever since it started the failover IP.


@dataclass(frozen=True, slots=True)
class DuplicateAddressConflict:
    """An ongoing conflict: another host has been claiming this node's failover IP since `since_us`, most recently from `mac`.

    If that host is a cluster node, it is probed again at `recheck_us`. `announcer` is the MAC that last sent a gratuitous ARP
    for the address, and `announced_us` is when this node last answered one. `is_rival_challenged` is True once this node's
    delay is over, and it has probed the other node to find out whether that node hears it.
    """

    since_us: int
    mac: bytes
    recheck_us: int | None = None
    announcer: bytes = b""
    announced_us: int = 0
    is_rival_challenged: bool = False


@dataclass(frozen=True, slots=True)
class UnansweringHolder:
    """A node that announced this node's failover IP at `since_us`, during a split, and has answered no survey since."""

    mac: bytes
    since_us: int


@dataclass(frozen=True, slots=True)
class PeerArpProbeSeries:
    """An uninterrupted series of ARP probes that another node sent for a failover IP that this node holds.

    The first probe arrived at `since_us`, and the latest at `last_us`.
    """

    since_us: int = 0
    last_us: int = -PEER_PROBE_SERIES_GAP_US_MAX

    def with_probe_received(self, now_us: int) -> PeerArpProbeSeries:
        if now_us - self.last_us < PEER_PROBE_SERIES_GAP_US_MAX:
            return PeerArpProbeSeries(self.since_us, now_us)
        return PeerArpProbeSeries(now_us, now_us)

    def is_peer_unsure_of_its_network(self, now_us: int) -> bool:
        """Return True if an announcement that arrives now directly follows a probe, so that no host may be answering the peer."""
        return now_us - self.last_us < PROBE_BEFORE_ANNOUNCEMENT_US_MAX

    def is_peer_probing_persistently(self, now_us: int) -> bool:
        """Return True if a peer has been sending ARP probes for this node's failover IP for a long time, and still is.

        A peer probes for PERSISTENT_PEER_PROBING_US_MIN or longer only if this node answers ARP but not pings. The peer then
        concludes that this node cannot serve clients.
        """
        return (
            self.last_us - self.since_us >= PERSISTENT_PEER_PROBING_US_MIN
            and now_us - self.last_us < PEER_PROBE_SERIES_GAP_US_MAX
        )


def duplicate_address_release_delay_us(
    precedence: HolderPrecedence, *, is_split_possible: bool, was_isolated: bool, expects_neighbours: bool, has_higher_mac: bool
) -> int | None:
    """Return how long this node keeps a failover IP after it finds that another node holds the address too.

    None means that this node never gives the address up. A node that was isolated, or that has the higher MAC, gives it up
    sooner. The module's docstring has a table of the delays.
    """
    if was_isolated and has_higher_mac:
        return 0
    if is_split_possible and was_isolated:
        return 0 if expects_neighbours else RELEASE_DELAY_IF_ISOLATED_US
    if is_split_possible:
        return RELEASE_DELAY_IF_NOT_ISOLATED_US if has_higher_mac else None
    if was_isolated:
        return RELEASE_DELAY_IN_SAME_PARTITION_US
    if precedence is HolderPrecedence.MAJORITY and not has_higher_mac:
        return None
    rank = 2 * precedence + (1 if has_higher_mac else 2)
    return RELEASE_DELAY_IN_SAME_PARTITION_US + rank * RELEASE_DELAY_IF_NOT_ISOLATED_US
