"""Notices when a new host appears in the kernel's neighbour (ARP) table.

Nodes test their own connectivity by probing hosts on the network. The node that holds a failover IP sends the other nodes a
short list of hosts to probe. This module lets it add a new host to that list at once.

The netlink socket is open only while the list for some interface has room for more hosts.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable, Container

from standfast.base.byte_reader import Malformed
from standfast.runtime.keeper import netlink_messages as rtnl
from standfast.runtime.keeper.arp_ndp import FRAMES_PER_WAKEUP_MAX

_RTMGRP_NEIGH = 0x4
_NOTIFICATION_BYTES_MAX = 4096


class NewNeighbourWatcher:
    """Waits for a new or newly confirmed entry in an interface's neighbour (ARP) table, and then calls a callback once."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._socket: socket.socket | None = None
        self._waiting: dict[int, tuple[Container[str], Callable[[], object]]] = {}

    def wait(self, interface_index: int, ignored_ips: Container[str], on_neighbour: Callable[[], object]) -> None:
        """Call `on_neighbour` when the kernel learns of a neighbour on the interface `interface_index`, other than `ignored_ips`.

        This replaces any earlier callback for that interface. Raises OSError.
        """
        if self._socket is None:
            self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
            self._socket.bind((0, _RTMGRP_NEIGH))
            self._loop.add_reader(self._socket.fileno(), self._on_readable, self._socket)
        self._waiting[interface_index] = (ignored_ips, on_neighbour)

    def close(self) -> None:
        self._waiting.clear()
        if self._socket is not None:
            self._loop.remove_reader(self._socket.fileno())
            self._socket.close()
            self._socket = None

    def _on_readable(self, sock: socket.socket) -> None:
        # Ignore errors such as a lost netlink notification (ENOBUFS).
        # The other nodes then learn of the new neighbour later, when the failover IP is next announced.
        with contextlib.suppress(OSError, Malformed):
            for _ in range(FRAMES_PER_WAKEUP_MAX):
                for kind, _flags, message in rtnl.split_messages(sock.recv(_NOTIFICATION_BYTES_MAX)):
                    if kind == rtnl.NEWNEIGH:
                        self._on_neighbour_message(message)
        if not self._waiting:
            self.close()

    def _on_neighbour_message(self, message: bytes) -> None:
        index = rtnl.neighbour_interface_index(message)
        if index not in self._waiting:
            return
        ignored_ips, on_neighbour = self._waiting[index]
        neighbour = rtnl.parse_neighbour_message(message)
        if neighbour is not None and neighbour.ip not in ignored_ips:
            del self._waiting[index]
            on_neighbour()
