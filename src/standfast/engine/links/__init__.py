"""Datagrams between peers: encrypted, fragmented, numbered, and authenticated before use.

Owns: AEAD encryption (keys from the authkey by HKDF), sessions and their challenge, the replay window, fragments, which link of a
peer works and how large a datagram may be there. Does not own: silence (failure_detector.py), views, order. No IO: bytes in,
bytes out.

The interface of this package (class `Links` in links.py), without IO:

    Links(config: LinksConfig, entropy: Entropy)
    LinksConfig(local, cluster_name, peers: Mapping[NodeId, tuple[Address | None, ...]], local_addresses, keys: KeyRing,
                mtu_bytes=1400, priorities=(), link_lag_ms=500);  KeyRing(send: AuthKey, also: AuthKey | None);  AuthKey(bytes)
    links.receive(now_us, link, source, datagram) -> Inbound(messages: tuple[Message, ...], replies: tuple[SendDatagram, ...],
                                                             reports: tuple[Report, ...], established: tuple[NodeId, ...])
        Message(peer: NodeId, session: int, link: int, data: bytes); `session` differs for each boot of the peer's engine
    links.send(now_us, peer, data, *, all_links=False) -> tuple[SendDatagram, ...]
        data up to MESSAGE_BYTES_MAX (fragmented here); without a session, only the handshake goes out and data is dropped;
        with all_links a message arrives once by each link. Large data that is sent again byte for byte fills the holes that the
        first sending left, so retransmit the same bytes
    links.greet(now_us, peer) -> tuple[SendDatagram, ...]     starts or repeats the handshake; `send` does so by itself too, at
                                                              most every 100 ms, and once a second when a session is silent
    links.probes(now_us, peer) -> tuple[SendDatagram, ...]    with each heartbeat: how large may a datagram be on each link?
    links.session(peer) -> int | None
    links.health(peer) -> tuple[LinkHealth, ...]              address, last_heard_us and the largest datagram by link
    links.counters -> tuple[tuple[str, int], ...]             rejected datagrams, by reason
    links.rotate(keys: KeyRing)
"""
