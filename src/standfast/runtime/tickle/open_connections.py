"""Lists the open TCP connections to failover IPs, whose clients are sent a tickle ACK after a failover.

The list covers this host's own sockets, and the connections that the host forwards by DNAT.
sharing/connection_exchange.py defines how a connection is encoded. The functions block, so they run in a thread.
"""

from __future__ import annotations

import contextlib
import os
import socket
import struct
from collections.abc import Iterator, Sequence
from itertools import chain, islice
from pathlib import Path

from standfast.base.byte_reader import Malformed
from standfast.runtime.keeper import netlink_messages as rtnl
from standfast.runtime.tickle.netlink_dumps import netlink_socket, packed_ip, request_dump

CONNTRACK_COUNT_FILE = Path("/proc/sys/net/netfilter/nf_conntrack_count")
SNMP_FILE, SNMP6_FILE = Path("/proc/net/snmp"), Path("/proc/net/snmp6")
PROC_FILE_BYTES_MAX = 1 << 16
_CONNECTION_COUNTER_NAMES = (b"ActiveOpens", b"PassiveOpens", b"CurrEstab", b"ForwDatagrams")

_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY = 4, 20
# Constants for sock_diag filters: INET_DIAG_REQ_BYTECODE, INET_DIAG_BC_JMP and INET_DIAG_BC_S_COND.
_BYTECODE, _JUMP, _SOURCE_IS = 1, 1, 7
# The TCP states in which the client may still wait for data: ESTABLISHED, FIN_WAIT1, FIN_WAIT2 and CLOSE_WAIT.
_OPEN_SOCKET_STATES_MASK = sum(1 << state for state in (1, 4, 5, 8))
_DIAG_REQUEST, _INSTRUCTION, _CONDITION = struct.Struct("=BBxxI48x"), struct.Struct("=BBH"), struct.Struct("=BBxxi")
_V4_MAPPED_PREFIX = bytes(10) + b"\xff\xff"

_NETLINK_NETFILTER, _CONNTRACK_GET = 12, 0x101
_CTA_TUPLE_ORIG, _CTA_STATUS, _CTA_PROTOINFO, _CTA_STATUS_MASK = 1, 3, 4, 26
_CTA_TUPLE_IP, _CTA_TUPLE_PROTO, _CTA_SOURCE_PORT, _CTA_DESTINATION_PORT = 1, 2, 2, 3
_CTA_V4_SOURCE, _CTA_V4_DESTINATION, _CTA_V6_SOURCE, _CTA_V6_DESTINATION = 1, 2, 3, 4
_CTA_PROTOINFO_TCP, _CTA_TCP_STATE = 1, 1
_IPS_DST_NAT = 1 << 5
# The conntrack states in which the client may still wait for data: ESTABLISHED, FIN_WAIT and CLOSE_WAIT.
_OPEN_CONNTRACK_STATES = (b"\x03", b"\x04", b"\x05")


def connection_counters() -> tuple[bytes, ...] | None:
    """Return kernel counters that change whenever a TCP connection opens or closes, or a packet is forwarded (proc_net(5)).

    Reading the counters is far cheaper than listing the connections, which walks the kernel's whole hash table. Return None if
    the counters cannot be read.
    """
    try:
        lines = [line.split() for line in _read_proc_file(SNMP_FILE).splitlines() if line.startswith((b"Ip:", b"Tcp:"))]
    except OSError:
        return None
    pairs = [pair for names, values in zip(lines[::2], lines[1::2], strict=True) for pair in zip(names, values, strict=True)]
    counters = [value for name, value in pairs if name in _CONNECTION_COUNTER_NAMES]
    with contextlib.suppress(OSError):  # The file with the IPv6 counters is missing if the kernel has no IPv6.
        counters.append(_read_proc_file(SNMP6_FILE).partition(b"Ip6OutForwDatagrams")[2].partition(b"\n")[0])
    return tuple(counters)


def _read_proc_file(path: Path) -> bytes:
    """Return the content of a /proc file. Use raw system calls, because open() needs several times as much CPU time."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(descriptor, PROC_FILE_BYTES_MAX)
    finally:
        os.close(descriptor)


def list_open_connections(ips: Sequence[str], count_max: int) -> dict[str, set[bytes]]:
    """Return the connections of each address, at most `count_max` in all. Raise OSError or Malformed if sock_diag fails."""
    found: dict[bytes, set[bytes]] = {packed_ip(ip): set() for ip in ips}
    addresses = tuple(found)
    for address, connection in islice(chain(_local_socket_connections(addresses), _forwarded_connections(addresses)), count_max):
        if address in found:
            found[address].add(connection)
    return {ip: found[packed_ip(ip)] for ip in ips}


def _local_socket_connections(addresses: Sequence[bytes]) -> Iterator[tuple[bytes, bytes]]:
    """Yield (failover IP, client address and ports) for each local TCP socket on one of `addresses` (sock_diag(7))."""
    only_these = rtnl.pack_attributes([(_BYTECODE, _local_address_filter_bytecode(addresses))])
    with netlink_socket(_NETLINK_SOCK_DIAG) as line:
        if any(len(address) == 4 for address in addresses):
            request = _DIAG_REQUEST.pack(socket.AF_INET, socket.IPPROTO_TCP, _OPEN_SOCKET_STATES_MASK)
            for message in request_dump(line, _SOCK_DIAG_BY_FAMILY, request + only_these):
                yield message[24:28], message[40:44] + message[20:24]
        # If a server listens on ::, its connections from IPv4 clients are listed under IPv6.
        request = _DIAG_REQUEST.pack(socket.AF_INET6, socket.IPPROTO_TCP, _OPEN_SOCKET_STATES_MASK)
        with contextlib.suppress(FileNotFoundError):  # The IPv6 query fails with ENOENT if the kernel has no IPv6.
            for message in request_dump(line, _SOCK_DIAG_BY_FAMILY, request + only_these):
                if message.startswith(_V4_MAPPED_PREFIX, 24):
                    yield message[36:40], message[52:56] + message[20:24]
                else:
                    yield message[24:40], message[40:56] + message[20:24]


def _local_address_filter_bytecode(addresses: Sequence[bytes]) -> bytes:
    """Return sock_diag bytecode that accepts the sockets with one of these local addresses.

    A jump to the exact end of the program accepts a socket, and a jump beyond the end rejects it.
    """
    program = b""
    for address in addresses:
        family = socket.AF_INET if len(address) == 4 else socket.AF_INET6
        condition = _CONDITION.pack(family, 8 * len(address), -1) + address
        size = _INSTRUCTION.size + len(condition)
        accept = _INSTRUCTION.pack(_JUMP, _INSTRUCTION.size, _INSTRUCTION.size + len(program)) if program else b""
        program = _INSTRUCTION.pack(_SOURCE_IS, size, size + _INSTRUCTION.size) + condition + accept + program
    return program


def _forwarded_connections(addresses: Sequence[bytes]) -> Iterator[tuple[bytes, bytes]]:
    """Yield (failover IP, connection) for each connection that this host forwards by DNAT, for example to a container."""
    with contextlib.suppress(OSError, Malformed):  # This fails if the kernel lacks conntrack or its netlink interface.
        if CONNTRACK_COUNT_FILE.read_bytes().strip() == b"0":
            return
        status = _IPS_DST_NAT.to_bytes(4, "big")
        request = bytes(4) + rtnl.pack_attributes([(_CTA_STATUS, status), (_CTA_STATUS_MASK, status)])
        with netlink_socket(_NETLINK_NETFILTER) as line:
            for message in request_dump(line, _CONNTRACK_GET, request):
                if any(address in message for address in addresses) and (found := _parse_dnat_conntrack_entry(message)):
                    yield found


def _parse_dnat_conntrack_entry(message: bytes) -> tuple[bytes, bytes] | None:
    """Parse a conntrack entry into (failover IP, connection). Return None unless it is an open TCP connection with DNAT.

    Linux before 5.15 ignores the request's filter and sends all entries, so they must be filtered here too.
    """
    entry = rtnl.parse_attributes(message, 20)
    tcp = _nested_netlink_attributes(_nested_netlink_attributes(entry, _CTA_PROTOINFO), _CTA_PROTOINFO_TCP)
    if tcp.get(_CTA_TCP_STATE) not in _OPEN_CONNTRACK_STATES:
        return None
    if not int.from_bytes(entry.get(_CTA_STATUS, b""), "big") & _IPS_DST_NAT:
        return None
    original = _nested_netlink_attributes(entry, _CTA_TUPLE_ORIG)
    ips, ports = _nested_netlink_attributes(original, _CTA_TUPLE_IP), _nested_netlink_attributes(original, _CTA_TUPLE_PROTO)
    source, destination = (
        (_CTA_V4_SOURCE, _CTA_V4_DESTINATION) if _CTA_V4_SOURCE in ips else (_CTA_V6_SOURCE, _CTA_V6_DESTINATION)
    )
    return ips[destination], ips[source] + ports[_CTA_DESTINATION_PORT] + ports[_CTA_SOURCE_PORT]


def _nested_netlink_attributes(attributes: dict[int, bytes], kind: int) -> dict[int, bytes]:
    return rtnl.parse_attributes(attributes.get(kind, b""), 0)
