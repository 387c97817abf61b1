"""Answers a tool's request for a resource's log lines (`resource.log`), from this node's log or another member's.

`node.ping` and `node.networks` are such requests without a resource.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import subprocess
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.exit_codes import EXIT_TIMEOUT
from standfast.base.ids import NodeId
from standfast.base.operations import AgentExited
from standfast.base.report import Refused, error
from standfast.controller.controller import Controller
from standfast.controller.exchange import resource_log
from standfast.controller.exchange.resource_log import LogReply, LogRequest
from standfast.controller.node_effects import LogQuery
from standfast.engine.engine_contract import Broadcast, BroadcastDelivered, ClientEvent
from standfast.host import secret_files
from standfast.host.network_tables import read_host_networks
from standfast.runtime.dedicated_thread import DedicatedThread
from standfast.runtime.manager.failed_outputs import FAILED_OUTPUTS_FILE, FailedOutputs, read_outputs, save_runs, saved_runs

LOG_TAIL_BYTES_MAX = 1 << 20
"""Only this much of the end of the log file is searched, so that a request costs the manager little time."""
JOURNALCTL_LINES_MAX = 5000
"""Only this many of the last lines in systemd's journal are searched, so that a log request costs the manager little time."""
LOG_READ_TIMEOUT_S = 3.0
"""How long a client waits for a node's log lines. Without a limit, a hung disk or node would block the client forever."""
PENDING_LOG_REQUESTS_MAX = 16
"""At most this many clients may wait for log lines, and at most this many log reads may wait for the disk."""


class ResourceLogServer:
    """Serves requests for a resource's log lines, from local clients and from other members.

    Invariant: each client's request is answered once, at the latest after LOG_READ_TIMEOUT_S.
    """

    def __init__(
        self,
        controller: Controller,
        broadcast: Callable[[Broadcast], None],
        log_file: str,
        state_dir: Path,
        secrets_folder: Path = secret_files.FOLDER,
    ) -> None:
        """Prepare to serve log requests from `log_file`, or from systemd's journal if `log_file` is empty."""
        self._controller = controller
        self._broadcast = broadcast
        self._log_file = log_file
        self._secrets_folder = secrets_folder
        self._outputs_file = state_dir / FAILED_OUTPUTS_FILE
        self.failed_outputs = FailedOutputs(saved_runs(self._outputs_file))
        self._is_saving = self._has_unsaved_output = False
        self._tokens = itertools.count(1)
        self._waiting_clients: dict[int, Callable[[LogReply | None], None]] = {}
        self._open_reads = 0
        # Read logs in a separate thread, so that a hung disk cannot use up the manager's shared thread pool.
        self._reader = ThreadPoolExecutor(1, "log-reader")
        self._writer = DedicatedThread("output-writer")

    def read(self, query: LogQuery, answer: Callable[[Mapping[str, object] | Refused], None]) -> None:
        """Pass the fields of the reply to `answer`, or the reason why the log cannot be read."""
        if len(self._waiting_clients) >= PENDING_LOG_REQUESTS_MAX:
            what = f"{PENDING_LOG_REQUESTS_MAX} requests for the log are already waiting"
            answer(Refused(error("manager.log-busy", what, "", "try again in a moment")))
            return
        name = self._controller.managers.name(query.node)
        token = next(self._tokens)
        as_fields = _networks_reply if query.wants_networks else _api_reply if query.resource else _ping_reply
        self._waiting_clients[token] = lambda reply: answer(as_fields(name, reply))
        asyncio.get_running_loop().call_later(LOG_READ_TIMEOUT_S, self._answer_client, token, None)
        self._send(LogRequest(query.node, token, query.resource, query.wants_output, query.wants_networks))

    def on_agent_exit(self, now_s: float, exited: AgentExited) -> None:
        self._has_unsaved_output |= self.failed_outputs.on_exit(now_s, exited)
        self._save_outputs()

    def on_engine_event(self, event: ClientEvent) -> None:
        if isinstance(event, BroadcastDelivered) and event.payload.startswith(resource_log.LOG_MESSAGE_PREFIX):
            with contextlib.suppress(Malformed):
                self._on_message(event.sender, resource_log.decode_log_message(event.payload))

    def close(self) -> None:
        self._reader.shutdown(wait=False, cancel_futures=True)
        self._has_unsaved_output = False
        self._writer.close(wait=False)

    def _save_outputs(self) -> None:
        """Begin to save what is new, unless a save is in progress. A slow disk thus has no queue."""
        if self._is_saving or not self._has_unsaved_output:
            return

        def on_saved(done: asyncio.Future[None]) -> None:
            self._is_saving = False
            if not done.cancelled():
                self._save_outputs()

        self._is_saving, self._has_unsaved_output = True, False
        self._writer.call(save_runs, self._outputs_file, self.failed_outputs.all_failures()).add_done_callback(on_saved)

    def _send(self, message: LogRequest | LogReply) -> None:
        managers = self._controller.managers
        if message.target == managers.local:
            self._on_message(managers.local, message)
        elif managers.view is not None:
            self._broadcast(Broadcast(resource_log.encode_log_message(message, managers.local, managers.view.id.seq)))

    def _on_message(self, sender: NodeId, message: LogRequest | LogReply) -> None:
        if message.target != self._controller.managers.local:
            return
        if isinstance(message, LogReply):
            self._answer_client(message.token, message)
        elif self._open_reads < PENDING_LOG_REQUESTS_MAX:
            self._start_read(sender, message)

    def _answer_client(self, token: int, reply: LogReply | None) -> None:
        if answer := self._waiting_clients.pop(token, None):
            answer(reply)

    def _start_read(self, requester: NodeId, request: LogRequest) -> None:
        root = self._controller.cib.root
        names = resource_log.log_search_terms_for_resource(root, request.resource)
        if not (names or request.wants_networks):
            self._send(LogReply(requester, request.token, ()))
            return

        def on_read(done: asyncio.Future[LogReply]) -> None:
            self._open_reads -= 1
            if done.cancelled():
                return
            fault = done.exception()
            self._send(LogReply(requester, request.token, (), str(fault)) if fault else done.result())

        secrets_in_cib, failures = resource_log.secrets_in_resources(root), self.failed_outputs.last_failures(names)

        def read() -> LogReply:
            if request.wants_networks:
                return LogReply(requester, request.token, (), networks=read_host_networks())
            secrets = [*secrets_in_cib, *secret_files.intact_secrets(self._secrets_folder).values()]
            if request.wants_output:
                return LogReply(requester, request.token, (), outputs=read_outputs(failures, secrets))
            lines = _last_lines_of_file(self._log_file) if self._log_file else _last_lines_of_journal()
            return LogReply(requester, request.token, resource_log.last_lines_mentioning(lines, names, secrets))

        self._open_reads += 1
        asyncio.get_running_loop().run_in_executor(self._reader, read).add_done_callback(on_read)


def _last_lines_of_file(path: str) -> list[str]:
    """Return the whole lines at the end of the file. Raise OSError if it cannot be read."""
    with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        start = file.seek(max(0, file.seek(0, os.SEEK_END) - LOG_TAIL_BYTES_MAX))
        lines = file.read(LOG_TAIL_BYTES_MAX).decode(errors="replace").splitlines()
    return lines[1:] if start else lines


def _last_lines_of_journal() -> list[str]:
    """Return the last lines of Standfast's units in systemd's journal. Raise OSError if they cannot be read."""
    command = ("journalctl", "--no-pager", "--quiet", f"--lines={JOURNALCTL_LINES_MAX}", "--unit=standfast*")
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=LOG_READ_TIMEOUT_S, check=True)
    except (OSError, subprocess.SubprocessError) as fault:
        raise OSError("corosync.conf names no log file, and journalctl shows no log") from fault
    return done.stdout.decode(errors="replace").splitlines()


def _ping_reply(node: str, reply: LogReply | None) -> dict[str, object] | Refused:
    return {"node": node, "answered": reply is not None}


def _networks_reply(node: str, reply: LogReply | None) -> dict[str, object]:
    return {"node": node, **(reply.networks._asdict() if reply and reply.networks else {})}


def _api_reply(node: str, reply: LogReply | None) -> dict[str, object] | Refused:
    """Return the reply to the client. `reply` is None if the node has not answered in time."""
    if reply is None:
        return resource_log.unreadable_log_error(node, f"no answer within {LOG_READ_TIMEOUT_S:g} s", EXIT_TIMEOUT)
    if reply.fault:
        return resource_log.unreadable_log_error(node, reply.fault)
    return {"node": node, "lines": reply.lines} | ({"outputs": msgspec.to_builtins(reply.outputs)} if reply.outputs else {})
