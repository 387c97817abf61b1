"""Decides whether the start of a failover IP sets its interface up.

The shell agent IPaddr2 does so at every start, and some hosts have a card for the address that nothing else sets up. But
`ip link set down` is also how administrators take a host off a network, so the interface stays down in these cases:

- The parameter `nic` does not name it.
- The address has the meta attribute `host-interface`, as those from keepalived do. keepalived never sets an interface up.
- The start recovers the address on the node where the interface was set down under it.
- The interface was set down while this keeper ran, and this node has lost its way to the other nodes.
"""

from __future__ import annotations

from standfast.agents.ip.address_place import AddressPlacement, find_interface
from standfast.agents.ip.ip_effects import NetworkState
from standfast.agents.ip.ipaddr2_parameters import Parameters
from standfast.agents.ip.isolation_check import IsolationCheck


class DownInterfaces:
    """Remembers how the interfaces that are down came to be so.

    Invariant (`check`): only interfaces that exist and are down are remembered.
    """

    def __init__(self, isolation: IsolationCheck) -> None:
        self.addresses_on_host_interfaces: frozenset[str] = frozenset()
        self._isolation = isolation
        self._network = NetworkState()
        self._set_down: dict[str, set[str]] = {}
        """Each interface that was set down while this keeper ran, with the resources that are being recovered on it."""

    def check(self) -> None:
        assert all(map(self._is_down, self._set_down))

    def on_network_changed(self, network: NetworkState) -> None:
        before, self._network = self._network, network
        if before.interfaces != network.interfaces:
            names = (link.name for link in before.interfaces if link.is_up or link.name in self._set_down)
            self._set_down = {name: self._set_down.get(name, set()) for name in names if self._is_down(name)}

    def on_stop(self, resource: str, place: AddressPlacement | None, *, is_restart: bool) -> None:
        """Note whether a start on this node follows the stop. `place` is where the address was, if that is known."""
        for recovering in self._set_down.values():
            recovering.discard(resource)
        if is_restart and place is not None and place.interface in self._set_down:
            self._set_down[place.interface].add(resource)

    def should_set_up(self, resource: str, parameters: Parameters, place: AddressPlacement) -> bool:
        """Return True if the interface is down, and a start of the address would set it up now."""
        if not self._is_down(place.interface) or parameters.nic is None or resource in self.addresses_on_host_interfaces:
            return False
        recovering = self._set_down.get(place.interface)
        if recovering is None:
            return True
        has_route_to_peers = any(map(self._network.routes_to, self._isolation.peers))
        return resource not in recovering and (has_route_to_peers or not self._isolation.is_split_possible)

    def _is_down(self, interface: str) -> bool:
        link = find_interface(interface, self._network)
        return link is not None and not link.is_up
