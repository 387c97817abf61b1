"""The datagrams of a join, and their encryption.

    magic "Sj" | format u8 | kind u8 | token's id 8 | conversation 8 | number u64 | body

The magic tells them from the members' own datagrams on the same port. The member never sends more than it was sent, except for
the parts of the answer, which only a host with the token can ask for.

The encryption is Noise_NNpsk0_25519_AESGCM_SHA256, after "The Noise Protocol Framework", revision 34 (noiseprotocol.org),
sections 5, 7.5 and 9. Both sides draw a key for this conversation alone, so a recording stays unreadable after its first message
even if the secret leaks later. Without the secret nobody can ask, answer or sit in between.

    initiator   -> psk, e     32 bytes of public key, and a payload that a later thief of the secret could read
    responder   <- e, ee      from here on nobody else can read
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
from standfast.joining.join_token import ID_BYTES

MAGIC = b"Sj"
FORMAT = 1
CONVERSATION_BYTES = 8
PART_BYTES = 1000
"""Of the answer in one datagram, so that none is cut on its way."""

ANSWER_BYTES_MAX = 1 << 20


class DatagramKind(IntEnum):
    """What a datagram is."""

    BEGIN = 1  # host: the first message of the handshake
    BEGUN = 2  # member: the second
    ASK = 3  # host: a JoinRequest, encrypted
    SAY = 4  # member: a JoinReply, encrypted, with the number of the ASK
    UNKNOWN = 5  # member: no such token; in the clear, for nothing is shared


class Head(Struct, frozen=True):
    """What stands in the clear. `number` is 0 in the handshake, and counts the questions after it."""

    kind: DatagramKind
    token: bytes
    conversation: bytes
    number: int

    def packed(self) -> bytes:
        """Its bytes: authenticated with what follows."""
        return Writer().raw(MAGIC).u8(FORMAT).u8(self.kind).raw(self.token).raw(self.conversation).u64(self.number).done()

    @property
    def prologue(self) -> bytes:
        """What both sides have to agree on before the handshake."""
        return MAGIC + bytes([FORMAT]) + self.token + self.conversation


class JoinRequest(Struct, frozen=True):
    """`host_id` is random, and stays the host's; `name` is its `uname -n`; `addresses` are its own, with prefix lengths. `part`:
    which part of the answer is wanted."""

    host_id: bytes
    name: str
    addresses: tuple[str, ...]
    is_replacing: bool
    part: int


class JoinReply(Struct, frozen=True):
    """`parts` 0: not decided yet, ask again. `refusal`: why not, as the fields of a report; else a part of the JoinPackage."""

    parts: int = 0
    data: bytes = b""
    refusal: tuple[str, str, str, str] | None = None


class JoinPackage(Struct, frozen=True):
    """What makes a host a member. `authkey` is empty where the key stands in the file."""

    node: str
    corosync_conf: str
    authkey: bytes


Message = TypeVar("Message", JoinRequest, JoinReply, JoinPackage)

_KINDS: dict[int, DatagramKind] = {kind.value: kind for kind in DatagramKind}
_ENCODER = msgspec.msgpack.Encoder()


def is_joining(datagram: bytes) -> bool:
    return datagram[:2] == MAGIC


def read_datagram(datagram: bytes) -> tuple[Head, bytes]:
    """The head and what follows it. Raises Malformed."""
    reader = Reader(datagram)
    if reader.take("join.magic", 2) != MAGIC or reader.u8("join.format") != FORMAT:
        raise Malformed("join.format", "not a datagram of this release")
    kind = _KINDS.get(reader.u8("join.kind"))
    if kind is None:
        raise Malformed("join.kind", "unknown")
    token, conversation = reader.take("join.token", ID_BYTES), reader.take("join.conversation", CONVERSATION_BYTES)
    return Head(kind, token, conversation, reader.u64("join.number")), reader.rest()


def encode(message: JoinRequest | JoinReply | JoinPackage) -> bytes:
    return _ENCODER.encode(message)


def decode(kind: type[Message], data: bytes) -> Message:
    """Raises Malformed."""
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except msgspec.DecodeError as bad:
        raise Malformed("join.message", str(bad)) from None


PROTOCOL = b"Noise_NNpsk0_25519_AESGCM_SHA256"
KEY_BYTES = 32
TAG_BYTES = 16


class Cipher:
    """One direction after the handshake. The caller uses each number for one text only."""

    __slots__ = ("_aead",)

    def __init__(self, key: bytes) -> None:
        self._aead = AESGCM(key)

    def encrypt(self, number: int, text: bytes, head: bytes = b"") -> bytes:
        """`head` goes in the clear beside it, and is authenticated."""
        return self._aead.encrypt(_nonce(number), text, head)

    def decrypt(self, number: int, data: bytes, head: bytes = b"") -> bytes:
        """Raises Malformed for anything that the other side did not encrypt."""
        try:
            return self._aead.decrypt(_nonce(number), data, head)
        except InvalidTag:
            raise Malformed("join.cipher", "it does not decrypt") from None


class Handshake:
    """Either side, for one handshake: `begin` then `finish` at the initiator, `answer` at the responder.

    Invariant: `_hash` covers all that was sent so far, so that a changed byte anywhere makes the next message undecryptable."""

    __slots__ = ("_chain", "_ephemeral", "_hash", "_key", "_psk")

    def __init__(self, psk: bytes, prologue: bytes, ephemeral: bytes) -> None:
        """`psk` is the shared secret and `ephemeral` a new random private key, 32 bytes each; `prologue` is what both sides have
        to agree on."""
        self._chain = self._hash = PROTOCOL
        self._key = b""
        self._psk = psk
        self._ephemeral = X25519PrivateKey.from_private_bytes(ephemeral)
        self._mix_hash(prologue)

    def begin(self, payload: bytes = b"") -> bytes:
        """The initiator's message."""
        self._mix_psk()
        return self._own_key() + self._encrypt(payload)

    def answer(self, message: bytes, payload: bytes = b"") -> tuple[bytes, bytes, Cipher, Cipher]:
        """The responder's: what the initiator said, the message back, and the ciphers to send and to receive with. Raises
        Malformed where the other side does not have the secret."""
        self._mix_psk()
        theirs = self._their_key(message)
        said = self._decrypt(message[KEY_BYTES:])
        reply = self._own_key()
        self._mix_shared(theirs)
        reply += self._encrypt(payload)
        of_initiator, of_responder = self._split()
        return said, reply, of_responder, of_initiator

    def finish(self, message: bytes) -> tuple[bytes, Cipher, Cipher]:
        """The initiator's end: what the responder said, and the ciphers to send and to receive with. Raises Malformed, and may
        then be tried again with another message."""
        before = self._chain, self._hash, self._key
        try:
            self._mix_shared(self._their_key(message))
            said = self._decrypt(message[KEY_BYTES:])
        except Malformed:
            self._chain, self._hash, self._key = before
            raise
        return said, *self._split()

    # ---- the tokens of the pattern, section 5.3 --------------------------------------------------------------------

    def _mix_psk(self) -> None:
        self._chain, mixed, self._key = _derive(self._chain, self._psk, 3)
        self._mix_hash(mixed)

    def _own_key(self) -> bytes:
        public = self._ephemeral.public_key().public_bytes_raw()
        self._mix_public(public)
        return public

    def _their_key(self, message: bytes) -> bytes:
        if len(message) < KEY_BYTES + TAG_BYTES:
            raise Malformed("join.handshake", f"{len(message)} bytes are too short")
        self._mix_public(message[:KEY_BYTES])
        return message[:KEY_BYTES]

    def _mix_public(self, public: bytes) -> None:
        self._mix_hash(public)
        self._chain, self._key = _derive(self._chain, public, 2)

    def _mix_shared(self, theirs: bytes) -> None:
        try:
            shared = self._ephemeral.exchange(X25519PublicKey.from_public_bytes(theirs))
        except ValueError:  # a point of low order: the result would be known to everybody
            raise Malformed("join.handshake", "no usable public key") from None
        self._chain, self._key = _derive(self._chain, shared, 2)

    # ---- the symmetric state, section 5.2 --------------------------------------------------------------------------

    def _mix_hash(self, data: bytes) -> None:
        self._hash = hashlib.sha256(self._hash + data).digest()

    def _encrypt(self, text: bytes) -> bytes:
        data = Cipher(self._key).encrypt(0, text, self._hash)  # each message has a key of its own: the number is always 0
        self._mix_hash(data)
        return data

    def _decrypt(self, data: bytes) -> bytes:
        text = Cipher(self._key).decrypt(0, data, self._hash)
        self._mix_hash(data)
        return text

    def _split(self) -> tuple[Cipher, Cipher]:
        of_initiator, of_responder = _derive(self._chain, b"", 2)
        return Cipher(of_initiator), Cipher(of_responder)


def _derive(chain: bytes, material: bytes, count: int) -> tuple[bytes, ...]:
    """HKDF of section 4.3: `count` keys."""
    root = hmac.digest(chain, material, "sha256")
    keys: list[bytes] = []
    for number in range(1, count + 1):
        keys.append(hmac.digest(root, (keys[-1] if keys else b"") + bytes([number]), "sha256"))
    return tuple(keys)


def _nonce(number: int) -> bytes:
    return number.to_bytes(12, "big")
