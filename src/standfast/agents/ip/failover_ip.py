"""The state machine of one failover IP on this node. HANDLERS, at the end of this file, is its complete table.

    Stopped -> Probing -> Adding -> Held -> Removing -> Stopped        the normal life of an address
    Probing, Adding, Held -> Suspended -> Adding                       the address cannot be up for a while
    Stopped -> Adding                                                  a prepared takeover or direct handover, before its start
    Held -> Unmanaged -> Adopting -> Held                              maintenance
    Stopped -> Unmanaged                                               the keeper was started in maintenance
    Unmanaged -> Stopped                                               the resource was deleted; its address stays up
    Unmanaged -> Suspended                                             a split has left the address on two nodes
    Stopped -> Adopting -> Held                                        the keeper was restarted

The package phases/ has the data and the handlers of each phase.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, get_args

from standfast.agents.ip.address_inputs import (
    AddAddressAheadOfStart,
    AddressStepContext,
    CarrierReturned,
    CheckLeaseExpiry,
    LostHostsReturned,
    MonitorOperation,
    Recover,
    StartedElsewhere,
    StartOperation,
    Stop,
    UnwatchDeletedAddress,
    ValidateAllOperation,
    WatchUnmanagedAddress,
)
from standfast.agents.ip.address_lease import Lease
from standfast.agents.ip.address_place import AddressPlacement
from standfast.agents.ip.ip_effects import (
    AddressesRevoked,
    ArpOrNdpFrameReceived,
    IpEffect,
    KernelRequestRefused,
    LeaveAddressesUp,
    MajorityChanged,
    ManagerConnected,
    MayHoldAddressesUntil,
    NetworkChanged,
    NodeJoined,
    PersistHeldAddress,
    ReachabilitySurveyDone,
    RestartAddressAnnouncements,
    UnmanagedResourcesChanged,
)
from standfast.agents.ip.phases import (
    adding,
    adopting,
    announcing,
    assigned,
    conflicts,
    held,
    holder_search,
    operations,
    probing,
    removing,
    stopped,
    suspended,
    transitions,
    unmanaged,
    validating,
)
from standfast.agents.ip.phases.phase_types import (
    Adding,
    Adopting,
    Answering,
    Assigned,
    Held,
    Leased,
    Phase,
    Probing,
    Removing,
    Searching,
    Serving,
    Stopped,
    Suspended,
    Unmanaged,
    Validating,
    earlier_us,
)
from standfast.agents.ip.phases.step import Step
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.operations import CancelNativeOperation

ORPHAN_TIMEOUT_AFTER_RENAME_US = 10 * US_PER_S
"""After a resource is renamed, its address is removed as orphaned if the new resource does not ask for it within this time.
The cluster probes a new resource within milliseconds.
"""


class FailoverIp:
    """The state machine of one failover IP (an IPaddr2 resource).

    Only `handle_event` and `transfer_to_renamed_resource` change the state. Both return the resulting effects. The one
    exception is a routine renewal of the `lease`, which is done for all addresses at once (address_lease.py).

    Invariants (`check`, and the types of the phases):

    * A managed address is added or renewed only while this node's membership is confirmed, and never outlives its lease.
    * A lost address comes back only through a new start. A suspended address comes back only if `may_add` grants it.
    * An address is up without a start only briefly (EARLY_ADDED_IP_WAIT_FOR_START_US), and never becomes permanent meanwhile.
    * An operation is remembered exactly until it is answered or cancelled.
    """

    __slots__ = ("phase", "resource")

    def __init__(self, resource: str) -> None:
        self.resource = resource
        self.phase: Phase = Stopped()

    def handle_event(self, context: AddressStepContext, event: object) -> list[IpEffect]:
        """Apply one event and return its effects. An event without a row in HANDLERS is ignored."""
        handler = _HANDLER_BY_PHASE_AND_EVENT.get((type(self.phase), type(event)))
        if handler is None:
            return []
        step = Step(self.resource, context)
        self.phase = handler(step, self.phase, event)
        return step.effects

    def transfer_to_renamed_resource(self, now_us: int, resource: str, *, is_requested: bool) -> list[IpEffect]:
        """Assign this failover IP to the resource's new name, `resource`, while the address stays up.

        `is_requested` is True if an operation has already arrived under the new name. If not, the address is removed unless
        one arrives within ORPHAN_TIMEOUT_AFTER_RENAME_US.
        """
        assert isinstance(self.phase, Assigned), self.resource
        assignment = self.phase.assignment
        old_name, self.resource = self.resource, resource
        if not is_requested:
            assignment.orphan_us = now_us + ORPHAN_TIMEOUT_AFTER_RENAME_US
        return [PersistHeldAddress(old_name, None), PersistHeldAddress(resource, assignment.raw_parameters)]

    @property
    def placement(self) -> AddressPlacement:
        """Return the interface and prefix that were chosen for the address. Call this only after they have been chosen."""
        assert isinstance(self.phase, Assigned), self.resource
        return self.phase.assignment.place

    @property
    def ip(self) -> str:
        """Return the IP address, or "" while no interface has been chosen for it."""
        return self.phase.assignment.place.ip if isinstance(self.phase, Assigned) else ""

    @property
    def is_idle(self) -> bool:
        """Return True if this state machine holds no state any more, so that it can be discarded."""
        return isinstance(self.phase, Stopped) and not self.phase.reason.text

    @property
    def is_simply_held(self) -> bool:
        """Return True if the address is in the phase Held, and the host has a route to its network.

        When the membership is confirmed, such an address normally needs only the routine renewal of its lease.
        """
        return isinstance(self.phase, Held) and self.phase.unrouted_since_us is None

    @property
    def lease(self) -> Lease | None:
        return self.phase.lease if isinstance(self.phase, Leased) else None

    @property
    def run(self) -> int | None:
        """Return the id of the operation that has not been answered yet, if there is one."""
        return transitions.pending_run(self.phase)

    @property
    def expiry_us(self) -> int | None:
        """Return when the state machine needs CheckLeaseExpiry for another reason than its lease, or None if it does not."""
        phase = self.phase
        if not isinstance(phase, Assigned):
            return None
        due_us = earlier_us(phase.assignment.orphan_us, phase.assignment.start_awaited_until_us)
        return earlier_us(due_us, phase.deadline_us) if isinstance(phase, Adopting) else due_us

    @property
    def timer_us(self) -> int | None:
        """Return when the state machine needs its next TimerFired, or None if it needs none."""
        phase = self.phase
        if isinstance(phase, Serving):
            return phase.defence.due_us
        if isinstance(phase, Suspended):
            probes = phase.search.probes
            return earlier_us(phase.report_us, phase.paused_until_us or None if probes is None else probes.due_us)
        if isinstance(phase, Searching) and phase.search.probes is not None:
            return phase.search.probes.due_us
        if isinstance(phase, Probing | Adding | Removing):
            return phase.wake_us
        return None

    def check(self, now_us: int, member_until_us: int) -> None:
        phase = self.phase
        name = f"{self.resource} in {type(phase).__name__}"
        if isinstance(phase, Leased):
            assert now_us < phase.lease.valid_until_us(member_until_us), f"{name} outlives its lease"
        if isinstance(phase, Assigned) and phase.assignment.start_awaited_until_us is not None:
            assert isinstance(phase, Leased | Suspended), name
            assert now_us < phase.assignment.start_awaited_until_us, f"{name} was never started"
        if isinstance(phase, Held):
            assert len(phase.assignment.restores_us) <= held.DELETED_ADDRESS_RESTORES_MAX, name


Handler = Callable[[Step, Any, Any], Phase]

# fmt: off
HANDLERS: tuple[tuple[Any, type, Handler], ...] = (
    # Columns: the phases in which the row applies, the event, and its handler. A later row overrides an earlier one.
    (Phase,      StartOperation,              operations.on_start),
    (Phase,      Stop,                        operations.on_stop),
    (Phase,      ValidateAllOperation,        operations.on_validate),
    (Phase,      MonitorOperation,            operations.on_monitor),
    (Answering,  CancelNativeOperation,       operations.on_cancel),

    (Assigned,   AddressesRevoked,            assigned.on_addresses_revoked),
    (Assigned,   CheckLeaseExpiry,            assigned.on_check_expiry),
    (Assigned,   MajorityChanged,             assigned.on_majority_changed),
    (Assigned,   StartedElsewhere,            assigned.on_started_elsewhere),

    (Stopped,    AddAddressAheadOfStart,      stopped.on_prepared_start),
    (Stopped,    MonitorOperation,            stopped.on_monitor),
    (Stopped,    WatchUnmanagedAddress,       stopped.on_watch),
    (Stopped,    Recover,                     stopped.on_recover),

    (Validating, TimerFired,                  validating.advance),
    (Validating, NetworkChanged,              validating.advance),
    (Validating, ArpOrNdpFrameReceived,       validating.on_frame),
    (Validating, KernelRequestRefused,        assigned.on_kernel_refusal),

    (Probing,    TimerFired,                  probing.advance),
    (Probing,    MayHoldAddressesUntil,       probing.advance),
    (Probing,    NetworkChanged,              probing.advance),
    (Probing,    ArpOrNdpFrameReceived,       holder_search.on_frame),
    (Probing,    ReachabilitySurveyDone,      probing.on_survey),
    (Probing,    NodeJoined,                  probing.on_node_joined),
    (Probing,    LostHostsReturned,           probing.on_lost_hosts_returned),
    (Probing,    KernelRequestRefused,        assigned.on_kernel_refusal),

    (Adding,     TimerFired,                  adding.on_timer),
    (Adding,     NetworkChanged,              adding.on_network_change),
    (Adding,     ReachabilitySurveyDone,      assigned.on_survey),
    (Adding,     KernelRequestRefused,        assigned.on_kernel_refusal),
    (Adding,     ManagerConnected,            assigned.on_manager_connected),

    (Serving,    MajorityChanged,             conflicts.on_majority_changed),
    (Serving,    RestartAddressAnnouncements, announcing.on_announce_again),
    (Serving,    LeaveAddressesUp,            unmanaged.on_leave_addresses_up),

    (Held,       MonitorOperation,            held.on_monitor),
    (Held,       TimerFired,                  held.on_timer),
    (Held,       MayHoldAddressesUntil,       held.on_membership),
    (Held,       NetworkChanged,              held.on_network_change),
    (Held,       CarrierReturned,             held.on_carrier_returned),
    (Held,       ArpOrNdpFrameReceived,       held.on_frame),
    (Held,       ReachabilitySurveyDone,      held.on_survey),
    (Held,       KernelRequestRefused,        held.on_kernel_refusal),
    (Held,       ManagerConnected,            assigned.on_manager_connected),

    (Unmanaged,  TimerFired,                  unmanaged.on_timer),
    (Unmanaged,  MayHoldAddressesUntil,       unmanaged.adopt_if_managed_again),
    (Unmanaged,  UnmanagedResourcesChanged,   unmanaged.adopt_if_managed_again),
    (Unmanaged,  NetworkChanged,              unmanaged.on_network_change),
    (Unmanaged,  ArpOrNdpFrameReceived,       unmanaged.on_frame),
    (Unmanaged,  ReachabilitySurveyDone,      conflicts.on_survey),
    (Unmanaged,  UnwatchDeletedAddress,       unmanaged.on_unwatch),

    (Adopting,   MayHoldAddressesUntil,       adopting.on_membership),
    (Adopting,   NetworkChanged,              adopting.on_network_change),
    (Adopting,   ReachabilitySurveyDone,      assigned.on_survey),
    (Adopting,   ManagerConnected,            assigned.on_manager_connected),

    (Suspended,  MonitorOperation,            suspended.on_monitor),
    (Suspended,  TimerFired,                  suspended.try_to_resume),
    (Suspended,  MayHoldAddressesUntil,       suspended.try_to_resume),
    (Suspended,  NetworkChanged,              suspended.on_network_change),
    (Suspended,  ArpOrNdpFrameReceived,       holder_search.on_frame),
    (Suspended,  ReachabilitySurveyDone,      suspended.on_survey),
    (Suspended,  LostHostsReturned,           suspended.on_lost_hosts_returned),
    (Suspended,  MajorityChanged,             suspended.on_majority_changed),
    (Suspended,  KernelRequestRefused,        suspended.on_kernel_refusal),
    (Suspended,  ManagerConnected,            assigned.on_manager_connected),

    (Removing,   TimerFired,                  removing.on_timer),
    (Removing,   NetworkChanged,              removing.on_network_change),
)
# fmt: on

_HANDLER_BY_PHASE_AND_EVENT = {
    (phase, event): handler for phases, event, handler in HANDLERS for phase in get_args(phases) or (phases,)
}
