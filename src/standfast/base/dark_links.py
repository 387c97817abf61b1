"""The transient node attribute that lists the failover IPs whose clients a node does not reach (agents/ip/reach.py)."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

DARK_LINKS_ATTRIBUTE = "#dark-links"
"""Its value reads like `eth0/no-carrier/vip,ip2 eth1/down/rep`."""


class LinkFault(StrEnum):
    """Why a link carries no traffic. The values are part of the attribute, and of the keeper's messages."""

    NO_CARRIER = "no-carrier"
    SILENT = "silent"  # The carrier is back, but no host answers.
    DOWN = "down"
    GONE = "gone"
    NO_ROUTE = "no-route"  # The host has lost its own address in the network of the failover IP.


class DarkLink(NamedTuple):
    """An interface that carries no traffic, and the ids of the failover IPs that need it."""

    interface: str
    fault: LinkFault
    resources: tuple[str, ...]

    @property
    def state(self) -> str:
        return f"{self.interface} {_STATES[self.fault]}"


DarkLinks = tuple[DarkLink, ...]

_STATES = {
    LinkFault.NO_CARRIER: "has no carrier",
    LinkFault.SILENT: "has its carrier again, but no host answers there",
    LinkFault.DOWN: "is set down",
    LinkFault.GONE: "is gone",
    LinkFault.NO_ROUTE: "has lost its own address in that network",
}


def format_dark_links(links: DarkLinks) -> str:
    return " ".join(f"{link.interface}/{link.fault}/{','.join(link.resources)}" for link in links)


def parse_dark_links(text: str) -> DarkLinks:
    """Read the value of DARK_LINKS_ATTRIBUTE. Malformed words are skipped, because any user may write a node attribute."""
    words = (word.split("/") for word in text.split())
    valid = (parts for parts in words if len(parts) == 3 and parts[1] in _STATES)
    return tuple(DarkLink(interface, LinkFault(fault), tuple(ids.split(","))) for interface, fault, ids in valid)
