"""The data types that the OpenStack package exchanges with the rest of Standfast.

They cover API calls and their results, this host's Neutron ports, and the JSON lines to and from runtime/cloud_worker.py.
"""

from __future__ import annotations

import json
import re
from collections.abc import Generator
from enum import StrEnum
from typing import Any, TypeVar

from standfast.base.dataclass import dataclass
from standfast.clouds.cloud_contract import CloudCall, CloudReply

OpenStackObject = dict[str, Any]
"""A JSON object of OpenStack's APIs. Its fields depend on the call, and on the cloud's release and extensions."""
T = TypeVar("T")

DEFAULT_API_CALL_TIMEOUT_MS = 10_000
"""The timeout of one API call, including the connect. After it, the call's outcome is unknown."""


class Service(StrEnum):
    """The OpenStack services that Standfast calls, by their names in the service catalogue."""

    NETWORK = "network"
    COMPUTE = "compute"


@dataclass(frozen=True, slots=True)
class HttpRequest:
    """One OpenStack API request.

    `revision` makes a Neutron update fail if the object has changed meanwhile. It is sent as `If-Match:
    revision_number=N`. Requests with the same `lane` share a rate limit of one call per second. A lane is usually a node
    name, or "" for the local node. With `is_watched`, the object is also read while the update is under way.
    """

    service: Service
    method: str
    path: str
    query: tuple[tuple[str, str], ...] = ()
    body: OpenStackObject | None = None
    revision: int | None = None
    lane: str = ""
    is_watched: bool = False

    @property
    def is_write(self) -> bool:
        return self.method != "GET"

    def __str__(self) -> str:
        """Format the request for logs as method and path. Bodies and headers are never logged."""
        return f"{self.method} {self.path}"


class HttpFault(StrEnum):
    """The reason why an API call produced no usable response."""

    TIMEOUT = "timeout"
    UNREACHABLE = "unreachable"
    TLS = "tls"
    CREDENTIALS = "credentials"
    SETTINGS = "settings"
    NO_ENDPOINT = "no-endpoint"
    """The service catalogue has no endpoint for the configured region and interface."""
    NOT_JSON = "not-json"
    LIBRARY = "library"


@dataclass(frozen=True, slots=True)
class HttpReply:
    """The response to one request. If there was none, `status` is 0 and `fault` gives the reason."""

    status: int = 0
    body: OpenStackObject | None = None
    fault: HttpFault | None = None
    detail: str = ""
    retry_after_s: int | None = None
    meanwhile: tuple[OpenStackObject, ...] = ()
    """The bodies of the reads beside a watched update."""


RequestBatch = tuple[HttpRequest, ...]
RequestBatchGenerator = Generator[RequestBatch, tuple[HttpReply, ...], T]
"""A generator that yields batches of concurrent API requests and receives their replies, without doing I/O itself."""


@dataclass(frozen=True, slots=True)
class CloudApiReplied(CloudReply):
    """Event: an OpenStack API call has finished. `owner` and `number` are copied from the `CallCloudApi` that started it."""

    owner: str
    number: int
    reply: HttpReply


@dataclass(frozen=True, slots=True)
class CallCloudApi(CloudCall):
    """Effect: make one API call. A matching `CloudApiReplied` always follows, at the latest shortly after `timeout_ms`.

    `owner` identifies the calling component, so that several can use the cloud at once.
    """

    owner: str
    number: int
    cloud: str
    request: HttpRequest
    timeout_ms: int = DEFAULT_API_CALL_TIMEOUT_MS


@dataclass(frozen=True, slots=True)
class AddressMoved:
    """Effect: report that the failover IP `address` now belongs to the Neutron port of `node` (openstack-mode=exclusive).

    Until then, the cloud dropped the node's announcements of that address, such as gratuitous ARP.
    """

    address: str
    node: str


@dataclass(frozen=True, slots=True)
class ReportAddressOwners:
    """Effect: report which node's Neutron port holds each failover IP (openstack-mode=exclusive).

    `owners` lists (address, node) pairs. If an address is missing from that list, `why` gives the reason.
    """

    owners: tuple[tuple[str, str], ...] = ()
    why: str = ""


@dataclass(frozen=True, slots=True)
class AddressesInUseElsewhere:
    """Effect: report all failover IPs that something outside the cluster already uses in the cloud.

    A failover IP that is an allowed address pair on some node's port is not listed. Each item is (address, what uses it).
    """

    addresses: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class ReportBlockedPorts:
    """Effect: report which lost nodes can no longer use which failover IPs (openstack-mode=fenced).

    `done` lists each (node, address) for which the node's Neutron port is verified to block the address. If some port does not
    block an address yet, `why` gives the reason.
    """

    done: tuple[tuple[str, str], ...] = ()
    why: str = ""


# ---- own ports -------------------------------------------------------------------------------------------------------


NICS_MAX = 64
SERVER_ID_NODE_ATTRIBUTE = "openstack-server"
PORTS_NODE_ATTRIBUTE = "openstack-ports"
METADATA_DOCUMENT_BYTES_MAX = 1 << 20

_MAC_PATTERN = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
_UUID_PATTERN = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_INTERFACE_NAME_PATTERN = re.compile(r"[^\s/]{1,15}")
_INVALID_MACS = ("00:00:00:00:00:00", "ff:ff:ff:ff:ff:ff")


@dataclass(frozen=True, slots=True)
class Nic:
    """A network card: its name in the guest, its MAC, and its Neutron port id ("" if unknown)."""

    name: str
    mac: str
    port: str = ""


@dataclass(frozen=True, slots=True)
class CloudIdentity:
    """A host's identity in OpenStack: its server UUID ("" if unknown) and its network cards."""

    server: str = ""
    nics: tuple[Nic, ...] = ()


@dataclass(frozen=True, slots=True)
class CloudIdentityReceived(CloudReply):
    """Event: this host's cloud identity, in response to `ReadCloudIdentity`."""

    identity: CloudIdentity


@dataclass(frozen=True, slots=True)
class ReadCloudIdentity(CloudCall):
    """Effect: read this host's server id and network ports from the kernel and the config drive or metadata service.

    The answer always arrives as a `CloudIdentityReceived` event.
    """


def host_identity_from_metadata(cards: tuple[tuple[str, str], ...], meta_data: bytes, network_data: bytes) -> CloudIdentity:
    """Work out this host's server UUID and Neutron ports from OpenStack's instance metadata, without an API call.

    `cards` lists the (name, MAC) of each network card. `meta_data.json` has the server's `uuid`. `network_data.json` lists
    links with `vif_id` (the port's UUID) and `ethernet_mac_address` (nova/virt/netutils.py).

    Either document may be missing or wrong. The cluster's coordinator node then looks each port up by its MAC.
    """
    by_mac = parse_port_ids_by_mac(network_data)
    usable = [(name, mac.lower()) for name, mac in cards if _can_be_neutron_port(name, mac.lower())]
    nics = tuple(Nic(name, mac, by_mac.get(mac, "")) for name, mac in sorted(usable)[:NICS_MAX])
    return CloudIdentity(_valid_uuid_or_empty(_parse_json_object(meta_data).get("uuid")), nics)


def _can_be_neutron_port(name: str, mac: str) -> bool:
    """Return True if the interface can belong to a Neutron port: it is not loopback and has a real MAC."""
    return (
        bool(_INTERFACE_NAME_PATTERN.fullmatch(name))
        and name != "lo"
        and bool(_MAC_PATTERN.fullmatch(mac))
        and mac not in _INVALID_MACS
    )


def parse_port_ids_by_mac(network_data: bytes) -> dict[str, str]:
    """Parse `network_data.json` into MAC -> port UUID, skipping invalid entries."""
    listed = _parse_json_object(network_data).get("links")
    found = {}
    for link in listed if isinstance(listed, list) else []:
        if isinstance(link, dict):
            mac, port = str(link.get("ethernet_mac_address")).lower(), _valid_uuid_or_empty(link.get("vif_id"))
            if _MAC_PATTERN.fullmatch(mac) and port:
                found[mac] = port
    return found


def format_nics_attribute(nics: tuple[Nic, ...]) -> str:
    """Format network cards as the value of a node attribute: space-separated `NAME/MAC/PORT`, with `-` for an unknown port."""
    return " ".join(f"{nic.name}/{nic.mac}/{nic.port or '-'}" for nic in nics)


def parse_nics_attribute(value: str) -> tuple[Nic, ...]:
    """Parse the node attribute written by `format_nics_attribute`, skipping invalid entries."""
    found = []
    for word in value.split()[:NICS_MAX]:
        name, _, rest = word.partition("/")
        mac, _, port = rest.partition("/")
        if _can_be_neutron_port(name, mac):
            found.append(Nic(name, mac, _valid_uuid_or_empty(port)))
    return tuple(found)


def _valid_uuid_or_empty(value: object) -> str:
    text = value.lower() if isinstance(value, str) else ""
    return text if _UUID_PATTERN.fullmatch(text) else ""


def _parse_json_object(data: bytes) -> dict[str, object]:
    try:
        value = json.loads(data[:METADATA_DOCUMENT_BYTES_MAX])
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}


# ---- cloud worker protocol -------------------------------------------------------------------------------------------


def encode_worker_request(call_number: int, cloud: str, request: HttpRequest, timeout_ms: int) -> bytes:
    given = {"id": call_number, "cloud": cloud, **worker_request_fields(request, timeout_ms)}
    return json.dumps(given, separators=(",", ":")).encode() + b"\n"


def worker_request_fields(request: HttpRequest, timeout_ms: int) -> OpenStackObject:
    """Return the JSON fields that describe a request to runtime/cloud_worker.py."""
    given: OpenStackObject = {
        "service": str(request.service),
        "method": request.method,
        "path": request.path,
        "query": [list(pair) for pair in request.query],
        "timeout_ms": timeout_ms,
    }
    if request.body is not None:
        given["body"] = request.body
    if request.revision is not None:
        given["revision"] = request.revision
    if request.is_watched:
        given["is_watched"] = True
    return given


def parse_worker_reply(json_object: OpenStackObject) -> HttpReply:
    """Parse an API reply from the cloud worker's JSON output."""
    body, fault = json_object.get("body"), json_object.get("fault")
    return HttpReply(
        int(json_object.get("status") or 0),
        body if isinstance(body, dict) else None,
        HttpFault(fault) if fault else None,
        str(json_object.get("detail") or ""),
        json_object.get("retry_after_s"),
        tuple(json_object.get("meanwhile") or ()),
    )


def parse_worker_identity_reply(json_object: OpenStackObject) -> CloudIdentity:
    """Parse this host's identity from the cloud worker's JSON output."""
    nics = json_object.get("nics") or []
    return CloudIdentity(str(json_object.get("server") or ""), tuple(Nic(*(str(word) for word in nic)) for nic in nics))
