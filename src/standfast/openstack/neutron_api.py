"""The API of Neutron and Nova: requests, answers as typed values, and what an answer means.

Filters may be repeated; Neutron takes them as "one of". An answer that does not fit raises Malformed, and counts as no answer.
200 on a write does not prove the data plane, and 5xx or silence leaves a write unknown. 409 is a lost race, or says that pairs
are not needed. Anything unknown is an outage, never an absence.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from enum import Enum, auto
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_interface, ip_network
from typing import Any, TypeVar

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.openstack.openstack_effects import HttpFault, HttpRequest, Json, Reply, Service

PORTS = "/v2.0/ports"
FLOATING_IPS = "/v2.0/floatingips"
LOCK_OWNER = "standfast:lock"
FILTERS_MAX = 100
"""Filters in one list request: 100 UUIDs are under 5 KB of address, which every server takes."""

_OF_STRANGERS = ("id", "project_id", "mac_address", "device_owner", "device_id", "allowed_address_pairs")
"""What matters of the ports that are no node's: a network can have thousands."""


def list_ports(name: str, values: Iterable[str], *more: tuple[str, str], lane: str = "") -> HttpRequest:
    wanted = tuple(dict.fromkeys(values))[:FILTERS_MAX]
    return HttpRequest(Service.NETWORK, "GET", PORTS, (*((name, value) for value in wanted), *more), lane=lane)


def list_ports_with(addresses: Iterable[str]) -> HttpRequest:
    """Ports that have one of these fixed addresses, in any network that the project sees."""
    return list_ports("fixed_ips", (f"ip_address={ip}" for ip in addresses))


def list_strangers(networks: Iterable[str]) -> HttpRequest:
    """All ports of networks, to find those that may send from an address: Neutron takes no filter by pair (400, "invalid
    attribute for filtering"). An address waits for this, once in its life: so this does not wait for other calls."""
    return list_ports("network_id", networks, *(("fields", name) for name in _OF_STRANGERS), lane="strangers")


def list_subnets(networks: Iterable[str], lane: str = "") -> HttpRequest:
    query = tuple(("network_id", network) for network in dict.fromkeys(networks))
    return HttpRequest(Service.NETWORK, "GET", "/v2.0/subnets", query[:FILTERS_MAX], lane=lane)


def list_network(kind: str, *filters: tuple[str, str]) -> HttpRequest:
    """Any other list of Neutron: networks, extensions, floatingips, security-groups, ..."""
    return HttpRequest(Service.NETWORK, "GET", f"/v2.0/{kind}", filters)


def list_servers(names: Iterable[str]) -> HttpRequest:
    """Servers of exactly these names (Nova's filter is a regular expression)."""
    escaped = "|".join(re.sub(r"[^\w-]", r"\\\g<0>", name) for name in dict.fromkeys(names))
    return HttpRequest(Service.COMPUTE, "GET", "/servers", (("name", f"^({escaped})$"),))


def make_vip_port(network: str, ip: str, cluster: str, name: str, description: str) -> HttpRequest:
    """The address's own port, which reserves it, carries its floating IP, and lets OVN treat it as virtual. Without `ip`, in a
    subnet that refuses to fix it, the port only notes in its description that the address is ours."""
    return _make_port(network, ip, name, VIP_OWNER, cluster, description)


def _make_port(network: str, ip: str, name: str, owner: str, device: str, description: str) -> HttpRequest:
    """Unbound and down, like Octavia's."""
    port: Json = {
        "network_id": network,
        "fixed_ips": [{"ip_address": ip}] if ip else [],
        "name": name,
        "device_owner": owner,
        "device_id": device,
        "description": description,
        "admin_state_up": False,
    }
    return HttpRequest(Service.NETWORK, "POST", PORTS, body={"port": port})


def change_port(port: Port, lane: str = "", **fields: object) -> HttpRequest:
    """Change fields of a port, if its revision is still the one that was read."""
    return HttpRequest(Service.NETWORK, "PUT", f"{PORTS}/{port.id}", body={"port": fields}, revision=port.revision, lane=lane)


def set_port(
    port: Port, lane: str, pairs: tuple[Pair, ...] | None = None, fixed_ips: tuple[FixedIp, ...] | None = None, **more: object
) -> HttpRequest:
    """Replace the whole list of pairs, of fixed addresses, or both (Neutron has no way to add one); `more` are other fields."""
    fields: Json = {}
    if pairs is not None:
        fields["allowed_address_pairs"] = [
            {"ip_address": pair.ip, "mac_address": pair.mac} if pair.mac else {"ip_address": pair.ip} for pair in pairs
        ]
    if fixed_ips is not None:
        fields["fixed_ips"] = [
            {"subnet_id": fixed.subnet, "ip_address": fixed.ip} if fixed.subnet else {"ip_address": fixed.ip}
            for fixed in fixed_ips
        ]
    return change_port(port, lane, **fields, **more)


def delete_port(port: Port) -> HttpRequest:
    return HttpRequest(Service.NETWORK, "DELETE", f"{PORTS}/{port.id}")


def make_lock(network: str, ip: str, holder: str, text: str) -> HttpRequest:
    """The third vote's lock: whoever gets a port with this address has it. Neutron's unique key admits one."""
    return _make_port(network, ip, "standfast-lock", LOCK_OWNER, holder, text)


def find_lock(network: str, ip: str) -> HttpRequest:
    return HttpRequest(Service.NETWORK, "GET", PORTS, (("network_id", network), ("fixed_ips", f"ip_address={ip}")))


def renew_lock(own: str, text: str) -> HttpRequest:
    """Renew it: its holder is alive. A write, because a read may be answered by a replica that lags; without a revision, because
    the id is enough: a lock that was taken over has another one."""
    return HttpRequest(Service.NETWORK, "PUT", f"{PORTS}/{own}", body={"port": {"description": text}})


def drop_lock(own: str) -> HttpRequest:
    """Delete this very lock, and no later one."""
    return HttpRequest(Service.NETWORK, "DELETE", f"{PORTS}/{own}")


# ---- answers as typed values -----------------------------------------------------------------------------------------


ITEMS_MAX = 10_000
VIP_OWNER = "standfast:vip"
"""The device_owner of the ports that Standfast makes. It must not begin with `network:` (Neutron's rule:network_device)."""

NOTED = re.compile(r" ?\[standfast has ([0-9A-Fa-f.:]{2,45})\]")
"""The addresses that the description of a port notes, in our format."""
AUTOMATIC = ("slaac", "dhcpv6-stateless")
"""ipv6_address_mode of subnets where each port gets one address, made from its MAC, and can be given no other."""

Network = IPv4Network | IPv6Network
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Pair:
    """One allowed address pair: an address or a CIDR, and the MAC (Neutron fills in the port's own)."""

    ip: str
    mac: str = ""


@dataclass(frozen=True, slots=True)
class FixedIp:
    """An address of a port."""

    subnet: str
    ip: str


@dataclass(frozen=True, slots=True)
class Port:
    """A port as far as it matters here. `revision` is None if the extension is absent, `has_port_security` if it is not said."""

    id: str
    name: str = ""
    network: str = ""
    project: str = ""
    mac: str = ""
    fixed_ips: tuple[FixedIp, ...] = ()
    pairs: tuple[Pair, ...] = ()
    device: str = ""
    owner: str = ""
    description: str = ""
    revision: int | None = None
    updated_at: str = ""
    has_port_security: bool | None = None
    is_up: bool = True
    security_groups: tuple[str, ...] = ()

    @property
    def addresses(self) -> tuple[str, ...]:
        """Its fixed addresses, canonical. A port that we made where Neutron fixes no address that one asks for has the one that
        its description notes (make_vip_port)."""
        noted = NOTED.findall(self.description) if self.owner == VIP_OWNER else ()
        return tuple(address(ip) for ip in noted or (fixed.ip for fixed in self.fixed_ips))

    def reserves(self, wanted: str) -> bool:
        """Whether it has the address as a fixed one, which Neutron then gives to no other port."""
        return any(address(fixed.ip) == wanted for fixed in self.fixed_ips)

    def allows(self, wanted: str) -> bool:
        """Whether there is a pair of exactly this address (or CIDR) with the port's own MAC. A wider CIDR does not count: OVN
        makes an address virtual for a pair of the single address only (ovn_client._set_unset_virtual_port_type)."""
        return any(address(pair.ip) == wanted and pair.mac in ("", self.mac) for pair in self.pairs)

    def covering(self, wanted: str) -> tuple[str, ...]:
        """Pairs that are a wider network around `wanted`."""
        inner = ip_interface(wanted).network
        outer = {pair.ip: ip_interface(pair.ip).network for pair in self.pairs}
        return tuple(
            ip
            for ip, net in outer.items()
            if net.overlaps(inner) and net.version == inner.version and net.prefixlen < inner.prefixlen
        )

    def with_pairs(self, *, less: tuple[str, ...] = (), more: tuple[str, ...] = ()) -> tuple[Pair, ...]:
        """The pairs without `less` (those with the port's own MAC only) and with `more`."""
        kept = tuple(p for p in self.pairs if address(p.ip) not in less or p.mac not in ("", self.mac))
        return (*kept, *(Pair(ip) for ip in more))


@dataclass(frozen=True, slots=True)
class Subnet:
    """A subnet: its network, its range, and where addresses are given out by themselves. `is_automatic`: nobody can ask for one
    (SLAAC, stateless DHCPv6). `has_dhcp`: Neutron tells guests their addresses."""

    id: str
    network: str
    cidr: Network
    pools: tuple[tuple[str, str], ...] = ()
    is_automatic: bool = False
    has_dhcp: bool = False


@lru_cache(maxsize=1024)  # each look compares every address with every pair
def address(text: str) -> str:
    """An address or CIDR in canonical form: a single address without its prefix. Raises ValueError."""
    interface = ip_interface(text)
    if interface.network.prefixlen == interface.max_prefixlen:
        return str(interface.ip)
    return str(interface.network)


def is_single(text: str) -> bool:
    """Whether it is one address and no network."""
    return "/" not in address(text)


def ports(body: Json | None) -> tuple[Port, ...]:
    return _items(body, "ports", port)


def subnets(body: Json | None) -> tuple[Subnet, ...]:
    return _items(body, "subnets", subnet)


def the_port(body: Json | None) -> Port:
    """The port of an answer to a write. Raises Malformed."""
    given = (body or {}).get("port")
    if not isinstance(given, dict):
        raise Malformed("port", "there is none in the answer")
    return port(given)


def servers(body: Json | None) -> tuple[tuple[str, str], ...]:
    """(id, name) of the servers of a list. Raises Malformed."""
    return _items(body, "servers", lambda given: (text(given, "id"), text(given, "name")))


def port(given: Json) -> Port:
    security = given.get("port_security_enabled")
    own = text(given, "id")
    if not own:
        raise Malformed("port", "it has no id")

    return Port(
        own,
        text(given, "name"),
        text(given, "network_id"),
        text(given, "project_id") or text(given, "tenant_id"),
        text(given, "mac_address").lower(),
        tuple(FixedIp(text(item, "subnet_id"), _checked(text(item, "ip_address"))) for item in objects(given, "fixed_ips")),
        tuple(
            Pair(_checked(text(item, "ip_address")), text(item, "mac_address").lower())
            for item in objects(given, "allowed_address_pairs")
        ),
        text(given, "device_id"),
        text(given, "device_owner"),
        text(given, "description"),
        revision_of(given),
        text(given, "updated_at"),
        security if isinstance(security, bool) else None,
        given.get("admin_state_up") is not False,
        tuple(item for item in listed(given, "security_groups") if isinstance(item, str)),
    )


def subnet(given: Json) -> Subnet:
    try:
        cidr = ip_network(text(given, "cidr"))
    except ValueError as bad:
        raise Malformed("subnet", str(bad)) from bad
    pools = tuple((_checked(text(p, "start")), _checked(text(p, "end"))) for p in objects(given, "allocation_pools"))
    is_automatic, has_dhcp = text(given, "ipv6_address_mode") in AUTOMATIC, given.get("enable_dhcp") is True
    return Subnet(text(given, "id"), text(given, "network_id"), cidr, pools, is_automatic, has_dhcp)


def revision_of(given: Json) -> int | None:
    revision = given.get("revision_number")
    return revision if isinstance(revision, int) and not isinstance(revision, bool) else None


def text(given: Json, name: str) -> str:
    """A text field; null and absence are "". Raises Malformed."""
    value = given.get(name)
    if value is None:
        return ""
    if not isinstance(value, str):
        raise Malformed(name, f"a string is expected, not {type(value).__name__}")
    return value


def listed(given: Json, name: str) -> list[Any]:
    """A list field; null and absence are empty. Raises Malformed."""
    value = given.get(name)
    if value is None:
        return []
    if not isinstance(value, list) or len(value) > ITEMS_MAX:
        raise Malformed(name, "a list is expected")
    return value


def objects(given: Json, name: str) -> list[Json]:
    items = listed(given, name)
    if not all(isinstance(item, dict) for item in items):
        raise Malformed(name, "a list of objects is expected")
    return items


def _items(body: Json | None, name: str, parse: Callable[[Json], T]) -> tuple[T, ...]:
    if body is None or name not in body:
        raise Malformed(name, "there is no such list in the answer")
    return tuple(parse(item) for item in objects(body, name))


def _checked(given: str) -> str:
    try:
        ip_interface(given)
    except ValueError as bad:
        raise Malformed("address", str(bad)) from bad
    return given


# ---- what an answer means --------------------------------------------------------------------------------------------


DETAIL_CHARS_MAX = 300


class Verdict(Enum):
    """What to make of an answer."""

    DONE = auto()
    """2xx with a body that can be read (or none, where none is due)."""
    REFUSED = auto()
    """401: the credentials or the token, also after it was renewed once."""
    FORBIDDEN = auto()
    """403: a policy rule. Or 401 for a request that the application credential's access rules do not list."""
    GONE = auto()
    """404: deleted, or never visible to this project."""
    TAKEN = auto()
    """409: somebody else has the address."""
    NOT_NEEDED = auto()
    """409: port security is off, so pairs are neither needed nor possible."""
    QUOTA = auto()
    """409: the project may have no more of these."""
    CONFLICT = auto()
    """409 of another kind: state."""
    STALE = auto()
    """412: the revision moved."""
    FULL = auto()
    """400: no room for another pair."""
    BAD = auto()
    """400 and other refusals for good."""
    BUSY = auto()
    """429 or 413, or 503 with Retry-After: later."""
    UNKNOWN = auto()
    """No answer, 5xx, or no JSON: whether a write took effect is not known."""


_TYPES = {
    (409, "IpAddressAlreadyAllocated"): Verdict.TAKEN,
    (409, "IpAddressInUse"): Verdict.TAKEN,
    (409, "MacAddressInUse"): Verdict.TAKEN,
    (409, "AddressPairAndPortSecurityRequired"): Verdict.NOT_NEEDED,
    (409, "OverQuota"): Verdict.QUOTA,
    (400, "AllowedAddressPairExhausted"): Verdict.FULL,
}
_STATUS = {
    401: Verdict.REFUSED,
    403: Verdict.FORBIDDEN,
    404: Verdict.GONE,
    409: Verdict.CONFLICT,
    412: Verdict.STALE,
    408: Verdict.UNKNOWN,
    413: Verdict.BUSY,
    429: Verdict.BUSY,
}
OUTAGES = frozenset({Verdict.REFUSED, Verdict.BUSY, Verdict.UNKNOWN})
"""Verdicts that leave the question open: the whole cloud is left alone for a while."""


def verdict(request: HttpRequest, reply: Reply) -> Verdict:
    if reply.fault is HttpFault.CREDENTIALS:
        return Verdict.REFUSED
    if reply.fault is not None or reply.status == 0:
        return Verdict.UNKNOWN
    if 200 <= reply.status < 300:
        needs_body = request.method != "DELETE" and reply.status != 204 and request.service == "network"
        return Verdict.UNKNOWN if needs_body and reply.body is None else Verdict.DONE

    if by_type := _TYPES.get((reply.status, _error(reply)[0])):
        return by_type
    if reply.status == 503 and reply.retry_after_s is not None:
        return Verdict.BUSY
    if reply.status == 401 and (request.is_write or request.service is Service.COMPUTE):
        # The token is good: it was renewed (keystoneauth), and ports are read with it before anything else is asked. So
        # keystonemiddleware answers a request that no access rule lists.
        return Verdict.FORBIDDEN
    return _STATUS.get(reply.status, Verdict.BAD if 400 <= reply.status < 500 else Verdict.UNKNOWN)


def detail(reply: Reply) -> str:
    """What the service itself said, on one line; what went wrong on the way where it said nothing."""
    kind, message = _error(reply)
    text = message or kind or reply.detail
    if not text:
        text = f"HTTP {reply.status}" if reply.status else "no answer"
    elif reply.status:
        text = f"HTTP {reply.status}: {text}"
    return " ".join(text.split())[:DETAIL_CHARS_MAX]


def _error(reply: Reply) -> tuple[str, str]:
    """(type, message): Neutron says {"NeutronError": {...}}, Nova {"badRequest": {...}}, Keystone {"error": {...}}."""
    for value in (reply.body or {}).values():
        if isinstance(value, dict) and isinstance(value.get("message"), str):
            kind = value.get("type")
            return kind if isinstance(kind, str) else "", value["message"]
        if isinstance(value, str) and reply.status >= 400:
            return "", value
    return "", ""
