"""Sets up lab clusters with the embedded, Corosync or etcd engine: files, daemons, and a test client on every host.

COROSYNC_CONF and CRM describe the sample cluster of two hosts and one failover IP. The demo, the benchmark and the live tests
all use it.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import field
from pathlib import Path
from typing import Any, Self

from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.config import cluster_config as config_model
from standfast.engine.engine_contract import (
    BroadcastDelivered,
    ClientAbsent,
    ClientEvent,
    MembershipConfirmed,
    QuorumChanged,
    View,
    ViewId,
    ViewInstalled,
)
from standfast.engine.engine_protocols import decode_event
from standfast.lab.lab_network import Host, Lab, wait_until

NAMES = ("test-node-1", "test-node-2")

COROSYNC_CONF = """\
totem {
  version: 2
  cluster_name: test-cluster
  transport: udpu
  interface {
    ringnumber: 0
    bindnetaddr: 172.16.0.0
    broadcast: yes
    mcastport: 5407
  }
}
nodelist {
  node {
    ring0_addr: 172.16.0.10
  }
  node {
    ring0_addr: 172.16.0.20
  }
}
quorum {
  provider: corosync_votequorum
}
logging {
  to_logfile: yes
  logfile: /var/log/corosync/corosync.log
  to_syslog: yes
  timestamp: on
}
service {
  name: pacemaker
  ver: 1
}
"""

CRM = """\
primitive ha-vip IPaddr2 \\
  params ip=172.16.0.100 cidr_netmask=32 arp_count=10 arp_count_refresh=5 \\
  op monitor interval=10s \\
  meta target-role=Started
property cib-bootstrap-options: \\
  have-watchdog=false dc-version=1.1.18-2b07d5c5a9 cluster-infrastructure=corosync \\
  cluster-name=test-cluster stonith-action=reboot no-quorum-policy=ignore \\
  stonith-enabled=false last-lrm-refresh=1596896556 maintenance-mode=false
rsc_defaults rsc-options: \\
  resource-stickiness=1000
"""

CONF_PATH = "/etc/corosync/corosync.conf"
KEY_PATH = "/etc/corosync/authkey"
LOG_PATH = "/var/log/corosync/corosync.log"
CRM_PATH = "/etc/corosync/ha-vip.crm"
KEY_BYTES = 256


ENGINES = ("embedded", "corosync", "etcd")
SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
STORE = "etcd"
"""The name of the extra host that runs etcd."""

COROSYNC_TOKEN_MS, ETCD_TTL_S = 1000, 3
LEASE_MS = config_model.DEFAULT_MEMBERSHIP_LEASE_MS
ETCD_ARGV = ("etcd", "--data-dir", "/var/lib/standfast/etcd", "--listen-peer-urls", "http://127.0.0.1:2380",
             "--initial-advertise-peer-urls", "http://127.0.0.1:2380", "--initial-cluster", "default=http://127.0.0.1:2380",
             "--auto-compaction-mode", "revision", "--auto-compaction-retention", "1000")  # fmt: skip


def missing(engine: str) -> str:
    """Return why the engine cannot run on this machine, or "" if it can."""
    command = {"embedded": "", "corosync": "corosync", "etcd": "etcd"}[engine]
    if not command or shutil.which(command, path=SYSTEM_PATH):
        return ""
    return f"{command} not found: apt-get install {'etcd-server' if engine == 'etcd' else 'corosync'}"


def own_section(engine: str, etcd_address: str, ttl_s: int = ETCD_TTL_S) -> str:
    """Return the `standfast { }` section of corosync.conf that selects the engine. The default, embedded, needs none."""
    if engine == "embedded":
        return ""
    etcd = f"  etcd {{\n    endpoints: http://{etcd_address}:2379\n    ttl: {ttl_s}\n  }}\n" if engine == "etcd" else ""
    return f"standfast {{\n  engine: {engine}\n{etcd}}}\n"


def start_daemons(engine: str, host: Host, log: Path) -> None:
    """Start corosync on the host if the engine is Corosync. The other engines need no extra daemon on a node."""
    if engine == "corosync":
        host.type("mkdir -p /var/lib/corosync /var/log/corosync; chmod 1777 /dev/shm")
        host.start(["/usr/sbin/corosync", "-f"], log)


def start_store(engine: str, host: Host, log: Path) -> None:
    """If the engine is etcd, start etcd on `host` and wait until it answers."""
    if engine != "etcd":
        return
    url = f"http://{host.address}:2379"
    host.start([*ETCD_ARGV, "--listen-client-urls", url, "--advertise-client-urls", url], log)
    probe = f"import urllib.request as u; u.urlopen('{url}/health', timeout=1)"
    wait_until("etcd is up", lambda: not host.run([sys.executable, "-c", probe], check=False).returncode, 20, 0.2)


def conf(engine: str, lab: Lab, nodes: list[str], *, token_ms: int | None = COROSYNC_TOKEN_MS) -> str:
    """Return corosync.conf for a cluster of these hosts. If `token_ms` is None, the engine keeps its default timeouts.

    Corosync runs unencrypted, because the lab's network is private.
    """
    entries = "".join(
        f"  node {{\n{_ring_address_lines(lab.hosts[name])}    nodeid: {n}\n    name: {name}\n  }}\n"
        for n, name in enumerate(nodes, 1)
    )
    etcd_address = lab.hosts[STORE].address if STORE in lab.hosts else ""
    transport = "transport: udpu" if engine == "corosync" else "transport: knet"
    timeouts = "" if token_ms is None else f"  token: {token_ms}\n  token_coefficient: 0\n"
    return (
        f"totem {{\n  version: 2\n  cluster_name: lab\n  {transport}\n{timeouts}}}\n"
        f"nodelist {{\n{entries}}}\nquorum {{\n  provider: corosync_votequorum\n}}\n"
        f"logging {{\n  to_stderr: yes\n  to_syslog: no\n}}\n" + own_section(engine, etcd_address)
    )


def _ring_address_lines(host: Host) -> str:
    return "".join(f"    ring{link}_addr: {address}\n" for link, address in enumerate((host.address, *host.further)))


@dataclass(slots=True)
class Life:
    """Records what a test client received (`events`, with timestamps) and `sent` during one connection to its engine."""

    node: NodeId
    events: list[tuple[int, ClientEvent]] = field(default_factory=list)
    sent: list[bytes] = field(default_factory=list)
    is_over: bool = False
    left_us: int | None = None
    """The time at which the test client left the cluster on purpose, or None. From then on it no longer counts as a member."""

    @property
    def view(self) -> View | None:
        """Return the most recently installed view, or None if there is none yet."""
        return next((e.view for _, e in reversed(self.events) if isinstance(e, ViewInstalled)), None)

    @property
    def is_quorate(self) -> bool:
        """Return True if the last view or quorum event said that the client has quorum."""
        for _, event in reversed(self.events):
            if isinstance(event, ViewInstalled | QuorumChanged):
                return event.quorum.quorate
        return False

    @property
    def confirmed_until_us(self) -> int:
        """Return when the client's membership lease ends according to the engine's confirmations, or 0 if none has come."""
        return max((e.until_us for _, e in self.events if isinstance(e, MembershipConfirmed)), default=0)

    def delivered(self) -> list[bytes]:
        """Return all payloads delivered to the client, in order."""
        return [e.payload for _, e in self.events if isinstance(e, BroadcastDelivered)]

    def places(self, view: ViewId) -> dict[int, tuple[object, ...]]:
        """Return the broadcasts that the client received in `view`, keyed by sequence number.

        A message has the value (sender, payload). The announcement that a node's client is absent has the value (node,).
        """
        found: dict[int, tuple[object, ...]] = {}
        for _, event in self.events:
            match event:
                case BroadcastDelivered(of, seq, sender, payload) if of == view:
                    found[seq] = (sender, payload)
                case ClientAbsent(of, seq, node) if of == view and seq:
                    found[seq] = (node,)
        return found

    def views(self) -> list[tuple[int, View]]:
        """Return the installed views in order, as (time, view)."""
        return [(at_us, e.view) for at_us, e in self.events if isinstance(e, ViewInstalled)]


class Client:
    """A test client process on a lab host. It keeps a separate event record for each connection to its engine."""

    def __init__(self, host: Host, node: NodeId, begin: Callable[[NodeId], Life], log: Path) -> None:
        self.host, self.node = host, node
        self._begin = begin
        self.life = begin(node)
        self.filled: list[dict[str, Any]] = []
        argv = ["env", f"PATH={host.path}", sys.executable, "-m", "standfast.lab.engine_test_client", "-c", CONF_PATH]
        self._errors = log.open("ab")
        self.process = subprocess.Popen(
            host.command(argv), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, text=True, bufsize=1
        )
        self._thread = threading.Thread(target=self._read_client_events, daemon=True)
        self._thread.start()

    def send(self, line: str) -> None:
        """Send one command line to the client process (see lab/engine_test_client.py)."""
        assert self.process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(line + "\n")
            self.process.stdin.flush()

    def say(self, text: str) -> None:
        self.life.sent.append(text.encode())
        self.send(f"say {text}")

    def leave(self) -> None:
        """Leave the cluster cleanly, and wait for the client process to exit."""
        self.life.left_us = time.monotonic_ns() // 1000
        self.send("leave")
        time.sleep(0.3)
        self.send("quit")
        self.end(10)

    def end(self, wait_s: float) -> None:
        """Wait up to `wait_s` for the client process to exit, and kill it if it does not."""
        try:
            self.process.wait(wait_s)
        except subprocess.TimeoutExpired:
            self.kill()
        self._clean_up_after_exit()

    def kill(self) -> None:
        """Kill the client process itself with SIGKILL, not just the nsenter process that wraps it."""
        for child in Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(child), signal.SIGKILL)
        self.process.kill()
        self._clean_up_after_exit()

    def _clean_up_after_exit(self) -> None:
        self.process.wait()
        self._thread.join(5)
        for stream in (self.process.stdin, self.process.stdout, self._errors):
            with contextlib.suppress(OSError, BrokenPipeError):
                if stream is not None:
                    stream.close()
        self.life.is_over = True

    def _read_client_events(self) -> None:
        assert self.process.stdout is not None
        for line in self.process.stdout:
            fields = json.loads(line)
            if fields["kind"] == "lost":
                self.life.is_over = True
                self.life = self._begin(self.node)
            elif fields["kind"] == "filled":
                self.filled.append(fields)
            else:
                self.life.events.append((fields["at_us"], decode_event(bytes.fromhex(fields["encoded"]))))


class EngineCluster:
    """A lab cluster with an engine and a test client on each node. Use it as a context manager.

    Whenever a test client connects to its engine, `begin` creates the object that records that connection's events.
    `token_ms` is the `token` setting of corosync.conf. If it is None, the engine keeps its default timeouts.
    """

    def __init__(
        self,
        engine: str,
        count: int = 3,
        links: int = 1,
        begin: Callable[[NodeId], Life] = Life,
        *,
        token_ms: int | None = COROSYNC_TOKEN_MS,
    ) -> None:
        self.engine, self._begin = engine, begin
        self._token_ms = token_ms
        self.names = [f"n{n}" for n in range(1, count + 1)]
        self.lab = Lab([*self.names, *([STORE] if engine == "etcd" else [])], links=links)
        self.clients: dict[str, Client] = {}
        try:
            self._start()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _start(self) -> None:
        key = os.urandom(KEY_BYTES)
        text = conf(self.engine, self.lab, self.names, token_ms=self._token_ms)
        if self.engine == "etcd":
            start_store(self.engine, self.lab.hosts[STORE], self.log(STORE))
        for name in self.names:
            host = self.lab.hosts[name]
            host.write(CONF_PATH, text.encode())
            host.write(KEY_PATH, key, 0o400)
            start_daemons(self.engine, host, self.log(name))
            self.restart_engine(name)
            self.attach(name)

    def log(self, name: str) -> Path:
        """Return the file that receives the output of the host's daemons."""
        return self.lab.folder / f"{name}.out"

    def attach(self, name: str) -> Client:
        """Start a new test client on the host, and return it."""
        node = NodeId(self.names.index(name) + 1)
        self.clients[name] = Client(self.lab.hosts[name], node, self._begin, self.log(f"{name}-client"))
        return self.clients[name]

    def restart_engine(self, name: str) -> None:
        """Start the embedded engine on the host, or do nothing if the cluster uses another engine.

        The embedded engine exits when its test client leaves the cluster, so a new client needs a new engine.
        """
        if self.engine == "embedded":
            self.lab.hosts[name].start(["standfast", "engine"], self.log(name))

    def views(self) -> dict[str, tuple[int, ...]]:
        """Return the members of each client's current view."""
        return {name: c.life.view.members if c.life.view is not None else () for name, c in self.clients.items()}

    def agree(self, *names: str, timeout_s: float = 30.0) -> float:
        """Wait until the named nodes share one view that contains exactly them. Return the seconds waited."""
        members = tuple(self.names.index(name) + 1 for name in names)

        def agreed() -> bool:
            found = [self.clients[name].life.view for name in names]
            return all(v is not None and v.members == members for v in found) and len({v.id for v in found if v is not None}) == 1

        return wait_until(f"{self.engine}: a view of {', '.join(names)}, not {self.views()}", agreed, timeout_s)

    def wait(self, what: str, condition: Callable[[], bool], timeout_s: float = 20.0) -> float:
        return wait_until(f"{self.engine}: {what}", condition, timeout_s)

    def close(self) -> None:
        for client in self.clients.values():
            if client.process.poll() is None:
                client.kill()
        self.lab.close()
