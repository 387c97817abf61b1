"""Tests of the corosync-qnetd message format against bytes recorded between a real server (3.0.3) and two clients."""

from __future__ import annotations

import pytest

from standfast.base.byte_reader import Malformed
from standfast.base.ids import NodeId
from standfast.engine.quorum import qnetd_messages as messages
from standfast.engine.quorum.qnetd_messages import (
    Algorithm,
    HeuristicsResult,
    MessageKind,
    MessageStreamParser,
    QnetdRingId,
    ServerError,
    TlsSupport,
    Vote,
)
from standfast.sim.simulated_device import SimulatedQnetd

A, B = NodeId(1), NodeId(2)
OPTIONS = "00240000000100020003000400050006000700080009000a000b000c000d000e000f00100011"
ALL = f"{OPTIONS}000500300000000100020003000400050006000700080009000a000b000c000d000e000f0010001100120013001400150016"
TOGETHER, ONE, TWO = QnetdRingId(1, 8), QnetdRingId(1, 9), QnetdRingId(2, 9)

SAID = (
    # Columns: client, request, recorded request, reply to that client, message to the other client.
    (
        A,
        messages.encode_preinit(1, "demo"),
        "00000000001000000004000000010001000464656d6f",
        "000100000012000000040000000100020001000003000101",
        "",
    ),
    (
        A,
        messages.encode_init(2, A, Algorithm.FFSPLIT, 1000, messages.LOWEST_NODE_TIE_BREAKER, TOGETHER),
        (
            f"00030000009300000004000000020004{ALL}00170009000400000001000b00020001000c0004000003e8"
            "001500050100000000000d000c000000010000000000000008"
        ),
        f"0004000000860006000200000004{ALL}0017000000040000000200070004000080000008000400008000000a00080000000100020003",
        "",
    ),
    (
        A,
        messages.encode_configured_nodes(3, (A, B), 0),
        "000a0000002500000004000000030012000100001100080009000400000001001100080009000400000002",
        "000b0000002200000004000000030012000100000d000c0000000100000000000000080013000103",
        "",
    ),
    (
        A,
        messages.encode_membership(4, TOGETHER, (A, B), HeuristicsResult.UNDEFINED),
        "000a0000003500000004000000040012000102000d000c000000010000000000000008001100080009000400000001001100080009000400000002",
        (
            "000e0000001d00000004000000010013000101000d000c000000010000000000000008"
            "000b0000002200000004000000040012000102000d000c0000000100000000000000080013000105"
        ),
        "",
    ),
    (A, messages.encode_vote_info_reply(1), "000f000000080000000400000001", "", ""),
    (B, messages.encode_preinit(1, "demo"), "", "000100000012000000040000000100020001000003000101", ""),
    (B, messages.encode_init(2, B, Algorithm.FFSPLIT, 1000, messages.LOWEST_NODE_TIE_BREAKER, TOGETHER), "", None, ""),
    (
        B,
        messages.encode_configured_nodes(3, (A, B), 0),
        "",
        "000b0000002200000004000000030012000100000d000c0000000100000000000000080013000103",
        "",
    ),
    (
        B,
        messages.encode_membership(4, TOGETHER, (A, B), HeuristicsResult.UNDEFINED),
        "",
        (
            "000e0000001d00000004000000010013000101000d000c000000010000000000000008"
            "000b0000002200000004000000040012000102000d000c0000000100000000000000080013000105"
        ),
        "000e0000001d00000004000000020013000101000d000c000000010000000000000008",
    ),
    (A, messages.encode_vote_info_reply(2), "000f000000080000000400000002", "", ""),
    (B, messages.encode_vote_info_reply(1), "000f000000080000000400000001", "", ""),
    (A, messages.encode_echo_request(5), "0008000000080000000400000005", "0009000000080000000400000005", ""),
    (
        B,  # The nodes are partitioned, and the heuristics of B have passed.
        messages.encode_membership(6, TWO, (B,), HeuristicsResult.PASSED),
        "000a0000002e00000004000000060012000102000d000c0000000200000000000000090016000101001100080009000400000002",
        "000b0000002200000004000000060012000102000d000c0000000200000000000000090013000104",
        "",
    ),
    (
        A,
        messages.encode_membership(6, ONE, (A,), HeuristicsResult.UNDEFINED),
        "000a0000002900000004000000060012000102000d000c000000010000000000000009001100080009000400000001",
        (
            "000e0000001d00000004000000030013000102000d000c000000010000000000000009"
            "000b0000002200000004000000060012000102000d000c0000000100000000000000090013000105"
        ),
        "",
    ),
    (
        A,  # The winner gets the vote only after the loser has acknowledged its loss.
        messages.encode_vote_info_reply(3),
        "000f000000080000000400000003",
        "",
        "000e0000001d00000004000000020013000101000d000c000000020000000000000009",
    ),
)


def test_encoded_requests_match_the_bytes_recorded_with_a_real_qnetd() -> None:
    for _, sent, written, _, _ in SAID:
        assert not written or sent.hex() == written


def test_simulated_qnetd_gives_the_replies_recorded_from_a_real_one() -> None:
    server = SimulatedQnetd()
    for client in (A, B):
        server.on_connection_opened(0, client)
    for client, sent, _, answered, told in SAID:
        said = server.on_data_received(0, client, sent)
        mine = "".join(data.hex() for to, data in said if to == client)
        others = "".join(data.hex() for to, data in said if to != client)
        assert answered is None or mine == answered, f"{client}: {sent.hex()}"
        assert others == told


def test_recorded_qnetd_replies_decode_to_the_expected_votes() -> None:
    answers = [answer for *_, answered, _ in SAID if answered for answer in MessageStreamParser().feed(bytes.fromhex(answered))]
    assert answers[0].tls is TlsSupport.UNSUPPORTED
    assert answers[1].error is ServerError.NONE
    assert messages.OptionType.KEEP_ACTIVE in answers[1].options
    lost = [answer for answer in answers if answer.vote is Vote.NACK]
    assert [(answer.kind, answer.ring, answer.number) for answer in lost] == [(MessageKind.VOTE_INFO, ONE, 3)]


def test_qnetd_replies_fed_byte_by_byte_decode_the_same() -> None:
    data = b"".join(bytes.fromhex(answered) for *_, answered, _ in SAID if answered)
    whole = MessageStreamParser().feed(data)
    stream = MessageStreamParser()
    assert [answer for at in range(len(data)) for answer in stream.feed(data[at : at + 1])] == whole


@pytest.mark.parametrize(
    "data",
    [
        "00ff00000000",  # unknown message type
        "000900010000",  # longer than any reply
        "0009000000030000ff",  # truncated option
        "000b000000050013000107",  # unknown vote value
        "000b000000060013000200 01",  # a vote of two bytes
        "000b00000008000d000400000001",  # truncated ring id
    ],
)
def test_invalid_qnetd_replies_are_malformed(data: str) -> None:
    with pytest.raises(Malformed):
        MessageStreamParser().feed(bytes.fromhex(data))


def test_an_option_of_a_newer_server_is_skipped() -> None:
    answer = MessageStreamParser().feed(bytes.fromhex("00090000000e 00000004 00000005 00ee 0002 0102"))[0]
    assert (answer.kind, answer.number) == (MessageKind.ECHO_REPLY, 5)
