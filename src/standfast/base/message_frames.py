"""Framing of messages between processes on one host: `u32 length, u8 kind, msgpack body` over a Unix stream socket.

The format has no version number, and a frame that cannot be decoded closes the connection. During a package upgrade, the two
ends can run different releases. A message type must therefore keep its position in the list and its field names, and a new
field needs a default. Unknown fields are ignored.
"""

from __future__ import annotations

from typing import Any

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.decoding import DECODE_ERRORS

HEADER_BYTES = 4


class MessageFrameCodec:
    """Encodes and decodes the messages of one direction of a connection. A type's index in `kinds` identifies it on the wire."""

    def __init__(self, kinds: tuple[type[Any], ...], frame_bytes_max: int) -> None:
        self._numbers = {kind: number for number, kind in enumerate(kinds)}
        self._decoders = [msgspec.msgpack.Decoder(kind) for kind in kinds]
        self._encoder = msgspec.msgpack.Encoder()
        self.frame_bytes_max = frame_bytes_max

    def encode(self, message: object) -> bytes:
        """Return the message as a complete frame, including the length prefix."""
        body = bytes([self._numbers[type(message)]]) + self._encoder.encode(message)
        assert len(body) <= self.frame_bytes_max, "a frame over the limit was built"
        return len(body).to_bytes(HEADER_BYTES, "big") + body

    def decode(self, body: bytes) -> Any:
        """Decode the body of a frame into a message. Raise Malformed if it is invalid."""
        if not body or body[0] >= len(self._decoders):
            raise Malformed("frame.kind", "unknown kind")
        try:
            return self._decoders[body[0]].decode(body[1:])
        except DECODE_ERRORS as bad:
            raise Malformed("frame.body", str(bad)) from bad


class FrameBuffer:
    """Splits a byte stream into the bodies of length-prefixed frames. It keeps an incomplete frame until the rest arrives."""

    def __init__(self, frame_bytes_max: int) -> None:
        self._data = bytearray()
        self._frame_bytes_max = frame_bytes_max

    def feed(self, data: bytes) -> list[bytes]:
        """Add received bytes, and return the bodies of all frames that are now complete.

        Raise Malformed if a frame's length is out of range.
        """
        self._data += data
        bodies: list[bytes] = []
        at = 0
        while len(self._data) - at >= HEADER_BYTES:
            length = int.from_bytes(self._data[at : at + HEADER_BYTES], "big")
            if not 1 <= length <= self._frame_bytes_max:
                raise Malformed("frame.length", f"{length} is outside 1..{self._frame_bytes_max}")
            end = at + HEADER_BYTES + length
            if end > len(self._data):
                break
            bodies.append(bytes(self._data[at + HEADER_BYTES : end]))
            at = end
        del self._data[:at]
        return bodies
