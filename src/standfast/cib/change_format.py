"""Requests to change the CIB, and their wire format.

An Operation is one of Pacemaker's CIB requests (see apply_change.py). A Change is an atomic batch of operations. It carries
everything that a node needs to apply it exactly as the other nodes do.

Long messages are compressed, to about a tenth of their size. The first byte is 0 for plain data and 1 for zlib. The
decompressed size is limited, so that a small message cannot exhaust memory.
"""

from __future__ import annotations

import zlib
from enum import StrEnum
from typing import Any

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.decoding import DECODE_ERRORS
from standfast.cib.cib_document import XML_BYTES_MAX
from standfast.cib.refusal import CibExitCode, refused

COMPRESSION_THRESHOLD_BYTES = 4096
"""Data shorter than this is not compressed, because the saving is not worth the time."""

ZLIB_LEVEL = 1  # The fastest level: on CIBs, three times as fast as level 6, for 10% more bytes.

_UNCOMPRESSED_FORMAT_PREFIX = b"\0"
_ZLIB_FORMAT_PREFIX = b"\1"


def compress_if_large(data: bytes) -> bytes:
    """Return `data` with a one-byte format prefix, compressed if it is long."""
    if len(data) < COMPRESSION_THRESHOLD_BYTES:
        return _UNCOMPRESSED_FORMAT_PREFIX + data
    return _ZLIB_FORMAT_PREFIX + zlib.compress(data, ZLIB_LEVEL)


def decompress_if_needed(data: bytes, limit_bytes: int) -> bytes:
    """Reverse `compress_if_large`. Raise Malformed if the data is invalid or expands to more than `limit_bytes`."""
    kind = data[:1]
    body = data[1:]
    if kind == _UNCOMPRESSED_FORMAT_PREFIX:
        if len(body) > limit_bytes:
            raise Malformed("packed", f"{len(body)} bytes are over the limit of {limit_bytes}")
        return body
    if kind != _ZLIB_FORMAT_PREFIX:
        raise Malformed("packed", "an unknown kind of packing")
    opener = zlib.decompressobj()
    try:
        plain = opener.decompress(body, limit_bytes + 1)
    except zlib.error as bad:
        raise Malformed("packed", str(bad)) from None
    if len(plain) > limit_bytes:
        raise Malformed("packed", f"grows over the limit of {limit_bytes} bytes")
    if not opener.eof or opener.unused_data:
        raise Malformed("packed", "truncated, or followed by extra data")
    return plain


CHANGE_BYTES_MAX = 1_000_000
"""The maximum size of an encoded CIB change.

Together with the header that the controller adds, a change must fit into one engine message (1 MiB). Long changes are
compressed, so about ten times as much XML fits.
"""

OPERATIONS_PER_CHANGE_MAX = 4096
XPATH_CHARS_MAX = 1024
ORIGIN_OR_SCOPE_NAME_CHARS_MAX = 255


class OpKind(StrEnum):
    """The kinds of CIB request. The values are Pacemaker's names without the `cib_` prefix."""

    QUERY = "query"
    CREATE = "create"
    MODIFY = "modify"
    REPLACE = "replace"
    DELETE = "delete"
    PATCH = "patch"
    BUMP = "bump"
    ERASE = "erase"


class Operation(msgspec.Struct, frozen=True, omit_defaults=True):
    """One CIB request.

    `scope` names a section (`resources`, `status`, `configuration`, ...); `cib` or "" means the whole document. `xpath`
    selects elements instead of `scope`. `xml` is the input: one element, or a `diff` for PATCH.

    With `allow_create`, MODIFY adds a missing element. With `multiple`, an XPath applies to all matches, not only the first.
    With `force`, REPLACE accepts a document with a lower version, and the result gets a version above both.
    """

    kind: OpKind
    scope: str = ""
    xpath: str = ""
    xml: str = ""
    allow_create: bool = False
    multiple: bool = False
    force: bool = False


class Origin(msgspec.Struct, frozen=True, omit_defaults=True):
    """Who made a CIB change, and when: user, client program, node name, and that node's wall clock in Unix seconds.

    When the configuration changes, these values are written into the attributes of the `<cib>` element. The time is sent with
    the change, so that every node writes the same date.

    `level` is the protocol version that the cluster used when the change was sent. Every node applies the change by that
    version's rules (base/releases.py).
    """

    user: str = ""
    client: str = ""
    node: str = ""
    now_s: int = 0
    level: int = 1


class Change(msgspec.Struct, frozen=True):
    """A batch of operations that is applied atomically, in order."""

    operations: tuple[Operation, ...]
    origin: Origin


def operation_from_json(json_value: Any, *, force: bool = False) -> Operation:
    """Build an Operation from its JSON object in an API request. Raise Refused (exit code 64) if the object is invalid.

    The keys are `kind` and, optionally, `scope`, `xpath`, `xml`, `allow_create` and `multiple`.
    """
    if not isinstance(json_value, dict):
        raise refused("bad-request", CibExitCode.USAGE, "an operation is an object")
    kind = json_value.get("kind")
    if kind not in [k.value for k in OpKind if k is not OpKind.QUERY]:
        raise refused("bad-request", CibExitCode.USAGE, f"{kind!r} is not an operation")
    texts = {name: json_value.get(name, "") for name in ("scope", "xpath", "xml")}
    wrong = [name for name, value in texts.items() if not isinstance(value, str)]
    if wrong:
        raise refused("bad-request", CibExitCode.USAGE, f"{wrong[0]} is a text")
    creates = json_value.get("allow_create") is True
    multiple = json_value.get("multiple") is True
    return Operation(OpKind(kind), **texts, allow_create=creates, multiple=multiple, force=force)


def check_change_limits(change: Change) -> None:
    """Raise Refused if the change exceeds a limit. Its XML is not parsed until the change is applied."""
    if not 0 < len(change.operations) <= OPERATIONS_PER_CHANGE_MAX:
        raise refused(
            "bad-change",
            CibExitCode.USAGE,
            f"a change of {len(change.operations)} operations",
            f"1 to {OPERATIONS_PER_CHANGE_MAX}",
        )
    if not 0 <= change.origin.now_s < 2**35:
        raise refused("bad-change", CibExitCode.USAGE, f"the time {change.origin.now_s} is out of range")
    for name in (change.origin.user, change.origin.client, change.origin.node):
        if len(name) > ORIGIN_OR_SCOPE_NAME_CHARS_MAX or not name.isprintable():
            raise refused("bad-change", CibExitCode.USAGE, f"a name that is too long or not printable: {name[:40]!r}")
    for operation in change.operations:
        if len(operation.xpath) > XPATH_CHARS_MAX:
            raise refused("xpath-too-long", CibExitCode.USAGE, f"an XPath of more than {XPATH_CHARS_MAX} characters")
        if len(operation.scope) > ORIGIN_OR_SCOPE_NAME_CHARS_MAX:
            raise refused("unknown-scope", CibExitCode.USAGE, f"a scope of more than {ORIGIN_OR_SCOPE_NAME_CHARS_MAX} characters")


def encode_change(change: Change) -> bytes:
    """Encode a change for the wire. Raise Refused if it exceeds a limit or does not fit into one message."""
    check_change_limits(change)
    try:
        data = compress_if_large(msgspec.msgpack.encode(change))
    except UnicodeEncodeError:
        raise refused("not-utf-8", CibExitCode.DATA, "the change contains text that cannot be encoded as UTF-8") from None
    if len(data) > CHANGE_BYTES_MAX:
        why = f"{len(data)} bytes after compression, {CHANGE_BYTES_MAX} are allowed"
        raise refused(
            "change-too-large", CibExitCode.DATA, "the change does not fit into one message", why, "send it in several parts"
        )
    return data


def decode_change(data: bytes) -> Change:
    """Decode a change from the wire. Raise Malformed if the data is invalid."""
    if len(data) > CHANGE_BYTES_MAX:
        raise Malformed("change", f"{len(data)} bytes are over the limit of {CHANGE_BYTES_MAX}")
    try:
        change = msgspec.msgpack.decode(decompress_if_needed(data, XML_BYTES_MAX), type=Change)
    except DECODE_ERRORS as bad:
        raise Malformed("change", str(bad)[:200]) from None
    if not 0 < len(change.operations) <= OPERATIONS_PER_CHANGE_MAX:
        raise Malformed("change", f"{len(change.operations)} operations")
    return change
