"""Builds Neutron and Nova requests, parses their responses, and classifies their status codes.

If a query repeats a filter, Neutron returns the objects that match any of the values.

An invalid response raises Malformed, and is treated as if no response had come. An unclear response is treated as an outage of
the cloud, never as proof that an object is absent.

After a write, HTTP 200 does not guarantee that the network already applies the change. After a 5xx or a timeout, the outcome
is unknown. HTTP 409 means that another client wrote first, or that the port needs no allowed address pairs.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import field
from enum import Enum, auto
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_interface, ip_network
from itertools import zip_longest
from typing import Any, TypeVar

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.ids import is_mac_address
from standfast.openstack.openstack_effects import HttpFault, HttpReply, HttpRequest, OpenStackObject, Service

PORTS_PATH = "/v2.0/ports"
FLOATING_IPS_PATH = "/v2.0/floatingips"
LOCK_DEVICE_OWNER = "standfast:lock"
NOTE_DEVICE_OWNER = "standfast:note"
FILTERS_PER_REQUEST_MAX = 100
"""The most filters in one list request. 100 UUIDs keep the URL under 5 KB, which every server accepts."""

_NETWORK_PORT_LIST_FIELDS = ("id", "project_id", "mac_address", "device_owner", "device_id", "allowed_address_pairs")
"""The only fields that are requested when all ports of a network are listed, because there can be thousands of ports."""


def list_ports_request(filter_name: str, values: Iterable[str], *more: tuple[str, str], lane: str = "") -> HttpRequest:
    wanted = tuple(dict.fromkeys(values))[:FILTERS_PER_REQUEST_MAX]
    return HttpRequest(Service.NETWORK, "GET", PORTS_PATH, (*((filter_name, value) for value in wanted), *more), lane=lane)


def list_ports_by_fixed_ip_request(addresses: Iterable[str]) -> HttpRequest:
    """Build a request for the ports that have one of these fixed addresses, in any visible network."""
    return list_ports_request("fixed_ips", (f"ip_address={ip}" for ip in addresses))


def list_network_ports_request(networks: Iterable[str]) -> HttpRequest:
    """Build a request that lists all ports of these networks.

    The list shows whether another port already has a failover IP among its allowed address pairs. Neutron cannot filter by
    those pairs (400, "invalid attribute for filtering").

    A new failover IP cannot be set up until the list arrives. The request therefore has its own rate limit (`lane`), so that
    other requests do not delay it.
    """
    return list_ports_request("network_id", networks, *(("fields", name) for name in _NETWORK_PORT_LIST_FIELDS), lane="strangers")


def list_subnets_request(networks: Iterable[str], lane: str = "") -> HttpRequest:
    query = tuple(("network_id", network) for network in dict.fromkeys(networks))
    return HttpRequest(Service.NETWORK, "GET", "/v2.0/subnets", query[:FILTERS_PER_REQUEST_MAX], lane=lane)


def list_neutron_collection_request(kind: str, *filters: tuple[str, str]) -> HttpRequest:
    """Build a request for any Neutron collection, such as networks, extensions, floatingips or security-groups."""
    return HttpRequest(Service.NETWORK, "GET", f"/v2.0/{kind}", filters)


def list_servers_request(names: Iterable[str]) -> HttpRequest:
    """Build a request for the servers with these names. With several names, the reply may hold other servers too.

    Nova's name filter is a regular expression, but on MySQL `|` matches only itself (nova/db/utils.py). So the pattern has
    one class of characters for each position: `^n[12]$`.
    """
    pattern = "".join(_pattern_for_one_of(set(column)) for column in zip_longest(*names, fillvalue=""))
    return HttpRequest(Service.COMPUTE, "GET", "/servers", (("name", f"^{pattern}$"),))


def _pattern_for_one_of(characters: set[str]) -> str:
    """Return a regular expression that matches each of `characters`, among which "" stands for the end of a name."""
    choices, optional = "".join(sorted(characters)), "?" if "" in characters else ""
    if len(choices) == 1:
        return re.sub(r"[^\w-]", r"\\\g<0>", choices) + optional
    # The databases differ in how a class escapes punctuation.
    return (f"[{choices}]" if choices.isalnum() else ".") + optional


def create_vip_port_request(network: str, ip: str, cluster: str, name: str, description: str) -> HttpRequest:
    """Build a request that creates the Neutron port which reserves a failover IP (the VIP port).

    A floating IP is attached to this port. The port also makes OVN treat the address as a virtual IP, which
    may move between hosts.

    Pass an empty `ip` if the subnet does not allow choosing an address. The failover IP is then only noted in `description`.
    """
    return _create_port_request(network, ip, name, VIP_DEVICE_OWNER, cluster, description)


def _create_port_request(network: str, address: str, name: str, owner: str, device: str, description: str) -> HttpRequest:
    """Build a request that creates a disabled port without a server. Octavia, OpenStack's load balancer, reserves
    VIPs that way. `address` is an IP address, a MAC, or empty.
    """
    is_mac = is_mac_address(address)
    port: OpenStackObject = {
        "network_id": network,
        "fixed_ips": [{"ip_address": address}] if address and not is_mac else [],
        **({"mac_address": address} if is_mac else {}),
        "name": name,
        "device_owner": owner,
        "device_id": device,
        "description": description,
        "admin_state_up": False,
    }
    return HttpRequest(Service.NETWORK, "POST", PORTS_PATH, body={"port": port})


def update_port_request(port: Port, lane: str = "", **fields: object) -> HttpRequest:
    """Build a request that updates a port's fields if its revision is unchanged."""
    return HttpRequest(
        Service.NETWORK, "PUT", f"{PORTS_PATH}/{port.id}", body={"port": fields}, revision=port.revision, lane=lane
    )


def set_port_addresses_request(
    port: Port,
    lane: str,
    pairs: tuple[AllowedAddressPair, ...] | None = None,
    fixed_ips: tuple[FixedIp, ...] | None = None,
    **more: object,
) -> HttpRequest:
    """Build a request that replaces a port's allowed address pairs, its fixed IPs or both.

    Pass complete lists, because Neutron cannot add or remove a single entry.
    """
    fields: OpenStackObject = {}
    if pairs is not None:
        fields["allowed_address_pairs"] = [
            {"ip_address": pair.ip, "mac_address": pair.mac} if pair.mac else {"ip_address": pair.ip} for pair in pairs
        ]
    if fixed_ips is not None:
        fields["fixed_ips"] = [
            {"subnet_id": fixed.subnet, "ip_address": fixed.ip} if fixed.subnet else {"ip_address": fixed.ip}
            for fixed in fixed_ips
        ]
    return update_port_request(port, lane, **fields, **more)


def delete_port_request(port: Port) -> HttpRequest:
    return delete_port_by_id_request(port.id)


def delete_port_by_id_request(port_id: str) -> HttpRequest:
    return HttpRequest(Service.NETWORK, "DELETE", f"{PORTS_PATH}/{port_id}")


def create_lock_port_request(network: str, address: str, holder: str, description: str) -> HttpRequest:
    """Build a request that takes the tie-breaker lock of a two-node cluster by creating a Neutron port.

    The port works as a lock because Neutron allows only one port with `address`, an IP address or a MAC, in a network.
    """
    return _create_port_request(network, address, "standfast-lock", LOCK_DEVICE_OWNER, holder, description)


def create_note_port_request(network: str, mac: str) -> HttpRequest:
    """Build a request that creates the port for the third vote's note. It is blank, because the request may arrive late."""
    return _create_port_request(network, mac, "standfast-note", NOTE_DEVICE_OWNER, "", "")


def find_port_request(network: str, address: str) -> HttpRequest:
    """Build a request for the port that has `address`, an IP address or a MAC."""
    wanted = ("mac_address", address) if is_mac_address(address) else ("fixed_ips", f"ip_address={address}")
    return HttpRequest(Service.NETWORK, "GET", PORTS_PATH, (("network_id", network), wanted))


def describe_port_request(port_id: str, description: str) -> HttpRequest:
    """Build a request that replaces a port's description, whatever its revision is."""
    return HttpRequest(Service.NETWORK, "PUT", f"{PORTS_PATH}/{port_id}", body={"port": {"description": description}})


# ---- answers as typed values -----------------------------------------------------------------------------------------


RESPONSE_LIST_ITEMS_MAX = 10_000
VIP_DEVICE_OWNER = "standfast:vip"
"""The device_owner of the ports that reserve failover IPs.

It must not begin with `network:`, because Neutron's policy restricts such owners (rule:network_device).
"""

ADDRESS_IN_DESCRIPTION_PATTERN = re.compile(r" ?\[standfast has ([0-9A-Fa-f.:]{2,45})\]")
"""Matches the note `[standfast has ADDRESS]`, with which Standfast records in a port's description that it uses the address."""
AUTOMATIC_IPV6_MODES = ("slaac", "dhcpv6-stateless")
"""The ipv6_address_mode values with which a port's address is derived from its MAC and cannot be chosen."""

Network = IPv4Network | IPv6Network
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class AllowedAddressPair:
    """One entry of a port's allowed_address_pairs: an IP address or CIDR, and a MAC.

    If `mac` is empty, Neutron uses the port's own MAC.
    """

    ip: str
    mac: str = ""


@dataclass(frozen=True, slots=True)
class FixedIp:
    """A fixed IP address of a port, and its subnet."""

    subnet: str
    ip: str


@dataclass(frozen=True, slots=True)
class Port:
    """The relevant fields of a Neutron port. `revision` and `has_port_security` are None if the cloud does not report them.

    `is_up` is only what was asked for. `status` becomes DOWN once the port's hypervisor has carried that out.
    """

    id: str
    name: str = ""
    network: str = ""
    project: str = ""
    mac: str = ""
    fixed_ips: tuple[FixedIp, ...] = ()
    pairs: tuple[AllowedAddressPair, ...] = ()
    device: str = ""
    owner: str = ""
    description: str = ""
    revision: int | None = None
    updated_at: str = ""
    has_port_security: bool | None = None
    is_up: bool = True
    security_groups: tuple[str, ...] = ()
    status: str = field(default="", compare=False)

    @property
    def addresses(self) -> tuple[str, ...]:
        """Return the IP addresses that this port has or reserves, in canonical form.

        Normally these are the fixed IPs. If a port that reserves a failover IP could not get it as a fixed IP, its description
        notes the failover IP. The noted address is then returned instead.
        """
        noted = ADDRESS_IN_DESCRIPTION_PATTERN.findall(self.description) if self.owner == VIP_DEVICE_OWNER else ()
        return tuple(canonical_address(ip) for ip in noted or (fixed.ip for fixed in self.fixed_ips))

    def has_fixed_address(self, address: str) -> bool:
        """Return True if `address` is a fixed address of this port, so that Neutron gives it to no other port."""
        return any(canonical_address(fixed.ip) == address for fixed in self.fixed_ips)

    def has_address_pair_for(self, address: str) -> bool:
        """Return True if the port's allowed address pairs list exactly this address or CIDR, with the port's own MAC.

        A wider CIDR that contains the address does not count. OVN treats an address as a movable virtual IP only if it is
        listed exactly (ovn_client._set_unset_virtual_port_type).
        """
        return any(canonical_address(pair.ip) == address and pair.mac in ("", self.mac) for pair in self.pairs)

    def allowed_cidrs_containing(self, address: str) -> tuple[str, ...]:
        """Return the CIDRs in the port's allowed address pairs that contain `address` and are wider than it.

        `address` may be a single address or a network.
        """
        inner = ip_interface(address).network
        outer = {pair.ip: ip_interface(pair.ip).network for pair in self.pairs}
        return tuple(
            ip
            for ip, net in outer.items()
            if net.overlaps(inner) and net.version == inner.version and net.prefixlen < inner.prefixlen
        )

    def updated_address_pairs(self, *, less: tuple[str, ...] = (), more: tuple[str, ...] = ()) -> tuple[AllowedAddressPair, ...]:
        """Return the port's allowed address pairs without the addresses in `less` and with those in `more`.

        A pair whose MAC is not the port's own is never removed.
        """
        kept = tuple(p for p in self.pairs if canonical_address(p.ip) not in less or p.mac not in ("", self.mac))
        return (*kept, *(AllowedAddressPair(ip) for ip in more))


@dataclass(frozen=True, slots=True)
class Subnet:
    """A Neutron subnet and its allocation pools.

    `is_automatic` means that a port's address cannot be chosen (SLAAC, stateless DHCPv6).
    """

    id: str
    network: str
    cidr: Network
    pools: tuple[tuple[str, str], ...] = ()
    is_automatic: bool = False
    has_dhcp: bool = False


@lru_cache(maxsize=1024)  # Cached, because each reconciliation compares every failover IP with every allowed address pair.
def canonical_address(text: str) -> str:
    """Return an address or CIDR in canonical form, without the prefix for a single address. Raise ValueError if invalid."""
    interface = ip_interface(text)
    if interface.network.prefixlen == interface.max_prefixlen:
        return str(interface.ip)
    return str(interface.network)


def is_single_address(text: str) -> bool:
    """Return True if `text` is a single address, not a network."""
    return "/" not in canonical_address(text)


def parse_ports(body: OpenStackObject | None) -> tuple[Port, ...]:
    return _parse_list_in_body(body, "ports", parse_port)


def parse_subnets(body: OpenStackObject | None) -> tuple[Subnet, ...]:
    return _parse_list_in_body(body, "subnets", parse_subnet)


def parse_port_from_write_response(body: OpenStackObject | None) -> Port:
    """Parse the port in the response to a write. Raise Malformed if it is missing."""
    given = (body or {}).get("port")
    if not isinstance(given, dict):
        raise Malformed("port", "there is none in the answer")
    return parse_port(given)


def parse_servers(body: OpenStackObject | None) -> tuple[tuple[str, str], ...]:
    """Parse a server list into (id, name) pairs. Raise Malformed if it is invalid."""
    return _parse_list_in_body(
        body, "servers", lambda given: (parse_string_field(given, "id"), parse_string_field(given, "name"))
    )


def parse_port(json_object: OpenStackObject) -> Port:
    security = json_object.get("port_security_enabled")
    own = parse_string_field(json_object, "id")
    if not own:
        raise Malformed("port", "it has no id")

    return Port(
        own,
        parse_string_field(json_object, "name"),
        parse_string_field(json_object, "network_id"),
        parse_string_field(json_object, "project_id") or parse_string_field(json_object, "tenant_id"),
        parse_string_field(json_object, "mac_address").lower(),
        tuple(
            FixedIp(parse_string_field(item, "subnet_id"), _validated_address(parse_string_field(item, "ip_address")))
            for item in parse_object_list_field(json_object, "fixed_ips")
        ),
        tuple(
            AllowedAddressPair(
                _validated_address(parse_string_field(item, "ip_address")), parse_string_field(item, "mac_address").lower()
            )
            for item in parse_object_list_field(json_object, "allowed_address_pairs")
        ),
        parse_string_field(json_object, "device_id"),
        parse_string_field(json_object, "device_owner"),
        parse_string_field(json_object, "description"),
        revision_of(json_object),
        parse_string_field(json_object, "updated_at"),
        security if isinstance(security, bool) else None,
        json_object.get("admin_state_up") is not False,
        tuple(item for item in parse_list_field(json_object, "security_groups") if isinstance(item, str)),
        parse_string_field(json_object, "status"),
    )


def parse_subnet(json_object: OpenStackObject) -> Subnet:
    try:
        cidr = ip_network(parse_string_field(json_object, "cidr"))
    except ValueError as bad:
        raise Malformed("subnet", str(bad)) from bad
    pools = tuple(
        (_validated_address(parse_string_field(p, "start")), _validated_address(parse_string_field(p, "end")))
        for p in parse_object_list_field(json_object, "allocation_pools")
    )
    is_automatic, has_dhcp = (
        parse_string_field(json_object, "ipv6_address_mode") in AUTOMATIC_IPV6_MODES,
        json_object.get("enable_dhcp") is True,
    )
    return Subnet(
        parse_string_field(json_object, "id"), parse_string_field(json_object, "network_id"), cidr, pools, is_automatic, has_dhcp
    )


def revision_of(json_object: OpenStackObject) -> int | None:
    revision = json_object.get("revision_number")
    return revision if isinstance(revision, int) and not isinstance(revision, bool) else None


def parse_string_field(json_object: OpenStackObject, name: str) -> str:
    """Return a string field, or "" if it is null or missing. Raise Malformed for another type."""
    value = json_object.get(name)
    if value is None:
        return ""
    if not isinstance(value, str):
        raise Malformed(name, f"a string is expected, not {type(value).__name__}")
    return value


def parse_list_field(json_object: OpenStackObject, name: str) -> list[Any]:
    """Return a list field, or [] if it is null or missing. Raise Malformed for another type."""
    value = json_object.get(name)
    if value is None:
        return []
    if not isinstance(value, list) or len(value) > RESPONSE_LIST_ITEMS_MAX:
        raise Malformed(name, "a list is expected")
    return value


def parse_object_list_field(json_object: OpenStackObject, name: str) -> list[OpenStackObject]:
    items = parse_list_field(json_object, name)
    if not all(isinstance(item, dict) for item in items):
        raise Malformed(name, "a list of objects is expected")
    return items


def _parse_list_in_body(body: OpenStackObject | None, name: str, parse: Callable[[OpenStackObject], T]) -> tuple[T, ...]:
    if body is None or name not in body:
        raise Malformed(name, "there is no such list in the answer")
    return tuple(parse(item) for item in parse_object_list_field(body, name))


def _validated_address(address: str) -> str:
    try:
        ip_interface(address)
    except ValueError as bad:
        raise Malformed("address", str(bad)) from bad
    return address


# ---- what an answer means --------------------------------------------------------------------------------------------


ERROR_DETAIL_CHARS_MAX = 300


class ResponseVerdict(Enum):
    """The classification of an API response."""

    DONE = auto()
    """HTTP 2xx, with a valid body if one is expected."""
    REFUSED = auto()
    """HTTP 401: the credentials were rejected, even after the token was renewed."""
    FORBIDDEN = auto()
    """HTTP 403 from a policy rule, or 401 for a request outside the application credential's access rules."""
    GONE = auto()
    """HTTP 404: the object was deleted, or was never visible to this project."""
    TAKEN = auto()
    """HTTP 409: another port has the address."""
    NOT_NEEDED = auto()
    """HTTP 409: port security is off, so allowed address pairs are neither needed nor possible."""
    QUOTA = auto()
    """HTTP 409: the project's quota is used up."""
    CONFLICT = auto()
    """Any other HTTP 409, usually because of the object's current state."""
    STALE = auto()
    """HTTP 412: the object's revision has changed since it was read."""
    FULL = auto()
    """HTTP 400: the port already has the maximum number of allowed address pairs."""
    BAD = auto()
    """HTTP 400 and other permanent rejections."""
    BUSY = auto()
    """HTTP 429, 413, or 503 with Retry-After: retry later."""
    UNKNOWN = auto()
    """No response, HTTP 5xx or invalid JSON. A write may or may not have taken effect."""


_VERDICT_BY_ERROR_TYPE = {
    (409, "IpAddressAlreadyAllocated"): ResponseVerdict.TAKEN,
    (409, "IpAddressInUse"): ResponseVerdict.TAKEN,
    (409, "MacAddressInUse"): ResponseVerdict.TAKEN,
    (409, "AddressPairAndPortSecurityRequired"): ResponseVerdict.NOT_NEEDED,
    (409, "OverQuota"): ResponseVerdict.QUOTA,
    (400, "AllowedAddressPairExhausted"): ResponseVerdict.FULL,
}
_VERDICT_BY_HTTP_STATUS = {
    401: ResponseVerdict.REFUSED,
    403: ResponseVerdict.FORBIDDEN,
    404: ResponseVerdict.GONE,
    409: ResponseVerdict.CONFLICT,
    412: ResponseVerdict.STALE,
    408: ResponseVerdict.UNKNOWN,
    413: ResponseVerdict.BUSY,
    429: ResponseVerdict.BUSY,
}
API_OUTAGE_VERDICTS = frozenset({ResponseVerdict.REFUSED, ResponseVerdict.BUSY, ResponseVerdict.UNKNOWN})
"""The kinds of response that mean the OpenStack API is unusable for now. After one of them, all requests back off."""


def classify_response(request: HttpRequest, reply: HttpReply) -> ResponseVerdict:
    if reply.fault is HttpFault.CREDENTIALS:
        return ResponseVerdict.REFUSED
    if reply.fault is not None or reply.status == 0:
        return ResponseVerdict.UNKNOWN
    if 200 <= reply.status < 300:
        needs_body = request.method != "DELETE" and reply.status != 204 and request.service == "network"
        return ResponseVerdict.UNKNOWN if needs_body and reply.body is None else ResponseVerdict.DONE

    if by_type := _VERDICT_BY_ERROR_TYPE.get((reply.status, _parse_error_body(reply)[0])):
        return by_type
    if reply.status == 503 and reply.retry_after_s is not None:
        return ResponseVerdict.BUSY
    if reply.status == 401 and (request.is_write or request.service is Service.COMPUTE):
        # This 401 is not caused by a bad token: keystoneauth has renewed the token, and reading the ports has worked.
        # The cause is that no access rule of the application credential permits the request (keystonemiddleware).
        return ResponseVerdict.FORBIDDEN
    return _VERDICT_BY_HTTP_STATUS.get(
        reply.status, ResponseVerdict.BAD if 400 <= reply.status < 500 else ResponseVerdict.UNKNOWN
    )


def error_text(reply: HttpReply) -> str:
    """Return a one-line error text: the service's message, or else the transport error."""
    kind, message = _parse_error_body(reply)
    text = message or kind or reply.detail
    if not text:
        text = f"HTTP {reply.status}" if reply.status else "no answer"
    elif reply.status:
        text = f"HTTP {reply.status}: {text}"
    return " ".join(text.split())[:ERROR_DETAIL_CHARS_MAX]


def _parse_error_body(reply: HttpReply) -> tuple[str, str]:
    """Extract (type, message) from a Neutron, Nova or Keystone error body, each of which uses a different top-level key."""
    for value in (reply.body or {}).values():
        if isinstance(value, dict) and isinstance(value.get("message"), str):
            kind = value.get("type")
            return kind if isinstance(kind, str) else "", value["message"]
        if isinstance(value, str) and reply.status >= 400:
            return "", value
    return "", ""
