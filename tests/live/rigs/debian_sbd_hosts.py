"""Hosts guarded by Debian's `sbd` or ours, with or without an SBD disk, and each with a simulated watchdog.

The watchdog device is a FIFO. Opening the device arms it, and any byte feeds it. If a host does not feed its watchdog in time,
the test powers the host off and boots it again. sbd itself cannot reboot the machine: it lacks the capability, and the
kernel's SysRq files are hidden by bind mounts.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Host, Lab, wait_until
from tests.live.rigs.live_faults import ThreeHosts
from tests.live.rigs.shared_disk import CRM, SharedDisk

WATCHDOG_S, MSGWAIT_S = 5, 10
SETTINGS = """\
SBD_DEVICE="{disk}"
SBD_PACEMAKER=yes
SBD_STARTMODE=always
SBD_WATCHDOG_DEV={watchdog}
SBD_TIMEOUT_ACTION=noflush,reboot
SBD_SYNC_RESOURCE_STARTUP=yes
SBD_OPTS="-R -T"
"""
COVER_SYSRQ = """
: > /run/no-sysrq
for file in /proc/sysrq-trigger /proc/sys/kernel/sysrq /dev/kmsg; do
  [ ! -e $file ] || mount --bind /run/no-sysrq $file || exit 1
done
"""
DEBIANS, OURS = "/usr/sbin/sbd", str(Path(sys.executable).parent / "sbd")
START_SBD = (
    "set -a; . /etc/default/sbd; "
    "exec setpriv --bounding-set=-sys_boot --inh-caps=-sys_boot {program} $SBD_OPTS -p /run/sbd.pid watch"
)


def missing() -> str:
    """Return why this machine cannot run hosts with sbd, or "" if it can."""
    if shutil.which("sbd") is None or not Path("/usr/sbin/fence_sbd").exists():
        return "the packages sbd and fence-agents are not installed"
    return "" if Path("/dev/loop-control").exists() else "there are no loop devices, and sbd takes block devices only"


class Watchdog:
    """The simulated hardware watchdog of one host."""

    def __init__(self, path: Path, timeout_s: int = WATCHDOG_S) -> None:
        os.mkfifo(path)
        self.path = path
        self.timeout_s = timeout_s
        self._reader = os.open(path, os.O_RDWR | os.O_NONBLOCK)
        self.fed_s: float | None = None

    def is_over(self, now_s: float) -> bool:
        """Return True if the watchdog has expired. Writing `V` as the last byte disarms the watchdog."""
        with contextlib.suppress(BlockingIOError):
            while data := os.read(self._reader, 4096):
                self.fed_s = None if data.endswith(b"V") else now_s
        return self.fed_s is not None and now_s - self.fed_s > self.timeout_s

    def close(self) -> None:
        os.close(self._reader)


class SbdHosts(SharedDisk):
    """A `SharedDisk` whose hosts each run `sbd` with a simulated watchdog."""

    def __init__(self, lab: Lab, stack: Standfast, messages: str, program: str = DEBIANS) -> None:
        super().__init__(lab, stack, "fence_sbd", boot_s=MSGWAIT_S + 6)
        self.messages, self.program = messages, program
        self.resets: list[tuple[float, str]] = []
        self.watchdogs = {name: Watchdog(lab.folder / f"watchdog.{name}") for name in lab.hosts}
        self._guard = threading.Thread(target=self._watch, daemon=True)
        for host in lab.hosts.values():
            text = SETTINGS.format(disk=messages, watchdog=self.watchdogs[host.name].path)
            host.write("/etc/default/sbd", text.encode())
            host.run(["sh", "-c", COVER_SYSRQ])

    def __enter__(self) -> SbdHosts:
        super().__enter__()
        self._guard.start()
        return self

    def __exit__(self, *failure: object) -> None:
        super().__exit__(*failure)
        self._guard.join()
        for watchdog in self.watchdogs.values():
            watchdog.close()

    def start_sbd(self, host: Host) -> None:
        """Start sbd as its systemd unit does. Call this before the cluster starts."""
        host.run(["sh", "-c", START_SBD.format(program=self.program)])

    def power_on(self, name: str) -> None:
        host = self.lab.hosts[name]
        host.run(["rm", "-f", "/run/sbd.pid"])
        self.start_sbd(host)
        super().power_on(name)

    def _watch(self) -> None:
        while not self._over.wait(0.05):
            for name, watchdog in self.watchdogs.items():
                if watchdog.is_over(time.monotonic()):
                    watchdog.fed_s = None
                    self.power_off(name)
                    self.resets.append((time.time(), name))
                    self._starts.append(threading.Timer(self.boot_s, self.power_on, (name,)))
                    self._starts[-1].start()

    def mailbox(self, name: str) -> str:
        """Return the message in the node's slot on the SBD disk, such as `clear` or `reset`."""
        listed = subprocess.run(["sbd", "-d", self.messages, "list"], capture_output=True, text=True, check=True).stdout
        return next(line.split()[2] for line in listed.splitlines() if line.split()[1] == name)


@contextlib.contextmanager
def loop_device(folder: Path, watchdog_s: int = WATCHDOG_S, msgwait_s: int = MSGWAIT_S) -> Iterator[str]:
    """Yield the path of a 1 MiB loop device that is initialized for SBD."""
    file = folder / "messages"
    with file.open("wb") as made:
        made.truncate(1 << 20)
    device = subprocess.run(["losetup", "-f", "--show", str(file)], capture_output=True, text=True, check=True).stdout.strip()
    try:
        times = ["-1", str(watchdog_s), "-4", str(msgwait_s)]
        subprocess.run(["sbd", "-d", device, *times, "create"], check=True, capture_output=True)
        yield device
    finally:
        subprocess.run(["losetup", "-d", device], check=False)


@contextlib.contextmanager
def sbd_hosts(
    device: str,
    kind: type[SbdHosts] = SbdHosts,
    stack_type: type[Standfast] = Standfast,
    *,
    watchdog_s: int = WATCHDOG_S,
    msgwait_s: int = MSGWAIT_S,
) -> Iterator[SbdHosts]:
    """Yield two hosts that run a service on the shared disk.

    `device` is the crm text of the fence device. A subclass given as `kind` can run another `sbd` program.
    """
    with Lab(["test-node-1", "test-node-2"]) as lab, loop_device(lab.folder, watchdog_s, msgwait_s) as messages:
        stack = stack_type(lab)
        stack.prepare()
        with kind(lab, stack, messages) as disk:
            for watchdog in disk.watchdogs.values():
                watchdog.timeout_s = watchdog_s
            _serve(disk, device + CRM.format(folder=disk.folder))
            yield disk


@contextlib.contextmanager
def hosts_without_disk() -> Iterator[SbdHosts]:
    """Yield three hosts that run the service with diskless SBD. A lost host is reset by its own watchdog."""
    with Lab(["test-node-1", "test-node-2", "test-node-3"]) as lab:
        stack = ThreeHosts(lab)
        stack.prepare()
        with SbdHosts(lab, stack, "", OURS) as disk:
            text = CRM.format(folder=disk.folder)
            _serve(disk, text.replace("stonith-enabled=true", "stonith-enabled=true stonith-watchdog-timeout=10"))
            yield disk


def _serve(disk: SbdHosts, text: str) -> None:
    for host in disk.lab.hosts.values():
        disk.start_sbd(host)
    disk.stack.boot()
    disk.stack.configure()
    first = disk.lab.hosts["test-node-1"]
    wait_until("the watchdog is known", lambda: "have-watchdog=true" in first.type("crm configure show"), 20, 0.3)
    first.write("/etc/corosync/disk.crm", text.encode())
    first.type("crm -F configure load update /etc/corosync/disk.crm")
    disk.wait_for_writer(60)
    wait_until("all is started", lambda: "Stopped" not in first.type("crm_mon -1 -r"), 30, 0.3)
