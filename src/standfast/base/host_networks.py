"""What decides whether a host can hold a failover IP."""

from __future__ import annotations

import ipaddress
from typing import NamedTuple


class HostNetworks(NamedTuple):
    """The names of a host's interfaces, and the networks that it reaches without a gateway, such as `10.0.0.0/24`."""

    interfaces: tuple[str, ...]
    connected: tuple[str, ...]

    def reaches(self, ip: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bool:
        return any(ip in ipaddress.ip_network(each) for each in self.connected)
