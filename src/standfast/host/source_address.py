"""Asks the kernel from which of this host's addresses it would reach another host."""

from __future__ import annotations

import socket

_ANY_PORT = 9


def source_address_for(ip: str) -> str:
    """Return the source address of this host's packets to `ip`, or "" if there is no route. Nothing is sent."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET, socket.SOCK_DGRAM) as endpoint:
            endpoint.connect((ip, _ANY_PORT))
            return str(endpoint.getsockname()[0])
    except OSError:
        return ""
