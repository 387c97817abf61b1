"""The protocol state of one connection to corosync-qnetd.

The client sends PREINIT, optionally STARTTLS, then INIT and the node lists. From then on it sends an echo request every
second. Methods raise `SessionFailed` when the connection has become unusable.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Literal

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.engine.quorum import qnetd_messages as messages
from standfast.engine.quorum.qnetd_messages import (
    HeuristicsResult,
    MessageKind,
    NodeListKind,
    QnetdRingId,
    ServerError,
    ServerMessage,
    TieBreaker,
    TlsSupport,
    Vote,
)

HEARTBEAT_INTERVAL_MS = 1_000
"""The heartbeat interval that this client uses: the shortest that qnetd accepts by default (heartbeat_interval_min)."""
SILENT_INTERVALS = 1.5
"""qnetd drops a client that is silent for this many of its announced intervals (10 to 20 s before version 3.0.1).

Only then does it vote for the surviving node, so a long interval delays a failover.
"""
CLIENT_SILENCE_US_MIN = int(HEARTBEAT_INTERVAL_MS * US_PER_MS * SILENT_INTERVALS)
"""The shortest silence after which qnetd drops this client."""
KEPT_CONNECTION_SILENCE_US_MAX = 6_500 * US_PER_MS
"""The longest silence that a connection is kept for. After that, TCP resends so rarely that a new connection is faster."""
HANDSHAKE_TIMEOUT_US = 3 * US_PER_S
"""Timeout for a reply during the handshake, which lasts until INIT_REPLY and includes TLS."""
ECHO_INTERVAL_WHILE_AWAITING_VOTE_US = 150 * US_PER_MS
"""The interval between echo requests (heartbeats) while this node waits for corosync-qnetd to decide who gets the vote.

During that wait, each reply lets the node keep its resources only a little longer, so replies must be frequent.
"""
UNPROVEN_ECHO_DELAY_US = 1_200 * US_PER_MS
"""How long after `Session.on_network_proven` an echo request is sent although the network may be down.

TCP resends a lost request for the last useful time after 4.6 s (runtime/engine/qnetd_connection.py). Proofs are at most 0.625 s
apart, so that is more than 5 s into a blip. It is also 5.8 s after the previous request, before the server drops this client.
"""
SERVER_SILENCE_TIMEOUT_US = 4 * US_PER_S
"""Reconnect if the server has not answered for this long. `Session.ride_out` can lengthen the wait."""
PENDING_REQUESTS_MAX = 32

TlsMode = Literal["on", "off", "required"]

SERVER_ERROR_REMEDIES = {
    ServerError.TLS_REQUIRED: "set quorum.device.net.tls: on, and run corosync-qdevice-net-certutil",
    ServerError.HEARTBEAT: f"start corosync-qnetd with -S heartbeat_interval_min={HEARTBEAT_INTERVAL_MS}",
    ServerError.OTHER_TIE_BREAKER: "give all nodes the same quorum.device.net.tie_breaker",
    ServerError.OTHER_ALGORITHM: "stop corosync-qdevice on the other node: it asks for another algorithm",
    ServerError.DUPLICATE_NODE: "look for another cluster with this cluster_name: corosync-qnetd-tool -l",
}


class SessionFailed(Exception):
    """The connection has become unusable. Carries the reason and a remedy for the operator."""

    def __init__(self, reason: str, remedy: str = "") -> None:
        super().__init__(reason)
        self.reason, self.remedy = reason, remedy


class HandshakeStage(Enum):
    """The progress of the handshake."""

    GREETED = auto()
    ENCRYPTING = auto()
    INTRODUCED = auto()
    UP = auto()


@dataclass(frozen=True, slots=True)
class ClientIdentity:
    """The settings that this node sends to the server."""

    cluster_name: str
    node: NodeId
    tls: TlsMode = "on"
    tie_breaker: TieBreaker = messages.LOWEST_NODE_TIE_BREAKER
    keeps_active: bool = True
    config_version: int = 0


@dataclass(frozen=True, slots=True)
class Membership:
    """A cluster membership as it is sent to corosync-qnetd.

    `nodes` are the current members, and `configured` are all nodes in the nodelist of corosync.conf.
    """

    ring: QnetdRingId
    nodes: tuple[NodeId, ...]
    configured: tuple[NodeId, ...]


class Session:
    """The protocol state of one connection to the corosync-qnetd server.

    At most PENDING_REQUESTS_MAX requests are unanswered at a time. `answered_us` is when the newest answered request was sent,
    so the server was reachable at that time or later.
    """

    def __init__(self, now_us: int, identity: ClientIdentity) -> None:
        self._identity = identity
        self._stream = messages.MessageStreamParser()
        self._pending_requests: dict[int, int] = {}  # request number -> send time
        self._number = 0
        self._configured: tuple[NodeId, ...] = ()
        self._out: list[bytes] = []
        self._heard_us = now_us
        self._echo_us = now_us
        self._announced_interval_ms = HEARTBEAT_INTERVAL_MS
        self.answered_us: int | None = None
        self.is_encrypted = False
        self.is_old = False
        """True if corosync-qnetd is older than 3.0.1.

        Such a server lacks keep_active_partition_tie_breaker, and is slow to notice dead nodes.
        """
        self.stage = HandshakeStage.GREETED
        self._send(now_us, messages.encode_preinit(self._next_sequence_number(), identity.cluster_name))

    # ---- output ------------------------------------------------------------------------------------------------------

    def take_bytes_to_send(self) -> bytes:
        data = b"".join(self._out)
        self._out.clear()
        return data

    def _next_sequence_number(self) -> int:
        self._number += 1
        return self._number

    def _send(self, now_us: int, message: bytes) -> None:
        """Queue a request for sending to qnetd, and record its send time until the reply arrives.

        `message` must carry the number that `_next_sequence_number` last returned.
        """
        self._pending_requests[self._number] = now_us
        if len(self._pending_requests) > PENDING_REQUESTS_MAX:
            raise SessionFailed("it answers too slowly")
        self._out.append(message)

    def send_view(self, now_us: int, view: Membership, heuristics: HeuristicsResult) -> None:
        """Send the current membership to qnetd. If the configured nodelist has changed, send that first."""
        if self.stage is not HandshakeStage.UP:
            return
        if view.configured != self._configured:
            self._configured, is_first = view.configured, not self._configured
            version = self._identity.config_version
            self._send(
                now_us,
                messages.encode_configured_nodes(self._next_sequence_number(), view.configured, version, is_first=is_first),
            )
        self._send(now_us, messages.encode_membership(self._next_sequence_number(), view.ring, view.nodes, heuristics))

    def ride_out(self, now_us: int, silence_us: int) -> None:
        """Make both ends keep the connection during a silence of this length, up to KEPT_CONNECTION_SILENCE_US_MAX."""
        interval_ms = max(
            HEARTBEAT_INTERVAL_MS, int(min(silence_us, KEPT_CONNECTION_SILENCE_US_MAX) / SILENT_INTERVALS / US_PER_MS)
        )
        if self.stage is HandshakeStage.UP and interval_ms != self._announced_interval_ms:
            self._announced_interval_ms = interval_ms
            self._send(now_us, messages.encode_heartbeat_interval(self._next_sequence_number(), interval_ms))

    # ---- input -------------------------------------------------------------------------------------------------------

    def on_tls_established(self, now_us: int, view: Membership) -> None:
        """Continue the qnetd handshake by sending the INIT message, now that TLS is established."""
        assert self.stage is HandshakeStage.ENCRYPTING
        self.is_encrypted = True
        self._send_init(now_us, view)

    def on_data(self, now_us: int, data: bytes, view: Membership, heuristics: HeuristicsResult) -> list[ServerMessage]:
        """Process bytes from the server, and return the messages that carry a vote."""
        try:
            answers = self._stream.feed(data)
        except Malformed as bad:
            raise SessionFailed(f"it violates the corosync-qnetd protocol: {bad}") from None
        self._heard_us = now_us
        return [answer for answer in answers if self._on_message(now_us, answer, view, heuristics)]

    def _on_message(self, now_us: int, answer: ServerMessage, view: Membership, heuristics: HeuristicsResult) -> bool:
        if answer.error:
            remedy = SERVER_ERROR_REMEDIES.get(answer.error, "read why in the log of corosync-qnetd, and correct that setting")
            raise SessionFailed(f"it refuses: {answer.error.name.lower().replace('_', ' ')}", remedy)
        if answer.kind is MessageKind.VOTE_INFO:
            if answer.number is not None:
                self._out.append(messages.encode_vote_info_reply(answer.number))
        elif answer.number in self._pending_requests:
            sent_us = self._pending_requests.pop(answer.number)
            self.answered_us = max(sent_us, self.answered_us or sent_us)

        match self.stage, answer.kind:
            case HandshakeStage.GREETED, MessageKind.PREINIT_REPLY:
                self._on_preinit_reply(now_us, answer.tls or TlsSupport.UNSUPPORTED, view)
            case HandshakeStage.INTRODUCED, MessageKind.INIT_REPLY:
                self.stage = HandshakeStage.UP
                self.is_old = messages.OptionType.KEEP_ACTIVE not in answer.options
                if not self.is_old:
                    self._send(
                        now_us,
                        messages.encode_keep_active_partition(self._next_sequence_number(), is_on=self._identity.keeps_active),
                    )
                self.send_view(now_us, view, heuristics)
            case HandshakeStage.UP, _:
                return answer.vote is not None
            case _:
                raise SessionFailed(f"it sent an unsolicited {answer.kind.name.lower()}")

        return False

    def _on_preinit_reply(self, now_us: int, server_tls: TlsSupport, view: Membership) -> None:
        wanted = self._identity.tls
        if server_tls is TlsSupport.UNSUPPORTED and wanted == "required":
            raise SessionFailed(
                "it does not encrypt, and TLS is required or this node has a certificate",
                "start corosync-qnetd with -s on, or set quorum.device.net.tls: off",
            )
        if server_tls is TlsSupport.REQUIRED and wanted == "off":
            raise SessionFailed(
                "it demands TLS, and quorum.device.net.tls is off", SERVER_ERROR_REMEDIES[ServerError.TLS_REQUIRED]
            )
        if server_tls is TlsSupport.UNSUPPORTED or wanted == "off":
            self._send_init(now_us, view)
            return
        self._send(now_us, messages.encode_starttls(self._next_sequence_number()))
        del self._pending_requests[self._number]  # STARTTLS gets no reply: the TLS handshake follows.
        self.stage = HandshakeStage.ENCRYPTING

    def _send_init(self, now_us: int, view: Membership) -> None:
        who = self._identity
        # Always ask for ffsplit, because qnetd then gives the winner the vote only after the loser has acknowledged losing.
        # With two nodes, the lms algorithm would pick the same winner.
        algorithm = messages.Algorithm.FFSPLIT
        self._send(
            now_us,
            messages.encode_init(
                self._next_sequence_number(), who.node, algorithm, HEARTBEAT_INTERVAL_MS, who.tie_breaker, view.ring
            ),
        )
        self.stage = HandshakeStage.INTRODUCED

    # ---- time --------------------------------------------------------------------------------------------------------

    def schedule_echo_at(self, at_us: int) -> None:
        """Schedule an echo request (the heartbeat to qnetd) for no later than `at_us`.

        Do nothing if any request has already been sent at or after `at_us`.
        """
        sent_us = max((self.answered_us or 0, *self._pending_requests.values()))
        if sent_us < at_us:
            self._echo_us = min(self._echo_us, at_us)

    def on_network_proven(self, now_us: int) -> None:
        """Send an echo request now, because a packet of the peer has just arrived, and put the next one off.

        A request that is sent in the first moments of a long blip would use up TCP's resends before the blip has ended.
        """
        if self.stage is HandshakeStage.UP and len(self._pending_requests) < PENDING_REQUESTS_MAX // 4:
            self._echo_us = now_us + UNPROVEN_ECHO_DELAY_US
            self._send(now_us, messages.encode_echo_request(self._next_sequence_number()))

    def on_timer(self, now_us: int, *, is_urgent: bool) -> None:
        """Send an echo request to qnetd if one is due, and raise `SessionFailed` if the server has not answered in time.

        `is_urgent` is True while this node waits for the server to decide who gets the vote. Echo requests
        are then more frequent.
        """
        if is_urgent:
            self._echo_us = min(self._echo_us, now_us + ECHO_INTERVAL_WHILE_AWAITING_VOTE_US)
        if now_us >= self._timeout_at_us:
            raise SessionFailed("it does not answer" if self.stage is HandshakeStage.UP else "its handshake timed out")
        if self.stage is HandshakeStage.UP and now_us >= self._echo_us:
            self._echo_us = now_us + (ECHO_INTERVAL_WHILE_AWAITING_VOTE_US if is_urgent else HEARTBEAT_INTERVAL_MS * US_PER_MS)
            self._send(now_us, messages.encode_echo_request(self._next_sequence_number()))

    @property
    def _timeout_at_us(self) -> int:
        if self.stage is not HandshakeStage.UP:
            return self._heard_us + HANDSHAKE_TIMEOUT_US
        return self._heard_us + max(SERVER_SILENCE_TIMEOUT_US, int(self._announced_interval_ms * US_PER_MS * SILENT_INTERVALS))

    @property
    def next_deadline_us(self) -> int:
        return min(self._timeout_at_us, self._echo_us) if self.stage is HandshakeStage.UP else self._timeout_at_us

    def check(self) -> None:
        assert len(self._pending_requests) <= PENDING_REQUESTS_MAX
        assert self.stage is HandshakeStage.UP or self._number <= 3


def is_ack_of_multi_node_membership(answer: ServerMessage, view: Membership) -> bool:
    """Return True if `answer` is qnetd's reply to the membership `view`, and that membership has more than one node."""
    return answer.list_kind is NodeListKind.MEMBERSHIP and answer.ring == view.ring and len(view.nodes) > 1


def vote_for_view(answer: ServerMessage, view: Membership) -> Vote:
    """Return the vote in `answer` if it applies to `view`, otherwise NO_CHANGE."""
    return answer.vote if answer.vote is not None and answer.ring == view.ring else Vote.NO_CHANGE
