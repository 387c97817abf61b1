"""Whether this node reaches the clients of each failover IP. That is a fact about the node, and never a failed operation.

A link without a carrier is *dark*. An address stays up on a dark link, so that it serves the moment that the link is back. The
keeper reports the dark links, and scheduler/placement/client_reach.py moves an address only to a node that is better off.

A link also counts as dark while it is silent after the return of its carrier, because its switch port does not forward yet.

A switch that reboots takes the carrier from all nodes, and gives it back port by port. No node may look better meanwhile, so a
change that could move an address is reported only after its damping (link_states.py), and any other change at once:

| this node | its link goes dark | its link returns |
|---|---|---|
| has the address | after the damping | at the first answer, or at once if no host is known there |
| does not have it | at once | after the damping, once the link has settled |

An interface that is missing or set down counts only if the address has met that fault here. On a standby it may be normal,
because another resource makes the interface before the address starts, or because the start sets it up. The meta attribute
`host-interface` rules both out, so that such an interface always counts.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Iterable, Mapping
from typing import NamedTuple

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_place import AddressPlacement
from standfast.agents.ip.failover_ip import FailoverIp
from standfast.agents.ip.ip_effects import NetworkState
from standfast.agents.ip.ipaddr2_parameters import Parameters
from standfast.agents.ip.isolation_check import IsolationCheck, ReachabilityResult
from standfast.agents.ip.phases.phase_types import Assigned, Serving, Suspended
from standfast.base.dark_links import DarkLink, DarkLinks, LinkFault
from standfast.base.ids import US_PER_MS, US_PER_S

SUCCESSOR_HEAD_START_US = 2 * US_PER_S
"""How long an address that was yielded to a successor keeps the rest of its group off a dark link.

The cluster may stop the yielded address at once, and would start it again as soon as the address before it is back. That start
must not overtake the successor's probes, or the group would be split between both nodes.
"""

REVIEW_INTERVAL_US_MIN = 100 * US_PER_MS
"""Review the links only this often during a burst of events, so that the burst causes few changes of the CIB."""


class _InterfaceFault(NamedTuple):
    """Where an address was when its interface was removed, was set down, or lost its network (`is_unrouted`)."""

    place: AddressPlacement
    is_unrouted: bool


class ClientReach:
    """Follows the links of the failover IPs that this node knows of, and says which of them to report as dark.

    `machines` maps the id of a resource to its state machine. It is the live index of the keeper, and is only read here.

    Invariant (`check`): every entry of a table belongs to a known address, so that `forget` limits them too.
    """

    def __init__(self, machines: Mapping[str, FailoverIp], isolation: IsolationCheck) -> None:
        self.dark_links: DarkLinks = ()
        self.has_dark_link = False
        """True without any delay if an address of this node has no usable link, or one that no host has answered on yet.

        On a standby, any known address counts.
        """
        self.next_review_us: int | None = None
        self._machines = machines
        self._isolation = isolation
        self._links = isolation.links
        self._reviewed_revision = 0
        self._network = NetworkState()
        self._parameters: dict[str, Parameters] = {}
        self._places: dict[str, AddressPlacement | None] = {}
        """A cache of where each address would go."""
        self._groups: tuple[tuple[str, ...], ...] = ()
        self._on_host_interfaces: tuple[str, ...] = ()
        self._faults: dict[str, _InterfaceFault] = {}
        self._unusable: dict[str, str] = {}
        """The interface of each address that could not be served here at the last review."""
        self._reported: dict[str, tuple[str, LinkFault]] = {}
        self._yielded_until_us: dict[str, int] = {}
        self._reviewed_us = -REVIEW_INTERVAL_US_MIN
        self._cut_off_resources: set[str] | None = None
        self._reached_resources: set[str] | None = None

    def check(self) -> None:
        assert (
            self._parameters.keys() >= self._unusable.keys() | self._reported.keys() | self._faults.keys() | self._places.keys()
        )

    # ---- Changes ----

    def on_request(self, now_us: int, resource: str, parameters: Parameters, *, is_resource_probe: bool) -> None:
        """Learn of an address. A resource probe, as after `crm resource refresh`, gives a missing interface a new chance."""
        if is_resource_probe:
            self._faults.pop(resource, None)
        if self._parameters.get(resource) != parameters:
            self._parameters[resource] = parameters
            self._places.pop(resource, None)
            if resource in self._on_host_interfaces and self._absent_interface(resource):
                self.next_review_us = now_us  # The answer to a first probe must not invite a move to this node.
        self.request_review(now_us)

    def forget(self, resource: str) -> None:
        for table in (self._parameters, self._places, self._faults, self._unusable, self._reported):
            table.pop(resource, None)

    def on_groups_changed(self, groups: tuple[tuple[str, ...], ...]) -> None:
        self._groups = groups

    def on_host_interfaces_changed(self, now_us: int, resources: tuple[str, ...]) -> None:
        if resources != self._on_host_interfaces:
            self._on_host_interfaces, self.next_review_us = resources, now_us

    def on_network_changed(self, now_us: int, network: NetworkState) -> None:
        before, self._network = self._network, network
        if (before.interfaces, before.routes) != (network.interfaces, network.routes):
            self._places.clear()
        if before.interfaces != network.interfaces:
            self.next_review_us = now_us
        self.request_review(now_us)

    def on_suspended(self, now_us: int, resource: str, phase: Suspended) -> None:
        """Remember a fault of the interface, or a yielding. Both must still count after the address has been stopped here."""
        if phase.search.has_yielded:
            self._yielded_until_us[resource] = now_us + SUCCESSOR_HEAD_START_US
        place, parameters = phase.assignment.place, phase.assignment.parameters
        link = places.find_interface(place.interface, self._network)
        is_up = link is not None and link.is_up
        if resource in self._parameters and not (is_up and places.has_route_to_network(place, parameters, self._network)):
            if resource not in self._faults and resource not in self._unusable:
                self._links.damp(now_us, place.interface)
            self._faults.setdefault(resource, _InterfaceFault(place, is_unrouted=is_up))
            self.request_review(now_us)

    def request_review(self, now_us: int) -> None:
        """Have the links reviewed soon, unless all is well and no link could be at fault."""
        if self.next_review_us is None and (self._unusable or self._reported or self._faults or self._may_link_be_dark):
            self.next_review_us = max(now_us, self._reviewed_us + REVIEW_INTERVAL_US_MIN)

    # ---- The report ----

    def review_if_due(self, now_us: int) -> None:
        """Bring `dark_links` and `has_dark_link` up to date. Call this at the end of each step."""
        self._cut_off_resources = self._reached_resources = None
        self._yielded_until_us = {name: until_us for name, until_us in self._yielded_until_us.items() if now_us < until_us}
        is_due = self.next_review_us is not None and now_us >= self.next_review_us
        if not is_due and self._reviewed_revision == self._links.revision:
            return
        self._drop_ended_faults(now_us)
        self.next_review_us, self._reviewed_us, self._reviewed_revision = None, now_us, self._links.revision
        self._unusable, unanswered = self._unusable_interfaces(), self._unanswered_interfaces()
        silent = {resource: interface for resource, interface in unanswered.items() if self._links.is_silent(interface)}
        self._update_report(silent | self._unusable, unanswered)
        doubtful = self._unusable.keys() | unanswered.keys()
        own = [resource for resource in self._machines if self._is_assigned(resource)] if doubtful else []
        self.has_dark_link = not doubtful.isdisjoint(own or doubtful)

    def _update_report(self, dark_interfaces: dict[str, str], unanswered: Container[str]) -> None:
        """Apply the table in this module's docstring. `dark_interfaces` maps each address without clients to its interface."""
        links = self._links
        for resource, interface in dark_interfaces.items():
            if resource in self._reported or not self._is_assigned(resource) or not links.is_damped(interface):
                self._reported[resource] = interface, self._fault_of(interface)
        resources_by_link: dict[tuple[str, LinkFault], list[str]] = defaultdict(list)
        for resource, (interface, fault) in sorted(self._reported.items()):
            is_unproven = links.is_damped(interface) or interface in links.settling
            if resource in dark_interfaces or resource in unanswered or (is_unproven and not self._is_assigned(resource)):
                resources_by_link[interface, fault].append(resource)
            else:
                del self._reported[resource]
        self.dark_links = tuple(DarkLink(*link, tuple(resources)) for link, resources in sorted(resources_by_link.items()))

    def _drop_ended_faults(self, now_us: int) -> None:
        ended = [resource for resource, fault in self._faults.items() if not self._does_fault_last(resource, fault)]
        for interface in dict.fromkeys(self._faults.pop(resource).place.interface for resource in ended):
            self._links.damp(now_us, interface)

    def _unusable_interfaces(self) -> dict[str, str]:
        """Return the interface of each address that cannot be served here now."""
        unusable = {resource: fault.place.interface for resource, fault in self._faults.items()}
        for resource in self._parameters if self._is_any_link_dark else ():
            if (place := self._dark_place(resource)) is not None:
                unusable[resource] = place.interface
        for resource in self._on_host_interfaces:
            if interface := self._absent_interface(resource):
                unusable.setdefault(resource, interface)
        return unusable

    def _unanswered_interfaces(self) -> dict[str, str]:
        """Return the interface of each address whose link has come back, and still awaits its first answer."""
        awaited = set(filter(self._isolation.is_first_answer_awaited, self._links.settling))
        found = {resource: self._place(resource) for resource, each in self._parameters.items() if awaited and each.check_link}
        return {resource: place.interface for resource, place in found.items() if place and place.interface in awaited}

    def _absent_interface(self, resource: str) -> str:
        """Return the name of the address's interface if that is missing or set down, and otherwise ""."""
        if resource not in self._parameters:
            return ""
        place = self._place(resource)
        name = place.interface if place is not None else (self._parameters[resource].nic or "")
        link = places.find_interface(name, self._network)
        return "" if link is not None and link.is_up else name

    def _fault_of(self, unusable_interface: str) -> LinkFault:
        link = places.find_interface(unusable_interface, self._network)
        if link is None:
            return LinkFault.GONE
        if not link.is_up:
            return LinkFault.DOWN
        if not link.carrier:
            return LinkFault.NO_CARRIER
        return LinkFault.SILENT if self._links.is_silent(unusable_interface) else LinkFault.NO_ROUTE

    def _does_fault_last(self, resource: str, fault: _InterfaceFault) -> bool:
        parameters = self._parameters[resource]
        if places.interface_unusable_reason(fault.place, parameters, self._network):
            place = self._place(resource)  # The network may have moved to another interface, such as a new bridge.
            return place is None or places.interface_unusable_reason(place, parameters, self._network) is not None
        if not fault.is_unrouted:
            return False
        place = self._place(resource)
        return place is None or not places.has_route_to_network(place, parameters, self._network)

    # ---- Queries ----

    def machines_on_dark_links(self) -> list[FailoverIp]:
        if not self._is_any_link_dark:
            return []
        return [machine for name, machine in self._machines.items() if name in self._unusable and machine.ip]

    def has_group_lost_a_network(self, resource: str) -> bool:
        """Return True if an address that must run beside `resource` cannot be served here, and that is no mere blip."""
        if self._cut_off_resources is None:
            self._cut_off_resources = _members(group for group in self._groups if any(map(self._is_network_lost, group)))
        return resource in self._cut_off_resources

    def does_group_reach_clients(self, resource: str) -> bool:
        """Return True if an address that must run beside `resource` has a working link, on which a successor would probe."""
        if self._reached_resources is None:
            self._reached_resources = _members(group for group in self._groups if any(map(self._can_hear_probes, group)))
        return resource in self._reached_resources

    def _is_network_lost(self, resource: str) -> bool:
        if resource not in self._parameters:
            return False
        machine = self._machines.get(resource)
        if machine is not None and isinstance(machine.phase, Serving):
            return self._dark_place(resource) is not None
        place = self._place(resource)
        if place is None or places.interface_unusable_reason(place, self._parameters[resource], self._network):
            return True
        return self._isolation.result(place.interface) is ReachabilityResult.CUT_OFF

    def _can_hear_probes(self, resource: str) -> bool:
        machine = self._machines.get(resource)
        if resource not in self._parameters or (machine is not None and isinstance(machine.phase, Suspended)):
            return False
        if resource in self._yielded_until_us and not self._is_assigned(resource):
            return False
        place = self._place(resource)
        link = None if place is None else places.find_interface(place.interface, self._network)
        if link is None or not (link.is_up and link.carrier and link.has_arp and places.is_ethernet(link)):
            return False
        return self._isolation.result(link.name) is not ReachabilityResult.CUT_OFF

    @property
    def _is_any_link_dark(self) -> bool:
        return any(link.is_up and not link.carrier for link in self._network.interfaces)

    @property
    def _may_link_be_dark(self) -> bool:
        return self._is_any_link_dark or bool(self._links.settling)

    def _is_assigned(self, resource: str) -> bool:
        return resource in self._machines and isinstance(self._machines[resource].phase, Assigned)

    def _dark_place(self, resource: str) -> AddressPlacement | None:
        place = self._place(resource)
        return place if place is not None and places.is_link_dark(place, self._parameters[resource], self._network) else None

    def _place(self, resource: str) -> AddressPlacement | None:
        """Return where the address is, or where it would go. Return None if no interface fits it."""
        if self._is_assigned(resource):
            return self._machines[resource].placement
        if resource not in self._places:
            self._places[resource] = places.find_address_placement(self._parameters[resource], self._network)
        return self._places[resource]


def _members(groups: Iterable[tuple[str, ...]]) -> set[str]:
    return {member for group in groups for member in group}
