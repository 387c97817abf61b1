"""The inputs to the state machine of one failover IP.

The class `FailoverIps` creates them. They are validated requests, such as start and stop, and facts about the whole node.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from standfast.agents.ip.address_lease import LeaseTerms
from standfast.agents.ip.address_place import AddressPlacement
from standfast.agents.ip.conflict_detection import ProbeRound
from standfast.agents.ip.ip_effects import NetworkState, RunIpOperation
from standfast.agents.ip.ipaddr2_parameters import Parameters
from standfast.agents.ip.isolation_check import IsolationCheck
from standfast.agents.ip.link_states import LinkStates
from standfast.base.dataclass import dataclass
from standfast.base.lost_memberships import LostMemberships

RawParameters = tuple[tuple[str, str], ...]
"""A resource's parameters as they are written in the CIB."""


class AddressStepContext(Struct, frozen=True):
    """The node-wide facts that each failover IP's state machine needs while it handles one event.

    - `is_group_cut_off` says whether another address in the given resource's group has lost its network on this node.
    - `does_group_reach_clients` says whether another address in that group has a working link on this node.
    - `is_split_recent` is True while the cluster may be split, and for DUPLICATE_SEARCH_AFTER_SPLIT_US afterwards.
    - `address_count` is the number of failover IPs that this node knows of.
    """

    now_us: int
    member_since_us: int
    member_until_us: int
    terms: LeaseTerms
    network: NetworkState
    isolation: IsolationCheck
    links: LinkStates
    unmanaged: frozenset[str]
    is_group_cut_off: Callable[[str], bool]
    does_group_reach_clients: Callable[[str], bool]
    is_split_recent: bool
    address_count: int
    routed_by_agents: frozenset[str]
    lost_memberships: LostMemberships | None

    def is_routed_by_provider(self, resource: str, parameters: Parameters) -> bool:
        """Return True if a provider sends the address's traffic to one host, whichever hosts have the address.

        A second holder then draws no client away. ARP says nothing about such an address, because a hypervisor answers it.
        """
        return parameters.routed_by is not None or resource in self.routed_by_agents

    @property
    def is_member(self) -> bool:
        """Return True if this node's membership is confirmed, so that it may hold addresses."""
        return self.now_us < self.member_until_us

    @property
    def confirmed_for_us(self) -> int:
        """Return how long this node's membership has been confirmed without a gap, or 0 if it is not confirmed."""
        return self.now_us - self.member_since_us if self.is_member else 0


@dataclass(frozen=True, slots=True)
class StartOperation:
    """A request to start a failover IP.

    `early_probes` are the ARP probes that were sent in advance, while the previous holder was unresponsive but not yet
    declared down (early_probes.py). `sets_interface_up` is the decision of down_interfaces.py.
    """

    operation: RunIpOperation
    parameters: Parameters
    place: AddressPlacement
    early_probes: ProbeRound | None
    sets_interface_up: bool = False


@dataclass(frozen=True, slots=True)
class AddAddressAheadOfStart:
    """Tells a failover IP to add its address early, because the cluster's start operation is about to follow.

    There are two cases. After the previous holder has failed (controller/coordinator/prepared_takeover.py), the ARP probes in
    `early_probes` must show that the address is free. In a planned move (direct_handover.py), the previous holder has already
    released the address, so `early_probes` is None.
    """

    raw_parameters: RawParameters
    parameters: Parameters
    place: AddressPlacement
    early_probes: ProbeRound | None


@dataclass(frozen=True, slots=True)
class StartedElsewhere:
    """Tells a failover IP that was to be handed to this node that the cluster starts it on another one instead."""


@dataclass(frozen=True, slots=True)
class Stop:
    """A request to stop a failover IP.

    `ip` is the configured address, or "" if that address is invalid or now belongs to another resource. In a planned move,
    `released_signal` is sent to the next holder once the address is removed.
    """

    operation: RunIpOperation
    ip: str
    released_signal: bytes = b""


@dataclass(frozen=True, slots=True)
class MonitorOperation:
    """A recurring monitor operation, or a probe."""

    operation: RunIpOperation
    parameters: Parameters


@dataclass(frozen=True, slots=True)
class ValidateAllOperation:
    """The validate-all operation, which asks whether a start would succeed now."""

    operation: RunIpOperation
    parameters: Parameters
    place: AddressPlacement


@dataclass(frozen=True, slots=True)
class Recover:
    """A request to take charge of a failover IP that this node held before the address keeper process restarted."""

    raw_parameters: RawParameters
    parameters: Parameters


@dataclass(frozen=True, slots=True)
class WatchUnmanagedAddress:
    """Tells a stopped failover IP that its address is up. No recurring monitor runs in maintenance to discover that."""

    raw_parameters: RawParameters
    parameters: Parameters


@dataclass(frozen=True, slots=True)
class UnwatchDeletedAddress:
    """Tells an unmanaged failover IP that its resource has been deleted. The address stays up until a stop removes it."""


@dataclass(frozen=True, slots=True)
class LostHostsReturned:
    """Every lost host is back or fenced, and none of them has the address."""


@dataclass(frozen=True, slots=True)
class CarrierReturned:
    """Tells a failover IP that its interface has a carrier again."""


@dataclass(frozen=True, slots=True)
class CheckLeaseExpiry:
    """Tells a failover IP to check whether its lifetime in the kernel (its lease) has run out.

    If a lease or deadline has passed, the state machine gets this check before any other input. A process that was frozen
    therefore notices the expiry before it acts. `overslept_us` is how long ago the keeper's timer was due.
    """

    overslept_us: int = 0
