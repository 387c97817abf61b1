"""Whether a silent host is up (ICMP echo: RFC 792, RFC 4443), and whether this host can reach anybody (netdevice(7)).

A question carries a cookie of this process, so only who sees the question can answer it; the time in it comes back, so a late
answer proves no more than it should. Echo replies are not among what Linux limits by default (icmp(7), icmp_ratemask). Without
the right to a raw socket nothing is asked, and only the lack of datagrams counts, as it does where ICMP is filtered.

This host is cut off only if no interface can lead to another host. Of two hosts that are joined by one cable, both lose the
carrier when one of them dies, and the other keeps serving its clients.
"""

from __future__ import annotations

import contextlib
import fcntl
import ipaddress
import os
import socket
import struct

from standfast.engine.engine_effects import Address

COOKIE_BYTES = 8
ANSWERS_PER_WAKE = 64

_HEAD = struct.Struct("!BBHHH")
_BODY = struct.Struct(f"!{COOKIE_BYTES}sQ")
_SOL_RAW = 255
_ICMP_FILTER = 1
_IP_FREEBIND, _IPV6_FREEBIND = 15, 78
_V4_REQUEST, _V4_REPLY = 8, 0
_V6_REQUEST, _V6_REPLY = 128, 129
_TARGETS_MAX = 0xFFFF


class Echo:
    """One link's questions. Invariant: `fault` says why there is no socket exactly while `fileno()` is negative."""

    def __init__(self, local: str, cookie: bytes) -> None:
        """Never raises: where it may not ask, it does not."""
        assert len(cookie) == COOKIE_BYTES
        self._cookie = cookie
        self._is_v6 = ":" in local
        self._numbers: dict[Address, int] = {}
        self._targets: list[Address] = []
        self.fault = ""
        self._socket: socket.socket | None = None
        try:
            self._socket = self._open(local)
        except OSError as fault:
            self.fault = fault.strerror or str(fault)

    def _open(self, local: str) -> socket.socket:
        family, protocol = (socket.AF_INET6, socket.IPPROTO_ICMPV6) if self._is_v6 else (socket.AF_INET, socket.IPPROTO_ICMP)
        sock = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol)
        try:
            if self._is_v6:  # struct icmp6_filter: a bit that is set blocks its type
                words = [0xFFFFFFFF] * 8
                words[_V6_REPLY >> 5] &= ~(1 << (_V6_REPLY & 31)) & 0xFFFFFFFF
                sock.setsockopt(socket.IPPROTO_ICMPV6, 1, struct.pack("=8I", *words))
            else:
                sock.setsockopt(_SOL_RAW, _ICMP_FILTER, struct.pack("=I", ~(1 << _V4_REPLY) & 0xFFFFFFFF))
            allow_lacking_address(sock)
            sock.bind((local, 0))
        except OSError:
            sock.close()
            raise
        return sock

    def fileno(self) -> int:
        """The socket, for the loop; -1 without one."""
        return -1 if self._socket is None else self._socket.fileno()

    def close(self) -> None:
        """No more questions."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def ask(self, target: Address, asked_us: int) -> None:
        """Ask the host of `target`; a failed send counts as no answer."""
        if self._socket is None:
            return
        number = self._numbers.setdefault(target, len(self._targets))
        if number == len(self._targets):
            assert number < _TARGETS_MAX
            self._targets.append(target)
        with contextlib.suppress(OSError):
            self._socket.sendto(self.question(number, asked_us), (target[0], 0))

    def question(self, number: int, asked_us: int) -> bytes:
        """The bytes of a question to the target of that number."""
        body = _BODY.pack(self._cookie, asked_us)
        kind = _V6_REQUEST if self._is_v6 else _V4_REQUEST
        checksum = 0 if self._is_v6 else _checksum(_HEAD.pack(kind, 0, 0, 0, number) + body)  # the kernel does it for IPv6
        return _HEAD.pack(kind, 0, checksum, 0, number) + body

    def answers(self) -> list[tuple[Address, int]]:
        """Whose kernels have answered, and when they were asked."""
        out = []
        for _ in range(ANSWERS_PER_WAKE):
            if self._socket is None:
                break
            try:
                data, source = self._socket.recvfrom(2048)
            except OSError:
                break
            answer = self.answer(data, source[0])
            if answer is not None:
                out.append(answer)
        return out

    def answer(self, data: bytes, source: str) -> tuple[Address, int] | None:
        """One packet as the raw socket gives it (with its header over IPv4); None: it answers none of our questions."""
        start = 0 if self._is_v6 else (data[0] & 15) * 4 if data else 0
        if len(data) < start + _HEAD.size + _BODY.size:
            return None
        kind, code, _, _, number = _HEAD.unpack_from(data, start)
        cookie, asked_us = _BODY.unpack_from(data, start + _HEAD.size)
        if (kind, code, cookie) != (_V6_REPLY if self._is_v6 else _V4_REPLY, 0, self._cookie) or number >= len(self._targets):
            return None
        target = self._targets[number]
        return (target, asked_us) if _same_host(target[0], source) else None


def allow_lacking_address(sock: socket.socket) -> None:
    """Let it be bound to an address that this host gets later (ip(7), IP_FREEBIND; linux/in6.h has that of IPv6)."""
    if sock.family == socket.AF_INET6:
        sock.setsockopt(socket.IPPROTO_IPV6, _IPV6_FREEBIND, 1)
    else:
        sock.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)


def _same_host(one: str, other: str) -> bool:
    try:
        return ipaddress.ip_address(one.partition("%")[0]) == ipaddress.ip_address(other.partition("%")[0])
    except ValueError:
        return one == other


def _checksum(data: bytes) -> int:
    """RFC 1071, of an even number of bytes."""
    total: int = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total > 0xFFFF:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


_SIOCGIFFLAGS, _SIOCGIFADDR = 0x8913, 0x8915
_UP, _LOOPBACK, _RUNNING, _NO_ARP = 0x1, 0x8, 0x40, 0x80
_REQUEST, _FLAGS = struct.Struct("256s"), struct.Struct("=16xH")
_PORTS = "/sys/class/net/{}/brif"
_DEVICE = "/sys/class/net/{}/device"


def cut_off() -> str:
    """Why this host reaches nobody; "" where an interface with an address has a carrier."""
    faults: list[str] = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as endpoint:
        with_ipv6 = _with_ipv6()
        for _, name in socket.if_nameindex():
            flags = _flags(endpoint, name)
            if flags & (_LOOPBACK | _NO_ARP) or _joins_guests_only(name):
                continue
            if not flags & _UP:
                faults.append(f"{name} is off")
            elif not flags & _RUNNING:
                faults.append(f"{name} has no carrier")
            elif not (name in with_ipv6 or _has_ipv4(endpoint, name)):
                faults.append(f"{name} has no address")
            else:
                return ""
    return ", ".join(faults[:4]) or "it has no network interface"


def _flags(endpoint: socket.socket, name: str) -> int:
    with contextlib.suppress(OSError):  # it has just gone
        return int(_FLAGS.unpack_from(fcntl.ioctl(endpoint, _SIOCGIFFLAGS, _REQUEST.pack(name.encode())))[0])
    return 0


def _has_ipv4(endpoint: socket.socket, name: str) -> bool:
    with contextlib.suppress(OSError):
        fcntl.ioctl(endpoint, _SIOCGIFADDR, _REQUEST.pack(name.encode()))
        return True
    return False


def _with_ipv6() -> frozenset[str]:
    """/proc/net/if_inet6: address, index, prefix length, scope (0: global), flags, name."""
    with contextlib.suppress(OSError), open("/proc/net/if_inet6", encoding="ascii") as table:
        rows = [line.split() for line in table]
        return frozenset(row[5] for row in rows if row[3] == "00")
    return frozenset()


def _joins_guests_only(name: str) -> bool:
    """Whether it is a bridge without a network card (docker0, virbr0): it has a carrier while a guest runs."""
    try:
        ports = os.listdir(_PORTS.format(name))
    except OSError:
        return False
    return not any(os.path.exists(_DEVICE.format(port)) for port in ports)
