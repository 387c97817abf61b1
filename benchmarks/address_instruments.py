"""Two instruments of `bench addresses`. Each runs as a program in one network namespace of the lab.

    answers MAC SECONDS IP...    when each address first answers from the host with this MAC
    removals SECONDS IP...       when this kernel loses each address

Each prints "ready", and later one JSON object that maps addresses to monotonic times. It ends when it has a time for every
address, or after SECONDS. Polling a thousand addresses would take the processors away from the products, so the client pings an
address only when a host announces it, which is also when a real client would learn the new MAC.

A third program prepares a host: `routes VERSION COUNT` adds static routes through the client, faster than `ip -batch` can.
"""

import json
import select
import socket
import struct
import sys
import time
from collections.abc import Callable
from ipaddress import ip_address

CLIENT_IPV4 = ip_address("10.9.0.200")
CLIENT_IPV6 = ip_address("fd00:9::c8")

_ARP, _IPV4, _IPV6 = b"\x08\x06", b"\x08\x00", b"\x86\xdd"
_ETH_P_ALL = 3
_ECHO_REQUEST, _ECHO_REPLY = 8, 0
_ECHO6_REQUEST, _ECHO6_REPLY, _NEIGHBOUR_ADVERTISEMENT = 128, 129, 136
_RTM_DELADDR, _RTM_NEWROUTE, _REQUEST_AND_CREATE = 21, 24, 0x401
_TABLE_MAIN, _RTPROT_STATIC, _RTN_UNICAST, _RTA_DST, _RTA_GATEWAY = 254, 4, 1, 1, 5
_ROUTES = {4: (socket.AF_INET, ip_address("100.64.0.0"), CLIENT_IPV4), 6: (socket.AF_INET6, ip_address("fd00:a::"), CLIENT_IPV6)}
_ROUTES_PER_CALL = 500
_RTMGRP_ADDRESSES = 0x10 | 0x100
_SO_RCVBUFFORCE = 33
_BUFFER_BYTES = 32 << 20
_PING_INTERVAL_S = 0.002


def follow_announcements(mac: bytes, addresses: set[bytes], timeout_s: float) -> None:
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    link.bind(("eth0", _ETH_P_ALL))
    pings = {address: mac + link.getsockname()[4] + _echo_request(address) for address in addresses}
    unanswered: dict[bytes, bytes] = {}

    def answering_address(frame: bytes) -> bytes:
        if frame[6:12] != mac:
            return b""
        if (announced := _announced_address(frame)) in pings:
            unanswered[announced] = pings.pop(announced)
            link.send(unanswered[announced])
        address = _echo_reply_source(frame)
        unanswered.pop(address, None)
        return address

    def repeat_pings() -> None:
        # The kernel accepts packets for a new IPv6 address a moment after the address can be announced.
        for ping in unanswered.values():
            link.send(ping)

    _record(link, answering_address, addresses, timeout_s, repeat_pings, _PING_INTERVAL_S)


def watch_removals(addresses: set[bytes], timeout_s: float) -> None:
    netlink = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    netlink.bind((0, _RTMGRP_ADDRESSES))

    def removed_address(message: bytes) -> bytes:
        kind, attribute_bytes = struct.unpack_from("=4xH18xH", message)  # The first attribute is IFA_ADDRESS.
        return message[28 : 24 + attribute_bytes] if kind == _RTM_DELADDR else b""

    _record(netlink, removed_address, addresses, timeout_s)


def add_routes(version: int, count: int) -> None:
    family, first, gateway = _ROUTES[version]
    size = len(gateway.packed)
    header = struct.pack("=IHH8x", 36 + 2 * size, _RTM_NEWROUTE, _REQUEST_AND_CREATE)
    header += struct.pack("=BBxxBBxB4x", family, 8 * size, _TABLE_MAIN, _RTPROT_STATIC, _RTN_UNICAST)
    header += struct.pack("=HH", 4 + size, _RTA_GATEWAY) + gateway.packed + struct.pack("=HH", 4 + size, _RTA_DST)
    destinations = range(int(first), int(first) + count)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as netlink:
        for at in range(0, count, _ROUTES_PER_CALL):
            netlink.send(b"".join(header + each.to_bytes(size) for each in destinations[at : at + _ROUTES_PER_CALL]))
            if select.select([netlink], [], [], 0)[0]:  # The kernel answers only a refusal.
                sys.exit(f"the kernel has refused a route after the first {at}")


def _record(
    source: socket.socket,
    address_in: Callable[[bytes], bytes],
    addresses: set[bytes],
    timeout_s: float,
    on_tick: Callable[[], None] = lambda: None,
    tick_s: float = 0.5,
) -> None:
    source.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
    sys.stdout.write("ready\n")
    times_s: dict[bytes, float] = {}
    end_s = time.monotonic() + timeout_s
    next_tick_s = 0.0
    while len(times_s) < len(addresses) and time.monotonic() < end_s:
        if not select.select([source], [], [], max(0, next_tick_s - time.monotonic()))[0]:
            began_s = time.monotonic()
            on_tick()
            next_tick_s = began_s + tick_s + 4 * (time.monotonic() - began_s)  # Leave the processor mostly to the products.
        elif (address := address_in(source.recv(128))) in addresses:
            times_s.setdefault(address, time.monotonic())
    time.sleep(0.5)  # Printing and exiting must not take a processor from a move that is still under way.
    sys.stdout.write(json.dumps({str(ip_address(address)): at_s for address, at_s in times_s.items()}))


def _announced_address(frame: bytes) -> bytes:
    if frame[12:14] == _ARP:
        return frame[28:32]
    if frame[12:14] == _IPV6 and (frame[20], frame[54]) == (socket.IPPROTO_ICMPV6, _NEIGHBOUR_ADVERTISEMENT):
        return frame[62:78]
    return b""


def _echo_reply_source(frame: bytes) -> bytes:
    if frame[12:14] == _IPV4 and (frame[23], frame[34]) == (socket.IPPROTO_ICMP, _ECHO_REPLY):
        return frame[26:30]
    if frame[12:14] == _IPV6 and (frame[20], frame[54]) == (socket.IPPROTO_ICMPV6, _ECHO6_REPLY):
        return frame[22:38]
    return b""


def _echo_request(address: bytes) -> bytes:
    """Return a ping from the client to `address`, beginning with the EtherType."""
    if len(address) == len(CLIENT_IPV4.packed):
        header = struct.pack("!BxH4xBB2x4s4s", 0x45, 28, 64, socket.IPPROTO_ICMP, CLIENT_IPV4.packed, address)
        return _IPV4 + _with_checksum(header, 10) + _with_checksum(struct.pack("!B7x", _ECHO_REQUEST), 2)
    ends = CLIENT_IPV6.packed + address
    pseudo_header = ends + struct.pack("!II", 8, socket.IPPROTO_ICMPV6)
    header = struct.pack("!B3xHBB", 0x60, 8, socket.IPPROTO_ICMPV6, 64) + ends
    return _IPV6 + header + _with_checksum(struct.pack("!B7x", _ECHO6_REQUEST), 2, pseudo_header)


def _with_checksum(data: bytes, offset: int, pseudo_header: bytes = b"") -> bytes:
    """Return `data` with its Internet checksum (RFC 1071) at `offset`."""
    checksum = -int.from_bytes(pseudo_header + data) % 0xFFFF
    return data[:offset] + checksum.to_bytes(2) + data[offset + 2 :]


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["answers", host_mac, seconds, *ips]:
            follow_announcements(bytes.fromhex(host_mac.replace(":", "")), {ip_address(ip).packed for ip in ips}, float(seconds))
        case ["routes", ip_version, route_count]:
            add_routes(int(ip_version), int(route_count))
        case ["removals", seconds, *ips]:
            watch_removals({ip_address(ip).packed for ip in ips}, float(seconds))
