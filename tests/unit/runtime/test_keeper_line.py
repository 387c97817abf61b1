"""Tests when a listener that stops reading the engine's membership confirmations counts as hung."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence

import pytest

from standfast.runtime.manager.engine_connection import HangDetectingWriter

CONFIRMATIONS_S = [0.375 * n for n in range(1, 9)]
"""The times at which confirmations are sent after the last lease renewal, at the default settings."""


def ended_s(times_s: Sequence[float], reads: int = 0) -> float | None:
    """Return the time at which the connection is dropped, or None. The listener reads `reads` bytes after each frame."""

    async def play() -> float | None:
        ours, listener = socket.socketpair()
        _, writer = await asyncio.open_unix_connection(sock=ours)
        line = HangDetectingWriter(writer, lambda _report: None)
        try:
            for now_s in times_s:
                line.write(now_s, b"12")
                if writer.is_closing():
                    return now_s
                listener.recv(reads)
            return None
        finally:
            writer.close()
            await writer.wait_closed()
            listener.close()

    return asyncio.run(play())


def test_hung_ip_keeper_process_is_disconnected_after_about_one_second() -> None:
    assert ended_s(CONFIRMATIONS_S) == 1.125


@pytest.mark.parametrize("times_s", [[0.01 * n for n in range(50)], [0.375, 60.0, 60.001, 60.002]], ids=["burst", "host-stood"])
def test_message_burst_or_host_pause_does_not_count_as_a_hung_ip_keeper_process(times_s: list[float]) -> None:
    assert ended_s(times_s) is None


def test_slow_ip_keeper_process_that_still_reads_its_socket_does_not_count_as_hung() -> None:
    assert ended_s([at_s for at_s in CONFIRMATIONS_S for _ in range(2)], reads=1) is None
