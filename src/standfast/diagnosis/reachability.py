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
    SERVICE_PORTS,
    Delivery,
    Listener,
    ReadinessReport,
    SocketFaultKind,
    readiness_reports,
)
from standfast.diagnosis.served_services import (
    Lapse,
    LapseKind,
    Service,
    Serving,
    configured_services,
    lapse_as_json,
    present_nodes,
)

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

    from standfast.base.status_reply import LapseJson

ACCEPTED_SOCKETS = "sockets"
"""The word in `readiness-ignore` for a service that clients reach in another way, such as a proxy or a translated address."""
NAMED_SOCKETS_MAX = 3
_WEB_PORTS = ("80", "443")
_HOST_PORTS = frozenset((22, 25, 68, 111, 123, 161, 323, 546, 2224, 3121, 5353, 5355, *range(5403, 5413), 7630, 9100, 9664))
"""The ports of programs that run on every host, such as sshd, the cluster itself and exporters. No failover IP is for them."""
_AGENTS_WITHOUT_SOCKETS = ("Filesystem", "LVM", "LVM-activate", "drbd")


def unreachable_services(root: Element, services: Collection[Service]) -> Iterator[LapseJson]:
    """Yield a lapse for each of `services` that counts as served, but that clients cannot reach.

    A service that has never had a socket causes no lapse. It may serve in a way that no report shows, as a container does.
    """
    reports = readiness_reports(root) if services else {}
    undelivered = _undelivered(reports, Delivery.NO_NEIGHBOUR)
    # An address may be meant for any server, unless the cluster has servers that belong to other addresses.
    all_parts = {each.parts for each in services if each.parts}
    has_servers = any(each.port in SERVICE_PORTS for report in reports.values() for each in _known(report))
    suspect = {name for name, _ in undelivered}
    needy = [
        each for each in services if each.parts or each.checks or (has_servers and not all_parts) or each.resource in suspect
    ]
    if not (reports and needy):
        return
    primitives = {each.get("id", ""): each for each in root.iterfind("configuration/resources//primitive")}
    addresses = {each.address.partition("/")[0] for each in services}
    for node in (each for each in present_nodes(root) if each.node in reports):
        sockets = _HolderSockets(node.node, reports, primitives, addresses)
        for service in (each for each in needy if node.serving(each) is Serving.YES):
            if (service.resource, node.node) in undelivered and service.route is None:
                text = "the network passes its own address, but not the failover IP"
                yield lapse_as_json(service, node.node, Lapse(LapseKind.UNDELIVERED, service.resource, text))
            elif lapse := next(sockets.lapses(service, is_for_any_server=all_parts <= {service.parts}), None):
                yield lapse_as_json(service, node.node, lapse)


def fault_behind_check(root: Element, lapse: LapseJson) -> LapseJson | None:
    """Return what the holder's report shows to be wrong with the servers that the failing check of `lapse` asks."""
    reports, services, node = readiness_reports(root), configured_services(root), lapse["node"]
    if node not in reports or lapse["subject"] not in reports[node].results or lapse["resource"] not in services:
        return None
    sockets = _HolderSockets(node, reports, {}, {each.address.partition("/")[0] for each in services.values()})
    fault = next(sockets.faults_of_checked_servers(lapse["subject"]), None)
    return None if fault is None else lapse_as_json(services[lapse["resource"]], node, fault)


def unanswered_addresses(root: Element, services: Collection[Service]) -> Iterator[tuple[Service, str, bool]]:
    """Yield each service whose address answers no ping of another node, and at which its holder has seen no client.

    With it come its holder, and whether the address is outside the holder's networks. That is no proof of an outage.
    """
    reports = readiness_reports(root) if services else {}
    unanswered = _undelivered(reports, Delivery.NO_ECHO)
    primitives = {each.get("id", ""): each for each in root.iterfind("configuration/resources//primitive")}
    for node in (each for each in present_nodes(root) if each.node in reports):
        for service in (each for each in services if (each.resource, node.node) in unanswered and each.route is None):
            result = reports[node.node].results.get(service.resource)
            if result is None or not result.was_running or result.has_clients or result.forwards:
                continue
            if node.serving(service) is Serving.YES and not _accepts_any_sockets(primitives[service.resource]):
                yield service, node.node, result.is_off_link


def _undelivered(reports: Mapping[str, ReadinessReport], delivery: Delivery) -> set[tuple[str, str]]:
    """Return the failover IPs to which the delivery fails in this way, each with its holder."""
    results = ((name, each) for report in reports.values() for name, each in report.results.items())
    return {(name, each.undelivered_to) for name, each in results if each.undelivered_to and each.delivery is delivery}


def _known(report: ReadinessReport) -> Iterator[Listener]:
    yield from report.listeners
    yield from (each for result in report.results.values() for each in result.former_listeners)


def _accepts_any_sockets(primitive: Element) -> bool:
    return ACCEPTED_SOCKETS in listed_words(meta_attributes_of(primitive), READINESS_IGNORE_SETTING)


class _HolderSockets:
    """Judges the sockets on `node`. `addresses` are all failover IPs."""

    def __init__(
        self, node: str, reports: Mapping[str, ReadinessReport], primitives: Mapping[str, Element], addresses: set[str]
    ) -> None:
        self._own = reports[node]
        self._others = {name: report for name, report in reports.items() if name != node}
        self._reports = [self._own, *self._others.values()]
        self._primitives, self._addresses = primitives, addresses

    def lapses(self, service: Service, *, is_for_any_server: bool) -> Iterator[Lapse]:
        """Yield the reasons why clients do not reach `service`."""
        parts = [each.resource for each in service.parts]
        parts = [name for name in parts if agent_of(self._primitives[name])[2] not in _AGENTS_WITHOUT_SOCKETS]
        address = self._own.results.get(service.resource)
        if address is None or not address.was_running:
            return  # The report is from before the takeover, when a server may have been stopped on purpose.
        closed = address.closed_ports
        for name in filter(self._is_judged, parts):
            yield from self._silent_part(name)
            yield from self._faulty_sockets(name, name, self._own.results[name].listeners)
        if parts and all(self._is_judged(name) and self._own.results[name].listeners for name in parts):
            yield from self._hidden_parts(parts, closed)
        for name in filter(self._is_judged, (each.resource for each in service.checks)):
            yield from self._misled_check(name)
            yield from self._closed_programs(name, closed)
            yield from self.faults_of_checked_servers(name)
        if is_for_any_server and all(
            map(self._is_judged, (service.resource, *parts, *(each.resource for each in service.checks)))
        ):
            servers = [each for each in self._own.listeners if each.port in SERVICE_PORTS]
            yield from self._faulty_sockets(service.resource, "the server", servers)
            yield from () if self._own.may_pass_on else self._address_without_server(service, servers, closed)

    def faults_of_checked_servers(self, check: str) -> Iterator[Lapse]:
        for word, listeners in self._own.results[check].checked_listeners.items():
            yield from self._faulty_sockets(check, "the server" if word.isdecimal() else word, listeners)

    def _faulty_sockets(self, subject: str, program: str, listeners: Collection[Listener]) -> Iterator[Lapse]:
        """Yield a lapse if one of `listeners` takes the clients of a failover IP, but gives them no service."""
        for listener, kind, detail in self._own.socket_faults:
            if listener not in listeners or not self._takes_clients(listener):
                continue
            if kind is SocketFaultKind.NO_BACKEND:
                yield Lapse(LapseKind.NO_BACKEND, subject, f"all servers behind haproxy are down, such as {detail}")
            else:
                why = "a signal has stopped it" if kind is SocketFaultKind.STOPPED else "it hangs, or is overloaded"
                yield Lapse(LapseKind.NOT_ACCEPTING, subject, f"{program} takes no clients on port {listener.port}: {why}")

    def _address_without_server(self, service: Service, servers: Sequence[Listener], closed: Collection[int]) -> Iterator[Lapse]:
        """Yield a lapse if no server at all takes clients at the address, although some node has one or has had one.

        `servers` are the holder's sockets at SERVICE_PORTS.
        """
        name, present = service.resource, (*self._own.listeners, *self._own.systemd_listeners)
        if offered := [each for each in present if each.port not in _HOST_PORTS and self._takes_clients(each)]:
            yield from _closed_sockets(name, offered, closed) if any(each in servers for each in offered) else ()
            return
        checks = (self._own.results[each.resource] for each in service.checks)
        checked = {each for result in checks for found in result.checked_listeners.values() for each in found}
        if hidden := [each for each in servers if each in checked or not ip_address(each.address).is_loopback]:
            yield Lapse(LapseKind.LISTENS_ELSEWHERE, name, f"the server listens only on {_name_sockets(hidden)}")
        for node, report in self._others.items():
            for each in (each for each in report.listeners if each.port in SERVICE_PORTS and self._takes_clients(each)):
                text = f"nothing listens on port {each.port}, and {name} does not follow"
                owners = (owner for owner, result in report.results.items() if each in result.listeners)
                if (owner := next(owners, "")) in self._primitives:
                    yield Lapse(LapseKind.STRAY, owner, f"{text} {owner}, which runs on {node}")
                elif each.protocol == "tcp" and ip_address(each.address).is_unspecified:
                    yield Lapse(LapseKind.UNFOLLOWED, str(each.port), f"{text} the server that listens on {node}")
                else:
                    yield Lapse(LapseKind.NOT_LISTENING, name, f"{text} the server that listens on {node}")
        if ports := self._deserted_ports(self._own.results[name].former_listeners):
            yield Lapse(LapseKind.NOT_LISTENING, name, f"nothing listens on {ports} any more, and no resource starts that server")

    def _is_judged(self, name: str) -> bool:
        """Return True if the resource ran during the holder's tests, and the user has not exempted its sockets."""
        has_run = name in self._own.results and self._own.results[name].was_running
        return has_run and not _accepts_any_sockets(self._primitives[name])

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
            yield Lapse(
                LapseKind.LISTENS_ELSEWHERE, names[-1], f"{names[-1]} listens only on {_name_sockets(results[-1].listeners)}"
            )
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


def _name_sockets(listeners: Iterable[Listener]) -> str:
    return ", ".join([*dict.fromkeys(f"{each.address} port {each.port}" for each in listeners)][:NAMED_SOCKETS_MAX])


def _name_ports(ports: Iterable[int]) -> str:
    numbers = sorted(set(ports))[:NAMED_SOCKETS_MAX]
    return f"port{'s' * (len(numbers) > 1)} {', '.join(map(str, numbers))}"


def _is_same(normal: str, configured: str) -> bool:
    try:
        return normal == str(ip_address(configured))
    except ValueError:
        return False
