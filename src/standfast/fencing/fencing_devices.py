"""Fencing devices: which one fences which node (host lists, levels, order), their pcmk_* parameters, and the watchdog.

A parameter that cannot be read takes its default, as in Pacemaker.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from standfast.base.agent_names import FENCE_WATCHDOG
from standfast.base.durations import parse_ms
from standfast.base.fencing_configuration import FenceDevice, FenceLevel, FencingConfiguration, Pairs

HOSTS_MAX = 4096
DEFAULT_TRIES = 2


ALTERNATIVES_MAX = 64
PATTERN_CHARS_MAX = 512

Step = tuple[FenceDevice, str]
"""One device and what it has to do."""


def knows(device: FenceDevice, target: str) -> bool | None:
    """Whether the device fences the target; None when only its agent can say."""
    given = dict(device.parameters)
    listed = host_list(given.get("pcmk_host_list", ""))
    names = (*listed, *host_map(given.get("pcmk_host_map", "")))
    check = given.get("pcmk_host_check", "").lower() or ("static-list" if names else "")
    if check == "static-list":
        return is_listed(target, names)
    return True if check == "none" else None


def usable(configuration: FencingConfiguration, target: str) -> tuple[FenceDevice, ...]:
    """The devices that may fence the target, by priority, those that say so before those that have to be asked; its own watchdog
    last."""
    found = [(device, knows(device, target)) for device in configuration.devices]
    fit = [(device, known) for device, known in found if known is not False]
    return tuple(device for device, _ in sorted(fit, key=_order))


def alternatives(configuration: FencingConfiguration, target: str, action: str) -> tuple[tuple[Step, ...], ...]:
    """What to try, in order: each is a chain of which every step must succeed. Empty: nothing is known that could fence it.

    With several devices in a level, a reboot is all of them off and then all on (Pacemaker's remapping): a host with two power
    supplies is off only when both are. Access is given back by all devices that take it (unfencing): a host with two paths to
    its disks needs both.
    """
    if action == "on" and (unfencing := [device for device in usable(configuration, target) if device.unfences]):
        return (tuple((device, action) for device in unfencing),)
    levels = levels_of(configuration, target)
    last = tuple(((device, action),) for device in usable(configuration, target) if device.agent == AGENT and action != "on")
    if not levels:
        others = [device for device in usable(configuration, target) if device.agent != AGENT]
        return (*(((device, action),) for device in others[:ALTERNATIVES_MAX]), *last)

    by_id = {device.id: device for device in configuration.devices}
    out = []
    for level in levels:
        devices = [by_id[name] for name in level.devices if name in by_id]
        if len(devices) != len(level.devices) or not devices:
            continue
        if action == "reboot" and len(devices) > 1:
            out.append(tuple((d, "off") for d in devices) + tuple((d, "on") for d in devices))
        else:
            out.append(tuple((device, action) for device in devices))

    return (*out[:ALTERNATIVES_MAX], *(chain for chain in last if chain not in out))


def levels_of(configuration: FencingConfiguration, target: str) -> tuple[FenceLevel, ...]:
    """The target's levels, first one first: those for its name, otherwise those by pattern, otherwise those by attribute."""
    attributes = dict(dict(configuration.attributes).get(target, ()))
    for kind in ("target", "target-pattern", "target-attribute"):
        found = [level for level in configuration.levels if level.kind == kind and _is_for(level, target, attributes)]
        if found:
            return tuple(sorted(found, key=lambda level: level.index))
    return ()


def _is_for(level: FenceLevel, target: str, attributes: dict[str, str]) -> bool:
    if level.kind == "target":
        return level.key.lower() == target.lower()
    if level.kind == "target-attribute":
        return attributes.get(level.key) == level.value
    try:
        return len(level.key) <= PATTERN_CHARS_MAX and re.search(level.key, target, re.IGNORECASE) is not None
    except re.error:
        return False


def _order(found: tuple[FenceDevice, bool | None]) -> tuple[bool, int, bool]:
    device, known = found
    text = dict(device.parameters).get("priority", "0")
    priority = int(text) if re.fullmatch(r"-?\d{1,9}", text, re.ASCII) else 0
    return device.agent == AGENT, -priority, known is None


def duration_ms(text: str | None, default_ms: int) -> int:
    """`60`, `60s`, `1min`, `500ms` in milliseconds."""
    value = parse_ms(text)
    return default_ms if value is None else value


def host_list(text: str) -> tuple[str, ...]:
    """pcmk_host_list, or what an agent's `list` prints: names between blanks, commas, semicolons and line ends."""
    return tuple(re.split(r"[\s,;]+", text.strip())[:HOSTS_MAX]) if text.strip() else ()


def host_map(text: str) -> dict[str, str]:
    r"""pcmk_host_map: `node1:1;node2:2,3`. A backslash takes the next character as it is (`node1:plug\;1`)."""
    found: dict[str, str] = {}
    for entry in re.findall(r"(?:\\.|[^;\s\\])+", text)[:HOSTS_MAX]:
        match = re.match(r"((?:\\.|[^:=\\])+)[:=](.*)", entry)
        if match:
            found[_plain(match[1])] = _plain(match[2])
    return found


def is_listed(host: str, hosts: Iterable[str]) -> bool:
    """Whether the host is one of these. Its name counts without letter case, as in Pacemaker."""
    return host.lower() in {name.lower() for name in hosts}


def mapped(host: str, text: str) -> str | None:
    """The host's value in a map (`node1:1;node2:2`), None where it has none. Letter case does not count."""
    return {name.lower(): value for name, value in host_map(text).items()}.get(host.lower())


def _plain(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text)


def timeout_ms(parameters: Pairs, action: str, default_ms: int) -> int:
    """pcmk_ACTION_timeout."""
    return duration_ms(dict(parameters).get(f"pcmk_{action}_timeout"), default_ms) or default_ms


def tries(parameters: Pairs, action: str) -> int:
    """pcmk_ACTION_retries: how often the agent is run at most."""
    text = dict(parameters).get(f"pcmk_{action}_retries", "")
    return max(1, int(text)) if text.isascii() and text.isdigit() and len(text) < 4 else DEFAULT_TRIES


def delay_ms(parameters: Pairs, target: str, chance: int) -> int:
    """pcmk_delay_base (one for all, or `node1:5s;node2:0`), and up to pcmk_delay_max at random. `chance` is any number >= 0."""
    given = dict(parameters)
    base_text = given.get("pcmk_delay_base", "")
    base = duration_ms(mapped(target, base_text) or "0" if ":" in base_text or "=" in base_text else base_text, 0)
    most = duration_ms(given.get("pcmk_delay_max"), 0)
    return base + (chance % (most - base + 1) if most > base else 0)


def action_limit(parameters: Pairs) -> int:
    """pcmk_action_limit: how many actions the device takes at a time; a negative number means any."""
    text = dict(parameters).get("pcmk_action_limit", "1")
    number = int(text) if re.fullmatch(r"-?\d{1,4}", text, re.ASCII) else 1
    return 1_000 if number < 0 else max(1, number)


ID = "watchdog"
"""What levels call the device, and the only id that a resource of FENCE_WATCHDOG may have."""
AGENT = "#watchdog"
"""No release runs an agent of that name: one that knows nothing of this refuses the job, and another node gets it."""
ATTRIBUTE = "watchdog-reset-s"
"""Of the node in the configuration, so that it is known of one that has not been seen since all of them were down."""
WAIT = "wait_ms"
ANSWER_MS = 5_000


def built_in(option: str, resets_in_s: Mapping[str, str], devices: Iterable[FenceDevice]) -> FenceDevice | None:
    """The watchdog as a device (`stonith-watchdog-timeout`, the `option`); None if no node can be fenced that way.

    A lost node's own watchdog resets it, and the others wait until it has. `resets_in_s` is how long each node says that takes,
    "" if it does not say. Every member is told that a fencing has begun, and the target's watcher hears that if it can
    (sbd/watcher.py). A resource of FENCE_WATCHDOG may limit the targets by pcmk_host_list. (Pacemaker: STONITH_WATCHDOG_ID,
    remote_op_watchdog_done.)
    """
    asked_ms = parse_ms(option) or 0
    limits = [dict(device.parameters).get("pcmk_host_list", "") for device in devices if device.agent == FENCE_WATCHDOG]
    chosen = host_list(limits[0]) if limits else ()
    guarded = {
        node: int(seconds) * 1000
        for node, seconds in resets_in_s.items()
        if seconds.isascii() and seconds.isdigit() and int(seconds) and (not chosen or is_listed(node, chosen))
    }
    if not guarded or not (asked_ms or option.strip().startswith("-")):
        return None
    wait_ms = max(asked_ms, *guarded.values())
    times = ((f"pcmk_{action}_timeout", f"{wait_ms + ANSWER_MS}ms") for action in ("off", "reboot"))
    given = (("pcmk_action_limit", "-1"), ("pcmk_host_list", " ".join(guarded)), *times, (WAIT, str(wait_ms)))
    return FenceDevice(ID, AGENT, given, tuple(resets_in_s))


def wait_ms(parameters: Pairs) -> int:
    """How long the target may take to be down."""
    return int(dict(parameters)[WAIT])
