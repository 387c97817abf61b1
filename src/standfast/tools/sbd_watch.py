"""`sbd watch` waits for an SBD disk and daemonizes. The parent exits once the watchdog is armed, as systemd expects."""

from __future__ import annotations

import asyncio
import fcntl
import math
import os
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TextIO

from standfast.base.report import Refused, Report, error, warning
from standfast.client.local_files import RUN_DIR
from standfast.config.cluster_config import LoggingConfig
from standfast.config.service_defaults import SbdSettings
from standfast.host.sbd_host import guaranteed_reset_s
from standfast.runtime.host_watchdog import HostReset, WatchdogDevice
from standfast.runtime.local_host import lock_memory_and_raise_priority
from standfast.runtime.logs import SubsystemLogger
from standfast.runtime.sbd_disk_tasks import run_on_disks
from standfast.runtime.sbd_watcher_process import SbdWatcherRunner
from standfast.runtime.supervisor import set_process_name
from standfast.sbd.disk_format import Header, encode_header_sector, parse_header
from standfast.sbd.watcher import ResetHost, WatcherSettings

LOG_FLUSH_TIMEOUT_S = 0.5
"""The longest time for which SBD delays resetting the host, so that its last log message can be written."""
BOOT_PHASE_UPTIME_S_MAX = 600
"""The uptime in seconds below which the host counts as booting. During boot, SBD by default waits for its disks indefinitely."""


def watch(settings: SbdSettings, node: str, *, is_trial: bool) -> bool:
    """Start the SBD daemon (the watcher) in the background, and return True once it has armed the watchdog.

    `is_trial` selects a test mode, in which the watcher exits instead of resetting the host.
    """
    diskless = Header(512, settings.watchdog_timeout_s, msgwait_s=2 * settings.watchdog_timeout_s)
    header = _wait_for_first_disk_header(settings) if settings.devices else diskless
    # The delay keeps a fenced host away until its peers count it as reset. That began before the boot, so a later start by
    # hand need not wait. If it did, a peer that has started meanwhile could fence this host as missing.
    delay_s = header.msgwait_s if settings.start_delay_s < 0 else settings.start_delay_s
    time.sleep(max(0, delay_s - time.monotonic()))
    with _lock_pid_file(Path(settings.pid_file)) as pid_file:
        return _fork_and_wait_until_ready(lambda armed: _run_watcher(settings, header, node, pid_file, armed, is_trial=is_trial))


def _wait_for_first_disk_header(settings: SbdSettings) -> Header:
    """Wait until one SBD disk is readable, and return its header. Raise Refused on timeout.

    Any disk will do, because all disks must have the same timeouts in their headers.

    After a power failure, storage often comes up later than the hosts. Giving up then would leave the cluster down until
    someone starts it. During boot this function therefore waits forever, unless a timeout was configured.
    """
    began_s = time.monotonic()
    wait_s = settings.disk_wait_s if settings.is_wait_chosen or began_s > BOOT_PHASE_UPTIME_S_MAX else math.inf
    is_told = False
    while True:
        outcomes = []
        for outcome in run_on_disks(
            settings.devices, lambda disk: encode_header_sector(disk.header()).hex(), settings.read_timeout_s
        ):
            if outcome.is_done:
                return parse_header(bytes.fromhex(outcome.text))
            outcomes.append(f"{outcome.path}: {outcome.text}")
        if time.monotonic() >= began_s + wait_s:
            what = f"no disk could be read for {settings.disk_wait_s} s"
            remedy = "sbd -d DEVICE dump; sbd -d DEVICE create makes a new one"
            raise Refused(error("sbd.no-disk", what, "; ".join(outcomes), remedy))
        if not is_told and wait_s == math.inf:
            what = "the cluster starts on this host when an SBD disk can be read"
            remedy = "check the storage and its cables; no other action is needed here"
            sys.stderr.write(f"sbd: {warning('sbd.waits', what, '; '.join(outcomes), remedy).as_one_line()}\n")
            is_told = True
        time.sleep(1)


def _lock_pid_file(path: Path) -> TextIO:
    """Open and lock the pid file, so that only one watcher runs. Raise Refused if it is locked or unwritable."""
    try:
        file = path.open("a+")
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        remedy = "systemctl restart sbd restarts it"
        raise Refused(error("sbd.runs", "a watcher is already running here", str(path), remedy)) from None
    except OSError as fault:
        raise Refused(error("sbd.pid-file", f"{path} cannot be written", fault.strerror or "", "name another with -p")) from None
    return file


def _fork_and_wait_until_ready(run: Callable[[Callable[[], None]], int]) -> bool:
    """Fork and call `run` in the child, passing it a callback that signals readiness.

    The parent returns True when the child is ready, or False if it exits first.
    """
    reader, writer = os.pipe()
    sys.stdout.flush()
    if os.fork():
        os.close(writer)
        return os.read(reader, 1) != b""
    os.setsid()
    os.close(reader)

    def armed() -> None:
        null = os.open(os.devnull, os.O_RDWR)
        for each in range(3):
            os.dup2(null, each)
        os.write(writer, b"+")
        os.close(writer)

    code = 1
    try:
        code = run(armed)
    finally:
        os._exit(code)


def _run_watcher(
    settings: SbdSettings, header: Header, node: str, pid_file: TextIO, on_armed: Callable[[], None], *, is_trial: bool
) -> int:
    """Run the SBD watcher, which feeds the watchdog, in the forked daemon process. Return the process's exit code."""
    for ignored in (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
        # Ignore these signals: if one killed the SBD watcher, the watchdog would reset the host.
        signal.signal(ignored, signal.SIG_IGN)
    set_process_name("watchdog")
    pid_file.seek(0)
    is_continued = pid_file.read() != ""
    pid_file.truncate(0)
    pid_file.write(f"{os.getpid():>10}\n")
    pid_file.flush()
    log = SubsystemLogger(LoggingConfig(), "SBD", name="sbd")
    rules = _build_watcher_settings(settings, header, is_continued=is_continued)
    for report in (
        *lock_memory_and_raise_priority("watcher", real_time=settings.is_real_time),
        *_timeout_warnings(rules, header),
    ):
        log.report(report)
    device = WatchdogDevice(settings.watchdog_device, header.watchdog_s if settings.sets_watchdog_timeout else None)

    def take_down(reset: ResetHost) -> None:
        log.output.flush(LOG_FLUSH_TIMEOUT_S)
        if is_trial:
            device.disarm()
            return
        if reset.action == "crashdump":  # Keep the watchdog from resetting the host while the kernel writes its crash dump.
            _prepare_watchdog_for_crash_dump(device, settings.crashdump_timeout_s)
        HostReset().reset_or_power_off(reset.action, reset.why.as_one_line(), flushes=reset.flushes)

    host = SbdWatcherRunner(rules, header, node, device, Path(RUN_DIR), log.report, take_down, Path(settings.pid_file), on_armed)
    code = asyncio.run(host.run())
    log.close()
    return code


def _build_watcher_settings(settings: SbdSettings, header: Header, *, is_continued: bool) -> WatcherSettings:
    return WatcherSettings(
        settings.devices,
        header.watchdog_s,
        header.msgwait_s,
        header.loop_s,
        settings.read_timeout_s,
        settings.disk_wait_s,
        asks_cluster=settings.asks_cluster,
        cluster_decides_first=settings.cluster_decides_first,
        starts_clean_only=settings.starts_clean_only,
        is_continued=is_continued,
        action=settings.action,
        flushes=settings.flushes,
        resets_in_s=guaranteed_reset_s(settings),
    )


def _timeout_warnings(settings: WatcherSettings, header: Header) -> tuple[Report, ...]:
    if settings.is_msgwait_sufficient:
        return ()
    what = (
        f"this host may still be up when it is assumed to be dead: msgwait {header.msgwait_s} s, watchdog {header.watchdog_s} s"
    )
    remedy = f"sbd -d DEVICE -1 {header.watchdog_s} -4 {2 * header.watchdog_s} create, while the cluster is stopped on all nodes"
    return (warning("sbd.msgwait", what, "", remedy),)


def _prepare_watchdog_for_crash_dump(device: WatchdogDevice, timeout_s: int) -> None:
    if not timeout_s:
        device.disarm()
        return
    try:
        device.set_timeout(timeout_s)
    finally:
        device.close_without_disarming()
