"""ICMP echo works on loopback, and packets that do not answer our own requests are ignored."""

from __future__ import annotations

import errno
import select
import socket
import struct
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.runtime.engine.reachable_hosts import PingSocket

COOKIE = b"standfst"


def asked(local: str = "127.0.0.1") -> PingSocket:
    echo = PingSocket(local, COOKIE)
    echo.ping((local, 5405), 0)
    return echo


def wrapped(icmp: bytes) -> bytes:
    """Prepend an IPv4 header, which a raw IPv4 socket returns with each packet."""
    return b"\x45" + bytes(19) + icmp


def reply_to(question: bytes) -> bytes:
    return b"\x00" + question[1:]


@pytest.mark.parametrize("local", ["127.0.0.1", "::1"])
def test_ping_to_loopback_is_answered(local: str) -> None:
    echo = PingSocket(local, COOKIE)
    if echo.fileno() < 0:
        pytest.skip(f"no raw socket here: {echo.fault}")
    try:
        echo.ping((local, 5405), 77)
        end_s = time.monotonic() + 5
        got: list[tuple[tuple[str, int], int]] = []
        while not got and time.monotonic() < end_s:
            select.select([echo.fileno()], [], [], 1)
            got = echo.read_replies()
        assert got == [((local, 5405), 77)]
    finally:
        echo.close()
    assert echo.read_replies() == []


def test_ping_without_raw_socket_permission_records_the_error_and_sends_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError(errno.EPERM, "Operation not permitted")

    with monkeypatch.context() as patched:
        patched.setattr(socket, "socket", refuse)
        echo = PingSocket("127.0.0.1", COOKIE)
    assert echo.fileno() == -1
    assert echo.fault == "Operation not permitted"
    echo.ping(("203.0.113.8", 5405), 1)
    assert echo.read_replies() == []


def test_echo_reply_is_accepted_only_from_the_target_and_with_our_cookie() -> None:
    echo = asked()
    if echo.fileno() < 0:
        pytest.skip(f"no raw socket here: {echo.fault}")
    whole = wrapped(reply_to(echo.build_request(0, 77)))
    assert echo.parse_reply(whole, "127.0.0.1") == (("127.0.0.1", 5405), 77)
    assert echo.parse_reply(whole, "127.0.0.2") is None
    assert echo.parse_reply(wrapped(echo.build_request(0, 77)), "127.0.0.1") is None, "our own question on loopback"
    assert echo.parse_reply(wrapped(reply_to(echo.build_request(1, 77))), "127.0.0.1") is None, "nobody has that number"
    assert echo.parse_reply(whole.replace(COOKIE, b"anothers"), "127.0.0.1") is None
    echo.close()


@given(st.binary(max_size=80), st.booleans())
def test_arbitrary_bytes_are_not_taken_for_an_echo_reply(data: bytes, is_v6: bool) -> None:
    echo = PingSocket("::1" if is_v6 else "127.0.0.1", COOKIE)
    try:
        assert echo.parse_reply(data, "127.0.0.1") is None
    finally:
        echo.close()


def test_echo_request_has_a_valid_rfc_1071_checksum() -> None:
    echo = asked()
    words = struct.unpack("!12H", echo.build_request(3, 123_456_789))
    total = sum(words)
    assert (total & 0xFFFF) + (total >> 16) == 0xFFFF
    echo.close()
