"""The data of each phase of a failover IP. Leaving a phase discards its data, so nothing ever has to be reset."""

from __future__ import annotations

from dataclasses import field

from standfast.agents.ip.address_inputs import RawParameters
from standfast.agents.ip.address_lease import NEVER_US, Lease
from standfast.agents.ip.address_place import AddressPlacement
from standfast.agents.ip.announcement_schedule import AnnouncementSchedule
from standfast.agents.ip.conflict_detection import AddressConflictHistory, ProbeRound
from standfast.agents.ip.duplicate_holders import (
    DuplicateAddressConflict,
    HolderPrecedence,
    PeerArpProbeSeries,
    UnansweringHolder,
)
from standfast.agents.ip.ipaddr2_parameters import Parameters
from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import NO_EXIT_REASON, ExitReason

# ---- Data that several phases share ----


@dataclass(slots=True)
class Assignment:
    """An address for which this node has chosen an interface. It lasts from a start to the next stop or failure."""

    raw_parameters: RawParameters
    parameters: Parameters
    place: AddressPlacement
    precedence: HolderPrecedence = HolderPrecedence.MAJORITY
    claims: AddressConflictHistory = field(default_factory=AddressConflictHistory)
    announcer: bytes = b""
    """The MAC of the host that announced the address last, while this node did not have it."""
    announcer_alive_until_us: int = 0
    orphan_us: int | None = None
    """When the address is removed, unless the cluster has asked for it by then."""
    start_awaited_until_us: int | None = None
    """If the address was added ahead of the cluster's start operation, the deadline for that operation."""
    added_ahead_us: int = 0
    """When the keeper added the address, if it did so before the cluster's start operation arrived."""
    restores_us: tuple[int, ...] = ()
    """When the address was recently added again, because another program had deleted it."""
    preferred_until_us: int = NEVER_US
    """When `preferred_lft` runs out. It counts from the moment at which this node first adds the address."""


@dataclass(slots=True)
class HolderSearch:
    """The search for another holder of the address, which this node has wanted since `since_us`.

    `probes` is None while no probe could prove anything. `is_no_host_lost` is explained in admission.py.
    """

    since_us: int
    probes: ProbeRound | None = None
    is_no_host_lost: bool = False
    has_yielded: bool = False
    """True if this node has given the address up to another node of the cluster."""
    ignored: tuple[bytes, ...] = ()
    """The MACs of foreign hosts that already claimed the address while its previous holder served."""


@dataclass(slots=True)
class Defence:
    """The announcements of an address that is up, and its conflicts with other hosts."""

    announcements: AnnouncementSchedule | None = None
    announced_mac: bytes = b""
    is_split_unannounced: bool = False
    examination: ProbeRound | None = None
    dispute: DuplicateAddressConflict | None = None
    peer_probes: PeerArpProbeSeries = field(default_factory=PeerArpProbeSeries)
    unanswering_holder: UnansweringHolder | None = None

    @property
    def due_us(self) -> int | None:
        announcement_us = None if self.announcements is None else self.announcements.due_us
        return earlier_us(announcement_us, None if self.dispute is None else self.dispute.recheck_us)


# ---- The phases. In each, `run` is the id of the operation that has not been answered yet. ----


@dataclass(slots=True)
class Stopped:
    """The address is not on this node. `reason` says why, unless the cluster has stopped it."""

    reason: ExitReason = NO_EXIT_REASON


@dataclass(slots=True)
class Validating:
    """Probes are sent for a validate-all operation, which only reports whether a start would succeed."""

    assignment: Assignment
    run: int
    search: HolderSearch


@dataclass(slots=True)
class Probing:
    """A start checks that the address is free, or waits until this node's membership is confirmed."""

    assignment: Assignment
    run: int
    search: HolderSearch
    wake_us: int
    """When the start is examined again while it sends no probes."""
    deadline_us: int
    """When the start must end, so that it does not time out."""
    is_handover: bool
    was_configured: bool
    """True if the start found the address on this host, with an unlimited lifetime. No other host should have it then."""
    carrier_awaited_until_us: int = 0
    """If the start has set the interface up, how long it waits for the first carrier."""
    predates_merge: bool = False


@dataclass(slots=True)
class Adding:
    """The kernel has yet to report the added address. `suspension` is the reason of the suspension that is ending, if any."""

    assignment: Assignment
    run: int | None
    lease: Lease
    wake_us: int
    is_handover: bool = False
    suspension: ExitReason = NO_EXIT_REASON
    has_reread_kernel: bool = False


@dataclass(slots=True)
class Held:
    """The address is up, and its lease is renewed."""

    assignment: Assignment
    lease: Lease
    defence: Defence = field(default_factory=Defence)
    unrouted_since_us: int | None = None
    searched_us: int = 0
    """When this node last asked whether another host has the address."""


@dataclass(slots=True)
class Unmanaged:
    """The address is up without a lease, because the cluster does not manage it."""

    assignment: Assignment
    defence: Defence = field(default_factory=Defence)


@dataclass(slots=True)
class Adopting:
    """The address was left up by maintenance or an earlier keeper. It is leased once this node's membership is confirmed."""

    assignment: Assignment
    deadline_us: int
    defence: Defence = field(default_factory=Defence)
    has_reread_kernel: bool = False


@dataclass(slots=True)
class Suspended:
    """The address counts as started but is removed for the time being. It is added again as soon as that is safe."""

    assignment: Assignment
    reason: ExitReason
    search: HolderSearch
    paused_until_us: int = 0
    removal_count: int = 1
    report_us: int | None = None
    """When the cluster learns of the suspension, or None if it knows already."""
    predates_merge: bool = False
    """True if a split has ended since, so that the cluster must decide again where the address runs."""


@dataclass(slots=True)
class Removing:
    """The kernel has yet to report that `ips` are gone. `remark` is the exit reason of a successful stop."""

    ips: tuple[str, ...]
    run: int | None
    wake_us: int
    reason: ExitReason = NO_EXIT_REASON
    remark: str = ""
    removal_count: int = 1


Leased = Adding | Held
Serving = Held | Unmanaged
Searching = Validating | Probing | Suspended
Answering = Validating | Probing | Adding | Removing
AwaitingKernel = Adding | Adopting | Removing
Assigned = Validating | Probing | Adding | Held | Unmanaged | Adopting | Suspended
Phase = Stopped | Assigned | Removing


def earlier_us(a_us: int | None, b_us: int | None) -> int | None:
    """Return the earlier of two times, either of which may be missing."""
    if a_us is None or b_us is None:
        return b_us if a_us is None else a_us
    return min(a_us, b_us)
