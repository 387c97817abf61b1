"""The layout of an SBD disk: a header, followed by a name sector and a mailbox sector for each slot.

    sector 0        header
    sector 1 + 2n   the name of the node that owns slot n
    sector 2 + 2n   the mailbox of slot n

Sectors are the device's logical sectors, usually 512 or 4096 bytes. Numbers are big-endian, sectors are padded with zeros, and
there are no checksums. The bytes are the same as `sbd create` writes (ClusterLabs/sbd, src/sbd.h and src/sbd-md.c).
host/sbd_disk.py does the I/O.
"""

from __future__ import annotations

import struct
from enum import IntEnum

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass

SLOT_COUNT = 255
DISK_SECTOR_COUNT = 1 + 2 * SLOT_COUNT
NODE_NAME_BYTES_MAX = 63

_MAGIC = b"SBD_SBD_"
_VERSION = 2
_HEADER_LAYOUT = struct.Struct("!8sBBxxIIIIIB16s")
"""The binary layout of an SBD disk's header.

Its fields are: magic, version, slots, sector size, four timeouts (watchdog, allocate, loop, msgwait), minor version, UUID.
"""


class Message(IntEnum):
    """The messages that can be written to a node's SBD mailbox."""

    CLEAR = 0
    TEST = 1
    RESET = 2
    OFF = 3
    EXIT = 4
    CRASHDUMP = 5

    @property
    def word(self) -> str:
        """Return the message's name as it is typed on the `sbd` command line."""
        return self.name.lower()


MESSAGE_BY_NAME = {message.word: message for message in Message}
FENCING_MESSAGES = (Message.RESET, Message.OFF, Message.CRASHDUMP)


@dataclass(frozen=True, slots=True)
class Header:
    """The header of an SBD disk, with the timeouts that apply to all nodes.

    `uuid` is empty if the disk was created by a version of sbd before 1.2.
    """

    sector_bytes: int
    watchdog_s: int = 5
    allocate_s: int = 2
    loop_s: int = 1
    msgwait_s: int = 10
    uuid: bytes = b""
    slots: int = SLOT_COUNT

    @property
    def minor_version(self) -> int:
        """Return the header's minor version: 1 if it has a UUID, otherwise 0."""
        return int(bool(self.uuid))

    @property
    def uuid_text(self) -> str:
        """Return the UUID in the usual hyphenated form, or "" if there is none."""
        digits = self.uuid.hex()
        if digits:
            return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]))
        return ""


@dataclass(frozen=True, slots=True)
class Mailbox:
    """The content of a node's mailbox on the SBD disk: a message and its sender.

    `message` may be a number that `Message` does not define, after a partial write or from a newer release.
    """

    message: int = Message.CLEAR
    sender: str = ""

    @property
    def word(self) -> str:
        """Return the message's name as `sbd list` shows it."""
        return next((message.word for message in Message if message == self.message), "undefined")


def should_clear_mailbox(message: int, *, is_first: bool, is_old_fencing_kept: bool) -> bool:
    """Return True if a node should clear its SBD mailbox after reading `message` from it.

    A message found on the first read is left over from before this boot, so it is cleared. Only `is_old_fencing_kept`
    preserves a leftover fencing message.

    On later reads, fencing and exit messages are kept, so that an administrator can see why the host went down.
    """
    if is_first:
        return message != Message.CLEAR and not (is_old_fencing_kept and message in FENCING_MESSAGES)
    return message not in (Message.CLEAR, Message.EXIT, *FENCING_MESSAGES)


def slot_sector_number(slot: int) -> int:
    return 1 + 2 * slot


def mailbox_sector_number(slot: int) -> int:
    return 2 + 2 * slot


def encode_header_sector(header: Header) -> bytes:
    times = header.watchdog_s, header.allocate_s, header.loop_s, header.msgwait_s
    data = _HEADER_LAYOUT.pack(_MAGIC, _VERSION, header.slots, header.sector_bytes, *times, header.minor_version, header.uuid)
    return data.ljust(header.sector_bytes, b"\0")


def parse_header(sector: bytes) -> Header:
    """Parse the header sector. Raise Malformed if this is not an SBD disk, or if its version or sector size is wrong."""
    if len(sector) < _HEADER_LAYOUT.size:
        raise Malformed("header", f"{len(sector)} bytes are not a sector")
    magic, version, slots, sector_bytes, watchdog_s, allocate_s, loop_s, msgwait_s, minor, uuid = _HEADER_LAYOUT.unpack_from(
        sector
    )
    if magic != _MAGIC:
        raise Malformed("header", "this is not an SBD disk")
    if version != _VERSION:
        raise Malformed("version", f"{version}, and only {_VERSION} is known")
    if sector_bytes != len(sector):
        raise Malformed("sector size", f"{sector_bytes}, but the device has {len(sector)}")
    return Header(sector_bytes, watchdog_s, allocate_s, loop_s, msgwait_s, uuid if minor else b"", slots)


def encode_slot_sector(node_name: str, sector_bytes: int) -> bytes:
    """Return the sector that assigns a slot to the node `node_name`. An empty name marks the slot as free."""
    return (b"\1" + _encode_name(node_name) if node_name else b"").ljust(sector_bytes, b"\0")


def parse_slot_owner(sector: bytes) -> str:
    """Return the name of the node that owns the slot, or "" if the slot is free."""
    if sector[0]:
        return _decode_name(sector)
    return ""


def encode_mailbox_sector(mailbox: Mailbox, sector_bytes: int) -> bytes:
    return (bytes([mailbox.message]) + _encode_name(mailbox.sender)).ljust(sector_bytes, b"\0")


def parse_mailbox(sector: bytes) -> Mailbox:
    """Parse a mailbox sector. A message byte of 128 or more counts as CLEAR, because sbd reads it as negative and ignores it."""
    return Mailbox(sector[0] if sector[0] < 128 else Message.CLEAR, _decode_name(sector))


def is_same_node_name(name: str, other: str) -> bool:
    return name.lower() == other.lower()


def _encode_name(name: str) -> bytes:
    data = name.encode("utf-8", "surrogateescape")
    if len(data) > NODE_NAME_BYTES_MAX:
        raise Malformed("name", f"{name} is longer than the {NODE_NAME_BYTES_MAX} bytes that sbd has for it")
    return data


def _decode_name(sector: bytes) -> str:
    return sector[1 : 2 + NODE_NAME_BYTES_MAX].split(b"\0", 1)[0].decode("utf-8", "surrogateescape")
