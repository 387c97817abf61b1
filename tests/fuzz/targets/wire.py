"""Fuzzes the datagrams and packets that engines exchange.

The first byte selects the layer that gets the rest. With 0 it is a raw datagram from an outsider. With 1 it is first encrypted
with a member's key, so that the receiver accepts it. Otherwise it is parsed as a decrypted packet.
"""

from __future__ import annotations

import random

from standfast.base.ids import NodeId
from standfast.engine.embedded.links.encryption import AuthKey, ClusterKey, KeyRing, cluster_name_hash
from standfast.engine.embedded.links.links import Links, LinksConfig
from standfast.engine.embedded.links.encryption import DatagramHeader, LinkDatagramKind, encrypt_datagram
from standfast.engine.packet_format import read_packet, write_packet, write_record

A, B = NodeId(1), NodeId(2)
ADDRESSES = {A: (("10.0.0.1", 5405),), B: (("10.0.0.2", 5405),)}
KEY = AuthKey(bytes(range(128)))
OTHER_KEY = AuthKey(bytes(range(1, 129)))
CLUSTER = ClusterKey(KEY, "fuzz")
TAG = cluster_name_hash("fuzz")


def one(data: bytes) -> None:
    how, rest = data[:1], data[1:]
    if how == b"\0":
        _raw(rest)
    elif how == b"\1":
        _sealed(rest)
    else:
        _packet(rest)


def _links(node: NodeId, key: AuthKey = KEY) -> Links:
    config = LinksConfig(node, "fuzz", ADDRESSES, ADDRESSES[node], KeyRing(key))
    return Links(config, random.Random(node).randbytes)


def _raw(data: bytes) -> None:
    """Check that a forged datagram from a member's address is neither accepted nor answered."""
    b = _links(B, OTHER_KEY)  # The corpus was encrypted with KEY, so no input can authenticate here.
    inbound = b.receive(1, 0, ADDRESSES[A][0], data)
    b.check()
    assert (inbound.messages, inbound.replies, inbound.established) == ((), (), ())


def _sealed(data: bytes) -> None:
    """Send length-prefixed payloads, correctly encrypted, in an established session. Then send the data as handshake messages."""
    a, b = _links(A), _links(B)
    source = ADDRESSES[A][0]
    (hello,) = a.hello_datagrams(1, B)
    (challenge,) = b.receive(1, 0, source, hello.data).replies
    (answer,) = a.receive(1, 0, ADDRESSES[B][0], challenge.data).replies
    assert b.receive(1, 0, source, answer.data).established == (A,)
    traffic = CLUSTER.derive_traffic_key(A, a._boot, B, b._boot)
    counter, at = 0, 0
    while at + 2 <= len(data) and counter < 64:
        end = at + 2 + int.from_bytes(data[at : at + 2], "big")
        head = DatagramHeader(LinkDatagramKind.DATA, TAG, A, 0, traffic.tag, b"", counter)
        b.receive(counter, 0, source, encrypt_datagram(traffic.aead, head, B, data[at + 2 : end]))
        b.check()
        counter, at = counter + 1, end
    boot = data[:16].ljust(16, b"\0")
    for kind in (LinkDatagramKind.HELLO, LinkDatagramKind.CHALLENGE, LinkDatagramKind.ANSWER, LinkDatagramKind.CONFIRM):
        head = DatagramHeader(kind, TAG, A, 0, CLUSTER.fingerprint, boot, 1)
        inbound = b.receive(100, 0, source, encrypt_datagram(CLUSTER.handshake_cipher(A, boot), head, B, data[16:]))
        b.check()
        assert inbound.established == (), "nobody can answer a challenge without having seen it"


def _packet(data: bytes) -> None:
    """Check that a packet that can be parsed has the same records after it is written and parsed again."""
    boot, records = read_packet(data)
    again = write_packet(boot, [write_record(record) for record in records])
    assert read_packet(again) == (boot, records)
