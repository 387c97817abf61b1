"""The wire format and encryption of the join protocol.

    magic "Sj" | format u8 | kind u8 | token id 8 | conversation 8 | number u64 | body

The magic distinguishes these datagrams from cluster traffic on the same port. To prevent amplification, a member never sends
more than it received, except for the join package, which only a host with the token can request.

The encryption is Noise_NNpsk0_25519_AESGCM_SHA256, from "The Noise Protocol Framework", revision 34 (noiseprotocol.org),
sections 5, 7.5 and 9. Both sides use ephemeral keys, so everything after the first message stays confidential even if the
token leaks later. Without the token, nobody can impersonate either side or act as a man in the middle.

    initiator   -> psk, e     32 bytes of public key, and a payload without forward secrecy
    responder   <- e, ee      everything from here on has forward secrecy
"""

from __future__ import annotations

import hashlib
import hmac
from enum import IntEnum
from typing import TypeVar

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from msgspec import Struct

from standfast.base.byte_reader import Malformed, Reader, Writer
from standfast.base.decoding import DECODE_ERRORS
from standfast.joining.join_token import TOKEN_ID_BYTES

JOIN_DATAGRAM_MAGIC = b"Sj"
WIRE_FORMAT_VERSION = 1
CONVERSATION_ID_BYTES = 8
JOIN_PACKAGE_CHUNK_BYTES = 1000
"""How many bytes of the JoinPackage (a new member's configuration and key) go into one datagram.

The value is small enough to avoid IP fragmentation.
"""

JOIN_PACKAGE_BYTES_MAX = 1 << 20


class DatagramKind(IntEnum):
    """The message type of a join datagram."""

    BEGIN = 1  # From the new host: the first handshake message.
    BEGUN = 2  # From the member: the second handshake message.
    ASK = 3  # From the new host: an encrypted JoinRequest.
    SAY = 4  # From the member: an encrypted JoinReply, with the request's number.
    UNKNOWN = 5  # From the member: the token is unknown. Unencrypted, as there is no shared key.


class JoinDatagramHeader(Struct, frozen=True):
    """The unencrypted header of a join datagram. `number` is 0 during the handshake, and then numbers the requests."""

    kind: DatagramKind
    token: bytes
    conversation: bytes
    number: int

    def packed(self) -> bytes:
        """Serialize the header. The bytes also serve as AES-GCM associated data, which protects them against tampering."""
        return (
            Writer()
            .raw(JOIN_DATAGRAM_MAGIC)
            .u8(WIRE_FORMAT_VERSION)
            .u8(self.kind)
            .raw(self.token)
            .raw(self.conversation)
            .u64(self.number)
            .done()
        )

    @property
    def prologue(self) -> bytes:
        """Return the bytes that both sides hash into the Noise handshake, so that it is valid only for this join attempt."""
        return JOIN_DATAGRAM_MAGIC + bytes([WIRE_FORMAT_VERSION]) + self.token + self.conversation


class JoinRequest(Struct, frozen=True):
    """A new host's request to join.

    `host_id` is a random id that the host keeps, and `name` is its `uname -n`. `addresses` lists its addresses with prefix
    lengths. `part` is the index of the requested chunk of the join package. `all_addresses` also has the further addresses
    of each interface, without prefix lengths. `level` is the newest protocol level of the host's release. The releases up to
    level 5 send neither field. With `questions_prefixes`, the member refuses if a failover IP has another prefix than the
    host's interface. `source_by_address` pairs each address in the token with the host's source address for it.
    """

    host_id: bytes
    name: str
    addresses: tuple[str, ...]
    is_replacing: bool
    part: int
    all_addresses: tuple[str, ...] = ()
    level: int = 5
    questions_prefixes: bool = False
    source_by_address: tuple[tuple[str, str], ...] = ()


class JoinReply(Struct, frozen=True):
    """A cluster member's reply to a host that asks to join.

    It holds either a `refusal` (code, what, why, remedy), or in `data` one chunk of the JoinPackage, which has `parts` chunks.
    If it holds neither, the admission is still in progress and the host must ask again.
    """

    parts: int = 0
    data: bytes = b""
    refusal: tuple[str, str, str, str] | None = None


class JoinPackage(Struct, frozen=True):
    """The node name, configuration and key for a new member. `authkey` is empty if corosync.conf contains the key."""

    node: str
    corosync_conf: str
    authkey: bytes


Message = TypeVar("Message", JoinRequest, JoinReply, JoinPackage)

_KINDS: dict[int, DatagramKind] = {kind.value: kind for kind in DatagramKind}
_ENCODER = msgspec.msgpack.Encoder()


def is_join_datagram(datagram: bytes) -> bool:
    return datagram[:2] == JOIN_DATAGRAM_MAGIC


def parse_join_datagram(datagram: bytes) -> tuple[JoinDatagramHeader, bytes]:
    """Split a join datagram into its header and body. Raise Malformed if the header is invalid."""
    reader = Reader(datagram)
    if reader.take("join.magic", 2) != JOIN_DATAGRAM_MAGIC or reader.u8("join.format") != WIRE_FORMAT_VERSION:
        raise Malformed("join.format", "not a datagram of this release")
    kind = _KINDS.get(reader.u8("join.kind"))
    if kind is None:
        raise Malformed("join.kind", "unknown")
    token, conversation = reader.take("join.token", TOKEN_ID_BYTES), reader.take("join.conversation", CONVERSATION_ID_BYTES)
    return JoinDatagramHeader(kind, token, conversation, reader.u64("join.number")), reader.rest()


def encode(message: JoinRequest | JoinReply | JoinPackage) -> bytes:
    return _ENCODER.encode(message)


def decode(kind: type[Message], data: bytes) -> Message:
    """Decode a msgpack message of the type `kind`. Raise Malformed if it is invalid."""
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except DECODE_ERRORS as bad:
        raise Malformed("join.message", str(bad)) from None


NOISE_PROTOCOL_NAME = b"Noise_NNpsk0_25519_AESGCM_SHA256"
HANDSHAKE_KEY_BYTES = 32
AES_GCM_TAG_BYTES = 16


class Cipher:
    """The AES-GCM cipher for one direction of a conversation. `number` is the nonce, so never reuse it for different data."""

    __slots__ = ("_aead",)

    def __init__(self, key: bytes) -> None:
        self._aead = AESGCM(key)

    def encrypt(self, number: int, text: bytes, associated_data: bytes = b"") -> bytes:
        """Encrypt `text`, and authenticate `associated_data` without encrypting it."""
        return self._aead.encrypt(_nonce(number), text, associated_data)

    def decrypt(self, number: int, data: bytes, associated_data: bytes = b"") -> bytes:
        """Decrypt `data`. Raise Malformed if it or `associated_data` fails authentication."""
        try:
            return self._aead.decrypt(_nonce(number), data, associated_data)
        except InvalidTag:
            raise Malformed("join.cipher", "it does not decrypt") from None


class Handshake:
    """One side of a Noise handshake. The initiator calls `begin` and then `finish`, and the responder calls `answer`.

    Invariant: `_hash` covers the whole transcript, so any modified byte makes the next message fail to decrypt.
    """

    __slots__ = ("_chain", "_ephemeral", "_hash", "_key", "_psk")

    def __init__(self, psk: bytes, prologue: bytes, ephemeral: bytes) -> None:
        """Initialize a handshake from a 32-byte pre-shared key, the prologue, and a fresh 32-byte ephemeral private key."""
        self._chain = self._hash = NOISE_PROTOCOL_NAME
        self._key = b""
        self._psk = psk
        self._ephemeral = X25519PrivateKey.from_private_bytes(ephemeral)
        self._mix_hash(prologue)

    def begin(self, payload: bytes = b"") -> bytes:
        """Return the initiator's first handshake message."""
        self._mix_psk()
        return self._mix_own_public_key() + self._encrypt(payload)

    def answer(self, message: bytes, payload: bytes = b"") -> tuple[bytes, bytes, Cipher, Cipher]:
        """Process the initiator's message, and return (its payload, the reply, the send cipher, the receive cipher).

        Raise Malformed if the initiator does not have the pre-shared key.
        """
        self._mix_psk()
        theirs = self._read_and_mix_peer_key(message)
        said = self._decrypt(message[HANDSHAKE_KEY_BYTES:])
        reply = self._mix_own_public_key()
        self._mix_dh_shared_secret(theirs)
        reply += self._encrypt(payload)
        of_initiator, of_responder = self._derive_transport_ciphers()
        return said, reply, of_responder, of_initiator

    def finish(self, message: bytes) -> tuple[bytes, Cipher, Cipher]:
        """Process the responder's message, and return (its payload, the send cipher, the receive cipher).

        Raise Malformed if the message is invalid. The handshake can then be retried with another message.
        """
        before = self._chain, self._hash, self._key
        try:
            self._mix_dh_shared_secret(self._read_and_mix_peer_key(message))
            said = self._decrypt(message[HANDSHAKE_KEY_BYTES:])
        except Malformed:
            self._chain, self._hash, self._key = before
            raise
        return said, *self._derive_transport_ciphers()

    # ---- the tokens of the pattern, section 5.3 --------------------------------------------------------------------

    def _mix_psk(self) -> None:
        self._chain, mixed, self._key = _hkdf_derive_keys(self._chain, self._psk, 3)
        self._mix_hash(mixed)

    def _mix_own_public_key(self) -> bytes:
        public = self._ephemeral.public_key().public_bytes_raw()
        self._mix_public_key(public)
        return public

    def _read_and_mix_peer_key(self, message: bytes) -> bytes:
        if len(message) < HANDSHAKE_KEY_BYTES + AES_GCM_TAG_BYTES:
            raise Malformed("join.handshake", f"{len(message)} bytes are too short")
        self._mix_public_key(message[:HANDSHAKE_KEY_BYTES])
        return message[:HANDSHAKE_KEY_BYTES]

    def _mix_public_key(self, public: bytes) -> None:
        self._mix_hash(public)
        self._chain, self._key = _hkdf_derive_keys(self._chain, public, 2)

    def _mix_dh_shared_secret(self, peer_public_key: bytes) -> None:
        try:
            shared = self._ephemeral.exchange(X25519PublicKey.from_public_bytes(peer_public_key))
        except ValueError:  # The peer's key is a weak one (a low-order point): anyone could compute the shared secret.
            raise Malformed("join.handshake", "no usable public key") from None
        self._chain, self._key = _hkdf_derive_keys(self._chain, shared, 2)

    # ---- the symmetric state, section 5.2 --------------------------------------------------------------------------

    def _mix_hash(self, data: bytes) -> None:
        self._hash = hashlib.sha256(self._hash + data).digest()

    def _encrypt(self, text: bytes) -> bytes:
        data = Cipher(self._key).encrypt(0, text, self._hash)  # Each handshake message has its own key, so the nonce is always 0.
        self._mix_hash(data)
        return data

    def _decrypt(self, data: bytes) -> bytes:
        text = Cipher(self._key).decrypt(0, data, self._hash)
        self._mix_hash(data)
        return text

    def _derive_transport_ciphers(self) -> tuple[Cipher, Cipher]:
        of_initiator, of_responder = _hkdf_derive_keys(self._chain, b"", 2)
        return Cipher(of_initiator), Cipher(of_responder)


def _hkdf_derive_keys(chain: bytes, material: bytes, count: int) -> tuple[bytes, ...]:
    """Derive `count` keys with the HKDF function of the Noise specification, section 4.3."""
    root = hmac.digest(chain, material, "sha256")
    keys: list[bytes] = []
    for number in range(1, count + 1):
        keys.append(hmac.digest(root, (keys[-1] if keys else b"") + bytes([number]), "sha256"))
    return tuple(keys)


def _nonce(number: int) -> bytes:
    return number.to_bytes(12, "big")
