"""Tests from a standby whether the network delivers anything to a failover IP that another node holds.

A cloud, or a switch with source guard, passes only the addresses that it has assigned to a host. The holder cannot notice that.
"""

from __future__ import annotations

import contextlib
import select
import socket
import struct
import time
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network

from standfast.runtime.readiness.host_network import HostNetworkSnapshot

TESTED_ADDRESSES_MAX = 4
"""How many failover IPs are tested. A sample is enough, because a filter drops them all, and each failed test takes a second."""
REQUESTS, ANSWER_WAIT_S = 5, 0.2
_ETH_ARP, _ARP_REQUEST, _ARP_REPLY = 0x0806, 1, 2
_ARP_PACKET = struct.Struct("!HHBBH6s4s6s4s")


class DeliveryTest:
    """Asks by ARP, which no host's firewall suppresses. `peer_addresses` has the cluster addresses of each other node."""

    def __init__(self, network: HostNetworkSnapshot, peer_addresses: Mapping[str, Sequence[str]]) -> None:
        self._network, self._peer_addresses = network, peer_addresses
        self._tests_left = TESTED_ADDRESSES_MAX

    def is_undelivered(self, address: str, nic: str, holder: str) -> bool:
        """Return True if `holder` answers every request for its own address in that network, but none for `address`."""
        route = self._network.connected_route(address)
        if ":" in address or not self._tests_left or "prefsrc" not in route or nic not in ("", route["dev"]):
            return False
        network = IPv4Network(route["dst"], strict=False)
        own = next((each for each in self._peer_addresses.get(holder, ()) if _is_in(each, network)), "")
        if not own:
            return False
        self._tests_left -= 1
        return all(ask_by_arp(route["dev"], route["prefsrc"], (own, address)) == {own} for _ in range(REQUESTS))


def ask_by_arp(interface: str, source: str, addresses: Sequence[str]) -> set[str]:
    """Return those of `addresses` that answer within ANSWER_WAIT_S. Without CAP_NET_RAW, or without Ethernet, none does.

    These are a client's requests. A probe, which has no source, would tell the holder that this node wants its address.
    """
    answered: set[str] = set()
    with contextlib.suppress(OSError), socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as line:
        line.bind((interface, _ETH_ARP))
        sender = line.getsockname()[4], socket.inet_aton(source)
        for address in addresses:
            request = _ARP_PACKET.pack(1, 0x0800, 6, 4, _ARP_REQUEST, *sender, bytes(6), socket.inet_aton(address))
            line.sendto(request, (interface, _ETH_ARP, 0, 0, b"\xff" * 6))
        end_s = time.monotonic() + ANSWER_WAIT_S
        while len(answered) < len(addresses) and (left_s := end_s - time.monotonic()) > 0:
            if select.select([line], [], [], left_s)[0]:
                *_, operation, _, claimed, _, _ = _ARP_PACKET.unpack(line.recv(_ARP_PACKET.size).ljust(_ARP_PACKET.size, b"\0"))
                if operation == _ARP_REPLY and socket.inet_ntoa(claimed) in addresses:
                    answered.add(socket.inet_ntoa(claimed))
    return answered


def _is_in(address: str, network: IPv4Network) -> bool:
    try:
        return IPv4Address(address) in network
    except ValueError:
        return False
