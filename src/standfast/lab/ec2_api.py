"""EC2's API as moto emulates it, with an imitation of the metadata service. `./run` installs moto where it is needed."""

from __future__ import annotations

import json
import re
import socket
import threading
import time
from collections.abc import Callable, Mapping
from functools import partial
from ipaddress import ip_address, ip_network
from typing import Any
from urllib.parse import parse_qsl

from botocore.awsrequest import AWSRequest
from moto.core import DEFAULT_ACCOUNT_ID
from moto.core.botocore_stubber import BotocoreStubber
from moto.ec2 import ec2_backends

from standfast.lab.api_server import ApiServer, HttpRequest

REGION = "eu-central-1"
SUBNET = "10.0.1.0/24"
ROLE_KEY = "role-key"
_ROLE = {"AccessKeyId": ROLE_KEY, "SecretAccessKey": "role-secret", "Token": "t", "Expiration": "2999-01-01T00:00:00Z"}
_METADATA_TOKEN = "session"
_MOVES = ("AssignPrivateIpAddresses", "ReplaceRoute", "AssociateAddress")
_MOTO_LOCK = threading.Lock()
"""All VPCs of a process share moto's state."""


class Ec2Api:
    """One VPC with a network interface for each server, served on `listener` until `close`.

    `servers` maps each server's address to its id. `ip` moves as a secondary address if it is in SUBNET, and otherwise by its
    route in `route_table`. `on_routed` is called with the id, or None, after each write. Tests inject faults through the public
    attributes.
    """

    def __init__(
        self, listener: socket.socket, ip: str, servers: Mapping[str, int], on_routed: Callable[[int | None], None]
    ) -> None:
        self.requests: list[HttpRequest] = []
        self.action_s = 0.5
        self.refusal = ""
        """The error code with which the API answers every request, or ""."""
        self.has_role = True
        self.servers_off: set[int] = set()
        self.servers_checking_destination: set[int] = set()
        self.is_metadata_stale = False
        self._ip = ip
        self._servers = servers
        self._on_routed = on_routed
        self._moto = BotocoreStubber()  # moto's own server would need Flask.
        with _MOTO_LOCK:
            ec2 = ec2_backends[DEFAULT_ACCOUNT_ID][REGION]
            self.vpc: str = ec2.create_vpc("10.0.0.0/16").id
            self._subnet = ec2.create_subnet(self.vpc, SUBNET)
            self._interfaces = {n: ec2.create_network_interface(self._subnet, f"10.0.1.{10 * n}") for n in servers.values()}
            self._table = ec2.create_route_table(self.vpc)
            if ip_address(ip) not in ip_network(SUBNET):
                ec2.create_route(self._table.id, f"{ip}/32", interface_id=self.interface_id(max(self._interfaces)))
        for interface in self._interfaces.values():
            interface.get_filter_value = partial(_filter_value, interface)
        self._server = ApiServer(listener, self._answer)
        self.url = self._server.url

    @property
    def route_table(self) -> str:
        return str(self._table.id)

    def interface_id(self, server: int) -> str:
        return str(self._interfaces[server].id)

    def add_route_table(self) -> str:
        """Create another table with a route for the address, and return its id. The lab's network does not follow it."""
        with _MOTO_LOCK:
            ec2 = ec2_backends[DEFAULT_ACCOUNT_ID][REGION]
            table = ec2.create_route_table(self.vpc)
            ec2.create_route(table.id, f"{self._ip}/32", interface_id=self.interface_id(max(self._interfaces)))
        return str(table.id)

    def allocate_elastic_ip(self) -> str:
        """Return a new Elastic IP. It is an address for documentation, because moto's would be on loopback."""
        with _MOTO_LOCK:
            ec2 = ec2_backends[DEFAULT_ACCOUNT_ID][REGION]
            return str(ec2.allocate_address("vpc", address=f"203.0.113.{len(ec2.addresses) + 1}").public_ip)

    def close(self) -> None:
        self._server.close()

    def _answer(self, request: HttpRequest) -> tuple[int, str]:
        if request.path.startswith("/latest/"):
            return self._answer_metadata(request)
        self.requests.append(request)
        if self.refusal:
            return 503, f"<Response><Errors><Error><Code>{self.refusal}</Code><Message>no</Message></Error></Errors></Response>"
        arguments = dict(parse_qsl(request.body))
        if arguments.get("Filter.1.Name") == "network-interface.network-interface-id":
            return 200, self._describe_instances(arguments["Filter.1.Value.1"])
        if arguments.get("Action") in _MOVES:
            time.sleep(self.action_s)
        headers = {
            "Authorization": f"AWS4-HMAC-SHA256 Credential={ROLE_KEY}/20000101/{REGION}/ec2/aws4_request",
            "Content-Type": request.headers["content-type"],
        }
        with _MOTO_LOCK:
            if arguments.get("AllowReassignment") == "true":
                self._unassign(arguments["PrivateIpAddress.1"])
            if arguments["Action"] == "AssociateAddress":
                self._disassociate(arguments["NetworkInterfaceId"])
            # moto finds its service by the URL, to which nothing is sent.
            emulated = AWSRequest(request.method, f"https://ec2.{REGION}.amazonaws.com/", headers, request.body.encode())
            status, _, answer = self._moto.process_request(emulated.prepare())
            if not arguments["Action"].startswith("Describe"):
                self._on_routed(self._routed_to())
        return status, answer.decode() if isinstance(answer, bytes) else answer

    def _describe_instances(self, interface: str) -> str:
        """Return the state of the instance that has `interface`. moto lacks this filter."""
        instances = ""
        for server in (n for n in self._interfaces if self.interface_id(n) == interface):
            state = f"<instanceState><name>{'stopped' if server in self.servers_off else 'running'}</name></instanceState>"
            check = f"<sourceDestCheck>{json.dumps(server in self.servers_checking_destination)}</sourceDestCheck>"
            card = f"<item><networkInterfaceId>{interface}</networkInterfaceId>{check}</item>"
            instances += f"<item>{state}<networkInterfaceSet>{card}</networkInterfaceSet></item>"
        return f"<Response><reservationSet><item><instancesSet>{instances}</instancesSet></item></reservationSet></Response>"

    def _unassign(self, ip: str) -> None:
        """Take the address from its old interface as EC2 does. moto would leave it on both."""
        for interface in self._interfaces.values():
            interface.private_ip_addresses = [each for each in interface.private_ip_addresses if each["PrivateIpAddress"] != ip]

    @staticmethod
    def _disassociate(interface: str) -> None:
        """Take the Elastic IP from the interface's primary address, which has room for only one. moto would keep both."""
        for address in ec2_backends[DEFAULT_ACCOUNT_ID][REGION].addresses:
            if address.eni is not None and address.eni.id == interface:
                address.eni = address.association_id = None

    def _routed_to(self) -> int | None:
        targets = [route.interface for route in self._table.routes if route.destination_cidr_block == f"{self._ip}/32"]
        return next((n for n, each in self._interfaces.items() if each in targets or self._ip in _addresses_of(each)), None)

    def _answer_metadata(self, request: HttpRequest) -> tuple[int, str]:
        """Answer as version 2 of the metadata service does. Each server has one interface, whatever MAC it asks about."""
        if (request.method, request.path) == ("PUT", "/latest/api/token"):
            return 200, _METADATA_TOKEN
        if request.headers.get("x-aws-ec2-metadata-token") != _METADATA_TOKEN:
            return 401, ""
        server = self._servers[request.sender]
        interface = self._interfaces[server]
        values = {
            "instance-id": f"i-{server}",
            "placement/region": REGION,
            "mac": interface.mac_address,
            "network/interfaces/macs/": f"{interface.mac_address}/",
            "device-number": "0",
            "interface-id": interface.id,
            "subnet-id": self._subnet.id,
            "subnet-ipv4-cidr-block": SUBNET,
            "local-ipv4s": interface.private_ip_address if self.is_metadata_stale else "\n".join(_addresses_of(interface)),
        }
        if self.has_role:
            values |= {"iam/security-credentials/": "node", "iam/security-credentials/node": json.dumps(_ROLE)}
        name = re.sub(r"^/latest/meta-data/(network/interfaces/macs/[0-9a-f:]+/)?", "", request.path)
        return (200, values[name]) if name in values else (404, "")


def _addresses_of(interface: Any) -> list[str]:
    return [each["PrivateIpAddress"] for each in interface.private_ip_addresses]


def _filter_value(interface: Any, name: str) -> Any:
    """Let the filter for addresses match every address of an interface as in EC2. moto looks only at the primary one."""
    if name == "addresses.private-ip-address":
        return _addresses_of(interface)
    return type(interface).get_filter_value(interface, name)
