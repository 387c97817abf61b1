"""Finds the failover IPs at which nothing answers although all monitors and checks pass, from the readiness reports.

A report may be minutes old. These lapses are therefore shown as the present state, but are not recorded in the history.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address
from typing import TYPE_CHECKING

from standfast.base.primitive_settings import agent_of, listed_words, meta_attributes_of
from standfast.diagnosis.readiness_report import (
    READINESS_IGNORE_SETTING,
    REPORTED_LISTENERS_MAX,
    Listener,
    ReadinessReport,
    readiness_reports,
)
from standfast.diagnosis.served_services import Lapse, LapseKind, Service, Serving, lapse_as_json, present_nodes

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

    from standfast.base.status_reply import LapseJson

ACCEPTED_SOCKETS = "sockets"
"""The word in `readiness-ignore` for a service that clients reach in another way, such as a proxy or a translated address."""
NAMED_SOCKETS_MAX = 3
_WEB_PORTS = ("80", "443")
_AGENTS_WITHOUT_SOCKETS = ("Filesystem", "LVM", "LVM-activate", "drbd")


def unreachable_services(root: Element, services: Collection[Service]) -> Iterator[LapseJson]:
    """Yield a lapse for each of `services` that counts as served, but that clients cannot reach.

    A service that has never had a socket causes no lapse. It may serve in a way that no report shows, as a container does.
    """
    reports = readiness_reports(root) if services else {}
    undelivered = {(name, each.undelivered_to) for report in reports.values() for name, each in report.results.items()}
    suspect = {name for name, holder in undelivered if holder}
    if not (reports and (needy := [each for each in services if each.parts or each.checks or each.resource in suspect])):
        return
    primitives = {each.get("id", ""): each for each in root.iterfind("configuration/resources//primitive")}
    addresses = {each.address.partition("/")[0] for each in services}
    for node in (each for each in present_nodes(root) if each.node in reports):
        sockets = _HolderSockets(node.node, reports, primitives, addresses)
        for service in (each for each in needy if node.serving(each) is Serving.YES):
            if (service.resource, node.node) in undelivered and service.route is None:
                text = "the network passes its own address, but not the failover IP"
                yield lapse_as_json(service, node.node, Lapse(LapseKind.UNDELIVERED, service.resource, text))
            elif lapse := next(sockets.lapses(service), None):
                yield lapse_as_json(service, node.node, lapse)


class _HolderSockets:
    """Judges the sockets on `node`. `addresses` are all failover IPs."""

    def __init__(
        self, node: str, reports: Mapping[str, ReadinessReport], primitives: Mapping[str, Element], addresses: set[str]
    ) -> None:
        self._own = reports[node]
        self._reports = [self._own, *(report for name, report in reports.items() if name != node)]
        self._primitives, self._addresses = primitives, addresses

    def lapses(self, service: Service) -> Iterator[Lapse]:
        parts = [each.resource for each in service.parts]
        parts = [name for name in parts if agent_of(self._primitives[name])[2] not in _AGENTS_WITHOUT_SOCKETS]
        address = self._own.results.get(service.resource)
        if address is None or not address.was_running:
            return  # The report is from before the takeover, when a server may have been stopped on purpose.
        closed = address.closed_ports
        for name in filter(self._is_judged, parts):
            yield from self._silent_part(name)
        if parts and all(self._is_judged(name) and self._own.results[name].listeners for name in parts):
            yield from self._hidden_parts(parts, closed)
        for name in filter(self._is_judged, (each.resource for each in service.checks)):
            yield from self._misled_check(name)
            yield from self._closed_programs(name, closed)

    def _is_judged(self, name: str) -> bool:
        """Return True if the resource ran during the holder's tests, and the user has not exempted its sockets."""
        ignored = listed_words(meta_attributes_of(self._primitives[name]), READINESS_IGNORE_SETTING)
        return name in self._own.results and self._own.results[name].was_running and ACCEPTED_SOCKETS not in ignored

    def _silent_part(self, name: str) -> Iterator[Lapse]:
        """Yield a lapse if the part has no socket, although it had one before, or has one on another node."""
        own = self._own.results[name]
        others = (each for report in self._reports if name in report.results for each in report.results[name].listeners)
        if not own.listeners and (ports := self._deserted_ports((*own.former_listeners, *others))):
            yield Lapse(LapseKind.NOT_LISTENING, name, f"{name} counts as running, but nothing listens on {ports}")

    def _misled_check(self, name: str) -> Iterator[Lapse]:
        """Yield a lapse if a program that the check names has no socket, although it had one, or has one on another node."""
        known = [report.results[name].checked_listeners for report in self._reports if name in report.results]
        for word in sorted({word for programs in known for word in programs}, key=lambda word: (word.isdecimal(), word)):
            if ports := self._deserted_ports(each for programs in known for each in programs.get(word, ())):
                nobody = "nothing listens" if word.isdecimal() else f"{word} does not listen"
                yield Lapse(LapseKind.CHECK_MISLEADS, name, f"the check {name} passes, but {nobody} for clients on {ports}")

    def _deserted_ports(self, expected: Iterable[Listener]) -> str:
        """Name the ports at which `expected` would take clients, or return "" if any program on the holder takes some there."""
        ports = {each[:2] for each in expected if self._takes_clients(each)}
        present = (*self._own.listeners, *self._own.systemd_listeners)
        is_served = any(each[:2] in ports and self._takes_clients(each) for each in present)
        return "" if is_served or not ports or len(present) >= REPORTED_LISTENERS_MAX else _name_ports(port for port, _ in ports)

    def _hidden_parts(self, names: Sequence[str], closed: Collection[int]) -> Iterator[Lapse]:
        """Yield a lapse if all sockets of the parts are bound to other addresses, or are behind the firewall."""
        results = [self._own.results[name] for name in names]
        listeners = [each for result in results for each in result.listeners]
        offered = [*filter(self._takes_clients, listeners)]
        if not offered:
            sockets = [*dict.fromkeys(f"{each.address} port {each.port}" for each in results[-1].listeners)][:NAMED_SOCKETS_MAX]
            yield Lapse(LapseKind.LISTENS_ELSEWHERE, names[-1], f"{names[-1]} listens only on {', '.join(sockets)}")
        else:
            name = next(name for name in names if offered[0] in self._own.results[name].listeners)
            yield from _closed_sockets(name, offered, closed)

    def _closed_programs(self, check: str, closed: Collection[int]) -> Iterator[Lapse]:
        """Yield a lapse if the firewall closes all ports of the programs that the check names.

        A check often asks a port that is not meant for clients, so of the ports that it names, only those of the web count.
        """
        programs = self._own.results[check].checked_listeners
        is_for_clients = any(not word.isdecimal() or word in _WEB_PORTS for word in programs)
        if is_for_clients and (offered := [each for found in programs.values() for each in found if self._takes_clients(each)]):
            yield from _closed_sockets(check, offered, closed)

    def _takes_clients(self, listener: Listener) -> bool:
        """Return True if the socket is bound to all addresses, or to a failover IP."""
        bound = ip_address(listener.address)
        bound = getattr(bound, "ipv4_mapped", None) or bound
        return bound.is_unspecified or any(_is_same(str(bound), each) for each in self._addresses)


def _closed_sockets(subject: str, offered: Sequence[Listener], closed: Collection[int]) -> Iterator[Lapse]:
    if all(each.protocol == "tcp" and each.port in closed for each in offered):
        yield Lapse(LapseKind.PORT_CLOSED, subject, f"the firewall closes {_name_ports(each.port for each in offered)}")


def _name_ports(ports: Iterable[int]) -> str:
    numbers = sorted(set(ports))[:NAMED_SOCKETS_MAX]
    return f"port{'s' * (len(numbers) > 1)} {', '.join(map(str, numbers))}"


def _is_same(normal: str, configured: str) -> bool:
    try:
        return normal == str(ip_address(configured))
    except ValueError:
        return False
