"""Clients that keep TCP connections open and send nothing, as a database pool does, and a pair of hosts that serves them."""

from __future__ import annotations

import contextlib
import subprocess
import sys
import time
from pathlib import Path

from standfast.client.daemon_connection import Connection
from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import VIP, HolderWatch, Host, Lab, wait_until
from standfast.lab.namespaces import Space, ending_with_parent

VIP6 = "fd00::100"
PORT = 7000

_MANY_FILES = """
import resource, socket, sys, time
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
"""
_SERVER = """
listener = socket.create_server(("::", int(sys.argv[1])), family=socket.AF_INET6, dualstack_ipv6=True, backlog=4096)
print("ready", flush=True)
accepted = []
while True:
    accepted.append(listener.accept()[0])
"""
# Each line of the client's output has a time and the number of connections that had been reset by then.
_CLIENT = """
import os, select
address, port, count, sources = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), sys.argv[4:] or [""]
poll, connections = select.epoll(), []
for number in range(count):
    connections.append(socket.create_connection((address, port), 20, (sources[number % len(sources)], 0)))
    poll.register(connections[-1], select.EPOLLERR | select.EPOLLONESHOT)
try: os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))
except OSError: pass
print("ready", flush=True)
reset = 0
while True:
    reset += len(poll.poll(maxevents=count))
    print(time.monotonic(), reset, flush=True)
    time.sleep(0.002)
"""


class IdleClients:
    """Reads from the output of one client process how many of its connections were reset."""

    def __init__(self, output: Path, count: int) -> None:
        self._output = output
        self.count = count

    def _last_line(self) -> tuple[float, int]:
        lines = self._output.read_text().split("\n")[1:-1]
        at_s, reset = lines[-1].split() if lines else (0, 0)
        return float(at_s), int(reset)

    @property
    def reset_count(self) -> int:
        return self._last_line()[1]

    def wait_for_resets(self) -> float:
        """Wait until all connections are reset, and return the monotonic time of the last reset."""
        with contextlib.suppress(TimeoutError):
            wait_until("all connections are reset", lambda: self.reset_count == self.count, 30, 0.1)
        assert self.reset_count == self.count, f"{self.reset_count} of {self.count} connections were reset"
        return self._last_line()[0]


class ServingPair:
    """Two nodes with IPv4 and IPv6, each with a server on PORT. The failover IPs begin on `first`."""

    def __init__(self, lab: Lab, stack: Standfast | None = None) -> None:
        self.lab = lab
        self.stack = stack or Standfast(lab)
        self.first, self.second = lab.hosts.values()
        self._processes: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> ServingPair:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._processes:
            process.kill()
            process.wait()

    def start(self, ips: tuple[str, ...] = (VIP,), parameters: str = "") -> None:
        # The lab's switch uses the CPU time of the sending thread.
        # Turn off its IP firewall hooks, which a real switch does not have.
        self.lab.switch.run(["sysctl", "-qew", "net.bridge.bridge-nf-call-iptables=0", "net.bridge.bridge-nf-call-ip6tables=0"])
        for number, space in enumerate((self.first, self.second, self.lab.client), 1):
            space.run(["ip", "address", "add", f"fd00::{number}/64", "dev", "eth0", "nodad"])
        crm = "property stonith-enabled=false no-quorum-policy=ignore\nrsc_defaults resource-stickiness=1000\n"
        for number, ip in enumerate(ips):
            crm += f"primitive ip{number} IPaddr2 params ip={ip} {parameters} op monitor interval=10s\n"
            crm += f"location first{number} ip{number} 10: {self.first.name}\n"
        self.stack.prepare()
        self.first.write(engine_clusters.CRM_PATH, crm.encode())
        self.stack.boot()
        for host in self.lab.hosts.values():
            self.serve(host)
        self.stack.configure()
        wait_until("the first host has the addresses", lambda: all(map(self.first.holds, ips)), 30)

    def serve(self, space: Space) -> None:
        self._spawn(space, _SERVER, PORT)

    def connect(
        self, ip: str, count: int, *, space: Space | None = None, port: int = PORT, sources: tuple[str, ...] = ()
    ) -> IdleClients:
        return IdleClients(self._spawn(space or self.lab.client, _CLIENT, ip, port, count, *sources), count)

    def wait_until_known(self, host: Host, counts: dict[str, int]) -> float:
        """Wait until the host knows this many connections of each address, and return how long that took."""
        return wait_until(f"{host.name} knows the connections", lambda: known_connections(host) == counts, 30, 0.1)

    def crash(self, host: Host) -> float:
        """Cut the host's power, so that it sends no FIN or RST. Return the monotonic time."""
        crashed_s = time.monotonic()
        self.lab.cut_power(host.name)
        return crashed_s

    def _spawn(self, space: Space, program: str, *arguments: object) -> Path:
        output = self.lab.folder / f"idle-{len(self._processes)}.out"
        command = ["nsenter", "-t", str(space.pid), "-n", "--", sys.executable, "-Sc", _MANY_FILES + program]
        with output.open("wb") as file:
            self._processes.append(process := subprocess.Popen(ending_with_parent([*command, *map(str, arguments)]), stdout=file))
        wait_until("the program is ready", lambda: output.read_text() or process.poll() is not None, 120)
        assert process.poll() is None
        return output


def takeover_s(watch: HolderWatch, host: Host, since_s: float) -> float:
    """Return the monotonic time at which the host's kernel got the address."""
    return next(change.at_s for change in watch._changes if change.host == host.name and change.holds and change.at_s > since_s)


def known_connections(host: Host) -> dict[str, int]:
    """Return how many connections the host would end if it took over each address now."""
    with Connection("manager", run_dir=f"/proc/{host.pid}/root/run/standfast") as manager:
        return manager.call("node.figures")["known_connections"]
