"""Patroni with PostgreSQL on two hosts, etcd on a third, an address that follows the leader, and a writing client.

Debian's Patroni is the default. To use another, set for example STANDFAST_PATRONI=/srv/patroni/bin/patroni. That virtual
environment needs `patroni[etcd3]` and `psycopg2-binary`, and a Python that the user postgres may run.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import threading
import time
from pathlib import Path

from standfast.lab.engine_clusters import SYSTEM_PATH
from standfast.lab.lab_network import VIP, Host, Lab, path_of_commands, wait_until
from standfast.lab.namespaces import ending_with_parent

NAMES = ["test-node-1", "test-node-2"]
WITNESS = "test-node-3"
"""The optional third member of the cluster, which has no database."""
ETCD = "etcd"
ETCD_ADDRESS = "172.16.0.150"
PATRONI = os.environ.get("STANDFAST_PATRONI") or shutil.which("patroni", path=SYSTEM_PATH) or ""
VIP_MANAGER = os.environ.get("STANDFAST_VIP_MANAGER") or shutil.which("vip-manager", path=SYSTEM_PATH) or ""
BINARIES = next(iter(sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)), Path("/nowhere"))
CONF = "/etc/patroni.yml"
START_S = 90.0

YML = """
scope: pg
name: {name}
restapi: {{listen: '0.0.0.0:8008', connect_address: '{ip}:8008'}}
{store}: {{hosts: ['{etcd}:2379']}}
bootstrap:
  dcs: {{postgresql: {{use_pg_rewind: true, parameters: {{wal_log_hints: 'on'}}}}}}
  initdb: [{{encoding: UTF8}}, data-checksums]
postgresql:
  listen: '0.0.0.0:5432'
  connect_address: '{ip}:5432'
  data_dir: /run/pg/data
  bin_dir: {binaries}
  pgpass: /run/pg/pass
  pg_hba: ['host all all 0.0.0.0/0 trust', 'host replication all 0.0.0.0/0 trust', 'local all all trust']
  authentication:
    superuser: {{username: postgres, password: x}}
    replication: {{username: replicator, password: x}}
    rewind: {{username: rewinder, password: x}}
  parameters: {{unix_socket_directories: '/run/pg', shared_buffers: 16MB, max_connections: 40}}
"""

_WRITE = r"""
import psycopg2, sys, time
while True:
    at = time.monotonic()
    try:
        link = psycopg2.connect(host=sys.argv[1], user="postgres", dbname="postgres", connect_timeout=2,
                                options="-c statement_timeout=1000", tcp_user_timeout=1000,
                                keepalives_idle=1, keepalives_interval=1)
        link.autocommit = True
        cursor = link.cursor()
        cursor.execute("insert into written default values returning pg_read_file('/proc/sys/kernel/hostname')")
        said = cursor.fetchone()[0].strip()
        link.close()
    except psycopg2.Error:
        said = "-"
    sys.stdout.write(f"{at:.3f} {time.monotonic():.3f} {said}\n"); sys.stdout.flush()
    time.sleep(max(0, 0.05 - (time.monotonic() - at)))
"""


def missing() -> str:
    """Return why Patroni cannot run on this machine, or "" if it can."""
    if not PATRONI:
        return "patroni not found: apt-get install patroni, or name it in STANDFAST_PATRONI"
    if not BINARIES.exists():
        return "PostgreSQL's server not found: apt-get install postgresql"
    return "" if shutil.which("etcd", path=SYSTEM_PATH) else "etcd not found: apt-get install etcd-server"


class Writer:
    """A client that inserts a row every 50 ms, each over a new connection.

    It sends TCP keepalives, because a frozen server's kernel acknowledges a query that the server never answers. No timeout
    covers that case, and the connection is too young for the new holder to know of it.
    """

    def __init__(self, lab: Lab) -> None:
        python = Path(PATRONI).read_text().splitlines()[0].removeprefix("#!").split()
        command = lab.client.command([*python, "-uc", _WRITE, VIP])
        self._process = subprocess.Popen(ending_with_parent(command), stdout=subprocess.PIPE, text=True)
        self._tries: list[tuple[float, float, str]] = []
        self._thread = threading.Thread(target=self._read, daemon=True)
        self._thread.start()

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            asked, answered, said = line.split()
            self._tries.append((float(asked), float(answered), said.strip("-")))

    def is_steady(self, span_s: float = 3.0) -> bool:
        """Return True if every write of the last `span_s` seconds was acknowledged."""
        recent = [host for asked, _, host in self._tries[-200:] if asked > time.monotonic() - span_s]
        return len(recent) > 5 * span_s and all(recent)

    def until_written(self, host: Host, since_s: float, timeout_s: float = 60.0) -> float:
        """Wait until the host acknowledges a write sent after `since_s`. Return the seconds from `since_s` to that moment."""

        def found() -> list[float]:
            return [answered - since_s for asked, answered, name in list(self._tries) if name == host.name and asked >= since_s]

        wait_until(f"{host.name} is written to", found, timeout_s, 0.05)
        return found()[0]

    def gap_s(self, since_s: float) -> float:
        """Return the longest time without an acknowledged write, from just before `since_s` until now."""
        good = [answered for _, answered, host in list(self._tries) if host and answered >= since_s - 0.5]
        return max((after - before for before, after in zip(good, [*good[1:], time.monotonic()], strict=True)), default=0.0)

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        self._thread.join(5)
        if self._process.stdout is not None:
            self._process.stdout.close()


class PatroniPair:
    """A replicating pair, set up with `crm cluster init --follow patroni`, and a writing client. Use it as a context manager."""

    store = "etcd3"
    """The key in Patroni's configuration that selects etcd's API version."""

    def __init__(self, *, has_witness: bool = False) -> None:
        self.lab = Lab([*NAMES, *([WITNESS] if has_witness else [])], others=(ETCD,))
        self.writer: Writer | None = None
        try:
            self.hosts = [self.lab.hosts[name] for name in NAMES]
            self.run_etcd()
            for host in self.hosts:
                host.path = f"{path_of_commands()}:{SYSTEM_PATH}"
                text = YML.format(name=host.name, ip=host.address, etcd=ETCD_ADDRESS, store=self.store, binaries=BINARIES)
                host.write(CONF, text.encode())
                host.type("install -d -o postgres -m 700 /run/pg")
                self.run_patroni(host)
                wait_until(f"PostgreSQL runs on {host.name}", lambda host=host: self.role(host) != "", START_S, 0.2)
            self.follow()
            wait_until("there is a leader", self.leader, START_S, 0.2)
            self.sql(self.leader(), "create table written (id serial, at timestamptz default now())")
            self.watch = self.lab.watch()
            self.writer = Writer(self.lab)
            self.settle()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> PatroniPair:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        if self.writer is not None:
            self.writer.close()
        self.lab.close()

    def follow(self) -> None:
        """Make the address follow Patroni's leader, with the commands of docs/from-keepalived.md."""
        first, *others = self.lab.hosts.values()
        first.type(f"crm cluster init --yes --vip {VIP}/24 --follow patroni")
        token = first.type(f"crm cluster invite --count {len(others)}").split()[-1]
        for host in others:
            host.path = first.path
            host.type(f"echo {token} | crm cluster join")

    def run_etcd(self) -> None:
        url = f"http://{ETCD_ADDRESS}:2379"
        command = ["etcd", "--data-dir", "/run/etcd", "--listen-client-urls", url, "--advertise-client-urls", url, "--enable-v2"]
        self.lab.others[ETCD].start(command, self.lab.folder / "etcd.out")

    def run_patroni(self, host: Host) -> None:
        as_postgres = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups", "env", "HOME=/run/pg"]
        host.start([*as_postgres, PATRONI, CONF], self.lab.folder / f"{host.name}-patroni.out")

    def role(self, host: Host) -> str:
        """Return `primary` or `replica`. Return "" if Patroni does not answer or PostgreSQL is not running."""
        return next((role for role in ("primary", "replica") if self.has(host, role)), "")

    def has(self, host: Host, role: str) -> bool:
        url = f"http://127.0.0.1:8008/{role}"
        return host.run(["curl", "-so/dev/null", "-m1", "-w%{http_code}", url], check=False).stdout == "200"

    def leader(self) -> Host | None:
        return next((host for host in self.hosts if self.role(host) == "primary"), None)

    def sql(self, host: Host | None, text: str) -> str:
        assert host is not None
        return host.run([str(BINARIES / "psql"), "-h127.0.0.1", "-Upostgres", "-Atc", text]).stdout.strip()

    def settle(self) -> tuple[Host, Host]:
        """Wait until the replica streams, the client writes and the leader has the address. Return (leader, replica)."""
        assert self.writer is not None
        wait_until("both run", lambda: sorted(map(self.role, self.hosts)) == ["primary", "replica"], START_S, 0.3)
        streams = "select count(*) from pg_stat_replication where state = 'streaming'"
        wait_until("the replica has what the leader has", lambda: self.sql(self.leader(), streams) == "1", START_S, 0.5)
        wait_until("the client writes", self.writer.is_steady, START_S, 0.2)
        leader = self.leader()
        assert leader is not None
        wait_until("the address is there", lambda: self.lab.holders() == [leader.name], 20, 0.2)
        return leader, next(host for host in self.hosts if host is not leader)

    # ---- faults and operations ------------------------------------------------------------------------------------------

    def power_on(self, host: Host) -> None:
        self.lab.restore_power(host.name)
        host.type("rm -f /run/pg/data/postmaster.pid")
        self.run_patroni(host)
        self.run_follower(host)

    def run_follower(self, host: Host) -> None:
        """Start the software that moves the address, on a host that has just booted."""
        host.type("crm cluster start")

    def kill_patroni(self, host: Host) -> None:
        """Kill only Patroni with SIGKILL. PostgreSQL keeps running."""
        for pid in host.processes():
            with contextlib.suppress(OSError):  # The process may have just exited.
                if PATRONI.encode() in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0"):
                    os.kill(pid, signal.SIGKILL)

    def switch_over(self, leader: Host, replica: Host) -> None:
        asked = json.dumps({"leader": leader.name, "candidate": replica.name})
        command = ["curl", "-sm60", "-XPOST", "-d", asked, "http://127.0.0.1:8008/switchover"]
        replica.start(command, self.lab.folder / "switchover.out")

    def until_led_by(self, host: Host, since_s: float, timeout_s: float = 60.0) -> float:
        """Wait until Patroni reports the host as primary, and return the seconds since `since_s`."""
        wait_until(f"{host.name} leads", lambda: self.has(host, "primary"), timeout_s, 0.02)
        return time.monotonic() - since_s


class VipManagerPair(PatroniPair):
    """A Patroni pair whose address is moved by vip-manager. Its version 1.0 supports only etcd's v2 API."""

    store = "etcd"

    def follow(self) -> None:
        for host in self.hosts:
            self.run_follower(host)

    def run_follower(self, host: Host) -> None:
        which = {"ip": VIP, "netmask": "24", "interface": "eth0", "trigger-key": "/service/pg/leader", "trigger-value": host.name}
        endpoint = {"dcs-type": "etcd", "dcs-endpoints": f"http://{ETCD_ADDRESS}:2379"}
        options = [f"--{name}={value}" for name, value in (which | endpoint).items()]
        host.start([VIP_MANAGER, *options], self.lab.folder / f"{host.name}-vip-manager.out")
