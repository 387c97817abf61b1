"""Finds the failover IPs that nobody is known to reach. A client's connection or a drill proves the opposite."""

from __future__ import annotations

from collections.abc import Iterator

from lxml.etree import _Element as Element

from standfast.clouds.route_agents import addresses_moved_by_agents
from standfast.diagnosis.evidence import REACHED_ATTRIBUTE_PREFIX
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.findings.reachability_advice import FILTER_REPAIR
from standfast.diagnosis.reachability import unanswered_addresses
from standfast.diagnosis.served_services import configured_services

UNANSWERED_CODE = "address.unanswered"


def unanswered_address_findings(root: Element) -> Iterator[Finding]:
    for service, node, is_off_link in unanswered_addresses(root, configured_services(root).values()):
        name = service.resource
        is_drilled = root.xpath("configuration/nodes//nvpair[@name=$name]", name=REACHED_ATTRIBUTE_PREFIX + name)
        if is_drilled or name in addresses_moved_by_agents(root):
            continue
        if is_off_link:
            cause = f"{service.address} is outside the networks of {node}, and another node's pings do not reach it"
            repair = "choose an address in the hosts' network, or add a route for it to that network on the clients' router"
        else:
            cause = f"{node} answers another node's pings at its own address, but not at {service.address}"
            repair = f"let the firewalls of the nodes pass {service.address}. If they do, the network filters it: {FILTER_REPAIR}"
        accept = f"If clients do reach it, add sockets to the meta attribute readiness-ignore of {name}"
        detail = f"{node} has seen no TCP connection to it either"
        state = f"no client is known to reach {name}"
        yield Finding(UNANSWERED_CODE, state, Advice(f"{repair}. {accept}"), cause, detail, name, node)
