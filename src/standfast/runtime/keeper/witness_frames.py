"""Sends and receives the Ethernet frames in which the holder of a failover IP shares its list of witnesses.

A witness is a host outside the cluster that the holder has recently seen on the failover IP's network. Another node can query
the witnesses to test its own connectivity (agents/ip/isolation_check.py).

The frame travels on the failover IP's own network, which need not be the network of the heartbeats. If a switch drops the
frame, or the receiver runs an earlier release, the receiver relies on its own neighbours.

After the Ethernet header come a marker, the number of recipients, the number of witnesses, and 16 bytes for each address.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Callable
from ipaddress import IPv6Address

from standfast.agents.ip.ip_effects import (
    NEIGHBOURS_SHARED_WITH_PEERS_MAX,
    PROBED_NEIGHBOURS_PER_INTERFACE_MAX,
    ShareWitnesses,
    WitnessesShared,
)
from standfast.runtime.keeper.arp_ndp import FRAMES_PER_WAKEUP_MAX

ETHER_TYPE = 0x88B5
"""The first Ethernet type that IEEE 802 reserves for local experiments. Other programs may use it too, so Standfast's frames
are recognized by `_PROTOCOL_MARKER`.
"""

_PROTOCOL_MARKER = b"standfast witnesses 1"
_HEADER = struct.Struct(f"!6s6sH{len(_PROTOCOL_MARKER)}sBB")
_ADDRESS_BYTES = 16
_FRAME_BYTES_MAX = _HEADER.size + _ADDRESS_BYTES * (PROBED_NEIGHBOURS_PER_INTERFACE_MAX + NEIGHBOURS_SHARED_WITH_PEERS_MAX)


def encode(mac: bytes, effect: ShareWitnesses) -> bytes:
    header = _HEADER.pack(b"\xff" * 6, mac, ETHER_TYPE, _PROTOCOL_MARKER, len(effect.recipients), len(effect.witnesses))
    addresses = (IPv6Address(ip if ":" in ip else f"::ffff:{ip}") for ip in (*effect.recipients, *effect.witnesses))
    return (header + b"".join(address.packed for address in addresses)).ljust(60, b"\0")


def decode(interface: str, frame: bytes) -> WitnessesShared | None:
    """Parse a frame. Return None if it is malformed or belongs to another protocol."""
    if len(frame) < _HEADER.size:
        return None
    _, _, _, marker, recipients, witnesses = _HEADER.unpack_from(frame)
    end = _HEADER.size + _ADDRESS_BYTES * (recipients + witnesses)
    if (
        marker != _PROTOCOL_MARKER
        or recipients > PROBED_NEIGHBOURS_PER_INTERFACE_MAX
        or witnesses > NEIGHBOURS_SHARED_WITH_PEERS_MAX
        or len(frame) < end
    ):
        return None
    addresses = (IPv6Address(frame[at : at + _ADDRESS_BYTES]) for at in range(_HEADER.size, end, _ADDRESS_BYTES))
    ips = tuple(str(address.ipv4_mapped or address) for address in addresses)
    return WitnessesShared(interface, ips[:recipients], ips[recipients:])


class WitnessListSocket:
    """One packet socket, for all interfaces, on which nodes exchange lists of witnesses.

    A witness is a neighbouring host that a node can query to test whether it still reaches the network.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, on_shared: Callable[[WitnessesShared], None]) -> None:
        self._loop = loop
        self._on_shared = on_shared
        self._socket: socket.socket | None = None

    def open(self) -> None:
        """Start receiving. Raise OSError without CAP_NET_RAW."""
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.htons(ETHER_TYPE))
        self._loop.add_reader(self._socket.fileno(), self._on_readable, self._socket)

    def close(self) -> None:
        if self._socket is not None:
            self._loop.remove_reader(self._socket.fileno())
            self._socket.close()
            self._socket = None

    def send(self, mac: bytes, share: ShareWitnesses) -> None:
        """Broadcast the addresses of neighbouring hosts, which other nodes can query to test their own connectivity.

        `mac` is the frame's source address. Raise OSError if the interface is down.
        """
        if self._socket is not None:
            self._socket.sendto(encode(mac, share), (share.interface, ETHER_TYPE))

    def _on_readable(self, sock: socket.socket) -> None:
        # Keep only the latest frame of each interface, so that a flood cannot delay the renewal of failover IPs.
        latest: dict[str, bytes] = {}
        for _ in range(FRAMES_PER_WAKEUP_MAX):
            try:
                frame, (interface, _, packet_type, *_) = sock.recvfrom(_FRAME_BYTES_MAX)
            except OSError:
                break
            # Accept only frames that the kernel classifies as broadcasts.
            # This also drops broadcasts from a VLAN that this host has not configured, which get another packet type.
            if packet_type == socket.PACKET_BROADCAST:
                latest[interface] = frame
        for interface, frame in latest.items():
            if (event := decode(interface, frame)) is not None:
                self._on_shared(event)
