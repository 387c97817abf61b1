"""Finds out which hosts on a network answer ARP or neighbour discovery, and for which hosts a switch answers instead.

agents/ip/isolation_check.py evaluates the result.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import socket
from collections.abc import Callable
from itertools import islice

from standfast.agents.ip.address_place import is_unleased_host_address
from standfast.agents.ip.ip_effects import (
    EXPECTED_ARP_REPLY_TIME_MS,
    SURVEYED_NEIGHBOURS_MAX,
    Interface,
    InterfaceAddress,
    Neighbour,
    ReachabilitySurveyDone,
    SurveyReachability,
)
from standfast.agents.ip.subnets import subnet_of
from standfast.host.network_tables import ipv4_routes
from standfast.runtime.keeper import arp_ndp, packet_sockets, socket_filters
from standfast.runtime.keeper.arp_ndp import ETH_ARP, ETH_IPV4, ETH_IPV6

ROUTE_TABLE_LINES_MAX = 256
UNFILTERED_FRAMES_MAX = 128
"""After this many frames, a survey listens only to the hosts that it asks, so that no flood crowds their replies out."""
WAIT_AFTER_FIRST_REPLY_S = 0.02  # How long to keep listening after the first reply. Other live hosts reply within this time.


def own_addresses(host_addresses: tuple[InterfaceAddress, ...], link: Interface) -> tuple[InterfaceAddress, ...]:
    """Return this host's addresses on the interface, without failover IPs, which must not be the source of an ARP request."""
    return tuple(a for a in host_addresses if a.interface == link.name and is_unleased_host_address(a))


def source_address_for(host_addresses: tuple[InterfaceAddress, ...], ip: str) -> str | None:
    """Choose the source address for an ARP or neighbour discovery request to `ip`.

    For IPv4, choose an address in the same network as `ip`. For IPv6, prefer the link-local address.
    """
    if ":" in ip:
        ours = [a.ip for a in host_addresses if ":" in a.ip]
        return min(ours, key=lambda own: not own.startswith("fe80:"), default=None)
    return next((a.ip for a in host_addresses if subnet_of(a.ip, a.prefix) == subnet_of(ip, a.prefix)), None)


def read_gateway_ips() -> frozenset[str]:
    """Return the gateways of this host's IPv4 routes."""
    return frozenset(str(route.gateway) for route in islice(ipv4_routes(), ROUTE_TABLE_LINES_MAX) if route.gateway)


class NeighbourSurvey:
    """A test of which hosts on an interface's network answer ARP or neighbour discovery.

    It lasts a second at most, and is repeated if no host has answered while this host was dropping frames.

    The callback `known` reads the kernel's neighbour table. `on_end` gets the result once, unless the survey is closed first.

    Only replies count, because other frames prove that this host can receive, but not that it can send. A host that sends
    another kind of frame is added to the test.

    A switch may answer broadcasts on behalf of hosts that are gone, so a host with a known MAC is queried by unicast.

    A strict survey (`is_strict`) must also detect such a switch. It broadcasts every second request, because OVN 24.09 and
    later answers on behalf of hosts only if the request is a broadcast.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        survey: SurveyReachability,
        link: Interface,
        own: tuple[InterfaceAddress, ...],
        known: Callable[[], tuple[Neighbour, ...]],
        on_end: Callable[[ReachabilitySurveyDone], None],
    ) -> None:
        """Open the sockets and send the first round of requests. Raises OSError (EPERM without CAP_NET_RAW)."""
        self._loop, self._survey, self._link, self._known, self._on_end = loop, survey, link, known, on_end
        self._own = own_addresses(own, link)
        self.seen: tuple[Neighbour, ...] = ()
        self._asked: dict[str, float] = {}  # When each address was first queried.
        self._answered: dict[str, None] = {}
        self._mirrored: dict[str, None] = {}
        # The hosts that have replied, recorded here because the kernel's neighbour table ignores replies to ARP probes.
        self._answerers: dict[Neighbour, None] = {}
        self._echoed: set[str] = set()
        self._unfiltered_frames_left = UNFILTERED_FRAMES_MAX
        self._is_ending = False
        self._was_silent = False
        self._sockets: dict[int, socket.socket] = {}
        self._timers: list[asyncio.TimerHandle] = []
        programs = {ETH_ARP: socket_filters.accept_all_filter()}
        if not survey.is_strict:
            programs[ETH_IPV6] = socket_filters.nd_filter()
        else:
            programs[ETH_IPV4] = socket_filters.failover_ip_traffic_filter(survey.served, 4)
            if any(":" in ip for ip in survey.served):
                programs[ETH_IPV6] = socket_filters.failover_ip_traffic_filter(survey.served, 6)
        try:
            for kind, program in programs.items():
                self._sockets[kind] = sock = packet_sockets.open_packet_socket(link.name, kind, program)
                loop.add_reader(sock.fileno(), self._on_readable, sock)
        except OSError:
            self.close()
            raise
        self._begin_window()

    def close(self) -> None:
        for timer in self._timers:
            timer.cancel()
        for sock in self._sockets.values():
            packet_sockets.close_socket_later(self._loop, sock)
        self._sockets.clear()

    def _begin_window(self) -> None:
        window_s, round_count = self._survey.window_ms / 1000, self._survey.request_round_count
        self._ask_all_neighbours(0)
        self._timers = [
            self._loop.call_later(window_s * at / round_count, self._ask_all_neighbours, at) for at in range(1, round_count)
        ]
        self._timers.append(self._loop.call_later(window_s, self._end_window))

    def _end_window(self) -> None:
        """Finish the survey, unless the missing replies may be among frames that the kernel has dropped."""
        drop_count = sum(packet_sockets.take_drop_count(sock) for sock in self._sockets.values())
        if drop_count and not self._ips_answered_by_real_hosts():
            self._begin_window()
        else:
            self._finish_survey()

    def _finish_survey(self) -> None:
        self.close()
        known, answered, mirrored = (*self.seen, *self._answerers), self._ips_answered_by_real_hosts(), tuple(self._mirrored)
        self._on_end(ReachabilitySurveyDone(self._link.name, known, answered, self._was_silent, mirrored, self._survey.is_strict))

    def _ips_answered_by_real_hosts(self) -> tuple[str, ...]:
        """Return the IP addresses for which a real host has replied, as opposed to a switch that answers ARP on its behalf.

        Such a switch turns our own request into the reply, so we recognize the reply by our padding bytes. In a strict survey
        (`is_strict`), an address for which a switch has replied counts only once it answers a ping. An ARP reply without our
        padding proves nothing then, because the switch may have answered a request from our kernel.
        """
        return tuple(ip for ip in self._answered if not self._survey.is_strict or ip in self._echoed or ip not in self._mirrored)

    @functools.cached_property
    def _gateways(self) -> frozenset[str]:
        return read_gateway_ips()

    def _ask_all_neighbours(self, round_number: int) -> None:
        """Send one ARP or neighbour discovery request to each host under test, after adding those that the kernel now knows.

        `round_number` says how many rounds of requests have been sent before.

        A strict survey (`is_strict`) skips IPv6 addresses, and addresses for which a real host, not a switch, has replied.
        """
        self.seen = self._known()
        recent = sorted(self.seen, key=lambda seen: seen.age_s)
        for ip in (*self._survey.ips, *(seen.ip for seen in recent)):
            if len(self._asked) < SURVEYED_NEIGHBOURS_MAX and not (self._survey.is_strict and ":" in ip):
                self._asked.setdefault(ip, self._loop.time())
        if self._unfiltered_frames_left <= 0:
            self._listen_only_to_asked_hosts()
        macs = {} if self._survey.is_strict and round_number % 2 == 0 else {seen.ip: seen.mac for seen in self.seen}
        done = self._ips_answered_by_real_hosts() if self._survey.is_strict else ()
        for ip in [ip for ip in self._asked if ip not in done]:
            self._ask_neighbour(ip, macs.get(ip, b""))

    def _ask_neighbour(self, ip: str, target_mac: bytes = b"") -> None:
        kind, question = (ETH_IPV6, arp_ndp.nd_solicitation) if ":" in ip else (ETH_ARP, arp_ndp.arp_request)
        self._send(kind, arp_ndp.as_unicast(question(self._link.mac, source_address_for(self._own, ip), ip), target_mac))

    def _send(self, ether_type: int, frame: bytes) -> None:
        # Ignore a send error: if the link is down, no host replies, and that is the correct test result.
        with contextlib.suppress(OSError):
            self._sockets[ether_type].send(frame)

    def _on_readable(self, sock: socket.socket) -> None:
        frames = packet_sockets.read_frames(sock, packet_sockets.FRAMES_PER_WAKEUP_MAX)
        for frame in dict.fromkeys(frames):
            if self._sockets and frame[6:12] != self._link.mac:
                self._on_frame(frame)
        if self._sockets and 0 < self._unfiltered_frames_left <= len(frames):
            self._listen_only_to_asked_hosts()
        self._unfiltered_frames_left -= len(frames)

    def _listen_only_to_asked_hosts(self) -> None:
        socket_filters.attach_filter(self._sockets[ETH_ARP], socket_filters.arp_filter(self._asked))
        if not self._survey.is_strict:
            socket_filters.attach_filter(self._sockets[ETH_IPV6], socket_filters.nd_claim_filter(self._asked))

    def _on_frame(self, frame: bytes) -> None:
        is_to_us, target = frame[:6] == self._link.mac, arp_ndp.destination_ip_of_frame(frame)
        if is_to_us and target in self._survey.served and target not in self._answered:
            self._answered[target] = None
            # Stop capturing packets for failover IPs, because the first one has shown that clients reach this host.
            for kind, version in ((ETH_IPV4, 4), (ETH_IPV6, 6)):
                if kind in self._sockets:
                    socket_filters.attach_filter(self._sockets[kind], socket_filters.failover_ip_traffic_filter((), version))
            self._schedule_early_finish()
        spoke = arp_ndp.parse_sender_ip(frame)
        if spoke is None or (self._survey.is_strict and ":" in spoke[0]):
            return
        ip, is_answer = spoke
        own = source_address_for(self._own, ip)
        if is_answer and ip in self._asked and (is_to_us or own is None):
            self._on_neighbour_reply(ip, own, frame)
        elif ip not in self._asked and len(self._asked) < SURVEYED_NEIGHBOURS_MAX and own is not None:
            self._asked[ip] = self._loop.time()
            self._ask_neighbour(ip)

    def _on_neighbour_reply(self, ip: str, own_ip: str | None, frame: bytes) -> None:
        mac, is_strict = frame[6:12], self._survey.is_strict
        if (is_strict or ip in self._survey.ips) and len(self._answerers) < 2 * SURVEYED_NEIGHBOURS_MAX:
            self._answerers[Neighbour(ip, mac, 0)] = None
        if arp_ndp.is_arp_reply_made_by_switch(frame):
            self._mirrored[ip] = None
            if is_strict:
                if own_ip is not None and ip not in self._echoed and ip not in self._gateways:
                    self._send(ETH_IPV4, arp_ndp.echo_request(self._link.mac, mac, own_ip, ip))
                return
        else:
            self._answered[ip] = None
            if arp_ndp.destination_ip_of_frame(frame) and ip not in self._gateways:
                self._echoed.add(ip)
        self._was_silent |= self._loop.time() - self._asked[ip] >= EXPECTED_ARP_REPLY_TIME_MS / 1000
        self._schedule_early_finish()

    def _schedule_early_finish(self) -> None:
        if self._survey.ends_at_first_answer:
            self._finish_survey()
            return
        is_census = self._survey.is_strict and not self._survey.served
        if not self._is_ending and not is_census and (self._ips_answered_by_real_hosts() or not self._survey.is_strict):
            self._is_ending = True
            self._timers.append(
                self._loop.call_later(
                    EXPECTED_ARP_REPLY_TIME_MS / 1000 if self._survey.is_strict else WAIT_AFTER_FIRST_REPLY_S,
                    self._finish_early_if_answered,
                )
            )
            self._ask_all_neighbours(1)  # Give hosts that have not replied yet another chance.

    def _finish_early_if_answered(self) -> None:
        self._is_ending = False
        if self._sockets and (self._ips_answered_by_real_hosts() or not self._survey.is_strict):
            self._finish_survey()
