"""Overhears clients that ask for a failover IP by ARP or neighbour discovery. Every node receives these requests.

agents/ip/isolation_check.py explains why a standby needs to know such clients.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from dataclasses import field

from standfast.agents.ip.ip_effects import ClientOverheard, Interface
from standfast.base.dataclass import dataclass
from standfast.base.input_limits import FAILOVER_IPS_MAX
from standfast.base.report import Report, warning
from standfast.runtime.keeper import arp_ndp, packet_sockets, socket_filters
from standfast.runtime.keeper.arp_ndp import ETH_ARP, ETH_IPV6

REQUESTS_BETWEEN_PAUSES = 32
PAUSE_S = 3.0
"""A socket is not read for this long after REQUESTS_BETWEEN_PAUSES requests. A sample of the clients is enough."""


@dataclass(slots=True)
class _RequestSocket:
    """The packet socket for one interface and one Ethernet type. `ips` are the addresses that its filter accepts."""

    sock: socket.socket
    interface_index: int
    ips: list[str] = field(default_factory=list)
    requests_left: int = REQUESTS_BETWEEN_PAUSES


class ClientRequestListener:
    """Reports the hosts that ask for a failover IP. A filter in the kernel drops all other frames."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, on_client: Callable[[ClientOverheard], None], on_report: Callable[[Report], None]
    ) -> None:
        self._loop = loop
        self._on_client = on_client
        self._on_report = on_report
        self._failing_interfaces: set[str] = set()
        self._sockets: dict[tuple[str, int], _RequestSocket] = {}

    def listen(self, link: Interface, ips: tuple[str, ...]) -> None:
        """From now on, also report requests on `link` for `ips`."""
        try:
            for ether_type in (ETH_ARP, ETH_IPV6):
                of_family = sorted(ip for ip in ips if (":" in ip) == (ether_type == ETH_IPV6))
                if of_family:
                    self._listen_for_family(link, ether_type, of_family)
        except OSError as fault:
            self._log_failure_once(link.name, fault)
        else:
            self._failing_interfaces.discard(link.name)

    def close(self) -> None:
        for listening in self._sockets.values():
            self._loop.remove_reader(listening.sock.fileno())
            listening.sock.close()
        self._sockets.clear()

    def _log_failure_once(self, interface: str, fault: OSError) -> None:
        if interface in self._failing_interfaces:
            return
        self._failing_interfaces.add(interface)
        what = f"cannot listen for the clients of failover IPs on {interface}"
        why = f"{fault.strerror}; a new client may notice a failover to this node late"
        self._on_report(warning("net.clients", what, why))

    def _listen_for_family(self, link: Interface, ether_type: int, ips: list[str]) -> None:
        key = link.name, ether_type
        if key in self._sockets and self._sockets[key].interface_index != link.index:
            packet_sockets.close_socket_later(self._loop, self._sockets.pop(key).sock)
        build_filter = socket_filters.arp_request_filter if ether_type == ETH_ARP else socket_filters.nd_solicitation_filter
        if key not in self._sockets:
            sock = packet_sockets.open_packet_socket(link.name, ether_type, build_filter([]))
            self._sockets[key] = _RequestSocket(sock, link.index)
            self._resume_reading(link.name, self._sockets[key])
        listening = self._sockets[key]
        listening.ips = [*listening.ips, *ips][-FAILOVER_IPS_MAX:]
        socket_filters.attach_filter(listening.sock, build_filter(listening.ips))
        if ether_type == ETH_IPV6:
            packet_sockets.join_solicited_node_groups(listening.sock, link.index, listening.ips)

    def _resume_reading(self, interface: str, listening: _RequestSocket) -> None:
        if listening in self._sockets.values():
            listening.requests_left = REQUESTS_BETWEEN_PAUSES
            self._loop.add_reader(listening.sock.fileno(), self._on_readable, interface, listening)

    def _on_readable(self, interface: str, listening: _RequestSocket) -> None:
        frames = packet_sockets.read_frames(listening.sock, listening.requests_left)
        listening.requests_left -= len(frames)
        if not listening.requests_left:
            self._loop.remove_reader(listening.sock.fileno())
            self._loop.call_later(PAUSE_S, self._resume_reading, interface, listening)
        for frame in frames:
            if (sender := arp_ndp.parse_sender_ip(frame)) is not None:
                self._on_client(ClientOverheard(interface, sender[0]))
