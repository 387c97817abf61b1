"""What the holder of an address does about other hosts that claim it. duplicate_holders.py has the rules between nodes."""

from __future__ import annotations

from dataclasses import replace

from standfast.agents.ip.announcement_schedule import ANNOUNCEMENT_GAP_US_MIN
from standfast.agents.ip.conflict_detection import (
    ANNOUNCEMENT_FRAME_KINDS,
    PROBE_FRAME_KINDS,
    ProbeVerdict,
    check_for_second_holder,
    mac_text,
)
from standfast.agents.ip.duplicate_holders import (
    RELEASE_DELAY_IF_NOT_ISOLATED_US,
    SAME_ADDRESS_CONFLICT_WINDOW_US,
    UNANSWERING_HOLDER_US_MAX,
    DuplicateAddressConflict,
    UnansweringHolder,
    duplicate_address_release_delay_us,
)
from standfast.agents.ip.ip_effects import (
    ArpOrNdpFrameReceived,
    Interface,
    MajorityChanged,
    ReachabilitySurveyDone,
    ResetTcpConnections,
    SendAddressProbe,
)
from standfast.agents.ip.isolation_check import LASTING_ONE_WAY_CUT_US_MIN
from standfast.agents.ip.phases import announcing, assigned, transitions
from standfast.agents.ip.phases.phase_types import Serving, Suspended
from standfast.agents.ip.phases.step import Step
from standfast.base import exit_reasons
from standfast.base.exit_reasons import ExitReason
from standfast.base.operations import Rc
from standfast.base.quoting import quoted
from standfast.base.report import error, warning

# ---- Looking for a second holder ----


def on_survey(step: Step, phase: Serving, survey: ReachabilitySurveyDone) -> Serving:
    """Probe for a second holder if the network answers again after a silence, or if a node of another partition answers."""
    place = phase.assignment.place
    if survey.interface != place.interface or not survey.answered:
        return phase
    rival = phase.defence.unanswering_holder
    if rival is not None and step.isolation.has_peer_answered(place.interface, rival.mac):
        phase.defence.unanswering_holder = None
    was_isolated = step.was_isolated(place)
    if was_isolated or step.isolation.is_any_peer_ip_among(survey.answered):
        step.emit(SendAddressProbe(place.interface, place.ip))
    # A lost peer may still hear this node. The announcements tell that peer that the address is being served (admission.py).
    if phase.defence.is_split_unannounced and not was_isolated:
        announcing.restart(step, phase)
    phase.defence.is_split_unannounced = False
    return phase


def on_majority_changed(step: Step, phase: Serving, split: MajorityChanged) -> Serving:
    """Probe for a second holder if a split has ended in which this node was cut off. That is rare, so the address stays up."""
    place = phase.assignment.place
    assigned.on_majority_changed(step, phase, split)
    phase.defence.is_split_unannounced = split.is_alone and split.may_serve  # Or it would only strand the clients.
    phase.defence.unanswering_holder = None
    if not split.is_alone and step.was_isolated(place):
        step.emit(SendAddressProbe(place.interface, place.ip))
    return phase


def recheck_dispute_if_due(step: Step, phase: Serving) -> None:
    place, dispute = phase.assignment.place, phase.defence.dispute
    if dispute is None or dispute.recheck_us is None or step.now_us < dispute.recheck_us:
        return
    phase.defence.dispute = replace(dispute, recheck_us=None)
    if step.isolation.is_peer_mac(dispute.mac):
        step.emit(SendAddressProbe(place.interface, place.ip))
        if not step.was_isolated(place):
            announcing.announce(step, phase)  # A node that has the address answers this even if its firewall drops pings.


# ---- Answering a claim ----


def on_frame(step: Step, phase: Serving, frame: ArpOrNdpFrameReceived) -> Serving | Suspended:
    place, defence = phase.assignment.place, phase.defence
    is_peer = step.isolation.is_peer_mac(frame.mac)
    if is_peer and frame.kind in PROBE_FRAME_KINDS:
        defence.peer_probes = defence.peer_probes.with_probe_received(step.now_us)
    defence.examination, verdict = check_for_second_holder(
        defence.examination, step.now_us, frame.mac, frame.kind, is_peer=is_peer
    )
    if verdict is ProbeVerdict.PROBE:
        step.emit(SendAddressProbe(place.interface, place.ip, frame.mac))
    elif verdict is ProbeVerdict.IN_USE:
        return _on_claim(step, phase, frame)
    return phase


def _on_claim(step: Step, phase: Serving, claim: ArpOrNdpFrameReceived) -> Serving | Suspended:
    link = step.link(phase.assignment.place)
    if link is None:
        return _defend(step, phase, claim)
    dispute = phase.defence.dispute
    is_new = dispute is None or step.now_us - dispute.since_us >= SAME_ADDRESS_CONFLICT_WINDOW_US
    if dispute is None or is_new:
        dispute = DuplicateAddressConflict(step.now_us, claim.mac)
    announcer = claim.mac if claim.kind in ANNOUNCEMENT_FRAME_KINDS else dispute.announcer
    phase.defence.dispute = dispute = replace(dispute, mac=claim.mac, announcer=announcer)
    if step.isolation.is_peer_mac(claim.mac):
        return _on_claim_of_peer(step, phase, claim, link, is_new=is_new)
    # The host may be a node whose MAC is not known yet.
    if dispute.recheck_us is None and not step.isolation.is_split_possible:
        step.emit(*step.isolation.request_survey_of_peers(step.now_us, link.name))
        phase.defence.dispute = replace(dispute, recheck_us=step.now_us + RELEASE_DELAY_IF_NOT_ISOLATED_US)
    return _defend(step, phase, claim)


def _on_claim_of_peer(
    step: Step, phase: Serving, claim: ArpOrNdpFrameReceived, link: Interface, *, is_new: bool
) -> Serving | Suspended:
    """Decide which of two nodes keeps the address. `is_new` is True if this claim begins the dispute."""
    now_us, isolation, place, defence = step.now_us, step.isolation, phase.assignment.place, phase.defence
    dispute = defence.dispute
    assert dispute is not None
    peer = f"another node of this cluster ({mac_text(claim.mac)})"
    is_announcement = claim.kind in ANNOUNCEMENT_FRAME_KINDS
    if is_announcement and isolation.is_split_possible:
        _note_announcement_of_peer(step, phase, claim.mac)
    if isolation.is_deaf_peer(link.name, claim.mac):
        if not is_announcement or defence.peer_probes.is_peer_unsure_of_its_network(now_us):
            return _defend(step, phase, claim)
        step.emit(ResetTcpConnections(place.ip, link.vrf))  # The peer cannot learn of the newest connections to tickle them.
        return transitions.yield_to_peer(step, phase, claim.mac, ExitReason(f"{peer} serves it, and does not hear this node"))
    if isolation.is_split_possible and is_announcement and defence.peer_probes.is_peer_probing_persistently(now_us):
        reason = ExitReason(f"{peer} has taken it over, because this node answers neither heartbeats nor ping")
        return transitions.yield_to_peer(step, phase, claim.mac, reason)

    was_isolated = step.was_isolated(place)
    delay_us = duplicate_address_release_delay_us(
        phase.assignment.precedence,
        is_split_possible=isolation.is_split_possible,
        was_isolated=was_isolated,
        expects_neighbours=isolation.expects_neighbours(link.name),
        has_higher_mac=claim.mac < link.mac,
    )
    if delay_us is None:
        return _defend(step, phase, claim)
    may_be_deaf = is_announcement and not (isolation.is_split_possible or was_isolated)
    if now_us < dispute.since_us + delay_us:
        defence.dispute = replace(dispute, recheck_us=dispute.since_us + delay_us)
        # An announcement that directly follows this node's own is its answer. Answering that too would never end.
        is_unprompted = may_be_deaf and now_us - dispute.announced_us >= ANNOUNCEMENT_GAP_US_MIN
        if (is_new and not was_isolated) or is_unprompted:
            defence.dispute = replace(defence.dispute, announced_us=now_us)
            announcing.announce(step, phase)  # It may be the other node that must yield, so let it notice the conflict.
        return phase
    if may_be_deaf and not dispute.is_rival_challenged:
        defence.dispute = replace(dispute, is_rival_challenged=True)
        step.emit(SendAddressProbe(place.interface, place.ip))
        announcing.announce(step, phase)
        return phase
    if not was_isolated and dispute.announcer != claim.mac:
        return _defend(step, phase, claim)
    reason = ExitReason(f"{peer} holds {place.ip} too and takes precedence")
    if was_isolated:  # Without expected neighbours, nothing else tells the merge which node was cut off.
        reason = exit_reasons.was_cut_off_reason(link.name, reason.text)
    return transitions.yield_to_peer(step, phase, claim.mac, reason)


def _note_announcement_of_peer(step: Step, phase: Serving, mac: bytes) -> None:
    """Infer a one-way cut from a node that keeps announcing the address, but answers no survey."""
    rival, assignment = phase.defence.unanswering_holder, phase.assignment
    if rival is None and assignment.announcer == mac and step.now_us < assignment.announcer_alive_until_us:
        # This node has added the address since that node's last announcement, because its probes went unanswered.
        announced_us = assignment.announcer_alive_until_us - transitions.PEER_ALIVE_AFTER_GRATUITOUS_ARP_US
        rival = phase.defence.unanswering_holder = UnansweringHolder(mac, announced_us)
        assignment.announcer_alive_until_us = 0
    if rival is None or rival.mac != mac or step.now_us - rival.since_us > UNANSWERING_HOLDER_US_MAX:
        phase.defence.unanswering_holder = UnansweringHolder(mac, step.now_us)
    elif step.now_us - rival.since_us >= LASTING_ONE_WAY_CUT_US_MIN:
        step.isolation.on_one_way_cut_changed(rival.since_us, is_cut=True)


def _defend(step: Step, phase: Serving, claim: ArpOrNdpFrameReceived) -> Serving:
    assignment, place = phase.assignment, phase.assignment.place
    assignment.claims, response = assignment.claims.record_claim_and_decide_response(step.now_us, claim.mac)
    if response.should_defend or (step.isolation.is_peer_mac(claim.mac) and claim.kind in ANNOUNCEMENT_FRAME_KINDS):
        announcing.announce(step, phase)
    mac = mac_text(claim.mac)
    what = f"{place.ip}, which this node holds, is also claimed by {mac} on {place.interface}"
    remedy = f"find that host: ip neigh | grep {quoted(mac)}, or that MAC in the switch's table"
    if response.is_new_conflict:
        step.log(warning("ip.claimed", what, "defended by an announcement", remedy, step.resource))
        if not step.isolation.is_peer_mac(claim.mac):
            step.report_state(Rc.OK, exit_reasons.address_also_claimed_reason(mac))
    elif response.should_report:
        step.log(error("ip.conflict", what, "the conflict continues despite our announcement", remedy, step.resource))
    return phase
