"""The Ethernet frame with which two nodes signal each other while a failover IP moves between them as planned.

Its payload is a marker and the signal, READY or RELEASED (agents/ip/direct_handover.py).
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Callable

from standfast.agents.ip.direct_handover import CONCURRENT_HANDOVERS_MAX
from standfast.agents.ip.ip_effects import HANDOVER_SIGNAL_BYTES, HandoverSignalHeard, SendHandoverSignal
from standfast.runtime.keeper.packet_sockets import read_frames

ETHER_TYPE = 0x88B6
"""The EtherType of the frames that nodes exchange while they move a failover IP.

IEEE 802 reserves this value for local experiments, so other software may use it too. A marker in the payload
identifies Standfast's frames.
"""

_PROTOCOL_MARKER = b"standfast handover 1"
_FRAME_STRUCT = struct.Struct(f"!6s6sH{len(_PROTOCOL_MARKER)}s{HANDOVER_SIGNAL_BYTES}s")


def encode(mac: bytes, signal: bytes) -> bytes:
    return _FRAME_STRUCT.pack(b"\xff" * 6, mac, ETHER_TYPE, _PROTOCOL_MARKER, signal).ljust(60, b"\0")


def decode(frame: bytes) -> HandoverSignalHeard | None:
    """Parse a frame. Return None if it is malformed or belongs to another protocol."""
    if len(frame) < _FRAME_STRUCT.size:
        return None
    _, _, _, marker, signal = _FRAME_STRUCT.unpack_from(frame)
    return HandoverSignalHeard(signal) if marker == _PROTOCOL_MARKER else None


class HandoverSocket:
    """One packet socket, for all interfaces, on which two nodes signal each other during a planned move of a failover IP."""

    def __init__(self, loop: asyncio.AbstractEventLoop, on_heard: Callable[[list[HandoverSignalHeard]], None]) -> None:
        self._loop = loop
        self._on_heard = on_heard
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

    def send(self, mac: bytes, send: SendHandoverSignal) -> None:
        """Broadcast a signal about a failover IP's handover, with `mac` as its source. Raise OSError if the interface is down."""
        if self._socket is not None:
            self._socket.sendto(encode(mac, send.signal), (send.interface, ETHER_TYPE))

    def _on_readable(self, sock: socket.socket) -> None:
        """Handle one batch of signals. The event loop calls this again if more are waiting, after other work has had its turn."""
        frames = dict.fromkeys(read_frames(sock, 2 * CONCURRENT_HANDOVERS_MAX))
        self._on_heard([event for event in map(decode, frames) if event is not None])
