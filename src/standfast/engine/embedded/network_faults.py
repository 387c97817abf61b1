"""Diagnoses faults of cables, firewalls and networks between this node and its peers.

Faults between this node and a peer are logged, and appear in `crm status`, the web page and Prometheus. This module only
reports them. Other modules react to a lost link or a small path MTU.

A node sees only its own end of a path, so it infers the failing direction where it can. A peer that keeps sending HELLO is not
receiving the replies. A silent peer is pinged to find out whether its host is up.
"""

from __future__ import annotations

from collections.abc import Iterator

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.quoting import quoted
from standfast.base.releases import UNSUPPORTED_RELEASES, way_to_upgrade
from standfast.base.report import Report, error, node_name_or_id, notice, warning
from standfast.engine.embedded.engine_settings import NodelistIndex
from standfast.engine.embedded.failure_detector import FailureDetector
from standfast.engine.embedded.links.links import LinkHealth, Links
from standfast.engine.embedded.links.rejected_datagrams import MISCONFIGURATION_REASONS, RejectReason
from standfast.engine.embedded.membership_lease import SILENCE_AFTER_SNAPSHOT_RESTORE_US
from standfast.engine.engine_contract import NetworkFault, View
from standfast.engine.engine_effects import (
    Address,
    AddressClaimed,
    DatagramTooLarge,
    PingAnswered,
    PortUnreachable,
    StepOutput,
)
from standfast.engine.quorum.votequorum import VoteQuorum, downgrade_if_quorum_ignored

FAULT_CHECK_INTERVAL_US = US_PER_S
FAULT_REPORT_DELAY_US = 3 * US_PER_S
"""A network fault is reported only after it has lasted this long."""

LINK_SILENCE_THRESHOLD_US = 2 * US_PER_S
LINK_FLAP_HEARTBEATS_MIN = 6
"""A link has flapped if it was silent for this many heartbeat intervals while another worked. Less is ordinary packet loss."""

ABSENCE_DIAGNOSIS_DELAY_US = 5 * US_PER_S
"""Diagnose an absent peer only after this delay, because it may just be starting."""

ABSENT_PEER_PING_INTERVAL_US = 10 * US_PER_S
ADDRESS_CONFLICT_EXPIRY_US = 60 * US_PER_S
"""An address conflict counts as resolved once the other host has not claimed this node's address for this long."""

FAULT_LOG_INTERVAL_US = 60 * US_PER_S
"""The minimum interval between two log messages about the same intermittent fault."""

_FIREWALL_RULES_HINT = "nft list ruleset, firewall-cmd --list-all or ufw status shows the rules"

_OTHER_PORT_HINT = "corosync.conf has another port (mcastport)"

OLD_RELEASE_FAULT_CODE = f"links.{RejectReason.OLD_RELEASE}"
PEER_LEFT_FAULT_CODE = "links.left"
FAULT_CODES_LOGGED_ELSEWHERE = frozenset(
    (PEER_LEFT_FAULT_CODE, OLD_RELEASE_FAULT_CODE, *(f"links.{reason}" for reason in MISCONFIGURATION_REASONS))
)
"""Fault codes that other modules already log (graceful leaves and rejected datagrams), so they are not logged again here."""

NetworkFaultKey = tuple[str, NodeId, int]
"""Identifies a network fault by (report code, peer, link number)."""

KernelEvent = PortUnreachable | PingAnswered | DatagramTooLarge | AddressClaimed


class _AbsentPeerIcmpResults:
    """The ping results and ICMP errors collected for the host of an absent peer."""

    def __init__(self, now_us: int) -> None:
        self.since_us = now_us
        self.pinged_us = now_us
        self.answered_us = -1
        self.refused_us = -1
        self.answering_since_us = now_us

    def on_ping_reply(self, now_us: int) -> None:
        if self.answered_us < max(0, now_us - 2 * ABSENT_PEER_PING_INTERVAL_US):
            self.answering_since_us = now_us
        self.answered_us = now_us


class NetworkFaultMonitor:
    """Checks all peers and links for network faults once a second, and logs those that persist.

    Invariant: every fault in `current` has lasted for at least FAULT_REPORT_DELAY_US, and was logged unless the same
    fault was logged recently.
    """

    def __init__(self, output: StepOutput, links: Links) -> None:
        self._output = output
        self._links = links
        self.current: dict[NetworkFaultKey, Report] = {}
        self._since_us: dict[NetworkFaultKey, int] = {}
        self._logged_us: dict[NetworkFaultKey, int] = {}
        self._absent: dict[NodeId, _AbsentPeerIcmpResults] = {}
        self._claims: dict[str, tuple[int, str]] = {}
        self._unlogged_flaps_us: dict[NetworkFaultKey, list[int]] = {}
        self._next_us: int | None = None
        self._ignores_quorum = False

    def set_quorum_policy(self, *, ignores_quorum: bool) -> None:
        """Record whether no-quorum-policy is `ignore`.

        The log message about missing quorum depends on this policy. If the policy changes while quorum is missing, that
        message is therefore logged again.
        """
        if ignores_quorum != self._ignores_quorum:
            self._ignores_quorum = ignores_quorum
            for report in self.current.values():
                if report.code == "quorum.none":
                    self._output.log(downgrade_if_quorum_ignored(report, ignores_quorum=ignores_quorum))

    def current_faults(self, now_us: int) -> tuple[NetworkFault, ...]:
        """Return the current network faults, sorted by peer and link."""
        found = []
        for key, report in sorted(self.current.items(), key=lambda item: (item[0][1:], item[0][0])):
            lasts_ms = (now_us - self._since_us[key]) // US_PER_MS
            texts = report.severity.value, report.what, report.why, report.remedy
            found.append(NetworkFault(key[1], key[2], key[0], *texts, lasts_ms))
        return tuple(found)

    def on_kernel_event(self, now_us: int, event: KernelEvent, nodelist: NodelistIndex, detector: FailureDetector) -> None:
        """Record an ICMP reply, MTU error or address conflict, and forward it to the failure detector or the links as needed."""
        if isinstance(event, AddressClaimed):
            self._claims[event.address] = now_us, event.mac
        elif isinstance(event, DatagramTooLarge):
            self._links.on_probe_too_large(event.link, event.address, event.size)
        elif (node := nodelist.owners.get((event.link, event.address))) is not None:
            # Ping replies and ICMP errors are kept only for absent peers, so any other peer gets a temporary record.
            absence = self._absent.get(node) or _AbsentPeerIcmpResults(now_us)
            if isinstance(event, PingAnswered):
                absence.on_ping_reply(now_us)
                detector.peers[node].on_ping_reply(event.asked_us)
            else:
                absence.refused_us = now_us
                detector.on_port_closed(now_us, node)

    def run_timers(
        self, now_us: int, listed: NodelistIndex, detector: FailureDetector, view: View | None, quorum: VoteQuorum
    ) -> None:
        """Check every peer for network faults, unless the previous check was less than a second ago."""
        if self._next_us is not None and now_us < self._next_us:
            return
        self._next_us = now_us + FAULT_CHECK_INTERVAL_US
        members = () if view is None else view.members
        found: dict[NetworkFaultKey, Report] = {}
        if (reason := quorum.no_quorum_report) is not None:
            found["quorum.none", quorum.local, 0] = reason
        self._claims = {
            address: claim for address, claim in self._claims.items() if now_us - claim[0] < ADDRESS_CONFLICT_EXPIRY_US
        }
        for number, (address, (_, mac)) in enumerate(self._claims.items()):
            found["links.address-taken", quorum.local, number] = _address_conflict_report(address, mac)
        absent = [node for node in listed.peers if node not in members]
        too_old = [node for node in absent if self._links.is_peer_release_too_old(node)]
        # The no-quorum report normally advises starting the absent nodes.
        # If their Standfast release is too old to join, advise upgrading them instead.
        if reason is not None and too_old:
            names = " and ".join(node_name_or_id(node, listed.names) for node in too_old)
            remedy = f"install the other nodes' release on {names}, and start it again"
            found["quorum.none", quorum.local, 0] = reason._replace(remedy=remedy)
        for node in listed.peers:
            name = node_name_or_id(node, listed.names)
            self._record_flaps(node, detector.peers[node].times.heartbeat_us)
            if node in too_old:
                found[OLD_RELEASE_FAULT_CODE, node, 0] = _old_release_report(name, self._links.advertised_protocol_level(node))
            elif node in members:
                self._absent.pop(node, None)
                found.update(self._link_faults(now_us, node, name, node_name_or_id(quorum.local, listed.names)))
            # A peer that left gracefully is expected to be silent, so only a failing handshake is reported as a fault.
            elif detector.peers[node].has_left:
                self._absent.pop(node, None)
                verdict = self._handshake_fault(now_us, node, name) or notice(
                    PEER_LEFT_FAULT_CODE, f"the cluster was stopped on {name}"
                )
                found[verdict.code, node, 0] = verdict
            else:
                found.update(self._faults_of_absent_peer(now_us, node, name, listed))
            if self._links.has_duplicate_node(now_us, node):
                found["links.twin", node, 0] = _cloned_node_report(name, self._links.health(node))
        self._update_faults(now_us, found, listed)
        self._log_flaps(now_us, listed)

    def _record_flaps(self, node: NodeId, heartbeat_us: int) -> None:
        """Record the outages of the links to `node` that ended too soon to be reported as faults."""
        for link, outage_us in self._links.take_ended_outages(node).items():
            if outage_us >= LINK_FLAP_HEARTBEATS_MIN * heartbeat_us and ("links.link-down", node, link) not in self.current:
                self._unlogged_flaps_us.setdefault(("links.link-flapped", node, link), []).append(outage_us)

    def _log_flaps(self, now_us: int, nodelist: NodelistIndex) -> None:
        """Log a link's first flap at once, and further ones together after FAULT_LOG_INTERVAL_US."""
        for key in [key for key in self._unlogged_flaps_us if key not in self._logged_us]:
            self._logged_us[key] = now_us
            _, node, link = key
            outages_us = self._unlogged_flaps_us.pop(key)
            times, about = (f" {len(outages_us)} times", "up to") if len(outages_us) > 1 else ("", "about")
            name = node_name_or_id(node, nodelist.names)
            what = f"link: host: {node} link: {link} was down briefly{times}"
            why = f"{name} was heard only on other links for {about} {max(outages_us) / US_PER_S:.1f} s"
            self._output.log(warning("links.link-flapped", what, why, "check that network's cables and switch"))

    def _update_faults(self, now_us: int, faults: dict[NetworkFaultKey, Report], listed: NodelistIndex) -> None:
        """Replace the list of current network faults with `faults`.

        Log each fault that has lasted long enough, and each link that has recovered.
        """
        self._since_us = {key: self._since_us.get(key, now_us) for key in faults}
        lasting = {key: report for key, report in faults.items() if now_us - self._since_us[key] >= FAULT_REPORT_DELAY_US}
        for key, report in lasting.items():
            if (
                key[0] not in FAULT_CODES_LOGGED_ELSEWHERE
                and key not in self.current
                and now_us - self._logged_us.get(key, -FAULT_LOG_INTERVAL_US) >= FAULT_LOG_INTERVAL_US
            ):
                self._logged_us[key] = now_us
                self._output.log(downgrade_if_quorum_ignored(report, ignores_quorum=self._ignores_quorum))
        ended = (key for key in self.current if key not in lasting and key in self._logged_us)
        for code, node, link in ended:
            # The fault of a link also ends when the peer falls silent on all other links, or is removed.
            if code == "links.link-down" and node in listed.peers and self._is_heard(now_us, node, link):
                self._output.log(notice("links.link-up", f"link: host: {node} link: {link} is up"))
        self._logged_us = {
            key: told_us for key, told_us in self._logged_us.items() if now_us - told_us < FAULT_LOG_INTERVAL_US or key in lasting
        }
        self.current = lasting

    def _is_heard(self, now_us: int, node: NodeId, link: int) -> bool:
        return any(each.link == link and not _is_silent(now_us, each.last_heard_us) for each in self._links.health(node))

    # ---- diagnosis of a member --------------------------------------------------------------------------------------

    def _link_faults(self, now_us: int, node: NodeId, name: str, own_name: str) -> Iterator[tuple[NetworkFaultKey, Report]]:
        health = self._links.health(node)
        silent = [each for each in health if _is_silent(now_us, each.last_heard_us)]
        if len(silent) == len(health):
            # If every link to the peer is silent, the peer is down. The failure detector reports that, so it is no link fault.
            return
        good = ", ".join(str(each.link) for each in health if each not in silent)
        for each in silent:
            what = f"link: host: {node} link: {each.link} is down"
            # The fault may be at either end, so both are named.
            why = f"{own_name} receives nothing from {name} at {each.address[0]}; link {good} still works"
            remedy = f"check that network's cables, switch and firewalls: UDP port {each.address[1]} must be open"
            yield ("links.link-down", node, each.link), warning("links.link-down", what, why, remedy)
        for each in health:
            if each not in silent and each.is_unusable:
                yield ("links.path-unusable", node, each.link), _unusable_path_report(name, each)
            elif each not in silent and each.is_narrow:
                yield ("links.path-narrow", node, each.link), _small_mtu_report(name, each)

    # ---- diagnosis of an absent peer --------------------------------------------------------------------------------

    def _faults_of_absent_peer(
        self, now_us: int, node: NodeId, name: str, nodelist: NodelistIndex
    ) -> Iterator[tuple[NetworkFaultKey, Report]]:
        absence = self._absent.setdefault(node, _AbsentPeerIcmpResults(now_us))
        if now_us - absence.since_us < ABSENCE_DIAGNOSIS_DELAY_US:
            return
        if now_us - absence.pinged_us >= ABSENT_PEER_PING_INTERVAL_US or absence.pinged_us == absence.since_us:
            absence.pinged_us = now_us
            self._output.send_ping(now_us, [place for place, owner in nodelist.owners.items() if owner == node])
        health = self._links.health(node)
        unusable = [each for each in health if each.is_unusable]
        if unusable:
            yield ("links.path-unusable", node, unusable[0].link), _unusable_path_report(name, unusable[0])
            return
        if not health:
            return
        verdict = self._diagnose_absence(now_us, node, name, absence, health[0].address)
        if verdict is not None:
            yield (verdict.code, node, 0), verdict

    def _handshake_fault(self, now_us: int, node: NodeId, name: str) -> Report | None:
        """Return a report on why a peer cannot join although its datagrams arrive, or None if no cause is known.

        Either this node rejects the datagrams, or its replies do not reach the peer.
        """
        health = self._links.health(node)
        if (refused := self._links.rejection_reason(now_us, node)) or not (
            health and self._links.is_stuck_in_handshake(now_us, node)
        ):
            return refused
        host, port = health[0].address
        what = f"one-way connection: {name} can reach this node, but this node cannot reach it"
        why = f"a firewall probably drops this host's packets to UDP port {port} on {host}"
        remedy = f"open UDP port {port} inbound on {name}, and outbound here: {_FIREWALL_RULES_HINT}"
        return error("links.deaf-peer", what, why, remedy)

    def _diagnose_absence(
        self, now_us: int, node: NodeId, name: str, absence: _AbsentPeerIcmpResults, address: Address
    ) -> Report | None:
        if fault := self._handshake_fault(now_us, node, name):
            return fault
        host, port = address
        recent_us = max(absence.since_us, now_us - 2 * ABSENT_PEER_PING_INTERVAL_US)
        if absence.refused_us >= recent_us:
            remedy = (
                "start the cluster there: crm cluster start. "
                f"If it runs, {_OTHER_PORT_HINT} there, or a firewall rejects it: {_FIREWALL_RULES_HINT}"
            )
            return notice("links.port-closed", f"the host of {name} is up, but its UDP port {port} is closed", "", remedy)
        if absence.answered_us >= recent_us and not self._was_heard_recently(now_us, node):
            what = f"{name} answers ping, but no cluster traffic arrives from its UDP port {port}"
            if (
                self._links.session(node) is not None
                and absence.answered_us - absence.answering_since_us < SILENCE_AFTER_SNAPSHOT_RESTORE_US
            ):
                # A host that was restored from a VM snapshot deliberately stays silent for a while (membership_lease.py).
                # It cannot announce that, because any message would reuse an encryption nonce.
                # So do not blame a firewall until that time has passed.
                wait = f"{SILENCE_AFTER_SNAPSHOT_RESTORE_US // US_PER_S} s"
                why = f"the cause is not known yet; a host that was restored from a snapshot stays out for {wait}"
                return warning("links.fell-silent", what, why, f"wait {wait}, or run crm doctor there")
            why = f"a firewall drops the packets from {host}, {_OTHER_PORT_HINT} there, or Standfast is hung there"
            return error(
                "links.port-silent", what, why, f"open UDP port {port} in both directions on both hosts: {_FIREWALL_RULES_HINT}"
            )
        if self._links.session(node) is None:
            what = f"{name} ({host}) has not been heard since this node started, and its host does not answer ping"
            remedy = f"check its power and cable, then open UDP port {port} on both hosts: {_FIREWALL_RULES_HINT}"
            return notice("links.never-heard", what, "", remedy)

        return None

    def _was_heard_recently(self, now_us: int, node: NodeId) -> bool:
        """Return True if `node` has sent a datagram recently, whether or not it is a member."""
        heard = [each.last_heard_us for each in self._links.health(node) if each.last_heard_us is not None]
        return bool(heard) and now_us - max(heard) < LINK_SILENCE_THRESHOLD_US


def _old_release_report(name: str, level: int) -> Report:
    what = f"{name} runs a release that is too old for this cluster, and sees no other node"
    release = f"knows level {level}"
    remedy = "stop the cluster there at once, and install the other nodes' release: crm cluster upgrade shows it"
    if level in UNSUPPORTED_RELEASES:
        release = f"runs {UNSUPPORTED_RELEASES[level]}"
        remedy += f"; if its side still serves, {way_to_upgrade(level)}"
    why = f"it {release}, and may run services a second time"
    return error(OLD_RELEASE_FAULT_CODE, what, why, remedy)


def _is_silent(now_us: int, last_heard_us: int | None) -> bool:
    return last_heard_us is None or now_us - last_heard_us >= LINK_SILENCE_THRESHOLD_US


def _address_conflict_report(address: str, mac: str) -> Report:
    what = f"another host, with the MAC {mac}, uses this node's address {address}"
    why = "a copied virtual machine, or a duplicate address; this node re-announces its address each time"
    remedy = f"switch that host off, or give it another address: {mac} in the switch's table"
    return error("links.address-taken", what, why, remedy)


def _cloned_node_report(name: str, health: tuple[LinkHealth, ...]) -> Report:
    where = ", ".join(each.address[0] for each in health)
    why = "a cloned virtual machine is running with this node id and authkey. Only the first one is accepted"
    disable = "systemctl disable --now standfast standfast-engine"
    remedy = f"power off the clone, or run there: {disable}; arping {where} shows both MACs"
    return error("links.twin", f"two hosts claim to be {name} ({where})", why, remedy)


def _unusable_path_report(name: str, link: LinkHealth) -> Report:
    what = f"{name} cannot join over link {link.link}: only small datagrams reach {link.address[0]}"
    why = f"heartbeats arrive, but datagrams of {link.carries_bytes} bytes do not"
    remedy = (
        f"find what drops them: ping -M do -s {link.carries_bytes} {quoted(link.address[0])}; "
        "ip link shows the MTU of each interface"
    )
    return error("links.path-unusable", what, why, remedy)


def _small_mtu_report(name: str, link: LinkHealth) -> Report:
    what = f"datagrams of more than {link.carries_bytes} bytes do not reach {name} at {link.address[0]}: smaller ones are sent"
    why = "an interface on the path has a smaller MTU, for example a VPN or a tunnel"
    return notice("links.path-narrow", what, why)
