"""Decides which routes to restore after the kernel has deleted them along with a failover IP."""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Iterator
from dataclasses import replace
from ipaddress import IPv4Interface

from standfast.agents.ip.address_place import is_unleased_host_address
from standfast.agents.ip.ip_effects import NetworkState, RouteWithSourceAddress
from standfast.base.ids import US_PER_S

WAIT_FOR_CONFIGURATION_US = 60 * US_PER_S
"""How long a new keeper waits to learn that the source of a lost route is a failover IP."""

WAITING_ROUTES_MAX = 1024


class LostRoutes:
    """Selects the lost routes whose source was a failover IP. Other routes are not the cluster's to restore.

    A new keeper knows only the addresses that it adopts. It learns the others, such as those in maintenance, from the manager's
    first requests. During its first minute, it therefore keeps the routes with an unknown source. After that it discards them,
    so that configuring a host's former address as a failover IP does not bring old routes back.
    """

    def __init__(self) -> None:
        self._waiting: list[RouteWithSourceAddress] = []
        self._wait_until_us: int | None = None

    def select(
        self, now_us: int, newly_lost: Iterable[RouteWithSourceAddress], failover_ips: Container[str]
    ) -> list[RouteWithSourceAddress]:
        """Return the routes, newly lost or still waiting, whose source is in `failover_ips`. Each is returned only once."""
        if self._wait_until_us is None:
            self._wait_until_us = now_us + WAIT_FOR_CONFIGURATION_US
        if now_us >= self._wait_until_us:
            self._waiting.clear()
        lost = [*self._waiting, *newly_lost]
        self._waiting = [route for route in lost if route.source not in failover_ips][:WAITING_ROUTES_MAX]
        return [route for route in lost if route.source in failover_ips]


def routes_to_restore(
    lost_routes: Iterable[RouteWithSourceAddress], held_ips: Collection[str], network: NetworkState
) -> Iterator[RouteWithSourceAddress]:
    """Yield the routes to add again, out of those that the kernel deleted along with their source address, a failover IP.

    If the host holds that failover IP again (`held_ips`), all its routes are restored unchanged.

    Otherwise only the host's original routes are restored, with the host's own address as their source. Without them the host
    would stay off its network: IPsrcaddr's stop action does nothing once the failover IP is gone.

    Directly connected routes come first, because a route through a gateway needs one.
    """
    for route in sorted(lost_routes, key=lambda route: not route.is_connected):
        if route.source in held_ips:
            yield route
        elif route.is_hosts_own and not route.is_connected:
            yield replace(route, source="")
        elif route.is_hosts_own:
            own = (
                IPv4Interface(f"{a.ip}/{a.prefix}") for a in network.addresses if ":" not in a.ip and is_unleased_host_address(a)
            )
            if source := next((str(each.ip) for each in own if str(each.network) == route.network), ""):
                yield replace(route, source=source)
