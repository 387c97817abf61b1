"""Decides whether this node may add a failover IP (`may_add`), and whether it may keep it on a faulty link (`must_let_go`)."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_inputs import AddressStepContext
from standfast.agents.ip.address_place import AddressPlacement
from standfast.agents.ip.announcement_schedule import ANNOUNCEMENT_PERIOD_US
from standfast.agents.ip.conflict_detection import PEER_LEASE_EXPIRY_MARGIN_US, ProbeRound, ProbeVerdict
from standfast.agents.ip.ipaddr2_parameters import Parameters
from standfast.base.exit_reasons import ExitReason
from standfast.base.ids import US_PER_MS, US_PER_S

ONE_WAY_CUT_LISTENING_US_MIN = 600 * US_PER_MS
"""How long a node listens for the holder if its probes may not reach the holder. The first four announcements fit in."""


class Release(Enum):
    """A proof that no other node has the address, which needs no probes."""

    HANDED_OVER = auto()  # The previous holder has confirmed that it removed the address.
    ALREADY_UP = auto()  # This host has the address, so adding it makes no second holder.


class Silence(NamedTuple):
    """What this node has heard about an address since `since_us`, when it began to want the address.

    `announcer` is the MAC of a host that has recently announced the address and has not answered a ping since, or b"".
    `is_no_host_lost` is True if the cluster knew at `since_us` that every other node was online, shut down or fenced.
    """

    since_us: int
    probes: ProbeRound | None
    announcer: bytes = b""
    is_no_host_lost: bool = False


class Admission(Enum):
    """The permission to add an address, or the first obstacle."""

    GRANTED = auto()
    INTERFACE_UNUSABLE = auto()
    CUT_OFF = auto()  # The hosts that this node knows on the interface are all silent.
    NOT_A_MEMBER = auto()
    OLD_LEASE_MAY_RUN = auto()  # No probe can reach the old holder, whose kernel may still have the address.
    LINK_SETTLING = auto()
    HOLDER_IS_HEARD = auto()  # The holder announces the address, but does not hear this node.
    IN_USE = auto()
    NEEDS_PROBES = auto()
    NEEDS_SURVEY = auto()  # The probes are unanswered, but nothing shows that they have left this host.


def must_let_go(context: AddressStepContext, resource: str, place: AddressPlacement, parameters: Parameters) -> ExitReason | None:
    """Return the interface fault that forces this node to remove the address, or None if the address may stay.

    A lost carrier normally lets the address stay. It forces the removal if the user has asked for that, or if another node
    could take over unnoticed during a split. A successor probes for every address of a group, so this node notices a takeover as
    long as one address of the group has a working link.
    """
    fault = places.interface_unusable_reason(place, parameters, context.network)
    if fault is None or context.links.is_carrier_awaited(place.interface):
        return None
    if parameters.fails_without_link or not places.is_link_dark(place, parameters, context.network):
        return fault
    if context.isolation.is_split_possible and not context.does_group_reach_clients(resource):
        return fault
    return None


def may_add(
    context: AddressStepContext, resource: str, place: AddressPlacement, parameters: Parameters, proof: Release | Silence
) -> Admission:
    """Return whether this node may add the address now, given its `proof` that no other node has the address."""
    isolation, network = context.isolation, context.network
    if context.links.is_carrier_awaited(place.interface) and parameters.check_link:
        return Admission.INTERFACE_UNUSABLE
    if must_let_go(context, resource, place, parameters):
        return Admission.INTERFACE_UNUSABLE
    # No probe leaves a dark link, and no client can reach the address there. It is probed when the carrier returns.
    if places.is_link_dark(place, parameters, network) or context.is_routed_by_provider(resource, parameters):
        return Admission.GRANTED if context.is_member else Admission.NOT_A_MEMBER
    if isolation.is_cut_off(place.interface, is_announced=False):
        return Admission.CUT_OFF
    if not context.is_member:
        return Admission.NOT_A_MEMBER
    if not isinstance(proof, Silence):
        return Admission.GRANTED

    # A routing daemon announces the address for as long as the old holder's kernel has it.
    is_routed = not places.can_probes_reach_peers(place, isolation.peers, network)
    # A provider routes to only one host. Calling it takes an agent or a notify script, which makes the cluster patient.
    is_announced = is_routed and not (context.terms.is_patient and places.is_uplink_to_provider(place.interface, network))
    if is_announced and not proof.is_no_host_lost and context.now_us < routed_lease_end_us(context, parameters, proof.since_us):
        return Admission.OLD_LEASE_MAY_RUN
    if not places.is_ethernet(places.find_interface(place.interface, network)):
        return Admission.GRANTED
    if isolation.is_link_settling(place.interface):
        return Admission.LINK_SETTLING
    return _judge_silence(context, place.interface, parameters, proof)


def lease_overhang_us(context: AddressStepContext, resource: str, place: AddressPlacement, parameters: Parameters) -> int | None:
    """Return how far the address's lifetime may reach beyond this node's membership, or None if no successor relies on that."""
    overhang_us = context.terms.overhang_us(parameters)
    if overhang_us is None or context.is_routed_by_provider(resource, parameters):
        return None
    return None if places.can_probes_reach_peers(place, context.isolation.peers, context.network) else overhang_us


def routed_lease_end_us(context: AddressStepContext, parameters: Parameters, since_us: int) -> int:
    """Return when a lost holder's kernel has certainly removed a routed address that this node has wanted since `since_us`.

    A report on lost nodes from before `since_us` is ignored, because the holder may have been lost after it.
    """
    end_us, lost = old_lease_end_us(context, parameters, since_us), context.lost_memberships
    overhang_us = context.terms.overhang_us(parameters)
    if lost is None or lost.known_at_us < since_us or overhang_us is None:
        return end_us
    return min(end_us, max(since_us, lost.end_us) + overhang_us + PEER_LEASE_EXPIRY_MARGIN_US)


def old_lease_end_us(context: AddressStepContext, parameters: Parameters, since_us: int) -> int:
    """Return when the kernel of a holder that the cluster had given up by `since_us` has certainly removed the address.

    A frozen holder renews nothing. A live holder removes the address sooner, when its membership is no longer confirmed.
    """
    return since_us + (context.terms.lease_s(parameters) + context.terms.grace_s) * US_PER_S + PEER_LEASE_EXPIRY_MARGIN_US


def _judge_silence(context: AddressStepContext, interface: str, parameters: Parameters, silence: Silence) -> Admission:
    """Return whether the probes show that the address is free. They also go unanswered if they reach nobody."""
    now_us, isolation = context.now_us, context.isolation
    if silence.probes is None:
        return Admission.NEEDS_PROBES
    probes = silence.probes.without_silence_until(isolation.frames_missed_us(interface))
    verdict = probes.verdict(now_us)
    if verdict is ProbeVerdict.IN_USE:
        return Admission.IN_USE
    if verdict is not ProbeVerdict.FREE:
        return Admission.NEEDS_PROBES

    if isolation.one_way_cut_since_us is not None:
        if silence.announcer and isolation.is_deaf_peer(interface, silence.announcer):
            return Admission.HOLDER_IS_HEARD
        if not probes.claimant and now_us < _end_of_listening_us(isolation.one_way_cut_since_us, silence.since_us):
            return Admission.NEEDS_PROBES

    # A switch port may drop the probes after the link has come back. Until some host answers there, only the end of the old
    # holder's lease makes the address free.
    may_be_dropped = isolation.may_switch_port_have_blocked(interface, now_us - probes.duration_us)
    if may_be_dropped and now_us <= old_lease_end_us(context, parameters, probes.silent_since_us):
        return Admission.NEEDS_SURVEY
    if isolation.is_arp_reply_missing_since(interface, probes.silent_since_us):
        return Admission.NEEDS_SURVEY
    return Admission.GRANTED


def _end_of_listening_us(cut_since_us: int, listening_since_us: int) -> int:
    """Return by when a holder that still reaches its clients has announced the address.

    The holder restarts its announcements when the cut begins. Each pause is shorter than 1.5 times the age of that series.
    """
    missed_us = max(0, listening_since_us - cut_since_us)
    return cut_since_us + missed_us + min(missed_us * 3 // 2, ANNOUNCEMENT_PERIOD_US) + ONE_WAY_CUT_LISTENING_US_MIN
