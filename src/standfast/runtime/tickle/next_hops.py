"""Asks the kernel through which interface and neighbour a client is reached, and for that neighbour's MAC."""

from __future__ import annotations

import contextlib
import socket
import struct
import sys
from collections.abc import Iterable
from typing import NamedTuple

from standfast.runtime.keeper import netlink_messages as rtnl
from standfast.runtime.tickle.netlink_dumps import DATAGRAM_BYTES_MAX, encode_netlink_request, netlink_socket, request_dump

_RTMSG, _NDMSG = struct.Struct("=BBBxxxxBxxxx"), struct.Struct("=BxxxiHBx")
_RTA_DST, _RTA_SRC, _RTA_OIF, _RTA_GATEWAY, _RTA_VIA = 1, 2, 4, 5, 18
_RTN_UNICAST, _RTN_LOCAL = 1, 2
_NDA_DST, _NDA_LLADDR = 1, 2
# The kernel's neighbour states that have a usable MAC: NUD_REACHABLE, STALE, DELAY, PROBE, NOARP and PERMANENT.
_NUD_VALID = 0x02 | 0x04 | 0x08 | 0x10 | 0x40 | 0x80
_NTF_USE, _NLM_F_CREATE = 0x01, 0x400


class NextHop(NamedTuple):
    """The neighbour to which packets for a client are sent: a router, or the client itself if it is on the same network."""

    interface_index: int
    ip: bytes


LOCAL_NEXT_HOP = NextHop(0, b"")
"""The next hop of a client that runs on this host."""


def next_hop(sock: socket.socket, source: bytes, client: bytes, interface_index: int = 0) -> NextHop | None:
    """Return the next hop of a packet from `source` to `client`, like `ip route get`. Return None if there is no route."""
    bits = 8 * len(client)
    attributes = [(_RTA_DST, client), (_RTA_SRC, source), (_RTA_OIF, interface_index.to_bytes(4, sys.byteorder))]
    sock.send(
        encode_netlink_request(
            rtnl.GETROUTE, _RTMSG.pack(_address_family(client), bits, bits, 0) + rtnl.pack_attributes(attributes)
        )
    )
    kind, _flags, message = next(rtnl.split_messages(sock.recv(DATAGRAM_BYTES_MAX)))
    if kind != rtnl.NEWROUTE:
        return None
    *_, route_type = _RTMSG.unpack_from(message, 16)
    route = rtnl.parse_attributes(message, 16 + _RTMSG.size)
    if route_type == _RTN_LOCAL:
        return LOCAL_NEXT_HOP
    if route_type != _RTN_UNICAST or _RTA_OIF not in route:
        return None
    router = route.get(_RTA_GATEWAY) or route.get(_RTA_VIA, b"")[2:]
    return NextHop(int.from_bytes(route[_RTA_OIF], sys.byteorder), router or client)


def resolve_neighbours(hops: Iterable[NextHop]) -> None:
    """Make the kernel look up the MAC addresses of the neighbours `hops`, like `ip neigh replace ... use`.

    The lookup must not be left to the first packet from the failover IP. The ARP request would then name the failover IP as
    its sender, and change the neighbour's ARP cache like a gratuitous ARP. An explicit lookup names the host's own address.
    """
    with netlink_socket(socket.NETLINK_ROUTE) as line:
        for hop in hops:
            body = _NDMSG.pack(_address_family(hop.ip), hop.interface_index, 0, _NTF_USE) + rtnl.pack_attributes(
                [(_NDA_DST, hop.ip)]
            )
            with contextlib.suppress(OSError):
                line.send(encode_netlink_request(rtnl.NEWNEIGH, body, _NLM_F_CREATE))


def neighbour_macs(sock: socket.socket, hops: Iterable[NextHop]) -> dict[NextHop, bytes]:
    """Return the MAC of each of `hops` that the kernel has resolved."""
    known: dict[NextHop, bytes] = {}
    for message in request_dump(sock, rtnl.GETNEIGH, _NDMSG.pack(0, 0, 0, 0)):
        _, index, state, _ = _NDMSG.unpack_from(message, 16)
        if state & _NUD_VALID:
            entry = rtnl.parse_attributes(message, 16 + _NDMSG.size)
            known[NextHop(index, entry.get(_NDA_DST, b""))] = entry.get(_NDA_LLADDR, b"")
    return {hop: known[hop] for hop in hops if hop in known}


def _address_family(ip: bytes) -> int:
    return socket.AF_INET if len(ip) == 4 else socket.AF_INET6
