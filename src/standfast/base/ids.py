"""Basic types and constants: node ids, MACs, the source of randomness, and time units."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NewType

NodeId = NewType("NodeId", int)
"""A node id from 1 to 2**32-1, like Corosync's `nodeid`. It defaults to the node's IPv4 address as a number."""

Entropy = Callable[[int], bytes]
"""A function that returns `n` random bytes. Production uses os.urandom, and the simulator uses a seeded stream."""

NODES_MAX = 384
"""The maximum number of nodes in a cluster (Corosync's PROCESSOR_COUNT_MAX)."""

US_PER_MS = 1_000
US_PER_S = 1_000_000


def is_mac_address(text: str) -> bool:
    """Return True if `text` is a MAC in lower case, with colons."""
    return re.fullmatch(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}", text) is not None
