"""The input events and output effects of the embedded membership engine, and the buffer that collects one event's effects.

The order of effects is guaranteed: first the effects in the order in which they were requested, then all datagrams. No effect
waits for the disk. Writes are carried out in the background, in the order in which they were requested.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from msgspec import Struct, structs

from standfast.base.data_record import WitnessNote
from standfast.base.dataclass import dataclass
from standfast.base.effects import QuorumDeviceAnswer, SetTimer, TimerFired
from standfast.base.ids import NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL
from standfast.base.report import LogReport, Report
from standfast.engine.engine_contract import (
    ClientEvent,
    ClientRequest,
    MembershipConfirmed,
    MembershipWithdrawn,
    Quorum,
    QuorumChanged,
    StepDownTerms,
    ViewId,
    ViewInstalled,
)
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.engine.packet_format import SINCE_LEVEL, FileTransfer, Record, write_packet, write_record
from standfast.engine.quorum_settings import QuorumSettings
from standfast.engine.serving_state import ServingState

if TYPE_CHECKING:
    # Imported only for type checking, because it loads OpenSSL, which the manager process should not load.
    from standfast.engine.embedded.links.encryption import KeyRing

Address = tuple[str, int]
"""(IP address as text, UDP port)."""


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """One entry of the nodelist, exactly as in corosync.conf, so that all members compare the same values.

    `name` is "" if the file has none. `addresses` is indexed by link number, with None for a link that the node lacks.
    """

    id: NodeId
    name: str
    addresses: tuple[Address | None, ...]
    votes: int = 1
    is_witness: bool = False


# ---- events ---------------------------------------------------------------------------------------------------------


class DatagramReceived(Struct, frozen=True):
    """Event: a UDP datagram from `source` has arrived on link number `link`. It has not been authenticated yet."""

    link: int
    source: Address
    data: bytes


class PortUnreachable(Struct, frozen=True):
    """Event: ICMP reports that the port at `address` is closed, so the host is up but its engine is not running."""

    link: int
    address: Address


class DatagramTooLarge(Struct, frozen=True):
    """Event: the local kernel refused to send a probe of `size` bytes to `address`, because it exceeds the interface's MTU."""

    link: int
    address: Address
    size: int


class AddressClaimed(Struct, frozen=True):
    """Event: another host, with the MAC address `mac`, claims this node's own IP address."""

    address: str
    mac: str


class PingAnswered(Struct, frozen=True):
    """Event: the host at `address` has answered the ping sent at `asked_us`. Its kernel is alive, but its engine may not be."""

    link: int
    address: Address
    asked_us: int


class Requested(Struct, frozen=True):
    """Event: the manager has sent a request to the engine."""

    request: ClientRequest


class ClientGone(Struct, frozen=True):
    """Event: the cluster manager has disconnected from the engine without asking to leave the cluster.

    `is_restart` is True if the manager had announced that it is restarting.
    """

    is_restart: bool = False


class OperatorCommand(Struct, frozen=True):
    """A command from an operator to the engine, such as a change of the expected votes.

    The same type is used when a tool submits the command and when it is delivered to all members. `verb` is
    one of operator_requests.OPERATOR_COMMAND_NAMES.
    """

    verb: str
    node: NodeId
    value: int


class KeysReloaded(Struct, frozen=True):
    """Event: the cluster's authkeys were reloaded, and `keys` replaces the previous key ring."""

    keys: KeyRing


class ReloadedSettings(Struct, frozen=True):
    """The settings in a reloaded corosync.conf that can change while the cluster runs.

    - `digests` holds a (name, hash) pair for each value that must be equal on all nodes. If the reload supplies a new text for
      corosync.conf, the hashes describe the old file.
    - `expected_votes` is 0 if the file does not set it.
    - `quorum` is None if neither the quorum rules nor the nodelist change.
    - `confirm_s` is how many seconds the operator has to confirm the change before it is rolled back, or 0 for no rollback.
    """

    token_ms: int
    floor_ms: int
    expected_votes: int
    digests: tuple[tuple[str, int], ...]
    cmap: tuple[tuple[str, str, str], ...] = ()
    nodes: tuple[NodeConfig, ...] = ()
    quorum: QuorumSettings | None = None
    confirm_s: int = 0
    text: str = ""
    """The full text of corosync.conf."""
    promised_ms: int = 0
    corosync_timeout_ms: int = 0


class ReloadRequested(Struct, frozen=True):
    """Event: an operator on this node has requested a reload of corosync.conf (`corosync-cfgtool -R`).

    `text` is a new corosync.conf that is to replace the file on every member, or "" to reload the existing files. `draft`
    holds the validated settings from `text`, or else from this node's file. If `confirm_s` is not 0, the change is rolled back
    unless it is confirmed within that many seconds.
    """

    draft: ReloadedSettings
    text: str = ""
    confirm_s: int = 0


class ConfFileValidated(Struct, frozen=True):
    """Reply to ReadAndValidateConfFile, with the settings from corosync.conf.

    If the file is invalid, `refusal` describes the error in one sentence instead.
    """

    number: int
    draft: ReloadedSettings | None
    refusal: str = ""


class PeerConfFilesRequested(Struct, frozen=True):
    """Event: a local tool wants the corosync.conf of `nodes` for comparison. PeerFileReceived follows for each node that answers;
    requests and answers may be lost.
    """

    number: int
    nodes: tuple[NodeId, ...]


class ConfFileReadForPeer(Struct, frozen=True):
    """Reply to ReadConfFileForPeer: the text of the local corosync.conf, or the reason (`fault`) why it cannot be read."""

    number: int
    asker: NodeId
    text: str
    fault: str


class NodeNamesResolved(Struct, frozen=True):
    """Event: host names in the nodelist that did not resolve at startup have been resolved. `nodes` is the full nodelist."""

    nodes: tuple[NodeConfig, ...]


OperatorInput = (
    OperatorCommand | ReloadRequested | ConfFileValidated | PeerConfFilesRequested | ConfFileReadForPeer | NodeNamesResolved
)
"""The engine's administrative input events: an operator's requests, and the runtime's replies about corosync.conf."""


class LinkCheckResult(Struct, frozen=True):
    """Reply to CheckLinks: `fault` is the reason why all local links are down, or "" if at least one may be up."""

    fault: str


class StateFileReadBack(Struct, frozen=True):
    """Reply to ReadBackStateFile. `data` is empty if there is no such file, and None if it cannot be read."""

    name: str
    data: bytes | None


EngineInput = (
    DatagramReceived
    | DatagramTooLarge
    | AddressClaimed
    | PortUnreachable
    | PingAnswered
    | TimerFired
    | Requested
    | ClientGone
    | OperatorInput
    | KeysReloaded
    | QuorumDeviceAnswer
    | ConfirmedMembership
    | LinkCheckResult
    | ServingState
    | StateFileReadBack
)
"""All input events of the embedded engine.

ConfirmedMembership is normally an output, sent to the process that holds the failover IPs. After an engine restart, that
process sends its last copy back as an input.
"""

# ---- effects --------------------------------------------------------------------------------------------------------


class PersistStateFile(Struct, frozen=True):
    """Effect: write `data` durably to the file `name` in the engine's state directory, in the background.

    Later effects do not wait for the write. If the disk is slow or has failed, a crash leaves an earlier content in the file.
    """

    name: str
    data: bytes


class ReadBackStateFile(Struct, frozen=True):
    """Effect: read the state file `name` after all writes that are queued, and reply with StateFileReadBack."""

    name: str


class SendDatagram(Struct, frozen=True):
    """Effect: send an encrypted datagram. It may be lost, and a send error produces no event.

    `is_probe` marks a path MTU probe or its reply. The kernel must not fragment such a datagram, and may
    reject it immediately (DatagramTooLarge).
    """

    link: int
    address: Address
    data: bytes
    is_probe: bool = False


class SendPing(Struct, frozen=True):
    """Effect: send an ICMP echo request to `address`, which the remote kernel answers even if its processes are stalled."""

    link: int
    address: Address
    asked_us: int


class CheckLinks(Struct, frozen=True):
    """Effect: check whether any local network link has a carrier. The runtime replies with LinkCheckResult."""


class KillManager(Struct, frozen=True):
    """Effect: kill the manager, which hangs. Its supervisor starts a new one.

    With `spares_busy`, leave the manager alone if it is computing, or waiting for a processor or a disk.

    `is_unattached` means that no manager has connected to this engine. Only one that is older than the engine is killed then,
    because a newer one may still be starting.
    """

    spares_busy: bool = False
    is_unattached: bool = False


class ToClient(Struct, frozen=True):
    """Effect: send an event to the manager."""

    event: ClientEvent


class ToKeeper(Struct, frozen=True):
    """Effect: send the membership state to the process that holds the failover IPs (the address keeper).

    If that process is not connected, only the latest state is sent when it connects.
    """

    membership: ConfirmedMembership


class RequestThirdVote(Struct, frozen=True):
    """Effect: ask the quorum device for its vote, because this node has lost its peer in a two-node cluster.

    `view` identifies the current membership. `free_us` is the time by which the lost node will have stopped its services, or
    None if that is unknown. `nodes` lists all configured nodes. `peer_acked_us` is when this node sent the latest heartbeat
    that the peer acknowledged in a shared view, or 0. The runtime adds `serving`, the keeper's latest report.
    `held_until_us` is until when a vote is still valid that this node had before its engine crashed, or 0.
    For a device that keeps a note, the effect is repeated with the `note` of each record of this view.
    """

    free_us: int | None
    view: ViewId
    nodes: tuple[NodeId, ...]
    peer_acked_us: int
    serving: ServingState = ServingState()
    held_until_us: int = 0
    note: WitnessNote | None = None


class ReleaseThirdVote(Struct, frozen=True):
    """Effect: give up the quorum device's vote, because all configured `nodes` are together again in the membership `view`.

    `lease_us` is how long a silent member keeps its resources. The effect is repeated if that changes.
    With `is_keepalive`, nothing has changed. The peer has just been heard, so a packet to the device would probably arrive.
    It has acknowledged the heartbeat of `peer_acked_us`. `note` is that of this view's last record, if the device keeps one.
    """

    view: ViewId
    nodes: tuple[NodeId, ...]
    lease_us: int
    is_keepalive: bool = False
    peer_acked_us: int = 0
    note: WitnessNote | None = None


class ReadAndValidateConfFile(Struct, frozen=True):
    """Effect: read and validate corosync.conf for the reload with the id `number`. The runtime must reply with ConfFileValidated.

    If `text` is given, the runtime validates that text instead and saves it in a temporary file. That file replaces
    corosync.conf if the reload succeeds.
    """

    number: int
    text: str = ""


class ReadConfFileForPeer(Struct, frozen=True):
    """Effect: read the local corosync.conf from disk on behalf of node `asker`. The runtime replies with ConfFileReadForPeer."""

    number: int
    asker: NodeId


class PeerFileReceived(Struct, frozen=True):
    """Effect: pass the corosync.conf that `node` has sent to the local tool that asked for it. `number` is the request's id."""

    number: int
    node: NodeId
    text: str
    fault: str


class ReloadEnded(Struct, frozen=True):
    """Effect: report the outcome of the corosync.conf reload with the id `number`.

    - `is_applied` is True if all members have applied the new file. Otherwise none has, and `reports` holds the reasons.
    - `is_asker` is True on the node that requested the reload.
    - `is_relisted` is True if the new nodelist and quorum rules were applied too. Otherwise they take effect after a restart,
      and `obstacle` may explain why.
    - `confirm_s` is the time limit for confirming the change, or 0 if none is needed. ConfChangeSettled follows within that time.
    """

    number: int
    is_applied: bool
    is_asker: bool
    reports: tuple[Report, ...]
    is_relisted: bool = False
    obstacle: str = ""
    confirm_s: int = 0


class ConfChangeSettled(Struct, frozen=True):
    """Effect: report whether a corosync.conf change that needed confirmation was kept or rolled back."""

    is_kept: bool


class HaltEngine(Struct, frozen=True):
    """Effect: end the engine process, because the node has left the cluster or cannot continue.

    A supervisor decides whether to restart the engine. `newer_file` is a corosync.conf that the other nodes adopted while this
    host was offline. If it is set, the engine restarts immediately with that file.
    """

    report: Report
    newer_file: FileTransfer | None = None


EngineEffect = (
    PersistStateFile
    | ReadBackStateFile
    | SendDatagram
    | SendPing
    | CheckLinks
    | SetTimer
    | ToClient
    | ToKeeper
    | LogReport
    | RequestThirdVote
    | ReleaseThirdVote
    | ReadAndValidateConfFile
    | ReloadEnded
    | ConfChangeSettled
    | ReadConfFileForPeer
    | PeerFileReceived
    | KillManager
    | HaltEngine
)


class MembershipSummaryTracker:
    """Keeps a summary of the membership and quorum up to date from an engine's events.

    The summary is one ConfirmedMembership record. It is sent to the address keeper, the process that holds the failover IPs.
    """

    __slots__ = ("_is_confirmed_without_peers", "_lacks_majority", "current")

    def __init__(self) -> None:
        self.current = ConfirmedMembership()
        self._lacks_majority = False
        self._is_confirmed_without_peers = False

    def on_event(self, event: ClientEvent) -> bool:
        """Apply one engine event to the membership record. Return True if the record changed."""
        match event:
            case MembershipConfirmed():
                self._is_confirmed_without_peers = False
                terms = structs.asdict(event) | {"is_split_possible": self._lacks_majority}
                return self._update_record(structs.replace(self.current, **terms, is_withdrawn=False, is_left_behind=False))
            case MembershipWithdrawn():
                return self._update_record(structs.replace(self.current, until_us=0, is_withdrawn=True))
            case ViewInstalled(view, quorum):
                self._is_confirmed_without_peers = False
                return self._update_record(structs.replace(self._summary_with_quorum(quorum), member_count=len(view.members)))
            case QuorumChanged(quorum):
                return self._update_record(self._summary_with_quorum(quorum))
        return False

    def confirm_without_peers(self, until_us: int) -> None:
        """Extend the lease although no member has answered. Until the next ordinary confirmation, the cluster may be split."""
        self._is_confirmed_without_peers = True
        self._update_record(structs.replace(self.current, until_us=until_us, is_split_possible=True))

    def set_manager_absent(self, *, absent: bool) -> bool:
        """Record whether the peers are being told that this node's cluster manager is gone. Return True if that is a change."""
        return self._update_record(structs.replace(self.current, is_manager_absent=absent))

    def set_has_suspected_peers(self, suspicion_us: int, *, may_lose_peer: bool, has_suspects: bool) -> bool:
        """Record whether a silent peer may be about to be declared down. Return True if that is a change.

        `suspicion_us` is the shortest time from suspecting a peer to declaring it down.
        """
        # This method runs for every heartbeat, so avoid copying the membership record if nothing has changed.
        if may_lose_peer == self.current.may_lose_peer and has_suspects == self.current.has_suspects:
            return False
        return self._update_record(
            structs.replace(self.current, may_lose_peer=may_lose_peer, has_suspects=has_suspects, suspicion_us=suspicion_us)
        )

    def set_hears_deaf_peer(self, *, hears: bool) -> bool:
        """Record whether this node hears a node that does not hear it. Return True if that is a change."""
        return hears != self.current.hears_deaf_peer and self._update_record(structs.replace(self.current, hears_deaf_peer=hears))

    def set_quorum_policy(self, *, ignores_quorum: bool) -> bool:
        """Record whether this node keeps its resources without quorum. Return True if that is a change."""
        return self._update_record(structs.replace(self.current, ignores_quorum=ignores_quorum))

    def set_links_digest(self, digest: bytes) -> None:
        """Record the digest of the settings by which this engine reaches its peers."""
        self._update_record(structs.replace(self.current, links_digest=digest))

    def set_has_witness(self, *, has_witness: bool) -> None:
        """Record whether the nodelist has a witness."""
        self._update_record(structs.replace(self.current, has_witness=has_witness))

    def mark_left(self) -> bool:
        """Record that this node leaves the cluster on purpose. Return True if that is a change."""
        return self._update_record(structs.replace(self.current, has_left=True))

    def mark_excluded_from_view(self) -> bool:
        """Record that the other nodes have formed a new membership without this node. Return True if that is a change."""
        return self._update_record(structs.replace(self.current, until_us=0, is_left_behind=True))

    def set_peer_addresses(self, addresses: tuple[str, ...]) -> bool:
        """Record the peers' addresses after a nodelist change. Return True if the membership record changed."""
        return self._update_record(structs.replace(self.current, peers=addresses))

    def _summary_with_quorum(self, quorum: Quorum) -> ConfirmedMembership:
        """Return a copy of the current membership summary with the new `quorum`.

        If this partition has no majority of the votes, the copy is marked as a possible split brain. Such a partition runs
        services only because of no-quorum-policy, two_node or auto_tie_breaker. Another partition may be doing the same.
        """
        is_minority = 2 * quorum.votes <= quorum.expected_votes and not quorum.is_sole
        self._lacks_majority = not quorum.quorate or is_minority
        is_split_possible = self._lacks_majority or self._is_confirmed_without_peers
        return structs.replace(self.current, is_quorate=quorum.quorate, is_split_possible=is_split_possible)

    def _update_record(self, record: ConfirmedMembership) -> bool:
        has_changed = record != self.current
        self.current = record
        return has_changed


_PeriodicEvent = MembershipConfirmed | StepDownTerms


class StepOutput:
    """Collects what the engine wants to do while it handles one event: effects for the runtime, and records for its peers.

    The buffer is emptied after each event, except for events to the manager that `defer_client_events` has held back.
    `has_client` is True while a manager is attached. `level` is the cluster's protocol version. Records that need a newer
    version are not sent.
    """

    def __init__(self) -> None:
        self._effects: list[EngineEffect] = []
        self._halt: HaltEngine | None = None
        self._deferred_events: list[ClientEvent] | None = None
        self._shown_view: ViewInstalled | None = None
        self._membership = MembershipSummaryTracker()
        self._records: dict[NodeId, list[bytes]] = {}
        self._all_links_records: dict[NodeId, list[bytes]] = {}
        self.has_client = False
        self.client_event_count = 0
        """The number of events sent to the cluster manager, not counting the periodic confirmations of this node's membership."""
        self.level = LOWEST_PROTOCOL_LEVEL

    def send(self, node: NodeId, record: Record) -> None:
        """Queue `record` for `node` on its best link. Drop the record if the cluster's protocol version is too old for it."""
        if SINCE_LEVEL.get(type(record), LOWEST_PROTOCOL_LEVEL) <= self.level:
            self._records.setdefault(node, []).append(write_record(record))

    def send_encoded(self, node: NodeId, record: bytes) -> None:
        """Queue an already encoded record for `node` on its best link. The caller must ensure that the peer can decode it."""
        self._records.setdefault(node, []).append(record)

    def send_on_all_links(self, node: NodeId, record: Record) -> None:
        """Queue `record` for `node` on all its links. Drop the record if the cluster's protocol version is too old for it."""
        if SINCE_LEVEL.get(type(record), LOWEST_PROTOCOL_LEVEL) <= self.level:
            self._all_links_records.setdefault(node, []).append(write_record(record))

    def send_ping(self, now_us: int, link_addresses: Sequence[tuple[int, Address]]) -> None:
        """Ping the host of a silent peer, on every link."""
        self._effects.extend([SendPing(link, address, now_us) for link, address in link_addresses])

    def send_datagrams(self, datagrams: tuple[SendDatagram, ...]) -> None:
        """Queue datagrams that are already encrypted, such as handshakes."""
        self._effects.extend(datagrams)

    def notify_client(self, event: ClientEvent) -> None:
        """Send `event` to the cluster manager, if one is connected.

        If the event changes the membership state, also tell the process that holds the failover IPs.
        """
        if self._deferred_events is not None and not isinstance(event, _PeriodicEvent):
            self._deferred_events.append(event)
            return
        if isinstance(event, ViewInstalled):
            self._shown_view = event
        elif isinstance(event, QuorumChanged) and self._shown_view is not None:
            self._shown_view = replace(self._shown_view, quorum=event.quorum)
        if self._membership.on_event(event):
            self._effects.append(ToKeeper(self._membership.current))
        if self.has_client:
            self._effects.append(ToClient(event))
            self.client_event_count += not isinstance(event, _PeriodicEvent)

    def confirm_membership_to_keeper(self, event: MembershipConfirmed) -> None:
        """Confirm this node's membership to the process that holds the failover IPs, so that it may keep them longer.

        The cluster manager is not told, so that it can stay asleep.
        """
        if self._membership.on_event(event):
            self._effects.append(ToKeeper(self._membership.current))

    @property
    def confirmed_until_us(self) -> int:
        """Return the end of the membership lease, as the keeper knows it."""
        return self._membership.current.until_us

    def confirm_without_peers(self, until_us: int) -> None:
        """Let the keeper hold the failover IPs until `until_us`, under the same rules as in a view without peers."""
        self._membership.confirm_without_peers(until_us)
        self._effects.append(ToKeeper(self._membership.current))

    def set_manager_absent(self, *, absent: bool) -> None:
        """Tell the process that holds the failover IPs whether this node's manager is absent.

        Call this before the absence is announced to the peers.
        """
        if self._membership.set_manager_absent(absent=absent):
            self._effects.append(ToKeeper(self._membership.current))

    def set_quorum_policy(self, *, ignores_quorum: bool) -> None:
        """Tell the keeper whether this node keeps its resources without quorum, so that the fact survives a crash."""
        if self._membership.set_quorum_policy(ignores_quorum=ignores_quorum):
            self._effects.append(ToKeeper(self._membership.current))

    def set_links_digest(self, digest: bytes) -> None:
        """Note the digest of the settings by which this engine reaches its peers. The keeper gets it with the next update."""
        self._membership.set_links_digest(digest)

    def set_has_witness(self, *, has_witness: bool) -> None:
        """Note whether the nodelist has a witness. The keeper learns it with the next update."""
        self._membership.set_has_witness(has_witness=has_witness)

    def report_suspected_peers(self, suspicion_us: int, *, may_lose_peer: bool, has_suspects: bool) -> None:
        """Tell the process that holds the failover IPs whether a silent peer may be about to be declared down.

        That process can then prepare a takeover. It is told only of changes.
        """
        if self._membership.set_has_suspected_peers(suspicion_us, may_lose_peer=may_lose_peer, has_suspects=has_suspects):
            self._effects.append(ToKeeper(self._membership.current))

    @property
    def is_split_possible(self) -> bool:
        return self._membership.current.is_split_possible

    def report_deaf_peer(self, *, is_heard: bool) -> None:
        """Tell the address keeper if this node begins or ceases to hear a node that does not hear it."""
        if self._membership.set_hears_deaf_peer(hears=is_heard):
            self._effects.append(ToKeeper(self._membership.current))

    def mark_excluded_from_view(self) -> None:
        """Tell the process that holds the failover IPs that the other nodes have dropped this node from the membership.

        Those nodes may already have taken over the failover IPs.
        """
        if self._membership.mark_excluded_from_view():
            self._effects.append(ToKeeper(self._membership.current))

    def mark_left(self) -> None:
        """Tell the keeper that this node leaves the cluster on purpose, so that the next engine inherits nothing."""
        if self._membership.mark_left():
            self._effects.append(ToKeeper(self._membership.current))

    def set_peer_addresses(self, addresses: tuple[str, ...]) -> None:
        """Send the peers' new node addresses to the process that holds the failover IPs (the address keeper)."""
        if self._membership.set_peer_addresses(addresses):
            self._effects.append(ToKeeper(self._membership.current))

    def defer_client_events(self) -> None:
        """Hold back events for the cluster manager until `release_deferred_events` is called.

        This is used while the node waits for the quorum device's vote. The periodic confirmations of this node's membership
        are still sent. Flow control limits how many events accumulate.
        """
        if self._deferred_events is None:
            self._deferred_events = []

    def repeat_shown_view(self) -> None:
        """Send a manager that has just connected the last view that was not held back. The held events follow it later."""
        if (shown := self._shown_view) is not None:
            self._effects.append(ToClient(replace(shown, view=replace(shown.view, joined=shown.view.members, left=()))))
            self.client_event_count += 1

    def release_deferred_events(self, quorum: Quorum, stopping_until_us: int) -> None:
        """Send the cluster manager the events that `defer_client_events` has held back.

        A membership change among them is sent with the up-to-date `quorum`, and delays starts at least until
        `stopping_until_us`.
        """
        kept = self._deferred_events or []
        self._deferred_events = None
        for event in kept:
            if isinstance(event, ViewInstalled):
                until_us = max(event.stopping_until_us, stopping_until_us)
                self.notify_client(replace(event, quorum=quorum, stopping_until_us=until_us))
            else:
                self.notify_client(event)

    def add_effect(self, effect: EngineEffect) -> None:
        """Queue an effect for the runtime to perform, such as reading a file or asking the quorum device for its vote."""
        self._effects.append(effect)

    def log(self, report: Report) -> None:
        self._effects.append(LogReport(report))

    def persist_file(self, name: str, data: bytes) -> None:
        self._effects.append(PersistStateFile(name, data))

    def persist_before_other_effects(self, name: str, data: bytes) -> None:
        """Write `data` to the state file `name` before any other pending effect writes to the disk.

        A pending write of the same file is replaced.
        """
        others = [effect for effect in self._effects if not (isinstance(effect, PersistStateFile) and effect.name == name)]
        self._effects = [PersistStateFile(name, data), *others]

    def request_engine_exit(self, report: Report, newer_file: FileTransfer | None = None) -> None:
        """Request that the engine process exit after all other effects of this step."""
        self._halt = HaltEngine(report, newer_file)

    @property
    def is_empty(self) -> bool:
        return not (self._effects or self._records or self._all_links_records or self._halt)

    def drain(self) -> tuple[list[EngineEffect], dict[NodeId, list[bytes]], dict[NodeId, list[bytes]], HaltEngine | None]:
        """Empty the buffer and return (effects, records for the best link, records for all links, halt request or None)."""
        taken = self._effects, self._records, self._all_links_records, self._halt
        self._effects = []
        self._records = {}
        self._all_links_records = {}
        self._halt = None
        return taken


def pack_records(boot: int, records: list[bytes], max_bytes: int) -> list[bytes]:
    """Pack `records` into packets of up to `max_bytes` bytes. A larger record gets a packet of its own and is not split here."""
    if len(records) == 1:
        return [write_packet(boot, records)]
    batches: list[list[bytes]] = [[]]
    size = 0
    for record in records:
        if batches[-1] and size + len(record) > max_bytes:
            batches.append([])
            size = 0
        batches[-1].append(record)
        size += len(record)
    return [write_packet(boot, batch) for batch in batches]
