"""Key derivation and datagram encryption: HKDF-SHA256 (RFC 5869) of the authkey, a plaintext header, and AES-256-GCM.

The authkey itself is never used as a cipher key. HKDF is salted with the cluster name, so two clusters that share an authkey
file still get unrelated keys. A shared key cannot distinguish its holders: anyone who has the key and can use a node's address
can impersonate that node.

    all:        magic "Sf" | version u8 | kind u8 | cluster 4 | sender u32 | link u8
    data:       + session tag 8 | counter u64                  29 bytes, then ciphertext and 16 bytes of tag
    handshake:  + key fingerprint 4 | boot 16 | counter u64    41 bytes, then ciphertext and 16 bytes of tag

The associated data is the header plus the receiver's id, which binds a datagram to its receiver, sender, link and kind. The
nonce is the counter and is never random. Each key has a single sender, whose counter only increases.

AES-GCM was chosen over ChaCha20-Poly1305 because it is 2.5 times as fast for 100 to 1400 bytes on CPUs with AES instructions.
"""

from __future__ import annotations

import hashlib
import hmac
import struct
from enum import IntEnum

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand
from msgspec import Struct

from standfast.base.byte_reader import Malformed, Writer
from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.report import Refused, error

AUTHKEY_BYTES_MIN = 128
AUTHKEY_BYTES_MAX = 4096
"""The longest authkey accepted. The minimum and maximum are the same as in corosync-keygen and Corosync."""

BOOT_ID_BYTES = 16
"""The length of a boot id: 128 random bits that the engine process chooses at startup to identify this run of it."""

KEY_FINGERPRINT_BYTES = 4
SESSION_TAG_BYTES = 8


class AuthKey:
    """The secret content of an authkey file, hidden from repr().

    The constructor raises Refused unless the key has 128 to 4096 bytes.
    """

    __slots__ = ("_secret",)

    def __init__(self, secret: bytes) -> None:
        if not AUTHKEY_BYTES_MIN <= len(secret) <= AUTHKEY_BYTES_MAX:
            what = f"the authkey has {len(secret)} bytes, {AUTHKEY_BYTES_MIN} to {AUTHKEY_BYTES_MAX} are needed"
            raise Refused(error("links.authkey-length", what, remedy="make one with corosync-keygen and copy it to every node"))
        self._secret = bytes(secret)

    def secret_bytes(self) -> bytes:
        """Return the secret bytes. Use them only for key derivation."""
        return self._secret

    def __repr__(self) -> str:
        return "AuthKey('***')"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, AuthKey) and hmac.compare_digest(self._secret, other._secret)

    def __hash__(self) -> int:
        return hash((AuthKey, len(self._secret)))


@dataclass(frozen=True, slots=True)
class KeyRing:
    """The one or two authkeys in use. Datagrams are encrypted with the key `send`, and decrypted with `send` or `also`.

    Having two keys lets the cluster change its key without stopping a node or rejecting a datagram. This takes three passes
    over all nodes, each finished before the next begins. The first adds the new key for decryption, the second makes it the
    sending key, and the third drops the old key.

    With `is_moving`, the nodes need no such coordination. Each node gets the new key as `also` at any time, asks its peers
    whether they have it, and uses it for each peer that proves so. Once all nodes have the new key, they can drop the old one
    in any order. The rotation may remain incomplete indefinitely.
    """

    send: AuthKey
    also: AuthKey | None = None
    is_moving: bool = False

    def decryption_keys(self) -> tuple[AuthKey, ...]:
        """Return the distinct keys that can decrypt datagrams, with the sending key first."""
        if self.also is None or self.also == self.send:
            return (self.send,)
        return (self.send, self.also)


@dataclass(frozen=True, slots=True)
class TrafficKey:
    """The cipher for one direction of a session, and the tag that identifies it in datagram headers."""

    tag: bytes
    aead: AESGCM

    def __repr__(self) -> str:
        return "Traffic('***')"


class ClusterKey:
    """An authkey bound to a cluster name, from which all cipher keys are derived. Its repr shows only the public fingerprint.

    Handshakes carry the 4-byte `fingerprint` in plaintext, so that a node can distinguish a different authkey from a corrupt
    or forged datagram. The fingerprint is derived by HKDF, and its 32 bits do not help to attack a key of at least 1024 bits.
    """

    __slots__ = ("_prk", "fingerprint")

    def __init__(self, authkey: AuthKey, cluster_name: str) -> None:
        # This is the "extract" step of HKDF (RFC 5869, 2.2). Salting with the cluster name gives each cluster its own keys.
        salt = hashlib.sha256(b"standfast links v1\0" + cluster_name.encode()).digest()
        self._prk = hmac.digest(salt, authkey.secret_bytes(), "sha256")
        self.fingerprint = self._hkdf_expand(b"fingerprint", KEY_FINGERPRINT_BYTES)

    def handshake_cipher(self, sender: NodeId, sender_boot: bytes) -> AESGCM:
        """Return the cipher for handshake datagrams from `sender`. `sender_boot` is the random id of its current engine run."""
        info = Writer().raw(b"handshake\0").u32(sender).raw(sender_boot).done()
        return AESGCM(self._hkdf_expand(info, 32))

    def derive_traffic_key(self, sender: NodeId, sender_boot: bytes, receiver: NodeId, receiver_boot: bytes) -> TrafficKey:
        """Derive the key that encrypts data from `sender` to `receiver`.

        The key depends on both nodes' boot ids, which change at every start. Recorded datagrams therefore cannot be replayed
        after either node restarts.
        """
        info = Writer().raw(b"traffic\0").u32(sender).raw(sender_boot).u32(receiver).raw(receiver_boot).done()
        secret = self._hkdf_expand(info, 32 + SESSION_TAG_BYTES)
        return TrafficKey(tag=secret[32:], aead=AESGCM(secret[:32]))

    def _hkdf_expand(self, info: bytes, length: int) -> bytes:
        return HKDFExpand(algorithm=SHA256(), length=length, info=info).derive(self._prk)

    def __repr__(self) -> str:
        return f"ClusterKey('***', fingerprint={self.fingerprint.hex()})"


def cluster_name_hash(cluster_name: str) -> bytes:
    """Return the four-byte hash of the cluster name that every header carries, so that foreign clusters can be recognised."""
    return hashlib.sha256(b"standfast cluster\0" + cluster_name.encode()).digest()[:4]


MAGIC = b"Sf"
VERSION = 1
AUTH_TAG_BYTES = 16
NONCE_BYTES = 12


class LinkDatagramKind(IntEnum):
    """The type of a datagram. DATA belongs to a session, and the other types form the handshake (sessions.py)."""

    DATA = 1
    HELLO = 2
    CHALLENGE = 3
    ANSWER = 4
    CONFIRM = 5


_COMMON_HEADER = struct.Struct("!2sBB4sIB")
_DATA_HEADER = struct.Struct(f"!2sBB4sIB{SESSION_TAG_BYTES}sQ")
_HANDSHAKE_HEADER = struct.Struct(f"!2sBB4sIB{KEY_FINGERPRINT_BYTES}s{BOOT_ID_BYTES}sQ")
_HANDSHAKE_HEADER_TAIL = struct.Struct(f"!{KEY_FINGERPRINT_BYTES}s{BOOT_ID_BYTES}sQ")
_U32 = struct.Struct("!I")
_KINDS: dict[int, LinkDatagramKind] = {kind.value: kind for kind in LinkDatagramKind}

_DATA_DATAGRAM_PREFIX = MAGIC + bytes((VERSION, LinkDatagramKind.DATA))
"""The first bytes of every DATA datagram. `parse_datagram_header` recognises this most common kind with one comparison."""

DATA_OVERHEAD_BYTES = _DATA_HEADER.size + AUTH_TAG_BYTES


class DatagramHeader(Struct, frozen=True):
    """The plaintext header of a datagram, which is untrusted until decryption succeeds.

    `name` tells the receiver which key decrypts the datagram. It is a `TrafficKey.tag` in a DATA datagram, and the authkey's
    fingerprint in a handshake.
    """

    kind: LinkDatagramKind
    cluster: bytes
    sender: NodeId
    link: int
    name: bytes
    boot: bytes
    counter: int

    def packed_bytes(self) -> bytes:
        if self.kind is LinkDatagramKind.DATA:
            return pack_data_header(self.cluster, self.sender, self.link, self.name, self.counter)
        common = (MAGIC, VERSION, self.kind, self.cluster, self.sender, self.link, self.name)
        return _HANDSHAKE_HEADER.pack(*common, self.boot, self.counter)


def pack_data_header(cluster: bytes, sender: NodeId, link: int, tag: bytes, counter: int) -> bytes:
    return _DATA_HEADER.pack(MAGIC, VERSION, LinkDatagramKind.DATA, cluster, sender, link, tag, counter)


def parse_datagram_header(datagram: bytes) -> DatagramHeader:
    """Parse the plaintext header of a datagram. Raise Malformed if it is invalid."""
    size = len(datagram)
    if datagram.startswith(_DATA_DATAGRAM_PREFIX) and size >= DATA_OVERHEAD_BYTES:
        _, _, _, cluster, sender, link, name, counter = _DATA_HEADER.unpack_from(datagram)
        return DatagramHeader(LinkDatagramKind.DATA, cluster, sender, link, name, b"", counter)
    if size < _COMMON_HEADER.size:
        raise Malformed("datagram", f"{size} bytes are too short")

    magic, version, number, cluster, sender, link = _COMMON_HEADER.unpack_from(datagram)
    if magic != MAGIC:
        raise Malformed("magic", "not a datagram of ours")
    if version != VERSION:
        raise Malformed("version", f"{version}, and this release speaks {VERSION}")

    kind = _KINDS.get(number)
    if kind is None:
        raise Malformed("kind", f"{number} is unknown")
    if kind is LinkDatagramKind.DATA or size < _HANDSHAKE_HEADER.size + AUTH_TAG_BYTES:
        raise Malformed("datagram", f"{size} bytes are too short")

    name, boot, counter = _HANDSHAKE_HEADER_TAIL.unpack_from(datagram, _COMMON_HEADER.size)
    return DatagramHeader(kind, cluster, NodeId(sender), link, name, boot, counter)


def encrypt_datagram(aead: AESGCM, header: DatagramHeader, receiver: NodeId, content: bytes) -> bytes:
    """Encrypt `content` into a datagram for `receiver`. The caller must never use a counter twice with the same key."""
    return encrypt_with_packed_header(aead, header.packed_bytes(), header.counter, receiver, content)


def encrypt_with_packed_header(aead: AESGCM, packed: bytes, counter: int, receiver: NodeId, content: bytes) -> bytes:
    """Encrypt `content` into a datagram with the already packed header `packed`. `counter` must match the header's counter."""
    return packed + aead.encrypt(counter.to_bytes(NONCE_BYTES, "big"), content, packed + _U32.pack(receiver))


def decrypt_datagram(aead: AESGCM, header: DatagramHeader, receiver: NodeId, datagram: bytes) -> bytes | None:
    """Decrypt a datagram and return its content, or None if authentication fails."""
    size = _DATA_HEADER.size if header.kind is LinkDatagramKind.DATA else _HANDSHAKE_HEADER.size
    try:
        return aead.decrypt(header.counter.to_bytes(NONCE_BYTES, "big"), datagram[size:], datagram[:size] + _U32.pack(receiver))
    except InvalidTag:
        return None
