"""Tests for the wire format of CIB changes and replica messages, including size limits and invalid input."""

from __future__ import annotations

import zlib

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from standfast.base.byte_reader import Malformed
from standfast.base.report import Refused
from standfast.cib.change_format import (
    CHANGE_BYTES_MAX,
    OPERATIONS_PER_CHANGE_MAX,
    Change,
    Operation,
    OpKind,
    Origin,
    compress_if_large,
    decode_change,
    decompress_if_needed,
    encode_change,
)
from standfast.cib.cib_effects import MESSAGE_BYTES_MAX, Hello, LastProcessedChange, SnapshotPart, decode_message, encode_message
from tests.repeats import examples

CHANGE = Change(
    (
        Operation(OpKind.MODIFY, "status", xml='<a id="1"/>', allow_create=True),
        Operation(OpKind.DELETE, xpath="//a", multiple=True),
    ),
    Origin("root", "crm", "n1", 1596896556),
)
HELLO = Hello(4, (0, 0, 0), 2**64 - 1, 3, 2, (0, 5, 1), "d" * 64, True, (3,), (LastProcessedChange(1, 2, 3),))


@pytest.mark.parametrize("change", [CHANGE, Change((Operation(OpKind.REPLACE, xml="<x>" + "é" * 300_000 + "</x>"),), Origin())])
def test_change_survives_encoding_and_decoding(change: Change) -> None:
    assert decode_change(encode_change(change)) == change


@pytest.mark.parametrize("message", [HELLO, SnapshotPart(4, "d" * 64, 1, 3, b"\0abc")])
def test_replica_message_survives_encoding_and_decoding(message: Hello | SnapshotPart) -> None:
    assert decode_message(encode_message(message)) == message


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (Change((), Origin()), "0 operations"),
        (Change((Operation(OpKind.BUMP),) * (OPERATIONS_PER_CHANGE_MAX + 1), Origin()), "operations"),
        (Change((Operation(OpKind.BUMP),), Origin(now_s=-1)), "out of range"),
        (Change((Operation(OpKind.BUMP),), Origin(user="a\nb")), "printable"),
        (Change((Operation(OpKind.BUMP),), Origin(node="x" * 256)), "too long"),
        (Change((Operation(OpKind.DELETE, xpath="/" * 1025),), Origin()), "XPath"),
        (Change((Operation(OpKind.DELETE, "s" * 256),), Origin()), "scope"),
        (Change((Operation(OpKind.MODIFY, xml="\ud800"),), Origin()), "UTF-8"),
    ],
)
def test_encoding_refuses_a_change_that_exceeds_a_limit(change: Change, words: str) -> None:
    with pytest.raises(Refused) as caught:
        encode_change(change)
    assert words in str(caught.value)


@pytest.mark.slow
def test_change_too_large_for_one_message_is_refused() -> None:
    noise = "".join(chr(33 + zlib.crc32(b"%d" % number) % 90) for number in range(2_000_000))
    with pytest.raises(Refused) as caught:
        encode_change(Change((Operation(OpKind.MODIFY, xml=noise),), Origin()))
    assert "several parts" in str(caught.value)


@pytest.mark.parametrize(
    "data",
    [
        b"", b"\0", b"\2abc", b"\1abc", b"\0\xc1", b"\0\x80", b"\0" * CHANGE_BYTES_MAX + b"\0\0",
        b"\0" + msgspec.msgpack.encode({"operations": [], "origin": {}}),
        b"\0" + msgspec.msgpack.encode({"operations": [{"kind": "dance"}], "origin": {}}),
        b"\0" + b"\x91" * 5000,
        b"\1" + zlib.compress(b"x" * (33 * 1024 * 1024)),
        encode_change(CHANGE) + b"\0",
    ],
)  # fmt: skip
def test_invalid_encoded_change_is_rejected_as_malformed(data: bytes) -> None:
    with pytest.raises(Malformed):
        decode_change(data)


def replaced(**fields: object) -> bytes:
    return msgspec.msgpack.encode({"type": "hello", **msgspec.to_builtins(HELLO), **fields})


@pytest.mark.parametrize(
    "data",
    [
        b"", b"\xc1", b"\0" * (MESSAGE_BYTES_MAX + 1), msgspec.msgpack.encode({"type": "other"}),
        replaced(view=-1), replaced(digest="d"), replaced(version=(0, -1, 0)), replaced(version=(0, 2**31, 0)),
        replaced(lineage=-5), replaced(session=-1), replaced(serial=-1), replaced(absent=[1] * 400), replaced(absent=["a"]),
        encode_message(SnapshotPart(1, "d" * 64, 3, 3, b"")), encode_message(SnapshotPart(1, "d" * 64, 0, 10**6, b"")),
        encode_message(SnapshotPart(1, "d" * 64, 0, 0, b"")),
    ],
)  # fmt: skip
def test_invalid_replication_message_is_rejected_as_malformed(data: bytes) -> None:
    with pytest.raises(Malformed):
        decode_message(data)


@settings(max_examples=examples(300), deadline=None)
@given(
    st.binary(max_size=80)
    | st.builds(lambda at, junk: encode_message(HELLO)[:at] + junk, st.integers(0, 90), st.binary(max_size=9))
)
def test_random_bytes_are_decoded_or_rejected_as_malformed(data: bytes) -> None:
    for read in (decode_change, decode_message):
        try:
            read(data)
        except Malformed:
            continue


@given(st.binary(max_size=9000))
def test_compressed_data_round_trips_and_is_rejected_above_the_size_limit(data: bytes) -> None:
    assert decompress_if_needed(compress_if_large(data), 9000) == data
    with pytest.raises(Malformed):
        decompress_if_needed(compress_if_large(data + b"x" * 9000), 8999)
