"""The Links class, which encrypts outgoing messages into datagrams and turns incoming datagrams into authenticated messages.

A datagram is accepted only if it passes these checks, in order: the header parses, the cluster tag matches, the sender is in
the nodelist with this source address on this link, the session or key is known, the counter is fresh, and decryption succeeds.
Before decryption succeeds, nothing is answered and only counters change.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from msgspec import Struct

from standfast.base.byte_reader import Malformed, Reader
from standfast.base.dataclass import dataclass
from standfast.base.ids import NODES_MAX, US_PER_MS, US_PER_S, Entropy, NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL, UNSUPPORTED_RELEASES, way_to_upgrade
from standfast.base.report import Refused, Report, error
from standfast.config.cluster_config import LINKS_MAX
from standfast.engine.embedded.links.encryption import (
    BOOT_ID_BYTES,
    DATA_OVERHEAD_BYTES,
    ClusterKey,
    DatagramHeader,
    KeyRing,
    LinkDatagramKind,
    cluster_name_hash,
    decrypt_datagram,
    encrypt_datagram,
    encrypt_with_packed_header,
    pack_data_header,
    parse_datagram_header,
)
from standfast.engine.embedded.links.fragments import MESSAGE_BYTES_MAX, split_into_fragments
from standfast.engine.embedded.links.path_mtu import GUARANTEED_PAYLOAD_BYTES
from standfast.engine.embedded.links.rejected_datagrams import RejectedDatagramTracker, RejectReason
from standfast.engine.embedded.links.sessions import (
    DATA_DATAGRAMS_PER_S_MAX,
    HANDSHAKES_PER_S_MAX,
    SESSION_SILENCE_TIMEOUT_US,
    HandshakeChallenger,
    HandshakeProof,
    PeerLinks,
    ProtocolLevels,
    Session,
    decode_handshake_proof,
    encode_handshake_proof,
    encode_protocol_levels,
    read_levels,
)
from standfast.engine.engine_effects import Address, SendDatagram

MTU_BYTES_MIN = GUARANTEED_PAYLOAD_BYTES
MTU_BYTES_MAX = 65_507
"""The largest configurable datagram size, which is the largest UDP payload that IPv4 allows."""

HELLO_INTERVAL_US = 100 * US_PER_MS
"""The minimum interval between HELLO datagrams to a peer that has no session."""

STALE_SESSION_GRACE_US = 10 * US_PER_S
"""For this long after a session starts or the authkey changes, datagrams of an unknown session are not logged.

Such datagrams are normal then: old ones may still be in flight, and the peer may not have noticed the change.
"""


_CONTENT_WHOLE_MESSAGE = b"\x00"
_CONTENT_FRAGMENT = b"\x01"
_CONTENT_MTU_PROBE = b"\x02"
_CONTENT_MTU_PROBE_REPLY = b"\x03"
_CONTENT_HEADER_BYTES = 2
_PROBE_SIZE_FIELD_BYTES = 2


@dataclass(frozen=True, slots=True)
class LinksConfig:
    """The settings of the links. The constructor raises Refused if they are unusable.

    `peers` maps each node to its addresses by link number, with None for a missing link. An entry for the local node is
    ignored. `local_addresses` holds this node's addresses. A link is used only if both sides have it. `mtu_bytes` is the
    largest UDP payload, that is, `netmtu` minus 28 for IPv4 or 48 for IPv6. `priorities` holds each link's knet_link_priority,
    and the working link with the highest priority is used. A link counts as down if its last datagram is `link_lag_ms` older
    than the peer's latest one.
    """

    local: NodeId
    cluster_name: str
    peers: Mapping[NodeId, tuple[Address | None, ...]]
    local_addresses: tuple[Address | None, ...]
    keys: KeyRing
    mtu_bytes: int = 1400
    priorities: tuple[int, ...] = ()
    link_lag_ms: int = 500

    def __post_init__(self) -> None:
        if not MTU_BYTES_MIN <= self.mtu_bytes <= MTU_BYTES_MAX:
            raise Refused(
                error("links.mtu", f"mtu {self.mtu_bytes} is not {MTU_BYTES_MIN} .. {MTU_BYTES_MAX}", remedy="set netmtu: 1400")
            )
        if len(self.peers) > NODES_MAX:
            raise Refused(error("links.nodes", f"{len(self.peers)} nodes, {NODES_MAX} is the limit"))
        if max(map(len, (self.local_addresses, *self.peers.values()))) > LINKS_MAX:
            raise Refused(error("links.count", f"more than {LINKS_MAX} links", remedy="remove a ringX_addr"))


class Message(Struct, frozen=True):
    """A complete message from an authenticated peer. `session` changes each time the peer's engine restarts."""

    peer: NodeId
    session: int
    link: int
    data: bytes


class ReceiveOutcome(Struct, frozen=True):
    """The outcome of receiving one datagram: complete messages, datagrams to send in reply, and reports to log.

    `established` holds the sender's node id if the datagram started a new session.
    """

    messages: tuple[Message, ...] = ()
    replies: tuple[SendDatagram, ...] = ()
    reports: tuple[Report, ...] = ()
    established: tuple[NodeId, ...] = ()


@dataclass(frozen=True, slots=True)
class LinkHealth:
    """The health of one link to a peer.

    `last_heard_us` is when the link last delivered a valid datagram in this session, or None. `carries_bytes` is the
    largest datagram known to pass, or 0 without path MTU discovery. `is_unusable` is True if only tiny datagrams pass.
    `is_narrow` is True if the path MTU is below the configured size.
    """

    link: int
    address: Address
    last_heard_us: int | None
    carries_bytes: int = 0
    is_unusable: bool = False
    is_narrow: bool = False


_EMPTY_INBOUND = ReceiveOutcome()


class Links:
    """The encrypted connections from this node to all of its peers. `levels` holds this node's protocol versions.

    Invariants:

    - A session with a peer starts only after the peer has answered a recent challenge that was made for that session.
    - No datagram is delivered twice.
    - No counter is used twice with the same key.
    """

    def __init__(self, config: LinksConfig, entropy: Entropy) -> None:
        """Set up the links in `config`. Raise Refused if two peers have the same address.

        `entropy` supplies the handshake secret and the boot id, a random id that identifies this engine process.
        """
        self._config = config
        self.levels = ProtocolLevels()
        self._boot = entropy(BOOT_ID_BYTES)
        self._challenger = HandshakeChallenger(entropy(32))
        self._cluster = cluster_name_hash(config.cluster_name)
        self._rejections = RejectedDatagramTracker()
        self._lag_us = config.link_lag_ms * US_PER_MS
        self._handshakes_sent = 0
        self._keys: tuple[ClusterKey, ...] = ()
        self._new_fingerprint = b""
        self._handshake_ciphers: dict[bytes, AESGCM] = {}
        self._build_peer_tables()
        self.rotate_keys(config.keys)

    def _build_peer_tables(self) -> None:
        """Build the peer and source address tables from the configuration, using only links that this node also has."""
        self._peers: dict[NodeId, PeerLinks] = {}
        self._sources: dict[tuple[int, Address], NodeId] = {}
        ours = self._config.local_addresses
        for node in sorted(self._config.peers.keys() - {self._config.local}):
            theirs = self._config.peers[node][: len(ours)]
            used = {link: address for link, address in enumerate(theirs) if address and ours[link]}
            for link, address in used.items():
                other = self._sources.setdefault((link, _canonical_address(address)), node)
                if other != node:
                    what = f"nodes {other} and {node} have the same address {address[0]} port {address[1]} on link {link}"
                    raise Refused(error("links.same-address", what, remedy="give each node its own ringX_addr in the nodelist"))
            self._peers[node] = PeerLinks(node, used)

    # ---- queries and configuration --------------------------------------------------------------------------------

    def session(self, peer: NodeId) -> int | None:
        session = self._peers[peer].session
        if session is None:
            return None
        return session.number

    def peer_protocol_level(self, peer: NodeId) -> int:
        """Return the newest protocol level that `peer` supports, or LOWEST_PROTOCOL_LEVEL if there is no session with it."""
        session = self._peers[peer].session
        if session is None:
            return LOWEST_PROTOCOL_LEVEL
        return session.level

    def advertised_protocol_level(self, peer: NodeId) -> int:
        """Return the newest protocol level that `peer` has advertised, even if it was refused, or 0 if it was never heard."""
        return self._peers[peer].advertised_level

    def is_peer_release_too_old(self, peer: NodeId) -> bool:
        """Return True if `peer` was refused because its release does not support the cluster's protocol level."""
        return 0 < self._peers[peer].advertised_level < self.levels.needed

    def has_heard_peer_with_too_old_release(self, now_us: int) -> bool:
        """Return True if this node has recently heard a peer whose software release is too old to communicate with."""
        return any(
            0 < p.advertised_level < LOWEST_PROTOCOL_LEVEL and now_us - p.advertised_us < STALE_SESSION_GRACE_US
            for p in self._peers.values()
        )

    def health(self, peer: NodeId) -> tuple[LinkHealth, ...]:
        p = self._peers[peer]
        found = []
        for link, address in p.addresses.items():
            path = p.paths.get(link)
            sizes = (path.usable, path.is_unusable, path.is_mtu_below_configured_limit) if path else (0, False, False)
            found.append(LinkHealth(link, address, p.heard_us.get(link), *sizes))
        return tuple(found)

    def take_ended_outages(self, peer: NodeId) -> dict[int, int]:
        """Return each link's longest outage that has ended since the last call, in microseconds.

        An outage is a time in which `peer` was heard only on other links.
        """
        p = self._peers[peer]
        ended, p.ended_outage_us = p.ended_outage_us, {}
        return ended

    def has_duplicate_node(self, now_us: int, peer: NodeId) -> bool:
        """Return True if two running engines claim to be `peer`, as happens with a cloned virtual machine."""
        return self._peers[peer].has_duplicate_node(now_us)

    def rejection_reason(self, now_us: int, peer: NodeId) -> Report | None:
        """Return the reason why datagrams from `peer` are rejected, such as a different authkey, or None if they are not."""
        p = self._peers[peer]
        found = (
            self._rejections.recent_misconfiguration(now_us, at[0], p.heard_us.get(link, -1)) for link, at in p.addresses.items()
        )
        return next((report for report in found if report is not None), None)

    def is_stuck_in_handshake(self, now_us: int, peer: NodeId) -> bool:
        """Return True if `peer` has recently sent a HELLO, the first message of a handshake.

        A peer that keeps sending HELLO is not receiving this node's replies.
        """
        return self._peers[peer].is_stuck_in_handshake(now_us)

    @property
    def rejection_counters(self) -> tuple[tuple[str, int], ...]:
        """Return the counts of rejected datagrams by reason, and the count of messages that were never fully reassembled."""
        dropped = sum(p.assembly.dropped for p in self._peers.values())
        return (*((str(k), v) for k, v in self._rejections.counters.items()), ("incomplete", dropped))

    def rotate_keys(self, keys: KeyRing) -> None:
        """Switch to a new key ring. Existing sessions and their counters continue with the new keys."""
        self._keys = tuple(ClusterKey(key, self._config.cluster_name) for key in keys.decryption_keys())
        if keys.is_moving and len(self._keys) == 2:
            self._new_fingerprint = self._keys[1].fingerprint
        else:
            self._new_fingerprint = b""
        self._handshake_ciphers = {key.fingerprint: key.handshake_cipher(self._config.local, self._boot) for key in self._keys}
        for p in self._peers.values():
            p.settled_us = None
            if p.session is not None:
                p.session.derive_traffic_keys(self._keys, self._config.local, self._boot, p.id)

    def set_nodelist(self, now_us: int, config: LinksConfig) -> None:
        """Switch to the nodelist in `config`, and keep the sessions of the peers that are still listed.

        A running peer whose address changes may start to use the new address a moment later. So its old address is still
        accepted, until the next nodelist change.

        If the peer is absent, a new address means that another host replaces it. Its old address is then dropped at once.
        """
        self._config = config
        known = self._peers
        self._build_peer_tables()
        for node, p in known.items():
            if node in self._peers:
                if p.session is not None and not p.is_silent(now_us):
                    for link, address in p.addresses.items():
                        self._sources.setdefault((link, _canonical_address(address)), node)
                if p.paths and p.addresses != self._peers[node].addresses:
                    p.restart_mtu_discovery(now_us, config.mtu_bytes)
                p.addresses = self._peers[node].addresses
                self._peers[node] = p

    # ---- sending --------------------------------------------------------------------------------------------------

    def hello_datagrams(self, now_us: int, peer: NodeId) -> tuple[SendDatagram, ...]:
        """Return a HELLO datagram for each link to `peer`. During a key rotation, add one with the new key for each link."""
        p = self._peers[peer]
        p.greeted_us = now_us
        fingerprints = [self._keys[0].fingerprint]
        if self._new_fingerprint:
            fingerprints.append(self._new_fingerprint)
        content = encode_protocol_levels(self.levels.levels_for_hello_datagram())
        hellos: list[SendDatagram] = []
        for fingerprint in fingerprints:
            hellos.extend(self._handshake_datagram(p, link, LinkDatagramKind.HELLO, fingerprint, content) for link in p.addresses)
        return tuple(hellos)

    def send(self, now_us: int, peer: NodeId, data: bytes, *, all_links: bool = False) -> tuple[SendDatagram, ...]:
        """Encrypt `data` into datagrams for the best link to `peer`, or for every link if `all_links` is True.

        Without a session, `data` is dropped and at most a HELLO is returned. `data` must not exceed MESSAGE_BYTES_MAX. Callers
        should retransmit identical bytes, so that the fragments fill the gaps of the earlier attempt.
        """
        assert len(data) <= MESSAGE_BYTES_MAX, len(data)
        p = self._peers[peer]
        greeting: tuple[SendDatagram, ...] = ()
        if self._should_send_hello(now_us, p):
            greeting = self.hello_datagrams(now_us, peer)
        if p.session is None or not p.addresses:
            return greeting
        heard = p.working_links(self._lag_us)
        links = tuple(p.addresses) if all_links else (p.best_link(heard, self._config.priorities),)
        marked = _link_bitmap(heard)
        out = [*greeting]
        for link in links:
            out += self._datagrams_for_link(now_us, p, p.session, link, marked, data)
        return tuple(out)

    def _datagrams_for_link(
        self, now_us: int, peer_links: PeerLinks, session: Session, link: int, link_bitmap: bytes, data: bytes
    ) -> list[SendDatagram]:
        """Return the datagrams that carry `data` on `link`, fragmented to the link's path MTU, plus a probe if one is due."""
        path = peer_links.paths.get(link)
        mtu_bytes = path.usable if path else self._config.mtu_bytes
        room = mtu_bytes - DATA_OVERHEAD_BYTES - _CONTENT_HEADER_BYTES
        if len(data) <= room:
            out = [self._encrypt(peer_links, session, link, link_bitmap + _CONTENT_WHOLE_MESSAGE + data)]
        else:
            out = [
                self._encrypt(peer_links, session, link, link_bitmap + _CONTENT_FRAGMENT + part)
                for part in split_into_fragments(data, room)
            ]
        if path is not None and (size := path.on_datagram_sent(now_us, len(out[0].data))):
            out.append(self._mtu_probe_datagram(peer_links, session, link, link_bitmap, size))
        return out

    def due_mtu_probes(self, now_us: int, peer: NodeId) -> tuple[SendDatagram, ...]:
        """Return the path MTU probes that are due for `peer`. Call this method each time a heartbeat is sent."""
        p = self._peers[peer]
        if p.session is None or not p.paths:
            return ()
        out = []
        for link, path in p.paths.items():
            if size := path.next_probe_size(now_us, p.heard_us.get(link, -1)):
                out.append(self._mtu_probe_datagram(p, p.session, link, _link_bitmap(p.working_links(self._lag_us)), size))
        p.recheck_whether_all_mtus_are_too_small(self._lag_us)
        return tuple(out)

    def _mtu_probe_datagram(
        self, peer_links: PeerLinks, session: Session, link: int, link_bitmap: bytes, size: int
    ) -> SendDatagram:
        """Return a path MTU probe that is padded to exactly `size` bytes."""
        content = link_bitmap + _CONTENT_MTU_PROBE + bytes(size - DATA_OVERHEAD_BYTES - _CONTENT_HEADER_BYTES)
        return self._encrypt(peer_links, session, link, content, is_probe=True)

    def on_probe_too_large(self, link: int, address: Address, size: int) -> None:
        """Record that the local kernel refused to send a probe of `size` bytes to `address`."""
        for p in self._peers.values():
            if p.addresses.get(link) == address and link in p.paths:
                p.paths[link].on_probe_too_large(size)

    def _should_send_hello(self, now_us: int, peer_links: PeerLinks) -> bool:
        is_asking = self._new_fingerprint != b"" and peer_links.session is not None and not peer_links.session.has_new
        if peer_links.session is not None and not peer_links.is_silent(now_us) and not is_asking:
            return False
        pause_us = HELLO_INTERVAL_US if peer_links.session is None else SESSION_SILENCE_TIMEOUT_US
        return peer_links.greeted_us is None or now_us - peer_links.greeted_us >= pause_us

    @property
    def peers_without_new_key(self) -> tuple[NodeId, ...]:
        """During a key rotation, return the peers that are not yet known to have the new authkey, including absent peers."""
        if not self._new_fingerprint:
            return ()
        return tuple(p.id for p in self._peers.values() if p.session is None or not p.session.has_new)

    def _encrypt(
        self, peer_links: PeerLinks, session: Session, link: int, content: bytes, *, is_probe: bool = False
    ) -> SendDatagram:
        counter = peer_links.counter
        peer_links.counter = counter + 1
        packed = pack_data_header(self._cluster, self._config.local, link, session.seals.tag, counter)
        return SendDatagram(
            link,
            peer_links.addresses[link],
            encrypt_with_packed_header(session.seals.aead, packed, counter, peer_links.id, content),
            is_probe,
        )

    def _handshake_datagram(
        self, peer_links: PeerLinks, link: int, kind: LinkDatagramKind, fingerprint: bytes, content: bytes
    ) -> SendDatagram:
        head = DatagramHeader(kind, self._cluster, self._config.local, link, fingerprint, self._boot, self._handshakes_sent)
        self._handshakes_sent += 1
        return SendDatagram(
            link, peer_links.addresses[link], encrypt_datagram(self._handshake_ciphers[fingerprint], head, peer_links.id, content)
        )

    # ---- receiving ------------------------------------------------------------------------------------------------

    def receive(self, now_us: int, link: int, source: Address, datagram: bytes) -> ReceiveOutcome:
        """Authenticate and process one datagram from the network. Invalid input is rejected and never raises an exception."""
        try:
            head = parse_datagram_header(datagram)
        except Malformed as bad:
            return self._reject_datagram(now_us, RejectReason.MALFORMED, source, str(bad))
        if head.cluster != self._cluster:
            return self._reject_datagram(now_us, RejectReason.FOREIGN_CLUSTER, source, self._config.cluster_name)
        p = self._peers.get(head.sender)
        if p is None or head.link != link or not self._is_senders_address(link, source, head.sender):
            return self._reject_datagram(
                now_us, RejectReason.UNKNOWN_SOURCE, source, self._describe_unknown_source(head, p, link)
            )
        if head.kind is LinkDatagramKind.DATA:
            return self._on_data(now_us, p, head, source, datagram)
        return self._on_handshake(now_us, p, head, source, datagram)

    def _is_senders_address(self, link: int, source: Address, sender: NodeId) -> bool:
        found = self._sources.get((link, source))
        if found is None:
            found = self._sources.get((link, _canonical_address(source)))
        return sender == found

    @staticmethod
    def _describe_unknown_source(header: DatagramHeader, peer_links: PeerLinks | None, link: int) -> str:
        if peer_links is None:
            return f"they claim to be from node {header.sender}, which the nodelist does not have"
        if header.link != link or link not in peer_links.addresses:
            return f"they claim to be from node {header.sender} on link {header.link}, and came on link {link}"
        host, port = peer_links.addresses[link]
        return f"they claim to be from node {header.sender}, whose address on link {link} is {host} port {port}"

    def _reject_datagram(self, now_us: int, kind: RejectReason, source: Address, detail: str = "") -> ReceiveOutcome:
        reports = self._rejections.record(now_us, kind, source[0], detail)
        if reports:
            return ReceiveOutcome(reports=reports)
        return _EMPTY_INBOUND

    def _reject_stale_session_datagram(self, now_us: int, peer_links: PeerLinks, source: Address) -> ReceiveOutcome:
        """Reject a datagram that belongs to an outdated or unknown session.

        Such datagrams are normal shortly after a change of the session or the keys, so they are logged only
        after STALE_SESSION_GRACE_US.
        """
        if peer_links.settled_us is None:
            peer_links.settled_us = now_us
        kind = RejectReason.STALE if now_us - peer_links.settled_us < STALE_SESSION_GRACE_US else RejectReason.OUTLIVED
        return self._reject_datagram(now_us, kind, source)

    def _on_data(
        self, now_us: int, peer_links: PeerLinks, header: DatagramHeader, source: Address, datagram: bytes
    ) -> ReceiveOutcome:
        session = peer_links.session
        traffic = None if session is None else session.opens.get(header.name)
        if session is None or traffic is None:
            return self._reject_stale_session_datagram(now_us, peer_links, source)
        if not session.window.is_fresh(header.counter):
            return self._reject_datagram(now_us, RejectReason.REPLAYED, source)
        content = decrypt_datagram(traffic.aead, header, self._config.local, datagram)
        if content is None:
            return self._reject_datagram(now_us, RejectReason.FORGED, source)
        # The rate limit is checked after authentication, so that forged datagrams cannot use up a peer's allowance.
        if not peer_links.data_rate.try_acquire(now_us):
            return self._reject_datagram(now_us, RejectReason.FLOOD, source, f"{DATA_DATAGRAMS_PER_S_MAX} a second")
        session.window.mark_seen(header.counter)
        peer_links.on_heard(now_us, header.link)
        try:
            return self._on_decrypted_content(now_us, peer_links, session, header.link, content, len(datagram))
        except Malformed as bad:
            return self._reject_datagram(now_us, RejectReason.MALFORMED, source, str(bad))

    def _on_decrypted_content(
        self, now_us: int, peer_links: PeerLinks, session: Session, link: int, content: bytes, size: int
    ) -> ReceiveOutcome:
        """Process the decrypted `content` of a DATA datagram whose total length was `size` bytes."""
        if len(content) < _CONTENT_HEADER_BYTES:
            raise Malformed("content", f"{len(content)} bytes are too short")
        peer_links.hears = content[0]
        kind = content[1:2]
        body = content[2:]
        if kind == _CONTENT_MTU_PROBE:
            answer = (
                _link_bitmap(peer_links.working_links(self._lag_us))
                + _CONTENT_MTU_PROBE_REPLY
                + size.to_bytes(_PROBE_SIZE_FIELD_BYTES, "big")
            )
            return ReceiveOutcome(replies=(self._encrypt(peer_links, session, link, answer, is_probe=True),))
        if kind == _CONTENT_MTU_PROBE_REPLY:
            return self._on_probe_reply(now_us, peer_links, session, link, body)
        if kind == _CONTENT_WHOLE_MESSAGE:
            data: bytes | None = body
        elif kind == _CONTENT_FRAGMENT:
            data = peer_links.assembly.add(now_us, body)
        else:
            raise Malformed("content.kind", f"{kind[0]} is unknown")
        # Drop the message if the peer's links carry only tiny datagrams, because such a peer cannot work as a member.
        if data is None or peer_links.is_cut_off:
            return _EMPTY_INBOUND
        return ReceiveOutcome(messages=(Message(peer_links.id, session.number, link, data),))

    def _on_probe_reply(self, now_us: int, peer_links: PeerLinks, session: Session, link: int, body: bytes) -> ReceiveOutcome:
        if len(body) != _PROBE_SIZE_FIELD_BYTES:
            raise Malformed("probed", f"a size has {_PROBE_SIZE_FIELD_BYTES} bytes, not {len(body)}")
        path = peer_links.paths.get(link)
        if path is None or not path.on_probe_reply(now_us, int.from_bytes(body, "big")):
            return _EMPTY_INBOUND
        size = path.next_probe_size(now_us, now_us)
        return ReceiveOutcome(
            replies=(
                self._mtu_probe_datagram(peer_links, session, link, _link_bitmap(peer_links.working_links(self._lag_us)), size),
            )
        )

    def _on_handshake(
        self, now_us: int, peer_links: PeerLinks, header: DatagramHeader, source: Address, datagram: bytes
    ) -> ReceiveOutcome:
        key = next((key for key in self._keys if key.fingerprint == header.name), None)
        # An unknown key is normal during a key rotation, because the peer may get the new authkey before this node does.
        if key is None:
            is_heard = (
                peer_links.session is not None
                and peer_links.session_for_boot_id(header.boot) is peer_links.session
                and not peer_links.is_silent(now_us)
            )
            if is_heard:
                return self._reject_datagram(now_us, RejectReason.STALE, source)
            return self._reject_datagram(now_us, RejectReason.OTHER_KEY, source)
        # The handshake rate limit is checked before key derivation, which is the most expensive step.
        if not peer_links.handshake_rate.try_acquire(now_us):
            return self._reject_datagram(now_us, RejectReason.FLOOD, source, f"{HANDSHAKES_PER_S_MAX} a second")

        session = peer_links.session_for_boot_id(header.boot)
        if session is not None and not session.greetings.is_fresh(header.counter):
            return self._reject_datagram(now_us, RejectReason.REPLAYED, source)

        content = decrypt_datagram(key.handshake_cipher(peer_links.id, header.boot), header, self._config.local, datagram)
        if content is None:
            return self._reject_datagram(now_us, RejectReason.FORGED, source)

        if session is not None:
            session.greetings.mark_seen(header.counter)
            if header.name == self._new_fingerprint and session is peer_links.session:
                session.switch_to_new_key()

        try:
            if header.kind is LinkDatagramKind.HELLO:
                # Parse the protocol levels only so that a malformed HELLO is rejected. Their values are not needed here.
                read_levels(Reader(content))
                return self._reply_with_challenge(now_us, peer_links, header)
            proof = decode_handshake_proof(content, is_answer=header.kind is LinkDatagramKind.ANSWER)
        except Malformed as bad:
            return self._reject_datagram(now_us, RejectReason.MALFORMED, source, str(bad))

        if proof.boot != self._boot:
            return self._reject_stale_session_datagram(now_us, peer_links, source)
        peer_links.advertised_level = proof.levels.newest
        peer_links.advertised_us = now_us
        if not proof.levels.is_compatible_with(self.levels):
            return self._reject_datagram(now_us, *self._protocol_mismatch_rejection(proof.levels, source))
        if header.kind is LinkDatagramKind.CHALLENGE:
            return self._reply_with_challenge(now_us, peer_links, header, proof.given)

        return self._on_challenge_response(now_us, peer_links, header, source, proof)

    def _protocol_mismatch_rejection(self, levels: ProtocolLevels, source: Address) -> tuple[RejectReason, Address, str]:
        """Return the rejection (reason, source, detail) for a peer whose protocol levels are incompatible with this node's."""
        mine = self.levels
        if levels.newest in UNSUPPORTED_RELEASES:
            why = f"it runs {UNSUPPORTED_RELEASES[levels.newest]} ({way_to_upgrade(levels.newest)})"
            return RejectReason.OLD_RELEASE, source, why
        if levels.newest < mine.needed:
            return RejectReason.OLD_RELEASE, source, f"it knows level {levels.newest}, and this cluster speaks {mine.needed}"
        return RejectReason.OWN_RELEASE, source, f"it speaks level {levels.needed}, and this release knows {mine.newest}"

    def _reply_with_challenge(
        self, now_us: int, peer_links: PeerLinks, header: DatagramHeader, peer_challenge: bytes = b""
    ) -> ReceiveOutcome:
        """Reply to the peer's handshake message with a challenge, a value that the peer must echo to authenticate itself.

        The reply to a HELLO datagram is a CHALLENGE datagram. The reply to a CHALLENGE datagram is an ANSWER datagram, which
        also echoes `peer_challenge`.
        """
        ours = self._challenger.challenge_for_peer(now_us, peer_links.id, header.boot, peer_links.epoch)
        if header.kind is LinkDatagramKind.HELLO:
            peer_links.hello_us = now_us
            kind = LinkDatagramKind.CHALLENGE
            proof = HandshakeProof(header.boot, ours, levels=self.levels)
        else:
            kind = LinkDatagramKind.ANSWER
            proof = HandshakeProof(header.boot, peer_challenge, ours, self.levels)
        return ReceiveOutcome(
            replies=(self._handshake_datagram(peer_links, header.link, kind, header.name, encode_handshake_proof(proof)),)
        )

    def _on_challenge_response(
        self, now_us: int, peer_links: PeerLinks, header: DatagramHeader, source: Address, proof: HandshakeProof
    ) -> ReceiveOutcome:
        """Handle a handshake message in which the peer echoes this node's challenge. Start a session if the echo is correct."""
        if not self._challenger.is_valid_answer(now_us, peer_links.id, header.boot, peer_links.epoch, proof.given):
            return self._reject_stale_session_datagram(now_us, peer_links, source)
        is_new = peer_links.session is None or peer_links.session.boot != header.boot
        if is_new and not peer_links.may_replace_session(now_us, header.boot):
            return self._reject_datagram(now_us, RejectReason.TWIN, source)
        replies: tuple[SendDatagram, ...] = ()
        if header.kind is LinkDatagramKind.ANSWER:
            content = encode_handshake_proof(HandshakeProof(header.boot, proof.asked, levels=self.levels))
            replies = (self._handshake_datagram(peer_links, header.link, LinkDatagramKind.CONFIRM, header.name, content),)
        if not is_new:
            # The peer has repeated its handshake because this node's last reply was lost. Reply again, and keep the session.
            return ReceiveOutcome(replies=replies)
        self._begin_session(now_us, peer_links, header, proof.levels.newest)
        return ReceiveOutcome(replies=replies, established=(peer_links.id,))

    def _begin_session(self, now_us: int, peer_links: PeerLinks, header: DatagramHeader, level: int) -> None:
        """Start a session with a peer that has completed the handshake. `level` is the peer's newest protocol version.

        If there was an earlier session with the same engine process of the peer (the same boot id in `header`), resume that
        session. It remembers which datagrams were received, so an attacker cannot replay them.
        """
        session = peer_links.session_for_boot_id(header.boot)
        if session is None:
            session = Session(header.boot, level, peer_links.epoch)
            session.greetings.mark_seen_up_to(header.counter)
        session.derive_traffic_keys(self._keys, self._config.local, self._boot, peer_links.id)
        if header.name == self._new_fingerprint:
            session.switch_to_new_key()
        peer_links.begin_session(session)
        peer_links.epoch += 1
        peer_links.settled_us = now_us
        peer_links.assembly.clear()
        peer_links.heard_us = {header.link: now_us}
        peer_links.outage_us = {}
        peer_links.hears = 0
        peer_links.restart_mtu_discovery(now_us, self._config.mtu_bytes)

    def check(self) -> None:
        self._rejections.check()
        assert len(self._handshake_ciphers) == len(self._keys)
        for p in self._peers.values():
            p.check()
            assert p.session is None or len(p.session.opens) == len(self._keys)


def _link_bitmap(links: list[int]) -> bytes:
    """Encode link numbers as a one-byte bitmap.

    Each data datagram carries this bitmap to tell the recipient on which links the sender currently hears it.
    """
    bits = 0
    for link in links:
        bits |= 1 << link
    return bytes((bits,))


def _canonical_address(address: Address) -> Address:
    """Normalize an address: drop the zone, unmap IPv4-mapped IPv6 and compress IPv6. Return a non-IP host unchanged."""
    host, port = address
    try:
        ip = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return address
    mapped = ip.ipv4_mapped if isinstance(ip, ipaddress.IPv6Address) else None
    return (str(mapped or ip), port)
