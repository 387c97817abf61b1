"""Detects another engine that uses this node's own IP address, before the node starts and while it runs (RFC 5227).

A cloned virtual machine boots with the same address, node id and key as its original. A running engine announces its address
in reply to every ARP probe for it, and whenever another host claims it. The clone sees the announcement and refuses to start.
A host that has the address but runs no engine sends no announcement, so it keeps no node out of the cluster.

This covers IPv4 only. For IPv6 the kernel detects duplicates (RFC 4862); see config/nodelist.py.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from standfast.agents.ip.ip_effects import ArpOrNdpFrameReceived, Interface
from standfast.base.byte_reader import Malformed
from standfast.base.report import Report
from standfast.runtime.keeper import netlink_messages
from standfast.runtime.keeper.arp_ndp import ETH_ARP, arp_probe, parse_address_claim
from standfast.runtime.keeper.packet_sockets import ArpNdpSockets, open_packet_socket
from standfast.runtime.keeper.socket_filters import arp_filter, attach_filter, netlink_address_change_filter

if TYPE_CHECKING:
    import asyncio

ARP_PROBE_REPLY_TIMEOUT_S = 0.1
"""How long to wait for replies to the ARP probes. An engine replies within milliseconds, even on a busy host."""

ARP_PROBE_COUNT = 2

ARP_ANNOUNCEMENT_INTERVAL_S_MIN = 0.1
"""After announcing our address by ARP, do not answer another host's announcement of it for this long.

Without this pause, two nodes with the same address would answer each other forever.
"""

INTERFACE_CACHE_TTL_S = 1.0
"""How long the list of this host's interfaces is cached.

Reading the list for every frame of an ARP flood would delay the engine's heartbeats.
"""

ARP_FRAME_READ_BYTES = 64
DATAGRAM_BYTES_MAX = 1 << 16
_RTMGRP_IPV4_IFADDR = 0x10


def find_conflicting_engine(own_ip: str) -> str:
    """Return the MAC of another host whose engine uses the address `own_ip`, or "" if there is none or probing is impossible."""
    try:
        network = read_own_addresses_and_macs()
        place = network.places.get(own_ip)
        if ":" in own_ip or place is None or len(place.mac) != 6:
            return ""
        with open_packet_socket(place.name, ETH_ARP, arp_filter((own_ip,))) as sock:
            heard = _probe_ip_and_collect_announcer_macs(sock, place.mac, own_ip)
    except (OSError, Malformed):
        return ""
    return next((mac.hex(":") for mac in sorted(heard - network.macs)), "")


def _probe_ip_and_collect_announcer_macs(sock: socket.socket, mac: bytes, ip: str) -> set[bytes]:
    """Send ARP probes for `ip`, and return the MACs of the hosts that announce it."""
    heard = set()
    for _ in range(ARP_PROBE_COUNT):
        sock.send(arp_probe(mac, ip))
        end_s = time.monotonic() + ARP_PROBE_REPLY_TIMEOUT_S / ARP_PROBE_COUNT
        while (left_s := end_s - time.monotonic()) > 0 and select.select([sock], [], [], left_s)[0]:
            said = parse_address_claim(sock.recv(ARP_FRAME_READ_BYTES))
            if said is not None and said[2] == "announcement":
                heard.add(said[1])
    return heard


class HostAddressesAndMacs(NamedTuple):
    """This host's IP addresses with their interfaces, and the MACs of all its interfaces.

    All MACs are needed, because Linux answers ARP from every interface on a network, even one without an
    address (arp_ignore in ip-sysctl).
    """

    places: dict[str, Interface]
    macs: frozenset[bytes]


def read_own_addresses_and_macs() -> HostAddressesAndMacs:
    """Read this host's current addresses and MACs from the kernel. Raises OSError or Malformed."""
    links: dict[int, Interface] = {}
    found: dict[str, Interface] = {}
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as sock:
        sock.settimeout(1)
        for message in _netlink_dump(sock, netlink_messages.GETLINK):
            link = netlink_messages.parse_link_message(message)
            if link is not None:
                links[link.index] = link
        for message in _netlink_dump(sock, netlink_messages.GETADDR):
            address = netlink_messages.parse_address_message(message)
            if address is not None and address.index in links:
                found[address.ip] = links[address.index]
    return HostAddressesAndMacs(found, frozenset(link.mac for link in links.values()))


def _netlink_dump(sock: socket.socket, message_type: int) -> list[bytes]:
    sock.send(netlink_messages.build_dump_request(message_type, 0, message_type))
    messages: list[bytes] = []
    while True:
        for answer, _, message in netlink_messages.split_messages(sock.recv(DATAGRAM_BYTES_MAX)):
            if answer == netlink_messages.ERROR:
                number = netlink_messages.errno_of_reply(message)
                raise OSError(number, os.strerror(number))
            if answer == netlink_messages.DONE:
                return messages
            messages.append(message)


class AddressWatch:
    """Watches ARP traffic for this node's own addresses, and answers any host that claims one with an announcement."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, on_address_claimed: Callable[[str, str], None], on_report: Callable[[Report], None]
    ) -> None:
        """Prepare to watch ARP traffic for other hosts that claim one of this node's IP addresses.

        `on_address_claimed` is called with the claimed address and the MAC of the other host.
        """
        self._loop, self._claimed = loop, on_address_claimed
        self._network, self._read_s = HostAddressesAndMacs({}, frozenset()), -INTERFACE_CACHE_TTL_S
        self._announced_s: dict[str, float] = {}
        self._places: dict[str, Interface | None] = {}  # The interface on which each address is watched.
        self._changes: socket.socket | None = None
        self._neighbours = ArpNdpSockets(
            loop, self._interface_by_name, lambda: self._cached_addresses_and_macs().macs, self._on_arp_frame, on_report
        )

    def watch(self, addresses: Sequence[str]) -> None:
        """Watch each IPv4 address on its interface, and follow the address if it moves to a bridge or bond.

        Nothing is watched if this process lacks the permission to capture packets.
        """
        self._places = dict.fromkeys(ip for ip in addresses if ":" not in ip)
        with contextlib.suppress(OSError):
            self._changes = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
            # Every renewal of a failover IP causes a netlink notification, which would needlessly wake the engine.
            # Let only notifications about this node's own addresses through.
            attach_filter(self._changes, netlink_address_change_filter(tuple(self._places)))
            self._changes.bind((0, _RTMGRP_IPV4_IFADDR))
            self._loop.add_reader(self._changes.fileno(), self._on_address_change, self._changes)
        self._update_watched_interfaces()

    def _on_address_change(self, changes: socket.socket) -> None:
        with contextlib.suppress(OSError):  # A buffer overrun is harmless, because all addresses are read again below.
            changes.recv(1)
        self._read_s = -INTERFACE_CACHE_TTL_S
        self._update_watched_interfaces()

    def _update_watched_interfaces(self) -> None:
        for ip, old in self._places.items():
            new = self._cached_addresses_and_macs().places.get(ip)
            if new is None or (old is not None and (old.name, old.index) == (new.name, new.index)):
                continue
            with contextlib.suppress(OSError):
                if old is not None:
                    self._neighbours.watch(old.name, ip, on=False)
                if len(new.mac) == 6 and any(new.mac):
                    self._neighbours.watch(new.name, ip, on=True)
                self._places[ip] = new

    def _on_arp_frame(self, event: ArpOrNdpFrameReceived) -> None:
        place = self._cached_addresses_and_macs().places.get(event.ip)
        if place is None:
            return
        now_s = self._loop.time()
        if (
            event.kind != "announcement"
            or now_s - self._announced_s.get(event.ip, -ARP_ANNOUNCEMENT_INTERVAL_S_MIN) >= ARP_ANNOUNCEMENT_INTERVAL_S_MIN
        ):
            self._announced_s[event.ip] = now_s
            with contextlib.suppress(OSError):  # Ignore the error that occurs if the interface has just disappeared.
                self._neighbours.announce(place.name, event.ip, place.mac)
        # Report a conflict only for ARP requests and announcements, which a host sends if it really uses the address.
        # A probe is no conflict, because it merely asks about the address.
        # A reply proves nothing, because a gateway with proxy ARP answers our own probes (agents/ip/conflict_detection.py).
        if event.kind not in ("probe", "reply"):
            self._claimed(event.ip, event.mac.hex(":"))

    def _cached_addresses_and_macs(self) -> HostAddressesAndMacs:
        """Return this host's addresses and MACs, cached for up to one second."""
        now_s = self._loop.time()
        if now_s - self._read_s >= INTERFACE_CACHE_TTL_S:
            self._read_s = now_s
            with contextlib.suppress(OSError, Malformed):
                self._network = read_own_addresses_and_macs()
        return self._network

    def _interface_by_name(self, name: str) -> Interface | None:
        return next((each for each in self._cached_addresses_and_macs().places.values() if each.name == name), None)

    def close(self) -> None:
        if self._changes is not None:
            self._loop.remove_reader(self._changes.fileno())
            self._changes.close()
        self._neighbours.close()
