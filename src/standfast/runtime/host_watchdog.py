"""Resets this host for SBD: through Linux's watchdog device when its countdown expires, or at once through SysRq.

Opening the device starts the countdown (see the kernel's Documentation/watchdog/watchdog-api.rst). Only a clean shutdown stops
it, so it keeps counting if the process dies. sbd/watcher.py decides when to reset.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import os
import re
import struct
import threading
from collections.abc import Callable
from pathlib import Path

from standfast.base.dataclass import dataclass
from standfast.base.report import Refused, Report, error, warning

_SETTIMEOUT, _SETOPTIONS = 0xC0045706, 0x80045704
_DISABLE_WATCHDOG_OPTION = struct.pack("i", 1)
_KEEPALIVE, _MAGIC_CLOSE = b"\0", b"V"

Ioctl = Callable[[int, int, bytes], bytes]


class WatchdogDevice:
    """This host's watchdog device, such as /dev/watchdog.

    An empty `path` means that the host has no watchdog. The host is then reset only if the SBD daemon can still do so itself.
    """

    def __init__(self, path: str, timeout_s: int | None, ioctl: Ioctl = fcntl.ioctl) -> None:
        """Store the settings. If `timeout_s` is None, the device keeps its current timeout."""
        self.path = path
        self._timeout_s = timeout_s
        self._ioctl = ioctl
        self._handle = -1

    def arm(self) -> tuple[Report, ...]:
        """Open the device and set its timeout. Return any warnings, or raise Refused if the device is unusable."""
        if not self.path:
            what = "there is no watchdog: a frozen host will not be reset"
            return (warning("sbd.no-watchdog", what, "", "set SBD_WATCHDOG_DEV"),)

        try:
            self._handle = os.open(self.path, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError as fault:
            raise Refused(_watchdog_open_error(self.path, fault)) from None

        if self._timeout_s is None:
            return ()
        try:
            took_s = self.set_timeout(self._timeout_s)
        except OSError as fault:
            self.disarm()
            what = f"{self.path} does not support a timeout of {self._timeout_s} s"
            raise Refused(error("sbd.watchdog-time", what, fault.strerror or "", "sbd query-watchdog lists others")) from None

        if took_s <= self._timeout_s:
            return ()
        what = f"{self.path} waits {took_s} s instead of {self._timeout_s} s"
        remedy = "give the disk that time (sbd -1), and msgwait twice as much, or use another watchdog"
        return (error("sbd.watchdog-slow", what, "a frozen host may still be up after the others have taken over", remedy),)

    def set_timeout(self, timeout_s: int) -> int:
        """Set the timeout, and return the value that the device actually uses. Some devices round to minutes."""
        return int(struct.unpack("i", self._ioctl(self._handle, _SETTIMEOUT, struct.pack("i", timeout_s)))[0])

    def feed(self) -> tuple[Report, ...]:
        """Restart the watchdog's countdown, and return any warnings. Raise OSError if the device cannot be fed.

        If the device vanished because its driver or card was removed, arm it again as soon as it is back.
        """
        if self._handle < 0:
            return ()
        try:
            os.write(self._handle, _KEEPALIVE)
        except OSError:
            reports = self._rearm_after_device_loss()
            if reports is None:
                raise
            os.write(self._handle, _KEEPALIVE)
            return reports
        return ()

    def _rearm_after_device_loss(self) -> tuple[Report, ...] | None:
        """Reopen and arm the watchdog after its device has vanished.

        Return any warnings, or None if no new device can be opened yet. That includes the error EBUSY: the path then still
        leads to the old device, which this process has open.
        """
        vanished = self._handle
        try:
            reports = self.arm()
        except Refused:
            self._handle = vanished
            return None
        os.close(vanished)
        return reports

    def disarm(self) -> None:
        """Stop the countdown and close the device. A driver with `nowayout` set keeps counting anyway."""
        if self._handle < 0:
            return
        with contextlib.suppress(OSError):
            self._ioctl(self._handle, _SETOPTIONS, _DISABLE_WATCHDOG_OPTION)
        with contextlib.suppress(OSError):
            os.write(self._handle, _MAGIC_CLOSE)
        self.close_without_disarming()

    def close_without_disarming(self) -> None:
        """Close the device without disarming it, so that its countdown continues."""
        if self._handle >= 0:
            os.close(self._handle)
        self._handle = -1


def _watchdog_open_error(path: str, fault: OSError) -> Report:
    if fault.errno == errno.EBUSY:
        why, remedy = "another process has it", "sbd query-watchdog shows which: stop it, or set another SBD_WATCHDOG_DEV"
    else:
        why, remedy = fault.strerror or str(fault), "modprobe softdog provides a software watchdog; sbd query-watchdog lists them"
    return error("sbd.watchdog", f"the watchdog {path} cannot be used", why, remedy)


@dataclass(frozen=True, slots=True)
class WatchdogInfo:
    """A watchdog device on this host: its identity string, its driver, and the (pid, name) of the process that has it open."""

    path: str
    identity: str = ""
    driver: str = ""
    used_by: tuple[int, str] | None = None


def find_watchdogs(root: Path = Path("/")) -> tuple[WatchdogInfo, ...]:
    """List this host's watchdog devices without opening them. Opening a device arms it, and a driver with `nowayout` cannot be
    disarmed, so the host would be reset.
    """
    found = []
    for node in sorted((root / "dev").glob("watchdog*")):
        with contextlib.suppress(OSError):
            status = node.stat()
            place = root / "sys/dev/char" / f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}"
            if node.name == "watchdog" and not place.joinpath("identity").exists():
                place = root / "sys/class/watchdog/watchdog0"  # /dev/watchdog (10:130) is a legacy alias of watchdog0.
            identity = _read_stripped(place / "identity")
            driver = place.joinpath("device/driver")
            name = driver.resolve().name if driver.exists() else "softdog" if identity == "Software Watchdog" else ""
            found.append(
                WatchdogInfo(f"/dev/{node.name}", identity, name, _find_process_with_file_open(f"/dev/{node.name}", root))
            )
    return tuple(found)


def _read_stripped(path: Path) -> str:
    try:
        return path.read_text().strip()
    except OSError:
        return ""


def _find_process_with_file_open(path: str, root: Path) -> tuple[int, str] | None:
    for process in (root / "proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # The process has exited, or belongs to another user.
            if any(os.readlink(link) == path for link in (process / "fd").iterdir()):
                name = re.match(r"Name:\t(.*)", (process / "status").read_text())
                return int(process.name), name[1] if name else "<unknown>"
    return None


SYNC_BEFORE_RESET_TIMEOUT_S = 2.0
"""How long to wait for sync(2) to flush the disks before this host is reset.

A hung disk must not delay the reset, because other nodes take over within seconds.
"""
_SYSRQ_KEYS = {"reboot": "b", "off": "o", "crashdump": "c"}
_RB_AUTOBOOT, _RB_POWER_OFF = 0x01234567, 0x4321FEDC


def _reboot(reboot_command: int) -> None:
    ctypes.CDLL(None, use_errno=True).reboot(reboot_command)


@dataclass(frozen=True, slots=True)
class HostReset:
    """Resets this host at once through SysRq or reboot(2), without involving any service that could block it.

    The reason is first written to the kernel log, which a console or the next boot may show. Tests replace the fields, so that
    they reset nothing.
    """

    kernel_log: Path = Path("/dev/kmsg")
    trigger: Path = Path("/proc/sysrq-trigger")
    reboot: Callable[[int], None] = _reboot
    sync: Callable[[], None] = os.sync

    def reset_or_power_off(self, action: str, reason: str, *, flushes: bool) -> None:
        """Take the host down. `action` is "reboot", "off" or "crashdump". Return only if the kernel ignores every attempt."""
        _write_ignoring_errors(self.kernel_log, f"<0>sbd: {reason}: {action}\n")
        if flushes:
            flushing = threading.Thread(target=self.sync, daemon=True)
            flushing.start()
            flushing.join(SYNC_BEFORE_RESET_TIMEOUT_S)
        _write_ignoring_errors(self.trigger, _SYSRQ_KEYS[action])
        self.reboot(_RB_POWER_OFF if action == "off" else _RB_AUTOBOOT)


def _write_ignoring_errors(path: Path, text: str) -> None:
    with contextlib.suppress(OSError):  # Ignore a failed write, so that the caller tries its next way of resetting the host.
        handle = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
        try:
            os.write(handle, text.encode())
        finally:
            os.close(handle)
