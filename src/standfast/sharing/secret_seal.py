"""Encrypts secrets for one member, so that the cluster's key does not open them.

A witness has the cluster's key, and receives every broadcast. So does a removed host that has recorded the traffic. A member that
lacks a secret therefore announces an X25519 key that exists only in its manager's memory. The sender combines that key with a new
one of its own, and encrypts with AES-256-GCM. The cluster's links authenticate both keys.

Each function imports the library itself, because most managers never exchange a secret, and it would cost them memory.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from standfast.base.byte_reader import Malformed

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

KEY_BYTES = 32
"""The length of a private key, which is any string of random bytes, and of a public key."""
_NONCE = bytes(12)
"""Each cipher key encrypts one message, so the nonce can be constant."""


def public_key_of(private_key: bytes) -> bytes:
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

    return X25519PrivateKey.from_private_bytes(private_key).public_key().public_bytes_raw()


def seal(plaintext: bytes, recipient_public_key: bytes, single_use_key: bytes) -> bytes:
    """Return `plaintext` encrypted for the recipient. Raise Malformed if the recipient's key is not usable."""
    sender_public_key = public_key_of(single_use_key)
    cipher = _cipher(single_use_key, recipient_public_key, sender_public_key + recipient_public_key)
    return sender_public_key + cipher.encrypt(_NONCE, plaintext, None)


def unseal(sealed: bytes, private_key: bytes) -> bytes:
    """Return the plaintext of a result of `seal`. Raise Malformed unless it was sealed for `private_key`."""
    from cryptography.exceptions import InvalidTag

    sender_public_key, ciphertext = sealed[:KEY_BYTES], sealed[KEY_BYTES:]
    cipher = _cipher(private_key, sender_public_key, sender_public_key + public_key_of(private_key))
    try:
        return cipher.decrypt(_NONCE, ciphertext, None)
    except InvalidTag:
        raise Malformed("secrets", "the values were sealed for another key") from None


def _cipher(private_key: bytes, peer_public_key: bytes, both_public_keys: bytes) -> AESGCM:
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    try:
        shared = X25519PrivateKey.from_private_bytes(private_key).exchange(X25519PublicKey.from_public_bytes(peer_public_key))
    except ValueError:
        raise Malformed("secrets", "a public key is not usable") from None
    return AESGCM(HKDF(SHA256(), KEY_BYTES, salt=both_public_keys, info=b"standfast secrets").derive(shared))
