"""Pairs of HAProxy hosts that run the real keepalived, or Standfast with the same files after `standfast import`."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from standfast.lab.cluster_stacks import Keepalived
from standfast.lab.engine_clusters import SYSTEM_PATH
from standfast.lab.lab_network import VIP, Host, Lab, path_of_commands, wait_until
from standfast.lab.namespaces import ending_with_parent

CONF = "/etc/keepalived/keepalived.conf"
TOLD = "/run/told"
NAMES = ["test-node-1", "test-node-2"]
PORT = 8080

HAPROXY = """
global
  daemon
defaults
  mode http
  timeout connect 1s
  timeout client 5s
  timeout server 5s
frontend web
  bind *:8080
  http-request return status 200 content-type text/plain lf-string "%[hostname]"
"""
NOTIFY = f'#!/bin/sh\necho "$@" >>{TOLD}\n'
GLOBAL = """
global_defs {{
  router_id {name}
  script_user root
  enable_script_security
}}
vrrp_script chk_haproxy {{
  script "/usr/bin/killall -0 haproxy"
  interval 2
  {weight}
}}
"""
INSTANCE = """
vrrp_instance {name} {{
  state {state}
  interface eth0
  virtual_router_id {router}
  priority {priority}
  advert_int 1
  authentication {{
    auth_type PASS
    auth_pass 1111
  }}
  virtual_ipaddress {{
    {address}/24
  }}
  {more}
}}
"""
TRACKS = "track_script {\n    chk_haproxy\n  }"
TELLS = "notify /etc/tell"


def usual_file(host: Host, peer: Host, weight: str = "weight 2") -> str:
    """Return a keepalived.conf like most published ones, with one address and a check of HAProxy."""
    place = int(host.name > peer.name)
    state = ("MASTER", "BACKUP")[place]
    whole = {"name": "VI_1", "state": state, "router": 51, "priority": 101 - place, "address": VIP, "more": TRACKS}
    return GLOBAL.format(name=host.name, weight=weight) + INSTANCE.format(**whole)


class Pair:
    """Two hosts that run HAProxy. A test starts keepalived or Standfast on them."""

    def __init__(self, names: list[str] = NAMES) -> None:
        self.lab = Lab(names)
        try:
            self.hosts = list(self.lab.hosts.values())
            for host in self.hosts:
                host.path = f"{path_of_commands()}:{SYSTEM_PATH}"
                host.write("/etc/haproxy/haproxy.cfg", HAPROXY.encode())
                host.write("/etc/tell", NOTIFY.encode(), 0o755)
                host.type(f"touch {TOLD}; chmod 666 {TOLD}")
                host.type("haproxy -D -f /etc/haproxy/haproxy.cfg")
            self.watch = self.lab.watch()
        except BaseException:
            self.lab.close()
            raise

    def __enter__(self) -> Pair:
        return self

    def __exit__(self, *_: object) -> None:
        self.lab.close()

    def other(self, host: Host) -> Host:
        return next(each for each in self.hosts if each is not host)

    def keepalived_log(self, host: Host) -> Path:
        """Return the file that receives the output of the host's latest keepalived."""
        return self.lab.folder / f"{host.name}-keepalived.out"

    def run_keepalived(self, host: Host) -> None:
        self.keepalived_log(host).unlink(missing_ok=True)
        host.start(["keepalived", "-n", "-l", "-D", "-P"], self.keepalived_log(host))

    def run_master_then_backup(self) -> tuple[Host, Host]:
        """Start keepalived on both hosts, wait until the pair is stable, and return the MASTER and the BACKUP.

        The first host must have the higher priority, as in `usual_file`. Every keepalived starts as BACKUP, and a priority
        that is higher by one shortens its wait by only 4 ms. If both started together, the second host could therefore hold
        the address for a moment.
        """
        master, backup = self.hosts
        self.run_keepalived(master)
        self._wait_for_vrrp_state(master, "MASTER")
        self.run_keepalived(backup)
        self._wait_for_vrrp_state(backup, "BACKUP")
        wait_until(f"only {master.name} has the address", lambda: self.lab.holders() == [master.name], 20, 0.1)
        return master, backup

    def _wait_for_vrrp_state(self, host: Host, state: str) -> None:
        def is_in_state() -> bool:
            return re.findall(r"Entering (\w+) STATE", self.keepalived_log(host).read_text())[-1:] == [state]

        wait_until(f"keepalived on {host.name} is {state}", is_in_state, 20, 0.1)

    def signal_keepalived(self, host: Host, sign: signal.Signals) -> None:
        """Send a signal to keepalived's main process. Its child has the same name, and a lower pid if the pids wrap around."""
        host.type(f"kill -{sign.value} $(cat /run/keepalived.pid)")

    def end_keepalived(self, host: Host) -> None:
        """Stop keepalived as systemd does, by sending SIGTERM to its main process."""
        self.signal_keepalived(host, signal.SIGTERM)
        wait_until("keepalived has ended", lambda: not host.named("keepalived"), 10)

    def make_cluster(self, typed_on: Host) -> None:
        """Create a cluster of both hosts with the first two commands that `standfast import` prints."""
        said = typed_on.type("crm cluster init --yes")
        token = said.split()[-1]
        self.other(typed_on).type(f"echo {token} | crm cluster join")

    def load_imported(self, typed_on: Host) -> str:
        """Import both hosts' keepalived.conf and load the result, the third step after `make_cluster`. Return the crm text."""
        peer = self.other(typed_on)
        typed_on.write("/etc/keepalived/other.conf", peer.read_bytes(CONF))
        typed_on.type(f"standfast import {CONF} {peer.name}=/etc/keepalived/other.conf >/run/web.crm")
        said = typed_on.type("crm -w configure load update /run/web.crm")
        assert "ERROR" not in said
        return typed_on.read("/run/web.crm")


_ASK = r"""
import socket, sys, time
while True:
    at, who = time.monotonic(), "-"
    try:
        with socket.create_connection((sys.argv[1], 8080), 0.15) as web:
            web.settimeout(0.15)
            web.sendall(b"GET / HTTP/1.0\r\n\r\n")
            answer = b""
            while part := web.recv(4096):
                answer += part
        who = answer.rpartition(b"\r\n")[2].decode() or "-"
    except OSError:
        pass
    sys.stdout.write(f"{at:.4f} {who}\n"); sys.stdout.flush()
    time.sleep(max(0, 0.02 - (time.monotonic() - at)))
"""


class WebClient:
    """Opens an HTTP connection every 20 ms, and records when it asked and which host answered."""

    def __init__(self, lab: Lab, address: str = VIP) -> None:
        command = lab.client.command([sys.executable, "-uSc", _ASK, address])
        self._process = subprocess.Popen(ending_with_parent(command), stdout=subprocess.PIPE, text=True)
        self._answers: list[tuple[float, str]] = []
        self._thread = threading.Thread(target=self._read, daemon=True)
        self._thread.start()

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            at, who = line.split()
            self._answers.append((float(at), who))

    def served_by(self, span_s: float = 1.5) -> str:
        """Return the host that has answered every request of the last `span_s` seconds, or "" if there is none."""
        recent = [who for at, who in self._answers[-400:] if at > time.monotonic() - span_s]
        return recent[0] if len(recent) > span_s * 15 and len({*recent}) == 1 and recent[0] != "-" else ""

    def back_s(self, since_s: float, timeout_s: float = 30.0) -> float:
        """Wait until an outage is followed by half a second of answers. Return the time from `since_s` to the first of them."""

        def first() -> float | None:
            bad = [at for at, who in list(self._answers) if at >= since_s and who == "-"]
            good = [at for at, who in list(self._answers) if bad and at > bad[-1] and who != "-"]
            return good[0] - since_s if len(good) > 25 else None

        wait_until("the service is back", lambda: first() is not None, timeout_s, 0.05)
        return first() or 0.0

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        self._thread.join(5)
        if self._process.stdout is not None:
            self._process.stdout.close()


def kill_haproxy(host: Host) -> float:
    """Kill HAProxy with SIGKILL, and return the monotonic time of the kill."""
    at_s = time.monotonic()
    host.signal_all(signal.SIGKILL, "haproxy")
    return at_s


def missing() -> str:
    """Return why keepalived and HAProxy cannot run on this machine, or "" if they can."""
    lacking = [
        name for name in ("haproxy", "killall") if not any(Path(folder, name).exists() for folder in SYSTEM_PATH.split(":"))
    ]
    return Keepalived.missing() or (f"{', '.join(lacking)} not found: apt-get install haproxy psmisc" if lacking else "")
