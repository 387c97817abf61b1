"""Represents watchdog fencing (stonith-watchdog-timeout) as a device that waits until the target has reset itself."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from standfast.base.agent_names import FENCE_WATCHDOG
from standfast.base.durations import parse_ms
from standfast.base.fencing_configuration import FenceDevice, ParameterPairs
from standfast.fencing.fencing_devices import WATCHDOG_AGENT, is_host_in_list, parse_host_list

WATCHDOG_DEVICE_ID = "watchdog"
"""The id by which fencing levels refer to watchdog fencing. A resource that uses the FENCE_WATCHDOG agent must have this id."""
WATCHDOG_RESET_TIME_ATTRIBUTE = "watchdog-reset-s"
"""The node attribute that says how many seconds the node's watchdog takes to reset it.

It is a permanent attribute, so it is known even for a node that has not been seen since the whole cluster restarted.
"""
WATCHDOG_WAIT_PARAMETER = "wait_ms"
WATCHDOG_REPLY_MARGIN_MS = 5_000


def build_watchdog_fence_device(
    option: str, resets_in_s: Mapping[str, str], devices: Iterable[FenceDevice]
) -> FenceDevice | None:
    """Return the pseudo-device for watchdog fencing, or None if no node can be fenced that way.

    With this kind of fencing, a lost node is reset by its own watchdog, and the other nodes only wait for that.

    - `option` is the value of `stonith-watchdog-timeout`.
    - `resets_in_s` has the reset time that each node advertises, or "".
    - A FENCE_WATCHDOG resource among `devices` can restrict the targets with pcmk_host_list.

    The start of a fencing is announced to all members, so the target's SBD daemon learns of it if it can (sbd/watcher.py).
    Pacemaker's counterparts are STONITH_WATCHDOG_ID and remote_op_watchdog_done.
    """
    asked_ms = parse_ms(option) or 0
    limits = [dict(device.parameters).get("pcmk_host_list", "") for device in devices if device.agent == FENCE_WATCHDOG]
    chosen = parse_host_list(limits[0]) if limits else ()
    guarded = {}
    for node, seconds in resets_in_s.items():
        if not (seconds.isascii() and seconds.isdigit() and int(seconds)):
            continue
        if not chosen or is_host_in_list(node, chosen):
            guarded[node] = int(seconds) * 1000
    if not guarded or not (asked_ms or option.strip().startswith("-")):
        return None
    wait_ms = max(asked_ms, *guarded.values())
    times = ((f"pcmk_{action}_timeout", f"{wait_ms + WATCHDOG_REPLY_MARGIN_MS}ms") for action in ("off", "reboot"))
    given = (("pcmk_action_limit", "-1"), ("pcmk_host_list", " ".join(guarded)), *times, (WATCHDOG_WAIT_PARAMETER, str(wait_ms)))
    return FenceDevice(WATCHDOG_DEVICE_ID, WATCHDOG_AGENT, given, tuple(resets_in_s))


def watchdog_wait_ms(parameters: ParameterPairs) -> int:
    """Return how long to wait until the target's watchdog has certainly reset it."""
    return int(dict(parameters)[WATCHDOG_WAIT_PARAMETER])
