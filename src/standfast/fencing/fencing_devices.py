"""Selects the devices that can fence a node (host lists, host maps, priority), and parses their pcmk_* parameters.

As in Pacemaker, an invalid parameter value falls back to its default.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from standfast.base.cib_values import is_false, is_true
from standfast.base.durations import parse_duration_ms
from standfast.base.fencing_configuration import FenceDevice, FencingConfiguration, ParameterPairs

HOST_LIST_ENTRIES_MAX = 4096
DEFAULT_ACTION_ATTEMPTS = 2
FENCING_ANSWER_TIMEOUT_S = 900
"""How long a command waits for a fencing result. The coordinator gives up by itself once each level has had its time."""
HOST_CHECK_TIMEOUT_MS_MIN = 20_000
"""The default time for an agent's `list` or `status` is that of the fencing action, but at least this much."""
_AGENT_ACTION_BY_HOST_CHECK = {"static-list": "", "none": "", "dynamic-list": "list", "status": "status"}


def can_fence(device: FenceDevice, target: str) -> bool | None:
    """Return whether the device can fence the target according to its configuration, or None if its agent must be asked.

    If rules give the device other parameters on some nodes, the most favourable answer counts.
    """
    answers = {covers_target(parameters, target) for parameters in parameter_sets(device)}
    return next(answer for answer in (True, None, False) if answer in answers)


def parameter_sets(device: FenceDevice) -> set[ParameterPairs]:
    """Return the device's parameters on each node that may run it, or its general ones if there is no such node."""
    return {device.parameters_on(node) for node in device.nodes} if device.special else {device.parameters}


def covers_target(parameters: ParameterPairs, target: str) -> bool | None:
    """Return whether a device with these parameters can fence the target, or None if its agent must be asked."""
    check = _configured_host_check(parameters)
    if check == "static-list":
        return is_host_in_list(target, _configured_hosts(parameters))
    if check == "none":
        return True
    return None


def host_check_actions(parameters: ParameterPairs, agent_actions: Collection[str]) -> tuple[str, ...]:
    """Return the agent's actions that show whether the device can fence a node. The second one stands in if the first fails."""
    if check := _configured_host_check(parameters):
        action = _AGENT_ACTION_BY_HOST_CHECK[check]
        return (action,) if action else ()
    return tuple(action for action in ("list", "status") if action in agent_actions)


def host_check_timeout_ms(parameters: ParameterPairs, action: str, fencing_timeout_ms: int) -> int:
    """Return the timeout of the agent's `list` or `status`, which precedes a fencing action with `fencing_timeout_ms`."""
    return action_timeout_ms(parameters, action, max(fencing_timeout_ms, HOST_CHECK_TIMEOUT_MS_MIN))


def _configured_host_check(parameters: ParameterPairs) -> str:
    """Return pcmk_host_check. If it is unset or invalid, return `static-list` for a device that names hosts, and otherwise ""."""
    check = dict(parameters).get("pcmk_host_check", "").lower()
    if check in _AGENT_ACTION_BY_HOST_CHECK:
        return check
    return "static-list" if _configured_hosts(parameters) else ""


def _configured_hosts(parameters: ParameterPairs) -> tuple[str, ...]:
    given = dict(parameters)
    return (*parse_host_list(given.get("pcmk_host_list", "")), *parse_host_map(given.get("pcmk_host_map", "")))


def usable_devices(configuration: FencingConfiguration, target: str) -> tuple[FenceDevice, ...]:
    """Return the devices that may be able to fence the target, by priority, with the watchdog last.

    If priorities are equal, devices that are configured for the target come first. They are followed by the devices whose
    agent must first be asked whether it can fence the target.
    """
    found = [(device, can_fence(device, target)) for device in configuration.devices]
    fit = [(device, known) for device, known in found if known is not False]
    return tuple(device for device, _ in sorted(fit, key=_device_sort_key))


def _device_sort_key(candidate: tuple[FenceDevice, bool | None]) -> tuple[bool, int, bool]:
    device, known = candidate
    text = dict(device.parameters).get("priority", "0")
    priority = int(text) if re.fullmatch(r"-?\d{1,9}", text, re.ASCII) else 0
    return device.agent == WATCHDOG_AGENT, -priority, known is None


def parse_host_list(text: str) -> tuple[str, ...]:
    """Split pcmk_host_list, or the output of an agent's `list` action, at whitespace, commas and semicolons."""
    return tuple(re.findall(r"[^\s,;]+", text)[:HOST_LIST_ENTRIES_MAX])


def parse_host_map(text: str) -> dict[str, str]:
    r"""Parse pcmk_host_map, such as `node1:1;node2:2,3`. A backslash escapes the next character (`node1:plug\;1`)."""
    found: dict[str, str] = {}
    for entry in re.findall(r"(?:\\.|[^;\s\\])+", text)[:HOST_LIST_ENTRIES_MAX]:
        match = re.match(r"((?:\\.|[^:=\\])+)[:=](.*)", entry)
        if match:
            found[_unescape(match[1])] = _unescape(match[2])
    return found


def is_host_in_list(host: str, hosts: Iterable[str]) -> bool:
    """Return True if `host` is in `hosts`, ignoring case as Pacemaker does."""
    return host.lower() in {name.lower() for name in hosts}


def host_map_value(host: str, text: str) -> str | None:
    """Look up the host, ignoring case, in a map such as `node1:1;node2:2`. Return None if it has no entry."""
    return {name.lower(): value for name, value in parse_host_map(text).items()}.get(host.lower())


def _unescape(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text)


def agent_action(parameters: ParameterPairs, action: str) -> str:
    """Return the action that the agent gets in place of `action` (pcmk_ACTION_action).

    Up to Pacemaker 2.1, the parameter `action=off` is another way to write pcmk_reboot_action=off.
    """
    given = dict(parameters)
    default = "off" if action == "reboot" and given.get("action") == "off" else action
    return given.get(f"pcmk_{action}_action", default)


def action_timeout_ms(parameters: ParameterPairs, action: str, default_ms: int) -> int:
    """Return the device's pcmk_ACTION_timeout, or the default if that is unset or zero."""
    return parse_duration_ms(dict(parameters).get(f"pcmk_{action}_timeout")) or default_ms


def action_attempts_max(parameters: ParameterPairs, action: str) -> int:
    """Return the maximum number of attempts for the action (pcmk_ACTION_retries)."""
    text = dict(parameters).get(f"pcmk_{action}_retries", "")
    if text.isascii() and text.isdigit() and len(text) < 4:
        return max(1, int(text))
    return DEFAULT_ACTION_ATTEMPTS


def requires_off_status(parameters: ParameterPairs, *, is_contradicted: bool) -> bool:
    """Return True if an `off` that the device's status has not confirmed fails. By default, it does if the status says "on".

    pcmk_off_verify, which Pacemaker lacks, decides for a status that contradicts and for one that hangs alike.
    """
    stated = dict(parameters).get("pcmk_off_verify", "")
    return not is_false(stated) if is_contradicted else is_true(stated)


def concurrent_action_limit(parameters: ParameterPairs) -> int:
    """Return how many actions the device may run concurrently (pcmk_action_limit). A negative setting means unlimited."""
    text = dict(parameters).get("pcmk_action_limit", "1")
    number = int(text) if re.fullmatch(r"-?\d{1,4}", text, re.ASCII) else 1
    if number < 0:
        return 1_000
    return max(1, number)


WATCHDOG_AGENT = "#watchdog"
"""The placeholder agent name of the device that stands for watchdog fencing.

The name is invalid on purpose. A node whose release has no watchdog fencing therefore rejects the fencing request, and another
node is asked instead.
"""
