"""The messages on the channel between nodes (host/node_channel.py). The node that connects sends a request first."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from standfast.files.replica_effects import Offer

PIECE_BYTES = 1 << 20
"""Content is read, stored and sent in pieces of this size, so that a large file takes little memory."""
COPIED_BYTES_MAX = 32 << 20
"""The largest file that `crm cluster copy` and `diff` handle without SSH. It travels in one message."""


# ---- Declared files ----


class Subscribe(Struct, frozen=True, tag="subscribe"):
    """Asks for the offers of all declared paths, for as long as the connection lasts."""


class Offered(Struct, frozen=True, tag="offered"):
    """The sender's offer for the declared `path`."""

    path: str
    offer: Offer


class Want(Struct, frozen=True, tag="want"):
    """A subscriber asks for the contents with these SHA-256 digests. The answers repeat `number`."""

    number: int
    path: str
    digests: list[bytes]


class Pieces(Struct, frozen=True, tag="pieces"):
    """Some pieces of the wanted contents, in order, each with its content's digest. Content that the sender lacks is left out."""

    number: int
    pieces: list[tuple[bytes, bytes]]
    is_last: bool


# ---- What commands ask for if SSH fails. None of these carries a command or its options. ----


class ReadFile(Struct, frozen=True, tag="read"):
    """Asks for corosync.conf, a declared file, or a file that every user may read."""

    path: str


class WriteFile(Struct, frozen=True, tag="write"):
    """Replaces corosync.conf, or a declared file."""

    path: str
    content: bytes
    mode: int
    owner: str
    group: str


class ReadLog(Struct, frozen=True, tag="log"):
    """Asks for what `crm history log` prints."""

    since_s: int


class MakeReport(Struct, frozen=True, tag="report"):
    """Asks for the node's part of `crm report`. `pattern` matches the names of further secrets."""

    from_s: int
    to_s: int
    pattern: str
    has_system_log: bool


class TryThirdVote(Struct, frozen=True, tag="third-vote"):
    """Asks the node to try whether it could get Neutron's vote, with its own credentials for `cloud`."""

    cloud: str
    network: str


class ReadThirdVote(Struct, frozen=True, tag="third-vote-status"):
    """Asks whether the node's engine reaches Neutron. The exit code is 1 if it does not."""


class Answer(Struct, frozen=True, tag="answer"):
    """A part of the output. The last part has an `exit_code`."""

    output: bytes
    exit_code: int | None = None
    error: str = ""


Errand = ReadFile | WriteFile | ReadLog | MakeReport | TryThirdVote | ReadThirdVote

REQUESTS: msgspec.msgpack.Decoder[Subscribe | Errand] = msgspec.msgpack.Decoder(Subscribe | Errand)
WANTS = msgspec.msgpack.Decoder(Want)
NEWS: msgspec.msgpack.Decoder[Offered | Pieces] = msgspec.msgpack.Decoder(Offered | Pieces)
ANSWERS = msgspec.msgpack.Decoder(Answer)
