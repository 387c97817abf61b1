"""Converts corosync.conf's quorum section for the engine. Simulations use it too, so it imports nothing of the runtime."""

from __future__ import annotations

from standfast.base.ids import NodeId
from standfast.config.cluster_config import QuorumConfig as QuorumSection
from standfast.engine.quorum_settings import QuorumSettings, TieBreaker


def quorum_settings(section: QuorumSection) -> QuorumSettings:
    """Convert the `quorum { }` section of corosync.conf to the engine's quorum settings."""
    words = section.auto_tie_breaker_node.split()
    breaker: TieBreaker = "highest" if words == ["highest"] else "lowest"
    if words and all(word.isdigit() for word in words):
        breaker = tuple(NodeId(int(word)) for word in words)
    return QuorumSettings(
        expected_votes=section.expected_votes or 0,
        two_node=section.two_node,
        wait_for_all=section.wait_for_all,
        last_man_standing=section.last_man_standing,
        last_man_standing_window_ms=section.last_man_standing_window_ms,
        auto_tie_breaker=section.auto_tie_breaker,
        auto_tie_breaker_node=breaker,
        allow_downscale=section.allow_downscale,
        expected_votes_tracking=section.expected_votes_tracking,
        device_votes=1 if section.device is not None and section.device.is_usable else 0,
        device_keeps_note=section.device is not None and section.device.model == "openstack",
    )
