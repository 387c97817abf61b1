"""Tests the SBD disk format against the bytes that Debian 12's `sbd create`, `allocate` and `message` wrote to a loop device."""

from __future__ import annotations

import random

import pytest

from standfast.base.byte_reader import Malformed
from standfast.sbd.disk_format import (
    Header,
    Mailbox,
    Message,
    encode_header_sector,
    encode_mailbox_sector,
    encode_slot_sector,
    is_same_node_name,
    parse_header,
    parse_mailbox,
    parse_slot_owner,
)

UUID = bytes.fromhex("0123456789abcdef0123456789abcdef")
CREATED = bytes.fromhex("5342445f5342445f 02ff0000 00000200 00000005 00000002 00000001 0000000a 01") + UUID


def test_header_bytes_match_those_written_by_sbd_create() -> None:
    header = Header(512, uuid=UUID)
    assert encode_header_sector(header) == CREATED.ljust(512, b"\0")
    assert parse_header(encode_header_sector(header)) == header
    assert header.uuid_text == "01234567-89ab-cdef-0123-456789abcdef"


def test_sbd_header_without_a_uuid_is_parsed() -> None:
    old = bytearray(encode_header_sector(Header(512, uuid=UUID)))
    old[32] = 0
    assert parse_header(bytes(old)).uuid_text == ""
    assert parse_header(bytes(old)).minor_version == 0


@pytest.mark.parametrize(
    ("at", "byte", "said"), [(0, 0, "not an SBD disk"), (8, 3, "only 2 is known"), (14, 0x10, "but the device has 512")]
)
def test_invalid_sbd_header_is_rejected_with_the_reason(at: int, byte: int, said: str) -> None:
    data = bytearray(encode_header_sector(Header(512, uuid=UUID)))
    data[at] = byte
    with pytest.raises(Malformed, match=said):
        parse_header(bytes(data))


def test_slot_and_mailbox_sectors_match_the_sbd_format() -> None:
    assert encode_slot_sector("node1", 512) == b"\1node1".ljust(512, b"\0")
    assert parse_slot_owner(encode_slot_sector("node1", 512)) == "node1"
    assert parse_slot_owner(encode_slot_sector("", 4096)) == ""
    assert encode_mailbox_sector(Mailbox(Message.RESET, "node2"), 512) == b"\2node2".ljust(512, b"\0")
    assert parse_mailbox(b"\2node2".ljust(512, b"\0")) == Mailbox(Message.RESET, "node2")
    assert is_same_node_name("Node1", "nODE1")


def test_slot_name_is_limited_to_63_bytes() -> None:
    longest = "n" * 63
    assert parse_slot_owner(encode_slot_sector(longest, 512)) == longest
    with pytest.raises(Malformed, match="longer than the 63 bytes"):
        encode_slot_sector("n" * 64, 512)


def test_unknown_mailbox_message_code_is_parsed_without_an_error() -> None:
    assert parse_mailbox(bytes([77]).ljust(512, b"\0")).word == "undefined"
    assert parse_mailbox(bytes([200]).ljust(512, b"\0")).message == Message.CLEAR


def test_parsing_a_corrupted_sector_raises_only_the_malformed_exception() -> None:
    chance = random.Random(7)
    for _ in range(2000):
        data = bytearray(encode_header_sector(Header(512, uuid=UUID)))
        for _ in range(chance.randrange(4)):
            data[chance.randrange(60)] = chance.randrange(256)
        parse_slot_owner(bytes(data)), parse_mailbox(bytes(data)).word
        try:
            parse_header(bytes(data))
        except Malformed:
            continue
