"""A lab cluster that runs an address and a slow database under Standfast or Pacemaker, and the blips that can hit it.

Both products get the same files and keep their default timeouts. The database's agent and the power switch note what they do in
one shared file, and a client keeps a TCP connection to the database open.
"""

from __future__ import annotations

import contextlib
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import REAL_TIME_LAUNCHER, Stack
from standfast.lab.lab_network import VIP, Host, Lab, command_in_network_namespace, switch_port_name, wait_until

SETTLE_S_MAX = 180
QUIET_S = 8
"""How long nothing may have happened before a fault is judged. Both products react within this time, if at all."""

_OVERLAYS = """
for folder in /usr/sbin /usr/lib/ocf/resource.d; do
  own=/run/lab/own-$(basename $folder); mkdir -p $own $own-work
  mount -t overlay overlay -o lowerdir=$folder,upperdir=$own,workdir=$own-work,userxattr $folder
done
"""
_DATABASE_AGENT = """#!/bin/sh
note() { echo "$(date +%s.%N) $(uname -n) $1" >> @FOLDER/events; }
case $1 in
  meta-data) echo '<resource-agent name="SlowDb"><version>1.0</version><parameters/><actions>
    <action name="start" timeout="20s"/><action name="stop" timeout="20s"/><action name="monitor" timeout="20s" interval="10s"/>
    </actions></resource-agent>' ;;
  start) [ -e /run/db.pid ] && exit
    note start; sleep 5
    setsid "@PYTHON" -S @FOLDER/server.py </dev/null >/dev/null 2>&1 &
    echo $! > /run/db.pid ;;
  stop) [ -e /run/db.pid ] || exit 0
    note stop; kill $(cat /run/db.pid); sleep 3; rm /run/db.pid; note stopped ;;
  monitor) [ -e /run/db.pid ] || exit 7 ;;
esac
"""
_FENCE_AGENT = """#!/bin/sh
[ "$1" = -o ] && action=$2
[ "$action" ] || while IFS== read -r name value; do case $name in action) action=$value ;; plug|port) plug=$value ;; esac; done
case $action in
  metadata) echo '<resource-agent name="fence_lab"><parameters><parameter name="plug"><content type="string"/></parameter>
    </parameters><actions><action name="off"/><action name="reboot"/><action name="monitor"/></actions></resource-agent>' ;;
  off|reboot) sleep 0.5; touch @FOLDER/$plug.fence; while [ -e @FOLDER/$plug.fence ]; do sleep 0.05; done ;;
esac
"""
_SERVER = """
import socketserver
class Echo(socketserver.BaseRequestHandler):
    def handle(self):
        while data := self.request.recv(1): self.request.send(data)
socketserver.TCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", 7000), Echo).serve_forever()
"""
_CLIENT = """
import contextlib, socket, sys, time
log = open(sys.argv[2], "a", buffering=1)
while True:
    with contextlib.suppress(OSError), socket.create_connection((sys.argv[1], 7000), 0.2) as line:
        line.settimeout(None)
        with contextlib.suppress(OSError):
            while line.send(b"?") and line.recv(1):
                print(time.time(), "client answer", file=log); time.sleep(0.1)
        print(time.time(), "client reset", file=log)
    time.sleep(0.05)
"""
# This script takes pairs of a delay and an `ip` command. It runs with real-time priority, so a blip ends on time on a busy host.
_SWITCH_SCRIPT = 'while [ $# -gt 0 ]; do sleep "$1"; echo "$2"; shift 2; done | ip -batch -'


class Event(NamedTuple):
    """A note by the database's agent, the power switch or the client."""

    at_s: float
    host: str
    what: str


class Cost(NamedTuple):
    """What a fault did. It is harmful if the database stopped or started, a host was fenced or the client was reset."""

    is_harmful: bool
    ran_twice: bool
    has_fenced: bool
    outage_s: float


def cost_of(events: Sequence[Event], since_s: float) -> Cost:
    """Judge the `events` from `since_s` on. A database runs from the beginning of its start to the end of its stop."""
    running: set[str] = set()
    ran_twice = False
    for event in events:
        if event.what == "start":
            running.add(event.host)
            ran_twice |= len(running) > 1 and event.at_s >= since_s
        elif event.what in ("stopped", "fenced", "power-cut"):
            running.discard(event.host)
    recent = [event for event in events if event.at_s >= since_s]
    answers_s = [since_s, *(event.at_s for event in recent if event.what == "answer")]
    kinds = {event.what for event in recent}
    outage_s = max((after - before for before, after in pairwise(answers_s)), default=float("inf"))
    return Cost(kinds != {"answer"}, ran_twice, "fenced" in kinds, outage_s)


class BlipCluster:
    """One cluster with its client. Each fault method returns when the fault has ended."""

    def __init__(self, lab: Lab, stack: Stack) -> None:
        self._lab = lab
        self._stack = stack
        self._events_file = lab.folder / "events"
        self._events_file.touch()
        self._off: set[str] = set()

    # ---- set-up ----

    def start(self, *, has_fencing: bool) -> None:
        self._stack.prepare()
        (self._lab.folder / "server.py").write_text(_SERVER)
        agents = {"/usr/lib/ocf/resource.d/heartbeat/SlowDb": _DATABASE_AGENT, "/usr/sbin/fence_lab": _FENCE_AGENT}
        for host in self._lab.hosts.values():
            host.run(["sh", "-ec", _OVERLAYS])
            for path, text in agents.items():
                host.write(
                    path, text.replace("@FOLDER", str(self._lab.folder)).replace("@PYTHON", sys.executable).encode(), 0o755
                )
            host.write(engine_clusters.CONF_PATH, self._corosync_conf().encode())
            host.write(engine_clusters.CRM_PATH, self._configuration(has_fencing=has_fencing).encode())
        self._stack.boot()
        wait_until("all nodes online", self._stack.is_settled, SETTLE_S_MAX, 2)
        self._stack.configure()
        self.measure(time.time())

    def _corosync_conf(self) -> str:
        nodes = "".join(
            f"node {{\nname: {host.name}\nnodeid: {number}\nring0_addr: {host.address}\n}}\n"
            for number, host in enumerate(self._lab.hosts.values(), 1)
        )
        return (
            "totem {\nversion: 2\ncluster_name: blips\ncrypto_cipher: aes256\ncrypto_hash: sha256\n}\n"
            f"nodelist {{\n{nodes}}}\nquorum {{\nprovider: corosync_votequorum\ntwo_node: {len(self._lab.hosts) == 2:d}\n}}\n"
        )

    def _configuration(self, *, has_fencing: bool) -> str:
        names = list(self._lab.hosts)
        lines = [
            f"property stonith-enabled={str(has_fencing).lower()}",
            f"primitive ha-vip IPaddr2 params ip={VIP} cidr_netmask=24 op monitor interval=10s",
            "primitive db ocf:heartbeat:SlowDb op monitor interval=10s",
            "group service ha-vip db",
            f"location home service 50: {names[0]}",
        ]
        for name in names if has_fencing else ():
            head_start = " pcmk_delay_base=5s" if len(names) == 2 and name == names[0] else ""  # As docs/fencing.md advises.
            lines.append(f"primitive power-{name} stonith:fence_lab params pcmk_host_list={name}{head_start}")
        return "\n".join(lines) + "\n"

    def serve_power_switch(self, is_over: threading.Event) -> None:
        while not is_over.wait(0.05):
            for request in self._lab.folder.glob("*.fence"):
                self._power_off(self._lab.hosts[request.stem], "fenced")
                request.unlink()

    # ---- faults ----

    @property
    def holder(self) -> Host:
        """The first host, to which the service returns after each fault."""
        return next(iter(self._lab.hosts.values()))

    def silence_network(self, seconds: float) -> None:
        self._switch(*self._outage(list(self._lab.hosts), seconds, "nomaster", "master br0"))

    def silence_holder(self, seconds: float) -> None:
        self._switch(*self._outage([self.holder.name], seconds, "nomaster", "master br0"))

    def pause_holder(self, seconds: float) -> None:
        """Stop the holder's processes and silence its kernel, as a hypervisor does for a snapshot."""
        self._switch(*self._outage([self.holder.name], seconds, "nomaster", "master br0"), paused=self.holder.processes())

    def drop_carrier(self, seconds: float) -> None:
        self._switch(*self._outage([self.holder.name], seconds, "down", "up"))

    def reboot_switch(self, seconds: float) -> None:
        """Take all ports down. The holder's port returns one second after the others."""
        holder, *others = self._lab.hosts
        self._switch("0", _ports([holder], "down"), *self._outage(others, seconds, "down", "up"), "1", _ports([holder], "up"))

    def cut_power(self) -> None:
        self._power_off(self.holder, "power-cut")

    @staticmethod
    def _outage(names: Sequence[str], seconds: float, begin: str, end: str) -> tuple[str, ...]:
        return "0", _ports(names, begin), str(seconds), _ports(names, end)

    def _switch(self, *steps: str, paused: Sequence[int] = ()) -> None:
        script = _SWITCH_SCRIPT
        if pids := " ".join(map(str, paused)):
            script = f"kill -STOP {pids}; {script} || exit; kill -CONT {pids}; true"  # A short-lived process may be gone.
        has_real_time = self._lab.switch.run([*REAL_TIME_LAUNCHER, "true"], check=False).returncode == 0
        self._lab.switch.run([*(REAL_TIME_LAUNCHER if has_real_time else ()), "sh", "-c", script, "switch", *steps])

    def _power_off(self, host: Host, why: str) -> None:
        if host.name in self._off:
            return
        self._off.add(host.name)
        host.signal_all(signal.SIGSTOP)
        self._lab.cut(host.name)
        host.signal_all(signal.SIGKILL)
        with self._events_file.open("a") as events:
            print(time.time(), host.name, why, file=events)
        host.type(f"ip addr del {VIP}/24 dev eth0; cd /run; rm -rf standfast/* resource-agents/* crm/* *.pid /dev/shm/*")

    # ---- judging ----

    def measure(self, since_s: float) -> Cost:
        """Wait until the client is served and the cluster is quiet, and return what has happened since `since_s`."""
        ended_s = time.time()

        def is_quiet() -> bool:
            events = self._events()
            changed_s = max([ended_s, *(event.at_s for event in events if event.what != "answer")])
            return bool(events) and events[-1].at_s > changed_s + QUIET_S

        wait_until("the database serves again", is_quiet, SETTLE_S_MAX, 1)
        return cost_of(self._events(), since_s)

    def repair(self) -> None:
        """Boot the hosts that are off, and wait until the service is back on the first host."""
        while self._off:
            host = self._lab.hosts[self._off.pop()]
            self._lab.heal(host.name)
            self._stack.boot_host(host)
        wait_until("all nodes online", self._stack.is_settled, SETTLE_S_MAX, 2)
        self.holder.type("crm_resource --cleanup")
        wait_until("the service is back home", self.holder.holds, SETTLE_S_MAX, 1)
        self.measure(time.time())

    def _events(self) -> list[Event]:
        whole_lines = self._events_file.read_text().split("\n")[:-1]
        return [Event(float(at_s), host, what) for at_s, host, what in map(str.split, whole_lines)]


def _ports(names: Sequence[str], setting: str) -> str:
    return "\n".join(f"link set {switch_port_name(name, 0)} {setting}" for name in names)


@contextlib.contextmanager
def running_cluster(kind: type[Stack], node_count: int, *, has_fencing: bool) -> Iterator[BlipCluster]:
    """Yield a cluster whose client is being served."""
    with Lab([f"node{number}" for number in range(1, node_count + 1)]) as lab, contextlib.ExitStack() as ends:
        cluster = BlipCluster(lab, kind(lab))
        client = subprocess.Popen(command_in_network_namespace(lab.client, _CLIENT, VIP, str(lab.folder / "events")))
        ends.enter_context(client)
        ends.callback(client.kill)
        is_over = threading.Event()
        power_switch = threading.Thread(target=cluster.serve_power_switch, args=(is_over,))
        power_switch.start()
        ends.callback(power_switch.join)
        ends.callback(is_over.set)
        cluster.start(has_fencing=has_fencing)
        yield cluster
