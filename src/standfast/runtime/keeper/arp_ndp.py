"""Builds, sends and parses ARP and IPv6 neighbour discovery frames. It makes no decisions.

Each watched interface has one packet socket for ARP and one for ICMPv6. BPF filters in the kernel drop irrelevant frames, so
that a busy network does not wake the keeper. Raw Ethernet frames are sent, because the kernel will not send a neighbour
advertisement from an address that it is still adding.
"""

from __future__ import annotations

import asyncio
import ctypes
import errno
import socket
import struct
import time
from collections.abc import Callable
from dataclasses import field
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Literal

from standfast.agents.ip.ip_effects import (
    ArpOrNdpFrameReceived,
    Interface,
)
from standfast.base.dataclass import dataclass
from standfast.base.report import Report, warning

NEIGHBOUR_EVENTS_PER_S_MAX = 200
FRAMES_PER_WAKEUP_MAX = 256  # The most frames to read in one go before other work gets a turn.
BPF_FILTER_IPS_MAX = 50  # The most addresses in a socket's kernel (BPF) filter. With more, ARP frames are filtered in Python.

SOCKET_CLOSE_DELAY_S = 1.0
"""The delay before an unused packet socket is closed. Closing blocks for several milliseconds (an RCU grace period), which
must not slow down an address takeover.
"""

PROXY_ARP_TEST_REPLY_TIMEOUT_S = 1.0
"""How long to keep listening for replies after the last request that tests whether a host is only an ARP proxy."""

ETH_IPV4, ETH_ARP, ETH_IPV6 = 0x0800, 0x0806, 0x86DD
_ICMP, _ECHO_REQUEST, _ECHO_ID = 1, 8, 0x5346
_BROADCAST_MAC = b"\xff" * 6
_ZERO_MAC = bytes(6)
_ARP_REQUEST_PADDING = b"standfast question"  # Pads a 42-byte ARP frame to Ethernet's minimum of 60 bytes.
_ARP_REQUEST, _ARP_REPLY = 1, 2
_ICMPV6, _SOLICITATION, _ADVERTISEMENT = 58, 135, 136
_ROUTER, _OVERRIDE = 0x8000_0000, 0x2000_0000
_ALL_NODES_MULTICAST_IP = IPv6Address("ff02::1")
_UNSPECIFIED_IPV6_ADDRESS = bytes(16)
_SO_ATTACH_FILTER, _SOL_PACKET, _PACKET_ADD_MEMBERSHIP, _PACKET_MR_MULTICAST = 26, 263, 1, 0


# ---- frames ---------------------------------------------------------------------------------------------------------


def arp_probe(mac: bytes, ip: str) -> bytes:
    """Build an ARP probe for `ip` (RFC 5227 2.1.1). Its sender is 0.0.0.0, so that it updates no ARP cache."""
    return _build_arp_frame(mac, _ARP_REQUEST, bytes(4), _ZERO_MAC, IPv4Address(ip).packed)


def arp_request(mac: bytes, own_ip: str | None, ip: str) -> bytes:
    """Build an ARP request for `ip` from `own_ip`, or an ARP probe if `own_ip` is None.

    The frame is padded with a fixed text, so that it can be recognized if a switch reflects it (`is_arp_reply_made_by_switch`).
    """
    sender = bytes(4) if own_ip is None else IPv4Address(own_ip).packed
    return _build_arp_frame(mac, _ARP_REQUEST, sender, _ZERO_MAC, IPv4Address(ip).packed)[:42] + _ARP_REQUEST_PADDING


def is_arp_reply_made_by_switch(frame: bytes) -> bool:
    """Return True if this ARP reply was made by a switch on a host's behalf, and not by the host itself.

    Such a switch turns our request into the reply, so the reply still contains the text with which we pad our requests. A real
    host builds a new frame without that text.
    """
    return frame[12:14] == b"\x08\x06" and frame[42:60] == _ARP_REQUEST_PADDING


def as_unicast(frame: bytes, mac: bytes) -> bytes:
    """Return the frame addressed to `mac` only, or unchanged if `mac` is empty."""
    return mac + frame[6:] if mac else frame


def arp_announcements(mac: bytes, ip: str) -> tuple[bytes, bytes]:
    """Build gratuitous ARP as both a request and a reply, because some switches and hosts learn from only one form.

    In the reply, Linux requires the target MAC to equal the sender's (arp_is_garp in net/ipv4/arp.c).
    """
    packed = IPv4Address(ip).packed
    return _build_arp_frame(mac, _ARP_REQUEST, packed, _ZERO_MAC, packed), _build_arp_frame(mac, _ARP_REPLY, packed, mac, packed)


def _build_arp_frame(mac: bytes, operation: int, sender: bytes, target_mac: bytes, target: bytes) -> bytes:
    head = _BROADCAST_MAC + mac + struct.pack("!HHHBBH", ETH_ARP, 1, 0x0800, 6, 4, operation)
    return (head + mac + sender + target_mac + target).ljust(60, b"\0")


def nd_duplicate_address_probe(mac: bytes, ip: str) -> bytes:
    """Build a neighbour solicitation from the address ::, as used in duplicate address detection (RFC 4862 5.4.2)."""
    target = IPv6Address(ip).packed
    body = struct.pack("!BBHI", _SOLICITATION, 0, 0, 0) + target
    return _build_icmpv6_frame(mac, _UNSPECIFIED_IPV6_ADDRESS, solicited_node_address(ip).packed, body)


def nd_solicitation(mac: bytes, own_ip: str | None, ip: str) -> bytes:
    """Build a neighbour solicitation from our address `own_ip` with our MAC, so that the reply is unicast (RFC 4861 7.2.2)."""
    if own_ip is None:
        return nd_duplicate_address_probe(mac, ip)
    body = struct.pack("!BBHI", _SOLICITATION, 0, 0, 0) + IPv6Address(ip).packed + b"\x01\x01" + mac
    return _build_icmpv6_frame(mac, IPv6Address(own_ip).packed, solicited_node_address(ip).packed, body)


def nd_advertisement(mac: bytes, ip: str, *, is_router: bool = False) -> bytes:
    """Build an unsolicited neighbour advertisement to all nodes, with the Override flag and our MAC (RFC 4861 7.2.6).

    A router must always set the Router flag. Otherwise receivers remove it from their default routers (7.2.5).
    """
    target = IPv6Address(ip).packed
    flags = _OVERRIDE | (_ROUTER if is_router else 0)
    body = struct.pack("!BBHI", _ADVERTISEMENT, 0, 0, flags) + target + b"\x02\x01" + mac
    return _build_icmpv6_frame(mac, target, _ALL_NODES_MULTICAST_IP.packed, body)


def solicited_node_address(ip: str) -> IPv6Address:
    """Return the solicited-node multicast address of `ip`, ff02::1:ffXX:XXXX (RFC 4291 2.7.1)."""
    return IPv6Address(IPv6Address("ff02::1:ff00:0").packed[:13] + IPv6Address(ip).packed[13:])


def _build_icmpv6_frame(mac: bytes, source: bytes, destination: bytes, body: bytes) -> bytes:
    pseudo = source + destination + struct.pack("!II", len(body), _ICMPV6)
    body = body[:2] + struct.pack("!H", _checksum(pseudo + body)) + body[4:]
    ethernet = b"\x33\x33" + destination[12:] + mac + struct.pack("!H", ETH_IPV6)
    return ethernet + struct.pack("!IHBB", 0x6000_0000, len(body), _ICMPV6, 255) + source + destination + body


def _checksum(data: bytes) -> int:
    """Return the Internet checksum (RFC 1071) of an even number of bytes."""
    total: int = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


def echo_request(mac: bytes, target_mac: bytes, own_ip: str, ip: str) -> bytes:
    """Build an ICMP echo request (RFC 792) for `ip`, addressed to the MAC `target_mac`.

    The request has an identifier and a payload, because an empty one gets no reply through OVN's security groups.
    """
    echo = struct.pack("!BBHHH", _ECHO_REQUEST, 0, 0, _ECHO_ID, 1) + _ARP_REQUEST_PADDING
    echo = echo[:2] + struct.pack("!H", _checksum(echo)) + echo[4:]
    addresses = IPv4Address(own_ip).packed + IPv4Address(ip).packed
    head = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(echo), 0, 0, 64, _ICMP, 0)
    head = head[:10] + struct.pack("!H", _checksum(head + addresses)) + addresses
    return target_mac + mac + struct.pack("!H", ETH_IPV4) + head + echo


def parse_address_claim(frame: bytes) -> tuple[str, bytes, str] | None:
    """Parse an ARP, neighbour discovery or echo reply frame into (claimed or probed IP, sender's MAC, kind).

    The kind is a word such as "probe" or "reply". Return None for other or malformed frames.
    """
    if len(frame) >= 42 and frame[12:14] == b"\x08\x06":
        return _parse_arp_claim(frame)
    if len(frame) >= 78 and frame[12:14] == b"\x86\xdd":
        return _parse_nd_claim(frame)
    if len(frame) >= 42 and frame[12:15] == b"\x08\x00\x45" and frame[23] == _ICMP and not frame[34]:
        return str(IPv4Address(frame[26:30])), frame[6:12], "echo"
    return None


def parse_sender_ip(frame: bytes) -> tuple[str, bool] | None:
    """Return the sender's IP address of an ARP, neighbour discovery or echo reply frame, and whether the frame is a reply.

    Return None for other frames, and for probes, which have no sender address.
    """
    said = parse_address_claim(frame)
    if said is not None:
        ip, _, kind = said
        return None if kind in ("probe", "solicitation") else (ip, kind in ("reply", "advertisement", "echo"))
    is_solicitation = len(frame) >= 78 and frame[12:14] == b"\x86\xdd" and frame[20] == _ICMPV6 and frame[54] == _SOLICITATION
    return (str(IPv6Address(frame[22:38])), False) if is_solicitation and frame[21] == 255 else None


def _parse_arp_claim(frame: bytes) -> tuple[str, bytes, str] | None:
    if frame[14:20] != b"\x00\x01\x08\x00\x06\x04":
        return None
    operation, mac, sender, target = frame[21], frame[22:28], frame[28:32], frame[38:42]
    if frame[20] or operation not in (_ARP_REQUEST, _ARP_REPLY):
        return None
    if sender == bytes(4):
        return (str(IPv4Address(target)), mac, "probe") if operation == _ARP_REQUEST else None
    kind = "announcement" if sender == target else "request" if operation == _ARP_REQUEST else "reply"
    return str(IPv4Address(sender)), mac, kind


def _parse_nd_claim(frame: bytes) -> tuple[str, bytes, str] | None:
    # Require IPv6 and ICMPv6 without extension headers.
    # Also require hop limit 255, which proves that no router forwarded the packet (RFC 4861 7.1).
    if frame[14] >> 4 != 6 or frame[20] != _ICMPV6 or frame[21] != 255 or frame[55]:
        return None
    kind, source, target = frame[54], frame[22:38], frame[62:78]
    if kind == _SOLICITATION and source == _UNSPECIFIED_IPV6_ADDRESS:
        return str(IPv6Address(target)), frame[6:12], "solicitation"
    if kind == _ADVERTISEMENT:
        has_mac = frame[78:80] == b"\x02\x01" and len(frame) >= 86
        return str(IPv6Address(target)), frame[80:86] if has_mac else frame[6:12], "advertisement"
    return None


# ---- the filter in the kernel (classic BPF) ---------------------------------------------------------------------------

_LD_W, _LD_H, _LD_B = 0x20, 0x28, 0x30  # BPF opcodes that load a word, half word or byte from an absolute offset.
_JEQ, _RET = 0x15, 0x06
BpfInstruction = tuple[int, int, int, int]


def arp_filter(ips: tuple[str, ...]) -> tuple[BpfInstruction, ...]:
    """Return a BPF program that accepts ARP frames sent from one of `ips`, and ARP probes for one of `ips`."""
    words = [int(IPv4Address(ip)) for ip in ips[:BPF_FILTER_IPS_MAX]]
    if len(words) < len(ips):
        return accept_all_filter()
    n = len(words)
    # The BPF program accepts a frame whose sender IP is one of the addresses.
    # If the sender is 0.0.0.0 (an ARP probe), the program compares the target IP instead.
    # All other frames are rejected.
    accept = 2 * n + 4
    program: list[BpfInstruction] = [(_LD_W, 0, 0, 28)]
    program += [(_JEQ, accept - at - 1, 0, word) for at, word in enumerate(words, 1)]
    program.append((_JEQ, 0, accept - 1 - (n + 1) - 1, 0))
    program.append((_LD_W, 0, 0, 38))
    program += [(_JEQ, accept - at - 1, 0, word) for at, word in enumerate(words, n + 3)]
    program += [(_RET, 0, 0, 0), (_RET, 0, 0, 0xFFFF)]
    return tuple(program)


def arp_request_filter(ips: list[str]) -> tuple[BpfInstruction, ...]:
    """Return a BPF program that accepts ARP requests for one of `ips`, except probes and gratuitous ARP."""
    words = [int(IPv4Address(ip)) for ip in ips]
    program: list[BpfInstruction] = [(_LD_H, 0, 0, 20), (_JEQ, 1, 0, _ARP_REQUEST), (_RET, 0, 0, 0), (_LD_W, 0, 0, 28)]
    for sender in (0, *words):
        program += [(_JEQ, 0, 1, sender), (_RET, 0, 0, 0)]
    program.append((_LD_W, 0, 0, 38))
    for target in words:
        program += [(_JEQ, 0, 1, target), (_RET, 0, 0, 0xFFFF)]
    return (*program, (_RET, 0, 0, 0))


def nd_solicitation_filter(ips: list[str]) -> tuple[BpfInstruction, ...]:
    """Return a BPF program that accepts neighbour solicitations for one of `ips`. It compares only the last 32 bits."""
    program: list[BpfInstruction] = []
    for offset, value in ((20, _ICMPV6), (54, _SOLICITATION)):
        program += [(_LD_B, 0, 0, offset), (_JEQ, 1, 0, value), (_RET, 0, 0, 0)]
    program.append((_LD_W, 0, 0, 74))
    for ip in ips:
        program += [(_JEQ, 0, 1, int(IPv6Address(ip)) & 0xFFFF_FFFF), (_RET, 0, 0, 0xFFFF)]
    return (*program, (_RET, 0, 0, 0))


def netlink_address_change_filter(ips: tuple[str, ...]) -> tuple[BpfInstruction, ...]:
    """Return a BPF program for a netlink socket that accepts only messages about these IPv4 addresses.

    The program reads the address at a fixed offset. That works because Linux puts IFA_ADDRESS first (see inet_fill_ifaddr).
    """
    program: list[BpfInstruction] = [(_LD_W, 0, 0, 28)]
    for ip in ips:
        program += [(_JEQ, 0, 1, int(IPv4Address(ip))), (_RET, 0, 0, 0xFFFF)]
    return (*program, (_RET, 0, 0, 0))


def accept_all_filter() -> tuple[BpfInstruction, ...]:
    """Return a BPF program that accepts every frame of the socket's Ethernet type."""
    return ((_RET, 0, 0, 0xFFFF),)


def nd_filter() -> tuple[BpfInstruction, ...]:
    """Return a BPF program that accepts all neighbour solicitations and advertisements.

    IPv6 addresses are four words long, so they are compared later, in Python.
    """
    return (
        (_LD_B, 0, 0, 20),
        (_JEQ, 0, 4, _ICMPV6),
        (_LD_B, 0, 0, 54),
        (_JEQ, 1, 0, _SOLICITATION),
        (_JEQ, 0, 1, _ADVERTISEMENT),
        (_RET, 0, 0, 0xFFFF),
        (_RET, 0, 0, 0),
    )


def echo_reply_filter() -> tuple[BpfInstruction, ...]:
    """Return a BPF program that accepts ICMP echo replies (type 0)."""
    return ((_LD_B, 0, 0, 23), (_JEQ, 0, 3, _ICMP), (_LD_B, 0, 0, 34), (_JEQ, 0, 1, 0), (_RET, 0, 0, 0xFFFF), (_RET, 0, 0, 0))


def failover_ip_traffic_filter(ips: tuple[str, ...], version: int) -> tuple[BpfInstruction, ...]:
    """Return a BPF program that accepts packets sent to one of `ips`, truncated to their headers.

    `version` is 4 or 6. For IPv4, the program also accepts ICMP echo replies. For IPv6, it compares only the last 32
    bits of each address.
    """
    words = [int(ip) & 0xFFFF_FFFF for ip in map(ip_address, ips) if ip.version == version][:BPF_FILTER_IPS_MAX]
    program: list[BpfInstruction] = [(_LD_W, 0, 0, 30 if version == 4 else 50)]
    for word in words:
        program += [(_JEQ, 0, 1, word), (_RET, 0, 0, 64)]
    return (*program, *(echo_reply_filter() if version == 4 else ((_RET, 0, 0, 0),)))


def destination_ip_of_frame(frame: bytes) -> str:
    """Return the destination address of an IP packet, or "" for any other frame."""
    if len(frame) >= 34 and frame[12:14] == b"\x08\x00":
        return str(IPv4Address(frame[30:34]))
    return str(IPv6Address(frame[38:54])) if len(frame) >= 54 and frame[12:14] == b"\x86\xdd" else ""


def attach_filter(sock: socket.socket, program: tuple[BpfInstruction, ...]) -> None:
    code = b"".join(struct.pack("=HBBI", *instruction) for instruction in program)
    buffer = ctypes.create_string_buffer(code, len(code))
    sock.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HL", len(program), ctypes.addressof(buffer)))


# ---- the sockets ----------------------------------------------------------------------------------------------------


def open_packet_socket(interface: str, ether_type: int, program: tuple[BpfInstruction, ...]) -> socket.socket:
    """Open a packet socket for one Ethernet type on one interface, with the BPF filter `program`. Raises OSError."""
    # Protocol 0 keeps the socket from receiving frames until its filter is attached and it is bound.
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
    try:
        attach_filter(sock, program)
        sock.bind((interface, ether_type))
    except OSError:
        sock.close()
        raise
    return sock


def join_solicited_node_group(sock: socket.socket, interface_index: int, ip: str) -> None:
    """Let the interface receive neighbour solicitations for `ip`. The kernel joins their group only for its own addresses."""
    group = b"\x33\x33" + solicited_node_address(ip).packed[12:]
    membership = struct.pack("IHH8s", interface_index, _PACKET_MR_MULTICAST, 6, group)
    sock.setsockopt(_SOL_PACKET, _PACKET_ADD_MEMBERSHIP, membership)


def close_socket_later(loop: asyncio.AbstractEventLoop, sock: socket.socket) -> None:
    """Stop reading a packet socket, and close it after SOCKET_CLOSE_DELAY_S."""
    loop.remove_reader(sock.fileno())
    loop.call_later(SOCKET_CLOSE_DELAY_S, sock.close)


@dataclass(slots=True)
class _WatchedInterface:
    """The packet sockets of one interface, and the addresses that are watched on it."""

    index: int
    ips: dict[str, None] = field(default_factory=dict)
    sockets: dict[int, socket.socket] = field(default_factory=dict)  # Keyed by Ethernet type.
    own: str = ""
    # Maps each address under test for proxy ARP to the MAC that answered for it, which may be only a proxy's.
    examined: dict[str, bytes] = field(default_factory=dict)
    examination: asyncio.TimerHandle | None = None
    window_us: int = 0
    heard: int = 0

    @property
    def watched_ipv4_addresses(self) -> tuple[str, ...]:
        return tuple(ip for ip in {**self.ips, self.own: None} if ip and ":" not in ip)


class ArpNdpSockets:
    """Sends and receives ARP and IPv6 neighbour discovery frames.

    The methods raise OSError: EPERM without CAP_NET_RAW, and ENODEV if the interface is gone.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        interface: Callable[[str], Interface | None],
        own_macs: Callable[[], frozenset[bytes]],
        on_heard: Callable[[ArpOrNdpFrameReceived], None],
        on_report: Callable[[Report], None],
    ) -> None:
        self._loop, self._interface, self._own_macs = loop, interface, own_macs
        self._on_heard, self._on_report = on_heard, on_report
        self._watched: dict[str, _WatchedInterface] = {}

    def close(self) -> None:
        for watched in self._watched.values():
            self._close(watched)
        self._watched.clear()

    def watch(self, interface: str, ip: str, *, on: bool) -> None:
        """Start or stop receiving ARP and neighbour discovery frames about `ip` on `interface`."""
        if on:
            watched = self._get_or_create_watched_interface(interface)
            watched.ips[ip] = None
            self._listen_for_address(interface, watched, ip)
            return
        watching = self._watched.get(interface)
        if watching is None:
            return
        watching.ips.pop(ip, None)
        if not watching.ips:
            self._close(self._watched.pop(interface))
        elif ETH_ARP in watching.sockets:
            attach_filter(watching.sockets[ETH_ARP], arp_filter(watching.watched_ipv4_addresses))

    def send_probe(self, interface: str, ip: str, target_mac: bytes = b"", own_ip: str | None = None) -> None:
        """Send an ARP or neighbour discovery probe that asks who uses `ip`: to all hosts, or only to the MAC `target_mac`.

        `own_ip` is this host's address in the same network. If both `own_ip` and `target_mac` are given, an IPv4 probe also
        tests whether the target is an ARP proxy.
        """
        link = self._require_interface(interface)
        is_v4 = ip_address(ip).version == 4
        if target_mac and own_ip is not None and is_v4:
            self._test_for_proxy_arp(interface, ip, target_mac, own_ip)
        frame = arp_probe(link.mac, ip) if is_v4 else nd_duplicate_address_probe(link.mac, ip)
        self._send(interface, ETH_ARP if is_v4 else ETH_IPV6, as_unicast(frame, target_mac))

    def _test_for_proxy_arp(self, interface: str, ip: str, target_mac: bytes, own_ip: str) -> None:
        """Test whether the host with the MAC `target_mac` really uses `ip` or is only an ARP proxy.

        There are two tests:
        - A proxy also answers an ARP probe for `own_ip`. That probe is sent first, so that its reply arrives first.
        - A real user of `ip` answers a ping. The ping is sent as a raw frame, because this host may have `ip` configured too.
        """
        link, watched = self._require_interface(interface), self._get_or_create_watched_interface(interface)
        if watched.examination is not None:
            watched.examination.cancel()
        watched.examination = self._loop.call_later(PROXY_ARP_TEST_REPLY_TIMEOUT_S, self._end_proxy_arp_test, watched)
        watched.examined[ip] = target_mac
        if watched.own != own_ip:
            watched.own = own_ip
            self._listen_for_address(interface, watched, ip)
        self._send(interface, ETH_ARP, as_unicast(arp_probe(link.mac, own_ip), target_mac))
        self._send(interface, ETH_IPV4, echo_request(link.mac, target_mac, own_ip, ip))

    def _end_proxy_arp_test(self, watched_interface: _WatchedInterface) -> None:
        """End the proxy ARP test: close the echo socket and restore the normal ARP filter."""
        watched_interface.own, watched_interface.examination = "", None
        watched_interface.examined.clear()
        if (echoes := watched_interface.sockets.pop(ETH_IPV4, None)) is not None:
            self._loop.remove_reader(echoes.fileno())
            echoes.close()
        if ETH_ARP in watched_interface.sockets:
            attach_filter(watched_interface.sockets[ETH_ARP], arp_filter(watched_interface.watched_ipv4_addresses))

    def announce(self, interface: str, ip: str, mac: bytes) -> None:
        """Announce `ip` with gratuitous ARP (request and reply) or, for IPv6, with an unsolicited neighbour advertisement."""
        if ip_address(ip).version == 6:
            self._send(interface, ETH_IPV6, nd_advertisement(mac, ip, is_router=is_ipv6_forwarding_enabled(interface)))
            return
        for frame in arp_announcements(mac, ip):
            self._send(interface, ETH_ARP, frame)

    def _require_interface(self, interface: str) -> Interface:
        link = self._interface(interface)
        if link is None:
            raise OSError(errno.ENODEV, f"interface {interface} is gone")
        return link

    def _get_or_create_watched_interface(self, interface: str) -> _WatchedInterface:
        """Return the record of an interface's packet sockets and watched addresses, and create it if necessary.

        If the interface was recreated and has a new index, its sockets are reopened.
        """
        link = self._require_interface(interface)
        watched = self._watched.get(interface)
        if watched is None or watched.index != link.index:
            ips = {} if watched is None else watched.ips
            if watched is not None:
                self._close(watched)
            watched = self._watched[interface] = _WatchedInterface(link.index, ips)
            for ip in ips:
                self._listen_for_address(interface, watched, ip)
        return watched

    def _listen_for_address(self, interface: str, watched_interface: _WatchedInterface, ip: str) -> None:
        if ip_address(ip).version == 4:
            sock = self._get_or_open_socket(interface, watched_interface, ETH_ARP)
            attach_filter(sock, arp_filter(watched_interface.watched_ipv4_addresses))
            return
        sock = self._get_or_open_socket(interface, watched_interface, ETH_IPV6)
        join_solicited_node_group(sock, watched_interface.index, ip)

    def _get_or_open_socket(self, interface: str, watched_interface: _WatchedInterface, ether_type: int) -> socket.socket:
        if ether_type in watched_interface.sockets:
            return watched_interface.sockets[ether_type]
        programs = {
            ETH_ARP: arp_filter(watched_interface.watched_ipv4_addresses),
            ETH_IPV6: nd_filter(),
            ETH_IPV4: echo_reply_filter(),
        }
        sock = watched_interface.sockets[ether_type] = open_packet_socket(interface, ether_type, programs[ether_type])
        self._loop.add_reader(sock.fileno(), self._on_readable, interface, sock)
        return sock

    def _send(self, interface: str, ether_type: int, frame: bytes) -> None:
        self._get_or_open_socket(interface, self._get_or_create_watched_interface(interface), ether_type).send(frame)

    def _on_readable(self, interface: str, sock: socket.socket) -> None:
        watched = self._watched.get(interface)
        for _ in range(FRAMES_PER_WAKEUP_MAX):
            try:
                frame = sock.recv(256)
            except OSError:  # No more frames, or the interface went down, which netlink reports separately.
                return
            if watched is not None:
                self._on_frame(interface, watched, frame)

    def _on_frame(self, interface: str, watched_interface: _WatchedInterface, frame: bytes) -> None:
        said = parse_address_claim(frame)
        if said is None:
            return
        ip, mac, kind = said
        if ip == watched_interface.own and kind == "reply":
            for asked in [asked for asked, to in watched_interface.examined.items() if to == mac]:
                self._on_heard(ArpOrNdpFrameReceived(interface, asked, mac, "proxy"))
        if ip not in watched_interface.ips or mac in self._own_macs():
            return
        now_us = time.monotonic_ns() // 1000
        if now_us - watched_interface.window_us >= 1_000_000:
            watched_interface.window_us, watched_interface.heard = now_us, 0
        watched_interface.heard += 1
        if watched_interface.heard <= NEIGHBOUR_EVENTS_PER_S_MAX:
            self._on_heard(ArpOrNdpFrameReceived(interface, ip, mac, kind))
        elif watched_interface.heard == NEIGHBOUR_EVENTS_PER_S_MAX + 1:
            what = f"more than {NEIGHBOUR_EVENTS_PER_S_MAX} claims a second on {interface}, the rest are ignored"
            self._on_report(
                warning("net.storm", what, f"last: {ip} by {mac.hex(':')}", "something is flooding the network with ARP")
            )

    def _close(self, watched_interface: _WatchedInterface) -> None:
        if watched_interface.examination is not None:
            watched_interface.examination.cancel()
        for sock in watched_interface.sockets.values():
            close_socket_later(self._loop, sock)
        watched_interface.sockets.clear()


Family = Literal["ipv4", "ipv6"]


def sysctl_path(family: Family, interface: str, name: str) -> Path:
    """Return the /proc/sys path of a per-interface sysctl. Each network namespace sees its own value at that path."""
    return Path("/proc/sys/net") / family / "conf" / interface / name


def sysctl_name(family: Family, interface: str, name: str) -> str:
    """Return the setting's name for sysctl(8) and sysctl.d(5). A dot in the interface name becomes a slash, as in eth0/100."""
    return f"net.{family}.conf.{interface.replace('.', '/')}.{name}"


def is_ipv6_forwarding_enabled(interface: str) -> bool:
    """Return True if IPv6 forwarding is enabled on the interface. Return False if the interface has no IPv6."""
    try:
        return sysctl_path("ipv6", interface, "forwarding").read_text().strip() != "0"
    except OSError:
        return False
