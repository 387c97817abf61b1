"""Applies the fencing topology: which levels apply to a node, and in which order their devices are tried."""

from __future__ import annotations

import re

from standfast.base.fencing_configuration import FenceDevice, FenceLevel, FencingConfiguration
from standfast.base.posix_regex import compile_posix_regex
from standfast.fencing.fencing_devices import WATCHDOG_AGENT, can_fence, usable_devices

FENCING_ALTERNATIVES_MAX = 64
TARGET_PATTERN_CHARS_MAX = 512

DeviceAndAction = tuple[FenceDevice, str]
"""A fencing device and the action that it must perform."""


def fencing_alternatives(
    configuration: FencingConfiguration, target: str, action: str
) -> tuple[tuple[DeviceAndAction, ...], ...]:
    """Return the ways to fence the target, in the order in which to try them. Each is a chain of steps that must all succeed.

    If a level has several devices, a reboot turns them all off and then all on (Pacemaker's remapping), because a host with
    two power supplies is off only when both are. Unfencing uses all devices that support it, because a host with two paths to
    its disks needs both.

    A level is left out if one of its devices is missing or does not cover the target. The board of another host would turn that
    host off, and the wait for a watchdog that the target lacks would prove nothing.
    """
    if action == "on" and (unfencing := [device for device in usable_devices(configuration, target) if device.unfences]):
        return (tuple((device, action) for device in unfencing),)
    levels = fencing_levels_for_target(configuration, target)
    last = tuple(
        ((device, action),)
        for device in usable_devices(configuration, target)
        if device.agent == WATCHDOG_AGENT and action != "on"
    )
    if not levels:
        others = [device for device in usable_devices(configuration, target) if device.agent != WATCHDOG_AGENT]
        return (*(((device, action),) for device in others[:FENCING_ALTERNATIVES_MAX]), *last)

    by_id = {device.id: device for device in configuration.devices if can_fence(device, target) is not False}
    out = []
    for level in levels:
        devices = [by_id[name] for name in level.devices if name in by_id]
        if len(devices) != len(level.devices) or not devices:
            continue
        if action == "reboot" and len(devices) > 1:
            out.append(tuple((d, "off") for d in devices) + tuple((d, "on") for d in devices))
        else:
            out.append(tuple((device, action) for device in devices))

    return (*out[:FENCING_ALTERNATIVES_MAX], *(chain for chain in last if chain not in out))


def fencing_levels_for_target(configuration: FencingConfiguration, target: str) -> tuple[FenceLevel, ...]:
    """Return the fencing levels that apply to the node `target`, sorted by index.

    Use the levels that name the node. If there are none, use those that match it by pattern, or else those that
    match by node attribute.
    """
    attributes = dict(dict(configuration.attributes).get(target, ()))
    for kind in ("target", "target-pattern", "target-attribute"):
        found = [
            level for level in configuration.levels if level.kind == kind and _level_matches_target(level, target, attributes)
        ]
        if found:
            return tuple(sorted(found, key=lambda level: level.index))
    return ()


def _level_matches_target(level: FenceLevel, target: str, attributes: dict[str, str]) -> bool:
    if level.kind == "target":
        return level.key.lower() == target.lower()
    if level.kind == "target-attribute":
        return attributes.get(level.key) == level.value
    try:
        return (
            len(level.key) <= TARGET_PATTERN_CHARS_MAX
            and compile_posix_regex(level.key, re.IGNORECASE).search(target) is not None
        )
    except re.error:
        return False
