"""A fake Neutron for the simulator and for transcripts: ports, subnets, revisions, and the real service's errors.

Owns: the state of a small cloud and the replies to requests (openstack/openstack_effects.py). Does not own: time, or when
faults occur (`inject` adds one). The rules were measured on a real Neutron 29: writes replace whole lists, If-Match is
supported, a duplicate address in a subnet returns 409, and a port has at most 10 pairs.

WatchedCloud also checks each write by Standfast. The write must preserve what others wrote, and running
resources must stay reachable.
"""

from __future__ import annotations

import copy
import json
import re
from collections.abc import Callable, Iterable
from ipaddress import ip_address, ip_network
from pathlib import Path

from standfast.openstack.neutron_api import VIP_DEVICE_OWNER
from standfast.openstack.openstack_effects import DEFAULT_API_CALL_TIMEOUT_MS, HttpReply, HttpRequest, OpenStackObject, Service
from standfast.runtime.cloud_worker import COMPUTE_MICROVERSION, build_request_url, fetch_all_pages
from tests.sim.world.engine_invariants import InvariantViolated

PAIRS_MAX = 10
_MANUAL = (Path(__file__).parents[3] / "docs" / "openstack.md").read_text(encoding="utf-8")
ACCESS_RULES: list[OpenStackObject] = json.loads(_MANUAL.partition("```json")[2].partition("```")[0])
"""The access rules that the manual recommends. Every simulated cloud enforces them, so a call outside them fails a test."""


class FakeCloud:
    """An in-memory Neutron and Nova. `project` is the caller's project. Every reply is a copy of the state."""

    def __init__(self, project: str = "cluster") -> None:
        self.project = project
        self.ports: dict[str, OpenStackObject] = {}
        self.subnets: list[OpenStackObject] = []
        self.servers: dict[str, str] = {}
        self.others: dict[str, list[OpenStackObject]] = {}
        """The items of the other collections: floatingips, networks, security-groups, extensions, server_groups."""
        self.log: list[str] = []
        self.forbidden: tuple[str, ...] = ()
        """Fields and methods that the policy refuses: allowed_address_pairs, fixed_ips, POST, ..."""
        self.has_revisions = True
        self.ports_max: int | None = None
        """The project's quota of ports."""
        self.shows_port_security = True
        """Whether replies show port_security_enabled, which takes an extension. Port security is enforced either way."""
        self.driver = "ovs"
        """The network driver: "ovs", or "ovn" as Neutron from Yoga to 2023.1 sets it up."""
        self.microversion = "2.95"
        """Nova's highest microversion, or "" if Nova does not report one."""
        self.access_rules = ACCESS_RULES
        self.paths = {Service.NETWORK: "/networking", Service.COMPUTE: f"/compute/v2.1/{project}"}
        """The path of each endpoint's URL, which may contain a prefix, Nova's version and the project id."""
        self.page_size: int | None = None
        """Neutron's pagination_max_limit. The product's own code puts the pages together, as it does in the worker."""
        self.pages = 0
        """The number of requests for pages after the first one."""
        self._faults: list[Callable[[HttpRequest], HttpReply | None]] = []
        self._number = 0

    # ---- setup -------------------------------------------------------------------------------------------------------

    def add_subnet(self, network: str, cidr: str, ipv6_address_mode: str | None = None) -> str:
        """Add a subnet, and return its id."""
        own = self._id("subnet")
        made: OpenStackObject = {"id": own, "network_id": network, "cidr": cidr, "allocation_pools": []}
        self.subnets.append(made | {"ipv6_address_mode": ipv6_address_mode, "enable_dhcp": bool(ipv6_address_mode)})
        return own

    def add_port(self, network: str, ip: str, device: str = "", owner: str = "compute:nova", **fields: object) -> str:
        """Add a port, and return its id. If `ip` is empty, the port has no address."""
        own = self._id("port")
        self.ports[own] = {
            "id": own,
            "name": "",
            "network_id": network,
            "project_id": self.project,
            "mac_address": f"fa:16:3e:00:00:{self._number:02x}",
            "fixed_ips": [{"subnet_id": self._subnet(network, ip), "ip_address": ip}] if ip else [],
            "allowed_address_pairs": [],
            "device_id": device,
            "device_owner": owner,
            "description": "",
            "port_security_enabled": True,
            "revision_number": 1,
            "updated_at": "2026-11-22T12:00:00Z",
            **fields,
        }
        return own

    def add_node(self, name: str, network: str, ip: str) -> str:
        """Add a server with one port, and return the port's id."""
        server = self._id("server")
        self.servers[server] = name
        return self.add_port(network, ip, server)

    def add_floating_ip(self, ip: str, port: str, fixed: str) -> OpenStackObject:
        """Add a floating IP that is associated with the address `fixed` of a port, and return its record."""
        made: OpenStackObject = {"id": f"f1-{ip}", "floating_ip_address": ip, "port_id": port, "fixed_ip_address": fixed}
        made |= {"description": "web", "project_id": self.project, "revision_number": 1}
        self.others.setdefault("floatingips", []).append(made)
        return made

    def pairs(self, port: str) -> tuple[str, ...]:
        """Return the addresses of a port's allowed address pairs."""
        return tuple(pair["ip_address"] for pair in self.ports[port]["allowed_address_pairs"])

    def set_pairs(self, port: str, *ips: str) -> None:
        """Replace all of a port's address pairs as another user, the way Terraform does."""
        self.change(port, {"allowed_address_pairs": [{"ip_address": ip} for ip in ips]})

    def change(self, port: str, fields: OpenStackObject) -> None:
        """Change a port as another user."""
        self._write(self.ports[port], fields)

    def holder(self, network: str, ip: str) -> str:
        """Return the id of the port that has `ip` as a fixed IP, or "" if there is none."""
        for own, port in self.ports.items():
            if port["network_id"] == network and any(fixed["ip_address"] == ip for fixed in port["fixed_ips"]):
                return own
        return ""

    def offered(self, port: str) -> list[str]:
        """Return the address that DHCP offers the guest in each subnet.

        OVN picks the first address in text order, and dnsmasq picks the last.
        """
        fixed = sorted(self.ports[port]["fixed_ips"], key=lambda one: str(one["ip_address"]), reverse=self.driver == "ovn")
        served = {subnet["id"] for subnet in self.subnets if subnet["enable_dhcp"]}
        return list({one["subnet_id"]: one["ip_address"] for one in fixed if one["subnet_id"] in served}.values())

    def answers_arp(self, network: str, ip: str) -> str:
        """Return the MAC with which the virtual switch answers ARP for `ip`, or "" if it does not answer.

        OVN answers for every port with port security, unless a pair on another port makes the address virtual.
        """
        port = self.ports.get(self.holder(network, ip))
        if self.driver != "ovn" or port is None or not port["port_security_enabled"]:
            return ""
        return "" if any(ip in self.pairs(own) for own in self.ports) else str(port["mac_address"])

    def inject(self, fault: Callable[[HttpRequest], HttpReply | None]) -> None:
        """Add a one-time fault. The first time that `fault` returns a reply for a request, that reply replaces the real one."""
        self._faults.append(fault)

    # ---- answering ---------------------------------------------------------------------------------------------------

    def call(self, request: HttpRequest) -> HttpReply:
        """Log a request and return its reply, which may come from an injected fault."""
        self.log.append(str(request))
        for fault in list(self._faults):
            reply = fault(request)
            if reply is not None:
                self._faults.remove(fault)
                return reply
        return self.carry_out(request)

    def carry_out(self, request: HttpRequest) -> HttpReply:
        """Execute a request without injected faults. A fault calls this to apply a write whose reply it then drops."""
        if refusal := self.refusal(request):
            return refusal
        what = request.path.strip("/").split("/")
        if request.path == "/":
            return self._ok({"version": {"id": "v2.1", "version": self.microversion}})
        if request.path == "/servers":
            return self._ok({"servers": [{"id": own, "name": name} for own, name in self.servers.items()]})
        if what[0] == "servers":
            return self._ok({"server": {"id": what[1], "name": self.servers.get(what[1], ""), "hostId": f"host-of-{what[1]}"}})
        if what[0] == "os-server-groups":
            return self._ok({"server_groups": copy.deepcopy(self.others.get("server_groups", []))})
        if request.method == "GET" and what[1] == "quotas":
            limit = -1 if self.ports_max is None else self.ports_max
            return self._ok({"quota": {"port": {"limit": limit, "used": self._ports_used(), "reserved": 0}}})
        if request.method == "GET":
            given = {"method": "GET", "query": request.query, "timeout_ms": DEFAULT_API_CALL_TIMEOUT_MS}
            whole = fetch_all_pages(lambda each: self._page(what[1], each["query"]), given)
            return HttpReply(whole["status"], whole["body"], whole.get("fault"))
        if what[1] == "ports":
            return self._change(request, what[2] if len(what) > 2 else "")
        if what[1] == "floatingips" and request.method == "PUT":
            return self._lead(request, what[2])
        return _error(404, "NotFound", "no such resource")

    def refusal(self, request: HttpRequest) -> HttpReply | None:
        """Return the error from keystonemiddleware or Nova's microversion check, or None if the request passes both."""
        path = build_request_url(self.paths[request.service], request.service, request.path)
        rules = [rule for rule in self.access_rules if (rule["service"], rule["method"]) == (request.service, request.method)]
        patterns = (re.escape(rule["path"]).replace(r"\*\*", ".*").replace(r"\*", "[^/]+") for rule in rules)
        if not any(re.fullmatch(pattern, path) for pattern in patterns):
            return HttpReply(401, {"error": {"message": "The request you have made requires authentication."}})
        asked, highest = (int(text.removeprefix("2.")) for text in (COMPUTE_MICROVERSION, self.microversion or "2.999"))
        if request.service is Service.COMPUTE and asked > highest:
            return HttpReply(406, {"computeFault": {"message": f"Version {COMPUTE_MICROVERSION} is not supported by the API."}})
        return None

    def _page(self, kind: str, query: Iterable[tuple[str, str]]) -> OpenStackObject:
        """Return one page of a list, as neutron/api/api_common.py does.

        The page starts after the item `marker`. A full page links to the next one.
        """
        reply = self._list(kind, tuple(pair for pair in query if pair[0] not in ("marker", "limit")))
        body, name, marker = reply.body or {}, kind.replace("-", "_"), dict(query).get("marker")
        if self.page_size and reply.status == 200 and kind != "extensions":
            self.pages += marker is not None
            items = sorted(body[name], key=lambda item: str(item["id"]))
            body[name] = page = [item for item in items if marker is None or item["id"] > marker][: self.page_size]
            if len(page) == self.page_size:
                href = f"http://neutron.invalid/v2.0/{kind}?limit={self.page_size}&marker={page[-1]['id']}"
                body[f"{name}_links"] = [{"rel": "next", "href": href}]
        return {"status": reply.status, "body": body}

    def _list(self, kind: str, query: tuple[tuple[str, str], ...]) -> HttpReply:
        known: dict[str, list[OpenStackObject]] = {"ports": list(self.ports.values()), "subnets": self.subnets}
        items = known.get(kind, self.others.get(kind, []))
        query = tuple(pair for pair in query if pair[0] != "fields")
        if any(name == "allowed_address_pairs" for name, _ in query):  # neutron/api/api_common.py, with filter validation
            return _error(400, "HTTPBadRequest", "['allowed_address_pairs'] is invalid attribute for filtering")
        for name in dict.fromkeys(name for name, _ in query):
            values = [value for key, value in query if key == name]
            items = [item for item in items if any(_matches(item, name, value) for value in values)]
        return self._ok({kind.replace("-", "_"): [self._shown(item) for item in items]})

    def _change(self, request: HttpRequest, own: str) -> HttpReply:
        fields: OpenStackObject = copy.deepcopy((request.body or {}).get("port", {}))
        if any(word in self.forbidden for word in (request.method, *fields)):
            return _error(403, "PolicyNotAuthorized", f"(rule:{request.method.lower()}_port) is disallowed by policy")
        if request.method == "POST":
            return self._make(fields)
        if own not in self.ports:
            return _error(404, "PortNotFound", f"Port {own} could not be found.")

        port = self.ports[own]
        if request.revision is not None:
            if not self.has_revisions:
                return _error(400, "HTTPBadRequest", "Invalid value for If-Match header")
            if request.revision != port["revision_number"]:
                return _error(412, "RevisionNumberConstraintFailed", f"Constrained to {request.revision}")

        if request.method == "DELETE":
            del self.ports[own]
            for floating in self._floating_of(own):  # l3_db.disassociate_floatingips
                floating.update(port_id=None, fixed_ip_address=None)
            return HttpReply(204)

        return self._update(port, fields)

    def _make(self, fields: OpenStackObject) -> HttpReply:
        if self.ports_max is not None and self._ports_used() >= self.ports_max:
            return _error(409, "OverQuota", "Quota exceeded for resources: ['port'].")
        network, mac = fields["network_id"], fields.get("mac_address")
        if any((port["network_id"], port["mac_address"]) == (network, mac) for port in self.ports.values()):
            return _error(409, "MacAddressInUse", f"The mac address {mac} is in use.")
        automatic = {subnet["id"]: subnet["cidr"] for subnet in self.subnets if subnet["ipv6_address_mode"] == "slaac"}
        if not fields["fixed_ips"]:  # Neutron adds an address from each SLAAC subnet, derived from the port's MAC.
            mine = [str(ip_network(cidr)[0x200000000000000 + self._number]) for cidr in automatic.values()]
            fields["fixed_ips"] = [{"ip_address": ip} for ip in mine]
        elif self._subnet(network, fields["fixed_ips"][0]["ip_address"]) in automatic:
            return _error(400, "InvalidInput", "the subnet is configured for automatic addresses")

        if not fields["fixed_ips"]:
            own = self.add_port(network, "", owner="")
            self.ports[own].update(fields)
            return self._ok({"port": self._shown(self.ports[own])}, 201)

        ip = fields["fixed_ips"][0]["ip_address"]
        subnet = self._subnet(network, ip)
        if not subnet:
            return _error(400, "InvalidIpForNetwork", f"IP address {ip} is not a valid IP for any of the subnets")
        if self.holder(network, ip):
            return _error(409, "IpAddressAlreadyAllocated", f"IP address {ip} already allocated in subnet {subnet}")

        own = self.add_port(network, ip, owner="")
        del fields["fixed_ips"]
        self.ports[own].update(fields)
        return self._ok({"port": self._shown(self.ports[own])}, 201)

    def _update(self, port: OpenStackObject, fields: OpenStackObject) -> HttpReply:
        if "allowed_address_pairs" in fields:
            if len(fields["allowed_address_pairs"]) > PAIRS_MAX:
                return _error(400, "AllowedAddressPairExhausted", "The number of allowed address pair exceeds the maximum 10.")
            if fields["allowed_address_pairs"] and not port["port_security_enabled"]:
                return _error(409, "AddressPairAndPortSecurityRequired", "Port Security must be enabled")
        if "fixed_ips" in fields:  # l3_db.prevent_internal_ip_change_for_fip checks only the first floating IP.
            staying = [fixed["ip_address"] for fixed in fields["fixed_ips"]]
            if any(floating["fixed_ip_address"] not in staying for floating in self._floating_of(port["id"])[:1]):
                return _error(400, "BadRequest", "its original fixed_ip has been associated to a floating ip")
        for fixed in fields.get("fixed_ips", ()):
            having = self.holder(port["network_id"], fixed["ip_address"])
            if having not in ("", port["id"]):
                return _error(409, "IpAddressAlreadyAllocated", f"IP address {fixed['ip_address']} already allocated")
            fixed["subnet_id"] = self._subnet(port["network_id"], fixed["ip_address"])
        if "fixed_ips" in fields:
            fields["fixed_ips"].sort(key=lambda fixed: str(fixed["ip_address"]))  # Neutron sorts addresses as text.
        self._write(port, fields)
        return self._ok({"port": self._shown(port)})

    def _lead(self, request: HttpRequest, own: str) -> HttpReply:
        """Associate a floating IP with an address of a port, or disassociate it."""
        fields: OpenStackObject = copy.deepcopy((request.body or {}).get("floatingip", {}))
        found = next((item for item in self.others.get("floatingips", ()) if item["id"] == own), None)
        if "floatingips" in self.forbidden:
            return _error(403, "PolicyNotAuthorized", "(rule:update_floatingip) is disallowed by policy")
        if found is None:
            return _error(404, "FloatingIPNotFound", f"Floating IP {own} could not be found")
        if request.revision is not None and request.revision != found["revision_number"]:
            return _error(412, "RevisionNumberConstraintFailed", f"Constrained to {request.revision}")
        if "port_id" in fields and fields["port_id"] is None:
            fields["fixed_ip_address"] = None
        elif "port_id" in fields:
            port = self.ports.get(fields["port_id"], {"fixed_ips": ()})
            if fields["fixed_ip_address"] not in [fixed["ip_address"] for fixed in port["fixed_ips"]]:
                return _error(400, "BadRequest", f"Port {fields['port_id']} does not have fixed ip {fields['fixed_ip_address']}")
        found.update(fields, revision_number=found["revision_number"] + 1)
        return self._ok({"floatingip": copy.deepcopy(found)})

    def _shown(self, item: OpenStackObject) -> OpenStackObject:
        return {
            name: copy.deepcopy(value)
            for name, value in item.items()
            if name != "port_security_enabled" or self.shows_port_security
        }

    def _floating_of(self, port: str) -> list[OpenStackObject]:
        return [item for item in self.others.get("floatingips", ()) if item["port_id"] == port]

    def _write(self, port: OpenStackObject, fields: OpenStackObject) -> None:
        for pair in fields.get("allowed_address_pairs", ()):
            pair.setdefault("mac_address", port["mac_address"])
        port.update(fields)
        port["revision_number"] += 1

    def _ports_used(self) -> int:
        return sum(port["project_id"] == self.project for port in self.ports.values())

    def _subnet(self, network: str, ip: str) -> str:
        for subnet in self.subnets:
            if subnet["network_id"] == network and ip_address(ip) in ip_network(subnet["cidr"]):
                return str(subnet["id"])
        return ""

    def _id(self, kind: str) -> str:
        self._number += 1
        prefix = {"port": "b0", "subnet": "50", "server": "5e"}[kind]
        return f"{prefix}{self._number:06x}-0000-4000-8000-000000000000"

    @staticmethod
    def _ok(body: OpenStackObject, status: int = 200) -> HttpReply:
        return HttpReply(status, body)


def _matches(item: OpenStackObject, name: str, value: str) -> bool:
    if name == "fixed_ips":
        return any(fixed["ip_address"] == value.partition("=")[2] for fixed in item["fixed_ips"])
    return bool(item.get(name) == value)


def _error(status: int, kind: str, message: str) -> HttpReply:
    return HttpReply(status, {"NeutronError": {"type": kind, "message": message, "detail": ""}})


# ---- watched neutron -------------------------------------------------------------------------------------------------


OURS_ON_A_NODES_PORT = frozenset(
    {"allowed_address_pairs", "fixed_ips", "description", "admin_state_up", "revision_number", "updated_at"}
)
"""The fields of a node's port in which Standfast may change its own entries."""
MARKS = re.compile(r" ?\[standfast [^\]]*\]")


class WatchedCloud(FakeCloud):
    """A fake cloud that checks that Standfast's writes harm neither other users nor running resources.

    `clusters` recognises the device ids of ports that the clusters under test create. `ours` lists the addresses that those
    clusters were told to allow. `stays` returns the (port, address) pairs that running resources need.
    """

    def __init__(self, clusters: Callable[[str], bool], ours: Iterable[str]) -> None:
        super().__init__()
        self._is_ours = clusters
        self.ours = set(ours)
        self.nodes: set[str] = set()
        """Ids of the nodes' ports."""
        self.stays: Callable[[], Iterable[tuple[str, str]]] = tuple

    def carry_out(self, request: HttpRequest) -> HttpReply:
        """Execute a request. Raise InvariantViolated if it changes another user's data or blocks a running resource's address."""
        if not request.is_write:
            return super().carry_out(request)
        before = copy.deepcopy(self.ports)
        reply = super().carry_out(request)
        for own, port in before.items():
            if why := self._harm(port, self.ports.get(own)):
                raise InvariantViolated(f"{request} {why}")
        for own, ip in self.stays():
            if _lets_through(before[own], ip) and not _lets_through(self.ports[own], ip):
                raise InvariantViolated(f"{request} takes {ip} from port {own}, where a running resource has it")
        return reply

    def _harm(self, before: OpenStackObject, after: OpenStackObject | None) -> str:
        """Return how a write has changed another user's data in a port, or "" if it has not."""
        if before["device_owner"] == VIP_DEVICE_OWNER and self._is_ours(before["device_id"]):
            return ""
        if after is None:
            return "deletes somebody else's port"
        if after == before:
            return ""
        if before["id"] not in self.nodes:
            return "changes somebody else's port"

        changed = [name for name in before if name not in OURS_ON_A_NODES_PORT and before[name] != after.get(name)]
        if changed:
            return f"changes {changed[0]} of a node's port"

        for name in ("allowed_address_pairs", "fixed_ips"):
            was, now = self._foreign(before, name), self._foreign(after, name)
            if was != now:
                return f"changes what somebody else wrote in {name}: {was} is {now} now"

        if lost := [ip for ip in self.offered(before["id"]) if ip in self.ours]:
            return f"makes DHCP give the node {lost[0]} in place of its own address"
        if MARKS.sub("", before["description"]) != MARKS.sub("", after["description"]):
            return "changes what somebody else wrote in description"
        return ""

    def _foreign(self, port: OpenStackObject, name: str) -> list[str]:
        items = [item for item in port[name] if item["ip_address"] not in self.ours]
        return sorted(f"{item['ip_address']} {item.get('mac_address', '')}".strip() for item in items)


def _lets_through(port: OpenStackObject, ip: str) -> bool:
    if not port["port_security_enabled"]:
        return True
    return any(item["ip_address"] == ip for name in ("allowed_address_pairs", "fixed_ips") for item in port[name])
