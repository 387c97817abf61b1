"""Encodes the messages that managers exchange without involving the controller, such as history entries and secrets.

Such a "side message" travels as an extra field in an ordinary manager message (controller/manager_messages.py). The controller
of every release ignores unknown fields, so it sees an empty message. The extra field comes first, and its name identifies the
kind of side message.
"""

from __future__ import annotations

from typing import Any, Generic, TypeVar

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.ids import NodeId

MANAGER_MESSAGE_PREFIX = b"E"
"""The first byte of each payload that managers exchange, except for the messages that replicate the CIB."""

MessageT = TypeVar("MessageT")


class PiggybackedMessageCodec(Generic[MessageT]):
    """Encodes and decodes one kind of message that managers exchange without involving the controller.

    The message travels in the extra field `field_name` of an ordinary manager message.
    """

    def __init__(self, field_name: str, message_type: Any) -> None:
        self._field_name = field_name
        fields = [(field_name, bytes), ("sender", int), ("number", int), ("view", int)]
        self._envelope_type = msgspec.defstruct("Envelope", fields)
        self._envelope_decoder = msgspec.msgpack.Decoder(self._envelope_type)
        self._message_decoder: msgspec.msgpack.Decoder[MessageT] = msgspec.msgpack.Decoder(message_type)
        self.prefix = (
            MANAGER_MESSAGE_PREFIX + b"\x84" + msgspec.msgpack.encode(field_name)
        )  # 0x84: a msgpack map of four entries.
        """Every encoded message of this kind starts with these bytes."""

    def encode(self, message: MessageT, sender: NodeId, view: int) -> bytes:
        """Encode the message as the payload of a broadcast."""
        return MANAGER_MESSAGE_PREFIX + msgspec.msgpack.encode(
            self._envelope_type(msgspec.msgpack.encode(message), sender, 0, view)
        )

    def view_of(self, payload: bytes) -> int:
        """Return the number of the view in which a payload was written. `decode` must have accepted it."""
        envelope: Any = self._envelope_decoder.decode(payload[1:])
        return int(envelope.view)

    def decode(self, payload: bytes) -> MessageT:
        """Decode a payload that starts with `prefix`. Raise Malformed if it is invalid."""
        try:
            return self._message_decoder.decode(getattr(self._envelope_decoder.decode(payload[1:]), self._field_name))
        except DECODE_ERRORS:
            # The decoder's own error text is left out, because it could quote a secret.
            raise Malformed(self._field_name, "the message does not have the expected form") from None
