"""Replicates the list of each failover IP's open TCP connections from its holder to the other members.

After a crash, the next holder uses the list to end those connections (runtime/tickle/). The holder sends only changes. A member
that has missed a change asks for the whole list.

A connection is a byte string: the client's address, then the port on the failover IP, then the client's port, all in network
byte order. It has 8 bytes for IPv4 and 20 for IPv6.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Set
from dataclasses import field
from itertools import islice

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.side_messages import PiggybackedMessageCodec
from standfast.engine.engine_contract import View

CONNECTIONS_SENT_TO_PEERS_MAX = 20_000
"""The maximum number of TCP connections that a node reports to the others, over all its failover IPs. They take about 2 MiB on
each other member.
"""
STORED_CONNECTIONS_MAX = 3 * CONNECTIONS_SENT_TO_PEERS_MAX
"""The maximum number of client TCP connections that this node stores for the failover IPs of all other nodes together."""
STORED_CONNECTION_LISTS_MAX = 1024
IP_ADDRESS_LENGTH_MAX = 45

LIST_UPDATE_BYTES_MAX = 16_000
"""The most bytes of TCP connection data in one list update.

The limit keeps an update to about a dozen packets, so that sending it cannot delay a heartbeat.
"""
LIST_UPDATE_INTERVAL_US_MIN = 50 * US_PER_MS
"""The minimum time between two updates of this node's list of TCP connections.

Together with LIST_UPDATE_BYTES_MAX, this interval limits the traffic to 320 kB a second.
"""
LIST_UPDATE_DELIVERY_TIMEOUT_US = 15 * US_PER_S
"""How long a node waits to receive its own broadcast of a list update. After that, it assumes a loss and resends its lists."""
RESEND_REQUEST_INTERVAL_US_MIN = 5 * US_PER_S
"""The minimum time between two broadcasts in which this node asks the others for their complete TCP connection lists."""

ENCODED_TCP_PORT_PAIR_BYTES = 4


class ListUpdate(msgspec.Struct, frozen=True, tag="update"):
    """The TCP connections to the failover IP `ip` that were opened and closed since the previous update.

    `serial` numbers the updates, and 0 begins a new list.
    """

    ip: str
    serial: int
    opened: bytes
    closed: bytes


class ListsRequest(msgspec.Struct, frozen=True, tag="request"):
    """Asks every node that holds a failover IP to resend its complete connection lists."""


Message = ListUpdate | ListsRequest
_CODEC: PiggybackedMessageCodec[Message] = PiggybackedMessageCodec("connections", Message)
MESSAGE_PREFIX = _CODEC.prefix
"""Every encoded message of this module starts with these bytes."""
encode = _CODEC.encode


def decode(payload: bytes) -> Message:
    """Decode a payload that starts with MARK. Raise Malformed if it is invalid."""
    message = _CODEC.decode(payload)
    if isinstance(message, ListUpdate):
        size = encoded_connection_size_bytes(message.ip)
        if len(message.opened) % size or len(message.closed) % size:
            raise Malformed("connections", "a connection is incomplete")
        if len(message.opened) + len(message.closed) > LIST_UPDATE_BYTES_MAX or len(message.ip) > IP_ADDRESS_LENGTH_MAX:
            raise Malformed("connections", "the update is too large")
    return message


def encoded_connection_size_bytes(ip: str) -> int:
    """Return how many bytes one encoded connection to the failover IP `ip` takes."""
    return ENCODED_TCP_PORT_PAIR_BYTES + (16 if ":" in ip else 4)


@dataclass(slots=True)
class _LocalConnectionList:
    """The TCP connections to one failover IP that this node holds.

    - `scanned` has the connections that the last scan found.
    - `lasting` has those that both of the last two scans found.
    - `sent` has those that were reported to the other members.
    """

    scanned: Set[bytes] = frozenset()
    lasting: Set[bytes] = frozenset()
    sent: set[bytes] = field(default_factory=set)
    next_serial: int = 0

    def restart(self) -> None:
        self.sent = set()
        self.next_serial = 0


@dataclass(slots=True)
class _ReceivedConnectionList:
    """The TCP connections to one failover IP, as reported by `holder`, the node that holds the IP."""

    holder: NodeId
    next_serial: int = 0
    connections: set[bytes] = field(default_factory=set)


class TcpConnectionListExchange:
    """Tells the other nodes which TCP connections are open to this node's failover IPs, and stores their lists.

    A connection is sent only after two scans in a row have found it, so short requests to a busy web server cause no traffic.

    Invariants (`check`): both the sent and the stored connections are bounded. No list is stored for an address that this node
    holds. At most one of this node's updates is in transit.
    """

    def __init__(self, local: NodeId) -> None:
        self._local = local
        self._view: View | None = None
        self._own: dict[str, _LocalConnectionList] = {}
        self._stored: dict[str, _ReceivedConnectionList] = {}
        """The connection lists that other nodes have sent, by failover IP, with the most recently changed last."""
        self._update_sent_us: int | None = None
        self._next_update_us = 0
        self._must_request = False
        self._next_request_us = 0

    def check(self) -> None:
        assert sum(len(own.lasting) for own in self._own.values()) <= CONNECTIONS_SENT_TO_PEERS_MAX
        assert all(len(own.sent) <= CONNECTIONS_SENT_TO_PEERS_MAX for own in self._own.values())
        assert sum(self.stored_connection_counts().values()) <= STORED_CONNECTIONS_MAX
        assert len(self._stored) <= STORED_CONNECTION_LISTS_MAX
        assert self._own.keys().isdisjoint(self._stored)

    # ---- Queries ----

    @property
    def ips_to_scan(self) -> tuple[str, ...]:
        """Return the failover IPs on this node whose TCP connections must be listed for the other nodes.

        Return none if this node is the only member, or if some member's release is too old for connection lists.
        """
        return tuple(self._own) if self._can_share_lists_with_peers else ()

    def stored_connection_counts(self) -> dict[str, int]:
        """Return, for each failover IP of another node, how many client TCP connections this node has on record.

        After a takeover, this node would end those dead connections.
        """
        return {ip: len(stored.connections) for ip, stored in self._stored.items()}

    @property
    def _can_share_lists_with_peers(self) -> bool:
        return self._view is not None and len(self._view.members) > 1

    # ---- Events on this node ----

    def on_address_up(self, ip: str) -> Set[bytes]:
        """Start sharing the TCP connections to the failover IP `ip`, which this node now holds.

        Return the connections that the IP's previous holder reported, which are now dead.
        """
        self._own.setdefault(ip, _LocalConnectionList())
        stored = self._stored.pop(ip, None)
        return frozenset() if stored is None else stored.connections

    def on_address_down(self, ip: str) -> None:
        """Stop sharing the address's connections. The other members keep their lists for the next holder."""
        self._own.pop(ip, None)

    def on_connections_scanned(self, connections_by_ip: Mapping[str, Set[bytes]]) -> None:
        """Record the connections that are open now, by failover IP."""
        room = CONNECTIONS_SENT_TO_PEERS_MAX
        for ip, own in self._own.items():
            scanned = connections_by_ip.get(ip, frozenset())
            if scanned or own.scanned:  # Skip an address that neither has nor had a connection.
                own.lasting = frozenset(islice(scanned & own.scanned, room))
                own.scanned = scanned
                room -= len(own.lasting)

    # ---- Events from the cluster ----

    def on_view(self, view: View) -> None:
        """Handle a membership change: if a member has joined, resend this node's lists of TCP connections.

        If this node itself has joined, also ask the others for their lists, because a manager that has just started has none.
        """
        if self._local in view.joined:
            self._must_request = len(view.members) > 1
        if view.joined:
            self._schedule_full_resend()
        self._view = view

    def on_message(self, sender: NodeId, message: Message) -> None:
        if sender == self._local:
            if isinstance(message, ListUpdate):
                self._update_sent_us = None
        elif isinstance(message, ListsRequest):
            self._schedule_full_resend()
        elif message.ip not in self._own:
            self._apply_list_update(sender, message)

    def _schedule_full_resend(self) -> None:
        for own in self._own.values():
            own.restart()

    def _apply_list_update(self, sender: NodeId, update: ListUpdate) -> None:
        """Apply another node's update to the stored list of TCP connections.

        If earlier updates were missed, also request the complete lists. The update is applied even then, because an outdated
        connection in a list does no harm.
        """
        stored = self._stored.pop(update.ip, None)
        if stored is None or not update.serial:
            stored = _ReceivedConnectionList(sender)
        if (stored.holder, stored.next_serial) != (sender, update.serial):
            self._must_request = True
        stored.holder, stored.next_serial = sender, update.serial + 1
        size = encoded_connection_size_bytes(update.ip)
        stored.connections.difference_update(_split_connections(update.closed, size))
        stored.connections.update(_split_connections(update.opened, size))
        self._stored[update.ip] = stored
        while (
            len(self._stored) > STORED_CONNECTION_LISTS_MAX
            or sum(self.stored_connection_counts().values()) > STORED_CONNECTIONS_MAX
        ):
            del self._stored[next(iter(self._stored))]

    # ---- Sending ----

    def take_due_message(self, now_us: int) -> Message | None:
        """Return the message to broadcast now, or None if there is none."""
        if not self._can_share_lists_with_peers:
            return None
        if self._must_request and now_us >= self._next_request_us:
            self._must_request = False
            self._next_request_us = now_us + RESEND_REQUEST_INTERVAL_US_MIN
            return ListsRequest()
        if self._update_sent_us is not None and now_us - self._update_sent_us >= LIST_UPDATE_DELIVERY_TIMEOUT_US:
            self._update_sent_us = None
            self._schedule_full_resend()
        if self._update_sent_us is not None or now_us < self._next_update_us:
            return None
        ip = next((ip for ip, own in self._own.items() if own.sent != own.lasting), None)
        if ip is None:
            return None
        self._update_sent_us = now_us
        self._next_update_us = now_us + LIST_UPDATE_INTERVAL_US_MIN
        # Move this address to the end of the queue, so that a busy address does not starve the others.
        self._own[ip] = self._own.pop(ip)
        return _take_next_list_update(ip, self._own[ip])


def _take_next_list_update(ip: str, own: _LocalConnectionList) -> ListUpdate:
    """Return the next update message for the TCP connections of `ip`, and mark its contents as sent in `own`.

    Closed connections are sent before new ones, so that the receivers' lists stay within their size limit.
    """
    room = LIST_UPDATE_BYTES_MAX // encoded_connection_size_bytes(ip)
    closed = list(islice((each for each in own.sent if each not in own.lasting), room))
    opened = list(islice((each for each in own.lasting if each not in own.sent), room - len(closed)))
    own.sent.difference_update(closed)
    own.sent.update(opened)
    own.next_serial += 1
    return ListUpdate(ip, own.next_serial - 1, b"".join(opened), b"".join(closed))


def _split_connections(connections: bytes, connection_bytes: int) -> Iterable[bytes]:
    return (connections[at : at + connection_bytes] for at in range(0, len(connections), connection_bytes))
