"""Finds the failover IPs at which nothing answers although all monitors and checks pass, from the readiness reports.

A server counts only if something ties it to the address: the configuration, a socket that is bound to that very address, or
clients that have used its port there. Any other server may have nothing to do with the address, and causes no lapse.

A report may be minutes old. These lapses are therefore shown as the present state, but are not recorded in the history.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import TYPE_CHECKING

from standfast.base.primitive_settings import agent_of, listed_words, meta_attributes_of
from standfast.diagnosis.readiness_report import (
    ADMINISTRATION_PORTS,
    READINESS_IGNORE_SETTING,
    REPORTED_LISTENERS_MAX,
    Delivery,
    Listener,
    ReadinessReport,
    ResourceResult,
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
_SERVICE_PORTS = frozenset((53, 80, 389, 443, 445, 1883, 2049, 3128, 3306, 5432, 5672, 6379, 6443, 8080, 8443))
"""The ports of common servers. A health check on any other port may be probing a status page that no client uses."""
_HOST_PORTS = ADMINISTRATION_PORTS | {25, 68, 111, 123, 161, 323, 546, 5353, 5355}
"""The ports of programs that run on every host. Unless it is tied to a failover IP, such a program is not its server."""
_AGENTS_WITHOUT_SOCKETS = ("Filesystem", "LVM", "LVM-activate", "drbd")


def unreachable_services(root: Element, services: Collection[Service]) -> Iterator[LapseJson]:
    """Yield a lapse for each of `services` that counts as served, but that clients cannot reach.

    A service that has never had a socket causes no lapse. It may serve in a way that no report shows, as a container does.
    """
    reports = readiness_reports(root) if services else {}
    undelivered = _undelivered(reports, Delivery.NO_NEIGHBOUR)
    results = ((name, each, report) for report in reports.values() for name, each in report.results.items())
    suspect = {name for name, each, report in results if each.client_ports or each.closed_ports or report.socket_faults}
    suspect.update(name for name, _ in undelivered)
    needy = [each for each in services if each.parts or each.checks or each.resource in suspect]
    if not (reports and needy):
        return
    primitives = {each.get("id", ""): each for each in root.iterfind("configuration/resources//primitive")}
    for node in (each for each in present_nodes(root) if each.node in reports):
        for service in (each for each in needy if node.serving(each) is Serving.YES):
            if (service.resource, node.node) in undelivered and service.route is None:
                text = "the network passes its own address, but not the failover IP"
                yield lapse_as_json(service, node.node, Lapse(LapseKind.UNDELIVERED, service.resource, text))
            elif lapse := next(_HolderSockets(service, node.node, reports, primitives).lapses(services), None):
                yield lapse_as_json(service, node.node, lapse)


def fault_behind_check(root: Element, lapse: LapseJson) -> LapseJson | None:
    """Return what the holder's report shows to be wrong with the servers that the failing check of `lapse` asks."""
    reports, services, node = readiness_reports(root), configured_services(root), lapse["node"]
    if node not in reports or lapse["subject"] not in reports[node].results or lapse["resource"] not in services:
        return None
    sockets = _HolderSockets(services[lapse["resource"]], node, reports, {})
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


def _accepts_any_sockets(primitive: Element) -> bool:
    return ACCEPTED_SOCKETS in listed_words(meta_attributes_of(primitive), READINESS_IGNORE_SETTING)


class _HolderSockets:
    """Judges the sockets on `node` as the clients of `service` meet them."""

    def __init__(
        self, service: Service, node: str, reports: Mapping[str, ReadinessReport], primitives: Mapping[str, Element]
    ) -> None:
        self._own = reports[node]
        self._others = {name: report for name, report in reports.items() if name != node}
        self._reports = [self._own, *self._others.values()]
        self._service, self._primitives = service, primitives

    def lapses(self, all_services: Collection[Service]) -> Iterator[Lapse]:
        """Yield the reasons why clients do not reach the service."""
        service = self._service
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
            yield from self._hidden_parts(parts, closed, all_services)
        for name in filter(self._is_judged, (each.resource for each in service.checks)):
            yield from self._misled_check(name)
            yield from self._closed_programs(name, closed)
            yield from self.faults_of_checked_servers(name)
        if all(map(self._is_judged, (service.resource, *parts, *(each.resource for each in service.checks)))):
            present = (*self._own.listeners, *self._own.systemd_listeners)
            servers = [each for each in present if _is_used(each, address) or _is_bound_to(each, service)]
            yield from self._faulty_sockets(service.resource, "the server", servers)
            yield from () if self._own.may_pass_on else self._address_without_server(parts, servers, all_services)

    def faults_of_checked_servers(self, check: str) -> Iterator[Lapse]:
        for word, listeners in self._own.results[check].checked_listeners.items():
            yield from self._faulty_sockets(check, "the server" if word.isdecimal() else word, listeners)

    def _faulty_sockets(self, subject: str, program: str, listeners: Collection[Listener]) -> Iterator[Lapse]:
        """Yield a lapse if one of `listeners` takes the clients of the address, but gives them no service."""
        for listener, kind, detail in self._own.socket_faults:
            if listener not in listeners or not self._takes_clients(listener):
                continue
            if kind is SocketFaultKind.NO_BACKEND:
                yield Lapse(LapseKind.NO_BACKEND, subject, f"all servers behind haproxy are down, such as {detail}")
            else:
                why = "a signal has stopped it" if kind is SocketFaultKind.STOPPED else "it hangs, or is overloaded"
                yield Lapse(LapseKind.NOT_ACCEPTING, subject, f"{program} takes no clients on port {listener.port}: {why}")

    def _address_without_server(
        self, parts: Collection[str], servers: Collection[Listener], all_services: Collection[Service]
    ) -> Iterator[Lapse]:
        """Yield a lapse if no server takes clients at the address, although clients or a check expect one.

        `servers` are the holder's sockets that clients have used, or that are bound to the address.
        """
        name, results = self._service.resource, self._own.results
        address, present = results[name], (*self._own.listeners, *self._own.systemd_listeners)
        checks = (results[each.resource] for each in self._service.checks)
        checked = {each for result in checks for found in result.checked_listeners.values() for each in found}
        tied = {*servers, *checked, *(each for part in parts for each in results[part].listeners)}
        if offered := [each for each in present if (each in tied or each.port not in _HOST_PORTS) and self._takes_clients(each)]:
            yield from _closed_sockets(name, offered, address.closed_ports) if any(each in servers for each in offered) else ()
            # A server that only the holder has may have replaced the missing one, so compare only with nodes that have them all.
            own = {each[:2] for each in offered}
            for node in (node for node, report in self._others.items() if own <= {each[:2] for each in report.listeners}):
                yield from self._servers_left_behind(node, all_services)
            return
        hidden = [each for each in servers if not ip_address(each.address).is_loopback]
        hidden += [each for each in present if each in checked and each.port in _SERVICE_PORTS and not parts]
        if hidden and not any(_is_bound_to(each, service) for service in all_services for each in hidden):
            yield Lapse(LapseKind.LISTENS_ELSEWHERE, name, f"the server listens only on {_name_sockets(hidden)}")
        for node in self._others:
            yield from self._servers_left_behind(node, all_services)
        if ports := self._deserted_ports(Listener(port, "tcp", "::") for port in address.client_ports):
            yield Lapse(LapseKind.NOT_LISTENING, name, f"nothing listens on {ports} any more, and no resource starts that server")

    def _servers_left_behind(self, node: str, all_services: Collection[Service]) -> Iterator[Lapse]:
        """Yield a lapse for each port that clients have used, and at which `node` has a server, but the holder has none."""
        name, report = self._service.resource, self._others[node]
        for each in (
            each for each in report.listeners if _is_used(each, self._own.results[name]) and self._deserted_ports([each])
        ):
            text = f"nothing listens on port {each.port}, and {name} does not follow"
            owners = (owner for owner, result in report.results.items() if each in result.listeners)
            owner = next(owners, "")
            if any(part.resource == owner for service in all_services for part in service.parts):
                continue  # That server has its own failover IP.
            if owner in self._primitives:
                yield Lapse(LapseKind.STRAY, owner, f"{text} {owner}, which runs on {node}")
            elif ip_address(each.address).is_unspecified:
                yield Lapse(LapseKind.UNFOLLOWED, str(each.port), f"{text} the server that listens on {node}")
            else:
                yield Lapse(LapseKind.NOT_LISTENING, name, f"{text} the server that listens on {node}")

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

    def _hidden_parts(self, names: Sequence[str], closed: Collection[int], all_services: Iterable[Service]) -> Iterator[Lapse]:
        """Yield a lapse if all sockets of the parts are bound to other addresses, or are behind the firewall."""
        results = [self._own.results[name] for name in names]
        listeners = [each for result in results for each in result.listeners]
        offered = [*filter(self._takes_clients, listeners)]
        # A server that has several failover IPs need not use them all: one may be a gateway, or only a source address.
        sharing = (each for each in all_services if any(part.resource in names for part in each.parts))
        if offered:
            name = next(name for name in names if offered[0] in self._own.results[name].listeners)
            yield from _closed_sockets(name, offered, closed)
        elif not any(_is_bound_to(each, service) for service in sharing for each in listeners):
            yield Lapse(
                LapseKind.LISTENS_ELSEWHERE, names[-1], f"{names[-1]} listens only on {_name_sockets(results[-1].listeners)}"
            )

    def _closed_programs(self, check: str, closed: Collection[int]) -> Iterator[Lapse]:
        """Yield a lapse if the firewall closes all ports of the programs that the check names.

        A check often asks a port that is not meant for clients, so of the ports that it names, only those of the web count.
        """
        programs = self._own.results[check].checked_listeners
        is_for_clients = any(not word.isdecimal() or word in _WEB_PORTS for word in programs)
        if is_for_clients and (offered := [each for found in programs.values() for each in found if self._takes_clients(each)]):
            yield from _closed_sockets(check, offered, closed)

    def _takes_clients(self, listener: Listener) -> bool:
        """Return True if the socket is bound to all addresses, or to this failover IP."""
        return _bound_address(listener).is_unspecified or _is_bound_to(listener, self._service)


def _closed_sockets(subject: str, offered: Sequence[Listener], closed: Collection[int]) -> Iterator[Lapse]:
    if all(each.protocol == "tcp" and each.port in closed for each in offered):
        yield Lapse(LapseKind.PORT_CLOSED, subject, f"the firewall closes {_name_ports(each.port for each in offered)}")


def _name_sockets(listeners: Iterable[Listener]) -> str:
    return ", ".join([*dict.fromkeys(f"{each.address} port {each.port}" for each in listeners)][:NAMED_SOCKETS_MAX])


def _name_ports(ports: Iterable[int]) -> str:
    numbers = sorted(set(ports))[:NAMED_SOCKETS_MAX]
    return f"port{'s' * (len(numbers) > 1)} {', '.join(map(str, numbers))}"


def _is_used(listener: Listener, address: ResourceResult) -> bool:
    return listener.protocol == "tcp" and listener.port in address.client_ports


def _bound_address(listener: Listener) -> IPv4Address | IPv6Address:
    bound = ip_address(listener.address)
    return getattr(bound, "ipv4_mapped", None) or bound


def _is_bound_to(listener: Listener, service: Service) -> bool:
    try:
        return _bound_address(listener) == ip_address(service.address.partition("/")[0])
    except ValueError:
        return False
