"""A client that writes unique values through the failover IP, and reads what each server has."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import os
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, TypeVar

from standfast.lab.lab_network import opened
from standfast.lab.namespaces import Space
from tests.live.data_faults.servers import ERRORS, Connection

CONNECT_S = 0.9
"""Below TCP's first retransmission, so that a lost SYN delays no write by a whole second."""
READ_S = 20.0
MOST_WAITING_WRITES = 35
"""The client abandons its oldest write beyond this many. Two clients then stay below PostgreSQL's 100 connections."""
MOST_IDLE_CONNECTIONS = 2
CONNECT_INTERVAL_S = 0.25
"""The shortest time between two new connections. With MOST_WAITING_WRITES, a write can wait for over 8 s."""

T = TypeVar("T")


class Pace(NamedTuple):
    """The shortest times between two writes, and between two new connections."""

    write_interval_s: float
    connect_interval_s: float = CONNECT_INTERVAL_S


@dataclass(frozen=True, slots=True)
class Write:
    """An acknowledged value, with the monotonic times of the request and the answer."""

    value: int
    sent_s: float
    acknowledged_s: float


class Client:
    """Behaves like an application with a pool of connections, in a network namespace of its own.

    It does not wait for one write before it sends the next. So writes are waiting when a primary gives up on its replica, which
    is when a cut-off primary would wrongly acknowledge them. An unacknowledged value is not sent again.
    """

    def __init__(self, space: Space, server: type[Connection], pace: Pace | None = None) -> None:
        self.writes: list[Write] = []
        self._server, self._pace = server, pace or Pace(server.write_interval_s)
        self._idle: list[Connection] = []
        self._writing: asyncio.Task[None] | None = None
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run_loop, args=(space,))
        self._thread.start()

    def start_writing(self, addresses: Sequence[str], values: Iterator[int]) -> None:
        """Write the values in the background. Without an idle connection, the client tries all addresses."""

        async def start() -> None:
            self._writing = asyncio.create_task(self._write_forever(addresses, values))

        self._call(start())

    def stop_writing(self) -> None:
        async def stop() -> None:
            if self._writing is not None:
                self._writing.cancel()
                await asyncio.wait([self._writing])
            while self._idle:
                self._idle.pop().close()

        self._call(stop())

    def values(self, address: str) -> set[int] | None:
        """Return the values on the server at this address, or None if it does not answer."""
        return self._call(self._ask(address, self._server.values))

    def has_current_replicas(self, address: str) -> bool:
        return bool(self._call(self._ask(address, self._server.has_current_replicas)))

    def close(self) -> None:
        self.stop_writing()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _run_loop(self, space: Space) -> None:
        with opened(Path(f"/proc/{space.pid}/ns/net")) as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace, 0):  # setns(2) moves only the calling thread.
                raise OSError(os.strerror(ctypes.get_errno()))
        self._loop.run_forever()

    def _call(self, work: Coroutine[None, None, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    async def _connect(self, address: str) -> Connection:
        async with asyncio.timeout(CONNECT_S):
            connection = self._server(*await asyncio.open_connection(address, self._server.port))
        try:
            await connection.log_in()
        except BaseException:
            connection.close()
            raise
        return connection

    async def _ask(self, address: str, question: Callable[[Connection], Awaitable[T]]) -> T | None:
        with contextlib.suppress(*ERRORS):
            async with asyncio.timeout(READ_S):
                with contextlib.closing(await self._connect(address)) as connection:
                    return await question(connection)
        return None

    async def _write_forever(self, addresses: Sequence[str], values: Iterator[int]) -> None:
        waiting: list[asyncio.Task[None]] = []
        connected_s = 0.0
        async with asyncio.TaskGroup() as writes:
            while True:
                await asyncio.sleep(self._pace.write_interval_s)
                waiting = [write for write in waiting if not write.done()]
                if self._idle:
                    waiting.append(writes.create_task(self._write(self._idle.pop(), next(values))))
                elif time.monotonic() - connected_s >= self._pace.connect_interval_s:
                    connected_s = time.monotonic()
                    waiting += [writes.create_task(self._connect_and_write(address, values)) for address in addresses]
                while len(waiting) > MOST_WAITING_WRITES:
                    waiting.pop(0).cancel()

    async def _connect_and_write(self, address: str, values: Iterator[int]) -> None:
        with contextlib.suppress(*ERRORS):
            await self._write(await self._connect(address), next(values))

    async def _write(self, connection: Connection, value: int) -> None:
        sent_s, is_reusable = time.monotonic(), False
        try:
            with contextlib.suppress(*ERRORS):
                await connection.store(value)
                self.writes.append(Write(value, sent_s, time.monotonic()))
                is_reusable = len(self._idle) < MOST_IDLE_CONNECTIONS
        finally:
            if is_reusable:
                self._idle.append(connection)
            else:
                connection.close()
