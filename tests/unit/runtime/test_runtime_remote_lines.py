"""Connections to remote hosts, with a stand-in for GnuTLS."""

from __future__ import annotations

import asyncio
import socket
from typing import cast

from standfast.runtime.remote_tls import RECORD_BYTES_MAX, AwaitedSocketCondition, TlsConnection, TlsSession


class Tls:
    """A fake TLS session. Like GnuTLS, it accepts at most one record's worth of data in each call of `send`."""

    def __init__(self) -> None:
        self.offered: list[int] = []
        self.sent = b""

    def handshake(self) -> None:
        return None

    def receive(self) -> AwaitedSocketCondition:
        return AwaitedSocketCondition.TO_READ

    def send(self, record: bytes) -> int:
        self.offered.append(len(record))
        self.sent += record[:RECORD_BYTES_MAX]
        return min(len(record), RECORD_BYTES_MAX)

    def close(self, *, in_order: bool) -> None:
        pass


async def _write(records: tuple[bytes, ...]) -> Tls:
    near, far = socket.socketpair()
    near.setblocking(False)
    tls = Tls()
    line = TlsConnection(1, asyncio.get_running_loop(), near, cast(TlsSession, tls), lambda _: None)
    line.on_socket_ready()
    line.write(records)
    line.close(in_order=True)
    far.close()
    return tls


def test_long_message_is_split_into_tls_records_of_the_maximum_size() -> None:
    head, xml = b"h" * 40, bytes(range(256)) * 1000
    tls = asyncio.run(_write((head, xml)))
    assert tls.sent == head + xml
    assert tls.offered[0] == 40, "a record of its own"
    assert max(tls.offered) == RECORD_BYTES_MAX
