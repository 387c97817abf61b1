"""Tests for the envelope in which managers exchange history entries, secrets, connections and log lines."""

from __future__ import annotations

import pytest

from standfast.base.byte_reader import Malformed
from standfast.base.side_messages import PiggybackedMessageCodec


def test_message_encoding_is_byte_identical_to_that_of_earlier_releases():
    codec = PiggybackedMessageCodec("record", int)
    payload = b"E\x84\xa6record\xc4\x01\x07\xa6sender\x02\xa6number\x00\xa4view\x05"
    assert codec.encode(7, 2, 5) == payload
    assert payload.startswith(codec.prefix)
    assert codec.decode(payload) == 7


def test_error_for_a_message_of_the_wrong_type_does_not_reveal_its_contents():
    with pytest.raises(Malformed) as refused:
        PiggybackedMessageCodec("secrets", int).decode(PiggybackedMessageCodec("secrets", str).encode("hunter2", 2, 5))
    assert "hunter2" not in str(refused.value)
