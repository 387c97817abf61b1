"""Checks that the SBD timeouts are long enough relative to each other. No I/O.

With a disk, watchdog < msgwait < stonith-timeout must hold. Without a disk, SBD_WATCHDOG_TIMEOUT <
stonith-watchdog-timeout must hold.

A host that receives a fencing message, or loses all its disks, is down once its watchdog expires. The node that
wrote the message waits for msgwait and then considers the host fenced. The fencing action takes that long, so it
must fit into stonith-timeout.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from lxml.etree import _Element as Element

from standfast.base.agent_names import SBD_AGENT, SBD_DISKS_PARAMETER, effective_fence_agent, translate_glue_plugin_parameters
from standfast.base.durations import interval_ms, parse_ms
from standfast.base.primitive_settings import agent_of, fencing_devices, parameters_of
from standfast.base.quoting import quoted
from standfast.base.report import Report, error, warning
from standfast.cib.element_lookup import nvpair_value
from standfast.config.service_defaults import SbdSettings
from standfast.fencing.watchdog_fencing import WATCHDOG_RESET_TIME_ATTRIBUTE
from standfast.scheduler.cluster_options import option_value

STONITH_TIMEOUT_MIN_S = 20
"""The lowest stonith-timeout that the external/sbd agent accepts, however fast the disk is."""
DEFAULT_STONITH_TIMEOUT_S = 60
AUTOMATIC_WATCHDOG_TIMEOUT = -1
"""The value of stonith-watchdog-timeout that means "twice SBD_WATCHDOG_TIMEOUT"."""


class SbdDiskTimeouts(NamedTuple):
    """The timeouts read from an SBD disk on this host. `fault` says why the disk could not be read."""

    path: str
    watchdog_s: int = 0
    msgwait_s: int = 0
    fault: str = ""


class SbdFenceDevice(NamedTuple):
    """A configured fencing device that writes to SBD disks."""

    id: str
    parameters: Mapping[str, str]

    @property
    def disks(self) -> tuple[str, ...]:
        """Return the disks listed in this device's own parameters."""
        return tuple(path for path in self.parameters.get(SBD_DISKS_PARAMETER, "").split(",") if path)


class SbdDiskTimeoutsFix(NamedTuple):
    """A repair for unsafe SBD timeouts: write new timeouts to the SBD disks.

    `seconds` pairs each option of `crm sbd configure` with its value.
    """

    seconds: tuple[tuple[str, int], ...]

    def arguments(self) -> tuple[str, ...]:
        return tuple(f"{name}={value}" for name, value in self.seconds)

    def command(self) -> str:
        return f"crm sbd configure {' '.join(map(quoted, self.arguments()))}"


class ClusterPropertyTimeoutFix(NamedTuple):
    """A repair for unsafe SBD timeouts: set a cluster property, such as stonith-timeout."""

    name: str
    seconds: int

    def command(self) -> str:
        return f"crm configure property {quoted(self.name)}={self.seconds:d}"


class FenceDeviceTimeoutFix(NamedTuple):
    """A repair for unsafe SBD timeouts: set a fencing device's own timeout, such as pcmk_reboot_timeout."""

    device: str
    name: str
    seconds: int

    def command(self) -> str:
        return f"crm resource param {quoted(self.device)} set {quoted(self.name)} {self.seconds:d}"


TimeoutFix = SbdDiskTimeoutsFix | ClusterPropertyTimeoutFix | FenceDeviceTimeoutFix


class UnsafeSbdSetting(NamedTuple):
    """An unsafe SBD setting. `fix` is set if `crm cluster health sbd --fix` can repair the fault by setting a timeout."""

    report: Report
    fix: TimeoutFix | None = None


def _unsafe_setting_with_fix(report: Report, fix: TimeoutFix) -> UnsafeSbdSetting:
    return UnsafeSbdSetting(report._replace(remedy=fix.command()), fix)


def sbd_fence_devices(root: Element) -> tuple[SbdFenceDevice, ...]:
    """Return the fencing devices that use SBD. `root` is a `cib` or `configuration` element."""
    found = []
    for primitive in fencing_devices(root):
        _, _, kind = agent_of(primitive)
        if effective_fence_agent(kind) == SBD_AGENT:
            given = translate_glue_plugin_parameters(kind, tuple(parameters_of(primitive).items()))
            found.append(SbdFenceDevice(primitive.get("id") or "", dict(given)))
    return tuple(found)


def options_by_pacemaker2_name(root: Element) -> dict[str, str]:
    """Return the cluster options under their Pacemaker 2 names. If both names are set, the Pacemaker 3 name wins."""
    section = root.find(".//crm_config")
    if section is None:
        return {}
    names = sorted({pair.get("name") or "" for pair in section.iterfind("cluster_property_set/nvpair")}, reverse=True)
    values = {name: value for name in names if (value := nvpair_value(section, name)) is not None}
    return {re.sub("^fencing-(?=enabled|timeout|watchdog)", "stonith-", name): value for name, value in values.items()}


def disks_in_use(root: Element, settings: SbdSettings) -> tuple[str, ...]:
    """Return the paths of the SBD disks to which fencing messages are written.

    These are the disks that the fencing devices name, or, if they name none, the disks in this host's SBD settings.
    """
    named = [path for device in sbd_fence_devices(root) for path in device.disks]
    return tuple(dict.fromkeys(named or settings.devices))


def watchdog_timeout_s(root: Element, settings: SbdSettings) -> int:
    """Return the seconds after which a lost node is assumed reset by its watchdog, or 0 if watchdog fencing is off."""
    text = options_by_pacemaker2_name(root).get("stonith-watchdog-timeout", "0").strip()
    if text.startswith("-"):
        return 2 * settings.watchdog_timeout_s
    return -(-(parse_ms(text) or 0) // 1000)


def fencing_timeout_ms(root: Element) -> int:
    """Return stonith-timeout, the time limit of a fencing action."""
    return interval_ms(option_value(root, "fencing-timeout")) or DEFAULT_STONITH_TIMEOUT_S * 1000


def min_fencing_timeout_s(msgwait_s: int) -> int:
    """Return the lowest safe stonith-timeout for disk-based fencing: msgwait plus a 20 % margin."""
    return max(STONITH_TIMEOUT_MIN_S, -(-12 * msgwait_s // 10))


def check_sbd_timeouts(
    root: Element,
    settings: SbdSettings,
    disks: Sequence[SbdDiskTimeouts],
    *,
    has_third_vote: bool = False,
    real_path: Callable[[str], str] = str,
) -> tuple[UnsafeSbdSetting, ...]:
    """Return a fault with a suggested fix for each unsafe SBD setting. A cluster without SBD gets none.

    `real_path` resolves a disk's aliases to one canonical path.
    """
    if option_value(root, "fencing-enabled") == "false":
        return ()
    return (
        *map(UnsafeSbdSetting, _check_devices_and_hosts_share_disks(sbd_fence_devices(root), settings, real_path)),
        *_check_disks(sbd_fence_devices(root), root, disks),
        *_check_watchdog_timeout(root, settings, disks),
        *map(UnsafeSbdSetting, watchdog_fencing_errors(root, has_third_vote=has_third_vote)),
    )


def nodes_with_watchdog_reset(root: Element) -> set[str]:
    """Return the names of the nodes that have reported that their watchdog resets them if they are cut off from the cluster."""
    nodes = root.iterfind(".//nodes/node")
    return {
        node.get("uname") or ""
        for node in nodes
        if any(pair.get("name") == WATCHDOG_RESET_TIME_ATTRIBUTE for pair in node.iter("nvpair"))
    }


def watchdog_fencing_errors(root: Element, *, has_third_vote: bool) -> Iterator[Report]:
    """Yield an error for each reason why diskless SBD (fencing by watchdog alone) cannot work in this cluster.

    Every node needs a watchdog, and a two-node cluster needs a third vote, such as a quorum device. Pacemaker refuses to start
    on a node where these conditions are not met.
    """
    nodes = [node for node in root.iterfind(".//nodes/node") if node.get("type", "member") in ("member", "normal")]
    if not watchdog_timeout_s(root, SbdSettings()) or option_value(root, "fencing-enabled") == "false":
        return
    if bare := [name for node in nodes if (name := node.get("uname") or "") not in nodes_with_watchdog_reset(root)]:
        what = f"stonith-watchdog-timeout does not fence {', '.join(bare)}: no watchdog resets that host if it is lost"
        why = "diskless SBD requires Standfast's own sbd; ClusterLabs' sbd gets no state from this cluster"
        yield error("sbd.unguarded", what, why, "crm cluster init sbd -S; if the sbd package is installed, remove it first")
    if len(nodes) == 2 and not has_third_vote:
        what = "with stonith-watchdog-timeout both nodes are reset when they lose each other"
        why = "neither has a majority, and there is no third vote"
        yield error(
            "sbd.two-nodes", what, why, "a third node, a third vote (docs/third-vote.md), or a disk: crm cluster init sbd -s DISK"
        )


def _check_devices_and_hosts_share_disks(
    devices: Sequence[SbdFenceDevice], settings: SbdSettings, real_path: Callable[[str], str]
) -> Iterator[Report]:
    """Yield an error for each fencing device that writes to different disks than the hosts read."""
    read = {real_path(path) for path in settings.devices}
    for device in devices:
        if read and device.disks and {real_path(path) for path in device.disks} != read:
            what = f"{device.id} writes to {' and '.join(device.disks)}, and the hosts read {' and '.join(settings.devices)}"
            why = "a host that is fenced may keep running while its services start elsewhere"
            remedy = f"crm cluster init sbd {' '.join(f'-s {quoted(path)}' for path in settings.devices)}"
            yield error("sbd.other-disks", what, why, remedy)


def _check_disks(
    devices: Sequence[SbdFenceDevice], root: Element, disks: Sequence[SbdDiskTimeouts]
) -> Iterator[UnsafeSbdSetting]:
    if not devices:
        return
    if not disks:
        what = f"{devices[0].id} has no disk to write to"
        yield UnsafeSbdSetting(
            error("sbd.no-disk", what, "neither it nor SBD_DEVICE names one", "crm cluster init sbd -s DEVICE")
        )

    for disk in disks:
        if disk.fault:
            lost = "crm cluster init sbd -s ANOTHER" if len(disks) == 1 else f"crm sbd device remove {quoted(disk.path)}"
            remedy = f"if it is attached: crm sbd device add {quoted(disk.path)}; if it is gone for good: {lost}"
            yield UnsafeSbdSetting(error("sbd.disk", f"{disk.path} is not an SBD disk here", disk.fault, remedy))
        elif disk.msgwait_s < 2 * disk.watchdog_s:
            what = f"msgwait of {disk.path} is too short: {disk.msgwait_s} s, with {disk.watchdog_s} s for the watchdog"
            why = "a host may keep running while its services start elsewhere"
            yield _unsafe_setting_with_fix(
                error("sbd.msgwait", what, why), SbdDiskTimeoutsFix((("msgwait-timeout", 2 * disk.watchdog_s),))
            )

    readable = [disk for disk in disks if not disk.fault]
    if len({(disk.watchdog_s, disk.msgwait_s) for disk in readable}) > 1:
        longest = max(readable, key=lambda disk: disk.msgwait_s)
        what = f"the timeouts of {' and '.join(disk.path for disk in readable)} differ"
        fix = SbdDiskTimeoutsFix((("watchdog-timeout", longest.watchdog_s), ("msgwait-timeout", longest.msgwait_s)))
        yield _unsafe_setting_with_fix(
            warning("sbd.disks-differ", what, "each host uses those of the first disk that it reads"), fix
        )

    needed_s = min_fencing_timeout_s(max((disk.msgwait_s for disk in readable), default=0))
    yield from _check_fencing_timeouts(devices, root, needed_s)


def _check_fencing_timeouts(devices: Sequence[SbdFenceDevice], root: Element, needed_s: int) -> Iterator[UnsafeSbdSetting]:
    """Yield an error for each fencing timeout that expires before msgwait, because such fencing can never succeed."""
    why = "it expires before msgwait, so fencing never succeeds, and nothing starts elsewhere"
    action = option_value(root, "fencing-action")
    is_general_used = False
    for device in devices:
        name = f"pcmk_{'off' if action in ('off', 'poweroff') else 'reboot'}_timeout"
        own_ms = parse_ms(device.parameters.get(name))
        is_general_used |= not own_ms
        if own_ms and own_ms < needed_s * 1000:
            what = f"{name} of {device.id} is too short: {own_ms / 1000:g} s"
            yield _unsafe_setting_with_fix(
                error("sbd.fencing-timeout", what, why), FenceDeviceTimeoutFix(device.id, name, needed_s)
            )
    given_ms = fencing_timeout_ms(root)
    if is_general_used and given_ms < needed_s * 1000:
        what = f"stonith-timeout is too short: {given_ms / 1000:g} s"
        yield _unsafe_setting_with_fix(
            error("sbd.fencing-timeout", what, why), ClusterPropertyTimeoutFix("stonith-timeout", needed_s)
        )


def _check_watchdog_timeout(root: Element, settings: SbdSettings, disks: Sequence[SbdDiskTimeouts]) -> Iterator[UnsafeSbdSetting]:
    """Yield a fault if stonith-watchdog-timeout is too short for SBD_WATCHDOG_TIMEOUT, or is set although SBD uses a disk."""
    waits_s, fed_s = watchdog_timeout_s(root, settings), settings.watchdog_timeout_s
    if not waits_s:
        return
    if disks or settings.devices:
        what = "stonith-watchdog-timeout is set, and the hosts have an SBD disk"
        why = "a host that still reads its disk feeds its watchdog, and keeps running while the others assume it is off"
        yield _unsafe_setting_with_fix(
            error("sbd.watchdog-and-disk", what, why), ClusterPropertyTimeoutFix("stonith-watchdog-timeout", 0)
        )
    elif waits_s < fed_s:
        what = f"stonith-watchdog-timeout is too short: {waits_s} s, with SBD_WATCHDOG_TIMEOUT={fed_s}"
        why = "a lost host may keep running while its services start elsewhere"
        yield _unsafe_setting_with_fix(
            error("sbd.watchdog-timeout", what, why), ClusterPropertyTimeoutFix("stonith-watchdog-timeout", 2 * fed_s)
        )
    elif waits_s < 2 * fed_s:
        what = f"stonith-watchdog-timeout leaves no margin: {waits_s} s, with SBD_WATCHDOG_TIMEOUT={fed_s}"
        yield _unsafe_setting_with_fix(
            warning("sbd.watchdog-timeout", what), ClusterPropertyTimeoutFix("stonith-watchdog-timeout", 2 * fed_s)
        )
