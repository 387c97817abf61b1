"""Makes a site's two hosts servers of the OpenStack lab, and lets its real Neutron fail, lag and lose ports.

The hosts reach the APIs through a gateway beside the first client. So a host on the far side of a split reaches none.
"""

from __future__ import annotations

import contextlib
import ctypes
import enum
import http.client
import os
import random
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from standfast.lab.lab_network import opened
from standfast.lab.namespaces import Space
from standfast.openstack import neutron_api
from standfast.openstack.openstack_effects import HttpRequest, Service
from tests.live.data_faults.machines import NO_METADATA_URL, Machine, Site, mac_of
from tests.openstack.faulty_api import HEADERS, WRITES, answer, hang_up
from tests.openstack.os_lab import OwnNetwork
from tests.openstack_lab.first_resources import PASSWORD, PROJECT

CLOUD = "mycloud"
GATEWAY = "172.16.0.201"
DELAY_S_MAX = 1.5
"""The longest delay of a request to a slow Neutron, and of its reply. Together they reach the timeout of the lock's calls."""
LATE_SHARE, LATE_S_MAX = 0.2, 25.0
"""This share of the writes to a slow Neutron is carried out up to so much later, even if the sender has given up."""
SILENT_S = 30.0

_CLOUDS_YAML = """clouds:
  {cloud}:
    auth:
      auth_url: http://{gateway}:{keystone}/v3
      username: owner
      password: {password}
      project_name: {project}
      user_domain_id: default
      project_domain_id: default
    network_endpoint_override: http://{gateway}:{neutron}
    compute_endpoint_override: http://{gateway}:{nova}/v2.1
"""


class Ailment(enum.Enum):
    DOWN = enum.auto()
    """A load balancer answers 503."""
    SLOW = enum.auto()


class Cloud:
    """A network in the lab's project, with a port for each host. Close it before the site."""

    def __init__(self, site: Site) -> None:
        self.ailments: set[Ailment] = set()
        self.unheard: set[str] = set()
        """The addresses of the hosts whose requests to Neutron vanish."""
        self._log, self._chance = site.log, random.Random()
        base = int(os.environ["OPENSTACK_BASE_PORT"])
        self._ports = {"keystone": base, "neutron": base + 1, "nova": base + 2}
        with contextlib.ExitStack() as ends:
            self._lab = ends.enter_context(OwnNetwork())
            self._network = next(iter(self._lab.ports().values())).network
            for port in self._ports.values():
                self._open_gateway(site.clients[0], port, ends)
            for host in site.machines:
                self._make_server(host)
            self._ends = ends.pop_all()

    def close(self) -> None:
        self._ends.close()

    def delete_ports(self, owner: str) -> None:
        """Delete the ports with this device_owner, as somebody does who tidies up."""
        ports = neutron_api.parse_ports(self._lab.owner.call(neutron_api.list_ports_request("network_id", [self._network])))
        replies = self._lab.owner.ask(tuple(neutron_api.delete_port_request(port) for port in ports if port.owner == owner))
        self._log(f"ports deleted by hand: {sum(reply.status == 204 for reply in replies)}")

    def _make_server(self, host: Machine) -> None:
        port = {"network_id": self._network, "mac_address": mac_of(host.address), "fixed_ips": [{"ip_address": host.address}]}
        self._lab.owner.call(HttpRequest(Service.NETWORK, "POST", neutron_api.PORTS_PATH, body={"port": port}))
        clouds = _CLOUDS_YAML.format(cloud=CLOUD, gateway=GATEWAY, password=PASSWORD, project=PROJECT, **self._ports)
        host.write("/etc/openstack/clouds.yaml", clouds, 0o600)
        host.write("/etc/default/corosync", f"STANDFAST_METADATA_URL={NO_METADATA_URL}\n")

    def _open_gateway(self, space: Space, port: int, ends: contextlib.ExitStack) -> None:
        serve = self._serve_neutron if port == self._ports["neutron"] else lambda asked, body: _relay(asked, body, port)

        class Handler(BaseHTTPRequestHandler):
            protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

            def handle(self) -> None:
                with contextlib.suppress(OSError):  # The host has given up, or has lost its power.
                    super().handle()

            def log_message(self, *_: Any) -> None:
                pass

            def do_GET(self) -> None:
                serve(self, self.rfile.read(int(self.headers.get("Content-Length") or 0)))

            do_PUT = do_POST = do_DELETE = do_GET  # noqa: N815 - http.server's names

        server = ThreadingHTTPServer((GATEWAY, port), Handler, bind_and_activate=False)
        server.socket.close()
        server.socket = _listen_in(space, port)
        ends.callback(server.server_close)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        ends.callback(server.shutdown)

    def _serve_neutron(self, asked: BaseHTTPRequestHandler, body: bytes) -> None:
        sender, is_write, begun_s = asked.client_address[0], asked.command in WRITES, time.monotonic()
        if sender in self.unheard:
            time.sleep(SILENT_S)
            return hang_up(asked)
        if Ailment.DOWN in self.ailments:
            return answer(asked, 503, [("Content-Type", "text/html")], b"<h1>503 Service Unavailable</h1>")
        is_slow = Ailment.SLOW in self.ailments
        if is_slow:
            time.sleep(self._chance.uniform(0, LATE_S_MAX if is_write and self._chance.random() < LATE_SHARE else DELAY_S_MAX))
        reply = _forward(asked, body, self._ports["neutron"])
        if is_write:
            what = "lock" if b"standfast-lock" in body else "note" if b"standfast-note" in body else asked.path[-36:][:8]
            self._log(f"Neutron: {sender} {asked.command} {what}: {reply[0]} after {time.monotonic() - begun_s:.2f} s")
        if is_slow:
            time.sleep(self._chance.uniform(0, DELAY_S_MAX))
        return answer(asked, *reply)


def _relay(asked: BaseHTTPRequestHandler, body: bytes, port: int) -> None:
    answer(asked, *_forward(asked, body, port))


def _forward(asked: BaseHTTPRequestHandler, body: bytes, port: int) -> tuple[int, list[tuple[str, str]], bytes]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as line:
        line.request(asked.command, asked.path, body or None, dict(asked.headers.items()))
        reply = line.getresponse()
        return reply.status, [(name, value) for name, value in reply.getheaders() if name.lower() in HEADERS], reply.read()


def _listen_in(space: Space, port: int) -> socket.socket:
    """Return a listening socket of that network namespace. A thread of its own enters it, because setns(2) moves only that."""

    def listen() -> socket.socket:
        with opened(Path(f"/proc/{space.pid}/ns/net")) as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace, 0):
                raise OSError(os.strerror(ctypes.get_errno()))
        return socket.create_server((GATEWAY, port))

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(listen).result()
