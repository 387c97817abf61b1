"""What the keeper tells the engine about this node's links and addresses.

A third vote chooses by these facts between two nodes that have lost only each other. A node that reaches its clients beats
one that does not. Between equals, a node that holds a failover IP wins, so that nothing moves. A witness gets this order as
ranks in the reachability table (embedded/reachability.py). corosync-qnetd gets it as the results of heuristics
(quorum/qnetd_client.py). The facts only break a tie, so outdated facts cannot give two nodes quorum.
"""

from __future__ import annotations

from msgspec import Struct

SERVING_RANK_MAX = 3


class ServingState(Struct, frozen=True):
    """Whether this node holds a failover IP, and whether it lacks a link to the clients of one.

    `link_answered_us` is when a host first answered on a link to the other nodes after that link had come back, or 0.
    `carrier_count` is the number of interfaces that have a carrier. The engine reads its links if it falls, or if it
    changes while the host is cut off.
    """

    is_serving: bool = False
    has_dark_link: bool = False
    link_answered_us: int = 0
    carrier_count: int = 0

    @property
    def rank(self) -> int:
        """Return a number from 0 to SERVING_RANK_MAX. The node with the higher number should keep running."""
        return 2 * (not self.has_dark_link) + self.is_serving
