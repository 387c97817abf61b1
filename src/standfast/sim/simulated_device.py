"""Simulates a quorum device: each host's production qnetd client, a corosync-qnetd server, and their TCP connections.

A connection delivers data in order, possibly late or never. The server does no I/O, and answers like corosync-qnetd 3.0.3 with
the ffsplit algorithm (qdevices/qnetd-algo-ffsplit.c). tests/unit/engine/test_qnetd_messages.py compares it with real answers.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import field
from functools import partial

from standfast.base.byte_reader import Reader, Writer
from standfast.base.dataclass import dataclass
from standfast.base.effects import QuorumDeviceAnswer, SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport
from standfast.engine.engine_effects import ReleaseThirdVote, RequestThirdVote
from standfast.engine.quorum import qnetd_client as qnetd
from standfast.engine.quorum.qnetd_client import QnetdClient
from standfast.engine.quorum.qnetd_messages import (
    HEADER_BYTES,
    HeuristicsResult,
    MessageKind,
    NodeListKind,
    OptionType,
    QnetdRingId,
    ServerError,
    Vote,
    decode_ring_id,
    encode_message,
    encode_ring_option,
    read_options,
)
from standfast.engine.quorum.qnetd_session import ClientIdentity, Membership
from standfast.sim.simulated_engine import EngineHost, SimulationWorld

VOTE_HOLD_MS = 10_000
TCP_RETRANSMIT_DELAY_US = 200 * US_PER_MS
"""How long the simulated TCP waits before it resends data that a network fault has blocked."""
CLIENT_RETRANSMIT_DELAYS_US = tuple(ms * US_PER_MS for ms in (*[200] * 8, 450, 850, 1_700, 3_400, 6_800, 13_600))
"""The same for each resend of a client's data, as under Linux with thin linear timeouts: the last ones at 2.9, 4.6 and 8 s."""
CONNECT_TIMEOUT_US = 3 * US_PER_S
TIMEOUT_CHECK_INTERVAL_US = 50 * US_PER_MS


@dataclass(slots=True)
class SimulatedConnection:
    """A simulated TCP connection between a client and the server. `None` in a queue marks the end of the stream."""

    number: int
    node: NodeId
    life: int
    up: deque[bytes | None] = field(default_factory=deque)
    down: deque[bytes | None] = field(default_factory=deque)
    is_closed_by_client: bool = False
    resends: int = 0
    """How often the client has resent its oldest data."""
    resend_us: int = 0
    """When the client resends next. Later data waits until then."""


class SimulatedQuorumDevice:
    """Runs the qnetd clients and server in a simulation. A paused client receives its queued events in order when it resumes."""

    def __init__(
        self,
        world: SimulationWorld,
        is_serving: Callable[[NodeId], bool] = lambda _node: False,
        has_dark_link: Callable[[NodeId], bool] = lambda _node: False,
    ) -> None:
        """Start the server. The callbacks say whether a node holds a failover IP, and whether it lacks a link to clients."""
        self._world = world
        self._is_serving = is_serving
        self._has_dark_link = has_dark_link
        self.server: SimulatedQnetd | None = SimulatedQnetd()
        self.delay_us = 300
        self.cuts: dict[NodeId, bool] = {}
        self._clients: dict[NodeId, QnetdClient] = {}
        self._lines: dict[NodeId, SimulatedConnection] = {}
        self._open: dict[int, SimulatedConnection] = {}
        self._inbox: dict[NodeId, deque[qnetd.ClientInput]] = {}
        self._timers: dict[NodeId, int] = {}
        self._number = 0
        self._world.at(TIMEOUT_CHECK_INTERVAL_US, self._close_timed_out_connections)

    # ---- hosts -------------------------------------------------------------------------------------------------------

    def on_engine_started(self, host: EngineHost) -> None:
        """Create the qnetd client for an engine that has just started."""
        self._clients[host.id] = QnetdClient(ClientIdentity("sim", host.id), "qnetd", VOTE_HOLD_MS)
        self._inbox[host.id] = deque()

    def on_engine_ended(self, host: EngineHost) -> None:
        """Remove a host's qnetd client because its engine process has ended.

        The server is told that the connection has closed, unless the host has lost power.
        """
        self._clients.pop(host.id, None)
        self._inbox.pop(host.id, None)
        self._close_connection(host.id, is_powered=host.is_powered)

    def on_vote_request(self, host: EngineHost, effect: RequestThirdVote | ReleaseThirdVote) -> None:
        view = effect.view
        ring = QnetdRingId(view.coordinator, view.seq)
        if isinstance(effect, RequestThirdVote):
            alone = Membership(ring, (host.id,), effect.nodes)
            loss = qnetd.PeerLost(
                alone,
                effect.free_us,
                self._is_serving(host.id),
                effect.peer_acked_us,
                self._has_dark_link(host.id),
                effect.held_until_us,
            )
            self._deliver_to_client(host.id, host.life, loss)
        elif effect.is_keepalive:
            self._deliver_to_client(host.id, host.life, qnetd.PeerHeard())
        else:
            together = Membership(ring, effect.nodes, effect.nodes)
            self._deliver_to_client(host.id, host.life, qnetd.PeerPresent(together, effect.lease_us))

    def _deliver_to_client(self, node: NodeId, incarnation: int, event: qnetd.ClientInput) -> None:
        inbox = self._inbox.get(node)
        if inbox is not None and self._world.hosts[node].life == incarnation:
            inbox.append(event)
            self._world.at(0, lambda: self._process_client_queue(node))

    def _process_client_queue(self, node: NodeId) -> None:
        host, inbox = self._world.hosts[node], self._inbox.get(node)
        if not inbox:
            return
        if host.is_paused:
            self._world.at(10 * US_PER_MS, lambda: self._process_client_queue(node))
            return
        client = self._clients[node]
        effects = client.step(host.to_host_time_us(self._world.now_us), inbox.popleft())
        client.check()
        for effect in effects:
            self._perform_client_effect(host, host.life, effect)

    def _perform_client_effect(self, host: EngineHost, incarnation: int, effect: qnetd.ClientEffect) -> None:
        match effect:
            case QuorumDeviceAnswer():
                self._world.give(host.id, effect)
            case SetTimer(at_us):
                number = self._timers[host.id] = self._timers.get(host.id, 0) + 1
                delay_us = max(0, host.to_simulation_time_us(at_us) - self._world.now_us)
                self._world.at(delay_us, lambda: self._on_timer(host.id, incarnation, number))
            case qnetd.Connect():
                self._connect(host, incarnation)
            case qnetd.SendToQnetd(data):
                line = self._lines.get(host.id)
                # If the connection is gone, drop the data. An event that reports the loss is already on its way to the client.
                if line is not None:
                    self._send_after_network_delay(line.up, data, lambda: self._deliver_next_data_to_server(line))
            case qnetd.Disconnect():
                self._close_connection(host.id)
            case LogReport(report):
                self._world.on_engine_report(host, report)
            case _:
                raise AssertionError(f"{effect}: there is no TLS here")

    def _on_timer(self, node: NodeId, life: int, number: int) -> None:
        if self._timers.get(node) == number:
            self._deliver_to_client(node, life, TimerFired())

    # ---- connections ----

    def _send_after_network_delay(self, queue: deque[bytes | None], data: bytes | None, on_arrival: Callable[[], None]) -> None:
        queue.append(data)
        self._world.at(self.delay_us, on_arrival)

    def _close_connection(self, node: NodeId, *, is_powered: bool = True) -> None:
        line = self._lines.pop(node, None)
        if line is not None:
            line.is_closed_by_client = True
            if is_powered:
                self._send_after_network_delay(line.up, None, lambda: self._deliver_next_data_to_server(line))

    def _connect(self, host: EngineHost, incarnation: int) -> None:
        self._number += 1
        line = self._lines[host.id] = SimulatedConnection(self._number, host.id, incarnation)
        until_us = self._world.now_us + CONNECT_TIMEOUT_US

        def arrive() -> None:
            if line.is_closed_by_client:
                return
            if self.cuts.get(host.id) and self._world.now_us < until_us:
                self._world.at(TCP_RETRANSMIT_DELAY_US, arrive)
            elif self.cuts.get(host.id) or self.server is None:
                self._lines.pop(host.id, None)
                self._deliver_to_client(
                    host.id,
                    incarnation,
                    qnetd.ConnectionLost("it cannot be reached" if self.cuts.get(host.id) else "connection refused"),
                )
            else:
                self._open[line.number] = line
                self.server.on_connection_opened(self._world.now_us, line.number)
                self._deliver_to_client(host.id, incarnation, qnetd.Connected())

        self._world.at(2 * self.delay_us, arrive)

    def _deliver_next_data_to_server(self, connection: SimulatedConnection) -> None:
        now_us = self._world.now_us
        if self.cuts.get(connection.node) and now_us >= connection.resend_us:
            last = len(CLIENT_RETRANSMIT_DELAYS_US) - 1
            connection.resend_us = now_us + CLIENT_RETRANSMIT_DELAYS_US[min(connection.resends, last)]
            connection.resends += 1
        if now_us < connection.resend_us:
            self._world.at(connection.resend_us - now_us, lambda: self._deliver_next_data_to_server(connection))
            return
        connection.resends = 0
        data = connection.up.popleft()
        if self.server is None or connection.number not in self._open:
            return
        if data is None:
            del self._open[connection.number]
            self._send_to_clients(self.server.on_connection_lost(connection.number))
        else:
            self._send_to_clients(self.server.on_data_received(self._world.now_us, connection.number, data))

    def _send_to_clients(self, messages: list[tuple[int, bytes]]) -> None:
        for number, data in messages:
            line = self._open[number]
            self._send_after_network_delay(line.down, data, partial(self._deliver_next_data_to_client, line))

    def _deliver_next_data_to_client(self, connection: SimulatedConnection) -> None:
        if connection.is_closed_by_client:
            return
        if self.cuts.get(connection.node):
            self._world.at(TCP_RETRANSMIT_DELAY_US, lambda: self._deliver_next_data_to_client(connection))
            return
        data = connection.down.popleft()
        if data is None:
            connection.is_closed_by_client = True
            self._lines.pop(connection.node, None)
        self._deliver_to_client(
            connection.node,
            connection.life,
            qnetd.ConnectionLost("it closed the connection") if data is None else qnetd.BytesReceived(data),
        )

    # ---- the server --------------------------------------------------------------------------------------------------

    def _close_timed_out_connections(self) -> None:
        if self.server is not None:
            for number in self.server.timed_out_connections(self._world.now_us):
                line = self._open.pop(number)
                self._send_after_network_delay(line.down, None, partial(self._deliver_next_data_to_client, line))
                self._send_to_clients(self.server.on_connection_lost(number))
        self._world.at(TIMEOUT_CHECK_INTERVAL_US, self._close_timed_out_connections)

    def stop(self) -> None:
        """Stop the server, and close all its connections."""
        self.server = None
        for line in self._open.values():
            self._send_after_network_delay(line.down, None, partial(self._deliver_next_data_to_client, line))
        self._open.clear()

    def start(self, *, is_old: bool = False) -> None:
        """Start a server with no state, unless one is running. `is_old` selects the behaviour of version 3.0.0."""
        if self.server is None:
            self.server = SimulatedQnetd(is_old=is_old)


ENCODED_SUPPORTED_MESSAGES = b"".join(n.to_bytes(2, "big") for n in MessageKind)
ENCODED_SUPPORTED_OPTIONS = b"".join(n.to_bytes(2, "big") for n in OptionType)
ENCODED_SUPPORTED_ALGORITHMS = b"".join(n.to_bytes(2, "big") for n in range(4))
ENCODED_MESSAGE_BYTES_MAX = (1 << 15).to_bytes(4, "big")
LOWEST, HIGHEST = 1, 2
QNETD_3_0_TIMEOUT_CHECK_INTERVAL_US = 10 * US_PER_S


@dataclass(slots=True)
class QnetdClientState:
    """The server's state for one client connection."""

    number: int
    node: int = 0
    ring: QnetdRingId = QnetdRingId(0, 0)
    members: tuple[int, ...] = ()
    configured: tuple[int, ...] = ()
    heuristics: int = HeuristicsResult.UNDEFINED
    tie_breaker: tuple[int, int] = (LOWEST, 0)
    keeps_active: bool = False
    silence_us_max: int = 1 << 62
    heard_us: int = 0
    votes_sent: int = 0
    to_tell: Vote = Vote.UNDEFINED
    held: bytes = field(default=b"", repr=False)

    def set_heartbeat_interval(self, encoded_ms: bytes) -> None:
        self.silence_us_max = int.from_bytes(encoded_ms, "big") * US_PER_MS * 3 // 2


class SimulatedQnetd:
    """A simulated corosync-qnetd for one cluster.

    Invariant: no client gets the vote until all clients in the losing partitions have acknowledged that they do not have it.
    """

    def __init__(self, *, is_old: bool = False) -> None:
        """Create a server. With `is_old`, imitate qnetd 3.0.0, which checks for timeouts only every 10 s.

        That version also lacks the option KEEP_ACTIVE, with which a tie goes to the partition that already has the vote.
        """
        self._is_old, self._looked_us = is_old, 0
        self.clients: dict[int, QnetdClientState] = {}
        self._active: tuple[int, ...] = ()
        self._is_telling_losers = False
        self._out: list[tuple[int, bytes]] = []

    # ---- connections -------------------------------------------------------------------------------------------------

    def on_connection_opened(self, now_us: int, connection_id: int) -> None:
        self.clients[connection_id] = QnetdClientState(connection_id, heard_us=now_us)

    def on_connection_lost(self, connection_id: int) -> list[tuple[int, bytes]]:
        """Handle a closed connection, and return the (connection, bytes) to send to the remaining clients."""
        client = self.clients.pop(connection_id, None)
        if client is not None and client.node:
            self._run_ffsplit()
        return self._drain_output()

    def timed_out_connections(self, now_us: int) -> list[int]:
        """Return the numbers of the connections whose clients have been silent for too long.

        Normally that means for 1.5 heartbeat intervals. qnetd 3.0.0 instead checks periodically, and drops the clients that
        have sent nothing since its previous check.
        """
        if self._is_old:
            if now_us < self._looked_us + QNETD_3_0_TIMEOUT_CHECK_INTERVAL_US:
                return []
            before_us, self._looked_us = self._looked_us, now_us
            return [number for number, client in self.clients.items() if client.node and client.heard_us < before_us]
        return [number for number, client in self.clients.items() if now_us - client.heard_us >= client.silence_us_max]

    def on_data_received(self, now_us: int, connection_id: int, data: bytes) -> list[tuple[int, bytes]]:
        """Handle bytes from a client, and return the (connection, bytes) to send."""
        client = self.clients.get(connection_id)
        if client is None:
            return []
        client.heard_us = now_us
        client.held += data
        while len(client.held) >= HEADER_BYTES:
            header = Reader(client.held[:HEADER_BYTES])
            kind, length = MessageKind(header.u16("type")), header.u32("length")
            if len(client.held) < HEADER_BYTES + length:
                break
            body, client.held = client.held[HEADER_BYTES : HEADER_BYTES + length], client.held[HEADER_BYTES + length :]
            self._on_message(client, kind, body)
        return self._drain_output()

    def _drain_output(self) -> list[tuple[int, bytes]]:
        out, self._out = self._out, []
        return out

    def _send_to_client(self, client: QnetdClientState, data: bytes) -> None:
        self._out.append((client.number, data))

    # ---- messages ----------------------------------------------------------------------------------------------------

    def _on_message(self, client: QnetdClientState, kind: MessageKind, body: bytes) -> None:
        options = read_options(body)
        given = dict(options)
        number = int.from_bytes(given[OptionType.NUMBER], "big")
        match kind:
            case MessageKind.PREINIT:
                tls = (OptionType.TLS, b"\0"), (OptionType.CERTIFICATE_REQUIRED, b"\1")
                self._send_to_client(client, encode_message(MessageKind.PREINIT_REPLY, number, *tls))
            case MessageKind.INIT:
                self._on_init(client, number, given)
            case MessageKind.SET_OPTION if OptionType.HEARTBEAT in given:
                client.set_heartbeat_interval(given[OptionType.HEARTBEAT])
                interval = OptionType.HEARTBEAT, given[OptionType.HEARTBEAT]
                self._send_to_client(client, encode_message(MessageKind.SET_OPTION_REPLY, number, interval))
            case MessageKind.SET_OPTION:
                client.keeps_active = given[OptionType.KEEP_ACTIVE] == b"\1"
                self._send_to_client(
                    client,
                    encode_message(MessageKind.SET_OPTION_REPLY, number, (OptionType.KEEP_ACTIVE, given[OptionType.KEEP_ACTIVE])),
                )
            case MessageKind.ECHO_REQUEST:
                self._send_to_client(client, encode_message(MessageKind.ECHO_REPLY, number))
            case MessageKind.NODE_LIST:
                nodes = tuple(int.from_bytes(value[-4:], "big") for option, value in options if option == OptionType.NODE_INFO)
                self._on_node_list(client, number, given, nodes)
            case MessageKind.VOTE_INFO_REPLY:
                self._on_vote_info_reply(client, number)
            case _:
                raise AssertionError(f"a client of ours does not send {kind.name}")

    def _on_init(self, client: QnetdClientState, message_number: int, options: dict[int, bytes]) -> None:
        node = int.from_bytes(options[OptionType.NODE], "big")
        if any(other.node == node for other in self.clients.values()):
            code = ServerError.DUPLICATE_NODE
        else:
            code, client.node = ServerError.NONE, node
            client.ring = decode_ring_id(options[OptionType.RING])
            client.set_heartbeat_interval(options[OptionType.HEARTBEAT])
            breaker = Reader(options[OptionType.TIE_BREAKER])
            client.tie_breaker = breaker.u8("mode"), breaker.u32("node")
        known = (
            ENCODED_SUPPORTED_OPTIONS.removesuffix(OptionType.KEEP_ACTIVE.to_bytes(2, "big"))
            if self._is_old
            else ENCODED_SUPPORTED_OPTIONS
        )
        answer = (
            Writer().u16(OptionType.ERROR).u16(2).u16(code).u16(OptionType.MESSAGES).u16(len(ENCODED_SUPPORTED_MESSAGES)).raw(ENCODED_SUPPORTED_MESSAGES)
            .u16(OptionType.OPTIONS).u16(len(known)).raw(known).u16(OptionType.NUMBER).u16(4).u32(message_number)
            .u16(OptionType.REQUEST_BYTES_MAX).u16(4).raw(ENCODED_MESSAGE_BYTES_MAX).u16(OptionType.REPLY_BYTES_MAX).u16(4).raw(ENCODED_MESSAGE_BYTES_MAX)
            .u16(OptionType.ALGORITHMS).u16(len(ENCODED_SUPPORTED_ALGORITHMS)).raw(ENCODED_SUPPORTED_ALGORITHMS).done()
        )  # fmt: skip
        self._send_to_client(client, Writer().u16(MessageKind.INIT_REPLY).u32(len(answer)).raw(answer).done())

    def _on_node_list(
        self, client: QnetdClientState, message_number: int, options: dict[int, bytes], nodes: tuple[int, ...]
    ) -> None:
        kind, vote = NodeListKind(options[OptionType.LIST_KIND][0]), Vote.ASK_LATER
        if kind is NodeListKind.MEMBERSHIP:
            client.ring, client.members = decode_ring_id(options[OptionType.RING]), nodes
            client.heuristics = options.get(OptionType.HEURISTICS, b"\0")[0]
            vote = Vote.NO_CHANGE if self._run_ffsplit() else Vote.WAIT
        else:
            client.configured = nodes
        said = (OptionType.LIST_KIND, bytes([kind])), encode_ring_option(client.ring), (OptionType.VOTE, bytes([vote]))
        self._send_to_client(client, encode_message(MessageKind.NODE_LIST_REPLY, message_number, *said))

    # ---- ffsplit -----------------------------------------------------------------------------------------------------

    def _run_ffsplit(self) -> bool:
        """Run qnetd's ffsplit algorithm to choose the partition that gets the vote. The clients that lose the vote are
        notified before those that get it.

        Return False without a decision if the clients' views disagree.
        """
        self._is_telling_losers = False
        clients = [client for client in self.clients.values() if client.node]
        by_node = {client.node: client for client in clients}
        for client in clients:
            if any(set(client.configured) - set(other.configured) for other in clients if other is not client):
                return False
            for node in client.members:
                other = by_node.get(node, client)
                if other.ring != client.ring or set(client.members) - set(other.members):
                    return False

        best: QnetdClientState | None = None
        for client in clients:
            if client.members and client.configured and self._is_better_partition(client, best, by_node):
                best = client

        self._active = best.members if best else ()
        for client in clients:
            client.to_tell = Vote.ACK if client.node in self._active else Vote.NACK
        self._is_telling_losers = True
        if not self._send_vote(Vote.NACK):
            self._grant_vote_to_winners()
        return True

    def _is_better_partition(
        self, candidate: QnetdClientState, best: QnetdClientState | None, by_node: dict[int, QnetdClientState]
    ) -> bool:
        if 2 * len(candidate.members) != len(candidate.configured):
            return 2 * len(candidate.members) > len(candidate.configured)
        if best is None:
            return True

        def score(client: QnetdClientState) -> tuple[int, int]:
            there = [by_node[node] for node in client.members if node in by_node]
            worth = {HeuristicsResult.PASSED: 1, HeuristicsResult.FAILED: -1}
            return len(there) + sum(worth.get(HeuristicsResult(other.heuristics), 0) for other in there), len(there)

        if score(candidate) != score(best):
            return score(candidate) > score(best)
        if all(client.keeps_active for client in by_node.values()):
            was, other_was = candidate.node in self._active, best.node in self._active
            if was != other_was:
                return was
        mode, node = candidate.tie_breaker
        wanted = min(candidate.configured) if mode == LOWEST else max(candidate.configured) if mode == HIGHEST else node
        return wanted in candidate.members

    def _send_vote(self, vote: Vote) -> bool:
        told = [client for client in self.clients.values() if client.node and client.to_tell is vote]
        for client in told:
            client.votes_sent += 1
            self._send_to_client(
                client,
                encode_message(
                    MessageKind.VOTE_INFO, client.votes_sent, (OptionType.VOTE, bytes([vote])), encode_ring_option(client.ring)
                ),
            )
        return bool(told)

    def _grant_vote_to_winners(self) -> None:
        self._is_telling_losers = False
        self._send_vote(Vote.ACK)

    def _on_vote_info_reply(self, client: QnetdClientState, message_number: int) -> None:
        if message_number != client.votes_sent:
            return
        client.to_tell = Vote.UNDEFINED
        if self._is_telling_losers and not any(other.to_tell is Vote.NACK for other in self.clients.values()):
            self._grant_vote_to_winners()
