"""Watches the virtual machines as a client on their switch.

It records whether an address answers pings, which hosts answer ARP for it, and which hosts run a service that must not run twice.

    with ClientView(machines.folder, "172.16.0.100") as view:
        since_s = time.monotonic()
        ...
        view.longest_gap_s(since_s)         # longest time without a ping reply
        view.holders.together_s(since_s)    # how long two hosts answered for the address

The service (LIFE, a systemd unit) sends its host name to the client ten times a second, so that every instance is seen.
"""

from __future__ import annotations

import contextlib
import ctypes
import itertools
import os
import select
import socket
import struct
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from tests.machines.machines import CLIENT, SWITCH, host_of

LIFE_PORT = 9999
LIFE = f"""[Unit]
Description=Tells the client that it lives
[Service]
ExecStart=/bin/bash -c 'exec 3<>/dev/udp/{CLIENT}/{LIFE_PORT}; while :; do echo $HOSTNAME $$$$ >&3; read -t 0.1 -u 3; done'
"""
ASKED_EVERY_S = 0.02
ARP_EVERY_S = 0.05
SILENT_S = 0.5
"""A host or process that is silent for this long counts as having released the address, or as having exited."""
_REQUEST = struct.Struct("!BBHHH")
_ARP = struct.Struct("!HHBBH6s4s6s4s")
_CLONE_NEWNET = 0x40000000
T = TypeVar("T")


@dataclass
class Spans:
    """The time spans during which each sender was heard."""

    of: dict[str, list[list[float]]] = field(default_factory=dict)

    def heard(self, who: str, now_s: float) -> None:
        """Record that `who` was heard at `now_s`."""
        spans = self.of.setdefault(who, [])
        if spans and now_s - spans[-1][1] < SILENT_S:
            spans[-1][1] = now_s
        else:
            spans.append([now_s, now_s])

    def since(self, since_s: float) -> dict[str, list[tuple[float, float]]]:
        """Return each sender's spans after `since_s`. A span that began earlier is cut off at `since_s`."""
        cut = {who: [(max(begin, since_s), end) for begin, end in spans if end > since_s] for who, spans in self.of.items()}
        return {who: spans for who, spans in cut.items() if spans}

    def together_s(self, since_s: float) -> float:
        """Return for how many seconds after `since_s` at least two senders were heard at once."""
        edges = [edge for spans in self.since(since_s).values() for begin, end in spans for edge in ((begin, 1), (end, -1))]
        total_s, count, before_s = 0.0, 0, 0.0
        for at_s, change in sorted(edges):
            total_s += at_s - before_s if count > 1 else 0
            count, before_s = count + change, at_s
        return total_s

    def now(self) -> list[str]:
        """Return the senders that were heard within the last SILENT_S."""
        return [who for who, spans in self.of.items() if time.monotonic() - spans[-1][1] < SILENT_S]


class ClientView:
    """Watches an address and the service from the client's network namespace, in a background thread."""

    def __init__(self, folder: Path, address: str) -> None:
        self.holders, self.lives = Spans(), Spans()
        """`holders` is keyed by host name. `lives`, the instances of the service, is keyed by host name and process id."""
        self._address = address
        self._answers = [time.monotonic()]
        self._ends = threading.Event()
        self._ping, self._arp, self._heard = in_namespace(folder, _sockets)
        self._thread = threading.Thread(target=self._look, daemon=True)
        self._thread.start()

    def __enter__(self) -> ClientView:
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        self._thread.join()
        for each in (self._ping, self._arp, self._heard):
            each.close()

    def longest_gap_s(self, since_s: float) -> float:
        """Return the longest time without a ping reply, among the gaps that end after `since_s`. An ongoing gap counts too."""
        times = [*self._answers, time.monotonic()]
        return max(later - earlier for earlier, later in itertools.pairwise(times) if later > since_s)

    def _look(self) -> None:
        next_ping_s = next_arp_s = 0.0
        own = self._arp.getsockname()[4]
        asks = own, socket.inet_aton(CLIENT), bytes(6), socket.inet_aton(self._address)
        request = b"\xff" * 6 + own + b"\x08\x06" + _ARP.pack(1, 0x800, 6, 4, 1, *asks)
        for number in itertools.count():
            if self._ends.is_set():
                return
            if time.monotonic() >= next_arp_s:
                self._arp.send(request)
                next_arp_s = time.monotonic() + ARP_EVERY_S
            _send(self._ping, _echo(number & 0xFFFF), self._address)
            next_ping_s = time.monotonic() + ASKED_EVERY_S
            while (left_s := next_ping_s - time.monotonic()) > 0:
                for ready in select.select([self._ping, self._arp, self._heard], [], [], left_s)[0]:
                    self._take(ready)

    def _take(self, ready: socket.socket) -> None:
        data, sender = ready.recvfrom(2000)
        now_s = time.monotonic()
        if ready is self._heard:
            self.lives.heard(data.decode().strip(), now_s)
        elif ready is self._arp:
            _, _, _, _, kind, mac, address, _, _ = _ARP.unpack_from(data, 14)
            if kind == 2 and address == socket.inet_aton(self._address):
                self.holders.heard(host_of(mac.hex(":")), now_s)
        elif sender[0] == self._address and data[20] == 0:
            self._answers.append(now_s)


def _sockets() -> tuple[socket.socket, socket.socket, socket.socket]:
    ping = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
    arp = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0806))
    arp.bind((SWITCH, 0x0806))
    heard = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    heard.bind((CLIENT, LIFE_PORT))
    return ping, arp, heard


def in_namespace(folder: Path, make: Callable[[], T]) -> T:
    """Call `make` in the network namespace of the client, and return its result.

    Only a temporary thread enters the namespace. A socket stays in the namespace in which it was created.
    """
    made: list[T] = []

    def go() -> None:
        namespace = os.open(f"/proc/{(folder / 'namespace').read_text()}/ns/net", os.O_RDONLY)
        if ctypes.CDLL(None, use_errno=True).setns(namespace, _CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")
        os.close(namespace)
        made.append(make())

    thread = threading.Thread(target=go)
    thread.start()
    thread.join()
    return made[0]


def _send(ping: socket.socket, packet: bytes, address: str) -> None:
    with contextlib.suppress(OSError):  # no host has the address
        ping.sendto(packet, (address, 0))


def _echo(number: int) -> bytes:
    packet = _REQUEST.pack(8, 0, 0, os.getpid() & 0xFFFF, number)
    total = sum(struct.unpack("!4H", packet))
    return _REQUEST.pack(8, 0, ~(total + (total >> 16)) & 0xFFFF, os.getpid() & 0xFFFF, number)
