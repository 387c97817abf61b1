"""Virtual machines on one switch, each with its own kernel, systemd, power supply and clocks.

    with Machines(3, packages) as machines:
        machines[1].run("ip -brief address")    # as root, over a separate management network
        machines[1].qmp("stop")                 # pause it; resume with machines[1].qmp("cont")
        machines[1].qmp("system_reset")         # like a power cycle
        machines[1].power_off()

They run in QEMU, with or without KVM. The hosts are test-node-1 (172.16.0.10), test-node-2, and so on. CLIENT is on the same
switch, in the network namespace that `enter` uses. The namespace and the hosts end with the process that created them, even if
that process is killed. This module needs root, and the programs in NEEDED.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import inspect
import json
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
CLIENT = "172.16.0.1"
SWITCH = "lan"
NEEDED = ("qemu-system-x86_64", "qemu-img", "mmdebstrap", "ssh", "ip", "nsenter", "unshare", "setpriv", "mke2fs")
MEMORY_MIB = 1024
BELOW = 5
"""The nice value of the QEMU processes, which use a lot of CPU time without hardware virtualization."""
BOOT_S = 600.0
SYSTEM_KEPT_S = 30 * 24 * 3600
DISK_KEPT_S = 24 * 3600
"""How long unused cache entries are kept: a Debian base system, and a disk with the packages installed."""


def missing() -> str:
    """Return why virtual machines cannot run here, or "" if they can."""
    if os.geteuid() != 0:
        return "machines need root"
    absent = [name for name in NEEDED if not shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin:/sbin")]
    return f"not installed: {', '.join(absent)}" if absent else ""


class Machines:
    """`number` virtual machines with the files `packages` installed by apt, and with `software` from Debian's mirrors.

    The steps in `prepare` run after the boot. The machines' state after each step is cached. A later run with the same steps
    resumes from that state within seconds.
    """

    def __init__(
        self,
        number: int,
        packages: Sequence[Path],
        software: Sequence[str] = (),
        prepare: Sequence[Callable[[Machines], object]] = (),
    ) -> None:
        self._ends = contextlib.ExitStack()
        try:
            system, disk = disk_with(packages, software)
            self.folder = Path(self._ends.enter_context(tempfile.TemporaryDirectory(prefix="machines-")))
            (self.folder / "system").symlink_to(system)
            self._namespace()
            self._all = {each: Machine(each, self.folder) for each in range(1, number + 1)}
            for machine in self.all():
                self._ends.callback(machine.power_off)
            self._state, sources = disk, [str(number).encode(), inspect.getsource(Machine.power_on).encode()]
            for step in (Machines._boot, *prepare):
                sources.append(inspect.getsource(step).encode())
                state = disk.with_name(f"{disk.name}-{_digest(sources)}")
                if not state.exists():
                    if self._state != disk:
                        self.load()
                    step(self)
                    self._save(state)
                os.utime(state)
                self._state = state
            self.load()
        except BaseException:
            self._ends.close()
            raise

    def load(self) -> None:
        """Restore all hosts to their state after the last step of `prepare`."""
        # Stop all hosts first. A restored host would otherwise receive heartbeats from its future, and leave the cluster.
        for machine in self.all():
            machine.power_off()
        for machine in self.all():
            machine.power_on(self._state / f"{machine.number}.disk", self._state / f"{machine.number}.memory")
        for machine in self.all():
            while machine.qmp("query-status")["status"] == "inmigrate":
                time.sleep(0.1)
        for machine in self.all():
            machine.qmp("cont")
        for machine in self.all():
            machine.wait()
            machine.run(f"date -s @{time.time():.3f}")

    def _boot(self) -> None:
        for machine in self.all():
            machine.power_on(self._state)
        for machine in self.all():
            machine.wait()

    def _save(self, state: Path) -> None:
        """Save the disk and memory of all machines to `state`, and power them off.

        All machines are paused first, so that none sees another one disappear.
        """
        new = state.with_suffix(".new")
        shutil.rmtree(new, ignore_errors=True)
        new.mkdir()
        for machine in self.all():
            machine.qmp("stop")
        for machine in self.all():
            machine.qmp("migrate", uri=f"exec:cat > {new / str(machine.number)}.memory")
        for machine in self.all():
            while (status := machine.qmp("query-migrate")["status"]) != "completed":
                if status == "failed":
                    raise RuntimeError(f"{machine.name}: its memory could not be saved to {new}")
                time.sleep(0.1)
            machine.power_off()
            shutil.move(machine.path("disk"), new / f"{machine.number}.disk")
        new.rename(state)

    def __enter__(self) -> Machines:
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.close()

    def __getitem__(self, number: int) -> Machine:
        return self._all[number]

    def all(self) -> list[Machine]:
        return list(self._all.values())

    def run_beside_client(self, command: str) -> str:
        """Run a shell command in the network namespace of the switch and the client, and return its output."""
        return subprocess.run(enter(self.folder, "sh", "-c", command), stdout=subprocess.PIPE, text=True, check=True).stdout

    def _namespace(self) -> None:
        """Create the network namespace with the switch. A sleeping child process keeps the namespace alive."""
        steps = [
            "link set lo up",
            f"link add {SWITCH} address {_MAC}ff type bridge",
            f"address add {CLIENT}/24 dev {SWITCH}",
            f"link set {SWITCH} up",
        ]
        script = "; ".join(f"ip {step}" for step in steps)
        keeper = subprocess.Popen(
            [*_ENDING_WITH_US, "unshare", "--net", "sh", "-ec", f"{script}; echo; exec sleep infinity"], stdout=subprocess.PIPE
        )
        self._ends.callback(_end, keeper)
        assert keeper.stdout is not None
        with keeper.stdout as said:
            if not said.readline():
                raise RuntimeError("no network namespace could be made")
        (self.folder / "namespace").write_text(str(keeper.pid))


class Machine:
    """One virtual machine. Other processes can reach it too, through the folder of its `Machines`."""

    def __init__(self, number: int, folder: Path) -> None:
        self.number, self.name, self.address = number, f"test-node-{number}", f"172.16.0.{number}0"
        self._folder, self._system = folder, folder / "system"
        self._process: subprocess.Popen[bytes] | None = None
        self._is_new = False

    def path(self, what: str) -> Path:
        """Return the path of a machine file: disk, console (kernel messages), qmp, ssh, or output (QEMU's messages)."""
        return self._folder / f"{self.number}.{what}"

    def power_on(self, disk: Path | None = None, memory: Path | None = None) -> None:
        """Start QEMU without waiting for the boot. Call `wait` for that.

        A new machine needs a base image in `disk`. With `memory` too, it resumes from that state at the QMP command `cont`.
        """
        if disk is not None:
            form = "qcow2" if memory else "raw"
            subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", "-F", form, "-b", disk, self.path("disk")], check=True)
        self._is_new = disk is not None and memory is None
        tap = self._connect_to_switch(f"tap{self.number}")
        options = {
            "machine": "q35",
            "accel": "kvm" if is_accelerated() else "tcg,thread=multi",
            "cpu": "host" if is_accelerated() else "qemu64",
            "m": str(MEMORY_MIB),
            "kernel": str(self._system / "vmlinuz"),
            "initrd": str(self._system / "initrd"),
            "append": f"console=ttyS0 quiet net.ifnames=0 systemd.show_status=0 {_QUICKER}",
            "drive": f"file={self.path('disk')},if=virtio,format=qcow2,cache=unsafe",
            "action": "watchdog=reset",
            "qmp": f"unix:{self.path('qmp')},server,nowait",
            "serial": f"file:{self.path('console')}",
            "display": "none",
        }
        devices = [
            "-netdev", f"user,id=own,restrict=on,hostfwd=tcp:127.0.0.1:{2200 + self.number}-:22",
            "-device", "virtio-net-pci,netdev=own",
            "-netdev", f"tap,id=lan,ifname={tap},script=no,downscript=no",
            "-device", f"virtio-net-pci,netdev=lan,id=lan0,mac={_MAC}{self.number:02x}",
            "-device", "i6300esb",
            "-device", "virtio-rng-pci",
            "-device", "pcie-root-port,id=shared-disk",
            "-device", "pcie-root-port,id=port-eth2,chassis=2",
            "-device", "pcie-root-port,id=port-eth3,chassis=3",
        ]  # fmt: skip
        command = ["nice", "-n", str(BELOW), "qemu-system-x86_64", "-nodefaults", *devices]
        command += ["-incoming", f"exec:cat {memory}"] if memory else []
        command += [word for name, value in options.items() for word in (f"-{name}", value)]
        self.path("qmp").unlink(missing_ok=True)
        with self.path("output").open("ab") as output:
            self._process = subprocess.Popen(
                enter(self._folder, *_ENDING_WITH_US, *command), stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
        while not self.path("qmp").exists():
            if self._process.poll() is not None:
                raise RuntimeError(f"{self.name}: QEMU ended: {self.path('output').read_text()}")
            time.sleep(0.05)

    def _connect_to_switch(self, tap: str) -> str:
        """Create the tap device unless it exists, make it a port of the switch, and return its name."""
        steps = f"ip link show {tap} >/dev/null 2>&1 || ip tuntap add {tap} mode tap; ip link set {tap} master {SWITCH} up"
        subprocess.run(enter(self._folder, "sh", "-c", steps), check=True)
        return tap

    def plug_in_card(self, name: str) -> None:
        """Attach a further network card to the switch, first eth2 and then eth3. QMP's `set_link` knows it by that name."""
        tap = self._connect_to_switch(f"tap{self.number}-{name}")
        self.qmp("netdev_add", type="tap", id=tap, ifname=tap, script="no", downscript="no")
        mac = f"52:54:00:00:0{name[-1]}:{self.number:02x}"
        self.qmp("device_add", driver="virtio-net-pci", netdev=tap, id=name, bus=f"port-{name}", mac=mac)
        self.run(f"until [ -e /sys/class/net/{name} ]; do sleep 0.2; done")

    def cut_power(self) -> None:
        """Lose the memory, and stay off until the QMP command `cont`. Unlike `power_off`, this keeps what was plugged in."""
        self.qmp("stop")
        self.qmp("system_reset")
        self._hang_up()

    def plug_in(self, disk: Path) -> None:
        """Attach a disk as /dev/vdb, which other hosts may share. Powering off detaches it."""
        self.qmp(
            "blockdev-add",
            **{"driver": "raw", "node-name": "shared", "file": {"driver": "file", "filename": str(disk), "locking": "off"}},
        )
        self.qmp("device_add", **{"driver": "virtio-blk-pci", "drive": "shared", "bus": "shared-disk", "share-rw": True})

    def snapshot(self, verb: str) -> None:
        """`savevm` takes a snapshot of disk and memory, `loadvm` sets the machine back to it."""
        if said := self.qmp("human-monitor-command", **{"command-line": f"{verb} only"}):
            raise RuntimeError(f"{self.name}: {verb}: {said}")
        self._hang_up()

    def _hang_up(self) -> None:
        """Close the shared SSH connection. Otherwise it would hang, because the machine no longer knows it."""
        subprocess.run(self.shell("-O", "exit"), stdin=subprocess.DEVNULL, capture_output=True, check=False)

    def power_off(self) -> None:
        """Kill QEMU without shutting the guest down."""
        if self._process is not None:
            _end(self._process)
            self._process = None

    def wait(self, patience_s: float = BOOT_S) -> None:
        """Wait until the machine has booted. Give a new machine its host name and address."""
        end_s = time.monotonic() + patience_s
        while not self._is_up():
            if time.monotonic() > end_s:
                raise TimeoutError(f"{self.name} has not booted:\n{self.path('console').read_text(errors='replace')[-2000:]}")
            time.sleep(1)
        if self._is_new:
            self.run(_OWN_SETTINGS.format(name=self.name, address=self.address))
            self._is_new = False

    def wait_for_boot(self, before: str) -> None:
        """Wait until the machine has rebooted. `before` is its previous `boot_id`."""
        end_s = time.monotonic() + BOOT_S
        while self.boot_id() in ("", before):
            if time.monotonic() > end_s:
                raise TimeoutError(f"{self.name} has not booted anew")
            time.sleep(2)
        self.wait()

    def boot_id(self) -> str:
        """Return the kernel's boot id, which changes with each boot, or "" if the machine is unreachable."""
        try:
            return self.run("cat /proc/sys/kernel/random/boot_id", check=False, patience_s=15).strip()
        except subprocess.TimeoutExpired:
            self._hang_up()
            return ""

    def run(self, command: str, *, check: bool = True, stdin: bytes = b"", patience_s: float = 600.0) -> str:
        """Run a shell command as root and return its output. With `check`, raise RuntimeError if it fails."""
        done = subprocess.run(self.shell(command), input=stdin, capture_output=True, timeout=patience_s, check=False)
        if check and done.returncode:
            raise RuntimeError(
                f"{self.name}: {command}: exit {done.returncode}\n{done.stdout.decode()}{done.stderr.decode(errors='replace')}"
            )
        return done.stdout.decode(errors="replace")

    def start(self, command: str, stdin: bytes) -> subprocess.Popen[bytes]:
        """Start a shell command as root, and return the process from whose stdout its output can be read."""
        process = subprocess.Popen(self.shell(command), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert process.stdin is not None
        with process.stdin:
            process.stdin.write(stdin)
        return process

    def shell(self, *command: str) -> list[str]:
        """Return the ssh command line that runs `command` on the machine, or an interactive shell if there is no command."""
        options = {
            "StrictHostKeyChecking": "no", "UserKnownHostsFile": "/dev/null", "ConnectTimeout": 60, "ServerAliveInterval": 10,
            "ControlMaster": "auto", "ControlPath": self.path("ssh"), "ControlPersist": 600,
        }  # fmt: skip
        words = [word for name, value in options.items() for word in ("-o", f"{name}={value}")]
        port = str(2200 + self.number)
        return enter(self._folder, "ssh", "-q", "-i", str(self._system / "key"), *words, "-p", port, "root@127.0.0.1", *command)

    def put(self, file: Path, path: str) -> None:
        """Copy a local file to `path` on the machine."""
        self.run(f"cat > {path}", stdin=file.read_bytes())

    def qmp(self, command: str, **arguments: object) -> Any:
        """Send a command of the QEMU Machine Protocol (QMP), and return its result."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self.path("qmp")))
            lines = connection.makefile("rw")
            lines.readline()
            answer: dict[str, Any] = {}
            for request in ({"execute": "qmp_capabilities"}, {"execute": command, "arguments": arguments}):
                lines.write(json.dumps(request) + "\n")
                lines.flush()
                while not answer.keys() & {"return", "error"}:  # skip asynchronous events
                    answer = json.loads(lines.readline())
                if "error" in answer:
                    raise RuntimeError(f"{self.name}: {command}: {answer['error']}")
                said, answer = answer["return"], {}
            return said

    def _is_up(self) -> bool:
        with contextlib.suppress(subprocess.TimeoutExpired, RuntimeError):
            return bool(self.run("systemctl is-system-running --wait", check=False, patience_s=60).strip())
        return False


def host_of(mac: str) -> str:
    """Return the name of the machine with this MAC address, or the address itself if it is not a machine's."""
    return f"test-node-{int(mac[-2:], 16)}" if mac.startswith(_MAC) else mac


def enter(folder: Path, *command: str) -> list[str]:
    """Return a command line that runs `command` in the network namespace of the switch and the client."""
    return ["nsenter", "-t", (folder / "namespace").read_text(), "-n", *command]


_MAC = "52:54:00:00:00:"
_QUICKER = (
    "mitigations=off nokaslr audit=0 apparmor=0 tsc=reliable no_timer_check rcupdate.rcu_expedited=1 random.trust_cpu=on"
    " norandmaps init_on_alloc=0 transparent_hugepage=never clearcpuid=rep_good"
)
"""Kernel options that speed up emulation.

QEMU translates a program again for each address at which it is loaded, and emulates `rep` byte by byte. With the options on
the second line, a small program starts in 20 ms instead of 100.
"""
_ENDING_WITH_US = ("setpriv", "--pdeathsig", "KILL")
_OWN_SETTINGS = """hostname {name}; echo {name} > /etc/hostname
printf '%s\\n' 'auto eth1' 'iface eth1 inet static' ' address {address}/24' > /etc/network/interfaces.d/lan
ifup eth1"""


def _end(process: subprocess.Popen[bytes]) -> None:
    process.kill()
    process.wait()


def is_accelerated() -> bool:
    """Return True if hardware virtualization is usable. /dev/kvm can exist even if the CPU does not support it."""
    return os.access("/dev/kvm", os.R_OK | os.W_OK) and re.search(r"\b(vmx|svm)\b", Path("/proc/cpuinfo").read_text()) is not None


def disk_with(packages: Sequence[Path], software: Sequence[str]) -> tuple[Path, Path]:
    """Return the folder of a Debian system with `software`, and a disk image that also has `packages`. Both are cached."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "standfast" / "machines"
    script = HERE / "make_image"
    system = cache / _digest([script.read_bytes(), " ".join(software).encode()])
    disk = system / "installed" / _digest([package.read_bytes() for package in packages])
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for old in _unused(cache.glob("*/installed/*"), DISK_KEPT_S):
            shutil.rmtree(old) if old.is_dir() else old.unlink()
        for old in _unused(cache.glob("*/"), SYSTEM_KEPT_S):
            shutil.rmtree(old)
        if not (system / "disk").exists():
            shutil.rmtree(system, ignore_errors=True)
            (system / "installed").mkdir(parents=True)
            _run([script, "system", system, *software])
        if not disk.exists():
            _run([script, "install", system, disk, *packages])
        os.utime(system)
        os.utime(disk)
    return system, disk


def _unused(paths: Iterable[Path], kept_s: float) -> list[Path]:
    return [path for path in paths if time.time() - path.stat().st_mtime > kept_s]


def _run(command: Sequence[str | Path]) -> None:
    done = subprocess.run(["nice", *command], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))}:\n{done.stdout[-2000:]}{done.stderr[-4000:]}")


def _digest(parts: Sequence[bytes]) -> str:
    return hashlib.sha256(b"".join(hashlib.sha256(part).digest() for part in parts)).hexdigest()[:12]
