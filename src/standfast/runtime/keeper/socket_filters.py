"""Classic BPF programs with which the kernel drops what the keeper need not read (Documentation/networking/filter.rst).

A program may accept too much, because Python checks each frame again. It must never reject a frame that matters.
"""

from __future__ import annotations

import ctypes
import socket
import struct
from collections.abc import Iterable

from standfast.agents.ip.subnets import ip_as_int
from standfast.runtime.keeper import netlink_messages as rtnl

ADDRESS_RANGES_MAX = 128
"""The most address ranges in one program. A program and its replacement must both fit into net.core.optmem_max, which is
20 kB before Linux 6.9.
"""

BpfInstruction = tuple[int, int, int, int]
"""The opcode, how many instructions to skip if a comparison is true and if it is false, and the operand."""
Program = tuple[BpfInstruction, ...]

_LD_W, _LD_H, _LD_B = 0x20, 0x28, 0x30  # These load a word, half word or byte from an absolute offset, in network byte order.
_LD_IMM, _LDX_IMM, _TAX, _RET = 0x00, 0x01, 0x07, 0x06
_JEQ, _JEQ_X, _JGT, _JGE, _JSET = 0x15, 0x1D, 0x25, 0x35, 0x45
_FIND_NETLINK_ATTRIBUTE = (_LD_W, 0, 0, 0xFFFF_F00C)  # SKF_AD_NLATTR searches from offset A for the type X.
_ACCEPT, _REJECT = (_RET, 0, 0, 0xFFFF), (_RET, 0, 0, 0)
_SO_ATTACH_FILTER = 26

# The offsets of fields in an Ethernet frame. For an IPv6 address, only the last 32 bits are compared.
_ARP_OPERATION, _ARP_SENDER, _ARP_TARGET = 20, 28, 38
_IPV4_PROTOCOL, _IPV4_DESTINATION, _ICMP_TYPE = 23, 30, 34
_IPV6_NEXT_HEADER, _IPV6_SOURCE_START, _IPV6_DESTINATION, _ICMPV6_TYPE, _ND_TARGET = 20, 22, 50, 54, 74
_ARP_REQUEST, _ECHO_REPLY, _SOLICITATION, _ADVERTISEMENT = 1, 0, 135, 136

# The offsets of fields in a netlink message. Linux puts IFA_ADDRESS first (inet_fill_ifaddr).
_NL_TYPE, _NL_FLAGS, _NL_SEQUENCE, _NL_PORT, _IFA_ADDRESS = 4, 6, 8, 12, 28
_RTM_PROTOCOL, _RTM_TYPE, _RTM_ATTRIBUTES = 21, 23, 28


def attach_filter(sock: socket.socket, program: Program) -> None:
    code = b"".join(struct.pack("=HBBI", *instruction) for instruction in program)
    buffer = ctypes.create_string_buffer(code, len(code))
    sock.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HL", len(program), ctypes.addressof(buffer)))


def accept_all_filter() -> Program:
    """Return a program that accepts every frame of the socket's Ethernet type."""
    return (_ACCEPT,)


def arp_filter(ips: Iterable[str]) -> Program:
    """Return a program that accepts ARP frames sent from one of `ips`, and ARP probes for one of `ips`."""
    return ((_LD_W, 0, 0, _ARP_SENDER), (_JEQ, 0, 1, 0), (_LD_W, 0, 0, _ARP_TARGET), *_accept_ips(ips, 4), _REJECT)


def arp_request_filter(ips: Iterable[str]) -> Program:
    """Return a program that accepts ARP requests for one of `ips`, except probes and gratuitous ARP."""
    return (
        *_require(_LD_H, _ARP_OPERATION, _ARP_REQUEST),
        *_exclude_zero(_ARP_SENDER),
        (_TAX, 0, 0, 0),
        (_LD_W, 0, 0, _ARP_TARGET),
        (_JEQ_X, 0, 1, 0),
        _REJECT,
        *_accept_ips(ips, 4),
        _REJECT,
    )


def nd_filter() -> Program:
    """Return a program that accepts all neighbour solicitations and advertisements."""
    return (*_require_icmpv6(_SOLICITATION, _ADVERTISEMENT), _ACCEPT)


def nd_claim_filter(ips: Iterable[str]) -> Program:
    """Return a program that accepts advertisements of one of `ips`, and duplicate address detection for one of `ips`."""
    from_unspecified = _require(_LD_W, _IPV6_SOURCE_START, 0)
    return (
        *_require_icmpv6(_SOLICITATION, _ADVERTISEMENT),
        (_JEQ, len(from_unspecified), 0, _ADVERTISEMENT),
        *from_unspecified,
        (_LD_W, 0, 0, _ND_TARGET),
        *_accept_ips(ips, 6),
        _REJECT,
    )


def nd_solicitation_filter(ips: Iterable[str]) -> Program:
    """Return a program that accepts neighbour solicitations for one of `ips`, except duplicate address detection."""
    from_a_host = _exclude_zero(_IPV6_SOURCE_START)
    return (*_require_icmpv6(_SOLICITATION), *from_a_host, (_LD_W, 0, 0, _ND_TARGET), *_accept_ips(ips, 6), _REJECT)


def echo_reply_filter() -> Program:
    """Return a program that accepts ICMP echo replies."""
    return (*_require(_LD_B, _IPV4_PROTOCOL, socket.IPPROTO_ICMP), *_require(_LD_B, _ICMP_TYPE, _ECHO_REPLY), _ACCEPT)


def failover_ip_traffic_filter(ips: Iterable[str], version: int) -> Program:
    """Return a program that accepts packets of this IP `version` to one of `ips`. For IPv4, it also accepts echo replies."""
    if version == 4:
        return ((_LD_W, 0, 0, _IPV4_DESTINATION), *_accept_ips(ips, 4), *echo_reply_filter())
    return ((_LD_W, 0, 0, _IPV6_DESTINATION), *_accept_ips(ips, 6), _REJECT)


def netlink_address_change_filter(ips: Iterable[str]) -> Program:
    """Return a program for a netlink socket that accepts only messages about these IPv4 addresses."""
    return ((_LD_W, 0, 0, _IFA_ADDRESS), *_accept_ips(ips, 4), _REJECT)


def netlink_notification_filter(own_port: int) -> Program:
    """Return a program for a netlink socket that drops the two kinds of notification that come in masses.

    One kind is the renewals that were requested from `own_port`. Only IPv4 names the request in its notifications. The other
    is the routes that netlink_messages.py would ignore: a routing daemon's, those with a gateway but no source address, and
    the local route that comes and goes with each address.
    """
    return (
        (_LD_H, 0, 0, _NL_TYPE),
        (_JEQ, 7, 0, socket.htons(rtnl.NEWROUTE)),
        (_JEQ, 6, 0, socket.htons(rtnl.DELROUTE)),
        (_LD_W, 0, 0, _NL_PORT),
        (_JEQ, 0, 3, socket.htonl(own_port)),
        (_LD_W, 0, 0, _NL_SEQUENCE),
        (_JEQ, 0, 1, socket.htonl(rtnl.RENEWAL_SEQUENCE)),
        _REJECT,
        _ACCEPT,
        *_require(_LD_B, _RTM_PROTOCOL, *rtnl.HOST_ROUTE_PROTOCOLS),
        *_require(_LD_B, _RTM_TYPE, rtnl.UNICAST),
        (_LD_H, 0, 0, _NL_FLAGS),
        (_JSET, 0, 1, socket.htons(rtnl.REPLACE_FLAG)),  # The route may have replaced one that the keeper tracks.
        _ACCEPT,
        *_if_route_has(rtnl.RTA_PREFSRC, _ACCEPT),
        *_if_route_has(rtnl.RTA_GATEWAY, _REJECT),
        *_if_route_has(rtnl.RTA_MULTIPATH, _REJECT),
        _ACCEPT,
    )


def _if_route_has(attribute: int, verdict: BpfInstruction) -> Program:
    return ((_LD_IMM, 0, 0, _RTM_ATTRIBUTES), (_LDX_IMM, 0, 0, attribute), _FIND_NETLINK_ATTRIBUTE, (_JEQ, 1, 0, 0), verdict)


def _require(load: int, offset: int, *values: int) -> Program:
    """Return instructions that load a field, and reject the frame unless the field has one of `values`."""
    return ((load, 0, 0, offset), *((_JEQ, len(values) - at, 0, value) for at, value in enumerate(values)), _REJECT)


def _require_icmpv6(*types: int) -> Program:
    return (*_require(_LD_B, _IPV6_NEXT_HEADER, socket.IPPROTO_ICMPV6), *_require(_LD_B, _ICMPV6_TYPE, *types))


def _exclude_zero(offset: int) -> Program:
    return ((_LD_W, 0, 0, offset), (_JEQ, 0, 1, 0), _REJECT)


def _accept_ips(ips: Iterable[str], version: int) -> Program:
    """Return instructions that accept the frame if the loaded word is the end of one of the `ips` of this IP `version`."""
    words = sorted({ip_as_int(ip) & 0xFFFF_FFFF for ip in ips if (":" in ip) == (version == 6)})
    program: list[BpfInstruction] = []
    for low, high in _covering_ranges(words):
        program += [(_JGT, 2, 0, high), (_JGE, 0, 1, low), _ACCEPT]
    return tuple(program)


def _covering_ranges(words: list[int]) -> list[tuple[int, int]]:
    """Return at most ADDRESS_RANGES_MAX ranges that contain the sorted `words`, and as few other numbers as possible."""
    if not words:
        return []
    gaps = [at for at in range(1, len(words)) if words[at] - words[at - 1] > 1]
    gaps.sort(key=lambda at: words[at - 1] - words[at])
    starts = [0, *sorted(gaps[: ADDRESS_RANGES_MAX - 1])]
    return [(words[start], words[end - 1]) for start, end in zip(starts, [*starts[1:], len(words)], strict=True)]
