"""Forwards loopback TCP ports from inside a lab host to the real machine, through Unix sockets.

`Relay` is the end on the real machine, and records the HTTP requests that pass through. The other end is this file, run as a
program inside the host.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import sys
import threading
import time
from collections.abc import Callable, Coroutine, Mapping
from pathlib import Path

from standfast.lab.lab_network import Host

REQUEST = re.compile(rb"(?:^|\r\n|\})((?:GET|POST|PUT|DELETE) /\S* HTTP/1\.1)\r\n")
CHUNK_BYTES = 1 << 16
START_S = 10.0

AS_THIRD = ("sh", "-c", 'exec "$0" "$@" 3<&0 </dev/null')
"""A command prefix that moves stdin to file descriptor 3.

The relay process inside a lab host gets the sockets' directory as its stdin, and Python refuses to start with such a stdin.
"""

Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Coroutine[None, None, None]]
Seen = Callable[[bytes], None]


class Relay:
    """Lets lab hosts reach ports on the real machine's 127.0.0.1.

    `requests` lists the HTTP requests that have passed through, as (port, request line). `waited_s` is the total time
    during which at least one of them was waiting for the start of its reply.
    """

    def __init__(self, folder: Path, ports: tuple[int, ...], through: Mapping[int, int] | None = None) -> None:
        """Start the relay for `ports`, with its Unix sockets in `folder`.

        `through` maps a port to another local port that gets its connections instead, such as the port of a proxy.
        """
        self.requests: list[tuple[int, str]] = []
        self.waited_s = 0.0
        self._waiting_clients: set[asyncio.StreamReader] = set()
        self._counted_until_s = 0.0
        self._folder = folder
        self._ports = ports
        self._through = dict(through or {})
        self._loop = asyncio.new_event_loop()
        self._is_ready = threading.Event()
        self._thread = threading.Thread(target=self._run_event_loop, daemon=True)
        self._thread.start()
        if not self._is_ready.wait(START_S):
            raise RuntimeError(f"{folder}: the relay's sockets cannot be made")

    def open(self, host: Host) -> None:
        """Start the relay's other end inside the host. It runs until the host is closed."""
        host.start([*AS_THIRD, sys.executable, __file__, *map(str, self._ports)], self._folder / "relay.log", self._folder)

    def writes(self) -> list[str]:
        """Return the request lines of all HTTP requests other than GET, including requests for an authentication token."""
        return [line for _, line in self.requests if not line.startswith("GET")]

    def close(self) -> None:
        """Stop the relay and close all its connections."""
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(START_S)

    def _run_event_loop(self) -> None:
        asyncio.set_event_loop(self._loop)
        ends = [
            asyncio.start_unix_server(self._connection_handler(port), str(self._folder / f"{port}.sock")) for port in self._ports
        ]
        servers = [self._loop.run_until_complete(end) for end in ends]
        self._is_ready.set()
        self._loop.run_forever()
        for server in servers:
            server.close()
        open_lines = asyncio.all_tasks(self._loop)
        for task in open_lines:
            task.cancel()
        self._loop.run_until_complete(asyncio.gather(*open_lines, return_exceptions=True))
        self._loop.close()

    def _connection_handler(self, port: int) -> Serve:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            try:
                there = await asyncio.open_connection("127.0.0.1", self._through.get(port, port))
            except OSError:
                writer.close()
                return
            await asyncio.gather(
                pump(reader, there[1], lambda data: self._on_client_data(port, reader, data)),
                pump(there[0], writer, lambda _data: self._end_wait(reader)),
                return_exceptions=True,
            )
            self._end_wait(reader)

        async def until_closed(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            # Python 3.11's asyncio would log a cancelled connection handler as an error.
            with contextlib.suppress(asyncio.CancelledError):
                await serve(reader, writer)

        return until_closed

    def _on_client_data(self, port: int, client: asyncio.StreamReader, data: bytes) -> None:
        for found in REQUEST.finditer(data):
            self.requests.append((port, found[1].decode()))
            self._update_waited_time()
            self._waiting_clients.add(client)

    def _end_wait(self, client: asyncio.StreamReader) -> None:
        self._update_waited_time()
        self._waiting_clients.discard(client)

    def _update_waited_time(self) -> None:
        now_s = time.monotonic()
        if self._waiting_clients:
            self.waited_s += now_s - self._counted_until_s
        self._counted_until_s = now_s


async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, seen: Seen = lambda _data: None) -> None:
    """Copy data from `reader` to `writer` until the stream ends, and pass each chunk to `seen`."""
    try:
        while data := await reader.read(CHUNK_BYTES):
            seen(data)
            writer.write(data)
            await writer.drain()
    except OSError:
        pass
    finally:
        writer.close()


async def inside(folder: Path, ports: list[int]) -> None:
    """Run the relay's end inside a host: forward each TCP port to its Unix socket in `folder`."""

    def serve(port: int) -> Serve:
        async def one(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            try:
                there = await asyncio.open_unix_connection(str(folder / f"{port}.sock"))
            except OSError:  # The relay on the real machine has been closed.
                writer.close()
                return
            await asyncio.gather(pump(reader, there[1]), pump(there[0], writer), return_exceptions=True)

        return one

    for port in ports:
        await asyncio.start_server(serve(port), "127.0.0.1", port)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(inside(Path("/proc/self/fd/3"), [int(word) for word in sys.argv[1:]]))
