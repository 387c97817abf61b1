"""Client of corosync-qnetd (model: net of corosync-qdevice(8)): decides when a node of a pair has the third vote. No I/O.

The server gives the vote to one of two partitioned nodes, and informs the winner only after the loser has acknowledged. But
the server drops a silent node without that node's knowledge. So each node limits its own vote: the vote expires `hold` after
the node *sent* the last request that the server answered.

The winner may take over only when both of these have expired:

 * the peer's membership lease in the shared view, which expires at `free_us` (supplied by the engine);
 * a vote that the peer had earlier, which expires `hold` after a request answered before the server voted for this node.

The peer cannot have had an earlier vote if the server learned of the shared view on the same connection on which it sends its
first decision: while the server saw this node in that view, it could not count the peer as alone. In that case (`is_first`)
only the membership lease matters, and this node's resources run without a gap. In all other cases the winner waits for both.

The winner also waits for both if it connected in the middle of the shared view, and the peer has acknowledged no heartbeat
since. A node that was frozen still believes in that view when it resumes and reconnects, while the peer has been alone and
held the vote. A lost connection may thus cost a restart, so the server is asked to keep it for almost as long as the shared
view's lease lasts. The winner has to wait that long anyway.

A peer whose vote is still valid extends it if the server votes for it again. So a winner that waits for both must keep
the server's vote for the whole wait. Its vote counts only once the server has answered, on the same connection, a request that
was sent after the wait. If the connection is lost before that, the wait starts again.

Until the server decides, an `is_first` node keeps its resources for UNDECIDED_VOTE_GRACE_US after each answer has arrived. So
the winner waits at least that long after it is informed. The server informs it only after the loser has acknowledged or closed
its connection, and the loser reads no answer after either. Or the server has dropped the loser for its silence, which takes at
least CLIENT_SILENCE_US_MIN after the answered request was sent. The grace therefore never lasts beyond that time.

Not covered: two servers that do not know of each other, and clock rates that differ by more than 1 %. If a firewall resets
the server's end of a connection during the decision, the loser may keep its addresses too long by the delay of one answer.
"""

from __future__ import annotations

from dataclasses import replace

from standfast.base.assumptions import with_drift_margin_us
from standfast.base.dataclass import dataclass
from standfast.base.effects import QuorumDeviceAnswer, SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.report import LogReport, notice, warning
from standfast.engine.engine_contract import QuorumDeviceStatus
from standfast.engine.quorum.qnetd_messages import LOWEST_NODE_TIE_BREAKER, HeuristicsResult, ServerMessage, Vote
from standfast.engine.quorum.qnetd_session import (
    CLIENT_SILENCE_US_MIN,
    ClientIdentity,
    HandshakeStage,
    Membership,
    Session,
    SessionFailed,
    is_ack_of_multi_node_membership,
    vote_for_view,
)

UNDECIDED_VOTE_GRACE_US = 500 * US_PER_MS
PEER_LOSS_DETECTION_US_MIN = 150 * US_PER_MS
"""The shortest time that the other node needs to notice that it has lost contact with this node."""
RECONNECT_DELAY_US_MIN = 100 * US_PER_MS
RECONNECT_DELAY_US_MAX = 2 * US_PER_S
VOTE_VALIDITY_MS_MIN = 2_000
LOGGED_FAILURE_REASONS_MAX = 8
"""Log at most this many different failure reasons during one outage of the server."""


# ---- events ----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class PeerPresent:
    """Event: both nodes of the two-node cluster are members of a view, which is new or has a new `lease_us`.

    The client connects to corosync-qnetd only after the first event that reports a view.
    """

    view: Membership
    lease_us: int = 0


@dataclass(frozen=True, slots=True)
class PeerHeard:
    """Event: a heartbeat of the other node has just arrived, so the network works."""


@dataclass(frozen=True, slots=True)
class PeerLost:
    """Event: the other node of the pair has dropped out of the membership.

    `free_us` is the time until which the peer may still hold resources, or None if the previous view did not include the peer.
    `is_serving` is True if this node holds a failover IP, and so should be preferred.
    `has_dark_link` is True if it does not reach the clients of a failover IP, so that the other node should be preferred.
    `peer_acked_us` is when this node sent the latest heartbeat that the peer acknowledged in a shared view, or 0.
    `held_until_us` is until when a vote is still valid that this node had before its engine crashed, or 0.
    """

    view: Membership
    free_us: int | None
    is_serving: bool = False
    peer_acked_us: int = 0
    has_dark_link: bool = False
    held_until_us: int = 0


@dataclass(frozen=True, slots=True)
class Connected:
    """Event: the connection requested by `Connect` is open. `has_certificate` is True if this node is set up for TLS."""

    has_certificate: bool = False


@dataclass(frozen=True, slots=True)
class TlsEstablished:
    """Event: the TLS handshake requested by `StartTls` has succeeded."""


@dataclass(frozen=True, slots=True)
class BytesReceived:
    """Event: bytes arrived from the server."""

    data: bytes


@dataclass(frozen=True, slots=True)
class ConnectionLost:
    """Event: the connection was lost or could not be opened. `remedy` is set if the cause has one known fix."""

    reason: str
    remedy: str = ""


ClientInput = PeerPresent | PeerHeard | PeerLost | Connected | TlsEstablished | BytesReceived | ConnectionLost | TimerFired

# ---- effects ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Connect:
    """Effect: open a connection to the server. The caller must answer with `Connected` or `ConnectionLost`."""


@dataclass(frozen=True, slots=True)
class StartTls:
    """Effect: start TLS after the bytes already sent. The caller must answer with `TlsEstablished` or `ConnectionLost`."""


@dataclass(frozen=True, slots=True)
class SendToQnetd:
    """Effect: send bytes to the server."""

    data: bytes


@dataclass(frozen=True, slots=True)
class Disconnect:
    """Effect: close the connection. No event follows."""


ClientEffect = Connect | StartTls | SendToQnetd | Disconnect | SetTimer | LogReport | QuorumDeviceAnswer


class QnetdClient:
    """The state machine that connects to corosync-qnetd and tracks whether this node has that server's vote.

    The vote decides which node of a two-node cluster keeps running when the two lose contact.

    Invariants:

    - A vote expires at most `hold_ms` after this node sent a request that the server answered.
    - This node holds no vote while both nodes are members, because together they have quorum without it.
    - After the first view, the client is connected, is connecting, or has scheduled a retry.
    """

    def __init__(self, identity: ClientIdentity, server: str, hold_ms: int) -> None:
        """Create the client. `server` is the name of the qnetd server to use in log messages.

        `hold_ms` is how long a node that has lost its peer keeps the qnetd vote after the server has stopped answering.
        """
        self._identity = identity
        self._server = server
        self._hold_us = max(VOTE_VALIDITY_MS_MIN, hold_ms) * US_PER_MS

        self._now_us = 0
        self._view: Membership | None = None
        self._is_alone = False
        self._lease_us = 0
        """How long the membership lease lasts. It is 0 once this node is alone and the server has voted for or against it."""

        self._free_us: int | None = None
        self._serves_until_us = 0
        self._dark_result: HeuristicsResult | None = None
        """What this node reports until it has won the vote, if it had a dark link when it lost its peer."""

        self._session: Session | None = None
        self._is_opening = False
        self._retry_at_us = 0
        self._retry_delay_us = RECONNECT_DELAY_US_MIN

        self._shared_view_since_us = 0
        """The time at which both nodes last became members of one view."""
        self._view_acked_us: int | None = None
        """When the server acknowledged, on the current connection, that both nodes are in one view. None if it has not."""
        self._was_connected = False
        """True if the current connection to the server was already open when both nodes last became members of one view."""
        self._is_first = False

        self._last_vote = Vote.UNDEFINED
        self._until_us = 0
        self._from_us = 0
        self._is_vote_provisional = False
        """True while the qnetd server votes for this node, but the other node may still be using a vote that it got earlier.

        This node must not use its vote until the server answers a request that was sent after that earlier vote has expired.
        """

        self._logged_outcome = ""
        self._fault = ""
        self._remedy = ""
        self._is_old_version_logged = False
        self._faults: list[str] = []
        """The failure reasons already logged during the current outage of the server."""

        self._out: list[ClientEffect] = []

    def step(self, now_us: int, event: ClientInput) -> tuple[ClientEffect, ...]:
        self._now_us = now_us
        self._expire_vote()  # Expire the vote first, so that a late event cannot extend it.
        try:
            self._dispatch(event)
            if self._session is not None:
                if self._is_vote_provisional:
                    self._session.schedule_echo_at(self._from_us)
                # Even a distant server's decision must arrive before the lease ends.
                self._session.ride_out(now_us, self._lease_us - UNDECIDED_VOTE_GRACE_US)
                self._session.on_timer(now_us, is_urgent=self._is_vote_undecided)
                if data := self._session.take_bytes_to_send():
                    self._out.append(SendToQnetd(data))
                    if self._session.stage is HandshakeStage.ENCRYPTING:
                        self._out.append(StartTls())
        except SessionFailed as over:
            self._out.append(Disconnect())
            self._on_disconnect(over.reason, over.remedy)
        self._reconnect_and_set_timer()
        out = tuple(self._out)
        self._out = []
        return out

    def _dispatch(self, event: ClientInput) -> None:
        match event:
            case PeerPresent(view, lease_us):
                self._lease_us = lease_us
                self._on_peer_present(view)
            case PeerHeard() if self._session is not None:
                self._session.on_network_proven(self._now_us)
            case PeerLost():
                self._on_peer_lost(event)
            case Connected(has_certificate):
                self._is_opening = False
                if has_certificate and self._identity.tls == "on":
                    # Otherwise, whoever can answer at the server's address could offer no TLS, and vote.
                    self._identity = replace(self._identity, tls="required")
                self._session = Session(self._now_us, self._identity)
            case TlsEstablished():
                assert self._session is not None
                assert self._view is not None
                self._session.on_tls_established(self._now_us, self._view)
            case BytesReceived(data):
                self._on_data(data)
            case ConnectionLost(reason, remedy):
                self._on_disconnect(reason, remedy)

    def check(self) -> None:
        assert self._until_us <= self._now_us + self._hold_us
        assert self._is_alone or not self._until_us
        assert not self._is_vote_provisional or (self._until_us and self._session is not None)
        assert self._view is None or self._is_opening or self._session is not None or self._retry_at_us >= self._now_us
        if self._session is not None:
            self._session.check()

    # ---- views -------------------------------------------------------------------------------------------------------

    def _on_peer_present(self, view: Membership) -> None:
        if self._view is None or self._is_alone:
            self._shared_view_since_us = self._now_us
            self._view_acked_us = None
            self._was_connected = self._session is not None and self._session.stage is HandshakeStage.UP
        self._view = view
        self._is_alone = False
        self._free_us = None
        self._until_us = 0
        self._from_us = 0
        self._is_vote_provisional = False
        self._serves_until_us = 0
        self._dark_result = None
        self._is_first = False
        self._logged_outcome = ""
        self._last_vote = Vote.UNDEFINED
        if self._session is not None:
            self._session.send_view(self._now_us, view, HeuristicsResult.UNDEFINED)

    def _on_peer_lost(self, event: PeerLost) -> None:
        if self._is_alone:
            return  # The other node was already lost, so the state of the qnetd vote and its timers stay as they are.
        self._view = event.view
        self._is_alone = True
        self._free_us = event.free_us
        # A node that holds a failover IP should win the qnetd vote, unless the operator has chosen another tie-breaker.
        is_serving = event.is_serving and self._identity.tie_breaker == LOWEST_NODE_TIE_BREAKER
        self._serves_until_us = (event.free_us or 0) if is_serving else 0
        self._dark_result = self._result_with_dark_link(event.view, is_serving=is_serving) if event.has_dark_link else None
        self._is_first = self._peer_never_had_vote(event)
        self._view_acked_us = None
        self._last_vote = Vote.UNDEFINED
        self._retry_delay_us = RECONNECT_DELAY_US_MIN
        self._retry_at_us = min(self._retry_at_us, self._now_us)
        if event.held_until_us > self._now_us:
            self._from_us, self._until_us = self._now_us, min(event.held_until_us, self._now_us + self._hold_us)
        if self._session is not None:
            self._session.send_view(self._now_us, event.view, self._heuristics_result)
        elif not self._until_us:
            self._out.append(QuorumDeviceAnswer(0, 0, f"{self._server} does not answer: {self._fault or 'no connection yet'}"))

    def _result_with_dark_link(self, view: Membership, *, is_serving: bool) -> HeuristicsResult:
        """Return a result that loses to a peer with working links. If both nodes are dark, the holder wins.

        The server knows only three results, and gives a tie to the lowest node id. A holder with the higher id therefore
        reports nothing: it loses the tie with a healthy standby, and beats a dark one.
        """
        if is_serving and self._identity.node != min(view.configured):
            return HeuristicsResult.UNDEFINED
        return HeuristicsResult.FAILED

    def _peer_never_had_vote(self, loss: PeerLost) -> bool:
        """Return True if the lost peer cannot have had the qnetd vote since both nodes last formed a view.

        The server does not vote for the peer alone once it knows that both nodes are in one view. The risk is that the peer
        had already left that view when the server learned of it. That is ruled out in each of these cases:

        - This node was already connected to the server when the view formed.
        - The server acknowledged the view within PEER_LOSS_DETECTION_US_MIN of its formation.
        - The peer was still in the view when it acknowledged a heartbeat that was sent after the server's acknowledgement.
        """
        if self._view_acked_us is None or loss.free_us is None:
            return False
        if self._was_connected or loss.peer_acked_us > self._view_acked_us:
            return True
        return self._view_acked_us - self._shared_view_since_us <= PEER_LOSS_DETECTION_US_MIN

    @property
    def _heuristics_result(self) -> HeuristicsResult:
        """Return the heuristics result to send to corosync-qnetd. A node that holds a failover IP reports a pass, so that it
        wins a tie against a peer that reports nothing.
        """
        if self._dark_result is not None and self._now_us >= self._until_us:
            return self._dark_result
        serves = self._is_alone and self._now_us < max(self._until_us, self._serves_until_us)
        if serves:
            return HeuristicsResult.PASSED
        return HeuristicsResult.UNDEFINED

    @property
    def _is_vote_undecided(self) -> bool:
        return self._is_alone and self._last_vote not in (Vote.ACK, Vote.NACK)

    # ---- the vote ----------------------------------------------------------------------------------------------------

    def _on_data(self, data: bytes) -> None:
        if self._session is None or self._view is None:
            return  # The data was in flight when the connection was closed.
        was_up = self._session.stage is HandshakeStage.UP
        for answer in self._session.on_data(self._now_us, data, self._view, self._heuristics_result):
            self._on_vote(answer, self._view)
        if self._session.stage is HandshakeStage.UP and not was_up:
            self._retry_delay_us = RECONNECT_DELAY_US_MIN
            self._fault = ""
            if self._faults:
                self._faults.clear()
                self._out.append(LogReport(notice("quorum.device-back", f"{self._server} answers")))
            if self._session.is_old and not self._is_old_version_logged:
                self._is_old_version_logged = True
                slow = "it needs 10 to 20 s to detect a dead node, which delays failover"
                what = f"{self._server} is older than 3.0.1: {slow}"
                remedy = "install corosync-qnetd 3.0.1 or newer there"
                self._out.append(LogReport(warning("quorum.device-old", what, "", remedy)))
        self._renew_vote()

    def _on_vote(self, answer: ServerMessage, view: Membership) -> None:
        if self._view_acked_us is None and is_ack_of_multi_node_membership(answer, view):
            self._view_acked_us = self._now_us
        vote = vote_for_view(answer, view)
        if vote in (Vote.ACK, Vote.NACK):
            self._last_vote = vote
            if self._is_alone:
                self._lease_us = 0
        if vote is Vote.NACK and self._is_alone:
            self._lose_vote("its vote is for the peer")

    def _acquire_vote(self) -> None:
        if self._is_first and self._free_us is not None:
            self._from_us = max(self._free_us, self._now_us + with_drift_margin_us(UNDECIDED_VOTE_GRACE_US))
        else:
            self._from_us = self._now_us + with_drift_margin_us(self._hold_us)
            self._is_vote_provisional = True
        if self._logged_outcome != "won":
            self._logged_outcome = "won"
            wait_ms = max(0, self._from_us - self._now_us) // US_PER_MS
            why = f"takeover may begin in {wait_ms} ms, when the peer's membership lease has expired"
            self._out.append(LogReport(notice("quorum.device-won", f"the vote of {self._server} is for this node", why)))

    @property
    def _vote_expiry_us(self) -> int:
        """Return when a qnetd vote for this node expires unless it is renewed, or 0 if that time has passed.

        A vote is valid for `hold_ms`, counted from when this node sent the last request that the server has answered.
        """
        answered_us = None if self._session is None else self._session.answered_us
        until_us = 0 if answered_us is None else answered_us + self._hold_us
        if until_us > self._now_us:
            return until_us
        return 0

    def _renew_vote(self) -> None:
        """Acquire or extend this node's qnetd vote after a reply from the server, if the server votes for this node.

        A new vote takes effect only once the other node can no longer be running resources. A vote that is still valid is
        extended without that wait, even after a reconnect, because the other node cannot have taken over meanwhile.
        """
        assert self._session is not None
        if self._is_alone and self._last_vote is Vote.ACK and self._vote_expiry_us:
            if not self._until_us:
                self._acquire_vote()
            self._until_us = max(self._until_us, self._vote_expiry_us)
            if (self._session.answered_us or 0) >= self._from_us:
                self._is_vote_provisional = False
            # While this node must not use its vote yet, report the vote as expiring no later than it takes effect.
            until_us = min(self._until_us, self._from_us) if self._is_vote_provisional else self._until_us
            self._out.append(
                QuorumDeviceAnswer(until_us, self._from_us, f"{self._server} votes for this node", is_first=self._is_first)
            )
        elif self._is_vote_undecided and self._is_first and not self._until_us and self._session.answered_us is not None:
            # Counted from the request, the grace would be over before the answer of a distant server has arrived.
            until_us = min(self._now_us + UNDECIDED_VOTE_GRACE_US, self._session.answered_us + CLIENT_SILENCE_US_MIN)
            self._out.append(QuorumDeviceAnswer(until_us, until_us, f"{self._server} has not decided yet", is_first=True))

    def _lose_vote(self, reason: str) -> None:
        self._until_us = 0
        self._from_us = 0
        self._is_vote_provisional = False
        self._serves_until_us = 0
        self._is_first = False
        self._out.append(QuorumDeviceAnswer(0, 0, f"{self._server}: {reason}", is_lost=True))
        if self._logged_outcome != "lost":
            self._logged_outcome = "lost"
            what = f"{self._server} does not vote for this node"
            self._out.append(
                LogReport(warning("quorum.device-lost", what, reason, "check the network between this node and its peer"))
            )

    def _expire_vote(self) -> None:
        if self._until_us and self._now_us >= self._until_us:
            self._lose_vote(f"no answer for {self._hold_us / US_PER_S:g} s")

    # ---- the connection ----------------------------------------------------------------------------------------------

    def _on_disconnect(self, reason: str, remedy: str = "") -> None:
        """Handle a lost connection to corosync-qnetd, and schedule a reconnect.

        If this node holds the qnetd vote, the vote stays valid until it expires. While this node is disconnected, the server
        may give the vote to the other node. So if this node wins a new vote after reconnecting, it must first wait until the
        other node's vote and membership lease have expired.
        """
        self._session = None
        self._is_opening = False
        self._view_acked_us = None
        self._was_connected = False
        self._last_vote = Vote.UNDEFINED
        if self._is_vote_provisional:
            self._is_vote_provisional = False
            self._until_us = 0
            self._from_us = 0
        if not self._until_us:
            self._is_first = False
        self._retry_at_us = self._now_us + self._retry_delay_us
        self._retry_delay_us = min(self._retry_delay_us * 2, RECONNECT_DELAY_US_MAX)
        self._fault, self._remedy = reason, remedy
        if self._is_alone and not self._until_us:
            self._out.append(QuorumDeviceAnswer(0, 0, f"{self._server} does not answer: {reason}"))
        if reason not in self._faults and len(self._faults) < LOGGED_FAILURE_REASONS_MAX:
            self._faults.append(reason)
            remedy = remedy or "check that corosync-qnetd is running there, and that its port (5403/tcp) is open"
            self._out.append(
                LogReport(warning("quorum.device-unanswered", f"{self._server} cannot be asked for its vote", reason, remedy))
            )

    def _reconnect_and_set_timer(self) -> None:
        if self._view is None:
            return
        if self._session is None and not self._is_opening and self._now_us >= self._retry_at_us:
            self._is_opening = True
            self._out.append(Connect())
        times = [self._until_us] if self._until_us else []
        if self._session is not None:
            times.append(self._session.next_deadline_us)
        elif not self._is_opening:
            times.append(self._retry_at_us)
        if times:
            self._out.append(SetTimer(max(self._now_us, min(times))))

    def status(self, host: str, port: int) -> QuorumDeviceStatus:
        session = self._session
        is_up = session is not None and session.stage is HandshakeStage.UP
        if is_up:
            state = "Connected"
        elif self._fault and session is None:
            state = "Connect failed"
        else:
            state = "Connecting"
        return QuorumDeviceStatus(
            host=host,
            port=port,
            state=state,
            is_encrypted=session is not None and session.is_encrypted,
            vote=self._last_vote.name if is_up else "",
            members=() if self._view is None else tuple(self._view.nodes),
            fault="" if is_up else self._fault,
            remedy="" if is_up else self._remedy,
        )
