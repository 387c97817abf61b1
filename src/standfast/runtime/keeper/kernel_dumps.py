"""Reads the kernel's tables through netlink. The functions raise OSError or Malformed.

Each dump has a socket of its own, so that it can be paused or abandoned.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator, Sequence
from itertools import islice, product

from standfast.agents.ip.ip_effects import Neighbour
from standfast.runtime.keeper import netlink_messages as rtnl

DATAGRAM_BYTES_MAX = 1 << 16
KERNEL_REPLY_TIMEOUT_S = 2
DUMP_ATTEMPTS_MAX = 2  # How often to try a netlink dump. Two suffice, because missed changes also arrive as notifications.

NEIGHBOURS_READ_MAX = 256
"""Reading the neighbour table ends after this many entries with a MAC, because a survey asks only a few hosts."""
NEIGHBOUR_DATAGRAMS_MAX = 8

_SOL_NETLINK, _NETLINK_GET_STRICT_CHK = 270, 12

Message = tuple[int, int, bytes]
"""The type, the flags and the whole of a netlink message."""


def open_request_socket() -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", KERNEL_REPLY_TIMEOUT_S, 0))
    sock.setsockopt(_SOL_NETLINK, _NETLINK_GET_STRICT_CHK, 1)  # Only then does the kernel filter a dump.
    sock.bind((0, 0))
    return sock


def read_dump(sock: socket.socket, request: bytes) -> Iterator[list[Message]]:
    """Send a dump request, and yield the messages of each datagram. The kernel prepares the next one as this one is read."""
    sock.send(request)
    while True:  # The loop ends when the kernel sends NLMSG_DONE, or when the socket times out.
        messages = list(rtnl.split_messages(sock.recv(DATAGRAM_BYTES_MAX)))
        kind, _flags, last = messages[-1]
        if kind == rtnl.ERROR:
            raise OSError(rtnl.errno_of_reply(last), os.strerror(rtnl.errno_of_reply(last)))
        if kind == rtnl.DONE:
            yield messages[:-1]
            return
        yield messages


def read_table(message_type: int) -> list[Message]:
    """Return all links (GETLINK) or all addresses (GETADDR). An interrupted dump is retried, and the last try is accepted."""
    with open_request_socket() as sock:
        for _ in range(DUMP_ATTEMPTS_MAX):
            found = [message for part in read_dump(sock, rtnl.build_dump_request(message_type, 0, 1)) for message in part]
            if not any(flags & rtnl.DUMP_INTERRUPTED_FLAG for _, flags, _ in found):
                break
    return found


def read_links_and_addresses() -> list[Message]:
    return read_table(rtnl.GETLINK) + read_table(rtnl.GETADDR)


def read_ips() -> set[str]:
    addresses = (rtnl.parse_address_message(message) for _, _, message in read_table(rtnl.GETADDR))
    return {address.ip for address in addresses if address is not None}


def read_routes(protocols: Sequence[int] = rtnl.HOST_ROUTE_PROTOCOLS) -> Iterator[list[bytes]]:
    """Yield the main table's routes of these `protocols` in parts. The kernel skips all others, such as a routing daemon's."""
    with open_request_socket() as sock:
        for protocol, family in product(protocols, (rtnl.INET, rtnl.INET6)):
            for part in read_dump(sock, rtnl.build_dump_request(rtnl.GETROUTE, family, 1, protocol)):
                yield [message for _, _, message in part]


def read_routes_of_own_addresses() -> list[bytes]:
    """Return the routes that the kernel has made for this host's addresses. Placing a failover IP needs them."""
    return [message for part in read_routes((rtnl.BY_KERNEL,)) for message in part]


def read_neighbours(interface_index: int) -> tuple[Neighbour, ...]:
    """Return the beginning of the interface's neighbour table."""
    with open_request_socket() as sock:
        parts = islice(read_dump(sock, rtnl.build_neighbour_dump_request(interface_index, 1)), NEIGHBOUR_DATAGRAMS_MAX)
        entries = (rtnl.parse_neighbour_message(message) for part in parts for _, _, message in part)
        return tuple(islice(filter(None, entries), NEIGHBOURS_READ_MAX))
