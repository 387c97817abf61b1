"""Reads the interfaces, listening sockets and firewall of this host for the readiness tests."""

from __future__ import annotations

import errno
import json
import socket
import subprocess
from collections.abc import Collection, Mapping
from functools import cached_property
from ipaddress import ip_address, ip_network
from typing import Any

from standfast.diagnosis.firewall_rules import Firewall, may_redirect, tells_addresses_apart
from standfast.diagnosis.readiness_plan import ResourceUnderTest
from standfast.diagnosis.readiness_report import PortResult, Problem, ProblemCode
from standfast.host.host_interfaces import COMMAND_TIMEOUT_S, nft_output
from standfast.runtime.readiness.listening_sockets import ListeningSockets, read_beginning

FORWARDING_SYSCTL_BY_IP_VERSION = {4: "/proc/sys/net/ipv4/ip_forward", 6: "/proc/sys/net/ipv6/conf/all/forwarding"}
_IPVS_HEADER_LINES = 3
_GUEST_BRIDGE_PREFIXES = ("docker", "podman", "cni", "virbr", "lxcbr", "lxdbr")
"""Name prefixes of the bridges for containers and virtual machines. The software that creates them enables IP forwarding for
its own guests, so forwarding does not show that the host is a gateway.
"""


class HostNetworkSnapshot:
    """A snapshot of the host's network. Each part is read once, when it is first needed."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._own_addresses: dict[tuple[str, str], str] = {}
        self.sockets = ListeningSockets()
        self._closed_ports: dict[tuple[str, int, str], tuple[int, ...]] = {}

    def failover_ip_interface_problem(self, address: str, nic: str) -> Problem | None:
        """Return why the host could not serve a failover IP, or None if it could."""
        node = self._node
        name = nic or self._interface_for(address)
        if not self._links:
            return None
        if not name:
            remedy = f"give an interface of {node} an address in that network, and bring it up"
            return Problem(ProblemCode.INTERFACE, f"{node} has no interface in the network of {address}", remedy)
        if name not in self._links:
            return Problem(
                ProblemCode.INTERFACE, f"the interface {name} is missing on {node}", "create it, or correct the parameter nic"
            )
        if "UP" not in self._links[name]:
            return Problem(ProblemCode.INTERFACE, f"the interface {name} is down on {node}", f"bring it up on {node}")
        if "NO-CARRIER" in self._links[name]:
            return Problem(
                ProblemCode.INTERFACE, f"the interface {name} has no carrier on {node}", "check its cable and switch port"
            )
        return None

    def test_tcp_port_usability(self, number: int, bind_address: str, resource: ResourceUnderTest) -> PortResult:
        """Test whether a service could use the TCP port `number`: the port is free, and the firewall lets clients through.

        `bind_address` is the address that the service listens on, or "" for all. The host must have that address too.
        """
        listeners = [ip_address(each.address) for each in self.sockets.by_inode.values() if each[:2] == (number, "tcp")]
        is_taken = any(
            not bind_address or bind_address in ("0.0.0.0", "::", str(each)) or each.is_unspecified  # noqa: S104
            for each in listeners
        )
        address = next(iter(resource.addresses), "")
        interface = self._interface_for(address) or self._default_interface()
        firewall = Firewall(self._nftables_ruleset, interface, 6 if ":" in address else 4)
        is_closed = not bind_address.startswith(("127.", "::1")) and firewall.is_closed(number)
        is_provided = bind_address in resource.cluster_addresses and bind_address not in resource.later_addresses
        return PortResult(number, is_taken, is_closed, lacks_address=not is_provided and not _can_bind(bind_address))

    def closed_ports_at(self, address: str) -> tuple[int, ...]:
        """Return the TCP ports on which a program listens, but at which the firewall lets no client of `address` through."""
        destination = normal_address(address) if self._firewall_tells_addresses_apart else ""
        way = self._interface_for(address), 6 if ":" in address else 4, destination
        if way not in self._closed_ports:
            ports = () if may_redirect(self._nftables_ruleset) else self.sockets.of_host()
            numbers = dict.fromkeys(each.port for each in ports if each.protocol == "tcp")
            self._closed_ports[way] = tuple(filter(Firewall(self._nftables_ruleset, *way).is_closed, numbers))
        return self._closed_ports[way]

    def own_address_beside(self, address: str, failover_ips: Collection[str]) -> str:
        """Return an address of this host in the connected network of `address` that is no failover IP, or "" if it has none."""
        if not (route := self.connected_route(address)):
            return ""
        if (place := (route["dev"], route["dst"])) not in self._own_addresses:
            network, shared = ip_network(route["dst"], strict=False), {*map(normal_address, failover_ips)}
            links = _run_ip_command("address", "show", "dev", route["dev"])
            own = (each["local"] for link in links for each in link.get("addr_info", ()) if not each.get("temporary"))
            self._own_addresses[place] = next((each for each in own if each not in shared and ip_address(each) in network), "")
        return self._own_addresses[place]

    def may_pass_on(self) -> bool:
        """Return True if the host may route, translate or balance a packet for a failover IP, instead of answering it."""
        has_other_rules = b"nat" in read_beginning("/proc/net/ip_tables_names") or _has_ipvs_services()
        forwards = any(read_beginning(path).strip() == b"1" for path in FORWARDING_SYSCTL_BY_IP_VERSION.values())
        return forwards or has_other_rules or may_redirect(self._nftables_ruleset)

    def is_off_link(self, address: str) -> bool:
        """Return True if no connected network contains the address."""
        return bool(self._links) and not self._interface_for(address)

    def has_default_route(self, ip_version: int) -> bool:
        return any(route["dst"] == "default" for route in self._routes_by_version[ip_version])

    def forwards(self, ip_version: int) -> bool | None:
        """Return whether the host is set up to route packets of this IP version (4 or 6), or None if that cannot be told.

        The result is None if the IP forwarding setting cannot be read, or if the host has a bridge for containers or virtual
        machines. Such a host has forwarding enabled for its guests even if it is not a gateway.
        """
        if any(name.startswith(_GUEST_BRIDGE_PREFIXES) for name in self._links):
            return None
        try:
            with open(FORWARDING_SYSCTL_BY_IP_VERSION[ip_version], encoding="ascii") as setting:
                return setting.read().strip() != "0"
        except OSError:
            return None

    def connected_route(self, address: str) -> Mapping[str, Any]:
        """Return the route of the most specific connected network that contains the address, or nothing if there is none."""
        try:
            wanted = ip_address(address)
        except ValueError:
            return {}
        connected = (each for each in self._routes if "dev" in each and "gateway" not in each and each["dst"] != "default")
        found = [(network, each) for each in connected if wanted in (network := ip_network(each["dst"], strict=False))]
        return max(found, key=lambda pair: (pair[0].prefixlen, pair[1]["dev"]))[1] if found else {}

    def _interface_for(self, address: str) -> str:
        return str(self.connected_route(address).get("dev", ""))

    def _default_interface(self) -> str:
        routes = sorted(self._routes, key=lambda route: route["dst"] != "default")
        return next((str(route["dev"]) for route in routes if "dev" in route), "")

    @cached_property
    def _links(self) -> dict[str, list[str]]:
        return {name: link["flags"] for link in _run_ip_command("link") for name in (link["ifname"], *link.get("altnames", ()))}

    @cached_property
    def _routes_by_version(self) -> dict[int, list[dict[str, Any]]]:
        return {version: [each for each in _run_ip_command(f"-{version}", "route") if "dst" in each] for version in (4, 6)}

    @property
    def _routes(self) -> list[dict[str, Any]]:
        return [*self._routes_by_version[4], *self._routes_by_version[6]]

    @cached_property
    def _firewall_tells_addresses_apart(self) -> bool:
        return tells_addresses_apart(self._nftables_ruleset)

    @cached_property
    def _nftables_ruleset(self) -> list[dict[str, Any]]:
        try:
            return list(json.loads(nft_output("-j", "list ruleset"))["nftables"])
        except (ValueError, LookupError):
            return []


def normal_address(text: str) -> str:
    """Return the address as the kernel's tools write it, or "" if `text` is no address."""
    try:
        return str(ip_address(text))
    except ValueError:
        return ""


def _has_ipvs_services() -> bool:
    return len(read_beginning("/proc/net/ip_vs").splitlines()) > _IPVS_HEADER_LINES


def _can_bind(address: str) -> bool:
    """Return False if a server could not bind to `address` because this host does not have it. The test socket uses an
    ephemeral port and never listens.
    """
    try:
        family = socket.AF_INET if ip_address(address).version == 4 else socket.AF_INET6
        with socket.socket(family) as trial:
            trial.bind((address, 0))
    except ValueError:
        return True
    except OSError as fault:
        return fault.errno != errno.EADDRNOTAVAIL
    return True


def _run_ip_command(*words: str) -> list[dict[str, Any]]:
    try:
        done = subprocess.run(["ip", "-j", *words], check=True, capture_output=True, timeout=COMMAND_TIMEOUT_S)
        return [each for each in json.loads(done.stdout) if each]
    except (OSError, ValueError, subprocess.SubprocessError):
        return []
