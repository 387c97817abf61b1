"""Events and effects of the OpenStack package, this host's own ports, and the JSON lines to and from the cloud worker."""

from __future__ import annotations

import json
import re
from collections.abc import Generator
from enum import StrEnum
from typing import Any, TypeVar

from standfast.base.dataclass import dataclass

Json = dict[str, Any]
T = TypeVar("T")

CALL_TIMEOUT_MS = 10_000
"""How long one call may take, connecting included; then its outcome is unknown."""


class Service(StrEnum):
    """The services that are asked, by the names of the catalogue."""

    NETWORK = "network"
    COMPUTE = "compute"


@dataclass(frozen=True, slots=True)
class HttpRequest:
    """One HTTP request. `path` begins with the version (`/v2.0/ports`); `revision` becomes `If-Match: revision_number=N`; `lane`
    is the node that the call is charged to ("" is the asking node): at most one call a second and node."""

    service: Service
    method: str
    path: str
    query: tuple[tuple[str, str], ...] = ()
    body: Json | None = None
    revision: int | None = None
    lane: str = ""

    @property
    def is_write(self) -> bool:
        return self.method != "GET"

    def __str__(self) -> str:
        """`PUT /v2.0/ports/6967...`, for logs: bodies and headers never appear there."""
        return f"{self.method} {self.path}"


class HttpFault(StrEnum):
    """Why there is no usable answer."""

    TIMEOUT = "timeout"
    UNREACHABLE = "unreachable"
    TLS = "tls"
    CREDENTIALS = "credentials"
    SETTINGS = "settings"
    NO_ENDPOINT = "no-endpoint"
    """The catalogue has no such service in the region, and by the interface, that the settings name."""
    NOT_JSON = "not-json"
    LIBRARY = "library"


@dataclass(frozen=True, slots=True)
class Reply:
    """The answer to one request. `status` is 0 where there was none, and `fault` says why; `body` is an object or None."""

    status: int = 0
    body: Json | None = None
    fault: HttpFault | None = None
    detail: str = ""
    retry_after_s: int | None = None


Batch = tuple[HttpRequest, ...]
Batches = Generator[Batch, tuple[Reply, ...], T]
"""Work in the cloud without IO: it yields requests that may be made at once, and is sent their replies."""


@dataclass(frozen=True, slots=True)
class Replied:
    """The answer to call `number` of `owner`."""

    owner: str
    number: int
    reply: Reply


@dataclass(frozen=True, slots=True)
class Call:
    """Make one API call in the cloud named `cloud`; it is always answered by a Replied with the same owner and number, at the
    latest a little after `timeout_ms`. `owner` is the part that asks (reconciler), so that several can ask at once."""

    owner: str
    number: int
    cloud: str
    request: HttpRequest
    timeout_ms: int = CALL_TIMEOUT_MS


@dataclass(frozen=True, slots=True)
class Moved:
    """Mode exclusive: `address` belongs to the port of `node` now. Earlier announcements did not get through."""

    address: str
    node: str


@dataclass(frozen=True, slots=True)
class Owned:
    """Mode exclusive: (address, node) of addresses that are a fixed one of that node's port, as Neutron shows it. All of them
    each time; `why` says what stands in the way of others."""

    owners: tuple[tuple[str, str], ...] = ()
    why: str = ""


@dataclass(frozen=True, slots=True)
class Taken:
    """(address, who has it) of wanted addresses that somebody else in the cloud reserves or uses, and that no node may send from.
    All of them each time."""

    addresses: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class ClosedPorts:
    """Mode fenced: (node, address) of lost nodes whose ports were written, and then read as blocking the address.
    All of them each time; `why` says what stands in the way of others."""

    done: tuple[tuple[str, str], ...] = ()
    why: str = ""


# ---- own ports -------------------------------------------------------------------------------------------------------


NICS_MAX = 64
SERVER_ATTRIBUTE = "openstack-server"
PORTS_ATTRIBUTE = "openstack-ports"
DATA_BYTES_MAX = 1 << 20

_MAC = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_NAME = re.compile(r"[^\s/]{1,15}")
_NO_MACS = ("00:00:00:00:00:00", "ff:ff:ff:ff:ff:ff")


@dataclass(frozen=True, slots=True)
class Nic:
    """A network card: the guest's name for it, its MAC, its port ("" where not known)."""

    name: str
    mac: str
    port: str = ""


@dataclass(frozen=True, slots=True)
class Identity:
    """A host's identity in the cloud: the server's UUID ("" where not known) and its cards."""

    server: str = ""
    nics: tuple[Nic, ...] = ()


def own_identity(cards: tuple[tuple[str, str], ...], meta_data: bytes, network_data: bytes) -> Identity:
    """This host, from its (name, MAC) cards and the documents of the config drive or the metadata service, without an API call.

    `network_data.json` lists links with `vif_id` (the port's UUID) and `ethernet_mac_address` (nova/virt/netutils.py), and
    `meta_data.json` has the server's `uuid`. Both may be absent or wrong; the coordinator then looks the port up by its MAC."""
    by_mac = links(network_data)
    usable = [(name, mac.lower()) for name, mac in cards if _is_card(name, mac.lower())]
    nics = tuple(Nic(name, mac, by_mac.get(mac, "")) for name, mac in sorted(usable)[:NICS_MAX])
    return Identity(_uuid(_object(meta_data).get("uuid")), nics)


def _is_card(name: str, mac: str) -> bool:
    """Whether it can be the card of a port: loopback, and addresses that are empty or all ones, are not."""
    return bool(_NAME.fullmatch(name)) and name != "lo" and bool(_MAC.fullmatch(mac)) and mac not in _NO_MACS


def links(network_data: bytes) -> dict[str, str]:
    """MAC to port UUID; what does not fit is left out."""
    listed = _object(network_data).get("links")
    found = {}
    for link in listed if isinstance(listed, list) else []:
        if isinstance(link, dict):
            mac, port = str(link.get("ethernet_mac_address")).lower(), _uuid(link.get("vif_id"))
            if _MAC.fullmatch(mac) and port:
                found[mac] = port
    return found


def write_nics(nics: tuple[Nic, ...]) -> str:
    """As a node attribute: `NAME/MAC/PORT` with spaces between, and `-` for a port that is not known."""
    return " ".join(f"{nic.name}/{nic.mac}/{nic.port or '-'}" for nic in nics)


def read_nics(value: str) -> tuple[Nic, ...]:
    """The cards of an attribute; what does not fit is left out."""
    found = []
    for word in value.split()[:NICS_MAX]:
        name, _, rest = word.partition("/")
        mac, _, port = rest.partition("/")
        if _is_card(name, mac):
            found.append(Nic(name, mac, _uuid(port)))
    return tuple(found)


def _uuid(value: object) -> str:
    text = value.lower() if isinstance(value, str) else ""
    return text if _UUID.fullmatch(text) else ""


def _object(data: bytes) -> dict[str, object]:
    try:
        value = json.loads(data[:DATA_BYTES_MAX])
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}


# ---- cloud worker protocol -------------------------------------------------------------------------------------------


def write_request(number: int, cloud: str, request: HttpRequest, timeout_ms: int) -> bytes:
    given = {"id": number, "cloud": cloud, **request_fields(request, timeout_ms)}
    return json.dumps(given, separators=(",", ":")).encode() + b"\n"


def request_fields(request: HttpRequest, timeout_ms: int) -> Json:
    """What runtime/cloud_worker.py wants to know of a call."""
    given: Json = {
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
    return given


def read_reply(given: Json) -> Reply:
    """The reply of a line that the worker wrote."""
    body, fault = given.get("body"), given.get("fault")
    return Reply(
        int(given.get("status") or 0),
        body if isinstance(body, dict) else None,
        HttpFault(fault) if fault else None,
        str(given.get("detail") or ""),
        given.get("retry_after_s"),
    )


def read_identity(given: Json) -> Identity:
    """The identity of a line that the worker wrote."""
    nics = given.get("nics") or []
    return Identity(str(given.get("server") or ""), tuple(Nic(*(str(word) for word in nic)) for nic in nics))
