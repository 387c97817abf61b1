"""The state machine of one failover IP on this node. TRANSITIONS, at the end of this file, is its complete table.

    STOPPED -> PROBING -> ADDING -> HELD -> REMOVING -> STOPPED        the normal life of an address
    PROBING, ADDING, HELD -> SUSPENDED -> ADDING                       a node without a majority loses its network, or yields
    STOPPED -> ADDING                                                  a prepared takeover or direct handover, before its start
    HELD <-> UNMANAGED                                                 maintenance
    STOPPED -> UNMANAGED                                               the keeper was started in maintenance
    UNMANAGED -> STOPPED                                               the resource was deleted; its address stays up
    UNMANAGED -> SUSPENDED                                             a split has left the address on two nodes
    STOPPED -> ADOPTING -> HELD                                        the keeper was restarted

A node without a majority has no other node to move the address to, and nobody to clear its failures. It therefore suspends the
address instead of failing it. The suspension ends when the network answers again, when the cluster requests an operation, or
when a split is no longer possible.
"""

# ruff: noqa: SLF001
# TRANSITIONS is part of FailoverIp, and names its private handlers.

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from enum import Flag, auto
from typing import Any
from zlib import crc32

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_inputs import (
    AddAddressAheadOfStart,
    AddressStepContext,
    CheckLeaseExpiry,
    MonitorOperation,
    RawParameters,
    Recover,
    StartOperation,
    Stop,
    UnwatchDeletedAddress,
    ValidateAllOperation,
    WatchUnmanagedAddress,
)
from standfast.agents.ip.address_lease import Lease, renewal_period_us
from standfast.agents.ip.address_place import AddressPlacement, effect_to_remove_address
from standfast.agents.ip.admission import Admission, Release, Silence, may_add, old_lease_end_us
from standfast.agents.ip.announcement_schedule import ANNOUNCEMENT_PERIOD_US, AnnouncementSchedule
from standfast.agents.ip.conflict_detection import (
    ANNOUNCEMENT_FRAME_KINDS,
    ECHO,
    PROBE_FRAME_KINDS,
    AddressConflictHistory,
    ProbeRound,
    ProbeVerdict,
    check_for_second_holder,
    does_frame_prevent_takeover,
    mac_text,
)
from standfast.agents.ip.duplicate_holders import (
    DUPLICATE_SEARCH_INTERVAL_US,
    ISOLATED_HOLDER_YIELDS_US_MAX,
    RELEASE_DELAY_IF_NOT_ISOLATED_US,
    SAME_ADDRESS_CONFLICT_WINDOW_US,
    DuplicateAddressConflict,
    HolderPrecedence,
    PeerArpProbeSeries,
    duplicate_address_release_delay_us,
)
from standfast.agents.ip.ip_effects import (
    AddressesRevoked,
    AnnounceAddress,
    ArpOrNdpFrameReceived,
    DropAddress,
    EnablePromoteSecondaries,
    Interface,
    InterfaceAddress,
    IpEffect,
    KernelRequestRefused,
    LeaveAddressesUp,
    MajorityChanged,
    ManagerConnected,
    MayHoldAddressesUntil,
    NetworkChanged,
    NodeJoined,
    PersistHeldAddress,
    PutAddress,
    ReachabilitySurveyDone,
    ReadNetworkState,
    ResetTcpConnections,
    RestartAddressAnnouncements,
    SendAddressProbe,
    SendHandoverSignal,
    SetAddressLabel,
    SetArpAndNdpListening,
    UnmanagedResourcesChanged,
)
from standfast.agents.ip.ipaddr2_parameters import Parameters
from standfast.agents.ip.isolation_check import ReachabilityResult
from standfast.base import exit_reasons
from standfast.base.effects import TimerFired
from standfast.base.exit_reasons import NO_EXIT_REASON, ExitReason
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.operations import CancelNativeOperation, NativeOperationDone, NativeResourceStateChanged, Rc
from standfast.base.quoting import quoted
from standfast.base.report import LogReport, Refused, Report, error, notice, warning

MEMBERSHIP_WAIT_US_MAX = 10 * US_PER_S
"""How long a start operation waits for confirmation that this node is a cluster member.

The wait is long for two reasons. The confirmation comes late on an overloaded host, and a failed start bans the failover IP
from this node.
"""

HANDOVER_CONFIRMED_US_MIN = US_PER_S
"""A start in a planned move skips its ARP probes only if this node's membership has been confirmed for this long without a gap.

During a gap, the other nodes may have started the address elsewhere. A process that was stalled or restarted may read the start
from before the gap just after the confirmation that ends it, because the two arrive on different sockets.
"""

START_TIMEOUT_MARGIN_US = US_PER_S
"""The part of a start operation's timeout that is reserved for sending the ARP probes and reporting the result."""

ADDRESS_ADD_RECHECK_DELAY_US = 250 * US_PER_MS
"""If netlink has not reported an added address after this long, the kernel's network state is read again. The report normally
arrives within a millisecond.
"""

ADDRESS_ADD_TIMEOUT_US = US_PER_S
ADDRESS_REMOVAL_RETRY_INTERVAL_US = 100 * US_PER_MS
REMOVAL_ATTEMPTS_MAX = 5

DELETED_ADDRESS_RESTORES_MAX = 50
"""How many times an address that another program deletes is added again within ADDRESS_RESTORE_COUNT_WINDOW_US. One `netplan
apply` deletes the address four times.
"""

LOGGED_ADDRESS_RESTORES_MAX = 5
ADDRESS_RESTORE_COUNT_WINDOW_US = 10 * US_PER_S

MISSING_ROUTE_GRACE_US = US_PER_S
"""How long a missing route to the address's network is tolerated. A network manager removes that route for a moment when it
applies its configuration.
"""

ADOPTION_MEMBERSHIP_WAIT_US = 5 * US_PER_S
"""How long a restarted address keeper (the process that holds the failover IPs) waits for confirmed cluster membership.

The wait applies to a failover IP that the previous process left up with an unlimited lifetime. Without a confirmation in this
time, that address is given up.
"""

ORPHANED_ADDRESS_TIMEOUT_US = 120 * US_PER_S
"""How long a failover IP stays up after a restart of the cluster manager, if the new manager never starts or monitors it."""

ORPHAN_TIMEOUT_AFTER_RENAME_US = 10 * US_PER_S
"""After a resource is renamed, its address is removed as orphaned if the new resource does not ask for it within this time.
The cluster probes a new resource within milliseconds.
"""

SUSPENDED_IP_WAIT_AFTER_SPLIT_US = 5 * US_PER_S
"""How long a failover IP that this node removed during a network split waits for a cluster operation after the split ends.

If no operation arrives in this time, the address is reported as not running.
"""

EARLY_ADDED_IP_WAIT_FOR_START_US = US_PER_S
"""How long a failover IP that was added early, to speed up a takeover, may stay up without the cluster's start operation."""

WAIT_FOR_START_PER_FURTHER_IP_US = 20 * US_PER_MS
"""What each further failover IP adds to that wait. The starts of a group follow only after all of its stops."""

ARP_PROBE_PAUSE_WHILE_SUSPENDED_US = US_PER_S
"""How long this node waits before it checks again, by ARP, whether another host still holds a suspended failover IP."""

PEER_ALIVE_AFTER_GRATUITOUS_ARP_US = 2 * ANNOUNCEMENT_PERIOD_US + US_PER_S
"""How long another node counts as alive after its gratuitous ARP for the failover IP, even if it answers no ping.

The time covers two periods of these announcements, because one may be lost.
"""

GRATUITOUS_ARPS_UNTIL_REACHABLE = 5
"""After this many gratuitous ARP announcements, which take 1.1 s, the clients' packets are expected to arrive at this node."""


class Phase(Flag):
    """The state of a failover IP on this node. The phases are flags so that TRANSITIONS can name several at once."""

    STOPPED = auto()
    VALIDATING = auto()  # ARP probes are sent for a validate-all operation, which only reports whether a start would succeed.
    PROBING = auto()  # A start is sending ARP probes to check that the address is free, or waits for membership to be confirmed.
    ADDING = auto()  # Waiting for the kernel to report the added address.
    HELD = auto()
    UNMANAGED = auto()  # The address is up without a lease (a limited lifetime), because the cluster does not manage it.
    ADOPTING = auto()  # A previous process left the address up. Its lifetime is renewed once this node's membership is confirmed.
    SUSPENDED = auto()  # The address is removed temporarily, and is added again as soon as that is safe.
    REMOVING = auto()  # Waiting for the kernel to report that the address is gone.

    __hash__ = object.__hash__  # Enum computes its hash in Python, which would slow down every lookup in TRANSITIONS.


STOPPED, VALIDATING, PROBING, ADDING, HELD, UNMANAGED, ADOPTING, SUSPENDED, REMOVING = Phase
PHASE_UNCHANGED = Phase(0)
ANY_PHASE = ~PHASE_UNCHANGED
PHASES_WITH_DEADLINE = PROBING | ADDING | ADOPTING | SUSPENDED | REMOVING
PHASES_WITH_ADDRESS_LEASE = ADDING | HELD
PHASES_SERVING = HELD | UNMANAGED
PHASES_AWAITING_KERNEL = ADDING | ADOPTING | REMOVING
PHASES_WITH_INTERFACE = ~(STOPPED | REMOVING)
"""The phases in which a network interface has been chosen for the failover IP, and its parameters are known."""


class FailoverIp:
    """The state machine of one failover IP (an IPaddr2 resource).

    Only `handle_event` and `transfer_to_renamed_resource` change the state. Both return the resulting effects. The one
    exception is a routine renewal of the `lease`, which is done for all addresses at once (address_lease.py).

    Invariants (`check`):

    * A managed address is added or renewed only while this node's membership is confirmed, and never outlives its lease.
    * A lost address comes back only through a new start. A suspended address comes back only after unanswered probes.
    * An address is up without a start only briefly (EARLY_ADDED_IP_WAIT_FOR_START_US), and never becomes permanent meanwhile.
    * An operation is remembered exactly until it is answered or cancelled.
    * Every change of phase is listed in TRANSITIONS.
    """

    def __init__(self, resource: str) -> None:
        self._resource = resource
        self._phase = STOPPED
        self._effects: list[IpEffect] = []
        self._unlisted_transition = ""

        # The following fields hold the resource's parameters and the operation that the cluster has requested.
        self._raw_parameters: RawParameters = ()
        self._placement: tuple[Parameters, AddressPlacement] | None = None
        self._run: int | None = None
        self._down_reason = NO_EXIT_REASON
        # The time at which the current phase times out.
        # In the SUSPENDED phase, this is the time until which ARP probing is paused, or 0 if it is not paused.
        self._deadline_us = 0
        self._probing_deadline_us = 0  # When a start that is still probing must end, so that it does not time out.
        self._orphan_us: int | None = None
        # During a takeover, the failover IP may be added before the cluster's start operation arrives.
        # This field is the deadline for that operation, or None if no start is awaited.
        self._start_awaited_until_us: int | None = None

        # The following fields are used while this node acquires the address.
        self._probes: ProbeRound | None = None
        self._wanted_since_us = 0
        self._is_no_host_lost = False
        self._is_handover = False
        self._does_start_predate_merge = False
        # True if the start operation found the failover IP already on this host, with an unlimited lifetime.
        # No other host should have the address then, so the start skips its ARP probes.
        self._was_configured = False
        self._has_reread_kernel = False

        # The following fields are used while this node holds the address.
        self._lease: Lease | None = None
        self._announcements: AnnouncementSchedule | None = None
        self._announced_mac = b""
        self._unrouted_since_us: int | None = None
        self._restores_us: tuple[int, ...] = ()

        # The following fields track conflicts with other hosts that claim the address.
        self._examination: ProbeRound | None = None
        self._claims = AddressConflictHistory()
        self._dispute: DuplicateAddressConflict | None = None
        self._peer_probes = PeerArpProbeSeries()
        self._seniority = HolderPrecedence.MAJORITY
        self._has_yielded = False
        self._announcer = b""  # The host that announced the address last, while this node did not have it.
        self._echo_exempt_until_us = 0
        self._is_split_unannounced = False

        # The following fields are used while the address is being removed.
        self._removing: tuple[str, ...] = ()
        self._removals = 0
        self._stop_remark = ""

    def handle_event(self, context: AddressStepContext, event: object) -> list[IpEffect]:
        """Apply one event and return its effects. An event without a row in TRANSITIONS is ignored."""
        before = self._phase
        transition = _HANDLER_BY_PHASE_AND_EVENT.get((before, type(event)))
        if transition is None:
            return []
        handler, next_phases = transition
        handler(self, context, event)
        if self._phase is not before and self._phase not in next_phases:
            self._unlisted_transition = f"{before.name} -> {self._phase.name} on {type(event).__name__}"
        effects, self._effects = self._effects, []
        return effects

    def transfer_to_renamed_resource(self, now_us: int, resource: str, *, is_requested: bool) -> list[IpEffect]:
        """Assign this failover IP to the resource's new name, `resource`, while the address stays up.

        `is_requested` is True if an operation has already arrived under the new name. If not, the address is removed unless
        one arrives within ORPHAN_TIMEOUT_AFTER_RENAME_US.
        """
        effects: list[IpEffect] = [PersistHeldAddress(self._resource, None), PersistHeldAddress(resource, self._raw_parameters)]
        self._resource = resource
        if not is_requested:
            self._orphan_us = now_us + ORPHAN_TIMEOUT_AFTER_RENAME_US
        return effects

    # ---- Queries ----

    @property
    def resource(self) -> str:
        return self._resource

    @property
    def phase(self) -> Phase:
        return self._phase

    @property
    def placement(self) -> AddressPlacement:
        """Return the interface and prefix that were chosen for the address. Call this only after they have been chosen."""
        assert self._placement is not None, self._resource
        return self._placement[1]

    @property
    def ip(self) -> str:
        """Return the IP address, or "" while no interface has been chosen for it."""
        return "" if self._placement is None else self.placement.ip

    @property
    def is_idle(self) -> bool:
        """Return True if this state machine holds no state any more, so that it can be discarded."""
        return self._phase is STOPPED and not self._down_reason.text and self._run is None

    @property
    def lease(self) -> Lease | None:
        return self._lease

    @property
    def run(self) -> int | None:
        """Return the id of the operation that has not been answered yet, if there is one."""
        return self._run

    @property
    def expiry_us(self) -> int | None:
        """Return when the state machine needs CheckLeaseExpiry for another reason than its lease, or None if it does not."""
        due_us = _earlier(self._orphan_us, self._start_awaited_until_us)
        return _earlier(due_us, self._deadline_us) if self._phase is ADOPTING else due_us

    @property
    def timer_us(self) -> int | None:
        """Return when the state machine needs its next TimerFired, or None if it needs none."""
        if self._probes is not None:
            return self._probes.due_us
        if self._phase in PHASES_SERVING:
            announcement_us = None if self._announcements is None else self._announcements.due_us
            return _earlier(announcement_us, None if self._dispute is None else self._dispute.recheck_us)
        if self._phase in PHASES_WITH_DEADLINE:
            return self._deadline_us or None
        return None

    def check(self, now_us: int, member_until_us: int) -> None:
        name = f"{self._resource} in {self._phase.name}"
        assert not self._unlisted_transition, f"{name}: {self._unlisted_transition} is not in TRANSITIONS"
        assert (self._placement is not None) == (self._phase in PHASES_WITH_INTERFACE), name
        assert (self._lease is not None) == (self._phase in PHASES_WITH_ADDRESS_LEASE), name
        assert self._lease is None or now_us < self._lease.valid_until_us(member_until_us), f"{name} outlives its lease"
        assert self._probes is None or self._phase in VALIDATING | PROBING | SUSPENDED, name
        if self._phase in VALIDATING | PROBING:
            assert self._run is not None, name
        elif self._phase not in ADDING | REMOVING:
            assert self._run is None, f"{name}: run {self._run} is never answered"
        if self._start_awaited_until_us is not None:
            assert self._phase in PHASES_WITH_ADDRESS_LEASE | SUSPENDED, name
            assert now_us < self._start_awaited_until_us, f"{name} was never started"
        assert len(self._restores_us) <= DELETED_ADDRESS_RESTORES_MAX, name

    @property
    def _parameters(self) -> Parameters:
        assert self._placement is not None, self._resource
        return self._placement[0]

    def _find_chosen_interface(self, context: AddressStepContext) -> Interface | None:
        return places.find_interface(self.placement.interface, context.network)

    def _interface_unusable_reason(self, context: AddressStepContext) -> ExitReason | None:
        """Return why the interface cannot serve the address. A lost carrier is no reason while it is being ridden out."""
        if self._phase is not VALIDATING and context.blips.is_carrier_awaited(self.placement.interface):
            return None
        return places.interface_unusable_reason(self.placement, self._parameters, context.network)

    def _was_isolated(self, context: AddressStepContext) -> bool:
        return context.isolation.was_recently_isolated(context.now_us, self.placement.interface)

    def _address_in_use_reason(self) -> ExitReason:
        assert self._probes is not None
        holder = f"{mac_text(self._probes.claimant)} on {self.placement.interface}"
        return exit_reasons.address_in_use_reason(self.placement.ip, holder)

    # ---- Operations ----

    def _on_start(self, context: AddressStepContext, start: StartOperation) -> None:
        operation, place = start.operation, start.place
        self._begin_operation(operation.run, "superseded by another start")
        was_prepared = self._start_awaited_until_us is not None
        self._orphan_us = self._start_awaited_until_us = None
        if was_prepared and self._phase is ADDING and self._placement == (start.parameters, place):
            return  # The address is already being added, so the start completes when the kernel reports it.
        if (
            self._phase in PHASES_SERVING
            and self.placement == place
            and places.address_on_chosen_interface(place, context.network)
        ):
            self._raw_parameters = operation.parameters
            # The start's new parameters take effect when the address's lifetime is next renewed.
            if self._parameters != start.parameters:
                self._reconsider_next_renewal()
            self._placement = (start.parameters, place)
            self._report_operation_result(Rc.OK)
            return

        # Find out whether this host already has the failover IP with an unlimited lifetime.
        # Only then can the check for other holders be skipped, because a limited lifetime may end at any moment.
        is_permanent = any(copy.valid_s is None for copy in places.interface_addresses_with_ip(place.ip, context.network))
        self._was_configured = self._phase is STOPPED and is_permanent
        if self._phase in PHASES_WITH_ADDRESS_LEASE | UNMANAGED:
            # The start places the address on another interface or prefix, so remove the old copy first.
            self._remove_from_all_interfaces(context)
        fault = places.interface_unusable_reason(place, start.parameters, context.network)
        if fault and not context.isolation.is_split_possible and not context.blips.is_carrier_awaited(place.interface):
            self._fail_operation(
                fault, Rc.NOT_INSTALLED
            )  # The failure bans the failover IP from this node until the link is back (controller/node/keeper_requests.py).
            return

        self._enter_phase_on_interface(PROBING, operation.parameters, start.parameters, place)
        self._is_handover = operation.handover and context.confirmed_for_us >= HANDOVER_CONFIRMED_US_MIN
        self._probes = start.early_probes
        self._wanted_since_us = context.now_us
        self._is_no_host_lost = operation.is_no_host_lost
        self._does_start_predate_merge = False
        self._seniority = HolderPrecedence.NEWCOMER if context.isolation.is_split_possible else HolderPrecedence.MAJORITY
        wait_us = max(START_TIMEOUT_MARGIN_US, operation.timeout_ms * US_PER_MS - START_TIMEOUT_MARGIN_US)
        self._deadline_us = context.now_us + min(MEMBERSHIP_WAIT_US_MAX, wait_us)
        self._probing_deadline_us = context.now_us + wait_us
        self._continue_start(context)

    def _on_prepared_start(self, context: AddressStepContext, start: AddAddressAheadOfStart) -> None:
        """Add the failover IP early, before the cluster's start operation arrives, to shorten the outage.

        Do nothing if an ordinary start would have to wait before it adds the address.
        """
        proof = Release.HANDED_OVER if start.early_probes is None else Silence(context.now_us, start.early_probes)
        if self._resource in context.unmanaged or may_add(context, start.place, start.parameters, proof) is not Admission.GRANTED:
            return
        self._enter_phase_on_interface(ADDING, start.raw_parameters, start.parameters, start.place)
        self._is_handover = start.early_probes is None
        self._seniority = HolderPrecedence.NEWCOMER if context.isolation.is_split_possible else HolderPrecedence.MAJORITY
        further_us = max(0, context.address_count - 1) * WAIT_FOR_START_PER_FURTHER_IP_US
        if self._is_handover:  # A member that is silent or leaving delays every start, for at most a membership lease.
            further_us += min(context.member_until_us - context.now_us, MEMBERSHIP_WAIT_US_MAX)
        self._start_awaited_until_us = context.now_us + EARLY_ADDED_IP_WAIT_FOR_START_US + further_us
        self._add_address(context)

    def _remove_address_added_early(self, context: AddressStepContext) -> None:
        what = f"{self.ip} was added for a move that the cluster did not carry out, and is removed"
        self._log(notice("ip.takeover-undone", what, where=self._resource))
        self._remove_from_all_interfaces(context)
        self._enter_removing_phase(context)

    def _on_stop(self, context: AddressStepContext, stop: Stop) -> None:
        """Remove the failover IP from every interface. The stop operation completes when the kernel reports the address gone.

        If this node did not have the address, the stop's exit reason says so. Another host may then still hold the address.
        """
        self._begin_operation(stop.operation.run, "the resource was stopped")
        ips = sorted({self.ip, stop.ip} - {""})
        was_up = self._lease is not None or any(places.interface_addresses_with_ip(ip, context.network) for ip in ips)
        # A TCP reset needs the address. `was_up` stays True after a removal, until netlink has reported that removal.
        is_already_removed = self._phase in REMOVING | SUSPENDED
        if was_up and not is_already_removed and not stop.operation.is_restart:
            self._emit(*map(ResetTcpConnections, ips))
        self._stop_remark = "" if was_up else f"{stop.ip or 'the address'} was not on this node"
        self._down_reason = NO_EXIT_REASON
        held_at = self.placement if self._phase is HELD else None
        self._remove_from_all_interfaces(context, stop.ip)
        if stop.released_signal and held_at is not None:
            self._emit(SendHandoverSignal(held_at.interface, held_at.ip, stop.released_signal))
        self._enter_removing_phase(context)

    def _on_cancel(self, context: AddressStepContext, cancel: CancelNativeOperation) -> None:
        if self._run != cancel.run:
            return
        self._run = None
        if self._phase is not REMOVING:
            self._give_up_address(context, ExitReason(cancel.reason))

    def _on_validate(self, context: AddressStepContext, validate: ValidateAllOperation) -> None:
        run, place = validate.operation.run, validate.place
        link = places.find_interface(place.interface, context.network)
        if fault := places.interface_unusable_reason(place, validate.parameters, context.network):
            self._answer_operation(run, Rc.NOT_INSTALLED, fault)
        elif self._phase is not STOPPED or not places.is_ethernet(link):
            self._emit(NativeOperationDone(run, Rc.OK, f"{place.ip}/{place.prefix} on {place.interface}"))
        else:
            self._run = run
            self._enter_phase_on_interface(VALIDATING, self._raw_parameters, validate.parameters, place)
            self._continue_validation(context)

    def _on_monitor_while_stopped(self, context: AddressStepContext, monitor: MonitorOperation) -> None:
        """Answer a monitor operation while the resource is stopped on this node.

        The address may be up anyway, left by the IPaddr2 shell agent or by a stop during maintenance. This state machine then
        takes charge of the address.
        """
        operation = monitor.operation
        found = places.interface_addresses_with_ip(monitor.parameters.ip_text, context.network)
        is_unmanaged = self._resource in context.unmanaged
        if not found or operation.probe or self._down_reason.text:
            self._on_monitor(context, monitor)
            return
        place = places.placement_of(found[0])
        if is_unmanaged:
            self._enter_phase_on_interface(UNMANAGED, operation.parameters, monitor.parameters, place)
            self._emit(NativeOperationDone(operation.run, Rc.OK, ""))
            return
        if may_add(context, place, monitor.parameters, Release.ALREADY_UP) is not Admission.GRANTED:
            self._on_monitor(context, monitor)
            return
        self._enter_phase_on_interface(ADDING, operation.parameters, monitor.parameters, place)
        self._add_address(context)
        self._emit(NativeOperationDone(operation.run, Rc.OK, "the address was already up; it is now leased and monitored"))

    def _on_monitor(self, context: AddressStepContext, monitor: MonitorOperation) -> None:
        self._orphan_us = None
        run, ip = monitor.operation.run, monitor.parameters.ip_text
        if places.interface_addresses_with_ip(ip, context.network) and (
            monitor.operation.probe or self._phase in ADOPTING | UNMANAGED
        ):
            self._emit(NativeOperationDone(run, Rc.OK, ""))
        else:
            reason = self._down_reason if self._down_reason.text else ExitReason(f"{ip} is not on this node")
            self._answer_operation(run, Rc.NOT_RUNNING, reason)

    def _on_monitor_while_held(self, context: AddressStepContext, monitor: MonitorOperation) -> None:
        self._orphan_us = self._start_awaited_until_us = None
        if monitor.operation.probe:
            self._emit(NativeOperationDone(monitor.operation.run, Rc.OK, ""))
            return
        if self._announcements is not None and self._parameters.arp_count_refresh:
            self._announcements = self._announcements.with_refresh_announcements(self._parameters.arp_count_refresh)
        remark = NO_EXIT_REASON
        if claimant := self._claims.recent_claimant(context.now_us):
            self._emit(
                SendAddressProbe(self.placement.interface, self.placement.ip, claimant)
            )  # Probe the host that also claims the failover IP, so that the status shows the conflict while that host replies.
            remark = exit_reasons.address_also_claimed_reason(mac_text(claimant))
        self._answer_operation(monitor.operation.run, Rc.OK, remark)

    def _on_monitor_while_suspended(self, context: AddressStepContext, monitor: MonitorOperation) -> None:
        self._orphan_us = None
        run = monitor.operation.run
        if self._may_retake_address(context) and not monitor.operation.probe:
            self._answer_operation(run, Rc.DEGRADED, exit_reasons.address_suspended_reason(self.placement.ip, self._down_reason))
            return
        self._answer_operation(run, Rc.NOT_RUNNING, self._down_reason)
        self._reset_to_stopped()

    # ---- Events that apply in several phases ----

    def _on_check_lease_expiry(self, context: AddressStepContext, _event: CheckLeaseExpiry) -> None:
        reason = "" if self._lease is None else self._lease.expiry_reason(context.now_us, context.member_until_us)
        if reason:
            self._suspend_or_give_up_address(context, ExitReason(reason))
        elif self._phase is ADOPTING and context.now_us >= self._deadline_us:
            self._give_up_address(
                context, ExitReason("the cluster layer did not confirm this node's membership before the adopted lease ran out")
            )
        if self._orphan_us is not None and context.now_us >= self._orphan_us:
            self._give_up_address(context, ExitReason("it was still up and was kept, but the cluster did not ask for it"))
        if self._start_awaited_until_us is not None and context.now_us >= self._start_awaited_until_us:
            self._remove_address_added_early(context)

    def _on_addresses_revoked(self, context: AddressStepContext, revoked: AddressesRevoked) -> None:
        if not (self._phase is UNMANAGED and revoked.spares_unmanaged):
            self._give_up_address(context, ExitReason(revoked.reason))

    def _on_manager_connected(self, context: AddressStepContext, event: ManagerConnected) -> None:
        self._orphan_us = context.now_us + ORPHANED_ADDRESS_TIMEOUT_US if event.is_new else None

    def _on_kernel_refusal(self, context: AddressStepContext, refusal: KernelRequestRefused) -> None:
        """Fail the operation if the kernel refused to add the address or to send an ARP probe. A missing reply to a probe that
        was never sent does not show that the address is free.
        """
        if isinstance(refusal.effect, PutAddress | SendAddressProbe | SetArpAndNdpListening):
            self._give_up_address(
                context, ExitReason(refusal.reason), Rc.INSUFFICIENT_PRIV if refusal.is_permission else Rc.UNKNOWN_ERROR
            )

    def _on_reachability_result(self, context: AddressStepContext, survey: ReachabilitySurveyDone) -> None:
        interface = self.placement.interface
        if survey.interface != interface or context.blips.is_silence_tolerated(context.now_us, interface):
            return
        is_announced = self._announcements is not None and self._announcements.sent >= GRATUITOUS_ARPS_UNTIL_REACHABLE
        if context.isolation.is_cut_off(interface, is_announced=is_announced):
            self._suspend_address(context, context.isolation.cut_off_reason(interface))

    def _on_majority_changed(self, _context: AddressStepContext, split: MajorityChanged) -> None:
        if split.is_alone:
            self._seniority = HolderPrecedence.INCUMBENT

    # ---- Probing: VALIDATING, PROBING and SUSPENDED ----

    def _continue_validation(self, context: AddressStepContext, _event: object = None) -> None:
        if fault := self._interface_unusable_reason(context):
            self._fail_operation(fault, Rc.NOT_INSTALLED)
        elif self._probes is not None and self._probes.is_claim_confirmed:
            self._fail_operation(self._address_in_use_reason())
        elif (verdict := self._trusted_probes(context).verdict(context.now_us)) is ProbeVerdict.FREE:
            self._fail_operation(NO_EXIT_REASON, Rc.OK)
        elif verdict is ProbeVerdict.IN_USE:
            self._fail_operation(self._address_in_use_reason())
        else:
            self._send_probe_if_due(context)

    def _on_frame_while_validating(self, context: AddressStepContext, frame: ArpOrNdpFrameReceived) -> None:
        self._on_frame_while_probing(context, frame)
        self._continue_validation(context)

    def _continue_start(self, context: AddressStepContext, _event: object = None) -> None:
        interface = self.placement.interface
        admission = may_add(context, self.placement, self._parameters, self._proof_for_start(context))
        match admission:
            case Admission.INTERFACE_UNUSABLE:
                self._wait_for_carrier(context)
            case Admission.CUT_OFF:
                self._suspend_address(context, context.isolation.cut_off_reason(interface))
            case Admission.NOT_A_MEMBER:
                self._wait_for_membership(context)
            case Admission.OLD_LEASE_MAY_RUN:
                self._wait_for_old_lease(context)
            case Admission.LINK_SETTLING:
                self._suspend_address(context, exit_reasons.link_settling_reason(interface))
            case Admission.HOLDER_IS_HEARD:
                holder = f"{mac_text(self._announcer)} on {interface}, which does not hear this node"
                self._yield_address_to_peer(context, self._announcer, exit_reasons.address_in_use_reason(self.ip, holder))
            case _ if admission is Admission.IN_USE or self._may_holder_have_rejoined:
                self._fail_because_address_in_use(context)
            case Admission.GRANTED:
                self._add_address(context)
            case _:
                self._gather_proof(context, admission)
                if context.now_us >= self._probing_deadline_us:
                    self._fail_start_before_timeout(context)

    def _proof_for_start(self, context: AddressStepContext) -> Release | Silence:
        if self._is_handover:
            return Release.HANDED_OVER
        if self._was_configured and places.interface_addresses_with_ip(self.ip, context.network):
            return Release.ALREADY_UP
        return self._silence(context)

    def _silence(self, context: AddressStepContext) -> Silence:
        announcer = self._announcer if context.now_us < self._echo_exempt_until_us else b""
        return Silence(self._wanted_since_us, self._probes, announcer, self._is_no_host_lost)

    def _gather_proof(self, context: AddressStepContext, admission: Admission) -> None:
        if admission is Admission.NEEDS_SURVEY:
            context.isolation.make_survey_due_now(context.now_us, self.placement.interface)
        self._send_probe_if_due(context)

    def _wait_for_carrier(self, context: AddressStepContext) -> None:
        """End the start on an unusable interface, unless its carrier may still return before the start times out."""
        if context.blips.is_carrier_awaited(self.placement.interface) and context.now_us < self._probing_deadline_us:
            self._is_handover = False
            self._pause_probing(self._probing_deadline_us)
        elif fault := places.interface_unusable_reason(self.placement, self._parameters, context.network):
            self._suspend_or_give_up_address(context, fault, Rc.NOT_INSTALLED)

    def _wait_for_membership(self, context: AddressStepContext) -> None:
        # Discard the ARP probes sent so far: their result would be stale once this node is confirmed as a member.
        self._probes = None
        self._is_no_host_lost = False
        if context.now_us >= self._deadline_us:
            self._fail_operation(
                ExitReason("the cluster layer does not confirm this node's membership, so it may not hold addresses")
            )

    def _wait_for_old_lease(self, context: AddressStepContext) -> None:
        """Let the start wait until the old holder's lease has ended. If the start would time out, suspend the address instead."""
        end_us = old_lease_end_us(context, self._parameters, self._wanted_since_us)
        if end_us < self._probing_deadline_us:
            self._pause_probing(end_us)
        else:
            self._yield_address_to_peer(
                context, b"", ExitReason("no probe can reach its last holder, whose lease must end first")
            )

    def _fail_start_before_timeout(self, context: AddressStepContext) -> None:
        """End a start that is still waiting for the old holder's lease, because the lease is longer than the start's timeout.

        A start that times out bans the address from this node until an administrator cleans up. The failures that are reported
        here are cleared automatically (controller/node/keeper_requests.py).
        """
        assert self._probes is not None
        interface = self.placement.interface
        if self._probes.first_answer_us is not None:
            self._fail_because_address_in_use(context)
        elif context.isolation.may_switch_port_have_blocked(interface, context.now_us):
            self._fail_operation(exit_reasons.link_settling_reason(interface), Rc.NOT_INSTALLED)
        elif context.isolation.frames_missed_us(interface) >= self._wanted_since_us:
            self._fail_operation(
                ExitReason(f"this node drops frames on {interface}, so its probes prove nothing"), Rc.NOT_INSTALLED
            )

    def _fail_because_address_in_use(self, context: AddressStepContext) -> None:
        assert self._probes is not None
        assert self._probes.first_answer_us is not None
        answered_s = (context.now_us - self._probes.first_answer_us) / US_PER_S
        mac = mac_text(self._probes.claimant)
        holder = (
            f"{mac}: another host on {self.placement.interface} "
            f"still answers for it after {answered_s:.1f} s. It "
            f"is started as soon as that host releases it (find it: ip neigh | grep {quoted(mac)}, "
            "or that MAC in the switch's table)"
        )
        self._fail_operation(exit_reasons.address_in_use_reason(self.placement.ip, holder))

    def _on_node_joined_while_probing(self, _context: AddressStepContext, _event: NodeJoined) -> None:
        self._does_start_predate_merge = self._seniority is not HolderPrecedence.MAJORITY

    @property
    def _may_holder_have_rejoined(self) -> bool:
        """Return True if the host that answers for the address may be a node that joined after this start was requested.

        The start is then out of date, and the cluster must decide again. If it kept probing, it would take the address during
        any short gap, such as a deletion that the holder is about to undo.
        """
        return self._does_start_predate_merge and self._probes is not None and self._probes.has_echoed

    def _on_reachability_while_probing(self, context: AddressStepContext, survey: ReachabilitySurveyDone) -> None:
        self._restart_probes_after_isolation(context, survey)
        self._on_reachability_result(context, survey)

    def _restart_probes_after_isolation(self, context: AddressStepContext, survey: ReachabilitySurveyDone) -> None:
        """Restart the ARP probes for the failover IP if this node has just regained contact with the network.

        Probes that were sent while the node was cut off reached nobody, so they do not show that the address is free.
        """
        has_healed = survey.interface == self.placement.interface and survey.was_silent
        if has_healed and self._probes is not None and self._probes.first_answer_us is None:
            self._probes = ProbeRound.begin(context.now_us, self._parameters.lease_s, is_patient=self._has_yielded)

    def _trusted_probes(self, context: AddressStepContext) -> ProbeRound:
        """Return the round of probes, which is begun if necessary, without any silence during which this host dropped frames."""
        if self._probes is None:
            return ProbeRound.begin(context.now_us, self._parameters.lease_s, is_patient=self._has_yielded)
        return self._probes.without_silence_until(context.isolation.frames_missed_us(self.placement.interface))

    def _send_probe_if_due(self, context: AddressStepContext) -> None:
        now_us, probes, place = context.now_us, self._trusted_probes(context), self.placement
        if now_us < probes.due_us:
            return
        is_exempt = self._has_yielded and now_us < self._echo_exempt_until_us
        is_peer = context.isolation.is_peer_mac(probes.examined)
        must_echo = is_peer and not is_exempt and places.can_send_ping(place.interface, context.network)
        self._probes = probes.with_probe_sent(now_us, must_echo=must_echo, address_count=context.address_count)
        self._emit(SendAddressProbe(place.interface, place.ip, self._probes.examined))

    def _on_frame_while_probing(self, context: AddressStepContext, frame: ArpOrNdpFrameReceived) -> None:
        link = self._find_chosen_interface(context)
        # If another host probes for the same address, the two MAC addresses decide which host yields.
        # validate-all never adds the address, so it passes an empty MAC and never yields.
        own_mac = b"" if link is None or self._phase is VALIDATING else link.mac
        if not does_frame_prevent_takeover(frame.kind, frame.mac, own_mac):
            return
        if frame.kind == ECHO:
            self._echo_exempt_until_us = 0
        elif frame.kind in ANNOUNCEMENT_FRAME_KINDS:
            self._announcer = frame.mac
            self._echo_exempt_until_us = context.now_us + PEER_ALIVE_AFTER_GRATUITOUS_ARP_US
        if self._probes is None:
            return
        was_examining = bool(self._probes.examined)
        self._probes = self._probes.with_conflicting_frame(context.now_us, frame.mac, frame.kind)
        if self._probes.examined and not was_examining:
            self._learn_peer_macs(context)

    def _learn_peer_macs(self, context: AddressStepContext) -> None:
        self._emit(*context.isolation.request_survey_of_peers(context.now_us, self.placement.interface))

    # ---- ADDING and ADOPTING ----

    def _add_address(self, context: AddressStepContext) -> None:
        """Bring the address up. Call this only after `may_add` has granted it."""
        self._phase = ADDING
        self._deadline_us = context.now_us + ADDRESS_ADD_RECHECK_DELAY_US
        self._probes = None
        self._peer_probes = PeerArpProbeSeries()
        self._has_reread_kernel = False
        self._has_yielded = False
        self._emit(
            PersistHeldAddress(self._resource, self._raw_parameters)
        )  # Record the address on disk before adding it, so that a restart after a crash finds every added address.
        if not self._parameters.is_v6 and self.placement.prefix < 32:
            self._emit(EnablePromoteSecondaries(self.placement.interface))
        if self._parameters.address_label is not None:
            self._emit(SetAddressLabel(self.placement.ip, self._parameters.address_label, on=True))
        self._renew_address_lifetime(context)
        self._emit(*map(effect_to_remove_address, places.same_address_placed_elsewhere(self.placement, context.network)))

    def _renew_address_lifetime(self, context: AddressStepContext) -> None:
        """Add the address, or renew its lifetime."""
        assert context.is_member, f"{self._resource}: renewal without a confirmed membership"
        before_us = context.member_until_us if self._lease is None else self._lease.valid_until_us(context.member_until_us)
        assert context.now_us < before_us, f"{self._resource}: renewal after the lease has expired"
        lifetime_s = self._lifetime_s(context)
        removals, put = places.effects_to_add_address(self.placement, self._parameters, context.network, lifetime_s, before_us)
        is_routine = self._phase is HELD and lifetime_s > 0 and self._unrouted_since_us is None
        period_us = renewal_period_us(self._parameters.lease_s)
        self._lease = Lease(lifetime_s, context.now_us, put if is_routine else None, period_us, crc32(self.ip.encode()))
        self._emit(*removals, put)

    def _lifetime_s(self, context: AddressStepContext) -> int:
        return self._parameters.lease_s + context.grace_s if self._parameters.lease_s else 0

    def _leave_renewals_to_batch(self, context: AddressStepContext) -> None:
        """Let the next renewals be routine ones, which cost far less, unless they would have to change something."""
        assert self._lease is not None
        lifetime_s = self._lifetime_s(context)
        before_us = self._lease.valid_until_us(context.member_until_us)
        removals, put = places.effects_to_add_address(self.placement, self._parameters, context.network, lifetime_s, before_us)
        if 0 < lifetime_s == self._lease.lease_s and not removals and self._unrouted_since_us is None:
            self._lease.put = put

    def _reconsider_next_renewal(self) -> None:
        """Make the next confirmation of the membership reach this state machine, instead of repeating the last renewal."""
        if self._lease is not None:
            self._lease.put = None

    def _on_network_change_while_adding(self, context: AddressStepContext, _event: NetworkChanged) -> None:
        if fault := self._interface_unusable_reason(context):
            self._suspend_or_give_up_address(context, fault, Rc.NOT_INSTALLED)
            return
        copy = places.address_on_chosen_interface(self.placement, context.network)
        if copy is None or "tentative" in copy.flags:
            return
        if "dadfailed" in copy.flags:
            holder = f"another host on {self.placement.interface}: found by duplicate address detection"
            self._give_up_address(context, exit_reasons.address_in_use_reason(self.placement.ip, holder))
            return
        self._phase = HELD
        self._leave_renewals_to_batch(context)
        self._restart_announcements(context)
        if self._run is not None:
            self._report_operation_result(Rc.OK)
        elif self._down_reason.text:  # No start is pending, so the address has been added again after a temporary removal.
            self._log(
                notice(
                    "ip.resumed",
                    f"{self.placement.ip} is back on {self.placement.interface}",
                    where=self._resource,
                )
            )
            self._emit(NativeResourceStateChanged(self._resource, Rc.OK, ""))
        self._down_reason = NO_EXIT_REASON
        if self._is_handover and places.is_ethernet(self._find_chosen_interface(context)):
            self._emit(
                SendAddressProbe(self.placement.interface, self.placement.ip)
            )  # In a planned handover, the start skips the ARP check for a duplicate address, so send one probe afterwards.

    def _on_timer_while_adding(self, context: AddressStepContext, _event: TimerFired) -> None:
        if context.now_us < self._deadline_us:
            return
        if self._has_reread_kernel:
            what = f"{self.placement.ip} does not appear on {self.placement.interface}"
            self._give_up_address(context, ExitReason(f"{what}, though the kernel did not refuse it"))
            return
        self._reread_network_state()
        self._deadline_us = context.now_us + ADDRESS_ADD_TIMEOUT_US - ADDRESS_ADD_RECHECK_DELAY_US

    def _reread_network_state(self) -> None:
        self._has_reread_kernel = True
        self._emit(ReadNetworkState())

    def _on_recover_after_restart(self, context: AddressStepContext, recover: Recover) -> None:
        try:
            place = places.choose_address_placement(recover.parameters, context.network)
        except Refused:
            # The failover IP cannot still be up, because no interface of this host is in its subnet any more.
            self._report_address_expired()
            return
        copy = next(
            (each for each in places.interface_addresses_with_ip(place.ip, context.network) if each.interface == place.interface),
            None,
        )
        if copy is None:
            self._report_address_expired()
            return
        if places.address_on_chosen_interface(place, context.network) is None:
            place = replace(place, prefix=copy.prefix)
        self._enter_phase_on_interface(ADOPTING, recover.raw_parameters, recover.parameters, place)
        self._deadline_us = context.now_us + (ADOPTION_MEMBERSHIP_WAIT_US if copy.valid_s is None else copy.valid_s * US_PER_S)
        self._orphan_us = context.now_us + ORPHANED_ADDRESS_TIMEOUT_US
        self._has_reread_kernel = False
        self._on_membership_while_adopting(context)

    def _report_address_expired(self) -> None:
        reason = "the kernel removed it before it could be renewed"
        self._emit(PersistHeldAddress(self._resource, None), NativeResourceStateChanged(self._resource, Rc.NOT_RUNNING, reason))

    def _on_membership_while_adopting(self, context: AddressStepContext, _event: object = None) -> None:
        """Read the kernel's addresses again once this node is confirmed as a member, before adopting the failover IP.

        The address may have expired while this node waited for the confirmation. Renewing it from outdated information would
        bring it back.
        """
        if context.is_member and not self._has_reread_kernel:
            self._reread_network_state()

    def _on_network_change_while_adopting(self, context: AddressStepContext, _event: NetworkChanged) -> None:
        if places.address_on_chosen_interface(self.placement, context.network) is None:
            self._give_up_address(context, ExitReason("the kernel's lease ended before this node's membership was confirmed"))
        elif fault := self._interface_unusable_reason(context):
            self._suspend_or_give_up_address(context, fault, Rc.NOT_INSTALLED)
        elif self._has_reread_kernel and context.is_member:
            self._phase = HELD
            self._renew_address_lifetime(context)
            self._restart_announcements(context)
            self._log(notice("ip.adopted", f"{self.placement.ip} was still up and is kept", where=self._resource))
        else:
            self._has_reread_kernel = False

    # ---- HELD ----

    def _on_membership_while_held(self, context: AddressStepContext, _event: MayHoldAddressesUntil) -> None:
        # The address becomes permanent only in place of a renewal. Without quorum, another node may already be taking it over.
        if self._resource in context.unmanaged:
            self._make_address_permanent(context)
        elif self._unrouted_since_us is not None and context.now_us - self._unrouted_since_us >= MISSING_ROUTE_GRACE_US:
            what = f"no connected network of {self.placement.interface} contains {self.placement.ip} any more"
            self._suspend_or_give_up_address(
                context, ExitReason(f"{what}: did the host lose its own address there?"), Rc.NOT_INSTALLED
            )
        elif self._parameters.lease_s:
            self._renew_address_lifetime(context)

    def _on_network_change_while_held(self, context: AddressStepContext, change: NetworkChanged) -> None:
        self._reconsider_next_renewal()
        if fault := self._interface_unusable_reason(context):
            self._suspend_or_give_up_address(context, fault, Rc.NOT_INSTALLED)
            return
        link = self._find_chosen_interface(context)
        if link is not None and link.mac != self._announced_mac:
            self._restart_announcements(context)  # A bond or a bridge has changed its MAC, and clients still use the old one.
        if places.has_route_to_network(self.placement, self._parameters, context.network):
            self._unrouted_since_us = None
        elif self._unrouted_since_us is None:
            self._unrouted_since_us = context.now_us
        if places.was_address_deleted(self.placement, change):
            self._restore_deleted_address(context)
        elif (
            places.is_host_address_secondary(self.placement, context.network)
            and self._record_restore_and_count_recent(context.now_us) <= DELETED_ADDRESS_RESTORES_MAX
        ):
            self._emit(effect_to_remove_address(self.placement))
            # The kernel has made the host's own address secondary to the failover IP.
            # Removing the failover IP and adding it again makes the host's address primary again.
            self._renew_address_lifetime(context)
        else:
            self._leave_renewals_to_batch(context)

    def _restore_deleted_address(self, context: AddressStepContext) -> None:
        """Add the address again after another program has deleted it."""
        ip, interface = self.placement.ip, self.placement.interface
        count = self._record_restore_and_count_recent(context.now_us)
        window_s = ADDRESS_RESTORE_COUNT_WINDOW_US // US_PER_S
        if count > DELETED_ADDRESS_RESTORES_MAX:
            self._give_up_address(
                context, ExitReason(f"something keeps deleting {ip} from {interface}: {count} times in {window_s} s")
            )
            return
        if count <= LOGGED_ADDRESS_RESTORES_MAX:
            what = f"{ip} was deleted from {interface} by another program; adding it again ({count} in {window_s} s)"
            remedy = "ip monitor address shows it happen; look for a network manager that does not know the address"
            self._log(warning("ip.deleted", what, "", remedy, self._resource))
        self._renew_address_lifetime(context)
        self._restart_announcements(context)

    def _record_restore_and_count_recent(self, now_us: int) -> int:
        """Record one restoration, and return how many there were within ADDRESS_RESTORE_COUNT_WINDOW_US."""
        recent_us = tuple(at_us for at_us in self._restores_us if now_us - at_us < ADDRESS_RESTORE_COUNT_WINDOW_US)
        if len(recent_us) < DELETED_ADDRESS_RESTORES_MAX:
            self._restores_us = (*recent_us, now_us)
        return len(recent_us) + 1

    def _on_kernel_refusal_while_held(self, context: AddressStepContext, refusal: KernelRequestRefused) -> None:
        if isinstance(refusal.effect, PutAddress):
            self._give_up_address(context, ExitReason(refusal.reason))

    def _on_timer_while_held(self, context: AddressStepContext, _event: TimerFired) -> None:
        now_us, dispute = context.now_us, self._dispute
        if self._announcements is not None and now_us >= self._announcements.due_us:
            self._send_scheduled_announcement(context, self._announcements)
        if dispute is None or dispute.recheck_us is None or now_us < dispute.recheck_us:
            return
        self._dispute = replace(dispute, recheck_us=None)
        if context.isolation.is_peer_mac(dispute.mac):
            self._emit(SendAddressProbe(self.placement.interface, self.placement.ip))
            if not self._was_isolated(context):
                # Also send a gratuitous ARP. A node that holds the same IP answers it even if its firewall drops pings.
                self._send_gratuitous_arp(context)

    def _send_scheduled_announcement(self, context: AddressStepContext, schedule: AnnouncementSchedule) -> None:
        """Send the announcement that is due. On a silent network, send only the first burst, each after an unanswered probe.

        Clients that this node does not know may be waiting there. But this node may also be cut off, and the network may
        return at any moment. The probe then finds the real holder before an announcement draws its clients away.
        """
        now_us, place = context.now_us, self.placement
        self._announcements = schedule.with_announcement_sent(now_us)
        if self._is_about_to_yield(context):
            return
        if not context.isolation.is_network_silent(now_us, place.interface):
            self._send_gratuitous_arp(context)
        elif schedule.probed_us is not None:
            if self._dispute is None or now_us - self._dispute.since_us >= SAME_ADDRESS_CONFLICT_WINDOW_US:
                self._send_gratuitous_arp(context)
        elif schedule.sent < schedule.burst and places.is_ethernet(self._find_chosen_interface(context)):
            self._announcements = schedule.with_probe_sent(now_us)
            self._emit(SendAddressProbe(place.interface, place.ip))

    def _is_about_to_yield(self, context: AddressStepContext) -> bool:
        """Return True if this node was isolated and has just found another holder, whose clients it must not draw away."""
        if self._dispute is None or not self._was_isolated(context):
            return False
        return context.now_us - self._dispute.since_us < ISOLATED_HOLDER_YIELDS_US_MAX

    def _on_announce_again(self, context: AddressStepContext, _event: RestartAddressAnnouncements) -> None:
        """Restart the series of gratuitous ARP announcements for the failover IP.

        If this node was cut off from the network until a moment ago, the first announcement is skipped. That leaves time to
        find out whether another node has taken the address meanwhile.
        """
        self._restart_announcements(context, skips_first=self._was_isolated(context))

    def _restart_announcements(self, context: AddressStepContext, *, skips_first: bool = False) -> None:
        schedule = AnnouncementSchedule.begin(context.now_us, self._parameters.arp_count, self._parameters.arp_interval_ms)
        self._announcements = schedule.with_announcement_sent(context.now_us)
        if not skips_first:
            self._send_gratuitous_arp(context)

    def _send_gratuitous_arp(self, context: AddressStepContext) -> None:
        """Send a gratuitous ARP for the failover IP, unless this node may be cut off from the network.

        While this node is cut off, another node may be serving the clients. If the network returned just then, the gratuitous
        ARP would draw the clients away from that node.
        """
        link = self._find_chosen_interface(context)
        self._announced_mac = b"" if link is None else link.mac
        if places.is_ethernet(link) and not context.isolation.may_be_cut_off(context.now_us, self.placement.interface):
            self._emit(AnnounceAddress(self.placement.interface, self.placement.ip, self._announced_mac))

    # ---- HELD: conflicts with other hosts ----

    def _on_reachability_while_held(self, context: AddressStepContext, survey: ReachabilitySurveyDone) -> None:
        """Handle the result of a network reachability check while this node holds the failover IP.

        Probe for a duplicate of the address if the network answers again after a silence, or if a cluster node
        from another partition answers.
        """
        self._on_reachability_result(context, survey)
        if self._phase is HELD:
            self._probe_for_duplicate_after_survey(context, survey)

    def _probe_for_duplicate_after_survey(self, context: AddressStepContext, survey: ReachabilitySurveyDone) -> None:
        if survey.interface != self.placement.interface or not survey.answered:
            return
        was_isolated = self._was_isolated(context)
        if was_isolated or context.isolation.is_any_peer_ip_among(survey.answered):
            self._emit(SendAddressProbe(self.placement.interface, self.placement.ip))
        # A lost peer may still hear this node. The announcements tell that peer that the address is being served (admission.py).
        if self._is_split_unannounced and not was_isolated:
            self._restart_announcements(context)
        self._is_split_unannounced = False

    def _on_majority_change_while_held(self, context: AddressStepContext, split: MajorityChanged) -> None:
        """Handle the start or end of a suspected network split while this node holds the failover IP.

        If the split has ended and this node was cut off, send an ARP probe to check whether another node has the address too.
        That is rare, so the address stays up during the check.
        """
        self._on_majority_changed(context, split)
        self._is_split_unannounced = split.is_alone
        if not split.is_alone and self._was_isolated(context):
            self._emit(SendAddressProbe(self.placement.interface, self.placement.ip))

    def _on_frame_while_held(self, context: AddressStepContext, frame: ArpOrNdpFrameReceived) -> None:
        if frame.kind in PROBE_FRAME_KINDS and context.isolation.is_split_possible and context.is_group_cut_off(self._resource):
            self._yield_address_to_peer(
                context,
                frame.mac,
                ExitReason("another address of its group has lost its network here, and another node is taking over"),
            )
            return
        self._check_frame_for_conflict(context, frame)

    def _check_frame_for_conflict(self, context: AddressStepContext, frame: ArpOrNdpFrameReceived) -> None:
        is_peer = context.isolation.is_peer_mac(frame.mac)
        if is_peer and frame.kind in PROBE_FRAME_KINDS:
            self._peer_probes = self._peer_probes.with_probe_received(context.now_us)
        self._examination, verdict = check_for_second_holder(
            self._examination, context.now_us, frame.mac, frame.kind, is_peer=is_peer
        )
        if verdict is ProbeVerdict.PROBE:
            self._emit(SendAddressProbe(self.placement.interface, self.placement.ip, frame.mac))
        elif verdict is ProbeVerdict.IN_USE and not self._resolve_duplicate_holder(context, frame):
            self._defend_address(context, frame)

    def _resolve_duplicate_holder(self, context: AddressStepContext, claim: ArpOrNdpFrameReceived) -> bool:
        """Decide which node keeps the address after another host has claimed it, by the rules in duplicate_holders.py.

        Return True if this node gives the address up, now or after a delay.
        """
        now_us, isolation, link = context.now_us, context.isolation, self._find_chosen_interface(context)
        if link is None:
            return False
        is_new = self._dispute is None or now_us - self._dispute.since_us >= SAME_ADDRESS_CONFLICT_WINDOW_US
        dispute = DuplicateAddressConflict(now_us, claim.mac) if is_new or self._dispute is None else self._dispute
        is_announcement = claim.kind in ANNOUNCEMENT_FRAME_KINDS
        dispute = replace(dispute, mac=claim.mac, announcer=claim.mac if is_announcement else dispute.announcer)
        self._dispute = dispute
        if not isolation.is_peer_mac(claim.mac):
            if dispute.recheck_us is None and not isolation.is_split_possible:
                self._learn_peer_macs(context)
                self._dispute = replace(dispute, recheck_us=now_us + RELEASE_DELAY_IF_NOT_ISOLATED_US)
            return False

        peer = f"another node of this cluster ({mac_text(claim.mac)})"
        if isolation.is_deaf_peer(link.name, claim.mac):
            must_yield = is_announcement and not self._peer_probes.is_peer_unsure_of_its_network(now_us)
            if must_yield:
                self._emit(ResetTcpConnections(self.ip))  # The peer cannot learn of the newest connections to tickle them.
                self._yield_address_to_peer(context, claim.mac, ExitReason(f"{peer} serves it, and does not hear this node"))
            return must_yield
        if isolation.is_split_possible and is_announcement and self._peer_probes.is_peer_probing_persistently(now_us):
            self._yield_address_to_peer(
                context, claim.mac, ExitReason(f"{peer} has taken it over, because this node answers neither heartbeats nor ping")
            )
            return True
        was_isolated = self._was_isolated(context)
        delay_us = duplicate_address_release_delay_us(
            self._seniority,
            is_split_possible=isolation.is_split_possible,
            was_isolated=was_isolated,
            has_witnesses=isolation.has_witnesses(link.name),
            has_higher_mac=claim.mac < link.mac,
        )
        if delay_us is None:
            return False
        if now_us < dispute.since_us + delay_us:
            self._dispute = replace(dispute, recheck_us=dispute.since_us + delay_us)
            if is_new and not was_isolated:
                # Both nodes hold the failover IP, and it may be the other node that must give it up.
                # Send a gratuitous ARP so that the other node notices the conflict.
                self._send_gratuitous_arp(context)
            return True
        if not was_isolated and dispute.announcer != claim.mac:
            return False
        reason = ExitReason(f"{peer} holds {self.placement.ip} too and takes precedence")
        if was_isolated:  # Without witnesses, nothing else tells the merge which node was cut off.
            reason = exit_reasons.was_cut_off_reason(link.name, reason.text)
        self._yield_address_to_peer(context, claim.mac, reason)
        return True

    def _defend_address(self, context: AddressStepContext, claim: ArpOrNdpFrameReceived) -> None:
        self._claims, response = self._claims.record_claim_and_decide_response(context.now_us, claim.mac)
        if response.should_defend or (context.isolation.is_peer_mac(claim.mac) and claim.kind in ANNOUNCEMENT_FRAME_KINDS):
            self._send_gratuitous_arp(context)
        mac = mac_text(claim.mac)
        what = f"{self.placement.ip}, which this node holds, is also claimed by {mac} on {self.placement.interface}"
        remedy = f"find that host: ip neigh | grep {quoted(mac)}, or that MAC in the switch's table"
        if response.is_new_conflict:
            self._log(warning("ip.claimed", what, "defended by an announcement", remedy, self._resource))
        elif response.should_report:
            self._log(error("ip.conflict", what, "the conflict continues despite our announcement", remedy, self._resource))

    # ---- UNMANAGED ----

    def _make_address_permanent(self, context: AddressStepContext) -> None:
        """Give an unmanaged address an unlimited lifetime. The cluster will not start the address on another node, so it must
        not expire on this one.
        """
        # Keep the limited lifetime of a failover IP that was added early and whose start operation has not arrived.
        # The cluster does not know that this address is up, and would never stop it.
        if self._start_awaited_until_us is not None:
            return
        assert self._lease is not None
        before_us = self._lease.valid_until_us(context.member_until_us)
        permanent = replace(self._parameters, lease_s=0)
        removals, put = places.effects_to_add_address(self.placement, permanent, context.network, 0, before_us)
        self._emit(*removals, put)
        # Delete the file that lists this failover IP as held, because the address is now permanent.
        # Otherwise a restarted daemon would adopt the address and give it a limited lifetime again.
        self._emit(PersistHeldAddress(self._resource, None))
        self._phase = UNMANAGED
        self._orphan_us = None
        # Keep the announcements and any open conflict, because a split may have left the address on another node too.
        self._lease = None
        self._unrouted_since_us = None

    def _on_watch_request(self, context: AddressStepContext, watch: WatchUnmanagedAddress) -> None:
        """Enter UNMANAGED if the address is up. After a split, announce the address so that a second holder notices."""
        found = places.interface_addresses_with_ip(watch.parameters.ip_text, context.network)
        if not found:
            return
        self._enter_phase_on_interface(UNMANAGED, watch.raw_parameters, watch.parameters, places.placement_of(found[0]))
        if context.is_split_recent:
            self._restart_announcements(context)

    def _on_unwatch_request(self, _context: AddressStepContext, _event: UnwatchDeletedAddress) -> None:
        self._reset_to_stopped()

    def _on_timer_unmanaged(self, context: AddressStepContext, event: TimerFired) -> None:
        if not context.is_split_recent:
            self._clear_held_state()
            return
        self._on_timer_while_held(context, event)
        # The cluster stops neither copy of an unmanaged address, so only an announcement can end a duplicate.
        if self._announcements is not None and not context.isolation.is_split_possible:
            self._announcements = self._announcements.with_another_announcement_within(DUPLICATE_SEARCH_INTERVAL_US)

    def _on_frame_while_unmanaged(self, context: AddressStepContext, frame: ArpOrNdpFrameReceived) -> None:
        """Resolve a conflict that a split may have caused. Any other conflict in maintenance is left to the administrator."""
        if context.is_split_recent:
            self._check_frame_for_conflict(context, frame)

    def _adopt_address_if_managed_again(self, context: AddressStepContext, _event: object) -> None:
        """Begin to adopt the failover IP if its resource is no longer unmanaged.

        The address gets a limited lifetime once this node is confirmed as a cluster member. If no confirmation comes, the
        address is removed.
        """
        if self._resource in context.unmanaged:
            return
        self._phase = ADOPTING
        self._deadline_us = context.now_us + ADOPTION_MEMBERSHIP_WAIT_US
        self._has_reread_kernel = False
        self._emit(PersistHeldAddress(self._resource, self._raw_parameters))
        self._on_membership_while_adopting(context)

    def _on_network_change_while_unmanaged(self, context: AddressStepContext, _event: NetworkChanged) -> None:
        if not places.interface_addresses_with_ip(self.placement.ip, context.network):
            reason = ExitReason(f"{self.placement.ip} was deleted while it was not managed")
            self._report_state_change(Rc.NOT_RUNNING, reason)
            self._reset_to_stopped()

    def _on_leave_addresses_up(self, context: AddressStepContext, leave: LeaveAddressesUp) -> None:
        if self._resource not in leave.resources or self._start_awaited_until_us is not None:
            return
        if self._phase is HELD:
            self._make_address_permanent(context)
        what = f"{self.placement.ip} stays on {self.placement.interface} after this node has left the cluster: it is not managed"
        remedy = "it is managed again once the cluster runs here and maintenance ends"
        self._log(notice("ip.left-up", what, "", remedy, self._resource))
        self._reset_to_stopped()

    # ---- SUSPENDED ----

    def _suspend_or_give_up_address(self, context: AddressStepContext, reason: ExitReason, rc: int = Rc.UNKNOWN_ERROR) -> None:
        if context.isolation.is_split_possible:
            self._suspend_address(context, reason)
        else:
            self._give_up_address(context, reason, rc)

    def _suspend_address(self, context: AddressStepContext, reason: ExitReason) -> None:
        if self._phase is not PROBING:
            self._emit(*self._address_removal_effects(context, (self.ip,)), ReadNetworkState())
        self._clear_held_state()
        self._phase = SUSPENDED
        self._wanted_since_us = context.now_us
        self._is_no_host_lost = False
        self._down_reason = reason
        self._deadline_us = 0
        self._removals = 1
        what = exit_reasons.describe_suspended_address(self.placement.ip)
        remedy = "it returns automatically with the network: check cable, switch port, VLAN and firewall"
        self._log(error("ip.suspended", what, reason.text, remedy, self._resource))
        suspension = exit_reasons.address_suspended_reason(self.placement.ip, reason)
        if self._run is not None:
            self._report_operation_result(Rc.DEGRADED, suspension)
        else:
            self._report_state_change(Rc.DEGRADED, suspension)

    def _yield_address_to_peer(self, context: AddressStepContext, mac: bytes, reason: ExitReason) -> None:
        """Remove the failover IP so that the node `mac` can have it. This node adds it again if it later becomes free."""
        self._suspend_address(context, reason)
        self._has_yielded = True
        self._announcer = mac
        self._echo_exempt_until_us = context.now_us + PEER_ALIVE_AFTER_GRATUITOUS_ARP_US

    def _may_retake_address(self, context: AddressStepContext) -> bool:
        """Return True if this node may bring its suspended failover IP up again on its own, without a new start operation.

        The node may do so in two cases: while the cluster may be split, and after it gave the failover IP up to another node.
        """
        return context.isolation.is_split_possible or self._has_yielded

    def _try_retake_address(self, context: AddressStepContext, _event: object) -> None:
        is_pausing = context.now_us < self._deadline_us
        if not self._may_retake_address(context):
            if self._deadline_us and not is_pausing:
                reason = self._down_reason
                self._reset_to_stopped()
                self._report_state_change(Rc.NOT_RUNNING, reason)
            return
        if is_pausing:
            return
        self._deadline_us = 0
        if not self._has_network_returned(context):
            self._probes = None
            return
        admission = may_add(context, self.placement, self._parameters, self._silence(context))
        match admission:
            case Admission.GRANTED:
                self._add_address(context)
            case Admission.IN_USE:
                self._on_suspended_address_in_use(context)
            case Admission.NEEDS_PROBES | Admission.NEEDS_SURVEY | Admission.HOLDER_IS_HEARD:
                self._gather_proof(context, admission)
            case _:
                # Discard the ARP probes sent so far: their result would be stale when this node may add the address again.
                self._probes = None

    def _on_suspended_address_in_use(self, context: AddressStepContext) -> None:
        """Probe again later, unless the split is over and the address is unmanaged.

        An unmanaged address must not move if its holder is lost, because that holder's copy never expires.
        """
        reason = self._address_in_use_reason()
        if self._resource in context.unmanaged and not context.isolation.is_split_possible:
            self._reset_to_stopped()
            self._report_state_change(Rc.NOT_RUNNING, reason)
            return
        self._down_reason = reason
        self._pause_probing(context.now_us + ARP_PROBE_PAUSE_WHILE_SUSPENDED_US)

    def _has_network_returned(self, context: AddressStepContext) -> bool:
        """Return True if the address has a route and a survey has not found it cut off, so that it could stay up."""
        if not places.has_route_to_network(self.placement, self._parameters, context.network):
            return False
        if not (places.is_ethernet(self._find_chosen_interface(context)) and context.isolation.is_split_possible):
            return True
        return context.isolation.result(self.placement.interface) in (ReachabilityResult.CONNECTED, ReachabilityResult.EMPTY)

    def _pause_probing(self, until_us: int) -> None:
        self._probes = None
        self._deadline_us = until_us

    def _on_reachability_while_suspended(self, context: AddressStepContext, survey: ReachabilitySurveyDone) -> None:
        self._restart_probes_after_isolation(context, survey)
        self._try_retake_address(context, survey)

    def _on_network_change_while_suspended(self, context: AddressStepContext, event: NetworkChanged) -> None:
        """Check that the suspended failover IP is gone from the kernel, and if so, see whether it can be added again.

        If the kernel still has the address, repeat the removal, up to REMOVAL_ATTEMPTS_MAX times.
        """
        remaining = places.interface_addresses_with_ip(self.placement.ip, context.network)
        if not remaining:
            self._removals = 1
            self._try_retake_address(context, event)
            return
        self._removals += 1
        if self._removals <= REMOVAL_ATTEMPTS_MAX:
            self._emit(*map(effect_to_remove_address, remaining), ReadNetworkState())
        elif self._removals == REMOVAL_ATTEMPTS_MAX + 1:
            self._log(error("ip.stuck", "the address cannot be removed", _format_address_list(remaining), where=self._resource))

    def _on_kernel_refusal_while_suspended(self, context: AddressStepContext, refusal: KernelRequestRefused) -> None:
        if isinstance(refusal.effect, SendAddressProbe):  # A probe that was never sent cannot show that the address is free.
            self._pause_probing(context.now_us + ARP_PROBE_PAUSE_WHILE_SUSPENDED_US)

    def _on_majority_change_while_suspended(self, context: AddressStepContext, split: MajorityChanged) -> None:
        self._on_majority_changed(context, split)
        self._pause_probing(0 if self._may_retake_address(context) else context.now_us + SUSPENDED_IP_WAIT_AFTER_SPLIT_US)

    # ---- Failing and REMOVING ----

    def _fail_operation(self, reason: ExitReason, rc: int = Rc.UNKNOWN_ERROR) -> None:
        """End the pending operation with `rc` before it has added the failover IP, and go to STOPPED.

        If the address is being removed, the phase stays REMOVING.
        """
        if self._phase is not REMOVING:
            self._stop_listening_and_forget_interface()
            self._phase = STOPPED
        self._down_reason = reason
        if self._run is not None:
            self._report_operation_result(rc, reason)

    def _give_up_address(self, context: AddressStepContext, reason: ExitReason, rc: int = Rc.UNKNOWN_ERROR) -> None:
        """Remove the address for good. A pending start fails with `rc`. Otherwise the address is reported as not running."""
        if self._phase in VALIDATING | PROBING:
            self._fail_operation(reason, rc)
            return
        self._remove_from_all_interfaces(context)
        self._down_reason = reason
        if self._run is not None:
            self._report_operation_result(rc, reason)
        else:
            self._report_state_change(Rc.NOT_RUNNING, reason)
        self._log(error("ip.lost", "this node lost the failover IP", reason.text, where=self._resource))
        self._enter_removing_phase(context)

    def _reset_to_stopped(self) -> None:
        """Go to STOPPED without changing any address in the kernel."""
        self._stop_listening_and_forget_interface()
        self._emit(PersistHeldAddress(self._resource, None))
        self._phase = STOPPED
        self._down_reason = NO_EXIT_REASON

    def _remove_from_all_interfaces(self, context: AddressStepContext, other_ip: str = "") -> None:
        """Remove the failover IP from every interface that has it. If `other_ip` is given, remove that address too."""
        self._removing = tuple(sorted({*self._removing, self.ip, other_ip} - {""}))
        removals: list[IpEffect] = [*self._address_removal_effects(context, self._removing)]
        if self._placement is not None and self._parameters.address_label is not None:
            removals.append(SetAddressLabel(self.ip, self._parameters.address_label, on=False))
        self._emit(*removals)
        self._stop_listening_and_forget_interface()

    def _address_removal_effects(self, context: AddressStepContext, ips: tuple[str, ...]) -> list[DropAddress]:
        """Return the effects that remove all copies of `ips`, including a copy that the kernel has not reported yet."""
        removals = [
            effect_to_remove_address(copy) for ip in ips for copy in places.interface_addresses_with_ip(ip, context.network)
        ]
        if self._lease is not None and effect_to_remove_address(self.placement) not in removals:
            removals.append(effect_to_remove_address(self.placement))
        return removals

    def _enter_removing_phase(self, context: AddressStepContext) -> None:
        self._phase = REMOVING
        self._removals = 1
        self._deadline_us = context.now_us + ADDRESS_REMOVAL_RETRY_INTERVAL_US
        self._emit(ReadNetworkState())

    def _on_network_change_while_removing(self, context: AddressStepContext, _event: NetworkChanged) -> None:
        if not self._address_removal_effects(context, self._removing):
            self._finish_removal(Rc.OK, "")
        # The first removal may have missed the address on an interface that netlink had not reported yet.
        # So retry the first removal at once, without waiting for the timer.
        elif self._removals == 1:
            self._retry_removal(context)

    def _on_timer_while_removing(self, context: AddressStepContext, _event: TimerFired) -> None:
        if context.now_us < self._deadline_us:
            return
        if self._removals < REMOVAL_ATTEMPTS_MAX:
            self._retry_removal(context)
            return
        where = (
            _format_address_list(self._address_removal_effects(context, self._removing))
            or "the kernel did not report its addresses"
        )
        self._finish_removal(
            Rc.UNKNOWN_ERROR,
            f"removed {self._removals} times and still there: {where}; something re-adds it (ip monitor address shows when; "
            "check NetworkManager, systemd-networkd, keepalived and the host's own configuration)",
        )

    def _retry_removal(self, context: AddressStepContext) -> None:
        self._removals += 1
        self._deadline_us = context.now_us + ADDRESS_REMOVAL_RETRY_INTERVAL_US
        self._emit(*self._address_removal_effects(context, self._removing), ReadNetworkState())

    def _finish_removal(self, rc: int, reason: str) -> None:
        self._phase = STOPPED
        self._removing = ()
        self._emit(PersistHeldAddress(self._resource, None))
        if self._run is not None:
            self._report_operation_result(rc, ExitReason(reason or self._stop_remark))
        elif rc != Rc.OK:
            self._log(error("ip.stuck", "the address cannot be removed", reason, where=self._resource))

    # ---- Bookkeeping ----

    def _enter_phase_on_interface(
        self, phase: Phase, raw_parameters: RawParameters, parameters: Parameters, placement: AddressPlacement
    ) -> None:
        """Reset the state, record the interface chosen for the failover IP, and enter `phase`.

        Also start listening on that interface for other hosts' ARP or NDP frames about the address.
        """
        self._clear_held_state()
        self._phase = phase
        self._raw_parameters = raw_parameters
        self._placement = (parameters, placement)
        self._down_reason = NO_EXIT_REASON
        self._claims = AddressConflictHistory()
        self._removing = ()
        self._is_handover = False
        self._has_yielded = False
        self._emit(SetArpAndNdpListening(placement.interface, placement.ip, on=True))

    def _stop_listening_and_forget_interface(self) -> None:
        if self._placement is not None:
            self._emit(SetArpAndNdpListening(self.placement.interface, self.placement.ip, on=False))
        self._clear_held_state()
        self._placement = None
        self._orphan_us = self._start_awaited_until_us = None
        self._has_yielded = False

    def _clear_held_state(self) -> None:
        self._probes = None
        self._lease = None
        self._announcements = None
        self._unrouted_since_us = None
        self._restores_us = ()
        self._examination = None
        self._dispute = None
        self._is_split_unannounced = False

    def _begin_operation(self, run_id: int, superseded_reason: str) -> None:
        if self._run is not None:
            self._report_operation_result(Rc.UNKNOWN_ERROR, ExitReason(superseded_reason))
        self._run = run_id

    def _report_operation_result(self, rc: int, reason: ExitReason = NO_EXIT_REASON) -> None:
        assert self._run is not None
        self._answer_operation(self._run, rc, reason)
        self._run = None

    def _answer_operation(self, run_id: int, rc: int, reason: ExitReason) -> None:
        self._emit(NativeOperationDone(run_id, rc, reason.text, reason_codes=reason.codes))

    def _report_state_change(self, rc: int, reason: ExitReason) -> None:
        self._emit(NativeResourceStateChanged(self._resource, rc, reason.text, reason.codes))

    def _emit(self, *effects: IpEffect) -> None:
        self._effects += effects

    def _log(self, report: Report) -> None:
        self._effects.append(LogReport(report))


def _earlier(a_us: int | None, b_us: int | None) -> int | None:
    if a_us is None or b_us is None:
        return b_us if a_us is None else a_us
    return min(a_us, b_us)


def _format_address_list(copies: Iterable[InterfaceAddress | DropAddress]) -> str:
    return ", ".join(f"{copy.ip}/{copy.prefix} on {copy.interface}" for copy in copies)


Handler = Callable[[FailoverIp, AddressStepContext, Any], None]
_Ip = FailoverIp

# fmt: off
TRANSITIONS: tuple[tuple[Phase, type, Handler, Phase], ...] = (
    # Columns: the phases in which the row applies, the event, its handler, and the phases that may follow.
    (ANY_PHASE, StartOperation,                 _Ip._on_start,    PROBING | ADDING | SUSPENDED | STOPPED),
    (ANY_PHASE, Stop,                  _Ip._on_stop,     REMOVING),
    (ANY_PHASE, ValidateAllOperation,  _Ip._on_validate, VALIDATING),
    (ANY_PHASE, CancelNativeOperation, _Ip._on_cancel,   STOPPED | REMOVING),

    (PHASES_WITH_INTERFACE,                AddressesRevoked, _Ip._on_addresses_revoked, STOPPED | REMOVING),
    (PHASES_WITH_INTERFACE,                CheckLeaseExpiry, _Ip._on_check_lease_expiry,      SUSPENDED | REMOVING),
    (PHASES_WITH_ADDRESS_LEASE | ADOPTING, ManagerConnected, _Ip._on_manager_connected, PHASE_UNCHANGED),

    (STOPPED,    AddAddressAheadOfStart,             _Ip._on_prepared_start,                 ADDING),
    (STOPPED,    MonitorOperation,                   _Ip._on_monitor_while_stopped,          ADDING | UNMANAGED),
    (STOPPED,    WatchUnmanagedAddress,     _Ip._on_watch_request,                  UNMANAGED),
    (STOPPED,    Recover,                   _Ip._on_recover_after_restart,          ADOPTING),

    (VALIDATING, MonitorOperation,                   _Ip._on_monitor,                        PHASE_UNCHANGED),
    (VALIDATING, TimerFired,                _Ip._continue_validation,               STOPPED),
    (VALIDATING, NetworkChanged,            _Ip._continue_validation,               STOPPED),
    (VALIDATING, ArpOrNdpFrameReceived,            _Ip._on_frame_while_validating,         STOPPED),
    (VALIDATING, KernelRequestRefused,             _Ip._on_kernel_refusal,                 STOPPED),

    (PROBING,    MonitorOperation,                   _Ip._on_monitor,                        PHASE_UNCHANGED),
    (PROBING,    TimerFired,                _Ip._continue_start,                    ADDING | SUSPENDED | STOPPED),
    (PROBING,    MayHoldAddressesUntil,     _Ip._continue_start,                    ADDING | SUSPENDED | STOPPED),
    (PROBING,    NetworkChanged,            _Ip._continue_start,                    ADDING | SUSPENDED | STOPPED),
    (PROBING,    ArpOrNdpFrameReceived,            _Ip._on_frame_while_probing,            PHASE_UNCHANGED),
    (PROBING,    ReachabilitySurveyDone,    _Ip._on_reachability_while_probing,     SUSPENDED),
    (PROBING,    MajorityChanged,           _Ip._on_majority_changed,                  PHASE_UNCHANGED),
    (PROBING,    NodeJoined,                _Ip._on_node_joined_while_probing,      PHASE_UNCHANGED),
    (PROBING,    KernelRequestRefused,             _Ip._on_kernel_refusal,                 STOPPED),

    (ADDING,     MonitorOperation,                   _Ip._on_monitor,                        PHASE_UNCHANGED),
    (ADDING,     TimerFired,                _Ip._on_timer_while_adding,             REMOVING),
    (ADDING,     NetworkChanged,            _Ip._on_network_change_while_adding,    HELD | SUSPENDED | REMOVING),
    (ADDING,     ReachabilitySurveyDone,    _Ip._on_reachability_result,            SUSPENDED),
    (ADDING,     MajorityChanged,           _Ip._on_majority_changed,                  PHASE_UNCHANGED),
    (ADDING,     KernelRequestRefused,             _Ip._on_kernel_refusal,                 REMOVING),

    (HELD,       MonitorOperation,                   _Ip._on_monitor_while_held,             PHASE_UNCHANGED),
    (HELD,       TimerFired,                _Ip._on_timer_while_held,                     PHASE_UNCHANGED),
    (HELD,       MayHoldAddressesUntil,     _Ip._on_membership_while_held,          UNMANAGED | SUSPENDED | REMOVING),
    (HELD,       NetworkChanged,            _Ip._on_network_change_while_held,      SUSPENDED | REMOVING),
    (HELD,       ArpOrNdpFrameReceived,            _Ip._on_frame_while_held,               SUSPENDED),
    (HELD,       ReachabilitySurveyDone,    _Ip._on_reachability_while_held,        SUSPENDED),
    (HELD,       MajorityChanged,           _Ip._on_majority_change_while_held,        PHASE_UNCHANGED),
    (HELD,       KernelRequestRefused,             _Ip._on_kernel_refusal_while_held,      REMOVING),
    (HELD,       RestartAddressAnnouncements,             _Ip._on_announce_again,                 PHASE_UNCHANGED),
    (HELD,       LeaveAddressesUp,          _Ip._on_leave_addresses_up,             STOPPED),

    (UNMANAGED,  MonitorOperation,                   _Ip._on_monitor,                        PHASE_UNCHANGED),
    (UNMANAGED,  NetworkChanged,            _Ip._on_network_change_while_unmanaged, STOPPED),
    (UNMANAGED,  TimerFired,                _Ip._on_timer_unmanaged,                PHASE_UNCHANGED),
    (UNMANAGED,  ArpOrNdpFrameReceived,            _Ip._on_frame_while_unmanaged,          SUSPENDED),
    (UNMANAGED,  ReachabilitySurveyDone,    _Ip._probe_for_duplicate_after_survey,  PHASE_UNCHANGED),
    (UNMANAGED,  MajorityChanged,           _Ip._on_majority_change_while_held,        PHASE_UNCHANGED),
    (UNMANAGED,  RestartAddressAnnouncements,             _Ip._on_announce_again,                 PHASE_UNCHANGED),
    (UNMANAGED,  UnmanagedResourcesChanged, _Ip._adopt_address_if_managed_again, ADOPTING),
    (UNMANAGED,  MayHoldAddressesUntil,     _Ip._adopt_address_if_managed_again,    ADOPTING),
    (UNMANAGED,  UnwatchDeletedAddress,     _Ip._on_unwatch_request,                STOPPED),
    (UNMANAGED,  LeaveAddressesUp,          _Ip._on_leave_addresses_up,             STOPPED),

    (ADOPTING,   MonitorOperation,                   _Ip._on_monitor,                        PHASE_UNCHANGED),
    (ADOPTING,   MayHoldAddressesUntil,     _Ip._on_membership_while_adopting,      PHASE_UNCHANGED),
    (ADOPTING,   NetworkChanged,            _Ip._on_network_change_while_adopting,  HELD | SUSPENDED | REMOVING),
    (ADOPTING,   ReachabilitySurveyDone,    _Ip._on_reachability_result,            SUSPENDED),
    (ADOPTING,   MajorityChanged,           _Ip._on_majority_changed,                  PHASE_UNCHANGED),

    (SUSPENDED,  MonitorOperation,                   _Ip._on_monitor_while_suspended,        STOPPED),
    (SUSPENDED,  TimerFired,                _Ip._try_retake_address,                ADDING | STOPPED),
    (SUSPENDED,  MayHoldAddressesUntil,     _Ip._try_retake_address,                ADDING | STOPPED),
    (SUSPENDED,  NetworkChanged,            _Ip._on_network_change_while_suspended, ADDING | STOPPED),
    (SUSPENDED,  ArpOrNdpFrameReceived,            _Ip._on_frame_while_probing,            PHASE_UNCHANGED),
    (SUSPENDED,  ReachabilitySurveyDone,    _Ip._on_reachability_while_suspended,   ADDING | STOPPED),
    (SUSPENDED,  MajorityChanged,           _Ip._on_majority_change_while_suspended,   PHASE_UNCHANGED),
    (SUSPENDED,  KernelRequestRefused,             _Ip._on_kernel_refusal_while_suspended, PHASE_UNCHANGED),
    (SUSPENDED,  ManagerConnected,          _Ip._on_manager_connected,              PHASE_UNCHANGED),

    (REMOVING,   MonitorOperation,                   _Ip._on_monitor,                        PHASE_UNCHANGED),
    (REMOVING,   TimerFired,                _Ip._on_timer_while_removing,           STOPPED),
    (REMOVING,   NetworkChanged,            _Ip._on_network_change_while_removing,  STOPPED),
)
# fmt: on

_HANDLER_BY_PHASE_AND_EVENT = {
    (phase, event): (handler, next_phases) for phases, event, handler, next_phases in TRANSITIONS for phase in phases
}
