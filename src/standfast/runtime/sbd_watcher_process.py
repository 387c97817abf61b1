"""Does the I/O of the SBD daemon (the watcher): feeds the watchdog, reads the SBD disks and queries the cluster manager.

sbd/watcher.py makes the decisions. A read can hang for minutes, so each disk and the manager get a thread of their own.

Once the watchdog is armed, the main thread must never wait for a disk. All code is therefore imported before that.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import signal
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from standfast.base.byte_reader import Malformed
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.remote_watchdog import WATCHER_VERB, Verdict, WatcherQuestion, parse_verdict
from standfast.base.report import LogReport, Refused, Report, error, notice
from standfast.client.daemon_connection import Connection
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.host.node_lock import REMOTE, last_role
from standfast.host.sbd_disk import SbdDisk
from standfast.host.sbd_host import DISK_STATE_WRITE_INTERVAL_S, publish_disk_states
from standfast.runtime.host_watchdog import WatchdogDevice
from standfast.runtime.local_host import has_node_started_marker, inherit_main_thread_priority
from standfast.runtime.manager.engine_connection import receive_membership_confirmations
from standfast.sbd.disk_format import Header, Mailbox, Message, should_clear_mailbox, slot_sector_number
from standfast.sbd.watcher import (
    ArmWatchdog,
    ClusterServicesMayRun,
    DisarmAndExit,
    DiskFailed,
    DiskReadSucceeded,
    Effect,
    Event,
    FeedWatchdog,
    ManagerAnswered,
    RemoteVerdictReceived,
    ResetHost,
    ShutdownRequested,
    ThisHostFencingDetector,
    Watcher,
    WatcherSettings,
    WatcherState,
)

HostResetFunction = Callable[[ResetHost], None]
OnEvent = Callable[[Event], None]


class SbdWatcherRunner:
    """Runs the SBD daemon's state machine (sbd/watcher.py) and performs its I/O, until the daemon stops or resets the host."""

    def __init__(
        self,
        rules: WatcherSettings,
        header: Header,
        node: str,
        device: WatchdogDevice,
        run_dir: Path,
        on_report: Callable[[Report], None],
        reset_host: HostResetFunction,
        pid_file: Path,
        on_armed: Callable[[], None],
    ) -> None:
        """Set up the I/O of the SBD daemon.

        - `header` is the header of the first readable SBD disk.
        - `reset_host` resets this host, and `on_armed` is called once the watchdog is running.
        - `pid_file` is removed only on a clean exit. A leftover file tells the next daemon that it replaces a crashed one.
        """
        self._rules = rules
        self._header = header
        self._node = node
        self._device = device
        self._run_dir = run_dir
        self._tell = on_report
        self._take_down = reset_host
        self._pid_file = pid_file
        self._armed = on_armed
        self._watcher = Watcher(rules, _now_us())
        self._timer: asyncio.TimerHandle | None = None
        self._ended: asyncio.Future[int] | None = None
        self._is_unfed = False

    async def run(self) -> int:
        loop = asyncio.get_running_loop()
        self._ended = loop.create_future()
        for signal_number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(signal_number, self._pass_event_to_watcher, ShutdownRequested())

        def from_thread(event: Event) -> None:
            loop.call_soon_threadsafe(self._pass_event_to_watcher, event)

        def next_question() -> WatcherQuestion:
            # Read on the main thread, so that the question reflects every verdict that was passed on before.
            return asyncio.run_coroutine_threadsafe(self._question(), loop).result()

        engine = None
        if self._rules.asks_cluster:
            self._pass_event_to_watcher(_event_without_answer(self._run_dir, last_role(self._run_dir)))
            patience_s = self._rules.disk_read_validity_us / US_PER_S
            reader = partial(_poll_manager, self._run_dir, from_thread, next_question, self._rules.loop_s, patience_s)
            threading.Thread(target=reader, name="manager", daemon=True).start()
            engine = loop.create_task(
                receive_membership_confirmations(self._run_dir, self._on_engine_connected, self._pass_event_to_watcher)
            )
        self._start_disk_readers(from_thread)
        self._pass_event_to_watcher(TimerFired())
        gc.freeze()  # Startup objects live forever, so the garbage collector need not scan them again.
        try:
            return await self._ended
        finally:
            if engine is not None:
                engine.cancel()

    async def _question(self) -> WatcherQuestion:
        return self._watcher.question

    def _start_disk_readers(self, on_event: OnEvent) -> None:
        """Start one thread for each SBD disk, to read this node's mailbox on that disk.

        A disk that appears only after startup may hold an outdated fencing message, so the first message on such a disk is
        ignored. This loses no valid fencing message, because the sender writes it to a majority of the disks.
        """

        def keeps_old_fencing() -> bool:
            is_asked = self._rules.starts_clean_only or self._rules.is_continued
            return is_asked and self._watcher.state is WatcherState.STARTING

        for number, path in enumerate(self._rules.disks):
            DiskReader(number, path, self._node, self._header, on_event, keeps_old_fencing).start()
        if self._rules.disks:
            threading.Thread(target=self._publish_disk_states, name="disks", daemon=True).start()

    def _publish_disk_states(self) -> None:
        """Keep writing the state of the SBD disks to a file, because the metrics exporter is not allowed to open the disks.

        This runs in a thread, because a write to the file system can hang too.
        """
        inherit_main_thread_priority()
        while True:
            with contextlib.suppress(OSError):
                publish_disk_states(self._pid_file, self._watcher.readable_until_us_by_disk())
            time.sleep(DISK_STATE_WRITE_INTERVAL_S)

    def _pass_event_to_watcher(self, event: Event) -> None:
        try:
            self._perform_effects(self._watcher.step(_now_us(), event))
        except Exception as bug:
            what = "the watcher hit an internal error and exits; the watchdog will reset this host"
            self._tell(error("sbd.bug", what, repr(bug), "report it, with the log"))
            raise SystemExit(1) from bug  # A watcher with a bug must not keep feeding the watchdog.

    def _perform_effects(self, effects: tuple[Effect, ...]) -> None:
        for effect in effects:
            match effect:
                case SetTimer(at_us):
                    if self._timer is not None:
                        self._timer.cancel()
                    self._timer = asyncio.get_running_loop().call_at(at_us / 1e6, self._pass_event_to_watcher, TimerFired())
                case LogReport(report):
                    self._tell(report)
                case ArmWatchdog():
                    if not self._arm_watchdog():
                        return
                case FeedWatchdog():
                    self._feed_watchdog()
                case DisarmAndExit(exit_code):
                    self._device.disarm()
                    self._stop_with_exit_code(exit_code)
                case ResetHost():
                    self._tell(effect.why)
                    self._take_down(effect)
                    self._stop_with_exit_code(1, is_orderly=False)

    def _arm_watchdog(self) -> bool:
        try:
            reports = self._device.arm()
        except Refused as refusal:
            for report in refusal.reports:
                self._tell(report)
            self._stop_with_exit_code(1)
            return False
        for report in reports:
            self._tell(report)
        self._armed()
        return True

    def _feed_watchdog(self) -> None:
        """Feed the watchdog. Log once when that starts to fail, and once when it works again."""
        path, was_unfed = self._device.path, self._is_unfed
        reports: tuple[Report, ...] = ()
        try:
            reports = self._device.feed()
            self._is_unfed = False
            if was_unfed:
                reports = (notice("sbd.watchdog-fed", f"{path} is fed again"), *reports)
        except OSError as fault:
            self._is_unfed = True
            if not was_unfed:
                why = f"{fault.strerror or fault}: this host may be reset, or may not be reset when it freezes"
                reports = (error("sbd.watchdog-fault", f"{path} cannot be fed", why, "check its driver: sbd query-watchdog"),)
        for report in reports:
            self._tell(report)

    def _stop_with_exit_code(self, exit_code: int, *, is_orderly: bool = True) -> None:
        assert self._ended is not None
        if is_orderly:
            self._pid_file.unlink(missing_ok=True)
        if not self._ended.done():
            self._ended.set_result(exit_code)

    def _on_engine_connected(self, _engine: asyncio.StreamWriter) -> None:
        # A newly connected cluster engine has not yet confirmed this node's membership, so discard any old confirmation.
        self._pass_event_to_watcher(ConfirmedMembership())


def _now_us() -> int:
    return time.monotonic_ns() // 1000


class DiskReader:
    """Polls this node's mailbox on one SBD disk. Before each read, it checks that the slot still belongs to this node."""

    def __init__(
        self, number: int, path: str, node: str, expected: Header, on_event: OnEvent, keeps_old_fencing: Callable[[], bool]
    ) -> None:
        """Prepare to poll this node's mailbox on the SBD disk at `path`.

        The disk counts as failed if its timeouts differ from those in the header `expected`.

        The first read may find an old fencing message. That message is reported if the callback `keeps_old_fencing` returns
        True, and erased otherwise.
        """
        self._number = number
        self._path = path
        self._node = node
        self._expected = expected
        self._tell = on_event
        self._keeps_old_fencing = keeps_old_fencing
        self._is_first = True

    def start(self) -> None:
        """Start polling the disk in a thread that runs until the process exits."""
        threading.Thread(target=self._run, name=self._path, daemon=True).start()

    def _run(self) -> None:
        inherit_main_thread_priority()
        while True:
            try:
                with SbdDisk(self._path) as disk:
                    self._poll_mailbox(disk)
            except (OSError, Malformed) as fault:
                self._tell(DiskFailed(self._number, getattr(fault, "strerror", None) or str(fault)))
            time.sleep(max(1, self._expected.loop_s))

    def _poll_mailbox(self, disk: SbdDisk) -> None:
        header = disk.header()
        if _header_timeouts(header) != _header_timeouts(self._expected):
            raise Malformed("times", "they differ from those of the first disk, or were changed: start sbd again on all nodes")
        slot = disk.allocate(self._node)
        before = disk.read(0), disk.read(slot_sector_number(slot))
        while True:
            asked_us = _now_us()
            if (disk.read(0), disk.read(slot_sector_number(slot))) != before:
                raise Malformed("disk", "its header or this node's slot was rewritten")
            self._tell(self._read_mailbox(disk, slot, asked_us))
            time.sleep(max(0.0, header.loop_s - (_now_us() - asked_us) / 1e6))

    def _read_mailbox(self, disk: SbdDisk, slot: int, started_us: int) -> DiskReadSucceeded:
        found = disk.read_mailbox(slot)
        if should_clear_mailbox(found.message, is_first=self._is_first, is_old_fencing_kept=self._keeps_old_fencing()):
            disk.clear(slot)
            found = Mailbox(Message.CLEAR)
        self._is_first = False
        return DiskReadSucceeded(self._number, started_us, found.message, found.sender)


def _header_timeouts(header: Header) -> tuple[int, int, int, int]:
    """Return the header's timeouts, which must be the same on all disks of a cluster."""
    return header.watchdog_s, header.allocate_s, header.loop_s, header.msgwait_s


def _poll_manager(
    run_dir: Path, on_event: OnEvent, next_question: Callable[[], WatcherQuestion], loop_s: int, timeout_s: float
) -> None:
    """Keep asking the local manager or remote daemon whether the cluster is fencing this host. Pass the answers to `on_event`.

    Each request times out after `timeout_s` seconds.
    """
    inherit_main_thread_priority()
    fencing = ThisHostFencingDetector()
    role = ""
    while True:
        try:
            with Connection("manager", str(run_dir), timeout_s) as daemon:
                role = last_role(run_dir)
                if role == REMOTE:
                    _poll_remote_daemon(daemon, on_event, next_question, loop_s)
                else:
                    poll_for_fencing_of_this_host(daemon, fencing, on_event, loop_s)
        except (OSError, Refused, ValueError):  # The daemon is down, too slow, or died in the middle of a reply.
            role = last_role(run_dir) or role  # The file is empty for a moment while a daemon starts.
            on_event(_event_without_answer(run_dir, role))
        time.sleep(loop_s)


def _event_without_answer(run_dir: Path, role: str) -> Event:
    """Return what the watcher knows about the cluster while no daemon answers."""
    if role == REMOTE:
        return RemoteVerdictReceived(_now_us(), Verdict.UNKNOWN)
    return ClusterServicesMayRun(has_node_started_marker(run_dir))


def _poll_remote_daemon(daemon: Connection, on_event: OnEvent, next_question: Callable[[], WatcherQuestion], loop_s: int) -> None:
    while True:
        question, asked_us = next_question(), _now_us()
        reply = daemon.call(WATCHER_VERB, resets_in_s=question.resets_in_s, is_leaving=question.is_leaving)
        on_event(RemoteVerdictReceived(asked_us, parse_verdict(reply.get("verdict"))))
        if next_question() == question:  # The cluster must learn at once that it can count on the watchdog.
            time.sleep(loop_s)


def poll_for_fencing_of_this_host(manager: Connection, detector: ThisHostFencingDetector, on_event: OnEvent, loop_s: int) -> None:
    node = manager.call("node.local")["name"]
    while True:
        on_event(ClusterServicesMayRun(is_running=True))
        asked_us = _now_us()
        on_event(
            ManagerAnswered(asked_us, detector.is_this_host_being_fenced(manager.call("fence.history", node=node)["records"]))
        )
        time.sleep(loop_s)
