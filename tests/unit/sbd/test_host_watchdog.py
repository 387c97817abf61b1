"""Tests the watchdog device against a FIFO with fake ioctls, and the host reset against plain files."""

from __future__ import annotations

import errno
import os
import struct
import threading
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.runtime.host_watchdog import HostReset, WatchdogDevice, find_watchdogs

SETTIMEOUT = 0xC0045706


class Driver:
    """A fake watchdog driver that rounds its timeout up to a multiple of `step_s`. With a step of 0 it rejects every timeout."""

    def __init__(self, folder: Path, step_s: int = 1) -> None:
        self.path = folder / "watchdog"
        os.mkfifo(self.path)
        self.reader = os.open(self.path, os.O_RDONLY | os.O_NONBLOCK)
        self.step_s = step_s
        self.asked: list[int] = []

    def ioctl(self, _: int, number: int, data: bytes) -> bytes:
        self.asked.append(number)
        if not self.step_s:
            raise OSError(errno.EINVAL, "Invalid argument")
        seconds = struct.unpack("i", data)[0]
        return struct.pack("i", -(-seconds // self.step_s) * self.step_s)

    def device(self, timeout_s: int | None = 5) -> WatchdogDevice:
        return WatchdogDevice(str(self.path), timeout_s, self.ioctl)

    def heard(self) -> bytes:
        try:
            return os.read(self.reader, 64)
        except BlockingIOError:
            return b""


def test_watchdog_is_fed_with_zero_bytes_and_disarmed_with_the_magic_close(tmp_path: Path) -> None:
    driver = Driver(tmp_path)
    device = driver.device()
    assert device.arm() == ()
    device.feed()
    device.feed()
    device.disarm()
    assert driver.heard() == b"\0\0V"
    device.feed()  # feeding a closed device does nothing
    assert driver.heard() == b""


def test_vanished_watchdog_is_rearmed_when_it_reappears(tmp_path: Path) -> None:
    """The driver is unloaded while the watcher has the device open, and then loaded again."""
    driver = Driver(tmp_path)
    device = driver.device()
    device.arm()
    os.close(driver.reader)
    driver.path.unlink()
    for _ in range(2):
        with pytest.raises(OSError, match="Broken pipe"):
            device.feed()
    new = Driver(tmp_path)
    driver.step_s = 60
    assert [report.what for report in device.feed()] == [f"{new.path} waits 60 s instead of 5 s"]
    assert (driver.asked.count(SETTIMEOUT), new.heard()) == (2, b"\0")
    assert device.feed() == ()
    device.disarm()
    assert new.heard() == b"\0V"


def test_watchdog_is_fed_through_the_old_descriptor_if_reopening_it_fails_with_ebusy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One write fails with EIO, as on a management board.

    Reopening fails because the watcher itself still has the device open.
    """
    driver = Driver(tmp_path)
    device = driver.device()
    device.arm()

    def refuse(*_: object) -> int:
        raise OSError(errno.EIO, "Input/output error")

    def is_busy(*_: object) -> int:
        raise OSError(errno.EBUSY, "Device or resource busy")

    with monkeypatch.context() as patched:
        patched.setattr(os, "write", refuse)
        patched.setattr(os, "open", is_busy)
        with pytest.raises(OSError, match="Input/output error"):
            device.feed()
    device.feed()
    assert driver.heard() == b"\0"


def test_driver_that_rounds_the_timeout_up_to_a_minute_is_reported(tmp_path: Path) -> None:
    said = Driver(tmp_path, step_s=60).device().arm()
    assert said[0].what.endswith("watchdog waits 60 s instead of 5 s")


def test_arming_fails_and_disarms_the_watchdog_if_its_driver_rejects_the_timeout(tmp_path: Path) -> None:
    driver = Driver(tmp_path, step_s=0)
    with pytest.raises(Refused, match="does not support a timeout of 5 s"):
        driver.device().arm()
    assert driver.heard() == b"V"
    assert driver.device(None).arm() == ()


def test_missing_watchdog_device_is_an_error_but_an_unconfigured_one_is_only_a_warning(tmp_path: Path) -> None:
    with pytest.raises(Refused, match="No such file"):
        WatchdogDevice(str(tmp_path / "none"), 5).arm()
    device = WatchdogDevice("", 5)
    assert "a frozen host will not be reset" in device.arm()[0].what
    device.feed()
    device.disarm()


@pytest.mark.parametrize(("action", "letter", "how"), [("reboot", "b", 0x01234567), ("off", "o", 0x4321FEDC)])
def test_host_reset_writes_a_log_line_and_syncs_the_disks_before_rebooting(
    tmp_path: Path, action: str, letter: str, how: int
) -> None:
    log, trigger = tmp_path / "log", tmp_path / "trigger"
    log.touch()
    trigger.touch()
    done: list[object] = []
    reset = HostReset(log, trigger, done.append, lambda: done.append("sync"))
    reset.reset_or_power_off(action, "nobody vouches for this host", flushes=True)
    assert done == ["sync", how]
    assert trigger.read_text() == letter
    assert log.read_text() == f"<0>sbd: nobody vouches for this host: {action}\n"


def test_hung_disk_does_not_prevent_the_host_reset(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("standfast.runtime.host_watchdog.SYNC_BEFORE_RESET_TIMEOUT_S", 0.05)
    hangs = threading.Event()
    done: list[int] = []

    def sync() -> None:
        hangs.wait()

    HostReset(tmp_path / "none", tmp_path / "none", done.append, sync).reset_or_power_off("reboot", "", flushes=True)
    hangs.set()
    assert done == [0x01234567]
    assert not (tmp_path / "none").exists()


def test_watchdogs_are_found_without_opening_them(tmp_path: Path) -> None:
    assert find_watchdogs(tmp_path) == ()
    (tmp_path / "dev").mkdir()
    (tmp_path / "dev/watchdog0").touch()  # a plain file has the device number 0:0
    place = tmp_path / "sys/dev/char/0:0"
    place.mkdir(parents=True)
    (place / "identity").write_text("iTCO_wdt\n")
    (tmp_path / "sys/drivers/iTCO_wdt").mkdir(parents=True)
    (place / "device").mkdir()
    (place / "device/driver").symlink_to(tmp_path / "sys/drivers/iTCO_wdt")
    process = tmp_path / "proc/42"
    (process / "fd").mkdir(parents=True)
    (process / "fd/3").symlink_to("/dev/watchdog0")
    (process / "status").write_text("Name:\tsystemd\nState:\tS\n")
    (found,) = find_watchdogs(tmp_path)
    assert (found.path, found.identity, found.driver, found.used_by) == (
        "/dev/watchdog0",
        "iTCO_wdt",
        "iTCO_wdt",
        (42, "systemd"),
    )
