"""Tests from a standby whether the network delivers anything to a failover IP that another node holds.

A cloud, or a switch with source guard, passes only the addresses that it has assigned to a host. The holder cannot notice that.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import time
from collections.abc import Callable, Sequence

from standfast.diagnosis.readiness_report import Delivery
from standfast.runtime.engine.reachable_hosts import PING_COOKIE_BYTES, PingSocket
from standfast.runtime.keeper.arp_ndp import arp_request, nd_solicitation, parse_sender_ip
from standfast.runtime.readiness.host_network import HostNetworkSnapshot, normal_address

TESTED_ADDRESSES_MAX = 4
"""How many failover IPs are tested. A sample is enough, because a filter drops them all, and each failed test takes a second."""
REQUESTS, ANSWER_WAIT_S = 5, 0.2
_ETH_ARP, _ETH_IPV6 = 0x0806, 0x86DD
_FRAME_BYTES_MAX = 128


class DeliveryTest:
    """Compares the answers at a failover IP with those at an address of its holder's own."""

    def __init__(self, network: HostNetworkSnapshot) -> None:
        self._network = network
        self._tests_left = TESTED_ADDRESSES_MAX

    def run(self, address: str, nic: str, source: str, holder_addresses: Sequence[str]) -> Delivery | None:
        """Return how the delivery to `address` fails. Return None if it works, or if the holder's own address fails too.

        `source` is this host's own address in the network of `address`, or "" if it has none.
        """
        address = normal_address(address)
        if not self._tests_left or not (own := self._comparable_address(address, nic, holder_addresses)):
            return None
        self._tests_left -= 1
        interface = self._network.connected_route(own)["dev"]

        def is_only_own_answered(ask: Callable[[Sequence[str]], set[str]]) -> bool:
            return all(ask((own, address)) == {own} for _ in range(REQUESTS))

        if source and is_only_own_answered(lambda addresses: ask_neighbours(interface, source, addresses)):
            return Delivery.NO_NEIGHBOUR
        return Delivery.NO_ECHO if is_only_own_answered(ping) else None

    def _comparable_address(self, address: str, nic: str, holder_addresses: Sequence[str]) -> str:
        """Return the holder's address in the network of `address`. If this host is not in that network, return one on `nic`."""
        wanted = self._network.connected_route(address)
        if not (address and (wanted or nic)):
            return ""
        for own in (each for each in holder_addresses if (":" in each) == (":" in address)):
            route = self._network.connected_route(own)
            if route and nic in ("", route["dev"]) and (not wanted or wanted == route):
                return own
        return ""


def ask_neighbours(interface: str, source: str, addresses: Sequence[str]) -> set[str]:
    """Return those of `addresses` that answer ARP or neighbour discovery within ANSWER_WAIT_S. No host's firewall suppresses ARP.

    These are a client's requests. A probe, which has no source, would tell the holder that this node wants its address.
    Without CAP_NET_RAW, or without Ethernet, the result is empty.
    """
    protocol, build_request = (_ETH_IPV6, nd_solicitation) if ":" in source else (_ETH_ARP, arp_request)
    with contextlib.suppress(OSError), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as line:
        line.bind((interface, protocol))
        if len(mac := line.getsockname()[4]) != 6:
            return set()
        for address in addresses:
            line.send(build_request(mac, source, address))

        def read() -> list[str]:
            ip, is_reply = parse_sender_ip(line.recv(_FRAME_BYTES_MAX)) or ("", False)
            return [ip] * is_reply

        return _answers(line.fileno(), read, addresses)
    return set()


def ping(addresses: Sequence[str]) -> set[str]:
    """Return those of `addresses`, which are of one IP version, that answer a ping within ANSWER_WAIT_S."""
    anywhere = "::" if ":" in addresses[0] else "0.0.0.0"  # noqa: S104
    with contextlib.closing(PingSocket(anywhere, os.urandom(PING_COOKIE_BYTES))) as line:
        if line.fault:
            return set()
        for address in addresses:
            line.ping((address, 0), 0)
        return _answers(line.fileno(), lambda: [target[0] for target, _ in line.read_replies()], addresses)


def _answers(descriptor: int, read: Callable[[], list[str]], addresses: Sequence[str]) -> set[str]:
    answered: set[str] = set()
    end_s = time.monotonic() + ANSWER_WAIT_S
    while len(answered) < len(addresses) and (left_s := end_s - time.monotonic()) > 0:
        if select.select([descriptor], [], [], left_s)[0]:
            answered.update(each for each in read() if each in addresses)
    return answered
