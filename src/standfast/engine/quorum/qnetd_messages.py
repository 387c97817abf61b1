"""Encoding and decoding of the messages between a cluster node and corosync-qnetd.

Owns: the format (corosync-qdevice, qdevices/msg.h and tlv.h). Does not own: the sequence of messages.

    message = type u16, length u32 of what follows, options;  option = type u16, length u16, value.  All big endian.

Unknown options are skipped, as in corosync-qdevice, because a newer server may send more of them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import NamedTuple, TypeVar

from standfast.base.byte_reader import Malformed, Reader, Writer
from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId

MESSAGE_BYTES_MAX = 1 << 15
"""The server's default limit for a message (max_client_send_size). Real replies have about 100 bytes."""
HEADER_BYTES = 6

_E = TypeVar("_E", bound=IntEnum)


class MessageKind(IntEnum):
    """The type of a message."""

    PREINIT = 0
    PREINIT_REPLY = 1
    STARTTLS = 2
    INIT = 3
    INIT_REPLY = 4
    SERVER_ERROR = 5
    SET_OPTION = 6
    SET_OPTION_REPLY = 7
    ECHO_REQUEST = 8
    ECHO_REPLY = 9
    NODE_LIST = 10
    NODE_LIST_REPLY = 11
    ASK_FOR_VOTE = 12
    ASK_FOR_VOTE_REPLY = 13
    VOTE_INFO = 14
    VOTE_INFO_REPLY = 15
    HEURISTICS_CHANGE = 16
    HEURISTICS_CHANGE_REPLY = 17


class OptionType(IntEnum):
    """The type of a type-length-value field (an option) in a message."""

    NUMBER = 0
    CLUSTER_NAME = 1
    TLS = 2
    CERTIFICATE_REQUIRED = 3
    MESSAGES = 4
    OPTIONS = 5
    ERROR = 6
    REQUEST_BYTES_MAX = 7
    REPLY_BYTES_MAX = 8
    NODE = 9
    ALGORITHMS = 10
    ALGORITHM = 11
    HEARTBEAT = 12
    RING = 13
    CONFIG_VERSION = 14
    DATA_CENTER = 15
    NODE_STATE = 16
    NODE_INFO = 17
    LIST_KIND = 18
    VOTE = 19
    QUORATE = 20
    TIE_BREAKER = 21
    HEURISTICS = 22
    KEEP_ACTIVE = 23


class TlsSupport(IntEnum):
    """The server's support for TLS."""

    UNSUPPORTED = 0
    SUPPORTED = 1
    REQUIRED = 2


class Algorithm(IntEnum):
    """The algorithm by which the server chooses the partition that gets its vote."""

    TEST = 0
    FFSPLIT = 1
    TWO_NODE_LMS = 2
    LMS = 3


class NodeListKind(IntEnum):
    """The type of the node list in a NODE_LIST message."""

    CONFIGURED = 0
    RECONFIGURED = 1
    MEMBERSHIP = 2
    QUORUM = 3


class Vote(IntEnum):
    """The vote in a message from the server."""

    UNDEFINED = 0
    ACK = 1
    NACK = 2
    ASK_LATER = 3
    WAIT = 4
    NO_CHANGE = 5


class HeuristicsResult(IntEnum):
    """The result of a node's health checks. In a tie, the partition with more passed checks gets the vote."""

    UNDEFINED = 0
    PASSED = 1
    FAILED = 2


class ServerError(IntEnum):
    """The error code in a reply from the server."""

    NONE = 0
    UNSUPPORTED_NEEDED_MESSAGE = 1
    UNSUPPORTED_NEEDED_OPTION = 2
    TLS_REQUIRED = 3
    UNSUPPORTED_MESSAGE = 4
    MESSAGE_TOO_LONG = 5
    PREINIT_REQUIRED = 6
    OPTION_MISSING = 7
    UNEXPECTED_MESSAGE = 8
    UNREADABLE = 9
    INTERNAL = 10
    INIT_REQUIRED = 11
    UNSUPPORTED_ALGORITHM = 12
    HEARTBEAT = 13
    UNSUPPORTED_ALGORITHM_MESSAGE = 14
    OTHER_TIE_BREAKER = 15
    OTHER_ALGORITHM = 16
    DUPLICATE_NODE = 17
    CONFIG_LIST = 18
    MEMBERSHIP_LIST = 19


class QnetdRingId(NamedTuple):
    """The id of a membership view. It is the same on all members."""

    node: int
    seq: int


class TieBreaker(NamedTuple):
    """Says which node's partition gets the vote in a tie.

    `mode` is 1 for the lowest node id, 2 for the highest, and 3 for the node given in `node`.
    """

    mode: int
    node: int = 0


LOWEST_NODE_TIE_BREAKER = TieBreaker(1)
HIGHEST_NODE_TIE_BREAKER = TieBreaker(2)


def parse_tie_breaker(setting: str) -> TieBreaker:
    """Parse the tie_breaker setting of corosync.conf: "lowest", "highest" or a node id."""
    return {"lowest": LOWEST_NODE_TIE_BREAKER, "highest": HIGHEST_NODE_TIE_BREAKER}.get(setting) or TieBreaker(3, int(setting))


@dataclass(frozen=True, slots=True)
class ServerMessage:
    """A decoded message from the server. Options that it lacks are None or empty."""

    kind: MessageKind
    number: int | None = None
    tls: TlsSupport | None = None
    is_certificate_required: bool = False
    error: ServerError | None = None
    options: frozenset[int] = frozenset()
    algorithms: frozenset[int] = frozenset()
    list_kind: NodeListKind | None = None
    ring: QnetdRingId | None = None
    vote: Vote | None = None


# ---- to the server ---------------------------------------------------------------------------------------------------


def encode_message(kind: MessageKind, sequence_number: int, *options: tuple[OptionType, bytes]) -> bytes:
    """Encode a message with the given sequence number and options."""
    body = Writer()
    for option, value in ((OptionType.NUMBER, sequence_number.to_bytes(4, "big")), *options):
        body.u16(option).u16(len(value)).raw(value)
    written = body.done()
    return Writer().u16(kind).u32(len(written)).raw(written).done()


def encode_ring_option(ring: QnetdRingId) -> tuple[OptionType, bytes]:
    """Encode the option that identifies a membership view."""
    return OptionType.RING, Writer().u32(ring.node).u64(ring.seq).done()


def _encode_u16_list(kinds: Iterable[IntEnum]) -> bytes:
    return b"".join(kind.to_bytes(2, "big") for kind in kinds)


def encode_preinit(sequence_number: int, cluster_name: str) -> bytes:
    """Encode PREINIT, the first message of a connection."""
    return encode_message(MessageKind.PREINIT, sequence_number, (OptionType.CLUSTER_NAME, cluster_name.encode()))


def encode_starttls(sequence_number: int) -> bytes:
    """Encode STARTTLS, the last plaintext message before the TLS handshake."""
    return encode_message(MessageKind.STARTTLS, sequence_number)


def encode_init(
    sequence_number: int, node: NodeId, algorithm: Algorithm, heartbeat_ms: int, tie_breaker: TieBreaker, ring: QnetdRingId
) -> bytes:
    """Encode INIT, which identifies this node. The server drops a node that is silent for 1.5 times `heartbeat_ms`."""
    return encode_message(
        MessageKind.INIT,
        sequence_number,
        (OptionType.MESSAGES, _encode_u16_list(MessageKind)),
        (OptionType.OPTIONS, _encode_u16_list(OptionType)),
        (OptionType.NODE, node.to_bytes(4, "big")),
        (OptionType.ALGORITHM, algorithm.to_bytes(2, "big")),
        (OptionType.HEARTBEAT, heartbeat_ms.to_bytes(4, "big")),
        (OptionType.TIE_BREAKER, Writer().u8(tie_breaker.mode).u32(tie_breaker.node).done()),
        encode_ring_option(ring),
    )


def encode_keep_active_partition(sequence_number: int, *, is_on: bool) -> bytes:
    """Encode the request to prefer the partition that already has the vote. The server must support OptionType.KEEP_ACTIVE."""
    return encode_message(MessageKind.SET_OPTION, sequence_number, (OptionType.KEEP_ACTIVE, bytes([is_on])))


def encode_heartbeat_interval(sequence_number: int, heartbeat_ms: int) -> bytes:
    """Encode the request to replace the heartbeat interval that INIT has announced."""
    return encode_message(MessageKind.SET_OPTION, sequence_number, (OptionType.HEARTBEAT, heartbeat_ms.to_bytes(4, "big")))


def encode_configured_nodes(
    sequence_number: int, nodes: Iterable[NodeId], config_version: int, *, is_first: bool = True
) -> bytes:
    """Encode the nodelist of corosync.conf. `is_first` is True for the first such list on a connection."""
    version = ((OptionType.CONFIG_VERSION, config_version.to_bytes(8, "big")),) if config_version else ()
    kind = OptionType.LIST_KIND, bytes([NodeListKind.CONFIGURED if is_first else NodeListKind.RECONFIGURED])
    return encode_message(MessageKind.NODE_LIST, sequence_number, kind, *version, *_encode_node_options(nodes))


def encode_membership(sequence_number: int, ring: QnetdRingId, nodes: Iterable[NodeId], heuristics: HeuristicsResult) -> bytes:
    """Encode the current membership view. The server's vote applies only to this view."""
    kind = OptionType.LIST_KIND, bytes([NodeListKind.MEMBERSHIP])
    # The server rejects the value UNDEFINED, so omit the option if there are no heuristics.
    checks = ((OptionType.HEURISTICS, bytes([heuristics])),) if heuristics else ()
    return encode_message(
        MessageKind.NODE_LIST, sequence_number, kind, encode_ring_option(ring), *checks, *_encode_node_options(nodes)
    )


def _encode_node_options(nodes: Iterable[NodeId]) -> Iterator[tuple[OptionType, bytes]]:
    for node in nodes:
        yield OptionType.NODE_INFO, Writer().u16(OptionType.NODE).u16(4).u32(node).done()


def encode_echo_request(sequence_number: int) -> bytes:
    """Encode an echo request, which serves as the heartbeat."""
    return encode_message(MessageKind.ECHO_REQUEST, sequence_number)


def encode_vote_info_reply(sequence_number: int) -> bytes:
    """Encode the acknowledgement of VOTE_INFO, the message in which the server grants or withdraws its vote.

    The server grants its vote to one partition only after the nodes of the other partitions have acknowledged that they lose it.
    """
    return encode_message(MessageKind.VOTE_INFO_REPLY, sequence_number)


# ---- from the server -------------------------------------------------------------------------------------------------


class MessageStreamParser:
    """Splits the server's byte stream into messages. It buffers less than one message, so its size is bounded."""

    __slots__ = ("_buffer",)

    def __init__(self) -> None:
        self._buffer = b""

    def feed(self, data: bytes) -> list[ServerMessage]:
        """Append `data` and return the complete messages. Raise Malformed if one is invalid."""
        self._buffer += data
        answers = []
        while len(self._buffer) >= HEADER_BYTES:
            header = Reader(self._buffer[:HEADER_BYTES])
            kind, length = header.u16("type"), header.u32("length", MESSAGE_BYTES_MAX)
            if len(self._buffer) < HEADER_BYTES + length:
                break
            body, self._buffer = self._buffer[HEADER_BYTES : HEADER_BYTES + length], self._buffer[HEADER_BYTES + length :]
            answers.append(decode_server_message(kind, body))
        return answers


def read_options(body: bytes) -> list[tuple[int, bytes]]:
    """Return the (type, value) options of a message in order. Raise Malformed if they are truncated."""
    found: list[tuple[int, bytes]] = []
    reader = Reader(body)
    while reader.bytes_left:
        option = reader.u16("option")
        found.append((option, reader.take("value", reader.u16("option's length"))))
    return found


def decode_server_message(kind: int, body: bytes) -> ServerMessage:
    """Decode the body of a server message. Raise Malformed if it is invalid."""
    found = dict(read_options(body))
    ring = found.get(OptionType.RING)
    return ServerMessage(
        _enum_member(MessageKind, kind, "type"),
        _decode_int_option(found, OptionType.NUMBER, 4),
        _decode_enum_option(TlsSupport, found, OptionType.TLS, 1),
        bool(_decode_int_option(found, OptionType.CERTIFICATE_REQUIRED, 1)),
        _decode_enum_option(ServerError, found, OptionType.ERROR, 2),
        _decode_u16_set_option(found, OptionType.OPTIONS),
        _decode_u16_set_option(found, OptionType.ALGORITHMS),
        _decode_enum_option(NodeListKind, found, OptionType.LIST_KIND, 1),
        None if ring is None else decode_ring_id(ring),
        _decode_enum_option(Vote, found, OptionType.VOTE, 1),
    )


def decode_ring_id(value: bytes) -> QnetdRingId:
    """Decode the value of OptionType.RING. Raise Malformed if it is invalid."""
    reader = Reader(value)
    ring = QnetdRingId(reader.u32("ring's node"), reader.u64("ring's sequence"))
    reader.end()
    return ring


def _decode_int_option(options: dict[int, bytes], option: OptionType, size: int) -> int | None:
    value = options.get(option)
    if value is None:
        return None
    if len(value) != size:
        raise Malformed(option.name, f"{len(value)} bytes instead of {size}")
    return int.from_bytes(value, "big")


def _decode_u16_set_option(options: dict[int, bytes], option: OptionType) -> frozenset[int]:
    value = options.get(option, b"")
    if len(value) % 2:
        raise Malformed(option.name, f"{len(value)} bytes are not a list of u16")
    return frozenset(int.from_bytes(value[at : at + 2], "big") for at in range(0, len(value), 2))


def _decode_enum_option(enum_class: type[_E], options: dict[int, bytes], option: OptionType, size: int) -> _E | None:
    value = _decode_int_option(options, option, size)
    return None if value is None else _enum_member(enum_class, value, option.name)


def _enum_member(enum_class: type[_E], value: int, field: str) -> _E:
    try:
        return enum_class(value)
    except ValueError:
        raise Malformed(field, f"{value} is unknown") from None
