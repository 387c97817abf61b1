"""Tells the user how much silence the cluster tolerates, and why."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from standfast.base.assumptions import BLIP_US_MAX
from standfast.base.ids import US_PER_S
from standfast.clouds.routed_addresses import routed_addresses
from standfast.scheduler.stakes import find_stake

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

_NOTHING_AT_STAKE_TEXT = "only failover IPs would move"
_ROUTED_ADDRESS_TEXT = "a provider must be told of each move of a failover IP"


def describe_tolerated_silence(engine_status: Mapping[str, Any], root: Element) -> str:
    """Return a sentence about the running engine's timeout, or "" if the engine does not report one."""
    timeout_ms = engine_status.get("timeout_ms", 0)
    if not timeout_ms:
        return ""
    stake = find_stake(root)
    if engine_status["is_timeout_configured"]:
        why = "corosync.conf says so (token, consensus or silence_floor_ms)"
    elif stake is None and routed_addresses(root):
        why = _ROUTED_ADDRESS_TEXT
    elif stake is None:
        why = _NOTHING_AT_STAKE_TEXT
    else:
        why = stake.text
    silence = f"{timeout_ms} ms" if timeout_ms < 1000 else f"{timeout_ms / 1000:.1f} s"
    return f"A node may be silent for {silence}, because {why}."


def does_timeout_follow_stake(engine_status: Mapping[str, Any]) -> bool:
    """Return False if corosync.conf sets the timeout, or if the engine is Corosync or etcd."""
    return bool(engine_status.get("timeout_ms")) and not engine_status["is_timeout_configured"]


def describe_changed_patience(before: Element, after: Element) -> str:
    """Return the message for a commit that changes how patient the cluster is, or "" for any other commit."""
    former, stake = find_stake(before), find_stake(after)
    if (former and former.timeout_ms) == (stake and stake.timeout_ms):
        return ""
    if stake is None and routed_addresses(after):
        return f"the cluster now rides out only a short silence, because {_NOTHING_AT_STAKE_TEXT}"
    if stake is None:
        return f"the cluster fails over within a second again, because {_NOTHING_AT_STAKE_TEXT}"
    silence_s = stake.timeout_ms / 1000 or BLIP_US_MAX / US_PER_S
    return f"the cluster now rides out {silence_s:g} s of silence, because {stake.text}"
