"""The lab's network (a switch, hosts and a client in 172.16.0.0/24), and two instruments that watch a failover IP in it.

`HolderWatch` uses netlink to track which kernels have the address, so that it catches even the shortest overlap. `Probe` shows
the client's view: it sends a datagram to the address every 2 ms and records which host replies.
"""

from __future__ import annotations

import compileall
import contextlib
import functools
import itertools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path

from standfast.base.dataclass import dataclass
from standfast.lab.namespaces import Space, ending_with_parent

VIP = "172.16.0.100"
CLIENT_IP = "172.16.0.200"
_PACKAGE_BY_COMMAND = {
    "unshare": "util-linux",
    "nsenter": "util-linux",
    "setpriv": "util-linux",
    "mount": "mount",
    "ip": "iproute2",
}

# This script gives a lab host its own in-memory overlays of /etc, /srv, /tmp and /var, and an empty /run and /dev/shm.
# Overlays keep the real machine's files visible, because the project's commands and a test's files may be in /tmp.
# Inside a user namespace, folders that belong to the real machine's root user cannot be changed.
# So the script creates its folders in the overlay's upper layer, and hides any real cluster's files under a tmpfs.
# There, the kernel also refuses to overlay a folder with a mount below it, which that would uncover (mount_namespaces(7)).
# Such a folder, like /var beside Docker, is put together from overlays of its subfolders and copies of its small files.
_MOUNT_SCRIPT = """
set -eu
mounts=$(cat /proc/self/mountinfo)
is_listed() { case $mounts in *" $1"*) ;; *) false ;; esac; }
overlay() {
  mkdir -p "lab$1" "lab/work$1"
  mount -t overlay overlay -o "lowerdir=$1,upperdir=/run/lab$1,workdir=/run/lab/work$1,userxattr" "$2"
}
overlay_in_pieces() {
  find "$1" -maxdepth 1 ! -type d -size -1024k -exec cp -Pp -t "lab$1" {} + || true
  for inner in "$1"/* "$1"/.[!.]*; do
    if is_listed "$inner " || [ -L "$inner" ] || [ ! -d "$inner" ]; then continue; fi
    overlay "$inner" "lab$inner" || ! is_listed "$inner/" || overlay_in_pieces "$inner"
  done
}
mount --make-rprivate /
mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /dev/shm
covered="etc/corosync var/log/corosync var/lib/standfast var/lib/corosync var/lib/pacemaker"
cd /run; mkdir -p lock resource-agents standfast
for folder in $covered; do mkdir -p lab/$folder; done
mkdir lab/shared; mount --bind "$0" lab/shared
for own in etc srv tmp var; do
  [ -d /$own ] || continue
  mkdir -p lab/$own
  [ $own != tmp ] || chmod 1777 lab/tmp
  if ! is_listed /$own/; then overlay /$own /$own
  elif ! overlay /$own /$own 2>/dev/null; then overlay_in_pieces /$own 2>/dev/null; mount --rbind lab/$own /$own
  fi
done
for folder in $covered; do mount -t tmpfs -o mode=755 tmpfs /$folder; done
mount --bind lab/shared "$0"
[ ! -d /sys/class/dmi/id ] || mount -t tmpfs tmpfs /sys/class/dmi/id || true # A lab host is no rented server, even on one.
"""
# This script removes what a host loses with its power: the failover IPs, and the daemons' and agents' files in memory.
_FORGET_SCRIPT = f"""
ip address flush scope global dynamic; ip address flush to {VIP}
rm -rf /run/standfast/* /run/resource-agents/* /dev/shm/*
"""


@contextlib.contextmanager
def opened(path: Path) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


class Host(Space):
    """A simulated machine in the lab, with its own network, files, processes and host name."""

    def __init__(self, name: str, address: str, shared: Path) -> None:
        """Create the host. `shared` is a folder that it shares with the other hosts and with the real machine."""
        super().__init__(name, host=True)
        self.address = address
        self.further: list[str] = []
        """The host's IP addresses on the lab's additional networks (links 1 and up). `address` is the one on link 0."""
        self.path = path_of_commands()
        self.run(["sh", "-c", _MOUNT_SCRIPT, str(shared)])
        self.responder: subprocess.Popen[bytes] | None = None
        self.daemons: list[subprocess.Popen[bytes]] = []

    def write(self, path: str, content: bytes, mode: int = 0o644) -> None:
        """Write a file on this host. An existing file that is not writable is deleted first.

        In a user namespace, that applies to the files of the real machine's root user. A symbolic link is deleted too,
        because it may lead out of the host's overlays to a file of the real machine.
        """
        script = 'umask 077; mkdir -p "$(dirname "$0")"; [ -w "$0" ] && [ ! -L "$0" ] || rm -f "$0"; cat > "$0"; chmod "$1" "$0"'
        command = self.command(["sh", "-c", script, path, f"{mode:o}"])
        subprocess.run(command, input=content, check=True, timeout=30)

    def read(self, path: str) -> str:
        return self.run(["cat", path]).stdout

    def read_bytes(self, path: str) -> bytes:
        """Return the raw contents of a file on this host."""
        return subprocess.run(self.command(["cat", path]), check=True, capture_output=True, timeout=30).stdout

    def start(self, argv: list[str], log: Path, folder: Path = Path(os.devnull)) -> subprocess.Popen[bytes]:
        """Start a daemon on this host in its own session, as systemd would, with its output going to `log`.

        `folder` lets the daemon reach Unix sockets in a directory of the real machine. A path would not work, because the host
        sees only an overlay copy of that directory. So the open directory is passed as the daemon's stdin.
        """
        with log.open("ab") as output, opened(folder) as seen:
            process = subprocess.Popen(
                self.command(["setsid", "env", f"PATH={self.path}", *argv]),
                stdin=seen,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
        self.daemons.append(process)
        return process

    def type(self, line: str, *, check: bool = True, stdin: str | None = None) -> str:
        """Run a shell command line on this host, and return its stdout and stderr combined."""
        env = {"PATH": self.path, "HOME": "/root", "LANG": "C.UTF-8", "TERM": "dumb"}
        done = self.run(["sh", "-c", f"exec 2>&1; {line}"], check=check, stdin=stdin, env=env)
        return done.stdout

    def holds(self, address: str = VIP) -> bool:
        """Return True if the IP address `address` is configured in this host's kernel."""
        return f" {address}/" in self.run(["ip", "-o", "addr"]).stdout

    def close(self) -> None:
        """Kill all of the host's processes and destroy its namespaces."""
        super().close()
        for daemon in filter(None, (self.responder, *self.daemons)):
            daemon.kill()
            daemon.wait()


class Lab:
    """A virtual network of hosts. Use `with Lab(["test-node-1", "test-node-2"]) as lab:`, which removes everything on exit."""

    def __init__(self, names: list[str], client: str = "client", others: tuple[str, ...] = (), links: int = 1) -> None:
        """Create the lab's hosts and networks.

        `names` are the cluster's nodes, and `others` are extra hosts, such as one for etcd. `links` is the number of separate
        networks between the nodes. `cut_link` disconnects a node from one of them.
        """
        # Compile the package once now, because a lab host would write its bytecode to an overlay that is discarded.
        compileall.compile_dir(Path(__file__).parents[1], quiet=2)
        self.folder = Path(tempfile.mkdtemp(prefix="standfast-lab-"))
        """A folder that all hosts see under the same path."""
        self.keeps_folder = False
        """If True, the folder with the daemons' output is kept after the lab is closed."""
        self._open: list[Space] = []
        self._watchers: list[Probe | HolderWatch] = []
        try:
            self.switch = Space("switch", host=False)
            self._open.append(self.switch)
            self._add_bridge(0)
            self.hosts = {name: self._create_host(name, f"172.16.0.{10 * (n + 1)}") for n, name in enumerate(names)}
            self.others = {name: self._create_host(name, f"172.16.0.{150 + n}") for n, name in enumerate(others)}
            self.client = Space(client, host=False)
            self._open.append(self.client)
            self._wire(self.client, 0, CLIENT_IP)
            for link in range(1, links):
                self._add_network(link)
            self._write_hosts_files()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Lab:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def probe(self, vip: str = VIP) -> Probe:
        """Return a new Probe, which keeps sending UDP requests from the client to `vip` and records which node replies.

        The program that replies is started on every cluster node, unless it already runs.
        """
        for host in self.hosts.values():
            if host.responder is None:
                host.responder = subprocess.Popen(command_in_network_namespace(host, _RESPONDER_SCRIPT, host.name))
        self._watchers.append(probe := Probe(self.client, vip))
        return probe

    def watch(self, vip: str = VIP) -> HolderWatch:
        """Return a HolderWatch that tracks which hosts have `vip` in their kernel."""
        self._watchers.append(watch := HolderWatch(self.hosts, vip))
        return watch

    def holders(self, vip: str = VIP) -> list[str]:
        """Return the hosts whose kernel currently has the failover IP `vip`."""
        return [name for name, host in self.hosts.items() if host.holds(vip)]

    def cut(self, name: str) -> None:
        """Cut the host off by taking its switch port down, so that it loses carrier at once."""
        self.switch.run(["ip", "link", "set", f"p-{name}", "down"])

    def silence(self, name: str) -> None:
        """Make the switch drop all traffic from and to the host. Unlike with `cut`, the host does not lose carrier."""
        self.switch.run(["ip", "link", "set", f"p-{name}", "nomaster"])

    def hear(self, name: str) -> None:
        """Make the switch forward the host's traffic again, after `silence`."""
        self.switch.run(["ip", "link", "set", f"p-{name}", "master", "br0"])

    def part(self, *, healed: bool = False) -> None:
        """Partition the nodes from each other, while the client and other hosts still reach all of them. `healed` undoes that."""
        for name in self.hosts:
            self.switch.run(["bridge", "link", "set", "dev", switch_port_name(name, 0), "isolated", "off" if healed else "on"])

    def heal(self, name: str, port_s: float = 0) -> None:
        """Bring the host's switch port up again. It starts forwarding after `port_s` seconds, like a real switch."""
        if port_s:
            self.silence(name)
        self.switch.run(["ip", "link", "set", f"p-{name}", "up"])
        if port_s:
            time.sleep(port_s)
            self.hear(name)

    def cut_link(self, name: str, link: int, *, healed: bool = False) -> None:
        """Make the switch of network `link` drop all traffic from and to the host. `healed` undoes that."""
        port, bridge = switch_port_name(name, link), f"br{link}"
        self.switch.run(["ip", "link", "set", port, *(("master", bridge) if healed else ("nomaster",))])

    def cut_power(self, name: str) -> None:
        """Switch the host off: its processes and all its links end at the same moment, and only its disk keeps anything.

        The processes are frozen first, so that none of them sees a link go down or says goodbye to its peers.
        """
        host = (self.hosts | self.others)[name]
        host.freeze_all()
        self._set_switch_ports(host, "down")
        host.kill_all()
        host.run(["sh", "-c", _FORGET_SCRIPT])

    def restore_power(self, name: str) -> None:
        """Bring the host's links up again after `cut_power`. The caller starts its daemons."""
        self._set_switch_ports((self.hosts | self.others)[name], "up")

    def _set_switch_ports(self, host: Host, state: str) -> None:
        ports = [switch_port_name(host.name, link) for link in range(1 + len(host.further))]
        self.switch.run(["ip", "-batch", "-"], stdin="".join(f"link set {port} {state}\n" for port in ports))

    def close(self) -> None:
        """Stop the probes and watches, then destroy all hosts and the switch."""
        for watcher in self._watchers:
            watcher.close()
        for space in reversed(self._open):
            space.close()
        self._open.clear()
        if not self.keeps_folder:
            shutil.rmtree(self.folder, ignore_errors=True)

    def _create_host(self, name: str, address: str) -> Host:
        host = Host(name, address, self.folder)
        self._open.append(host)
        self._wire(host, 0, address)
        return host

    def _write_hosts_files(self) -> None:
        """Write /etc/hosts on every host, so that all hosts and the client can be found by name."""
        known = {host.address: name for name, host in (self.hosts | self.others).items()} | {CLIENT_IP: self.client.name}
        lines = ["127.0.0.1 localhost", "::1 localhost", *(f"{address} {name}" for address, name in known.items())]
        for host in (self.hosts | self.others).values():
            host.write("/etc/hosts", "".join(f"{line}\n" for line in lines).encode())

    def _add_bridge(self, link: int) -> None:
        self.switch.run(["ip", "link", "add", f"br{link}", "up", "type", "bridge"])

    def _add_network(self, link: int) -> None:
        """Add another network that connects all nodes."""
        self._add_bridge(link)
        for host in self.hosts.values():
            host.further.append(f"172.16.{link}.{host.address.rpartition('.')[2]}")
            self._wire(host, link, host.further[-1])

    def _wire(self, space: Space, link: int, address: str) -> None:
        port, card = switch_port_name(space.name, link), f"eth{link}"
        self.switch.run(["ip", "link", "add", port, "type", "veth", "peer", "name", card, "netns", str(space.pid)])
        self.switch.run(["ip", "link", "set", port, "master", f"br{link}", "up"])
        space.run(["ip", "addr", "add", f"{address}/24", "brd", "+", "dev", card])
        space.run(["ip", "link", "set", card, "up"])


def command_in_network_namespace(space: Space, program: str, *arguments: str) -> list[str]:
    """Return the command line that runs the Python source `program` in a lab host's network namespace.

    The program stays outside the host's pid namespace, so it keeps running while the host's processes are frozen. This
    imitates a real host, whose kernel keeps answering.
    """
    return ending_with_parent(
        ["nsenter", "-t", str(space.pid), "-n", "--", sys.executable, "-uSc", _SET_REALTIME_PRIORITY_SCRIPT + program, *arguments]
    )


def switch_port_name(name: str, link: int) -> str:
    """Return the name of the switch's end of the host's veth pair."""
    return f"p-{name}"[:15] if link == 0 else f"p{link}-{name}"[:15]


def path_of_commands() -> str:
    """Return the PATH for lab hosts.

    The fast command-line client written in C comes first, then Standfast's Python commands, then the system's.
    """
    commands = Path(sys.executable).parent
    return f"{commands.parent}/client:{commands}:/usr/sbin:/usr/bin:/sbin:/bin"


def wait_until(what: str, condition: Callable[..., object], timeout_s: float, interval_s: float = 0.02) -> float:
    """Wait until `condition()` is true, and return the seconds waited. Raise TimeoutError, naming `what`, after `timeout_s`."""
    start_s = time.monotonic()
    while not condition():
        if time.monotonic() - start_s > timeout_s:
            raise TimeoutError(f"not within {timeout_s:g} s: {what}")
        time.sleep(interval_s)
    return time.monotonic() - start_s


def is_possible() -> bool:
    """Return True if this process can create a lab."""
    return not try_building_a_host()


def missing_packages() -> list[str]:
    """Return the Debian packages that a lab needs and this machine lacks."""
    return sorted({package for command, package in _PACKAGE_BY_COMMAND.items() if not shutil.which(command)})


@functools.cache
def try_building_a_host(prefix: tuple[str, ...] = ()) -> str:
    """Build a throw-away host under the command `prefix`. Return why that failed, or "" if it worked.

    The user id says too little: root of a container may not create namespaces, and Ubuntu may allow them but deny mounts.
    """
    script = f"{_MOUNT_SCRIPT}ip link add br0 type bridge; ip link add eth0 type veth peer name port0"
    command = [*prefix, "unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--mount-proc", "sh", "-c", script]
    if shutil.which("unshare"):
        with tempfile.TemporaryDirectory(prefix="standfast-lab-") as shared:
            done = subprocess.run([*command, shared], check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if done.returncode:
            return done.stderr.partition("\n")[0].removeprefix(f"{shared}: ") or f"unshare: exit {done.returncode}"
    if packages := missing_packages():
        return f"not installed: {', '.join(packages)}"
    return ""


_SET_REALTIME_PRIORITY_SCRIPT = r"""
import os
try: os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(3))  # on a busy machine a delay here would look like a fault
except OSError: pass  # not as root of a user namespace
"""
_ADDRESS_WATCH_SCRIPT = r"""
import socket, struct, sys, time
want = sys.argv[1]
s = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 0)
s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
s.bind((0, 0x10 | 0x100))  # RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR
s.send(struct.pack("=IHHIIBBBBI", 24, 22, 0x301, 1, 0, 0, 0, 0, 0, 0))  # RTM_GETADDR, a dump
had = set()
while True:
    data, now, at = s.recv(1 << 18), time.monotonic(), 0
    while at + 16 <= len(data):
        size, kind = struct.unpack_from("=IH", data, at)
        if kind in (20, 21):
            family, prefix, _, _, index = struct.unpack_from("=BBBBI", data, at + 16)
            here, found = at + 24, {}
            while here + 4 <= at + size:
                length, what = struct.unpack_from("=HH", data, here)
                found[what] = data[here + 4:here + length]
                here += (length + 3) & ~3
            raw = found.get(2) or found.get(1, b"")  # IFA_LOCAL, IFA_ADDRESS
            if socket.inet_ntop(family, raw) == want:
                (had.add if kind == 20 else had.discard)((index, prefix))
        elif kind == 3:
            sys.stdout.write("ready\n")
        at += max(16, (size + 3) & ~3)
    sys.stdout.write(f"{now:.6f} {int(bool(had))}\n"); sys.stdout.flush()
"""


@dataclass(frozen=True, slots=True)
class HolderChange:
    """Records that a host gained or lost the failover IP, at the monotonic time `at_s`."""

    at_s: float
    host: str
    holds: bool


class HolderWatch:
    """Tracks which hosts have one IP address in their kernel, until it is closed."""

    def __init__(self, hosts: Mapping[str, Space], vip: str) -> None:
        self._changes: list[HolderChange] = []
        self._lock = threading.Lock()
        self._processes = []
        self._threads = []
        self._ready = threading.Semaphore(0)
        for name, host in hosts.items():
            process = subprocess.Popen(
                command_in_network_namespace(host, _ADDRESS_WATCH_SCRIPT, vip), stdout=subprocess.PIPE, text=True
            )
            thread = threading.Thread(target=self._collect_address_changes, args=(name, process), daemon=True)
            self._processes.append(process)
            self._threads.append(thread)
            thread.start()
        for _ in hosts:
            self._ready.acquire(timeout=10)

    def holders(self) -> list[str]:
        """Return the hosts that currently have the failover IP."""
        with self._lock:
            state = {change.host: change.holds for change in self._changes}
        return sorted(host for host, holds in state.items() if holds)

    def two_holders_s(self, since_s: float) -> float:
        """Return for how many seconds since `since_s` two or more hosts had the failover IP at the same time."""
        return self._seconds_with_holder_count(since_s, lambda holders: holders > 1)

    def no_holder_s(self, since_s: float) -> float:
        """Return for how many seconds since `since_s` no host had the failover IP."""
        return self._seconds_with_holder_count(since_s, lambda holders: holders == 0)

    def additions(self, since_s: float) -> int:
        """Return how often any host has added the failover IP since `since_s`."""
        with self._lock:
            return sum(change.holds and change.at_s >= since_s for change in self._changes)

    def _seconds_with_holder_count(self, since_s: float, is_counted: Callable[[int], bool]) -> float:
        """Return for how many seconds since `since_s` the predicate `is_counted` was true.

        `is_counted` receives the number of hosts that had the failover IP at each moment.
        """
        with self._lock:
            changes = list(self._changes)
        holding: set[str] = set()
        total_s, last_s = 0.0, since_s
        for change in [*changes, HolderChange(time.monotonic(), "", holds=False)]:
            if is_counted(len(holding)):
                total_s += max(0.0, change.at_s - max(last_s, since_s))
            last_s = change.at_s
            holding = holding | {change.host} if change.holds else holding - {change.host}
        return total_s

    def lost_s(self, host: str, since_s: float) -> float | None:
        """Return the monotonic time at which the host first lost the failover IP after `since_s`, or None if it has not."""
        with self._lock:
            return next((c.at_s for c in self._changes if c.host == host and not c.holds and c.at_s >= since_s), None)

    def close(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait()
        for process, thread in zip(self._processes, self._threads, strict=True):
            thread.join(5)
            if process.stdout is not None:
                process.stdout.close()

    def _collect_address_changes(self, host: str, process: subprocess.Popen[str]) -> None:
        assert process.stdout is not None
        held = False
        for line in process.stdout:
            if line == "ready\n":
                self._ready.release()
                continue
            at, holds = line.split()
            if held != (holds == "1"):
                held = not held
                with self._lock:
                    self._changes.append(HolderChange(float(at), host, held))
                    self._changes.sort(key=lambda change: change.at_s)


INTERVAL_S = 0.002
KEPT = 200_000
PIPE_BYTES = 1 << 20
"""The size of the pipe through which the lab client reports the replies to its UDP requests. It holds 50 s of replies.

On a busy machine the reading thread may not run for seconds, and a full pipe would stop the client from sending.
"""

_RESPONDER_SCRIPT = r"""
import socket, struct, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); s.setsockopt(socket.IPPROTO_IP, 8, 1); s.bind(("0.0.0.0", 7777))
me = sys.argv[1].encode()
while True:
    data, extra, _, who = s.recvmsg(2048, 256)
    for level, kind, info in extra:
        if level == 0 and kind == 8:
            back = struct.pack("I4s4s", 0, info[4 + 4:4 + 8], b"\0" * 4)
            try: s.sendmsg([data + me], [(0, 8, back)], 0, who)
            except OSError: pass
"""
_PROBE_SCRIPT = r"""
import select, socket, struct, sys, time
vip, interval = sys.argv[1], float(sys.argv[2])
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); s.setblocking(False)
due, number = time.monotonic(), 0
while True:
    now = time.monotonic()
    if now >= due:
        try: s.sendto(struct.pack("!Qd", number, now), (vip, 7777))
        except OSError: pass
        number += 1; due += interval
        if now - due > 0.05: due = now + interval
    if select.select([s], [], [], max(0, due - time.monotonic()))[0]:
        try: data = s.recv(2048)
        except OSError: continue
        which, sent = struct.unpack("!Qd", data[:16])
        sys.stdout.write(f"{time.monotonic():.6f} {sent:.6f} {data[16:].decode()} {which}\n"); sys.stdout.flush()
"""


@dataclass(frozen=True, slots=True)
class Answered:
    """One reply to a UDP request that the lab's client sent to the failover IP.

    `at_s` is when the reply arrived, and `asked_s` is when the request was sent, both in monotonic seconds. `host` replied.
    """

    at_s: float
    asked_s: float
    host: str
    number: int = 0
    """The sequence number of the request."""


def in_order_asked(answers: Iterable[Answered]) -> list[Answered]:
    """Sort replies by the time of their requests, which is when the replying host had the failover IP.

    The order of arrival would mislead. A host whose cable is pulled queues its replies while it waits for ARP, and sends them
    seconds later when the cable is back.
    """
    return sorted(answers, key=lambda answer: answer.asked_s)


class Probe:
    """Sends UDP requests from the client to the failover IP, and records which host replies to each."""

    def __init__(self, client: Space, vip: str, interval_s: float = INTERVAL_S) -> None:
        self.interval_s = interval_s
        self._answers: list[Answered] = []
        self._lock = threading.Lock()
        command = ending_with_parent(
            client.command([sys.executable, "-uSc", _SET_REALTIME_PRIORITY_SCRIPT + _PROBE_SCRIPT, vip, str(interval_s)])
        )
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, pipesize=PIPE_BYTES)
        self._thread = threading.Thread(target=self._collect_replies, daemon=True)
        self._thread.start()

    def pause(self) -> None:
        """Stop sending requests. They are sent again only inside a `with probe.running():` block."""
        self._process.send_signal(signal.SIGSTOP)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Send requests until the `with` block ends."""
        self._process.send_signal(signal.SIGCONT)
        try:
            yield
        finally:
            self.pause()

    def answers(self, since_s: float) -> list[Answered]:
        """Return all replies that arrived after `since_s`, oldest first."""
        with self._lock:
            return self._answers[bisect_left(self._answers, since_s, key=lambda answer: answer.at_s) :]

    def holder(self) -> str:
        """Return the host that replied most recently, or "" if none has within 50 ms."""
        recent = self.answers(time.monotonic() - 0.05)
        return recent[-1].host if recent else ""

    def first_answer_s(self, since_s: float, not_from: str = "") -> float | None:
        """Return the seconds from `since_s` to the first reply from a host other than `not_from`, or None if there was none."""
        return next((a.at_s - since_s for a in self.answers(since_s) if a.host != not_from), None)

    def served_by(self, since_s: float) -> list[str]:
        """Return the sequence of hosts that replied to requests sent since `since_s`, with consecutive repeats merged.

        [A, B] is a normal move. [A, B, A] means that the client saw two holders at once.
        """
        asked = in_order_asked(a for a in self.answers(since_s) if a.asked_s >= since_s)
        return [host for host, _ in itertools.groupby(a.host for a in asked)]

    def outage_s(self, since_s: float) -> float | None:
        """Return the longest gap between two consecutive replies, in seconds, counting from 0.2 s before `since_s`.

        Return None if there were fewer than two replies.
        """
        times = [a.at_s for a in self.answers(since_s - 0.2)]
        return max((b - a for a, b in itertools.pairwise(times)), default=None)

    def unanswered_s(self, since_s: float) -> float | None:
        """Return the longest outage since `since_s` in seconds, calculated from the number of consecutive unanswered requests.

        `outage_s` measures the time between replies instead, so it also counts delays of the lab's own processes
        on a busy machine.
        """
        numbers = sorted(a.number for a in self.answers(since_s - 0.2) if a.asked_s >= since_s - 0.2)
        return max(((b - a) * self.interval_s for a, b in itertools.pairwise(numbers)), default=None)

    def wait_steady(self, timeout_s: float, not_from: str = "", span_s: float = 0.5) -> str:
        """Wait until a single host other than `not_from` has replied steadily for `span_s`.

        Return that host's name, or "" on timeout.
        """
        end_s = time.monotonic() + timeout_s
        while time.monotonic() < end_s:
            now_s = time.monotonic()
            recent = self.answers(now_s - span_s)
            hosts = {a.host for a in recent}
            if len(hosts) == 1 and hosts != {not_from} and len(recent) > 0.6 * span_s / self.interval_s:
                return recent[-1].host
            time.sleep(0.02)
        return ""

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        self._thread.join(5)
        if self._process.stdout is not None:
            self._process.stdout.close()

    def _collect_replies(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            at, asked, host, number = line.split()
            with self._lock:
                self._answers.append(Answered(float(at), float(asked), host, int(number)))
                if len(self._answers) > 2 * KEPT:
                    del self._answers[:KEPT]
