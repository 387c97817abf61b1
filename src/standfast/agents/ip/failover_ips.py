"""All failover IPs of this node. This module parses the cluster's requests and routes each event to its state machine.

`FailoverIps` owns what the addresses share: the confirmed membership, the kernel's network state, the isolation check and the
timer. The state machine of one address is in failover_ip.py.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from itertools import islice

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_inputs import (
    AddAddressAheadOfStart,
    AddressStepContext,
    CheckLeaseExpiry,
    MonitorOperation,
    Recover,
    StartOperation,
    Stop,
    UnwatchDeletedAddress,
    ValidateAllOperation,
    WatchUnmanagedAddress,
)
from standfast.agents.ip.address_place import AddressPlacement
from standfast.agents.ip.direct_handover import DelayedStop, DirectHandovers
from standfast.agents.ip.duplicate_holders import DUPLICATE_SEARCH_AFTER_SPLIT_US
from standfast.agents.ip.early_probes import EARLY_PROBED_ADDRESSES_MAX, PreTakeoverArpProbes
from standfast.agents.ip.failover_ip import (
    HELD,
    PHASES_WITH_ADDRESS_LEASE,
    PHASES_WITH_INTERFACE,
    REMOVING,
    STOPPED,
    UNMANAGED,
    FailoverIp,
    Phase,
)
from standfast.agents.ip.ip_effects import (
    AddressesRevoked,
    AddressReadyForTakeover,
    AdoptAddress,
    AnnounceAddress,
    ArpOrNdpFrameReceived,
    ClientOverheard,
    ColocatedAddressGroupsChanged,
    EnablePromoteSecondaries,
    HandoverSignalHeard,
    InterfaceAddress,
    IpEffect,
    IpInput,
    KernelRequestRefused,
    ListenForClients,
    MajorityChanged,
    MayHoldAddressesUntil,
    NeighbourTableReceived,
    NetworkChanged,
    NetworkState,
    PeerDeclaredDown,
    PeersChanged,
    PeerSuspected,
    PersistHeldAddress,
    ReachabilitySurveyDone,
    ReadNeighbourTable,
    ReadNetworkState,
    RestartAddressAnnouncements,
    RestoreRoute,
    RouteWithSourceAddress,
    RunIpOperation,
    ShareWitnesses,
    SurveyReachability,
    UnmanagedResourcesChanged,
    WitnessesShared,
)
from standfast.agents.ip.ipaddr2_parameters import Parameters, parse, parse_ip_only
from standfast.agents.ip.isolation_check import IsolationCheck, ReachabilityResult
from standfast.agents.ip.lost_routes import LostRoutes, routes_to_restore
from standfast.base import exit_reasons
from standfast.base.bounded_queue import BoundedQueue
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.operations import NativeOperationDone, NativeResourceStateChanged, Rc
from standfast.base.report import LogReport, Refused, warning

REMEMBERED_IP_RESOURCES_MAX = 1024

DEFERRED_REQUESTS_MAX = 256
"""The most requests that are queued at startup, until the kernel has listed this host's interfaces and addresses."""

STRAY_ADDRESS_REPORT_INTERVAL_US = 5 * US_PER_S
"""The minimum time between two reports that another program has added a failover IP to this host. A network manager may add
the address again as soon as it is removed.
"""


class FailoverIps:
    """Runs all IPaddr2 resources of this node, with one state machine per address.

    `peers` are the addresses of the other nodes. The time `now_us` that the methods receive must never decrease.

    The method `check` asserts two invariants. No two resources have the same address. A managed address is up only while this
    node's cluster membership is confirmed.
    """

    def __init__(self, peers: tuple[str, ...] = ()) -> None:
        self._isolation = IsolationCheck(peers)
        self._early_probes = PreTakeoverArpProbes()
        self._handovers = DirectHandovers()
        self._lost_routes = LostRoutes()
        self._network = NetworkState()
        self._is_network_known = False
        self._now_us = 0
        self._member_since_us = 0
        self._member_until_us = 0
        self._grace_s = 0
        self._split_recent_until_us = 0
        self._unmanaged: frozenset[str] = frozenset()
        self._groups: tuple[tuple[str, ...], ...] = ()
        self._machines: dict[str, FailoverIp] = {}
        self._configured: dict[str, tuple[str, Parameters]] = {}
        """Maps each IP address seen in a request to its resource id and parameters. The most recently used address is last."""
        self._stray_ips: tuple[str, ...] = ()
        self._strays_reported_us = -STRAY_ADDRESS_REPORT_INTERVAL_US
        self._early_requests: BoundedQueue[RunIpOperation | AdoptAddress] = BoundedQueue(DEFERRED_REQUESTS_MAX)
        self._timer_us: int | None = None
        self._effects: list[IpEffect] = []
        self.late_renewals = 0
        """How often an address's lifetime in the kernel was extended late, with more than half of it used up."""

    def step(self, now_us: int, event: IpInput) -> tuple[IpEffect, ...]:
        """Apply one event and return its effects. Input from a user, a peer or the kernel never raises an exception."""
        self._now_us = now_us
        if isinstance(event, TimerFired):
            # Clear the recorded deadline, so that `_set_timer` arms the timer again even for the same deadline.
            # This is needed because a timer can fire a microsecond before anything is due.
            self._timer_us = None
        if isinstance(event, MayHoldAddressesUntil):
            if now_us >= self._member_until_us:
                self._member_since_us = now_us
            self._member_until_us = max(self._member_until_us, event.until_us)
            self._grace_s = math.ceil(event.grace_us / US_PER_S)
        # A node in the majority never suspects a split. It learns of the split only when the other nodes rejoin, because it is
        # then asked to announce its addresses again.
        if isinstance(event, RestartAddressAnnouncements | MajorityChanged):
            self._split_recent_until_us = now_us + DUPLICATE_SEARCH_AFTER_SPLIT_US
        self._deliver_to_matching_state_machines(CheckLeaseExpiry())
        self._handovers.drop_expired_incoming_handovers(now_us)
        for stop in self._handovers.pop_overdue_stops(now_us):
            self._run_delayed_stop(stop)
        self._dispatch_event(event)
        self._effects += self._handovers.take_due_ready_signals(now_us)
        self._effects += self._early_probes.on_timer(now_us)
        self._report_stray_addresses()
        for interface in {effect.interface: None for effect in self._effects if isinstance(effect, AnnounceAddress)}:
            self._effects += self._isolation.begin_witness_list_update(now_us, interface)
        # Test whether neighbouring hosts are reachable on the failover IPs' interfaces only while the cluster may be split.
        interfaces = self._interfaces_in_use() if self._isolation.is_split_possible else ()
        self._effects += self._isolation.start_due_surveys(now_us, interfaces, self._network, self._own_ips())
        self._set_timer(interfaces)
        effects, self._effects = tuple(self._effects), []
        return effects

    def held(self) -> tuple[str, ...]:
        """Return the sorted ids of the resources whose address is up on this node."""
        return tuple(sorted(machine.resource for machine in self._addresses_in_phases(HELD | UNMANAGED)))

    @property
    def is_cluster_link_forwarding(self) -> bool:
        return self._isolation.is_cluster_link_forwarding(self._network)

    @property
    def is_probing_early(self) -> bool:
        """Return True if this node is sending ARP probes for an unresponsive peer's failover IPs, ahead of a takeover.

        The time spent waiting for replies counts too.
        """
        return self._early_probes.is_probing_any_address

    def check(self, now_us: int) -> None:
        """Assert that the state of all failover IPs is consistent at the time `now_us`. Call this after `step`."""
        ips = self._own_ips()
        assert len(ips) == len(set(ips)), ips
        assert len(self._configured) <= REMEMBERED_IP_RESOURCES_MAX, len(self._configured)
        self._isolation.check()
        self._handovers.check(now_us)
        for machine in self._machines.values():
            machine.check(now_us, self._member_until_us)

    # ---- Events ----

    def _dispatch_event(self, event: IpInput) -> None:
        match event:
            case RunIpOperation() | AdoptAddress() if self._is_network_known:
                self._on_request(event)
                self._restore_lost_routes()  # The request may be the first to name the source of a lost route.
            case RunIpOperation() | AdoptAddress():
                self._defer_until_network_known(event)
            case MayHoldAddressesUntil():
                self.late_renewals += sum(machine.is_lease_renewal_late(self._now_us) for machine in self._machines.values())
                self._deliver_to_matching_state_machines(event)
            case AddressesRevoked():
                self._member_until_us = 0
                self._deliver_to_matching_state_machines(event)
            case UnmanagedResourcesChanged():
                self._on_unmanaged_resources_changed(event)
            case ColocatedAddressGroupsChanged(groups):
                self._groups = groups
            case NetworkChanged():
                self._on_network_changed(event)
            case ArpOrNdpFrameReceived():
                self._effects += self._early_probes.on_frame(event)
                self._deliver_to_matching_state_machines(event, event.ip)
            case PeerSuspected() | PeerDeclaredDown() | HandoverSignalHeard():
                self._on_peer_or_handover_event(event)
            case PeersChanged() | MajorityChanged() | ReachabilitySurveyDone() | NeighbourTableReceived() | WitnessesShared():
                self._on_isolation_event(event)
            case ClientOverheard():
                self._isolation.on_client_overheard(event)
            case KernelRequestRefused():
                self._on_kernel_refusal(event)
            case _:
                self._deliver_to_matching_state_machines(event)

    def _on_unmanaged_resources_changed(self, event: UnmanagedResourcesChanged) -> None:
        managed_again = self._unmanaged.difference(event.resources)
        self._unmanaged = frozenset(event.resources)
        for resource in sorted(managed_again):
            self._deliver_to_resource(resource, event)

    def _on_peer_or_handover_event(self, event: PeerSuspected | PeerDeclaredDown | HandoverSignalHeard) -> None:
        match event:
            case PeerSuspected():
                self._on_peer_suspected(event)
            case PeerDeclaredDown(addresses):
                for address in addresses:
                    self._take_over_address_early(address)
            case HandoverSignalHeard(signal):
                self._on_handover_signal(signal)

    def _on_isolation_event(
        self, event: PeersChanged | MajorityChanged | ReachabilitySurveyDone | NeighbourTableReceived | WitnessesShared
    ) -> None:
        match event:
            case PeersChanged(addresses):
                self._isolation.on_peers_changed(addresses)
            case MajorityChanged(is_alone):
                self._isolation.on_split_possibility_changed(self._now_us, is_alone=is_alone)
                self._deliver_to_matching_state_machines(event)
            case ReachabilitySurveyDone():
                trusted = self._isolation.on_reachability_result(self._now_us, event, self._own_ips())
                if self._isolation.is_split_possible:
                    self._deliver_to_matching_state_machines(trusted)
            case NeighbourTableReceived():
                self._effects += self._isolation.on_neighbours_read(self._now_us, event, self._network, self._configured)
            case WitnessesShared():
                self._isolation.on_witnesses_shared(self._now_us, event, self._network)
                self._listen_for_clients()

    def _listen_for_clients(self) -> None:
        self._effects += self._isolation.requests_to_listen_for_clients(tuple(self._configured))

    def _on_kernel_refusal(self, event: KernelRequestRefused) -> None:
        if isinstance(event.effect, SurveyReachability):
            self._isolation.on_survey_send_failed(self._now_us, event.effect.interface)
        elif not isinstance(
            event.effect,
            ReadNetworkState | EnablePromoteSecondaries | RestoreRoute | ReadNeighbourTable | ShareWitnesses | ListenForClients,
        ):
            self._effects += self._early_probes.discard(event.effect.ip)
            self._deliver_to_matching_state_machines(event, event.effect.ip)

    def _on_peer_suspected(self, event: PeerSuspected) -> None:
        if not event.is_suspect:
            self._early_probes.end(self._now_us)
            return
        addresses = list(islice(self._takeover_candidate_addresses(), EARLY_PROBED_ADDRESSES_MAX))
        self._effects += self._early_probes.start_probing(self._now_us, addresses, event.suspicion_us)
        for interface in dict.fromkeys(place.interface for place, _ in addresses):
            self._effects += self._isolation.request_survey_ahead_of_takeover(interface)

    def _take_over_address_early(self, address: AddressReadyForTakeover) -> None:
        """Take over a failover IP from a peer that was just declared down, without waiting for the cluster's start operation.

        This needs the ARP probes that were sent while the peer was only suspected of being down, which show that the address
        is free. Without usable probes, do nothing: the start operation will add the address.
        """
        try:
            parameters = parse(address.parameters)
        except Refused:
            return
        place = self._find_address_placement(parameters)
        if place is None or place.ip in self._own_ips():
            return
        probes = self._early_probes.probe_round_to_continue(
            self._now_us, place, is_split_possible=self._isolation.is_split_possible
        )
        if probes is not None:
            self._deliver_to_resource(address.resource, AddAddressAheadOfStart(address.parameters, parameters, place, probes))
        if place.ip in self._own_ips():
            self._early_probes.forget_probes_but_keep_listening(place.ip)

    def _takeover_candidate_addresses(self) -> Iterator[tuple[AddressPlacement, int]]:
        """Yield each failover IP that this node could take over, as (address with interface and prefix, lease in seconds)."""
        own_ips = set(self._own_ips())
        for ip, (resource, parameters) in self._configured.items():
            place = None if ip in own_ips or resource in self._unmanaged else self._find_address_placement(parameters)
            if place is None or places.interface_unusable_reason(place, parameters, self._network):
                continue
            if places.is_ethernet(places.find_interface(place.interface, self._network)):
                yield place, parameters.lease_s

    def _on_network_changed(self, event: NetworkChanged) -> None:
        # ARP probes that were sent ahead of a takeover may have been lost while an interface changed.
        # Starting to probe an empty list of addresses discards their results.
        if event.state.interfaces != self._network.interfaces:
            self._effects += self._early_probes.start_probing(self._now_us, ())
        self._isolation.on_network_changed(self._now_us, self._network, event.state)
        self._network = event.state
        self._is_network_known = True
        self._deliver_to_matching_state_machines(event)
        while self._early_requests:
            self._on_request(self._early_requests.pop())

        self._restore_lost_routes(event.lost_routes)
        self._stray_ips = tuple(copy.ip for copy in self._externally_added_addresses())

    def _restore_lost_routes(self, newly_lost: tuple[RouteWithSourceAddress, ...] = ()) -> None:
        lost = self._lost_routes.select(self._now_us, newly_lost, self._configured)
        if lost:
            held_ips = [machine.ip for machine in self._addresses_in_phases(PHASES_WITH_ADDRESS_LEASE)]
            self._effects += map(RestoreRoute, routes_to_restore(lost, held_ips, self._network))

    def _deliver_to_matching_state_machines(self, event: object, ip: str | None = None) -> None:
        """Deliver the event to every state machine or, if `ip` is given, to the one that has this address."""
        if not self._machines:
            return
        context = self._step_context()
        for machine in tuple(self._machines.values()):
            if ip is None or ip == machine.ip:
                self._deliver_to_state_machine(context, machine, event)

    def _deliver_to_resource(self, resource: str, event: object) -> None:
        """Deliver the event to the resource's state machine, which is created if necessary."""
        if resource not in self._machines:
            self._machines[resource] = FailoverIp(resource)
        self._deliver_to_state_machine(self._step_context(), self._machines[resource], event)

    def _deliver_to_state_machine(self, context: AddressStepContext, machine: FailoverIp, event: object) -> None:
        self._effects += machine.handle_event(context, event)
        if machine.is_idle:
            del self._machines[machine.resource]

    def _set_timer(self, interfaces: tuple[str, ...]) -> None:
        times_us = [machine.next_timer_us(self._member_until_us) for machine in self._machines.values()]
        times_us.append(self._isolation.next_survey_us(interfaces, self._network))
        times_us.append(self._early_probes.next_deadline_us)
        times_us.append(self._handovers.next_deadline_us)
        due_us = min((at_us for at_us in times_us if at_us is not None), default=None)
        if due_us is not None and (due_us != self._timer_us or due_us <= self._now_us):
            self._effects.append(SetTimer(due_us))
        self._timer_us = due_us

    # ---- Queries ----

    def _step_context(self) -> AddressStepContext:
        return AddressStepContext(
            self._now_us,
            self._member_since_us,
            self._member_until_us,
            self._grace_s,
            self._network,
            self._isolation,
            self._unmanaged,
            self._has_group_lost_a_network,
            is_split_recent=self._isolation.is_split_possible or self._now_us < self._split_recent_until_us,
        )

    def _addresses_in_phases(self, phases: Phase) -> list[FailoverIp]:
        return [machine for machine in self._machines.values() if machine.phase in phases]

    def _own_ips(self) -> tuple[str, ...]:
        return tuple(machine.ip for machine in self._addresses_in_phases(PHASES_WITH_INTERFACE))

    def _interfaces_in_use(self) -> tuple[str, ...]:
        """Return the Ethernet interfaces on which an address is up or may come up."""
        names = dict.fromkeys(machine.placement.interface for machine in self._addresses_in_phases(PHASES_WITH_INTERFACE))
        return tuple(name for name in names if places.is_ethernet(places.find_interface(name, self._network)))

    def _has_group_lost_a_network(self, resource: str) -> bool:
        """Return True if a failover IP in the group of `resource` is down because this node has lost that IP's network."""
        members = {member for group in self._groups if resource in group for member in group}
        down = members.difference(self.held())
        return any(
            self._is_address_network_lost(parameters) for member, parameters in self._configured.values() if member in down
        )

    def _is_address_network_lost(self, parameters: Parameters) -> bool:
        place = self._find_address_placement(parameters)
        if place is None or places.interface_unusable_reason(place, parameters, self._network):
            return True
        return self._isolation.result(place.interface) is ReachabilityResult.CUT_OFF

    def _find_address_placement(self, parameters: Parameters) -> AddressPlacement | None:
        try:
            return places.choose_address_placement(parameters, self._network)
        except Refused:
            return None

    # ---- Stray copies ----

    def _externally_added_addresses(self) -> list[InterfaceAddress]:
        """Return the failover IPs that another program has added to an Ethernet interface, where clients can find them. The
        copy that an LVS real server keeps on `lo` is harmless, and is not returned.
        """
        if self._addresses_in_phases(REMOVING):
            # Report nothing during a removal: the address being removed would look as if another program had added it.
            return []
        not_held = self._configured.keys() - self._own_ips()
        links = {link.name for link in self._network.interfaces if places.is_ethernet(link)}
        found = (seen for seen in self._network.addresses if seen.ip in not_held and seen.interface in links)
        return [seen for seen in found if places.is_unleased_host_address(seen)]

    def _report_stray_addresses(self) -> None:
        """Tell the manager about failover IPs that another program has added to this host. They are not removed here, because
        only the manager knows whether their resource is managed and runs on another node.
        """
        if not self._stray_ips or self._now_us - self._strays_reported_us < STRAY_ADDRESS_REPORT_INTERVAL_US:
            return
        self._strays_reported_us = self._now_us
        for ip in self._stray_ips:
            if ip in self._configured and ip not in self._own_ips():
                reason = exit_reasons.stray_address_reason(ip)
                self._effects.append(NativeResourceStateChanged(self._configured[ip][0], Rc.OK, reason.text, reason.codes, ip))

    def _remove_stray_addresses(self, operation: RunIpOperation, ip: str) -> None:
        for copy in [copy for copy in self._externally_added_addresses() if copy.ip == ip]:
            what = f"{ip} was added to {copy.interface} by another program while another node holds it, and was removed"
            remedy = "delete it from this host's network configuration (netplan, interfaces, NetworkManager)"
            report = warning("ip.copy", what, "", remedy, operation.resource)
            self._effects += (EnablePromoteSecondaries(copy.interface), places.effect_to_remove_address(copy), LogReport(report))
        self._report_operation_result(operation, Rc.OK, "")

    # ---- Direct handovers ----

    def _expect_handover(self, operation: RunIpOperation, parameters: Parameters) -> None:
        """Prepare to take over a failover IP in a planned move, and signal to its current holder that this node is ready.

        Do nothing unless the address belongs on an Ethernet interface of this host. No operation result is reported.
        """
        place = self._find_address_placement(parameters)
        if place is not None and places.is_ethernet(places.find_interface(place.interface, self._network)):
            self._handovers.begin_incoming_handover(
                self._now_us, operation, AddAddressAheadOfStart(operation.parameters, parameters, place, None)
            )

    def _delay_stop_for_handover(self, operation: RunIpOperation, ip: str) -> bool:
        """Postpone the stop of `ip` until the node that takes it over is ready. Return True if the stop was postponed.

        This applies only to a planned move in which the two nodes hand the address over directly.
        """
        machine = self._machines.get(operation.resource)
        if not operation.handover_key or machine is None or machine.phase is not HELD or machine.ip != ip:
            return False
        is_ethernet = places.is_ethernet(places.find_interface(machine.placement.interface, self._network))
        return is_ethernet and self._handovers.delay_stop(self._now_us, operation, ip)

    def _run_delayed_stop(self, stop: DelayedStop | None) -> None:
        if stop is not None:
            self._stop(stop.operation, stop.ip)

    def _on_handover_signal(self, signal: bytes) -> None:
        if (stop := self._handovers.pop_stop_waiting_for_signal(signal)) is not None:
            self._stop(stop.operation, stop.ip, stop.released)
        elif (released := self._handovers.pop_start_waiting_for_signal(signal)) is not None:
            resource, start = released
            if start.place.ip not in self._own_ips():
                self._effects += self._early_probes.discard(start.place.ip)
                self._deliver_to_resource(resource, start)

    # ---- Requests ----

    def _defer_until_network_known(self, request: RunIpOperation | AdoptAddress) -> None:
        self._effects.append(ReadNetworkState())
        if not self._early_requests.is_full:
            self._early_requests.push(request)
        elif isinstance(request, RunIpOperation):
            self._report_operation_result(request, Rc.UNKNOWN_ERROR, "the kernel has not reported this host's network yet")

    def _on_request(self, request: RunIpOperation | AdoptAddress) -> None:
        # Run a postponed stop of this resource first, so that its requests stay in order.
        self._run_delayed_stop(self._handovers.pop_delayed_stop(request.resource))
        self._handovers.cancel_incoming_handover(request.resource)
        try:
            parameters = parse(request.parameters)
            self._remember_address_parameters(request.resource, parameters)
            if isinstance(request, AdoptAddress) or request.action != "start":
                self._effects += self._early_probes.discard(str(parameters.ip))
            if isinstance(request, AdoptAddress):
                self._deliver_to_resource(request.resource, Recover(request.parameters, parameters))
            else:
                self._on_operation(request, parameters)
        except Refused as refused:
            self._on_invalid_request(request, refused)

    def _remember_address_parameters(self, resource: str, parameters: Parameters) -> None:
        ip = str(parameters.ip)
        is_new = self._configured.pop(ip, None) is None
        self._configured[ip] = (resource, parameters)
        if len(self._configured) > REMEMBERED_IP_RESOURCES_MAX:
            del self._configured[next(iter(self._configured))]
        if is_new:
            self._listen_for_clients()

    def _on_operation(self, operation: RunIpOperation, parameters: Parameters) -> None:
        """Run the operation on a failover IP. Raise Refused if no interface of this host is suitable for the address."""
        match operation.action:
            case "start":
                self._start(operation, parameters)
            case "stop":
                if not self._delay_stop_for_handover(operation, str(parameters.ip)):
                    self._stop(operation, str(parameters.ip))
            case "expect-handover":
                self._expect_handover(operation, parameters)
            case "monitor" | "status":
                self._monitor(operation, parameters)
            case "validate-all":
                self._validate(operation, parameters)
            case "watch":
                self._watch(operation, parameters)
            case "unwatch":
                self._deliver_to_resource(operation.resource, UnwatchDeletedAddress())
            case "remove-copy":
                self._remove_stray_addresses(operation, str(parameters.ip))
            case _:
                self._report_operation_result(operation, Rc.UNIMPLEMENT_FEATURE, f"IPaddr2 has no action {operation.action}")

    def _on_invalid_request(self, request: RunIpOperation | AdoptAddress, refused: Refused) -> None:
        if isinstance(request, AdoptAddress):
            report = warning("ip.adopt", "cannot be adopted", str(refused), where=request.resource)
            self._effects += (LogReport(report), PersistHeldAddress(request.resource, None))
        # A stop runs even if the parameters are invalid, because a typo must not keep the address up.
        elif request.action == "stop":
            self._stop(request, str(parse_ip_only(request.parameters) or ""))
        else:
            self._report_operation_result(request, Rc.NOT_RUNNING if request.probe else refused.exit_code, str(refused))

    def _start(self, operation: RunIpOperation, parameters: Parameters) -> None:
        owner = self._resolve_other_owner(operation, str(parameters.ip))
        if owner is not None:
            reason = f"{parameters.ip} is already managed here by {owner.resource}: each address belongs to one resource"
            self._report_operation_result(operation, Rc.NOT_CONFIGURED, reason)
        elif operation.resource not in self._machines and len(self._machines) >= REMEMBERED_IP_RESOURCES_MAX:
            self._report_operation_result(
                operation, Rc.UNKNOWN_ERROR, f"this node manages {REMEMBERED_IP_RESOURCES_MAX} addresses already"
            )
        else:
            place = places.choose_address_placement(parameters, self._network)
            probes = self._early_probes.probe_round_to_continue(
                self._now_us, place, is_split_possible=self._isolation.is_split_possible
            )
            if probes is not None:
                self._early_probes.forget_probes_but_keep_listening(place.ip)
            self._effects += self._early_probes.discard(place.ip)
            self._deliver_to_resource(operation.resource, StartOperation(operation, parameters, place, probes))

    def _stop(self, operation: RunIpOperation, ip: str, released_signal: bytes = b"") -> None:
        """Stop the resource. If its address now belongs to another resource, the address stays up."""
        machine = self._machines.get(operation.resource)
        if ip and operation.heir and machine is not None and machine.ip == ip:
            self._transfer_address_to_resource(machine, operation.heir, is_requested=False)
        if ip and self._resolve_other_owner(operation, ip) is not None:
            ip = ""
        self._deliver_to_resource(operation.resource, Stop(operation, ip, released_signal))

    def _monitor(self, operation: RunIpOperation, parameters: Parameters) -> None:
        owner = self._resolve_other_owner(operation, str(parameters.ip))
        if owner is None:
            self._deliver_to_resource(operation.resource, MonitorOperation(operation, parameters))
        elif owner.phase in HELD | UNMANAGED:
            self._report_operation_result(operation, Rc.OK, f"{parameters.ip} is here, for {owner.resource}")
        else:
            self._report_operation_result(
                operation, Rc.NOT_RUNNING, f"{parameters.ip} is not here; {owner.resource} has the same address"
            )

    def _watch(self, operation: RunIpOperation, parameters: Parameters) -> None:
        if str(parameters.ip) in self._own_ips():
            return
        # This keeper may have started too late to see the other nodes join, and one of them may have the address too.
        search_until_us = self._member_since_us + DUPLICATE_SEARCH_AFTER_SPLIT_US
        self._split_recent_until_us = max(self._split_recent_until_us, search_until_us)
        self._deliver_to_resource(operation.resource, WatchUnmanagedAddress(operation.parameters, parameters))

    def _validate(self, operation: RunIpOperation, parameters: Parameters) -> None:
        place = places.choose_address_placement(parameters, self._network)
        if place.ip in self._own_ips():
            self._report_operation_result(operation, Rc.OK, f"{place.ip} is already managed here")
        else:
            self._deliver_to_resource(operation.resource, ValidateAllOperation(operation, parameters, place))

    def _resolve_other_owner(self, operation: RunIpOperation, ip: str) -> FailoverIp | None:
        """Return the resource, other than the one in `operation`, that owns `ip` on this node. Return None if there is none.

        A resource may still hold `ip` although it is no longer configured with it, after a rename or `crm resource refresh`.
        Such a resource is not an owner. Its address is transferred to the resource in `operation`, and stays up.
        """
        others = (machine for machine in self._machines.values() if machine.resource != operation.resource)
        owner = next((machine for machine in others if machine.ip == ip), None)
        if owner is None or owner.resource in operation.namesakes:
            return owner
        requester = self._machines.get(operation.resource)
        if requester is None or requester.phase is STOPPED:
            self._transfer_address_to_resource(owner, operation.resource, is_requested=True)
        # The resource in `operation` still holds a different address, and a resource can hold only one.
        # So `ip` cannot be transferred to it, and is taken down instead.
        else:
            self._deliver_to_resource(owner.resource, AddressesRevoked(f"{ip} now belongs to {operation.resource}"))
        return None

    def _transfer_address_to_resource(self, machine: FailoverIp, resource: str, *, is_requested: bool) -> None:
        del self._machines[machine.resource]
        self._effects += machine.transfer_to_renamed_resource(self._now_us, resource, is_requested=is_requested)
        self._machines[resource] = machine

    def _report_operation_result(self, operation: RunIpOperation, rc: int, reason: str) -> None:
        self._effects.append(NativeOperationDone(operation.run, rc, reason))
