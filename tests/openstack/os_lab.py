"""Access to the OpenStack services for tests: recorded API calls from this process, and the `openstack` CLI."""

from __future__ import annotations

import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from standfast.lab.lab_network import wait_until
from standfast.openstack import neutron_api
from standfast.openstack.cloud_reports import CloudCache, ReconcileRoundOutcome
from standfast.openstack.neutron_api import Port
from standfast.openstack.openstack_effects import HttpReply, HttpRequest, OpenStackObject, Service, parse_worker_reply
from standfast.openstack.reconcile_round import ReconcileRound
from standfast.openstack.wanted_addresses import DesiredAddress, DesiredNode, DesiredState
from standfast.runtime.cloud_worker import CloudApiClient
from standfast.shell.hosts.openstack_commands import run_request_generator

NODES = ("node-a", "node-b")
ADDRESSES = ("172.16.0.11", "172.16.0.12")
VIP = "172.16.0.100"
PATIENCE_S, LOOK_S = 240.0, 0.5
TIMEOUT_MS = 60_000
"""The timeout of the tests' own API calls. Standfast itself waits for 10 s, and then retries."""


class Session:
    """An API client with one set of credentials. `wire` records all HTTP requests, including those for a token.

    It leaves out the reads beside a watched update, whose number depends on how long that takes.
    """

    def __init__(self, cloud: str, neutron_port: int = 0) -> None:
        more = {"network_endpoint_override": f"http://127.0.0.1:{neutron_port}"} if neutron_port else None
        self.cloud = CloudApiClient(cloud, more=more)
        self.calls = 0
        self.wire: list[str] = []
        self._threads = ThreadPoolExecutor(4)

    def ask(self, batch: tuple[HttpRequest, ...]) -> tuple[HttpReply, ...]:
        import requests as http

        original = http.Session.send
        wire = self.wire

        def send(session: Any, prepared: Any, **more: Any) -> Any:
            if prepared.method != "GET" or f"{neutron_api.PORTS_PATH}/" not in prepared.path_url:
                wire.append(f"{prepared.method} {prepared.path_url}")
            return original(session, prepared, **more)

        http.Session.send = send  # type: ignore[method-assign, assignment, unused-ignore]
        try:
            self.calls += len(batch)
            return tuple(self._threads.map(self._one, batch))
        finally:
            http.Session.send = original  # type: ignore[method-assign, unused-ignore]

    def call(self, request: HttpRequest) -> OpenStackObject:
        (reply,) = self.ask((request,))
        assert 200 <= reply.status < 300, (str(request), reply)
        return reply.body or {}

    def _one(self, request: HttpRequest) -> HttpReply:
        given = {
            "service": str(request.service),
            "method": request.method,
            "path": request.path,
            "query": request.query,
            "body": request.body,
            "revision": request.revision,
            "is_watched": request.is_watched,
            "timeout_ms": TIMEOUT_MS,
        }
        return parse_worker_reply(self.cloud.call(given))


class OpenStackLab:
    """The lab's project with its two servers, accessed as the project's owner. Use as a context manager."""

    def __init__(self) -> None:
        self.owner = Session("lab-owner")
        self._servers: dict[str, str] = {}

    def __enter__(self) -> OpenStackLab:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def ports(self) -> dict[str, Port]:
        """Return the nodes' ports by server name."""
        if not self._servers:
            self._servers = dict(neutron_api.parse_servers(self.owner.call(neutron_api.list_servers_request(NODES))))
        found = neutron_api.parse_ports(self.owner.call(neutron_api.list_ports_request("device_id", list(self._servers))))
        return {self._servers[port.device]: port for port in found}

    def vip(self, ip: str = VIP) -> Port | None:
        found = [port for port in self.vips() if ip in port.addresses]
        return found[0] if found else None

    def vips(self) -> list[Port]:
        """Return the ports that Standfast created in the nodes' network."""
        networks = {port.network for port in self.ports().values()}
        found = neutron_api.parse_ports(
            self.owner.call(neutron_api.list_ports_request("device_owner", [neutron_api.VIP_DEVICE_OWNER]))
        )
        return [port for port in found if port.network in networks]

    def set_pairs(self, port: Port, *ips: str) -> None:
        """Overwrite the port's allowed address pairs without If-Match, as Terraform and the CLI do."""
        body = {"port": {"allowed_address_pairs": [{"ip_address": ip} for ip in ips]}}
        self.owner.call(HttpRequest(Service.NETWORK, "PUT", f"/v2.0/ports/{port.id}", body=body))

    def clean(self) -> None:
        for port in self.ports().values():
            self.set_pairs(port)
            own = tuple(fixed for fixed in port.fixed_ips if fixed.ip in ADDRESSES)
            if own != port.fixed_ips:
                (now,) = [p for p in self.ports().values() if p.id == port.id]
                self.owner.call(neutron_api.set_port_addresses_request(now, "", None, own))
        for port in self.vips():
            self.owner.call(neutron_api.delete_port_request(port))

    def desired(self, *addresses: DesiredAddress, cluster: str = "test-1", **fields: Any) -> DesiredState:
        return DesiredState("lab-owner", cluster, tuple(DesiredNode(name) for name in NODES), addresses, **fields)


class OwnNetwork(OpenStackLab):
    """A private network with two ports that belong to no server. Its tests do not interfere with tests that use the servers."""

    def __init__(self) -> None:
        super().__init__()
        self._network = ""

    def __enter__(self) -> OpenStackLab:
        made = self._make("networks", {"network": {"name": "of its own"}})
        self._network = str(made["network"]["id"])
        subnet = {"network_id": self._network, "ip_version": 4, "cidr": "172.16.0.0/24"}
        self._make("subnets", {"subnet": subnet})
        for ip in ADDRESSES:
            self._make("ports", {"port": {"network_id": self._network, "fixed_ips": [{"ip_address": ip}]}})
        return self

    def __exit__(self, *_: object) -> None:
        found = neutron_api.parse_ports(self.owner.call(neutron_api.list_ports_request("network_id", [self._network])))
        for port in (port for port in found if not port.owner.startswith("network:")):  # Neutron deletes these with the network
            (reply,) = self.owner.ask((neutron_api.delete_port_request(port),))
            assert reply.status in (204, 404), reply  # 404: a cluster's last call was still in flight
        self.owner.call(HttpRequest(Service.NETWORK, "DELETE", f"/v2.0/networks/{self._network}"))

    def ports(self) -> dict[str, Port]:
        found = neutron_api.parse_ports(self.owner.call(neutron_api.list_ports_request("network_id", [self._network])))
        names = dict(zip(ADDRESSES, NODES, strict=True))
        return {names[port.addresses[0]]: port for port in sorted(found, key=lambda p: p.addresses) if port.addresses[0] in names}

    def _make(self, kind: str, body: OpenStackObject) -> OpenStackObject:
        return self.owner.call(HttpRequest(Service.NETWORK, "POST", f"/v2.0/{kind}", body=body))


def go(
    session: Session, desired: DesiredState, memory: CloudCache | None = None, *, is_thorough: bool = True
) -> ReconcileRoundOutcome:
    """Run one reconciliation round, and return its outcome."""
    return run_request_generator(
        session,
        ReconcileRound(desired, memory if memory is not None else CloudCache(), is_thorough=is_thorough).run_as_request_batches(),
    )


def until(what: str, condition: Any) -> float:
    """Wait until `condition` holds, and return the seconds that this took.

    The timeout is long because the machine may be busy. Polling is slow because each poll queries the services.
    """
    return wait_until(what, condition, PATIENCE_S, LOOK_S)


def cli(*words: str) -> float:
    """Run the `openstack` command, and return how many seconds it took."""
    start_s = time.monotonic()
    subprocess.run([os.environ["OPENSTACK"], *words], check=True, capture_output=True, timeout=PATIENCE_S)
    return time.monotonic() - start_s
