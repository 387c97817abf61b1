"""The main loop of the file worker. It reads the manager's settings on standard input, and writes its news on standard output."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import itertools
import os
import socket
import sys
from collections.abc import AsyncIterator, Coroutine
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from standfast.base.declared_files import Declaration, Hold, Mode, Problem
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.report import Refused, Report, error, warning
from standfast.diagnosis.file_problems import describe_problem
from standfast.files import messages
from standfast.files import replica_effects as fx
from standfast.host.atomic_file import write_all
from standfast.host.node_channel import Channel, ChannelEndpoint
from standfast.host.process_priority import reset_process_priority
from standfast.runtime.api_server import Caller, JsonLineServer
from standfast.runtime.files import local_requests
from standfast.runtime.files.declared_path import DISK_FAULTS, DeclaredPath, Surroundings, describe
from standfast.runtime.files.errands import run_errand
from standfast.runtime.files.store import Store
from standfast.runtime.files.subscription import Subscription, serve_contents
from standfast.runtime.local_host import load_config
from standfast.runtime.node_start import NodePaths
from standfast.runtime.supervisor import set_process_name
from standfast.sharing.file_gate import SWAP_WAIT_US_MAX, SwapAllowed, WorkerNews, WorkerSettings

CONNECTIONS_MAX = 128
SETTINGS_WAITING_MAX = 64
REOPEN_S = 10.0
"""How long to wait before the next attempt to open a store or a port."""
FIRST_REQUEST_WAIT_S = 10.0
SWAP_ANSWER_WAIT_S = 2 * SWAP_WAIT_US_MAX / US_PER_S
"""A manager that takes longer to answer hangs, and starts nothing."""
_MANAGER_MESSAGES: msgspec.json.Decoder[WorkerSettings | SwapAllowed] = msgspec.json.Decoder(WorkerSettings | SwapAllowed)


class Worker:
    """Runs the declared paths, the subscriptions to the peers, and the two servers."""

    def __init__(self, paths: NodePaths, settings: WorkerSettings, tasks: asyncio.TaskGroup) -> None:
        self._paths, self._settings, self._tasks = paths, settings, tasks
        self._running: dict[Declaration, asyncio.Task[None]] = {}
        self._declared: dict[str, DeclaredPath] = {}
        self._faults: dict[str, Problem] = {}
        self._subscriptions: dict[str, Subscription] = {}
        self._subscribers: set[Channel] = set()
        self._background: set[asyncio.Task[None]] = set()
        self._errands: set[asyncio.Task[Any]] = set()
        self._last_endpoint: tuple[list[tuple[int, int] | None], Path, ChannelEndpoint] | None = None
        self._news = WorkerNews(0, {})
        self._swap, self._swap_numbers = 0, itertools.count(1)
        self._swap_turn, self._may_swap = asyncio.Lock(), asyncio.Event()
        self._has_manager = True
        self._around = Surroundings(
            settings.name, paths, self._subscriptions, self._announce, self._send_news, self._between_starts
        )
        self._api = JsonLineServer(paths.run_dir / "files.sock", 0o600, self._on_local_request, lambda _caller: None)

    async def run(self, lines: asyncio.StreamReader) -> None:
        """Follow the manager's settings until it closes the pipe. Then finish the tasks and errands that have begun."""
        await self._api.start()
        self._in_background(self._listen())
        waiting: asyncio.Queue[WorkerSettings | None] = asyncio.Queue(SETTINGS_WAITING_MAX)
        self._in_background(self._read_messages(lines, waiting))
        await self._follow(self._settings)
        while settings := await waiting.get():
            await self._follow(settings)
        await self._follow(self._settings._replace(declarations=(), peers={}))
        await asyncio.gather(*self._errands, return_exceptions=True)
        for task in self._background:
            task.cancel()
        await self._api.stop()

    def _in_background(self, work: Coroutine[Any, Any, None]) -> None:
        task = self._tasks.create_task(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)

    # ---- settings and news -----------------------------------------------------------------------------------------

    async def _read_messages(self, lines: asyncio.StreamReader, waiting: asyncio.Queue[WorkerSettings | None]) -> None:
        """Take an answer at once. New settings may have to wait for the installation that waits for it."""
        while line := await lines.readline():
            if isinstance(message := _MANAGER_MESSAGES.decode(line), WorkerSettings):
                await waiting.put(message)
            elif message.swap == self._swap:
                self._may_swap.set()
        self._has_manager = False
        self._may_swap.set()
        await waiting.put(None)

    @contextlib.asynccontextmanager
    async def _between_starts(self) -> AsyncIterator[None]:
        """Wait until the cluster starts no service on this host, and keep it from starting one during the block."""
        async with self._swap_turn:
            self._swap = next(self._swap_numbers)
            self._may_swap.clear()
            self._send_news(None)
            try:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(SWAP_ANSWER_WAIT_S if self._has_manager else 0):
                        await self._may_swap.wait()
                yield
            finally:
                self._swap = 0
                self._send_news(None)

    async def _follow(self, settings: WorkerSettings) -> None:
        ended = self._running.keys() - settings.declarations
        peers = {name: node for node, name in settings.peers.items()} if settings.declarations else {}
        for name in [name for name in self._subscriptions if name not in peers]:
            self._subscriptions.pop(name).close()
        for declaration in ended:
            task = self._running.pop(declaration)
            if path := self._declared.pop(declaration.path, None):
                path.close()
            else:
                task.cancel()
            self._faults.pop(declaration.path, None)
            await asyncio.wait([task])
        self._settings = settings
        for name in peers.keys() - self._subscriptions.keys():
            self._subscribe(name, peers[name])
        for path in self._declared.values():
            self._configure(path)
        for declaration in settings.declarations:
            if declaration not in self._running:
                self._running[declaration] = self._tasks.create_task(self._keep_path(declaration))
        self._send_news(None)

    def _configure(self, path: DeclaredPath) -> None:
        settings, declaration = self._settings, path.declaration
        peers = frozenset(filter(declaration.is_for, settings.peers.values()))
        path.step(fx.Configured(settings.mode, peers, declaration.source, settings.has_other_nodes, settings.is_taken_out))

    async def _keep_path(self, declaration: Declaration) -> None:
        while declaration in self._running:
            try:
                path = self._declared[declaration.path] = DeclaredPath(declaration, self._around)
                self._faults.pop(declaration.path, None)
                self._configure(path)
                for node, name in self._settings.peers.items():
                    self._subscribe(name, node)  # A new subscription begins with whole offers.
                await path.run()
            except (*DISK_FAULTS, *DECODE_ERRORS) as fault:
                self._declared.pop(declaration.path, None)
                if declaration in self._running:
                    self._faults[declaration.path] = Problem(Hold.UNREADABLE, cause=f"its record failed: {describe(fault)}")
                    self._send_news(None)
                    await asyncio.sleep(REOPEN_S)

    def _send_news(self, report: Report | None) -> None:
        problems = {name: each.problems for name, each in self._declared.items() if each.problems is not None}
        problems |= {name: (fault,) for name, fault in self._faults.items()}
        is_caught_up = all(
            each.path in self._faults or (each.path in self._declared and self._declared[each.path].is_caught_up)
            for each in self._settings.declarations
        )
        news = WorkerNews(self._settings.number if is_caught_up else self._news.caught_up, problems, swap=self._swap)
        reports = [report] if report else []
        for name, each in problems.items():
            for problem in set(each).difference(self._news.problems.get(name, ())):
                if problem.hold not in (Hold.BEHIND, Hold.AWAITS_PEERS):
                    said = describe_problem(name, self._settings.name, problem)
                    reports.append(warning("files.held", said.state, said.detail, said.advice.sentence()))
        if news != self._news or reports:
            self._news = news
            with contextlib.suppress(BrokenPipeError):  # The manager has gone, and the end of the input follows.
                write_all(sys.stdout.fileno(), msgspec.json.encode(news._replace(reports=tuple(reports))) + b"\n")

    # ---- the channel -----------------------------------------------------------------------------------------------

    def _endpoint(self) -> ChannelEndpoint:
        """Return the endpoint for the present corosync.conf and key. Raise OSError if one of them is unusable."""
        last = self._last_endpoint
        if last is None or last[0] != [_file_version(self._paths.config), _file_version(last[1])]:
            try:
                config_version = _file_version(self._paths.config)
                config = load_config(self._paths.config, awaits_names=True)
                key_file = Path(config.totem.keyfile)
                last = [config_version, _file_version(key_file)], key_file, ChannelEndpoint(config, self._settings.node)
            except Refused as refused:
                if last is None:
                    raise ConnectionError(refused.reports[0].as_one_line()) from None
            self._last_endpoint = last
        return last[2]

    def _subscribe(self, name: str, node: NodeId) -> None:
        if name in self._subscriptions:
            self._subscriptions[name].close()
        self._subscriptions[name] = Subscription(lambda: self._endpoint().connect(node), partial(self._on_offer, name))

    def _on_offer(self, peer: str, offered: messages.Offered | None) -> None:
        if offered is None:
            for path in self._declared.values():
                path.step(fx.PeerLost(peer))
        elif offered.path in self._declared and self._declared[offered.path].declaration.is_for(peer):
            self._declared[offered.path].step(fx.OfferReceived(peer, offered.offer))

    def _announce(self, offered: messages.Offered) -> None:
        for channel in self._subscribers:
            channel.post(offered)

    async def _listen(self) -> None:
        is_reported = False
        while True:
            try:
                for listener in self._endpoint().listen():
                    self._in_background(self._accept(listener))
            except OSError as fault:
                if not is_reported:
                    self._send_news(error("files.port", "other nodes cannot connect for files", describe(fault), "ss -ltnp"))
                is_reported = True
                await asyncio.sleep(REOPEN_S)
            else:
                return

    async def _accept(self, listener: socket.socket) -> None:
        with listener:
            while True:
                with contextlib.suppress(ConnectionError):
                    connection, address = await asyncio.get_running_loop().sock_accept(listener)
                    if len(self._background) < CONNECTIONS_MAX:
                        self._in_background(self._serve(connection, address[0]))
                    else:
                        connection.close()
                    await asyncio.sleep(0)  # A stranger's connection is closed before the next one counts against the limit.

    async def _serve(self, connection: socket.socket, address: str) -> None:
        with contextlib.suppress(OSError), contextlib.closing(await self._endpoint().accept(connection, address)) as channel:
            async with asyncio.timeout(FIRST_REQUEST_WAIT_S):
                request = await channel.receive(messages.REQUESTS)
            if isinstance(request, messages.Subscribe):
                await self._serve_subscriber(channel)
            elif task := asyncio.current_task():
                self._errands.add(task)
                task.add_done_callback(self._errands.discard)
                await run_errand(channel, request, list(self._declared.values()), self._paths)

    async def _serve_subscriber(self, channel: Channel) -> None:
        for name, path in self._declared.items():
            if offer := path.replica.whole_offer():
                channel.post(messages.Offered(name, offer))
        self._subscribers.add(channel)
        try:
            await serve_contents(channel, self._store_to_send_from)
        finally:
            self._subscribers.remove(channel)

    def _store_to_send_from(self, path: str) -> Store | None:
        return self._declared[path].store if path in self._declared and self._settings.mode is Mode.ACTIVE else None

    # ---- crm files -------------------------------------------------------------------------------------------------

    def _on_local_request(self, caller: Caller, request: dict[str, Any]) -> None:
        self._in_background(self._answer(caller, request))

    async def _answer(self, caller: Caller, fields: dict[str, Any]) -> None:
        try:
            request = msgspec.convert(fields, local_requests.LocalRequest)
            reply = {"ok": True} | await local_requests.answer(request, list(self._declared.values()), self._settings.mode)
        except (Refused, *DECODE_ERRORS, *DISK_FAULTS) as fault:
            reports = fault.reports if isinstance(fault, Refused) else (error("files.failed", describe(fault)),)
            reply = {"ok": False, "exit_code": 1, "reports": [each._asdict() for each in reports]}
        self._api.send(caller.connection, {"id": fields.get("id")} | reply)


def _file_version(file: Path) -> tuple[int, int] | None:
    try:
        status = file.stat()
    except OSError:
        return None
    return status.st_ino, status.st_ctime_ns


async def _serve_manager(paths: NodePaths) -> None:
    lines = asyncio.StreamReader(limit=4 << 20)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    if line := await lines.readline():
        async with asyncio.TaskGroup() as tasks:
            await Worker(paths, msgspec.json.decode(line, type=WorkerSettings), tasks).run(lines)


def main() -> None:
    set_process_name("files")
    reset_process_priority()
    paths = NodePaths(*map(Path, sys.argv[1:4]))  # type: ignore[arg-type]
    folder = paths.state_dir / "files"
    folder.mkdir(0o700, exist_ok=True)
    # The worker of the previous manager may still be finishing a task.
    fcntl.flock(os.open(folder, os.O_RDONLY | os.O_CLOEXEC), fcntl.LOCK_EX)
    asyncio.run(_serve_manager(paths))


if __name__ == "__main__":
    main()
