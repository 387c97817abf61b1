"""Runs Standfast's or the original sbd watcher on lab hosts, without any risk of resetting this machine.

A FIFO replaces the watchdog device, and the reset in Standfast's watcher is disabled. Neither watcher has the capability to
reboot, and plain files are mounted over the SysRq files.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import select
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from standfast.lab.lab_network import Host

THEIRS = "/usr/sbin/sbd"
OURS = f"""#!{sys.executable}
import sys
from standfast.runtime.host_watchdog import HostReset
from standfast.tools.sbd import main
HostReset.reset_or_power_off = lambda *_, **__: None
sys.exit(main())
"""
NO_BOOT = "setpriv --bounding-set=-sys_boot --inh-caps=-sys_boot"
_COVER = """
for file in /proc/sysrq-trigger /proc/sys/kernel/sysrq /dev/kmsg; do
  [ ! -e $file ] || { echo 1 > /run/cover-${file##*/}; mount --bind /run/cover-${file##*/} $file; }
done
"""


class FifoWatchdog:
    """A fake watchdog device that records when it is fed and whether it was disarmed."""

    def __init__(self, path: Path) -> None:
        os.mkfifo(path)
        self.path = path
        self.fed_s: list[float] = []
        self.is_disarmed = False
        self._reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
        self._ends, self._end = os.pipe()
        self._thread = threading.Thread(target=self._listen)
        self._thread.start()

    def _listen(self) -> None:
        while True:
            ready, _, _ = select.select([self._reader, self._ends], [], [])
            if self._ends in ready:
                return
            data = os.read(self._reader, 64)
            if b"V" in data:
                self.is_disarmed = True
            elif data:
                self.fed_s.append(time.monotonic())
            else:
                time.sleep(0.05)  # no writer has the FIFO open

    def longest_gap_s(self) -> float:
        """Return the longest time without feeding, including the time since the last one."""
        times = [*self.fed_s, time.monotonic()]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def close(self) -> None:
        """Stop the reader thread and close the FIFO."""
        os.write(self._end, b".")
        self._thread.join()
        for each in (self._reader, self._ends, self._end):
            os.close(each)


class Watched:
    """A host with an sbd watcher and a fake watchdog. `is_theirs` selects the original sbd instead of Standfast's."""

    def __init__(self, host: Host, folder: Path, node: str, *, is_theirs: bool = False) -> None:
        self.host = host
        self.node = node
        self.watchdog = FifoWatchdog(folder / f"watchdog.{node}")
        ours = folder / "sbd"
        ours.write_text(OURS)
        ours.chmod(0o755)
        self._program = f"SBD_SYNC_RESOURCE_STARTUP=no {NO_BOOT} {THEIRS if is_theirs else ours}"
        self._pid_file = f"/run/{node}.pid"

    def watch(self, disk: Path | str, options: str = "") -> str:
        """Start the watcher in the background with these `sbd` options. Return its output when the watchdog is armed."""
        self.host.run(["sh", "-c", _COVER])
        devices = f"-d {disk}" if disk else ""
        return self.host.type(
            f"{self._program} {options} {devices} -T -n {self.node} -w {self.watchdog.path} -p {self._pid_file} watch"
        )

    def is_up(self) -> bool:
        """Return True if the watcher runs. A watcher that exited on its own stands for a host that was reset."""
        pid = self.host.type(f"cat {self._pid_file} 2>/dev/null", check=False).split()
        return bool(pid) and self.host.run(["sh", "-c", f"kill -0 {pid[0]}"], check=False).returncode == 0

    def down_after_s(self, since_s: float, patience_s: float) -> float:
        """Return how many seconds after `since_s` the watcher reset the host, or infinity if it did not within `patience_s`."""
        while time.monotonic() < since_s + patience_s:
            if not self.is_up():
                return time.monotonic() - since_s
            time.sleep(0.1)
        return float("inf")


@contextlib.contextmanager
def loop_device(file: Path) -> Iterator[str]:
    """Yield the path of a loop device for `file`, or "" if this machine cannot create one."""
    made = subprocess.run(["losetup", "-f", "--show", file], check=False, capture_output=True, text=True)
    device = made.stdout.strip()
    try:
        yield device
    finally:
        if device:
            subprocess.run(["losetup", "-d", device], check=True)
