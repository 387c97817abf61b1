"""Tracks and changes the kernel's links, addresses and routes through netlink. It makes no decisions.

One socket receives the notifications of the groups LINK, IFADDR and ROUTE. A second socket sends requests. Requests do not
block, because rtnetlink processes them inside sendmsg.

The notification socket is drained before each NetworkChanged event, so the event always includes the last change that was
performed. If its buffer overflows (ENOBUFS), notifications are lost and the whole state is read again.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import os
import socket
import struct
import time
from collections.abc import Callable, Container, Iterator
from dataclasses import replace

from standfast.agents.ip.ip_effects import (
    NEIGHBOURS_SHARED_WITH_PEERS_MAX,
    AnnounceAddress,
    ArpOrNdpFrameReceived,
    ClientOverheard,
    DeletedAddress,
    DropAddress,
    EnablePromoteSecondaries,
    HandoverSignalHeard,
    Interface,
    InterfaceAddress,
    KernelEffect,
    KernelRequestRefused,
    ListenForClients,
    Neighbour,
    NeighbourTableReceived,
    NetworkChanged,
    NetworkState,
    PutAddress,
    ReachabilitySurveyDone,
    ReadNeighbourTable,
    ReadNetworkState,
    ResetTcpConnections,
    RestoreRoute,
    Route,
    RouteWithSourceAddress,
    SendAddressProbe,
    SendHandoverSignal,
    SetAddressLabel,
    SetArpAndNdpListening,
    ShareWitnesses,
    SurveyReachability,
    WitnessesShared,
)
from standfast.agents.ip.isolation_check import WITNESS_AGE_S_MAX
from standfast.base.byte_reader import Malformed
from standfast.base.quoting import quoted
from standfast.base.report import Report, notice, warning
from standfast.runtime.keeper import netlink_messages as rtnl
from standfast.runtime.keeper.arp_ndp import ArpNdpSockets, sysctl_name, sysctl_path
from standfast.runtime.keeper.client_requests import ClientRequestListener
from standfast.runtime.keeper.handover_frames import HandoverSocket
from standfast.runtime.keeper.neighbour_survey import NeighbourSurvey, own_addresses, read_gateway_ips, source_address_for
from standfast.runtime.keeper.new_neighbours import NewNeighbourWatcher
from standfast.runtime.keeper.witness_frames import WitnessListSocket

# The netlink groups to subscribe to: RTMGRP_LINK, IPV4_IFADDR, IPV4_ROUTE, IPV6_IFADDR and IPV6_ROUTE.
_MULTICAST_GROUPS = 0x1 | 0x10 | 0x40 | 0x100 | 0x400
_SO_RCVBUFFORCE, _SOL_NETLINK, _NETLINK_GET_STRICT_CHK = 33, 270, 12
RECEIVE_BUFFER_BYTES = 4 << 20
DATAGRAM_BYTES_MAX = 1 << 16
DATAGRAMS_PER_WAKEUP_MAX = 4096  # The most datagrams to read in one go before other work gets a turn.
KERNEL_REPLY_TIMEOUT_S = 2
DUMP_ATTEMPTS_MAX = 2  # How often to try a netlink dump. Two suffice, because missed changes also arrive as notifications.
ROUTE_REFRESH_DELAY_S = 0.1
# How long to wait before reading the kernel's neighbour table, so that an IP takeover finishes first.
NEIGHBOUR_DUMP_DELAY_S = 0.02
ROUTES_WITH_SOURCE_IP_MAX = 1024  # The most routes to track that have a preferred source address (`src` in `ip route`).
NETWORK_EVENT_INTERVAL_S_MIN = (
    0.005  # The minimum gap between unrequested NetworkChanged events, so that a flood of changes leaves time for other work.
)

NetworkEvent = (
    NetworkChanged
    | ArpOrNdpFrameReceived
    | ReachabilitySurveyDone
    | KernelRequestRefused
    | NeighbourTableReceived
    | WitnessesShared
    | ClientOverheard
    | HandoverSignalHeard
)

SourcedRoutes = tuple[tuple[rtnl.RouteKey, RouteWithSourceAddress], ...]

AddressKey = tuple[int, str, int]
"""The interface index, IP and prefix length that identify an address in the kernel."""

_ALREADY_GONE_ERRNOS = (errno.EADDRNOTAVAIL, errno.ENODEV, errno.ENOENT)


class KernelNetworkCache:
    """A cache of the kernel's links, addresses and routes, updated from netlink messages."""

    def __init__(self) -> None:
        self.links: dict[int, Interface] = {}
        self.addresses: dict[AddressKey, rtnl.Address] = {}
        self.own_deletions: set[AddressKey] = set()
        """The addresses that this process has deleted. Each stays here until the kernel's notification has been read."""
        self.foreign_deletions: set[AddressKey] = set()
        """The addresses that the kernel or another program has deleted. Each stays here until it has been reported."""
        self.routes: dict[rtnl.ConnectedRoute, None] = {}
        self.sourced: dict[rtnl.RouteKey, RouteWithSourceAddress] = {}
        # Routes that the kernel deleted because their source address was removed.
        # Each route stays in this list until the loss has been reported.
        self.lost: list[RouteWithSourceAddress] = []
        self.has_stale_routes = False  # True after a link went up or down, since the kernel may then drop routes silently.

    def apply(self, message_type: int, message: bytes) -> bool:
        """Update the cache from one netlink message. Return True if the network state changed in a way that must be reported.

        A mere renewal of an address's lifetime need not be reported. The deletion of an address must be, even if the address
        has been added again since.
        """
        if message_type in (rtnl.NEWLINK, rtnl.DELLINK):
            return self._apply_link_message(message_type, message)
        if message_type in (rtnl.NEWADDR, rtnl.DELADDR):
            return self._apply_address_message(message_type, message)
        if message_type in (rtnl.NEWROUTE, rtnl.DELROUTE):
            return self._apply_connected_route_message(message_type, message) | self._apply_source_ip_route_message(
                message_type, message
            )
        return False

    def state(self, leased_ips: Container[str] = ()) -> NetworkState:
        """Return the cached links, addresses and routes as a NetworkState.

        `leased_ips` are the failover IPs that were configured with a limited lifetime. The result marks those addresses with
        the flag "leased".
        """
        name = {index: link.name for index, link in self.links.items()}
        addresses = tuple(
            InterfaceAddress(
                name[a.index], a.ip, a.prefix, a.label, a.valid_s, a.flags | {"leased"} if a.ip in leased_ips else a.flags
            )
            for a in self.addresses.values()
            if a.index in name
        )
        routes = tuple(Route(r.network, name[r.index], r.metric) for r in self.routes if r.index in name)
        return NetworkState(tuple(self.links.values()), addresses, routes)

    def take_change_event(self, leased_ips: Container[str]) -> NetworkChanged:
        """Return the cached state as an event, with the routes and addresses that were deleted since the previous call."""
        deleted = frozenset(
            DeletedAddress(self.links[index].name, ip, prefix)
            for index, ip, prefix in self.foreign_deletions
            if index in self.links
        )
        event = NetworkChanged(self.state(leased_ips), tuple(self.lost), deleted)
        self.lost.clear()
        self.foreign_deletions.clear()
        return event

    def drop_routes_whose_source_ip_is_gone(self) -> None:
        """Remove the cached routes whose source address is gone, and queue them to be reported as lost.

        The kernel deletes such routes without a notification.
        """
        here = {address.ip for address in self.addresses.values()}
        gone = [key for key, route in self.sourced.items() if route.source not in here]
        self.lost += map(self.sourced.pop, gone)

    def replace_main_table_routes(self, dumped: KernelNetworkCache) -> None:
        """Replace the cached routes of the main table with those from a dump."""
        self.drop_routes_whose_source_ip_is_gone()
        before, self.routes = self.sourced, dumped.routes
        self.sourced = {key: route for key, route in before.items() if key[0] != rtnl.TABLE_MAIN}
        for key, route in dumped.sourced.items():
            self._store_route_with_source_ip(key, route, before.get(key))

    def _apply_source_ip_route_message(self, message_type: int, message: bytes) -> bool:
        found = rtnl.parse_route_with_source_ip(message)
        if found is None:
            return False
        key, route = found
        before = self.sourced.pop(key, None)
        if message_type == rtnl.NEWROUTE and route.source:
            self._store_route_with_source_ip(key, route, before)
        return any(each is not None and each.is_hosts_own for each in (before, self.sourced.get(key)))

    def _store_route_with_source_ip(
        self, key: rtnl.RouteKey, route: RouteWithSourceAddress, previous_route: RouteWithSourceAddress | None
    ) -> None:
        """Cache a route that has a preferred source address, unless the cache is full.

        `previous_route` is the cache entry that `route` replaces. If the source address is unchanged, the new entry keeps the
        old entry's `is_hosts_own` flag. That flag marks a route as part of the host's own network configuration.
        """
        if previous_route is not None and previous_route.source == route.source:
            route = replace(route, is_hosts_own=previous_route.is_hosts_own)
        if len(self.sourced) < ROUTES_WITH_SOURCE_IP_MAX:
            self.sourced[key] = route

    def _apply_link_message(self, message_type: int, message: bytes) -> bool:
        link = rtnl.parse_link_message(message)
        if link is None:
            return False
        before = self.links.get(link.index)
        if message_type == rtnl.DELLINK:
            self.links.pop(link.index, None)
            self.addresses = {key: a for key, a in self.addresses.items() if a.index != link.index}
            self.routes = {r: None for r in self.routes if r.index != link.index}
            return before is not None
        self.links[link.index] = link
        if before is not None and before.is_up != link.is_up:
            self.has_stale_routes = True
        return before != link

    def _apply_address_message(self, message_type: int, message: bytes) -> bool:
        told = rtnl.parse_address_message(message)
        if told is None:
            return False
        key = (told.index, told.ip, told.prefix)
        if message_type == rtnl.DELADDR:
            self.addresses.pop(key, None)
            if key in self.own_deletions:
                self.own_deletions.remove(key)
            else:
                self.foreign_deletions.add(key)
            if any(route.source == told.ip for route in self.sourced.values()):
                self.drop_routes_whose_source_ip_is_gone()
            return True
        before = self.addresses.get(key)
        self.addresses[key] = told
        return before is None or (before.label, before.flags) != (told.label, told.flags)

    def _apply_connected_route_message(self, message_type: int, message: bytes) -> bool:
        route = rtnl.parse_connected_route(message)
        if route is None:
            return False
        was_there = route in self.routes
        if message_type == rtnl.DELROUTE:
            self.routes.pop(route, None)
            return was_there
        self.routes[route] = None
        return not was_there


class KernelNetworkIo:
    """Performs the address keeper's changes to the kernel's addresses and routes, and reports network changes as events.

    `on_event` is always called from the event loop, never from inside `perform`.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        on_event: Callable[[NetworkEvent], None],
        on_report: Callable[[Report], None] = lambda _: None,
    ) -> None:
        self._loop, self._on_event, self._on_report = loop, on_event, on_report
        self._picture = KernelNetworkCache()
        self._sequence = 0
        self._groups: socket.socket | None = None
        self._requests: socket.socket | None = None
        self._answer_planned = False
        self._routes_planned = False
        self._last_event_s = 0.0
        self._surveys: dict[str, NeighbourSurvey] = {}
        self._neighbours = ArpNdpSockets(loop, self._interface_by_name, self._own_macs, on_event, on_report)
        self._witnesses = WitnessListSocket(loop, on_event)
        self._handover_signals = HandoverSocket(loop, on_event)
        self._client_requests = ClientRequestListener(loop, on_event, on_report)
        self._new_neighbours = NewNeighbourWatcher(loop)
        self._recent_neighbour_ips: frozenset[str] = frozenset()
        """The IP addresses that were recently active, according to the last reading of the kernel's neighbour (ARP) table.

        A node probes such addresses to test whether it can still reach the network.
        """
        self._leased_ips: set[str] = set()
        """The failover IPs that this process has configured with a limited lifetime (a lease).

        They must be remembered, because with a large totem.token their lifetime looks like that of any other address.
        """

    @property
    def routes_with_source_ip(self) -> SourcedRoutes:
        """Return the cached routes that have a preferred source address, to be saved across a restart of this process."""
        return tuple(self._picture.sourced.items())

    def open(self, sourced_routes: SourcedRoutes = ()) -> None:
        """Open the sockets, read the network state, and schedule the first NetworkChanged event.

        Raise OSError if netlink is not permitted.
        """
        self._picture.sourced = dict(sourced_routes)
        self._groups = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
        _enlarge_receive_buffer(self._groups)
        self._groups.bind((0, _MULTICAST_GROUPS))
        self._requests = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        self._requests.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", KERNEL_REPLY_TIMEOUT_S, 0))
        self._requests.setsockopt(_SOL_NETLINK, _NETLINK_GET_STRICT_CHK, 1)
        self._requests.bind((0, 0))
        self._loop.add_reader(self._groups.fileno(), self._on_readable)
        preload_sock_diag()
        # Opening these packet sockets fails without CAP_NET_RAW.
        # Ignore that here, because the first probe of an address reports the missing capability.
        with contextlib.suppress(OSError):
            self._witnesses.open()
            self._handover_signals.open()
        self._reload_state()
        self._schedule_network_change_event()

    def close(self) -> None:
        """Close all sockets. The failover IPs stay configured in the kernel."""
        self._neighbours.close()
        self._witnesses.close()
        self._handover_signals.close()
        self._client_requests.close()
        self._new_neighbours.close()
        for survey in self._surveys.values():
            survey.close()
        self._surveys.clear()
        if self._groups is not None:
            self._loop.remove_reader(self._groups.fileno())
            self._groups.close()
        if self._requests is not None:
            self._requests.close()
        self._groups = self._requests = None

    def perform(self, effect: KernelEffect) -> None:
        """Carry out one requested network operation immediately. If the kernel refuses, a KernelRequestRefused event follows."""
        match effect:
            case PutAddress():
                self._add_or_renew_address(effect)
            case DropAddress():
                self._delete_address(effect)
            case RestoreRoute(route):
                self._restore_route(route)
            case ResetTcpConnections():
                # Ignore a failure to reset the TCP connections: their clients then wait for their own timeouts.
                with contextlib.suppress(OSError, Malformed):
                    reset_tcp_connections(effect.ip)
            case ReadNetworkState():
                # Reloading the network state discards the queued kernel notifications, so apply them first.
                # Only a notification shows that one route has replaced another.
                self._drain_notifications()
                self._reload_state()
                self._schedule_network_change_event()
            case EnablePromoteSecondaries():
                self._enable_promote_secondaries(effect.interface)
            case SetAddressLabel():
                self._set_ipv6_address_label(effect)
            case ReadNeighbourTable(interface):
                self._loop.call_later(NEIGHBOUR_DUMP_DELAY_S, self._emit_neighbour_table, interface)
            case _:
                self._perform_raw_socket_effect(effect)

    def _perform_raw_socket_effect(self, effect: KernelEffect) -> None:
        match effect:
            case SendHandoverSignal():
                self._send_handover_signal(effect)
            case ShareWitnesses():
                self._perform_or_report_refusal(effect, lambda: self._broadcast_known_neighbours(effect))
            case ListenForClients():
                self._listen_for_clients(effect)
            case SetArpAndNdpListening():
                self._perform_or_report_refusal(effect, lambda: self._neighbours.watch(effect.interface, effect.ip, on=effect.on))
            case SendAddressProbe():
                self._perform_or_report_refusal(effect, lambda: self._send_address_probe(effect))
            case SurveyReachability():
                self._perform_or_report_refusal(effect, lambda: self._start_neighbour_survey(effect))
            case AnnounceAddress():
                self._perform_or_report_refusal(
                    effect, lambda: self._neighbours.announce(effect.interface, effect.ip, effect.mac)
                )

    # ---- changing ---------------------------------------------------------------------------------------------------

    def _add_or_renew_address(self, effect: PutAddress) -> None:
        link = self._interface_by_name(effect.interface)
        if link is None:
            self._emit_kernel_refusal_event(effect, f"interface {effect.interface} is gone")
            return
        request = rtnl.build_add_address_request(effect, link.index, self._next_sequence_number())
        # This process may have been paused for so long that adding the address is no longer safe.
        # So the deadline is checked as late as possible, right before the system call.
        if time.monotonic_ns() // 1000 >= effect.before_us:
            self._emit_kernel_refusal_event(
                effect, f"too late to put {effect.ip}: this node was paused just before the system call"
            )
            return
        self._send_address_request(effect, request)
        if effect.valid_s is None:
            self._leased_ips.discard(effect.ip)
        else:
            self._leased_ips.add(effect.ip)

    def _delete_address(self, effect: DropAddress) -> None:
        link = self._interface_by_name(effect.interface)
        if link is not None:  # If the interface was deleted, so were its addresses.
            request = rtnl.build_delete_address_request(effect, link.index, self._next_sequence_number())
            if self._send_address_request(effect, request):
                self._picture.own_deletions.add((link.index, effect.ip, effect.prefix))
        self._leased_ips.discard(effect.ip)

    def _set_ipv6_address_label(self, label: SetAddressLabel) -> None:
        code = self._send_and_read_errno(rtnl.build_address_label_request(label, self._next_sequence_number()))
        if code and label.on:
            why = f"{os.strerror(code)}; the host may use the failover IP as the source of its own connections"
            self._on_report(warning("net.label", f"cannot set the address label of {label.ip}", why, "set preferred_lft=0"))

    def _emit_neighbour_table(self, interface: str) -> None:
        link = self._interface_by_name(interface)
        if link is not None and self._requests is not None:
            known = self._dump_neighbours(link.index)
            self._recent_neighbour_ips = frozenset(seen.ip for seen in known if seen.age_s <= WITNESS_AGE_S_MAX)
            self._emit(NeighbourTableReceived(interface, known))

    def _send_handover_signal(self, effect: SendHandoverSignal) -> None:
        # The handover signal tells other nodes that this host has released the failover IP, so the IP must be gone.
        # Update the cached addresses first: the kernel's notification of a completed deletion is already queued.
        if self._drain_notifications():
            self._schedule_network_change_event()
        link = self._interface_by_name(effect.interface)
        if link is not None and all(address.ip != effect.ip for address in self._picture.addresses.values()):
            # Ignore a failure to broadcast the release of the failover IP, because that signal only speeds up the handover.
            # Without the signal, the managers still move the failover IP in the usual way.
            with contextlib.suppress(OSError):
                self._handover_signals.send(link.mac, effect)

    def _broadcast_known_neighbours(self, effect: ShareWitnesses) -> None:
        """Broadcast a list of hosts on this network, which other nodes can probe to test their own connectivity.

        The list holds up to NEIGHBOURS_SHARED_WITH_PEERS_MAX hosts. While it has room, each new neighbour triggers another
        reading of the kernel's neighbour table.
        """
        link = self._interface_by_name(effect.interface)
        if link is None:
            return
        if len(effect.witnesses) < NEIGHBOURS_SHARED_WITH_PEERS_MAX:
            read_again = functools.partial(self.perform, ReadNeighbourTable(effect.interface))
            self._new_neighbours.wait(link.index, self._recent_neighbour_ips, read_again)
        self._witnesses.send(link.mac, effect)

    def _listen_for_clients(self, effect: ListenForClients) -> None:
        if (link := self._interface_by_name(effect.interface)) is not None:
            self._client_requests.listen(link, effect.ips)

    def _restore_route(self, route: RouteWithSourceAddress) -> None:
        request = rtnl.build_add_route_request(route, self._next_sequence_number())
        code = self._send_and_read_errno(request)
        what = f"the route to {route.network} was deleted with a failover IP"
        if not code:
            if route.source and (found := rtnl.parse_route_with_source_ip(request)) is not None:
                # The kernel's notification will not say that the restored route belongs to the host's own configuration.
                # So cache the route now, with its `is_hosts_own` flag.
                self._picture.sourced[found[0]] = route
            self._on_report(notice("net.route", f"{what}, and was restored"))
            return
        if code == errno.EEXIST:
            return

        # The kernel refuses a route whose source address is missing. Report such a route as lost again, so that the
        # address keeper can restore it with another source.
        self._drain_notifications()
        self._schedule_network_change_event()
        if route.source and all(address.ip != route.source for address in self._picture.addresses.values()):
            self._picture.lost.append(route)
        else:
            self._on_report(warning("net.route", f"{what}, and cannot be restored", os.strerror(code), "ip route shows the rest"))

    def _send_address_request(self, effect: PutAddress | DropAddress, request: bytes) -> bool:
        """Send the request for `effect`, and return True if the kernel has carried it out. Report a refusal as an event."""
        code = self._send_and_read_errno(request)
        if code and not (isinstance(effect, DropAddress) and code in _ALREADY_GONE_ERRNOS):
            verb = "put" if isinstance(effect, PutAddress) else "delete"
            what = f"cannot {verb} {effect.ip}/{effect.prefix} on {effect.interface}: {os.strerror(code)}"
            self._emit_kernel_refusal_event(effect, what, is_permission=code in (errno.EPERM, errno.EACCES))
        return code == 0

    def _send_and_read_errno(self, request: bytes) -> int:
        """Send a request and return its errno, 0 on success. The kernel queues the acknowledgement before `send` returns."""
        assert self._requests is not None
        try:
            self._requests.send(request)
            for _ in range(16):  # Read up to 16 replies, because replies to earlier requests that timed out may still be queued.
                for kind, _flags, message in rtnl.split_messages(self._requests.recv(DATAGRAM_BYTES_MAX)):
                    if kind == rtnl.ERROR and rtnl.sequence_number_of(message) == rtnl.sequence_number_of(request):
                        return rtnl.errno_of_reply(message)
        except OSError as fault:
            return fault.errno or errno.EIO
        return errno.EIO

    def _enable_promote_secondaries(self, interface: str) -> None:
        path = sysctl_path("ipv4", interface, "promote_secondaries")
        setting = sysctl_name("ipv4", interface, "promote_secondaries")
        try:
            if path.read_text().strip() == "0":
                path.write_text("1\n")
                why = "otherwise removing a failover IP removes other addresses too"
                self._on_report(notice("net.promote", f"{setting} set to 1", why))
        except OSError as fault:
            why = f"{fault.strerror}; when the failover IP goes, other addresses of its subnet may go with it"
            self._on_report(warning("net.promote", f"cannot set {setting}", why, f"sysctl -w {quoted(setting)}=1"))

    def _start_neighbour_survey(self, survey: SurveyReachability) -> None:
        link = self._interface_by_name(survey.interface)
        if link is None:
            raise OSError(errno.ENODEV, f"interface {survey.interface} is gone")
        if (before := self._surveys.pop(survey.interface, None)) is not None:
            before.close()
        own = self._picture.state(self._leased_ips).addresses
        known = functools.partial(self._dump_neighbours, link.index)
        # Also query the gateways on this link, even those that are missing from this node's neighbour table.
        # Such a gateway may still have an old MAC address cached for a failover IP, and may keep it for hours.
        if not survey.is_strict:
            on_link = (ip for ip in sorted(read_gateway_ips()) if source_address_for(own_addresses(own, link), ip) is not None)
            survey = replace(survey, ips=(*survey.ips, *on_link))
        self._surveys[survey.interface] = NeighbourSurvey(self._loop, survey, link, own, known, self._on_survey_done)

    def _send_address_probe(self, effect: SendAddressProbe) -> None:
        link = self._interface_by_name(effect.interface)
        own = own_addresses(self._picture.state(self._leased_ips).addresses, link) if effect.to and link is not None else ()
        self._neighbours.send_probe(effect.interface, effect.ip, effect.to, source_address_for(own, effect.ip))

    def _on_survey_done(self, event: ReachabilitySurveyDone) -> None:
        self._surveys.pop(event.interface, None)
        self._emit(event)

    def _dump_neighbours(self, interface_index: int) -> tuple[Neighbour, ...]:
        """Return the kernel's neighbour table for the interface. On error, log a warning and return the entries read so far."""
        assert self._requests is not None
        found: list[Neighbour] = []
        sequence = self._next_sequence_number()
        try:
            self._requests.send(rtnl.build_neighbour_dump_request(interface_index, sequence))
            for kind, _flags, message in self._read_dump_replies(sequence):
                if kind == rtnl.NEWNEIGH and (neighbour := rtnl.parse_neighbour_message(message)) is not None:
                    found.append(neighbour)
        except (OSError, Malformed) as fault:
            self._report_dump_error(fault)
        return tuple(found)

    def _perform_or_report_refusal(self, effect: KernelEffect, operation: Callable[[], None]) -> None:
        try:
            operation()
        except OSError as fault:
            self._emit_kernel_refusal_event(
                effect, str(fault.strerror or fault), is_permission=fault.errno in (errno.EPERM, errno.EACCES)
            )

    def _emit_kernel_refusal_event(self, effect: KernelEffect, reason: str, *, is_permission: bool = False) -> None:
        if is_permission:
            reason += " (it requires root, or the capabilities CAP_NET_ADMIN and CAP_NET_RAW)"
        self._loop.call_soon(self._emit, KernelRequestRefused(effect, reason, is_permission))

    # ---- tracking the kernel's state --------------------------------------------------------------------------------

    def _emit(self, event: NetworkEvent) -> None:
        if self._groups is not None:  # Emit no events after close().
            self._on_event(event)

    def _schedule_network_change_event(self) -> None:
        self._answer_planned = True
        self._loop.call_soon(self._emit_scheduled_network_change_event)

    def _emit_scheduled_network_change_event(self) -> None:
        # Skip this scheduled event if an earlier callback has already reported the network state, or after close().
        if self._answer_planned and self._groups is not None:
            self._answer_planned = False
            self._drain_notifications()
            self._emit_network_change_event()

    def _on_readable(self) -> None:
        if not self._drain_notifications():
            return
        wait_s = self._last_event_s + NETWORK_EVENT_INTERVAL_S_MIN - self._loop.time()
        if wait_s <= 0:
            self._emit_network_change_event()
        elif not self._answer_planned:
            self._answer_planned = True
            self._loop.call_later(wait_s, self._emit_scheduled_network_change_event)

    def _emit_network_change_event(self) -> None:
        self._last_event_s = self._loop.time()
        self._on_event(self._picture.take_change_event(self._leased_ips))

    def _drain_notifications(self) -> bool:
        """Apply all pending netlink notifications. Return True if anything relevant changed."""
        assert self._groups is not None
        changed, is_whole = False, False
        try:
            for _ in range(DATAGRAMS_PER_WAKEUP_MAX):
                for kind, _flags, message in rtnl.split_messages(self._groups.recv(DATAGRAM_BYTES_MAX)):
                    changed |= self._picture.apply(kind, message)
        except BlockingIOError:
            is_whole = True
        except (OSError, Malformed):  # ENOBUFS means that notifications were lost.
            pass
        if not is_whole:  # If notifications were lost or arrive too fast, read the kernel's whole network state again.
            self._reload_state()
            changed = True
        if self._picture.has_stale_routes and not self._routes_planned:
            self._routes_planned = True
            self._loop.call_later(ROUTE_REFRESH_DELAY_S, self._refresh_routes)
        return changed

    def _refresh_routes(self) -> None:
        """Read the kernel's routes again after a link went up or down.

        This runs ROUTE_REFRESH_DELAY_S after the change, so that one reading covers several link changes. The delay is
        harmless, because the routes are needed only to start the next failover IP.
        """
        self._routes_planned = False
        if self._groups is None:
            return
        self._drain_notifications()
        self._picture.has_stale_routes = False
        try:
            self._picture.replace_main_table_routes(self._dump_routes())
        except (OSError, Malformed) as fault:
            self._report_dump_error(fault)
        self._emit_network_change_event()

    def _reload_state(self) -> None:
        """Discard the queued notifications and dump the whole state. Changes during the dump arrive as new notifications."""
        assert self._groups is not None
        for _ in range(DATAGRAMS_PER_WAKEUP_MAX):
            try:
                self._groups.recv(DATAGRAM_BYTES_MAX)
            except BlockingIOError:
                break
            except OSError:
                continue
        fresh = KernelNetworkCache()
        try:
            fresh.links = self._dump_kernel_table(rtnl.GETLINK).links
            fresh.addresses = self._dump_kernel_table(rtnl.GETADDR).addresses
            routes = self._dump_routes()
        except (OSError, Malformed) as fault:
            # Report the failed dump and keep the cached state. The next request for the network state tries again.
            self._report_dump_error(fault)
            return
        fresh.sourced, fresh.lost = self._picture.sourced, self._picture.lost
        fresh.foreign_deletions = self._picture.foreign_deletions
        fresh.replace_main_table_routes(routes)
        self._picture = fresh

    def _report_dump_error(self, fault: Exception) -> None:
        self._on_report(warning("net.dump", "the network state could not be read from the kernel", str(fault)))

    def _dump_routes(self) -> KernelNetworkCache:
        dumped = self._dump_kernel_table(rtnl.GETROUTE, rtnl.INET)
        dumped.routes |= self._dump_kernel_table(rtnl.GETROUTE, rtnl.INET6).routes
        return dumped

    def _dump_kernel_table(self, message_type: int, family: int = 0) -> KernelNetworkCache:
        """Dump all links, addresses or routes.

        An interrupted dump is retried. The last try is accepted anyway, because missed changes arrive as notifications.
        """
        assert self._requests is not None
        part = KernelNetworkCache()
        for _ in range(DUMP_ATTEMPTS_MAX):
            sequence, part = self._next_sequence_number(), KernelNetworkCache()
            self._requests.send(rtnl.build_dump_request(message_type, family, sequence))
            is_interrupted = False
            for answer_kind, flags, message in self._read_dump_replies(sequence):
                is_interrupted |= bool(flags & rtnl.DUMP_INTERRUPTED_FLAG)
                part.apply(answer_kind, message)
            if not is_interrupted:
                break
        return part

    def _read_dump_replies(self, sequence: int) -> Iterator[tuple[int, int, bytes]]:
        """Yield the messages of one dump as (kind, flags, message). Raises OSError or Malformed."""
        assert self._requests is not None
        while True:  # The loop ends when the kernel sends NLMSG_DONE, or when the socket times out.
            for kind, flags, message in rtnl.split_messages(self._requests.recv(DATAGRAM_BYTES_MAX)):
                if rtnl.sequence_number_of(message) != sequence:
                    continue
                if kind == rtnl.ERROR:
                    raise OSError(rtnl.errno_of_reply(message), os.strerror(rtnl.errno_of_reply(message)))
                yield kind, flags, message
                if kind == rtnl.DONE:
                    return

    def _next_sequence_number(self) -> int:
        self._sequence = (self._sequence + 1) & 0xFFFF_FFFF
        return self._sequence

    def _interface_by_name(self, name: str) -> Interface | None:
        return next((link for link in self._picture.links.values() if link.name == name), None)

    def _own_macs(self) -> frozenset[bytes]:
        return frozenset(link.mac for link in self._picture.links.values() if link.mac)


def _enlarge_receive_buffer(sock: socket.socket) -> None:
    """Enlarge the socket's receive buffer. Root may exceed the system limit, and other users are capped at it."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, RECEIVE_BUFFER_BYTES)
    except OSError:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)


# ---- sock_diag -------------------------------------------------------------------------------------------------------


_NETLINK_SOCK_DIAG = 4  # The netlink protocol for socket diagnostics (NETLINK_SOCK_DIAG).
_BY_FAMILY, _DESTROY = 20, 21  # The sock_diag message types SOCK_DIAG_BY_FAMILY and SOCK_DESTROY.
_REQUEST, _DUMP = 0x1, 0x300
_BYTECODE, _SOURCE_IS = 1, 7  # Constants for sock_diag filters: INET_DIAG_REQ_BYTECODE and INET_DIAG_BC_S_COND.
_OPEN_TCP_STATES_MASK = sum(1 << state for state in (1, 2, 3, 4, 5, 8, 9, 11))
"""The TCP states in which a client may be waiting: all except CLOSE, LISTEN and TIME_WAIT."""

_HEADER, _REQUEST_V2, _HOST = struct.Struct("=IHHII"), struct.Struct("=BBBxI48s"), struct.Struct("=BBHBBxxi")
_SOCKET_ID_SLICE = slice(16 + 4, 16 + 4 + 48)
"""The position of the socket's identity (struct inet_diag_sockid) in a sock_diag reply."""
TCP_RESET_TIMEOUT_S = 1.0
TCP_RESETS_PER_BATCH = 128
TCP_RESETS_PER_RELEASED_IP_MAX = 10_000
"""The most TCP connections to reset when a failover IP leaves this host. Any further clients must time out.

This many resets take 0.07 s of CPU time. The limit keeps the resets from delaying the renewal of other failover IPs for too long.
"""


def preload_sock_diag() -> None:
    """Make the kernel load its sock_diag modules, which are needed to reset TCP connections when a failover IP stops.

    Loading is slow on a busy host, so doing it on demand would delay that stop.
    """
    with contextlib.suppress(OSError, Malformed), socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as line:
        line.settimeout(TCP_RESET_TIMEOUT_S)
        # Make a dummy query, for an address that no host has because it is reserved for documentation (RFC 5737).
        _tcp_connection_ids(line, socket.AF_INET, "192.0.2.1")


def reset_tcp_connections(ip: str) -> int:
    """Reset the TCP connections of the failover IP `ip`, which is leaving this host. Return how many were reset.

    Without the reset, a client that waits for a reply would hang until its own timeout, or forever. Such a client sends
    nothing, so the IP's next holder cannot reset its connection. This function works like `ss --kill` (sock_diag(7)).

    Raise OSError if the kernel lacks CONFIG_INET_DIAG_DESTROY or denies the request, and Malformed for an invalid reply.
    """
    ended = 0
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as line:
        line.settimeout(TCP_RESET_TIMEOUT_S)
        # If a server listens on ::, its connections from IPv4 clients are listed under IPv6.
        for family in (socket.AF_INET6,) if ":" in ip else (socket.AF_INET, socket.AF_INET6):
            found = _tcp_connection_ids(line, family, ip)[: TCP_RESETS_PER_RELEASED_IP_MAX - ended]
            for at in range(0, len(found), TCP_RESETS_PER_BATCH):
                line.send(
                    b"".join(
                        _sock_diag_message(_DESTROY, _REQUEST, family, identity)
                        for identity in found[at : at + TCP_RESETS_PER_BATCH]
                    )
                )
            ended += len(found)
    return ended


def _tcp_connection_ids(sock: socket.socket, family: int, ip: str) -> list[bytes]:
    version = socket.AF_INET6 if ":" in ip else socket.AF_INET
    address = socket.inet_pton(version, ip)
    length = _HOST.size + len(address)
    condition = _HOST.pack(_SOURCE_IS, length, length + 4, version, len(address) * 8, -1) + address
    attribute = struct.pack("=HH", 4 + len(condition), _BYTECODE) + condition
    sock.send(_sock_diag_message(_BY_FAMILY, _REQUEST | _DUMP, family, bytes(48), attribute))
    found: list[bytes] = []
    while True:
        for kind, _flags, message in rtnl.split_messages(sock.recv(DATAGRAM_BYTES_MAX)):
            if kind == rtnl.DONE:
                return found
            if kind == rtnl.ERROR:
                code = rtnl.errno_of_reply(message)
                raise OSError(code, os.strerror(code))
            found.append(message[_SOCKET_ID_SLICE])


def _sock_diag_message(message_type: int, flags: int, family: int, identity: bytes, extra_attributes: bytes = b"") -> bytes:
    body = _REQUEST_V2.pack(family, socket.IPPROTO_TCP, 0, _OPEN_TCP_STATES_MASK, identity) + extra_attributes
    return _HEADER.pack(_HEADER.size + len(body), message_type, flags, 1, 0) + body
