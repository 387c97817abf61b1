"""Resolves the names by which the servers of a database reach each other."""

from __future__ import annotations

import contextlib
import ipaddress
import socket
from collections.abc import Iterable


def addresses_of(names: Iterable[str]) -> list[str]:
    """Return the addresses of these host names. Debian gives a host's own name an address on loopback, which is left out."""
    found = []
    for name in names:
        with contextlib.suppress(OSError, UnicodeError):
            found += [str(each[4][0]) for each in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)]
    return [each for each in dict.fromkeys(found) if not ipaddress.ip_address(each).is_loopback and "%" not in each]
