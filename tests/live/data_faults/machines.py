"""Hosts with systemd that lose power, boot and pause, on a network that splits, with two clients and a power switch.

A power cut here ends the processes and the links of a host. On request, it also drops what was written without fsync(2).
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from standfast.lab.lab_network import switch_port_name, wait_until
from standfast.lab.namespaces import Space, ending_with_parent
from tests.live.data_faults import product
from tests.live.data_faults.disks import Disk
from tests.live.rigs import power_switch
from tests.live.rigs.databases import ADDRESS
from tests.packages.systemd_hosts import PATH, UP_S
from tests.packages.systems import BUILD, PACKAGING, run_quietly

SWITCH_FOLDER = "/var/lib/power-switch"
"""The folder on each host through which its fence agent talks to the power switch."""
FIRMWARE_S = 8.0
"""How long a fenced host takes until its system boots."""
COMMAND_S_MAX = 300
"""The timeout of a typed command. It exceeds the timeouts of the agents' starts and promotions that a command may wait for."""
_HIERARCHIES = [path for name in ("systemd", "unified") if (path := Path("/sys/fs/cgroup", name)).is_dir()]
_HIERARCHIES = _HIERARCHIES or [Path("/sys/fs/cgroup")]
"""The hierarchies of control groups that packaging/host_with_systemd uses. The last is of version 2."""
NO_METADATA_URL = "http://127.0.0.1:9"
"""A closed port of the host itself, which stands in for a cloud's metadata service."""
_ENVIRONMENT = {"PATH": PATH, "HOME": "/root", "LANG": "C.UTF-8", "TERM": "dumb", "STANDFAST_METADATA_URL": NO_METADATA_URL}


class Answer(NamedTuple):
    exit_code: int
    output: str


class Machine:
    """A host with a disk of its own. `Site` switches it on and off."""

    def __init__(self, name: str, address: str, root: Path, log: Callable[[str], None]) -> None:
        self.name, self.address, self.root = name, address, root
        self.is_paused = False
        self._log = log
        self._network: Space | None = None
        self._launcher: subprocess.Popen[bytes] | None = None
        self._systemd_pid = 0
        self._group = ""

    @property
    def is_on(self) -> bool:
        return self._network is not None

    @property
    def has_halted(self) -> bool:
        """True if the host's system has shut down, but its network card is still on."""
        return self._launcher is not None and self._launcher.poll() is not None

    def write(self, path: str, text: str, mode: int = 0o644) -> None:
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)  # A symbolic link could lead out of the host's disk.
        file.write_text(text)
        file.chmod(mode)

    def type(self, commands: str, *, is_logged: bool = True, limit_s: int = COMMAND_S_MAX) -> Answer:
        """Run shell commands as root, and return the exit code of the last one with the output of all."""
        enter = ["nsenter", "-t", str(self._systemd_pid), "-m", "-u", "-i", "-n", "-p", "-C", "-r", "-w"]
        shell = ["timeout", "-k5", str(limit_s), "bash", "-c", f"cd /tmp\n{commands}"]
        begun_s = time.monotonic()
        # The output goes to a file, because a server that the commands start would keep a pipe open.
        with tempfile.TemporaryFile("w+", errors="replace") as output:
            nsenter = subprocess.Popen(
                [*enter, *shell], stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=_ENVIRONMENT, start_new_session=True
            )
            # At a shutdown, systemd sends SIGSTOP to all processes, and nsenter stops with its child. It then cannot reap that
            # child, so the host's PID namespace would never end.
            while os.waitid(os.P_PID, nsenter.pid, os.WEXITED | os.WSTOPPED | os.WNOWAIT).si_code == os.CLD_STOPPED:
                nsenter.send_signal(signal.SIGCONT)
            exit_code = nsenter.wait()
            output.seek(0)
            answer = Answer(exit_code, output.read())
        if is_logged:
            self._log(f"{self.name}# {commands}\n{answer.output}[exit code {exit_code} after {time.monotonic() - begun_s:.1f} s]")
        return answer

    def must(self, commands: str, limit_s: int = COMMAND_S_MAX) -> str:
        """Run shell commands, and return their output. Raise RuntimeError if the last one fails."""
        answer = self.type(commands, limit_s=limit_s)
        if answer.exit_code:
            raise RuntimeError(f"{self.name}# {commands.splitlines()[-1]}: exit code {answer.exit_code}: {answer.output[-300:]}")
        return answer.output

    def holds_address(self) -> bool:
        with contextlib.suppress(OSError):
            return f"-- {ADDRESS}\n" in Path(f"/proc/{self._systemd_pid}/net/fib_trie").read_text()
        return False

    def cpu_s(self) -> float:
        """Return the processor time that the host has used since it booted."""
        usage = (_HIERARCHIES[-1] / self._group / "cpu.stat").read_text() if self._group else "usage_usec 0"
        return int(usage.split()[1]) / 1e6

    def kill(self, name: str, number: int = signal.SIGKILL) -> int:
        """Send a signal to the host's processes that have this name, and return how many there were."""
        count = 0
        for folder, _, _ in os.walk(_HIERARCHIES[-1] / self._group) if self.is_on else ():
            with contextlib.suppress(OSError):
                for pid in Path(folder, "cgroup.procs").read_text().split():
                    with contextlib.suppress(OSError):
                        if Path(f"/proc/{pid}/comm").read_text().strip() == name:
                            os.kill(int(pid), number)
                            count += 1
        return count

    def wait_until_up(self) -> None:
        def is_up() -> bool:
            return self.type("systemctl is-system-running", is_logged=False).output.strip() in ("running", "degraded")

        wait_until(f"{self.name} has booted", is_up, UP_S, 0.5)

    def start(self, network: Space) -> None:
        """Start the host's systemd in a network namespace. The host ends with the calling thread."""
        command = ending_with_parent(network.command([str(PACKAGING / "host_with_systemd"), "attached", str(self.root)]))
        self._launcher = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True)
        self._network = network
        children = Path(f"/proc/{self._launcher.pid}/task/{self._launcher.pid}/children")

        def runs_systemd() -> bool:
            with contextlib.suppress(OSError, ValueError):
                self._systemd_pid = int(children.read_text())
                return Path(f"/proc/{self._systemd_pid}/comm").read_text() == "systemd\n"
            return False

        wait_until(f"{self.name} starts systemd", runs_systemd, UP_S, 0.05)
        self._group = Path(f"/proc/{self._systemd_pid}/cgroup").read_text().partition("0::/")[2].strip().partition("/")[0]

    def freeze(self, *, is_frozen: bool) -> None:
        self.is_paused = is_frozen
        if self._group:
            (_HIERARCHIES[-1] / self._group / "cgroup.freeze").write_text(str(int(is_frozen)))

    def stop(self) -> None:
        """End all of the host's processes, and its network."""
        assert self._network is not None
        assert self._launcher is not None
        self._launcher.kill()
        self._launcher.wait()
        if self._group:
            group = _HIERARCHIES[-1] / self._group
            (group / "cgroup.kill").write_text("1")
            wait_until(f"{self.name} is off", lambda: "populated 0" in (group / "cgroup.events").read_text(), UP_S)
            for hierarchy in _HIERARCHIES:
                for folder, _, _ in os.walk(hierarchy / self._group, topdown=False):
                    os.rmdir(folder)
        self._network.close()
        self._network, self._launcher, self._systemd_pid, self._group, self.is_paused = None, None, 0, "", False


class Site:
    """Machines and two clients on a switch. Use it as a context manager, which removes everything.

    One thread of its own changes the machines and the switch. That orders the faults and the fencings, and it keeps the hosts
    alive, because each ends with the thread that has started it.

    With `drops_page_cache`, a power cut loses all that the host has not flushed, except for its journal. The disks are then
    in memory. Otherwise they are folders, in which fsync(2) does nothing unless the site `waits_for_disk`.
    """

    def __init__(
        self,
        names: Sequence[str],
        layers: Sequence[Path],
        log: Callable[[str], None],
        *,
        drops_page_cache: bool = False,
        waits_for_disk: bool = False,
    ) -> None:
        self._layers, self.log, self._drops_page_cache, self._waits_for_disk = layers, log, drops_page_cache, waits_for_disk
        self._disks: dict[Machine, Disk] = {}
        self._folder = BUILD / "hosts" / f"site-{uuid.uuid4().hex[:8]}"
        self.machines = [Machine(name, f"172.16.0.{10 * n}", self._folder / name, log) for n, name in enumerate(names, 1)]
        self.clients: list[Space] = []
        self.fenced_s: list[float] = []
        """The times at which the power switch turned a running host off."""
        self._far_side: set[Machine] = set()
        self._parted: set[Machine] = set()
        self._reboots_s: dict[Machine, float] = {}
        self._holders: list[str] = []
        self._hands = ThreadPoolExecutor(1)
        self._ends = contextlib.ExitStack()
        self._is_over = threading.Event()
        self._watcher = threading.Thread(target=self._watch)

    def __enter__(self) -> Site:
        try:
            self._do(self._build)
        except BaseException:
            self._remove()
            raise
        self._watcher.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._watcher.join()
        self._remove()

    def boot(self, machine: Machine) -> None:
        self._do(self._boot, machine)

    def cut_power(self, machine: Machine) -> None:
        self._do(self._cut_power, machine)

    def reinstall(self, machine: Machine) -> None:
        """Cut a host's power, and give it the disk of a new host."""
        self._do(self._reinstall, machine)

    def set_disk(self, machine: Machine, *, is_full: bool) -> None:
        disk = self._disks[machine]
        self._do(disk.fill if is_full else disk.free)

    def set_file(self, machine: Machine, folder_pattern: str, name: str, text: str) -> None:
        """Write a file that survives a power cut, or remove it if `text` is empty. The host may be off."""

        def change() -> None:
            (folder,) = machine.root.glob(folder_pattern)
            if text:
                (folder / name).write_text(text)
            else:
                (folder / name).unlink(missing_ok=True)
            self._disks[machine].flush()

        self._do(change)

    def flush_disks(self) -> None:
        """Write all cached data, as the kernel does within a minute."""
        for disk in self._disks.values():
            self._do(disk.flush)

    def set_paused(self, machine: Machine, *, is_paused: bool) -> None:
        """Pause or resume a host as a hypervisor does: no process runs, and its kernel answers no packet."""
        self._do(self._set_paused, machine, is_paused)

    def set_side(self, machine: Machine, *, is_far: bool) -> None:
        """Move a host to the far side of a split, or back. The second client is on the far side while any host is."""
        self._far_side = self._far_side | {machine} if is_far else self._far_side - {machine}
        self._do(self._set_ports)

    def set_parted(self, machines: set[Machine]) -> None:
        """Let these hosts reach everything except each other."""
        self._parted = machines
        self._do(self._set_ports)

    def save_logs(self, folder: Path) -> None:
        """Write each host's journal and the logs of its servers into the folder."""
        for machine in self.machines:
            with open(folder / f"{machine.name}.journal", "w") as journal:
                read = ["chroot", machine.root, "journalctl", "-D", "/var/log/journal", "-o", "short-precise"]
                subprocess.run(read, stdout=journal, stderr=subprocess.STDOUT, check=False)
            for pattern in ("postgresql/*.log", "mysql/*.log", "mysqld.log", "redis/*.log", "rabbitmq/*.log"):
                for log in (machine.root / "var/log").glob(pattern):
                    if log.stat().st_size:
                        shutil.copy(log, folder / f"{machine.name}.{log.name}")

    def _do(self, change: Callable[..., object], *arguments: object) -> None:
        self._hands.submit(change, *arguments).result()

    def _remove(self) -> None:
        for machine in self.machines:
            self.cut_power(machine)
        self._do(self._ends.close)
        self._hands.shutdown()

    def _build(self) -> None:
        self._switch = Space("switch", host=False)
        self._ends.callback(self._switch.close)
        self._configure_switch("link add near up type bridge", "link add far up type bridge")
        for number in (1, 2):
            self.clients.append(client := Space(f"client-{number}", host=False))
            self._ends.callback(client.close)
            self._wire(client, f"172.16.0.{200 + number}")
        self._ends.callback(shutil.rmtree, self._folder, ignore_errors=True)
        for machine in self.machines:
            if self._drops_page_cache:
                self._disks[machine] = Disk(self._folder / f"{machine.name}.disk")
                self._ends.callback(self._disks[machine].close)
            self._mount_root(machine)
            self._ends.callback(subprocess.run, ["umount", "--lazy", machine.root], check=True)
            self._install(machine)
        for machine in self.machines:
            self._boot(machine)

    def _install(self, machine: Machine) -> None:
        names = "".join(f"{each.address} {each.name}\n" for each in self.machines)
        machine.write("/etc/hostname", f"{machine.name}\n")
        machine.write("/etc/hosts", f"127.0.0.1 localhost\n{names}")
        machine.write("/etc/resolv.conf", "")
        machine.write("/etc/machine-id", f"{uuid.uuid4().hex}\n")
        machine.write("/usr/sbin/fence_lab", power_switch.AGENT, 0o755)
        _switch_folder(machine).mkdir()

    def _reinstall(self, machine: Machine) -> None:
        self._cut_power(machine)
        run_quietly("umount", "--lazy", machine.root)
        for folder in self._disks[machine].folder.glob("changes*"):
            shutil.rmtree(folder)
        self._mount_root(machine)
        self._install(machine)
        self._disks[machine].flush()

    def _mount_root(self, machine: Machine) -> None:
        if machine not in self._disks:
            product.mount(self._layers, self._folder / f"{machine.name}.changes", machine.root, is_durable=self._waits_for_disk)
            return
        product.mount(self._layers, self._disks[machine].folder / "changes", machine.root, is_durable=True)
        journal = self._folder / f"{machine.name}.journal"
        journal.mkdir(exist_ok=True)
        run_quietly("mount", "--bind", journal, machine.root / "var/log/journal")

    def _wire(self, space: Space, address: str) -> None:
        """Give the namespace a card with this address. The card's MAC stays the same across reboots."""
        port, mac = switch_port_name(space.name, 0), mac_of(address)
        self._configure_switch(f"link add {port} up type veth peer name eth0 address {mac} netns {space.pid}")
        space.run(["ip", "-batch", "-"], stdin=f"address add {address}/24 brd + dev eth0\nlink set eth0 up\n")

    def _set_ports(self) -> None:
        bridges = {client.name: "near" for client in self.clients}
        if self._far_side:
            bridges[self.clients[-1].name] = "far"
        running = [machine for machine in self.machines if machine.is_on and not machine.is_paused]
        bridges |= {machine.name: "far" if machine in self._far_side else "near" for machine in running}
        commands = [f"link set {switch_port_name(name, 0)} master {bridge}" for name, bridge in bridges.items()]
        for machine in running:
            isolated = "on" if machine in self._parted else "off"
            commands.append(f"link set {switch_port_name(machine.name, 0)} type bridge_slave isolated {isolated}")
        self._configure_switch(*commands)

    def _configure_switch(self, *commands: str) -> None:
        self._switch.run(["ip", "-batch", "-"], stdin="".join(f"{command}\n" for command in commands))

    def _boot(self, machine: Machine) -> None:
        self._reboots_s.pop(machine, None)
        if machine.is_on:
            return
        for other in self.machines:
            (_switch_folder(other) / f"{machine.name}.off").unlink(missing_ok=True)
        network = Space(machine.name, host=False)
        self._wire(network, machine.address)
        machine.start(network)
        self._set_ports()

    def _cut_power(self, machine: Machine) -> None:
        self._reboots_s.pop(machine, None)
        if not machine.is_on:
            return
        machine.freeze(is_frozen=True)  # Otherwise its processes would see the link go, and its kernel would close connections.
        self._configure_switch(f"link delete {switch_port_name(machine.name, 0)}")
        disk = self._disks.get(machine)
        if disk is not None and machine.has_halted:
            disk.flush()  # In a container, systemd leaves that to the host.
        if disk is not None:
            disk.lose_power()
        machine.stop()
        if disk is not None:
            run_quietly("umount", "--lazy", machine.root)
            disk.recover()
            with disk.with_room():  # Without room for its own folder, an overlay is mounted read-only.
                self._mount_root(machine)
        for request in _switch_folder(machine).glob("*.asked"):
            request.unlink()

    def _set_paused(self, machine: Machine, is_paused: bool) -> None:
        if not machine.is_on:
            return
        if is_paused:
            machine.freeze(is_frozen=True)
            self._configure_switch(f"link set {switch_port_name(machine.name, 0)} nomaster")
        else:
            machine.is_paused = False
            self._set_ports()
            machine.freeze(is_frozen=False)

    def _watch(self) -> None:
        while not self._is_over.wait(0.1):
            self._do(self._look_after_machines)

    def _look_after_machines(self) -> None:
        """Turn halted hosts off, act as the power switch, and log which hosts have the address."""
        for machine in self.machines:
            if machine.has_halted:
                self.log(f"{machine.name} has shut down")
                self._cut_power(machine)
            if self._reboots_s.get(machine, float("inf")) < time.monotonic():
                self._boot(machine)
            for request in _switch_folder(machine).glob("*.asked"):
                request.unlink()
                self._fence(next(target for target in self.machines if target.name == request.stem), machine)
        holders = [machine.name for machine in self.machines if machine.holds_address()]
        if holders != self._holders:
            self._holders = holders
            self.log(f"the address is on {' and '.join(holders) or 'no host'}")

    def _fence(self, target: Machine, asker: Machine) -> None:
        """Reboot a host. One that has lost its power, or was shut down, stays off."""
        self.log(f"{asker.name} fences {target.name}")
        if target.is_on:
            self._cut_power(target)
            self.fenced_s.append(time.monotonic())
            self._reboots_s[target] = time.monotonic() + FIRMWARE_S
        (_switch_folder(asker) / f"{target.name}.off").touch()


def mac_of(address: str) -> str:
    return f"02:00:00:00:00:{int(address.rpartition('.')[2]):02x}"


def _switch_folder(machine: Machine) -> Path:
    return machine.root / SWITCH_FOLDER.lstrip("/")
