"""Reads the state of SBD on this host: its settings file, whether its daemon runs, and which disks the daemon can read.

This module calls the SBD daemon the watcher. It does not access the disks itself, and
config/service_defaults.py interprets the settings.
"""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from standfast.base.report import Refused, Report, warning
from standfast.config.service_defaults import SBD_SETTINGS_FILES, SbdSettings, parse_sbd_settings
from standfast.host.atomic_file import write_file
from standfast.host.process_status import living_processes, read_process

SOFTDOG_CODE = "sbd.softdog"
SETTINGS_FILE_BYTES_MAX = 1 << 20
STANDFAST_WATCHER, CLUSTERLABS_WATCHER = "sf-watchdog", "sbd"
"""The process names of Standfast's SBD watcher and of ClusterLabs' sbd, as ps shows them."""
SERVANT_PROCESS_TITLE = "sbd: watcher: {} - slot:"
"""The process title of the child that ClusterLabs' sbd runs for each disk.

The child takes this title after it has read the disk, and exits at the first failed read (servant_md in sbd-md.c).
"""
SUFFICIENT_WATCHDOG_TIMEOUT_S_MIN = 3
"""The shortest watchdog timeout with which a host without disks is reset within twice that timeout."""
DISK_STATE_WRITE_INTERVAL_S = 1
"""How often Standfast's SBD daemon writes the file that says which SBD disks it can read."""


def settings_file() -> Path | None:
    """Return the SBD settings file that applies on this host, or None if there is none."""
    return next((Path(name) for name in SBD_SETTINGS_FILES if Path(name).is_file()), None)


def read_settings() -> SbdSettings:
    """Return this host's SBD settings, or the defaults if it has no file. Raise Refused if `sbd` would reject them."""
    file = settings_file()
    text = ""
    if file is not None:
        with contextlib.suppress(OSError), file.open("rb") as opened:
            text = opened.read(SETTINGS_FILE_BYTES_MAX).decode(errors="replace")
    return parse_sbd_settings(text, str(file or SBD_SETTINGS_FILES[0]))


class WatcherState(NamedTuple):
    """Whether an SBD daemon (the watcher) runs on this host, and how soon it resets the host after losing the cluster.

    `resets_in_s` is the longest time from the last confirmation of this host's cluster membership to the reset. It
    is 0 if no reset is guaranteed. That is the case if a shared disk can keep the host alive, or if the daemon does
    not monitor the membership.
    """

    is_there: bool = False
    resets_in_s: int = 0


def read_watcher_state() -> WatcherState:
    """Return whether an SBD daemon (the watcher) runs on this host, and how soon it is certain to reset a lost node.

    Only Standfast's own watcher can guarantee a reset time. ClusterLabs' sbd cannot, because it relies on Pacemaker and
    Corosync when it has no disk.
    """
    try:
        settings = read_settings()
    except Refused:
        return WatcherState()
    name = running_watcher_name(settings.pid_file)
    if name != STANDFAST_WATCHER or _is_config_newer_than_watcher(settings_file(), settings.pid_file):
        return WatcherState(bool(name))
    return WatcherState(is_there=True, resets_in_s=guaranteed_reset_s(settings))


def guaranteed_reset_s(settings: SbdSettings) -> int:
    """Return how soon Standfast's watcher resets a host for which the cluster no longer vouches, or 0 if it may never do so."""
    if settings.devices or not (settings.asks_cluster and settings.watchdog_device):
        return 0
    timeout_s = settings.watchdog_timeout_s
    # With a very short timeout, the watcher keeps feeding for one read timeout and one loop (WatcherSettings in sbd/watcher.py).
    feeds_s = timeout_s if timeout_s >= SUFFICIENT_WATCHDOG_TIMEOUT_S_MIN else settings.read_timeout_s + 2
    dump_s = settings.crashdump_timeout_s if settings.action == "crashdump" else 0
    return feeds_s + timeout_s + dump_s


def is_watcher_running() -> bool:
    return read_watcher_state().is_there


def software_watchdog_warnings(watchdogs_folder: Path = Path("/sys/class/watchdog")) -> Iterator[Report]:
    """Warn if the running watcher relies on softdog. Releases up to 0.9.0 chose that without being asked."""
    with contextlib.suppress(OSError, Refused):
        settings = read_settings()
        if not settings.watchdog_device or not running_watcher_name(settings.pid_file):
            return
        name = Path(settings.watchdog_device).resolve().name
        identity = watchdogs_folder / ("watchdog0" if name == "watchdog" else name) / "identity"
        if identity.read_text().strip() == "Software Watchdog":
            why = "if its kernel hangs, it counts as fenced although nothing resets it"
            remedy = "add a real or virtual watchdog, and set up SBD again with -w DEVICE (docs/fencing.md)"
            yield warning(SOFTDOG_CODE, "SBD on this host relies on softdog", why, remedy)


def running_watcher_name(pid_file: str) -> str:
    """Return the process name of the running SBD watcher, or "" if none is running."""
    try:
        process = read_process(int(Path(pid_file).read_text().split()[0]))
    except (OSError, ValueError, IndexError):
        return ""
    return process.name if process.name in (STANDFAST_WATCHER, CLUSTERLABS_WATCHER) and not process.has_ended else ""


def publish_disk_states(pid_file: Path, readable_until_us: dict[str, int]) -> None:
    """Write the world-readable file from which other processes learn which disks the SBD daemon can read.

    `readable_until_us` gives, for each disk, the time (CLOCK_MONOTONIC) until which it counts as readable. Raises OSError.
    """
    write_file(f"{pid_file}.disks", json.dumps(readable_until_us).encode(), 0o644, is_durable=False)


def readability_by_disk() -> dict[str, bool]:
    """Return, for each configured SBD disk, whether the SBD daemon can read it. All values are False if the daemon has exited.

    Raises Refused, OSError or ValueError.
    """
    settings = read_settings()
    if not settings.devices:
        return {}
    if running_watcher_name(settings.pid_file) == CLUSTERLABS_WATCHER:
        titles = _child_process_titles(Path(settings.pid_file).read_text().split()[0])
        return {path: any(title.startswith(SERVANT_PROCESS_TITLE.format(path)) for title in titles) for path in settings.devices}
    until_us: dict[str, int] = {}
    with contextlib.suppress(FileNotFoundError):
        until_us = json.loads(Path(f"{settings.pid_file}.disks").read_text())
    noted_us = (time.monotonic() - 2 * DISK_STATE_WRITE_INTERVAL_S) * 1e6
    return {path: until_us.get(path, 0) > max(noted_us, 0) for path in settings.devices}


def _child_process_titles(pid: str) -> list[str]:
    titles = []
    for process in living_processes():
        if str(process.parent_pid) == pid:
            with contextlib.suppress(OSError):  # The process has just exited.
                titles.append(Path(f"/proc/{process.pid}/cmdline").read_text(errors="replace"))
    return titles


def _is_config_newer_than_watcher(settings: Path | None, pid_file: str) -> bool:
    """Return True if the settings file has changed since the SBD daemon started, so that the daemon may use other settings."""
    try:
        return settings is not None and settings.stat().st_mtime >= Path(pid_file).stat().st_mtime
    except OSError:
        return True
