"""A simulated shared disk, the fence devices that protect it, and a check of its contents for corruption.

The service reads the last number on the disk once, as a file system reads its state when it is mounted. It then appends
numbered lines. Fencing must prevent two sessions from writing at the same time, and any number from appearing twice.

The fence agents only write request files. A thread of the test acts as the hardware. It kills and disconnects a host, boots it
again, or revokes and grants its access to the disk.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from standfast.lab.cluster_stacks import Stack, Standfast
from standfast.lab.lab_network import Lab, wait_until
from tests.live.rigs.live_faults import ThreeHosts

SERVICE = """#!/bin/sh
# ocf:lab:disk
writer=/run/disk.pid
runs() { grep -q writer.py "/proc/$(cat $writer 2>/dev/null)/cmdline" 2>/dev/null; }
case $1 in
meta-data) cat <<X
<?xml version="1.0"?><resource-agent name="disk" version="1"><version>1</version><longdesc lang="en">d</longdesc>
<shortdesc lang="en">d</shortdesc><parameters><parameter name="folder"><longdesc lang="en">f</longdesc>
<shortdesc lang="en">f</shortdesc><content type="string"/></parameter></parameters><actions><action name="start" timeout="20"/>
<action name="stop" timeout="10"/><action name="monitor" timeout="10" interval="5"/><action name="meta-data" timeout="5"/>
</actions>
</resource-agent>
X
;;
start) runs && exit 0
  rm -f /run/disk.open
  setsid python3 -SE $OCF_RESKEY_folder/writer.py $OCF_RESKEY_folder $(hostname) </dev/null >/dev/null 2>&1 & echo $! > $writer
  # The child's command line names writer.py only after its exec, so ask for the pid until the disk is open.
  until test -e /run/disk.open; do kill -0 $! 2>/dev/null || exit 1; sleep 0.1; done; runs;;
stop) test -e $OCF_RESKEY_folder/busy.$(hostname) && { echo "umount: target is busy" >&2; exit 1; }
  runs && kill -9 $(cat $writer); rm -f $writer /run/disk.open;;
monitor) runs || exit 7;;
*) exit 3;;
esac
"""
WRITER = """import os, sys, time
folder, host = sys.argv[1:]
access, disk = f"{folder}/access.{host}", os.open(f"{folder}/disk", os.O_APPEND | os.O_RDWR | os.O_CREAT)
if not os.path.exists(access): sys.exit(5)
size = os.fstat(disk).st_size
number = int(os.pread(disk, 200, max(0, size - 200)).split()[-1]) if size else 0
session = f"{os.getpid()}.{time.time_ns()}"
open("/run/disk.open", "w").close()
while os.path.exists(access):
    number += 1
    os.write(disk, f"{time.time():.3f} {host} {session} {number}\\n".encode())
    time.sleep(0.1)
"""
AGENT = """#!/bin/sh
# {name}
while test $# -gt 0; do case $1 in -o) action=$2; shift;; -n) plug=$2; shift;; esac; shift; done
test -n "$action" || while IFS='=' read -r name value; do
  case $name in action) action=$value;; plug) plug=$value;; folder) folder=$value;; esac
done
case $action in
metadata) echo '<?xml version="1.0"?><resource-agent name="{name}" shortdesc="{name}"><longdesc>x</longdesc><parameters>
<parameter name="plug"><content type="string"/><shortdesc lang="en">p</shortdesc></parameter><parameter name="folder">
<content type="string"/><shortdesc lang="en">f</shortdesc></parameter></parameters><actions>{actions}<action name="off"/>
<action name="status"/><action name="monitor"/><action name="metadata"/></actions></resource-agent>'; exit 0;;
monitor) exit 0;;
esac
mode=$(cat "$folder/{name}.mode" 2>/dev/null)
case $mode in down) echo "Unable to connect to fencing device" >&2; exit 1;; esac
if test $action = status; then test "$mode" = lies -o -e "$folder/{name}.$plug.off" && exit 2; exit 0; fi
case $mode in lies) exit 0;; slow*) touch "$folder/{name}.$(hostname).waits"; sleep "${{mode#slow }}";; esac
order="$folder/$(hostname).$$"
echo "{name} $action $plug $(hostname)" > "$order.new"; mv "$order.new" "$order.order"
for _ in $(seq 200); do test -e "$order.done" && exit 0; sleep 0.05; done
exit 1
"""
AGENTS = {
    "fence_power": '<action name="on"/><action name="reboot"/>',
    "fence_fabric": '<action name="on" automatic="1"/>',
    "fence_keys": '<action name="on" on_target="1" automatic="1"/>',
}
MOUNT = (
    "mkdir -p /run/lab/sbin /run/lab/sbin-work /run/lab/ocf /run/lab/ocf-work && "
    "mount -t overlay overlay -o lowerdir=/usr/sbin,upperdir=/run/lab/sbin,workdir=/run/lab/sbin-work,userxattr /usr/sbin && "
    "mount -t overlay overlay -o lowerdir=/usr/lib/ocf/resource.d,upperdir=/run/lab/ocf,workdir=/run/lab/ocf-work,userxattr "
    "/usr/lib/ocf/resource.d"
)


class Line(NamedTuple):
    """The record that one write left on the disk."""

    at_s: float
    host: str
    session: str
    number: int


class Throw(NamedTuple):
    """An action that a fence device performed on `target` at the request of the host `by`."""

    at_s: float
    device: str
    action: str
    target: str
    by: str


@dataclass
class Verdict:
    """The corruption found on the disk.

    `two_writers` lists the writes of a session after a later session had begun. `lost` lists the writes that reused a number,
    which stands for overwritten data.
    """

    two_writers: list[Line] = field(default_factory=list)
    lost: list[Line] = field(default_factory=list)


def judge(lines: list[Line]) -> Verdict:
    """Check the disk's lines for overlapping sessions and duplicate numbers."""
    verdict, begun, written = Verdict(), [], set()
    for line in lines:
        if line.session not in begun:
            begun.append(line.session)
        elif line.session != begun[-1]:
            verdict.two_writers.append(line)
        if line.number in written:
            verdict.lost.append(line)
        written.add(line.number)
    return verdict


class SharedDisk:
    """The disk, its fence devices, and the thread that simulates their hardware. Use as a context manager."""

    def __init__(self, lab: Lab, stack: Stack, agent: str, boot_s: float = 3.0) -> None:
        self.lab, self.stack, self.agent, self.boot_s = lab, stack, agent, boot_s
        self.may_be_shot: set[str] = set()
        self.folder = lab.folder / "disk"
        self.folder.mkdir()
        (self.folder / "writer.py").write_text(WRITER)
        self.thrown: list[Throw] = []
        for host in lab.hosts.values():
            host.run(["sh", "-c", MOUNT])
            host.write("/usr/lib/ocf/resource.d/lab/disk", SERVICE.encode(), 0o755)
            for name, actions in AGENTS.items():
                host.write(f"/usr/sbin/{name}", AGENT.format(name=name, actions=actions).encode(), 0o755)
            (self.folder / f"access.{host.name}").touch()
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._work, daemon=True)
        self._starts: list[threading.Timer] = []

    def __enter__(self) -> SharedDisk:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()
        for start in self._starts:
            start.cancel()
            start.join()

    # ---- for the tests ---------------------------------------------------------------------------------------------

    def lines(self, since_s: float = 0.0) -> list[Line]:
        """Return the lines written since `since_s`, in their order on the disk."""
        disk = self.folder / "disk"
        words = [line.split() for line in disk.read_text().splitlines()] if disk.exists() else []
        return [Line(float(w[0]), w[1], w[2], int(w[3])) for w in words if len(w) == 4 and float(w[0]) >= since_s]

    def writer(self) -> str:
        """Return the host that wrote last, or "" if no host has written within the last second."""
        last = self.lines(time.time() - 1.0)[-1:]
        return last[0].host if last else ""

    def wait_for_writer(self, within_s: float, *, not_on: str = "") -> str:
        """Wait until a host other than `not_on` writes to the disk, and return its name."""
        name = ""

        def is_written() -> bool:
            nonlocal name
            name = self.writer()
            return name not in ("", not_on)

        wait_until(f"the disk is written by another than {not_on!r}", is_written, within_s, 0.1)
        return name

    def shot(self, since_s: float = 0.0) -> list[str]:
        """Return the hosts that were fenced since `since_s`."""
        return [throw.target for throw in self.thrown if throw.action != "on" and throw.at_s >= since_s]

    def mode(self, agent: str, mode: str = "") -> None:
        """Set how a fence device misbehaves: "down", "slow SECONDS" or "lies". With "" it works normally."""
        (self.folder / f"{agent}.mode").write_text(mode)

    def delayed_hosts(self) -> list[str]:
        """Return the hosts whose fencing request the "slow" device has delayed.

        A process with the agent's name does not identify them, because the agent also runs for `monitor` and `status`.
        """
        return [name for name in self.lab.hosts if (self.folder / f"{self.agent}.{name}.waits").exists()]

    # ---- the hardware ----------------------------------------------------------------------------------------------

    def _work(self) -> None:
        while not self._over.wait(0.01):
            for order in sorted(self.folder.glob("*.order")):
                device, action, target, by = order.read_text().split()
                order.unlink()
                self._throw(device, action, target)
                self.thrown.append(Throw(time.time(), device, action, target, by))
                order.with_suffix(".done").touch()

    def _throw(self, device: str, action: str, target: str) -> None:
        off = self.folder / f"{device}.{target}.off"
        if device != "fence_power":
            access = self.folder / f"access.{target}"
            if action == "on":
                access.touch()
                off.unlink(missing_ok=True)
            else:
                access.unlink(missing_ok=True)
                off.touch()
            return
        if action != "on":
            self.power_off(target)
            off.touch()
        if action != "off":
            self._starts.append(threading.Timer(self.boot_s, self.power_on, (target,)))
            self._starts[-1].start()

    def power_off(self, name: str) -> None:
        self.lab.cut_power(name)

    def power_on(self, name: str) -> None:
        """Reconnect the host and boot it."""
        (self.folder / f"fence_power.{name}.off").unlink(missing_ok=True)
        host = self.lab.hosts[name]
        host.run(["rm", "-f", "/run/disk.open", "/run/disk.pid"])
        self.lab.restore_power(name)
        self.stack.boot_host(host)


CRM = """\
primitive disk ocf:lab:disk params folder={folder} op monitor interval=5s
group service disk ha-vip
property stonith-enabled=true stonith-timeout=30s
"""
ONE_DEVICE = """\
primitive device stonith:{agent} params folder={folder} pcmk_host_list="{names}" {meta} op monitor interval=60s
"""
TWO_DEVICES = """\
primitive device-1 stonith:{agent} params folder={folder} pcmk_host_list=test-node-1 pcmk_delay_base=5s {meta}
primitive device-2 stonith:{agent} params folder={folder} pcmk_host_list=test-node-2 {meta}
"""


@contextlib.contextmanager
def shared_disk(count: int, agent: str, stack: type[Stack] | None = None) -> Iterator[SharedDisk]:
    """Start `count` hosts with a service that writes to the shared disk, and yield the disk.

    Fencing is configured as in docs/fencing.md. With two hosts, the fencing of one of them is delayed.
    """
    names = [f"test-node-{number}" for number in range(1, count + 1)]
    with Lab(names) as lab:
        made = (stack or {2: Standfast, 3: ThreeHosts}[count])(lab)
        made.prepare()
        with SharedDisk(lab, made, agent) as disk:
            made.boot()
            made.configure()
            meta = "" if agent == "fence_power" else "meta provides=unfencing"
            text = ((TWO_DEVICES if count == 2 else ONE_DEVICE) + CRM).format(
                agent=agent, folder=disk.folder, names=" ".join(names), meta=meta
            )
            first = lab.hosts[names[0]]
            first.write("/etc/corosync/disk.crm", text.encode())
            first.type("crm -F configure load update /etc/corosync/disk.crm")
            disk.wait_for_writer(60)
            wait_until("the devices are started", lambda: "Stopped" not in first.type("crm_mon -1 -r"), 30, 0.3)
            disk.stack.wait_until_ready()
            yield disk
