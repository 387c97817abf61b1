"""The two ends of a subscription. Each node subscribes to each peer, gets its offers, and asks it for contents."""

from __future__ import annotations

import asyncio
import itertools
import sqlite3
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator

from standfast.base.declared_files import TREE_BYTES_MAX
from standfast.files import messages
from standfast.files.messages import PIECE_BYTES, Offered, Pieces, Subscribe, Want
from standfast.host.file_tree import TreeFault
from standfast.host.node_channel import Channel
from standfast.runtime.files.store import ContentWriter, Store

PEER_WAIT_S = 5.0
"""How long a peer may be unreachable before that is a problem, and starts no longer wait for it. Its worker may be starting."""
SILENT_PEER_WAIT_S = 30.0
"""The same for a peer that accepts the connection. It may be reading a large tree."""
REDIAL_S, LATE_REDIAL_S = 0.1, 3.0
FETCH_SILENCE_S_MAX = 30.0


class _Fetch:
    """One request for contents, which stores the pieces as they arrive."""

    def __init__(self, store: Store, digests: Iterable[bytes]) -> None:
        self.store, self.awaited = store, set(digests)
        self.done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.received_bytes = 0
        self._writer: ContentWriter | None = None

    def take(self, answer: Pieces) -> None:
        for digest, piece in answer.pieces:
            self.received_bytes += len(piece)
            if digest in self.awaited:
                self.awaited.remove(digest)
                self._writer = ContentWriter(self.store, digest)
            if self._writer is None or self._writer.digest != digest or self.received_bytes > TREE_BYTES_MAX:
                raise TreeFault("the other node has sent more than was asked for")
            self._writer.add(piece)
        if answer.is_last:
            self.done.set_result(None)


class Subscription:
    """Keeps a connection to one peer. `on_offer` gets its offers, and None when the connection has ended or cannot be made."""

    def __init__(self, connect: Callable[[], Awaitable[Channel]], on_offer: Callable[[Offered | None], None]) -> None:
        self._connect, self._on_offer = connect, on_offer
        self._channel: Channel | None = None
        self._fetches: dict[int, _Fetch] = {}
        self._numbers = itertools.count(1)
        self._since_s = time.monotonic()
        self.awaited_until_s = self._since_s + SILENT_PEER_WAIT_S
        """Until this time, the lack of an offer is no problem."""
        self.fault = ""
        self._task = asyncio.create_task(self._run())

    def close(self) -> None:
        self._task.cancel()
        self._end_connection("it has left the cluster")

    async def fetch(self, path: str, digests: list[bytes], store: Store) -> None:
        """Store as many of the contents as the peer has. Raise OSError if the connection fails."""
        if self._channel is None:
            raise TreeFault(self.fault)
        number = next(self._numbers)
        fetch = self._fetches[number] = _Fetch(store, digests)
        try:
            self._channel.post(Want(number, path, digests))
            received_bytes = -1
            while not fetch.done.done():
                if fetch.received_bytes == received_bytes:
                    raise TreeFault("the other node has stopped sending")
                received_bytes = fetch.received_bytes
                await asyncio.wait([fetch.done], timeout=FETCH_SILENCE_S_MAX)
            fetch.done.result()
        finally:
            del self._fetches[number]

    async def _run(self) -> None:
        while True:
            # Only a late attempt counts. An earlier one may have failed because this process was busy with its disk.
            is_late = time.monotonic() >= self._since_s + PEER_WAIT_S and bool(self.fault)
            try:
                self._channel = await self._connect()
                self._channel.post(Subscribe())
                while True:
                    self._on_message(await self._channel.receive(messages.NEWS))
            except OSError as fault:
                if is_late and self.fault:
                    self.awaited_until_s = 0
                self._end_connection(str(fault))
            await asyncio.sleep(REDIAL_S if time.monotonic() < self.awaited_until_s else LATE_REDIAL_S)

    def _on_message(self, message: Offered | Pieces) -> None:
        if isinstance(message, Offered):
            self.fault = ""
            self._on_offer(message)
        elif (fetch := self._fetches.get(message.number)) and not fetch.done.done():
            try:
                fetch.take(message)
            except (OSError, sqlite3.Error) as fault:
                fetch.done.set_exception(fault)

    def _end_connection(self, fault: str) -> None:
        if self._channel is not None:
            self._channel.close()
            if not self.fault:
                self._since_s = time.monotonic()
                self.awaited_until_s = self._since_s + SILENT_PEER_WAIT_S
        self._channel, self.fault = None, fault
        for fetch in self._fetches.values():
            if not fetch.done.done():
                fetch.done.set_exception(TreeFault(fault))
        self._on_offer(None)


async def serve_contents(channel: Channel, store_of: Callable[[str], Store | None]) -> None:
    """Answer a subscriber's requests until the connection ends with an OSError."""
    while True:
        want = await channel.receive(messages.WANTS)
        batch, size = [], 0
        for digest, piece in _pieces_of(store_of(want.path), want.digests):
            batch.append((digest, piece))
            size += len(piece)
            if size >= PIECE_BYTES:
                await channel.send(Pieces(want.number, batch, is_last=False))
                batch, size = [], 0
        await channel.send(Pieces(want.number, batch, is_last=True))


def _pieces_of(store: Store | None, digests: list[bytes]) -> Iterator[tuple[bytes, bytes]]:
    for digest in digests:
        try:
            yield from ((digest, piece) for piece in (store.unverified_pieces(digest) if store else ()))
        except sqlite3.Error:
            continue  # The subscriber verifies the content, and notices what is missing.
