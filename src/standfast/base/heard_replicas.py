"""The node attribute ID-hears, in which the primary of Redis lists the replicas that keep up with it."""

from __future__ import annotations

HEARD_REPLICAS_ATTRIBUTE_SUFFIX = "-hears"
NO_REPLICA_IS_HEARD = "(none)"
HEARD_REPLICAS_UNKNOWN = "(unknown)"
"""The value before a primary's first monitor, and while it knows its replicas only by their addresses."""


def is_unheard(node: str, heard: str | None) -> bool:
    """Return True if a primary whose attribute has the value `heard` serves without the replica on `node`."""
    return heard is not None and heard != HEARD_REPLICAS_UNKNOWN and node not in heard.split(",")
