"""Blocking netlink requests for the threads that track and reset TCP connections (tickle ACKs).

The address keeper has separate netlink code, which never blocks.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator

from standfast.runtime.keeper import netlink_messages as rtnl

KERNEL_REPLY_TIMEOUT_S = 2
DATAGRAM_BYTES_MAX = 1 << 16

_NLMSGHDR = struct.Struct("=IHHII")
_REQUEST, _DUMP = 0x1, 0x300


def packed_ip(ip: str) -> bytes:
    return socket.inet_pton(socket.AF_INET6 if ":" in ip else socket.AF_INET, ip)


def netlink_socket(protocol: int) -> socket.socket:
    line = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)
    line.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", KERNEL_REPLY_TIMEOUT_S, 0))
    return line


def encode_netlink_request(message_type: int, body: bytes, flags: int = 0) -> bytes:
    return _NLMSGHDR.pack(_NLMSGHDR.size + len(body), message_type, _REQUEST | flags, 0, 0) + body


def request_dump(sock: socket.socket, message_type: int, body: bytes) -> Iterator[bytes]:
    """Request a dump, and yield its messages with their headers. Raise OSError or Malformed if it fails."""
    sock.send(encode_netlink_request(message_type, body, _DUMP))
    while True:
        for answer_kind, _flags, message in rtnl.split_messages(sock.recv(DATAGRAM_BYTES_MAX)):
            if answer_kind not in (rtnl.DONE, rtnl.ERROR):
                yield message
            elif code := rtnl.errno_of_reply(message):
                raise OSError(code, os.strerror(code))
            else:
                return
