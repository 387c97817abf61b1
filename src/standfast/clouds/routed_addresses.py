"""Reads from the CIB which failover IPs a provider routes, and what each node has last heard from that provider.

Each node publishes a `RouteReport` for each such address as a transient node attribute. Older releases ignore the attribute.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.primitive_settings import parameters_of, uses_builtin_ipaddr2
from standfast.base.report import Refused
from standfast.base.routed_by import ROUTED_BY_PARAMETER, RoutedBy, parse_routed_by
from standfast.cib.address_lookup import canonical_ip, nodes_running_resource

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

    from standfast.base.status_reply import RouteJson

ROUTE_ATTRIBUTE_PREFIX = "#route-"
NOWHERE = ""
"""The server to which a provider routes an address that is not assigned."""


class RoutedAddress(NamedTuple):
    """A failover IP with a valid parameter `routed_by`."""

    resource: str
    ip: str
    routed_by: RoutedBy

    @property
    def attribute(self) -> str:
        """The name of the node attribute that holds a node's `RouteReport` on this address."""
        return ROUTE_ATTRIBUTE_PREFIX + self.resource

    @property
    def routed_network(self) -> str:
        """What the provider moves. Addresses with the same value can only be routed to one host."""
        return self.routed_by.routed_network(self.ip)

    def may_share_block_with(self, other: RoutedAddress) -> bool:
        """Return True if the provider may move both addresses as one, although `routed_network` does not show that."""
        return self.routed_by.may_move_blocks and self.routed_by == other.routed_by and self != other


def routed_addresses(root: Element) -> tuple[RoutedAddress, ...]:
    """Return the failover IPs that a provider routes. One with invalid parameters is left out, because it cannot start."""
    configuration = root if root.tag == "configuration" else root.find("configuration")
    if configuration is None or configuration.find(f"resources//nvpair[@name='{ROUTED_BY_PARAMETER}']") is None:
        return ()
    found = []
    for primitive in filter(uses_builtin_ipaddr2, configuration.iterfind("resources//primitive")):
        parameters = parameters_of(primitive)
        ip = canonical_ip(parameters.get("ip", "").strip())
        try:
            routed_by = parse_routed_by(parameters.get(ROUTED_BY_PARAMETER, ""), is_ipv6=":" in ip)
        except Refused:
            continue
        if ip:
            found.append(RoutedAddress(primitive.get("id", ""), ip, routed_by))
    return tuple(found)


class RouteReport(NamedTuple):
    """What a node has last heard from the provider about one address.

    - `server` is the provider's name for this node, or "" if that is not known yet.
    - `routed_to` is a server, NOWHERE, or None if the provider has not said.
    - `fault` says why the latest calls failed. `routed_to` may then be out of date.
    """

    server: str = ""
    routed_to: str | None = None
    fault: str = ""

    @property
    def is_routed_here(self) -> bool:
        return bool(self.server) and self.routed_to == self.server

    def encode(self) -> str:
        return json.dumps(self._asdict(), separators=(",", ":"))

    @classmethod
    def decode(cls, text: str) -> RouteReport:
        """Parse the node attribute. A value that cannot be read says nothing about the route."""
        try:
            given = json.loads(text)
        except (ValueError, RecursionError):
            return cls()
        match given:
            case {"server": str(server), "routed_to": str() | None as routed_to, "fault": str(fault)}:
                return cls(server, routed_to, fault)
        return cls()


def reports_of_online_nodes(root: Element, address: RoutedAddress) -> dict[str, RouteReport]:
    """Return each online node's report by node name. The report of a node that has published none is empty."""
    reports = {}
    for state in root.iterfind("status/node_state[@crmd='online']"):
        pairs = state.iterfind("transient_attributes/instance_attributes/nvpair")
        value = next((pair.get("value", "") for pair in pairs if pair.get("name") == address.attribute), "")
        reports[state.get("uname", "")] = RouteReport.decode(value)
    return reports


class RouteState(StrEnum):
    """How the provider's route relates to the holder of an address. The values are part of the JSON output."""

    STOPPED = "stopped"  # No node holds the address.
    AT_HOLDER = "at-holder"
    ELSEWHERE = "elsewhere"  # Clients do not reach the holder.
    UNKNOWN = "unknown"  # The provider has not answered the holder since the address started.


class RouteStatus(NamedTuple):
    """Where a provider routes an address, for all commands that show it. `holder` is a node's name, or ""."""

    address: RoutedAddress
    holder: str
    reports: dict[str, RouteReport]

    @property
    def _deciding_report(self) -> RouteReport:
        """The holder's report, because the holder reads most often. Without a holder, the first report that knows the route."""
        if self.holder:
            return self.reports[self.holder]
        return next((report for report in self.reports.values() if report.routed_to is not None), RouteReport())

    @property
    def state(self) -> RouteState:
        if not self.holder:
            return RouteState.STOPPED
        if self._deciding_report.routed_to is None:
            return RouteState.UNKNOWN
        return RouteState.AT_HOLDER if self._deciding_report.is_routed_here else RouteState.ELSEWHERE

    @property
    def target(self) -> str | None:
        """The node to which the address is routed, a server outside the online nodes, NOWHERE, or None if it is unknown."""
        server = self._deciding_report.routed_to
        if not server:
            return server
        return next((node for node, report in self.reports.items() if report.server == server), f"server {server}")

    def describe(self) -> str:
        """Return a phrase such as "Hetzner routes 203.0.113.7 to node1"."""
        provider, ip = self.address.routed_by.provider, self.address.ip
        port = self.address.routed_by.probe_port
        if port and self._deciding_report.fault:
            return f"{provider} cannot reach the probe port {port} of {ip}"
        if self.target is None:
            return f"{provider} has not said where it routes {ip}"
        if port:
            return f"the probe port {port} of {ip} is {f'open on {self.target}' if self.target else 'closed'}"
        verb = "last routed" if self._deciding_report.fault else "routes"
        return f"{provider} {verb} {ip} to {self.target or 'no server'}"

    def as_json(self, *, is_managed: bool) -> RouteJson:
        routed_by = self.address.routed_by
        standbys = (node for node, report in self.reports.items() if report.is_routed_here and node != self.holder)
        return {
            "resource": self.address.resource,
            "ip": self.address.ip,
            "routed_by": str(routed_by),
            "provider": routed_by.provider,
            "is_managed": is_managed,
            "holder": self.holder,
            "state": self.state.value,
            "target": self.target,
            "text": self.describe(),
            "faults": {node: report.fault for node, report in self.reports.items() if report.fault},
            "stray_ports": list(standbys) if routed_by.probe_port else [],
        }


def route_statuses(root: Element) -> Iterator[RouteStatus]:
    """Yield the status of each address that a provider routes."""
    for address in routed_addresses(root):
        reports = reports_of_online_nodes(root, address)
        holders = sorted(node for node in nodes_running_resource(root, address.resource) if node in reports)
        yield RouteStatus(address, holders[0] if holders else "", reports)
