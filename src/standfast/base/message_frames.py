"""Messages between processes of one host: frames of `u32 length, u8 kind, msgpack body` over a Unix stream.

Owns: the framing and its limit. Does not own: which kinds a connection knows. The format carries no version, and a frame
that does not decode ends the connection. The two ends can be of different releases while a package is upgraded: a kind keeps its
place in the list and the names of its fields, and a new field has a default (unknown ones are skipped).
"""

from __future__ import annotations

from typing import Any

import msgspec

from standfast.base.byte_reader import Malformed

HEADER_BYTES = 4


class MessageFrames:
    """The kinds of one direction of a connection, by their place in the list."""

    def __init__(self, kinds: tuple[type[Any], ...], frame_bytes_max: int) -> None:
        self._numbers = {kind: number for number, kind in enumerate(kinds)}
        self._decoders = [msgspec.msgpack.Decoder(kind) for kind in kinds]
        self._encoder = msgspec.msgpack.Encoder()
        self.frame_bytes_max = frame_bytes_max

    def encode(self, message: object) -> bytes:
        """A whole frame, length included."""
        body = bytes([self._numbers[type(message)]]) + self._encoder.encode(message)
        assert len(body) <= self.frame_bytes_max, "a frame over the limit was built"
        return len(body).to_bytes(HEADER_BYTES, "big") + body

    def decode(self, body: bytes) -> Any:
        """The message in the body of a frame; raises Malformed."""
        if not body or body[0] >= len(self._decoders):
            raise Malformed("frame.kind", "unknown kind")
        try:
            return self._decoders[body[0]].decode(body[1:])
        except msgspec.DecodeError as bad:  # ValidationError is one of its kind
            raise Malformed("frame.body", str(bad)) from bad


class FrameBuffer:
    """Cuts a byte stream into frame bodies. Invariant: what is kept is shorter than one frame."""

    def __init__(self, frame_bytes_max: int) -> None:
        self._data = bytearray()
        self._frame_bytes_max = frame_bytes_max

    def feed(self, data: bytes) -> list[bytes]:
        """Add bytes; returns the bodies that are complete now. Raises Malformed on a length over the limit."""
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
