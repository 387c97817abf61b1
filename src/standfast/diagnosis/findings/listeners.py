"""Finds the failover IPs at which nothing answers although their services run, from the sockets in the readiness reports."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from ipaddress import ip_address

from lxml.etree import _Element as Element

from standfast.base.agent_names import ADDRESS_AGENTS
from standfast.base.primitive_settings import agent_of, meta_attributes_of
from standfast.diagnosis.explain.english_grammar import LISTED_NAMES_MAX, english_list
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.readiness_plan import READINESS_IGNORE_SETTING, listed_words
from standfast.diagnosis.readiness_report import Listener, ResourceResult, readiness_reports
from standfast.diagnosis.served_services import Service, Serving, configured_services, present_nodes

ACCEPTED_SOCKETS = "sockets"
"""The word in `readiness-ignore` for a service that clients reach in another way, such as a proxy or a translated address."""
_AGENTS_WITHOUT_SOCKETS = (*ADDRESS_AGENTS, "Filesystem", "LVM", "LVM-activate", "drbd")


def unreachable_services(root: Element) -> Iterator[Finding]:
    """Yield a finding for each failover IP whose services all run on its holder, but have no socket that clients can reach.

    A service without any socket causes no finding. It may serve in a way that the report does not show, as a container does.
    """
    reports, services = readiness_reports(root), configured_services(root)
    primitives = {each.get("id", ""): each for each in root.iterfind("configuration/resources//primitive")}
    addresses = {each.address.partition("/")[0] for each in services.values()}
    nodes = [node for node in present_nodes(root) if node.node in reports]
    for service in services.values():
        names = [each.resource for each in service.parts if agent_of(primitives[each.resource])[2] not in _AGENTS_WITHOUT_SOCKETS]
        if not names or any(_is_accepted(primitives[name]) for name in names):
            continue
        for node in (each.node for each in nodes if each.serving(service) is Serving.YES):
            results = {name: result for name in names if (result := reports[node].results.get(name)) and result.listeners}
            if len(results) == len(names):
                yield from _unreachable_on(node, service, results, addresses)


def _is_accepted(primitive: Element) -> bool:
    return ACCEPTED_SOCKETS in listed_words(meta_attributes_of(primitive), READINESS_IGNORE_SETTING)


def _unreachable_on(node: str, service: Service, results: Mapping[str, ResourceResult], addresses: set[str]) -> Iterator[Finding]:
    listeners = [each for result in results.values() for each in result.listeners]
    closed = {port.number for result in results.values() for port in result.ports if port.is_closed}
    offered = [each for each in listeners if _takes_clients_of(each, addresses)]
    if any(each.protocol != "tcp" or each.port not in closed for each in offered):
        return
    names = english_list(list(results))
    if offered:
        cause = f"the firewall of {node} closes port {english_list(sorted({str(each.port) for each in offered}))} of {names}"
        repair = "open that on every node; nft list ruleset shows the rules"
    else:
        sockets = dict.fromkeys(f"{each.address} port {each.port}" for each in listeners)
        cause = f"on {node}, {names} listens only on {english_list(list(sockets)[:LISTED_NAMES_MAX])}"
        repair = f"on every node, let {names} listen on all addresses, and restart it"
    accept = f"If clients reach it in another way, add {ACCEPTED_SOCKETS} to its meta attribute {READINESS_IGNORE_SETTING}"
    state = f"clients cannot reach {names} at {service.address}"
    yield Finding("service.unreachable", state, Advice(f"{repair}. {accept}"), cause, resource=next(iter(results)), node=node)


def _takes_clients_of(listener: Listener, addresses: set[str]) -> bool:
    """Return True if the socket is bound to all addresses, or to one of these failover IPs."""
    bound = ip_address(listener.address)
    bound = getattr(bound, "ipv4_mapped", None) or bound
    return bound.is_unspecified or any(_is_same(str(bound), each) for each in addresses)


def _is_same(normal: str, configured: str) -> bool:
    try:
        return normal == str(ip_address(configured))
    except ValueError:
        return False
