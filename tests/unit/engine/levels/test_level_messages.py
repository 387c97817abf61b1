"""Tests that messages recorded from an earlier release can be decoded, and encoded again in a form which it can read."""

from __future__ import annotations

from pathlib import Path
from typing import Any, get_args

import msgspec
import pytest

from standfast.base.releases import LOWEST_PROTOCOL_LEVEL
from standfast.cib import change_format, cib_effects
from standfast.controller import manager_messages
from standfast.engine import packet_format

LINES = (Path(__file__).parent / "level_2.txt").read_text().splitlines()
LEVEL_2 = [(kind, name, bytes.fromhex(data)) for kind, name, data in (line.split() for line in LINES if line[0] != "#")]
"""The messages that release 0.2.0 wrote, as (kind, name, bytes)."""

ADDED_UP_TO_LOWEST_LEVEL = (
    manager_messages.RelayRemoteNodeCommand,
    manager_messages.RemoteOperationEnded,
    manager_messages.MergeFinished,
    manager_messages.ActionsHeld,
)


def of_kind(kind: str) -> list[Any]:
    return [pytest.param(data, id=name) for this, name, data in LEVEL_2 if this == kind]


def holds(ours: object, released: object) -> bool:
    """Return True if `ours` contains everything in `released`. Extra fields are allowed, because an older reader ignores them."""
    if isinstance(released, dict):
        return isinstance(ours, dict) and all(key in ours and holds(ours[key], value) for key, value in released.items())
    if isinstance(released, list):
        return isinstance(ours, list) and len(ours) == len(released) and all(map(holds, ours, released))
    return ours == released


@pytest.mark.parametrize("written", of_kind("record"))
def test_engine_records_of_earlier_releases_round_trip_byte_for_byte(written: bytes) -> None:
    _, (record,) = packet_format.read_packet(packet_format.write_packet(1, [written]))
    assert packet_format.write_record(record) == written


@pytest.mark.parametrize("written", of_kind("manager"))
def test_manager_messages_of_earlier_releases_keep_their_fields_when_encoded_again(written: bytes) -> None:
    ours = manager_messages.encode(manager_messages.decode(written))
    assert holds(msgspec.msgpack.decode(ours), msgspec.msgpack.decode(written))


@pytest.mark.parametrize("written", of_kind("cib"))
def test_cib_messages_of_earlier_releases_keep_their_fields_when_encoded_again(written: bytes) -> None:
    ours = cib_effects.encode_message(cib_effects.decode_message(written))
    assert holds(msgspec.msgpack.decode(ours), msgspec.msgpack.decode(written))


@pytest.mark.parametrize("written", of_kind("change"))
def test_cib_changes_of_earlier_releases_round_trip_byte_for_byte(written: bytes) -> None:
    assert change_format.encode_change(change_format.decode_change(written)) == written


def test_every_new_message_type_declares_its_minimum_protocol_level() -> None:
    """A new record or event without a minimum level would be sent to older nodes, which would drop the whole packet."""
    kinds = {data[0] for kind, _, data in LEVEL_2 if kind == "record"}
    new = [record for record, (kind, _) in packet_format._WRITERS.items() if kind not in kinds]
    assert [
        each.__name__ for each in new if packet_format.SINCE_LEVEL.get(each, LOWEST_PROTOCOL_LEVEL) <= LOWEST_PROTOCOL_LEVEL
    ] == []

    messages = [msgspec.msgpack.decode(data) for kind, _, data in LEVEL_2 if kind == "manager"]
    tags = {(message["order"] or message["news"] or {}).get("type") for message in messages}
    ours = (*get_args(manager_messages.NodeCommand), *get_args(manager_messages.ManagerEvent))
    new = [each for each in ours if each.__struct_config__.tag not in tags and each not in ADDED_UP_TO_LOWEST_LEVEL]
    assert [
        each.__name__ for each in new if manager_messages.MINIMUM_LEVEL.get(each, LOWEST_PROTOCOL_LEVEL) <= LOWEST_PROTOCOL_LEVEL
    ] == []
