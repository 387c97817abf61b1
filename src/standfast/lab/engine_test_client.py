"""A test client for the cluster engine, controlled through stdin. The engine benchmark and the live tests use it.

    python -m standfast.lab.engine_test_client -c FILE --run-dir DIR --state-dir DIR

It reads the commands `say TEXT`, `fill BYTES COUNT MESSAGES_IN_FLIGHT`, `leave` and `quit`. It prints a JSON line for each
event, which is encoded as on the engine's socket. `fill` sends COUNT messages of BYTES bytes, with at most MESSAGES_IN_FLIGHT
in flight, and prints only one line of statistics.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import statistics
import struct
import sys
import time
from typing import Any

from standfast.base.message_frames import HEADER_BYTES
from standfast.base.report import Refused, Report
from standfast.engine.engine_contract import (
    Alive,
    Broadcast,
    BroadcastDelivered,
    ClientAbsent,
    ClientEvent,
    LeaveCluster,
    MembershipConfirmed,
    MessagesBecameStable,
    QuorumChanged,
    ViewInstalled,
)
from standfast.engine.engine_protocols import encode_event
from standfast.runtime.manager.cluster_layer_connection import ClusterLayerConnection
from standfast.runtime.node_start import load_startup_config
from standfast.startup.main import parse_daemon_arguments
from standfast.startup.manager import connect_to_cluster_layer

_FILL_MESSAGE_HEADER = struct.Struct("!4sQQ")
_FILL_MESSAGE_MARKER = b"fill"
_LINE_BYTES_MAX = 4 << 20


class Filler:
    """Generates `count` messages of `size` bytes, with at most `window` in flight, and measures throughput and latency."""

    def __init__(self, size: int, count: int, window: int) -> None:
        self.size, self.count = max(size, _FILL_MESSAGE_HEADER.size), count
        self.window = window
        self.sent = self.back = 0
        self.latencies_us: list[int] = []
        self.first_us = self.last_us = 0

    def next(self, now_us: int) -> bytes | None:
        """Return the next benchmark message to send, or None if `window` messages are in flight or all have been sent."""
        if self.sent >= self.count or self.sent - self.back >= self.window:
            return None
        self.sent += 1
        self.first_us = self.first_us or now_us
        return _FILL_MESSAGE_HEADER.pack(_FILL_MESSAGE_MARKER, now_us, self.sent).ljust(self.size, b"x")

    def came(self, now_us: int, payload: bytes) -> None:
        """Record that the cluster has delivered one of this client's benchmark messages back to it, and measure the latency."""
        self.back += 1
        self.last_us = now_us
        self.latencies_us.append(now_us - _FILL_MESSAGE_HEADER.unpack_from(payload)[1])

    def result(self) -> dict[str, Any]:
        """Return the measured throughput and latency."""
        spent_s = max(1, self.last_us - self.first_us) / 1e6
        ordered = sorted(self.latencies_us)
        return {
            "messages": self.back,
            "seconds": round(spent_s, 4),
            "per_s": round(self.back / spent_s, 1),
            "latency_us_median": round(statistics.median(ordered)) if ordered else 0,
            "latency_us_p99": ordered[len(ordered) * 99 // 100] if ordered else 0,
        }


class LineClient:
    """Turns command lines from stdin into cluster layer requests, and prints the layer's events as lines."""

    def __init__(self, connection: ClusterLayerConnection) -> None:
        self._connection = connection
        self._filler: Filler | None = None

    async def run(self) -> None:
        """Process commands from stdin until `quit` or the end of the input."""
        serving = asyncio.create_task(self._connection.serve(self._on_event, lambda reason: _print("lost", reason=reason)))
        reader = asyncio.StreamReader(limit=_LINE_BYTES_MAX)
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
        while line := await reader.readline():
            verb, _, rest = line.decode().rstrip("\n").partition(" ")
            match verb:
                case "say":
                    self._connection.say(Broadcast(rest.encode()))
                case "fill":
                    size, count, window = map(int, rest.split())
                    self._filler = Filler(size, count, window)
                    self._send_fill_messages()
                case "leave":
                    self._connection.say(LeaveCluster())
                case "quit":
                    break

        await self._connection.close()
        serving.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await serving

    def _send_fill_messages(self) -> None:
        while self._filler is not None and (payload := self._filler.next(_now_us())) is not None:
            self._connection.say(Broadcast(payload))

    def _on_event(self, event: ClientEvent) -> None:
        match event:
            case BroadcastDelivered(_, _, _, payload) if payload[:4] == _FILL_MESSAGE_MARKER:
                self._on_fill_delivered(payload)
            case MessagesBecameStable() if self._filler is not None:
                pass
            case (
                ViewInstalled()
                | QuorumChanged()
                | BroadcastDelivered()
                | MessagesBecameStable()
                | ClientAbsent()
                | MembershipConfirmed()
            ):
                if isinstance(event, MembershipConfirmed):
                    self._connection.say(Alive())
                _print("event", encoded=encode_event(event)[HEADER_BYTES:].hex())

    def _on_fill_delivered(self, payload: bytes) -> None:
        filler = self._filler
        if filler is None:
            return
        filler.came(_now_us(), payload)
        self._send_fill_messages()
        if filler.back == filler.count:
            self._filler = None
            _print("filled", **filler.result())


def _now_us() -> int:
    return time.monotonic_ns() // 1000


def _print(kind: str, **fields: Any) -> None:
    sys.stdout.write(json.dumps({"at_us": _now_us(), "kind": kind, **fields}) + "\n")
    sys.stdout.flush()


def _print_report(report: Report) -> None:
    sys.stderr.write(f"{report.code}: {report.as_one_line()}\n")
    sys.stderr.flush()


def main(argv: list[str]) -> int:
    try:
        start = load_startup_config(parse_daemon_arguments("client", argv))

        async def run() -> None:
            await LineClient(connect_to_cluster_layer(start, _print_report, lambda: None, None)).run()

        asyncio.run(run())
    except Refused as refusal:
        for report in refusal.reports:
            _print_report(report)
        return 78
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
