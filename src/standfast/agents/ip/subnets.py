"""Subnet arithmetic on integers. The networks of `ipaddress` are too slow to build for each of a thousand addresses."""

from __future__ import annotations

from functools import lru_cache
from ipaddress import IPv4Address, ip_address

Subnet = tuple[int, int, int]
"""The bits in an address (32 or 128), the prefix length, and the value of the prefix."""


@lru_cache(maxsize=16_384)
def ip_as_int(ip: str) -> int:
    return int(ip_address(ip))


@lru_cache(maxsize=256)
def ipv4_text(number: int) -> str:
    return str(IPv4Address(number))


def subnet_of(ip: str, prefix: int) -> Subnet:
    """Return the subnet of length `prefix` that contains `ip`."""
    bits = 128 if ":" in ip else 32
    return bits, prefix, ip_as_int(ip) >> max(0, bits - prefix)
