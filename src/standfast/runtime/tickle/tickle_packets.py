"""Builds the TCP segments that make a client repeat its last acknowledgement. This module opens no sockets.

A client accepts a reset only with the exact sequence number that it expects (RFC 5961 3.2), and only the old holder knew that
number. A segment with a wrong number makes the client send an ACK, which contains the right one. There are two such segments:

* A SYN-ACK gets a challenge ACK (RFC 5961 4.2). Linux's connection tracking passes a SYN-ACK on an established connection without
  checking its numbers, so it reaches a client behind a stateful firewall or NAT. But Linux before 6.0 sends only a limited
  number of challenge ACKs a second (tcp_challenge_ack_limit).
* A plain ACK, as sent by CTDB and the portblock agent, gets a duplicate ACK (RFC 9293 3.10.7.4). That has no such limit, but
  connection tracking counts the segment as invalid.

Neither segment harms a connection that is alive.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import IntEnum

CHALLENGE_ACKS_PER_CLIENT_MAX = 200
"""The most SYN-ACK tickles that one thread sends to one client. Each makes the client send a challenge ACK (RFC 5961).

A client on Linux 4.7 to 5.19 may send as few as 500 challenge ACKs a second. Both sending threads together must stay below that.
"""

_TCP, _HOP_LIMIT, _DONT_FRAGMENT, _WINDOW = 6, 64, 0x4000, 1024
_TCP_HEADER_BYTES = 20
_IPV4_START, _IPV6_START = struct.Struct("!BxHxxHBB"), struct.Struct("!IHBB")
# The TCP header fields after the ports. The sequence and acknowledgement numbers are left 0.
_TCP_FIELDS_AFTER_PORTS = struct.Struct("!8xBBH")
_CHECKSUM_AND_URGENT_POINTER = struct.Struct("!Hxx")


class TickleKind(IntEnum):
    """The TCP flags of a tickle, which is a segment that makes a client repeat its last acknowledgement."""

    ACK = 0x10
    SYN_ACK = 0x12


def build_tickle_packets_for_clients(
    source: bytes, ports_by_client: Mapping[bytes, Sequence[bytes]], *, is_fallback: bool
) -> Iterator[bytes]:
    """Yield one tickle packet for each connection. A tickle is a TCP segment that leads to the reset of a dead connection.

    Each client gets a SYN-ACK for its first CHALLENGE_ACKS_PER_CLIENT_MAX connections, and a plain ACK for the rest.
    `is_fallback` swaps the two kinds, for a second attempt.

    SYN-ACKs are capped because a client limits the challenge ACKs (RFC 5961) with which it answers them. An unanswered SYN-ACK
    would also delay the next tickle: a client answers only one per connection in half a second (tcp_invalid_ratelimit).
    """
    first, rest = (TickleKind.ACK, TickleKind.SYN_ACK) if is_fallback else (TickleKind.SYN_ACK, TickleKind.ACK)
    for client, ports in ports_by_client.items():
        yield from build_tickle_packets(source, client, ports[:CHALLENGE_ACKS_PER_CLIENT_MAX], first)
        if len(ports) > CHALLENGE_ACKS_PER_CLIENT_MAX:
            yield from build_tickle_packets(source, client, ports[CHALLENGE_ACKS_PER_CLIENT_MAX:], rest)


def build_tickle_packets(source: bytes, client: bytes, ports: Iterable[bytes], kind: TickleKind) -> Iterator[bytes]:
    """Yield an IP packet from `source` to `client` for each pair of source and destination port in `ports`."""
    ip_header = _ip_header(source + client)
    after_ports = _TCP_FIELDS_AFTER_PORTS.pack(_TCP_HEADER_BYTES << 2, kind, _WINDOW)
    partial_sum = int.from_bytes(source + client + after_ports) + _TCP + _TCP_HEADER_BYTES
    partial_sum %= 0xFFFF
    for pair in ports:
        yield ip_header + pair + after_ports + _CHECKSUM_AND_URGENT_POINTER.pack(_checksum(partial_sum + int.from_bytes(pair)))


def _ip_header(addresses: bytes) -> bytes:
    if len(addresses) == 32:
        return _IPV6_START.pack(6 << 28, _TCP_HEADER_BYTES, _TCP, _HOP_LIMIT) + addresses
    start = _IPV4_START.pack(0x45, 20 + _TCP_HEADER_BYTES, _DONT_FRAGMENT, _HOP_LIMIT, _TCP)
    return start + _checksum(int.from_bytes(start + addresses)).to_bytes(2) + addresses


def _checksum(number: int) -> int:
    """Return the Internet checksum (RFC 1071) of the 16-bit words of `number`.

    The one's complement sum of those words equals `number` modulo 0xFFFF, so no loop over the words is needed.
    """
    return -number % 0xFFFF
